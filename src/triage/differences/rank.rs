//! Orders the rows by relevance, and removes those that repeat another.

use std::{cmp::Reverse, collections::HashMap, mem::discriminant};

use super::{Difference, Focus, distance, focus::INCIDENT_SPREAD};
use crate::{
    cluster::{Fact, Observation, Service, Store, Timestamp},
    logs::{LogLevel, variant_key},
    triage::evidence::Scope,
};

/// The rows beyond this number are not compared with each other.
const MAX_COMPARED_ROWS: usize = 300;

/// The groups of rows, most relevant first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Relevance {
    /// The row began at the moment, in a suspect or a neighbor.
    AtMoment,
    /// The row continues, in a suspect or a service that the user has named.
    Involved,
    Continuing,
    Ended,
    /// Healthy services have such rows all the time.
    Routine,
}

/// Returns the rows by relevance, and the number of those that a finished incident has absorbed.
pub(super) fn rank(
    store: &Store,
    rows: Vec<Difference>,
    scope: &Scope,
    focus: &Focus<'_>,
) -> (Vec<Difference>, usize) {
    let rows = rows.into_iter().filter_map(|row| Some((relevance(&row, scope, focus)?, row)));
    let mut rows = Vec::from_iter(rows);
    if scope.services.is_none() && rows.iter().all(|(group, _)| *group == Relevance::Routine) {
        rows.clear();
    }
    rows.sort_by_cached_key(|(group, Difference { observation, name, .. })| {
        // Newer rows come first, but the first line of a burst usually states its subject.
        let (second, nanos) = observation.began_at.map(Timestamp::secs_and_nanos).unzip();
        (*group, Reverse((weight(observation), second)), nanos, name.clone())
    });
    let mut folded = rows.split_off(MAX_COMPARED_ROWS.min(rows.len())).len();

    let (mut kept, mut counts) = (Vec::<(Relevance, usize, Difference)>::new(), HashMap::new());
    for (group, row) in rows {
        let is_finished = group >= Relevance::Ended;
        if let Some((.., first)) =
            kept.iter_mut().find(|(.., first)| is_finished && is_same_incident(store, first, &row))
        {
            // The row about the failed requests quotes their error.
            match first.name == row.name && first.quote().is_none() && row.quote().is_some() {
                true => first.observation.line = row.observation.line,
                false => folded += 1,
            }
        } else if !kept.iter().any(|(.., earlier)| repeats(&row, earlier)) {
            let count = counts.entry(row.name.clone()).and_modify(|count| *count += 1).or_insert(0);
            kept.push((group, *count, row));
        }
    }
    // Each service gets a row before any gets a second. Only an involved service is exempt, for as
    // many rows as their weight justifies.
    kept.sort_by_key(|&(group, count, ref row)| {
        let is_first = group <= Relevance::Involved && 2 * count <= weight(&row.observation);
        (if is_first { group } else { group.max(Relevance::Ended) }, count, group)
    });
    let ranked = kept.into_iter().enumerate().map(|(rank, (.., row))| Difference { rank, ..row });
    (ranked.collect(), folded)
}

/// Returns `None` for the usual errors of a service that nobody has asked about.
fn relevance(row: &Difference, scope: &Scope, focus: &Focus<'_>) -> Option<Relevance> {
    let (observation, id) = (&row.observation, row.subject.service());
    let is_among = |services: &[&Service]| services.iter().any(|service| Some(&service.id) == id);
    let is_named = scope.services.is_some() && id.is_some_and(|id| scope.includes(id));
    let is_suspect = is_named || focus.is_current && is_among(&focus.suspects);
    // Unless the user has asked about it, a finished incident may not be what they are looking for.
    let is_in_question = focus.is_current || scope.at.is_some() || scope.services.is_some();
    let is_neighbor = id.is_none() || is_among(&focus.services);
    // A change is a single event, but its effect continues.
    let continues = observation.continues() || observation.fact.is_change();
    Some(match observation.fact {
        Fact::RecurringLine { .. } if !is_suspect => return None,
        _ if is_in_question && is_neighbor && is_at_moment(observation, focus) => {
            Relevance::AtMoment
        }
        _ if is_suspect && continues => Relevance::Involved,
        _ if weight(observation) == 0 && scope.at.is_none() => Relevance::Routine,
        _ if continues => Relevance::Continuing,
        _ => Relevance::Ended,
    })
}

fn is_at_moment(observation: &Observation, focus: &Focus<'_>) -> bool {
    let Some((began_at, at)) = observation.began_at.zip(focus.moment) else {
        return observation.continues() && !matches!(observation.fact, Fact::RecurringLine { .. });
    };
    // Something that lasted a while and has ended is no part of an incident that continues.
    let is_over = observation.ended_at.is_some_and(|end| began_at.age(end) > INCIDENT_SPREAD / 6);
    distance(began_at, at) <= INCIDENT_SPREAD && !(is_over && focus.is_current)
}

/// Returns how much an observation usually explains. It doesn't measure whether anything is wrong.
fn weight(observation: &Observation) -> usize {
    match observation.fact {
        Fact::OddReplica { .. } | Fact::Unacknowledged { .. } | Fact::Crashed { .. } => 8,
        _ if observation.is_incident() && !observation.continues() => 7,
        Fact::NewLine { level: LogLevel::Error, .. } | Fact::AcceptQueue { .. } => 6,
        Fact::Created | Fact::Changed(_) | Fact::MoreRequests { .. } => 5,
        Fact::NewLine { level: LogLevel::Warning, .. }
        | Fact::Restarted(_)
        | Fact::FileWritten { .. } => 4,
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
