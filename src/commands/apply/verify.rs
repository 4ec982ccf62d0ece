//! `--verify`: reads the state of services before a write, and watches them after they converge.

use std::{ops::RangeInclusive, time::Duration};

use anyhow::{Result, bail};

use super::{
    ApplyOutcome, NOT_APPLIED, failures::FailedTask, progress::ProgressLog, session::Session,
};
use crate::{
    action::plan::Step,
    cluster::{Service, ServiceId, Store, Timestamp},
    commands::shared::output::print_notices,
    session::{Command, Driver, Event, SessionConfig, Token},
    text::{format_duration_exact, name_list, pluralize},
    triage::errors::{ReleaseCheck, ReleaseFault, ReleaseWatch},
};

/// How long to wait for the task list, and for the reads before the write and after the period.
const READ_TIMEOUT: Duration = Duration::from_secs(90);
/// If a command changes nothing, it verifies the releases of this long ago. It may be a retry.
const RETRY_WINDOW: Duration = Duration::from_secs(3_600);
/// The maximum number of faults, and of passing errors, that are printed for a service.
const MAX_PRINTED: usize = 5;

/// Verifies the services of one command.
pub(in crate::commands) struct Verifier {
    duration: Duration,
    checks: Vec<ReleaseCheck>,
    /// The period of the verification, once it has started.
    period: Option<RangeInclusive<Timestamp>>,
    /// The new tasks that failed.
    pub(super) failed_tasks: Vec<FailedTask>,
    log: ProgressLog,
}

impl Verifier {
    pub fn new(duration: Duration) -> Self {
        let log = ProgressLog::default();
        Self { duration, checks: Vec::new(), period: None, failed_tasks: Vec::new(), log }
    }

    /// Reads the errors and the open ports of the services that `steps` are about to change.
    pub(super) async fn read_baselines(
        &mut self,
        config: SessionConfig,
        steps: &[Step],
    ) -> Result<()> {
        let updates = steps.iter().filter(|step| !step.change.is_removal());
        // After a conflict, the baseline from before the first plan still applies.
        let ids = updates.filter_map(|step| step.target.service()).filter(|id| !self.has_check(id));
        let ids: Vec<&ServiceId> = ids.collect();
        if ids.is_empty() {
            return Ok(());
        }
        let Some(mut session) = self.connect(config).await? else {
            bail!("{NOT_APPLIED}: --verify needs the task list, which can't be read");
        };
        let (store, now) = (&session.store, session.now());
        let (mut errors, mut queries) = (Vec::new(), Vec::new());
        for service in ids.into_iter().filter_map(|id| store.service(id)) {
            let (watch, query) = ReleaseWatch::before_write(service, store, now);
            let mut check = ReleaseCheck::new(service, watch);
            errors.push(query);
            queries.extend(check.next_socket_query(store, now, now));
            self.checks.push(check);
        }
        session.send(Command::ReadErrors(Token::default(), errors));
        session.send(Command::ReadSockets { token: Token::default(), queries, waits: false });
        while self.checks.iter().any(ReleaseCheck::is_reading) {
            if now.age(session.now()) > READ_TIMEOUT {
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
        let (store, now) = (&session.store, session.now());
        self.checks.retain(|check| written.iter().any(|name| **name == *check.name));
        for service in store.services() {
            let is_recent =
                || store.spec_changed_at(service).is_some_and(|at| at.age(now) < RETRY_WINDOW);
            let is_verified = match written {
                [] => in_scope(service) && is_recent(),
                _ => written.iter().any(|name| **name == *service.name),
            };
            if is_verified && !self.has_check(&service.id) {
                let watch = ReleaseWatch::after_write(service, store, now);
                self.checks.push(ReleaseCheck::new(service, watch));
            }
        }
        if self.checks.is_empty() {
            print_notices(&["nothing to verify: no service was changed in the last hour".into()]);
            return Ok(ApplyOutcome::Converged);
        }
        self.checks.iter_mut().for_each(|check| check.start(converged.unwrap_or(store)));
        let period = now..=now.saturating_add(self.duration);
        self.period = Some(period.clone());
        let names = name_list(self.checks.iter().map(|check| &*check.name));
        self.log.print_line(&format!(
            "  verifying {names} for {}",
            format_duration_exact(self.duration)
        ));
        loop {
            session.advance(self);
            self.receive(&mut session).await?;
            if let Some(outcome) = self.conclude(&session.store, &period, session.now()) {
                return Ok(outcome);
            }
        }
    }

    fn has_check(&self, service: &ServiceId) -> bool {
        self.checks.iter().any(|check| check.watch.service == *service)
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
        Ok(Some(session))
    }

    /// Waits briefly for an event, and passes any result to its check.
    async fn receive(&mut self, session: &mut Session) -> Result<()> {
        match session.next_event(self).await? {
            Some(Event::Errors(_, result)) => {
                if let Some(check) = self.check_mut(&result.service) {
                    check.watch.record(*result, session.now());
                }
            }
            Some(Event::Sockets(_, results)) => {
                for sockets in results {
                    if let Some(check) = self.check_mut(&sockets.query.service) {
                        check.record_sockets(&sockets, &session.store);
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }

    fn check_mut(&mut self, service: &ServiceId) -> Option<&mut ReleaseCheck> {
        self.checks.iter_mut().find(|check| check.watch.service == *service)
    }

    /// Reports and returns the result, or returns `None` if there is still something to wait for.
    fn conclude(
        &mut self,
        store: &Store,
        period: &RangeInclusive<Timestamp>,
        now: Timestamp,
    ) -> Option<ApplyOutcome> {
        // A rollback would undo someone else's change.
        if let Some(check) = self.checks.iter().find(|check| check.watch.is_superseded(store)) {
            return Some(unverified(&format!("{} was changed or removed meanwhile", check.name)));
        }
        if self.report_faults(store, period) {
            return Some(ApplyOutcome::Failed);
        }
        let end = *period.end();
        let are_tasks_current = self
            .checks
            .iter()
            .all(|check| store.tasks_listed_at(&check.watch.service) >= Some(end));
        let is_complete = self.checks.iter().all(|check| check.is_complete(store, end));
        if !(are_tasks_current && is_complete) && end.age(now) < READ_TIMEOUT {
            return None;
        }
        if !are_tasks_current {
            return Some(unverified("no manager has listed the tasks since the period ended"));
        }
        Some(self.report_coverage(store, end))
    }

    /// Prints the faults, and returns true if there are any.
    fn report_faults(&mut self, store: &Store, period: &RangeInclusive<Timestamp>) -> bool {
        let mut has_faults = false;
        for check in &self.checks {
            for fault in check.faults(store, period).into_iter().take(MAX_PRINTED) {
                has_faults = true;
                self.log.print_line(&format!("✗ {}: {fault}", check.name));
                if let ReleaseFault::TaskFailed { task, .. } = fault {
                    self.failed_tasks.extend(
                        store.task(&task).map(|task| FailedTask::new(&check.name, task, store)),
                    );
                }
            }
        }
        has_faults
    }

    /// Prints what was checked and what was not, for a release without faults.
    fn report_coverage(&mut self, store: &Store, end: Timestamp) -> ApplyOutcome {
        for check in &self.checks {
            let (name, (logs, ports)) = (&check.name, check.read_counts(end));
            if logs + ports > 0 {
                let (logs, ports) =
                    (pluralize(logs, "log", "logs"), pluralize(ports, "port", "ports"));
                self.log.print_line(&format!("✓ {name}: verified, {logs} and {ports} read"));
            } else if !check.has_anything_to_read(store) {
                print_notices(&[format!(
                    "{name}: nothing to verify, as it has no new task and no port"
                )]);
            }
            let passing =
                check.final_report(end).into_iter().flat_map(|report| report.new_errors());
            for error in passing.take(MAX_PRINTED) {
                let times = pluralize(error.count, "time", "times");
                print_notices(&[format!(
                    "{name}: a new error did not recur ({times}): {}",
                    error.pattern
                )]);
            }
            for gap in check.gaps(store, end) {
                print_notices(&[format!("{name}: not checked: {gap}")]);
            }
        }
        let has_read = self.checks.iter().any(|check| check.read_counts(end) != (0, 0));
        if !has_read && self.checks.iter().any(|check| check.has_anything_to_read(store)) {
            return unverified("no log and no port could be read");
        }
        ApplyOutcome::Converged
    }
}

pub(super) fn unverified(reason: &str) -> ApplyOutcome {
    print_notices(&[format!("the release is not verified: {reason}")]);
    ApplyOutcome::Unverified
}

impl Driver for Verifier {
    fn advance(&mut self, store: Option<&Store>, now: Timestamp) -> Option<Command> {
        let (store, end, token) = (store?, *self.period.as_ref()?.end(), Token::default());
        let checks = self.checks.iter_mut();
        let queries = Vec::from_iter(checks.filter_map(|c| c.next_socket_query(store, now, end)));
        if !queries.is_empty() {
            return Some(Command::ReadSockets { token, queries, waits: false });
        }
        let mut queries = Vec::new();
        for check in self.checks.iter_mut() {
            if check.final_report(end).is_none() {
                check.watch.read_by(end);
                queries.extend(check.watch.next_query(store, now));
            }
        }
        (!queries.is_empty()).then_some(Command::ReadErrors(token, queries))
    }

    fn watched(&self, _: &Store) -> Vec<ServiceId> {
        self.checks.iter().map(|check| check.watch.service.clone()).collect()
    }

    fn needs_polling(&self, _: Timestamp) -> bool {
        true
    }
}
