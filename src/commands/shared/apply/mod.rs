//! The command line's front end for an [`Operation`]: it selects one cluster, performs the reads,
//! prints the plan, prompts for its confirmation, sends the writes and prints their progress.

mod blame;
mod confirm;
mod failures;
pub(crate) mod maintenance;
mod progress;
mod reader;
mod runner;
mod session;
mod text;
mod verify;
mod verify_report;

use anyhow::{Context, Error, Result, anyhow};
use skep_action::plan::{Change, FlagError, PlanOutline, Target, maintenance::MaintenanceError};
use skep_base::text::parse_ago;
use skep_cluster::{
    NodeId, Service, Store,
    grant::{ClusterNo, Grant, WriteGrant},
    spec::Disclosure,
};
use skep_config::FailOn;
use skep_engine::connect::{ClusterSelection, ClusterTarget, Connector, CredentialStore};
use skep_session::{
    Budget, SessionConfig,
    access::{NodeEngines, nodes::sockets::read_sockets},
    lifecycle::{
        Approval, Attendance, ChangeRequest, Operation, OperationError, Proposal, Request, Scope,
        State, TargetOutcome, Writes,
    },
    terminal::ExitSignals,
};
use skep_state::{DISK, History};

use self::failures::print_failures;
pub use self::text::{plan_text, print_plan};
pub(crate) use self::{
    confirm::{PlanOutput, Reviewer},
    reader::{Reader, Sources, load, look_up},
    runner::{ApplyOutcome, Runner, WaitOptions},
    verify::Verifier,
};
use crate::{
    cli::{ApplyArgs, ConfirmArgs},
    shared::{
        disclosure,
        error::{FAILED, READ_ONLY, USAGE, WithExitCode},
        grants::command_grant,
        output::print_notices,
        read_swarms::{LoadedCluster, first_manager, now, single_cluster},
        target,
        user::whoami,
    },
};

/// The start of the error message for a plan that is not applied.
pub(crate) const NOT_APPLIED: &str = "nothing was applied";

/// How to get past a config whose content has changed.
const ROTATE_HINT: &str = "Use --rotate to create a new version, or rename it.";

/// Runs the operations of one command.
pub(crate) struct PlanApplier {
    pub cluster: ClusterTarget,
    pub sources: Sources,
    /// The operation that ran last, once its request was made.
    pub operation: Option<Operation>,
    /// Tracks the writes of that operation.
    pub runner: Runner,
    /// Catches Ctrl-C from the moment that the applier is created, so long waits must select on it.
    pub signals: ExitSignals,
    /// The permission to write, or `None` in a dry run.
    grant: Option<WriteGrant>,
    pub history: History,
    pub reviewer: Reviewer,
    /// The participle in `nothing was applied`.
    pub verb: &'static str,
    /// Set by `--verify`, until [`Self::verify`] has run.
    pub verifier: Option<Verifier>,
}

impl PlanApplier {
    /// Prepares the subcommand named `command` to write, and announces the target cluster.
    ///
    /// # Errors
    /// Fails with [`USAGE`] unless exactly one cluster is selected, and with [`READ_ONLY`] if that
    /// cluster is read-only and this is not a dry run.
    pub fn new(
        choice: ClusterSelection,
        command: &str,
        history: History,
        args: &ApplyArgs,
    ) -> Result<Self> {
        print_notices(&choice.notices);
        Self::for_cluster(single_cluster(choice.clusters, command)?, history, args)
    }

    /// Like [`Self::new`], for a cluster that is already selected.
    pub fn for_cluster(cluster: ClusterTarget, history: History, args: &ApplyArgs) -> Result<Self> {
        let timeout = parse_ago(&args.timeout)
            .with_context(|| format!("Invalid --timeout {}. Examples: 90s, 15m, 2h", args.timeout))
            .exit_code(USAGE)?;
        let wait = WaitOptions { timeout, ..WaitOptions::default() };
        Self::with_wait(cluster, history, args.confirm, wait)
    }

    /// Like [`Self::for_cluster`], for a command that has its own options for waiting.
    pub fn with_wait(
        cluster: ClusterTarget,
        history: History,
        args: ConfirmArgs,
        wait: WaitOptions,
    ) -> Result<Self> {
        let grant = grant_for(&cluster, args)?;
        let reviewer = Reviewer::new(&cluster, args);
        let runner = Runner::new(wait);
        let signals = ExitSignals::new()?;
        Ok(Self {
            sources: Sources::new(&cluster, &history.versions),
            cluster,
            operation: None,
            runner,
            signals,
            grant,
            history,
            reviewer,
            verb: "applied",
            verifier: None,
        })
    }

    pub fn is_dry_run(&self) -> bool {
        self.grant.is_none()
    }

    /// Applies `change` to the objects that `find_targets` selects.
    pub async fn apply_change(
        &mut self,
        find_targets: impl FnOnce(&Store) -> Result<Vec<Target>>,
        change: Change,
    ) -> Result<ApplyOutcome> {
        self.run(|loaded| {
            let scope = Scope::Targets(find_targets(&loaded.store)?);
            Ok(ChangeRequest::new(scope, change).into())
        })
        .await
    }

    /// Runs the operation that `make_request` derives from the state of the cluster, to its end.
    pub async fn run(
        &mut self,
        make_request: impl FnOnce(&LoadedCluster) -> Result<Request>,
    ) -> Result<ApplyOutcome> {
        self.runner = Runner::new(self.runner.options);
        let reader = self.signals.or_exit(Reader::connect(self.sources.clone())).await??;
        let request = make_request(&reader.loaded)?;
        self.run_request(request, reader).await
    }

    async fn run_request(&mut self, request: Request, mut reader: Reader) -> Result<ApplyOutcome> {
        let attendance =
            if self.reviewer.yes { Attendance::Unattended } else { Attendance::Attended };
        let store = &reader.loaded.store;
        let mut operation = Operation::new(ClusterNo(0), request, attendance, store.into());
        let result = self.drive(&mut operation, &mut reader).await;

        // A script must not take a partial change for a success.
        let failures = Vec::from_iter(operation.outcomes().iter().filter(|o| o.is_failure()));
        let describe = |outcome: &&TargetOutcome| format!("not applied: {outcome}");
        print_notices(&Vec::from_iter(failures.iter().filter(|o| !o.is_attempted).map(describe)));
        let is_partial = !failures.is_empty();

        self.operation = Some(operation);
        result.map(
            |outcome| {
                if is_partial && outcome.code() == 0 { ApplyOutcome::Failed } else { outcome }
            },
        )
    }

    /// Does what each state of `operation` asks for, until the operation has ended.
    async fn drive(
        &mut self,
        operation: &mut Operation,
        reader: &mut Reader,
    ) -> Result<ApplyOutcome> {
        loop {
            let more = if self.runner.tracker.written_objects().is_empty() { "" } else { "more " };
            self.reviewer.refusal = format!("nothing {more}was {}", self.verb);
            print_notices(&operation.take_notices());

            match operation.state().clone() {
                State::Reading(_) => {
                    let served = self.signals.or_exit(reader.serve(operation)).await;
                    served.inspect_err(|_| self.report_interruption(operation))?;
                }
                State::Reviewing => {
                    let reviewed = self.review(operation, &reader.loaded.store).await;
                    let is_confirmed = reviewed.inspect_err(|_| self.runner.report_steps())?;
                    if !is_confirmed {
                        return self.finish_without_writes(operation, &reader.loaded.store).await;
                    }
                }
                State::Approved => {
                    let outcome = self.write(operation, &reader.loaded.store).await?;
                    if matches!(operation.state(), State::Writing | State::Finished) {
                        self.report_outdated_plan(outcome);
                        return Ok(outcome);
                    }
                }
                State::Writing | State::Finished => {
                    let unneeded =
                        operation.outcomes().iter().filter(|o| !o.is_attempted && !o.is_failure());
                    print_notices(&Vec::from_iter(unneeded.map(ToString::to_string)));
                    return self.finish_without_writes(operation, &reader.loaded.store).await;
                }
                State::Failed(error) => return self.report_failure(error),
            }
        }
    }

    /// Prints the plan and has it confirmed. Returns false if it has nothing to write, or if this is
    /// a dry run.
    async fn review(&mut self, operation: &mut Operation, store: &Store) -> Result<bool> {
        if let Some(Proposal::Stack(plan)) = operation.proposal()
            && plan.waits_for_dependencies()
            && self.runner.options.detach
        {
            let reason = "--detach can't be used, because this deploy has to wait for depends_on";
            return Err(anyhow!(reason)).exit_code(USAGE);
        }
        let Some(outline) = printable_outline(operation, store) else { return Ok(false) };
        if let Some(revision) = operation.revision() {
            print_notices(&[format!("{revision} New plan:")]);
        }

        let confirm = |grant: &WriteGrant, answer: &_| operation.confirm(grant, answer);
        let review = self.reviewer.review(&outline, self.grant.as_ref(), confirm);
        if self.signals.or_exit(review).await??.is_none() {
            return Ok(false);
        }

        // This takes a while, so it comes before the plan is checked again.
        let steps = operation.proposal().map(Proposal::steps).unwrap_or_default();
        let config = self.session_config();
        if let Some(verifier) = &mut self.verifier {
            self.signals.or_exit(verifier.read_baselines(config, &steps)).await??;
        }
        Ok(true)
    }

    /// Sends the approved plan, and follows it until it has converged or stopped.
    async fn write(&mut self, operation: &mut Operation, store: &Store) -> Result<ApplyOutcome> {
        match operation.take_writes(store) {
            Some(Writes { approval: Some(Approval::Maintenance(approved)), .. }) => {
                self.follow_maintenance(approved).await
            }
            Some(writes) => {
                let config = self.session_config();
                self.runner.run(config, writes, operation, &mut self.signals).await
            }
            None => Ok(ApplyOutcome::NoChanges),
        }
    }

    /// Ends an operation whose last plan writes nothing. Its services may still have to converge.
    async fn finish_without_writes(
        &mut self,
        operation: &mut Operation,
        store: &Store,
    ) -> Result<ApplyOutcome> {
        if self.is_dry_run() {
            return Ok(ApplyOutcome::NoChanges);
        }
        self.record_unchanged_deploy(operation, store);

        let has_written = operation.has_written();
        let is_unfinished = |writes: &Writes| has_written || !writes.awaited.is_empty();
        match operation.take_writes(store).filter(is_unfinished) {
            Some(writes) if !self.runner.options.detach => {
                let config = self.session_config();
                self.runner.run(config, writes, operation, &mut self.signals).await
            }
            _ => Ok(ApplyOutcome::NoChanges),
        }
    }

    fn record_unchanged_deploy(&self, operation: &Operation, store: &Store) {
        let Some(proposal) = operation.proposal() else { return };
        let records = proposal.unchanged_records(&whoami(), now());
        if records.is_empty() {
            return;
        }

        let history = self.history.clone();
        let swarm = store.info().id.clone();
        let store_all = move || records.iter().try_for_each(|r| r.store(&history, &swarm, now()));
        if let Err(error) = DISK.run(store_all, drop) {
            tracing::error!(%error, "cannot store service specs");
        }
    }

    fn report_interruption(&self, operation: &Operation) {
        self.runner.report_steps();
        if operation.proposal().is_some() {
            print_notices(&["interrupted while connecting, so this plan was not sent".into()]);
        }
    }

    fn report_outdated_plan(&self, outcome: ApplyOutcome) {
        if outcome == ApplyOutcome::Outdated {
            self.runner.report_steps();
            print_notices(&["the plan is outdated. Run the command again.".into()]);
        }
    }

    /// Turns the reason why an operation writes nothing more into the command's result.
    fn report_failure(&self, error: OperationError) -> Result<ApplyOutcome> {
        self.runner.report_steps();
        let code = match &error {
            OperationError::Maintenance(MaintenanceError::AlreadyDrained(_)) => {
                print_notices(&[error.to_string()]);
                return Ok(ApplyOutcome::NoChanges);
            }
            OperationError::TooManyPlans => {
                print_notices(&[error.to_string()]);
                return Ok(ApplyOutcome::Failed);
            }
            OperationError::Unreadable(_) | OperationError::NoSuchStack(_) => {
                return Err(error.into());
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

    /// Runs the verification, if one was requested and the plan has succeeded with `outcome`.
    /// `in_scope` selects the services that the command is about. Later plans are not verified.
    pub async fn verify(
        &mut self,
        outcome: ApplyOutcome,
        in_scope: impl Fn(&Service) -> bool,
    ) -> Result<ApplyOutcome> {
        let is_due = outcome.code() == 0 && !self.is_dry_run();
        let Some(mut verifier) = self.verifier.take().filter(|_| is_due) else {
            return Ok(outcome);
        };
        let written = Vec::from_iter(self.runner.tracker.services.iter().map(|s| s.name.clone()));
        let rollout = (&written[..], self.runner.converged_store.as_ref());
        let verification = verifier.run(self.session_config(), rollout, in_scope);
        let outcome = self.signals.or_exit(verification).await.inspect_err(|_| {
            print_notices(&["interrupted. The release stays in place, but is not verified".into()]);
        })?;
        // A lost connection says nothing about the release, so it must not cause a rollback.
        let outcome =
            outcome.unwrap_or_else(|error| verify_report::unverified(&format!("{error:#}")));
        print_failures(&self.cluster, &verifier.report.failed_tasks).await;
        let outcome =
            self.signals.or_exit(verifier.explain(outcome, (&self.cluster, &self.history))).await?;
        if outcome == ApplyOutcome::Failed {
            // The verification has reported the closed ports.
            self.runner.converged_store = None;
        }
        Ok(outcome)
    }

    /// Prepares to roll back the last plan. The rollback is confirmed in advance if `yes` is set.
    pub fn prepare_rollback(&mut self, yes: bool) {
        self.runner = Runner::new(self.runner.options.for_rollback());
        self.verifier = None;
        // A warning must not leave a failed change in place.
        self.reviewer.yes = yes;
        self.reviewer.fail_on = FailOn::Never;
    }

    /// Warns about routes that lead to a closed port of a service that the last plan
    /// has rolled out.
    pub async fn warn_about_closed_ports(&mut self) {
        let changed = self.runner.tracker.services.iter().filter(|s| s.step().may_change_ports());
        let changed: Vec<&str> = changed.map(|service| service.name.as_str()).collect();
        let Some(store) = self.runner.converged_store.take() else { return };
        let queries =
            store.route_socket_queries(now(), |service| changed.contains(&&*service.name));
        let read = async {
            queries.iter().find(|query| !query.is_simulated)?;
            let (engine, _) = first_manager(&self.cluster).await.ok()?;
            let (nodes, _) = NodeEngines::start(self.cluster.nodes.clone());
            nodes.use_manager(engine, NodeId::from(&*store.info().manager_id));
            Some(read_sockets(nodes, queries, true).await)
        };
        if let Ok(Some(sockets)) = self.signals.or_exit(read).await {
            print_notices(&store.closed_port_warnings(&sockets));
        }
    }

    /// Prints the health check output and the last log lines of the tasks that made the last
    /// rollout fail.
    pub async fn print_failed_logs(&self) {
        print_failures(&self.cluster, &self.runner.failed_tasks).await;
    }

    /// Returns the settings of a session that writes with this command's grant.
    pub fn session_config(&self) -> SessionConfig {
        SessionConfig {
            tag_source: Default::default(),
            credentials: CredentialStore::default(),
            managers: self.cluster.endpoints.iter().cloned().map(Connector::new).collect(),
            allow_multiple_swarms: false,
            grant: self.grant.clone(),
            shell: None,
            history: self.history.clone(),
            user: whoami(),
            budget: Budget::default(),
            nodes: self.cluster.nodes.clone(),
        }
    }
}

/// Returns the outline of the operation's plan, with the values that standard output may show.
pub(crate) fn printable_outline(operation: &Operation, store: &Store) -> Option<PlanOutline> {
    match disclosure::for_stream(&std::io::stdout()) {
        Disclosure::AsOnScreen => operation.outline(store, ROTATE_HINT),
        Disclosure::HarmlessOnly => operation.outline_for_storage(store, ROTATE_HINT),
    }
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
