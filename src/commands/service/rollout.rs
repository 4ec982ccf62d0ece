//! `skep service scale`, `update` and `rollback`, which wait until their services converge.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};

use serde_json::Value;
use skep_action::{
    execute::read,
    follow::ActionTracker,
    plan::{
        Change, Document, FlagError, ScaleTo, ServiceHistory, Target, has_canary_policy,
        update_policy,
    },
};
use skep_cluster::{
    Service, Store,
    spec::{
        HANDOVER_LABEL, TEMPORARY_PIN_LABEL, TRANSFER_LABEL, differences, without_temporary_changes,
    },
};
use skep_config::FailOn;
use skep_engine::connect::{ClusterTarget, CredentialStore};
use skep_state::{History, SpecHistory};
use skep_triage::Thresholds;

use super::{find_service, find_services};
use crate::{
    cli::{RolloutArgs, UpdateArgs},
    shared::{
        apply::{ApplyOutcome, NOT_APPLIED, PlanApplier, PlanInput, RegistryOptions, Verifier},
        error::{FAILED, USAGE, WithExitCode},
        output::print_notices,
        read_swarms::LoadedCluster,
    },
};

fn applier(cluster: ClusterTarget, history: History, args: &RolloutArgs) -> Result<PlanApplier> {
    let mut applier = PlanApplier::for_cluster(cluster, history, &args.apply)?;
    applier.runner.options.detach = args.detach;
    applier.runner.options.quiet = args.quiet;
    applier.is_all_or_nothing = true;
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
    let input = async |loaded: &LoadedCluster| {
        let targets = find_services(&names, &loaded.store)?;
        if targets.len() < names.len() {
            return Err(anyhow!("a service is named twice")).exit_code(USAGE);
        }
        let change = Change::ScaleEach(targets.iter().cloned().zip(counts).collect());
        PlanInput::read(loaded, &targets, change).await
    };
    let outcome = applier.plan_and_apply(input).await?;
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
    let resolves_tag = args.flags.has("image") && !args.no_resolve_image;
    let registry = (resolves_tag || args.with_registry_auth).then_some(RegistryOptions {
        credentials,
        resolves_tag,
        requires_digest: applier.reviewer.fail_on == FailOn::Warning,
        renews_login: args.with_registry_auth,
        queries_registry: !args.no_resolve_image,
    });
    let mut original_policy = None;
    let mut resumes_canary = false;
    let input = async |loaded: &LoadedCluster| {
        let document = read_service(&args.service, loaded).await?;
        let change = args.flags.change(&document, &loaded.store).or_else(|error| {
            let is_refused = matches!(
                error,
                FlagError::Refused(_) | FlagError::Malformed(_) | FlagError::NotReplicatedJob
            );
            Err(error).context(NOT_APPLIED).exit_code(if is_refused { FAILED } else { USAGE })
        })?;
        let requested = update_policy(change.edited_spec().unwrap_or(&document.spec));
        // An interrupted run of this command has left the canary policy in the spec.
        let service = document.target.service().and_then(|id| loaded.store.service(id));
        let left_over = service
            .filter(|_| args.canary && requested == update_policy(&document.spec))
            .and_then(Service::policy_before_canary);
        resumes_canary = left_over.is_some();
        let policy = left_over.unwrap_or_else(|| requested.clone());
        original_policy = Some((document.target.clone(), Change::Policy(policy.into())));
        Ok(PlanInput { registry, canary, ..PlanInput::new(document, change) })
    };
    let mut outcome = applier.plan_and_apply(input).await;
    if let (Ok(applied), Some((target, _))) = (&outcome, &original_policy) {
        outcome = applier.verify(*applied, |service| target.service() == Some(&service.id)).await;
    }
    if args.rollback_on_failure && matches!(outcome, Ok(ApplyOutcome::Failed)) {
        applier.print_failed_logs().await;
        return roll_back_failed_update(&mut applier).await;
    }
    let must_restore =
        applier.runner.tracker.is_canary() || resumes_canary && !applier.is_dry_run();
    if let Some((target, restore)) = original_policy.filter(|_| must_restore) {
        if matches!(outcome, Ok(ApplyOutcome::Converged | ApplyOutcome::NoChanges)) {
            print_notices(&["The canary rollout succeeded. Restoring the update policy.".into()]);
            applier.reviewer.fail_on = FailOn::Never;
            outcome = applier.apply_change(|_| Ok(vec![target]), &restore).await;
        } else if matches!(outcome, Err(_) | Ok(ApplyOutcome::Unverified)) {
            print_notices(&[format!(
                "{} keeps the canary update policy. To restore its own, run this command again.",
                args.service
            )]);
        }
    }
    Ok(finish(&mut applier, outcome?).await)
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
    let input = async |loaded: &LoadedCluster| {
        let document = read(&loaded.engine, &step.target).await?;
        let change = step.reverting_change(document.previous.as_ref());
        Ok(PlanInput::new(document, change))
    };
    let outcome = applier.plan_and_apply(input).await.context("the rollback failed")?;
    print_notices(&[match outcome.code() {
        0 => "the rollback is complete".into(),
        _ => "the rollback did not converge. See the output above.".into(),
    }]);
    Ok(FAILED)
}

/// Rolls a service back to its previous spec.
pub(super) async fn rollback(
    cluster: ClusterTarget,
    history: History,
    name: &str,
    args: &RolloutArgs,
) -> Result<u8> {
    let versions = history.versions.clone();
    let mut applier = applier(cluster, history, args)?;
    let input = async |loaded: &LoadedCluster| {
        let document = read_service(name, loaded).await?;
        let change = rollback_change(&document, &versions, &loaded.store)?;
        Ok(PlanInput::new(document, change))
    };
    let outcome = applier.plan_and_apply(input).await?;
    Ok(finish(&mut applier, outcome).await)
}

/// Returns the change that undoes the last update. After a canary rollout, a drain or a backup, the
/// engine's previous spec is a temporary one, so the spec before it comes from skep's history.
fn rollback_change(document: &Document, history: &SpecHistory, store: &Store) -> Result<Change> {
    if document.previous.as_ref() == Some(&document.spec) {
        bail!(
            "{NOT_APPLIED}: the previous spec is identical, as it is after renewing a login. Use \
             'skep service update' instead."
        );
    }
    let service = document.target.service().and_then(|id| store.service(id));
    let mut versions = service
        .and_then(|service| history.load(&store.info().id, &service.id).ok())
        .unwrap_or_default();
    versions.reverse();
    // The previous spec is now the one that was rolled back, so a retry would bring that back.
    let was_restored = versions.first().is_some_and(|latest| {
        latest.action.as_deref() == Some(Change::Rollback.profile().names.history)
            && differences(&latest.spec, &document.spec).is_empty()
    });
    if service.is_some_and(Service::was_rolled_back) || was_restored && document.previous.is_some()
    {
        print_notices(&[format!(
            "The last change to {} was a rollback. To undo that, use 'skep service update', or \
             press r in the UI.",
            document.name
        )]);
        return Ok(Change::Restore(Box::new(document.spec.clone())));
    }
    let is_temporary = |spec: &Value| {
        has_canary_policy(spec)
            || [TRANSFER_LABEL, TEMPORARY_PIN_LABEL, HANDOVER_LABEL]
                .iter()
                .any(|label| spec["Labels"].get(label).is_some())
    };
    // An operation that is still unfinished must be finished or undone first.
    let is_finished = without_temporary_changes(&document.spec) == document.spec;
    let needs_history = is_finished && document.previous.as_ref().is_some_and(is_temporary);
    if !needs_history {
        return Ok(Change::Rollback);
    }
    let history = ServiceHistory { document: document.clone(), versions, incomplete_reason: None };
    match history.last_update_undo(store) {
        Some(change) => Ok(change),
        None => bail!(
            "{NOT_APPLIED}: the previous spec was a temporary one, and skep has no earlier spec on \
             record. Use 'skep service update' instead."
        ),
    }
}

async fn read_service(name: &str, loaded: &LoadedCluster) -> Result<Document> {
    let target = Target::from(find_service(name, &loaded.store)?.id.clone());
    Ok(read(&loaded.engine, &target).await?)
}

/// Reports why a rollout has failed or serves no requests, and returns the exit code.
async fn finish(applier: &mut PlanApplier, outcome: ApplyOutcome) -> u8 {
    applier.warn_about_closed_ports().await;
    if outcome == ApplyOutcome::Failed {
        applier.print_failed_logs().await;
    }
    outcome.code()
}
