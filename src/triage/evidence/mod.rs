//! Decides which evidence the rules need beyond the manager's lists, and when to request it.
//!
//! A caller passes the requests of an [`Investigation`] to the collector, applies the responses to
//! the store, and runs the rules again. The new problems may need more evidence, such as the
//! sockets of a server that a log has named.

pub(super) mod focus;
mod hosts;
mod investigation;
mod needs;
mod request;
mod sites;
mod suspects;
mod traffic;
mod watch;

use std::{collections::BTreeSet, time::Duration};

use skep_cluster::{Service, ServiceId, Since, Store, Timestamp};

pub(super) use self::needs::has_tcp_route;
pub use self::{
    investigation::{BACKGROUND_TIME_LIMIT, BackgroundReads, Batch, Investigation, Situation},
    needs::evidence_task,
    request::{EvidenceKey, EvidenceRequest, MAX_TASK_OUTPUTS, Purpose},
    sites::{PortQuery, SiteQuery},
};
use crate::facts::periods::RECENT_PERIOD;

/// How much evidence one round of an investigation collects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Depth {
    /// Traefik's files.
    ProxyFiles,
    /// Traefik's files, and the hosts in the logs of other proxies.
    Proxies,
    /// The nodes, if a route depends on a standalone proxy or on the routing mesh.
    Entrances,
    /// All nodes, because a standalone container may publish a port.
    Nodes,
    /// The same nodes as [`Self::Entrances`], and the sockets that the routes lead to.
    Routes,
    /// Only evidence about the existing problems.
    Light,
    /// Also the access logs since this time.
    Traffic(Since),
    /// Also one request to each site.
    Sites(Since),
    /// Also the sockets and the recent errors of the services.
    Full(Scope),
}

/// What a full investigation covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    /// The services in question, or `None` for all.
    pub services: Option<BTreeSet<ServiceId>>,
    pub since: Since,
    /// The time that the user has asked about.
    pub at: Option<Timestamp>,
    /// True to also read the nodes and, after the services in question, their neighbors. The fault
    /// of a server often shows only in the log of a client.
    pub is_cluster_wide: bool,
    pub requests_sites: bool,
    /// The site and the path of the URL that the user has asked about.
    pub url: Option<(String, String)>,
}

impl Default for Scope {
    fn default() -> Self {
        Self {
            services: None,
            at: None,
            since: Since::Ago(RECENT_PERIOD),
            is_cluster_wide: true,
            requests_sites: true,
            url: None,
        }
    }
}

impl Scope {
    /// Asks about the time `at`, and extends the period so that it shows what was usual before.
    #[must_use]
    pub fn around(self, at: Option<Timestamp>, now: Timestamp) -> Self {
        let Some(moment) = at else { return self };
        let start = Since::Ago(RECENT_PERIOD).resolve(moment).min(self.since.resolve(now));
        Self { at, since: Since::At(start), ..self }
    }

    pub fn includes(&self, service: &ServiceId) -> bool {
        self.services.as_ref().is_none_or(|services| services.contains(service))
    }
}

impl Depth {
    /// Returns the depth for tracing a request to `port`.
    pub fn of_request(store: &Store, port: u16) -> Self {
        let mut ports = store.services().flat_map(|service| &service.ports);
        if ports.any(|published| published.published == u32::from(port)) {
            Self::Entrances
        } else {
            Self::Nodes
        }
    }

    /// Returns the purpose of a round. Cron repeats a check, and an observer repeats the rounds
    /// that cover only some services.
    pub fn purpose(&self) -> Purpose {
        match self {
            Self::Light | Self::Sites(_) | Self::Traffic(_) => Purpose::FollowUp,
            Self::Full(scope) if !scope.is_cluster_wide => Purpose::FollowUp,
            _ => Purpose::Request,
        }
    }

    /// Returns the time after which the rules run with the evidence that has arrived.
    pub fn time_limit(&self) -> Duration {
        Duration::from_secs(match self {
            Self::Light | Self::ProxyFiles => 3,
            Self::Proxies | Self::Entrances | Self::Nodes => 6,
            Self::Sites(_) | Self::Traffic(_) | Self::Full(_) => 15,
            Self::Routes => 20,
        })
    }
}

/// Returns the services that have a running task, in arbitrary order.
pub(super) fn running_services(store: &Store) -> impl Iterator<Item = &Service> {
    store.services().filter(|s| !s.is_one_off() && store.tally(&s.id).running > 0)
}
