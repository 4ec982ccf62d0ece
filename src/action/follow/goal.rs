//! Checks that a stack has reached the state that its plan asked for, once every write is done.

use std::time::Duration;

use serde_json::Value;
use skep_base::text::{name_list, pluralize};
use skep_cluster::{
    Service, ServiceId, StackRemains, Timestamp,
    spec::{same_spec, without_scale},
};

use super::{describe_difference, is_only_write};
use crate::plan::{Step, written_spec};

/// The interval between two readings of what remains of a removed stack.
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long those readings may keep failing. This outlasts a leader election.
const READ_TIMEOUT: Duration = Duration::from_secs(30);

/// Returns the reason why `service` does not have the spec that `step` has planned for it. Others
/// may change its replica count or restart it.
pub(super) fn deviation(step: &Step, service: Option<&Service>) -> Option<String> {
    let Some(service) = service else { return Some("removed by another update".into()) };
    // A copy from before the plan proves nothing.
    if service.version <= step.version || service.is_unreadable {
        return None;
    }

    let parse = |spec: &str| serde_json::from_str::<Value>(spec).ok();
    let current = parse(&service.spec)?;
    let previous = service.previous.as_deref().and_then(parse);
    // The engine may store a field differently than it was sent.
    if step.before != step.after && is_only_write(step, previous.as_ref()) {
        return None;
    }

    let planned = without_scale(&written_spec(step, &current));
    let current = without_scale(&current);
    (!same_spec(&planned, &current))
        .then(|| format!("changed by another update: {}", describe_difference(&planned, &current)))
}

/// Waits for the tasks of a removed stack to stop.
#[derive(Clone, Debug, Default)]
pub struct Removal {
    /// The number of tasks that were still stopping at the last reading.
    pub stopping: usize,
    /// Names the tasks on nodes that are down, whose state is unknown.
    pub note: Option<String>,
    /// When the last reading that succeeded was requested, or else the first one.
    known_at: Option<Timestamp>,
    /// When the last reading was requested.
    requested_at: Option<Timestamp>,
    is_reading: bool,
}

/// The result of one reading of what remains of a removed stack.
pub(super) enum RemovalState {
    InProgress,
    Done,
    Failed(String),
}

impl Removal {
    /// Returns true if the next reading is due, and records that it was requested.
    pub(super) fn take_due_read(&mut self, now: Timestamp) -> bool {
        let is_due =
            !self.is_reading && self.requested_at.is_none_or(|at| at.age(now) >= POLL_INTERVAL);
        if is_due {
            self.requested_at = Some(now);
            self.known_at.get_or_insert(now);
            self.is_reading = true;
        }
        is_due
    }

    fn is_unreadable(&self) -> bool {
        self.known_at
            .zip(self.requested_at)
            .is_some_and(|(known, now)| known.age(now) >= READ_TIMEOUT)
    }

    /// Judges a reading. `steps` are the writes of the removal.
    pub(super) fn record(
        &mut self,
        reading: Result<StackRemains, String>,
        steps: &[Step],
    ) -> RemovalState {
        self.is_reading = false;
        let remains = match reading {
            Ok(remains) => remains,
            Err(error) if self.is_unreadable() => {
                return RemovalState::Failed(format!(
                    "can't check that its tasks have stopped: {error}"
                ));
            }
            Err(_) => return RemovalState::InProgress,
        };
        self.known_at = self.requested_at;

        // A manager that lags may still list a service that was removed.
        let removed = |id: &ServiceId| steps.iter().find(|step| step.target.service() == Some(id));
        let others = remains.services.iter().filter(|(id, _)| removed(id).is_none());
        let others: Vec<&str> = others.map(|(_, name)| name.as_str()).collect();
        if !others.is_empty() {
            let names = name_list(others);
            return RemovalState::Failed(format!(
                "another update has added services to it: {names}"
            ));
        }

        let mut lost = Vec::new();
        self.stopping = 0;
        for task in &remains.tasks {
            match (removed(&task.service), &task.down_node) {
                (Some(step), Some(node)) => lost.push(format!("{} on {node}", step.name)),
                (Some(_), None) => self.stopping += 1,
                (None, _) => {}
            }
        }
        self.note = (!lost.is_empty()).then(|| {
            let tasks =
                pluralize(lost.len(), "task is on a node that is", "tasks are on nodes that are");
            lost.sort_unstable();
            lost.dedup();
            let names = name_list(lost.iter().map(String::as_str));
            format!("{tasks} down and may still be running: {names}")
        });

        if self.stopping == 0 && remains.services.is_empty() {
            RemovalState::Done
        } else {
            RemovalState::InProgress
        }
    }
}
