//! Watching through one manager, while the others are probed and stand ready to take over.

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
        operations::Writes,
        protocol::Link,
    },
};

/// After this long without an answer a manager is suspected, and others are asked.
const SUSPECT: Duration = Duration::from_secs(2);
/// A link that lasts so long holds. Also the least time between two moves that are made because a manager is
/// slow.
const SETTLED: Duration = Duration::from_secs(15);
/// Interval for probing managers that are not in use; keeps their connections warm.
const ROUND: Duration = Duration::from_secs(20);
/// The same where there is no other: the one in use is asked for its round trip and its Swarm only.
const ROUND_ALONE: Duration = Duration::from_secs(90);
const FIRST_ROUND: Duration = Duration::from_millis(500);

impl Actor {
    /// Watches through one manager until that fails or another is better. A link that holds ends the
    /// `backoff`; one that breaks whenever something is read does not.
    pub(super) async fn live(&mut self, winner: Box<Winner>, backoff: &mut Backoff) -> LinkEnd {
        let Winner { at, engine, probe, mut watch } = *winner;
        let here = engine.endpoint().to_string();
        let writes = self.writes(&engine, &probe);
        let is_writing = || writes.as_ref().is_some_and(Writes::is_busy);
        self.nodes.use_manager(engine.clone(), (&*probe.info.manager_id).into());
        let starter = self.shells(&engine, &probe);
        self.clean_up(starter.as_ref());
        self.settle(writes.as_ref());
        watch.open(self.generation).await;
        let (skew, round_trip) = (probe.skew, probe.round_trip);
        self.link(Link::Live { endpoint: here.clone(), skew, round_trip }).await;
        self.tell_managers().await;
        self.recall();
        self.keep_specs(&mut watch);
        watch.watch(self.watched.clone());
        self.tails.set(&self.log_reader(&engine), &self.out, self.logs.0, &self.logs.1);
        let began = Instant::now();
        // Soon for the first time: the race was over before all had answered.
        let mut round = tokio::time::interval_at((began + FIRST_ROUND).into(), ROUND);
        round.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut probed = began;
        let mut looks = JoinSet::new();
        // Others are asked to take over: this manager owes an answer, is cut off from them, or is slow.
        let mut rescue = JoinSet::new();
        // If none can, they are left in peace for a while.
        let mut rested = began;
        let mut for_speed = false;
        // Others were asked for the list that this one refuses.
        let mut asked_others = watch.lacks_nodes();
        loop {
            if !backoff.is_fresh() && began.elapsed() > SETTLED && watch.is_loaded() {
                *backoff = Backoff::default();
            }
            let suspect_at = watch.owes_since().map(|since| since + SUSPECT);
            // Another manager is tried once for tasks that do not come: they may come through none.
            self.left_for_tasks &= !watch.had_tasks();
            let is_silent = watch.has_silent_tasks() && !self.left_for_tasks;
            let lacks_tasks = watch.lacks_tasks() && !self.left_for_tasks;
            let refuses = watch.lacks_nodes() || lacks_tasks;
            asked_others &= refuses;
            let suspect_at = suspect_at.or((is_silent || watch.is_cut_off()).then_some(began));
            let is_failing = suspect_at.is_some();
            let suspect_at = suspect_at.or((refuses && !asked_others).then_some(began));
            if suspect_at.is_none() && !for_speed && !rescue.is_empty() {
                rescue = JoinSet::new();
            }
            let may_suspect = self.managers.len() > 1 && rescue.is_empty() && suspect_at.is_some();
            let suspicion = suspect_at.unwrap_or_else(Instant::now).max(rested);
            tokio::select! {
                biased;
                command = self.inbox.recv() => {
                    let Some(command) = command else { return LinkEnd::Gone };
                    self.command(command, &engine, &mut watch, (writes.as_ref(), starter.as_ref()));
                }
                Some(join) = self.joins.recv() => self.take_in(join).await,
                happening = watch.next() => {
                    if let Err(error) = watch.take(happening).await.map_err(EngineError::of_manager) {
                        self.managers.failed_by(at, &error);
                        // It would win the next race again.
                        if !watch.is_loaded() && !error.is_leaderless() {
                            self.managers.avoid(at);
                        }
                        return LinkEnd::Lost(error);
                    }
                    self.keep_specs(&mut watch);
                }
                Some(Ok(finish)) = rescue.join_next() => {
                    rested = Instant::now() + SUSPECT;
                    asked_others = true;
                    // One that is cut off is no better.
                    if let Ok(winner) = self.note(finish).await && !winner.watch.is_cut_off() {
                        let sees_less = !is_failing && winner.watch.lacks_nodes();
                        if sees_less {
                            self.managers.avoid(winner.at);
                        }
                        // A plan would end with the link, for nothing but speed.
                        if sees_less || for_speed && is_writing() {
                            for_speed = false;
                            continue;
                        }
                        if for_speed {
                            return LinkEnd::Moved(format!("{here} is slower than another manager"), winner);
                        }
                        let why = match watch.owes_since() {
                            None if watch.is_cut_off() => {
                                format!("{here}: the leader there reaches too few managers")
                            }
                            None => {
                                self.left_for_tasks |= is_silent || lacks_tasks;
                                let list = if is_silent || lacks_tasks { "tasks" } else { "nodes" };
                                format!("{here}: {list} are not listed")
                            }
                            Some(at) => {
                                let owed = at.elapsed().as_secs_f64();
                                format!("{here}: no answer for {owed:.1} s")
                            }
                        };
                        self.managers.failed(at, why.clone());
                        if !watch.is_loaded() || is_silent || refuses {
                            self.managers.avoid(at);
                        }
                        return LinkEnd::Moved(why, winner);
                    }
                    for_speed = false;
                }
                () = tokio::time::sleep_until(suspicion.into()), if may_suspect => {
                    for_speed = false;
                    rescue.spawn(self.rescue(at, is_failing));
                }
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
                    let may_move = rescue.is_empty() && began.elapsed() > SETTLED && !is_writing();
                    if may_move && self.managers.has_faster() {
                        for_speed = true;
                        rescue.spawn(self.rescue(at, false));
                    }
                }
            }
        }
    }

    /// Starts a race among all other managers, because this one `hangs` or is slow.
    fn rescue(&self, but: usize, hangs: bool) -> impl Future<Output = Finish> + Send + use<> {
        let others = self.managers.candidates(Some(but));
        let (swarm, budget, out) = (self.swarm.clone(), self.config.budget, self.out.clone());
        race(others, self.managers.avoided(), swarm, hangs, self.generation, budget, out)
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
                // One that does not tell which Swarm it is of is taken at the user's word, and so are
                // the others if it is the one in use.
                _ => self.managers.answered(of, engine, &probe),
            },
            // Watching tells of the one in use.
            Err(_) if of == in_use => {}
            Err(error) => self.managers.failed_by(of, &error),
        }
        self.tell_managers().await;
    }
}
