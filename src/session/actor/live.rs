//! Watches the cluster through one manager while probing the others as failover candidates.

use std::time::{Duration, Instant};

use tokio::task::JoinSet;

use super::{Actor, ConnectionEnd};
use crate::{
    engine::{Engine, EngineError, Probe},
    session::{
        clock::wall_clock,
        connection::backoff::Backoff,
        connection::failover::Failover,
        connection::race::{RaceOutcome, Winner},
        connection::selector::{Manager, Rating},
        jobs::catch_panic,
        operations::PlanRunner,
        protocol::ConnectionStatus,
        watch::{Watch, failover_reason::FailoverReason},
    },
};

/// Time after which a connection counts as stable. This is also the minimum interval between
/// switches away from a slow manager.
const STABLE_AFTER: Duration = Duration::from_secs(15);
/// Interval for probing the standby managers, which also keeps their connections warm.
const PROBE_INTERVAL: Duration = Duration::from_secs(20);
/// Probe interval when there is only one manager. The probe refreshes its latency and Swarm ID.
const SINGLE_MANAGER_PROBE_INTERVAL: Duration = Duration::from_secs(90);
const FIRST_PROBE_DELAY: Duration = Duration::from_millis(500);

impl Actor {
    /// Watches through one manager until it fails or a better one is found.
    ///
    /// A stable connection resets `backoff`. A connection that fails during the initial load does
    /// not.
    pub(super) async fn run_connection(
        &mut self,
        winner: Winner,
        backoff: &mut Backoff,
    ) -> ConnectionEnd {
        let (Manager { index, engine, probe }, mut watch) = (winner.manager, *winner.data);
        let writes = self.plan_runner(&engine, &probe);
        let is_writing = || writes.as_ref().is_some_and(PlanRunner::is_busy);
        self.nodes.use_manager(engine.clone(), (&*probe.info.manager_id).into());
        let starter = self.shell_starter(&engine, &probe);
        self.clean_up_shells(starter.as_ref());
        self.resolve_pending_writes(writes.as_ref());
        watch.activate(self.generation).await;
        let (skew, round_trip) = (probe.skew, probe.round_trip);
        self.report_connection_status(ConnectionStatus::Live {
            endpoint: engine.endpoint().to_string(),
            skew,
            round_trip,
        })
        .await;
        self.report_managers().await;
        self.load_history();
        self.persist_specs(&mut watch);
        watch.watch(self.watched.clone());
        self.tails.set(&self.log_reader(&engine), &self.out, self.logs.0, &self.logs.1);
        let started_at = Instant::now();
        // Run the first probe early, because the race ended before every manager had responded.
        let mut probe_interval =
            tokio::time::interval_at((started_at + FIRST_PROBE_DELAY).into(), PROBE_INTERVAL);
        probe_interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut last_probed_at = started_at;
        let mut probes = JoinSet::new();
        let mut failover = Failover::default();
        loop {
            if !backoff.is_fresh() && started_at.elapsed() > STABLE_AFTER && watch.is_loaded() {
                *backoff = Backoff::default();
            }
            self.missed_tasks &= !watch.has_received_tasks();
            let due = failover.due(&watch).filter(|_| self.managers.len() > 1);
            tokio::select! {
                biased;
                command = self.inbox.recv() => {
                    let Some(command) = command else { return ConnectionEnd::UiClosed };
                    self.handle_command(command, &engine, &mut watch, (writes.as_ref(), starter.as_ref()));
                }
                Some(join) = self.joins.recv() => self.add_managers(join).await,
                event = watch.next() => {
                    if let Err(error) = watch.handle_event(event).await.map_err(EngineError::for_former_manager) {
                        return self.handle_connection_failure(index, watch, error).await;
                    }
                    self.persist_specs(&mut watch);
                }
                (reason, outcome) = failover.next() => {
                    failover.start_cooldown(&reason, &watch);
                    let winner = self.record_race(outcome).await.ok();
                    // Switching would interrupt a running plan, which is not worth it just for
                    // speed.
                    let winner = winner.filter(|_| !(matches!(reason, FailoverReason::Slow) && is_writing()));
                    if let Some(end) = winner.and_then(|winner| self.switch_manager(index, &watch, &reason, winner)) {
                        return end;
                    }
                }
                reason = wait_until_due(due) => failover.start(reason.clone(), self.race_others(index, reason)),
                _ = probe_interval.tick() => {
                    if self.managers.len() == 1 && last_probed_at.elapsed() < SINGLE_MANAGER_PROBE_INTERVAL {
                        continue;
                    }
                    last_probed_at = Instant::now();
                    for (index, mut engine) in self.managers.candidates(None) {
                        probes.spawn(async move {
                            let endpoint = engine.endpoint().to_string();
                            let probe = catch_panic(&endpoint, engine.probe(wall_clock)).await;
                            (index, engine, probe.and_then(|probe| probe))
                        });
                    }
                }
                Some(Ok((probed_index, engine, probe))) = probes.join_next() => {
                    self.handle_probe(index, probed_index, engine, probe).await;
                    let may_switch = failover.is_idle() && started_at.elapsed() > STABLE_AFTER && !is_writing();
                    if may_switch && !self.managers.faster().is_empty() {
                        failover.start(FailoverReason::Slow, self.race_others(index, FailoverReason::Slow));
                    }
                }
            }
        }
    }

    /// Records that the connection to the current manager has failed.
    async fn handle_connection_failure(
        &mut self,
        index: usize,
        watch: Watch,
        error: EngineError,
    ) -> ConnectionEnd {
        self.managers.record_error(index, &error);
        if !watch.is_loaded() && !error.is_leaderless() {
            // Otherwise the same manager would win the next race.
            self.managers.avoid(index);
            // Every reconnect refreshes the services, so stale tasks would appear equally current.
            if std::mem::replace(&mut self.missed_tasks, true) {
                watch.discard_tasks(&error).await;
            }
        }
        ConnectionEnd::Lost(error)
    }

    /// Switches to the winner of a race, unless it is no better than the current manager.
    fn switch_manager(
        &mut self,
        index: usize,
        watch: &Watch,
        reason: &FailoverReason,
        winner: Winner,
    ) -> Option<ConnectionEnd> {
        if winner.rating == Rating::Partitioned {
            return None;
        }
        let is_down =
            matches!(reason, FailoverReason::Unresponsive(_) | FailoverReason::Partitioned);
        if !is_down && winner.data.lacks_nodes() && !watch.lacks_nodes() {
            self.managers.avoid(winner.manager.index);
            return None;
        }
        let message = reason.message(&self.managers.endpoint(index));
        if !matches!(reason, FailoverReason::Slow) {
            self.managers.mark_failed(index, message.clone());
            // The manager may still respond quickly to probes and win the next race.
            if !watch.is_loaded() || !is_down {
                self.managers.avoid(index);
            }
        }
        Some(ConnectionEnd::Switched(message, Box::new(winner)))
    }

    /// Races the other managers to find a replacement for the current one.
    fn race_others(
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
    async fn handle_probe(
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
            // Failures of the current manager are reported by the watch.
            Err(_) if probed_index == in_use => {}
            Err(error) => self.managers.record_error(probed_index, &error),
        }
        self.report_managers().await;
    }
}

/// Waits until a failover is due. Never completes if `due` is `None`.
async fn wait_until_due(due: Option<(Instant, FailoverReason)>) -> FailoverReason {
    let Some((deadline, reason)) = due else { return std::future::pending().await };
    tokio::time::sleep_until(deadline.into()).await;
    reason
}
