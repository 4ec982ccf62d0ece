//! The figures behind a node's meters.

use skep_cluster::{
    Node, Store, Subject, Timestamp,
    usage::{Measurement, Metric},
};

/// How much of a node's CPU, memory and disk is in use, each from 0 to 1.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct NodeShares {
    pub cpu: Option<f64>,
    pub memory: Option<f64>,
    pub disk: Option<f64>,
    /// Whether the CPU and the memory are only those of the node's tasks.
    pub is_tasks_only: bool,
}

impl NodeShares {
    pub fn of(node: &Node, store: &Store, now: Timestamp) -> Self {
        if !node.is_up() {
            return Self::default();
        }

        let host = store.usage().host(&node.id).filter(|host| host.is_live(now));
        let disk = host.and_then(|host| host.machine.disk_share());
        if let Some(host) = host.filter(|host| host.machine.cpu_time.is_some()) {
            let memory = host.machine.memory_share();
            return Self { cpu: host.cpu_share, memory, disk, is_tasks_only: false };
        }

        let of_tasks = |metric: Metric| {
            let used =
                match store.usage_of(&Subject::Node(node.id.clone()), metric, now).measurement {
                    Measurement::NotRunning if store.has_cluster_usage() => 0.0,
                    measurement => measurement.current()?,
                };
            Some(used / metric.amount(node.nano_cpus, node.memory)?)
        };
        let cpu = of_tasks(Metric::Cpu);
        let memory = of_tasks(Metric::Memory);
        Self { cpu, memory, disk, is_tasks_only: cpu.is_some() || memory.is_some() }
    }
}
