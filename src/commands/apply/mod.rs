//! The steps that the commands that write have in common: select one cluster, check that it is
//! writable, print the plan, confirm it, apply it and follow it to the end.

mod confirm;
mod maintenance;
mod progress;
mod runner;
mod text;

use anyhow::{Context, Error, Result, anyhow, bail};

pub(super) use self::{
    confirm::{ask_for_confirmation, prompt_for_confirmation},
    maintenance::recovery_hint,
    runner::{ApplyOutcome, Runner, WaitOptions},
    text::{diff_text, plan_text},
};
use super::{
    error::{READ_ONLY, USAGE, WithExitCode},
    output::{print_notices, print_wrapped},
    read_swarms::{LoadedCluster, load_cluster, single_cluster},
    target,
    tui::whoami,
    write_grant,
};
use crate::{
    action::{
        execute::read,
        plan::{Change, ConfirmMode, Confirmation, Document, Plan, Refusal, Step, Target},
    },
    cli::ApplyArgs,
    cluster::Store,
    connect::{ClusterSelection, ClusterTarget, Connector, CredentialStore},
    engine::Engine,
    grant::{ClusterNo, WriteGrant},
    session::{Budget, Command, SessionConfig},
    state::History,
    text::parse_ago,
    ui::ExitSignals,
};

/// The start of the error message for a plan that is not applied.
pub(super) const NOT_APPLIED: &str = "nothing was applied";

/// The result of showing a plan to the user.
pub(super) enum Decision {
    /// The plan can be approved with this grant and confirmation.
    Proceed(WriteGrant, Confirmation),
    /// The command ends without writing, because it is a dry run or was interrupted.
    Exit(ApplyOutcome),
}

/// Confirms, applies and follows the plans of one command.
///
/// [`Self::apply_change`] does all of this for a [`Change`]. Other kinds of plans use
/// [`Self::confirm`] and [`Self::send`].
pub(super) struct PlanApplier {
    pub cluster: ClusterTarget,
    /// Tracks the plan that was sent last.
    pub runner: Runner,
    /// Catches Ctrl-C from the moment that the applier is created, so long waits must select on it.
    pub signals: ExitSignals,
    /// The permission to write, or `None` in a dry run.
    grant: Option<WriteGrant>,
    history: History,
    yes: bool,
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
        let grant = if args.dry_run {
            None
        } else {
            let grant = write_grant(ClusterNo(0), cluster.read_only, cluster.production)
                .context("read-only: changes are disabled. Use --dry-run to preview the change.")
                .exit_code(READ_ONLY)?;
            target::announce(&cluster);
            Some(grant)
        };
        let runner = Runner::new(WaitOptions { timeout, ..WaitOptions::default() });
        Ok(Self { cluster, runner, signals: ExitSignals::new()?, grant, history, yes: args.yes })
    }

    /// Returns true if every plan for this cluster must be confirmed by typing a name.
    pub fn requires_typed_confirmation(&self) -> bool {
        self.grant.as_ref().is_some_and(WriteGrant::requires_typed_confirmation)
    }

    /// Plans `change` for the objects that `find_targets` selects, and applies it.
    pub async fn apply_change(
        &mut self,
        find_targets: impl FnOnce(&Store) -> Result<Vec<Target>>,
        change: &Change,
    ) -> Result<ApplyOutcome> {
        let cluster = &self.cluster;
        let make_plan = async {
            let LoadedCluster { engine, store, .. } = load(cluster).await?;
            let documents = read_documents(&engine, &find_targets(&store)?).await?;
            anyhow::Ok(Plan::new(ClusterNo(0), &documents, change, &store))
        };
        let plan = tokio::select! {
            biased;
            code = self.signals.next() => return Ok(ApplyOutcome::Interrupted(code)),
            plan = make_plan => plan?,
        };
        self.apply(plan).await
    }

    /// Prints `plan`, confirms it, applies it and follows the services that it writes. An empty
    /// plan is an error, unless one of its objects is already in the requested state.
    pub async fn apply(&mut self, mut plan: Plan) -> Result<ApplyOutcome> {
        if plan.is_empty() {
            let reasons: Vec<String> = plan.skipped.iter().map(ToString::to_string).collect();
            if !plan.skipped.iter().any(|skipped| matches!(skipped.reason, Refusal::NoEffect(_))) {
                bail!("{NOT_APPLIED}: {}", reasons.join("; "));
            }
            print_notices(&reasons);
            return Ok(ApplyOutcome::NoChanges);
        }
        if self.requires_typed_confirmation() {
            plan.require_typed_confirmation();
        }
        let (grant, answer) = match self.confirm(&plan_text(&plan), &plan.confirm).await? {
            Decision::Proceed(grant, answer) => (grant, answer),
            Decision::Exit(outcome) => return Ok(outcome),
        };
        let approved =
            plan.approve(&grant, &answer).map_err(|error| anyhow!("{NOT_APPLIED}: {error}"))?;
        self.send(approved.plan().steps.clone(), Command::Apply(approved)).await
    }

    /// Prints the text of a plan and asks for confirmation, unless this is a dry run.
    pub async fn confirm(&mut self, text: &str, mode: &ConfirmMode) -> Result<Decision> {
        // Don't apply a plan that could not be printed, because the user has not seen it.
        print_wrapped(text).context(NOT_APPLIED)?;
        let Some(grant) = self.grant.clone() else {
            return Ok(Decision::Exit(ApplyOutcome::NoChanges));
        };
        tokio::select! {
            biased;
            code = self.signals.next() => Ok(Decision::Exit(ApplyOutcome::Interrupted(code))),
            answer = ask_for_confirmation(mode, self.yes, NOT_APPLIED) => {
                Ok(Decision::Proceed(grant, answer?))
            }
        }
    }

    /// Sends `command`, which applies `steps` and audits them. Then prints the progress of the
    /// written services until they have converged or failed.
    pub async fn send(&mut self, steps: Vec<Step>, command: Command) -> Result<ApplyOutcome> {
        self.send_and_wait_for(steps, Vec::new(), command).await
    }

    /// Like [`Self::send`], but also follows the services of `unconverged`, which are not written.
    pub async fn send_and_wait_for(
        &mut self,
        steps: Vec<Step>,
        unconverged: Vec<Step>,
        command: Command,
    ) -> Result<ApplyOutcome> {
        let config = session_config(&self.cluster, self.grant.clone(), self.history.clone());
        self.runner = Runner::new(self.runner.options);
        let outcome =
            self.runner.run(config, (steps, unconverged), vec![command], &mut self.signals).await?;
        if outcome == ApplyOutcome::Outdated {
            self.runner.report_steps();
            print_notices(&["the plan is outdated. Run the command again.".into()]);
        }
        Ok(outcome)
    }
}

/// Loads the state of `cluster` from its best manager.
pub(super) async fn load(cluster: &ClusterTarget) -> Result<LoadedCluster> {
    let (loaded, ()) = load_cluster(cluster, async |_: &Engine| ()).await.map_err(Error::msg)?;
    Ok(loaded)
}

/// Reads the current documents of `targets` for planning.
pub(super) async fn read_documents(engine: &Engine, targets: &[Target]) -> Result<Vec<Document>> {
    let mut documents = Vec::with_capacity(targets.len());
    for target in targets {
        documents.push(read(engine, target).await?);
    }
    Ok(documents)
}

/// Returns the settings of a session that applies plans to `cluster`.
pub(super) fn session_config(
    cluster: &ClusterTarget,
    grant: Option<WriteGrant>,
    history: History,
) -> SessionConfig {
    SessionConfig {
        credentials: CredentialStore::default(),
        managers: cluster.endpoints.iter().cloned().map(Connector::new).collect(),
        allow_multiple_swarms: false,
        grant,
        shell: None,
        history,
        user: whoami(),
        budget: Budget::default(),
        nodes: cluster.nodes.clone(),
    }
}
