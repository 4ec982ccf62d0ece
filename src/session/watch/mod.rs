//! Keeps the cluster state current over one connection, using the event stream and polling.
//!
//! Swarm emits no events for tasks, so they have to be polled. The *pulse* lists all services with
//! the engine's task counts. It reveals which services changed, even if an event was lost. Between
//! pulses, only the services named in recent events are fetched. Tasks are fetched for services
//! that changed, have not converged, or are on screen. Those requests use an index on the manager
//! and take milliseconds. A slow *sweep* of all tasks catches anything that was missed.
//!
//! Each kind of request gets a share of the [`budget`]. All polling slows down while the cluster is
//! idle.

mod answers;
pub(super) mod budget;
pub(super) mod complaints;
pub(super) mod feed;
mod heartbeat;
pub(super) mod hot_services;
pub(super) mod lists;
mod named_services;
mod new_specs;
mod objects;
mod pacing;
mod references;
pub(super) mod refusals;
mod requests;
pub(super) mod usage;

use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use crate::session::{
    clock::wall,
    jobs::Jobs,
    outbox::Out,
    protocol::Generation,
    watch::budget::{Budget, CALM, Pace},
    watch::feed::{Feed, FeedItem},
    watch::heartbeat::Heartbeat,
    watch::hot_services::HotServices,
    watch::lists::{Streamed, Teller},
    watch::named_services::NamedServices,
    watch::new_specs::NewSpecs,
    watch::objects::ObjectsRead,
    watch::pacing::{PULSE, RHYTHMS},
    watch::references::References,
    watch::refusals::{Refusals, or_refused, told_nodes, told_services, unread},
    watch::usage::{Meter, RequestKind, Usage},
};
use crate::{
    cluster::{Delta, ListId, Node, NodeId, Part, Scope, Service, ServiceId, SpecInForce},
    engine::{Engine, EngineError, Listed, Price, Probe, ServiceReader},
};

/// Result of [`Watch::next`].
pub(in crate::session) enum WatchEvent {
    Heard(Result<FeedItem, EngineError>),
    Finished(Result<Finished, EngineError>),
    /// The manager responded to a heartbeat.
    Lives,
    Due,
}

pub(in crate::session) struct Finished {
    kind: RequestKind,
    price: Price,
    result: Result<Got, EngineError>,
}

enum Got {
    Nodes(Listed<Node>),
    /// The service list, and the reader to reuse for the next request.
    Services(ServiceReader, Listed<std::sync::Arc<Service>>),
    Tasks(ListId, Streamed),
    /// Networks, secrets or configs.
    Objects(Box<ObjectsRead>),
}

/// A manager that was unresponsive for longer than this may have been waiting for a leader
/// election, so the node list is refreshed immediately.
const ELECTED: Duration = Duration::from_secs(3);

/// Polls one manager and forwards the changes to the UI.
pub(in crate::session) struct Watch {
    engine: Engine,
    teller: Teller,
    /// The initial lists, buffered until they are sent to the UI.
    first: Vec<Delta>,
    /// Unblocks delivery of the first task list, which is requested along with the initial lists.
    opened: Option<oneshot::Sender<Teller>>,
    /// When the manager went silent with a request outstanding. Any response resets this.
    owes_since: Option<Instant>,
    feed: Feed,
    heartbeat: Heartbeat,
    /// Lists that the manager rejected. They are retried infrequently.
    refused: Refusals,
    /// Set while task requests are failing. Only a sweep with this ID or a later one restores the
    /// complete task list.
    silent_tasks: Option<ListId>,
    /// The task requests in flight, oldest first.
    asked_tasks: Vec<(RequestKind, Scope)>,
    /// The scope of the most recent task request that failed.
    failed_tasks: Scope,
    /// The nodes in the latest node list.
    nodes: Vec<NodeId>,
    /// The leader, according to the latest node list.
    leader: Option<NodeId>,
    /// Whether the latest node list shows too few reachable managers for a quorum.
    is_cut_off: bool,
    /// Whether a task list has been read to the end on this connection.
    tasks_came: bool,
    hot_services: HotServices,
    named_services: NamedServices,
    references: References,
    new_specs: NewSpecs,
    jobs: Jobs<Finished>,
    reader: Option<ServiceReader>,
    budget: Budget,
    paces: [Pace; RequestKind::ALL.len()],
    meter: Meter,
    /// The time of the last cluster activity.
    stirred: Instant,
    /// The time of the last key press.
    attended: Option<Instant>,
    /// The time of the last external change, such as a service update.
    prompted: Option<Instant>,
    /// The size in bytes of the latest service list with task counts.
    counted: u64,
    /// Whether the full budget is available, because of a recent key press or external change.
    is_free: bool,
    /// The fastest response time so far. It approximates network latency, which does not count as
    /// load on the manager.
    quickest: Duration,
    next_list: u64,
}

impl Watch {
    /// Opens the event stream, then fetches nodes and services. This order ensures that no change
    /// is missed. Nothing is sent to the UI yet, because another manager may win the race.
    pub async fn begin(
        engine: Engine,
        probe: &Probe,
        generation: Generation,
        budget: Budget,
        out: Out,
    ) -> Result<Self, EngineError> {
        let now = Instant::now();
        let since = wall().shifted(probe.skew);
        let budget = budget.over(engine.endpoint());
        let (feed, no_events) = Feed::open(engine.clone(), since).await?;
        let endpoint = engine.endpoint().to_string();
        let mut watch = Self {
            heartbeat: Heartbeat::new(engine.clone()),
            engine,
            teller: Teller { out, generation, skew: probe.skew },
            first: vec![Delta::Cluster(probe.info.clone())],
            opened: None,
            owes_since: None,
            feed,
            refused: Refusals::default(),
            silent_tasks: None,
            asked_tasks: Vec::new(),
            failed_tasks: Scope::All,
            nodes: Vec::new(),
            leader: None,
            is_cut_off: false,
            tasks_came: false,
            hot_services: HotServices::default(),
            named_services: NamedServices::default(),
            references: References::default(),
            new_specs: NewSpecs::default(),
            jobs: Jobs::new(endpoint),
            reader: None,
            budget,
            paces: RHYTHMS.map(|rhythm| Pace::new(rhythm, budget, now)),
            meter: Meter::new(now),
            // There has been no activity yet, so start halfway to the idle polling rate.
            stirred: now.checked_sub(CALM / 2).unwrap_or(now),
            attended: None,
            prompted: None,
            counted: 0,
            is_free: true,
            quickest: probe.round_trip,
            next_list: 1,
        };
        // Request the large task list first so that it loads alongside the smaller lists.
        let (opened, teller) = oneshot::channel();
        watch.opened = Some(opened);
        watch.ask_tasks_for(RequestKind::Sweep, Scope::All, async { teller.await.ok() }, now);
        let mut reader = ServiceReader::default();
        let (nodes, (services, of_services)) = tokio::try_join!(
            or_refused(watch.engine.nodes()),
            watch.engine.services(&mut reader, true)
        )?;
        watch.reader = Some(reader);
        watch.hot_services.take(&services, now);
        watch.references.take(services.iter().map(|s| &**s));
        watch.new_specs.take_in(&services);
        watch.first.extend(probe.unread.as_deref().map(|why| unread(Part::Info, why)));
        watch.first.extend(no_events.as_deref().map(|why| unread(Part::Events, why)));
        match nodes {
            Ok((nodes, price)) => {
                watch.take_nodes(&nodes);
                let manager = &*probe.info.manager_id;
                let is_here = |id: &NodeId| id.as_str() == manager;
                if !manager.is_empty() && !watch.nodes.iter().any(is_here) {
                    // The node list lacks this manager, so it may come from another Swarm.
                    watch.engine.is_one_swarm().await?;
                }
                let missed = nodes.items.iter().any(Node::missed_a_message);
                watch.first.extend(told_nodes(nodes));
                watch.pace(RequestKind::Nodes).sent(now);
                watch.paid(RequestKind::Nodes, price, now);
                if missed {
                    watch.hurry(&[RequestKind::Nodes], now);
                }
            }
            Err(why) => {
                watch.refused.add(Part::Nodes, true, now);
                watch.first.push(unread(Part::Nodes, &why));
            }
        }
        watch.first.extend(told_services(services));
        watch.pace(RequestKind::Pulse).sent(now);
        watch.paid(RequestKind::Pulse, of_services, now);
        watch.pace(RequestKind::Changed).skip(now);
        // The sweep in progress already covers the tasks of hot services.
        watch.pace(RequestKind::Hot).skip(now);
        Ok(watch)
    }

    /// Makes this the active connection for `generation` and sends the initial lists to the UI.
    pub async fn open(&mut self, generation: Generation) {
        self.teller.generation = generation;
        if generation != Generation(1) {
            // The leader takes 3 s to notice that the previous manager is unreachable.
            self.pace(RequestKind::Nodes).retry(Instant::now());
        }
        let first = std::mem::take(&mut self.first);
        self.teller.tell(first).await;
        if let Some(opened) = self.opened.take() {
            let _ = opened.send(self.teller.clone());
        }
    }

    /// Returns true if `manager` is the leader according to the latest node list.
    pub fn leads(&self, manager: &str) -> bool {
        self.leader.as_ref().is_some_and(|leader| leader.as_str() == manager)
    }

    /// Refreshes the node list. Must be called before [`Watch::open`].
    pub async fn read_nodes(&mut self) -> Result<(), EngineError> {
        let (nodes, _) = self.engine.nodes().await?;
        self.take_nodes(&nodes);
        self.first.extend(told_nodes(nodes));
        Ok(())
    }

    /// Returns true if the node list is forbidden or too large.
    pub fn lacks_nodes(&self) -> bool {
        self.refused.again(RequestKind::Nodes).is_some()
    }

    /// Returns true if the task list is forbidden or too large.
    fn lacks_tasks(&self) -> bool {
        self.refused.again(RequestKind::Sweep).is_some()
    }

    /// Returns true if this manager's node list shows that the leader has lost quorum.
    ///
    /// A partitioned leader keeps responding from memory for another 12 s and reports all other
    /// managers as unreachable. Meanwhile, the others elect a new leader.
    pub fn is_cut_off(&self) -> bool {
        self.is_cut_off
    }

    /// Returns true if a task list has been read to the end on this connection.
    pub fn had_tasks(&self) -> bool {
        self.tasks_came
    }

    /// Returns true if everything that is available on this connection has been loaded.
    pub fn is_loaded(&self) -> bool {
        self.tasks_came || self.lacks_tasks()
    }

    /// Tells the UI to discard the tasks received on earlier connections.
    pub async fn forget_tasks(self, why: &EngineError) {
        self.teller.tell(vec![unread(Part::Tasks, &why.brief())]).await;
    }

    /// Sets the services that the UI is showing or tracking.
    pub fn watch(&mut self, services: Vec<ServiceId>) {
        self.hot_services.watch(services);
        let now = Instant::now();
        if self.is_attended(now) {
            self.pace(RequestKind::InView).open(now);
        } else {
            // Visible tasks can change without an event.
            self.pace(RequestKind::InView).hurry(now);
        }
    }

    /// Retries rejected and failing lists at the user's request.
    pub fn ask_again(&mut self) {
        for kind in RequestKind::ALL {
            if self.refused.again(kind).is_some() {
                self.refused.hurry(kind);
            }
        }
        if self.silent_tasks.is_some() {
            self.pace(RequestKind::Sweep).open(Instant::now());
        }
    }

    /// Returns the service specs that have become current since the last call.
    pub fn new_specs(&mut self) -> Vec<SpecInForce> {
        self.new_specs.take()
    }

    /// Returns all services if any were added, changed or removed since the last call.
    pub fn new_services(&mut self) -> Option<Vec<std::sync::Arc<Service>>> {
        self.new_specs.take_services()
    }

    /// Records a key press, which temporarily speeds up polling.
    pub fn attend(&mut self) {
        let now = Instant::now();
        self.attended = Some(now);
        self.share_out(now);
    }

    /// Returns the load that this watcher has caused so far.
    pub fn usage(&self) -> Usage {
        let total = self.engine.cost();
        let now = Instant::now();
        Usage {
            requests: total.requests,
            bytes: total.bytes,
            queued: self.teller.out.queued(),
            ..self.meter.usage(
                self.budget,
                now.duration_since(self.stirred) > CALM,
                |kind| &self.paces[kind as usize],
                now,
            )
        }
    }

    /// Waits for the next event, which must be passed to [`Watch::take`]. This method is cancel
    /// safe.
    pub async fn next(&mut self) -> WatchEvent {
        self.send_due();
        // A large sweep is slow, and the optional lists (networks, secrets, configs) may be late.
        // All other requests should complete within milliseconds.
        let owes = RequestKind::ALL
            .iter()
            .filter(|kind| **kind != RequestKind::Sweep && kind.objects().is_none())
            .any(|kind| self.paces[*kind as usize].is_running());
        if (owes || self.heartbeat.is_asked()) && self.owes_since.is_none() {
            self.owes_since = Some(Instant::now());
        }
        let next = self.paces.iter().filter_map(Pace::due).min();
        let next = next.unwrap_or_else(|| Instant::now() + PULSE.busy);
        tokio::select! {
            biased;
            heard = self.feed.next() => WatchEvent::Heard(heard),
            Some(finished) = self.jobs.next() => WatchEvent::Finished(finished),
            // Skip heartbeats while a list is pending: a manager can respond to pings while its
            // list requests hang.
            () = self.heartbeat.next(), if !owes => WatchEvent::Lives,
            () = tokio::time::sleep_until(next.into()) => WatchEvent::Due,
        }
    }

    /// Handles a result of [`Watch::next`]. An error means that the connection failed.
    pub async fn take(&mut self, happening: WatchEvent) -> Result<(), EngineError> {
        if !matches!(happening, WatchEvent::Due) {
            // The manager is responsive, so restart the clock for any outstanding requests.
            let owed = self.owes_since.take().map_or(Duration::ZERO, |since| since.elapsed());
            if owed > ELECTED {
                self.hurry(&[RequestKind::Nodes], Instant::now());
            }
            self.heartbeat.heard();
        }
        match happening {
            WatchEvent::Heard(heard) => match heard? {
                FeedItem::Events(events) => self.heard_events(events).await,
                FeedItem::Reopened => {
                    tracing::debug!("reopened the event stream");
                    let missed: &[_] = match self.feed.is_steady() {
                        true => &[RequestKind::Pulse],
                        false => &RequestKind::ALL,
                    };
                    self.hurry(missed, Instant::now());
                }
            },
            WatchEvent::Finished(finished) => self.finished(finished?).await?,
            WatchEvent::Lives => self.teller.tell(Vec::new()).await,
            WatchEvent::Due => {}
        }
        Ok(())
    }
}
