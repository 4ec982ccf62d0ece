//! The state of one open cluster: its model, problems, connection, actions in progress, and
//! pending requests to the session and the app.

use std::{collections::HashMap, sync::Arc, time::Duration};

use ratatui::style::Style;

use crate::{
    action::{follow::Follow, plan::Target},
    cluster::{NodeId, ServiceId, Subject, Task, TaskId, Timestamp},
    config::Slot,
    grant::ClusterNo,
    session::{Command, DeployedFiles, Generation, ManagerLine, Token, Usage},
    triage::{Problem, Severity, Triage},
    ui::{
        app::{
            Effect, Openable,
            containers::AskedEnds,
            link::{LinkNews, LinkState},
            model::Model,
            settings::{Elsewhere, Request, Settings},
            toast::Toast,
            trend::Trend,
        },
        input::actions::{Act, KeyContext},
        operate::under_way::Operations,
        terminal::performance::Performance,
    },
};

/// Minimum interval between user activity notifications to the session.
const ATTENTION: Duration = Duration::from_secs(5);

/// A cluster's connection state and its current subscriptions with the session.
pub struct Connection {
    pub state: LinkState,
    /// The configured managers.
    pub managers: Vec<ManagerLine>,
    /// Disconnects and reconnects to record in the journal.
    pub(in crate::ui) news: LinkNews,
    /// The most recently connected endpoint.
    pub(in crate::ui) through: Option<String>,
    pub(in crate::ui) generation: Generation,
    /// The manager's clock minus the local clock, in nanoseconds.
    pub skew: i64,
    /// The local time of the last update from the cluster.
    pub last_heard: Option<Timestamp>,
    /// The services that the session was last asked to poll more often.
    pub(in crate::ui) watched: Vec<ServiceId>,
    /// The nodes that the session was last asked to stay connected to.
    looked: Vec<NodeId>,
    /// The node whose containers the session was last asked to list.
    listed: Option<NodeId>,
    /// The failed tasks whose container exit details have been requested.
    asked_ends: AskedEnds,
    /// True if problems or nodes have changed since exit details were last requested.
    pub ends_wanted: bool,
    /// When the session was last notified of user activity.
    attended: Option<Timestamp>,
    /// The session's most recent report of its API and network usage.
    pub(in crate::ui) usage: Option<Box<Usage>>,
}

/// Popup state that is retained after the popup closes.
#[derive(Default)]
pub(in crate::ui) struct Remembered {
    /// Palette history, most recent first.
    pub commands: Vec<String>,
    /// When `y` was last pressed, in any context.
    pub last_y: Option<Timestamp>,
    /// The files that each stack was last deployed from.
    pub files: Vec<DeployedFiles>,
    /// When the open page was last reloaded.
    pub page_read: Option<Timestamp>,
}

/// What this cluster's screens need to know about the other clusters.
#[derive(Default)]
pub(in crate::ui) struct Others {
    /// The other cluster with the most urgent problem.
    pub worst: Option<Elsewhere>,
    pub open: Vec<ClusterNo>,
    /// The names of all open clusters, for the palette.
    pub names: Vec<String>,
    /// The clusters that can be opened from the UI, including any that already have been.
    pub openable: Vec<Openable>,
    /// True if another cluster has an action in progress.
    pub busy: bool,
    /// A stack in another cluster whose deploy failed and can be rolled back.
    pub failed_stack: Option<String>,
}

/// The UI state of one cluster.
pub struct Cluster {
    pub(in crate::ui) no: ClusterNo,
    pub(in crate::ui) settings: Settings,
    /// False if the cluster has not been opened yet or was merged into another one.
    pub(in crate::ui) is_open: bool,
    /// The current local time.
    pub now: Timestamp,
    /// The displayed cluster data.
    pub model: Model,
    pub(in crate::ui) triage: Triage,
    /// Running task counts over the last hour.
    pub(in crate::ui) trend: Trend,
    /// True if derived state needs to be recomputed.
    pub(in crate::ui) has_news: bool,
    /// The store revision and the value of `is_live` when state was last derived.
    pub(in crate::ui) derived: (u64, bool),
    pub link: Connection,
    pub(in crate::ui) operations: Operations,
    pub(in crate::ui) remembered: Remembered,
    pub(in crate::ui) others: Others,
    /// skep's own performance metrics.
    pub(in crate::ui) performance: Option<Performance>,
    pub(in crate::ui) toasts: Vec<Toast>,
    pub(in crate::ui) requests: Vec<Request>,
    pub(in crate::ui) effects: Vec<Effect>,
    next_token: u64,
    /// True if the screen needs to be redrawn.
    pub(in crate::ui) dirty: bool,
}

impl Cluster {
    /// Creates a cluster in the connecting state, with no data.
    pub(in crate::ui) fn new(
        no: ClusterNo,
        settings: Settings,
        (endpoint, is_open): (String, bool),
        now: Timestamp,
    ) -> Self {
        let triage = Triage::new(settings.thresholds.clone());
        Self {
            no,
            settings,
            is_open,
            now,
            model: Model::at(now),
            triage,
            trend: Trend::default(),
            has_news: false,
            derived: (0, false),
            link: Connection {
                state: LinkState::Connecting { endpoint },
                managers: Vec::new(),
                news: LinkNews::default(),
                through: None,
                generation: Generation::default(),
                skew: 0,
                last_heard: None,
                watched: Vec::new(),
                looked: Vec::new(),
                listed: None,
                asked_ends: AskedEnds::default(),
                ends_wanted: false,
                attended: None,
                usage: None,
            },
            operations: Operations::default(),
            remembered: Remembered::default(),
            others: Others::default(),
            performance: None,
            toasts: Vec::new(),
            requests: Vec::new(),
            effects: Vec::new(),
            next_token: 1,
            dirty: true,
        }
    }

    /// Notifies the session of user activity. Throttled, because keys can arrive in quick bursts.
    pub(in crate::ui) fn attend(&mut self, now: Timestamp) {
        if self.link.attended.is_none_or(|at| at.age(now) >= ATTENTION) {
            self.link.attended = Some(now);
            self.command(Command::Attend);
        }
    }

    /// Queues a command for the session.
    pub(in crate::ui) fn command(&mut self, command: Command) {
        self.effects.push(Effect::Session(self.no, command));
    }

    /// Returns a new token for matching a request to its response.
    pub(in crate::ui) fn token(&mut self) -> Token {
        self.next_token += 1;
        Token(self.next_token)
    }

    /// Drains the queued effects.
    pub(in crate::ui) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Returns true if the screen needs to be redrawn, and clears the flag.
    pub(in crate::ui) fn take_dirty(&mut self) -> bool {
        std::mem::take(&mut self.dirty)
    }

    /// Returns true if an action is in progress.
    pub(in crate::ui) fn is_busy(&self) -> bool {
        let operations = &self.operations;
        operations.follows.iter().any(|f| !f.is_found && !f.is_over())
            || operations.stacks.iter().any(|one| !one.follow.is_over())
    }

    /// Returns all problems, most severe first.
    pub fn problems(&self) -> &[Arc<Problem>] {
        self.triage.problems()
    }

    /// Returns the problems that need attention, most severe first.
    pub(in crate::ui) fn loud(&self) -> impl Iterator<Item = &Problem> {
        self.problems().iter().map(|p| &**p).filter(|p| p.is_loud())
    }

    /// Returns true if there are finished actions to dismiss.
    pub(in crate::ui) fn has_finished_actions(&self) -> bool {
        let operations = &self.operations;
        operations.follows.iter().any(Follow::is_over)
            || operations.stacks.iter().any(|one| one.follow.is_over())
    }

    /// Returns an error message if a deploy in progress has yet to write to any of `targets`.
    pub(in crate::ui) fn is_deploying<'t>(
        &self,
        mut targets: impl Iterator<Item = &'t Target>,
    ) -> Option<String> {
        let stacks = &self.operations.stacks;
        let busy =
            targets.find_map(|target| stacks.iter().find(|one| one.follow.will_write(target)));
        busy.map(|one| format!("Nothing was sent: {} is still in progress.", one.follow.title))
    }

    /// Recomputes action progress, problems and other state derived from the latest data.
    pub(in crate::ui) fn derive(&mut self, now: Timestamp) {
        self.has_news = false;
        let manager_now = now.shifted(self.link.skew);
        self.model.set_now(manager_now);
        self.age_toasts();
        self.tell_of_link();
        let is_linked = matches!(self.link.state, LinkState::Live { .. });
        if is_linked {
            self.find_rollouts();
        }
        let demoted = self.lost_to_demotion();
        for follow in &mut self.operations.follows {
            if is_linked {
                follow.update(self.model.live(), manager_now);
            } else {
                follow.lose_sight();
                if demoted.as_ref().is_some_and(|node| follow.target.node() == Some(node)) {
                    follow.hear_of_worker();
                }
            }
        }
        let mut learned: Vec<_> =
            self.operations.follows.iter_mut().filter_map(Follow::take_learned).collect();
        let stacks = self.operations.stacks.iter_mut().filter(|_| is_linked);
        learned.extend(stacks.filter_map(|one| one.follow.settle(self.model.live(), manager_now)));
        for one in learned {
            let object = (one.step.target.subject(), &*one.step.name);
            let said = format!("{}: {} ({})", one.step.title(), one.result, one.detail);
            let who = &self.settings.who;
            self.model.live_mut().note_action(manager_now, object, said, who);
            self.command(Command::Learned(Box::new(one)));
        }
        for one in &mut self.operations.stacks {
            if is_linked {
                one.follow.update(self.model.live(), manager_now);
            } else {
                one.follow.lose_sight();
            }
        }
        self.operations.follows.retain(|follow| !follow.is_moot());
        if self.operations.all().any(|follow| follow.wants_attention(manager_now)) {
            // Poll as if the user were active, so that new tasks show up immediately.
            self.attend(now);
        }
        if self.is_live() {
            self.read_back();
        }
        self.link.ends_wanted |= self.judge();
        self.ask_for_ends();
        self.remember();
        self.write_report();
        let shown = (self.model.live().revision(), self.is_live());
        self.dirty |= std::mem::replace(&mut self.derived, shown) != shown;
    }

    /// Asks the session to poll `wanted` more often, along with the services of running actions.
    pub(in crate::ui) fn watch(&mut self, mut wanted: Vec<ServiceId>) {
        let going_on = self.operations.all().filter(|f| !f.is_over());
        wanted.extend(going_on.flat_map(|follow| follow.services().cloned()));
        wanted.sort();
        wanted.dedup();
        if wanted != self.link.watched {
            self.link.watched.clone_from(&wanted);
            self.command(Command::Watch(wanted));
        }
    }

    /// Tells the session which nodes are on screen.
    pub(in crate::ui) fn look_at(&mut self, mut wanted: Vec<NodeId>) {
        wanted.retain(|node| !node.as_str().is_empty());
        wanted.sort();
        wanted.dedup();
        if wanted != self.link.looked {
            self.link.looked.clone_from(&wanted);
            self.command(Command::Look(wanted));
        }
    }

    /// Tells the session which node's containers to list.
    pub(in crate::ui) fn list_containers_of(&mut self, node: Option<NodeId>) {
        self.model.list_containers_of(node.as_ref());
        if node != self.link.listed {
            self.link.listed.clone_from(&node);
            self.command(Command::Containers(node));
        }
    }

    /// Requests container exit details for failed tasks on nodes that are already reachable.
    fn ask_for_ends(&mut self) {
        if !self.is_live() || !std::mem::take(&mut self.link.ends_wanted) {
            return;
        }
        let (store, link) = (self.model.live(), &mut self.link);
        let own = NodeId::from(&*store.info().manager_id);
        let near = self.model.within_reach().filter(|node| **node != own);
        let tasks = std::iter::once(&own).chain(near).flat_map(|node| store.tasks_on(node));
        let failed = tasks.filter(|t| t.state.is_failure() && !link.asked_ends.contains(t));
        // Index the failed tasks, because there are far fewer of them than evidence entries.
        let failed: HashMap<&TaskId, &Task> = failed.map(|task| (&task.id, task)).collect();
        if failed.is_empty() {
            return;
        }
        let problems = self.triage.problems().iter().filter(|p| p.resolved.is_none());
        let all = problems.flat_map(|p| std::iter::once(p).chain(&p.folded));
        let told = all.flat_map(|p| &p.evidence).filter_map(|e| failed.get(e.task.as_ref()?));
        let mut ends = Vec::new();
        for task in told {
            let (Some(node), Some(container)) = (&task.node, &task.container) else { continue };
            if link.asked_ends.may_ask(task, self.model.now) {
                ends.push((task.id.clone(), node.clone(), Arc::clone(container)));
            }
        }
        link.asked_ends.forget(store);
        if !ends.is_empty() {
            self.command(Command::Ends(ends));
        }
    }

    /// Runs one time slice of problem detection. Returns true if the problems changed.
    pub(in crate::ui) fn judge(&mut self) -> bool {
        // Skip the rules while data is stale, or its growing age would produce false findings.
        let flows = !self.model.is_paused();
        let judged = if flows && self.is_live() {
            self.triage.update(&mut self.model.store, self.model.now)
        } else {
            // Two things can still be diagnosed without updates: a missing leader, which the
            // manager reports, and lost quorum, if the last node list had too few managers.
            flows
                && (self.leaderless().is_some() || self.falls_silent_without_quorum())
                && self.triage.look_at_swarm(&self.model.store, self.model.now)
        };
        if judged {
            self.dirty = true;
            self.model.set_troubled(troubled(self.triage.problems()));
        }
        judged
    }

    fn falls_silent_without_quorum(&self) -> bool {
        let store = self.model.live();
        matches!(self.link.state, LinkState::Live { .. })
            && store.is_loaded()
            && store.quorum().total() > 0
            && store.quorum().spare().is_none()
    }

    /// Sends new journal entries and problem start times to the session to be persisted.
    pub(in crate::ui) fn remember(&mut self) {
        let store = self.model.live_mut();
        if store.info().id.is_empty() {
            return;
        }
        let fresh = store.take_unkept();
        if !fresh.is_empty() {
            self.command(Command::Remember(fresh));
        }
        if self.is_live()
            && !self.model.is_paused()
            && let Some(all) = self.triage.take_beginnings(&self.model.store, self.model.now)
        {
            self.command(Command::Beginnings(all));
        }
    }

    pub(in crate::ui) fn service_name(&self, id: &ServiceId) -> String {
        self.model.store.service(id).map_or_else(|| id.short().to_owned(), |s| s.name.to_string())
    }

    pub(in crate::ui) fn names_of(&self, targets: &[ServiceId]) -> String {
        match targets {
            [one] => self.service_name(one),
            many => format!("{} services", many.len()),
        }
    }

    /// Returns the name of a single target, or a count such as "3 services" for several.
    pub(in crate::ui) fn names_of_targets(&self, targets: &[Target]) -> String {
        match targets {
            [Target::Service(id)] => self.service_name(id),
            [Target::Node(id)] => self.model.live().node_label(id),
            [Target::New(_, name)] => name.clone(),
            [object @ Target::Object(..)] => self.model.live().name_of(&object.subject()),
            [] => String::new(),
            many => format!("{} {}s", many.len(), many[0].kind()),
        }
    }

    /// Returns the names of all targets, separated by commas.
    pub(in crate::ui) fn each_name(&self, targets: &[Target]) -> String {
        let one = |target| self.names_of_targets(std::slice::from_ref(target));
        targets.iter().map(one).collect::<Vec<_>>().join(", ")
    }

    /// Returns the key to display for an action in `context`, if one is bound.
    pub(in crate::ui) fn key_of(&self, act: Act, context: KeyContext) -> Option<String> {
        self.settings.keymap.first(act, context)
    }

    /// Returns the theme's style for `slot`.
    pub(in crate::ui) fn style(&self, slot: Slot) -> Style {
        self.settings.appearance.theme.style(slot)
    }

    /// Returns true if the displayed data is out of date and should be marked as such.
    pub(in crate::ui) fn is_stale(&self) -> bool {
        !self.is_live() && self.link.last_heard.is_some()
    }
}

/// Returns the highest severity of each service with an unresolved problem, including problems
/// that are folded into others.
fn troubled(problems: &[Arc<Problem>]) -> HashMap<ServiceId, Severity> {
    let mut troubled = HashMap::new();
    for problem in problems.iter().filter(|p| p.resolved.is_none()) {
        for one in std::iter::once(problem).chain(&problem.folded) {
            if let Subject::Service(id) = &one.subject
                && one.severity > Severity::Advice
            {
                let worst = troubled.entry(id.clone()).or_insert(one.severity);
                *worst = one.severity.max(*worst);
            }
        }
    }
    troubled
}
