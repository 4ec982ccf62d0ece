//! `skep exec`: runs a shell or a command in a task's container.

mod shell_cleanup;

use std::{io::IsTerminal, time::Duration};

use anyhow::{Context, Result, anyhow, bail};
use skep_action::plan::{ShellPlan, task::TaskRequest};
use skep_cluster::{LookupError, Store, grant::ShellGrant};
use skep_config::FailOn;
use skep_session::{
    Needs,
    access::{
        OpenShells, ShellError, ShellHandle, ShellIo, ShellOutcome, ShellStarter, ShellWarning,
    },
    terminal::{ExitSignals, RawModeGuard, relay_io, shell_io_options},
};
use tokio::sync::mpsc;

use self::shell_cleanup::print_shell_events;
pub use self::shell_cleanup::terminate_shells;
use crate::{
    CommandContext,
    shared::{
        apply::{PlanOutput, Reviewer},
        args::ConfirmArgs,
        error::{NOT_STARTED, READ_ONLY, UNREACHABLE, WithExitCode},
        grants::command_grant,
        job,
        output::print_notices,
    },
};

/// How long to wait on exit for processes in the container to be terminated.
pub const TERMINATE_TIMEOUT: Duration = Duration::from_secs(16);
/// How long to wait for the cleanup of shells left behind by an earlier run.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The exit code when the user disconnects from the shell (128 + SIGHUP).
pub const EXIT_HANGUP: u8 = 128 + 1;
/// The exit code when stdout is closed (128 + SIGPIPE), as shells report a broken pipe.
pub const EXIT_BROKEN_PIPE: u8 = 128 + 13;

/// The arguments of `skep exec`.
#[derive(Debug, clap::Args)]
pub struct ExecArgs {
    /// Task name (such as web.2), task ID, container ID, or the
    /// name of a service that has a single task
    #[arg(value_name = "TASK")]
    pub task: String,
    /// Command and its arguments [default: bash if available, otherwise sh]
    #[arg(last = true, value_name = "COMMAND")]
    pub command: Vec<String>,
    /// Don't ask for confirmation, even in production
    #[arg(long, short)]
    pub yes: bool,
    /// Run in a debug container that shares the task's processes and network (for images
    /// without a shell)
    #[arg(long)]
    pub debug: bool,
    /// Treat TASK as a service, and run the command in all of its running tasks
    #[arg(long, short, requires = "command", conflicts_with = "debug")]
    pub all: bool,
    /// Show the plan without running the command (requires --all)
    #[arg(long, requires = "all")]
    pub dry_run: bool,
}

/// Runs the command and returns its exit code, or that of the signal that interrupted skep.
pub async fn run(cx: &CommandContext<'_>, args: &ExecArgs) -> Result<u8> {
    if args.all {
        let request =
            TaskRequest::ExecAll { service: args.task.clone(), command: args.command.clone() };
        let confirm = ConfirmArgs { dry_run: args.dry_run, yes: args.yes, fail_on: None };
        return job::run(cx, request, confirm).await;
    }
    let grant = command_grant(cx.cluster()?);
    let grant =
        grant.context("can't run commands in containers in read-only mode").exit_code(READ_ONLY)?;
    // The target is not announced, because stderr belongs to the command.
    let mut signals = ExitSignals::new()?;
    let (open_shells, mut events) = OpenShells::new();
    let code = tokio::select! {
        biased;
        code = signals.next() => Ok(code),
        code = exec_in_cluster(cx, grant, args, (open_shells.clone(), &mut events)) => code,
    };
    terminate_shells(open_shells, events, TERMINATE_TIMEOUT).await;
    code
}

async fn exec_in_cluster(
    cx: &CommandContext<'_>,
    grant: ShellGrant,
    args: &ExecArgs,
    (open_shells, events): (OpenShells, &mut mpsc::UnboundedReceiver<ShellWarning>),
) -> Result<u8> {
    let needs = Needs::services(std::slice::from_ref(&args.task));
    let mut session = cx.open(needs).await.exit_code(UNREACHABLE)?;
    let starter = cx.shell_starter(&session, grant, open_shells)?;
    // In the background, terminate any commands that an earlier run left behind.
    let cleaner = starter.clone();
    let cleanup = tokio::spawn(async move { cleaner.clean_up().await });

    let make_plan = |store: &Store| match store.find_task(&args.task) {
        Ok(task) => {
            ShellPlan::new(&starter.grant, task, args.command.clone(), store).exit_code(NOT_STARTED)
        }
        Err(error @ LookupError::Unreadable { .. }) => Err(error).exit_code(UNREACHABLE),
        Err(error) => Err(error).exit_code(NOT_STARTED),
    };
    let code = match session.look_up(make_plan).await.exit_code(UNREACHABLE).and_then(|plan| plan) {
        Ok(plan) => exec_in_container(&starter, plan, args, events).await,
        Err(error) => Err(error),
    };
    if let Ok(Ok(warnings)) = tokio::time::timeout(CLEANUP_TIMEOUT, cleanup).await {
        print_notices(&warnings);
    }
    code
}

async fn exec_in_container(
    starter: &ShellStarter,
    mut plan: ShellPlan,
    args: &ExecArgs,
    events: &mut mpsc::UnboundedReceiver<ShellWarning>,
) -> Result<u8> {
    starter.nodes.log_in(std::slice::from_ref(&plan.node)).await;
    let terminal = shell_io_options();
    if args.debug {
        let images = starter.debug_image_candidates(&plan).await.or_else(start_error)?;
        plan = plan.debug_image(&images);
    }
    let original_plan = plan.clone();
    let started = match confirm_and_start(
        starter,
        plan,
        terminal,
        args.yes || !needs_confirmation(&starter.grant),
    )
    .await?
    {
        Err(ShellError::NoShell(images)) if terminal.size.is_some() => {
            print_notices(&["the container has no shell".into()]);
            confirm_and_start(starter, original_plan.debug_image(&images), terminal, args.yes)
                .await?
        }
        started => started,
    };
    let connection = started.or_else(start_error)?;
    print_shell_events(events);
    attach(connection, terminal).await
}

/// Returns true if commands need confirmation, which is the case on production clusters.
fn needs_confirmation(grant: &ShellGrant) -> bool {
    grant.requires_typed_confirmation()
}

/// Prompts for confirmation unless `skip_prompt` is set, then starts the command.
async fn confirm_and_start(
    starter: &ShellStarter,
    plan: ShellPlan,
    terminal: ShellIo,
    skip_prompt: bool,
) -> Result<Result<ShellHandle, ShellError>> {
    let reviewer = Reviewer {
        yes: skip_prompt,
        // `--fail-on` guards changes to the cluster, and a shell's warnings are about the terminal.
        fail_on: FailOn::Never,
        output: if skip_prompt { PlanOutput::Hidden } else { PlanOutput::Stderr },
        refusal: "the command was not started".into(),
        refusal_code: NOT_STARTED,
    };
    if !skip_prompt && !std::io::stderr().is_terminal() {
        let error =
            anyhow!("not started: confirmation requires a terminal. Pass --yes to skip it.");
        return Err(error).exit_code(NOT_STARTED);
    }
    let outline = plan.outline();
    let approved = reviewer
        .review(&outline, Some(&starter.grant), |grant, answer| plan.approve(grant, answer));
    let approved = approved.await?.context("the command was not started").exit_code(NOT_STARTED)?;
    Ok(starter.start(&approved, terminal).await)
}

/// Attaches stdin and stdout to the command until it finishes, and returns the exit code.
async fn attach(mut connection: ShellHandle, terminal: ShellIo) -> Result<u8> {
    let mut raw = terminal.size.map(|_| RawModeGuard::enable()).transpose()?;
    let (outcome, write_error) = relay_io(&mut connection, raw.as_mut()).await?;
    let name = connection.name.clone();
    // Dropping the connection terminates anything that is still running.
    drop(connection);
    if let Some(raw) = raw
        && matches!(outcome, ShellOutcome::Exited(_))
    {
        raw.keep_modes();
    }
    if let Some(error) = write_error {
        bail!("can't write the output of {name}: {error}");
    }
    match outcome {
        ShellOutcome::Exited(Some(code)) => Ok(u8::try_from(code).unwrap_or(u8::MAX)),
        ShellOutcome::Exited(None) => {
            Err(anyhow!("{name}: the container no longer exists, so the exit code is unknown"))
                .exit_code(UNREACHABLE)
        }
        ShellOutcome::NotStarted(reason) => Err(anyhow!(reason)).exit_code(NOT_STARTED),
        ShellOutcome::Lost(reason) => {
            // Report this now, because the cleanup that follows can be slow.
            print_notices(&[format!("{name}: connection lost: {reason}")]);
            Ok(UNREACHABLE)
        }
        // The escape sequence only works on a terminal. Without one, stdout must have been closed.
        ShellOutcome::Terminated if terminal.size.is_none() => Ok(EXIT_BROKEN_PIPE),
        ShellOutcome::Terminated => Ok(EXIT_HANGUP),
    }
}

/// Fails with the message and exit code for a command that could not be started.
fn start_error<T>(error: ShellError) -> Result<T> {
    match error {
        ShellError::Unreachable(reason) => Err(anyhow!(reason)).exit_code(UNREACHABLE),
        ShellError::NotStarted(reason) => Err(anyhow!(reason)).exit_code(NOT_STARTED),
        ShellError::NoShell(_) => {
            let hint = "Run 'skep exec --debug' in a terminal to start a debug container.";
            Err(anyhow!("the container has no shell. {hint}")).exit_code(NOT_STARTED)
        }
    }
}
