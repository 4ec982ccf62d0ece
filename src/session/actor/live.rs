//! Watches the cluster through one manager while probing the others as failover candidates.

use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::{Actor, LinkEnd};
use crate::{
    engine::{Engine, EngineError, Probe},
    session::{
        clock::wall,
        jobs::caught,
        link::backoff::Backoff,
        link::race::{Finish, Winner, race},
        link::rescue::Rescue,
        operations::Writes,
        protocol::Link,
        watch::{Watch, complaints::Complaint},
    },
};

/// Time after which a connection counts as stable. This is also the minimum interval between
/// switches away from a slow manager.
const SETTLED: Duration = Duration::from_secs(15);
/// Interval for probing the standby managers, which also keeps their connections warm.
const ROUND: Duration = Duration::from_secs(20);
/// Probe interval when there is only one manager. The probe refreshes its latency and Swarm ID.
const ROUND_ALONE: Duration = Duration::from_secs(90);
const FIRST_ROUND: Duration = Duration::from_millis(500);

impl Actor {
    /// Watches through one manager until it fails or a better one is found.
    ///
    /// A stable connection resets `backoff`. A connection that fails during the initial load does
    /// not.
    pub(super) async fn live(&mut self, winner: Box<Winner>, backoff: &mut Backoff) -> LinkEnd {
        let Winner { at, engine, probe, mut watch } = *winner;
        let writes = self.writes(&engine, &probe);
        let is_writing = || writes.as_ref().is_some_and(Writes::is_busy);
        self.nodes.use_manager(engine.clone(), (&*probe.info.manager_id).into());
        let starter = self.shells(&engine, &probe);
        self.clean_up(starter.as_ref());
        self.settle(writes.as_ref());
        watch.open(self.generation).await;
        let (skew, round_trip) = (probe.skew, probe.round_trip);
        self.link(Link::Live { endpoint: engine.endpoint().to_string(), skew, round_trip }).await;
        self.tell_managers().await;
        self.recall();
        self.keep_specs(&mut watch);
        watch.watch(self.watched.clone());
        self.tails.set(&self.log_reader(&engine), &self.out, self.logs.0, &self.logs.1);
        let began = Instant::now();
        // Run the first probe early, because the race ended before every manager had responded.
        let mut round = tokio::time::interval_at((began + FIRST_ROUND).into(), ROUND);
        round.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut probed = began;
        let mut looks = JoinSet::new();
        let mut rescue = Rescue::default();
        loop {
            if !backoff.is_fresh() && began.elapsed() > SETTLED && watch.is_loaded() {
                *backoff = Backoff::default();
            }
            self.missed_tasks &= !watch.had_tasks();
            let due = rescue.due(&watch).filter(|_| self.managers.len() > 1);
            tokio::select! {
                biased;
                command = self.inbox.recv() => {
                    let Some(command) = command else { return LinkEnd::Gone };
                    self.command(command, &engine, &mut watch, (writes.as_ref(), starter.as_ref()));
                }
                Some(join) = self.joins.recv() => self.take_in(join).await,
                happening = watch.next() => {
                    if let Err(error) = watch.take(happening).await.map_err(EngineError::of_manager) {
                        return self.link_failed(at, watch, error).await;
                    }
                    self.keep_specs(&mut watch);
                }
                (why, finish) = rescue.next() => {
                    rescue.rest(&why, &watch);
                    let winner = self.note(finish).await.ok();
                    // Switching would interrupt a running plan, which is not worth it just for
                    // speed.
                    let winner = winner.filter(|_| !(matches!(why, Complaint::Slow) && is_writing()));
                    if let Some(end) = winner.and_then(|winner| self.leave(at, &watch, &why, winner)) {
                        return end;
                    }
                }
                why = when(due) => rescue.begin(why.clone(), self.race_others(at, why)),
                _ = round.tick() => {
                    if self.managers.len() == 1 && probed.elapsed() < ROUND_ALONE {
                        continue;
                    }
                    probed = Instant::now();
                    for (at, mut engine) in self.managers.candidates(None) {
                        looks.spawn(async move {
                            let endpoint = engine.endpoint().to_string();
                            let probe = caught(&endpoint, engine.probe(wall)).await;
                            (at, engine, probe.and_then(|probe| probe))
                        });
                    }
                }
                Some(Ok((of, engine, probe))) = looks.join_next() => {
                    self.looked(at, of, engine, probe).await;
                    let may_move = rescue.is_idle() && began.elapsed() > SETTLED && !is_writing();
                    if may_move && !self.managers.faster().is_empty() {
                        rescue.begin(Complaint::Slow, self.race_others(at, Complaint::Slow));
                    }
                }
            }
        }
    }

    /// Records that the connection to the current manager has failed.
    async fn link_failed(&mut self, at: usize, watch: Watch, error: EngineError) -> LinkEnd {
        self.managers.failed_by(at, &error);
        if !watch.is_loaded() && !error.is_leaderless() {
            // Otherwise the same manager would win the next race.
            self.managers.avoid(at);
            // Every reconnect refreshes the services, so stale tasks would appear equally current.
            if std::mem::replace(&mut self.missed_tasks, true) {
                watch.forget_tasks(&error).await;
            }
        }
        LinkEnd::Lost(error)
    }

    /// Switches to the winner of a race, unless it is no better than the current manager.
    fn leave(
        &mut self,
        at: usize,
        watch: &Watch,
        why: &Complaint,
        winner: Box<Winner>,
    ) -> Option<LinkEnd> {
        if winner.watch.is_cut_off() {
            return None;
        }
        let is_down = matches!(why, Complaint::Hangs(_) | Complaint::CutOff);
        if !is_down && winner.watch.lacks_nodes() && !watch.lacks_nodes() {
            self.managers.avoid(winner.at);
            return None;
        }
        let words = why.words(&self.managers.endpoint(at));
        if !matches!(why, Complaint::Slow) {
            self.managers.failed(at, words.clone());
            // The manager may still respond quickly to probes and win the next race.
            if !watch.is_loaded() || !is_down {
                self.managers.avoid(at);
            }
        }
        Some(LinkEnd::Moved(words, winner))
    }

    /// Races the other managers to find a replacement for the current one.
    fn race_others(
        &self,
        but: usize,
        why: Complaint,
    ) -> impl Future<Output = Finish> + Send + use<> {
        let others = match why {
            Complaint::Slow => self.managers.faster(),
            _ => self.managers.candidates(Some(but)),
        };
        let (swarm, budget, out) = (self.swarm.clone(), self.config.budget, self.out.clone());
        race(others, self.managers.avoided(), swarm, Some(why), self.generation, budget, out)
    }

    /// Handles the result of probing a manager.
    async fn looked(
        &mut self,
        in_use: usize,
        of: usize,
        engine: Engine,
        probe: Result<Probe, EngineError>,
    ) {
        match probe {
            Ok(probe) => match self.swarm.clone() {
                Some(ours) if !probe.info.id.is_empty() && *ours != *probe.info.id => {
                    self.stranger(of, &probe.info.id, &ours).await;
                }
                // If either this manager or the current one does not report a Swarm ID, trust the
                // user's configuration.
                _ => self.managers.answered(of, engine, &probe),
            },
            // Failures of the current manager are reported by the watch.
            Err(_) if of == in_use => {}
            Err(error) => self.managers.failed_by(of, &error),
        }
        self.tell_managers().await;
    }
}

/// Waits until a failover is due. Never completes if `due` is `None`.
async fn when(due: Option<(Instant, Complaint)>) -> Complaint {
    let Some((at, complaint)) = due else { return std::future::pending().await };
    tokio::time::sleep_until(at.into()).await;
    complaint
}
