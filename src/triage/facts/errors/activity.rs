//! Names the logs that skep follows, and summarizes the lines that arrive in them.

use std::sync::Arc;

use skep_base::sort::SharedSort;
use skep_cluster::{
    NodeId, Service, ServiceId, Store, TaskId, Timestamp,
    evidence::{LogActivity, SeenError},
    logs::{ErrorGrouper, GroupKind, LoggedRequest, RawLine, StatedError},
};

use super::health_paths;
use crate::facts::sites::traffic::has_failed;

/// A service whose logs are followed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchedService {
    pub id: ServiceId,
    /// True if the logs come first when there are more tasks than streams.
    pub is_preferred: bool,
    pub logs: Vec<WatchedLog>,
    /// The paths that health checks request.
    pub health_paths: Vec<String>,
}

/// The log of a running task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WatchedLog {
    /// The task, or the ID of a standalone container.
    pub task: TaskId,
    pub container: Option<(NodeId, Arc<str>)>,
    pub is_standalone: bool,
}

impl WatchedLog {
    /// Returns the logs of `service` that can be read, in arbitrary order.
    pub(crate) fn all<'s>(service: &'s Service, store: &'s Store) -> impl Iterator<Item = Self> {
        let running_proxy = store.standalone_proxy(&service.id).filter(|proxy| proxy.is_running());
        let standalone = running_proxy.map(|proxy| Self {
            task: service.id.as_str().into(),
            container: Some((proxy.node.clone(), service.id.as_str().into())),
            is_standalone: true,
        });
        let tasks = store.tasks_of(&service.id).filter(move |task| {
            store.is_running(task) && task.unreadable_log_driver(Some(service)).is_none()
        });
        standalone.into_iter().chain(tasks.map(|task| Self {
            task: task.id.clone(),
            container: task.node.clone().zip(task.container.clone()),
            is_standalone: false,
        }))
    }
}

impl WatchedService {
    pub(crate) fn new(service: &Service, logs: Vec<WatchedLog>, is_preferred: bool) -> Self {
        Self { id: service.id.clone(), is_preferred, logs, health_paths: health_paths(service) }
    }

    /// Summarizes consecutive lines of one log.
    pub fn activity_in<'l>(&self, lines: impl IntoIterator<Item = &'l RawLine>) -> LogActivity {
        // The period matters only for trends, which a summary doesn't have.
        let mut grouper = ErrorGrouper::new(0..=1);
        let mut last_line = None;
        for line in lines {
            grouper.push(line);
            last_line = Some(Timestamp::from_nanos(line.at));
        }
        let mut groups = grouper.finish();

        let mut errors = Vec::new();
        for (pattern, group) in groups.errors.by_pattern {
            if group.kind == GroupKind::Error {
                errors.push(SeenError {
                    pattern,
                    error: StatedError::with_message(&group.example, &group.message),
                    count: group.count,
                    first: Timestamp::from_nanos(group.first),
                    last: Timestamp::from_nanos(group.last),
                });
            }
        }
        errors.shared_sort_by_key(|error| error.last);

        groups.request_log.drop_health_checks(&self.health_paths);
        let requests = &groups.request_log.requests;
        let last_failed =
            requests.iter().rfind(|request| has_failed(request) || request.was_abandoned());
        let time_of = |request: &LoggedRequest| Timestamp::from_nanos(request.at);
        LogActivity {
            last_line,
            last_request: requests.back().map(time_of),
            last_failed_request: last_failed.map(time_of),
            errors,
            ..LogActivity::none(self.id.clone())
        }
    }
}
