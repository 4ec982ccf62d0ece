//! Predicts the routes and dependencies that a change breaks, also in other stacks.

use std::{
    collections::{HashMap, HashSet},
    mem::discriminant,
};

use serde_json::Value;
use skep_base::{sort::SharedSort, text::name_list};
use skep_cluster::{
    Mode, NetworkId, Node, Port, PublishMode, STACK_LABEL, Service, ServiceId, Store, Timestamp,
    hosts::NodeQuery,
    scheduling::may_run,
    spec::items,
    wiring::{
        Affected, ContainerWiring, Effect, Fault, FaultKind, FaultStage, NetworkFacts, Protocol,
        Request, Route, Router, Topology, Wiring,
    },
};

use super::specified::with_spec;
use crate::plan::{
    object::document::replicas,
    risk::{Consequence, Details, Warning, WarningId},
};

/// The parts of a change that can affect routes and dependencies.
#[derive(Default)]
pub(in crate::plan) struct WiringChange<'a> {
    /// The name and the new spec of each service that is written. The spec is null for a removal.
    pub services: Vec<(&'a str, &'a Value)>,
    /// The names of those services whose tasks keep running.
    pub keeping_tasks: Vec<&'a str>,
    /// The specs of the networks that are created.
    pub networks: Vec<&'a Value>,
    /// The ID by which the specs refer to the host network, if they don't use its name.
    pub host_network: Option<&'a str>,
    /// See [`Topology::container_names`].
    pub container_names: Vec<(&'a str, &'a str)>,
}

impl WiringChange<'_> {
    /// Compares the wiring of the cluster as it would be with the current one.
    /// The sockets that the result depends on are added to `query`.
    pub fn warnings(&self, store: &Store, query: &mut NodeQuery) -> Vec<Warning> {
        if self.services.is_empty() {
            return Vec::new();
        }

        let topology = self.topology_with_networks(store);
        let written = self.services.iter().filter(|(_, spec)| !spec.is_null());
        let planned: Vec<Service> =
            written.map(|(name, spec)| planned_service(name, spec, store, &topology)).collect();
        let names: HashSet<&str> = self.services.iter().map(|(name, _)| *name).collect();
        let (current, mut services): (Vec<&Service>, Vec<&Service>) =
            store.services().partition(|service| names.contains(&*service.name));
        services.extend(&planned);
        let topology =
            Topology { services, container_names: self.container_names.clone(), ..topology };
        let before = store.wiring();
        let after = Wiring::new(&topology);

        let is_down_afterward = |service: &&Service| {
            service.wants_tasks() && planned.iter().all(|s| s.id != service.id || !s.wants_tasks())
        };
        let down: Vec<&ServiceId> =
            current.into_iter().filter(is_down_afterward).map(|s| &s.id).collect();

        let mut faults = route_faults(before, &after, store);
        faults.extend(lost_hosts(before, &after, &topology, store));
        let keeping_tasks =
            self.keeping_tasks.iter().filter_map(|name| store.service_by_name(name));
        faults
            .extend(keeping_tasks.flat_map(|service| closed_ports(service, &after, store, query)));
        faults.extend(planned.iter().flat_map(|service| proxy_faults(service, store)));
        faults.extend(dependency_faults(before, &after, &topology, &down));

        let affected = store.affected_by(down).map(affected_warning);
        faults.into_iter().map(NewFault::into_warning).chain(affected).collect()
    }

    /// Returns the current topology with the networks that the new specs may refer to.
    fn topology_with_networks<'s>(&self, store: &'s Store) -> Topology<'s> {
        let mut topology = Topology::of(store);

        // The store knows the host network only while a service uses it.
        let host = NetworkFacts {
            name: "host".into(),
            is_internal: false,
            is_host: true,
            is_swarm_scoped: false,
        };
        topology.networks.insert(self.host_network.unwrap_or("host").into(), host);

        for spec in &self.networks {
            let name = spec["Name"].as_str().unwrap_or_default();
            let facts = NetworkFacts {
                name: name.into(),
                is_internal: spec["Internal"] == true,
                is_host: false,
                is_swarm_scoped: true,
            };
            topology.networks.insert(name.into(), facts);
        }
        topology
    }
}

/// Returns the service that `spec` describes, as far as the wiring depends on it.
fn planned_service(name: &str, spec: &Value, store: &Store, topology: &Topology<'_>) -> Service {
    let id = store.service_by_name(name).map_or_else(|| name.into(), |service| service.id.clone());
    let mut blank = Service::unreadable(id, name.into(), None);
    blank.mode = replicas(spec).map_or(Mode::Global, Mode::Replicated);
    let network_id = |attachment: &Value| -> NetworkId {
        let target = attachment["Target"].as_str().unwrap_or_default();
        let named = topology.networks.iter().find(|(_, network)| *network.name == *target);
        named.map_or_else(|| target.into(), |(id, _)| id.clone())
    };
    let attachments = match items(&spec["TaskTemplate"]["Networks"]) {
        [] => items(&spec["Networks"]),
        attachments => attachments,
    };
    let aliases = attachments.iter().flat_map(|attachment| {
        let names = items(&attachment["Aliases"]).iter().filter_map(Value::as_str);
        names.map(|alias| (network_id(attachment), alias.into()))
    });
    let number = |value: &Value| value.as_u64().and_then(|n| n.try_into().ok()).unwrap_or(0);
    let port = |port: &Value| Port {
        protocol: port["Protocol"].as_str().unwrap_or("tcp").into(),
        target: number(&port["TargetPort"]),
        published: number(&port["PublishedPort"]),
        mode: PublishMode::from_api(port["PublishMode"].as_str().unwrap_or("ingress")),
    };
    Service {
        stack: spec["Labels"][STACK_LABEL].as_str().map(Into::into),
        networks: attachments.iter().map(network_id).collect(),
        aliases: aliases.collect(),
        ports: items(&spec["EndpointSpec"]["Ports"]).iter().map(port).collect(),
        wiring: ContainerWiring::read(&spec["TaskTemplate"]["ContainerSpec"]).into(),
        is_unreadable: false,
        ..with_spec(&blank, spec)
    }
}

fn is_same_kind(a: &Fault, b: &Fault) -> bool {
    a.service == b.service && discriminant(&a.kind) == discriminant(&b.kind) && b.effect >= a.effect
}

fn router_name(route: &Route) -> Option<&str> {
    route.router().map(|router| &*router.name)
}

fn route_faults(before: &Wiring, after: &Wiring, store: &Store) -> Vec<NewFault> {
    let mut faults: Vec<NewFault> = Vec::new();
    for route in after.routes() {
        let Some(fault) =
            route.faults.first().filter(|fault| fault.is_certain() || route.is_discovered())
        else {
            continue;
        };

        let address = route.address();
        let earlier: Vec<&Route> = before
            .routes_to(&route.service)
            .filter(|old| old.address() == address || router_name(old) == router_name(route))
            .collect();
        if earlier.iter().flat_map(|route| &route.faults).any(|old| is_same_kind(fault, old)) {
            continue;
        }

        let is_regression = store.tally(&route.service).running > 0
            && !matches!(fault.kind, FaultKind::UnknownResolver { .. })
            && earlier.iter().any(|route| !route.is_down());
        if fault.is_certain() {
            add_site(&mut faults, fault.clone(), address, is_regression);
        } else if is_regression {
            add_site(&mut faults, Fault { effect: Effect::Down, ..fault.clone() }, address, true);
        }
    }
    faults
}

/// Records that `site` gets `fault`. The sites with the same fault share one warning.
fn add_site(faults: &mut Vec<NewFault>, fault: Fault, site: String, is_regression: bool) {
    match faults.iter_mut().find(|known| known.fault == fault) {
        Some(known) => {
            known.is_regression |= is_regression;
            if !known.sites.contains(&site) {
                known.sites.push(site);
            }
        }
        None => faults.push(NewFault { fault, sites: vec![site], is_regression }),
    }
}

/// Returns the router of a route that is meant to pass requests on to its service.
fn serving_router(route: &Route) -> Option<&Router> {
    let is_off = route
        .faults
        .iter()
        .any(|fault| matches!(fault.kind, FaultKind::Disabled | FaultKind::Excluded { .. }));
    route.router().filter(|router| {
        !is_off && router.source.is_traefik() && !router.only_redirects && !router.may_be_unused
    })
}

/// Returns the hosts that work now, and that no router is meant for afterward.
fn lost_hosts(
    before: &Wiring,
    after: &Wiring,
    topology: &Topology<'_>,
    store: &Store,
) -> Vec<NewFault> {
    // The sites of a service that goes down are reported as affected instead.
    let active: HashSet<&ServiceId> =
        topology.services.iter().filter(|s| s.wants_tasks()).map(|s| &s.id).collect();
    let remaining = after.routes().iter().filter(|route| active.contains(&route.service));
    let remaining: Vec<_> =
        remaining.filter_map(|route| Some((&route.service, serving_router(route)?))).collect();
    let mut named: HashMap<&str, Vec<&Router>> = HashMap::new();
    for (_, router) in &remaining {
        router.hosts().into_iter().for_each(|host| named.entry(host).or_default().push(router));
    }

    let mut faults = Vec::new();
    for route in
        before.routes().iter().filter(|route| active.contains(&route.service) && !route.is_down())
    {
        let service = store.service(&route.service);
        let Some((service, router)) = service.zip(serving_router(route)) else { continue };
        for host in router.hosts() {
            let mut successors = named.get(host).cloned().unwrap_or_default();
            // The tasks come last, because a command loads only those that are read.
            if successors.iter().any(|new| !drops_https(router, new, topology))
                || store.tally(&service.id).running == 0
            {
                continue;
            }

            let request =
                Request { host: &host.to_ascii_lowercase(), path: router.path().unwrap_or("/") };
            // The catch-all of another service typically serves an error page.
            let by_pattern = remaining.iter().filter(|(id, other)| {
                other.matches(request) != Some(false)
                    && (**id == service.id || !other.is_catch_all())
            });
            successors.extend(by_pattern.map(|(_, other)| *other));

            if successors.is_empty()
                && !router.has_tls
                && let Some(redirect) = https_redirect(after, service, host)
            {
                // Behind a load balancer that ends TLS, the middleware passes the requests on.
                let kind = FaultKind::NoHttps { router: redirect.name.clone() };
                let fault = Fault::new(service, kind, Effect::Degraded);
                add_site(&mut faults, fault, host.to_owned(), false);
            } else if successors.iter().all(|new| drops_https(router, new, topology)) {
                let site =
                    if successors.is_empty() { host.to_owned() } else { format!("https://{host}") };
                add_site(
                    &mut faults,
                    Fault::new(service, FaultKind::RouteRemoved, Effect::Down),
                    site,
                    true,
                );
            }
        }
    }
    faults
}

/// Returns the router of `service` that only redirects the requests for `host` to HTTPS.
fn https_redirect<'w>(wiring: &'w Wiring, service: &Service, host: &str) -> Option<&'w Router> {
    let routes = wiring.routes().iter().filter(|route| route.service == service.id);
    let mut routers = routes.filter(|route| !route.is_disabled()).filter_map(Route::router);
    routers.find(|router| {
        router.only_redirects && router.redirects_to_https && router.hosts().contains(&host)
    })
}

/// Returns true if `new` certainly doesn't serve the HTTPS requests that `old` has served.
fn drops_https(old: &Router, new: &Router, topology: &Topology<'_>) -> bool {
    if !old.has_tls || new.has_tls && old.entry_points == new.entry_points {
        return false;
    }
    let mut proxies = topology.services.iter().chain(&topology.standalone_proxies);
    let proxy = proxies.find(|service| Some(&service.id) == new.proxy.as_ref());
    let mut entry_points =
        proxy.and_then(|service| service.wiring.proxy.as_ref()?.entry_points()).unwrap_or_default();
    entry_points.retain(|entry| old.uses(entry));
    // Nothing is certain if the entry points are unknown or have been renamed.
    !entry_points.is_empty()
        && !entry_points.iter().any(|entry| new.uses(entry) && (new.has_tls || entry.has_tls))
}

/// Compares the ports that routers newly lead to with the sockets of a service that
/// keeps its tasks.
fn closed_ports(
    service: &Service,
    after: &Wiring,
    store: &Store,
    query: &mut NodeQuery,
) -> Vec<NewFault> {
    let [old, mut new] = [store.wiring(), after].map(|wiring| {
        let routes = wiring
            .routes_to(&service.id)
            .filter(|route| !route.is_down() && !route.is_disabled() && !route.may_be_unused());
        Vec::from_iter(routes.filter_map(|route| {
            let router = route.router().filter(|router| router.protocol != Protocol::Udp)?;
            Some((router.address(), route.target_port?, router.only_redirects))
        }))
    });
    new.retain(|route| !old.contains(route));

    // A plan has no clock, so the task never counts as starting.
    let sockets = store.socket_query(service, Timestamp::from_nanos(i64::MAX));
    let Some(sockets) = sockets else { return Vec::new() };
    if new.is_empty() {
        return Vec::new();
    }

    let check = store.node_facts().sockets_of(&sockets);
    query.sockets.push(sockets);
    let mut faults = Vec::new();
    for (site, port, only_redirects) in new {
        if let Some(check) = check
            && let Some(fault) = check.fault_on(port)
        {
            let works_now = old.iter().any(|(old_site, port, was_redirect)| {
                *old_site == site
                    && *was_redirect == only_redirects
                    && check.fault_on(*port).is_none()
            });
            // A redirect needs its port only behind a load balancer that ends TLS. An open port
            // suggests that.
            if only_redirects && !works_now {
                continue;
            }
            add_site(
                &mut faults,
                Fault::new(service, FaultKind::PortClosed(fault), Effect::Down),
                site,
                works_now,
            );
        }
    }
    faults
}

/// Returns the new faults of a proxy on the nodes that it may run on.
fn proxy_faults(planned: &Service, store: &Store) -> Vec<NewFault> {
    let faults_of = |service: &Service| {
        let proxy = service.wiring.proxy.as_ref()?;
        let nodes: Vec<&Node> = store.nodes().filter(|node| may_run(service, node)).collect();
        Some(proxy.faults(service, &nodes, store.info()))
    };
    let current = store.service(&planned.id);
    let before = current.and_then(faults_of).unwrap_or_default();
    let faults = faults_of(planned).into_iter().flatten().filter(Fault::is_certain);
    let faults = faults.filter(|fault| !before.iter().any(|old| is_same_kind(fault, old)));
    let is_regression = current.is_some() && before.is_empty();
    faults.map(|fault| NewFault { fault, sites: Vec::new(), is_regression }).collect()
}

/// Returns the new faults of names. A name that doesn't resolve counts only if it resolves now, or
/// if it resolved under Compose.
fn dependency_faults(
    before: &Wiring,
    after: &Wiring,
    topology: &Topology<'_>,
    down: &[&ServiceId],
) -> Vec<NewFault> {
    let mut faults = Vec::new();
    for client in topology.services.iter().filter(|service| service.wants_tasks()) {
        for reference in &client.wiring.references {
            let [old, new] = [before, after].map(|wiring| {
                wiring.dependencies_of(&client.id).find(|d| d.reference.host == reference.host)
            });
            // The clients of a service that goes down are reported as affected.
            let worked = old.filter(|old| old.fault.is_none());
            let has_lost_path =
                worked.is_some_and(|old| old.servers.iter().any(|id| !down.contains(&id)));
            let fault = match new.map(|new| &new.fault) {
                Some(Some(fault)) => fault.clone(),
                None if has_lost_path => Fault::new(
                    client,
                    FaultKind::NameRemoved { reference: reference.clone() },
                    Effect::Down,
                ),
                _ => continue,
            };

            let is_new = match (&fault.kind, fault.stage()) {
                (FaultKind::ContainerName { .. }, _) => true,
                (_, FaultStage::Name) => {
                    old.and_then(|old| old.fault.as_ref()).is_none_or(|old| old.kind != fault.kind)
                }
                _ => has_lost_path,
            };
            if is_new {
                faults.push(NewFault { fault, sites: Vec::new(), is_regression: worked.is_some() });
            }
        }
    }
    faults.shared_sort_by(|a, b| a.fault.service_name.cmp(&b.fault.service_name));
    faults
}

/// A fault that a change introduces.
struct NewFault {
    fault: Fault,
    /// The addresses of the routes that have the fault. Empty for other faults.
    sites: Vec<String>,
    /// True if the fault breaks a route or a connection that works now.
    is_regression: bool,
}

impl NewFault {
    fn into_warning(self) -> Warning {
        let text = format!("{}: {}. {}", self.consequence(), self.fault.cause(), self.fault.fix());
        let warning = if self.is_regression {
            Warning::danger(WarningId::Miswired, text).causing(Consequence::BrokenRoute)
        } else {
            Warning::caution(WarningId::Miswired, text)
        };
        warning
            .affecting(vec![self.fault.service_name.to_string()])
            .with_details(Details::Fault(self.fault.id()))
    }

    /// Describes what users will notice, in a clause that starts the message.
    fn consequence(&self) -> String {
        let sites = name_list(&self.sites);
        let effect = self.fault.effect;
        let stage = self.fault.stage();
        if matches!(stage, FaultStage::Name) {
            return "Connections may reach the wrong service".into();
        }

        if sites.is_empty() {
            return match (stage, effect) {
                (FaultStage::Proxy, Effect::Degraded) => "Routes may be lost".into(),
                (FaultStage::Proxy, _) => "No route will work".into(),
                _ => "Connections will fail".into(),
            };
        }

        if effect != Effect::Down {
            format!("{sites} will be unreliable")
        } else if self.is_regression {
            format!("Takes {sites} down")
        } else {
            format!("{sites} will not work")
        }
    }
}

/// Names the sites and clients that depend on the services that go down.
pub(super) fn affected_warning(affected: Affected) -> Warning {
    let text = format!("The downtime affects {affected}.");
    Warning::caution(WarningId::Affects, text).causing(Consequence::Downtime)
}
