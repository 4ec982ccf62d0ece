//! Rules for objects that services share: networks, secrets, configs, ports and stacks.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use crate::{
    cluster::{
        AddressUse, Network, NetworkId, Part, PublishMode, Service, ServiceDrift, Stack, Subject,
        Timestamp,
    },
    text::count,
    triage::{Began, Context, Remedy, ServiceContext, Severity, context::names, rule::Found},
};

/// The minimum age of an unused object. A newer one may be meant for an upcoming service.
const UNUSED: Duration = Duration::from_secs(24 * 60 * 60);

/// Explains a dangling reference. The engine refuses to remove an object that is in use, but a race
/// between two clients or a restore can still leave one.
const GONE: &str = "Running tasks are not affected, but new tasks can't start.";

fn gone<'n>(
    s: &ServiceContext<'_>,
    (part, word): (Part, &str),
    named: impl Iterator<Item = (&'n str, &'n str)>,
) -> Option<Found> {
    let absent = named.filter_map(|(id, name)| Some((name, s.cx.store.absent_since(part, id)?)));
    // Wait for the grace period, because a service that was just updated may have dropped it.
    let absent: Vec<(&str, Timestamp)> =
        absent.filter(|(_, at)| s.cx.lasts(*at, s.cx.thresholds.grace)).collect();
    let since = absent.iter().map(|(_, at)| *at).min()?;
    let (what, exist) =
        if absent.len() == 1 { (word.to_owned(), "does") } else { (format!("{word}s"), "do") };
    let which = names(absent.iter().map(|(name, _)| *name));
    Some(
        Found::warning(
            format!("{} refers to {what} {which}, which {exist} not exist", s.service.name),
            since,
        )
        .why(GONE)
        .remedy(Remedy::Update, format!("use another {word}, or remove the reference (Ctrl-e)"))
        .remedy(Remedy::Describe, "check the service's references"),
    )
}

/// Reports a service that refers to a secret that no longer exists.
pub fn secret_gone(s: &ServiceContext<'_>) -> Option<Found> {
    let named = s.service.secrets.iter().map(|r| (r.id.as_str(), &*r.name));
    gone(s, (Part::Secrets, "secret"), named)
}

/// Reports a service that refers to a config that no longer exists.
pub fn config_gone(s: &ServiceContext<'_>) -> Option<Found> {
    let named = s.service.configs.iter().map(|r| (r.id.as_str(), &*r.name));
    gone(s, (Part::Configs, "config"), named)
}

/// Reports a service that refers to a network that no longer exists. Node-local predefined networks
/// are missing from the network list, so they are looked up separately.
pub fn network_gone(s: &ServiceContext<'_>) -> Option<Found> {
    let named = s.service.networks.iter().map(|id| (id.as_str(), id.short()));
    gone(s, (Part::Networks, "network"), named)
}

/// Reports networks that are almost out of addresses. Tasks that are shutting down are not counted,
/// because an update temporarily uses extra addresses.
pub fn network_full(cx: &Context<'_>) -> Vec<Found> {
    let store = cx.store;
    if !store.lists(Part::Networks) || store.tasks_refused() {
        return Vec::new();
    }
    let is_full = |network: &Network| -> Option<AddressUse> {
        let most = network.addresses()?;
        let limit = |used: u64| used * 100 >= most * cx.thresholds.full_percent;
        // The cheap upper bound rules out almost all networks.
        let found =
            limit(store.address_use_at_most(network)).then(|| store.address_use(network))?;
        limit(found.used() - found.leaving).then_some(found)
    };
    let told = |(network, found): (&Network, AddressUse)| {
        let words = format!(
            "network {}: {} of {} addresses are in use ({})",
            network.name,
            found.used(),
            found.capacity.unwrap_or_default(),
            network.subnet_words()
        );
        Found::warning(words, Began::Unknown)
        .about(Subject::Network(network.id.clone()))
        .why("Every task, service VIP and node with a task uses one address. So do standalone containers, which managers don't report. A subnet can't be resized.")
        .remedy(Remedy::Scale, "run fewer tasks on this network")
        .remedy(Remedy::Update, "or move services to a network with a larger subnet (Ctrl-e: Networks)")
    };
    let mut full: Vec<(&Network, AddressUse)> =
        store.networks().filter_map(|n| Some((n, is_full(n)?))).collect();
    full.sort_by_key(|(network, _)| (&network.name, &network.id));
    full.into_iter().map(told).collect()
}

/// Reports a port that several services publish. Host-mode ports can coexist because the scheduler
/// keeps them on separate nodes, but the routing mesh binds its port on every node.
pub fn port_twice(cx: &Context<'_>) -> Option<Found> {
    let mut said: Vec<String> = Vec::new();
    let shared = cx.store.relations().ports().filter(|(.., publishers)| publishers.len() > 1);
    for (port, protocol, publishers) in shared {
        let services: BTreeSet<&str> = publishers
            .iter()
            .filter_map(|p| cx.store.service(&p.service))
            .map(|s| &*s.name)
            .collect();
        let has_mesh = publishers.iter().any(|p| p.mode != PublishMode::Host);
        if has_mesh && services.len() > 1 {
            said.push(format!("{port}/{protocol} is published by {}", names(services)));
        }
    }
    let (first, others) = said.split_first()?;
    let more = match others.len() {
        0 => String::new(),
        n => format!(" (and {})", count(n, "more port", "more ports")),
    };
    let mut found = Found::warning(format!("port {first}{more}"), Began::Unknown)
        .why("The routing mesh binds the port on every node for a single service. Which service gets it is unpredictable.")
        .remedy(Remedy::Update, "move one of the services to another port (Ctrl-e: EndpointSpec.Ports)");
    for one in others {
        found = found.fact(None, format!("port {one}"));
    }
    Some(found)
}

/// Describes each image that a stack runs in several versions, ignoring recently updated services.
fn versions(cx: &Context<'_>, stack: &Stack) -> Vec<String> {
    let mut images: BTreeMap<&str, Vec<(&str, Vec<&Service>)>> = BTreeMap::new();
    for image in &stack.images {
        let services = image.services.iter().filter_map(|id| cx.store.service(id)).collect();
        images.entry(&image.repository).or_default().push((&image.version, services));
    }
    images.retain(|_, versions| versions.len() > 1);
    let settled = |service: &&Service| {
        !service.is_updating() && cx.lasts(service.changed(), cx.thresholds.update_slow)
    };
    let is_settled = |versions: &[(&str, Vec<&Service>)]| {
        versions.iter().all(|(_, all)| all.iter().all(settled))
    };
    images.retain(|_, versions| is_settled(versions));
    let words = |(version, services): &(&str, Vec<&Service>)| {
        format!("{version} ({})", names(services.iter().map(|s| &*s.name)))
    };
    let of = |(image, versions): (&str, Vec<(&str, Vec<&Service>)>)| {
        let versions: Vec<String> = versions.iter().map(words).collect();
        format!(
            "stack {} runs multiple versions of {image}: {}",
            stack.name,
            versions.join(" and ")
        )
    };
    images.into_iter().map(of).collect()
}

/// Reports stacks whose services run different versions of one image outside of a deploy.
pub fn stack_versions(cx: &Context<'_>) -> Vec<Found> {
    let told = |stack: &Stack| {
        let said = versions(cx, stack);
        let (first, others) = said.split_first()?;
        let more = match others.len() {
            0 => String::new(),
            n => format!(", and {n} more"),
        };
        let found = Found::advice(format!("{first}{more}"))
            .about(Subject::Stack(stack.name.clone()))
            .why("A deploy did not finish, or a service was updated manually.")
            .remedy(Remedy::Update, "use the same version for all of them if they should match");
        Some(others.iter().fold(found, |found, one| found.fact(None, one.clone())))
    };
    let stacks = cx.store.relations().stacks().iter().filter(|stack| !stack.name.is_empty());
    stacks.filter_map(told).collect()
}

/// The time that a deploy gets to update all of its services.
const DEPLOYED: Duration = Duration::from_secs(60);
/// The maximum number of drifted services to list in the message.
const DRIFTED: usize = 2;

/// Reports stacks with changes since their last deploy, which the next deploy would revert.
pub fn stack_drift(cx: &Context<'_>) -> Vec<Found> {
    let told = |stack: &Stack| {
        let drift = cx.store.drift(&stack.name).filter(|drift| drift.deploy.is_some())?;
        let services = stack.services.iter().filter_map(|id| cx.store.service(id));
        let updating: Vec<&str> =
            services.filter(|one| one.is_updating()).map(|one| &*one.name).collect();
        // Skip rollouts in progress, which someone is already watching, and replica changes, which
        // an autoscaler may make constantly.
        let left = drift.services.iter().filter(|one| {
            !one.is_only_scaled()
                && !updating.contains(&&*one.name)
                && cx.lasts(one.since, DEPLOYED)
        });
        let left: Vec<&ServiceDrift> = left.collect();
        let newest = left.iter().max_by_key(|one| one.since)?;
        let briefs = left.iter().map(|one| one.brief(&stack.name));
        let mut said = briefs.clone().take(DRIFTED).collect::<Vec<_>>().join("; ");
        if left.len() > DRIFTED {
            said += &format!("; and {} more", left.len() - DRIFTED);
        }
        if let Some(by) = newest.by.last() {
            said += &format!(" ({by})");
        }
        let said = format!("{} differs from its last deploy: {said}", stack.name);
        let found = Found::new(Severity::Advice, said, newest.since)
            .about(Subject::Stack(stack.name.clone()))
            .why("The next deploy reverts this unless you update the Compose file.")
            .remedy(Remedy::Update, "redeploy the stack; the plan shows what will be reverted");
        Some(briefs.fold(found, |found, one| found.fact(None, one)))
    };
    let stacks = cx.store.relations().stacks().iter().filter(|stack| !stack.name.is_empty());
    stacks.filter_map(told).collect()
}

/// Reports stacks whose last deploy stopped before all of its changes were applied.
pub fn deploy_unfinished(cx: &Context<'_>) -> Vec<Found> {
    let told = |stack: &Stack| {
        let one = cx.store.drift(&stack.name)?.unfinished.as_ref()?;
        // Give the user time to resume or roll back the deploy.
        if one.is_under_way || !cx.lasts(Some(one.deploy.at), DEPLOYED) {
            return None;
        }
        let said = format!("{}: {}", stack.name, one.said());
        let found = Found::new(Severity::Advice, said, Some(one.deploy.at))
            .about(Subject::Stack(stack.name.clone()))
            .why("The deploy was interrupted or one of its changes failed, so the stack only partly matches its Compose file.")
            .remedy(Remedy::Update, "redeploy the stack; the plan shows the remaining changes");
        let left = one.writes.iter().skip(one.done);
        Some(left.fold(found, |found, write| found.fact(None, write.clone())))
    };
    let stacks = cx.store.relations().stacks().iter().filter(|stack| !stack.name.is_empty());
    stacks.filter_map(told).collect()
}

/// Returns the names of objects that no service uses in its current or previous spec.
fn unused<'o>(
    cx: &Context<'_>,
    part: Part,
    all: impl Iterator<Item = (&'o str, &'o str, Option<Timestamp>, bool)>,
) -> Vec<&'o str> {
    let store = cx.store;
    // With incomplete data, an object may be used by a service that was not listed.
    if !store.lists(part) || !store.services_known() || store.leaderless().is_some() {
        return Vec::new();
    }
    let relations = store.relations();
    let spare = all.filter(|(id, .., is_used)| !is_used && !relations.is_named_before(id));
    let mut names: Vec<&str> =
        spare.filter(|(_, _, made, _)| cx.lasts(*made, UNUSED)).map(|(_, name, ..)| name).collect();
    names.sort_unstable();
    names
}

fn told_unused(
    names_of: Vec<&str>,
    one: &str,
    many: &str,
    why: &str,
    command: &str,
) -> Option<Found> {
    let how_many = count(names_of.len(), one, many);
    let is = if names_of.len() == 1 { "is" } else { "are" };
    (!names_of.is_empty()).then(|| {
        Found::advice(format!("{how_many} {is} not used by any service: {}", names(names_of)))
            .why(why)
            .remedy(Remedy::Describe, format!("if no longer needed, run {command}"))
    })
}

/// Reports secrets that no service uses.
pub fn secret_unused(cx: &Context<'_>) -> Option<Found> {
    let relations = cx.store.relations();
    let used = |id| !relations.with_secret(id).is_empty();
    let all = cx.store.secrets().map(|s| (s.id.as_str(), &*s.name, s.created, used(&s.id)));
    let why =
        "Unused secrets are often left over from a rotation and still contain old credentials.";
    let names = unused(cx, Part::Secrets, all);
    told_unused(names, "secret", "secrets", why, "docker secret rm")
}

/// Reports configs that no service uses.
pub fn config_unused(cx: &Context<'_>) -> Option<Found> {
    let relations = cx.store.relations();
    let used = |id| !relations.with_config(id).is_empty();
    let all = cx.store.configs().map(|c| (c.id.as_str(), &*c.name, c.created, used(&c.id)));
    let why = "Every manager stores unused configs and includes them in each snapshot of the swarm state.";
    let names = unused(cx, Part::Configs, all);
    told_unused(names, "config", "configs", why, "docker config rm")
}

/// Reports networks that no service uses. Attachable networks are skipped, because managers do not
/// report the standalone containers that may be using them.
pub fn network_unused(cx: &Context<'_>) -> Option<Found> {
    let relations = cx.store.relations();
    let used = |n: &Network| {
        let joined = |id: &NetworkId| !relations.on_network(id).is_empty();
        n.ingress || n.attachable || n.is_predefined() || joined(&n.id)
    };
    let all = cx.store.networks().map(|n| (n.id.as_str(), &*n.name, n.created, used(n)));
    let why = "An unused network still holds its subnet, so no other network can use that range.";
    let names = unused(cx, Part::Networks, all);
    told_unused(names, "network", "networks", why, "docker network rm")
}
