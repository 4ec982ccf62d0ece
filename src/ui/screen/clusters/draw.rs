//! Draws the Clusters screen.

use ratatui::{
    Frame,
    layout::{Constraint, Layout, Rect},
    text::{Line, Span},
};
use skep_cluster::EntryLevel;
use skep_config::Slot;
use skep_session::{Transport, observer::ClusterHealth};

use crate::{
    pane::{draw_border, draw_rows_with_staleness, paused_badge},
    screen::{
        clusters::{
            Clusters, ClustersPane,
            rows::{ClusterEvent, ClusterProblem, ClusterRow, ManagerRow, age},
        },
        problems::format,
    },
    state::cluster::Cluster,
    table::{
        Row, Table,
        columns::{Cell, Column, column},
    },
};

fn health(health: ClusterHealth) -> (&'static str, &'static str, Slot) {
    match health {
        ClusterHealth::Lost => ("✗", "lost", Slot::Critical),
        ClusterHealth::Critical => ("✗", "critical", Slot::Critical),
        ClusterHealth::Stale => ("◍", "silent", Slot::Warn),
        ClusterHealth::Unknown => ("?", "unknown", Slot::Warn),
        ClusterHealth::Connecting => ("◌", "connecting", Slot::Busy),
        ClusterHealth::Warning => ("!", "warning", Slot::Warn),
        ClusterHealth::Ok => ("●", "ok", Slot::Ok),
    }
}

fn ratio_cell((current, total): (usize, usize)) -> Cell<'static> {
    if total == 0 {
        return Cell::dim("");
    }
    Cell::new(
        format!("{current}/{total}"),
        if current < total { Slot::Critical } else { Slot::Text },
    )
}

const CLUSTERS: &[Column<ClusterRow>] = &[
    column("", 1..=1).cells(|r, _| Cell::new(if r.current { "▸" } else { "" }, Slot::Focus)),
    column("CLUSTER", 8..=24)
        .cells(|r, _| Cell::name(&*r.name, if r.production { Slot::Banner } else { Slot::Title })),
    column("HEALTH", 10..=12).cells(|r, _| {
        let (glyph, label, slot) = health(r.health);
        Cell::new(format!("{glyph} {label}"), slot)
    }),
    column("NODES", 5..=9).right().cells(|r, _| r.nodes.map_or_else(|| Cell::dim("?"), ratio_cell)),
    column("SERVICES", 8..=9)
        .right()
        .cells(|r, _| r.services.map_or_else(|| Cell::dim("?"), ratio_cell)),
    column("TASKS", 5..=7).priority(2).right().cells(|r, _| match r.age {
        Some(_) => Cell::text(r.running.map_or("?".into(), |running| running.to_string())),
        None => Cell::dim(""),
    }),
    column("PROBLEMS", 8..=9).right().cells(|r, _| match (r.critical, r.warnings) {
        (0, 0) if r.age.is_none() => Cell::dim(""),
        (0, 0) => Cell::dim("·"),
        (0, w) => Cell::new(format!("!{w}"), Slot::Warn),
        (c, 0) => Cell::new(format!("✗{c}"), Slot::Critical),
        (c, w) => Cell::new(format!("✗{c} !{w}"), Slot::Critical),
    }),
    column("AGE", 3..=4).right().cells(|r, _| match r.health {
        ClusterHealth::Lost | ClusterHealth::Stale => Cell::new(age(r.age), Slot::Critical),
        _ => Cell::dim(age(r.age)),
    }),
    column("MODE", 4..=7).priority(3).cells(|r, _| match (r.production, r.read_only) {
        (true, true) => Cell::new("PROD RO", Slot::Info),
        (true, false) => Cell::new("PROD RW", Slot::Warn),
        (false, true) => Cell::new("RO", Slot::Info),
        (false, false) => Cell::dim("RW"),
    }),
    column("MANAGER", 6..=16).priority(4).cells(|r, _| Cell::node(&*r.manager, Slot::Text)),
    column("TOP PROBLEM", 16..=200)
        .priority(1)
        .cells(|r, _| Cell::new(&*r.worst, health(r.health).2)),
];

const MANAGERS: &[Column<ManagerRow>] = &[
    column("ENDPOINT", 24..=46).cells(|r, _| Cell::text(&*r.endpoint)),
    column("NODE", 5..=16).priority(1).cells(|r, _| Cell::node(&*r.node, Slot::Text)),
    column("STATE", 6..=14).cells(|r, _| Cell::new(r.state, r.slot)),
    column("RTT", 3..=8).priority(2).right().cells(|r, _| Cell::dim(&*r.round_trip)),
    column("TRANSPORT", 14..=40).priority(3).cells(|r, _| {
        let is_safe = r.transport.is_none_or(Transport::is_secure);
        let label = r.transport.map_or(String::new(), |transport| transport.to_string());
        Cell::new(label, if is_safe { Slot::Dim } else { Slot::Warn })
    }),
    column("REASON", 24..=300).cells(|r, _| Cell::new(&*r.note, r.slot)),
];

const PROBLEMS: &[Column<ClusterProblem>] = &[
    column("", 1..=1).cells(|r, _| Cell::new(format::glyph(r.severity), format::slot(r.severity))),
    column("CLUSTER", 6..=20).cells(|r, _| Cell::name(&*r.name, Slot::Title)),
    column("SINCE", 4..=8).priority(1).right().cells(|r, _| Cell::dim(r.since.clone())),
    column("PROBLEM", 20..=300).cells(|r, m| {
        let cell = Cell::text(&*r.message);
        if r.brief.is_empty() {
            return cell;
        }
        cell.with_short_form(|width| {
            format::join_name_and_summary(&r.object, &r.brief, &m.names, width)
        })
    }),
];

const EVENTS: &[Column<ClusterEvent>] = &[
    column("TIME", 8..=12).cells(|r, m| Cell::dim(r.at.format_time_or_date(m.now))),
    column("CLUSTER", 6..=20).cells(|r, _| Cell::name(&*r.name, Slot::Title)),
    column("NAME", 8..=28).cells(|r, _| Cell::name(&*r.object, Slot::Text)),
    column("EVENT", 10..=300).cells(|r, _| {
        let slot = match r.gravity {
            EntryLevel::Quiet => Slot::Dim,
            EntryLevel::Note => Slot::Info,
            EntryLevel::Good => Slot::Text,
            EntryLevel::Bad => Slot::Critical,
        };
        Cell::new(&*r.text, slot)
    }),
];

pub(crate) fn draw(screen: &Clusters, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let clusters = screen.clusters.rows().len() as u16 + 3;
    let managers = screen.managers.rows().len() as u16 + 3;
    let [top, middle, bottom] = Layout::vertical([
        Constraint::Length(clusters.min(area.height / 2).max(4)),
        Constraint::Length(managers.min(area.height / 3).max(4)),
        Constraint::Min(5),
    ])
    .areas(area);
    let cluster_count = screen.clusters.rows().len();
    draw_pane(
        cluster,
        frame,
        top,
        (&screen.clusters, CLUSTERS),
        screen.pane == ClustersPane::Clusters,
        title_with_count(cluster, "Clusters", cluster_count),
        "",
    );
    let selected_name = screen.clusters.current().map_or("", |r| &r.name);
    let title = title_with_count(
        cluster,
        &format!("Managers of {}", crate::widget::text::clean(selected_name)),
        screen.managers.rows().len(),
    );
    draw_pane(
        cluster,
        frame,
        middle,
        (&screen.managers, MANAGERS),
        screen.pane == ClustersPane::Managers,
        title,
        "no known managers yet",
    );
    // Show problems and events side by side if they fit. Otherwise, show the focused one.
    let focus = screen.pane;
    let problems_title = title_with_count(cluster, "All problems", screen.problems.rows().len());
    let mut events_title = title_with_count(cluster, "All events", screen.events.rows().len());
    events_title.extend(paused_badge(cluster, screen.events.rows_since_pause()));
    let all_healthy = screen.clusters.rows().iter().all(|row| row.health == ClusterHealth::Ok);
    let draw_problems = |frame: &mut Frame<'_>, area, title| {
        draw_pane(
            cluster,
            frame,
            area,
            (&screen.problems, PROBLEMS),
            focus == ClustersPane::Problems,
            title,
            if all_healthy {
                "no problems in any cluster"
            } else {
                "no problems in the available data"
            },
        );
    };
    let draw_events = |frame: &mut Frame<'_>, area, title| {
        draw_pane(
            cluster,
            frame,
            area,
            (&screen.events, EVENTS),
            focus == ClustersPane::Events,
            title,
            "no events since skep started",
        );
    };
    if area.width >= 140 {
        let [left, right] =
            Layout::horizontal([Constraint::Percentage(50), Constraint::Percentage(50)])
                .areas(bottom);
        draw_problems(frame, left, problems_title);
        draw_events(frame, right, events_title);
    } else if focus == ClustersPane::Events {
        let mut title = events_title;
        title.push_span(Span::styled("│ Problems ", cluster.style(Slot::Dim)));
        draw_events(frame, bottom, title);
    } else {
        let mut title = problems_title;
        title.push_span(Span::styled("│ Events ", cluster.style(Slot::Dim)));
        draw_problems(frame, bottom, title);
    }
}

fn title_with_count(cluster: &Cluster, name: &str, count: usize) -> Line<'static> {
    Line::from(vec![
        Span::styled(format!(" {name}"), cluster.style(Slot::Title)),
        Span::styled(format!(" {count} "), cluster.style(Slot::Dim)),
    ])
}

fn draw_pane<R: Row>(
    cluster: &Cluster,
    frame: &mut Frame<'_>,
    area: Rect,
    (table, columns): (&Table<R>, &[Column<R>]),
    focused: bool,
    title: Line<'_>,
    empty_message: &'static str,
) {
    let inner = draw_border(cluster, frame, area, title, focused);
    if table.rows().is_empty() {
        let line = Rect {
            x: inner.x + 1,
            height: inner.height.min(1),
            width: inner.width.saturating_sub(1),
            ..inner
        };
        return frame.render_widget(Line::styled(empty_message, cluster.style(Slot::Dim)), line);
    }
    draw_rows_with_staleness(cluster, frame, inner, (table, columns, focused), false, Some);
}
