//! Handles engine events and responses: forwards them to the UI and expedites follow-up requests.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use skep_cluster::{
    Delta, EngineEvent, ListId, Node, NodeId, Reachability, Service, ServiceId, StatePart, needed,
};
use skep_engine::{EngineError, ServiceReader};

use super::{Finished, Payload, Poller};
use crate::{
    access::clock::wall_clock,
    poller::{
        hot_services::Surprise,
        lists::TaskListSummary,
        refusals::{Refusals, node_deltas, service_deltas, unavailable},
        usage::RequestKind,
    },
};

/// How long a list may keep failing before its data is reported as stale. Shorter outages end
/// before the old rows can mislead anyone.
const FAILURE_GRACE_PERIOD: Duration = Duration::from_secs(5);

impl Poller {
    pub(super) async fn handle_engine_events(&mut self, events: Vec<EngineEvent>) {
        use RequestKind::{Changed, Hot, InView, Nodes, Pulse, Sweep};
        let now = Instant::now();
        self.meter.events += events.len() as u64;
        if events.iter().any(|event| matches!(&*event.kind, "service" | "node")) {
            self.record_external_change(now);
        }

        for event in &events {
            match &*event.kind {
                "service" => {
                    self.hot_services.mark_changed(&ServiceId::from(event.id.clone()), now);
                    self.changed_services.record_event(event, now);
                    self.expedite(&[Changed, InView, Hot], now);
                }
                "node" => {
                    // Any service may have lost a task on this node, and rescheduling
                    // takes a while.
                    self.hot_services.mark_all_changed(now);
                    self.expedite(&[Nodes, Pulse, Hot, Sweep], now);
                }
                "network" => {
                    if &*event.action == "remove" {
                        self.references.removed(&event.id);
                    }
                    self.expedite(&[RequestKind::Networks], now);
                }
                "secret" => self.expedite(&[RequestKind::Secrets], now),
                "config" => self.expedite(&[RequestKind::Configs], now),
                _ => {}
            }
        }

        let is_removal =
            |event: &EngineEvent| &*event.kind == "service" && &*event.action == "remove";
        let has_removed = events.iter().any(is_removal);
        self.delta_sender.send(events.into_iter().map(Delta::Event).collect()).await;

        // If a service request is in flight, removed services are filtered from
        // its response instead.
        if has_removed
            && let Some(reader) = &mut self.reader
            && let Some(remaining) = reader.remove_services(self.changed_services.removed())
        {
            self.update_services(&remaining, now);
            self.delta_sender.send(vec![Delta::Services(remaining)]).await;
        }
    }

    /// Updates all trackers with the current list of services.
    fn update_services(&mut self, services: &[Arc<Service>], now: Instant) {
        let surprise = self.hot_services.update_services(services, now);
        self.new_specs.update(services);
        for part in self.references.update(services.iter().map(|s| &**s)) {
            // A service references an unlisted object. Either it is new or its event was lost.
            self.expedite(RequestKind::from_object_part(part).as_slice(), now);
        }
        self.react_to_change(surprise, now);
    }

    /// Fetches the tasks of changed services immediately. An expected change, as in a crash loop,
    /// gets such a request only if a replica count on screen would otherwise be wrong.
    fn react_to_change(&mut self, surprise: Surprise, now: Instant) {
        self.record_activity(surprise, now);
        if surprise > Surprise::NONE || self.hot_services.has_outdated_tasks() {
            self.expedite(&[RequestKind::InView, RequestKind::Hot], now);
        }
    }

    /// Processes a task list. `is_sweep` is true if the list covers all services.
    fn update_tasks(&mut self, summary: TaskListSummary, is_sweep: bool, now: Instant) {
        let starting = self.hot_services.starting_on_first_fetch(&summary);
        for service in self.pending_exits.confirm(&summary) {
            let surprise = self.hot_services.record_exit(&service, now);
            self.record_activity(surprise, now);
        }
        let surprise = self.hot_services.update_tasks(summary, is_sweep, now);
        self.rebalance_budget(now);
        self.record_activity(surprise, now);
        if !starting.is_empty() {
            starting.iter().for_each(|id| self.hot_services.mark_changed(id, now));
            self.record_external_change(now);
        }
    }

    pub(super) async fn handle_response(&mut self, response: Finished) -> Result<(), EngineError> {
        let now = Instant::now();
        let kind = response.kind;
        self.record_cost(kind, response.cost, now);
        let pending =
            self.pending_task_requests.extract_if(.., |(pending, _)| *pending == kind).next();
        if let Some((_, scope)) = pending.filter(|_| response.result.is_err()) {
            self.failed_task_scope = scope;
        }

        // The response to a peer request says nothing about the network list.
        if response.result.is_ok()
            && kind != RequestKind::Peers
            && self.refusals.record_success(kind)
        {
            tracing::info!(?kind, "list request recovered");
        }

        match response.result {
            Ok(Payload::Services(mut reader, mut services)) => {
                let removed = self.changed_services.removed();
                if services.iter().any(|service| removed.contains(&service.id))
                    && let Some(remaining) = reader.remove_services(removed)
                {
                    services.items = remaining;
                }
                self.reader = Some(reader);
                if self.hot_services.are_foreign_services(&services) {
                    return Err(self.swarm_changed_error().await);
                }

                self.update_services(&services, now);
                if kind == RequestKind::Pulse {
                    let surprise = self.hot_services.check_counts(now);
                    self.react_to_change(surprise, now);
                    self.delta_sender.send(service_deltas(services)).await;
                } else {
                    if services.gaps.count > 0 {
                        self.expedite(&[RequestKind::Pulse], now);
                    }
                    self.delta_sender.send(vec![Delta::Services(services.items)]).await;
                }
            }
            Ok(Payload::Nodes(nodes)) => {
                if self.are_foreign_nodes(&nodes) {
                    return Err(self.swarm_changed_error().await);
                }
                self.update_nodes(&nodes);
                self.delta_sender.send(node_deltas(nodes)).await;
            }
            Ok(Payload::Tasks(list, fetched)) => {
                if !self.has_task_list && self.are_foreign_tasks(&fetched) {
                    self.engine.ensure_single_swarm(&self.swarm_id).await?;
                }
                self.has_task_list = true;
                if kind == RequestKind::Sweep {
                    self.finish_sweep(list, now);
                }
                self.update_tasks(fetched, kind == RequestKind::Sweep, now);
            }
            Ok(Payload::Objects(fetched)) => {
                let deltas = fetched.into_deltas(&mut self.references);
                self.update_peer_networks(&deltas);
                self.delta_sender.send(deltas).await;
            }
            // An empty update would count as a sign of life from the manager.
            Ok(Payload::Peers(deltas)) if deltas.is_empty() => {}
            Ok(Payload::Peers(deltas)) => self.delta_sender.send(deltas).await,
            Err(error) => {
                self.meter.failures += 1;
                if let Some(part) = kind.object_part() {
                    self.handle_object_list_error(kind, part, &error, now).await;
                    return Ok(());
                }
                if matches!(kind, RequestKind::Pulse | RequestKind::Changed) {
                    self.reader = Some(ServiceReader::default());
                    self.pacer(RequestKind::Pulse).retry(now);
                }
                if let EngineError::Timeout { after, .. } = error
                    && Refusals::part(kind) == Some(StatePart::Tasks)
                {
                    // Leave it to the service and node requests to detect a lost connection.
                    self.mark_tasks_stale(&error, after).await;
                    self.pacer(RequestKind::Sweep).expedite(now);
                    return Ok(());
                }
                if error.is_connection_error() {
                    return Err(error);
                }
                if error.affects_one_list() {
                    // Mark the list as unavailable. Only the service list is essential.
                    let Some(part) = Refusals::part(kind) else { return Err(error) };
                    if self.refusals.add(part, error.is_forbidden(), now) {
                        self.delta_sender.send(vec![unavailable(part, &error.brief())]).await;
                    }
                    return Ok(());
                }
                let health_check = self.engine.diagnose_stall().await;
                let is_task_request = Refusals::part(kind) == Some(StatePart::Tasks);
                if is_task_request && matches!(error, EngineError::NotFound { .. }) {
                    // A service was removed between two requests. The connection is fine.
                    tracing::debug!(%error, ?kind, "no tasks to list");
                    return health_check;
                }
                self.pacer(kind).retry(now);
                // Warn only on the first failure in a row.
                let Some(since) = self.refusals.record_failure(kind, now) else {
                    tracing::warn!(%error, ?kind, "list request failed");
                    return health_check;
                };
                tracing::debug!(%error, ?kind, "list request failed again");
                health_check?;
                let failing_for = now.duration_since(since);
                if failing_for >= FAILURE_GRACE_PERIOD {
                    return self.handle_persistent_failure(kind, error, failing_for).await;
                }
            }
        }
        Ok(())
    }

    /// Returns true if `nodes` has no node in common with the previous list. This means that a
    /// proxy has switched to another Swarm without closing the connection.
    fn are_foreign_nodes(&self, nodes: &[Node]) -> bool {
        let is_gone = |known: &NodeId| nodes.iter().all(|node| node.id != *known);
        // This is cheap, because the first known node is usually still present.
        !self.nodes.is_empty() && !nodes.is_empty() && self.nodes.iter().all(is_gone)
    }

    /// Returns true if the sampled tasks all belong to unknown services or are all
    /// on unknown nodes.
    fn are_foreign_tasks(&self, summary: &TaskListSummary) -> bool {
        let is_unknown = |node: &NodeId| !self.nodes.is_empty() && !self.nodes.contains(node);
        !summary.sample.is_empty()
            && (summary.sample.iter().all(|(service, _)| !self.hot_services.contains(service))
                || summary.sample.iter().all(|(_, node)| is_unknown(node)))
    }

    /// Returns the error that drops this connection. Reconnecting then identifies the Swarm.
    async fn swarm_changed_error(&mut self) -> EngineError {
        if let Err(error) = self.engine.ensure_single_swarm(&self.swarm_id).await {
            return error;
        }
        let endpoint = self.engine.endpoint().to_string();
        let reason = "all listed objects are new, so this may be a different Swarm".into();
        EngineError::ConnectionLost { endpoint, reason }
    }

    pub(super) fn update_nodes(&mut self, nodes: &[Node]) {
        self.nodes = nodes.iter().map(|node| node.id.clone()).collect();
        self.hot_services.update_nodes(nodes);
        self.leader = nodes.iter().find(|node| node.is_leader()).map(|node| node.id.clone());
        let managers = nodes.iter().filter_map(|node| node.manager.as_ref());
        let voters = managers.clone().count();
        let unreachable = managers.filter(|m| m.reachability == Reachability::Unreachable).count();
        self.is_partitioned = voters > 0 && voters - unreachable < needed(voters);
    }

    /// Handles a failure to fetch networks, secrets or configs. This never drops the connection,
    /// because the other lists detect connection loss.
    async fn handle_object_list_error(
        &mut self,
        kind: RequestKind,
        part: StatePart,
        error: &EngineError,
        now: Instant,
    ) {
        tracing::debug!(%error, ?kind, "failed to fetch object list");
        self.pacer(kind).retry(now);
        let is_connection_error = error.is_connection_error()
            && !matches!(error, EngineError::NotDocker { .. } | EngineError::Timeout { .. });
        // Report a rejected list only once.
        if !is_connection_error
            && (!error.affects_one_list() || self.refusals.add(part, error.is_forbidden(), now))
        {
            self.delta_sender.send(vec![unavailable(part, &error.brief())]).await;
        }
    }

    /// Reports a list as stale after it has kept failing while the manager is otherwise responsive.
    async fn handle_persistent_failure(
        &mut self,
        kind: RequestKind,
        error: EngineError,
        failing_for: Duration,
    ) -> Result<(), EngineError> {
        match Refusals::part(kind) {
            // The service list is essential, and another manager may be able to provide it.
            None => return Err(error),
            Some(StatePart::Tasks) => self.mark_tasks_stale(&error, failing_for).await,
            Some(part) => self.report_stale(part, &error, failing_for).await,
        }
        Ok(())
    }

    async fn report_stale(&mut self, part: StatePart, error: &EngineError, failing_for: Duration) {
        let outage_nanos = i64::try_from(failing_for.as_nanos()).unwrap_or_default();
        let since = wall_clock().add_nanos(self.delta_sender.skew).add_nanos(-outage_nanos);
        self.delta_sender.send(vec![Delta::Unresponsive(part, error.brief().into(), since)]).await;
    }

    /// Marks tasks as unavailable until a sweep succeeds. `failing_for` is the length
    /// of the outage.
    async fn mark_tasks_stale(&mut self, error: &EngineError, failing_for: Duration) {
        if self.tasks_stale_until.is_none() {
            tracing::warn!(%error, "task list is unavailable");
            self.tasks_stale_until = Some(ListId(self.next_list_id));
            self.report_stale(StatePart::Tasks, error, failing_for).await;
        }
    }

    /// Marks tasks as available after a sweep, unless the sweep started before they were discarded.
    fn finish_sweep(&mut self, list: ListId, now: Instant) {
        match self.tasks_stale_until {
            Some(first_valid) if list < first_valid => self.pacer(RequestKind::Sweep).expedite(now),
            _ => self.tasks_stale_until = None,
        }
    }
}
