//! Handles engine events and responses: forwards them to the UI and expedites follow-up requests.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use super::{Finished, Got, Watch};
use crate::{
    cluster::{
        Delta, EngineEvent, ListId, Node, NodeId, Part, Reachability, Service, ServiceId, needed,
    },
    engine::{EngineError, ServiceReader},
    session::{
        clock::wall,
        watch::{
            hot_services::Surprise,
            lists::Streamed,
            refusals::{Refusals, told_nodes, told_services, unread},
            usage::RequestKind,
        },
    },
};

/// How long a list may keep failing before its data is reported as stale. Shorter outages end
/// before the old rows can mislead anyone.
const BLIP: Duration = Duration::from_secs(5);

impl Watch {
    pub(super) async fn heard_events(&mut self, events: Vec<EngineEvent>) {
        use RequestKind::{Changed, Hot, InView, Nodes, Pulse, Sweep};
        let now = Instant::now();
        self.meter.events += events.len() as u64;
        if events.iter().any(|event| matches!(&*event.kind, "service" | "node")) {
            self.prompt(now);
        }
        for event in &events {
            match &*event.kind {
                "service" => {
                    self.hot_services.touch(&ServiceId::from(event.id.clone()), now);
                    self.named_services.hear(event, now);
                    self.hurry(&[Changed, InView, Hot], now);
                }
                "node" => {
                    // Any service may have lost a task on this node, and rescheduling takes a
                    // while.
                    self.hot_services.touch_all(now);
                    self.hurry(&[Nodes, Pulse, Hot, Sweep], now);
                }
                "network" => {
                    if &*event.action == "remove" {
                        self.references.removed(&event.id);
                    }
                    self.hurry(&[RequestKind::Networks], now);
                }
                "secret" => self.hurry(&[RequestKind::Secrets], now),
                "config" => self.hurry(&[RequestKind::Configs], now),
                _ => {}
            }
        }
        let is_removal =
            |event: &EngineEvent| &*event.kind == "service" && &*event.action == "remove";
        let has_removed = events.iter().any(is_removal);
        self.teller.tell(events.into_iter().map(Delta::Event).collect()).await;
        // If a service request is in flight, removed services are filtered from its response
        // instead.
        if has_removed
            && let Some(reader) = &mut self.reader
            && let Some(left) = reader.without(self.named_services.removed())
        {
            self.take_services(&left, now);
            self.teller.tell(vec![Delta::Services(left)]).await;
        }
    }

    /// Updates all trackers with the current list of services.
    fn take_services(&mut self, services: &[Arc<Service>], now: Instant) {
        let surprise = self.hot_services.take(services, now);
        self.new_specs.take_in(services);
        for part in self.references.take(services.iter().map(|s| &**s)) {
            // A service references an unlisted object. Either it is new or its event was lost.
            self.hurry(RequestKind::of_objects(part).as_slice(), now);
        }
        self.follow(surprise, now);
    }

    /// Fetches the tasks of changed services immediately, unless the change was expected.
    fn follow(&mut self, surprise: Surprise, now: Instant) {
        self.stir(surprise, now);
        if surprise > Surprise::NONE {
            self.hurry(&[RequestKind::InView, RequestKind::Hot], now);
        }
    }

    /// Processes a task list. `is_whole` is true if the list covers all services.
    fn take_tasks(&mut self, read: Streamed, is_whole: bool, now: Instant) {
        let starting = self.hot_services.found_starting(&read);
        let surprise = self.hot_services.told(read, is_whole, now);
        self.stir(surprise, now);
        if !starting.is_empty() {
            starting.iter().for_each(|id| self.hot_services.touch(id, now));
            self.prompt(now);
        }
    }

    pub(super) async fn finished(&mut self, finished: Finished) -> Result<(), EngineError> {
        let now = Instant::now();
        let kind = finished.kind;
        self.paid(kind, finished.price, now);
        let asked = self.asked_tasks.extract_if(.., |(asked, _)| *asked == kind).next();
        if let Some((_, scope)) = asked.filter(|_| finished.result.is_err()) {
            self.failed_tasks = scope;
        }
        if finished.result.is_ok() && self.refused.answers(kind) {
            tracing::info!(?kind, "list request recovered");
        }
        match finished.result {
            Ok(Got::Services(mut reader, mut services)) => {
                let removed = self.named_services.removed();
                if services.iter().any(|service| removed.contains(&service.id))
                    && let Some(left) = reader.without(removed)
                {
                    services.items = left;
                }
                self.reader = Some(reader);
                if self.hot_services.are_others(&services) {
                    return Err(self.exchanged().await);
                }
                self.take_services(&services, now);
                if kind == RequestKind::Pulse {
                    let surprise = self.hot_services.recounted(now);
                    self.follow(surprise, now);
                    self.teller.tell(told_services(services)).await;
                } else {
                    if services.gaps.count > 0 {
                        self.hurry(&[RequestKind::Pulse], now);
                    }
                    self.teller.tell(vec![Delta::Services(services.items)]).await;
                }
            }
            Ok(Got::Nodes(nodes)) => {
                if self.are_others(&nodes) {
                    return Err(self.exchanged().await);
                }
                self.take_nodes(&nodes);
                self.teller.tell(told_nodes(nodes)).await;
            }
            Ok(Got::Tasks(list, read)) => {
                if !self.tasks_came && self.is_elsewhere(&read) {
                    self.engine.is_one_swarm().await?;
                }
                self.tasks_came = true;
                if kind == RequestKind::Sweep {
                    self.told_all_tasks(list, now);
                }
                self.take_tasks(read, kind == RequestKind::Sweep, now);
            }
            Ok(Got::Objects(read)) => {
                let deltas = read.settle(&mut self.references);
                self.teller.tell(deltas).await;
            }
            Err(error) => {
                self.meter.failures += 1;
                if let Some(part) = kind.objects() {
                    self.objects_failed(kind, part, &error, now).await;
                    return Ok(());
                }
                if matches!(kind, RequestKind::Pulse | RequestKind::Changed) {
                    self.reader = Some(ServiceReader::default());
                    self.pace(RequestKind::Pulse).retry(now);
                }
                if let EngineError::Timeout { after, .. } = error
                    && Refusals::part(kind) == Some(Part::Tasks)
                {
                    // Leave it to the service and node requests to detect a lost connection.
                    self.tasks_silent(&error, after).await;
                    self.pace(RequestKind::Sweep).hurry(now);
                    return Ok(());
                }
                if error.is_connection() {
                    return Err(error);
                }
                if error.costs_a_part() {
                    // Mark the list as unavailable. Only the service list is essential.
                    let Some(part) = Refusals::part(kind) else { return Err(error) };
                    if self.refused.add(part, error.is_forbidden(), now) {
                        self.teller.tell(vec![unread(part, &error.brief())]).await;
                    }
                    return Ok(());
                }
                let reason = self.engine.ask_why().await;
                let of_tasks = Refusals::part(kind) == Some(Part::Tasks);
                if of_tasks && matches!(error, EngineError::NotFound { .. }) {
                    // A service was removed between two requests. The connection is fine.
                    tracing::debug!(%error, ?kind, "no tasks to list");
                    return reason;
                }
                self.pace(kind).retry(now);
                // Warn only on the first failure in a row.
                let Some(since) = self.refused.fails(kind, now) else {
                    tracing::warn!(%error, ?kind, "list request failed");
                    return reason;
                };
                tracing::debug!(%error, ?kind, "list request failed again");
                reason?;
                let failing = now.duration_since(since);
                if failing >= BLIP {
                    return self.goes_on_failing(kind, error, failing).await;
                }
            }
        }
        Ok(())
    }

    /// Returns true if `nodes` has no node in common with the previous list. This means that a
    /// proxy has switched to another Swarm without closing the connection.
    fn are_others(&self, nodes: &[Node]) -> bool {
        let is_gone = |known: &NodeId| nodes.iter().all(|node| node.id != *known);
        // This is cheap, because the first known node is usually still present.
        !self.nodes.is_empty() && !nodes.is_empty() && self.nodes.iter().all(is_gone)
    }

    /// Returns true if the sampled tasks all belong to unknown services or are all on unknown
    /// nodes.
    fn is_elsewhere(&self, read: &Streamed) -> bool {
        let is_unknown = |node: &NodeId| !self.nodes.is_empty() && !self.nodes.contains(node);
        !read.first.is_empty()
            && (read.first.iter().all(|(service, _)| !self.hot_services.knows(service))
                || read.first.iter().all(|(_, node)| is_unknown(node)))
    }

    /// Returns the error that drops this connection. Reconnecting then identifies the Swarm.
    async fn exchanged(&mut self) -> EngineError {
        if let Err(error) = self.engine.is_one_swarm().await {
            return error;
        }
        let endpoint = self.engine.endpoint().to_string();
        let why = "all listed objects are new, so this may be a different Swarm".into();
        EngineError::Broken { endpoint, why }
    }

    pub(super) fn take_nodes(&mut self, nodes: &[Node]) {
        self.nodes = nodes.iter().map(|node| node.id.clone()).collect();
        self.hot_services.take_nodes(nodes);
        self.leader = nodes.iter().find(|node| node.is_leader()).map(|node| node.id.clone());
        let managers = nodes.iter().filter_map(|node| node.manager.as_ref());
        let voters = managers.clone().count();
        let unreachable = managers.filter(|m| m.reachability == Reachability::Unreachable).count();
        self.is_cut_off = voters > 0 && voters - unreachable < needed(voters);
    }

    /// Handles a failure to fetch networks, secrets or configs. This never drops the connection,
    /// because the other lists detect connection loss.
    async fn objects_failed(
        &mut self,
        kind: RequestKind,
        part: Part,
        error: &EngineError,
        now: Instant,
    ) {
        tracing::debug!(%error, ?kind, "failed to fetch object list");
        self.pace(kind).retry(now);
        let is_link = error.is_connection()
            && !matches!(error, EngineError::Garbage { .. } | EngineError::Timeout { .. });
        // Report a rejected list only once.
        if !is_link && (!error.costs_a_part() || self.refused.add(part, error.is_forbidden(), now))
        {
            self.teller.tell(vec![unread(part, &error.brief())]).await;
        }
    }

    /// Reports a list as stale after it has kept failing while the manager is otherwise responsive.
    async fn goes_on_failing(
        &mut self,
        kind: RequestKind,
        error: EngineError,
        failing: Duration,
    ) -> Result<(), EngineError> {
        match Refusals::part(kind) {
            // The service list is essential, and another manager may be able to provide it.
            None => return Err(error),
            Some(Part::Tasks) => self.tasks_silent(&error, failing).await,
            Some(part) => self.tell_silent(part, &error, failing).await,
        }
        Ok(())
    }

    async fn tell_silent(&mut self, part: Part, error: &EngineError, failing: Duration) {
        let before = i64::try_from(failing.as_nanos()).unwrap_or_default();
        let since = wall().shifted(self.teller.skew).shifted(-before);
        self.teller.tell(vec![Delta::Silent(part, error.brief().into(), since)]).await;
    }

    /// Marks tasks as unavailable until a sweep succeeds. `failing` is the length of the outage.
    async fn tasks_silent(&mut self, error: &EngineError, failing: Duration) {
        if self.silent_tasks.is_none() {
            tracing::warn!(%error, "task list is unavailable");
            self.silent_tasks = Some(ListId(self.next_list));
            self.tell_silent(Part::Tasks, error, failing).await;
        }
    }

    /// Marks tasks as available after a sweep, unless the sweep started before they were discarded.
    fn told_all_tasks(&mut self, list: ListId, now: Instant) {
        match self.silent_tasks {
            Some(first) if list < first => self.pace(RequestKind::Sweep).hurry(now),
            _ => self.silent_tasks = None,
        }
    }
}
