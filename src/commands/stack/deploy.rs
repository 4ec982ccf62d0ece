//! `skep stack deploy` and `skep stack rm`: show a plan, confirm it, apply it and track the result.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};
use skep_action::plan::{OriginalPolicy, StackPlan};
use skep_base::text::parse_ago;
use skep_cluster::Service;
use skep_config::FailOn;
use skep_engine::connect::ClusterTarget;
use skep_session::{Command, StackRequest, terminal::Interrupted, unchanged_records};
use skep_state::{DISK, DeployedFiles, History, Record};
use skep_triage::Thresholds;

use super::{ROTATE_HINT, plan, plan_without_files, removal::wait_for_tasks, request, rollback};
use crate::{
    cli::{ConfirmArgs, DeployArgs, StackFiles},
    shared::{
        apply::{ApplyOutcome, PlanApplier, Runner, Verifier, WaitOptions},
        error::{USAGE, WithExitCode},
        output::{print_error, print_notices},
        read_swarms::now,
        user::whoami,
    },
};

/// The maximum number of plans per deploy. Each conflict with a concurrent change needs a new plan.
const MAX_PLANS: usize = 4;

/// Plans, confirms, applies and follows a deploy. Returns the exit code.
pub(super) async fn run(
    cluster: ClusterTarget,
    files: &StackFiles,
    options: &DeployArgs,
    canary_duration: Option<Duration>,
    history: History,
    thresholds: &Thresholds,
) -> Result<u8> {
    let wait = wait_options(options, canary_duration).exit_code(USAGE)?;
    let request = request(files).await?;
    let versions = history.versions.clone();
    let mut applier = PlanApplier::with_wait(cluster.clone(), history, options.confirm, wait)?;
    applier.verifier = options.verify.map(|period| Verifier::new(period, thresholds));
    let mut deployer = Deployer::new(applier, DeployKind::Deploy);
    deployer.files = request.deployed_files(files.canary);
    let make_plan = async || {
        let mut plan = plan(&cluster, &request, canary_duration, &versions).await?;
        if options.detach && plan.waits_for_dependencies() {
            let reason = "--detach can't be used, because this deploy has to wait for depends_on";
            return Err(anyhow!(reason)).exit_code(USAGE);
        }
        if options.check_secrets {
            plan.check_secrets();
        }
        Ok(plan)
    };
    let mut result = deployer.apply(&request, make_plan).await;
    if let Ok(outcome) = result {
        let is_in_stack = |service: &Service| service.stack.as_deref() == Some(&files.name);
        result = deployer.applier.verify(outcome, is_in_stack).await;
    }
    if result.as_ref().is_err_and(anyhow::Error::is::<Interrupted>) {
        return result.map(ApplyOutcome::code);
    }
    deployer.applier.warn_about_closed_ports().await;
    let has_failed = matches!(result, Ok(ApplyOutcome::Failed) | Err(_));
    if matches!(result, Ok(ApplyOutcome::Converged)) && !deployer.original_policies.is_empty() {
        return deployer.restore_policies(&files.name).await;
    }
    if has_failed {
        deployer.applier.print_failed_logs().await;
    }
    if !has_failed || deployer.applier.runner.tracker.written_objects().is_empty() {
        return result.map(ApplyOutcome::code);
    }
    if let Err(error) = result {
        print_error(&error);
    }
    rollback::offer_rollback(deployer, &files.name, options.rollback_on_failure).await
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

/// Removes stacks one after another and returns the exit code. Like Docker, it continues after a
/// failure.
pub(super) async fn remove(
    cluster: ClusterTarget,
    names: &[String],
    confirm: ConfirmArgs,
    detach: bool,
    history: History,
) -> Result<u8> {
    let wait = WaitOptions { timeout: Duration::MAX, detach, ..WaitOptions::default() };
    let mut deployer = Deployer::new(
        PlanApplier::with_wait(cluster, history, confirm, wait)?,
        DeployKind::Removal,
    );
    let mut exit_code = 0;
    for name in names {
        deployer.applier.runner = Runner::new(wait);
        match deployer.remove_stack(name).await {
            Err(error) if error.is::<Interrupted>() => return Err(error),
            Ok(outcome) => exit_code = exit_code.max(outcome.code()),
            Err(error) => exit_code = exit_code.max(print_error(&error)),
        }
    }
    Ok(exit_code)
}

/// The purpose of a plan.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DeployKind {
    Deploy,
    Removal,
    Rollback,
}

impl DeployKind {
    /// Returns the message for a plan that is not applied. `is_first` is false if an earlier plan
    /// has already made changes.
    fn not_applied_message(self, is_first: bool) -> String {
        let verb = match self {
            Self::Deploy => "applied",
            Self::Removal => "removed",
            Self::Rollback => "rolled back",
        };
        format!("nothing {}was {verb}", if is_first { "" } else { "more " })
    }
}

/// Confirms plans, applies them and tracks their progress.
pub(super) struct Deployer {
    pub applier: PlanApplier,
    kind: DeployKind,
    /// The stack's Compose files, which are stored as the default for its next deploy.
    files: Option<DeployedFiles>,
    /// The update policies that a canary rollout has temporarily replaced.
    original_policies: Vec<OriginalPolicy>,
}

impl Deployer {
    fn new(applier: PlanApplier, kind: DeployKind) -> Self {
        Self { applier, kind, files: None, original_policies: Vec::new() }
    }

    /// Prepares to roll back the deploy. The rollback is confirmed in advance if `yes` is set.
    pub fn into_rollback(mut self, yes: bool) -> Self {
        self.applier.prepare_rollback(yes);
        Self { kind: DeployKind::Rollback, files: None, ..self }
    }

    /// Restores the update policies of the Compose files after a successful canary rollout.
    async fn restore_policies(mut self, stack: &str) -> Result<u8> {
        let policies = std::mem::take(&mut self.original_policies);
        let request =
            StackRequest::RestorePolicies { stack: stack.into(), policies, is_promotion: false };
        print_notices(&["The canary rollout succeeded. Restoring the update policies.".into()]);
        self.applier.runner = Runner::new(self.applier.runner.options);
        self.applier.reviewer.fail_on = FailOn::Never;
        let cluster = self.applier.cluster.clone();
        self.apply(&request, async || plan_without_files(&cluster, &request).await)
            .await
            .map(ApplyOutcome::code)
    }

    async fn remove_stack(&mut self, name: &str) -> Result<ApplyOutcome> {
        let cluster = &self.applier.cluster.clone();
        let request = StackRequest::Removal(name.into());
        let outcome =
            self.apply(&request, async || plan_without_files(cluster, &request).await).await?;
        if outcome != ApplyOutcome::Converged {
            return Ok(outcome);
        }
        let stopped = self.applier.signals.or_exit(wait_for_tasks(cluster, name)).await;
        stopped.inspect_err(|_| {
            print_notices(&["the stack was removed, but some tasks may still be stopping".into()]);
        })??;
        Ok(outcome)
    }

    /// Creates a plan, confirms it, applies it and tracks it. If a concurrent change invalidates
    /// the plan, starts over with a new one, up to `MAX_PLANS` plans in total.
    pub async fn apply(
        &mut self,
        request: &StackRequest,
        make_plan: impl AsyncFn() -> Result<StackPlan>,
    ) -> Result<ApplyOutcome> {
        for attempt in 0..MAX_PLANS {
            if attempt > 0 {
                print_notices(&["the remaining steps were not sent. New plan:".into()]);
            }
            let outcome = self.try_plan(request, make_plan()).await?;
            if outcome != ApplyOutcome::Outdated {
                return Ok(outcome);
            }
        }
        self.applier.runner.report_steps();
        print_notices(&[format!(
            "giving up after {MAX_PLANS} plans, each of which conflicted with another update"
        )]);
        Ok(ApplyOutcome::Failed)
    }

    async fn try_plan(
        &mut self,
        request: &StackRequest,
        make_plan: impl Future<Output = Result<StackPlan>>,
    ) -> Result<ApplyOutcome> {
        let is_first = self.applier.runner.tracker.written_objects().is_empty();
        self.applier.reviewer.refusal = self.kind.not_applied_message(is_first);
        let reviewed = async {
            let plan = self.applier.signals.or_exit(make_plan).await??;
            let approve = |grant: &_, answer: &_| plan.clone().approve(grant, answer);
            let outline = request.outline(&plan, ROTATE_HINT);
            anyhow::Ok((self.applier.review(&outline, approve).await?, plan))
        };
        let (approved, plan) =
            reviewed.await.inspect_err(|_| self.applier.runner.report_steps())?;
        let mut steps = Vec::new();
        let mut commands = Vec::new();
        if let Some(approved) = approved {
            self.original_policies.extend(plan.original_policies());
            steps = plan.steps();
            self.applier.read_baselines(&steps).await?;
            commands.push(Command::Deploy(Box::new(approved)));
            commands.extend(self.files.take().map(Record::DeployedFiles).map(Command::Store));
        } else if self.applier.is_dry_run() {
            return Ok(ApplyOutcome::NoChanges);
        } else {
            let records = unchanged_records(&plan, &whoami(), now());
            let history = self.applier.history.clone();
            let swarm = plan.swarm.clone();
            let store = move || records.iter().try_for_each(|r| r.store(&history, &swarm, now()));
            if let Err(error) = DISK.run(store, drop) {
                tracing::error!(%error, "cannot store service specs");
            }
            // If an earlier deploy has made the changes, still wait for the services to converge.
            if is_first && plan.unconverged().is_empty() || self.applier.runner.options.detach {
                return Ok(ApplyOutcome::NoChanges);
            }
        }
        let config = self.applier.session_config();
        let steps = (steps, plan.unconverged());
        self.applier.runner.run(config, steps, commands, &mut self.applier.signals).await
    }
}
