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
        app::{cluster::Cluster, link::LinkState},
        chrome::{nodes_ready, services_converged, tasks_running, tiny},
        screen::{
            Cx,
            problems::words,
            wall::{Wall, WallPage, failures, figures, findings, lists},
        },
        widget::{big, text},
    },
};

/// Maximum number of pages shown as dots. Beyond this, the footer shows a page number instead.
const DOTS: usize = 11;

/// Returns the wall's area, shifted slightly to prevent burn-in, or `None` if it is too small.
fn place(wall: &Wall, now: Timestamp, area: Rect) -> Option<Rect> {
    let (dx, dy) = wall.shift(now);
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
    let Some(area) = place(wall, cx.cluster.now, area) else {
        return tiny(cx.cluster, None, frame, area);
    };
    let page = wall.page;
    let cluster = match page {
        WallPage::Clusters => cx.cluster,
        WallPage::Lost(no)
        | WallPage::Figures(no)
        | WallPage::Problems(no)
        | WallPage::Services(no)
        | WallPage::Nodes(no)
        | WallPage::Failures(no) => cx.open().find(|open| open.no == no).unwrap_or(cx.cluster),
    };
    if matches!(page, WallPage::Lost(_)) {
        return lost(wall, cx, cluster, frame, area);
    }
    head(wall, cx, cluster, frame, Rect { height: 1, ..area });
    let foot = Rect { y: area.bottom() - 1, height: 1, ..area };
    dots(wall, cx, cluster, frame, foot);
    let body = Rect { y: area.y + 2, height: area.height.saturating_sub(4), ..area };
    match page {
        WallPage::Clusters => lists::clusters(cx.open().collect(), frame, body),
        WallPage::Figures(_) => figures::draw(cluster, frame, body),
        WallPage::Problems(_) => findings::draw(cluster, frame, body),
        WallPage::Services(_) => lists::services(cluster, frame, body),
        WallPage::Nodes(_) => lists::nodes(cluster, frame, body),
        WallPage::Failures(_) => failures::draw(cluster, frame, body),
        WallPage::Lost(_) => {}
    }
}

/// Draws the header: the heartbeat, data status, cluster name, page title, and clock.
fn head(wall: &Wall, cx: Cx<'_>, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let several = cx.open().count() > 1;
    let name = match wall.page {
        WallPage::Clusters => "all clusters".to_owned(),
        _ if several || cluster.settings.named => text::clean(&cluster.settings.name).into_owned(),
        _ => text::clean(&cluster.model.store.info().manager).into_owned(),
    };
    let title = match wall.page {
        WallPage::Clusters => "Clusters",
        WallPage::Lost(_) => "Lost",
        WallPage::Figures(_) => "Swarm",
        WallPage::Problems(_) => "Problems",
        WallPage::Services(_) => "Services: tasks running or done",
        WallPage::Nodes(_) => "Nodes: tasks running",
        WallPage::Failures(_) => "Failures, last hour",
    };
    let silent = cluster.silent_list();
    let has_gaps = cluster.model.live().unread().has_gaps();
    let (beat, slot) = match (cluster.is_live() && !has_gaps, wall.beat) {
        (true, true) => ("●", Slot::Ok),
        (true, false) => ("○", Slot::Ok),
        (false, _) => ("◍", Slot::Warn),
    };
    let state = match (cluster.is_live(), silent) {
        (true, None) if has_gaps => " partial data".to_owned(),
        (true, None) => " live".to_owned(),
        (true, Some((list, age))) => format!(" {list} silent for {}", text::age(age)),
        (false, _) => format!(" silent for {}", text::age(cluster.data_age())),
    };
    let mut spans = vec![
        Span::styled(beat, cluster.style(slot)),
        Span::styled(state, cluster.style(slot)),
        Span::raw("   "),
        Span::styled(name, cluster.style(Slot::Title)),
        Span::styled(format!("   {title}"), cluster.style(Slot::Text)),
    ];
    if wall.held {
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
    cluster.now.shifted(cluster.link.skew).clock()
}

/// Draws the footer: the page indicator, and the worst problem so that it is always visible.
fn dots(wall: &Wall, cx: Cx<'_>, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let pages = Wall::pages(cx.open());
    let dot = |page: &WallPage| match *page == wall.page {
        true => Span::styled("● ", cluster.style(Slot::Info)),
        false => Span::styled("· ", cluster.style(Slot::Border)),
    };
    let mut line: Line<'_> = if pages.len() <= DOTS {
        pages.iter().map(dot).collect()
    } else {
        let at = pages.iter().position(|page| *page == wall.page).unwrap_or(0);
        Span::styled(format!("{}/{} ", at + 1, pages.len()), cluster.style(Slot::Dim)).into()
    };
    let room = (area.width as usize).saturating_sub(line.width() + 4);
    if let Some((severity, said)) = lost_elsewhere(wall, cx).or_else(|| worst(wall, cx, room)) {
        let said = format!(" {} {}", words::glyph(severity), text::cut(&text::clean(&said), room));
        line.push_span(Span::styled(said, cluster.style(words::slot(severity))));
    }
    frame.render_widget(line, area);
}

/// Returns a message about disconnected clusters, excluding the one on the current page.
fn lost_elsewhere(wall: &Wall, cx: Cx<'_>) -> Option<(Severity, String)> {
    let others = cx.open().filter(|of| wall.page != WallPage::Lost(of.no));
    let lost: Vec<_> = others.filter_map(|of| Some((&*of.settings.name, of.why_lost()?))).collect();
    let said = match lost.as_slice() {
        [] => return None,
        [(name, why)] => format!("{name} is offline: {why}"),
        all => {
            let names: Vec<&str> = all.iter().map(|(name, _)| *name).collect();
            let more = if matches!(wall.page, WallPage::Lost(_)) { " more" } else { "" };
            format!("{}{more} clusters are offline: {}", all.len(), names.join(", "))
        }
    };
    Some((Severity::Critical, said))
}

/// Returns the worst problem across all clusters, unless the current page already shows it.
fn worst(wall: &Wall, cx: Cx<'_>, room: usize) -> Option<(Severity, String)> {
    let (of, problem) = cx
        .open()
        .filter_map(|b| Some((b, b.loud().next()?)))
        .min_by_key(|(of, p)| (Reverse(p.severity), !p.is_new(of.model.now), p.urgency()))
        .filter(|(of, _)| wall.page != WallPage::Problems(of.no))?;
    let mut said = words::news(problem, of.model.now).to_owned();
    if cx.open().count() > 1 {
        said += &format!("{}: ", of.settings.name);
    }
    said += &words::fitting(problem, room.saturating_sub(text::width(&said)));
    Some((problem.severity, said))
}

/// Draws a prominent full-screen notice for a cluster that is not connected.
fn lost(wall: &Wall, cx: Cx<'_>, cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let (style, why, again) = match &cluster.link.state {
        LinkState::Lost { why, next, .. } => {
            let why = cluster.why_lost().unwrap_or(why.into());
            let wait = cluster.now.until(*next).max(0) as u64 / 1_000_000_000;
            let again = if wait == 0 { "retrying".into() } else { format!("retry in {wait}s") };
            (cluster.style(Slot::Banner), text::clean(&why).into_owned(), again)
        }
        LinkState::Connecting { endpoint } | LinkState::Live { endpoint } => {
            let said = format!("connecting to {}", text::clean(endpoint));
            (cluster.style(Slot::Text), said, String::new())
        }
    };
    let whole = frame.area();
    frame.buffer_mut().set_style(whole, style);
    let mut y = area.y + area.height / 6;
    if matches!(cluster.link.state, LinkState::Lost { .. }) {
        let scale = big::scale("LOST", area.width, area.height / 3);
        let (width, height) = big::size("LOST", scale);
        let place = Rect {
            x: area.x + area.width.saturating_sub(width) / 2,
            y,
            width,
            height: height.min(area.height),
        };
        big::draw("LOST", scale, place, frame.buffer_mut(), style);
        y += height + 2;
    }
    let mut lines = vec![cluster.settings.name.clone()];
    lines.extend(text::wrapped(&why, area.width as usize - 4).map(str::to_owned));
    if let (Some(_), LinkState::Lost { .. }) = (cluster.link.last_heard, &cluster.link.state) {
        let store = &cluster.model.store;
        let age = text::age(cluster.data_age());
        lines.push(String::new());
        lines.push(format!(
            "{age} ago: nodes {}, services {}, tasks {}",
            nodes_ready(store),
            services_converged(store),
            tasks_running(store),
        ));
    }
    lines.push(again);
    lines.push(clock(cluster));
    for said in lines {
        if y >= area.bottom() {
            break;
        }
        let said = text::clean(&said).into_owned();
        let said = text::cut(&said, area.width as usize).into_owned();
        let x = area.x + area.width.saturating_sub(text::width(&said) as u16) / 2;
        let place = Rect { x, y, width: area.right() - x, height: 1 };
        frame.render_widget(Line::styled(said, style), place);
        y += 1;
    }
    if cx.open().count() > 1 {
        dots(wall, cx, cluster, frame, Rect { y: area.bottom() - 1, height: 1, ..area });
    }
}

/// Draws a centered message for a page that has nothing to report.
pub(in crate::ui) fn all_well(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect, said: &str) {
    let x = area.x + area.width.saturating_sub(text::width(said) as u16) / 2;
    let place = Rect { x, y: area.y + area.height / 2, width: area.right() - x, height: 1 };
    let style = cluster.style(Slot::Ok).add_modifier(Modifier::BOLD);
    frame.render_widget(Line::styled(said, style), place);
}

pub(in crate::ui) fn rows(frame: &mut Frame<'_>, area: Rect, lines: Vec<Line<'_>>) {
    for (at, line) in lines.into_iter().take(area.height as usize).enumerate() {
        frame.render_widget(line, Rect { y: area.y + at as u16, height: 1, ..area });
    }
}

pub(in crate::ui) fn pad(said: &str, width: usize) -> String {
    let cut = text::cut(said, width);
    format!("{cut}{}", " ".repeat(width.saturating_sub(text::width(&cut))))
}
