//! Resolves writes with an unknown outcome by reading the object back.

use std::time::Duration;

use super::{Follow, Phase, difference, holds};
use crate::{
    action::plan::{Change, Document, NodeChange, ReadObject, Step, Target},
    cluster::{AuditResult, Role, Store, Timestamp},
};

/// How long an object must stay unchanged before a write counts as not applied. The write can
/// arrive late, because a stalled connection delivers its buffered data when it recovers.
pub(super) const DOUBT: Duration = Duration::from_secs(60);

/// Base delay for retrying a failed read. The delay doubles with each failure, up to 32 times this.
const READ_AGAIN: Duration = Duration::from_secs(1);

/// The resolved outcome of a write that the audit log records as unknown.
#[derive(Clone, Debug)]
pub struct Learned {
    pub step: Step,
    /// Whether the write was applied, was not applied, or conflicted.
    pub result: AuditResult,
    /// The evidence for the result.
    pub detail: String,
    /// The object after the write, if it was applied.
    pub written: Option<Document>,
}

impl Follow {
    /// Resolves an unknown outcome from the object as read after reconnecting. Tracking continues
    /// if the write was applied.
    pub fn read_back(&mut self, found: &ReadObject, now: Timestamp) {
        let Phase::Unknown { why, unchanged } = &self.phase else { return };
        let kind = self.target.kind();
        let found = match found {
            ReadObject::There(document) => document,
            ReadObject::Gone if self.removes() => {
                self.phase = Phase::Done;
                return self
                    .learn(AuditResult::Applied, format!("read back: the {kind} was removed"));
            }
            ReadObject::Gone => {
                let said = format!("read back: the {kind} has since been removed");
                self.phase = Phase::Failed(said.clone());
                return self.learn(AuditResult::Conflict, said);
            }
            ReadObject::Unreadable(_) => {
                let tries = self.unread.0 + 1;
                let wait = READ_AGAIN.saturating_mul(1 << tries.min(5));
                self.unread = (tries, Some(now.later(wait)));
                return;
            }
        };
        // The store has no versions for networks, secrets and configs, so poll those instead.
        let is_listed = !matches!(self.target, Target::Object(..));
        self.unread = (0, (!is_listed).then(|| now.later(READ_AGAIN * 5)));
        self.read_at = self.read_at.max(found.version);
        let (before, after) = (&self.step.before, &self.step.after);
        if found.version > self.step.version && holds(before, after, &found.spec) {
            self.sent(found.version);
            self.learn(AuditResult::Applied, format!("read back: version {}", found.version));
            self.learned.iter_mut().for_each(|one| one.written = Some((**found).clone()));
        } else if self.step.is_unchanged_in(found) {
            let unchanged = Some(unchanged.unwrap_or(now));
            self.phase = Phase::Unknown { why: why.clone(), unchanged };
        } else {
            // Compare with the old spec, which is accurate whether or not the write was applied.
            let changed = difference(before, &found.spec);
            let said = format!("read back: another update has changed the {kind} ({changed})");
            self.phase = Phase::Failed(format!("{said}; check it before you retry"));
            self.learn(AuditResult::Conflict, said);
        }
    }

    /// Completes a demotion when the node itself reports that it is a worker and no manager is left
    /// to confirm it.
    pub fn hear_of_worker(&mut self) {
        if self.change != Change::Node(NodeChange::Role(Role::Worker)) {
            return;
        }
        match self.phase {
            Phase::Converging => {}
            Phase::Unknown { .. } => {
                self.learn(AuditResult::Applied, "the node reports that it is a worker".into())
            }
            _ => return,
        }
        (self.phase, self.total) = (Phase::Done, 0);
    }

    /// Returns true if the object should be read now to resolve an unknown outcome.
    pub fn wants_reading(&self, store: &Store, now: Timestamp) -> bool {
        let newest = match &self.target {
            Target::Service(id) => store.service(id).map(|s| s.version),
            Target::Node(id) => store.node(id).map(|n| n.version),
            Target::Object(..) | Target::New(..) => None,
        };
        let moved = newest.is_none_or(|version| version > self.read_at.max(self.step.version));
        matches!(self.phase, Phase::Unknown { .. })
            && Some(now) >= self.unread.1
            && (self.read_at == 0 || moved)
    }

    /// Marks a write as not applied once the object has been unchanged for `DOUBT`.
    pub(super) fn end_doubt(&mut self, now: Timestamp) {
        if let Phase::Unknown { why, unchanged: Some(since) } = &self.phase
            && since.age(now) >= DOUBT
        {
            let why = why.clone();
            self.phase = Phase::Failed(format!("not applied ({why})"));
            self.learn(
                AuditResult::NotApplied,
                "read back: nothing has changed for a minute".into(),
            );
        }
    }

    fn learn(&mut self, result: AuditResult, detail: String) {
        self.learned = Some(Learned { step: (*self.step).clone(), result, detail, written: None });
    }

    /// Takes the newly resolved outcome, if any, so that the caller can add it to the audit log.
    pub fn take_learned(&mut self) -> Option<Learned> {
        self.learned.take()
    }
}
