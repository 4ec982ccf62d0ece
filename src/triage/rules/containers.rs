//! Rules for what really runs on the nodes, as opposed to what the managers believe.

use std::collections::{BTreeMap, BTreeSet};

use skep_base::text::{name_list, pluralize, shell_quote};
use skep_cluster::{
    Container, ContainerState, Membership, Mount, Node, PublishMode, ServiceId, Store, Subject,
    Task,
    evidence::EVIDENCE_VALIDITY,
    hosts::{ContainerDetails, Host},
    wiring::StandaloneProxy,
};

use crate::{
    facts::{
        context::Context,
        error_class::{ErrorClass, classify},
    },
    problem::{Onset, Remedy, Severity, wording::predicate},
    rules::finding::{Finding, MAX_EVIDENCE_ITEMS},
};

fn current_hosts<'a>(cx: &Context<'a>) -> impl Iterator<Item = (&'a Node, &'a Host)> {
    cx.store.hosts().filter(|(_, host)| cx.is_recent(host.read_at, EVIDENCE_VALIDITY))
}

/// Returns true if the last reading of `node` supports a finding, which only another
/// reading can end.
pub fn has_faulty_container(store: &Store, node: &Node) -> bool {
    store.host(&node.id).is_some_and(|host| {
        !host.leftovers.is_empty()
            || paused_tasks(store, node, host).next().is_some()
            || failed_containers(host).next().is_some()
    })
}

/// Reports the containers that still run after their tasks have ended.
pub fn leftover(cx: &Context<'_>) -> Vec<Finding> {
    let mut by_service: BTreeMap<&ServiceId, Vec<(&Node, &Container)>> = BTreeMap::new();
    for (node, host) in current_hosts(cx) {
        for (service, container) in &host.leftovers {
            by_service.entry(service).or_default().push((node, container));
        }
    }

    by_service.iter().filter_map(|(id, containers)| leftover_finding(cx, id, containers)).collect()
}

fn leftover_finding(
    cx: &Context<'_>,
    id: &ServiceId,
    containers: &[(&Node, &Container)],
) -> Option<Finding> {
    let service = cx.store.service(id)?;
    let (node, container) = *containers.first()?;
    let has_data = !service.is_disposable() && service.mounts.iter().any(Mount::holds_data);
    let (severity, consequence, remedy) = if has_data {
        // PostgreSQL's shutdown writes a checkpoint, which discards the other copy's commits.
        (
            Severity::Critical,
            "Two copies may be writing to the same data. Don't use docker stop: a database \
             that shuts down cleanly can overwrite what the other copy has written.",
            format!(
                "dump the data through the current task. Then, {}",
                describe_docker_command(node, "kill", container)
            ),
        )
    } else {
        (
            Severity::Warning,
            "The container gets no updates, and may still do work.",
            describe_docker_command(node, "stop", container),
        )
    };

    let count = pluralize(containers.len(), "container", "containers");
    let message =
        predicate(format!("has {count} on {} that Swarm no longer manages", hostnames(containers)));
    let since = container.task.as_ref().and_then(|task| cx.store.task(task)?.since);
    let finding = Finding::new(severity, message, since).explanation(format!(
        "{consequence} After docker restart or docker start, Swarm \
            replaces the task, but the old container runs on."
    ));
    Some(about_containers(finding, id, containers).remedy(Remedy::Manual, remedy))
}

/// Reports the tasks that Swarm counts as running although their containers are paused.
pub fn paused(cx: &Context<'_>) -> Vec<Finding> {
    let mut by_service: BTreeMap<&ServiceId, Vec<(&Node, &Container)>> = BTreeMap::new();
    for (node, host) in current_hosts(cx) {
        for (task, container) in paused_tasks(cx.store, node, host) {
            by_service.entry(&task.service).or_default().push((node, container));
        }
    }

    by_service.iter().filter_map(|(id, containers)| paused_finding(cx, id, containers)).collect()
}

fn paused_finding(
    cx: &Context<'_>,
    id: &ServiceId,
    containers: &[(&Node, &Container)],
) -> Option<Finding> {
    let (node, container) = *containers.first()?;
    let count = containers.len() as u64;
    let running = cx.store.tally(id).running;
    let severity = if count >= running { Severity::Critical } else { Severity::Warning };

    let tasks = pluralize(running, "task", "tasks");
    let message = predicate(format!("has {count} of {tasks} paused on {}", hostnames(containers)));
    let finding = Finding::new(severity, message, Onset::Unknown).explanation(
        "Swarm counts a paused container as running, so the requests that it gets hang.",
    );
    Some(
        about_containers(finding, id, containers)
            .remedy(Remedy::Manual, describe_docker_command(node, "unpause", container)),
    )
}

fn paused_tasks<'s>(
    store: &'s Store,
    node: &'s Node,
    host: &'s Host,
) -> impl Iterator<Item = (&'s Task, &'s Container)> {
    let containers = host.contents().into_iter().flat_map(|contents| &contents.containers);
    containers.filter(|container| container.state == ContainerState::Paused).filter_map(
        |container| {
            let Membership::Task(id) = store.membership(container, &node.id) else { return None };
            Some((store.task(&id).filter(|task| store.is_serving(task))?, container))
        },
    )
}

fn hostnames(containers: &[(&Node, &Container)]) -> String {
    name_list(BTreeSet::from_iter(containers.iter().map(|(node, _)| &*node.hostname)))
}

fn about_containers(
    mut finding: Finding,
    service: &ServiceId,
    containers: &[(&Node, &Container)],
) -> Finding {
    for (node, container) in containers.iter().take(MAX_EVIDENCE_ITEMS) {
        finding = finding.fact(
            None,
            format!(
                "container {} on {} is {}",
                container.id.short(),
                node.hostname,
                container.state
            ),
        );
    }
    finding.nodes = containers.iter().map(|(node, _)| node.id.clone()).collect();
    finding.about(Subject::Service(service.clone()))
}

fn describe_docker_command(node: &Node, action: &str, container: &Container) -> String {
    format!("on {}, run docker {action} {}", node.hostname, shell_quote(container.id.short()))
}

/// Returns the stopped proxies that routes rely on, each with its sites.
fn stopped_proxies(store: &Store) -> BTreeMap<&str, (&StandaloneProxy, BTreeSet<String>)> {
    let mut proxies = BTreeMap::new();
    if store.standalone_proxies().all(StandaloneProxy::is_running) {
        return proxies;
    }

    for route in store.wiring().routes() {
        if let Some(proxy) = store.stopped_proxy_of(route) {
            let (_, sites) =
                proxies.entry(proxy.service.id.as_str()).or_insert((proxy, BTreeSet::new()));
            sites.insert(route.address());
        }
    }

    // A hosting panel keeps its routes in files, so no label shows that its proxy is needed.
    let has_other = store.standalone_proxies().any(StandaloneProxy::is_running)
        || store.services().any(|service| service.wiring.proxy.is_some() && service.wants_tasks());
    if proxies.is_empty() && !has_other {
        let failing = store.standalone_proxies().find(|proxy| proxy.is_failing());
        proxies.extend(failing.map(|proxy| (proxy.service.id.as_str(), (proxy, BTreeSet::new()))));
    }
    proxies
}

/// Reports a standalone Traefik that is not running while no other proxy serves its routes.
pub fn proxy_stopped(cx: &Context<'_>) -> Vec<Finding> {
    let store = cx.store;
    let mut proxies = Vec::from_iter(stopped_proxies(store).into_values());
    proxies.retain(|(proxy, _)| current_hosts(cx).any(|(node, _)| node.id == proxy.node));
    let findings = proxies.into_iter().map(|(proxy, sites)| {
        // Another proxy may run on a node that was not read.
        let (severity, state) = match (store.has_inspected_all_nodes(), sites.len()) {
            (false, _) => (Severity::Advice, "may be down"),
            (true, 1) => (Severity::Critical, "is down"),
            (true, _) => (Severity::Critical, "are down"),
        };
        let sites = if sites.is_empty() {
            "the sites".to_owned()
        } else {
            name_list(sites.iter().map(String::as_str))
        };
        let message = format!("{sites} {state}: {}", proxy.describe(store));
        Finding::new(severity, message, proxy.stopped_at)
            .about(Subject::Node(proxy.node.clone()))
            .explanation("Swarm does not manage this container, and skep has found no other proxy.")
            .remedy(Remedy::Manual, proxy.fix(store))
    });
    findings.collect()
}

fn failed_containers(host: &Host) -> impl Iterator<Item = &ContainerDetails> {
    let standalone = host.contents().into_iter().flat_map(|contents| &contents.standalone);
    standalone.filter(|details| {
        details.has_restart_policy
            && !details.error.is_empty()
            && details.container.state != ContainerState::Running
    })
}

/// Reports the standalone containers on overlay networks that should restart, but failed to.
pub fn failed(cx: &Context<'_>) -> Vec<Finding> {
    current_hosts(cx).filter_map(|(node, host)| failed_finding(cx, node, host)).collect()
}

fn failed_finding(cx: &Context<'_>, node: &Node, host: &Host) -> Option<Finding> {
    // A proxy matters only while routes rely on it, which `proxy_stopped` decides.
    let failed = Vec::from_iter(failed_containers(host).filter(|details| {
        cx.store.standalone_proxy(&details.container.id.as_str().into()).is_none()
    }));
    let first = failed.first()?;

    let names = name_list(failed.iter().map(|details| &*details.container.name));
    let message =
        format!("container {names} on {} failed to start: {}", node.hostname, first.error);
    let step = if first.container.has_lost_networks {
        format!(
            "on {}, recreate {}. With docker start, it would run without its \
            networks",
            node.hostname, first.container.name
        )
    } else {
        describe_docker_command(node, "start", &first.container)
    };

    let finding = Finding::warning(message, first.stopped_at)
        .about(Subject::Node(node.id.clone()))
        .explanation(
            "The container is on an overlay network and has a restart policy, but the \
            engine does not retry a failed start.",
        )
        .remedy(Remedy::Manual, format!("fix that error. Then, {step}"));
    Some(failed.iter().fold(finding, |finding, details| {
        finding.fact(details.stopped_at, format!("{}: {}", details.container.name, details.error))
    }))
}

/// Returns the host port that `task` could not bind. The engine names it before the target port.
pub fn taken_port(store: &Store, task: &Task) -> Option<u32> {
    if classify(task) != Some(ErrorClass::PortInUse) {
        return None;
    }

    let is_published = |number: &u32| {
        let mut ports = store.service(&task.service).into_iter().flat_map(|service| &service.ports);
        ports.any(|port| port.mode == PublishMode::Host && port.published == *number)
    };
    let mut numbers =
        task.err.split(':').skip(1).filter_map(|part| part.split([' ', '/']).next()?.parse().ok());
    numbers.find(is_published)
}

/// Describes the container or the process that holds `port` on the node of `task`.
pub(super) fn describe_port_holder(store: &Store, task: &Task, port: u32) -> Option<String> {
    let contents = store.host(task.node.as_ref()?)?.contents()?;
    let publishes = |container: &&Container| {
        container.ports.iter().any(|p| p.published.map(u32::from) == Some(port))
    };
    let Some(container) = contents.containers.iter().find(publishes) else {
        let (pid, name) = contents.facts.as_ref()?.listeners.get(&port)?;
        return Some(format!("the process {name} (PID {pid})"));
    };
    // Once the port is free, the service's own next task takes it.
    let holder = container.task.as_ref().and_then(|id| store.task(id));
    let is_successor =
        holder.is_some_and(|holder| holder.service == task.service && holder.is_wanted());
    (!is_successor).then(|| format!("the container {}", container.name))
}
