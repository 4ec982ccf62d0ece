//! Rules for services that are down or missing replicas.

use std::{collections::HashSet, time::Duration};

use crate::{
    cluster::{
        Mode, Node, NodeId, NodeState, RestartCondition, Subject, Task, TaskState, Timestamp,
        eligible,
    },
    text::count,
    triage::{
        Remedy, ServiceContext, Severity,
        context::names,
        error_class::{Why, why},
        rule::Found,
    },
};

/// Returns true if tasks are missing because of an error, or for longer than startup should take.
/// A healthy rolling update is always missing some tasks and does not count.
fn is_trouble(s: &ServiceContext<'_>) -> bool {
    if matches!(s.service.mode, Mode::ReplicatedJob { .. } | Mode::GlobalJob) {
        return false;
    }
    if s.is_unsteady() {
        return true;
    }
    if !s.is_short() {
        return false;
    }
    // Neither the tasks nor the engine's task counts are available.
    if s.cx.store.tasks_refused() && s.service.counts.is_none() {
        return false;
    }
    if s.cx.store.tasks_refused() && may_rest(s) {
        return false;
    }
    if s.down_since().is_some() || s.unplaced_since().is_some() {
        return true;
    }
    let failing = s.fails_now;
    if s.service.is_updating() && s.missing.running > 0 && !failing {
        return false;
    }
    failing || s.is_overdue()
}

/// Returns true if the service may have finished its work or be waiting for its next run. Only its
/// tasks can confirm this.
fn may_rest(s: &ServiceContext<'_>) -> bool {
    let restart = &s.service.restart;
    restart.condition != RestartCondition::Any || restart.delay > s.cx.thresholds.grace
}

/// The impact of a service that has never run. It ranks below `quorum-risk`.
const NEVER_MISSED: u8 = 72;

fn blamed(s: &ServiceContext<'_>, mut found: Found) -> Found {
    if s.never_ran() {
        let kept = if s.history_is_full() { ", according to its task history" } else { "" };
        found = found.why(format!("The service has never run{kept}."));
        found.harm = Some(NEVER_MISSED);
    }
    // Blame a lost node only if the tasks are not failing on their own.
    if !s.fails_itself
        && s.looping.is_empty()
        && let Some(node) = s.lost_node()
    {
        found.blames = Some(Subject::Node(node.clone()));
    }
    if waits_for_unplaced(s) {
        found = found.why(
            "Swarm stops the previous task first, and waits up to a minute if that task was never scheduled. The new task then starts automatically.",
        );
    }
    let tasks = s.trouble.iter().map(|(t, _)| *t).chain(s.waiting.iter().copied());
    let found = found.tasks(s.cx, tasks);
    if s.failures.is_empty() {
        found.remedy(Remedy::Tasks, "inspect the tasks")
    } else {
        found.remedy(Remedy::Logs, "read the last task's output")
    }
}

/// Returns true if a ready task is waiting for an unscheduled predecessor to stop. That task has no
/// node to confirm the stop, so the wait must time out (swarmkit `orchestrator/restart`).
fn waits_for_unplaced(s: &ServiceContext<'_>) -> bool {
    let unplaced = |t: &&Task| !t.is_wanted() && !t.state.is_terminal() && t.node.is_none();
    let places: HashSet<_> = s.tasks.iter().copied().filter(unplaced).map(Task::place).collect();
    s.waiting.iter().any(|t| t.waits_for_its_delay() && places.contains(&t.place()))
}

/// Formats a summary such as `web 1/3`, or `web keeps failing (1/3 now)` if `holds` is set.
fn figures(s: &ServiceContext<'_>, holds: Option<String>) -> String {
    match holds {
        None => format!("{} {}", s.service.name, s.figures()),
        Some(holds) => format!("{} {holds} ({} now)", s.service.name, s.figures()),
    }
}

/// Like [`figures`], but omits the service name and any counts that fluctuate.
fn in_short(s: &ServiceContext<'_>, holds: Option<String>) -> String {
    holds.map_or_else(|| format!(" {}", s.figures()), |holds| format!(" {holds}"))
}

/// Returns true if at least one task is stable or has completed its work.
fn serves(s: &ServiceContext<'_>) -> bool {
    s.holding() > 0 || s.missing.rests.done + s.missing.rests.waiting > 0
}

/// The message suffix for a service whose replacement task is starting.
pub const NEXT_STARTS: &str = ": last task failed, replacement is starting";

/// Reports a service that has no stable task. This is critical because the service is unavailable.
/// A service that is scaled to 0 is not reported.
pub fn down(s: &ServiceContext<'_>) -> Option<Found> {
    if only_ends(s) {
        let message = format!("{} keeps exiting", s.service.name);
        return Some(blamed(s, Found::new(Severity::Advice, message, s.short_since())));
    }
    if !is_trouble(s) || serves(s) || s.missing.desired == 0 {
        return None;
    }
    let stops = (!s.running.is_empty()).then_some("is stopping its last tasks");
    let said = s.is_unsteady().then_some("keeps failing").or(stops).map(str::to_owned);
    let mut found = Found::critical(figures(s, said.clone()), s.short_since());
    if is_first_try(s) || is_still_pulling(s) {
        found.severity = Severity::Warning;
    }
    let mut brief = in_short(s, said);
    if s.trouble.is_empty() && s.down_since().is_some() {
        found = found.why("The last task failed, and its replacement is not running yet.");
        if !s.is_overdue() {
            found = found.details(NEXT_STARTS);
            brief += NEXT_STARTS;
        }
    }
    Some(blamed(s, found.brief(brief)))
}

/// Returns true if a non-server process keeps exiting with code 0 and nothing else fails. This may
/// be frequent periodic work rather than a server that daemonizes.
pub(super) fn only_ends(s: &ServiceContext<'_>) -> bool {
    let fails = s.fails_now || (s.is_short() && s.is_overdue());
    let ends = s.looping.iter().all(|task| task.ended_though_it_serves());
    ends && !fails && !s.looping.is_empty() && !s.service.is_server()
}

/// Returns true if a new service is only waiting for a slow image pull, which is not an outage.
fn is_still_pulling(s: &ServiceContext<'_>) -> bool {
    let pulls = |t: &&Task| t.state == TaskState::Preparing && t.err.is_empty();
    s.never_ran() && s.trouble.is_empty() && !s.waiting.is_empty() && s.waiting.iter().all(pulls)
}

/// How long a new or restarted service may keep failing while its dependencies come up.
const FIRST_MINUTE: Duration = Duration::from_secs(60);

/// Returns when the service was scaled up from 0, if that was its last change.
fn scaled_up_from_0(s: &ServiceContext<'_>) -> Option<Timestamp> {
    s.changed.filter(|_| s.service.replicas_before() == Some(0))
}

/// Returns true if the service is failing just after being created or scaled up from 0. Many
/// services do this until their database is up, and no users depend on them yet. A new service
/// whose replicas have failed only once gets more time.
fn is_first_try(s: &ServiceContext<'_>) -> bool {
    let is_first = s.service.update.is_none() && s.service.previous.is_none();
    let start = scaled_up_from_0(s).or(s.service.created);
    let failures: Vec<&Task> = s.failures.iter().copied().filter(|t| t.since > start).collect();
    let places: HashSet<_> = failures.iter().map(|t| t.place()).collect();
    let once = places.len() == failures.len();
    let limit =
        if once && is_first { s.cx.thresholds.starting.max(FIRST_MINUTE) } else { FIRST_MINUTE };
    let is_new = !s.cx.lasts(start, limit);
    let ran = |t: &&Task| t.state == TaskState::Failed && !t.never_started();
    // A retry does not fix a missing command, and rarely fixes a low memory limit.
    let may_wait = |t: &&Task| match why(t) {
        Some(Why::Command(_)) => false,
        Some(Why::Exit(137)) => once,
        _ => ran(t),
    };
    let goes_on = s.rests.is_empty() && s.waiting.iter().all(|t| t.err.is_empty());
    is_new && goes_on && !failures.is_empty() && failures.iter().all(may_wait)
}

/// Reports a service with fewer tasks than desired. This is a warning because it is still up.
pub fn below(s: &ServiceContext<'_>) -> Option<Found> {
    // `global_missing` covers global services and names the nodes, provided tasks are available.
    let named = s.service.mode == Mode::Global && !s.cx.store.tasks_refused();
    if !is_trouble(s) || !serves(s) || named || only_ends(s) {
        return None;
    }
    let stays = || match s.holding() {
        1 => format!("has 1 of {} tasks stable", s.missing.desired),
        n => format!("has {n} of {} tasks stable", s.missing.desired),
    };
    let said = s.is_unsteady().then(stays);
    let found = Found::warning(figures(s, said.clone()), s.short_since());
    Some(blamed(s, found.brief(in_short(s, said))))
}

/// Reports a global service that is missing from an eligible node. Global services are typically
/// agents or proxies, so that node may be unmonitored or unreachable.
pub fn global_missing(s: &ServiceContext<'_>) -> Option<Found> {
    // Without tasks, the affected nodes are unknown. `below` checks the count instead.
    if s.cx.store.tasks_refused() {
        return None;
    }
    if s.service.mode != Mode::Global || (s.service.is_updating() && s.trouble.is_empty()) {
        return None;
    }
    let on: HashSet<&NodeId> = s.steady.iter().filter_map(|t| t.node.as_ref()).collect();
    let mut lacking: Vec<_> = s
        .cx
        .store
        .nodes()
        .filter(|n| n.state == NodeState::Ready && eligible(s.service, n) && !on.contains(&n.id))
        .filter(|n| !s.has_rest((0, Some(&n.id))) && is_lacking(s, n))
        .collect();
    lacking.sort_by(|a, b| a.hostname.cmp(&b.hostname));
    let since = lacking.iter().map(|n| begun(s, n)).min()?;
    if !serves(s) || only_ends(s) {
        return None;
    }
    let on = names(lacking.iter().map(|n| &*n.hostname));
    let found = Found::warning(format!("{} is missing on {on}", s.service.name), since);
    Some(blamed(s, found))
}

/// Returns when a global service started missing its task on `node`. The result is never earlier
/// than the node's last change, since it may have just joined or been reactivated.
fn begun(s: &ServiceContext<'_>, node: &Node) -> Option<Timestamp> {
    let here = |t: &Task| t.node.as_ref() == Some(&node.id);
    let waiting = s.waiting.iter().filter(|t| here(t)).map(|t| t.created);
    let failed = s.series.iter().filter(|(t, now)| *now && here(t)).map(|(t, _)| t.since);
    let began = waiting.chain(failed).min().unwrap_or(s.changed);
    began.max(s.cx.state_since(node)).max(node.updated)
}

/// Returns true if a global service is failing on `node` or taking too long to start there.
fn is_lacking(s: &ServiceContext<'_>, node: &Node) -> bool {
    let loops_here = || s.looping.iter().any(|t| t.node.as_ref() == Some(&node.id));
    if (s.is_unsteady() && loops_here()) || s.fails_on(&node.id) {
        return true;
    }
    let mut waiting = s.waiting.iter().filter(|t| t.node.as_ref() == Some(&node.id)).peekable();
    match waiting.peek() {
        Some(_) => waiting.any(|task| s.is_late(task)),
        None => s.cx.lasts(begun(s, node).max(s.ended_on(node)), s.cx.thresholds.grace),
    }
}

/// Reports `orphaned` tasks, which the manager gives up on once their node has been down for 24
/// hours (swarmkit `orchestrator/taskreaper`). They may still be running there. Tasks of a removed
/// node are excluded, because removing a node implies that nothing runs on it.
pub fn orphaned(s: &ServiceContext<'_>) -> Option<Found> {
    let orphans: Vec<&Task> =
        s.failures.iter().copied().filter(|t| t.state == TaskState::Orphaned).collect();
    let oldest = orphans.iter().map(|t| t.since).min()?;
    Some(
        Found::warning(
            format!("{} has {}", s.service.name, count(orphans.len(), "orphaned task", "orphaned tasks")),
            oldest,
        )
        .why("The manager gave up on these tasks after their node was down for a day. They may still be running there as duplicates.")
        .tasks(s.cx, orphans)
        .remedy(Remedy::Tasks, "see which nodes they were on"),
    )
}
