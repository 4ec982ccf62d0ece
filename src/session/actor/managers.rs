//! Maintains a session's managers: race results, managers of other Swarms, and handovers.

use super::Actor;
use crate::session::{
    link::race::{Finish, Winner},
    protocol::Command,
    registrar::Join,
};

impl Actor {
    /// Records each manager's result from a race. Returns the winner, or the reason there is none.
    pub(super) async fn note(&mut self, mut finish: Finish) -> Result<Box<Winner>, String> {
        if self.swarm.is_some() {
            let failed = finish.failed.into_iter();
            finish.failed = failed.map(|(at, error)| (at, error.of_manager())).collect();
        }
        // Until the Swarm ID is known, the managers that responded may belong to any Swarm.
        let mut others = Vec::new();
        for (at, engine, probe) in finish.answered {
            others.push((at, probe.info.id.to_string()));
            self.managers.answered(at, engine, &probe);
        }
        for (at, error) in &finish.failed {
            self.managers.failed_by(*at, error);
            self.note_split(error);
        }
        let ours = self.swarm.clone();
        let ours = ours.or_else(|| finish.winner.as_ref().map(|w| w.probe.info.id.to_string()));
        // If every manager reports a different ID, the Swarm itself was recreated.
        let anew = finish.winner.is_none() && finish.strangers.len() == self.managers.len();
        for (at, id) in finish.strangers.iter().chain(&others).filter(|_| !anew) {
            // Trust a manager that does not report a Swarm ID.
            let tell = |ours: &&str| ours != id && !ours.is_empty() && !id.is_empty();
            if let Some(ours) = ours.as_deref().filter(tell) {
                self.stranger(*at, id, ours).await;
            }
        }
        self.tell_managers().await;
        if let Some(winner) = finish.winner {
            return Ok(winner);
        }
        let mut others: Vec<_> = finish.strangers.iter().map(|(_, id)| id).collect();
        others.dedup();
        if let [one] = others.as_slice()
            && anew
        {
            let said = format!("the Swarm ID has changed to {}", short(one));
            self.swarm = None;
            return Err(said);
        }
        if finish.failed.is_empty() {
            return Err("all managers now belong to another Swarm".into());
        }
        Err(self.managers.trouble(&finish.failed))
    }

    /// Handles a manager that belongs to another Swarm. If the endpoints were not explicitly
    /// configured as one cluster, the manager moves to another session. Otherwise it is marked
    /// failed.
    pub(super) async fn stranger(&mut self, at: usize, id: &str, ours: &str) {
        if self.config.mixed
            && let Some(joiner) = self.registrar.home_of(id, self.out.no()).await
            && let Some(manager) = self.managers.part(at)
        {
            let join = Join { managers: vec![manager], read_only: self.config.grant.is_none() };
            let _ = joiner.send(join).await;
            return;
        }
        let why = format!("belongs to another Swarm ({}, not {})", short(id), short(ours));
        self.managers.failed(at, why);
    }

    /// Waits until the session has a manager. Returns false if the session is shut down first.
    pub(super) async fn has_managers(&mut self) -> bool {
        while self.managers.len() == 0 {
            tokio::select! {
                join = self.joins.recv() => {
                    let Some(join) = join else { return false };
                    self.take_in(join).await;
                    self.out.opened(self.managers.endpoint(0)).await;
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

    pub(super) async fn take_in(&mut self, join: Join) {
        self.managers.join(join.managers);
        if join.read_only {
            self.config.grant = None;
            self.config.shell = None;
        }
        self.tell_managers().await;
    }
}

/// Returns the first 12 characters of an ID.
fn short(id: &str) -> String {
    id.chars().take(12).collect()
}
