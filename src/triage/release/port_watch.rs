//! Tests whether the published ports that accepted connections before a release still do. Unlike
//! the sockets of a task, that needs no access to its node.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_base::text::name_list;
use skep_cluster::{
    NodeId, Service, ServiceId, Store, Timestamp,
    evidence::{PortAddress, PortCheck},
    sites::RequestError,
    wiring::Probe,
};

use crate::evidence::{BACKGROUND_TIME_LIMIT, EvidenceRequest, PortQuery};

const MAX_PORTS: usize = 20;
const MAX_NODES_PER_PORT: usize = 3;
const RETRY_INTERVAL: Duration = Duration::from_secs(3);

/// The published TCP ports of the services of one release.
#[derive(Clone, Debug, Default)]
pub(super) struct PortWatch {
    ports: BTreeMap<(ServiceId, u16), PortComparison>,
    has_converged: bool,
}

#[derive(Clone, Debug, Default)]
struct PortComparison {
    /// The nodes that accepted a connection before the release.
    served_on: BTreeSet<NodeId>,
    /// The test on each node that runs a task, first before the release and then after it.
    tests: BTreeMap<NodeId, Test>,
}

#[derive(Clone, Debug, Default)]
struct Test {
    /// When the request that is still unanswered was sent.
    requested_at: Option<Timestamp>,
    last: Option<PortCheck>,
}

/// A port that has stopped accepting connections.
pub(super) struct ClosedPort {
    pub service: ServiceId,
    pub address: String,
    /// The names of the nodes that refuse the connections.
    pub nodes: String,
}

impl Test {
    fn has_result(&self, result: &Result<(), RequestError>) -> bool {
        self.last.as_ref().is_some_and(|check| check.result == *result)
    }

    /// Only a refusal is repeated. Some servers ban a client that keeps connecting without a word.
    fn is_final(&self, end: Timestamp) -> bool {
        let is_refused = self.has_result(&Err(RequestError::Refused));
        self.last.as_ref().is_some_and(|check| !is_refused || check.at >= end)
    }
}

impl PortWatch {
    /// Adds the ports of a service that is about to be written, except those
    /// that `is_site` matches.
    pub fn add(&mut self, service: &Service, store: &Store, is_site: impl Fn(u16) -> bool) {
        if self.has_converged || service.probe() == Some(Probe::Off) {
            return;
        }
        for port in tcp_ports(service).filter(|port| !is_site(*port)) {
            if self.ports.len() < MAX_PORTS {
                self.ports.entry((service.id.clone(), port)).or_insert_with(|| PortComparison {
                    served_on: BTreeSet::new(),
                    tests: tests_of(&service.id, store),
                });
            }
        }
    }

    /// Ends the baseline. Keeps the ports that have served and that the new spec still publishes.
    pub fn start(&mut self, store: &Store) {
        self.has_converged = true;
        self.ports.retain(|(id, port), comparison| {
            let before = std::mem::replace(&mut comparison.tests, tests_of(id, store));
            let served = before.into_iter().filter(|(_, test)| test.has_result(&Ok(())));
            comparison.served_on = served.map(|(node, _)| node).collect();
            let is_published = store.service(id).is_some_and(|service| {
                service.probe() != Some(Probe::Off) && tcp_ports(service).any(|own| own == *port)
            });
            is_published && !comparison.served_on.is_empty()
        });
    }

    fn tests_mut(&mut self) -> impl Iterator<Item = (PortAddress, &mut Test)> {
        self.ports.iter_mut().flat_map(|((service, port), comparison)| {
            comparison.tests.iter_mut().map(|(node, test)| {
                (PortAddress { service: service.clone(), node: node.clone(), port: *port }, test)
            })
        })
    }

    /// Takes the responses to [`Self::next_requests`] from `store`.
    pub fn collect_responses(&mut self, store: &Store) {
        for (address, test) in self.tests_mut() {
            let is_response =
                |check: &&PortCheck| test.requested_at.is_some_and(|at| check.at > at);
            if let Some(check) = store.port_check(&address).filter(is_response) {
                *test = Test { requested_at: None, last: Some(check.clone()) };
            }
        }
    }

    pub fn next_requests(&mut self, store: &Store, now: Timestamp) -> Vec<EvidenceRequest> {
        let has_converged = self.has_converged;
        let mut requests = Vec::new();
        for (address, test) in self.tests_mut() {
            let is_due = test.last.as_ref().is_none_or(|check| {
                has_converged && !test.is_final(now) && check.at.age(now) >= RETRY_INTERVAL
            });
            if !is_due || test.requested_at.is_some_and(|at| at.age(now) < BACKGROUND_TIME_LIMIT) {
                continue;
            }
            match PortQuery::new(address, store) {
                Some(query) => {
                    test.requested_at = Some(now);
                    requests.push(EvidenceRequest::Port(query.into()));
                }
                None => {
                    let error = RequestError::NotSent("the node has been removed".into());
                    test.last = Some(PortCheck { result: Err(error), at: now });
                }
            }
        }
        requests
    }

    fn tests(&self) -> impl Iterator<Item = &Test> {
        self.ports.values().flat_map(|comparison| comparison.tests.values())
    }

    pub fn has_baseline(&self) -> bool {
        self.tests().all(|test| test.last.is_some())
    }

    /// Returns true if no port can still open by `end`.
    pub fn is_complete(&self, end: Timestamp) -> bool {
        self.tests().all(|test| test.is_final(end))
    }

    /// Returns the ports that still refused connections at `end` or later.
    pub fn closed(&self, store: &Store, end: Timestamp) -> Vec<ClosedPort> {
        let ports = self.ports.iter().filter(|_| self.has_converged);
        let closed = ports.filter_map(|((id, port), comparison)| {
            // If the release serves elsewhere, a node that never served may just have a firewall.
            let is_open_anywhere = comparison.is_open_anywhere();
            let refusing = comparison.tests.iter().filter(|(node, test)| {
                test.has_result(&Err(RequestError::Refused))
                    && test.is_final(end)
                    && (!is_open_anywhere || comparison.served_on.contains(*node))
            });
            let nodes = Vec::from_iter(refusing.map(|(node, _)| store.hostname(node)));
            let address = format!("{}:{port}", store.service(id)?.name);
            (!nodes.is_empty()).then(|| ClosedPort {
                service: id.clone(),
                address,
                nodes: name_list(nodes),
            })
        });
        closed.collect()
    }

    /// Returns the number of ports that accept connections after the release.
    pub fn open_count(&self) -> usize {
        let ports = self.ports.values().filter(|_| self.has_converged);
        ports.filter(|comparison| comparison.is_open_anywhere()).count()
    }
}

impl PortComparison {
    fn is_open_anywhere(&self) -> bool {
        self.tests.values().any(|test| test.has_result(&Ok(())))
    }
}

fn tcp_ports(service: &Service) -> impl Iterator<Item = u16> {
    let tcp = service.ports.iter().filter(|port| &*port.protocol == "tcp" && port.published > 0);
    tcp.filter_map(|port| port.published.try_into().ok())
}

/// Returns a new test for some of the nodes on which `service` runs.
fn tests_of(service: &ServiceId, store: &Store) -> BTreeMap<NodeId, Test> {
    let tasks = store.tasks_of(service).filter(|task| store.is_serving(task));
    let nodes = BTreeSet::from_iter(tasks.filter_map(|task| task.node.clone()));
    nodes.into_iter().take(MAX_NODES_PER_PORT).map(|node| (node, Test::default())).collect()
}
