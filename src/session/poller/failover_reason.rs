//! Reasons to fail over from the current manager to another one.

use std::time::{Duration, Instant};

use skep_cluster::ListScope;
use skep_engine::{Engine, EngineError};

use super::{Poller, usage::RequestKind};

/// How long the current manager may be unresponsive before other managers are tried.
const UNRESPONSIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// A problem with the current manager that switching to another manager might fix.
#[derive(Clone, Debug)]
pub(crate) enum FailoverReason {
    /// The manager has not responded to any request since this time.
    Unresponsive(Instant),
    /// The manager's leader has lost quorum.
    Partitioned,
    /// A request for these tasks, sent at this time, is still pending.
    TasksPending(Instant, ListScope),
    /// The manager failed to list these tasks.
    TasksUnavailable(ListScope),
    /// The node list is forbidden or too large.
    NodesUnavailable,
    /// Another manager is much faster.
    Slow,
}

impl FailoverReason {
    /// Returns the time at which failover should start, or `None` to start immediately.
    pub fn due_at(&self) -> Option<Instant> {
        match self {
            Self::Unresponsive(since) | Self::TasksPending(since, _) => {
                Some(*since + UNRESPONSIVE_TIMEOUT)
            }
            _ => None,
        }
    }

    /// Returns true if the leader may be down or partitioned.
    pub fn suspects_leader(&self) -> bool {
        matches!(self, Self::Unresponsive(_) | Self::Partitioned | Self::TasksPending(..))
    }

    /// Checks that `other` can provide the missing list. If it can't, switching would not help.
    pub async fn check_fixed_by(&self, other: &Engine) -> Result<(), EngineError> {
        match self {
            Self::TasksPending(_, scope) | Self::TasksUnavailable(scope) => {
                let mut tasks = other.tasks(scope).await?;
                while tasks.next().await?.is_some() {}
                Ok(())
            }
            Self::NodesUnavailable => other.nodes().await.map(drop),
            Self::Unresponsive(_) | Self::Partitioned | Self::Slow => Ok(()),
        }
    }

    /// Returns a message that explains why skep is switching away from `endpoint`.
    pub fn message(&self, endpoint: &str) -> String {
        match self {
            Self::Unresponsive(since) | Self::TasksPending(since, _) => {
                format!("{endpoint}: no response for {:.1} s", since.elapsed().as_secs_f64())
            }
            Self::Partitioned => format!("{endpoint}: the leader has lost quorum"),
            Self::TasksUnavailable(_) => format!("{endpoint}: can't list tasks"),
            Self::NodesUnavailable => format!("{endpoint}: can't list nodes"),
            Self::Slow => format!("{endpoint} is slower than another manager"),
        }
    }
}

impl Poller {
    /// Returns a failover reason if the manager is partitioned or completely unresponsive.
    pub fn connection_failover_reason(&self) -> Option<FailoverReason> {
        self.is_partitioned()
            .then_some(FailoverReason::Partitioned)
            .or(self.unresponsive_since().map(FailoverReason::Unresponsive))
    }

    /// Returns a failover reason if task requests are failing or pending, which can happen while
    /// other requests work. Large task lists are exempt because they are expected to be slow.
    pub fn task_failover_reason(&self) -> Option<FailoverReason> {
        if self.tasks_stale_until.is_some() || self.lacks_tasks() {
            return Some(FailoverReason::TasksUnavailable(self.failed_task_scope.clone()));
        }
        let is_small = |scope: &ListScope| match scope {
            ListScope::All | ListScope::Nodes(_) => false,
            ListScope::Services(ids) => !ids.iter().any(|id| self.hot_services.is_large(id)),
        };
        let (kind, scope) = self.pending_task_requests.iter().find(|(_, scope)| is_small(scope))?;
        Some(FailoverReason::TasksPending(self.pacers[*kind as usize].sent_at()?, scope.clone()))
    }

    /// Returns when the rejected list is next retried on this manager. Other managers are not tried
    /// more often than that.
    pub fn next_retry(&self, reason: &FailoverReason) -> Option<Instant> {
        match reason {
            FailoverReason::TasksUnavailable(_) => self.refusals.retry_at(RequestKind::Sweep),
            FailoverReason::NodesUnavailable => self.refusals.retry_at(RequestKind::Nodes),
            _ => None,
        }
    }

    /// Returns when the manager went silent with a service, node or heartbeat request pending.
    fn unresponsive_since(&self) -> Option<Instant> {
        let silent_since = self.unanswered_since?;
        let lists = [RequestKind::Pulse, RequestKind::Changed, RequestKind::Nodes];
        let sent_at = lists.into_iter().filter_map(|kind| self.pacers[kind as usize].sent_at());
        let sent_at = sent_at.chain(self.heartbeat.is_pending().then_some(silent_since)).min()?;
        Some(sent_at.max(silent_since))
    }
}
