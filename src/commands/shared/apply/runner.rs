//! Sends approved plans through a session and feeds the session's events to a [`PlanTracker`].

use std::time::{Duration, Instant};

use anyhow::Result;
use skep_action::{
    follow::{ActionTracker, PlanStatus, PlanTracker, StopCause},
    plan::Dependency,
};
use skep_base::text::format_duration_exact;
use skep_cluster::{Store, TaskState};
use skep_session::{
    Event, SessionConfig, SessionEvent,
    lifecycle::{Operation, Writes},
    terminal::ExitSignals,
};

use super::{
    failures::FailedTask,
    progress::{ProgressLog, describe_unconverged},
    session::Session,
};
use crate::shared::{error::FAILED, output::print_notices, read_swarms::now};

/// How long a rollback after a failure has to converge, regardless of `--timeout`.
const ROLLBACK_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// How long to wait for the session's remaining events before exiting.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of applying a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApplyOutcome {
    /// There was nothing to write.
    NoChanges,
    /// All writes succeeded and all services converged.
    Converged,
    /// All writes succeeded, and `--detach` skips the wait.
    Detached,
    /// A concurrent change invalidated the plan. The remaining steps were not sent.
    Outdated,
    /// A write failed, or a service did not converge or failed its verification.
    Failed,
    /// All services converged, but `--verify` could not tell whether they work.
    Unverified,
}

impl ApplyOutcome {
    pub fn code(self) -> u8 {
        match self {
            Self::NoChanges | Self::Converged | Self::Detached => 0,
            Self::Outdated | Self::Failed | Self::Unverified => FAILED,
        }
    }
}

/// How to wait for services after the last write.
#[derive(Clone, Copy, Default)]
pub(crate) struct WaitOptions {
    /// Time for all services to converge.
    pub timeout: Duration,
    /// Additional time for each task of the largest service, because a canary rollout pauses after
    /// every task.
    pub per_task: Duration,
    /// Don't wait at all.
    pub detach: bool,
    /// Print only the result of each service.
    pub quiet: bool,
}

impl WaitOptions {
    /// Returns the options for rolling back a change that was applied with these options.
    pub fn for_rollback(self) -> Self {
        Self { timeout: ROLLBACK_TIMEOUT, quiet: self.quiet, ..Self::default() }
    }
}

/// Runs the plans of one operation. There are several if conflicts force replanning.
pub(crate) struct Runner {
    pub options: WaitOptions,
    /// Tracks the latest plan, along with the writes and services of the earlier ones.
    pub tracker: PlanTracker,
    /// The state of the cluster when the latest plan had converged.
    pub(super) converged_store: Option<Store>,
    /// After a failure, the latest failed or starting task of each unconverged service,
    /// with the service's name.
    pub(super) failed_tasks: Vec<FailedTask>,
    log: ProgressLog,
}

impl Runner {
    pub fn new(options: WaitOptions) -> Self {
        let tracker = PlanTracker::new(String::new(), Vec::new(), now());
        Self {
            options,
            tracker,
            converged_store: None,
            failed_tasks: Vec::new(),
            log: ProgressLog::new(options.quiet),
        }
    }

    /// Sends `writes`, and follows them until the result is known. `operation` receives their
    /// outcomes, after which it may have another plan.
    pub async fn run(
        &mut self,
        config: SessionConfig,
        writes: Writes,
        operation: &mut Operation,
        signals: &mut ExitSignals,
    ) -> Result<ApplyOutcome> {
        let mut session = signals.or_exit(Session::connect(config)).await.inspect_err(|_| {
            self.report_steps();
            print_notices(&["interrupted while connecting, so this plan was not sent".into()]);
        })??;
        let (tracker, commands) = writes.track(Some(&self.tracker), session.now());
        self.tracker = tracker;
        self.tracker.on_disconnect();
        commands.into_iter().for_each(|command| session.send(command));
        let outcome = match signals.or_exit(self.follow(&mut session, operation)).await {
            Ok(outcome) => outcome?,
            Err(signal) => {
                self.shut_down(session, true).await;
                self.report_steps();
                let notice = if self.tracker.removed_stack().is_some() {
                    "the stack was removed, but some tasks may still be stopping"
                } else {
                    "interrupted. Swarm continues any rollout that has started, but skep won't \
                     check it or roll it back"
                };
                print_notices(&[notice.into()]);
                return Err(signal.into());
            }
        };
        if let PlanStatus::Stopped(stop) = self.tracker.status() {
            operation.record_stop(stop, &self.tracker);
        }
        match outcome {
            ApplyOutcome::Failed => self.failed_tasks = self.find_failed_tasks(&session.store),
            ApplyOutcome::Converged => self.converged_store = Some(session.store),
            ApplyOutcome::Detached => self.shut_down(session, false).await,
            ApplyOutcome::NoChanges | ApplyOutcome::Outdated | ApplyOutcome::Unverified => {}
        }
        Ok(outcome)
    }

    fn find_failed_tasks(&self, store: &Store) -> Vec<FailedTask> {
        let latest = |service: &ActionTracker| {
            // If the wait timed out during the start period, no task has failed yet.
            let tasks = service.services().flat_map(|id| store.tasks_of(id));
            let starting = tasks.filter(|task| task.state == TaskState::Starting);
            let failed = service.failing().and_then(|(id, _)| store.task(id));
            let task = failed.or_else(|| starting.min_by_key(|task| task.created))?;
            Some(FailedTask::new(&service.name, task, store))
        };
        self.tracker.unconverged().filter_map(latest).collect()
    }

    /// Prints which steps were applied and which were not, after an operation stops early.
    pub fn report_steps(&self) {
        self.log.print_summary(&self.tracker);
    }

    async fn follow(
        &mut self,
        session: &mut Session,
        operation: &mut Operation,
    ) -> Result<ApplyOutcome> {
        let mut writes_finished_at = None;
        loop {
            if let Some(event) = session.next_event(&self.tracker).await? {
                if let Event::Outcome(target, outcome) = &event {
                    operation.record_outcome(target, outcome);
                }
                self.handle_event(event);
            }
            if !self.options.detach {
                session.advance(&mut self.tracker);
                let dependencies = self.tracker.pending_dependencies();
                self.log.print_dependencies(dependencies);
                self.log.print_services(&self.tracker.services, dependencies);
                self.log.print_removal(&self.tracker.removal);
            }
            if self.tracker.is_writing() {
                writes_finished_at = None;
            } else {
                let waited = writes_finished_at.get_or_insert_with(Instant::now).elapsed();
                if let Some(outcome) = self.conclude(waited) {
                    return Ok(outcome);
                }
            }
        }
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Outcome(target, outcome) => {
                let event = self.tracker.record_outcome(&target, *outcome);
                event.into_iter().for_each(|event| self.log.print_event(event));
            }
            Event::StackRemains(_, remains) => self.tracker.record_remains(remains),
            _ => {}
        }
    }

    /// Reports and returns the result, or returns `None` if there is still something to wait for.
    /// `waited` is the time since the last write.
    fn conclude(&self, waited: Duration) -> Option<ApplyOutcome> {
        let tracker = &self.tracker;
        let tasks = tracker.services.iter().map(|service| service.total()).max().unwrap_or(0);
        let pauses = self.options.per_task.saturating_mul(tasks.try_into().unwrap_or(u32::MAX));
        let timeout = self.options.timeout.saturating_add(pauses);
        let message = match tracker.status() {
            PlanStatus::Stopped(stop) if stop.cause == StopCause::Outdated => {
                return Some(ApplyOutcome::Outdated);
            }
            PlanStatus::Stopped(stop)
                if stop.cause == StopCause::NotConverged
                    && self.log.is_holding_back()
                    && waited < timeout =>
            {
                return None;
            }
            PlanStatus::Stopped(stop) => {
                if stop.cause == StopCause::NotConverged {
                    print_notices(&[format!("{}: {}", stop.title, stop.reason)]);
                }
                self.report_steps();
                return Some(ApplyOutcome::Failed);
            }
            _ if self.options.detach => return Some(ApplyOutcome::Detached),
            PlanStatus::Converged => {
                print_notices(tracker.removal.note.as_slice());
                return Some(ApplyOutcome::Converged);
            }
            PlanStatus::Failed if !self.log.is_holding_back() => {
                let failed: Vec<String> = tracker.unconverged().map(describe_unconverged).collect();
                let count = failed.len();
                let total = tracker.services.len();
                format!("{count} of {total} services did not converge: {}", failed.join(", "))
            }
            _ if waited >= timeout => {
                let mut names: Vec<String> =
                    tracker.unconverged().map(describe_unconverged).collect();
                names.extend(tracker.awaited_names().map(str::to_owned));
                for Dependency { service, .. } in tracker.pending_dependencies() {
                    if tracker.unconverged().all(|tracked| tracked.name != *service) {
                        names.push(service.clone());
                    }
                }
                let timeout = format_duration_exact(timeout);
                format!("timed out after {timeout} waiting for {}", names.join(", "))
            }
            _ => return None,
        };
        print_notices(&[message]);
        if !tracker.all_steps_finished() {
            self.report_steps();
        }
        Some(ApplyOutcome::Failed)
    }

    /// Stops the session, which prevents further writes. After an interruption, waits for the steps
    /// that were already sent. Otherwise waits for the session to record the deploy in the history.
    async fn shut_down(&mut self, session: Session, is_interrupted: bool) {
        let mut events = session.stop();
        let deadline = tokio::time::Instant::now() + SHUTDOWN_TIMEOUT;
        while (!is_interrupted || self.tracker.is_writing())
            && let Ok(Some(event)) = tokio::time::timeout_at(deadline, events.recv()).await
        {
            if let SessionEvent::Cluster(_, event) = event {
                self.handle_event(event);
            }
        }
    }
}
