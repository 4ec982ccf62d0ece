//! Reconstructs the deploys of a stack from the spec history of its services.
//!
//! A skep deploy is recorded with each spec that it wrote or found up to date. External deploys
//! have to be inferred. `docker stack deploy` writes every service in its files exactly once within
//! seconds, including unchanged services. It is also the only command that creates services with a
//! stack label and updates the image label.
//!
//! Other simultaneous changes may be manual. They count as a deploy only if skep has no earlier
//! history of those services.

use std::{collections::BTreeSet, time::Duration};

use serde_json::Value;

use crate::cluster::{
    IMAGE_LABEL, STACK_LABEL, Service, SpecVersion, StackDeploy, Timestamp, UnfinishedDeploy,
    without_scale,
};

/// An external deploy is assumed to write all of its services within this time.
pub(super) const AT_ONCE: Duration = Duration::from_secs(15);
/// A write that only scales a service belongs to a deploy if it is this close to another write.
const PROMPT: Duration = Duration::from_secs(2);
/// The longest pause between two writes of a deploy, during which Docker may query a registry.
const GAP: Duration = Duration::from_secs(5);

/// A service of the stack and its spec history, oldest first.
pub(super) type Member<'s> = (&'s Service, Vec<SpecVersion>);

/// A deploy that was recorded or inferred.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct KnownDeploy {
    /// The time and author of the deploy.
    pub deploy: StackDeploy,
    /// The observed writes of an external deploy, each as a member index and a time.
    written: Vec<(usize, Timestamp)>,
}

impl KnownDeploy {
    /// Returns the spec that a service had after the deploy, whether or not the deploy changed it.
    pub fn spec_of<'v>(
        &self,
        place: usize,
        versions: &'v [SpecVersion],
    ) -> Option<&'v SpecVersion> {
        if self.deploy.who.is_some()
            && let Some(noted) = versions.iter().rfind(|one| one.deploys.contains(&self.deploy))
        {
            return Some(noted);
        }
        let written = self.written.iter().find(|(of, _)| *of == place);
        let at = written.map_or(self.deploy.at, |(_, at)| *at);
        // The deploy may have rewritten a spec that a rollback had already restored.
        let is_again = |deploy: &StackDeploy| deploy.who.is_none() && deploy.at == at;
        let is_it = |one: &&SpecVersion| {
            one.exactly && one.at == at && !one.is_rollback() || one.deploys.iter().any(is_again)
        };
        if let Some(exact) = versions.iter().rfind(is_it).filter(|_| written.is_some()) {
            return Some(exact);
        }
        // The oldest known spec may be the deployed one, since it predates skep's first snapshot.
        let known = versions.iter().take_while(|one| one.at <= at || !one.exactly);
        // A rollback does not count as a deploy.
        let last = known.enumerate().filter(|(_, one)| !one.is_rollback()).last();
        last.map(|(place, one)| undone_by_hand(one, versions.get(place + 1)).unwrap_or(one))
    }
}

impl KnownDeploy {
    /// Returns true if the deploy was seen to write the member at this index.
    pub fn has_written(&self, place: usize) -> bool {
        self.written.iter().any(|(of, _)| *of == place)
    }
}

/// Returns `next` if it is a rollback of a change that skep did not observe.
///
/// The restored spec predates that change, so it is the deployed spec. The exception is a change to
/// the image label, which only a deploy makes.
fn undone_by_hand<'v>(
    change: &SpecVersion,
    next: Option<&'v SpecVersion>,
) -> Option<&'v SpecVersion> {
    next.filter(|next| {
        !change.exactly && next.is_rollback() && noted(&change.spec) == noted(&next.spec)
    })
}

/// Returns the deploys that were made with skep, oldest first.
pub(super) fn by_skep(members: &[Member<'_>]) -> Vec<KnownDeploy> {
    let all = members.iter().flat_map(|(_, versions)| versions).flat_map(|one| &one.deploys);
    let mut all: Vec<&StackDeploy> = all.filter(|deploy| deploy.who.is_some()).collect();
    all.sort_by_key(|deploy| deploy.at);
    all.dedup();
    all.into_iter()
        .map(|deploy| KnownDeploy { deploy: deploy.clone(), written: Vec::new() })
        .collect()
}

/// Returns the skep deploys in the history of the stack's removed services. These may be the only
/// record if every service was removed.
pub(super) fn of_gone(stack: &str, gone: &[Vec<SpecVersion>]) -> Vec<KnownDeploy> {
    let is_own = |versions: &&Vec<SpecVersion>| {
        versions.last().is_some_and(|last| last.spec["Labels"][STACK_LABEL] == *stack)
    };
    let deploys = gone.iter().filter(is_own).flatten().flat_map(|one| &one.deploys);
    let ours = deploys.filter(|deploy| deploy.who.is_some());
    ours.map(|deploy| KnownDeploy { deploy: deploy.clone(), written: Vec::new() }).collect()
}

/// A write that may belong to an external deploy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Write {
    at: Timestamp,
    /// The index of the service among the members.
    of: usize,
    sign: Sign,
    /// Whether this is the first write to the service that skep knows of.
    is_first: bool,
}

/// The evidence that a write belongs to a deploy, from weakest to strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Sign {
    /// Only the replica count changed. The write may be part of a deploy but does not indicate one.
    Scale,
    /// An ordinary update that any client could have made.
    No,
    /// The spec was rewritten without changes.
    Equal,
    /// The service was created, which usually means a deploy.
    Made,
    /// The image label changed, which only a deploy does.
    Certain,
}

/// Returns the inferred external deploys, oldest first.
///
/// A write that was in flight when skep was killed has no recorded author. It is excluded so that
/// it is not mistaken for an external deploy.
pub(super) fn by_others(
    members: &[Member<'_>],
    unfinished: Option<&UnfinishedDeploy>,
) -> Vec<KnownDeploy> {
    let mut deploys = by_signs(members);
    let under_way = unfinished.and_then(|one| Some((one.deploy.at, one.writes.get(one.done)?)));
    if let Some((begun, write)) = under_way {
        deploys.retain(|known| {
            let [(only, at)] = known.written.as_slice() else { return true };
            let name = &members[*only].0.name;
            *at < begun || !write.split(' ').any(|word| word == &**name)
        });
    }
    deploys
}

fn by_signs(members: &[Member<'_>]) -> Vec<KnownDeploy> {
    let mut writes: Vec<Write> = Vec::new();
    for (of, (service, versions)) in members.iter().enumerate() {
        // Ignore the creation of a service that skep created, whatever the engine's clock says.
        let made = service.created.filter(|_| versions.first().is_none_or(|one| one.who.is_none()));
        writes.extend(made.map(|at| Write { at, of, sign: Sign::Made, is_first: true }));
        let mut before: Option<(Value, &Value)> = None;
        for (n, one) in versions.iter().enumerate() {
            let again = one.deploys.iter().filter(|deploy| deploy.who.is_none());
            let equal = |at| Write { at, of, sign: Sign::Equal, is_first: false };
            writes.extend(again.map(|deploy| equal(deploy.at)));
            let bare = without_scale(&one.spec);
            let is_theirs = one.exactly && one.action.is_none() && has_noted_image(&one.spec);
            if is_theirs && Some(one.at) != made {
                let sign = match &before {
                    Some((_, before)) if noted(before) != noted(&one.spec) => Sign::Certain,
                    Some((before, _)) if *before == bare => Sign::Scale,
                    _ => Sign::No,
                };
                let is_first = n == 0 || n == 1 && !versions[0].exactly;
                writes.push(Write { at: one.at, of, sign, is_first });
            }
            before = Some((bare, &one.spec));
        }
    }
    writes.sort();
    let mut deploys = Vec::new();
    for run in writes.chunk_by(|one, next| one.at.age(next.at) <= GAP) {
        // A deploy writes each service once. A second write starts another deploy or is manual.
        let mut rounds: Vec<Vec<Write>> = Vec::new();
        for write in run {
            match rounds.last_mut().filter(|round| round.iter().all(|one| one.of != write.of)) {
                Some(round) => round.push(*write),
                None => rounds.push(vec![*write]),
            }
        }
        let whole = rounds.iter().map(Vec::len).max().unwrap_or_default();
        let is_whole = |round: &[Write]| {
            round.len() == whole || has(round, Sign::Made) || has(round, Sign::Certain)
        };
        for round in &mut rounds {
            if !is_whole(round) {
                continue;
            }
            let is_apart = |write: &Write, next: &Write| {
                let apart = write.at.age(next.at).max(next.at.age(write.at));
                write.sign == Sign::Scale && apart > PROMPT
            };
            while let [.., before, last] = round.as_slice()
                && is_apart(last, before)
            {
                round.pop();
            }
            while let [first, next, ..] = round.as_slice()
                && is_apart(first, next)
            {
                round.remove(0);
            }
            if is_deploy(round, members) {
                deploys.extend(round.last().map(|end| KnownDeploy {
                    deploy: StackDeploy { at: end.at, who: None },
                    written: round.iter().map(|write| (write.of, write.at)).collect(),
                }));
            }
        }
    }
    deploys.sort_by_key(|known| known.deploy.at);
    deploys
}

fn has(round: &[Write], sign: Sign) -> bool {
    round.iter().any(|write| write.sign == sign)
}

/// Returns true if a group of writes looks like a deploy, which writes every service in its files.
fn is_deploy(round: &[Write], members: &[Member<'_>]) -> bool {
    let Some(first) = round.first() else { return false };
    let written: BTreeSet<usize> = round.iter().map(|write| write.of).collect();
    let changed = round.iter().filter(|write| write.sign > Sign::Scale);
    let changed: BTreeSet<usize> = changed.map(|write| write.of).collect();
    // A service that was written again later may also have been part of this group.
    let was_left = |(of, (service, _)): (usize, &Member<'_>)| {
        !written.contains(&of) && self::written(service).is_some_and(|at| at < first.at)
    };
    let leaves_some = members.iter().enumerate().any(was_left);
    let is_unseen = round.iter().all(|write| write.is_first);
    // Adding a service to a stack that skep deployed does not count as a deploy.
    let is_ours = members.iter().flat_map(|(_, all)| all).any(|one| one.deployed_here().is_some());
    has(round, Sign::Certain)
        || has(round, Sign::Made) && !(is_ours && leaves_some)
        || changed.len() > 1 && (has(round, Sign::Equal) || is_unseen && !leaves_some)
}

/// Returns when the spec of a service was last written, even if the write changed nothing.
pub(super) fn written(service: &Service) -> Option<Timestamp> {
    service.update.as_ref().and_then(|update| update.started).or(service.updated)
}

/// Returns the image label, which holds the image from the Compose file of the last deploy.
fn noted(spec: &Value) -> &Value {
    &spec["Labels"][IMAGE_LABEL]
}

/// Returns true if the image matches the image label. A manual update leaves the label unchanged.
fn has_noted_image(spec: &Value) -> bool {
    let image = spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap_or_default();
    noted(spec).as_str().is_none_or(|noted| is_same_image(noted, image))
}

/// Returns true if `image` is the image that a Compose file names, ignoring digests.
pub(super) fn is_same_image(noted: &str, image: &str) -> bool {
    let tag = |image: &str| image.split('@').next().unwrap_or_default().to_owned();
    let (noted, image) = (tag(noted), tag(image));
    noted == image || format!("{noted}:latest") == image
}
