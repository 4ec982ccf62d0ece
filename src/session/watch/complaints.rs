//! Reasons to look for another manager than the one that is watched.

use std::time::{Duration, Instant};

use super::{Watch, usage::RequestKind};
use crate::{
    cluster::Scope,
    engine::{Engine, EngineError},
};

/// After this long without an answer a manager is suspected, and others are asked.
const SUSPECT: Duration = Duration::from_secs(2);

/// Something that is wrong with the manager in use.
#[derive(Clone, Debug)]
pub(in crate::session) enum Complaint {
    /// Since then it answers nothing at all.
    Hangs(Instant),
    /// Its leader reaches too few managers.
    CutOff,
    /// It was asked for these tasks then, and they have not come yet.
    OwesTasks(Instant, Scope),
    /// It did not list these tasks.
    LacksTasks(Scope),
    /// It does not list the nodes.
    LacksNodes,
    /// Another one is much faster.
    Slow,
}

impl Complaint {
    /// Time from which on it counts, unless it does at once.
    pub fn due(&self) -> Option<Instant> {
        match self {
            Self::Hangs(since) | Self::OwesTasks(since, _) => Some(*since + SUSPECT),
            _ => None,
        }
    }

    /// Whether the leader may be gone or cut off.
    pub fn doubts_leader(&self) -> bool {
        matches!(self, Self::Hangs(_) | Self::CutOff | Self::OwesTasks(..))
    }

    /// Asks another manager for the list that is missing. Where it lacks that as well, a move mends nothing.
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

    /// Why the manager at this endpoint is left.
    pub fn words(&self, endpoint: &str) -> String {
        match self {
            Self::Hangs(since) | Self::OwesTasks(since, _) => {
                format!("{endpoint}: no answer for {:.1} s", since.elapsed().as_secs_f64())
            }
            Self::CutOff => format!("{endpoint}: the leader there reaches too few managers"),
            Self::LacksTasks(_) => format!("{endpoint}: tasks are not listed"),
            Self::LacksNodes => format!("{endpoint}: nodes are not listed"),
            Self::Slow => format!("{endpoint} is slower than another manager"),
        }
    }
}

impl Watch {
    /// A complaint about the manager as a whole.
    pub fn link_complaint(&self) -> Option<Complaint> {
        self.is_cut_off().then_some(Complaint::CutOff).or(self.hangs_since().map(Complaint::Hangs))
    }

    /// A complaint about its tasks, which may be all that it keeps to itself. Very many may take their time.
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

    /// When it is itself asked again for a list that it refuses. Others are asked no more often.
    pub fn next_try(&self, complaint: &Complaint) -> Option<Instant> {
        match complaint {
            Complaint::LacksTasks(_) => self.refused.again(RequestKind::Sweep),
            Complaint::LacksNodes => self.refused.again(RequestKind::Nodes),
            _ => None,
        }
    }

    /// Time since which a request for anything but tasks is unanswered, and nothing at all was received.
    fn hangs_since(&self) -> Option<Instant> {
        let silent = self.owes_since?;
        let lists = [RequestKind::Pulse, RequestKind::Changed, RequestKind::Nodes];
        let asked = lists.into_iter().filter_map(|kind| self.paces[kind as usize].sent_at());
        let asked = asked.chain(self.heartbeat.is_asked().then_some(silent)).min()?;
        Some(asked.max(silent))
    }
}
