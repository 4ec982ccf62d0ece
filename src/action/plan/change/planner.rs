//! Plans a change for each of its objects.

use std::collections::{BTreeMap, HashSet};

use serde_json::Value;
use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, ServiceId, Store,
    grant::{ClusterNo, WriteGrant},
    hosts::NodeQuery,
    spec::{is_stopped_for_update, undo_stop},
};

use super::{Change, ResolvedImage, Step, outdated::TaskImpact};
use crate::{
    plan::{
        effects::{Uptime, WiringChange, check_startup, volumes::split_risks},
        object::{
            Document, Refusal, RolloutRole, Skipped,
            ports::check_ports_available,
            rotations::{UndoneRotation, undone_secret_rotations},
            stale_use::check_stale_use,
            target::TargetNames,
        },
        review::{ApprovalError, Approved, ConfirmMode, Confirmation, churn::Churn},
        risk::{Notation, Severity, Warning, WarningId, WarningKey},
    },
    spec::{Adjustment, PrivateValues, StackObject, VolumeChange, diff, image::image_of},
};

/// A change to one or more objects, awaiting confirmation.
#[derive(Clone, Debug)]
pub struct Plan {
    pub(super) cluster: ClusterNo,
    /// The source document of each step, retained for replanning.
    pub(super) documents: Vec<Document>,
    /// The uptime and the number of stopped or replaced tasks for each step.
    pub(super) effects: Vec<(Uptime, u64)>,
    /// The images of the tasks of each global service that the activation of nodes replaces.
    pub(super) replaced: BTreeMap<ServiceId, Vec<String>>,
    /// The effect on the tasks of each service, by the service's name.
    pub(super) task_impacts: BTreeMap<String, TaskImpact>,
    pub(super) churn: Churn,
    pub(super) is_all_or_nothing: bool,
    pub(super) verb: &'static str,
    /// For a demotion, the number of reachable managers that remain.
    pub(super) remaining_managers: Option<usize>,
    /// Warnings that the operator has seen in earlier versions of this plan.
    pub(super) seen_warnings: HashSet<WarningKey>,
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
    /// The targets of the mounts that the user has named for removal.
    pub requested_unmounts: Vec<String>,
    /// How the user has described the change.
    pub notation: Notation,
    pub confirm: ConfirmMode,
}

/// Returns what `change` means for `document`, the spec that results, and the fields that the engine
/// will store differently. `batch` holds all objects of the plan.
pub(in crate::plan) fn checked_spec(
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
    // The next update finishes one that was interrupted while it waited for its task to stop.
    if is_stopped_for_update(&document.spec) && is_stopped_for_update(&after) {
        undo_stop(&mut after);
    }
    let adjustments = operation.validate(document, &mut after, store)?;
    // The engine's rollback writes the previous spec as it is.
    if let Some(service) = service
        && !change.is_engine_rollback()
    {
        crate::plan::object::policy::keep_own_policy(service, &mut after);
    }
    check_ports_available(document, batch, &after, store)?;
    check_stale_use(&document.spec, &after, store)?;
    // A drain must be able to put back the spec that it found.
    if !change.is_removal()
        && !matches!(change, Change::Maintenance(_))
        && let Some(rejection) = check_startup(&document.spec, &after, store).into_iter().next()
    {
        return Err(rejection.into());
    }

    drop(operation);
    Ok((change, after, adjustments))
}

fn undone_rotation_warning(rotation: &UndoneRotation) -> Warning {
    let text = format!(
        "Undoes the rotation of secret {}. If its content has leaked, rotate it again afterward.",
        rotation.earlier.name
    );
    Warning::caution(WarningId::UndoesRotation, text).lasting()
}

impl Plan {
    /// Plans `change` for each of `documents`, which must be freshly read from `cluster`.
    pub fn new(cluster: ClusterNo, documents: &[Document], change: &Change, store: &Store) -> Self {
        let mut plan = Self {
            cluster,
            documents: Vec::new(),
            effects: Vec::new(),
            replaced: BTreeMap::new(),
            task_impacts: BTreeMap::new(),
            churn: Churn::default(),
            verb: change.verb(),
            is_all_or_nothing: true,
            remaining_managers: None,
            seen_warnings: HashSet::new(),
            title: String::new(),
            steps: Vec::new(),
            warnings: Vec::new(),
            query: NodeQuery::default(),
            skipped: Vec::new(),
            requested_unmounts: Vec::new(),
            notation: Notation::Other,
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
        let mut quorum_warning = None;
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
            let stops_first = prediction.has(WarningId::StopsFirst);
            let volumes = VolumeChange::find(&after, &[&document.spec]);
            let rotations = if change.profile().rollout == RolloutRole::EarlierSpec {
                undone_secret_rotations((&document.spec, &after), store)
            } else {
                Vec::new()
            };
            let warnings = (prediction.warnings.into_iter())
                .chain(rotations.iter().map(undone_rotation_warning))
                .chain(adjustments.iter().map(Warning::from))
                .chain(volumes.iter().map(Warning::from));
            for warning in warnings {
                // An impact that several objects share is reported once, for the whole plan.
                let is_impact =
                    matches!(warning.id, WarningId::Evicted | WarningId::DownUntilStarted);
                let is_shared =
                    |other: &&mut Warning| is_impact && other.has_same_cause_as(&warning);
                match plan.warnings.iter_mut().find(is_shared) {
                    Some(other) => other.object = None,
                    None => plan.warnings.push(Warning { object: object.clone(), ..warning }),
                }
            }
            for (service, image) in prediction.replaced {
                plan.replaced.entry(service).or_default().push(image);
            }
            plan.query.merge(prediction.query);
            quorum_warning = prediction.quorum_warning;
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
                stops_first,
                needed_by: Vec::new(),
                private_values: PrivateValues::default(),
            });
            if let Some((change, simulated)) = &mut simulated {
                change.simulate(std::slice::from_ref(document), simulated);
            }
        }
        plan.churn = Churn::observe(plan.task_impacts.keys().map(String::as_str), store);
        plan.warnings.extend(quorum_warning);
        let services =
            plan.steps.iter().filter(|step| step.target.kind() == StackObject::Service.as_str());
        let keeping_tasks = services
            .clone()
            .filter(|step| !step.changes_task_template())
            .map(|step| step.name.as_str())
            .collect();
        let services: Vec<_> = services.map(|step| (step.name.as_str(), &step.after)).collect();
        let splits = split_risks(&services, store);
        let wiring = WiringChange { services, keeping_tasks, ..Default::default() };
        for warning in wiring.warnings(store, &mut plan.query).into_iter().chain(splits) {
            plan.warn(warning);
        }
        if let Some(resolved) = change.resolved_image() {
            plan.warn_about_registry(resolved, store);
        }
        if let Some(lists) = store.unavailable().essential_names() {
            let text = format!("This plan may be incomplete because skep can't read all {lists}.");
            plan.warnings.insert(0, Warning::caution(WarningId::IncompleteData, text));
        }
        plan.warnings.shared_sort_by_key(Warning::rank);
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

    /// Adds a warning that can't be derived from the cluster's state.
    pub fn warn(&mut self, warning: Warning) {
        if warning.severity == Severity::Danger {
            self.confirm = ConfirmMode::Type(self.confirm_name());
        }
        self.warnings.push(warning);
        self.warnings.shared_sort_by_key(Warning::rank);
    }

    /// Adds the warnings that follow from the registry's response for the plan's image.
    fn warn_about_registry(&mut self, resolved: &ResolvedImage, store: &Store) {
        let Some(step) = self.steps.first() else { return };
        let image = image_of(&step.after).unwrap_or_default();
        let has_image = |node| store.node_facts().has_image(node, image) == Some(true);
        let is_on_all_nodes =
            !self.query.nodes.is_empty() && self.query.nodes.iter().all(has_image);

        let warnings = resolved.warnings(&step.before, is_on_all_nodes);
        if warnings.iter().any(|warning| warning.severity == Severity::Danger) {
            self.confirm = ConfirmMode::Type(self.confirm_name());
        }
        self.warnings.splice(0..0, warnings);
    }

    /// Returns true if the nodes may need the user's login, which the plan doesn't store.
    pub fn may_need_login(&self) -> bool {
        self.warnings.iter().any(|warning| warning.id == WarningId::LoginNotStored)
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
            ref reason => self.is_all_or_nothing && !reason.is_exemption(),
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
    pub(super) fn confirm_name(&self) -> String {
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
    ) -> Result<Approved<Plan>, ApprovalError> {
        self.confirm.for_grant(grant, &self.confirm_name()).check(
            self.cluster,
            grant,
            confirmation,
        )?;
        if !self.can_be_applied() {
            return Err(ApprovalError::NotApplicable);
        }
        Ok(Approved::new(self))
    }
}

impl From<&Adjustment> for Warning {
    fn from(adjustment: &Adjustment) -> Self {
        Self::note(WarningId::FieldAdjusted, adjustment.to_string())
    }
}

impl From<&VolumeChange> for Warning {
    fn from(change: &VolumeChange) -> Self {
        Self::caution(WarningId::VolumeOptionsIgnored, change.to_string())
    }
}
