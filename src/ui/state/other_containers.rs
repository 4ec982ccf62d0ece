//! The usage of one node's running containers that belong to no task.

use std::{sync::Arc, time::Duration};

use skep_cluster::{
    NodeId, Timestamp,
    usage::{SAMPLE_STALE_AFTER, Sample},
};
use skep_session::Command;

/// The time between a response and the next request.
const INTERVAL: Duration = Duration::from_secs(4);

#[derive(Debug, Default)]
pub(crate) struct OtherContainers {
    /// The node of the last response, and the time of that response.
    source: Option<(NodeId, Timestamp)>,
    samples: Option<Vec<(Arc<str>, Sample)>>,
    is_pending: bool,
}

impl OtherContainers {
    /// Returns the name and the usage of each container, if they are known and current.
    pub fn on(&self, node: &NodeId, now: Timestamp) -> Option<&[(Arc<str>, Sample)]> {
        if self.age(node, now)? < SAMPLE_STALE_AFTER { self.samples.as_deref() } else { None }
    }

    fn age(&self, node: &NodeId, now: Timestamp) -> Option<Duration> {
        let (_, at) = self.source.as_ref().filter(|(source, _)| source == node)?;
        Some(at.age(now))
    }

    /// Returns a request if the samples of `node` are due.
    pub fn request(&mut self, node: &NodeId, now: Timestamp) -> Option<Command> {
        if self.is_pending || self.age(node, now).is_some_and(|age| age < INTERVAL) {
            return None;
        }
        self.is_pending = true;
        Some(Command::SampleOtherContainers(node.clone()))
    }

    pub fn record(
        &mut self,
        node: NodeId,
        samples: Option<Vec<(Arc<str>, Sample)>>,
        now: Timestamp,
    ) {
        *self = Self { source: Some((node, now)), samples, is_pending: false };
    }
}
