//! Rules for crash loops and container exit codes.

use std::{collections::BTreeMap, time::Duration};

use skep_base::text::{format_bytes, format_duration, pluralize};
use skep_cluster::{
    Task, TaskHealthCheck,
    history::{Crash, OBSERVATION_PERIOD},
};

use super::{
    spec_faults::{Stage, with_spec_faults},
    stated_errors::with_crash_reason,
};
use crate::{
    facts::{
        context::ServiceContext,
        error_class::{ErrorClass, classify},
    },
    problem::{Fix, Onset, Remedy, Setting, Severity, wording::predicate},
    rules::finding::Finding,
};

/// The maximum number of characters of an engine error in a message. The evidence has the rest.
const MAX_ERROR_CHARS: usize = 300;
/// The number of OOM kills within [`OOM_WINDOW`] that is reported.
const REPEATED_OOM_KILLS: usize = 3;
const OOM_WINDOW: Duration = Duration::from_secs(6 * 3_600);

/// Formats the failure count as a suffix such as `, 4 failures, every ~4m`.
pub(super) fn failure_count_suffix(s: &ServiceContext<'_>, tasks: &[&Task]) -> String {
    short_count_suffix(s, tasks) + &interval_suffix(s)
}

/// Formats the interval of regular failures as a suffix such as `, every ~105s` or `, every ~4m`.
fn interval_suffix(s: &ServiceContext<'_>) -> String {
    let time = s.loop_interval.map_or(0, |time| time.as_secs());
    match time {
        0..60 => String::new(),
        60..180 => format!(", every ~{time}s"),
        _ => format!(", every ~{}m", (time + 30) / 60),
    }
}

/// Formats the failure count as a suffix such as `, 4 failures`. A single failure is omitted.
pub(super) fn short_count_suffix(s: &ServiceContext<'_>, tasks: &[&Task]) -> String {
    match tasks.iter().filter(|t| t.state.is_failure()).count() {
        ..=1 => String::new(),
        n => format!(", {} failures", format_count(s, n)),
    }
}

/// Formats `n` as `4`, or as `4+` if the manager may have pruned earlier failures.
fn format_count(s: &ServiceContext<'_>, n: usize) -> String {
    format!("{n}{}", if s.history_is_full() { "+" } else { "" })
}

/// Reports a service whose running tasks have not yet outlived the ones that failed before them.
fn unconfirmed_recovery(s: &ServiceContext<'_>) -> Option<Finding> {
    // Other rules report a service that is currently failing.
    if s.service.mode.is_job() || s.is_failing || s.down_since().is_some() {
        return None;
    }
    let failed_twice = s.history.unproven_slots(2, &s.cx.clock);
    let newest_where = |include: &dyn Fn(&[Crash<'_>]) -> bool| -> Vec<&Task> {
        failed_twice
            .iter()
            .filter(|crashes| include(crashes))
            .map(|crashes| crashes[0].task)
            .collect()
    };
    let started_before_change = |crashes: &[Crash<'_>]| {
        crashes.last().is_some_and(|oldest| oldest.task.since <= s.changed_at)
            && s.cx.is_recent(s.changed_at, OBSERVATION_PERIOD)
    };
    let has_current_spec = |crashes: &[Crash<'_>]| {
        crashes.iter().take(2).all(|crash| crash.task.spec.template == s.service.template)
    };
    let candidates = [
        (
            newest_where(&started_before_change),
            "but may still be crash-looping",
            "The service was changed",
        ),
        (all_failed_since_update(s), "but may fail again", "Every replica failed after the update"),
        (newest_where(&has_current_spec), "but may fail again", "A replica failed twice in a row"),
    ];
    let (failed, verdict, reason) =
        candidates.into_iter().find(|(failed, ..)| !failed.is_empty())?;
    let since = failed.iter().filter_map(|task| task.since).min()?;
    let message = predicate(format!("{} now, {verdict}", s.format_counts()));
    let finding = Finding::new(Severity::Warning, message, Onset::By(since))
        .explanation(format!("{reason}. It is too early to tell whether the new tasks stay up."));
    Some(finding.tasks(s.cx, failed).remedy(Remedy::Tasks, "inspect the tasks"))
}

/// Returns the failures if every replica failed after a recent update and no replacement has
/// outlived its predecessor yet.
fn all_failed_since_update<'a>(s: &ServiceContext<'a>) -> Vec<&'a Task> {
    let started = s.service.update.as_ref().filter(|u| !u.is_rollback()).and_then(|u| u.started);
    let failed =
        s.history.unproven_slots(1, &s.cx.clock).into_iter().map(|crashes| crashes[0].task);
    let failed: Vec<&Task> =
        failed.filter(|t| t.spec.template == s.service.template && t.created >= started).collect();
    // A single exit with code 137 or 143 may just be a manual kill.
    let may_be_accident = matches!(failed[..], [only] if matches!(only.exit_code, Some(137 | 143)));
    let all_failed = !failed.is_empty() && failed.len() as u64 >= s.missing.desired;
    let is_reported = all_failed && !may_be_accident && s.cx.is_recent(started, OBSERVATION_PERIOD);
    if is_reported { failed } else { Vec::new() }
}

/// Reports tasks that fail repeatedly, even if one is running at every check. The message includes
/// the rate, the exit codes, and whether the errors match.
///
/// This is a warning, because `service-down` reports an actual outage.
pub fn crash_loop(s: &ServiceContext<'_>) -> Option<Finding> {
    if s.looping.is_empty() {
        return unconfirmed_recovery(s);
    }
    let recent = &s.retained_loop_tasks();
    let newest = recent.first()?;
    let oldest = recent.last()?;
    let since = oldest.since?;
    let duration = since.age(newest.since?);
    let mut codes: BTreeMap<i64, usize> = BTreeMap::new();
    for code in recent.iter().filter_map(|t| t.exit_code) {
        *codes.entry(code).or_default() += 1;
    }
    let exits = match codes.len() {
        0 => String::new(),
        1 => format!(", all with exit {}", codes.keys().next().copied().unwrap_or_default()),
        _ => {
            let all: Vec<String> = codes.iter().map(|(code, n)| format!("{code} ×{n}")).collect();
            format!(", exit codes {}", all.join(", "))
        }
    };
    let same = recent.iter().all(|t| t.err == newest.err);
    let same = if !same {
        ", different errors"
    } else if newest.err.is_empty() {
        ""
    } else {
        ", same error each time"
    };
    // With a full history, there may have been more failures and the loop may be older.
    let full = s.history_is_full();
    let qualifier = if full { "at least " } else { "" };
    Some(
        Finding::warning(
            predicate(format!(
                "({}) had {qualifier}{} in {}{exits}{same}",
                s.format_running(),
                if recent.iter().any(|t| t.state.is_failure()) {
                    pluralize(recent.len(), "failure", "failures")
                } else {
                    pluralize(recent.len(), "exit", "exits")
                },
                format_duration(duration.max(Duration::from_secs(1))) + &interval_suffix(s)
            )),
            if full { Onset::By(since) } else { Onset::At(since) },
        )
        .tasks(s.cx, recent.iter().copied())
        .remedy(Remedy::Logs, "read the last task's output"),
    )
}

/// Returns the killed tasks whose memory limit matches `limit`. Uses each task's own limit, because
/// an update may have changed the service's.
fn killed_tasks<'a>(s: &ServiceContext<'a>, limit: impl Fn(u64) -> bool) -> Vec<&'a Task> {
    let mut tasks = s.tasks_with_error(|class| *class == ErrorClass::Exit(137));
    tasks.retain(|task| limit(task.spec.limits.memory));
    tasks
}

/// Returns true if a node confirms an OOM kill for the latest of `tasks`, which are sorted newest
/// first. Until that task has been inspected, the preceding crashes of the same spec decide. In a
/// crash loop any of its kills does, so that the cause does not flap.
fn is_out_of_memory(s: &ServiceContext<'_>, tasks: &[&Task]) -> bool {
    let Some(newest) = tasks.first() else { return false };
    let is_same_incident = |task: &&&Task| {
        task.spec.template == newest.spec.template
            && classify(task) == Some(ErrorClass::Exit(137))
            && (!s.is_resolved(task) || tasks.iter().any(|cited| cited.id == task.id))
    };
    let kills = s.history.failures.iter().filter(is_same_incident);
    let exits = kills.filter_map(|task| s.cx.store.container_exit(&task.id));
    let deciding = if s.looping.is_empty() { 1 } else { usize::MAX };
    exits.take(deciding).any(|end| end.out_of_memory)
}

/// Doubles a task's memory limit, if it has one.
pub(super) fn higher_memory_limit(s: &ServiceContext<'_>, limit: u64) -> Option<Fix> {
    (limit > 0)
        .then(|| Fix::Update(s.service.id.clone(), Setting::MemoryLimit(limit.saturating_mul(2))))
}

/// Explains exit code 137 under a memory limit. This is usually an OOM kill, but in testing the
/// Swarm API did not distinguish `OOMKilled` from any other SIGKILL.
pub fn oom_killed(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = killed_tasks(s, |limit| limit > 0);
    let limit = tasks.first()?.spec.limits.memory;
    if is_out_of_memory(s, &tasks) {
        return Some(
            Finding::cause(format!(
                "out of memory at its limit of {}{}",
                format_bytes(limit),
                failure_count_suffix(s, &tasks)
            ))
            .brief(format!(
                "out of memory, limit {}{}",
                format_bytes(limit),
                short_count_suffix(s, &tasks)
            ))
            .explanation(
                "The kernel killed the container for exceeding its memory limit. The node's engine \
                 confirms this.",
            )
            .fix(higher_memory_limit(s, limit))
            .tasks(s.cx, tasks),
        );
    }
    Some(
        Finding::cause(format!(
            "killed (exit 137), possibly at its memory limit of {}{}",
            format_bytes(limit),
            failure_count_suffix(s, &tasks)
        ))
        .brief(format!("exit 137, limit {}{}", format_bytes(limit), short_count_suffix(s, &tasks)))
        .explanation(
            "The kernel kills a container that exceeds its memory limit, but any other SIGKILL \
             looks the same.",
        )
        .fix(higher_memory_limit(s, limit))
        .tasks(s.cx, tasks),
    )
}

/// Reports OOM kills that are too far apart to form a crash loop, as a slow memory leak causes.
/// Only the current spec counts, so raising the limit resolves the problem.
pub fn oom_repeated(s: &ServiceContext<'_>) -> Option<Finding> {
    let is_recent_kill = |task: &&Task| {
        task.spec.template == s.service.template
            && classify(task) == Some(ErrorClass::Exit(137))
            && s.cx.is_recent(task.since, OOM_WINDOW)
    };
    let kills: Vec<&Task> = s.history.failures.iter().copied().filter(is_recent_kill).collect();
    if kills.len() < REPEATED_OOM_KILLS || !s.looping.is_empty() || s.service.mode.is_job() {
        return None;
    }
    let limit = kills.first()?.spec.limits.memory;
    let is_inspected = |task: &&Task| s.cx.store.container_exit(&task.id).is_some();
    let is_confirmed =
        |task: &&Task| s.cx.store.container_exit(&task.id).is_some_and(|end| end.out_of_memory);
    let event = if kills.iter().any(is_confirmed) {
        "ran out of memory"
    } else if limit == 0 || kills.iter().all(is_inspected) {
        // Without a limit, or if the nodes deny it, exit code 137 is some other SIGKILL.
        return None;
    } else {
        "was killed (exit 137), probably for lack of memory,"
    };
    let limit_text = match limit {
        0 => "no limit".to_owned(),
        _ => format!("limit {}", format_bytes(limit)),
    };
    let since = kills.last()?.since?;
    let span = format_duration(since.age(kills.first()?.since?).max(Duration::from_secs(1)));
    let count = format_count(s, kills.len());
    let message = predicate(format!("{event} {count} times in {span} ({limit_text})"));
    Some(
        Finding { names_cause: true, ..Finding::warning(message, Onset::By(since)) }
            .explanation(
                "Each task was replaced, but its work in progress was lost. Regular kills suggest \
                 a memory leak.",
            )
            .fix(higher_memory_limit(s, limit))
            .remedy(Remedy::Update, "set a memory limit, or add memory to the node")
            .remedy(Remedy::Logs, "read the last task's output")
            .tasks(s.cx, kills),
    )
}

/// Explains exit code 137 without a memory limit: an external SIGKILL, or a node out of memory.
pub fn killed(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = killed_tasks(s, |limit| limit == 0);
    if is_out_of_memory(s, &tasks) {
        return Some(
            Finding::cause(format!(
                "out of memory with no memory limit set{}",
                failure_count_suffix(s, &tasks)
            ))
            .brief(format!("out of memory{}", short_count_suffix(s, &tasks)))
            .explanation(
                "The node ran out of memory, and the kernel killed the container. The node's \
                     engine confirms this.",
            )
            .remedy(Remedy::Update, "set a memory limit and reservation, or add memory to the node")
            .tasks(s.cx, tasks),
        );
    }
    (!tasks.is_empty()).then(|| {
        Finding::cause(format!(
            "killed (exit 137) with no memory limit set{}",
            failure_count_suffix(s, &tasks)
        ))
        .brief(format!("killed, exit 137{}", short_count_suffix(s, &tasks)))
        .explanation(
            "The container received SIGKILL. The node ran out of memory, the stop \
                grace period expired, or someone killed it.",
        )
        .remedy(Remedy::Logs, "read the last output, and check dmesg on the node for OOM kills")
        .tasks(s.cx, tasks)
    })
}

/// Explains exit code 143, which means that something other than Swarm sent SIGTERM.
pub fn terminated(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = s.tasks_with_error(|class| *class == ErrorClass::Exit(143));
    (!tasks.is_empty()).then(|| {
        Finding::cause(format!("terminated (exit 143){}", failure_count_suffix(s, &tasks)))
            .brief(format!("exit 143{}", short_count_suffix(s, &tasks)))
            .explanation(
                "Something other than Swarm sent SIGTERM, such as docker stop on the node \
                or a supervisor inside the container.",
            )
            .remedy(Remedy::Logs, "read the task's last output")
            .tasks(s.cx, tasks)
    })
}

/// Explains exit codes 126 (not executable) and 127 (not found). Some engine versions report these
/// as `OCI runtime create failed: … exec: "X": …`.
pub fn command_failed(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = s.tasks_with_error(|class| matches!(class, ErrorClass::Command(_)));
    let newest = tasks.first()?;
    let code = newest.exit_code.map_or(String::new(), |c| format!(" (exit {c})"));
    // Extract the path from an error such as `exec: "/no/such/cmd": stat …`.
    let program = newest.err.split("exec: \"").nth(1).and_then(|rest| rest.split('"').next());
    let command = program.map_or("command".to_owned(), |p| p.to_owned());
    let failure = if newest.exit_code == Some(126) { "can't be executed" } else { "not found" };
    let logged_error = s.cx.store.crash_reason(newest).cloned();
    let finding =
        Finding::cause(format!("{command} {failure}{code}{}", failure_count_suffix(s, &tasks)));
    Some(
        Finding { logged_error, ..finding }
            .explanation(
                "The command is missing from the image, is not executable, or was built for \
                 another platform.",
            )
            .remedy(Remedy::Update, "fix the command or the image")
            .tasks(s.cx, tasks),
    )
}

/// Explains other `starting container failed: …` errors, such as a bad user, sysctl or device.
pub fn start_failed(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks =
        s.tasks_with_error(|class| matches!(class, ErrorClass::Start | ErrorClass::LogDriver));
    let newest = tasks.first()?;
    let detail = newest.reason();
    let finding =
        Finding::cause(format!("failed to start: {detail}{}", failure_count_suffix(s, &tasks)))
            .brief(detail);
    let finding = if classify(newest) == Some(ErrorClass::LogDriver) {
        let check = format!(
            "check that the log collector accepts connections from {}",
            s.format_hostnames(&tasks)
        );
        finding
            .explanation(
                "The engine starts no container without its log driver. The driver fails \
                if its collector is down, or if a log option is wrong.",
            )
            .remedy(Remedy::Manual, check)
    } else {
        finding
            .explanation(
                "The engine could not create or start the container. The cause can be in \
                the spec, in the image or on the node.",
            )
            .remedy(Remedy::Edit, "check the spec against the error")
    };
    Some(finding.tasks(s.cx, tasks))
}

/// Explains tasks that complete although the service is meant to keep running, with restart
/// condition `any` and no delay that suggests periodic work. The process either finishes
/// immediately or daemonizes.
pub fn exit_zero(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks: Vec<&Task> =
        s.retained_loop_tasks().into_iter().filter(|t| t.completed_unexpectedly()).collect();
    if let Some(&task) = tasks.iter().find(|t| matches!(t.spec.health, TaskHealthCheck::Defined(_)))
    {
        let finding = Finding::cause(
            "exits with code 0 and restarts, possibly because its health check \
                fails",
        )
        .brief(format!("exit 0, {} restarts", format_count(s, tasks.len())))
        .explanation(
            "The engine stops an unhealthy container. If the process shuts down \
                    cleanly, this looks like a normal exit.",
        )
        .remedy(Remedy::Logs, "read the task's last output")
        .remedy(Remedy::Edit, "fix the health check or give it more time (Healthcheck)")
        .tasks(s.cx, tasks);
        return Some(with_spec_faults(finding, s, task, Stage::HealthCheck));
    }
    (!tasks.is_empty()).then(|| {
        Finding::cause("exits with code 0 and restarts")
            .brief(format!("exit 0, {} restarts", format_count(s, tasks.len())))
            .explanation(
                "The process either daemonizes, which stops the container, or is a \
                one-shot command. Run one-shots as jobs, or with restart condition none or \
                on-failure. Give periodic work a restart delay above 5s.",
            )
            .remedy(Remedy::Logs, "read the task's last output")
            .remedy(
                Remedy::Edit,
                "run it in the foreground, or change the restart condition \
                (RestartPolicy)",
            )
            .tasks(s.cx, tasks)
    })
}

/// Explains any other non-zero exit code, which comes from the application itself.
pub fn exit_code(s: &ServiceContext<'_>) -> Option<Finding> {
    let is_application_exit =
        |class: &ErrorClass| matches!(class, ErrorClass::Exit(code) if !matches!(code, 137 | 143));
    let tasks = s.tasks_with_error(is_application_exit);
    let newest = *tasks.first()?;
    let mut codes: Vec<i64> = tasks.iter().filter_map(|t| t.exit_code).collect();
    codes.sort_unstable();
    codes.dedup();
    let all: Vec<String> = codes.iter().map(ToString::to_string).collect();
    let all = all.join(" or ");
    let detail = match codes.len() {
        0 => newest.err.to_string(),
        _ => format!("exit {all}"),
    };
    let finding = Finding::cause(format!("{detail}{}", failure_count_suffix(s, &tasks)))
        .brief(format!("{detail}{}", short_count_suffix(s, &tasks)))
        .explanation("The process exited with an error. See the logs.")
        .remedy(Remedy::Logs, "read the task's last output")
        .tasks(s.cx, tasks);
    Some(with_spec_faults(with_crash_reason(finding, s, newest), s, newest, Stage::Process))
}

/// Quotes engine errors that no other rule recognizes.
pub fn unrecognized_error(s: &ServiceContext<'_>) -> Option<Finding> {
    let is_undiagnosed = |class: &ErrorClass| {
        matches!(class, ErrorClass::Unschedulable(_)) && s.placement_diagnosis().is_none()
    };
    let tasks = s.tasks_with_error(|class| *class == ErrorClass::Other || is_undiagnosed(class));
    let newest = tasks.first()?;
    let detail = skep_base::text::truncate_end(&newest.reason(), MAX_ERROR_CHARS);
    let hosts = if newest.node.is_some() { s.format_hostnames(&tasks) } else { String::new() };
    let location = if hosts.is_empty() { hosts } else { format!(" (on {hosts})") };
    Some(
        Finding::cause(format!("{detail}{location}{}", failure_count_suffix(s, &tasks)))
            .explanation("This error comes directly from the engine. skep has no rule for it.")
            .remedy(Remedy::Tasks, "see the full error in the task list")
            .remedy(Remedy::Edit, "fix the spec")
            .tasks(s.cx, tasks),
    )
}
