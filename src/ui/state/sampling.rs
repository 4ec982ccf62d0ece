//! Turns the objects whose usage is on screen into the tasks that the session samples.
//!
//! While the user is active, the other tasks of a small Swarm are sampled slowly, so that their
//! charts have no gaps.

use std::{collections::HashSet, time::Duration};

use skep_base::{sort::SharedSort, text::pluralize};
use skep_cluster::{
    NodeId, Store, Subject, Timestamp,
    usage::{MAX_SAMPLED_NODES, MAX_SAMPLED_TASKS, SamplePace, SampleSource, SampleTarget},
};
use skep_config::Slot;
use skep_session::Command;

use crate::{state::model::Model, widget::text};

/// How often the tasks of unchanged objects are looked up again. There can be thousands.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
/// The time without input after which usage is sampled only for a view that is dedicated to it.
const IDLE_AFTER: Duration = Duration::from_secs(300);
/// The limits of a small Swarm.
const SMALL_SWARM_NODES: usize = 20;
const SMALL_SWARM_RUNNING_TASKS: u64 = 200;

/// Returns true if sampling all tasks is cheap enough to do in the background.
pub(crate) fn is_small_swarm(store: &Store) -> bool {
    store.nodes().len() <= SMALL_SWARM_NODES
        && store.health().running <= SMALL_SWARM_RUNNING_TASKS
        && store.task_count() <= MAX_SAMPLED_TASKS
}

/// Which tasks a view has sampled.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum SampleScope {
    /// Only those on screen, at the slow pace. The user hasn't asked for usage by opening the view.
    #[default]
    OnScreen,
    /// Also the other tasks of a small Swarm, from now on.
    WholeSmallSwarm,
}

/// The tasks that the session was last asked to sample.
#[derive(Debug, Default)]
pub(crate) struct Sampling {
    subjects: Vec<Subject>,
    scope: SampleScope,
    refreshed_at: Option<Timestamp>,
    targets: HashSet<SampleTarget>,
    /// The nodes that run the tasks of `subjects`, sorted.
    nodes: Vec<NodeId>,
    /// Whether some tasks were left out because there are too many.
    is_truncated: bool,
    /// Whether the other tasks are sampled too. This starts when usage is first on screen.
    samples_all: bool,
    /// The time of the last input, or of the first update if there has been no input.
    active_at: Option<Timestamp>,
}

impl Sampling {
    /// If `samples_all` is true, a small Swarm is sampled even before its usage is on screen.
    pub fn new(samples_all: bool) -> Self {
        Self { samples_all, ..Self::default() }
    }

    pub fn record_activity(&mut self, now: Timestamp) {
        self.active_at = Some(now);
    }

    /// Returns true if there has been no input for a while.
    pub fn is_idle(&self, now: Timestamp) -> bool {
        self.active_at.is_some_and(|at| at.age(now) >= IDLE_AFTER)
    }

    /// Sets the objects to sample, most important first. Returns a command if their tasks changed.
    pub fn set_subjects(
        &mut self,
        subjects: Vec<Subject>,
        scope: SampleScope,
        store: &Store,
        now: Timestamp,
    ) -> Option<Command> {
        let is_recent = self.refreshed_at.is_some_and(|at| at.age(now) < REFRESH_INTERVAL);
        let is_same = subjects == self.subjects && scope == self.scope;
        if is_same && is_recent && !self.targets.is_empty() {
            return None;
        }
        self.active_at.get_or_insert(now);
        self.samples_all |= !subjects.is_empty() && scope == SampleScope::WholeSmallSwarm;
        let mut seen = HashSet::new();
        let mut targets_of = |subjects: &[Subject]| -> Vec<SampleTarget> {
            let targets = subjects.iter().flat_map(|subject| {
                let is_in_passing = *subject == Subject::Other || scope == SampleScope::OnScreen;
                let pace = if is_in_passing { SamplePace::Slow } else { SamplePace::Normal };
                let targets = store.usage_tasks(subject).filter_map(|t| store.sample_target(t));
                targets.map(move |target| SampleTarget { pace, ..target })
            });
            targets.filter(|t| seen.insert(t.task.clone())).take(MAX_SAMPLED_TASKS + 1).collect()
        };
        let mut targets = targets_of(&subjects);
        self.is_truncated = targets.len() > MAX_SAMPLED_TASKS;
        targets.truncate(MAX_SAMPLED_TASKS);
        self.nodes = targets.iter().map(|target| target.node.clone()).collect();
        self.nodes.shared_sort();
        self.nodes.dedup();
        if self.samples_all && !self.is_idle(now) && is_small_swarm(store) {
            targets.extend(targets_of(&[Subject::Other]));
        }
        self.subjects = subjects;
        self.scope = scope;
        self.refreshed_at = Some(now);
        if targets.len() == self.targets.len() && targets.iter().all(|t| self.targets.contains(t)) {
            return None;
        }
        self.targets = targets.iter().cloned().collect();
        Some(Command::Sample(targets))
    }

    /// Returns one line that says which usage is missing and how to get it.
    pub fn notice(&self, model: &Model) -> Option<Notice> {
        let usage = model.store().usage();
        if let Some(error) = usage.error(&SampleSource::Prometheus) {
            let message = format!("Prometheus: {}; {}", error.reason, error.hint);
            return Some(Notice::new(&message, Slot::Warn));
        }
        let hint_for =
            |node: &NodeId| usage.error(&SampleSource::Node(node.clone())).map(|e| &*e.hint);
        let failed = self.nodes.iter().filter_map(|node| Some((node, hint_for(node)?)));
        if let Some(notice) = Notice::of_unread_nodes("usage", failed.collect(), model) {
            return Some(notice);
        }
        let message = if self.is_truncated {
            format!("Only {MAX_SAMPLED_TASKS} tasks are sampled. Filter the list to see others.")
        } else if self.nodes.len() > MAX_SAMPLED_NODES && !usage.uses_prometheus() {
            format!("Only {MAX_SAMPLED_NODES} nodes are sampled (see 'skep help cadvisor').")
        } else {
            return None;
        };
        Some(Notice::new(&message, Slot::Dim))
    }
}

/// A sanitized line about data that is missing.
pub(crate) struct Notice {
    pub text: String,
    /// A shorter text for a narrow pane.
    brief: Option<String>,
    pub slot: Slot,
}

impl Notice {
    fn new(message: &str, slot: Slot) -> Self {
        Self { text: text::clean(message).into_owned(), brief: None, slot }
    }

    /// Returns a line such as `No usage from node3 +2: HINT`, given the nodes that failed and a
    /// hint for each. It is a warning only if a node has been readable, because many users connect
    /// to nothing but a manager.
    pub fn of_unread_nodes(
        data: &str,
        failed: Vec<(&NodeId, &str)>,
        model: &Model,
    ) -> Option<Self> {
        let store = model.store();
        let was_readable = |node: &NodeId| {
            let has_lost_host =
                store.usage().host(node).is_some() && model.access_hint(node).is_some();
            has_lost_host || store.usage().has_sampled(node)
        };
        let lost = failed.iter().find(|(node, _)| was_readable(node));
        let (node, hint) = *lost.or(failed.first())?;
        let is_down = store.node(node).is_some_and(|node| !node.is_up());
        let hint = if is_down { "the node is down" } else { hint };
        let others = match failed.len() - 1 {
            0 => String::new(),
            count => format!(" +{count}"),
        };
        let message = format!("No {data} from {}{others}: {hint}", model.node_name(node));
        if lost.is_some() {
            return Some(Self::new(&message, Slot::Warn));
        }
        let nodes = pluralize(failed.len(), "node", "nodes");
        let brief = format!("No {data} from {nodes} (see 'skep help nodes')");
        Some(Self { brief: Some(brief), ..Self::new(&message, Slot::Dim) })
    }

    /// Returns the text for a line of `width` columns.
    pub fn fit(&self, width: usize) -> String {
        let brief = self.brief.as_ref().filter(|_| text::width(&self.text) > width);
        text::truncate_words(brief.unwrap_or(&self.text), width).into_owned()
    }
}
