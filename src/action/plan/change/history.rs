//! The spec history of a service and the rollback targets that it offers.

use std::time::Duration;

use serde_json::Value;
use skep_cluster::{
    Service, Store,
    spec::{
        Difference, HANDOVER_LABEL, PIN_LABEL, SpecStart, SpecVersion, TEMPORARY_PIN_LABEL,
        TRANSFER_LABEL, differences, is_stopped_spec, start_pin, without_scale,
        without_temporary_changes,
    },
};

use super::Change;
use crate::{
    plan::object::{
        Document, NoPreviousSpec, Refusal,
        constraints::add_constraint,
        document::{missing_references, set_field},
        policy::{has_canary_policy, set_policy, update_policy},
        rotations::undone_secret_rotations,
    },
    spec::image::image_of,
};

/// A freshly read service and its spec history.
#[derive(Clone, Debug, PartialEq)]
pub struct ServiceHistory {
    /// The current state of the service.
    pub document: Document,
    /// The stored specs, newest first. The first was current when skep last saw the service.
    pub versions: Vec<SpecVersion>,
    /// The reason why the history is empty or incomplete.
    pub incomplete_reason: Option<String>,
}

/// A spec that a service can be rolled back to.
#[derive(Clone, Debug, PartialEq)]
pub struct RollbackTarget {
    /// The change to apply: either the engine's built-in rollback or an update to the spec.
    pub change: Change,
    /// The history entry, or `None` if only the engine knows the spec.
    pub version: Option<SpecVersion>,
    pub image: String,
    /// Descriptions of the differences from the current spec, with secrets masked.
    pub changes: Vec<Difference>,
    /// The objects that the spec refers to but that no longer exist. These prevent the rollback.
    pub missing_references: Vec<String>,
    /// How long the spec was active, if it has been replaced and both times are known exactly.
    pub active_duration: Option<Duration>,
    /// Like `active_duration`, but includes the adjacent specs that have the same task template.
    pub template_duration: Option<Duration>,
    /// When the next spec took effect.
    pub next: Option<SpecStart>,
    /// Whether the next change restored the preceding spec.
    pub is_undone: bool,
    /// Whether the spec differs from the current spec only in its update policy.
    pub is_policy_only: bool,
}

impl RollbackTarget {
    /// Returns true if the engine rolled the spec back because its tasks failed.
    pub fn has_failed(&self) -> bool {
        self.next.is_some_and(|next| next.is_auto_rollback)
    }

    /// Returns how long the task template was active, if that was too short for its tasks to start.
    pub fn brief_duration(&self) -> Option<Duration> {
        self.template_duration.filter(|lasted| *lasted < MIN_RUN_TIME && !self.has_failed())
    }
}

/// Returns true if two specs are equal apart from their update policies.
pub(in crate::plan) fn is_same_except_policy(spec: &Value, other: &Value) -> bool {
    let mut spec = spec.clone();
    set_policy(&mut spec, update_policy(other));
    differences(&spec, other).is_empty()
}

/// Returns true if a rollback from `current` to `previous` would bring back something that skep
/// wrote for its own purposes: a stop, a canary's policy, a handover or the marks of a transfer.
pub(in crate::plan) fn restores_temporary_change(previous: &Value, current: &Value) -> bool {
    let has_label = |spec: &Value, label: &str| spec["Labels"].get(label).is_some();
    let is_marked = |spec: &Value| {
        [TRANSFER_LABEL, TEMPORARY_PIN_LABEL, HANDOVER_LABEL].iter().any(|l| has_label(spec, l))
    };
    is_marked(previous)
        || has_canary_policy(previous) && !has_canary_policy(current)
        || is_stopped_spec(previous) && !is_stopped_spec(current)
}

/// A spec that was replaced within this time may never have run.
const MIN_RUN_TIME: Duration = Duration::from_secs(10);

impl ServiceHistory {
    /// Returns the specs that differ from the current spec, newest first. The engine's own rollback
    /// target comes first if it differs.
    pub fn rollback_targets(&self, store: &Store) -> Vec<RollbackTarget> {
        let current = &self.document.spec;
        let reverted = reverted_versions(self.versions.iter().rev());
        let target = |change: Change, spec: &Value, version: Option<&SpecVersion>| RollbackTarget {
            image: image_of(spec).unwrap_or_default().to_owned(),
            changes: store.describe_differences(current, spec),
            missing_references: missing_references(spec, store),
            active_duration: version.and_then(|version| self.active_duration(version)),
            template_duration: version.and_then(|version| self.template_duration(version)),
            next: version.and_then(|version| Some(self.newer(version)?.start())),
            is_undone: version.is_some_and(|version| reverted.contains(&version.version)),
            is_policy_only: is_same_except_policy(spec, current),
            version: version.cloned(),
            change,
        };
        let lasting = without_temporary_changes(current);
        let mut listed = vec![lasting.clone()];
        let mut targets = Vec::new();
        // The engine's rollback must not bring a temporary change back.
        let previous = self.document.previous.as_ref();
        let previous = previous.filter(|spec| {
            without_temporary_changes(spec) == **spec && !restores_temporary_change(spec, current)
        });
        let previous = previous.map(|spec| (with_force_update_of(current, spec), spec));
        if let Some((normalized, previous)) =
            previous.filter(|(_, spec)| !differences(current, spec).is_empty())
            && !differences(&lasting, &normalized).is_empty()
        {
            let is_previous = |entry: &&SpecVersion| differences(&entry.spec, previous).is_empty();
            targets.push(target(
                Change::Rollback,
                previous,
                self.versions.iter().find(is_previous),
            ));
            listed.push(normalized);
        }
        for version in &self.versions {
            let spec = with_force_update_of(current, &version.spec);
            let spec = with_rotated_secrets_of(current, spec, store);
            if listed.iter().all(|known| !differences(known, &spec).is_empty()) {
                targets.push(target(Change::Restore(Box::new(spec.clone())), &spec, Some(version)));
                listed.push(spec);
            }
        }
        targets
    }

    /// Returns the change that undoes the last update that a user made. After a canary rollout, a
    /// drain or a backup, the engine's previous spec is a temporary one, so the spec before it
    /// comes from skep's history.
    pub(in crate::plan) fn last_update_undo(&self, store: &Store) -> Result<Change, Refusal> {
        let Document { spec, previous, .. } = &self.document;
        if previous.as_ref() == Some(spec) {
            return Err(Refusal::NoPreviousSpec(NoPreviousSpec::Identical));
        }

        // The previous spec is now the one that was rolled back, so a retry would bring that back.
        if self.was_rolled_back(store) {
            let message = "its last change was a rollback. To undo that, use 'skep service \
                           update', or press r on it alone in the UI";
            return Err(Refusal::NoEffect(message.into()));
        }

        // An operation that is still unfinished must be finished or undone first.
        let is_finished = without_temporary_changes(spec) == *spec;
        let is_temporary = |previous: &Value| restores_temporary_change(previous, spec);
        if is_finished && previous.as_ref().is_some_and(is_temporary) {
            // Without a stored spec, the engine's rollback is refused with the reason.
            return Ok(self.undo_from_history(store).unwrap_or(Change::Rollback));
        }
        Ok(Change::Rollback)
    }

    /// Returns true if the last change to the service was a rollback, by the engine or by skep.
    fn was_rolled_back(&self, store: &Store) -> bool {
        let service = self.document.target.service().and_then(|id| store.service(id));
        let was_restored = self.versions.first().is_some_and(|latest| {
            latest.action.as_deref() == Some(Change::Rollback.history_name())
                && differences(&latest.spec, &self.document.spec).is_empty()
        });
        service.is_some_and(Service::was_rolled_back)
            || was_restored && self.document.previous.is_some()
    }

    /// Returns the change to the newest stored spec that differs in more than the update policy. It
    /// keeps the pin with which skep has tied the service to its data.
    fn undo_from_history(&self, store: &Store) -> Option<Change> {
        let current = &self.document.spec;
        let mut targets = self.rollback_targets(store).into_iter();
        targets.find_map(|target| match (target.change, start_pin(current)) {
            _ if target.is_policy_only => None,
            (Change::Restore(mut spec), Some(pin)) if start_pin(&spec).is_none() => {
                add_constraint(&mut spec, pin).ok()?;
                set_field(&mut spec, &["Labels", PIN_LABEL], pin).ok()?;
                (!is_same_except_policy(&spec, current)).then_some(Change::Restore(spec))
            }
            (change, _) => Some(change),
        })
    }

    /// Returns the version that followed `version`.
    fn newer(&self, version: &SpecVersion) -> Option<&SpecVersion> {
        self.versions.iter().rfind(|entry| entry.version > version.version)
    }

    /// Returns how long a spec was active, if both its start and its end are known exactly.
    fn active_duration(&self, version: &SpecVersion) -> Option<Duration> {
        let newer = self.newer(version)?;
        (version.exactly && newer.exactly).then(|| version.at.age(newer.at))
    }

    /// Returns how long tasks ran the template of `version`. A scale does not interrupt them.
    fn template_duration(&self, version: &SpecVersion) -> Option<Duration> {
        let is_same =
            |other: &&SpecVersion| other.spec["TaskTemplate"] == version.spec["TaskTemplate"];
        let older = self.versions.iter().filter(|other| other.version <= version.version);
        let first = older.take_while(is_same).last()?;
        let mut newer = self.versions.iter().rev().filter(|other| other.version > version.version);
        let end = newer.find(|other| !is_same(other))?;
        (first.exactly && end.exactly).then(|| first.at.age(end.at))
    }
}

/// Returns the versions of the specs that were reverted every time they were applied, meaning that
/// the next change restored the preceding spec. `versions` must be sorted oldest first.
pub(in crate::plan) fn reverted_versions<'v>(
    versions: impl Iterator<Item = &'v SpecVersion>,
) -> Vec<u64> {
    let versions: Vec<(u64, Value)> = versions
        .map(|entry| {
            let mut normalized = without_scale(&entry.spec);
            set_policy(&mut normalized, &Value::Null);
            (entry.version, normalized)
        })
        .collect();
    // Identify each spec by the index of its first occurrence.
    let first_of =
        |spec: &Value| versions.iter().position(|(_, entry)| entry == spec).unwrap_or_default();
    let first: Vec<usize> = versions.iter().map(|(_, spec)| first_of(spec)).collect();
    let is_undone = |index: usize| {
        index > 0
            && first.get(index + 1) == Some(&first[index - 1])
            && first[index - 1] < first[index]
    };
    let is_always_undone =
        |index: usize| (0..versions.len()).filter(|n| first[*n] == first[index]).all(is_undone);
    (0..versions.len())
        .filter(|index| is_always_undone(*index))
        .map(|index| versions[index].0)
        .collect()
}

/// Returns `spec` with the rotated secrets of `current`. If those are the only difference, `spec`
/// stays as it is, because choosing it undoes the rotation on purpose.
fn with_rotated_secrets_of(current: &Value, spec: Value, store: &Store) -> Value {
    let mut kept = spec.clone();
    for rotation in undone_secret_rotations((current, &spec), store) {
        rotation.keep_secret_in(&mut kept);
    }
    if differences(current, &kept).is_empty() { spec } else { kept }
}

/// Returns `spec` with the current `ForceUpdate` counter. Restoring the old counter would replace
/// tasks needlessly.
pub(in crate::plan) fn with_force_update_of(current: &Value, spec: &Value) -> Value {
    let mut spec = spec.clone();
    if let Some(template) = spec.get_mut("TaskTemplate").and_then(Value::as_object_mut) {
        match current["TaskTemplate"].get("ForceUpdate") {
            Some(force) => drop(template.insert("ForceUpdate".into(), force.clone())),
            None => drop(template.shift_remove("ForceUpdate")),
        }
    }
    spec
}
