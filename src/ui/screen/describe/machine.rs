//! Describes a node's host: how skep connects to it, and its versions and metrics.

use skep_base::text::{bar, format_bytes, format_bytes_ratio};
use skep_cluster::{Node, hosts::Machine};
use skep_config::Slot;
use skep_session::access::NodeAccess;

use crate::{
    actions::ActionKind,
    screen::{describe::PageBuilder, nodes::usage_color},
    state::storage::DiskMeasurement,
};

/// The number of logs that are listed below their total.
const MAX_LISTED_LOGS: usize = 3;
/// Labels for the entries of [`Machine::versions`] that follow the engine version.
const VERSION_LABELS: [&str; 4] = ["kernel", "OS", "storage", "cgroup"];

impl PageBuilder<'_> {
    /// Adds the engine version reported by Swarm, highlighted if it differs from the majority.
    pub(super) fn engine_version(&mut self, node: &Node) {
        let value = format!("{} on {} {}", node.engine, node.os, node.arch);
        self.version(node, 0, "engine", value);
    }

    /// Adds the section about the node's host.
    pub(super) fn machine(&mut self, node: &Node) {
        let status = self.cluster.model.node_status(&node.id).cloned().unwrap_or_default();
        self.heading("Machine");
        match &status.access {
            NodeAccess::Untried | NodeAccess::Connecting => {
                self.styled_field("access", "connecting…", Slot::Dim)
            }
            NodeAccess::Local => self.field("access", "local socket"),
            NodeAccess::Ssh { transport, jump } => {
                let via = if *jump { ", via the manager" } else { "" };
                self.field("access", format!("{transport}{via}"));
            }
            NodeAccess::Tcp { transport } => {
                let slot = if transport.is_secure() { Slot::Text } else { Slot::Warn };
                self.styled_field("access", transport.to_string(), slot);
            }
            NodeAccess::Unreachable { reason, hint } => {
                self.styled_field("access", format!("none: {reason}"), Slot::Warn);
                self.styled_field("", hint, Slot::Dim);
            }
        }
        let Some(machine) = &status.machine else {
            if status.access.is_connected() {
                self.note("loading…");
            }
            return;
        };
        self.host_metrics(node, machine);
        self.disk_usage(node);
    }

    /// Adds what fills the node's disk, once the user has asked for it to be measured.
    fn disk_usage(&mut self, node: &Node) {
        let cluster = self.cluster;
        let key = self.key(ActionKind::MeasureVolumes);
        let (usage, at) = match cluster.model.storage.disk_measurements.get(&node.id) {
            None => {
                let hint = format!("Press {key} to see what fills the disk.");
                return self.styled_field("", hint, Slot::Dim);
            }
            Some(DiskMeasurement::InProgress) => {
                return self.styled_field("", "Measuring the disk usage…", Slot::Dim);
            }
            Some(DiskMeasurement::Finished(usage, at)) => (usage, *at),
        };
        self.heading(&format!("Disk usage ({} ago)", cluster.model.age(Some(at))));
        let usage = match usage {
            Ok(usage) => usage,
            Err(reason) => return self.styled_field("unavailable", reason, Slot::Warn),
        };
        for (name, size) in usage.sizes() {
            self.field(name, size.map_or_else(|| "?".to_owned(), format_bytes));
        }
        if let Err(reason) = &usage.logs {
            self.styled_field("", reason, Slot::Dim);
        }
        for log in usage.logs.iter().flatten().take(MAX_LISTED_LOGS) {
            let line = format!("{} from {}", format_bytes(log.size), log.owner.name());
            self.styled_field("", line, Slot::Dim);
        }
        for log in usage.unrotated_logs() {
            self.styled_field("advice", log.rotation_advice(&node.hostname), Slot::Warn);
        }
    }

    fn host_metrics(&mut self, node: &Node, machine: &Machine) {
        for (index, name) in VERSION_LABELS.into_iter().enumerate() {
            let version = machine.versions()[index + 1].unwrap_or("?").to_owned();
            self.version(node, index + 1, name, version);
        }
        if machine.is_windows {
            self.field("", "Windows node");
        }
        let unknown = || "?".to_owned();
        self.field("uptime", machine.uptime.map_or_else(unknown, skep_base::text::format_duration));
        let cpus = machine.cpus.map_or(String::new(), |node| format!(" on {node} CPUs"));
        let load_text = machine.load.map_or_else(unknown, |[one, five, fifteen]| {
            format!("{one:.2}, {five:.2}, {fifteen:.2} (1, 5, 15 min){cpus}")
        });
        self.field("load", load_text);
        self.usage_bar("memory used", machine.available_memory, machine.memory);
        let percent =
            |share: Option<f64>| share.map_or_else(unknown, |share| format!("{share:.1}%"));
        let pressure = machine.pressure;
        let value = [("cpu", pressure.cpu), ("memory", pressure.memory), ("io", pressure.io)]
            .map(|(name, share)| format!("{name} {}", percent(share)));
        self.field("pressure", value.join(", "));
        let disk = machine.disk;
        self.usage_bar("disk used", disk.map(|d| d.free), disk.map(|d| d.usable()));
        if let Some(disk) = machine.containerd_disk {
            self.usage_bar("containerd disk", Some(disk.free), Some(disk.usable()));
        }
        if let Some(reason) = &machine.read_error {
            self.styled_field("unavailable", reason, Slot::Dim);
        }
    }

    /// Adds a usage bar for a resource such as memory or disk space.
    fn usage_bar(&mut self, name: &str, free: Option<u64>, total: Option<u64>) {
        match (free, total) {
            (Some(free), Some(total)) => {
                let used = total.saturating_sub(free);
                let slot = match usage_color(used, total) {
                    Slot::Dim => Slot::Text,
                    full => full,
                };
                let part = format_bytes_ratio(used, total);
                let free = format_bytes(free);
                let value = format!("{} {part}, {free} free", bar(used, total, 10));
                self.styled_field(name, value, slot);
            }
            (None, Some(total)) => self.field(name, format!("? of {}", format_bytes(total))),
            _ => self.field(name, "?"),
        }
    }

    fn version(&mut self, node: &Node, index: usize, name: &str, value: String) {
        match self.cluster.model.version_mismatch(node, index) {
            None => self.field(name, value),
            Some(majority) => {
                let value = format!("{value} (most nodes: {majority})");
                self.styled_field(name, value, Slot::Warn);
            }
        }
    }
}
