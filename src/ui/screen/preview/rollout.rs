//! Compares the old tasks of a rollout with its new tasks.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use ratatui::text::{Line, Span};

use crate::{
    cluster::{Period, Service, ServiceId, Since, Store, Task, TaskSpec, Timestamp, UpdateStatus},
    config::Slot,
    logs::{LineKind, ParsedLine, Quote, RequestLog, ansi},
    session::{Command, LogSourceId, Token},
    sort::SharedSort,
    text::pluralize,
    triage::{
        facts::{
            errors::health_paths,
            sites::{Figures, SiteTraffic},
        },
        release::ReleaseWatch,
    },
    ui::{
        app::cluster::Cluster, names::image::short_version, operate::releases::WATCH_AFTER_END,
        screen::logs::LogPane, widget::text,
    },
};

/// The period that the request figures cover. It is short, so that they follow each step.
pub(super) const FIGURES_PERIOD: Duration = Duration::from_secs(15);
const REFRESH_INTERVAL: Duration = Duration::from_millis(900);
const MAX_VERSIONS: usize = 3;
const MAX_NAME_WIDTH: usize = 12;
const MAX_BAR_CELLS: usize = 6;
const MIN_QUOTE_WIDTH: usize = 20;

/// Returns true during a rollout and for a while after it, because errors take time to show.
pub(super) fn is_active(service: &Service, cluster: &Cluster) -> bool {
    service.update.as_ref().is_some_and(|update| {
        let last_step = update.completed.max(update.started);
        update.is_running()
            || last_step.is_some_and(|at| at.age(cluster.model.now) < WATCH_AFTER_END)
    })
}

/// Returns true if the preview compares the versions of `service`. A paused rollout leaves two.
pub(super) fn is_compared(service: &Service, cluster: &Cluster) -> bool {
    is_active(service, cluster) || service.update.as_ref().is_some_and(UpdateStatus::is_unfinished)
}

/// The tasks that share a template.
struct Version {
    template: u64,
    name: String,
    running: usize,
    starting: usize,
    /// Whether a task has failed since the rollout started. Swarm keeps too few tasks to count them.
    has_failed: bool,
    figures: Option<Figures>,
    new_errors: Vec<Quote>,
}

pub(super) struct Rollout {
    pub token: Token,
    pub errors: ReleaseWatch,
    /// The template that the rollout leads to.
    template: u64,
    /// The versions, with the one that the rollout leads to last.
    versions: Vec<Version>,
    refreshed_at: Option<Timestamp>,
}

impl Rollout {
    pub fn new(id: &ServiceId, cluster: &mut Cluster) -> Option<Self> {
        let (token, store) = (cluster.new_token(), cluster.model.live());
        let service = store.service(id)?;
        let errors = ReleaseWatch::after_write(service, store, cluster.manager_now());
        Some(Self {
            token,
            errors,
            template: service.template,
            versions: Vec::new(),
            refreshed_at: None,
        })
    }

    pub fn leads_to(&self, service: &Service) -> bool {
        self.template == service.template
    }

    pub fn stop(self, cluster: &mut Cluster) {
        cluster.send_commands(
            self.errors.is_reading().then_some(Command::StopReadingErrors(self.token)),
        );
    }

    /// Counts the tasks, requests and errors of each version, and labels the lines of `log`.
    pub fn update(
        &mut self,
        log: Option<&mut LogPane>,
        traffic: Option<&SiteTraffic>,
        cluster: &mut Cluster,
    ) {
        let (store, now) = (cluster.model.live(), cluster.manager_now());
        let Some(service) = store.service(&self.errors.service) else { return };
        // The Actions panel watches the rollouts that were started here, and both must agree.
        let watched = cluster.operations.release_watch(&service.id);
        if self.refreshed_at.is_none_or(|at| at.age(now) >= REFRESH_INTERVAL) {
            (self.versions, self.refreshed_at) = (versions_of(service, store), Some(now));
            let traffic = traffic.filter(|traffic| traffic.stale_age(now).is_none());
            let report = watched.unwrap_or(&self.errors).report();
            for version in &mut self.versions {
                let template = version.template;
                let logged = || logged_figures(log.as_deref()?, version, service, store, now);
                // A proxy also counts the requests that a task never got to log.
                let proxied = traffic
                    .filter(|traffic| traffic.source != service.id)
                    .and_then(|traffic| traffic.by_template.get(&template).copied());
                version.figures = proxied.or_else(logged).filter(|_| version.running > 0);
                version.new_errors = report
                    .filter(|_| template == service.template)
                    .into_iter()
                    .flat_map(|report| report.new_errors())
                    .map(|error| error.pattern.clone())
                    .collect();
            }
        }
        for writer in log.into_iter().flat_map(|log| log.writers.values_mut()) {
            let version =
                self.versions.iter().find(|version| Some(version.template) == writer.template);
            writer.version = Some(version.map_or("", |version| &version.name).to_owned());
        }
        // After a rollback, the usual errors of the restored version would look new.
        let needs_errors = watched.is_none()
            && !service.was_rolled_back()
            && (is_active(service, cluster) || self.errors.report().is_none());
        if needs_errors
            && cluster.is_live()
            && let Some(query) = self.errors.next_query(store, now)
        {
            cluster.send_command(Command::ReadErrors(self.token, vec![query]));
        }
    }

    /// Returns one line for each version. Its trouble gets the width that its figures leave.
    pub fn lines(&self, cluster: &Cluster, width: usize) -> Vec<Line<'static>> {
        let rows = Vec::from_iter(self.versions.iter().map(Version::cells));
        let style =
            |slot| cluster.style(if cluster.observer().is_stale() { Slot::Dim } else { slot });
        let line = |(version, row): (&Version, &Vec<(String, Slot)>)| {
            let mut line = Line::from_iter(row.iter().enumerate().map(|(column, (cell, slot))| {
                let width = rows
                    .iter()
                    .filter_map(|row| Some(text::width(&row.get(column)?.0)))
                    .max()
                    .unwrap_or(0);
                Span::styled(format!("{cell:width$}  "), style(*slot))
            }));
            line.push_span(Span::styled(
                version.trouble(width.saturating_sub(line.width())),
                style(Slot::Critical),
            ));
            line
        };
        self.versions.iter().zip(&rows).map(line).collect()
    }
}

impl Version {
    fn cells(&self) -> Vec<(String, Slot)> {
        let figures = self.figures.as_ref();
        let [rate, failed, p95] = Figures::cells(figures);
        let fails = figures.is_some_and(Figures::is_failing);
        let bar =
            std::iter::repeat_n('▰', self.running).chain(std::iter::repeat_n('▱', self.starting));
        let has_trouble = fails || self.has_failed || !self.new_errors.is_empty();
        let mut cells = vec![
            (self.name.clone(), Slot::Title),
            (
                bar.take(MAX_BAR_CELLS).collect(),
                if has_trouble { Slot::Critical } else { Slot::Ok },
            ),
            (
                pluralize(self.running, "task", "tasks"),
                if self.running == 0 { Slot::Dim } else { Slot::Text },
            ),
        ];
        if let Some(figures) = figures {
            cells.push((format!("{rate:>3} req/s"), Slot::Text));
            cells.push((
                format!("{failed:>4} failed"),
                if fails { Slot::Critical } else { Slot::Text },
            ));
            cells.extend(figures.p95.map(|_| (format!("p95 {p95:>4}"), Slot::Text)));
        }
        cells
    }

    /// Describes the failed tasks and the new errors. The first error is quoted if there is room, because
    /// the lines of healthy tasks soon push it out of the log.
    fn trouble(&self, width: usize) -> String {
        let errors = self
            .new_errors
            .first()
            .map(|_| pluralize(self.new_errors.len(), "new error", "new errors"));
        let mut summary = Vec::from_iter(
            self.has_failed.then(|| "task failed".to_owned()).into_iter().chain(errors),
        )
        .join(", ");
        if let Some(error) =
            self.new_errors.first().filter(|_| summary.len() + MIN_QUOTE_WIDTH <= width)
        {
            summary = format!("{summary}: {}", text::clean(error));
        }
        text::truncate(&summary, width).into_owned()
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
    // The last replaced version stays after its tasks have stopped, because the log still has its lines.
    let shown = groups.iter().skip(2).take_while(|tasks| is_running(tasks)).count() + 2;
    groups.truncate(shown.min(MAX_VERSIONS));

    let tags = Vec::from_iter(groups.iter().map(|tasks| short_tag(tasks[0])));
    let tags_differ = tags.iter().enumerate().all(|(index, tag)| !tags[..index].contains(tag));
    let started_at = service.update.as_ref().and_then(|update| update.started);
    let version = |(tasks, tag): (&Vec<&Task>, &String)| {
        let count =
            |condition: &dyn Fn(&Task) -> bool| tasks.iter().filter(|task| condition(task)).count();
        // A rollback leads from the new version to the old one.
        let age =
            if is_current(&tasks[0].spec) == service.was_rolled_back() { "old" } else { "new" };
        Version {
            template: tasks[0].spec.template,
            name: if tags_differ { tag.clone() } else { age.to_owned() },
            running: count(&|task| store.is_running(task)),
            starting: count(&Task::is_starting),
            has_failed: tasks.iter().any(|task| task.failed() && task.since >= started_at),
            figures: None,
            new_errors: Vec::new(),
        }
    };
    groups.iter().zip(&tags).rev().map(version).collect()
}

/// Returns the tag of a task's image, or its name if it has no tag.
fn short_tag(task: &Task) -> String {
    let tag = task.image_tag().rsplit([':', '/']).next().unwrap_or_default();
    text::truncate(&text::clean(short_version(tag)), MAX_NAME_WIDTH).into_owned()
}

/// Counts the requests that the running tasks of `version` have logged themselves.
fn logged_figures(
    log: &LogPane,
    version: &Version,
    service: &Service,
    store: &Store,
    now: Timestamp,
) -> Option<Figures> {
    let has_version = |source: &&LogSourceId| {
        let task = source.task().and_then(|id| store.task(id));
        task.is_some_and(|task| task.spec.template == version.template && store.is_running(task))
    };
    let sources = Vec::from_iter(log.tasks.iter().map(|log| &log.source).filter(has_version));
    let period = Period { from: Since::Ago(FIGURES_PERIOD).resolve(now), to: now };
    let (mut requests, mut seconds_read) = (RequestLog::default(), BTreeMap::new());
    let mut is_sample = sources.len() < version.running;
    for (index, source) in (0..).zip(&sources) {
        let own =
            Vec::from_iter(log.followed.lines().iter().filter(|line| line.source == **source));
        // A ruler marks skipped lines. Only the lines after the last one cover a known time.
        let lines = own.rsplit(|line| line.kind == LineKind::Ruler).next().unwrap_or_default();
        let Some((first, last)) = lines.first().zip(lines.last()) else { continue };
        let [first, last] = [first, last].map(|line| Timestamp::from_nanos(line.at));
        let is_throttled = lines.len() < own.len() && first > period.from;
        is_sample |= is_throttled;
        let time_read = match is_throttled {
            true => first.age(last),
            false => first.max(period.from).age(last.max(now)).max(Duration::from_secs(1)),
        };
        seconds_read.insert(index, time_read.as_secs_f64());
        let mut own_requests = RequestLog::default();
        for line in lines.iter().filter(|line| line.at >= period.from.nanos()) {
            if let Some(request) = ParsedLine::parse(&ansi::strip_escapes(&line.text)).request {
                own_requests.add(&request, line.at);
            }
        }
        requests.merge(own_requests, index, 0);
    }
    requests.drop_health_checks(&health_paths(service));
    let figures = Figures::of_logs(&requests, period, seconds_read)?;
    let per_second = figures.per_second * version.running as f64 / sources.len() as f64;
    Some(Figures { per_second, is_sample, ..figures })
}
