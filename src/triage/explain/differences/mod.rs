//! Lists what happened in a period, whether or not a rule can explain it.
//!
//! `observe` lists the observations of one service, `focus` finds the moment and the services that
//! matter most, and `rank` orders the rows.
//! The list never changes a problem, an exit code or an alert.

mod describe;
pub(crate) mod observe;
mod rank;

use std::{cmp::Reverse, collections::BTreeSet, sync::Arc, time::Duration};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Period, Service, ServiceId, Since, Store, Subject, Timestamp,
    evidence::{Fact, Observation},
    logs::Quote,
};

use super::why::Chain;
use crate::{
    evidence::{Scope, focus::Focus},
    facts::{observations, periods::QUIET_PERIOD},
    problem::{Certainty, RuleId},
};

const MAX_ROWS: usize = 20;
/// How far the period extends beyond the time in `--at`.
const AFTERMATH: Duration = Duration::from_secs(300);

/// An observation and its object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub subject: Subject,
    pub name: Arc<str>,
    pub observation: Observation,
    /// The text that follows the name. It is untrusted.
    pub text: String,
    /// True if a figure in the text covers only a part of a busy log.
    pub is_sample: bool,
    /// The number of rows that are more relevant.
    pub rank: usize,
}

#[derive(Clone, Debug)]
pub struct Differences {
    pub period: Period,
    /// The time in `--at`, or else the start of the problem or of the latest trouble.
    pub moment: Option<Timestamp>,
    /// True if the user has asked about a time.
    pub is_asked: bool,
    /// The most relevant rows, newest first.
    pub rows: Vec<Difference>,
    /// The number of observations that have no row.
    pub omitted: usize,
    /// The services whose logs don't reach back before the moment.
    pub without_baseline: Vec<Arc<str>>,
}

impl Difference {
    fn of_service(store: &Store, service: &Service, observation: Observation) -> Self {
        let task = match &observation.fact {
            Fact::OddReplica { replica, .. } => observations::task_of(store, service, replica),
            _ => None,
        };
        let subject = match task {
            Some(task) => Subject::Task(task.id.clone(), service.id.clone()),
            None => Subject::Service(service.id.clone()),
        };
        Self::new(store, (subject, service.name.clone()), observation)
    }

    fn new(store: &Store, (subject, name): (Subject, Arc<str>), observation: Observation) -> Self {
        let service = subject.service().and_then(|id| store.service_or_proxy(id));
        let is_counted = observation.fact.is_about_requests()
            || matches!(observation.fact, Fact::NewLine { .. } | Fact::RecurringLine { .. });
        let is_sample =
            is_counted && service.is_some_and(|s| observations::is_sampled(store, &s.id));
        let text = describe::describe(store, service, &observation)
            + if is_sample { " (in a sample)" } else { "" };
        Self { subject, name, observation, text, is_sample, rank: 0 }
    }

    /// Returns the line to show below the text.
    pub fn quote(&self) -> Option<&Quote> {
        let is_in_text = matches!(self.observation.fact, Fact::StoppedLine { .. });
        self.observation.line.as_ref().filter(|_| !is_in_text).map(|line| &line.text)
    }
}

impl Differences {
    /// Lists the period of `scope`. The rows leave out what the `chains` already show.
    pub(crate) fn new(
        store: &Store,
        (scope, named): (&Scope, &[ServiceId]),
        chains: &[Chain],
        now: Timestamp,
    ) -> Self {
        let is_asked = scope.at.is_some();
        let chains = if is_asked { &[] } else { chains };
        // A problem without a cause needs the list most.
        let problem = chains.iter().take(2).min_by_key(|c| c.root.certainty() == Certainty::Cause);
        let focus = Focus { named, ..Focus::new(store, scope, problem.map(|c| &*c.root), now) };
        let mut period = Period { from: scope.since.resolve(now), to: now };
        if let Some(at) = scope.at {
            period.to = at.saturating_add(AFTERMATH).min(now);
        } else if let Some(at) = focus.moment.filter(|at| focus.is_current && *at < period.from) {
            period.from = Since::Ago(QUIET_PERIOD).resolve(at);
        }
        // In a large cluster, most services have been neither read nor changed.
        let is_listed = |service: &&Service| {
            let has_evidence =
                store.recent_errors(&service.id).is_some() || service.updated >= Some(period.from);
            scope.includes(&service.id) && has_evidence && !service.is_one_off()
        };
        let mut services = Vec::from_iter(store.services().filter(is_listed));
        services.extend(&focus.services);
        services.shared_sort_by_key(|service| &service.id);
        services.dedup_by_key(|service| &service.id);

        let tasks = services.iter().flat_map(|service| observations::tasks_of(store, service));
        let nodes = BTreeSet::from_iter(tasks.filter_map(|task| task.node.as_ref()));
        let mut rows = Vec::from_iter(observe::outside_services(store, &nodes));
        for service in services {
            let all = observe::of_service(store, service, now).into_iter();
            rows.extend(all.map(|observation| Difference::of_service(store, service, observation)));
        }
        rows.retain(|row| is_in_period(store, row, period, now));
        rows.retain(|row| !chains.iter().take(MAX_ROWS).any(|chain| is_in_chain(row, chain)));

        let (mut rows, folded) = rank::rank(store, rows, &focus, now);
        let omitted = folded + rows.len().saturating_sub(MAX_ROWS);
        rows.truncate(MAX_ROWS);
        rows.shared_sort_by_key(|row| Reverse(row.observation.began_at.unwrap_or(now)));
        let lacks_baseline = |service: &&Service| {
            let log = store.recent_errors(&service.id).zip(focus.moment);
            service.created < Some(period.from)
                && log.is_some_and(|(log, at)| log.comparable_since.is_none_or(|since| since > at))
        };
        let without_baseline =
            focus.services.iter().copied().filter(lacks_baseline).map(|s| s.name.clone()).collect();
        Self { period, moment: focus.moment, is_asked, rows, omitted, without_baseline }
    }
}

fn is_in_period(store: &Store, row: &Difference, period: Period, now: Timestamp) -> bool {
    let Observation { fact, began_at, ended_at, .. } = &row.observation;
    // A file may take effect only at the next restart.
    let loaded_at = match (fact, row.subject.service().and_then(|id| store.service(id)), began_at) {
        (Fact::FileWritten { .. }, Some(service), Some(at)) => {
            observations::loaded_at(store, service, *at)
        }
        _ => None,
    };
    began_at.unwrap_or(now).min(now) <= period.to
        && loaded_at.or(*ended_at).unwrap_or(now) >= period.from
}

fn is_in_chain(row: &Difference, chain: &Chain) -> bool {
    let root = &chain.root;
    let observation = &row.observation;
    let links = || chain.links.iter().filter(|link| link.subject == row.subject);
    let leads =
        root.leads.iter().filter(|lead| lead.name == row.name).map(|lead| &lead.logged_error);
    let mut quotes = links().map(|link| &link.logged_error).chain(leads).flatten();
    let is_quoted = row
        .quote()
        .is_some_and(|line| quotes.any(|quote| rank::is_same_message(&quote.line, line)));
    let mut own_problems = root.with_related().filter(|problem| problem.subject == row.subject);
    match &observation.fact {
        Fact::NewLine { .. } | Fact::RecurringLine { .. } => is_quoted,
        Fact::Status { confined_to: None, .. } => {
            observation.continues() && own_problems.any(|p| p.is_about_requests())
        }
        Fact::AcceptQueue { .. } => {
            root.rule == RuleId::LimitReached && root.subject == row.subject
        }
        Fact::Crashed { .. } | Fact::Restarted(_) => own_problems.any(|p| p.cause.is_some()),
        Fact::Changed(_) | Fact::Created => {
            let times = root.preceding_change.as_ref().zip(observation.began_at);
            let is_shown = times.is_some_and(|(change, at)| distance(change.at, at).as_secs() < 5);
            let adds_quote =
                row.quote().is_some() && links().all(|link| link.logged_error.is_none());
            links().next().is_some() && !adds_quote && (is_shown || row.subject.service().is_none())
        }
        _ => false,
    }
}

fn distance(a: Timestamp, b: Timestamp) -> Duration {
    a.age(b).max(b.age(a))
}
