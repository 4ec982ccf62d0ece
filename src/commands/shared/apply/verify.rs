//! `--verify`: feeds a [`Verification`] from a session, before a write and after it has converged.

use std::time::Duration;

use anyhow::{Result, bail};
use skep_action::plan::Step;
use skep_cluster::{Service, ServiceId, StatePart, Store, Timestamp};
use skep_engine::connect::{ClusterTarget, read_timeout};
use skep_session::{Command, Driver, Event, SessionConfig, Token};
use skep_state::History;
use skep_triage::{
    Thresholds,
    evidence::{Depth, Investigation, Situation},
    release::{READ_TIMEOUT, ReleaseRead, Verification},
};

use super::{
    ApplyOutcome, NOT_APPLIED, blame,
    session::Session,
    verify_report::{VerifyReport, unverified},
};
use crate::shared::output::print_notices;

/// Marks the queries for access logs, to tell their results from those for new errors.
const ACCESS_LOGS: Token = Token(1);

/// Verifies the services of one command.
pub(crate) struct Verifier {
    verification: Verification,
    thresholds: Thresholds,
    pub(super) report: VerifyReport,
}

impl Verifier {
    pub fn new(duration: Duration, thresholds: &Thresholds) -> Self {
        Self {
            verification: Verification::new(duration, thresholds.site_requests),
            thresholds: thresholds.clone(),
            report: VerifyReport::default(),
        }
    }

    /// Reads the errors, the ports and the requests of the services that `steps` will change.
    pub(super) async fn read_baselines(
        &mut self,
        config: SessionConfig,
        steps: &[Step],
    ) -> Result<()> {
        let updates = steps.iter().filter(|step| !step.change.is_removal());
        let ids = updates.filter_map(|step| step.target.service());
        // After a conflict, the baseline from before the first plan still applies.
        let ids = Vec::from_iter(ids.filter(|id| !self.verification.has_check(id)));
        if ids.is_empty() {
            return Ok(());
        }
        let Some(mut session) = self.connect(config).await? else {
            bail!("{NOT_APPLIED}: --verify needs the task list, which can't be read");
        };
        let started_at = session.now();
        for read in self.verification.add(&ids, &session.store, started_at) {
            session.send(command_for(read));
        }
        while !self.verification.has_baselines() {
            if let Some(read) = self.verification.next_site_read(&session.store, session.now()) {
                session.send(command_for(read));
            }
            if started_at.age(session.now()) > READ_TIMEOUT {
                bail!("{NOT_APPLIED}: timed out reading the current logs for --verify");
            }
            self.receive(&mut session).await?;
        }
        Ok(())
    }

    /// Watches the services named `written` for the period. If there are none, watches the recent
    /// releases that are `in_scope`. `converged` is the cluster's state at the end of the rollout.
    pub(super) async fn run(
        &mut self,
        config: SessionConfig,
        (written, converged): (&[String], Option<&Store>),
        in_scope: impl Fn(&Service) -> bool,
    ) -> Result<ApplyOutcome> {
        let Ok(Some(mut session)) = self.connect(config).await else {
            return Ok(unverified("no manager lists the tasks"));
        };
        let store = &session.store;
        let now = session.now();
        self.verification.select(written, in_scope, store, now);
        if self.verification.checks().is_empty() {
            print_notices(&["nothing to verify: no service was changed in the last hour".into()]);
            return Ok(ApplyOutcome::Converged);
        }
        self.verification.start(converged.unwrap_or(store), store, now);
        self.report.print_start(&self.verification);
        loop {
            session.advance(self);
            self.receive(&mut session).await?;
            if let Some(verdict) = self.verification.verdict(&session.store, session.now()) {
                return Ok(self.report.print_verdict(verdict, &self.verification, &session.store));
            }
        }
    }

    /// Prints the chain behind any faults. A release is not rolled back for a cause outside it.
    pub(super) async fn explain(
        &mut self,
        outcome: ApplyOutcome,
        cluster: (&ClusterTarget, &History),
    ) -> ApplyOutcome {
        if self.report.failing.is_empty() {
            return outcome;
        }
        let blame = blame::investigate(
            cluster,
            &self.thresholds,
            &self.report.failing,
            &self.verification.services(),
        )
        .await;
        blame.lines.iter().for_each(|line| self.report.log.print_line(line));
        if blame.is_release_innocent && outcome == ApplyOutcome::Failed {
            unverified("the cause may lie outside it, so it stays in place. See skep why.")
        } else {
            outcome
        }
    }

    /// Starts a session that can't write. Returns `None` if the cluster's state does not load.
    async fn connect(&self, config: SessionConfig) -> Result<Option<Session>> {
        let mut session = Session::connect(SessionConfig { grant: None, ..config }).await?;
        let started_at = session.now();
        while !session.store.is_loaded() {
            if started_at.age(session.now()) > READ_TIMEOUT {
                return Ok(None);
            }
            session.next_event(self).await?;
        }
        // These lists show which services depend on the release, and they can arrive
        // after the tasks.
        let is_pending = |store: &Store, part| {
            !store.has_list(part) && store.unavailable().reason(part).is_none()
        };
        while [StatePart::Networks, StatePart::Configs]
            .into_iter()
            .any(|part| is_pending(&session.store, part))
            && started_at.age(session.now()) <= READ_TIMEOUT
        {
            session.next_event(self).await?;
        }
        self.discover_sites(&mut session).await?;
        Ok(Some(session))
    }

    /// Adds the sites in the files and the logs of proxies to the session's store.
    async fn discover_sites(&self, session: &mut Session) -> Result<()> {
        let mut investigation = Investigation::default();
        investigation.start(
            Depth::Proxies,
            read_timeout(Depth::Proxies.time_limit()),
            session.now(),
        );
        loop {
            let store = &session.store;
            let now = session.now();
            for batch in investigation.next_requests(&Situation {
                store,
                problems: &[],
                now,
                is_accessible: &|_| false,
            }) {
                session.send(Command::Collect(batch));
            }
            if investigation.progress(now).is_none() {
                return Ok(());
            }
            if let Some(Event::Evidence(collected)) = session.next_event(self).await? {
                let (key, delta) = *collected;
                investigation.record(&key);
                delta.into_iter().for_each(|delta| session.store.apply(delta, now));
            }
        }
    }

    /// Waits briefly for an event, and passes any result to its check.
    async fn receive(&mut self, session: &mut Session) -> Result<()> {
        match session.next_event(self).await? {
            Some(Event::Evidence(collected)) => {
                let (_, delta) = *collected;
                let now = session.now();
                delta.into_iter().for_each(|delta| session.store.apply(delta, now));
            }
            Some(Event::Errors(ACCESS_LOGS, result)) => {
                self.verification.record_access_log(*result)
            }
            Some(Event::Errors(_, result)) => {
                self.verification.record_errors(*result, session.now())
            }
            Some(Event::Sockets(_, results)) => {
                for sockets in &results {
                    self.verification.record_sockets(sockets, &session.store);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn command_for(read: ReleaseRead) -> Command {
    let is_access_log = matches!(read, ReleaseRead::AccessLogs(_));
    Command::read_for_release(read, if is_access_log { ACCESS_LOGS } else { Token::default() })
}

impl Driver for Verifier {
    fn advance(&mut self, store: Option<&Store>, now: Timestamp) -> Option<Command> {
        self.verification.next_read(store?, now).map(command_for)
    }

    fn polled(&self, _: &Store) -> Vec<ServiceId> {
        self.verification.checks().iter().map(|check| check.watch.service.clone()).collect()
    }

    fn needs_polling(&self, _: Timestamp) -> bool {
        true
    }
}
