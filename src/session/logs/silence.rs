//! Times out unresponsive logs when reading without `follow`.
//!
//! If a task's node hangs or is partitioned, the engine opens the log but never sends data or
//! closes the stream (observed on 20.10 to 28.5).

use std::{collections::HashMap, time::Duration};

use crate::cluster::TaskId;

/// Maximum time that other tasks' lines are held back while waiting for a silent log.
const HELD: Duration = Duration::from_secs(3);
/// Time after which a silent log is considered unreadable.
const UNREAD: Duration = Duration::from_secs(8);
/// Replaces `UNREAD` when `since` is set, because the node may have to scan a long log first.
const SEARCHING: Duration = Duration::from_secs(30);

/// Measures how long each open log has been silent.
#[derive(Debug, Default)]
pub(super) struct Silence {
    /// Total time spent waiting for lines, excluding the time spent processing them.
    waited: Duration,
    open: HashMap<TaskId, Open>,
}

#[derive(Debug)]
struct Open {
    /// The total waiting time at the moment that the log last sent data.
    heard: Duration,
    held: bool,
}

/// The action to take for a silent log.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Overdue {
    /// Stop holding back the lines of other tasks.
    Release(TaskId),
    /// Give up and report the log as unreadable.
    Unread(TaskId),
}

impl Silence {
    /// Starts tracking the logs of these tasks.
    pub fn begin(&mut self, tasks: impl Iterator<Item = TaskId>) {
        let waited = self.waited;
        self.open = tasks.map(|task| (task, Open { heard: waited, held: true })).collect();
    }

    /// Adds `time` to the total time spent waiting.
    pub fn wait(&mut self, time: Duration) {
        self.waited += time;
    }

    /// Records that a log sent data.
    pub fn heard(&mut self, task: &TaskId) {
        if let Some(open) = self.open.get_mut(task) {
            open.heard = self.waited;
        }
    }

    /// Stops tracking a log.
    pub fn close(&mut self, task: &TaskId) {
        self.open.remove(task);
    }

    /// Returns true if no logs are left to track.
    pub fn is_over(&self) -> bool {
        self.open.is_empty()
    }

    /// Returns the actions due for logs that have been silent too long, each only once. A log with
    /// a known cause (`explained`) is given up after the shorter `HELD` timeout.
    pub fn overdue(
        &mut self,
        searching: bool,
        explained: impl Fn(&TaskId) -> bool,
    ) -> Vec<Overdue> {
        let limit = if searching { SEARCHING } else { UNREAD };
        let mut overdue = Vec::new();
        self.open.retain(|task, open| {
            let silent = self.waited.saturating_sub(open.heard);
            if silent >= limit || (silent >= HELD && explained(task)) {
                overdue.push(Overdue::Unread(task.clone()));
                return false;
            }
            if silent >= HELD && std::mem::take(&mut open.held) {
                overdue.push(Overdue::Release(task.clone()));
            }
            true
        });
        overdue
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn secs(n: u64) -> Duration {
        Duration::from_secs(n)
    }

    fn task(name: &str) -> TaskId {
        TaskId::from(name)
    }

    #[test]
    fn silent_log_releases_other_lines_and_later_times_out() {
        let mut silence = Silence::default();
        silence.begin(["a", "b"].into_iter().map(task));
        silence.wait(secs(2));
        silence.heard(&task("a"));
        silence.wait(secs(1));
        let known = |_: &TaskId| false;
        assert_eq!(silence.overdue(false, known), [Overdue::Release(task("b"))]);
        assert_eq!(silence.overdue(false, known), [], "reported only once");
        silence.close(&task("a"));
        silence.wait(secs(5));
        assert!(!silence.is_over());
        assert_eq!(silence.overdue(true, known), [], "the timeout is longer with `since`");
        assert_eq!(silence.overdue(false, known), [Overdue::Unread(task("b"))]);
        assert!(silence.is_over());
    }

    #[test]
    fn log_on_a_down_node_times_out_early() {
        let mut silence = Silence::default();
        silence.begin(["a", "b"].into_iter().map(task));
        silence.wait(secs(3));
        silence.heard(&task("a"));
        let overdue = silence.overdue(true, |id| *id == task("b"));
        assert_eq!(overdue, [Overdue::Unread(task("b"))]);
    }
}
