//! Remembers on which nodes each service has used its local volumes, because Swarm prunes the tasks
//! that show it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use serde::{Deserialize, Serialize};
use skep_base::sort::SharedSort;

use super::{VolumeCopy, started_tasks};
use crate::{
    Mode, Mount, Node, NodeId, Service, ServiceId, Store, Timestamp, scheduling::volume_users,
};

/// How long a service is reported after it has left its data.
pub const STRAY_WARNING_PERIOD: Duration = Duration::from_secs(7 * 86_400);
/// The maximum number of stays per volume. The first and the last ones are kept.
const MAX_STAYS: usize = 16;
/// The maximum number of nodes whose volumes are listed for the rules.
const MAX_LISTED_NODES: usize = 32;

/// The arrival of a service on a node. The serde names are part of the on-disk format.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stay {
    pub service: ServiceId,
    pub volume: Arc<str>,
    pub node: NodeId,
    pub since: Timestamp,
}

/// The evidence about local volumes that the managers don't have.
#[derive(Clone, Debug, Default)]
pub(crate) struct VolumeEvidence {
    /// The stays of each service, or `None` until the stored ones have been loaded.
    stays: Option<BTreeMap<ServiceId, Vec<Stay>>>,
    /// The volumes on each node that has been read, with the time of the listing.
    pub listings: BTreeMap<NodeId, (Timestamp, Vec<VolumeCopy>)>,
}

impl Service {
    /// Returns the local volumes with data that the service's only task leaves behind if it moves.
    pub fn sole_volumes(&self) -> impl Iterator<Item = &Mount> {
        self.mounts.iter().filter(|mount| {
            mount.is_local_volume()
                && !mount.read_only
                && matches!(self.mode, Mode::Replicated(_))
                && !self.has_several_replicas()
                && !self.discards(&mount.target)
        })
    }
}

impl Store {
    /// Returns the known stays of `service` with `volume`, oldest first.
    pub fn stays(&self, service: &Service, volume: &Mount) -> Vec<Stay> {
        let stored = self.volumes.stays.as_ref().and_then(|stays| stays.get(&service.id));
        let stored = stored.into_iter().flatten().filter(|stay| stay.volume == volume.source);
        let mut stays: Vec<Stay> = stored.cloned().collect();
        for (task, may_have_written) in volume_users(service, volume, self) {
            let Some(node) = task.node.clone() else { continue };
            let Some(since) = task.created.or(task.since) else { continue };
            let stay =
                Stay { service: service.id.clone(), volume: volume.source.clone(), node, since };
            // A stay is stored while its task runs, and that task may still fail at startup.
            stays.retain(|stored| *stored != stay);
            stays.extend(may_have_written.then_some(stay));
        }
        for stay in &mut stays {
            stay.node = self.current_id_of_host(&stay.node, service);
        }
        stays.shared_sort_by_key(|stay| stay.since);
        stays.dedup_by(|later, earlier| later.node == earlier.node);
        if stays.len() > MAX_STAYS {
            stays.drain(MAX_STAYS / 2..stays.len() - MAX_STAYS / 2);
        }
        stays
    }

    /// Returns the nodes on which any service is known to have used the local volume `name`.
    pub fn nodes_that_used(&self, name: &str) -> BTreeSet<NodeId> {
        let mounts =
            self.services().filter_map(|service| Some((service, service.volume(name, self)?)));
        let local = mounts.filter(|(s, mount)| mount.is_local_volume() && !s.mode.is_global());
        let mut nodes = BTreeSet::new();
        for (service, mount) in local {
            nodes.extend(self.stays(service, mount).into_iter().map(|stay| stay.node));
            nodes
                .extend(started_tasks(service, self).filter_map(|task| {
                    Some(self.current_id_of_host(task.node.as_ref()?, service))
                }));
        }
        nodes
    }

    /// Adds the stays that an earlier skep has stored.
    pub fn load_stays(&mut self, stored: Vec<Stay>) {
        let stays = self.volumes.stays.get_or_insert_default();
        for stay in stored {
            self.dirty.services.insert(stay.service.clone());
            stays.entry(stay.service.clone()).or_default().push(stay);
        }
    }

    /// Remembers the stays that the tasks show now. Returns all stays if they have changed.
    pub fn update_stays(&mut self) -> Option<Vec<Stay>> {
        let known =
            self.volumes.stays.as_ref().filter(|_| self.is_loaded() && self.services_known())?;
        let mut current: BTreeMap<ServiceId, Vec<Stay>> = BTreeMap::new();
        for service in self.services() {
            for stay in service.sole_volumes().flat_map(|volume| self.stays(service, volume)) {
                current.entry(service.id.clone()).or_default().push(stay);
            }
        }
        if current == *known {
            return None;
        }
        Some(self.volumes.stays.insert(current).values().flatten().cloned().collect())
    }

    /// Stores the volumes that `node` has at the time `at`.
    pub fn record_volumes(&mut self, node: NodeId, volumes: Vec<VolumeCopy>, at: Timestamp) {
        self.volumes.listings.insert(node, (at, volumes));
        let affected = self.services().filter(|service| service.sole_volumes().next().is_some());
        let affected: Vec<ServiceId> = affected.map(|service| service.id.clone()).collect();
        self.dirty.services.extend(affected);
    }

    /// Returns the nodes of the services that have recently changed nodes. Their volumes decide
    /// about a warning, so they are worth a login.
    pub fn nodes_of_moved_services(&self, now: Timestamp) -> BTreeSet<NodeId> {
        let mut nodes = BTreeSet::new();
        for service in self.services() {
            for stays in service.sole_volumes().map(|volume| self.stays(service, volume)) {
                if matches!(&stays[..], [_, .., last] if last.since.age(now) < STRAY_WARNING_PERIOD)
                {
                    nodes.extend(stays.into_iter().map(|stay| stay.node));
                }
            }
        }
        nodes.retain(|id| self.node(id).is_some_and(Node::is_up));
        nodes.into_iter().take(MAX_LISTED_NODES).collect()
    }

    /// Returns the accessible nodes on which to look for copies that no history explains.
    pub fn nodes_to_compare(&self, is_accessible: impl Fn(&NodeId) -> bool) -> BTreeSet<NodeId> {
        let nodes = self.nodes().filter(|node| node.is_up() && is_accessible(&node.id));
        let nodes: BTreeSet<NodeId> = nodes.take(MAX_LISTED_NODES).map(|n| n.id.clone()).collect();
        let has_data = self.services().any(|service| service.sole_volumes().next().is_some());
        if has_data && nodes.len() > 1 { nodes } else { BTreeSet::new() }
    }
}
