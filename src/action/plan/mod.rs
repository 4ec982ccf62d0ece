//! Plans describe a write: what it changes, which tasks it affects and what could go wrong.
//!
//! This module performs no I/O. A plan is built from freshly read documents and the store, and is
//! then shown to the user. [`Plan::approve`] turns it into the only type that an executor accepts.

pub mod cleanup;
mod command;
mod document;
mod editable;
mod effects;
mod fix;
mod flags;
mod form;
mod forward;
mod history;
pub mod maintenance;
mod operation;
mod outcome;
mod outdated;
mod outline;
mod plugin;
mod probe;
mod references;
mod refusal;
mod resolve;
mod resolved_image;
mod rollout;
mod shell;
mod shortage;
mod stack;
mod swarm;
mod tag_check;
mod target;
pub mod task;
pub mod transfer;
mod warning;

use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, Store,
    grant::{ClusterNo, Grant, WriteGrant},
    hosts::NodeQuery,
    scheduling::EvictionImpact,
    spec::same_spec,
};

use crate::spec::{Adjustment, DiffLine, StackObject, VolumeChange, diff};
pub use document::{Document, DocumentError, ReadBack};
pub use editable::{from_editable, locate_refusal, to_editable};
pub(crate) use effects::placement::explain_shortage;
pub use effects::{
    NewFault, OverlapCause, RequestGap, Starts, Uptime, assess_handover, assess_node_loss,
};
pub use fix::Fix;
pub use flags::{FlagError, FlagUsage, UpdateFlag, UpdateFlags};
pub use form::{Draft, FORM_SECTIONS, FormRow, FormSection, InputError, Setting};
pub use forward::{ApprovedForward, ForwardPlan, ForwardRefusal, ForwardTarget, PortMapping};
pub use history::{
    PastDeploy, PastService, RollbackTarget, ServiceHistory, SpecHistorySource, detect_drift,
    past_deploys,
};
pub use operation::{
    Change, LabelError, MaintenanceWrite, Names, NewNetwork, NodeChange, NodeChangeState, Profile,
    Request, RolloutRole, ScaleError, ScaleTo, Targets, diff_labels, format_labels, parse_labels,
};
pub use outcome::Outcome;
use outdated::{Churn, TaskImpact};
pub use outline::{
    Level, ObjectChange, OutlineLine, PlanOutline, ServiceRow, Suggestion, TableLine, Verdict,
    table_lines,
};
pub use plugin::{ApprovedPlugin, PluginPlan, PluginRefusal};
pub use probe::{
    ApprovedProbes, PlannedProbe, ProbeId, ProbePlan, TaskProbe, TooManyProbes,
    host_connection_command, host_listeners_command,
};
pub use refusal::{MissingData, NoPreviousSpec, Refusal, Skipped};
pub use resolved_image::ResolvedImage;
pub use rollout::{
    CanaryError, OriginalPolicy,
    policy::{has_canary_policy, overrides_original, update_policy},
};
pub use shell::{ApprovedShell, ShellPlan, ShellRefusal, TaskContainer};
pub use shortage::Shortage;
use stack::check_ports_available;
pub(crate) use stack::written_spec;
pub use stack::{
    ApprovedStack, Blocker, Condition, Content, ContentAction, ContentError, ContentKind,
    ContentRequest, ContentSource, CreatedIds, CredentialHasher, Credentials, Dependency,
    DependencyFailure, DotEnv, ForeignNetwork, Gate, KnownObjects, Readiness, RecordedWrite,
    Recording, Rotation, SilenceError, SilenceRequest, SkipReason, StackAction, StackChange,
    StackGoal, StackPlan, StackWarning, Stage, UnsetVariables, WriteTarget, WrittenObjects,
    config_in_use, container_names, id_of, ignored_key_warnings, matches_write, name_of,
    separate_harmless_keys, unused_networks,
};
pub use swarm::{ApprovedSwarmChange, SwarmChange, SwarmReport, TokenRotation};
pub use tag_check::{
    CheckGap, ImageFacts, ImageQuery, ImageStatus, TagCheck, summarize_tag_checks,
};
pub use target::Target;
use target::TargetNames;
pub use warning::{Consequence, Impact, OnFailure, Risk, Severity, Warning, WarningKey};

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
};

use serde_json::Value;

/// The planned change to a single object.
#[derive(Clone, Debug)]
pub struct Step {
    pub target: Target,
    /// The object's display name.
    pub name: String,
    /// The name that the user must type to confirm.
    pub confirm_name: String,
    /// The object's version when the plan was built.
    pub version: u64,
    pub change: Change,
    /// The spec before the change.
    pub before: Value,
    /// The spec after the change.
    pub after: Value,
    /// The spec diff, with secrets masked.
    pub diff: Vec<DiffLine>,
    /// A summary of the effect on the object's tasks.
    pub task_summary: String,
    /// The equivalent `docker` command.
    pub command: String,
    /// For a node change, what happens to the tasks that are evicted from the node.
    pub evictions: Vec<EvictionImpact>,
    /// True for a service that must run to completion before its dependents are written.
    pub is_migration: bool,
    /// The names of the migrations that depend on this service.
    pub needed_by: Vec<String>,
}

impl Step {
    /// Returns the diff for the audit file. A deploy records none for the objects that it creates
    /// or removes.
    pub(crate) fn audit_diff(&self) -> Vec<String> {
        if self.diff.is_empty() { Vec::new() } else { diff::audit_lines(&self.before, &self.after) }
    }

    /// Returns a step that is never sent. It lets a plan wait for a service that needs no write.
    pub fn unchanged(document: &Document) -> Self {
        Self {
            target: document.target.clone(),
            name: document.name.clone(),
            confirm_name: document.name.clone(),
            version: document.version,
            change: Change::Deploy(None),
            before: document.spec.clone(),
            after: document.spec.clone(),
            diff: Vec::new(),
            task_summary: String::new(),
            command: String::new(),
            evictions: Vec::new(),
            is_migration: false,
            needed_by: Vec::new(),
        }
    }
}

impl Step {
    /// Returns true if the object still has the spec that this step was planned from.
    ///
    /// Specs are compared semantically because managers may run different engine versions. For
    /// example, 29 writes `NoNewPrivileges: false` where 20.10 omits the field.
    pub fn is_unchanged_in(&self, current: &Document) -> bool {
        let is_same_version = !matches!(self.target, Target::New(..) | Target::Object(..))
            && current.version == self.version;
        is_same_version || same_spec(&current.spec, &self.before)
    }

    /// Returns true if the step may change the ports that a service opens or is expected to open.
    pub fn may_change_ports(&self) -> bool {
        let parts = ["TaskTemplate", "EndpointSpec", "Labels"];
        !self.after.is_null() && parts.iter().any(|part| self.before[part] != self.after[part])
    }

    /// Returns true if the step updates the template of a service's tasks.
    pub fn changes_task_template(&self) -> bool {
        !self.after.is_null() && self.before["TaskTemplate"] != self.after["TaskTemplate"]
    }

    /// Returns the change that reverts this step, for a service whose previous spec is `previous`.
    /// That is the engine's rollback, unless it would revert a later update instead.
    pub fn reverting_change(&self, previous: Option<&Value>) -> Change {
        let is_last_update =
            previous.is_some_and(|spec| skep_cluster::spec::same_spec(spec, &self.before));
        if is_last_update || self.after.is_null() || self.before.is_null() {
            Change::Rollback
        } else {
            Change::Undo(Box::new(self.after.clone()), Box::new(self.before.clone()))
        }
    }

    /// Like [`Self::reverting_change`], with the previous spec that `store` has for the service.
    pub fn reverting_change_in(&self, store: &Store) -> Change {
        let service = self.target.service().and_then(|id| store.service(id));
        let previous = service.and_then(|service| service.previous.as_deref());
        self.reverting_change(previous.and_then(|spec| serde_json::from_str(spec).ok()).as_ref())
    }

    /// Returns a short description of the step, such as `scale web 3 → 5`.
    pub fn title(&self) -> String {
        self.change.title(self)
    }
}

/// The kind of confirmation that a plan requires.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConfirmMode {
    /// The user must press `y`.
    Yes,
    /// The user must type this text, because the plan is dangerous.
    Type(String),
}

impl ConfirmMode {
    /// Interprets a line that the user entered at a command-line prompt.
    pub fn parse_answer(&self, line: &str) -> Confirmation {
        let line = line.trim();
        let is_yes = ["y", "yes"].iter().any(|yes| line.eq_ignore_ascii_case(yes));
        match self {
            Self::Yes if is_yes => Confirmation::Yes,
            _ => Confirmation::Typed(line.to_owned()),
        }
    }

    /// Returns the confirmation that `grant` requires. On a production cluster, the user must type
    /// `name` for every plan.
    fn for_grant<K>(&self, grant: &Grant<K>, name: &str) -> Self {
        match self {
            Self::Yes if grant.requires_typed_confirmation() => Self::Type(name.to_owned()),
            mode => mode.clone(),
        }
    }

    /// Checks that the grant belongs to `cluster` and that the user gave the required confirmation.
    fn check<K>(
        &self,
        cluster: ClusterNo,
        grant: &Grant<K>,
        confirmation: &Confirmation,
    ) -> Result<(), ApprovalError> {
        if grant.cluster() != cluster {
            return Err(ApprovalError::WrongCluster);
        }
        let is_confirmed = match (self, confirmation) {
            (Self::Yes, Confirmation::Yes) => !grant.requires_typed_confirmation(),
            (Self::Type(expected), Confirmation::Typed(typed)) => expected == typed.trim(),
            (Self::Yes, Confirmation::Typed(_)) | (Self::Type(_), Confirmation::Yes) => false,
        };
        if is_confirmed { Ok(()) } else { Err(ApprovalError::NotConfirmed) }
    }
}

/// The confirmation that the user gave.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// The user pressed `y`.
    Yes,
    /// The user typed this text.
    Typed(String),
}

/// The reason that a plan was not approved.
#[derive(Clone, Copy, Debug, thiserror::Error, PartialEq, Eq)]
pub enum ApprovalError {
    #[error("the confirmation does not match")]
    NotConfirmed,
    /// The plan is empty or blocked.
    #[error("the plan can't be applied")]
    NotApplicable,
    /// The grant belongs to a different cluster.
    #[error("the plan is for a different cluster")]
    WrongCluster,
    #[error("the cluster is read-only")]
    ReadOnly,
}

/// An outline of a change to one or more objects, awaiting confirmation.
#[derive(Clone, Debug)]
pub struct Plan {
    cluster: ClusterNo,
    /// The source document of each step, retained for replanning.
    documents: Vec<Document>,
    /// The uptime and the number of stopped or replaced tasks for each step.
    effects: Vec<(Uptime, u64)>,
    /// The effect on the tasks of each service, by the service's name.
    task_impacts: BTreeMap<String, TaskImpact>,
    churn: Churn,
    is_all_or_nothing: bool,
    verb: &'static str,
    /// For a demotion, the number of reachable managers that remain.
    remaining_managers: Option<usize>,
    /// Warnings that the operator has seen in earlier versions of this plan.
    seen_warnings: HashSet<WarningKey>,
    /// A short description, such as `scale web 3 → 5`.
    pub title: String,
    /// One step per object.
    pub steps: Vec<Step>,
    /// The warnings, most severe first.
    pub warnings: Vec<Warning>,
    /// The lookups on the nodes that the warnings depend on.
    pub query: NodeQuery,
    /// The objects that the change does not apply to.
    pub skipped: Vec<Skipped>,
    pub confirm: ConfirmMode,
}

/// A plan that the user has confirmed. Executors accept only this type, and only
/// [`Plan::approve`] can create it.
#[derive(Clone, Debug)]
pub struct ApprovedPlan {
    plan: Box<Plan>,
}

impl ApprovedPlan {
    pub fn plan(&self) -> &Plan {
        &self.plan
    }
}

/// Returns what `change` means for `document`, the spec that results, and the fields that the engine
/// will store differently. `batch` holds all objects of the plan.
fn checked_spec(
    change: &Change,
    document: &Document,
    batch: &[Document],
    store: &Store,
) -> Result<(Change, Value, Vec<Adjustment>), Refusal> {
    let service = document.target.service().and_then(|id| store.service(id));
    if service.is_some_and(Service::is_one_off) && !change.is_removal() {
        return Err(Refusal::OneOff);
    }

    let change = change.for_object(document, store)?;
    let operation = change.operation();
    operation.check(document, store)?;
    let mut after = change.apply(document)?;
    let adjustments = operation.validate(document, &mut after, store)?;
    check_ports_available(document, batch, &after, store)?;
    transfer::check_stale_use(&document.spec, &after, store)?;

    drop(operation);
    Ok((change, after, adjustments))
}

impl Plan {
    /// Plans `change` for each of `documents`, which must be freshly read from `cluster`.
    pub fn new(cluster: ClusterNo, documents: &[Document], change: &Change, store: &Store) -> Self {
        let mut plan = Self {
            cluster,
            documents: Vec::new(),
            effects: Vec::new(),
            task_impacts: BTreeMap::new(),
            churn: Churn::default(),
            verb: change.verb(),
            is_all_or_nothing: change.is_all_or_nothing(),
            remaining_managers: None,
            seen_warnings: HashSet::new(),
            title: String::new(),
            steps: Vec::new(),
            warnings: Vec::new(),
            query: NodeQuery::default(),
            skipped: Vec::new(),
            confirm: ConfirmMode::Yes,
        };
        // Simulate node changes in a copy of the store, so that each node's prediction accounts for
        // the other nodes in the plan.
        let is_batch = documents.len() > 1;
        let mut simulated =
            change.node().filter(|_| is_batch).map(|change| (change, store.clone()));
        // No evicted task may move to a node that the same plan drains later.
        if let Some((change, simulated)) = &mut simulated
            && change.evicts_all_tasks()
        {
            change.simulate(documents, simulated);
        }
        let mut quorum_risk = None;
        for document in documents {
            let store = simulated.as_ref().map_or(store, |(_, simulated)| simulated);
            let names = TargetNames::new(document, store);
            let (change, after, adjustments) =
                match checked_spec(change, document, documents, store) {
                    Ok(checked) => checked,
                    Err(reason) => {
                        let target = document.target.clone();
                        plan.skipped.push(Skipped { target, name: names.display, reason });
                        continue;
                    }
                };
            let prediction = change.predict(document, &after, store);
            if prediction.is_dangerous() {
                plan.confirm = ConfirmMode::Type(names.confirmation.clone());
            }
            plan.record_task_impact(&names.display, &prediction, store);
            let object = is_batch.then(|| names.display.clone());
            let volumes = VolumeChange::find(&after, &[&document.spec]);
            let risks = (prediction.risks.into_iter())
                .chain(adjustments.into_iter().map(Risk::FieldAdjusted))
                .chain(volumes.into_iter().map(Risk::VolumeOptionsIgnored));
            for risk in risks {
                // An impact that several objects share is reported once, for the whole plan.
                let is_impact = matches!(risk, Risk::Evicted { .. } | Risk::DownUntilStarted);
                match plan.warnings.iter_mut().find(|other| is_impact && other.risk == risk) {
                    Some(other) => other.object = None,
                    None => plan.warnings.push(Warning { object: object.clone(), risk }),
                }
            }
            plan.query.merge(prediction.query);
            quorum_risk = prediction.quorum_risk;
            plan.remaining_managers = prediction.remaining_managers.or(plan.remaining_managers);
            plan.effects.push((prediction.uptime, prediction.restarts.max(prediction.stops)));
            plan.documents.push(document.clone());
            plan.steps.push(Step {
                target: document.target.clone(),
                name: names.display,
                confirm_name: names.confirmation,
                version: document.version,
                diff: diff::specs(&document.spec, &after),
                task_summary: prediction.summary,
                command: change.command(document, &names.argument, &after),
                change,
                before: document.spec.clone(),
                after,
                evictions: prediction.leaving,
                is_migration: false,
                needed_by: Vec::new(),
            });
            if let Some((change, simulated)) = &mut simulated {
                change.simulate(std::slice::from_ref(document), simulated);
            }
        }
        plan.churn = Churn::observe(plan.task_impacts.keys().map(String::as_str), store);
        plan.warnings.extend(quorum_risk.map(Warning::from));
        let services =
            plan.steps.iter().filter(|step| step.target.kind() == StackObject::Service.as_str());
        let keeping_tasks = services
            .clone()
            .filter(|step| !step.changes_task_template())
            .map(|step| step.name.as_str())
            .collect();
        let services: Vec<_> = services.map(|step| (step.name.as_str(), &step.after)).collect();
        let splits = effects::volumes::split_risks(&services, store);
        let wiring = effects::WiringChange { services, keeping_tasks, ..Default::default() };
        for risk in wiring.risks(store, &mut plan.query).into_iter().chain(splits) {
            plan.warn(risk);
        }
        if let Some(resolved) = change.resolved_image().filter(|_| !plan.is_empty()) {
            plan.warnings.splice(0..0, resolved.risks().into_iter().map(Warning::from));
        }
        if let Some(lists) = store.unavailable().essential_names() {
            plan.warnings.insert(0, Risk::IncompleteData { lists }.into());
        }
        plan.warnings.shared_sort_by_key(|warning| Reverse(warning.severity()));
        let verb = change.verb();
        plan.title = match (plan.steps.as_slice(), documents) {
            ([], [document]) => format!("{verb} {}", document.name),
            ([], _) => format!("{verb} {} objects", documents.len()),
            ([step], _) => step.title(),
            _ => {
                let count = plan.confirm_name();
                if plan.confirm != ConfirmMode::Yes
                    || plan.task_impacts.values().any(TaskImpact::stops_tasks)
                    || change.is_removal()
                {
                    plan.confirm = ConfirmMode::Type(count.clone());
                }
                match plan.common_stack(store) {
                    Some(stack) => format!("{verb} {count} of stack {stack}"),
                    None => format!("{verb} {count}"),
                }
            }
        };
        plan
    }

    /// Returns the cluster that the plan was built for. It can't be applied to any other cluster.
    pub fn cluster(&self) -> ClusterNo {
        self.cluster
    }

    /// Adds a risk that can't be derived from the cluster's state.
    pub fn warn(&mut self, risk: Risk) {
        if risk.severity() == Severity::Danger {
            self.confirm = ConfirmMode::Type(self.confirm_name());
        }
        self.warnings.push(risk.into());
        self.warnings.shared_sort_by_key(|warning| Reverse(warning.severity()));
    }

    /// Returns the phrase that precedes an object's name in a title, such as `update image of`.
    pub fn verb(&self) -> &'static str {
        self.verb
    }

    /// Returns true if there is nothing to apply.
    pub fn is_empty(&self) -> bool {
        self.steps.is_empty()
    }

    /// Marks the objects as the members of a stack, which the user has not named one by one. Those
    /// that the change does not apply to are then skipped.
    #[must_use]
    pub fn for_members_of_stack(self) -> Self {
        Self { is_all_or_nothing: false, ..self }
    }

    /// Returns the refused objects that keep the plan from being applied to the others.
    pub fn blockers(&self) -> impl Iterator<Item = &Skipped> {
        self.skipped.iter().filter(|skipped| match skipped.reason {
            Refusal::NoEffect(_) => false,
            // The rest of an application must not start without its database.
            Refusal::DataNodeUnavailable(_) => true,
            _ => self.is_all_or_nothing,
        })
    }

    /// Returns true if the plan has something to write, and nothing blocks that.
    pub fn can_be_applied(&self) -> bool {
        !self.is_empty() && self.blockers().next().is_none()
    }

    /// Returns the stack that has the targets of all steps, if there is one.
    fn common_stack<'s>(&self, store: &'s Store) -> Option<&'s str> {
        let stack_of = |step: &Step| store.service(step.target.service()?)?.stack.as_deref();
        let stack = stack_of(self.steps.first()?)?;
        self.steps.iter().all(|step| stack_of(step) == Some(stack)).then_some(stack)
    }

    /// Returns the text that confirms the plan if it must be typed.
    fn confirm_name(&self) -> String {
        match self.steps.as_slice() {
            [] => String::new(),
            [step] => step.confirm_name.clone(),
            [first, ..] => format!("{} {}s", self.steps.len(), first.target.kind()),
        }
    }

    /// Approves the plan for execution.
    ///
    /// # Errors
    /// Fails if the grant is for another cluster, the confirmation is wrong, or the plan is empty
    /// or blocked.
    pub fn approve(
        self,
        grant: &WriteGrant,
        confirmation: &Confirmation,
    ) -> Result<ApprovedPlan, ApprovalError> {
        self.confirm.for_grant(grant, &self.confirm_name()).check(
            self.cluster,
            grant,
            confirmation,
        )?;
        if !self.can_be_applied() {
            return Err(ApprovalError::NotApplicable);
        }
        Ok(ApprovedPlan { plan: Box::new(self) })
    }
}
