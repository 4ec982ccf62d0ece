//! `skep stack deploy` and `skep stack rm`: show a plan, confirm it, apply it and track the result.

use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::{
    confirm::{DeployFlags, PlanDecision, confirm_plan},
    plan, plan_without_files,
    removal::wait_for_tasks,
    request, rollback,
};
use crate::{
    action::plan::{OriginalPolicy, StackPlan},
    cli::{DeployArgs, StackFiles},
    cluster::{StackDeploy, Timestamp},
    commands::{
        apply::{ApplyOutcome, Runner, WaitOptions, session_config},
        error::{READ_ONLY, USAGE, WithExitCode},
        output::{print_error, print_notices},
        target,
        tui::whoami,
        write_grant,
    },
    connect::ClusterTarget,
    grant::{ClusterNo, WriteGrant},
    session::{Command, StackRequest},
    state::{DISK, DeployedFiles, History},
    text::parse_ago,
    ui::ExitSignals,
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
) -> Result<u8> {
    let wait = wait_options(options, canary_duration).exit_code(USAGE)?;
    let flags = DeployFlags {
        yes: options.yes,
        rollback_on_failure: options.rollback_on_failure,
        check_secrets: options.check_secrets,
    };
    let request = request(files).await?;
    let versions = history.versions.clone();
    let mut deployer = Deployer::new(&cluster, DeployKind::Deploy, flags, (wait, history))?;
    deployer.files = request.deployed_files(files.canary);
    let make_plan = async || plan(&cluster, &request, canary_duration, &versions).await;
    let result = deployer.apply(make_plan).await;
    let has_failed = matches!(result, Ok(ApplyOutcome::Failed) | Err(_));
    if matches!(result, Ok(ApplyOutcome::Converged)) && !deployer.original_policies.is_empty() {
        return deployer.restore_policies(&files.name).await;
    }
    if !has_failed || deployer.runner.tracker.written_objects().is_empty() {
        return result.map(ApplyOutcome::code);
    }
    if let Err(error) = result {
        print_error(&error);
    }
    rollback::offer_rollback(deployer, &files.name).await
}

fn wait_options(options: &DeployArgs, canary_duration: Option<Duration>) -> Result<WaitOptions> {
    // clap's own conflicts would also reject `--detach=false`.
    let needs_waiting = [
        ("--rollback-on-failure", options.rollback_on_failure),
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
    flags: DeployFlags,
    detach: bool,
    history: History,
) -> Result<u8> {
    let wait = WaitOptions { timeout: Duration::MAX, detach, ..WaitOptions::default() };
    let mut deployer = Deployer::new(&cluster, DeployKind::Removal, flags, (wait, history))?;
    let mut exit_code = 0;
    for name in names {
        deployer.runner = Runner::new(wait);
        match deployer.remove_stack(name).await {
            Ok(ApplyOutcome::Interrupted(code)) => return Ok(code),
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
pub(super) struct Deployer<'c> {
    pub cluster: &'c ClusterTarget,
    pub flags: DeployFlags,
    pub runner: Runner,
    kind: DeployKind,
    grant: WriteGrant,
    history: History,
    /// The stack's Compose files, which are stored as the default for its next deploy.
    files: Option<DeployedFiles>,
    /// The update policies that a canary rollout has temporarily replaced.
    original_policies: Vec<OriginalPolicy>,
    signals: ExitSignals,
}

impl<'c> Deployer<'c> {
    fn new(
        cluster: &'c ClusterTarget,
        kind: DeployKind,
        flags: DeployFlags,
        (wait, history): (WaitOptions, History),
    ) -> Result<Self> {
        let grant = write_grant(ClusterNo(0), cluster.read_only, cluster.production);
        let grant = grant
            .context("read-only: changes are disabled. Use skep stack plan to preview a deploy.")
            .exit_code(READ_ONLY)?;
        let signals = ExitSignals::new()?;
        target::announce(cluster);
        Ok(Self {
            cluster,
            flags,
            runner: Runner::new(wait),
            kind,
            grant,
            history,
            files: None,
            original_policies: Vec::new(),
            signals,
        })
    }

    /// Prepares to roll back the deploy. The rollback has `timeout` to converge.
    pub fn into_rollback(self, timeout: Duration) -> Self {
        let flags = DeployFlags { yes: self.flags.rollback_on_failure, ..self.flags };
        let quiet = self.runner.options.quiet;
        let runner = Runner::new(WaitOptions { timeout, quiet, ..WaitOptions::default() });
        Self { flags, kind: DeployKind::Rollback, runner, files: None, ..self }
    }

    /// Restores the update policies of the Compose files after a successful canary rollout.
    async fn restore_policies(mut self, stack: &str) -> Result<u8> {
        let policies = std::mem::take(&mut self.original_policies);
        let request =
            StackRequest::RestorePolicies { stack: stack.into(), policies, is_promotion: false };
        print_notices(&["The canary rollout succeeded. Restoring the update policies.".into()]);
        self.runner = Runner::new(self.runner.options);
        let cluster = self.cluster;
        self.apply(async || plan_without_files(cluster, &request).await)
            .await
            .map(ApplyOutcome::code)
    }

    async fn remove_stack(&mut self, name: &str) -> Result<ApplyOutcome> {
        let (cluster, request) = (self.cluster, StackRequest::Removal(name.into()));
        let outcome = self.apply(async || plan_without_files(cluster, &request).await).await?;
        if outcome != ApplyOutcome::Converged {
            return Ok(outcome);
        }
        tokio::select! {
            biased;
            code = self.signals.next() => {
                print_notices(&["the stack was removed, but some tasks may still be stopping".into()]);
                Ok(ApplyOutcome::Interrupted(code))
            }
            result = wait_for_tasks(cluster, name) => result.map(|()| outcome),
        }
    }

    /// Creates a plan, confirms it, applies it and tracks it. If a concurrent change invalidates
    /// the plan, starts over with a new one, up to `MAX_PLANS` plans in total.
    pub async fn apply(
        &mut self,
        make_plan: impl AsyncFn() -> Result<StackPlan>,
    ) -> Result<ApplyOutcome> {
        for attempt in 0..MAX_PLANS {
            if attempt > 0 {
                print_notices(&["the remaining steps were not sent. New plan:".into()]);
            }
            let outcome = self.try_plan(make_plan()).await?;
            if outcome != ApplyOutcome::Outdated {
                return Ok(outcome);
            }
        }
        self.runner.report_steps();
        print_notices(&[format!(
            "giving up after {MAX_PLANS} plans, each of which conflicted with another update"
        )]);
        Ok(ApplyOutcome::Failed)
    }

    async fn try_plan(
        &mut self,
        make_plan: impl Future<Output = Result<StackPlan>>,
    ) -> Result<ApplyOutcome> {
        let is_first = self.runner.tracker.written_objects().is_empty();
        let refusal = self.kind.not_applied_message(is_first);
        let decision = tokio::select! {
            biased;
            code = self.signals.next() => {
                self.runner.report_steps();
                return Ok(ApplyOutcome::Interrupted(code));
            }
            decision = confirm_plan(make_plan, self.flags, &refusal, &self.grant) => decision,
        };
        let (steps, commands) = match decision.inspect_err(|_| self.runner.report_steps())? {
            PlanDecision::Approved(approved) => {
                let plan = approved.plan();
                self.original_policies.extend(plan.original_policies());
                let steps = (plan.steps(), plan.unconverged());
                let mut commands = vec![Command::Deploy(approved)];
                commands.extend(self.files.take().map(Command::StoreFiles));
                (steps, commands)
            }
            PlanDecision::NoChanges(plan) => {
                self.store_unchanged_specs(&plan);
                let unconverged = plan.unconverged();
                if is_first && unconverged.is_empty() || self.runner.options.detach {
                    return Ok(ApplyOutcome::NoChanges);
                }
                // Another update or an earlier deploy already made the changes. Still wait for the
                // services to converge.
                ((Vec::new(), unconverged), Vec::new())
            }
        };
        let config = session_config(self.cluster, Some(self.grant.clone()), self.history.clone());
        self.runner.run(config, steps, commands, &mut self.signals).await
    }

    /// Records the specs that already match the Compose files as deployed, although nothing is
    /// written to the cluster.
    fn store_unchanged_specs(&self, plan: &StackPlan) {
        let now = Timestamp::from(jiff::Timestamp::now());
        let deploy = StackDeploy { at: now, who: Some(whoami().into()) };
        let specs = plan.unchanged_services(&deploy);
        let (versions, swarm, undone) =
            (self.history.versions.clone(), plan.swarm.clone(), plan.undone.clone());
        let store_specs = move || {
            undone.map_or(Ok(()), |deploy| versions.undo_deploy(&swarm, &deploy))?;
            versions.add(&swarm, &specs, now)
        };
        if let Err(error) = DISK.run(store_specs, drop) {
            tracing::error!(%error, "cannot store service specs");
        }
    }
}
