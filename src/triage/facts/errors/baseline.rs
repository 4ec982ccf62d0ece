//! The errors that the previous spec logged, which decide whether an error is new.

use std::{
    collections::{HashMap, HashSet},
    fmt,
};

use skep_cluster::{
    Timestamp,
    logs::{MAX_GROUPS, MIN_WORDS_WITH_VARIABLE, NameId, Recurrence, VARIABLE_WORD},
};

use super::{LogScan, TaskLog};
use crate::facts::sites::Traffic;

/// The number of different words at one position that show the position to be a variable.
const MIN_WORDS_AT_VARIABLE: usize = 3;

/// Whether an error came with the current spec.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Novelty {
    /// Tasks of the current spec log the error, and those of the previous spec did not.
    New,
    Old,
    Unknown,
}

/// The reason that a baseline can't show an error to be new.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum BaselineGap {
    NewService,
    /// The old tasks or their containers have been removed.
    Gone,
    /// The old tasks failed or were replaced at once.
    NeverRan,
    /// Log rotation has deleted the startup. Errors after the startup can still be judged.
    NoStartup,
    TooManyErrors,
    Unreadable {
        task: String,
        reason: String,
    },
}

impl fmt::Display for BaselineGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NewService => write!(f, "the service has no previous spec"),
            Self::Gone => write!(f, "the logs of the old tasks are gone"),
            Self::NeverRan => write!(f, "the old tasks did not stay up"),
            Self::NoStartup => write!(f, "the logs of the old tasks lack their first minute"),
            Self::TooManyErrors => {
                write!(f, "the old tasks logged over {MAX_GROUPS} different errors")
            }
            Self::Unreadable { task, reason } => write!(f, "can't read the old {task}: {reason}"),
        }
    }
}

/// What a log must contain for the baseline to be complete.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Requirement {
    /// A log that starts later has lost its startup.
    pub first_line_by: Timestamp,
    pub has_stopped: bool,
}

/// The patterns of the errors that old tasks logged.
#[derive(Clone, Debug, Default)]
pub struct Baseline {
    patterns: HashSet<String>,
    /// The warnings and the ordinary lines, by their patterns.
    pub(crate) other_lines: HashMap<String, Recurrence>,
    /// The paths that the old tasks have served.
    pub(super) usual_paths: HashSet<NameId>,
    gap: Option<BaselineGap>,
}

impl Baseline {
    pub(super) fn missing(gap: BaselineGap) -> Self {
        Self { gap: Some(gap), ..Self::default() }
    }

    pub(crate) fn of_patterns(patterns: HashSet<String>) -> Self {
        Self { patterns, ..Self::default() }
    }

    pub fn gap(&self) -> Option<&BaselineGap> {
        self.gap.as_ref()
    }

    pub(super) fn has_line(&self, pattern: &str) -> bool {
        self.patterns.contains(pattern) || self.other_lines.contains_key(pattern)
    }

    /// Adds the errors of an old task.
    pub(super) fn add(&mut self, log: &TaskLog, scan: LogScan) {
        let mut gap = log.requirement.and_then(|requirement| requirement.gap(log, &scan));
        self.usual_paths.extend(Traffic::new(scan.groups.request_log).usual_paths);
        self.patterns.extend(scan.groups.errors.by_pattern.into_keys());
        for (pattern, group) in
            scan.groups.infos.by_pattern.into_iter().chain(scan.groups.warnings.by_pattern)
        {
            if self.other_lines.len() < 2 * MAX_GROUPS {
                self.other_lines.entry(pattern).or_default().merge(&group.recurrence);
            }
        }
        if scan.groups.errors.ungrouped > 0 || self.patterns.len() > MAX_GROUPS {
            self.patterns = self.patterns.drain().take(MAX_GROUPS).collect();
            gap = Some(BaselineGap::TooManyErrors);
        }
        if gap.is_some() && matches!(self.gap, None | Some(BaselineGap::NoStartup)) {
            self.gap = gap;
        }
    }

    /// Judges an error of the current spec. `outlasts_startup` is true if a task logged it after
    /// its startup.
    pub fn novelty(&self, pattern: &str, outlasts_startup: bool) -> Novelty {
        match self.gap {
            _ if self.contains(pattern) => Novelty::Old,
            None => Novelty::New,
            Some(BaselineGap::NoStartup) if outlasts_startup => Novelty::New,
            Some(_) => Novelty::Unknown,
        }
    }

    /// Returns true if the old tasks logged `pattern`, or the same message about other values that
    /// a pattern keeps, such as user names.
    pub(crate) fn contains(&self, pattern: &str) -> bool {
        if self.patterns.contains(pattern) {
            return true;
        }
        let words: Vec<&str> = pattern.split(' ').collect();
        let mut variants = HashMap::new();
        for (position, known) in self.patterns.iter().filter_map(|p| only_difference(&words, p)) {
            // A merged group stands for all of its variants.
            if [words[position], known].contains(&VARIABLE_WORD) {
                return true;
            }
            *variants.entry(position).or_insert(0) += 1;
        }
        words.len() >= MIN_WORDS_WITH_VARIABLE
            && variants.values().any(|n| *n >= MIN_WORDS_AT_VARIABLE)
    }
}

/// Returns the only word in which `other` differs from `words`, with its position.
fn only_difference<'o>(words: &[&str], other: &'o str) -> Option<(usize, &'o str)> {
    let mut others = other.split(' ');
    let mut difference = None;
    for (position, word) in words.iter().enumerate() {
        let other = others.next()?;
        if other != *word && difference.replace((position, other)).is_some() {
            return None;
        }
    }
    difference.filter(|_| others.next().is_none())
}

impl Requirement {
    fn gap(&self, log: &TaskLog, scan: &LogScan) -> Option<BaselineGap> {
        if let Some(reason) = scan.failure.clone() {
            return Some(BaselineGap::Unreadable { task: log.name.clone(), reason });
        }
        match scan.oldest {
            // Only a read from the start shows where the log begins.
            _ if log.since.is_some() => None,
            // A manager responds with an empty log for a container that has been removed.
            None => self.has_stopped.then_some(BaselineGap::Gone),
            Some(oldest) if oldest <= self.first_line_by => None,
            Some(_) => Some(BaselineGap::NoStartup),
        }
    }
}
