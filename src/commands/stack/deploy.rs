//! `skep stack deploy` and `skep stack rm`.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use skep_action::plan::OriginalPolicy;
use skep_base::text::parse_ago;
use skep_cluster::Service;
use skep_config::FailOn;
use skep_engine::connect::ClusterTarget;
use skep_session::{
    StackRequest,
    lifecycle::{Operation, Proposal, Request, StackOptions},
    terminal::Interrupted,
};
use skep_state::History;
use skep_triage::Thresholds;

use super::{request, rollback};
use crate::{
    cli::{ConfirmArgs, DeployArgs, StackFiles},
    shared::{
        apply::{ApplyOutcome, PlanApplier, Verifier, WaitOptions},
        error::{USAGE, WithExitCode},
        output::{print_error, print_notices},
    },
};

/// Plans, confirms, applies and follows a deploy. Returns the exit code.
pub(super) async fn run(
    cluster: ClusterTarget,
    files: &StackFiles,
    options: &DeployArgs,
    canary: Option<Duration>,
    history: History,
    thresholds: &Thresholds,
) -> Result<u8> {
    let wait = wait_options(options, canary).exit_code(USAGE)?;
    let request = request(files).await?;
    let mut applier = PlanApplier::with_wait(cluster, history, options.confirm, wait)?;
    applier.verifier = options.verify.map(|period| Verifier::new(period, thresholds));

    let deploy = StackOptions { request, canary, checks_secrets: options.check_secrets };
    let result = applier.run(|_| Ok(Request::Stack(deploy))).await;
    let kept_builds = services_with_kept_build(&applier);
    let code = finish(applier, result, &files.name, options).await?;

    if code == 0 && !kept_builds.is_empty() {
        bail!(
            "the deploy is incomplete, because the registry returned no digest. These services \
             keep their current builds: {}. Deploy again once the registry responds, or pass \
             --resolve-image changed.",
            kept_builds.join(", ")
        );
    }
    Ok(code)
}

/// Returns the services whose tags the applied deploy could not resolve.
fn services_with_kept_build(applier: &PlanApplier) -> Vec<String> {
    let proposal = applier.operation.as_ref().and_then(Operation::proposal);
    match proposal {
        Some(Proposal::Stack(plan)) if !applier.is_dry_run() => {
            plan.services_with_kept_build().into_iter().map(str::to_owned).collect()
        }
        _ => Vec::new(),
    }
}

/// Verifies a deploy that has ended with `result`, and completes or undoes it. Returns the exit code.
async fn finish(
    mut applier: PlanApplier,
    mut result: Result<ApplyOutcome>,
    stack: &str,
    options: &DeployArgs,
) -> Result<u8> {
    if let Ok(outcome) = result {
        let is_in_stack = |service: &Service| service.stack.as_deref() == Some(stack);
        result = applier.verify(outcome, is_in_stack).await;
    }
    if result.as_ref().is_err_and(anyhow::Error::is::<Interrupted>) {
        return result.map(ApplyOutcome::code);
    }
    applier.warn_about_closed_ports().await;

    let policies = applier.operation.iter().flat_map(|operation| operation.original_policies());
    let policies: Vec<OriginalPolicy> = policies.cloned().collect();
    if matches!(result, Ok(ApplyOutcome::Converged)) && !policies.is_empty() {
        return restore_policies(&mut applier, stack, policies).await;
    }

    let has_failed = matches!(result, Ok(ApplyOutcome::Failed) | Err(_));
    if has_failed {
        applier.print_failed_logs().await;
    }
    if !has_failed || applier.runner.tracker.written_objects().is_empty() {
        return result.map(ApplyOutcome::code);
    }
    if let Err(error) = result {
        print_error(&error);
    }
    rollback::offer_rollback(applier, stack, options.rollback_on_failure).await
}

/// Restores the update policies of the Compose files after a successful canary rollout.
async fn restore_policies(
    applier: &mut PlanApplier,
    stack: &str,
    policies: Vec<OriginalPolicy>,
) -> Result<u8> {
    print_notices(&["The canary rollout succeeded. Restoring the update policies.".into()]);
    applier.reviewer.fail_on = FailOn::Never;
    let request =
        StackRequest::RestorePolicies { stack: stack.into(), policies, is_promotion: false };
    Ok(applier.run(|_| Ok(request.into())).await?.code())
}

fn wait_options(options: &DeployArgs, canary_duration: Option<Duration>) -> Result<WaitOptions> {
    // clap's own conflicts would also reject `--detach=false`.
    let needs_waiting = [
        ("--rollback-on-failure", options.rollback_on_failure),
        ("--verify", options.verify.is_some()),
        ("--canary", canary_duration.is_some()),
    ];
    if let Some((flag, _)) = needs_waiting.iter().find(|(_, is_set)| *is_set && options.detach) {
        bail!("--detach can't be used with {flag}, which has to wait for the result");
    }
    let timeout = parse_ago(&options.timeout).with_context(|| {
        format!("Invalid --timeout {}. Examples: 90s, 15m, 2h", options.timeout)
    })?;
    Ok(WaitOptions {
        timeout,
        per_task: canary_duration.unwrap_or_default(),
        detach: options.detach,
        quiet: options.quiet,
    })
}

/// Removes stacks one after another and returns the exit code.
/// Like Docker, it continues after a failure.
pub(super) async fn remove(
    cluster: ClusterTarget,
    names: &[String],
    confirm: ConfirmArgs,
    detach: bool,
    history: History,
) -> Result<u8> {
    let wait = WaitOptions { timeout: Duration::MAX, detach, ..WaitOptions::default() };
    let mut applier = PlanApplier::with_wait(cluster, history, confirm, wait)?;
    applier.verb = "removed";

    let mut exit_code = 0;
    for name in names {
        match applier.run(|_| Ok(StackRequest::Removal(name.clone()).into())).await {
            Err(error) if error.is::<Interrupted>() => return Err(error),
            Ok(outcome) => exit_code = exit_code.max(outcome.code()),
            Err(error) => exit_code = exit_code.max(print_error(&error)),
        }
    }
    Ok(exit_code)
}
