//! Plans a stack deploy. The plan lists which objects a recorded deploy creates, updates, replaces,
//! removes or leaves unchanged.

mod blocker;
mod credentials;
mod fields;
mod images;
mod made;
mod network;
mod notices;
mod object;
mod ports;
mod recording;
mod rotate;
mod service;
mod silent;
mod steps;
mod summary;
mod unset_variables;
mod warning;
mod warnings;
mod way_back;

pub use blocker::Blocker;
pub use credentials::CredentialHasher;
pub use object::StackObject;
pub(in crate::action::plan) use ports::ports_are_free;
pub use recording::{
    Credentials, ForeignNetwork, KnownObjects, NodeImages, RecordedWrite, Recording, WriteTarget,
    id_of, name_of,
};
pub use rotate::Rotation;
pub use silent::{ignored_silently, unused_networks};
pub(in crate::action) use steps::written_as;
pub use steps::{ApprovedStack, MadeIds, is_as_written};
pub use unset_variables::{DotEnv, UnsetVariables};
pub(in crate::action::plan) use warning::StackWarningKey;
pub use warning::{SkipReason, StackWarning};
pub use way_back::WrittenObjects;

use std::{cmp::Reverse, collections::HashSet, sync::Arc, time::Duration};

use serde_json::Value;

pub(in crate::action::plan) use self::fields::fields;
use super::{
    Adjustment, ApiVersion, Confirm, DiffLine, Risk, diff, document::gone, validate::adjust,
};
use crate::{
    cluster::{FieldDiff, Store, UndoneDeploy, changes, in_notation_of},
    grant::ClusterNo,
};

/// What a deploy does to an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StackAction {
    Create,
    Update,
    /// The object is removed and recreated because it can't be updated in place.
    Replace,
    Remove,
    /// The object already matches the desired spec.
    Unchanged,
}

impl StackAction {
    /// Returns the name of the action as it appears in JSON output.
    pub fn word(self) -> &'static str {
        match self {
            Self::Create => "create",
            Self::Update => "update",
            Self::Replace => "replace",
            Self::Remove => "remove",
            Self::Unchanged => "unchanged",
        }
    }
}

/// The planned change to one object of a stack.
#[derive(Clone, Debug)]
pub struct StackChange {
    pub kind: StackObject,
    pub name: String,
    pub action: StackAction,
    /// Descriptions of the differences, such as `image api:1.8 → 1.9`.
    pub words: Vec<String>,
    /// The differences, field by field.
    pub fields: Vec<FieldDiff>,
    /// The differences as a YAML diff.
    pub lines: Vec<DiffLine>,
    /// The number of running tasks that are replaced or stopped. Only set for services.
    pub restarts: Option<u64>,
    /// Whether the rollout may stall before it reaches all of the tasks in `restarts`.
    pub restarts_is_upper_bound: bool,
    /// The number of tasks that can't be scheduled. Only set for a new or changed service.
    pub unplaced: Option<u64>,
    /// A summary of the effect on the service's tasks.
    pub touches: String,
    /// Descriptions of the differences that cause tasks to restart.
    pub because: Vec<String>,
    pub warnings: Vec<StackWarning>,
    /// The current spec, or null if the object does not exist.
    pub before: Value,
    /// The new spec as the engine will store it, or null if the object is removed.
    pub after: Value,
    /// The desired number of tasks after a service is updated.
    pub(in crate::action::plan) tasks: u64,
    /// The update policy from the Compose files, or JSON null for the engine's default. This is
    /// `None` if the service does not support a canary rollout.
    pub(in crate::action::plan) own_policy: Option<Value>,
    pub(in crate::action::plan) write: RecordedWrite,
    /// Whether the change is destructive, and therefore requires a typed confirmation.
    is_dangerous: bool,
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
    pub warnings: Vec<StackWarning>,
    /// Descriptions of which reachable nodes already have the new images.
    pub images: Vec<String>,
    /// Reasons why the deploy would fail partway through.
    pub impossible: Vec<Blocker>,
    /// The confirmation that is required to apply the plan.
    pub confirm: Confirm,
    /// The closest equivalent Docker command, which may write more than this plan does.
    command: String,
    /// Whether secrets are compared with their files even if nothing else is written.
    checks_secrets: bool,
    /// How long each task is monitored, if this is a canary rollout.
    watch: Option<Duration>,
    /// Whether the plan counts as a deploy. This is false if it only restores update policies.
    is_deploy: bool,
    /// The deploy that this plan rolls back, if any.
    pub undone: Option<UndoneDeploy>,
    /// Warnings from earlier versions of this plan, each with the name of its object.
    pub(in crate::action::plan) seen: HashSet<(String, StackWarningKey)>,
}

impl StackPlan {
    /// Builds a plan by comparing the recorded writes with the objects that the Docker CLI read.
    /// The effects on tasks are predicted from `store`.
    pub fn new(cluster: ClusterNo, recording: &Recording, store: &Store) -> Self {
        let recording = &*way_back::with_renewed(recording.without_used(store), store);
        let mut plan = Self {
            cluster,
            swarm: store.info().id.clone(),
            stack: recording.stack.clone(),
            changes: Vec::new(),
            warnings: Vec::new(),
            images: Vec::new(),
            impossible: Vec::new(),
            confirm: Confirm::Yes,
            command: recording.command.clone(),
            checks_secrets: false,
            watch: recording.watch,
            is_deploy: !recording.restores_policies,
            undone: recording.undone.clone().map(|written| {
                let stack = store.relations().stack(&recording.stack);
                let services = stack.map(|stack| stack.services.to_vec()).unwrap_or_default();
                UndoneDeploy { written, services }
            }),
            seen: HashSet::new(),
        };
        for write in &recording.writes {
            let (write, adjustments) = &as_stored(write, recording, store);
            let change = match write.kind {
                kind if write.target.is_removed() && kind != StackObject::Service => {
                    removed(write, recording)
                }
                StackObject::Network => of_network(write, recording),
                StackObject::Secret => of_secret(write, recording),
                StackObject::Config => of_config(write, recording),
                StackObject::Service => service::of_service(write, recording, store),
            };
            let Some(mut change) = change else {
                plan.impossible.push(Blocker::Vanished { kind: write.kind });
                continue;
            };
            for adjustment in adjustments {
                match adjustment.rejection() {
                    Some(reason) => plan.impossible.push(change.rejected(reason)),
                    None => change.warnings.push(Risk::FieldAdjusted(adjustment.clone()).into()),
                }
            }
            if change.has_other_content() {
                plan.impossible.push(Blocker::ConfigChanged { name: change.name.clone() });
            }
            change.warnings.extend(warnings::volume_options(&change, recording));
            plan.changes.push(change);
        }
        plan.changes.sort_by_cached_key(|change| {
            let goes = change.action == StackAction::Remove;
            let order = if goes { StackObject::REMOVED } else { StackObject::ALL };
            let kind = order.iter().position(|kind| *kind == change.kind);
            (goes, kind, change.name.clone())
        });
        plan.changes = ports::ordered(plan.changes);
        plan.impossible.extend(blocker::rejected_specs(&plan.changes, store));
        if recording.is_way_back {
            plan.impossible.extend(plan.changes.iter().flat_map(|change| change.gone(store)));
        }
        plan.impossible.extend(blocker::names_taken(&plan.changes, recording, store));
        plan.impossible.extend(ports::taken(&plan.changes, store));
        for change in &mut plan.changes {
            name_networks(&mut change.words, recording, store);
            name_networks(&mut change.because, recording, store);
        }
        if !recording.is_way_back && !recording.restores_policies {
            let drift = store.drift(&recording.stack);
            for change in &mut plan.changes {
                let overwritten = drift.and_then(|drift| warnings::overwritten(change, drift));
                change.warnings.extend(overwritten);
            }
        }
        warnings::of_whole(&mut plan, recording, store);
        credentials::plan_refresh(&mut plan, recording, store);
        plan.warnings.sort_by_key(|warning| Reverse(warning.severity()));
        plan.images = images::on_nodes(&plan.changes, recording, store);
        if plan.changes.iter().any(|change| change.is_dangerous) {
            plan.confirm = Confirm::Type(plan.stack.clone());
        }
        plan
    }

    /// Returns the cluster that the plan was built for.
    pub fn cluster(&self) -> ClusterNo {
        self.cluster
    }

    /// Returns true if any object changes. Refreshing registry credentials is not a change.
    pub fn has_changes(&self) -> bool {
        self.changes.iter().any(|change| change.action != StackAction::Unchanged)
    }

    /// Returns true if the content of any config has changed, which requires a new config.
    pub fn changes_contents(&self) -> bool {
        self.changes.iter().any(StackChange::has_other_content)
    }

    /// Returns how long each task is monitored, if this is a canary rollout.
    pub fn watch(&self) -> Option<Duration> {
        self.watch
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

    /// Returns true if the plan writes the object, even if only to refresh its credentials.
    pub fn is_written(&self) -> bool {
        self.action != StackAction::Unchanged || self.refreshes_credentials
    }

    /// Returns true if this changes the content of a config, which the engine rejects.
    fn has_other_content(&self) -> bool {
        self.kind == StackObject::Config
            && self.action == StackAction::Update
            && self.before["Data"] != self.after["Data"]
    }

    /// Returns a blocker for each object in the service's new spec that no longer exists.
    fn gone(&self, store: &Store) -> Vec<Blocker> {
        if self.kind != StackObject::Service || self.action == StackAction::Unchanged {
            return Vec::new();
        }
        let gone = gone(&self.after, store).into_iter();
        gone.map(|reference| Blocker::MissingReference { service: self.name.clone(), reference })
            .collect()
    }

    fn new(write: &RecordedWrite, name: &str, before: Value, after: Value) -> Self {
        let action = match (&before, &after) {
            (Value::Null, _) => StackAction::Create,
            (_, Value::Null) => StackAction::Remove,
            (before, after) if before == after => StackAction::Unchanged,
            _ => StackAction::Update,
        };
        let (words, lines) = if action == StackAction::Update {
            (changes(&before.to_string(), &after.to_string()), diff::specs(&before, &after))
        } else {
            (Vec::new(), Vec::new())
        };
        let fields = fields(&before, &after);
        Self {
            kind: write.kind,
            name: name.to_owned(),
            action,
            words,
            fields,
            lines,
            restarts: None,
            restarts_is_upper_bound: false,
            unplaced: None,
            touches: String::new(),
            because: Vec::new(),
            warnings: Vec::new(),
            before,
            after,
            tasks: 0,
            own_policy: None,
            write: write.clone(),
            is_dangerous: false,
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
    let current = recording.read.by_name(write.kind, name_of(&write.body));
    let current = current.map_or(&Value::Null, |service| &service["Spec"]);
    let adjustments = adjust(&mut write.body, current, ApiVersion::parse(&store.info().api));
    (write, adjustments)
}

/// Plans the removal of a network, secret or config.
fn removed(write: &RecordedWrite, recording: &Recording) -> Option<StackChange> {
    let WriteTarget::Removed(id) = &write.target else { return None };
    let there = recording.read.by_id(write.kind, id)?;
    let mut change = StackChange::new(write, name_of(there), there.clone(), Value::Null);
    change.is_dangerous = true;
    Some(change)
}

/// Plans the change to a network. An existing network is never updated.
fn of_network(write: &RecordedWrite, recording: &Recording) -> Option<StackChange> {
    let name = name_of(&write.body);
    let there = recording.read.of(StackObject::Network).find(|network| name_of(network) == name);
    let Some(there) = there else {
        return Some(StackChange::new(write, name, Value::Null, write.body.clone()));
    };
    let mut change = StackChange::new(write, name, there.clone(), there.clone());
    let differs = network::differences(&write.body, there);
    if !differs.is_empty() {
        change.warnings.push(StackWarning::NetworkDiffers(differs));
    }
    Some(change)
}

/// Plans the change to a secret. Its content can't be read, and only its labels can be updated.
fn of_secret(write: &RecordedWrite, recording: &Recording) -> Option<StackChange> {
    let name = name_of(&write.body);
    let WriteTarget::Existing { id, .. } = &write.target else {
        return Some(StackChange::new(write, name, Value::Null, write.body.clone()));
    };
    let before = recording.read.by_id(write.kind, id)?["Spec"].clone();
    let mut sent = write.body.clone();
    if let Some(spec) = sent.as_object_mut() {
        spec.remove("Data");
    }
    let after = recording.noted(&sent, &before);
    let mut change = StackChange::new(write, name, before, after);
    if !write.body["Data"].is_null() {
        change.warnings.push(StackWarning::SecretNotCompared);
    }
    Some(change)
}

/// Plans the change to a config. Only its labels can be updated.
fn of_config(write: &RecordedWrite, recording: &Recording) -> Option<StackChange> {
    let name = name_of(&write.body);
    let WriteTarget::Existing { id, .. } = &write.target else {
        return Some(StackChange::new(write, name, Value::Null, write.body.clone()));
    };
    let before = recording.read.by_id(write.kind, id)?["Spec"].clone();
    let after = recording.noted(&write.body, &before);
    let mut change = StackChange::new(write, name, before, after);
    if change.before["Data"] != change.after["Data"] {
        change.words = vec!["content changed".into()];
        change.warnings.push(StackWarning::ConfigChanged);
    }
    Some(change)
}

impl Recording {
    /// Returns the submitted spec in the engine's notation, given the current spec `before`.
    fn noted(&self, sent: &Value, before: &Value) -> Value {
        if self.is_way_back { sent.clone() } else { in_notation_of(sent, before) }
    }
}

/// Replaces network IDs with network names in descriptions of changes.
fn name_networks(words: &mut [String], recording: &Recording, store: &Store) {
    let read = recording.read.of(StackObject::Network);
    let read = read.map(|network| (id_of(network), name_of(network)));
    let listed = store.networks().map(|network| (network.id.as_str(), &*network.name));
    let names: Vec<(&str, &str)> = read.chain(listed).collect();
    for text in words.iter_mut().filter(|text| text.starts_with("network ")) {
        for (id, name) in &names {
            if let Some(short) = id.get(..12) {
                *text = text.replace(id, name).replace(short, name);
            }
        }
    }
}
