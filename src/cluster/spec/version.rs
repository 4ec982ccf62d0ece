//! The history of a service's specs, any of which can be a rollback target.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::{Service, ServiceId, StackDeploy, Timestamp, UpdateState, UpdateStatus};

/// One entry in a service's spec history.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SpecVersion {
    /// A fingerprint that is equal for equivalent specs, regardless of the engine version.
    #[serde(rename = "hash")]
    pub hash: String,
    /// The service version at which the spec was first seen.
    #[serde(rename = "version")]
    pub version: u64,
    /// The time at which the spec became current.
    #[serde(rename = "at")]
    pub at: Timestamp,
    /// Whether `at` is exact. If not, the spec became current at some earlier time.
    #[serde(rename = "exactly")]
    pub exactly: bool,
    /// The user who applied the spec through skep. The author of other changes is unknown.
    #[serde(rename = "who", default, skip_serializing_if = "Option::is_none")]
    pub who: Option<Arc<str>>,
    /// The skep action that applied the spec, as named in the audit file (`scale`, `deploy`, …).
    /// For changes made outside skep, only [`ROLLBACK_ACTION`] and
    /// [`AUTO_ROLLBACK_ACTION`] are detected.
    #[serde(rename = "action", default, skip_serializing_if = "Option::is_none")]
    pub action: Option<Arc<str>>,
    /// The deploys that applied the spec or found it already matching their files, oldest first.
    /// Only the first and the most recent deploys are stored.
    #[serde(rename = "deploys", default, skip_serializing_if = "Vec::is_empty")]
    pub deploys: Vec<StackDeploy>,
    #[serde(rename = "image")]
    pub image: Arc<str>,
    /// The spec as the engine's JSON. It includes the values of environment variables.
    #[serde(rename = "spec")]
    pub spec: Value,
}

/// A service's current spec, to be added to its history.
#[derive(Clone, Debug, PartialEq)]
pub struct CurrentSpec {
    pub service: ServiceId,
    /// The service's version index.
    pub version: u64,
    /// The time at which the spec became current, if known.
    pub since: Option<Timestamp>,
    /// The spec as the engine's JSON.
    pub spec: Arc<str>,
    /// The previous spec, if the engine has one.
    pub previous: Option<Arc<str>>,
    /// The user and the action, if the spec was applied through skep.
    pub applied_by: Option<(Arc<str>, Arc<str>)>,
    /// Whether the spec was restored by an automatic rollback or by another client's rollback.
    pub is_rollback: bool,
    /// The deploy that applied the spec or found it already matching its files.
    pub deployed: Option<StackDeploy>,
}

/// The stored action name for a rollback that skep observed but did not start.
pub const ROLLBACK_ACTION: &str = "rollback";

/// The stored action name for the engine's automatic rollback of a failed update.
pub const AUTO_ROLLBACK_ACTION: &str = "automatic rollback";

/// When and how a spec became current.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SpecStart {
    pub at: Timestamp,
    /// Whether the engine restored the spec automatically, in which case none of its
    /// tasks is older.
    pub is_auto_rollback: bool,
}

impl From<Timestamp> for SpecStart {
    fn from(at: Timestamp) -> Self {
        Self { at, is_auto_rollback: false }
    }
}

impl SpecVersion {
    /// Returns true if the spec was restored by a rollback that skep observed but did not start.
    pub fn is_rollback(&self) -> bool {
        self.who.is_none()
            && matches!(self.action.as_deref(), Some(ROLLBACK_ACTION | AUTO_ROLLBACK_ACTION))
    }

    /// Returns when and how the spec became current.
    pub fn start(&self) -> SpecStart {
        let is_auto_rollback =
            self.is_rollback() && self.action.as_deref() == Some(AUTO_ROLLBACK_ACTION);
        SpecStart { at: self.at, is_auto_rollback }
    }

    /// Returns the most recent deploy through skep that included this spec.
    pub fn last_skep_deploy(&self) -> Option<&StackDeploy> {
        self.deploys.iter().rfind(|deploy| deploy.who.is_some())
    }
}

impl CurrentSpec {
    /// Creates a record of `spec` with no information about its origin.
    pub fn new(service: ServiceId, version: u64, spec: &Value) -> Self {
        let spec = spec.to_string().into();
        let since = None;
        let previous = None;
        let applied_by = None;
        let deployed = None;
        Self { service, version, since, spec, previous, applied_by, is_rollback: false, deployed }
    }

    /// Returns the action name of the rollback that restored this spec, if any. An automatic
    /// rollback is recognizable because it leaves no previous spec.
    pub fn rollback_action(&self) -> Option<&'static str> {
        let action = if self.previous.is_some() { ROLLBACK_ACTION } else { AUTO_ROLLBACK_ACTION };
        self.is_rollback.then_some(action)
    }
}

impl From<&Service> for CurrentSpec {
    fn from(service: &Service) -> Self {
        Self {
            service: service.id.clone(),
            version: service.version,
            since: current_since(service),
            spec: Arc::clone(&service.spec),
            previous: service.previous.clone(),
            applied_by: None,
            is_rollback: service.update.as_ref().is_some_and(UpdateStatus::is_rollback),
            deployed: detect_identical_deploy(service),
        }
    }
}

/// Returns the time at which a service's spec became current, if it can be determined.
///
/// An automatic rollback keeps the start time of the update that it reverts. While the rollback is
/// in progress, the service's last modification time marks its start instead.
fn current_since(service: &Service) -> Option<Timestamp> {
    let update = service.update.as_ref().filter(|_| service.was_auto_rolled_back());
    match update.map(|update| &update.state) {
        None => service.spec_changed_at(),
        Some(UpdateState::RollbackStarted) => service.updated,
        Some(_) => None,
    }
}

/// Detects a stack deploy that rewrote an identical spec. Only a deploy does this, and it
/// overwrites the service's rollback target.
pub fn detect_identical_deploy(service: &Service) -> Option<StackDeploy> {
    let is_equal = service.previous.as_ref().is_some_and(|previous| *previous == service.spec);
    let at = service.updated.filter(|_| is_equal && service.stack.is_some())?;
    Some(StackDeploy { at, who: None })
}

/// Returns `spec` without its replica count and its force-update counter.
pub fn without_scale(spec: &Value) -> Value {
    let mut spec = spec.clone();
    for (path, field) in [("/Mode/Replicated", "Replicas"), ("/TaskTemplate", "ForceUpdate")] {
        if let Some(Value::Object(part)) = spec.pointer_mut(path) {
            part.shift_remove(field);
        }
    }
    spec
}
