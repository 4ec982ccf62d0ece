//! Collects what began at the onset in each suspect. These facts are all that the judge sees.

use std::{sync::Arc, time::Duration};

use skep_cluster::{
    NetworkId, NodeId, Service, ServiceId, Since, Store, Task, Timestamp,
    evidence::{ReachedLimit, Slowdown},
    logs::{ErrorKind, is_about_exhausted_pool},
    wiring::{ListenFault, Origin},
};

pub(super) use super::errors::{OnsetError, Peer};
use super::symptom::{Symptom, onset_in_logs};
use crate::{
    facts::{
        observations::{failing_replica, loaded_at},
        onset_window::{ChangeKind, OnsetWindow, SpecChange},
        periods::{RECENT_PERIOD, RECOVERY_TIME},
        sites::signals::slow_requests,
        suspects::{Suspect, connections_of, socket_tables, suspects_of},
    },
    problem::{Problem, RuleId},
};

/// If the onset is unknown, a stopped server counts only if it stopped within this period. A spec
/// may still name a server that was retired long ago.
const RECENT_STOP: Duration = Duration::from_secs(3_600);
/// The shortest wait that counts. Job queues block on a read for up to five seconds.
const MIN_WAIT: Duration = Duration::from_secs(6);
/// A single waiting connection may be a blocking read, or may have last sent a message that needs
/// no reply.
pub(super) const MIN_WAITING: usize = 2;

/// A fact that can be a cause or a lead.
#[derive(Clone, Debug)]
pub(super) enum Sign {
    /// The service has no tasks on purpose.
    Stopped,
    /// A rule has reported that the service doesn't work. The index is that of the problem's group.
    Broken(usize),
    /// The service has no running task, but a new one is starting.
    Starting,
    /// The service had no tasks at the onset, and has only just been scaled up.
    Returned,
    /// The service was crashing, and a change has only just replaced its tasks.
    Repaired,
    NotListening(ListenFault),
    Limit(ReachedLimit),
    Changed(SpecChange),
    FileWritten(String, Timestamp),
    /// The task with this name fails the requests that the other replicas serve.
    OddReplica(String),
    Slow(Slowdown),
    /// The client waits on this many connections.
    Unresponsive(usize),
    Logged(OnsetError),
    /// The service shows nothing itself, but its client's new error is about it.
    Named(Option<ErrorKind>),
    /// The service can't use a host outside the Swarm. `is_down` is false if its own settings may
    /// be wrong.
    OutsideHost {
        host: String,
        is_down: bool,
    },
    /// The service uses a host name that no service has.
    UnknownName,
    /// The service uses the name of a service that was removed.
    Removed {
        name: Arc<str>,
        at: Timestamp,
    },
    /// Packets between the service and `peer` stay unacknowledged.
    LostPackets {
        peer: ServiceId,
        network: NetworkId,
        nodes: [NodeId; 2],
    },
    /// The service uses an address of `peer` on a network to which it isn't attached.
    WrongNetwork {
        peer: ServiceId,
        network: NetworkId,
    },
}

impl Sign {
    /// Returns false if a faulty client is enough to produce this sign, for example with
    /// a bad query.
    pub fn is_independent_of_client(&self) -> bool {
        match self {
            Self::Logged(_) => self.is_exhaustion(),
            Self::Named(_)
            | Self::NotListening(_)
            | Self::UnknownName
            | Self::WrongNetwork { .. } => false,
            Self::OutsideHost { is_down, .. } => *is_down,
            _ => true,
        }
    }

    /// Returns true if the service had no task that could answer.
    pub fn is_absence(&self) -> bool {
        use Sign::{Broken, Removed, Repaired, Returned, Starting, Stopped};
        matches!(self, Stopped | Broken(_) | Starting | Returned | Repaired | Removed { .. })
    }

    /// Returns true if the service has run out of storage, memory, processes or files.
    pub fn is_exhaustion(&self) -> bool {
        match self {
            Self::Limit(ReachedLimit::Cpu { .. } | ReachedLimit::Workers(_)) => false,
            Self::Limit(limit) => !limit.is_only_near(),
            Self::Logged(error) => error.stated.kind.is_some_and(ErrorKind::is_exhaustion),
            _ => false,
        }
    }

    /// Returns true if a host outside the Swarm has stopped answering the service.
    pub fn is_outside_outage(&self) -> bool {
        matches!(self, Self::OutsideHost { is_down: true, .. })
    }

    /// Returns true if the service is down, hung or out of resources.
    pub fn is_impairment(&self) -> bool {
        match self {
            Self::Unresponsive(count) => *count >= MIN_WAITING,
            Self::Limit(limit) => !limit.is_only_near(),
            Self::Slow(_) | Self::OddReplica(_) | Self::Named(Some(ErrorKind::Timeout)) => true,
            _ => self.is_absence() || self.is_exhaustion(),
        }
    }

    /// Returns true if both signs are the same cause outside the services.
    pub fn is_same_outside(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::OutsideHost { host: a, .. }, Self::OutsideHost { host: b, .. }) => a == b,
            (Self::Removed { name: a, .. }, Self::Removed { name: b, .. }) => a == b,
            (Self::LostPackets { nodes: a, .. }, Self::LostPackets { nodes: b, .. }) => {
                a.iter().any(|node| b.contains(node))
            }
            _ => false,
        }
    }
}

/// The evidence that the requests of a suspect hang.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Stall {
    None,
    /// The symptom is a hang, but the suspect shows no sign of it.
    Suspected,
    /// The suspect has a backlog or an empty pool, or a timeout was logged.
    Stuck,
}

/// What is known about one suspect. Numbers are the indexes of other suspects.
pub(super) struct SuspectFacts {
    /// The client that is closest to the symptom.
    pub client: Option<usize>,
    pub servers: Vec<Connection>,
    /// The errors that belong to the symptom, most relevant first.
    pub errors: Vec<OnsetError>,
    /// The reason that no task could answer.
    pub absence: Option<Sign>,
    /// True if that absence began with the symptom.
    pub is_newly_absent: bool,
    /// A limit, a release or a changed file that is enough to make the service fail.
    pub change: Option<Sign>,
    /// A change, a limit or an error that is usually harmless. It can only be a lead.
    pub hint: Option<Sign>,
    /// The recent release whose tasks have used up a pool since.
    pub leaking_release: Option<SpecChange>,
    pub odd_replica: Option<Sign>,
    /// The number of connections that wait to be accepted.
    pub backlog: Option<u64>,
    /// The possible causes that are not services, such as the network or an outside host.
    pub outside: Vec<Sign>,
    /// True if the access log shows failures that began with the symptom.
    pub fails_requests: bool,
    /// How much slower the service has answered since its client began to wait.
    pub slowdown: Option<Slowdown>,
    /// True if the access log shows that the service has kept working.
    pub serves_requests: bool,
}

/// How a suspect uses one of its servers.
pub(super) struct Connection {
    pub server: usize,
    /// True if the two only share a stack and a network.
    pub is_guess: bool,
    /// The number of connections on which a stalled client has been waiting since the onset.
    pub waiting: usize,
    /// True if connections are open, but skep can't read their timers.
    pub may_wait: bool,
    /// True if the packets don't reach the server, which is therefore innocent.
    pub is_cut_off: bool,
    /// True if the proxy asks the server before it forwards any request to the client.
    pub authorizes_requests: bool,
}

/// The suspects of one symptom, and the facts about each of them.
pub(super) struct Case<'a> {
    pub store: &'a Store,
    pub now: Timestamp,
    pub symptom: Symptom<'a>,
    pub suspects: Vec<Suspect<'a>>,
    pub facts: Vec<SuspectFacts>,
}

impl<'a> Case<'a> {
    /// Returns `None` unless a full investigation has searched the log of a suspect.
    pub fn open(
        store: &'a Store,
        mut symptom: Symptom<'a>,
        problems: &[Arc<Problem>],
        now: Timestamp,
    ) -> Option<Self> {
        let suspects =
            suspects_of(store, symptom.service, symptom.crash_reason.map(|error| &**error), now);
        suspects.iter().find_map(|suspect| store.recent_errors(&suspect.service.id))?;
        if symptom.crash_reason.is_none() {
            symptom.onset = symptom.onset.or_else(|| onset_in_logs(store, &suspects));
        }
        let mut case = Self { store, now, symptom, suspects, facts: Vec::new() };
        for index in 0..case.suspects.len() {
            let facts = case.observe(index, problems);
            case.facts.push(facts);
        }
        Some(case)
    }

    fn observe(&self, index: usize, problems: &[Arc<Problem>]) -> SuspectFacts {
        let store = self.store;
        let onset = self.symptom.onset;
        let Suspect { service, client, servers, .. } = &self.suspects[index];
        let (rare_errors, errors): (Vec<_>, Vec<_>) =
            self.onset_errors(index).into_iter().partition(|error| error.is_rare);
        let backlog = Some(self.queued_at(service)).filter(|queued| *queued > 0);
        let has_empty_pool = errors.iter().any(|error| is_about_exhausted_pool(&error.stated.line));
        let mut errors_so_far = self.facts.iter().flat_map(|facts| &facts.errors).chain(&errors);
        let is_stuck = backlog.is_some()
            || has_empty_pool
            || errors_so_far.any(|error| error.stated.kind == Some(ErrorKind::Timeout));
        let stall = if is_stuck {
            Stall::Stuck
        } else if self.symptom.is_stall {
            Stall::Suspected
        } else {
            Stall::None
        };
        let is_stalled = stall != Stall::None;

        let outside = self.outside_signs(index, &errors, is_stalled);
        let (limit, near_limit) = self.limits(service, is_stalled);
        let release = self.release_at_onset(index, &errors);
        let other_change = self.change_at_onset(service).filter(|change| {
            matches!(change.kind, ChangeKind::Released | ChangeKind::Scaled { from: 1.., .. })
        });
        let (absence, is_newly_absent) = self.absence(index, problems).unzip();
        let failures = store.failing_requests(&service.id);
        let served_at = store.recent_errors(&service.id).and_then(|log| log.served_at);
        SuspectFacts {
            client: *client,
            servers: servers
                .iter()
                .map(|server| self.connection(service, *server, stall, &outside))
                .collect(),
            // A release that has closed the port is the better answer, because it has a fix.
            absence: match (absence, &release) {
                (Some(Sign::NotListening(_)), Some(release)) => {
                    Some(Sign::Changed(release.clone()))
                }
                (absence, _) => absence,
            },
            is_newly_absent: is_newly_absent == Some(true),
            change: limit.or(release.map(Sign::Changed)).or_else(|| self.changed_file(service)),
            hint: other_change
                .map(Sign::Changed)
                .or(near_limit)
                .or(rare_errors.into_iter().next().map(Sign::Logged)),
            leaking_release: self.recent_release(service).filter(|_| has_empty_pool),
            odd_replica: failing_replica(store, service)
                .map(|task| Sign::OddReplica(store.task_name(task))),
            fails_requests: failures.is_some_and(|failures| {
                onset.is_none_or(|onset| {
                    onset.coincides_with(
                        failures.last_success.unwrap_or(failures.first),
                        failures.first,
                    )
                })
            }),
            slowdown: slow_requests(store, &service.id)
                .filter(|(_, at, _)| {
                    is_stalled && onset.is_some_and(|onset| onset.coincides_with(*at, *at))
                })
                .map(|(slowdown, ..)| slowdown),
            serves_requests: failures.is_none()
                && !is_stalled
                && onset.is_some_and(|onset| served_at > Some(onset.latest)),
            errors,
            backlog,
            outside,
        }
    }

    pub fn queued_at(&self, service: &Service) -> u64 {
        socket_tables(self.store, service, self.now).map(|table| table.queued).max().unwrap_or(0)
    }

    fn connection(
        &self,
        client: &Service,
        (index, is_guess): (usize, bool),
        stall: Stall,
        outside: &[Sign],
    ) -> Connection {
        let server = self.suspects[index].service;
        let all = connections_of(self.store, client, self.now).filter(|(to, _)| to.id == server.id);
        let all = Vec::from_iter(all.map(|(_, connections)| connections));
        let open = all.iter().map(|to| to.open).fold(0, u64::saturating_add);
        let longest =
            self.symptom.onset.map_or(RECENT_PERIOD, |onset| onset.earliest_cause().age(self.now));
        let waits = all.iter().flat_map(|to| to.waits.iter().flatten());
        let mut unanswered =
            waits.clone().filter(|wait| (MIN_WAIT..=longest).contains(*wait)).count();
        // A client that still takes requests would pass the failing ones on to the server. If it
        // only has older waits, such as long polls, they are at most a lead.
        if stall == Stall::Suspected && !waits.copied().any(|wait| self.began_with_symptom(wait)) {
            unanswered = unanswered.min(MIN_WAITING - 1);
        }
        let unread =
            socket_tables(self.store, server, self.now).map(|table| table.unattended.min(open));
        let unattended = unread.fold(self.queued_at(server), u64::max) as usize;
        let is_cut_off = outside.iter().any(|sign| match sign {
            Sign::LostPackets { peer, .. } | Sign::WrongNetwork { peer, .. } => *peer == server.id,
            _ => false,
        });
        let mut dependencies = self.store.wiring().dependencies_of(&client.id);
        Connection {
            server: index,
            is_guess,
            waiting: if stall != Stall::None && !is_guess { unanswered.max(unattended) } else { 0 },
            may_wait: all.iter().any(|to| to.open > 0 && to.waits.is_none()),
            is_cut_off,
            authorizes_requests: dependencies.any(|d| {
                d.reference.origin == Origin::ForwardAuth && d.servers.contains(&server.id)
            }),
        }
    }

    /// Returns false if a connection that has waited for `wait` was already waiting while the
    /// service still worked, or before the only request that is known to have failed.
    fn began_with_symptom(&self, wait: Duration) -> bool {
        let began_at = Since::Ago(wait).resolve(self.now);
        match (self.symptom.onset, self.symptom.probed_at) {
            (Some(onset), _) => began_at >= onset.earliest || onset.includes(began_at),
            (None, Some(probed_at)) => began_at >= OnsetWindow::at(probed_at).earliest_cause(),
            (None, None) => true,
        }
    }

    /// Returns a limit that was reached, and a limit that is only close, which may be normal.
    fn limits(&self, service: &Service, is_stalled: bool) -> (Option<Sign>, Option<Sign>) {
        let mut reached = None;
        let mut near = None;
        for (_, limit) in self.store.reached_limits(&service.id, self.now) {
            let slot = match limit {
                ReachedLimit::Workers(_) => continue,
                // Throttling slows requests down, but doesn't fail them.
                ReachedLimit::Cpu { .. } if !is_stalled => continue,
                _ if limit.is_only_near() => &mut near,
                _ => &mut reached,
            };
            slot.get_or_insert(Sign::Limit(limit));
        }
        (reached, near)
    }

    /// Returns a mounted file that was written at the onset, or that a restart has loaded then.
    fn changed_file(&self, service: &Service) -> Option<Sign> {
        let onset = self.symptom.onset?;
        let mut files =
            self.store.vitals(&service.id, self.now).flat_map(|(_, vitals)| &vitals.files);
        let (path, at) = files.find(|(path, at)| {
            // A service that fails stops writing its data, so a writable file proves nothing.
            let is_read_only = service
                .mounts
                .iter()
                .any(|mount| mount.read_only && path.starts_with(&*mount.source));
            let mut times =
                loaded_at(self.store, service, *at).into_iter().chain(is_read_only.then_some(*at));
            Some(*at) > service.created && times.any(|at| onset.coincides_with(at, at))
        })?;
        Some(Sign::FileWritten(path.clone(), *at))
    }

    /// Returns the reason that a server can't answer, and whether that began with the symptom.
    fn absence(&self, index: usize, problems: &[Arc<Problem>]) -> Option<(Sign, bool)> {
        let store = self.store;
        let service = self.suspects[index].service;
        self.suspects[index].client?;
        let is_timely = |at: Option<Timestamp>, may_be_late: bool| {
            at.is_some_and(|at| match self.symptom.onset {
                Some(onset @ OnsetWindow { latest, .. }) => {
                    onset.coincides_with(if may_be_late { latest } else { at }, at)
                }
                None => at.age(self.now) <= RECENT_STOP,
            })
        };
        for (group, root) in problems.iter().enumerate() {
            let mut own = root.with_related().filter(|p| p.subject.service() == Some(&service.id));
            let Some(problem) = own.find(|problem| prevents_responses(problem)) else { continue };
            let since = problem.since.at_latest();
            let has_kept_a_task = problem.rule == RuleId::CrashLoop
                && store
                    .tasks_of(&service.id)
                    .any(|task| store.is_running(task) && task.since < since);
            // The manager prunes the first tasks of a crash loop, so it can seem to start later.
            return Some((
                Sign::Broken(group),
                !has_kept_a_task && (since.is_none() || is_timely(since, true)),
            ));
        }
        let changed_at = store.spec_changed_at(service);
        if !service.wants_tasks() {
            return Some((Sign::Stopped, is_timely(changed_at, false)));
        }
        let is_after_onset = |at: Timestamp| {
            at.age(self.now) < RECOVERY_TIME
                && self.symptom.onset.is_some_and(|onset| at > onset.latest)
        };
        if changed_at.is_some_and(is_after_onset) && service.previous_replicas() == Some(0) {
            return Some((Sign::Returned, true));
        }
        let newest = store
            .tasks_of(&service.id)
            .filter(|task| task.is_wanted())
            .filter_map(|task| task.created)
            .max();
        // The clients keep failing for a moment after a fix, which must not move the blame to them.
        let has_crashed = |task: &Task| {
            task.failed()
                && task.since < changed_at
                && self
                    .symptom
                    .onset
                    .is_some_and(|onset| task.since >= Some(onset.earliest_cause()))
        };
        let is_repaired =
            changed_at.is_some_and(is_after_onset) && store.tasks_of(&service.id).any(has_crashed);
        match store.tally(&service.id).running {
            1.. if is_repaired => Some((Sign::Repaired, true)),
            0 => Some((Sign::Starting, is_timely(Some(newest?), false))),
            _ => Some((Sign::NotListening(self.closed_port(index)?), is_timely(newest, false))),
        }
    }

    /// Returns the reason that the server `index` can't accept its client's connections.
    pub fn closed_port(&self, index: usize) -> Option<ListenFault> {
        const DOCKER_DNS: std::net::Ipv4Addr = std::net::Ipv4Addr::new(127, 0, 0, 11);
        let server = Some(&self.suspects[index]).filter(|suspect| suspect.client.is_some())?;
        let (check, _) = self.store.sockets(server.service)?;
        // Without a known port, any socket that other tasks can reach may be the right one.
        let own = check.listeners.as_ref().ok()?.iter().filter(|socket| socket.ip() != DOCKER_DNS);
        let likely = own.min_by_key(|socket| socket.ip().is_loopback()).map(|socket| socket.port());
        check.fault_on(server.port.or(likely)?.into())
    }
}

fn prevents_responses(problem: &Problem) -> bool {
    use RuleId as R;
    problem.is_service_down()
        || matches!(problem.rule, R::CrashLoop | R::ContainerPaused | R::DependencyFailing)
        || matches!(problem.rule, R::NameAmbiguous | R::StaleVolume | R::VolumeLeft)
}
