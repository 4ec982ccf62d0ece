//! The faults of routes and dependencies, with their causes and fixes.

use std::sync::Arc;

use skep_base::text::name_list;

use super::{HostReference, LabelError, ListenFault, Origin, Protocol, RuleError};
use crate::{Service, ServiceId};

/// What a fault does to requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    /// The specs don't prove that requests fail. Such a fault raises no warning, and only explains
    /// a request that did fail.
    Uncertain,
    /// Some requests fail or reach the wrong service.
    Degraded,
    /// All requests fail.
    Down,
}

impl Effect {
    pub(super) fn down_if(is_certain: bool) -> Self {
        if is_certain { Self::Down } else { Self::Uncertain }
    }
}

/// The reason that Traefik can't create a middleware.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MiddlewareError {
    /// The middleware has this many types instead of one.
    TypeCount(usize),
    /// This option is missing or invalid.
    Option(&'static str),
}

/// The part of a request's path in which a fault lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultStage {
    Proxy,
    Router,
    Network,
    Name,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Fault {
    /// The service whose spec has the fault.
    pub service: ServiceId,
    pub service_name: Arc<str>,
    pub kind: FaultKind,
    pub effect: Effect,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FaultKind {
    /// Traefik reads the local Docker socket on these workers, which can't list services.
    ProxyOnWorker {
        nodes: Vec<String>,
    },
    /// Traefik reads a Docker socket that is not mounted.
    ProxyWithoutSocket {
        path: String,
    },
    /// Traefik 3 has the flag of version 2's Swarm mode.
    ProxyRemovedFlag,
    /// Traefik requests an API version that the engine rejects.
    ProxyTooOld,
    /// No Traefik reads the labels of services, and `proxy` reads those of containers.
    NoSwarmProvider {
        proxy: String,
    },

    ContainerLabels,
    NotEnabled,
    /// The service has `traefik.enable=false`.
    Disabled,
    /// The service's labels don't meet the proxy's `constraints`.
    Excluded {
        proxy: String,
    },
    Version1Labels,
    BothPrefixes,
    HostNetwork,
    InvalidLabel {
        key: String,
        error: LabelError,
    },
    NoPort {
        protocol: Protocol,
        name: String,
    },
    InvalidRule {
        router: String,
        error: RuleError,
    },
    InvalidMiddleware {
        name: String,
        error: MiddlewareError,
    },
    /// A change leaves a host without any router.
    RouteRemoved,
    /// A change leads a router to a port that the running tasks have not opened.
    PortClosed(ListenFault),
    /// A router names no service, and its labels define several.
    NoServiceChosen {
        router: String,
    },
    /// A router refers to a `service` or a `middleware` that Traefik does not have.
    UnknownObject {
        router: String,
        kind: &'static str,
        name: String,
    },
    /// The service has no tasks, so Traefik has dropped this `service` or `middleware`, which other
    /// routers use.
    StoppedOwner {
        kind: &'static str,
        name: String,
    },
    UnknownEntryPoint {
        name: String,
        known: Vec<String>,
    },
    UnknownResolver {
        name: String,
    },
    /// Other services define the `router`, `middleware` or `service` with different settings.
    NameConflict {
        kind: &'static str,
        name: String,
        others: Vec<String>,
    },
    /// Traefik balances one of its services across `others` as well.
    MergedService {
        name: String,
        others: Vec<String>,
    },

    /// A router of `other` has the same rule and priority.
    SameRule {
        other: String,
    },
    /// The TCP `router` of `other` gets every connection on the router's entry points.
    TakenByTcpRouter {
        router: String,
        other: String,
    },
    /// Traefik redirects the router's requests to HTTPS, which the router does not serve.
    NoHttps {
        router: String,
    },

    /// The proxy is not on `network`, which it is told to use, or on any network of the service.
    ProxyNetworkMissing {
        proxy: String,
        network: Option<String>,
    },
    /// Traefik picks any of the service's networks, and is itself only on `shared`.
    ArbitraryNetwork {
        label: Option<String>,
        key: &'static str,
        shared: String,
    },

    NoSharedNetwork {
        reference: HostReference,
        server: String,
    },
    /// The server has the alias only on a network that the client is not on.
    AliasElsewhere {
        reference: HostReference,
        server: String,
    },
    ContainerName {
        reference: HostReference,
        server: String,
    },
    /// A change leaves a name without any holder.
    NameRemoved {
        reference: HostReference,
    },
    AmbiguousName {
        reference: HostReference,
        servers: Vec<String>,
    },
    /// The name resolves to another stack's `servers` instead of `own`.
    OtherStack {
        reference: HostReference,
        servers: Vec<String>,
        own: String,
    },
}

impl Fault {
    pub fn new(service: &Service, kind: FaultKind, effect: Effect) -> Self {
        Self { service: service.id.clone(), service_name: service.name.clone(), kind, effect }
    }

    pub fn is_certain(&self) -> bool {
        self.effect > Effect::Uncertain
    }

    /// Returns true if another service also serves the route's requests.
    pub(super) fn is_shared_route(&self) -> bool {
        matches!(self.kind, FaultKind::MergedService { .. } | FaultKind::SameRule { .. })
    }

    /// Returns the value in JSON output.
    pub fn id(&self) -> &'static str {
        self.classify().0
    }

    pub fn stage(&self) -> FaultStage {
        self.classify().1
    }

    fn classify(&self) -> (&'static str, FaultStage) {
        use FaultKind as K;
        use FaultStage::*;
        match &self.kind {
            K::ProxyOnWorker { .. } => ("proxy-on-worker", Proxy),
            K::ProxyWithoutSocket { .. } => ("proxy-without-socket", Proxy),
            K::ProxyRemovedFlag => ("proxy-removed-flag", Proxy),
            K::ProxyTooOld => ("proxy-too-old", Proxy),
            K::NoSwarmProvider { .. } => ("no-swarm-provider", Proxy),
            K::ContainerLabels => ("container-labels", Router),
            K::NotEnabled => ("not-enabled", Router),
            K::Disabled => ("disabled", Router),
            K::Excluded { .. } => ("excluded", Router),
            K::Version1Labels => ("version-1-labels", Router),
            K::BothPrefixes => ("both-prefixes", Router),
            K::InvalidLabel { .. } => ("invalid-label", Router),
            K::NoPort { .. } => ("no-port", Router),
            K::InvalidRule { .. } => ("invalid-rule", Router),
            K::InvalidMiddleware { .. } => ("invalid-middleware", Router),
            K::HostNetwork => ("host-network", Router),
            K::RouteRemoved => ("route-removed", Router),
            K::PortClosed(fault) => (fault.id(), Router),
            K::NoServiceChosen { .. } => ("no-service-chosen", Router),
            K::UnknownObject { .. } | K::StoppedOwner { .. } => ("unknown-object", Router),
            K::UnknownEntryPoint { .. } => ("unknown-entry-point", Router),
            K::UnknownResolver { .. } => ("unknown-resolver", Router),
            K::NameConflict { .. } => ("name-conflict", Router),
            K::MergedService { .. } => ("merged-service", Router),
            K::SameRule { .. } => ("same-rule", Router),
            K::TakenByTcpRouter { .. } => ("taken-by-tcp-router", Router),
            K::NoHttps { .. } => ("no-https", Router),
            K::ProxyNetworkMissing { .. } => ("proxy-network-missing", Network),
            K::ArbitraryNetwork { .. } => ("arbitrary-network", Network),
            K::NoSharedNetwork { .. } => ("no-shared-network", Network),
            K::AliasElsewhere { .. } => ("alias-elsewhere", Network),
            K::ContainerName { .. } => ("container-name", Network),
            K::NameRemoved { .. } => ("name-removed", Network),
            K::AmbiguousName { .. } => ("ambiguous-name", Name),
            K::OtherStack { .. } => ("other-stack", Name),
        }
    }

    /// Describes the fault in a clause without a final period.
    pub fn cause(&self) -> String {
        use FaultKind as K;
        let service = &self.service_name;
        let list = |names: &[String]| name_list(names.iter().map(String::as_str));
        match &self.kind {
            K::ProxyOnWorker { nodes } => {
                format!("{service} can't list services on a worker ({})", list(nodes))
            }
            K::ProxyWithoutSocket { path } => format!("{service} does not mount {path}"),
            K::ProxyRemovedFlag => format!("{service} has swarmMode, which Traefik 3 rejects"),
            K::ProxyTooOld => format!("{service} uses API version 1.24, which its engine rejects"),
            K::NoSwarmProvider { proxy } => format!("{proxy} does not read the labels of services"),
            K::ContainerLabels => format!("the Traefik labels of {service} are container labels"),
            K::NotEnabled => format!("{service} does not have the label traefik.enable=true"),
            K::Disabled => format!("{service} has the label traefik.enable=false"),
            K::Excluded { proxy } => format!("the constraints of {proxy} exclude {service}"),
            K::Version1Labels => format!("{service} has labels that only Traefik 1 reads"),
            K::BothPrefixes => {
                format!("{service} has both traefik.docker.* and traefik.swarm.* labels")
            }
            K::InvalidLabel { key, .. } => {
                format!("Traefik can't decode the label {key} of {service}")
            }
            K::NoPort { .. } => format!("the labels of {service} give Traefik no port"),
            K::InvalidRule { router, error } => format!("the rule of router {router} {error}"),
            K::InvalidMiddleware { name, error: MiddlewareError::TypeCount(count) } => {
                format!("the middleware {name} has {count} types")
            }
            K::InvalidMiddleware { name, error: MiddlewareError::Option(option) } => {
                format!("the option {option} of the middleware {name} is missing or invalid")
            }
            K::HostNetwork => format!("Traefik skips {service}, because it uses the host network"),
            K::RouteRemoved => format!("{service} loses that route, and no other service has it"),
            K::PortClosed(fault) => format!("{service} {fault}"),
            K::NoServiceChosen { router } => {
                format!("router {router} names none of the Traefik services of {service}")
            }
            K::UnknownObject { router, kind, name } => {
                format!("router {router} uses the {kind} {name}, which Traefik does not have")
            }
            K::StoppedOwner { kind, name } => {
                format!("{service} is stopped, so Traefik has lost its {kind} {name}")
            }
            K::UnknownEntryPoint { name, .. } => format!("Traefik has no entry point {name}"),
            K::UnknownResolver { name } => format!("Traefik has no certificate resolver {name}"),
            K::NameConflict { kind, name, others } => {
                format!("{service} and {} define the {kind} {name} differently", list(others))
            }
            K::MergedService { name, others } => {
                format!(
                    "{service} shares its requests with {}, which also defines the Traefik service \
                     {name}",
                    list(others)
                )
            }
            K::SameRule { other } => {
                format!("{service} and {other} have the same rule, so only one gets the requests")
            }
            K::TakenByTcpRouter { router, other } => {
                format!("the TCP router {router} sends the requests for {service} to {other}")
            }
            K::NoHttps { router } => {
                format!("Traefik redirects to HTTPS, which router {router} does not serve")
            }
            K::ProxyNetworkMissing { proxy, network: Some(network) } => {
                format!("{proxy} connects to {service} on {network}, but is not on that network")
            }
            K::ProxyNetworkMissing { proxy, network: None } => {
                format!("{service} shares no network with {proxy}")
            }
            K::ArbitraryNetwork { label: Some(label), .. } => {
                format!("{service} is not on {label}, so Traefik picks any of its networks")
            }
            K::ArbitraryNetwork { shared, .. } => {
                format!("Traefik picks any network of {service}, but can use only {shared}")
            }
            K::NoSharedNetwork { reference, server } if reference.origin == Origin::Query => {
                format!("{service} shares no network with {server}")
            }
            K::NoSharedNetwork { reference, server } => {
                format!("{service} uses {reference}, but shares no network with {server}")
            }
            K::AliasElsewhere { reference, server } => {
                format!("{service} uses {reference}, a name of {server} on another network")
            }
            K::ContainerName { reference, server } => {
                format!("{service} uses {reference}, the container_name of {server}")
            }
            K::NameRemoved { reference } => {
                format!("{service} uses {reference}, and no service has that name anymore")
            }
            K::AmbiguousName { reference, servers } => {
                format!("{service} uses {reference}, which resolves to {}", list(servers))
            }
            K::OtherStack { reference, servers, own } => {
                format!(
                    "{service} uses {reference}, which resolves to {}, not {own}",
                    list(servers)
                )
            }
        }
    }

    /// Returns a sentence that says how to fix the fault.
    pub fn fix(&self) -> String {
        use FaultKind as K;
        match &self.kind {
            K::ProxyOnWorker { .. } => "Add the constraint node.role==manager.".into(),
            K::ProxyWithoutSocket { .. } => "Mount the Docker socket.".into(),
            K::ProxyRemovedFlag => "Use --providers.swarm instead.".into(),
            K::ProxyTooOld => "Upgrade Traefik to 2.11.31, 3.6.1 or later.".into(),
            K::NoSwarmProvider { .. } => "Add --providers.swarm, or --providers.docker.swarmMode \
                for Traefik 2."
                .into(),
            K::ContainerLabels => "Move them under deploy.labels.".into(),
            K::NotEnabled => "Add it under deploy.labels.".into(),
            K::Disabled => "Set it to true.".into(),
            K::Excluded { .. } => "Add the label that the constraints require.".into(),
            K::Version1Labels => "Replace them with traefik.http.* labels.".into(),
            K::BothPrefixes => "Remove the traefik.docker.* labels.".into(),
            K::InvalidLabel { error, .. } => error.fix(),
            K::NoPort { protocol, name } => format!(
                "Add traefik.{}.services.{name}.loadbalancer.server.port.",
                protocol.as_str()
            ),
            K::InvalidRule { error, .. } => error.fix(),
            K::InvalidMiddleware { error: MiddlewareError::TypeCount(_), .. } => {
                "Give each middleware exactly one type.".into()
            }
            K::InvalidMiddleware { .. } => {
                "Correct its value, and check it for an unset variable.".into()
            }
            K::HostNetwork => "Use an overlay network, or define the route in Traefik's file \
                provider."
                .into(),
            K::RouteRemoved => {
                "If that is unintended, check the rule and the other Traefik labels.".into()
            }
            K::PortClosed(fault) => fault.fix().into(),
            K::UnknownObject { kind: "TLS options", .. } => {
                "Define them in a file, and add @file to their name.".into()
            }
            K::UnknownObject { name, .. } if name == "api@internal" => {
                "Start Traefik with --api.".into()
            }
            K::StoppedOwner { kind, .. } => {
                format!("Keep the service running, or define the {kind} elsewhere.")
            }
            K::NoServiceChosen { .. } => "Add the router's service label.".into(),
            K::UnknownObject { kind, .. } => {
                format!("Correct the name and its case, or define the {kind}.")
            }
            K::UnknownEntryPoint { known, .. } => {
                format!("Use one of these: {}.", known.join(", "))
            }
            K::UnknownResolver { .. } => "Correct the name, define the resolver, or remove the \
                label."
                .into(),
            K::NameConflict { .. } | K::MergedService { .. } => {
                "Rename one. Traefik's names are shared by all stacks.".into()
            }
            K::SameRule { .. } => "Change one rule, or set a priority.".into(),
            K::TakenByTcpRouter { other, .. } => {
                format!(
                    "Give that router an entry point of its own, because any visitor can reach \
                     {other}."
                )
            }
            K::NoHttps { .. } => "Give the router tls=true and the HTTPS entry point, unless a \
                load balancer ends TLS."
                .into(),
            K::ProxyNetworkMissing { network: Some(_), .. } => {
                "Name a network that both are on, or attach the proxy.".into()
            }
            K::ProxyNetworkMissing { .. } | K::NoSharedNetwork { .. } => {
                "Attach both to one overlay network.".into()
            }
            K::ArbitraryNetwork { key, shared, .. } => format!("Set the label {key}={shared}."),
            K::AliasElsewhere { server, .. } | K::OtherStack { own: server, .. } => {
                format!("Use the full name, {server}.")
            }
            K::ContainerName { server, .. } => format!("Swarm ignores that key. Use {server}."),
            K::NameRemoved { .. } => "Change the client as well.".into(),
            K::AmbiguousName { .. } => "Use the service's full name.".into(),
        }
    }
}
