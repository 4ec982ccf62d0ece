//! `skep report`: generates an incident report for each Swarm.

use std::path::Path;

use anyhow::{Context, Result};
use skep_cluster::Since;
use skep_engine::connect::ClusterSelection;
use skep_state::History;
use skep_triage::{
    Thresholds,
    evidence::{Depth, Scope},
};

use crate::shared::{
    error::UNKNOWN,
    output::{print, print_notices, write_new_file},
    read_swarms::read_swarms,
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
    let depth = Depth::Full(Scope { since, ..Scope::default() });
    let result = read_swarms(choice.clusters, thresholds, &history, &|_, _| depth.clone()).await;
    print_notices(&result.notices);
    for entry in result.results {
        match entry {
            Ok(snapshot) => {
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
