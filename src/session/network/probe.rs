//! Runs approved network probes and collects their output.

use std::{sync::Arc, time::Duration};

use futures_util::{StreamExt, stream};
use skep_action::plan::{Approved, ApprovedProbes, ProbeId, ShellPlan};
use skep_base::text::format_duration;
use skep_cluster::{
    NodeId,
    overlay::{PortRun, ProbeOutput, ProbeRun},
};
use skep_engine::TerminalSize;

use crate::access::shell::{ShellError, ShellIo, ShellOutcome, ShellOutput, ShellStarter};

const MAX_CONCURRENT_PROBES: usize = 8;
/// The time limit of one probe. The script needs about a minute if every test times out.
const TIMEOUT: Duration = Duration::from_secs(120);
const MAX_OUTPUT_BYTES: usize = 1 << 20;
/// The script's exit code if it can't use `ping`, and a shell's if a program is missing.
const MISSING_TOOL: i64 = 127;

/// The results of a probe plan.
#[derive(Clone, Debug)]
pub struct ProbeResults {
    pub(super) networks: Vec<ProbeRun>,
    pub(super) ports: Option<PortRun>,
}

/// Runs all probes. A probe that can't run yields the reason instead of results.
pub async fn run_probes(starter: &ShellStarter, approved: &ApprovedProbes) -> ProbeResults {
    let mut runs = Vec::new();
    for (index, probe) in approved.probes().iter().enumerate() {
        runs.push(async move {
            ProbeRun {
                targets: Arc::clone(&probe.targets),
                node: probe.node.clone(),
                source: probe.source.clone(),
                output: run_probe(starter, approved, ProbeId::Network(index)).await,
            }
        });
    }
    let networks = stream::iter(runs).buffered(MAX_CONCURRENT_PROBES).collect().await;
    ProbeResults { networks, ports: probe_ports(starter, approved).await }
}

async fn probe_ports(starter: &ShellStarter, approved: &ApprovedProbes) -> Option<PortRun> {
    let targets = approved.ports()?.clone();
    let mut connects = Vec::new();
    let mut reads = Vec::new();
    for node in targets.nodes.keys() {
        connects.push(async move { (node.clone(), probe_node(starter, approved, node).await) });
    }
    let nodes = stream::iter(connects).buffer_unordered(MAX_CONCURRENT_PROBES).collect().await;
    for (index, shell) in approved.listeners().iter().enumerate() {
        reads.push(async move {
            let output = run_probe(starter, approved, ProbeId::Listeners(index)).await.ok()?;
            Some((shell.service.clone(), output.listeners))
        });
    }
    let listeners: Vec<_> =
        stream::iter(reads).buffer_unordered(MAX_CONCURRENT_PROBES).collect().await;
    Some(PortRun { targets, nodes, listeners: listeners.into_iter().flatten().collect() })
}

/// Connects to the published ports from the host of `node`.
async fn probe_node(
    starter: &ShellStarter,
    approved: &ApprovedProbes,
    node: &NodeId,
) -> Result<ProbeOutput, String> {
    let command = approved.node_command(node).ok_or("the node has no reachable IPv4 address")?;
    let engine = starter.nodes.engine(node).await.map_err(|error| error.message())?;
    let text = engine.connector().run_on_host(&command).await?;
    match ProbeOutput::parse(&text) {
        None => Err("the host did not run the probe".into()),
        Some(output) if output.is_foreign_address => {
            Err("the host that skep reaches does not have \
            the node's address"
                .into())
        }
        Some(output) if output.ports.is_empty() => Err("the host has neither nc nor Bash".into()),
        Some(output) => Ok(output),
    }
}

fn timed_out() -> String {
    format!("the probe took more than {}", format_duration(TIMEOUT))
}

/// Runs the script in the task's own container, or else in the first debug container that can.
async fn run_probe(
    starter: &ShellStarter,
    approved: &ApprovedProbes,
    id: ProbeId,
) -> Result<ProbeOutput, String> {
    let in_task = approved.shell(id, None)?;
    if let Some(output) = run_script(starter, &in_task).await? {
        return Ok(output);
    }
    let problem = format!("{} can't run sh and ping", in_task.plan().name);
    let images = starter.debug_image_candidates(in_task.plan()).await;
    for image in images.map_err(|error| format!("{problem}, and {error}"))? {
        if let Some(output) = run_script(starter, &approved.shell(id, Some(image))?).await? {
            return Ok(output);
        }
    }
    Err(format!("{problem}, and no debug image can. Set debug_image to a BusyBox image."))
}

/// Runs the script once. Returns `None` if the container lacks the programs that it needs.
pub(crate) async fn run_script(
    starter: &ShellStarter,
    shell: &Approved<ShellPlan>,
) -> Result<Option<ProbeOutput>, String> {
    // A debug container always has a terminal.
    let size = shell.plan().debug_image.as_ref().map(|_| TerminalSize { columns: 80, rows: 24 });
    let mut handle = match starter.start(shell, ShellIo { size, stdin: false }).await {
        Ok(handle) => handle,
        Err(ShellError::NoShell(_)) => return Ok(None),
        Err(error) => return Err(error.to_string()),
    };
    let mut text = Vec::new();
    let read = async {
        while text.len() <= MAX_OUTPUT_BYTES {
            match handle.output.recv().await? {
                ShellOutput::Data(_, bytes) => text.extend_from_slice(&bytes),
                ShellOutput::Ended(outcome) => return Some(outcome),
            }
        }
        None
    };
    let outcome = tokio::time::timeout(TIMEOUT, read).await;
    match outcome.map_err(|_| timed_out())? {
        Some(ShellOutcome::NotStarted(_) | ShellOutcome::Exited(Some(MISSING_TOOL))) => Ok(None),
        Some(ShellOutcome::Lost(reason)) => Err(reason),
        _ => match ProbeOutput::parse(&String::from_utf8_lossy(&text)) {
            Some(output) => Ok(Some(output)),
            None => Err("the probe stopped before it had finished".into()),
        },
    }
}
