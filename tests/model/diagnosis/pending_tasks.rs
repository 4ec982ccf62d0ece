//! Tests tasks that are pending despite a valid spec, because they are waiting for the scheduler to
//! retry or for other tasks of an update.

use std::sync::Arc;

use skep::{
    cluster::{
        Availability, Mode, Node, Port, PublishMode, TaskState, UpdateState,
        scheduling::stalled_update,
    },
    triage::{Problem, Remedy, RuleId, Thresholds, problems},
};

use crate::{
    cluster_fixture::{Cluster, NOW, cluster},
    diagnosis::triage::Simulation,
};

/// Returns the most urgent problem.
fn most_urgent_problem(c: &Cluster) -> Arc<Problem> {
    problems(&c.store(), NOW, &Thresholds::default())[0].clone()
}

/// Builds the service `hq`, whose tasks each use host port 9556.
fn with_host_port(replicas: u64) -> Cluster {
    let mut c = cluster().manager("n1").node("n2").node("n3").service("hq", replicas);
    c.last().ports.push(Port {
        protocol: "tcp".into(),
        target: 80,
        published: 9556,
        mode: PublishMode::Host,
    });
    c
}

const PORT_IN_USE: &str = "no suitable node (host-mode port already in use on 3 nodes)";

#[test]
fn freed_node_is_reported_when_the_scheduler_does_not_retry() {
    let mut c = with_host_port(2).task(3, TaskState::Pending, PORT_IN_USE, 60);
    c.last().mode = Mode::Replicated(3);
    c.tasks.last_mut().unwrap().node = None;
    let is_free = |node: &&Node| c.tasks.iter().all(|t| t.node.as_ref() != Some(&node.id));
    let free = c.nodes.iter().find(is_free).unwrap().hostname.clone();
    let problem = most_urgent_problem(&c);
    let expected = format!("host port 9556 is free on {free}, but the scheduler has not retried");
    assert!(problem.message.ends_with(&expected), "{problem:?}");
    assert_eq!(problem.remedies[0].0, Remedy::Scale);
    // A task that is being stopped still holds the port.
    let mut stopping = c.tasks[0].clone();
    stopping.id = "stops".into();
    stopping.desired = TaskState::Shutdown;
    stopping.slot = 9;
    stopping.node = c.nodes.iter().find(|n| n.hostname == free).map(|n| n.id.clone());
    c.tasks.push(stopping);
    assert!(!most_urgent_problem(&c).message.contains("is free"), "{:?}", most_urgent_problem(&c));
}

/// The scheduler normally places the task within seconds of the node becoming active.
#[test]
fn scheduler_gets_time_to_place_a_task_on_a_reactivated_node() {
    const REPLICA_LIMIT: &str = "no suitable node (max replicas per node limit exceed)";
    for is_placed in [true, false] {
        let mut c = cluster().manager("n1").node("n2").node("n3").service("one-each", 3);
        c.last().max_per_node = 1;
        let mut w = Simulation::new(c);
        let drained_node = w.cluster.tasks[2].node.clone();
        let index = w
            .cluster
            .nodes
            .iter()
            .position(|node| Some(&node.id) == drained_node.as_ref())
            .unwrap();
        let set_availability = |w: &mut Simulation, availability: Availability| {
            let node = &mut w.cluster.nodes[index];
            node.availability = availability;
            node.updated = Some(w.now);
            node.version += 100;
        };
        set_availability(&mut w, Availability::Drain);
        let old = &mut w.cluster.tasks[2];
        old.state = TaskState::Shutdown;
        old.desired = TaskState::Shutdown;
        old.since = Some(NOW);
        old.version += 100;
        w.cluster = w.cluster.clone().task(3, TaskState::Pending, REPLICA_LIMIT, 0);
        w.cluster.tasks[3].node = None;
        let cause = "one-each 2/3: limit of 1 per node on 2 nodes allows 2 of 3 replicas";
        assert_eq!(w.advance(25)[0].message, cause);
        set_availability(&mut w, Availability::Active);
        assert_eq!(w.advance(1)[0].message, "one-each 2/3: tasks are not starting");
        if is_placed {
            let new = &mut w.cluster.tasks[3];
            new.state = TaskState::Running;
            new.node = drained_node;
            new.since = Some(w.now);
            new.err = "".into();
            new.updated = new.since;
            new.version += 100;
            let resolved = w.advance(2).iter().find(|p| p.resolved_at.is_some()).unwrap();
            assert_eq!(resolved.message, cause);
        } else {
            let message = &w.advance(20)[0].message;
            assert!(message.contains("the scheduler has not retried"), "{message}");
        }
    }
}

#[test]
fn update_waiting_for_another_new_task_is_not_stuck() {
    let mut c = with_host_port(2).update(UpdateState::Updating, "update in progress");
    c.last().update_config.order = "start-first".into();
    c.last().template = 77;
    let with_new_task = |c: Cluster, slot, state, err| {
        let mut c = c.task(slot, state, err, 3);
        Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = 77;
        c
    };
    let mut c = with_new_task(c, 1, TaskState::Pending, PORT_IN_USE);
    c.tasks.last_mut().unwrap().node = None;
    let is_stuck = |c: &Cluster| {
        let store = c.store();
        stalled_update(store.service(&"id-of-hq".into()).unwrap(), &store).is_some()
    };
    assert!(is_stuck(&c), "no other task is making progress");
    let starting = with_new_task(c.clone(), 2, TaskState::Starting, "");
    assert!(!is_stuck(&starting));
    // The other new task is running, and the old task that it replaces is about to stop.
    let mut running = with_new_task(c, 2, TaskState::Running, "");
    running.tasks.iter_mut().find(|t| t.slot == 2).unwrap().desired = TaskState::Shutdown;
    assert!(!is_stuck(&running));
}

#[test]
fn task_waiting_for_an_unscheduled_predecessor_is_explained() {
    let mut c = cluster().manager("m1").service("web", 1);
    c.tasks.clear();
    c = c
        .task(
            1,
            TaskState::Pending,
            "no suitable node (scheduling constraints not satisfied on 1 node)",
            100,
        )
        .task(1, TaskState::Ready, "", 50);
    c.tasks[0].desired = TaskState::Shutdown;
    c.tasks[0].node = None;
    c.tasks[1].desired = TaskState::Ready;
    let problem = most_urgent_problem(&c);
    assert_eq!(problem.rule, RuleId::ServiceDown);
    assert!(
        problem.explanation.contains("waits up to a minute if that task was never scheduled"),
        "{problem:?}"
    );
}
