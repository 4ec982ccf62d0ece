//! The command line's front end for an [`Operation`]: it prints the plan, prompts for its
//! confirmation and prints the progress of its writes. The session does the rest.

mod blame;
mod confirm;
mod downloads;
mod failures;
mod follow;
mod json;
mod progress;
mod text;
mod verify;
mod verify_report;

use std::{sync::Arc, time::Duration};

use anyhow::{Context, Error, Result, anyhow};
use skep_action::{
    follow::{Downtime, PlanTracker},
    plan::{Change, FlagError, PlanOutline, StackPlan, Target, maintenance::MaintenanceError},
};
use skep_cluster::{
    Store, TaskScope,
    grant::{Grant, WriteGrant},
    spec::Disclosure,
};
use skep_config::FailOn;
use skep_engine::connect::ClusterTarget;
use skep_session::{
    Command, DOWNLOAD_TIMEOUT, Needs,
    direct::{DirectSession, ReadOptions, WaitOptions, WriteSettings},
    lifecycle::{
        Attendance, ChangeRequest, Operation, OperationError, Proposal, Read, Request, Runner,
        Scope, State,
    },
    terminal::ExitSignals,
};
use skep_triage::release::Verification;

pub use self::text::{plan_text, print_plan};
pub(crate) use self::{
    confirm::{PlanOutput, Reviewer},
    downloads::{NO_PRE_PULL, PRE_PULL_HINT, serve},
    follow::report_unfinished,
};
use self::{failures::FailedTask, progress::ProgressLog};
use crate::{
    CommandContext,
    shared::{
        args::{ApplyArgs, ConfirmArgs, parse_timeout},
        disclosure,
        error::{FAILED, READ_ONLY, USAGE, WithExitCode},
        grants::command_grant,
        output::print_notices,
        read_swarms::now,
        target,
        user::whoami,
    },
};

/// The start of the error message for a plan that is not applied.
pub(crate) const NOT_APPLIED: &str = "nothing was applied";

/// How to get past a config whose content has changed.
const ROTATE_HINT: &str = "Use --rotate to create a new version, or rename it.";
/// How long a rollback after a failure has to converge, regardless of `--timeout`.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The result of applying a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApplyOutcome {
    /// There was nothing to write.
    NoChanges,
    /// All writes succeeded and all services converged.
    Converged,
    /// All writes succeeded, and `--detach` skips the wait.
    Detached,
    /// A concurrent change invalidated the plan. The remaining steps were not sent.
    Outdated,
    /// A write failed, or a service did not converge or failed its verification.
    Failed,
    /// All services converged, but `--verify` could not determine whether they work.
    Unverified,
    /// There is no fresh state to judge by, so nothing more may be written.
    Unknown,
}

impl ApplyOutcome {
    pub fn code(self) -> u8 {
        match self {
            Self::NoChanges | Self::Converged | Self::Detached => 0,
            Self::Outdated | Self::Failed | Self::Unverified | Self::Unknown => FAILED,
        }
    }
}

/// How a command applies its plans.
pub(crate) struct ApplyOptions {
    pub confirm: ConfirmArgs,
    pub wait: WaitOptions,
    /// Print only the result of each service.
    pub is_quiet: bool,
}

impl ApplyArgs {
    pub(crate) fn parse(&self) -> Result<ApplyOptions> {
        let wait =
            WaitOptions { timeout: Some(parse_timeout(&self.timeout)?), ..WaitOptions::default() };
        Ok(ApplyOptions { confirm: self.confirm, wait, is_quiet: false })
    }
}

/// Runs the operations of one command, over one session.
pub(crate) struct PlanApplier<'cx> {
    cx: &'cx CommandContext<'cx>,
    pub session: DirectSession,
    reads: ReadOptions,
    /// The operation that ran last, as it was when it sent its last writes.
    pub operation: Option<Operation>,
    /// Tracks the writes of that operation.
    pub runner: Runner,
    pub wait: WaitOptions,
    log: ProgressLog,
    /// Catches Ctrl-C from the moment that the applier is created, so long waits must select on it.
    pub signals: ExitSignals,
    /// The permission to write, or `None` in a dry run.
    grant: Option<WriteGrant>,
    pub reviewer: Reviewer,
    /// The participle in `nothing was applied`.
    pub verb: &'static str,
    /// Set by `--verify`, until [`Self::verify`] has run.
    verification: Option<Verification>,
    /// True once an operation has started, so that the next one must read the cluster again.
    has_run: bool,
    /// True if the last operation has converged, and has not failed its verification.
    has_converged: bool,
    /// After a failure, the latest failed or starting task of each unconverged service.
    failed_tasks: Vec<FailedTask>,
    /// Whether the nodes download images before the first write.
    pre_pull: bool,
    /// The downtimes that all operations so far have caused.
    downtimes: Vec<(Arc<str>, Downtime)>,
}

impl<'cx> PlanApplier<'cx> {
    /// Announces the target cluster, connects to it, and loads `needs`.
    ///
    /// # Errors
    /// Fails with [`USAGE`] unless exactly one cluster is selected, and with [`READ_ONLY`] if that
    /// cluster is read-only and this is not a dry run.
    pub async fn open(
        cx: &'cx CommandContext<'cx>,
        options: ApplyOptions,
        needs: Needs,
    ) -> Result<Self> {
        let ApplyOptions { confirm, wait, is_quiet } = options;
        let cluster = cx.cluster()?;
        let grant = grant_for(cluster, confirm)?;
        let mut signals = ExitSignals::new()?;
        let session = signals.or_exit(cx.open_for_plan(needs)).await??;

        let mut applier = Self {
            cx,
            session,
            reads: ReadOptions {
                timeout: wait.max_outage(),
                is_persistent: false,
                download_timeout: wait.timeout.unwrap_or(DOWNLOAD_TIMEOUT),
            },
            operation: None,
            runner: Runner::default(),
            wait,
            log: ProgressLog::new(is_quiet),
            signals,
            grant,
            reviewer: Reviewer::new(cluster, confirm),
            verb: "applied",
            verification: None,
            has_run: false,
            has_converged: false,
            failed_tasks: Vec::new(),
            pre_pull: cx.pre_pull && !wait.detach,
            downtimes: Vec::new(),
        };
        applier.allow_writes();
        Ok(applier)
    }

    fn allow_writes(&mut self) {
        if let Some(grant) = self.grant.clone() {
            let history = self.cx.history.clone();
            self.session.allow_writes(WriteSettings { grant, history, user: whoami() });
        }
    }

    pub fn is_dry_run(&self) -> bool {
        self.grant.is_none()
    }

    /// Returns the stack's plan of the last operation, unless it was only shown.
    pub fn applied_plan(&self) -> Option<&StackPlan> {
        match self.operation.as_ref().and_then(Operation::proposal) {
            Some(Proposal::Stack(plan)) if !self.is_dry_run() => Some(plan),
            _ => None,
        }
    }

    /// Returns the tracker of the last operation, if that has started to write a stack's plan.
    pub fn plan_tracker(&self) -> Option<&PlanTracker> {
        self.runner.stacks.first().map(|stack| &stack.follow)
    }

    /// Returns true if the last operation has written an object, or may have.
    pub fn has_written(&self) -> bool {
        match self.plan_tracker() {
            Some(plan) => !plan.written_objects().is_empty(),
            None => self.log.has_writes(),
        }
    }

    /// Applies `change` to the objects that `find_targets` selects.
    pub async fn apply_change(
        &mut self,
        find_targets: impl FnOnce(&Store) -> Result<Vec<Target>>,
        change: Change,
    ) -> Result<ApplyOutcome> {
        self.run(
            |store| Ok(ChangeRequest::new(Scope::Targets(find_targets(store)?), change).into()),
        )
        .await
    }

    /// Runs the operation that `make_request` derives from the specs in the cluster, to its end.
    pub async fn run(
        &mut self,
        make_request: impl FnOnce(&Store) -> Result<Request>,
    ) -> Result<ApplyOutcome> {
        self.runner = Runner::default();
        self.log = self.log.for_next_operation();
        self.has_converged = false;
        self.failed_tasks.clear();
        if std::mem::replace(&mut self.has_run, true) {
            self.read_cluster_again().await?;
        }

        let request = make_request(self.session.store())?;
        let attendance =
            if self.reviewer.yes { Attendance::Unattended } else { Attendance::Attended };
        let mut operation =
            self.signals.or_exit(self.session.new_operation(&request, attendance)).await??;
        operation.set_pre_pull(self.pre_pull);
        let result = Box::pin(self.drive(&mut operation)).await;
        self.stop_writing().await;
        self.downtimes.extend(self.runner.downtimes());
        self.allow_writes();

        // A script must not take a partial change for a success.
        let refused = operation.outcomes().iter().filter(|o| !o.is_attempted && o.is_failure());
        let refused = Vec::from_iter(refused.map(|outcome| format!("not applied: {outcome}")));
        print_notices(&refused);
        let is_partial = !refused.is_empty();

        self.operation = Some(operation);
        match result? {
            outcome if is_partial && outcome.code() == 0 => Ok(ApplyOutcome::Failed),
            outcome => Ok(outcome),
        }
    }

    async fn read_cluster_again(&mut self) -> Result<()> {
        let refresh = async |session: &mut DirectSession| {
            session.refresh(|_| TaskScope::default()).await.map_err(|error| error.to_string())
        };
        let refreshed = self.session.persist(self.reads.timeout, refresh);
        self.signals.or_exit(refreshed).await?.map_err(Error::msg)
    }

    /// Does what each state of `operation` asks for, until the operation has ended.
    async fn drive(&mut self, operation: &mut Operation) -> Result<ApplyOutcome> {
        loop {
            let more = if self.has_written() { "more " } else { "" };
            self.reviewer.refusal = format!("nothing {more}was {}", self.verb);
            print_notices(&operation.take_notices());

            let outcome = match operation.state().clone() {
                State::Reading(_) => {
                    let print = |line: &str| self.log.print_progress(line);
                    let served = serve(&mut self.session, operation, &self.reads, print);
                    let served = self.signals.or_exit(served).await;
                    served.inspect_err(|_| self.report_interruption(operation))?;
                    None
                }
                State::Reviewing => {
                    let reviewed = self.review(operation).await;
                    let is_confirmed = reviewed.inspect_err(|_| self.report_steps())?;
                    if is_confirmed { None } else { self.finish_without_writes(operation).await? }
                }
                State::Approved => self.write(operation).await?,
                State::Writing | State::Finished => {
                    let unneeded =
                        operation.outcomes().iter().filter(|o| !o.is_attempted && !o.is_failure());
                    print_notices(&Vec::from_iter(unneeded.map(ToString::to_string)));
                    self.finish_without_writes(operation).await?
                }
                State::Failed(error) => return self.report_failure(error),
            };
            if let Some(outcome) = outcome {
                return Ok(outcome);
            }
        }
    }

    /// Prints the plan and has it confirmed. Returns false if it has nothing to write, or if this is
    /// a dry run.
    async fn review(&mut self, operation: &mut Operation) -> Result<bool> {
        if let Some(Proposal::Stack(plan)) = operation.proposal()
            && plan.waits_for_dependencies()
            && self.wait.detach
        {
            let reason = "--detach can't be used, because this deploy has to wait for depends_on";
            return Err(anyhow!(reason)).exit_code(USAGE);
        }
        let outline = self.session.evaluate(|store| printable_outline(operation, store));
        let Some(mut outline) = self.signals.or_exit(outline).await?? else { return Ok(false) };
        if self.wait.detach {
            outline.losses.append(&mut outline.losses_if_detached);
        }
        if let Some(revision) = operation.revision() {
            print_notices(&[format!("{revision} New plan:")]);
        }

        let confirm = |grant: &WriteGrant, answer: &_| operation.confirm(grant, answer);
        let review = self.reviewer.review(&outline, self.grant.as_ref(), confirm);
        if self.signals.or_exit(review).await??.is_none() {
            return Ok(false);
        }

        // This takes a while, so it comes before the plan is checked again.
        if let Some(verification) = &mut self.verification {
            let steps = operation.proposal().map(Proposal::steps).unwrap_or_default();
            let baselines = self.session.read_baselines(verification, &steps);
            self.signals.or_exit(baselines).await?.context(self.reviewer.refusal.clone())?;
        }
        Ok(true)
    }

    /// Ends an operation whose last plan writes nothing. Its services may still have to converge.
    async fn finish_without_writes(
        &mut self,
        operation: &mut Operation,
    ) -> Result<Option<ApplyOutcome>> {
        if self.is_dry_run() {
            return Ok(Some(ApplyOutcome::NoChanges));
        }
        let records = operation.proposal().map(|plan| plan.unchanged_records(&whoami(), now()));
        records.into_iter().flatten().for_each(|record| self.session.send(Command::Store(record)));

        if self.wait.detach && !operation.has_written() {
            return Ok(Some(ApplyOutcome::NoChanges));
        }
        self.write(operation).await
    }

    /// Prints which steps were applied and which were not, after an operation stops early.
    fn report_steps(&self) {
        self.log.print_summary(&self.runner);
    }

    fn report_interruption(&self, operation: &Operation) {
        self.report_steps();
        if matches!(operation.state(), State::Reading(Read::Downloads(_))) {
            print_notices(&["interrupted during the download, so this plan was not sent".into()]);
        } else if operation.proposal().is_some() {
            print_notices(&["interrupted while connecting, so this plan was not sent".into()]);
        }
    }

    /// Turns the reason why an operation writes nothing more into the command's result.
    fn report_failure(&self, error: OperationError) -> Result<ApplyOutcome> {
        self.report_steps();
        let code = match &error {
            OperationError::Maintenance(MaintenanceError::AlreadyDrained(_)) => {
                print_notices(&[error.to_string()]);
                return Ok(ApplyOutcome::NoChanges);
            }
            OperationError::TooManyPlans => {
                print_notices(&[error.to_string()]);
                return Ok(ApplyOutcome::Failed);
            }
            OperationError::Unreadable(_) if self.has_written() => {
                print_notices(&[format!(
                    "{error}. The result is unknown, so nothing more is written."
                )]);
                return Ok(ApplyOutcome::Unknown);
            }
            OperationError::Unreadable(_) | OperationError::NoSuchStack(_) => {
                return Err(error.into());
            }
            OperationError::Download(_) => {
                self.print_result(FAILED)?;
                let error = anyhow!("{error}. {PRE_PULL_HINT}");
                return Err(error.context(self.reviewer.refusal.clone())).exit_code(FAILED);
            }
            OperationError::Flags(
                FlagError::Refused(_)
                | FlagError::Malformed(_)
                | FlagError::NotReplicatedJob
                | FlagError::OtherValue { .. }
                | FlagError::NotRemoved(_),
            ) => FAILED,
            OperationError::Flags(_) => USAGE,
            _ => FAILED,
        };
        Err(Error::from(error).context(self.reviewer.refusal.clone())).exit_code(code)
    }

    /// Prepares to roll back the last plan. The rollback is confirmed in advance if `yes` is set.
    pub fn prepare_rollback(&mut self, yes: bool) {
        self.wait = WaitOptions { timeout: Some(ROLLBACK_TIMEOUT), ..WaitOptions::default() };
        self.verification = None;
        self.pre_pull = false;
        // Neither a failed read nor a warning must leave a failed change in place.
        self.reads.timeout = ROLLBACK_TIMEOUT;
        self.reads.is_persistent = true;
        self.reviewer.yes = yes;
        self.reviewer.fail_on = FailOn::Never;
    }
}

/// Returns the outline of the operation's plan, with the values that standard output may show.
pub(crate) fn printable_outline(operation: &Operation, store: &Store) -> Option<PlanOutline> {
    disclosure::hide_from_output(store.hidden_values());
    disclosure::hide_from_output(&operation.hidden_values());
    let outline = match disclosure::for_stream(&std::io::stdout()) {
        Disclosure::AsOnScreen => operation.outline(store, ROTATE_HINT),
        Disclosure::HarmlessOnly => operation.outline_for_storage(store, ROTATE_HINT),
    };
    Some(operation.with_download_notes(outline?, store, NO_PRE_PULL))
}

/// Returns the grant for a command, and announces the cluster. A dry run gets no grant.
///
/// # Errors
/// Fails with [`READ_ONLY`] if the cluster is read-only and this is not a dry run.
pub(crate) fn grant_for<K>(cluster: &ClusterTarget, args: ConfirmArgs) -> Result<Option<Grant<K>>> {
    if args.dry_run {
        return Ok(None);
    }
    let grant = command_grant(cluster)
        .context("read-only: changes are disabled. Use --dry-run to preview the change.")
        .exit_code(READ_ONLY)?;
    target::announce(cluster);
    Ok(Some(grant))
}
