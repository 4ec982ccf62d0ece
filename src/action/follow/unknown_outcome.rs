//! Resolves writes with an unknown outcome by reading the object back.

use std::time::Duration;

use super::{ActionTracker, Phase, contains_change, describe_difference};
use crate::{
    action::plan::{Change, Document, NodeChange, ReadBack, Step, Target},
    cluster::{AuditResult, Role, Store, Timestamp},
};

/// How long an object must stay unchanged before a write counts as not applied. The write can
/// arrive late, because a stalled connection delivers its buffered data when it recovers.
pub(super) const LATE_WRITE_WINDOW: Duration = Duration::from_secs(60);

/// Base delay for retrying a failed read. The delay doubles with each failure, up to 32 times this.
const READ_RETRY_DELAY: Duration = Duration::from_secs(1);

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

impl ActionTracker {
    /// Resolves an unknown outcome from the object as read after reconnecting. Tracking continues
    /// if the write was applied.
    pub fn read_back(&mut self, found: &ReadBack, now: Timestamp) {
        let Phase::Unknown { reason, unchanged_since: unchanged } = &self.phase else { return };
        let kind = self.target.kind();
        let found = match found {
            ReadBack::Found(document) => document,
            ReadBack::NotFound if self.is_removal() => {
                self.phase = Phase::Done;
                return self.set_resolved_outcome(
                    AuditResult::Applied,
                    format!("read back: the {kind} was removed"),
                );
            }
            ReadBack::NotFound => {
                let message = format!("read back: the {kind} has since been removed");
                self.phase = Phase::Failed(message.clone());
                return self.set_resolved_outcome(AuditResult::Conflict, message);
            }
            ReadBack::Unreadable(_) => {
                let attempts = self.read_backoff.0 + 1;
                let wait = READ_RETRY_DELAY.saturating_mul(1 << attempts.min(5));
                self.read_backoff = (attempts, Some(now.saturating_add(wait)));
                return;
            }
        };
        // The store has no versions for networks, secrets and configs, so poll those instead.
        let is_listed = !matches!(self.target, Target::Object(..));
        self.read_backoff = (0, (!is_listed).then(|| now.saturating_add(READ_RETRY_DELAY * 5)));
        self.read_version = self.read_version.max(found.version);
        let (before, after) = (&self.step.before, &self.step.after);
        if found.version > self.step.version && contains_change(before, after, &found.spec) {
            self.mark_applied(found.version);
            self.set_resolved_outcome(
                AuditResult::Applied,
                format!("read back: version {}", found.version),
            );
            self.resolved_outcome
                .iter_mut()
                .for_each(|outcome| outcome.written = Some((**found).clone()));
        } else if self.step.is_unchanged_in(found) {
            let unchanged = Some(unchanged.unwrap_or(now));
            self.phase = Phase::Unknown { reason: reason.clone(), unchanged_since: unchanged };
        } else {
            // Compare with the old spec, which is accurate whether or not the write was applied.
            let changed = describe_difference(before, &found.spec);
            let message = format!("read back: another update has changed the {kind} ({changed})");
            self.phase = Phase::Failed(format!("{message}; check it before you retry"));
            self.set_resolved_outcome(AuditResult::Conflict, message);
        }
    }

    /// Completes a demotion when the node itself reports that it is a worker and no manager is left
    /// to confirm it.
    pub fn confirm_demotion(&mut self) {
        if self.change != Change::Node(NodeChange::Role(Role::Worker)) {
            return;
        }
        match self.phase {
            Phase::Converging => {}
            Phase::Unknown { .. } => self.set_resolved_outcome(
                AuditResult::Applied,
                "the node reports that it is a worker".into(),
            ),
            _ => return,
        }
        (self.phase, self.total) = (Phase::Done, 0);
    }

    /// Returns true if the object should be read now to resolve an unknown outcome.
    pub fn needs_read_back(&self, store: &Store, now: Timestamp) -> bool {
        let newest = match &self.target {
            Target::Service(id) => store.service(id).map(|s| s.version),
            Target::Node(id) => store.node(id).map(|n| n.version),
            Target::Object(..) | Target::New(..) => None,
        };
        let has_changed =
            newest.is_none_or(|version| version > self.read_version.max(self.step.version));
        matches!(self.phase, Phase::Unknown { .. })
            && Some(now) >= self.read_backoff.1
            && (self.read_version == 0 || has_changed)
    }

    /// Marks a write as not applied once the object has been unchanged for `DOUBT`.
    pub(super) fn expire_unknown_outcome(&mut self, now: Timestamp) {
        if let Phase::Unknown { reason, unchanged_since: Some(since) } = &self.phase
            && since.age(now) >= LATE_WRITE_WINDOW
        {
            let reason = reason.clone();
            self.phase = Phase::Failed(format!("not applied ({reason})"));
            self.set_resolved_outcome(
                AuditResult::NotApplied,
                "read back: nothing has changed for a minute".into(),
            );
        }
    }

    fn set_resolved_outcome(&mut self, result: AuditResult, detail: String) {
        self.resolved_outcome =
            Some(ResolvedOutcome { step: (*self.step).clone(), result, detail, written: None });
    }

    /// Takes the newly resolved outcome, if any, so that the caller can add it to the audit log.
    pub fn take_resolved_outcome(&mut self) -> Option<ResolvedOutcome> {
        self.resolved_outcome.take()
    }
}
