//! Reasons to fail over from the current manager to another one.

use std::time::{Duration, Instant};

use super::{Watch, usage::RequestKind};
use crate::{
    cluster::Scope,
    engine::{Engine, EngineError},
};

/// How long the current manager may be unresponsive before other managers are tried.
const SUSPECT: Duration = Duration::from_secs(2);

/// A problem with the current manager that switching to another manager might fix.
#[derive(Clone, Debug)]
pub(in crate::session) enum Complaint {
    /// The manager has not responded to any request since this time.
    Hangs(Instant),
    /// The manager's leader has lost quorum.
    CutOff,
    /// A request for these tasks, sent at this time, is still pending.
    OwesTasks(Instant, Scope),
    /// The manager failed to list these tasks.
    LacksTasks(Scope),
    /// The node list is forbidden or too large.
    LacksNodes,
    /// Another manager is much faster.
    Slow,
}

impl Complaint {
    /// Returns the time at which failover should start, or `None` to start immediately.
    pub fn due(&self) -> Option<Instant> {
        match self {
            Self::Hangs(since) | Self::OwesTasks(since, _) => Some(*since + SUSPECT),
            _ => None,
        }
    }

    /// Returns true if the leader may be down or partitioned.
    pub fn doubts_leader(&self) -> bool {
        matches!(self, Self::Hangs(_) | Self::CutOff | Self::OwesTasks(..))
    }

    /// Checks that `other` can provide the missing list. If it can't, switching would not help.
    pub async fn is_mended_by(&self, other: &Engine) -> Result<(), EngineError> {
        match self {
            Self::OwesTasks(_, scope) | Self::LacksTasks(scope) => {
                let mut tasks = other.tasks(scope).await?;
                while tasks.next().await?.is_some() {}
                Ok(())
            }
            Self::LacksNodes => other.nodes().await.map(drop),
            Self::Hangs(_) | Self::CutOff | Self::Slow => Ok(()),
        }
    }

    /// Returns a message that explains why skep is switching away from `endpoint`.
    pub fn words(&self, endpoint: &str) -> String {
        match self {
            Self::Hangs(since) | Self::OwesTasks(since, _) => {
                format!("{endpoint}: no response for {:.1} s", since.elapsed().as_secs_f64())
            }
            Self::CutOff => format!("{endpoint}: the leader has lost quorum"),
            Self::LacksTasks(_) => format!("{endpoint}: can't list tasks"),
            Self::LacksNodes => format!("{endpoint}: can't list nodes"),
            Self::Slow => format!("{endpoint} is slower than another manager"),
        }
    }
}

impl Watch {
    /// Returns a failover reason if the manager is partitioned or completely unresponsive.
    pub fn link_complaint(&self) -> Option<Complaint> {
        self.is_cut_off().then_some(Complaint::CutOff).or(self.hangs_since().map(Complaint::Hangs))
    }

    /// Returns a failover reason if task requests are failing or pending, which can happen while
    /// other requests work. Large task lists are exempt because they are expected to be slow.
    pub fn tasks_complaint(&self) -> Option<Complaint> {
        if self.silent_tasks.is_some() || self.lacks_tasks() {
            return Some(Complaint::LacksTasks(self.failed_tasks.clone()));
        }
        let is_few = |scope: &Scope| match scope {
            Scope::All => false,
            Scope::Services(ids) => !ids.iter().any(|id| self.hot_services.is_large(id)),
        };
        let (kind, scope) = self.asked_tasks.iter().find(|(_, scope)| is_few(scope))?;
        Some(Complaint::OwesTasks(self.paces[*kind as usize].sent_at()?, scope.clone()))
    }

    /// Returns when the rejected list is next retried on this manager. Other managers are not tried
    /// more often than that.
    pub fn next_try(&self, complaint: &Complaint) -> Option<Instant> {
        match complaint {
            Complaint::LacksTasks(_) => self.refused.again(RequestKind::Sweep),
            Complaint::LacksNodes => self.refused.again(RequestKind::Nodes),
            _ => None,
        }
    }

    /// Returns when the manager went silent with a service, node or heartbeat request pending.
    fn hangs_since(&self) -> Option<Instant> {
        let silent = self.owes_since?;
        let lists = [RequestKind::Pulse, RequestKind::Changed, RequestKind::Nodes];
        let asked = lists.into_iter().filter_map(|kind| self.paces[kind as usize].sent_at());
        let asked = asked.chain(self.heartbeat.is_asked().then_some(silent)).min()?;
        Some(asked.max(silent))
    }
}
