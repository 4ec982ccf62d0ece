//! Adds the faults in the spec of a failed task to the cause of its failure.

use serde_json::Value;
use skep_cluster::{
    Task,
    spec::{QuotedVariables, SpecFault},
};

use crate::{facts::context::ServiceContext, problem::Remedy, rules::finding::Finding};

/// How a task failed, which decides the faults that can explain it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Stage {
    /// The process exited with an error.
    Process,
    /// The health check did not pass, or may not have.
    HealthCheck,
}

/// Makes `fix` the first step, in place of any other edit.
pub(super) fn with_fix(mut finding: Finding, fix: &str) -> Finding {
    finding.remedies.retain(|(remedy, _)| *remedy != Remedy::Edit);
    finding.remedies.insert(0, (Remedy::Edit, fix.to_owned()));
    finding
}

/// Names the faults of the spec that `task` ran, and puts their fix first. Only the task's log can
/// prove that a fault is the reason, so it is called possible.
pub(super) fn with_spec_faults(
    mut finding: Finding,
    s: &ServiceContext<'_>,
    task: &Task,
    stage: Stage,
) -> Finding {
    let spec = spec_of(s, task);
    let same_spec = s.tasks().iter().filter(|other| other.spec.template == task.spec.template);
    let exit = same_spec.filter_map(|other| s.cx.store.container_exit(&other.id)).next();

    let is_own_name =
        |fault: &SpecFault| matches!(fault, SpecFault::HealthCheckCallsOwnName { .. });
    let mut faults = SpecFault::find(&spec, exit.map(|exit| &*exit.user));
    // While another task is healthy, the name resolves.
    faults.retain(|f| !is_own_name(f) || stage == Stage::HealthCheck && s.running.is_empty());
    if let Some(fault) = faults.first() {
        finding = finding.suffix(&format!("; possible cause: {fault}"));
        finding = with_fix(finding, fault.fix());
        if is_own_name(fault) {
            finding.explanation = "Swarm publishes a service's name only after a task has passed \
                its health check. No start period fixes that."
                .to_owned();
        }
    }

    let quoted = QuotedVariables::find(&spec, |_, _| s.service.stack.is_some());
    finding.explanation.extend(quoted.map(|quoted| format!(" {quoted}")));
    faults.iter().skip(1).fold(finding, |finding, fault| finding.fact(None, fault.to_string()))
}

/// Returns the spec that `task` ran, or null if that is neither the current nor the previous one.
fn spec_of(s: &ServiceContext<'_>, task: &Task) -> Value {
    let spec = if task.spec.template == s.service.template {
        Some(&s.service.spec)
    } else if Some(task.spec.template) == s.service.previous_template {
        s.service.previous.as_ref()
    } else {
        None
    };
    spec.and_then(|spec| serde_json::from_str(spec).ok()).unwrap_or_default()
}
