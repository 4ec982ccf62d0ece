//! Tests the monitor's decisions: which problems open and resolve alerts, and what a message holds.

use std::time::Duration;

use serde_json::Value;
use skep::{
    cluster::{
        Delta, Leaderless, Reachability, StatePart, TaskState, Timestamp, UpdateState,
        logs::ErrorKind,
    },
    config::{AlertSeverity, CONNECTION_RULE, ConfigFile, TargetKind},
    monitor::{
        RouteState,
        notify::{
            Alert, AlertTracker, DeliveryError, DeliveryOutcome, MAX_QUEUED_NOTICES, Message,
            Notice, Observation, Outbox, Policy,
        },
    },
    session::{ConnectionStatus, Event, Generation, observer::Observer},
    state::{History, SpecHistory},
    triage::{Quiet, SuppressedProblem, Thresholds, evidence::EvidenceRequest},
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    support::evidence_fixture::{requests_in, response},
};

pub const OPEN: bool = true;
pub const RESOLVED: bool = false;

pub fn healthy() -> Cluster {
    cluster().manager("m1").manager("m2").manager("m3").node("w1").node("w2")
}

pub fn worker_down() -> Cluster {
    healthy().down("w1", "heartbeat failure")
}

/// Adds a service of which `failing` replicas have failed and have not been replaced.
pub fn with_failing(c: Cluster, name: &str, replicas: u64, failing: u64) -> Cluster {
    with_exits(c, name, replicas, failing, 3)
}

/// Like [`with_failing`], but with the given exit code.
pub fn with_exits(mut c: Cluster, name: &str, replicas: u64, failing: u64, code: u8) -> Cluster {
    c = c.service(name, replicas);
    c.tasks.truncate(c.tasks.len() - failing as usize);
    for slot in replicas - failing + 1..=replicas {
        c = c.task(slot, TaskState::Failed, &format!("task: non-zero exit ({code})"), 600);
    }
    c
}

/// Adds 50 services whose only task is on `w1`.
pub fn with_services_on_worker(mut c: Cluster) -> Cluster {
    for index in 0..50 {
        c = c.service(&format!("shop_s{index}"), 1);
        c.last().reserved = Default::default();
        c.tasks.last_mut().unwrap().node = Some("id-of-w1".into());
    }
    for node in &mut c.nodes {
        node.nano_cpus = 1 << 40;
        node.memory = 1 << 40;
    }
    c
}

pub fn unreachable(mut c: Cluster, index: usize) -> Cluster {
    c.nodes[index].manager.as_mut().unwrap().reachability = Reachability::Unreachable;
    c
}

/// An observer and a tracker with a simulated clock.
pub struct Simulation {
    pub observer: Observer,
    pub tracker: AlertTracker,
    pub policy: Policy,
    mutes: Vec<SuppressedProblem>,
    updates: u64,
}

impl Simulation {
    pub fn new(kind: &str, settings: &str) -> Self {
        let to = if kind == "command" { "command = ['true']" } else { "url = 'http://localhost'" };
        let text = format!("[[notify]]\ntype = '{kind}'\n{to}\n{settings}");
        let file = ConfigFile::parse(&text).unwrap();
        Self {
            observer: Observer::new("m1".into(), Thresholds::default(), NOW),
            tracker: AlertTracker::default(),
            policy: Policy::new(&file.notify[0], &file.monitor),
            mutes: Vec::new(),
            updates: 0,
        }
    }

    /// Connects if necessary, and delivers the full state of `cluster`.
    pub fn load(&mut self, cluster: &Cluster) {
        self.updates += 1;
        let status =
            ConnectionStatus::Live { endpoint: "m1".into(), skew: 0, round_trip: Duration::ZERO };
        self.observer.handle_event(Event::Connection(Generation(1), status));
        let mut cluster = cluster.clone();
        let version = self.updates * 1_000;
        cluster.nodes.iter_mut().for_each(|node| node.version += version);
        cluster.services.iter_mut().for_each(|service| service.version += version);
        cluster.tasks.iter_mut().for_each(|task| task.version += version);
        let mut deltas = vec![Delta::Cluster(cluster.info())];
        deltas.extend(cluster.deltas(self.updates));
        self.apply(deltas);
    }

    pub fn apply(&mut self, deltas: Vec<Delta>) {
        self.observer.handle_event(Event::Update(Generation(1), deltas, self.observer.now()));
    }

    pub fn disconnect(&mut self, leaderless: Option<Box<Leaderless>>) {
        let endpoint = "m1".into();
        let reason = "gone".into();
        let retry_in = Duration::ZERO;
        let status = ConnectionStatus::Lost { endpoint, reason, retry_in, leaderless };
        self.observer.handle_event(Event::Connection(Generation(1), status));
    }

    /// Advances the clock by one second.
    pub fn observe(&mut self) -> Observation {
        self.observer.set_now(self.observer.now().saturating_add(Duration::from_secs(1)));
        if self.observer.connection().is_connected() {
            self.apply(Vec::new());
        }
        self.observer.update_problems();
        let mut observation = Observation::new(&self.observer, &self.mutes);
        observation.require_host_metrics(self.observer.store(), self.observer.now());
        observation
    }

    pub fn notices(&mut self, seconds: u32) -> Vec<Notice> {
        let tick = |_| {
            let observation = self.observe();
            self.tracker.update(&observation, &self.policy, self.observer.now())
        };
        (0..seconds).flat_map(tick).collect()
    }

    /// Returns the status and key of each notice in the next `seconds`.
    pub fn wait(&mut self, seconds: u32) -> Vec<(bool, String)> {
        self.notices(seconds).into_iter().map(|n| (n.is_open(), n.alert.key)).collect()
    }

    pub fn run(&mut self, cluster: &Cluster, seconds: u32) -> Vec<(bool, String)> {
        self.load(cluster);
        self.wait(seconds)
    }

    /// Discards everything except the stored state of the tracker.
    pub fn restart(&mut self) {
        self.tracker =
            serde_json::from_str(&serde_json::to_string(&self.tracker).unwrap()).unwrap();
        self.observer = Observer::new("m1".into(), Thresholds::default(), self.observer.now());
    }
}

pub fn webhook() -> Simulation {
    Simulation::new("webhook", "")
}

pub fn one(is_open: bool, key: &str) -> Vec<(bool, String)> {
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
    assert_eq!(sim.run(&recovering, 100), [], "the services are still down");
    // Services that don't recover are reported after all, and take the place of the node's alert.
    let (opened, resolved): (Vec<_>, Vec<_>) =
        sim.wait(60).into_iter().partition(|(is_open, _)| *is_open);
    assert_eq!((opened.len(), resolved), (50, one(RESOLVED, "lost id-of-w1")));
}

/// Loses `w1` while the first `on_worker` of 50 services have their only task there.
fn worker_down_with(on_worker: usize) -> Cluster {
    let mut c = with_services_on_worker(worker_down());
    c.tasks[on_worker..].iter_mut().for_each(|task| task.node = Some("id-of-w2".into()));
    c
}

#[test]
fn services_that_go_down_under_an_open_alert_are_all_named_in_a_few_updates() {
    let mut sim = webhook();
    assert_eq!(sim.run(&worker_down_with(0), 60), one(OPEN, "lost id-of-w1"));
    let mut notices = Vec::new();
    for on_worker in 1..=50 {
        sim.load(&worker_down_with(on_worker));
        notices.extend(sim.notices(3));
    }
    notices.extend(sim.notices(1_800));
    assert!((1..=3).contains(&notices.len()), "{}", notices.len());
    let mut text = String::new();
    for notice in notices {
        assert_eq!(notice.alert.key, "lost id-of-w1");
        text += &Message { cluster: "prod".into(), notices: vec![notice], sent_at: NOW }.body();
    }
    let words: Vec<&str> = text.split([' ', ',', '\n']).collect();
    assert!((0..50).all(|index| words.contains(&&*format!("shop_s{index}"))), "{text}");
    sim.restart();
    assert_eq!(sim.run(&worker_down_with(50), 600), []);
}

#[test]
fn service_that_is_rescheduled_at_once_does_not_update_the_alert() {
    let mut sim = webhook();
    assert_eq!(sim.run(&worker_down_with(0), 60), one(OPEN, "lost id-of-w1"));
    assert_eq!(sim.run(&worker_down_with(5), 5), []);
    assert_eq!(sim.run(&worker_down_with(0), 600), []);
}

#[test]
fn missing_replicas_are_sent_at_once_even_if_the_cause_is_flapping() {
    let mut sim = webhook();
    let rolled_back =
        healthy().service("web", 2).update(UpdateState::RollbackCompleted, "rolled back");
    for c in [
        with_exits(healthy(), "web", 2, 1, 3),
        with_exits(healthy(), "web", 2, 1, 137),
        with_exits(healthy(), "web", 2, 1, 3),
        rolled_back,
    ] {
        assert_eq!(sim.run(&c, 60).len(), 1);
    }
    assert_eq!(sim.run(&with_failing(healthy(), "web", 2, 1), 20).len(), 1);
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
    let key = "lost id-of-w1".to_owned();
    let quiet = Quiet::Muted(ago(-300));
    sim.mutes.push(SuppressedProblem { key, quiet, like: String::new() });
    assert_eq!(sim.run(&with_services_on_worker(worker_down()), 299), []);
    assert_eq!(sim.wait(20), one(OPEN, "lost id-of-w1"));
}

#[test]
fn filters_match_causes_and_grouped_problems() {
    let c = with_failing(with_services_on_worker(worker_down()), "blog_web", 2, 1);
    let node = "lost id-of-w1";
    let blog = "trouble id-of-blog_web";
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

/// Returns the status and severity of each notice that a target gets while `web` goes through the
/// given states.
fn severities(settings: &str, states: &[Cluster]) -> Vec<(bool, AlertSeverity)> {
    let mut sim = Simulation::new("webhook", settings);
    let notices = states.iter().flat_map(|state| {
        sim.load(state);
        sim.notices(120)
    });
    notices.map(|notice| (notice.is_open(), notice.alert.severity)).collect()
}

#[test]
fn each_target_follows_the_severity_that_it_subscribed_to() {
    use AlertSeverity::{Critical, Warning};
    let states = [1, 2, 1].map(|failing| with_failing(healthy(), "web", 2, failing));
    assert_eq!(severities("", &states), [(OPEN, Warning), (OPEN, Critical), (OPEN, Warning)]);
    for settings in ["severity = 'critical'", "rules = ['service-down']"] {
        assert_eq!(severities(settings, &states), [(OPEN, Critical), (RESOLVED, Critical)]);
    }
}

#[test]
fn outage_during_a_paused_update_is_sent() {
    let paused =
        |failing| with_failing(healthy(), "web", 2, failing).update(UpdateState::Paused, "");
    assert_eq!(severities("", &[paused(1), paused(2)]), [(OPEN, AlertSeverity::Critical); 2]);
}

#[test]
fn resolution_below_the_severity_of_a_target_names_the_remaining_problem() {
    let mut sim = Simulation::new("webhook", "severity = 'critical'");
    sim.run(&with_failing(healthy(), "web", 2, 2), 20);
    sim.load(&with_failing(healthy(), "web", 2, 1));
    let remaining = sim.notices(60).remove(0).remaining;
    assert_eq!(remaining.as_ref(), Some(&sim.observer.problems()[0].message));
}

#[test]
fn changing_cause_updates_the_alert_twice_and_then_once_it_is_stable() {
    let mut sim = webhook();
    let mut causes = Vec::new();
    for (code, seconds) in [(3, 60), (137, 60), (3, 60), (137, 60), (3, 60), (137, 960)] {
        sim.load(&with_exits(healthy(), "web", 2, 1, code));
        causes.extend(sim.notices(seconds).into_iter().filter_map(|notice| notice.alert.cause));
    }
    assert_eq!(causes, ["exit-code", "oom-killed", "exit-code", "oom-killed"]);
}

#[test]
fn alertmanager_gets_the_end_of_a_replaced_alert_and_regular_resends() {
    let mut sim = Simulation::new("alertmanager", "");
    sim.run(&with_failing(healthy(), "web", 2, 2), 20);
    sim.load(&with_failing(healthy(), "web", 2, 1));
    let notices = sim.notices(60);
    let sent_at = sim.observer.now();
    let json = Message { cluster: "prod".into(), notices, sent_at }.alertmanager_json();
    let summary = |alert: &Value| {
        (alert["labels"]["severity"].clone(), alert["endsAt"] == sent_at.to_string())
    };
    let alerts: Vec<_> = json.as_array().unwrap().iter().map(summary).collect();
    assert_eq!(alerts, [("critical".into(), true), ("warning".into(), false)]);
    let resend = |secs: i64| sim.tracker.take_resends(&sim.policy, at(1_000 + secs)).len();
    assert_eq!([0, 59, 60].map(resend), [1, 0, 1]);

    let key = "trouble id-of-web".to_owned();
    let quiet = Quiet::Muted(at(9_000));
    sim.mutes.push(SuppressedProblem { key, quiet, like: String::new() });
    assert_eq!(sim.run(&with_failing(healthy(), "web", 2, 2), 60), []);
    assert_eq!(sim.tracker.take_resends(&sim.policy, at(2_000)), []);
}

#[test]
fn stack_filter_lets_lost_quorum_and_lost_connections_through() {
    let leaderless = Leaderless { since: NOW, responding: Vec::new(), unresponsive: 2 };
    for (leaderless, key) in [(None, CONNECTION_RULE), (Some(Box::new(leaderless)), "quorum-lost")]
    {
        let mut sim = Simulation::new("webhook", "stacks = ['shop']");
        assert_eq!(sim.run(&worker_down(), 60), []);
        sim.disconnect(leaderless);
        assert_eq!(sim.wait(120), one(OPEN, key));
    }
}

#[test]
fn message_has_the_start_time_and_commands_within_the_limit_of_discord() {
    let mut sim = webhook();
    sim.load(&with_failing(healthy(), "shop_web", 2, 2));
    let mut notice = sim.notices(20).remove(0);
    let message = |notices| Message { cluster: "prod".into(), notices, sent_at: NOW };
    insta::assert_snapshot!("alert_text", message(vec![notice.clone()]).body());
    let public = |text: &str| skep::cluster::spec::HiddenValues::default().hide(text);
    notice.alert.logs = vec![public(&"<&>".repeat(200)); 10];
    notice.alert.related = vec![public(&"x".repeat(600)); 5];
    for count in [1, 5, 500] {
        let json = message(vec![notice.clone(); count]).slack_json();
        let text = json["text"].as_str().unwrap();
        assert!(text.len() <= 2_000, "{text}");
        let commands = text.matches("\n  skep service logs --tail 50 shop_web\n").count();
        assert_eq!(commands, count.min(5), "{text}");
    }
}

#[test]
fn commands_name_a_node_by_its_id_unless_its_hostname_is_plain() {
    for (hostname, name) in [("w9", "w9"), ("w9; reboot", "n9"), ("--help", "n9"), ("w1", "n9")] {
        let mut c = healthy().node("new").down("new", "");
        (c.nodes[5].id, c.nodes[5].hostname) = ("n9".into(), hostname.into());
        c.nodes[5].created = Some(ago(60));
        let mut sim = webhook();
        sim.load(&c);
        assert_eq!(sim.notices(20)[0].alert.commands[0], format!("skep node logs {name}"));
    }
}

/// Returns true if every value in `old` is also in `new`.
fn is_preserved(old: &Value, new: &Value) -> bool {
    match (old, new) {
        (Value::Object(old), _) => old.iter().all(|(key, value)| is_preserved(value, &new[key])),
        (Value::Array(old), Value::Array(new)) => {
            old.len() == new.len() && old.iter().zip(new).all(|(old, new)| is_preserved(old, new))
        }
        _ => old == new,
    }
}

/// The release with state format 1 wrote this file while it watched the simulated Swarm, with one
/// working and one failing target. Never regenerate it.
#[test]
fn alerts_stored_by_the_release_load_whole_and_resolve() {
    let dir = tempfile::tempdir().unwrap();
    let text = include_str!("../../fixtures/golden/format-1/state/alerts/prod.json");
    std::fs::create_dir(dir.path().join("alerts")).unwrap();
    std::fs::write(dir.path().join("alerts/prod.json"), text).unwrap();
    let history = History {
        timeline: Some(dir.path().join("timeline")),
        audit: dir.path().join("audit.jsonl"),
        versions: SpecHistory::new(None),
        retention: skep::state::Retention::default(),
    };
    let routes: Vec<RouteState> = history.alerts("prod").unwrap();
    history.store_alerts("prod", &routes).unwrap();
    let stored = std::fs::read_to_string(dir.path().join("alerts/prod.json")).unwrap();
    let [old, new] = [text, &stored].map(|text| serde_json::from_str::<Value>(text).unwrap());
    assert!(is_preserved(&old, &new), "{stored}");

    let [working, failing] = routes.as_slice() else { panic!("{stored}") };
    let undelivered = failing.outbox.clone().start(TargetKind::Alertmanager, NOW).unwrap();
    let message = Message { cluster: "prod".into(), notices: undelivered.clone(), sent_at: NOW };
    assert_eq!(
        message.webhook_json()["alerts"][0]["next_steps"][0],
        *undelivered[0].alert.next_steps[0]
    );
    let mut sim = Simulation { tracker: working.alerts.clone(), ..webhook() };
    let keys = old[0]["alerts"]["open"].as_object().unwrap().keys();
    let resolutions: Vec<_> = keys.map(|key| (RESOLVED, key.clone())).collect();
    assert!(!resolutions.is_empty());
    assert_eq!(sim.run(&healthy(), 60), resolutions);
}

#[test]
fn log_lines_are_read_once_and_sent_only_on_request() {
    for (logs, expected) in [(true, vec!["boom: Permission denied"]), (false, vec![])] {
        let mut sim = Simulation::new("webhook", &format!("logs = {logs}"));
        sim.load(&with_failing(healthy(), "web", 1, 1));
        let mut requests = 0;
        let mut notices = Vec::new();
        for _ in 0..20 {
            let mut observation = sim.observe();
            observation.attach_logs(&sim.observer);
            for request in sim.observer.take_commands().iter().flat_map(requests_in) {
                sim.observer.handle_event(response(&request, &["boom: Permission denied"]));
                requests += usize::from(matches!(request, EvidenceRequest::TaskOutput(_)));
            }
            notices.extend(sim.tracker.update(&observation, &sim.policy, sim.observer.now()));
        }
        assert_eq!((requests, notices.len()), (1, 1));
        assert_eq!(notices[0].alert.logs, expected);
        assert!(notices[0].alert.message.contains(ErrorKind::PermissionDenied.label()));
        assert_eq!(serde_json::to_string(&notices[0]).unwrap().contains("boom"), logs);
    }
}

fn at(secs: i64) -> Timestamp {
    ago(-secs)
}

fn notice(key: impl ToString, is_open: bool) -> Notice {
    let alert = Alert { key: key.to_string(), ..Alert::default() };
    Notice { resolved_at: (!is_open).then_some(NOW), ..Notice::new(alert, NOW) }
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
        let mut outbox = Outbox::default();
        let mut now = NOW;
        let mut delays = Vec::new();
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
        assert!(text.len() <= 2_000 && message.body().len() < 4_096);
        assert!(!message.title().contains('\n'));
    }
}

#[test]
fn docker_commands_use_the_connected_manager() {
    let mut sim = webhook();
    sim.load(&with_failing(healthy(), "shop_web", 2, 2));
    sim.notices(20);
    let docker = ["m1", "m2"].map(|host| (host.to_owned(), format!("-H {host}"))).into();
    let mut observation = sim.observe();
    observation.conditions[0].alert.commands[0] = "docker node rm w1".into();
    observation.direct_commands(
        &skep::monitor::notify::CommandTarget { skep: String::new(), docker },
        Some("m2"),
    );
    let command = &observation.conditions[0].alert.commands[0];
    assert_eq!(command, "docker -H m2 node rm w1");
}

#[test]
fn alert_names_a_changed_variable_without_its_values() {
    let mut simulation = Simulation::new("webhook", "");
    let working = healthy().service("web", 1).variable("GREETING=plum");
    simulation.load(&working);
    assert!(simulation.notices(1).is_empty());
    let mut broken = working.variable("GREETING=pear");
    broken.tasks.clear();
    simulation.load(&broken.task(1, TaskState::Failed, "task: non-zero exit (3)", -2));
    let sent = serde_json::to_string(&simulation.notices(300)).unwrap();
    assert!(sent.contains("GREETING"), "{sent}");
    assert!(!sent.contains("plum") && !sent.contains("pear"), "{sent}");
}
