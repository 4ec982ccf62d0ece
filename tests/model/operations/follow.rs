//! Tests for tracking a write until it converges, following the rules of the Docker CLI.

use std::sync::Arc;

use skep::{
    action::{
        follow::{ActionTracker, Phase},
        plan::{Change, Document, Plan, ReadBack, ScaleTo},
    },
    cluster::{NodeState, TaskState, UpdateState, grant::ClusterNo, spec::template_fingerprint},
};

use crate::cluster_fixture::{Cluster, NOW, cluster};

fn swarm() -> Cluster {
    cluster().manager("m1").node("n2").service("web", 3)
}

fn follow() -> ActionTracker {
    let raw = serde_json::json!({ "ID": "id-of-web", "Version": { "Index": 1 },
        "Spec": { "Name": "web", "TaskTemplate": {}, "Mode": { "Replicated": { "Replicas": 2 } } } });
    let document = Document::from_service(&raw).unwrap();
    let plan =
        Plan::new(ClusterNo(0), &[document], &Change::Scale(ScaleTo::Exactly(3)), &swarm().store());
    ActionTracker::new(&plan.steps[0], NOW)
}

fn later(secs: i64) -> skep::cluster::Timestamp {
    NOW.add_nanos(secs * 1_000_000_000)
}

#[test]
fn waits_for_the_written_version_then_watches_the_monitor_period() {
    let mut c = swarm();
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    assert_eq!(f.phase, Phase::Converging, "the store is older than the write");
    c.last().version = 100;
    f.update(&c.store_at(later(2)), later(2));
    assert!(matches!(f.phase, Phase::Verifying(_)), "{:?}", f.phase);
    f.update(&c.store_at(later(6)), later(6));
    assert!(matches!(f.phase, Phase::Verifying(_)));
    f.update(&c.store_at(later(7)), later(7));
    assert_eq!(f.phase, Phase::Done);
}

/// A new service is tracked only once it is listed, by which time its tasks are already pending.
#[test]
fn pending_reason_is_reported_regardless_of_task_age() {
    let reason = "no suitable node (scheduling constraints not satisfied on 2 nodes)";
    let mut c = cluster().manager("m1").node("n2").service("web", 2);
    c = c.task(3, TaskState::Pending, reason, 60);
    c.tasks.last_mut().unwrap().node = None;
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    let message = f.failing().map(|(_, message)| message.as_str());
    assert_eq!(message, Some(format!("web.3 pending: {reason}").as_str()));
    // A task that failed before the write is ignored.
    c.tasks.last_mut().unwrap().state = TaskState::Failed;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    assert_eq!(f.failing(), None);
}

/// Time between task lists does not count as monitoring, and each new task restarts the period.
#[test]
fn crash_loop_does_not_converge_between_infrequent_polls() {
    let mut c = swarm();
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    f.update(&c.store_at(later(1)), later(20));
    assert!(matches!(f.phase, Phase::Verifying(_)), "{:?}", f.phase);
    c.tasks.last_mut().unwrap().created = Some(later(8));
    f.update(&c.store_at(later(10)), later(10));
    assert!(matches!(f.phase, Phase::Verifying(_)), "{:?}", f.phase);
    f.update(&c.store_at(later(15)), later(15));
    assert_eq!(f.phase, Phase::Done);
}

/// Tasks may have failed while the connection was down.
#[test]
fn disconnected_time_does_not_count_toward_the_monitor_period() {
    let mut c = swarm();
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    assert!(matches!(f.phase, Phase::Verifying(_)), "{:?}", f.phase);
    f.on_disconnect();
    assert_eq!(f.phase, Phase::Converging);
    f.update(&c.store_at(later(60)), later(60));
    assert!(matches!(f.phase, Phase::Verifying(_)), "{:?}", f.phase);
    f.update(&c.store_at(later(65)), later(65));
    assert_eq!(f.phase, Phase::Done);
    f.on_disconnect();
    assert_eq!(f.phase, Phase::Done);
}

/// Returns the spec of `web` in the form that the store holds.
fn spec(replicas: u64) -> Arc<str> {
    serde_json::json!({ "Name": "web", "TaskTemplate": { "Runtime": "container" },
        "Mode": { "Replicated": { "Replicas": replicas } } })
    .to_string()
    .into()
}

#[test]
fn service_write_fails_when_a_later_write_overrides_it() {
    let mut c = swarm();
    c.last().version = 100;
    c.last().spec = spec(3);
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    assert!(matches!(f.phase, Phase::Verifying(_)), "{:?}", f.phase);
    // The engine increments the version without changing the spec.
    c.last().version = 101;
    f.update(&c.store_at(later(2)), later(2));
    assert!(matches!(f.phase, Phase::Verifying(_)), "{:?}", f.phase);
    c.last().version = 102;
    c.last().spec = spec(2);
    c.last().mode = skep::cluster::Mode::Replicated(2);
    for second in [3, 60] {
        f.update(&c.store_at(later(second)), later(second));
        assert!(
            matches!(&f.phase, Phase::Superseded(reason)
                if reason.contains("a later write") && reason.contains("replicas 3 → 2")),
            "{:?}",
            f.phase
        );
        assert_eq!(f.total(), 0, "tasks are no longer counted");
    }
    // The result is the same if the store sees both writes at once, or if only a read-back does.
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    assert!(matches!(&f.phase, Phase::Superseded(_)), "{:?}", f.phase);
    let mut f = follow();
    f.phase = Phase::unknown("the answer was lost");
    let raw = serde_json::json!({ "ID": "id-of-web", "Version": { "Index": 9 },
        "Spec": { "Name": "web", "TaskTemplate": {}, "Mode": { "Replicated": { "Replicas": 7 } } } });
    f.read_back(&ReadBack::Found(Box::new(Document::from_service(&raw).unwrap())), later(1));
    assert!(
        matches!(&f.phase, Phase::Failed(reason) if reason.contains("replicas 2 → 7")),
        "{:?}",
        f.phase
    );
}

#[test]
fn engine_rollback_is_reported_as_a_failure() {
    let mut c = swarm().update(UpdateState::RollbackCompleted, "rollback completed");
    c.last().version = 100;
    c.last().spec = spec(2);
    let mut f = follow();
    f.mark_applied(99);
    f.update(&c.store_at(later(1)), later(1));
    assert!(
        matches!(&f.phase, Phase::Failed(reason) if reason.contains("rolled back")),
        "{:?}",
        f.phase
    );
}

#[test]
fn node_write_fails_when_a_later_write_overrides_it() {
    use skep::{action::plan::NodeChange, cluster::Availability};
    let raw = serde_json::json!({ "ID": "id-of-n2", "Version": { "Index": 1 },
        "Description": { "Hostname": "n2" }, "Status": { "State": "ready" },
        "Spec": { "Role": "worker", "Availability": "active" } });
    let document = Document::from_node(&raw).unwrap();
    let change = Change::Node(NodeChange::Availability(Availability::Drain));
    let plan = Plan::new(ClusterNo(0), &[document], &change, &swarm().store());
    let mut f = ActionTracker::new(&plan.steps[0], NOW);
    f.mark_applied(50);
    let mut c = swarm();
    f.update(&c.store_at(later(1)), later(1));
    assert_eq!(f.phase, Phase::Converging, "the store is older than the write");
    c.nodes[1].version = 50;
    f.update(&c.store_at(later(2)), later(2));
    assert!(
        matches!(&f.phase, Phase::Superseded(reason) if reason.contains("availability drain → active")),
        "{:?}",
        f.phase
    );
}

fn with_a_dead_node() -> Cluster {
    let mut c = swarm();
    c.nodes.last_mut().unwrap().state = NodeState::Down;
    c
}

fn removal() -> ActionTracker {
    let raw = serde_json::json!({ "ID": "id-of-n2", "Version": { "Index": 5 },
        "Description": { "Hostname": "n2" }, "Status": { "State": "down" },
        "Spec": { "Role": "worker", "Availability": "active" } });
    let document = Document::from_node(&raw).unwrap();
    let change = Change::Node(skep::action::plan::NodeChange::Remove);
    let plan = Plan::new(ClusterNo(0), &[document], &change, &with_a_dead_node().store());
    assert_eq!(plan.skipped, []);
    let mut follow = ActionTracker::new(&plan.steps[0], NOW);
    follow.phase = Phase::unknown("the answer was lost");
    follow
}

#[test]
fn unknown_outcome_is_read_back_with_backoff_until_resolved() {
    let store = with_a_dead_node().store();
    // The node has been removed, although the store still lists it.
    let mut f = removal();
    assert!(f.needs_read_back(&store, later(1)));
    f.read_back(&ReadBack::NotFound, later(1));
    assert_eq!(f.phase, Phase::Done);
    assert!(!f.needs_read_back(&store, later(2)));
    // The node still exists. It is read again when it disappears from the store.
    let mut f = removal();
    let raw = serde_json::json!({ "ID": "id-of-n2", "Version": { "Index": 5 },
        "Description": { "Hostname": "n2" },
        "Spec": { "Role": "worker", "Availability": "active" } });
    f.read_back(&ReadBack::Found(Box::new(Document::from_node(&raw).unwrap())), later(1));
    assert!(matches!(f.phase, Phase::Unknown { .. }) && !f.needs_read_back(&store, later(2)));
    let mut without = with_a_dead_node();
    without.nodes.retain(|n| &*n.hostname != "n2");
    assert!(f.needs_read_back(&without.store(), later(3)));
    // The node is unreadable for an hour, so the interval between reads grows.
    let mut f = removal();
    let mut reads = 0;
    for second in 1..=3_600 {
        if f.needs_read_back(&store, later(second)) {
            reads += 1;
            f.read_back(&ReadBack::Unreadable("no leader".into()), later(second));
        }
    }
    assert!((10..=130).contains(&reads), "read {reads} times");
    f.read_back(&ReadBack::NotFound, later(3_601));
    assert_eq!(f.phase, Phase::Done, "the outcome is eventually resolved");
    // Someone else removes a service that was being scaled.
    let mut f = follow();
    f.phase = Phase::unknown("the answer was lost");
    f.read_back(&ReadBack::NotFound, later(1));
    assert!(matches!(&f.phase, Phase::Failed(reason) if reason.contains("been removed")));
}

#[test]
fn task_failure_restarts_the_monitor_period() {
    let mut c = swarm();
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    c.tasks[0].state = TaskState::Failed;
    c.tasks[0].desired = TaskState::Shutdown;
    c.tasks[0].err = "task: non-zero exit (3)".into();
    c.tasks[0].since = Some(later(2));
    f.update(&c.store_at(later(3)), later(3));
    assert_eq!((f.phase.clone(), f.done()), (Phase::Converging, 2));
    assert!(f.failing().unwrap().1.contains("non-zero exit (3)"));
}

#[test]
fn tasks_of_the_old_template_and_on_lost_nodes_do_not_count() {
    let mut c = swarm();
    c.last().version = 100;
    c.last().template = 2;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    assert_eq!((f.done(), f.total()), (0, 3));
    c.tasks.iter_mut().for_each(|t| Arc::make_mut(&mut t.spec).template = 2);
    c.nodes[1].state = NodeState::Down;
    f.update(&c.store_at(later(1)), later(1));
    assert!(f.done() < 3);
}

/// A port change replaces tasks without changing their template. Here, one of three tasks is new.
#[test]
fn port_update_counts_only_tasks_created_after_it() {
    let spec = |port: u16| {
        serde_json::json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": { "Image": "a:1" } },
            "Mode": { "Replicated": { "Replicas": 3 } },
            "EndpointSpec": { "Ports": [{ "PublishedPort": port, "TargetPort": 80 }] } })
    };
    let text = |port| Arc::<str>::from(spec(port).to_string());
    let document = |port| {
        let raw =
            serde_json::json!({ "ID": "id-of-web", "Version": { "Index": 1 }, "Spec": spec(port) });
        Document::from_service(&raw).unwrap()
    };
    let template = template_fingerprint(&spec(8080)).unwrap();
    let mut c = swarm();
    c.last().template = template;
    c.last().spec = text(8080);
    let before = c.clone();
    let change = Change::Spec(Box::new(spec(8081)));
    let plan = Plan::new(ClusterNo(0), &[document(8080)], &change, &before.store());
    assert!(plan.steps[0].task_summary.starts_with("3 running tasks are replaced"));

    c = c.update(UpdateState::Updating, "update in progress");
    c.tasks.retain(|task| task.slot != 3);
    c = c.task(3, TaskState::Running, "", 60);
    c.last().version = 100;
    c.last().spec = text(8081);
    c.last().previous = Some(text(8080));
    for task in &mut c.tasks {
        Arc::make_mut(&mut task.spec).template = template;
    }
    let mut follow = ActionTracker::new(&plan.steps[0], NOW);
    follow.mark_applied(100);
    // Check a store that observed the write and a store that was created afterward.
    let mut observing_store = before.store();
    c.deltas(2).into_iter().for_each(|delta| observing_store.apply(delta, later(1)));
    for store in [&observing_store, &c.store_at(later(1))] {
        follow.update(store, later(1));
        assert_eq!((follow.done(), follow.total()), (1, 3));
        assert_eq!(follow.phase, Phase::Converging);
        // A rollback replaces only the new task.
        let rollback = Change::Spec(Box::new(spec(8080)));
        let rollback = Plan::new(ClusterNo(0), &[document(8081)], &rollback, store);
        let touches = &rollback.steps[0].task_summary;
        assert!(touches.starts_with("1 running task is replaced"), "{touches}");
    }
    // During the rollback, the tasks that were never replaced are up to date.
    c.last().version = 110;
    c.last().spec = text(8080);
    c.last().previous = Some(text(8081));
    c.last().update.as_mut().unwrap().started = Some(later(2));
    c.deltas(3).into_iter().for_each(|delta| observing_store.apply(delta, later(3)));
    let service = observing_store.service(&"id-of-web".into()).unwrap();
    let outdated = observing_store
        .tasks_of(&service.id)
        .filter(|task| !observing_store.is_up_to_date(task, service));
    assert_eq!(outdated.map(|task| task.slot).collect::<Vec<_>>(), [3]);
    // Once the update has completed, every running task is up to date.
    let update = c.last().update.as_mut().unwrap();
    update.state = UpdateState::Completed;
    update.completed = Some(later(9));
    c.last().version = 111;
    c.deltas(4).into_iter().for_each(|delta| observing_store.apply(delta, later(9)));
    let service = observing_store.service(&"id-of-web".into()).unwrap();
    assert!(
        observing_store
            .tasks_of(&service.id)
            .all(|task| observing_store.is_up_to_date(task, service))
    );
}

#[test]
fn paused_update_fails_with_engine_message_and_task_error() {
    let mut c = swarm()
        .update(UpdateState::Paused, "update paused due to failure or early termination of task x");
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    assert!(
        matches!(&f.phase, Phase::Failed(reason) if reason.contains("update paused")),
        "{:?}",
        f.phase
    );
    // The task with the error arrives in the next task list.
    let mut c = c.task(1, TaskState::Rejected, "No such image: x", -2);
    c.last().version = 100;
    f.update(&c.store_at(later(3)), later(3));
    assert!(
        f.failing().is_some_and(|(_, reason)| reason.contains("No such image")),
        "{:?}",
        f.failing()
    );
}

/// Returns a cluster and a tracked write whose service has converged.
fn converged() -> (Cluster, ActionTracker) {
    let mut c = swarm();
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    for second in [1, 7, 8] {
        f.update(&c.store_at(later(second)), later(second));
    }
    assert_eq!(f.phase, Phase::Done);
    (c, f)
}

/// The progress card stays on screen, so it must stop showing the service as converged.
#[test]
fn tracking_resumes_when_tasks_fail_after_convergence() {
    let (mut c, mut f) = converged();
    let mut failed = c.clone();
    let task = &mut failed.tasks[0];
    task.state = TaskState::Failed;
    task.desired = TaskState::Shutdown;
    (task.since, task.err) = (Some(later(20)), "task: non-zero exit (3)".into());
    let mut much_later = f.clone();
    f.update(&failed.store_at(later(21)), later(21));
    assert_eq!((f.phase.clone(), f.done()), (Phase::Converging, 2));
    assert!(f.failing().unwrap().1.contains("non-zero exit (3)"));
    assert!(f.is_stalled());
    // The replacement task is monitored again, and a waiting deploy does not give up on it.
    c.tasks[0].created = Some(later(22));
    f.update(&c.store_at(later(23)), later(23));
    assert!(matches!(f.phase, Phase::Verifying(_)) && !f.is_stalled(), "{:?}", f.phase);
    f.update(&c.store_at(later(60)), later(60));
    assert_eq!(f.phase, Phase::Done);
    // Success is final, so a later incident is not attributed to this action.
    failed.tasks[0].since = Some(later(60));
    much_later.update(&failed.store_at(later(61)), later(61));
    assert_eq!(much_later.phase, Phase::Done);
}

#[test]
fn converged_rollback_is_final_at_once() {
    let spec = |user| serde_json::json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": { "User": user } } });
    let raw = serde_json::json!({ "ID": "id-of-web", "Version": { "Index": 1 },
        "Spec": spec("2"), "PreviousSpec": spec("1") });
    let mut c = converged().0;
    let document = Document::from_service(&raw).unwrap();
    let plan = Plan::new(ClusterNo(0), &[document], &Change::Rollback, &c.store());
    let mut f = ActionTracker::new(&plan.steps[0], NOW);
    f.mark_applied(100);
    for second in [1, 7, 8] {
        f.update(&c.store_at(later(second)), later(second));
    }
    let task = &mut c.tasks[0];
    task.state = TaskState::Failed;
    task.desired = TaskState::Shutdown;
    (task.since, task.err) = (Some(later(20)), "task: non-zero exit (3)".into());
    f.update(&c.store_at(later(21)), later(21));
    assert_eq!((&f.phase, f.failing()), (&Phase::Done, None));
}

#[test]
fn tracking_resumes_when_an_earlier_failure_is_reported_after_convergence() {
    let (mut c, mut f) = converged();
    let task = &mut c.tasks[0];
    task.state = TaskState::Failed;
    task.desired = TaskState::Shutdown;
    (task.since, task.err) = (Some(later(6)), "task: non-zero exit (3)".into());
    let id = task.id.clone();
    f.update(&c.store_at(later(9)), later(9));
    assert_eq!((&f.phase, f.task_for_logs()), (&Phase::Converging, Some(&id)));
}

#[test]
fn finished_action_ignores_failures_from_a_later_write() {
    let mut c = swarm();
    c.last().version = 100;
    c.last().spec = spec(3);
    let mut f = follow();
    f.mark_applied(100);
    for second in [1, 7, 8] {
        f.update(&c.store_at(later(second)), later(second));
    }
    assert_eq!(f.phase, Phase::Done);
    let task = &mut c.tasks[0];
    task.state = TaskState::Rejected;
    task.desired = TaskState::Shutdown;
    task.since = Some(later(20));
    task.err = "No such image: app:9".into();
    Arc::make_mut(&mut task.spec).template = 2;
    let reason = format!("update paused due to failure or early termination of task {}", task.id);
    c = c.update(UpdateState::Paused, &reason);
    let web = c.last();
    web.version = 101;
    web.template = 2;
    web.spec = web.spec.replace("container", "other").into();
    for second in [21, 22, 40] {
        f.update(&c.store_at(later(second)), later(second));
        assert_eq!(f.phase, Phase::Done, "after {second} s");
    }
}

/// The drain stops one task, cancels the start of another, and leaves the next without a node.
#[test]
fn finished_action_stays_finished_when_a_node_is_drained() {
    let (mut c, mut f) = converged();
    let task = &mut c.tasks[0];
    task.state = TaskState::Shutdown;
    task.desired = TaskState::Shutdown;
    task.since = Some(later(20));
    c = c.task(1, TaskState::Rejected, "context canceled", -21);
    c = c.task(1, TaskState::Pending, "no suitable node (max replicas per node limit exceed)", -22);
    c.tasks.last_mut().unwrap().node = None;
    for second in [23, 40, 200] {
        f.update(&c.store_at(later(second)), later(second));
        assert_eq!((&f.phase, f.failing()), (&Phase::Done, None), "after {second} s");
    }
}

#[test]
fn unrelated_later_change_only_adds_a_note() {
    let mut c = swarm();
    c.last().version = 100;
    c.last().spec = spec(3);
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    let mut labeled: serde_json::Value = serde_json::from_str(&spec(3)).unwrap();
    labeled["Labels"] = serde_json::json!({ "race": "3" });
    c.last().version = 101;
    c.last().spec = labeled.to_string().into();
    for second in [2, 9] {
        f.update(&c.store_at(later(second)), later(second));
    }
    assert_eq!(f.phase, Phase::Done);
    let note = "changed again by a later write: label race=3 added";
    assert_eq!(f.note(), Some(note));
}

#[test]
fn failed_update_keeps_counting_tasks_and_reports_its_rollback() {
    let cluster_with_update = |state: UpdateState, message: &str| {
        let mut c = swarm().update(state, message);
        c.last().version = 100;
        c.last().template = 2;
        c
    };
    let mut c = cluster_with_update(
        UpdateState::Paused,
        "update paused due to failure or early termination of task x",
    );
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    assert_eq!((f.done(), f.rollout().unwrap().tasks.running), (0, 3));
    c.tasks[..2].iter_mut().for_each(|t| Arc::make_mut(&mut t.spec).template = 2);
    f.update(&c.store_at(later(2)), later(2));
    assert_eq!(
        (f.done(), f.rollout().unwrap().tasks.running),
        (2, 3),
        "the counts match the task table"
    );
    let mut c = cluster_with_update(
        UpdateState::RollbackPaused,
        "rollback paused due to failure or early termination of task y",
    );
    c.last().version = 101;
    f.update(&c.store_at(later(3)), later(3));
    assert!(
        matches!(&f.phase, Phase::Failed(reason) if reason.contains("rollback paused")),
        "{:?}",
        f.phase
    );
    assert!(f.is_undone());
}

/// A rollback would restore the spec that failed.
#[test]
fn failed_update_offers_no_rollback_after_a_later_fix() {
    let mut c = swarm().update(UpdateState::Paused, "update paused due to failure of task x");
    c.last().version = 100;
    c.last().spec = spec(3);
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    assert!(matches!(f.phase, Phase::Failed(_)) && f.can_be_undone());
    c = c.update(UpdateState::Completed, "update completed");
    c.last().version = 101;
    c.last().spec = spec(7);
    f.update(&c.store_at(later(60)), later(60));
    assert!(!f.can_be_undone());
    assert!(
        matches!(&f.phase, Phase::Failed(reason) if reason.contains("a later write")),
        "{:?}",
        f.phase
    );
    assert_eq!((f.total(), f.failing()), (0, None), "counts for another spec are not shown");
}

/// The engine's rollback must not be attributed to whoever added the label.
#[test]
fn label_added_after_a_rollback_preserves_the_failure_cause() {
    let mut c = swarm().update(UpdateState::Updating, "update in progress").task(
        2,
        TaskState::Failed,
        "task: non-zero exit (1)",
        -3,
    );
    c.last().version = 100;
    c.last().spec = spec(3);
    c.last().template = 2;
    Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = 2;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(4)), later(4));
    c = c.update(UpdateState::RollbackCompleted, "rollback completed");
    c.last().version = 101;
    c.last().spec = spec(2);
    c.last().template = 1;
    let mut during_rollback = f.clone();
    f.update(&c.store_at(later(5)), later(5));
    assert_eq!(f.phase, Phase::Failed("rolled back by the engine".into()));
    // The same applies while the rollback is in progress.
    c.last().update.as_mut().unwrap().state = UpdateState::RollbackStarted;
    during_rollback.update(&c.store_at(later(5)), later(5));
    assert_eq!(during_rollback.phase, Phase::Converging);
    let mut labeled: serde_json::Value = serde_json::from_str(&spec(2)).unwrap();
    labeled["Labels"] = serde_json::json!({ "z": "1" });
    c.last().version = 102;
    c.last().spec = labeled.to_string().into();
    c.last().update = None;
    for (mut f, expected_prefix) in
        [(f, "rolled back by the engine"), (during_rollback, "the engine was rolling it back")]
    {
        f.update(&c.store_at(later(60)), later(60));
        let message = format!("{expected_prefix}; changed again by a later write: label z=1 added");
        assert_eq!(f.phase, Phase::Failed(message));
        assert!(f.failing().is_some_and(|(_, reason)| reason.contains("exit (1)")));
        assert!(f.task_for_logs().is_some() && f.total() == 0);
    }
}

#[test]
fn failed_update_counts_no_tasks_after_the_service_is_removed() {
    let mut c = swarm().update(UpdateState::Paused, "update paused due to failure of task x");
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    assert_eq!(f.total(), 3);
    c.services.clear();
    f.update(&c.store_at(later(2)), later(2));
    assert!(f.total() == 0 && matches!(f.phase, Phase::Failed(_)), "{:?}", f.phase);
}

#[test]
fn global_service_without_eligible_nodes_finishes_with_a_note() {
    let mut c = swarm();
    c.last().version = 100;
    c.last().mode = skep::cluster::Mode::Global;
    c.last().constraints = vec!["node.labels.gpu==yes".into()];
    c.tasks.clear();
    let mut f = follow();
    f.mark_applied(100);
    for second in [1, 9] {
        f.update(&c.store_at(later(second)), later(second));
    }
    assert_eq!((f.phase.clone(), f.total()), (Phase::Done, 0));
    assert_eq!(f.note(), Some("no node is eligible to run the service"));
}

/// All nodes are unknown for a few seconds after a leader change. During that time, neither their
/// eligibility nor the state of their tasks is reliable.
#[test]
fn global_service_waits_for_nodes_in_unknown_state() {
    let mut c = swarm().node("n3");
    c.last().version = 100;
    c.last().mode = skep::cluster::Mode::Global;
    for (task, node) in c.tasks.iter_mut().zip(&c.nodes) {
        task.slot = 0;
        task.node = Some(node.id.clone());
    }
    let mut unknown = c.clone();
    unknown.nodes.iter_mut().for_each(|node| node.state = NodeState::Unknown);
    let mut preparing = unknown.clone();
    preparing.tasks.iter_mut().for_each(|task| task.state = TaskState::Preparing);
    let mut f = follow();
    f.mark_applied(100);
    for (c, done) in [(&preparing, 0), (&unknown, 3)] {
        for second in [1, 9, 20] {
            f.update(&c.store_at(later(second)), later(second));
            assert_eq!((&f.phase, f.done(), f.total()), (&Phase::Converging, done, 3));
            assert_eq!((f.rollout().unwrap().tasks.bars.len(), f.note()), (3, None));
        }
    }
    // The nodes report back one by one. The node that never does is marked down.
    unknown.nodes[0].state = NodeState::Ready;
    f.update(&unknown.store_at(later(21)), later(21));
    assert_eq!((&f.phase, f.done(), f.total()), (&Phase::Converging, 3, 3));
    c.nodes[1].state = NodeState::Down;
    for second in [22, 27] {
        f.update(&c.store_at(later(second)), later(second));
        assert_eq!((f.done(), f.total(), f.rollout().unwrap().tasks.bars.len()), (2, 2, 2));
    }
    assert_eq!(f.phase, Phase::Done);
}

/// A new leader does not monitor the tasks that the previous leader replaced.
#[test]
fn update_completed_by_a_new_leader_is_verified() {
    let mut c = cluster().manager("m1").manager("m2").service("web", 3);
    c = c.update(UpdateState::Completed, "update completed");
    c.last().version = 100;
    c.last().update.as_mut().unwrap().completed = Some(later(4));
    let mut store = c.store_at(later(1));
    let mut same = follow();
    same.mark_applied(100);
    same.update(&store, later(5));
    assert_eq!(same.phase, Phase::Done);
    for (node, is_leader) in c.nodes.iter_mut().zip([false, true]) {
        node.manager.as_mut().unwrap().leader = is_leader;
    }
    store.apply(skep::cluster::Delta::Nodes(c.nodes.clone()), later(3));
    let mut other = follow();
    other.mark_applied(100);
    other.update(&store, later(5));
    assert!(matches!(other.phase, Phase::Verifying(_)), "{:?}", other.phase);
}

/// A paused node keeps its existing task but gets no new one.
#[test]
fn paused_node_counts_only_if_its_task_is_up_to_date() {
    let mut c = swarm().node("n3");
    c.last().version = 100;
    c.last().mode = skep::cluster::Mode::Global;
    for (task, node) in c.tasks.iter_mut().zip(&c.nodes) {
        task.slot = 0;
        task.node = Some(node.id.clone());
    }
    c.nodes[2].availability = skep::cluster::Availability::Pause;
    for (template, counts) in [(1, (3, 3)), (2, (2, 2))] {
        Arc::make_mut(&mut c.tasks[2].spec).template = template;
        let mut f = follow();
        f.mark_applied(100);
        f.update(&c.store_at(later(1)), later(1));
        assert_eq!((f.done(), f.total()), counts);
    }
}

/// The engine marks the update as completed and restarts the failing tasks forever.
#[test]
fn completed_update_fails_when_its_tasks_crash_loop() {
    let crashing = |state: UpdateState, failures: i64| {
        let mut c = swarm().update(state, "");
        c.last().version = 100;
        c.last().template = 2;
        for slot in 1..=3 {
            for n in 0..failures {
                c = c.task(slot, TaskState::Failed, "task: non-zero exit (5)", -1 - 6 * n);
            }
        }
        for task in c.tasks.iter_mut() {
            Arc::make_mut(&mut task.spec).template = 2;
            if task.state == TaskState::Running {
                task.state = TaskState::Starting;
                task.created = Some(later(20));
            }
        }
        c
    };
    let observe = |f: &mut ActionTracker, c: &Cluster, second| {
        f.update(&c.store_at(later(second)), later(second))
    };
    let mut f = follow();
    f.mark_applied(100);
    // An update in progress, or a single failure per slot, may just be a slow start.
    for (state, failures) in [(UpdateState::Updating, 3), (UpdateState::Completed, 1)] {
        observe(&mut f, &crashing(state, failures), 20);
        assert_eq!(f.phase, Phase::Converging);
    }
    let crashes = crashing(UpdateState::Completed, 3);
    // In a stack deploy, a dependency of the service may still be starting.
    let mut stack_deploy = f.clone();
    stack_deploy.ignore_failures_so_far(later(10));
    observe(&mut stack_deploy, &crashes, 21);
    assert_eq!(stack_deploy.phase, Phase::Converging);
    observe(&mut f, &crashes, 21);
    assert!(
        matches!(&f.phase, Phase::Failed(reason) if reason.contains("keep failing")),
        "{:?}",
        f.phase
    );
    assert!(f.failing().is_some() && f.can_be_undone());
    // Tracking resumes once the tasks are running.
    let mut recovered = crashes.clone();
    for task in recovered.tasks.iter_mut().filter(|t| t.state == TaskState::Starting) {
        task.state = TaskState::Running;
        task.since = Some(later(22));
    }
    observe(&mut f, &recovered, 23);
    assert!(matches!(f.phase, Phase::Failed(_)), "{:?}", f.phase);
    observe(&mut f, &recovered, 60);
    assert!(matches!(f.phase, Phase::Verifying(_)), "{:?}", f.phase);
    observe(&mut f, &recovered, 95);
    assert_eq!(f.phase, Phase::Done);
}

/// An example is a server that daemonizes. Longer-running tasks may be repeated on purpose.
#[test]
fn service_whose_tasks_quickly_exit_zero_does_not_converge() {
    let exiting = |exits: i64, run_secs: i64| {
        let mut c = swarm().update(UpdateState::Completed, "update completed");
        c.last().version = 100;
        c.last().health_check = false;
        if exits > 0 {
            // The replacement tasks are waiting for the restart delay.
            for task in &mut c.tasks {
                task.state = TaskState::Ready;
                task.desired = TaskState::Ready;
            }
        }
        for (slot, n) in (1..=3).flat_map(|slot| (0..exits).map(move |n| (slot, n))) {
            c = c.task(slot, TaskState::Complete, "", -20 - 15 * n);
            c.tasks.last_mut().unwrap().created = Some(later(20 + 15 * n - run_secs));
        }
        c
    };
    let observe = |f: &mut ActionTracker, c: &Cluster, second| {
        f.update(&c.store_at(later(second)), later(second))
    };
    let mut f = follow();
    f.mark_applied(100);
    for second in [1, 7, 8] {
        observe(&mut f, &exiting(0, 0), second);
    }
    assert_eq!(f.phase, Phase::Done);
    let mut long_running = f.clone();
    observe(&mut f, &exiting(1, 9), 21);
    assert_eq!(f.phase, Phase::Converging);
    assert!(
        f.failing().is_some_and(|(_, reason)| reason.contains("with code 0")),
        "{:?}",
        f.failing()
    );
    observe(&mut f, &exiting(3, 9), 51);
    assert!(
        matches!(&f.phase, Phase::Failed(reason) if reason.contains("keep exiting with code 0")),
        "{:?}",
        f.phase
    );
    assert!(f.can_be_undone());
    observe(&mut long_running, &exiting(3, 40), 51);
    assert_eq!(long_running.phase, Phase::Done);
}

/// The manager retains only a few failed tasks.
#[test]
fn paused_update_keeps_the_task_name_after_the_task_is_pruned() {
    let c = swarm().task(3, TaskState::Failed, "task: non-zero exit (5)", -1);
    let id = c.tasks.last().unwrap().id.clone();
    let message = format!("update paused due to failure or early termination of task {id}");
    let mut c = c.update(UpdateState::Paused, &message);
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    let expected = Phase::Failed(message.replace(id.as_str(), "web.3"));
    f.update(&c.store_at(later(2)), later(2));
    assert_eq!(f.phase, expected);
    c.tasks.retain(|task| task.id != id);
    f.update(&c.store_at(later(12)), later(12));
    assert_eq!(f.phase, expected);
}

#[test]
fn large_service_has_no_per_slot_bars() {
    let mut c = cluster().manager("m1").service("web", 21);
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    assert_eq!((f.rollout().unwrap().tasks.bars.len(), f.total()), (0, 21));
}

/// The engine leaves gaps. After scaling from 5 to 4, the slots may be 1, 2, 3 and 5.
#[test]
fn bars_are_labeled_with_existing_slots() {
    let mut c = cluster().manager("m1").service("web", 5);
    c.last().version = 100;
    c.last().mode = skep::cluster::Mode::Replicated(4);
    let removed = c.tasks.iter_mut().find(|t| t.slot == 4).unwrap();
    removed.desired = TaskState::Remove;
    removed.state = TaskState::Shutdown;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    let labels = |f: &ActionTracker| {
        f.rollout().unwrap().tasks.bars.iter().map(|b| b.label.clone()).collect::<Vec<_>>()
    };
    assert_eq!(labels(&f), ["slot 1", "slot 2", "slot 3", "slot 5"]);
    assert!(f.rollout().unwrap().tasks.bars.iter().all(|b| b.state == TaskState::Running));
    c.last().mode = skep::cluster::Mode::Replicated(6);
    c.last().version = 101;
    let mut f = follow();
    f.mark_applied(101);
    f.update(&c.store_at(later(2)), later(2));
    assert_eq!(labels(&f)[4..], ["slot 5".to_owned(), String::new()]);
}

#[test]
fn start_first_update_with_a_host_port_conflict_is_stuck() {
    let mut c = cluster()
        .manager("m1")
        .service("web", 3)
        .update(UpdateState::Updating, "update in progress")
        .port(8080)
        .task(
            1,
            TaskState::Pending,
            "no suitable node (host-mode port already in use on 1 node)",
            1,
        );
    c.last().ports[0].mode = skep::cluster::PublishMode::Host;
    c.last().update_config.order = "start-first".into();
    c.last().version = 100;
    c.last().template = 2;
    Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = 2;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    assert_eq!(f.stuck(), None, "a brief wait is not reported");
    f.update(&c.store_at(later(5)), later(5));
    assert_eq!(f.phase, Phase::Converging);
    assert!(f.stuck().is_some_and(|reason| reason.contains("host port 8080")), "{:?}", f.stuck());
}

/// A task that was already pending took the capacity that was freed for the new task.
#[test]
fn update_is_stuck_when_replicas_exceed_capacity() {
    let mut c = cluster()
        .manager("m1")
        .node("n2")
        .service("web", 2)
        .update(UpdateState::Updating, "update in progress")
        .task(3, TaskState::Pending, "no suitable node (max replicas per node limit exceed)", 1);
    c.tasks.last_mut().unwrap().node = None;
    let service = c.last();
    service.mode = skep::cluster::Mode::Replicated(3);
    service.max_per_node = 1;
    service.version = 100;
    service.template = 2;
    Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = 2;
    let stuck = |c: &Cluster, at| {
        let mut f = follow();
        f.mark_applied(100);
        f.update(&c.store_at(later(at)), later(at));
        assert_eq!(f.phase, Phase::Converging);
        f.stuck().map(str::to_owned)
    };
    assert_eq!(stuck(&c, 1), None, "a brief wait is not reported");
    let reason = "scheduling is blocked: the limit is 1 per node, with 2 eligible nodes; \
               scale to 2 or add capacity";
    assert_eq!(stuck(&c, 5).as_deref(), Some(reason));
    assert_eq!(stuck(&c.clone().node("n3"), 5), None, "the scheduler is about to place it");
    // A task has just been replaced, so the next one is not due until the delay has passed.
    Arc::make_mut(&mut c.tasks[0].spec).template = 2;
    c.tasks[0].since = Some(NOW);
    c.last().update_config.delay = std::time::Duration::from_secs(60);
    assert_eq!((stuck(&c, 30), stuck(&c, 60).is_some()), (None, true));
}

/// With no update in progress, only more capacity lets the pending task start.
#[test]
fn scale_is_stuck_when_replicas_exceed_capacity() {
    let mut c = cluster().manager("m1").node("n2").service("web", 2).task(
        3,
        TaskState::Pending,
        "no suitable node",
        1,
    );
    c.tasks.last_mut().unwrap().node = None;
    c.tasks[0].since = Some(NOW);
    let service = c.last();
    service.mode = skep::cluster::Mode::Replicated(3);
    service.version = 100;
    service.update_config.delay = std::time::Duration::from_secs(60);
    let stuck = |c: &Cluster, at| {
        let mut f = follow();
        f.mark_applied(100);
        f.update(&c.store_at(later(at)), later(at));
        assert_eq!(f.phase, Phase::Converging);
        f.stuck().map(str::to_owned)
    };
    let mut limited = c.clone();
    limited.last().max_per_node = 1;
    assert_eq!(stuck(&limited, 1), None, "a brief wait is not reported");
    let reason = "scheduling is blocked: the limit is 1 per node, with 2 eligible nodes; \
               scale to 2 or add capacity";
    assert_eq!(stuck(&limited, 5).as_deref(), Some(reason));
    let mut with_host_port = c.port(8080).update(UpdateState::Completed, "update completed");
    with_host_port.last().ports[0].mode = skep::cluster::PublishMode::Host;
    let reason = "scheduling is blocked: host port 8080 allows one task per node, with 2 eligible \
        nodes; scale to 2 or add capacity";
    assert_eq!(stuck(&with_host_port, 5).as_deref(), Some(reason));
    // A paused node keeps its existing task.
    for c in [&mut limited, &mut with_host_port] {
        c.nodes[1].availability = skep::cluster::Availability::Pause;
    }
    let reason = "scheduling is blocked: host port 8080 allows one task per node, with 1 eligible \
        node; scale to 2 or add capacity";
    assert_eq!(stuck(&with_host_port, 5).as_deref(), Some(reason));
    let reason = "scheduling is blocked: the limit is 1 per node, with 1 eligible node; \
               scale to 2 or add capacity";
    assert_eq!(stuck(&limited, 5).as_deref(), Some(reason));
}

/// The request may arrive late, so the write counts as not applied only after a minute.
#[test]
fn write_with_unknown_outcome_is_watched_for_a_minute() {
    let raw = serde_json::json!({ "ID": "id-of-web", "Version": { "Index": 1 },
        "Spec": { "Name": "web", "TaskTemplate": {}, "Mode": { "Replicated": { "Replicas": 2 } } } });
    let mut f = follow();
    f.phase = Phase::unknown("the answer was lost");
    f.read_back(&ReadBack::Found(Box::new(Document::from_service(&raw).unwrap())), later(1));
    for second in [2, 30, 60] {
        f.update(&swarm().store(), later(second));
        assert!(
            matches!(f.phase, Phase::Unknown { readings, .. } if readings.unchanged_since.is_some()),
            "{:?}",
            f.phase
        );
    }
    f.update(&swarm().store(), later(61));
    assert!(matches!(&f.phase, Phase::Failed(reason) if reason.contains("not applied")));
}

#[test]
fn failures_from_earlier_tasks_or_other_specs_are_ignored() {
    let mut c = swarm();
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    for (age, template, is_reported) in [(10, 1, false), (-1, 7, false), (-1, 1, true)] {
        let mut c = c.clone().task(1, TaskState::Failed, "task: non-zero exit (3)", age);
        Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = template;
        f.update(&c.store_at(later(1)), later(1));
        assert_eq!(f.failing().is_some(), is_reported, "{age} {template}: {:?}", f.failing());
    }
}

/// All nodes are briefly unknown after an election, which leaves new tasks pending.
#[test]
fn pending_error_is_cleared_once_the_task_runs() {
    let mut c = swarm();
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    c.tasks[0].state = TaskState::Pending;
    c.tasks[0].err = "no suitable node (3 nodes not available for new tasks)".into();
    c.tasks[0].since = Some(later(1));
    f.update(&c.store_at(later(2)), later(2));
    assert!(f.failing().is_some_and(|(_, reason)| reason.contains("no suitable node")));
    (c.tasks[0].state, c.tasks[0].err) = (TaskState::Running, "".into());
    f.update(&c.store_at(later(3)), later(3));
    assert_eq!(f.failing(), None);
}

/// A rollback of an unschedulable update replaces the pending task, which Swarm lists for a minute.
#[test]
fn pending_error_is_cleared_once_the_task_is_replaced() {
    let mut c = swarm().task(3, TaskState::Pending, "no suitable node", -1);
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(2)), later(2));
    assert!(f.failing().is_some());
    c.tasks.last_mut().unwrap().desired = TaskState::Shutdown;
    f.update(&c.store_at(later(3)), later(3));
    assert_eq!(f.failing(), None);
}

/// The engine's monitoring of an earlier update says nothing about this write.
#[test]
fn previously_completed_update_does_not_skip_verification() {
    for (completed, phase) in [(later(1), "done"), (later(-100), "verifying")] {
        let mut c = swarm().update(UpdateState::Completed, "update completed");
        c.last().version = 100;
        c.last().update.as_mut().unwrap().completed = Some(completed);
        let mut f = follow();
        f.mark_applied(100);
        f.update(&c.store_at(later(2)), later(2));
        let actual = if f.phase == Phase::Done { "done" } else { "verifying" };
        assert_eq!(actual, phase, "{:?}", f.phase);
    }
}

/// Unrelated engine events trigger repeated reads, which must not restart the timeout.
#[test]
fn unknown_outcome_timeout_starts_at_the_first_read() {
    let raw = serde_json::json!({ "ID": "id-of-web", "Version": { "Index": 1 },
        "Spec": { "Name": "web", "TaskTemplate": {}, "Mode": { "Replicated": { "Replicas": 2 } } } });
    let found = ReadBack::Found(Box::new(Document::from_service(&raw).unwrap()));
    let mut f = follow();
    f.phase = Phase::unknown("the answer was lost");
    for second in [1, 30, 59] {
        f.read_back(&found, later(second));
    }
    f.update(&swarm().store(), later(61));
    assert!(matches!(&f.phase, Phase::Failed(reason) if reason.contains("not applied")));
}

/// The engine does not distinguish absent labels from empty labels, so the spec looks written.
#[test]
fn write_is_not_confirmed_until_the_version_changes() {
    let mut raw = serde_json::json!({ "ID": "id-of-web", "Version": { "Index": 1 },
        "Spec": { "Name": "web", "TaskTemplate": {}, "Mode": { "Replicated": { "Replicas": 2 } } } });
    let document = Document::from_service(&raw).unwrap();
    let mut spec = document.spec.clone();
    spec["Labels"] = serde_json::json!({});
    let change = Change::Spec(Box::new(spec));
    let found = ReadBack::Found(Box::new(document.clone()));
    let plan = Plan::new(ClusterNo(0), &[document], &change, &swarm().store());
    let mut f = ActionTracker::new(&plan.steps[0], NOW);
    f.phase = Phase::unknown("the answer was lost");
    f.read_back(&found, later(1));
    assert!(matches!(f.phase, Phase::Unknown { .. }), "{:?}", f.phase);
    raw["Version"]["Index"] = 2.into();
    f.read_back(&ReadBack::Found(Box::new(Document::from_service(&raw).unwrap())), later(2));
    assert_eq!(f.phase, Phase::Converging);
}

#[test]
fn recovered_task_is_monitored_for_the_full_period() {
    let mut c = swarm();
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    let healthy = c.clone();
    (c.tasks[0].state, c.tasks[0].desired) = (TaskState::Failed, TaskState::Shutdown);
    f.update(&c.store_at(later(2)), later(2));
    for second in [4, 8] {
        f.update(&healthy.store_at(later(second)), later(second));
        assert!(matches!(f.phase, Phase::Verifying(_)), "{second}: {:?}", f.phase);
    }
    f.update(&healthy.store_at(later(9)), later(9));
    assert_eq!(f.phase, Phase::Done);
}

#[test]
fn update_is_not_done_until_the_engine_completes_it() {
    let mut c = swarm().update(UpdateState::Updating, "update in progress");
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    for second in [1, 60] {
        f.update(&c.store_at(later(second)), later(second));
        assert_eq!((f.done(), &f.phase), (3, &Phase::Converging));
    }
}

#[test]
fn rollback_is_reported_in_progress_and_succeeds_if_requested() {
    let mut c = swarm().update(UpdateState::RollbackStarted, "rollback in progress");
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    assert!(!f.rollout().unwrap().is_rolling_back());
    f.update(&c.store_at(later(1)), later(1));
    assert!(
        f.rollout().unwrap().is_rolling_back() && f.phase == Phase::Converging,
        "{:?}",
        f.phase
    );

    let raw = serde_json::json!({ "ID": "id-of-web", "Version": { "Index": 1 },
        "Spec": { "Name": "web", "TaskTemplate": {}, "Mode": { "Replicated": { "Replicas": 3 } } },
        "PreviousSpec": { "Name": "web", "Labels": { "a": "b" }, "TaskTemplate": {},
            "Mode": { "Replicated": { "Replicas": 3 } } } });
    let document = Document::from_service(&raw).unwrap();
    let plan = Plan::new(ClusterNo(0), &[document], &Change::Rollback, &swarm().store());
    assert_eq!(plan.skipped, []);
    let mut c = swarm().update(UpdateState::RollbackCompleted, "rollback completed");
    c.last().version = 100;
    c.last().update.as_mut().unwrap().completed = Some(later(1));
    let mut f = ActionTracker::new(&plan.steps[0], NOW);
    f.mark_applied(100);
    f.update(&c.store_at(later(2)), later(2));
    assert_eq!((f.rollout().unwrap().is_rolling_back(), f.phase), (true, Phase::Done));
}

/// A replacement hides the failed task in its slot. A task on a down node does not count as
/// running, whatever its last reported state.
#[test]
fn slot_shows_the_state_of_its_desired_task() {
    let mut c = swarm().task(1, TaskState::Failed, "task: non-zero exit (3)", 50);
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(1)), later(1));
    assert_eq!(f.done(), 3);
    assert!(
        f.rollout().unwrap().tasks.bars.iter().all(|bar| bar.state == TaskState::Running),
        "{:?}",
        f.rollout().unwrap().tasks.bars
    );

    let lost = c.nodes[1].id.clone();
    c.nodes[1].state = NodeState::Down;
    let lost_tasks =
        c.tasks.iter().filter(|t| t.node.as_ref() == Some(&lost) && t.is_wanted()).count();
    f.update(&c.store_at(later(2)), later(2));
    let running = f
        .rollout()
        .unwrap()
        .tasks
        .bars
        .iter()
        .filter(|bar| bar.state == TaskState::Running)
        .count();
    assert_eq!(
        (lost_tasks > 0, running, f.done()),
        (true, 3 - lost_tasks, 3 - lost_tasks as u64),
        "{:?}",
        f.rollout().unwrap().tasks.bars
    );
}

/// An unschedulable task has not failed, but it explains the lack of progress.
#[test]
fn pending_task_error_is_reported() {
    let mut c = swarm().task(3, TaskState::Pending, "no suitable node (insufficient memory)", -1);
    c.last().version = 100;
    let mut f = follow();
    f.mark_applied(100);
    f.update(&c.store_at(later(2)), later(2));
    let is_reported = f.failing().is_some_and(|(_, reason)| reason.contains("insufficient memory"));
    assert!(is_reported, "{:?}", f.failing());
}

/// A change by someone else must not be reported as reverting a write that never arrived.
#[test]
fn read_back_distinguishes_a_conflict_from_an_applied_write() {
    let read = |version: u64, replicas: u64, labels: serde_json::Value| {
        let raw = serde_json::json!({ "ID": "id-of-web", "Version": { "Index": version },
            "Spec": { "Name": "web", "TaskTemplate": {}, "Labels": labels,
                "Mode": { "Replicated": { "Replicas": replicas } } } });
        ReadBack::Found(Box::new(Document::from_service(&raw).unwrap()))
    };
    for (found, result, expected_detail) in [
        (read(9, 2, serde_json::json!({ "a": "1" })), "conflict", "(label a=1 added)"),
        (read(9, 3, serde_json::json!(null)), "taken", "version 9"),
    ] {
        let mut f = follow();
        f.phase = Phase::unknown("the answer was lost");
        f.read_back(&found, later(1));
        let outcome = f.take_resolved_outcome().unwrap();
        assert!(
            outcome.result.stored_name() == result && outcome.detail.contains(expected_detail),
            "{}",
            outcome.detail
        );
        assert_eq!(outcome.written.is_some(), result == "taken", "stored with its author");
        assert!(f.take_resolved_outcome().is_none(), "recorded once");
    }
}

/// Managers of different versions format specs differently. The write may still be in flight on the
/// manager that became unreachable.
#[test]
fn spec_formatting_by_another_manager_is_not_a_change() {
    for (version, template) in [
        (1, serde_json::json!({ "OnlyInNewEngines": 1 })),
        (2, serde_json::json!({ "ContainerSpec": { "Privileges": { "NoNewPrivileges": false } } })),
    ] {
        let mut f = follow();
        f.phase = Phase::unknown("the answer was lost");
        let raw = serde_json::json!({ "ID": "id-of-web", "Version": { "Index": version },
            "Spec": { "Name": "web", "TaskTemplate": template, "Mode": { "Replicated": { "Replicas": 2 } } } });
        f.read_back(&ReadBack::Found(Box::new(Document::from_service(&raw).unwrap())), later(1));
        assert!(matches!(f.phase, Phase::Unknown { .. }), "{:?}", f.phase);
        // The demotion of the manager does not prove that the scale was applied either.
        f.confirm_demotion();
        assert!(matches!(f.phase, Phase::Unknown { .. }), "{:?}", f.phase);
    }
}

#[test]
fn scale_up_fails_when_no_node_accepts_the_new_tasks() {
    for (max_per_node, rejecting_node, fails) in [(0, 0, true), (0, 1, false), (2, 1, true)] {
        let mut c = swarm().update(UpdateState::Completed, "");
        c.last().version = 100;
        c.last().max_per_node = max_per_node;
        for attempt in 0..3 {
            c = c.task(3, TaskState::Rejected, "No such image: web:1", -1 - 6 * attempt);
        }
        for task in &mut c.tasks {
            task.node = Some(c.nodes[if task.slot == 3 { rejecting_node } else { 0 }].id.clone());
            if task.slot == 3 && task.state == TaskState::Running {
                task.state = TaskState::Preparing;
                task.created = Some(later(20));
            }
        }
        let mut f = follow();
        f.mark_applied(100);
        f.update(&c.store_at(later(21)), later(21));
        assert_eq!(matches!(f.phase, Phase::Failed(_)), fails, "{max_per_node} {rejecting_node}");
    }
}
