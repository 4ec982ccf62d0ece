//! Orders the services of a rotation. A client with a new password can't log in to a server that
//! has the old one, and the other way around, so a server and its clients must change close together.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use skep_cluster::{Store, spec::items};

use super::StackChange;
use crate::{
    plan::{
        effects::Uptime,
        risk::{Warning, WarningId},
    },
    spec::StackObject,
};

/// The servers of each service, among the services that a rotation updates.
type Servers = BTreeMap<String, BTreeSet<String>>;

/// Sets the round in which each service is written, and warns about the clients that may fail.
pub(super) fn plan_rounds(changes: &mut [StackChange], store: &Store) -> Vec<Warning> {
    let is_secret = changes.iter().any(|change| change.kind == StackObject::Secret);
    let written = changes.iter().filter(|change| change.is_service_write());
    let names: BTreeSet<String> = written.map(|change| change.name.clone()).collect();

    let mut servers = Servers::new();
    for name in &names {
        let own = if is_secret { servers_of(name, &names, store) } else { BTreeSet::new() };
        servers.insert(name.clone(), own);
    }

    let rounds = rounds(&servers);
    for change in changes.iter_mut().filter(|change| change.is_service_write()) {
        change.round = rounds.iter().position(|round| round.contains(&change.name));
    }

    let mut warnings = Vec::from_iter(warn_about_clients(changes, &servers));
    if rounds.len() > 1 {
        let text =
            "Each step must converge before the next one starts. Keep skep running until then.";
        warnings.push(Warning::note(WarningId::WaitsBetweenSteps, text));
    }
    warnings
}

/// Warns about a deploy that replaces a shared secret. It writes the servers and their clients
/// together, but they don't restart at the same moment, and an excluded service doesn't at all.
pub(super) fn warn_about_deploy(
    changes: &mut [StackChange],
    excluded: &[String],
    store: &Store,
) -> Vec<Warning> {
    let mut users: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    for change in changes.iter().filter(|change| change.is_service_write()) {
        for id in replaced_secrets(change) {
            users.entry(id.to_owned()).or_default().insert(change.name.clone());
        }
    }

    let mut servers = Servers::new();
    for names in users.values() {
        for name in names {
            servers.entry(name.clone()).or_default().extend(servers_of(name, names, store));
        }
    }

    let uses_old_secret = |name: &&String| {
        let secrets = store.service_by_name(name).into_iter().flat_map(|service| &service.secrets);
        secrets.into_iter().any(|secret| users.contains_key(secret.id.as_str()))
    };
    let left_behind = Vec::from_iter(excluded.iter().filter(uses_old_secret).cloned());

    let mut warnings = Vec::from_iter(warn_about_clients(changes, &servers));
    if !left_behind.is_empty() {
        let text = format!(
            "The old secret stays in {}, so connections to or from the services with the new one \
             may fail.",
            left_behind.join(", ")
        );
        warnings.push(Warning::caution(WarningId::ExcludedKeepOldSecret, text));
    }
    warnings
}

/// Returns the IDs of the secrets whose files get another secret.
fn replaced_secrets(change: &StackChange) -> impl Iterator<Item = &str> {
    let [before, after] = [&change.before, &change.after]
        .map(|spec| items(&spec["TaskTemplate"]["ContainerSpec"]["Secrets"]));
    let is_replaced = move |old: &&Value| {
        let has_same_file = |new: &&Value| new["File"]["Name"] == old["File"]["Name"];
        after.iter().find(has_same_file).is_some_and(|new| new["SecretID"] != old["SecretID"])
    };
    before.iter().filter(is_replaced).filter_map(|old| old["SecretID"].as_str())
}

/// Marks the running services that have `servers` as failing until they restart, and names them.
fn warn_about_clients(changes: &mut [StackChange], servers: &Servers) -> Option<Warning> {
    let mut clients = Vec::new();
    for change in changes.iter_mut().filter(|change| change.is_service_write()) {
        let has_servers = servers.get(&change.name).is_some_and(|own| !own.is_empty());
        if has_servers && change.restarts > Some(0) {
            change.uptime = change.uptime.min(Uptime::FailsUntilRestarted);
            clients.push(change.name.clone());
        }
    }
    if clients.is_empty() {
        return None;
    }

    let their_servers = BTreeSet::from_iter(clients.iter().flat_map(|name| &servers[name]));
    let text = format!(
        "Connections from {} to {} may fail until the clients have restarted with the new secret.",
        clients.join(", "),
        Vec::from_iter(their_servers.into_iter().cloned()).join(", ")
    );
    Some(Warning::caution(WarningId::ClientsKeepOldSecret, text))
}

/// Returns those of the services `among` that the service `name` connects to.
fn servers_of(name: &str, among: &BTreeSet<String>, store: &Store) -> BTreeSet<String> {
    let Some(client) = store.service_by_name(name) else { return BTreeSet::new() };
    let dependencies = store.wiring().dependencies_of(&client.id);
    let servers = dependencies.flat_map(|dependency| &dependency.servers);
    let names = servers.filter_map(|id| store.service(id)).map(|server| server.name.to_string());
    names.filter(|server| server != name && among.contains(server)).collect()
}

/// Returns the services that are written together, in their order. Each group of connected services
/// is finished before the next one starts.
fn rounds(servers: &Servers) -> Vec<BTreeSet<String>> {
    let mut remaining: BTreeSet<String> = servers.keys().cloned().collect();
    let mut rounds = Vec::new();
    while let Some(first) = remaining.first() {
        let mut group = connected_to(first, servers);
        remaining.retain(|name| !group.contains(name));

        let mut round: BTreeSet<String>;
        (round, group) = group.into_iter().partition(|name| servers[name].is_empty());
        while !round.is_empty() {
            let clients;
            (clients, group) =
                group.into_iter().partition(|name| !servers[name].is_disjoint(&round));
            rounds.push(std::mem::replace(&mut round, clients));
        }

        // These services connect to each other, so none of them can go first.
        if !group.is_empty() {
            rounds.push(group);
        }
    }
    rounds
}

/// Returns `name`, and the services that are linked to it through any number of connections.
fn connected_to(name: &str, servers: &Servers) -> BTreeSet<String> {
    let mut group = BTreeSet::new();
    let mut queue = vec![name];
    while let Some(name) = queue.pop() {
        if group.insert(name.to_owned()) {
            let clients = servers.iter().filter(|(_, servers)| servers.contains(name));
            queue.extend(clients.map(|(client, _)| client.as_str()));
            queue.extend(servers[name].iter().map(String::as_str));
        }
    }
    group
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the rounds for entries such as `api>db,cache`, which name a service and its servers.
    fn order(entries: &str) -> String {
        let parse = |entry: &str| {
            let (name, servers) = entry.split_once('>').unwrap_or((entry, ""));
            (name.to_owned(), servers.split_terminator(',').map(str::to_owned).collect())
        };
        let rounds = rounds(&entries.split(' ').map(parse).collect());
        Vec::from_iter(rounds.into_iter().map(|round| Vec::from_iter(round).join("+"))).join(" ")
    }

    #[test]
    fn server_goes_first_and_its_clients_follow_together() {
        for (entries, expected) in [
            ("api>redis worker>redis redis", "redis api+worker"),
            ("a b c", "a b c"),
            ("api>redis backup redis", "redis api backup"),
            ("api>db,redis worker>redis db redis", "db+redis api+worker"),
            ("web>api api>redis redis", "redis api web"),
            ("web>api,redis api>redis redis", "redis api+web"),
            ("a>x b>y x y", "x a y b"),
            ("a>b b>a c>a", "a+b+c"),
        ] {
            assert_eq!(order(entries), expected, "{entries}");
        }
    }
}
