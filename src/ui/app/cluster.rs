//! One open cluster: its model and problems, its link, the actions under way, and what it asks of its
//! session and of the app.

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

/// The session is told at most so often that someone is at the keyboard.
const ATTENTION: Duration = Duration::from_secs(5);

/// The connection of a cluster, and what the session is asked for.
pub struct Connection {
    /// Its state.
    pub state: LinkState,
    /// The configured managers.
    pub managers: Vec<ManagerLine>,
    /// Its losses and returns, for the journal.
    pub(in crate::ui) news: LinkNews,
    /// The endpoint that was live last.
    pub(in crate::ui) through: Option<String>,
    pub(in crate::ui) generation: Generation,
    /// The manager's clock minus ours.
    pub skew: i64,
    /// When the Swarm was last heard, by our clock.
    pub last_heard: Option<Timestamp>,
    /// Services that the session was last asked to keep fresh.
    pub(in crate::ui) watched: Vec<ServiceId>,
    /// Nodes that the session was last asked to keep within reach.
    looked: Vec<NodeId>,
    /// The node whose containers the session was last asked to list.
    listed: Option<NodeId>,
    /// Failed tasks whose nodes were asked how they ended.
    asked_ends: AskedEnds,
    /// Problems or nodes changed since.
    pub ends_wanted: bool,
    /// When the session was last told that someone is here.
    attended: Option<Timestamp>,
    /// The cost of watching, as last reported.
    pub(in crate::ui) usage: Option<Box<Usage>>,
}

/// State that outlives the popup it belongs to.
#[derive(Default)]
pub(in crate::ui) struct Remembered {
    /// Commands of the palette, the latest first.
    pub commands: Vec<String>,
    /// When `y` was last pressed, for whatever it was.
    pub last_y: Option<Timestamp>,
    /// The files that stacks were deployed from last.
    pub files: Vec<DeployedFiles>,
    /// When an open page was last read again.
    pub page_read: Option<Timestamp>,
}

/// The other clusters, as far as this one's screen shows them.
#[derive(Default)]
pub(in crate::ui) struct Others {
    /// The worst of those in trouble.
    pub worst: Option<Elsewhere>,
    /// Those that are open.
    pub open: Vec<ClusterNo>,
    /// The names of all, for the palette.
    pub names: Vec<String>,
    /// Those that could be opened, or were.
    pub openable: Vec<Openable>,
    /// An action is in flight in one of them.
    pub busy: bool,
    /// A stack of one of them whose deploy has failed and can be undone as a whole.
    pub failed_stack: Option<String>,
}

/// One open cluster.
pub struct Cluster {
    pub(in crate::ui) no: ClusterNo,
    pub(in crate::ui) settings: Settings,
    /// Whether it is open: it may not be yet, or have gone on as another.
    pub(in crate::ui) is_open: bool,
    /// Our clock.
    pub now: Timestamp,
    /// The model that is drawn.
    pub model: Model,
    pub(in crate::ui) triage: Triage,
    /// The last hour.
    pub(in crate::ui) trend: Trend,
    /// Something was heard since state was derived.
    pub(in crate::ui) has_news: bool,
    /// The model's revision when it last did, and whether it flowed.
    pub(in crate::ui) derived: (u64, bool),
    /// The connection.
    pub link: Connection,
    pub(in crate::ui) operations: Operations,
    pub(in crate::ui) remembered: Remembered,
    pub(in crate::ui) others: Others,
    /// The performance of skep itself.
    pub(in crate::ui) performance: Option<Performance>,
    pub(in crate::ui) toasts: Vec<Toast>,
    pub(in crate::ui) requests: Vec<Request>,
    pub(in crate::ui) effects: Vec<Effect>,
    next_token: u64,
    /// Something that is drawn changed.
    pub(in crate::ui) dirty: bool,
}

impl Cluster {
    /// A cluster of which nothing was heard yet.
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

    /// Someone is there: whoever presses one key may press ten a second.
    pub(in crate::ui) fn attend(&mut self, now: Timestamp) {
        if self.link.attended.is_none_or(|at| at.age(now) >= ATTENTION) {
            self.link.attended = Some(now);
            self.command(Command::Attend);
        }
    }

    /// Hands a command to the session.
    pub(in crate::ui) fn command(&mut self, command: Command) {
        self.effects.push(Effect::Session(self.no, command));
    }

    /// A name for a request and its answer.
    pub(in crate::ui) fn token(&mut self) -> Token {
        self.next_token += 1;
        Token(self.next_token)
    }

    /// Takes the effects to be carried out outside.
    pub(in crate::ui) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Whether something that is drawn changed since this was last asked.
    pub(in crate::ui) fn take_dirty(&mut self) -> bool {
        std::mem::take(&mut self.dirty)
    }

    /// Whether an action is in flight.
    pub(in crate::ui) fn is_busy(&self) -> bool {
        let operations = &self.operations;
        operations.follows.iter().any(|f| !f.is_found && !f.is_over())
            || operations.stacks.iter().any(|one| !one.follow.is_over())
    }

    /// All problems, the worst first.
    pub fn problems(&self) -> &[Arc<Problem>] {
        self.triage.problems()
    }

    /// Problems that ask for a human, the worst first.
    pub(in crate::ui) fn loud(&self) -> impl Iterator<Item = &Problem> {
        self.problems().iter().map(|p| &**p).filter(|p| p.is_loud())
    }

    /// Whether there are actions to dismiss.
    pub(in crate::ui) fn has_finished_actions(&self) -> bool {
        let operations = &self.operations;
        operations.follows.iter().any(Follow::is_over)
            || operations.stacks.iter().any(|one| one.follow.is_over())
    }

    /// Why none of these can be written to: a deploy is still writing to one.
    pub(in crate::ui) fn is_deploying<'t>(
        &self,
        mut targets: impl Iterator<Item = &'t Target>,
    ) -> Option<String> {
        let stacks = &self.operations.stacks;
        let busy =
            targets.find_map(|target| stacks.iter().find(|one| one.follow.will_write(target)));
        busy.map(|one| format!("nothing was sent: {} is still on its way", one.follow.title))
    }

    /// Brings what is derived from what was heard up to date.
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
            // As if someone looked: what the next tasks do is to be seen at once.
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

    /// Tells the session which services must be fresh, besides those of actions.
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

    /// Tells the session which nodes are looked at.
    pub(in crate::ui) fn look_at(&mut self, mut wanted: Vec<NodeId>) {
        wanted.retain(|node| !node.as_str().is_empty());
        wanted.sort();
        wanted.dedup();
        if wanted != self.link.looked {
            self.link.looked.clone_from(&wanted);
            self.command(Command::Look(wanted));
        }
    }

    /// Tells the session whose containers are looked at.
    pub(in crate::ui) fn list_containers_of(&mut self, node: Option<NodeId>) {
        self.model.list_containers_of(node.as_ref());
        if node != self.link.listed {
            self.link.listed.clone_from(&node);
            self.command(Command::Containers(node));
        }
    }

    /// Asks the nodes of failed tasks how their containers ended, of those that are within reach already.
    fn ask_for_ends(&mut self) {
        if !self.is_live() || !std::mem::take(&mut self.link.ends_wanted) {
            return;
        }
        let (store, link) = (self.model.live(), &mut self.link);
        let own = NodeId::from(&*store.info().manager_id);
        let near = self.model.within_reach().filter(|node| **node != own);
        let tasks = std::iter::once(&own).chain(near).flat_map(|node| store.tasks_on(node));
        let failed = tasks.filter(|t| t.state.is_failure() && !link.asked_ends.contains(t));
        // Problems have far more evidence than these nodes have failed tasks.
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

    /// Brings the problems up to date, as far as one turn goes. Returns whether they changed.
    pub(in crate::ui) fn judge(&mut self) -> bool {
        // Time goes on while nothing is heard; what is known then does not age into findings.
        let flows = !self.model.is_paused();
        let judged = if flows && self.is_live() {
            self.triage.update(&mut self.model.store, self.model.now)
        } else {
            // That there is no leader is heard, and the only thing that is. If the last list had too few managers, lost
            // quorum is why no other comes.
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

    /// Hands on what must outlive skep.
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

    /// The name of a target, or the number of several.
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

    /// All their names.
    pub(in crate::ui) fn each_name(&self, targets: &[Target]) -> String {
        let one = |target| self.names_of_targets(std::slice::from_ref(target));
        targets.iter().map(one).collect::<Vec<_>>().join(", ")
    }

    /// The key to show for an action in a context, if it has one.
    pub(in crate::ui) fn key_of(&self, act: Act, context: KeyContext) -> Option<String> {
        self.settings.keymap.first(act, context)
    }

    /// Style of a slot.
    pub(in crate::ui) fn style(&self, slot: Slot) -> Style {
        self.settings.appearance.theme.style(slot)
    }

    /// Whether what is drawn is old and must look so.
    pub(in crate::ui) fn is_stale(&self) -> bool {
        !self.is_live() && self.link.last_heard.is_some()
    }
}

/// The services of problems that are not over, each with the worst, folded ones included.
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
