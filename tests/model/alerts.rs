//! Tests the monitor's decisions: which problems open and resolve alerts, and what a message holds.

use std::time::Duration;

use skep::{
    cluster::{Delta, Leaderless, Reachability, StatePart, TaskState, Timestamp},
    config::{AlertSeverity, CONNECTION_RULE, ConfigFile, TargetKind},
    notify::{
        Alert, AlertTracker, DeliveryError, DeliveryOutcome, LogExcerpts, MAX_QUEUED_NOTICES,
        Message, Notice, Observation, Outbox, Policy,
    },
    session::{ConnectionStatus, Event, Generation, LogFrame, Output},
    triage::{Quiet, SuppressedProblem, Thresholds},
    watcher::Watcher,
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster};

const OPEN: bool = true;
const RESOLVED: bool = false;

fn healthy() -> Cluster {
    cluster().manager("m1").manager("m2").manager("m3").node("w1").node("w2")
}

fn worker_down() -> Cluster {
    healthy().down("w1", "heartbeat failure")
}

/// Adds a service of which `failing` replicas have failed and have not been replaced.
fn with_failing(mut c: Cluster, name: &str, replicas: u64, failing: u64) -> Cluster {
    c = c.service(name, replicas);
    c.tasks.truncate(c.tasks.len() - failing as usize);
    for slot in replicas - failing + 1..=replicas {
        c = c.task(slot, TaskState::Failed, "task: non-zero exit (3)", 600);
    }
    c
}

/// Adds 50 services whose only task is on `w1`.
fn with_services_on_worker(mut c: Cluster) -> Cluster {
    for index in 0..50 {
        c = c.service(&format!("shop_s{index}"), 1);
        c.last().reserved = Default::default();
        c.tasks.last_mut().unwrap().node = Some("id-of-w1".into());
    }
    for node in &mut c.nodes {
        (node.nano_cpus, node.memory) = (1 << 40, 1 << 40);
    }
    c
}

fn unreachable(mut c: Cluster, index: usize) -> Cluster {
    c.nodes[index].manager.as_mut().unwrap().reachability = Reachability::Unreachable;
    c
}

/// A watcher and a tracker with a simulated clock.
struct Simulation {
    watcher: Watcher,
    tracker: AlertTracker,
    policy: Policy,
    mutes: Vec<SuppressedProblem>,
    updates: u64,
}

impl Simulation {
    fn new(kind: &str, settings: &str) -> Self {
        let text = format!("[[notify]]\ntype = '{kind}'\nurl = 'http://localhost'\n{settings}");
        let file = ConfigFile::parse(&text).unwrap();
        Self {
            watcher: Watcher::new("m1".into(), Thresholds::default(), NOW),
            tracker: AlertTracker::default(),
            policy: Policy::new(&file.notify[0], &file.monitor),
            mutes: Vec::new(),
            updates: 0,
        }
    }

    /// Connects if necessary, and delivers the full state of `cluster`.
    fn load(&mut self, cluster: &Cluster) {
        self.updates += 1;
        let status =
            ConnectionStatus::Live { endpoint: "m1".into(), skew: 0, round_trip: Duration::ZERO };
        self.watcher.handle_event(Event::Connection(Generation(1), status));
        let mut cluster = cluster.clone();
        let version = self.updates * 1_000;
        cluster.nodes.iter_mut().for_each(|node| node.version += version);
        cluster.services.iter_mut().for_each(|service| service.version += version);
        cluster.tasks.iter_mut().for_each(|task| task.version += version);
        let mut deltas = vec![Delta::Cluster(cluster.info())];
        deltas.extend(cluster.deltas(self.updates));
        self.apply(deltas);
    }

    fn apply(&mut self, deltas: Vec<Delta>) {
        self.watcher.handle_event(Event::Update(Generation(1), deltas, self.watcher.now()));
    }

    fn disconnect(&mut self, leaderless: Option<Box<Leaderless>>) {
        let (endpoint, reason, retry_in) = ("m1".into(), "gone".into(), Duration::ZERO);
        let status = ConnectionStatus::Lost { endpoint, reason, retry_in, leaderless };
        self.watcher.handle_event(Event::Connection(Generation(1), status));
    }

    /// Advances the clock by one second.
    fn observe(&mut self) -> Observation {
        self.watcher.set_now(self.watcher.now().saturating_add(Duration::from_secs(1)));
        if self.watcher.connection().is_connected() {
            self.apply(Vec::new());
        }
        self.watcher.update_problems();
        Observation::new(&self.watcher, &self.mutes)
    }

    fn notices(&mut self, seconds: u32) -> Vec<Notice> {
        let tick = |_| {
            let observation = self.observe();
            self.tracker.update(&observation, &self.policy, self.watcher.now())
        };
        (0..seconds).flat_map(tick).collect()
    }

    /// Returns the status and key of each notice in the next `seconds`.
    fn wait(&mut self, seconds: u32) -> Vec<(bool, String)> {
        self.notices(seconds).into_iter().map(|n| (n.is_open(), n.alert.key)).collect()
    }

    fn run(&mut self, cluster: &Cluster, seconds: u32) -> Vec<(bool, String)> {
        self.load(cluster);
        self.wait(seconds)
    }

    /// Discards everything except the stored state of the tracker.
    fn restart(&mut self) {
        self.tracker =
            serde_json::from_str(&serde_json::to_string(&self.tracker).unwrap()).unwrap();
        self.watcher = Watcher::new("m1".into(), Thresholds::default(), self.watcher.now());
    }
}

fn webhook() -> Simulation {
    Simulation::new("webhook", "")
}

fn one(is_open: bool, key: &str) -> Vec<(bool, String)> {
    vec![(is_open, key.to_owned())]
}

#[test]
fn problem_opens_once_and_resolves_once_but_a_short_one_is_ignored() {
    let mut sim = webhook();
    assert_eq!(sim.run(&worker_down(), 5), []);
    assert_eq!(sim.run(&healthy(), 60), []);
    assert_eq!(sim.run(&worker_down(), 600), one(OPEN, "lost id-of-w1"));
    assert_eq!(sim.run(&healthy(), 20), []);
    assert_eq!(sim.wait(600), one(RESOLVED, "lost id-of-w1"));
}

#[test]
fn dead_node_is_one_alert_even_if_its_services_recover_slowly() {
    let mut sim = webhook();
    assert_eq!(sim.run(&with_services_on_worker(healthy()), 30), []);
    assert_eq!(sim.run(&with_services_on_worker(worker_down()), 120), one(OPEN, "lost id-of-w1"));
    let mut recovering = with_services_on_worker(healthy());
    recovering.tasks.iter_mut().for_each(|task| task.state = TaskState::Preparing);
    assert_eq!(sim.run(&recovering, 100), one(RESOLVED, "lost id-of-w1"));
    // Services that don't recover are reported after all.
    assert_eq!(sim.wait(60).iter().filter(|(is_open, _)| *is_open).count(), 50);
}

#[test]
fn lost_manager_is_one_alert_and_lost_quorum_is_another() {
    let mut sim = webhook();
    assert_eq!(sim.run(&healthy(), 5), []);
    let at_risk = unreachable(healthy(), 2);
    assert_eq!(sim.run(&at_risk, 60), one(OPEN, "lost id-of-m3"));
    let down = at_risk.clone().down("m3", "heartbeat failure");
    assert_eq!(sim.run(&down, 300), []);
    let leaderless = Leaderless { since: NOW, responding: Vec::new(), unresponsive: 2 };
    sim.disconnect(Some(Box::new(leaderless)));
    assert_eq!(sim.wait(300), one(OPEN, "quorum-lost"));
    assert_eq!(sim.run(&down, 60), one(RESOLVED, "quorum-lost"));
    assert_eq!(sim.run(&at_risk, 60), []);
    assert_eq!(sim.run(&healthy(), 300), one(RESOLVED, "lost id-of-m3"));
}

#[test]
fn lost_connection_soon_after_a_restored_quorum_is_not_delayed() {
    let mut sim = webhook();
    assert_eq!(sim.run(&healthy(), 5), []);
    let leaderless = Leaderless { since: NOW, responding: Vec::new(), unresponsive: 2 };
    sim.disconnect(Some(Box::new(leaderless)));
    assert_eq!(sim.wait(60), one(OPEN, "quorum-lost"));
    assert_eq!(sim.run(&healthy(), 45), one(RESOLVED, "quorum-lost"));
    sim.disconnect(None);
    assert_eq!(sim.wait(35), one(OPEN, CONNECTION_RULE));
}

#[test]
fn resolution_names_the_alerts_that_remain_open() {
    let mut sim = webhook();
    assert_eq!(sim.run(&worker_down().down("w2", "heartbeat failure"), 20).len(), 2);
    sim.load(&worker_down());
    let notices = sim.notices(60);
    let [resolved] = notices.as_slice() else { panic!("{notices:?}") };
    assert_eq!(resolved.still_open, ["w1"]);
}

#[test]
fn lost_connection_is_an_alert_and_resolves_nothing() {
    let mut sim = webhook();
    assert_eq!(sim.run(&worker_down(), 20), one(OPEN, "lost id-of-w1"));
    sim.disconnect(None);
    assert_eq!(sim.wait(25), [], "a failover may take this long");
    assert_eq!(sim.run(&worker_down(), 5), []);
    sim.disconnect(None);
    assert_eq!(sim.wait(600), one(OPEN, CONNECTION_RULE));
    assert_eq!(sim.run(&worker_down(), 60), one(RESOLVED, CONNECTION_RULE));
    sim.apply(vec![Delta::Unavailable(StatePart::Nodes, "denied".into())]);
    assert_eq!(sim.wait(600), one(OPEN, CONNECTION_RULE));
}

#[test]
fn restart_repeats_nothing_and_reports_what_resolved_meanwhile() {
    let mut sim = webhook();
    assert_eq!(sim.run(&worker_down(), 20).len(), 1);
    sim.restart();
    assert_eq!(sim.wait(20), []);
    assert_eq!(sim.run(&worker_down(), 120), []);
    sim.restart();
    assert_eq!(sim.run(&healthy(), 120), one(RESOLVED, "lost id-of-w1"));
}

#[test]
fn flapping_service_stays_open_until_it_is_stable() {
    let mut sim = webhook();
    let [good, bad] = [0, 1].map(|failing| with_failing(healthy(), "web", 2, failing));
    let cycle = |_| [sim.run(&bad, 60), sim.run(&good, 60)].concat();
    let statuses: Vec<bool> = (0..20).flat_map(cycle).map(|(is_open, _)| is_open).collect();
    assert_eq!(statuses, [OPEN, RESOLVED, OPEN, RESOLVED, OPEN]);
    assert_eq!(sim.wait(15 * 60), one(RESOLVED, "trouble id-of-web"));
}

#[test]
fn muted_problem_is_silent_until_the_mute_ends() {
    let mut sim = webhook();
    let (key, quiet) = ("lost id-of-w1".to_owned(), Quiet::Muted(ago(-300)));
    sim.mutes.push(SuppressedProblem { key, quiet, like: String::new() });
    assert_eq!(sim.run(&with_services_on_worker(worker_down()), 299), []);
    assert_eq!(sim.wait(20), one(OPEN, "lost id-of-w1"));
}

#[test]
fn filters_match_causes_and_grouped_problems() {
    let c = with_failing(with_services_on_worker(worker_down()), "blog_web", 2, 1);
    let (node, blog) = ("lost id-of-w1", "trouble id-of-blog_web");
    for (filter, expected) in [
        ("", vec![node, blog]),
        ("severity = 'critical'", vec![node]),
        ("stacks = ['shop']", vec![node]),
        ("stacks = ['blog']", vec![blog]),
        ("stacks = ['blog']\nseverity = 'critical'", vec![]),
        ("rules = ['service-down']", vec![node]),
        ("rules = ['exit-code']", vec![blog]),
    ] {
        let notices = Simulation::new("webhook", filter).run(&c, 20);
        assert_eq!(notices.iter().map(|(_, key)| key).collect::<Vec<_>>(), expected, "{filter}");
    }
}

#[test]
fn only_alertmanager_receives_escalations_and_resends() {
    use AlertSeverity::{Critical, Warning};
    for (kind, expected, resends) in [
        ("webhook", vec![(OPEN, Warning)], [0, 0, 0]),
        ("alertmanager", vec![(OPEN, Warning), (RESOLVED, Warning), (OPEN, Critical)], [1, 0, 1]),
    ] {
        let mut sim = Simulation::new(kind, "");
        let mut notices = Vec::new();
        for failing in [1, 2, 1] {
            sim.load(&with_failing(healthy(), "web", 2, failing));
            notices.extend(sim.notices(120).iter().map(|n| (n.is_open(), n.alert.severity)));
        }
        assert_eq!(notices, expected, "{kind}");
        let resend = |secs: i64| sim.tracker.take_resends(&sim.policy, at(1_000 + secs)).len();
        assert_eq!([0, 59, 60].map(resend), resends, "{kind}");
    }
}

#[test]
fn log_lines_are_read_once_and_sent_only_on_request() {
    for (logs, expected) in [(true, vec!["boom"]), (false, vec![])] {
        let mut sim = Simulation::new("webhook", &format!("logs = {logs}"));
        sim.load(&with_failing(healthy(), "web", 1, 1));
        let (mut excerpts, mut requests, mut notices) = (LogExcerpts::default(), 0, Vec::new());
        for _ in 0..20 {
            let mut observation = sim.observe();
            for task in excerpts.attach(&mut observation, sim.watcher.now()) {
                let text = b"\x1b[31mboom".to_vec();
                excerpts.record(&task, &[LogFrame { at: None, output: Output::Stderr, text }]);
                requests += 1;
            }
            notices.extend(sim.tracker.update(&observation, &sim.policy, sim.watcher.now()));
        }
        assert_eq!((requests, notices.len()), (1, 1));
        assert_eq!(notices[0].alert.logs, expected);
    }
}

fn at(secs: i64) -> Timestamp {
    ago(-secs)
}

fn notice(key: impl ToString, is_open: bool) -> Notice {
    let alert = Alert { key: key.to_string(), ..Alert::default() };
    Notice {
        alert,
        opened_at: NOW,
        resolved_at: (!is_open).then_some(NOW),
        is_flapping: false,
        still_open: Vec::new(),
    }
}

/// Sends the next message successfully.
fn deliver(outbox: &mut Outbox, now: Timestamp) -> Option<Vec<Notice>> {
    let notices = outbox.start(TargetKind::Slack, now)?;
    assert_eq!(outbox.start(TargetKind::Slack, now), None, "one message is sent at a time");
    assert_eq!(outbox.finish(&Ok(()), TargetKind::Slack, now), DeliveryOutcome::Delivered);
    Some(notices)
}

#[test]
fn outbox_batches_notices_and_keeps_each_alert_in_order_across_a_restart() {
    let mut outbox = Outbox::default();
    outbox.push(vec![
        notice("a", OPEN),
        notice("a", RESOLVED),
        notice("a", OPEN),
        notice("b", OPEN),
    ]);
    outbox.start(TargetKind::Slack, NOW);
    let mut outbox: Outbox =
        serde_json::from_str(&serde_json::to_string(&outbox).unwrap()).unwrap();
    let messages: Vec<_> = std::iter::from_fn(|| deliver(&mut outbox, NOW)).collect();
    let first = vec![notice("a", OPEN), notice("b", OPEN)];
    assert_eq!(messages, [first, vec![notice("a", RESOLVED)], vec![notice("a", OPEN)]]);
}

#[test]
fn storm_of_alerts_becomes_few_messages_without_losing_any() {
    let mut outbox = Outbox::default();
    let mut sizes = Vec::new();
    for second in 0..150 {
        if second < 100 {
            outbox.push(vec![notice(second, OPEN)]);
        }
        sizes.extend(deliver(&mut outbox, at(second)).map(|notices| notices.len()));
    }
    assert_eq!((sizes.len(), sizes.iter().sum::<usize>()), (14, 100), "{sizes:?}");
}

#[test]
fn full_outbox_drops_the_oldest_notices_and_resends_do_not_pile_up() {
    let mut outbox = Outbox::default();
    assert_eq!(outbox.push((0..MAX_QUEUED_NOTICES + 3).map(|n| notice(n, OPEN)).collect()), 3);
    assert_eq!(outbox.push_resends(vec![notice(7, OPEN)]), 0);
    assert_eq!(outbox.pending(), MAX_QUEUED_NOTICES);
    assert_eq!(deliver(&mut outbox, NOW).unwrap()[0], notice(3, OPEN));
}

#[test]
fn retries_back_off_honor_retry_after_and_end() {
    let delays = |kind, error: DeliveryError| {
        let (mut outbox, mut now, mut delays) = (Outbox::default(), NOW, Vec::new());
        outbox.push(vec![notice("a", OPEN)]);
        while outbox.start(kind, now).is_some() {
            if let DeliveryOutcome::RetryIn(delay) = outbox.finish(&Err(error.clone()), kind, now) {
                now = now.saturating_add(delay);
                assert_eq!(outbox.start(kind, now.add_nanos(-1)), None);
                delays.push(delay.as_secs());
            }
        }
        assert_eq!(outbox.pending(), 0);
        delays
    };
    let busy = |secs: Option<u64>| DeliveryError::Temporary {
        reason: String::new(),
        retry_after: secs.map(Duration::from_secs),
    };
    assert_eq!(delays(TargetKind::Slack, busy(None))[..9], [2, 4, 8, 16, 32, 64, 128, 256, 300]);
    assert_eq!(delays(TargetKind::Slack, busy(Some(90)))[0], 90);
    assert_eq!(delays(TargetKind::Slack, busy(Some(u64::MAX)))[0], 3_600);
    assert_eq!(delays(TargetKind::Command, busy(None)), [2, 4]);
    assert!(delays(TargetKind::Slack, DeliveryError::Rejected(String::new())).is_empty());
}

#[test]
fn text_from_the_cluster_cannot_mention_format_or_overflow() {
    let hostile = "<!channel> @here ``` *bold* <http://localhost|click>\n\x1b[2J".repeat(1_000);
    let mut sim = webhook();
    sim.load(&healthy().node(&hostile).down(&hostile, &hostile));
    let notices = vec![sim.notices(20).remove(0); 20];
    for notices in [notices[..1].to_vec(), notices] {
        let message = Message { cluster: "prod".into(), notices, sent_at: NOW };
        let slack = message.slack_json();
        let text = slack["text"].as_str().unwrap();
        assert!(!text.contains(['<', '>', '\x1b']) && !text.contains("@here"), "{text}");
        assert_eq!(text.matches('`').count(), 8, "only skep's own code spans remain: {text}");
        assert!(text.len() < 4_000 && message.body().len() < 4_096);
        assert!(!message.title().contains('\n'));
    }
}
