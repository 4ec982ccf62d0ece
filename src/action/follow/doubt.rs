//! Writes whose outcome is unknown, until the object itself tells what became of them.

use std::time::Duration;

use super::{Follow, Phase, difference, holds};
use crate::{
    action::plan::{Change, Document, NodeChange, ReadObject, Step, Target},
    cluster::{AuditResult, Role, Store, Timestamp},
};

/// A write with an unknown outcome may still arrive: data held back by a broken link is sent when
/// it recovers. It is watched this long before it counts as not carried out.
pub(super) const DOUBT: Duration = Duration::from_secs(60);

/// An object that can't be read back is tried again after this, then after twice as long, and so on
/// up to some thirty times this.
const READ_AGAIN: Duration = Duration::from_secs(1);

/// The outcome of a write that the audit file has as unknown.
#[derive(Clone, Debug)]
pub struct Learned {
    /// The write.
    pub step: Step,
    /// `taken`, `conflict`, `not carried out`.
    pub result: AuditResult,
    /// The reason why the outcome is known now.
    pub detail: String,
    /// The object as the write left it, if it arrived.
    pub written: Option<Document>,
}

impl Follow {
    /// Determines an unknown outcome from the object, read once there is a link again, and
    /// continues to follow if the write was carried out.
    pub fn read_back(&mut self, found: &ReadObject, now: Timestamp) {
        let Phase::Unknown { why, unchanged } = &self.phase else { return };
        let kind = self.target.kind();
        let found = match found {
            ReadObject::There(document) => document,
            ReadObject::Gone if self.removes() => {
                self.phase = Phase::Done;
                return self.learn(AuditResult::Applied, format!("read back: the {kind} is gone"));
            }
            ReadObject::Gone => {
                let said = format!("read back: the {kind} was removed meanwhile");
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
        // The store keeps no versions of networks, secrets and configs: those are read again after a while.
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
            // Compared with the spec before the write: that difference is right whether the write arrived or not.
            let changed = difference(before, &found.spec);
            let said = format!("read back: somebody else has changed the {kind} since ({changed})");
            self.phase = Phase::Failed(format!("{said}; look at it before you try again"));
            self.learn(AuditResult::Conflict, said);
        }
    }

    /// The node itself says that it is a worker, and no manager is left to ask: its demotion is carried out.
    pub fn hear_of_worker(&mut self) {
        if self.change != Change::Node(NodeChange::Role(Role::Worker)) {
            return;
        }
        match self.phase {
            Phase::Converging => {}
            Phase::Unknown { .. } => {
                self.learn(AuditResult::Applied, "the node says that it is a worker".into())
            }
            _ => return,
        }
        (self.phase, self.total) = (Phase::Done, 0);
    }

    /// Whether the object must be read to learn the outcome of the write.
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

    /// An unknown outcome becomes a known one when nothing has changed for long enough.
    pub(super) fn end_doubt(&mut self, now: Timestamp) {
        if let Phase::Unknown { why, unchanged: Some(since) } = &self.phase
            && since.age(now) >= DOUBT
        {
            let why = why.clone();
            self.phase = Phase::Failed(format!("not carried out ({why})"));
            self.learn(
                AuditResult::NotApplied,
                "read back: nothing has changed for a minute".into(),
            );
        }
    }

    fn learn(&mut self, result: AuditResult, detail: String) {
        self.learned = Some(Learned { step: (*self.step).clone(), result, detail, written: None });
    }

    /// The outcome that was learned since this was asked last, to be recorded.
    pub fn take_learned(&mut self) -> Option<Learned> {
        self.learned.take()
    }
}
