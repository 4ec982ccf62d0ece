//! The state of one node in the registry.

use std::sync::Arc;

use tokio::{sync::oneshot, time::Instant};

use super::{NoReach, NodeReach, NodeSeen};
use crate::{
    cluster::Machine,
    engine::{Engine, NodeInfo},
    session::link::backoff::Backoff,
};

/// A connection to a node's engine whose identity has been verified.
#[derive(Clone, Debug)]
pub(super) struct WithinReach {
    pub engine: Engine,
    pub info: NodeInfo,
    pub reach: NodeReach,
}

/// A caller that is waiting for a connection attempt to finish.
pub(super) enum Waiter {
    Engine(oneshot::Sender<Result<Engine, NoReach>>),
    Look(oneshot::Sender<NodeSeen>),
}

/// The state of the connection to a node.
#[derive(Default)]
pub(super) enum ReachState {
    #[default]
    Untried,
    Reaching,
    Within(Arc<WithinReach>),
    Out(NoReach),
}

/// The registry's entry for a node that has been requested or watched.
pub(super) struct KnownNode {
    pub state: ReachState,
    pub machine: Option<Arc<Machine>>,
    pub waiters: Vec<Waiter>,
    /// When the node was last requested or watched.
    pub used: Instant,
    /// When `state` last changed.
    pub since: Instant,
    /// When the last health check started.
    pub round: Option<Instant>,
    /// When the last health check that included host metrics started.
    pub facts: Option<Instant>,
    pub is_asked: bool,
    pub backoff: Backoff,
    pub retry: Instant,
    /// Incremented on every state change, so that the results of older jobs can be discarded.
    pub generation: u64,
}

impl KnownNode {
    pub fn new() -> Self {
        let now = Instant::now();
        Self {
            state: ReachState::Untried,
            machine: None,
            waiters: Vec::new(),
            used: now,
            since: now,
            round: None,
            facts: None,
            is_asked: false,
            backoff: Backoff::default(),
            retry: now,
            generation: 0,
        }
    }

    /// Returns the node's status as reported to callers.
    pub fn seen(&self) -> NodeSeen {
        let reach = match &self.state {
            ReachState::Untried => NodeReach::Untried,
            ReachState::Reaching => NodeReach::Reaching,
            ReachState::Within(within) => within.reach.clone(),
            ReachState::Out(no) => no.clone().into(),
        };
        NodeSeen { reach, machine: self.machine.clone() }
    }

    /// Clears a failed state so that the next request tries to connect again.
    pub fn forget_failure(&mut self) {
        if matches!(self.state, ReachState::Out(_)) {
            self.becomes(ReachState::Untried);
        }
    }

    /// Sets a new state and invalidates the jobs in progress.
    pub fn becomes(&mut self, state: ReachState) {
        self.generation += 1;
        self.since = Instant::now();
        (self.round, self.facts, self.is_asked) = (None, None, false);
        self.state = state;
        if !matches!(self.state, ReachState::Within(_)) {
            self.machine = None;
        }
    }
}
