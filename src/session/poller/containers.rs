//! Polls the containers of one node while the UI is showing them.

use std::time::{Duration, Instant};

use skep_base::backoff::Backoff;
use skep_cluster::NodeId;
use tokio::task::AbortHandle;

use crate::{
    access::{
        nodes::{NodeAccessError, NodeEngines},
        panics::catch_panic,
    },
    poller::budget::{Budget, Pacer, PollSchedule},
    protocol::{Event, outbox::EventSender},
};

/// The polling schedule. The interval grows if the list is expensive for the engine.
const SCHEDULE: PollSchedule = PollSchedule {
    active: Duration::from_secs(3),
    idle: Duration::from_secs(3),
    max_interval: Duration::from_secs(60),
    weight: 1.0,
};
/// The retry delay after a failure that needs an interactive login. The delay is long because sshd
/// counts failed attempts.
const PROMPT_RETRY_DELAY: Duration = Duration::from_secs(300);
const RETRY_HINT: &str = "skep will retry automatically";

/// Polls the containers of at most one node at a time.
#[derive(Debug, Default)]
pub(crate) struct ContainerPoller {
    running: Option<(NodeId, AbortHandle)>,
}

impl ContainerPoller {
    /// Switches polling to `node`, or stops polling if it is `None`.
    pub fn set(
        &mut self,
        node: Option<NodeId>,
        engines: &NodeEngines,
        budget: Budget,
        out: &EventSender,
    ) {
        if self.running.as_ref().map(|(node, _)| node) == node.as_ref() {
            return;
        }
        self.stop();
        self.running = node.map(|node| {
            let poll = list(node.clone(), engines.clone(), budget, out.clone());
            (node, tokio::spawn(poll).abort_handle())
        });
    }

    /// Restarts polling immediately, skipping any retry delay.
    pub fn retry(&mut self, engines: &NodeEngines, budget: Budget, out: &EventSender) {
        if let Some((node, _)) = &self.running {
            let node = node.clone();
            self.stop();
            self.set(Some(node), engines, budget, out);
        }
    }

    fn stop(&mut self) {
        if let Some((_, running)) = self.running.take() {
            running.abort();
        }
    }
}

impl Drop for ContainerPoller {
    fn drop(&mut self) {
        self.stop();
    }
}

async fn list(node: NodeId, engines: NodeEngines, budget: Budget, out: EventSender) {
    let mut pacer: Option<Pacer> = None;
    let mut backoff = Backoff::default();
    loop {
        let (containers, wait) = match engines.engine(&node).await {
            Err(error) => {
                let wait =
                    if error.needs_prompt() { PROMPT_RETRY_DELAY } else { backoff.next_delay() };
                (Err(error), wait)
            }
            Ok(engine) => {
                let started_at = Instant::now();
                let budget = budget.for_endpoint(engine.endpoint());
                let pacer = pacer.get_or_insert_with(|| Pacer::new(SCHEDULE, budget, started_at));
                pacer.in_flight_since(started_at);
                match catch_panic(node.short(), engine.containers()).await.and_then(|result| result)
                {
                    Ok((containers, cost)) => {
                        let now = Instant::now();
                        pacer.record_response(cost, now);
                        backoff = Backoff::default();
                        let due = pacer.due().unwrap_or(now);
                        (Ok(containers), due.saturating_duration_since(now))
                    }
                    Err(error) => (
                        Err(NodeAccessError::new(error.to_string(), RETRY_HINT)),
                        backoff.next_delay().max(SCHEDULE.active),
                    ),
                }
            }
        };
        let event = Event::Containers(node.clone(), Box::new(containers));
        let Ok(()) = out.send(event).await else { return };
        tokio::time::sleep(wait).await;
    }
}
