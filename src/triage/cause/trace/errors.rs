//! Matches the observed errors with a symptom, and finds out what each of them is about.

use std::{cmp::Reverse, net::IpAddr, sync::Arc, time::Duration};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Service, TaskId, Timestamp,
    evidence::RunningError,
    logs::{ErrorKind, Recurrence, StatedError, is_about_dropped_connection},
};

use super::{case::Case, symptom::onset_of_error};
use crate::facts::{
    onset_window::{began_with_release, has_worked_without},
    periods::QUIET_PERIOD,
    upstream::services_at,
};

/// An error that was logged this close to skep's failing request may belong to that request.
const PROBE_TIME: Duration = Duration::from_secs(12);
/// The longest time between two lines about the same request, in nanoseconds.
const SAME_MOMENT: i64 = 1_100_000_000;
/// The number of words in a row that two messages share if one quotes the other.
const SHARED_WORDS: usize = 4;

/// An error or a warning that began with the symptom, or that accompanies it.
#[derive(Clone, Debug)]
pub(super) struct OnsetError {
    pub stated: Arc<StatedError>,
    pub peer: Peer,
    pub is_warning: bool,
    /// True if the error began with the failures, and occurs whenever they do.
    pub is_simultaneous: bool,
    /// True if the error names no host, and is too rare to explain the failing requests.
    pub is_rare: bool,
    pub began_with_release: bool,
    /// When the error began, if the log shows that.
    pub began_at: Option<Timestamp>,
    pub count: u64,
    /// The task and the time of the last occurrence, unless the error is the reason for a crash.
    pub last: Option<(TaskId, Timestamp)>,
}

/// The service or the host that an error mentions.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Peer {
    None,
    /// The index of a server or of a client.
    Suspect(usize),
    /// A host that is not a service.
    Host(String),
}

impl OnsetError {
    pub fn involves_server(&self) -> bool {
        self.stated.kind.is_some_and(ErrorKind::involves_server)
    }

    /// Returns true if the error names a host other than the `callers` of its service.
    pub fn is_about_server(&self, callers: &[usize]) -> bool {
        match &self.peer {
            Peer::Suspect(index) => !callers.contains(index),
            peer => *peer != Peer::None,
        }
    }

    /// Returns true if the errors share a phrase, or if they are the two sides of a rejection.
    pub fn has_same_text(&self, other: &Self) -> bool {
        let [own, others] = [self, other].map(|error| {
            Vec::from_iter(
                error.stated.line.split(|c: char| !c.is_alphabetic()).filter(|word| word.len() > 1),
            )
        });
        self.stated.kind.is_some_and(|kind| kind.is_rejection() && other.stated.kind == Some(kind))
            || own
                .windows(SHARED_WORDS)
                .any(|phrase| others.windows(SHARED_WORDS).any(|same| same == phrase))
    }
}

impl Case<'_> {
    /// Returns the errors and warnings of a suspect that belong to the symptom,
    /// most relevant first.
    pub fn onset_errors(&self, index: usize) -> Vec<OnsetError> {
        if let Some(reason) = self.symptom.crash_reason.filter(|_| index == 0) {
            let peer = self.peer_of(index, reason, reason.host.as_deref(), None);
            return vec![OnsetError {
                stated: reason.clone(),
                peer,
                is_warning: false,
                is_simultaneous: true,
                is_rare: false,
                began_with_release: false,
                began_at: None,
                count: 1,
                last: None,
            }];
        }
        let recent = self.store.recent_errors(&self.suspects[index].service.id).into_iter();
        let logged = recent.flat_map(|recent| recent.errors.iter().chain(&recent.warnings));
        let failures = self.failure_times();
        let mut errors =
            Vec::from_iter(logged.filter_map(|logged| self.onset_error(index, logged, &failures)));
        errors.shared_sort_by_key(|e| {
            (!e.is_simultaneous, e.stated.kind.is_none(), e.is_warning, Reverse(e.count))
        });
        errors
    }

    fn onset_error(
        &self,
        index: usize,
        logged: &RunningError,
        failures: &Recurrence,
    ) -> Option<OnsetError> {
        let store = self.store;
        let symptom = &self.symptom;
        let suspect = &self.suspects[index];
        // On a site without visitors, only skep's two requests cause the error.
        let last_run = Timestamp::from_nanos(logged.recurrence.runs().last()?.first);
        let follows_probe = symptom.probed_at.is_some_and(|at| last_run.age(at) <= PROBE_TIME);
        let log = store.recent_errors(&suspect.service.id)?;
        let is_symptom = symptom.error == Some(logged) && !logged.is_request;
        let is_observed = is_symptom || log.observation_of(logged).is_some();
        if !(is_observed && (logged.keeps_occurring || follows_probe)) {
            return None;
        }
        let (began_at, count) = match symptom
            .onset
            .filter(|onset| !is_symptom && log.read_from().age(onset.earliest) >= QUIET_PERIOD)
        {
            Some(onset) => onset.started(logged).map(|(at, count)| (Some(at), count))?,
            None => {
                (onset_of_error(store, suspect.service, logged).map(|own| own.latest), logged.count)
            }
        };
        let peer =
            self.peer_of(index, &logged.error, logged.peer.as_deref(), logged.package.as_deref());
        let names_server = suspect.servers.iter().any(|(server, _)| peer == Peer::Suspect(*server));
        let is_effect_of_client =
            index > 0 && !names_server && is_about_dropped_connection(&logged.error.line);

        let requests = store.failing_requests(&symptom.service.id);
        let accompanies_failures = occurs_with(logged, failures, log.read_at)
            .or(requests.map(|r| 2 * count >= r.failed as u64));
        // Many programs fail to reach some host in the background, without harm to their requests.
        let is_background = matches!(peer, Peer::Host(_)) && accompanies_failures == Some(false);
        let is_rare = peer == Peer::None
            && accompanies_failures == Some(false)
            && requests.is_some_and(|r| 3 * count < r.failed as u64);
        let began_together =
            symptom.onset.zip(began_at).is_some_and(|(onset, at)| onset.includes(at));
        (count > 1 && !is_effect_of_client && !is_background).then(|| OnsetError {
            stated: logged.error.clone(),
            peer,
            is_warning: logged.is_warning,
            is_simultaneous: accompanies_failures
                .map_or(follows_probe, |accompanies| accompanies && began_together),
            is_rare,
            began_with_release: began_with_release(logged, suspect.service, store)
                && !has_worked_without(logged, suspect.service, store),
            began_at,
            count,
            last: Some((logged.task.clone(), logged.last)),
        })
    }

    /// Returns when the symptom's service has logged its failed requests, or the symptom's error.
    fn failure_times(&self) -> Recurrence {
        let logged = self.store.running_errors(&self.symptom.service.id);
        let requests = logged.filter(|error| {
            error.is_request && error.keeps_occurring && self.symptom.error.is_none()
        });
        let mut times = Recurrence::default();
        requests.chain(self.symptom.error).for_each(|error| times.merge(&error.recurrence));
        times
    }

    /// Returns what an error of the suspect `index` names: by host, port, library or address.
    fn peer_of(
        &self,
        index: usize,
        error: &StatedError,
        host: Option<&str>,
        package: Option<&str>,
    ) -> Peer {
        let store = self.store;
        let suspect = &self.suspects[index];
        let at_host =
            host.map(|host| services_at(store, suspect.service, host)).unwrap_or_default();
        let words = || {
            error
                .line
                .split(|c: char| !c.is_alphanumeric() && !"_-.".contains(c))
                .map(|word| word.trim_matches('.'))
        };
        let involves_server = error.kind.is_some_and(ErrorKind::involves_server);
        let is_named = |server: &usize| {
            let service = self.suspects[*server].service;
            let port = self.suspects[*server].port;
            let is_name_or_port = |word: &str| {
                service.has_name(word)
                    || port.is_some_and(|port| port > 1_023 && word.parse() == Ok(port))
            };
            // A client library is often named after its server.
            let is_its_library = |name: &str| {
                service.has_name(name) || service.image_parts().0.rsplit('/').next() == Some(name)
            };
            match host {
                Some(_) => at_host.iter().any(|named| named.id == service.id),
                None => {
                    involves_server && words().any(is_name_or_port)
                        || package.is_some_and(is_its_library)
                }
            }
        };
        let addresses = Vec::from_iter(words().filter_map(|word| word.parse::<IpAddr>().ok()));
        let has_address = |client: &Service| {
            let tasks = store.tasks_of(&client.id).filter(|task| task.is_live());
            tasks.flat_map(|task| &task.attachments).any(|own| addresses.contains(&own.address))
        };
        let server = suspect.servers.iter().map(|(server, _)| *server).find(is_named);
        let client =
            || self.suspects[..index].iter().position(|client| has_address(client.service));
        let outside = || error.host.clone().filter(|host| self.is_outside(host, error));
        server
            .map(Peer::Suspect)
            .or_else(|| outside().map(Peer::Host))
            .or_else(|| client().map(Peer::Suspect))
            .unwrap_or(Peer::None)
    }
}

/// Returns whether `error` occurs at most of the latest `failures`, unless too few can be compared.
/// A log can show nothing about the failures after `read_at`, the time at which it was read.
fn occurs_with(error: &RunningError, failures: &Recurrence, read_at: Timestamp) -> Option<bool> {
    let times = error.recurrence.times();
    let covered = times.first()? - SAME_MOMENT..=read_at.nanos().max(*times.last()?) + SAME_MOMENT;
    let comparable = Vec::from_iter(failures.times().iter().filter(|at| covered.contains(*at)));
    let matched =
        comparable.iter().filter(|at| times.iter().any(|own| (own - **at).abs() <= SAME_MOMENT));
    (comparable.len() > 1).then(|| matched.count() * 2 > comparable.len())
}
