//! Selects a manager by probing all of them concurrently.
//!
//! The first manager to return its initial lists wins, so the fastest healthy one is used and a
//! dead one causes no delay. A manager that is partitioned, can't list nodes, or is being avoided
//! wins only if there is no better one.

use std::{collections::VecDeque, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};

use crate::engine::{Engine, EngineError, Probe};
use crate::session::{
    clock::wall, jobs::caught, outbox::Out, protocol::Generation, watch::Watch,
    watch::budget::Budget, watch::complaints::Complaint,
};

/// How long the fastest manager has to return its lists before the next manager is also tried.
const LEAD: Duration = Duration::from_millis(800);

/// How long to wait for a better manager to respond once a fallback is available.
const BETTER: Duration = Duration::from_secs(2);

/// How long to wait for a leader to detect a partition. It marks the other managers as unreachable
/// after 3 s.
const NOTICED: Duration = Duration::from_millis(3_500);

/// A manager that has returned its initial lists.
pub(in crate::session) struct Winner {
    pub at: usize,
    pub engine: Engine,
    pub probe: Probe,
    pub watch: Watch,
}

/// The outcome of a race.
#[derive(Default)]
pub(in crate::session) struct Finish {
    pub winner: Option<Box<Winner>>,
    /// Managers that responded to the probe.
    pub answered: Vec<(usize, Engine, Probe)>,
    /// Managers that can't be used.
    pub failed: Vec<(usize, EngineError)>,
    /// Managers that belong to another Swarm, with that Swarm's ID.
    pub strangers: Vec<(usize, String)>,
}

/// Races the candidates and returns the best manager. `swarm` is the expected Swarm ID, if known.
///
/// If `complaint` is set, only managers that don't have the same problem can win. When the current
/// manager is unresponsive, the leader may be partitioned without knowing it yet. A leader
/// therefore wins only after it has had time to notice. A follower wins immediately, because its
/// responses prove that it can reach the leader.
pub(in crate::session) async fn race(
    candidates: Vec<(usize, Engine)>,
    avoided: Vec<usize>,
    swarm: Option<String>,
    complaint: Option<Complaint>,
    generation: Generation,
    budget: Budget,
    out: Out,
) -> Finish {
    let mut finish = Finish::default();
    let complaint = complaint.as_ref();
    let hangs = complaint.is_some_and(Complaint::doubts_leader);
    let mut probing: FuturesUnordered<_> = candidates
        .into_iter()
        .map(|(at, mut engine)| async move {
            let endpoint = engine.endpoint().to_string();
            let probe = async {
                let probe = engine.probe(wall).await?;
                if let Some(complaint) = complaint {
                    complaint.is_mended_by(&engine).await?;
                }
                Ok(probe)
            };
            let probe = caught(&endpoint, probe).await.and_then(|probe| probe);
            (at, engine, probe)
        })
        .collect();
    let mut ready = VecDeque::new();
    let mut beginning = FuturesUnordered::new();
    let mut next_at = tokio::time::Instant::now();
    let (mut second_best, mut enough_at) = (Vec::new(), next_at);
    let (mut cut_off, mut held) = (None, FuturesUnordered::new());
    loop {
        let may_begin = beginning.is_empty() || tokio::time::Instant::now() >= next_at;
        if may_begin && let Some((at, engine, probe)) = ready.pop_front() {
            let out = out.clone();
            beginning.push(async move {
                let engine: Engine = engine;
                let probe: Probe = probe;
                let endpoint = engine.endpoint().to_string();
                let begin = Watch::begin(engine.clone(), &probe, generation, budget, out);
                let watch = caught(&endpoint, begin).await.and_then(|watch| watch);
                (at, engine, probe, watch)
            });
            next_at = tokio::time::Instant::now() + LEAD;
        }
        tokio::select! {
            Some((at, engine, probe)) = probing.next() => match probe {
                Ok(probe) => {
                    let id = probe.info.id.to_string();
                    // If a manager does not report a Swarm ID, trust the user's configuration.
                    if !id.is_empty() && swarm.as_ref().is_some_and(|ours| *ours != id) {
                        finish.strangers.push((at, id));
                    } else {
                        finish.answered.push((at, engine.clone(), probe.clone()));
                        ready.push_back((at, engine, probe));
                    }
                }
                Err(error) => finish.failed.push((at, error)),
            },
            Some((at, engine, probe, watch)) = beginning.next() => match watch {
                Ok(watch) => {
                    let mut winner = Box::new(Winner { at, engine, probe, watch });
                    if winner.watch.is_cut_off() {
                        cut_off = Some(winner);
                    } else if winner.watch.lacks_nodes() || avoided.contains(&at) {
                        second_best.push(winner);
                        enough_at = tokio::time::Instant::now() + BETTER;
                    } else if hangs && winner.watch.leads(&winner.probe.info.manager_id) {
                        next_at = tokio::time::Instant::now();
                        held.push(async move {
                            tokio::time::sleep(NOTICED).await;
                            let again = winner.watch.read_nodes().await;
                            (winner, again)
                        });
                    } else {
                        finish.winner = Some(winner);
                        return finish;
                    }
                }
                Err(error) => finish.failed.push((at, error)),
            },
            Some((winner, again)) = held.next() => match again {
                Ok(()) if winner.watch.is_cut_off() => cut_off = Some(winner),
                Ok(()) => {
                    finish.winner = Some(winner);
                    return finish;
                }
                Err(error) => finish.failed.push((winner.at, error)),
            },
            () = tokio::time::sleep_until(next_at), if !ready.is_empty() => {}
            () = tokio::time::sleep_until(enough_at), if !second_best.is_empty() && !probing.is_empty() => {
                probing.clear();
            }
            else => {
                let rank = |one: &Winner| {
                    (avoided.iter().position(|at| *at == one.at), one.watch.lacks_nodes())
                };
                finish.winner = second_best.into_iter().min_by_key(|one| rank(one)).or(cut_off);
                return finish;
            }
        }
    }
}
