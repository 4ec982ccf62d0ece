//! Rules for objects that services share: networks, secrets, configs, ports and stacks.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_base::{
    sort::SharedSort,
    text::{name_list, pluralize},
};
use skep_cluster::{
    AddressUsage, Network, NetworkId, PublishMode, Service, ServiceDrift, Stack, StatePart,
    Subject, Timestamp, volumes::StaleCopy,
};

use crate::{
    facts::context::{Context, ServiceContext},
    problem::{Onset, Remedy, Severity, wording::predicate},
    rules::finding::Finding,
};

/// The minimum age of an unused object. A newer one may be meant for an upcoming service.
const MIN_UNUSED_AGE: Duration = Duration::from_secs(24 * 60 * 60);

/// Explains a dangling reference. The engine refuses to remove an object that is in use, but a race
/// between two clients or a restore can still leave one.
const DANGLING_EXPLANATION: &str = "Running tasks are not affected, but new tasks can't start.";

/// Reports the references that have been missing for [`crate::Thresholds::grace`].
fn dangling_reference<'n>(
    s: &ServiceContext<'_>,
    (part, kind_name): (StatePart, &str),
    references: impl Iterator<Item = (&'n str, &'n str)>,
) -> Option<Finding> {
    let absent =
        references.filter_map(|(id, name)| Some((name, s.cx.store.absent_since(part, id)?)));
    // Wait for the grace period, because a service that was just updated may have dropped it.
    let absent: Vec<(&str, Timestamp)> =
        absent.filter(|(_, at)| s.cx.has_elapsed(*at, s.cx.thresholds.grace)).collect();
    let since = absent.iter().map(|(_, at)| *at).min()?;
    let (noun, verb) = if absent.len() == 1 {
        (kind_name.to_owned(), "does")
    } else {
        (format!("{kind_name}s"), "do")
    };
    let missing_names = name_list(absent.iter().map(|(name, _)| *name));
    Some(
        Finding::warning(
            predicate(format!("refers to {noun} {missing_names}, which {verb} not exist")),
            since,
        )
        .explanation(DANGLING_EXPLANATION)
        .remedy(Remedy::Update, format!("use another {kind_name}, or remove the reference"))
        .remedy(Remedy::Describe, "check the service's references"),
    )
}

/// Reports a service that refers to a secret that no longer exists.
pub fn secret_gone(s: &ServiceContext<'_>) -> Option<Finding> {
    let references = s.service.secrets.iter().map(|r| (r.id.as_str(), &*r.name));
    dangling_reference(s, (StatePart::Secrets, "secret"), references)
}

/// Reports a service that refers to a config that no longer exists.
pub fn config_gone(s: &ServiceContext<'_>) -> Option<Finding> {
    let references = s.service.configs.iter().map(|r| (r.id.as_str(), &*r.name));
    dangling_reference(s, (StatePart::Configs, "config"), references)
}

/// Reports a service that refers to a network that no longer exists. Node-local predefined networks
/// are missing from the network list, so they are looked up separately.
pub fn network_gone(s: &ServiceContext<'_>) -> Option<Finding> {
    let references = s.service.networks.iter().map(|id| (id.as_str(), id.short()));
    dangling_reference(s, (StatePart::Networks, "network"), references)
}

/// Reports networks that are almost out of addresses. Tasks that are shutting down are not counted,
/// because an update temporarily uses extra addresses.
///
/// The threshold is [`crate::Thresholds::full_percent`].
pub fn network_full(cx: &Context<'_>) -> Vec<Finding> {
    let store = cx.store;
    if !store.has_list(StatePart::Networks) || store.tasks_unavailable() {
        return Vec::new();
    }

    let to_finding = |(network, usage): (&Network, AddressUsage)| {
        let message = format!(
            "network {}: {} of {} addresses are in use ({})",
            network.name,
            usage.used(),
            usage.capacity.unwrap_or_default(),
            network.format_subnets()
        );
        Finding::warning(message, Onset::Unknown)
            .about(Subject::Network(network.id.clone()))
            .explanation(
                "Every task, service VIP and node with a task uses one address. So do \
            standalone containers, which managers don't report. A subnet can't be resized.",
            )
            .remedy(Remedy::Scale, "run fewer tasks on this network")
            .remedy(Remedy::Update, "move services to a network with a larger subnet")
    };
    let mut full: Vec<(&Network, AddressUsage)> =
        store.networks().filter_map(|n| Some((n, usage_if_full(cx, n)?))).collect();
    full.shared_sort_by_key(|(network, _)| (&network.name, &network.id));
    full.into_iter().map(to_finding).collect()
}

/// Returns the address usage of `network`, if it has reached the threshold.
fn usage_if_full(cx: &Context<'_>, network: &Network) -> Option<AddressUsage> {
    let capacity = network.address_capacity()?;
    let is_full = |used: u64| used * 100 >= capacity * cx.thresholds.full_percent;
    // The cheap upper bound rules out almost all networks.
    if !is_full(cx.store.max_address_usage(network)) {
        return None;
    }

    let usage = cx.store.address_usage(network);
    is_full(usage.used() - usage.stopping).then_some(usage)
}

/// Reports overlay networks that hide the nodes' own network from their tasks. Swarm's default
/// address pool, 10.0.0.0/8, does not avoid the addresses of the nodes.
pub fn subnet_covers_nodes(cx: &Context<'_>) -> Vec<Finding> {
    let nodes = cx.store.nodes().collect();
    let to_finding = |network: &Network| {
        let mut subnets = network.subnets.iter();
        let (subnet, node) = subnets.find_map(|s| Some((&s.subnet, s.hidden_node(&nodes)?)))?;
        let message = format!(
            "tasks on network {} can't reach {} or other hosts in {subnet}",
            network.name, node.hostname
        );
        Some(
            Finding::advice(message)
                .about(Subject::Network(network.id.clone()))
                .explanation(
                    "The network's subnet contains the node's address, so tasks look for that \
                     address on the overlay.",
                )
                .remedy(
                    Remedy::Update,
                    "if tasks need those hosts, use a network with another subnet",
                ),
        )
    };
    let mut overlays: Vec<&Network> =
        cx.store.networks().filter(|network| &*network.driver == "overlay").collect();
    overlays.shared_sort_by_key(|network| (&network.name, &network.id));
    overlays.into_iter().filter_map(to_finding).collect()
}

/// Reports a port that several services publish. Host-mode ports can coexist because the scheduler
/// keeps them on separate nodes, but the routing mesh binds its port on every node.
pub fn port_conflict(cx: &Context<'_>) -> Option<Finding> {
    let mut text: Vec<String> = Vec::new();
    let shared = cx.store.relations().ports().filter(|(.., publishers)| publishers.len() > 1);
    for (port, protocol, publishers) in shared {
        let services: BTreeSet<&str> = publishers
            .iter()
            .filter_map(|p| cx.store.service(&p.service))
            .map(|s| &*s.name)
            .collect();
        let has_mesh = publishers.iter().any(|p| p.mode != PublishMode::Host);
        if has_mesh && services.len() > 1 {
            text.push(format!("{port}/{protocol} is published by {}", name_list(services)));
        }
    }
    let (first, others) = text.split_first()?;
    let more = match others.len() {
        0 => String::new(),
        n => format!(" (and {})", pluralize(n, "more port", "more ports")),
    };
    let mut finding = Finding::warning(format!("port {first}{more}"), Onset::Unknown)
        .explanation(
            "The routing mesh binds the port on every node for a single service. Which \
            service gets it is unpredictable.",
        )
        .remedy(Remedy::Update, "move one of the services to another port");
    for conflict in others {
        finding = finding.fact(None, format!("port {conflict}"));
    }
    Some(finding)
}

fn named_stacks<'a>(cx: &Context<'a>) -> impl Iterator<Item = &'a Stack> {
    cx.store.relations().stacks().iter().filter(|stack| !stack.name.is_empty())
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
        !service.is_updating()
            && cx.has_elapsed(service.spec_changed_at(), cx.thresholds.update_slow)
    };
    let is_settled = |versions: &[(&str, Vec<&Service>)]| {
        versions.iter().all(|(_, all)| all.iter().all(settled))
    };
    images.retain(|_, versions| is_settled(versions));
    let describe_version = |(version, services): &(&str, Vec<&Service>)| {
        format!("{version} ({})", name_list(services.iter().map(|s| &*s.name)))
    };
    let describe_image = |(image, versions): (&str, Vec<(&str, Vec<&Service>)>)| {
        let versions: Vec<String> = versions.iter().map(describe_version).collect();
        format!(
            "stack {} runs multiple versions of {image}: {}",
            stack.name,
            versions.join(" and ")
        )
    };
    images.into_iter().map(describe_image).collect()
}

/// Reports stacks whose services run different versions of one image outside of a deploy.
///
/// A deploy may take [`crate::Thresholds::update_slow`].
pub fn stack_versions(cx: &Context<'_>) -> Vec<Finding> {
    named_stacks(cx).filter_map(|stack| versions_finding(cx, stack)).collect()
}

fn versions_finding(cx: &Context<'_>, stack: &Stack) -> Option<Finding> {
    let text = versions(cx, stack);
    let (first, others) = text.split_first()?;
    let more = match others.len() {
        0 => String::new(),
        n => format!(", and {n} more"),
    };
    let finding = Finding::advice(format!("{first}{more}"))
        .about(Subject::Stack(stack.name.clone()))
        .explanation("A deploy did not finish, or a service was updated manually.")
        .remedy(Remedy::Update, "use the same version for all of them if they should match");
    Some(others.iter().fold(finding, |finding, mismatch| finding.fact(None, mismatch.clone())))
}

/// The time that a deploy gets to update all of its services.
const DEPLOY_GRACE: Duration = Duration::from_secs(60);
/// The maximum number of drifted services to list in the message.
const MAX_DRIFTED_LISTED: usize = 2;

/// Reports stacks with changes since their last deploy, which the next deploy would revert.
pub fn stack_drift(cx: &Context<'_>) -> Vec<Finding> {
    named_stacks(cx).filter_map(|stack| drift_finding(cx, stack)).collect()
}

fn drift_finding(cx: &Context<'_>, stack: &Stack) -> Option<Finding> {
    let drift = cx.store.drift(&stack.name).filter(|drift| drift.deploy.is_some())?;
    let services = stack.services.iter().filter_map(|id| cx.store.service(id));
    let updating: Vec<&str> =
        services.filter(|entry| entry.is_updating()).map(|entry| &*entry.name).collect();
    // Skip rollouts in progress, which someone is already watching, and replica changes, which
    // an autoscaler may make constantly.
    let drifted = drift.services.iter().filter(|entry| {
        !entry.is_only_scaled()
            && !updating.contains(&&*entry.name)
            && cx.has_elapsed(entry.since, DEPLOY_GRACE)
    });
    let drifted: Vec<&ServiceDrift> = drifted.collect();
    let newest = drifted.iter().max_by_key(|entry| entry.since)?;

    let briefs = drifted.iter().map(|entry| entry.summary(&stack.name));
    let mut text = briefs.clone().take(MAX_DRIFTED_LISTED).collect::<Vec<_>>().join("; ");
    if drifted.len() > MAX_DRIFTED_LISTED {
        text += &format!("; and {} more", drifted.len() - MAX_DRIFTED_LISTED);
    }
    if let Some(author) = newest.causes.last() {
        text += &format!(" ({author})");
    }

    let text = format!("{} has drifted: {text}", stack.name);
    let finding = Finding::new(Severity::Advice, text, newest.since)
        .about(Subject::Stack(stack.name.clone()))
        .explanation("The next deploy reverts this unless you update the Compose file.")
        .remedy(Remedy::Describe, "see the changes as a Compose file")
        .remedy(Remedy::Update, "redeploy the stack; the plan shows what will be reverted");
    Some(briefs.fold(finding, |finding, entry| finding.fact(None, entry)))
}

/// Reports stacks whose last deploy stopped before all of its changes were applied.
pub fn deploy_unfinished(cx: &Context<'_>) -> Vec<Finding> {
    named_stacks(cx).filter_map(|stack| unfinished_deploy_finding(cx, stack)).collect()
}

fn unfinished_deploy_finding(cx: &Context<'_>, stack: &Stack) -> Option<Finding> {
    let unfinished = cx.store.drift(&stack.name)?.unfinished.as_ref()?;
    // Give the user time to resume or roll back the deploy.
    if unfinished.is_in_progress || !cx.has_elapsed(Some(unfinished.deploy.at), DEPLOY_GRACE) {
        return None;
    }

    let text = format!("{}: {}", stack.name, unfinished.describe());
    let finding = Finding::new(Severity::Advice, text, Some(unfinished.deploy.at))
        .about(Subject::Stack(stack.name.clone()))
        .explanation(
            "The deploy was interrupted or one of its changes failed, so the stack \
            only partly matches its Compose file.",
        )
        .remedy(Remedy::Update, "redeploy the stack; the plan shows the remaining changes");
    let remaining = unfinished.changes.iter().skip(unfinished.applied);
    Some(remaining.fold(finding, |finding, write| finding.fact(None, write.clone())))
}

/// Returns the names of objects that no service uses in its current or previous spec.
fn unused<'o>(
    cx: &Context<'_>,
    part: StatePart,
    all: impl Iterator<Item = (&'o str, &'o str, Option<Timestamp>, bool)>,
) -> Vec<&'o str> {
    let store = cx.store;
    // With incomplete data, an object may be used by a service that was not listed.
    if !store.has_list(part) || !store.services_known() || store.leaderless().is_some() {
        return Vec::new();
    }
    let relations = store.relations();
    let spare = all.filter(|(id, .., is_used)| !is_used && !relations.is_used_by_previous_spec(id));
    let mut names: Vec<&str> = spare
        .filter(|(_, _, created_at, _)| cx.has_elapsed(*created_at, MIN_UNUSED_AGE))
        .map(|(_, name, ..)| name)
        .collect();
    names.sort_unstable();
    names
}

fn unused_finding(
    object_names: Vec<&str>,
    singular: &str,
    plural: &str,
    explanation: &str,
    command: &str,
) -> Option<Finding> {
    let how_many = pluralize(object_names.len(), singular, plural);
    let verb = if object_names.len() == 1 { "is" } else { "are" };
    (!object_names.is_empty()).then(|| {
        Finding::advice(format!(
            "{how_many} {verb} not used by any service: {}",
            name_list(object_names)
        ))
        .explanation(explanation)
        .remedy(Remedy::Manual, format!("if no longer needed, run {command}"))
    })
}

/// Reports secrets that no service uses.
pub fn secret_unused(cx: &Context<'_>) -> Option<Finding> {
    let relations = cx.store.relations();
    let used = |id| !relations.with_secret(id).is_empty();
    let all = cx.store.secrets().map(|s| (s.id.as_str(), &*s.name, s.created, used(&s.id)));
    let explanation = "Unused secrets are often left over from a rotation and still contain old \
        credentials.";
    let names = unused(cx, StatePart::Secrets, all);
    unused_finding(
        names,
        "secret",
        "secrets",
        explanation,
        "docker secret rm, which deletes the value for good",
    )
}

/// Reports configs that no service uses, other than skep's own records.
pub fn config_unused(cx: &Context<'_>) -> Option<Finding> {
    let relations = cx.store.relations();
    let used = |id| !relations.with_config(id).is_empty();
    let configs = cx
        .store
        .configs()
        .filter(|config| !config.is_silence() && StaleCopy::from_config(config).is_none());
    let all = configs.map(|c| (c.id.as_str(), &*c.name, c.created, used(&c.id)));
    let explanation = "Every manager stores unused configs and includes them in each snapshot of \
        the Swarm state.";
    let names = unused(cx, StatePart::Configs, all);
    unused_finding(
        names,
        "config",
        "configs",
        explanation,
        "docker config rm, which deletes the content for good",
    )
}

/// Reports networks that no service uses. Attachable networks are skipped, because managers do not
/// report the standalone containers that may be using them.
pub fn network_unused(cx: &Context<'_>) -> Option<Finding> {
    let relations = cx.store.relations();
    let used = |n: &Network| {
        let joined = |id: &NetworkId| !relations.on_network(id).is_empty();
        n.ingress || n.attachable || n.is_predefined() || joined(&n.id)
    };
    let all = cx.store.networks().map(|n| (n.id.as_str(), &*n.name, n.created, used(n)));
    let explanation = "An unused network still holds its subnet, so no other network can use that \
        range.";
    let names = unused(cx, StatePart::Networks, all);
    unused_finding(names, "network", "networks", explanation, "docker network rm")
}
