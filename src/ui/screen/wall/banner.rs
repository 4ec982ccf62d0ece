//! The top of every page: the worst object or state in large letters, and the problems below it.

use std::cmp::Reverse;

use ratatui::{
    buffer::Buffer,
    layout::Rect,
    style::Modifier,
    text::{Line, Span},
    widgets::Widget,
};
use skep_base::{sort::SharedSort, text::format_age};
use skep_cluster::spec::without_variable_values;
use skep_config::Slot;
use skep_session::observer::ConnectionState;
use skep_triage::{Problem, RuleId};

use crate::{
    screen::{
        problems::format,
        wall::{
            draw::{cluster_name, draw_lines},
            status::{Assessment, Level, Status},
        },
    },
    state::cluster::Cluster,
    widget::{big_text::BigText, text},
};

/// The width of a problem's glyph and age, including the gaps.
const INDENT: usize = 8;

/// Draws the banner and up to `max_rows` rows of problems. The banner takes the rows that the
/// problems leave, so that nothing below `area` moves.
pub(super) fn draw(all: &[Assessment<'_>], max_rows: u16, area: Rect, buf: &mut Buffer) {
    let Some(worst) = all.iter().rev().max_by_key(|each| each.status.rank()) else { return };
    let lines = problem_lines(all, area.width.into(), max_rows.into());
    let banner = Rect { height: area.height - lines.len() as u16, ..area };
    draw_lines(buf, Rect { y: banner.bottom(), height: lines.len() as u16, ..area }, lines);

    let appearance = &worst.cluster.settings.appearance;
    let level = worst.status.level();
    let style = level.fill(&appearance.theme).add_modifier(Modifier::BOLD);
    buf.set_style(banner, style);
    // The size doesn't depend on the number of problems.
    let height = (area.height - max_rows).saturating_sub(1);
    let enlarge = |headline: &str| {
        let text = BigText::new(headline)?;
        let scale = text.max_scale(area.width.saturating_sub(2), height, appearance.ascii);
        (scale > 0).then_some((text, scale))
    };

    let choices = headlines(worst, all);
    let enlarged = choices.iter().find_map(|(large, small)| Some((enlarge(large)?, small)));
    let (large, caption, y) = match enlarged {
        Some((large, small)) => {
            (Some(large), small.clone(), banner.bottom() - u16::from(!small.is_empty()))
        }
        None => {
            let (large, small) = &choices[0];
            let text = format!("{} {large}  {small}", level.glyph());
            (None, text.trim_end().to_owned(), banner.y + banner.height / 2)
        }
    };
    if let Some((text, scale)) = large {
        text.draw(scale, Rect { height: y - banner.y, ..banner }, buf, style);
    }
    let caption = Line::raw(text::truncate_words(&caption, area.width.into())).centered();
    caption.render(Rect { y, height: 1, ..area }.intersection(banner), buf);
}

/// Returns the possible headlines, the most informative first. Each has its large and its small text.
fn headlines(worst: &Assessment<'_>, all: &[Assessment<'_>]) -> Vec<(String, String)> {
    let states = worst.headlines();
    let needs_cluster =
        worst.status.is_outdated() || all.len() > 1 && worst.status.level() > Level::Ok;
    let cluster = needs_cluster.then(|| cluster_name(worst.cluster, all.len()));
    let count: usize = all.iter().map(|each| each.cluster.active_problems().count()).sum();
    let faults = (count > 1 && !worst.status.is_outdated()).then(|| format!("{count} problems"));
    let caption = |first: Option<&str>| {
        Vec::from_iter([first, cluster.as_deref(), faults.as_deref()].into_iter().flatten())
            .join("  ·  ")
    };

    let names = &worst.cluster.model.names;
    let object = worst.worst_object().map(|name| names.title(&text::clean(name), usize::MAX));
    let mut choices = Vec::new();
    if let Some(name) = &object {
        choices.push((name.clone(), caption(Some(&states[0]))));
    } else if let Some(cluster) = &cluster {
        choices.push((format!("{cluster} {}", states[0]), String::new()));
    }
    choices.extend(states.into_iter().map(|state| (state, caption(object.as_deref()))));
    choices
}

/// Returns the reason why a cluster's data is missing or old, if it is.
fn data_notice(assessment: &Assessment<'_>) -> Option<String> {
    let cluster = assessment.cluster;
    let observer = assessment.cluster.observer();
    let age = format_age(observer.data_age());
    match (&cluster.connection().state, observer.unresponsive_list()) {
        (ConnectionState::Lost { .. }, _) => observer.disconnect_reason().map(Into::into),
        (ConnectionState::Connecting { endpoint }, _) => Some(format!("connecting to {endpoint}")),
        _ if observer.is_stale() => Some(format!("the manager has been silent for {age}")),
        (_, Some((list, age))) => Some(format!("{list} silent for {}", format_age(age))),
        _ if assessment.status == Status::Paused => Some("the display is paused".to_owned()),
        _ => cluster.model.live().unavailable().essential_summary(),
    }
}

/// Returns the data notices and then the problems of all clusters, worst first.
fn problem_lines(all: &[Assessment<'_>], width: usize, max_rows: usize) -> Vec<Line<'static>> {
    let Some(first) = all.first().filter(|_| max_rows > 0) else { return Vec::new() };
    let available = width.saturating_sub(INDENT).max(1);
    let prefix = |cluster: &Cluster| match all.len() {
        1 => String::new(),
        count => format!("{}: ", cluster_name(cluster, count)),
    };
    let mut worst_first: Vec<&Assessment<'_>> = all.iter().collect();
    worst_first.shared_sort_by_key(|each| Reverse(each.status.rank()));
    // Each item has a color, a glyph with an age, a full message and a one-line message.
    let mut items: Vec<(Slot, String, String, String)> = Vec::new();
    let mut problems: Vec<(&Cluster, &Problem)> = Vec::new();
    for each in worst_first {
        if let Some(notice) = data_notice(each) {
            let level = each.status.level();
            let message = prefix(each.cluster) + &notice;
            items.push((level.slot(), level.glyph().to_owned(), message.clone(), message));
        }
        // Lost quorum is already given as the reason for the lost connection.
        let is_reason = each.cluster.observer().leaderless().is_some();
        let own = each.cluster.active_problems();
        let own = own.filter(|problem| !is_reason || problem.rule != RuleId::QuorumLost);
        problems.extend(own.map(|problem| (each.cluster, problem)));
    }
    let total = items.len() + problems.len();
    problems
        .shared_sort_by_key(|(c, p)| (Reverse(p.severity), !p.is_new(c.model.now), p.urgency()));
    items.extend(problems.into_iter().take(max_rows).map(|(cluster, problem)| {
        let now = cluster.model.now;
        let prefix = prefix(cluster);
        let names = &cluster.model.names;
        let short =
            format::fit_message(problem, names, available.saturating_sub(text::width(&prefix)));
        let lead =
            format!("{} {:>4}", format::glyph(problem.severity), problem.since.format_age(now));
        (
            format::slot(problem.severity),
            lead,
            prefix.clone() + &without_variable_values(&format::message(problem, names)),
            prefix + &without_variable_values(&short),
        )
    }));
    let mut spare_rows = max_rows.saturating_sub(total);
    let mut lines = Vec::new();
    for (index, (slot, lead, full, short)) in items.iter().take(max_rows).enumerate() {
        let full = text::clean(full);
        let mut parts: Vec<String> =
            text::wrap_words(&full, available).take(spare_rows + 2).map(Into::into).collect();
        if parts.len() > spare_rows + 1 || total > max_rows {
            let is_last = index + 1 == max_rows && total > max_rows;
            let more =
                if is_last { format!("  +{} more", total - max_rows) } else { String::new() };
            let short = text::clean(short);
            parts = vec![format!(
                "{}{more}",
                text::truncate_words(&short, available.saturating_sub(more.len()))
            )];
        }
        spare_rows -= parts.len().saturating_sub(1);
        let leads = std::iter::once(lead.as_str()).chain(std::iter::repeat(""));
        let line = |(lead, part)| {
            let text_style = first.cluster.style(Slot::Text).add_modifier(Modifier::BOLD);
            Line::from(vec![
                Span::styled(format!("{lead:INDENT$}"), first.cluster.style(*slot)),
                Span::styled(part, text_style),
            ])
        };
        lines.extend(leads.zip(parts).map(line));
    }
    lines
}
