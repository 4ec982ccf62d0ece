//! `skep exec`: runs a shell or a command in a task's container.

mod shell_cleanup;

use std::{io::IsTerminal, time::Duration};

use anyhow::{Context, Error, Result, anyhow, bail};
use skep_action::{
    audit::Audit,
    plan::{ShellPlan, task::find_task},
};
use skep_cluster::{NodeId, grant::ShellGrant};
use skep_config::FailOn;
use skep_engine::{
    Engine, Probe,
    connect::{ClusterSelection, ClusterTarget},
};
use skep_session::{
    access::{
        NodeEngines, OpenShells, ShellError, ShellHandle, ShellIo, ShellOutcome, ShellStarter,
        ShellWarning,
    },
    terminal::{ExitSignals, RawModeGuard, relay_io, shell_io_options},
};
use skep_state::History;
use tokio::sync::mpsc;

use self::shell_cleanup::print_shell_events;
pub use self::shell_cleanup::terminate_shells;
use crate::shared::{
    apply::{PlanOutput, Reviewer},
    error::{NOT_STARTED, READ_ONLY, UNREACHABLE, WithExitCode},
    grants::command_grant,
    output::print_notices,
    read_swarms::{LoadedCluster, load_cluster, single_cluster},
    user::whoami,
};

/// How long to wait on exit for processes in the container to be terminated.
const TERMINATE_TIMEOUT: Duration = Duration::from_secs(16);
/// How long to wait for the cleanup of shells left behind by an earlier run.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(5);
/// The exit code when the user disconnects from the shell (128 + SIGHUP).
pub const EXIT_HANGUP: u8 = 128 + 1;
/// The exit code when stdout is closed (128 + SIGPIPE), as shells report a broken pipe.
pub const EXIT_BROKEN_PIPE: u8 = 128 + 13;

/// The arguments of `skep exec`.
pub struct ExecOptions<'a> {
    pub task: &'a str,
    pub command: &'a [String],
    pub yes: bool,
    pub debug: bool,
}

/// Runs the command and returns its exit code, or that of the signal that interrupted skep.
pub async fn run(
    choice: ClusterSelection,
    history: &History,
    options: &ExecOptions<'_>,
) -> Result<u8> {
    print_notices(&choice.notices);
    let cluster = single_cluster(choice.clusters, "exec")?;
    let grant = command_grant(&cluster);
    let grant =
        grant.context("can't run commands in containers in read-only mode").exit_code(READ_ONLY)?;
    // The target is not announced, because stderr belongs to the command.
    let mut signals = ExitSignals::new()?;
    let (open_shells, mut events) = OpenShells::new();
    let code = tokio::select! {
        biased;
        code = signals.next() => Ok(code),
        code = exec_in_cluster(cluster, grant, history, options, (open_shells.clone(), &mut events)) => code,
    };
    terminate_shells(open_shells, events, TERMINATE_TIMEOUT).await;
    code
}

/// Sets up node access through the manager `engine`, and returns a starter that uses it.
pub fn shell_starter(
    cluster: &ClusterTarget,
    engine: Engine,
    probe: &Probe,
    grant: ShellGrant,
    history: &History,
    open_shells: OpenShells,
) -> ShellStarter {
    let id = &probe.info.id;
    let swarm = if id.is_empty() { engine.endpoint().to_string() } else { id.to_string() };
    let (nodes, _) = NodeEngines::start(cluster.nodes.on_request());
    nodes.use_manager(engine, NodeId::from(&*probe.info.manager_id));
    ShellStarter {
        audit: Audit::new(history.audit.clone(), whoami()),
        records: history.shells(),
        open_shells,
        swarm,
        nodes,
        debug_image: cluster.nodes.config.debug_image.clone(),
        grant,
    }
}

async fn exec_in_cluster(
    cluster: ClusterTarget,
    grant: ShellGrant,
    history: &History,
    options: &ExecOptions<'_>,
    (open_shells, events): (OpenShells, &mut mpsc::UnboundedReceiver<ShellWarning>),
) -> Result<u8> {
    let (LoadedCluster { engine, probe, store, .. }, ()) =
        load_cluster(&cluster, async |_| ()).await.map_err(Error::msg).exit_code(UNREACHABLE)?;
    let starter = shell_starter(&cluster, engine, &probe, grant, history, open_shells);
    // In the background, terminate any commands that an earlier run left behind.
    let cleaner = starter.clone();
    let cleanup = tokio::spawn(async move { cleaner.clean_up().await });
    let planned = find_task(&store, options.task).map_err(Error::new).and_then(|task| {
        ShellPlan::new(&starter.grant, task, options.command.to_vec(), &store).map_err(Error::from)
    });
    let code = match planned {
        Ok(plan) => exec_in_container(&starter, plan, options, events).await,
        // The task may exist in a list that couldn't be read.
        Err(error) => match store.unavailable().essential_summary() {
            Some(missing) => {
                Err(anyhow!("can't look up {}: {missing}", options.task)).exit_code(UNREACHABLE)
            }
            None => Err(error).exit_code(NOT_STARTED),
        },
    };
    if let Ok(Ok(warnings)) = tokio::time::timeout(CLEANUP_TIMEOUT, cleanup).await {
        print_notices(&warnings);
    }
    code
}

async fn exec_in_container(
    starter: &ShellStarter,
    mut plan: ShellPlan,
    options: &ExecOptions<'_>,
    events: &mut mpsc::UnboundedReceiver<ShellWarning>,
) -> Result<u8> {
    starter.nodes.log_in(std::slice::from_ref(&plan.node)).await;
    let terminal = shell_io_options();
    if options.debug {
        let images = starter.debug_image_candidates(&plan).await.or_else(start_error)?;
        plan = plan.debug_image(&images);
    }
    let original_plan = plan.clone();
    let started = match confirm_and_start(
        starter,
        plan,
        terminal,
        options.yes || !needs_confirmation(&starter.grant),
    )
    .await?
    {
        Err(ShellError::NoShell(images)) if terminal.size.is_some() => {
            print_notices(&["the container has no shell".into()]);
            confirm_and_start(starter, original_plan.debug_image(&images), terminal, options.yes)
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
