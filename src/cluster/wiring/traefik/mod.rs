//! Derives routes from Traefik's labels, as the Swarm provider of Traefik 2 and 3 does.
//!
//! A fault is certain only if the specs prove it. A proxy on an unread node, a static file and the
//! objects of other providers are invisible here, and so they never cause a warning.

mod backend;
mod expression;
mod labels;
mod proxy;
mod router;
mod shadowing;

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use hashbrown::HashMap;

pub(super) use self::labels::is_label;
use self::{
    backend::{Backend, ProxyService},
    expression::Expression,
    labels::{Kind, Labels, Object, PORT},
};
pub use self::{
    labels::Protocol,
    proxy::{EntryPoint, Proxy},
    router::{Request, Router},
};
use super::{Effect, Entrance, Fault, FaultKind, Route, Topology};
use crate::{cluster::Service, order::Order};

/// Returns true if the labels define a router or a service, and don't turn Traefik off.
pub(super) fn has_routes(labels: &[(Arc<str>, Arc<str>)]) -> bool {
    let labels = Labels::decode(labels);
    labels.enable != Some(false) && labels.objects.iter().any(|o| o.kind != Kind::Middleware)
}

/// Returns a route for each router in the labels of `services`.
pub(super) fn routes(topology: &Topology<'_>, services: &[&Service]) -> Vec<Route> {
    let proxies = services
        .iter()
        .chain(&topology.standalone_proxies)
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
            let key = (object.protocol, object.kind, object.name.to_ascii_lowercase());
            definitions.entry(key).or_default().push((backend, object));
        }
    }
    let is_complete = topology.services.iter().all(|service| !service.is_unreadable);
    let has_one_proxy = proxies.len() == 1;
    let configuration = Configuration { topology, definitions, is_complete, has_one_proxy };
    let mut routes = Vec::new();
    for backend in &backends {
        let routers = backend.labels.objects.iter().filter(|object| object.kind == Kind::Router);
        routes.extend(routers.map(|router| (backend, configuration.route(backend, router))));
    }
    shadowing::add_faults(&mut routes);
    for (_, route) in &mut routes {
        route.faults.order_by_key(|fault| Reverse(fault.effect));
    }
    routes.into_iter().map(|(_, route)| route).collect()
}

/// An object in the labels of a service.
type Definition<'a> = (&'a Backend<'a>, &'a Object);

/// The objects of all services, whose names share one namespace in Traefik.
struct Configuration<'a> {
    topology: &'a Topology<'a>,
    /// The definitions of each lowercase name.
    definitions: HashMap<(Protocol, Kind, String), Vec<Definition<'a>>>,
    /// False if a service is unreadable, so that a missing name proves nothing.
    is_complete: bool,
    has_one_proxy: bool,
}

impl<'a> Configuration<'a> {
    fn route(&self, backend: &'a Backend<'a>, object: &'a Object) -> Route {
        let mut router = Router::new(object, None);
        let has_entry_point = |(_, proxy): &&ProxyService<'_>| {
            proxy.entry_points().is_none_or(|all| all.iter().any(|entry| router.uses(entry)))
        };
        let proxy = backend.proxies.iter().find(has_entry_point).or(backend.proxies.first());
        router.proxy = proxy.map(|(service, _)| service.id.clone());

        if let Some(entry_points) = proxy.and_then(|(_, proxy)| proxy.entry_points()) {
            let mut used = entry_points.iter().filter(|entry| router.uses(entry)).peekable();
            router.has_tls |= used.peek().is_some() && used.all(|entry| entry.has_tls);
        }

        let mut own = backend.labels.of_kind(object.protocol, Kind::Service);
        let mut target = match object.option("service") {
            Some(name) => own.find(|service| service.name.eq_ignore_ascii_case(name)),
            None => own.next().filter(|_| own.next().is_none()),
        }
        .map(|service| (backend, service));
        let mut faults = Vec::from_iter(backend.ignored.clone());
        if let Some(&proxy) = proxy.filter(|_| !faults.iter().any(Fault::is_certain)) {
            let mut check = RouterCheck { configuration: self, backend, object, proxy, faults };
            check.settings(&router);
            target = check.references(target);
            router.only_redirects = check.only_redirects(&router);
            faults = check.faults;
        }

        Route {
            service: target.map_or(backend, |(owner, _)| owner).service.id.clone(),
            entrance: Entrance::Router(router.into()),
            target_port: target.and_then(|(_, service)| service.option(PORT)?.parse().ok()),
            faults,
        }
    }
}

/// Collects the faults of one router.
struct RouterCheck<'c, 'a> {
    configuration: &'c Configuration<'a>,
    backend: &'a Backend<'a>,
    object: &'a Object,
    proxy: ProxyService<'a>,
    faults: Vec<Fault>,
}

impl<'a> RouterCheck<'_, 'a> {
    fn add(&mut self, kind: FaultKind, effect: Effect) {
        self.faults.push(self.backend.fault(kind, effect));
    }

    /// Checks the rule, the entry points and the certificate resolver.
    fn settings(&mut self, router: &Router) {
        let (object, proxy) = (self.object, self.proxy.1);
        let syntax = object.option("rulesyntax").or(proxy.flag("core.defaultrulesyntax"));
        let takes_one_argument = proxy.is_at_least(&[3]) == Some(true)
            && proxy.is_configured_by_flags()
            && syntax != Some("v2");
        let is_valid = |rule: Expression| {
            let calls = rule.calls(&["host", "path", "pathprefix"]);
            !takes_one_argument || calls.iter().all(|arguments| arguments.len() == 1)
        };
        if object.option("rule").is_some_and(|rule| !Expression::parse(rule).is_some_and(is_valid))
        {
            self.add(FaultKind::InvalidRule { router: router.name.clone() }, Effect::Down);
        }
        if let Some(known) = proxy.entry_points()
            && let Some(name) = router.entry_points.first()
            && !known.iter().any(|entry| router.uses(entry))
        {
            let known = known.into_iter().map(|entry| entry.name).filter(|name| name != "traefik");
            let kind = FaultKind::UnknownEntryPoint { name: name.clone(), known: known.collect() };
            self.add(kind, Effect::Down);
        }
        if let Some(name) = object.option("tls.certresolver")
            && proxy.has_section(&format!("certificatesresolvers.{}", name.to_ascii_lowercase()))
                == Some(false)
        {
            self.add(FaultKind::UnknownResolver { name: name.to_owned() }, Effect::Degraded);
        }
    }

    /// Checks the names that the router defines and uses. Returns the Traefik service that it leads
    /// to, which is `own` if the router's own labels define it.
    fn references(&mut self, own: Option<Definition<'a>>) -> Option<Definition<'a>> {
        let (backend, object) = (self.backend, self.object);
        let is_deleted = self.check_conflict((backend, object));
        for name in object.list("middlewares") {
            if let Some(middleware) = self.look_up(Kind::Middleware, name) {
                self.check_conflict(middleware);
            }
        }
        let target = match (own, object.option("service")) {
            (None, Some(name)) => self.look_up(Kind::Service, name)?,
            (None, None) if backend.labels.of_kind(object.protocol, Kind::Service).count() > 1 => {
                self.add(FaultKind::NoServiceChosen { router: object.name.clone() }, Effect::Down);
                return None;
            }
            _ => own?,
        };
        let (owner, service) = target;
        if !self.check_conflict(target) && !is_deleted {
            // Services of one stack that also share the router are balanced on purpose, as in a
            // canary release.
            let mut routers = self.rivals((backend, object));
            routers.retain(|(other, _)| other.service.stack == backend.service.stack);
            let mut merged = self.rivals(target);
            merged
                .retain(|(other, _)| routers.iter().all(|(b, _)| b.service.id != other.service.id));
            if !merged.is_empty() && own.is_some() {
                let kind =
                    FaultKind::MergedService { name: service.name.clone(), others: names(&merged) };
                self.add(kind, Effect::Degraded);
            }
        }
        if service.option(PORT).is_some() {
            self.faults.extend(owner.network_fault(self.configuration.topology, self.proxy));
        }
        Some(target)
    }

    fn only_redirects(&self, router: &Router) -> bool {
        // The proxy has no application of its own to which a request could be passed on.
        let is_on_proxy = self.backend.service.id == self.proxy.0.id;
        // One of several entry points may add TLS, and its requests are not redirected.
        let is_plain = !router.has_tls && router.entry_points.len() == 1;
        let names =
            self.object.list("middlewares").into_iter().filter_map(|name| name.split('@').next());
        names.flat_map(|name| self.definitions(Kind::Middleware, name)).any(|(_, middleware)| {
            let is_to_https = middleware.option("redirectscheme.scheme") == Some("https");
            is_to_https && (is_plain || is_on_proxy)
                || is_on_proxy && middleware.option("redirectregex.regex").is_some()
        })
    }

    /// Returns the definitions of a name that this router's proxy reads.
    fn definitions(&self, kind: Kind, name: &str) -> impl Iterator<Item = Definition<'a>> {
        let key = (self.object.protocol, kind, name.to_ascii_lowercase());
        let all = self.configuration.definitions.get(&key).into_iter().flatten().copied();
        all.filter(|(backend, _)| backend.proxies.iter().any(|(p, _)| p.id == self.proxy.0.id))
    }

    /// Returns the object that the router refers to, and reports it if it can't exist.
    fn look_up(&mut self, kind: Kind, reference: &str) -> Option<Definition<'a>> {
        let proxy = self.proxy.1;
        let (name, provider) = reference.split_once('@').unwrap_or((reference, proxy.provider()));
        let found = self.definitions(kind, name).next();
        let is_missing = match provider {
            _ if provider == proxy.provider() => found.is_none() && self.configuration.is_complete,
            "docker" => proxy.reads_containers() == Some(false),
            "swarm" => proxy.is_at_least(&[3]) == Some(false),
            "file" => proxy.has_section("providers.file") == Some(false),
            _ => false,
        };
        if is_missing {
            let (router, name) = (self.object.name.clone(), reference.to_owned());
            self.add(FaultKind::UnknownObject { router, kind: kind.as_str(), name }, Effect::Down);
        }
        found.filter(|_| matches!(provider, "docker" | "swarm") && !is_missing)
    }

    /// Returns the definitions of the same name in other services that certainly share a proxy.
    fn rivals(&self, (owner, object): Definition<'a>) -> Vec<Definition<'a>> {
        // The static files of several proxies may split the services between them.
        let is_known = self.configuration.has_one_proxy || self.proxy.1.is_configured_by_flags();
        let is_rival = |(other, definition): &Definition<'_>| {
            other.service.id != owner.service.id
                && other.is_certain
                && definition.name == object.name
        };
        self.definitions(object.kind, &object.name).filter(|d| is_known && is_rival(d)).collect()
    }

    /// Reports an object that Traefik deletes because other services define it differently.
    fn check_conflict(&mut self, definition: Definition<'a>) -> bool {
        let mut rivals = self.rivals(definition);
        rivals.retain(|rival| settings(*rival) != settings(definition));
        if !rivals.is_empty() {
            let (owner, object) = definition;
            let (kind, name) = (object.kind.as_str(), object.name.clone());
            let kind = FaultKind::NameConflict { kind, name, others: names(&rivals) };
            let fault = self.backend.fault(kind, Effect::Down);
            self.faults.push(Fault { service_name: owner.service.name.clone(), ..fault });
        }
        !rivals.is_empty()
    }
}

fn names(definitions: &[Definition<'_>]) -> Vec<String> {
    definitions.iter().map(|(backend, _)| backend.service.name.to_string()).collect()
}

/// Returns the settings that Traefik compares, without those that only spell out a default.
fn settings<'a>((backend, object): Definition<'a>) -> BTreeMap<&'a str, &'a str> {
    let options = object.options.iter().map(|(key, value)| (key.as_str(), &**value));
    let mut settings: BTreeMap<&str, &str> = options.collect();
    let has_tls_options = settings.keys().any(|key| key.starts_with("tls."));
    settings.retain(|key, value| match (*key, labels::parse_bool(value)) {
        ("loadbalancer.passhostheader", Some(true)) | ("tls", Some(false)) => false,
        ("tls", _) => !has_tls_options,
        _ => !key.starts_with("loadbalancer.server."),
    });
    if object.kind == Kind::Router
        && let Some(service) = backend.labels.of_kind(object.protocol, Kind::Service).next()
    {
        settings.entry("service").or_insert(&service.name);
    }
    settings
}
