//! Has the session send and follow an approved plan, and reports how that has ended.

use std::time::Duration;

use anyhow::Result;
use skep_action::{
    follow::{ActionTracker, Downtime, Phase, PlanStatus, StopCause},
    plan::{
        Step,
        maintenance::{Failure, Maintenance},
    },
};
use skep_base::text::format_duration_exact;
use skep_cluster::{Store, TaskState};
use skep_session::{
    Event,
    direct::{Conclusion, ProgressView, WaitOptions},
    job::JobOutcome,
    lifecycle::{Operation, Runner},
};

use super::{
    ApplyOutcome, PlanApplier,
    failures::{FailedTask, print_failures},
};
use crate::shared::output::print_notices;

impl PlanApplier<'_> {
    /// Sends the writes of `operation`, and follows them. Returns `None` if it needs another plan.
    pub(super) async fn write(
        &mut self,
        operation: &mut Operation,
    ) -> Result<Option<ApplyOutcome>> {
        let take_writes = |store: &Store| {
            let mut writing = operation.clone();
            writing.take_writes(store).map(|writes| (writes, writing))
        };
        let taken = self.signals.or_exit(self.session.evaluate(take_writes)).await??;
        let Some((writes, writing)) = taken else { return Ok(Some(ApplyOutcome::NoChanges)) };
        *operation = writing;
        if !operation.has_written() && writes.awaited.is_empty() {
            return Ok(Some(ApplyOutcome::NoChanges));
        }

        self.log.start_plan();
        self.session.start(&mut self.runner, writes, operation.clone(), self.wait);
        if self.runner.maintenance.is_some() {
            return self.follow_maintenance().await.map(Some);
        }
        match self.follow().await? {
            Conclusion::Returned(returned) => {
                *operation = *returned;
                Ok(None)
            }
            conclusion => Ok(Some(self.report(&conclusion))),
        }
    }

    /// Waits until the object of `step`, which needs no write, has converged.
    pub async fn await_unwritten(&mut self, step: &Step) -> Result<ApplyOutcome> {
        self.runner.follow_unwritten(step, step.change.verb(), self.session.now());
        let conclusion = self.follow().await?;
        Ok(self.report(&conclusion))
    }

    async fn follow(&mut self) -> Result<Conclusion> {
        let followed = self.session.follow(&mut self.runner, self.wait, &mut self.log);
        let signal = match self.signals.or_exit(followed).await {
            Ok(conclusion) => return Ok(conclusion),
            Err(signal) => signal,
        };

        self.stop_writing().await;
        self.report_steps();
        let notice = if self.plan_tracker().is_some_and(|plan| plan.removed_stack().is_some()) {
            "the stack was removed, but some tasks may still be stopping"
        } else {
            "interrupted. Swarm continues any rollout that has started, but skep won't check it or \
             roll it back"
        };
        print_notices(&[notice.into()]);
        Err(signal.into())
    }

    /// Prevents further writes, and waits for those in flight and for the history.
    pub(super) async fn stop_writing(&mut self) {
        for event in self.session.stop_writing().await {
            if let Event::SaveFailed(message) = event {
                tracing::error!(message, "cannot store the history");
                continue;
            }
            let output = self.runner.handle_event(event, self.session.store(), self.session.now());
            output.reports.iter().for_each(|report| self.log.report(report));
        }
    }

    /// Prints why the wait has ended, and returns the outcome.
    fn report(&mut self, conclusion: &Conclusion) -> ApplyOutcome {
        match conclusion {
            Conclusion::Converged => {
                print_notices(
                    self.plan_tracker().and_then(|plan| plan.removal.note.clone()).as_slice(),
                );
                self.has_converged = true;
                return ApplyOutcome::Converged;
            }
            Conclusion::Detached => return ApplyOutcome::Detached,
            Conclusion::Outdated | Conclusion::Returned(_) => {
                self.report_steps();
                print_notices(&["the plan is outdated. Run the command again.".into()]);
                return ApplyOutcome::Outdated;
            }
            Conclusion::Unknown(waited) => {
                self.report_steps();
                print_notices(&[describe_unknown(*waited)]);
                return ApplyOutcome::Unknown;
            }
            Conclusion::Failed => print_notices(describe_failure(&self.runner).as_slice()),
            Conclusion::TimedOut(waited) => {
                print_notices(&[describe_timeout(&self.runner, *waited)])
            }
        }

        let has_unsent_steps = self.plan_tracker().is_some_and(|plan| !plan.all_steps_finished());
        if has_unsent_steps || self.runner.has_failed_write() {
            self.report_steps();
        }
        self.failed_tasks = failed_tasks(&self.runner, self.session.store());
        ApplyOutcome::Failed
    }

    /// Follows a drain or a rebalance. The first Ctrl-C undoes it, and the second exits at once.
    async fn follow_maintenance(&mut self) -> Result<ApplyOutcome> {
        let wait = WaitOptions { detach: false, ..self.wait };
        let mut interruption = None;
        loop {
            let followed = self.session.follow(&mut self.runner, wait, &mut self.log);
            let Err(signal) = self.signals.or_exit(followed).await else { break };
            interruption = Some(signal);

            let Some(tracker) = &mut self.runner.maintenance else { break };
            tracker.fail(Failure::Canceled, self.session.now());
            if tracker.is_finished() {
                break;
            }
            print_notices(&["undoing. Press Ctrl-C again to exit at once.".into()]);
        }

        let outcome = self.report_maintenance();
        interruption.map_or(Ok(outcome), |signal| Err(signal.into()))
    }

    fn report_maintenance(&mut self) -> ApplyOutcome {
        let Some(tracker) = &self.runner.maintenance else { return ApplyOutcome::NoChanges };
        let store = self.session.store();
        let title = tracker.title();
        let recovery_hint = || tracker.operation().recovery_hint(store);
        let Some(outcome) = JobOutcome::of_maintenance(tracker) else {
            let unknown = describe_unknown(self.wait.max_outage());
            print_notices(&[format!("{title}: {unknown}"), recovery_hint()]);
            return ApplyOutcome::Unknown;
        };
        let downtime = Downtime::summarize(tracker.downtimes());
        if matches!(outcome, JobOutcome::Done(_)) {
            let downtime = downtime.map(|text| format!("; {text}")).unwrap_or_default();
            self.log.print_line(&format!("✓ {title}: done{downtime}"));
            return ApplyOutcome::Converged;
        }

        for state in tracker.service_states(store) {
            self.log.print_line(&format!("  {state}"));
        }
        downtime.iter().for_each(|text| self.log.print_line(&format!("  {text}")));
        print_notices(&[format!("{title} {outcome}")]);
        if matches!(outcome, JobOutcome::Unknown(_)) {
            print_notices(&[recovery_hint()]);
        }
        ApplyOutcome::Failed
    }

    /// Prints the health check output and the last log lines of the tasks that made the last
    /// rollout fail.
    pub async fn print_failed_logs(&self) {
        print_failures(self.session.logs(), &self.failed_tasks).await;
    }
}

/// Returns the trackers of the objects that have their new spec, but have not converged.
fn unconverged(runner: &Runner) -> impl Iterator<Item = &ActionTracker> {
    runner.trackers().filter(|tracker| tracker.was_applied() && tracker.phase != Phase::Done)
}

fn describe_unknown(waited: Duration) -> String {
    format!(
        "the result is unknown after {}, so nothing more is written. Check the state before you retry.",
        format_duration_exact(waited)
    )
}

/// Describes a failure other than that of a write, which has been printed already.
fn describe_failure(runner: &Runner) -> Option<String> {
    if let Some(PlanStatus::Stopped(stop)) = runner.stacks.first().map(|s| s.follow.status()) {
        return (stop.cause == StopCause::NotConverged)
            .then(|| format!("{}: {}", stop.title, stop.reason));
    }
    if let Some(node) = runner.follows.iter().find(|f| f.target.node().is_some() && f.was_applied())
    {
        return node.phase.failure().or(node.shortfall()).map(str::to_owned);
    }

    let failed = Vec::from_iter(unconverged(runner).map(describe_unconverged));
    if failed.is_empty() {
        return None;
    }
    let total = runner.trackers().filter(|tracker| tracker.was_applied()).count();
    Some(format!("{} of {total} services did not converge: {}", failed.len(), failed.join(", ")))
}

fn describe_timeout(runner: &Runner, waited: Duration) -> String {
    let waited = format_duration_exact(waited);
    if let Some(node) = runner.follows.iter().find(|follow| follow.target.node().is_some()) {
        return match node.unready() {
            Some(state) => format!("{} is active, but it is {state} after {waited}", node.name),
            None => format!("timed out after {waited} waiting for {}", node.step().title()),
        };
    }

    let mut names = Vec::from_iter(unconverged(runner).map(describe_unconverged));
    for plan in runner.stacks.iter().map(|stack| &stack.follow) {
        names.extend(plan.awaited_names().map(str::to_owned));
        let dependencies = plan.pending_dependencies().iter().map(|needed| needed.service.clone());
        names.extend(dependencies.filter(|name| unconverged(runner).all(|t| t.name != *name)));
    }
    format!("timed out after {waited} waiting for {}", names.join(", "))
}

/// Returns the name of an unconverged service, with the error of its failing task if there is one.
fn describe_unconverged(service: &ActionTracker) -> String {
    match service.failing() {
        Some((_, reason)) => format!("{} ({reason})", service.name),
        None => service.name.clone(),
    }
}

fn failed_tasks(runner: &Runner, store: &Store) -> Vec<FailedTask> {
    let latest = |service: &ActionTracker| {
        // If the wait timed out during the start period, no task has failed yet.
        let tasks = service.services().flat_map(|id| store.tasks_of(id));
        let starting = tasks.filter(|task| task.state == TaskState::Starting);
        let failed = service.failing().and_then(|(id, _)| store.task(id));
        let task = failed.or_else(|| starting.min_by_key(|task| task.created))?;
        Some(FailedTask::new(&service.name, task, store))
    };
    unconverged(runner)
        .filter(|tracker| tracker.target.node().is_none())
        .filter_map(latest)
        .collect()
}

/// Mentions the unfinished operations other than `current`.
pub(crate) fn report_unfinished(current: &Maintenance, store: &Store) {
    for other in Maintenance::unfinished(store).iter().filter(|other| *other != current) {
        let hint = other.recovery_hint(store);
        print_notices(&[format!("Unfinished: {}. {hint}", other.title(store))]);
    }
}
