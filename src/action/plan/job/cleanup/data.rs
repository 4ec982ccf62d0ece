//! Plans the removal of volumes and stopped containers. Either can hold the only copy of data, so
//! the user names or marks each of them, and confirms by typing.

use std::{cmp::Reverse, sync::Arc};

use skep_base::{
    sort::SharedSort,
    text::{name_list, pluralize},
};
use skep_cluster::{
    NodeId, Service, Store,
    grant::ClusterNo,
    hosts::{ContainerManager, NodeListings, StoredContainer, StoredVolume},
    volumes::{Staleness, VolumeUse},
};

use super::{
    disk_notes::DiskNotes,
    removals::{CleanupPlan, Removal, StoredObject, count_objects},
};
use crate::plan::{
    review::ConfirmMode,
    risk::{Warning, WarningId},
};

/// The reason why a volume or a container can't be removed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RemovalRefusal {
    #[error("{volume} is in use on {host} by {users}")]
    VolumeInUse { volume: Arc<str>, host: String, users: String },
    #[error(
        "{services} mounts {volume}. Use 'skep volume rm', whose plan shows what the copy holds"
    )]
    VolumeInSpec { volume: Arc<str>, services: String },
    #[error("a rollback of {services} needs {volume}. To remove it anyway, use 'skep volume rm'")]
    VolumeInPreviousSpec { volume: Arc<str>, services: String },
    #[error("the driver of {0} may delete its data for all nodes. Use 'skep volume rm'")]
    VolumeOfPlugin(Arc<str>),
    #[error("{0} is running. Only a stopped container can be removed")]
    Running(Arc<str>),
    #[error("{0} belongs to a task that has not exited")]
    OwnedBySwarm(Arc<str>),
    #[error("{0} is a helper of skep. The next read of a volume on its node removes a leftover")]
    Helper(Arc<str>),
}

/// A stopped container or an unused volume that the user may add to a prune.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Candidate {
    pub removal: Removal,
    /// The stopped containers that mount the volume, and must be removed first.
    pub blockers: Vec<Removal>,
}

impl Candidate {
    /// Lists the candidates on `nodes`, the largest first. A volume that a service mounts is never
    /// among them, because only its own plan says which copy has the data.
    pub fn list(
        nodes: &[NodeId],
        volumes: &NodeListings<StoredVolume>,
        containers: &NodeListings<StoredContainer>,
        store: &Store,
    ) -> Vec<Self> {
        let mut candidates = Vec::new();
        for node in nodes {
            let (Some(Ok(volumes)), Some(Ok(containers))) =
                (volumes.get(node), containers.get(node))
            else {
                continue;
            };
            candidates.extend(containers.iter().flat_map(|c| Self::of_container(node, c, store)));
            let prunable = volumes.iter().map(|v| Self::of_volume(node, v, containers, store));
            candidates.extend(prunable.flatten());
        }
        candidates.shared_sort_by_key(|candidate| Reverse(candidate.removal.size()));
        candidates
    }

    /// Returns the candidate for `container` on `node`. It may be that of an exited task, whose log
    /// can be large.
    ///
    /// # Errors
    /// Fails unless the container is stopped, and is no helper of skep.
    pub fn of_container(
        node: &NodeId,
        container: &StoredContainer,
        store: &Store,
    ) -> Result<Self, RemovalRefusal> {
        let name = container.name.clone();
        match (container.manager, container.is_stopped) {
            (ContainerManager::Skep, _) => Err(RemovalRefusal::Helper(name)),
            (ContainerManager::Swarm, false) => Err(RemovalRefusal::OwnedBySwarm(name)),
            (ContainerManager::User, false) => Err(RemovalRefusal::Running(name)),
            (_, true) => {
                let removal = removal(node, StoredObject::Container(container.clone()), store);
                Ok(Self { removal, blockers: Vec::new() })
            }
        }
    }

    /// Returns the candidate for `volume` on `node`, whose containers are `containers`.
    ///
    /// # Errors
    /// Fails with the reason why a prune keeps the volume.
    pub fn of_volume(
        node: &NodeId,
        volume: &StoredVolume,
        containers: &[StoredContainer],
        store: &Store,
    ) -> Result<Self, RemovalRefusal> {
        let name = volume.name.clone();
        let names = |services: Vec<&Service>| name_list(services.iter().map(|s| &*s.name));
        let users = store.services_with_volume(&name);
        if !users.is_empty() {
            return Err(RemovalRefusal::VolumeInSpec { volume: name, services: names(users) });
        }
        let earlier = earlier_users(&name, node, store);
        if !earlier.is_empty() {
            return Err(RemovalRefusal::VolumeInPreviousSpec {
                volume: name,
                services: names(earlier),
            });
        }
        if &*volume.driver != "local" {
            return Err(RemovalRefusal::VolumeOfPlugin(name));
        }

        let blockers = blockers(node, volume, containers, store)?;
        Ok(Self { removal: removal(node, StoredObject::Volume(volume.clone()), store), blockers })
    }
}

/// Returns the services whose previous spec mounts the volume `name` on `node`, sorted by name.
fn earlier_users<'s>(name: &str, node: &NodeId, store: &'s Store) -> Vec<&'s Service> {
    let Some(node) = store.node(node) else { return Vec::new() };
    let mut services = Vec::from_iter(store.services().filter(|s| s.had_volume(name, node)));
    services.shared_sort_by_key(|service| &service.name);
    services
}

fn removal(node: &NodeId, object: StoredObject, store: &Store) -> Removal {
    Removal { node: node.clone(), host: store.node_label(node), object }
}

/// Returns the removals of the stopped containers that mount `volume`.
///
/// # Errors
/// Fails if any other container mounts it, except for the exited tasks of services that use another
/// copy.
fn blockers(
    node: &NodeId,
    volume: &StoredVolume,
    containers: &[StoredContainer],
    store: &Store,
) -> Result<Vec<Removal>, RemovalRefusal> {
    let users = containers.iter().filter(|container| container.volumes.contains(&volume.name));
    let (stopped, others): (Vec<&StoredContainer>, Vec<_>) = users.partition(|c| c.is_removable());
    // A service that is between two tasks still needs its copy.
    let services = VolumeUse::new(&volume.name, store).users_on(node);
    let exited_tasks = if services.is_empty() { volume.exited_tasks.len() } else { 0 };
    if volume.containers <= exited_tasks + stopped.len() {
        let remove = |container: &StoredContainer| {
            removal(node, StoredObject::Container(container.clone()), store)
        };
        return Ok(stopped.into_iter().map(remove).collect());
    }

    let others = others
        .iter()
        .filter(|c| c.manager != ContainerManager::Swarm || services.is_empty() && !c.is_stopped);
    let names = services.iter().map(|service| &*service.name).chain(others.map(|c| &*c.name));
    let mut users = name_list(names);
    if users.is_empty() {
        users = pluralize(volume.containers, "container", "containers");
    }
    Err(RemovalRefusal::VolumeInUse {
        volume: volume.name.clone(),
        host: store.node_label(node),
        users,
    })
}

impl CleanupPlan {
    /// Plans the removal of one volume from one node, whose containers are `containers`. If stopped
    /// containers mount the volume, the plan is blocked until the user agrees to remove them too.
    ///
    /// # Errors
    /// Fails if the volume is in use.
    pub fn remove_volume(
        cluster: ClusterNo,
        node: &NodeId,
        volume: &StoredVolume,
        containers: &[StoredContainer],
        store: &Store,
    ) -> Result<Self, RemovalRefusal> {
        let mut removals = blockers(node, volume, containers, store)?;
        let is_blocked_by_containers = !removals.is_empty();
        removals.push(removal(node, StoredObject::Volume(volume.clone()), store));

        let host = store.node_label(node);
        let title = match VolumeUse::new(&volume.name, store).staleness(node).map(Staleness::as_str)
        {
            Some(staleness) => format!("remove {staleness} volume {} from {host}", volume.name),
            None => format!("remove volume {} from {host}", volume.name),
        };
        let mut plan = Self::named(cluster, title, removals, &volume.name);
        plan.warnings.extend(copy_warnings(node, volume, store));

        let users =
            [store.services_with_volume(&volume.name), earlier_users(&volume.name, node, store)];
        let known_users = users.concat().iter().map(|service| service.id.clone()).collect();
        Ok(Self { is_blocked_by_containers, known_users, ..plan })
    }

    /// Plans the removal of one container. Its volumes stay.
    ///
    /// # Errors
    /// Fails unless the container is stopped, and is no helper of skep.
    pub fn remove_container(
        cluster: ClusterNo,
        node: &NodeId,
        container: &StoredContainer,
        store: &Store,
    ) -> Result<Self, RemovalRefusal> {
        let name = &container.name;
        let removal = Candidate::of_container(node, container, store)?.removal;
        let title = format!("remove container {name} from {}", removal.host);
        let removals = vec![removal];
        // The name of a task's container ends in a random ID, which is too much to type.
        let is_task = container.manager == ContainerManager::Swarm;
        let answer = if is_task { count_objects(&removals) } else { name.to_string() };
        Ok(Self::named(cluster, title, removals, &answer))
    }

    /// Plans the removal of `candidates`, and of nothing else.
    pub fn remove_candidates(cluster: ClusterNo, candidates: &[Candidate]) -> Self {
        Self::named(cluster, String::new(), Vec::new(), "").with_marked(candidates)
    }

    /// Returns a plan that the user confirms by typing `name`.
    fn named(cluster: ClusterNo, title: String, removals: Vec<Removal>, name: &str) -> Self {
        Self {
            cluster,
            title,
            warnings: loss_warnings(&removals),
            removals,
            kept: Vec::new(),
            skipped: Vec::new(),
            notes: DiskNotes::default(),
            confirm: ConfirmMode::Type(name.to_owned()),
            is_blocked_by_containers: false,
            known_users: Vec::new(),
        }
    }

    /// Adds the containers and volumes that the user has marked to a prune.
    #[must_use]
    pub fn with_marked(mut self, marked: &[Candidate]) -> Self {
        let count = self.removals.len();
        for candidate in marked {
            let is_skipped =
                self.skipped.iter().any(|skipped| skipped.node == candidate.removal.node);
            for removal in candidate.blockers.iter().chain([&candidate.removal]) {
                if !is_skipped && !self.removals.contains(removal) {
                    self.removals.push(removal.clone());
                }
            }
        }
        if self.removals.len() == count {
            return self;
        }

        // The sort is stable, so a container still precedes the volumes that it mounts.
        self.removals.shared_sort_by(|a, b| (&a.host, &a.node).cmp(&(&b.host, &b.node)));
        self.title = "prune".into();
        self.warnings.splice(..0, loss_warnings(&self.removals));
        self.confirm = ConfirmMode::Type(count_objects(&self.removals));
        self
    }
}

/// Warns about the data in the volumes and the containers among `removals`.
fn loss_warnings(removals: &[Removal]) -> Vec<Warning> {
    let mut volumes = 0;
    let mut containers = Vec::new();
    let mut devices = Vec::new();
    for removal in removals {
        match &removal.object {
            StoredObject::Volume(volume) if volume.is_only_a_reference() => {
                devices.push(&*volume.device);
            }
            StoredObject::Volume(_) => volumes += 1,
            StoredObject::Container(container) => containers.push(&*container.name),
            StoredObject::Image(_) | StoredObject::BuildCache { .. } => {}
        }
    }

    let mut warnings = Vec::new();
    if volumes > 0 {
        let data = match volumes {
            1 => "The volume's data".to_owned(),
            count => format!("The data in {count} volumes"),
        };
        let text = format!("{data} is deleted and can't be restored.");
        warnings.push(Warning::danger(WarningId::VolumeDataDeleted, text));
    }
    if !devices.is_empty() {
        let text =
            format!("The files in {} stay. The volume only points there.", name_list(devices));
        warnings.push(Warning::danger(WarningId::FilesStay, text));
    }
    if !containers.is_empty() {
        let writers = match containers[..] {
            [name] => name.to_owned(),
            _ => format!("{} containers", containers.len()),
        };
        let text = format!(
            "The files that {writers} wrote outside of volumes are deleted, and so is the log."
        );
        warnings.push(Warning::danger(WarningId::WritableLayerDeleted, text));
    }
    warnings
}

/// Warns about what the copy of `volume` on `node` means to the services and to other nodes.
fn copy_warnings(node: &NodeId, volume: &StoredVolume, store: &Store) -> Vec<Warning> {
    // Swarm creates such a volume again with the same files, if the specs have its options.
    let has_options = |service: &&Service| {
        service.volume(&volume.name, store).is_some_and(|mount| !mount.device.is_empty())
    };
    if volume.is_only_a_reference()
        && store.services_with_volume(&volume.name).iter().all(has_options)
    {
        return Vec::new();
    }

    let usage = VolumeUse::new(&volume.name, store);
    let mut warnings = Vec::new();
    if &*volume.driver != "local" {
        let text = format!("The driver {} may delete the data for all nodes.", volume.driver);
        warnings.push(Warning::danger(WarningId::SharedDriver, text));
    }
    let staleness = usage.staleness(node);
    let superseded = store
        .stale_copies()
        .filter(|copy| *copy.volume == *volume.name && copy.staleness == Staleness::Superseded);
    let superseded: Vec<String> = superseded.map(|copy| store.node_label(&copy.node)).collect();
    if usage.is_left_behind(node) {
        let text =
            "This may be the only copy of its data. The service went to another node without it.";
        warnings.push(Warning::danger(WarningId::CopyLeftBehind, text));
    } else if staleness.is_none()
        && !superseded.is_empty()
        && !superseded.contains(&store.node_label(node))
    {
        let text = format!(
            "This is the current copy. The data has moved here from {}.",
            name_list(superseded)
        );
        warnings.push(Warning::danger(WarningId::CurrentCopy, text));
    } else if staleness.is_none() && usage.is_current(node) {
        let text = "This copy has the current data of a service.";
        warnings.push(Warning::danger(WarningId::CopyLastUsed, text));
    }
    // No plan lets a task start on a copy that is recorded as stale.
    let is_blocked = staleness.is_some_and(|staleness| staleness != Staleness::Unused);
    let users = store.services_with_volume(&volume.name);
    if !users.is_empty() && !is_blocked {
        let text = format!(
            "The volume is mounted by {}. New tasks on this node start with an empty volume.",
            name_list(users.iter().map(|s| &s.name))
        );
        warnings.push(Warning::danger(WarningId::VolumeMounted, text));
    }
    let earlier = earlier_users(&volume.name, node, store);
    if users.is_empty() && !earlier.is_empty() {
        let text = format!(
            "A rollback of {} would start with an empty volume.",
            name_list(earlier.iter().map(|s| &s.name))
        );
        warnings.push(Warning::danger(WarningId::NeededForRollback, text));
    }
    warnings
}
