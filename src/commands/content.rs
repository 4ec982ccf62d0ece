//! `skep secret create|rotate` and `skep config create|rotate`.

use std::{
    fs::File,
    io::{IsTerminal, stdin},
    path::{Path, PathBuf},
};

use anyhow::{Context, Result, anyhow, bail};

use super::{
    apply::{ApplyOutcome, Decision, NOT_APPLIED, PlanApplier, diff_text},
    output::{print_notices, print_wrapped},
    stack::{plan_without_files, titled_plan_text},
};
use crate::{
    action::plan::{
        Content, ContentAction, ContentKind, ContentRequest, ContentSource, StackObject, StackPlan,
    },
    cli::ContentCommand,
    connect::ClusterSelection,
    session::{Command, StackRequest, read_content},
    state::History,
    text::clean,
};

/// Creates or rotates a secret or config, and returns the exit code.
pub(super) async fn run(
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
        let title = request.title();
        anyhow::Ok((title, plan_without_files(cluster, &StackRequest::Content(request)).await?))
    };
    let (title, mut plan) = tokio::select! {
        biased;
        code = applier.signals.next() => return Ok(code),
        planned = make_plan => planned?,
    };
    if !plan.blockers.is_empty() {
        let blockers: Vec<String> = plan.blockers.iter().map(ToString::to_string).collect();
        bail!("{NOT_APPLIED}: {}", blockers.join("; "));
    }
    let (steps, text) = (plan.steps(), plan_text(&title, &plan));
    if steps.is_empty() {
        print_wrapped(&text)?;
        if plan.unconverged().is_empty() || args.options.dry_run {
            return Ok(0);
        }
        bail!("every service has the new version in its spec, but not all have converged");
    }
    if applier.requires_typed_confirmation() {
        plan.require_typed_confirmation();
    }
    let (grant, answer) = match applier.confirm(&text, &plan.confirm).await? {
        Decision::Proceed(grant, answer) => (grant, answer),
        Decision::Exit(outcome) => return Ok(outcome.code()),
    };
    let unconverged = plan.unconverged();
    let approved =
        plan.approve(&grant, &answer).map_err(|error| anyhow!("{NOT_APPLIED}: {error}"))?;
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

/// Formats the plan, followed by the diff of a config and by the equivalent commands.
fn plan_text(title: &str, plan: &StackPlan) -> String {
    let mut text = titled_plan_text(&format!("Plan to {title}"), plan);
    let configs = plan.changes.iter().filter(|change| change.kind == StackObject::Config);
    for config in configs.filter(|config| !config.diff_lines.is_empty()) {
        text += &format!("\nChanges to the content:\n{}", diff_text(&config.diff_lines));
    }
    text.push('\n');
    for command in plan.commands() {
        text += &format!("$ {}\n", clean(&command));
    }
    text
}
