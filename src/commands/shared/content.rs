//! Creates and rotates secrets and configs, which differ only in their kind.

use std::{
    fs::File,
    io::{IsTerminal, stdin},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result};
use skep_action::plan::{Content, ContentAction, ContentKind, ContentRequest, ContentSource};
use skep_engine::connect::ClusterSelection;
use skep_session::{StackRequest, read_content};
use skep_state::History;

use crate::{
    cli::ContentCommand,
    shared::{apply::PlanApplier, output::print_notices},
};

/// Creates or rotates a secret or config, and returns the exit code.
pub async fn run(
    choice: ClusterSelection,
    history: History,
    kind: ContentKind,
    command: &ContentCommand,
) -> Result<u8> {
    let (action, args) = match command {
        ContentCommand::Create(args) => (ContentAction::Create, args),
        ContentCommand::Rotate(args) => (ContentAction::Rotate, args),
    };
    let mut applier = PlanApplier::new(choice, kind.object().as_str(), history, &args.options)?;
    let content = applier.signals.or_exit(read(args.file.clone(), kind)).await??;
    let source = ContentSource::Inline(content);
    let request = ContentRequest { action, kind, name: args.name.clone(), source };
    let outcome = applier.run(|_| Ok(StackRequest::Content(request).into())).await;

    let has_written = !applier.runner.tracker.written_objects().is_empty();
    let is_incomplete = outcome.as_ref().map_or(has_written, |outcome| outcome.code() != 0);
    if action == ContentAction::Rotate && is_incomplete {
        print_notices(&[format!(
            "the rotation is incomplete, and the old {kind} still exists. To continue, fix or roll \
             back any service that has failed, and run this command again."
        )]);
    }
    Ok(outcome?.code())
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
