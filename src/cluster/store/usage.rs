//! Stores and sums usage samples, and finds the tasks to sample.

use std::sync::Arc;

use super::{DataKind, Store};
use crate::{
    Node, NodeId, Subject, Task, TaskState, Timestamp,
    hosts::Machine,
    usage::{
        Measurement, Metric, PastSamples, SampleBatch, SamplePace, SampleTarget, UsageSamples,
        UsageTotal,
    },
};

impl Store {
    pub fn usage(&self) -> &UsageSamples {
        &self.usage
    }

    fn connected_manager(&self) -> NodeId {
        NodeId::from(Arc::clone(&self.info.manager_id))
    }

    /// Returns true if the samples are worth showing for all objects. That is not so if they come
    /// only from the connected manager while other nodes run tasks too.
    pub fn has_cluster_usage(&self) -> bool {
        let manager = self.connected_manager();
        let runs_tasks = |node: &Node| node.id != manager && self.node_tally(&node.id).running > 0;
        self.usage.has_samples_beyond(&manager)
            || self.usage.has_samples() && !self.nodes().any(runs_tasks)
    }

    /// Returns false if there are several nodes, and at most the connected manager's host was read.
    pub fn has_cluster_host_metrics(&self) -> bool {
        self.nodes().len() == 1 || self.usage.has_hosts_beyond(&self.connected_manager())
    }

    /// Returns the tasks that make up the usage of a task, service, stack or node, or of the whole
    /// Swarm for [`Subject::Other`]. This includes finished tasks, which still have a history.
    pub fn usage_tasks<'s>(
        &'s self,
        subject: &'s Subject,
    ) -> Box<dyn Iterator<Item = &'s Task> + 's> {
        match subject {
            Subject::Task(id, _) => Box::new(self.task(id).into_iter()),
            Subject::Node(id) => Box::new(self.tasks_on(id)),
            Subject::Service(_) | Subject::Stack(_) => {
                Box::new(self.users_of(subject).iter().flat_map(|id| self.tasks_of(id)))
            }
            Subject::Other => Box::new(self.tasks()),
            _ => Box::new(std::iter::empty()),
        }
    }

    /// Returns one metric, summed over the tasks of a task, service, stack or node.
    pub fn usage_of(&self, subject: &Subject, metric: Metric, now: Timestamp) -> UsageTotal {
        let mut running = 0;
        let mut sampled = 0;
        let mut sum = 0.0;
        let mut limit = Some(0.0);
        let mut reserved = None;
        let mut stale_sum = None;
        let mut max_limit_ratio = None::<f64>;
        // A task on a lost node is still listed as running, and its last sample is shown as stale.
        for task in self.usage_tasks(subject).filter(|task| task.state == TaskState::Running) {
            let is_running = self.is_running(task);
            if is_running {
                running += 1;
                limit = limit.zip(metric.limit(task)).map(|(sum, limit)| sum + limit);
                if let Some(reservation) = metric.reservation(task) {
                    *reserved.get_or_insert(0.0) += reservation;
                }
            }
            let Some(usage) = self.usage.task(&task.id) else { continue };
            let Some(value) = usage.latest.get(metric) else { continue };
            if !is_running || !usage.is_current(now) {
                *stale_sum.get_or_insert(0.0) += value;
                continue;
            }
            sampled += 1;
            sum += value;
            if let Some(ratio) = metric.limit(task).map(|limit| value / limit) {
                max_limit_ratio = Some(max_limit_ratio.map_or(ratio, |max| max.max(ratio)));
            }
        }
        let measurement = match (sampled, stale_sum) {
            (0, Some(stale_sum)) => Measurement::Stale(stale_sum),
            (0, None) if running == 0 && self.tasks_known() => Measurement::NotRunning,
            (0, None) => Measurement::Unknown,
            _ if sampled < running => Measurement::Partial(sum),
            _ => Measurement::Complete(sum),
        };
        let limit = limit.filter(|_| running > 0);
        UsageTotal { measurement, running, sampled, limit, reserved, max_limit_ratio }
    }

    /// Returns the details needed to sample `task`, or `None` if it is not running.
    pub fn sample_target(&self, task: &Task) -> Option<SampleTarget> {
        let container = task.container.clone().filter(|_| self.is_running(task))?;
        let node = task.node.as_ref()?;
        // The embedded Swarm has a single engine, which serves the containers of all its nodes.
        let node = if self.node(node).is_some_and(Node::is_embedded) {
            self.connected_manager()
        } else {
            node.clone()
        };
        Some(SampleTarget { node, task: task.id.clone(), container, pace: SamplePace::Normal })
    }

    pub(super) fn record_samples(&mut self, batch: SampleBatch, at: Timestamp) {
        self.usage.set_error(batch.source, batch.samples.as_ref().err().cloned());
        for (id, sample) in batch.samples.unwrap_or_default() {
            let Some(task) = self.task(&id) else { continue };
            let node = task.node.clone();
            // The rules compare usage with limits, so they have nothing to check without one.
            if !task.spec.limits.is_empty() {
                let service = task.service.clone();
                self.dirty.services.insert(service);
            }
            self.usage.record(id, sample, at);
            if let Some(node) = node {
                self.usage.record_sampled_node(node);
            }
        }
        self.usage.prune(at);
        self.bump_revision(DataKind::Usage);
    }

    pub(super) fn record_past_samples(&mut self, tasks: Vec<PastSamples>, at: Timestamp) {
        tasks.into_iter().for_each(|past| self.usage.record_past(past, at));
        self.bump_revision(DataKind::Usage);
    }

    pub(crate) fn record_machine(&mut self, node: NodeId, machine: Arc<Machine>, at: Timestamp) {
        self.dirty.node_tasks.insert(node.clone());
        self.usage.record_host(node, machine, at);
        self.bump_revision(DataKind::Usage);
    }
}
