//! Progress of a deploy, a line for each change: for a terminal and for a pipeline's log.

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

/// Interval between two looks at what is followed.
const LOOK: Duration = Duration::from_millis(250);
/// Time to find a manager.
const PATIENCE: Duration = Duration::from_secs(60);

/// How a plan ended that was shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DeployEnd {
    /// There was nothing to write.
    Nothing,
    /// All is written, and all services converged.
    Converged,
    /// All writes succeeded, and `--detach` skips the wait.
    Detached,
    /// Somebody else was faster, and the rest was not sent: it is to be planned anew.
    Outdated,
    /// A write failed, or a service did not converge.
    Failed,
    /// The user or the system ended it, with this exit code.
    Left(u8),
}

impl DeployEnd {
    /// The exit code.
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
    /// Additional time for each task of the largest service, because a canary rollout pauses after every task.
    pub per_task: Duration,
    /// Don't wait at all.
    pub detach: bool,
    /// Print only the result of each service.
    pub quiet: bool,
}

/// A deploy under way, with as many plans as it takes.
pub(super) struct Progress {
    steps: Vec<Step>,
    /// Number of steps that ended, and those that went well, of all plans.
    ended: usize,
    done: Vec<String>,
    /// Objects that all plans have written.
    written_objects: WrittenObjects,
    /// Services that all plans have written, each at its version then.
    services: Vec<Step>,
    failed: Vec<String>,
    not_sent: Vec<String>,
    /// Steps of which nobody knows whether they were written.
    unknown: Vec<String>,
    /// Somebody else was faster, so that the plan is no longer accurate.
    is_outdated: bool,
    /// When the first step was sent, by the manager's clock.
    sent: Option<Timestamp>,
    store: Store,
    /// Services that were written and are not listed yet as they are now.
    awaited: Vec<Step>,
    followed: Vec<Followed>,
    is_watched: bool,
    /// There is no link to see anything by.
    is_blind: bool,
    /// Since when nothing but services that fail is under way.
    alone: Option<Alone>,
    skew: Option<i64>,
    begun: Instant,
    written: Option<Instant>,
    waiting: Waiting,
    /// The last line of the audit's trouble: a full disk is told once.
    unrecorded: String,
    /// A line could not be printed, which was told.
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

    /// Begins with the steps of a plan. What plans before it have written is followed again, and so are
    /// `unconverged` services that it does not write.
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

    /// Objects that were written, or may have been.
    pub fn written_objects(&self) -> &WrittenObjects {
        &self.written_objects
    }

    /// Services that it has made, and whose tasks are as they should be: the way back removes them.
    pub fn made_and_healthy(&self) -> Vec<&str> {
        let is_healthy = |one: &&Followed| {
            matches!(one.follow.phase, Phase::Done | Phase::Verifying(_))
                && self.written_objects.has_made(&one.follow.name)
        };
        self.followed.iter().filter(is_healthy).map(|one| &*one.follow.name).collect()
    }

    /// Prints a line. The deploy goes on if that is not possible, as on a full disk.
    fn say(&mut self, line: &str) {
        if let Err(fault) = print(&format!("{}\n", clean(line)))
            && !std::mem::replace(&mut self.is_unprinted, true)
        {
            complain(&fault.lines);
        }
    }

    /// Whether there is a manager to write to.
    pub fn is_live(&self) -> bool {
        self.skew.is_some()
    }

    /// Whether every step has ended.
    pub fn has_ended(&self) -> bool {
        self.written.is_some()
    }

    /// Time until the next look.
    pub fn pause(&self) -> Duration {
        LOOK
    }

    /// Whether the session has to read all of it often for a while.
    pub fn wants_attention(&self) -> bool {
        let now = self.now();
        self.followed.iter().any(|one| one.follow.wants_attention(now))
    }

    /// Services to keep fresh, if they changed.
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

    /// Takes in news of the session.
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
                return Err(fault(FAILED)(format!("nothing was sent, there is no manager: {why}")));
            }
            Event::Heard(_, deltas, at) => {
                for delta in deltas {
                    self.store.apply(delta, at);
                }
                self.look();
            }
            Event::Unrecorded(_, why) if why != self.unrecorded => {
                complain(&[format!("not in the audit file: {why}")]);
                self.unrecorded = why;
            }
            Event::Outcome(target, outcome) => self.outcome(&target, *outcome),
            _ => {}
        }
        Ok(())
    }

    /// Takes in what became of a step. Steps end in their order.
    fn outcome(&mut self, target: &Target, outcome: Outcome) {
        let Some(step) = self.steps.get(self.ended).filter(|s| s.target == *target).cloned() else {
            return;
        };
        self.ended += 1;
        let is_check = is_check(&step);
        match outcome {
            Outcome::Taken { version, warnings } => {
                let title = match is_check {
                    true => format!("secret {} has the content of its file", step.name),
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
                        "its file has another content, and a secret can't be changed: --rotate-secret {} makes it \
                         anew, or give it another name in the file ({why})",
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
                self.fails(&step, "somebody changed it since it was read");
            }
            Outcome::Unknown(why) => {
                let title = step.title();
                self.say(&format!("? {title}: it is not known whether it was written: {why}"));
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
        // Those of earlier plans as well.
        self.services.retain(|one| one.name != step.name);
        self.awaited.retain(|one| one.name != step.name);
        self.followed.retain(|one| *one.follow.name != *step.name);
        if step.change.is_deploy() {
            let step = Step { version, ..step };
            self.services.push(step.clone());
            self.awaited.push(step);
        }
    }

    /// Looks at what is followed, and tells what changed.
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
            // In the version that was read back, any difference from the plan is the engine's doing.
            let is_later = service.version > step.version;
            if matches!(step.target, Target::New(..)) && is_later && !is_intact(step, &now) {
                replaced.push(step.name.clone());
            }
            step.target = Target::Service(service.id.clone());
            // The plan does not know the ids of what was made for it: the engine's own word does.
            step.before = Value::Null;
            step.after = now;
            true
        });
        for step in found.collect::<Vec<_>>() {
            // Its first tasks may have failed before it was listed.
            let mut follow = Follow::new(&step, self.sent.unwrap_or(now));
            follow.sent(step.version);
            if replaced.contains(&step.name) {
                follow.phase = Phase::Failed(
                    "somebody else has changed it since, or made another one with its name".into(),
                );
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
        // Whatever else changes, those that are left may need it.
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

    /// How it ended, once there is nothing more to wait for.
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
        // Once one has failed, those that only fail on are not waited for.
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
            let said = format!("not converged within {}: {}", exact(timeout), names.join(", "));
            complain(&[said]);
            return Some(DeployEnd::Failed);
        }
        None
    }

    /// Whether a step did not end as it should, so that the rest was not sent.
    fn has_stopped(&self) -> bool {
        !self.failed.is_empty() || !self.unknown.is_empty()
    }

    /// Notes that the first step is on its way.
    pub fn sent(&mut self) {
        self.sent = Some(self.now());
    }

    /// Says what was written and what was not, when it ends before its time.
    pub fn left(&self) {
        let rest = self.steps.get(self.ended..).unwrap_or_default().iter().map(Step::title);
        let (mut not_sent, mut unknown) = (self.not_sent.clone(), self.unknown.clone());
        if self.sent.is_some() { &mut unknown } else { &mut not_sent }.extend(rest);
        let told = [
            ("written", &self.done),
            ("failed", &self.failed),
            ("not written", &not_sent),
            ("not known, look before you try again", &unknown),
        ];
        let told = told.into_iter().filter(|(_, list)| !list.is_empty());
        let lines: Vec<String> =
            told.map(|(words, list)| format!("{words}: {}", list.join(", "))).collect();
        complain(&lines);
    }
}

/// Whether it only compares a secret with its file.
fn is_check(step: &Step) -> bool {
    matches!(&step.target, Target::Object(StackObject::Secret, _)) && !step.after["Data"].is_null()
}

fn is_service(step: &Step) -> bool {
    step.target.kind() == StackObject::Service.word()
}
