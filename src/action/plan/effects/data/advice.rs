//! Chooses the change that avoids a loss.

use std::collections::BTreeSet;

use skep_base::text::{name_list, shell_quote};
use skep_cluster::{
    Mount, Node, NodeId,
    hosts::MountedVolume,
    scheduling::{
        DISCARD_LABEL, DISPOSABLE_LABEL, STORAGE_LABEL, pin_constraint, unmet_constraint,
    },
    volumes::{Location, Storage, Stray},
};

use super::{DataCheck, homes::Homes};
use crate::plan::{
    effects::running_tasks,
    risk::{Addition, Advice, Starts},
};

/// The maximum number of nodes that the advice excludes one by one, or offers to choose from.
const MAX_LISTED_NODES: usize = 6;

impl DataCheck<'_> {
    /// Returns the label that gives up the data at `paths`, and no other.
    pub(super) fn advice_to_discard(&self, paths: &[String]) -> Advice {
        let service = self.change.service;
        let mut mounts =
            service.mounts.iter().chain(self.change.before.into_iter().flat_map(|s| &s.mounts));
        let has_other_data =
            mounts.any(|mount| mount.holds_data() && !paths.iter().any(|path| mount.is_at(path)));

        let label = if has_other_data {
            let listed = service.label(DISCARD_LABEL).into_iter().chain(paths.iter().map(|p| &**p));
            Addition::label(DISCARD_LABEL, &Vec::from_iter(listed).join(","))
        } else {
            Addition::label(DISPOSABLE_LABEL, "true")
        };
        Advice::set("If the data can be lost, allow that", label)
    }

    /// `volumes` has the node of each anonymous volume, and the volume itself if the node was read.
    pub(super) fn advice_for_anonymous_volumes(
        &self,
        paths: &[String],
        volumes: &[(NodeId, Option<&MountedVolume>)],
    ) -> Vec<Advice> {
        let discard = self.advice_to_discard(paths);
        if self.change.starts != Some(Starts::Replacements) {
            return vec![Advice::Manual("Save it with 'skep cp' first.".into()), discard];
        }

        let node = volumes.first().and_then(|(node, _)| self.store.node(node));
        match (volumes, node) {
            ([(_, Some(volume))], Some(node)) if self.task_count() == 1 => {
                let mut advice = self.advice_to_name_volume(volume, node);
                advice.push(discard);
                advice
            }
            _ => {
                let save = "Otherwise, copy it to a named volume, mount that, and pass --fail-on never once.";
                vec![discard, Advice::Manual(save.into())]
            }
        }
    }

    /// Returns the steps that replace an anonymous volume on `node` with a named copy.
    fn advice_to_name_volume(&self, volume: &MountedVolume, node: &Node) -> Vec<Advice> {
        let directory = volume.path.rsplit('/').next().unwrap_or_default();
        let suffix = directory.replace(|c: char| !c.is_ascii_alphanumeric(), "_");
        let name = format!("{}_{suffix}", self.change.service.name);

        let host = self.node_argument(node);
        let copy = format!(
            "skep volume backup {} --node {host} --live --yes -o - | skep volume restore {} - --node {host} --yes",
            shell_quote(&volume.name),
            shell_quote(&name),
            host = shell_quote(&host),
        );

        let target = volume.path.clone();
        let mount =
            Mount { kind: "volume".into(), source: name.into(), target, ..Mount::default() };
        let mut settings = vec![Addition::Mount(mount)];
        if self.candidates.len() > 1 {
            settings.push(Addition::Constraint(pin_constraint(node, self.store)));
        }
        vec![
            Advice::Run("To keep it, copy it to a named volume", copy),
            Advice::Set("Then mount that volume".into(), settings),
        ]
    }

    /// Returns the advice for a `path` that no longer leads to the storage of `old`.
    pub(super) fn advice_to_keep_mount(&self, old: &Mount, path: &str) -> Vec<Advice> {
        if !old.is_at(path) {
            let text =
                format!("Copy the files to the new mount at {path} first, or omit that mount.");
            return vec![Advice::Manual(text)];
        }

        // The advice must have the templates of the spec, and not the values of one task.
        let specified = self.change.before.and_then(|s| s.mounts.iter().find(|m| m.is_at(path)));
        let old = specified.filter(|mount| mount.source.contains("{{")).unwrap_or(old);
        let keep = Advice::set("Mount it as before", Addition::Mount(old.clone()));

        let new = self.change.service.mounts.iter().find(|mount| mount.is_at(path));
        match new.filter(|new| &*new.kind == "bind" && &*old.kind == "bind") {
            Some(new) if new.is_config_file() => vec![Advice::mount_read_only(new), keep],
            Some(new) => vec![keep, Advice::mount_read_only(new)],
            None => vec![keep],
        }
    }

    /// Returns the advice for tasks that may start away from the locations in `left`.
    pub(super) fn advice_for_move(
        &self,
        path: &str,
        left: &[Location],
        homes: &Homes<'_>,
    ) -> Vec<Advice> {
        let store = self.store;
        let service = self.change.service;
        if let Some(mount) = Mount::containing(&service.mounts, path).filter(|m| m.is_config_file())
        {
            return vec![Advice::mount_read_only(mount)];
        }

        let is_on_share =
            |home: &Location| matches!(home.storage, Storage::Path(_)) && home.is_shared(store);
        let has_unread_node =
            self.candidates.iter().any(|n| !store.node_facts().nodes.contains_key(&n.id));
        let is_host_path = left.iter().all(|home| matches!(home.storage, Storage::Path(_)));
        let declare_shared = Advice::set(
            "If all nodes share the path, declare that",
            Addition::label(STORAGE_LABEL, "shared"),
        );
        let may_be_shared = is_host_path && has_unread_node && !service.has_shared_storage();
        if may_be_shared && left.iter().all(is_on_share) {
            return vec![declare_shared];
        }

        let nodes = BTreeSet::from_iter(left.iter().map(|home| &home.node));
        let mut advice = if homes.is_ambiguous && nodes.len() > 1 && self.task_count() == 1 {
            self.advice_to_choose(&nodes)
        } else if let Some(node) = nodes.first().filter(|_| self.has_one_home(&nodes, homes)) {
            self.advice_for_one_home(node, homes)
        } else {
            self.advice_for_several_homes(path, &nodes, homes)
        };
        // Nobody has seen whether the path is on a share.
        if may_be_shared && left.iter().all(|home| home.facts(store).is_none()) {
            advice.push(declare_shared);
        }
        advice.extend(left.iter().find_map(|home| self.advice_about_other_copy(home)));
        advice
    }

    /// Points out that a pin to `home` would keep the service apart from another user of its volume.
    fn advice_about_other_copy(&self, home: &Location) -> Option<Advice> {
        let Storage::Local(volume) = &home.storage else { return None };
        let store = self.store;
        for other in store.services_with_volume(volume) {
            let tasks = running_tasks(other, store);
            let nodes = BTreeSet::from_iter(tasks.iter().filter_map(|task| task.node.as_ref()));
            if other.id != self.change.service.id
                && !nodes.contains(&home.node)
                && let Some(node) = nodes.first()
            {
                return Some(Advice::Manual(format!(
                    "{} uses another copy on {}. To share one, pin both to its node and pass \
                     --fail-on never once.",
                    other.name,
                    store.node_label(node)
                )));
            }
        }
        None
    }

    fn has_one_home(&self, left: &BTreeSet<&NodeId>, homes: &Homes<'_>) -> bool {
        if homes.is_ambiguous { left.len() == 1 } else { homes.nodes.len() == 1 }
    }

    /// Offers a pin to each of `nodes`, any of which may have the current data.
    fn advice_to_choose(&self, nodes: &BTreeSet<&NodeId>) -> Vec<Advice> {
        let mut nodes = Vec::from_iter(nodes.iter().filter_map(|id| self.store.node(id)));
        nodes.sort_unstable_by_key(|node| &node.hostname);

        let text = "Pin it to the node with its data, which 'skep volume ls' shows.";
        let mut advice = vec![Advice::Manual(text.into())];
        for node in nodes.into_iter().take(MAX_LISTED_NODES) {
            let pin = Addition::Constraint(pin_constraint(node, self.store));
            advice.push(Advice::set(&format!("For {}", self.store.node_label(&node.id)), pin));
        }
        advice
    }

    fn advice_for_one_home(&self, id: &NodeId, homes: &Homes<'_>) -> Vec<Advice> {
        let store = self.store;
        let service = self.change.service;
        let Some(home) = store.node(id) else {
            let text =
                "Its node has left the Swarm. Restore a backup, and pass --fail-on never once.";
            return vec![Advice::Manual(text.into())];
        };
        let pin = pin_constraint(home, store);

        let stray = self.change.before.and_then(|before| Stray::of_service(before, store));
        let was_left =
            |node: &Node| stray.iter().flat_map(|s| &s.left).any(|(id, _)| *id == node.id);
        if let [only] = self.candidates[..]
            && was_left(only)
        {
            return vec![Advice::Return(store.node_label(&only.id))];
        }
        if !self.is_candidate(id)
            && let Some(target) = self.target_of_move(id)
        {
            return vec![Advice::Move(self.node_argument(target))];
        }
        if let Some(constraint) = unmet_constraint(&service.constraints, home) {
            let node = store.node_label(id);
            return vec![Advice::Manual(format!(
                "Omit the constraint {constraint}, and keep it on {node} with {pin}."
            ))];
        }
        if self.change.vacated.is_some() {
            return vec![Advice::set("Let it wait for its node", Addition::Constraint(pin))];
        }

        // A pin would tie a service that has strayed to its new copy.
        if stray.is_some() && !self.removes_pin(homes) {
            let name = shell_quote(&service.name);
            let text = format!("It may have older data on another node. Run 'skep why {name}'.");
            let keep = Advice::set("To keep the current copy, pin it", Addition::Constraint(pin));
            return vec![Advice::Manual(text), keep];
        }
        vec![Advice::Pin(pin)]
    }

    /// Returns a node to which `skep service move` can take the service from `home`.
    fn target_of_move(&self, home: &NodeId) -> Option<&Node> {
        let store = self.store;
        let before = self.change.before?;
        let is_movable = |mount: &Mount| {
            let is_own = store.services_with_volume(&mount.source).len() == 1;
            mount.is_local_volume() && is_own && !mount.source.contains("{{")
        };
        let is_read = |node: &NodeId| store.node_facts().nodes.contains_key(node);

        let mut with_data = before.mounts.iter().filter(|mount| mount.holds_data());
        if self.task_count() > 1 || !is_read(home) || !with_data.all(is_movable) {
            return None;
        }
        let targets = self.candidates.iter().filter(|node| is_read(&node.id));
        targets.min_by_key(|node| &node.hostname).copied()
    }

    /// Returns the settings that bring each replica back to a node with its data.
    fn advice_for_several_homes(
        &self,
        path: &str,
        left: &BTreeSet<&NodeId>,
        homes: &Homes<'_>,
    ) -> Vec<Advice> {
        let store = self.store;
        let rollout = self.change.rollout;
        let has_data = |id: &NodeId| {
            if homes.is_ambiguous { left.contains(id) } else { homes.nodes.contains_key(id) }
        };
        let (kept, excluded): (Vec<&Node>, Vec<&Node>) =
            self.candidates.iter().partition(|node| has_data(&node.id));

        let is_vacated = self.change.vacated.is_some();
        let needs_limit = is_vacated || rollout.has_preferences;
        let has_one_per_node = homes.nodes.values().all(|tasks| *tasks == 1);
        let can_return = (is_vacated || left.iter().all(|id| self.is_candidate(id)))
            && self.task_count() >= kept.len()
            && (has_one_per_node || !needs_limit && !self.is_per_slot(path));
        if !can_return || excluded.len() > MAX_LISTED_NODES {
            let mut names = Vec::from_iter(left.iter().map(|id| store.node_label(id)));
            names.sort_unstable();
            let names = name_list(names.iter().map(String::as_str));
            let text = format!(
                "Each replica needs a constraint or a service of its own to stay on {names}."
            );
            return vec![self.advice_to_discard(&[path.to_owned()]), Advice::Manual(text)];
        }

        let exclude = |node: &&Node| pin_constraint(node, store).replacen("==", "!=", 1);
        let mut constraints = Vec::from_iter(excluded.iter().map(exclude));
        constraints.sort_unstable();
        let mut settings = Vec::from_iter(constraints.into_iter().map(Addition::Constraint));
        if needs_limit {
            settings.push(Addition::OnePerNode);
        }
        if rollout.starts_first {
            settings.push(Addition::StopFirst);
        }
        if rollout.is_parallel && (needs_limit || self.is_per_slot(path)) {
            settings.push(Addition::OneAtATime);
        }
        vec![Advice::Set("Keep the replicas on their nodes".into(), settings)]
    }

    /// Returns a pin for a service that has no data yet.
    pub(super) fn advice_for_new_volume(&self) -> Vec<Advice> {
        let first = self.candidates.iter().min_by_key(|node| &node.hostname);
        match first.filter(|_| self.task_count() == 1) {
            Some(node) => vec![Advice::Pin(pin_constraint(node, self.store))],
            None => vec![Advice::Manual("Constrain it to one node for each replica.".into())],
        }
    }

    /// Returns the name with which a command selects `node`.
    fn node_argument(&self, node: &Node) -> String {
        if self.store.has_duplicate_hostname(node) {
            node.id.to_string()
        } else {
            node.hostname.to_string()
        }
    }
}
