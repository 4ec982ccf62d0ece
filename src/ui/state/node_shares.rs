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

        let of_tasks = |metric: Metric| {
            let used =
                match store.usage_of(&Subject::Node(node.id.clone()), metric, now).measurement {
                    Measurement::NotRunning => 0.0,
                    measurement => measurement.current()?,
                };
            Some(used / metric.amount(node.nano_cpus, node.memory)?)
        };
        let host = store.usage().host(&node.id).filter(|host| host.is_current(now));
        let disk = host.and_then(|host| host.machine.fullest_disk()).filter(|disk| disk.total > 0);
        Self {
            cpu: of_tasks(Metric::Cpu),
            memory: of_tasks(Metric::Memory),
            disk: disk.map(|disk| 1.0 - disk.free as f64 / disk.total as f64),
            is_tasks_only: true,
        }
    }
}
