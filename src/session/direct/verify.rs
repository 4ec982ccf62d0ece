//! `--verify`: feeds a [`Verification`], before a write and after it has converged.

use std::time::Duration;

use futures_util::{StreamExt, stream};
use skep_action::plan::Step;
use skep_cluster::{Service, TaskScope, Timestamp, wiring::SocketCheck};
use skep_triage::{
    evidence::{BACKGROUND_TIME_LIMIT, Depth, Purpose},
    facts::errors::ServiceErrors,
    release::{READ_TIMEOUT, ReleaseRead, Verification},
};
use tokio::time::Instant;

use super::{DirectSession, LoadError, follow::LAST_READ_TIMEOUT, poll::Update};
use crate::{Collected, Collector, Event, Needs, OwnRequests, Reply, ServiceNeed};

const POLL_INTERVAL: Duration = Duration::from_millis(700);

/// One result of a [`ReleaseRead`].
pub(super) enum ReleaseResult {
    Site(Collected),
    AccessLog(ServiceErrors),
    Errors(ServiceErrors),
    Sockets(Vec<SocketCheck>),
}

/// The reason why a release can't be verified.
#[derive(Debug, thiserror::Error)]
pub enum VerifyError {
    #[error(transparent)]
    Load(#[from] LoadError),
    #[error("--verify needs the task list, which can't be read")]
    NoTasks,
    #[error("timed out reading the current logs for --verify")]
    SlowBaseline,
    #[error("no manager responds")]
    ManagerAway,
}

impl DirectSession {
    /// Lets the session distinguish its own requests to sites from those of their users.
    pub fn track_own_requests(&mut self, history: &skep_state::History) {
        self.logs.own_requests = OwnRequests::new(history, self.manager.probe.skew);
    }

    /// Reads the errors, the ports and the requests of the services that `steps` will change.
    ///
    /// # Errors
    /// Fails if the tasks or the logs can't be read in time.
    pub async fn read_baselines(
        &mut self,
        verification: &mut Verification,
        steps: &[Step],
    ) -> Result<(), VerifyError> {
        let updates = steps.iter().filter(|step| !step.change.is_removal());
        let ids = updates.filter_map(|step| step.target.service());
        // After a conflict, the baseline from before the first plan still applies.
        let ids = Vec::from_iter(ids.filter(|id| !verification.has_check(id)));
        if ids.is_empty() {
            return Ok(());
        }
        self.load_for_verification().await?;

        let started_at = self.now();
        for read in verification.add(&ids, &self.store, started_at) {
            self.read_for_release(read);
        }
        while !verification.has_baselines() {
            if let Some(read) = verification.next_site_read(&self.store, self.now()) {
                self.read_for_release(read);
            }
            if started_at.age(self.now()) > READ_TIMEOUT {
                return Err(VerifyError::SlowBaseline);
            }
            if let Update::Event(event) = self.next_update(None, POLL_INTERVAL).await {
                self.record(*event, verification);
            }
        }
        Ok(())
    }

    /// Starts to verify the services named `written`. If there are none, that is the recent releases
    /// that are `in_scope`.
    ///
    /// # Errors
    /// Fails if the tasks can't be read.
    pub async fn start_verification(
        &mut self,
        verification: &mut Verification,
        written: &[String],
        in_scope: impl Fn(&Service) -> bool,
    ) -> Result<(), VerifyError> {
        let converged = self.store.clone();
        self.load_for_verification().await?;

        let now = self.now();
        verification.select(written, in_scope, &self.store, now);
        verification.start(&converged, &self.store, now);
        Ok(())
    }

    /// Feeds `verification` until it has a verdict from fresh state, and returns the time of that.
    ///
    /// # Errors
    /// Fails if the manager is away for longer than `max_outage`.
    pub async fn await_verdict(
        &mut self,
        verification: &mut Verification,
        max_outage: Duration,
        mut on_lost: impl FnMut(&str, Duration),
    ) -> Result<Timestamp, VerifyError> {
        let services = verification.services();
        let names = services.iter().filter_map(|id| Some(self.store.service(id)?.name.to_string()));
        let polled = ServiceNeed::named(Vec::from_iter(names));
        self.polling.tasks = TaskScope::of_services(services);
        self.polling.schedule(Duration::ZERO);

        loop {
            match self.next_update(Some(polled.clone()), POLL_INTERVAL).await {
                Update::State if !self.store.tasks_unavailable() => {
                    let now = self.now();
                    if verification.verdict(&self.store, now).is_some() {
                        return Ok(now);
                    }
                }
                Update::Event(event) => self.record(*event, verification),
                Update::Lost { reason, retry_in } => on_lost(&reason, retry_in),
                Update::State | Update::Tick => {}
            }

            let limit = max_outage.max(LAST_READ_TIMEOUT);
            if self.polling.unanswered_since.is_some_and(|since| since.elapsed() >= limit) {
                return Err(VerifyError::ManagerAway);
            }
            if !self.polling.is_lost
                && let Some(read) = verification.next_read(&self.store, self.now())
            {
                self.read_for_release(read);
            }
            // The store has every task, but only the polled ones are current.
            self.poll_missed_tasks();
        }
    }

    /// Loads all tasks and sites, because any service may depend on the release.
    async fn load_for_verification(&mut self) -> Result<(), VerifyError> {
        self.load(&Needs::everything()).await?;
        if self.store.tasks_unavailable() {
            return Err(VerifyError::NoTasks);
        }
        Ok(self.add_route_evidence(Depth::Proxies).await?)
    }

    /// Performs `read` in the background.
    fn read_for_release(&mut self, read: ReleaseRead) {
        let Some(out) = self.writer.as_ref().map(|writer| writer.out.clone()) else { return };
        let session = self.handle();
        let results = match read {
            ReleaseRead::Sites(requests) => {
                let deadline = Instant::now() + BACKGROUND_TIME_LIMIT;
                let collector = Collector::new(self.logs.clone(), Default::default(), deadline);
                collector.collect(requests).map(ReleaseResult::Site).boxed()
            }
            ReleaseRead::AccessLogs(queries) => {
                session.errors((queries, Purpose::Request)).map(ReleaseResult::AccessLog).boxed()
            }
            ReleaseRead::Errors(queries) => {
                session.errors((queries, Purpose::Request)).map(ReleaseResult::Errors).boxed()
            }
            ReleaseRead::Sockets(queries) => {
                stream::once(session.sockets((queries, false))).map(ReleaseResult::Sockets).boxed()
            }
        };

        let (responder, reply) = Reply::channel();
        self.release_reads.push(reply);
        tokio::spawn(async move { responder.forward(results, &out).await });
    }

    /// Passes the result of a read to its check.
    fn record(&mut self, event: Event, verification: &mut Verification) {
        let Event::Reply(result) = event else { return };
        result.deliver();
        let result = self.release_reads.iter_mut().find_map(Reply::take);
        self.release_reads.retain(|reply| !reply.has_ended());

        match result {
            Some(ReleaseResult::Site((_, delta))) => {
                delta.into_iter().for_each(|delta| self.apply(delta));
            }
            Some(ReleaseResult::AccessLog(result)) => verification.record_access_log(result),
            Some(ReleaseResult::Errors(result)) => verification.record_errors(result, self.now()),
            Some(ReleaseResult::Sockets(checks)) => {
                checks.iter().for_each(|check| verification.record_sockets(check, &self.store));
            }
            None => {}
        }
    }
}
