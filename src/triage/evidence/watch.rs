//! Reads the logs of all services in turn, within the idle guarantee, and searches the log of a
//! service as soon as a reading makes it a suspect.

use std::{cmp::Reverse, collections::BTreeMap, time::Duration};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, Since, Store, Timestamp,
    evidence::{EVIDENCE_VALIDITY, RecentErrors, RunningError, SampledError},
    logs::StatedError,
};

use super::{
    EvidenceKey, EvidenceRequest, Scope, Situation,
    investigation::Plan,
    needs::{open_problems, search_logs},
    suspects::LogNeed,
    traffic::{read_access_log, sources},
};
use crate::{
    facts::{
        blocked_work::may_block_work, errors::SampleQuery, periods::RECENT_PERIOD,
        suspects::MAX_TRACES,
    },
    problem::{Family, Severity},
};

/// The shortest time between two regular readings of one service. It leaves time to confirm a fault
/// within a minute.
const MIN_PAUSE: Duration = Duration::from_secs(35);
/// `watch docker service ls` sends 60 requests a minute, and idle polling needs over half of them.
const REQUESTS_PER_MINUTE: u32 = 18;
/// The share of the bytes that idle polling leaves. It grows with the list of services.
const BYTES_PER_MINUTE_AND_SERVICE: usize = 6_000;
/// How much unused time the readings may catch up on. An observer plans only every few seconds.
const MAX_CREDIT: Duration = Duration::from_secs(4);
/// The credit at the start, with which a small Swarm is read at once.
const INITIAL_CREDIT: Duration = Duration::from_secs(30);
/// The pause after which an access log without requests is read in full again.
const EMPTY_LOG_PAUSE: Duration = Duration::from_secs(300);
/// How long the log of a suspect is searched again and again after its error has begun.
const CONFIRMATION_PERIOD: Duration = Duration::from_secs(120);
/// A suspect's error may be about to recur until it has been absent for this long.
const MAX_ERROR_PAUSE: Duration = Duration::from_secs(20);
/// The maximum number of suspects whose logs are searched at once.
const MAX_SEARCHES: usize = 4;
const MINUTE: Duration = Duration::from_secs(60);

/// Spaces out the regular readings.
#[derive(Debug)]
pub(super) struct Pace {
    started_at: Timestamp,
    /// The times by which the budgets will have covered the requests and the bytes so far.
    paid_until: [Timestamp; 2],
}

impl Pace {
    pub fn new(now: Timestamp) -> Self {
        Self { started_at: now, paid_until: [Since::Ago(INITIAL_CREDIT).resolve(now); 2] }
    }

    /// Limits the credit, and starts again if the clock has been set back.
    fn advance_to(&mut self, now: Timestamp) {
        if now < self.started_at {
            *self = Self::new(now);
        }
        let credit = if self.is_start(now) { INITIAL_CREDIT } else { MAX_CREDIT };
        let earliest = Since::Ago(credit).resolve(now);
        let latest = now.saturating_add(RECENT_PERIOD);
        self.paid_until = self.paid_until.map(|at| at.clamp(earliest, latest));
    }

    /// Returns true if `at` lies in the first seconds, in which many logs are read at once.
    fn is_start(&self, at: Timestamp) -> bool {
        self.started_at.age(at) < MAX_CREDIT
    }

    fn has_room(&self, now: Timestamp) -> bool {
        self.paid_until.iter().all(|at| *at <= now)
    }

    fn charge(&mut self, turn: &Turn<'_>, store: &Store) {
        let bytes_per_minute = BYTES_PER_MINUTE_AND_SERVICE * store.services().len().max(1);
        let costs = [
            MINUTE.saturating_mul(turn.requests) / REQUESTS_PER_MINUTE,
            MINUTE.mul_f64(turn.bytes as f64 / bytes_per_minute as f64),
        ];
        for (paid_until, cost) in self.paid_until.iter_mut().zip(costs) {
            *paid_until = paid_until.saturating_add(cost);
        }
    }
}

/// The next regular reading of one service.
struct Turn<'s> {
    service: &'s Service,
    /// True to read the new lines of all tasks as an access log, instead of a sample.
    reads_access_log: bool,
    /// True for a service that users reach, or that has changed recently.
    is_preferred: bool,
    is_due: bool,
    waited: Duration,
    requests: u32,
    /// The expected size of the responses.
    bytes: usize,
}

impl<'s> Turn<'s> {
    /// `is_source` is true if the service's log may have the requests of a site.
    fn new(plan: &Plan<'s>, service: &'s Service, is_source: bool, pace: &Pace) -> Self {
        let Situation { store, now, .. } = plan.cx;
        let id = &service.id;
        let since_sent = |key| plan.sent_at(&key).map(|at| at.age(now));
        let since_access_log = since_sent(EvidenceKey::AccessLog(id.clone()));
        let since_sample = since_sent(EvidenceKey::LogSample(id.clone()));
        let waited = since_access_log.into_iter().chain(since_sample).min();

        let has_requests = store.access_log(id).is_some_and(|log| !log.requests.is_empty());
        let reads_access_log =
            is_source && (has_requests || since_access_log.is_none_or(|t| t >= EMPTY_LOG_PAUSE));
        let tasks = if reads_access_log { store.tally(id).running.max(1) } else { 1 };

        // The log of a proxy can't be cut short without losing its quiet sites. Its bytes would
        // only keep all other logs from being read.
        let is_cut_short = !reads_access_log || store.has_log_only_site(id);
        let last_sample = store.log_sample(id).filter(|_| is_cut_short);

        let has_changed =
            store.spec_changed_at(service).is_some_and(|at| at.age(now) < RECENT_PERIOD);

        // The logs that were read at the start would all be due at once, and the last of them would
        // wait for two pauses. Their second readings are therefore spread over the first pause.
        let was_read_at_start = |waited| pace.is_start(Since::Ago(waited).resolve(now));
        let is_due = waited.is_none_or(|waited| {
            waited >= MIN_PAUSE || was_read_at_start(waited) && !pace.is_start(now)
        });
        Self {
            service,
            is_due,
            reads_access_log,
            is_preferred: is_source || has_changed || !service.ports.is_empty(),
            waited: waited.unwrap_or(MIN_PAUSE + pace.started_at.age(now)),
            requests: u32::try_from(tasks).unwrap_or(u32::MAX),
            bytes: last_sample.map_or(0, |sample| sample.usual_bytes),
        }
    }
}

/// Reads the logs whose turn it is. Unless `includes_workers` is true, reads only the logs that may
/// have the requests of a site.
pub(super) fn read_in_turn(plan: &mut Plan<'_>, pace: &mut Pace, includes_workers: bool) {
    let Situation { store, now, .. } = plan.cx;
    pace.advance_to(now);
    if !pace.has_room(now) {
        return;
    }

    let watched = store.watched_services();
    let watched = watched.filter(|service| includes_workers || service.may_serve_unlabeled_site());
    let mut services = BTreeMap::from_iter(watched.map(|service| (&service.id, (service, false))));
    services.extend(sources(store).into_iter().map(|service| (&service.id, (service, true))));
    let turns = services.into_values().map(|(s, is_source)| Turn::new(plan, s, is_source, pace));
    let mut turns = Vec::from_iter(turns);

    // The preferred services get at least two thirds of the turns, however few they are.
    let preferred = turns.iter().filter(|turn| turn.is_preferred).count();
    let weight = 2 * ((turns.len() - preferred) / preferred.max(1)).max(1);
    turns.retain(|turn| turn.is_due && is_affordable(store, turn));
    turns.shared_sort_by_key(|turn| {
        Reverse(turn.waited.as_millis() * if turn.is_preferred { weight as u128 } else { 1 })
    });

    for turn in turns {
        if !pace.has_room(now) {
            return;
        }
        let count = plan.len();
        if turn.reads_access_log {
            read_access_log(plan, turn.service, false);
        } else {
            sample_log(plan, turn.service);
        }
        if plan.len() > count {
            pace.charge(&turn, store);
        }
    }
}

/// Returns false while an access log has to wait, because it has taken long to read. The first
/// reading of such a log is not a regular one.
fn is_affordable(store: &Store, turn: &Turn<'_>) -> bool {
    !turn.reads_access_log
        || store.access_log(&turn.service.id).is_some_and(|log| turn.waited >= log.cost * 10)
}

pub(super) fn sample_log(plan: &mut Plan<'_>, service: &Service) {
    let Situation { store, now, .. } = plan.cx;
    plan.add(EvidenceKey::LogSample(service.id.clone()), || {
        Some(EvidenceRequest::LogSample(SampleQuery::next(service, store, now)?.into()))
    });
}

/// Searches the logs of the services that may be unable to work, so that the rules can decide.
pub(super) fn confirm_suspects(plan: &mut Plan<'_>) {
    let store = plan.cx.store;
    let suspects = store.watched_services().filter(|service| is_suspect(store, service));
    let mut suspects = Vec::from_iter(suspects);
    suspects.shared_sort_by_key(|service| {
        (plan.sent_at(&EvidenceKey::RecentErrors(service.id.clone())), &service.name)
    });
    for service in suspects.into_iter().take(MAX_SEARCHES) {
        search_logs(plan, service, &Scope::default(), LogNeed::default());
    }
}

fn is_suspect(store: &Store, service: &Service) -> bool {
    let Some(sample) = store.log_sample(&service.id) else { return false };
    let search = store.recent_errors(&service.id);
    sample.errors.iter().any(|seen| {
        search.is_none_or(|search| needs_another_search(seen, search))
            && may_block_work(store, service, &seen.error)
    })
}

/// Returns true if `search` has not settled whether the error `seen` is a fault or noise.
fn needs_another_search(seen: &SampledError, search: &RecentErrors) -> bool {
    let alike = || search.errors.iter().filter(|logged| logged.error.is_like(&seen.error));
    let has_just_begun = |logged: &RunningError| {
        let may_continue =
            logged.keeps_occurring || logged.last.age(search.read_at) < MAX_ERROR_PAUSE;
        logged.has_onset
            && may_continue
            && logged.recurring_since().age(search.read_at) < CONFIRMATION_PERIOD
    };
    if alike().any(has_just_begun) {
        return true;
    }

    // A search costs as much as hundreds of samples, so noise gets only one while it lasts.
    let is_noise = |logged: &RunningError| logged.keeps_occurring || logged.is_triggered;
    let is_known = search.read_at >= seen.first_seen && alike().any(is_noise);
    seen.last_seen > search.read_at && !is_known
}

/// Searches the logs whose errors are a problem. Only a new search can show that they have ended.
pub(super) fn search_for_recovery(plan: &mut Plan<'_>) {
    let Situation { store, now, .. } = plan.cx;
    let problems = open_problems(&plan.cx).filter(|problem| {
        problem.severity > Severity::Advice
            && problem.family() == Family::Log
            && !problem.is_about_requests()
    });
    let services = problems.filter_map(|problem| {
        let service = store.service(problem.subject.service()?)?;
        is_worth_a_search(store, service, problem.logged_error.as_ref()?, now).then_some(service)
    });
    for service in services.take(MAX_TRACES) {
        search_logs(plan, service, &Scope::default(), LogNeed::default());
    }
}

/// A busy log is expensive to search, so it waits for a sample that lacks the `error`, or until
/// its evidence is about to expire.
fn is_worth_a_search(
    store: &Store,
    service: &Service,
    error: &StatedError,
    now: Timestamp,
) -> bool {
    let Some(search) = store.recent_errors(&service.id) else { return false };
    let may_have_ended = store.log_sample(&service.id).is_some_and(|sample| {
        let mut current = sample.errors.iter().filter(|seen| seen.last_seen == sample.read_at);
        sample.read_at > search.read_at && !current.any(|seen| seen.error.is_like(error))
    });
    search.sampled_since.is_none()
        || may_have_ended
        || search.read_at.age(now) >= EVIDENCE_VALIDITY / 2
}
