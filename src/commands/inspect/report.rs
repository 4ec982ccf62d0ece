//! `skep report`: generates an incident report for each Swarm.

use std::path::Path;

use anyhow::{Context, Result};

use crate::{
    cluster::Since,
    commands::shared::{
        error::UNKNOWN,
        output::{print, print_notices, write_new_file},
        read_swarms::read_swarms,
    },
    connect::{ClusterSelection, Connector},
    session::read_log_tails,
    state::History,
    triage::{
        Thresholds,
        incident::{evidence_tasks, logs_unavailable_reason},
    },
};

/// Prints the report, or writes it to `out`, which must not exist yet.
pub async fn run(
    choice: ClusterSelection,
    thresholds: &Thresholds,
    history: History,
    since: Since,
    out: Option<&Path>,
) -> Result<u8> {
    let mut text = String::new();
    let mut missing = choice.notices;
    let result = read_swarms(choice.clusters, thresholds, Some((history, since))).await;
    print_notices(&result.notices);
    for entry in result.results {
        match entry {
            Ok(mut snapshot) => {
                let mut tasks = evidence_tasks(&snapshot.store, &snapshot.problems);
                tasks.retain(|task| match logs_unavailable_reason(&snapshot.store, task) {
                    Some(reason) => {
                        snapshot.logs.insert(task.clone(), Err(reason));
                        false
                    }
                    None => true,
                });
                if let Some(endpoint) = snapshot.manager.clone().filter(|_| !tasks.is_empty()) {
                    snapshot.logs.extend(read_log_tails(Connector::new(endpoint), tasks).await);
                }
                missing.extend(snapshot.incomplete_reason());
                text += &snapshot.incident(since).markdown();
            }
            Err(error) => missing.push(error.to_string()),
        }
    }
    print_notices(&missing);
    match out {
        _ if text.is_empty() => {}
        None => print(&text)?,
        Some(path) => {
            write_new_file(path, &text).with_context(|| path.display().to_string())?;
        }
    }
    Ok(if missing.is_empty() { 0 } else { UNKNOWN })
}
