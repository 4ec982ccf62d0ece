//! Draws the wall's header, footer, and current page, to be readable from several meters away.

use std::cmp::Reverse;

use ratatui::{
    Frame,
    layout::Rect,
    style::Modifier,
    text::{Line, Span},
};

use crate::{
    cluster::Timestamp,
    config::Slot,
    triage::Severity,
    ui::{
        app::cluster::Cluster,
        chrome::{draw_tiny, nodes_ready, services_converged, tasks_running},
        screen::{
            Cx,
            problems::format,
            wall::{Wall, WallPage, failures, findings, lists, map, metrics, usage},
        },
        widget::{big_text, caption, text},
    },
    watcher::ConnectionState,
};

/// Maximum number of pages shown as dots. Beyond this, the footer shows a page number instead.
const MAX_PAGE_DOTS: usize = 15;
/// The rows that the LOST page reserves for normal text and the footer.
const LOST_DETAIL_ROWS: u16 = 8;

/// Returns the wall's area, shifted slightly to prevent burn-in, or `None` if it is too small.
fn rect(wall: &Wall, now: Timestamp, area: Rect) -> Option<Rect> {
    let (dx, dy) = wall.burn_in_offset(now);
    let area = Rect {
        x: area.x + dx.min(area.width),
        y: area.y + dy.min(area.height),
        width: area.width.saturating_sub(2),
        height: area.height.saturating_sub(1),
    };
    (area.width >= 20 && area.height >= 6).then_some(area)
}

/// Draws the current page.
pub(in crate::ui) fn draw(wall: &Wall, cx: Cx<'_>, frame: &mut Frame<'_>, area: Rect) {
    let Some(area) = rect(wall, cx.cluster.now(), area) else {
        return draw_tiny(cx.cluster, None, frame, area);
    };
    let page = wall.page;
    let cluster = match page {
        WallPage::Clusters => cx.cluster,
        WallPage::Disconnected(no)
        | WallPage::Metrics(no)
        | WallPage::Problems(no)
        | WallPage::Services(no)
        | WallPage::Nodes(no)
        | WallPage::Map(no)
        | WallPage::Usage(no)
        | WallPage::Failures(no) => {
            cx.open_clusters().find(|open| open.no == no).unwrap_or(cx.cluster)
        }
    };
    if matches!(page, WallPage::Disconnected(_)) {
        return draw_disconnected(wall, cx, cluster, frame, area);
    }
    draw_header(wall, cx, cluster, frame, Rect { height: 1, ..area });
    let footer = Rect { y: area.bottom() - 1, height: 1, ..area };
    draw_footer(wall, cx, cluster, frame, footer);
    let body = Rect { y: area.y + 2, height: area.height.saturating_sub(4), ..area };
    match page {
        WallPage::Clusters => lists::draw_clusters(cx.open_clusters().collect(), frame, body),
        WallPage::Metrics(_) => metrics::draw(cluster, frame, body),
        WallPage::Problems(_) => findings::draw(cluster, frame, body),
        WallPage::Services(_) => lists::draw_services(cluster, frame, body),
        WallPage::Nodes(_) => lists::draw_nodes(cluster, frame, body),
        WallPage::Map(_) => map::draw(cluster, frame, body),
        WallPage::Usage(_) => usage::draw(cluster, frame, body),
        WallPage::Failures(_) => failures::draw(cluster, frame, body),
        WallPage::Disconnected(_) => {}
    }
}

/// Draws the header: the heartbeat, data status, cluster name, page title, and clock.
fn draw_header(wall: &Wall, cx: Cx<'_>, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let has_several_clusters = cx.open_clusters().count() > 1;
    let name = match wall.page {
        WallPage::Clusters => "all clusters".to_owned(),
        _ if has_several_clusters || cluster.settings.has_custom_name => {
            text::clean(&cluster.settings.name).into_owned()
        }
        _ => text::clean(&cluster.model.store().info().manager).into_owned(),
    };
    let title = match wall.page {
        WallPage::Clusters => "Clusters",
        WallPage::Disconnected(_) => "Lost",
        WallPage::Metrics(_) => "Swarm",
        WallPage::Problems(_) => "Problems",
        WallPage::Services(_) => "Services",
        WallPage::Nodes(_) => "Nodes: tasks running",
        WallPage::Map(_) => "Map",
        WallPage::Usage(_) => "Usage by service",
        WallPage::Failures(_) => "Failures, last hour",
    };
    let silent = cluster.watcher().unresponsive_list();
    let has_gaps = cluster.model.live().unavailable().has_read_errors();
    let (heartbeat, slot) = match (cluster.is_live() && !has_gaps, wall.heartbeat) {
        (true, true) => ("●", Slot::Ok),
        (true, false) => ("○", Slot::Ok),
        (false, _) => ("◍", Slot::Warn),
    };
    let state = match (cluster.is_live(), silent) {
        (true, None) if has_gaps => " partial data".to_owned(),
        (true, None) => " live".to_owned(),
        (true, Some((list, age))) => format!(" {list} silent for {}", text::format_age(age)),
        (false, _) => format!(" silent for {}", text::format_age(cluster.watcher().data_age())),
    };
    let mut spans = vec![
        Span::styled(heartbeat, cluster.style(slot)),
        Span::styled(state, cluster.style(slot)),
        Span::raw("   "),
        Span::styled(name, cluster.style(Slot::Title)),
        Span::styled(format!("   {title}"), cluster.style(Slot::Text)),
    ];
    if wall.is_paused {
        spans.push(Span::styled("   paused", cluster.style(Slot::Info)));
    }
    frame.render_widget(Line::from(spans), area);
    let clock = format!(" {}", clock(cluster));
    let width = text::width(&clock) as u16;
    let place =
        Rect { x: area.right().saturating_sub(width), width: width.min(area.width), ..area };
    let bold = cluster.style(Slot::Text).add_modifier(Modifier::BOLD);
    frame.render_widget(Line::styled(clock, bold), place);
}

fn clock(cluster: &Cluster) -> String {
    cluster.manager_now().format_time()
}

/// Draws the footer: the page indicator, and the worst problem so that it is always visible.
fn draw_footer(wall: &Wall, cx: Cx<'_>, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let pages = Wall::pages(cx.open_clusters());
    let dot = |page: &WallPage| match *page == wall.page {
        true => Span::styled("● ", cluster.style(Slot::Info)),
        false => Span::styled("· ", cluster.style(Slot::Border)),
    };
    let mut line: Line<'_> = if pages.len() <= MAX_PAGE_DOTS {
        pages.iter().map(dot).collect()
    } else {
        let index = pages.iter().position(|page| *page == wall.page).unwrap_or(0);
        Span::styled(format!("{}/{} ", index + 1, pages.len()), cluster.style(Slot::Dim)).into()
    };
    let available = (area.width as usize).saturating_sub(line.width() + 4);
    if let Some((severity, message)) =
        other_disconnects(wall, cx).or_else(|| worst_problem(wall, cx, available))
    {
        let message = format!(
            " {} {}",
            format::glyph(severity),
            text::truncate(&text::clean(&message), available)
        );
        line.push_span(Span::styled(message, cluster.style(format::slot(severity))));
    }
    frame.render_widget(line, area);
}

/// Returns a message about disconnected clusters, excluding the one on the current page.
fn other_disconnects(wall: &Wall, cx: Cx<'_>) -> Option<(Severity, String)> {
    let others =
        cx.open_clusters().filter(|cluster| wall.page != WallPage::Disconnected(cluster.no));
    let disconnected: Vec<_> = others
        .filter_map(|cluster| {
            Some((&*cluster.settings.name, cluster.watcher().disconnect_reason()?))
        })
        .collect();
    let message = match disconnected.as_slice() {
        [] => return None,
        [(name, reason)] => format!("{name} is offline: {reason}"),
        all => {
            let names: Vec<&str> = all.iter().map(|(name, _)| *name).collect();
            let more = if matches!(wall.page, WallPage::Disconnected(_)) { " more" } else { "" };
            format!("{}{more} clusters are offline: {}", all.len(), names.join(", "))
        }
    };
    Some((Severity::Critical, message))
}

/// Returns the worst problem across all clusters, unless the current page already shows it.
fn worst_problem(wall: &Wall, cx: Cx<'_>, available: usize) -> Option<(Severity, String)> {
    let (cluster, problem) = cx
        .open_clusters()
        .filter_map(|b| Some((b, b.active_problems().next()?)))
        .min_by_key(|(cluster, p)| (Reverse(p.severity), !p.is_new(cluster.model.now), p.urgency()))
        .filter(|(cluster, _)| wall.page != WallPage::Problems(cluster.no))?;
    let mut message = format::new_prefix(problem, cluster.model.now).to_owned();
    if cx.open_clusters().count() > 1 {
        message += &format!("{}: ", cluster.settings.name);
    }
    message += &format::fit_message(problem, available.saturating_sub(text::width(&message)));
    Some((problem.severity, message))
}

/// Draws a prominent full-screen notice for a cluster that is not connected.
fn draw_disconnected(
    wall: &Wall,
    cx: Cx<'_>,
    cluster: &Cluster,
    frame: &mut Frame<'_>,
    area: Rect,
) {
    let (style, reason, retry_label) = match &cluster.connection().state {
        ConnectionState::Lost { reason, retry_at: next, .. } => {
            let reason = cluster.watcher().disconnect_reason().unwrap_or(reason.into());
            let wait = cluster.now().nanos_until(*next).max(0) as u64 / 1_000_000_000;
            let retry_label =
                if wait == 0 { "retrying".into() } else { format!("retry in {wait}s") };
            (cluster.style(Slot::Banner), text::clean(&reason).into_owned(), retry_label)
        }
        ConnectionState::Connecting { endpoint } | ConnectionState::Live { endpoint } => {
            let message = format!("connecting to {}", text::clean(endpoint));
            (cluster.style(Slot::Text), message, String::new())
        }
    };
    let full_area = frame.area();
    frame.buffer_mut().set_style(full_area, style);
    let mut y = area.y + area.height / 12;
    if let ConnectionState::Lost { endpoint, .. } = &cluster.connection().state {
        let scale = big_text::scale("LOST", area.width, area.height / 3);
        let (width, height) = big_text::size("LOST", scale);
        let place = Rect {
            x: area.x + area.width.saturating_sub(width) / 2,
            y,
            width,
            height: height.min(area.height),
        };
        big_text::draw("LOST", scale, place, frame.buffer_mut(), style);
        y += height + 1;
        let rows = area.bottom().saturating_sub(y + LOST_DETAIL_ROWS);
        let max_lines =
            if cluster.settings.appearance.ascii { 0 } else { rows / caption::MIN_HEIGHT };
        // The endpoint would use up the room for the cause, and is shown below anyway.
        let cause = reason.strip_prefix(&format!("{endpoint}: ")).unwrap_or(&reason);
        for line in caption::wrap_clauses(cause, area.width, max_lines.into()) {
            let place = Rect { y, height: caption::MIN_HEIGHT, ..area };
            caption::draw_centered(&line, caption::MIN_SCALE, place, frame.buffer_mut(), style);
            y += caption::MIN_HEIGHT;
        }
        y += 1;
    }
    let mut lines = vec![cluster.settings.name.clone()];
    lines.extend(text::wrap_words(&reason, area.width as usize - 4).map(str::to_owned));
    if let (Some(_), ConnectionState::Lost { .. }) =
        (cluster.connection().last_update, &cluster.connection().state)
    {
        let store = cluster.model.store();
        let age = text::format_age(cluster.watcher().data_age());
        lines.push(String::new());
        lines.push(format!(
            "{age} ago: nodes {}, services {}, tasks {}",
            nodes_ready(store),
            services_converged(store),
            tasks_running(store),
        ));
    }
    lines.push(retry_label);
    lines.push(clock(cluster));
    for message in lines {
        if y >= area.bottom() {
            break;
        }
        let message = text::clean(&message).into_owned();
        let message = text::truncate(&message, area.width as usize).into_owned();
        let x = area.x + area.width.saturating_sub(text::width(&message) as u16) / 2;
        let place = Rect { x, y, width: area.right() - x, height: 1 };
        frame.render_widget(Line::styled(message, style), place);
        y += 1;
    }
    if cx.open_clusters().count() > 1 {
        draw_footer(wall, cx, cluster, frame, Rect { y: area.bottom() - 1, height: 1, ..area });
    }
}

/// Draws a centered message for a page that has nothing to report, below an optional large
/// `headline`.
pub(in crate::ui) fn draw_all_clear(
    cluster: &Cluster,
    frame: &mut Frame<'_>,
    area: Rect,
    headline: Option<&str>,
    message: &str,
) {
    let x = area.x + area.width.saturating_sub(text::width(message) as u16) / 2;
    let place = Rect { x, y: area.y + area.height / 2, width: area.right() - x, height: 1 };
    let style = cluster.style(Slot::Ok).add_modifier(Modifier::BOLD);
    frame.render_widget(Line::styled(message, style), place);
    let Some(headline) = headline.filter(|_| !cluster.settings.appearance.ascii) else { return };
    let fits = |scale: &u16| {
        scale * caption::HEIGHT < area.height / 2 && caption::fits(headline, area.width, *scale)
    };
    if let Some(scale) = (caption::MIN_SCALE..=4).rev().find(fits) {
        let height = scale * caption::HEIGHT;
        let above = Rect { y: place.y - height - 1, height, ..area };
        caption::draw_centered(headline, scale, above, frame.buffer_mut(), style);
    }
}

pub(in crate::ui) fn draw_lines(frame: &mut Frame<'_>, area: Rect, lines: Vec<Line<'_>>) {
    for (index, line) in lines.into_iter().take(area.height as usize).enumerate() {
        frame.render_widget(line, Rect { y: area.y + index as u16, height: 1, ..area });
    }
}

pub(in crate::ui) fn pad(message: &str, width: usize) -> String {
    let cut = text::truncate(message, width);
    format!("{cut}{}", " ".repeat(width.saturating_sub(text::width(&cut))))
}
