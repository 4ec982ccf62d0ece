//! Tests the polling of host metrics, and the rules for filling disks and repeated OOM kills.

use std::{sync::Arc, time::Duration};

use skep::{
    cluster::{
        Delta, NodeId, Store, TaskState, Timestamp, UpdateState,
        hosts::{Disk, Machine},
    },
    monitor::{HostPoller, MAX_CONCURRENT_POLLS},
    session::access::{NodeAccess, NodeAccessStatus},
    triage::{RuleId, Thresholds, problems},
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    monitor::alerts::{OPEN, RESOLVED, Simulation, healthy, one, webhook, worker_down},
};

const MINUTE: Duration = Duration::from_secs(60);

pub fn machine(free_mib: u64) -> Arc<Machine> {
    let disk = Some(Disk { total: 500 << 30, free: free_mib << 20, reserved: 0 });
    let memory = Some(8 << 30);
    let available_memory = Some(4 << 30);
    Arc::new(Machine { disk, memory, available_memory, ..Machine::default() })
}

/// Returns one reading per minute, up to now. `free_mib` gets the index of the reading.
pub fn disk_readings(
    node: &NodeId,
    minutes: u64,
    free_mib: fn(u64) -> u64,
) -> Vec<(Delta, Timestamp)> {
    let reading = |minute| {
        let at = ago((minutes - minute) as i64 * 60);
        (Delta::Machine(node.clone(), machine(free_mib(minute))), at)
    };
    (0..=minutes).map(reading).collect()
}

/// Returns a service whose task was killed at each of the given ages in minutes, oldest first.
pub fn killed_at(minutes: &[i64]) -> Cluster {
    let mut c = healthy().service("web", 1);
    c.tasks.clear();
    let mut created = ago(86_400);
    for age in minutes.iter().map(|minutes| minutes * 60) {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (137)", age);
        c.tasks.last_mut().unwrap().created = Some(std::mem::replace(&mut created, ago(age)));
    }
    c.task(1, TaskState::Running, "", minutes[minutes.len() - 1] * 60 - 3)
}

fn active_rules(store: &Store) -> Vec<RuleId> {
    let all = problems(store, NOW, &Thresholds::default());
    all.iter().filter(|problem| problem.needs_attention()).map(|problem| problem.rule).collect()
}

#[test]
fn only_sustained_growth_that_fills_the_disk_soon_is_reported() {
    let is_reported = |minutes, free_mib| {
        let mut store = healthy().store();
        for (delta, at) in disk_readings(&"id-of-w1".into(), minutes, free_mib) {
            store.apply(delta, at);
        }
        active_rules(&store) == [RuleId::NodeDiskFilling]
    };
    assert!(is_reported(20, |n| 100_000 - 500 * n), "full in three hours");
    assert!(!is_reported(10, |n| 100_000 - 500 * n), "too few readings");
    assert!(!is_reported(30, |n| 100_000 - 100 * n), "full in 16 hours");
    assert!(!is_reported(30, |n| 300_000 - 10_000 * n.clamp(20, 25)), "an image pull");
    assert!(!is_reported(30, |n| 100_000 - 1_000 * (n % 10)), "rotated logs");
    assert!(!is_reported(40, |n| 100_000 - 1_000 * n.min(30)), "the growth has stopped");
    assert!(!is_reported(30, |_| 100_000), "no growth");
}

#[test]
fn containerd_disk_is_checked_like_the_data_directory() {
    let rules = |free_mib: fn(u64) -> u64| {
        let mut store = healthy().store();
        for minute in 0..=20 {
            let containerd_disk = machine(free_mib(minute)).disk;
            let host = Arc::new(Machine { containerd_disk, ..Machine::clone(&machine(400_000)) });
            store.apply(Delta::Machine("id-of-w1".into(), host), ago((20 - minute) as i64 * 60));
        }
        active_rules(&store)
    };
    assert_eq!(rules(|_| 1_000), [RuleId::NodeDiskLow]);
    assert_eq!(rules(|n| 100_000 - 500 * n), [RuleId::NodeDiskFilling]);
    assert!(rules(|_| 100_000).is_empty());
}

#[test]
fn repeated_oom_kills_are_reported_although_the_service_is_up() {
    let leaking = killed_at(&[250, 170, 100]);
    assert_eq!(active_rules(&leaking.store()), [RuleId::OomRepeated]);
    let mut rolled_back = leaking.clone().update(UpdateState::RollbackCompleted, "due to failure");
    let update = rolled_back.last().update.as_mut().unwrap();
    update.started = Some(ago(36_000));
    update.completed = Some(ago(35_990));
    assert_eq!(active_rules(&rolled_back.store()), [RuleId::OomRepeated]);

    let mut sim = webhook();
    let mut stateless = leaking.clone();
    stateless.last().mounts.clear();
    sim.load(&stateless);
    let commands = sim.notices(20).remove(0).alert.commands;
    assert_eq!(commands[0], "skep service update web --limit-memory 1G");

    let fresh = problems(&killed_at(&[250, 170, 1]).store(), NOW, &Thresholds::default());
    assert_eq!(
        (fresh[0].rule, fresh[0].cause),
        (RuleId::OomRepeated, None),
        "the cause stays the same"
    );

    let mut updated = leaking.clone();
    let mut unlimited = leaking;
    updated.last().template += 1;
    unlimited.tasks.iter_mut().for_each(|task| Arc::make_mut(&mut task.spec).limits.memory = 0);
    for harmless in [killed_at(&[170, 100]), killed_at(&[900, 500, 100]), updated, unlimited] {
        assert!(!active_rules(&harmless.store()).contains(&RuleId::OomRepeated));
    }
}

#[test]
fn nodes_are_polled_a_few_at_a_time_and_once_per_interval() {
    let c = (0..20).fold(cluster().manager("m1"), |c, n| c.node(&format!("w{n}")));
    let store = c.down("w0", "").store();
    let mut poller = HostPoller::new(MINUTE);
    let status = NodeAccessStatus { access: NodeAccess::Local, machine: Some(machine(1)) };
    let mut polled = Vec::new();
    for second in 0..120 {
        let due = poller.take_due(&store, ago(-second));
        assert!(due.len() <= MAX_CONCURRENT_POLLS);
        assert_eq!(poller.take_due(&store, ago(-second)), []);
        due.iter().for_each(|node| assert_eq!(poller.record(&store, node, &status), None));
        polled.extend(due);
    }
    assert_eq!(polled.len(), 2 * 20);
    assert!(!polled.contains(&"id-of-w0".into()));
    assert_eq!(HostPoller::new(Duration::ZERO).take_due(&store, NOW), []);
}

#[test]
fn unreachable_node_is_logged_once_and_retried_less_and_less_often() {
    let store = cluster().manager("m1").store();
    let mut poller = HostPoller::new(MINUTE);
    let access = NodeAccess::Unreachable { reason: "denied".into(), hint: "add a key".into() };
    let status = NodeAccessStatus { access, machine: None };
    let mut minutes = Vec::new();
    let mut lines = Vec::new();
    for minute in 0..100 {
        for node in poller.take_due(&store, ago(-60 * minute)) {
            minutes.push(minute);
            lines.extend(poller.record(&store, &node, &status));
        }
    }
    assert_eq!(minutes, [0, 2, 6, 14, 30, 60, 90]);
    assert!(
        matches!(&lines[..], [line] if line.contains(RuleId::NodeDiskLow.as_str()) && line.contains("denied"))
    );
}

#[test]
fn disk_alert_stays_open_while_the_node_is_not_measured() {
    let mut sim = webhook();
    let key = "node-disk-low id-of-w1";
    let measure = |sim: &mut Simulation, free_mib| {
        sim.apply(vec![Delta::Machine("id-of-w1".into(), machine(free_mib))]);
        sim.wait(60)
    };
    sim.load(&healthy());
    assert_eq!(measure(&mut sim, 100), one(OPEN, key));
    assert_eq!(sim.wait(600), []);
    assert_eq!(sim.run(&worker_down(), 60), one(OPEN, "lost id-of-w1"));
    sim.restart();
    assert_eq!(sim.run(&healthy(), 120), one(RESOLVED, "lost id-of-w1"));
    assert_eq!(measure(&mut sim, 100_000), one(RESOLVED, key));
}
