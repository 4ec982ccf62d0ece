//! The charts of one object: its requests and its usage, with its restarts and deploys.

use std::time::Duration;

use ratatui::{
    Frame,
    layout::{Margin, Rect},
    text::{Line, Span},
};
use skep_base::text::{format_age, pluralize};
use skep_cluster::{
    EntryCategory, RestartCondition, Store, Subject, Task, TaskState, Timestamp,
    usage::{Measurement, Metric, USAGE_HISTORY_LEN, USAGE_HISTORY_STEP, UsageTotal},
};
use skep_config::Slot;
use skep_triage::facts::sites::{Figures, SiteTraffic};

use crate::{
    pane::{draw_border, draw_notes},
    screen::usage::columns::color,
    state::{cluster::Cluster, sampling::Notice},
    widget::{
        chart::{self, Chart, Series, TimeAxis},
        history, meter, text,
    },
};

/// The height of the smallest pane with charts, including its border.
pub(crate) const MIN_PANE_HEIGHT: u16 = chart::MIN_HEIGHT + 2;
/// The time that the charts of requests can cover.
pub(crate) const PERIOD: Duration = USAGE_HISTORY_STEP.saturating_mul(USAGE_HISTORY_LEN as u32);
/// The periods that a chart can cover, in steps. A short history is stretched to fill the chart.
const PERIODS: [usize; 5] = [6, 12, 30, USAGE_HISTORY_LEN, 2 * USAGE_HISTORY_LEN];
const LIMIT_COLOR: Slot = Slot::Border;

/// An event that is marked on the time axis.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mark {
    Restart,
    Deploy,
}

impl Mark {
    /// Returns the glyph, the color and the name.
    fn appearance(self) -> (&'static str, Slot, &'static str) {
        match self {
            Self::Restart => ("✗", Slot::Critical, "restart"),
            Self::Deploy => ("▲", Slot::Busy, "deploy"),
        }
    }
}

/// Returns true if the task has exited in a way that its restart policy responds to.
fn causes_restart(task: &Task) -> bool {
    match task.spec.restart.condition {
        RestartCondition::None => false,
        RestartCondition::Any if task.state == TaskState::Complete => {
            task.desired != TaskState::Complete
        }
        _ => task.failed(),
    }
}

/// Returns the restarts of the subject's tasks, followed by the spec changes of its services.
fn marks(store: &Store, subject: &Subject) -> Vec<(Timestamp, Mark)> {
    let restarts = store.usage_tasks(subject).filter(|task| causes_restart(task));
    let mut marks: Vec<_> = restarts.filter_map(|t| Some((t.since?, Mark::Restart))).collect();
    for service in store.users_of(subject).iter().cloned().map(Subject::Service) {
        let changes = store.observations().changes(&service);
        let deploys = changes.filter(|change| change.category == EntryCategory::Change);
        marks.extend(deploys.map(|change| (change.at, Mark::Deploy)));
    }
    marks
}

/// What the charts of one object show.
pub(crate) struct Charted<'a> {
    pub subject: &'a Subject,
    pub traffic: Option<&'a SiteTraffic>,
    /// The source of the current figures, if it is not `traffic`.
    pub listed_traffic: Option<&'a SiteTraffic>,
    /// The reason for missing usage, unless the screen gives it elsewhere.
    pub notice: Option<Notice>,
}

impl<'a> Charted<'a> {
    pub fn new(subject: &'a Subject, traffic: Option<&'a SiteTraffic>, cluster: &Cluster) -> Self {
        let notice = cluster.sampling.notice(&cluster.model);
        Self { subject, traffic, listed_traffic: None, notice }
    }

    /// Takes the current figures from the service's row, so that a screen doesn't show two rates.
    pub fn with_listed_figures(self, cluster: &'a Cluster) -> Self {
        let model = &cluster.model;
        let listed_traffic = self.subject.service().and_then(|id| model.traffic.get(id, model.now));
        Self { listed_traffic, ..self }
    }
}

/// Draws the charts in a pane of their own.
pub(crate) fn draw_pane(
    cluster: &Cluster,
    charted: Charted<'_>,
    frame: &mut Frame<'_>,
    area: Rect,
) {
    let name = text::clean(&cluster.model.name_of(charted.subject)).into_owned();
    let name = cluster.model.names.title(&name, usize::from(area.width).saturating_sub(14));
    let title = Line::from(vec![
        Span::styled(" Charts ", cluster.style(Slot::Title)),
        Span::styled(format!("{name} "), cluster.style(Slot::Dim)),
    ]);
    let inner = draw_border(cluster, frame, area, title, false);
    let legend = draw(cluster, charted, frame, inner);
    let width = (legend.width() as u16).min(inner.width);
    frame.render_widget(legend, Rect::new(inner.right() - width, inner.bottom(), width, 1));
}

/// Draws the charts that have data, and says why usage is missing. Returns the legend.
pub(crate) fn draw(
    cluster: &Cluster,
    Charted { subject, traffic, listed_traffic, notice }: Charted<'_>,
    frame: &mut Frame<'_>,
    area: Rect,
) -> Line<'static> {
    let store = cluster.model.store();
    let now = cluster.model.now;
    let usage = UsageCharts { store, subject, now };
    let [cpu, memory] = [Metric::Cpu, Metric::Memory]
        .map(|metric| usage.of_host(metric).or_else(|| usage.with_limit(metric)));
    let network = usage.of_pair("Net", [("↓", Metric::NetworkIn), ("↑", Metric::NetworkOut)]);
    let disk = usage.of_pair("Disk", [("r ", Metric::DiskRead), ("w ", Metric::DiskWrite)]);
    let mut requests = traffic.map(|traffic| RequestCharts::new(traffic, subject, store, now));
    if let Some(requests) = &mut requests
        && let Some(listed) = listed_traffic.filter(|listed| listed.stale_age(now).is_none())
    {
        requests.current = Some(listed.figures);
    }

    let note = match (notice, &memory) {
        (Some(notice), None) => {
            Some((notice.fit(area.width.saturating_sub(1).into()), notice.slot))
        }
        (None, None) => Some(("CPU and memory have no samples.".to_owned(), Slot::Dim)),
        (_, Some(_)) => None,
    };
    let area = draw_notes(cluster, frame, area, note.as_slice()).inner(Margin::new(1, 0));

    let rate = requests.as_ref().and_then(RequestCharts::rate);
    let latency = requests.as_ref().and_then(RequestCharts::latency);
    let charts = Vec::from_iter([rate, cpu, memory, network, latency, disk].into_iter().flatten());
    let series =
        charts.iter().flat_map(|chart| &chart.series).filter(|series| series.slot != LIMIT_COLOR);
    let Some(steps) = series.map(|series| steps_to_show(&series.values)).max() else {
        return Line::default();
    };
    let axis = time_axis(&marks(store, subject), steps, now);
    let hidden = chart::draw_grid(&charts, &axis, cluster.theme(), area, frame.buffer_mut());
    legend(cluster, &axis, hidden)
}

/// Returns the shortest period that has all values of `history`, in steps.
fn steps_to_show(history: &[Option<f64>]) -> usize {
    let sampled_steps = history.iter().skip_while(|value| value.is_none()).count();
    PERIODS.into_iter().find(|steps| *steps >= sampled_steps).unwrap_or(history.len())
}

fn time_axis(marks: &[(Timestamp, Mark)], steps: usize, now: Timestamp) -> TimeAxis {
    // Marks move with the lines, one step at a time.
    let step_nanos = USAGE_HISTORY_STEP.as_nanos() as i64;
    let end = (now.nanos().div_euclid(step_nanos) + 1) * step_nanos;
    let period = step_nanos * steps as i64;

    let marks = marks.iter().filter_map(|(at, mark)| {
        let offset = at.nanos().saturating_sub(end - period);
        let (glyph, slot, _) = mark.appearance();
        (0..period).contains(&offset).then_some((offset as f64 / period as f64, glyph, slot))
    });
    let label = format!("-{}", format_age(USAGE_HISTORY_STEP * steps as u32));
    TimeAxis { steps, label, marks: marks.collect() }
}

/// Explains the marks on `axis`, and counts the charts that had no room.
fn legend(cluster: &Cluster, axis: &TimeAxis, hidden: usize) -> Line<'static> {
    let dim = cluster.style(Slot::Dim);
    let mut legend = Line::default();
    for (glyph, slot, name) in [Mark::Restart, Mark::Deploy].map(Mark::appearance) {
        if axis.marks.iter().any(|(_, marked, _)| *marked == glyph) {
            legend.push_span(Span::styled(format!(" {glyph}"), cluster.style(slot)));
            legend.push_span(Span::styled(format!(" {name} "), dim));
        }
    }
    if hidden > 0 {
        let count = pluralize(hidden, "more chart", "more charts");
        legend.push_span(Span::styled(format!(" {count} "), dim));
    }
    legend
}

/// Builds the charts of a task's, a service's, a stack's or a node's usage.
struct UsageCharts<'a> {
    store: &'a Store,
    subject: &'a Subject,
    now: Timestamp,
}

impl UsageCharts<'_> {
    /// Returns the history of `metric`, unless it has no samples.
    fn history(&self, metric: Metric) -> Option<Vec<Option<f64>>> {
        let usage = self.store.usage();
        let tasks = self.store.usage_tasks(self.subject);
        let values = usage.history(tasks, metric, usage.history_len(), self.now);
        values.iter().any(Option::is_some).then_some(values)
    }

    /// Returns the CPU or the memory of a node, which takes the place of its tasks' limits.
    fn capacity(&self, metric: Metric) -> Option<f64> {
        let Subject::Node(id) = self.subject else { return None };
        let node = self.store.node(id)?;
        metric.amount(node.nano_cpus, node.memory)
    }

    /// Returns the limit in each step of `values`, which changes with the number of tasks.
    fn limits(
        &self,
        metric: Metric,
        values: &[Option<f64>],
        current: Option<f64>,
    ) -> Vec<Option<f64>> {
        if let Some(capacity) = self.capacity(metric) {
            return vec![Some(capacity); values.len()];
        }
        let tasks = self.store.usage_tasks(self.subject);
        let past = self.store.usage().limit_history(tasks, metric, values.len(), self.now);
        let steps = past.into_iter().zip(values);
        steps.map(|(past, value)| if value.is_some() { past } else { current }).collect()
    }

    /// Returns the chart of the CPU or the memory of a node's whole host, if that has been read.
    fn of_host(&self, metric: Metric) -> Option<Chart> {
        let Subject::Node(id) = self.subject else { return None };
        let host = self.store.usage().host(id).filter(|host| host.machine.cpu_time.is_some())?;
        let values = host.history(metric, self.now);
        values.iter().flatten().next()?;

        let (name, slot, capacity) = if metric == Metric::Cpu {
            ("Host CPU", Slot::Ok, host.machine.cpus.map(|cpus| pluralize(cpus, "core", "cores")))
        } else {
            (
                "Host memory",
                Slot::Marked,
                host.machine.memory.map(|bytes| metric.format(bytes as f64)),
            )
        };
        let value = match host.share(metric).filter(|_| host.is_live(self.now)) {
            Some(share) => (format!("{:.0}%", share * 100.0), meter::percent_color(share)),
            None => ("?".to_owned(), Slot::Dim),
        };
        let mut title = vec![(name.to_owned(), Slot::Title), value];
        title.extend(capacity.map(|capacity| (format!("of {capacity}"), Slot::Dim)));
        Some(Chart {
            title,
            series: vec![Series { values, slot }],
            scale: (1.0, "100%".to_owned()),
        })
    }

    /// Returns the chart of the CPU or the memory, titled for example `Memory 96M of 128M`.
    fn with_limit(&self, metric: Metric) -> Option<Chart> {
        let values = self.history(metric)?;
        let total = self.store.usage_of(self.subject, metric, self.now);
        let capacity = self.capacity(metric);
        let (name, slot) =
            if metric == Metric::Cpu { ("CPU", Slot::Ok) } else { ("Memory", Slot::Marked) };

        let value = match total.measurement {
            Measurement::NotRunning => "not running".to_owned(),
            measurement => measurement.format(metric),
        };
        // Next to a capacity, the color shows the share of that capacity.
        let share = capacity.zip(total.measurement.current()).map(|(max, used)| used / max);
        let colored = UsageTotal { max_limit_ratio: share.or(total.max_limit_ratio), ..total };
        let mut title = vec![(name.to_owned(), Slot::Title), (value, color(&colored))];
        if let Some(ceiling) = capacity.or(total.limit) {
            title.push((format!("of {}", metric.format(ceiling)), Slot::Dim));
        }
        // The scale may be that of the limit, so it doesn't give the highest value.
        let peak = history::peak(&values);
        title.push((format!("· peak {}", metric.format(peak)), Slot::Dim));

        let mut limits = self.limits(metric, &values, total.limit);
        let max_limit = limits.iter().flatten().copied().reduce(f64::max);
        let scale = history::axis_scale(metric, peak, max_limit);
        for limit in &mut limits {
            limit.take_if(|limit| *limit > scale);
        }
        let series = vec![Series { values: limits, slot: LIMIT_COLOR }, Series { values, slot }];
        Some(Chart { title, series, scale: (scale, metric.format(scale)) })
    }

    /// Returns one chart for both directions of the network or of the disks.
    fn of_pair(&self, name: &str, directions: [(&str, Metric); 2]) -> Option<Chart> {
        let mut title = vec![(name.to_owned(), Slot::Title)];
        let mut series = Vec::new();
        for ((label, metric), slot) in directions.into_iter().zip([Slot::Busy, Slot::Dim]) {
            let current = self.store.usage_of(self.subject, metric, self.now).measurement;
            title.push((format!("{label}{}", current.format(metric)), slot));
            series.insert(0, Series { values: self.history(metric)?, slot });
        }

        let peak = series.iter().map(|series| history::peak(&series.values)).fold(0.0, f64::max);
        let scale = history::axis_scale(directions[0].1, peak, None);
        // The title has the unit of time.
        Some(Chart { title, series, scale: (scale, Metric::Memory.format(scale)) })
    }
}

/// Builds the charts of a service's requests.
struct RequestCharts {
    /// The figures of each step, up to the present.
    steps: Vec<Option<Figures>>,
    current: Option<Figures>,
}

impl RequestCharts {
    fn new(traffic: &SiteTraffic, subject: &Subject, store: &Store, now: Timestamp) -> Self {
        let steps_since =
            |at: Timestamp| (at.age(now).as_secs() / USAGE_HISTORY_STEP.as_secs()) as usize;

        // The traffic ends when the log was read, and may start before the service existed.
        let mut steps =
            Vec::from_iter(traffic.chart.iter().copied().skip(steps_since(traffic.read_at)));
        steps.resize(USAGE_HISTORY_LEN, None);
        let created = subject.service().and_then(|id| store.service(id)?.created);
        let lifetime = created.map_or(USAGE_HISTORY_LEN, |at| steps_since(at) + 1);
        steps[..USAGE_HISTORY_LEN.saturating_sub(lifetime)].fill(None);

        Self { steps, current: traffic.stale_age(now).is_none().then_some(traffic.figures) }
    }

    /// Returns the history of one figure, unless it is unknown throughout.
    fn history(&self, figure: fn(&Figures) -> Option<f64>) -> Option<Vec<Option<f64>>> {
        let values = Vec::from_iter(self.steps.iter().map(|step| figure(step.as_ref()?)));
        values.iter().any(Option::is_some).then_some(values)
    }

    /// Returns the chart of all requests per second, and of those that failed.
    fn rate(&self) -> Option<Chart> {
        let values = self.history(|figures| Some(figures.per_second))?;
        let scale = history::round_up((history::peak(&values) * 1.1).max(1.0));
        let [rate, failed, _] = Figures::cells(self.current.as_ref());
        let is_failing = self.current.as_ref().is_some_and(Figures::is_failing);
        let mut title = vec![("Req/s".to_owned(), Slot::Title), (rate, Slot::Text)];
        if self.current.is_some_and(|current| current.failed_share.is_some()) {
            title.push((
                format!("{failed} fail"),
                if is_failing { Slot::Critical } else { Slot::Dim },
            ));
        }

        // Without failures, the chart has nothing red.
        let failures = self.history(|figures| {
            Some(figures.per_second * figures.failed_share?).filter(|rate| *rate > 0.0)
        });
        let series = vec![
            Series { values, slot: Slot::Info },
            Series { values: failures.unwrap_or_default(), slot: Slot::Critical },
        ];
        Some(Chart { title, series, scale: (scale, scale.to_string()) })
    }

    fn latency(&self) -> Option<Chart> {
        let values = self.history(|figures| Some(figures.p95?.as_secs_f64() * 1e3))?;
        let scale = history::round_up((history::peak(&values) * 1.1).max(10.0));
        let [.., current] = Figures::cells(self.current.as_ref());
        let label = if scale < 1e3 { scale.to_string() } else { format!("{}s", scale / 1e3) };
        Some(Chart {
            title: vec![("p95".to_owned(), Slot::Title), (current, Slot::Text)],
            series: vec![Series { values, slot: Slot::Info }],
            scale: (scale, label),
        })
    }
}
