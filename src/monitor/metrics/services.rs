//! The series of services and tasks. Names, labels and meanings follow swarm-scheduler-exporter.

use std::collections::{BTreeMap, HashMap, HashSet};

use skep_cluster::{
    DataKind, Mode, RestartCondition, Service, ServiceId, Store, Task, TaskState, Timestamp,
    UpdateState,
    scheduling::{may_run, supports_platform},
    usage::Metric,
};

use super::exposition::{Exposition, Family, labels};

/// The task states in the order of [`TaskState::ordinal`], which starts at 1.
const TASK_STATES: [TaskState; 15] = [
    TaskState::New,
    TaskState::Allocated,
    TaskState::Pending,
    TaskState::Assigned,
    TaskState::Accepted,
    TaskState::Preparing,
    TaskState::Ready,
    TaskState::Starting,
    TaskState::Running,
    TaskState::Complete,
    TaskState::Shutdown,
    TaskState::Failed,
    TaskState::Rejected,
    TaskState::Remove,
    TaskState::Orphaned,
];
const UPDATE_STATES: [UpdateState; 6] = [
    UpdateState::Updating,
    UpdateState::Paused,
    UpdateState::Completed,
    UpdateState::RollbackStarted,
    UpdateState::RollbackPaused,
    UpdateState::RollbackCompleted,
];

/// The number of slots for each state ordinal.
type SlotCounts = [u64; TASK_STATES.len() + 1];

#[derive(Debug, Default)]
struct ServiceValues {
    /// The service's version and the revision of the nodes, which the next two fields depend on.
    placement_revision: Option<(u64, u64)>,
    labels: String,
    /// The number of eligible nodes, counted only up to the number of replicas.
    eligible_nodes: u64,
    /// The service's version and the revision of its tasks, which `slots` depends on.
    slots_revision: Option<(u64, u64)>,
    slots: SlotCounts,
    failures: u64,
}

#[derive(Debug, Default)]
pub(super) struct ServiceMetrics {
    /// The revision of the store at the last refresh.
    revision: Option<u64>,
    services: BTreeMap<ServiceId, ServiceValues>,
}

impl ServiceMetrics {
    pub fn refresh(&mut self, store: &Store) {
        if self.revision.replace(store.revision()) == Some(store.revision()) {
            return;
        }
        self.services.retain(|id, _| store.service(id).is_some());
        for service in store.services() {
            let values = self.services.entry(service.id.clone()).or_default();
            let revision = (service.version, store.revision_of(DataKind::Nodes));
            if values.placement_revision.replace(revision) != Some(revision) {
                values.labels = service_labels(service);
                values.eligible_nodes = count_eligible_nodes(service, store);
            }
            let revision = (service.version, store.tasks_revision(&service.id));
            if values.slots_revision.replace(revision) != Some(revision) {
                values.slots = count_slots(service, store);
            }
        }
    }

    pub fn count_failure(&mut self, service: &ServiceId) {
        if let Some(values) = self.services.get_mut(service) {
            values.failures += 1;
        }
    }

    pub fn write(&self, out: &mut Exposition, cluster: &str, store: &Store, zeros_up_to: usize) {
        let with_zeros = self.services.len() <= zeros_up_to;
        let task_states = TASK_STATES.map(|state| labels(&[("state", state.as_str())]));
        let mut seen = HashSet::with_capacity(self.services.len());
        for (id, values) in &self.services {
            let Some(service) = store.service(id).filter(|s| !s.is_unreadable) else { continue };
            // `shop_web` and a service `web` that is labeled as part of `shop` have equal labels.
            let own = if seen.insert(values.labels.as_str()) {
                format!("{cluster},{}", values.labels)
            } else {
                format!("{cluster},{},{}", values.labels, labels(&[("id", id.as_str())]))
            };
            write_replicas(out, &own, service, values, store);
            write_update(out, &own, service, with_zeros);
            if !store.tasks_known() {
                continue;
            }
            out.add(Family::TaskRestarts, &[&own], values.failures);
            for (state, count) in task_states.iter().zip(&values.slots[1..]) {
                if with_zeros || *count > 0 {
                    out.add(Family::ReplicaState, &[&own, state], count);
                }
            }
        }
    }

    /// Adds the usage of the running tasks that have a current sample.
    pub fn write_usage(&self, out: &mut Exposition, cluster: &str, store: &Store, now: Timestamp) {
        for task in store.tasks().filter(|task| store.is_running(task)) {
            let usage = store.usage().task(&task.id).filter(|usage| usage.is_current(now));
            let Some((usage, service)) = usage.zip(self.services.get(&task.service)) else {
                continue;
            };
            let own = labels(&[
                ("task", store.task_name(task).as_str()),
                ("task_id", task.id.as_str()),
                ("node", task.node.as_ref().map_or("", |node| store.hostname(node))),
            ]);
            let sets = [cluster, service.labels.as_str(), own.as_str()];
            if let Some(percent) = usage.latest.get(Metric::Cpu) {
                out.add(Family::TaskCpu, &sets, percent / 100.0);
            }
            if let Some(bytes) = usage.latest.get(Metric::Memory) {
                out.add(Family::TaskMemory, &sets, bytes);
            }
        }
    }
}

fn write_replicas(
    out: &mut Exposition,
    own: &str,
    service: &Service,
    values: &ServiceValues,
    store: &Store,
) {
    let eligible = store.nodes_known().then_some(values.eligible_nodes);
    let desired = match service.mode {
        Mode::Replicated(count) | Mode::ReplicatedJob { total: count, .. } => Some(count),
        Mode::Global | Mode::GlobalJob | Mode::Other(_) => eligible,
    };
    let running = if store.tasks_known() {
        Some(values.slots[usize::from(TaskState::Running.ordinal())])
    } else {
        service.counts.map(|counts| counts.running)
    };
    let is_one_shot = service.mode.is_job() || service.restart.condition == RestartCondition::None;
    let at_desired = running.zip(desired).map(|(running, desired)| {
        let job = service.mode.is_job().then(|| store.service_progress(service).job).flatten();
        u64::from(job.map_or(running == desired, |(done, total)| done >= total))
    });
    for (family, value) in [
        (Family::DesiredReplicas, desired),
        (Family::RunningReplicas, running),
        (Family::SchedulableReplicas, if is_one_shot { Some(0) } else { eligible }),
        (Family::AtDesired, at_desired),
    ] {
        if let Some(value) = value {
            out.add(family, &[own], value);
        }
    }
}

fn write_update(out: &mut Exposition, own: &str, service: &Service, with_zeros: bool) {
    let update = service.update.as_ref();
    // A service that was never updated counts as completed, so `unless` in a rule finds a series.
    let current = update.map_or(&UpdateState::Completed, |update| &update.state);
    for state in UPDATE_STATES.iter().filter(|state| with_zeros || *state == current) {
        // These values are known to need no escaping.
        let label = format!("state=\"{}\"", state.as_str());
        out.add(Family::UpdateState, &[own, &label], u8::from(state == current));
    }
    let Some(update) = update else { return };
    for (family, at) in
        [(Family::UpdateStarted, update.started), (Family::UpdateCompleted, update.completed)]
    {
        if let Some(at) = at {
            out.add(family, &[own], at.secs_and_nanos().0);
        }
    }
}

fn service_labels(service: &Service) -> String {
    let stack = service.stack.as_deref().unwrap_or_default();
    let short = service.name.strip_prefix(stack).and_then(|rest| rest.strip_prefix('_'));
    let name = short.filter(|_| !stack.is_empty()).unwrap_or(&*service.name);
    let display_name =
        if stack.is_empty() || stack == name { name.to_owned() } else { format!("{stack} {name}") };
    labels(&[
        ("stack", stack),
        ("service", name),
        ("service_mode", service.mode.as_str().replace(' ', "-").as_str()),
        ("display_name", display_name.as_str()),
    ])
}

fn count_eligible_nodes(service: &Service, store: &Store) -> u64 {
    let limit = match service.mode {
        Mode::Replicated(replicas) => usize::try_from(replicas).unwrap_or(usize::MAX),
        _ => usize::MAX,
    };
    let nodes = store.nodes().filter(|node| may_run(service, node));
    nodes.filter(|node| supports_platform(&service.platforms, node)).take(limit).count() as u64
}

/// Counts the slots by the state of their current task. That is the task that Swarm wants,
/// preferably a running one, or else the newest.
fn count_slots(service: &Service, store: &Store) -> SlotCounts {
    let rank = |task: &Task| (task.is_wanted(), task.state == TaskState::Running, task.created);
    let mut current = HashMap::new();
    for task in store.tasks_of(&service.id) {
        // A task on a lost node is listed as running for as long as the node is gone.
        let is_stranded = task.state == TaskState::Running && !store.is_running(task);
        if is_stranded || (service.mode.is_job() && !service.is_current_iteration(task)) {
            continue;
        }
        let best: &mut &Task = current.entry(task.slot_key()).or_insert(task);
        if rank(task) > rank(best) {
            *best = task;
        }
    }
    let mut counts = SlotCounts::default();
    for task in current.into_values() {
        let is_retired = task.state == TaskState::Running && !task.is_wanted();
        counts[usize::from(task.state.ordinal())] += u64::from(!is_retired);
    }
    counts
}
