//! Infers which parts of the tasks' logs no longer exist. Docker keeps no record of that.

use std::{sync::Arc, time::Duration};

use hashbrown::{HashMap, HashSet};
use serde_json::Value;

use crate::{Service, ServiceId, Store, Task, Timestamp, history::running_since};

/// The number of ended tasks per slot under Docker's default history limit.
const DEFAULT_RETAINED_TASKS: usize = 4;
/// Swarm creates the first tasks of a service within this time.
const FIRST_TASK_DELAY: Duration = Duration::from_secs(1);
/// A service whose oldest task is this much younger than itself has had other tasks.
const MIN_REMOVED_HISTORY: Duration = Duration::from_secs(5);
/// A program usually logs its first line within this time.
const MAX_INITIAL_SILENCE: Duration = Duration::from_secs(60);
/// Replaces [`MAX_INITIAL_SILENCE`] for a log of a few kilobytes, which fills up much sooner.
const MAX_INITIAL_SILENCE_IF_TINY: Duration = Duration::from_secs(3);

impl Store {
    /// Returns the time before which Swarm has pruned predecessors of `tasks`, with their logs.
    pub fn pruned_before<'t>(&self, tasks: impl Iterator<Item = &'t Task>) -> Option<Timestamp> {
        let retained = self.info().terminated_tasks_per_slot().unwrap_or(DEFAULT_RETAINED_TASKS);
        let mut slots: HashMap<_, Vec<&Task>> = HashMap::new();
        for task in tasks {
            slots.entry((&task.service, task.slot_key())).or_default().push(task);
        }
        let full = slots
            .values()
            .filter(|tasks| tasks.iter().filter(|task| !task.is_wanted()).count() >= retained);
        let oldest = full.filter_map(|tasks| tasks.iter().min_by_key(|task| task.created));
        let replacements = oldest.filter_map(|task| {
            let service_created = self.service(&task.service)?.created?;
            task.created.filter(|at| service_created.age(*at) > FIRST_TASK_DELAY)
        });
        let services: HashSet<&ServiceId> = slots.keys().map(|(service, _)| *service).collect();
        replacements.chain(services.into_iter().filter_map(|id| self.restarted_from_zero(id))).max()
    }

    /// Returns when a service got tasks again, after a stop or a scale to 0 had removed
    /// all of them.
    fn restarted_from_zero(&self, id: &ServiceId) -> Option<Timestamp> {
        let service = self.service(id).filter(|service| service.previous.is_some())?;
        let oldest = self.tasks_of(id).filter_map(|task| task.created).min()?;
        (service.created?.age(oldest) > MIN_REMOVED_HISTORY).then_some(oldest)
    }

    /// Returns the time after which a first line suggests that the engine has rotated the log.
    pub fn first_line_expected_by(&self, task: &Task) -> Option<Timestamp> {
        let max_size =
            self.service(&task.service).and_then(|service| service.log_option("max-size"));
        let is_tiny = max_size.is_some_and(|size| size.contains(['k', 'K']));
        let silence = if is_tiny { MAX_INITIAL_SILENCE_IF_TINY } else { MAX_INITIAL_SILENCE };
        Some(running_since(task, MAX_INITIAL_SILENCE)?.saturating_add(silence))
    }
}

impl Service {
    /// Returns an option of the service's log driver.
    pub fn log_option(&self, name: &str) -> Option<String> {
        // Views call this for every task, so skip parsing a spec that can't have the option.
        self.log_driver.as_ref().filter(|_| self.spec.contains(name))?;
        let spec: Value = serde_json::from_str(&self.spec).ok()?;
        Some(spec["TaskTemplate"]["LogDriver"]["Options"].get(name)?.as_str()?.to_owned())
    }
}

impl Task {
    /// Returns the log driver if it discards the log, or sends it away without a local cache. The
    /// manager responds with an empty log in both cases.
    pub fn unreadable_log_driver(&self, service: Option<&Service>) -> Option<&Arc<str>> {
        self.spec.log_driver.as_ref().filter(|driver| match &***driver {
            "none" => true,
            // Other drivers, including plugins, may be able to read their logs back.
            "syslog" | "gelf" | "fluentd" | "awslogs" | "splunk" | "gcplogs" => service
                .filter(|service| service.template == self.spec.template)
                .and_then(|service| service.log_option("cache-disabled"))
                .is_some_and(|value| value == "true"),
            _ => false,
        })
    }
}

impl Store {
    /// Explains why `task` has no log to show. Finished tasks stop counting once their service has
    /// another driver, so that the task history does not keep reporting a fixed problem.
    pub fn reason_for_no_log(&self, task: &Task) -> Option<String> {
        let service = self.service(&task.service)?;
        let driver = task.unreadable_log_driver(Some(service))?;
        (task.is_live() || service.log_driver.as_ref() == Some(driver))
            .then(|| format!("the log driver '{driver}' stores no logs"))
    }
}
