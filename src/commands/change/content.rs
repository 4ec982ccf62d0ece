//! `skep secret create|rotate` and `skep config create|rotate`.

use std::{
    fs::File,
    io::{IsTerminal, stdin},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, bail};

use crate::{
    action::plan::{Content, ContentAction, ContentKind, ContentRequest, ContentSource},
    cli::ContentCommand,
    commands::{
        apply::{ApplyOutcome, Decision, PlanApplier},
        shared::output::print_notices,
        stack::plan_without_files,
    },
    connect::ClusterSelection,
    session::{Command, StackRequest, read_content},
    state::History,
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
    let cluster = &applier.cluster;
    let make_plan = async {
        let source = ContentSource::Inline(read(args.file.clone(), kind).await?);
        let request = ContentRequest { action, kind, name: args.name.clone(), source };
        let request = StackRequest::Content(request);
        anyhow::Ok((plan_without_files(cluster, &request).await?, request))
    };
    let (plan, request) = tokio::select! {
        biased;
        code = applier.signals.next() => return Ok(code),
        planned = make_plan => planned?,
    };
    let (preview, steps, unconverged) =
        (request.preview(&plan, ""), plan.steps(), plan.unconverged());
    let approved =
        match applier.review(&preview, |grant, answer| plan.approve(grant, answer)).await? {
            Decision::Approved(approved) => approved,
            Decision::Exit(ApplyOutcome::NoChanges)
                if !unconverged.is_empty() && !applier.is_dry_run() =>
            {
                bail!("every service has the new version in its spec, but not all have converged");
            }
            Decision::Exit(outcome) => return Ok(outcome.code()),
        };
    let command = Command::Deploy(Box::new(approved));
    let outcome = applier.send_and_wait_for(steps, unconverged, command).await?;
    if action == ContentAction::Rotate && outcome != ApplyOutcome::Converged {
        print_notices(&[format!(
            "the rotation is incomplete, and the old {kind} still exists. To continue, fix or roll \
             back the failed service and run this command again."
        )]);
    }
    Ok(outcome.code())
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
