//! Orders a deploy by `depends_on`, and decides whether a dependency is ready.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use serde_json::Value;
use skep_cluster::{
    Mode, RestartCondition, Service, Store, Task, TaskState, Timestamp, UpdateStatus,
    history::{IdleState, TaskHistory, confirmed_crash_loop},
    scheduling::may_run,
};

use super::{Blocker, Recording, StackChange, StackPlan, rollback::is_unfinished};
use crate::{
    plan::{
        change::Step,
        object::document::replicas,
        review::{OutlineLine, StackAction},
        risk::{Warning, WarningId},
    },
    spec::StackObject,
};

/// The state that a dependency has to reach.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Started,
    Healthy,
    Completed,
}

impl Condition {
    /// Parses the `condition` of a `depends_on` entry.
    pub(crate) fn parse(condition: &Value) -> Self {
        match condition.as_str() {
            Some("service_healthy") => Self::Healthy,
            Some("service_completed_successfully") => Self::Completed,
            _ => Self::Started,
        }
    }
}

/// A service that has to be ready before another one is written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dependency {
    /// The service's name in the Swarm.
    pub service: String,
    pub condition: Condition,
    /// Whether the deploy stops if the service fails.
    pub is_required: bool,
}

/// Formats the goal, as in `shop_db is healthy`.
impl fmt::Display for Dependency {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match self.condition {
            Condition::Started => "has started",
            Condition::Healthy => "is healthy",
            Condition::Completed => "has completed",
        };
        write!(f, "{} {state}", self.service)
    }
}

/// Whether a dependency meets its condition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Readiness {
    Ready,
    Pending,
    /// Waiting will not help.
    Failed(DependencyFailure),
}

/// The reason why a dependency will not become ready.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DependencyFailure {
    #[error("it is stopped")]
    Stopped,
    #[error("its task {task} {} and won't restart", if .error.is_empty() { "exited".to_owned() } else { format!("failed ({error})") })]
    TaskEnded { task: String, error: String },
    #[error("its update is paused")]
    UpdatePaused,
    #[error("it is excluded and doesn't exist yet")]
    Excluded,
    #[error("it is crash-looping")]
    CrashLoop,
}

impl Dependency {
    /// Judges `service` by the tasks of its current spec.
    pub fn readiness(&self, service: &Service, store: &Store) -> Readiness {
        if !store.tasks_known() {
            return Readiness::Pending;
        }
        let desired = match service.mode {
            Mode::Replicated(count) | Mode::ReplicatedJob { total: count, .. } => count,
            _ => store.nodes().filter(|node| may_run(service, node)).count() as u64,
        };
        if service.is_stopped() || desired == 0 && !service.mode.is_global() {
            return Readiness::Failed(DependencyFailure::Stopped);
        }
        let tasks = store.tasks_of(&service.id);
        let history = TaskHistory::new(tasks.filter(|task| {
            service.is_current_iteration(task) && task.desired != TaskState::Remove
        }));
        let idle = history.idle_slots(service, store);
        let has_ended = |task: &Task| {
            matches!(idle.get(&task.slot_key()), Some(IdleState::Done | IdleState::GivenUp))
                || task.state.is_failure() && service.restart.condition == RestartCondition::None
        };
        let mut ready = 0;
        let mut ended = None;
        for slot in history.slots() {
            // A task from before the last update says nothing, even if it had the same spec.
            let mut current =
                slot.tasks().rev().take_while(|task| store.is_up_to_date(task, service));
            let newest = current.clone().next();
            if current.any(|task| self.is_met_by(task, service, store)) {
                ready += 1;
            } else {
                ended = newest.filter(|task| has_ended(task)).or(ended);
            }
        }
        // Swarm may still roll back an update whose tasks are all running.
        let is_settled = self.condition == Condition::Completed || !service.is_updating();
        let is_paused = service.update.as_ref().is_some_and(UpdateStatus::is_unfinished)
            && !service.is_updating();
        match ended {
            _ if ready >= desired.max(1) && is_settled => Readiness::Ready,
            Some(task) if ready < desired => Readiness::Failed(DependencyFailure::TaskEnded {
                task: store.task_name(task),
                error: task.err.to_string(),
            }),
            _ if is_paused => Readiness::Failed(DependencyFailure::UpdatePaused),
            _ => Readiness::Pending,
        }
    }

    /// A task with a health check stays in the state `starting` until the check passes.
    fn is_met_by(&self, task: &Task, service: &Service, store: &Store) -> bool {
        let is_running = task.is_wanted() && store.is_running(task);
        let is_complete = task.state == TaskState::Complete;
        match self.condition {
            Condition::Healthy => is_running,
            Condition::Completed => is_complete,
            Condition::Started => {
                let is_checking = service.health_check && task.state == TaskState::Starting;
                is_running || is_complete || is_checking && task.is_wanted()
            }
        }
    }
}

impl Recording {
    /// Returns true if Compose has resolved the files.
    /// Each service then has a list of dependencies.
    pub(super) fn is_from_compose_spec(&self) -> bool {
        !self.dependencies.is_empty()
    }

    /// Returns true if another service waits for the service `name` to complete.
    pub(super) fn must_complete(&self, name: &str) -> bool {
        let mut dependencies = self.dependencies.values().flatten();
        dependencies.any(|d| d.service == name && d.condition == Condition::Completed)
    }

    /// Returns the services that `name` depends on, directly or not.
    fn upstream(&self, name: &str) -> BTreeSet<&str> {
        let mut found = BTreeSet::new();
        let mut queue = vec![name];
        while let Some(name) = queue.pop() {
            for dependency in self.dependencies.get(name).into_iter().flatten() {
                if found.insert(dependency.service.as_str()) {
                    queue.push(&dependency.service);
                }
            }
        }
        found
    }

    /// Returns a number that is greater for a service than for each of its dependencies.
    pub(super) fn dependency_rank(&self, change: &StackChange) -> usize {
        if change.kind == StackObject::Service { self.upstream(&change.name).len() } else { 0 }
    }
}

/// Warns if `change` restarts a service that a running migration uses. Without `depends_on`, a
/// migration is a client that runs only once.
pub(super) fn warn_about_migrations(change: &mut StackChange, store: &Store) {
    let server = store.service_by_name(&change.name);
    let Some(server) = server.filter(|_| change.is_service_write() && change.restarts > Some(0))
    else {
        return;
    };
    let runs_once = |s: &&Service| {
        s.mode.is_job() || s.restart.condition == RestartCondition::None && !s.is_server()
    };
    let uses_server = |s: &&Service| {
        s.id != server.id
            && store.wiring().dependencies_of(&s.id).any(|d| d.servers.contains(&server.id))
    };
    let clients =
        store.services().filter(runs_once).filter(uses_server).map(|s| s.name.to_string());
    let migrations: BTreeSet<String> = clients.chain(change.needed_by.iter().cloned()).collect();
    for migration in migrations.iter().filter(|name| is_unfinished(name, store)) {
        let text = format!(
            "{migration} is still running and may fail partway, because this service restarts."
        );
        let warning = Warning::danger(WarningId::RestartsUnderMigration, text);
        change.warnings.push(warning.about(migration).lasting());
    }
}

/// Sets what each changed service waits for, and which migrations need it. Returns a blocker for
/// each dependency that is known never to become ready.
pub(super) fn plan_waits(
    changes: &mut [StackChange],
    recording: &Recording,
    store: &Store,
) -> Vec<Blocker> {
    if recording.dependencies.is_empty() {
        return Vec::new();
    }
    let written = changes.iter().filter(|change| change.is_service_write());
    let is_stopped: BTreeMap<String, bool> =
        written.map(|change| (change.name.clone(), replicas(&change.after) == Some(0))).collect();
    let predict = |dependency: &Dependency| match is_stopped.get(&dependency.service) {
        Some(true) => Readiness::Failed(DependencyFailure::Stopped),
        Some(false) => Readiness::Pending,
        None => {
            let Some(service) = store.service_by_name(&dependency.service) else {
                if recording.excluded.contains(&dependency.service) {
                    return Readiness::Failed(DependencyFailure::Excluded);
                }
                return Readiness::Pending;
            };
            // The deploy may repair a crash loop by changing a service further upstream.
            let upstream = recording.upstream(&dependency.service);
            let may_recover = upstream.iter().any(|name| is_stopped.contains_key(*name));
            match dependency.readiness(service, store) {
                Readiness::Pending if !may_recover && is_crash_looping(service, store) => {
                    Readiness::Failed(DependencyFailure::CrashLoop)
                }
                readiness => readiness,
            }
        }
    };
    let mut blockers = Vec::new();
    for change in changes.iter_mut().filter(|change| change.is_service_write()) {
        // Also wait for changed services that this one needs only through unchanged ones.
        let mut visited = BTreeSet::new();
        let mut queue = vec![(change.name.as_str(), true)];
        let mut waits_for = Vec::new();
        while let Some((name, is_direct)) = queue.pop() {
            for dependency in recording.dependencies.get(name).into_iter().flatten() {
                let is_written = is_stopped.contains_key(&dependency.service);
                if !is_written && visited.insert(&dependency.service) {
                    queue.push((&dependency.service, false));
                }
                match (is_direct || is_written).then(|| predict(dependency)) {
                    Some(Readiness::Pending) if !waits_for.contains(dependency) => {
                        waits_for.push(dependency.clone());
                    }
                    Some(Readiness::Failed(reason)) if dependency.is_required => {
                        let service = change.name.clone();
                        let dependency = dependency.service.clone();
                        blockers.push(Blocker::DependencyFailed { service, dependency, reason });
                    }
                    _ => {}
                }
            }
        }
        change.waits_for = waits_for;
        let needs_it = |name: &&String| {
            recording.must_complete(name) && recording.upstream(name).contains(&*change.name)
        };
        change.needed_by = recording.dependencies.keys().filter(needs_it).cloned().collect();
    }
    blockers
}

fn is_crash_looping(service: &Service, store: &Store) -> bool {
    let since = service.created.unwrap_or(Timestamp::from_nanos(0));
    let now = store.tasks_listed_at(&service.id);
    now.is_some_and(|now| confirmed_crash_loop(service, store, since, now).is_some())
}

/// Returns a blocker for each service that is written before one of its dependencies. This happens
/// if the dependency takes over a port of the service.
pub(super) fn order_blockers(changes: &[StackChange]) -> Vec<Blocker> {
    let mut blockers = Vec::new();
    for (index, change) in changes.iter().enumerate() {
        for dependency in &change.waits_for {
            if changes[index..].iter().any(|later| later.writes_service(&dependency.service)) {
                let service = change.name.clone();
                let dependency = dependency.service.clone();
                blockers.push(Blocker::DependencyNeedsPort { service, dependency });
            }
        }
    }
    blockers
}

impl StackChange {
    /// Returns true if the change gives a service a new spec.
    pub(super) fn is_service_write(&self) -> bool {
        self.kind == StackObject::Service
            && !matches!(self.action, StackAction::Unchanged | StackAction::Remove)
    }

    pub(super) fn writes_service(&self, name: &str) -> bool {
        self.is_service_write() && self.name == name
    }
}

/// Steps that are sent together.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stage {
    /// The indexes of the steps in [`StackPlan::steps`].
    pub steps: std::ops::Range<usize>,
    pub gate: Gate,
}

/// What has to happen before a stage is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Gate {
    /// Every service of the earlier stages has converged.
    Convergence,
    /// These dependencies are ready.
    Dependencies(Vec<Dependency>),
}

impl StackPlan {
    /// Returns true if the deploy waits for a dependency before one of its writes.
    pub fn waits_for_dependencies(&self) -> bool {
        self.changes.iter().any(|change| !change.waits_for.is_empty())
    }

    /// Splits the steps wherever the plan has to wait.
    pub fn stages(&self) -> Vec<Stage> {
        self.stages_of(&self.steps())
    }

    fn stages_of(&self, steps: &[Step]) -> Vec<Stage> {
        let mut stages: Vec<Stage> = Vec::new();
        let mut awaited: Vec<&Dependency> = Vec::new();
        let mut last_round = None;
        for (index, step) in steps.iter().enumerate() {
            let is_service = step.target.kind() == StackObject::Service.as_str();
            let change = self.changes.iter().find(|c| is_service && c.writes_service(&step.name));
            let mut new: Vec<&Dependency> = change.iter().flat_map(|c| &c.waits_for).collect();
            new.retain(|dependency| !awaited.contains(dependency));
            awaited.extend(&new);

            let round = change.and_then(|change| change.round);
            let is_same_round = round.is_some() && round == last_round;
            last_round = round;
            let needs_gate =
                if self.purpose.is_one_at_a_time() { !is_same_round } else { !new.is_empty() };
            if !needs_gate && let Some(stage) = stages.last_mut() {
                stage.steps.end += 1;
                continue;
            }

            let gate = if self.purpose.is_one_at_a_time() {
                Gate::Convergence
            } else {
                Gate::Dependencies(new.into_iter().cloned().collect())
            };
            stages.push(Stage { steps: index..index + 1, gate });
        }
        stages
    }

    /// Lists the services in the order in which they are written, if the plan has to wait.
    pub(super) fn order_lines(&self) -> Vec<OutlineLine> {
        let has_rounds = self.changes.iter().any(|change| change.round > Some(0));
        if !self.waits_for_dependencies() && !has_rounds {
            return Vec::new();
        }
        let steps = self.steps();
        let mut lines = vec![OutlineLine::Heading("Order".into())];
        for Stage { steps: range, gate } in self.stages_of(&steps) {
            let services = steps[range].iter().filter(|step| {
                step.target.kind() == StackObject::Service.as_str() && !step.after.is_null()
            });
            let mut text = services.map(|step| &*step.name).collect::<Vec<_>>().join(", ");
            if let Gate::Dependencies(dependencies) = gate
                && !dependencies.is_empty()
            {
                let goals: Vec<String> = dependencies.iter().map(ToString::to_string).collect();
                text = format!("{text}, once {}", goals.join(" and "));
            }
            if !text.is_empty() {
                lines.push(OutlineLine::Item(format!("{}. {text}", lines.len())));
            }
        }
        lines
    }
}
