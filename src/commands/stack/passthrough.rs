//! Output that the user's own Docker CLI produces, so that scripts get exactly Docker's format.

use std::ffi::OsString;

use anyhow::{Error, Result};
use skep_action::recorder::query;
use skep_base::text::clean;
use skep_engine::{Engine, connect::ClusterTarget};
use skep_session::terminal::ExitSignals;

use crate::{
    cli::DockerListArgs,
    shared::{
        output::{print, print_notices},
        read_swarms::first_manager,
    },
};

impl DockerListArgs {
    /// Returns the options as arguments for the Docker CLI.
    pub(super) fn to_args(&self) -> Vec<String> {
        let filters = self.filter.iter().map(|filter| format!("--filter={filter}"));
        let format = self.format.iter().map(|format| format!("--format={format}"));
        filters.chain(format).chain(self.quiet.then(|| "--quiet".into())).collect()
    }
}

/// Prints the output of `docker stack SUBCOMMAND OPTIONS [STACK]`.
pub(super) async fn list(
    cluster: &ClusterTarget,
    subcommand: &str,
    options: &[String],
    stack: Option<&str>,
) -> Result<u8> {
    let options = options.iter().map(String::as_str);
    let args = [subcommand].into_iter().chain(options).chain(["--"]).chain(stack);
    let args: Vec<OsString> = args.map(Into::into).collect();
    let (engine, _) = first_manager(cluster).await.map_err(Error::msg)?;
    run(Some(&engine), &args).await
}

/// Prints the output of `docker stack config`, which needs no cluster.
pub(crate) async fn config(files: &[std::path::PathBuf], skip_interpolation: bool) -> Result<u8> {
    let mut args: Vec<OsString> = vec!["config".into()];
    args.extend(files.iter().flat_map(|file| ["--compose-file".into(), file.into()]));
    args.extend(skip_interpolation.then(|| "--skip-interpolation".into()));
    run(None, &args).await
}

async fn run(engine: Option<&Engine>, args: &[OsString]) -> Result<u8> {
    let mut signals = ExitSignals::new()?;
    let output = signals.or_exit(query(engine, args)).await??;
    print(&sanitize(&output.stdout))?;
    print_notices(&output.stderr.lines().map(str::to_owned).collect::<Vec<_>>());
    Ok(0)
}

/// Removes control characters, except for the tabs and newlines that templates use as separators.
fn sanitize(output: &str) -> String {
    let line = |line: &str| line.split('\t').map(clean).collect::<Vec<_>>().join("\t") + "\n";
    output.lines().map(line).collect()
}
