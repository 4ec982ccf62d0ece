//! Judges one router: its settings, and the services and middlewares that it refers to.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Configuration, Definition, LabelError, Protocol, Router,
    backend::{Backend, ProxyService},
    expression::matches_regex,
    labels::{self, Kind, Object, PORT},
    rule::{self, Syntax},
};
use crate::wiring::{Effect, Fault, FaultKind, MiddlewareError};

/// Collects the faults of one router.
pub(super) struct RouterCheck<'c, 'a> {
    pub configuration: &'c Configuration<'a>,
    pub backend: &'a Backend<'a>,
    pub object: &'a Object,
    pub proxy: ProxyService<'a>,
    pub faults: Vec<Fault>,
}

impl<'a> RouterCheck<'_, 'a> {
    fn add(&mut self, kind: FaultKind, effect: Effect) {
        self.faults.push(self.backend.fault(kind, effect));
    }

    /// Checks the rule, the entry points and the certificate resolver.
    pub fn settings(&mut self, router: &Router) {
        let object = self.object;
        let proxy = self.proxy.1;
        self.check_rule();
        if let Some(known) = proxy.entry_points()
            && let Some(name) = router.entry_points.first()
            && !known.iter().any(|entry| router.uses(entry))
        {
            let known = known.into_iter().map(|entry| entry.name).filter(|name| name != "traefik");
            let kind = FaultKind::UnknownEntryPoint { name: name.clone(), known: known.collect() };
            self.add(kind, Effect::Down);
        }
        if let Some(name) = object.option("tls.certresolver")
            && proxy.names_in("certificatesresolvers").is_some_and(|known| !known.contains(&name))
        {
            // Another provider, such as a file, may supply the certificate.
            let effect =
                if proxy.may_have_other_routers() { Effect::Uncertain } else { Effect::Degraded };
            self.add(FaultKind::UnknownResolver { name: name.to_owned() }, effect);
        }
    }

    fn check_rule(&mut self) {
        let object = self.object;
        let proxy = self.proxy.1;
        let text = match (object.protocol, object.option("rule")) {
            // A UDP router has no rule, and an HTTP router has a default rule that skep can't see.
            (Protocol::Udp, _) | (Protocol::Http, None) => return,
            (_, text) => text.unwrap_or_default(),
        };
        let has_tls = object.sections().contains("tls");
        let syntax = proxy.rule_syntax(object.option("rulesyntax"));
        let Err(error) = rule::check(text, object.protocol, has_tls, syntax.unwrap_or(Syntax::V3))
        else {
            return;
        };
        let fails_in_any_syntax =
            syntax.is_some() || rule::check(text, object.protocol, has_tls, Syntax::V2).is_err();
        let effect = Effect::down_if(fails_in_any_syntax && error.is_fatal());
        self.add(FaultKind::InvalidRule { router: object.name.clone(), error }, effect);
    }

    /// Checks the router's middlewares, including the members of chains.
    fn check_middlewares(&mut self) {
        let mut queue = self.object.list("middlewares");
        let mut visited = BTreeSet::new();
        while let Some(name) = queue.pop() {
            if !visited.insert(name) {
                continue;
            }
            let Some(definition @ (_, middleware)) = self.look_up(Kind::Middleware, name) else {
                continue;
            };
            self.check_conflict(definition);
            if let Some(error) = middleware_error(middleware) {
                self.add(
                    FaultKind::InvalidMiddleware { name: middleware.name.clone(), error },
                    Effect::Down,
                );
            }
            queue.extend(middleware.list("chain.middlewares"));
        }
    }

    /// Checks the names that the router defines and uses. Returns the Traefik service that it leads
    /// to, which is `own` if the router's own labels define it.
    pub fn references(&mut self, own: Option<Definition<'a>>) -> Option<Definition<'a>> {
        let backend = self.backend;
        let object = self.object;
        let is_deleted = self.check_conflict((backend, object));
        self.check_middlewares();
        // A TCP router may pass TLS through, and then doesn't use its options.
        if let Some(name) = object
            .option("tls.options")
            .filter(|name| *name != "default" && object.protocol == Protocol::Http)
        {
            self.look_up(Kind::TlsOptions, name);
        }
        let target = match (own, object.option("service")) {
            (None, Some(name)) => self.look_up(Kind::Service, name)?,
            (None, None) if backend.labels.has_ambiguous_service(object) => {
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
        if let Some(port) = service.option(PORT) {
            if object.protocol == Protocol::Http && !port.starts_with(|c: char| c.is_ascii_digit())
            {
                self.add(
                    FaultKind::InvalidLabel {
                        key: service.key(PORT),
                        error: LabelError::NotInteger,
                    },
                    Effect::Down,
                );
            }
            self.faults.extend(owner.network_fault(self.configuration.topology, self.proxy));
        }
        Some(target)
    }

    /// Returns the middlewares that the router names, without the members of chains.
    pub fn middlewares(&self) -> impl Iterator<Item = &'a Object> {
        let names =
            self.object.list("middlewares").into_iter().filter_map(|name| name.split('@').next());
        names.flat_map(|name| self.definitions(Kind::Middleware, name)).map(|(_, object)| object)
    }

    /// Returns true if a middleware is a plugin, or if one that skep can't see may be.
    pub fn may_use_plugin(&self, router: &Router) -> bool {
        let has_type = |kind| self.middlewares().any(|object| object.sections().contains(kind));
        let is_defined = |reference: &&str| {
            let name = reference.split('@').next().unwrap_or_default();
            !reference.ends_with("@file") && self.definitions(Kind::Middleware, name).count() > 0
        };
        let has_unseen = router.has_entry_middlewares
            || has_type("chain")
            || !self.object.list("middlewares").iter().all(is_defined);
        has_type("plugin") || has_unseen && self.proxy.1.may_have_plugins()
    }

    pub fn only_redirects(&self, router: &Router) -> bool {
        // The proxy has no application of its own to which a request could be passed on.
        let is_on_proxy = self.backend.service.id == self.proxy.0.id;
        // One of several entry points may add TLS, and its requests are not redirected.
        let is_plain = !router.has_tls && router.entry_points.len() == 1;
        self.middlewares().any(|middleware| {
            redirects_to_https(middleware) && (is_plain || is_on_proxy)
                || middleware.option("redirectregex.regex").is_some_and(|pattern| {
                    is_on_proxy
                        || matches_whole_site(pattern, "https", router)
                        || is_plain && matches_whole_site(pattern, "http", router)
                })
        })
    }

    /// Returns the definitions of a name that this router's proxy reads.
    fn definitions(&self, kind: Kind, name: &str) -> impl Iterator<Item = Definition<'a>> {
        let key = (self.object.protocol, kind, name.to_owned());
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
            "internal" => name == "api" && proxy.has_section("api") == Some(false),
            "file" => proxy.has_section("providers.file") == Some(false),
            _ => false,
        };
        let owner =
            if provider == proxy.provider() { self.stopped_owner(kind, name) } else { None };
        if is_missing && let Some(owner) = owner {
            let kind = FaultKind::StoppedOwner { kind: kind.as_str(), name: name.to_owned() };
            let Fault { kind, effect, .. } = self.backend.fault(kind, Effect::Down);
            self.faults.push(Fault::new(owner.service, kind, effect));
        } else if is_missing {
            let router = self.object.name.clone();
            let name = reference.to_owned();
            self.add(FaultKind::UnknownObject { router, kind: kind.as_str(), name }, Effect::Down);
        }
        found.filter(|_| matches!(provider, "docker" | "swarm") && !is_missing)
    }

    /// Returns another service whose labels would define the object if it had tasks.
    fn stopped_owner(&self, kind: Kind, name: &str) -> Option<&'a Backend<'a>> {
        self.configuration.stopped.iter().copied().find(|other| {
            let mut objects = other.labels.of_kind(self.object.protocol, kind);
            other.service.id != self.backend.service.id
                && other.proxies.iter().any(|(proxy, _)| proxy.id == self.proxy.0.id)
                && objects.any(|object| object.name == name)
        })
    }

    /// Returns the definitions of the same name in other services that certainly share a proxy.
    fn rivals(&self, (owner, object): Definition<'a>) -> Vec<Definition<'a>> {
        // Traefik drops a router with an ambiguous service before it compares the definitions.
        let is_dropped =
            |(backend, object): Definition<'_>| backend.labels.has_ambiguous_service(object);
        if is_dropped((owner, object)) {
            return Vec::new();
        }
        // The static files of several proxies may split the services between them.
        let is_known = self.configuration.has_one_proxy || self.proxy.1.is_configured_by_flags();
        let is_rival =
            |(other, _): &Definition<'_>| other.service.id != owner.service.id && other.is_certain;
        let definitions = self.definitions(object.kind, &object.name);
        definitions.filter(|d| is_known && is_rival(d) && !is_dropped(*d)).collect()
    }

    /// Reports an object that Traefik deletes because other services define it differently.
    fn check_conflict(&mut self, definition: Definition<'a>) -> bool {
        let mut rivals = self.rivals(definition);
        rivals.retain(|rival| settings(*rival) != settings(definition));
        if !rivals.is_empty() {
            let (owner, object) = definition;
            let kind = object.kind.as_str();
            let name = object.name.clone();
            let kind = FaultKind::NameConflict { kind, name, others: names(&rivals) };
            let fault = self.backend.fault(kind, Effect::Down);
            self.faults.push(Fault { service_name: owner.service.name.clone(), ..fault });
        }
        !rivals.is_empty()
    }
}

pub(super) fn redirects_to_https(middleware: &Object) -> bool {
    middleware.option("redirectscheme.scheme") == Some("https")
}

/// Returns true if `pattern` matches an arbitrary URL of each of the router's hosts.
fn matches_whole_site(pattern: &str, scheme: &str, router: &Router) -> bool {
    let hosts = router.hosts();
    let path = router.path().unwrap_or_default();
    !hosts.is_empty()
        && hosts.iter().all(|host| {
            matches_regex(pattern, &format!("{scheme}://{host}{path}/any/page")) == Some(true)
        })
}

/// Returns the reason that Traefik can't create a middleware. It checks only the common mistakes.
fn middleware_error(middleware: &Object) -> Option<MiddlewareError> {
    let types = middleware.sections();
    let Some(kind) = types.first().filter(|_| types.len() == 1) else {
        // A TCP middleware may have several types.
        return (middleware.protocol == Protocol::Http)
            .then_some(MiddlewareError::TypeCount(types.len()));
    };
    let (option, is_valid) = match *kind {
        "ipallowlist" | "ipwhitelist" => {
            let ranges = middleware.list(&format!("{kind}.sourcerange"));
            ("sourceRange", !ranges.is_empty() && ranges.into_iter().all(rule::is_address_range))
        }
        "basicauth" => {
            let users = middleware.list("basicauth.users");
            let has_users = !users.is_empty() || middleware.option("basicauth.usersfile").is_some();
            ("users", has_users && users.iter().all(|user| user.split(':').count() == 2))
        }
        "redirectscheme" => ("scheme", middleware.option("redirectscheme.scheme").is_some()),
        "addprefix" => ("prefix", middleware.option("addprefix.prefix").is_some()),
        _ => return None,
    };
    (!is_valid).then_some(MiddlewareError::Option(option))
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
        ("loadbalancer.passhostheader", Some(true)) => false,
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
