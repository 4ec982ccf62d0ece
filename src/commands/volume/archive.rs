//! `skep volume backup` and `skep volume restore`.

use std::{
    io::IsTerminal,
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, ensure};
use skep_action::plan::{
    task::TaskRequest,
    transfer::{BackupMode, CopyChoice, TransferRequest},
};

use crate::{
    CommandContext,
    shared::{
        args::ConfirmArgs,
        error::{USAGE, WithExitCode},
        job,
    },
};

/// The options of `skep volume backup`.
#[derive(Debug, clap::Args)]
pub struct BackupArgs {
    /// Volume name
    #[arg(value_name = "NAME")]
    pub name: String,
    /// File to write, or - for standard output
    #[arg(long, short, value_name = "FILE")]
    pub output: PathBuf,
    /// Node to read from [default: the only node with a current copy]
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// Stop the services that use the volume, and start them again afterward
    #[arg(long, conflicts_with = "live")]
    pub stop: bool,
    /// Read the volume while it is in use, which may give an inconsistent copy
    #[arg(long)]
    pub live: bool,
    /// Read the copy even if its service uses another one
    #[arg(long)]
    pub stale: bool,
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

/// The options of `skep volume restore`.
#[derive(Debug, clap::Args)]
pub struct RestoreArgs {
    /// Volume name
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Archive to read, or - for standard input
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// Node to write to [default: the only node with a current copy]
    #[arg(long, value_name = "NODE")]
    pub node: Option<String>,
    /// Replace an existing volume, and keep its data in a new volume
    #[arg(long)]
    pub replace: bool,
    /// Replace the copy even if its service uses another one
    #[arg(long)]
    pub stale: bool,
    /// Remove N leading directories from each name in the archive
    #[arg(long, value_name = "N")]
    pub strip_components: Option<usize>,
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
}

/// Returns `None` for `-`, which stands for a standard stream.
fn file(path: &Path) -> Option<PathBuf> {
    (path.as_os_str() != "-").then(|| path.to_owned())
}

pub async fn back_up(cx: &CommandContext<'_>, args: &BackupArgs) -> Result<u8> {
    let output = file(&args.output);
    if output.is_none() && std::io::stdout().is_terminal() && !args.confirm.dry_run {
        let error =
            anyhow!("an archive can't be written to a terminal. Redirect it or name a file");
        return Err(error).exit_code(USAGE);
    }
    let mode = match (args.stop, args.live) {
        (true, _) => BackupMode::Stop,
        (_, true) => BackupMode::Live,
        _ => BackupMode::Unused,
    };
    let volume = args.name.clone();
    let node = args.node.clone();
    let backup = TransferRequest::Backup {
        copy: CopyChoice { volume, node, allows_stale: args.stale },
        mode,
        output,
    };
    job::run(cx, TaskRequest::Transfer(backup), args.confirm).await
}

/// Fails if `path` is missing or a directory. A named pipe passes without being opened, because it
/// can be read only once.
fn require_archive(path: &Path) -> Result<()> {
    let metadata = path.metadata().with_context(|| format!("can't read {}", path.display()))?;
    ensure!(!metadata.is_dir(), "{} is a directory, and not an archive", path.display());
    Ok(())
}

pub async fn restore(cx: &CommandContext<'_>, args: &RestoreArgs) -> Result<u8> {
    let input = file(&args.file);
    if let Some(path) = &input {
        require_archive(path)?;
    }

    let volume = args.name.clone();
    let node = args.node.clone();
    let copy = CopyChoice { volume, node, allows_stale: args.stale };
    let restore = TransferRequest::Restore {
        copy,
        replace: args.replace,
        strip: args.strip_components,
        input,
    };
    job::run(cx, TaskRequest::Transfer(restore), args.confirm).await
}
