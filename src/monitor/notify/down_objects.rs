//! Tracks which of the services and sites that are down an open alert has named.
//!
//! A grouped problem opens no alert of its own, so an update to the open alert has to name it.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use skep_base::sort::SharedSort;
use skep_cluster::Timestamp;

use super::{alert::Alert, open_alert::RECURRENCE_WINDOW};

/// Each recent update lengthens the pause before the next one by this much. Services that fail one
/// after another then share a few messages.
const PAUSE_PER_UPDATE: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, Default)]
pub(super) struct DownObjects {
    /// When each object that has been named was last seen to be down.
    named: HashMap<String, Timestamp>,
    /// When each object that has not been named went down.
    unnamed: HashMap<String, Timestamp>,
    /// When recent updates have named further objects.
    updates: Vec<Timestamp>,
}

impl DownObjects {
    /// Starts with the objects that `alert` names.
    pub fn named_by(alert: &Alert, now: Timestamp) -> Self {
        let named = alert.down.iter().map(|name| (name.clone(), now)).collect();
        Self { named, ..Self::default() }
    }

    /// Records the objects that are `down`. Those in `reported` have an open alert of their own.
    pub fn observe(&mut self, down: &[&str], reported: &HashSet<String>, now: Timestamp) {
        // An object that has been up for this long is reported again if it goes down.
        self.named.retain(|_, seen_at| seen_at.age(now) < RECURRENCE_WINDOW);
        self.updates.retain(|at| at.age(now) < RECURRENCE_WINDOW);
        let earlier = std::mem::take(&mut self.unnamed);
        for &name in down.iter().filter(|name| !reported.contains(**name)) {
            if let Some(seen_at) = self.named.get_mut(name) {
                *seen_at = now;
            } else {
                let since = earlier.get(name).copied().unwrap_or(now);
                self.unnamed.insert(name.to_owned(), since);
            }
        }
    }

    /// Returns true if an object that has not been named has been down for `open_after`.
    pub fn is_update_due(&self, open_after: Duration, now: Timestamp) -> bool {
        let recent_updates = u32::try_from(self.updates.len()).unwrap_or(u32::MAX);
        let pause = PAUSE_PER_UPDATE.saturating_mul(recent_updates);
        let has_paused = self.updates.last().is_none_or(|at| at.age(now) >= pause);
        has_paused && self.unnamed.values().any(|since| since.age(now) >= open_after)
    }

    /// Records that `alert` is being sent, and moves its new objects to the front of its list.
    pub fn record_update(&mut self, alert: &mut Alert, now: Timestamp) {
        alert.down.shared_sort_by_key(|name| !self.unnamed.contains_key(name));
        if !self.unnamed.is_empty() {
            self.updates.push(now);
        }
        self.named.extend(self.unnamed.drain().map(|(name, _)| (name, now)));
    }
}
