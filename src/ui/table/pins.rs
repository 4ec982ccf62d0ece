//! Keeps failing rows in sight while a table is scrolled.
//!
//! A row that fails is sorted to the top, which is above the window of a scrolled table. Such rows
//! are pinned to the window's first lines, where they cover the rows that would be there.

use skep_config::Slot;

/// Pinned rows take at most one line in this many.
const LINES_PER_PIN: usize = 3;

/// The state of a row that is not simply healthy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Status {
    Failing,
    /// Most rows are in progress for a moment before they count as failing.
    InProgress,
}

impl Status {
    /// Returns the status that the color of a row's glyph stands for.
    pub fn of_glyph(slot: Slot) -> Option<Self> {
        match slot {
            Slot::Critical | Slot::Warn => Some(Self::Failing),
            Slot::Busy => Some(Self::InProgress),
            _ => None,
        }
    }
}

/// Remembers which rows the user saw before they changed their status.
#[derive(Debug)]
pub(super) struct Pins<Id> {
    /// The healthy rows of the last frame.
    seen_healthy: Vec<Id>,
    /// The rows that were on the screen when they stopped being healthy, the latest first.
    changed_in_sight: Vec<Id>,
}

impl<Id> Default for Pins<Id> {
    fn default() -> Self {
        Self { seen_healthy: Vec::new(), changed_in_sight: Vec::new() }
    }
}

impl<Id: Eq> Pins<Id> {
    /// Returns the rows that may be pinned, in the order of their claim to a line. `notable` has
    /// the index and the status of each row that is not healthy.
    pub fn candidates(
        &mut self,
        notable: &[(usize, Status)],
        id_of: impl Fn(usize) -> Id,
    ) -> Vec<usize> {
        let ids = Vec::from_iter(notable.iter().map(|(row, _)| id_of(*row)));
        self.changed_in_sight.retain(|id| ids.contains(id));
        for id in self.seen_healthy.drain(..).filter(|id| ids.contains(id)) {
            self.changed_in_sight.insert(0, id);
        }

        let mut claims = Vec::new();
        for ((row, status), id) in notable.iter().zip(&ids) {
            let recency = self.changed_in_sight.iter().position(|changed| changed == id);
            if recency.is_some() || *status == Status::Failing {
                // A healthy rollout must not displace a failure.
                claims.push((*status != Status::Failing, recency.unwrap_or(usize::MAX), *row));
            }
        }
        claims.sort_unstable();
        claims.into_iter().map(|(_, _, row)| row).collect()
    }

    /// Records the healthy rows that a frame shows.
    pub fn set_seen_healthy(&mut self, ids: impl Iterator<Item = Id>) {
        self.seen_healthy.clear();
        self.seen_healthy.extend(ids);
    }
}

/// Returns the rows to pin to a window of `height` rows that starts at `offset`, in table order.
pub(super) fn choose(candidates: &[usize], offset: usize, height: usize) -> Vec<usize> {
    let max_pins = height / LINES_PER_PIN;
    let mut pinned = Vec::new();
    // Each pinned row covers a row of the window, which may be a candidate too.
    loop {
        let first_uncovered = offset + pinned.len();
        let hidden = candidates.iter().copied().filter(|row| *row < first_uncovered);
        let next = Vec::from_iter(hidden.take(max_pins));
        let is_stable = next.len() == pinned.len();
        pinned = next;
        if is_stable {
            pinned.sort_unstable();
            return pinned;
        }
    }
}
