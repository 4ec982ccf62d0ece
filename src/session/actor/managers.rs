//! Chooses among the managers, and hands those of other Swarms to their own sessions.

use futures_util::future::join_all;
use skep_cluster::grant::ClusterNo;
use skep_engine::{
    Engine, EngineError, Probe,
    connect::{Connector, Endpoint},
};
use tokio::sync::mpsc;

use crate::{
    actor::{Actor, ConnectionEnd, RaceError, short_id},
    connection::{
        identify::identify,
        race::{Race, RaceOutcome, Winner},
        selector::{Manager, Rating},
        swarm_claims::Join,
    },
    poller::{Poller, failover_reason::FailoverReason},
    protocol::{Command, Event},
};

impl Actor {
    /// Prepares a race among the managers. `failover_reason` is set if one of them is in use.
    pub(super) fn race(&self, failover_reason: Option<FailoverReason>) -> Race {
        Race {
            swarm: self.swarm.clone(),
            avoided: self.managers.avoided(),
            failover_reason,
            generation: self.generation,
            budget: self.config.budget,
            out: self.out.clone(),
        }
    }

    /// Hands this session's managers to the session that already owns the Swarm.
    pub(super) async fn merge(mut self, into: ClusterNo, join_sender: &mpsc::Sender<Join>) {
        let managers = self.managers.take_all();
        let read_only = self.config.grant.is_none();
        let _ = join_sender.send(Join { managers, read_only }).await;
        self.out.report_merged(into, read_only).await;
    }

    pub(super) async fn report_managers(&mut self) {
        if let Some(statuses) = self.managers.take_update() {
            let _ = self.out.send(Event::Managers(statuses)).await;
        }
    }

    /// Records an endpoint at which two Swarms respond, and forgets the Swarm ID so that neither is
    /// mistaken for the one being watched.
    pub(super) fn record_split_endpoint(&mut self, error: &EngineError) {
        if let EngineError::TwoSwarms { endpoint, .. } = error {
            self.split_endpoint = Some(endpoint.clone());
            self.swarm = None;
        }
    }

    /// Switches to the winner of a race, unless it is no better than the current manager.
    pub(super) fn switch_manager(
        &mut self,
        index: usize,
        poller: &Poller,
        reason: &FailoverReason,
        winner: Winner,
    ) -> Option<ConnectionEnd> {
        if winner.rating == Rating::Partitioned {
            return None;
        }
        let is_down =
            matches!(reason, FailoverReason::Unresponsive(_) | FailoverReason::Partitioned);
        if !is_down && winner.data.lacks_nodes() && !poller.lacks_nodes() {
            self.managers.avoid(winner.manager.index);
            return None;
        }
        let message = reason.message(&self.managers.endpoint(index));
        if !matches!(reason, FailoverReason::Slow) {
            self.managers.mark_failed(index, message.clone());
            // The manager may still respond quickly to probes and win the next race.
            if !poller.is_loaded() || !is_down {
                self.managers.avoid(index);
            }
        }
        Some(ConnectionEnd::Switched(message, Box::new(winner)))
    }

    /// Races the other managers to find a replacement for the current one.
    pub(super) fn race_others(
        &self,
        current: usize,
        reason: FailoverReason,
    ) -> impl Future<Output = RaceOutcome> + Send + use<> {
        let others = match reason {
            FailoverReason::Slow => self.managers.faster(),
            _ => self.managers.candidates(Some(current)),
        };
        self.race(Some(reason)).run(others)
    }

    /// Handles the result of probing a manager.
    pub(super) async fn handle_probe(
        &mut self,
        in_use: usize,
        probed_index: usize,
        engine: Engine,
        probe: Result<Probe, EngineError>,
    ) {
        match probe {
            Ok(probe) => match self.swarm.clone() {
                Some(our_id) if !probe.info.id.is_empty() && *our_id != *probe.info.id => {
                    self.handle_foreign_manager(probed_index, &probe.info.id, &our_id).await;
                }
                // If either this manager or the current one does not report a Swarm ID, trust the
                // user's configuration.
                _ => self.managers.record_probe(probed_index, engine, &probe),
            },
            // Failures of the current manager are reported by the poller.
            Err(_) if probed_index == in_use => {}
            Err(error) => self.managers.record_error(probed_index, &error),
        }
        self.report_managers().await;
    }

    /// Records each manager's result from a race. Returns the winner, or the reason there is none.
    pub(super) async fn record_race(
        &mut self,
        mut outcome: RaceOutcome,
    ) -> Result<Winner, RaceError> {
        if self.swarm.is_some() {
            let failed = outcome.failed.into_iter();
            outcome.failed =
                failed.map(|(index, error)| (index, error.for_former_manager())).collect();
        }
        // Until the Swarm ID is known, the managers that responded may belong to any Swarm.
        let mut others = Vec::new();
        for Manager { index, engine, probe } in outcome.responded {
            others.push((index, probe.info.id.to_string()));
            self.managers.record_probe(index, engine, &probe);
        }
        for (index, error) in &outcome.failed {
            self.managers.record_error(*index, error);
            self.record_split_endpoint(error);
        }
        let winner = outcome.winners.pop();
        let our_id = self.swarm.clone();
        let our_id =
            our_id.or_else(|| winner.as_ref().map(|w| w.manager.probe.info.id.to_string()));
        // If every manager reports a different ID, the Swarm itself was recreated.
        let was_recreated = winner.is_none() && outcome.foreign.len() == self.managers.len();
        for (index, id) in outcome.foreign.iter().chain(&others).filter(|_| !was_recreated) {
            // Trust a manager that does not report a Swarm ID.
            let is_different = |our_id: &&str| our_id != id && !our_id.is_empty() && !id.is_empty();
            if let Some(our_id) = our_id.as_deref().filter(is_different) {
                self.handle_foreign_manager(*index, id, our_id).await;
            }
        }
        self.report_managers().await;
        if let Some(winner) = winner {
            return Ok(winner);
        }
        let mut others: Vec<_> = outcome.foreign.iter().map(|(_, id)| id).collect();
        others.dedup();
        if let [new_id] = others.as_slice()
            && was_recreated
        {
            self.swarm = None;
            return Err(RaceError::SwarmRecreated(new_id.to_string()));
        }
        if outcome.failed.is_empty() {
            return Err(RaceError::OnlyForeignManagers);
        }
        Err(RaceError::Failed(self.managers.failure_summary(&outcome.failed)))
    }

    /// Handles a manager that belongs to another Swarm. If the endpoints were not explicitly
    /// configured as one cluster, the manager moves to another session.
    /// Otherwise it is marked failed.
    pub(super) async fn handle_foreign_manager(&mut self, index: usize, id: &str, our_id: &str) {
        if self.config.allow_multiple_swarms
            && let Some(join_sender) = self.claims.find_session(id, self.out.cluster_no()).await
            && let Some(manager) = self.managers.detach(index)
        {
            let join = Join { managers: vec![manager], read_only: self.config.grant.is_none() };
            let _ = join_sender.send(join).await;
            return;
        }
        let reason =
            format!("belongs to another Swarm ({}, not {})", short_id(id), short_id(our_id));
        self.managers.mark_failed(index, reason);
    }

    /// Waits until the session has a manager. Returns false if the session is shut down first.
    pub(super) async fn wait_for_managers(&mut self) -> bool {
        while self.managers.len() == 0 {
            tokio::select! {
                join = self.joins.recv() => {
                    let Some(join) = join else { return false };
                    self.add_managers(join).await;
                    self.out.report_opened(self.managers.endpoint(0)).await;
                }
                command = self.inbox.recv() => match command {
                    None => return false,
                    Some(Command::PollServices(services)) => self.polled = services,
                    Some(Command::Background(is_background)) => self.is_background = is_background,
                    Some(_) => {}
                }
            }
        }
        true
    }

    pub(super) async fn add_managers(&mut self, join: Join) {
        self.managers.join(join.managers);
        if join.read_only {
            self.drop_grants();
        }
        self.report_managers().await;
    }

    fn drop_grants(&mut self) {
        self.config.grant = None;
        self.config.shell = None;
        self.nodes.set_swarm_access(None);
        self.forward_tasks.abort_all();
    }

    /// Records that `endpoint` leads to `swarm`, and takes over the protections of the configured
    /// clusters that are the same Swarm.
    pub(super) async fn recognize_swarm(&mut self, endpoint: &Endpoint, swarm: &str) {
        if swarm.is_empty() {
            return;
        }
        let configured = self.config.configured.clone();
        configured.remember(endpoint, swarm).await;

        let others = std::mem::take(&mut self.config.uncompared);
        let ids = join_all(others.iter().map(async |other| {
            let connectors = Vec::from_iter(other.endpoints.iter().cloned().map(Connector::new));
            configured.current_id(other, &identify(&connectors).await).await
        }));
        for (other, id) in others.iter().zip(ids.await) {
            if id.as_deref() != Some(swarm) {
                continue;
            }
            if other.read_only {
                self.drop_grants();
            }
            self.out.report_protected(other).await;
        }
    }
}
