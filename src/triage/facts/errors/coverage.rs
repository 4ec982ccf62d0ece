//! Summarizes what a search for errors has read, and what it could not tell.

use std::collections::{BTreeMap, BTreeSet};

use skep_base::text::{name_list, pluralize};
use skep_cluster::{StatePart, Store, Timestamp, logs::MAX_GROUPS};

use super::{BaselineGap, ServiceErrors};

/// What the errors of several services are based on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    /// The start of what was read. The logs may start after the period does.
    pub since: Option<Timestamp>,
    pub tasks: usize,
    /// The number of tasks whose logs were read in full.
    pub read: usize,
    /// False if a log or part of the task list could not be read.
    pub is_complete: bool,
    /// Sentences about what is missing. They contain untrusted text.
    pub gaps: Vec<String>,
}

impl Coverage {
    pub fn of(services: &[ServiceErrors], store: &Store) -> Self {
        // The names that each gap applies to, by the text before and after them.
        let mut gaps: BTreeMap<(&str, String), BTreeSet<&str>> = BTreeMap::new();
        for service in services {
            let mut add =
                |label, reason, name| gaps.entry((label, reason)).or_default().insert(name);
            for log in &service.unread {
                add("Can't read the logs on", log.reason.clone(), &*log.host);
            }
            let pruned_before = store.pruned_before(store.tasks_of(&service.service));
            if pruned_before.is_some_and(|at| at > *service.period.start()) {
                let reason = "Swarm has pruned older tasks".to_owned();
                add("Earlier errors may be missing in", reason, &service.name);
            }
            if service.has_rotated_log {
                let reason = "a log seems to have been rotated".to_owned();
                add("Earlier errors may be missing in", reason, &service.name);
            }
            if service.ungrouped > 0 {
                let rest = pluralize(service.ungrouped, "more error", "more errors");
                add(
                    "Too many errors in",
                    format!("{rest} beyond {MAX_GROUPS} groups"),
                    &service.name,
                );
            }
            // A service that was never updated has no release to blame.
            if let Some(gap) = service.novelty_gap().filter(|gap| **gap != BaselineGap::NewService)
            {
                add("Can't tell what is new in", gap.to_string(), &service.name);
            }
        }
        let describe = |((label, reason), names)| format!("{label} {}: {reason}", name_list(names));
        let list_gap = store.unavailable().reason(StatePart::Tasks);
        let list_gap = list_gap.map(|reason| format!("The task list is incomplete: {reason}"));
        let tasks: usize = services.iter().map(|service| service.logs).sum();
        let unread: usize = services.iter().map(|service| service.unread.len()).sum();
        let oldest = services.iter().filter_map(|service| service.oldest).min();
        Self {
            since: oldest.max(services.iter().map(|service| *service.period.start()).min()),
            tasks,
            read: tasks - unread,
            is_complete: unread == 0 && list_gap.is_none(),
            gaps: list_gap.into_iter().chain(gaps.into_iter().map(describe)).collect(),
        }
    }

    /// Returns text such as `4 of 5 tasks`.
    pub fn task_count(&self) -> String {
        let tasks = pluralize(self.tasks, "task", "tasks");
        if self.read == self.tasks { tasks } else { format!("{} of {tasks}", self.read) }
    }
}
