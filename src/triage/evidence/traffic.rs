//! Decides which access logs to read, and how often.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use skep_base::sort::SharedSort;
use skep_cluster::{Service, Store, Timestamp, wiring::Probe};

use super::{
    EvidenceKey, EvidenceRequest, Situation, investigation::Plan, request::follows_a_change,
};
use crate::facts::sites::AccessLogQuery;

/// The pauses between two readings of an access log, in seconds.
struct Pauses {
    usual: u64,
    in_incident: u64,
    without_requests: u64,
}

const BACKGROUND_PAUSES: Pauses = Pauses { usual: 60, in_incident: 15, without_requests: 300 };
/// The pauses while a view shows the traffic.
const VIEW_PAUSES: Pauses = Pauses { usual: 4, in_incident: 4, without_requests: 20 };
/// The number of tasks whose logs are read in each usual pause. With more, the logs take turns.
const TASKS_PER_PAUSE: u64 = 20;
/// The number of readings that may be running at once.
const MAX_PENDING: usize = 4;

/// Returns the services whose logs have the requests of the sites, and their proxies.
fn sources(store: &Store) -> Vec<&Service> {
    let routes = store.wiring().sites().iter().filter_map(|site| store.wiring().route_of(site));
    let all =
        routes.flat_map(|route| [store.proxy_of(route), store.traffic_source(route)]).flatten();
    let allowed = all.filter(|service| service.probe() != Some(Probe::Off));
    BTreeMap::from_iter(allowed.map(|service| (&service.id, service))).into_values().collect()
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

/// Reads the new lines of the access logs that are due, longest wait first.
pub(super) fn read_traffic(plan: &mut Plan<'_>, is_shown: bool) {
    let Situation { store, now, .. } = plan.cx;
    let Pauses { usual, in_incident, without_requests } =
        if is_shown { VIEW_PAUSES } else { BACKGROUND_PAUSES };
    let key = |service: &Service| EvidenceKey::AccessLog(service.id.clone());
    let mut sources = sources(store);
    let tasks: u64 = sources.iter().map(|service| store.tally(&service.id).running).sum();
    let rotation = usual * tasks.max(TASKS_PER_PAUSE) / TASKS_PER_PAUSE;
    let pending = sources.extract_if(.., |service| plan.is_pending(&key(service))).count();
    let failing_routes = store
        .wiring()
        .sites()
        .iter()
        .filter(|site| store.has_tracked_outage(site))
        .filter_map(|site| store.wiring().route_of(site));
    let with_outage = BTreeSet::from_iter(
        failing_routes.filter_map(|route| Some(&store.traffic_source(route)?.id)),
    );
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
            let pause = match log.requests.is_empty() {
                false if awaits_recovery && with_outage.contains(&service.id) => {
                    VIEW_PAUSES.in_incident
                }
                _ if log.summary.has_request_trouble() => in_incident,
                false if with_outage.contains(&service.id) => in_incident,
                // A service that has just been deployed may not have had a visitor yet.
                true if store
                    .spec_changed_at(service)
                    .is_none_or(|at| at.age(now).as_secs() > without_requests) =>
                {
                    rotation.max(without_requests)
                }
                _ => rotation,
            };
            // A log that takes long to read is read less often.
            let pause = Duration::from_secs(pause).max(log.cost * if is_shown { 4 } else { 10 });
            log.summary.read_at.age(now).max(now.age(log.summary.read_at)) >= pause
        })
    });
    sources
        .shared_sort_by_key(|service| store.access_log(&service.id).map(|log| log.summary.read_at));
    for service in sources.into_iter().take(MAX_PENDING.saturating_sub(pending)) {
        plan.add(key(service), || {
            Some(EvidenceRequest::AccessLog(AccessLogQuery::next(service, store, now).into()))
        });
    }
}
