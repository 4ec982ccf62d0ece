//! Detects tasks that may start on a node without their bind-mounted files.

use std::collections::BTreeSet;

use skep_cluster::{
    Mount, Node, NodeId, Service, Store,
    hosts::NodeContents,
    scheduling::{may_run, may_run_image, pin_constraint},
    volumes::started_tasks,
};

use super::{
    SpecUpdate,
    volumes::{
        is_idle_after_running, lost_pin, nodes_with_data, replaces_or_revives, stays_mounted,
    },
};
use crate::plan::risk::Risk;

/// Returns true if `mount` is a host path with data, unless it is on a network or cluster file
/// system on each of the service's nodes that could be checked.
pub(in crate::plan) fn may_stay_behind(mount: &Mount, service: &Service, store: &Store) -> bool {
    if !mount.holds_data() {
        return false;
    }
    let Some(path) = mount.host_path() else { return false };

    let homes = nodes_with_data(service, store);
    let nodes = store.nodes().filter(|node| may_run(service, node) || homes.contains(&node.id));
    let contents = nodes.filter_map(|node| store.node_facts().nodes.get(&node.id));
    let mut checked = contents.filter(|node| node.paths.contains_key(path)).peekable();
    checked.peek().is_none() || checked.any(|node| !node.shared_paths.contains(path))
}

/// Returns true if a task of `service` has bind-mounted files to itself that may exist only on
/// its node.
pub(in crate::plan) fn has_local_files(service: &Service, store: &Store) -> bool {
    !service.has_shared_storage()
        && service.exclusive_mounts().any(|mount| may_stay_behind(mount, service, store))
}

/// Returns a warning if evicted tasks may leave bind-mounted files on their node.
pub(super) fn eviction_risk(service: &Service, store: &Store) -> Option<Risk> {
    if let Some(risk) = Relocation::new(service, store).risk(service.exclusive_mounts(), None) {
        return Some(risk);
    }

    let has_files = service.mounts.iter().any(|mount| may_stay_behind(mount, service, store));
    if !has_files || service.has_shared_storage() {
        return None;
    }
    Some(Risk::BindMountsStay { services: vec![service.name.to_string()] })
}

/// Returns a warning if the replacement of a stopped task may start without the task's files.
pub(in crate::plan) fn replacement_risk(service: &Service, store: &Store) -> Option<Risk> {
    let relocation = Relocation::new(service, store);
    relocation.risk(service.exclusive_mounts(), relocation.pin())
}

/// Returns a warning if `update` lets a task start on a node without its files. `updated` is
/// `service` with the new spec.
pub(super) fn update_risk(
    update: SpecUpdate<'_>,
    service: &Service,
    updated: &Service,
    store: &Store,
) -> Option<Risk> {
    if update.replicas().1 == Some(0) {
        return None;
    }

    let relocation = Relocation::new(updated, store);
    let has_run = !relocation.homes.is_empty()
        || is_idle_after_running(update, service)
        || started_tasks(service, store).next().is_some();
    if !has_run {
        return None;
    }

    let kept = updated.exclusive_mounts().filter(|mount| stays_mounted(mount, update));
    if replaces_or_revives(update, service, store) {
        return relocation.risk(kept, relocation.pin());
    }
    let pin = lost_pin(update, service, updated, store)?;
    relocation.risk(kept, Some(pin))
}

/// The nodes that have the files of a service, and the nodes on which a new task may start.
struct Relocation<'a> {
    service: &'a Service,
    /// The nodes that may get a new task.
    candidates: Vec<&'a Node>,
    /// The nodes that are known to have the current files.
    homes: BTreeSet<NodeId>,
    store: &'a Store,
}

impl<'a> Relocation<'a> {
    fn new(service: &'a Service, store: &'a Store) -> Self {
        let candidates = store.nodes().filter(|node| may_run_image(service, node)).collect();
        Self { service, candidates, homes: nodes_with_data(service, store), store }
    }

    /// Returns the warning for the first of `mounts` whose files a new task may not find.
    fn risk<'m>(
        &self,
        mounts: impl Iterator<Item = &'m Mount>,
        pin: Option<String>,
    ) -> Option<Risk> {
        let Self { service, store, .. } = *self;
        if service.mode.is_global() || service.is_disposable() {
            return None;
        }

        for mount in mounts.filter(|mount| may_stay_behind(mount, service, store)) {
            let Some(path) = mount.host_path() else { continue };
            let destinations = self.destinations(mount, path);
            if destinations.is_empty() || !self.may_have_files_in(path) {
                continue;
            }

            // An empty local directory outweighs the label, because the share isn't mounted there.
            let empty_on = self.nodes_with_empty_directory(&destinations, path);
            if empty_on.is_empty() && service.has_shared_storage() {
                continue;
            }
            let service = service.name.to_string();
            return Some(Risk::BindMountMayMove { service, path: path.to_owned(), empty_on, pin });
        }
        None
    }

    /// Returns the candidates on which `path` may hold something other than the task's files.
    fn destinations(&self, mount: &Mount, path: &str) -> Vec<&'a Node> {
        let has_choice = self.candidates.len() > 1;
        // If the node with the files is unknown, a single candidate is assumed to be that node.
        if self.homes.is_empty() && !has_choice {
            return Vec::new();
        }

        // Replicas with a directory of their own can also swap their nodes.
        let may_swap = mount.is_per_slot() && has_choice;
        let is_elsewhere = |node: &&Node| may_swap || !self.homes.contains(&node.id);
        let may_be_local = |node: &&Node| {
            self.contents(&node.id, path).is_none_or(|contents| contents.may_have_local_copy(path))
        };
        self.candidates.iter().copied().filter(is_elsewhere).filter(may_be_local).collect()
    }

    /// Returns true unless `path` is known to have no files on the nodes that the service uses.
    fn may_have_files_in(&self, path: &str) -> bool {
        // A script often reaches only the manager, so an unchecked node may well have files.
        let may_have_files = |home: &NodeId| {
            self.contents(home, path).is_none_or(|contents| contents.may_have_files_in(path))
        };
        self.homes.is_empty() || self.homes.iter().any(may_have_files)
    }

    /// Returns the sorted names of those `nodes` on which `path` is a directory without files.
    fn nodes_with_empty_directory(&self, nodes: &[&Node], path: &str) -> Vec<String> {
        let is_empty = |node: &&&Node| {
            self.contents(&node.id, path).is_some_and(|found| found.empty_paths.contains(path))
        };
        let empty = nodes.iter().filter(is_empty);
        let mut names = Vec::from_iter(empty.map(|node| self.store.node_label(&node.id)));
        names.sort_unstable();
        names
    }

    /// Returns the result of checking `path` on `node`. A template can't be checked.
    fn contents(&self, node: &NodeId, path: &str) -> Option<&'a NodeContents> {
        if path.contains("{{") {
            return None;
        }
        self.store.node_facts().nodes.get(node)
    }

    /// Returns the constraint that keeps the service's only task with its files.
    fn pin(&self) -> Option<String> {
        if self.service.has_several_replicas() || self.homes.len() != 1 {
            return None;
        }
        let home = self.candidates.iter().find(|node| self.homes.contains(&node.id))?;
        Some(pin_constraint(home, self.store))
    }
}
