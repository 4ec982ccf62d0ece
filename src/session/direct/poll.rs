//! Polls the objects that a command follows, and reconnects when its manager is lost.

use std::time::Duration;

use skep_base::backoff::Backoff;
use skep_cluster::{Delta, ListId, StatePart, TaskScope};
use skep_engine::{Engine, connect::Connector};
use tokio::{task::JoinSet, time::Instant};

use super::{DirectSession, LoadError, find_manager, writer::Writer};
use crate::{
    Event, Manager, Needs, ServiceNeed,
    connection::{fetch::read_deltas, replacement::wait_for_replacement},
};

/// The longest wait for an update, so that timeouts are noticed while nothing arrives.
const TICK: Duration = Duration::from_millis(250);
/// The pause between two polls is at least this many times as long as a poll, which limits the load
/// on a busy manager.
const PAUSE_PER_POLL_TIME: u32 = 3;
/// How often the nodes are read while only services are followed.
const NODES_INTERVAL: Duration = Duration::from_secs(3);

/// What has happened while waiting.
pub(super) enum Update {
    /// The store has the state as of [`Polling::read_at`].
    State,
    Event(Box<Event>),
    Lost {
        reason: String,
        retry_in: Duration,
    },
    Tick,
}

enum Response {
    Lists(Vec<Delta>),
    /// Another connection has replaced the one that was lost or unresponsive.
    Manager(Box<Manager>),
}

#[derive(Default)]
pub(super) struct Polling {
    /// The tasks to keep current. These grow with what the trackers turn out to read.
    pub tasks: TaskScope,
    /// When the last poll with complete results was sent.
    pub read_at: Option<Instant>,
    /// When the first poll since then was sent.
    pub unanswered_since: Option<Instant>,
    pub is_lost: bool,
    in_flight: JoinSet<Result<Response, LoadError>>,
    sent_at: Option<Instant>,
    due_at: Option<Instant>,
    nodes_read_at: Option<Instant>,
    backoff: Backoff,
}

impl Polling {
    /// Has the next poll sent after `delay`.
    pub fn schedule(&mut self, delay: Duration) {
        self.due_at = Some(Instant::now() + delay);
    }
}

impl DirectSession {
    /// Waits for the next update, and polls `services` every `interval` meanwhile, unless they are
    /// `None`. This method is cancel safe.
    pub(super) async fn next_update(
        &mut self,
        services: Option<ServiceNeed>,
        interval: Duration,
    ) -> Update {
        let mut wake_at = Instant::now() + TICK;
        if let Some(services) = services
            && self.polling.in_flight.is_empty()
        {
            match self.polling.due_at {
                Some(due_at) if due_at > Instant::now() => wake_at = wake_at.min(due_at),
                _ => self.send_poll(services),
            }
        }

        let writer = self.writer.as_mut();
        let event = async {
            match writer {
                Some(writer) => writer.next_event().await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            event = event => Update::Event(Box::new(event)),
            Some(response) = self.polling.in_flight.join_next() => match response {
                Ok(Ok(response)) => self.accept(response, interval),
                Ok(Err(error)) => self.lose_connection(error.to_string()),
                Err(panic) => self.lose_connection(panic.to_string()),
            },
            () = tokio::time::sleep_until(wake_at) => Update::Tick,
        }
    }

    fn send_poll(&mut self, services: ServiceNeed) {
        let now = Instant::now();
        self.polling.sent_at = Some(now);
        self.polling.due_at = None;
        self.polling.unanswered_since.get_or_insert(now);
        let connectors = self.connectors.clone();
        let swarm = self.store.info().id.to_string();
        if self.polling.is_lost {
            self.polling.in_flight.spawn(async move {
                Ok(Response::Manager(find_manager(connectors, swarm).await?.into()))
            });
            return;
        }

        let Polling { tasks, nodes_read_at, .. } = &mut self.polling;
        tasks.services.retain(|id| self.store.service(id).is_some());
        tasks.nodes.retain(|id| self.store.node(id).is_some());
        let nodes = services == ServiceNeed::All
            || nodes_read_at.is_none_or(|at| at.elapsed() >= NODES_INTERVAL);
        if nodes {
            *nodes_read_at = Some(now);
        }
        let task_counts = self.store.tasks_unavailable();
        let needs =
            Needs { services, task_counts, nodes, tasks: tasks.clone(), ..Needs::default() };
        let first_list = self.reserve_lists(&needs);
        let engine = self.manager();
        self.polling.in_flight.spawn(poll(engine, needs, first_list, connectors, swarm));
    }

    fn accept(&mut self, response: Response, interval: Duration) -> Update {
        let deltas = match response {
            Response::Lists(deltas) => deltas,
            Response::Manager(manager) => {
                self.use_manager(*manager);
                self.polling.nodes_read_at = None;
                self.polling.is_lost = false;
                return Update::Tick;
            }
        };

        self.store.expire_tasks();
        if deltas.iter().any(|delta| matches!(delta, Delta::TasksEnd(_))) {
            self.apply(Delta::Available(StatePart::Tasks));
        }
        deltas.into_iter().for_each(|delta| self.apply(delta));

        let polling = &mut self.polling;
        let sent_at = polling.sent_at.unwrap_or_else(Instant::now);
        if !self.store.tasks_unavailable() {
            polling.read_at = Some(sent_at);
            polling.unanswered_since = None;
        }
        polling.backoff = Backoff::default();
        if polling.due_at.is_none() {
            polling.schedule(interval.max(sent_at.elapsed() * PAUSE_PER_POLL_TIME));
        }
        Update::State
    }

    fn lose_connection(&mut self, reason: String) -> Update {
        self.writer.iter_mut().for_each(Writer::disconnect);
        let retry_in = self.polling.backoff.next_delay();
        self.polling.is_lost = true;
        self.polling.schedule(retry_in);
        Update::Lost { reason, retry_in }
    }

    /// Adds the tasks that were read without being polled to the next poll. Returns true if there
    /// were any.
    pub(super) fn poll_missed_tasks(&mut self) -> bool {
        let missed = self.store.take_missed_tasks();
        if missed.is_empty() {
            return false;
        }

        let before = self.polling.tasks.clone();
        self.polling.tasks.extend(missed);
        if self.polling.tasks != before {
            self.polling.schedule(Duration::ZERO);
        }
        true
    }
}

/// Reads `needs`, unless `engine` stops responding and one of `managers` can take its place.
async fn poll(
    engine: Engine,
    needs: Needs,
    first_list: ListId,
    managers: Vec<Connector>,
    swarm: String,
) -> Result<Response, LoadError> {
    tokio::select! {
        deltas = read_deltas(&engine, &needs, first_list) => Ok(Response::Lists(deltas?)),
        manager = wait_for_replacement(engine.clone(), managers, swarm) => {
            Ok(Response::Manager(manager.into()))
        }
    }
}
