//! The exported metric families, and Prometheus's text format 0.0.4.

use std::fmt::{Display, Write};

use skep_base::text::{clean, truncate_middle};

/// The number of series in one family above which further series are left out.
pub const MAX_SERIES_PER_FAMILY: usize = 50_000;
const MAX_LABEL_BYTES: usize = 200;

macro_rules! families {
    ($($variant:ident, $kind:ident, $name:literal, $help:literal;)*) => {
        /// A metric family. The names are a public interface.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Family { $($variant),* }

        impl Family {
            pub const ALL: &[Self] = &[$(Self::$variant),*];

            pub fn name(self) -> &'static str {
                match self { $(Self::$variant => $name),* }
            }

            fn header(self) -> &'static str {
                match self {
                    $(Self::$variant => concat!(
                        "# HELP ", $name, " ", $help, "\n# TYPE ", $name, " ", stringify!($kind), "\n"
                    )),*
                }
            }
        }
    };
}

families! {
    Health, gauge, "swarm_exporter_health", "1 if the data of the cluster is current.";
    BuildInfo, gauge, "swarm_exporter_build_info", "The version of skep.";
    DesiredReplicas, gauge, "swarm_service_desired_replicas", "Configured replicas, or eligible \
        nodes for a global service.";
    RunningReplicas, gauge, "swarm_service_running_replicas", "Slots with a running task.";
    SchedulableReplicas, gauge, "swarm_service_schedulable_replicas", "Desired replicas, limited \
        to the number of eligible nodes.";
    AtDesired, gauge, "swarm_service_at_desired", "1 if the desired replicas are running or the \
        job has finished.";
    ReplicaState, gauge, "swarm_task_replicas_state", "Slots by the state of their current task.";
    UpdateState, gauge, "swarm_service_update_state_info", "1 for the state of the last update.";
    UpdateStarted, gauge, "swarm_service_update_started_timestamp_seconds", "When the last update started.";
    UpdateCompleted, gauge, "swarm_service_update_completed_timestamp_seconds", "When the last update completed.";
    NodesByState, gauge, "swarm_cluster_nodes_by_state", "Nodes by role, availability and status.";
    Problem, gauge, "skep_problem", "An open warning or critical problem that is not muted or \
        silenced.";
    Problems, gauge, "skep_problems", "Open problems that are not muted or silenced, by severity.";
    SiteUp, gauge, "skep_site_up", "1 if a site works, and 0 if it fails. An untested site has no \
        series.";
    TaskRestarts, counter, "skep_task_restarts_total", "Tasks that have failed since the monitor started.";
    TaskCpu, gauge, "skep_task_cpu_cores", "CPU usage of a task.";
    TaskMemory, gauge, "skep_task_memory_bytes", "Memory usage of a task, without inactive page cache.";
    ReservedCpu, gauge, "skep_node_reserved_cpu_ratio", "The share of a node's CPU that tasks reserve.";
    ReservedMemory, gauge, "skep_node_reserved_memory_ratio", "The share of a node's memory that tasks reserve.";
    NodeMemory, gauge, "skep_node_memory_size_bytes", "The memory of a node.";
    NodeMemoryAvailable, gauge, "skep_node_memory_available_bytes", "The memory that is available on a node.";
    NodeDisk, gauge, "skep_node_disk_size_bytes", "The size of the file system with Docker's data.";
    NodeDiskFree, gauge, "skep_node_disk_free_bytes", "The free space on the file system with Docker's data.";
    NodeContainerdDisk, gauge, "skep_node_containerd_disk_size_bytes", "The size of containerd's \
        file system, if it is separate.";
    NodeContainerdDiskFree, gauge, "skep_node_containerd_disk_free_bytes", "The free space on \
        containerd's file system, if it is separate.";
    NodeCpu, gauge, "skep_node_cpu_busy_ratio", "The share of a host's CPUs that was busy between its last two readings.";
    NodeLoad, gauge, "skep_node_load1", "The load average of a node over one minute.";
    NodeMeasured, gauge, "skep_node_host_metrics_up", "1 if the memory and disk usage of a node are known.";
    ManagerReachable, gauge, "skep_manager_reachable", "1 if the manager counts toward quorum.";
    QuorumSpare, gauge, "skep_quorum_spare", "Managers that can be lost without losing quorum.";
    DataAge, gauge, "skep_data_age_seconds", "Time since the last response from a manager.";
    EndpointUp, gauge, "skep_endpoint_up", "1 if the configured endpoint is a usable manager.";
    RequestTime, summary, "skep_request_seconds", "Time that the manager took to answer polling \
        requests.";
    NotificationsSent, counter, "skep_notifications_sent_total", "Messages that were delivered.";
    NotificationErrors, counter, "skep_notification_errors_total", "Attempts to deliver a message that failed.";
    NotificationsDropped, counter, "skep_notifications_dropped_total", "Alerts that were given up without delivery.";
    NotificationsQueued, gauge, "skep_notifications_queued", "Alerts that are waiting for delivery.";
    SeriesDropped, gauge, "skep_series_dropped", "Series that were left out of this scrape.";
}

/// Formats labels as `a="1",b="2"`. Values are sanitized, truncated and escaped.
pub fn labels(pairs: &[(&str, &str)]) -> String {
    let mut out = String::new();
    for (name, value) in pairs {
        if !out.is_empty() {
            out.push(',');
        }
        out.push_str(name);
        out.push_str("=\"");
        // `clean` replaces newlines, so only these two characters need escaping.
        for c in clean(&truncate_middle(value, MAX_LABEL_BYTES)).chars() {
            if matches!(c, '\\' | '"') {
                out.push('\\');
            }
            out.push(c);
        }
        out.push('"');
    }
    out
}

/// Collects series in any order, and prints them grouped by family.
#[derive(Debug)]
pub struct Exposition {
    /// The lines of each family and their number, in the order of [`Family::ALL`].
    families: Vec<(String, usize)>,
    dropped: usize,
}

impl Default for Exposition {
    fn default() -> Self {
        Self { families: vec![(String::new(), 0); Family::ALL.len()], dropped: 0 }
    }
}

impl Exposition {
    /// Adds a series. Each item of `label_sets` is a result of [`labels`].
    pub fn add(&mut self, family: Family, label_sets: &[&str], value: impl Display) {
        self.add_with_suffix(family, "", label_sets, &value);
    }

    /// Adds the two series of a summary that has no quantiles.
    pub fn add_summary(&mut self, family: Family, label_sets: &[&str], sum: f64, count: u64) {
        self.add_with_suffix(family, "_sum", label_sets, &sum);
        self.add_with_suffix(family, "_count", label_sets, &count);
    }

    fn add_with_suffix(
        &mut self,
        family: Family,
        suffix: &str,
        sets: &[&str],
        value: &dyn Display,
    ) {
        let (text, count) = &mut self.families[family as usize];
        if *count >= MAX_SERIES_PER_FAMILY {
            self.dropped += 1;
            return;
        }
        *count += 1;
        text.push_str(family.name());
        text.push_str(suffix);
        let mut separator = "{";
        for set in sets {
            text.push_str(separator);
            text.push_str(set);
            separator = ",";
        }
        // Writing to a String can't fail.
        let _ = writeln!(text, "{} {value}", if sets.is_empty() { "" } else { "}" });
    }

    /// Returns the response to a scrape.
    pub fn finish(mut self) -> String {
        self.add(Family::SeriesDropped, &[], self.dropped);
        let families = Family::ALL.iter().zip(&self.families).filter(|(_, (_, count))| *count > 0);
        let parts: Vec<&str> =
            families.flat_map(|(family, (text, _))| [family.header(), text.as_str()]).collect();
        parts.concat()
    }
}
