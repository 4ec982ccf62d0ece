//! One cluster's section of the board: its services, its nodes and its last hour.

use std::{collections::BTreeMap, time::Duration};

use ratatui::{
    buffer::Buffer,
    layout::{Constraint, Layout, Rect},
    text::{Line, Span},
    widgets::Widget,
};
use skep_base::{
    sort::SharedSort,
    text::{format_age, pluralize},
};
use skep_cluster::{
    Entry, EntryCategory, Node, Period, Service, StatePart, Store, Subject, Timestamp, failures,
    sites::SiteState, spec::without_variable_values, wiring::Site,
};
use skep_config::Slot;
use skep_triage::{
    explain::why::{LastChange, last_change},
    facts::sites::Figures,
};

use crate::{
    names::{NameKind, order::natural_cmp},
    pane::unavailable_message,
    screen::{
        map::draw::condition,
        services,
        wall::{
            bands::{Bands, LABEL_WIDTH, Stack, Tiles},
            status::{Assessment, Status},
            tiles::{Grid, Group, Tile, TileFigures},
        },
    },
    state::{cluster::Cluster, node_shares::NodeShares},
    widget::text,
};

const HOUR_NANOS: i64 = 3_600_000_000_000;
/// The most by which the journal and a service can differ about the time of the same change.
const SAME_CHANGE_MARGIN: Duration = Duration::from_secs(2);
/// The chart's scale never gets finer than this, so that a single failure is a small bar.
const MIN_CHART_MAX: u32 = 4;
const BARS: [&str; 9] = [" ", "▁", "▂", "▃", "▄", "▅", "▆", "▇", "█"];

pub(super) fn draw(assessment: &Assessment<'_>, area: Rect, buf: &mut Buffer) {
    let cluster = assessment.cluster;
    let store = assessment.cluster.model.live();
    if cluster.connection().last_update.is_none() {
        return draw_notice(cluster, "no data yet", area, buf);
    }
    let chart_height = match area.height {
        ..12 => 1,
        12..20 => 2,
        20..36 => 3,
        _ => 4,
    };
    let [body, chart] =
        Layout::vertical([Constraint::Fill(1), Constraint::Length(chart_height)]).areas(area);
    // A wall of gray tiles would show nothing but their number.
    let has_tested_site = assessment.sites.iter().any(|(_, state)| *state != SiteState::Untested);
    let tested_sites = assessment.sites.iter().filter(|_| has_tested_site);
    let site_tiles = tested_sites.map(|(site, state)| site_tile(assessment, site, *state));
    let nodes_message = unavailable_message(cluster, StatePart::Nodes);
    let node_tiles = if nodes_message.is_some() { Vec::new() } else { node_tiles(assessment) };
    let tiles = Tiles {
        sites: (!assessment.sites.is_empty()).then(|| Group::new("sites", site_tiles.collect())),
        stacks: stacks(assessment),
        nodes: Group::new("nodes", node_tiles),
    };
    let grid = Grid {
        appearance: &cluster.settings.appearance,
        area: body,
        label_width: LABEL_WIDTH,
        columns: 1,
        is_outdated: assessment.status.is_outdated(),
    };
    let bands = Bands::new(&tiles, grid);
    bands.draw(buf);
    let [sites_area, services_area, nodes_area] = bands.notice_areas();

    if !has_tested_site {
        let label = format!("{:>1$} ", "sites", usize::from(bands.label_width()) - 1);
        let count = format!(" {} not tested", assessment.sites.len());
        let label = Span::styled(label, cluster.style(Slot::Title));
        Line::from(vec![label, Span::styled(count, cluster.style(Slot::Dim))])
            .render(sites_area, buf);
    }
    if store.services().len() == 0 {
        let message = unavailable_message(cluster, StatePart::Services);
        draw_notice(cluster, &message.unwrap_or("no services".into()), services_area, buf);
    }
    if let Some(message) = nodes_message {
        draw_notice(cluster, &format!("nodes {message}"), nodes_area, buf);
    }
    draw_last_hour(cluster, bands.label_width(), chart, buf);
}

fn draw_notice(cluster: &Cluster, message: &str, area: Rect, buf: &mut Buffer) {
    let middle = Rect { y: area.y + area.height / 2, height: area.height.min(1), ..area };
    Line::styled(message, cluster.style(Slot::Dim)).centered().render(middle, buf);
}

/// Returns the tiles of the services by stack. The services without a stack come last.
fn stacks(assessment: &Assessment<'_>) -> Vec<Stack> {
    let mut all: Vec<&Service> = assessment.cluster.model.live().services().collect();
    all.shared_sort_by(|a, b| natural_cmp(&a.name, &b.name));
    let mut by_stack: BTreeMap<String, Vec<Tile>> = BTreeMap::new();
    for service in all {
        let name = text::clean(service.stack.as_deref().unwrap_or("")).into_owned();
        by_stack.entry(name).or_default().push(service_tile(assessment, service));
    }
    let mut stacks =
        Vec::from_iter(by_stack.into_iter().map(|(name, tiles)| Stack { name, tiles }));
    stacks.shared_sort_by(|a, b| {
        a.name.is_empty().cmp(&b.name.is_empty()).then_with(|| natural_cmp(&a.name, &b.name))
    });
    stacks
}

fn node_tiles(assessment: &Assessment<'_>) -> Vec<Tile> {
    let cluster = assessment.cluster;
    let mut all: Vec<&Node> = cluster.model.live().nodes().collect();
    all.shared_sort_by(|a, b| natural_cmp(&a.hostname, &b.hostname));
    all.into_iter().map(|node| node_tile(assessment, node)).collect()
}

fn site_tile(assessment: &Assessment<'_>, site: &Site, state: SiteState) -> Tile {
    let cluster = assessment.cluster;
    let traffic = cluster.model.site_traffic.get(&site.address, cluster.manager_now());
    let figures = traffic.map(|traffic| &traffic.figures);
    // Requests that never reach a site are missing from its log, whose figures then look healthy.
    let figures = figures.filter(|figures| state != SiteState::Down || figures.is_failing());
    let [rate, failed, _] = Figures::cells(figures);
    // The figures include the failures of scanners, and those that have not lasted long enough.
    let has_uncounted_failures = state == SiteState::Ok && figures.is_some_and(Figures::is_failing);
    let failed_share = |figures: &Figures| {
        if has_uncounted_failures { None } else { figures.failed_share }
    };
    let details = match figures.map(failed_share) {
        None => Vec::new(),
        Some(None) => vec![format!("{rate}/s")],
        Some(Some(_)) => {
            let shortest = if state.is_outage() { failed.clone() } else { format!("{rate}/s") };
            vec![format!("{rate}/s {failed} failed"), format!("{rate}/s {failed}"), shortest]
        }
    };
    let label =
        if state <= SiteState::Slow { state.id().to_uppercase() } else { state.id().to_owned() };
    let address = text::clean(&site.address);
    let name = cluster.model.names.short(NameKind::Site, &address);
    let mut tile = Tile::new(&name, assessment.site(site, state), details).with_state(label);
    if let Some(traffic) = traffic {
        let rates = traffic.chart.iter().map(|step| Some((*step)?.per_second));
        tile.figures = TileFigures::Traffic(rates.collect());
    }
    tile
}

fn service_tile(assessment: &Assessment<'_>, service: &Service) -> Tile {
    let cluster = assessment.cluster;
    let status = assessment.service(service);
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

fn node_tile(assessment: &Assessment<'_>, node: &Node) -> Tile {
    let store = assessment.cluster.model.live();
    let mut meters = Vec::new();
    let mut details = Vec::new();
    if node.is_up() && store.tasks_known() {
        let shares = NodeShares::of(node, store, assessment.cluster.manager_now());
        let named = [("cpu", shares.cpu), ("mem", shares.memory), ("disk", shares.disk)];
        if store.has_cluster_usage() || store.has_cluster_host_metrics() {
            meters.extend(named.into_iter().filter_map(|(name, share)| Some((name, share?))));
        }

        let percentages =
            meters.iter().map(|(name, share)| format!("{name} {:.0}%", share * 100.0));
        let percentages = Vec::from_iter(percentages);
        details.extend((1..=percentages.len()).rev().map(|count| percentages[..count].join(" ")));
        details.push(pluralize(store.node_tally(&node.id).running, "task", "tasks"));
    }

    let name = assessment.cluster.model.names.node(&node.hostname);
    let mut tile = Tile::new(name, assessment.node(node), details);
    if !meters.is_empty() {
        tile.figures = TileFigures::Meters(meters);
    }
    match condition(node).filter(|_| tile.status == Status::Inactive) {
        Some(availability) => tile.with_state(text::clean(availability).to_uppercase()),
        None => tile.marked(assessment.causes.contains(&Subject::Node(node.id.clone()))),
    }
}

/// Draws the task failures, outages and changes of the last hour. Unobserved time is dotted.
fn draw_last_hour(cluster: &Cluster, label_width: u16, area: Rect, buf: &mut Buffer) {
    if area.is_empty() {
        return;
    }
    let store = cluster.model.live();
    let now = cluster.manager_now();
    let [label, rest] = Layout::horizontal([label_width.into(), Constraint::Fill(1)]).areas(area);
    let [chart, legend] = match area.height {
        1 => Layout::horizontal([Constraint::Fill(1), Constraint::Fill(2)]).spacing(2).areas(rest),
        _ => Layout::vertical([Constraint::Fill(1), Constraint::Length(1)]).areas(rest),
    };
    let label = Rect::new(label.x, chart.bottom() - 1, label_width - 1, 1);
    Line::styled("last hour", cluster.style(Slot::Title)).right_aligned().render(label, buf);
    let (from, columns) = (now.add_nanos(-HOUR_NANOS), i64::from(chart.width.max(1)));
    let recent = || store.journal().iter().rev().take_while(|entry| entry.at >= from);
    let changes = Vec::from_iter(recent().filter(|entry| is_change(entry)));
    let outages = Vec::from_iter(recent().filter(|entry| entry.meaning == EntryCategory::NodeLost));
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
    let legend = draw_log_coverage(cluster, legend, buf);
    if let Some(change) = latest_change(store, changes.first().copied(), from) {
        // A removal, for example, leaves no trace if no skep was watching.
        let may_be_superseded = gaps.iter().any(|gap| gap.to > change.at);
        // A long prefix would leave no room for the service and its change.
        let name_width = usize::from(legend.width / 2);
        let qualifier = if may_be_superseded { "last seen " } else { "" };
        parts.push(format!(
            "▲ {qualifier}{} ago: {} {}",
            format_age(change.at.age(now)),
            cluster.model.names.title(&text::clean(&change.service), name_width),
            without_variable_values(&change.description)
        ));
    }
    let summary =
        cluster.model.names.fit_message(&text::clean(&parts.join("  ")), legend.width.into());
    // Cutting between words would drop a long name altogether.
    let summary = text::truncate(&summary, legend.width.into()).into_owned();
    Line::styled(summary, cluster.style(Slot::Dim)).render(legend, buf);
}

/// Returns true if the entry records a change that someone made to a service or a node.
fn is_change(entry: &Entry) -> bool {
    use EntryCategory::{Availability, Change, Labels};
    matches!(entry.meaning, Change | Availability | Labels)
}

/// Draws whether all logs are read at the right of `area`. Returns the rest of the area.
fn draw_log_coverage(cluster: &Cluster, area: Rect, buf: &mut Buffer) -> Rect {
    let text = match cluster.model.live().count_unread_services() {
        Some(0) if cluster.is_live() => "following logs".to_owned(),
        Some(0) | None => return area,
        Some(unread) => format!("{} not read", pluralize(unread, "log", "logs")),
    };

    let width = Constraint::Length(text::width(&text) as u16);
    let [rest, own] = Layout::horizontal([Constraint::Fill(1), width]).spacing(2).areas(area);
    Line::styled(text, cluster.style(Slot::Dim)).render(own, buf);
    rest
}

/// Returns the latest change since `from`. That is the journal's `recorded` one, unless a service
/// shows a later change that was made while skep was not connected.
fn latest_change(store: &Store, recorded: Option<&Entry>, from: Timestamp) -> Option<LastChange> {
    let after = recorded.map_or(from, |entry| entry.at.saturating_add(SAME_CHANGE_MARGIN));
    let newest = store.services().max_by_key(|service| store.spec_changed_at(service));
    let newer = newest.filter(|service| store.spec_changed_at(service) > Some(after));
    let missed = newer.and_then(|service| last_change(store, service));
    missed.or_else(|| {
        let entry = recorded?;
        let description = entry.description().to_string();
        Some(LastChange { service: entry.name.clone(), at: entry.at, description })
    })
}
