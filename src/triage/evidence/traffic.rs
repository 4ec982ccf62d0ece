//! Decides when the new lines of each access log are added to the figures of its sites.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, ServiceId, Store, Timestamp,
    sites::AccessLog,
    wiring::{Probe, Site},
};

use super::{EvidenceKey, EvidenceRequest, Situation, investigation::Plan};
use crate::facts::sites::{AccessLogQuery, state::may_continue};

/// The pause between two readings while requests fail or are slow, or while a view shows them.
const SHORT_PAUSE: Duration = Duration::from_secs(4);
/// The pause while requests succeed.
const REGULAR_PAUSE: Duration = Duration::from_secs(15);
/// The pause while no request arrives.
const IDLE_PAUSE: Duration = Duration::from_secs(60);
/// The pause for a log without requests while a view shows the traffic.
const EMPTY_VIEW_PAUSE: Duration = Duration::from_secs(20);
/// The number of tasks whose logs are read in each [`SHORT_PAUSE`] for a view.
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

/// Reads the access logs that are due, longest wait first.
pub(super) fn read_traffic(plan: &mut Plan<'_>, is_shown: bool) {
    let Situation { store, now, .. } = plan.cx;
    let key = |service: &Service| EvidenceKey::AccessLog(service.id.clone());
    let mut sources = sources(store);
    let tasks: u64 = sources.iter().map(|service| store.tally(&service.id).running).sum();
    let tasks = u32::try_from(tasks).unwrap_or(u32::MAX).max(TASKS_PER_PAUSE);
    let rotation = SHORT_PAUSE * tasks / TASKS_PER_PAUSE;
    let pending = sources.extract_if(.., |service| plan.is_pending(&key(service))).count();
    let with_outage = sources_with_outage(store, now);
    // A static file may show that the log is filtered, which must be known before any alarm.
    sources.retain(|service| {
        store.logging_of(&service.id).is_some()
            || store.access_log(&service.id).is_some()
            || !plan.is_pending(&EvidenceKey::ProxyFiles(service.id.clone()))
    });
    sources.retain(|service| {
        store.access_log(&service.id).is_none_or(|log| {
            let has_outage = with_outage.contains(&service.id) && !log.requests.is_empty();
            let pause = if has_outage || has_notable_requests(store, log) {
                SHORT_PAUSE
            } else if is_shown && log.requests.is_empty() {
                rotation.max(EMPTY_VIEW_PAUSE)
            } else if is_shown {
                rotation
            } else if has_new_requests(store, log) {
                REGULAR_PAUSE
            } else {
                IDLE_PAUSE
            };

            // A log that takes long to read is read less often.
            let pause = pause.max(log.cost * if is_shown { 4 } else { 10 });
            log.summary.read_at.age(now).max(now.age(log.summary.read_at)) >= pause
        })
    });
    sources
        .shared_sort_by_key(|service| store.access_log(&service.id).map(|log| log.summary.read_at));
    for service in sources.into_iter().take(MAX_PENDING.saturating_sub(pending)) {
        plan.add(key(service), || {
            let mut query = AccessLogQuery::next(service, store, now);
            query.needs_all_lines = is_shown;
            Some(EvidenceRequest::AccessLog(query.into()))
        });
    }
}

/// Reads the logs of the `listed` services that are no site, but have logged new requests.
pub(super) fn read_listed_traffic(plan: &mut Plan<'_>, listed: &[ServiceId]) {
    let Situation { store, now, .. } = plan.cx;
    let key = |service: &Service| EvidenceKey::AccessLog(service.id.clone());
    let has_requests = |service: &&Service| {
        store.log_activity(&service.id).is_some_and(|activity| activity.last_request.is_some())
    };
    let mut services =
        Vec::from_iter(listed.iter().filter_map(|id| store.service(id)).filter(has_requests));
    if services.is_empty() {
        return;
    }

    let sources = sources(store);
    let sites = store.wiring().sites();
    services.retain(|service| {
        sources.iter().all(|source| source.id != service.id)
            && sites.iter().all(|site| site.service != service.id)
    });
    let pending = services.extract_if(.., |service| plan.is_pending(&key(service))).count();
    services.retain(|service| {
        store.access_log(&service.id).is_none_or(|log| {
            let pause = if has_new_requests(store, log) { REGULAR_PAUSE } else { IDLE_PAUSE };
            log.summary.read_at.age(now) >= pause.max(log.cost * 10)
        })
    });

    for service in services.into_iter().take(MAX_PENDING.saturating_sub(pending)) {
        plan.add(key(service), || {
            let mut query = AccessLogQuery::next(service, store, now);
            query.is_for_display = true;
            Some(EvidenceRequest::AccessLog(query.into()))
        });
    }
}

fn has_new_requests(store: &Store, log: &AccessLog) -> bool {
    let activity = store.log_activity(&log.summary.service);
    activity.is_some_and(|activity| activity.last_request > Some(log.summary.read_at))
}

/// Returns true if requests fail or are slow, or if the first ones have arrived.
fn has_notable_requests(store: &Store, log: &AccessLog) -> bool {
    let activity = store.log_activity(&log.summary.service);
    let last_failure = activity.and_then(|activity| activity.last_failed_request);
    log.summary.has_request_trouble()
        || last_failure > Some(log.summary.read_at)
        || log.requests.is_empty() && has_new_requests(store, log)
}
