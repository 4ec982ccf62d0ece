//! Finds the fixes for broken routes and connections. A rollback is one only if the previous spec
//! does not have the fault.

use serde_json::Value;
use skep_cluster::{
    Service, Store,
    spec::items,
    volumes::Repin,
    wiring::{
        ContainerWiring, Fault, FaultKind, ListenFault, Request, Route, Site, Topology, Wiring,
    },
};

use super::onset_window::OnsetWindow;
use crate::{
    checks::reach::TargetUrl,
    facts::rollback::has_temporary_previous_spec,
    problem::{Fix, Setting},
};

/// Returns the fix for a fault in the specs, if there is exactly one way to correct it.
pub(crate) fn fault_fix(store: &Store, fault: &Fault) -> Option<Fix> {
    use FaultKind as K;
    let service = store.service(&fault.service)?;
    let update = |setting| Some(Fix::Update(service.id.clone(), setting));
    let label =
        |key: &str, value: &str| update(Setting::Label { key: key.into(), value: value.into() });
    let undo = || restore_routes(store, service);
    match &fault.kind {
        K::NotEnabled => label("traefik.enable", "true"),
        K::StoppedOwner { .. } => Fix::resume(service),
        K::ArbitraryNetwork { key, shared, .. } => label(key, shared),
        K::ProxyNetworkMissing { proxy, network: None } => {
            match store.service_by_name(proxy).map(|proxy| proxy.networks.as_slice()) {
                Some([only]) => {
                    update(Setting::Network(store.network(only.as_str())?.name.clone()))
                }
                _ => undo(),
            }
        }
        K::ProxyOnWorker { .. } if service.constraints.is_empty() => {
            update(Setting::Constraints(Repin {
                remove: Vec::new(),
                add: "node.role==manager".into(),
            }))
        }
        K::NoSharedNetwork { server, .. } => {
            network_fix(store, service, store.service_by_name(server)?)
        }
        // Only the owners can decide which of two services keeps a name.
        K::NameConflict { .. }
        | K::MergedService { .. }
        | K::SameRule { .. }
        | K::TakenByTcpRouter { .. } => None,
        K::ProxyWithoutSocket { .. } | K::ProxyRemovedFlag => {
            let has_worked = store.proxy_faults(&previous_version(service)?).is_empty();
            has_worked.then(|| Fix::Rollback(service.id.clone()))
        }
        _ if store.wiring().routes_to(&service.id).any(|route| route.faults.contains(fault)) => {
            undo()
        }
        _ => None,
    }
}

/// Returns a rollback, if the previous spec has routes and none of them has a fault.
fn restore_routes(store: &Store, service: &Service) -> Option<Fix> {
    let routes = previous_routes(store, service);
    let has_worked = !routes.is_empty() && routes.iter().all(|route| route.faults.is_empty());
    has_worked.then(|| Fix::Rollback(service.id.clone()))
}

/// Undoes the change of labels with which Traefik began to reject the router of `site`.
pub(crate) fn rejected_route_fix(store: &Store, site: &Site) -> Option<Fix> {
    let route = store.wiring().route_of(site).filter(|route| !route.is_discovered())?;
    let service = store.service(&route.service)?;
    let [before, after] = [&previous_version(service)?, service].map(|version| {
        let mut labels = version.labels.clone();
        labels.retain(|(key, _)| key.to_ascii_lowercase().starts_with("traefik."));
        labels
    });
    let changed_at = store.spec_changed_at(service).filter(|_| before != after)?;
    let onset = OnsetWindow::at(store.proxy_error(route)?.recurring_since());
    restore_routes(store, service).filter(|_| onset.coincides_with(changed_at, changed_at))
}

/// Returns the fix that reconnects a client and its server. If the last update of either removed
/// their shared network, the fix is a rollback of that update.
fn network_fix(store: &Store, client: &Service, server: &Service) -> Option<Fix> {
    let has_left = |(service, other): &(&Service, &Service)| {
        previous_version(service)
            .is_some_and(|old| old.networks.iter().any(|id| other.networks.contains(id)))
    };
    // Unlike a new attachment, a rollback also restores the aliases.
    if let Some((service, _)) = [(client, server), (server, client)].into_iter().find(has_left) {
        return Some(Fix::Rollback(service.id.clone()));
    }
    let [only] = server.networks.as_slice() else { return None };
    let network = store.network(only.as_str()).filter(|network| &*network.driver == "overlay")?;
    Some(Fix::Update(client.id.clone(), Setting::Network(network.name.clone())))
}

/// Corrects the label that leads a router to a closed port, if the right port is clear.
pub(crate) fn port_fix(service: &Service, fault: &ListenFault) -> Option<Fix> {
    let ListenFault::WrongPort { port, others } = fault else { return None };
    let open_port = match others.as_slice() {
        [only] => *only,
        _ => previous_open_port(service, fault)?,
    };
    let key = port_label(service, *port)?.to_owned();
    Some(Fix::Update(service.id.clone(), Setting::Label { key, value: open_port.to_string() }))
}

/// Returns the port that the route led to before the last change, if the task still listens on it.
pub(crate) fn previous_open_port(service: &Service, fault: &ListenFault) -> Option<u16> {
    let ListenFault::WrongPort { port, others } = fault else { return None };
    let previous = previous_version(service)?.label(port_label(service, *port)?)?.parse().ok()?;
    others.contains(&previous).then_some(previous)
}

/// Returns the key of the only label that leads Traefik to `port`.
fn port_label(service: &Service, port: u32) -> Option<&str> {
    let labels = service.labels.iter().filter(|(key, value)| {
        let key = key.to_ascii_lowercase();
        key.starts_with("traefik.")
            && key.ends_with(".loadbalancer.server.port")
            && value.parse() == Ok(port)
    });
    let [(key, _)] = Vec::from_iter(labels)[..] else { return None };
    Some(key)
}

/// Undoes the change that took the router of `url` away. Such a change is valid in itself, so it
/// counts as a mistake only when somebody asks about that URL.
pub(crate) fn lost_route_fix(store: &Store, url: &TargetUrl) -> Option<Fix> {
    let request = Request { host: &url.host, path: url.target.split('?').next()? };
    let has_lost = |route: &Route| {
        let serves_url = route.router().is_some_and(|router| {
            router.has_tls == url.is_https && router.matches(request) == Some(true)
        });
        let mut current = store.wiring().routes_to(&route.service);
        serves_url && route.faults.is_empty() && current.all(|current| current != route)
    };
    let services = store.services().filter(|service| {
        let names_host = service.previous.as_ref().is_some_and(|spec| spec.contains(&url.host));
        names_host && previous_routes(store, service).iter().any(has_lost)
    });
    let [service] = Vec::from_iter(services)[..] else { return None };
    Some(Fix::Rollback(service.id.clone()))
}

/// Returns the routers that `service` would have after a rollback.
fn previous_routes(store: &Store, service: &Service) -> Vec<Route> {
    let Some(previous) = previous_version(service) else { return Vec::new() };
    let mut topology = Topology::of(store);
    // This runs for each broken service, so it leaves out the services that no router relies on.
    topology.services.retain(|other| {
        let has_middleware = other.labels.iter().any(|(key, _)| key.contains(".middlewares."));
        other.id != service.id && (other.wiring.proxy.is_some() || has_middleware)
    });
    topology.services.push(&previous);
    let wiring = Wiring::new(&topology);
    wiring.routes_to(&service.id).filter(|route| route.router().is_some()).cloned().collect()
}

/// Returns `service` with the labels, networks and container of the spec that a rollback restores.
fn previous_version(service: &Service) -> Option<Service> {
    if service.was_rolled_back() || has_temporary_previous_spec(service) {
        return None;
    }
    let spec: Value = serde_json::from_str(service.previous.as_ref()?).ok()?;
    let labels = spec["Labels"].as_object().into_iter().flatten();
    let labels =
        labels.filter_map(|(key, value)| Some((key.as_str().into(), value.as_str()?.into())));
    let attachments = items(&spec["TaskTemplate"]["Networks"]).iter();
    Some(Service {
        labels: std::collections::BTreeMap::from_iter(labels).into_iter().collect(),
        networks: attachments
            .filter_map(|network| Some(network["Target"].as_str()?.into()))
            .collect(),
        wiring: ContainerWiring::read(&spec["TaskTemplate"]["ContainerSpec"]).into(),
        ..service.clone()
    })
}
