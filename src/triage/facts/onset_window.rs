//! Dates a symptom, and decides whether a change or an error began with it.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use skep_base::sort::SharedSort;
use skep_cluster::{
    Mode, Service, Since, Store, Timestamp, evidence::RunningError, logs::ErrorKind,
    spec::differences,
};

use crate::{
    facts::{periods::RECOVERY_TIME, preceding_change::attribution},
    problem::PrecedingChange,
};

/// How long requests may keep succeeding after their cause has appeared. A proxy needs that long to
/// notice new tasks.
const MAX_DELAY: Duration = Duration::from_secs(20);

/// The tolerance for comparing times from different clocks.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);

/// How long a program may take to log an error, for example after its startup or a timeout.
const MAX_LOGGING_DELAY: Duration = Duration::from_secs(60);

/// An error that first appears later than this is not attributed to a release, even if it is rare.
const MAX_RARE_ERROR_DELAY: Duration = Duration::from_secs(3 * 60);

/// The period in which a symptom started.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct OnsetWindow {
    /// The last time at which the service was known to work.
    pub earliest: Timestamp,
    /// The first time at which the symptom was seen.
    pub latest: Timestamp,
}

impl OnsetWindow {
    pub fn at(at: Timestamp) -> Self {
        Self { earliest: at, latest: at }
    }

    /// Returns the period in which the cause of `error` appeared. It is longer for a rare error.
    pub fn of_error(error: &RunningError) -> Self {
        let interval = Duration::from_nanos(error.recurrence.usual_interval().unsigned_abs());
        let latest = error.recurring_since();
        Self { earliest: Since::Ago(interval).resolve(latest), latest }
    }

    /// Returns true if `at` lies in this period, as far as different clocks can show.
    pub fn includes(self, at: Timestamp) -> bool {
        at.age(self.earliest).max(self.latest.age(at)) <= CLOCK_TOLERANCE
    }

    pub fn earliest_cause(self) -> Timestamp {
        Since::Ago(MAX_DELAY).resolve(self.earliest)
    }

    /// Returns true if something that took from `start` to `end` can have started the symptom.
    pub fn coincides_with(self, start: Timestamp, end: Timestamp) -> bool {
        start <= self.latest.saturating_add(CLOCK_TOLERANCE) && end >= self.earliest_cause()
    }

    /// Returns the first time and the count of `error`, if it began with the symptom.
    pub fn started(self, error: &RunningError) -> Option<(Timestamp, u64)> {
        let run = error.recurrence.run_from(self.earliest_cause().nanos())?;
        let first = Timestamp::from_nanos(run.first);
        let first_if_regular = first.add_nanos(-error.recurrence.usual_interval());
        (self.latest.age(first_if_regular) <= MAX_LOGGING_DELAY).then_some((first, run.count))
    }
}

/// A change to a service's spec.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SpecChange {
    pub kind: ChangeKind,
    pub at: Timestamp,
    /// The time by which all tasks had the change.
    pub rolled_out_at: Timestamp,
    /// The image before this release, if a rollback can't restore it because of a later change.
    pub earlier_image: Option<Arc<str>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ChangeKind {
    Created,
    /// The tasks run another program, or with other settings or routes.
    Released,
    /// A release whose rollback is in progress or has just finished.
    Undone,
    Scaled {
        from: u64,
        to: u64,
    },
    /// The tasks were replaced by tasks that behave in the same way.
    Restarted,
}

impl SpecChange {
    /// Returns the last change to `service`, unless it can't have affected any request.
    pub fn of(service: &Service, store: &Store, now: Timestamp) -> Option<Self> {
        let at = store.spec_changed_at(service)?;
        // Prefer the start times of the tasks, because `completed` includes the monitoring period.
        let completed = service.update.as_ref().and_then(|update| update.completed).unwrap_or(at);
        let created_by = Some(completed.saturating_add(CLOCK_TOLERANCE));
        let tasks = store.tasks_of(&service.id).filter(|task| store.is_running(task));
        let starts = tasks.filter(|task| task.created <= created_by).filter_map(|task| task.since);
        let rolled_out_at =
            if service.is_updating() { now } else { starts.max().unwrap_or(completed).max(at) };
        Some(Self { kind: kind_of_change(service)?, at, rolled_out_at, earlier_image: None })
    }

    /// Infers the last image change from the task history, if the previous spec no longer shows it.
    /// People often scale or restart a failing service, which overwrites its previous spec.
    pub fn hidden_release(service: &Service, store: &Store) -> Option<Self> {
        let previous: Value = serde_json::from_str(service.previous.as_ref()?).ok()?;
        if previous["TaskTemplate"]["ContainerSpec"]["Image"] != *service.image {
            return None;
        }
        let tasks = || store.tasks_of(&service.id);
        let old_tasks = || tasks().filter(|task| task.spec.image != service.image);
        let last_old = old_tasks().max_by_key(|task| task.created).filter(|task| !task.failed())?;
        let at = tasks()
            .filter(|task| task.created > last_old.created)
            .filter_map(|task| task.created)
            .min()?;
        let rolled_out_at = old_tasks().filter_map(|task| task.since).fold(at, Timestamp::max);
        let earlier_image = Some(last_old.spec.image.clone());
        Some(Self { kind: ChangeKind::Released, at, rolled_out_at, earlier_image })
    }

    /// Infers from the task history the release that a rollback is undoing.
    pub fn undone_release(service: &Service, store: &Store, now: Timestamp) -> Option<Self> {
        let rollback = service.update.as_ref().filter(|update| update.is_rollback())?;
        rollback.completed.is_none_or(|at| at.age(now) < RECOVERY_TIME).then_some(())?;
        let mut tasks = Vec::from_iter(store.tasks_of(&service.id));
        tasks.shared_sort_by_key(|task| task.created);
        let mut rollouts = tasks.chunk_by(|a, b| a.spec.template == b.spec.template);
        let undone = rollouts.rfind(|tasks| tasks[0].spec.template != service.template)?;
        let rolled_out_at = undone.last()?.created?.saturating_add(MAX_DELAY);
        Some(Self {
            kind: ChangeKind::Undone,
            at: undone[0].created?,
            rolled_out_at,
            earlier_image: None,
        })
    }

    pub fn coincides_with(&self, onset: OnsetWindow) -> bool {
        onset.coincides_with(self.at, self.rolled_out_at)
    }

    pub fn describe(&self, service: &Service, store: &Store) -> PrecedingChange {
        let earlier_tag = self.earlier_image.as_ref().and_then(|image| image.split('@').next());
        let text = match (self.kind, earlier_tag) {
            (_, Some(tag)) => format!("image {tag} → {}", service.image_tag()),
            (ChangeKind::Created, _) => "created".to_owned(),
            (ChangeKind::Undone, _) => "a release, which has been rolled back since".to_owned(),
            _ => store.last_changes(service).join(", "),
        };
        let subject = skep_cluster::Subject::Service(service.id.clone());
        PrecedingChange { at: self.at, text: text + &attribution(store, &subject, self.at) }
    }
}

fn kind_of_change(service: &Service) -> Option<ChangeKind> {
    let Some(previous) = &service.previous else {
        return service.update.is_none().then_some(ChangeKind::Created);
    };
    if service.last_write_was_move() {
        return None;
    }
    if !differences(&behavior(previous), &behavior(&service.spec)).is_empty() {
        return Some(ChangeKind::Released);
    }
    match (service.previous_replicas(), &service.mode) {
        (Some(from), &Mode::Replicated(to)) if from != to => Some(ChangeKind::Scaled { from, to }),
        _ if service.previous_template.is_some_and(|template| template != service.template) => {
            Some(ChangeKind::Restarted)
        }
        _ => None,
    }
}

/// Returns the variables that the last update has added, if it has changed nothing else that
/// decides how the service responds.
pub(crate) fn only_added_variables(service: &Service) -> Option<Vec<String>> {
    let mut before = behavior(service.previous.as_ref()?);
    let mut after = behavior(&service.spec);
    let old = take_variables(&mut before);
    let mut added = take_variables(&mut after);
    if !differences(&before, &after).is_empty() || !old.iter().all(|old| added.contains(old)) {
        return None;
    }
    added.retain(|variable| !old.contains(variable));
    (!added.is_empty()).then_some(added)
}

fn take_variables(behavior: &mut Value) -> Vec<String> {
    let container =
        behavior.pointer_mut("/TaskTemplate/ContainerSpec").and_then(Value::as_object_mut);
    let variables = container.and_then(|container| container.shift_remove("Env"));
    variables.and_then(|list| serde_json::from_value(list).ok()).unwrap_or_default()
}

/// Returns the parts of a spec that decide how the service responds.
fn behavior(spec: &str) -> Value {
    let spec: Value = serde_json::from_str(spec).unwrap_or_default();
    let task = &spec["TaskTemplate"];
    let mut container = task["ContainerSpec"].as_object().cloned().unwrap_or_default();
    // Deploy tools change a container label to force a restart.
    container.shift_remove("Labels");
    let mut routes = spec["Labels"].as_object().cloned().unwrap_or_default();
    routes.retain(|key, _| key.to_ascii_lowercase().starts_with("traefik."));
    json!({
        "Labels": routes,
        "EndpointSpec": spec["EndpointSpec"],
        "TaskTemplate": {
            "ContainerSpec": container,
            "Networks": task["Networks"],
            "Placement": { "Constraints": task["Placement"]["Constraints"] },
            "Resources": { "Limits": task["Resources"]["Limits"] },
        },
    })
}

/// Returns true if the new tasks ran healthy before the first `error`, for longer than
/// its usual interval.
pub(crate) fn has_worked_without(error: &RunningError, service: &Service, store: &Store) -> bool {
    let OnsetWindow { earliest, latest } = OnsetWindow::of_error(error);
    let started_at = store
        .tasks_of(&service.id)
        .filter(|task| store.is_running(task))
        .filter_map(|task| task.since)
        .min();
    // Without a health check, a task may still have been starting.
    service.health_check
        && error.error.kind != Some(ErrorKind::Timeout)
        && started_at.is_some_and(|at| at.age(earliest) > MAX_DELAY + earliest.age(latest))
}

/// Returns true if `error` is new in the current release, and appeared soon after
/// its tasks started.
pub(crate) fn began_with_release(error: &RunningError, service: &Service, store: &Store) -> bool {
    let Some(released_at) = error.new_since else { return false };
    // Pulling the image and passing a health check can take minutes.
    let first_tasks = store.tasks_of(&service.id).filter(|task| task.created == Some(released_at));
    let started_at = first_tasks.filter(|task| store.is_running(task)).find_map(|task| task.since);
    let onset = OnsetWindow::of_error(error);
    let delay = |at| started_at.unwrap_or(released_at).age(at);
    // After a rollback, the same spec may already have logged the error before.
    let is_after_release = onset.latest.age(released_at) <= CLOCK_TOLERANCE;
    let is_prompt =
        delay(onset.earliest) <= MAX_LOGGING_DELAY && delay(onset.latest) <= MAX_RARE_ERROR_DELAY;
    is_after_release && is_prompt && kind_of_change(service) != Some(ChangeKind::Restarted)
}
