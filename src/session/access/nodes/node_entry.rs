//! The state of one node in the pool.

use std::sync::Arc;

use skep_base::backoff::Backoff;
use skep_cluster::hosts::Machine;
use skep_engine::{Engine, NodeInfo};
use tokio::{sync::oneshot, time::Instant};

use super::{NodeAccess, NodeAccessError, NodeAccessStatus};
use crate::access::exit_feed::ExitFeed;

/// A connection to a node's engine whose identity has been verified.
#[derive(Clone, Debug)]
pub(super) struct NodeConnection {
    pub engine: Engine,
    pub info: NodeInfo,
    pub access: NodeAccess,
}

/// A caller that is waiting for a connection attempt to finish.
pub(super) enum Waiter {
    Engine(oneshot::Sender<Result<Engine, NodeAccessError>>),
    Status(oneshot::Sender<NodeAccessStatus>),
}

/// The state of the connection to a node.
#[derive(Default)]
pub(super) enum ConnectionState {
    #[default]
    Untried,
    Connecting,
    Connected(Arc<NodeConnection>),
    Failed(NodeAccessError),
}

/// The pool's entry for a node that has been requested or watched.
pub(super) struct NodeEntry {
    pub state: ConnectionState,
    pub machine: Option<Arc<Machine>>,
    /// The subscription to task exits, which ends when `state` changes.
    pub exit_feed: Option<ExitFeed>,
    pub waiters: Vec<Waiter>,
    /// When the node was last requested or watched.
    pub last_used: Instant,
    /// When `state` last changed.
    pub state_changed_at: Instant,
    /// When the last health check started.
    pub last_check: Option<Instant>,
    /// When the last health check that included host metrics started.
    pub last_metrics: Option<Instant>,
    /// True if no recent reading came before the last one.
    pub needs_second_reading: bool,
    pub is_checking: bool,
    pub backoff: Backoff,
    pub retry_at: Instant,
    /// Incremented on every state change, so that the results of older jobs can be discarded.
    pub generation: u64,
}

impl NodeEntry {
    pub fn new() -> Self {
        let now = Instant::now();
        Self {
            state: ConnectionState::Untried,
            machine: None,
            exit_feed: None,
            waiters: Vec::new(),
            last_used: now,
            state_changed_at: now,
            last_check: None,
            last_metrics: None,
            needs_second_reading: false,
            is_checking: false,
            backoff: Backoff::default(),
            retry_at: now,
            generation: 0,
        }
    }

    /// Returns the node's status as reported to callers.
    pub fn status(&self) -> NodeAccessStatus {
        let access = match &self.state {
            ConnectionState::Untried => NodeAccess::Untried,
            ConnectionState::Connecting => NodeAccess::Connecting,
            ConnectionState::Connected(connection) => connection.access.clone(),
            ConnectionState::Failed(error) => error.clone().into(),
        };
        NodeAccessStatus { access, machine: self.machine.clone() }
    }

    /// Returns the error if the last attempt has failed for lack of a prompt or of a consent.
    pub fn error_awaiting_user(&self) -> Option<&NodeAccessError> {
        let ConnectionState::Failed(error) = &self.state else { return None };
        (error.needs_prompt() || error.offered_host.is_some()).then_some(error)
    }

    /// Returns true if the entry may be dropped for being idle.
    pub fn may_expire(&self) -> bool {
        match &self.state {
            ConnectionState::Untried => true,
            ConnectionState::Connecting => false,
            ConnectionState::Connected(connection) => !connection.engine.connector().was_prompted(),
            // A view may still offer the login.
            ConnectionState::Failed(_) => self.error_awaiting_user().is_none(),
        }
    }

    /// Clears a failed state so that the next request tries to connect again.
    pub fn clear_failure(&mut self) {
        if matches!(self.state, ConnectionState::Failed(_)) {
            self.set_state(ConnectionState::Untried);
        }
    }

    /// Sets a new state and invalidates the jobs in progress.
    pub fn set_state(&mut self, state: ConnectionState) {
        self.generation += 1;
        self.state_changed_at = Instant::now();
        self.last_check = None;
        self.last_metrics = None;
        self.is_checking = false;
        self.state = state;
        self.exit_feed = None;
        if !matches!(self.state, ConnectionState::Connected(_)) {
            self.machine = None;
        }
    }
}
