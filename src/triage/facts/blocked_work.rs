//! Recognizes the errors that keep a service from doing its work. They are the only logged errors
//! that skep looks for by itself, and the only ones that the wall shows.

use std::time::Duration;

use skep_cluster::{
    Service, Store, Timestamp,
    evidence::RunningError,
    logs::{ErrorKind, StatedError},
};

use super::{
    onset_window::began_with_release, suspects::FIRST_EPHEMERAL_PORT, upstream::servers_of,
};

/// How long an error must have been occurring. A restart or a failover causes shorter bursts.
const MIN_DURATION: Duration = Duration::from_secs(20);
/// How long a new task of a server may take to accept connections.
const SERVER_STARTUP_TIME: Duration = Duration::from_secs(30);

/// Returns true if `error` is about the storage of `service`, or about a server of this Swarm.
pub(crate) fn may_block_work(store: &Store, service: &Service, error: &StatedError) -> bool {
    match error.kind {
        Some(ErrorKind::DiskFull | ErrorKind::ReadOnly) => true,
        // The servers of a proxy are sites, which are judged by their requests.
        _ if is_proxy(store, service) => false,
        Some(kind) if kind.is_connection_failure() || kind.is_rejection() => {
            let servers = possible_servers(store, service, error);
            // The rules for its tasks decide whether the absence of a server is a problem.
            let is_absent = |server: &&Service| {
                server.wants_tasks() && store.representative_task(server).is_none()
            };
            !servers.iter().all(is_absent)
        }
        _ => false,
    }
}

/// Returns true if `logged` is new, has persisted, and keeps `service` from working.
pub(crate) fn blocks_work(store: &Store, service: &Service, logged: &RunningError) -> bool {
    let error = &logged.error;
    let is_candidate = logged.keeps_occurring
        && logged.has_onset
        && !logged.is_request
        && logged.recurring_since().age(logged.last) >= MIN_DURATION
        && may_block_work(store, service, error);
    if !is_candidate {
        return false;
    }
    let Some(kind) = error.kind.filter(|kind| kind.involves_server()) else { return true };

    let servers = possible_servers(store, service, error);
    if error.host.is_some() && servers.iter().any(|s| was_starting(store, s, logged.last)) {
        return false;
    }

    // An error without a host may be about a user's login or an external server, and a busy server
    // causes some timeouts. Such an error needs a second sign.
    let names_server = error.host.is_some() && kind != ErrorKind::Timeout;
    let is_confirmed_by = |server: &&Service| {
        if kind.is_rejection() { has_logged(store, server, kind) } else { !server.wants_tasks() }
    };
    names_server
        || logged.has_displaced_work
        || servers.iter().any(is_confirmed_by)
        || began_with_release(logged, service, store)
}

/// Returns the services that `error` names, or all known servers of `client` if it names no host.
fn possible_servers<'s>(
    store: &'s Store,
    client: &Service,
    error: &StatedError,
) -> Vec<&'s Service> {
    if error.host.is_none() {
        let dependencies = store.wiring().dependencies_of(&client.id);
        let servers = dependencies.flat_map(|dependency| &dependency.servers);
        return servers.filter_map(|id| store.service(id)).collect();
    }

    // A server that rejects a login names the address of its client.
    let names_client =
        error.kind.is_some_and(ErrorKind::is_rejection) && error.port >= Some(FIRST_EPHEMERAL_PORT);
    let servers = servers_of(store, client, error).into_iter().map(|server| server.service);
    servers.filter(|server| !names_client && server.id != client.id).collect()
}

fn is_proxy(store: &Store, service: &Service) -> bool {
    let mut routes = store.wiring().routes_involving(&service.id);
    service.wiring.proxy.is_some() || routes.any(|route| route.service != service.id)
}

fn was_starting(store: &Store, server: &Service, at: Timestamp) -> bool {
    let started_at = store.representative_task(server).and_then(|task| task.since);
    started_at.is_some_and(|started_at| started_at.age(at) < SERVER_STARTUP_TIME)
}

fn has_logged(store: &Store, service: &Service, kind: ErrorKind) -> bool {
    let sampled = store.log_sample(&service.id).into_iter().flat_map(|sample| &sample.errors);
    let searched = store.running_errors(&service.id).filter(|logged| logged.keeps_occurring);
    let mut errors = sampled.map(|seen| &seen.error).chain(searched.map(|logged| &*logged.error));
    errors.any(|error| error.kind == Some(kind))
}
