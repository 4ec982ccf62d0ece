//! Reads what runs on a node, and the facts about its host that can explain a failure.

use std::collections::BTreeSet;

use bollard::models::{ContainerInspectResponse, PortMap, RestartPolicyNameEnum};
use skep_base::sort::SharedSort;
use skep_cluster::{
    Container, ContainerState, Node, Port, PublishMode, Timestamp,
    hosts::{ContainerDetails, HostContents, HostFacts, HostQuery},
    wiring::Proxy,
};

use super::containers::single_line;
use crate::{Engine, connect::Endpoint, error::Result, probe::PROBE_TIMEOUT};

/// The maximum number of standalone containers that are inspected on one node.
const MAX_INSPECTIONS: usize = 16;

impl Engine {
    /// Lists this node's containers, and inspects those that may matter to the Swarm.
    ///
    /// # Errors
    /// Fails if the containers can't be listed.
    pub async fn host_contents(&self, query: &HostQuery) -> Result<HostContents> {
        let mut containers = self.containers().await?.0.items;
        let mut candidates: Vec<&Container> =
            containers.iter().filter(|c| is_worth_inspecting(c, query)).collect();
        candidates.shared_sort_by_key(|container| !may_be_proxy(container));
        let mut standalone = Vec::new();
        for container in candidates.into_iter().take(MAX_INSPECTIONS) {
            // The container may have been removed since it was listed.
            let inspection = self.container_details(container.id.as_str(), PROBE_TIMEOUT).await;
            standalone.extend(inspection.map(|inspection| details(container, inspection)));
        }
        containers.retain(|c| matches!(c.state, ContainerState::Running | ContainerState::Paused));
        let facts =
            if query.reads_facts { self.host_facts(&query.node, &query.ports).await } else { None };
        Ok(HostContents { containers, standalone, facts })
    }

    /// Returns true if a local command would not run on `node`. A socket may be forwarded from
    /// another host, or mounted into a container.
    pub(super) fn is_elsewhere(&self, node: &Node) -> bool {
        let is_own_host = || {
            std::fs::read_to_string("/proc/sys/kernel/hostname")
                .is_ok_and(|name| name.trim() == &*node.hostname)
        };
        node.is_embedded() || matches!(self.endpoint(), Endpoint::Unix(_)) && !is_own_host()
    }

    /// Reads `/proc` on the host of `node`, if skep runs there or reaches it over SSH.
    pub async fn host_facts(&self, node: &Node, ports: &BTreeSet<u32>) -> Option<HostFacts> {
        if self.is_elsewhere(node) {
            return None;
        }
        parse_facts(&self.connector().run_on_host(&facts_command(ports)).await.ok()?)
    }
}

fn is_worth_inspecting(container: &Container, query: &HostQuery) -> bool {
    container.task.is_none()
        && container.networks.iter().any(|name| query.overlay_networks.contains(name))
        && (container.state != ContainerState::Running || may_be_proxy(container))
}

/// The list shows only an image ID once the container's tag points to a newer image.
fn may_be_proxy(container: &Container) -> bool {
    container.image.contains("traefik") || container.image.starts_with("sha256:")
}

fn details(container: &Container, inspection: ContainerInspectResponse) -> ContainerDetails {
    let state = inspection.state.unwrap_or_default();
    let host = inspection.host_config.unwrap_or_default();
    let config = inspection.config.unwrap_or_default();
    let image = config.image.unwrap_or_default();
    let env = config.env.unwrap_or_default();
    let mounts = inspection.mounts.into_iter().flatten().filter_map(|mount| mount.destination);
    let policy = host.restart_policy.and_then(|policy| policy.name);
    ContainerDetails {
        container: container.clone(),
        has_restart_policy: !matches!(
            policy,
            None | Some(RestartPolicyNameEnum::EMPTY | RestartPolicyNameEnum::NO)
        ),
        error: single_line(&state.error.unwrap_or_default()).into(),
        stopped_at: state
            .finished_at
            .as_deref()
            .and_then(Timestamp::parse)
            .filter(|at| at.nanos() > 0 && !container.is_alive()),
        ports: published_ports(&host.port_bindings.unwrap_or_default()),
        proxy: Proxy::detect(&image, (&inspection.args.unwrap_or_default(), &env), mounts),
    }
}

fn published_ports(bindings: &PortMap) -> Vec<Port> {
    let ports = bindings.iter().flat_map(|(port, bindings)| {
        bindings.iter().flatten().filter_map(move |binding| {
            let (target, protocol) = port.split_once('/')?;
            let target = target.parse().ok()?;
            let published = binding.host_port.as_ref()?.parse().ok()?;
            Some(Port { protocol: protocol.into(), target, published, mode: PublishMode::Host })
        })
    });
    ports.collect()
}

fn facts_command(ports: &BTreeSet<u32>) -> String {
    let ports = Vec::from_iter(ports.iter().map(u32::to_string)).join(" ");
    format!("set -- {ports}\n{}", include_str!("host_facts.sh"))
}

/// Parses the script's output. Returns `None` if the script did not run to its end.
fn parse_facts(output: &str) -> Option<HostFacts> {
    let mut facts = HostFacts::default();
    for line in output.lines() {
        match Vec::from_iter(line.splitn(4, ' '))[..] {
            ["no-ipvs"] => facts.lacks_ipvs = true,
            ["address", address] => _ = facts.addresses.insert(address.parse().ok()?),
            ["process", port, pid, name] => {
                facts.listeners.insert(port.parse().ok()?, (pid.parse().ok()?, single_line(name)));
            }
            ["end"] => return Some(facts),
            _ => {}
        }
    }
    None
}
