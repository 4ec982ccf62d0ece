//! Tracks one service of a deploy and formats its progress lines.

use std::{
    collections::{HashMap, VecDeque},
    time::{Duration, Instant},
};

use crate::{
    action::follow::{Follow, Phase},
    cluster::{Place, Store, Task, TaskState, Timestamp, ended_too_soon},
    text::took,
};

/// A tracked service and its most recent progress lines. The lines are remembered to suppress the
/// repeats that occur when tasks fail in turn.
pub(super) struct Followed {
    pub follow: Follow,
    pub told: VecDeque<String>,
    /// When the rollout finished.
    pub over: Option<Instant>,
}

impl Followed {
    /// Returns true if the rollout has finished and its result has been printed.
    pub fn is_told(&self) -> bool {
        self.over.is_some() && self.told.contains(&self.news())
    }

    /// Returns the next line to print, if there is anything new. A failure is held back briefly,
    /// because its reason may only arrive with a later task list.
    pub fn next_line(&mut self) -> Option<String> {
        let follow = &self.follow;
        // The service's tasks have not been listed yet.
        let is_new = follow.total == 0 && follow.phase == Phase::Converging;
        let is_explained = !matches!(follow.phase, Phase::Failed(_)) || follow.failing.is_some();
        let is_complete = is_explained || self.over.is_some_and(|over| over.elapsed() >= REASON);
        let news = self.news();
        if is_new || !is_complete || self.told.contains(&news) {
            return None;
        }
        self.told.truncate(TOLD - 1);
        self.told.push_front(news);
        Some(line(&self.follow))
    }

    /// Returns the key used to detect repeated lines. A failure is printed once, and a second time
    /// if a task's error arrives later.
    fn news(&self) -> String {
        match &self.follow.phase {
            Phase::Failed(why) => format!("{why} {}", self.follow.failing.is_some()),
            _ => line(&self.follow),
        }
    }
}

/// How long to wait for the reason of a failure before printing it without one.
const REASON: Duration = Duration::from_secs(3);
/// The number of recent lines per service that are not printed again.
const TOLD: usize = 8;

/// How long a task may stay pending, with nothing else in progress, before it is considered
/// unschedulable.
const NO_PLACE: Duration = Duration::from_secs(30);
/// The time with nothing else in progress, and the number of failures in one slot, after which a
/// service is considered to be crash-looping.
const FAILS_ON: (Duration, usize) = (Duration::from_secs(120), 3);

/// A period during which every unfinished service is failing.
#[derive(Clone, Copy)]
pub(super) struct Alone {
    /// The number of failing services.
    pub services: usize,
    /// The start of the period.
    pub since: Instant,
    /// The start of the period by the manager's clock.
    pub at: Timestamp,
}

impl Alone {
    /// Returns true if waiting longer will not help the service of `follow` converge.
    pub fn is_hopeless(&self, follow: &Follow, store: &Store) -> bool {
        let Some(service) = follow.target.service() else { return false };
        let failing = follow.failing.as_ref().and_then(|(task, _)| store.task(task));
        let waits = failing.is_some_and(|task| task.state == TaskState::Pending);
        let mut places: HashMap<Place<'_>, usize> = HashMap::new();
        let ended = |t: &Task| store.service(service).is_some_and(|s| ended_too_soon(t, s));
        let failed = store.tasks_of(service).filter(|t| t.state.is_failure() || ended(t));
        for task in failed.filter(|t| t.since > Some(self.at)) {
            *places.entry(task.place()).or_default() += 1;
        }
        let lasted = self.since.elapsed();
        let (time, often) = FAILS_ON;
        let fails_on = lasted >= time && places.into_values().any(|n| n >= often);
        follow.only_fails() && (fails_on || waits && lasted >= NO_PLACE)
    }
}

/// Describes when the next connection attempt starts.
pub(super) fn next_try(wait: Duration) -> String {
    match wait {
        Duration::ZERO => "retrying now".to_owned(),
        wait => format!("retrying in {}", took(wait)),
    }
}

/// Returns the name of an unconverged service, with the error of its failing task if there is one.
pub(super) fn waits_for(follow: &Follow) -> String {
    match &follow.failing {
        Some((_, why)) => format!("{} ({why})", follow.name),
        None => follow.name.clone(),
    }
}

/// Formats the progress line of a service.
fn line(follow: &Follow) -> String {
    let name = &follow.name;
    let tasks = format!("{} of {} tasks", follow.done, follow.total);
    let mut text = match &follow.phase {
        Phase::Sending | Phase::Unknown { .. } => return format!("  {name}: waiting"),
        Phase::Converging if follow.rolling_back => {
            format!("  {name}: rolling back, {tasks} up to date")
        }
        Phase::Converging => format!("  {name}: {tasks} up to date"),
        Phase::Verifying(_) => format!("  {name}: {tasks} up to date, verifying"),
        Phase::Done => format!("✓ {name}: converged, {tasks}"),
        Phase::Failed(why) => format!("✗ {name}: {why}"),
    };
    if let Some(note) = follow.note.as_ref().filter(|_| follow.phase == Phase::Done) {
        text += &format!("; {note}");
    }
    if let Some((_, error)) = follow.failing.as_ref().filter(|_| follow.phase != Phase::Done) {
        text += &format!("; {error}");
    }
    if let Some(stuck) = follow.stuck.as_ref().filter(|_| !follow.is_over()) {
        text += &format!("; {stuck}");
    }
    text
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;
    use crate::action::plan::{Change, Step, Target};

    fn failed() -> Followed {
        let step = Step {
            target: Target::Service("id-of-web".into()),
            name: "web".into(),
            typed: String::new(),
            version: 1,
            change: Change::Force,
            before: Value::Null,
            after: Value::Null,
            diff: Vec::new(),
            touches: String::new(),
            command: String::new(),
            leaving: Vec::new(),
        };
        let mut follow = Follow::new(&step, Timestamp::from_nanos(0));
        follow.phase = Phase::Failed("update paused".into());
        // A finish time in the future keeps the timeout from expiring on a slow machine.
        let over = Instant::now().checked_add(REASON * 1_000);
        Followed { follow, told: VecDeque::new(), over }
    }

    #[test]
    fn failure_is_printed_once_with_its_reason() {
        let mut one = failed();
        assert_eq!((one.next_line(), one.is_told()), (None, false));
        one.follow.failing = Some(("task".into(), "web.1 failed: exit 1".into()));
        assert_eq!(one.next_line().as_deref(), Some("✗ web: update paused; web.1 failed: exit 1"));
        assert_eq!((one.next_line(), one.is_told()), (None, true));
        // If no task reports a reason, the failure is printed after the timeout.
        let mut one = Followed { over: Instant::now().checked_sub(REASON), ..failed() };
        assert_eq!(one.next_line().as_deref(), Some("✗ web: update paused"));
        assert!(one.is_told());
    }

    #[test]
    fn retry_message_covers_immediate_and_delayed_retries() {
        let said = [0, 2].map(|s| next_try(Duration::from_secs(s)));
        assert_eq!(said, ["retrying now", "retrying in 2.0s"]);
    }
}
