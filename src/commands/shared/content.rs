//! Creates and rotates secrets and configs, which differ only in their kind.

use std::{
    fs::File,
    io::{IsTerminal, stdin},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};
use skep_action::plan::{
    Content, ContentAction, ContentKind, ContentRequest, ContentSource, StackPlan,
};
use skep_session::{Needs, StackRequest, read_content};

use crate::{
    CommandContext,
    shared::{apply::PlanApplier, args::ApplyArgs, output::print_notices},
};

/// The subcommands of `skep secret` and `skep config`.
#[derive(Debug, clap::Subcommand)]
pub enum ContentCommand {
    /// Create one from a file or standard input
    Create(ContentArgs),
    /// Create the next version (NAME-HASH), and update the services that use it, servers first
    Rotate(ContentArgs),
}

/// The arguments for creating or rotating a secret or config.
#[derive(Debug, clap::Args)]
pub struct ContentArgs {
    /// Name of the secret or config
    #[arg(value_name = "NAME")]
    pub name: String,
    /// File with the content, or - for standard input
    #[arg(value_name = "FILE")]
    pub file: PathBuf,
    /// How the plan is applied.
    #[command(flatten)]
    pub options: ApplyArgs,
}

/// Creates or rotates a secret or config, and returns the exit code.
pub async fn run(
    cx: &CommandContext<'_>,
    kind: ContentKind,
    command: &ContentCommand,
) -> Result<u8> {
    let (action, args) = match command {
        ContentCommand::Create(args) => (ContentAction::Create, args),
        ContentCommand::Rotate(args) => (ContentAction::Rotate, args),
    };
    let mut applier = PlanApplier::open(cx, args.options.parse()?, Needs::specs()).await?;
    let content = applier.signals.or_exit(read(args.file.clone(), kind)).await??;
    let source = ContentSource::Inline(content);
    let request = ContentRequest { action, kind, name: args.name.clone(), source };
    let outcome = applier.run(|_| Ok(StackRequest::Content(request).into())).await;

    let has_written = applier.has_written();
    let is_incomplete = outcome.as_ref().map_or(has_written, |outcome| outcome.code() != 0);
    if action == ContentAction::Rotate && is_incomplete {
        print_notices(&[format!(
            "the rotation is incomplete, and the old {kind} still exists. To continue, fix or roll \
             back any service that has failed, and run this command again."
        )]);
    }

    let code = outcome?.code();
    let difference = applier.applied_plan().and_then(StackPlan::remaining_difference);
    match difference {
        Some(difference) if code == 0 => bail!("the rotation is incomplete. {difference}"),
        _ => Ok(code),
    }
}

/// Reads the content from `file`, or from standard input if `file` is `-`.
async fn read(file: PathBuf, kind: ContentKind) -> Result<Content> {
    let read = move || {
        if file != Path::new("-") {
            // The argument is left out of the message, in case the user typed the value itself.
            let content = File::open(&file).and_then(|file| read_content(file, kind));
            return content.with_context(|| format!("can't read the file for the {kind}"));
        }
        if stdin().is_terminal() {
            print_notices(&[format!(
                "Type the {kind}, then press Ctrl-D. It is shown as you type."
            )]);
        }
        read_content(stdin(), kind).context("can't read standard input")
    };
    tokio::task::spawn_blocking(read).await?
}
