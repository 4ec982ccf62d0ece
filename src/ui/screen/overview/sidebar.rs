//! The Overview's panes that take no focus: the sites and the current problems.

use ratatui::{
    Frame,
    layout::{Margin, Rect},
    text::{Line, Span},
};
use skep_base::sort::SharedSort;
use skep_cluster::{sites::SiteState, wiring::Site};
use skep_config::Slot;
use skep_triage::{
    Problem,
    facts::sites::{Figures, SiteTraffic, site_state},
};

use crate::{
    actions::{ActionKind, views::View},
    names::NameKind,
    pane::{draw_border, draw_lines},
    screen::{overview::MAX_SIDEBAR_LINES, problems::format},
    state::cluster::Cluster,
    table::health::Health,
    widget::{history, text},
};

/// The maximum number of lines of one problem's message.
const MAX_MESSAGE_LINES: usize = 3;
/// The columns in front of a message or a site, which hold its glyph.
const INDENT: usize = 2;
/// The width of a site's figures, such as ` 0.4/s  100% fail`.
const FIGURES_WIDTH: usize = 18;
/// The width of a pane's borders and padding.
const PANE_MARGINS: u16 = 4;
const SPARKLINE_WIDTHS: std::ops::RangeInclusive<usize> = 5..=15;

/// Returns true if there is anything to chart. An unattended Overview charts nothing, so that it
/// costs no requests and no terminal output.
pub(crate) fn has_charts(cluster: &Cluster) -> bool {
    let model = &cluster.model;
    let has_data = model.store().has_cluster_usage() || !model.traffic.is_empty();
    has_data && model.store().services().len() > 0 && !cluster.sampling.is_idle(cluster.now())
}

/// Draws a pane whose title has its count and the key that opens the full view.
fn draw_pane(
    cluster: &Cluster,
    view: View,
    count: usize,
    frame: &mut Frame<'_>,
    area: Rect,
) -> Rect {
    let key = cluster.key_hint(ActionKind::GoTo(view));
    let title = Line::from(vec![
        Span::styled(format!(" {} ", view.name()), cluster.style(Slot::Title)),
        Span::styled(format!("{count} (press {key}) "), cluster.style(Slot::Dim)),
    ]);
    draw_border(cluster, frame, area, title, false).inner(Margin::new(1, 0))
}

/// Returns how many of `count` items fit in `height` lines, if one line must count the others.
fn fitting_count(count: usize, height: usize) -> usize {
    if count > height { height.saturating_sub(1).max(1) } else { count }
}

fn more_line(cluster: &Cluster, hidden: usize) -> Option<Line<'static>> {
    let more = format!("{:INDENT$}and {hidden} more", "");
    (hidden > 0).then(|| Line::styled(more, cluster.style(Slot::Dim)))
}

/// Returns the sites whose state is known, worst first.
pub(super) fn tested_sites(cluster: &Cluster) -> Vec<(&Site, SiteState)> {
    let store = cluster.model.store();
    let sites = store.wiring().sites().iter();
    let mut sites =
        Vec::from_iter(sites.map(|site| (site, site_state(store, site, cluster.model.now))));
    sites.retain(|(_, state)| *state != SiteState::Untested);
    sites.shared_sort_by_key(|(_, state)| (*state).min(SiteState::Recovering));
    sites
}

pub(super) fn draw_sites(
    cluster: &Cluster,
    sites: &[(&Site, SiteState)],
    frame: &mut Frame<'_>,
    area: Rect,
) {
    let inner = draw_pane(cluster, View::Sites, sites.len(), frame, area);
    let shown = &sites[..fitting_count(sites.len(), inner.height.into())];

    let addresses = Vec::from_iter(shown.iter().map(|(site, _)| text::clean(&site.address)));
    let addresses = Vec::from_iter(addresses.iter().map(|address| &**address));
    let available = usize::from(inner.width).saturating_sub(INDENT + FIGURES_WIDTH);
    let name_width =
        addresses.iter().map(|name| text::width(name)).max().unwrap_or(0).min(available);
    let names = cluster.model.names.fit_all(NameKind::Site, &addresses, name_width);
    let chart_width = (available - name_width).saturating_sub(2).min(*SPARKLINE_WIDTHS.end());

    let mut lines = Vec::new();
    for ((site, state), name) in shown.iter().zip(names) {
        let (glyph, slot) = site_glyph(*state);
        let mut line = Line::from(vec![
            Span::styled(text::pad(glyph, INDENT), cluster.style(slot)),
            Span::styled(text::pad(&name, name_width), cluster.style(Slot::Text)),
        ]);
        // Requests that never reach a site are missing from its log, which then looks healthy.
        let traffic = cluster.model.site_traffic.get(&site.address, cluster.model.now);
        match traffic.filter(|traffic| *state != SiteState::Down || traffic.figures.is_failing()) {
            Some(traffic) => line.extend(traffic_spans(cluster, traffic, *state, chart_width)),
            None => {
                let slot = if slot == Slot::Ok { Slot::Dim } else { slot };
                line.push_span(Span::styled(format!("  {}", state.id()), cluster.style(slot)));
            }
        }
        lines.push(line);
    }
    lines.extend(more_line(cluster, sites.len() - shown.len()));
    draw_lines(frame, inner, lines);
}

fn site_glyph(state: SiteState) -> (&'static str, Slot) {
    match state {
        SiteState::Down | SiteState::Failing => Health::Down.glyph_and_color(),
        SiteState::Slow => Health::Degraded.glyph_and_color(),
        SiteState::Recovering => Health::Changing.glyph_and_color(),
        SiteState::Untested => Health::Unknown.glyph_and_color(),
        SiteState::Responds | SiteState::Ok => Health::Healthy.glyph_and_color(),
    }
}

/// Returns a site's sparkline and its rate, and its failed share if it has an outage.
fn traffic_spans(
    cluster: &Cluster,
    traffic: &SiteTraffic,
    state: SiteState,
    chart_width: usize,
) -> Vec<Span<'static>> {
    let mut spans = Vec::new();
    if SPARKLINE_WIDTHS.contains(&chart_width) {
        let rates = Vec::from_iter(traffic.chart.iter().map(|step| Some((*step)?.per_second)));
        let line = history::sparkline(&rates, (history::peak(&rates) * 1.5).max(1.0), chart_width);
        spans.push(Span::styled(format!("  {line}"), cluster.style(Slot::Info)));
    }

    let [rate, failed, latency] = Figures::cells(Some(&traffic.figures));
    spans.push(Span::styled(format!(" {rate:>4}/s"), cluster.style(Slot::Text)));
    if state.is_outage() {
        spans.push(Span::styled(format!("  {failed} fail"), cluster.style(Slot::Critical)));
    } else if state == SiteState::Slow {
        spans.push(Span::styled(format!("  p95 {latency}"), cluster.style(Slot::Warn)));
    }
    spans
}

/// Returns the number of lines that the worst problems fill in a pane of `width` columns.
pub(super) fn problem_line_count(cluster: &Cluster, width: u16) -> u16 {
    let width = usize::from(width.saturating_sub(PANE_MARGINS));
    let worst = cluster.active_problems().take(MAX_SIDEBAR_LINES.into());
    worst.map(|problem| describe(cluster, problem, width, MAX_MESSAGE_LINES).len() as u16).sum()
}

/// Draws the problems that need attention, worst first.
pub(super) fn draw_problems(cluster: &Cluster, frame: &mut Frame<'_>, area: Rect) {
    let count = cluster.active_problems().count();
    let inner = draw_pane(cluster, View::Problems, count, frame, area);
    let height = usize::from(inner.height);
    let shown = fitting_count(count, height);

    let mut lines = Vec::new();
    for (index, problem) in cluster.active_problems().take(shown).enumerate() {
        // Each later problem keeps one line.
        let free = height.saturating_sub(lines.len() + count - index - 1);
        let max_lines = free.clamp(1, MAX_MESSAGE_LINES);
        lines.extend(describe(cluster, problem, inner.width.into(), max_lines));
    }
    lines.extend(more_line(cluster, count - shown));
    draw_lines(frame, inner, lines);
}

/// Returns a problem's message and then its cause, in at most `height` lines.
fn describe(
    cluster: &Cluster,
    problem: &Problem,
    width: usize,
    height: usize,
) -> Vec<Line<'static>> {
    let width = width.saturating_sub(INDENT);
    let names = &cluster.model.names;
    let message_height = MAX_MESSAGE_LINES.min(height);
    let full = format::message(problem, names);
    let has_room = text::wrap_words(&full, width).nth(message_height).is_none();
    // Wrapping leaves the ends of the lines unused.
    let capacity = width * (message_height + 1) / 2;
    let message = if has_room { full } else { format::fit_message(problem, names, capacity) };

    let mut lines = Vec::new();
    for part in wrap_into(&message, width, message_height) {
        let glyph = if lines.is_empty() { format::glyph(problem.severity) } else { "" };
        let glyph =
            Span::styled(text::pad(glyph, INDENT), cluster.style(format::slot(problem.severity)));
        lines.push(Line::from_iter(
            std::iter::once(glyph).chain(format::emphasize(problem, &part, cluster)),
        ));
    }

    let cause = format::with_short_names(problem, &problem.explanation, names);
    let parts =
        wrap_into(&cause, width, height - lines.len()).into_iter().filter(|part| !part.is_empty());
    let dim = cluster.style(Slot::Dim);
    lines.extend(parts.map(|part| Line::styled(format!("{:INDENT$}{part}", ""), dim)));
    lines
}

/// Wraps `message` into at most `height` lines. The last ends with an ellipsis if text is missing.
fn wrap_into(message: &str, width: usize, height: usize) -> Vec<String> {
    let whole_lines = text::wrap_words(message, width).take(height.saturating_sub(1));
    let mut lines: Vec<String> = whole_lines.map(str::to_owned).collect();
    let rest = &message[lines.iter().map(String::len).sum()..];
    if height > 0 && !rest.is_empty() {
        lines.push(text::truncate_words(rest, width).into_owned());
    }
    lines
}
