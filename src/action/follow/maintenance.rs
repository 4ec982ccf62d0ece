//! Drives a graceful drain or a rebalance, one write at a time.
//!
//! The caller reads the document that [`MaintenanceTracker::update`] asks for, sends the plan that
//! results from it, and reports the outcome. The TUI and the commands differ only in how they show
//! the status.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::Duration,
};

use serde_json::Value;
use skep_base::{sort::SharedSort, text::name_list};
use skep_cluster::{
    Availability, Mode, Service, ServiceId, Store, Timestamp, UpdateStatus,
    scheduling::{has_surplus_slots, is_safe_to_scale_down, occupied_slots, simulate_eviction},
    spec::same_spec,
};

use super::downtime::{Downtime, DowntimeMeter};
use crate::plan::{
    Approved, Document, MaintenanceWrite, Outcome, Plan, Step, Target,
    maintenance::{ApprovedMaintenance, Direction, Failure, Goal, Maintenance, Next, ServiceState},
};

/// How long the Swarm may take to create and place tasks after a write.
const REACTION_TIME: Duration = Duration::from_secs(1);
/// The delay before a document is read again after it was unreadable or outdated.
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// How long a missing task may take to start once the tasks that held its resources have stopped.
const SETTLE_TIME: Duration = Duration::from_secs(3);

/// The state of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MaintenanceStatus {
    InProgress,
    /// The approved goal was reached.
    Done,
    /// The operation failed and has been undone.
    Undone(Failure),
    /// No temporary change remains, but services have too few or too many tasks.
    Degraded(Failure),
    /// The operation could be neither finished nor undone, so temporary changes may remain.
    Interrupted(Failure),
}

/// The request whose response the tracker is waiting for.
#[derive(Clone, Debug)]
enum Pending {
    Document,
    Outcome(Box<Step>, MaintenanceWrite),
}

#[derive(Clone, Debug)]
pub struct MaintenanceTracker {
    pub status: MaintenanceStatus,
    /// When the operation started, by the manager's clock.
    pub started_at: Timestamp,
    /// A phrase that describes what the operation is waiting for.
    pub awaited: Option<String>,
    /// The reason why the operation is being undone.
    pub failure: Option<Failure>,
    approved: ApprovedMaintenance,
    goal: Goal,
    /// The time allowed between two writes.
    timeout: Duration,
    pending: Option<Pending>,
    /// The version and time of the last write to each object.
    written: HashMap<Target, (u64, Timestamp)>,
    /// The objects whose handover or drain this tracker has started.
    started: HashSet<Target>,
    /// The services whose scale-down has been repeated, which is tried once.
    repeated: HashSet<Target>,
    /// The services whose running counts decide the result.
    affected: BTreeSet<ServiceId>,
    /// The temporary specs that other clients must not change while the handovers are in progress.
    expected_specs: HashMap<ServiceId, Value>,
    /// The number of tasks of each service that were predicted to find no other node.
    stranded: Option<HashMap<ServiceId, u64>>,
    meter: DowntimeMeter,
    is_predicted: bool,
    has_drained: bool,
    /// Since when the writes have been done and the running counts have not been changing.
    settled_at: Option<Timestamp>,
    /// When the goal's direction was set.
    direction_since: Timestamp,
    progressed_at: Timestamp,
    retry_at: Timestamp,
}

/// Repeats the plan's prediction of the tasks that a drain stops without a replacement.
fn stranded_tasks(goal: &Goal, store: &Store) -> HashMap<ServiceId, u64> {
    let Maintenance::Drain(id) = &goal.operation else { return HashMap::new() };
    let impacts =
        store.node(id).into_iter().flat_map(|node| simulate_eviction(store, node, |_| true));
    let evicted = impacts.filter(|impact| goal.evicted.contains(&impact.service));
    evicted.map(|impact| (impact.service, impact.unschedulable + impact.not_restarted)).collect()
}

impl MaintenanceTracker {
    pub fn new(approved: ApprovedMaintenance, timeout: Duration, now: Timestamp) -> Self {
        Self {
            status: MaintenanceStatus::InProgress,
            started_at: now,
            awaited: None,
            failure: None,
            goal: approved.plan().goal.clone(),
            approved,
            timeout,
            pending: None,
            written: HashMap::new(),
            started: HashSet::new(),
            repeated: HashSet::new(),
            affected: BTreeSet::new(),
            expected_specs: HashMap::new(),
            stranded: None,
            meter: DowntimeMeter::new(now),
            is_predicted: false,
            has_drained: false,
            settled_at: None,
            direction_since: now,
            progressed_at: now,
            retry_at: now,
        }
    }

    pub fn title(&self) -> &str {
        &self.approved.plan().title
    }

    pub fn operation(&self) -> &Maintenance {
        &self.goal.operation
    }

    pub fn is_finished(&self) -> bool {
        self.status != MaintenanceStatus::InProgress
    }

    /// Returns true if the only missing tasks are those that the plan predicted.
    pub fn is_degraded_as_predicted(&self) -> bool {
        self.is_predicted
    }

    /// Returns true if the operation is still heading for a drained node or an even spread.
    pub fn can_be_canceled(&self) -> bool {
        !self.is_finished() && self.goal.direction == Direction::Finish && !self.has_drained
    }

    /// Returns the services whose tasks must be kept up to date.
    pub fn services(&self, store: &Store) -> Vec<ServiceId> {
        let marked = self.goal.operation.marked_services(store).into_iter();
        let mut services = self.affected.clone();
        services.extend(marked.map(|(service, _)| service.id.clone()));
        services.into_iter().collect()
    }

    /// Returns the running counts of the replicated services that the operation has affected,
    /// sorted by name.
    pub fn service_states(&self, store: &Store) -> Vec<ServiceState> {
        let services = self.affected.iter().filter_map(|id| store.service(id));
        let replicated = services.filter(|service| matches!(service.mode, Mode::Replicated(_)));
        let mut states: Vec<_> =
            replicated.map(|service| ServiceState::of(service, store)).collect();
        states.shared_sort_by(|a, b| a.name.cmp(&b.name));
        states
    }

    /// Returns the downtime of each service whose tasks have moved.
    pub fn downtimes(&self) -> Vec<(Arc<str>, Downtime)> {
        self.meter.results()
    }

    /// Starts undoing the operation. Gives up if that is impossible or has already been tried.
    pub fn fail(&mut self, failure: Failure, now: Timestamp) {
        if self.can_be_canceled() {
            self.goal.direction = Direction::Undo;
            self.failure = Some(failure);
            self.awaited = None;
            self.direction_since = now;
            self.progressed_at = now;
        } else if !self.is_finished() {
            self.status = MaintenanceStatus::Interrupted(failure);
        }
    }

    fn next(&self, store: &Store, now: Timestamp) -> Next {
        let is_behind = |(target, (version, _)): (&Target, &(u64, Timestamp))| {
            stored_version(target, store).is_some_and(|stored| stored < *version)
        };
        let is_loaded = store.nodes_known() && store.services_known() && store.tasks_known();
        if !is_loaded || self.written.iter().any(is_behind) {
            return Next::Wait(self.awaited.clone().unwrap_or_else(|| "the manager".to_owned()));
        }
        let has_current_tasks = |service: &ServiceId| {
            let written = self.written.get(&Target::from(service.clone()));
            let reacted_at = written.map(|(_, at)| at.saturating_add(REACTION_TIME));
            store.tasks_listed_at(service) >= reacted_at.max(Some(self.direction_since))
        };
        if let Some(name) = self.overwritten_service(store).filter(|_| self.can_be_canceled()) {
            return Next::Fail(Failure::Overwritten(name));
        }
        match self.goal.next(store, now, has_current_tasks) {
            Next::Done
                if !self
                    .affected
                    .iter()
                    .all(|id| store.service(id).is_none() || has_current_tasks(id)) =>
            {
                Next::Wait("the running counts".to_owned())
            }
            Next::Done => self.repeat_scale_down(store).unwrap_or(Next::Done),
            // Someone has reverted the first attempt.
            Next::Write(target, write) if write.is_start() && self.started.contains(&target) => {
                Next::Fail(Failure::Changed(store.name_of(&target.subject())))
            }
            next => next,
        }
    }

    /// Returns the write for a restored service in which Swarm has kept an extra task.
    fn repeat_scale_down(&self, store: &Store) -> Option<Next> {
        let is_incomplete = |service: &Service| {
            let Mode::Replicated(replicas) = service.mode else { return false };
            has_surplus_slots(store, service)
                && is_safe_to_scale_down(store, &occupied_slots(store, service), replicas)
                && service.handover_marker().is_none()
                && !service.update.as_ref().is_some_and(UpdateStatus::is_unfinished)
        };
        let target = self.written.keys().find(|target| {
            let service = target.service().and_then(|id| store.service(id));
            service.is_some_and(is_incomplete) && !self.repeated.contains(target)
        })?;

        let drain = match &self.goal.operation {
            Maintenance::Drain(node) => Some(node.clone()),
            Maintenance::Rebalance => None,
        };
        Some(Next::Write(target.clone(), MaintenanceWrite::RepeatScaleDown(drain)))
    }

    /// Returns the name of a service whose temporary spec someone else has changed.
    fn overwritten_service(&self, store: &Store) -> Option<String> {
        self.expected_specs.iter().find_map(|(id, expected)| {
            let service = store.service(id)?;
            let spec: Value = serde_json::from_str(&service.spec).ok()?;
            (!same_spec(&spec, expected)).then(|| service.name.to_string())
        })
    }

    /// Takes over the handovers and the drain that an interrupted operation has left
    /// in the cluster.
    fn adopt_progress(&mut self, store: &Store) {
        for (service, _) in self.goal.operation.marked_services(store) {
            if self.affected.insert(service.id.clone())
                && let Ok(spec) = serde_json::from_str(&service.spec)
            {
                self.expected_specs.insert(service.id.clone(), spec);
            }
        }
        if let (Maintenance::Drain(id), Direction::Finish) =
            (&self.goal.operation, self.goal.direction)
        {
            self.has_drained |=
                store.node(id).is_some_and(|node| node.availability == Availability::Drain);
        }
        if self.has_drained {
            self.affected.extend(self.goal.evicted.iter().cloned());
        }
    }

    /// Sets the final status once the running counts are known. All writes have been made.
    fn verify(&mut self, store: &Store, now: Timestamp, is_overdue: bool) {
        let states = self.service_states(store);
        let names = |test: fn(&ServiceState) -> bool| {
            let names: Vec<&str> = states.iter().filter(|s| test(s)).map(|s| &*s.name).collect();
            (!names.is_empty()).then(|| name_list(names))
        };
        if let Some(changing) = names(|state| state.is_changing).filter(|_| !is_overdue) {
            self.awaited = Some(changing);
            self.settled_at = None;
        } else if let Some(short) = names(ServiceState::is_short) {
            if self.settled_at.get_or_insert(now).age(now) >= SETTLE_TIME {
                self.status = MaintenanceStatus::Degraded(Failure::TasksMissing(short));
                let is_predicted = |service: &Service| {
                    let state = ServiceState::of(service, store);
                    let stranded = self.stranded.as_ref().and_then(|all| all.get(&service.id));
                    state.running + stranded.copied().unwrap_or(0) >= state.desired
                };
                let mut services = self.affected.iter().filter_map(|id| store.service(id));
                self.is_predicted = self.failure.is_none() && services.all(is_predicted);
            }
        } else if let Some(oversized) = names(|state| state.is_changing) {
            // No service is short, so each of these has more tasks than desired.
            self.status = MaintenanceStatus::Degraded(Failure::ExtraTasksRunning(oversized));
        } else {
            self.status =
                self.failure.clone().map_or(MaintenanceStatus::Done, MaintenanceStatus::Undone);
        }
    }

    /// Updates the status. Returns an object whose document must be passed to
    /// [`Self::handle_document`]. Call this only while connected.
    pub fn update(&mut self, store: &Store, now: Timestamp) -> Option<Target> {
        if self.is_finished() || self.pending.is_some() {
            return None;
        }
        self.adopt_progress(store);
        for service in &self.affected {
            self.meter.observe(service, store);
        }
        self.stranded.get_or_insert_with(|| stranded_tasks(&self.goal, store));
        let is_overdue = self.progressed_at.age(now) >= self.timeout;
        match self.next(store, now) {
            Next::Done => self.verify(store, now, is_overdue),
            Next::Fail(failure) => self.fail(failure, now),
            Next::Wait(awaited) if is_overdue => self.fail(Failure::TimedOut(awaited), now),
            Next::Wait(awaited) => self.awaited = Some(awaited),
            Next::Write(target, _) if now >= self.retry_at => {
                self.pending = Some(Pending::Document);
                return Some(target);
            }
            Next::Write(target, _) if is_overdue => {
                self.fail(Failure::TimedOut(store.name_of(&target.subject())), now);
            }
            Next::Write(..) => {}
        }
        None
    }

    /// Returns the plan to send, unless the document is unavailable or the state has changed.
    pub fn handle_document(
        &mut self,
        document: Option<Document>,
        store: &Store,
        now: Timestamp,
    ) -> Option<Approved<Plan>> {
        self.pending.take_if(|pending| matches!(pending, Pending::Document))?;
        self.retry_at = now.saturating_add(RETRY_DELAY);
        let document = document.filter(|_| !self.is_finished())?;
        let Next::Write(target, write) = self.next(store, now) else { return None };
        // The write was derived from the store, so it is valid only for the version in the store.
        if document.target != target || stored_version(&target, store) != Some(document.version) {
            return None;
        }
        let approved = self.approved.plan_write(document, write.clone(), store);
        let Some(step) = approved.plan().steps.first() else {
            let reasons: Vec<_> = approved.plan().skipped.iter().map(ToString::to_string).collect();
            self.fail(Failure::Write(reasons.join("; ")), now);
            return None;
        };
        self.pending = Some(Pending::Outcome(Box::new(step.clone()), write));
        Some(approved)
    }

    /// Returns the write in flight, if it goes to `target`.
    pub fn pending_write(&self, target: &Target) -> Option<&Step> {
        match &self.pending {
            Some(Pending::Outcome(step, _)) if step.target == *target => Some(step),
            _ => None,
        }
    }

    /// Records the outcome of the write in flight, and returns its step.
    pub fn handle_outcome(&mut self, outcome: &Outcome, now: Timestamp) -> Option<Step> {
        let Pending::Outcome(step, write) = self.pending.take()? else { return None };
        let describe = |reason: &str| Failure::Write(format!("{}: {reason}", step.title()));
        match outcome {
            Outcome::Applied { version, .. } => {
                self.written.insert(step.target.clone(), (*version, now));
                self.progressed_at = now;
                self.retry_at = now;
                self.has_drained |= write == MaintenanceWrite::DrainNode;
                if let Some(service) = step.target.service() {
                    self.affected.insert(service.clone());
                    match write {
                        MaintenanceWrite::Restore => self.expected_specs.remove(service),
                        _ => self.expected_specs.insert(service.clone(), step.after.clone()),
                    };
                }
                if let MaintenanceWrite::RepeatScaleDown(_) = write {
                    self.repeated.insert(step.target.clone());
                }
                if write.is_start() {
                    self.started.insert(step.target.clone());
                    self.goal
                        .handovers
                        .retain(|planned| Some(&planned.service) != step.target.service());
                }
            }
            // Nothing was written. The next step is derived from the new state.
            Outcome::Conflict(_) | Outcome::Outdated(_) => {}
            Outcome::Rejected(reason) => self.fail(describe(reason), now),
            // The write may still arrive, so no later write can be derived safely.
            Outcome::Unknown(reason) => {
                self.status = MaintenanceStatus::Interrupted(describe(reason));
            }
        }
        Some(*step)
    }

    /// Restarts the timeout, because the cluster can't be observed while disconnected.
    pub fn on_disconnect(&mut self, now: Timestamp) {
        self.direction_since = now;
        self.progressed_at = now;
    }
}

fn stored_version(target: &Target, store: &Store) -> Option<u64> {
    match target {
        Target::Service(id) => store.service(id).map(|service| service.version),
        Target::Node(id) => store.node(id).map(|node| node.version),
        Target::Object(..) | Target::New(..) => None,
    }
}
