//! Lists the earlier deploys that a whole stack can be rolled back to.

use serde_json::Value;
use skep_base::sort::SharedSort;
use skep_cluster::{
    ServiceId, Stack, StackDeploy, Store, Timestamp,
    spec::{differences, without_temporary_changes},
    summarize_change,
};

use super::{
    SpecHistorySource,
    deploys::{
        DEPLOY_WINDOW, KnownDeploy, Member, deploys_of_removed, external_deploys, skep_deploys,
    },
    is_same_except_policy, removed_since, reverted_versions, rollback_spec,
};
use crate::{
    plan::{object::document::missing_references, risk::Warning, stack::SkipReason},
    spec::{StackObject, image::image_of},
};

/// An earlier deploy of a stack.
#[derive(Clone, Debug, PartialEq)]
pub struct PastDeploy {
    pub stack: String,
    /// The time and author of the deploy.
    pub deploy: StackDeploy,
    /// The time of the next deploy, if any.
    pub until: Option<Timestamp>,
    /// The services as the deploy left them.
    pub services: Vec<PastService>,
    /// The changes that a rollback would make, one line per service, with secrets masked. For
    /// example: `web: image web:2 → web:1`.
    pub changes: Vec<String>,
    /// A warning for each service that a rollback would neither change nor recreate.
    pub skipped: Vec<Warning>,
    /// Whether a spec from this deploy was reverted by the next change.
    pub is_undone: bool,
    /// Whether a rollback would change only update policies.
    pub is_policy_only: bool,
}

/// A service as a deploy left it.
#[derive(Clone, Debug, PartialEq)]
pub struct PastService {
    /// The service ID, or `None` if the service has been removed and must be recreated.
    pub id: Option<ServiceId>,
    pub name: String,
    pub spec: Value,
}

impl PastService {
    pub fn image(&self) -> &str {
        image_of(&self.spec).unwrap_or_default()
    }
}

/// Returns the deploys that differ from the current state of a stack, newest first. If several
/// deploys produced the same state, only the newest is listed.
pub fn past_deploys(
    store: &Store,
    stack: &Stack,
    history: &mut impl SpecHistorySource,
) -> Vec<PastDeploy> {
    let services = stack.services.iter().filter_map(|id| store.service(id));
    let services = services.filter(|service| !service.is_unreadable);
    let members: Vec<Member<'_>> =
        services.map(|entry| (entry, history.versions_of(&entry.id))).collect();
    let current: Vec<Value> = members
        .iter()
        .map(|(service, _)| serde_json::from_str(&service.spec).unwrap_or_default())
        .collect();
    let undone: Vec<Vec<u64>> =
        members.iter().map(|(_, versions)| reverted_versions(versions.iter())).collect();
    let unfinished = history.unfinished(&stack.name);
    let removed_histories = history.removed_services(Timestamp::from_secs(0));
    let mut known = skep_deploys(&members);
    known.extend(external_deploys(&members, unfinished.as_ref()));
    known.extend(deploys_of_removed(&stack.name, &removed_histories));
    known.shared_sort_by_key(|entry| entry.deploy.at);
    known.dedup_by(|later, entry| later.deploy == entry.deploy);
    let mut listed: Vec<Vec<PastService>> = Vec::new();
    let mut deploys = Vec::new();
    let mut until = None;
    for known in known.iter().rev() {
        let removed_services = removed_since(&known.deploy, &stack.name, &removed_histories);
        let mut deploy = past_deploy(
            &stack.name,
            known,
            &members,
            &current,
            (&undone, &removed_services),
            store,
        );
        deploy.until = until.replace(known.deploy.at);
        for (name, spec) in removed_services {
            deploy.recreate(name, spec, store);
        }
        if !deploy.changes.is_empty() && !listed.contains(&deploy.services) {
            listed.push(deploy.services.clone());
            deploys.push(deploy);
        }
    }
    deploys
}

impl PastDeploy {
    /// Adds a removed service to the rollback, provided that every object it uses still exists.
    fn recreate(&mut self, name: &str, spec: &Value, store: &Store) {
        // Someone has already recreated the service.
        if store.services().any(|service| *service.name == *name) {
            return;
        }
        let missing = missing_references(spec, store);
        if !missing.is_empty() {
            self.skip(name, SkipReason::MissingReferences(missing));
            return;
        }
        self.is_policy_only = false;
        self.changes.push(summarize_change(&self.stack, name, &["recreated".to_owned()]));
        self.services.push(PastService { id: None, name: name.to_owned(), spec: spec.clone() });
    }

    fn skip(&mut self, name: &str, reason: SkipReason) {
        self.skipped.push(reason.warning(StackObject::Service, name));
    }
}

fn past_deploy(
    stack: &str,
    known: &KnownDeploy,
    members: &[Member<'_>],
    current: &[Value],
    (undone, removed_services): (&[Vec<u64>], &[(&str, &Value)]),
    store: &Store,
) -> PastDeploy {
    let mut past = PastDeploy {
        stack: stack.to_owned(),
        deploy: known.deploy.clone(),
        until: None,
        services: Vec::new(),
        changes: Vec::new(),
        skipped: Vec::new(),
        is_undone: false,
        is_policy_only: true,
    };
    for (index, ((service, versions), current)) in members.iter().zip(current).enumerate() {
        let deployed =
            known.spec_of(index, versions).map(|deployed| (&deployed.spec, Some(deployed.version)));
        // The service may have been removed and recreated since the deploy.
        let removed_service = || removed_services.iter().find(|(name, _)| *name == &*service.name);
        let Some((deployed, version)) =
            deployed.or_else(|| removed_service().map(|(_, spec)| (*spec, None)))
        else {
            let is_new = service
                .created
                .is_some_and(|at| at > known.deploy.at.saturating_add(DEPLOY_WINDOW));
            let reason = if is_new { SkipReason::CreatedLater } else { SkipReason::NotRecorded };
            past.skip(&service.name, reason);
            continue;
        };
        let spec = rollback_spec(current, deployed);
        let changes = store.differences(current, &spec);
        // A temporary change alone is no reason to offer a rollback.
        if !changes.is_empty()
            && !differences(&without_temporary_changes(current), &spec).is_empty()
        {
            past.is_policy_only &= is_same_except_policy(current, &spec);
            past.is_undone |= version.is_some_and(|version| undone[index].contains(&version));
            past.changes.push(summarize_change(stack, &service.name, &changes));
        }
        let id = Some(service.id.clone());
        let name = service.name.to_string();
        past.services.push(PastService { id, name, spec });
    }
    past
}
