//! Measures the load that polling puts on the manager.

use std::time::{Duration, Instant};

use crate::cluster::Part;
use crate::engine::Price;
use crate::session::watch::budget::{Budget, Pace};

/// The purpose of a polling request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::session) enum RequestKind {
    /// All services, with task counts.
    Pulse,
    /// Recently changed services, with task counts.
    Changed,
    Nodes,
    /// The tasks of the services on screen.
    InView,
    /// The tasks of services that changed recently or have not converged.
    Hot,
    /// All tasks.
    Sweep,
    Networks,
    Secrets,
    Configs,
}

impl RequestKind {
    pub const ALL: [Self; 9] = [
        Self::Pulse,
        Self::Changed,
        Self::Nodes,
        Self::InView,
        Self::Hot,
        Self::Sweep,
        Self::Networks,
        Self::Secrets,
        Self::Configs,
    ];

    /// The kinds that are refreshed on events and rarely polled otherwise.
    pub const OBJECTS: [Self; 3] = [Self::Networks, Self::Secrets, Self::Configs];

    /// Returns the request kind for `part` if it is networks, secrets or configs.
    pub fn of_objects(part: Part) -> Option<Self> {
        Self::OBJECTS.into_iter().find(|kind| kind.objects() == Some(part))
    }

    /// Returns the part that this kind fetches if it is networks, secrets or configs.
    pub fn objects(self) -> Option<Part> {
        match self {
            Self::Networks => Some(Part::Networks),
            Self::Secrets => Some(Part::Secrets),
            Self::Configs => Some(Part::Configs),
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
            Self::Sweep => "all tasks",
            Self::Networks => "networks",
            Self::Secrets => "secrets",
            Self::Configs => "configs",
        }
    }
}

/// The cumulative cost of one kind of request.
#[derive(Clone, Copy, Debug, Default)]
pub struct Spent {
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
    pub over: Duration,
    /// Whether the cluster is idle.
    pub calm: bool,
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
    pub spent: Vec<Spent>,
}

impl Usage {
    /// Returns the fraction of the manager's time that skep has used.
    pub fn used(&self) -> f64 {
        let time: Duration = self.spent.iter().map(|s| s.time).sum();
        time.as_secs_f64() / self.over.as_secs_f64().max(1.0)
    }
}

/// Accumulates request costs and event counts.
#[derive(Debug)]
pub(in crate::session) struct Meter {
    since: Instant,
    pub events: u64,
    pub failures: u64,
    spent: [Spent; RequestKind::ALL.len()],
}

impl Meter {
    pub fn new(now: Instant) -> Self {
        let spent = RequestKind::ALL.map(|kind| Spent { name: kind.name(), ..Spent::default() });
        Self { since: now, events: 0, failures: 0, spent }
    }

    /// Records the cost of one request.
    pub fn add(&mut self, kind: RequestKind, price: Price) {
        let spent = &mut self.spent[kind as usize];
        spent.requests += 1;
        spent.bytes += price.bytes;
        spent.time += price.time;
        spent.decoding += price.decoding;
    }

    /// Returns the totals so far, along with the current polling intervals.
    pub fn usage<'p>(
        &self,
        budget: Budget,
        calm: bool,
        pace: impl Fn(RequestKind) -> &'p Pace,
        now: Instant,
    ) -> Usage {
        let spent = RequestKind::ALL
            .map(|kind| Spent { interval: pace(kind).interval(), ..self.spent[kind as usize] });
        Usage {
            share: budget.share,
            rate: budget.rate.is_finite().then_some(budget.rate),
            over: now.duration_since(self.since),
            calm,
            events: self.events,
            failures: self.failures,
            spent: spent.to_vec(),
            ..Usage::default()
        }
    }
}
