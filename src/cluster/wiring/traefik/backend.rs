//! Judges the labels of one service on their own: which proxy reads them, whether it can decode
//! them, and whether it can connect to the service's tasks.

use std::collections::BTreeMap;

use skep_base::sort::SharedSort;

use super::{
    LabelError, Protocol, Proxy,
    labels::{Kind, Labels, Object, PORT, URL, is_inside, traefik_name},
};
use crate::{
    PublishMode, Service,
    wiring::{Effect, Fault, FaultKind, Topology},
};

/// The version that renamed `traefik.docker.*` to `traefik.swarm.*`.
const SWARM_PREFIX_VERSION: [u32; 3] = [3, 2, 2];

/// A service that runs Traefik.
pub(super) type ProxyService<'a> = (&'a Service, &'a Proxy);

/// A service that has Traefik labels.
pub(super) struct Backend<'a> {
    pub service: &'a Service,
    pub labels: Labels,
    /// The proxies that are meant to read the labels, most likely first.
    pub proxies: Vec<ProxyService<'a>>,
    /// False if the specs leave open whether a proxy reads the labels.
    pub is_certain: bool,
    /// The fault that makes Traefik ignore all the labels.
    pub ignored: Option<Fault>,
    /// True if Traefik adds an HTTP router, because the labels define none.
    pub has_default_router: bool,
}

impl<'a> Backend<'a> {
    /// Returns `None` if the service defines nothing for Traefik.
    pub fn new(
        topology: &Topology<'_>,
        service: &'a Service,
        all_proxies: &[ProxyService<'a>],
    ) -> Option<Self> {
        let mut labels = Labels::decode(&service.labels);
        let on_container = Labels::decode(&service.wiring.traefik_labels);
        let is_misplaced = !labels.has_routers() && on_container.has_routers();
        if is_misplaced {
            labels = on_container;
        }
        let is_version_1 = labels.objects.is_empty();
        if is_version_1 {
            let options = BTreeMap::from([("rule".to_owned(), labels.version_1_rule.clone()?)]);
            let name = service.name.to_string();
            labels.objects.push(Object {
                protocol: Protocol::Http,
                kind: Kind::Router,
                name,
                options,
            });
        }
        let shares_network = |proxy: &Service| {
            topology.shared_networks(service, proxy).is_none_or(|shared| !shared.is_empty())
        };
        let mut proxies = all_proxies.to_vec();
        proxies.shared_sort_by_cached_key(|(proxy, _)| !shares_network(proxy));
        let mut backend = Self {
            service,
            labels,
            proxies,
            is_certain: true,
            ignored: None,
            has_default_router: false,
        };
        let may_read_containers =
            |(_, proxy): &ProxyService<'_>| proxy.reads_containers() != Some(false);
        if is_misplaced && backend.proxies.iter().any(|(_, p)| p.reads_containers() == Some(true)) {
            // The plain Docker provider has its own rules, and sees only its own node.
            backend.proxies.retain(may_read_containers);
            backend.is_certain = false;
            return Some(backend);
        }
        backend.select_proxies(shares_network);
        if backend.proxies.is_empty() || backend.ignored.is_some() {
            return Some(backend);
        }
        if is_misplaced {
            backend.is_certain &= !backend.proxies.iter().any(may_read_containers);
            backend.ignored = Some(backend.fault(FaultKind::ContainerLabels, Effect::Down));
        } else if is_version_1 {
            backend.is_certain &= backend.proxies[0].1.is_at_least(&[2]).is_some();
            backend.ignored = Some(backend.fault(FaultKind::Version1Labels, Effect::Down));
        } else {
            backend.ignored =
                backend.host_network_fault(topology).or_else(|| backend.decoding_fault());
            backend.apply_default_rule();
        }
        Some(backend)
    }

    /// Adds the router and the rules that Traefik derives from the service's name.
    fn apply_default_rule(&mut self) {
        let name = traefik_name(&self.service.name);
        let labels = &mut self.labels;
        let rule = self.proxies[0].1.default_rule(&name);
        let counts =
            [Kind::Router, Kind::Service].map(|kind| labels.of_kind(Protocol::Http, kind).count());
        self.has_default_router = counts == [0, 1];
        if self.has_default_router {
            labels.objects.push(Object {
                protocol: Protocol::Http,
                kind: Kind::Router,
                name,
                options: BTreeMap::new(),
            });
        }
        for object in &mut labels.objects {
            if (object.protocol, object.kind, object.option("rule"))
                == (Protocol::Http, Kind::Router, None)
            {
                object.options.extend(rule.as_deref().map(|rule| ("rule".to_owned(), rule.into())));
            }
        }
    }

    /// Returns a fault if Traefik skips the tasks, because they have no address on a Swarm network.
    fn host_network_fault(&self, topology: &Topology<'_>) -> Option<Fault> {
        // The plain Docker provider can route to such a container by its own labels.
        let has_other_route = !self.service.wiring.traefik_labels.is_empty()
            && self.proxies.iter().any(|(_, proxy)| proxy.reads_containers() != Some(false));
        let effect = Effect::down_if(!has_other_route);
        topology.uses_host_network(self.service).then(|| self.fault(FaultKind::HostNetwork, effect))
    }

    /// Returns a fault of this service. It is uncertain if the service may not be routed at all.
    pub fn fault(&self, kind: FaultKind, effect: Effect) -> Fault {
        let is_certain = self.is_certain && self.service.wants_tasks();
        Fault::new(self.service, kind, if is_certain { effect } else { Effect::Uncertain })
    }

    /// Keeps the proxies that select the service. If none does, records the likely reason.
    fn select_proxies(&mut self, shares_network: impl Fn(&Service) -> bool) {
        let Some(&(nearest, _)) = self.proxies.first() else { return };
        let service = self.service;
        let enable = self.labels.enable;
        let proxy = nearest.name.to_string();
        // A faulty `enable` label shows the intent, and is reported as invalid later.
        let tries_to_enable =
            self.labels.invalid.iter().any(|(key, _)| key.starts_with("traefik.enable"));
        let is_enabled =
            |p: &Proxy| enable.or(tries_to_enable.then_some(true)).or(p.exposes_by_default());
        let has_both_kinds_of_labels = !service.wiring.traefik_labels.is_empty();
        type Condition<'a> = &'a dyn Fn(&Proxy) -> Option<bool>;
        let conditions: [(Condition, _, _); 3] = [
            (
                &Proxy::reads_services,
                FaultKind::NoSwarmProvider { proxy: proxy.clone() },
                shares_network(nearest) && !has_both_kinds_of_labels && enable == Some(true),
            ),
            // A service that the constraints exclude may be meant for a proxy outside the Swarm.
            (&|p| p.meets_constraints(service), FaultKind::Excluded { proxy }, false),
            (
                &is_enabled,
                if enable.is_some() { FaultKind::Disabled } else { FaultKind::NotEnabled },
                enable.is_none() && self.labels.has_routers(),
            ),
        ];
        for (condition, kind, is_certain) in conditions {
            if self.proxies.iter().all(|(_, proxy)| condition(proxy) == Some(false)) {
                self.is_certain = is_certain;
                self.ignored = Some(self.fault(kind, Effect::Down));
                return;
            }
            self.proxies.retain(|(_, proxy)| condition(proxy) != Some(false));
        }
        let proxy = self.proxies[0].1;
        self.is_certain = is_enabled(proxy).is_some() && proxy.meets_constraints(service).is_some();
    }

    /// Returns the fault for which Traefik drops all labels of a service that it has selected.
    fn decoding_fault(&self) -> Option<Fault> {
        let labels = &self.labels;
        let proxy = self.proxies[0].1;
        let reads_both = proxy.is_at_least(&SWARM_PREFIX_VERSION);
        let mut faults = Vec::new();
        for (key, error) in labels.invalid.iter().cloned() {
            let is_certain = match error {
                _ if is_inside(&key, "traefik.swarm") && reads_both != Some(true) => false,
                // Traefik 2 replaces some invalid durations with their defaults.
                LabelError::NotDuration => proxy.is_version_3() == Some(true),
                _ => proxy.has_known_options() || !error.may_be_new_option(),
            };
            faults.push((FaultKind::InvalidLabel { key, error }, Effect::down_if(is_certain)));
        }
        for service in labels.of_kind(Protocol::Http, Kind::Service) {
            if service.option(URL).is_some()
                && service.option(PORT).or(service.option("loadbalancer.server.scheme")).is_some()
            {
                faults.push((
                    FaultKind::InvalidLabel {
                        key: service.key(URL),
                        error: LabelError::UrlWithPort,
                    },
                    Effect::Down,
                ));
            }
        }
        if labels.has_docker_prefix && labels.has_swarm_prefix && reads_both != Some(false) {
            faults.push((FaultKind::BothPrefixes, Effect::down_if(reads_both.is_some())));
        }
        for protocol in Protocol::ALL {
            let Some(first) = labels.objects.iter().find(|o| o.protocol == protocol) else {
                continue;
            };
            let mut services = labels.of_kind(protocol, Kind::Service).peekable();
            let needs_service = protocol == Protocol::Http || first.kind == Kind::Router;
            let lacks_port = |service: &&Object| {
                (proxy.has_known_options() || service.sections().contains("loadbalancer"))
                    && service.option(PORT).or(service.option(URL)).is_none()
            };
            let without_port = match services.peek() {
                None => {
                    labels.of_kind(protocol, Kind::Router).next().or(needs_service.then_some(first))
                }
                Some(_) => services.find(lacks_port),
            };
            faults.extend(without_port.map(|object| {
                (FaultKind::NoPort { protocol, name: object.name.clone() }, Effect::Down)
            }));
        }
        let (kind, effect) =
            faults.into_iter().min_by_key(|(_, effect)| *effect != Effect::Down)?;
        Some(self.fault(kind, effect))
    }

    /// Returns true if Traefik may have the routers, services and middlewares in the labels.
    pub fn is_loaded(&self) -> bool {
        let is_dropped = |fault: &Fault| {
            fault.is_certain()
                || matches!(fault.kind, FaultKind::Disabled | FaultKind::Excluded { .. })
        };
        self.service.wants_tasks() && !self.ignored.as_ref().is_some_and(is_dropped)
    }

    /// Returns the reason that a proxy can't always connect to the address that it picks
    /// for a task.
    pub fn network_fault(
        &self,
        topology: &Topology<'_>,
        (proxy_service, proxy): ProxyService<'_>,
    ) -> Option<Fault> {
        let service = self.service;
        if proxy_service.id == service.id
            || [proxy_service, service].iter().any(|s| topology.uses_host_network(s))
            || proxy.provider_option("usebindportip").is_some()
        {
            return None;
        }
        let shared = topology.shared_networks(service, proxy_service)?;
        let networks: Vec<&str> = topology.networks_of(service)?.iter().map(|n| &*n.name).collect();
        let reads_swarm_prefix = proxy.is_at_least(&SWARM_PREFIX_VERSION) != Some(false);
        let label = self.labels.swarm_network.as_deref().filter(|_| reads_swarm_prefix);
        let label = label.or(self.labels.docker_network.as_deref());
        let proxy_name = proxy_service.name.to_string();
        let missing = |network: Option<&str>, effect| {
            let proxy = proxy_name.clone();
            let network = network.map(str::to_owned);
            Some(self.fault(FaultKind::ProxyNetworkMissing { proxy, network }, effect))
        };
        // A service with a routing mesh port also has an address on the ingress network.
        let is_on_ingress = |s: &Service| s.ports.iter().any(|port| port.mode != PublishMode::Host);
        let may_use_ingress = is_on_ingress(service) && is_on_ingress(proxy_service);
        let Some(&first_shared) = shared.first() else {
            return missing(None, if may_use_ingress { Effect::Uncertain } else { Effect::Down });
        };
        let chosen = label.or(proxy.provider_option("network"));
        if let Some(chosen) = chosen.filter(|name| networks.contains(name)) {
            return if shared.contains(&chosen) {
                None
            } else {
                missing(Some(chosen), Effect::Down)
            };
        }
        let has_other_networks = shared.len() < networks.len();
        if !has_other_networks && !is_on_ingress(service) {
            return None;
        }
        let is_certain = (label.is_some() || proxy.is_configured_by_flags())
            && (has_other_networks || !may_use_ingress);
        let has_docker_prefix = !reads_swarm_prefix || self.labels.has_docker_prefix;
        let kind = FaultKind::ArbitraryNetwork {
            label: label.map(str::to_owned),
            key: if has_docker_prefix { "traefik.docker.network" } else { "traefik.swarm.network" },
            shared: first_shared.to_owned(),
        };
        Some(self.fault(kind, if is_certain { Effect::Degraded } else { Effect::Uncertain }))
    }
}
