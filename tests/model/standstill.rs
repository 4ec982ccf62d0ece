//! Tests tasks that are pending despite a valid spec, because they are waiting for the scheduler to
//! retry or for other tasks of an update.

use std::sync::Arc;

use skep::{
    cluster::{Availability, Mode, Node, Port, PublishMode, TaskState, UpdateState, stalled},
    triage::{Problem, Remedy, Thresholds, problems},
};

use crate::{
    cluster_fixture::{Cluster, NOW, cluster},
    triage::Watched,
};

/// Returns the most urgent problem.
fn first(c: &Cluster) -> Arc<Problem> {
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

const PORTS: &str = "no suitable node (host-mode port already in use on 3 nodes)";

#[test]
fn freed_node_is_reported_when_the_scheduler_does_not_retry() {
    let mut c = with_host_port(2).task(3, TaskState::Pending, PORTS, 60);
    c.last().mode = Mode::Replicated(3);
    c.tasks.last_mut().unwrap().node = None;
    let is_free = |node: &&Node| c.tasks.iter().all(|t| t.node.as_ref() != Some(&node.id));
    let free = c.nodes.iter().find(is_free).unwrap().hostname.clone();
    let told = first(&c);
    let said = format!("host port 9556 is free on {free}, but the scheduler has not retried");
    assert!(told.message.ends_with(&said), "{told:?}");
    assert_eq!(told.remedies[0].0, Remedy::Scale);
    // A task that is being stopped still holds the port.
    let mut stops = c.tasks[0].clone();
    stops.id = "stops".into();
    (stops.desired, stops.slot) = (TaskState::Shutdown, 9);
    stops.node = c.nodes.iter().find(|n| n.hostname == free).map(|n| n.id.clone());
    c.tasks.push(stops);
    assert!(!first(&c).message.contains("is free"), "{:?}", first(&c));
}

/// The scheduler normally places the task within seconds of the node becoming active.
#[test]
fn scheduler_gets_time_to_place_a_task_on_a_reactivated_node() {
    const LIMIT: &str = "no suitable node (max replicas per node limit exceed)";
    for is_placed in [true, false] {
        let mut c = cluster().manager("n1").node("n2").node("n3").service("one-each", 3);
        c.last().max_per_node = 1;
        let mut w = Watched::new(c);
        let left = w.cluster.tasks[2].node.clone();
        let at = w.cluster.nodes.iter().position(|node| Some(&node.id) == left.as_ref()).unwrap();
        let turn = |w: &mut Watched, availability: Availability| {
            let node = &mut w.cluster.nodes[at];
            (node.availability, node.updated) = (availability, Some(w.now));
            node.version += 100;
        };
        turn(&mut w, Availability::Drain);
        let old = &mut w.cluster.tasks[2];
        (old.state, old.desired, old.since) = (TaskState::Shutdown, TaskState::Shutdown, Some(NOW));
        old.version += 100;
        w.cluster = w.cluster.clone().task(3, TaskState::Pending, LIMIT, 0);
        w.cluster.tasks[3].node = None;
        let cause = "one-each 2/3: limit of 1 per node on 2 nodes allows 2 of 3 replicas";
        assert_eq!(w.after(25)[0].message, cause);
        turn(&mut w, Availability::Active);
        assert_eq!(w.after(1)[0].message, "one-each 2/3: tasks are not starting");
        if is_placed {
            let new = &mut w.cluster.tasks[3];
            (new.state, new.node, new.since, new.err) =
                (TaskState::Running, left, Some(w.now), "".into());
            (new.updated, new.version) = (new.since, new.version + 100);
            let over = w.after(2).iter().find(|p| p.resolved.is_some()).unwrap();
            assert_eq!(over.message, cause);
        } else {
            let told = &w.after(20)[0].message;
            assert!(told.contains("the scheduler has not retried"), "{told}");
        }
    }
}

#[test]
fn update_waiting_for_another_new_task_is_not_stuck() {
    let mut c = with_host_port(2).update(UpdateState::Updating, "update in progress");
    c.last().update_config.order = "start-first".into();
    c.last().template = 77;
    let new = |c: Cluster, slot, state, err| {
        let mut c = c.task(slot, state, err, 3);
        Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = 77;
        c
    };
    let mut c = new(c, 1, TaskState::Pending, PORTS);
    c.tasks.last_mut().unwrap().node = None;
    let is_stuck = |c: &Cluster| {
        let store = c.store();
        stalled(store.service(&"id-of-hq".into()).unwrap(), &store).is_some()
    };
    assert!(is_stuck(&c), "no other task is making progress");
    let starting = new(c.clone(), 2, TaskState::Starting, "");
    assert!(!is_stuck(&starting));
    // The other new task is running, and the old task that it replaces is about to stop.
    let mut runs = new(c, 2, TaskState::Running, "");
    runs.tasks.iter_mut().find(|t| t.slot == 2).unwrap().desired = TaskState::Shutdown;
    assert!(!is_stuck(&runs));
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
    let told = first(&c);
    assert_eq!(told.rule, "service-down");
    assert!(told.why.contains("waits up to a minute if that task was never scheduled"), "{told:?}");
}
