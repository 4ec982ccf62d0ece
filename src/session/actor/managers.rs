//! Maintains a session's managers: race results, managers of other Swarms, and handovers.

use super::Actor;
use crate::session::{
    connection::{
        managers::ConnectFailure,
        race::{RaceOutcome, Winner},
        selector::Manager,
    },
    protocol::Command,
    registrar::Join,
};

/// The reason that a race has no winner.
#[derive(Debug, thiserror::Error)]
pub(super) enum RaceError {
    #[error("the Swarm ID has changed to {}", short_id(.0))]
    SwarmRecreated(String),
    #[error("all managers now belong to another Swarm")]
    OnlyForeignManagers,
    #[error(transparent)]
    Failed(ConnectFailure),
}

impl Actor {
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
    /// configured as one cluster, the manager moves to another session. Otherwise it is marked
    /// failed.
    pub(super) async fn handle_foreign_manager(&mut self, index: usize, id: &str, our_id: &str) {
        if self.config.allow_multiple_swarms
            && let Some(join_sender) = self.registrar.find_session(id, self.out.cluster_no()).await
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
                    Some(Command::Watch(services)) => self.watched = services,
                    Some(_) => {}
                }
            }
        }
        true
    }

    pub(super) async fn add_managers(&mut self, join: Join) {
        self.managers.join(join.managers);
        if join.read_only {
            self.config.grant = None;
            self.config.shell = None;
        }
        self.report_managers().await;
    }
}

/// Returns the first 12 characters of an ID.
fn short_id(id: &str) -> String {
    id.chars().take(12).collect()
}
