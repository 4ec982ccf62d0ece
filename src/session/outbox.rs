//! The channel that carries a session's events to the UI.

use tokio::sync::mpsc;

use super::protocol::{Event, SessionEvent};
use crate::grant::ClusterNo;

/// Sends events to the UI on behalf of one cluster.
#[derive(Clone, Debug)]
pub(super) struct Out {
    no: ClusterNo,
    told: mpsc::Sender<SessionEvent>,
}

/// The error returned when the UI has dropped its receiver.
#[derive(Debug)]
pub(super) struct Gone;

impl Out {
    pub fn new(no: ClusterNo, told: mpsc::Sender<SessionEvent>) -> Self {
        Self { no, told }
    }

    /// Creates a sender with its own channel, for a session that has no UI.
    pub fn alone(room: usize) -> (Self, mpsc::Receiver<SessionEvent>) {
        let (told, heard) = mpsc::channel(room);
        (Self { no: ClusterNo(0), told }, heard)
    }

    /// Sends an event to the UI, waiting if the channel is full.
    pub async fn send(&self, event: Event) -> Result<(), Gone> {
        self.told.send(SessionEvent::Cluster(self.no, event)).await.map_err(|_| Gone)
    }

    /// Returns the number of queued events across all clusters.
    pub fn queued(&self) -> usize {
        self.told.max_capacity() - self.told.capacity()
    }

    pub fn no(&self) -> ClusterNo {
        self.no
    }

    /// Reports that this spare session has received managers and is now an open cluster.
    pub async fn opened(&self, endpoint: String) {
        let _ = self.told.send(SessionEvent::Opened { no: self.no, endpoint }).await;
    }

    /// Reports that this cluster was merged into another.
    pub async fn merged(&self, into: ClusterNo, read_only: bool) {
        let _ = self.told.send(SessionEvent::Merged { gone: self.no, into, read_only }).await;
    }
}
