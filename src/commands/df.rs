//! `skep df`: shows what fills the disk of each node.

use anyhow::Result;
use futures_util::future::join_all;
use serde_json::{Value, json};
use skep_base::text::{clean, format_bytes, wrap_options};
use skep_cluster::{
    NodeId,
    hosts::{DiskScope, DiskUsage, LogOwner, LogUsage, Machine, NodeDiskUsage},
};
use skep_session::access::{NodeEngines, read_disk_usage};

use crate::{
    CommandContext,
    shared::{
        error::{UNKNOWN, WithExitCode, lookup_error},
        output::{print, print_notices, print_wrapped, terminal_columns},
        swarm_access::report_nodes_without_ssh,
        table::{Fit, format_columns, json_text},
    },
};
use skep_session::{Needs, direct::DirectSession};

/// The arguments of `skep df`.
#[derive(Debug, clap::Args)]
pub struct DfArgs {
    /// Measure only this node (can be repeated)
    #[arg(long = "node", value_name = "NAME")]
    pub nodes: Vec<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// The measurements of one node.
struct Row {
    id: NodeId,
    host: String,
    usage: Result<DiskUsage, String>,
    machine: Machine,
}

impl Row {
    /// Returns the used bytes that Docker's objects don't explain.
    fn other_bytes(&self) -> Option<u64> {
        let usage = self.usage.as_ref().ok().filter(|usage| usage.images.is_some())?;
        Some(usage.unexplained(self.machine.combined_disk()?))
    }

    /// Describes a shortage that the sizes of Docker's objects don't show.
    fn shortages(&self, full_percent: u64) -> Vec<String> {
        let host = &self.host;
        let mut shortages = Vec::new();
        if let Some(inodes) = self.machine.inodes
            && inodes.used_percent() >= full_percent
        {
            shortages.push(format!(
                "{host} has {} of {} inodes free, and each new file needs one. To find the \
                 directory with the most files, run 'du --inodes -x' on Docker's data directory.",
                inodes.free, inodes.total
            ));
        }

        let is_full =
            self.machine.disk_share().is_some_and(|share| share * 100.0 >= full_percent as f64);
        if let Some((other, disk)) = self.other_bytes().zip(self.machine.combined_disk())
            && is_full
            && other > disk.used() / 2
        {
            shortages.push(format!(
                "Docker's objects don't explain {} on {host}. Check the system's logs, and \
                 swarm/worker/tasks.db in Docker's data directory.",
                format_bytes(other)
            ));
        }
        shortages
    }
}

/// Measures the named nodes, or all nodes. Exits with [`UNKNOWN`] if none can be measured.
pub async fn run(cx: &CommandContext<'_>, args: &DfArgs) -> Result<u8> {
    let session = cx.open(Needs::nodes()).await.default_exit_code(UNKNOWN)?;
    let store = session.store();
    let (nodes, engines) = reach_nodes(&session, &args.nodes).await?;
    let reads = read_disk_usage(&engines, nodes.clone(), DiskScope::Full);
    let statuses = join_all(nodes.iter().map(|node| engines.status(node)));
    let (usage, statuses) = tokio::join!(reads.join_all(), statuses);

    let mut usage: NodeDiskUsage = usage.into_iter().collect();
    let mut rows = Vec::new();
    for (id, status) in nodes.into_iter().zip(statuses) {
        let Some(usage) = usage.remove(&id) else { continue };
        let machine = status.machine.as_deref().cloned().unwrap_or_default();
        rows.push(Row { host: store.node_label(&id), id, usage, machine });
    }
    if args.json {
        print(json_text(&json!({ "nodes": Vec::from_iter(rows.iter().map(row_json)) })))?;
    } else {
        print(table(&rows))?;
        let reported = report_nodes_without_ssh(&engines).await;
        for row in rows.iter().filter(|row| !reported.contains(&row.id)) {
            print_findings(&row.host, &row.usage)?;
            for shortage in row.shortages(cx.thresholds.full_percent) {
                print_wrapped(&format!("\n{}\n", clean(&shortage)))?;
            }
        }
    }
    Ok(if rows.iter().any(|row| row.usage.is_ok()) { 0 } else { UNKNOWN })
}

/// Returns the nodes with these names, or all nodes, and the access to them. A node that the user
/// has named is reached even in manager-only mode, and may prompt for a login.
pub async fn reach_nodes(
    session: &DirectSession,
    names: &[String],
) -> Result<(Vec<NodeId>, NodeEngines)> {
    let nodes = session.find_nodes(names).map_err(lookup_error)?;
    if names.is_empty() {
        return Ok((nodes, session.nodes().clone()));
    }

    let engines = session.nodes().on_request();
    engines.log_in(&nodes).await;
    Ok((nodes, engines))
}

/// Prints the logs that need rotation, and the reason for any missing measurement.
pub fn print_findings(host: &str, usage: &Result<DiskUsage, String>) -> Result<()> {
    match usage {
        Err(error) => print_notices(&[format!("{host}: {error}")]),
        Ok(DiskUsage { logs: Err(reason), .. }) => {
            print_notices(&[format!("{host}: can't measure the container logs: {reason}")]);
        }
        Ok(usage) => {
            for log in usage.unrotated_logs() {
                print_rotation_advice(log, host)?;
            }
        }
    }
    Ok(())
}

/// Prints how to rotate `log`. In a terminal, the command is wrapped so that it can still be pasted.
fn print_rotation_advice(log: &LogUsage, host: &str) -> Result<()> {
    let Some(columns) = terminal_columns() else {
        return print(format!("\n{}\n", clean(&log.rotation_advice(host))));
    };
    let (advice, command) = log.rotation_advice_and_command(host);
    print_wrapped(&format!("\n{}\n", clean(&advice)))?;
    let Some(command) = command else { return Ok(()) };

    let options = wrap_options(columns.saturating_sub(" \\".len()));
    let command = clean(&command);
    let lines = textwrap::wrap(&command, options.initial_indent("  ").subsequent_indent("    "));
    print(format!("{}\n", lines.join(" \\\n")))
}

fn table(rows: &[Row]) -> String {
    let mut header = vec![
        "NODE",
        "IMAGES",
        "VOLUMES",
        "WRITABLE LAYERS",
        "BUILD CACHE",
        "LOGS",
        "OTHER",
        "DISK FREE",
        "INODES",
    ];
    if rows.iter().any(|row| row.machine.containerd_disk.is_some()) {
        header.push("CONTAINERD FREE");
    }
    let size = |bytes: Option<u64>| bytes.map_or_else(|| "?".to_owned(), format_bytes);
    let mut lines = vec![Vec::from_iter(header.iter().map(ToString::to_string))];
    for row in rows {
        let sizes = row.usage.as_ref().map_or([None; 5], |usage| usage.sizes().map(|kind| kind.1));
        let mut cells = vec![clean(&row.host).into_owned()];
        cells.extend(sizes.map(size));
        cells.push(size(row.other_bytes()));
        cells.push(size(row.machine.disk.map(|disk| disk.free)));
        cells.push(match (row.machine.inodes, row.machine.disk) {
            (Some(inodes), _) => format!("{}% used", inodes.used_percent()),
            // Some file systems have no limit.
            (None, Some(_)) => "-".to_owned(),
            (None, None) => "?".to_owned(),
        });
        cells.push(row.machine.containerd_disk.map_or("-".into(), |disk| format_bytes(disk.free)));
        cells.truncate(header.len());
        lines.push(cells);
    }
    format_columns(
        lines,
        Fit::without(&[
            "IMAGES",
            "VOLUMES",
            "LOGS",
            "OTHER",
            "CONTAINERD FREE",
            "WRITABLE LAYERS",
            "BUILD CACHE",
            "INODES",
        ]),
    )
}

/// Returns a node as JSON, with null for unknown values. Fields may be added but never renamed.
fn row_json(row: &Row) -> Value {
    let usage = row.usage.as_ref().ok();
    let logs = usage.and_then(|usage| usage.logs.as_ref().ok());
    let log_error = usage.and_then(|usage| usage.logs.as_ref().err());
    json!({
        "id": row.id.as_str(),
        "hostname": row.host,
        "images_bytes": usage.and_then(|usage| usage.images),
        "volumes_bytes": usage.and_then(|usage| usage.volumes),
        "writable_layers_bytes": usage.and_then(|usage| usage.writable_layers),
        "build_cache_bytes": usage.and_then(DiskUsage::build_cache_size),
        "logs_bytes": usage.and_then(DiskUsage::log_size),
        "logs": logs.map(|logs| Vec::from_iter(logs.iter().map(log_json))),
        "other_bytes": row.other_bytes(),
        "inodes_total": row.machine.inodes.map(|inodes| inodes.total),
        "inodes_free": row.machine.inodes.map(|inodes| inodes.free),
        "disk_free_bytes": row.machine.disk.map(|disk| disk.free),
        "containerd_disk_free_bytes": row.machine.containerd_disk.map(|disk| disk.free),
        "error": row.usage.as_ref().err().or(log_error),
    })
}

fn log_json(log: &LogUsage) -> Value {
    let kind = match log.owner {
        LogOwner::Service(_) => "service",
        LogOwner::Container(_) => "container",
    };
    json!({
        "kind": kind,
        "name": log.owner.name(),
        "size_bytes": log.size,
        "needs_rotation": log.needs_rotation,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::HashMap;

    use skep_cluster::hosts::{Disk, Inodes};

    use super::*;

    const GIB: u64 = 1 << 30;

    /// Returns a node with a disk of 100 GiB and 1,000 inodes.
    fn row(images: u64, used: u64, free_inodes: u64) -> Row {
        let usage = DiskUsage {
            images: Some(images * GIB),
            volumes: Some(0),
            volume_sizes: HashMap::new(),
            writable_layers: Some(0),
            container_sizes: HashMap::new(),
            log_sizes: HashMap::new(),
            build_cache: Some(Vec::new()),
            logs: Ok(Vec::new()),
        };
        let machine = Machine {
            disk: Some(Disk { total: 100 * GIB, free: (95 - used) * GIB, reserved: 5 * GIB }),
            inodes: Some(Inodes { total: 1_000, free: free_inodes }),
            ..Machine::default()
        };
        Row { id: "n".into(), host: "node1".into(), usage: Ok(usage), machine }
    }

    #[test]
    fn only_a_shortage_that_the_objects_do_not_explain_is_described() {
        assert_eq!(row(2, 10, 500).other_bytes(), Some(8 * GIB));
        assert_eq!(row(2, 10, 500).shortages(90).len(), 0);
        assert_eq!(row(85, 94, 500).shortages(90).len(), 0);
        assert_eq!(row(2, 94, 500).shortages(90).len(), 1);
        assert_eq!(row(2, 10, 0).shortages(90).len(), 1);
        assert_eq!(row_json(&row(2, 10, 0))["inodes_free"], 0);
    }
}
