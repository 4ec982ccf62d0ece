//! The channel that carries a session's events to the UI.

use skep_cluster::grant::ClusterNo;
use tokio::sync::mpsc;

use crate::protocol::{Event, SessionEvent};

/// Sends events to the UI on behalf of one cluster.
#[derive(Clone, Debug)]
pub(crate) struct EventSender {
    cluster_no: ClusterNo,
    sender: mpsc::Sender<SessionEvent>,
}

/// The error returned when the UI has dropped its receiver.
#[derive(Debug)]
pub(crate) struct UiClosed;

impl EventSender {
    pub fn new(no: ClusterNo, sender: mpsc::Sender<SessionEvent>) -> Self {
        Self { cluster_no: no, sender }
    }

    /// Creates a sender with its own channel, for a session that has no UI.
    pub fn standalone(capacity: usize) -> (Self, mpsc::Receiver<SessionEvent>) {
        let (sender, receiver) = mpsc::channel(capacity);
        (Self { cluster_no: ClusterNo(0), sender }, receiver)
    }

    /// Sends an event to the UI, waiting if the channel is full.
    pub async fn send(&self, event: Event) -> Result<(), UiClosed> {
        self.sender.send(SessionEvent::Cluster(self.cluster_no, event)).await.map_err(|_| UiClosed)
    }

    /// Awaits `event` in the background, and then sends it.
    pub fn spawn(&self, event: impl Future<Output = Event> + Send + 'static) {
        let out = self.clone();
        tokio::spawn(async move { out.send(event.await).await });
    }

    /// Returns the number of queued events across all clusters.
    pub fn queued(&self) -> usize {
        self.sender.max_capacity() - self.sender.capacity()
    }

    pub fn cluster_no(&self) -> ClusterNo {
        self.cluster_no
    }

    /// Reports that this spare session has received managers and is now an open cluster.
    pub async fn report_opened(&self, endpoint: String) {
        let _ =
            self.sender.send(SessionEvent::Opened { cluster_no: self.cluster_no, endpoint }).await;
    }

    /// Reports that this cluster was merged into another.
    pub async fn report_merged(&self, into: ClusterNo, read_only: bool) {
        let _ =
            self.sender.send(SessionEvent::Merged { from: self.cluster_no, into, read_only }).await;
    }

    /// Reports that the cluster is the same Swarm as `configured`.
    pub async fn report_protected(&self, configured: &skep_engine::connect::ClusterTarget) {
        let event = SessionEvent::Protected {
            cluster_no: self.cluster_no,
            name: configured.name.clone().unwrap_or_default(),
            read_only: configured.read_only,
            production: configured.production,
        };
        let _ = self.sender.send(event).await;
    }
}
