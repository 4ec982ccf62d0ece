//! Decides whether a change separates a service from its data.
//!
//! There is one rule: a change is a loss if a [`Location`] with data is used before it, and may not
//! be used afterward. A location that skep could not look into counts as data.

mod advice;
mod anonymous;
mod homes;
mod moves;

use std::collections::{BTreeMap, BTreeSet};

use skep_cluster::{
    Mount, Node, NodeId, Store,
    hosts::NodeQuery,
    spec::{Placeholders, clean_path},
    volumes::{Contents, Location, Storage},
};

use self::homes::{Homes, User};
use super::{Prediction, Turnover};
use crate::plan::risk::{Advice, DataLoss, LossCause, Starts};

/// The check of one [`Turnover`].
struct DataCheck<'a> {
    change: &'a Turnover<'a>,
    store: &'a Store,
    /// The nodes that may get a task of the changed service.
    candidates: Vec<&'a Node>,
    query: NodeQuery,
    /// The losses, each with the ways to avoid it.
    losses: Vec<(DataLoss, Vec<Advice>)>,
}

/// Returns the losses of `change`, and the lookups that they depend on.
pub(super) fn assess(change: &Turnover<'_>, store: &Store) -> Prediction {
    let service = change.service;
    if service.is_disposable() || service.mode.is_job() || service.is_one_off() {
        return Prediction::default();
    }

    let candidates = moves::candidates(change, store);
    let mut check =
        DataCheck { change, store, candidates, query: NodeQuery::default(), losses: Vec::new() };
    check.check_anonymous_volumes();

    let homes = Homes::find(change, store);
    if let Some(homes) = &homes {
        check.check_mounts(homes);
    }
    check.check_new_volumes(homes.is_some());

    let warnings =
        check.losses.into_iter().map(|(loss, advice)| loss.into_warning(advice)).collect();
    Prediction { warnings, query: check.query, ..Prediction::default() }
}

/// Returns true unless `location` is known to hold no data, and adds the lookups for that answer to
/// `query`. The service may run on `eligible`.
pub(super) fn may_hold_data(
    location: &Location,
    eligible: &[&Node],
    store: &Store,
    query: &mut NodeQuery,
) -> bool {
    request(location, query);
    // A single file is compared with its copies.
    if location.volume.is_none() && eligible.len() <= NodeQuery::MAX_NODES {
        eligible.iter().for_each(|node| request(&location.on(&node.id), query));
    }

    let contents = location.contents(eligible, store);
    if contents == Contents::Unknown && !matches!(location.storage, Storage::Share(_)) {
        query.unknown_data.insert(location.node.clone());
    }
    contents != Contents::Nothing
}

/// Adds the lookups for `location`, which are worth waiting for unless it is a share.
fn request(location: &Location, query: &mut NodeQuery) {
    location.request(query);
    if !matches!(location.storage, Storage::Share(_)) {
        query.data.entry(location.node.clone()).or_default().is_decisive = true;
    }
}

impl DataCheck<'_> {
    /// Returns the mounts that a new task in `slot` gets on `node`.
    fn new_mounts(&self, slot: u64, node: &NodeId) -> Vec<Mount> {
        let service = self.change.service;
        let placeholders = Placeholders { service, slot, task: None, node: self.store.node(node) };
        service.mounts.iter().map(|mount| placeholders.resolve_mount(mount)).collect()
    }

    /// Returns the location that a new task in `slot` has at `path` on `node`.
    fn new_location(&self, slot: u64, node: &NodeId, path: &str) -> Option<Location> {
        let mounts = self.new_mounts(slot, node);
        Location::of(Mount::containing(&mounts, path)?, path, node, self.store)
    }

    fn may_hold_data(&mut self, location: &Location) -> bool {
        may_hold_data(location, &self.candidates, self.store, &mut self.query)
    }

    /// Follows each location that the service uses now through the new mounts, and then through the
    /// nodes on which its tasks may start.
    fn check_mounts(&mut self, homes: &Homes<'_>) {
        let mut still_mounted: BTreeMap<String, Vec<(u64, Location)>> = BTreeMap::new();
        for user in &homes.users {
            let new_mounts = self.new_mounts(user.slot, &user.node);
            // A mount with data can also hide a part of the mount that contains it.
            let hiding = new_mounts.iter().filter(|new| new.holds_data() && !new.is_config_file());
            let targets = user.mounts.iter().chain(hiding).map(|mount| clean_path(&mount.target));

            for path in BTreeSet::from_iter(targets) {
                if let Some(location) = self.check_path(user, &path, &new_mounts) {
                    still_mounted.entry(path).or_default().push((user.slot, location));
                }
            }
        }

        for (path, locations) in still_mounted {
            self.check_moves(&path, locations, homes);
        }
    }

    /// Reports a loss if `path` leads elsewhere for the replacement of `user`, even on the same node.
    /// Returns the location if the replacement still writes to it.
    fn check_path(
        &mut self,
        user: &User<'_>,
        path: &str,
        new_mounts: &[Mount],
    ) -> Option<Location> {
        let store = self.store;
        let service = self.change.service;
        let old = Mount::containing(&user.mounts, path)?;
        if !old.holds_data() || service.discards(path) || service.discards(&old.target) {
            return None;
        }
        let location = Location::of(old, path, &user.node, store)?;

        let new = Mount::containing(new_mounts, path);
        let is_read_only = new.is_some_and(|new| new.read_only);
        let next = self.new_location(user.slot, &user.node, path);
        if let Some(next) = &next {
            if *next != location {
                request(&location, &mut self.query);
                request(next, &mut self.query);
            }
            if location.is_reached_through(next, store) {
                return (!is_read_only).then_some(location);
            }
            // Files that a service only reads often come from a new directory with each release.
            if is_read_only && location.volume.is_none() {
                return None;
            }
        }

        let is_per_task = new.is_some_and(|new| new.is_per_task() && new.is_named_volume());
        if is_per_task && self.change.starts != Some(Starts::Replacements) {
            return None;
        }
        if !self.may_hold_data(&location) || self.is_taken_over(user, path) {
            return None;
        }

        if is_per_task {
            let advice = vec![self.advice_to_discard(&[path.to_owned()])];
            self.report(LossCause::Anonymous, path, None, advice);
        } else {
            let advice = self.advice_to_keep_mount(old, path);
            self.report(LossCause::Unmounted, path, Some(location.describe()), advice);
        }
        None
    }

    /// Returns true if `path` gets a volume that was created and filled for the purpose, which means
    /// after the task of `user` started and for no other service.
    fn is_taken_over(&self, user: &User<'_>, path: &str) -> bool {
        let store = self.store;
        let since = user.task.map_or(self.change.service.updated, |task| task.created);
        let is_prepared = |node: &NodeId| {
            let location = self.new_location(user.slot, node, path)?;
            let name = location.volume.as_deref()?;
            let created = store.node_facts().nodes.get(node)?.volumes.get(name)?.created?;

            // An engine reports whole seconds.
            let is_recent = created.secs_and_nanos().0 >= since?.secs_and_nanos().0;
            let is_unused = store.services_with_volume(name).is_empty();
            Some(is_recent && is_unused && location.contents(&[], store) == Contents::Data)
        };
        self.candidates.iter().any(|node| is_prepared(&node.id) == Some(true))
    }

    /// Records a loss. The paths that have the same cause and the same advice share one.
    fn report(&mut self, cause: LossCause, path: &str, place: Option<String>, advice: Vec<Advice>) {
        let is_same =
            |(loss, known): &(DataLoss, Vec<Advice>)| loss.cause == cause && *known == advice;
        let index = self.losses.iter().position(is_same).unwrap_or_else(|| {
            let service = self.change.service.name.to_string();
            self.losses.push((DataLoss { service, cause, paths: vec![], places: vec![] }, advice));
            self.losses.len() - 1
        });

        let DataLoss { paths, places, .. } = &mut self.losses[index].0;
        for (list, item) in [(paths, Some(path.to_owned())), (places, place)] {
            if let Some(item) = item
                && !list.contains(&item)
            {
                list.push(item);
            }
        }
    }
}
