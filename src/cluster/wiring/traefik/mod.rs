//! Derives routes from Traefik's labels and files, as the providers of Traefik 2 and 3 do.
//!
//! A fault is certain only if the specs prove it. A proxy on an unread node, a file and the objects
//! of other providers never cause a warning by themselves.

mod backend;
mod expression;
mod file_routes;
mod files;
mod labels;
mod logging;
mod options;
mod proxy;
mod router;
mod router_check;
mod rule;
mod shadowing;

use std::{cmp::Reverse, sync::Arc};

use hashbrown::HashMap;
use skep_base::sort::SharedSort;

pub(super) use self::labels::is_label;
use self::{
    backend::{Backend, ProxyService},
    labels::{Kind, Labels, Object, PORT, URL},
    router_check::RouterCheck,
};
pub use self::{
    files::{MAX_PROXY_FILE_BYTES, MAX_PROXY_FILES, ProxyFiles},
    labels::{Protocol, traefik_name},
    logging::Logging,
    options::LabelError,
    proxy::{EntryPoint, Proxy},
    router::{Request, RouteSource, Router},
    rule::RuleError,
};
use super::{Effect, Entrance, Fault, FaultKind, Route, Topology, names::Names};
use crate::Service;

/// Returns true if the labels define a router or a service, and don't turn Traefik off.
pub(super) fn has_routes(labels: &[(Arc<str>, Arc<str>)]) -> bool {
    let labels = Labels::decode(labels);
    labels.enable != Some(false) && labels.objects.iter().any(|o| o.kind != Kind::Middleware)
}

/// Returns a route for each router in the labels of `services` and in the files of their proxies.
pub(super) fn routes(topology: &Topology<'_>, services: &[&Service]) -> Vec<Route> {
    let may_read_labels = |container: &&&Service| {
        container.wiring.proxy.as_ref().and_then(Proxy::reads_services) != Some(false)
    };
    let proxies = services
        .iter()
        .chain(topology.standalone_proxies.iter().filter(may_read_labels))
        .filter_map(|s| Some((*s, s.wiring.proxy.as_ref()?)));
    let mut proxies: Vec<ProxyService<'_>> = proxies.collect();
    if proxies.iter().any(|(service, _)| service.wants_tasks()) {
        proxies.retain(|(service, _)| service.wants_tasks());
    }
    let backends: Vec<Backend<'_>> =
        services.iter().filter_map(|service| Backend::new(topology, service, &proxies)).collect();
    let mut definitions: HashMap<_, Vec<_>> = HashMap::new();
    for backend in backends.iter().filter(|backend| backend.is_loaded()) {
        for object in &backend.labels.objects {
            let key = (object.protocol, object.kind, object.name.clone());
            definitions.entry(key).or_default().push((backend, object));
        }
    }
    let stopped = backends.iter().filter(|backend| !backend.service.wants_tasks()).collect();
    let is_complete = topology.services.iter().all(|service| !service.is_unreadable);
    let has_one_proxy = proxies.len() == 1;
    let configuration =
        Configuration { topology, definitions, stopped, is_complete, has_one_proxy };
    let mut routes = Vec::new();
    for backend in &backends {
        let routers = backend.labels.objects.iter().filter(|object| object.kind == Kind::Router);
        routes.extend(routers.map(|router| (backend, configuration.route(backend, router))));
    }
    shadowing::add_faults(&mut routes);
    for (_, route) in &mut routes {
        route.faults.shared_sort_by_key(|fault| Reverse(fault.effect));
    }
    let names = std::cell::LazyCell::new(|| Names::new(topology, services));
    let mut routes = Vec::from_iter(routes.into_iter().flat_map(|(_, route)| {
        configuration.member_routes(&route, || &names).unwrap_or_else(|| vec![route])
    }));
    for proxy in services.iter().chain(&topology.standalone_proxies).chain(&topology.stopped_proxy)
    {
        if let Some(files) = topology.proxy_files.get(&proxy.id) {
            routes.extend(configuration.file_routes(proxy, files, &names));
        }
    }
    logging::apply_entry_points(topology, &mut routes);
    routes
}

/// An object in the labels of a service.
type Definition<'a> = (&'a Backend<'a>, &'a Object);

/// The objects of all services, whose names share one namespace in Traefik.
struct Configuration<'a> {
    topology: &'a Topology<'a>,
    /// The definitions of each name. Names are case-sensitive.
    definitions: HashMap<(Protocol, Kind, String), Vec<Definition<'a>>>,
    /// The services without tasks, whose labels Traefik ignores.
    stopped: Vec<&'a Backend<'a>>,
    /// False if a service is unreadable, so that a missing name proves nothing.
    is_complete: bool,
    has_one_proxy: bool,
}

impl<'a> Configuration<'a> {
    /// Judges a router against the proxy that most likely serves it.
    fn route(&self, backend: &'a Backend<'a>, object: &'a Object) -> Route {
        let router = Router::new(object);
        let mut candidates = backend.proxies.iter().filter(|(_, proxy)| {
            proxy.entry_points().is_none_or(|all| all.iter().any(|entry| router.uses(entry)))
        });
        let first = candidates.next().or(backend.proxies.first());
        let route = self.route_through(first, (backend, object), router.clone());
        if !route.faults.iter().any(Fault::is_certain) {
            return route;
        }
        // Unknown constraints may assign the service to another proxy, with which it works.
        for other in candidates {
            let are_both_known =
                first.into_iter().chain([other]).all(|(_, proxy)| proxy.is_configured_by_flags());
            let mut alternative =
                self.route_through(Some(other), (backend, object), router.clone());
            if !are_both_known && !alternative.faults.iter().any(Fault::is_certain) {
                alternative.faults.extend(
                    route
                        .faults
                        .into_iter()
                        .map(|fault| Fault { effect: Effect::Uncertain, ..fault }),
                );
                return alternative;
            }
        }
        route
    }

    fn route_through(
        &self,
        proxy: Option<&ProxyService<'a>>,
        (backend, object): Definition<'a>,
        mut router: Router,
    ) -> Route {
        router.proxy = proxy.map(|(service, _)| service.id.clone());
        router.may_be_unused = backend.has_default_router
            && object.protocol == Protocol::Http
            && proxy.is_none_or(|(service, proxy)| {
                service.id == backend.service.id || proxy.provider_option("defaultrule").is_none()
            });

        if let Some(entry_points) = proxy.and_then(|(_, proxy)| proxy.entry_points()) {
            let used = Vec::from_iter(entry_points.iter().filter(|entry| router.uses(entry)));
            router.has_entry_middlewares = used.iter().any(|entry| entry.has_middlewares);
            router.has_tls |= !used.is_empty() && used.iter().all(|entry| entry.has_tls);
        }

        let mut own = backend.labels.of_kind(object.protocol, Kind::Service);
        let mut target = match object.option("service") {
            Some(name) => own.find(|service| service.name == name),
            None => own.next().filter(|_| own.next().is_none()),
        }
        .map(|service| (backend, service));
        let mut faults = Vec::from_iter(backend.ignored.clone());
        if let Some(&proxy) = proxy.filter(|_| !faults.iter().any(Fault::is_certain)) {
            let mut check = RouterCheck { configuration: self, backend, object, proxy, faults };
            check.settings(&router);
            target = check.references(target);
            router.only_redirects = check.only_redirects(&router);
            router.redirects_to_https = check.middlewares().any(router_check::redirects_to_https);
            router.may_use_plugin = check.may_use_plugin(&router);
            faults = check.faults;
            self.follow_middlewares(&mut router, object, proxy.0);
        }
        router.uses_h2c = target.is_some_and(|(_, service)| {
            let scheme = service.option(URL).or(service.option("loadbalancer.server.scheme"));
            scheme.is_some_and(|scheme| scheme.starts_with("h2c"))
        });
        if router.may_be_unused {
            // An invalid label may be the misspelled router that was meant to exist instead.
            let others = faults
                .iter_mut()
                .filter(|fault| !matches!(fault.kind, FaultKind::InvalidLabel { .. }));
            others.for_each(|fault| fault.effect = Effect::Uncertain);
        }

        Route {
            service: target.map_or(backend, |(owner, _)| owner).service.id.clone(),
            entrance: Entrance::Router(router.into()),
            target_port: target.and_then(|(_, service)| service.option(PORT)?.parse().ok()),
            faults,
        }
    }
}
