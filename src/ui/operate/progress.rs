//! The Actions panel, which shows the progress of actions without taking keyboard focus.

use std::{cmp::Reverse, time::Duration};

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use skep_action::{
    follow::{ActionTracker, CanaryStatus, NextStep, Phase, PlanTracker, Rollout},
    plan::Change,
};
use skep_base::{
    sort::SharedSort,
    text::{bar, format_duration, format_duration_exact, pluralize},
};
use skep_cluster::{ServiceId, TaskHealthCheck, TaskId, TaskState, Timestamp};
use skep_config::Slot;
use skep_session::StackRequest;

use super::{Operator, card::Card};
use crate::{
    app::{Effect, cluster::Cluster},
    chrome::{clear, draw_border},
    input::actions::ActionKind,
    operate::{maintenance_card, stack_card},
    popup::{Page, PageKind, Popup, Quit, behavior::key_hints},
    screen::{kinds::View, problems, screen_state::ScreenState},
    widget::text,
};

/// The panel takes at most 1/N of the screen's height.
const MAX_HEIGHT_DIVISOR: u16 = 3;
/// The maximum number of lines per detail message.
const MAX_DETAIL_LINES: usize = 4;

/// Up to this height of the body, a finished action takes one line.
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
    let has_other_cards = !operations.stacks.is_empty()
        || !operations.jobs.is_empty()
        || operations.maintenance.is_some();
    !has_other_cards
        && (screens.view == View::Logs
            || screens.previews_focus() && screens.preview.shows_rollout())
}

/// Shown after demoting the only manager that skep could use.
const DEMOTED_WARNING: &str = "skep was connected to this node and can't reach another manager. \
    The Swarm's current state is unknown.";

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
        let is_brief = cluster.is_success(card.started_at, card.title) || !is_explained;
        if card.is_finished && is_brief && body.height <= MAX_SHORT_BODY_HEIGHT {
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
fn full_lines(cluster: &Cluster, width: usize) -> Vec<Line<'static>> {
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
    stack_lines: impl Fn(&PlanTracker) -> Vec<Line<'static>>,
) -> Vec<Entry<'_>> {
    let operations = &cluster.operations;
    let mut cards = Vec::new();
    let mut add = |is_finished, started_at, title, lines: &dyn Fn() -> Vec<Line<'static>>| {
        if is_shown(started_at, title) {
            cards.push(Entry { is_finished, started_at, title, lines: lines() });
        }
    };
    if let Some(tracker) = &operations.maintenance {
        let card =
            || maintenance_card::tracker_card(tracker, cluster).lines(cluster, width, max_lines);
        add(tracker.is_finished(), tracker.started_at, tracker.title(), &card);
    }
    for plan in operations.stacks.iter().rev().map(|stack| &stack.follow) {
        add(plan.is_finished(), plan.started_at, &plan.title, &|| stack_lines(plan));
    }
    for follow in operations.follows.iter().rev() {
        let card = || action_card(cluster, follow, width, max_lines);
        add(follow.is_finished(), follow.started_at, &follow.title, &card);
    }
    for target in &operations.unwritten {
        let card = || target.card().lines(cluster, width, max_lines);
        add(true, target.at, &target.outcome.title, &card);
    }
    for job in operations.jobs.iter().rev() {
        let card = || job.card(cluster.manager_now()).lines(cluster, width, max_lines);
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
    let has_finished = cluster.has_finished_actions();
    let undoable = cluster.operations.stack_to_roll_back();
    let stack = undoable.map(|operation| operation.request.stack());
    let undo_label = if undoable.is_some_and(|operation| operation.is_rotation()) {
        "undo rotation"
    } else {
        "roll back deploy"
    };
    let canary = cluster.operations.canary_stack(cluster.model.live());
    let canary = canary.as_ref().map(|(operation, _)| operation.request.stack());
    // With several stacks, each key hint names the stack that it applies to.
    let with_stack_name = |label: &str, stack: Option<&str>| match stack {
        Some(stack) if cluster.operations.stacks.len() > 1 => {
            format!("{label}: {}", text::clean(stack))
        }
        _ => label.to_owned(),
    };
    let height = height(below, body);
    let area = Rect { y: body.bottom().saturating_sub(height), height, ..body };
    clear(cluster, frame, area);
    if height == 1 {
        return draw_summary(below, frame, area);
    }
    let mut hints = vec![Span::styled(" Actions ", cluster.style(Slot::Title))];
    let mut remaining_width = usize::from(area.width).saturating_sub(" Actions ".len() + 2);
    let can_cancel_job = cluster.operations.jobs.iter().any(|job| job.can_be_canceled());
    let may_write = !cluster.is_read_only();
    let policy = cluster.restore_policy_label();
    let removed = cluster.operations.last_removed_service(cluster.model.live());
    let rows = usize::from(height.saturating_sub(2));
    let is_truncated = full_lines(cluster, text_width(body)).len() > lines.len().min(rows);
    for (act, label, is_available) in [
        (ActionKind::Actions, "show all".to_owned(), is_truncated),
        (ActionKind::FailedLog, "log".to_owned(), cluster.most_relevant_task().is_some()),
        (
            ActionKind::FailedRollback,
            with_stack_name(undo_label, stack),
            stack.is_some() && may_write,
        ),
        (
            ActionKind::FailedRollback,
            "roll back".to_owned(),
            may_write && stack.is_none() && cluster.rollback_change().is_some(),
        ),
        (
            ActionKind::FailedRollback,
            removed.map_or(String::new(), |removal| {
                format!("recreate {}", cluster.model.names.title(&text::clean(&removal.name), 32))
            }),
            may_write
                && stack.is_none()
                && cluster.rollback_change().is_none()
                && removed.is_some(),
        ),
        (
            ActionKind::RestorePolicy,
            with_stack_name(policy.unwrap_or_default(), canary),
            may_write && policy.is_some(),
        ),
        (
            ActionKind::Recover,
            "undo".to_owned(),
            !can_cancel_job
                && cluster.operations.running_maintenance().is_some_and(|t| t.can_be_canceled()),
        ),
        (ActionKind::Recover, "cancel".to_owned(), can_cancel_job),
        (ActionKind::Dismiss, "dismiss".to_owned(), has_finished),
    ] {
        let Some(key) = cluster.key_for(act, below.context()).filter(|_| is_available) else {
            continue;
        };
        let label = format!(" {label} ");
        // Omit a hint that does not fit completely.
        let Some(rest) = remaining_width.checked_sub(text::width(&key) + text::width(&label))
        else {
            continue;
        };
        remaining_width = rest;
        hints.push(Span::styled(key, cluster.style(Slot::Key)));
        hints.push(Span::styled(label, cluster.style(Slot::Dim)));
    }
    let inner = draw_border(cluster, frame, area, Line::from(hints), false);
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

/// Returns the lines of an action on one object.
fn action_card(
    cluster: &Cluster,
    follow: &ActionTracker,
    width: usize,
    max_lines: usize,
) -> Vec<Line<'static>> {
    let (glyph, slot, status) = match &follow.phase {
        Phase::Sending => ("◌", Slot::Busy, "sending".to_owned()),
        Phase::Converging if follow.is_stuck_as_predicted() => {
            ("!", Slot::Warn, "stuck, as predicted".into())
        }
        Phase::Converging if follow.stuck().is_some() => ("!", Slot::Critical, "stuck".into()),
        Phase::Converging if follow.rollout().is_some_and(Rollout::is_rolling_back) => {
            ("◐", Slot::Warn, "rolling back".into())
        }
        Phase::Converging => ("◐", Slot::Busy, "converging".into()),
        Phase::Verifying(remaining) => (
            "◑",
            Slot::Busy,
            format!("verifying, {} left", format_duration(*remaining + Duration::from_secs(1))),
        ),
        Phase::Done if cluster.operations.has_new_errors(follow) => {
            ("!", Slot::Critical, "converged, new errors".into())
        }
        Phase::Done if follow.shortfall().is_some() => ("!", Slot::Warn, done_label(follow).into()),
        Phase::Done => ("✓", Slot::Ok, done_label(follow).into()),
        Phase::Superseded(_) => ("!", Slot::Warn, "superseded".into()),
        Phase::Failed(_) => ("✗", Slot::Critical, "failed".into()),
        Phase::Conflicting(_) => ("✗", Slot::Critical, "not applied".into()),
        Phase::Unknown { .. } => ("?", Slot::Critical, "outcome unknown".into()),
    };
    let age = text::format_age(follow.started_at.age(cluster.manager_now()));
    let canary = follow.rollout().and_then(|rollout| rollout.canary.as_ref());
    let canary = canary.filter(|_| follow.phase == Phase::Converging);
    let status_text = match follow.phase {
        _ if canary.is_some() => canary.map_or(status, |canary| next_step(cluster, canary.next)),
        // The status already has a countdown, so omit the elapsed time.
        Phase::Verifying(_) => status,
        _ if follow.is_finished() => status,
        _ => format!("{status} {age}"),
    };
    let mut details = Vec::new();
    let mut push_detail = |reason: &str, slot| details.push((reason.to_owned(), slot));
    match &follow.phase {
        Phase::Superseded(reason) => push_detail(reason, Slot::Warn),
        Phase::Unknown { reason, readings } if readings.unchanged_since.is_some() => {
            push_detail(&format!("not applied yet ({reason})"), Slot::Critical);
        }
        Phase::Failed(reason) | Phase::Conflicting(reason) | Phase::Unknown { reason, .. } => {
            push_detail(reason, Slot::Critical)
        }
        _ => {}
    }
    if let Some(canary) = canary {
        push_detail(&canary_comparison(cluster, canary), Slot::Text);
        if let Some(problem) =
            cluster.active_problems().find(|p| Some(&p.subject) == Some(&follow.target.subject()))
        {
            push_detail(&problem.message, Slot::Warn);
        }
    }
    if let Some(note) = follow.note().filter(|_| follow.phase == Phase::Done) {
        push_detail(note, Slot::Warn);
    }
    if let Some(state) = follow.unready().filter(|_| follow.phase == Phase::Converging) {
        push_detail(&format!("waiting for {}, which is {state}", follow.name), Slot::Warn);
    }
    let demoted = cluster.lost_to_demotion().filter(|_| follow.phase == Phase::Done);
    if demoted.is_some_and(|node| follow.target.node() == Some(&node)) {
        push_detail(DEMOTED_WARNING, Slot::Warn);
    }
    if let Some(reason) = follow.stuck().filter(|_| follow.phase == Phase::Converging) {
        push_detail(reason, slot);
    }
    if let Some((_, reason)) = follow.failing().filter(|_| follow.phase != Phase::Done) {
        push_detail(reason, Slot::Warn);
    }
    if let Some(reason) = &follow.audit_error {
        push_detail(reason, Slot::Warn);
    }
    details.extend(cluster.operations.request_details(follow));
    details.extend(cluster.operations.new_error_details(follow));
    let card = Card { glyph, slot, title: follow.title.clone(), status: status_text, details };
    let mut lines = card.lines(cluster, width, max_lines);
    if !matches!(follow.phase, Phase::Done | Phase::Sending) && follow.total() > 0 {
        lines.insert(1, progress_line(cluster, follow, width));
    }
    lines
}

/// Describes the next step of a canary rollout and when it happens.
pub(super) fn next_step(cluster: &Cluster, next: NextStep) -> String {
    let now = cluster.manager_now();
    match next {
        NextStep::Replacing => "replacing a task".into(),
        NextStep::At(at) if at <= now => "next task now".into(),
        NextStep::At(at) => format!("next task in {}", exact_seconds(now.age(at))),
        NextStep::Soon => "next task soon (leader lost)".into(),
        NextStep::MonitoringUntil(until) if until <= now => "all updated, finishing".into(),
        NextStep::MonitoringUntil(until) => {
            format!("all updated, done in {}", exact_seconds(now.age(until)))
        }
    }
}

/// Formats a countdown in whole seconds, such as `4m12s`.
fn exact_seconds(remaining: Duration) -> String {
    format_duration_exact(Duration::from_secs(remaining.as_secs()))
}

/// Compares the newest task of a canary rollout with the old tasks.
pub(super) fn canary_comparison(cluster: &Cluster, canary: &CanaryStatus) -> String {
    let store = cluster.model.live();
    let now = cluster.manager_now();
    let failures = |n: usize| match n {
        0 => String::new(),
        n => format!(", {}", pluralize(n as u64, "failure", "failures")),
    };
    let newest = canary.newest.as_ref().and_then(|id| store.task(id));
    let new = newest.map_or_else(String::new, |task| {
        let node =
            task.node.as_ref().map_or(String::new(), |n| format!(" on {}", store.hostname(n)));
        let time =
            task.since.map_or_else(String::new, |at| format!(" {}", format_duration(at.age(now))));
        let is_healthy =
            store.is_running(task) && matches!(task.spec.health, TaskHealthCheck::Defined(_));
        let health = if is_healthy { ", healthy" } else { "" };
        format!("new: {}{node} {}{time}{health}", store.task_name(task), task.state)
    });
    let (new_failures, old_failures) = canary.failed;
    let old = match canary.old {
        0 => String::new(),
        n => format!("; old: {n} running{}", failures(old_failures)),
    };
    let no_failures = if new_failures + old_failures == 0 { "; none failed" } else { "" };
    format!("{new}{}{old}{no_failures}", failures(new_failures))
}

/// Returns the status of a finished action. A node counts as drained regardless of what happened to
/// the services that had tasks on it.
fn done_label(follow: &ActionTracker) -> &'static str {
    let is_completed = follow.rollout().is_some_and(|rollout| rollout.tasks.ran_to_completion);
    let default = if is_completed { "completed" } else { "converged" };
    follow.step().change.profile().done_label.unwrap_or(default)
}

/// Returns the progress line: one cell per slot, or a single bar if there are many slots.
fn progress_line(cluster: &Cluster, follow: &ActionTracker, width: usize) -> Line<'static> {
    let done = follow.done();
    let total = follow.total();
    let rollout = follow.rollout();
    // Old tasks keep running while an update replaces them.
    let with_old_tasks = rollout.map(|rollout| &rollout.tasks).filter(|tasks| tasks.running > done);
    let counts = match with_old_tasks {
        _ if follow.is_undone() => format!("  {done}/{total} on the old spec "),
        Some(tasks) if !tasks.ran_to_completion => {
            format!("  {done}/{total} new, {} running ", tasks.running)
        }
        _ => format!("  {done}/{total} "),
    };
    let mut spans = vec![Span::styled(counts, cluster.style(Slot::Dim))];
    let Some(rollout) = rollout.filter(|rollout| !rollout.tasks.bars.is_empty()) else {
        spans.push(Span::styled(bar(done, total, width.min(24)), cluster.style(Slot::Busy)));
        return Line::from(spans);
    };
    for slot_bar in &rollout.tasks.bars {
        let (glyph, slot) = match &slot_bar.state {
            TaskState::Running | TaskState::Complete => ("▰", Slot::Ok),
            s if s.is_failure() => ("✗", Slot::Critical),
            TaskState::New | TaskState::Allocated | TaskState::Pending => ("▱", Slot::Dim),
            _ => ("▱", Slot::Busy),
        };
        spans.push(Span::styled(format!("{glyph} "), cluster.style(slot)));
    }
    if let Some(slowest) = rollout.tasks.first_unstarted() {
        let status = match slowest.label.as_str() {
            // The slot still has an old task, which runs until it is replaced.
            "" if rollout.canary.is_some() || with_old_tasks.is_some() => String::new(),
            "" => "a slot has no task yet".to_owned(),
            label => text::clean(&format!("{label}: {}", slowest.state)).into_owned(),
        };
        spans.push(Span::styled(status, cluster.style(Slot::Dim)));
    }
    Line::from(spans)
}

impl Cluster {
    /// Returns the task whose log best explains the most recent action, with its service.
    pub(crate) fn most_relevant_task(&self) -> Option<(ServiceId, TaskId)> {
        let candidates = self.operations.all().filter_map(|f| {
            Some((f.started_at, (f.target.service()?.clone(), f.task_for_logs()?.clone())))
        });
        candidates.max_by_key(|(started_at, _)| *started_at).map(|(_, task)| task)
    }

    /// Returns true if [`Operator::roll_back_failed_action`] has something to undo.
    pub(crate) fn can_roll_back_action(&self) -> bool {
        self.operations.stack_to_roll_back().is_some()
            || self.rollback_change().is_some()
            || self.operations.last_removed_service(self.model.live()).is_some()
    }

    /// Returns the change that rolls back the most recent failed action or canary rollout.
    pub(crate) fn rollback_change(&self) -> Option<(ServiceId, Change)> {
        self.operations.follows.iter().rev().filter(|f| f.can_be_undone()).find_map(|f| {
            let service = self.model.live().service(f.target.service()?)?;
            let has_failed = f.failing().is_some() || self.operations.has_new_errors(f);
            let failed = has_failed.then(|| f.step().reverting_change_in(self.model.live()));
            let change = f.undo_change().or(failed).filter(|_| !service.was_auto_rolled_back())?;
            Some((service.id.clone(), change))
        })
    }

    /// Returns the change that restores an update policy that a canary rollout replaced.
    pub(crate) fn policy_to_restore(&self) -> Option<(ServiceId, Change)> {
        self.operations.follows.iter().rev().find_map(|f| {
            let policy = f.restore_policy_change(self.model.live())?;
            Some((f.target.service()?.clone(), policy))
        })
    }

    /// Returns the label for the key that restores update policies, if a canary
    /// rollout replaced any.
    pub(crate) fn restore_policy_label(&self) -> Option<&'static str> {
        if let Some((operation, _)) = self.operations.canary_stack(self.model.live()) {
            let is_finished = operation.follow.is_finished();
            return Some(if is_finished { "restore policies" } else { "promote canary" });
        }
        self.policy_to_restore().map(|(_, change)| {
            if change.is_promotion() { "promote canary" } else { "restore policy" }
        })
    }
}

impl Operator<'_> {
    /// Opens a page with the full details of all actions.
    pub(crate) fn open_actions(&mut self) {
        if self.cluster.operations.is_empty() {
            return self.cluster.show_toast("No actions are in progress.");
        }
        self.popups.push(Popup::Page(Page::new("Actions".into(), PageKind::Live(full_lines))));
    }

    pub(crate) fn roll_back_failed_action(&mut self) {
        if self.cluster.operations.stack_to_roll_back().is_some() {
            return self.roll_back_deploy();
        }
        match self.cluster.rollback_change() {
            Some((service, change)) => self.read_and_plan(vec![service.into()], change),
            None => match self.cluster.operations.last_removed_service(self.cluster.model.live()) {
                Some(removal) => {
                    let request = StackRequest::RecreateService(Box::new(removal.step().clone()));
                    self.start(request);
                }
                None => self.cluster.show_toast("No action has failed."),
            },
        }
    }

    /// Plans to restore the update policy from before a canary rollout.
    pub(crate) fn restore_policy(&mut self) {
        let store = self.cluster.model.live();
        if let Some((operation, policies)) = self.cluster.operations.canary_stack(store) {
            let stack = operation.request.stack().to_owned();
            let is_promotion = !operation.follow.is_finished();
            let request = StackRequest::RestorePolicies { stack, policies, is_promotion };
            return self.start(request);
        }
        match self.cluster.policy_to_restore() {
            Some((service, change)) => self.read_and_plan(vec![service.into()], change),
            None => self.cluster.show_toast("No canary to promote or update policy to restore."),
        }
    }

    pub(crate) fn dismiss(&mut self) {
        if let Some(stack) = self.cluster.operations.failed_stack() {
            let key = self.cluster.key_hint(ActionKind::Rollback);
            let message = format!(
                "Dismissed the failed deploy of {stack}. To roll back, press {key} on the stack."
            );
            self.cluster.show_sticky_toast(message);
        }
        self.cluster.operations.follows.retain(|f| !f.is_finished());
        self.cluster.operations.unwritten.clear();
        self.cluster.operations.jobs.retain(|job| !job.is_finished());
        self.cluster.operations.maintenance.take_if(|tracker| tracker.is_finished());
        self.cluster.operations.stacks.retain(|operation| !operation.follow.is_finished());
    }

    pub(crate) fn quit(&mut self) {
        let busy = self
            .cluster
            .operations
            .follows
            .iter()
            .any(|f| !f.is_adopted && matches!(f.phase, Phase::Sending | Phase::Converging));
        let busy = busy
            || self
                .cluster
                .operations
                .stacks
                .iter()
                .any(|operation| !operation.follow.is_finished());
        let is_cleaning_up = self.cluster.operations.is_cleaning_up();
        let is_moving_tasks = self.cluster.operations.running_maintenance().is_some();
        let has_running_job =
            self.cluster.operations.has_running_job() || self.cluster.others.has_running_job;
        let busy = busy
            || has_running_job
            || is_moving_tasks
            || is_cleaning_up
            || self.cluster.others.busy;
        let failed = self.cluster.operations.failed_stack().map(str::to_owned);
        let failed = failed.or_else(|| self.cluster.others.failed_stack.clone());
        let forwards = self.cluster.others.forwards;
        if busy || failed.is_some() || forwards > 0 {
            let is_rotating = self.cluster.operations.is_rotating();
            self.popups.push(Popup::Quit(Quit {
                busy,
                has_running_job,
                is_cleaning_up,
                is_moving_tasks,
                is_rotating,
                failed_stack: failed,
                forwards,
            }));
        } else {
            self.cluster.effects.push(Effect::Quit);
        }
    }
}
