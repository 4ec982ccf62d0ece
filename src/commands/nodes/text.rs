//! Formats the node table and the version comparison.

use skep_base::text::{clean, format_age, format_bytes, format_bytes_ratio};
use skep_cluster::{
    Availability, Node, NodeState,
    hosts::{VERSION_HEADINGS, version_matrix, version_widths},
};
use skep_engine::connect::Transport;
use skep_session::access::NodeAccess;

use super::NodeRow;
use crate::shared::{
    output::wrap_for_terminal,
    table::{Fit, format_columns},
};

/// Formats the node table, followed by any access errors and the version comparison.
pub fn nodes_text(lines: &[NodeRow]) -> String {
    let header =
        ["NODE", "ROLE", "STATUS", "ACCESS", "CPU", "LOAD", "MEMORY FREE", "DISK FREE", "UP"];
    let mut table = vec![header.map(str::to_owned).to_vec()];
    table.extend(lines.iter().map(row));
    let mut out = format_columns(
        table,
        Fit::without(&["CPU", "MEMORY FREE", "DISK FREE", "ACCESS", "LOAD", "UP"]),
    );
    for line in lines {
        let name = clean(&line.node.hostname);
        let text = match (&line.details.access, &line.details.machine) {
            (NodeAccess::Unreachable { reason, hint }, _) => {
                format!("{name}: {}\n    {}\n", clean(reason), clean(hint))
            }
            (_, Some(machine)) => match &machine.read_error {
                Some(reason) => format!("{name}: {}\n", clean(reason)),
                None => continue,
            },
            _ => continue,
        };
        out += &format!("\n  {text}");
    }
    out + &version_table(lines)
}

fn row(line: &NodeRow) -> Vec<String> {
    let unknown = || "?".to_owned();
    let machine = line.details.machine.as_deref().cloned().unwrap_or_default();
    let free = |free: Option<u64>, total: Option<u64>| match (free, total) {
        (Some(free), Some(total)) => format_bytes_ratio(free, total),
        (None, Some(total)) => format!("?/{}", format_bytes(total)),
        _ => unknown(),
    };
    let access = match &line.details.access {
        NodeAccess::Ssh { transport: Transport::ViaSwarm, .. } => "via Swarm".to_owned(),
        NodeAccess::Ssh { jump: true, .. } => "ssh via manager".to_owned(),
        access => access.label().to_owned(),
    };
    let role = if line.node.is_leader() { "leader" } else { line.node.role.as_str() };
    let memory = machine.memory.or(Some(line.node.memory).filter(|n| *n > 0));
    vec![
        clean(&line.node.hostname).into_owned(),
        clean(role).into_owned(),
        clean(status(&line.node)).into_owned(),
        access,
        line.cpu_share.map_or_else(unknown, |share| format!("{:.0}%", share * 100.0)),
        machine.load.map_or_else(unknown, |load| format!("{:.2}", load[0])),
        free(machine.available_memory, memory),
        free(machine.fullest_disk().map(|d| d.free), machine.fullest_disk().map(|d| d.usable())),
        machine.uptime.map_or_else(unknown, format_age),
    ]
}

/// Returns the node's state, or its availability if it is up but takes no tasks.
fn status(node: &Node) -> &str {
    if node.state == NodeState::Ready && node.availability != Availability::Active {
        node.availability.as_str()
    } else {
        node.state.as_str()
    }
}

/// Formats the version table, marking versions that differ from most nodes.
fn version_table(lines: &[NodeRow]) -> String {
    let versions = |line| node_versions(line);
    let rows = version_matrix(lines.iter().map(|l| (&*l.node.hostname, versions(l))));
    // The table is indented by two columns.
    let widths = version_widths(&rows, 80 - 2);
    let mut table = vec![VERSION_HEADINGS.map(str::to_owned).to_vec()];
    table.extend(rows.iter().map(|row| row.format_cells(widths).map(|(text, _)| text).to_vec()));
    let mut out = String::from("\n");
    let rows_below_header = [None].into_iter().chain(rows.iter().map(Some));
    for (line, row) in format_columns(table, Fit::default()).lines().zip(rows_below_header) {
        out += &format!("{line}\n");
        if let Some(row) = row.filter(|_| rows.len() > 1) {
            out += &wrap_for_terminal(&format!("    {}\n", clean(&row.nodes.join(" "))));
        }
    }
    if rows.iter().flat_map(|row| &row.cells).any(|cell| cell.is_outlier) {
        out += "\n  ! differs from most nodes\n";
    }
    out
}

/// Returns a node's versions. If the node didn't report its engine version, uses the one that the
/// Swarm reports.
fn node_versions(line: &NodeRow) -> [Option<&str>; 5] {
    let mut versions = line.details.machine.as_deref().map_or([None; 5], |m| m.versions());
    versions[0] = versions[0].or(Some(&*line.node.engine).filter(|engine| !engine.is_empty()));
    versions
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use skep_cluster::hosts::{Disk, Machine};
    use skep_engine::decode_nodes;
    use skep_session::access::NodeAccessStatus;

    use super::*;

    fn lines() -> Vec<NodeRow> {
        let long = "a-host-name-that-has-no-end";
        let json: Vec<String> = ["mgr-1", long, "wrk-2", "wrk-3"]
            .iter()
            .map(|name| {
                format!(
                    r#"{{"ID":"{name}","Description":{{"Hostname":"{name}","Engine":{{"EngineVersion":"28.5.2"}}}}}}"#
                )
            })
            .collect();
        let nodes = decode_nodes(format!("[{}]", json.join(",")).as_bytes()).unwrap().items;
        let text = |text: &str| Some(Arc::from(text));
        let typical = Machine {
            engine: text("28.5.2"),
            kernel: text("6.1.0-28-cloud-amd64"),
            os: text("Debian GNU/Linux 12 (bookworm)"),
            storage: text("overlay2"),
            cgroup: text("2"),
            memory: Some(25_276_502_016),
            available_memory: Some(8 << 30),
            load: Some([0.5, 0.4, 0.3]),
            disk: Some(Disk { total: 270_553_174_016, free: 54_264_709_120, reserved: 0 }),
            uptime: Some(std::time::Duration::from_secs(86_400 * 3)),
            ..Machine::default()
        };
        let outlier = Machine {
            engine: text("20.10.24+dfsg1-1+b5"),
            kernel: text("5.15.0-1034-azure-fips-x"),
            os: text("Red Hat Enterprise Linux 8.9 (Ootpa)"),
            storage: text("devicemapper"),
            cgroup: text("1"),
            load: None,
            read_error: text("over tcp only the engine is asked, not its machine"),
            ..typical.clone()
        };
        let none =
            NodeAccess::Unreachable { reason: "no\u{1b}[2J route".into(), hint: "fix it".into() };
        let seen = [
            NodeAccessStatus {
                access: NodeAccess::Local,
                machine: Some(Arc::new(typical.clone())),
            },
            NodeAccessStatus {
                access: NodeAccess::Ssh { transport: Transport::SshSocket, jump: true },
                machine: Some(Arc::new(outlier)),
            },
            NodeAccessStatus { access: none, machine: None },
            NodeAccessStatus { access: NodeAccess::Local, machine: Some(Arc::new(typical)) },
        ];
        nodes
            .into_iter()
            .zip(seen)
            .map(|(node, seen)| NodeRow { node, details: seen, cpu_share: None })
            .collect()
    }

    #[test]
    fn table_has_whole_names_and_marks_outliers() {
        let text = nodes_text(&lines());
        for line in version_table(&lines()).lines() {
            assert!(unicode_width::UnicodeWidthStr::width(line) <= 80, "{line}");
        }
        let has = |parts: &[&str]| text.lines().any(|line| parts.iter().all(|w| line.contains(w)));
        assert!(has(&["mgr-1", "local", "0.50", "8/23.5 GiB", "50.5/252 GiB", "3d"]), "{text}");
        assert!(has(&["a-host-name-that-has-no-end", "ssh via manager", " ? "]), "{text}");
        assert!(has(&["!20.10.24+dfs", "!5.15.0", "!Red Hat", "!devicemapper", "!1"]), "{text}");
        assert!(has(&["28.5.2 ", "Debian 12 ", "overlay2", " 2 "]), "{text}");
        assert!(has(&["wrk-2", "none", "?"]) && has(&["wrk-2: no", "route"]), "{text}");
        assert!(!text.contains('\u{1b}') && text.contains("over tcp only"), "{text}");
    }
}
