//! Queues the notices for one cluster and one target, batches them and schedules retries.

use std::{
    collections::{BTreeMap, HashSet, VecDeque},
    time::Duration,
};

use serde::{Deserialize, Serialize};
use skep_base::backoff::Backoff;
use skep_cluster::Timestamp;
use skep_config::TargetKind;

use super::alert::Notice;

/// The number of queued notices above which the oldest are dropped.
pub const MAX_QUEUED_NOTICES: usize = 5_000;
const MAX_NOTICES_PER_MESSAGE: usize = 500;
/// The number of messages that may follow each other without a pause.
const BURST: u32 = 10;
/// The interval between messages after a burst. Notices accumulate into one message meanwhile.
const MESSAGE_INTERVAL: Duration = Duration::from_secs(30);
const RETRY_BACKOFF: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(5 * 60));
const MAX_RETRY_AFTER: Duration = Duration::from_secs(3_600);
/// Retries a request for about a day.
const MAX_HTTP_ATTEMPTS: u32 = 300;
/// A command that fails may still have done its work, so it is retried only a few times.
const MAX_COMMAND_ATTEMPTS: u32 = 3;
/// The pauses after which a dropped notice is queued again, unless a newer one has replaced it.
/// Without this, a short failure of a receiver would leave it with the wrong state for good.
const DEFERRAL_MINUTES: [u64; 5] = [1, 5, 30, 120, 600];

/// A failed attempt to deliver a message. The reason never contains the URL.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DeliveryError {
    #[error("{reason}")]
    Temporary { reason: String, retry_after: Option<Duration> },
    /// The receiver would reject the same message again.
    #[error("{0}")]
    Rejected(String),
}

impl DeliveryError {
    pub fn temporary(reason: impl ToString) -> Self {
        Self::Temporary { reason: reason.to_string(), retry_after: None }
    }

    /// Returns how long the receiver has asked senders to wait.
    pub fn retry_after(&self) -> Option<Duration> {
        match self {
            Self::Temporary { retry_after, .. } => {
                retry_after.map(|wait| wait.min(MAX_RETRY_AFTER))
            }
            Self::Rejected(_) => None,
        }
    }
}

/// What happens to a message after an attempt to deliver it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeliveryOutcome {
    Delivered,
    RetryIn(Duration),
    /// The message, which had this many notices, is given up. Those that still describe the
    /// current state are queued again later.
    Dropped(usize),
}

/// The undelivered notices. Serializing the outbox preserves them across a restart.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Outbox {
    /// The message that is being sent or is waiting for a retry.
    current: Vec<Notice>,
    queue: VecDeque<Notice>,
    /// The dropped notices by alert key, each with the time at which it is queued again.
    #[serde(default)]
    deferred: BTreeMap<String, (Timestamp, Notice)>,
    #[serde(skip)]
    is_sending: bool,
    #[serde(skip)]
    failed_attempts: u32,
    #[serde(skip)]
    not_before: Option<Timestamp>,
    /// The time at which a full burst is allowed again.
    #[serde(skip)]
    rested_at: Option<Timestamp>,
}

impl Outbox {
    /// Returns the number of notices that are queued or being sent.
    pub fn pending(&self) -> usize {
        self.current.len() + self.queue.len()
    }

    /// Queues notices. Returns the number of older notices that were dropped to make room.
    pub fn push(&mut self, notices: Vec<Notice>) -> usize {
        for notice in &notices {
            self.deferred.remove(&notice.alert.key);
        }
        self.queue.extend(notices);
        let excess = self.queue.len().saturating_sub(MAX_QUEUED_NOTICES);
        self.queue.drain(..excess);
        excess
    }

    /// Like [`Self::push`], but skips the alerts that already have a queued notice.
    pub fn push_resends(&mut self, mut notices: Vec<Notice>) -> usize {
        if notices.is_empty() {
            return 0;
        }
        let queued: HashSet<&str> = self.queue.iter().map(|n| n.alert.key.as_str()).collect();
        notices.retain(|notice| !queued.contains(notice.alert.key.as_str()));
        self.push(notices)
    }

    /// Sends nothing before `until`.
    pub fn postpone(&mut self, until: Timestamp) {
        self.not_before = self.not_before.max(Some(until));
    }

    /// Returns the notices of the next message if one is due. They are all open or all resolved.
    /// Report the result with [`Self::finish`].
    pub fn start(&mut self, kind: TargetKind, now: Timestamp) -> Option<Vec<Notice>> {
        if self.is_sending || self.not_before.is_some_and(|at| now < at) {
            return None;
        }
        if self.current.is_empty() {
            let due = self.deferred.values().filter(|(at, _)| *at <= now);
            self.push(due.map(|(_, notice)| notice.clone()).collect());
            let is_open = self.queue.front()?.is_open();
            // Alertmanager does its own grouping and rate limiting.
            if kind != TargetKind::Alertmanager {
                let rested_at = self.rested_at.map_or(now, |at| at.max(now));
                if now.age(rested_at) > MESSAGE_INTERVAL * (BURST - 1) {
                    return None;
                }
                self.rested_at = Some(rested_at.saturating_add(MESSAGE_INTERVAL));
            }
            self.take_batch(is_open);
        }
        self.is_sending = true;
        Some(self.current.clone())
    }

    /// Moves notices with the given status into the current message. Each alert contributes only
    /// its oldest notice, which keeps its notices in order.
    fn take_batch(&mut self, is_open: bool) {
        let mut seen = HashSet::new();
        for notice in std::mem::take(&mut self.queue) {
            let is_oldest = seen.insert(notice.alert.key.clone());
            let has_room = self.current.len() < MAX_NOTICES_PER_MESSAGE;
            if is_oldest && has_room && notice.is_open() == is_open {
                self.current.push(notice);
            } else {
                self.queue.push_back(notice);
            }
        }
    }

    /// Records the result of sending the message that [`Self::start`] returned.
    pub fn finish(
        &mut self,
        result: &Result<(), DeliveryError>,
        kind: TargetKind,
        now: Timestamp,
    ) -> DeliveryOutcome {
        self.is_sending = false;
        let max_attempts =
            if kind == TargetKind::Command { MAX_COMMAND_ATTEMPTS } else { MAX_HTTP_ATTEMPTS };
        let outcome = match result {
            Ok(()) => DeliveryOutcome::Delivered,
            Err(error @ DeliveryError::Temporary { .. })
                if self.failed_attempts + 1 < max_attempts =>
            {
                let backoff = RETRY_BACKOFF.delay_after(self.failed_attempts);
                let delay = backoff.max(error.retry_after().unwrap_or_default());
                self.failed_attempts += 1;
                self.postpone(now.saturating_add(delay));
                return DeliveryOutcome::RetryIn(delay);
            }
            Err(_) => {
                // Alertmanager gets the open alerts every minute anyway, and expires the others.
                if kind != TargetKind::Alertmanager {
                    self.defer_current(now);
                }
                DeliveryOutcome::Dropped(self.current.len())
            }
        };
        self.current.clear();
        self.failed_attempts = 0;
        outcome
    }

    /// Puts aside the notices of the current message that are the latest of their alerts.
    fn defer_current(&mut self, now: Timestamp) {
        let queued: HashSet<&str> = self.queue.iter().map(|n| n.alert.key.as_str()).collect();
        for notice in self.current.iter().filter(|n| !queued.contains(n.alert.key.as_str())) {
            if let Some(minutes) = DEFERRAL_MINUTES.get(notice.deferrals as usize)
                && self.deferred.len() < MAX_QUEUED_NOTICES
            {
                let at = now.saturating_add(Duration::from_secs(minutes * 60));
                let notice = Notice { deferrals: notice.deferrals + 1, ..notice.clone() };
                self.deferred.insert(notice.alert.key.clone(), (at, notice));
            }
        }
    }
}
