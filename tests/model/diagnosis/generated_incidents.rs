//! Checks the properties of blame on incidents that a seeded generator combines.

use std::{cell::RefCell, collections::HashMap, net::IpAddr, sync::Arc, time::Duration};

use fastrand::Rng;
use serde_json::{Value, json};
use skep::{
    cluster::{
        Attachment, Delta, Mode, Service, Store, TaskState, UpdateState,
        evidence::{
            Connections, LimitUsage, MountSpace, Reading, RecentErrors, SocketTable, Vitals,
        },
        hosts::Disk,
    },
    triage::{
        Certainty, RULES, RuleId, Thresholds, facts::errors::ErrorQuery, next_steps, problems,
    },
};

use super::{
    traffic::requests,
    wiring::{spec, swarm, with_container},
};
use crate::{
    support::Sweep,
    support::{
        cluster_fixture::{Cluster, NOW, ago},
        errors_fixture::{Log, answer},
    },
};

const INCIDENTS: u64 = 2_000;
/// Rare incidents that every sample includes. In the first three, an outside host fails behind a
/// service that no error names. In the others, a stopped server returns behind such a service.
const RARE_SEEDS: [u64; 5] = [94, 426, 756, 548, 1_107];
/// The age of the first failure, and the interval between requests, in seconds.
const ONSET: i64 = 60;
const INTERVAL: usize = 4;
const NAMES: [[&str; 8]; 2] = [
    ["web", "api", "db", "cache", "worker", "queue", "auth", "search"],
    ["zeta", "redis", "nginx", "proxy", "postgres", "cron", "beta", "alpha"],
];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    Stopped,
    BadRelease,
    Hang,
    FullDisk,
    ServerError,
    OutsideHost,
    Firewall,
}

/// What a client logs when its server fails.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Style {
    Name,
    Address,
    Quote,
    AccessLog,
    Nothing,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Harmless {
    Release,
    StopIfUnused,
    ScaleUp,
    RareError,
    DroppedConnections,
    BlockingPop,
    ManyThreads,
    Throttling,
}

#[derive(Clone, Debug)]
struct Incident {
    /// The client of each service. The first service is the site, and others without a
    /// client are workers.
    clients: Vec<Option<usize>>,
    has_virtual_ips: bool,
    fault: Fault,
    /// The services from the site to the faulty one.
    chain: Vec<usize>,
    style: Style,
    events: Vec<(Harmless, usize)>,
    names: [&'static str; 8],
    /// Bit masks of the services whose logs and whose connections can't be read.
    unread: [u8; 2],
    is_fixed: bool,
}

#[derive(Debug, PartialEq)]
struct Answer {
    /// The blamed service, and whether the cause lies outside it.
    cause: Option<(usize, bool)>,
    /// The services that the steps would change.
    fixes: Vec<usize>,
}

fn since_onset(text: &str) -> Log {
    (0..=ONSET).step_by(INTERVAL).map(|age| (age, format!("ERROR {text}"))).collect()
}

/// Records that the field at `pointer` had the value `old` until `age` seconds ago.
fn change(service: &mut Service, age: i64, pointer: &str, old: Value) {
    let mut previous: Value = serde_json::from_str(&service.spec).unwrap();
    *previous.pointer_mut(pointer).unwrap() = old;
    service.previous = Some(previous.to_string().into());
    service.updated = Some(ago(age));
    service.previous_template = Some(u64::from(pointer == REPLICAS));
}

const REPLICAS: &str = "/Mode/Replicated/Replicas";
const IMAGE: &str = "/TaskTemplate/ContainerSpec/Image";

impl Incident {
    fn generate(rng: &mut Rng) -> Self {
        use {Fault::*, Harmless::*};
        let count = rng.usize(2..=8);
        let clients =
            Vec::from_iter((0..count).map(|index| {
                (index == 1 || index > 1 && rng.u8(..4) > 0).then(|| rng.usize(..index))
            }));
        let fault = rng
            .choice([Stopped, BadRelease, Hang, FullDisk, ServerError, OutsideHost, Firewall])
            .unwrap();
        let chains = (usize::from(matches!(fault, Stopped | Hang | Firewall))..count)
            .map(|end| Vec::from_iter(std::iter::successors(Some(end), |at| clients[*at])));
        let mut chain =
            rng.choice(Vec::from_iter(chains.filter(|chain| chain.last() == Some(&0)))).unwrap();
        chain.reverse();
        let kinds = [
            Release,
            Release,
            StopIfUnused,
            ScaleUp,
            RareError,
            DroppedConnections,
            BlockingPop,
            ManyThreads,
            Throttling,
        ];
        let events = Vec::from_iter(
            (0..rng.usize(..=3)).map(|_| (rng.choice(kinds).unwrap(), rng.usize(..count))),
        );
        let style = rng
            .choice([Style::Name, Style::Address, Style::Quote, Style::AccessLog, Style::Nothing])
            .unwrap();
        Self {
            clients,
            has_virtual_ips: rng.bool(),
            fault,
            chain,
            style,
            events,
            names: NAMES[0],
            unread: [0; 2],
            is_fixed: false,
        }
    }

    fn faulty(&self) -> usize {
        *self.chain.last().unwrap()
    }

    fn has(&self, event: Harmless, index: usize) -> bool {
        self.events.contains(&(event, index))
    }

    fn is_stall(&self) -> bool {
        matches!(self.fault, Fault::Hang | Fault::Firewall)
    }

    fn servers(&self, client: usize) -> impl Iterator<Item = usize> {
        (0..self.clients.len()).filter(move |server| self.clients[*server] == Some(client))
    }

    /// Returns the address to which the clients of a service connect.
    fn address(&self, index: usize) -> IpAddr {
        [10, 0, 1, index as u8 + if self.has_virtual_ips { 100 } else { 10 }].into()
    }

    fn cluster(&self) -> Cluster {
        let specs = (0..self.clients.len()).map(|index| {
            let variables = self
                .servers(index)
                .map(|server| format!("S{server}_URL=tcp://{}:7000", self.names[server]));
            let spec = with_container(
                spec(&format!("shop_{}", self.names[index]), &["shop_back"]),
                "Env",
                variables.collect(),
            );
            with_container(spec, "Image", json!(format!("{}:2", self.names[index])))
        });
        let mut c = swarm(&Vec::from_iter(specs)).node("n2");
        c.tasks[self.faulty()].node = Some(c.nodes[1].id.clone());
        for (index, (service, task)) in c.services.iter_mut().zip(&mut c.tasks).enumerate() {
            task.attachments = [Attachment {
                network: "id-of-shop_back".into(),
                address: [10, 0, 1, 10 + index as u8].into(),
            }]
            .into();
            Arc::make_mut(&mut task.spec).image = service.image.clone();
            service.vips.extend(
                self.has_virtual_ips.then(|| {
                    ("id-of-shop_back".into(), format!("{}/24", self.address(index)).into())
                }),
            );
            let fault = (index == self.faulty()).then_some(self.fault);
            let is_unused = index > 0 && self.clients[index].is_none();
            if fault == Some(Fault::Stopped) && self.is_fixed {
                change(service, 3, REPLICAS, json!(0));
            } else if fault == Some(Fault::Stopped)
                || is_unused && self.has(Harmless::StopIfUnused, index)
            {
                change(service, ONSET + 2, REPLICAS, json!(2));
                service.mode = Mode::Replicated(0);
                task.state = TaskState::Shutdown;
                task.desired = TaskState::Shutdown;
            } else if fault == Some(Fault::BadRelease) || self.has(Harmless::Release, index) {
                change(service, ONSET + 3, IMAGE, json!("old:1"));
            } else if self.has(Harmless::ScaleUp, index) {
                change(service, ONSET + 3, REPLICAS, json!(0));
            }
        }
        if self.fault == Fault::BadRelease && self.is_fixed {
            c = c.update(UpdateState::RollbackStarted, "manually requested rollback");
            let mut rollback = c.last().update.take().unwrap();
            rollback.started = Some(ago(3));
            rollback.completed = None;
            c.services[self.faulty()].update = Some(rollback);
            let task = &mut c.tasks[self.faulty()];
            task.created = Some(ago(ONSET + 3));
            Arc::make_mut(&mut task.spec).template = 0;
        }
        c
    }

    fn log(&self, index: usize) -> Log {
        let own_error = match self.fault {
            Fault::BadRelease => Some("column sku does not exist"),
            Fault::FullDisk => Some("write failed: no space left on device"),
            Fault::ServerError => Some("the table orders is marked as crashed"),
            Fault::OutsideHost => Some("connect ETIMEDOUT 203.0.113.9:443"),
            Fault::Stopped | Fault::Hang | Fault::Firewall => None,
        };
        let mut log = Log::new();
        let next = self.servers(index).find(|server| self.chain.contains(server));
        if let Some(server) = next {
            let reason = match self.fault {
                Fault::Stopped if server == self.faulty() => "connection refused",
                _ if self.is_stall() => "read timed out",
                _ => "bad response",
            };
            log = match self.style {
                Style::Name => {
                    since_onset(&format!("call tcp://{}:7000: {reason}", self.names[server]))
                }
                Style::Address => {
                    since_onset(&format!("dial tcp {}:7000: {reason}", self.address(server)))
                }
                Style::Quote => since_onset(&format!(
                    "call failed: {}",
                    own_error.filter(|_| self.fault != Fault::OutsideHost).unwrap_or(reason)
                )),
                Style::AccessLog | Style::Nothing => Log::new(),
            };
        }
        // The first server of a bad release logs its bad queries.
        if index == self.faulty()
            || self.fault == Fault::BadRelease && self.servers(self.faulty()).next() == Some(index)
        {
            log.extend(own_error.into_iter().flat_map(since_onset));
        }
        if index == 0 || next.is_some() && self.style == Style::AccessLog {
            log.extend(requests("/", 200, (2 * ONSET, ONSET + 4), INTERVAL));
            log.extend(requests(
                "/",
                if self.is_stall() { 504 } else { 500 },
                (ONSET + 1, 0),
                INTERVAL,
            ));
        }
        if self.has(Harmless::RareError, index) {
            log.extend(
                [58, 42, 22, 6].map(|age| (age, "ERROR duplicate key in the import".to_owned())),
            );
        }
        if self.has(Harmless::DroppedConnections, index) && index > 0 {
            log.extend(since_onset("could not send data to client: broken pipe"));
        }
        log
    }

    fn vitals(&self, index: usize) -> Vitals {
        let connections = self.servers(index).map(|server| {
            let is_waiting = self.is_stall() && self.chain.contains(&server);
            let pops =
                [2, 2, 900, 900].into_iter().filter(|_| self.has(Harmless::BlockingPop, server));
            let waits =
                [20, 40].into_iter().filter(|_| is_waiting).chain(pops).map(Duration::from_secs);
            let unacknowledged =
                u64::from(self.fault == Fault::Firewall && server == self.faulty());
            Connections {
                server: (self.address(server), 7000).into(),
                open: 6,
                unacknowledged,
                waits: Some(waits.collect()),
            }
        });
        let free =
            if (self.fault, index) == (Fault::FullDisk, self.faulty()) { 0 } else { 1 << 29 };
        Vitals {
            sockets: Some(SocketTable { servers: connections.collect(), ..Default::default() }),
            mounts: vec![MountSpace {
                target: "/data".into(),
                disk: Some(Disk { total: 1 << 30, free, reserved: 0 }),
                inodes: None,
            }],
            processes: self
                .has(Harmless::ManyThreads, index)
                .then_some(LimitUsage { used: 92, limit: 100 }),
            // Throttling is not harmless to requests that time out.
            throttled_percent: (self.has(Harmless::Throttling, index)
                && !(self.is_stall() && self.chain.contains(&index)))
            .then_some(80),
            ..Default::default()
        }
    }

    /// Parses a log. Many incidents share their logs, so the result is cached.
    fn errors(&self, index: usize, c: &Cluster, store: &Store) -> RecentErrors {
        thread_local!(static PARSED: RefCell<HashMap<Log, RecentErrors>> = RefCell::default());
        let parse = |log: &Log| {
            answer(&ErrorQuery::recent(&c.services[index], store, ago(900), NOW), |_| {
                Some(log.clone())
            })
            .into_evidence()
        };
        let mut errors = PARSED.with_borrow_mut(|parsed| {
            parsed.entry(self.log(index)).or_insert_with_key(parse).clone()
        });
        errors.service = c.services[index].id.clone();
        errors.errors.iter_mut().for_each(|error| error.task = c.tasks[index].id.clone());
        errors
    }

    fn answer(&self, thresholds: &Thresholds) -> Answer {
        let c = self.cluster();
        let mut store = c.store();
        for index in (0..c.services.len()).filter(|index| c.services[*index].wants_tasks()) {
            let [has_log, has_vitals] = self.unread.map(|mask| mask & (1 << index) == 0);
            let errors = (has_log || index == 0)
                .then(|| Reading::RecentErrors(self.errors(index, &c, &store)));
            let vitals = has_vitals
                .then(|| Reading::Vitals(c.tasks[index].id.clone(), Ok(self.vitals(index).into())));
            errors
                .into_iter()
                .chain(vitals)
                .for_each(|reading| store.apply(Delta::Evidence(reading), NOW));
        }
        let index_of = |subject: &skep::cluster::Subject| {
            c.services.iter().position(|s| subject.service() == Some(&s.id)).unwrap()
        };
        let found = problems(&store, NOW, thresholds);
        let root = found
            .iter()
            .find(|root| {
                root.with_related().any(|p| p.is_about_requests() && index_of(&p.subject) == 0)
            })
            .expect("the site fails");
        let subject = root.caused_by.as_ref().map_or(root.subject.clone(), |edge| edge.subject());
        Answer {
            cause: (root.certainty() == Certainty::Cause)
                .then(|| (index_of(&subject), root.outside_cause.is_some())),
            fixes: next_steps(&store, root)
                .iter()
                .filter_map(|step| Some(index_of(&step.fix.as_ref()?.subject())))
                .collect(),
        }
    }

    fn true_cause(&self) -> (usize, bool) {
        match self.fault {
            Fault::Firewall => (self.clients[self.faulty()].unwrap(), true),
            fault => (self.faulty(), fault == Fault::OutsideHost),
        }
    }

    /// Returns true if nothing could clear the harmless release of a failing service: it is the
    /// faulty service itself, or the only other evidence is an error that a bad release
    /// would cause too.
    fn has_suspicious_release(&self, index: usize) -> bool {
        self.has(Harmless::Release, index)
            && self.chain.contains(&index)
            && (self.fault == Fault::ServerError
                || self.fault == Fault::Hang && index == self.faulty())
    }
}

#[test]
fn blame_stays_in_the_true_chain_whatever_else_happens() {
    let relevant = [
        RuleId::RequestsFailing,
        RuleId::DependencyFailing,
        RuleId::ErrorsNew,
        RuleId::LimitReached,
        RuleId::ServiceDown,
    ];
    let ignore = RULES
        .iter()
        .filter(|rule| !relevant.contains(&rule.id))
        .map(|rule| rule.id.to_string())
        .collect();
    let thresholds = Thresholds { ignore, ..Thresholds::default() };
    let mut violations = Vec::new();
    for seed in Sweep::Ordinary.one_in(20, 0..INCIDENTS).into_iter().chain(RARE_SEEDS) {
        let mut rng = Rng::with_seed(seed);
        let incident = Incident::generate(&mut rng);
        let answer = incident.answer(&thresholds);
        let mut check = |holds: bool, property: &str, answer: &Answer| {
            violations.extend(
                (!holds).then(|| format!("seed {seed}: {property}: {answer:?} for {incident:?}")),
            )
        };
        let is_named = answer.cause == Some(incident.true_cause());

        let has_fix = |index: usize| {
            index == incident.faulty()
                && matches!(incident.fault, Fault::Stopped | Fault::BadRelease)
        };
        check(
            is_named
                || answer.cause.is_none_or(|(index, _)| incident.has_suspicious_release(index)),
            "wrong cause",
            &answer,
        );
        check(
            answer
                .fixes
                .iter()
                .all(|index| has_fix(*index) || incident.has_suspicious_release(*index)),
            "wrong fix",
            &answer,
        );

        let renamed = Incident { names: NAMES[1], ..incident.clone() }.answer(&thresholds);
        check(renamed == answer, "the names matter", &renamed);

        let unread = [rng.u8(..), rng.u8(..)];
        let partial = Incident { unread, ..incident.clone() }.answer(&thresholds);
        check(
            partial.cause.is_none_or(|(index, _)| incident.chain.contains(&index)),
            &format!("outside the chain without {unread:?}"),
            &partial,
        );

        if is_named && has_fix(incident.faulty()) {
            let fixed = Incident { is_fixed: true, ..incident.clone() }.answer(&thresholds);
            check(fixed == Answer { fixes: Vec::new(), ..answer }, "the blame has moved", &fixed);
        }
    }
    assert!(
        violations.is_empty(),
        "{} violations:\n{}",
        violations.len(),
        violations[..violations.len().min(25)].join("\n")
    );
}
