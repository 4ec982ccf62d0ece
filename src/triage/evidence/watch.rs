//! Chooses the logs that an observer follows, and searches the log of a service as soon as its new
//! lines make it a suspect.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, ServiceId, Store, Timestamp,
    evidence::{LogActivity, RecentErrors, RunningError, SeenError},
};

use super::{
    BackgroundReads, EvidenceKey, EvidenceRequest, Scope, Situation,
    investigation::Plan,
    needs::{open_problems, search_logs},
    suspects::LogNeed,
    traffic::sources,
};
use crate::{
    facts::{
        blocked_work::may_block_work,
        errors::{WatchedLog, WatchedService, report::MIN_RECURRENCES},
        periods::RECENT_PERIOD,
        suspects::MAX_TRACES,
    },
    problem::{Family, Severity},
};

/// The number of logs that the services share. Each gets at least one.
const MAX_LOGS: usize = 1_024;
/// How long the log of a suspect is searched again and again after its error has begun.
const CONFIRMATION_PERIOD: Duration = Duration::from_secs(120);
/// A suspect's error may be about to recur until it has been absent for this long.
const MAX_ERROR_PAUSE: Duration = Duration::from_secs(20);
/// The pause between two searches for an error that the last one has not listed as recurring.
const RARE_ERROR_PAUSE: Duration = Duration::from_secs(120);
/// A log is searched if its last line is an error of this age.
const SUSPICIOUS_SILENCE: Range<Duration> = Duration::from_secs(31)..CONFIRMATION_PERIOD;
/// The maximum number of suspects whose logs are searched at once.
const MAX_SEARCHES: usize = 4;

/// The logs that an observer follows.
#[derive(Debug, Default)]
pub(super) struct LogSelection {
    /// Each service, with the time of its last update. Its spec is parsed again only after one.
    services: BTreeMap<ServiceId, (WatchedService, Option<Timestamp>)>,
    has_changed: bool,
}

impl LogSelection {
    pub fn update(&mut self, cx: &Situation<'_>, reads: BackgroundReads) {
        let services = services_to_watch(cx, reads);
        let logs_per_service = (MAX_LOGS / services.len().max(1)).max(1);
        let mut previous = std::mem::take(&mut self.services);
        for (service, is_preferred) in services {
            let mut logs =
                Vec::from_iter(WatchedLog::all(service, cx.store).take(logs_per_service));
            logs.shared_sort_by(|a, b| a.task.cmp(&b.task));
            let unchanged = previous.remove(&service.id).filter(|(known, updated)| {
                *updated == service.updated
                    && known.is_preferred == is_preferred
                    && known.logs == logs
            });
            self.has_changed |= unchanged.is_none();
            let entry = unchanged.unwrap_or_else(|| {
                (WatchedService::new(service, logs, is_preferred), service.updated)
            });
            self.services.insert(service.id.clone(), entry);
        }
        self.has_changed |= !previous.is_empty();
    }

    pub fn take_change(&mut self) -> Option<Vec<WatchedService>> {
        if !std::mem::take(&mut self.has_changed) {
            return None;
        }
        let mut services = Vec::from_iter(self.services.values().map(|(known, _)| known.clone()));
        services.shared_sort_by_key(|service| !service.is_preferred);
        Some(services)
    }
}

/// Returns the services whose logs are followed, each with true if it is preferred.
fn services_to_watch<'s>(cx: &Situation<'s>, reads: BackgroundReads) -> Vec<(&'s Service, bool)> {
    let Situation { store, now, .. } = *cx;
    if !reads.logs {
        return Vec::new();
    }
    let mut services = BTreeMap::new();
    for service in store.watched_services() {
        let may_be_site = service.may_serve_unlabeled_site();
        if reads.workers || may_be_site {
            let has_changed =
                store.spec_changed_at(service).is_some_and(|at| at.age(now) < RECENT_PERIOD);
            let is_preferred = may_be_site || has_changed || has_new_error(store, service, now);
            services.insert(&service.id, (service, is_preferred));
        }
    }
    services.extend(sources(store).into_iter().map(|service| (&service.id, (service, true))));
    services.into_values().collect()
}

/// Returns true if `service` is a suspect, or if its search has found the onset of a lasting error.
fn has_new_error(store: &Store, service: &Service, now: Timestamp) -> bool {
    is_suspect(store, service, now)
        || store.running_errors(&service.id).any(|error| error.keeps_occurring && error.has_onset)
}

/// Reads the last lines of one task, for a command that follows no logs.
pub(super) fn read_last_lines(plan: &mut Plan<'_>, service: &Service) {
    let store = plan.cx.store;
    plan.add(EvidenceKey::LogActivity(service.id.clone()), || {
        let log = WatchedLog::all(service, store).next()?;
        Some(EvidenceRequest::LogActivity(WatchedService::new(service, vec![log], true).into()))
    });
}

/// Searches the logs of the services that may be unable to work, so that the rules can decide.
pub(super) fn confirm_suspects(plan: &mut Plan<'_>) {
    let Situation { store, now, .. } = plan.cx;
    let suspects = store.watched_services().filter(|service| is_suspect(store, service, now));
    let mut suspects = Vec::from_iter(suspects);
    suspects.shared_sort_by_key(|service| {
        (plan.sent_at(&EvidenceKey::RecentErrors(service.id.clone())), &service.name)
    });
    for service in suspects.into_iter().take(MAX_SEARCHES) {
        search_logs(plan, service, &Scope::default(), LogNeed::default());
    }
}

fn is_suspect(store: &Store, service: &Service, now: Timestamp) -> bool {
    let Some(activity) = store.log_activity(&service.id) else { return false };
    let search = store.recent_errors(&service.id);
    activity.errors.iter().any(|seen| {
        let keeps_occurring = seen.count >= MIN_RECURRENCES
            && seen.last.age(now) < CONFIRMATION_PERIOD
            && search.is_none_or(|search| needs_another_search(seen, search));
        (keeps_occurring || may_have_ended_work(seen, activity, search, now))
            && may_block_work(store, service, &seen.error)
    })
}

/// Returns true if a log has been silent since the error `seen`, and much longer than at the time
/// of `search`. The longer the silence, the slower the workers for which it is unusual.
fn may_have_ended_work(
    seen: &SeenError,
    activity: &LogActivity,
    search: Option<&RecentErrors>,
    now: Timestamp,
) -> bool {
    let is_last_line = activity.last_line.is_some_and(|at| seen.last.age(at).as_secs() == 0);
    let silence = seen.last.age(now);
    is_last_line
        && SUSPICIOUS_SILENCE.contains(&silence)
        && search.is_none_or(|search| 3 * seen.last.age(search.read_at) < silence)
}

/// Returns true if `search` has not settled whether the error `seen` is a fault or noise.
fn needs_another_search(seen: &SeenError, search: &RecentErrors) -> bool {
    let alike = || search.errors.iter().filter(|logged| logged.error.is_like(&seen.error));
    let has_just_begun = |logged: &RunningError| {
        let may_continue =
            logged.keeps_occurring || logged.last.age(search.read_at) < MAX_ERROR_PAUSE;
        logged.has_onset
            && may_continue
            && !logged.is_triggered
            && logged.recurring_since().age(search.read_at) < CONFIRMATION_PERIOD
    };
    if alike().any(has_just_begun) {
        return true;
    }

    // It takes a while to show that the regular lines have stopped.
    if seen.first.age(search.read_at) < CONFIRMATION_PERIOD {
        return seen.last > search.read_at;
    }

    // A search may also read the logs of the old tasks, so noise gets no more of them.
    let is_noise = |logged: &RunningError| logged.keeps_occurring || logged.is_triggered;
    if alike().any(is_noise) {
        return false;
    }
    let pause = if alike().next().is_some() { Duration::ZERO } else { RARE_ERROR_PAUSE };
    search.read_at.age(seen.last) > pause
}

/// Searches the logs whose errors are a problem. Only a new search can show that they have ended.
pub(super) fn search_for_recovery(plan: &mut Plan<'_>) {
    let store = plan.cx.store;
    let problems = open_problems(&plan.cx).filter(|problem| {
        problem.severity > Severity::Advice
            && problem.family() == Family::Log
            && !problem.is_about_requests()
            && problem.logged_error.is_some()
    });
    let services = problems.filter_map(|problem| store.service(problem.subject.service()?));
    let searched = services.filter(|service| store.recent_errors(&service.id).is_some());
    for service in searched.take(MAX_TRACES) {
        search_logs(plan, service, &Scope::default(), LogNeed::default());
    }
}
