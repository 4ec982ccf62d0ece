//! Loads and stores the history that persists across runs.

use skep_cluster::{Period, Timestamp};
use skep_engine::Engine;
use skep_state::Record;

use crate::{access::clock::wall_clock, poller::Poller, protocol::Event};

use super::Actor;

impl Actor {
    /// Sends the stored history to the UI, once per Swarm. The engine's events up to
    /// `live_since` follow, to fill the gaps.
    pub(super) fn load_history(&mut self, engine: &Engine, live_since: Option<Timestamp>) {
        if self.history_loaded_for == self.swarm {
            return;
        }
        self.history_loaded_for.clone_from(&self.swarm);
        let history = self.config.history.clone();
        let out = self.out.clone();
        let Some(swarm) = self.swarm.clone() else { return };
        let engine = engine.clone();
        let retention = history.retention;
        tokio::spawn(async move {
            let load = tokio::task::spawn_blocking(move || {
                (
                    history.load(&swarm, wall_clock()),
                    history.deployed_files(&swarm).unwrap_or_default(),
                )
            });
            if let Ok((past, files)) = load.await {
                if !files.is_empty() {
                    let _ = out.send(Event::DeployedFiles(files)).await;
                }
                let entries = past.with_gaps(wall_clock());
                let _ = out.send(Event::Stays(past.stays)).await;
                let _ = out.send(Event::Onsets(past.onsets)).await;
                let _ = out.send(Event::History(entries, past.muted)).await;
                let _ = out.send(Event::Coverage(past.coverage)).await;
                if let Some(to) = live_since {
                    let events = engine.past_events(Period { from: retention.start(to), to }).await;
                    let _ = out.send(Event::PastEvents(events)).await;
                }
            }
        });
    }

    /// Reloads the list of files that each stack was last deployed from and sends it to the UI.
    pub(super) fn read_deployed_files(&self) {
        let history = self.config.history.clone();
        let out = self.out.clone();
        let Some(swarm) = self.swarm.clone() else { return };
        tokio::spawn(async move {
            let read = tokio::task::spawn_blocking(move || history.deployed_files(&swarm)).await;
            if let Ok(Ok(files)) = read
                && !files.is_empty()
            {
                let _ = out.send(Event::DeployedFiles(files)).await;
            }
        });
    }

    pub(super) fn persist(&self, record: Record) {
        if let Some(swarm) = &self.swarm {
            self.history_writer.enqueue(swarm, record, wall_clock());
        }
    }

    /// Stores newly observed specs and passes changed services to drift detection.
    pub(super) fn persist_specs(&self, poller: &mut Poller) {
        let new = poller.new_specs();
        if !new.is_empty() && self.config.history.versions.is_enabled() {
            self.persist(Record::Specs(new));
        }
        if let (Some(services), Some(swarm)) = (poller.new_services(), &self.swarm) {
            self.drift.update(swarm, services);
        }
    }
}
