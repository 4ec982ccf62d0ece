//! The Events screen, which shows engine events and the task transitions that skep derives.

pub(crate) mod filter;
mod fold;

use std::{collections::HashSet, time::Duration};

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_base::text::format_age;
use skep_cluster::{
    Consequence, Entry, EntryLevel, Period, Store, Subject, TaskState, failures, task_reason,
};
use skep_config::Slot;

use crate::{
    actions::{ActionKind, KeyContext},
    names::Names,
    pane::{draw_border, draw_empty, draw_rows, paused_badge, title},
    screen::{
        Count, Cx, Handled, Screen,
        events::{
            filter::{EventFilter, MinSeverity},
            fold::{EventRow, Fold, fold},
        },
    },
    state::{cluster::Cluster, model::Model, trend},
    table::{
        Table,
        columns::{Cell, Column, column},
        rows::Rows,
    },
    widget::{sparkline, text},
};

fn slot(entry: &Entry) -> Slot {
    match entry.gravity {
        EntryLevel::Quiet => Slot::Dim,
        EntryLevel::Note | EntryLevel::Good => Slot::Text,
        EntryLevel::Bad => Slot::Critical,
    }
}

/// Returns the strings that a filter is matched against.
pub fn search_texts(entry: &Entry) -> [&str; 4] {
    [&entry.kind, &entry.name, &entry.text, entry.who.as_deref().unwrap_or_default()]
}

const COLUMNS: &[Column<EventRow>] = &[
    column("TIME", 8..=12).cells(|r, m| Cell::dim(r.entry.at.format_time_or_date(m.now))),
    column("KIND", 4..=8).priority(4).cells(|r, _| Cell::dim(&*r.entry.kind)),
    column("NAME", 8..=32).cells(|r, m| Cell::name(m.names.unique_part(&r.entry.name), Slot::Text)),
    column("", 2..=5).priority(1).right().cells(|r, _| match r.fold {
        Fold::Repeats(count @ 2..) => Cell::new(format!("{count}×"), Slot::Info),
        Fold::Deploy(count @ 1..) => Cell::new(format!("+{count}"), Slot::Info),
        _ => Cell::dim(""),
    }),
    // The minimum fits a change such as `availability active → drain`.
    column("EVENT", 28..=300).cells(|r, m| description_cell(&r.entry, m)),
];

fn description_cell<'a>(entry: &'a Entry, model: &'a Model) -> Cell<'a> {
    let description = model.names.in_message(&text::clean(&entry.description()));
    match model.consequences.get(&entry.seq) {
        Some(effect) => Cell::new(
            format!("{description} ⇒ {}", describe_consequence(entry, effect)),
            Slot::Warn,
        ),
        None => Cell::new(description, slot(entry))
            .with_short_form(move |width| short_description(entry, &model.names, width)),
    }
}

/// Shortens an entry's description to `width` without losing its author or a task's reason.
fn short_description(entry: &Entry, names: &Names, width: usize) -> String {
    if let Some((transition, error)) = entry.split_task_error() {
        let reason = task_reason(error);
        let exit_code = reason.strip_prefix("non-zero exit (").and_then(|n| n.strip_suffix(')'));
        let reason = exit_code.map_or_else(|| reason.clone(), |code| format!("exit {code}"));
        return names.in_message(&text::clean(&format!("{reason}: {transition}")));
    }
    let message = text::clean(&entry.text);
    let Some(user) = &entry.who else {
        return names.fit_message(&message, width);
    };
    let author = format!(" by {}", text::truncate(&text::clean(user), width / 2));
    let width = width.saturating_sub(text::width(&author));
    format!("{}{author}", text::truncate(&names.fit_message(&message, width), width))
}

/// Returns the routine task states to hide, by sequence number. A task that is still starting keeps
/// the row of its latest step.
fn routine_steps(store: &Store) -> HashSet<u64> {
    let mut seen = HashSet::new();
    let mut hidden = HashSet::new();
    for entry in store.journal().iter().rev() {
        let Subject::Task(id, _) = &entry.subject else { continue };
        let is_latest = seen.insert(id);
        let is_starting = || {
            let task = store.task(id).filter(|task| task.is_wanted());
            task.is_some_and(|task| task.state != TaskState::Running && !task.state.is_terminal())
        };
        if entry.gravity == EntryLevel::Quiet && !(is_latest && is_starting()) {
            hidden.insert(entry.seq);
        }
    }
    hidden
}

/// Summarizes the failures that followed an event, such as `12 failures 8s later`.
fn describe_consequence(entry: &Entry, effect: &Consequence) -> String {
    let after = format_age(entry.at.age(effect.first));
    match effect.failures {
        1 => format!("1 failure {after} later"),
        n => format!("{n} failures {after} later"),
    }
}

/// Returns the object that an entry is about.
///
/// The audit record of a write that creates an object has no ID, so a service is found by its name.
fn subject_of(entry: &Entry, cluster: &Cluster) -> Subject {
    match &entry.subject {
        Subject::Service(id) if id.as_str().is_empty() => {
            let service =
                cluster.model.store().services().find(|service| service.name == entry.name);
            service.map_or(Subject::Other, |service| Subject::Service(service.id.clone()))
        }
        Subject::Network(id) if id.as_str().is_empty() => Subject::Other,
        Subject::Secret(id) if id.as_str().is_empty() => Subject::Other,
        Subject::Config(id) if id.as_str().is_empty() => Subject::Other,
        subject => subject.clone(),
    }
}

/// The state of the Events screen.
pub struct Events {
    pub(crate) table: Table<EventRow>,
    filter: EventFilter,
    /// The number of events that the rows stand for.
    listed: usize,
}

impl Default for Events {
    fn default() -> Self {
        Self { table: Table::newest_last(), filter: EventFilter::default(), listed: 0 }
    }
}

impl Events {
    /// Replaces the filters with the one for changes.
    pub fn show_changes(&mut self) {
        self.filter = EventFilter::default();
        self.filter.min_severity = MinSeverity::Changes;
        self.table.invalidate();
    }

    /// Returns the entry under the cursor.
    pub fn entry(&self) -> Option<&Entry> {
        self.table.current().map(|row| &row.entry)
    }

    /// Returns true if the row under the cursor stands for several entries, which Enter lists.
    fn can_unfold(&self) -> bool {
        self.table.current().is_some_and(|row| row.event_count() > 1)
    }
}

impl Screen for Events {
    fn context(&self) -> KeyContext {
        KeyContext::Events
    }

    fn refresh(&mut self, cx: Cx<'_>) {
        let model = &cx.cluster.model;
        let now = cx.cluster.now();
        let journal = model.store().journal();
        let text = &self.table.filter;
        // Rebuild when the oldest row ages out of the period, even if the journal is unchanged.
        let oldest = self.table.rows().first().map(|row| &row.entry);
        let has_expired_rows =
            oldest.is_some_and(|entry| !self.filter.is_in_period(entry, model.now));
        if !has_expired_rows && self.table.is_fresh(model.journal_cache_key(), now) {
            return;
        }
        // The view of a single object has room for every step.
        let hidden = match self.filter.object {
            None => routine_steps(model.store()),
            Some(_) => HashSet::new(),
        };
        let entries: Vec<&Entry> = journal
            .iter()
            .filter(|e| !hidden.contains(&e.seq))
            .filter(|e| self.filter.passes(e, model.now))
            .filter(|e| text.passes(search_texts(e).into_iter()))
            .collect();
        // A search and the view of a single object list every entry.
        let rows = fold(&entries, model.store(), text.is_empty() && self.filter.object.is_none());
        self.listed = rows.iter().map(EventRow::event_count).sum();
        let total = journal.iter().len() - hidden.len() - (entries.len() - self.listed);
        self.table.set_rows(rows, total, model.journal_cache_key(), now);
    }

    fn invalidate(&mut self) {
        self.table.invalidate();
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = cx.cluster;
        let table = &self.table;
        let mut heading = title(cluster, "Events", self.listed, table.total, &table.filter);
        if table.filter.is_empty() && !self.filter.is_empty() {
            let count = format!(" {}/{} ", self.listed, table.total);
            heading.spans[1] = Span::styled(count, cluster.style(Slot::Dim));
        }
        heading.extend(paused_badge(cluster, table.rows_since_pause()));
        let filter_label = self.filter.describe();
        if !filter_label.is_empty() {
            let label = format!("· {} ", text::clean(&filter_label));
            heading.push_span(Span::styled(label, cluster.style(Slot::Info)));
        }
        if cx.is_full_size && self.filter.period().is_none() {
            let label = format!("· {} ", self.filter.period_label());
            heading.push_span(Span::styled(label, cluster.style(Slot::Dim)));
        }
        if !filter_label.is_empty() {
            heading.push_span(Span::styled("· Esc clear ", cluster.style(Slot::Info)));
        }
        if !cx.is_full_size {
            for span in trend_spans(cluster, area.width) {
                heading.push_span(span);
            }
        }
        let mut inner = draw_border(cluster, frame, area, heading, cx.focused);
        if cx.is_full_size && inner.height >= 10 && cluster.connection().last_update.is_some() {
            self.draw_histogram(cluster, frame, Rect { height: 2, ..inner });
            inner = Rect { y: inner.y + 2, height: inner.height - 2, ..inner };
        }
        if table.rows().is_empty() {
            let empty_message = "no events since skep started";
            let mut hidden = table.hidden_rows("events", "kind, name, message, user");
            if let Some(hidden) = hidden.as_mut().filter(|_| !filter_label.is_empty()) {
                hidden.add_filter(&filter_label);
            }
            return draw_empty(cluster, frame, inner, hidden, empty_message);
        }
        draw_rows(cluster, frame, inner, (table, COLUMNS, cx.focused), Some);
    }

    fn rows(&self) -> Option<&dyn Rows> {
        Some(&self.table)
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        Some(&mut self.table)
    }

    fn count(&self, cluster: &Cluster) -> Count {
        Count::Of(cluster.model.store().journal().iter().len())
    }

    fn subject(&self, cluster: &Cluster) -> Option<Subject> {
        self.entry().map(|entry| subject_of(entry, cluster))
    }

    fn handle_action(&mut self, act: ActionKind, cluster: &mut Cluster) -> Handled {
        let entry = self.entry().cloned();
        let entry = entry.as_ref();
        let act =
            if act == ActionKind::Enter && self.can_unfold() { ActionKind::OnlyTask } else { act };
        match act {
            ActionKind::OnlyTask => {
                let filter_target = |subject: &_| match subject {
                    // For a task, show the events of its whole service, which provide the context.
                    Subject::Task(_, service) => {
                        let service_name =
                            cluster.model.store().service(service).map(|s| s.name.clone());
                        (Subject::Service(service.clone()), service_name)
                    }
                    other => (other.clone(), None),
                };
                let object = entry.filter(|e| e.subject != Subject::Other).map(|e| {
                    let (subject, name) = filter_target(&e.subject);
                    (subject, name.unwrap_or_else(|| e.name.clone()))
                });
                self.filter.toggle_object(object);
            }
            ActionKind::OnlyStream => self.filter.toggle_kind(entry.map(|e| e.kind.clone())),
            ActionKind::OnlySeverity => self.filter.cycle_min_severity(),
            ActionKind::WidenRange => self.filter.zoom(true),
            ActionKind::NarrowRange => self.filter.zoom(false),
            _ => return Handled::No,
        }
        self.table.invalidate();
        Handled::Yes
    }

    fn is_action_enabled(&self, act: ActionKind, cluster: &Cluster) -> Option<bool> {
        match act {
            ActionKind::WidenRange | ActionKind::NarrowRange => {
                Some(self.filter.can_zoom(act == ActionKind::WidenRange))
            }
            ActionKind::OnlyTask => {
                let has_subject = self.subject(cluster).is_some_and(|s| s != Subject::Other);
                Some(self.filter.object.is_some() || has_subject)
            }
            _ => None,
        }
    }

    fn footer_label(&self, act: ActionKind) -> Option<&'static str> {
        if act == ActionKind::Enter {
            return self.can_unfold().then_some("unfold");
        }
        (act == ActionKind::OnlySeverity).then_some(match self.filter.min_severity {
            MinSeverity::All => "changes only",
            MinSeverity::Changes => "failures only",
            MinSeverity::Failures => "all events",
        })
    }

    fn is_following(&self) -> bool {
        self.table.rows_since_pause().is_none()
    }

    fn handle_escape(&mut self) -> bool {
        let was_filtered = self.handles_escape();
        if !self.table.filter.text.is_empty() {
            self.table.set_filter("");
        } else if was_filtered {
            self.filter = EventFilter::default();
            self.table.invalidate();
        }
        was_filtered
    }

    fn handles_escape(&self) -> bool {
        !self.table.filter.text.is_empty() || !self.filter.is_empty()
    }
}

/// Returns sparklines of recent failures and running tasks, if they fit in the title.
fn trend_spans(cluster: &Cluster, width: u16) -> Vec<Span<'static>> {
    let failed =
        trend::failures(cluster.model.store().journal(), cluster.model.now, SPARKLINE_MINUTES);
    let running = cluster.trend.running();
    let running = &running[running.len().saturating_sub(SPARKLINE_MINUTES)..];
    if width < 85 || cluster.connection().last_update.is_none() {
        return Vec::new();
    }
    let dim = cluster.style(Slot::Dim);
    let sum: u64 = failed.iter().sum();
    let slot = if sum > 0 { Slot::Warn } else { Slot::Dim };
    let mut spans = vec![Span::styled("│ 30m: failed ", dim)];
    spans.extend(sparkline::spans(
        &failed,
        SPARKLINE_MINUTES,
        cluster.style(slot),
        cluster.style(Slot::Border),
    ));
    spans.push(Span::styled(format!(" {sum} "), cluster.style(slot)));
    if running.len() > 1 && width >= 100 {
        spans.push(Span::styled("running ", dim));
        spans.push(Span::styled(
            format!("{} ", skep_base::text::sparkline(running, SPARKLINE_MINUTES)),
            dim,
        ));
    }
    spans
}

/// The number of minutes that the sparklines cover.
const SPARKLINE_MINUTES: usize = 30;

const BARS: [&str; 9] = [" ", "▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"];
/// The minimum period that the histogram covers when there is no time limit.
const MIN_HISTOGRAM_PERIOD: Duration = Duration::from_secs(600);

impl Events {
    /// Draws a summary line and a histogram of failures over time.
    fn draw_histogram(&self, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
        let now = cluster.model.now;
        let journal = cluster.model.store().journal();
        let journal_span =
            journal.iter().next().map_or(Duration::ZERO, |oldest| oldest.at.age(now));
        let period = self.filter.period().unwrap_or(journal_span.max(MIN_HISTOGRAM_PERIOD));
        let nanos = i64::try_from(period.as_nanos()).unwrap_or(i64::MAX);
        let period_label = format_age(period);
        let bar_count = area.width.saturating_sub(2) as usize;
        let counts = failures(journal, now.add_nanos(-nanos), now, bar_count);
        let total = counts.iter().sum::<u32>();
        let peak = counts.iter().copied().max().unwrap_or(0);
        let label = if total == 0 {
            format!(" no task failed in the last {period_label}")
        } else {
            // Use buckets of at least a minute. Otherwise, one failure in a 5-second bar would be
            // reported as 12 per minute.
            let minutes = period.as_secs_f64() / 60.0;
            let bucket_count = (minutes as usize).clamp(1, bar_count.max(1));
            let max_per_bucket =
                failures(journal, now.add_nanos(-nanos), now, bucket_count).into_iter().max();
            let rate = f64::from(max_per_bucket.unwrap_or(0)) * bucket_count as f64 / minutes;
            let rate = if rate >= 10.0 { format!("{rate:.0}") } else { format!("{rate:.1}") };
            let failures = skep_base::text::pluralize(total, "failure", "failures");
            format!(" {failures} in the last {period_label}, peak {rate}/min")
        };
        let slot = if total == 0 { Slot::Dim } else { Slot::Warn };
        let from = now.add_nanos(-nanos);
        let gaps = cluster.model.store().unobserved(Period { from, to: now });
        let unobserved = match gaps.iter().map(|gap| gap.duration()).sum::<Duration>() {
            time if time.as_secs() == 0 => String::new(),
            time => format!(" ({} not watched)", format_age(time)),
        };
        let is_unobserved = |bar: usize| {
            let middle = from.add_nanos(nanos / (2 * bar_count as i64) * (2 * bar as i64 + 1));
            gaps.iter().any(|gap| gap.contains(middle))
        };
        let line = Line::from(vec![
            Span::styled(label, cluster.style(slot)),
            Span::styled(unobserved, cluster.style(Slot::Dim)),
            Span::styled("   < > time range", cluster.style(Slot::Dim)),
        ]);
        frame.render_widget(line, Rect { height: 1, ..area });
        let bars = counts.iter().enumerate().map(|(bar, n)| match n {
            0 if is_unobserved(bar) => Span::raw(" "),
            0 => Span::styled("·", cluster.style(Slot::Dim)),
            n => {
                let height = (*n as usize * 8).div_ceil(peak.max(1) as usize).clamp(1, 8);
                Span::styled(BARS[height], cluster.style(Slot::Critical))
            }
        });
        let rect =
            Rect { x: area.x + 1, y: area.y + 1, height: 1, width: area.width.saturating_sub(2) };
        frame.render_widget(Line::from_iter(bars), rect);
    }
}
