//! The wall's services, nodes, and clusters pages. Items are drawn as large tiles where they fit,
//! and as plain lines otherwise.

use std::collections::HashMap;

use ratatui::{
    Frame,
    layout::Rect,
    style::Modifier,
    text::{Line, Span},
};

use crate::{
    cluster::{Node, Service, ServiceId, StatePart},
    config::Slot,
    text::bar,
    ui::{
        app::cluster::Cluster,
        chrome::{nodes_ready, services_converged, tasks_running, unavailable_message},
        screen::{
            nodes,
            problems::format,
            services,
            wall::{
                draw::{draw_lines, pad},
                tiles::{Tile, TileLayout},
            },
        },
        widget::{big_text, caption, text},
    },
    watcher::ConnectionState,
};

/// Maximum number of large tiles on a page.
const MAX_TILES: usize = 40;
/// Maximum width of the name below a tile's number.
const MAX_TILE_NAME_WIDTH: usize = 22;

/// Draws `cells` in as many columns as fit. On overflow, the last cell shows how many are omitted.
fn draw_grid(
    cluster: &Cluster,
    frame: &mut Frame<'_>,
    area: Rect,
    width: u16,
    cells: Vec<Line<'static>>,
    overflow_suffix: &str,
) {
    let columns = (area.width / width).max(1);
    // Double-space short lists.
    let step = if cells.len() * 2 <= area.height as usize { 2 } else { 1 };
    let capacity = (columns * area.height / step) as usize;
    let total = cells.len();
    let shown = if total > capacity { capacity.saturating_sub(1) } else { total };
    let overflow = (shown < total).then(|| {
        Line::styled(
            format!("and {} more{overflow_suffix}", total - shown),
            cluster.style(Slot::Dim),
        )
    });
    for (index, line) in cells.into_iter().take(shown).chain(overflow).enumerate() {
        let (column, row) = (index as u16 / area.height, index as u16 % area.height * step);
        let cell = area.width / columns;
        let rect = Rect {
            x: area.x + column * cell,
            y: area.y + row,
            width: cell.saturating_sub(2),
            height: 1,
        };
        frame.render_widget(line, rect);
    }
}

/// Draws all tiles if they fit, and otherwise as many of the first `unhealthy` tiles as fit.
///
/// Returns the number of tiles drawn and the area that remains for plain lines.
fn draw_large_tiles(
    cluster: &Cluster,
    frame: &mut Frame<'_>,
    area: Rect,
    tiles: &[Tile],
    (unhealthy, total): (usize, usize),
) -> (usize, Rect) {
    let upper = Rect { height: area.height / 2, ..area };
    let lower = Rect { y: upper.bottom() + 1, height: area.height - upper.height - 1, ..area };
    // When space is short, only unhealthy items get a tile.
    let some = (1..=unhealthy.min(tiles.len())).rev().map(|count| (count, upper, lower));
    let all = (tiles.len() == total).then_some((total, area, Rect { height: 0, ..area }));
    for (count, place, rest) in all.into_iter().chain(some) {
        let layout = TileLayout::with_large_captions(cluster, &tiles[..count], place)
            .unwrap_or_else(|| TileLayout::with_small_captions(&tiles[..count], place));
        if layout.is_large() {
            layout.draw(cluster, frame);
            return (count, rest);
        }
    }
    (0, area)
}

/// Draws a centered message that explains why the page is empty.
fn draw_empty(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect, reason: String) {
    let line = Line::styled(reason, cluster.style(Slot::Warn)).centered();
    let rect = Rect { y: area.y + area.height / 2, height: area.height.min(1), ..area };
    frame.render_widget(line, rect);
}

/// Draws the services page, worst first.
pub(in crate::ui) fn draw_services(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let model = &cluster.model;
    let unknown = unavailable_message(cluster, StatePart::Services)
        .filter(|_| model.store().services().len() == 0);
    if let Some(unknown) = unknown {
        return draw_empty(cluster, frame, area, unknown);
    }
    let mut sorted: Vec<(services::Health, &Service)> =
        model.store().services().map(|s| (services::health(s, model), s)).collect();
    sorted.sort_by(|a, b| {
        a.0.cmp(&b.0).then_with(|| crate::ui::table::order::natural_cmp(&a.1.name, &b.1.name))
    });
    let counts = |service: &Service| {
        let missing = model.store().service_progress(service);
        let (current, total) = services::healthy_counts(&missing);
        (current, total, services::meaning(&missing, model.now))
    };
    // Shorten long names by removing the parts that they have in common.
    let shortened_names = |name_width: usize| -> HashMap<ServiceId, String> {
        let ids = sorted.iter().map(|(_, service)| service.id.clone());
        let clean: Vec<_> = sorted.iter().map(|(_, service)| text::clean(&service.name)).collect();
        let clean: Vec<&str> = clean.iter().map(|name| &**name).collect();
        ids.zip(text::shorten_names(&clean, name_width)).collect()
    };
    let names = shortened_names(MAX_TILE_NAME_WIDTH - 2);
    let tile = |(health, service): &(services::Health, &Service)| {
        let (current, total, idle_label) = counts(service);
        let (glyph, slot) = health.glyph_and_color();
        let name = &names[&service.id];
        let mut lines = vec![Line::styled(format!("{glyph} {name}"), cluster.style(health.slot()))];
        if *health != services::Health::Healthy {
            let update = services::update(service);
            lines.push(Line::styled(update.text.into_owned(), cluster.style(update.slot)));
        } else if let Some(idle_label) = idle_label {
            lines.push(Line::styled(idle_label, cluster.style(Slot::Dim)));
        }
        Tile {
            value: format!("{current}/{total}"),
            slot,
            caption: text::clean(&service.name).into_owned(),
            lines,
        }
    };
    let unhealthy =
        sorted.iter().filter(|(health, _)| *health != services::Health::Healthy).count();
    let tiles: Vec<Tile> = sorted.iter().take(MAX_TILES).map(tile).collect();
    let (tile_count, area) =
        draw_large_tiles(cluster, frame, area, &tiles, (unhealthy, sorted.len()));
    let max_visible = tile_count + (area.width / 40).max(1) as usize * area.height as usize + 1;
    let rest_are_healthy =
        sorted.iter().skip(max_visible).all(|(health, _)| *health == services::Health::Healthy);
    let overflow_suffix =
        if sorted.len() > max_visible && rest_are_healthy { ", all healthy" } else { "" };
    let name_width = available_name_width(area, sorted.len() - tile_count);
    let names = shortened_names(name_width);
    let cells = sorted.into_iter().skip(tile_count).map(|(health, service)| {
        let (current, total, idle_label) = counts(service);
        let (glyph, slot) = health.glyph_and_color();
        let mut spans = vec![
            Span::styled(format!("{glyph} "), cluster.style(slot)),
            Span::styled(pad(&names[&service.id], name_width), cluster.style(health.slot())),
        ];
        match idle_label.filter(|_| health == services::Health::Healthy) {
            Some(idle_label) => {
                spans.push(Span::styled(format!("     {idle_label}"), cluster.style(slot)))
            }
            None => spans.extend([
                Span::styled(format!(" {current:>3}/{total:<3} "), cluster.style(slot)),
                Span::styled(bar(current, total, 4), cluster.style(slot)),
            ]),
        }
        Line::from(spans)
    });
    draw_grid(cluster, frame, area, name_width as u16 + 16, cells.collect(), overflow_suffix);
}

/// Returns the width available for each name when `count` services are drawn as lines.
fn available_name_width(area: Rect, count: usize) -> usize {
    let columns = count.div_ceil(area.height.max(1).into()).max(1);
    let column_width = area.width as usize / columns.min((area.width / 40).max(1).into());
    column_width.saturating_sub(16).clamp(24, 64)
}

/// Draws the nodes page, unhealthy nodes first.
pub(in crate::ui) fn draw_nodes(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let store = cluster.model.store();
    if let Some(unknown) = unavailable_message(cluster, StatePart::Nodes) {
        return draw_empty(cluster, frame, area, unknown);
    }
    let is_healthy = |n: &Node| nodes::state_color(n) == Slot::Text;
    let mut sorted: Vec<_> = store.nodes().collect();
    sorted.sort_by(|a, b| {
        let by_name = || crate::ui::table::order::natural_cmp(&a.hostname, &b.hostname);
        is_healthy(a).cmp(&is_healthy(b)).then_with(by_name)
    });
    let state = |node: &Node| {
        let is_ready = node.state == crate::cluster::NodeState::Ready;
        if is_ready {
            node.availability.as_str().to_owned()
        } else {
            node.state.as_str().to_owned()
        }
    };
    let gauges = |node: &Node| {
        let tally = store.node_tally(&node.id);
        let gauge = |current, total| {
            Span::styled(bar(current, total, 4), cluster.style(nodes::usage_color(current, total)))
        };
        [gauge(tally.nano_cpus, node.nano_cpus), gauge(tally.memory, node.memory)]
    };
    let running = |node: &Node| match store.tasks_unavailable() || !store.tasks_known() {
        true => "?".to_owned(),
        false => store.node_tally(&node.id).running.to_string(),
    };
    let tile = |node: &&Node| {
        let slot = nodes::state_color(node);
        let glyph = nodes::glyph(node);
        let name = text::clean(&node.hostname).into_owned();
        let [cpu, memory] = gauges(node);
        let dim = cluster.style(Slot::Dim);
        let lines = vec![
            Line::from(vec![
                Span::styled(format!("{} ", glyph.text), cluster.style(glyph.slot)),
                Span::styled(
                    text::truncate(&name, MAX_TILE_NAME_WIDTH).into_owned(),
                    cluster.style(slot),
                ),
                Span::styled(format!(" {}", state(node)), cluster.style(slot)),
            ]),
            Line::from(vec![Span::styled("cpu ", dim), cpu, Span::styled(" memory ", dim), memory]),
        ];
        let slot = if slot == Slot::Text { Slot::Dim } else { slot };
        Tile { value: running(node), slot, caption: name, lines }
    };
    let unhealthy = sorted.iter().filter(|n| !is_healthy(n)).count();
    let tiles: Vec<Tile> = sorted.iter().take(MAX_TILES).map(tile).collect();
    let (tile_count, area) =
        draw_large_tiles(cluster, frame, area, &tiles, (unhealthy, sorted.len()));
    let cells = sorted.into_iter().skip(tile_count).map(|node| {
        let glyph = nodes::glyph(node);
        let name = text::clean(&node.hostname).into_owned();
        let [cpu, memory] = gauges(node);
        let running = running(node);
        Line::from(vec![
            Span::styled(format!("{} ", glyph.text), cluster.style(glyph.slot)),
            Span::styled(pad(&name, 18), cluster.style(nodes::state_color(node))),
            Span::styled(
                format!(" {}", pad(&state(node), 8)),
                cluster.style(nodes::state_color(node)),
            ),
            Span::styled(format!(" {running:>4} tasks "), cluster.style(Slot::Dim)),
            cpu,
            Span::raw(" "),
            memory,
        ])
    });
    draw_grid(cluster, frame, area, 54, cells.collect(), "");
}

/// Draws one block per cluster, worst first.
pub(in crate::ui) fn draw_clusters(mut open: Vec<&Cluster>, frame: &mut Frame<'_>, area: Rect) {
    open.sort_by_cached_key(|cluster| cluster.watcher().health());
    let height = (area.height / open.len().max(1) as u16).clamp(1, 11);
    for (index, cluster) in open.iter().enumerate() {
        let y = area.y + index as u16 * height;
        let rect = Rect { y, height, ..area }.intersection(area);
        if y + 1 >= area.bottom() && index + 1 < open.len() {
            let overflow = format!("and {} more", open.len() - index);
            return frame.render_widget(Line::styled(overflow, cluster.style(Slot::Dim)), rect);
        }
        draw_cluster(cluster, frame, rect);
    }
}

fn draw_cluster(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let store = cluster.model.store();
    let worst = cluster.active_problems().next();
    let (glyph, slot, status) = match (&cluster.connection().state, worst) {
        (ConnectionState::Lost { .. }, _) => (
            "✗",
            Slot::Banner,
            format!("lost: {}", cluster.watcher().disconnect_reason().unwrap_or_default()),
        ),
        (ConnectionState::Connecting { .. }, _) => ("◌", Slot::Busy, "connecting".to_owned()),
        _ if !cluster.is_live() => (
            "◍",
            Slot::Warn,
            format!("silent for {}", text::format_age(cluster.watcher().data_age())),
        ),
        (_, Some(p)) => (format::glyph(p.severity), format::slot(p.severity), p.message.clone()),
        _ => match store.unavailable().essential_summary() {
            Some(unknown) => ("?", Slot::Warn, unknown),
            None => ("●", Slot::Ok, "healthy".to_owned()),
        },
    };
    let name = text::clean(&cluster.settings.name).into_owned();
    let counts = format!(
        "nodes {}   services {}   tasks {}",
        nodes_ready(store),
        services_converged(store),
        tasks_running(store),
    );
    let bold = cluster.style(slot).add_modifier(Modifier::BOLD);
    let status = text::clean(&status).into_owned();
    let ascii = cluster.settings.appearance.ascii;
    let banner_height =
        if area.height > big_text::NAME_HEIGHT + 2 && !ascii && big_text::can_render_name(&name) {
            let wide = big_text::fits_at_full_width(&name, area.width);
            big_text::name(
                &name,
                wide,
                Rect { height: big_text::NAME_HEIGHT, ..area },
                frame.buffer_mut(),
                bold,
            );
            big_text::NAME_HEIGHT
        } else {
            0
        };
    let padded_name = if banner_height > 0 { String::new() } else { pad(&name, 26) };
    let summary = if area.height == 1 && slot != Slot::Ok {
        let name_width = (area.width as usize).saturating_sub(text::width(&padded_name) + 2);
        Span::styled(text::truncate(&status, name_width).into_owned(), cluster.style(slot))
    } else if cluster.is_live() {
        Span::styled(counts, cluster.style(Slot::Text))
    } else {
        Span::default()
    };
    let lines = vec![
        Line::from(vec![
            Span::styled(format!("{glyph} "), cluster.style(slot)),
            Span::styled(padded_name, bold),
            summary,
        ]),
        Line::styled(
            format!("  {}", text::truncate(&status, (area.width as usize).saturating_sub(2))),
            cluster.style(slot),
        ),
    ];
    let area = Rect { y: area.y + banner_height, height: area.height - banner_height, ..area };
    let max_lines = usize::from(banner_height > 0 && area.height >= caption::MIN_HEIGHT + 2);
    let Some(line) = caption::wrap_clauses(&status, area.width, max_lines).pop() else {
        return draw_lines(frame, area, lines);
    };
    caption::draw(&line, caption::MIN_SCALE, area, frame.buffer_mut(), cluster.style(slot));
    let (y, height) = (area.y + caption::MIN_HEIGHT, area.height - caption::MIN_HEIGHT);
    draw_lines(frame, Rect { y, height, ..area }, lines);
}
