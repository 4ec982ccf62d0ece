//! Derives routes from Traefik's files, and follows middlewares across files and labels.

use std::collections::BTreeSet;

use skep_base::sort::SharedSort;

use super::{
    Configuration, Protocol, ProxyFiles, RouteSource, Router,
    files::{AUTH_ADDRESS, FALLBACK, MEMBERS},
    labels::{Kind, Object, PORT, URL},
    router_check::redirects_to_https,
};
use crate::{
    Service,
    wiring::{
        Effect, Entrance, Fault, FaultKind, HostReference, Origin, Route, find_config_references,
        names::Names,
    },
};

/// The middlewares that a router's requests pass, including the members of chains.
#[derive(Default)]
struct Middlewares<'a> {
    found: Vec<&'a Object>,
    /// The names without a known definition, each with its provider.
    missing: Vec<String>,
}

/// Bounds the search through services that contain other services.
const MAX_MEMBERS: usize = 64;

/// A service of the Swarm that gets requests of a router.
struct Server<'a> {
    service: &'a Service,
    port: Option<u32>,
    uses_h2c: bool,
    lacks_shared_network: bool,
}

impl<'a> Configuration<'a> {
    /// Returns a route from each router in `files` to each service that gets its requests.
    pub(super) fn file_routes(
        &self,
        proxy: &Service,
        files: &'a ProxyFiles,
        names: &Names<'a>,
    ) -> Vec<Route> {
        let routers = files.objects.iter().filter(|object| object.kind == Kind::Router);
        let mut routes = Vec::new();
        for object in routers {
            let Some(reference) = object.option("service") else { continue };
            let servers = self.servers(reference, (proxy, files), names, &mut BTreeSet::new());
            let shares = servers.iter().map(|server| self.file_route(proxy, files, object, server));
            routes.extend(mark_minor_shares(shares));
        }
        routes
    }

    /// Returns the routes that replace `route`, if its labels name a service with members
    /// in a file.
    pub(super) fn member_routes<'n>(
        &self,
        route: &Route,
        names: impl FnOnce() -> &'n Names<'a>,
    ) -> Option<Vec<Route>>
    where
        'a: 'n,
    {
        let router = route.router().filter(|router| router.protocol == Protocol::Http)?;
        let proxy = router.proxy.as_ref()?;
        let files = *self.topology.proxy_files.get(proxy)?;
        let (_, object) = self.in_labels(Kind::Router, &router.name)?;
        let reference = object.option("service").filter(|name| name.ends_with("@file"))?;
        files.object(Kind::Service, reference)?.option(MEMBERS)?;
        let proxy = self.topology.service(proxy)?;
        let servers = self.servers(reference, (proxy, files), names(), &mut BTreeSet::new());
        let shares = servers.iter().map(|server| Route {
            service: server.service.id.clone(),
            target_port: server.port,
            ..route.clone()
        });
        // A faulty route stays with the service whose labels have to be fixed.
        let is_faulty = route.faults.iter().any(Fault::is_certain);
        (!servers.is_empty() && !is_faulty).then(|| mark_minor_shares(shares))
    }

    /// Returns the servers behind the Traefik service `reference`, largest share first.
    fn servers(
        &self,
        reference: &str,
        (proxy, files): (&Service, &'a ProxyFiles),
        names: &Names<'a>,
        visited: &mut BTreeSet<String>,
    ) -> Vec<Server<'a>> {
        if visited.len() == MAX_MEMBERS || !visited.insert(reference.to_owned()) {
            return Vec::new();
        }
        if let Some((name, "swarm" | "docker")) = reference.split_once('@') {
            let server = self.in_labels(Kind::Service, name).map(|(backend, definition)| Server {
                service: backend.service,
                port: definition.option(PORT).and_then(|port| port.parse().ok()),
                uses_h2c: false,
                lacks_shared_network: false,
            });
            return Vec::from_iter(server);
        }
        let Some(definition) = files.object(Kind::Service, reference) else { return Vec::new() };
        if let Some(url) = definition.option(URL) {
            return Vec::from_iter(server_at(url, proxy, names));
        }
        let mut follow = |name| self.servers(name, (proxy, files), names, visited);
        let mut servers =
            Vec::from_iter(definition.list(MEMBERS).into_iter().flat_map(&mut follow));
        if !servers.iter().any(|server| server.service.wants_tasks()) {
            servers.extend(definition.list(FALLBACK).into_iter().flat_map(follow));
        }
        servers.shared_sort_by_key(|server| !server.service.wants_tasks());
        servers
    }

    fn file_route(
        &self,
        proxy: &Service,
        files: &'a ProxyFiles,
        object: &Object,
        server: &Server<'a>,
    ) -> Route {
        let mut router = Router {
            source: RouteSource::File,
            proxy: Some(proxy.id.clone()),
            uses_h2c: server.uses_h2c,
            ..Router::new(object)
        };
        let mut faults = Vec::from_iter(server.lacks_shared_network.then(|| {
            FaultKind::ProxyNetworkMissing { proxy: proxy.name.to_string(), network: None }
        }));
        self.follow_middlewares(&mut router, object, proxy);
        let Middlewares { found, missing } = self.middlewares(&router, object, Some(files));
        router.redirects_to_https = found.into_iter().any(redirects_to_https);
        router.only_redirects =
            router.redirects_to_https && !router.has_tls && router.entry_points.len() == 1;
        let undefined =
            missing.into_iter().filter(|name| name.ends_with("@file") && files.gaps.is_empty());
        faults.extend(undefined.map(|name| FaultKind::UnknownObject {
            router: router.name.clone(),
            kind: "middleware",
            name,
        }));
        Route {
            service: server.service.id.clone(),
            entrance: Entrance::Router(router.into()),
            target_port: server.port,
            // Traefik may not have loaded the files as they are now.
            faults: faults
                .into_iter()
                .map(|kind| Fault::new(server.service, kind, Effect::Uncertain))
                .collect(),
        }
    }

    /// Records the router's authentication servers, and what the proxy's files show about plugins.
    pub(super) fn follow_middlewares(&self, router: &mut Router, object: &Object, proxy: &Service) {
        let files = self.topology.proxy_files.get(&proxy.id).copied();
        let Middlewares { found, missing } = self.middlewares(router, object, files);
        let addresses = found.iter().filter_map(|middleware| middleware.option(AUTH_ADDRESS));
        let servers = addresses.filter_map(|url| find_config_references(url).into_iter().next());
        router.auth_servers =
            servers.map(|server| HostReference { origin: Origin::ForwardAuth, ..server }).collect();

        let Some(settings) = files.map(|files| &files.proxy) else { return };
        let mut entry_points = settings.entry_points().into_iter().flatten();
        router.has_entry_middlewares =
            entry_points.any(|entry| entry.has_middlewares && router.uses(&entry));
        let has_unseen = router.has_entry_middlewares || !missing.is_empty();
        router.may_use_plugin =
            found.iter().any(|middleware| middleware.sections().contains("plugin"))
                || has_unseen && settings.may_have_plugins();
    }

    fn middlewares(
        &self,
        router: &Router,
        object: &Object,
        files: Option<&'a ProxyFiles>,
    ) -> Middlewares<'a> {
        // A name without a provider belongs to the provider of the object that uses the name.
        let qualify = |name: &str, provider: &str| {
            if name.contains('@') { name.to_owned() } else { format!("{name}@{provider}") }
        };
        let provider = if router.source == RouteSource::File { "file" } else { "swarm" };
        let mut queue = Vec::from_iter(
            object.list("middlewares").into_iter().map(|name| qualify(name, provider)),
        );
        let mut result = Middlewares::default();
        let mut visited = BTreeSet::new();
        while let Some(reference) = queue.pop() {
            let Some((name, provider)) =
                reference.split_once('@').filter(|_| visited.insert(reference.clone()))
            else {
                continue;
            };
            let definition = match provider {
                "file" => files.and_then(|files| files.object(Kind::Middleware, name)),
                _ => self.in_labels(Kind::Middleware, name).map(|(_, object)| object),
            };
            match definition {
                Some(middleware) => {
                    queue.extend(
                        middleware
                            .list("chain.middlewares")
                            .into_iter()
                            .map(|name| qualify(name, provider)),
                    );
                    result.found.push(middleware);
                }
                None => result.missing.push(reference),
            }
        }
        result
    }

    fn in_labels(&self, kind: Kind, name: &str) -> Option<super::Definition<'a>> {
        self.definitions.get(&(Protocol::Http, kind, name.to_owned()))?.first().copied()
    }
}

fn server_at<'a>(url: &str, proxy: &Service, names: &Names<'a>) -> Option<Server<'a>> {
    let address = find_config_references(url).pop()?;
    let resolution = names.resolve(proxy, &address)?;
    Some(Server {
        service: resolution.servers.first().copied()?,
        port: address.port.map(u32::from),
        uses_h2c: url.starts_with("h2c"),
        lacks_shared_network: resolution
            .fault
            .is_some_and(|fault| matches!(fault.kind, FaultKind::NoSharedNetwork { .. })),
    })
}

/// Marks all but the first of the routes of one router.
fn mark_minor_shares(routes: impl Iterator<Item = Route>) -> Vec<Route> {
    let mut routes = Vec::from_iter(routes);
    for route in routes.iter_mut().skip(1) {
        if let Entrance::Router(router) = &mut route.entrance {
            router.is_minor_share = true;
        }
    }
    routes
}
