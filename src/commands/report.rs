//! `skep report`: generates an incident report for each Swarm.

use std::path::PathBuf;

use anyhow::{Context, Result};
use skep_triage::evidence::{Depth, Scope};

use crate::shared::{
    error::UNKNOWN,
    output::{print, print_notices, write_new_file},
};
use crate::{CommandContext, shared::args::parse_time};

/// The arguments of `skep report`.
#[derive(Debug, clap::Args)]
pub struct ReportArgs {
    /// Start of the reported period (15m, 14:00, yesterday, 2026-11-21T14:00)
    #[arg(long, value_name = "TIME", default_value = "1h", allow_hyphen_values = true)]
    pub since: String,
    /// Write to a new file instead of standard output (the file must not exist)
    #[arg(long, short, value_name = "FILE")]
    pub out: Option<PathBuf>,
}

/// Prints the report, or writes it to a file, which must not exist yet.
pub async fn run(cx: &CommandContext<'_>, args: &ReportArgs) -> Result<u8> {
    let since = parse_time("--since", &args.since)?;
    let mut text = String::new();
    let mut missing = cx.notices.clone();
    let depth = Depth::Full(Scope { since, ..Scope::default() });
    for entry in cx.snapshots(&|_, _| depth.clone()).await.results {
        match entry {
            Ok(snapshot) => {
                missing.extend(snapshot.incomplete_reason());
                text += &snapshot.incident(since).markdown();
            }
            Err(error) => missing.push(error.to_string()),
        }
    }
    print_notices(&missing);
    match &args.out {
        _ if text.is_empty() => {}
        None => print(&text)?,
        Some(path) => {
            write_new_file(path, &text).with_context(|| path.display().to_string())?;
        }
    }
    Ok(if missing.is_empty() { 0 } else { UNKNOWN })
}
