//! Resolves writes with an unknown outcome by reading the object back.

use std::time::Duration;

use skep_base::backoff::Backoff;
use skep_cluster::{AuditResult, Store, Timestamp};

use super::{describe_difference, is_applied};
use crate::plan::{Document, Outcome, ReadBack, Step, Target};

/// How long an object must stay unchanged before a write counts as not applied. The write can
/// arrive late, because a stalled connection delivers its buffered data when it recovers.
const LATE_WRITE_WINDOW: Duration = Duration::from_secs(60);
/// The audit detail for a write that did not arrive within [`LATE_WRITE_WINDOW`].
pub(super) const NOT_APPLIED_DETAIL: &str = "read back: nothing has changed for a minute";

/// The delays before a failed read is retried.
const READ_BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(32));
/// The interval between reads of an object whose changes the store does not show.
const POLL_INTERVAL: Duration = Duration::from_secs(5);

/// The resolved outcome of a write that the audit log records as unknown.
#[derive(Clone, Debug)]
pub struct ResolvedOutcome {
    pub step: Step,
    /// Whether the write was applied, was not applied, or conflicted.
    pub result: AuditResult,
    /// The evidence for the result.
    pub detail: String,
    /// The object after the write, if it was applied.
    pub written: Option<Document>,
}

impl ResolvedOutcome {
    /// Returns the outcome that the write would have had if its response had arrived.
    pub fn outcome(&self) -> Outcome {
        match self.result {
            AuditResult::Applied => {
                let version = self.written.as_ref().map_or(self.step.version, |read| read.version);
                Outcome::Applied { version, warnings: Vec::new() }
            }
            AuditResult::Conflict => Outcome::Outdated(self.detail.clone()),
            _ => Outcome::Rejected(format!("not applied ({})", self.detail)),
        }
    }
}

/// The results so far of reading back an object whose write has an unknown outcome.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Readings {
    /// When the object was first found unchanged.
    pub unchanged_since: Option<Timestamp>,
    /// The newest version that was read.
    version: Option<u64>,
    consecutive_errors: u32,
    /// The earliest time for the next read.
    next_at: Option<Timestamp>,
}

/// A state of the object that settles the outcome of the write.
pub(super) enum Resolution<'r> {
    Applied(&'r Document),
    Removed,
    /// Holds the difference from the spec before the write.
    ChangedByOthers(String),
}

impl Readings {
    /// Returns true if the target of `step` should be read now.
    pub(super) fn is_due(&self, step: &Step, store: &Store, now: Timestamp) -> bool {
        let listed_version = match &step.target {
            Target::Service(id) => store.service(id).map(|service| service.version),
            Target::Node(id) => store.node(id).map(|node| node.version),
            Target::Object(..) | Target::New(..) => None,
        };
        let may_have_changed = (self.version.zip(listed_version))
            .is_none_or(|(read, listed)| listed > read.max(step.version));
        Some(now) >= self.next_at && may_have_changed
    }

    /// Records one read of the target of `step`. Returns `None` if the outcome is still unknown.
    pub(super) fn record<'r>(
        &mut self,
        step: &Step,
        found: &'r ReadBack,
        now: Timestamp,
    ) -> Option<Resolution<'r>> {
        let found = match found {
            ReadBack::Found(document) => document,
            // The object has not been created yet, but the write may still arrive.
            ReadBack::NotFound if matches!(step.target, Target::New(..)) => {
                self.unchanged_since.get_or_insert(now);
                self.next_at = Some(now.saturating_add(POLL_INTERVAL));
                return None;
            }
            ReadBack::NotFound => return Some(Resolution::Removed),
            ReadBack::Unreadable(_) => {
                self.consecutive_errors += 1;
                let delay = READ_BACKOFF.delay_after(self.consecutive_errors);
                self.next_at = Some(now.saturating_add(delay));
                return None;
            }
        };
        if is_applied(step, step.version, found) {
            return Some(Resolution::Applied(found));
        }
        if !step.is_unchanged_in(found) {
            // Compare with the old spec, which is accurate whether or not the write was applied.
            let difference = describe_difference(&step.before, &found.spec);
            return Some(Resolution::ChangedByOthers(difference));
        }
        // The store has no versions for networks, secrets and configs, so those are polled.
        let is_polled = matches!(step.target, Target::Object(..));
        *self = Self {
            unchanged_since: self.unchanged_since.or(Some(now)),
            version: self.version.max(Some(found.version)),
            consecutive_errors: 0,
            next_at: is_polled.then(|| now.saturating_add(POLL_INTERVAL)),
        };
        None
    }

    /// Returns true if the object has been unchanged for so long that the write was not applied.
    pub(super) fn rule_out_write(&self, now: Timestamp) -> bool {
        self.unchanged_since.is_some_and(|since| since.age(now) >= LATE_WRITE_WINDOW)
    }
}
