//! Polls the cluster through one manager until that connection ends.

use std::time::{Duration, Instant};

use skep_base::backoff::Backoff;
use skep_engine::{Engine, EngineError, Probe};
use tokio::task::JoinSet;

use crate::{
    access::{clock::wall_clock, exit_feed::ExitFeed, panics::catch_panic},
    actor::{
        Actor, ConnectionEnd, FIRST_PROBE_DELAY, PROBE_INTERVAL, SINGLE_MANAGER_PROBE_INTERVAL,
        STABLE_AFTER, SessionEnd, commands::Connection, wait_until_due, writes::PlanWriter,
    },
    connection::{failover::Failover, race::Winner, selector::Manager},
    poller::{Poller, failover_reason::FailoverReason},
    protocol::ConnectionStatus,
};

impl Actor {
    /// Polls the cluster, switching managers as needed, until the connection is lost.
    pub(super) async fn stay_connected(
        &mut self,
        mut winner: Winner,
        backoff: &mut Backoff,
    ) -> SessionEnd {
        loop {
            if self.split_endpoint.as_deref()
                == Some(&*winner.manager.engine.endpoint().to_string())
            {
                let probed_id = &winner.manager.probe.info.id;
                if let Err(error) = winner.manager.engine.ensure_single_swarm(probed_id).await {
                    self.managers.mark_failed(winner.manager.index, error.to_string());
                    return SessionEnd::Lost(error);
                }
                self.split_endpoint = None;
            }

            let manager = &winner.manager;
            self.recognize_swarm(manager.engine.endpoint(), &manager.probe.info.id).await;

            // If another session already watches this Swarm, that one takes over the managers.
            let id = winner.manager.probe.info.id.to_string();
            let cluster_no = self.out.cluster_no();
            let join_sender = &self.join_sender;
            if !id.is_empty() {
                if let Some((into, join_sender)) =
                    self.claims.claim(&id, cluster_no, join_sender).await
                {
                    return SessionEnd::Merged(into, join_sender);
                }
                self.swarm = Some(id);
            }

            self.managers.set_current(Some(winner.manager.index));
            let endpoint = winner.manager.engine.endpoint().to_string();
            let end = catch_panic(&endpoint, self.run_connection(winner, backoff)).await;
            let end = end.unwrap_or_else(ConnectionEnd::Lost);
            self.tails.pause();
            self.preview_tails.pause();
            self.watcher.use_access(None);

            match end {
                ConnectionEnd::UiClosed => return SessionEnd::UiClosed,
                ConnectionEnd::Lost(error) => {
                    self.record_split_endpoint(&error);
                    return SessionEnd::Lost(error);
                }
                ConnectionEnd::Switched(reason, next) => {
                    self.generation.0 += 1;
                    self.report_connection_lost(reason, Duration::ZERO, None).await;
                    winner = *next;
                }
            }
        }
    }

    /// Polls through one manager until it fails or a better one is found.
    ///
    /// A stable connection resets `backoff`.
    /// A connection that fails during the initial load does not.
    pub(super) async fn run_connection(
        &mut self,
        winner: Winner,
        backoff: &mut Backoff,
    ) -> ConnectionEnd {
        let Manager { index, engine, probe } = winner.manager;
        let mut poller = *winner.data;
        let writes = self.plan_writer(&engine, &probe);
        let is_writing = || writes.as_ref().is_some_and(PlanWriter::is_busy);
        self.nodes.use_manager(engine.clone(), (&*probe.info.manager_id).into());
        let starter = self.shell_starter(&engine, &probe);
        self.allow_swarm_access(starter.as_ref());
        self.clean_up_shells(starter.as_ref());
        self.resolve_pending_writes(writes.as_ref());

        poller.activate(self.generation).await;
        let Probe { skew, round_trip, .. } = probe;
        let endpoint = engine.endpoint().to_string();
        self.report_connection_status(ConnectionStatus::Live { endpoint, skew, round_trip }).await;
        self.report_managers().await;
        self.load_history(&engine, poller.events_since());
        self.persist_specs(&mut poller);

        // Restore what the UI had asked of the previous connection.
        poller.poll_services(self.polled.clone());
        poller.set_background(self.is_background);
        // An endpoint that denies Swarm events denies container events too.
        let _exit_feed = (!poller.lacks_events())
            .then(|| ExitFeed::start(engine.clone(), self.exit_sender.clone()));
        self.own_requests = crate::OwnRequests::new(&self.config.history, skew);
        self.last_log_access = Some(self.log_reader(&engine));
        self.follow_logs(&engine);
        self.follow_preview_logs(&engine);
        self.watcher.use_access(Some(self.log_reader(&engine)));

        let started_at = Instant::now();
        // Run the first probe early, because the race ended before every manager had responded.
        let mut probe_interval =
            tokio::time::interval_at((started_at + FIRST_PROBE_DELAY).into(), PROBE_INTERVAL);
        probe_interval.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        let mut last_probed_at = started_at;
        let mut probes = JoinSet::new();
        let mut failover = Failover::default();

        loop {
            if !backoff.is_fresh() && started_at.elapsed() > STABLE_AFTER && poller.is_loaded() {
                *backoff = Backoff::default();
            }
            self.missed_tasks &= !poller.has_received_tasks();

            let due = failover.due(&poller).filter(|_| self.managers.len() > 1);
            tokio::select! {
                biased;
                command = self.inbox.recv() => {
                    let Some(command) = command else { return ConnectionEnd::UiClosed };
                    let writes = writes.as_ref();
                    let starter = starter.as_ref();
                    self.handle_command(command, Ok(Connection { engine: &engine, poller: &mut poller, writes, starter }));
                }
                Some(join) = self.joins.recv() => self.add_managers(join).await,
                event = poller.next() => {
                    if let Err(error) = poller.handle_event(event).await.map_err(EngineError::for_former_manager) {
                        return self.handle_connection_failure(index, poller, error).await;
                    }
                    self.persist_specs(&mut poller);
                }
                (reason, outcome) = failover.next() => {
                    failover.start_cooldown(&reason, &poller);
                    let winner = self.record_race(outcome).await.ok();
                    // Switching would interrupt a running plan, which is not worth it
                    // just for speed.
                    let winner = winner.filter(|_| !(matches!(reason, FailoverReason::Slow) && is_writing()));
                    if let Some(end) = winner.and_then(|winner| self.switch_manager(index, &poller, &reason, winner)) {
                        return end;
                    }
                }
                reason = wait_until_due(due) => failover.start(reason.clone(), self.race_others(index, reason)),
                _ = probe_interval.tick() => {
                    if self.managers.len() == 1 && last_probed_at.elapsed() < SINGLE_MANAGER_PROBE_INTERVAL {
                        continue;
                    }
                    last_probed_at = Instant::now();
                    self.probe_managers(&mut probes);
                }
                Some(Ok((probed_index, engine, probe))) = probes.join_next() => {
                    self.handle_probe(index, probed_index, engine, probe).await;
                    let may_switch = failover.is_idle() && started_at.elapsed() > STABLE_AFTER && !is_writing();
                    if may_switch && !self.managers.faster().is_empty() {
                        failover.start(FailoverReason::Slow, self.race_others(index, FailoverReason::Slow));
                    }
                }
                // This comes last, so that a node that floods skep with events delays nothing else.
                Some(exit) = self.exits.recv() => poller.record_exit(exit),
            }
        }
    }

    /// Probes every manager in the background. Each result has the manager's index.
    fn probe_managers(
        &mut self,
        probes: &mut JoinSet<(usize, Engine, Result<Probe, EngineError>)>,
    ) {
        for (index, mut engine) in self.managers.candidates(None) {
            probes.spawn(async move {
                let endpoint = engine.endpoint().to_string();
                let probe = catch_panic(&endpoint, engine.probe(wall_clock)).await;
                (index, engine, probe.and_then(|probe| probe))
            });
        }
    }

    /// Records that the connection to the current manager has failed.
    pub(super) async fn handle_connection_failure(
        &mut self,
        index: usize,
        poller: Poller,
        error: EngineError,
    ) -> ConnectionEnd {
        self.managers.record_error(index, &error);
        if !poller.is_loaded() && !error.is_leaderless() {
            // Otherwise the same manager would win the next race.
            self.managers.avoid(index);
            // Every reconnect refreshes the services, so stale tasks would appear equally current.
            if std::mem::replace(&mut self.missed_tasks, true) {
                poller.discard_tasks(&error).await;
            }
        }
        ConnectionEnd::Lost(error)
    }
}
