//! The Actions panel, which shows the progress of actions without taking keyboard focus.

use std::{cmp::Reverse, time::Duration};

use ratatui::{
    Frame,
    layout::Rect,
    text::{Line, Span},
};
use serde_json::Value;

use crate::{
    action::{
        follow::{Careful, Follow, Next, Phase, StackFollow},
        plan::{Change, NodeChange},
    },
    cluster::{Availability, Role, Service, ServiceId, TaskCheck, TaskId, TaskState, same_spec},
    config::Slot,
    session::StackRequest,
    text::{count, exact, span},
    ui::{
        app::{Effect, cluster::Cluster, settings::StackWish, workspace::Workspace},
        chrome::{clear, frame_of},
        input::actions::Act,
        operate::stack_card,
        popup::{Operate, Page, PageKind, Popup, Quit},
        screen::{below::Below, kinds::View, logs::LogSource},
        widget::{bar::bar, text},
    },
};

/// The panel takes at most 1/N of the screen's height.
const MOST: u16 = 3;
/// The maximum number of lines per detail message.
const MOST_LINES: usize = 4;

/// Returns the height of the panel, or 0 if it is empty.
pub(in crate::ui) fn height(cluster: &Cluster, body: Rect) -> u16 {
    match lines(cluster, body).len() as u16 {
        0 => 0,
        lines => (lines + 2).min(highest(body)),
    }
}

/// Shown after demoting the only manager that skep could use.
const DEMOTED: &str = "skep was connected to this node and can't reach another manager. The Swarm's current state is unknown.";

fn highest(body: Rect) -> u16 {
    (body.height / MOST).max(3)
}

/// Returns the width available for text inside the panel.
fn columns(body: Rect) -> usize {
    body.width.saturating_sub(4).into()
}

fn lines(cluster: &Cluster, body: Rect) -> Vec<Line<'static>> {
    let room = (columns(body), usize::from(highest(body) - 2));
    cards(cluster, room.0, MOST_LINES, |stack| stack_card::lines(cluster, stack, room))
}

/// Returns the panel's content without truncation, for the Actions page.
fn whole(cluster: &Cluster, width: usize) -> Vec<Line<'static>> {
    let whole = |stack: &_| stack_card::lines_with(cluster, stack, width, usize::MAX);
    cards(cluster, width, usize::MAX, whole)
}

/// Returns the lines of all actions, with each detail message limited to `most` lines. Unfinished
/// actions come first, newest first, so that they stay visible when space is short.
fn cards(
    cluster: &Cluster,
    width: usize,
    most: usize,
    of_stack: impl Fn(&StackFollow) -> Vec<Line<'static>>,
) -> Vec<Line<'static>> {
    let operations = &cluster.operations;
    let stacks = operations.stacks.iter().rev().map(|stack| {
        let follow = &stack.follow;
        (follow.is_over(), follow.begun, of_stack(follow))
    });
    let others = operations.follows.iter().rev();
    let others = others.map(|one| (one.is_over(), one.begun, self::one(cluster, one, width, most)));
    let mut cards: Vec<_> = stacks.chain(others).collect();
    cards.sort_by_key(|(is_over, begun, _)| (*is_over, Reverse(*begun)));
    cards.into_iter().flat_map(|(.., lines)| lines).collect()
}

pub(in crate::ui) fn draw(below: Below<'_>, frame: &mut Frame<'_>, body: Rect) {
    let cluster = below.cluster;
    let mut lines = lines(cluster, body);
    if lines.is_empty() {
        return;
    }
    let over = cluster.has_finished_actions();
    let stack = cluster.operations.stack_to_undo().map(|one| &*one.follow.stack);
    let careful = cluster.operations.careful_stack(cluster.model.live());
    let careful = careful.as_ref().map(|(one, _)| &*one.follow.stack);
    // With several stacks, each key hint names the stack that it applies to.
    let named = |words: &str, stack: Option<&str>| match stack {
        Some(stack) if cluster.operations.stacks.len() > 1 => {
            format!("{words}: {}", text::clean(stack))
        }
        _ => words.to_owned(),
    };
    let height = height(cluster, body);
    let area = Rect { y: body.bottom().saturating_sub(height), height, ..body };
    clear(cluster, frame, area);
    let mut hints = vec![Span::styled(" Actions ", cluster.style(Slot::Title))];
    let mut room = usize::from(area.width).saturating_sub(" Actions ".len() + 2);
    let may_write = !cluster.is_read_only();
    let policy = cluster.policy_words();
    let removed = cluster.operations.removed(cluster.model.live());
    let rows = usize::from(height.saturating_sub(2));
    let is_cut = whole(cluster, columns(body)).len() > lines.len().min(rows);
    for (act, words, is_so) in [
        (Act::Actions, "show all".to_owned(), is_cut),
        (Act::FailedLog, "log".to_owned(), cluster.telling_task().is_some()),
        (Act::FailedRollback, named("roll back deploy", stack), stack.is_some() && may_write),
        (
            Act::FailedRollback,
            "roll back".to_owned(),
            may_write && stack.is_none() && cluster.way_back().is_some(),
        ),
        (
            Act::FailedRollback,
            removed.map_or(String::new(), |one| {
                format!("recreate {}", text::name(&text::clean(&one.name), 20))
            }),
            may_write && stack.is_none() && cluster.way_back().is_none() && removed.is_some(),
        ),
        (
            Act::RestorePolicy,
            named(policy.unwrap_or_default(), careful),
            may_write && policy.is_some(),
        ),
        (Act::Dismiss, "dismiss".to_owned(), over),
    ] {
        let Some(key) = cluster.key_of(act, below.context()).filter(|_| is_so) else {
            continue;
        };
        let words = format!(" {words} ");
        // Omit a hint that does not fit completely.
        let Some(rest) = room.checked_sub(text::width(&key) + text::width(&words)) else {
            continue;
        };
        room = rest;
        hints.push(Span::styled(key, cluster.style(Slot::Key)));
        hints.push(Span::styled(words, cluster.style(Slot::Dim)));
    }
    let inner = frame_of(cluster, frame, area, Line::from(hints), false);
    let rows = usize::from(inner.height);
    if rows > 1 && lines.len() > rows {
        let more = format!("  … {} more lines", lines.len() - rows + 1);
        lines[rows - 1] = Line::styled(more, cluster.style(Slot::Dim));
    }
    for (row, line) in lines.into_iter().take(rows).enumerate() {
        let place =
            Rect { x: inner.x + 1, y: inner.y + row as u16, width: inner.width - 1, height: 1 };
        frame.render_widget(line, place);
    }
}

fn one(cluster: &Cluster, follow: &Follow, width: usize, most: usize) -> Vec<Line<'static>> {
    let (glyph, slot, said) = match &follow.phase {
        Phase::Sending => ("◌", Slot::Busy, "sending".to_owned()),
        Phase::Converging if follow.stuck.is_some() => ("!", Slot::Critical, "stuck".into()),
        Phase::Converging if follow.rolling_back => ("◐", Slot::Warn, "rolling back".into()),
        Phase::Converging => ("◐", Slot::Busy, "converging".into()),
        Phase::Verifying(left) => {
            ("◑", Slot::Busy, format!("verifying, {} left", span(*left + Duration::from_secs(1))))
        }
        Phase::Done => ("✓", Slot::Ok, done(follow).into()),
        Phase::Failed(_) if follow.is_overwritten => ("!", Slot::Warn, "superseded".into()),
        Phase::Failed(_) => ("✗", Slot::Critical, "failed".into()),
        Phase::Unknown { .. } => ("?", Slot::Critical, "outcome unknown".into()),
    };
    let age = text::age(follow.begun.age(cluster.now.shifted(cluster.link.skew)));
    let next = follow.careful.as_ref().filter(|_| follow.phase == Phase::Converging);
    let tail = match follow.phase {
        _ if next.is_some() => next.map_or(said, |careful| next_step(cluster, careful.next)),
        // The status already has a countdown, so omit the elapsed time.
        Phase::Verifying(_) => said,
        _ if follow.is_over() => said,
        _ => format!("{said} {age}"),
    };
    let name = text::clean(&follow.title).into_owned();
    let name = text::cut(&name, width.saturating_sub(text::width(&tail) + 3)).into_owned();
    let pad = width.saturating_sub(text::width(&name) + text::width(&tail) + 2);
    let mut lines = vec![Line::from(vec![
        Span::styled(format!("{glyph} "), cluster.style(slot)),
        Span::styled(name, cluster.style(Slot::Text)),
        Span::raw(" ".repeat(pad)),
        Span::styled(tail, cluster.style(slot)),
    ])];
    if !matches!(follow.phase, Phase::Done | Phase::Sending) && follow.total > 0 {
        lines.push(slots(cluster, follow, width));
    }
    let mut explain = |why: &str, slot| {
        let clean = text::clean(why).into_owned();
        for line in crate::ui::popup::wrap(&clean, width.saturating_sub(2)).into_iter().take(most) {
            lines.push(Line::styled(format!("  {line}"), cluster.style(slot)));
        }
    };
    match &follow.phase {
        Phase::Failed(why) if follow.is_overwritten => explain(why, Slot::Warn),
        Phase::Failed(why) | Phase::Unknown { why, unchanged: None } => {
            explain(why, Slot::Critical);
        }
        Phase::Unknown { why, unchanged: Some(_) } => {
            explain(&format!("not applied yet ({why})"), Slot::Critical);
        }
        _ => {}
    }
    if let Some(careful) = next {
        explain(&beside(cluster, careful), Slot::Text);
        if let Some(found) =
            cluster.loud().find(|p| Some(&p.subject) == Some(&follow.target.subject()))
        {
            explain(&found.message, Slot::Warn);
        }
    }
    if let Some(note) = follow.note.as_ref().filter(|_| follow.phase == Phase::Done) {
        explain(note, Slot::Warn);
    }
    let demoted = cluster.lost_to_demotion().filter(|_| follow.phase == Phase::Done);
    if demoted.is_some_and(|node| follow.target.node() == Some(&node)) {
        explain(DEMOTED, Slot::Warn);
    }
    if let Some(why) = follow.stuck.as_ref().filter(|_| follow.phase == Phase::Converging) {
        explain(why, Slot::Critical);
    }
    if let Some((_, why)) = follow.failing.as_ref().filter(|_| follow.phase != Phase::Done) {
        explain(why, Slot::Warn);
    }
    if let Some(why) = &follow.unrecorded {
        explain(why, Slot::Warn);
    }
    lines
}

/// Describes the next step of a canary rollout and when it happens.
pub(super) fn next_step(cluster: &Cluster, next: Next) -> String {
    let now = cluster.now.shifted(cluster.link.skew);
    match next {
        Next::Replacing => "replacing a task".into(),
        Next::At(at) if at <= now => "next task now".into(),
        Next::At(at) => format!("next task in {}", exact_seconds(now.age(at))),
        Next::Soon => "next task soon (leader lost)".into(),
        Next::Last(until) if until <= now => "all updated, finishing".into(),
        Next::Last(until) => format!("all updated, done in {}", exact_seconds(now.age(until))),
    }
}

/// Formats a countdown in whole seconds, such as `4m12s`.
fn exact_seconds(left: Duration) -> String {
    exact(Duration::from_secs(left.as_secs()))
}

/// Compares the newest task of a canary rollout with the old tasks.
pub(super) fn beside(cluster: &Cluster, careful: &Careful) -> String {
    let (store, now) = (cluster.model.live(), cluster.now.shifted(cluster.link.skew));
    let failures = |n: usize| match n {
        0 => String::new(),
        n => format!(", {}", count(n as u64, "failure", "failures")),
    };
    let newest = careful.newest.as_ref().and_then(|id| store.task(id));
    let new = newest.map_or_else(String::new, |task| {
        let node =
            task.node.as_ref().map_or(String::new(), |n| format!(" on {}", store.hostname(n)));
        let time = task.since.map_or_else(String::new, |at| format!(" {}", span(at.age(now))));
        let is_healthy = store.is_running(task) && matches!(task.spec.health, TaskCheck::Own(_));
        let health = if is_healthy { ", healthy" } else { "" };
        format!("new: {}{node} {}{time}{health}", store.task_name(task), task.state)
    });
    let (of_new, of_old) = careful.failed;
    let old = match careful.old {
        0 => String::new(),
        n => format!("; old: {n} running{}", failures(of_old)),
    };
    let none = if of_new + of_old == 0 { "; none failed" } else { "" };
    format!("{new}{}{old}{none}", failures(of_new))
}

/// Returns the status of a finished action. A node counts as drained regardless of what happened to
/// the services that had tasks on it.
fn done(follow: &Follow) -> &'static str {
    match &follow.change {
        Change::Node(NodeChange::Availability(Availability::Drain)) => "drained",
        Change::Node(NodeChange::Role(Role::Worker)) => "demoted",
        Change::Remove | Change::Node(NodeChange::Remove) => "removed",
        _ if follow.ran => "completed",
        _ => "converged",
    }
}

/// Returns the progress line: one cell per slot, or a single bar if there are many slots.
fn slots(cluster: &Cluster, follow: &Follow, width: usize) -> Line<'static> {
    // Old tasks keep running while an update replaces them.
    let figures = if follow.is_undone() {
        format!("  {}/{} on the old spec ", follow.done, follow.total)
    } else if follow.running > follow.done && !follow.ran {
        format!("  {}/{} new, {} running ", follow.done, follow.total, follow.running)
    } else {
        format!("  {}/{} ", follow.done, follow.total)
    };
    let mut spans = vec![Span::styled(figures, cluster.style(Slot::Dim))];
    if follow.bars.is_empty() {
        spans.push(Span::styled(
            bar(follow.done, follow.total, width.min(24)),
            cluster.style(Slot::Busy),
        ));
        return Line::from(spans);
    }
    for one in &follow.bars {
        let (glyph, slot) = match &one.state {
            TaskState::Running | TaskState::Complete => ("▰", Slot::Ok),
            s if s.is_failure() => ("✗", Slot::Critical),
            TaskState::New | TaskState::Allocated | TaskState::Pending => ("▱", Slot::Dim),
            _ => ("▱", Slot::Busy),
        };
        spans.push(Span::styled(format!("{glyph} "), cluster.style(slot)));
    }
    if let Some(slowest) =
        follow.bars.iter().find(|b| b.state.number() < TaskState::Running.number())
    {
        let said = match slowest.label.as_str() {
            // The slot still has an old task, which runs until it is replaced.
            "" if follow.careful.is_some() || follow.running > follow.done => String::new(),
            "" => "a slot has no task yet".to_owned(),
            label => text::clean(&format!("{label}: {}", slowest.state)).into_owned(),
        };
        spans.push(Span::styled(said, cluster.style(Slot::Dim)));
    }
    Line::from(spans)
}

/// Returns the change that reverts a failed action. This is the engine's rollback unless the
/// service has been updated again, in which case that rollback would revert the later update
/// instead.
fn undoing(follow: &Follow, service: &Service) -> Change {
    let step = follow.step();
    let previous = service.previous.as_deref().map(serde_json::from_str::<Value>);
    match previous {
        Some(Ok(previous)) if same_spec(&previous, &step.before) => Change::Rollback,
        _ if step.after.is_null() || step.before.is_null() => Change::Rollback,
        _ => Change::Undo(Box::new(step.after.clone()), Box::new(step.before.clone())),
    }
}

impl Cluster {
    /// Returns the task whose log best explains the most recent action, with its service.
    pub(in crate::ui) fn telling_task(&self) -> Option<(ServiceId, TaskId)> {
        let telling = self.operations.all().filter_map(|f| {
            Some((f.begun, (f.target.service()?.clone(), f.telling_task()?.clone())))
        });
        telling.max_by_key(|(begun, _)| *begun).map(|(_, task)| task)
    }

    /// Returns the change that rolls back the most recent failed action or canary rollout.
    pub(in crate::ui) fn way_back(&self) -> Option<(ServiceId, Change)> {
        self.operations.follows.iter().rev().filter(|f| f.can_be_undone()).find_map(|f| {
            let service = self.model.live().service(f.target.service()?)?;
            let failed = f.failing.is_some().then(|| undoing(f, service));
            let way = f.way_back().or(failed).filter(|_| !service.was_undone())?;
            Some((service.id.clone(), way))
        })
    }

    /// Returns the change that restores an update policy that a canary rollout replaced.
    pub(in crate::ui) fn old_policy(&self) -> Option<(ServiceId, Change)> {
        self.operations.follows.iter().rev().find_map(|f| {
            let policy = f.old_policy(self.model.live())?;
            Some((f.target.service()?.clone(), policy))
        })
    }
}

impl Cluster {
    /// Returns the label for the key that restores update policies, if a canary rollout replaced
    /// any.
    pub(in crate::ui) fn policy_words(&self) -> Option<&'static str> {
        if let Some((one, _)) = self.operations.careful_stack(self.model.live()) {
            let is_over = one.follow.is_over();
            return Some(if is_over { "restore policies" } else { "promote canary" });
        }
        self.old_policy().map(|(_, change)| match change {
            Change::GoOn(_) => "promote canary",
            _ => "restore policy",
        })
    }
}

impl Workspace<'_> {
    /// Opens a page with the full details of all actions.
    pub(in crate::ui) fn open_actions(&mut self) {
        if self.cluster.operations.is_empty() {
            return self.cluster.say("no actions are in progress");
        }
        self.popups.push(Popup::Page(Page::new("Actions".into(), PageKind::Live(whole))));
    }

    pub(in crate::ui) fn failed_log(&mut self) {
        match self.cluster.telling_task() {
            Some((service, task)) => {
                // Open the whole service's log, positioned at the task's last line.
                let name = self.cluster.service_name(&service);
                self.follow_log(LogSource::Services(vec![service]), name);
                if let Some(log) = &mut self.screens.logs.log {
                    log.seek_end(task.into());
                }
                self.go(View::Logs);
            }
            None => self.cluster.say("no action has a failing task"),
        }
    }

    pub(in crate::ui) fn failed_rollback(&mut self) {
        if self.cluster.operations.stack_to_undo().is_some() {
            return self.undo_stack();
        }
        match self.cluster.way_back() {
            Some((service, change)) => self.plan_change(vec![service], change),
            None => match self.cluster.operations.removed(self.cluster.model.live()) {
                Some(one) => {
                    let request = StackRequest::Removed(Box::new(one.step().clone()));
                    self.plan_stack(StackWish::new(request));
                }
                None => self.cluster.say("no action has failed"),
            },
        }
    }

    /// Plans to restore the update policy from before a canary rollout.
    pub(in crate::ui) fn restore_policy(&mut self) {
        let store = self.cluster.model.live();
        if let Some((one, policies)) = self.cluster.operations.careful_stack(store) {
            let (stack, goes_on) = (one.follow.stack.clone(), !one.follow.is_over());
            let request = StackRequest::OwnPolicies { stack, policies, goes_on };
            return self.plan_stack(StackWish::new(request));
        }
        match self.cluster.old_policy() {
            Some((service, change)) => self.plan_change(vec![service], change),
            None => self.cluster.say("no canary to promote or update policy to restore"),
        }
    }

    pub(in crate::ui) fn dismiss(&mut self) {
        if let Some(stack) = self.cluster.operations.failed_stack() {
            let said = format!(
                "Dismissed the failed deploy of {stack}. To roll back, press r on the stack."
            );
            self.cluster.say_until_key(said);
        }
        self.cluster.operations.follows.retain(|f| !f.is_over());
        self.cluster.operations.stacks.retain(|one| !one.follow.is_over());
    }

    pub(in crate::ui) fn quit(&mut self) {
        let busy = self
            .cluster
            .operations
            .follows
            .iter()
            .any(|f| !f.is_found && matches!(f.phase, Phase::Sending | Phase::Converging));
        let busy = busy || self.cluster.operations.stacks.iter().any(|one| !one.follow.is_over());
        let busy = busy || self.cluster.others.busy;
        let failed = self.cluster.operations.failed_stack().map(str::to_owned);
        let failed = failed.or_else(|| self.cluster.others.failed_stack.clone());
        if busy || failed.is_some() {
            self.popups.push(Popup::Quit(Quit { busy, failed }));
        } else {
            self.cluster.effects.push(Effect::Quit);
        }
    }
}
