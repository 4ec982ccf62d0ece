//! Stores groups of errors by their pattern, in bounded memory.

use std::{
    cmp::Reverse,
    collections::{HashMap, hash_map::Entry},
};

use skep_base::sort::SharedSort;

use super::{ErrorKind, ProxyError, Quote, Recurrence};

/// The maximum number of groups in a table. Further errors are only counted.
pub const MAX_GROUPS: usize = 1_000;
/// The size at which a table is reduced to [`MAX_GROUPS`].
/// Until then, a new group has time to recur.
const COMPACTION_SIZE: usize = MAX_GROUPS + MAX_GROUPS / 2;
/// The number of spans into which a group's trend divides the period.
pub const TREND_CELLS: usize = 8;
/// Stands for the word in which the patterns of a merged group differ.
pub const VARIABLE_WORD: &str = "<*>";
/// The minimum number of words in patterns that are merged. In a shorter pattern, one word carries
/// too much of the meaning.
pub const MIN_WORDS_WITH_VARIABLE: usize = 4;
/// The minimum number of patterns that must differ in the same word before they are merged.
const MIN_MERGED_VARIANTS: usize = 6;

/// What the lines of a group report.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupKind {
    Error,
    Warning,
    /// Lines below the warning level, other than those of an access log.
    Info,
    /// The requests for one path that failed with this status.
    FailedPath(u16),
    /// All requests that failed with this status.
    FailedRequests(u16),
}

impl GroupKind {
    pub fn is_request(self) -> bool {
        matches!(self, Self::FailedPath(_) | Self::FailedRequests(_))
    }
}

/// The occurrences of one error. Times are nanoseconds since the Unix epoch.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorGroup {
    pub kind: GroupKind,
    /// The line that states the last occurrence.
    pub example: Quote,
    /// The message of that line. For a request, it is the method and the pattern of the path.
    pub message: Quote,
    /// The host that an outer exception names. It is never shown.
    pub outer_host: Option<String>,
    pub count: u64,
    pub first: i64,
    pub last: i64,
    pub recurrence: Recurrence,
    pub trend: [u64; TREND_CELLS],
}

/// An [`ErrorGroup`], possibly with more facts about it.
pub trait Group {
    fn occurrences(&self) -> &ErrorGroup;
    /// Adds the occurrences of `other`.
    fn merge(&mut self, other: Self);
}

impl Group for ErrorGroup {
    fn occurrences(&self) -> &ErrorGroup {
        self
    }

    fn merge(&mut self, other: Self) {
        self.first = self.first.min(other.first);
        self.count += other.count;
        self.recurrence.merge(&other.recurrence);
        self.trend.iter_mut().zip(other.trend).for_each(|(cell, count)| *cell += count);
        if other.last >= self.last {
            self.last = other.last;
            self.example = other.example;
            self.message = other.message;
        }
    }
}

/// Groups by their pattern.
#[derive(Clone, Debug)]
pub struct GroupTable<G = ErrorGroup> {
    pub by_pattern: HashMap<String, G>,
    /// The number of occurrences whose groups had to make room for more frequent ones.
    pub ungrouped: u64,
}

impl<G> Default for GroupTable<G> {
    fn default() -> Self {
        Self { by_pattern: HashMap::new(), ungrouped: 0 }
    }
}

impl<G: Group> GroupTable<G> {
    pub fn add(&mut self, pattern: String, group: G) {
        self.insert(pattern, group);
        if self.by_pattern.len() >= COMPACTION_SIZE {
            self.compact();
        }
    }

    /// Merges the variants of each message, and then enforces [`MAX_GROUPS`].
    pub fn compact(&mut self) {
        for (template, variants) in self.variants() {
            self.merge_variants(&template, variants);
        }
        if self.by_pattern.len() > MAX_GROUPS {
            self.drop_rarest();
        }
    }

    fn insert(&mut self, pattern: String, group: G) {
        match self.by_pattern.entry(pattern) {
            Entry::Occupied(known) => known.into_mut().merge(group),
            Entry::Vacant(slot) => drop(slot.insert(group)),
        }
    }

    /// Returns the sets of patterns that differ in one word, largest first. Each has its template,
    /// in which that word is [`VARIABLE_WORD`].
    fn variants(&self) -> Vec<(String, Vec<String>)> {
        let mut sets: HashMap<(&str, &str), Vec<&str>> = HashMap::new();
        for pattern in self.by_pattern.keys() {
            if pattern.split(' ').count() < MIN_WORDS_WITH_VARIABLE {
                continue;
            }
            // The first word is never a variable. It names the action or the exception.
            for (space, _) in pattern.match_indices(' ') {
                let (before, rest) = pattern.split_at(space + 1);
                let after = &rest[rest.find(' ').unwrap_or(rest.len())..];
                sets.entry((before, after)).or_default().push(pattern);
            }
        }
        let sets = sets.into_iter().filter(|(_, patterns)| patterns.len() > 1);
        let mut sets = Vec::from_iter(sets.map(|((before, after), patterns)| {
            let patterns = Vec::from_iter(patterns.into_iter().map(str::to_owned));
            (format!("{before}{VARIABLE_WORD}{after}"), patterns)
        }));
        sets.shared_sort_by(|a, b| (b.1.len(), &a.0).cmp(&(a.1.len(), &b.0)));
        sets
    }

    fn merge_variants(&mut self, template: &str, mut patterns: Vec<String>) {
        let is_enough = |patterns: &[String]| {
            patterns.len() >= MIN_MERGED_VARIANTS || self.by_pattern.contains_key(template)
        };
        if !is_enough(&patterns) {
            return;
        }
        let kind = ErrorKind::of(template);
        // The word may be the server that is down, which the rules need to know.
        if kind.is_some_and(ErrorKind::is_connection_failure) {
            return;
        }
        let group_of = |pattern: &String| self.by_pattern.get(pattern).map(Group::occurrences);
        let total: u64 = patterns.iter().filter_map(group_of).map(|group| group.count).sum();
        patterns.retain(|pattern| {
            // A larger set may have taken the group.
            let Some(group) = group_of(pattern) else { return false };
            let outweighs_the_rest = group.count > total / 2;
            let states_own_reason = ErrorKind::of(pattern) != kind;
            let is_about_one_site =
                ProxyError::parse(&group.example).is_some_and(|e| e.labeled_object().is_some());
            !(outweighs_the_rest || states_own_reason || is_about_one_site)
        });
        if is_enough(&patterns) {
            for pattern in patterns {
                if let Some(group) = self.by_pattern.remove(&pattern) {
                    self.insert(template.to_owned(), group);
                }
            }
        }
    }

    /// Keeps the most frequent groups. In a tie, failed requests are dropped first, because they
    /// may come from a scanner, and then the oldest groups.
    fn drop_rarest(&mut self) {
        let mut groups = Vec::from_iter(self.by_pattern.drain());
        groups.shared_sort_by_key(|(_, group)| {
            let group = group.occurrences();
            (Reverse(group.count), group.kind.is_request(), Reverse(group.last))
        });
        let dropped = groups.drain(MAX_GROUPS..);
        self.ungrouped += dropped.map(|(_, group)| group.occurrences().count).sum::<u64>();
        self.by_pattern.extend(groups);
    }
}
