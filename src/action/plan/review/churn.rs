//! Distinguishes ordinary task restarts from a change that makes a plan riskier.

use std::{
    collections::{BTreeSet, HashSet},
    time::Duration,
};

use skep_cluster::{Availability, NodeId, Service, Store, Task};

use super::ConfirmMode;
use crate::plan::risk::{Warning, WarningId, WarningKey};

/// How long a service counts as restarting after one of its tasks has exited by itself.
const RESTART_WINDOW: Duration = Duration::from_secs(2 * 60);

/// The cluster state that distinguishes ordinary restarts from a change that matters.
#[derive(Clone, Debug, Default)]
pub(in crate::plan) struct Churn {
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
pub(in crate::plan) fn is_restarting(service: &Service, store: &Store) -> bool {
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
pub(in crate::plan) struct Excused<'c>(BTreeSet<&'c str>);

impl Excused<'_> {
    pub fn contains(&self, service: &str) -> bool {
        self.0.contains(service)
    }

    /// Returns true if restarts explain the warning. `subject` is the object of its plan.
    pub fn explains(&self, key: &WarningKey, subject: Option<&str>) -> bool {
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
        let is_derived = |warning: &Warning| !self.0.is_empty() && warning.id == WarningId::Affects;
        let mut keys = later.iter().filter(|warning| !is_derived(warning)).flat_map(Warning::keys);
        keys.any(|key| !seen.contains(&key) && !self.explains(&key, subject))
    }

    /// Returns true if a plan that took a `y` now needs a typed name. The reason is unknown here,
    /// so this counts only if no service is restarting.
    pub fn finds_stricter_confirmation(&self, shown: &ConfirmMode, later: &ConfirmMode) -> bool {
        self.0.is_empty() && *shown == ConfirmMode::Yes && *later != ConfirmMode::Yes
    }
}

/// Smaller differences are ignored, because tasks come and go in any cluster.
pub(in crate::plan) fn has_more_than_doubled(shown: u64, current: u64) -> bool {
    current > 2 * shown
}
