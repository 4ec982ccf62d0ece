//! Orders the rows by relevance, and removes those that repeat another.

use std::{cmp::Reverse, collections::HashMap, mem::discriminant, time::Duration};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, Store, Timestamp,
    evidence::{Fact, Observation},
    logs::{LogLevel, variant_key},
};

use super::{Difference, distance};
use crate::evidence::focus::{Focus, INCIDENT_SPREAD};

/// The rows beyond this number are not compared with each other.
const MAX_COMPARED_ROWS: usize = 300;

/// How long a change ranks as if it continued.
const RECENT_CHANGE: Duration = Duration::from_secs(300);

/// The groups of rows, most relevant first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Relevance {
    /// The row is about a named service, or began at the moment in a suspect or a neighbor.
    InQuestion,
    /// The row continues in a suspect.
    Suspect,
    Continuing,
    Ended,
    /// Healthy services have such rows all the time.
    Routine,
}

/// Returns the rows by relevance, and the number of those that a finished incident has absorbed.
pub(super) fn rank(
    store: &Store,
    rows: Vec<Difference>,
    focus: &Focus<'_>,
    now: Timestamp,
) -> (Vec<Difference>, usize) {
    let rows = rows.into_iter().filter_map(|row| Some((relevance(&row, focus, now)?, row)));
    let mut rows = Vec::from_iter(rows);
    if focus.named.is_empty() && rows.iter().all(|(group, _)| *group == Relevance::Routine) {
        rows.clear();
    }
    rows.shared_sort_by_cached_key(|(group, Difference { observation, name, .. })| {
        // Newer rows come first, but the first line of a burst usually states its subject.
        let (second, nanos) = observation.began_at.map(Timestamp::secs_and_nanos).unzip();
        (*group, Reverse((weight(observation), second)), nanos, name.clone())
    });
    let mut folded = rows.split_off(MAX_COMPARED_ROWS.min(rows.len())).len();

    let mut kept = Vec::<(Relevance, usize, Difference)>::new();
    let mut counts = HashMap::new();
    for (group, row) in rows {
        let is_finished = !is_at_moment(&row.observation, focus);
        if let Some((.., first)) =
            kept.iter_mut().find(|(.., first)| is_finished && is_same_incident(store, first, &row))
        {
            // The row about the failed requests quotes their error.
            if first.name == row.name && first.quote().is_none() && row.quote().is_some() {
                first.observation.line = row.observation.line;
            } else {
                folded += 1;
            }
        } else if !kept.iter().any(|(.., earlier)| repeats(&row, earlier)) {
            let count = counts.entry(row.name.clone()).and_modify(|count| *count += 1).or_insert(0);
            kept.push((group, *count, row));
        }
    }
    // Each service gets a row before any gets a second. Only a suspect is exempt, for as
    // many rows as their weight justifies.
    kept.shared_sort_by_key(|&(group, count, ref row)| {
        let max_count = if focus.suspects(row) { weight(&row.observation) / 2 } else { 0 };
        if group <= Relevance::Suspect && (count <= max_count || focus.names(row)) {
            (group, count, None)
        } else {
            (
                group.max(Relevance::Ended),
                count,
                Some((group, Reverse(row.observation.began_at.unwrap_or(now)))),
            )
        }
    });
    let ranked = kept.into_iter().enumerate().map(|(rank, (.., row))| Difference { rank, ..row });
    (ranked.collect(), folded)
}

/// Returns `None` for the routine lines and the usual errors of a service that is not a suspect.
fn relevance(row: &Difference, focus: &Focus<'_>, now: Timestamp) -> Option<Relevance> {
    let observation = &row.observation;
    let id = row.subject.service();
    let is_neighbor = id.is_none() || focus.services.iter().any(|s| Some(&s.id) == id);
    let is_recent = observation.began_at.is_some_and(|at| at.age(now) < RECENT_CHANGE);
    let is_change = observation.fact.is_change();
    Some(match observation.fact {
        Fact::RecurringLine { .. } if !focus.suspects(row) => return None,
        _ if is_neighbor && is_at_moment(observation, focus) => Relevance::InQuestion,
        Fact::NewLine { level, .. } if level < LogLevel::Warning && !focus.suspects(row) => {
            return None;
        }
        _ if weight(observation) == 0 && !focus.is_asked => Relevance::Routine,
        _ if focus.names(row) && !focus.is_asked => Relevance::InQuestion,
        _ if focus.suspects(row) && (observation.continues() || is_change) => Relevance::Suspect,
        _ if observation.continues() || is_change && is_recent => Relevance::Continuing,
        _ => Relevance::Ended,
    })
}

fn is_at_moment(observation: &Observation, focus: &Focus<'_>) -> bool {
    let Some(began_at) = observation.began_at else {
        return focus.is_current && !matches!(observation.fact, Fact::RecurringLine { .. });
    };
    // A finished incident gets priority only if the user has asked about its time.
    let is_over = observation.ended_at.is_some_and(|end| began_at.age(end) > INCIDENT_SPREAD / 6);
    focus.moment.is_some_and(|at| distance(began_at, at) <= INCIDENT_SPREAD)
        && (focus.is_asked || focus.is_current && !is_over)
}

/// Returns how much an observation usually explains. It doesn't measure whether anything is wrong.
fn weight(observation: &Observation) -> usize {
    match observation.fact {
        Fact::OddReplica { .. } | Fact::Unacknowledged { .. } | Fact::Crashed { .. } => 8,
        _ if observation.is_incident() && !observation.continues() => 7,
        Fact::NewLine { level: LogLevel::Error, .. } | Fact::AcceptQueue { .. } => 6,
        Fact::Created | Fact::Changed(_) | Fact::MoreRequests { .. } => 5,
        Fact::NewLine { level: LogLevel::Warning, .. } => 5,
        Fact::StoppedLine { .. } | Fact::StoppedRequests { .. } if observation.continues() => 5,
        Fact::Restarted(_) | Fact::FileWritten { .. } => 4,
        Fact::Status { .. } | Fact::Slower { .. } | Fact::UnreadData { count: 2.., .. } => 3,
        Fact::UnreadData { .. } => 0,
        _ if observation.continues() => 2,
        _ => 0,
    }
}

/// Returns true if both rows began together in one stack, and have ended.
fn is_same_incident(store: &Store, a: &Difference, b: &Difference) -> bool {
    let start = |o: &Observation| o.began_at.filter(|_| !o.continues() && !o.fact.is_change());
    let stack = |row: &Difference| store.service(row.subject.service()?)?.stack.as_ref();
    let starts = start(&a.observation).zip(start(&b.observation));
    starts.is_some_and(|(a, b)| distance(a, b) <= INCIDENT_SPREAD)
        && (a.name == b.name || stack(a).is_some() && stack(a) == stack(b))
}

/// Returns true if `row` adds little to an `earlier` row.
fn repeats(row: &Difference, earlier: &Difference) -> bool {
    use Fact::{Changed, NewLine, OddReplica, RecurringLine, Status, StoppedLine, StoppedRequests};
    match (&row.observation.fact, &earlier.observation.fact) {
        _ if row.name != earlier.name => false,
        (NewLine { .. } | RecurringLine { .. }, _) => {
            row.quote().zip(earlier.quote()).is_some_and(|(a, b)| is_same_message(a, b))
        }
        (Changed(_), _) => false,
        // Finished incidents at different times are separate rows.
        _ if row.observation.is_incident() && !row.observation.continues() => false,
        (
            StoppedLine { .. } | StoppedRequests { .. },
            StoppedLine { .. } | StoppedRequests { .. },
        ) => true,
        (Status { status, .. }, OddReplica { status: same, .. } | Status { status: same, .. }) => {
            status == same
        }
        (fact, other) => discriminant(fact) == discriminant(other),
    }
}

pub(super) fn is_same_message(a: &str, b: &str) -> bool {
    variant_key(a) == variant_key(b)
}

impl Focus<'_> {
    pub(crate) fn names(&self, row: &Difference) -> bool {
        row.subject.service().is_some_and(|id| self.named.contains(id))
    }

    pub(crate) fn suspects(&self, row: &Difference) -> bool {
        let is_its_service = |service: &&Service| row.subject.service() == Some(&service.id);
        self.names(row) || self.is_current && self.suspects.iter().any(is_its_service)
    }
}
