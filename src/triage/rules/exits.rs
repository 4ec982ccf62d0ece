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

/// The exit code of a process that was ended by SIGKILL.
pub(super) const SIGKILL_EXIT: i64 = 137;
/// The exit code of a process that was ended by SIGTERM.
pub(super) const SIGTERM_EXIT: i64 = 143;
/// The exit code for a command that exists but can't be executed.
const NOT_EXECUTABLE_EXIT: i64 = 126;

fn is_signal_exit(code: i64) -> bool {
    matches!(code, SIGKILL_EXIT | SIGTERM_EXIT)
}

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

/// The number of failures in a row after which a replica must prove that it has recovered.
const REPEATED_FAILURES: usize = 2;

/// Reports a service whose running tasks have not yet outlived the ones that failed before them.
fn unconfirmed_recovery(s: &ServiceContext<'_>) -> Option<Finding> {
    // Other rules report a service that is currently failing.
    if s.service.mode.is_job() || s.is_failing || s.down_since().is_some() {
        return None;
    }

    let failed_twice = s.history.unproven_slots(REPEATED_FAILURES, &s.cx.clock);
    let before_change = newest_failures(&failed_twice, |crashes| started_before_change(s, crashes));
    let since_update = all_failed_since_update(s);
    let with_current_spec = newest_failures(&failed_twice, |crashes| has_current_spec(s, crashes));

    let (failed, verdict, reason) = if !before_change.is_empty() {
        (before_change, "but may still be crash-looping", "The service was changed")
    } else if !since_update.is_empty() {
        (since_update, "but may fail again", "Every replica failed after the update")
    } else if !with_current_spec.is_empty() {
        (with_current_spec, "but may fail again", "A replica failed twice in a row")
    } else {
        return None;
    };

    let since = failed.iter().filter_map(|task| task.since).min()?;
    let message = predicate(format!("{} now, {verdict}", s.format_counts()));
    let finding = Finding::new(Severity::Warning, message, Onset::By(since))
        .explanation(format!("{reason}. It is too early to tell whether the new tasks stay up."));
    Some(finding.tasks(s.cx, failed).remedy(Remedy::Tasks, "inspect the tasks"))
}

/// Returns the newest failed task of each slot whose crashes match `include`.
fn newest_failures<'a>(
    slots: &[&[Crash<'a>]],
    include: impl Fn(&[Crash<'a>]) -> bool,
) -> Vec<&'a Task> {
    slots.iter().filter(|crashes| include(crashes)).map(|crashes| crashes[0].task).collect()
}

/// Returns true if a slot's crashes started before a recent change to the service.
fn started_before_change(s: &ServiceContext<'_>, crashes: &[Crash<'_>]) -> bool {
    crashes.last().is_some_and(|oldest| oldest.task.since <= s.changed_at)
        && s.cx.is_recent(s.changed_at, OBSERVATION_PERIOD)
}

/// Returns true if a slot's latest crashes all ran the current spec.
fn has_current_spec(s: &ServiceContext<'_>, crashes: &[Crash<'_>]) -> bool {
    let mut latest = crashes.iter().take(REPEATED_FAILURES);
    latest.all(|crash| crash.task.spec.template == s.service.template)
}

/// Returns the failures if every replica failed after a recent update and no replacement has
/// outlived its predecessor yet.
fn all_failed_since_update<'a>(s: &ServiceContext<'a>) -> Vec<&'a Task> {
    let started = s.service.update.as_ref().filter(|u| !u.is_rollback()).and_then(|u| u.started);
    let failed =
        s.history.unproven_slots(1, &s.cx.clock).into_iter().map(|crashes| crashes[0].task);
    let failed: Vec<&Task> =
        failed.filter(|t| t.spec.template == s.service.template && t.created >= started).collect();
    if failed.is_empty() || (failed.len() as u64) < s.missing.desired {
        return Vec::new();
    }

    // A single exit with code 137 or 143 may just be a manual kill.
    let may_be_accident = failed.len() == 1 && failed[0].exit_code.is_some_and(is_signal_exit);
    if may_be_accident || !s.cx.is_recent(started, OBSERVATION_PERIOD) {
        return Vec::new();
    }
    failed
}

/// Reports tasks that fail repeatedly, even if one is running at every check. The message includes
/// the rate, the exit codes, and whether the errors match.
///
/// This is a warning, because `service-down` reports an actual outage.
///
/// The thresholds are [`crate::Thresholds::loop_failures`] and [`crate::Thresholds::loop_within`].
/// After a failure, a replacement is watched for up to [`OBSERVATION_PERIOD`].
pub fn crash_loop(s: &ServiceContext<'_>) -> Option<Finding> {
    if s.looping.is_empty() {
        return unconfirmed_recovery(s);
    }

    let recent = s.retained_loop_tasks();
    let newest = *recent.first()?;
    let since = recent.last()?.since?;
    let duration = since.age(newest.since?).max(Duration::from_secs(1));

    // With a full history, there may have been more failures and the loop may be older.
    let (qualifier, onset) =
        if s.history_is_full() { ("at least ", Onset::By(since)) } else { ("", Onset::At(since)) };
    let count = if recent.iter().any(|t| t.state.is_failure()) {
        pluralize(recent.len(), "failure", "failures")
    } else {
        pluralize(recent.len(), "exit", "exits")
    };
    let message = predicate(format!(
        "({}) had {qualifier}{count} in {}{}{}{}",
        s.format_running(),
        format_duration(duration),
        interval_suffix(s),
        exit_codes_suffix(&recent),
        error_match_suffix(&recent, newest)
    ));

    let finding = Finding::warning(message, onset).tasks(s.cx, recent);
    Some(finding.remedy(Remedy::Logs, "read the last task's output"))
}

/// Formats the exit codes of `tasks` as a suffix such as `, all with exit 1`.
fn exit_codes_suffix(tasks: &[&Task]) -> String {
    let mut codes: BTreeMap<i64, usize> = BTreeMap::new();
    for code in tasks.iter().filter_map(|t| t.exit_code) {
        *codes.entry(code).or_default() += 1;
    }

    match codes.len() {
        0 => String::new(),
        1 => format!(", all with exit {}", codes.keys().next().copied().unwrap_or_default()),
        _ => {
            let all: Vec<String> = codes.iter().map(|(code, n)| format!("{code} ×{n}")).collect();
            format!(", exit codes {}", all.join(", "))
        }
    }
}

/// Returns a suffix that states whether all `tasks` have the same error as `newest`.
fn error_match_suffix(tasks: &[&Task], newest: &Task) -> &'static str {
    if tasks.iter().any(|t| t.err != newest.err) {
        ", different errors"
    } else if newest.err.is_empty() {
        ""
    } else {
        ", same error each time"
    }
}

/// Returns the killed tasks whose memory limit matches `limit`. Uses each task's own limit, because
/// an update may have changed the service's.
fn killed_tasks<'a>(s: &ServiceContext<'a>, limit: impl Fn(u64) -> bool) -> Vec<&'a Task> {
    let mut tasks = s.tasks_with_error(|class| *class == ErrorClass::Exit(SIGKILL_EXIT));
    tasks.retain(|task| limit(task.spec.limits.memory));
    tasks
}

fn was_killed(task: &Task) -> bool {
    classify(task) == Some(ErrorClass::Exit(SIGKILL_EXIT))
}

/// Returns true if a node confirms an OOM kill for the latest of `tasks`, which are sorted newest
/// first. Until that task has been inspected, the preceding crashes of the same spec decide. In a
/// crash loop any of its kills does, so that the cause does not flap.
fn is_out_of_memory(s: &ServiceContext<'_>, tasks: &[&Task]) -> bool {
    let Some(newest) = tasks.first() else { return false };

    let failures = s.history.failures.iter();
    let mut exits = failures
        .filter(|task| task.spec.template == newest.spec.template && was_killed(task))
        .filter(|task| !s.is_resolved(task) || tasks.iter().any(|cited| cited.id == task.id))
        .filter_map(|task| s.cx.store.container_exit(&task.id));
    if s.looping.is_empty() {
        exits.next().is_some_and(|exit| exit.out_of_memory)
    } else {
        exits.any(|exit| exit.out_of_memory)
    }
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
    let limit_text = format_bytes(limit);
    let count = failure_count_suffix(s, &tasks);
    let short_count = short_count_suffix(s, &tasks);

    let finding = if is_out_of_memory(s, &tasks) {
        Finding::cause(format!("out of memory at its limit of {limit_text}{count}"))
            .brief(format!("out of memory, limit {limit_text}{short_count}"))
            .explanation(
                "The kernel killed the container for exceeding its memory limit. The node's engine \
                 confirms this.",
            )
    } else {
        let message =
            format!("killed (exit 137), possibly at its memory limit of {limit_text}{count}");
        Finding::cause(message)
            .brief(format!("exit 137, limit {limit_text}{short_count}"))
            .explanation(
                "The kernel kills a container that exceeds its memory limit, but any other SIGKILL \
                 looks the same.",
            )
    };
    Some(finding.fix(higher_memory_limit(s, limit)).tasks(s.cx, tasks))
}

/// Reports OOM kills that are too far apart to form a crash loop, as a slow memory leak causes.
/// Only the current spec counts, so raising the limit resolves the problem.
///
/// The thresholds are [`REPEATED_OOM_KILLS`] and [`OOM_WINDOW`].
pub fn oom_repeated(s: &ServiceContext<'_>) -> Option<Finding> {
    let failures = s.history.failures.iter().copied();
    let kills: Vec<&Task> = failures
        .filter(|task| task.spec.template == s.service.template && was_killed(task))
        .filter(|task| s.cx.is_recent(task.since, OOM_WINDOW))
        .collect();
    if kills.len() < REPEATED_OOM_KILLS || !s.looping.is_empty() || s.service.mode.is_job() {
        return None;
    }

    let limit = kills.first()?.spec.limits.memory;
    let event = describe_oom_kills(s, &kills, limit)?;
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

/// Describes `kills` as confirmed or probable OOM kills. Returns `None` if they are neither.
fn describe_oom_kills(s: &ServiceContext<'_>, kills: &[&Task], limit: u64) -> Option<&'static str> {
    let mut exits = kills.iter().map(|task| s.cx.store.container_exit(&task.id));
    if exits.clone().flatten().any(|exit| exit.out_of_memory) {
        return Some("ran out of memory");
    }

    // Without a limit, or if the nodes deny it, exit code 137 is some other SIGKILL.
    if limit == 0 || exits.all(|exit| exit.is_some()) {
        return None;
    }
    Some("was killed (exit 137), probably for lack of memory,")
}

/// Explains exit code 137 without a memory limit: an external SIGKILL, or a node out of memory.
pub fn killed(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = killed_tasks(s, |limit| limit == 0);
    if tasks.is_empty() {
        return None;
    }

    let count = failure_count_suffix(s, &tasks);
    let short_count = short_count_suffix(s, &tasks);
    let finding = if is_out_of_memory(s, &tasks) {
        Finding::cause(format!("out of memory with no memory limit set{count}"))
            .brief(format!("out of memory{short_count}"))
            .explanation(
                "The node ran out of memory, and the kernel killed the container. The node's \
                 engine confirms this.",
            )
            .remedy(Remedy::Update, "set a memory limit and reservation, or add memory to the node")
    } else {
        Finding::cause(format!("killed (exit 137) with no memory limit set{count}"))
            .brief(format!("killed, exit 137{short_count}"))
            .explanation(
                "The container received SIGKILL. The node ran out of memory, the stop grace period \
                 expired, or someone killed it.",
            )
            .remedy(Remedy::Logs, "read the last output, and check dmesg on the node for OOM kills")
    };
    Some(finding.tasks(s.cx, tasks))
}

/// Explains exit code 143, which means that something other than Swarm sent SIGTERM.
pub fn terminated(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = s.tasks_with_error(|class| *class == ErrorClass::Exit(SIGTERM_EXIT));
    if tasks.is_empty() {
        return None;
    }

    let finding =
        Finding::cause(format!("terminated (exit 143){}", failure_count_suffix(s, &tasks)))
            .brief(format!("exit 143{}", short_count_suffix(s, &tasks)))
            .explanation(
                "Something other than Swarm sent SIGTERM, such as docker stop on the node \
            or a supervisor inside the container.",
            )
            .remedy(Remedy::Logs, "read the task's last output")
            .tasks(s.cx, tasks);
    Some(finding)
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
    let failure = if newest.exit_code == Some(NOT_EXECUTABLE_EXIT) {
        "can't be executed"
    } else {
        "not found"
    };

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
    if tasks.is_empty() {
        return None;
    }

    let brief = format!("exit 0, {} restarts", format_count(s, tasks.len()));
    let checked = tasks.iter().find(|t| matches!(t.spec.health, TaskHealthCheck::Defined(_)));
    if let Some(&task) = checked {
        let message = "exits with code 0 and restarts, possibly because its health check fails";
        let finding = Finding::cause(message)
            .brief(brief)
            .explanation(
                "The engine stops an unhealthy container. If the process shuts down cleanly, this \
                 looks like a normal exit.",
            )
            .remedy(Remedy::Logs, "read the task's last output")
            .remedy(Remedy::Edit, "fix the health check or give it more time (Healthcheck)")
            .tasks(s.cx, tasks);
        return Some(with_spec_faults(finding, s, task, Stage::HealthCheck));
    }

    let finding = Finding::cause("exits with code 0 and restarts")
        .brief(brief)
        .explanation(
            "The process either daemonizes, which stops the container, or is a one-shot command. \
             Run one-shots as jobs, or with restart condition none or on-failure. Give periodic \
             work a restart delay above 5s.",
        )
        .remedy(Remedy::Logs, "read the task's last output")
        .remedy(
            Remedy::Edit,
            "run it in the foreground, or change the restart condition (RestartPolicy)",
        );
    Some(finding.tasks(s.cx, tasks))
}

/// Explains any other non-zero exit code, which comes from the application itself.
pub fn exit_code(s: &ServiceContext<'_>) -> Option<Finding> {
    let tasks = s.tasks_with_error(
        |class| matches!(class, ErrorClass::Exit(code) if !is_signal_exit(*code)),
    );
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
    let finding = with_crash_reason(finding, s, newest);
    Some(with_spec_faults(finding, s, newest, Stage::Process))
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
