//! Derives routes from the hosts that a label declares or that a proxy's log names.

use super::{Entrance, Probe, Route, RouteSource, Router, Topology, sites::web_port};
use crate::{Service, ServiceId};

/// A host in the log of `proxy`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct LoggedHost {
    pub host: String,
    pub proxy: ServiceId,
    /// The service that gets the requests. It is the proxy if the log names no upstream.
    pub service: ServiceId,
}

/// Adds a route for each declared or logged host that has none yet.
pub(super) fn add_routes(topology: &Topology<'_>, services: &[&Service], routes: &mut Vec<Route>) {
    let has_host =
        |route: &Route, host: &str| route.router().is_some_and(|router| router.has_host(host));
    for service in services {
        let Some(Probe::Url { is_https, host, path }) = service.probe() else { continue };
        if routes.iter().any(|route| route.service == service.id && has_host(route, host)) {
            continue;
        }
        // Services that share a host differ in their paths.
        let prefix = path.split('?').next().filter(|_| {
            routes.iter().any(|route| has_host(route, host)) || services.iter().any(|other| {
                other.id != service.id
                    && matches!(other.probe(), Some(Probe::Url { host: same, .. }) if same == host)
            })
        });
        let mut router =
            Router::for_host(RouteSource::Declared, &host.to_ascii_lowercase(), prefix);
        router.has_tls = is_https;
        router.proxy = front_of(topology, service, is_https).map(|front| front.id.clone());
        routes.push(route(&service.id, router));
    }
    for LoggedHost { host, proxy, service } in topology.logged_hosts {
        let Some(proxy) = topology.service(proxy) else { continue };
        if topology.service(service).is_some() && !routes.iter().any(|route| has_host(route, host))
        {
            let mut router = Router::for_host(RouteSource::Log, host, None);
            router.proxy = Some(proxy.id.clone());
            router.has_tls = web_port(proxy, false).is_none();
            routes.push(route(service, router));
        }
    }
}

fn route(service: &ServiceId, router: Router) -> Route {
    Route {
        service: service.clone(),
        entrance: Entrance::Router(router.into()),
        target_port: None,
        faults: Vec::new(),
    }
}

/// Returns the service or the container whose web port most likely leads to `service`.
fn front_of<'a>(topology: &Topology<'a>, service: &Service, is_https: bool) -> Option<&'a Service> {
    let standard_port = if is_https { 443 } else { 80 };
    let all = topology.services.iter().chain(&topology.standalone_proxies).copied();
    let fronts = all.filter(|front| front.wants_tasks()).filter_map(|front| {
        let is_standard = web_port(front, is_https)?.published == standard_port;
        let is_own = front.id == service.id;
        let is_in_stack = front.stack.is_some() && front.stack == service.stack;
        let is_neighbor = front.networks.iter().any(|id| service.networks.contains(id));
        (is_standard || is_own || is_neighbor).then_some((
            (is_own || is_neighbor, is_standard, is_own, is_in_stack, &front.name),
            front,
        ))
    });
    fronts.max_by_key(|(rank, _)| *rank).map(|(_, front)| front)
}
