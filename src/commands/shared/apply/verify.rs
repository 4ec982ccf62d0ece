//! Checks a release after it has converged: `--verify`, and the ports that its routes lead to.

use std::time::Duration;

use anyhow::Result;
use skep_cluster::{Service, Store};
use skep_session::{
    Needs,
    direct::{DirectSession, VerifyError},
};
use skep_triage::release::Verification;

use super::{
    ApplyOutcome, PlanApplier, blame,
    failures::print_failures,
    progress::print_connection_lost,
    verify_report::{VerifyReport, unverified},
};
use crate::shared::output::print_notices;

impl PlanApplier<'_> {
    /// Has [`Self::verify`] watch the next operation's services for `period`, if there is one.
    pub fn prepare_verification(&mut self, period: Option<Duration>) {
        let Some(period) = period else { return };
        self.verification = Some(Verification::new(period, self.cx.thresholds.site_requests));
        self.session.track_own_requests(&self.cx.history);
    }

    /// Runs the verification, if one was requested and the plan has succeeded with `outcome`.
    /// `in_scope` selects the services that the command is about. Later plans are not verified.
    pub async fn verify(
        &mut self,
        outcome: ApplyOutcome,
        in_scope: impl Fn(&Service) -> bool,
    ) -> Result<ApplyOutcome> {
        let is_due = outcome.code() == 0 && !self.is_dry_run();
        let Some(mut verification) = self.verification.take().filter(|_| is_due) else {
            return Ok(outcome);
        };

        let written = Vec::from_iter(self.runner.trackers().map(|service| service.name.clone()));
        let mut report = VerifyReport::default();
        let watched = async {
            self.session.start_verification(&mut verification, &written, in_scope).await?;
            watch(&mut self.session, &mut verification, self.wait.max_outage(), &mut report).await
        };
        let outcome = self.signals.or_exit(watched).await.inspect_err(|_| {
            print_notices(&["interrupted. The release stays in place, but is not verified".into()]);
        })?;
        // A lost connection is no evidence against the release, so it must not cause a rollback.
        let outcome = outcome.unwrap_or_else(|error| unverified(&error.to_string()));
        print_failures(self.session.logs(), &report.failed_tasks).await;
        if report.failing.is_empty() {
            return Ok(outcome);
        }

        let changed = verification.services();
        let blame =
            self.signals.or_exit(blame::investigate(self.cx, &report.failing, &changed)).await?;
        blame.lines.iter().for_each(|line| report.log.print_line(line));
        if outcome != ApplyOutcome::Failed {
            return Ok(outcome);
        }
        if blame.is_release_innocent {
            return Ok(unverified(
                "the cause may lie outside it, so it stays in place. See skep why.",
            ));
        }
        // The verification has reported the closed ports.
        self.has_converged = false;
        Ok(outcome)
    }

    /// Warns about routes that lead to a closed port of a service that the last plan
    /// has rolled out.
    pub async fn warn_about_closed_ports(&mut self) {
        let changed = self.runner.trackers().filter(|service| service.step().may_change_ports());
        let changed = Vec::from_iter(changed.map(|service| service.name.as_str()));
        if !self.has_converged || changed.is_empty() {
            return;
        }

        let warnings = closed_port_warnings(&mut self.session, &changed);
        if let Ok(Some(warnings)) = self.signals.or_exit(warnings).await {
            print_notices(&warnings);
        }
    }
}

/// Watches the services of a started `verification`, and prints its verdict.
async fn watch(
    session: &mut DirectSession,
    verification: &mut Verification,
    max_outage: Duration,
    report: &mut VerifyReport,
) -> Result<ApplyOutcome, VerifyError> {
    if verification.checks().is_empty() {
        print_notices(&["nothing to verify: no service was changed in the last hour".into()]);
        return Ok(ApplyOutcome::Converged);
    }

    report.print_start(verification);
    let now = session.await_verdict(verification, max_outage, print_connection_lost).await?;
    let verdict = verification.verdict(session.store(), now).ok_or(VerifyError::NoTasks)?;
    Ok(report.print_verdict(verdict, verification, session.store()))
}

async fn closed_port_warnings(
    session: &mut DirectSession,
    changed: &[&str],
) -> Option<Vec<String>> {
    // A deploy may have created the networks that its routes use.
    session.load(&Needs { objects: true, ..Needs::nodes() }).await.ok()?;
    let now = session.now();
    let find = |store: &Store| store.route_socket_queries(now, |s| changed.contains(&&*s.name));
    let queries = session.evaluate(find).await.ok()?;
    if queries.iter().all(|query| query.is_simulated) {
        return None;
    }

    let sockets = session.handle().sockets((queries, true)).await;
    session.evaluate(|store| store.closed_port_warnings(&sockets)).await.ok()
}
