//! Explains tasks that the engine stopped because their health check failed.

use std::time::Duration;

use skep_base::sort::SharedSort;
use skep_cluster::{
    ContainerExit, HealthCheck, Service, Task, TaskHealthCheck, spec::health_check_hosts,
};

use super::{
    exits::{failure_count_suffix, short_count_suffix},
    spec_faults::{Stage, with_fix, with_spec_faults},
};
use crate::{
    facts::{context::ServiceContext, error_class::ErrorClass},
    problem::{CauseEdge, Fix, Remedy, ServerFault, Setting},
    rules::finding::Finding,
};

/// The range of start periods that skep suggests. A server that needs longer has another problem.
const MIN_START_PERIOD: Duration = Duration::from_secs(60);
const MAX_START_PERIOD: Duration = Duration::from_secs(600);
/// The time that a task spends on its creation and its probes, which its settings don't show.
const TASK_OVERHEAD: Duration = Duration::from_secs(10);

/// What the output of a failed health check reveals.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HealthFailure {
    /// The image lacks the check's program or a shell.
    MissingCommand,
    UnknownHost,
    Refused,
    TimedOut,
    /// The output is unavailable or not recognized.
    Other,
}

impl HealthFailure {
    /// Classifies the messages of the engine, of shells and of common clients.
    pub fn from_output(output: &str) -> Self {
        let lower = output.to_ascii_lowercase();
        let has_any = |phrases: &[&str]| phrases.iter().any(|phrase| lower.contains(phrase));
        let is_from_shell =
            lower.contains("sh: ") && has_any(&[": not found", "command not found"]);
        let is_from_runtime = lower.starts_with("oci runtime exec failed")
            && has_any(&["executable file not found", "no such file or directory"]);
        if is_from_shell || is_from_runtime {
            Self::MissingCommand
        } else if has_any(&["bad address", "resolve host", "translate host name", "no such host"]) {
            Self::UnknownHost
        } else if has_any(&["connection refused", "connect to server", "econnrefused"]) {
            Self::Refused
        } else if lower.starts_with("health check exceeded timeout") {
            Self::TimedOut
        } else {
            Self::Other
        }
    }

    pub fn explanation(self) -> &'static str {
        match self {
            Self::MissingCommand => {
                "The image lacks a program that the health check runs. No start period fixes that."
            }
            Self::UnknownHost => {
                "The health check can't resolve a host name. A service's name resolves only while \
                 it has a healthy task."
            }
            Self::Refused => {
                "Nothing listened at the address of the health check. The server was still \
                 starting, or it listens elsewhere."
            }
            Self::TimedOut => "The health check did not finish within its timeout.",
            Self::Other => {
                "The container started but failed its health check. It is either not responding or \
                 not ready within the start period."
            }
        }
    }

    fn fix(self) -> &'static str {
        match self {
            Self::MissingCommand => "change the health check, or add its program to the image",
            Self::UnknownHost => "use 127.0.0.1 in the health check, or correct the name",
            Self::Refused => "check the health check's port and start period",
            Self::TimedOut => "raise the health check's timeout, or make it faster",
            Self::Other => "extend the start period or change the check (Healthcheck)",
        }
    }
}

/// Returns true if a task that exited with code 0 had used up the retries of its health check.
/// Swarm reports no error if an unhealthy container shuts down cleanly.
fn ran_out_of_retries(task: &Task, exit: &ContainerExit) -> bool {
    let check = match task.spec.health {
        TaskHealthCheck::Defined(check) => check,
        TaskHealthCheck::Inherited | TaskHealthCheck::Disabled => HealthCheck::DEFAULT,
    };
    exit.failed_checks >= check.retries
}

/// Explains `dockerexec: unhealthy container`, and clean exits that a node attributes to
/// the health check.
pub fn unhealthy(s: &ServiceContext<'_>) -> Option<Finding> {
    let mut tasks = s.tasks_with_error(|class| matches!(class, ErrorClass::Unhealthy(_)));
    let clean_exits = unhealthy_clean_exits(s);
    if !clean_exits.is_empty() {
        tasks.extend(clean_exits);
        tasks.shared_sort_by_key(|task| std::cmp::Reverse(task.since));
    }
    if tasks.is_empty() {
        return None;
    }

    let finding = Finding::cause(format!(
        "stopped because its health check failed{}",
        failure_count_suffix(s, &tasks)
    ))
    .brief(format!("unhealthy{}", short_count_suffix(s, &tasks)))
    .explanation(HealthFailure::Other.explanation())
    .remedy(Remedy::Logs, "read the task's last output")
    .remedy(Remedy::Edit, HealthFailure::Other.fix());
    Some(with_check_diagnosis(finding, s, &tasks).tasks(s.cx, tasks))
}

/// Returns the unexpected exits with code 0, if a node attributes any of them to the health check.
fn unhealthy_clean_exits<'a>(s: &ServiceContext<'a>) -> Vec<&'a Task> {
    let mut completed = s.retained_loop_tasks();
    completed.retain(|task| task.completed_unexpectedly());
    if completed.is_empty() {
        completed = s.exits_of_failed_update();
    }

    let was_unhealthy = completed.iter().any(|task| {
        s.cx.store.container_exit(&task.id).is_some_and(|exit| ran_out_of_retries(task, exit))
    });
    if was_unhealthy { completed } else { Vec::new() }
}

/// Adds the output of the health check of `tasks` to `finding`, and bases the advice on it.
pub(super) fn with_check_diagnosis(
    mut finding: Finding,
    s: &ServiceContext<'_>,
    tasks: &[&Task],
) -> Finding {
    let output = output(s, tasks);
    if let Some(output) = output {
        finding = finding.suffix(&format!("; check output: {output}"));
    }

    let failure = output.map_or(HealthFailure::Other, HealthFailure::from_output);
    if failure != HealthFailure::Other {
        finding = with_fix(finding.explanation(failure.explanation()), failure.fix());
    }

    if failure == HealthFailure::Refused {
        let hosts = checked_hosts(s.service);
        if hosts.iter().any(|host| host == "localhost") {
            finding = with_fix(
                finding,
                "use 127.0.0.1 in the health check, because localhost may resolve to IPv6",
            );
        }
        finding = finding.fix(tasks.first().and_then(|task| longer_start_period(s, task)));
    }

    // Nothing else matters until the check can run.
    if failure == HealthFailure::MissingCommand {
        return finding;
    }
    if let Some(peer) = waiting_peer(s) {
        return with_deadlock(finding, s.service, peer);
    }
    match tasks.first() {
        Some(task) => with_spec_faults(finding, s, task, Stage::HealthCheck),
        None => finding,
    }
}

/// Blames `peer`, whose health check and that of `service` wait for each other.
fn with_deadlock(mut finding: Finding, service: &Service, peer: &Service) -> Finding {
    let name = &service.name;
    let other = &peer.name;
    finding.caused_by = Some(CauseEdge::Server(peer.id.clone(), ServerFault::Down));
    finding.explanation = format!(
        "The health checks of {name} and {other} wait for each other. A service's name resolves \
         only while it has a healthy task."
    );
    with_fix(finding, &format!("remove {other} from the health check of {name}"))
}

fn checked_hosts(service: &Service) -> Vec<String> {
    health_check_hosts(&serde_json::from_str(&service.spec).unwrap_or_default())
}

/// Returns a service that is deadlocked with this one. The health check of each calls the other,
/// and neither has a healthy task.
fn waiting_peer<'s>(s: &ServiceContext<'s>) -> Option<&'s Service> {
    let store = s.cx.store;
    let hosts = checked_hosts(s.service);
    if hosts.is_empty() || !s.running.is_empty() {
        return None;
    }

    store.services().find(|peer| {
        peer.id != s.service.id
            && hosts.iter().any(|host| peer.has_name(host))
            && peer.networks.iter().any(|network| s.service.networks.contains(network))
            && peer.wants_tasks()
            && store.tally(&peer.id).running == 0
            && checked_hosts(peer).iter().any(|host| s.service.has_name(host))
    })
}

/// Extends the start period if `task` was stopped as early as its health check allows. A task that
/// lived longer had been healthy, so it was not starting.
fn longer_start_period(s: &ServiceContext<'_>, task: &Task) -> Option<Fix> {
    let TaskHealthCheck::Defined(check) = task.spec.health else { return None };
    if task.spec.template != s.service.template {
        return None;
    }

    let allowed = check.max_startup_time();
    let delays = [s.service.restart.delay, task.spec.stop_grace, check.interval, TASK_OVERHEAD];
    let max_lifetime = delays.into_iter().fold(allowed, Duration::saturating_add);
    if task.created?.age(task.since?) > max_lifetime {
        return None;
    }

    let period = allowed.saturating_mul(2).max(MIN_START_PERIOD);
    if period > MAX_START_PERIOD {
        return None;
    }
    Some(Fix::Update(s.service.id.clone(), Setting::StartPeriod(period)))
}

/// Returns the check output of the first of `tasks` that has any, among those of the same spec.
fn output<'s>(s: &ServiceContext<'s>, tasks: &[&Task]) -> Option<&'s str> {
    let template = tasks.first()?.spec.template;
    let same_spec = tasks.iter().filter(|task| task.spec.template == template);
    let exits = same_spec.filter_map(|task| s.cx.store.container_exit(&task.id));
    exits.map(|exit| &*exit.health_output).find(|output| !output.is_empty())
}
