//! Shows the plans of a job's operation, with what the local files add, and has them confirmed.

use std::io::IsTerminal;

use anyhow::{Context, Result, anyhow};
use skep_action::plan::{
    WarningId,
    task::{ApprovedTaskPlan, CopyDirection, TaskOperation, TaskPlan, TaskRequest},
    transfer::{Transfer, TransferRequest},
};
use skep_cluster::{
    Store,
    grant::{ClusterNo, WriteGrant},
};
use skep_config::FailOn;
use skep_session::{
    direct::{DirectSession, ReadOptions},
    job::{archive_source, inspect_archive, review_output},
    lifecycle::{Attendance, JobRequest, Operation, OperationError, Reading, Request, State},
};

use super::FailureCodes;
use crate::{
    CommandContext,
    shared::{
        apply::{NO_PRE_PULL, PRE_PULL_HINT, PlanOutput, Reviewer, serve},
        args::ConfirmArgs,
        error::{USAGE, WithExitCode},
        output::print_notices,
        read_swarms::now,
        target,
        unread_input::UnreadInput,
    },
};

/// The result of a job's review.
pub(super) struct Reviewed {
    /// The plan to run, or `None` if this is a dry run or there is nothing to do.
    pub approved: Option<ApprovedTaskPlan>,
    /// The rejection to report after the job. See [`defer_doubt`].
    pub doubt: Result<()>,
    pub input: UnreadInput,
}

/// Shows each plan that the operation for `request` proposes, until one is approved.
pub(super) async fn review(
    cx: &CommandContext<'_>,
    session: &mut DirectSession,
    request: TaskRequest,
    args: ConfirmArgs,
    grant: Option<&WriteGrant>,
) -> Result<Reviewed> {
    let cluster = cx.cluster()?;
    let codes = FailureCodes::of(&request);
    let mut reviewer = Reviewer::new(cluster, args);
    reviewer.refusal = "nothing was started".into();
    reviewer.refusal_code = codes.not_started;
    // Standard output is for the job's own output, and for an archive also in a dry run.
    if grant.is_some()
        || matches!(request, TaskRequest::Transfer(TransferRequest::Backup { output: None, .. }))
    {
        reviewer.output = PlanOutput::Stderr;
    }

    let mut operation = start(session, request, args, codes).await?;
    operation.set_pre_pull(cx.pre_pull);
    loop {
        let mut plan = next_plan(session, &mut operation, codes).await?;
        if let Some(revision) = operation.revision() {
            print_notices(&[format!("{revision} New plan:")]);
        }
        let input = UnreadInput::check(&mut plan);
        check_files(&mut plan, args).await?;
        if args.fail_on.or(cluster.fail_on) == Some(FailOn::Never) {
            plan.accept_losses();
        }

        let mut reviewer = reviewer.clone();
        let is_hidden =
            is_routine(&plan) && grant.is_some_and(|g| !g.requires_typed_confirmation());
        if is_hidden {
            print_notices(&Vec::from_iter(plan.warnings.iter().map(ToString::to_string)));
            reviewer.output = PlanOutput::Hidden;
            reviewer.yes = true;
        } else if grant.is_some() && operation.revision().is_none() {
            target::announce(cluster);
        }

        let outline = session
            .evaluate(|store| {
                operation.with_download_notes(plan.outline(store), store, NO_PRE_PULL)
            })
            .await
            .exit_code(codes.unknown)?;
        let doubt = defer_doubt(&mut reviewer, &plan, session.store());
        let approve = |grant: &_, answer: &_| plan.approve(grant, answer);
        let Some(approved) = reviewer.review(&outline, grant, approve).await? else {
            return Ok(Reviewed { approved: None, doubt, input });
        };

        operation.confirm_job(approved);
        // A hidden plan is confirmed at once, so the store is still current.
        if is_hidden {
            operation.provide(Reading::Cluster, session.store().into());
        }
        next_plan(session, &mut operation, codes).await?;
        if let approved @ Some(_) = operation.approved_job() {
            return Ok(Reviewed { approved, doubt, input });
        }
    }
}

async fn start(
    session: &mut DirectSession,
    task: TaskRequest,
    args: ConfirmArgs,
    codes: FailureCodes,
) -> Result<Operation> {
    let request = Request::Job(JobRequest { task, requested_at: now(), checks_access: false });
    let attendance = if args.yes { Attendance::Unattended } else { Attendance::Attended };
    let started = session.look_up(|store| {
        let operation = Operation::new(ClusterNo(0), request.clone(), attendance, store.into());
        check_state(&operation, store, codes).map(|()| operation)
    });
    started.await.exit_code(codes.unknown)?
}

/// Performs the reads that `operation` asks for, and returns its plan.
async fn next_plan(
    session: &mut DirectSession,
    operation: &mut Operation,
    codes: FailureCodes,
) -> Result<TaskPlan> {
    let print = |line: &str| print_notices(&[line.trim_start().to_owned()]);
    while matches!(operation.state(), State::Reading(_)) {
        serve(session, operation, &ReadOptions::default(), print).await;
    }
    check_state(operation, session.store(), codes)?;
    operation.job_plan().cloned().context("the job has no plan")
}

/// Fails if `operation` has failed, or if `store` is too incomplete for a plan.
fn check_state(operation: &Operation, store: &Store, codes: FailureCodes) -> Result<()> {
    // Without all services and tasks, the plan would miss targets and warnings.
    if let Some(missing) = store.unavailable().essential_summary() {
        return Err(anyhow!("can't make a plan: {missing}")).exit_code(codes.unknown);
    }

    let State::Failed(error) = operation.state() else { return Ok(()) };
    let code = match error {
        OperationError::Download(_) => {
            return Err(anyhow!("nothing was started: {error}. {PRE_PULL_HINT}"))
                .exit_code(codes.not_started);
        }
        OperationError::Job(refusal) if refusal.is_usage_error() => USAGE,
        OperationError::Unreadable(_) | OperationError::OtherSwarm(_) => codes.unknown,
        _ => codes.not_started,
    };
    Err(error.clone()).exit_code(code)
}

/// Checks the files of a transfer ahead of its job, and adds an archive's contents to the plan.
/// Only a dry run reads a pipe, because a pipe can be read only once.
async fn check_files(plan: &mut TaskPlan, args: ConfirmArgs) -> Result<()> {
    let TaskOperation::Transfer(transfer) = &plan.operation else { return Ok(()) };
    let Ok(transfer) = transfer.transfer.clone() else { return Ok(()) };
    if let Transfer::Backup(backup) = &transfer {
        review_output(backup, plan)?;
    }
    if let Transfer::Restore(restore) = &transfer {
        let file = restore.input.as_deref().filter(|path| path.is_file());
        plan.details.extend(file.and_then(archive_source).map(|source| ("source", source)));
        match &restore.input {
            Some(path) if args.dry_run || !args.yes && path.is_file() => {}
            None if args.dry_run && !std::io::stdin().is_terminal() => {}
            _ => return Ok(()),
        }
        print_notices(&["checking the archive".to_owned()]);
    } else if !args.dry_run {
        return Ok(());
    }
    let contents = tokio::task::spawn_blocking(move || inspect_archive(&transfer)).await??;
    plan.details.extend(contents.map(|contents| ("archive", contents)));
    Ok(())
}

/// Lets a backup start if `--fail-on` rejects it only because it may read the wrong copy.
///
/// # Errors
/// Returns that rejection, which the command reports after the backup.
fn defer_doubt(reviewer: &mut Reviewer, plan: &TaskPlan, store: &Store) -> Result<()> {
    let doubts = [WarningId::DataLeftBehind, WarningId::MayLackData, WarningId::CopySuperseded];
    let mut undoubted = plan.clone();
    undoubted.warnings.retain(|warning| !doubts.contains(&warning.id));
    if undoubted.warnings.len() == plan.warnings.len()
        || reviewer.check_warnings(&undoubted.outline(store)).is_err()
    {
        return Ok(());
    }
    let refusal = "the copy may be the wrong one".into();
    let fail_on = reviewer.fail_on;
    reviewer.fail_on = FailOn::Never;
    Reviewer { refusal, fail_on, ..*reviewer }.check_warnings(&plan.outline(store))
}

/// Returns true for the operations that, like `skep exec`, need confirmation only in production.
fn is_routine(plan: &TaskPlan) -> bool {
    match &plan.operation {
        TaskOperation::ExecAll(_) | TaskOperation::Browse(_) => true,
        TaskOperation::Copy(copy) => copy.direction == CopyDirection::FromTask,
        TaskOperation::Restart(_) | TaskOperation::Run(_) | TaskOperation::Transfer(_) => false,
    }
}
