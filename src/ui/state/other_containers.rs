//! The usage of what runs on one node apart from its tasks.

use std::time::Duration;

use skep_cluster::{
    NodeId, Timestamp,
    usage::{OtherUsage, SAMPLE_STALE_AFTER},
};
use skep_session::Session;

use crate::state::cluster::Cluster;

/// The time between a response and the next request.
const INTERVAL: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(crate) struct OtherContainers {
    /// The node of the last response, and the time of that response.
    source: Option<(NodeId, Timestamp)>,
    samples: Option<OtherUsage>,
    is_pending: bool,
}

impl OtherContainers {
    /// Returns the usage if it is known and current.
    pub fn on(&self, node: &NodeId, now: Timestamp) -> Option<&OtherUsage> {
        if self.age(node, now)? < SAMPLE_STALE_AFTER { self.samples.as_ref() } else { None }
    }

    fn age(&self, node: &NodeId, now: Timestamp) -> Option<Duration> {
        let (_, at) = self.source.as_ref().filter(|(source, _)| source == node)?;
        Some(at.age(now))
    }
}

impl Cluster {
    /// Samples the other containers of `node` if that is due.
    pub(crate) fn sample_other_containers(&mut self, node: NodeId) {
        let now = self.manager_now();
        let others = &mut self.model.other_containers;
        if others.is_pending || others.age(&node, now).is_some_and(|age| age < INTERVAL) {
            return;
        }

        others.is_pending = true;
        let samples = self.call(Session::sample_other_containers, node.clone());
        self.on_each(samples, move |cluster, samples| {
            let source = Some((node.clone(), cluster.manager_now()));
            cluster.model.other_containers = OtherContainers { source, samples, is_pending: false };
        });
    }
}
