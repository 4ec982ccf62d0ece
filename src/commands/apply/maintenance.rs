//! Confirms a graceful drain or a rebalance, and drives it through a session.

use anyhow::{Context, Result, anyhow};

use super::{
    ApplyOutcome, Decision, PlanApplier, look_up,
    progress::{ProgressLog, retry_message},
    runner::{POLL_INTERVAL, Session},
    session_config,
};
use crate::{
    action::{
        follow::{ActionTracker, MaintenanceStatus, MaintenanceTracker, Unready},
        plan::{
            Outcome, Step,
            maintenance::{Failure, Maintenance, MaintenancePlan},
        },
    },
    cluster::{NodeId, Store},
    commands::shared::{output::print_notices, read_swarms::LoadedCluster},
    session::{Command, ConnectionStatus, Event, Token},
    text::{format_duration_exact, shell_quote},
};

impl PlanApplier {
    /// Prints `plan`, confirms it and applies it. The first Ctrl-C undoes the operation, and the
    /// second exits at once.
    pub async fn apply_maintenance(
        &mut self,
        mut plan: MaintenancePlan,
        loaded: &mut LoadedCluster,
    ) -> Result<ApplyOutcome> {
        tokio::select! {
            biased;
            code = self.signals.next() => return Ok(ApplyOutcome::Interrupted(code)),
            has_results = look_up(&self.cluster, loaded, &plan.query) => if has_results {
                plan.reassess(&loaded.store);
            },
        }
        let preview = plan.preview(&loaded.store);
        let approved =
            match self.review(&preview, |grant, answer| plan.approve(grant, answer)).await? {
                Decision::Approved(approved) => approved,
                Decision::Exit(outcome) => return Ok(outcome),
            };
        let mut session = Session::start(self.session_config());
        tokio::select! {
            biased;
            code = self.signals.next() => return Ok(ApplyOutcome::Interrupted(code)),
            connected = session.connect() => connected?,
        }
        let tracker = MaintenanceTracker::new(approved, self.runner.options.timeout, session.now());
        let mut run = MaintenanceRun { session, tracker, log: ProgressLog::new(false) };
        let mut interruption = None;
        while !run.tracker.is_finished() {
            tokio::select! {
                biased;
                code = self.signals.next() => {
                    interruption = Some(ApplyOutcome::Interrupted(code));
                    run.tracker.fail(Failure::Canceled, run.session.now());
                    if !run.tracker.is_finished() {
                        print_notices(&["undoing. Press Ctrl-C again to exit at once.".into()]);
                    }
                }
                advanced = run.advance() => advanced?,
            }
        }
        let outcome = run.conclude();
        Ok(interruption.unwrap_or(outcome))
    }

    /// Waits until the tasks that the applied `step` evicts from a node have moved.
    pub async fn follow_node(&mut self, step: &Step) -> Result<ApplyOutcome> {
        let mut session = Session::start(session_config(&self.cluster, None, self.history.clone()));
        let mut tracker = ActionTracker::new(step, self.runner.tracker.started_at);
        tracker.mark_applied(step.version + 1);
        let follow = async {
            session.connect().await?;
            while !tracker.is_finished() {
                next_event(&mut session).await?;
                if session.is_current() && session.store.tasks_known() {
                    tracker.update(&session.store, session.now());
                    session.watch(tracker.services().cloned().collect());
                }
            }
            anyhow::Ok(())
        };
        let timeout = self.runner.options.timeout;
        let followed = tokio::select! {
            biased;
            code = self.signals.next() => return Ok(ApplyOutcome::Interrupted(code)),
            followed = tokio::time::timeout(timeout, follow) => followed,
        };
        followed.map_err(|_| {
            let timeout = format_duration_exact(timeout);
            anyhow!("timed out after {timeout} waiting for the tasks to leave {}", step.name)
        })??;
        if let Some(problem) = tracker.phase.failure().or(tracker.note()) {
            print_notices(&[problem.to_owned()]);
            return Ok(ApplyOutcome::Failed);
        }
        ProgressLog::new(false).print_line(&format!("✓ {}: all tasks have left", step.name));
        Ok(ApplyOutcome::Converged)
    }

    /// Waits until the node is ready and, if it is a manager, reachable.
    pub async fn wait_until_ready(&mut self, id: &NodeId, name: &str) -> Result<ApplyOutcome> {
        let mut session = Session::start(session_config(&self.cluster, None, self.history.clone()));
        let (mut log, mut reported) = (ProgressLog::new(false), None);
        let timeout = self.runner.options.timeout;
        let wait = async {
            loop {
                next_event(&mut session).await?;
                if !session.is_current() || !session.store.nodes_known() {
                    continue;
                }
                let node = session.store.node(id).with_context(|| format!("{name} was removed"))?;
                let Some(state) = Unready::of(node, &session.store) else { return anyhow::Ok(()) };
                if reported.replace(state.clone()).as_ref() != Some(&state) {
                    log.print_line(&format!("  waiting for {name}, which is {state}"));
                }
            }
        };
        let waited = tokio::select! {
            biased;
            code = self.signals.next() => return Ok(ApplyOutcome::Interrupted(code)),
            waited = tokio::time::timeout(timeout, wait) => waited,
        };
        waited.map_err(|_| {
            let state =
                reported.map_or("its state is unknown".to_owned(), |s| format!("it is {s}"));
            anyhow!("{name} is active, but {state} after {}", format_duration_exact(timeout))
        })??;
        log.print_line(&format!("✓ {name}: ready"));
        Ok(ApplyOutcome::Converged)
    }
}

/// Returns the session's next event, or `None` if there is none for a moment.
async fn next_event(session: &mut Session) -> Result<Option<Event>> {
    let event = tokio::time::timeout(POLL_INTERVAL, session.next_event()).await;
    if event.is_err() {
        // Poll as if a user were active, so that new tasks show up immediately.
        session.send(Command::UserActive);
    }
    event.ok().transpose()
}

struct MaintenanceRun {
    session: Session,
    tracker: MaintenanceTracker,
    log: ProgressLog,
}

impl MaintenanceRun {
    /// Handles one event, and requests the document for the next write if one is due.
    async fn advance(&mut self) -> Result<()> {
        let event = next_event(&mut self.session).await?;
        let (awaited, had_failed) = (self.tracker.awaited.clone(), self.tracker.failure.is_some());
        if let Some(event) = event {
            self.handle_event(event);
        }
        if self.session.is_current() {
            if let Some(target) = self.tracker.update(&self.session.store, self.session.now()) {
                self.session.send(Command::Documents(Token::default(), vec![target]));
            }
            let services = self.tracker.services(&self.session.store);
            self.session.watch(services);
        } else {
            self.tracker.on_disconnect(self.session.now());
        }
        if let Some(failure) = self.tracker.failure.as_ref().filter(|_| !had_failed) {
            self.log.print_line(&format!("✗ {failure}"));
        }
        if let Some(text) = self.tracker.awaited.as_ref().filter(|t| Some(*t) != awaited.as_ref()) {
            self.log.print_line(&format!("  waiting for {text}"));
        }
        Ok(())
    }

    fn handle_event(&mut self, event: Event) {
        let now = self.session.now();
        match event {
            Event::Connection(_, ConnectionStatus::Lost { reason, retry_in, .. }) => {
                print_notices(&[format!("{reason}; {}", retry_message(retry_in))]);
            }
            Event::AuditFailed(_, reason) => {
                print_notices(&[format!("not recorded in the audit log: {reason}")]);
            }
            Event::Documents(_, documents) => {
                let document = documents.ok().and_then(|mut documents| documents.pop());
                if let Some(plan) = self.tracker.handle_document(document, &self.session.store, now)
                {
                    self.session.send(Command::Apply(plan));
                }
            }
            Event::Outcome(_, outcome) => {
                if let Some(step) = self.tracker.handle_outcome(&outcome, now)
                    && matches!(*outcome, Outcome::Applied { .. })
                {
                    self.log.print_line(&format!("✓ {}", step.title()));
                }
            }
            _ => {}
        }
    }

    /// Reports the final status.
    fn conclude(&mut self) -> ApplyOutcome {
        let (title, store) = (self.tracker.title(), &self.session.store);
        let messages = match &self.tracker.status {
            MaintenanceStatus::InProgress | MaintenanceStatus::Done => {
                self.log.print_line(&format!("✓ {title}: done"));
                return ApplyOutcome::Converged;
            }
            MaintenanceStatus::Undone(failure) => vec![format!("{title} was undone: {failure}")],
            MaintenanceStatus::Degraded(failure) => match &self.tracker.failure {
                Some(cause) => vec![format!("{title} was undone ({cause}), but {failure}")],
                None => vec![format!("{title} has ended, but {failure}")],
            },
            MaintenanceStatus::Interrupted(failure) => vec![
                format!("{title} is unfinished: {failure}"),
                recovery_hint(self.tracker.operation(), store),
            ],
        };
        for state in self.tracker.service_states(store) {
            self.log.print_line(&format!("  {state}"));
        }
        print_notices(&messages);
        ApplyOutcome::Failed
    }
}

/// Names the commands that finish and undo `operation`.
pub(in crate::commands) fn recovery_hint(operation: &Maintenance, store: &Store) -> String {
    let (finish, undo) = match operation {
        Maintenance::Drain(id) => {
            let node = store.node(id).filter(|node| !store.has_duplicate_hostname(node));
            let name = shell_quote(node.map_or(id.as_str(), |node| &*node.hostname));
            (format!("node drain --graceful {name}"), format!("node activate {name}"))
        }
        Maintenance::Rebalance => ("rebalance".to_owned(), "rebalance --undo".to_owned()),
    };
    format!("Run 'skep {finish}' to finish it, or 'skep {undo}' to undo it.")
}
