//! The earlier deploys of a stack, and its drift since the last one.

mod deploys;
mod drift;
mod stack;

use serde_json::Value;
use skep_base::sort::SharedSort;
use skep_cluster::{
    STACK_LABEL, ServiceId, StackDeploy, Timestamp, UnfinishedDeploy, spec::SpecVersion,
};

use self::deploys::DEPLOY_WINDOW;
pub(super) use self::deploys::is_same_image;
pub use self::{
    drift::detect_drift,
    stack::{PastDeploy, PastService, past_deploys},
};
use super::scheduled::with_scheduled_replicas_of;
use crate::plan::{
    change::history::{is_same_except_policy, reverted_versions, with_force_update_of},
    object::policy::{has_canary_policy, set_policy, update_policy},
};

/// Provides the stored spec history of services.
pub trait SpecHistorySource {
    /// Returns the specs of a service, oldest first.
    fn versions_of(&mut self, service: &ServiceId) -> Vec<SpecVersion>;

    /// Returns the specs of each removed service that had a spec written since the given time.
    fn removed_services(&mut self, since: Timestamp) -> Vec<Vec<SpecVersion>>;

    /// Returns the last skep deploy of a stack, if it has not finished.
    fn unfinished(&mut self, stack: &str) -> Option<UnfinishedDeploy>;
}

/// Returns the removed services that were part of `deploy`, each with its name and deployed spec.
fn removed_since<'v>(
    deploy: &StackDeploy,
    stack: &str,
    histories: &'v [Vec<SpecVersion>],
) -> Vec<(&'v str, &'v Value)> {
    let services = histories.iter().filter_map(|versions| {
        let deployed = &versions.iter().rfind(|entry| produced_spec(deploy, entry))?.spec;
        let last = &versions.last()?.spec;
        (last["Labels"][STACK_LABEL] == *stack).then_some((last["Name"].as_str()?, deployed))
    });
    let mut services: Vec<(&str, &Value)> = services.collect();
    services.shared_sort_by_key(|(name, _)| *name);
    services
}

/// Returns true if `deploy` produced `version`. An external deploy is matched by time, because it
/// writes all of its services at once, including the unchanged ones.
fn produced_spec(deploy: &StackDeploy, version: &SpecVersion) -> bool {
    if deploy.who.is_some() {
        return version.deploys.contains(deploy);
    }
    let is_near_deploy = |at: Timestamp| at.age(deploy.at).max(deploy.at.age(at)) <= DEPLOY_WINDOW;
    let external_deploys = version.deploys.iter().filter(|entry| entry.who.is_none());
    let is_written = version.exactly && version.who.is_none() && !version.is_rollback();
    is_written && is_near_deploy(version.at)
        || external_deploys.map(|entry| entry.at).any(is_near_deploy)
}

/// Returns the spec to write when rolling a service back to `deployed`.
///
/// The canary policy is temporary. It is never restored, and removing it does not count as a change
/// by itself.
fn rollback_spec(current: &Value, deployed: &Value) -> Value {
    let mut spec = with_scheduled_replicas_of(current, &with_force_update_of(current, deployed));
    let is_left_over = has_canary_policy(current) && is_same_except_policy(&spec, current);
    if is_left_over || has_canary_policy(&spec) {
        set_policy(&mut spec, update_policy(current));
    }
    spec
}
