//! Decides whether Swarm may start a task on a node where its data can't be reached.

use skep_cluster::{
    Mode, Mount, Node, NodeId, Store,
    hosts::{NodeQuery, PathKind},
    scheduling::{is_at_replica_limit, may_run_image, meets_constraints, supports_platform},
    spec::clean_path,
    volumes::{Contents, Location, Storage},
};

use super::{
    DataCheck,
    homes::{Homes, distinct_slots},
    request,
};
use crate::plan::{
    effects::{Placer, Turnover},
    risk::LossCause,
};

/// Returns the nodes that may get a task after `change`.
pub(super) fn candidates<'s>(change: &Turnover<'_>, store: &'s Store) -> Vec<&'s Node> {
    let service = change.service;
    // An unavailable node counts for a task that is placed later, or that waits for its node.
    let is_placed_now = change.placer != Placer::Nobody && !service.mode.is_global();
    let is_candidate = |node: &&Node| {
        if is_placed_now {
            may_run_image(service, node) && Some(&node.id) != change.vacated
        } else {
            meets_constraints(&service.constraints, node)
                && supports_platform(&service.platforms, node)
        }
    };
    store.nodes().filter(is_candidate).collect()
}

impl DataCheck<'_> {
    /// Reports a loss if one of the `locations` at `path`, each with its slot, may end up unused.
    pub(super) fn check_moves(
        &mut self,
        path: &str,
        mut locations: Vec<(u64, Location)>,
        homes: &Homes<'_>,
    ) {
        if self.change.placer == Placer::Nobody && !self.removes_pin(homes) {
            return;
        }
        locations.retain(|(slot, home)| {
            !self.is_used_anyway(&home.node, path, homes)
                && self.may_be_left(*slot, home, path, homes)
        });

        // A transfer and a start place the task themselves, but need the same lookups.
        let service = self.change.service;
        let is_placed_by_skep =
            self.change.placer == Placer::Skep || service.stopped_on().is_some();
        let left = Vec::from_iter(locations.into_iter().map(|(_, location)| location));
        if left.is_empty() || is_placed_by_skep {
            return;
        }

        let may_stay = left.iter().any(|home| self.is_candidate(&home.node));
        let cause = if may_stay { LossCause::MayMove } else { LossCause::Moves };
        let advice = self.advice_for_move(path, &left, homes);
        for home in &left {
            self.report(cause, path, Some(home.describe()), advice.clone());
        }
    }

    pub(super) fn is_candidate(&self, node: &NodeId) -> bool {
        self.candidates.iter().any(|candidate| candidate.id == *node)
    }

    /// Returns true if the change alters constraints that have kept the service on its `homes`.
    pub(super) fn removes_pin(&self, homes: &Homes<'_>) -> bool {
        let Some(before) = self.change.before else { return false };
        let mut allowed = self.store.nodes().filter(|n| meets_constraints(&before.constraints, n));
        before.constraints != self.change.service.constraints
            && !homes.is_ambiguous
            && allowed.all(|node| homes.nodes.contains_key(&node.id))
    }

    /// Returns the number of tasks that the service has whenever it runs.
    pub(super) fn task_count(&self) -> usize {
        let before = self.change.before.map(|before| &before.mode);
        match (&self.change.service.mode, before) {
            (Mode::Replicated(0), Some(Mode::Replicated(replicas)))
            | (Mode::Replicated(replicas), _) => usize::try_from(*replicas).unwrap_or(1).max(1),
            _ => self.candidates.len(),
        }
    }

    pub(super) fn is_per_slot(&self, path: &str) -> bool {
        let service = self.change.service;
        !service.mode.is_global()
            && Mount::containing(&service.mounts, path).is_some_and(Mount::is_per_slot)
    }

    /// Returns true if `home` gets a task that uses its data, or is given up on request. Swarm gives
    /// each task to a node with the fewest tasks of its service, so enough tasks fill every node.
    fn is_used_anyway(&self, home: &NodeId, path: &str, homes: &Homes<'_>) -> bool {
        let Turnover { service, rollout, .. } = self.change;
        let tasks = self.task_count();
        let has_choice = self.candidates.len() > 1 && !service.mode.is_global();
        let may_skip_node = has_choice && (rollout.starts_first || rollout.has_preferences);
        if tasks < self.candidates.len() || may_skip_node {
            return false;
        }

        if has_choice && self.is_per_slot(path) {
            // A slot returns only if its node is the emptiest once the old task has stopped.
            let tasks_on = |node: &NodeId| homes.nodes.get(node).copied().unwrap_or(0);
            let is_emptiest = self.candidates.iter().all(|n| tasks_on(home) <= tasks_on(&n.id));
            return self.is_candidate(home)
                && tasks_on(home) > 0
                && is_emptiest
                && !rollout.is_parallel;
        }

        let needs_fewer_nodes = homes.is_ambiguous || tasks < homes.nodes.len();
        let has_only_homes = self.candidates.iter().all(|node| homes.nodes.contains_key(&node.id));
        self.is_candidate(home) || needs_fewer_nodes && has_only_homes
    }

    /// Returns true if `home` has data, and the task in `slot` may start where it doesn't find it.
    fn may_be_left(&mut self, slot: u64, home: &Location, path: &str, homes: &Homes<'_>) -> bool {
        let Turnover { service, rollout, .. } = self.change;
        let is_full = |node: &NodeId| {
            let tasks = homes.nodes.get(node).copied().unwrap_or(0);
            !rollout.is_parallel && is_at_replica_limit(service.max_per_node, tasks)
        };
        let others = self.candidates.iter().filter(|n| n.id != home.node && !is_full(&n.id));
        let others = Vec::from_iter(others.filter_map(|n| self.new_location(slot, &n.id, path)));
        if others.is_empty() {
            return false;
        }

        request(home, &mut self.query);
        if others.len() < NodeQuery::MAX_NODES {
            others.iter().for_each(|other| other.request(&mut self.query));
        }
        let lacking =
            Vec::from_iter(others.iter().filter(|other| self.lacks_files(other, home, path)));
        if lacking.is_empty() || !self.may_hold_data(home) {
            return false;
        }

        // Only a look at a host path shows that it is shared.
        let is_unknown = |other: &&&Location| {
            matches!(other.storage, Storage::Path(_)) && other.facts(self.store).is_none()
        };
        if lacking.iter().all(|other| is_unknown(&other)) {
            self.query.unknown_data.extend(lacking.iter().map(|other| other.node.clone()));
        }
        true
    }

    /// Returns true if a task may start with `other` at `path`, and not find the files of `home`.
    fn lacks_files(&self, other: &Location, home: &Location, path: &str) -> bool {
        let store = self.store;
        let service = self.change.service;
        if home.is_reached_through(other, store) {
            return false;
        }
        if !matches!(other.storage, Storage::Path(_)) {
            return true;
        }

        // Swarm rejects a task whose bind source is missing.
        if other.is_missing(store) {
            return Mount::containing(&service.mounts, path).is_some_and(|m| m.creates_source);
        }
        // An empty directory outweighs the label, because the share isn't mounted there.
        let is_empty = other.facts(store).is_some_and(|facts| facts.kind == PathKind::Empty);
        is_empty || !service.has_shared_storage()
    }

    /// Checks the local volumes that the service has not used yet. An earlier service may have left
    /// data in them. `has_run` is false if the service has used none of its mounts.
    pub(super) fn check_new_volumes(&mut self, has_run: bool) {
        let Turnover { service, before, .. } = self.change;
        if self.change.placer != Placer::Swarm || !matches!(service.mode, Mode::Replicated(1..)) {
            return;
        }

        for mount in service.mounts.iter().filter(|mount| mount.is_local_volume()) {
            let is_old = before
                .is_some_and(|before| before.mounts.iter().any(|old| old.source == mount.source));
            let path = clean_path(&mount.target);
            let is_exempt = !mount.holds_data() || mount.is_per_task() || service.discards(&path);
            if is_exempt || is_old && has_run {
                continue;
            }

            let mut has_copies = false;
            if self.task_count() == 1 || mount.is_per_slot() {
                for slot in distinct_slots(service) {
                    has_copies |= self.check_existing_copies(slot, &path);
                }
            }
            if !has_copies && !is_old {
                self.warn_if_unpinned(mount, &path);
            }
        }
    }

    /// Reports a loss if the volume at `path` has data on some nodes, and the task in `slot` may
    /// start on another one. Returns true if there are such copies.
    fn check_existing_copies(&mut self, slot: u64, path: &str) -> bool {
        let store = self.store;
        let mut copies = Vec::new();
        for node in store.nodes().filter(|node| node.is_up()).take(NodeQuery::MAX_NODES) {
            let Some(location) = self.new_location(slot, &node.id, path) else { continue };
            location.request(&mut self.query);

            // A node that was not read is no reason to suspect a copy, but it may have one.
            if !store.node_facts().nodes.contains_key(&node.id) {
                self.query.unknown_data.insert(node.id.clone());
            } else if location.contents(&[], store) != Contents::Nothing {
                copies.push((slot, location));
            }
        }

        let nodes = copies.iter().map(|(_, copy)| (copy.node.clone(), 0)).collect();
        let has_copies = !copies.is_empty();
        self.check_moves(path, copies, &Homes { users: Vec::new(), nodes, is_ambiguous: true });
        has_copies
    }

    /// Warns while a pin still costs nothing, if the next update would be a loss.
    fn warn_if_unpinned(&mut self, mount: &Mount, path: &str) {
        // Services that share a volume get a warning of their own, with a pin that suits them all.
        let is_shared = !self.store.services_with_volume(&mount.source).is_empty();
        if self.task_count() < self.candidates.len() && !is_shared {
            let advice = self.advice_for_new_volume();
            let place = format!("the volume {}", mount.source);
            self.report(LossCause::NotPinnedYet, path, Some(place), advice);
        }
    }
}
