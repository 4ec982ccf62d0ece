//! The steps that the commands that write have in common: select one cluster, check that it is
//! writable, print the plan, confirm it, apply it and follow it to the end.

mod blame;
mod confirm;
mod failures;
mod input;
pub(crate) mod maintenance;
mod progress;
mod runner;
mod session;
mod text;
mod verify;
mod verify_report;

use anyhow::{Context, Error, Result, bail};
use skep_action::{
    execute::read,
    plan::{
        ApprovalError, Change, Confirmation, Document, Plan, PlanOutline, Refusal, Skipped,
        StackPlan, Step, Target,
    },
};
use skep_base::text::parse_ago;
use skep_cluster::{
    Delta, NodeId, Service, Store,
    grant::{ClusterNo, Grant, WriteGrant},
    hosts::NodeQuery,
};
use skep_config::FailOn;
use skep_engine::{
    Engine,
    connect::{ClusterSelection, ClusterTarget, Connector, CredentialStore},
};
use skep_session::{
    Budget, Command, SessionConfig, StackRequest,
    access::{NodeEngines, nodes::sockets::read_sockets, read_node_facts},
    terminal::ExitSignals,
};
use skep_state::History;

use self::failures::print_failures;
pub use self::text::{plan_text, print_plan};
pub(crate) use self::{
    confirm::{PlanOutput, Reviewer},
    input::{PlanInput, RegistryOptions},
    maintenance::recovery_hint,
    runner::{ApplyOutcome, Runner, WaitOptions},
    verify::Verifier,
};
use crate::{
    cli::{ApplyArgs, ConfirmArgs},
    shared::{
        error::{READ_ONLY, USAGE, WithExitCode},
        output::print_notices,
        read_swarms::{LoadedCluster, first_manager, load_cluster, now, single_cluster},
        target,
        user::whoami,
    },
    write_grant,
};

/// The start of the error message for a plan that is not applied.
pub(crate) const NOT_APPLIED: &str = "nothing was applied";

/// Confirms, applies and follows the plans of one command.
///
/// [`Self::apply_change`] does all of this for a [`Change`]. Other kinds of plans use
/// [`Self::review`] and [`Runner::run`].
pub(crate) struct PlanApplier {
    pub cluster: ClusterTarget,
    /// Tracks the plan that was sent last.
    pub runner: Runner,
    /// Catches Ctrl-C from the moment that the applier is created, so long waits must select on it.
    pub signals: ExitSignals,
    /// The permission to write, or `None` in a dry run.
    grant: Option<WriteGrant>,
    pub history: History,
    pub reviewer: Reviewer,
    /// Whether a change fails if it can't be applied to one of its objects, or if a service that
    /// needs no write does not converge.
    pub is_all_or_nothing: bool,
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
        let grant = grant_for(&cluster, args, write_grant)?;
        let reviewer = Reviewer::new(&cluster, args);
        let runner = Runner::new(wait);
        let signals = ExitSignals::new()?;
        Ok(Self {
            cluster,
            runner,
            signals,
            grant,
            history,
            reviewer,
            is_all_or_nothing: false,
            verifier: None,
        })
    }

    pub fn is_dry_run(&self) -> bool {
        self.grant.is_none()
    }

    /// Plans `change` for the objects that `find_targets` selects, and applies it.
    pub async fn apply_change(
        &mut self,
        find_targets: impl FnOnce(&Store) -> Result<Vec<Target>>,
        change: &Change,
    ) -> Result<ApplyOutcome> {
        let input = async |loaded: &LoadedCluster| {
            PlanInput::read(loaded, &find_targets(&loaded.store)?, change.clone()).await
        };
        self.plan_and_apply(input).await
    }

    /// Like [`Self::apply_change`], for a change that depends on the state of the cluster.
    pub async fn plan_and_apply(
        &mut self,
        input: impl AsyncFnOnce(&LoadedCluster) -> Result<PlanInput>,
    ) -> Result<ApplyOutcome> {
        let cluster = &self.cluster;
        let make_plan = async {
            let mut loaded = load(cluster).await?;
            let input = input(&loaded).await?;
            let plan = input.plan(cluster, &mut loaded).await?;
            anyhow::Ok((plan, input.documents, loaded.store))
        };
        let (plan, documents, store) = self.signals.or_exit(make_plan).await??;
        // A script must not take a partial change for a success.
        let is_refused = |skipped: &&Skipped| !matches!(skipped.reason, Refusal::NoEffect(_));
        if let Some(skipped) =
            plan.skipped.iter().find(is_refused).filter(|_| self.is_all_or_nothing)
        {
            bail!("{NOT_APPLIED}: {skipped}");
        }
        // Nor may the retry of a failed command succeed because its change is already in the spec.
        let is_unconverged = |document: &&Document| {
            let service = document.target.service().and_then(|id| store.service(id));
            plan.steps.iter().all(|step| step.target != document.target)
                && service.is_some_and(|service| !store.is_converged(service))
        };
        let waits = self.is_all_or_nothing && !self.is_dry_run() && !self.runner.options.detach;
        let unconverged = documents.iter().filter(|_| waits).filter(is_unconverged);
        let to_step = |document: &Document| {
            let service = document.target.service().and_then(|id| store.service(id));
            // A rollback that is still running leads to the requested spec, and is no failure.
            if service.is_some_and(|service| service.was_rolled_back()) {
                Step { change: Change::Rollback, ..Step::unchanged(document) }
            } else {
                Step::unchanged(document)
            }
        };
        let unconverged = unconverged.map(to_step).collect();
        self.apply_and_wait_for(plan, unconverged, &store).await
    }

    /// Prints `plan`, confirms it, applies it and follows the services that it writes. An empty
    /// plan is an error, unless one of its objects is already in the requested state.
    pub async fn apply(&mut self, plan: Plan, store: &Store) -> Result<ApplyOutcome> {
        self.apply_and_wait_for(plan, Vec::new(), store).await
    }

    /// Like [`Self::apply`], but also follows the services of `unconverged`, which are not written.
    async fn apply_and_wait_for(
        &mut self,
        plan: Plan,
        unconverged: Vec<Step>,
        store: &Store,
    ) -> Result<ApplyOutcome> {
        // The rest of a stack must not start without its database.
        let lacks_data =
            |skipped: &&Skipped| matches!(skipped.reason, Refusal::DataNodeUnavailable { .. });
        if let Some(skipped) = plan.skipped.iter().find(lacks_data) {
            bail!("{NOT_APPLIED}: {skipped}");
        }
        if plan.is_empty() {
            let reasons: Vec<String> = plan.skipped.iter().map(ToString::to_string).collect();
            if !plan.skipped.iter().any(|skipped| matches!(skipped.reason, Refusal::NoEffect(_))) {
                bail!("{NOT_APPLIED}: {}", reasons.join("; "));
            }
            print_notices(&reasons);
            if unconverged.is_empty() {
                return Ok(ApplyOutcome::NoChanges);
            }
            let config = self.session_config();
            let steps = (Vec::new(), unconverged);
            return self.runner.run(config, steps, Vec::new(), &mut self.signals).await;
        }
        let outline = plan.outline(store);
        let approved = self.review(&outline, |grant, answer| plan.approve(grant, answer)).await?;
        let Some(approved) = approved else { return Ok(ApplyOutcome::NoChanges) };
        let steps = approved.plan().steps.clone();
        self.send((steps, unconverged), Command::Apply(approved)).await
    }

    /// Like [`Self::apply`], for a plan of secrets or configs. Returns `None` if nothing was sent.
    pub async fn apply_objects(
        &mut self,
        request: &StackRequest,
        plan: StackPlan,
    ) -> Result<Option<ApplyOutcome>> {
        let outline = request.outline(&plan, "");
        let steps = (plan.steps(), plan.unconverged());
        let approved = self.review(&outline, |grant, answer| plan.approve(grant, answer)).await?;
        let Some(approved) = approved else { return Ok(None) };
        self.send(steps, Command::Deploy(Box::new(approved))).await.map(Some)
    }

    /// Like [`Reviewer::review`], with this command's grant. A signal ends the wait for an answer.
    pub async fn review<A>(
        &mut self,
        outline: &PlanOutline,
        approve: impl FnOnce(&WriteGrant, &Confirmation) -> Result<A, ApprovalError>,
    ) -> Result<Option<A>> {
        self.signals.or_exit(self.reviewer.review(outline, self.grant.as_ref(), approve)).await?
    }

    /// Reads what `--verify` compares a release with. Call this before `steps` are sent.
    pub async fn read_baselines(&mut self, steps: &[Step]) -> Result<()> {
        let config = self.session_config();
        let Some(verifier) = &mut self.verifier else { return Ok(()) };
        self.signals.or_exit(verifier.read_baselines(config, steps)).await?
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

    /// Warns about routes that lead to a closed port of a service that the last plan has rolled
    /// out.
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

    /// Sends `command`, which applies the first of `steps`. Then follows those, and the others,
    /// which are not written, until they have converged or failed.
    async fn send(
        &mut self,
        steps: (Vec<Step>, Vec<Step>),
        command: Command,
    ) -> Result<ApplyOutcome> {
        self.read_baselines(&steps.0).await?;
        let config = self.session_config();
        self.runner = Runner::new(self.runner.options);
        let outcome = self.runner.run(config, steps, vec![command], &mut self.signals).await?;
        if outcome == ApplyOutcome::Outdated {
            self.runner.report_steps();
            print_notices(&["the plan is outdated. Run the command again.".into()]);
        }
        Ok(outcome)
    }
}

/// Returns the grant that `mint` creates, and announces the cluster. A dry run gets no grant.
///
/// # Errors
/// Fails with [`READ_ONLY`] if the cluster is read-only and this is not a dry run.
pub(crate) fn grant_for<K>(
    cluster: &ClusterTarget,
    args: ConfirmArgs,
    mint: fn(ClusterNo, bool, bool) -> Option<Grant<K>>,
) -> Result<Option<Grant<K>>> {
    if args.dry_run {
        return Ok(None);
    }
    let grant = mint(ClusterNo(0), cluster.read_only, cluster.production)
        .context("read-only: changes are disabled. Use --dry-run to preview the change.")
        .exit_code(READ_ONLY)?;
    target::announce(cluster);
    Ok(Some(grant))
}

/// Runs a plan's lookups on the nodes and stores the results. Returns true if there were any, in
/// which case the plan must be built again.
pub(crate) async fn look_up(
    cluster: &ClusterTarget,
    loaded: &mut LoadedCluster,
    query: &NodeQuery,
) -> bool {
    if query.is_empty() {
        return false;
    }
    let (engines, _) = NodeEngines::start(cluster.nodes.clone());
    engines.use_manager(loaded.engine.clone(), NodeId::from(&*loaded.store.info().manager_id));
    let facts = read_node_facts(engines, query.clone()).await;
    loaded.store.apply(Delta::NodeFacts(facts.into()), loaded.at);
    true
}

/// Loads the state of `cluster` from its best manager.
pub(crate) async fn load(cluster: &ClusterTarget) -> Result<LoadedCluster> {
    let (mut loaded, ()) =
        load_cluster(cluster, async |_: &Engine| ()).await.map_err(Error::msg)?;
    loaded.add_file_routes(cluster).await;
    Ok(loaded)
}

/// Reads the current documents of `targets` for planning.
pub(crate) async fn read_documents(engine: &Engine, targets: &[Target]) -> Result<Vec<Document>> {
    let mut documents = Vec::with_capacity(targets.len());
    for target in targets {
        documents.push(read(engine, target).await?);
    }
    Ok(documents)
}
