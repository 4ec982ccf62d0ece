//! Simulates a node's host. skep reads a real host's files with a shell, so a simulated node sends
//! what that shell would print.

use std::fmt::Write;

use super::{
    containers::{self, stats},
    sim::{SECOND, Sim},
    storage, tour,
};

const GIB: u64 = 1 << 30;
const TICKS_PER_SECOND: f64 = 100.0;
/// The node on which a process outside Docker is busy.
const BUSY_NODE: &str = "node-6";
/// The disk of every node, and the part of it that the operating system takes.
const DISK_BYTES: u64 = 16 * GIB;
/// The default of ext4, and the average size of a file.
const BYTES_PER_INODE: u64 = 16 << 10;
const BYTES_PER_FILE: u64 = 96 << 10;
const SYSTEM_BYTES: u64 = 5 * GIB;
/// What makes the leader's disk nearly full in the tour, until its old images are removed.
const FILLER_BYTES: u64 = 4_700 << 20;

/// Returns the metrics of `node`, and the sizes of its logs.
pub(super) fn report(sim: &Sim, node: &str) -> String {
    let Some(host) = sim.nodes.get(node) else { return String::new() };
    let uptime = (sim.now - sim.created) as f64 / SECOND as f64;
    let (own_cores, own_memory) =
        if host.hostname == BUSY_NODE { (1.9, 3 * GIB) } else { (0.1, GIB) };
    let tasks = stats::node_load(sim, node);

    let total = (uptime * host.nano_cpus as f64 / 1e9 * TICKS_PER_SECOND) as u64;
    let busy = ((uptime * own_cores + tasks.cpu_seconds) * TICKS_PER_SECOND) as u64;
    let load = own_cores + tasks.cores;
    let memory = host.memory.unsigned_abs();
    let logs = containers::log_sizes(sim, node);
    let stored = storage::stored_bytes(sim, node) + logs.iter().map(|(_, size)| size).sum::<u64>();
    // A generated Swarm can have thousands of containers on a node, which must not look full.
    let disk = DISK_BYTES.max((SYSTEM_BYTES + stored) * 4 / 3);
    let stored = stored + if tour::fills_disk(sim, node) { FILLER_BYTES } else { 0 };

    let mut report = format!(
        "@stat\ncpu {busy} 0 0 {} 0\n@loadavg\n{load:.2} {load:.2} {load:.2}\n@uptime\n{uptime:.0}\n\
         @meminfo\nMemTotal: {} kB\nMemAvailable: {} kB\n@inodes\n{} {}\n\
         @df\n/dev/vda1 {} - {} 0% /\n@logs\n",
        total.saturating_sub(busy),
        memory >> 10,
        memory.saturating_sub(own_memory + tasks.memory).max(memory / 4) >> 10,
        disk / BYTES_PER_INODE,
        (disk / BYTES_PER_INODE).saturating_sub((SYSTEM_BYTES + stored) / BYTES_PER_FILE),
        disk >> 10,
        disk.saturating_sub(SYSTEM_BYTES + stored) >> 10,
    );
    for (id, size) in logs {
        let _ = writeln!(report, "{} {id:.12}", size >> 10);
    }
    if host.hostname == BUSY_NODE {
        report += "@processes\n150 restic\n35 clamscan\n";
    }
    report
}
