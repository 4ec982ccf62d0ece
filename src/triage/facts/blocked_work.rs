//! Recognizes the errors that keep a service from doing its work, or that a release has brought.
//! They are the only logged errors that the wall shows.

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

/// Returns true if `error` may keep `service` from working, and no other rule covers that.
pub(crate) fn may_block_work(store: &Store, service: &Service, error: &StatedError) -> bool {
    if is_about_storage(error) {
        return true;
    }
    // The servers of a proxy are sites, which are judged by their requests.
    if is_proxy(store, service) {
        return false;
    }

    // The rules for its tasks decide whether the absence of a server is a problem.
    let servers = possible_servers(store, service, error);
    let is_absent =
        |server: &&Service| server.wants_tasks() && store.representative_task(server).is_none();
    servers.is_empty() || !servers.iter().all(is_absent)
}

/// Returns true if `logged` is new, and will soon have lasted long enough to be judged.
pub(crate) fn awaits_verdict(logged: &RunningError, now: Timestamp) -> bool {
    logged.has_onset
        && logged.keeps_occurring
        && !logged.is_request
        && logged.recurring_since().age(now) < 2 * MIN_DURATION
}

/// Returns true if `logged` is new, has persisted, and either keeps `service` from working or began
/// with its release.
pub(crate) fn blocks_work(store: &Store, service: &Service, logged: &RunningError) -> bool {
    let error = &logged.error;
    if logged.has_ended_work {
        return may_block_work(store, service, error);
    }

    let is_candidate = logged.keeps_occurring
        && logged.has_onset
        && !logged.is_request
        && logged.recurring_since().age(logged.last) >= MIN_DURATION
        && may_block_work(store, service, error);
    if !is_candidate {
        return false;
    }
    if is_about_storage(error) {
        return true;
    }

    let servers = possible_servers(store, service, error);
    if error.host.is_some() && servers.iter().any(|s| was_starting(store, s, logged.last)) {
        return false;
    }
    if logged.has_displaced_work || began_with_release(logged, service, store) {
        return true;
    }

    // An error without a host may be about a user's login or an external server, and a busy server
    // causes some timeouts. Such an error needs a second sign.
    let Some(kind) = error.kind else { return false };
    let names_server = error.host.is_some() && kind != ErrorKind::Timeout;
    let is_confirmed_by = |server: &&Service| {
        if kind.is_rejection() { has_logged(store, server, kind) } else { !server.wants_tasks() }
    };
    names_server && !servers.is_empty() || servers.iter().any(is_confirmed_by)
}

fn is_about_storage(error: &StatedError) -> bool {
    matches!(error.kind, Some(ErrorKind::DiskFull | ErrorKind::ReadOnly))
}

/// Returns the services that `error` names, or all known servers of `client` if it names no host.
/// An error that is not about a connection has none.
fn possible_servers<'s>(
    store: &'s Store,
    client: &Service,
    error: &StatedError,
) -> Vec<&'s Service> {
    if !error.kind.is_some_and(|kind| kind.is_connection_failure() || kind.is_rejection()) {
        return Vec::new();
    }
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
    let seen = store.log_activity(&service.id).into_iter().flat_map(|activity| &activity.errors);
    let searched = store.running_errors(&service.id).filter(|logged| logged.keeps_occurring);
    let mut errors = seen.map(|seen| &seen.error).chain(searched.map(|logged| &*logged.error));
    errors.any(|error| error.kind == Some(kind))
}
