//! Decides which access logs to read ahead of their regular turn, which `watch` assigns.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, ServiceId, Store, Timestamp,
    wiring::{Probe, Site},
};

use super::{
    EvidenceKey, EvidenceRequest, Situation, investigation::Plan, request::follows_a_change,
};
use crate::facts::sites::{AccessLogQuery, state::may_continue};

/// The pause between two readings of an access log while its requests fail or are slow.
const INCIDENT_PAUSE: Duration = Duration::from_secs(15);
/// The pause while a view shows the traffic, or while a user waits for a recovery.
const VIEW_PAUSE: Duration = Duration::from_secs(4);
/// The pause for a log without requests while a view shows the traffic.
const EMPTY_VIEW_PAUSE: Duration = Duration::from_secs(20);
/// The number of tasks whose logs are read in each [`VIEW_PAUSE`]. With more, the logs take turns.
const TASKS_PER_PAUSE: u32 = 20;
/// The number of readings that may be running at once.
const MAX_PENDING: usize = 4;

/// Returns the services whose logs have the requests of the sites, and their proxies.
pub(super) fn sources(store: &Store) -> Vec<&Service> {
    let routes = store.wiring().sites().iter().filter_map(|site| store.wiring().route_of(site));
    let all =
        routes.flat_map(|route| [store.proxy_of(route), store.traffic_source(route)]).flatten();
    let allowed = all.filter(|service| service.probe() != Some(Probe::Off));
    BTreeMap::from_iter(allowed.map(|service| (&service.id, service))).into_values().collect()
}

/// Returns the services whose logs have the requests of a site that fails, or has just recovered.
///
/// If only some requests fail, an outage can seem to end before its log has enough failures to
/// detect. The next reading must come in time to reopen it.
fn sources_with_outage(store: &Store, now: Timestamp) -> BTreeSet<&ServiceId> {
    let last_outage = |site: &Site| store.tracked_site(&site.address)?.last_outage.as_ref();
    let sites = store.wiring().sites().iter();
    sites
        .filter(|site| last_outage(site).is_some_and(|outage| may_continue(outage, now)))
        .filter_map(|site| store.wiring().route_of(site))
        .filter_map(|route| Some(&store.traffic_source(route)?.id))
        .collect()
}

/// Reads each access log once, from `since` on.
pub(super) fn read_traffic_since(plan: &mut Plan<'_>, since: Timestamp) {
    let Situation { store, now, .. } = plan.cx;
    for service in sources(store) {
        let request = || {
            Some(EvidenceRequest::AccessLog(
                AccessLogQuery::once(service, store, since, now).into(),
            ))
        };
        plan.add(EvidenceKey::AccessLog(service.id.clone()), request);
    }
}

/// Reads the access logs that can't wait for their turn, longest wait first. Those are the logs that
/// are unread, that show trouble, or whose traffic a view shows.
pub(super) fn read_traffic(plan: &mut Plan<'_>, is_shown: bool) {
    let Situation { store, now, .. } = plan.cx;
    let key = |service: &Service| EvidenceKey::AccessLog(service.id.clone());
    let mut sources = sources(store);
    let tasks: u64 = sources.iter().map(|service| store.tally(&service.id).running).sum();
    let tasks = u32::try_from(tasks).unwrap_or(u32::MAX).max(TASKS_PER_PAUSE);
    let rotation = VIEW_PAUSE * tasks / TASKS_PER_PAUSE;
    let pending = sources.extract_if(.., |service| plan.is_pending(&key(service))).count();
    let with_outage = sources_with_outage(store, now);
    // An outage ends only once its log shows the recovery.
    let awaits_recovery = !with_outage.is_empty() && follows_a_change(&plan.cx);
    // A static file may show that the log is filtered, which must be known before any alarm.
    sources.retain(|service| {
        store.logging_of(&service.id).is_some()
            || store.access_log(&service.id).is_some()
            || !plan.is_pending(&EvidenceKey::ProxyFiles(service.id.clone()))
    });
    sources.retain(|service| {
        store.access_log(&service.id).is_none_or(|log| {
            let has_outage = with_outage.contains(&service.id) && !log.requests.is_empty();
            let has_first_requests = log.requests.is_empty()
                && store.log_sample(&service.id).is_some_and(|sample| {
                    sample.has_requests && sample.read_at > log.summary.read_at
                });
            let is_in_incident = has_outage || log.summary.has_request_trouble();
            let pause = if has_first_requests
                || has_outage && awaits_recovery
                || is_in_incident && is_shown
            {
                VIEW_PAUSE
            } else if is_in_incident {
                log.time_to_confirmation().unwrap_or(INCIDENT_PAUSE)
            } else if !is_shown {
                return false;
            } else if log.requests.is_empty() {
                rotation.max(EMPTY_VIEW_PAUSE)
            } else {
                rotation
            };

            // A log that takes long to read is read less often.
            let pause = pause.max(log.cost * if is_shown { 4 } else { 10 });
            log.summary.read_at.age(now).max(now.age(log.summary.read_at)) >= pause
        })
    });
    sources
        .shared_sort_by_key(|service| store.access_log(&service.id).map(|log| log.summary.read_at));
    for service in sources.into_iter().take(MAX_PENDING.saturating_sub(pending)) {
        let log = store.access_log(&service.id);
        let is_in_incident = with_outage.contains(&service.id)
            || log.is_some_and(|log| log.summary.has_request_trouble());
        read_access_log(plan, service, is_shown || is_in_incident);
    }
}

/// Reads the new lines of an access log. An undeclared site gets only a short reading,
/// unless `needs_all_lines` is true.
pub(super) fn read_access_log(plan: &mut Plan<'_>, service: &Service, needs_all_lines: bool) {
    let Situation { store, now, .. } = plan.cx;
    plan.add(EvidenceKey::AccessLog(service.id.clone()), || {
        let query = AccessLogQuery::next(service, store, now);
        let is_short = !needs_all_lines && store.has_log_only_site(&service.id);
        Some(EvidenceRequest::AccessLog(if is_short { query.shortened() } else { query }.into()))
    });
}
