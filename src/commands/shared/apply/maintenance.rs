//! Follows the operations on nodes: drains, activations and rebalances.

use anyhow::{Result, anyhow, bail};
use skep_action::{
    follow::{ActionTracker, MaintenanceTracker},
    plan::{
        Outcome, Step,
        maintenance::{ApprovedMaintenance, Failure, Maintenance},
    },
};
use skep_base::text::format_duration_exact;
use skep_cluster::Store;
use skep_session::{Command, Event, job::JobOutcome};

use super::{ApplyOutcome, PlanApplier, progress::ProgressLog, session::Session};
use crate::shared::output::print_notices;

impl PlanApplier {
    /// Runs an approved drain or rebalance. The first Ctrl-C undoes the operation, and the second
    /// exits at once.
    pub(super) async fn follow_maintenance(
        &mut self,
        approved: ApprovedMaintenance,
    ) -> Result<ApplyOutcome> {
        let mut session = self.signals.or_exit(Session::connect(self.session_config())).await??;
        let mut tracker =
            MaintenanceTracker::new(approved, self.runner.options.timeout, session.now());
        let mut log = ProgressLog::new(false);
        let mut interruption = None;
        let outcome = loop {
            if let Some(outcome) = JobOutcome::of_maintenance(&tracker) {
                break outcome;
            }
            match self.signals.or_exit(advance(&mut tracker, &mut session, &mut log)).await {
                Ok(advanced) => advanced?,
                Err(signal) => {
                    interruption = Some(signal);
                    tracker.fail(Failure::Canceled, session.now());
                    if !tracker.is_finished() {
                        print_notices(&["undoing. Press Ctrl-C again to exit at once.".into()]);
                    }
                }
            }
        };
        let title = tracker.title();
        let is_done = matches!(outcome, JobOutcome::Done(_));
        if is_done {
            log.print_line(&format!("✓ {title}: done"));
        } else {
            for state in tracker.service_states(&session.store) {
                log.print_line(&format!("  {state}"));
            }
            print_notices(&[format!("{title} {outcome}")]);
        }
        if matches!(outcome, JobOutcome::Unknown(_)) {
            print_notices(&[tracker.operation().recovery_hint(&session.store)]);
        }
        match interruption {
            Some(signal) => Err(signal.into()),
            None => Ok(if is_done { ApplyOutcome::Converged } else { ApplyOutcome::Failed }),
        }
    }

    /// Waits until the node that `step` has changed is ready or empty, in `version` or a later one.
    /// `result` describes that state.
    pub async fn follow_node(
        &mut self,
        step: &Step,
        version: u64,
        result: &str,
    ) -> Result<ApplyOutcome> {
        let config = self.session_config();
        let name = &step.name;
        let mut log = ProgressLog::new(false);
        let mut tracker = ActionTracker::new(step, self.runner.tracker.started_at);
        tracker.mark_applied(version);
        let follow = async {
            let mut session = Session::connect(config).await?;
            while !tracker.is_finished() {
                let reported = tracker.unready().cloned();
                session.next_event(&tracker).await?;
                if session.store.tasks_known() && session.store.nodes_known() {
                    session.advance(&mut tracker);
                }
                if let Some(state) =
                    tracker.unready().filter(|state| reported.as_ref() != Some(state))
                {
                    log.print_line(&format!("  waiting for {name}, which is {state}"));
                }
            }
            anyhow::Ok(())
        };
        let timeout = self.runner.options.timeout;
        let followed = self.signals.or_exit(tokio::time::timeout(timeout, follow)).await?;
        let timeout = format_duration_exact(timeout);
        followed.map_err(|_| match tracker.unready() {
            Some(state) => anyhow!("{name} is active, but it is {state} after {timeout}"),
            None => anyhow!("timed out after {timeout} waiting for {}", step.title()),
        })??;
        if let Some(problem) = tracker.phase.failure().or(tracker.shortfall()) {
            bail!("{problem}");
        }

        let note = tracker.note().map(|note| format!("; {note}")).unwrap_or_default();
        log.print_line(&format!("✓ {name}: {result}{note}"));
        Ok(ApplyOutcome::Converged)
    }
}

/// Handles one event, and prints what has changed.
async fn advance(
    tracker: &mut MaintenanceTracker,
    session: &mut Session,
    log: &mut ProgressLog,
) -> Result<()> {
    let event = session.next_event(tracker).await?;
    let awaited = tracker.awaited.clone();
    let had_failed = tracker.failure.is_some();
    match event {
        Some(Event::Documents(_, documents)) => {
            let document = documents.ok().and_then(|mut documents| documents.pop());
            if let Some(plan) = tracker.handle_document(document, &session.store, session.now()) {
                session.send(Command::Apply(plan));
            }
        }
        Some(Event::Outcome(_, outcome)) => {
            if let Some(step) = tracker.handle_outcome(&outcome, session.now())
                && matches!(*outcome, Outcome::Applied { .. })
            {
                log.print_line(&format!("✓ {}", step.title()));
            }
        }
        _ => {}
    }
    session.advance(tracker);
    if let Some(failure) = tracker.failure.as_ref().filter(|_| !had_failed) {
        log.print_line(&format!("✗ {failure}"));
    }
    if let Some(text) = tracker.awaited.as_ref().filter(|text| Some(*text) != awaited.as_ref()) {
        log.print_line(&format!("  waiting for {text}"));
    }
    Ok(())
}

/// Mentions the unfinished operations other than `current`.
pub(crate) fn report_unfinished(current: &Maintenance, store: &Store) {
    for other in Maintenance::unfinished(store).iter().filter(|other| *other != current) {
        let hint = other.recovery_hint(store);
        print_notices(&[format!("Unfinished: {}. {hint}", other.title(store))]);
    }
}
