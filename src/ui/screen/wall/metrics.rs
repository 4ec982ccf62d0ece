//! The wall's metrics page: large labeled numbers and their trends.

use ratatui::{
    Frame,
    layout::{Constraint, Layout, Rect},
    style::Modifier,
    text::{Line, Span},
};

use crate::{
    config::Slot,
    triage::Severity,
    ui::{
        app::{cluster::Cluster, trend},
        screen::problems::format,
        widget::{big_text, sparkline},
    },
};

/// A large number and the caption lines below it.
pub(in crate::ui) struct Tile {
    pub value: String,
    pub slot: Slot,
    pub lines: Vec<Line<'static>>,
}

/// Returns the column count that makes the tiles largest, and the resulting scale. A scale of 0
/// means normal text size.
fn best_layout(tiles: &[Tile], area: Rect) -> (u16, u16) {
    let widest = tiles.iter().map(|t| &*t.value).max_by_key(|f| f.chars().count()).unwrap_or("");
    let lines = max_caption_lines(tiles);
    let caption_width =
        tiles.iter().flat_map(|t| &t.lines).map(Line::width).max().unwrap_or(0) as u16;
    let count = tiles.len().max(1) as u16;
    let scale = |columns: u16| {
        let (width, height) = (area.width / columns, area.height / count.div_ceil(columns));
        if width <= caption_width {
            return 0;
        }
        big_text::scale(widest, width.saturating_sub(2), height.saturating_sub(lines + 1))
    };
    // Among layouts with the same scale, prefer the one with the fewest empty cells.
    let empty = |columns: u16| count.div_ceil(columns) * columns - count;
    let columns = (1..=count.min(area.width))
        .max_by_key(|columns| (scale(*columns), std::cmp::Reverse(empty(*columns)), *columns))
        .unwrap_or(1);
    (columns, scale(columns))
}

fn max_caption_lines(tiles: &[Tile]) -> u16 {
    tiles.iter().map(|tile| tile.lines.len() as u16).max().unwrap_or(0)
}

/// Returns true if the tiles fit in `area` at larger than normal text size.
pub(in crate::ui) fn tiles_fit(tiles: &[Tile], area: Rect) -> bool {
    best_layout(tiles, area).1 > 0
}

/// Draws the tiles in an evenly spaced grid.
pub(in crate::ui) fn tiles(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect, tiles: &[Tile]) {
    let (columns, scale) = best_layout(tiles, area);
    let rows = (tiles.len() as u16).div_ceil(columns).max(1);
    let (width, height) = (area.width / columns, area.height / rows);
    for (index, tile) in tiles.iter().enumerate() {
        let (column, row) = (index as u16 % columns, index as u16 / columns);
        let rect = Rect { x: area.x + column * width, y: area.y + row * height, width, height };
        draw_tile(cluster, frame, rect, tile, scale, max_caption_lines(tiles));
    }
}

/// Draws one tile. Every tile reserves `lines` caption rows so that the numbers line up.
fn draw_tile(
    cluster: &Cluster,
    frame: &mut Frame<'_>,
    area: Rect,
    tile: &Tile,
    scale: u16,
    lines: u16,
) {
    let (width, height) = big_text::size(&tile.value, scale);
    let gap = u16::from(scale > 0 && area.height > height + lines + 1);
    let total_height = height + gap + lines;
    let x = area.x + area.width.saturating_sub(width) / 2;
    let mut y = area.y + area.height.saturating_sub(total_height) / 2;
    let style = cluster.style(tile.slot).add_modifier(Modifier::BOLD);
    let rect = Rect { x, y, width, height }.intersection(area);
    big_text::draw(&tile.value, scale, rect, frame.buffer_mut(), style);
    y += height + gap;
    for line in &tile.lines {
        let width = (line.width() as u16).min(area.width.saturating_sub(1));
        let x = area.x + (area.width - width) / 2;
        let rect = Rect { x, y, width, height: 1 }.intersection(area);
        frame.render_widget(line, rect);
        y += 1;
    }
}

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
    let charts = if area.height >= 18 { 4 } else { 0 };
    let [upper, lower] =
        Layout::vertical([Constraint::Min(6), Constraint::Length(charts)]).areas(area);
    let metrics = metrics.map(|(label, value, slot)| {
        let line = Line::styled(label, cluster.style(Slot::Dim));
        Tile { value, slot, lines: vec![line] }
    });
    tiles(cluster, frame, upper, &metrics);
    if charts > 0 {
        draw_trends(cluster, frame, lower);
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
