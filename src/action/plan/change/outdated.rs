//! Decides whether a confirmation still covers a plan that has been built again.
//!
//! A plan is outdated if the new one writes something else, or is riskier. The tasks of a service
//! in a crash loop come and go, and that alone outdates no plan.

use std::{
    collections::{BTreeSet, HashSet},
    time::Duration,
};

use skep_cluster::{
    Availability, NodeId, Service, Store, Task,
    spec::{same_spec, without_scale},
};

use super::{
    ConfirmMode, Plan, Risk, Severity, StackAction, StackChange, StackPlan, Step, Warning,
    WarningKey, effects::Prediction, stack::StackWarningKey,
};
use crate::spec::StackObject;

/// How long a service counts as restarting after one of its tasks has exited by itself.
const RESTART_WINDOW: Duration = Duration::from_secs(2 * 60);

/// The state of the cluster that tells ordinary restarts from a change that matters.
#[derive(Clone, Debug, Default)]
pub(super) struct Churn {
    /// The names of the plan's services whose tasks keep restarting.
    restarting: BTreeSet<String>,
    /// The nodes that accept tasks.
    usable_nodes: BTreeSet<NodeId>,
}

impl Churn {
    pub fn observe<'n>(services: impl Iterator<Item = &'n str>, store: &Store) -> Self {
        let is_restarting = |name: &&str| {
            store.service_by_name(name).is_some_and(|service| is_restarting(service, store))
        };
        let usable =
            store.nodes().filter(|node| node.is_up() && node.availability == Availability::Active);
        Self {
            restarting: services.filter(is_restarting).map(str::to_owned).collect(),
            usable_nodes: usable.map(|node| node.id.clone()).collect(),
        }
    }

    /// Returns the services for which restarts explain why two plans differ. Nothing is excused if
    /// a node has come or gone, because that moves tasks too.
    pub fn excused<'c>(&'c self, later: &'c Self) -> Excused<'c> {
        if self.usable_nodes != later.usable_nodes {
            return Excused::default();
        }
        Excused(self.restarting.union(&later.restarting).map(String::as_str).collect())
    }
}

/// Returns true if a task of `service` has recently exited by itself.
pub(super) fn is_restarting(service: &Service, store: &Store) -> bool {
    let Some(now) = store.tasks_listed_at(&service.id) else { return false };
    let has_just_exited = |task: &Task| {
        let window = RESTART_WINDOW.saturating_add(task.spec.restart.delay);
        (task.failed() || task.completed_unexpectedly())
            && task.since.is_some_and(|exited_at| exited_at.age(now) < window)
    };
    store.tasks_of(&service.id).any(has_just_exited)
}

/// The names of the services whose running tasks are left out of a comparison.
#[derive(Default)]
pub(super) struct Excused<'c>(BTreeSet<&'c str>);

impl Excused<'_> {
    pub fn contains(&self, service: &str) -> bool {
        self.0.contains(service)
    }

    /// Returns true if restarts explain the warning. `subject` is the object of its plan.
    fn explains(&self, key: &WarningKey, subject: Option<&str>) -> bool {
        key.depends_on_tasks_of(subject).is_some_and(|service| self.contains(service))
    }

    /// Returns true if `later` has a warning that is not among `seen`, and that restarts don't
    /// explain. A new note is no reason to ask again.
    pub fn finds_new_warning(
        &self,
        seen: &HashSet<WarningKey>,
        later: &[Warning],
        subject: Option<&str>,
    ) -> bool {
        // The clients of a service are affected only while that service has tasks to lose.
        let is_derived = |risk: &Risk| !self.0.is_empty() && matches!(risk, Risk::Affects(_));
        let warnings = later.iter().filter(|warning| !is_derived(&warning.risk));
        warning_keys(warnings).any(|key| !seen.contains(&key) && !self.explains(&key, subject))
    }

    /// Returns true if a plan that took a `y` now needs a typed name. The reason is unknown here,
    /// so this counts only if no service is restarting.
    pub fn finds_stricter_confirmation(&self, shown: &ConfirmMode, later: &ConfirmMode) -> bool {
        self.0.is_empty() && *shown == ConfirmMode::Yes && *later != ConfirmMode::Yes
    }
}

/// Returns the keys of `warnings`, without those of notes.
pub(super) fn warning_keys<'w>(
    warnings: impl IntoIterator<Item = &'w Warning>,
) -> impl Iterator<Item = WarningKey> {
    let warnings = warnings.into_iter().filter(|warning| warning.severity() > Severity::Note);
    warnings.flat_map(Warning::keys)
}

/// The effect of a plan on the tasks of one service, or of all of them.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct TaskImpact {
    /// Running tasks that stop without a replacement on the same node or in the same slot.
    pub stopped: u64,
    /// Running tasks that are replaced or stopped.
    restarted: u64,
    /// Evicted tasks that no other node can run.
    stranded: u64,
    /// Services that are down until they are rescheduled.
    interrupted: u64,
}

impl TaskImpact {
    pub fn stops_tasks(&self) -> bool {
        self.stopped + self.restarted > 0
    }

    fn plus(self, other: Self) -> Self {
        Self {
            stopped: self.stopped + other.stopped,
            restarted: self.restarted + other.restarted,
            stranded: self.stranded + other.stranded,
            interrupted: self.interrupted + other.interrupted,
        }
    }

    fn is_exceeded_by(self, later: Self) -> bool {
        has_more_than_doubled(self.stopped, later.stopped)
            || has_more_than_doubled(self.stranded, later.stranded)
            || has_more_than_doubled(self.interrupted, later.interrupted)
            // Pending tasks may have started in the meantime, and would now be stopped.
            || self.restarted == 0 && later.restarted > 0
    }
}

/// Smaller differences are ignored, because tasks come and go in any cluster.
fn has_more_than_doubled(shown: u64, current: u64) -> bool {
    current > 2 * shown
}

/// Returns true if both lists make the same writes to the same objects.
fn are_same_writes(shown: &[Step], later: &[Step]) -> bool {
    let is_same = |(shown, later): (&Step, &Step)| {
        let has_same_specs = if shown.target.kind() == StackObject::Service.as_str() {
            same_spec(&shown.before, &later.before) && same_spec(&shown.after, &later.after)
        } else {
            // The engine adds its own state to what it reports about a network.
            shown.after == later.after
        };
        shown.target == later.target && has_same_specs
    };
    shown.len() == later.len() && shown.iter().zip(later).all(is_same)
}

impl Plan {
    /// Adds the effect that `prediction` has on the object called `name`, or on the services that
    /// leave it.
    pub(super) fn record_task_impact(
        &mut self,
        name: &str,
        prediction: &Prediction,
        store: &Store,
    ) {
        let mut add = |name: &str, impact: TaskImpact| {
            let total = self.task_impacts.entry(name.to_owned()).or_default();
            *total = total.plus(impact);
        };

        let mut evicted = 0;
        for eviction in &prediction.leaving {
            let Some(service) = store.service(&eviction.service) else { continue };
            let mut impact = TaskImpact { stopped: eviction.tasks, ..TaskImpact::default() };
            if !eviction.global {
                impact.stranded = eviction.tasks.saturating_sub(eviction.successful_moves());
                impact.interrupted =
                    u64::from(eviction.running > 0 && eviction.running_elsewhere == 0);
            }
            evicted += eviction.tasks;
            add(&service.name, impact);
        }

        let stopped = prediction.stops.saturating_sub(evicted);
        add(name, TaskImpact { stopped, restarted: prediction.restarts, ..TaskImpact::default() });
    }

    /// Returns true if a confirmation of this plan does not cover `later`, a newer plan for the
    /// same request.
    pub fn is_outdated_by(&self, later: &Self) -> bool {
        if !later.can_be_applied() || !are_same_writes(&self.steps, &later.steps) {
            return true;
        }

        let excused = self.churn.excused(&later.churn);
        let subject = match self.steps.as_slice() {
            [step] => Some(step.name.as_str()),
            _ => None,
        };
        self.total_impact(&excused).is_exceeded_by(later.total_impact(&excused))
            || later.remaining_managers < self.remaining_managers
            || excused.finds_stricter_confirmation(&self.confirm, &later.confirm)
            || excused.finds_new_warning(&self.warning_keys(), &later.warnings, subject)
    }

    /// Carries over the warnings that the operator has already seen in the outdated plan.
    pub fn inherit_seen_warnings(&mut self, outdated: &Self) {
        self.seen_warnings.extend(outdated.warning_keys());
    }

    /// Returns the keys of the warnings in this plan and its predecessors.
    fn warning_keys(&self) -> HashSet<WarningKey> {
        warning_keys(&self.warnings).chain(self.seen_warnings.iter().cloned()).collect()
    }

    fn total_impact(&self, excused: &Excused<'_>) -> TaskImpact {
        let counted = self.task_impacts.iter().filter(|(name, _)| !excused.contains(name));
        counted.map(|(_, impact)| *impact).fold(TaskImpact::default(), TaskImpact::plus)
    }
}

impl StackPlan {
    /// Returns true if a confirmation of this plan does not cover `later`, a newer plan for the
    /// same request.
    pub fn is_outdated_by(&self, later: &Self) -> bool {
        let has_new_blocker = later.blockers.iter().any(|blocker| !self.blockers.contains(blocker));
        if has_new_blocker
            || !are_same_writes(&self.steps(), &later.steps())
            || self.has_other_unwritten_specs_than(later)
        {
            return true;
        }

        let excused = self.churn.excused(&later.churn);
        let seen = self.warning_keys();
        let is_new = |entry: &(String, StackWarningKey)| match entry {
            _ if seen.contains(entry) => false,
            (object, StackWarningKey::Service(key)) => !excused.explains(key, Some(object)),
            (_, StackWarningKey::Stack(..)) => true,
        };
        has_more_than_doubled(self.stopped_tasks(&excused), later.stopped_tasks(&excused))
            || excused.finds_stricter_confirmation(&self.confirm, &later.confirm)
            || later.warning_keys().iter().any(is_new)
    }

    /// Carries over the warnings that the operator has already seen in the outdated plan.
    pub fn inherit_seen_warnings(&mut self, outdated: &Self) {
        self.seen_warnings.extend(outdated.warning_keys());
    }

    /// Returns true if a service that neither plan writes has another spec in `later`. Docker keeps
    /// an image that someone else has set, so such a change need not lead to a write.
    fn has_other_unwritten_specs_than(&self, later: &Self) -> bool {
        let is_kept =
            |change: &&StackChange| change.kind == StackObject::Service && !change.is_written();
        let differs = |shown: &StackChange| {
            let current =
                later.changes.iter().filter(is_kept).find(|change| change.name == shown.name);
            current.is_none_or(|current| {
                !same_spec(&without_scale(&shown.after), &without_scale(&current.after))
            })
        };
        self.changes.iter().filter(is_kept).any(differs)
    }

    /// Returns the number of running tasks of the services that are removed or replaced.
    fn stopped_tasks(&self, excused: &Excused<'_>) -> u64 {
        let stopping = self.changes.iter().filter(|change| {
            matches!(change.action, StackAction::Remove | StackAction::Replace)
                && !excused.contains(&change.name)
        });
        stopping.filter_map(|change| change.restarts).sum()
    }

    /// Returns the keys of the warnings in this plan and its predecessors, each with the name of
    /// its object. Unchanged objects are left out.
    fn warning_keys(&self) -> HashSet<(String, StackWarningKey)> {
        let written = self.changes.iter().filter(|change| change.action != StackAction::Unchanged);
        let objects = written.map(|change| (change.name.as_str(), &change.warnings));
        let keys = objects.chain([("", &self.warnings)]).flat_map(|(name, warnings)| {
            warnings
                .iter()
                .flat_map(|warning| warning.keys())
                .map(move |key| (name.to_owned(), key))
        });
        keys.chain(self.seen_warnings.iter().cloned()).collect()
    }
}
