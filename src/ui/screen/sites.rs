//! The Sites screen: each host, path or port with its traffic, and the selected one by task
//! and by path.

use std::borrow::Cow;

use ratatui::{
    Frame,
    layout::{Constraint, Layout, Rect},
    text::Line,
};
use skep_cluster::{
    DataKind, ServiceId, StatePart, Store, Subject, usage::USAGE_HISTORY_LEN, wiring::RouteState,
};
use skep_config::Slot;
use skep_triage::facts::{
    periods::RECENT_PERIOD,
    sites::{FIGURES_PERIOD, Figures, PartKind, SiteRow, SiteTraffic, TrafficPart},
};

use crate::{
    actions::ActionKind,
    pane::{draw_border, draw_notes, draw_rows},
    screen::{
        Count, Cx, FollowUp, Handled, Screen,
        generic_list::{List, ListKind},
        usage::charts,
    },
    state::{cluster::Cluster, model::Model},
    table::{
        Row, Sorting, Table,
        columns::{Cell, Column, Key, column},
        health::Health,
        rows::Rows,
    },
    widget::{chart, text},
};

/// The number of spare rows from which the charts are drawn, including their border and their axis.
const MIN_CHARTS_HEIGHT: u16 = 7;
const MAX_CHARTS_HEIGHT: u16 = 2 * chart::MAX_HEIGHT + 2;

pub(crate) struct Sites {
    sites: List<SiteKind>,
    parts: Table<TrafficPart>,
    are_parts_focused: bool,
    /// The selected site, and its requests in the finer steps of the charts.
    charted: Option<(<SiteRow as Row>::Id, SiteTraffic)>,
}

/// The lines of an access log that belong to the selection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RequestLines {
    pub log: Subject,
    /// The service behind the site.
    pub backend: ServiceId,
    /// A filter for the log, which may be empty.
    pub filter: String,
    pub has_failures: bool,
}

impl Row for SiteRow {
    type Id = (ServiceId, String);

    fn id(&self) -> Self::Id {
        (self.status.route.service.clone(), self.status.address.clone())
    }
}

impl Row for TrafficPart {
    type Id = (String, Option<skep_cluster::TaskId>);

    fn id(&self) -> Self::Id {
        match &self.kind {
            PartKind::Replica { task, .. } => (self.name.clone(), task.clone()),
            PartKind::Path => (self.name.clone(), None),
        }
    }
}

pub(crate) fn state_slot(state: RouteState) -> Slot {
    match state {
        RouteState::Broken | RouteState::Failing => Slot::Critical,
        RouteState::Degraded => Slot::Warn,
        RouteState::Starting => Slot::Busy,
        RouteState::Off | RouteState::Unchecked | RouteState::Untested => Slot::Dim,
        RouteState::Ok => Slot::Ok,
    }
}

fn rate_cell(figures: Option<&Figures>) -> Cell<'static> {
    let [rate, ..] = Figures::cells(figures);
    Cell { is_routine: figures.is_none(), ..Cell::text(rate) }
}

fn failed_cell(figures: Option<&Figures>) -> Cell<'static> {
    let [_, failed, _] = Figures::cells(figures);
    let slot = if figures.is_some_and(Figures::is_failing) { Slot::Critical } else { Slot::Text };
    Cell { is_routine: figures.is_none(), ..Cell::new(failed, slot) }
}

fn latency_cell(figures: Option<&Figures>, is_slow: bool) -> Cell<'static> {
    let [.., p95] = Figures::cells(figures);
    let slot = if is_slow { Slot::Warn } else { Slot::Text };
    Cell { is_routine: figures.is_none(), ..Cell::new(p95, slot) }
}

fn chart_cell<'a>(row: &'a SiteRow, model: &'a Model) -> Cell<'a> {
    let Some(traffic) = &row.traffic else { return Cell::dim(row.note.clone()) };
    let failing = traffic
        .chart
        .iter()
        .enumerate()
        .filter(|(_, span)| span.is_some_and(|span| span.is_failing()));
    Cell {
        alarms: failing.map(|(index, _)| 1 << index).sum(),
        ..Cell::new(row.chart(model.now), Slot::Info)
    }
}

fn part_glyph(part: &TrafficPart) -> Cell<'static> {
    match part.kind {
        PartKind::Path => Cell::text(""),
        _ if part.figures.is_failing() => Health::Down.cell(),
        _ => Health::Healthy.cell(),
    }
}

const PART_COLUMNS: &[Column<TrafficPart>] = &[
    column("", 1..=1).cells(|p, _| part_glyph(p)),
    column("TASK OR PATH", 16..=60).cells(|p, _| Cell::name(&*p.name, Slot::Text)),
    column("NODE", 6..=24).priority(1).cells(|p, _| Cell::node(&*p.node, Slot::Dim)),
    column("REQ/S", 5..=7).right().cells(|p, _| rate_cell(Some(&p.figures))),
    column("FAILED", 6..=7).right().cells(|p, _| failed_cell(Some(&p.figures))),
    column("P95", 5..=7).right().cells(|p, _| latency_cell(Some(&p.figures), false)),
];

struct SiteKind;

impl ListKind for SiteKind {
    type Row = SiteRow;

    const TITLE: &'static str = "Sites";
    const SOURCE_KINDS: &'static [DataKind] = &[
        DataKind::Swarm,
        DataKind::Networks,
        DataKind::Nodes,
        DataKind::Services,
        DataKind::Tasks,
    ];
    const PART: StatePart = StatePart::Services;
    const EMPTY_MESSAGE: &'static str = "no service publishes a port or has a Traefik router";
    const SEARCH_FIELDS: &'static str = "host, path, port, service, proxy, state";
    const COLUMNS: &'static [Column<SiteRow>] = &[
        column("", 1..=1).cells(|r, _| Cell::new(r.glyph(), state_slot(r.state()))),
        column("SITE", 14..=50).sorted(
            |r, _| Cell::site(&r.status.address, Slot::Text),
            |r, _| Key::text(&*r.status.address),
        ),
        column("SERVICE", 10..=40).sorted(
            |r, _| Cell::name(&*r.status.service_name, Slot::Text),
            |r, _| Key::text(&*r.status.service_name),
        ),
        column("REQ/S", 5..=7).priority(2).right().sorted(
            |r, _| rate_cell(r.figures()),
            |r, _| Key::largest_first(r.figures().map(|f| f.per_second)),
        ),
        column("FAILED", 6..=7).priority(1).right().sorted(
            |r, _| failed_cell(r.figures()),
            |r, _| Key::largest_first(r.figures().and_then(|f| f.failed_share)),
        ),
        column("P95", 5..=7).priority(3).right().sorted(
            |r, _| latency_cell(r.figures(), r.is_slow()),
            |r, _| Key::largest_first(r.figures().and_then(|f| Some(f.p95?.as_secs_f64()))),
        ),
        column("LAST 15 MINUTES", 23..=40).priority(3).cells(chart_cell),
        column("STATE", 10..=10).priority(4).sorted(
            |r, _| Cell::new(r.label(), state_slot(r.state())),
            |r, _| Key::Number(r.state() as i64),
        ),
        column("TASKS", 5..=9).priority(5).right().sorted(
            |r, _| Cell::text(r.status.tasks()),
            |r, _| Key::Number(r.status.running as i64),
        ),
        column("VIA", 12..=24)
            .priority(6)
            .sorted(|r, _| Cell::dim(&*r.status.via), |r, _| Key::text(&*r.status.via)),
        column("CAUSE", 30..=90).priority(7).sorted(
            |r, _| Cell::dim(r.status.faults.first().map_or("", |f| &f.cause)),
            |r, _| Key::Number(r.state() as i64),
        ),
    ];

    fn rows(cluster: &Cluster) -> Vec<SiteRow> {
        let periods = [FIGURES_PERIOD, RECENT_PERIOD];
        SiteRow::fold_port_ranges(SiteRow::all(
            cluster.model.store(),
            periods,
            cluster.manager_now(),
        ))
    }

    fn count(store: &Store) -> usize {
        let routes = store.wiring().routes().iter();
        std::collections::BTreeSet::from_iter(routes.map(|route| (route.address(), &route.service)))
            .len()
    }

    fn subject(row: &SiteRow) -> Subject {
        Subject::Service(row.status.route.service.clone())
    }

    fn search_texts<'r>(row: &'r SiteRow, _: &'r Model) -> Vec<Cow<'r, str>> {
        let status = &row.status;
        let rule = status.route.router().map_or("", |router| &router.rule);
        vec![
            (&*status.address).into(),
            status.target().into(),
            (&*status.via).into(),
            row.state().id().into(),
            row.label().into(),
            rule.into(),
        ]
    }
}

/// Returns the lines about the faults of `row`, and about what was not checked.
fn notes(row: &SiteRow, width: usize) -> Vec<(String, Slot)> {
    let status = &row.status;
    let slot = state_slot(row.state());
    let mut notes =
        Vec::from_iter(status.faults.iter().map(|f| (format!("{}. {}", f.cause, f.fix), slot)));
    notes.extend(
        row.response.as_ref().map(|text| (format!("skep's own request: {text}"), Slot::Dim)),
    );
    notes.extend(
        row.traffic.iter().flat_map(|traffic| &traffic.gaps).map(|gap| (gap.clone(), Slot::Warn)),
    );
    notes.extend(
        status
            .route
            .router()
            .map(|r| (format!("Router {}: {} → {}", r.name, r.rule, status.target()), Slot::Dim)),
    );
    notes.extend(status.not_checked.iter().map(|gap| (format!("Not checked: {gap}"), Slot::Dim)));
    let wrap = |(note, slot): (String, Slot)| {
        Vec::from_iter(
            text::wrap_words(&text::clean(&note), width).map(|line| (line.to_owned(), slot)),
        )
    };
    notes.into_iter().flat_map(wrap).collect()
}

impl Default for Sites {
    fn default() -> Self {
        Self {
            sites: List::default(),
            parts: Table::with_sorting(Sorting::Fixed("the worst come first")),
            are_parts_focused: false,
            charted: None,
        }
    }
}

impl Sites {
    fn part(&self) -> Option<&TrafficPart> {
        self.parts.current().filter(|_| self.are_parts_focused)
    }

    fn refresh_charts(&mut self, store: &Store) {
        let Some(row) = self.sites.table.current() else { return };
        if self
            .charted
            .as_ref()
            .is_none_or(|(id, traffic)| *id != row.id() || !traffic.is_latest(store))
        {
            let traffic = SiteTraffic::of_route(
                store,
                &row.status.route,
                [FIGURES_PERIOD, charts::PERIOD],
                USAGE_HISTORY_LEN,
            );
            self.charted = traffic.map(|traffic| (row.id(), traffic));
        }
    }

    /// Draws the charts of `row` in the rows of `area` that the tables don't need. Returns the
    /// tables' area.
    fn draw_charts(
        &self,
        cluster: &Cluster,
        row: &SiteRow,
        frame: &mut Frame<'_>,
        area: Rect,
    ) -> Rect {
        let table_height = |rows: usize| if rows > 0 { rows + 3 } else { 0 };
        // A site can have dozens of paths, of which the worst come first.
        let parts = self.parts.total.min(usize::from(area.height / 4).max(6));
        let needed = table_height(self.sites.table.rows().len()) + table_height(parts);
        let spare = usize::from(area.height).saturating_sub(needed) as u16;
        let service = cluster.model.store().service(&row.status.route.service);
        // This doesn't depend on the selected row, so that no border moves with the cursor.
        let has_data = self.sites.table.rows().iter().any(|row| row.traffic.is_some())
            || cluster.model.store().has_cluster_usage();
        let Some(service) = service.filter(|_| has_data && spare >= MIN_CHARTS_HEIGHT) else {
            return area;
        };
        let [tables, pane] = Layout::vertical([
            Constraint::Fill(1),
            Constraint::Length(spare.min(MAX_CHARTS_HEIGHT)),
        ])
        .areas(area);
        let traffic = self.charted.as_ref().map(|(_, traffic)| traffic);
        let subject = Subject::Service(service.id.clone());
        charts::draw_pane(cluster, charts::Charted::new(&subject, traffic, cluster), frame, pane);
        tables
    }

    fn request_lines(&self, cluster: &Cluster) -> Option<RequestLines> {
        let traffic = self.sites.table.current()?.traffic.as_ref()?;
        let part = self.part();
        let mut log = match cluster.model.store().standalone_proxy(&traffic.source) {
            Some(proxy) => Subject::Container(proxy.node.clone(), traffic.source.as_str().into()),
            None => Subject::Service(traffic.source.clone()),
        };
        let site =
            Vec::from_iter(traffic.log_terms.iter().map(|term| regex::escape(term))).join("|");
        let site = if site.is_empty() { site } else { format!("[\" ]({site})") };
        let pattern = match part.map(|part| (&part.kind, &part.name)) {
            Some((PartKind::Replica { upstream: Some(address), .. }, _)) => {
                format!(r"\b{}\b", regex::escape(address))
            }
            Some((PartKind::Replica { task: Some(task), .. }, _)) => {
                log = Subject::Task(task.clone(), traffic.source.clone());
                site
            }
            Some((PartKind::Path, name)) => {
                let path = format!(
                    "[\" =]{}[\" ?]",
                    regex::escape(name.split_once(' ')?.1).replace('…', "[^/ ]+")
                );
                if site.is_empty() { path } else { format!("{path}.*{site}|{site}.*{path}") }
            }
            _ => site,
        };
        let has_failures =
            part.map_or(&traffic.figures, |part| &part.figures).failed_share > Some(0.0);
        Some(RequestLines {
            log,
            backend: self.sites.table.current()?.status.route.service.clone(),
            filter: if pattern.is_empty() { pattern } else { format!("/{pattern}/") },
            has_failures,
        })
    }
}

impl Screen for Sites {
    fn refresh(&mut self, cx: Cx<'_>) {
        self.sites.refresh(cx);
        self.refresh_charts(cx.cluster.model.store());
        let traffic = self.sites.table.current().and_then(|row| row.traffic.as_ref());
        let mut parts = traffic.map(|traffic| traffic.parts.clone()).unwrap_or_default();
        self.are_parts_focused &= !parts.is_empty();
        let total = parts.len();
        parts.retain(|part| self.parts.filter.passes([&*part.name, &part.node].into_iter()));
        self.parts.set_rows(parts, total, 0, cx.cluster.now());
    }

    fn invalidate(&mut self) {
        self.sites.invalidate();
    }

    fn draw(&self, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
        let (cluster, Some(row)) = (cx.cluster, self.sites.table.current()) else {
            return self.sites.draw(cx, frame, area);
        };
        let area =
            draw_notes(cluster, frame, area, &notes(row, area.width.saturating_sub(2).into()));
        let area = self.draw_charts(cluster, row, frame, area);
        let Some(figures) = row.figures().filter(|_| self.parts.total > 0) else {
            return self.sites.draw(cx, frame, area);
        };
        let height = (self.sites.table.rows().len() + 3).min(
            (usize::from(area.height) * 3 / 5)
                .max(usize::from(area.height).saturating_sub(self.parts.total + 3)),
        ) as u16;
        let [top, bottom] =
            Layout::vertical([Constraint::Length(height), Constraint::Fill(1)]).areas(area);
        self.sites.draw(Cx { focused: cx.focused && !self.are_parts_focused, ..cx }, frame, top);
        let sample = if figures.is_sample { " (~ from a sample)" } else { "" };
        let title = Line::styled(
            format!(
                " {} ({}), last minute{sample} ",
                text::clean(&row.status.address),
                row.label()
            ),
            cluster.style(Slot::Title),
        );
        let is_focused = cx.focused && self.are_parts_focused;
        let inner = draw_border(cluster, frame, bottom, title, is_focused);
        draw_rows(cluster, frame, inner, (&self.parts, PART_COLUMNS, is_focused), Some);
    }

    fn footer(&self) -> Option<&'static [(ActionKind, &'static str)]> {
        Some(&[
            (ActionKind::Enter, "reach"),
            (ActionKind::OpenLogs, "requests"),
            (ActionKind::NextPane, "tasks and paths"),
            (ActionKind::Describe, "describe"),
            (ActionKind::Back, "back"),
            (ActionKind::Help, "help"),
        ])
    }

    fn handle_action(&mut self, act: ActionKind, cluster: &mut Cluster) -> Handled {
        let router = self.sites.table.current().and_then(|row| row.status.route.router());
        let follow_up = match act {
            ActionKind::NextPane | ActionKind::PreviousPane => {
                self.are_parts_focused = !self.are_parts_focused && self.parts.total > 0;
                // The order changes with the figures, so both cursors have to stay
                // on their objects.
                self.sites.table.move_to(self.sites.table.index());
                self.parts.reset();
                if self.are_parts_focused {
                    self.parts.move_to(0);
                }
                return Handled::Yes;
            }
            ActionKind::Enter => router.and_then(|router| router.url()).map(FollowUp::Reach),
            ActionKind::OpenLogs => self.request_lines(cluster).map(FollowUp::OpenRequests),
            _ => None,
        };
        follow_up.map_or(Handled::No, Handled::FollowUp)
    }

    fn sampled_subjects(&self, cx: Cx<'_>) -> Vec<Subject> {
        Vec::from_iter(self.sites.subject(cx.cluster))
    }

    fn on_open(&mut self, is_returning: bool, _: &Cluster) {
        self.are_parts_focused &= is_returning;
    }

    fn rows(&self) -> Option<&dyn Rows> {
        if self.are_parts_focused { Some(&self.parts) } else { self.sites.rows() }
    }

    fn rows_mut(&mut self) -> Option<&mut dyn Rows> {
        if self.are_parts_focused { Some(&mut self.parts) } else { self.sites.rows_mut() }
    }

    fn subject(&self, cluster: &Cluster) -> Option<Subject> {
        match (self.part().map(|part| &part.kind), self.sites.subject(cluster)?) {
            (Some(PartKind::Replica { task: Some(task), .. }), Subject::Service(id)) => {
                Some(Subject::Task(task.clone(), id))
            }
            (_, service) => Some(service),
        }
    }

    fn select(&mut self, subject: &Subject, cluster: &Cluster) {
        self.sites.select(subject, cluster);
    }

    fn action_targets(&self, cluster: &Cluster) -> Vec<Subject> {
        if self.are_parts_focused {
            Vec::from_iter(self.subject(cluster))
        } else {
            self.sites.action_targets(cluster)
        }
    }

    fn count(&self, cluster: &Cluster) -> Count {
        self.sites.count(cluster)
    }
}
