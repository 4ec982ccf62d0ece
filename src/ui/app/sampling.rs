//! Turns the objects whose usage is on screen into the tasks that the session samples.

use std::{collections::HashSet, time::Duration};

use crate::{
    cluster::{
        MAX_SAMPLED_NODES, MAX_SAMPLED_TASKS, NodeId, SampleSource, SampleTarget, Store, Subject,
        Timestamp,
    },
    session::Command,
};

/// How often the tasks of unchanged objects are looked up again. There can be thousands.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);

/// The tasks that the session was last asked to sample.
#[derive(Debug, Default)]
pub(in crate::ui) struct Sampling {
    subjects: Vec<Subject>,
    refreshed_at: Option<Timestamp>,
    targets: HashSet<SampleTarget>,
    /// The nodes of the targets, sorted.
    nodes: Vec<NodeId>,
    /// Whether some tasks were left out because there are too many.
    is_truncated: bool,
}

impl Sampling {
    /// Sets the objects to sample, most important first. Returns a command if their tasks changed.
    pub fn set_subjects(
        &mut self,
        subjects: Vec<Subject>,
        store: &Store,
        now: Timestamp,
    ) -> Option<Command> {
        let is_recent = self.refreshed_at.is_some_and(|at| at.age(now) < REFRESH_INTERVAL);
        if subjects == self.subjects && is_recent && !self.targets.is_empty() {
            return None;
        }
        let mut seen = HashSet::new();
        let tasks = subjects.iter().flat_map(|subject| store.usage_tasks(subject));
        let targets = tasks.filter_map(|task| store.sample_target(task));
        let mut targets: Vec<SampleTarget> =
            targets.filter(|t| seen.insert(t.task.clone())).take(MAX_SAMPLED_TASKS + 1).collect();
        self.is_truncated = targets.len() > MAX_SAMPLED_TASKS;
        targets.truncate(MAX_SAMPLED_TASKS);
        (self.subjects, self.refreshed_at) = (subjects, Some(now));
        if targets.len() == self.targets.len() && targets.iter().all(|t| self.targets.contains(t)) {
            return None;
        }
        self.targets = targets.iter().cloned().collect();
        self.nodes = targets.iter().map(|target| target.node.clone()).collect();
        self.nodes.sort();
        self.nodes.dedup();
        Some(Command::Sample(targets))
    }

    /// Returns one line that says which usage is missing and how to get it. The text is untrusted.
    pub fn notice(&self, store: &Store) -> Option<String> {
        let usage = store.usage();
        if let Some(error) = usage.error(&SampleSource::Prometheus) {
            return Some(format!("Prometheus: {}; {}", error.reason, error.hint));
        }
        let error_of =
            |node: &NodeId| Some((node.clone(), usage.error(&SampleSource::Node(node.clone()))?));
        let mut failed = self.nodes.iter().filter_map(error_of);
        if let Some((node, error)) = failed.next() {
            let others = match failed.count() {
                0 => String::new(),
                count => format!(" +{count}"),
            };
            return Some(format!(
                "No usage from {}{others}: {}",
                store.hostname(&node),
                error.hint
            ));
        }
        if self.is_truncated {
            Some(format!(
                "Only {MAX_SAMPLED_TASKS} tasks are sampled. Filter the list to see others."
            ))
        } else if self.nodes.len() > MAX_SAMPLED_NODES && !usage.uses_prometheus() {
            Some(format!("Only {MAX_SAMPLED_NODES} nodes are sampled (see 'skep help usage')."))
        } else {
            None
        }
    }
}
