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
use skep_base::sort::SharedSort;
use skep_cluster::{
    IMAGE_LABEL, STACK_LABEL, Service, StackDeploy, Timestamp, UnfinishedDeploy,
    hosts::reference_key,
    spec::{SpecVersion, without_scale},
};

/// An external deploy is assumed to write all of its services within this time.
pub(super) const DEPLOY_WINDOW: Duration = Duration::from_secs(15);
/// A write that only scales a service belongs to a deploy if it is this close to another write.
const MAX_SCALE_GAP: Duration = Duration::from_secs(2);
/// The longest pause between two writes of a deploy, during which Docker may query a registry.
const MAX_WRITE_GAP: Duration = Duration::from_secs(5);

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
        index: usize,
        versions: &'v [SpecVersion],
    ) -> Option<&'v SpecVersion> {
        if self.deploy.who.is_some()
            && let Some(recorded) =
                versions.iter().rfind(|entry| entry.deploys.contains(&self.deploy))
        {
            return Some(recorded);
        }
        let written = self.written.iter().find(|(member, _)| *member == index);
        let at = written.map_or(self.deploy.at, |(_, at)| *at);
        // The deploy may have rewritten a spec that a rollback had already restored.
        let is_rewrite = |deploy: &StackDeploy| deploy.who.is_none() && deploy.at == at;
        let is_match = |entry: &&SpecVersion| {
            entry.exactly && entry.at == at && !entry.is_rollback()
                || entry.deploys.iter().any(is_rewrite)
        };
        if let Some(exact) = versions.iter().rfind(is_match).filter(|_| written.is_some()) {
            return Some(exact);
        }
        // The oldest known spec may be the deployed one, since it predates skep's first snapshot.
        let known = versions.iter().take_while(|entry| entry.at <= at || !entry.exactly);
        // A rollback does not count as a deploy.
        let last = known.enumerate().filter(|(_, entry)| !entry.is_rollback()).last();
        last.map(|(index, entry)| {
            restored_by_rollback(entry, versions.get(index + 1)).unwrap_or(entry)
        })
    }
}

impl KnownDeploy {
    /// Returns true if the deploy was seen to write the member at this index.
    pub fn has_written(&self, index: usize) -> bool {
        self.written.iter().any(|(member, _)| *member == index)
    }
}

/// Returns `next` if it is a rollback of a change that skep did not observe.
///
/// The restored spec predates that change, so it is the deployed spec. The exception is a change to
/// the image label, which only a deploy makes.
fn restored_by_rollback<'v>(
    change: &SpecVersion,
    next: Option<&'v SpecVersion>,
) -> Option<&'v SpecVersion> {
    next.filter(|next| {
        !change.exactly
            && next.is_rollback()
            && image_label(&change.spec) == image_label(&next.spec)
    })
}

/// Returns the deploys that were made with skep, oldest first.
pub(super) fn skep_deploys(members: &[Member<'_>]) -> Vec<KnownDeploy> {
    let all = members.iter().flat_map(|(_, versions)| versions).flat_map(|entry| &entry.deploys);
    let mut all: Vec<&StackDeploy> = all.filter(|deploy| deploy.who.is_some()).collect();
    all.shared_sort_by_key(|deploy| deploy.at);
    all.dedup();
    all.into_iter()
        .map(|deploy| KnownDeploy { deploy: deploy.clone(), written: Vec::new() })
        .collect()
}

/// Returns the skep deploys in the history of the stack's removed services. These may be the only
/// record if every service was removed.
pub(super) fn deploys_of_removed(stack: &str, histories: &[Vec<SpecVersion>]) -> Vec<KnownDeploy> {
    let is_own = |versions: &&Vec<SpecVersion>| {
        versions.last().is_some_and(|last| last.spec["Labels"][STACK_LABEL] == *stack)
    };
    let deploys = histories.iter().filter(is_own).flatten().flat_map(|entry| &entry.deploys);
    let by_skep = deploys.filter(|deploy| deploy.who.is_some());
    by_skep.map(|deploy| KnownDeploy { deploy: deploy.clone(), written: Vec::new() }).collect()
}

/// A write that may belong to an external deploy.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Write {
    at: Timestamp,
    /// The index of the service among the members.
    member: usize,
    evidence: Evidence,
    /// Whether this is the first write to the service that skep knows of.
    is_first: bool,
}

/// The evidence that a write belongs to a deploy, from weakest to strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Evidence {
    /// Only the replica count changed. The write may be part of a deploy but does not indicate one.
    Scale,
    /// An ordinary update that any client could have made.
    Ordinary,
    /// The spec was rewritten without changes.
    Rewritten,
    /// The service was created, which usually means a deploy.
    Created,
    /// The image label changed, which only a deploy does.
    ImageLabelChanged,
}

/// Returns the inferred external deploys, oldest first.
///
/// A write that was in flight when skep was killed has no recorded author. It is excluded so that
/// it is not mistaken for an external deploy.
pub(super) fn external_deploys(
    members: &[Member<'_>],
    unfinished: Option<&UnfinishedDeploy>,
) -> Vec<KnownDeploy> {
    let mut deploys = infer_deploys(members);
    let in_flight =
        unfinished.and_then(|entry| Some((entry.deploy.at, entry.changes.get(entry.applied)?)));
    if let Some((started_at, write)) = in_flight {
        deploys.retain(|known| {
            let [(only, at)] = known.written.as_slice() else { return true };
            let name = &members[*only].0.name;
            *at < started_at || !write.split(' ').any(|word| word == &**name)
        });
    }
    deploys
}

fn infer_deploys(members: &[Member<'_>]) -> Vec<KnownDeploy> {
    let mut writes: Vec<Write> = Vec::new();
    for (member, (service, versions)) in members.iter().enumerate() {
        // Ignore the creation of a service that skep created, whatever the engine's clock says.
        let created_at =
            service.created.filter(|_| versions.first().is_none_or(|entry| entry.who.is_none()));
        writes.extend(created_at.map(|at| Write {
            at,
            member,
            evidence: Evidence::Created,
            is_first: true,
        }));
        let mut before: Option<(Value, &Value)> = None;
        for (n, entry) in versions.iter().enumerate() {
            let rewrites = entry.deploys.iter().filter(|deploy| deploy.who.is_none());
            let rewrite_at =
                |at| Write { at, member, evidence: Evidence::Rewritten, is_first: false };
            writes.extend(rewrites.map(|deploy| rewrite_at(deploy.at)));
            let unscaled = without_scale(&entry.spec);
            let is_external =
                entry.exactly && entry.action.is_none() && matches_image_label(&entry.spec);
            if is_external && Some(entry.at) != created_at {
                let evidence = match &before {
                    Some((_, before)) if image_label(before) != image_label(&entry.spec) => {
                        Evidence::ImageLabelChanged
                    }
                    Some((before, _)) if *before == unscaled => Evidence::Scale,
                    _ => Evidence::Ordinary,
                };
                let is_first = n == 0 || n == 1 && !versions[0].exactly;
                writes.push(Write { at: entry.at, member, evidence, is_first });
            }
            before = Some((unscaled, &entry.spec));
        }
    }
    writes.shared_sort();
    let mut deploys = Vec::new();
    for run in writes.chunk_by(|entry, next| entry.at.age(next.at) <= MAX_WRITE_GAP) {
        // A deploy writes each service once. A second write starts another deploy or is manual.
        let mut rounds: Vec<Vec<Write>> = Vec::new();
        for write in run {
            match rounds
                .last_mut()
                .filter(|round| round.iter().all(|entry| entry.member != write.member))
            {
                Some(round) => round.push(*write),
                None => rounds.push(vec![*write]),
            }
        }
        let max_len = rounds.iter().map(Vec::len).max().unwrap_or_default();
        let is_complete = |round: &[Write]| {
            round.len() == max_len
                || has_evidence(round, Evidence::Created)
                || has_evidence(round, Evidence::ImageLabelChanged)
        };
        for round in &mut rounds {
            if !is_complete(round) {
                continue;
            }
            let is_unrelated_scale = |write: &Write, next: &Write| {
                let gap = write.at.age(next.at).max(next.at.age(write.at));
                write.evidence == Evidence::Scale && gap > MAX_SCALE_GAP
            };
            while let [.., before, last] = round.as_slice()
                && is_unrelated_scale(last, before)
            {
                round.pop();
            }
            while let [first, next, ..] = round.as_slice()
                && is_unrelated_scale(first, next)
            {
                round.remove(0);
            }
            if is_deploy(round, members) {
                deploys.extend(round.last().map(|end| KnownDeploy {
                    deploy: StackDeploy { at: end.at, who: None },
                    written: round.iter().map(|write| (write.member, write.at)).collect(),
                }));
            }
        }
    }
    deploys.shared_sort_by_key(|known| known.deploy.at);
    deploys
}

fn has_evidence(round: &[Write], evidence: Evidence) -> bool {
    round.iter().any(|write| write.evidence == evidence)
}

/// Returns true if a group of writes looks like a deploy, which writes every service in its files.
fn is_deploy(round: &[Write], members: &[Member<'_>]) -> bool {
    let Some(first) = round.first() else { return false };
    let written: BTreeSet<usize> = round.iter().map(|write| write.member).collect();
    let changed = round.iter().filter(|write| write.evidence > Evidence::Scale);
    let changed: BTreeSet<usize> = changed.map(|write| write.member).collect();
    // A service that was written again later may also have been part of this group.
    let was_skipped = |(member, (service, _)): (usize, &Member<'_>)| {
        !written.contains(&member) && self::written(service).is_some_and(|at| at < first.at)
    };
    let skips_services = members.iter().enumerate().any(was_skipped);
    let has_no_history = round.iter().all(|write| write.is_first);
    // Adding a service to a stack that skep deployed does not count as a deploy.
    let is_deployed_by_skep =
        members.iter().flat_map(|(_, all)| all).any(|entry| entry.last_skep_deploy().is_some());
    has_evidence(round, Evidence::ImageLabelChanged)
        || has_evidence(round, Evidence::Created) && !(is_deployed_by_skep && skips_services)
        || changed.len() > 1
            && (has_evidence(round, Evidence::Rewritten) || has_no_history && !skips_services)
}

/// Returns when the spec of a service was last written, even if the write changed nothing.
pub(super) fn written(service: &Service) -> Option<Timestamp> {
    service.update.as_ref().and_then(|update| update.started).or(service.updated)
}

/// Returns the image label, which holds the image from the Compose file of the last deploy.
fn image_label(spec: &Value) -> &Value {
    &spec["Labels"][IMAGE_LABEL]
}

/// Returns true if the image matches the image label. A manual update leaves the label unchanged.
fn matches_image_label(spec: &Value) -> bool {
    let image = spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap_or_default();
    image_label(spec).as_str().is_none_or(|label| is_same_image(label, image))
}

/// Returns true if `image` is the image that a Compose file names, ignoring digests. The Docker CLI
/// shortens a name such as `docker.io/library/nginx` when it adds the digest.
pub(in crate::plan) fn is_same_image(label: &str, image: &str) -> bool {
    let key = |image: &str| reference_key(image.split('@').next().unwrap_or_default());
    key(label) == key(image)
}
