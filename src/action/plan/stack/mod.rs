//! The plan of a deploy: which objects of a stack a recorded deploy creates, changes, replaces and
//! removes, and which of them are as they should be already.

mod blocker;
mod credentials;
mod fields;
mod images;
mod made;
mod network;
mod notices;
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
pub(in crate::action::plan) use ports::ports_are_free;
pub use recording::{
    Credentials, ForeignNetwork, KnownObjects, NodeImages, RecordedWrite, Recording, StackObject,
    WriteTarget, id_of, name_of,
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

/// The action on an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StackAction {
    /// It is made.
    Create,
    /// Its spec is changed.
    Update,
    /// It is removed and made anew, since it can't be changed into what is wanted.
    Replace,
    /// It is removed.
    Remove,
    /// It is as it should be, and is not written.
    Unchanged,
}

impl StackAction {
    /// `create`, `update`, `replace`, `remove`, `unchanged`.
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

/// One object's part in a deploy.
#[derive(Clone, Debug)]
pub struct StackChange {
    /// Its kind.
    pub kind: StackObject,
    /// Its name.
    pub name: String,
    /// The action.
    pub action: StackAction,
    /// The differences in words: `image api:1.8 → 1.9`.
    pub words: Vec<String>,
    /// The same by field.
    pub fields: Vec<FieldDiff>,
    /// The same as lines of YAML.
    pub lines: Vec<DiffLine>,
    /// Running tasks of a service that are replaced or stopped.
    pub restarts: Option<u64>,
    /// The rollout may stall before it reaches all of the tasks in `restarts`.
    pub restarts_is_upper_bound: bool,
    /// Tasks for which the scheduler finds no node. Only set for a new or changed service.
    pub unplaced: Option<u64>,
    /// The effect on its tasks, in words.
    pub touches: String,
    /// Reasons for the restarts, in words.
    pub because: Vec<String>,
    /// Risks.
    pub warnings: Vec<StackWarning>,
    /// The spec as it is; null where there is none.
    pub before: Value,
    /// The spec as it will be, in the engine's notation; null where it is removed.
    pub after: Value,
    /// Tasks that a service is to have.
    pub(in crate::action::plan) tasks: u64,
    /// The update policy that the files give a service which can be rolled out carefully; null for the
    /// engine's own.
    pub(in crate::action::plan) own_policy: Option<Value>,
    /// The write as it was recorded.
    pub(in crate::action::plan) write: RecordedWrite,
    /// Whether users lose something by it.
    is_dangerous: bool,
    /// An unchanged service whose tasks do not all run, or that is still being updated.
    is_unconverged: bool,
    /// An unchanged service that is written only to refresh its registry credentials.
    refreshes_credentials: bool,
}

/// The plan of a deploy.
#[derive(Clone, Debug)]
pub struct StackPlan {
    cluster: ClusterNo,
    /// ID of the Swarm.
    pub swarm: Arc<str>,
    /// Name of the stack.
    pub stack: String,
    /// Every object of the stack, in the order in which they are written.
    pub changes: Vec<StackChange>,
    /// Risks of the whole, and what docker says of the files.
    pub warnings: Vec<StackWarning>,
    /// Nodes within reach that have new images already, and those that have not, in words.
    pub images: Vec<String>,
    /// Reasons for which the engine would refuse it half way.
    pub impossible: Vec<Blocker>,
    /// Confirmation it needs.
    pub confirm: Confirm,
    /// The docker command that does the same, and more.
    command: String,
    /// Whether secrets are compared with their files even if nothing else is written.
    checks_secrets: bool,
    /// The watch time of each task, if it is rolled out carefully.
    watch: Option<Duration>,
    /// Whether its services are as deployed afterwards: not where only their policies come back.
    is_deploy: bool,
    /// The deploy that it undoes.
    pub undone: Option<UndoneDeploy>,
    /// Warnings from earlier versions of this plan, each with the name of its object.
    pub(in crate::action::plan) seen: HashSet<(String, StackWarningKey)>,
}

impl StackPlan {
    /// Plans what was recorded, against the objects that the CLI read and the tasks of the store.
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

    /// The cluster whose objects it was made from.
    pub fn cluster(&self) -> ClusterNo {
        self.cluster
    }

    /// Returns true if any object changes. Refreshing registry credentials is not a change.
    pub fn has_changes(&self) -> bool {
        self.changes.iter().any(|change| change.action != StackAction::Unchanged)
    }

    /// Whether a config would have to get another content, which only a new one can have.
    pub fn changes_contents(&self) -> bool {
        self.changes.iter().any(StackChange::has_other_content)
    }

    /// The watch time of each task, if it is rolled out carefully.
    pub fn watch(&self) -> Option<Duration> {
        self.watch
    }

    /// Number of objects with this action.
    pub fn count(&self, action: StackAction) -> usize {
        self.changes.iter().filter(|change| change.action == action).count()
    }
}

impl StackChange {
    /// Whether users lose something by it.
    pub fn is_dangerous(&self) -> bool {
        self.is_dangerous
    }

    /// Returns true if the plan writes the object, even if only to refresh its credentials.
    pub fn is_written(&self) -> bool {
        self.action != StackAction::Unchanged || self.refreshes_credentials
    }

    /// Whether a config would have to get another content, which the engine refuses.
    fn has_other_content(&self) -> bool {
        self.kind == StackObject::Config
            && self.action == StackAction::Update
            && self.before["Data"] != self.after["Data"]
    }

    /// Objects that a service had and that the Swarm no longer has.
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

/// Returns a write with its spec in the form that the engine stores, and the differences.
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

/// A network, a secret or a config that is removed.
fn removed(write: &RecordedWrite, recording: &Recording) -> Option<StackChange> {
    let WriteTarget::Removed(id) = &write.target else { return None };
    let there = recording.read.by_id(write.kind, id)?;
    let mut change = StackChange::new(write, name_of(there), there.clone(), Value::Null);
    change.is_dangerous = true;
    Some(change)
}

/// A network: one that exists is never changed.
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

/// A secret: nobody can read what is in it, and only its labels can be changed.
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

/// A config: only its labels can be changed.
fn of_config(write: &RecordedWrite, recording: &Recording) -> Option<StackChange> {
    let name = name_of(&write.body);
    let WriteTarget::Existing { id, .. } = &write.target else {
        return Some(StackChange::new(write, name, Value::Null, write.body.clone()));
    };
    let before = recording.read.by_id(write.kind, id)?["Spec"].clone();
    let after = recording.noted(&write.body, &before);
    let mut change = StackChange::new(write, name, before, after);
    if change.before["Data"] != change.after["Data"] {
        change.words = vec!["its content".into()];
        change.warnings.push(StackWarning::ConfigChanged);
    }
    Some(change)
}

impl Recording {
    /// A spec as the engine will have it, where it has this one now.
    fn noted(&self, sent: &Value, before: &Value) -> Value {
        if self.is_way_back { sent.clone() } else { in_notation_of(sent, before) }
    }
}

/// Puts the names of networks in place of their ids.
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
