//! Measures the load that polling puts on the manager.

use std::time::{Duration, Instant};

use skep_cluster::StatePart;
use skep_engine::ResponseCost;

use crate::poller::budget::{Budget, Pacer};

/// The purpose of a polling request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RequestKind {
    /// All services, with task counts.
    Pulse,
    /// Recently changed services, with task counts.
    Changed,
    Nodes,
    /// The tasks of the services on screen.
    InView,
    /// The tasks of services that changed recently or have not converged.
    Hot,
    /// The tasks of services in which a container has just exited.
    Exited,
    /// All tasks.
    Sweep,
    Networks,
    Secrets,
    Configs,
    /// The peers of the ingress network.
    Peers,
}

impl RequestKind {
    pub const ALL: [Self; 11] = [
        Self::Pulse,
        Self::Changed,
        Self::Nodes,
        Self::InView,
        Self::Hot,
        Self::Exited,
        Self::Sweep,
        Self::Networks,
        Self::Secrets,
        Self::Configs,
        Self::Peers,
    ];

    /// The kinds that are refreshed on events and rarely polled otherwise.
    pub const OBJECTS: [Self; 3] = [Self::Networks, Self::Secrets, Self::Configs];

    /// Returns the request kind for `part` if it is networks, secrets or configs.
    pub fn from_object_part(part: StatePart) -> Option<Self> {
        Self::OBJECTS.into_iter().find(|kind| kind.object_part() == Some(part))
    }

    /// Returns the part that this kind fetches if it is networks, secrets or configs.
    pub fn object_part(self) -> Option<StatePart> {
        match self {
            Self::Networks => Some(StatePart::Networks),
            Self::Secrets => Some(StatePart::Secrets),
            Self::Configs => Some(StatePart::Configs),
            _ => None,
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Pulse => "all services",
            Self::Changed => "changed services",
            Self::Nodes => "nodes",
            Self::InView => "visible tasks",
            Self::Hot => "changing tasks",
            Self::Exited => "exited tasks",
            Self::Sweep => "all tasks",
            Self::Networks => "networks",
            Self::Secrets => "secrets",
            Self::Configs => "configs",
            Self::Peers => "network peers",
        }
    }
}

/// The cumulative cost of one kind of request.
#[derive(Clone, Copy, Debug, Default)]
pub struct RequestStats {
    /// The display name of the request kind.
    pub name: &'static str,
    pub requests: u64,
    /// The total size of the responses.
    pub bytes: u64,
    /// The time that the manager spent on the requests.
    pub time: Duration,
    /// The time that skep spent decoding the responses.
    pub decoding: Duration,
    /// The current polling interval.
    pub interval: Duration,
}

/// The load that skep has put on one manager.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    /// The fraction of the manager's time that skep may use.
    pub share: f64,
    /// The bandwidth limit in bytes per second, if any.
    pub rate: Option<f64>,
    /// The time since measurement started.
    pub elapsed: Duration,
    /// Whether the cluster is idle.
    pub is_idle: bool,
    /// The number of events received.
    pub events: u64,
    /// The number of list requests that failed or were interrupted.
    pub failures: u64,
    /// The total number of requests to this engine, including logs and probes.
    pub requests: u64,
    /// The total size of all responses.
    pub bytes: u64,
    /// The number of messages queued for the UI.
    pub queued: usize,
    /// The cost of each kind of request.
    pub stats: Vec<RequestStats>,
}

impl Usage {
    /// Returns the fraction of the manager's time that skep has used.
    pub fn used_share(&self) -> f64 {
        let time: Duration = self.stats.iter().map(|s| s.time).sum();
        time.as_secs_f64() / self.elapsed.as_secs_f64().max(1.0)
    }
}

/// Accumulates request costs and event counts.
#[derive(Debug)]
pub(crate) struct Meter {
    started_at: Instant,
    pub events: u64,
    pub failures: u64,
    stats: [RequestStats; RequestKind::ALL.len()],
}

impl Meter {
    pub fn new(now: Instant) -> Self {
        let stats = RequestKind::ALL
            .map(|kind| RequestStats { name: kind.name(), ..RequestStats::default() });
        Self { started_at: now, events: 0, failures: 0, stats }
    }

    /// Records the cost of one request.
    pub fn add(&mut self, kind: RequestKind, cost: ResponseCost) {
        let stats = &mut self.stats[kind as usize];
        stats.requests += 1;
        stats.bytes += cost.bytes;
        stats.time += cost.time;
        stats.decoding += cost.decoding;
    }

    /// Returns the totals so far, along with the current polling intervals.
    pub fn usage<'p>(
        &self,
        budget: Budget,
        is_idle: bool,
        pacer: impl Fn(RequestKind) -> &'p Pacer,
        now: Instant,
    ) -> Usage {
        let stats = RequestKind::ALL.map(|kind| RequestStats {
            interval: pacer(kind).interval(),
            ..self.stats[kind as usize]
        });
        Usage {
            share: budget.share,
            rate: budget.rate.is_finite().then_some(budget.rate),
            elapsed: now.duration_since(self.started_at),
            is_idle,
            events: self.events,
            failures: self.failures,
            stats: stats.to_vec(),
            ..Usage::default()
        }
    }
}
