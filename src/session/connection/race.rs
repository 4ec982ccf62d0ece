//! Selects a manager by probing all of them concurrently.
//!
//! The first manager to return its initial lists wins, so the fastest healthy one is used and a
//! dead one causes no delay. A manager that is partitioned, can't list nodes, or is being avoided
//! wins only if there is no better one.

use std::{collections::VecDeque, time::Duration};

use futures_util::{StreamExt, stream::FuturesUnordered};

use crate::engine::{Engine, EngineError, Probe};
use crate::session::{
    clock::wall_clock, jobs::catch_panic, outbox::EventSender, protocol::Generation, watch::Watch,
    watch::budget::Budget, watch::failover_reason::FailoverReason,
};

/// How long the fastest manager has to return its lists before the next manager is also tried.
const HEAD_START: Duration = Duration::from_millis(800);

/// How long to wait for a better manager to respond once a fallback is available.
const FALLBACK_GRACE_PERIOD: Duration = Duration::from_secs(2);

/// How long to wait for a leader to detect a partition. It marks the other managers as unreachable
/// after 3 s.
const PARTITION_DETECTION_DELAY: Duration = Duration::from_millis(3_500);

/// A manager that has returned its initial lists.
pub(in crate::session) struct Winner {
    pub index: usize,
    pub engine: Engine,
    pub probe: Probe,
    pub watch: Watch,
}

/// The outcome of a race.
#[derive(Default)]
pub(in crate::session) struct RaceOutcome {
    pub winner: Option<Box<Winner>>,
    /// Managers that responded to the probe.
    pub responded: Vec<(usize, Engine, Probe)>,
    /// Managers that can't be used.
    pub failed: Vec<(usize, EngineError)>,
    /// Managers that belong to another Swarm, with that Swarm's ID.
    pub foreign: Vec<(usize, String)>,
}

/// Races the candidates and returns the best manager. `swarm` is the expected Swarm ID, if known.
///
/// If `failover_reason` is set, only managers that don't have the same problem can win. When the current
/// manager is unresponsive, the leader may be partitioned without knowing it yet. A leader
/// therefore wins only after it has had time to notice. A follower wins immediately, because its
/// responses prove that it can reach the leader.
pub(in crate::session) async fn race(
    candidates: Vec<(usize, Engine)>,
    avoided: Vec<usize>,
    swarm: Option<String>,
    failover_reason: Option<FailoverReason>,
    generation: Generation,
    budget: Budget,
    out: EventSender,
) -> RaceOutcome {
    let mut outcome = RaceOutcome::default();
    let failover_reason = failover_reason.as_ref();
    let suspects_leader = failover_reason.is_some_and(FailoverReason::suspects_leader);
    let mut probing: FuturesUnordered<_> = candidates
        .into_iter()
        .map(|(index, mut engine)| async move {
            let endpoint = engine.endpoint().to_string();
            let probe = async {
                let probe = engine.probe(wall_clock).await?;
                if let Some(failover_reason) = failover_reason {
                    failover_reason.check_fixed_by(&engine).await?;
                }
                Ok(probe)
            };
            let probe = catch_panic(&endpoint, probe).await.and_then(|probe| probe);
            (index, engine, probe)
        })
        .collect();
    let mut ready = VecDeque::new();
    let mut loading = FuturesUnordered::new();
    let mut next_start_at = tokio::time::Instant::now();
    let (mut fallbacks, mut fallback_deadline) = (Vec::new(), next_start_at);
    let (mut partitioned, mut pending_leaders) = (None, FuturesUnordered::new());
    loop {
        let can_start = loading.is_empty() || tokio::time::Instant::now() >= next_start_at;
        if can_start && let Some((index, engine, probe)) = ready.pop_front() {
            let out = out.clone();
            loading.push(async move {
                let engine: Engine = engine;
                let probe: Probe = probe;
                let endpoint = engine.endpoint().to_string();
                let start = Watch::start(engine.clone(), &probe, generation, budget, out);
                let watch = catch_panic(&endpoint, start).await.and_then(|watch| watch);
                (index, engine, probe, watch)
            });
            next_start_at = tokio::time::Instant::now() + HEAD_START;
        }
        tokio::select! {
            Some((index, engine, probe)) = probing.next() => match probe {
                Ok(probe) => {
                    let id = probe.info.id.to_string();
                    // If a manager does not report a Swarm ID, trust the user's configuration.
                    if !id.is_empty() && swarm.as_ref().is_some_and(|expected| *expected != id) {
                        outcome.foreign.push((index, id));
                    } else {
                        outcome.responded.push((index, engine.clone(), probe.clone()));
                        ready.push_back((index, engine, probe));
                    }
                }
                Err(error) => outcome.failed.push((index, error)),
            },
            Some((index, engine, probe, watch)) = loading.next() => match watch {
                Ok(watch) => {
                    let mut winner = Box::new(Winner { index, engine, probe, watch });
                    if winner.watch.is_partitioned() {
                        partitioned = Some(winner);
                    } else if winner.watch.lacks_nodes() || avoided.contains(&index) {
                        fallbacks.push(winner);
                        fallback_deadline = tokio::time::Instant::now() + FALLBACK_GRACE_PERIOD;
                    } else if suspects_leader && winner.watch.is_leader(&winner.probe.info.manager_id) {
                        next_start_at = tokio::time::Instant::now();
                        pending_leaders.push(async move {
                            tokio::time::sleep(PARTITION_DETECTION_DELAY).await;
                            let recheck = winner.watch.refresh_nodes().await;
                            (winner, recheck)
                        });
                    } else {
                        outcome.winner = Some(winner);
                        return outcome;
                    }
                }
                Err(error) => outcome.failed.push((index, error)),
            },
            Some((winner, recheck)) = pending_leaders.next() => match recheck {
                Ok(()) if winner.watch.is_partitioned() => partitioned = Some(winner),
                Ok(()) => {
                    outcome.winner = Some(winner);
                    return outcome;
                }
                Err(error) => outcome.failed.push((winner.index, error)),
            },
            () = tokio::time::sleep_until(next_start_at), if !ready.is_empty() => {}
            () = tokio::time::sleep_until(fallback_deadline), if !fallbacks.is_empty() && !probing.is_empty() => {
                probing.clear();
            }
            else => {
                let rank = |candidate: &Winner| {
                    (avoided.iter().position(|index| *index == candidate.index), candidate.watch.lacks_nodes())
                };
                outcome.winner = fallbacks.into_iter().min_by_key(|candidate| rank(candidate)).or(partitioned);
                return outcome;
            }
        }
    }
}
