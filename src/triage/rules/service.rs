//! Rules for services that are down or missing replicas.
//!
//! [`ServiceContext::is_overdue`] decides how long a task may be missing. The thresholds for a
//! crash loop are [`crate::Thresholds::loop_failures`] and [`crate::Thresholds::loop_within`].

use std::{collections::HashSet, time::Duration};

use skep_base::{
    sort::SharedSort,
    text::{name_list, pluralize},
};
use skep_cluster::{
    Mode, Node, NodeId, NodeState, RestartCondition, Task, TaskState, Timestamp,
    scheduling::is_eligible,
};

use crate::{
    facts::{
        context::ServiceContext,
        error_class::{ErrorClass, classify},
    },
    problem::{CauseEdge, Onset, Remedy, Severity, Statement, wording::predicate},
    rules::{
        exits::{SIGKILL_EXIT, SIGTERM_EXIT},
        finding::Finding,
    },
};

/// Returns true if tasks are missing because of an error, or for longer than startup should take.
/// A healthy rolling update is always missing some tasks and does not count.
fn is_degraded(s: &ServiceContext<'_>) -> bool {
    if s.service.mode.is_job() || s.has_failed_cron_run() {
        return false;
    }
    if s.is_unstable() {
        return true;
    }
    if !s.is_missing_tasks() {
        return false;
    }

    // Neither the tasks nor the engine's task counts are available.
    if s.cx.store.tasks_unavailable() && s.service.counts.is_none() {
        return false;
    }
    if s.cx.store.tasks_unavailable() && may_be_idle(s) {
        return false;
    }
    if is_routine_restart(s) {
        return false;
    }

    if s.down_since().is_some() || s.unscheduled_since().is_some() {
        return true;
    }
    if s.is_failing {
        return true;
    }
    if s.service.is_updating() && s.missing.running > 0 {
        return false;
    }
    s.is_overdue()
}

/// Returns true if a single task has ended, its replacement is on time, and no user can notice.
/// Either one of several replicas was stopped, or a frequent job waits for its next run.
fn is_routine_restart(s: &ServiceContext<'_>) -> bool {
    let was_stopped =
        s.task_errors.iter().all(|(_, class)| *class == ErrorClass::Exit(SIGTERM_EXIT));
    let is_unnoticed = (was_stopped && s.stable_count() > 0) || is_frequent_job(s);
    if !is_unnoticed {
        return false;
    }

    let is_single_task =
        s.failure_streak.len() <= 1 && s.missing.shortfall() == 1 && s.lost.is_empty();
    if !is_single_task {
        return false;
    }

    let [replacement] = s.waiting[..] else { return false };
    replacement.err.is_empty() && s.unscheduled_since().is_none() && !s.is_overdue()
}

/// The longest restart delay at which periodic work counts as frequent.
const MAX_JOB_INTERVAL: Duration = Duration::from_secs(300);

/// Returns true if the service uses a short restart delay to repeat work that has completed before.
fn is_frequent_job(s: &ServiceContext<'_>) -> bool {
    let restart = &s.service.restart;
    restart.is_periodic()
        && restart.delay <= MAX_JOB_INTERVAL
        && !s.service.is_server()
        && s.tasks().iter().any(|task| task.state == TaskState::Complete)
}

/// Returns true if the service may have finished its work or be waiting for its next run. Only its
/// tasks can confirm this.
fn may_be_idle(s: &ServiceContext<'_>) -> bool {
    let restart = &s.service.restart;
    restart.condition != RestartCondition::Any || restart.delay > s.cx.thresholds.grace
}

/// The impact of a service that has never run. It ranks below `quorum-risk`.
const NEVER_RAN_IMPACT: u8 = 72;

fn add_context(s: &ServiceContext<'_>, mut finding: Finding) -> Finding {
    if s.never_ran() {
        finding = finding.explanation("The service has never run.");
        finding.impact = Some(NEVER_RAN_IMPACT);
    }

    // Blame a lost node only if the tasks are not failing on their own.
    if !s.has_own_failures
        && s.looping.is_empty()
        && let Some(node) = s.lost_node()
    {
        finding.caused_by = Some(CauseEdge::NodeFailure(node.clone()));
    }

    if waits_for_unscheduled_task(s) {
        finding = finding.explanation(
            "Swarm stops the previous task first, and waits up to a minute if that task was never \
             scheduled. The new task then starts automatically.",
        );
    }

    let tasks = s.task_errors.iter().map(|(t, _)| *t).chain(s.waiting.iter().copied());
    let finding = finding.tasks(s.cx, tasks);
    if s.history.failures.is_empty() {
        finding.remedy(Remedy::Tasks, "inspect the tasks")
    } else {
        finding.remedy(Remedy::Logs, "read the last task's output")
    }
}

/// Returns true if a ready task is waiting for an unscheduled predecessor to stop. That task has no
/// node to confirm the stop, so the wait must time out (swarmkit `orchestrator/restart`).
fn waits_for_unscheduled_task(s: &ServiceContext<'_>) -> bool {
    let is_unplaced = |t: &Task| !t.is_wanted() && !t.state.is_terminal() && t.node.is_none();
    let mut delayed = s.waiting.iter().filter(|t| t.is_in_restart_delay());
    delayed.any(|t| s.history.tasks.slot(t.slot_key()).tasks().any(is_unplaced))
}

/// Returns a summary such as `1/3`, or `is crash-looping (1/3 running)` if `status` is set.
fn summary(s: &ServiceContext<'_>, status: Option<&str>) -> Statement {
    predicate(match status {
        None => s.format_counts(),
        Some(status) => format!("{status} ({})", s.format_running()),
    })
}

/// Like [`summary`], but omits any counts that fluctuate.
fn short_summary(s: &ServiceContext<'_>, status: Option<&str>) -> String {
    status.map_or_else(|| format!(" {}", s.format_counts()), |status| format!(" {status}"))
}

/// Returns true if at least one task is stable or has completed its work.
fn is_available(s: &ServiceContext<'_>) -> bool {
    s.stable_count() > 0 || s.missing.idle.done + s.missing.idle.waiting > 0
}

const IS_SHORT: &str = "is missing replicas";

/// Reports a service that has no stable task. This is critical because the service is unavailable.
/// A service that is scaled to 0 is not reported.
///
/// The finding is only a warning while a new service fails within [`STARTUP_GRACE`].
pub fn down(s: &ServiceContext<'_>) -> Option<Finding> {
    if only_exits_cleanly(s) {
        let message = predicate("keeps exiting");
        return Some(add_context(s, Finding::warning(message, s.degraded_since())));
    }
    if !is_degraded(s) || is_available(s) || s.missing.desired == 0 {
        return never_stable(s);
    }

    let status = outage_status(s);
    // Once its restart attempts are used up, a service no longer loops.
    let has_given_up = s.missing.idle.given_up > 0;
    let condition = if has_given_up { "is down" } else { status.unwrap_or("is down") };
    let mut finding = Finding::critical(summary(s, status), s.degraded_since())
        .brief(short_summary(s, status))
        .condition(condition);
    if is_failing_at_startup(s) || is_still_pulling(s) {
        finding.severity = Severity::Warning;
    }

    if s.task_errors.is_empty() && s.down_since().is_some() {
        finding =
            finding.explanation("The last task failed, and its replacement is not running yet.");
        if !s.is_overdue() {
            finding = finding.suffix(": last task failed, replacement is starting");
            finding.is_recovering = true;
        }
    }

    let mut finding = add_context(s, finding);
    if let Some(affected) = s.cx.store.affected_by([&s.service.id]) {
        finding.explanation =
            format!("This affects {affected}. {}", finding.explanation).trim_end().into();
    }
    Some(finding)
}

/// Describes the tasks of a service that is down, if its counts alone would be misleading.
fn outage_status(s: &ServiceContext<'_>) -> Option<&'static str> {
    if s.is_unstable() {
        let has_started =
            s.looping.iter().any(|task| task.state != TaskState::Rejected && !task.never_started());
        Some(if has_started { "is crash-looping" } else { "can't start" })
    } else if !s.running.is_empty() {
        Some("is stopping its last tasks")
    } else {
        None
    }
}

/// Reports a service that never gets a stable task, although no rule counts its tasks as crashes.
fn never_stable(s: &ServiceContext<'_>) -> Option<Finding> {
    if s.missing.desired == 0 || !s.looping.is_empty() || !s.has_exceeded_startup_allowance() {
        return None;
    }

    let status = Some("has no stable task");
    let since = s.tasks().iter().filter_map(|task| task.created).max();
    let may_be_work =
        !s.service.is_server() && s.tasks().iter().any(|task| task.completed_unexpectedly());
    let severity = if may_be_work { Severity::Warning } else { Severity::Critical };

    let finding = Finding::new(severity, summary(s, status), Onset::by(since))
        .brief(short_summary(s, status))
        .condition("has no stable task")
        .tasks(s.cx, s.tasks().iter().rev().copied());
    Some(finding.remedy(Remedy::Tasks, "inspect the tasks"))
}

/// Returns true if a non-server process keeps exiting with code 0 and nothing else fails. No users
/// are known to be affected, so this is only a warning.
fn only_exits_cleanly(s: &ServiceContext<'_>) -> bool {
    let fails = s.is_failing || (s.is_missing_tasks() && s.is_overdue());
    let all_exit_zero = s.looping.iter().all(|task| task.completed_unexpectedly());
    all_exit_zero && !fails && !s.looping.is_empty() && !s.service.is_server()
}

/// Returns true if a new service is only waiting for a slow image pull, which is not an outage.
fn is_still_pulling(s: &ServiceContext<'_>) -> bool {
    let pulls = |t: &&Task| t.state == TaskState::Preparing && t.err.is_empty();
    s.never_ran()
        && s.task_errors.is_empty()
        && !s.waiting.is_empty()
        && s.waiting.iter().all(pulls)
}

/// How long a new or restarted service may keep failing while its dependencies come up.
pub const STARTUP_GRACE: Duration = Duration::from_secs(60);

/// Returns when the service was scaled up from 0, if that was its last change.
fn scaled_up_from_0(s: &ServiceContext<'_>) -> Option<Timestamp> {
    if s.service.previous_replicas() == Some(0) { s.changed_at } else { None }
}

/// Returns true if the service is failing just after being created or scaled up from 0. Many
/// services do this until their database is up, and no users depend on them yet. A new service
/// whose replicas have failed only once gets more time.
fn is_failing_at_startup(s: &ServiceContext<'_>) -> bool {
    let start = scaled_up_from_0(s).or(s.service.created);
    let failures: Vec<&Task> =
        s.history.failures.iter().copied().filter(|t| t.since > start).collect();
    let slots: HashSet<_> = failures.iter().map(|t| t.slot_key()).collect();
    let has_failed_only_once = slots.len() == failures.len();

    let is_first_spec = s.service.update.is_none() && s.service.previous.is_none();
    let limit = if has_failed_only_once && is_first_spec {
        s.cx.thresholds.starting.max(STARTUP_GRACE)
    } else {
        STARTUP_GRACE
    };
    if s.cx.has_elapsed(start, limit) || failures.is_empty() {
        return false;
    }

    let is_retrying = s.idle_slots.is_empty() && s.waiting.iter().all(|t| t.err.is_empty());
    is_retrying && failures.iter().all(|task| may_be_transient(task, has_failed_only_once))
}

/// Returns true if a retry may fix the failure of `task`. A retry does not fix a missing command,
/// and rarely fixes a low memory limit.
fn may_be_transient(task: &Task, has_failed_only_once: bool) -> bool {
    match classify(task) {
        Some(ErrorClass::Command(_)) => false,
        Some(ErrorClass::Exit(SIGKILL_EXIT)) => has_failed_only_once,
        _ => task.state == TaskState::Failed && !task.never_started(),
    }
}

/// Reports a service with fewer tasks than desired. This is a warning because it is still up.
pub fn below(s: &ServiceContext<'_>) -> Option<Finding> {
    // `global_missing` covers global services and names the nodes, provided tasks are available.
    let has_own_rule = s.service.mode == Mode::Global && !s.cx.store.tasks_unavailable();
    if !is_degraded(s) || !is_available(s) || has_own_rule || only_exits_cleanly(s) {
        return None;
    }

    let status = s
        .is_unstable()
        .then(|| format!("has {} of {} tasks stable", s.stable_count(), s.missing.desired));
    let status = status.as_deref();
    let finding = Finding::warning(summary(s, status), s.degraded_since()).condition(IS_SHORT);
    Some(add_context(s, finding.brief(short_summary(s, status))))
}

/// Reports a global service that is missing from an eligible node. Global services are typically
/// agents or proxies, so that node may be unmonitored or unreachable.
pub fn global_missing(s: &ServiceContext<'_>) -> Option<Finding> {
    // Without tasks, the affected nodes are unknown. `below` checks the count instead.
    if s.cx.store.tasks_unavailable() {
        return None;
    }
    if s.service.mode != Mode::Global || (s.service.is_updating() && s.task_errors.is_empty()) {
        return None;
    }

    let lacking = nodes_lacking_task(s);
    let since = lacking.iter().map(|n| missing_since(s, n)).min()?;
    if !is_available(s) || only_exits_cleanly(s) {
        return None;
    }

    let nodes = name_list(lacking.iter().map(|n| &*n.hostname));
    let finding =
        Finding::warning(predicate(format!("is missing on {nodes}")), since).condition(IS_SHORT);
    Some(add_context(s, finding))
}

/// Returns the ready, eligible nodes from which a global service is missing, sorted by hostname.
fn nodes_lacking_task<'a>(s: &ServiceContext<'a>) -> Vec<&'a Node> {
    let covered: HashSet<&NodeId> = s.stable.iter().filter_map(|t| t.node.as_ref()).collect();
    let nodes = s.cx.store.nodes();
    let mut lacking: Vec<&Node> = nodes
        .filter(|node| node.state == NodeState::Ready && is_eligible(s.service, node))
        .filter(|node| !covered.contains(&node.id) && !s.is_idle((0, Some(&node.id))))
        .filter(|node| is_missing_on(s, node))
        .collect();
    lacking.shared_sort_by(|a, b| a.hostname.cmp(&b.hostname));
    lacking
}

/// Returns when a global service started missing its task on `node`. The result is never earlier
/// than the node's last change, since it may have just joined or been reactivated.
fn missing_since(s: &ServiceContext<'_>, node: &Node) -> Option<Timestamp> {
    let here = |t: &Task| t.node.as_ref() == Some(&node.id);
    let waiting = s.waiting.iter().filter(|t| here(t)).map(|t| t.created);
    let failed = s.failure_streak.iter().filter(|(t, now)| *now && here(t)).map(|(t, _)| t.since);
    let started_at = waiting.chain(failed).min().unwrap_or(s.changed_at);
    started_at.max(s.cx.state_since(node)).max(node.updated)
}

/// Returns true if a global service is failing on `node` or taking too long to start there.
fn is_missing_on(s: &ServiceContext<'_>, node: &Node) -> bool {
    let is_here = |task: &&Task| task.node.as_ref() == Some(&node.id);
    if (s.is_unstable() && s.looping.iter().any(is_here)) || s.fails_on(&node.id) {
        return true;
    }

    let mut waiting = s.waiting.iter().copied().filter(is_here).peekable();
    if waiting.peek().is_some() {
        return waiting.any(|task| s.is_late(task));
    }

    let since = missing_since(s, node).max(s.slot_ended_at((0, Some(&node.id))));
    s.cx.has_elapsed(since, s.cx.thresholds.grace)
}

/// Reports `orphaned` tasks, which the manager gives up on once their node has been down for 24
/// hours (swarmkit `orchestrator/taskreaper`). They may still be running there. Tasks of a removed
/// node are excluded, because removing a node implies that nothing runs on it.
pub fn orphaned(s: &ServiceContext<'_>) -> Option<Finding> {
    let orphans: Vec<&Task> =
        s.history.failures.iter().copied().filter(|t| t.state == TaskState::Orphaned).collect();
    let oldest = orphans.iter().map(|t| t.since).min()?;
    Some(
        Finding::warning(
            predicate(format!(
                "has {}",
                pluralize(orphans.len(), "orphaned task", "orphaned tasks")
            )),
            oldest,
        )
        .explanation(
            "The manager gave up on these tasks after their node was down for a day. They \
            may still be running there as duplicates.",
        )
        .tasks(s.cx, orphans)
        .remedy(Remedy::Tasks, "see which nodes they were on"),
    )
}
