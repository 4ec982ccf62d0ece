//! Tracks a deploy and prints one line per change, which suits both terminals and CI logs.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};

use super::tracked_service::{Stall, TrackedService, describe_unconverged, retry_message};
use crate::{
    action::{
        follow::{ActionTracker, Phase, is_changed_secret, is_intact},
        plan::{StackObject, Step, Target, WrittenObjects},
    },
    cluster::{ServiceId, Store, Timestamp},
    commands::{
        error::FAILED,
        output::{print, print_error, print_notices},
        read_swarms::now,
    },
    session::{ConnectionStatus, Event, Outcome, SessionEvent},
    text::{clean, format_duration_exact},
};
use serde_json::Value;

/// The interval between checks of the tracked services.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long to wait for a connection to a manager.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// The result of applying a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeployOutcome {
    /// There was nothing to write.
    NoChanges,
    /// All writes succeeded and all services converged.
    Converged,
    /// All writes succeeded, and `--detach` skips the wait.
    Detached,
    /// A concurrent change invalidated the plan. The remaining steps were not sent.
    Outdated,
    /// A write failed, or a service did not converge.
    Failed,
    /// A signal interrupted the deploy. Holds the exit code.
    Interrupted(u8),
}

impl DeployOutcome {
    pub fn code(self) -> u8 {
        match self {
            Self::NoChanges | Self::Converged | Self::Detached => 0,
            Self::Outdated | Self::Failed => FAILED,
            Self::Interrupted(code) => code,
        }
    }
}

/// How to wait for services after the last write.
#[derive(Clone, Copy, Default)]
pub(super) struct WaitOptions {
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

/// The state of a deploy in progress. A deploy spans several plans if conflicts force replanning.
pub(super) struct Progress {
    steps: Vec<Step>,
    /// The number of steps of the current plan that have an outcome.
    finished_steps: usize,
    /// The titles of the successful steps of all plans.
    applied: Vec<String>,
    /// The objects written by all plans.
    written_objects: WrittenObjects,
    /// The service steps applied by all plans, each with the version that it produced.
    services: Vec<Step>,
    failed: Vec<String>,
    not_sent: Vec<String>,
    /// The titles of the steps whose result is unknown.
    unknown: Vec<String>,
    /// True if a concurrent change invalidated the plan.
    is_outdated: bool,
    /// When the first step was sent, by the manager's clock.
    sent_at: Option<Timestamp>,
    store: Store,
    /// Applied service steps whose new version has not appeared in the store yet.
    awaited: Vec<Step>,
    tracked: Vec<TrackedService>,
    is_watch_list_current: bool,
    /// True while the connection is lost.
    is_disconnected: bool,
    /// Set while every unfinished service is failing.
    stall: Option<Stall>,
    skew: Option<i64>,
    started_at: Instant,
    writes_finished_at: Option<Instant>,
    wait_options: WaitOptions,
    /// The last audit error, so that a persistent one (such as a full disk) is reported only once.
    last_audit_error: String,
    /// True once a failure to print has been reported.
    has_print_failed: bool,
}

impl Progress {
    pub fn new(waiting: WaitOptions) -> Self {
        Self {
            steps: Vec::new(),
            finished_steps: 0,
            applied: Vec::new(),
            written_objects: WrittenObjects::default(),
            services: Vec::new(),
            failed: Vec::new(),
            not_sent: Vec::new(),
            unknown: Vec::new(),
            is_outdated: false,
            sent_at: None,
            store: Store::default(),
            awaited: Vec::new(),
            tracked: Vec::new(),
            is_watch_list_current: true,
            is_disconnected: false,
            stall: None,
            skew: None,
            started_at: Instant::now(),
            writes_finished_at: None,
            wait_options: waiting,
            last_audit_error: String::new(),
            has_print_failed: false,
        }
    }

    /// Starts tracking a new plan. Services written by earlier plans are tracked again, and so are
    /// the `unconverged` services, which this plan does not write.
    pub fn start_plan(&mut self, steps: Vec<Step>, unconverged: Vec<Step>) {
        let old = std::mem::replace(self, Self::new(self.wait_options));
        self.writes_finished_at = steps.is_empty().then(Instant::now);
        self.steps = steps;
        self.applied = old.applied;
        self.written_objects = old.written_objects;
        self.awaited.clone_from(&old.services);
        let is_new = |step: &Step| old.services.iter().all(|applied| applied.name != step.name);
        self.awaited.extend(unconverged.into_iter().filter(is_new));
        self.services = old.services;
        (self.last_audit_error, self.has_print_failed) =
            (old.last_audit_error, old.has_print_failed);
    }

    pub fn wait_options(&self) -> WaitOptions {
        self.wait_options
    }

    /// Returns the objects that were or may have been written.
    pub fn written_objects(&self) -> &WrittenObjects {
        &self.written_objects
    }

    /// Returns the healthy services that this deploy created. A rollback would remove them.
    pub fn healthy_new_services(&self) -> Vec<&str> {
        let is_healthy = |service: &&TrackedService| {
            matches!(service.follow.phase, Phase::Done | Phase::Verifying(_))
                && self.written_objects.created_service(&service.follow.name)
        };
        self.tracked.iter().filter(is_healthy).map(|service| &*service.follow.name).collect()
    }

    /// Prints a line. The deploy continues if printing fails, for example on a full disk.
    fn print_line(&mut self, line: &str) {
        if let Err(error) = print(&format!("{}\n", clean(line)))
            && !std::mem::replace(&mut self.has_print_failed, true)
        {
            print_error(&error);
        }
    }

    /// Returns true once a manager has been connected.
    pub fn has_connected(&self) -> bool {
        self.skew.is_some()
    }

    /// Returns true if every step has an outcome.
    pub fn all_steps_finished(&self) -> bool {
        self.writes_finished_at.is_some()
    }

    /// Returns the time to wait before the next check.
    pub fn poll_interval(&self) -> Duration {
        POLL_INTERVAL
    }

    /// Returns true if a tracked service needs the session to poll more often for a while.
    pub fn needs_fast_polling(&self) -> bool {
        let now = self.now();
        self.tracked.iter().any(|service| service.follow.needs_fast_polling(now))
    }

    /// Returns the services that the session should watch, if they changed since the last call.
    pub fn take_watch_list(&mut self) -> Option<Vec<ServiceId>> {
        if std::mem::replace(&mut self.is_watch_list_current, true) {
            return None;
        }
        let ids =
            self.tracked.iter().filter_map(|service| service.follow.target.service().cloned());
        Some(ids.collect())
    }

    fn now(&self) -> Timestamp {
        now().add_nanos(self.skew.unwrap_or_default())
    }

    /// Handles a session event.
    pub fn handle_event(&mut self, session_event: SessionEvent) -> Result<()> {
        let SessionEvent::Cluster(_, event) = session_event else { return Ok(()) };
        match event {
            Event::Connection(_, ConnectionStatus::Live { skew, .. }) => {
                self.skew = Some(skew);
                self.is_disconnected = false;
            }
            Event::Connection(_, ConnectionStatus::Lost { reason, retry_in: wait, .. })
                if self.sent_at.is_some() =>
            {
                self.is_disconnected = true;
                for service in &mut self.tracked {
                    service.follow.on_disconnect();
                }
                print_notices(&[format!("{reason}; {}", retry_message(wait))]);
            }
            // Nothing of this plan was sent yet.
            Event::Connection(_, ConnectionStatus::Lost { reason, .. })
                if self.started_at.elapsed() >= CONNECT_TIMEOUT =>
            {
                bail!("no manager is reachable, so nothing was sent: {reason}");
            }
            Event::Update(_, deltas, at) => {
                for delta in deltas {
                    self.store.apply(delta, at);
                }
                self.poll();
            }
            Event::AuditFailed(_, reason) if reason != self.last_audit_error => {
                print_notices(&[format!("not recorded in the audit file: {reason}")]);
                self.last_audit_error = reason;
            }
            Event::Outcome(target, outcome) => self.outcome(&target, *outcome),
            _ => {}
        }
        Ok(())
    }

    /// Handles the outcome of a step. Outcomes arrive in the order of the steps.
    fn outcome(&mut self, target: &Target, outcome: Outcome) {
        let Some(step) =
            self.steps.get(self.finished_steps).filter(|s| s.target == *target).cloned()
        else {
            return;
        };
        self.finished_steps += 1;
        let is_check = is_secret_check(&step);
        match outcome {
            Outcome::Applied { version, warnings } => {
                let title = match is_check {
                    true => format!("secret {} matches its file", step.name),
                    false => step.title(),
                };
                self.print_line(&format!("✓ {title}"));
                print_notices(&warnings);
                self.applied.push(title);
                self.written_objects.record(&step, true);
                self.follow(step, version);
            }
            Outcome::Rejected(_) if self.has_stopped() => self.not_sent.push(step.title()),
            Outcome::Rejected(reason) => {
                let reason = match is_changed_secret(&step, &reason) {
                    true => format!(
                        "the file has changed, but secrets are immutable ({reason}). Use --rotate-secret \
                         {} to create a new version, or rename it in the Compose file.",
                        clean(&step.name)
                    ),
                    false => reason,
                };
                self.record_failure(&step, &reason);
            }
            Outcome::Outdated(reason) => {
                self.is_outdated = true;
                self.record_failure(&step, &reason);
            }
            Outcome::Conflict(_) => {
                self.is_outdated = true;
                self.record_failure(&step, "the object has changed since it was read");
            }
            Outcome::Unknown(reason) => {
                let title = step.title();
                self.print_line(&format!("? {title}: result unknown: {reason}"));
                self.unknown.push(title);
                self.written_objects.record(&step, false);
            }
        }
        if self.finished_steps == self.steps.len() {
            self.writes_finished_at = Some(Instant::now());
        }
    }

    fn record_failure(&mut self, step: &Step, reason: &str) {
        let title =
            if is_secret_check(step) { format!("secret {}", step.name) } else { step.title() };
        self.print_line(&format!("✗ {title}: {reason}"));
        self.failed.push(title);
    }

    fn follow(&mut self, step: Step, version: u64) {
        if !is_service(&step) {
            return;
        }
        // Drop any entries for this service, including those from earlier plans.
        self.services.retain(|entry| entry.name != step.name);
        self.awaited.retain(|entry| entry.name != step.name);
        self.tracked.retain(|entry| *entry.follow.name != *step.name);
        if step.change.is_deploy() {
            let step = Step { version, ..step };
            self.services.push(step.clone());
            self.awaited.push(step);
        }
    }

    /// Updates the tracked services from the store and prints any changes.
    pub fn poll(&mut self) {
        if self.is_disconnected || self.wait_options.detach {
            return;
        }
        let now = self.now();
        let store = &self.store;
        let mut replaced: Vec<String> = Vec::new();
        let found = self.awaited.extract_if(.., |step| {
            let listed = match &step.target {
                Target::Service(id) => store.service(id),
                _ => store.services().find(|service| *service.name == *step.name),
            };
            let listed = listed.filter(|service| service.version >= step.version);
            let Some(service) = listed else { return false };
            let now: Value = serde_json::from_str(&service.spec).unwrap_or_default();
            // If the version is the one just written, any difference from the plan was made by the
            // engine.
            let is_later = service.version > step.version;
            if matches!(step.target, Target::New(..)) && is_later && !is_intact(step, &now) {
                replaced.push(step.name.clone());
            }
            step.target = Target::Service(service.id.clone());
            // The plan lacks the IDs of newly created objects, so use the spec from the engine.
            step.before = Value::Null;
            step.after = now;
            true
        });
        for step in found.collect::<Vec<_>>() {
            // Track from the time of sending, because tasks may fail before the service is listed.
            let mut follow = ActionTracker::new(&step, self.sent_at.unwrap_or(now));
            follow.mark_applied(step.version);
            if replaced.contains(&step.name) {
                follow.phase =
                    Phase::Failed("the service was changed or replaced by another update".into());
            }
            self.tracked.push(TrackedService {
                follow,
                recent_lines: VecDeque::new(),
                finished_at: None,
            });
            self.is_watch_list_current = false;
        }
        let is_progressing = |service: &TrackedService| {
            !service.follow.is_finished() && service.follow.failing.is_none()
        };
        let is_busy = self.writes_finished_at.is_none() || !self.awaited.is_empty();
        if is_busy || self.tracked.iter().any(is_progressing) {
            self.tracked.iter_mut().for_each(|service| service.follow.ignore_failures_so_far(now));
        }
        let mut lines = Vec::new();
        let has_unfinished = self.tracked.iter().any(|service| !service.follow.is_finished());
        for service in &mut self.tracked {
            if has_unfinished && service.follow.reopen(&self.store) {
                service.recent_lines.clear();
            }
            service.follow.update(&self.store, now);
            service.finished_at = service
                .follow
                .is_finished()
                .then(|| service.finished_at.unwrap_or_else(Instant::now));
            lines.extend(
                service
                    .next_line()
                    .filter(|_| !self.wait_options.quiet || service.follow.is_finished()),
            );
        }
        lines.iter().for_each(|line| self.print_line(line));
        // Restart the timer whenever another service finishes, because the failing ones may depend
        // on it.
        let unfinished = || self.tracked.iter().filter(|service| service.finished_at.is_none());
        let is_stalled =
            unfinished().all(|service| service.follow.failing.is_some()) && self.awaited.is_empty();
        let previous_stall = self.stall.filter(|stall| stall.services == unfinished().count());
        self.stall = is_stalled.then(|| {
            previous_stall.unwrap_or_else(|| Stall {
                services: unfinished().count(),
                since: Instant::now(),
                manager_since: now,
            })
        });
    }

    /// Returns the result, or `None` if there is still something to wait for.
    pub fn check_finished(&self) -> Option<DeployOutcome> {
        let writes_finished_at = self.writes_finished_at?;
        if self.is_outdated {
            return Some(DeployOutcome::Outdated);
        }
        if self.has_stopped() {
            self.report_steps();
            return Some(DeployOutcome::Failed);
        }
        if self.wait_options.detach {
            return Some(DeployOutcome::Detached);
        }
        // Once a service has failed, don't wait for others whose tasks keep failing.
        let has_failed =
            self.tracked.iter().any(|service| matches!(service.follow.phase, Phase::Failed(_)));
        let is_over = |service: &TrackedService| {
            service.is_result_printed() || has_failed && service.follow.is_stalled()
        };
        let is_hopeless = |service: &TrackedService| {
            is_over(service)
                || self
                    .stall
                    .is_some_and(|stall| stall.cannot_converge(&service.follow, &self.store))
        };
        let all_finished = self.awaited.is_empty() && self.tracked.iter().all(is_hopeless);
        if all_finished {
            let is_done = |service: &TrackedService| service.follow.phase == Phase::Done;
            let failed = self.tracked.iter().filter(|service| !is_done(service));
            let failed: Vec<String> =
                failed.map(|service| describe_unconverged(&service.follow)).collect();
            if !failed.is_empty() {
                print_notices(&[format!(
                    "{} of {} services did not converge: {}",
                    failed.len(),
                    self.tracked.len(),
                    failed.join(", ")
                )]);
            }
            return Some(if failed.is_empty() {
                DeployOutcome::Converged
            } else {
                DeployOutcome::Failed
            });
        }
        let tasks =
            self.tracked.iter().map(|service| service.follow.total).max().unwrap_or_default();
        let pauses =
            self.wait_options.per_task.saturating_mul(tasks.try_into().unwrap_or(u32::MAX));
        let timeout = self.wait_options.timeout.saturating_add(pauses);
        if writes_finished_at.elapsed() >= timeout {
            let pending = self.tracked.iter().filter(|service| !service.is_result_printed());
            let mut names: Vec<String> =
                pending.map(|service| describe_unconverged(&service.follow)).collect();
            names.extend(self.awaited.iter().map(|step| step.name.clone()));
            let message = format!(
                "timed out after {} waiting for {}",
                format_duration_exact(timeout),
                names.join(", ")
            );
            print_notices(&[message]);
            return Some(DeployOutcome::Failed);
        }
        None
    }

    /// Returns true if a step failed or has an unknown result, which cancels the remaining steps.
    fn has_stopped(&self) -> bool {
        !self.failed.is_empty() || !self.unknown.is_empty()
    }

    /// Records the time at which the first step is sent.
    pub fn sent_at(&mut self) {
        self.sent_at = Some(self.now());
    }

    /// Reports which steps were applied and which were not, after a deploy stops early.
    pub fn report_steps(&self) {
        let rest =
            self.steps.get(self.finished_steps..).unwrap_or_default().iter().map(Step::title);
        let (mut not_sent, mut unknown) = (self.not_sent.clone(), self.unknown.clone());
        if self.sent_at.is_some() { &mut unknown } else { &mut not_sent }.extend(rest);
        let groups = [
            ("applied", &self.applied),
            ("failed", &self.failed),
            ("not applied", &not_sent),
            ("result unknown (check before you retry)", &unknown),
        ];
        let groups = groups.into_iter().filter(|(_, list)| !list.is_empty());
        let lines: Vec<String> =
            groups.map(|(label, list)| format!("{label}: {}", list.join(", "))).collect();
        print_notices(&lines);
    }
}

/// Returns true if `step` only compares a secret with its file.
fn is_secret_check(step: &Step) -> bool {
    matches!(&step.target, Target::Object(StackObject::Secret, _)) && !step.after["Data"].is_null()
}

fn is_service(step: &Step) -> bool {
    step.target.kind() == StackObject::Service.as_str()
}
