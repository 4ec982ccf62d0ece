//! Keeps the cluster state current over one connection, using the event stream and polling.
//!
//! Swarm emits no events for tasks, so they have to be polled. The *pulse* lists all services with
//! the engine's task counts. It reveals which services changed, even if an event was lost. Between
//! pulses, only the services named in recent events are fetched. Tasks are fetched for services
//! that changed, have not converged, or are on screen. Those requests use an index on the manager
//! and take milliseconds. A slow *sweep* of all tasks catches anything that was missed.
//!
//! The engines that skep is connected to also report when a task's container exits. The tasks of
//! that service are then fetched without waiting for the pulse.
//!
//! Each kind of request gets a share of the [`budget`].
//! All polling slows down while the cluster is idle.

pub(super) mod budget;
mod changed_services;
pub(crate) mod containers;
pub(super) mod failover_reason;
pub(super) mod feed;
mod heartbeat;
pub(super) mod hot_services;
pub(super) mod lists;
pub(crate) mod new_specs;
pub(super) mod objects;
mod pacing;
mod peers;
mod pending_exits;
pub(super) mod references;
mod refresh;
pub(super) mod refusals;
mod requests;
mod responses;
pub(super) mod usage;

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use skep_cluster::{
    Delta, ListId, ListScope, NetworkId, Node, NodeId, Service, ServiceId, StatePart, Timestamp,
    spec::CurrentSpec,
};
use skep_engine::{DecodedList, Engine, EngineError, Probe, ResponseCost, ServiceReader, TaskExit};
use tokio::sync::oneshot;

use crate::{
    access::{clock::wall_clock, panics::WorkSet},
    poller::{
        budget::{Budget, IDLE_AFTER, Pacer},
        changed_services::ChangedServices,
        feed::{Feed, FeedItem},
        heartbeat::Heartbeat,
        hot_services::HotServices,
        lists::{DeltaSender, TaskListSummary},
        new_specs::NewSpecs,
        objects::FetchedObjects,
        pacing::{PULSE, SCHEDULES},
        pending_exits::PendingExits,
        references::References,
        refusals::{Refusals, catch_rejection, node_deltas, service_deltas, unavailable},
        usage::{Meter, RequestKind, Usage},
    },
    protocol::{Generation, outbox::EventSender},
};

/// Result of [`Poller::next`].
pub(crate) enum PollerEvent {
    Feed(Result<FeedItem, EngineError>),
    Response(Result<Finished, EngineError>),
    /// The manager responded to a heartbeat.
    Heartbeat,
    TimerFired,
}

pub(crate) struct Finished {
    kind: RequestKind,
    cost: ResponseCost,
    result: Result<Payload, EngineError>,
}

enum Payload {
    Nodes(DecodedList<Node>),
    /// The service list, and the reader to reuse for the next request.
    Services(ServiceReader, DecodedList<std::sync::Arc<Service>>),
    Tasks(ListId, TaskListSummary),
    /// Networks, secrets or configs.
    Objects(Box<FetchedObjects>),
    /// The peer lists that could be read.
    Peers(Vec<Delta>),
}

/// A manager that was unresponsive for longer than this may have been waiting for a leader
/// election, so the node list is refreshed immediately.
const ELECTION_SILENCE_THRESHOLD: Duration = Duration::from_secs(3);

/// Polls one manager and forwards the changes to the UI.
pub(crate) struct Poller {
    engine: Engine,
    /// The ID that the probe returned. It is empty if the engine didn't report one.
    swarm_id: Arc<str>,
    delta_sender: DeltaSender,
    /// The initial lists, buffered until they are sent to the UI.
    initial_deltas: Vec<Delta>,
    /// Unblocks delivery of the first task list, which is requested along with the initial lists.
    first_sweep_gate: Option<oneshot::Sender<DeltaSender>>,
    /// When the manager went silent with a request outstanding. Any response resets this.
    unanswered_since: Option<Instant>,
    feed: Feed,
    heartbeat: Heartbeat,
    /// Lists that the manager rejected. They are retried infrequently.
    refusals: Refusals,
    /// Set while task requests are failing. Only a sweep with this ID or a later one restores the
    /// complete task list.
    tasks_stale_until: Option<ListId>,
    /// The task requests in flight, oldest first.
    pending_task_requests: Vec<(RequestKind, ListScope)>,
    /// The scope of the most recent task request that failed.
    failed_task_scope: ListScope,
    /// The nodes in the latest node list.
    nodes: Vec<NodeId>,
    /// The leader, according to the latest node list.
    leader: Option<NodeId>,
    /// Whether the latest node list shows too few reachable managers for a quorum.
    is_partitioned: bool,
    /// Whether a task list has been read to the end on this connection.
    has_task_list: bool,
    hot_services: HotServices,
    changed_services: ChangedServices,
    pending_exits: PendingExits,
    references: References,
    /// The networks whose peers are polled.
    peer_networks: Vec<NetworkId>,
    new_specs: NewSpecs,
    in_flight: WorkSet<Finished>,
    reader: Option<ServiceReader>,
    budget: Budget,
    pacers: [Pacer; RequestKind::ALL.len()],
    meter: Meter,
    /// The time of the last cluster activity.
    last_activity: Instant,
    /// Whether the cluster is off screen.
    is_background: bool,
    /// The time of the last key press.
    last_keypress: Option<Instant>,
    /// The time of the last external change, such as a service update.
    last_external_change: Option<Instant>,
    /// The size in bytes of the latest service list with task counts.
    service_list_bytes: u64,
    /// Whether the full budget is available, because of a recent key press, change or failure.
    has_full_budget: bool,
    /// The fastest response time so far. It approximates network latency, which does not count as
    /// load on the manager.
    min_round_trip: Duration,
    next_list_id: u64,
}

impl Poller {
    /// Opens the event stream, then fetches nodes and services. This order ensures that no change
    /// is missed. Nothing is sent to the UI yet, because another manager may win the race.
    pub async fn start(
        engine: Engine,
        probe: &Probe,
        generation: Generation,
        budget: Budget,
        out: EventSender,
    ) -> Result<Self, EngineError> {
        let now = Instant::now();
        let since = wall_clock().add_nanos(probe.skew);
        let budget = budget.for_endpoint(engine.endpoint());
        let (feed, events_error) = Feed::open(engine.clone(), since).await?;
        let endpoint = engine.endpoint().to_string();
        let mut poller = Self {
            heartbeat: Heartbeat::new(engine.clone()),
            engine,
            swarm_id: probe.info.id.clone(),
            delta_sender: DeltaSender { out, generation, skew: probe.skew },
            initial_deltas: vec![Delta::Cluster(probe.info.clone())],
            first_sweep_gate: None,
            unanswered_since: None,
            feed,
            refusals: Refusals::default(),
            tasks_stale_until: None,
            pending_task_requests: Vec::new(),
            failed_task_scope: ListScope::All,
            nodes: Vec::new(),
            leader: None,
            is_partitioned: false,
            has_task_list: false,
            hot_services: HotServices::default(),
            changed_services: ChangedServices::default(),
            pending_exits: PendingExits::default(),
            references: References::default(),
            peer_networks: Vec::new(),
            new_specs: NewSpecs::default(),
            in_flight: WorkSet::new(endpoint),
            reader: None,
            budget,
            pacers: SCHEDULES.map(|schedule| Pacer::new(schedule, budget, now)),
            meter: Meter::new(now),
            // There has been no activity yet, so start halfway to the idle polling rate.
            last_activity: now.checked_sub(IDLE_AFTER / 2).unwrap_or(now),
            is_background: false,
            last_keypress: None,
            last_external_change: None,
            service_list_bytes: 0,
            has_full_budget: true,
            min_round_trip: probe.round_trip,
            next_list_id: 1,
        };
        // Request the large task list first so that it loads alongside the smaller lists.
        let (gate, delta_sender) = oneshot::channel();
        poller.first_sweep_gate = Some(gate);
        poller.request_tasks_with_sender(
            RequestKind::Sweep,
            ListScope::All,
            async { delta_sender.await.ok() },
            now,
        );
        let mut reader = ServiceReader::default();
        let (nodes, (services, services_cost)) = tokio::try_join!(
            catch_rejection(poller.engine.nodes()),
            poller.engine.services(&mut reader, true)
        )?;
        poller.reader = Some(reader);
        poller.hot_services.update_services(&services, now);
        poller.references.update(services.iter().map(|s| &**s));
        poller.new_specs.update(&services);
        poller
            .initial_deltas
            .extend(probe.info_error.as_deref().map(|reason| unavailable(StatePart::Info, reason)));
        poller
            .initial_deltas
            .extend(events_error.as_deref().map(|reason| unavailable(StatePart::Events, reason)));
        match nodes {
            Ok((nodes, cost)) => {
                poller.update_nodes(&nodes);
                let manager = &*probe.info.manager_id;
                let is_this_manager = |id: &NodeId| id.as_str() == manager;
                if !manager.is_empty() && !poller.nodes.iter().any(is_this_manager) {
                    // The node list lacks this manager, so it may come from another Swarm.
                    poller.engine.ensure_single_swarm(&probe.info.id).await?;
                }
                let has_unreachable_manager = nodes.items.iter().any(Node::is_up_but_unreachable);
                poller.initial_deltas.extend(node_deltas(nodes));
                poller.pacer(RequestKind::Nodes).in_flight_since(now);
                poller.record_cost(RequestKind::Nodes, cost, now);
                if has_unreachable_manager {
                    poller.expedite(&[RequestKind::Nodes], now);
                }
            }
            Err(error) => {
                poller.refusals.add(StatePart::Nodes, true, now);
                poller.initial_deltas.push(unavailable(StatePart::Nodes, &error.brief()));
            }
        }
        poller.initial_deltas.extend(service_deltas(services));
        poller.pacer(RequestKind::Pulse).in_flight_since(now);
        poller.record_cost(RequestKind::Pulse, services_cost, now);
        poller.pacer(RequestKind::Changed).skip(now);
        // The sweep in progress already covers the tasks of hot services.
        poller.pacer(RequestKind::Hot).skip(now);
        Ok(poller)
    }

    /// Makes this the active connection for `generation` and sends the initial lists to the UI.
    pub async fn activate(&mut self, generation: Generation) {
        self.delta_sender.generation = generation;
        if generation != Generation(1) {
            // The leader takes 3 s to notice that the previous manager is unreachable.
            self.pacer(RequestKind::Nodes).retry(Instant::now());
        }
        let initial_deltas = std::mem::take(&mut self.initial_deltas);
        self.delta_sender.send(initial_deltas).await;
        if let Some(gate) = self.first_sweep_gate.take() {
            let _ = gate.send(self.delta_sender.clone());
        }
    }

    /// Returns true if `manager` is the leader according to the latest node list.
    pub fn is_leader(&self, manager: &str) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.as_str() == manager)
    }

    /// Refreshes the node list. Must be called before [`Poller::activate`].
    pub async fn refresh_nodes(&mut self) -> Result<(), EngineError> {
        let (nodes, _) = self.engine.nodes().await?;
        self.update_nodes(&nodes);
        self.initial_deltas.extend(node_deltas(nodes));
        Ok(())
    }

    /// Returns true if the node list is forbidden or too large.
    pub fn lacks_nodes(&self) -> bool {
        self.refusals.retry_at(RequestKind::Nodes).is_some()
    }

    /// Returns when the event stream started, or `None` if it is forbidden.
    pub fn events_since(&self) -> Option<Timestamp> {
        (!self.lacks_events()).then(|| self.feed.since())
    }

    /// Returns true if the event stream is forbidden.
    pub fn lacks_events(&self) -> bool {
        self.feed.is_forbidden()
    }

    /// Returns true if the task list is forbidden or too large.
    fn lacks_tasks(&self) -> bool {
        self.refusals.retry_at(RequestKind::Sweep).is_some()
    }

    /// Returns true if this manager's node list shows that the leader has lost quorum.
    ///
    /// A partitioned leader keeps responding from memory for another 12 s and reports all other
    /// managers as unreachable. Meanwhile, the others elect a new leader.
    pub fn is_partitioned(&self) -> bool {
        self.is_partitioned
    }

    /// Returns true if a task list has been read to the end on this connection.
    pub fn has_received_tasks(&self) -> bool {
        self.has_task_list
    }

    /// Returns true if everything that is available on this connection has been loaded.
    pub fn is_loaded(&self) -> bool {
        self.has_task_list || self.lacks_tasks()
    }

    /// Tells the UI to discard the tasks received on earlier connections.
    pub async fn discard_tasks(self, error: &EngineError) {
        self.delta_sender.send(vec![unavailable(StatePart::Tasks, &error.brief())]).await;
    }

    /// Sets the services that the UI is showing or tracking.
    pub fn poll_services(&mut self, services: Vec<ServiceId>) {
        self.hot_services.poll_services(services);
        let now = Instant::now();
        if self.is_user_active(now) {
            self.pacer(RequestKind::InView).expedite_for_view(now);
        } else {
            // Visible tasks can change without an event.
            self.pacer(RequestKind::InView).expedite(now);
        }
    }

    /// Schedules a refresh of the service whose task has exited. The report may come from any node,
    /// so it is no evidence that the manager is responsive.
    pub fn record_exit(&mut self, exit: TaskExit) {
        self.meter.events += 1;
        self.pending_exits.add(exit, Instant::now());
    }

    /// Retries rejected and failing lists at the user's request.
    pub fn retry_failed_lists(&mut self) {
        for kind in RequestKind::ALL {
            if self.refusals.retry_at(kind).is_some() {
                self.refusals.expedite(kind);
            }
        }
        if self.tasks_stale_until.is_some() {
            self.pacer(RequestKind::Sweep).expedite_for_view(Instant::now());
        }
    }

    /// Returns the service specs that have become current since the last call.
    pub fn new_specs(&mut self) -> Vec<CurrentSpec> {
        self.new_specs.take()
    }

    /// Returns all services if any were added, changed or removed since the last call.
    pub fn new_services(&mut self) -> Option<Vec<std::sync::Arc<Service>>> {
        self.new_specs.take_services()
    }

    /// Sets whether the cluster is off screen.
    pub fn set_background(&mut self, is_background: bool) {
        if std::mem::replace(&mut self.is_background, is_background) != is_background {
            let now = Instant::now();
            self.rebalance_budget(now);
            self.update_intervals(now);
        }
    }

    /// Records a key press, which temporarily speeds up polling.
    pub fn record_keypress(&mut self) {
        let now = Instant::now();
        self.last_keypress = Some(now);
        self.rebalance_budget(now);
    }

    /// Returns the load that this poller has caused so far.
    pub fn usage(&self) -> Usage {
        let total = self.engine.cost();
        let now = Instant::now();
        Usage {
            requests: total.requests,
            bytes: total.bytes,
            queued: self.delta_sender.out.queued(),
            ..self.meter.usage(
                self.budget,
                now.duration_since(self.last_activity) > IDLE_AFTER,
                |kind| &self.pacers[kind as usize],
                now,
            )
        }
    }

    /// Waits for the next event, which must be passed to [`Poller::handle_event`]. This method is
    /// cancel safe.
    pub async fn next(&mut self) -> PollerEvent {
        self.send_due();
        // A large sweep is slow, and the optional lists (networks, secrets, configs, peers) may be
        // late. All other requests should complete within milliseconds.
        let has_pending_request = RequestKind::ALL
            .iter()
            .filter(|kind| !matches!(kind, RequestKind::Sweep | RequestKind::Peers))
            .filter(|kind| kind.object_part().is_none())
            .any(|kind| self.pacers[*kind as usize].is_in_flight());
        if (has_pending_request || self.heartbeat.is_pending()) && self.unanswered_since.is_none() {
            self.unanswered_since = Some(Instant::now());
        }
        let next = self.pacers.iter().filter_map(Pacer::due).min();
        let next = next.unwrap_or_else(|| Instant::now() + PULSE.active);
        tokio::select! {
            biased;
            item = self.feed.next() => PollerEvent::Feed(item),
            Some(finished) = self.in_flight.next() => PollerEvent::Response(finished),
            // Skip heartbeats while a list is pending: a manager can respond to pings while its
            // list requests hang.
            () = self.heartbeat.next(), if !has_pending_request => PollerEvent::Heartbeat,
            () = tokio::time::sleep_until(next.into()) => PollerEvent::TimerFired,
        }
    }

    /// Handles a result of [`Poller::next`]. An error means that the connection failed.
    pub async fn handle_event(&mut self, event: PollerEvent) -> Result<(), EngineError> {
        if !matches!(event, PollerEvent::TimerFired) {
            // The manager is responsive, so restart the clock for any outstanding requests.
            let silence =
                self.unanswered_since.take().map_or(Duration::ZERO, |since| since.elapsed());
            if silence > ELECTION_SILENCE_THRESHOLD {
                self.expedite(&[RequestKind::Nodes], Instant::now());
            }
            self.heartbeat.last_seen();
        }
        match event {
            PollerEvent::Feed(item) => match item? {
                FeedItem::Events(events) => self.handle_engine_events(events).await,
                FeedItem::Reopened => {
                    tracing::debug!("reopened the event stream");
                    let stale_kinds: &[_] = if self.feed.is_steady() {
                        &[RequestKind::Pulse]
                    } else {
                        &RequestKind::ALL
                    };
                    self.expedite(stale_kinds, Instant::now());
                }
            },
            PollerEvent::Response(finished) => self.handle_response(finished?).await?,
            PollerEvent::Heartbeat => self.delta_sender.send(Vec::new()).await,
            PollerEvent::TimerFired => {}
        }
        Ok(())
    }
}
