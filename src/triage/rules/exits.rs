//! Rules for crash loops and container exit codes.

use std::collections::{BTreeMap, HashSet};

use super::service::only_ends;
use crate::{
    cluster::{Task, TaskCheck},
    text::{bytes, count, span},
    triage::{Began, Remedy, ServiceContext, Severity, error_class::Why, rule::Found},
};

/// The maximum number of characters of an engine error in a message. The evidence has the rest.
const LONGEST: usize = 300;

/// Formats the failure count as a suffix such as `, 4 times`. Adds `at least` if the manager may
/// have pruned earlier failures.
fn times(s: &ServiceContext<'_>, tasks: &[&Task]) -> String {
    let failed = tasks.iter().filter(|t| t.state.is_failure()).count();
    let every = every(s);
    match failed {
        ..=1 => every,
        n if s.history_is_full() => format!(", at least {n} times{every}"),
        n => format!(", {n} times{every}"),
    }
}

/// Formats the interval of regular failures as a suffix such as `, every ~105s` or `, every ~4m`.
fn every(s: &ServiceContext<'_>) -> String {
    let Some(time) = s.rhythm().map(|time| time.as_secs()) else { return String::new() };
    match time {
        0..180 => format!(", every ~{time}s"),
        _ => format!(", every ~{}m", (time + 30) / 60),
    }
}

/// A compact form of [`times`], such as `, 4×` or `, 4+×`.
fn marks(s: &ServiceContext<'_>, tasks: &[&Task]) -> String {
    match tasks.iter().filter(|t| t.state.is_failure()).count() {
        ..=1 => String::new(),
        n => format!(", {}", often(s, n)),
    }
}

/// Formats `n` as `4×`, or as `4+×` if the manager may have pruned earlier failures.
fn often(s: &ServiceContext<'_>, n: usize) -> String {
    format!("{n}{}×", if s.history_is_full() { "+" } else { "" })
}

/// Reports a service whose running tasks have not yet outlived the ones that failed before them.
fn too_early_to_tell(s: &ServiceContext<'_>) -> Option<Found> {
    // Other rules report a service that is currently failing.
    if s.fails_now || s.down_since().is_some() {
        return None;
    }
    let doubts = [
        (s.loop_before_change(), "but may still be crash-looping", "The service was changed"),
        (
            s.all_failed_since_update(),
            "but may fail again",
            "Every replica failed after the update",
        ),
        (s.failed_twice(), "but may fail again", "A replica failed twice in a row"),
    ];
    let (failed, verdict, why) = doubts.into_iter().find(|(failed, ..)| !failed.is_empty())?;
    let since = failed.iter().filter_map(|task| task.since).min()?;
    let message = format!("{} {} now, {verdict}", s.service.name, s.figures());
    let found = Found::new(Severity::Warning, message, Began::By(since))
        .why(format!("{why}, and the new tasks have not yet outlived the failed ones."));
    Some(found.tasks(s.cx, failed).remedy(Remedy::Tasks, "inspect the tasks"))
}

/// Reports tasks that fail repeatedly, even if one is running at every check. The message includes
/// the rate, the exit codes, and whether the errors match.
///
/// This is a warning, because `service-down` reports an actual outage. It is only advice if the
/// tasks may be periodic work.
pub fn crash_loop(s: &ServiceContext<'_>) -> Option<Found> {
    if s.looping.is_empty() {
        return too_early_to_tell(s);
    }
    let recent = &s.loop_kept();
    let (newest, oldest) = (recent.first()?, recent.last()?);
    let since = oldest.since?;
    let over = since.age(newest.since?);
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
    let same = match same {
        true if newest.err.is_empty() => "",
        true => ", same error each time",
        false => ", different errors",
    };
    // With a full history, there may have been more failures and the loop may be older.
    let full = s.history_is_full();
    let least = if full { "at least " } else { "" };
    let severity = if only_ends(s) { Severity::Advice } else { Severity::Warning };
    Some(
        Found::new(
            severity,
            format!(
                "{} {} now, but {least}{} in {}{exits}{same}",
                s.service.name,
                s.figures(),
                if recent.iter().any(|t| t.state.is_failure()) {
                    count(recent.len(), "failure", "failures")
                } else {
                    count(recent.len(), "exit", "exits")
                },
                span(over.max(std::time::Duration::from_secs(1))) + &every(s),
            ),
            if full { Began::By(since) } else { Began::At(since) },
        )
        .tasks(s.cx, recent.iter().copied())
        .remedy(Remedy::Logs, "read the last task's output"),
    )
}

/// Returns the killed tasks whose memory limit matches `limit`. Uses each task's own limit, because
/// an update may have changed the service's.
fn killed_tasks<'a>(s: &ServiceContext<'a>, limit: impl Fn(u64) -> bool) -> Vec<&'a Task> {
    let mut tasks = s.because(|why| *why == Why::Exit(137));
    tasks.retain(|task| limit(task.spec.limits.memory));
    tasks
}

/// Returns true if a node confirms an OOM kill for any task with the same spec as `tasks`. Earlier
/// tasks count because the newest one may not have been inspected yet.
fn is_out_of_memory(s: &ServiceContext<'_>, tasks: &[&Task]) -> bool {
    let store = s.cx.store;
    let templates: HashSet<u64> = tasks.iter().map(|task| task.spec.template).collect();
    let alike = |task: &&Task| templates.contains(&task.spec.template);
    let mut alike = store.tasks_of(&s.service.id).filter(alike);
    alike.any(|task| store.end_of(&task.id).is_some_and(|end| end.out_of_memory))
}

/// Suggests doubling the memory limit. The value is given in bytes, as the spec requires.
fn raise(limit: u64, when: &str) -> String {
    let (twice, more) = (limit.saturating_mul(2), bytes(limit.saturating_mul(2)));
    format!("raise the limit{when} (Ctrl-e: Resources.Limits.MemoryBytes, {twice} for {more})")
}

/// Explains exit code 137 under a memory limit. This is usually an OOM kill, but in testing the
/// Swarm API did not distinguish `OOMKilled` from any other SIGKILL.
pub fn oom_killed(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks = killed_tasks(s, |limit| limit > 0);
    let limit = tasks.first()?.spec.limits.memory;
    if is_out_of_memory(s, &tasks) {
        return Some(
            Found::cause(format!("out of memory at its limit of {}{}", bytes(limit), times(s, &tasks)))
                .brief(format!("out of memory, limit {}{}", bytes(limit), marks(s, &tasks)))
                .why("The kernel killed the container for exceeding its memory limit. The node's engine confirms this.")
                .remedy(Remedy::Update, raise(limit, ""))
                .remedy(Remedy::Rollback, "or restore the previous spec")
                .tasks(s.cx, tasks),
        );
    }
    Some(
        Found::cause(format!("killed (exit 137), possibly at its memory limit of {}{}", bytes(limit), times(s, &tasks)))
            .brief(format!("exit 137, limit {}{}", bytes(limit), marks(s, &tasks)))
            .why("The kernel kills a container that exceeds its memory limit, but any other SIGKILL looks the same.")
            .remedy(Remedy::Update, raise(limit, " if usage reaches it"))
            .remedy(Remedy::Rollback, "or restore the previous spec")
            .tasks(s.cx, tasks),
    )
}

/// Explains exit code 137 without a memory limit: an external SIGKILL, or a node out of memory.
pub fn killed(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks = killed_tasks(s, |limit| limit == 0);
    if is_out_of_memory(s, &tasks) {
        return Some(
            Found::cause(format!("out of memory with no memory limit set{}", times(s, &tasks)))
                .brief(format!("out of memory{}", marks(s, &tasks)))
                .why("The node ran out of memory, and the kernel killed the container. The node's engine confirms this.")
                .remedy(Remedy::Update, "set a memory limit and reservation (Ctrl-e: Resources), or add memory to the node")
                .tasks(s.cx, tasks),
        );
    }
    (!tasks.is_empty()).then(|| {
        Found::cause(format!("killed (exit 137) with no memory limit set{}", times(s, &tasks)))
            .brief(format!("killed, exit 137{}", marks(s, &tasks)))
            .why("The container received SIGKILL. The node ran out of memory, the stop grace period expired, or someone killed it.")
            .remedy(Remedy::Logs, "read the last output, and check dmesg on the node for OOM kills")
            .tasks(s.cx, tasks)
    })
}

/// Explains `dockerexec: unhealthy container` after exit code 137 or 143. The engine stopped the
/// container because its health check ran out of retries.
pub fn unhealthy(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks = s.because(|why| matches!(why, Why::Unhealthy(_)));
    let said = tasks.iter().find_map(|t| s.cx.store.end_of(&t.id).filter(|e| !e.check.is_empty()));
    let said = said.map_or(String::new(), |end| format!("; check output: {}", end.check));
    (!tasks.is_empty()).then(|| {
        Found::cause(format!("stopped because its health check failed{}{said}", times(s, &tasks)))
            .brief(format!("unhealthy{}{said}", marks(s, &tasks)))
            .why("The container started but failed its health check. It is either not responding or not ready within the start period.")
            .remedy(Remedy::Logs, "read the task's last output")
            .remedy(Remedy::Update, "extend the start period or change the check (Ctrl-e: Healthcheck)")
            .tasks(s.cx, tasks)
    })
}

/// Explains exit code 143, which means that something other than Swarm sent SIGTERM.
pub fn terminated(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks = s.because(|why| *why == Why::Exit(143));
    (!tasks.is_empty()).then(|| {
        Found::cause(format!("terminated (exit 143){}", times(s, &tasks)))
            .brief(format!("exit 143{}", marks(s, &tasks)))
            .why("Something other than Swarm sent SIGTERM, such as docker stop on the node or a supervisor inside the container.")
            .remedy(Remedy::Logs, "read the task's last output")
            .tasks(s.cx, tasks)
    })
}

/// Explains exit codes 126 (not executable) and 127 (not found). Some engine versions report these
/// as `OCI runtime create failed: … exec: "X": …`.
pub fn command_failed(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks = s.because(|why| matches!(why, Why::Command(_)));
    let newest = tasks.first()?;
    let code = newest.exit_code.map_or(String::new(), |c| format!(" (exit {c})"));
    // Extract the path from an error such as `exec: "/no/such/cmd": stat …`.
    let program = newest.err.split("exec: \"").nth(1).and_then(|rest| rest.split('"').next());
    let what = program.map_or("command".to_owned(), |p| p.to_owned());
    let fails = if newest.exit_code == Some(126) { "can't be executed" } else { "not found" };
    Some(
        Found::cause(format!("{what} {fails}{code}{}", times(s, &tasks)))
            .why("The command is missing from the image, is not executable, or was built for another platform.")
            .remedy(Remedy::Update, "fix the command or the image (Ctrl-e: Command, Args)")
            .remedy(Remedy::Rollback, "or restore the previous spec")
            .tasks(s.cx, tasks),
    )
}

/// Explains other `starting container failed: …` errors, such as a bad user, sysctl or device.
pub fn start_failed(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks = s.because(|why| *why == Why::Start);
    let newest = tasks.first()?;
    let said = newest.err.trim_start_matches("starting container failed: ");
    let said = said.rsplit("runc create failed: ").next().unwrap_or(said);
    Some(
        Found::cause(format!("failed to start: {said}{}", times(s, &tasks)))
        .why("The engine could not create or start the container. Its options are incompatible with the image or the node.")
        .remedy(Remedy::Update, "fix the spec (Ctrl-e)")
        .remedy(Remedy::Rollback, "or restore the previous spec")
            .tasks(s.cx, tasks),
    )
}

/// Explains tasks that complete although the service is meant to keep running, with restart
/// condition `any` and no delay that suggests periodic work. The process either finishes
/// immediately or daemonizes.
pub fn ends(s: &ServiceContext<'_>) -> Option<Found> {
    let tasks: Vec<&Task> =
        s.loop_kept().into_iter().filter(|t| t.ended_though_it_serves()).collect();
    if tasks.iter().any(|task| matches!(task.spec.health, TaskCheck::Own(_))) {
        return Some(
            Found::cause("exits with code 0 and restarts, possibly because its health check fails")
                .brief(format!("exit 0, {}", often(s, tasks.len())))
                .why("The engine stops an unhealthy container. If the process shuts down cleanly, this looks like a normal exit.")
                .remedy(Remedy::Logs, "read the task's last output")
                .remedy(Remedy::Update, "fix the health check or give it more time (Ctrl-e: Healthcheck)")
                .tasks(s.cx, tasks),
        );
    }
    (!tasks.is_empty()).then(|| {
        Found::cause("exits with code 0 and restarts")
            .brief(format!("exit 0, {}", often(s, tasks.len())))
            .why("The process either daemonizes, which stops the container, or is a one-shot command. Run one-shots as jobs, or with restart condition none or on-failure.")
            .remedy(Remedy::Logs, "read the task's last output")
            .remedy(Remedy::Update, "run it in the foreground, or change the restart condition (Ctrl-e: RestartPolicy)")
            .tasks(s.cx, tasks)
    })
}

/// Explains any other non-zero exit code, which comes from the application itself.
pub fn exit_code(s: &ServiceContext<'_>) -> Option<Found> {
    let own = |why: &Why| matches!(why, Why::Exit(code) if !matches!(code, 137 | 143));
    let tasks = s.because(own);
    let newest = tasks.first()?;
    let mut codes: Vec<i64> = tasks.iter().filter_map(|t| t.exit_code).collect();
    codes.sort_unstable();
    codes.dedup();
    let all: Vec<String> = codes.iter().map(ToString::to_string).collect();
    let all = all.join(", ");
    let (said, brief) = match codes.len() {
        0 => (newest.err.to_string(), newest.err.to_string()),
        1 => (newest.err.to_string(), format!("exit {all}")),
        _ => (format!("task: non-zero exit ({all})"), format!("exits {all}")),
    };
    Some(
        Found::cause(format!("{said}{}", times(s, &tasks)))
            .brief(format!("{brief}{}", marks(s, &tasks)))
            .why("The process exited with an error. See the logs.")
            .remedy(Remedy::Logs, "read the task's last output")
            .remedy(Remedy::Rollback, "or restore the previous spec")
            .tasks(s.cx, tasks),
    )
}

/// Quotes engine errors that no other rule recognizes.
pub fn other(s: &ServiceContext<'_>) -> Option<Found> {
    let told = |why: &Why| matches!(why, Why::NoNode(_)) && s.refusal().is_none();
    let tasks = s.because(|why| *why == Why::Other || told(why));
    let newest = tasks.first()?;
    let mut said: String = newest.err.chars().take(LONGEST).collect();
    if said.len() < newest.err.len() {
        said.push('…');
    }
    let place = if newest.node.is_some() { s.hosts(&tasks) } else { String::new() };
    let on = if place.is_empty() { place } else { format!(" (on {place})") };
    Some(
        Found::cause(format!("{said}{on}{}", times(s, &tasks)))
            .why("This error comes directly from the engine. skep has no rule for it.")
            .remedy(Remedy::Tasks, "see the full error in the task list")
            .remedy(Remedy::Update, "fix the spec (Ctrl-e)")
            .remedy(Remedy::Rollback, "or restore the previous spec")
            .tasks(s.cx, tasks),
    )
}
