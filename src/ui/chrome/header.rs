//! The header line and the status strip below it, which shows a connection error or the most severe
//! problem.

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
    widgets::Paragraph,
};

use crate::{
    cluster::{Part, clock_off},
    config::Slot,
    session::{Reach, Way},
    ui::{
        app::{cluster::Cluster, link::LinkState},
        screen::problems::words,
        widget::text,
    },
};

/// Draws the fallback view for a terminal that is too small for panes: a summary, as many problems
/// as fit, and an optional note.
pub(in crate::ui) fn tiny(
    cluster: &Cluster,
    note: Option<&'static str>,
    frame: &mut Frame<'_>,
    area: Rect,
) {
    let mut lines = vec![summary(cluster)];
    for problem in cluster.loud() {
        let slot = words::slot(problem.severity);
        let text = words::fitting(problem, area.width.saturating_sub(2) as usize);
        lines.push(Line::styled(
            format!("{} {text}", words::glyph(problem.severity)),
            cluster.style(slot),
        ));
    }
    lines.extend(note.map(Line::from));
    frame.render_widget(Paragraph::new(lines), area);
}

const TITLE: &str = " skep ";

/// Header layouts to try, widest first, until the connection status fits. Each has the title, the
/// width for this cluster's name, and the width for the name of another cluster with problems.
const NAME_ROOMS: [(&str, usize, usize); 5] =
    [(TITLE, 24, 12), ("", 24, 12), ("", 24, 6), ("", 12, 6), ("", 6, 3)];

pub(in crate::ui) fn draw(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    frame.buffer_mut().set_style(area, cluster.style(Slot::Header));
    let room = area.width as usize;
    let fits = |(title, own, other): &(&'static str, usize, usize)| {
        let start = start(cluster, title, *own);
        start.iter().flatten().map(Span::width).sum::<usize>() + right(cluster, *other).width()
            < room
    };
    let (title, own, other) = NAME_ROOMS.into_iter().find(fits).unwrap_or(NAME_ROOMS[0]);
    let left = start(cluster, title, own).into_iter().chain(figures(cluster));
    let right_width = right(cluster, other).width();
    // Drop whole groups from the end of the left side, so that a label never appears without its
    // value. The mode and the clock on the right always stay.
    let mut spans = Vec::new();
    let mut used = 0;
    for group in left {
        let width: usize = group.iter().map(Span::width).sum();
        if used + width + 1 + right_width > room {
            break;
        }
        used += width;
        spans.extend(group);
    }
    frame.render_widget(Line::from(spans), area);
    let right = right(cluster, other + room.saturating_sub(used + 1 + right_width));
    let x = area.right().saturating_sub(right.width() as u16);
    frame.render_widget(right, Rect { x, width: area.right() - x, ..area });
}

/// Returns the title, cluster name, and connection status.
fn start(cluster: &Cluster, title: &'static str, name_room: usize) -> Vec<Vec<Span<'static>>> {
    let mut groups = vec![vec![Span::styled(title, cluster.style(Slot::Title))]];
    if cluster.settings.named || cluster.others.names.len() > 1 {
        groups.push(vec![badge(cluster, name_room), Span::raw(" ")]);
    }
    groups.push(vec![link(cluster)]);
    groups
}

/// Returns the header's metrics as groups of spans, most important first.
fn figures(cluster: &Cluster) -> Vec<Vec<Span<'static>>> {
    let dim = cluster.style(Slot::Dim);
    let store = &cluster.model.store;
    let health = store.health();
    let mut groups = Vec::new();
    let pair = |word: &'static str, figure: String, slot: Slot| {
        vec![Span::styled(word, dim), Span::styled(figure, cluster.style(slot))]
    };
    // Without a leader, only the number of responding managers is current. The rest is stale.
    let leaderless = cluster.leaderless();
    if let Some(told) = leaderless.filter(|told| told.total() > 0) {
        let figure = format!("{}/{}", told.answering.len(), told.total());
        groups.push(pair("  managers ", figure, Slot::Critical));
    }
    if cluster.link.last_heard.is_some() {
        let mut name = text::clean(&store.info().manager).into_owned();
        let is_told = store.unread().why(Part::Info).is_none();
        if !is_told {
            name = cluster.link.through.clone().unwrap_or_default();
            name = name.split_once("://").map_or(&*name, |(_, rest)| rest).to_owned();
        }
        let leads =
            health.leader.as_ref().is_some_and(|id| id.as_str() == &*store.info().manager_id);
        let role = match (is_told, leads && leaderless.is_none()) {
            (false, _) => "",
            (true, true) => " leader",
            (true, false) => " manager",
        };
        groups.push(vec![Span::raw(format!(" {}", text::cut(&name, 20))), Span::styled(role, dim)]);
        let of = |word: &'static str, (ok, all): (usize, usize), look: fn(&Cluster) -> Slot| {
            let slot = if ok < all { look(cluster) } else { Slot::Text };
            pair(word, format!("{ok}/{all}"), slot)
        };
        let all = store.nodes().len();
        let mut nodes = of("  nodes ", (health.ready, all), words::of_nodes);
        let unknown = |word: &'static str| {
            vec![Span::styled(word, dim), Span::styled("?", cluster.style(Slot::Warn))]
        };
        let tasks = match (store.running(), store.is_loaded()) {
            (None, _) => unknown("  tasks "),
            (Some(running), is_loaded) => {
                let more = if is_loaded { "" } else { "…" };
                vec![Span::styled("  tasks ", dim), Span::raw(format!("{running}{more}"))]
            }
        };
        if !store.nodes_known() {
            nodes = unknown("  nodes ");
        } else if leaderless.is_some() {
            nodes = pair("  nodes ", format!("?/{all}"), Slot::Warn);
        }
        // No node is known to be down, so show a warning instead of an alarm.
        else if health.unknown > 0 && health.ready + health.unknown == all {
            nodes = vec![
                Span::styled("  nodes ", dim),
                Span::styled(format!("{}/{all} ?", health.ready), cluster.style(Slot::Warn)),
            ];
        }
        groups.push(nodes);
        // Show an unreachable manager before the services, because losing another may break quorum.
        let (reachable, managers) = (health.reachable, health.managers);
        let managers = match (leaderless.is_some(), store.nodes_known()) {
            (true, _) => None,
            (false, true) => Some(of("  managers ", (reachable, managers), words::of_nodes)),
            (false, false) => Some(unknown("  managers ")),
        };
        let one_is_away = health.reachable < health.managers && store.nodes_known();
        let (first, last) = if one_is_away { (managers, None) } else { (None, managers) };
        groups.extend(first);
        let services = (health.converged, store.services().len());
        groups.push(match store.services_known() {
            true => of("  services ", services, words::of_services),
            false => unknown("  services "),
        });
        if health.updating > 0 {
            // Use the same glyph as updating services have in the tables.
            let said = format!(" ◐{}", health.updating);
            groups.push(vec![Span::styled(said, cluster.style(Slot::Busy))]);
        }
        groups.push(tasks);
        if health.missing > 0 {
            let slot = words::of_services(cluster);
            let glyph = match slot {
                Slot::Critical => "✗",
                Slot::Warn => "!",
                _ => "◐",
            };
            let said = format!(" {glyph}{} missing", health.missing);
            groups.push(vec![Span::styled(said, cluster.style(slot))]);
        }
        groups.extend(last);
    }
    groups
}

/// Returns the cluster's name in its configured color. Production clusters get a prominent label.
fn badge(cluster: &Cluster, room: usize) -> Span<'static> {
    let name = text::clean(&cluster.settings.name).into_owned();
    let name = text::name(&name, room);
    let style = match (cluster.settings.colour, cluster.settings.production) {
        (Some(colour), _) => colour,
        (None, true) => cluster.style(Slot::Banner),
        (None, false) => cluster.style(Slot::Info),
    };
    if cluster.settings.production {
        Span::styled(format!(" PRODUCTION {name} "), style)
    } else {
        Span::styled(format!(" {name} "), style)
    }
}

/// Returns the connection status: `● live`, or what is wrong and for how long.
fn link(cluster: &Cluster) -> Span<'static> {
    match &cluster.link.state {
        LinkState::Connecting { .. } => Span::styled("◌ connecting", cluster.style(Slot::Busy)),
        LinkState::Live { .. } if cluster.is_live() => match cluster.silent_list() {
            Some((list, age)) => {
                let said = format!("◍ {list} silent {}", text::age(age));
                Span::styled(said, cluster.style(Slot::Warn))
            }
            None if cluster.model.live().unread().has_gaps() => {
                Span::styled("◍ partial data", cluster.style(Slot::Warn))
            }
            None => Span::styled("● live", cluster.style(Slot::Ok)),
        },
        LinkState::Live { .. } => {
            let age = text::age(cluster.data_age());
            Span::styled(format!("◍ silent {age}"), cluster.style(Slot::Warn))
        }
        LinkState::Lost { .. } => {
            let (lost, never) = match cluster.leaderless() {
                Some(_) => ("✗ no leader", "✗ no leader"),
                None => ("✗ lost", "✗ offline"),
            };
            let age = if cluster.link.last_heard.is_some() {
                format!("{lost}, data {} old", text::age(cluster.data_age()))
            } else {
                never.into()
            };
            Span::styled(age, cluster.style(Slot::Critical))
        }
    }
}

/// Returns the right side of the header. Another cluster's name takes at most `name_room` columns.
fn right(cluster: &Cluster, name_room: usize) -> Line<'static> {
    let mut spans = Vec::new();
    if let Some(other) = &cluster.others.worst {
        let (glyph, slot) =
            if other.critical { ("✗", Slot::Critical) } else { ("!", Slot::Warn) };
        let name = text::clean(&other.name).into_owned();
        let more = if other.more > 0 { format!(" +{}", other.more) } else { String::new() };
        let said = format!(" {glyph} {}{more}", text::name(&name, name_room));
        spans.push(Span::styled(said, cluster.style(slot)));
    }
    if cluster
        .link
        .managers
        .iter()
        .any(|m| m.way == Way::TcpPlain && matches!(m.reach, Reach::InUse { .. }))
    {
        spans.push(Span::styled(" PLAIN TCP", cluster.style(Slot::Warn)));
    }
    if let Some(at) = cluster.model.paused_at() {
        let age = text::age(at.age(cluster.now));
        spans.push(Span::styled(format!(" PAUSED {age} "), cluster.style(Slot::Banner)));
    }
    if let Some(off) = clock_off(cluster.link.skew) {
        spans.push(Span::styled(format!(" clock {off}"), cluster.style(Slot::Warn)));
    }
    let (mode, slot) =
        if cluster.is_read_only() { (" RO ", Slot::Info) } else { (" RW ", Slot::Dim) };
    spans.push(Span::styled(mode, cluster.style(slot)));
    spans.push(Span::raw(format!("{} ", cluster.now.shifted(cluster.link.skew).clock())));
    Line::from(spans)
}

/// The widest retry countdown. Layout uses this so that the strip's height doesn't change as it
/// counts.
const LONGEST_WAIT: &str = "retry in 30s (C: now)";
/// The maximum height of a connection error.
const MOST_ROWS: usize = 3;

/// Returns the connection error to display and the width available for it on a single line.
fn reason(cluster: &Cluster, again: &str, width: u16) -> Option<(String, usize)> {
    let LinkState::Lost { endpoint, .. } = &cluster.link.state else { return None };
    let why = cluster.why_lost()?;
    let room = (width as usize).saturating_sub(text::width(again) + 7);
    let why = text::clean(&why);
    // If space is short, drop the endpoint and keep the reason.
    let reason = why.strip_prefix(&format!("{}: ", text::clean(endpoint)));
    let why = reason.filter(|_| text::width(&why) > room).unwrap_or(&why);
    Some((why.to_owned(), room))
}

/// Returns the height of the status strip. Connection errors wrap instead of being truncated
/// because they end with advice.
pub(in crate::ui) fn strip_rows(cluster: &Cluster, area: Rect) -> u16 {
    let Some((why, room)) = reason(cluster, LONGEST_WAIT, area.width) else { return 1 };
    if text::width(&why) <= room {
        return 1;
    }
    let most = MOST_ROWS.min(1 + usize::from(area.height) / 12);
    lost_lines(&why, LONGEST_WAIT, area.width).take(most).count() as u16
}

/// Wraps the connection error and the retry countdown to `width`.
fn lost_lines(why: &str, again: &str, width: u16) -> impl Iterator<Item = String> {
    // Non-breaking spaces keep the countdown on one line.
    let said = format!("✗ {why} ·\u{a0}{}", again.replace(' ', "\u{a0}"));
    let lines = text::wrapped(&said, usize::from(width).saturating_sub(2).max(1));
    lines.map(|line| format!(" {}", line.replace('\u{a0}', " "))).collect::<Vec<_>>().into_iter()
}

/// Draws the status strip: the connection state if not connected, or else the most severe problem.
pub(in crate::ui) fn strip(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let line = match &cluster.link.state {
        LinkState::Lost { next, .. } => {
            let wait = cluster.now.until(*next).max(0) as u64;
            let again = match wait.div_ceil(1_000_000_000) {
                0 => "retrying".to_owned(),
                s => format!("retry in {s}s (C: now)"),
            };
            let style = cluster.style(Slot::Banner);
            let said = |again| reason(cluster, again, area.width).unwrap_or_default();
            if area.height > 1 {
                let (why, _) = said(LONGEST_WAIT);
                let lines = lost_lines(&why, &again, area.width).map(|l| Line::styled(l, style));
                let lines = Paragraph::new(lines.collect::<Vec<_>>()).style(style);
                return frame.render_widget(lines, area);
            }
            let (why, room) = said(&again);
            Line::styled(format!(" ✗ {} · {again} ", text::cut(&why, room)), style)
        }
        LinkState::Connecting { endpoint } => {
            Line::styled(format!(" connecting to {endpoint} …"), cluster.style(Slot::Busy))
        }
        LinkState::Live { .. } => problem_line(cluster, area.width as usize),
    };
    frame.render_widget(line, area);
}

fn problem_line(cluster: &Cluster, room: usize) -> Line<'static> {
    let Some(worst) = cluster.loud().next() else {
        let unread = cluster.model.store.unread();
        let said = text::clean(&unread.sentence().unwrap_or_default()).into_owned();
        let slot = if unread.has_gaps() { Slot::Warn } else { Slot::Dim };
        return Line::styled(format!(" {}", text::cut(&said, room)), cluster.style(slot));
    };
    let now = cluster.model.now;
    let (new, old): (Vec<_>, Vec<_>) =
        cluster.loud().skip(1).map(|p| p.is_new(now)).partition(|is_new| *is_new);
    let more = match (new.len(), old.len()) {
        (0, 0) => String::new(),
        (0, n) if !worst.is_new(now) => format!("  +{n} more"),
        (0, n) => format!("  +{n} older"),
        (n, 0) => format!("  +{n} new"),
        (new, old) => format!("  +{new} new, {old} older"),
    };
    let others = match new.len() + old.len() {
        0 => String::new(),
        n => format!("  +{n}"),
    };
    let since = match worst.since.short(now) {
        since if since.is_empty() => since,
        since => format!(", since {since}"),
    };
    let glyph = words::glyph(worst.severity);
    let news = words::news(worst, now);
    // Shorten the trailing details before shortening the problem's message.
    let room = |(since, more, key): &(&str, &str, &str)| {
        let taken: usize = [since, more, key, &news].map(|said| text::width(said)).iter().sum();
        room.saturating_sub(taken + 4)
    };
    let short = text::width(&text::clean(&words::in_short(worst, usize::MAX)));
    let sentence = text::width(&text::clean(&worst.message)).min(short);
    let tails = [
        (&*since, &*more, "  press 7 "),
        (&*since, &*more, "  7 "),
        (&*since, &*others, "  7 "),
        ("", &*others, "  7 "),
    ];
    let tail = tails.iter().find(|tail| sentence <= room(tail)).unwrap_or(&tails[3]);
    let (room, (since, more, key)) = (room(tail), *tail);
    let said = words::fitting(worst, room);
    let style = cluster.style(words::slot(worst.severity));
    Line::from(vec![
        Span::styled(format!(" {glyph} {news}"), style),
        Span::styled(text::cut(&said, room).into_owned(), style),
        Span::styled(since.to_owned(), cluster.style(Slot::Dim)),
        Span::styled(format!("{more}{key}"), cluster.style(Slot::Key)),
    ])
}

/// Returns a one-line cluster summary for a terminal that is too small for anything else.
pub(in crate::ui) fn summary(cluster: &Cluster) -> Line<'static> {
    let store = &cluster.model.store;
    let health = store.health();
    let mut spans = vec![link(cluster)];
    if cluster.link.last_heard.is_some() {
        spans.push(Span::raw(format!(
            " nodes {} services {} tasks {}",
            super::nodes_ready(store),
            super::services_converged(store),
            super::tasks_running(store),
        )));
        if health.missing > 0 {
            let slot = words::of_services(cluster);
            spans.push(Span::styled(format!(" -{}", health.missing), cluster.style(slot)));
        }
    }
    Line::from(spans)
}
