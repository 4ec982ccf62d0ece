//! Decides whether a service has strayed, which means that it uses a new copy of a local volume and
//! has left its data on another node.

use std::{sync::Arc, time::Duration};

use skep_base::text::shell_quote;

use super::{Lineage, Source, StaleCopy, Stay, VolumeCopy, locate_data};
use crate::{
    Node, NodeId, Service, Store, Timestamp,
    scheduling::{pin_constraint, unmet_constraint},
};

/// A stay on a node that is shorter than this counts as temporary.
const MAX_TEMPORARY_STAY: Duration = Duration::from_secs(3_600);
/// The maximum expected delay between the creation of a service and that of its first task.
const FIRST_TASK_DELAY: Duration = Duration::from_secs(60);

/// A service's volume whose data is not on the node that the service uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stray {
    pub volume: Arc<str>,
    /// The node that the service uses.
    pub node: NodeId,
    /// The start of the latest stay.
    pub since: Timestamp,
    /// The nodes with copies that were left behind, in order of first use, with the time on each.
    pub left: Vec<(NodeId, Duration)>,
    /// True if the service may have run on further nodes, whose tasks Swarm has pruned.
    pub may_have_gaps: bool,
}

/// The change of constraints that returns a service to its data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repin {
    pub remove: Vec<Arc<str>>,
    pub add: String,
}

impl Stray {
    /// Returns the first volume whose data `service` has left behind.
    pub fn of_service(service: &Service, store: &Store) -> Option<Self> {
        service.sole_volumes().find_map(|volume| Self::of_volume(service, &volume.source, store))
    }

    /// Checks whether `service` has left the data of the volume `name` behind.
    pub fn of_volume(service: &Service, name: &str, store: &Store) -> Option<Self> {
        let volume = service.sole_volumes().find(|volume| &*volume.source == name)?;
        let node = locate_data(service, store).node()?.clone();
        let stays = store.stays(service, volume);
        let lineage = listed_lineage(name, &node, store);
        let origins = lineage.as_ref().map_or(&[][..], |lineage| &lineage.origins);

        // Without a label to read, only the record of a move shows that the data came along.
        let previous = stays.iter().rfind(|stay| stay.node != node)?;
        if origins.is_empty() && was_moved_away(previous, store) {
            return None;
        }

        // The data is as old as the oldest copy that it has passed through.
        let first_use = |id: &NodeId| stays.iter().find(|s| s.node == *id).map(|s| s.since);
        let created = lineage.as_ref().and_then(|lineage| lineage.source.created);
        let inherited = origins.iter().filter_map(|o| o.created.or(first_use(&o.node)));
        let data_since = inherited.chain(created.or(first_use(&node))).min();

        let mut left: Vec<(NodeId, Duration)> = Vec::new();
        for (index, stay) in stays.iter().enumerate().filter(|(_, stay)| stay.node != node) {
            let until = stays.get(index + 1).map_or(stay.since, |next| next.since);
            let has_come_back = match (&lineage, &listed_lineage(name, &stay.node, store)) {
                // A copy that a restore has made takes the place of its older source.
                (Some(here), Some(there)) if there.descends_from(here) => false,
                (Some(here), Some(there)) if here.descends_from(there) => true,
                _ => data_since.is_some() && data_since < first_use(&stay.node),
            };
            let was_copied = origins.iter().any(|o| o.node == stay.node && stay.since <= o.at);
            if has_come_back
                || was_copied
                || was_moved_away(stay, store)
                || is_absent(name, &stay.node, until, store)
            {
                continue;
            }
            match left.iter_mut().find(|(known, _)| *known == stay.node) {
                Some((_, total)) => *total += stay.since.age(until),
                None => left.push((stay.node.clone(), stay.since.age(until))),
            }
        }
        let since = stays.last()?.since;
        let may_have_gaps = may_have_gaps(service, &stays, store);
        (!left.is_empty()).then(|| Self { volume: name.into(), node, since, left, may_have_gaps })
    }

    /// Returns the node with the data, if that is clear. This is the first node used, provided that
    /// the service ran there longest and only briefly anywhere else.
    pub fn home(&self) -> Option<&NodeId> {
        let ((first, time), others) = self.left.split_first()?;
        let is_temporary = |(_, other): &(_, Duration)| other < time && *other < MAX_TEMPORARY_STAY;
        let is_first = *time >= MAX_TEMPORARY_STAY || !self.may_have_gaps;
        (is_first && others.iter().all(is_temporary)).then_some(first)
    }
}

impl Repin {
    /// Returns the change for a service that has strayed from a known node of the Swarm.
    pub fn to_data(service: &Service, store: &Store) -> Option<Self> {
        let home = store.node(Stray::of_service(service, store)?.home()?)?;
        Some(Self::to_node(service, home, store))
    }

    /// Returns the change that ties `service` to `home`.
    pub fn to_node(service: &Service, home: &Node, store: &Store) -> Self {
        let mut remove = service.constraints.clone();
        remove.retain(|old| unmet_constraint(std::slice::from_ref(old), home).is_some());
        Self { remove, add: pin_constraint(home, store) }
    }

    /// Returns the command that shows the plan for this change.
    pub fn command(&self, service: &str) -> String {
        let removals =
            self.remove.iter().map(|old| format!(" --constraint-rm {}", shell_quote(old)));
        let name = shell_quote(service);
        let pin = shell_quote(&self.add);
        format!("skep service update {name}{} --constraint-add {pin}", String::from_iter(removals))
    }
}

/// Returns the local copies of the volume `name` on other nodes than `node` that nothing uses and
/// that are not marked as stale.
pub fn idle_copies(name: &str, node: &NodeId, store: &Store) -> Vec<Lineage> {
    let is_idle = |copy: &VolumeCopy| {
        copy.storage.is_none() && copy.users.iter().all(|user| !user.is_running)
    };
    let others = store.volumes.listings.keys().filter(|id| *id != node && store.node(id).is_some());
    others
        .filter(|id| listed_copy(name, id, store).is_some_and(is_idle))
        .filter(|id| store.stale_copy(name, id).is_none())
        .filter_map(|id| listed_lineage(name, id, store))
        .collect()
}

/// Returns the copy of the volume `name` on `node` and an older one that nothing uses, if any.
pub fn older_idle_copy(name: &str, node: &NodeId, store: &Store) -> Option<[Source; 2]> {
    let current = listed_lineage(name, node, store).filter(|l| l.origins.is_empty())?.source;
    let created = current.created?;
    let mut others = idle_copies(name, node, store).into_iter().map(|other| other.source);
    Some([current, others.find(|other| other.created.is_some_and(|at| at < created))?])
}

pub(super) fn listed_copy<'s>(
    name: &str,
    node: &NodeId,
    store: &'s Store,
) -> Option<&'s VolumeCopy> {
    store.volumes.listings.get(node)?.1.iter().find(|copy| copy.name == name)
}

/// Returns the identity of the copy of the volume `name` on `node`, if that node has been listed.
pub fn listed_lineage(name: &str, node: &NodeId, store: &Store) -> Option<Lineage> {
    let (at, _) = store.volumes.listings.get(node)?;
    Some(Lineage::of(listed_copy(name, node, store)?, node, store, *at))
}

/// Returns true if `node` was seen without the volume `name` after the time `since`.
fn is_absent(name: &str, node: &NodeId, since: Timestamp, store: &Store) -> bool {
    !name.contains("{{")
        && store.volumes.listings.get(node).is_some_and(|(at, _)| *at >= since)
        && listed_copy(name, node, store).is_none()
}

/// Returns true if a transfer has moved the data of `stay`. Its record does not apply to a
/// later stay on the same node.
fn was_moved_away(stay: &Stay, store: &Store) -> bool {
    let later = store.configs().filter(|config| config.created.is_none_or(|at| at >= stay.since));
    later.filter_map(StaleCopy::from_config).any(|copy| copy.is_about(&stay.volume, &stay.node))
}

/// Returns true if Swarm may have pruned tasks on nodes that are missing from `stays`.
fn may_have_gaps(service: &Service, stays: &[Stay], store: &Store) -> bool {
    let Some(first) = stays.first() else { return true };
    let ended = store.tasks_of(&service.id).filter(|task| task.state.is_terminal()).count();
    let is_accounted_for = |id: &NodeId| {
        stays.iter().any(|stay| stay.node == *id)
            || is_absent(&first.volume, id, first.since, store)
    };
    ended >= store.info().terminated_tasks_per_slot().unwrap_or(1)
        && service.created.is_none_or(|at| at.age(first.since) > FIRST_TASK_DELAY)
        && !store.nodes().all(|node| is_accounted_for(&node.id))
}
