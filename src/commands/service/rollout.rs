//! `skep service scale`, `update` and `rollback`, which wait until their services converge.

use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use skep_action::{
    follow::ActionTracker,
    plan::{Change, ScaleTo},
};
use skep_cluster::ServiceId;
use skep_config::FailOn;
use skep_engine::connect::{ClusterTarget, CredentialStore};
use skep_session::lifecycle::{ChangeRequest, Intent, RegistryOptions, RegistryUse, Scope};
use skep_state::History;
use skep_triage::Thresholds;

use super::{find_service, find_services};
use crate::{
    cli::{RolloutArgs, UpdateArgs},
    shared::{
        apply::{ApplyOutcome, PlanApplier, Verifier},
        error::{FAILED, USAGE, WithExitCode},
        output::print_notices,
        read_swarms::LoadedCluster,
    },
};

fn applier(cluster: ClusterTarget, history: History, args: &RolloutArgs) -> Result<PlanApplier> {
    let mut applier = PlanApplier::for_cluster(cluster, history, &args.apply)?;
    applier.runner.options.detach = args.detach;
    applier.runner.options.quiet = args.quiet;
    Ok(applier)
}

/// Scales services in one plan. Each of `counts` has the form `SERVICE=REPLICAS`.
pub(super) async fn scale(
    cluster: ClusterTarget,
    history: History,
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
    let mut applier = applier(cluster, history, args)?;
    let request = |loaded: &LoadedCluster| {
        let targets = find_services(&names, &loaded.store)?;
        if targets.len() < names.len() {
            return Err(anyhow!("a service is named twice")).exit_code(USAGE);
        }
        let change = Change::ScaleEach(targets.iter().cloned().zip(counts).collect());
        Ok(ChangeRequest::new(Scope::Targets(targets), change).into())
    };
    let outcome = applier.run(request).await?;
    Ok(finish(&mut applier, outcome).await)
}

/// Applies Docker's update flags to a service. A canary monitors each task for `canary_watch`.
pub(super) async fn update(
    cluster: ClusterTarget,
    history: History,
    args: &UpdateArgs,
    credentials: CredentialStore,
    canary_watch: Duration,
    thresholds: &Thresholds,
) -> Result<u8> {
    let has_changes = !args.flags.0.is_empty() || args.with_registry_auth;
    if args.rollback {
        if has_changes || args.canary || args.verify.is_some() || args.rollback_on_failure {
            let error =
                anyhow!("--rollback can't be used with flags that change the service or verify it");
            return Err(error).exit_code(USAGE);
        }
        return rollback(cluster, history, &args.service, &args.rollout).await;
    }
    let needs_waiting = [
        ("--canary", args.canary),
        ("--verify", args.verify.is_some()),
        ("--rollback-on-failure", args.rollback_on_failure),
    ];
    if let Some((flag, _)) = needs_waiting.iter().find(|(_, is_set)| *is_set && args.rollout.detach)
    {
        let error = anyhow!("--detach can't be used with {flag}, which has to wait for the result");
        return Err(error).exit_code(USAGE);
    }
    if !has_changes {
        let error = anyhow!("nothing to update. 'skep service update --help' lists the flags.");
        return Err(error).exit_code(USAGE);
    }
    let canary = args.canary.then_some(canary_watch);
    let mut applier = applier(cluster, history, &args.rollout)?;
    applier.runner.options.per_task = canary.unwrap_or_default();
    applier.verifier = args.verify.map(|period| Verifier::new(period, thresholds));
    applier.sources.credentials = credentials;
    let registry = registry_use(args, applier.reviewer.fail_on);

    let mut updated: Option<ServiceId> = None;
    let request = |loaded: &LoadedCluster| {
        let id = updated.insert(find_service(&args.service, &loaded.store)?.id.clone());
        let scope = Scope::Targets(vec![id.clone().into()]);
        let intent = Intent::Flags(args.flags.clone());
        Ok(ChangeRequest { scope, intent, canary, registry }.into())
    };
    let mut outcome = applier.run(request).await;
    if let Ok(applied) = outcome {
        outcome = applier.verify(applied, |service| updated.as_ref() == Some(&service.id)).await;
    }

    if args.rollback_on_failure && matches!(outcome, Ok(ApplyOutcome::Failed)) {
        applier.print_failed_logs().await;
        return roll_back_failed_update(&mut applier).await;
    }
    let outcome = restore_policy(&mut applier, outcome, &args.service).await?;
    Ok(finish(&mut applier, outcome).await)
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
    applier: &mut PlanApplier,
    outcome: Result<ApplyOutcome>,
    name: &str,
) -> Result<ApplyOutcome> {
    let restore = applier.operation.as_ref().and_then(|operation| operation.policy_restore());
    let is_due = |is_left_over: bool| {
        applier.runner.tracker.is_canary() || is_left_over && !applier.is_dry_run()
    };
    let Some(restore) = restore.filter(|restore| is_due(restore.is_left_over)).cloned() else {
        return outcome;
    };

    match outcome {
        Ok(ApplyOutcome::Converged | ApplyOutcome::NoChanges) => {
            print_notices(&["The canary rollout succeeded. Restoring the update policy.".into()]);
            applier.reviewer.fail_on = FailOn::Never;
            applier.apply_change(|_| Ok(vec![restore.target]), restore.change).await
        }
        Err(_) | Ok(ApplyOutcome::Unverified) => {
            print_notices(&[format!(
                "{name} keeps the canary update policy. To restore its own, run this command again."
            )]);
            outcome
        }
        Ok(_) => outcome,
    }
}

/// Undoes the update that `applier` has just written. The exit code reports a failure either way.
async fn roll_back_failed_update(applier: &mut PlanApplier) -> Result<u8> {
    let tracker = &applier.runner.tracker;
    // The write may have been rejected, and Swarm or another user may have replaced it since.
    let can_be_undone = tracker.services.iter().any(ActionTracker::can_be_undone);
    let Some(step) = tracker.steps().first().filter(|_| can_be_undone).cloned() else {
        print_notices(&["not rolling back, because this command has no change in place".into()]);
        return Ok(FAILED);
    };

    print_notices(&["rollback plan:".into()]);
    applier.prepare_rollback(true);
    let request = |loaded: &LoadedCluster| {
        let scope = Scope::Targets(vec![step.target.clone()]);
        Ok(ChangeRequest::new(scope, step.reverting_change_in(&loaded.store)).into())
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
    cluster: ClusterTarget,
    history: History,
    name: &str,
    args: &RolloutArgs,
) -> Result<u8> {
    let mut applier = applier(cluster, history, args)?;
    let request = |loaded: &LoadedCluster| {
        let target = find_service(name, &loaded.store)?.id.clone().into();
        Ok(ChangeRequest::new(Scope::Targets(vec![target]), Intent::RollBack).into())
    };
    let outcome = applier.run(request).await?;
    Ok(finish(&mut applier, outcome).await)
}

/// Reports why a rollout has failed or serves no requests, and returns the exit code.
async fn finish(applier: &mut PlanApplier, outcome: ApplyOutcome) -> u8 {
    applier.warn_about_closed_ports().await;
    if outcome == ApplyOutcome::Failed {
        applier.print_failed_logs().await;
    }
    outcome.code()
}
