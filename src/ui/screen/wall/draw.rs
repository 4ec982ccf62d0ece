//! Lays out the wall: the header, the banner and the current page.

use ratatui::{
    Frame,
    buffer::Buffer,
    layout::{Constraint, Layout, Rect},
    style::Modifier,
    text::{Line, Span},
    widgets::Widget,
};
use skep_base::text::format_age;
use skep_config::{Slot, WallPage};
use skep_session::observer::ConnectionState;
use skep_triage::facts::sites::site_tally;

use crate::{
    pane::{nodes_ready, services_healthy, tasks_running},
    screen::{
        Cx,
        tiny::draw_tiny,
        wall::{
            Wall, banner, map, section,
            status::{Assessment, Status},
            tiles::{Grid, Group, Tile},
            usage,
        },
    },
    state::cluster::Cluster,
    widget::text,
};

/// The smallest section of a cluster that shares the board, including its heading.
const MIN_SECTION: (u16, u16) = (76, 5);

/// Draws the current page.
pub(super) fn draw(wall: &Wall, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
    if area.width < 32 || area.height < 9 {
        return draw_tiny(cx.cluster, None, frame, area);
    }
    let (dx, dy) = wall.burn_in_offset(cx.cluster.now());
    let area = Rect::new(area.x + dx, area.y + dy, area.width - 2, area.height - 1);
    let all: Vec<Assessment<'_>> = cx.open_clusters().map(Assessment::new).collect();
    let (page, no) = wall.page;
    let index = all.iter().position(|each| each.cluster.no == no).unwrap_or(0);
    let Some(cluster) = all.get(index).map(|each| each.cluster) else { return };
    let (banner_height, problem_rows) = match (page, area.height) {
        (WallPage::Board, 54..) => (13, 5),
        (WallPage::Board, 32..) => (9, 4),
        (WallPage::Board, 20..) => (5, 3),
        (_, 32..) => (5, 1),
        (WallPage::Board, 11..) => (1, 2),
        _ => (1, 1),
    };
    let heights = [1, banner_height + problem_rows, u16::from(area.height >= 20)];
    let [header, top, _, body] =
        Layout::vertical(heights.map(Constraint::Length).into_iter().chain([Constraint::Fill(1)]))
            .areas(area);
    banner::draw(&all, problem_rows, top, frame.buffer_mut());
    let is_shared = page == WallPage::Board && all.len() > 1;
    let mut title = match page {
        WallPage::Board if is_shared => draw_sections(wall, &all, index, body, frame.buffer_mut()),
        WallPage::Board => {
            section::draw(&all[index], body, frame.buffer_mut());
            String::new()
        }
        WallPage::Usage => {
            usage::draw(cluster, frame, body);
            "  Usage".to_owned()
        }
        WallPage::Map => {
            map::draw(cluster, frame, body);
            "  Map".to_owned()
        }
    };
    if wall.is_paused {
        title += "  held";
    }
    let clock = format!("  {}", cluster.manager_now().format_time_with_zone());
    let right = Line::from(vec![
        Span::styled(title, cluster.style(Slot::Info)),
        Span::styled(clock, cluster.style(Slot::Text).add_modifier(Modifier::BOLD)),
    ]);
    let widths = [Constraint::Fill(1), Constraint::Length(right.width() as u16)];
    let [left, clock] = Layout::horizontal(widths).areas(header);
    frame.render_widget(right, clock);
    if is_shared {
        frame.render_widget(
            Line::styled(format!("{} clusters", all.len()), cluster.style(Slot::Title)),
            left,
        )
    } else {
        draw_heading(wall, &all[index], all.len(), left, frame.buffer_mut())
    }
}

/// Draws a section for each cluster on the page of `all[index]`. If the clusters need several
/// pages, each page also has a tile for every cluster, and the page number is returned.
fn draw_sections(
    wall: &Wall,
    all: &[Assessment<'_>],
    index: usize,
    mut area: Rect,
    buf: &mut Buffer,
) -> String {
    let max_columns = usize::from(area.width / MIN_SECTION.0).max(1);
    let capacity = |area: Rect| max_columns * usize::from(area.height / MIN_SECTION.1).max(1);
    if all.len() > capacity(area) {
        let rows = all.len().div_ceil((area.width / 20).max(1).into());
        let height = rows.min((area.height / 5).max(1).into()) as u16;
        let [strip, rest] = Layout::vertical([height.into(), Constraint::Fill(1)]).areas(area);
        let appearance = &all[index].cluster.settings.appearance;
        let tiles =
            all.iter().map(|each| Tile::new(&each.cluster.settings.name, each.status, vec![]));
        let mut clusters = Group::new("", tiles.collect());
        let mut grid =
            Grid { appearance, area: strip, label_width: 0, columns: 1, is_outdated: false };
        grid.columns = grid.max_columns(&clusters.tiles)[0];
        if clusters.row_count(grid.columns) > height {
            clusters = clusters.folded((grid.columns * height).into());
        }
        grid.draw(&[clusters], 1, buf);
        area = rest;
    }
    let per_page = capacity(area).min(all.len());
    wall.clusters_per_page.set(per_page);
    let rows = per_page.div_ceil(max_columns);
    let spacing = u16::from(usize::from(area.height) >= rows * usize::from(MIN_SECTION.1 + 2));
    let places = Layout::vertical(vec![Constraint::Fill(1); rows]).spacing(spacing).split(area);
    let shown = all.chunks(per_page).nth(index / per_page).unwrap_or_default();
    for (row, place) in shown.chunks(per_page.div_ceil(rows)).zip(places.iter()) {
        let columns = Layout::horizontal(vec![Constraint::Fill(1); row.len()]).spacing(3);
        for (each, place) in row.iter().zip(columns.split(*place).iter()) {
            let [heading, body] = Layout::vertical([1.into(), Constraint::Fill(1)]).areas(*place);
            let is_calm = matches!(each.status, Status::Ok | Status::Converging);
            draw_heading(wall, each, all.len(), heading, buf);
            // One background for the whole heading marks where a section starts.
            let theme = &each.cluster.settings.appearance.theme;
            let fill =
                if is_calm { theme.style(Slot::Header) } else { each.status.level().fill(theme) };
            buf.set_style(heading, fill);
            section::draw(each, body, buf);
        }
    }
    match all.len().div_ceil(per_page) {
        1 => String::new(),
        pages => format!("  page {}/{pages}", index / per_page + 1),
    }
}

/// Returns the name of a cluster, which is its manager's if the cluster is unnamed and alone.
pub(super) fn cluster_name(cluster: &Cluster, open_clusters: usize) -> String {
    let manager = cluster.model.names.node(&cluster.model.live().info().manager);
    let is_named = open_clusters > 1 || cluster.settings.has_custom_name || manager.is_empty();
    text::clean(if is_named { &cluster.settings.name } else { manager }).into_owned()
}

/// Draws a cluster's name, the state of its data and, if they fit, its counts.
fn draw_heading(
    wall: &Wall,
    assessment: &Assessment<'_>,
    open_clusters: usize,
    area: Rect,
    buf: &mut Buffer,
) {
    let cluster = assessment.cluster;
    let store = cluster.model.live();
    let observer = cluster.observer();
    let age = format_age(observer.data_age());
    let (state, slot) = match &cluster.connection().state {
        ConnectionState::Lost { retry_at, .. } => match cluster.now().age(*retry_at).as_secs() {
            0 => ("✗ lost, retrying".to_owned(), Slot::Critical),
            wait => (format!("✗ lost, retry in {wait}s"), Slot::Critical),
        },
        ConnectionState::Connecting { .. } => ("◌ connecting".to_owned(), Slot::Busy),
        _ if !cluster.is_live() => ("◍ silent".to_owned(), Slot::Warn),
        _ if store.unavailable().has_read_errors() || observer.unresponsive_list().is_some() => {
            ("◍ partial data".to_owned(), Slot::Warn)
        }
        _ => (format!("{} live", if wall.heartbeat { "●" } else { "○" }), Slot::Ok),
    };
    let name = cluster_name(cluster, open_clusters);
    let line = Line::from(vec![
        Span::styled(
            cluster.model.names.title(&name, (area.width * 2 / 3).into()),
            cluster.style(Slot::Title),
        ),
        Span::styled(format!("  {state}"), cluster.style(slot)),
    ]);
    let free = usize::from(area.width).saturating_sub(line.width() + 2);
    line.render(area, buf);
    if cluster.connection().last_update.is_none() {
        return;
    }
    let when = if observer.is_stale() { format!("{age} ago: ") } else { String::new() };
    let sites = site_tally(store, cluster.manager_now())
        .ratio()
        .map(|ratio| format!("sites {ratio}  "))
        .unwrap_or_default();
    let nodes = nodes_ready(store);
    let services = services_healthy(cluster, store);
    let start = format!("{when}{sites}");
    let counts = format!("{start}nodes {nodes}  services {services}");
    let variants = [
        format!("{counts}  tasks {}", tasks_running(store)),
        counts,
        start.replace(": ", " ").trim_end().to_owned(),
    ];
    if let Some(counts) = variants.into_iter().find(|counts| text::width(counts) <= free) {
        let counts = Span::styled(counts, cluster.style(Slot::Text));
        Line::from(counts).right_aligned().render(area, buf);
    }
}

pub(super) fn draw_lines(buf: &mut Buffer, area: Rect, lines: Vec<Line<'_>>) {
    for (line, row) in lines.into_iter().zip(area.rows()) {
        line.render(row, buf);
    }
}
