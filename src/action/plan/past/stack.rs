//! Earlier deploys of a stack, to go back to as a whole.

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
    /// Name of the stack.
    pub stack: String,
    /// When, and by whom.
    pub deploy: StackDeploy,
    /// When the next one was made, if there is one.
    pub until: Option<Timestamp>,
    /// The services as it left them.
    pub services: Vec<PastService>,
    /// Changes that going back makes, a text for each service; secrets masked: `web: image web:2 → web:1`.
    pub changes: Vec<String>,
    /// Services that stay as they are, or away, each with the reason.
    pub stay: Vec<StackWarning>,
    /// A spec that it wrote was undone right after it.
    pub is_undone: bool,
    /// Going back changes update policies, and nothing else.
    pub is_policy_only: bool,
}

/// A service as a deploy left it.
#[derive(Clone, Debug, PartialEq)]
pub struct PastService {
    /// Its id; none if it was removed since, and is made again.
    pub id: Option<ServiceId>,
    /// Its name.
    pub name: String,
    /// Its spec.
    pub spec: Value,
}

impl PastService {
    /// Its image.
    pub fn image(&self) -> &str {
        image_of(&self.spec).unwrap_or_default()
    }
}

/// The deploys of a stack that left it other than it is, the newest first, and each state once.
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
    /// Has a service that was removed made again, if all that it uses is still there.
    fn make_again(&mut self, name: &str, spec: &Value, store: &Store) {
        // Somebody else has made it again.
        if store.services().any(|service| *service.name == *name) {
            return;
        }
        let lacks = gone(spec, store);
        if !lacks.is_empty() {
            self.skip(name, SkipReason::MissingReferences(lacks));
            return;
        }
        self.is_policy_only = false;
        self.changes.push(brief_change(&self.stack, name, &["made again".to_owned()]));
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
        // It was removed since, and made again.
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
