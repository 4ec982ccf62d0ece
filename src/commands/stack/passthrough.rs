//! Output that the user's own Docker CLI produces, so that scripts get exactly Docker's format.

use std::{ffi::OsString, path::PathBuf};

use anyhow::Result;
use skep_action::deploy_recorder::query;
use skep_base::text::clean;
use skep_cluster::mask_mount_error;
use skep_engine::Engine;
use skep_session::{Needs, terminal::ExitSignals};

use crate::shared::disclosure::Output;
use crate::{
    CommandContext,
    shared::output::{print, print_notices},
};

/// Listing options of `docker stack`. If any is given, the Docker CLI produces the output.
#[derive(Debug, clap::Args)]
pub struct DockerListArgs {
    /// Filter the output, as Docker does (can be repeated)
    #[arg(long, short, value_name = "KEY=VALUE", conflicts_with = "json")]
    pub filter: Vec<String>,
    /// Format the output with a Go template, as Docker does
    #[arg(long, value_name = "TEMPLATE", conflicts_with = "json")]
    pub format: Option<String>,
    /// Print only IDs
    #[arg(long, short, conflicts_with = "json")]
    pub quiet: bool,
}

/// The arguments of `skep stack config`.
#[derive(Debug, clap::Args)]
pub struct ConfigArgs {
    /// Compose file, or - for standard input (can be repeated)
    #[arg(short = 'c', long = "compose-file", value_name = "FILE", required = true)]
    pub files: Vec<PathBuf>,
    /// Replaces the global option, so that `-c` can name a Compose file.
    #[arg(long = "context", value_name = "NAME", hide = true)]
    pub contexts: Vec<String>,
    /// Merge the files without substituting variables
    #[arg(long)]
    pub skip_interpolation: bool,
}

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
    cx: &CommandContext<'_>,
    subcommand: &str,
    options: &[String],
    stack: Option<&str>,
) -> Result<u8> {
    let options = options.iter().map(String::as_str);
    let args = [subcommand].into_iter().chain(options).chain(["--"]).chain(stack);
    let args: Vec<OsString> = args.map(Into::into).collect();
    let session = cx.open(Needs::default()).await?;
    run(Some(&session.manager()), &args).await
}

/// Prints the output of `docker stack config`, which needs no cluster.
pub(crate) async fn config(options: &ConfigArgs) -> Result<u8> {
    let ConfigArgs { files, skip_interpolation, .. } = options;
    let mut args: Vec<OsString> = vec!["config".into()];
    args.extend(files.iter().flat_map(|file| ["--compose-file".into(), file.into()]));
    args.extend(skip_interpolation.then(|| "--skip-interpolation".into()));
    run(None, &args).await
}

async fn run(engine: Option<&Engine>, args: &[OsString]) -> Result<u8> {
    let mut signals = ExitSignals::new()?;
    let output = signals.or_exit(query(engine, args)).await??;
    let text = sanitize(&output.stdout);
    if engine.is_some() {
        // A list of tasks has their errors.
        print(String::from_iter(text.split_inclusive('\n').map(mask_mount_error)))?;
    } else {
        print(Output::verbatim(text))?;
    }
    print_notices(&output.stderr.lines().map(str::to_owned).collect::<Vec<_>>());
    Ok(0)
}

/// Removes control characters, except for the tabs and newlines that templates use as separators.
fn sanitize(output: &str) -> String {
    let line = |line: &str| line.split('\t').map(clean).collect::<Vec<_>>().join("\t") + "\n";
    output.lines().map(line).collect()
}
