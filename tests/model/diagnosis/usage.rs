//! Tests usage sums, the history of samples, and the rules that use them.

use std::sync::Arc;

use skep::{
    cluster::{
        Delta, NodeState, Store, Subject, Task, Timestamp,
        hosts::{Disk, Machine},
        usage::{Measurement, Metric, Sample, SampleBatch, SampleSource, USAGE_HISTORY_LEN},
    },
    triage::{RuleId, Thresholds, Triage, problems},
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster};

const MIB: f64 = 1_048_576.0;

/// Builds a service with two tasks on two nodes, each limited to 100 MiB and half a core.
fn limited() -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("web", 2);
    for (index, task) in c.tasks.iter_mut().enumerate() {
        task.container = Some(format!("container{index}").into());
        let limits = &mut Arc::make_mut(&mut task.spec).limits;
        limits.memory = 100 << 20;
        limits.nano_cpus = 500_000_000;
    }
    c
}

fn memory(mib: f64) -> Sample {
    Sample::default().with(Metric::Memory, mib * MIB)
}

fn throttled(percent: f64) -> Sample {
    let mut sample = memory(1.0);
    sample.throttled_percent = Some(percent);
    sample
}

fn sampled(task: &Task, sample: Sample) -> Delta {
    let source = SampleSource::Node(task.node.clone().unwrap());
    Delta::Samples(SampleBatch { source, samples: Ok(vec![(task.id.clone(), sample)]) })
}

fn record(store: &mut Store, task: &Task, sample: Sample, at: Timestamp) {
    store.apply(sampled(task, sample), at);
}

fn web(c: &Cluster) -> Subject {
    Subject::Service(c.services[0].id.clone())
}

fn is_reported(store: &Store, rule: RuleId) -> bool {
    problems(store, NOW, &Thresholds::default()).iter().any(|problem| problem.rule == rule)
}

/// Returns the samples that make `rule` fire, if it is one of the usage rules.
pub fn samples_for(rule: RuleId, store: &Store) -> Vec<(Delta, Timestamp)> {
    let placed = store.tasks().find_map(|task| Some((task, task.node.clone()?)));
    let Some((task, node)) = placed else { return Vec::new() };
    let host = |machine| vec![(Delta::Machine(node.clone(), Arc::new(machine)), NOW)];
    match rule {
        RuleId::NodeMemoryLow => host(Machine {
            memory: Some(8 << 30),
            available_memory: Some(1 << 29),
            ..Machine::default()
        }),
        RuleId::NodeDiskLow => host(Machine {
            disk: Some(Disk { total: 50 << 30, free: 1 << 30, reserved: 0 }),
            ..Machine::default()
        }),
        RuleId::NodeDiskFilling => {
            crate::diagnosis::hosts::disk_readings(&node, 20, |n| 100_000 - 500 * n)
        }
        RuleId::MemoryNearLimit => vec![(sampled(task, memory(95.0)), NOW)],
        RuleId::CpuThrottled => {
            (0..=3).rev().map(|n| (sampled(task, throttled(80.0)), ago(n * 10))).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the cluster in which [`samples_for`] triggers the usage rules.
pub fn rule_scenario() -> Cluster {
    limited()
}

#[test]
fn sum_is_unknown_then_partial_then_complete_then_stale() {
    let c = limited();
    let mut store = c.store();
    let measure = |store: &Store, at| store.usage_of(&web(&c), Metric::Memory, at).measurement;
    assert_eq!(measure(&store, NOW), Measurement::Unknown);
    record(&mut store, &c.tasks[0], memory(10.0), NOW);
    assert_eq!(measure(&store, NOW), Measurement::Partial(10.0 * MIB));
    record(&mut store, &c.tasks[1], memory(80.0), NOW);
    assert_eq!(measure(&store, NOW), Measurement::Complete(90.0 * MIB));
    assert_eq!(measure(&store, ago(-30)), Measurement::Stale(90.0 * MIB));
    assert_eq!(store.usage_of(&web(&c), Metric::Cpu, NOW).measurement, Measurement::Unknown);
    let total = store.usage_of(&web(&c), Metric::Memory, NOW);
    assert_eq!((total.limit, total.max_limit_ratio), (Some(200.0 * MIB), Some(0.8)));
}

#[test]
fn node_that_goes_down_turns_stale_and_is_no_longer_sampled() {
    let mut c = limited();
    let mut store = c.store();
    c.tasks.iter().for_each(|task| record(&mut store, task, memory(10.0), NOW));
    c.nodes[1].state = NodeState::Down;
    store.apply(Delta::Nodes(c.nodes.clone()), NOW);
    let lost = Subject::Node(c.nodes[1].id.clone());
    let measure = |subject| store.usage_of(subject, Metric::Memory, NOW).measurement;
    assert_eq!(measure(&lost), Measurement::Stale(10.0 * MIB));
    assert_eq!(measure(&web(&c)), Measurement::Complete(10.0 * MIB));
    assert!(store.usage_tasks(&lost).all(|task| store.sample_target(task).is_none()));
}

#[test]
fn history_keeps_peaks_and_gaps_for_15_minutes() {
    let c = limited();
    let mut store = c.store();
    for (age, mib) in [(1_000, 64.0), (31, 1.0), (30, 4.0), (29, 2.0), (0, 8.0)] {
        record(&mut store, &c.tasks[0], memory(mib), ago(age));
    }
    record(&mut store, &c.tasks[1], memory(8.0), NOW);
    let history = store.usage().history(&c.tasks, Metric::Memory, USAGE_HISTORY_LEN, NOW);
    let (old, recent) = history.split_at(USAGE_HISTORY_LEN - 4);
    assert_eq!(recent, [Some(4.0 * MIB), None, None, Some(16.0 * MIB)]);
    assert!(old.iter().all(Option::is_none), "{old:?}");
    record(&mut store, &c.tasks[1], memory(8.0), ago(-901));
    assert!(store.usage().task(&c.tasks[0].id).is_none(), "old samples should be dropped");
}

#[test]
fn values_fit_in_four_characters() {
    let memory = [0.0, 999.0, 1_000.0, 96.4 * MIB, 999.7 * MIB, 1_536.0 * MIB];
    assert_eq!(
        memory.map(|n| Metric::Memory.format(n)),
        ["0B", "999B", "1.0K", "96M", "1.0G", "1.5G"]
    );
    assert_eq!(
        [0.0, 0.42, 9.96, 250.0].map(|n| Metric::Cpu.format(n)),
        ["0%", "0.4%", "10%", "250%"]
    );
}

#[test]
fn memory_finding_follows_the_samples_and_expires() {
    let c = limited();
    let mut store = c.store();
    let mut triage = Triage::new(Thresholds::default());
    let mut is_open_at = |store: &mut Store, at| {
        triage.update(store, at);
        triage
            .problems()
            .iter()
            .any(|p| p.rule == RuleId::MemoryNearLimit && p.resolved_at.is_none())
    };
    record(&mut store, &c.tasks[0], memory(85.0), NOW);
    assert!(!is_open_at(&mut store, NOW));
    record(&mut store, &c.tasks[0], memory(95.0), ago(-5));
    assert!(is_open_at(&mut store, ago(-5)));
    assert!(is_open_at(&mut store, ago(-120)), "the finding should outlast the sampling");
    assert!(!is_open_at(&mut store, ago(-400)));
}

#[test]
fn brief_or_interrupted_throttling_is_not_reported() {
    let c = limited();
    let mut store = c.store();
    for (age, percent) in [(50, 90.0), (40, 90.0), (30, 10.0), (20, 90.0), (10, 90.0), (0, 90.0)] {
        record(&mut store, &c.tasks[0], throttled(percent), ago(age));
    }
    assert!(!is_reported(&store, RuleId::CpuThrottled));
}

#[test]
fn large_disk_with_plenty_of_space_is_not_reported() {
    let c = limited();
    let mut store = c.store();
    let disk = Some(Disk { total: 4 << 40, free: 200 << 30, reserved: 0 });
    let machine = Arc::new(Machine { disk, memory: Some(8 << 30), ..Machine::default() });
    store.apply(Delta::Machine(c.nodes[0].id.clone(), machine), NOW);
    assert!(
        !is_reported(&store, RuleId::NodeDiskLow) && !is_reported(&store, RuleId::NodeMemoryLow)
    );
}

#[test]
fn task_and_its_replacement_count_once_in_the_step_that_they_share() {
    for (second_slot, expected_mib) in [(1, 32.0), (2, 48.0)] {
        let mut c = limited();
        c.tasks[1].slot = second_slot;
        let mut store = c.store();
        record(&mut store, &c.tasks[0], memory(32.0), NOW);
        record(&mut store, &c.tasks[1], memory(16.0), NOW);
        let history = store.usage().history(&c.tasks, Metric::Memory, 1, NOW);
        assert_eq!(history, [Some(expected_mib * MIB)]);
    }
}
