//! Traces a request from a published port through Traefik's router to a task.

mod proxy_log;
mod response;

use std::{cmp::Reverse, collections::BTreeSet};

use skep_base::{sort::SharedSort, text::name_list};
use skep_cluster::{
    Node, Port, PublishMode, Service, Store,
    wiring::{
        Effect, Entrance, EntryPoint, Fault, FaultKind, Protocol, Proxy, Request, Route, Router,
        RuleError, SocketCheck, Topology,
    },
};

pub use self::response::Exchange;
use super::{Step, StepKind, StepState, TargetUrl};

/// The maximum number of hosts that are listed if none matches.
const MAX_HOSTS: usize = 12;

/// The node and the port that the request is sent to.
#[derive(Clone, Copy, Debug)]
pub struct Destination<'s> {
    pub node: &'s Node,
    pub port: u16,
}

/// The steps of a request from outside.
#[derive(Debug)]
pub struct UrlTrace<'s> {
    store: &'s Store,
    url: &'s TargetUrl,
    steps: Vec<Step>,
    /// Steps that have failed only if the response shows that they did.
    suspects: Vec<Step>,
    /// The service that receives the request first.
    front: Option<&'s Service>,
    destination: Option<Destination<'s>>,
    route: Option<&'s Route>,
    /// True if a middleware may respond instead of the service.
    has_middlewares: bool,
    /// True if the request enters through the routing mesh.
    uses_mesh: bool,
    /// True if one successful response does not disprove a failed step.
    may_succeed_wrongly: bool,
    exchange: Option<Exchange>,
    /// An error of the proxy that probably explains the response, but may be outdated.
    lead: Option<String>,
}

impl<'s> UrlTrace<'s> {
    /// Checks everything that the store can show.
    pub fn new(store: &'s Store, url: &'s TargetUrl) -> Self {
        let mut trace = Self {
            store,
            url,
            steps: Vec::new(),
            suspects: Vec::new(),
            front: None,
            destination: None,
            route: None,
            has_middlewares: false,
            uses_mesh: false,
            may_succeed_wrongly: false,
            exchange: None,
            lead: None,
        };
        let request = Request { host: &url.host, path: url.path() };
        let routes = store.wiring().routes().iter();
        let mut routers: Vec<_> =
            routes.filter_map(|route| Some((route, route.router()?))).collect();
        routers.retain(|(_, router)| {
            (router.protocol == Protocol::Http || router.protocol == Protocol::Tcp && url.is_https)
                && router.matches(request).unwrap_or(!router.may_be_unused)
        });
        routers.shared_sort_by_key(|(_, r)| Reverse((r.matches(request).is_some(), r.priority)));
        if routers
            .iter()
            .any(|(_, router)| router.matches(request).is_some() && serves_own_site(router))
        {
            routers.retain(|(_, router)| router.matches(request).is_some());
        }
        trace.enter(&routers);
        if let Some(service) = trace.backend().filter(|s| trace.front.is_none_or(|f| f.id != s.id))
        {
            trace.steps.push(Step::tasks(StepKind::Tasks, service, store));
        }
        trace
    }

    fn note(&mut self, kind: StepKind, state: StepState, text: String) {
        self.steps.push(Step::new(kind, state, text));
    }

    /// Finds the service that receives the request, and follows the request into it.
    fn enter(&mut self, routers: &[(&'s Route, &'s Router)]) {
        let store = self.store;
        let number = u32::from(self.url.port());
        let published = store.wiring().routes().iter().filter_map(|route| match &route.entrance {
            Entrance::Port(port) if &*port.protocol == "tcp" => {
                Some((Some(route), store.service(&route.service)?, port))
            }
            _ => None,
        });
        let router = routers.first().map(|(_, router)| *router);
        let proxy = routers.first().and_then(|(route, _)| {
            store.stopped_proxy_of(route).map(|stopped| &stopped.service).or(store.proxy_of(route))
        });
        let published = published.chain(
            standalone_ports(store, proxy).into_iter().map(|(service, port)| (None, service, port)),
        );
        let on_port = published.clone().filter(|(.., port)| port.published == number);
        let is_proxy = |service: &Service| proxy.is_some_and(|proxy| proxy.id == service.id);
        if let Some((route, front, port)) =
            on_port.min_by_key(|(_, s, _)| (!is_proxy(s), !s.wants_tasks()))
        {
            self.note(
                StepKind::Entry,
                StepState::Ok,
                format!("{} publishes port {number}", front.name),
            );
            self.arrive(front, port, routers);
            if front.wiring.proxy.is_none() {
                self.route = route;
                if is_proxy(front) {
                    self.route = routers.first().map(|(route, _)| *route);
                    self.has_middlewares = true;
                } else if let Some(router) = router {
                    let text = format!(
                        "the request goes to {}, not to router {}",
                        front.name, router.name
                    );
                    self.note(StepKind::Router, StepState::NotTested, text);
                }
            }
            return;
        }
        let Some((router, proxy)) = router.zip(proxy) else {
            self.route = routers.first().map(|(route, _)| *route);
            return match router {
                _ if self.enter_container() => {}
                None if store.wiring().routes().iter().all(|route| route.router().is_none()) => {
                    self.steps.push(self.unpublished_port());
                }
                None => self.steps.push(self.no_route()),
                Some(_) => {
                    let text = format!(
                        "no service publishes port {number}, and skep has found no Traefik"
                    );
                    self.note(StepKind::Entry, StepState::NotTested, text);
                }
            };
        };
        if Topology::of(store).uses_host_network(proxy) {
            self.note(
                StepKind::Entry,
                StepState::Ok,
                format!("{} uses the host network", proxy.name),
            );
            let port = Port {
                protocol: "tcp".into(),
                target: number,
                published: number,
                mode: PublishMode::Host,
            };
            return self.arrive(proxy, &port, routers);
        }
        // A load balancer in front of the Swarm may forward the standard port to another one.
        let entry_points =
            proxy.wiring.proxy.as_ref().and_then(Proxy::entry_points).unwrap_or_default();
        let serves = |port: &Port| {
            let mut here = entry_points.iter().filter(|entry| entry.port == Some(port.target));
            let is_other_scheme = matches!(port.published, 80 | 443);
            port.target == number
                || !is_other_scheme
                    && here.any(|entry| router.uses(entry) && router.has_tls == self.url.is_https)
        };
        let mut others = published.filter(|(_, service, port)| is_proxy(service) && serves(port));
        let text = format!("no service publishes port {number}");
        match others.next() {
            Some((.., port)) if self.url.explicit_port.is_none() => {
                let text =
                    format!("{text}, so skep used port {} of {}", port.published, proxy.name);
                self.note(StepKind::Entry, StepState::NotTested, text);
                self.arrive(proxy, port, routers);
            }
            other => {
                let fix = match other {
                    Some((.., port)) => format!("{} is on port {}.", proxy.name, port.published),
                    None => format!(
                        "Publish it on {}, unless a tunnel delivers the requests.",
                        proxy.name
                    ),
                };
                self.steps.push(Step::failed(StepKind::Entry, text, fix));
            }
        }
    }

    /// Sends the request to a standalone container that publishes the port. Returns false if there
    /// is none.
    fn enter_container(&mut self) -> bool {
        let port = self.url.port();
        let publisher = self.store.hosts().find_map(|(node, host)| {
            let mut standalone = host.contents()?.containers.iter().filter(|c| c.task.is_none());
            Some((node, standalone.find(|c| c.ports.iter().any(|p| p.published == Some(port)))?))
        });
        let Some((node, container)) = publisher else { return false };
        let text =
            format!("the container {} on {} publishes port {port}", container.name, node.hostname);
        self.note(StepKind::Entry, StepState::Ok, text);
        self.destination = Some(Destination { node, port });
        self.route = None;
        true
    }

    /// Returns the step for a port that nothing is known to publish, on a Swarm without routers.
    fn unpublished_port(&self) -> Step {
        let store = self.store;
        let port = self.url.port();
        let published = store.wiring().routes().iter().filter_map(|route| {
            Some(format!("{}{}", store.service(&route.service)?.name, route.address()))
        });
        let published = Vec::from_iter(published);
        let fix = if published.is_empty() {
            String::new()
        } else {
            format!("These are published: {}.", name_list(published.iter().map(|p| &**p)))
        };
        Step::failed(StepKind::Entry, format!("no service publishes port {port}"), fix)
    }

    /// Follows the request from `port` into `front`.
    fn arrive(&mut self, front: &'s Service, port: &Port, routers: &[(&'s Route, &'s Router)]) {
        let store = self.store;
        let container = store.standalone_proxy(&front.id);
        let kind = if front.wiring.proxy.is_some() { StepKind::Proxy } else { StepKind::Tasks };
        self.steps.push(match container {
            Some(container) => Step::standalone_proxy(container, store),
            None => Step::tasks(kind, front, store),
        });
        // The request is sent even to a stopped container's port, which another proxy
        // may have taken.
        let node =
            store.entry_node(&front.id, port).filter(|_| container.is_some() || !self.has_failed());
        let number = u16::try_from(port.published).ok();
        self.destination = node.zip(number).map(|(node, port)| Destination { node, port });
        self.front = Some(front);
        self.uses_mesh = port.mode != PublishMode::Host;
        if self.has_failed() {
            return;
        }
        let Some(proxy) = &front.wiring.proxy else { return };
        let entry_points = proxy.entry_points();
        let entry = entry_points.iter().flatten().find(|entry| entry.port == Some(port.target));
        if entry.is_none() && entry_points.is_some() {
            let text =
                format!("{} has no entry point on the target port {}", front.name, port.target);
            self.steps.push(Step::failed(
                StepKind::Entry,
                text,
                "Correct the port or the entry point's address.",
            ));
        } else if self.url.is_https || entry.is_none_or(|entry| entry.https_redirect.is_none()) {
            self.choose_router((front, proxy), entry, routers);
        }
    }

    /// Finds the router that is meant to serve a request to `entry`, and adds its faults.
    fn choose_router(
        &mut self,
        (front, proxy): (&Service, &Proxy),
        entry: Option<&EntryPoint>,
        routers: &[(&'s Route, &'s Router)],
    ) {
        let is_https = self.url.is_https;
        let obstacle = |router: &Router| {
            let has_tls = router.has_tls || entry.map_or(is_https, |entry| entry.has_tls);
            if router.proxy.as_ref() != Some(&front.id) {
                Some(("belongs to another proxy".to_owned(), "Use that proxy's port.".to_owned()))
            } else if let Some(entry) = entry.filter(|entry| !router.uses(entry)) {
                let fix = "Add it to the router's entrypoints, or use another scheme or port.";
                Some((format!("does not use the entry point {}", entry.name), fix.to_owned()))
            } else if has_tls != is_https {
                let (scheme, value) = if is_https { ("HTTP", "set") } else { ("HTTPS", "remove") };
                Some((
                    format!("serves only {scheme}"),
                    format!("Use {scheme}, or {value} its tls label."),
                ))
            } else {
                None
            }
        };
        let mut usable = routers.iter().filter(|(_, router)| obstacle(router).is_none());
        let intended = routers.iter().find(|(_, router)| serves_own_site(router));
        let Some(&(route, router)) = usable.next().or(intended) else {
            return self.add_missing_router((front, proxy), entry.filter(|_| !routers.is_empty()));
        };
        self.route = Some(route);
        self.has_middlewares = router.has_middlewares || entry.is_some_and(|e| e.has_middlewares);
        self.add_faults(self.store.route_faults(route));
        self.may_succeed_wrongly |= usable.any(|(other, _)| other.service != route.service);
        if self.has_failed() {
            return;
        }
        if let Some((text, fix)) = obstacle(router) {
            self.route = None;
            return self.suspects.push(Step::failed(
                StepKind::Router,
                format!("router {} {text}", router.name),
                fix,
            ));
        }
        let service = self.backend().map_or("", |service| &service.name);
        self.note(
            StepKind::Router,
            StepState::Ok,
            format!("router {} leads to {service}", router.name),
        );
    }

    /// Reports that no router matches. `entry` is set if some router matches on
    /// another entry point.
    fn add_missing_router(
        &mut self,
        (front, proxy): (&Service, &Proxy),
        entry: Option<&EntryPoint>,
    ) {
        self.add_faults(self.store.proxy_faults(front));
        let mut step = self.no_route();
        step.text.extend(entry.map(|entry| format!(" on the entry point {}", entry.name)));
        if proxy.may_have_other_routers() {
            step.state = StepState::NotTested;
        }
        self.steps.push(step);
        // A rule that has lost its host to an unset variable may be meant for this one.
        let faults = self.store.wiring().routes().iter().flat_map(|route| &route.faults);
        let empty = faults.filter(|fault| {
            matches!(
                fault.kind,
                FaultKind::InvalidRule { error: RuleError::EmptyArgument("Host"), .. }
            )
        });
        self.suspects.extend(
            empty
                .take(MAX_HOSTS)
                .map(|fault| Step { state: StepState::Warning, ..Step::from_fault(fault) }),
        );
    }

    fn add_faults(&mut self, faults: Vec<Fault>) {
        for fault in faults {
            let step = Step::from_fault(&fault);
            match (fault.effect, &fault.kind) {
                (_, FaultKind::UnknownResolver { .. }) => {
                    let list =
                        if fault.is_certain() { &mut self.steps } else { &mut self.suspects };
                    list.push(Step {
                        kind: StepKind::Certificate,
                        state: StepState::Warning,
                        ..step
                    });
                }
                (Effect::Uncertain, FaultKind::Disabled | FaultKind::Excluded { .. }) => {
                    self.suspects.push(step);
                }
                (Effect::Uncertain, _) => {
                    let text = format!("the likely cause is that {}", step.text);
                    self.suspects.push(Step { text, ..step });
                }
                (effect, _) => {
                    self.may_succeed_wrongly |= effect == Effect::Degraded;
                    self.steps.push(step);
                }
            }
        }
    }

    /// Returns the step for a URL that no router matches.
    fn no_route(&self) -> Step {
        let routers = self.store.wiring().routes().iter().filter_map(Route::router);
        let has_routers = self.store.wiring().routes().iter().any(|route| route.router().is_some());
        let mut sites = BTreeSet::new();
        for router in routers.filter(|router| !router.only_redirects) {
            let path = router.path().unwrap_or_default();
            sites.extend(
                router
                    .hosts()
                    .into_iter()
                    .map(|host| (host != self.url.host, format!("{host}{path}"))),
            );
        }
        let mut listed: Vec<String> =
            sites.iter().take(MAX_HOSTS).map(|(_, site)| site.clone()).collect();
        listed.extend(
            (sites.len() > MAX_HOSTS).then(|| format!("and {} more", sites.len() - MAX_HOSTS)),
        );
        let fix = if !listed.is_empty() {
            format!("These exist: {}.", listed.join(", "))
        } else if has_routers {
            "skep routes lists the routers and the published ports.".into()
        } else {
            "No service has a Traefik router. skep routes lists the published ports.".into()
        };
        let text = format!("no known router matches {}{}", self.url.host, self.url.path());
        Step::failed(StepKind::Router, text, fix)
    }

    fn has_failed(&self) -> bool {
        self.steps.iter().any(Step::has_failed)
    }

    /// Returns the service that is meant to respond.
    pub fn backend(&self) -> Option<&'s Service> {
        self.store.service(&self.route?.service)
    }

    /// Returns the services that the request passes through.
    pub fn services(&self) -> impl Iterator<Item = &'s Service> + use<'s> {
        let router = self.store.wiring().routes().iter().find(|route| {
            route.router().is_some_and(|router| {
                router.matches(Request { host: &self.url.host, path: self.url.path() })
                    == Some(true)
                    && serves_own_site(router)
            })
        });
        // A trace that fails at the proxy has not chosen a route.
        self.backend()
            .or(router.and_then(|route| self.store.service(&route.service)))
            .into_iter()
            .chain(self.front)
    }

    /// Adds the sockets of the [`Self::backend`].
    pub fn add_sockets(&mut self, check: &SocketCheck) {
        if let (Some(route), Some(service)) = (self.route, self.backend())
            && let Some(port) = route.tcp_port()
        {
            // This request shows that the router is in use, even if it is a default one.
            let fault = check.route_fault(route).or_else(|| check.fault_on(port));
            self.steps.push(Step::socket(service, port, check, fault));
        }
    }

    pub fn destination(&self) -> Option<Destination<'s>> {
        self.destination
    }
}

/// Returns false for a redirect or a fallback, which is on another entry point on purpose.
fn serves_own_site(router: &Router) -> bool {
    !router.only_redirects && !router.is_catch_all()
}

/// Returns the TCP ports of the standalone proxies that run, and of the `expected` one.
fn standalone_ports<'s>(
    store: &'s Store,
    expected: Option<&Service>,
) -> Vec<(&'s Service, &'s Port)> {
    let proxies = store
        .standalone_proxies()
        .filter(|proxy| proxy.is_running() || expected.is_some_and(|s| s.id == proxy.service.id));
    let ports =
        proxies.flat_map(|proxy| proxy.service.ports.iter().map(|port| (&proxy.service, port)));
    ports.filter(|(_, port)| &*port.protocol == "tcp").collect()
}
