//! Plans, confirms and runs the job of a command such as `skep run` or `skep volume backup`.

use std::io::IsTerminal;

use anyhow::{Context, Result, anyhow};
use skep_action::plan::{
    task::{CopyDirection, TaskOperation, TaskPlan, TaskRequest, TaskWarning},
    transfer::{Transfer, TransferRequest},
};
use skep_cluster::{
    Store,
    grant::{ClusterNo, ShellGrant, WriteGrant},
    volumes::VolumeContent,
};
use skep_config::FailOn;
use skep_session::{
    Needs,
    access::OpenShells,
    direct::DirectSession,
    job::{Job, JobOutcome, JobServices, archive_source, inspect_archive, review_output},
    lifecycle::{MAX_PLANS, OperationError, Revision},
    terminal::{ExitSignals, RelayedJob, relay_job},
};

use super::unread_input::UnreadInput;
use crate::{
    CommandContext,
    exec::{EXIT_BROKEN_PIPE, TERMINATE_TIMEOUT, terminate_shells},
    shared::{
        apply::{PlanOutput, Reviewer},
        args::ConfirmArgs,
        error::{FAILED, NOT_STARTED, READ_ONLY, UNREACHABLE, USAGE, WithExitCode},
        grants::command_grants,
        output::print_notices,
        read_swarms::now,
        target,
    },
};

/// The exit codes for skep's own failures. A command that passes on another program's exit code
/// needs codes that such programs rarely use.
#[derive(Clone, Copy)]
struct FailureCodes {
    not_started: u8,
    unknown: u8,
}

impl FailureCodes {
    fn of(request: &TaskRequest) -> Self {
        match request {
            TaskRequest::Run { .. } | TaskRequest::ExecAll { .. } => {
                Self { not_started: NOT_STARTED, unknown: UNREACHABLE }
            }
            TaskRequest::Restart { .. }
            | TaskRequest::Copy { .. }
            | TaskRequest::Transfer(_)
            | TaskRequest::Browse(_) => Self { not_started: FAILED, unknown: FAILED },
        }
    }
}

/// The grants of a job. A dry run has none.
pub type JobGrants = Option<(WriteGrant, ShellGrant)>;

/// Returns the grants for the subcommand `name`.
pub fn grants_for(cx: &CommandContext<'_>, name: &str, args: ConfirmArgs) -> Result<JobGrants> {
    let cluster = cx.cluster()?;
    if args.dry_run {
        return Ok(None);
    }
    let grants = command_grants(cluster);
    grants
        .map(Some)
        .with_context(|| format!("'skep {name}' is disabled in read-only mode"))
        .exit_code(READ_ONLY)
}

/// Plans `request`, and runs it after confirmation.
pub async fn run(cx: &CommandContext<'_>, request: TaskRequest, args: ConfirmArgs) -> Result<u8> {
    let name = match &request {
        TaskRequest::Restart { .. } => "task restart",
        TaskRequest::Copy { .. } => "cp",
        TaskRequest::Transfer(request) => request.command_name(),
        TaskRequest::Run { .. } => "run",
        TaskRequest::ExecAll { .. } => "exec",
        TaskRequest::Browse(_) => "volume files",
    };
    let grants = grants_for(cx, name, args)?;
    let session =
        cx.open(needs_of(&request)).await.exit_code(FailureCodes::of(&request).unknown)?;
    run_in(cx, (session, grants), request, args, |_| Ok(0)).await
}

/// Like [`run`], in a session that is already open. If the job reads a volume, `report` prints its
/// content and returns the exit code.
pub async fn run_in(
    cx: &CommandContext<'_>,
    (mut session, grants): (DirectSession, JobGrants),
    request: TaskRequest,
    args: ConfirmArgs,
    report: impl FnOnce(VolumeContent) -> Result<u8>,
) -> Result<u8> {
    let cluster = cx.cluster()?;
    let codes = FailureCodes::of(&request);
    // What the local files add to the plan must not look like a change in the cluster, so the later
    // check compares plans without it.
    let mut cluster_plan = make_plan(&mut session, &request, codes).await?;
    let mut plan = cluster_plan.clone();
    let input = UnreadInput::check(&mut plan);
    check_files(&mut plan, args).await?;

    let mut reviewer = Reviewer::new(cluster, args);
    reviewer.refusal = "nothing was started".into();
    reviewer.refusal_code = codes.not_started;
    // Standard output is for the archive, also in a dry run.
    if matches!(request, TaskRequest::Transfer(TransferRequest::Backup { output: None, .. })) {
        reviewer.output = PlanOutput::Stderr;
    }
    match &grants {
        None => {}
        Some((grant, _)) if is_routine(&plan) && !grant.requires_typed_confirmation() => {
            print_notices(&plan.warnings.iter().map(ToString::to_string).collect::<Vec<_>>());
            reviewer.output = PlanOutput::Hidden;
            reviewer.yes = true;
        }
        Some(_) => {
            target::announce(cluster);
            reviewer.output = PlanOutput::Stderr;
        }
    }
    let grant = grants.as_ref().map(|(grant, _)| grant);
    let fail_on = reviewer.fail_on;
    let mut plans = 0;
    let (approved, doubt) = loop {
        reviewer.fail_on = fail_on;
        if args.fail_on.or(cluster.fail_on) == Some(FailOn::Never) {
            plan.accept_losses();
        }
        let outline =
            session.evaluate(|store| plan.outline(store)).await.exit_code(codes.unknown)?;
        let doubt = defer_doubt(&mut reviewer, &plan, session.store());
        let approve = |grant: &_, answer: &_| plan.clone().approve(grant, answer);
        let approved = reviewer.review(&outline, grant, approve).await?;
        // A hidden plan was never shown or confirmed, so it needs no second check.
        if approved.is_none() || reviewer.output == PlanOutput::Hidden {
            break (approved, doubt);
        }

        let Some(current) = check_again(&mut session, &cluster_plan, &request, codes).await? else {
            break (approved, doubt);
        };
        plans += 1;
        if args.yes && plans >= MAX_PLANS {
            return Err(OperationError::TooManyPlans).exit_code(codes.not_started);
        }
        print_notices(&[format!("{} New plan:", Revision::Outdated)]);
        cluster_plan = current;
        plan = cluster_plan.clone();
        check_files(&mut plan, args).await?;
    };
    let Some((approved, (grant, shell_grant))) = approved.zip(grants) else {
        return doubt.map(|()| 0);
    };

    let (open_shells, shell_warnings) = OpenShells::new();
    let shells = cx.shell_starter(&session, shell_grant, open_shells.clone())?;
    shells.nodes.log_in(&plan.operation.container_nodes()).await;
    let manager = session.manager_for_job();
    let job =
        Job::new(JobServices { manager, grant, shells, credentials: cx.credentials() }, approved);
    let mut signals = ExitSignals::new()?;
    let mut signal_code = None;
    let interrupted = async || signal_code = Some(signals.next().await);
    let RelayedJob { outcome, write_error, content } = relay_job(job, interrupted).await;
    terminate_shells(open_shells, shell_warnings, TERMINATE_TIMEOUT).await;
    input.check_again();
    let write_error = write_error.filter(|error| error.kind() != std::io::ErrorKind::BrokenPipe);
    match (outcome, write_error) {
        (JobOutcome::Done(message), _) => {
            if let Some(content) = content {
                return report(content);
            }
            print_notices(&[message]);
            doubt.map(|()| 0)
        }
        (JobOutcome::NotStarted(reason), _) => Err(anyhow!(reason)).exit_code(codes.not_started),
        (JobOutcome::Unknown(reason), _) => Err(anyhow!(reason)).exit_code(codes.unknown),
        (JobOutcome::Undone(reason) | JobOutcome::Partial(reason), _) => Err(anyhow!(reason)),
        (JobOutcome::Exited(code), Some(error)) => {
            print_notices(&[format!("exit code {code}, but the output was lost: {error}")]);
            Ok(code.max(FAILED))
        }
        (JobOutcome::Exited(code), None) => Ok(code),
        (JobOutcome::Canceled, Some(error)) => Err(error).context("can't write the output"),
        (JobOutcome::Canceled, None) => Ok(signal_code.unwrap_or(EXIT_BROKEN_PIPE)),
    }
}

/// Returns what the plan for `request` starts from.
fn needs_of(request: &TaskRequest) -> Needs {
    match request {
        TaskRequest::ExecAll { service, .. } => Needs::services(std::slice::from_ref(service)),
        TaskRequest::Copy { source, destination } => {
            let tasks = [source, destination].into_iter().filter_map(|path| path.split_once(':'));
            Needs::services(&Vec::from_iter(tasks.map(|(task, _)| task.to_owned())))
        }
        TaskRequest::Restart { .. }
        | TaskRequest::Run { .. }
        | TaskRequest::Transfer(_)
        | TaskRequest::Browse(_) => Needs::specs(),
    }
}

/// Plans `request`, with the lookups on the nodes that its warnings depend on.
async fn make_plan(
    session: &mut DirectSession,
    request: &TaskRequest,
    codes: FailureCodes,
) -> Result<TaskPlan> {
    let query = session.look_up(|store| plan(request, store, codes).map(|plan| plan.query(store)));
    let query = query.await.exit_code(codes.unknown)??;
    session.read_node_facts(&query).await;
    session.evaluate(|store| plan(request, store, codes)).await.exit_code(codes.unknown)?
}

/// Reads fresh state, and returns the new plan if the confirmation of `shown` doesn't cover it.
async fn check_again(
    session: &mut DirectSession,
    shown: &TaskPlan,
    request: &TaskRequest,
    codes: FailureCodes,
) -> Result<Option<TaskPlan>> {
    session.refresh(|store| shown.subjects(store)).await.exit_code(codes.unknown)?;
    let checked = session.evaluate(|store| shown.check_again(request, store, now())).await;
    match checked.exit_code(codes.unknown)?.exit_code(codes.not_started)? {
        Some(_) => make_plan(session, request, codes).await.map(Some),
        None => Ok(None),
    }
}

fn plan(request: &TaskRequest, store: &Store, codes: FailureCodes) -> Result<TaskPlan> {
    // Without all services and tasks, the plan would miss targets and warnings.
    if let Some(missing) = store.unavailable().essential_summary() {
        return Err(anyhow!("can't make a plan: {missing}")).exit_code(codes.unknown);
    }
    TaskPlan::new(ClusterNo(0), request, store, now()).or_else(|refusal| {
        let code = if refusal.is_usage_error() { USAGE } else { codes.not_started };
        Err(refusal).exit_code(code)
    })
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
    let mut undoubted = plan.clone();
    undoubted
        .warnings
        .retain(|w| !matches!(w, TaskWarning::Transfer(w) if w.is_doubt_about_copy()));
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
