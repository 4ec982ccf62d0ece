//! `skep demo-serve`: serves the simulated Swarm on a socket, for docker and other clients.

use anyhow::Result;

use crate::{
    cli::CliCommand,
    shared::error::{USAGE, WithExitCode},
};

/// Runs the server until the process is stopped.
pub async fn run(command: &CliCommand) -> Result<u8> {
    let CliCommand::DemoServe {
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
    } = command
    else {
        return Ok(0);
    };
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
