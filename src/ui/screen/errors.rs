//! The Errors screen, which has one row for each distinct error in the logs of services.

use std::time::Duration;

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_base::{
    sort::SharedSort,
    text::{format_age, format_duration_exact, name_list},
};
use skep_cluster::{ServiceId, Since, Subject, Timestamp};
use skep_config::Slot;
use skep_session::{Reply, Session};
use skep_triage::evidence::Purpose;
use skep_triage::facts::errors::{
    Coverage, ErrorQuery, LoggedError, MIN_MESSAGE_COLUMNS, ServiceErrors, ranked,
};

use crate::{
    actions::ActionKind,
    pane::draw_rows,
    screen::{Cx, FollowUp, Handled, Screen, list_pane::ListPane},
    state::cluster::Cluster,
    table::{
        Row, Sorting, Table,
        columns::{Cell, Column, Key, column},
        order::sort,
        rows::Rows,
    },
    widget::text,
};

const DEFAULT_PERIOD: Since = Since::Ago(Duration::from_secs(15 * 60));
/// The shortest pause between two searches while the screen is shown.
const MIN_PAUSE: Duration = Duration::from_secs(15);
/// A pause lasts this many times as long as the last search, which limits the load on the cluster.
const PAUSE_FACTOR: u32 = 10;
/// The maximum number of lines for the example below the table.
const MAX_EXAMPLE_LINES: usize = 3;

#[derive(Clone, Debug)]
pub(crate) struct ErrorRow {
    service: ServiceId,
    name: String,
    note: String,
    trend: String,
    text: String,
    error: LoggedError,
}

impl Row for ErrorRow {
    type Id = (ServiceId, String);
    fn id(&self) -> Self::Id {
        (self.service.clone(), self.error.pattern.to_string())
    }
}

impl ErrorRow {
    fn slot(&self) -> Slot {
        if self.error.is_new() { Slot::Critical } else { Slot::Warn }
    }

    fn message(&self) -> Cell<'_> {
        let slot = if self.note.is_empty() { Slot::Text } else { self.slot() };
        Cell::new(&*self.text, slot).with_short_form(|width| self.error.fit(&self.text, width))
    }
}

const COLUMNS: &[Column<ErrorRow>] = &columns(0);
const TWO_LINE_COLUMNS: &[Column<ErrorRow>] = &columns(Column::<ErrorRow>::SECOND_LINE);

const fn columns(message_priority: u8) -> [Column<ErrorRow>; 6] {
    [
        column("SERVICE", 10..=30)
            .sorted(|r, _| Cell::name(&*r.name, Slot::Text), |r, _| Key::text(&*r.name)),
        column("COUNT", 5..=8).right().sorted(
            |r, _| Cell::text(r.error.count.to_string()),
            |r, _| Key::Largest(r.error.count as i64),
        ),
        column("LAST", 4..=5).priority(1).right().sorted(
            |r, m| Cell::dim(format_age(r.error.last.age(m.now))),
            |r, _| Key::newest_first(Some(r.error.last)),
        ),
        column("TREND", 9..=9).priority(2).sorted(
            |r, _| Cell::new(&*r.trend, Slot::Info),
            |r, _| Key::newest_first(Some(r.error.first)),
        ),
        column("NOTE", 8..=40).sorted(
            |r, _| Cell::new(&*r.note, r.slot()),
            |r, _| Key::Number(r.note.is_empty().into()),
        ),
        column("ERROR", 30..=300).priority(message_priority).cells(|r, _| r.message()),
    ]
}

fn one_line_width(rows: &[ErrorRow]) -> usize {
    /// The count, the age, the trend and the gaps between all columns.
    const FIXED_WIDTH: usize = 30;
    let widest = |cell: fn(&ErrorRow) -> &String| {
        rows.iter().map(|row| text::width(cell(row))).fold("SERVICE".len(), usize::max)
    };
    let message = widest(|row| &row.text).min(MIN_MESSAGE_COLUMNS);
    widest(|row| &row.name) + widest(|row| &row.note) + message + FIXED_WIDTH
}

/// A search that the session is running.
struct Search {
    reply: Reply<ServiceErrors>,
    started_at: Timestamp,
    services: usize,
    results: Vec<ServiceErrors>,
}

/// The state of the Errors screen.
pub(crate) struct Errors {
    table: Table<ErrorRow>,
    /// The services to search. If there are none, all are searched.
    scope: Vec<ServiceId>,
    period: Since,
    /// The results of the last complete search, and when it started.
    results: Option<(Vec<ServiceErrors>, Timestamp)>,
    search: Option<Search>,
    /// When the next search is due. `None` also abandons the current search.
    next_search_at: Option<Timestamp>,
    coverage: Coverage,
    /// The width from which each message has enough room beside the other columns.
    one_line_width: usize,
}

impl Default for Errors {
    fn default() -> Self {
        let titles = || COLUMNS.iter().map(|column| column.title).collect();
        let mut table = Table::with_sorting(Sorting::By(titles));
        table.sort = COLUMNS.len() - 1;
        Self {
            table,
            scope: Vec::new(),
            period: DEFAULT_PERIOD,
            results: None,
            search: None,
            next_search_at: None,
            coverage: Coverage::default(),
            one_line_width: 0,
        }
    }
}

impl Errors {
    /// Starts over with these services, or with all if there are none.
    pub fn set_scope(&mut self, scope: Vec<ServiceId>) {
        self.scope = scope;
        self.results = None;
        self.next_search_at = None;
        self.table.reset();
        self.table.invalidate();
    }

    /// Starts over with another period, or with the default one.
    pub fn set_period(&mut self, since: Option<Since>) {
        self.period = since.unwrap_or(DEFAULT_PERIOD);
        let scope = std::mem::take(&mut self.scope);
        self.set_scope(scope);
    }

    /// Starts the search that is due, and stops one that is no longer needed.
    pub fn update_requests(&mut self, cluster: &mut Cluster, is_shown: bool) {
        if !is_shown || self.next_search_at.is_none() {
            self.search = None;
        }
        let store = cluster.model.live();
        let now = cluster.manager_now();
        let is_due = self.next_search_at.is_none_or(|at| at <= now && !cluster.model.is_paused());
        if !is_shown || !is_due || self.search.is_some() || !cluster.is_live() || !store.is_loaded()
        {
            return;
        }
        let services =
            store.services().filter(|s| self.scope.is_empty() || self.scope.contains(&s.id));
        let since = self.period.resolve(now);
        let queries = Vec::from_iter(services.map(|s| ErrorQuery::recent(s, store, since, now)));
        let services = queries.len();
        let reply = cluster.stream(Session::errors, (queries, Purpose::Request));
        self.search = Some(Search { reply, started_at: now, services, results: Vec::new() });
        self.next_search_at = Some(now);
        self.finish_if_complete(now);
    }

    /// Adds the results that have arrived to the current search.
    pub fn receive(&mut self, now: Timestamp) {
        while self.next_search_at.is_some()
            && let Some(search) = &mut self.search
            && let Some(result) = search.reply.take()
        {
            search.results.push(result);
            self.finish_if_complete(now);
        }
    }

    fn finish_if_complete(&mut self, now: Timestamp) {
        self.table.invalidate();
        if let Some(search) = self.search.take_if(|search| search.results.len() == search.services)
        {
            let pause = search.started_at.age(now).saturating_mul(PAUSE_FACTOR).max(MIN_PAUSE);
            self.next_search_at = Some(now.saturating_add(pause));
            self.results = Some((search.results, search.started_at));
        }
    }

    /// Returns the results to show. The first search fills the table as its results arrive.
    fn shown_results(&self) -> &[ServiceErrors] {
        match (&self.results, &self.search) {
            (Some((results, _)), _) => results,
            (None, Some(search)) if self.next_search_at.is_some() => &search.results,
            (None, _) => &[],
        }
    }

    fn heading(&self, cluster: &Cluster) -> String {
        let names = Vec::from_iter(self.scope.iter().map(|id| cluster.service_name(id)));
        let scope = name_list(names.iter().map(String::as_str));
        let scope = if scope.is_empty() { scope } else { format!(" of {}", text::clean(&scope)) };
        match self.period {
            Since::Ago(span) => format!("Errors{scope}, last {}", format_duration_exact(span)),
            Since::At(at) => format!("Errors{scope} since {}", at.format_date_time()),
        }
    }

    /// Describes what the rows cover.
    fn status(&self) -> (String, Slot) {
        let Some((_, at)) = &self.results else {
            let progress = self
                .search
                .as_ref()
                .map(|s| format!(" {} of {} services", s.results.len(), s.services));
            return (format!("searching…{}", progress.unwrap_or_default()), Slot::Busy);
        };
        let from = self.coverage.since.unwrap_or(*at);
        let tasks = self.coverage.task_count();
        let from = from.format_time_or_date(*at);
        let slot = if self.coverage.is_complete { Slot::Dim } else { Slot::Warn };
        (format!("searched {from} to {}, {tasks}; :since 1h searches more", at.format_time()), slot)
    }

    /// Returns one line for each error, followed by what the search has covered, for the preview.
    pub fn brief_lines(&self, cluster: &Cluster, width: usize) -> Vec<Line<'static>> {
        let styled =
            |text: &str, slot| Span::styled(text::clean(text).into_owned(), cluster.style(slot));
        let Some((results, at)) = &self.results else {
            return vec![styled("searching…", Slot::Dim).into()];
        };
        let mut errors = ranked(results, ServiceErrors::rows);
        errors.shared_sort_by_key(|(_, error)| !error.is_new());
        let line = |(service, error): &(&ServiceErrors, &LoggedError)| {
            let mut line = Line::from(vec![
                styled(&format!("{:>5}× ", error.count), Slot::Text),
                styled(
                    &format!("{:>3} ago  ", format_age(error.last.age(cluster.model.now))),
                    Slot::Dim,
                ),
                styled(if error.is_new() { "new  " } else { "" }, Slot::Critical),
            ]);
            let message = error.fit(&service.describe(error), width.saturating_sub(line.width()));
            line.push_span(styled(
                &message,
                if error.is_new() { Slot::Critical } else { Slot::Text },
            ));
            line
        };
        let coverage = Coverage::of(results, cluster.model.store());
        let result = if errors.is_empty() { "No errors from" } else { "Searched" };
        let from = coverage.since.unwrap_or(*at);
        let summary = format!(
            "{result} {} to {}, {}.",
            from.format_time_or_date(*at),
            at.format_time(),
            coverage.task_count()
        );
        let notes = [styled(&summary, Slot::Dim)]
            .into_iter()
            .chain(coverage.gaps.iter().map(|gap| styled(gap, Slot::Warn)));
        errors.iter().map(line).chain(notes.map(Line::from)).collect()
    }

    /// Returns the lines below the table: the selected error's example, and the search's gaps.
    fn notes(&self, cluster: &Cluster, width: usize) -> Vec<(String, Slot)> {
        let shorten = |gap: &String| cluster.model.names.without_prefixes(&text::clean(gap));
        let mut notes =
            Vec::from_iter(self.coverage.gaps.iter().map(|gap| (shorten(gap), Slot::Warn)));
        if let Some(ErrorRow { error, .. }) = self.table.current() {
            let hosts = name_list(error.hosts.iter().map(String::as_str));
            let example = format!("On {hosts}: {}", error.example);
            let example = text::clean(&example);
            let lines = text::wrap_words(&example, width).take(MAX_EXAMPLE_LINES);
            notes.extend(lines.map(|line| (line.to_owned(), Slot::Dim)));
        }
        notes
    }
}

impl Screen for Errors {
    fn is_filling(&self, _: &Cluster) -> bool {
        self.results.is_none()
    }

    fn refresh(&mut self, cx: Cx<'_>) {
        if self.table.is_built() {
            return;
        }
        let model = &cx.cluster.model;
        let results = self.shown_results();
        let row = |(service, error): (&ServiceErrors, &LoggedError)| ErrorRow {
            service: service.service.clone(),
            name: service.name.to_string(),
            note: service.note(error),
            trend: service.trend(error),
            text: service.describe(error),
            error: error.clone(),
        };
        let mut rows = Vec::from_iter(ranked(results, ServiceErrors::rows).into_iter().map(row));
        self.coverage = Coverage::of(results, model.store());
        self.one_line_width = one_line_width(&rows);
        let total = rows.len();
        let table = &mut self.table;
        rows.retain(|ErrorRow { name, note, text, error, .. }| {
            table.filter.passes(
                [&**name, note, text, &error.example]
                    .into_iter()
                    .chain(error.hosts.iter().map(String::as_str)),
            )
        });
        let key = COLUMNS[table.sort].key;
        let rows = sort(&rows, table.reverse, |_| false, |row| key(row, model));
        table.set_rows(rows, total, 0, cx.cluster.now());
    }

    fn invalidate(&mut self) {
        self.table.invalidate();
    }

    fn footer(&self) -> Option<&'static [(ActionKind, &'static str)]> {
        Some(&[
            (ActionKind::Enter, "example"),
            (ActionKind::OpenLogs, "logs"),
            (ActionKind::Rollback, "roll back"),
            (ActionKind::NextTab, "tabs"),
            (ActionKind::Filter, "filter"),
            (ActionKind::Back, "back"),
            (ActionKind::Help, "help"),
        ])
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        let cluster = cx.cluster;
        let table = &self.table;
        let width = usize::from(area.width).saturating_sub(4);
        let pane = ListPane {
            name: &self.heading(cluster),
            empty_message: match self.results {
                None => "searching…",
                Some(_) if self.coverage.is_complete => "no errors in this period",
                Some(_) => "no errors in the logs that could be read",
            },
            search_fields: "service, node, message",
            notes: &self.notes(cluster, width.max(1)),
            ..ListPane::default()
        };
        let inner = pane.draw(table, cx, frame, area);
        if area.height > 1 {
            let (status, slot) = self.status();
            let status =
                Span::styled(format!(" {} ", text::truncate(&status, width)), cluster.style(slot));
            let place = Rect { x: area.x + 1, y: area.bottom() - 1, height: 1, ..area };
            frame.render_widget(status, place.intersection(area));
        }
        let Some(inner) = inner else { return };
        let columns = if width >= self.one_line_width { COLUMNS } else { TWO_LINE_COLUMNS };
        draw_rows(cluster, frame, inner, (table, columns, cx.focused), Some);
    }

    fn rows(&self) -> Option<&dyn Rows> {
        Some(&self.table)
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        Some(&mut self.table)
    }

    fn subject(&self, _: &Cluster) -> Option<Subject> {
        self.table.current().map(|row| Subject::Service(row.service.clone()))
    }

    fn handle_action(&mut self, act: ActionKind, _: &mut Cluster) -> Handled {
        match (act, self.table.current()) {
            (ActionKind::Enter, Some(ErrorRow { service, error, .. })) => Handled::FollowUp(
                FollowUp::OpenLogAt(service.clone(), error.example_task.clone(), error.example_at),
            ),
            _ => Handled::No,
        }
    }
}
