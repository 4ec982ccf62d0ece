//! `skep port-forward`: forwards local ports to a service or a task until it is interrupted.

use std::time::Duration;

use anyhow::{Context, Error, Result};
use skep_action::plan::{ForwardPlan, ForwardTarget, PortMapping};
use skep_base::text::clean;
use skep_cluster::grant::ClusterNo;
use skep_session::{
    Needs,
    access::OpenShells,
    direct::DirectSession,
    forward::{ForwardError, ForwardEvent, start_forward},
    terminal::ExitSignals,
};
use tokio::sync::mpsc;

use crate::{
    CommandContext,
    shared::{
        apply::{PlanOutput, Reviewer},
        args::ConfirmArgs,
        error::{READ_ONLY, USAGE, WithExitCode},
        grants::command_grant,
        output::{print, print_notices},
    },
};

/// The interval between attempts to find a manager after the current one has failed.
const FAILOVER_INTERVAL: Duration = Duration::from_secs(2);

/// The options of `skep port-forward`.
#[derive(Debug, clap::Args)]
pub struct PortForwardArgs {
    /// Service to follow across restarts and moves, or a single task (such as web.2)
    #[arg(value_name = "SERVICE|TASK")]
    pub target: String,
    /// TCP port of the task, and the port on 127.0.0.1 if it differs (:PORT picks a free one)
    #[arg(value_name = "[LOCAL:]PORT", required = true)]
    pub ports: Vec<PortMapping>,
    /// Don't ask for confirmation, even in production
    #[arg(long, short)]
    pub yes: bool,
}

/// Runs the forward, and returns the exit code of the signal that stopped it.
pub async fn run(cx: &CommandContext<'_>, args: &PortForwardArgs) -> Result<u8> {
    let cluster = cx.cluster()?;
    let grant = command_grant(cluster)
        .context("port forwarding is disabled in read-only mode")
        .exit_code(READ_ONLY)?;
    let mut session = cx.open(Needs::services(std::slice::from_ref(&args.target))).await?;
    let target = session.look_up(|store| ForwardTarget::find(&args.target, store)).await??;
    let plan = ForwardPlan::new(ClusterNo(0), target, args.ports.clone()).exit_code(USAGE)?;

    // Like a shell, a forward needs confirmation only in production.
    let yes = args.yes || !grant.requires_typed_confirmation();
    let reviewer = Reviewer {
        output: if yes { PlanOutput::Hidden } else { PlanOutput::Stderr },
        refusal: "nothing was forwarded".into(),
        ..Reviewer::new(cluster, ConfirmArgs { yes, ..ConfirmArgs::default() })
    };
    let outline = plan.outline();
    let approved =
        reviewer.review(&outline, Some(&grant), |grant, answer| plan.approve(grant, answer));
    let approved = approved.await?.context("nothing was forwarded")?;

    let starter = cx.shell_starter(&session, grant, OpenShells::new().0)?;
    let mut signals = ExitSignals::new()?;
    let events = start_forward(starter, &approved);
    tokio::select! {
        code = signals.next() => Ok(code),
        result = print_events(events, &approved.plan().target.name, &mut session) => result,
    }
}

async fn print_events(
    mut events: mpsc::Receiver<ForwardEvent>,
    name: &str,
    session: &mut DirectSession,
) -> Result<u8> {
    loop {
        match next_event(&mut events).await? {
            ForwardEvent::Listening(ports) => {
                for port in ports {
                    let local = port.local;
                    let name = clean(name);
                    let remote = port.remote;
                    print(format!("Forwarding 127.0.0.1:{local} -> {name}:{remote}\n"))?;
                }
            }
            ForwardEvent::Task { name, host } => {
                print_notices(&[format!("connections go to {name} on {host}")]);
            }
            ForwardEvent::Traffic(_) => {}
            ForwardEvent::Failed(error) => {
                print_notices(&[error.to_string()]);
                if matches!(error, ForwardError::Manager(_)) {
                    tokio::select! {
                        () = fail_over(session) => {}
                        error = skip_events(&mut events) => return Err(error),
                    }
                }
            }
            ForwardEvent::Ended(error) => return Err(Error::new(error)),
        }
    }
}

async fn next_event(events: &mut mpsc::Receiver<ForwardEvent>) -> Result<ForwardEvent> {
    events.recv().await.context("the forward ended unexpectedly")
}

/// Discards events until the forward ends. Without a manager, each client that retries reports the
/// same failure, which must neither restart the failover nor print over its password prompt.
async fn skip_events(events: &mut mpsc::Receiver<ForwardEvent>) -> Error {
    loop {
        match next_event(events).await {
            Ok(ForwardEvent::Ended(error)) => return Error::new(error),
            Ok(_) => {}
            Err(error) => return error,
        }
    }
}

/// Waits until a manager responds, and has the forward look up its tasks there.
async fn fail_over(session: &mut DirectSession) {
    while session.reconnect().await.is_err() {
        tokio::time::sleep(FAILOVER_INTERVAL).await;
    }
}
