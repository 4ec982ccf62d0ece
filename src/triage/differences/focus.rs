//! Finds the moment and the services that matter most. They rank the rows of the list, and the
//! moment decides where a busy log is sampled.

use std::{
    collections::{BTreeMap, HashSet},
    time::Duration,
};

use super::{Difference, observe};
use crate::{
    cluster::{Fact, NetworkId, Observation, Service, Store, Timestamp},
    logs::LogLevel,
    triage::{
        Problem,
        evidence::Scope,
        trace::{suspects::suspects_of, symptom::Symptom},
        upstream::neighbors,
    },
};

const MAX_SERVICES: usize = 200;
/// Fewer unattended connections than this don't suggest that requests hang.
const MIN_UNATTENDED: u64 = 3;
/// The time between the first signs of one incident. A timeout delays the first error.
pub(super) const INCIDENT_SPREAD: Duration = Duration::from_secs(60);

/// The time that the question is most likely about.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Moment {
    /// Nothing has failed.
    #[default]
    None,
    /// The onset of a symptom.
    Onset(Timestamp),
    /// A symptom has no known onset.
    Unknown,
    /// The time that the user has asked about.
    Asked(Timestamp),
    /// The start of a new error that keeps occurring, of hanging requests, or of the last outage or crash.
    Observed(Box<Difference>),
}

impl Moment {
    pub fn at(&self) -> Option<Timestamp> {
        match self {
            Self::None | Self::Unknown => None,
            Self::Onset(at) | Self::Asked(at) => Some(*at),
            Self::Observed(row) => row.observation.began_at,
        }
    }

    /// Returns true if the present state of connections shows nothing about the moment.
    pub(in crate::triage) fn is_over(&self) -> bool {
        match self {
            Self::None | Self::Asked(_) => true,
            Self::Onset(_) | Self::Unknown => false,
            Self::Observed(row) => !row.observation.continues(),
        }
    }
}

pub(in crate::triage) struct Focus<'s> {
    pub moment: Moment,
    /// The services with the symptom, and those that they use.
    pub suspects: Vec<&'s Service>,
    /// The suspects, their proxies, and the services that may share their servers.
    pub services: Vec<&'s Service>,
}

impl<'s> Focus<'s> {
    /// Returns the focus for a question about `scope`, whose first problem is `problem`.
    pub fn new(store: &'s Store, scope: &Scope, problem: Option<&Problem>, now: Timestamp) -> Self {
        let since = scope.since.resolve(now);
        let in_scope =
            Vec::from_iter(store.services().filter(|s| scope.includes(&s.id) && !s.is_one_off()));
        let (moment, roots) = match (scope.at, problem) {
            (Some(at), _) => (Moment::Asked(at), in_scope),
            (None, Some(problem)) => of_problem(store, problem, since, now),
            (None, None) => match current_or_latest_trouble(store, &in_scope, since, now) {
                Some((service, observation)) => {
                    let row = Difference::of_service(store, service, observation);
                    (Moment::Observed(row.into()), vec![service])
                }
                None => (Moment::None, Vec::new()),
            },
        };
        let suspects = with_servers(store, &roots, now);
        Self { moment, services: with_neighbors(store, &suspects), suspects }
    }
}

/// Returns the moment of a problem, and the services that show its symptom.
fn of_problem<'s>(
    store: &'s Store,
    root: &Problem,
    since: Timestamp,
    now: Timestamp,
) -> (Moment, Vec<&'s Service>) {
    let symptom = root.trace.as_ref().map_or(root, |trace| &trace.symptom);
    let subjects = [symptom].into_iter().chain(root.with_related()).take(8);
    let roots =
        Vec::from_iter(subjects.filter_map(|problem| store.service(problem.subject.service()?)));
    let window = Symptom::of(store, symptom).and_then(|symptom| symptom.onset);
    let in_logs = || {
        let (_, trouble) = latest_trouble(
            store,
            &with_neighbors(store, &with_servers(store, &roots, now)),
            window.map_or(since, |w| w.earliest),
            now,
        )?;
        trouble
            .began_at
            .filter(|at| trouble.continues() && window.is_none_or(|window| *at <= window.latest))
    };
    let moment = match window {
        Some(window) if window.earliest.age(window.latest) <= INCIDENT_SPREAD / 4 => {
            Moment::Onset(window.latest)
        }
        // Requests that hang leave no line, so the last success is all that is known.
        Some(window) => Moment::Onset(in_logs().unwrap_or(window.earliest)),
        None => {
            let stated = root.since.at_latest().filter(|_| !root.is_about_requests());
            // A service that hangs logs no error. It only falls silent.
            let silent_since = || {
                let all = roots.iter().flat_map(|service| observe::in_logs(store, service));
                all.filter(|o| o.continues() && matches!(o.fact, Fact::StoppedRequests { .. }))
                    .find_map(|o| o.began_at)
            };
            stated.or_else(in_logs).or_else(silent_since).map_or(Moment::Unknown, Moment::Onset)
        }
    };
    (moment, roots)
}

fn current_or_latest_trouble<'s>(
    store: &'s Store,
    services: &[&'s Service],
    since: Timestamp,
    now: Timestamp,
) -> Option<(&'s Service, Observation)> {
    match latest_trouble(store, services, since, now) {
        Some(current) if current.1.continues() => Some(current),
        earlier => services
            .iter()
            .find_map(|service| Some((*service, hanging_requests(store, service, since, now)?)))
            .or(earlier),
    }
}

/// Returns the connections that `service` has left unattended, dated by the last new warning behind it.
/// Without such a warning, they may only be long polls whose clients have left.
fn hanging_requests(
    store: &Store,
    service: &Service,
    since: Timestamp,
    now: Timestamp,
) -> Option<Observation> {
    let unread = observe::in_vitals(store, service, now)
        .into_iter()
        .find(|o| matches!(o.fact, Fact::UnreadData { count: MIN_UNATTENDED.., .. }))?;
    let lines = suspects_of(store, service, None, now)
        .into_iter()
        .flat_map(|suspect| observe::in_logs(store, suspect.service));
    let warnings =
        lines.filter(|o| matches!(o.fact, Fact::NewLine { level, .. } if level > LogLevel::Info));
    let began_at = warnings.filter_map(|o| o.began_at).max().filter(|at| *at >= since)?;
    Some(Observation { began_at: Some(began_at), ..unread })
}

/// Returns the new error that keeps occurring, or else the last outage or crash since `since`.
fn latest_trouble<'s>(
    store: &'s Store,
    services: &[&'s Service],
    since: Timestamp,
    now: Timestamp,
) -> Option<(&'s Service, Observation)> {
    let mut all = Vec::new();
    for service in services.iter().filter(|service| store.recent_errors(&service.id).is_some()) {
        let logged =
            observe::in_logs(store, service).filter(|o| o.is_recurring_error() || o.is_incident());
        let own = logged.cloned().chain(observe::crashes(store, service));
        all.extend(
            own.filter(|o| o.began_at.max(o.ended_at) >= Some(since))
                .map(|observation| (*service, observation)),
        );
    }
    let (_, latest) = all.iter().max_by_key(|(_, o)| (o.ended_at.unwrap_or(now), o.began_at))?;
    let (continues, began_at) = (latest.continues(), latest.began_at?);
    // One incident shows in several services, and the first sign dates it.
    all.retain(|(_, o)| {
        o.continues() == continues
            && o.began_at.is_some_and(|at| at.age(began_at) <= 2 * INCIDENT_SPREAD)
    });
    all.into_iter().min_by_key(|(service, o)| {
        (!matches!(o.fact, Fact::Status { .. }), o.began_at, service.name.clone())
    })
}

fn with_servers<'s>(store: &'s Store, roots: &[&'s Service], now: Timestamp) -> Vec<&'s Service> {
    const MAX_TRACED_ROOTS: usize = 8;
    let behind =
        roots.iter().take(MAX_TRACED_ROOTS).flat_map(|root| suspects_of(store, root, None, now));
    distinct(roots.iter().copied().chain(behind.map(|suspect| suspect.service)))
}

fn distinct<'s>(services: impl Iterator<Item = &'s Service>) -> Vec<&'s Service> {
    let mut seen = HashSet::new();
    services.filter(|service| seen.insert(service.id.clone())).take(MAX_SERVICES).collect()
}

fn with_neighbors<'s>(store: &'s Store, suspects: &[&'s Service]) -> Vec<&'s Service> {
    let routes = suspects.iter().flat_map(|service| store.wiring().routes_to(&service.id));
    let proxies = Vec::from_iter(routes.filter_map(|route| store.proxy_of(route)));
    // Clients often get their server's name from a secret, so sharing a network has to be enough.
    // The network of a proxy doesn't count for the other sites on it.
    let is_private = |id: &&NetworkId| proxies.iter().all(|proxy| !proxy.networks.contains(id));
    let mut nearby = BTreeMap::new();
    for service in suspects {
        let may_share_server = |other: &&Service| {
            service.networks.iter().filter(is_private).any(|id| other.networks.contains(id))
                || store.wiring().routes_to(&other.id).next().is_none()
                || store
                    .wiring()
                    .clients_of(&service.id)
                    .any(|dependency| dependency.client == other.id)
        };
        nearby.extend(
            neighbors(store, service)
                .take(MAX_SERVICES)
                .filter(may_share_server)
                .map(|other| (&other.name, other)),
        );
    }
    distinct(suspects.iter().copied().chain(proxies).chain(nearby.into_values()))
}
