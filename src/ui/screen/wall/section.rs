//! One cluster's section of the board: its services, its nodes and its last hour.

use std::collections::BTreeMap;

use ratatui::{
    buffer::Buffer,
    layout::{Constraint, Layout, Rect},
    text::Line,
    widgets::Widget,
};

use super::{
    status::{Assessment, Status},
    tiles::{Grid, Group, Tile},
};
use crate::{
    cluster::{
        EntryCategory, Metric, Node, Period, Service, Site, SiteState, StatePart, Subject, failures,
    },
    config::Slot,
    sort::SharedSort,
    text::pluralize,
    triage::sites::Figures,
    ui::{
        app::cluster::Cluster,
        chrome::unavailable_message,
        screen::{map::draw::condition, services},
        table::order::natural_cmp,
        widget::{bar::share_bar, text},
    },
};

/// The width of the labels at the left, including their gap. Long stack names can widen it.
const LABEL_WIDTH: u16 = 10;
const HOUR_NANOS: i64 = 3_600_000_000_000;
/// The chart's scale never gets finer than this, so that a single failure is a small bar.
const MIN_CHART_MAX: u32 = 4;
const BARS: [&str; 9] = [" ", "▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"];

pub(super) fn draw(assessment: &Assessment<'_>, area: Rect, buf: &mut Buffer) {
    let (cluster, store) = (assessment.cluster, assessment.cluster.model.live());
    if cluster.connection().last_update.is_none() {
        return draw_notice(cluster, "no data yet", area, buf);
    }
    let longest_stack = store.services().filter_map(|s| s.stack.as_deref()).map(text::width).max();
    let max_label_width = usize::from((area.width / 10).max(LABEL_WIDTH));
    let label_width = (longest_stack.unwrap_or(0) + 1).clamp(LABEL_WIDTH.into(), max_label_width);
    let grid = |area| Grid {
        appearance: &cluster.settings.appearance,
        area,
        label_width: label_width as u16,
        is_outdated: assessment.status.is_outdated(),
    };
    let (node_height, chart_height) = match area.height {
        ..10 => (1, 1),
        10..12 => (2, 1),
        12..20 => (2, 2),
        20..36 => (3, 3),
        _ => (4, 4),
    };
    let node_rows = store.nodes().len().div_ceil((area.width / 20).max(1).into());
    let node_height = node_rows.min((area.height / 5).into()).max(node_height) as u16;
    let site_height = match area.height {
        _ if assessment.sites.is_empty() => 0,
        ..5 => 0,
        5..12 => 1,
        12..20 => 3,
        20..36 => 4,
        _ => 6,
    };
    let heights = [
        site_height.into(),
        Constraint::Fill(1),
        node_height.into(),
        Constraint::Length(chart_height),
    ];
    let [sites, services, nodes, chart] = Layout::vertical(heights).areas(area);
    if !sites.is_empty() {
        let tiles =
            assessment.sites.iter().map(|(site, state)| site_tile(assessment, site, *state));
        grid(sites).draw_folded("sites", tiles.collect(), buf);
    }

    let unavailable = |part| unavailable_message(cluster, part);
    if store.services().len() > 0 {
        draw_services(assessment, &grid(services), buf);
    } else {
        let message = unavailable(StatePart::Services).unwrap_or("no services".into());
        draw_notice(cluster, &message, services, buf);
    }
    if let Some(message) = unavailable(StatePart::Nodes) {
        draw_notice(cluster, &format!("nodes {message}"), nodes, buf);
    } else {
        let mut all: Vec<&Node> = store.nodes().collect();
        all.shared_sort_by(|a, b| natural_cmp(&a.hostname, &b.hostname));
        let mut shares = Vec::from_iter(all.iter().map(|node| shares_of(cluster, node)));
        drop_idle_meters(&mut shares);
        let tiles = all
            .into_iter()
            .zip(shares)
            .map(|(node, shares)| node_tile(assessment, node, shares))
            .collect();
        grid(nodes).draw_folded("nodes", tiles, buf);
    }
    draw_last_hour(cluster, label_width as u16, chart, buf);
}

fn draw_notice(cluster: &Cluster, message: &str, area: Rect, buf: &mut Buffer) {
    let middle = Rect { y: area.y + area.height / 2, height: area.height.min(1), ..area };
    Line::styled(message, cluster.style(Slot::Dim)).centered().render(middle, buf);
}

/// Draws the services in the most detailed arrangement that fits.
fn draw_services(assessment: &Assessment<'_>, grid: &Grid<'_>, buf: &mut Buffer) {
    let mut all: Vec<&Service> = assessment.cluster.model.live().services().collect();
    all.shared_sort_by(|a, b| natural_cmp(&a.name, &b.name));
    let mut by_stack: BTreeMap<_, Vec<Tile>> = BTreeMap::new();
    for service in all {
        let key = text::clean(service.stack.as_deref().unwrap_or(""));
        by_stack.entry(key).or_default().push(service_tile(assessment, service));
    }
    let mut stacks: Vec<(&str, &Vec<Tile>)> =
        (by_stack.iter()).map(|(stack, tiles)| (&**stack, tiles)).collect();
    stacks.shared_sort_by(|(a, _), (b, _)| a.is_empty().cmp(&b.is_empty()).then(natural_cmp(a, b)));
    let no_stack = if stacks.len() > 1 { "no stack" } else { "services" };
    let label = |stack: &str| if stack.is_empty() { no_stack } else { stack }.to_owned();
    let expand = |(stack, tiles): &(&str, &Vec<Tile>)| {
        let prefix = format!("{stack}_");
        let shorten = |tile: &Tile| {
            let name = tile.name.strip_prefix(&prefix).filter(|_| !stack.is_empty());
            Tile { name: name.unwrap_or(&tile.name).to_owned(), ..tile.clone() }
        };
        Group { label: label(stack), tiles: tiles.iter().map(shorten).collect() }
    };
    let collapse = |(stack, tiles): &(&str, &Vec<Tile>)| Tile::summary(&label(stack), tiles.iter());
    let group = |label: &str, tiles| Group { label: label.to_owned(), tiles };
    let services = || stacks.iter().flat_map(|(_, tiles)| tiles.iter());
    if grid.draw(&stacks.iter().map(expand).collect::<Vec<_>>(), buf)
        || grid.draw(&[group("services", services().cloned().collect())], buf)
    {
        return;
    }
    let (unhealthy, healthy): (Vec<_>, Vec<_>) =
        stacks.iter().partition(|(_, tiles)| tiles.iter().any(Tile::is_unhealthy));
    let mut groups: Vec<Group> = unhealthy.iter().map(expand).collect();
    groups.push(group("stacks", healthy.iter().map(collapse).collect()));
    if grid.draw(&groups, buf) {
        return;
    }
    let groups = [
        group("services", services().filter(|tile| tile.is_unhealthy()).cloned().collect()),
        group("stacks", stacks.iter().map(collapse).collect()),
    ];
    if !grid.draw(&groups, buf) {
        grid.draw_folded("services", services().cloned().collect(), buf);
    }
}

fn site_tile(assessment: &Assessment<'_>, site: &Site, state: SiteState) -> Tile {
    let cluster = assessment.cluster;
    let figures = cluster
        .model
        .site_traffic
        .get(&site.address, cluster.manager_now())
        .map(|traffic| &traffic.figures);
    let [rate, failed, _] = Figures::cells(figures);
    let details = match figures.map(|figures| figures.failed_share) {
        None => Vec::new(),
        Some(None) => vec![format!("{rate}/s")],
        Some(Some(_)) => {
            let shortest = if state.is_outage() { failed.clone() } else { format!("{rate}/s") };
            vec![format!("{rate}/s {failed} failed"), format!("{rate}/s {failed}"), shortest]
        }
    };
    let label =
        if state <= SiteState::Slow { state.id().to_uppercase() } else { state.id().to_owned() };
    Tile { state: label, ..Tile::new(&site.address, assessment.site(site, state), details) }
}

fn service_tile(assessment: &Assessment<'_>, service: &Service) -> Tile {
    let (cluster, status) = (assessment.cluster, assessment.service(service));
    let progress = cluster.model.live().service_progress(service);
    let (current, total) = services::healthy_counts(&progress);
    let details = match services::meaning(&progress, cluster.manager_now()) {
        _ if status == Status::Unknown => Vec::new(),
        _ if !service.wants_tasks() => vec!["stopped".to_owned()],
        Some(idle) if status == Status::Ok => vec![idle, "idle".to_owned()],
        _ => vec![format!("{current}/{total}")],
    };
    Tile::new(&service.name, status, details)
        .marked(assessment.causes.contains(&Subject::Service(service.id.clone())))
}

/// The name and the used share of a node's CPU, memory and disk.
type Shares = [(&'static str, Option<f64>); 3];

fn shares_of(cluster: &Cluster, node: &Node) -> Shares {
    let (store, now) = (cluster.model.live(), cluster.manager_now());
    let of_tasks = |metric: Metric| {
        let usage = store.usage_of(&Subject::Node(node.id.clone()), metric, now);
        Some(usage.measurement.current()? / metric.amount(node.nano_cpus, node.memory)?)
    };
    let host = store.usage().host(&node.id).filter(|host| host.is_current(now));
    let disk = host.and_then(|host| host.machine.fullest_disk()).filter(|disk| disk.total > 0);
    let disk = disk.map(|disk| 1.0 - disk.free as f64 / disk.total as f64);
    [("cpu", of_tasks(Metric::Cpu)), ("mem", of_tasks(Metric::Memory)), ("disk", disk)]
}

/// Removes the meters that would show 0% on every node.
fn drop_idle_meters(nodes: &mut [Shares]) {
    const MIN_VISIBLE_SHARE: f64 = 0.005;
    for meter in 0..3 {
        if nodes.iter().all(|shares| shares[meter].1 < Some(MIN_VISIBLE_SHARE)) {
            nodes.iter_mut().for_each(|shares| shares[meter].1 = None);
        }
    }
}

fn node_tile(assessment: &Assessment<'_>, node: &Node, shares: Shares) -> Tile {
    let store = assessment.cluster.model.live();
    let meters = |cells: usize| {
        let meter = |(name, share): &(&str, Option<f64>)| match cells {
            0 => Some(format!("{name} {:.0}%", (*share)? * 100.0)),
            _ => Some(format!("{name} {}", share_bar((*share)?, cells))),
        };
        shares.iter().filter_map(meter).collect::<Vec<_>>().join(" ")
    };
    let mut details = Vec::new();
    if node.is_up() && store.tasks_known() {
        details.extend([8, 5, 3, 0].map(meters).into_iter().filter(|meters| !meters.is_empty()));
        details.extend(shares[1].1.map(|memory| format!("mem {:.0}%", memory * 100.0)));
        details.push(pluralize(store.node_tally(&node.id).running, "task", "tasks"));
    }
    let tile = Tile::new(&node.hostname, assessment.node(node), details);
    match condition(node).filter(|_| tile.status == Status::Inactive) {
        Some(availability) => Tile { state: text::clean(availability).to_uppercase(), ..tile },
        None => tile.marked(assessment.causes.contains(&Subject::Node(node.id.clone()))),
    }
}

/// Draws the task failures, outages and changes of the last hour. Unobserved time is dotted.
fn draw_last_hour(cluster: &Cluster, label_width: u16, area: Rect, buf: &mut Buffer) {
    if area.is_empty() {
        return;
    }
    let (store, now) = (cluster.model.live(), cluster.manager_now());
    let [label, rest] = Layout::horizontal([label_width.into(), Constraint::Fill(1)]).areas(area);
    let [chart, legend] = match area.height {
        1 => Layout::horizontal([Constraint::Fill(1), Constraint::Fill(2)]).spacing(2).areas(rest),
        _ => Layout::vertical([Constraint::Fill(1), Constraint::Length(1)]).areas(rest),
    };
    let label = Rect::new(label.x, chart.bottom() - 1, label_width - 1, 1);
    Line::styled("last hour", cluster.style(Slot::Title)).right_aligned().render(label, buf);
    let (from, columns) = (now.add_nanos(-HOUR_NANOS), i64::from(chart.width.max(1)));
    let recent = || store.journal().iter().rev().take_while(|entry| entry.at >= from);
    let of = |category| recent().filter(|entry| entry.meaning == category).collect();
    let [changes, outages]: [Vec<_>; 2] = [EntryCategory::Change, EntryCategory::NodeLost].map(of);
    let mut site_outages = store.site_outages(now);
    site_outages.retain(|outage| outage.to >= from);
    let counts = failures(store.journal(), from, now, columns as usize);
    let max = counts.iter().copied().fold(MIN_CHART_MAX, u32::max);
    let gaps = store.unobserved(Period { from, to: now });
    let time = |column: u16| from.add_nanos(i64::from(column) * HOUR_NANOS / columns);
    for (column, count) in (0..chart.width).zip(&counts) {
        let period = Period { from: time(column), to: time(column + 1) };
        let eighths = (count * u32::from(chart.height) * 8).div_ceil(max);
        let mut has_change = changes.iter().any(|change| period.contains(change.at));
        let has_outage = outages.iter().any(|outage| period.contains(outage.at))
            || site_outages
                .iter()
                .any(|outage| outage.from <= period.to && outage.to >= period.from);
        for row in 0..chart.height {
            let (symbol, slot) = match eighths.saturating_sub(u32::from(row) * 8).min(8) {
                _ if has_outage && row == 0 => ("✗", Slot::Critical),
                0 if std::mem::take(&mut has_change) => ("▲", Slot::Info),
                0 if row > 0 => break,
                0 if gaps.iter().any(|gap| gap.contains(period.to)) => ("·", Slot::Border),
                0 => (BARS[1], Slot::Ok),
                eighths => (BARS[eighths as usize], Slot::Warn),
            };
            let position = (chart.x + column, chart.bottom() - 1 - row);
            buf[position].set_symbol(symbol).set_style(cluster.style(slot));
        }
    }
    let total: u32 = counts.iter().sum();
    let seen = if gaps.is_empty() && cluster.is_live() { "" } else { " seen" };
    let mut parts = Vec::new();
    if total > 0 || outages.is_empty() && changes.is_empty() && site_outages.is_empty() {
        parts.push(format!("{}{seen}", pluralize(total, "failure", "failures")));
    }
    if !outages.is_empty() {
        parts.push(format!("✗ {}", pluralize(outages.len(), "node outage", "node outages")));
    }
    if !site_outages.is_empty() {
        parts.push(format!("✗ {}", pluralize(site_outages.len(), "site outage", "site outages")));
    }
    if let Some(change) = changes.first() {
        let age = text::format_age(change.at.age(now));
        parts.push(format!("▲ {age} ago: {} {}", change.name, change.description()));
    }
    let summary = text::truncate(&text::clean(&parts.join("  ")), legend.width.into()).into_owned();
    Line::styled(summary, cluster.style(Slot::Dim)).render(legend, buf);
}
