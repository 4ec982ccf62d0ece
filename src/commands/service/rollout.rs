//! `skep service scale`, `update` and `rollback`, which wait until their services converge.

use anyhow::{Context, Result, anyhow};
use clap::Arg;
use skep_action::plan::{Change, ScaleTo};
use skep_cluster::Store;
use skep_config::FailOn;
use skep_session::{
    Needs,
    lifecycle::{ChangeRequest, Intent, RegistryOptions, RegistryUse, Scope},
};

use super::{find_services, spec_flags::SpecFlags};
use crate::{
    CommandContext,
    shared::{
        apply::{ApplyOutcome, PlanApplier},
        args::{ApplyArgs, ReleaseArgs, allow_explicit_bool, check_detach, parse_verify_duration},
        error::{FAILED, USAGE, WithExitCode},
        output::print_notices,
    },
};

/// The options of the commands that change services and wait for them.
#[derive(Debug, clap::Args)]
#[command(mut_args = allow_docker_bool)]
pub struct RolloutArgs {
    /// How the plan is applied.
    #[command(flatten)]
    pub apply: ApplyArgs,
    /// Exit after the last write instead of waiting for the services to converge
    #[arg(long, short)]
    pub detach: bool,
    /// Don't print progress while services converge
    #[arg(long, short)]
    pub quiet: bool,
}

/// Lets the switches that scripts set from a variable take a value, as in `--detach=false`.
fn allow_docker_bool(arg: Arg) -> Arg {
    let ids = ["detach", "no_resolve_image", "with_registry_auth"];
    if ids.contains(&arg.get_id().as_str()) { allow_explicit_bool(arg) } else { arg }
}

/// The arguments of `skep service update`.
#[derive(Debug, clap::Args)]
#[command(mut_args = allow_docker_bool)]
pub struct UpdateArgs {
    /// Service name or ID
    #[arg(value_name = "SERVICE")]
    pub service: String,
    /// Update one task at a time, and monitor it before continuing
    #[arg(long)]
    pub canary: bool,
    /// After convergence, watch this long for failing tasks, failing requests and new errors
    #[arg(long, value_name = "DURATION", value_parser = parse_verify_duration)]
    pub verify: Option<std::time::Duration>,
    /// Roll back, without asking, if the update does not converge or fails --verify
    #[arg(long)]
    pub rollback_on_failure: bool,
    /// Don't query the registry for the image's digest
    #[arg(long)]
    pub no_resolve_image: bool,
    /// Store your registry login in the service, so that nodes can pull its image
    #[arg(long)]
    pub with_registry_auth: bool,
    /// Restore the previous spec, like 'skep service rollback'
    #[arg(long)]
    pub rollback: bool,
    /// How the plan is applied.
    #[command(flatten)]
    pub rollout: RolloutArgs,
    /// How tasks are replaced, and how the result is printed.
    #[command(flatten)]
    pub release: ReleaseArgs,
    /// The changes to the spec.
    #[command(flatten)]
    pub flags: SpecFlags,
}

/// Prepares to change the services with these names.
async fn open<'cx>(
    cx: &'cx CommandContext<'_>,
    args: &RolloutArgs,
    names: &[String],
) -> Result<PlanApplier<'cx>> {
    let mut options = args.apply.parse()?;
    options.wait.detach = args.detach;
    options.is_quiet = args.quiet;
    PlanApplier::open(cx, options, Needs::specs_with_tasks_of(names)).await
}

/// Scales services in one plan. Each of `counts` has the form `SERVICE=REPLICAS`.
pub(super) async fn scale(
    cx: &CommandContext<'_>,
    counts: &[String],
    args: &RolloutArgs,
) -> Result<u8> {
    let parse = |text: &String| {
        let (name, count) = text
            .split_once('=')
            .with_context(|| format!("expected SERVICE=REPLICAS, not {text}"))?;
        anyhow::Ok((name.to_owned(), ScaleTo::parse(count)?))
    };
    let counts: Vec<_> = counts.iter().map(parse).collect::<Result<_>>().exit_code(USAGE)?;
    let (names, counts): (Vec<String>, Vec<ScaleTo>) = counts.into_iter().unzip();
    let mut applier = open(cx, args, &names).await?;
    let request = |store: &Store| {
        let targets = find_services(&names, store)?;
        if targets.len() < names.len() {
            return Err(anyhow!("a service is named twice")).exit_code(USAGE);
        }
        let change = Change::ScaleEach(targets.iter().cloned().zip(counts).collect());
        Ok(ChangeRequest::new(Scope::Targets(targets), change).into())
    };
    let outcome = applier.run(request).await?;
    Ok(finish(&mut applier, outcome).await)
}

/// Applies Docker's update flags to a service.
pub(super) async fn update(cx: &CommandContext<'_>, args: &UpdateArgs) -> Result<u8> {
    let has_changes = !args.flags.0.is_empty() || args.with_registry_auth;
    if args.rollback {
        if has_changes || args.canary || args.verify.is_some() || args.rollback_on_failure {
            let error =
                anyhow!("--rollback can't be used with flags that change the service or verify it");
            return Err(error).exit_code(USAGE);
        }
        return rollback(cx, &args.service, &args.rollout).await;
    }
    let needs_waiting = [
        ("--canary", args.canary),
        ("--verify", args.verify.is_some()),
        ("--rollback-on-failure", args.rollback_on_failure),
    ];
    check_detach(args.rollout.detach, &needs_waiting)?;
    if !has_changes {
        let error = anyhow!("nothing to update. 'skep service update --help' lists the flags.");
        return Err(error).exit_code(USAGE);
    }
    let canary = args.canary.then(|| cx.canary_watch());
    let mut applier = open(cx, &args.rollout, std::slice::from_ref(&args.service)).await?;
    applier.set_format(args.release);
    applier.wait.per_task = canary.unwrap_or_default();
    applier.prepare_verification(args.verify);
    let registry = registry_use(args, applier.reviewer.fail_on);

    let id = applier.session.store().find_service(&args.service)?.id.clone();
    let scope = Scope::Targets(vec![id.clone().into()]);
    let request =
        ChangeRequest { scope, intent: Intent::Flags(args.flags.clone()), canary, registry };
    let mut outcome = applier.run(|_| Ok(request.into())).await;
    if let Ok(applied) = outcome {
        outcome = applier.verify(applied, |service| service.id == id).await;
    }

    if args.rollback_on_failure && matches!(outcome, Ok(ApplyOutcome::Failed)) {
        applier.print_failed_logs().await;
        let code = roll_back_failed_update(&mut applier).await?;
        return applier.print_result(code);
    }
    let outcome = restore_policy(&mut applier, outcome, &args.service).await?;
    let code = finish(&mut applier, outcome).await;
    applier.print_result(code)
}

/// Returns how the flags of an update ask for the registry to be used.
fn registry_use(args: &UpdateArgs, fail_on: FailOn) -> RegistryUse {
    let resolves_tag = args.flags.has("image") && !args.no_resolve_image;
    if !resolves_tag && !args.with_registry_auth {
        return RegistryUse::Never;
    }
    RegistryUse::Always(RegistryOptions {
        resolves_tag,
        requires_digest: fail_on == FailOn::Warning,
        stores_login: args.with_registry_auth,
        queries_registry: !args.no_resolve_image,
    })
}

/// Gives the service `name` its own update policy back, if a canary rollout has replaced that and
/// has ended in a successful `outcome`.
async fn restore_policy(
    applier: &mut PlanApplier<'_>,
    outcome: Result<ApplyOutcome>,
    name: &str,
) -> Result<ApplyOutcome> {
    let restore = applier.operation.as_ref().and_then(|operation| operation.policy_restore());
    let is_canary =
        applier.runner.follows.iter().any(|f| f.was_applied() && f.undo_change().is_some());
    let is_due = |is_left_over: bool| is_canary || is_left_over && !applier.is_dry_run();
    let Some(restore) = restore.filter(|restore| is_due(restore.is_left_over)).cloned() else {
        return outcome;
    };

    match outcome {
        Ok(ApplyOutcome::Converged | ApplyOutcome::NoChanges) => {
            print_notices(&["The canary rollout succeeded. Restoring the update policy.".into()]);
            applier.reviewer.fail_on = FailOn::Never;
            applier.apply_change(|_| Ok(vec![restore.target]), restore.change).await
        }
        Err(_) | Ok(ApplyOutcome::Unverified | ApplyOutcome::Unknown) => {
            print_notices(&[format!(
                "{name} keeps the canary update policy. To restore its own, run this command again."
            )]);
            outcome
        }
        Ok(_) => outcome,
    }
}

/// Undoes the update that `applier` has just written. The exit code reports a failure either way.
async fn roll_back_failed_update(applier: &mut PlanApplier<'_>) -> Result<u8> {
    // The write may have been rejected, and Swarm or another user may have replaced it since.
    let in_place = applier.runner.follows.iter().find(|f| f.was_applied() && f.can_be_undone());
    let Some(step) = in_place.map(|follow| follow.step().clone()) else {
        print_notices(&["not rolling back, because this command has no change in place".into()]);
        return Ok(FAILED);
    };

    print_notices(&["rollback plan:".into()]);
    applier.prepare_rollback(true);
    let request = |store: &Store| {
        let scope = Scope::Targets(vec![step.target.clone()]);
        Ok(ChangeRequest::new(scope, step.reverting_change_in(store)).into())
    };
    let outcome = applier.run(request).await.context("the rollback failed")?;
    print_notices(&[match outcome.code() {
        0 => "the rollback is complete".into(),
        _ => "the rollback did not converge. See the output above.".into(),
    }]);
    Ok(FAILED)
}

/// Undoes the last update of a service.
pub(super) async fn rollback(
    cx: &CommandContext<'_>,
    name: &str,
    args: &RolloutArgs,
) -> Result<u8> {
    let mut applier = open(cx, args, &[name.to_owned()]).await?;
    let request = |store: &Store| {
        let target = store.find_service(name)?.id.clone().into();
        Ok(ChangeRequest::new(Scope::Targets(vec![target]), Intent::RollBack).into())
    };
    let outcome = applier.run(request).await?;
    Ok(finish(&mut applier, outcome).await)
}

/// Reports why a rollout has failed or serves no requests, and returns the exit code.
async fn finish(applier: &mut PlanApplier<'_>, outcome: ApplyOutcome) -> u8 {
    applier.warn_about_closed_ports().await;
    if outcome == ApplyOutcome::Failed {
        applier.print_failed_logs().await;
    }
    outcome.code()
}
