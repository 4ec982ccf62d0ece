//! Stores where services use their local volumes, and requests the listings that the rules need.

use std::{collections::HashMap, time::Duration};

use super::{Watcher, investigation::BACKGROUND_TIME_LIMIT};
use crate::{
    cluster::{NodeId, Timestamp},
    session::{Command, Record},
    triage::evidence::EvidenceRequest,
};

/// How often the stays are derived from the tasks.
const UPDATE_INTERVAL: Duration = Duration::from_secs(2);
/// How often a connected node is read while its volumes decide about a warning.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);
/// How often any other node is read. Hosts ban clients whose logins fail often.
const IDLE_INTERVAL: Duration = Duration::from_secs(15 * 60);

#[derive(Debug, Default)]
pub(super) struct VolumeRequests {
    updated_at: Option<Timestamp>,
    requested_at: HashMap<NodeId, Timestamp>,
}

impl Watcher {
    pub(super) fn track_volumes(&mut self, now: Timestamp) {
        let VolumeRequests { updated_at, requested_at } = &mut self.volume_requests;
        if updated_at.is_some_and(|at| at <= now && at.age(now) < UPDATE_INTERVAL) {
            return;
        }
        *updated_at = Some(now);
        self.commands.extend(self.store.update_stays().map(Record::Stays).map(Command::Store));

        let is_connected = |id: &NodeId| {
            id.as_str() == &*self.store.info().manager_id
                || self.node_status.get(id).is_some_and(|status| status.access.is_connected())
        };
        let decisive = self.store.nodes_of_moved_services(now);
        requested_at.retain(|id, at| match decisive.contains(id) && is_connected(id) {
            true => at.age(now) < WARNING_INTERVAL,
            false => at.age(now) < IDLE_INTERVAL,
        });
        let mut due = &decisive | &self.store.nodes_to_compare(is_connected);
        due.retain(|id| !requested_at.contains_key(id));
        requested_at.extend(due.iter().map(|id| (id.clone(), now)));
        self.send_requests(
            due.into_iter().map(EvidenceRequest::Volumes).collect(),
            BACKGROUND_TIME_LIMIT,
        );
    }
}
