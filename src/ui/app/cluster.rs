//! The state of one open cluster: its model, problems, connection, actions in progress, and
//! pending requests to the session and the app.

use std::{collections::HashMap, sync::Arc, time::Duration};

use ratatui::style::Style;

use crate::{
    action::{follow::ActionTracker, plan::Target},
    cluster::{NodeId, ServiceId, Subject, Task, TaskId, Timestamp},
    config::Slot,
    grant::ClusterNo,
    session::{Command, DeployedFiles, Generation, ManagerStatus, Token, Usage},
    triage::{Problem, Severity, Triage},
    ui::{
        app::{
            AvailableCluster, Effect,
            connection::{ConnectionHistory, ConnectionState},
            containers::ExitRequests,
            model::Model,
            settings::{OtherClusterAlert, Request, Settings},
            toast::Toast,
            trend::Trend,
        },
        input::actions::{ActionKind, KeyContext},
        operate::operations::Operations,
        terminal::performance::Performance,
    },
};

/// Minimum interval between user activity notifications to the session.
const ACTIVITY_INTERVAL: Duration = Duration::from_secs(5);

/// A cluster's connection state and its current subscriptions with the session.
pub struct Connection {
    pub state: ConnectionState,
    /// The configured managers.
    pub managers: Vec<ManagerStatus>,
    /// Disconnects and reconnects to record in the journal.
    pub(in crate::ui) history: ConnectionHistory,
    /// The most recently connected endpoint.
    pub(in crate::ui) last_endpoint: Option<String>,
    pub(in crate::ui) generation: Generation,
    /// The manager's clock minus the local clock, in nanoseconds.
    pub skew: i64,
    /// The local time of the last update from the cluster.
    pub last_update: Option<Timestamp>,
    /// The services that the session was last asked to poll more often.
    pub(in crate::ui) watched_services: Vec<ServiceId>,
    /// The nodes that the session was last asked to stay connected to.
    visible_nodes: Vec<NodeId>,
    /// The node whose containers the session was last asked to list.
    container_node: Option<NodeId>,
    /// The failed tasks whose container exit details have been requested.
    exit_requests: ExitRequests,
    /// True if problems or nodes have changed since exit details were last requested.
    pub needs_exit_details: bool,
    /// When the session was last notified of user activity.
    last_activity: Option<Timestamp>,
    /// The session's most recent report of its API and network usage.
    pub(in crate::ui) usage: Option<Box<Usage>>,
}

/// Popup state that is retained after the popup closes.
#[derive(Default)]
pub(in crate::ui) struct PopupMemory {
    /// Palette history, most recent first.
    pub commands: Vec<String>,
    /// When `y` was last pressed, in any context.
    pub last_y_press: Option<Timestamp>,
    /// The files that each stack was last deployed from.
    pub files: Vec<DeployedFiles>,
    /// When the open page was last reloaded.
    pub page_loaded_at: Option<Timestamp>,
}

/// What this cluster's screens need to know about the other clusters.
#[derive(Default)]
pub(in crate::ui) struct OtherClusters {
    /// The other cluster with the most urgent problem.
    pub worst: Option<OtherClusterAlert>,
    pub open: Vec<ClusterNo>,
    /// The names of all open clusters, for the palette.
    pub names: Vec<String>,
    /// The clusters that can be opened from the UI, including any that already have been.
    pub available_clusters: Vec<AvailableCluster>,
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
    pub(super) now: Timestamp,
    /// The displayed cluster data.
    pub model: Model,
    pub(in crate::ui) triage: Triage,
    /// Running task counts over the last hour.
    pub(in crate::ui) trend: Trend,
    /// True if derived state needs to be recomputed.
    pub(in crate::ui) needs_refresh: bool,
    /// The store revision and the value of `is_live` when state was last derived.
    pub(in crate::ui) last_derived: (u64, bool),
    pub(super) connection: Connection,
    pub(in crate::ui) operations: Operations,
    pub(in crate::ui) popup_memory: PopupMemory,
    pub(in crate::ui) others: OtherClusters,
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
            needs_refresh: false,
            last_derived: (0, false),
            connection: Connection {
                state: ConnectionState::Connecting { endpoint },
                managers: Vec::new(),
                history: ConnectionHistory::default(),
                last_endpoint: None,
                generation: Generation::default(),
                skew: 0,
                last_update: None,
                watched_services: Vec::new(),
                visible_nodes: Vec::new(),
                container_node: None,
                exit_requests: ExitRequests::default(),
                needs_exit_details: false,
                last_activity: None,
                usage: None,
            },
            operations: Operations::default(),
            popup_memory: PopupMemory::default(),
            others: OtherClusters::default(),
            performance: None,
            toasts: Vec::new(),
            requests: Vec::new(),
            effects: Vec::new(),
            next_token: 1,
            dirty: true,
        }
    }

    /// Returns the current local time.
    pub(in crate::ui) fn now(&self) -> Timestamp {
        self.now
    }

    /// Returns the current time on the manager's clock.
    pub(in crate::ui) fn manager_now(&self) -> Timestamp {
        self.now.add_nanos(self.connection.skew)
    }

    pub(in crate::ui) fn set_now(&mut self, now: Timestamp) {
        self.now = now;
    }

    pub(in crate::ui) fn connection(&self) -> &Connection {
        &self.connection
    }

    /// Notifies the session of user activity. Throttled, because keys can arrive in quick bursts.
    pub(in crate::ui) fn notify_activity(&mut self, now: Timestamp) {
        if self.connection.last_activity.is_none_or(|at| at.age(now) >= ACTIVITY_INTERVAL) {
            self.connection.last_activity = Some(now);
            self.send_command(Command::UserActive);
        }
    }

    /// Queues a command for the session.
    pub(in crate::ui) fn send_command(&mut self, command: Command) {
        self.effects.push(Effect::Session(self.no, command));
    }

    /// Returns a new token for matching a request to its response.
    pub(in crate::ui) fn new_token(&mut self) -> Token {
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
        operations.follows.iter().any(|f| !f.is_adopted && !f.is_finished())
            || operations.stacks.iter().any(|deploy| !deploy.follow.is_finished())
    }

    /// Returns all problems, most severe first.
    pub fn problems(&self) -> &[Arc<Problem>] {
        self.triage.problems()
    }

    /// Returns the problems that need attention, most severe first.
    pub(in crate::ui) fn active_problems(&self) -> impl Iterator<Item = &Problem> {
        self.problems().iter().map(|p| &**p).filter(|p| p.needs_attention())
    }

    /// Returns true if there are finished actions to dismiss.
    pub(in crate::ui) fn has_finished_actions(&self) -> bool {
        let operations = &self.operations;
        operations.follows.iter().any(ActionTracker::is_finished)
            || operations.stacks.iter().any(|deploy| deploy.follow.is_finished())
    }

    /// Returns an error message if a deploy in progress has yet to write to any of `targets`.
    pub(in crate::ui) fn deploy_conflict<'t>(
        &self,
        mut targets: impl Iterator<Item = &'t Target>,
    ) -> Option<String> {
        let stacks = &self.operations.stacks;
        let busy = targets
            .find_map(|target| stacks.iter().find(|deploy| deploy.follow.will_write(target)));
        busy.map(|deploy| {
            format!("Nothing was sent: {} is still in progress.", deploy.follow.title)
        })
    }

    /// Recomputes action progress, problems and other state derived from the latest data.
    pub(in crate::ui) fn derive(&mut self, now: Timestamp) {
        self.needs_refresh = false;
        let manager_now = now.add_nanos(self.connection.skew);
        self.model.set_now(manager_now);
        self.expire_toasts();
        self.log_stable_reconnect();
        let is_connected = matches!(self.connection.state, ConnectionState::Live { .. });
        if is_connected {
            self.discover_canary_rollouts();
        }
        let demoted = self.lost_to_demotion();
        for follow in &mut self.operations.follows {
            if is_connected {
                follow.update(self.model.live(), manager_now);
            } else {
                follow.on_disconnect();
                if demoted.as_ref().is_some_and(|node| follow.target.node() == Some(node)) {
                    follow.confirm_demotion();
                }
            }
        }
        let mut outcomes: Vec<_> = self
            .operations
            .follows
            .iter_mut()
            .filter_map(ActionTracker::take_resolved_outcome)
            .collect();
        let stacks = self.operations.stacks.iter_mut().filter(|_| is_connected);
        outcomes.extend(stacks.filter_map(|item| {
            item.follow.resolve_unknown_outcome(self.model.live(), manager_now)
        }));
        for item in outcomes {
            let object = (item.step.target.subject(), &*item.step.name);
            let message = format!("{}: {} ({})", item.step.title(), item.result, item.detail);
            let user = &self.settings.user;
            self.model.live_mut().record_action(manager_now, object, message, user);
            self.send_command(Command::RecordOutcome(Box::new(item)));
        }
        for item in &mut self.operations.stacks {
            if is_connected {
                item.follow.update(self.model.live(), manager_now);
            } else {
                item.follow.on_disconnect();
            }
        }
        self.operations.follows.retain(|follow| !follow.is_obsolete());
        if self.operations.all().any(|follow| follow.needs_fast_polling(manager_now)) {
            // Poll as if the user were active, so that new tasks show up immediately.
            self.notify_activity(now);
        }
        if self.is_live() {
            self.read_back();
        }
        self.connection.needs_exit_details |= self.run_triage();
        self.request_exit_details();
        self.persist_state();
        self.write_report();
        let current = (self.model.live().revision(), self.is_live());
        self.dirty |= std::mem::replace(&mut self.last_derived, current) != current;
    }

    /// Asks the session to poll `ids` more often, along with the services of running actions.
    pub(in crate::ui) fn watch(&mut self, mut ids: Vec<ServiceId>) {
        let in_progress = self.operations.all().filter(|f| !f.is_finished());
        ids.extend(in_progress.flat_map(|follow| follow.services().cloned()));
        ids.sort();
        ids.dedup();
        if ids != self.connection.watched_services {
            self.connection.watched_services.clone_from(&ids);
            self.send_command(Command::Watch(ids));
        }
    }

    /// Tells the session which nodes are on screen.
    pub(in crate::ui) fn set_visible_nodes(&mut self, mut ids: Vec<NodeId>) {
        ids.retain(|node| !node.as_str().is_empty());
        ids.sort();
        ids.dedup();
        if ids != self.connection.visible_nodes {
            self.connection.visible_nodes.clone_from(&ids);
            self.send_command(Command::WatchNodes(ids));
        }
    }

    /// Tells the session which node's containers to list.
    pub(in crate::ui) fn list_containers_of(&mut self, node: Option<NodeId>) {
        self.model.list_containers_of(node.as_ref());
        if node != self.connection.container_node {
            self.connection.container_node.clone_from(&node);
            self.send_command(Command::Containers(node));
        }
    }

    /// Requests container exit details for failed tasks on nodes that are already reachable.
    fn request_exit_details(&mut self) {
        if !self.is_live() || !std::mem::take(&mut self.connection.needs_exit_details) {
            return;
        }
        let (store, connection) = (self.model.live(), &mut self.connection);
        let manager = NodeId::from(&*store.info().manager_id);
        let reachable = self.model.reachable_nodes().filter(|node| **node != manager);
        let tasks =
            std::iter::once(&manager).chain(reachable).flat_map(|node| store.tasks_on(node));
        let failed =
            tasks.filter(|t| t.state.is_failure() && !connection.exit_requests.contains(t));
        // Index the failed tasks, because there are far fewer of them than evidence entries.
        let failed: HashMap<&TaskId, &Task> = failed.map(|task| (&task.id, task)).collect();
        if failed.is_empty() {
            return;
        }
        let problems = self.triage.problems().iter().filter(|p| p.resolved_at.is_none());
        let all_problems = problems.flat_map(|p| std::iter::once(p).chain(&p.related));
        let evidence_tasks =
            all_problems.flat_map(|p| &p.evidence).filter_map(|e| failed.get(e.task.as_ref()?));
        let mut requests = Vec::new();
        for task in evidence_tasks {
            let (Some(node), Some(container)) = (&task.node, &task.container) else { continue };
            if connection.exit_requests.try_request(task, self.model.now) {
                requests.push((task.id.clone(), node.clone(), Arc::clone(container)));
            }
        }
        connection.exit_requests.prune(store);
        if !requests.is_empty() {
            self.send_command(Command::ContainerExits(requests));
        }
    }

    /// Runs one time slice of problem detection. Returns true if the problems changed.
    pub(in crate::ui) fn run_triage(&mut self) -> bool {
        // Skip the rules while data is stale, or its growing age would produce false findings.
        let is_unpaused = !self.model.is_paused();
        let changed = if is_unpaused && self.is_live() {
            self.triage.update(&mut self.model.store, self.model.now)
        } else {
            // Two things can still be diagnosed without updates: a missing leader, which the
            // manager reports, and lost quorum, if the last node list had too few managers.
            is_unpaused
                && (self.leaderless().is_some() || self.is_connected_without_quorum())
                && self.triage.evaluate_swarm(self.model.store(), self.model.now)
        };
        if changed {
            self.dirty = true;
            self.model.set_service_severities(service_severities(self.triage.problems()));
        }
        changed
    }

    fn is_connected_without_quorum(&self) -> bool {
        let store = self.model.live();
        matches!(self.connection.state, ConnectionState::Live { .. })
            && store.is_loaded()
            && store.quorum().total() > 0
            && store.quorum().fault_tolerance().is_none()
    }

    /// Sends new journal entries and problem start times to the session to be persisted.
    pub(in crate::ui) fn persist_state(&mut self) {
        let store = self.model.live_mut();
        if store.info().id.is_empty() {
            return;
        }
        let new_entries = store.take_unpersisted();
        if !new_entries.is_empty() {
            self.send_command(Command::StoreTimeline(new_entries));
        }
        if self.is_live()
            && !self.model.is_paused()
            && let Some(onsets) = self.triage.take_onsets(self.model.store(), self.model.now)
        {
            self.send_command(Command::StoreOnsets(onsets));
        }
    }

    pub(in crate::ui) fn service_name(&self, id: &ServiceId) -> String {
        self.model.store().service(id).map_or_else(|| id.short().to_owned(), |s| s.name.to_string())
    }

    pub(in crate::ui) fn services_label(&self, targets: &[ServiceId]) -> String {
        match targets {
            [id] => self.service_name(id),
            many => format!("{} services", many.len()),
        }
    }

    /// Returns the name of a single target, or a count such as "3 services" for several.
    pub(in crate::ui) fn targets_label(&self, targets: &[Target]) -> String {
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
    pub(in crate::ui) fn target_names(&self, targets: &[Target]) -> String {
        let name_of = |target| self.targets_label(std::slice::from_ref(target));
        targets.iter().map(name_of).collect::<Vec<_>>().join(", ")
    }

    /// Returns the key to display for an action in `context`, if one is bound.
    pub(in crate::ui) fn key_for(&self, act: ActionKind, context: KeyContext) -> Option<String> {
        self.settings.keymap.first_key(act, context)
    }

    /// Returns the theme's style for `slot`.
    pub(in crate::ui) fn style(&self, slot: Slot) -> Style {
        self.settings.appearance.theme.style(slot)
    }

    /// Returns true if the displayed data is out of date and should be marked as such.
    pub(in crate::ui) fn is_stale(&self) -> bool {
        !self.is_live() && self.connection.last_update.is_some()
    }
}

/// Returns the highest severity of each service with an unresolved problem, including problems
/// that are folded into others.
fn service_severities(problems: &[Arc<Problem>]) -> HashMap<ServiceId, Severity> {
    let mut troubled = HashMap::new();
    for problem in problems.iter().filter(|p| p.resolved_at.is_none()) {
        for related in std::iter::once(problem).chain(&problem.related) {
            if let Subject::Service(id) = &related.subject
                && related.severity > Severity::Advice
            {
                let worst = troubled.entry(id.clone()).or_insert(related.severity);
                *worst = related.severity.max(*worst);
            }
        }
    }
    troubled
}
