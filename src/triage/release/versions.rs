//! Compares the old tasks of a rollout with its new tasks, whoever has started it.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use skep_base::sort::SharedSort;
use skep_cluster::{Service, Store, Task, TaskSpec, Timestamp, UpdateStatus, logs::Quote};

use super::{ReleaseWatch, followed::WATCH_AFTER_END};
use crate::facts::{
    errors::ErrorQuery,
    sites::{Figures, SiteTraffic},
};

const MAX_VERSIONS: usize = 3;

/// Returns true during a rollout and for a while after it, because errors take time to show.
pub fn has_recent_rollout(service: &Service, now: Timestamp) -> bool {
    service.update.as_ref().is_some_and(|update| {
        let last_step = update.completed.max(update.started);
        update.is_running() || last_step.is_some_and(|at| at.age(now) < WATCH_AFTER_END)
    })
}

/// Returns true if `service` has a recent rollout, or a paused one, which leaves two versions.
pub fn has_versions_to_compare(service: &Service, now: Timestamp) -> bool {
    has_recent_rollout(service, now)
        || service.update.as_ref().is_some_and(UpdateStatus::is_unfinished)
}

/// The tasks of a service that share a template.
pub struct Version {
    pub template: u64,
    /// The image without its digest.
    pub image: Arc<str>,
    /// True for the version that the user has released. A rollback leads away from it.
    pub is_new: bool,
    pub running: usize,
    pub starting: usize,
    /// Whether a task has failed since the rollout started.
    /// Swarm keeps too few tasks to count them.
    pub has_failed: bool,
    pub figures: Option<Figures>,
    pub new_errors: Vec<Quote>,
}

impl Version {
    pub fn has_failing_requests(&self) -> bool {
        self.figures.as_ref().is_some_and(Figures::is_failing)
    }

    pub fn has_trouble(&self) -> bool {
        self.has_failing_requests() || self.has_failed || !self.new_errors.is_empty()
    }
}

/// The versions of one service during a rollout.
pub struct VersionComparison {
    pub errors: ReleaseWatch,
    /// The template that the rollout leads to.
    template: u64,
    /// The versions, with the one that the rollout leads to last.
    pub versions: Vec<Version>,
}

impl VersionComparison {
    pub fn new(service: &Service, store: &Store, now: Timestamp) -> Self {
        let errors = ReleaseWatch::after_write(service, store, now);
        Self { errors, template: service.template, versions: Vec::new() }
    }

    pub fn leads_to(&self, service: &Service) -> bool {
        self.template == service.template
    }

    /// Counts the tasks, requests and errors of each version.
    ///
    /// `followed` is the watch of a [`super::FollowedRollout`] of the service. Its errors are used,
    /// so that both agree. `logged` returns the figures from a version's own log.
    pub fn refresh(
        &mut self,
        followed: Option<&ReleaseWatch>,
        traffic: Option<&SiteTraffic>,
        logged: impl Fn(&Version) -> Option<Figures>,
        store: &Store,
        now: Timestamp,
    ) {
        let Some(service) = store.service(&self.errors.service) else { return };
        // A proxy also counts the requests that a task never got to log.
        let proxied = traffic
            .filter(|traffic| traffic.stale_age(now).is_none() && traffic.source != service.id);
        let report = followed.unwrap_or(&self.errors).report();
        self.versions = versions_of(service, store);
        for version in &mut self.versions {
            let figures = proxied.and_then(|traffic| traffic.by_template.get(&version.template));
            let figures = figures.copied().or_else(|| logged(version));
            version.figures = figures.filter(|_| version.running > 0);
            if let Some(report) = report.filter(|_| version.template == service.template) {
                version.new_errors = report.new_errors().map(|e| e.pattern.clone()).collect();
            }
        }
    }

    /// Returns true if the logs of `service` should be read. `now` is the time on screen.
    pub fn needs_errors(&self, service: &Service, now: Timestamp) -> bool {
        // After a rollback, the usual errors of the restored version would look new.
        !service.was_rolled_back()
            && (has_recent_rollout(service, now) || self.errors.report().is_none())
    }

    pub fn next_query(&mut self, store: &Store, now: Timestamp) -> Option<ErrorQuery> {
        self.errors.next_query(store, now)
    }
}

/// Returns the current version of `service`, preceded by those that it replaces.
fn versions_of(service: &Service, store: &Store) -> Vec<Version> {
    let mut by_template: BTreeMap<u64, Vec<&Task>> = BTreeMap::new();
    for task in store.tasks_of(&service.id) {
        by_template.entry(task.spec.template).or_default().push(task);
    }
    let is_current = |spec: &TaskSpec| spec.template == service.template;
    let is_running = |tasks: &[&Task]| tasks.iter().any(|task| store.is_running(task));
    let mut groups = Vec::from_iter(by_template.into_values());
    groups.shared_sort_by_cached_key(|tasks| {
        Reverse((
            is_current(&tasks[0].spec),
            is_running(tasks),
            tasks.iter().map(|task| task.created).max(),
        ))
    });
    // The last replaced version stays after its tasks have stopped, because the log still
    // has its lines.
    let shown = groups.iter().skip(2).take_while(|tasks| is_running(tasks)).count() + 2;
    groups.truncate(shown.min(MAX_VERSIONS));

    let started_at = service.update.as_ref().and_then(|update| update.started);
    let version = |tasks: &Vec<&Task>| {
        let count =
            |condition: &dyn Fn(&Task) -> bool| tasks.iter().filter(|task| condition(task)).count();
        Version {
            template: tasks[0].spec.template,
            image: tasks[0].image_tag().into(),
            is_new: is_current(&tasks[0].spec) != service.was_rolled_back(),
            running: count(&|task| store.is_running(task)),
            starting: count(&Task::is_starting),
            has_failed: tasks.iter().any(|task| task.failed() && task.since >= started_at),
            figures: None,
            new_errors: Vec::new(),
        }
    };
    groups.iter().rev().map(version).collect()
}
