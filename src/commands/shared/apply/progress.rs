//! Prints the progress of a plan with one line per change, which suits both terminals and CI logs.

use std::{
    collections::{HashMap, VecDeque},
    time::{Duration, Instant},
};

use skep_action::{
    follow::{
        ActionTracker, MaintenanceTracker, Phase, PlanStatus, Removal, Rollout, StopCause,
        step_title,
    },
    plan::{Dependency, NodeChange, Outcome},
};
use skep_base::text::{clean, format_elapsed, pluralize};
use skep_cluster::Store;
use skep_session::{
    direct::ProgressView,
    lifecycle::{Report, Runner},
};

use crate::shared::{
    disclosure::hide_from_output,
    output::{print, print_error, print_notices},
};

/// How long to wait for the reason of a failure before printing the failure without one.
const REASON_TIMEOUT: Duration = Duration::from_secs(3);
/// The number of recent lines per service that are not printed again.
const MAX_RECENT_LINES: usize = 8;

/// The output of one operation, which may span several plans.
#[derive(Default)]
pub(super) struct ProgressLog {
    /// Print only the result of each service.
    is_quiet: bool,
    /// Print to standard error, because standard output is for JSON.
    pub uses_stderr: bool,
    /// The titles of the applied steps of all plans.
    applied: Vec<String>,
    /// The titles of the failed steps of the latest plan.
    failed: Vec<String>,
    /// The titles of the steps whose outcome is unknown.
    unknown: Vec<String>,
    /// The titles of those that were reported as still on their way.
    late: Vec<String>,
    /// What a node or a drain was last reported to wait for.
    awaited: Option<String>,
    has_printed_maintenance_failure: bool,
    /// The last error of the audit log. A persistent one, such as a full disk, is printed once.
    audit_error: Option<String>,
    services: HashMap<String, ServiceLog>,
    /// The dependencies that have been reported as pending.
    dependencies: Vec<Dependency>,
    /// The number of stopping tasks that was printed last.
    stopping: usize,
    /// True once a failure to print has been reported.
    has_print_failed: bool,
}

impl ProgressView for ProgressLog {
    fn report(&mut self, report: &Report) {
        match report {
            Report::Written { step, outcome, failure, .. } => {
                self.print_write(step_title(step), outcome, failure.as_deref());
            }
            Report::Resolved(resolved) => {
                let title = step_title(&resolved.step);
                self.unknown.retain(|unknown| *unknown != title);
                let outcome = resolved.outcome();
                let failure = match &outcome {
                    Outcome::Rejected(reason) | Outcome::Outdated(reason) => Some(reason.as_str()),
                    _ => None,
                };
                self.print_write(title, &outcome, failure);
            }
            Report::AuditFailed(message) if self.audit_error.as_ref() != Some(message) => {
                print_notices(std::slice::from_ref(self.audit_error.insert(message.clone())));
            }
            Report::AuditFailed(_) | Report::Returned(_) => {}
        }
    }

    fn update(&mut self, runner: &Runner, store: &Store) {
        hide_from_output(store.hidden_values());
        for title in runner.late_writes().map(step_title) {
            if !self.late.contains(&title) {
                self.print_line(&format!(
                    "  {title}: not applied yet, waiting a minute in case it arrives"
                ));
                self.late.push(title);
            }
        }
        for follow in runner.follows.iter().filter(|follow| follow.was_applied()) {
            if follow.target.node().is_some() {
                self.print_node(follow);
            } else if follow.target.service().is_some() && !follow.step().change.is_removal() {
                self.print_services(std::slice::from_ref(follow), &[]);
            }
        }
        for plan in runner.stacks.iter().map(|stack| &stack.follow) {
            self.print_dependencies(plan.pending_dependencies());
            self.print_services(&plan.services, plan.pending_dependencies());
            self.print_removal(&plan.removal);
        }
        if let Some(tracker) = &runner.maintenance {
            self.print_maintenance(tracker);
        }
    }

    fn connection_lost(&mut self, reason: &str, retry_in: Duration) {
        print_connection_lost(reason, retry_in);
    }

    fn awaits_reason(&self) -> bool {
        self.services.values().any(|service| service.is_holding_back)
    }
}

impl ProgressLog {
    pub fn new(is_quiet: bool) -> Self {
        Self { is_quiet, ..Self::default() }
    }

    pub fn for_next_operation(&self) -> Self {
        Self { uses_stderr: self.uses_stderr, ..Self::new(self.is_quiet) }
    }

    /// Prints a line that is no result.
    pub fn print_progress(&mut self, line: &str) {
        if !self.is_quiet {
            self.print_line(line);
        }
    }

    /// Forgets the failures of the earlier plans, which the next one replaces.
    pub fn start_plan(&mut self) {
        self.failed.clear();
    }

    /// Returns true if a write has been applied, or may have been.
    pub fn has_writes(&self) -> bool {
        !self.applied.is_empty() || !self.unknown.is_empty()
    }

    fn print_write(&mut self, title: String, outcome: &Outcome, failure: Option<&str>) {
        match (outcome, failure) {
            (Outcome::Applied { warnings, .. }, _) => {
                self.print_line(&format!("✓ {title}"));
                print_notices(warnings);
                self.applied.push(title);
            }
            (Outcome::Unknown(reason), _) => {
                self.print_line(&format!("? {title}: result unknown: {reason}"));
                self.unknown.push(title);
            }
            (_, Some(reason)) => {
                self.print_line(&format!("✗ {title}: {reason}"));
                self.failed.push(title);
            }
            (_, None) => {}
        }
    }

    fn print_node(&mut self, node: &ActionTracker) {
        let name = &node.name;
        if node.phase != Phase::Done {
            self.print_awaited(node.unready().map(|state| format!("{name}, which is {state}")));
        } else if node.shortfall().is_none() {
            let is_drain = node.step().change.node().is_some_and(NodeChange::evicts_all_tasks);
            let result = if is_drain { "all tasks have left" } else { "ready" };
            let downtime = node.downtime_summary();
            let parts = [Some(result), downtime.as_deref(), node.note()].into_iter().flatten();
            self.print_line(&format!("✓ {name}: {}", Vec::from_iter(parts).join("; ")));
        }
    }

    fn print_maintenance(&mut self, tracker: &MaintenanceTracker) {
        if let Some(failure) = &tracker.failure
            && !std::mem::replace(&mut self.has_printed_maintenance_failure, true)
        {
            self.print_line(&format!("✗ {failure}"));
        }
        self.print_awaited(tracker.awaited.as_ref().map(ToString::to_string));
    }

    fn print_awaited(&mut self, awaited: Option<String>) {
        if let Some(text) = &awaited
            && awaited != self.awaited
        {
            self.print_line(&format!("  waiting for {text}"));
        }
        self.awaited = awaited;
    }

    /// Prints a line for each service whose progress has changed. A service that is among the
    /// `pending` dependencies, such as a running migration, is not reported as converged yet.
    fn print_services(&mut self, services: &[ActionTracker], pending: &[Dependency]) {
        let now = Instant::now();
        for service in services {
            if service.phase == Phase::Done && pending.iter().any(|d| d.service == service.name) {
                continue;
            }
            let line =
                self.services.entry(service.name.clone()).or_default().next_line(service, now);
            if let Some(line) = line.filter(|_| !self.is_quiet || service.is_finished()) {
                self.print_line(&line);
            }
        }
    }

    /// Prints each dependency when the wait for it starts.
    fn print_dependencies(&mut self, pending: &[Dependency]) {
        for dependency in pending {
            if !self.is_quiet && !self.dependencies.contains(dependency) {
                self.dependencies.push(dependency.clone());
                self.print_line(&format!("  waiting until {dependency}"));
            }
        }
    }

    /// Prints how many tasks of a removed stack are still stopping, whenever that changes.
    fn print_removal(&mut self, removal: &Removal) {
        let has_changed =
            std::mem::replace(&mut self.stopping, removal.stopping) != removal.stopping;
        if has_changed && removal.stopping > 0 {
            let tasks = pluralize(removal.stopping, "task is stopping", "tasks are stopping");
            self.print_line(&format!("  {tasks}"));
        }
    }

    /// Prints which steps were applied and which were not.
    pub fn print_summary(&self, runner: &Runner) {
        let mut failed = self.failed.clone();
        let mut unknown = self.unknown.clone();
        let mut skipped = Vec::new();
        let sending = runner.follows.iter().filter(|follow| follow.phase == Phase::Sending);
        unknown.extend(sending.map(|follow| step_title(follow.step())));

        for plan in runner.stacks.iter().map(|stack| &stack.follow) {
            let mut remaining = plan.remaining_titles();
            if let PlanStatus::Stopped(stop) = plan.status() {
                failed.extend((stop.cause == StopCause::NotConverged).then(|| stop.title.clone()));
                skipped.extend(remaining);
            } else {
                let in_flight = remaining.len().saturating_sub(plan.unsent_titles().len());
                skipped.extend(remaining.split_off(in_flight));
                unknown.extend(remaining);
            }
        }

        for (label, titles) in [
            ("applied", &self.applied),
            ("failed", &failed),
            ("not applied", &skipped),
            ("result unknown (check before you retry)", &unknown),
        ] {
            if !titles.is_empty() {
                print_notices(&[format!("{label}: {}", titles.join(", "))]);
            }
        }
    }

    /// Prints a line. The operation continues if printing fails, for example on a full disk.
    pub fn print_line(&mut self, line: &str) {
        if self.uses_stderr {
            print_notices(&[line.trim_start().to_owned()]);
        } else if let Err(error) = print(format!("{}\n", clean(line)))
            && !std::mem::replace(&mut self.has_print_failed, true)
        {
            print_error(&error);
        }
    }
}

/// The output so far for one service.
#[derive(Default)]
struct ServiceLog {
    /// Remembered to suppress the repeats that occur when tasks fail in turn.
    recent_lines: VecDeque<String>,
    finished_at: Option<Instant>,
    is_holding_back: bool,
}

impl ServiceLog {
    /// Returns the next line to print, if there is anything new. A failure is held back briefly,
    /// because its reason may only arrive with a later task list.
    fn next_line(&mut self, service: &ActionTracker, now: Instant) -> Option<String> {
        if service.is_finished() {
            self.finished_at.get_or_insert(now);
        } else if self.finished_at.take().is_some() {
            // Tracking has resumed, so the next result is printed even if it is the same.
            self.recent_lines.clear();
        }
        self.is_holding_back = service.phase.failure().is_some()
            && service.failing().is_none()
            && self.finished_at.is_some_and(|at| now.duration_since(at) < REASON_TIMEOUT);
        let awaits_task_list = service.total() == 0 && service.phase == Phase::Converging;
        // A failure is printed once, and a second time if a task's error arrives later.
        let key = match service.phase.failure() {
            Some(reason) => format!("{reason} {}", service.failing().is_some()),
            None => progress_line(service),
        };
        if awaits_task_list || self.is_holding_back || self.recent_lines.contains(&key) {
            return None;
        }
        self.recent_lines.truncate(MAX_RECENT_LINES - 1);
        self.recent_lines.push_front(key);
        Some(progress_line(service))
    }
}

fn progress_line(service: &ActionTracker) -> String {
    let name = &service.name;
    let tasks = format!("{}/{} tasks", service.done(), service.total());
    let status = match &service.phase {
        Phase::Sending | Phase::Unknown { .. } => format!("  {name}: waiting"),
        Phase::Converging if service.rollout().is_some_and(Rollout::is_rolling_back) => {
            format!("  {name}: rolling back, {tasks} up to date")
        }
        Phase::Converging => format!("  {name}: {tasks} up to date"),
        Phase::Verifying(_) => format!("  {name}: {tasks} up to date, verifying"),
        Phase::Done => match service.step().change.profile().done_label {
            Some(label) => format!("✓ {name}: {label}"),
            None => format!("✓ {name}: converged, {tasks}"),
        },
        Phase::Failed(reason) | Phase::Conflicting(reason) | Phase::Superseded(reason) => {
            format!("✗ {name}: {reason}")
        }
    };
    let detail = match service.phase {
        Phase::Done => service.note(),
        _ => service.failing().map(|(_, error)| error.as_str()),
    };
    let stuck = service.stuck().filter(|_| !service.is_finished());
    let downtime = service.downtime_summary();
    let parts = [Some(status.as_str()), detail, stuck, downtime.as_deref()];
    Vec::from_iter(parts.into_iter().flatten()).join("; ")
}

pub(super) fn print_connection_lost(reason: &str, retry_in: Duration) {
    print_notices(&[format!("{reason}; {}", retry_message(retry_in))]);
}

/// Describes when the next connection attempt starts.
fn retry_message(delay: Duration) -> String {
    match delay {
        Duration::ZERO => "retrying now".to_owned(),
        delay => format!("retrying in {}", format_elapsed(delay)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;
    use skep_action::plan::{Change, Step, Target};
    use skep_cluster::Timestamp;

    use super::*;

    fn failed_service() -> ActionTracker {
        let step = Step {
            stops_first: false,
            target: Target::Service("id-of-web".into()),
            name: "web".into(),
            confirm_name: String::new(),
            version: 1,
            change: Change::Force,
            before: Value::Null,
            after: Value::Null,
            diff: Vec::new(),
            task_summary: String::new(),
            command: String::new(),
            evictions: Vec::new(),
            is_migration: false,
            needed_by: Vec::new(),
            private_values: Default::default(),
        };
        let mut service = ActionTracker::new(&step, Timestamp::from_nanos(0));
        service.phase = Phase::Failed("update paused".into());
        service
    }

    #[test]
    fn failure_is_printed_once_with_its_reason() {
        let mut service = failed_service();
        let mut log = ServiceLog::default();
        let now = Instant::now();
        assert_eq!((log.next_line(&service, now), log.is_holding_back), (None, true));
        service.set_failing("task".into(), "web.1 failed: exit 1".into());
        let line = log.next_line(&service, now);
        assert_eq!(line.as_deref(), Some("✗ web: update paused; web.1 failed: exit 1"));
        assert_eq!((log.next_line(&service, now), log.is_holding_back), (None, false));
    }

    #[test]
    fn failure_without_a_reason_is_printed_after_the_timeout() {
        let service = failed_service();
        let mut log = ServiceLog::default();
        let now = Instant::now();
        assert_eq!(log.next_line(&service, now), None);
        let line = log.next_line(&service, now + REASON_TIMEOUT);
        assert_eq!((line.as_deref(), log.is_holding_back), (Some("✗ web: update paused"), false));
    }

    #[test]
    fn retry_message_covers_immediate_and_delayed_retries() {
        let messages = [0, 2].map(|s| retry_message(Duration::from_secs(s)));
        assert_eq!(messages, ["retrying now", "retrying in 2.0s"]);
    }
}
