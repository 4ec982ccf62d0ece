//! Follows an error in a client's log to the server that it is about.

use std::{collections::BTreeSet, net::IpAddr};

use skep_cluster::{
    Service, Store,
    evidence::EVIDENCE_VALIDITY,
    logs::{ErrorKind, StatedError},
    wiring::{Fault, FaultStage, HostReference, Origin, Topology},
};

use super::context::{Context, ServiceContext};
use crate::problem::{CauseEdge, ServerFault};

/// A service that a client has tried to use.
pub(crate) struct Server<'s> {
    pub service: &'s Service,
    port: Option<u16>,
    /// The reason that the client can't resolve the server's name.
    fault: Option<Fault>,
    /// True if the client has used the address of a task that has ended while the client ran.
    is_old_address: bool,
}

/// The confirmed reason that a client can't connect to a server.
pub(crate) enum Obstacle<'s> {
    Unresolvable(Fault),
    Server(&'s Service, ServerFault),
    /// The server has a virtual IP, which doesn't work on the client's node of this name.
    NoIpvs(&'s str),
    /// The client has resolved the name of this server before its task was replaced.
    OldAddress(&'s Service),
}

/// Returns the services that `error` may be about. A host in the error is better evidence than the
/// client's spec, because it also covers the names in config files.
pub(crate) fn servers_of<'s>(
    store: &'s Store,
    client: &Service,
    error: &StatedError,
) -> Vec<Server<'s>> {
    let mut servers = match error.host.as_deref().map(|host| (host, host.parse::<IpAddr>())) {
        Some((host, Err(_))) => servers_named(store, client, host),
        Some((_, Ok(address))) => Vec::from_iter(server_at(store, client, address)),
        None => servers_in_spec(store, client),
    };
    for server in &mut servers {
        let wiring = store.wiring();
        let mut dependencies = wiring.dependencies_of(&client.id);
        let in_spec =
            dependencies.find(|dependency| dependency.servers.contains(&server.service.id));
        server.port = error.port.or(in_spec.and_then(|dependency| dependency.reference.port));
    }
    servers
}

/// Returns the other services that share a network with `service`.
pub(crate) fn neighbors<'s>(
    store: &'s Store,
    service: &Service,
) -> impl Iterator<Item = &'s Service> + use<'s> {
    let ids = service.networks.iter().flat_map(|network| store.relations().on_network(network));
    BTreeSet::from_iter(ids.filter(|id| **id != service.id))
        .into_iter()
        .filter_map(|id| store.service(id))
}

/// Returns the services that `client` reaches at `host`, which is a name or an address.
pub(crate) fn services_at<'s>(store: &'s Store, client: &Service, host: &str) -> Vec<&'s Service> {
    // Resolving a name is expensive, and most hosts in a log or a config are external.
    let may_be_meant =
        |server: &Service| host.split('.').take(2).chain([host]).any(|name| server.has_name(name));
    let servers = match host.parse() {
        Ok(address) => Vec::from_iter(server_at(store, client, address)),
        Err(_) if neighbors(store, client).any(may_be_meant) => servers_named(store, client, host),
        Err(_) => Vec::new(),
    };
    servers.into_iter().map(|server| server.service).collect()
}

fn servers_named<'s>(store: &'s Store, client: &Service, host: &str) -> Vec<Server<'s>> {
    // A reference from the spec also names its variable.
    let in_spec = client.wiring.references.iter().find(|reference| *reference.host == *host);
    let in_log = HostReference { origin: Origin::Log, host: host.into(), port: None };
    let topology = Topology::of(store);
    let Some(resolution) = topology.resolve(client, in_spec.unwrap_or(&in_log)) else {
        return Vec::new();
    };
    let fault = resolution.fault.filter(|fault| fault.stage() == FaultStage::Network);
    let services = resolution.servers.iter().filter_map(|server| store.service(&server.id));
    services
        .map(|service| Server { service, port: None, fault: fault.clone(), is_old_address: false })
        .collect()
}

/// Finds the service that has `address` as a virtual IP, or whose task has used it last.
fn server_at<'s>(store: &'s Store, client: &Service, address: IpAddr) -> Option<Server<'s>> {
    let is_address =
        |cidr: &str| cidr.split('/').next().and_then(|ip| ip.parse().ok()) == Some(address);
    let server =
        |service, is_old_address| Server { service, port: None, fault: None, is_old_address };
    if let Some(service) =
        neighbors(store, client).find(|s| s.vips.iter().any(|(_, vip)| is_address(vip)))
    {
        return Some(server(service, false));
    }
    let tasks = neighbors(store, client).flat_map(|service| store.tasks_of(&service.id));
    let holders = tasks
        .chain(store.tasks_of(&client.id))
        .filter(|task| task.attachments.iter().any(|a| a.address == address));
    let holder =
        holders.max_by_key(|task| task.created).filter(|task| task.service != client.id)?;
    let is_old_address = holder.state.is_terminal()
        && store
            .tasks_of(&client.id)
            .any(|own| store.is_running(own) && own.created < holder.since);
    Some(server(store.service(&holder.service)?, is_old_address))
}

/// Returns the server of a client whose spec names only one host.
fn servers_in_spec<'s>(store: &'s Store, client: &Service) -> Vec<Server<'s>> {
    match client.wiring.references.as_slice() {
        [only] => servers_named(store, client, &only.host),
        _ => Vec::new(),
    }
}

/// Returns what keeps `client` from connecting now, if `error` is such a failure.
pub(crate) fn obstacle<'s>(
    cx: &Context<'s>,
    client: &Service,
    error: &StatedError,
) -> Option<Obstacle<'s>> {
    let kind = error.kind.filter(|kind| kind.is_connection_failure())?;
    let servers = servers_of(cx.store, client, error).into_iter();
    // Several services can share a name, and one that works is enough.
    let obstacles: Option<Vec<_>> = servers
        .map(|server| {
            let service = server.service;
            server.obstacle(cx, kind).or_else(|| missing_ipvs(cx.store, client, service, error))
        })
        .collect();
    obstacles?.into_iter().next()
}

/// Explains a failed connection to the virtual IP of `server` by the kernel of the client's node.
fn missing_ipvs<'s>(
    store: &'s Store,
    client: &Service,
    server: &Service,
    error: &StatedError,
) -> Option<Obstacle<'s>> {
    let host = error.host.as_deref().filter(|_| error.kind != Some(ErrorKind::NameNotResolved))?;
    let mut vips = server.vips.iter().filter_map(|(_, cidr)| cidr.split('/').next());
    let uses_vip = vips.any(|vip| vip == host || server.has_name(host));
    let tasks = store.tasks_of(&client.id).filter(|task| task.is_wanted() || task.failed());
    let node =
        tasks.filter_map(|task| task.node.as_ref()).filter(|node| store.lacks_ipvs(node)).min()?;
    uses_vip.then(|| Obstacle::NoIpvs(store.hostname(node)))
}

impl<'s> Server<'s> {
    fn obstacle(self, cx: &Context<'s>, kind: ErrorKind) -> Option<Obstacle<'s>> {
        let service = self.service;
        if let Some(fault) = self.fault {
            return Some(Obstacle::Unresolvable(fault));
        }
        if !service.wants_tasks() {
            let fault =
                if service.is_stopped() { ServerFault::Stopped } else { ServerFault::ScaledToZero };
            return Some(Obstacle::Server(service, fault));
        }
        if ServiceContext::new(cx, service).stable_count() == 0 {
            return Some(Obstacle::Server(service, ServerFault::Down));
        }
        if self.is_old_address {
            return Some(Obstacle::OldAddress(service));
        }
        let (check, read_at) =
            cx.store.sockets(service).filter(|_| kind != ErrorKind::NameNotResolved)?;
        let fault = ServerFault::NotListening(check.fault_on(self.port?.into())?);
        cx.is_recent(read_at, EVIDENCE_VALIDITY).then_some(Obstacle::Server(service, fault))
    }
}

impl Obstacle<'_> {
    /// Returns the edge to the server, if the obstacle lies there.
    pub fn edge(&self) -> Option<CauseEdge> {
        let Self::Server(server, fault) = self else { return None };
        Some(CauseEdge::Server(server.id.clone(), fault.clone()))
    }

    /// Describes the obstacle in a clause without a final period.
    pub fn cause(&self) -> String {
        match self {
            Self::Unresolvable(fault) => fault.cause(),
            Self::OldAddress(server) => {
                format!("it still uses the address of an old task of {}", server.name)
            }
            Self::NoIpvs(node) => format!("{node} has no IPVS"),
            Self::Server(server, fault) => format!("{} {fault}", server.name),
        }
    }
}
