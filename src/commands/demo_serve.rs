//! `skep demo-serve`: serves the simulated Swarm on a socket, for docker and other clients.

use std::path::PathBuf;

use anyhow::Result;

use crate::shared::error::{USAGE, WithExitCode};

/// The arguments of `skep demo-serve`.
#[derive(Debug, clap::Args)]
pub struct DemoServeArgs {
    /// Unix socket to listen on
    #[arg(long, value_name = "PATH")]
    pub socket: PathBuf,
    /// Scenario to run if no object counts are given
    #[arg(long, default_value = "story")]
    pub scenario: String,
    /// Number of nodes
    #[arg(long)]
    pub nodes: Option<usize>,
    /// Number of services
    #[arg(long)]
    pub services: Option<usize>,
    /// Number of tasks
    #[arg(long)]
    pub tasks: Option<usize>,
    /// Number of stacks to divide the services into
    #[arg(long)]
    pub stacks: Option<usize>,
    /// Number of networks to attach the services to
    #[arg(long)]
    pub networks: Option<usize>,
    /// Number of task changes per second
    #[arg(long, value_name = "N")]
    pub churn: Option<f64>,
    /// Seed for the random number generator
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Inject a fault (can be repeated): delay=MS, cut, garbage, error, endless, no-leader,
    /// worker, locked, expired, old, new, skip-events, stall-logs, endless-logs,
    /// silent-logs=NODE, broken-logs=NODE, truncated-logs=NODE, conflict, wrong-cluster, silent,
    /// silent=PART@FROM-UNTIL, hostile, deny=PART, cut-events=MS
    #[arg(long, value_name = "FAULT")]
    pub fault: Vec<String>,
}

/// Runs the server until the process is stopped.
pub async fn run(args: &DemoServeArgs) -> Result<u8> {
    let DemoServeArgs {
        socket,
        scenario,
        nodes,
        services,
        tasks,
        stacks,
        networks,
        churn,
        seed,
        fault: faults,
    } = args;
    let counts = [nodes, services, tasks, stacks, networks];
    let size = (counts.iter().any(|n| n.is_some()) || churn.is_some()).then(|| {
        let services = services.unwrap_or(20);
        let stacks = stacks.unwrap_or(services.div_ceil(8));
        skep_demo::Size {
            nodes: nodes.unwrap_or(5),
            services,
            tasks: tasks.unwrap_or(60),
            stacks,
            networks: networks.unwrap_or(stacks),
            churn: churn.unwrap_or(0.0),
        }
    });
    let faults = skep_demo::Faults::parse(faults).exit_code(USAGE)?;
    let options = skep_demo::Options { scenario: scenario.clone(), size, seed: *seed, faults };
    skep_demo::serve(socket, options).await?;
    Ok(0)
}
