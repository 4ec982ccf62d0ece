//! Prints what the tasks that made a rollout fail have left behind.

use std::time::Duration;

use futures_util::StreamExt;
use skep_cluster::{
    Delta, SpecSecrets, Store, Task,
    evidence::{LogTail, Reading},
};
use skep_engine::connect::evidence_deadline;
use skep_session::{Collector, LogAccess};
use skep_triage::{HealthFailure, evidence::EvidenceRequest};

use crate::shared::output::print_notices;

const TIME_LIMIT: Duration = Duration::from_secs(8);

/// A task that made a rollout fail.
pub(super) struct FailedTask {
    service: String,
    task: Task,
    secrets: SpecSecrets,
}

impl FailedTask {
    pub fn new(service: &str, task: &Task, store: &Store) -> Self {
        Self {
            service: service.into(),
            task: task.clone(),
            secrets: store.secrets_of(&task.service),
        }
    }
}

/// Prints the last log lines, the reason and the health check output of tasks.
pub(super) async fn print_failures(access: &LogAccess, failed: &[FailedTask]) {
    if failed.is_empty() {
        return;
    }
    let mut requests = Vec::new();
    for task in failed.iter().map(|failed| &failed.task).filter(|task| task.container.is_some()) {
        requests.push(EvidenceRequest::TaskOutput(task.clone()));
        let may_be_unhealthy = task.needs_exit_details() && !task.exited_with_error();
        requests.extend(may_be_unhealthy.then(|| EvidenceRequest::ContainerExit(task.clone())));
    }
    let collector =
        Collector::new(access.clone(), Default::default(), evidence_deadline(TIME_LIMIT));
    let mut evidence: Vec<_> = collector.collect(requests).collect().await;
    for FailedTask { service, task, secrets } in failed {
        let name = format!("{service} (task {})", task.id.short());
        for (_, delta) in &mut evidence {
            match delta {
                Some(Delta::Evidence(Reading::ContainerExited(id, exit))) if *id == task.id => {
                    secrets.hide_in([&mut exit.health_output].into_iter());
                    print_health_output(&name, &exit.health_output)
                }
                Some(Delta::Evidence(Reading::TaskOutput(output))) if output.task.id == task.id => {
                    secrets.hide_in(output.tail.iter_mut().flat_map(LogTail::quotes_mut));
                    output.tail.iter().for_each(|tail| print_log_tail(&name, task, tail));
                }
                _ => {}
            }
        }
    }
}

fn print_health_output(name: &str, output: &str) {
    if output.is_empty() {
        return;
    }
    print_notices(&[format!("health check output of {name}:"), format!("  {output}")]);
    let failure = HealthFailure::from_output(output);
    if failure != HealthFailure::Other {
        print_notices(&[failure.explanation().to_owned()]);
    }
}

fn print_log_tail(name: &str, task: &Task, tail: &LogTail) {
    if tail.lines.is_empty() {
        return;
    }
    print_notices(&[format!("last log lines of {name}:")]);
    print_notices(&Vec::from_iter(tail.lines.iter().map(|(_, line)| format!("  {line}"))));
    if let Some((_, error)) = tail.reason.as_ref().filter(|_| task.exited_with_error()) {
        print_notices(&[format!("likely reason: {}", error.line)]);
    }
}
