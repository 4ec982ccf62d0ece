//! Decides which parts of which logs to read for a service's errors and for their baseline.

use std::{
    collections::{HashMap, HashSet},
    ops::RangeInclusive,
    sync::Arc,
    time::Duration,
};

use skep_cluster::{
    NodeId, Period, Service, ServiceId, Since, SpecSecrets, Store, Task, TaskId, Timestamp,
    history::running_since,
    logs::{ErrorGroup, ErrorGroups},
    wiring::{Site, StandaloneProxy},
};

use super::{Baseline, BaselineGap, baseline::Requirement};
use crate::facts::sites::new_pages::release_times;

/// How long after its start a task may log errors that it never logs again.
const STARTUP: Duration = Duration::from_secs(60);
/// The part at the end of an old task's log that the baseline covers.
pub(crate) const LAST_HOUR: Duration = Duration::from_secs(3_600);
/// How long an old task must have run for its log to show what is normal.
const MIN_BASELINE_UPTIME: Duration = Duration::from_secs(5);
/// The time that a task is assumed to take from its creation to its start.
const START_DELAY: Duration = Duration::from_secs(15);
/// A log whose first line is this much later than its task's start is assumed to be rotated.
const MAX_INITIAL_SILENCE: Duration = Duration::from_secs(60);
/// A period of one task's log, and the facts about the task that its errors are judged by.
#[derive(Clone, Debug)]
pub struct TaskLog {
    /// The task, or the ID of a standalone container.
    pub task: TaskId,
    pub is_standalone: bool,
    pub container: Option<(NodeId, Arc<str>)>,
    pub is_node_down: bool,
    /// The name of the log driver, if the spec shows that it leaves nothing to read.
    pub unreadable_driver: Option<Arc<str>>,
    pub since: Option<Timestamp>,
    pub until: Option<Timestamp>,
    /// A log whose first line is later than this may have been rotated.
    pub first_line_by: Timestamp,
    pub(crate) name: String,
    pub(crate) host: String,
    pub(crate) template: u64,
    pub is_running: bool,
    pub(crate) started_at: Timestamp,
    pub(crate) created_at: Timestamp,
    pub ended_at: Option<Timestamp>,
    /// How far the node's clock is known to be ahead of the leader's, in nanoseconds.
    pub(crate) clock_lead: i64,
    /// What a baseline needs from this log, or `None` if it can do without the log.
    pub(crate) requirement: Option<Requirement>,
}

/// The result of reading a [`TaskLog`].
#[derive(Clone, Debug, Default)]
pub struct LogScan {
    pub groups: ErrorGroups,
    /// The time of the first line that was read, at any level.
    pub oldest: Option<Timestamp>,
    /// The reason that the period was not read to its end.
    pub failure: Option<String>,
    /// The time of the last line that was read.
    pub newest: Option<Timestamp>,
    /// The periods in which a followed log was not read.
    pub gaps: Vec<Period>,
    /// True if the lines before `oldest` were skipped or have been rotated away.
    pub is_sample: bool,
    /// True if the whole period was requested, but its start seems to have been rotated away.
    pub is_rotated: bool,
    /// The start of a gap between two samples.
    pub skipped_after: Option<Timestamp>,
}

/// The logs to read for the errors of one service.
#[derive(Clone, Debug)]
pub struct ErrorQuery {
    pub service: ServiceId,
    pub period: RangeInclusive<Timestamp>,
    /// The time around which a busy log is sampled, in addition to its end.
    pub moment: Option<Timestamp>,
    /// The logs whose errors are reported.
    pub logs: Vec<TaskLog>,
    /// The logs that complete the baseline. See [`super::ErrorTally::baseline_logs`].
    pub baseline_logs: Vec<TaskLog>,
    pub(crate) baseline: Baseline,
    /// True if the baseline is the purpose of the query.
    pub(crate) is_for_baseline: bool,
    /// True if the query covers only the new tasks of a rollout.
    pub(crate) is_for_release: bool,
    /// The services whose sites may pass a request on to this service, including
    /// the service itself.
    pub(crate) fronts: HashSet<ServiceId>,
    pub(crate) name: Arc<str>,
    pub(crate) secrets: SpecSecrets,
    /// The paths that the health checks of Swarm and of Traefik request.
    pub(crate) health_paths: Vec<String>,
    pub(crate) template: u64,
    pub(crate) release: String,
    pub(crate) released_at: Option<Timestamp>,
    /// The recent releases that can have added a page to those in the logs.
    pub(crate) release_times: Vec<Timestamp>,
}

impl ErrorQuery {
    /// Asks for the errors that `service` has logged from `since` until `now`.
    pub fn recent(service: &Service, store: &Store, since: Timestamp, now: Timestamp) -> Self {
        if let Some(proxy) = store.standalone_proxy(&service.id) {
            return Self::of_container(proxy, store, since..=now);
        }
        let tasks = store.tasks_of(&service.id);
        let tasks = tasks.filter(|task| has_log(task) && end_of(task, now) >= since);
        let log = |task| TaskLog { since: Some(since), ..TaskLog::new(task, store) };
        let mut query = Self::new(service, store, since..=now);
        query.logs = tasks.map(log).collect();
        let mut old_tasks = previous_tasks(service, store);
        old_tasks.extend(tasks_before_undone_rollout(service, &old_tasks, store));
        query.compare_with(old_tasks, service, store);
        query
    }

    /// Like [`Self::recent`], for a proxy that is not a task.
    fn of_container(
        proxy: &StandaloneProxy,
        store: &Store,
        period: RangeInclusive<Timestamp>,
    ) -> Self {
        let id = proxy.service.id.as_str();
        let log = TaskLog {
            task: id.into(),
            is_standalone: true,
            container: Some((proxy.node.clone(), id.into())),
            is_node_down: false,
            unreadable_driver: None,
            since: Some(*period.start()),
            until: None,
            first_line_by: *period.start(),
            name: proxy.service.name.to_string(),
            host: store.node_label(&proxy.node),
            template: proxy.service.template,
            is_running: true,
            started_at: *period.start(),
            created_at: *period.start(),
            ended_at: None,
            clock_lead: 0,
            requirement: None,
        };
        Self { logs: vec![log], ..Self::new(&proxy.service, store, period) }
    }

    /// Returns true if `log` is one of [`Self::baseline_logs`].
    pub fn is_old(&self, log: &TaskLog) -> bool {
        self.baseline_logs.iter().any(|old| std::ptr::eq(old, log))
    }

    /// Returns true if the query belongs to a [`crate::release::ReleaseWatch`].
    pub fn is_about_release(&self) -> bool {
        self.is_for_baseline || self.is_for_release
    }

    /// Creates a query without logs.
    pub(crate) fn new(service: &Service, store: &Store, period: RangeInclusive<Timestamp>) -> Self {
        let old_tasks = previous_tasks(service, store);
        let replaced_at = old_tasks.iter().filter_map(|task| task.created).max();
        let new_tasks = store.tasks_of(&service.id).filter(|task| task.created > replaced_at);
        let released_at = replaced_at.and(new_tasks.filter_map(|task| task.created).min());
        // The tag identifies a release only if the release changed it.
        let tag = service.image.split('@').next();
        let release = match released_at {
            Some(at) if old_tasks.iter().any(|task| Some(task.image_tag()) == tag) => {
                at.format_time_with_zone()
            }
            _ => service.image_parts().1.to_owned(),
        };
        Self {
            service: service.id.clone(),
            release_times: release_times(service, store, *period.end()),
            period,
            logs: Vec::new(),
            moment: None,
            baseline_logs: Vec::new(),
            baseline: Baseline::default(),
            is_for_baseline: false,
            is_for_release: false,
            fronts: fronts_of(service, store),
            name: service.name.clone(),
            secrets: SpecSecrets::of(service),
            health_paths: health_paths(service),
            template: service.template,
            release,
            released_at,
        }
    }

    /// Makes the startup and the last hour of `old_tasks` the baseline.
    pub(crate) fn compare_with(
        &mut self,
        mut old_tasks: Vec<&Task>,
        service: &Service,
        store: &Store,
    ) {
        let now = *self.period.end();
        // Swarm has replaced the tasks of a node that is down, so their successors are enough.
        old_tasks
            .retain(|task| has_log(task) && (task.is_wanted() || store.is_up(task.node.as_ref())));
        let last_end = old_tasks.iter().map(|task| end_of(task, now)).max().unwrap_or(now);
        old_tasks.retain(|task| end_of(task, now).age(last_end) <= LAST_HOUR);

        // The last task of each slot is required. Its predecessors add what they can.
        let mut newest = HashMap::new();
        for task in &old_tasks {
            let created = newest.entry(task.slot_key()).or_insert(task.created);
            *created = task.created.max(*created);
        }
        let is_required = |task: &Task| !task.failed() && newest[&task.slot_key()] == task.created;

        // After a crash loop, even the usual errors of a working release would look new.
        let has_worked = |task: &&Task| {
            let start = if task.state.is_terminal() { task.created } else { task.since };
            is_required(task)
                && start.is_some_and(|at| at.age(end_of(task, now)) >= MIN_BASELINE_UPTIME)
        };
        if !old_tasks.iter().any(has_worked) {
            self.baseline = Baseline::missing(if !old_tasks.is_empty() {
                BaselineGap::NeverRan
            } else if service.previous.is_none() && !self.is_for_baseline {
                BaselineGap::NewService
            } else {
                BaselineGap::Gone
            });
            return;
        }

        for task in old_tasks {
            let log = TaskLog::new(task, store);
            let last_hour = Since::Ago(LAST_HOUR).resolve(end_of(task, now));
            let first_line_by = log.started_at.saturating_add(MAX_INITIAL_SILENCE);
            let has_stopped = task.state.is_terminal();
            let requirement =
                is_required(task).then_some(Requirement { first_line_by, has_stopped });
            let log = TaskLog { requirement, ..log };
            let startup_end = first_line_by.saturating_add(STARTUP);
            if startup_end < last_hour {
                self.baseline_logs.push(TaskLog { until: Some(startup_end), ..log.clone() });
                self.baseline_logs.push(TaskLog { since: Some(last_hour), ..log });
            } else {
                self.baseline_logs.push(log);
            }
        }
    }
}

impl TaskLog {
    /// Returns the whole log of `task`.
    pub(crate) fn new(task: &Task, store: &Store) -> Self {
        let is_running = store.is_running(task);
        let started_at = if is_running {
            running_since(task, LAST_HOUR)
        } else {
            task.created.map(|at| at.saturating_add(START_DELAY))
        };
        let started_at = started_at.unwrap_or(Timestamp::from_nanos(0));
        // The node stamps a change of state before the leader records it.
        let clock_lead =
            task.updated.zip(task.since).map_or(0, |(leader, node)| leader.nanos_until(node));
        Self {
            task: task.id.clone(),
            is_standalone: false,
            container: task.node.clone().zip(task.container.clone()),
            is_node_down: !store.is_up(task.node.as_ref()),
            unreadable_driver: task.unreadable_log_driver(store.service(&task.service)).cloned(),
            since: None,
            until: None,
            first_line_by: store
                .first_line_expected_by(task)
                .filter(|_| is_running)
                .unwrap_or(started_at.saturating_add(MAX_INITIAL_SILENCE)),
            name: store.task_name(task),
            host: task.node.as_ref().map_or_else(String::new, |node| store.node_label(node)),
            template: task.spec.template,
            is_running,
            started_at,
            clock_lead: clock_lead.max(0),
            created_at: task.created.unwrap_or(Timestamp::from_nanos(0)),
            ended_at: task.since.filter(|_| task.state.is_terminal()),
            requirement: None,
        }
    }

    /// Returns true if `group` occurs only while the task starts or stops.
    pub(super) fn is_part_of_restart(&self, group: &ErrorGroup) -> bool {
        const SHUTDOWN: Duration = Duration::from_secs(10);
        let [first, last] = [group.first, group.last].map(Timestamp::from_nanos);
        self.started_at.age(last) <= STARTUP / 2
            || self.ended_at.is_some_and(|end| first.age(end) <= SHUTDOWN)
    }

    /// Returns true if a rotation could explain that the `lines` until `now` start only at
    /// `oldest`. At their rate, the silence before them would have had many more.
    pub fn may_be_rotated(&self, oldest: Timestamp, lines: usize, now: Timestamp) -> bool {
        const MIN_MISSING_LINES: f64 = 10.0;
        let per_second = lines as f64 / oldest.age(now).as_secs_f64().max(1.0);
        let silence = self.since.map_or(0.0, |since| since.age(oldest).as_secs_f64());
        oldest > self.first_line_by && silence >= 1.0 && per_second * silence >= MIN_MISSING_LINES
    }

    /// Returns true if a line with the time `at` was logged after the task's startup.
    pub fn is_after_startup(&self, at: Timestamp) -> bool {
        self.started_at.age(at) > STARTUP
    }
}

pub fn health_paths(service: &Service) -> Vec<String> {
    let spec = service
        .health_check
        .then(|| serde_json::from_str::<serde_json::Value>(&service.spec).ok())
        .flatten()
        .unwrap_or_default();
    let test = spec["TaskTemplate"]["ContainerSpec"]["Healthcheck"]["Test"].to_string();
    let urls = test
        .split([' ', '"', '\'', '\\', '?', ';', '|'])
        .filter(|word| word.contains(':') || word.starts_with("localhost"));
    let in_test = urls.filter_map(|url| {
        let rest = url.rsplit("://").next()?;
        Some(&rest[rest.find('/')?..])
    });
    let in_labels = service
        .labels
        .iter()
        .filter(|(key, _)| key.to_ascii_lowercase().ends_with(".healthcheck.path"));
    // Users request the home page too.
    in_test
        .chain(in_labels.map(|(_, path)| &**path))
        .filter(|path| *path != "/")
        .map(str::to_owned)
        .collect()
}

fn fronts_of(service: &Service, store: &Store) -> HashSet<ServiceId> {
    let may_pass_through = |site: &&Site| {
        let shares_network =
            |front: &Service| front.networks.iter().any(|id| service.networks.contains(id));
        site.entry.as_ref().is_some_and(|entry| entry.front == service.id)
            || store.service(&site.service).is_some_and(shares_network)
    };
    let sites = store.wiring().sites().iter().filter(may_pass_through);
    sites.map(|site| site.service.clone()).chain([service.id.clone()]).collect()
}

pub(crate) fn has_log(task: &Task) -> bool {
    task.container.is_some() && !task.never_started()
}

fn end_of(task: &Task, now: Timestamp) -> Timestamp {
    task.since.filter(|_| task.state.is_terminal()).unwrap_or(now)
}

/// Returns the tasks of the template that preceded the current one. The service's previous spec
/// can't tell, because scaling replaces that too.
pub(crate) fn previous_tasks<'s>(service: &Service, store: &'s Store) -> Vec<&'s Task> {
    let tasks = || store.tasks_of(&service.id).filter(|task| has_log(task));
    let others = tasks().filter(|task| task.spec.template != service.template);
    let template = others.max_by_key(|task| task.created).map(|task| task.spec.template);
    tasks().filter(|task| Some(task.spec.template) == template).collect()
}

/// Returns the tasks that ran the current spec before a rollout that was undone, in the slots that
/// the rollout never reached. The `previous` tasks can't show what was normal in those slots.
fn tasks_before_undone_rollout<'s>(
    service: &Service,
    previous: &[&Task],
    store: &'s Store,
) -> Vec<&'s Task> {
    let rollout_started_at = previous.iter().filter_map(|task| task.created).min();
    let reached_slots: HashSet<_> = previous.iter().map(|task| task.slot_key()).collect();
    let current = store.tasks_of(&service.id).filter(|task| task.spec.template == service.template);
    current
        .filter(|task| {
            task.created < rollout_started_at && !reached_slots.contains(&task.slot_key())
        })
        .collect()
}
