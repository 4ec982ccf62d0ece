//! The header line and the status strip below the tabs, which shows a connection error or the most
//! severe problem.

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
    widgets::Paragraph,
};
use skep_base::text::{format_age, pluralize};
use skep_cluster::{StatePart, describe_clock_skew, hosts::HostReading};
use skep_config::Slot;
use skep_session::{Reachability, Transport, observer::ConnectionState};
use skep_triage::facts::sites::site_tally;

use crate::{
    actions::{ActionKind, views::View},
    names::NameKind,
    screen::{problems::format, tiny::connection_status},
    state::cluster::Cluster,
    widget::text,
};

const TITLE: &str = " skep ";
const MAX_MANAGER_WIDTH: usize = 24;
/// The width that the manager's role, the counts of nodes and services and the clock need.
const WIDTH_BESIDE_MANAGER: usize = 72;

/// Fits the untrusted name of a manager or a cluster into `width` columns.
fn fit_name(cluster: &Cluster, kind: NameKind, name: &str, width: usize) -> String {
    let names = &cluster.model.names;
    let name = text::clean(name);
    let clusters: Vec<&str> = cluster.others.names.iter().map(|name| &**name).collect();
    let neighbors = if kind == NameKind::Node { &[] } else { &clusters[..] };
    names.fit(kind, &names.short(kind, &name), neighbors, width).text
}

/// Header layouts to try, widest first, until the connection status fits. Each has the title, the
/// width for this cluster's name, and the width for the name of another cluster with problems.
const HEADER_LAYOUTS: [(&str, usize, usize); 5] =
    [(TITLE, 24, 12), ("", 24, 12), ("", 24, 6), ("", 12, 6), ("", 6, 3)];

/// A part of the header that is shown whole or not at all, such as a label with its value.
pub(crate) struct Group {
    spans: Vec<Span<'static>>,
    /// Whether the group stays for as long as any other can be dropped.
    is_essential: bool,
}

impl Group {
    fn essential(spans: Vec<Span<'static>>) -> Self {
        Self { spans, is_essential: true }
    }

    fn optional(spans: Vec<Span<'static>>) -> Self {
        Self { spans, is_essential: false }
    }

    fn width(&self) -> usize {
        self.spans.iter().map(Span::width).sum()
    }
}

/// Drops groups from the end until the rest fit in `width`. The essential ones go last.
fn drop_until_fit(groups: &mut Vec<Group>, width: usize) {
    while groups.iter().map(Group::width).sum::<usize>() > width {
        let optional = groups.iter().rposition(|group| !group.is_essential);
        groups.remove(optional.unwrap_or(groups.len() - 1));
    }
}

pub(crate) fn draw(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    frame.buffer_mut().set_style(area, cluster.style(Slot::Header));
    let available = area.width as usize;
    let fits = |(title, own_width, other_width): &(&'static str, usize, usize)| {
        let start = leading_groups(cluster, title, *own_width);
        start.iter().flatten().map(Span::width).sum::<usize>()
            + right_side(cluster, *other_width).width()
            < available
    };
    let (title, own_width, other_width) =
        HEADER_LAYOUTS.into_iter().find(fits).unwrap_or(HEADER_LAYOUTS[0]);
    let leading = leading_groups(cluster, title, own_width).into_iter().map(Group::essential);
    let mut groups = Vec::from_iter(leading.chain(metric_groups(cluster, available)));

    // The mode and the clock on the right always stay.
    let right_width = right_side(cluster, other_width).width();
    drop_until_fit(&mut groups, available.saturating_sub(1 + right_width));
    let used: usize = groups.iter().map(Group::width).sum();
    let spans = Vec::from_iter(groups.into_iter().flat_map(|group| group.spans));
    frame.render_widget(Line::from(spans), area);
    let right = right_side(cluster, other_width + available.saturating_sub(used + 1 + right_width));
    let x = area.right().saturating_sub(right.width() as u16);
    frame.render_widget(right, Rect { x, width: area.right() - x, ..area });
}

/// Returns the title, cluster name, and connection status.
fn leading_groups(
    cluster: &Cluster,
    title: &'static str,
    name_width: usize,
) -> Vec<Vec<Span<'static>>> {
    let mut groups = vec![vec![Span::styled(title, cluster.style(Slot::Title))]];
    if cluster.settings.has_custom_name || cluster.others.names.len() > 1 {
        groups.push(vec![badge(cluster, name_width), Span::raw(" ")]);
    }
    groups.push(vec![connection_status(cluster)]);
    groups
}

/// Returns the header's metrics, most important first. Those that show trouble are essential.
fn metric_groups(cluster: &Cluster, width: usize) -> Vec<Group> {
    let dim = cluster.style(Slot::Dim);
    let store = cluster.model.store();
    let health = store.health();
    let mut groups = Vec::new();
    let pair = |label: &'static str, value: String, slot: Slot| Group {
        spans: vec![Span::styled(label, dim), Span::styled(value, cluster.style(slot))],
        is_essential: matches!(slot, Slot::Critical | Slot::Warn),
    };
    if !cluster.forwards.is_empty() {
        groups.push(pair("  forwards ", format!("{} ", cluster.forwards.len()), Slot::Busy));
    }
    // Without a leader, only the number of responding managers is current. The rest is stale.
    let leaderless = cluster.observer().leaderless();
    if let Some(managers) = leaderless.filter(|managers| managers.total() > 0) {
        let value = format!("{}/{}", managers.responding.len(), managers.total());
        groups.push(pair("  managers ", value, Slot::Critical));
    }
    if cluster.connection().last_update.is_some() {
        let mut name = text::clean(&store.info().manager).into_owned();
        let has_info = store.unavailable().reason(StatePart::Info).is_none();
        if !has_info {
            name = cluster.connection().last_endpoint.clone().unwrap_or_default();
            name = name.split_once("://").map_or(&*name, |(_, rest)| rest).to_owned();
        }
        let is_leader =
            health.leader.as_ref().is_some_and(|id| id.as_str() == &*store.info().manager_id);
        let name = fit_name(cluster, NameKind::Node, &name, MAX_MANAGER_WIDTH);
        let has_room_for_role = text::width(&name) + WIDTH_BESIDE_MANAGER <= width;
        let role = match (has_info && has_room_for_role, is_leader && leaderless.is_none()) {
            (false, _) => "",
            (true, true) => " leader",
            (true, false) => " manager",
        };
        groups.push(Group::optional(vec![Span::raw(format!(" {name}")), Span::styled(role, dim)]));
        let ratio = |label: &'static str,
                     (ok, total): (usize, usize),
                     severity_slot: fn(&Cluster) -> Slot| {
            let slot = if ok < total { severity_slot(cluster) } else { Slot::Text };
            pair(label, format!("{ok}/{total}"), slot)
        };
        let total = store.nodes().len();
        let mut nodes = ratio("  nodes ", (health.ready, total), format::node_count_color);
        let unknown = |label: &'static str| pair(label, "?".to_owned(), Slot::Warn);
        let tasks = match (store.running(), store.is_loaded()) {
            (None, _) => unknown("  tasks "),
            (Some(running), is_loaded) => {
                let more = if is_loaded { "" } else { "…" };
                pair("  tasks ", format!("{running}{more}"), Slot::Text)
            }
        };
        if !store.nodes_known() {
            nodes = unknown("  nodes ");
        } else if leaderless.is_some() {
            nodes = pair("  nodes ", format!("?/{total}"), Slot::Warn);
        }
        // No node is known to be down, so show a warning instead of an alarm.
        else if health.unknown > 0 && health.ready + health.unknown == total {
            nodes = pair("  nodes ", format!("{}/{total} ?", health.ready), Slot::Warn);
        }
        groups.push(nodes);
        // Show an unreachable manager before the services, because losing another may break quorum.
        let reachable = health.reachable;
        let managers = health.managers;
        let managers = match (leaderless.is_some(), store.nodes_known()) {
            (true, _) => None,
            (false, true) => {
                Some(ratio("  managers ", (reachable, managers), format::node_count_color))
            }
            (false, false) => Some(unknown("  managers ")),
        };
        let has_unreachable_manager = health.reachable < health.managers && store.nodes_known();
        let (first, last) =
            if has_unreachable_manager { (managers, None) } else { (None, managers) };
        groups.extend(first);
        let sites = site_tally(store, cluster.manager_now());
        let slot = if sites.failing > 0 { Slot::Critical } else { Slot::Text };
        let mut site_group = sites.ratio().map(|ratio| pair("  sites ", ratio, slot));
        // A failing site matters more than the services.
        groups.extend(site_group.take_if(|_| sites.failing > 0));
        let total = store.services().len();
        groups.push(match cluster.model.healthy_service_count() {
            Some(healthy) => ratio("  services ", (healthy, total), format::service_count_color),
            None if store.services_known() && !store.tasks_unavailable() => {
                pair("  services ", format!("…/{total}"), Slot::Text)
            }
            None => unknown("  services "),
        });
        let converging = cluster.model.converging_service_count();
        if converging > 0 {
            // These count as healthy, so the header must show that they aren't ready yet.
            let label = format!(" ◐{converging}");
            groups.push(Group::optional(vec![Span::styled(label, cluster.style(Slot::Busy))]));
        }
        groups.extend(site_group);
        groups.push(tasks);
        if health.missing > 0 {
            let slot = format::service_count_color(cluster);
            let glyph = match slot {
                Slot::Critical => "✗",
                Slot::Warn => "!",
                _ => "◐",
            };
            let label = format!(" {glyph}{} missing", health.missing);
            // Without the count of tasks before it, this would seem to count services.
            groups.push(Group::optional(vec![Span::styled(label, cluster.style(slot))]));
        }
        groups.extend(last);
    }
    groups
}

/// Returns the cluster's name in its configured color. Production clusters get a prominent label.
fn badge(cluster: &Cluster, available: usize) -> Span<'static> {
    let name = fit_name(cluster, NameKind::Object, &cluster.settings.name, available);
    let style = match (cluster.settings.color, cluster.settings.production) {
        (Some(color), _) => color,
        (None, true) => cluster.style(Slot::Banner),
        (None, false) => cluster.style(Slot::Info),
    };
    if cluster.settings.production {
        Span::styled(format!(" PRODUCTION {name} "), style)
    } else {
        Span::styled(format!(" {name} "), style)
    }
}

/// Returns the right side of the header. Another cluster's name takes at most `name_width` columns.
fn right_side(cluster: &Cluster, name_width: usize) -> Line<'static> {
    let mut spans = Vec::new();
    if let Some(other) = &cluster.others.worst {
        let (glyph, slot) =
            if other.critical { ("✗", Slot::Critical) } else { ("!", Slot::Warn) };
        let name = fit_name(cluster, NameKind::Object, &other.name, name_width);
        let more = if other.more > 0 { format!(" +{}", other.more) } else { String::new() };
        let label = format!(" {glyph} {name}{more}");
        spans.push(Span::styled(label, cluster.style(slot)));
    }
    if cluster.connection().managers.iter().any(|m| {
        m.transport == Transport::TcpPlain && matches!(m.reachability, Reachability::InUse { .. })
    }) {
        spans.push(Span::styled(" PLAIN TCP", cluster.style(Slot::Warn)));
    }
    if let Some(at) = cluster.model.paused_at() {
        let age = format_age(at.age(cluster.now()));
        spans.push(Span::styled(format!(" PAUSED {age} "), cluster.style(Slot::Banner)));
    }
    if let Some(offset) = describe_clock_skew(cluster.connection().skew) {
        spans.push(Span::styled(format!(" clock {offset}"), cluster.style(Slot::Warn)));
    }
    let (mode, slot) =
        if cluster.is_read_only() { (" RO ", Slot::Info) } else { (" RW ", Slot::Dim) };
    spans.push(Span::styled(mode, cluster.style(slot)));
    spans.push(Span::raw(format!("{} ", cluster.manager_now().format_time_with_zone())));
    Line::from(spans)
}

/// The widest retry countdown. Layout uses this so that the strip's height doesn't change
/// as it counts.
const WIDEST_RETRY_LABEL: &str = "retry in 30s (C: now)";
/// The maximum height of a connection error.
const MAX_ERROR_ROWS: usize = 3;

/// Returns the connection error to display and the width available for it on a single line.
fn connection_error(cluster: &Cluster, retry_label: &str, width: u16) -> Option<(String, usize)> {
    let ConnectionState::Lost { endpoint, .. } = &cluster.connection().state else { return None };
    let error = cluster.observer().disconnect_reason()?;
    let available = (width as usize).saturating_sub(text::width(retry_label) + 7);
    let error = text::clean(&error);
    // If space is short, drop the endpoint and keep the reason.
    let without_endpoint = error.strip_prefix(&format!("{}: ", text::clean(endpoint)));
    let error = without_endpoint.filter(|_| text::width(&error) > available).unwrap_or(&error);
    Some((error.to_owned(), available))
}

/// Returns the height of the status strip. Connection errors wrap instead of being truncated
/// because they end with advice.
pub(crate) fn strip_rows(cluster: &Cluster, area: Rect) -> u16 {
    let Some((error, available)) = connection_error(cluster, WIDEST_RETRY_LABEL, area.width) else {
        return 1;
    };
    if text::width(&error) <= available {
        return 1;
    }
    let max_rows = MAX_ERROR_ROWS.min(1 + usize::from(area.height) / 12);
    connection_error_lines(&error, WIDEST_RETRY_LABEL, area.width).take(max_rows).count() as u16
}

/// Wraps the connection error and the retry countdown to `width`.
fn connection_error_lines(
    error: &str,
    retry_label: &str,
    width: u16,
) -> impl Iterator<Item = String> {
    // Non-breaking spaces keep the countdown on one line.
    let message = format!("✗ {error} ·\u{a0}{}", retry_label.replace(' ', "\u{a0}"));
    let lines = text::wrap_words(&message, usize::from(width).saturating_sub(2).max(1));
    lines.map(|line| format!(" {}", line.replace('\u{a0}', " "))).collect::<Vec<_>>().into_iter()
}

/// Draws the status strip: the connection state if not connected, or else the most severe problem.
pub(crate) fn draw_strip(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let line = match &cluster.connection().state {
        ConnectionState::Lost { retry_at: next, .. } => {
            let wait = cluster.now().nanos_until(*next).max(0) as u64;
            let retry_label = match wait.div_ceil(1_000_000_000) {
                0 => "retrying".to_owned(),
                s => format!("retry in {s}s (C: now)"),
            };
            let style = cluster.style(Slot::Banner);
            let error_for = |retry_label| {
                connection_error(cluster, retry_label, area.width).unwrap_or_default()
            };
            if area.height > 1 {
                let (error, _) = error_for(WIDEST_RETRY_LABEL);
                let lines = connection_error_lines(&error, &retry_label, area.width)
                    .map(|l| Line::styled(l, style));
                let lines = Paragraph::new(lines.collect::<Vec<_>>()).style(style);
                return frame.render_widget(lines, area);
            }
            let (error, available) = error_for(&retry_label);
            Line::styled(
                format!(" ✗ {} · {retry_label} ", text::truncate(&error, available)),
                style,
            )
        }
        ConnectionState::Connecting { endpoint } => {
            Line::styled(format!(" connecting to {endpoint} …"), cluster.style(Slot::Busy))
        }
        ConnectionState::Live { .. } => problem_line(cluster, area.width as usize),
    };
    frame.render_widget(line, area);
}

/// Describes the nodes that skep has failed to read.
/// A paused or leftover container shows only there.
fn unread_nodes(cluster: &Cluster) -> Option<String> {
    let hosts = cluster.model.store().hosts().filter(|(node, _)| !node.is_embedded());
    let mut reasons = hosts.filter_map(|(_, host)| match &host.reading {
        HostReading::Unreadable(reason) => Some(reason),
        HostReading::Contents(_) | HostReading::Lost(_) => None,
    });
    let reason = reasons.next()?;
    Some(format!(
        "containers not read on {}: {reason}",
        pluralize(1 + reasons.count(), "node", "nodes")
    ))
}

fn problem_line(cluster: &Cluster, available: usize) -> Line<'static> {
    let Some(worst) = cluster.active_problems().next() else {
        let unavailable = cluster.model.store().unavailable();
        let message = unavailable.summary().or_else(|| unread_nodes(cluster)).unwrap_or_default();
        let message = text::clean(&message).into_owned();
        let slot = if unavailable.has_read_errors() { Slot::Warn } else { Slot::Dim };
        return Line::styled(
            format!(" {}", text::truncate(&message, available)),
            cluster.style(slot),
        );
    };
    let now = cluster.model.now;
    let (new, old): (Vec<_>, Vec<_>) =
        cluster.active_problems().skip(1).map(|p| p.is_new(now)).partition(|is_new| *is_new);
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
    let since = match worst.since.format_age(now) {
        since if since.is_empty() => since,
        since => format!(", for {since}"),
    };
    let glyph = format::glyph(worst.severity);

    // Shorten the trailing details before shortening the problem's message.
    let available = |(since, more, key): &(&str, &str, &str)| {
        let used: usize = [since, more, key].map(|message| text::width(message)).iter().sum();
        available.saturating_sub(used + 4)
    };
    let names = &cluster.model.names;
    let message_width = match format::with_cause(worst, names, usize::MAX) {
        Some(message) => text::width(&message),
        None => text::width(&format::message(worst, names))
            .min(text::width(&format::short_message(worst, names, usize::MAX))),
    };
    // The demo has a line of its own that names the next key.
    let hint = if cluster.settings.is_demo {
        String::new()
    } else {
        format!("  press {} ", cluster.key_hint(ActionKind::GoTo(View::Problems)))
    };
    let tails = [(&*since, &*more, &*hint), (&*since, &*others, &*hint), ("", &*others, &*hint)];
    let tail = tails.iter().find(|tail| message_width <= available(tail)).unwrap_or(&tails[2]);
    let available = available(tail);
    let (since, more, key) = *tail;
    let message = format::with_cause(worst, names, available)
        .unwrap_or_else(|| format::fit_message(worst, names, available));
    let style = cluster.style(format::slot(worst.severity));
    let mut line = Line::from(Span::styled(format!(" {glyph} "), style));
    line.extend(format::emphasize(worst, &text::truncate(&message, available), cluster));
    line.push_span(Span::styled(since.to_owned(), cluster.style(Slot::Dim)));
    line.push_span(Span::styled(format!("{more}{key}"), cluster.style(Slot::Key)));
    line
}
