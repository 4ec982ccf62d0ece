//! Finds the moment and the services that matter most. They rank the rows of the list, and the
//! moment decides where a busy log is sampled.

use std::{collections::HashSet, time::Duration};

use skep_cluster::{
    NetworkId, Service, ServiceId, Store, Timestamp,
    evidence::{Fact, Observation},
};

use crate::{
    cause::trace::symptom::Symptom,
    evidence::Scope,
    facts::{observations, suspects::suspects_of, upstream::neighbors},
    problem::Problem,
};

const MAX_SERVICES: usize = 200;
const MAX_TRACED_SERVICES: usize = 8;
/// The time between the first signs of one incident. A timeout delays the first error.
pub(crate) const INCIDENT_SPREAD: Duration = Duration::from_secs(60);

pub(crate) struct Focus<'s> {
    /// The time in `--at`, the onset of the problem, or else the start of the latest trouble.
    pub moment: Option<Timestamp>,
    /// True if that problem or trouble continues.
    pub is_current: bool,
    pub is_asked: bool,
    /// The services that the user has asked about.
    pub named: &'s [ServiceId],
    /// The services with the symptom, and those that they use.
    pub suspects: Vec<&'s Service>,
    /// The suspects, their proxies, and the services that may share their servers.
    pub services: Vec<&'s Service>,
}

impl<'s> Focus<'s> {
    /// Returns the focus for a question about `scope`, whose first problem is `problem`.
    pub fn new(store: &'s Store, scope: &Scope, problem: Option<&Problem>, now: Timestamp) -> Self {
        let since = scope.since.resolve(now);
        let around = |roots: Vec<&'s Service>, moment, is_current| {
            let traced = roots.iter().take(MAX_TRACED_SERVICES);
            let behind = traced.flat_map(|root| suspects_of(store, root, None, now));
            let suspects = distinct(roots.iter().copied().chain(behind.map(|s| s.service)));
            let services = with_neighbors(store, &suspects);
            let is_asked = scope.at.is_some();
            Self { moment, is_current, is_asked, named: &[], services, suspects }
        };
        let in_scope =
            Vec::from_iter(store.services().filter(|s| scope.includes(&s.id) && !s.is_one_off()));
        if scope.at.is_some() {
            return around(in_scope, scope.at, false);
        }
        let Some(root) = problem else {
            return match latest_trouble(store, &in_scope, since) {
                Some((service, sign)) => around(vec![service], sign.began_at, sign.continues()),
                None => around(Vec::new(), None, false),
            };
        };
        let symptom = root.trace.as_ref().map_or(root, |trace| &trace.symptom);
        let problems = [symptom].into_iter().chain(root.with_related());
        let focus = around(
            distinct(problems.filter_map(|p| store.service(p.subject.service()?))),
            None,
            true,
        );
        let in_logs = latest_trouble(store, &focus.services, since)
            .and_then(|(_, sign)| sign.began_at.filter(|_| sign.continues()));
        let moment = match Symptom::of(store, symptom).and_then(|symptom| symptom.onset) {
            Some(onset) if onset.earliest.age(onset.latest) <= INCIDENT_SPREAD / 4 => {
                Some(onset.latest)
            }
            // Requests that hang leave no line, so the last success may be all that is known.
            Some(onset) => in_logs.filter(|at| onset.includes(*at)).or(Some(onset.earliest)),
            None => root.since.at_latest().filter(|_| !root.is_about_requests()).or(in_logs),
        };
        Self { moment, ..focus }
    }
}

/// Returns the first sign of the newest trouble that continues, or else of the last
/// outage or crash.
fn latest_trouble<'s>(
    store: &'s Store,
    services: &[&'s Service],
    since: Timestamp,
) -> Option<(&'s Service, Observation)> {
    // A service that hangs logs no error. It only falls silent.
    let is_silence = |o: &Observation| {
        o.continues() && matches!(o.fact, Fact::StoppedRequests { .. } | Fact::StoppedLine { .. })
    };
    let mut all = Vec::new();
    for service in services.iter().filter(|service| store.recent_errors(&service.id).is_some()) {
        let own = observations::in_logs(store, service)
            .cloned()
            .chain(observations::crashes(store, service));
        let signs = own.filter(|o| o.is_recurring_error() || o.is_incident() || is_silence(o));
        all.extend(
            signs.filter(|o| o.began_at.max(o.ended_at) >= Some(since)).map(|o| (*service, o)),
        );
    }
    let kind = |o: &Observation| (o.continues(), !is_silence(o));
    let (newest_kind, newest_at) = all.iter().map(|(_, o)| (kind(o), o.began_at)).max()?;
    let is_with_newest = |at: Timestamp| Some(at.saturating_add(2 * INCIDENT_SPREAD)) >= newest_at;
    all.retain(|(_, o)| kind(o) == newest_kind && o.began_at.is_some_and(is_with_newest));
    all.into_iter().min_by_key(|(service, o)| (o.began_at, service.name.clone()))
}

fn distinct<'s>(services: impl Iterator<Item = &'s Service>) -> Vec<&'s Service> {
    let mut seen = HashSet::new();
    services.filter(|service| seen.insert(service.id.clone())).take(MAX_SERVICES).collect()
}

fn with_neighbors<'s>(store: &'s Store, suspects: &[&'s Service]) -> Vec<&'s Service> {
    let wiring = store.wiring();
    let routes = suspects.iter().flat_map(|service| wiring.routes_to(&service.id));
    let proxies = Vec::from_iter(routes.filter_map(|route| store.proxy_of(route)));
    // Clients often get their server's name from a secret, so sharing a network has to be enough.
    // The network of a proxy doesn't count for the other sites on it.
    let is_private = |id: &&NetworkId| proxies.iter().all(|proxy| !proxy.networks.contains(id));
    let may_share_server = &|service: &Service, other: &Service| {
        service.networks.iter().filter(is_private).any(|id| other.networks.contains(id))
            || wiring.routes_to(&other.id).next().is_none()
            || wiring.clients_of(&service.id).any(|dependency| dependency.client == other.id)
    };
    let nearby = suspects.iter().flat_map(|service| {
        neighbors(store, service).filter(move |other| may_share_server(service, other))
    });
    distinct(suspects.iter().chain(&proxies).copied().chain(nearby))
}
