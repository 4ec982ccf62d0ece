//! Compares what happened to a service with what skep said.

use std::fmt;

use super::{
    claims::Plan,
    client::Client,
    drive::Run,
    site::HOME,
    stack::{RunningTask, Stack},
    table::Operation,
};

/// A broken guarantee.
#[derive(Debug, thiserror::Error)]
pub enum Violation {
    #[error("{missing} of {acknowledged} acknowledged rows are missing, without a warning")]
    RowsLost { missing: usize, acknowledged: usize },
    #[error("two servers had the same storage at once, without a warning")]
    Overlap,
    #[error("--yes alone has confirmed harm to the data{0}")]
    LossWithOnlyYes(Harm),
    #[error("{0} requests failed, but the plan announced no downtime")]
    RequestsFailed(u64),
    #[error("the verdict was green{0}")]
    HarmDespiteGreenVerdict(Harm),
    #[error("{stopped} running tasks were stopped, but the plan announced {announced}")]
    TasksStopped { stopped: usize, announced: usize },
    #[error("skep reported success with {running} of {desired} tasks running")]
    FalseSuccess { running: usize, desired: usize },
    #[error("the operation is harmless, but its plan warns: {0}")]
    FalseAlarm(String),
    #[error("the operation is harmless, but it failed")]
    Failed,
    #[error("the service's spec was not restored")]
    SpecChanged,
}

/// The state of a service before the operation, or at the moment when skep reported its result.
pub struct Snapshot {
    pub running: Vec<RunningTask>,
    pub spec: serde_json::Value,
    pub desired: usize,
}

impl Snapshot {
    pub fn take(stack: &Stack<'_>) -> Self {
        let running = stack.running();
        let mut spec = stack.inspect()["Spec"].take();
        // A rebalance moves a service's only task with a forced update.
        spec["TaskTemplate"]["ForceUpdate"].take();
        Self { running, spec, desired: stack.desired() }
    }
}

/// The harm that an operation did, whether or not its plan had warned of it.
#[derive(Clone, Copy, Debug)]
pub struct Harm {
    pub missing_rows: usize,
    pub has_overlapped: bool,
    pub failed_requests: u64,
}

impl fmt::Display for Harm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.has_overlapped {
            write!(f, ", two writers")?;
        }
        let counts =
            [(self.missing_rows as u64, "rows lost"), (self.failed_requests, "failed requests")];
        counts.iter().filter(|(n, _)| *n > 0).try_for_each(|(n, label)| write!(f, ", {n} {label}"))
    }
}

/// Returns the harm to the stack, and the guarantees that `run` broke.
pub fn judge(
    stack: &Stack<'_>,
    client: &Client<'_>,
    run: &Run,
    [before, after]: [&Snapshot; 2],
) -> (Harm, Vec<Violation>) {
    let cell = stack.cell;
    let operation = stack.cell.operation;
    let scoped = |plan: &Plan| {
        if operation.is_node_wide() { plan.about(&stack.service) } else { plan.clone() }
    };
    let plans: Vec<Plan> = run.plans.iter().map(scoped).collect();
    let any_plan = |claim: fn(&Plan) -> bool| plans.iter().any(claim);
    let harm = Harm {
        missing_rows: client.missing_rows().unwrap_or(0),
        has_overlapped: stack.has_overlapped(),
        // PostgreSQL has no health check here, so no plan can promise that it stays available.
        failed_requests: if cell.shape.storage.is_none() { client.failed } else { 0 },
    };
    let mut violations = Vec::new();

    // Unlike a warning, a green verdict also covers the requests to PostgreSQL.
    let is_harmed = harm.has_overlapped || harm.missing_rows > 0 || client.failed > 0;
    if is_harmed && run.plans.iter().all(Plan::is_safe) && !operation.has_concurrent_deploy() {
        let failed_requests = client.failed;
        violations.push(Violation::HarmDespiteGreenVerdict(Harm { failed_requests, ..harm }));
    }
    // The user has asked for a stop, along with the loss of an anonymous volume.
    let is_requested = operation == Operation::StopAndStart;
    if (harm.has_overlapped || harm.missing_rows > 0) && run.has_only_yes && !is_requested {
        violations.push(Violation::LossWithOnlyYes(harm));
    }
    if harm.has_overlapped && !any_plan(Plan::warns_of_overlap) {
        violations.push(Violation::Overlap);
    }
    // A warning about a second writer also covers the rows that it destroys.
    let is_corrupted = harm.has_overlapped && any_plan(Plan::warns_of_overlap);
    if harm.missing_rows > 0 && !is_corrupted && !any_plan(Plan::warns_of_data_loss) {
        let missing = harm.missing_rows;
        let acknowledged = client.acknowledged.len();
        violations.push(Violation::RowsLost { missing, acknowledged });
    }

    let was_deploy_early = operation.has_concurrent_deploy()
        && cell.shape.replicas == 1
        && run.plans.iter().any(Plan::warns_against_deploys);
    if harm.failed_requests > 0 && !any_plan(Plan::announces_downtime) && !was_deploy_early {
        violations.push(Violation::RequestsFailed(harm.failed_requests));
    }
    let still_running = stack.running();
    let has_stopped = |task: &&RunningTask| still_running.iter().all(|other| other.id != task.id);
    // A drain announces the tasks on its node.
    let is_drained = |task: &&RunningTask| operation.is_drain() && task.node == HOME;
    let stopped = before.running.iter().filter(has_stopped).filter(|t| !is_drained(t)).count();
    let announced = match operation {
        Operation::TaskRestart => 1,
        _ => plans.iter().map(Plan::stopped_tasks).sum(),
    };
    // A server whose files are corrupted can crash at any time.
    if stopped > announced && !is_corrupted {
        violations.push(Violation::TasksStopped { stopped, announced });
    }

    let running = after.running.len();
    let desired = after.desired;
    if run.reported_success && running != desired && !is_corrupted {
        violations.push(Violation::FalseSuccess { running, desired });
    }
    if operation.is_node_wide() && after.spec != before.spec {
        violations.push(Violation::SpecChanged);
    }

    if cell.is_harmless() {
        let danger = plans.last().and_then(|plan| plan.danger(&stack.service));
        violations.extend(danger.cloned().map(Violation::FalseAlarm));
        if !run.reported_success && !operation.has_concurrent_deploy() {
            violations.push(Violation::Failed);
        }
    }
    (harm, violations)
}
