//! How services are connected: the routes into the Swarm, the dependencies between services, and
//! the faults of both.
//!
//! [`Wiring::new`] is the only place that judges these connections. Rules call it for the current
//! cluster through [`Store::wiring`], and plans call it for the cluster as it would be.

mod container;
mod fault;
mod hosts;
mod names;
mod port_rows;
mod references;
mod sites;
mod sockets;
mod standalone;
mod status;
mod traefik;

use std::{collections::BTreeSet, fmt, sync::Arc};

use hashbrown::{HashMap, HashSet};
use skep_base::{sort::SharedSort, text::name_list};

pub(super) use self::sites::{is_host_name, web_port};
pub use self::{
    container::ContainerWiring,
    fault::{Effect, Fault, FaultKind, FaultStage, MiddlewareError},
    hosts::LoggedHost,
    names::Resolution,
    port_rows::fold_port_rows,
    references::{HostReference, Origin, find_config_references},
    sites::{PROBE_LABEL, Probe, Site, SiteEntry},
    sockets::{ListenFault, SocketCheck, SocketQuery, listen_fault},
    standalone::StandaloneProxy,
    status::{RouteFault, RouteState, RouteStatus},
    traefik::{
        EntryPoint, LabelError, Logging, MAX_PROXY_FILE_BYTES, MAX_PROXY_FILES, Protocol, Proxy,
        ProxyFiles, Request, RouteSource, Router, RuleError, traefik_name,
    },
};
use super::{Mode, Network, NetworkId, Node, Port, PublishMode, Service, ServiceId, Store};

/// A network, as far as it matters for names and routes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkFacts {
    pub name: Arc<str>,
    pub is_internal: bool,
    /// True for the node's own network stack.
    pub is_host: bool,
    /// False for a network such as `bridge`, in which Swarm publishes no names.
    pub is_swarm_scoped: bool,
}

impl From<&Network> for NetworkFacts {
    fn from(network: &Network) -> Self {
        Self {
            name: network.name.clone(),
            is_internal: network.internal,
            is_host: &*network.driver == "host",
            is_swarm_scoped: &*network.scope == "swarm" && !network.is_predefined(),
        }
    }
}

/// The services and networks that a [`Wiring`] is derived from.
#[derive(Debug, Default)]
pub struct Topology<'a> {
    pub services: Vec<&'a Service>,
    /// The running containers outside the Swarm that are proxies for its services.
    pub standalone_proxies: Vec<&'a Service>,
    /// The container that has stopped without a successor. Its files show which sites are down.
    pub stopped_proxy: Option<&'a Service>,
    pub proxy_files: HashMap<&'a ServiceId, &'a ProxyFiles>,
    pub logged_hosts: &'a [LoggedHost],
    /// The services whose own logs have shown requests.
    pub http_servers: &'a [ServiceId],
    pub networks: HashMap<NetworkId, NetworkFacts>,
    /// The `container_name` values that a deploy drops, each with the name of its service.
    pub container_names: Vec<(&'a str, &'a str)>,
}

impl<'a> Topology<'a> {
    pub fn of(store: &'a Store) -> Self {
        let networks = store.networks().chain(store.unlisted.values());
        Self {
            services: store.services().collect(),
            standalone_proxies: store
                .standalone_proxies()
                .filter(|p| p.is_running())
                .map(|p| &p.service)
                .collect(),
            networks: networks.map(|network| (network.id.clone(), network.into())).collect(),
            container_names: Vec::new(),
            stopped_proxy: store.unreplaced_proxy().map(|proxy| &proxy.service),
            proxy_files: store.proxies.files.iter().collect(),
            logged_hosts: &store.proxies.logged_hosts,
            http_servers: &store.proxies.http_servers,
        }
    }

    /// Looks up a service or a running standalone proxy.
    fn service(&self, id: &ServiceId) -> Option<&'a Service> {
        self.services
            .iter()
            .chain(&self.standalone_proxies)
            .find(|service| service.id == *id)
            .copied()
    }

    /// Returns the networks of `service`, or `None` if one of them is unknown.
    fn networks_of(&self, service: &Service) -> Option<Vec<&NetworkFacts>> {
        service.networks.iter().map(|id| self.networks.get(id)).collect()
    }

    /// Returns the names of the Swarm networks that both services are attached to.
    pub fn shared_networks(&self, a: &Service, b: &Service) -> Option<Vec<&str>> {
        let a = self.networks_of(a)?;
        let b = self.networks_of(b)?;
        let shared = a.into_iter().filter(|network| network.is_swarm_scoped && b.contains(network));
        Some(shared.map(|network| &*network.name).collect())
    }

    pub fn uses_host_network(&self, service: &Service) -> bool {
        service.networks.iter().filter_map(|id| self.networks.get(id)).any(|n| n.is_host)
    }
}

/// A way for requests from outside to reach a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Route {
    /// The service that receives the requests.
    pub service: ServiceId,
    pub entrance: Entrance,
    /// The container port that receives the requests, if the route has one.
    pub target_port: Option<u32>,
    /// The faults in the specs, worst first. [`Store::route_faults`] adds those of the proxy.
    pub faults: Vec<Fault>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Entrance {
    Port(Port),
    Router(Box<Router>),
}

impl Route {
    pub fn router(&self) -> Option<&Router> {
        match &self.entrance {
            Entrance::Router(router) => Some(router),
            Entrance::Port(_) => None,
        }
    }

    /// Returns the host and path, such as `shop.example/api`, or the port, such as `:8080`.
    pub fn address(&self) -> String {
        match &self.entrance {
            Entrance::Router(router) => router.address(),
            Entrance::Port(port) if &*port.protocol == "tcp" => format!(":{}", port.published),
            Entrance::Port(port) => format!(":{}/{}", port.published, port.protocol),
        }
    }

    /// Returns true if the route is neither a published port nor in Traefik's labels. Its faults
    /// are then only advice until its site is seen to fail.
    pub fn is_discovered(&self) -> bool {
        self.router().is_some_and(|router| router.source != RouteSource::Labels)
    }

    /// Returns true if the service's labels turn the router off.
    pub fn is_disabled(&self) -> bool {
        self.faults.iter().any(|fault| fault.kind == FaultKind::Disabled)
    }

    /// Returns true if the specs prove that all requests fail.
    pub fn is_down(&self) -> bool {
        self.faults.iter().any(|fault| fault.effect == Effect::Down)
    }

    /// See [`Router::may_be_unused`].
    pub fn may_be_unused(&self) -> bool {
        self.router().is_some_and(|router| router.may_be_unused)
    }

    /// Returns the container port if it must accept TCP connections.
    pub fn tcp_port(&self) -> Option<u32> {
        self.target_port.filter(|_| match &self.entrance {
            Entrance::Port(port) => &*port.protocol == "tcp",
            Entrance::Router(router) => router.protocol != Protocol::Udp && !router.only_redirects,
        })
    }
}

/// A host name in a service's spec that belongs to other services.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Dependency {
    pub client: ServiceId,
    pub reference: HostReference,
    /// The services that the name resolves to, or the one that it is meant for.
    pub servers: Vec<ServiceId>,
    pub fault: Option<Fault>,
}

/// The routes and dependencies of a cluster.
#[derive(Clone, Debug, Default)]
pub struct Wiring {
    routes: Vec<Route>,
    dependencies: Vec<Dependency>,
    sites: Vec<Site>,
    /// The indexes of the routes that lead to or through each service.
    routes_by_service: HashMap<ServiceId, Vec<usize>>,
    /// The indexes of the dependencies in which each service is the client or a server.
    dependencies_by_service: HashMap<ServiceId, Vec<usize>>,
}

impl Wiring {
    pub fn new(topology: &Topology<'_>) -> Self {
        let mut services = topology.services.clone();
        services.retain(|service| !service.is_unreadable && !service.is_one_off());
        services.sort_unstable_by(|a, b| (&a.name, &a.id).cmp(&(&b.name, &b.id)));
        let mut routes = traefik::routes(topology, &services);
        hosts::add_routes(topology, &services, &mut routes);
        routes.shared_sort_by_cached_key(Route::address);
        let first_port = routes.len();
        for service in &services {
            routes.extend(service.ports.iter().filter(|port| port.published > 0).map(|port| {
                Route {
                    service: service.id.clone(),
                    entrance: Entrance::Port(port.clone()),
                    target_port: Some(port.target),
                    faults: Vec::new(),
                }
            }));
        }
        routes[first_port..].shared_sort_by_key(|route| match &route.entrance {
            Entrance::Port(port) => port.published,
            Entrance::Router(_) => 0,
        });
        let dependencies = names::dependencies(topology, &services, &routes);
        let sites = sites::sites(topology, &routes);
        let mut wiring = Self { routes, dependencies, sites, ..Self::default() };
        for (index, route) in wiring.routes.iter().enumerate() {
            let proxy = route.router().and_then(|router| router.proxy.as_ref());
            for id in [&route.service].into_iter().chain(proxy.filter(|id| **id != route.service)) {
                wiring.routes_by_service.entry_ref(id).or_default().push(index);
            }
        }
        for (index, dependency) in wiring.dependencies.iter().enumerate() {
            for id in dependency.servers.iter().chain([&dependency.client]) {
                wiring.dependencies_by_service.entry_ref(id).or_default().push(index);
            }
        }
        wiring
    }

    /// Returns the routers sorted by address, followed by the published ports.
    pub fn routes(&self) -> &[Route] {
        &self.routes
    }

    /// Returns the sites, sorted by address.
    pub fn sites(&self) -> &[Site] {
        &self.sites
    }

    pub fn site(&self, address: &str) -> Option<&Site> {
        self.sites.get(self.sites.binary_search_by_key(&address, |site| &site.address).ok()?)
    }

    pub fn route_of(&self, site: &Site) -> Option<&Route> {
        self.routes.get(site.route)
    }

    /// Returns the sites whose requests take `route`.
    pub fn sites_of<'w>(&'w self, route: &'w Route) -> impl Iterator<Item = &'w Site> {
        self.sites.iter().filter(move |site| match &route.entrance {
            Entrance::Router(router) => {
                site.service == route.service
                    && router.hosts().iter().any(|host| {
                        site.address.eq_ignore_ascii_case(&format!(
                            "{host}{}",
                            router.path().unwrap_or_default()
                        ))
                    })
            }
            Entrance::Port(_) if site.is_log_only => self.route_of(site) == Some(route),
            Entrance::Port(port) => {
                site.service == route.service
                    && site
                        .entry
                        .as_ref()
                        .is_some_and(|entry| entry.front == route.service && entry.port == *port)
            }
        })
    }

    pub fn dependencies(&self) -> &[Dependency] {
        &self.dependencies
    }

    /// Returns the routes whose requests `service` receives.
    pub fn routes_to<'w>(&'w self, service: &'w ServiceId) -> impl Iterator<Item = &'w Route> {
        self.routes_involving(service).filter(move |route| route.service == *service)
    }

    /// Returns the routes that lead to or through `service`.
    pub fn routes_involving(&self, service: &ServiceId) -> impl Iterator<Item = &Route> + use<'_> {
        let indexes = self.routes_by_service.get(service).into_iter().flatten();
        indexes.map(|index| &self.routes[*index])
    }

    fn dependencies_involving(
        &self,
        id: &ServiceId,
    ) -> impl Iterator<Item = &Dependency> + use<'_> {
        let indexes = self.dependencies_by_service.get(id).into_iter().flatten();
        indexes.map(|index| &self.dependencies[*index])
    }

    pub fn dependencies_of<'w>(
        &'w self,
        client: &'w ServiceId,
    ) -> impl Iterator<Item = &'w Dependency> {
        self.dependencies_involving(client).filter(move |d| d.client == *client)
    }

    /// Returns the dependencies whose connections arrive at `server`.
    pub fn clients_of<'w>(&'w self, server: &'w ServiceId) -> impl Iterator<Item = &'w Dependency> {
        self.dependencies_involving(server).filter(move |d| d.client != *server && d.connects())
    }
}

impl Dependency {
    /// Returns true if the name resolves for the client, although possibly to the wrong service.
    pub fn connects(&self) -> bool {
        self.fault.as_ref().is_none_or(|fault| fault.stage() != FaultStage::Network)
    }
}

/// The sites and clients that fail while some services are down.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Affected {
    /// The addresses of the routers that lead to or through the services or their clients.
    pub sites: Vec<String>,
    /// The names of the services that connect to them directly.
    pub clients: Vec<String>,
}

impl fmt::Display for Affected {
    /// Formats a phrase such as `the site shop.example and the clients shop_api, shop_worker`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let part = |noun: &str, names: &[String]| {
            let plural = if names.len() > 1 { "s" } else { "" };
            let list = name_list(names.iter().map(String::as_str));
            (!names.is_empty()).then(|| format!("the {noun}{plural} {list}"))
        };
        let parts = [part("site", &self.sites), part("client", &self.clients)];
        f.write_str(&parts.into_iter().flatten().collect::<Vec<_>>().join(" and "))
    }
}

impl Service {
    /// Returns true if the service publishes a port through the routing mesh.
    pub fn uses_mesh(&self) -> bool {
        self.ports.iter().any(|port| port.mode != PublishMode::Host)
    }

    /// Returns false if the service is stopped or scaled to 0.
    pub fn wants_tasks(&self) -> bool {
        self.mode != Mode::Replicated(0) && !self.is_stopped()
    }

    /// Returns true if other tasks can know this service as `host`.
    pub fn has_name(&self, host: &str) -> bool {
        let aliases = self.aliases.iter().map(|(_, alias)| alias);
        aliases
            .chain(&self.wiring.hostname)
            .chain([&self.name])
            .any(|n| n.eq_ignore_ascii_case(host))
    }

    /// Returns true if the service's labels define a Traefik router or service.
    pub fn has_router_labels(&self) -> bool {
        traefik::has_routes(&self.labels)
    }
}

impl Store {
    /// Returns the routes and dependencies. They are cached until a spec or a network changes.
    pub fn wiring(&self) -> &Wiring {
        self.wiring.get_or_init(|| Wiring::new(&Topology::of(self)))
    }

    /// Returns the faults of a Traefik service on the nodes that it runs on now.
    pub fn proxy_faults(&self, service: &Service) -> Vec<Fault> {
        let Some(proxy) = &service.wiring.proxy else { return Vec::new() };
        let tasks = self.tasks_of(&service.id).filter(|task| self.is_serving(task));
        let nodes: Vec<&Node> = tasks.filter_map(|task| self.node(task.node.as_ref()?)).collect();
        proxy.faults(service, &nodes, self.info())
    }

    /// Returns the faults of `route` and of its proxy, worst first.
    pub fn route_faults(&self, route: &Route) -> Vec<Fault> {
        // A proxy that can't list services still serves the routes in its files.
        let router = route.router().filter(|_| !route.is_discovered());
        let proxy = router.and_then(|router| self.service(router.proxy.as_ref()?));
        let mut faults = proxy.map(|proxy| self.proxy_faults(proxy)).unwrap_or_default();
        faults.extend(route.faults.iter().cloned());
        faults.shared_sort_by_key(|fault| std::cmp::Reverse(fault.effect));
        faults
    }

    /// Returns what fails while the services in `down` have no tasks, or `None` if nothing does.
    pub fn affected_by<'a>(
        &'a self,
        down: impl IntoIterator<Item = &'a ServiceId>,
    ) -> Option<Affected> {
        let wiring = self.wiring();
        let mut queue: Vec<&ServiceId> = down.into_iter().collect();
        let down: HashSet<&ServiceId> = queue.iter().copied().collect();
        let mut visited = down.clone();
        let mut sites = BTreeSet::new();
        let mut clients = BTreeSet::new();
        while let Some(id) = queue.pop() {
            // A proxy that loses a dependency, such as a tracing backend, still serves other sites.
            let is_affected = |route: &&Route| route.service == *id || down.contains(id);
            let is_shared = |route: &Route| {
                route.service == *id && route.faults.iter().any(Fault::is_shared_route)
            };
            let routes = wiring
                .routes_involving(id)
                .filter(is_affected)
                .filter(|r| !is_shared(r) && !r.may_be_unused());
            sites.extend(routes.filter_map(Route::router).map(Router::address));
            for dependency in wiring.clients_of(id) {
                let client = self.service(&dependency.client);
                let Some(client) = client.filter(|c| c.wants_tasks() && !down.contains(&c.id))
                else {
                    continue;
                };
                if down.contains(id) {
                    clients.insert(client.name.to_string());
                }
                if visited.insert(&client.id) {
                    queue.push(&client.id);
                }
            }
        }
        let sites = Vec::from_iter(sites);
        let clients = Vec::from_iter(clients);
        (!sites.is_empty() || !clients.is_empty()).then_some(Affected { sites, clients })
    }
}
