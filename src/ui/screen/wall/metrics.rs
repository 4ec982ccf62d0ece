//! The wall's metrics page: large labeled numbers and their trends.

use ratatui::{
    Frame,
    layout::{Constraint, Layout, Rect},
    text::{Line, Span},
};

use crate::{
    config::Slot,
    triage::Severity,
    ui::{
        app::{cluster::Cluster, trend},
        screen::{
            problems::format,
            wall::tiles::{Tile, TileLayout},
        },
        widget::sparkline,
    },
};

/// Draws the node, service, task, and problem counts, and the trend charts if they fit.
pub(in crate::ui) fn draw(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let store = cluster.model.store();
    let health = store.health();
    let problem_count = cluster.active_problems().count();
    let critical = cluster.active_problems().any(|p| p.severity == Severity::Critical);
    let slot = |ok, problem_color: fn(&Cluster) -> Slot| {
        if ok { Slot::Text } else { problem_color(cluster) }
    };
    let nodes = store.nodes().len();
    let metrics = [
        (
            "nodes ready",
            if store.nodes_known() {
                format!("{}/{nodes}", format_count(health.ready))
            } else {
                "?".into()
            },
            slot(health.ready == nodes, format::node_count_color),
        ),
        (
            "services converged",
            if store.services_known() {
                format!(
                    "{}/{}",
                    format_count(health.converged),
                    format_count(store.services().len())
                )
            } else {
                "?".into()
            },
            slot(health.converged == store.services().len(), format::service_count_color),
        ),
        (
            "tasks running",
            store.running().map_or("?".into(), |running| format_count(running as usize)),
            slot(health.missing == 0, format::service_count_color),
        ),
        (
            "problems",
            format_count(problem_count),
            match (problem_count, critical) {
                (0, _) => Slot::Ok,
                (_, false) => Slot::Warn,
                _ => Slot::Critical,
            },
        ),
    ];
    let tiles = metrics.map(|(label, value, slot)| {
        let caption = label.split(' ').next().unwrap_or(label).to_owned();
        Tile { value, slot, caption, lines: vec![Line::styled(label, cluster.style(Slot::Dim))] }
    });
    let split = |charts: u16| -> [Rect; 2] {
        Layout::vertical([Constraint::Min(6), Constraint::Length(charts)]).areas(area)
    };
    let large = |charts: u16| {
        Some((TileLayout::with_large_captions(cluster, &tiles, split(charts)[0])?, charts))
    };
    let charts = if area.height >= 18 { 4 } else { 0 };
    // Large captions matter more than the charts, which can't be read from a distance anyway.
    let (layout, charts) = large(charts)
        .or_else(|| large(0))
        .unwrap_or_else(|| (TileLayout::with_small_captions(&tiles, split(charts)[0]), charts));
    layout.draw(cluster, frame);
    if charts > 0 {
        draw_trends(cluster, frame, split(charts)[1]);
    }
}

/// Formats a count, abbreviating values of 10,000 or more as thousands.
fn format_count(n: usize) -> String {
    if n < 10_000 { n.to_string() } else { format!("{}k", n / 1_000) }
}

fn draw_trends(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let failed =
        trend::failures(cluster.model.store().journal(), cluster.model.now, trend::MINUTES);
    let sum: u64 = failed.iter().sum();
    let running = cluster.trend.running();
    let lines = [
        ("failures, last hour", failed, sum, if sum > 0 { Slot::Warn } else { Slot::Dim }),
        ("running", running, cluster.model.store().health().running, Slot::Dim),
    ];
    for (index, (label, values, current, slot)) in lines.into_iter().enumerate() {
        let cells = (area.width as usize).saturating_sub(32).min(values.len() * 2);
        let mut line = Line::styled(format!("{label:>20}  "), cluster.style(Slot::Dim));
        let values = stretch(&values, cells);
        line.extend(sparkline::spans(
            &values,
            cells,
            cluster.style(slot),
            cluster.style(Slot::Border),
        ));
        line.push_span(Span::styled(format!("  {current}"), cluster.style(Slot::Text)));
        let y = area.y + 1 + index as u16;
        if y < area.bottom() {
            frame.render_widget(line, Rect { y, height: 1, ..area });
        }
    }
}

/// Repeats each value so that the series fills up to `cells` cells.
fn stretch(values: &[u64], cells: usize) -> Vec<u64> {
    let repeat_count = (cells / values.len().max(1)).max(1);
    values.iter().flat_map(|value| std::iter::repeat_n(*value, repeat_count)).collect()
}
