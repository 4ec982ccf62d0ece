//! Lists the earlier deploys that a whole stack can be rolled back to.

use serde_json::Value;

use super::{
    KeptSpecs, as_deployed,
    deploys::{AT_ONCE, KnownDeploy, Member, by_others, by_skep, of_gone},
    gone_since, is_same_but_for_policy, undone,
};
use crate::action::plan::document::{gone, image_of};
use crate::action::plan::{SkipReason, StackObject, StackWarning};
use crate::cluster::{ServiceId, Stack, StackDeploy, Store, Timestamp, brief_change, differences};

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
    pub stay: Vec<StackWarning>,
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
pub fn past_deploys(store: &Store, stack: &Stack, past: &mut impl KeptSpecs) -> Vec<PastDeploy> {
    let services = stack.services.iter().filter_map(|id| store.service(id));
    let services = services.filter(|service| !service.is_unread);
    let members: Vec<Member<'_>> = services.map(|one| (one, past.of(&one.id))).collect();
    let now: Vec<Value> = members
        .iter()
        .map(|(service, _)| serde_json::from_str(&service.spec).unwrap_or_default())
        .collect();
    let undone: Vec<Vec<u64>> =
        members.iter().map(|(_, versions)| undone(versions.iter())).collect();
    let unfinished = past.unfinished(&stack.name);
    let gone = past.gone(Timestamp::from_secs(0));
    let mut known = by_skep(&members);
    known.extend(by_others(&members, unfinished.as_ref()));
    known.extend(of_gone(&stack.name, &gone));
    known.sort_by_key(|one| one.deploy.at);
    known.dedup_by(|later, one| later.deploy == one.deploy);
    let mut listed: Vec<Vec<PastService>> = Vec::new();
    let mut deploys = Vec::new();
    let mut until = None;
    for known in known.iter().rev() {
        let had = gone_since(&known.deploy, &stack.name, &gone);
        let mut deploy = past_deploy(&stack.name, known, &members, &now, (&undone, &had));
        deploy.until = until.replace(known.deploy.at);
        for (name, spec) in had {
            deploy.make_again(name, spec, store);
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
    fn make_again(&mut self, name: &str, spec: &Value, store: &Store) {
        // Someone has already recreated the service.
        if store.services().any(|service| *service.name == *name) {
            return;
        }
        let lacks = gone(spec, store);
        if !lacks.is_empty() {
            self.skip(name, SkipReason::MissingReferences(lacks));
            return;
        }
        self.is_policy_only = false;
        self.changes.push(brief_change(&self.stack, name, &["recreated".to_owned()]));
        self.services.push(PastService { id: None, name: name.to_owned(), spec: spec.clone() });
    }

    fn skip(&mut self, name: &str, reason: SkipReason) {
        self.stay.push(StackWarning::Skipped {
            kind: StackObject::Service,
            name: name.into(),
            reason,
        });
    }
}

fn past_deploy(
    stack: &str,
    known: &KnownDeploy,
    members: &[Member<'_>],
    now: &[Value],
    (undone, had): (&[Vec<u64>], &[(&str, &Value)]),
) -> PastDeploy {
    let mut past = PastDeploy {
        stack: stack.to_owned(),
        deploy: known.deploy.clone(),
        until: None,
        services: Vec::new(),
        changes: Vec::new(),
        stay: Vec::new(),
        is_undone: false,
        is_policy_only: true,
    };
    for (place, ((service, versions), now)) in members.iter().zip(now).enumerate() {
        let then = known.spec_of(place, versions).map(|then| (&then.spec, Some(then.version)));
        // The service may have been removed and recreated since the deploy.
        let before = || had.iter().find(|(name, _)| *name == &*service.name);
        let Some((then, version)) = then.or_else(|| before().map(|(_, spec)| (*spec, None))) else {
            let is_new = service.created.is_some_and(|at| at > known.deploy.at.later(AT_ONCE));
            let reason = if is_new { SkipReason::CreatedLater } else { SkipReason::NotRecorded };
            past.skip(&service.name, reason);
            continue;
        };
        let spec = as_deployed(now, then);
        let words = differences(now, &spec);
        if !words.is_empty() {
            past.is_policy_only &= is_same_but_for_policy(now, &spec);
            past.is_undone |= version.is_some_and(|version| undone[place].contains(&version));
            past.changes.push(brief_change(stack, &service.name, &words));
        }
        let (id, name) = (Some(service.id.clone()), service.name.to_string());
        past.services.push(PastService { id, name, spec });
    }
    past
}
