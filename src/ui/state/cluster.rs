//! The UI state of one open cluster. It connects the model, the operations, the toasts and the
//! subscriptions, and queues their requests to the session and the app.

use std::sync::Arc;

use crossterm::event::KeyEvent;
use ratatui::style::Style;
use skep_action::{follow::ActionTracker, plan::Target};
use skep_cluster::{
    EntryLevel, NodeId, ServiceId, Subject, Timestamp, grant::ClusterNo, spec::SpecVersion,
    usage::MAX_SAMPLED_NODES,
};
use skep_config::Slot;
use skep_session::{
    Command, DeployedFiles, Token,
    lifecycle::Situation,
    observer::{Connection, Observer},
};
use skep_triage::Problem;

use crate::{
    actions::{ActionKind, KeyContext, action, chord::Chord},
    state::{
        calls::ReplyHandler,
        effect::Effect,
        forwards::OpenForward,
        model::Model,
        operations::Operations,
        other_clusters::{OtherClusters, Request},
        performance::Performance,
        sampling::{SampleScope, Sampling},
        settings::Settings,
        subscriptions::Subscriptions,
        toast::{Toast, Toasts},
        trend::Trend,
    },
};

/// Popup state that is retained after the popup closes.
#[derive(Default)]
pub(crate) struct PopupMemory {
    /// Palette history, most recent first.
    pub commands: Vec<String>,
    /// When `y` was last pressed, in any context.
    pub last_y_press: Option<Timestamp>,
    /// The files that each stack was last deployed from.
    pub files: Vec<DeployedFiles>,
    /// When the open page was last reloaded.
    pub page_loaded_at: Option<Timestamp>,
    /// The newest stored spec of the service on the describe page, which names its author.
    pub newest_spec: Option<SpecVersion>,
}

/// The UI state of one cluster.
pub struct Cluster {
    pub(crate) no: ClusterNo,
    pub(crate) settings: Settings,
    /// False if the cluster has not been opened yet or was merged into another one.
    pub(crate) is_open: bool,
    /// The displayed cluster data.
    pub model: Model,
    /// Running task counts over the last hour.
    pub(crate) trend: Trend,
    /// True if derived state needs to be recomputed.
    pub(crate) needs_refresh: bool,
    /// True from a key press until its frame is ready, if the cluster is large. Updates that the
    /// key doesn't need then wait for the next event or tick.
    pub(crate) defers_updates: bool,
    /// The store revision and the value of `is_live` when state was last derived.
    last_derived: (u64, bool),
    subscriptions: Subscriptions,
    pub(crate) sampling: Sampling,
    /// The finished rollouts whose ports have been checked, by service and start time.
    pub(super) checked_rollouts: std::collections::HashSet<(skep_cluster::ServiceId, Timestamp)>,
    pub(super) follow_ups: crate::state::investigations::FollowUps,
    pub(crate) operations: Operations,
    pub(crate) forwards: Vec<OpenForward>,
    pub(crate) popup_memory: PopupMemory,
    pub(crate) others: OtherClusters,
    /// When the user last started an incident of the demo, by the manager's clock.
    pub(crate) incident_started_at: Option<Timestamp>,
    /// skep's own performance metrics.
    pub(crate) performance: Option<Performance>,
    pub(crate) toasts: Toasts,
    pub(super) pending_copy: Option<crate::state::copying::PendingCopy>,
    pub(crate) requests: Vec<Request>,
    pub(crate) effects: Vec<Effect>,
    pub(super) reply_handlers: Vec<ReplyHandler>,
    next_token: u64,
    /// True if the screen needs to be redrawn.
    pub(crate) dirty: bool,
}

impl Cluster {
    /// Creates a cluster in the connecting state, with no data.
    pub(crate) fn new(
        no: ClusterNo,
        settings: Settings,
        endpoint: String,
        is_open: bool,
        now: Timestamp,
    ) -> Self {
        let observer = Observer::new(endpoint, settings.thresholds.clone(), now);
        let sampling = Sampling::new(settings.is_demo);
        Self {
            no,
            settings,
            is_open,
            model: Model::new(observer),
            trend: Trend::default(),
            needs_refresh: false,
            defers_updates: false,
            last_derived: (0, false),
            subscriptions: Subscriptions::default(),
            sampling,
            checked_rollouts: Default::default(),
            follow_ups: crate::state::investigations::FollowUps::default(),
            operations: Operations::default(),
            forwards: Vec::new(),
            popup_memory: PopupMemory::default(),
            others: OtherClusters::default(),
            incident_started_at: None,
            performance: None,
            toasts: Toasts::default(),
            pending_copy: None,
            requests: Vec::new(),
            effects: Vec::new(),
            reply_handlers: Vec::new(),
            next_token: 1,
            dirty: true,
        }
    }

    /// Returns the observer, which has the latest state even while the display is paused.
    pub(crate) fn observer(&self) -> &Observer {
        &self.model.observer
    }

    /// Returns the current local time.
    pub(crate) fn now(&self) -> Timestamp {
        self.observer().now()
    }

    /// Returns the current time on the manager's clock.
    pub(crate) fn manager_now(&self) -> Timestamp {
        self.observer().manager_now()
    }

    pub(crate) fn set_now(&mut self, now: Timestamp) {
        self.model.observer.set_now(now);
    }

    pub(crate) fn connection(&self) -> &Connection {
        self.observer().connection()
    }

    /// Returns true if the cluster is connected and has sent an update recently.
    pub fn is_live(&self) -> bool {
        self.observer().is_live()
    }

    pub fn is_read_only(&self) -> bool {
        self.settings.grant.is_none()
    }

    /// Returns the visible toast.
    pub(crate) fn toast(&self) -> Option<&Toast> {
        self.toasts.visible()
    }

    /// Shows a message above the footer for a few seconds.
    pub(crate) fn show_toast(&mut self, text: impl Into<String>) {
        self.toasts.show(text.into(), self.now());
    }

    /// Shows a message above the footer until a key is pressed.
    /// Use this for errors and instructions.
    pub(crate) fn show_sticky_toast(&mut self, text: impl Into<String>) {
        self.toasts.show_sticky(text.into(), self.now());
    }

    /// Reports that a key that works in another view has no effect in this one.
    pub(crate) fn show_unbound_key_hint(&mut self, key: &KeyEvent) {
        if self.settings.keymap.lookup_in_any_view(key).is_some() {
            let key = Chord::from_event(key).to_string();
            // A toast starts with a capital letter, which would name another key.
            let prefix = if key.starts_with(char::is_lowercase) { "The key " } else { "" };
            self.show_toast(format!("{prefix}{key} does nothing here."));
        }
    }

    /// Records a warning in the journal and shows it until a key is pressed.
    pub(crate) fn show_warning(&mut self, text: String) {
        self.model.observer.record_note(self.now(), text.clone(), EntryLevel::Bad);
        self.show_sticky_toast(text);
    }

    /// Notifies the session of user activity, which makes it poll more often.
    pub(crate) fn notify_activity(&mut self, now: Timestamp) {
        self.sampling.record_activity(now);
        let command = self.subscriptions.record_activity(now);
        self.send_commands(command);
    }

    pub(crate) fn send_commands(&mut self, commands: impl IntoIterator<Item = Command>) {
        commands.into_iter().for_each(|command| self.send_command(command));
    }

    pub(crate) fn send_observer_commands(&mut self) {
        let commands = self.model.observer.take_commands();
        self.send_commands(commands);
    }

    /// Queues a command for the session.
    pub(crate) fn send_command(&mut self, command: Command) {
        self.effects.push(Effect::Session(self.no, command));
    }

    /// Returns a new token for a log view, a forward, a job or a plugin.
    pub(crate) fn new_token(&mut self) -> Token {
        self.next_token += 1;
        Token(self.next_token)
    }

    /// Drains the queued effects.
    pub(crate) fn take_effects(&mut self) -> Vec<Effect> {
        std::mem::take(&mut self.effects)
    }

    /// Returns true if the screen needs to be redrawn, and clears the flag.
    pub(crate) fn take_dirty(&mut self) -> bool {
        std::mem::take(&mut self.dirty)
    }

    /// Returns true if an action is in progress.
    pub(crate) fn is_busy(&self) -> bool {
        let operations = &self.operations;
        operations.runner.follows.iter().any(|f| !f.is_adopted && !f.is_finished())
            || operations.is_cleaning_up()
            || operations.runner.running_maintenance().is_some()
            || operations.runner.stacks.iter().any(|deploy| !deploy.follow.is_finished())
    }

    /// Returns all problems, most severe first.
    pub fn problems(&self) -> &[Arc<Problem>] {
        self.observer().problems()
    }

    /// Returns the problems that need attention, most severe first.
    pub(crate) fn active_problems(&self) -> impl Iterator<Item = &Problem> {
        self.observer().active_problems()
    }

    pub(crate) fn theme(&self) -> &skep_config::Theme {
        &self.settings.appearance.theme
    }

    /// Returns true if there are finished actions to dismiss.
    pub(crate) fn has_finished_actions(&self) -> bool {
        let operations = &self.operations;
        operations.runner.follows.iter().any(ActionTracker::is_finished)
            || !operations.runner.unwritten.is_empty()
            || operations.jobs.iter().any(|job| job.is_finished())
            || operations.runner.maintenance.as_ref().is_some_and(|tracker| tracker.is_finished())
            || operations.runner.stacks.iter().any(|deploy| deploy.follow.is_finished())
    }

    /// Recomputes action progress, problems and other state derived from the latest data.
    pub(crate) fn derive(&mut self, now: Timestamp) {
        self.needs_refresh = false;
        self.set_now(now);
        self.toasts.expire(now);
        if !self.defers_updates {
            self.dirty |= self.model.update();
        }

        self.update_operations();
        self.check_rolled_out_ports();
        self.record_successes();
        self.write_report();
        self.send_observer_commands();

        let current = (self.model.live().revision(), self.is_live());
        self.dirty |= std::mem::replace(&mut self.last_derived, current) != current;
    }

    /// Tells the session whose usage is on screen. A paused display needs no samples.
    pub(crate) fn sample(&mut self, subjects: Vec<Subject>, scope: SampleScope) {
        let subjects = if self.model.is_paused() { Vec::new() } else { subjects };
        let command = self.sampling.set_subjects(subjects, scope, self.model.live(), self.now());
        self.send_commands(command);
    }

    /// Reports to the session whether the cluster is on screen or has a running operation.
    pub(crate) fn set_visible(&mut self, is_visible: bool) {
        let command = self.subscriptions.set_background(!is_visible && !self.is_busy());
        self.send_commands(command);
    }

    /// Tells the session what is on screen. The services of running operations are polled too.
    /// The nodes in `metered` are read more often than the other `nodes`.
    pub(crate) fn subscribe(
        &mut self,
        mut services: Vec<ServiceId>,
        (mut nodes, metered): (Vec<NodeId>, Vec<NodeId>),
        container_node: Option<NodeId>,
    ) {
        let metered = self.readable_nodes(metered);
        let shows_meters = !metered.is_empty();
        nodes.extend(metered);
        services.extend(self.operations.runner.polled_services(self.model.live()));
        self.model.list_containers_of(container_node.as_ref());
        let commands = [
            self.subscriptions.set_services(services),
            self.subscriptions.set_meters(shows_meters),
            self.subscriptions.set_nodes(nodes),
            self.subscriptions.set_container_node(container_node),
        ];
        self.send_commands(commands.into_iter().flatten());
    }

    /// Reads the hosts of the manager and of the nodes that are connected anyway, now and then.
    pub(crate) fn read_connected_hosts(&mut self) {
        let store = self.model.live();
        if !self.is_live()
            || !store.is_loaded()
            || !self.subscriptions.is_host_lookup_due(self.now())
        {
            return;
        }
        let is_connected = |id: &&NodeId| {
            id.as_str() == &*store.info().manager_id
                || self.model.node_status(id).is_some_and(|status| status.access.is_connected())
        };
        let connected = self.model.order.nodes.iter().filter(is_connected).take(MAX_SAMPLED_NODES);
        let connected = connected.cloned().collect();
        let commands = self.subscriptions.read_hosts(connected, self.now());
        self.send_commands(commands);
    }

    /// Returns those of `nodes` that skep tries to read without prompting. `skep demo-serve` has
    /// an engine only for the connected manager.
    pub(crate) fn readable_nodes(&self, mut nodes: Vec<NodeId>) -> Vec<NodeId> {
        let store = self.model.live();
        nodes.retain(|id| {
            self.settings.has_node_access
                || id.as_str() == &*store.info().manager_id
                || store.node(id).is_some_and(|node| !node.is_embedded())
        });
        nodes
    }

    pub(crate) fn service_name(&self, id: &ServiceId) -> String {
        self.model.store().service(id).map_or_else(|| id.short().to_owned(), |s| s.name.to_string())
    }

    pub(crate) fn services_label(&self, targets: &[ServiceId]) -> String {
        match targets {
            [id] => self.service_name(id),
            many => format!("{} services", many.len()),
        }
    }

    /// Returns the name of a single target, or a count such as "3 services" for several.
    pub(crate) fn targets_label(&self, targets: &[Target]) -> String {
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
    pub(crate) fn target_names(&self, targets: &[Target]) -> String {
        let name_of = |target| self.targets_label(std::slice::from_ref(target));
        targets.iter().map(name_of).collect::<Vec<_>>().join(", ")
    }

    /// Returns the key to display for an action in `context`, if one is bound.
    pub(crate) fn key_for(&self, act: ActionKind, context: KeyContext) -> Option<String> {
        self.settings.keymap.first_key(act, context)
    }

    /// Returns what a message should tell the user to press for an action: its key in `context`, or
    /// its palette command if it has none.
    pub(crate) fn key_hint_in(&self, act: ActionKind, context: KeyContext) -> String {
        self.key_for(act, context).unwrap_or_else(|| format!(":{}", action(act).id))
    }

    /// Like [`Self::key_hint_in`], for a key that is pressed in a table.
    pub(crate) fn key_hint(&self, act: ActionKind) -> String {
        self.key_hint_in(act, KeyContext::Table)
    }

    /// Returns the theme's style for `slot`.
    pub(crate) fn style(&self, slot: Slot) -> Style {
        self.settings.appearance.theme.style(slot)
    }

    pub(crate) fn situation(&self) -> Situation<'_> {
        Situation { store: self.model.live(), managers: &self.connection().managers }
    }
}
