//! Finds the suspects of a symptom: the failing service and its transitive dependencies.

use std::collections::BTreeMap;

use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, Store, Timestamp,
    evidence::{Connections, SocketTable},
    logs::{ErrorKind, StatedError},
};

use crate::facts::upstream::{neighbors, services_at};

/// The maximum number of symptoms that are traced. The worst ones take priority.
pub(crate) const MAX_TRACES: usize = 20;

/// The lowest port that Linux assigns to outgoing connections.
pub(crate) const FIRST_EPHEMERAL_PORT: u16 = 32_768;

/// The maximum number of suspects for one symptom. The closest ones take priority.
const MAX_SUSPECTS: usize = 24;

#[derive(Clone, Debug)]
pub(crate) struct Suspect<'s> {
    pub service: &'s Service,
    /// The index of the suspect that uses this one. The symptom's own service has none.
    pub client: Option<usize>,
    /// The index of each server, and whether its use is only a guess.
    pub servers: Vec<(usize, bool)>,
    pub port: Option<u16>,
    /// True if the service only shares a stack and a network with its supposed client.
    pub is_guess: bool,
}

/// The servers of one client by name, each with its port if that is known.
type Servers<'s> = BTreeMap<&'s str, (&'s Service, Option<u16>)>;

/// Returns the suspects, starting with `service`. Each comes after its client.
pub(crate) fn suspects_of<'s>(
    store: &'s Store,
    service: &'s Service,
    crash_reason: Option<&StatedError>,
    now: Timestamp,
) -> Vec<Suspect<'s>> {
    let mut suspects =
        vec![Suspect { service, client: None, servers: Vec::new(), port: None, is_guess: false }];
    let mut index = 0;
    while let Some(&Suspect { service: client, is_guess, .. }) = suspects.get(index) {
        let mut servers = known_servers(store, client, crash_reason.filter(|_| index == 0), now);
        let has_failures = index == 0 || store.failing_requests(&client.id).is_some();
        let needs_guess = servers.is_empty() && has_failures;
        if needs_guess {
            servers = possible_servers(store, client, now);
        }
        for (service, port) in servers.into_values() {
            let position = suspects
                .iter()
                .position(|known| known.service.id == service.id)
                .unwrap_or(suspects.len());
            if position == MAX_SUSPECTS {
                continue;
            }
            if position == suspects.len() {
                suspects.push(Suspect {
                    service,
                    client: Some(index),
                    servers: Vec::new(),
                    port,
                    is_guess: is_guess || needs_guess,
                });
            }
            suspects[index].servers.push((position, needs_guess));
        }
        index += 1;
    }
    suspects
}

/// Returns the servers that the spec, the configs, the errors or the sockets of `client` name.
fn known_servers<'s>(
    store: &'s Store,
    client: &Service,
    crash_reason: Option<&StatedError>,
    now: Timestamp,
) -> Servers<'s> {
    let mut servers = Servers::new();
    let mut add = |server: &'s Service, port: Option<u16>| {
        let known = servers.entry(&server.name).or_insert((server, None));
        known.1 = known.1.or(port);
    };
    for (server, connections) in connections_of(store, client, now) {
        add(server, Some(connections.server.port()));
    }
    for dependency in store.wiring().dependencies_of(&client.id).filter(|d| d.connects()) {
        let named = dependency.servers.iter().filter_map(|id| store.service(id));
        named.for_each(|server| add(server, dependency.reference.port));
    }
    let configs = client.configs.iter().filter_map(|config| store.config(config.id.as_str()));
    let in_configs = configs.flat_map(|config| &config.references).map(|r| (&*r.host, r.port));
    // A server's errors name its clients too.
    let is_incoming = |host: &str| {
        socket_tables(store, client, now)
            .any(|table| host.parse().is_ok_and(|ip| table.clients.contains(&ip)))
    };
    let errors = store.running_errors(&client.id).filter(|logged| {
        let is_client = |host| is_incoming(host) || has_ephemeral_port(&logged.error.line, host);
        logged.error.is_connection_failure() || !logged.peer.as_deref().is_some_and(is_client)
    });
    let in_errors = errors.filter_map(|logged| Some((logged.peer.as_deref()?, logged.error.port)));
    let in_crash = crash_reason.and_then(|error| Some((error.host.as_deref()?, error.port)));
    for (host, port) in in_configs.chain(in_errors).chain(in_crash) {
        services_at(store, client, host).into_iter().for_each(|server| add(server, port));
    }
    // A closed connection remains only on the side that has closed it, which may be the server.
    for server in neighbors(store, client) {
        let mut peers = socket_tables(store, server, now).flat_map(|table| &table.clients);
        if peers.any(|address| {
            let tasks = store.tasks_of(&client.id).filter(|task| task.is_live());
            tasks.flat_map(|task| &task.attachments).any(|own| own.address == *address)
        }) {
            add(server, None);
        }
    }
    servers
}

/// Returns true if `line` has an `address` with a port that Linux assigns to outgoing connections.
fn has_ephemeral_port(line: &str, address: &str) -> bool {
    let port = line.split_once(&format!("{address}:")).and_then(|(_, rest)| {
        rest.split(|c: char| !c.is_ascii_digit()).next()?.parse::<u16>().ok()
    });
    address.parse::<std::net::IpAddr>().is_ok() && port >= Some(FIRST_EPHEMERAL_PORT)
}

/// Returns the services of the same stack on a shared network, except for the clients of `client`.
fn possible_servers<'s>(store: &'s Store, client: &Service, now: Timestamp) -> Servers<'s> {
    let siblings =
        neighbors(store, client).filter(|s| s.stack.is_some() && s.stack == client.stack);
    siblings
        .filter(|sibling| !sibling.mode.is_job() && sibling.wiring.proxy.is_none())
        .take(MAX_SUSPECTS)
        .filter(|sibling| !known_servers(store, sibling, None, now).contains_key(&*client.name))
        .map(|sibling| (&*sibling.name, (sibling, None)))
        .collect()
}

pub(crate) fn socket_tables<'s>(
    store: &'s Store,
    service: &Service,
    now: Timestamp,
) -> impl Iterator<Item = &'s SocketTable> {
    store.vitals(&service.id, now).filter_map(|(_, vitals)| vitals.sockets.as_ref())
}

/// Returns the connections of the tasks of `client` that lead to other services.
pub(crate) fn connections_of<'s>(
    store: &'s Store,
    client: &Service,
    now: Timestamp,
) -> impl Iterator<Item = (&'s Service, &'s Connections)> {
    let all = socket_tables(store, client, now).flat_map(|table| &table.servers);
    all.filter_map(move |connections| {
        let address = connections.server.ip().to_string();
        Some((services_at(store, client, &address).pop()?, connections))
    })
}

/// Returns the possible clients of the suspects, if an error reports too many connections.
pub(crate) fn competing_clients<'s>(
    store: &'s Store,
    suspects: &[Suspect<'s>],
    crash_reason: Option<&StatedError>,
) -> Vec<&'s Service> {
    let logged = suspects.iter().flat_map(|suspect| store.running_errors(&suspect.service.id));
    let ongoing = logged.filter(|logged| logged.keeps_occurring).map(|logged| &*logged.error);
    if ongoing.chain(crash_reason).all(|error| error.kind != Some(ErrorKind::TooManyConnections)) {
        return Vec::new();
    }
    let servers = suspects.iter().skip(usize::from(suspects.len() > 1));
    let mut clients = Vec::from_iter(servers.flat_map(|server| neighbors(store, server.service)));
    clients.shared_sort_by_key(|client| (std::cmp::Reverse(client.updated), &client.id));
    clients.dedup_by_key(|client| &client.id);
    clients.truncate(MAX_SUSPECTS);
    clients
}
