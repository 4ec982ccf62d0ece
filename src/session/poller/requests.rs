//! Sends the list requests that are due.

use std::time::{Duration, Instant};

use skep_cluster::{ListId, ListScope};
use skep_engine::{ResponseCost, ServiceReader};

use super::{Finished, Payload, Poller};
use crate::{
    access::clock::wall_clock,
    poller::{
        lists::{DeltaSender, stream_list},
        objects::read_objects,
        usage::RequestKind,
    },
};

/// How long to defer a service request while another one is in flight.
const READER_BUSY_DELAY: Duration = Duration::from_millis(50);

impl Poller {
    pub(super) fn send_due(&mut self) {
        let now = Instant::now();
        self.update_intervals(now);
        self.hot_services.is_user_active = self.is_user_active(now);
        self.request_services(now);
        self.defer_rejected(now);
        self.request_exited_tasks(now);
        if self.pacer(RequestKind::Nodes).is_due(now) {
            self.pacer(RequestKind::Nodes).in_flight_since(now);
            let engine = self.engine.clone();
            self.in_flight.spawn(async move {
                let (result, cost) = match engine.nodes().await {
                    Ok((nodes, cost)) => (Ok(Payload::Nodes(nodes)), cost),
                    Err(error) => (Err(error), ResponseCost::default()),
                };
                Finished { kind: RequestKind::Nodes, cost, result }
            });
        }
        for kind in [RequestKind::InView, RequestKind::Hot] {
            // While task requests are failing, only the sweep is used to detect recovery.
            if self.tasks_stale_until.is_some() {
                self.pacer(kind).skip(now);
            }
            if !self.pacer(kind).is_due(now) {
                continue;
            }
            let mut services = match kind {
                RequestKind::InView => self.hot_services.in_view(now),
                _ => self.hot_services.hot(now),
            };
            // Add the hot services to this request if there are only a few, and either they are due
            // soon or the user is idle.
            if kind == RequestKind::InView
                && !services.is_empty()
                && (!self.is_user_active(now)
                    || self.pacers[RequestKind::Hot as usize]
                        .is_due_with(&self.pacers[kind as usize], now))
                && let Some(hot) = self.hot_services.mergeable_hot(now)
            {
                services.extend(hot);
                self.pacer(RequestKind::Hot).skip(now);
            }
            if self.pacer(RequestKind::Sweep).is_in_flight() {
                // The sweep returns these tasks just as soon, and listing them twice costs the
                // manager seconds.
                services.retain(|id| !self.hot_services.is_large(id));
            }
            if services.is_empty() {
                self.pacer(kind).skip(now);
            } else {
                self.request_tasks(kind, ListScope::Services(services), now);
            }
        }
        if self.pacer(RequestKind::Sweep).is_due(now) {
            self.request_tasks(RequestKind::Sweep, ListScope::All, now);
        }
        for kind in RequestKind::OBJECTS {
            if self.pacer(kind).is_due(now) {
                self.request_objects(kind, now);
            }
        }
        self.request_peers(now);
    }

    /// Defers rejected lists until their retry time.
    fn defer_rejected(&mut self, now: Instant) {
        for kind in RequestKind::ALL {
            let Some(retry_at) = self.refusals.retry_at(kind) else { continue };
            match kind {
                // The sweep detects when tasks are available again.
                RequestKind::InView | RequestKind::Hot | RequestKind::Exited => {
                    self.pacer(kind).skip(now)
                }
                _ => self.pacer(kind).defer(retry_at.max(now)),
            }
        }
    }

    /// Requests the tasks of the services in which a container has exited, as soon as the manager
    /// is likely to know about the exit and the budget allows.
    fn request_exited_tasks(&mut self, now: Instant) {
        let kind = RequestKind::Exited;
        if self.pacer(kind).is_in_flight() {
            return;
        }
        let can_list_tasks = self.tasks_stale_until.is_none() && !self.lacks_tasks();
        let services = &self.hot_services;
        // Listing a large service takes the manager seconds, so it is left to regular polling.
        self.pending_exits
            .retain(|id| can_list_tasks && services.contains(id) && !services.is_large(id));
        let Some(due) = self.pending_exits.due() else { return self.pacer(kind).skip(now) };
        self.pacer(kind).request_at(due);
        if self.pacer(kind).is_due(now) {
            let services = self.pending_exits.start_request(now);
            self.request_tasks(kind, ListScope::Services(services), now);
        }
    }

    /// Requests all services, or only the recently changed ones, if either request is due.
    fn request_services(&mut self, now: Instant) {
        use RequestKind::{Changed, Pulse};
        let Some(kind) = [Pulse, Changed].into_iter().find(|kind| self.pacer(*kind).is_due(now))
        else {
            return;
        };
        let changed = self.changed_services.recently_changed(now);
        // Without a full list to merge into, a partial list would be mistaken for all services.
        let has_full_list = self.reader.as_ref().is_none_or(ServiceReader::has_read);
        if kind == Changed && (changed.is_empty() || !has_full_list) {
            return self.pacer(kind).skip(now);
        }
        // Service requests share one reader, so only one can be in flight.
        let Some(mut reader) = self.reader.take() else {
            return self.pacer(kind).defer(now + READER_BUSY_DELAY);
        };
        self.pacer(kind).in_flight_since(now);
        if kind == Pulse {
            // The full list includes the changed services.
            self.pacer(Changed).skip(now);
        }
        let engine = self.engine.clone();
        self.in_flight.spawn(async move {
            let fetched = match kind {
                Pulse => engine.services(&mut reader, true).await,
                _ => engine.services_by_id(&mut reader, &changed).await,
            };
            let (result, cost) = match fetched {
                Ok((services, cost)) => (Ok(Payload::Services(reader, services)), cost),
                Err(error) => (Err(error), ResponseCost::default()),
            };
            Finished { kind, cost, result }
        });
    }

    fn request_tasks(&mut self, kind: RequestKind, scope: ListScope, now: Instant) {
        let sender = self.delta_sender.clone();
        self.request_tasks_with_sender(kind, scope, std::future::ready(Some(sender)), now);
    }

    /// Requests tasks immediately, and delivers the response once `sender` resolves.
    pub(super) fn request_tasks_with_sender(
        &mut self,
        kind: RequestKind,
        scope: ListScope,
        sender: impl Future<Output = Option<DeltaSender>> + Send + 'static,
        now: Instant,
    ) {
        self.pacer(kind).in_flight_since(now);
        self.pending_task_requests.push((kind, scope.clone()));
        let list = ListId(self.next_list_id);
        self.next_list_id += 1;
        let engine = self.engine.clone();
        let at = wall_clock().add_nanos(self.delta_sender.skew);
        self.in_flight.spawn(async move {
            let fetched = async {
                let tasks = engine.tasks(&scope).await?;
                stream_list(tasks, list, scope, at, sender).await
            };
            match fetched.await {
                Ok(fetched) => {
                    Finished { kind, cost: fetched.cost, result: Ok(Payload::Tasks(list, fetched)) }
                }
                Err(error) => Finished { kind, cost: ResponseCost::default(), result: Err(error) },
            }
        });
    }

    /// Requests the list of networks, secrets or configs.
    fn request_objects(&mut self, kind: RequestKind, now: Instant) {
        let Some(part) = kind.object_part() else { return };
        self.pacer(kind).in_flight_since(now);
        let engine = self.engine.clone();
        let unresolved = self.references.unresolved_ids(part);
        let removed = self.references.removed_ids();
        self.in_flight.spawn(async move {
            match read_objects(&engine, part, unresolved, &removed).await {
                Ok(fetched) => Finished {
                    kind,
                    cost: fetched.cost,
                    result: Ok(Payload::Objects(Box::new(fetched))),
                },
                Err(error) => Finished { kind, cost: ResponseCost::default(), result: Err(error) },
            }
        });
    }
}
