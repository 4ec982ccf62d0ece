//! Requests the last log lines for new problems, and attaches them to their alerts.

use std::{collections::HashMap, time::Duration};

use super::observation::{Observation, bounded};
use crate::{
    cluster::{TaskId, Timestamp},
    logs::ansi::plain_text,
    session::LogFrame,
};

const MAX_LINES: usize = 10;
/// How long an alert waits for its log lines.
const READ_TIMEOUT: Duration = Duration::from_secs(10);
/// Limits the load on the manager when many services fail at once.
const MAX_REQUESTS_PER_WINDOW: usize = 20;
const RATE_LIMIT_WINDOW: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct Excerpt {
    task: TaskId,
    requested_at: Timestamp,
    /// The lines, or `None` until the session responds.
    lines: Option<Vec<String>>,
}

/// The log excerpts of one cluster's current problems, by alert key.
#[derive(Debug, Default)]
pub struct LogExcerpts {
    excerpts: HashMap<String, Excerpt>,
    recent_requests: Vec<Timestamp>,
}

impl LogExcerpts {
    /// Adds the known lines to `observation`. Returns the tasks whose logs should be read.
    pub fn attach(&mut self, observation: &mut Observation, now: Timestamp) -> Vec<TaskId> {
        self.recent_requests.retain(|at| at.age(now) < RATE_LIMIT_WINDOW);
        let mut previous = std::mem::take(&mut self.excerpts);
        let mut requests = Vec::new();
        for condition in &mut observation.conditions {
            let Some(task) = &condition.log_task else { continue };
            let excerpt = previous.remove(&condition.alert.key).unwrap_or_else(|| {
                let is_allowed = self.recent_requests.len() < MAX_REQUESTS_PER_WINDOW;
                if is_allowed {
                    self.recent_requests.push(now);
                    requests.push(task.clone());
                }
                let lines = (!is_allowed).then(Vec::new);
                Excerpt { task: task.clone(), requested_at: now, lines }
            });
            condition.awaits_logs =
                excerpt.lines.is_none() && excerpt.requested_at.age(now) < READ_TIMEOUT;
            condition.alert.logs = excerpt.lines.clone().unwrap_or_default();
            self.excerpts.insert(condition.alert.key.clone(), excerpt);
        }
        requests
    }

    /// Records the end of a task's log. Pass no frames if the log is unreadable.
    pub fn record(&mut self, task: &TaskId, frames: &[LogFrame]) {
        let last = &frames[frames.len().saturating_sub(MAX_LINES)..];
        for excerpt in self.excerpts.values_mut().filter(|excerpt| excerpt.task == *task) {
            excerpt.lines = Some(last.iter().map(|f| bounded(&plain_text(&f.text))).collect());
        }
    }
}
