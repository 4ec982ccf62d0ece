//! Checks whether one service can reach another, as far as the manager's data can show.

use std::collections::HashSet;

use ratatui::text::Line;
use serde_json::Value;

use crate::{
    cluster::{EndpointMode, NetworkId, PublishMode, Service, ServiceId, Subject},
    config::Slot,
    text::count,
    ui::{app::cluster::Cluster, popup::describe::Sheet},
};

/// Builds the connectivity page for two services.
pub(in crate::ui) fn lines(
    cluster: &Cluster,
    (from, to): (&ServiceId, &ServiceId),
    width: usize,
) -> Vec<Line<'static>> {
    let store = &cluster.model.store;
    let document = &Value::Null;
    let mut page = Sheet { cluster, document, reveal: false, lines: Vec::new(), width };
    let (Some(from), Some(to)) = (store.service(from), store.service(to)) else {
        page.say("One of the services no longer exists.");
        return page.lines;
    };
    page.reach(from, to);
    page.lines
}

impl Sheet<'_> {
    fn reach(&mut self, from: &Service, to: &Service) {
        let store = &self.cluster.model.store;
        let here: HashSet<&NetworkId> = from.networks.iter().collect();
        // Node-local networks, such as host and bridge, do not connect tasks across nodes.
        let joins = |id: &&NetworkId| {
            here.contains(id)
                && store.network(id.as_str()).is_none_or(|n| &*n.scope == "swarm" && !n.ingress)
        };
        let common: Vec<&NetworkId> = to.networks.iter().filter(joins).collect();
        let running = |service: &Service| store.missing(service).running;
        let (ours, theirs) = (running(from), running(to));
        let (said, slot) = match (common.is_empty(), ours, theirs) {
            (true, ..) if self.is_on_host(to) => {
                ("by node address on any port it listens on, but not by name", Slot::Text)
            }
            (true, ..) => ("only through a published port, if any (no shared network)", Slot::Warn),
            (_, 0, _) => ("no, the source has no running tasks", Slot::Warn),
            (.., 0) => ("no, the destination has no running tasks", Slot::Critical),
            _ => ("yes, according to the manager", Slot::Ok),
        };
        self.styled("reachable", said, slot);
        self.field(&from.name, format!("{} running", count(ours as usize, "task", "tasks")));
        self.field(&to.name, format!("{} running", count(theirs as usize, "task", "tasks")));
        self.problems(&Subject::Service(to.id.clone()));
        self.head("Shared networks");
        if common.is_empty() {
            self.say("none");
        }
        for id in common {
            let network = store.network(id.as_str());
            let name = store.name_of(&Subject::Network(id.clone()));
            let vip = to.vips.iter().find(|(of, _)| of == id).map(|(_, address)| address);
            let way = match (&to.endpoint_mode, vip) {
                (EndpointMode::RoundRobin, _) => {
                    format!("{} resolves to its task IPs (DNS round robin)", to.name)
                }
                (_, Some(vip)) => format!("{} resolves to its virtual IP {vip}", to.name),
                (_, None) => "no address assigned yet".to_owned(),
            };
            self.field(&name, way);
            let aliases = to.aliases.iter().filter(|(of, _)| of == id);
            let aliases: Vec<&str> = aliases.map(|(_, alias)| &**alias).collect();
            if !aliases.is_empty() {
                self.field("", format!("aliases: {}", aliases.join(", ")));
            }
            if network.is_some_and(crate::cluster::Network::is_encrypted) {
                self.field("", "encrypted, so nodes must allow ESP (IP protocol 50)");
            }
        }
        self.published(to);
        self.head("Not checked");
        self.say(
            "The manager cannot tell which port and address the service listens on, which connections \
             it accepts, or whether nodes can reach each other on 4789/udp, 7946/tcp and 7946/udp.",
        );
    }

    /// Returns true if the service uses host networking.
    pub(in crate::ui) fn is_on_host(&self, service: &Service) -> bool {
        let store = &self.cluster.model.store;
        let mut networks = service.networks.iter().filter_map(|id| store.network(id.as_str()));
        networks.any(|network| &*network.driver == "host")
    }

    /// Adds the published ports, the nodes that serve them, and other services that publish them.
    fn published(&mut self, to: &Service) {
        let store = &self.cluster.model.store;
        self.head("Published ports");
        let ports: Vec<_> = to.ports.iter().filter(|port| port.published > 0).collect();
        if ports.is_empty() && self.is_on_host(to) {
            self.say("none (uses the host network)");
        } else if ports.is_empty() {
            self.say("none (unreachable from outside its networks)");
        }
        for port in ports {
            let name = format!("{}/{}", port.published, port.protocol);
            let on = match port.mode {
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
            self.field(&name, format!("→ container port {}, {on}", port.target));
            let others = store.relations().publishers(port.published);
            let others: Vec<String> = others
                .filter(|other| other.service != to.id)
                .map(|other| self.cluster.service_name(&other.service))
                .collect();
            if !others.is_empty() {
                self.styled("", format!("also published by {}", others.join(", ")), Slot::Warn);
            }
        }
    }
}
