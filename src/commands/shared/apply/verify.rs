//! `--verify`: reads the state of services before a write, and watches them after they converge.

use std::{collections::BTreeSet, ops::RangeInclusive, time::Duration};

use anyhow::{Result, bail};

use super::{
    ApplyOutcome, NOT_APPLIED, blame, failures::FailedTask, progress::ProgressLog, session::Session,
};
use crate::{
    action::plan::Step,
    cluster::{Service, ServiceId, StatePart, Store, Timestamp},
    commands::shared::output::print_notices,
    connect::{ClusterTarget, read_timeout},
    session::{Command, Driver, Event, SessionConfig, Token},
    state::History,
    text::{format_duration_exact, name_list, pluralize},
    triage::{
        Thresholds,
        evidence::{BACKGROUND_TIME_LIMIT, Depth, Investigation, Situation},
        facts::errors::Trigger,
        release::{ReleaseCheck, ReleaseFault, ReleaseWatch, RequestFault, RequestWatch},
    },
};

/// How long to wait for the task list, and for the reads before the write and after the period.
const READ_TIMEOUT: Duration = Duration::from_secs(90);
/// If a command changes nothing, it verifies the releases of this long ago. It may be a retry.
const RETRY_WINDOW: Duration = Duration::from_secs(3_600);
/// The maximum number of faults, and of passing errors, that are printed for a service.
const MAX_PRINTED: usize = 5;

/// Marks the queries for access logs, to tell their results from those for new errors.
const ACCESS_LOGS: Token = Token(1);

/// Verifies the services of one command.
pub(in crate::commands) struct Verifier {
    duration: Duration,
    thresholds: Thresholds,
    checks: Vec<ReleaseCheck>,
    requests: RequestWatch,
    /// The services in which a fault was found.
    failing: BTreeSet<ServiceId>,
    /// The period of the verification, once it has started.
    period: Option<RangeInclusive<Timestamp>>,
    /// The new tasks that failed.
    pub(super) failed_tasks: Vec<FailedTask>,
    log: ProgressLog,
}

impl Verifier {
    pub fn new(duration: Duration, thresholds: &Thresholds) -> Self {
        let (checks, failing, period, failed_tasks, log) = Default::default();
        let (requests, thresholds) =
            (RequestWatch::new(thresholds.site_requests), thresholds.clone());
        Self { duration, thresholds, checks, requests, failing, period, failed_tasks, log }
    }

    /// Reads the errors, the ports and the requests of the services that `steps` are about to change.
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
        self.requests.add(self.changed(), store, now);
        session.send(Command::ReadErrors(ACCESS_LOGS, self.requests.next_queries(store, now, now)));
        session.send(Command::ReadErrors(Token::default(), errors));
        session.send(Command::ReadSockets { token: Token::default(), queries, waits: false });
        while self.checks.iter().any(ReleaseCheck::is_reading) || !self.requests.has_baseline() {
            self.request_sites(&session.store, session.now())
                .into_iter()
                .for_each(|c| session.send(c));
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
        self.requests.start(self.changed(), store, now);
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

    /// Prints the chain behind any faults. A release is not rolled back for a cause outside it.
    pub(super) async fn explain(
        &mut self,
        outcome: ApplyOutcome,
        cluster: (&ClusterTarget, &History),
    ) -> ApplyOutcome {
        if self.failing.is_empty() {
            return outcome;
        }
        let blame =
            blame::investigate(cluster, &self.thresholds, &self.failing, &self.changed()).await;
        blame.lines.iter().for_each(|line| self.log.print_line(line));
        match blame.is_release_innocent && outcome == ApplyOutcome::Failed {
            true => unverified("the cause may lie outside it, so it stays in place. See skep why."),
            false => outcome,
        }
    }

    fn changed(&self) -> BTreeSet<ServiceId> {
        self.checks.iter().map(|check| check.watch.service.clone()).collect()
    }

    fn request_sites(&mut self, store: &Store, now: Timestamp) -> Option<Command> {
        let requests = self.requests.next_requests(store, now);
        (!requests.is_empty()).then_some(Command::Collect(requests, BACKGROUND_TIME_LIMIT))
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
        // These lists show which services depend on the release, and they can arrive after the tasks.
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
            let (store, now) = (&session.store, session.now());
            for batch in investigation.next_requests(&Situation {
                store,
                problems: &[],
                now,
                is_accessible: &|_| false,
            }) {
                session.send(Command::Collect(batch.requests, batch.time_limit));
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
                let ((_, delta), now) = (*collected, session.now());
                delta.into_iter().for_each(|delta| session.store.apply(delta, now));
            }
            Some(Event::Errors(ACCESS_LOGS, result)) => self.requests.record_log(*result),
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
        let middle = period.start().saturating_add(self.duration / 2);
        let request_faults = self.requests.faults(store, middle);
        if self.report_faults(store, period)
            || request_faults.iter().any(RequestFault::justifies_rollback)
        {
            self.report_request_faults(&request_faults);
            return Some(ApplyOutcome::Failed);
        }
        let end = *period.end();
        let are_tasks_current = self
            .checks
            .iter()
            .all(|check| store.tasks_listed_at(&check.watch.service) >= Some(end));
        let is_complete = self.checks.iter().all(|check| check.is_complete(store, end))
            && self.requests.is_complete(end);
        if !(are_tasks_current && is_complete) && end.age(now) < READ_TIMEOUT {
            return None;
        }
        if !are_tasks_current {
            return Some(unverified("no manager has listed the tasks since the period ended"));
        }
        if !request_faults.is_empty() {
            self.report_request_faults(&request_faults);
            return Some(unverified("it stays in place, because it may not be the cause"));
        }
        for check in &self.checks {
            if let Some(error) = check.failing_unusual_path(period) {
                self.log.print_line(&format!(
                    "✗ {}: {}, {} times",
                    check.name, error.pattern, error.count
                ));
                return Some(unverified(
                    "it stays in place, because that path was not seen to work before",
                ));
            }
            if let Some(error) = check.error_before_silence(end) {
                self.log.print_line(&format!(
                    "✗ {}: {}",
                    check.name,
                    ReleaseFault::NewError(error.clone().into())
                ));
                return Some(unverified(
                    "it stays in place, but the errors may not be over, because the usual log lines have not resumed",
                ));
            }
            if let Some((error, gap)) = check.unjudged_error(period) {
                let (name, line) = (&check.name, error.stated().line);
                self.log.print_line(&format!("✗ {name}: error, {} times: {line}", error.count));
                return Some(unverified(&format!("this error may be new, but {gap}")));
            }
        }
        Some(self.report_coverage(store, end))
    }

    fn report_request_faults(&mut self, faults: &[RequestFault]) {
        faults
            .iter()
            .take(MAX_PRINTED)
            .for_each(|fault| self.log.print_line(&format!("✗ {fault}")));
        self.failing.extend(faults.iter().map(|fault| fault.service.clone()));
    }

    /// Prints the faults, and returns true if there are any.
    fn report_faults(&mut self, store: &Store, period: &RangeInclusive<Timestamp>) -> bool {
        for check in &self.checks {
            for fault in check.faults(store, period).into_iter().take(MAX_PRINTED) {
                self.failing.insert(check.watch.service.clone());
                self.log.print_line(&format!("✗ {}: {fault}", check.name));
                if let ReleaseFault::TaskFailed { task, .. } = fault {
                    self.failed_tasks.extend(
                        store.task(&task).map(|task| FailedTask::new(&check.name, task, store)),
                    );
                }
            }
        }
        !self.failing.is_empty()
    }

    /// Prints what was checked and what was not, for a release without faults.
    fn report_coverage(&mut self, store: &Store, end: Timestamp) -> ApplyOutcome {
        for check in &self.checks {
            let name = &check.name;
            let passing =
                check.final_report(end).into_iter().flat_map(|report| report.new_errors());
            for error in passing.take(MAX_PRINTED) {
                let times = pluralize(error.count, "time", "times");
                print_notices(&[format!(
                    "{name}: a new error did not recur ({times}): {}",
                    error.pattern
                )]);
            }
            let errors = check.final_report(end).into_iter().flat_map(|report| &report.errors);
            for error in
                errors.filter(|error| error.is_new() && error.is_harmless()).take(MAX_PRINTED)
            {
                let source = match error.trigger {
                    Trigger::Skep => "skep's own requests",
                    _ => "paths that never worked before",
                };
                print_notices(&[format!(
                    "{name}: ignored an error from {source}: {}",
                    error.pattern
                )]);
            }
            for gap in check.gaps(store, end) {
                print_notices(&[format!("{name}: not checked: {gap}")]);
            }
        }
        let gaps = self.requests.gaps(end).into_iter().chain(store.skipped_route_files());
        for gap in gaps.take(MAX_PRINTED) {
            print_notices(&[format!("not compared: {gap}")]);
        }
        let mut compared = self.requests.comparisons(end);
        let has_read = self.checks.iter().any(|check| check.read_counts(end) != (0, 0));
        if !has_read && self.checks.iter().any(|check| check.has_anything_to_read(store)) {
            return unverified("no log and no port could be read");
        }
        compared.extend(self.log_comparison(end).map(str::to_owned));
        let names = name_list(self.checks.iter().map(|check| &*check.name));
        let has_ports = self.checks.iter().any(|check| check.read_counts(end).1 > 0);
        let watched = if has_ports { "the tasks and their ports" } else { "the tasks" };
        self.log.print_line(&match compared.is_empty() {
            true => format!("✓ {names}: only {watched} were watched, as there was no site, request or log line to compare"),
            false if self.requests.is_still_failing(end) => format!("! {names}: {}", compared.join(", ")),
false => format!("✓ {names}: verified: {}", compared.join(", ")),
        });
        ApplyOutcome::Converged
    }

    /// Returns the result for the new tasks' logs, unless they had no line that could be judged.
    fn log_comparison(&self, end: Timestamp) -> Option<&'static str> {
        let reports = self.checks.iter().filter_map(|check| check.final_report(end));
        let judged =
            reports.filter(|report| report.oldest.is_some() && report.novelty_gap().is_none());
        let has_new_errors = judged.map(|report| report.new_errors().next().is_some()).max()?;
        Some(if has_new_errors { "no lasting new errors" } else { "no new errors" })
    }
}

pub(super) fn unverified(reason: &str) -> ApplyOutcome {
    print_notices(&[format!("the release is not verified: {reason}")]);
    ApplyOutcome::Unverified
}

impl Driver for Verifier {
    fn advance(&mut self, store: Option<&Store>, now: Timestamp) -> Option<Command> {
        let (store, end, token) = (store?, *self.period.as_ref()?.end(), Token::default());
        if let Some(command) = self.request_sites(store, now) {
            return Some(command);
        }
        // Read the access logs only after each site has a verdict. Until then, the proxy may still
        // be sending requests to the old tasks.
        if self.requests.are_sites_decided(end) {
            let queries = self.requests.next_queries(store, end, now);
            if !queries.is_empty() {
                return Some(Command::ReadErrors(ACCESS_LOGS, queries));
            }
        }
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

    fn polled(&self, _: &Store) -> Vec<ServiceId> {
        self.checks.iter().map(|check| check.watch.service.clone()).collect()
    }

    fn needs_polling(&self, _: Timestamp) -> bool {
        true
    }
}
