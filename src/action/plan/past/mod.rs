//! The spec history of a service and the rollback targets that it offers.

mod deploys;
mod drift;
mod stack;

use std::time::Duration;

use serde_json::Value;

use self::deploys::AT_ONCE;
pub use self::{
    drift::drift_of,
    stack::{PastDeploy, PastService, past_deploys},
};
use super::{
    Change, Document,
    document::{gone, image_of},
    rollout::policy::{has_careful_policy, set_policy, update_policy},
};
use crate::cluster::{
    STACK_LABEL, ServiceId, SpecStart, SpecVersion, StackDeploy, Store, Timestamp,
    UnfinishedDeploy, differences, without_scale,
};

/// A freshly read service and its spec history.
#[derive(Clone, Debug, PartialEq)]
pub struct PastSpecs {
    /// The current state of the service.
    pub document: Document,
    /// The stored specs, newest first. The first was current when skep last saw the service.
    pub versions: Vec<SpecVersion>,
    /// The reason why the history is empty or incomplete.
    pub missing: Option<String>,
}

/// A spec that a service can be rolled back to.
#[derive(Clone, Debug, PartialEq)]
pub struct WayBack {
    /// The change to apply: either the engine's built-in rollback or an update to the spec.
    pub change: Change,
    /// The history entry, or `None` if only the engine knows the spec.
    pub version: Option<SpecVersion>,
    pub image: String,
    /// Descriptions of the differences from the current spec, with secrets masked.
    pub changes: Vec<String>,
    /// The objects that the spec refers to but that no longer exist. These prevent the rollback.
    pub gone: Vec<String>,
    /// How long the spec was active, if it has been replaced and both times are known exactly.
    pub lasted: Option<Duration>,
    /// When the next spec took effect.
    pub next: Option<SpecStart>,
    /// Whether the next change restored the preceding spec.
    pub is_undone: bool,
    /// Whether the spec differs from the current spec only in its update policy.
    pub is_policy_only: bool,
}

impl WayBack {
    /// Returns true if the engine rolled the spec back because its tasks failed.
    pub fn has_failed(&self) -> bool {
        self.next.is_some_and(|next| next.by_engine)
    }

    /// Returns how long the spec was active, if that was too short for its tasks to start.
    pub fn moment(&self) -> Option<Duration> {
        self.lasted.filter(|lasted| *lasted < MOMENT && !self.has_failed())
    }
}

/// Provides the stored spec history of services.
pub trait KeptSpecs {
    /// Returns the specs of a service, oldest first.
    fn of(&mut self, service: &ServiceId) -> Vec<SpecVersion>;

    /// Returns the specs of each removed service that had a spec written since the given time.
    fn gone(&mut self, since: Timestamp) -> Vec<Vec<SpecVersion>>;

    /// Returns the last skep deploy of a stack, if it has not finished.
    fn unfinished(&mut self, stack: &str) -> Option<UnfinishedDeploy>;
}

/// Returns the removed services that were part of `deploy`, each with its name and deployed spec.
fn gone_since<'v>(
    deploy: &StackDeploy,
    stack: &str,
    gone: &'v [Vec<SpecVersion>],
) -> Vec<(&'v str, &'v Value)> {
    let had = gone.iter().filter_map(|versions| {
        let then = &versions.iter().rfind(|one| has_spec(deploy, one))?.spec;
        let last = &versions.last()?.spec;
        (last["Labels"][STACK_LABEL] == *stack).then_some((last["Name"].as_str()?, then))
    });
    let mut had: Vec<(&str, &Value)> = had.collect();
    had.sort_by_key(|(name, _)| *name);
    had
}

/// Returns true if `deploy` produced `version`. An external deploy is matched by time, because it
/// writes all of its services at once, including the unchanged ones.
fn has_spec(deploy: &StackDeploy, version: &SpecVersion) -> bool {
    if deploy.who.is_some() {
        return version.deploys.contains(deploy);
    }
    let is_then = |at: Timestamp| at.age(deploy.at).max(deploy.at.age(at)) <= AT_ONCE;
    let again = version.deploys.iter().filter(|one| one.who.is_none());
    let is_written = version.exactly && version.who.is_none() && !version.is_rollback();
    is_written && is_then(version.at) || again.map(|one| one.at).any(is_then)
}

/// Returns true if two specs are equal apart from their update policies.
fn is_same_but_for_policy(one: &Value, other: &Value) -> bool {
    let mut one = one.clone();
    set_policy(&mut one, update_policy(other));
    differences(&one, other).is_empty()
}

/// Returns the spec to write when rolling a service back to `then`.
///
/// The canary policy is temporary. It is never restored, and removing it does not count as a change
/// by itself.
fn as_deployed(now: &Value, then: &Value) -> Value {
    let mut spec = with_force_of(now, then);
    let is_left_over = has_careful_policy(now) && is_same_but_for_policy(&spec, now);
    if is_left_over || has_careful_policy(&spec) {
        set_policy(&mut spec, update_policy(now));
    }
    spec
}

/// A spec that was replaced within this time may never have run.
const MOMENT: Duration = Duration::from_secs(10);

impl PastSpecs {
    /// Returns the specs that differ from the current spec, newest first. The engine's own rollback
    /// target comes first if it differs.
    pub fn ways_back(&self, store: &Store) -> Vec<WayBack> {
        let now = &self.document.spec;
        let undone = undone(self.versions.iter().rev());
        let way = |change: Change, spec: &Value, version: Option<&SpecVersion>| WayBack {
            image: image_of(spec).unwrap_or_default().to_owned(),
            changes: differences(now, spec),
            gone: gone(spec, store),
            lasted: version.and_then(|version| self.lasted(version)),
            next: version.and_then(|version| Some(self.newer(version)?.start())),
            is_undone: version.is_some_and(|version| undone.contains(&version.version)),
            is_policy_only: is_same_but_for_policy(spec, now),
            version: version.cloned(),
            change,
        };
        let mut listed = vec![with_force_of(now, now)];
        let mut ways = Vec::new();
        let previous = self.document.previous.as_ref().map(|spec| (with_force_of(now, spec), spec));
        if let Some((equal, previous)) =
            previous.filter(|(_, spec)| !differences(now, spec).is_empty())
            && !differences(now, &equal).is_empty()
        {
            let is_it = |one: &&SpecVersion| differences(&one.spec, previous).is_empty();
            ways.push(way(Change::Rollback, previous, self.versions.iter().find(is_it)));
            listed.push(equal);
        }
        for version in &self.versions {
            let spec = with_force_of(now, &version.spec);
            if listed.iter().all(|known| !differences(known, &spec).is_empty()) {
                ways.push(way(Change::Restore(Box::new(spec.clone())), &spec, Some(version)));
                listed.push(spec);
            }
        }
        ways
    }

    /// Returns the version that followed `version`.
    fn newer(&self, version: &SpecVersion) -> Option<&SpecVersion> {
        self.versions.iter().rfind(|one| one.version > version.version)
    }

    /// Returns how long a spec was active, if both its start and its end are known exactly.
    fn lasted(&self, version: &SpecVersion) -> Option<Duration> {
        let newer = self.newer(version)?;
        (version.exactly && newer.exactly).then(|| version.at.age(newer.at))
    }
}

/// Returns the versions of the specs that were reverted every time they were applied, meaning that
/// the next change restored the preceding spec. `all` must be sorted oldest first.
fn undone<'v>(all: impl Iterator<Item = &'v SpecVersion>) -> Vec<u64> {
    let all: Vec<(u64, Value)> = all
        .map(|one| {
            let mut bare = without_scale(&one.spec);
            set_policy(&mut bare, &Value::Null);
            (one.version, bare)
        })
        .collect();
    // Identify each spec by the index of its first occurrence.
    let first_of = |spec: &Value| all.iter().position(|(_, one)| one == spec).unwrap_or_default();
    let first: Vec<usize> = all.iter().map(|(_, spec)| first_of(spec)).collect();
    let is_undone = |at: usize| {
        at > 0 && first.get(at + 1) == Some(&first[at - 1]) && first[at - 1] < first[at]
    };
    let is_always = |at: usize| (0..all.len()).filter(|n| first[*n] == first[at]).all(is_undone);
    (0..all.len()).filter(|at| is_always(*at)).map(|at| all[at].0).collect()
}

/// Returns `spec` with the current `ForceUpdate` counter. Restoring the old counter would replace
/// tasks needlessly.
pub(in crate::action::plan) fn with_force_of(now: &Value, spec: &Value) -> Value {
    let mut spec = spec.clone();
    if let Some(template) = spec.get_mut("TaskTemplate").and_then(Value::as_object_mut) {
        match now["TaskTemplate"].get("ForceUpdate") {
            Some(force) => drop(template.insert("ForceUpdate".into(), force.clone())),
            None => drop(template.shift_remove("ForceUpdate")),
        }
    }
    spec
}
