//! Tests that a new problem is listed first for a few minutes and is then ranked by impact.

use std::sync::Arc;

use skep::{
    cluster::{NodeState, ProblemOnset, TaskState, UpdateState},
    triage::{Problem, Quiet, RuleId, Thresholds, Triage, problems},
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    diagnosis::triage::Simulation,
};

/// Builds a cluster with a service whose image has been missing for 11 minutes.
fn cluster_with_old_problem() -> Cluster {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").node("n4").service("db", 1);
    c.tasks.clear();
    c.last().created = Some(ago(660));
    c.task(1, TaskState::Rejected, "No such image: shop/db:9", 660)
}

fn active_problems(all: &[Arc<Problem>]) -> Vec<&Problem> {
    all.iter().map(|p| &**p).filter(|p| p.needs_attention()).collect()
}

#[test]
fn new_problem_precedes_a_worse_old_problem_for_a_few_minutes() {
    let mut w = Simulation::new(cluster_with_old_problem());
    let first = w.advance(1).to_vec();
    assert_eq!(first[0].object, "db");
    assert!(!first[0].is_new(w.now), "the problem started 11 minutes ago");
    w.set_node_state("n4", NodeState::Down);
    w.advance(1);
    let now = w.now;
    let all = w.advance(12).to_vec();
    let all = active_problems(&all);
    assert_eq!((&*all[0].object, &*all[1].object), ("n4", "db"), "{all:?}");
    assert!(all[0].is_new(w.now) && !all[1].is_new(w.now));
    assert!(all[0].severity < all[1].severity || all[0].impact < all[1].impact, "{all:?}");
    assert_eq!(all[0].detected_at, Some(now));
    let all = w.advance(6 * 60).to_vec();
    let all = active_problems(&all);
    assert_eq!(
        (&*all[0].object, &*all[1].object),
        ("db", "n4"),
        "the worst problem should be first again"
    );
    assert!(all.iter().all(|p| !p.is_new(w.now)));
}

#[test]
fn one_off_check_sorts_by_impact_only() {
    let mut w = Simulation::new(cluster_with_old_problem());
    w.advance(1);
    w.set_node_state("n4", NodeState::Down);
    w.advance(1);
    let fresh = problems(&w.store, w.now, &Thresholds::default());
    let urgencies: Vec<_> = fresh.iter().map(|p| p.urgency()).collect();
    assert!(urgencies.is_sorted(), "{urgencies:?}");
}

#[test]
fn paused_update_of_an_already_degraded_service_is_new() {
    let mut w = Simulation::new(cluster_with_old_problem().service("shop", 3));
    let tasks = &mut w.cluster.tasks;
    let task = tasks.iter_mut().find(|t| t.service.as_str() == "id-of-shop").unwrap();
    task.version += 1_000;
    task.state = TaskState::Failed;
    task.desired = TaskState::Shutdown;
    (task.since, task.err) = (Some(NOW), "task: non-zero exit (3)".into());
    w.advance(5);
    let all = w.advance(20 * 60).to_vec();
    assert!(active_problems(&all).iter().all(|p| !p.is_new(w.now)), "{all:?}");
    w.cluster = w.cluster.clone().update(UpdateState::Paused, "update paused");
    let now = w.now;
    let service = w.cluster.last();
    service.version += 1_000;
    service.update.as_mut().unwrap().started = Some(now);
    let all = w.advance(1).to_vec();
    let first = active_problems(&all)[0];
    assert_eq!((&*first.object, first.rule), ("shop", RuleId::UpdatePaused), "{all:?}");
    assert!(first.is_new(w.now), "the update has just paused");
}

#[test]
fn acknowledged_problem_is_not_new() {
    let mut w = Simulation::new(cluster_with_old_problem());
    w.advance(1);
    w.set_node_state("n4", NodeState::Down);
    let all = w.advance(1).to_vec();
    let node = active_problems(&all)[0].clone();
    assert_eq!(node.object, "n4");
    w.triage.suppress(&node, Some(Quiet::Acknowledged), w.now);
    assert_eq!(active_problems(w.triage.problems())[0].object, "db");
    let acknowledged = w.triage.problems().iter().find(|p| p.object == "n4").unwrap();
    assert!(!acknowledged.is_new(w.now));
}

/// While the node is down, the service's problem is grouped under the node's problem.
#[test]
fn problem_that_outlasts_a_node_outage_keeps_its_start_time() {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").node("n4").service("web", 3);
    c.tasks.retain(|t| t.slot != 1);
    c = c.task(
        1,
        TaskState::Pending,
        "no suitable node (scheduling constraints not satisfied)",
        660,
    );
    let n4 = c.nodes[3].id.clone();
    c.tasks.last_mut().unwrap().node = None;
    c.tasks[0].node = Some(n4);
    let mut w = Simulation::new(c);
    let before = w.advance(1)[0].clone();
    assert_eq!((&*before.object, before.since.exact()), ("web", Some(ago(662))));
    w.set_node_state("n4", NodeState::Down);
    let all = w.advance(60).to_vec();
    assert!(active_problems(&all).iter().all(|p| p.object != "web"), "{all:?}");
    assert_eq!(all[0].related[0].since, before.since);
    w.set_node_state("n4", NodeState::Ready);
    let all = w.advance(60).to_vec();
    let after = all.iter().find(|p| p.object == "web").unwrap();
    assert!(!after.is_new(w.now), "{after:?}");
    assert_eq!((after.since, after.occurrences), (before.since, 1));
}

#[test]
fn flapping_warning_stops_being_new() {
    let mut w = Simulation::new(cluster_with_old_problem());
    w.advance(1);
    for occurrence in 1..=4 {
        w.set_node_state("n4", NodeState::Down);
        let all = w.advance(5).to_vec();
        let node = all.iter().find(|p| p.object == "n4").unwrap();
        assert_eq!(node.occurrences, occurrence);
        let is_critical = node.severity == skep::triage::Severity::Critical;
        assert_eq!(
            node.is_new(w.now),
            is_critical || occurrence <= 2,
            "occurrence {occurrence}: {node:?}"
        );
        w.set_node_state("n4", NodeState::Ready);
        w.advance(1);
        w.advance(6 * 60);
    }
}

#[test]
fn old_problem_is_not_new_after_skep_restarts() {
    // The manager retains only the last few tasks, which make the problem look recent.
    let mut c = cluster().manager("m1").service("web", 1);
    c.tasks.clear();
    for age in [40, 30, 20, 10] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    }
    for (started_ago, is_new) in [(None, false), (Some(3_600), false), (Some(100), true)] {
        let mut store = c.store();
        let mut triage = Triage::new(Thresholds::default());
        triage.update(&mut store, NOW);
        let first = triage.problems()[0].clone();
        assert!(!first.is_new(NOW), "the start time is unknown");
        let stored_onset =
            |secs| ProblemOnset { key: first.key(), since: ago(secs), exactly: true, seen: ago(5) };
        store.load_onsets(started_ago.map(stored_onset).into_iter().collect());
        triage.update(&mut store, NOW);
        assert_eq!(triage.problems()[0].is_new(NOW), is_new, "{started_ago:?}");
    }
}
