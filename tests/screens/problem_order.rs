//! The UI, `skep check` and the incident report list problems in the same order.

use std::time::Duration;

use skep::{
    cluster::{Since, TaskState, UpdateState},
    commands::{ClusterSnapshot, check},
    triage::Thresholds,
};

use crate::{
    cluster_fixture::{Cluster, ago, cluster},
    driver::Driver,
};

/// Returns a cluster with equally severe critical problems of different ages. Some are older than
/// the manager's task history.
fn failing_cluster() -> Cluster {
    let mut c = cluster().manager("mgr-1").manager("mgr-2").manager("mgr-3").node("node-4");
    for (name, newest, failure_count) in
        [("m_old", 4, 5), ("a_new", 9, 1), ("z_mid", 40, 2), ("b_full", 3, 5)]
    {
        c = c.service(name, 2);
        c.tasks.retain(|t| t.service.as_str() != format!("id-of-{name}"));
        for slot in 1..=2 {
            for round in 0..failure_count {
                c = c.task(slot, TaskState::Failed, "task: non-zero exit (3)", newest + 6 * round);
            }
        }
    }
    c = c.service("k_paused", 2);
    c = c.task(1, TaskState::Failed, "task: non-zero exit (1)", 100);
    c = c.update(UpdateState::Paused, "update paused due to failure of task x");
    c.down("node-4", "heartbeat failure")
}

/// Returns service and node names in order of first mention, in the lines that contain `word`.
fn order(text: &str, word: &str) -> Vec<&'static str> {
    let names = ["m_old", "a_new", "z_mid", "b_full", "k_paused", "node-4"];
    let mut found = Vec::new();
    for line in text.lines().filter(|line| line.contains(word)) {
        let line = line.replace('\\', "");
        let first = |name: &&&str| line.contains(**name);
        let first = names.iter().filter(first).min_by_key(|name| line.find(**name));
        found.extend(first.filter(|name| !found.contains(*name)));
    }
    found
}

#[test]
fn check_report_and_ui_list_problems_in_the_same_order() {
    let mut c = failing_cluster();
    let mut driver = Driver::new(&c, false);
    // After watching for a while, the UI knows start times that are no longer in any task list.
    driver.advance_secs(30);
    for task in c.tasks.iter_mut().filter(|t| t.state == TaskState::Failed) {
        task.version += 100_000;
        task.since = task.since.map(|at| at.add_nanos(30_000_000_000));
    }
    driver.send_deltas(c.deltas(9));
    driver.keys("7");
    let screen = order(&driver.screen(200, 60), "✗ critical");
    let new = order(&driver.screen(200, 60), " new ");
    // Only the UI moves new problems to the front.
    let new_first = |output: Vec<&'static str>| -> Vec<&'static str> {
        let (front, rest): (Vec<_>, Vec<_>) =
            output.into_iter().partition(|name| new.contains(name));
        [front, rest].concat()
    };
    assert!(!new.is_empty() && new.len() < 6, "{new:?}");
    let name = "prod".into();
    let endpoint = "unix:///x".into();
    let age = Duration::ZERO;
    let limits = Thresholds::default();
    let snapshot = ClusterSnapshot::new(c.store(), driver.now, name, endpoint, age, &limits);
    let report = snapshot.incident(Since::At(ago(3_600))).markdown();
    let summary = report.split("## Findings").next().unwrap();
    let (_, output) = check(&[Ok(snapshot)], false);
    assert_eq!(screen.len(), 6, "{screen:?}\n{}", driver.screen(200, 60));
    assert_eq!(new_first(order(&output, "critical")), screen, "{output}");
    assert_eq!(new_first(order(summary, "**critical**")), screen, "{report}");
    driver.keys("8");
    let clusters_view = driver.screen(200, 60);
    let clusters_view = clusters_view.split("All problems").nth(1).unwrap();
    assert_eq!(order(clusters_view, "✗"), screen, "{clusters_view}");
}
