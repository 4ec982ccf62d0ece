//! The card of an action on one service or node.

use std::time::Duration;

use ratatui::text::{Line, Span};
use skep_action::follow::{ActionTracker, CanaryStatus, NextStep, Phase, Rollout};
use skep_base::text::{bar, format_age, format_duration, format_duration_exact, pluralize};
use skep_cluster::{TaskHealthCheck, TaskState};
use skep_config::Slot;

use crate::{
    chrome::actions_panel::card::{Card, short_text},
    state::cluster::Cluster,
};

/// Shown after demoting the only manager that skep could use.
const DEMOTED_WARNING: &str = "skep was connected to this node and can't reach another manager. \
    The Swarm's current state is unknown.";

/// Returns the lines of an action on one object.
pub(crate) fn lines(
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

    let age = format_age(follow.started_at.age(cluster.manager_now()));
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
    details.extend(cluster.request_details(follow));
    details.extend(cluster.operations.new_error_details(follow));

    let card = Card { glyph, slot, title: follow.title.clone(), status: status_text, details };
    let downtimes = if follow.is_finished() { follow.downtimes() } else { Vec::new() };
    let card = card.with_downtimes(downtimes, follow.target.node().is_some());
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
            label => short_text(cluster, &format!("{label}: {}", slowest.state)),
        };
        spans.push(Span::styled(status, cluster.style(Slot::Dim)));
    }
    Line::from(spans)
}
