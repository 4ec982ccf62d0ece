//! Plans, confirms and runs the job of a command such as `skep run` or `skep volume backup`.

mod review;

use anyhow::{Context, Result, anyhow};
use skep_action::plan::task::TaskRequest;
use skep_cluster::{
    grant::{ShellGrant, WriteGrant},
    volumes::VolumeContent,
};
use skep_session::{
    Needs,
    access::OpenShells,
    direct::DirectSession,
    job::{Job, JobOutcome, JobServices},
    terminal::{ExitSignals, RelayedJob, relay_job},
};

use self::review::{Reviewed, review};
use crate::{
    CommandContext,
    exec::{EXIT_BROKEN_PIPE, TERMINATE_TIMEOUT, terminate_shells},
    shared::{
        args::ConfirmArgs,
        error::{FAILED, NOT_STARTED, READ_ONLY, UNREACHABLE, WithExitCode},
        grants::command_grants,
        output::print_notices,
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
    let codes = FailureCodes::of(&request);
    let grant = grants.as_ref().map(|(grant, _)| grant);
    let Reviewed { approved, doubt, input } =
        review(cx, &mut session, request, args, grant).await?;
    let Some((approved, (grant, shell_grant))) = approved.zip(grants) else {
        return doubt.map(|()| 0);
    };

    let (open_shells, shell_warnings) = OpenShells::new();
    let shells = cx.shell_starter(&session, shell_grant, open_shells.clone())?;
    shells.nodes.log_in(&approved.plan().operation.container_nodes()).await;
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
