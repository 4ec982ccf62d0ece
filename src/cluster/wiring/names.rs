//! Resolves names as Docker's DNS server does, and derives the dependencies between services.
//!
//! The first of the client's networks that knows a name answers, with all services that hold the
//! name there. Networks that are not internal come first, then the order is by name. A service
//! without tasks holds no name (all measured on 20.10 and 28.5).

use hashbrown::HashMap;
use skep_base::sort::SharedSort;

use super::{Dependency, Effect, Fault, FaultKind, HostReference, NetworkFacts, Route, Topology};
use crate::Service;

/// The services that hold each lowercase name, with the network on which they hold it.
pub(super) struct Names<'a> {
    topology: &'a Topology<'a>,
    holders: HashMap<String, Vec<(&'a Service, Option<&'a NetworkFacts>)>>,
}

/// What a host name means to one client.
#[derive(Clone, Debug)]
pub struct Resolution<'a> {
    /// The services that the name resolves to, or the one that it is meant for.
    pub servers: Vec<&'a Service>,
    pub fault: Option<Fault>,
}

pub(super) fn dependencies(
    topology: &Topology<'_>,
    services: &[&Service],
    routes: &[Route],
) -> Vec<Dependency> {
    let names = std::cell::LazyCell::new(|| Names::new(topology, services));
    let mut dependencies = Vec::new();
    for client in services {
        for reference in &client.wiring.references {
            let Some(Resolution { servers, fault }) = names.resolve(client, reference) else {
                continue;
            };
            dependencies.push(Dependency {
                client: client.id.clone(),
                reference: reference.clone(),
                servers: servers.iter().map(|server| server.id.clone()).collect(),
                fault,
            });
        }
    }
    for (route, router) in routes.iter().filter_map(|route| Some((route, route.router()?))) {
        for reference in &router.auth_servers {
            let proxy = router.proxy.as_ref().and_then(|id| topology.service(id));
            let servers = proxy
                .and_then(|proxy| names.resolve(proxy, reference))
                .into_iter()
                .flat_map(|found| found.servers);
            let servers = Vec::from_iter(
                servers.map(|server| server.id.clone()).filter(|id| *id != route.service),
            );
            let dependency = Dependency {
                client: route.service.clone(),
                reference: reference.clone(),
                servers,
                fault: None,
            };
            if !dependency.servers.is_empty() && !dependencies.contains(&dependency) {
                dependencies.push(dependency);
            }
        }
    }
    dependencies
}

impl<'a> Topology<'a> {
    /// Resolves a name for `client`. Returns `None` for its own names and for external hosts.
    pub fn resolve(&'a self, client: &Service, name: &HostReference) -> Option<Resolution<'a>> {
        let mut services = self.services.clone();
        services.shared_sort_by_key(|service| &service.name);
        Names::new(self, &services).resolve(client, name)
    }
}

impl<'a> Names<'a> {
    pub fn new(topology: &'a Topology<'a>, services: &[&'a Service]) -> Self {
        let mut holders: HashMap<String, Vec<_>> = HashMap::new();
        for &service in services {
            let mut add = |name: &str, network: Option<&'a NetworkFacts>| {
                let network = network.filter(|network| network.is_swarm_scoped);
                holders.entry(name.to_ascii_lowercase()).or_default().push((service, network));
            };
            let networks = service.networks.iter().map(|id| topology.networks.get(id));
            for network in networks.chain(service.networks.is_empty().then_some(None)) {
                add(&service.name, network);
                service.wiring.hostname.iter().for_each(|name| add(name, network));
            }
            for (network, alias) in &service.aliases {
                add(alias, topology.networks.get(network));
            }
        }
        Self { topology, holders }
    }

    /// Returns the holders of a name in any of the forms `NAME`, `tasks.NAME` and `NAME.NETWORK`.
    fn holders_of(&self, host: &str) -> Vec<(&'a Service, Option<&'a NetworkFacts>)> {
        if let Some(holders) = self.holders.get(host) {
            return holders.clone();
        }
        let host = host.strip_prefix("tasks.").unwrap_or(host);
        let (name, network) = host.split_once('.').map_or((host, None), |(a, b)| (a, Some(b)));
        let mut holders = self.holders.get(name).cloned().unwrap_or_default();
        if let Some(suffix) = network {
            holders.retain(|(_, on)| on.is_some_and(|on| on.name.eq_ignore_ascii_case(suffix)));
        }
        holders
    }

    pub fn resolve(&self, client: &Service, reference: &HostReference) -> Option<Resolution<'a>> {
        let holders = self.holders_of(&reference.host);
        if holders.iter().any(|(service, _)| service.id == client.id) {
            return None;
        }
        let fault = |kind, effect| Some(Fault::new(client, kind, effect));
        let mut networks = self.topology.networks_of(client)?;
        networks.shared_sort_by_key(|network| (network.is_internal, &network.name));
        let first_answer = |has_tasks: bool| {
            networks.iter().find_map(|network| {
                let here = holders.iter().filter(|(service, on)| {
                    *on == Some(*network) && service.wants_tasks() == has_tasks
                });
                Some(distinct(here.map(|(service, _)| *service))).filter(|all| !all.is_empty())
            })
        };
        let all = distinct(holders.iter().map(|(service, _)| *service));
        let own = all.iter().find(|s| s.stack.is_some() && s.stack == client.stack).copied();
        let reference = reference.clone();

        if let Some(servers) = first_answer(true) {
            let names = servers.iter().map(|server| server.name.to_string()).collect();
            // The members of a cluster in one stack often share an alias on purpose.
            let is_group = servers.iter().all(|s| s.stack.is_some() && s.stack == servers[0].stack);
            let fault = match own {
                _ if servers.len() > 1 && !is_group => {
                    fault(FaultKind::AmbiguousName { reference, servers: names }, Effect::Degraded)
                }
                Some(own) if servers.iter().all(|server| server.stack != client.stack) => {
                    let own = own.name.to_string();
                    fault(
                        FaultKind::OtherStack { reference, servers: names, own },
                        Effect::Degraded,
                    )
                }
                _ => None,
            };
            return Some(Resolution { servers, fault });
        }
        if let Some(servers) = first_answer(false) {
            return Some(Resolution { servers, fault: None });
        }
        if all.is_empty() {
            let mut dropped = self.topology.container_names.iter();
            let (_, name) = dropped.find(|(name, _)| name.eq_ignore_ascii_case(&reference.host))?;
            let server = *self.topology.services.iter().find(|s| *s.name == **name)?;
            let kind = FaultKind::ContainerName { reference, server: server.name.to_string() };
            let fault = fault(kind, Effect::Down);
            return (server.id != client.id).then(|| Resolution { servers: vec![server], fault });
        }
        // A domain name that a service holds, such as `mail.example.com`, also exists
        // in public DNS.
        let is_domain = reference.host.contains('.') && self.holders.contains_key(&*reference.host);
        let server = own.or((all.len() == 1).then(|| all[0])).filter(|_| !is_domain)?;
        let kind = if self.topology.shared_networks(client, server)?.is_empty() {
            FaultKind::NoSharedNetwork { reference, server: server.name.to_string() }
        } else {
            FaultKind::AliasElsewhere { reference, server: server.name.to_string() }
        };
        Some(Resolution { servers: vec![server], fault: fault(kind, Effect::Down) })
    }
}

/// Removes the repetitions from services that are listed in order.
fn distinct<'a>(services: impl Iterator<Item = &'a Service>) -> Vec<&'a Service> {
    let mut services: Vec<&Service> = services.collect();
    services.dedup_by(|a, b| a.id == b.id);
    services
}
