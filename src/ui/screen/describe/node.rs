//! Describes a node: its status, capacity, tasks and the impact of losing it.

use std::collections::BTreeMap;

use skep_base::{
    sort::SharedSort,
    text::{bar, format_bytes, format_cpus},
};
use skep_cluster::{Node, NodeId, Resource, StatePart, Subject, Task};
use skep_config::Slot;

use crate::{
    pane::unavailable_message,
    screen::describe::{PageBuilder, json_str},
};

impl PageBuilder<'_> {
    pub(crate) fn node(&mut self, id: &NodeId, node: &Node) {
        let store = self.cluster.model.store();
        self.field("hostname", &node.hostname);
        self.field("id", id.as_str());
        let role = if node.is_leader() { "manager (leader)" } else { node.role.as_str() };
        self.field("role", role);
        let slot = if node.is_up() { Slot::Ok } else { Slot::Critical };
        self.styled_field("status", format!("{} {}", node.state, node.message), slot);
        self.field("availability", node.availability.as_str());
        self.problems(&Subject::Node(id.clone()));
        if let Some(manager) = &node.manager {
            self.field("reachability", manager.reachability.as_str());
            self.field("manager addr", &manager.addr);
        }
        self.field("address", &node.addr);
        self.engine_version(node);
        self.field("joined", self.format_time(node.created));
        self.field("changed", self.format_time(node.updated));
        self.machine(node);
        let t = store.node_tally(id);
        self.heading("Capacity");
        let unknown = unavailable_message(self.cluster, StatePart::Tasks);
        let reserved = |summary: String, total: String| match &unknown {
            Some(unknown) => format!("{total}, reservations {unknown}"),
            None => summary,
        };
        self.field(
            "cpu",
            reserved(
                format!(
                    "{} {} of {} reserved",
                    bar(t.nano_cpus, node.nano_cpus, 10),
                    format_cpus(t.nano_cpus),
                    format_cpus(node.nano_cpus)
                ),
                format_cpus(node.nano_cpus),
            ),
        );
        self.field(
            "memory",
            reserved(
                format!(
                    "{} {} of {} reserved",
                    bar(t.memory, node.memory, 10),
                    format_bytes(t.memory),
                    format_bytes(node.memory)
                ),
                format_bytes(node.memory),
            ),
        );
        let reservations = store.reserved_on(node);
        for (kind, total) in &node.generic {
            let used = reservations.get(&Resource::Generic(kind.clone()));
            self.field(kind, format!("{} {used} of {total} reserved", bar(used, *total, 10)));
        }
        for (name, labels) in [("Labels", &node.labels), ("Engine labels", &node.engine_labels)] {
            if !labels.is_empty() {
                self.heading(name);
                for (key, value) in labels {
                    let pair = self.format_pair(key, value);
                    self.field("", pair);
                }
            }
        }
        self.engine_details();
        if let Some(unknown) = unknown {
            self.heading("Tasks");
            self.note(&unknown);
            return self.history(&Subject::Node(id.clone()));
        }
        // If the node is already down, its findings describe the impact.
        if node.is_up() {
            self.heading("If this node fails");
            for summary in skep_triage::blast_radius(store, node).describe() {
                self.field("", summary);
            }
        }
        let mut live: Vec<&Task> = store.tasks_on(id).filter(|t| t.is_live()).collect();
        live.shared_sort_by_key(|t| store.task_name(t));
        self.heading(&format!("Tasks ({})", live.len()));
        for task in live.iter().take(100) {
            self.task_line(task);
        }
        self.history(&Subject::Node(id.clone()));
    }

    /// Adds the engine's plugins and the issuer of the node's certificate.
    fn engine_details(&mut self) {
        let description = &self.document["Description"];
        let mut plugins: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for plugin in description["Engine"]["Plugins"].as_array().into_iter().flatten() {
            plugins.entry(json_str(&plugin["Type"])).or_default().push(json_str(&plugin["Name"]));
        }
        let issuer = issuer(json_str(&description["TLSInfo"]["CertIssuerSubject"]));
        if plugins.is_empty() && issuer.is_none() {
            return;
        }
        self.heading("Engine");
        for (kind, names) in plugins {
            self.field(&format!("{} plugins", kind.to_lowercase()), names.join(", "));
        }
        if let Some(issuer) = issuer {
            self.field("cert issuer", issuer);
        }
    }
}

/// Extracts the common name from a base64-encoded DER subject.
fn issuer(subject: &str) -> Option<String> {
    use base64::Engine as _;
    let der = base64::engine::general_purpose::STANDARD.decode(subject).ok()?;
    // Find OID 2.5.4.3 (commonName). It is followed by a string tag, a length and the value.
    let offset = der.windows(5).position(|w| w == [0x06, 0x03, 0x55, 0x04, 0x03])? + 5;
    let length = usize::from(*der.get(offset + 1)?);
    let name = der.get(offset + 2..offset + 2 + length)?;
    Some(String::from_utf8_lossy(name).into_owned())
}

#[cfg(test)]
mod tests {
    #[test]
    fn issuer_is_parsed_from_der_subject() {
        let issuer = super::issuer("MBMxETAPBgNVBAMTCHN3YXJtLWNh");
        assert_eq!(issuer.as_deref(), Some("swarm-ca"));
        assert_eq!(super::issuer("not base64"), None);
        assert_eq!(super::issuer("AAAA"), None);
        assert_eq!(super::issuer("BgNVBAMT/w=="), None, "the length exceeds the input");
    }
}
