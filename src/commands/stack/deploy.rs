//! `skep stack deploy` and `skep stack rm`.

use std::time::Duration;

use anyhow::{Result, bail};
use clap::{ArgAction, builder::BoolishValueParser};
use skep_action::plan::{OriginalPolicy, StackPlan, overrides_original};
use skep_cluster::Service;
use skep_config::FailOn;
use skep_session::{
    Needs, StackRequest,
    direct::WaitOptions,
    lifecycle::{Request, SecretCheck},
    terminal::Interrupted,
};

use super::{plan::StackFiles, rollback};
use crate::{
    CommandContext,
    shared::{
        apply::{ApplyOptions, ApplyOutcome, PlanApplier},
        args::{ConfirmArgs, ReleaseArgs, check_detach, parse_timeout, parse_verify_duration},
        error::FAILED,
        output::{print_error, print_notices},
    },
};

/// The options that determine how the plan of a deploy is applied.
#[derive(Debug, clap::Args)]
pub struct DeployArgs {
    /// How the plan is confirmed.
    #[command(flatten)]
    pub confirm: ConfirmArgs,
    /// Exit after the last write instead of waiting for the services to converge
    #[arg(long, short)]
    pub detach: bool,
    /// Don't print progress while services converge
    #[arg(long, short)]
    pub quiet: bool,
    /// Roll back the whole deploy, without asking, if it fails or does not converge
    #[arg(long)]
    pub rollback_on_failure: bool,
    /// After convergence, watch this long for failing tasks, failing requests and new errors
    #[arg(long, value_name = "DURATION", value_parser = parse_verify_duration)]
    pub verify: Option<Duration>,
    /// Compare existing secrets with their files even if nothing else has changed
    #[arg(long, action = ArgAction::Set, value_name = "BOOL", value_parser = BoolishValueParser::new())]
    #[arg(num_args = 0..=1, require_equals = true, default_value_t = true, default_missing_value = "true")]
    #[arg(hide_possible_values = true)]
    pub check_secrets: bool,
    /// How long to wait for convergence after the last write, such as 90s, 15m or 2h
    #[arg(long, value_name = "TIME", default_value = "15m")]
    pub timeout: String,
    /// How tasks are replaced, and how the result is printed.
    #[command(flatten)]
    pub release: ReleaseArgs,
}

/// Plans, confirms, applies and follows a deploy. Returns the exit code.
pub(super) async fn run(
    cx: &CommandContext<'_>,
    files: &StackFiles,
    options: &DeployArgs,
) -> Result<u8> {
    let needs_waiting = [
        ("--rollback-on-failure", options.rollback_on_failure),
        ("--verify", options.verify.is_some()),
        ("--canary", files.flags.canary),
    ];
    check_detach(options.detach, &needs_waiting)?;
    let timeout = Some(parse_timeout(&options.timeout)?);
    let secrets = if options.check_secrets { SecretCheck::Write } else { SecretCheck::Skip };
    let deploy = files.options(cx, secrets).await?;

    let wait = WaitOptions {
        timeout,
        per_task: deploy.canary.unwrap_or_default(),
        detach: options.detach,
    };
    let apply = ApplyOptions { confirm: options.confirm, wait, is_quiet: options.quiet };
    let mut applier = PlanApplier::open(cx, apply, Needs::specs()).await?;
    applier.set_format(options.release);
    applier.prepare_verification(options.verify);
    let result = applier.run(|_| Ok(Request::Stack(deploy))).await;
    let kept_builds = services_with_kept_build(&applier);
    let difference = applier.applied_plan().and_then(StackPlan::remaining_difference);
    let is_incomplete = applier.applied_plan().is_some_and(|plan| plan.unmet().next().is_some());
    let code = finish(&mut applier, result, &files.name, options).await?;
    let fails_below = code == 0 && (is_incomplete || !kept_builds.is_empty());
    applier.print_result(if fails_below { FAILED } else { code })?;
    if code == 0 && is_incomplete {
        bail!("the deploy is incomplete. {}", difference.unwrap_or_default());
    }
    if code == 0 {
        print_notices(difference.as_slice());
    }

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
fn services_with_kept_build(applier: &PlanApplier<'_>) -> Vec<String> {
    let services = applier.applied_plan().map(StackPlan::services_with_kept_build);
    services.into_iter().flatten().map(str::to_owned).collect()
}

/// Verifies a deploy that has ended with `result`, and completes or undoes it. Returns the exit code.
async fn finish(
    applier: &mut PlanApplier<'_>,
    mut result: Result<ApplyOutcome>,
    stack: &str,
    options: &DeployArgs,
) -> Result<u8> {
    if let Ok(outcome) = result {
        let is_in_stack = |service: &Service| service.stack.as_deref() == Some(stack);
        result = applier.verify(outcome, is_in_stack).await;
    }
    let policies = applier.operation.iter().flat_map(|operation| operation.original_policies());
    let policies: Vec<OriginalPolicy> = policies.cloned().collect();
    if result.as_ref().is_err_and(anyhow::Error::is::<Interrupted>) {
        report_canary_policies(applier, &policies);
        return result.map(ApplyOutcome::code);
    }
    applier.warn_about_closed_ports().await;
    if matches!(result, Ok(ApplyOutcome::Converged)) && !policies.is_empty() {
        return restore_policies(applier, stack, policies).await;
    }

    let has_failed = matches!(result, Ok(ApplyOutcome::Failed) | Err(_));
    if has_failed {
        applier.print_failed_logs().await;
    }
    let code = if has_failed && applier.has_written() {
        if let Err(error) = result {
            print_error(&error);
        }
        rollback::offer_rollback(applier, stack, options.rollback_on_failure).await
    } else {
        result.map(ApplyOutcome::code)
    };
    report_canary_policies(applier, &policies);
    code
}

/// Names the services of an unfinished canary rollout that don't have their own `policies` back.
fn report_canary_policies(applier: &PlanApplier<'_>, policies: &[OriginalPolicy]) {
    let store = applier.session.store();
    let overridden = policies.iter().filter_map(|original| {
        let service = store.service(&original.service)?;
        overrides_original(&service.update_config, &original.policy).then_some(&*service.name)
    });
    let names = Vec::from_iter(overridden).join(", ");
    if !names.is_empty() {
        print_notices(&[format!(
            "These services keep the canary update policy: {names}. Repeat this deploy to restore their own."
        )]);
    }
}

/// Restores the update policies of the Compose files after a successful canary rollout.
async fn restore_policies(
    applier: &mut PlanApplier<'_>,
    stack: &str,
    policies: Vec<OriginalPolicy>,
) -> Result<u8> {
    print_notices(&["The canary rollout succeeded. Restoring the update policies.".into()]);
    applier.reviewer.fail_on = FailOn::Never;
    let request =
        StackRequest::RestorePolicies { stack: stack.into(), policies, is_promotion: false };
    Ok(applier.run(|_| Ok(request.into())).await?.code())
}

/// Removes stacks one after another and returns the exit code.
/// Like Docker, it continues after a failure.
pub(super) async fn remove(
    cx: &CommandContext<'_>,
    names: &[String],
    confirm: ConfirmArgs,
    detach: bool,
) -> Result<u8> {
    let wait = WaitOptions { detach, ..WaitOptions::default() };
    let options = ApplyOptions { confirm, wait, is_quiet: false };
    let mut applier = PlanApplier::open(cx, options, Needs::specs()).await?;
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
