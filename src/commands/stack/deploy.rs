//! `skep stack deploy` and `skep stack rm`: show a plan, confirm it, apply it and track the result.

use std::{
    io::{BufRead, IsTerminal, Write},
    time::Duration,
};

use anyhow::{Context, Result, anyhow, bail};
use rustix::termios::{QueueSelector, tcflush};
use tokio::sync::mpsc;

use super::{
    plan, plan_without_files,
    progress::{DeployOutcome, Progress, WaitOptions},
    removal::wait_for_tasks,
    request, rollback, stack_plan_text,
};
use crate::{
    action::plan::{ApprovedStack, ConfirmMode, Confirmation, OriginalPolicy, StackPlan},
    cli::{DeployArgs, StackFiles},
    cluster::{StackDeploy, Timestamp},
    commands::{
        error::{READ_ONLY, USAGE, WithExitCode},
        output::{print_error, print_notices, print_wrapped},
        target,
        tui::whoami,
        write_grant,
    },
    connect::{ClusterTarget, Connector},
    grant::{ClusterNo, WriteGrant},
    session::{Budget, Command, SessionConfig, SessionEvent, Sessions, StackRequest},
    state::{DISK, DeployedFiles, History},
    text::{clean, parse_ago},
    ui::ExitSignals,
};

/// How long to wait for the session's remaining events before exiting.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The maximum number of plans per deploy. Each conflict with a concurrent change needs a new plan.
const MAX_PLANS: usize = 4;

/// Command-line flags that answer prompts in advance.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct DeployFlags {
    /// Apply the plan without asking.
    pub yes: bool,
    /// Roll back without asking if the deploy fails.
    pub rollback_on_failure: bool,
    /// Compare secrets with their files even if nothing else has changed.
    pub check_secrets: bool,
}

/// Plans, confirms, applies and follows a deploy. Returns the exit code.
pub(super) async fn run(
    cluster: ClusterTarget,
    files: &StackFiles,
    options: &DeployArgs,
    canary_watch: Option<Duration>,
    history: History,
) -> Result<u8> {
    let waiting = wait_options(options, canary_watch).exit_code(USAGE)?;
    let flags = DeployFlags {
        yes: options.yes,
        rollback_on_failure: options.rollback_on_failure,
        check_secrets: options.check_secrets,
    };
    let request = request(files).await?;
    let versions = history.versions.clone();
    let mut deployer = Deployer::new(&cluster, DeployKind::Deploy, flags, (waiting, history))?;
    deployer.files = request.deployed_files(files.canary);
    let make_plan = async || plan(&cluster, &request, canary_watch, &versions).await;
    let result = deployer.apply(make_plan).await;
    let has_failed = matches!(result, Ok(DeployOutcome::Failed) | Err(_));
    if matches!(result, Ok(DeployOutcome::Converged)) && !deployer.original_policies.is_empty() {
        return deployer.restore_policies(&files.name).await;
    }
    if !has_failed || deployer.progress.written_objects().is_empty() {
        return result.map(DeployOutcome::code);
    }
    if let Err(error) = result {
        print_error(&error);
    }
    rollback::offer_rollback(deployer, &files.name).await
}

fn wait_options(options: &DeployArgs, canary_watch: Option<Duration>) -> Result<WaitOptions> {
    // clap's own conflicts would also reject `--detach=false`.
    let needs_waiting = [
        ("--rollback-on-failure", options.rollback_on_failure),
        ("--canary", canary_watch.is_some()),
    ];
    if let Some((flag, _)) = needs_waiting.iter().find(|(_, is_set)| *is_set && options.detach) {
        bail!("--detach can't be used with {flag}, which has to wait for the result");
    }
    let timeout = parse_ago(&options.timeout).with_context(|| {
        format!("Invalid --timeout {}. Examples: 90s, 15m, 2h", options.timeout)
    })?;
    Ok(WaitOptions {
        timeout,
        per_task: canary_watch.unwrap_or_default(),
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
    let waiting = WaitOptions { timeout: Duration::MAX, detach, ..WaitOptions::default() };
    let mut deployer = Deployer::new(&cluster, DeployKind::Removal, flags, (waiting, history))?;
    let mut exit_code = 0;
    for name in names {
        deployer.progress = Progress::new(waiting);
        match deployer.remove_stack(name).await {
            Ok(DeployOutcome::Interrupted(code)) => return Ok(code),
            Ok(outcome) => exit_code = exit_code.max(outcome.code()),
            Err(error) => exit_code = exit_code.max(print_error(&error)),
        }
    }
    Ok(exit_code)
}

/// The purpose of a plan.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DeployKind {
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
    pub progress: Progress,
    purpose: DeployKind,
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
        purpose: DeployKind,
        flags: DeployFlags,
        (waiting, history): (WaitOptions, History),
    ) -> Result<Self> {
        let grant = write_grant(ClusterNo(0), cluster.read_only, cluster.production);
        let grant = grant
            .context("read-only: changes are disabled. Use skep stack plan to preview a deploy.")
            .exit_code(READ_ONLY)?;
        let signals = ExitSignals::new()?;
        target::announce(cluster);
        let (progress, original_policies) = (Progress::new(waiting), Vec::new());
        Ok(Self {
            cluster,
            flags,
            progress,
            purpose,
            grant,
            history,
            files: None,
            original_policies,
            signals,
        })
    }

    /// Prepares to roll back the deploy. The rollback has `timeout` to converge.
    pub fn into_rollback(self, timeout: Duration) -> Self {
        let flags = DeployFlags { yes: self.flags.rollback_on_failure, ..self.flags };
        let quiet = self.progress.wait_options().quiet;
        let progress = Progress::new(WaitOptions { timeout, quiet, ..WaitOptions::default() });
        Self { flags, purpose: DeployKind::Rollback, progress, files: None, ..self }
    }

    /// Restores the update policies of the Compose files after a successful canary rollout.
    async fn restore_policies(mut self, stack: &str) -> Result<u8> {
        let policies = std::mem::take(&mut self.original_policies);
        let request =
            StackRequest::RestorePolicies { stack: stack.into(), policies, is_promotion: false };
        print_notices(&["The canary rollout succeeded. Restoring the update policies.".into()]);
        self.progress = Progress::new(self.progress.wait_options());
        let cluster = self.cluster;
        self.apply(async || plan_without_files(cluster, &request).await)
            .await
            .map(DeployOutcome::code)
    }

    async fn remove_stack(&mut self, name: &str) -> Result<DeployOutcome> {
        let (cluster, request) = (self.cluster, StackRequest::Removal(name.into()));
        let outcome = self.apply(async || plan_without_files(cluster, &request).await).await?;
        if outcome != DeployOutcome::Converged {
            return Ok(outcome);
        }
        tokio::select! {
            biased;
            code = self.signals.next() => {
                print_notices(&["the stack was removed, but some tasks may still be stopping".into()]);
                Ok(DeployOutcome::Interrupted(code))
            }
            result = wait_for_tasks(cluster, name) => result.map(|()| outcome),
        }
    }

    /// Creates a plan, confirms it, applies it and tracks it. If a concurrent change invalidates
    /// the plan, starts over with a new one, up to `MAX_PLANS` plans in total.
    pub async fn apply(
        &mut self,
        make_plan: impl AsyncFn() -> Result<StackPlan>,
    ) -> Result<DeployOutcome> {
        for _ in 1..MAX_PLANS {
            let outcome = self.try_plan(make_plan()).await?;
            if outcome != DeployOutcome::Outdated {
                return Ok(outcome);
            }
            print_notices(&["the remaining steps were not sent. New plan:".into()]);
        }
        let outcome = self.try_plan(make_plan()).await?;
        if outcome != DeployOutcome::Outdated {
            return Ok(outcome);
        }
        self.progress.report_steps();
        print_notices(&[format!(
            "giving up after {MAX_PLANS} plans, each of which conflicted with another update"
        )]);
        Ok(DeployOutcome::Failed)
    }

    async fn try_plan(
        &mut self,
        make_plan: impl Future<Output = Result<StackPlan>>,
    ) -> Result<DeployOutcome> {
        let is_first = self.progress.written_objects().is_empty();
        let nothing = self.purpose.not_applied_message(is_first);
        let decision = tokio::select! {
            biased;
            code = self.signals.next() => Err(code),
            decision = confirm_plan(make_plan, self.flags, &nothing, &self.grant) => Ok(decision),
        };
        let approved = match decision {
            Ok(Ok(PlanDecision::Approved(approved))) => *approved,
            Ok(Ok(PlanDecision::NoChanges(plan))) => {
                self.store_unchanged_specs(&plan);
                let unconverged = plan.unconverged();
                if is_first && unconverged.is_empty() || self.progress.wait_options().detach {
                    return Ok(DeployOutcome::NoChanges);
                }
                // Another update or an earlier deploy already made the changes. Still wait for the
                // services to converge.
                self.progress.start_plan(Vec::new(), unconverged);
                return self.drive(None).await;
            }
            Ok(Err(error)) => {
                self.progress.report_steps();
                return Err(error);
            }
            Err(code) => {
                self.progress.report_steps();
                return Ok(DeployOutcome::Interrupted(code));
            }
        };
        let plan = approved.plan();
        self.original_policies.extend(plan.original_policies());
        self.progress.start_plan(plan.steps(), plan.unconverged());
        self.drive(Some(approved)).await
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

    async fn drive(&mut self, approved: Option<ApprovedStack>) -> Result<DeployOutcome> {
        let mut sessions = Sessions::start(vec![self.session()], Vec::new());
        let mut approved = approved.map(Box::new);
        let progress = &mut self.progress;
        loop {
            tokio::select! {
                biased;
                code = self.signals.next() => {
                    // Dropping the session stops further writes. Report those already sent.
                    let events = std::mem::replace(&mut sessions.events, mpsc::channel(1).1);
                    drop(sessions);
                    if approved.is_none() {
                        drain_outcomes(events, progress).await?;
                    }
                    progress.report_steps();
                    return Ok(DeployOutcome::Interrupted(code));
                }
                events = sessions.events.recv() => match events {
                    Some(events) => progress.handle_event(events)?,
                    None => bail!("the session ended unexpectedly"),
                },
                () = tokio::time::sleep(progress.poll_interval()) => {
                    progress.poll();
                    if progress.needs_fast_polling() {
                        sessions.send(ClusterNo(0), Command::UserActive);
                    }
                }
            }
            if progress.has_connected()
                && let Some(approved) = approved.take()
            {
                progress.sent_at();
                sessions.send(ClusterNo(0), Command::Deploy(approved));
                if let Some(files) = self.files.take() {
                    sessions.send(ClusterNo(0), Command::StoreFiles(files));
                }
            }
            if let Some(watched) = progress.take_watch_list() {
                sessions.send(ClusterNo(0), Command::Watch(watched));
            }
            if let Some(outcome) = progress.check_finished() {
                if outcome == DeployOutcome::Detached {
                    finish(sessions).await;
                }
                return Ok(outcome);
            }
        }
    }

    fn session(&self) -> SessionConfig {
        SessionConfig {
            managers: self.cluster.endpoints.iter().cloned().map(Connector::new).collect(),
            allow_multiple_swarms: false,
            grant: Some(self.grant.clone()),
            shell: None,
            history: self.history.clone(),
            user: whoami(),
            budget: Budget::default(),
            nodes: self.cluster.nodes.clone(),
        }
    }
}

/// Stops the session and waits for its tasks, which record the deploy in the history after the last
/// write.
async fn finish(mut sessions: Sessions) {
    let mut events = std::mem::replace(&mut sessions.events, mpsc::channel(1).1);
    drop(sessions);
    let _ =
        tokio::time::timeout(SHUTDOWN_TIMEOUT, async { while events.recv().await.is_some() {} })
            .await;
}

/// Waits up to `LAST_WORDS` for the outcomes of the steps that were already sent.
async fn drain_outcomes(
    mut events: mpsc::Receiver<SessionEvent>,
    progress: &mut Progress,
) -> Result<()> {
    let deadline = tokio::time::Instant::now() + SHUTDOWN_TIMEOUT;
    while !progress.all_steps_finished()
        && let Ok(Some(event)) = tokio::time::timeout_at(deadline, events.recv()).await
    {
        progress.handle_event(event)?;
    }
    Ok(())
}

/// The result of showing a plan to the user.
enum PlanDecision {
    Approved(Box<ApprovedStack>),
    /// There is nothing to write.
    NoChanges(Box<StackPlan>),
}

/// Waits for the plan, prints it, and asks for confirmation if it has any steps.
async fn confirm_plan(
    make_plan: impl Future<Output = Result<StackPlan>>,
    flags: DeployFlags,
    nothing: &str,
    grant: &WriteGrant,
) -> Result<PlanDecision> {
    let mut plan = make_plan.await?;
    if flags.check_secrets {
        plan.check_secrets();
    }
    if grant.requires_typed_confirmation() {
        plan.require_typed_confirmation();
    }
    // Don't apply a plan that could not be printed, because the user has not seen it.
    print_wrapped(&stack_plan_text(&plan)).with_context(|| nothing.to_owned())?;
    if !plan.blockers.is_empty() {
        let blockers: Vec<String> = plan.blockers.iter().map(ToString::to_string).collect();
        bail!("{nothing}: {}", blockers.join("; "));
    }
    if plan.steps().is_empty() {
        return Ok(PlanDecision::NoChanges(Box::new(plan)));
    }
    let answer = match (&plan.confirm, flags.yes) {
        (ConfirmMode::Yes, true) => Confirmation::Yes,
        (ConfirmMode::Type(expected), true) => Confirmation::Typed(expected.clone()),
        (_, false) if !std::io::stdin().is_terminal() => {
            bail!("{nothing}: stdin is not a terminal. Use --yes to skip the confirmation.");
        }
        (confirm, false) => prompt_for_confirmation(confirm.clone()).await?,
    };
    let approved = plan
        .approve(grant, &answer)
        .map_err(|_| anyhow!("{nothing}: the plan was not confirmed"))?;
    Ok(PlanDecision::Approved(Box::new(approved)))
}

/// Prompts for confirmation on the terminal.
async fn prompt_for_confirmation(confirm: ConfirmMode) -> Result<Confirmation> {
    let prompt = match &confirm {
        ConfirmMode::Yes => "Apply this plan? [y/N] ".to_owned(),
        ConfirmMode::Type(expected) => format!("type \"{}\" to confirm: ", clean(expected)),
    };
    let reader = tokio::task::spawn_blocking(move || {
        // Discard type-ahead so that it cannot answer the prompt.
        let _ = tcflush(std::io::stdin(), QueueSelector::IFlush);
        let mut out = std::io::stderr();
        write!(out, "\n{prompt}").and_then(|()| out.flush())?;
        let mut line = String::new();
        std::io::stdin().lock().read_line(&mut line).map(|_| line)
    });
    let line = reader.await?.context("can't read the confirmation")?;
    Ok(confirm.parse_answer(&line))
}
