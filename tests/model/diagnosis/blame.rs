//! Tests which change, node or cause a problem is attributed to, and how problems are grouped.

use std::sync::Arc;

use skep::{
    cluster::{Availability, Mode, NodeState, Task, TaskState, UpdateState},
    triage::{Fix, Problem, Remedy, RuleId, Severity, Thresholds, problems},
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    diagnosis::triage::Simulation,
};

const NO_NODE: &str = "no suitable node (1 node not available for new tasks; scheduling \
    constraints not satisfied on 1 node)";

/// Returns the most urgent problem.
fn most_urgent_problem(c: &Cluster) -> Arc<Problem> {
    problems(&c.store(), NOW, &Thresholds::default())[0].clone()
}

/// Builds a cluster in which `db` runs on `n2`, the only node that meets its constraint.
fn cluster_with_pinned_db() -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("db", 1);
    c.nodes[1].labels.push(("db".into(), "yes".into()));
    c.last().constraints = vec!["node.labels.db==yes".into()];
    let node_id = c.nodes[1].id.clone();
    c.tasks[0].node = Some(node_id);
    c = c.remade();
    let spec = Arc::make_mut(&mut c.tasks[0].spec);
    spec.constraints = vec!["node.labels.db==yes".into()];
    c
}

/// Stops the first task `age` seconds ago and adds a replacement that no node can run.
fn with_unschedulable_task(mut c: Cluster, age: i64) -> Cluster {
    let old = &mut c.tasks[0];
    old.state = TaskState::Shutdown;
    old.desired = TaskState::Shutdown;
    old.since = Some(ago(age));
    old.message = "shutdown".into();
    let spec = old.spec.clone();
    c = c.task(1, TaskState::Pending, NO_NODE, age);
    let new = c.tasks.last_mut().unwrap();
    new.node = None;
    new.spec = spec;
    c
}

#[test]
fn node_change_is_blamed_for_the_service_it_evicted() {
    type Change = fn(&mut Cluster);
    let changes: [(Change, &str); 3] = [
        (|c| c.nodes[1].availability = Availability::Drain, "n2 availability active → drain"),
        (|c| drop(c.nodes[1].labels.pop()), "n2 label db removed"),
        (|c| c.nodes[1].role = skep::cluster::Role::Manager, "n2 role worker → manager"),
    ];
    for (change, expected) in changes {
        let mut w = Simulation::new(cluster_with_pinned_db());
        w.advance(60);
        change(&mut w.cluster);
        w.advance(1);
        w.cluster = with_unschedulable_task(w.cluster.clone(), -62);
        let reported = w.advance(60);
        let problem = reported.iter().find(|p| p.object == "db").expect("db should be down");
        assert_eq!(
            problem.preceding_change.as_ref().map(|before| &*before.text),
            Some(expected),
            "{problem:?}"
        );
    }
    // The drain is still blamed if the node is reactivated too late to save the task.
    let mut w = Simulation::new(cluster_with_pinned_db());
    for (availability, secs) in [(Availability::Drain, 60), (Availability::Active, 5)] {
        w.cluster.nodes[1].availability = availability;
        w.advance(secs);
    }
    w.cluster = with_unschedulable_task(w.cluster.clone(), -61);
    let before = w.advance(60).iter().find(|p| p.object == "db").unwrap().preceding_change.clone();
    assert!(before.is_some_and(|before| before.text.ends_with("active → drain")));
    // A drain is not blamed for a service that was running on another node.
    let mut w = Simulation::new(cluster_with_pinned_db());
    w.cluster.nodes[0].availability = Availability::Drain;
    w.advance(1);
    w.cluster = with_unschedulable_task(w.cluster.clone(), -2);
    assert_eq!(w.advance(60).iter().find(|p| p.object == "db").unwrap().preceding_change, None);
}

#[test]
fn change_made_after_a_problem_started_is_not_blamed() {
    let failed = |c: Cluster, age| c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    let mut c = cluster().manager("m1").service("web", 3);
    c.tasks.remove(0);
    let mut w = Simulation::new(failed(c, 10));
    let problem = w.advance(1)[0].clone();
    assert_eq!((problem.since.exact(), &problem.preceding_change), (Some(ago(10)), &None));
    // Someone updates the image to fix the service, and the new task fails too.
    w.cluster = failed(w.cluster.clone().update(UpdateState::Completed, "update completed"), -32);
    let service = w.cluster.last();
    let spec_with_image = |image: &str| {
        format!(r#"{{"TaskTemplate":{{"ContainerSpec":{{"Image":"{image}"}}}}}}"#).as_str().into()
    };
    service.spec = spec_with_image("web:2");
    service.previous = Some(spec_with_image("web:1"));
    service.template = 77;
    service.updated = Some(ago(-30));
    service.update.as_mut().unwrap().started = Some(ago(-30));
    Arc::make_mut(&mut w.cluster.tasks.last_mut().unwrap().spec).template = 77;
    let problem = w.advance(40)[0].clone();
    assert_eq!((problem.object.as_str(), &problem.preceding_change), ("web", &None), "{problem:?}");
}

/// The manager retains only the last few tasks of a slot, so older failures may be missing.
#[test]
fn list_of_failing_nodes_is_marked_incomplete_when_task_history_is_full() {
    let message_for = |failures: i64| {
        let mut c = cluster().manager("m1").node("n2").node("n3").service("web", 1);
        c.tasks.clear();
        for age in 1..=failures {
            c = c.task(1, TaskState::Rejected, "No such image: web:1", age * 6);
        }
        most_urgent_problem(&c).message.clone()
    };
    assert!(message_for(2).contains("not found on n"), "{}", message_for(2));
    assert!(!message_for(2).contains("possibly others"), "{}", message_for(2));
    assert!(message_for(4).contains("and possibly others"), "{}", message_for(4));
}

#[test]
fn recurrences_are_counted_per_cause() {
    let failed = |state: TaskState, err: &str, age| {
        let mut c = cluster().manager("m1").service("web", 1);
        c.tasks.clear();
        c.task(1, state, err, age)
    };
    let exit = (TaskState::Failed, "task: non-zero exit (3)");
    let other_exit = (TaskState::Failed, "task: non-zero exit (1)");
    let image = (TaskState::Rejected, "No such image: web:1");
    let mut w = Simulation::new(cluster().manager("m1").service("web", 1));
    let mut times = Vec::new();
    for (now, (state, err)) in [(0, exit.clone()), (200, image), (400, exit), (600, other_exit)] {
        w.cluster = failed(state, err, -now - 99);
        times.push(w.advance(100)[0].occurrences);
        w.cluster = cluster().manager("m1").service("web", 1);
        assert!(w.advance(100)[0].resolved_at.is_some());
    }
    assert_eq!(times, [1, 1, 2, 1]);
}

#[test]
fn lost_node_with_pinned_service_suggests_restoring_it_or_labeling_another() {
    let mut c = cluster_with_pinned_db();
    c.nodes[1].state = NodeState::Down;
    c.tasks[0].desired = TaskState::Shutdown;
    let spec = c.tasks[0].spec.clone();
    c = c.task(1, TaskState::Pending, NO_NODE, 60);
    let new: &mut Task = c.tasks.last_mut().unwrap();
    new.node = None;
    new.spec = spec;
    let problem = most_urgent_problem(&c);
    assert_eq!(problem.rule, RuleId::NodeDown);
    let hint = "bring the node back, or add the label to another node (db can't run anywhere else)";
    assert_eq!(problem.remedies[0], (Remedy::Node, hint.into()), "{problem:?}");
}

/// Returns a service spec with the given replica count.
fn spec_with_replicas(replicas: u64) -> Arc<str> {
    format!(r#"{{"Mode":{{"Replicated":{{"Replicas":{replicas}}}}}}}"#).as_str().into()
}

/// Builds a healthy cluster with `shop_db` and the given services on one network.
pub fn shop_with(dependents: &[&str]) -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("shop_db", 1);
    c.last().spec = spec_with_replicas(1);
    for name in dependents {
        c = c.service(name, 1).update(UpdateState::Completed, "update completed");
        let service = c.last();
        service.spec = spec_with_replicas(1);
        service.previous = Some(spec_with_replicas(2));
        Arc::make_mut(&mut service.wiring).references =
            skep::cluster::wiring::find_config_references("database shop_db:5432;");
    }
    c
}

/// Scales the first service to `replicas` and removes all of its tasks.
pub fn scale_db(c: &mut Cluster, replicas: u64, age: i64) {
    let db = &mut c.services[0];
    db.previous = Some(db.spec.clone());
    db.mode = Mode::Replicated(replicas);
    db.spec = spec_with_replicas(replicas);
    db.updated = Some(ago(age));
    db.version += 100;
    let id = db.id.clone();
    c.tasks.retain(|task| task.service != id);
}

/// Fails every task except the database's with exit code 1, one per second, starting
/// `age` seconds ago.
pub fn fail_dependents(c: &mut Cluster, age: i64) {
    let db = "id-of-shop_db".into();
    for (index, task) in (0..).zip(c.tasks.iter_mut().filter(|task| task.service != db)) {
        task.state = TaskState::Failed;
        task.desired = TaskState::Shutdown;
        task.since = Some(ago(age - index));
        task.err = "task: non-zero exit (1)".into();
        task.exit_code = Some(1);
        task.updated = task.since;
        task.version += 100;
    }
}

#[test]
fn failures_after_a_dependency_is_scaled_to_zero_become_one_problem() {
    let mut w = Simulation::new(shop_with(&["shop_api", "hr", "crm"]));
    scale_db(&mut w.cluster, 0, -10);
    assert!(w.advance(12).iter().all(|p| !p.needs_attention()), "zero replicas is not a problem");
    fail_dependents(&mut w.cluster, -15);
    let reported: Vec<_> = w.advance(8).iter().filter(|p| p.needs_attention()).cloned().collect();
    let [problem] = reported.as_slice() else { panic!("{reported:#?}") };
    assert_eq!(problem.message, "shop_db was scaled 1 → 0; crm, hr, shop_api are down");
    assert_eq!((problem.object.as_str(), problem.since.exact()), ("shop_db", Some(ago(-15))));
    assert_eq!(problem.fixes, [Fix::Scale("id-of-shop_db".into(), 1)]);
    for folded in &problem.related {
        let before = folded.preceding_change.as_ref().map(|before| &*before.text);
        assert_eq!(before, Some("shop_db replicas 1 → 0"), "should blame the database's change");
        assert!(folded.remedies.iter().all(|(remedy, _)| *remedy != Remedy::Rollback));
    }
    // A one-off check without any history reaches the same conclusion.
    let now = w.cluster.store_at(w.now);
    assert_eq!(problems(&now, w.now, &Thresholds::default())[0].message, problem.message);
    // The database is scaled up again, but its dependents keep failing.
    scale_db(&mut w.cluster, 1, -21);
    let db = w.cluster.services[0].id.clone();
    let mut running_task = w.cluster.tasks[0].clone();
    running_task.id = "new".into();
    running_task.service = db;
    running_task.version = 900;
    running_task.state = TaskState::Running;
    running_task.desired = TaskState::Running;
    running_task.err = "".into();
    running_task.exit_code = None;
    running_task.since = Some(ago(-21));
    running_task.created = running_task.since;
    running_task.updated = running_task.since;
    w.cluster.tasks.push(running_task);
    let reported = w.advance(3).iter().find(|p| p.needs_attention()).cloned();
    assert!(
        reported.is_some_and(|p| p.summary() == "shop_db is running again"
            && p.remedies.is_empty()
            && p.fixes.is_empty()),
        "the dependent services should get time to recover"
    );
    let reported = w.advance(30);
    let mut names: Vec<&str> =
        reported.iter().filter(|p| p.needs_attention()).map(|p| p.object.as_str()).collect();
    names.sort_unstable();
    assert_eq!(names, ["crm", "hr", "shop_api"]);
}

#[test]
fn stopped_service_with_its_own_symptom_is_one_problem() {
    let mut c = shop_with(&["shop_api", "hr"]);
    scale_db(&mut c, 0, 10);
    c.services[0].update = c.services[1].update.clone();
    let update = c.services[0].update.as_mut().unwrap();
    update.state = UpdateState::RollbackCompleted;
    update.message = "due to failure".into();
    update.started = Some(ago(10));
    update.completed = Some(ago(10));
    fail_dependents(&mut c, 5);
    let problem = most_urgent_problem(&c);
    assert_eq!((problem.object.as_str(), problem.affected_count()), ("shop_db", 2));
    assert!(problem.related.iter().any(|p| p.rule == RuleId::UpdateRolledBack), "{problem:#?}");
}

#[test]
fn single_failing_service_names_the_dependency_that_was_stopped() {
    let report = |change: fn(&mut Cluster), failed: i64| {
        let mut w = Simulation::new(shop_with(&["hr"]));
        change(&mut w.cluster);
        w.advance(12);
        fail_dependents(&mut w.cluster, failed);
        let report =
            w.advance(300).iter().find(|p| p.object == "hr").expect("hr should be down").clone();
        // Scaling the database back up is the first suggested remedy.
        let is_stopped = report.message.ends_with("scaled 1 → 0");
        let scale_up = Fix::Scale("id-of-shop_db".into(), 1);
        assert_eq!(report.fixes.first() == Some(&scale_up), is_stopped, "{report:?}");
        assert_eq!(!report.fixes.is_empty(), is_stopped);
        let is_removed = report.message.ends_with("removed");
        assert_eq!(
            report.explanation.ends_with("may depend on shop_db. Try redeploying that service."),
            is_removed
        );
        report.message.clone()
    };
    let scaled = |c: &mut Cluster| scale_db(c, 0, -10);
    let removed = |c: &mut Cluster| {
        scale_db(c, 0, -10);
        c.services.remove(0);
    };
    assert!(
        report(scaled, -15).ends_with(", after shop_db was scaled 1 → 0"),
        "{}",
        report(scaled, -15)
    );
    assert!(
        report(removed, -15).ends_with(", after shop_db was removed"),
        "{}",
        report(removed, -15)
    );
    // The database is not blamed for a failure that started much later, or earlier.
    assert!(!report(scaled, -280).contains("shop_db"), "{}", report(scaled, -280));
    assert!(!report(scaled, 20).contains("shop_db"), "{}", report(scaled, 20));
    // The database is not blamed if the service shares neither a network nor a stack with it.
    let unrelated = |c: &mut Cluster| {
        scale_db(c, 0, -10);
        c.services[1].networks.clear();
    };
    assert!(!report(unrelated, -15).contains("shop_db"), "{}", report(unrelated, -15));
}

/// An update is not to blame if the service ran for minutes afterward.
#[test]
fn rollback_is_offered_only_if_the_service_failed_soon_after_its_update() {
    let offers_rollback = |age: i64| {
        let mut c = shop_with(&["hr"]);
        fail_dependents(&mut c, age);
        let problem = most_urgent_problem(&c);
        problem.remedies.iter().any(|(remedy, _)| *remedy == Remedy::Rollback)
    };
    // The service was updated 130 seconds ago.
    assert!(offers_rollback(120));
    let mut c = shop_with(&["hr"]);
    c.last().update.as_mut().unwrap().started = Some(ago(900));
    fail_dependents(&mut c, 60);
    assert!(most_urgent_problem(&c).remedies.iter().all(|(remedy, _)| *remedy != Remedy::Rollback));
}

#[test]
fn node_label_change_is_not_blamed_for_unrelated_problems() {
    // A service without constraints fails its health check.
    let mut w = Simulation::new(cluster().manager("m1").node("n2").service("auth", 1));
    let node_id = w.cluster.tasks[0].node.clone();
    let node_index = w.cluster.nodes.iter().position(|n| Some(&n.id) == node_id.as_ref()).unwrap();
    w.advance(60);
    w.cluster.nodes[node_index].labels.clear();
    w.advance(5);
    let task = &mut w.cluster.tasks[0];
    task.state = TaskState::Failed;
    task.desired = TaskState::Shutdown;
    task.since = Some(ago(-70));
    task.err = "task: non-zero exit (137): dockerexec: unhealthy container".into();
    task.version += 100;
    let problem =
        w.advance(60).iter().find(|p| p.object == "auth").expect("auth should be down").clone();
    assert_eq!(
        (problem.cause, &problem.preceding_change),
        (Some(RuleId::Unhealthy), &None),
        "{problem:?}"
    );
    // The node goes down after its labels were changed.
    let mut w = Simulation::new(cluster().manager("m1").node("n2"));
    w.cluster.nodes[1].labels.clear();
    w.advance(5);
    w.set_node_state("n2", NodeState::Down);
    let problem = w.advance(5)[0].clone();
    assert_eq!((problem.rule, &problem.preceding_change), (RuleId::NodeDown, &None));
}

/// The manager marks a running task as rejected when its node stops meeting the constraints
/// (measured on Docker 29.7).
#[test]
fn task_evicted_by_a_constraint_counts_as_having_run() {
    let mut w = Simulation::new(cluster_with_pinned_db());
    w.cluster.services[0].created = Some(ago(60));
    w.cluster.tasks[0].created = Some(ago(58));
    w.advance(10);
    w.cluster.nodes[1].labels.pop();
    w.advance(1);
    w.cluster = with_unschedulable_task(w.cluster.clone(), -11);
    let old = &mut w.cluster.tasks[0];
    old.state = TaskState::Rejected;
    old.message = "task rejected by constraint enforcer".into();
    old.err = "assigned node no longer meets constraints".into();
    let problem =
        w.advance(60).iter().find(|p| p.object == "db").expect("db should be down").clone();
    assert!(!problem.explanation.contains("never run"), "{problem:?}");
    let before = problem.preceding_change.as_ref().map(|before| &*before.text);
    assert_eq!(before, Some("n2 label db removed"));
    assert!(problem.since.exact() >= Some(ago(-9)), "{:?}", problem.since);
}

#[test]
fn detailed_pull_error_takes_precedence_over_no_such_image() {
    let old = "No such image: reg.example:5000/app:3";
    let new = "failed to resolve reference \"reg.example:5000/app:3\": failed to do request: Head \
        \"https://reg.example:5000/v2/app/manifests/3\": dial tcp: lookup reg.example on \
        10.0.0.53:53: dial udp 10.0.0.53:53: connect: network is unreachable";
    let mut c = cluster().manager("m1").node("n2").service("app", 2);
    c.tasks.clear();
    let mut c = c.task(1, TaskState::Preparing, new, 60).task(2, TaskState::Rejected, old, 5);
    assert_eq!(
        most_urgent_problem(&c).cause,
        Some(RuleId::RegistryUnreachable),
        "{}",
        most_urgent_problem(&c).message
    );
    c.tasks.remove(0);
    let problem = most_urgent_problem(&c);
    assert_eq!(problem.cause, Some(RuleId::ImageMissing));
    assert!(
        problem.explanation.contains("the registry may be unreachable"),
        "{}",
        problem.explanation
    );
    assert_eq!(problem.remedies[0].0, Remedy::Manual, "a pull on the node shows the reason");
}

#[test]
fn dependency_restored_minutes_ago_is_not_blamed_for_a_new_failure() {
    let message_for = |restored_after: i64| {
        let mut w = Simulation::new(shop_with(&["hr"]));
        scale_db(&mut w.cluster, 0, -10);
        w.advance(12);
        scale_db(&mut w.cluster, 1, -restored_after);
        w.advance(restored_after);
        fail_dependents(&mut w.cluster, -170);
        let problem = w.advance(170).iter().find(|p| p.object == "hr").unwrap().clone();
        assert!(!problem.message.contains("shop_db"), "the stop has ended");
        problem.preceding_change.as_ref().map_or(String::new(), |change| change.text.clone())
    };
    assert!(!message_for(20).contains("shop_db"), "{}", message_for(20));
    assert!(message_for(150).contains("shop_db"), "{}", message_for(150));
}

#[test]
fn scale_remedy_disappears_once_the_dependency_is_scaled_up() {
    let mut w = Simulation::new(shop_with(&["hr"]));
    scale_db(&mut w.cluster, 0, -10);
    w.advance(12);
    fail_dependents(&mut w.cluster, -15);
    let hr =
        |reported: &[Arc<Problem>]| reported.iter().find(|p| p.object == "hr").unwrap().clone();
    assert!(!hr(w.advance(8)).fixes.is_empty());
    scale_db(&mut w.cluster, 1, -21);
    let reported = hr(w.advance(2));
    assert_eq!(reported.fixes, []);
    assert!(reported.remedies.iter().all(|(remedy, _)| *remedy != Remedy::Scale), "{reported:?}");
}

#[test]
fn service_with_no_eligible_node_is_reported_within_seconds() {
    let is_reported_after = |no_eligible_node: bool, secs| {
        let mut c = cluster_with_pinned_db();
        if !no_eligible_node {
            // The other node meets the constraint, so it could run the task once it has the memory.
            c.nodes[0].labels.push(("db".into(), "yes".into()));
        }
        let mut w = Simulation::new(c);
        w.advance(60);
        w.cluster.nodes[1].availability = Availability::Drain;
        w.cluster = with_unschedulable_task(w.cluster.clone(), -62);
        w.advance(1);
        w.advance(secs).iter().any(|p| p.object == "db" && p.needs_attention())
    };
    assert!(!is_reported_after(true, 1), "the label may be about to be added to another node");
    assert!(is_reported_after(true, 3));
    assert!(!is_reported_after(false, 3), "capacity may free up soon");
    assert!(is_reported_after(false, 17));
}

/// Two services fail on a node whose disk is full. Then space is freed and one of them starts.
#[test]
fn disk_full_problem_resolves_once_a_task_starts_on_the_node() {
    let disk_full_error = "write /data/containers/d0/.tmp-config.json: no space left on device";
    let mut c = cluster().manager("m1").node("n2").service("shop_db", 1).service("cleanup", 1);
    let node = c.nodes[1].id.clone();
    let db = c.services[0].clone();
    let cleanup = c.services[1].clone();
    let mut w = Simulation::new(c.clone());
    c.tasks.clear();
    for service in [&db, &cleanup] {
        c.services = vec![service.clone()];
        for age in [-10, -16, -22, -28] {
            c = c.task(1, TaskState::Rejected, disk_full_error, age);
        }
    }
    c = c.task(1, TaskState::Ready, "", -28);
    let waiting_task = c.tasks.last_mut().unwrap();
    waiting_task.desired = TaskState::Ready;
    c.services = vec![db, cleanup];
    for task in &mut c.tasks {
        task.node = Some(node.clone());
        Arc::make_mut(&mut task.spec).restart.delay = std::time::Duration::from_secs(60);
    }
    w.cluster = c;
    let active = |all: &[Arc<Problem>]| -> Vec<RuleId> {
        all.iter().filter(|p| p.needs_attention()).map(|p| p.rule).collect()
    };
    assert_eq!(active(w.advance(29)), [RuleId::DiskFull]);
    let mut running_task = w.cluster.tasks[0].clone();
    running_task.id = "new".into();
    running_task.state = TaskState::Running;
    running_task.desired = TaskState::Running;
    running_task.err = "".into();
    running_task.since = Some(ago(-34));
    running_task.created = Some(ago(-33));
    running_task.updated = running_task.since;
    running_task.container = Some("c0ffee".into());
    w.cluster.tasks.push(running_task);
    assert_eq!(active(w.advance(6)), [RuleId::DiskFull], "the new task may still fail");
    for secs in [4, 1, 20] {
        assert_eq!(active(w.advance(secs)), []);
    }
    // The problem does not return when the new task is stopped, for example by a drain.
    let stopped = w.cluster.tasks.last_mut().unwrap();
    stopped.state = TaskState::Shutdown;
    stopped.desired = TaskState::Shutdown;
    stopped.since = Some(w.now);
    stopped.updated = Some(w.now);
    stopped.version = 900;
    assert!(!active(w.advance(1)).contains(&RuleId::DiskFull));
}

/// The engine prepares the next task in advance. If that task is rejected, it is replaced only
/// after the restart delay.
#[test]
fn task_rejected_in_advance_waits_for_its_restart_delay() {
    let disk_full_error = "write /data/containers/d0/.tmp-config.json: no space left on device";
    // `age` is the time since the last failure. With `has_space`, another service has started on
    // the node since then, which shows that the disk is no longer full.
    let messages = |age: i64, has_next_task: bool, has_space: bool| {
        let mut c = cluster().manager("m1").service("cleanup", 1);
        c.tasks.clear();
        for earlier in [60, 40, 20, 0] {
            c = c.task(1, TaskState::Rejected, disk_full_error, age + earlier);
        }
        if has_next_task {
            c = c.task(1, TaskState::Ready, "", age - 20);
        }
        let newest = c.tasks.last_mut().unwrap();
        newest.desired = TaskState::Ready;
        for task in &mut c.tasks {
            Arc::make_mut(&mut task.spec).restart.delay = std::time::Duration::from_secs(20);
        }
        if has_space {
            c = c.service("other", 0).task(1, TaskState::Complete, "", age - 13);
        }
        let all = problems(&c.store(), NOW, &Thresholds::default());
        let active = all.iter().filter(|p| p.needs_attention());
        active.map(|p| p.message.clone()).collect::<Vec<_>>()
    };
    let down = "manager m1 has no disk space left; cleanup is down";
    assert_eq!(messages(18, false, false), [down]);
    assert_eq!(messages(21, true, false), [down]);
    assert_eq!(messages(18, false, true), [""; 0]);
    assert_eq!(messages(21, true, true), [""; 0]);
}

/// Updates the first service to the image `db:<tag>`, `age` seconds ago.
fn update_db(c: &mut Cluster, tag: &str, age: i64) {
    let db = &mut c.services[0];
    let image = format!(r#"{{"TaskTemplate":{{"ContainerSpec":{{"Image":"db:{tag}"}}}}}}"#);
    db.previous = Some(std::mem::replace(&mut db.spec, image.as_str().into()));
    db.previous_template = Some(db.template);
    db.template += 1;
    db.updated = Some(ago(age));
    db.version += 100;
}

/// Replaces the tasks of the last service with one task per `(created, failed)` pair, in seconds
/// after `NOW`. A task without a failure time is still running.
fn set_task_history(c: &mut Cluster, lifetimes: &[(i64, Option<i64>)]) {
    let service = c.last().id.clone();
    c.tasks.retain(|task| task.service != service);
    for (created, end) in lifetimes {
        let (state, err) = match end {
            Some(_) => (TaskState::Failed, "task: non-zero exit (1)"),
            None => (TaskState::Running, ""),
        };
        *c = c.clone().task(1, state, err, -end.unwrap_or(created + 1));
        let task = c.tasks.last_mut().unwrap();
        task.created = Some(ago(-created));
        Arc::make_mut(&mut task.spec).restart.delay = std::time::Duration::ZERO;
    }
}

/// A bad database update breaks the API and is reverted. Half a minute after recovering, the API
/// fails again for an unrelated reason.
#[test]
fn failure_after_recovery_gets_a_new_start_time_and_blames_no_old_change() {
    let mut w =
        Simulation::new(cluster().manager("m1").service("shop_db", 1).service("shop_api", 1));
    let api = |reported: &[Arc<Problem>]| {
        reported.iter().find(|p| p.object == "shop_api" && p.severity > Severity::Advice).cloned()
    };
    update_db(&mut w.cluster, "1", -1);
    w.advance(600);
    update_db(&mut w.cluster, "2", -601);
    let first_runs = [(-900, Some(603)), (603, Some(606)), (606, Some(609))];
    set_task_history(&mut w.cluster, &first_runs);
    let reported = api(w.advance(14)).expect("shop_api should be down");
    assert_eq!(reported.since.exact(), Some(ago(-603)), "{reported:?}");
    assert!(
        reported.preceding_change.as_ref().is_some_and(|b| b.text.starts_with("shop_db")),
        "{reported:?}"
    );
    update_db(&mut w.cluster, "1", -614);
    set_task_history(&mut w.cluster, &[&first_runs[1..], &[(615, None)]].concat());
    w.advance(2);
    assert!(
        api(w.advance(24)).expect("the resolved problem should be listed").resolved_at.is_some()
    );
    let later_runs = [(615, Some(645)), (645, Some(648)), (648, Some(651)), (651, Some(654))];
    set_task_history(&mut w.cluster, &[&first_runs[1..], &later_runs[..1]].concat());
    let assert_is_new = |reported: Option<Arc<Problem>>| {
        let reported = reported.expect("shop_api should be down again");
        let actual = (
            reported.resolved_at,
            reported.since.exact(),
            &reported.preceding_change,
            reported.occurrences,
        );
        assert_eq!(actual, (None, Some(ago(-645)), &None, 1), "{reported:?}");
    };
    assert_is_new(api(w.advance(6)));
    set_task_history(&mut w.cluster, &later_runs);
    assert_is_new(api(w.advance(9)));
    // The manager has pruned the tasks that show when the problem started.
    set_task_history(
        &mut w.cluster,
        &[(654, Some(657)), (657, Some(660)), (660, Some(663)), (663, Some(666))],
    );
    assert_is_new(api(w.advance(12)));
}

#[test]
fn rollback_is_not_offered_when_another_services_change_is_blamed() {
    let offers_rollback = |is_db_updated: bool| {
        let mut w = Simulation::new(shop_with(&["hr"]));
        if is_db_updated {
            update_db(&mut w.cluster, "2", -10);
        }
        w.advance(12);
        fail_dependents(&mut w.cluster, -15);
        let problem =
            w.advance(8).iter().find(|p| p.object == "hr").expect("hr should be down").clone();
        let before = problem.preceding_change.as_ref().expect("a change should be blamed");
        assert_eq!(before.text.starts_with("shop_db"), is_db_updated, "{before:?}");
        problem.remedies.iter().any(|(remedy, _)| *remedy == Remedy::Rollback)
    };
    assert!(offers_rollback(false));
    assert!(!offers_rollback(true));
}

#[test]
fn down_service_with_a_specific_cause_is_listed_first() {
    let mut c = with_unschedulable_task(cluster_with_pinned_db(), 120).service("api", 1);
    c.nodes[1].availability = Availability::Drain;
    c.tasks.pop();
    for age in [40, 25, 10] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
    }
    let all = problems(&c.store(), NOW, &Thresholds::default());
    let down = all.iter().filter(|p| p.rule == RuleId::ServiceDown);
    assert_eq!(down.map(|p| &*p.object).collect::<Vec<_>>(), ["db", "api"]);
}
