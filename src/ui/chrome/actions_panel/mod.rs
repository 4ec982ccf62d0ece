//! The Actions panel, which shows the progress of actions without taking keyboard focus.

pub(crate) mod action_card;
pub(crate) mod card;
pub(crate) mod maintenance_card;
pub(crate) mod stack_card;

use std::cmp::Reverse;

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_base::sort::SharedSort;
use skep_cluster::Timestamp;
use skep_config::Slot;
use skep_session::lifecycle::StackOperation;

use crate::{
    actions::{ActionKind, views::View},
    chrome::actions_panel::card::Card,
    pane::{clear, draw_border},
    popup::behavior::key_hints,
    screen::{problems, screen_state::ScreenState},
    state::cluster::Cluster,
    widget::text,
};

/// The panel takes at most 1/N of the screen's height.
const MAX_HEIGHT_DIVISOR: u16 = 3;
/// The maximum number of lines per detail message.
const MAX_DETAIL_LINES: usize = 4;

/// Up to this height of the body, an earlier failure takes one line, as a success always does.
const MAX_SHORT_BODY_HEIGHT: u16 = 22;

/// Below the log of a rollout, the panel has room for a title, the progress and one detail.
const MAX_HEIGHT_BELOW_LOG: u16 = 5;

/// Returns the height of the panel, or 0 if it is empty.
pub(crate) fn height(below: ScreenState<'_>, body: Rect) -> u16 {
    let max_height = max_height(below, body);
    match lines(below, body).len() as u16 {
        0 => 0,
        lines => (lines + 2).min(max_height),
    }
}

/// Returns true if the panel is above a diagnosis, and there is too little room for both.
fn yields_to_diagnosis(below: ScreenState<'_>, body: Rect) -> bool {
    below.screens.view == View::Problems && body.height <= MAX_SHORT_BODY_HEIGHT
}

/// Returns true if the panel follows only single services, below a log that shows the details.
fn yields_to_log(below: ScreenState<'_>) -> bool {
    let screens = below.screens;
    let operations = &below.cluster.operations;
    let has_other_cards = !operations.runner.stacks.is_empty()
        || !operations.jobs.is_empty()
        || operations.runner.maintenance.is_some();
    !has_other_cards
        && (screens.view == View::Logs
            || screens.previews_focus() && screens.preview.shows_rollout())
}

fn max_height(below: ScreenState<'_>, body: Rect) -> u16 {
    let height = body.height.div_ceil(MAX_HEIGHT_DIVISOR);
    if yields_to_diagnosis(below, body) {
        if below.cluster.operations.are_all_finished() {
            1
        } else {
            height.min(body.height.saturating_sub(problems::MIN_SPLIT_HEIGHT)).max(3)
        }
    } else if yields_to_log(below) {
        height.clamp(3, MAX_HEIGHT_BELOW_LOG)
    } else {
        height.max(3)
    }
}

/// Returns the width available for text inside the panel.
fn text_width(body: Rect) -> usize {
    body.width.saturating_sub(4).into()
}

fn lines(below: ScreenState<'_>, body: Rect) -> Vec<Line<'static>> {
    let cluster = below.cluster;
    let size = (text_width(body), usize::from(max_height(below, body).saturating_sub(2)));
    let is_shown = |started_at, title: &str| !cluster.has_left_panel(started_at, title);
    let stack_lines = |stack: &_| stack_card::lines(cluster, stack, size);
    let mut lines = Vec::new();
    for (index, mut card) in
        cards(cluster, size.0, MAX_DETAIL_LINES, is_shown, stack_lines).into_iter().enumerate()
    {
        // The details of the latest action are the only explanation of its result on other views.
        let is_explained = index == 0 && !yields_to_diagnosis(below, body);
        if cluster.is_success(card.started_at, card.title) {
            card::shrink(&mut card.lines);
        } else if card.is_finished && !is_explained && body.height <= MAX_SHORT_BODY_HEIGHT {
            card.lines.truncate(1);
        }
        lines.extend(card.lines);
    }
    lines
}

/// The lines of one action.
struct Entry<'a> {
    is_finished: bool,
    started_at: Timestamp,
    title: &'a str,
    lines: Vec<Line<'static>>,
}

/// Returns the panel's content without truncation, for the Actions page.
pub(crate) fn full_lines(cluster: &Cluster, width: usize) -> Vec<Line<'static>> {
    let untruncated = |stack: &_| stack_card::lines_with_limit(cluster, stack, width, usize::MAX);
    cards(cluster, width, usize::MAX, |_, _| true, untruncated)
        .into_iter()
        .flat_map(|card| card.lines)
        .collect()
}

/// Returns the entries of the actions whose start time and title `is_shown` accepts, with each
/// detail message limited to `max_lines` lines. Unfinished actions come first, newest first, so
/// that they stay visible when space is short.
fn cards(
    cluster: &Cluster,
    width: usize,
    max_lines: usize,
    is_shown: impl Fn(Timestamp, &str) -> bool,
    stack_lines: impl Fn(&StackOperation) -> Vec<Line<'static>>,
) -> Vec<Entry<'_>> {
    let operations = &cluster.operations;
    let mut cards = Vec::new();
    let mut add = |is_finished, started_at, title, lines: &dyn Fn() -> Vec<Line<'static>>| {
        if is_shown(started_at, title) {
            cards.push(Entry { is_finished, started_at, title, lines: lines() });
        }
    };

    if let Some(tracker) = &operations.runner.maintenance {
        let card =
            || maintenance_card::tracker_card(tracker, cluster).lines(cluster, width, max_lines);
        add(tracker.is_finished(), tracker.started_at, tracker.title(), &card);
    }
    for stack in operations.runner.stacks.iter().rev() {
        let plan = &stack.follow;
        add(plan.is_finished(), plan.started_at, &plan.title, &|| stack_lines(stack));
    }
    for follow in operations.runner.follows.iter().rev() {
        let card = || action_card::lines(cluster, follow, width, max_lines);
        add(follow.is_finished(), follow.started_at, &follow.title, &card);
    }
    for target in &operations.runner.unwritten {
        let card = || Card::of_unwritten(target).lines(cluster, width, max_lines);
        add(true, target.at, &target.outcome.title, &card);
    }
    for job in operations.jobs.iter().rev() {
        let card = || Card::of_job(job, cluster.manager_now()).lines(cluster, width, max_lines);
        add(job.is_finished(), job.started_at, &job.title, &card);
    }
    let abandoned = || maintenance_card::unfinished_lines(cluster, width, max_lines);
    add(false, cluster.manager_now(), "", &abandoned);

    cards.retain(|card| !card.lines.is_empty());
    // Among the targets of one operation, those that need attention come first.
    cards.shared_sort_by_key(|card| {
        (
            card.is_finished,
            Reverse(card.started_at),
            cluster.is_success(card.started_at, card.title),
        )
    });
    cards
}

pub(crate) fn draw(below: ScreenState<'_>, frame: &mut Frame<'_>, body: Rect) {
    let cluster = below.cluster;
    let mut lines = lines(below, body);
    if lines.is_empty() {
        return;
    }

    let height = height(below, body);
    let area = Rect { y: body.bottom().saturating_sub(height), height, ..body };
    clear(cluster, frame, area);
    if height == 1 {
        return draw_summary(below, frame, area);
    }

    let rows = usize::from(height.saturating_sub(2));
    let is_truncated = full_lines(cluster, text_width(body)).len() > lines.len().min(rows);
    let title = title(below, is_truncated, area.width.into());
    let inner = draw_border(cluster, frame, area, title, false);

    let rows = usize::from(inner.height);
    if rows > 1 && lines.len() > rows && !yields_to_log(below) {
        let more = format!("  … {} more lines", lines.len() - rows + 1);
        lines[rows - 1] = Line::styled(more, cluster.style(Slot::Dim));
    }
    for (row, line) in lines.into_iter().take(rows).enumerate() {
        let row_area =
            Rect { x: inner.x + 1, y: inner.y + row as u16, width: inner.width - 1, height: 1 };
        frame.render_widget(line, row_area);
    }
}

/// Returns the panel's title, with as many key hints as fit in `width`.
fn title(below: ScreenState<'_>, is_truncated: bool, width: usize) -> Line<'static> {
    const TITLE: &str = " Actions ";
    let cluster = below.cluster;
    let mut spans = vec![Span::styled(TITLE, cluster.style(Slot::Title))];
    let mut remaining_width = width.saturating_sub(TITLE.len() + 2);

    for (act, label) in offered_actions(cluster, is_truncated) {
        let Some(key) = cluster.key_for(act, below.context()) else { continue };
        let label = format!(" {label} ");
        // Omit a hint that does not fit completely.
        if let Some(rest) = remaining_width.checked_sub(text::width(&key) + text::width(&label)) {
            remaining_width = rest;
            spans.push(Span::styled(key, cluster.style(Slot::Key)));
            spans.push(Span::styled(label, cluster.style(Slot::Dim)));
        }
    }
    Line::from(spans)
}

/// Returns the actions that apply to the panel's entries, each with its label.
fn offered_actions(cluster: &Cluster, is_truncated: bool) -> Vec<(ActionKind, String)> {
    let operations = &cluster.operations;
    let mut offered = Vec::new();
    if is_truncated {
        offered.push((ActionKind::Actions, "show all".to_owned()));
    }
    if cluster.most_relevant_task().is_some() {
        offered.push((ActionKind::FailedLog, "log".to_owned()));
    }

    if !cluster.is_read_only() {
        offered.extend(rollback_label(cluster).map(|label| (ActionKind::FailedRollback, label)));
        if let Some(label) = cluster.restore_policy_label() {
            let canary = operations.canary_stack(cluster.model.live());
            let stack = canary.map(|(operation, _)| operation.request.stack());
            offered.push((ActionKind::RestorePolicy, with_stack_name(cluster, label, stack)));
        }
    }

    if operations.jobs.iter().any(|job| job.can_be_canceled()) {
        offered.push((ActionKind::Recover, "cancel".to_owned()));
    } else if operations
        .runner
        .running_maintenance()
        .is_some_and(|tracker| tracker.can_be_canceled())
    {
        offered.push((ActionKind::Recover, "undo".to_owned()));
    }
    if cluster.has_finished_actions() {
        offered.push((ActionKind::Dismiss, "dismiss".to_owned()));
    }
    offered
}

/// Returns the label of the key that undoes a deploy, a failed action or a removal, in that order.
fn rollback_label(cluster: &Cluster) -> Option<String> {
    if let Some(deploy) = cluster.operations.stack_to_roll_back() {
        let label = if deploy.is_rotation() { "undo rotation" } else { "roll back deploy" };
        return Some(with_stack_name(cluster, label, Some(deploy.request.stack())));
    }
    if cluster.rollback_change().is_some() {
        return Some("roll back".to_owned());
    }

    let removal = cluster.operations.last_removed_service(cluster.model.live())?;
    Some(format!("recreate {}", cluster.model.names.title(&text::clean(&removal.name), 32)))
}

/// Adds the stack that a key hint applies to, if the panel has several.
fn with_stack_name(cluster: &Cluster, label: &str, stack: Option<&str>) -> String {
    match stack {
        Some(stack) if cluster.operations.runner.stacks.len() > 1 => {
            format!("{label}: {}", text::clean(stack))
        }
        _ => label.to_owned(),
    }
}

/// Draws the latest action in one row, with the key that shows all of them.
fn draw_summary(below: ScreenState<'_>, frame: &mut Frame<'_>, area: Rect) {
    let cluster = below.cluster;
    let key = cluster.key_for(ActionKind::Actions, below.context());
    let hint = key_hints(cluster, &Vec::from_iter(key.as_deref().map(|key| (key, "show all"))));
    let width = usize::from(area.width).saturating_sub(hint.width() + 2);
    let mut line = full_lines(cluster, width).into_iter().next().unwrap_or_default();
    line.spans.insert(0, Span::raw(" "));
    line.extend([Span::raw(" ")].into_iter().chain(hint));
    frame.render_widget(line, area);
}
