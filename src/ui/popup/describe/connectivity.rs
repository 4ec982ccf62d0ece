//! Checks whether one service can reach another, as far as the manager's data can show.

use std::collections::HashSet;

use ratatui::text::Line;
use serde_json::Value;

use crate::{
    cluster::{EndpointMode, NetworkId, PublishMode, Service, ServiceId, Subject},
    config::Slot,
    text::pluralize,
    ui::{app::cluster::Cluster, popup::describe::PageBuilder},
};

/// Builds the connectivity page for two services.
pub(in crate::ui) fn lines(
    cluster: &Cluster,
    (from, to): (&ServiceId, &ServiceId),
    width: usize,
) -> Vec<Line<'static>> {
    let store = cluster.model.store();
    let document = &Value::Null;
    let mut page = PageBuilder { cluster, document, reveal: false, lines: Vec::new(), width };
    let (Some(from), Some(to)) = (store.service(from), store.service(to)) else {
        page.note("One of the services no longer exists.");
        return page.lines;
    };
    page.connectivity(from, to);
    page.lines
}

impl PageBuilder<'_> {
    fn connectivity(&mut self, from: &Service, to: &Service) {
        let store = self.cluster.model.store();
        let source_networks: HashSet<&NetworkId> = from.networks.iter().collect();
        // Node-local networks, such as host and bridge, do not connect tasks across nodes.
        let is_shared = |id: &&NetworkId| {
            source_networks.contains(id)
                && store.network(id.as_str()).is_none_or(|n| &*n.scope == "swarm" && !n.ingress)
        };
        let shared: Vec<&NetworkId> = to.networks.iter().filter(is_shared).collect();
        let running = |service: &Service| store.service_progress(service).running;
        let (source_running, target_running) = (running(from), running(to));
        let (verdict, slot) = match (shared.is_empty(), source_running, target_running) {
            (true, ..) if self.uses_host_network(to) => {
                ("by node address on any port it listens on, but not by name", Slot::Text)
            }
            (true, ..) => ("only through a published port, if any (no shared network)", Slot::Warn),
            (_, 0, _) => ("no, the source has no running tasks", Slot::Warn),
            (.., 0) => ("no, the destination has no running tasks", Slot::Critical),
            _ => ("yes, according to the manager", Slot::Ok),
        };
        self.styled_field("reachable", verdict, slot);
        self.field(
            &from.name,
            format!("{} running", pluralize(source_running as usize, "task", "tasks")),
        );
        self.field(
            &to.name,
            format!("{} running", pluralize(target_running as usize, "task", "tasks")),
        );
        self.problems(&Subject::Service(to.id.clone()));
        self.heading("Shared networks");
        if shared.is_empty() {
            self.note("none");
        }
        for id in shared {
            let network = store.network(id.as_str());
            let name = store.name_of(&Subject::Network(id.clone()));
            let vip =
                to.vips.iter().find(|(network_id, _)| network_id == id).map(|(_, address)| address);
            let resolution = match (&to.endpoint_mode, vip) {
                (EndpointMode::RoundRobin, _) => {
                    format!("{} resolves to its task IPs (DNS round robin)", to.name)
                }
                (_, Some(vip)) => format!("{} resolves to its virtual IP {vip}", to.name),
                (_, None) => "no address assigned yet".to_owned(),
            };
            self.field(&name, resolution);
            let aliases = to.aliases.iter().filter(|(network_id, _)| network_id == id);
            let aliases: Vec<&str> = aliases.map(|(_, alias)| &**alias).collect();
            if !aliases.is_empty() {
                self.field("", format!("aliases: {}", aliases.join(", ")));
            }
            if network.is_some_and(crate::cluster::Network::is_encrypted) {
                self.field("", "encrypted, so nodes must allow ESP (IP protocol 50)");
            }
        }
        self.published_ports(to);
        self.heading("Not checked");
        self.note(
            "The manager cannot tell which port and address the service listens on, which connections \
             it accepts, or whether nodes can reach each other on 4789/udp, 7946/tcp and 7946/udp.",
        );
    }

    /// Returns true if the service uses host networking.
    pub(in crate::ui) fn uses_host_network(&self, service: &Service) -> bool {
        let store = self.cluster.model.store();
        let mut networks = service.networks.iter().filter_map(|id| store.network(id.as_str()));
        networks.any(|network| &*network.driver == "host")
    }

    /// Adds the published ports, the nodes that serve them, and other services that publish them.
    fn published_ports(&mut self, to: &Service) {
        let store = self.cluster.model.store();
        self.heading("Published ports");
        let ports: Vec<_> = to.ports.iter().filter(|port| port.published > 0).collect();
        if ports.is_empty() && self.uses_host_network(to) {
            self.note("none (uses the host network)");
        } else if ports.is_empty() {
            self.note("none (unreachable from outside its networks)");
        }
        for port in ports {
            let name = format!("{}/{}", port.published, port.protocol);
            let location = match port.mode {
                PublishMode::Host => {
                    let tasks = store.tasks_of(&to.id).filter(|task| store.is_running(task));
                    let mut nodes: Vec<&str> = tasks
                        .filter_map(|task| task.node.as_ref())
                        .map(|id| store.hostname(id))
                        .collect();
                    nodes.sort_unstable();
                    nodes.dedup();
                    match nodes.is_empty() {
                        true => "host mode, no running tasks".to_owned(),
                        false => format!("host mode, only on {}", nodes.join(", ")),
                    }
                }
                _ => "on every node (routing mesh)".to_owned(),
            };
            self.field(&name, format!("→ container port {}, {location}", port.target));
            let others = store.relations().publishers(port.published);
            let others: Vec<String> = others
                .filter(|other| other.service != to.id)
                .map(|other| self.cluster.service_name(&other.service))
                .collect();
            if !others.is_empty() {
                self.styled_field(
                    "",
                    format!("also published by {}", others.join(", ")),
                    Slot::Warn,
                );
            }
        }
    }
}
