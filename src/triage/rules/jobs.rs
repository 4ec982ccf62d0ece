//! Rules for failed jobs and exhausted restart policies.

use skep_base::text::pluralize;
use skep_cluster::{Availability, Mode, RestartCondition, Task, TaskState, history::IdleState};

use crate::{
    facts::{
        context::ServiceContext,
        error_class::{ErrorClass, classify},
        upstream::obstacle,
    },
    problem::{Remedy, wording::predicate},
    rules::finding::Finding,
};

/// Reports an unfinished job with failed tasks, whether or not it is still retrying. This is only a
/// warning, because a job does not serve traffic.
pub fn failed(s: &ServiceContext<'_>) -> Option<Finding> {
    let Some((done, total)) = s.missing.job else { return failed_cron_run(s) };
    if done >= total {
        return None;
    }

    let failures: Vec<&Task> =
        s.history.failures.iter().copied().filter(|t| !s.is_resolved(t)).collect();
    let stuck = s.waiting.iter().any(|t| !t.err.is_empty());
    if failures.is_empty() && !stuck {
        return None;
    }

    let alive = s.running.len() + s.waiting.len();
    // No task exists during the restart delay between two attempts.
    let last = failures.first();
    let delay = last.map(|t| t.spec.restart.delay).unwrap_or_default();
    let pause = delay.saturating_add(s.cx.thresholds.grace);
    let has_given_up = alive == 0 && s.cx.has_elapsed(last.and_then(|t| t.since), pause);
    let retry_status = if has_given_up { "no longer retrying" } else { "still retrying" };

    let since = s.degraded_since();
    let shown = failures.iter().copied().chain(s.waiting.iter().copied());
    Some(
        Finding::warning(
            predicate(format!(
                "{}: {}, {retry_status}",
                s.format_counts(),
                pluralize(failures.len(), "failed task", "failed tasks")
            ))
            .with_noun("job"),
            since,
        )
        .tasks(s.cx, shown)
        .remedy(Remedy::Logs, "read the failed task's output")
        .remedy(Remedy::Force, "run the job again"),
    )
}

fn failed_cron_run(s: &ServiceContext<'_>) -> Option<Finding> {
    s.has_failed_cron_run().then(|| {
        Finding::warning(
            format!("{}'s last scheduled run failed", s.service.name),
            s.degraded_since(),
        )
        .explanation("swarm-cronjob runs the service again on its schedule.")
        .tasks(s.cx, s.task_errors.iter().map(|(task, _)| *task))
        .remedy(Remedy::Logs, "read the failed task's output")
        .remedy(Remedy::Force, "run the job again")
    })
}

/// Reports a restart policy that prevents the replacement of a task that failed, was stopped by a
/// drain or a node change, or was a server and exited with code 0.
pub fn attempts_used_up(s: &ServiceContext<'_>) -> Option<Finding> {
    if !s.is_missing_tasks()
        || s.has_failed_cron_run()
        || !matches!(s.service.mode, Mode::Replicated(_) | Mode::Global)
    {
        return None;
    }

    let given_up = |t: &&&Task| s.idle_slots.get(&t.slot_key()) == Some(&IdleState::GivenUp);
    let newest = s.tasks().iter().filter(given_up).max_by_key(|t| t.created)?;
    let policy = &newest.spec.restart;
    let policy_reason = match (&policy.condition, policy.max_attempts) {
        (RestartCondition::None, _) => "its restart policy is none".to_owned(),
        (RestartCondition::OnFailure, _) if newest.state == TaskState::Complete => {
            "its restart policy is on-failure".to_owned()
        }
        (_, 1) => "its only restart attempt is used up".to_owned(),
        (_, n) if n > 0 => format!("all {n} restart attempts are used up"),
        _ => return None,
    };

    let exit_description = exit_reason(s, newest);
    let mut finding =
        Finding::cause(format!("{exit_description}; not restarted because {policy_reason}"))
            .explanation(
                "The restart policy prevents a replacement. Only an update starts a new task.",
            )
            .remedy(Remedy::Force, "start new tasks")
            .remedy(Remedy::Edit, "change the restart policy (RestartPolicy)")
            .tasks(s.cx, [*newest]);

    // New tasks would fail in the same way for as long as their server is unavailable.
    let obstacle = finding.logged_error.as_ref().and_then(|error| obstacle(s.cx, s.service, error));
    finding.caused_by = obstacle.and_then(|obstacle| obstacle.edge());
    Some(finding)
}

/// Describes why `task` is no longer running.
fn exit_reason(s: &ServiceContext<'_>, task: &Task) -> String {
    if let Some(ErrorClass::Exit(code)) = classify(task) {
        return format!("exit {code}");
    }
    if !task.err.is_empty() {
        return task.err.to_string();
    }

    let node = task.node.as_ref().and_then(|id| s.cx.store.node(id));
    match (&task.state, node) {
        (TaskState::Complete, _) => "exited with code 0".to_owned(),
        (TaskState::Shutdown, Some(node)) if node.availability == Availability::Drain => {
            format!("stopped by the drain of {}", node.hostname)
        }
        (TaskState::Shutdown, Some(node)) => format!("stopped on {}", node.hostname),
        (state, _) => state.to_string(),
    }
}
