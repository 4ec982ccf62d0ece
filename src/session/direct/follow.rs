//! Drives a [`Runner`] for a command, until its result is known or its time is up.

use std::time::Duration;

use skep_action::follow::{ActionTracker, Phase, Stall};
use skep_cluster::{Store, TaskScope};
use tokio::time::Instant;

use super::{DirectSession, poll::Update};
use crate::{
    Event, ServiceNeed,
    lifecycle::{Operation, Output, Progress, Report, Runner, Writes},
};

const POLL_INTERVAL: Duration = Duration::from_millis(400);
/// How long the manager has to provide fresh state once the time is up.
pub(super) const LAST_READ_TIMEOUT: Duration = Duration::from_secs(3);
/// How long a command without a timeout waits for a manager that is away.
const MAX_OUTAGE: Duration = Duration::from_secs(15 * 60);

/// How to wait for the result after the last write.
#[derive(Clone, Copy, Default)]
pub struct WaitOptions {
    /// The time for all services to converge, or `None` for no limit.
    pub timeout: Option<Duration>,
    /// Additional time for each task of the largest service, because a canary rollout pauses after
    /// every task.
    pub per_task: Duration,
    /// Wait only for the outcomes of the writes.
    pub detach: bool,
}

impl WaitOptions {
    /// Returns how long the manager may be away.
    pub fn max_outage(&self) -> Duration {
        self.timeout.unwrap_or(MAX_OUTAGE)
    }

    /// Returns the time that the services of `runner` have after the last write. A drain or a
    /// rebalance times each of its steps itself.
    fn limit(&self, runner: &Runner) -> Option<Duration> {
        if runner.maintenance.is_some() {
            return None;
        }
        let tasks = runner.trackers().map(ActionTracker::total).max().unwrap_or(0);
        let pauses = self.per_task.saturating_mul(tasks.try_into().unwrap_or(u32::MAX));
        Some(self.timeout?.saturating_add(pauses))
    }
}

/// Why the wait for a runner has ended.
#[derive(Debug)]
pub enum Conclusion {
    Converged,
    /// All writes were applied, and the wait for their effect was skipped.
    Detached,
    /// The operation needs another plan.
    Returned(Box<Operation>),
    /// A concurrent change has kept an object from being written.
    Outdated,
    Failed,
    /// State that was read after this time shows that the services have not converged.
    TimedOut(Duration),
    /// The time is up, and there is no fresh state, or a write can still arrive.
    Unknown(Duration),
}

/// Shows the progress of a runner.
pub trait ProgressView {
    fn report(&mut self, report: &Report);

    /// Shows whatever has changed in the trackers.
    fn update(&mut self, runner: &Runner, store: &Store);

    fn connection_lost(&mut self, reason: &str, retry_in: Duration);

    /// Returns true if a failure is worth a short wait, because its reason may still arrive.
    fn awaits_reason(&self) -> bool;
}

/// The state of one call of [`DirectSession::follow`].
struct Wait {
    options: WaitOptions,
    last_write_at: Instant,
    stall: Option<Stall>,
    /// When the state was read that the trackers have seen last.
    judged_at: Option<Instant>,
    was_interrupted: bool,
    is_overdue: bool,
    returned: Option<Box<Operation>>,
}

impl DirectSession {
    /// Sends the writes of `operation`, and adds their trackers to `runner`.
    pub fn start(
        &mut self,
        runner: &mut Runner,
        writes: Writes,
        operation: Operation,
        options: WaitOptions,
    ) {
        let subjects = operation.subjects(&self.store);
        let output = runner.start(writes, operation, options.max_outage(), self.now());
        self.store_specs(&runner.polled_names().unwrap_or_default());
        output.commands.into_iter().for_each(|command| self.send(command));

        self.polling.tasks = subjects;
        self.polling.schedule(POLL_INTERVAL);
    }

    /// Follows `runner` until its result is known. This method is cancel safe.
    pub async fn follow(
        &mut self,
        runner: &mut Runner,
        options: WaitOptions,
        view: &mut impl ProgressView,
    ) -> Conclusion {
        let mut wait = Wait {
            options,
            last_write_at: Instant::now(),
            stall: None,
            judged_at: None,
            was_interrupted: false,
            is_overdue: false,
            returned: None,
        };
        loop {
            let progress = runner.progress(wait.stall);
            if let Some(conclusion) = self.conclude(runner, progress, &mut wait, view) {
                return conclusion;
            }

            let is_polled = !options.detach || progress == Progress::ReadingBack || wait.is_overdue;
            let services = runner.polled_names().map_or(ServiceNeed::All, ServiceNeed::named);
            let output = match self.next_update(is_polled.then_some(services), POLL_INTERVAL).await
            {
                Update::State => self.judge(runner, &mut wait),
                Update::Event(event) => self.pass_on(*event, runner, &mut wait),
                Update::Lost { reason, retry_in } => {
                    view.connection_lost(&reason, retry_in);
                    wait.was_interrupted = true;
                    wait.stall = None;
                    runner.on_connect();
                    runner.advance(None, false, self.now())
                }
                Update::Tick => Output::default(),
            };

            output.commands.into_iter().for_each(|command| self.send(command));
            for report in output.reports {
                view.report(&report);
                if let Report::Returned(operation) = report {
                    wait.returned = Some(operation);
                }
            }
            if !options.detach {
                view.update(runner, &self.store);
            }
        }
    }

    /// Advances `runner` from the state that has just been read, unless that lacks some of the tasks
    /// that the trackers look at.
    fn judge(&mut self, runner: &mut Runner, wait: &mut Wait) -> Output {
        let now = self.now();
        let _earlier = self.store.take_missed_tasks();
        let mut advanced = runner.clone();
        let output = advanced.advance(Some(&self.store), true, now);
        let stall = Stall::extend(wait.stall, &advanced.follows, &self.store, now);
        let polled = TaskScope::of_services(advanced.polled_services(&self.store));
        self.polling.tasks.extend(polled);
        if self.poll_missed_tasks() {
            return Output::default();
        }

        *runner = advanced;
        wait.stall = stall;
        wait.judged_at = self.polling.read_at;
        self.store_specs(&runner.polled_names().unwrap_or_default());
        output
    }

    fn pass_on(&mut self, event: Event, runner: &mut Runner, wait: &mut Wait) -> Output {
        if matches!(event, Event::Outcome(..)) {
            wait.last_write_at = Instant::now();
            wait.is_overdue = false;
            self.polling.schedule(Duration::ZERO);
        }

        // A drain derives its next write from the store, so that must have every task that it reads.
        let _earlier = self.store.take_missed_tasks();
        let before = matches!(event, Event::MaintenanceDocument(_)).then(|| runner.clone());
        let output = runner.handle_event(event, &self.store, self.now());
        match before {
            Some(before) if self.poll_missed_tasks() => {
                *runner = before;
                runner.handle_event(Event::MaintenanceDocument(None), &self.store, self.now())
            }
            _ => output,
        }
    }

    /// Returns the result, or `None` if there is still something to wait for.
    fn conclude(
        &mut self,
        runner: &Runner,
        progress: Progress,
        wait: &mut Wait,
        view: &impl ProgressView,
    ) -> Option<Conclusion> {
        let has_outcomes = progress > Progress::ReadingBack;
        if has_outcomes && let Some(operation) = wait.returned.take() {
            return Some(Conclusion::Returned(operation));
        }
        match progress {
            Progress::Outdated => Some(Conclusion::Outdated),
            Progress::Failed if wait.options.detach || !view.awaits_reason() => {
                Some(Conclusion::Failed)
            }
            Progress::Converging | Progress::Converged if wait.options.detach => {
                Some(if runner.has_failed_write() {
                    Conclusion::Failed
                } else {
                    Conclusion::Detached
                })
            }
            Progress::Converged => Some(Conclusion::Converged),
            _ => self.check_time(runner, progress, wait),
        }
    }

    /// Ends the wait if its time is up. Only state that was read after that can make it a failure.
    fn check_time(
        &mut self,
        runner: &Runner,
        progress: Progress,
        wait: &mut Wait,
    ) -> Option<Conclusion> {
        let away_for =
            self.polling.unanswered_since.map_or(Duration::ZERO, |since| since.elapsed());
        let Some(limit) = wait.options.limit(runner) else {
            let max_outage = wait.options.max_outage();
            return (away_for >= max_outage.max(LAST_READ_TIMEOUT))
                .then_some(Conclusion::Unknown(max_outage));
        };

        let deadline = wait.last_write_at.checked_add(limit)?;
        if Instant::now() < deadline {
            return None;
        }
        if !std::mem::replace(&mut wait.is_overdue, true) {
            self.polling.schedule(Duration::ZERO);
        }
        if deadline.elapsed().min(away_for) >= LAST_READ_TIMEOUT {
            return Some(Conclusion::Unknown(limit));
        }

        if wait.judged_at < Some(deadline) {
            return None;
        }
        match progress {
            // A write has a timeout of its own.
            Progress::Writing => None,
            Progress::ReadingBack => Some(Conclusion::Unknown(limit)),
            // An outage restarts the monitoring of tasks, which is not the fault of their services.
            _ if wait.was_interrupted && is_only_monitoring(runner) => None,
            _ => Some(Conclusion::TimedOut(limit)),
        }
    }
}

/// Returns true if all tasks are up, and some only have to stay up.
fn is_only_monitoring(runner: &Runner) -> bool {
    let is_monitoring = |tracker: &ActionTracker| matches!(tracker.phase, Phase::Verifying(_));
    runner.trackers().any(is_monitoring)
        && runner.trackers().all(|tracker| tracker.phase == Phase::Done || is_monitoring(tracker))
}
