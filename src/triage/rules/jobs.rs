//! Rules for failed jobs and exhausted restart policies.

use crate::{
    cluster::{Availability, Idle, Mode, RestartCondition, Task, TaskState},
    text::count,
    triage::{Remedy, ServiceContext, rule::Found},
};

/// Reports an unfinished job with failed tasks, whether or not it is still retrying. This is only a
/// warning, because a job does not serve traffic.
pub fn failed(s: &ServiceContext<'_>) -> Option<Found> {
    let (done, total) = s.missing.job?;
    let failures: Vec<&Task> = s.failures.iter().copied().filter(|t| !s.is_over(t)).collect();
    if done >= total {
        return None;
    }
    let stuck = s.waiting.iter().any(|t| !t.err.is_empty());
    if failures.is_empty() && !stuck {
        return None;
    }
    let alive = s.running.len() + s.waiting.len();
    // No task exists during the restart delay between two attempts.
    let last = failures.first();
    let delay = last.map(|t| t.spec.restart.delay).unwrap_or_default();
    let pause = delay.saturating_add(s.cx.thresholds.grace);
    let over = alive == 0 && s.cx.lasts(last.and_then(|t| t.since), pause);
    let goes_on = if over { "no longer retrying" } else { "still retrying" };
    let since = s.short_since();
    let shown = failures.iter().copied().chain(s.waiting.iter().copied());
    Some(
        Found::warning(
            format!(
                "job {} {}: {}, {goes_on}",
                s.service.name,
                s.figures(),
                count(failures.len(), "failed task", "failed tasks")
            ),
            since,
        )
        .tasks(s.cx, shown)
        .remedy(Remedy::Logs, "read the failed task's output")
        .remedy(Remedy::Force, "run the job again"),
    )
}

/// Reports a restart policy that prevents the replacement of a task that failed, was stopped by a
/// drain or a node change, or was a server and exited with code 0.
pub fn attempts_used_up(s: &ServiceContext<'_>) -> Option<Found> {
    if !s.is_short() || !matches!(s.service.mode, Mode::Replicated(_) | Mode::Global) {
        return None;
    }
    let given_up = |t: &&&Task| s.rests.get(&t.place()) == Some(&Idle::GivenUp);
    let newest = s.tasks.iter().filter(given_up).max_by_key(|t| t.created)?;
    let policy = &newest.spec.restart;
    let said = match (&policy.condition, policy.max_attempts) {
        (RestartCondition::None, _) => "its restart policy is none".to_owned(),
        (RestartCondition::OnFailure, _) if newest.state == TaskState::Complete => {
            "its restart policy is on-failure".to_owned()
        }
        (_, 1) => "its only restart attempt is used up".to_owned(),
        (_, n) if n > 0 => format!("all {n} restart attempts are used up"),
        _ => return None,
    };
    let end = exit_reason(s, newest);
    Some(
        Found::cause(format!("{end}; not restarted because {said}"))
            .why("The restart policy prevents a replacement. Only an update starts a new task.")
            .remedy(Remedy::Force, "start new tasks")
            .remedy(Remedy::Update, "or change the restart policy (Ctrl-e: RestartPolicy)")
            .tasks(s.cx, [*newest]),
    )
}

/// Describes why `task` is no longer running.
fn exit_reason(s: &ServiceContext<'_>, task: &Task) -> String {
    let node = task.node.as_ref().and_then(|id| s.cx.store.node(id));
    match (&task.state, node) {
        _ if !task.err.is_empty() => task.err.to_string(),
        (TaskState::Complete, _) => "exited with code 0".to_owned(),
        (TaskState::Shutdown, Some(node)) if node.availability == Availability::Drain => {
            format!("stopped by the drain of {}", node.hostname)
        }
        (TaskState::Shutdown, Some(node)) => format!("stopped on {}", node.hostname),
        (state, _) => state.to_string(),
    }
}
