//! Tracks a deploy and prints one line per change, which suits both terminals and CI logs.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use super::followed::{Alone, Followed, next_try, waits_for};
use crate::{
    action::{
        follow::{Follow, Phase, is_changed_secret, is_intact},
        plan::{StackObject, Step, Target, WrittenObjects},
    },
    cluster::{ServiceId, Store, Timestamp},
    commands::{
        fault::{FAILED, Fault, fault},
        output::{complain, print},
        read_swarms::now,
    },
    session::{Event, Link, Outcome, SessionEvent},
    text::{clean, exact},
};
use serde_json::Value;

/// The interval between checks of the tracked services.
const LOOK: Duration = Duration::from_millis(250);
/// How long to wait for a connection to a manager.
const PATIENCE: Duration = Duration::from_secs(60);

/// The result of applying a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeployEnd {
    /// There was nothing to write.
    Nothing,
    /// All writes succeeded and all services converged.
    Converged,
    /// All writes succeeded, and `--detach` skips the wait.
    Detached,
    /// A concurrent change invalidated the plan. The remaining steps were not sent.
    Outdated,
    /// A write failed, or a service did not converge.
    Failed,
    /// A signal interrupted the deploy. Holds the exit code.
    Left(u8),
}

impl DeployEnd {
    pub fn code(self) -> u8 {
        match self {
            Self::Nothing | Self::Converged | Self::Detached => 0,
            Self::Outdated | Self::Failed => FAILED,
            Self::Left(code) => code,
        }
    }
}

/// How to wait for services after the last write.
#[derive(Clone, Copy, Default)]
pub(super) struct Waiting {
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
    ended: usize,
    /// The titles of the successful steps of all plans.
    done: Vec<String>,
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
    sent: Option<Timestamp>,
    store: Store,
    /// Applied service steps whose new version has not appeared in the store yet.
    awaited: Vec<Step>,
    followed: Vec<Followed>,
    is_watched: bool,
    /// True while the connection is lost.
    is_blind: bool,
    /// Set while every unfinished service is failing.
    alone: Option<Alone>,
    skew: Option<i64>,
    begun: Instant,
    written: Option<Instant>,
    waiting: Waiting,
    /// The last audit error, so that a persistent one (such as a full disk) is reported only once.
    unrecorded: String,
    /// True once a failure to print has been reported.
    is_unprinted: bool,
}

impl Progress {
    pub fn new(waiting: Waiting) -> Self {
        Self {
            steps: Vec::new(),
            ended: 0,
            done: Vec::new(),
            written_objects: WrittenObjects::default(),
            services: Vec::new(),
            failed: Vec::new(),
            not_sent: Vec::new(),
            unknown: Vec::new(),
            is_outdated: false,
            sent: None,
            store: Store::default(),
            awaited: Vec::new(),
            followed: Vec::new(),
            is_watched: true,
            is_blind: false,
            alone: None,
            skew: None,
            begun: Instant::now(),
            written: None,
            waiting,
            unrecorded: String::new(),
            is_unprinted: false,
        }
    }

    /// Starts tracking a new plan. Services written by earlier plans are tracked again, and so are
    /// the `unconverged` services, which this plan does not write.
    pub fn begin(&mut self, steps: Vec<Step>, unconverged: Vec<Step>) {
        let old = std::mem::replace(self, Self::new(self.waiting));
        self.written = steps.is_empty().then(Instant::now);
        self.steps = steps;
        self.done = old.done;
        self.written_objects = old.written_objects;
        self.awaited.clone_from(&old.services);
        let is_new = |one: &Step| old.services.iter().all(|written| written.name != one.name);
        self.awaited.extend(unconverged.into_iter().filter(is_new));
        self.services = old.services;
        (self.unrecorded, self.is_unprinted) = (old.unrecorded, old.is_unprinted);
    }

    pub fn waiting(&self) -> Waiting {
        self.waiting
    }

    /// Returns the objects that were or may have been written.
    pub fn written_objects(&self) -> &WrittenObjects {
        &self.written_objects
    }

    /// Returns the healthy services that this deploy created. A rollback would remove them.
    pub fn made_and_healthy(&self) -> Vec<&str> {
        let is_healthy = |one: &&Followed| {
            matches!(one.follow.phase, Phase::Done | Phase::Verifying(_))
                && self.written_objects.has_made(&one.follow.name)
        };
        self.followed.iter().filter(is_healthy).map(|one| &*one.follow.name).collect()
    }

    /// Prints a line. The deploy continues if printing fails, for example on a full disk.
    fn say(&mut self, line: &str) {
        if let Err(fault) = print(&format!("{}\n", clean(line)))
            && !std::mem::replace(&mut self.is_unprinted, true)
        {
            complain(&fault.lines);
        }
    }

    /// Returns true once a manager has been connected.
    pub fn is_live(&self) -> bool {
        self.skew.is_some()
    }

    /// Returns true if every step has an outcome.
    pub fn has_ended(&self) -> bool {
        self.written.is_some()
    }

    /// Returns the time to wait before the next check.
    pub fn pause(&self) -> Duration {
        LOOK
    }

    /// Returns true if a tracked service needs the session to poll more often for a while.
    pub fn wants_attention(&self) -> bool {
        let now = self.now();
        self.followed.iter().any(|one| one.follow.wants_attention(now))
    }

    /// Returns the services that the session should watch, if they changed since the last call.
    pub fn watched(&mut self) -> Option<Vec<ServiceId>> {
        if std::mem::replace(&mut self.is_watched, true) {
            return None;
        }
        let ids = self.followed.iter().filter_map(|one| one.follow.target.service().cloned());
        Some(ids.collect())
    }

    fn now(&self) -> Timestamp {
        now().shifted(self.skew.unwrap_or_default())
    }

    /// Handles a session event.
    pub fn hear(&mut self, told: SessionEvent) -> Result<(), Fault> {
        let SessionEvent::Cluster(_, event) = told else { return Ok(()) };
        match event {
            Event::Link(_, Link::Live { skew, .. }) => {
                self.skew = Some(skew);
                self.is_blind = false;
            }
            Event::Link(_, Link::Lost { why, wait, .. }) if self.sent.is_some() => {
                self.is_blind = true;
                for one in &mut self.followed {
                    one.follow.lose_sight();
                }
                complain(&[format!("{why}; {}", next_try(wait))]);
            }
            // Nothing of this plan was sent yet.
            Event::Link(_, Link::Lost { why, .. }) if self.begun.elapsed() >= PATIENCE => {
                return Err(fault(FAILED)(format!(
                    "no manager is reachable, so nothing was sent: {why}"
                )));
            }
            Event::Heard(_, deltas, at) => {
                for delta in deltas {
                    self.store.apply(delta, at);
                }
                self.look();
            }
            Event::Unrecorded(_, why) if why != self.unrecorded => {
                complain(&[format!("not recorded in the audit file: {why}")]);
                self.unrecorded = why;
            }
            Event::Outcome(target, outcome) => self.outcome(&target, *outcome),
            _ => {}
        }
        Ok(())
    }

    /// Handles the outcome of a step. Outcomes arrive in the order of the steps.
    fn outcome(&mut self, target: &Target, outcome: Outcome) {
        let Some(step) = self.steps.get(self.ended).filter(|s| s.target == *target).cloned() else {
            return;
        };
        self.ended += 1;
        let is_check = is_check(&step);
        match outcome {
            Outcome::Taken { version, warnings } => {
                let title = match is_check {
                    true => format!("secret {} matches its file", step.name),
                    false => step.title(),
                };
                self.say(&format!("✓ {title}"));
                complain(&warnings);
                self.done.push(title);
                self.written_objects.note(&step, true);
                self.follow(step, version);
            }
            Outcome::Refused(_) if self.has_stopped() => self.not_sent.push(step.title()),
            Outcome::Refused(why) => {
                let why = match is_changed_secret(&step, &why) {
                    true => format!(
                        "the file has changed, but secrets are immutable ({why}). Use --rotate-secret \
                         {} to create a new version, or rename it in the Compose file.",
                        clean(&step.name)
                    ),
                    false => why,
                };
                self.fails(&step, &why);
            }
            Outcome::Outdated(why) => {
                self.is_outdated = true;
                self.fails(&step, &why);
            }
            Outcome::Conflict(_) => {
                self.is_outdated = true;
                self.fails(&step, "the object has changed since it was read");
            }
            Outcome::Unknown(why) => {
                let title = step.title();
                self.say(&format!("? {title}: result unknown: {why}"));
                self.unknown.push(title);
                self.written_objects.note(&step, false);
            }
        }
        if self.ended == self.steps.len() {
            self.written = Some(Instant::now());
        }
    }

    fn fails(&mut self, step: &Step, why: &str) {
        let title = if is_check(step) { format!("secret {}", step.name) } else { step.title() };
        self.say(&format!("✗ {title}: {why}"));
        self.failed.push(title);
    }

    fn follow(&mut self, step: Step, version: u64) {
        if !is_service(&step) {
            return;
        }
        // Drop any entries for this service, including those from earlier plans.
        self.services.retain(|one| one.name != step.name);
        self.awaited.retain(|one| one.name != step.name);
        self.followed.retain(|one| *one.follow.name != *step.name);
        if step.change.is_deploy() {
            let step = Step { version, ..step };
            self.services.push(step.clone());
            self.awaited.push(step);
        }
    }

    /// Updates the tracked services from the store and prints any changes.
    pub fn look(&mut self) {
        if self.is_blind || self.waiting.detach {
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
            let mut follow = Follow::new(&step, self.sent.unwrap_or(now));
            follow.sent(step.version);
            if replaced.contains(&step.name) {
                follow.phase =
                    Phase::Failed("the service was changed or replaced by another update".into());
            }
            self.followed.push(Followed { follow, told: VecDeque::new(), over: None });
            self.is_watched = false;
        }
        let is_well = |one: &Followed| !one.follow.is_over() && one.follow.failing.is_none();
        let is_busy = self.written.is_none() || !self.awaited.is_empty();
        if is_busy || self.followed.iter().any(is_well) {
            self.followed.iter_mut().for_each(|one| one.follow.excuse_failures(now));
        }
        let mut lines = Vec::new();
        let is_open = self.followed.iter().any(|one| !one.follow.is_over());
        for one in &mut self.followed {
            if is_open && one.follow.reopen(&self.store) {
                one.told.clear();
            }
            one.follow.update(&self.store, now);
            one.over = one.follow.is_over().then(|| one.over.unwrap_or_else(Instant::now));
            lines.extend(one.next_line().filter(|_| !self.waiting.quiet || one.follow.is_over()));
        }
        lines.iter().for_each(|line| self.say(line));
        // Restart the timer whenever another service finishes, because the failing ones may depend
        // on it.
        let open = || self.followed.iter().filter(|one| one.over.is_none());
        let is_alone = open().all(|one| one.follow.failing.is_some()) && self.awaited.is_empty();
        let known = self.alone.filter(|alone| alone.services == open().count());
        self.alone = is_alone.then(|| {
            known.unwrap_or_else(|| Alone {
                services: open().count(),
                since: Instant::now(),
                at: now,
            })
        });
    }

    /// Returns the result, or `None` if there is still something to wait for.
    pub fn end(&self) -> Option<DeployEnd> {
        let written = self.written?;
        if self.is_outdated {
            return Some(DeployEnd::Outdated);
        }
        if self.has_stopped() {
            self.left();
            return Some(DeployEnd::Failed);
        }
        if self.waiting.detach {
            return Some(DeployEnd::Detached);
        }
        // Once a service has failed, don't wait for others whose tasks keep failing.
        let has_failed =
            self.followed.iter().any(|one| matches!(one.follow.phase, Phase::Failed(_)));
        let is_over = |one: &Followed| one.is_told() || has_failed && one.follow.only_fails();
        let is_hopeless = |one: &Followed| {
            is_over(one)
                || self.alone.is_some_and(|alone| alone.is_hopeless(&one.follow, &self.store))
        };
        let over = self.awaited.is_empty() && self.followed.iter().all(is_hopeless);
        if over {
            let is_done = |one: &Followed| one.follow.phase == Phase::Done;
            let failed = self.followed.iter().filter(|one| !is_done(one));
            let failed: Vec<String> = failed.map(|one| waits_for(&one.follow)).collect();
            if !failed.is_empty() {
                complain(&[format!(
                    "{} of {} services did not converge: {}",
                    failed.len(),
                    self.followed.len(),
                    failed.join(", ")
                )]);
            }
            return Some(if failed.is_empty() { DeployEnd::Converged } else { DeployEnd::Failed });
        }
        let tasks = self.followed.iter().map(|one| one.follow.total).max().unwrap_or_default();
        let pauses = self.waiting.per_task.saturating_mul(tasks.try_into().unwrap_or(u32::MAX));
        let timeout = self.waiting.timeout.saturating_add(pauses);
        if written.elapsed() >= timeout {
            let waits = self.followed.iter().filter(|one| !one.is_told());
            let mut names: Vec<String> = waits.map(|one| waits_for(&one.follow)).collect();
            names.extend(self.awaited.iter().map(|step| step.name.clone()));
            let said =
                format!("timed out after {} waiting for {}", exact(timeout), names.join(", "));
            complain(&[said]);
            return Some(DeployEnd::Failed);
        }
        None
    }

    /// Returns true if a step failed or has an unknown result, which cancels the remaining steps.
    fn has_stopped(&self) -> bool {
        !self.failed.is_empty() || !self.unknown.is_empty()
    }

    /// Records the time at which the first step is sent.
    pub fn sent(&mut self) {
        self.sent = Some(self.now());
    }

    /// Reports which steps were applied and which were not, after a deploy stops early.
    pub fn left(&self) {
        let rest = self.steps.get(self.ended..).unwrap_or_default().iter().map(Step::title);
        let (mut not_sent, mut unknown) = (self.not_sent.clone(), self.unknown.clone());
        if self.sent.is_some() { &mut unknown } else { &mut not_sent }.extend(rest);
        let told = [
            ("applied", &self.done),
            ("failed", &self.failed),
            ("not applied", &not_sent),
            ("result unknown (check before you retry)", &unknown),
        ];
        let told = told.into_iter().filter(|(_, list)| !list.is_empty());
        let lines: Vec<String> =
            told.map(|(words, list)| format!("{words}: {}", list.join(", "))).collect();
        complain(&lines);
    }
}

/// Returns true if `step` only compares a secret with its file.
fn is_check(step: &Step) -> bool {
    matches!(&step.target, Target::Object(StackObject::Secret, _)) && !step.after["Data"].is_null()
}

fn is_service(step: &Step) -> bool {
    step.target.kind() == StackObject::Service.word()
}
