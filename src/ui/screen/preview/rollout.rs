//! Feeds and draws the comparison of the old tasks of a rollout with its new tasks.

use std::{collections::BTreeMap, time::Duration};

use ratatui::text::{Line, Span};
use skep_base::text::pluralize;
use skep_cluster::{
    Period, Service, ServiceId, Since, Store, Timestamp,
    logs::{LineKind, ParsedLine, RequestLog, ansi},
};
use skep_config::Slot;
use skep_session::{LogSourceId, Reply, Session};
use skep_triage::{
    evidence::Purpose,
    facts::{
        errors::{ServiceErrors, health_paths},
        sites::{Figures, SiteTraffic},
    },
    release::{Version, VersionComparison},
};

use crate::{
    names::image::short_version, screen::logs::LogPane, state::cluster::Cluster, widget::text,
};

/// The period that the request figures cover. It is short, so that they follow each step.
pub(super) const FIGURES_PERIOD: Duration = Duration::from_secs(15);
const REFRESH_INTERVAL: Duration = Duration::from_millis(900);
const MAX_NAME_WIDTH: usize = 12;
const MAX_BAR_CELLS: usize = 6;
const MIN_QUOTE_WIDTH: usize = 20;

pub(super) struct Rollout {
    pub comparison: VersionComparison,
    /// The name of each version of the comparison.
    names: Vec<String>,
    refreshed_at: Option<Timestamp>,
    errors: Reply<ServiceErrors>,
}

impl Rollout {
    pub fn new(id: &ServiceId, cluster: &Cluster) -> Option<Self> {
        let store = cluster.model.live();
        let comparison = VersionComparison::new(store.service(id)?, store, cluster.manager_now());
        Some(Self { comparison, names: Vec::new(), refreshed_at: None, errors: Reply::default() })
    }

    pub fn receive(&mut self, now: Timestamp) {
        if let Some(errors) = self.errors.take() {
            self.comparison.errors.record(errors, now);
        }
    }

    /// Refreshes the comparison, and labels the lines of `log` with their versions.
    pub fn update(
        &mut self,
        log: Option<&mut LogPane>,
        traffic: Option<&SiteTraffic>,
        cluster: &mut Cluster,
    ) {
        let store = cluster.model.live();
        let now = cluster.manager_now();
        let Some(service) = store.service(&self.comparison.errors.service) else { return };
        // The Actions panel already reads the logs of the rollouts that were started here.
        let followed = cluster.operations.release_watch(&service.id);
        if self.refreshed_at.is_none_or(|at| at.age(now) >= REFRESH_INTERVAL) {
            let logged =
                |version: &Version| logged_figures(log.as_deref()?, version, service, store, now);
            self.comparison.refresh(followed, traffic, logged, store, now);
            self.names = names_of(&self.comparison.versions);
            self.refreshed_at = Some(now);
        }
        for writer in log.into_iter().flat_map(|log| log.writers.values_mut()) {
            let named = self.named_versions().find(|(v, _)| Some(v.template) == writer.template);
            writer.version = Some(named.map_or("", |(_, name)| name).to_owned());
        }
        if followed.is_none()
            && self.comparison.needs_errors(service, cluster.model.now)
            && cluster.is_live()
            && let Some(query) = self.comparison.next_query(store, now)
        {
            self.errors = cluster.stream(Session::errors, (vec![query], Purpose::FollowUp));
        }
    }

    fn named_versions(&self) -> impl Iterator<Item = (&Version, &String)> {
        self.comparison.versions.iter().zip(&self.names)
    }

    /// Returns one line for each version. Its trouble gets the width that its figures leave.
    pub fn lines(&self, cluster: &Cluster, width: usize) -> Vec<Line<'static>> {
        let rows =
            Vec::from_iter(self.named_versions().map(|(version, name)| cells(version, name)));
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
                describe_trouble(version, width.saturating_sub(line.width())),
                style(Slot::Critical),
            ));
            line
        };
        self.comparison.versions.iter().zip(&rows).map(line).collect()
    }
}

fn cells(version: &Version, name: &str) -> Vec<(String, Slot)> {
    let figures = version.figures.as_ref();
    let [rate, failed, p95] = Figures::cells(figures);
    let fails = version.has_failing_requests();
    let bar =
        std::iter::repeat_n('▰', version.running).chain(std::iter::repeat_n('▱', version.starting));
    let mut cells = vec![
        (name.to_owned(), Slot::Title),
        (
            bar.take(MAX_BAR_CELLS).collect(),
            if version.has_trouble() { Slot::Critical } else { Slot::Ok },
        ),
        (
            pluralize(version.running, "task", "tasks"),
            if version.running == 0 { Slot::Dim } else { Slot::Text },
        ),
    ];
    if let Some(figures) = figures {
        cells.push((format!("{rate:>3} req/s"), Slot::Text));
        cells
            .push((format!("{failed:>4} failed"), if fails { Slot::Critical } else { Slot::Text }));
        cells.extend(figures.p95.map(|_| (format!("p95 {p95:>4}"), Slot::Text)));
    }
    cells
}

/// Describes the failed tasks and the new errors. The first error is quoted if there is room,
/// because the lines of healthy tasks soon push it out of the log.
fn describe_trouble(version: &Version, width: usize) -> String {
    let errors = version
        .new_errors
        .first()
        .map(|_| pluralize(version.new_errors.len(), "new error", "new errors"));
    let mut summary = Vec::from_iter(
        version.has_failed.then(|| "task failed".to_owned()).into_iter().chain(errors),
    )
    .join(", ");
    if let Some(error) =
        version.new_errors.first().filter(|_| summary.len() + MIN_QUOTE_WIDTH <= width)
    {
        summary = format!("{summary}: {}", text::clean(error));
    }
    text::truncate(&summary, width).into_owned()
}

/// Returns a name for each version: its tag, or its age if the tags don't tell the versions apart.
fn names_of(versions: &[Version]) -> Vec<String> {
    let tags = Vec::from_iter(versions.iter().map(short_tag));
    let tags_differ = tags.iter().enumerate().all(|(index, tag)| !tags[..index].contains(tag));
    if tags_differ {
        return tags;
    }
    let age = |version: &Version| if version.is_new { "new" } else { "old" };
    versions.iter().map(|version| age(version).to_owned()).collect()
}

/// Returns the tag of a version's image, or its name if it has no tag.
fn short_tag(version: &Version) -> String {
    let tag = version.image.rsplit([':', '/']).next().unwrap_or_default();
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
    let mut requests = RequestLog::default();
    let mut seconds_read = BTreeMap::new();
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
        let time_read = if is_throttled {
            first.age(last)
        } else {
            first.max(period.from).age(last.max(now)).max(Duration::from_secs(1))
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
