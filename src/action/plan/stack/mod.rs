//! Plans a stack deploy. The plan lists which objects a recorded deploy creates, updates, replaces,
//! removes or leaves unchanged.

mod blocker;
mod canary;
mod content;
mod credentials;
mod emptied_values;
mod env_files;
mod exclude;
mod fix;
mod goal;
mod history;
mod ignored_keys;
mod image_changes;
mod images;
mod kept_secrets;
mod losses;
mod network;
mod notices;
mod order;
mod outdated;
mod plan_risks;
mod ports;
mod private;
mod recording;
mod rollback;
mod rotate;
mod rotation_order;
mod rows;
mod scheduled;
mod secret_hashes;
mod service;
mod silence;
mod skipped;
mod steps;
mod summary;
mod unmet;
mod unset_variables;
mod volume_options;

pub use blocker::Blocker;
pub use canary::OriginalPolicy;
pub use content::{
    Content, ContentAction, ContentError, ContentKind, ContentRequest, ContentSource, config_in_use,
};
pub use credentials::CredentialHasher;
pub use emptied_values::{ComposeSetting, Fallback, UnsetReference};
pub use goal::StackGoal;
pub use history::{PastDeploy, PastService, SpecHistorySource, detect_drift, past_deploys};
pub(crate) use ignored_keys::dropped_key_warning;
pub use ignored_keys::{
    container_names, docker_warning, ignored_key_warnings, separate_harmless_keys, unused_networks,
};
pub(crate) use kept_secrets::stand_ins_for_removed_secrets;
pub use order::{Condition, Dependency, DependencyFailure, Gate, Readiness, Stage};
pub use private::hide_private_drift;
pub use recording::{ForeignNetwork, KnownObjects, RecordedWrite, Recording, WriteTarget};
pub use rollback::{WrittenObjects, credentials_lost};
pub use rotate::Rotation;
pub use silence::{SilenceError, SilenceRequest};
pub use skipped::SkipReason;
pub(crate) use steps::written_spec;
pub use steps::{ApprovedStack, CreatedIds, matches_write};
pub use unset_variables::{DotEnv, UnsetVariables};

use std::{cmp::Reverse, collections::HashSet, sync::Arc, time::Duration};

use serde_json::Value;
use skep_base::sort::SharedSort;
use skep_cluster::{
    RolledBackDeploy, Store,
    grant::ClusterNo,
    hosts::NodeQuery,
    spec::{FieldDiff, align_notation, changes, same_spec, without_image_label},
};

use crate::{
    plan::{
        effects::Uptime,
        object::{document::missing_references, id_of, name_of},
        review::{
            ConfirmMode, ServiceRow, StackAction, StackScope, Verdict, churn::Churn,
            outline::object_names,
        },
        risk::{Severity, Warning, WarningId, WarningKey},
    },
    spec::{
        Adjustment, ApiVersion, DiffLine, PrivateValues, StackObject, diff, fields::fields,
        validate::adjust,
    },
};

/// The planned change to one object of a stack.
#[derive(Clone, Debug)]
pub struct StackChange {
    pub kind: StackObject,
    pub name: String,
    pub action: StackAction,
    /// Descriptions of the differences, such as `image api:1.8 → 1.9`.
    pub descriptions: Vec<String>,
    /// The differences, field by field.
    pub fields: Vec<FieldDiff>,
    /// The differences as a YAML diff.
    pub diff_lines: Vec<DiffLine>,
    /// The number of running tasks that are replaced or stopped. Only set for services.
    pub restarts: Option<u64>,
    /// Whether the rollout may stall before it reaches all of the tasks in `restarts`.
    pub restarts_is_upper_bound: bool,
    /// The number of tasks that can't be scheduled. Only set for a new or changed service.
    pub unplaced: Option<u64>,
    /// A summary of the effect on the service's tasks.
    pub task_summary: String,
    uptime: Uptime,
    /// Descriptions of the differences that cause tasks to restart.
    pub restart_reasons: Vec<String>,
    pub warnings: Vec<Warning>,
    /// The dependencies that have to become ready before the service is written.
    pub waits_for: Vec<Dependency>,
    /// The position of the service in a rotation. Services of one round are written together.
    round: Option<usize>,
    /// The current spec, or null if the object does not exist.
    pub before: Value,
    /// The new spec as the engine will store it, or null if the object is removed.
    pub after: Value,
    /// The desired number of tasks after a service is updated.
    pub(in crate::plan) desired_tasks: u64,
    /// The update policy from the Compose files, or JSON null for the engine's default. This is
    /// `None` if the service does not support a canary rollout.
    pub(in crate::plan) original_policy: Option<Value>,
    pub(in crate::plan) write: RecordedWrite,
    /// The lookups that the warnings depend on, until the plan has collected them.
    query: NodeQuery,
    /// Whether the change is destructive, and therefore requires a typed confirmation.
    is_dangerous: bool,
    /// Whether tasks restart, and wouldn't if the image stayed the same.
    restarts_only_for_image: bool,
    /// Whether other services wait for this service to complete.
    is_migration: bool,
    /// The names of the migrations that depend on this service.
    needed_by: Vec<String>,
    /// Whether an unchanged service is missing tasks or is still being updated.
    is_unconverged: bool,
    /// Whether an unchanged service is written only to refresh its registry credentials.
    refreshes_credentials: bool,
}

/// The plan for a stack deploy, rollback or removal.
#[derive(Clone, Debug)]
pub struct StackPlan {
    cluster: ClusterNo,
    /// The ID of the Swarm.
    pub swarm: Arc<str>,
    /// The name of the stack.
    pub stack: String,
    /// One entry for each object of the stack, in write order.
    pub changes: Vec<StackChange>,
    /// Warnings about the stack as a whole, including Docker's warnings about the Compose files.
    pub warnings: Vec<Warning>,
    /// Descriptions of which reachable nodes already have the new images.
    pub images: Vec<String>,
    /// The lookups on the nodes that the warnings depend on.
    pub query: NodeQuery,
    /// Names the lookups that had no result.
    pub not_checked: Option<String>,
    /// Reasons why the deploy would fail partway through.
    pub blockers: Vec<Blocker>,
    /// The services that would change, but that the user has excluded.
    pub excluded: Vec<String>,
    /// The confirmation that is required to apply the plan.
    pub confirm: ConfirmMode,
    /// The services that change, worst first.
    rows: Vec<ServiceRow>,
    scope: Option<StackScope>,
    verdict: Verdict,
    /// The closest equivalent Docker command, which may write more than this plan does.
    command: String,
    /// The values that were substituted into the Compose files.
    private_values: PrivateValues,
    /// Whether secrets are compared with their files even if nothing else is written.
    checks_secrets: bool,
    /// How long each task is monitored, if this is a canary rollout.
    monitor: Option<Duration>,
    /// Whether the plan counts as a deploy. This is false if it only restores update policies.
    is_deploy: bool,
    is_rollback: bool,
    /// Whether the plan creates or rotates one secret or config, or undoes that.
    is_standalone: bool,
    /// Whether the services of each round must converge before the next write is sent.
    is_one_at_a_time: bool,
    /// The deploy that this plan rolls back, if any.
    pub undone: Option<RolledBackDeploy>,
    /// Warnings from earlier versions of this plan, each with the name of its object.
    pub(in crate::plan) seen_warnings: HashSet<(String, WarningKey)>,
    pub(in crate::plan) churn: Churn,
}

impl StackPlan {
    /// Builds a plan by comparing the recorded writes with the objects that the Docker CLI read.
    /// The effects on tasks are predicted from `store`.
    pub fn new(cluster: ClusterNo, recording: &Recording, store: &Store) -> Self {
        let recording =
            &*rollback::with_renewed_references(recording.without_blocked_writes(store), store);
        let mut plan = Self {
            cluster,
            swarm: store.info().id.clone(),
            stack: recording.stack.clone(),
            changes: Vec::new(),
            warnings: Vec::new(),
            images: Vec::new(),
            query: NodeQuery::default(),
            not_checked: None,
            blockers: recording.blockers.clone(),
            excluded: recording.excluded.clone(),
            confirm: ConfirmMode::Yes,
            rows: Vec::new(),
            scope: None,
            verdict: Verdict::neutral(""),
            command: recording.command.clone(),
            private_values: recording.private_values.clone(),
            checks_secrets: false,
            monitor: recording.watch,
            is_rollback: recording.is_rollback,
            is_deploy: !recording.restores_policies && !recording.is_standalone,
            is_standalone: recording.is_standalone,
            is_one_at_a_time: recording.is_standalone && !recording.is_rollback,
            undone: recording.undone.clone().map(|written| {
                let stack = store.relations().stack(&recording.stack);
                let services = stack.map(|stack| stack.services.to_vec()).unwrap_or_default();
                RolledBackDeploy { changed: written, services }
            }),
            seen_warnings: HashSet::new(),
            churn: Churn::default(),
        };
        let names = known_names(recording, store);
        for write in &recording.writes {
            if plan.is_one_at_a_time
                && let Some(skipped) = content::skipped_rerun(write, recording, store)
            {
                plan.warnings.push(skipped);
                continue;
            }
            let (mut write, adjustments) = as_stored(write, recording, store);
            if write.kind == StackObject::Service && plan.is_deploy && !recording.is_rollback {
                plan.keep_what_files_cannot_change(&mut write, recording, store);
            }
            let write = &write;
            let change = match write.kind {
                kind if write.target.is_removed() && kind != StackObject::Service => {
                    plan_removal(write, recording)
                }
                StackObject::Network => plan_network(write, recording),
                StackObject::Secret => plan_secret(write, recording),
                StackObject::Config => plan_config(write, recording),
                StackObject::Service => service::plan_service(write, recording, store, &names),
            };
            let Some(mut change) = change else {
                plan.blockers.push(Blocker::Vanished { kind: write.kind });
                continue;
            };
            for adjustment in &adjustments {
                match adjustment.rejection() {
                    Some(reason) => plan.blockers.push(change.rejected(reason)),
                    None => change.warnings.push(adjustment.into()),
                }
            }
            if change.is_config_content_change() {
                plan.blockers.push(Blocker::ConfigChanged { name: change.name.clone() });
            }
            if let Some(silences) = &recording.silences {
                silences.describe(&mut change);
            } else if recording.is_standalone {
                content::describe_content(&mut change, recording);
            }
            if recording.is_rollback {
                change.warnings.extend(plan_risks::volume_options(&change, recording));
            }
            change.warnings.extend(plan_risks::initial_password(&change, recording));
            change.warnings.extend(plan_risks::started_service(&change));
            change.warnings.extend(plan_risks::new_object_warnings(&change, recording, store));
            change.warnings.extend(env_files::kept_quotes(&change, recording));
            change.warnings.extend(emptied_values::emptied_values(&change, recording));
            plan.changes.push(change);
        }
        plan.blockers.extend(order::plan_waits(&mut plan.changes, recording, store));
        plan.changes.iter_mut().for_each(|change| order::warn_about_migrations(change, store));
        if plan.is_one_at_a_time {
            plan.warnings.extend(rotation_order::plan_rounds(&mut plan.changes, store));
        } else {
            let warnings =
                rotation_order::warn_about_deploy(&mut plan.changes, &recording.excluded, store);
            plan.warnings.extend(warnings);
        }
        plan.changes.shared_sort_by_cached_key(|change| {
            let is_removal = change.action == StackAction::Remove;
            let order =
                if is_removal { StackObject::REMOVE_ORDER } else { StackObject::CREATE_ORDER };
            let kind = order.iter().position(|kind| *kind == change.kind);
            (is_removal, kind, change.round, recording.dependency_rank(change), change.name.clone())
        });
        plan.changes = ports::ordered(plan.changes);
        plan.blockers.extend(order::order_blockers(&plan.changes));
        plan.blockers.extend(blocker::rejected_specs(&plan.changes, store));
        if recording.is_rollback {
            plan.blockers.extend(
                plan.changes.iter().flat_map(|change| change.missing_reference_blockers(store)),
            );
        }
        plan.blockers.extend(blocker::names_taken(&plan.changes, recording, store));
        plan.blockers.extend(ports::conflict_blockers(&plan.changes, store));
        // Undoing a failed deploy also undoes its rotation, as the user expects.
        if plan.is_deploy && recording.undone.is_none() {
            for change in &mut plan.changes {
                change.warnings.extend(plan_risks::undone_rotations(change, store));
            }
        }
        if !recording.is_rollback && plan.is_deploy {
            let drift = recording.drift.as_ref();
            for change in &mut plan.changes {
                let overwritten = drift.and_then(|drift| plan_risks::reverted_drift(change, drift));
                change.warnings.extend(overwritten);
                change.warnings.extend(plan_risks::kept_image(change));
                change.warnings.extend(image_changes::downgrade(change));
                change.warnings.extend(image_changes::restart_for_digest(change, store));
                if recording.is_from_compose_spec() {
                    change.warnings.extend(plan_risks::reparsed_variables(change));
                }
            }
        }
        plan_risks::add_plan_warnings(&mut plan, recording, store);
        kept_secrets::drop_notes_on_changed_files(&mut plan);
        credentials::plan_refresh(&mut plan, recording, store);
        plan.warnings.shared_sort_by_key(|warning| Reverse(warning.severity));
        if !recording.is_standalone {
            plan.images = images::describe_availability(&plan.changes, store);
        }
        for change in &mut plan.changes {
            plan.query.merge(std::mem::take(&mut change.query));
        }
        plan.not_checked = plan.query.describe_gaps(store);
        if !plan.has_changes() {
            plan.warnings.retain(|warning| !ignored_keys::is_harmless(warning));
        }
        let services = plan.changes.iter().filter(|change| change.kind == StackObject::Service);
        plan.churn = Churn::observe(services.map(|change| change.name.as_str()), store);
        plan.add_table(&names, recording.drift.as_ref(), store);
        let has_danger = plan.all_warnings().any(|warning| warning.severity == Severity::Danger);
        if has_danger || plan.changes.iter().any(|change| change.is_dangerous) {
            plan.confirm = ConfirmMode::Type(plan.stack.clone());
        }
        plan
    }

    /// Keeps the rotated secrets and the options of existing volumes in the new spec of a service.
    fn keep_what_files_cannot_change(
        &mut self,
        write: &mut RecordedWrite,
        recording: &Recording,
        store: &Store,
    ) {
        let secrets = kept_secrets::keep_rotated_secrets(write, recording, store);
        if !secrets.is_empty() {
            self.command = rotate::command_with_versions(&self.command);
        }
        let volumes = volume_options::keep_volume_options(write, recording, &mut self.query, store);

        // Several services may share a secret or a volume.
        for warning in secrets.into_iter().chain(volumes) {
            if !self.warnings.contains(&warning) && !recording.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
    }

    /// Returns the cluster that the plan was built for.
    pub fn cluster(&self) -> ClusterNo {
        self.cluster
    }

    /// Returns true if the plan creates or rotates one secret or config, or undoes that.
    pub fn is_standalone(&self) -> bool {
        self.is_standalone
    }

    /// Returns true if the plan has to wait for services between its writes. Such a plan is
    /// applied through `PlanTracker::send_in_turn`.
    pub fn is_sequential(&self) -> bool {
        self.is_one_at_a_time || self.waits_for_dependencies()
    }

    /// Returns true if any object changes. Refreshing registry credentials is not a change.
    pub fn has_changes(&self) -> bool {
        self.changes.iter().any(StackChange::is_change)
    }

    /// Returns true if the plan has something to write, and nothing blocks that.
    pub fn can_be_applied(&self) -> bool {
        self.blockers.is_empty() && !self.steps().is_empty()
    }

    /// Returns true if the content of any config has changed, which requires a new config.
    pub fn changes_config_content(&self) -> bool {
        self.changes.iter().any(StackChange::is_config_content_change)
    }

    /// Returns the services that keep their current builds, because their tags can't be resolved.
    pub fn services_with_kept_build(&self) -> Vec<&str> {
        let is_kept = |warning: &Warning| warning.id == WarningId::DigestKept;
        let kept = self.changes.iter().filter(|change| change.warnings.iter().any(is_kept));
        kept.map(|change| change.name.as_str()).collect()
    }

    /// Returns how long each task is monitored, if this is a canary rollout.
    pub fn monitor(&self) -> Option<Duration> {
        self.monitor
    }

    /// Returns the number of objects with the given action.
    pub fn count(&self, action: StackAction) -> usize {
        self.changes.iter().filter(|change| change.action == action).count()
    }
}

impl StackChange {
    /// Returns true if the change is destructive, and therefore requires a typed confirmation.
    pub fn is_dangerous(&self) -> bool {
        self.is_dangerous
    }

    /// Returns true if more changes than the label in which a deploy records the image.
    fn is_change(&self) -> bool {
        // Any write runs a job again.
        let is_job =
            ["ReplicatedJob", "GlobalJob"].iter().any(|mode| !self.after["Mode"][mode].is_null());
        match self.action {
            StackAction::Update if self.restarts == Some(0) && !is_job => {
                !same_spec(&without_image_label(&self.before), &without_image_label(&self.after))
            }
            action => action != StackAction::Unchanged,
        }
    }

    /// Returns true if the plan writes the object, even if only to refresh its credentials.
    pub fn is_written(&self) -> bool {
        self.action != StackAction::Unchanged || self.refreshes_credentials
    }

    /// Returns true if this changes the content of a config, which the engine rejects.
    fn is_config_content_change(&self) -> bool {
        self.kind == StackObject::Config
            && self.action == StackAction::Update
            && self.before["Data"] != self.after["Data"]
    }

    /// Returns a blocker for each object in the service's new spec that no longer exists.
    fn missing_reference_blockers(&self, store: &Store) -> Vec<Blocker> {
        if self.kind != StackObject::Service || self.action == StackAction::Unchanged {
            return Vec::new();
        }
        let missing = missing_references(&self.after, store).into_iter();
        missing
            .map(|reference| Blocker::MissingReference { service: self.name.clone(), reference })
            .collect()
    }

    fn new(write: &RecordedWrite, name: &str, before: Value, after: Value) -> Self {
        let action = match (&before, &after) {
            (Value::Null, _) => StackAction::Create,
            (_, Value::Null) => StackAction::Remove,
            (before, after) if before == after => StackAction::Unchanged,
            _ => StackAction::Update,
        };
        let (descriptions, diff_lines) = if action == StackAction::Update {
            (changes(&before.to_string(), &after.to_string()), diff::specs(&before, &after))
        } else {
            (Vec::new(), Vec::new())
        };
        let fields = fields(&before, &after);
        Self {
            kind: write.kind,
            name: name.to_owned(),
            action,
            descriptions,
            fields,
            diff_lines,
            restarts: None,
            restarts_is_upper_bound: false,
            unplaced: None,
            task_summary: String::new(),
            uptime: Uptime::Unaffected,
            restart_reasons: Vec::new(),
            warnings: Vec::new(),
            waits_for: Vec::new(),
            round: None,
            before,
            after,
            desired_tasks: 0,
            original_policy: None,
            write: write.clone(),
            query: NodeQuery::default(),
            is_dangerous: false,
            restarts_only_for_image: false,
            is_migration: false,
            needed_by: Vec::new(),
            is_unconverged: false,
            refreshes_credentials: false,
        }
    }
}

/// Returns the write with its spec as the engine would store it, and the adjustments made.
fn as_stored(
    write: &RecordedWrite,
    recording: &Recording,
    store: &Store,
) -> (RecordedWrite, Vec<Adjustment>) {
    let mut write = write.clone();
    if write.kind != StackObject::Service {
        return (write, Vec::new());
    }
    let current = recording.known_objects.by_name(write.kind, name_of(&write.body));
    let current = current.map_or(&Value::Null, |service| &service["Spec"]);
    let adjustments = adjust(&mut write.body, current, ApiVersion::parse(&store.info().api));
    (write, adjustments)
}

/// Plans the removal of a network, secret or config.
fn plan_removal(write: &RecordedWrite, recording: &Recording) -> Option<StackChange> {
    let WriteTarget::Removed(id) = &write.target else { return None };
    let existing = recording.known_objects.by_id(write.kind, id)?;
    let mut change = StackChange::new(write, name_of(existing), existing.clone(), Value::Null);
    change.is_dangerous = true;
    Some(change)
}

/// Plans the change to a network. An existing network is never updated.
fn plan_network(write: &RecordedWrite, recording: &Recording) -> Option<StackChange> {
    let name = name_of(&write.body);
    let existing = recording
        .known_objects
        .of_kind(StackObject::Network)
        .find(|network| name_of(network) == name);
    let Some(existing) = existing else {
        return Some(StackChange::new(write, name, Value::Null, write.body.clone()));
    };
    let mut change = StackChange::new(write, name, existing.clone(), existing.clone());
    change.add_immutable(network::differences(&write.body, existing));
    Some(change)
}

/// Plans the change to a secret. Its content can't be read, and only its labels can be updated.
fn plan_secret(write: &RecordedWrite, recording: &Recording) -> Option<StackChange> {
    let name = name_of(&write.body);
    let WriteTarget::Existing { id, .. } = &write.target else {
        return Some(StackChange::new(write, name, Value::Null, write.body.clone()));
    };
    let before = recording.known_objects.by_id(write.kind, id)?["Spec"].clone();
    let mut submitted = write.body.clone();
    if let Some(spec) = submitted.as_object_mut() {
        spec.remove("Data");
    }
    // The check of the content writes the hashes, which are no change to review.
    secret_hashes::copy_hashes(&before, &mut submitted);
    let mut after = recording.normalize_spec(&submitted, &before);
    let drivers = unmet::keep_drivers(&before, &mut after);
    let mut change = StackChange::new(write, name, before, after);
    change.add_immutable(drivers);

    if recording.blockers.contains(&Blocker::SecretChanged { name: name.to_owned() }) {
        change.descriptions.push("content changed".into());
    } else if !write.body["Data"].is_null() && !recording.compared_secrets.contains(&change.name) {
        let text = "Not compared, because it has no hash yet. The deploy stops if it has changed.";
        change.warnings.push(Warning::note(WarningId::SecretNotCompared, text));
    }
    Some(change)
}

/// Plans the change to a config. Only its labels can be updated.
fn plan_config(write: &RecordedWrite, recording: &Recording) -> Option<StackChange> {
    let name = name_of(&write.body);
    let WriteTarget::Existing { id, .. } = &write.target else {
        return Some(StackChange::new(write, name, Value::Null, write.body.clone()));
    };
    let before = recording.known_objects.by_id(write.kind, id)?["Spec"].clone();
    let mut after = recording.normalize_spec(&write.body, &before);
    let drivers = unmet::keep_drivers(&before, &mut after);
    let mut change = StackChange::new(write, name, before, after);
    change.add_immutable(drivers);
    if change.before["Data"] != change.after["Data"] {
        change.descriptions = vec!["content changed".into()];
        change
            .warnings
            .push(Warning::caution(WarningId::ConfigChanged, "Configs are immutable.").lasting());
    }
    Some(change)
}

impl Recording {
    /// Returns the submitted spec in the engine's notation, given the current spec `before`.
    fn normalize_spec(&self, submitted: &Value, before: &Value) -> Value {
        if self.is_rollback { submitted.clone() } else { align_notation(submitted, before) }
    }
}

/// Returns the ID and the name of each network and node.
fn known_names<'a>(recording: &'a Recording, store: &'a Store) -> Vec<(&'a str, &'a str)> {
    let from_recording = recording.known_objects.of_kind(StackObject::Network);
    let from_recording = from_recording.map(|network| (id_of(network), name_of(network)));
    from_recording.chain(object_names(store)).collect()
}
