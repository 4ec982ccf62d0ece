//! Tracks one service of a deploy and formats its progress lines.

use std::{
    collections::{HashMap, VecDeque},
    time::{Duration, Instant},
};

use crate::{
    action::follow::{ActionTracker, Phase},
    cluster::{SlotKey, Store, Task, TaskState, Timestamp, exited_prematurely},
    text::format_elapsed,
};

/// A tracked service and its most recent progress lines. The lines are remembered to suppress the
/// repeats that occur when tasks fail in turn.
pub(super) struct TrackedService {
    pub follow: ActionTracker,
    pub recent_lines: VecDeque<String>,
    /// When the rollout finished.
    pub finished_at: Option<Instant>,
}

impl TrackedService {
    /// Returns true if the rollout has finished and its result has been printed.
    pub fn is_result_printed(&self) -> bool {
        self.finished_at.is_some() && self.recent_lines.contains(&self.dedup_key())
    }

    /// Returns the next line to print, if there is anything new. A failure is held back briefly,
    /// because its reason may only arrive with a later task list.
    pub fn next_line(&mut self) -> Option<String> {
        let follow = &self.follow;
        // The service's tasks have not been listed yet.
        let is_new = follow.total == 0 && follow.phase == Phase::Converging;
        let is_explained = !matches!(follow.phase, Phase::Failed(_)) || follow.failing.is_some();
        let is_complete = is_explained
            || self.finished_at.is_some_and(|finished_at| finished_at.elapsed() >= REASON_TIMEOUT);
        let news = self.dedup_key();
        if is_new || !is_complete || self.recent_lines.contains(&news) {
            return None;
        }
        self.recent_lines.truncate(MAX_RECENT_LINES - 1);
        self.recent_lines.push_front(news);
        Some(progress_line(&self.follow))
    }

    /// Returns the key used to detect repeated lines. A failure is printed once, and a second time
    /// if a task's error arrives later.
    fn dedup_key(&self) -> String {
        match &self.follow.phase {
            Phase::Failed(reason) => format!("{reason} {}", self.follow.failing.is_some()),
            _ => progress_line(&self.follow),
        }
    }
}

/// How long to wait for the reason of a failure before printing it without one.
const REASON_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of recent lines per service that are not printed again.
const MAX_RECENT_LINES: usize = 8;

/// How long a task may stay pending, with nothing else in progress, before it is considered
/// unschedulable.
const PENDING_TIMEOUT: Duration = Duration::from_secs(30);
/// The time with nothing else in progress, and the number of failures in one slot, after which a
/// service is considered to be crash-looping.
const CRASH_LOOP_THRESHOLD: (Duration, usize) = (Duration::from_secs(120), 3);

/// A period during which every unfinished service is failing.
#[derive(Clone, Copy)]
pub(super) struct Stall {
    /// The number of failing services.
    pub services: usize,
    /// The start of the period.
    pub since: Instant,
    /// The start of the period by the manager's clock.
    pub manager_since: Timestamp,
}

impl Stall {
    /// Returns true if waiting longer will not help the service of `follow` converge.
    pub fn cannot_converge(&self, follow: &ActionTracker, store: &Store) -> bool {
        let Some(service) = follow.target.service() else { return false };
        let failing = follow.failing.as_ref().and_then(|(task, _)| store.task(task));
        let is_pending = failing.is_some_and(|task| task.state == TaskState::Pending);
        let mut failures_per_slot: HashMap<SlotKey<'_>, usize> = HashMap::new();
        let exited_early =
            |t: &Task| store.service(service).is_some_and(|s| exited_prematurely(t, s));
        let failed = store.tasks_of(service).filter(|t| t.state.is_failure() || exited_early(t));
        for task in failed.filter(|t| t.since > Some(self.manager_since)) {
            *failures_per_slot.entry(task.slot_key()).or_default() += 1;
        }
        let elapsed = self.since.elapsed();
        let (min_duration, min_failures) = CRASH_LOOP_THRESHOLD;
        let is_crash_looping =
            elapsed >= min_duration && failures_per_slot.into_values().any(|n| n >= min_failures);
        follow.is_stalled() && (is_crash_looping || is_pending && elapsed >= PENDING_TIMEOUT)
    }
}

/// Describes when the next connection attempt starts.
pub(super) fn retry_message(wait: Duration) -> String {
    match wait {
        Duration::ZERO => "retrying now".to_owned(),
        wait => format!("retrying in {}", format_elapsed(wait)),
    }
}

/// Returns the name of an unconverged service, with the error of its failing task if there is one.
pub(super) fn describe_unconverged(follow: &ActionTracker) -> String {
    match &follow.failing {
        Some((_, reason)) => format!("{} ({reason})", follow.name),
        None => follow.name.clone(),
    }
}

/// Formats the progress line of a service.
fn progress_line(follow: &ActionTracker) -> String {
    let name = &follow.name;
    let tasks = format!("{}/{} tasks", follow.done, follow.total);
    let mut text = match &follow.phase {
        Phase::Sending | Phase::Unknown { .. } => return format!("  {name}: waiting"),
        Phase::Converging if follow.rolling_back => {
            format!("  {name}: rolling back, {tasks} up to date")
        }
        Phase::Converging => format!("  {name}: {tasks} up to date"),
        Phase::Verifying(_) => format!("  {name}: {tasks} up to date, verifying"),
        Phase::Done => format!("✓ {name}: converged, {tasks}"),
        Phase::Failed(reason) => format!("✗ {name}: {reason}"),
    };
    if let Some(note) = follow.note.as_ref().filter(|_| follow.phase == Phase::Done) {
        text += &format!("; {note}");
    }
    if let Some((_, error)) = follow.failing.as_ref().filter(|_| follow.phase != Phase::Done) {
        text += &format!("; {error}");
    }
    if let Some(stuck) = follow.stuck.as_ref().filter(|_| !follow.is_finished()) {
        text += &format!("; {stuck}");
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::action::plan::{Change, Step, Target};

    fn failed() -> TrackedService {
        let step = Step {
            target: Target::Service("id-of-web".into()),
            name: "web".into(),
            confirm_name: String::new(),
            version: 1,
            change: Change::Force,
            before: Value::Null,
            after: Value::Null,
            diff: Vec::new(),
            task_summary: String::new(),
            command: String::new(),
            evictions: Vec::new(),
        };
        let mut follow = ActionTracker::new(&step, Timestamp::from_nanos(0));
        follow.phase = Phase::Failed("update paused".into());
        // A finish time in the future keeps the timeout from expiring on a slow machine.
        let finished_at = Instant::now().checked_add(REASON_TIMEOUT * 1_000);
        TrackedService { follow, recent_lines: VecDeque::new(), finished_at }
    }

    #[test]
    fn failure_is_printed_once_with_its_reason() {
        let mut service = failed();
        assert_eq!((service.next_line(), service.is_result_printed()), (None, false));
        service.follow.failing = Some(("task".into(), "web.1 failed: exit 1".into()));
        assert_eq!(
            service.next_line().as_deref(),
            Some("✗ web: update paused; web.1 failed: exit 1")
        );
        assert_eq!((service.next_line(), service.is_result_printed()), (None, true));
        // If no task reports a reason, the failure is printed after the timeout.
        let mut service =
            TrackedService { finished_at: Instant::now().checked_sub(REASON_TIMEOUT), ..failed() };
        assert_eq!(service.next_line().as_deref(), Some("✗ web: update paused"));
        assert!(service.is_result_printed());
    }

    #[test]
    fn retry_message_covers_immediate_and_delayed_retries() {
        let messages = [0, 2].map(|s| retry_message(Duration::from_secs(s)));
        assert_eq!(messages, ["retrying now", "retrying in 2.0s"]);
    }
}
