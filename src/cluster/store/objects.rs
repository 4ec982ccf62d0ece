//! Applies network, secret and config lists to the store, and answers queries about these objects
//! and the services that use them.

use std::{collections::BTreeSet, sync::Arc};

use skep_base::sort::SharedSort;

use super::{DataKind, Store};
use crate::{
    Config, ConfigId, Drift, Network, NetworkId, NodeId, Relations, Secret, SecretId, Service,
    ServiceId, Stack, StatePart, Subject, Task, Timestamp, Volume,
};

/// The combined progress of a stack's services.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct StackProgress {
    /// The total number of services.
    pub services: usize,
    /// The number of services that have converged.
    pub converged: usize,
    /// The number of services with an update in progress.
    pub updating: usize,
    /// The number of running tasks.
    pub running: u64,
    /// The number of desired tasks.
    pub desired: u64,
    /// The number of tasks that have completed their work.
    pub done: u64,
}

const MAX_REMOVED_NETWORKS: usize = 256;

impl Store {
    pub(super) fn replace_networks(&mut self, networks: Vec<Network>) {
        let is_unchanged = |n: &Network| self.networks.get(&n.id) == Some(n);
        let is_same = networks.len() == self.networks.len() && networks.iter().all(is_unchanged);
        if !self.listed.insert(StatePart::Networks) && is_same {
            return;
        }

        let listed = networks.into_iter().map(|n| (n.id.clone(), n)).collect();
        let earlier = std::mem::replace(&mut self.networks, listed);
        let removed = earlier.into_values().filter(|n| !self.networks.contains_key(&n.id));
        self.removed_networks.splice(0..0, removed.map(|network| (network.id, network.name)));
        self.removed_networks.truncate(MAX_REMOVED_NETWORKS);

        self.objects_changed(StatePart::Networks);
    }

    pub(super) fn replace_secrets(&mut self, secrets: Vec<Secret>) {
        let is_unchanged = |s: &Secret| self.secrets.get(&s.id) == Some(s);
        let is_same = secrets.len() == self.secrets.len() && secrets.iter().all(is_unchanged);
        if !self.listed.insert(StatePart::Secrets) && is_same {
            return;
        }
        self.secrets = secrets.into_iter().map(|s| (s.id.clone(), s)).collect();
        self.objects_changed(StatePart::Secrets);
    }

    pub(super) fn replace_configs(&mut self, configs: Vec<Config>) {
        let is_unchanged = |c: &Config| self.configs.get(&c.id) == Some(c);
        let is_same = configs.len() == self.configs.len() && configs.iter().all(is_unchanged);
        if !self.listed.insert(StatePart::Configs) && is_same {
            return;
        }
        self.configs = configs.into_iter().map(|c| (c.id.clone(), c)).collect();
        self.objects_changed(StatePart::Configs);
    }

    pub(super) fn add_unlisted_network(&mut self, network: Network) {
        if self.unlisted.get(&network.id) != Some(&network) {
            self.unlisted.insert(network.id.clone(), network);
            self.objects_changed(StatePart::Networks);
        }
    }

    pub(super) fn replace_drifts(&mut self, drifts: Vec<Drift>) {
        if self.drifts.as_ref() != Some(&drifts) {
            self.drifts = Some(drifts);
            self.bump_revision(DataKind::Services);
            self.dirty.swarm = true;
        }
    }

    /// Records that an object that a service references does not exist.
    pub(super) fn mark_absent(&mut self, part: StatePart, id: Arc<str>, at: Timestamp) {
        if !self.absent.contains_key(&(part, Arc::clone(&id))) {
            self.bump_revision(DataKind::from_part(part));
            self.mark_users_dirty(part, &id);
            self.absent.insert((part, id), at);
        }
    }

    /// Discards all networks, all secrets or all configs.
    pub(super) fn forget_objects(&mut self, part: StatePart) {
        match part {
            StatePart::Networks => {
                self.networks.clear();
                self.unlisted.clear();
                self.invalidate_wiring();
            }
            StatePart::Secrets => self.secrets.clear(),
            StatePart::Configs => self.configs.clear(),
            _ => {}
        }
        self.listed.remove(&part);
        self.absent.retain(|(absent, _), _| *absent != part);
    }

    /// Records that objects of one kind were added, removed or changed.
    fn objects_changed(&mut self, part: StatePart) {
        self.bump_revision(DataKind::from_part(part));
        self.dirty.swarm = true;
        if part == StatePart::Networks {
            self.invalidate_wiring();
        }
        let exists = |id: &str| match part {
            StatePart::Networks => self.network(id).is_some(),
            StatePart::Secrets => self.secrets.contains_key(id),
            _ => self.configs.contains_key(id),
        };
        let found: Vec<(StatePart, Arc<str>)> = self
            .absent
            .keys()
            .filter(|(absent_part, id)| *absent_part == part && exists(id))
            .cloned()
            .collect();
        for key in found {
            self.mark_users_dirty(part, &key.1);
            self.absent.remove(&key);
        }
    }

    /// Marks the services that reference an object as dirty.
    fn mark_users_dirty(&mut self, part: StatePart, id: &Arc<str>) {
        let relations = self.relations();
        let users = match part {
            StatePart::Networks => relations.on_network(&NetworkId::from(Arc::clone(id))),
            StatePart::Secrets => relations.with_secret(&SecretId::from(Arc::clone(id))),
            _ => relations.with_config(&ConfigId::from(Arc::clone(id))),
        };
        let users = users.to_vec();
        self.dirty.services.extend(users);
    }
}

impl Store {
    /// Returns true if the list of services, networks, secrets or configs is loaded and available.
    /// Otherwise, an object that is missing from the store may still exist.
    pub fn has_list(&self, part: StatePart) -> bool {
        let is_listed = if part == StatePart::Services {
            self.services_listed
        } else {
            self.listed.contains(&part)
        };
        is_listed && self.unavailable.reason(part).is_none()
    }

    /// Returns all Swarm networks in arbitrary order.
    pub fn networks(&self) -> impl ExactSizeIterator<Item = &Network> {
        self.networks.values()
    }

    /// Returns the network with this ID, including unlisted networks such as `host` and `bridge`.
    pub fn network(&self, id: &str) -> Option<&Network> {
        self.networks.get(id).or_else(|| self.unlisted.get(id))
    }

    /// Returns the name of the network with this ID, even if skep has seen its removal.
    pub fn network_name(&self, id: &str) -> Option<&str> {
        let removed = || self.removed_networks.iter().find(|(own, _)| own.as_str() == id);
        self.network(id).map(|network| &*network.name).or_else(|| Some(&*removed()?.1))
    }

    /// Returns the name of any object, or its short ID if it no longer exists.
    pub fn name_of(&self, subject: &Subject) -> String {
        match subject {
            Subject::Node(id) => self.hostname(id).to_owned(),
            Subject::Service(id) => {
                self.service(id).map_or_else(|| id.short().to_owned(), |s| s.name.to_string())
            }
            Subject::Task(id, _) => {
                self.task(id).map_or_else(|| id.short().to_owned(), |task| self.task_name(task))
            }
            Subject::Network(id) => {
                let object = self.network(id.as_str());
                object.map_or_else(|| id.short().to_owned(), |n| n.name.to_string())
            }
            Subject::Secret(id) => {
                let object = self.secret(id.as_str());
                object.map_or_else(|| id.short().to_owned(), |s| s.name.to_string())
            }
            Subject::Config(id) => {
                let object = self.config(id.as_str());
                object.map_or_else(|| id.short().to_owned(), |c| c.name.to_string())
            }
            Subject::Volume(name) => name.to_string(),
            Subject::Container(_, id) => id.short().to_owned(),
            Subject::Stack(name) if name.is_empty() => "services without a stack".to_owned(),
            Subject::Stack(name) => name.to_string(),
            Subject::Other => String::new(),
        }
    }

    /// Returns true if the object is known to have been removed. Returns false if the data is too
    /// incomplete to tell.
    pub fn is_removed(&self, subject: &Subject) -> bool {
        let is_gone = match subject {
            Subject::Service(id) | Subject::Task(_, id) => self.service(id).is_none(),
            Subject::Node(id) => self.nodes_known() && self.node(id).is_none(),
            Subject::Network(id) => {
                self.has_list(StatePart::Networks) && self.network(id.as_str()).is_none()
            }
            Subject::Secret(id) => {
                self.has_list(StatePart::Secrets) && self.secret(id.as_str()).is_none()
            }
            Subject::Config(id) => {
                self.has_list(StatePart::Configs) && self.config(id.as_str()).is_none()
            }
            Subject::Volume(name) => self.relations().volume(name).is_none(),
            Subject::Stack(name) => self.relations().stack(name).is_none(),
            Subject::Container(..) | Subject::Other => false,
        };
        self.is_loaded() && self.leaderless().is_none() && is_gone
    }

    /// Returns the services that use an object, sorted by name.
    pub fn users_of<'s>(&'s self, subject: &'s Subject) -> &'s [ServiceId] {
        let relations = self.relations();
        match subject {
            Subject::Network(id) => relations.on_network(id),
            Subject::Secret(id) => relations.with_secret(id),
            Subject::Config(id) => relations.with_config(id),
            Subject::Volume(name) => relations.volume(name).map_or(&[], |v| &v.services),
            Subject::Stack(name) => relations.stack(name).map_or(&[], |s| &s.services),
            Subject::Service(id) | Subject::Task(_, id) => std::slice::from_ref(id),
            Subject::Node(_) | Subject::Container(..) | Subject::Other => &[],
        }
    }

    /// Returns all secrets in arbitrary order.
    pub fn secrets(&self) -> impl ExactSizeIterator<Item = &Secret> {
        self.secrets.values()
    }

    pub fn secret(&self, id: &str) -> Option<&Secret> {
        self.secrets.get(id)
    }

    /// Returns all configs in arbitrary order.
    pub fn configs(&self) -> impl ExactSizeIterator<Item = &Config> {
        self.configs.values()
    }

    pub fn config(&self, id: &str) -> Option<&Config> {
        self.configs.get(id)
    }

    /// Returns the time when a referenced object was found to be missing. Returns `None` if the
    /// object exists or could not be checked.
    pub fn absent_since(&self, part: StatePart, id: &str) -> Option<Timestamp> {
        let absent = self.absent.get(&(part, Arc::from(id)));
        absent.copied().filter(|_| self.unavailable.reason(part).is_none())
    }

    /// Returns the index of which services use which objects. It is cached until a service changes.
    pub fn relations(&self) -> &Relations {
        self.relations.get_or_init(|| Relations::from_services(self.services()))
    }

    /// Returns the nodes where a container has mounted `volume`, sorted by hostname. This is an
    /// estimate, because the manager prunes old tasks and is not notified when a volume is removed.
    pub fn nodes_with_volume(&self, volume: &Volume) -> Vec<&NodeId> {
        let tasks = volume.services.iter().flat_map(|id| self.tasks_of(id));
        let mounts = |task: &&Task| {
            let mounts = &task.spec.mounts;
            mounts.iter().any(|m| m.is_named_volume() && m.source == volume.name)
        };
        let has_run = |task: &&Task| task.container.is_some() && !task.never_started();
        let ran = tasks.filter(has_run).filter(mounts);
        let nodes: BTreeSet<&NodeId> = ran.filter_map(|task| task.node.as_ref()).collect();
        let mut nodes: Vec<&NodeId> = nodes.into_iter().collect();
        nodes.shared_sort_by(|a, b| self.hostname(a).cmp(self.hostname(b)).then_with(|| a.cmp(b)));
        nodes
    }

    /// Returns the services whose specs resolve to the volume `name`, sorted by name.
    pub fn services_with_volume(&self, name: &str) -> Vec<&Service> {
        let relations = self.relations();
        let by_name = relations.volume(name).into_iter().flat_map(|volume| &volume.services);
        let ids = by_name.chain(relations.with_templated_volume());

        let mut services = Vec::from_iter(ids.filter_map(|id| self.service(id)));
        services.retain(|service| service.volume(name, self).is_some());
        services.shared_sort_by(|a, b| a.name.cmp(&b.name));
        services.dedup_by(|a, b| a.id == b.id);
        services
    }

    /// Like [`Self::nodes_with_volume`], for a name that no service may mount.
    pub fn nodes_that_mounted(&self, volume: &str) -> Vec<&NodeId> {
        let volume = self.relations().volume(volume);
        volume.map(|volume| self.nodes_with_volume(volume)).unwrap_or_default()
    }

    /// Returns true once the stacks have been compared with their last deploys.
    pub fn is_drift_loaded(&self) -> bool {
        self.drifts.is_some()
    }

    /// Returns the results of the latest plan's lookups on the nodes.
    pub fn node_facts(&self) -> &crate::hosts::NodeFacts {
        &self.node_facts
    }

    /// Returns a stack's drift from its last deploy, or `None` if there is no known drift.
    pub fn drift(&self, stack: &str) -> Option<&Drift> {
        self.drifts.iter().flatten().find(|drift| *drift.stack == *stack && drift.has_drifted())
    }

    /// Returns shared handles to the services of a stack.
    pub fn services_of(&self, stack: &str) -> Vec<Arc<Service>> {
        let is_in_stack = |service: &&Arc<Service>| service.stack.as_deref() == Some(stack);
        self.services.values().filter(is_in_stack).cloned().collect()
    }

    /// Returns the combined progress of a stack's services.
    pub fn progress(&self, stack: &Stack) -> StackProgress {
        let mut sum = StackProgress { services: stack.services.len(), ..StackProgress::default() };
        for service in stack.services.iter().filter_map(|id| self.service(id)) {
            let progress = self.service_progress(service);
            sum.converged += usize::from(self.is_converged(service));
            sum.updating += usize::from(service.is_updating());
            sum.running += progress.running;
            sum.desired += progress.desired;
            sum.done += progress.job.map_or(progress.idle.done, |(done, _)| done);
        }
        sum
    }
}
