//! `skep port-forward`: forwards local ports to a service or a task until it is interrupted.

use std::time::Duration;

use anyhow::{Context, Error, Result, bail};
use skep_action::plan::{ForwardPlan, ForwardTarget};
use skep_base::text::clean;
use skep_cluster::{NodeId, grant::ClusterNo};
use skep_engine::{
    Engine,
    connect::{ClusterSelection, ClusterTarget},
};
use skep_session::{
    access::{NodeEngines, OpenShells},
    forward::{ForwardError, ForwardEvent, start_forward},
    terminal::ExitSignals,
};
use skep_state::History;
use tokio::sync::mpsc;

use super::exec::shell_starter;
use crate::{
    cli::{ConfirmArgs, PortForwardArgs},
    shared::{
        apply::{PlanOutput, Reviewer, load},
        error::{READ_ONLY, USAGE, WithExitCode},
        grants::command_grant,
        output::{print, print_notices},
        read_swarms::{LoadedCluster, first_manager, now, single_cluster},
    },
};

/// The interval between attempts to find a manager after the current one has failed.
const FAILOVER_INTERVAL: Duration = Duration::from_secs(2);

/// Runs the forward, and returns the exit code of the signal that stopped it.
pub async fn run(
    choice: ClusterSelection,
    history: &History,
    args: &PortForwardArgs,
) -> Result<u8> {
    print_notices(&choice.notices);
    let cluster = single_cluster(choice.clusters, "port-forward")?;
    let grant = command_grant(&cluster)
        .context("port forwarding is disabled in read-only mode")
        .exit_code(READ_ONLY)?;
    let LoadedCluster { engine, probe, store, .. } = load(&cluster).await?;
    let target = ForwardTarget::find(&args.target, &store);
    if let (Err(_), Some(missing)) = (&target, store.unavailable().essential_summary()) {
        bail!("can't look up {}: {missing}", args.target);
    }
    let plan = ForwardPlan::new(ClusterNo(0), target?, args.ports.clone()).exit_code(USAGE)?;

    // Like a shell, a forward needs confirmation only in production.
    let yes = args.yes || !grant.requires_typed_confirmation();
    let reviewer = Reviewer {
        output: if yes { PlanOutput::Hidden } else { PlanOutput::Stderr },
        refusal: "nothing was forwarded".into(),
        ..Reviewer::new(&cluster, ConfirmArgs { yes, ..ConfirmArgs::default() })
    };
    let outline = plan.outline();
    let approved =
        reviewer.review(&outline, Some(&grant), |grant, answer| plan.approve(grant, answer));
    let approved = approved.await?.context("nothing was forwarded")?;

    let manager = without_deadline(&engine).await?;
    let starter = shell_starter(&cluster, manager, &probe, grant, history, OpenShells::new().0);
    let nodes = starter.nodes.clone();
    let mut signals = ExitSignals::new()?;
    let events = start_forward(starter, &approved);
    tokio::select! {
        code = signals.next() => Ok(code),
        result = print_events(events, &approved.plan().target.name, &cluster, &nodes) => result,
    }
}

/// Returns a client for the same manager. That of a one-shot command has an overall timeout.
async fn without_deadline(engine: &Engine) -> Result<Engine> {
    let mut manager = Engine::new(engine.connector().clone());
    manager.probe(now).await?;
    Ok(manager)
}

async fn print_events(
    mut events: mpsc::Receiver<ForwardEvent>,
    name: &str,
    cluster: &ClusterTarget,
    nodes: &NodeEngines,
) -> Result<u8> {
    loop {
        match next_event(&mut events).await? {
            ForwardEvent::Listening(ports) => {
                for port in ports {
                    let local = port.local;
                    let name = clean(name);
                    let remote = port.remote;
                    print(&format!("Forwarding 127.0.0.1:{local} -> {name}:{remote}\n"))?;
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
                        () = fail_over(cluster, nodes) => {}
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
async fn fail_over(cluster: &ClusterTarget, nodes: &NodeEngines) {
    loop {
        if let Ok((engine, probe)) = first_manager(cluster).await
            && let Ok(manager) = without_deadline(&engine).await
        {
            return nodes.use_manager(manager, NodeId::from(&*probe.info.manager_id));
        }
        tokio::time::sleep(FAILOVER_INTERVAL).await;
    }
}
