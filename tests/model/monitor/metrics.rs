//! Tests the series that the monitor exports.

use std::collections::HashSet;

use skep::{
    cluster::{Delta, Mode, StatePart, TaskState},
    config::{ConfigFile, MonitorConfig},
    monitor::metrics::{ClusterMetrics, Exposition, Family, MAX_SERIES_PER_FAMILY},
    session::observer::Observer,
    triage::Thresholds,
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster, shop};

fn watch(c: &Cluster) -> Observer {
    let mut observer = Observer::with_store(c.store(), "m1".into(), Thresholds::default(), NOW, 0);
    observer.evaluate_all();
    observer
}

fn scrape_with(metrics: &mut ClusterMetrics, observer: &Observer) -> String {
    let mut out = Exposition::default();
    metrics.write(&mut out, observer, &[], &MonitorConfig::default());
    out.finish()
}

fn scrape(observer: &Observer) -> String {
    scrape_with(&mut ClusterMetrics::new("prod", NOW), observer)
}

/// Returns the values of the family's series that contain `labels`.
fn values(text: &str, family: Family, labels: &str) -> Vec<f64> {
    let prefix = format!("{}{{", family.name());
    let lines = text.lines().filter(|line| line.starts_with(&prefix) && line.contains(labels));
    lines.map(|line| line.rsplit_once(' ').unwrap().1.parse().unwrap()).collect()
}

/// Returns a service's desired, running and schedulable replicas, and whether it is at desired.
fn replicas(text: &str, service: &str) -> Vec<f64> {
    use Family::{AtDesired, DesiredReplicas, RunningReplicas, SchedulableReplicas};
    let label = format!("service=\"{service}\"");
    let families = [DesiredReplicas, RunningReplicas, SchedulableReplicas, AtDesired];
    families.map(|family| values(text, family, &label)).concat()
}

#[test]
fn series_use_the_established_names_and_labels() {
    let text = scrape(&watch(&shop()));
    let labels = r#"cluster="prod",stack="shop",service="web",service_mode="replicated",display_name="shop web""#;
    assert!(text.contains(&format!("\nswarm_service_desired_replicas{{{labels}}} 6\n")), "{text}");
    assert_eq!(replicas(&text, "web"), [6.0, 4.0, 4.0, 0.0], "two replicas are on the lost node");
    let api = r#""shop api",state="#;
    assert_eq!(values(&text, Family::ReplicaState, api).len(), 15);
    assert_eq!(values(&text, Family::ReplicaState, &format!("{api}\"failed")), [1.0]);
    assert_eq!(values(&text, Family::UpdateState, &format!("{api}\"paused")), [1.0]);
    let down = r#"role="worker",availability="active",status="down""#;
    assert_eq!(values(&text, Family::NodesByState, down), [1.0]);
    assert_eq!(values(&text, Family::Problem, r#"rule="node-down""#), [1.0]);
    assert_eq!(values(&text, Family::QuorumSpare, ""), [1.0]);
    assert_eq!(values(&text, Family::ManagerReachable, ""), [1.0; 3]);
}

#[test]
fn global_service_desires_its_eligible_nodes_and_a_finished_job_is_at_desired() {
    let mut c = cluster().manager("m1").node("w1").node("w2").service("agent", 0);
    c.last().mode = Mode::Global;
    c.last().constraints = vec!["node.role==worker".into()];
    c = c.service("job", 0).task(0, TaskState::Complete, "", 60);
    c.last().mode = Mode::ReplicatedJob { concurrent: 1, total: 1 };
    let text = scrape(&watch(&c));
    assert_eq!(replicas(&text, "agent"), [2.0, 0.0, 2.0, 0.0]);
    assert_eq!(replicas(&text, "job"), [1.0, 0.0, 0.0, 1.0]);
    assert!(text.contains(r#"service_mode="replicated-job""#));
}

#[test]
fn stale_and_unknown_values_have_no_series() {
    let mut observer = watch(&shop());
    observer.set_now(ago(-59));
    assert_eq!(replicas(&scrape(&observer), "web").len(), 4);
    observer.set_now(ago(-60));
    let text = scrape(&observer);
    let exported = Family::ALL.iter().filter(|family| !values(&text, **family, "").is_empty());
    assert_eq!(exported.collect::<Vec<_>>(), [&Family::Health, &Family::DataAge]);
    assert_eq!(values(&text, Family::Health, ""), [0.0]);

    observer.set_now(NOW);
    observer.store_mut().apply(Delta::Unavailable(StatePart::Tasks, "denied".into()), NOW);
    let text = scrape(&observer);
    for family in [Family::ReplicaState, Family::TaskRestarts, Family::ReservedCpu] {
        assert!(values(&text, family, "").is_empty(), "{family:?}");
    }
    assert_eq!(values(&text, Family::Health, ""), [0.0]);
}

#[test]
fn values_follow_changes_and_only_new_failures_count_as_restarts() {
    let old = cluster().manager("m1").service("web", 2).task(1, TaskState::Failed, "exit (1)", 600);
    let mut observer = watch(&old);
    let mut metrics = ClusterMetrics::new("prod", ago(10));
    assert_eq!(replicas(&scrape_with(&mut metrics, &observer), "web"), [2.0, 2.0, 1.0, 1.0]);
    let mut new = old.node("w1").task(2, TaskState::Failed, "exit (1)", 1);
    new.tasks.remove(1);
    new.deltas(2).into_iter().for_each(|delta| observer.store_mut().apply(delta, NOW));
    metrics.count_failures(&observer.store_mut().take_unpersisted(), 0);
    let text = scrape_with(&mut metrics, &observer);
    assert_eq!(replicas(&text, "web"), [2.0, 1.0, 2.0, 0.0]);
    assert_eq!(values(&text, Family::TaskRestarts, ""), [1.0]);
}

#[test]
fn host_metrics_are_exported_only_while_they_are_current() {
    let mut observer = watch(&cluster().manager("m1").node("w1").node("w2"));
    for (node, at) in [("id-of-m1", ago(60)), ("id-of-w1", ago(600))] {
        observer
            .store_mut()
            .apply(Delta::Machine(node.into(), crate::diagnosis::hosts::machine(1)), at);
    }
    let text = scrape(&observer);
    assert_eq!(values(&text, Family::NodeDiskFree, ""), [1_048_576.0]);
    let measured = ["m1", "w1", "w2"].map(|node| values(&text, Family::NodeMeasured, node));
    assert_eq!(measured.concat(), [1.0, 0.0, 0.0]);
}

#[test]
fn labels_are_escaped_and_series_are_unique() {
    let mut c = cluster().manager("a\"b\\c\nd").service("shop_web", 1).service("web", 1);
    c.last().stack = Some("shop".into());
    let text = scrape(&watch(&c));
    assert!(text.contains(r#"node="a\"b\\c␊d""#), "{text}");
    assert_eq!(values(&text, Family::DesiredReplicas, "").len(), 2);
    let mut seen = HashSet::new();
    for line in text.lines().filter(|line| !line.starts_with('#')) {
        assert!(seen.insert(line.rsplit_once(' ').unwrap().0), "{line}");
    }
}

#[test]
fn number_of_series_is_bounded() {
    let c = (0..201).fold(cluster().manager("m1"), |c, n| c.service(&format!("s{n}"), 1));
    assert_eq!(values(&scrape(&watch(&c)), Family::ReplicaState, ""), [1.0; 201]);
    let mut out = Exposition::default();
    (0..MAX_SERIES_PER_FAMILY + 2).for_each(|_| out.add(Family::Problem, &[], 1));
    assert!(out.finish().ends_with("\nskep_series_dropped 2\n"));
}

#[test]
fn shipped_files_match_the_code() {
    let manual = include_str!("../../../docs/reference/formats.md");
    for family in Family::ALL {
        assert!(manual.contains(&format!("| `{}` |", family.name())), "{family:?}");
    }
    let rules = include_str!("../../../docs/monitor/alerts.yml");
    for word in rules.split(|c: char| !c.is_ascii_lowercase() && c != '_') {
        let is_metric = word.starts_with("skep_") || word.starts_with("swarm_");
        assert!(!is_metric || Family::ALL.iter().any(|family| family.name() == word), "{word}");
    }
    ConfigFile::parse(include_str!("../../../docs/monitor/skep.toml")).unwrap();
}
