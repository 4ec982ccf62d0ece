//! Tests tracking a stack deploy as one action: first its writes in order, then its services until
//! they converge.

use serde_json::{Value, json};
use skep::{
    action::{
        execute::Outcome,
        follow::{PlanStatus, PlanTracker, Stop, StopCause},
        plan::{RecordedWrite, Recording, StackPlan, Target, WriteTarget},
        spec::StackObject,
    },
    cluster::{TaskState, Timestamp, UpdateState, grant::ClusterNo},
};

use crate::cluster_fixture::{Cluster, NOW, cluster};

fn spec(name: &str, image: &str) -> Value {
    json!({ "Name": name, "TaskTemplate": { "ContainerSpec": { "Image": image } },
        "Mode": { "Replicated": { "Replicas": 2 } } })
}

fn swarm() -> Cluster {
    cluster().manager("m1").node("n2").service("shop_api", 2).service("shop_web", 2)
}

/// Starts tracking a deploy that creates a config and updates two existing services.
fn track_deploy() -> PlanTracker {
    let write = |kind, target, body| RecordedWrite { kind, target, body, credentials: None };
    let config = json!({ "Name": "shop_cfg", "Data": "eA==" });
    let mut recording = Recording {
        stack: "shop".into(),
        writes: vec![write(StackObject::Config, WriteTarget::New("r0".into()), config)],
        ..Recording::default()
    };
    for name in ["shop_api", "shop_web"] {
        let id = format!("id-of-{name}");
        let document = json!({ "ID": id, "Version": { "Index": 7 }, "Spec": spec(name, "a:1") });
        recording.known_objects.insert(StackObject::Service, document);
        let target = WriteTarget::Existing { id, version: 7 };
        recording.writes.push(write(StackObject::Service, target, spec(name, "a:2")));
    }
    let plan = StackPlan::new(ClusterNo(0), &recording, &swarm().store());
    PlanTracker::new("deploy shop".into(), plan.steps(), NOW)
}

fn finish_next(deploy: &mut PlanTracker, outcome: Outcome) -> Option<Stop> {
    let target = deploy.next_step().unwrap().target.clone();
    deploy.record_outcome(&target, outcome)
}

fn apply_next(deploy: &mut PlanTracker, version: u64) {
    finish_next(deploy, Outcome::Applied { version, warnings: Vec::new() });
}

fn later(secs: i64) -> Timestamp {
    NOW.add_nanos(secs * 1_000_000_000)
}

/// Returns the cluster after both service updates have been applied.
fn deployed_cluster() -> Cluster {
    let mut cluster = swarm();
    for service in &mut cluster.services {
        service.version = 100;
        service.spec = spec(&service.name, "a:2").to_string().into();
    }
    cluster
}

#[test]
fn deploy_finishes_when_every_service_has_converged() {
    let mut deploy = track_deploy();
    let config = Target::New(StackObject::Config, "shop_cfg".into());
    let api = Target::Service("id-of-shop_api".into());
    assert!(deploy.expects(&config) && !deploy.expects(&api) && deploy.will_write(&api));
    apply_next(&mut deploy, 1);
    apply_next(&mut deploy, 100);
    assert_eq!((deploy.write_progress(), deploy.all_steps_finished()), ((2, 3), false));
    assert!(!deploy.will_write(&api), "shop_api was already written");
    apply_next(&mut deploy, 100);
    deploy.update(&swarm().store_at(later(1)), later(1));
    assert_eq!(
        (deploy.converged(), deploy.is_finished()),
        ((0, 2), false),
        "the store predates the writes"
    );
    deploy.update(&deployed_cluster().store_at(later(2)), later(2));
    assert!(!deploy.is_finished(), "the services are still being monitored");
    deploy.update(&deployed_cluster().store_at(later(20)), later(20));
    assert_eq!((deploy.converged(), deploy.is_finished()), ((2, 2), true));
    assert!(!deploy.has_failed() && deploy.undoable_objects().is_none());

    let mut outage = deployed_cluster();
    outage.tasks.pop();
    let outage = outage.task(2, TaskState::Failed, "task: non-zero exit (255)", -25);
    deploy.update(&outage.store_at(later(30)), later(30));
    assert_eq!(deploy.status(), PlanStatus::Converged, "the outcome is final");
    assert!(deploy.undoable_objects().is_none());
}

/// The first service converges and then crashes while the second is still starting.
#[test]
fn converged_service_is_monitored_until_all_services_converge() {
    let mut deploy = track_deploy();
    (0..3).for_each(|_| apply_next(&mut deploy, 100));
    let with_task_state = |service: usize, state: TaskState| {
        let mut cluster = deployed_cluster();
        let id = cluster.services[service].id.clone();
        cluster.tasks.iter_mut().find(|task| task.service == id).unwrap().state = state;
        cluster
    };
    let mut poll = |cluster: &Cluster, at| {
        deploy.update(&cluster.store_at(later(at)), later(at));
        (deploy.converged(), deploy.is_finished())
    };
    poll(&with_task_state(1, TaskState::Starting), 1);
    assert_eq!(poll(&with_task_state(1, TaskState::Starting), 20), ((1, 2), false));
    assert_eq!(poll(&with_task_state(0, TaskState::Failed), 30), ((0, 2), false));
    assert_eq!(poll(&with_task_state(0, TaskState::Failed), 50), ((1, 2), false));
}

/// A label added by someone else is no reason to roll back a good deploy, but a different image is.
#[test]
fn concurrent_change_fails_a_deploy_only_if_it_overwrites_a_deployed_field() {
    let outcome = |path: &str, value: Value| {
        let mut deploy = track_deploy();
        (0..3).for_each(|_| apply_next(&mut deploy, 100));
        deploy.update(&deployed_cluster().store_at(later(1)), later(1));
        let mut changed = deployed_cluster();
        let mut new_spec = spec("shop_web", "a:2");
        *new_spec.pointer_mut(path).unwrap() = value;
        changed.last().version = 101;
        changed.last().spec = new_spec.to_string().into();
        deploy.update(&changed.store_at(later(2)), later(2));
        deploy.update(&changed.store_at(later(20)), later(20));
        (deploy.converged(), deploy.has_failed())
    };
    let container = "/TaskTemplate/ContainerSpec";
    assert_eq!(
        outcome(container, json!({ "Image": "a:2", "Labels": { "race": "3" } })),
        ((2, 2), false)
    );
    assert_eq!(outcome(container, json!({ "Image": "a:3" })), ((1, 2), true));
}

#[test]
fn failed_write_reports_the_completed_and_remaining_steps() {
    let mut deploy = track_deploy();
    apply_next(&mut deploy, 1);
    finish_next(&mut deploy, Outcome::Rejected("no such image".into()));
    assert!(deploy.undoable_objects().is_none(), "the last write may still be sent");
    finish_next(&mut deploy, Outcome::Rejected("nothing was sent".into()));
    let PlanStatus::Stopped(stop) = deploy.status() else { panic!("{:?}", deploy.status()) };
    assert_eq!((stop.title.as_str(), stop.reason.as_str()), ("deploy shop_api", "no such image"));
    assert_eq!(deploy.applied_titles(), ["create config shop_cfg"]);
    assert_eq!(deploy.remaining_titles(), ["deploy shop_web"]);
    assert!(deploy.is_finished() && deploy.has_failed());
    assert_eq!(deploy.undoable_objects().map(|applied| applied.targets().len()), Some(1));
    // A write with an unknown outcome is included in the rollback.
    let mut deploy = track_deploy();
    apply_next(&mut deploy, 1);
    finish_next(&mut deploy, Outcome::Unknown("the link was lost".into()));
    finish_next(&mut deploy, Outcome::Rejected("nothing was sent".into()));
    assert_eq!(deploy.undoable_objects().map(|applied| applied.targets().len()), Some(2));
}

#[test]
fn failed_service_makes_the_deploy_offer_a_rollback() {
    let mut deploy = track_deploy();
    (0..3).for_each(|_| apply_next(&mut deploy, 100));
    let mut failing = deployed_cluster();
    failing = failing.task(1, TaskState::Failed, "task: non-zero exit (1)", -3);
    failing = failing.update(UpdateState::Paused, "update paused due to failure of task x");
    deploy.update(&failing.store_at(later(5)), later(5));
    assert!(deploy.has_failed(), "{:?}", deploy.services);
    assert_eq!(deploy.undoable_objects().map(|applied| applied.targets().len()), Some(3));
}

/// A crashing service may just be waiting for a dependency that is still starting.
#[test]
fn crash_loop_fails_a_deploy_only_after_other_services_have_started() {
    let mut deploy = track_deploy();
    (0..3).for_each(|_| apply_next(&mut deploy, 100));
    let cluster_at = |second: i64, api: TaskState| {
        let mut cluster = deployed_cluster().update(UpdateState::Completed, "update completed");
        cluster.tasks.retain(|task| task.service.as_str() == "id-of-shop_api");
        cluster.tasks.iter_mut().for_each(|task| task.state = api.clone());
        for n in 0..3 {
            cluster = cluster.task(1, TaskState::Failed, "task: non-zero exit (1)", 6 * n - second);
        }
        cluster
    };
    for (second, api, has_failed) in [
        (20, TaskState::Starting, false),
        (21, TaskState::Running, false),
        (28, TaskState::Running, false),
        (34, TaskState::Running, false),
        (46, TaskState::Running, true),
    ] {
        deploy.update(&cluster_at(second, api).store_at(later(second)), later(second));
        assert_eq!(deploy.has_failed(), has_failed, "{second}: {:?}", deploy.services);
    }
}

#[test]
fn deploy_times_out_if_a_service_never_appears() {
    let mut deploy = track_deploy();
    (0..3).for_each(|_| apply_next(&mut deploy, 100));
    let empty_store = cluster().manager("m1").store();
    deploy.update(&empty_store, later(1));
    deploy.on_disconnect();
    deploy.update(&empty_store, later(100));
    assert!(!deploy.is_finished(), "time spent disconnected should not count");
    deploy.update(&empty_store, later(160));
    assert!(deploy.is_finished() && deploy.has_failed());
}

#[test]
fn conflict_stops_the_plan_and_a_new_plan_inherits_its_writes() {
    let mut first = track_deploy();
    let other = Target::Service("id-of-other".into());
    assert_eq!(first.record_outcome(&other, Outcome::Rejected(String::new())), None);
    apply_next(&mut first, 1);
    apply_next(&mut first, 100);
    let event = finish_next(&mut first, Outcome::Outdated("removed".into()));
    assert!(matches!(event, Some(stop) if stop.cause == StopCause::Outdated));

    let mut second = PlanTracker::new("deploy shop".into(), Vec::new(), later(1));
    second.continue_from(&first);
    assert_eq!(second.written_objects().targets().len(), 2);
    assert_eq!((second.status(), second.converged()), (PlanStatus::Converging, (0, 1)));
    for at in [2, 20] {
        second.update(&deployed_cluster().store_at(later(at)), later(at));
    }
    assert_eq!(second.status(), PlanStatus::Converged);
}

#[test]
fn unschedulable_task_fails_the_plan_until_it_is_scheduled() {
    let mut deploy = track_deploy();
    (0..3).for_each(|_| apply_next(&mut deploy, 100));
    let mut blocked = deployed_cluster();
    let task = blocked.tasks.last_mut().unwrap();
    task.state = TaskState::Pending;
    task.node = None;
    task.err = "no suitable node".into();
    // The 30 seconds start once the other service has converged.
    for (cluster, second, status) in [
        (&blocked, 1, PlanStatus::Converging),
        (&blocked, 20, PlanStatus::Converging),
        (&blocked, 21, PlanStatus::Converging),
        (&blocked, 50, PlanStatus::Converging),
        (&blocked, 51, PlanStatus::Failed),
        (&deployed_cluster(), 52, PlanStatus::Converging),
        (&deployed_cluster(), 70, PlanStatus::Converged),
    ] {
        deploy.update(&cluster.store_at(later(second)), later(second));
        assert_eq!(deploy.status(), status, "after {second} s");
    }
}

#[test]
fn pending_task_does_not_fail_the_plan_while_an_old_task_is_stopping() {
    let mut deploy = track_deploy();
    (0..3).for_each(|_| apply_next(&mut deploy, 100));
    let mut stopped = deployed_cluster();
    let task = stopped.tasks.last_mut().unwrap();
    let mut old_task = task.clone();
    task.state = TaskState::Pending;
    task.node = None;
    task.err = "no suitable node".into();
    old_task.id = "old".into();
    old_task.desired = TaskState::Shutdown;
    old_task.created = Some(later(-600));
    let mut stopping = stopped.clone();
    stopping.tasks.push(old_task);
    for (cluster, second, status) in [
        (&stopping, 1, PlanStatus::Converging),
        (&stopping, 20, PlanStatus::Converging),
        (&stopping, 21, PlanStatus::Converging),
        (&stopping, 60, PlanStatus::Converging),
        (&stopped, 89, PlanStatus::Converging),
        (&stopped, 90, PlanStatus::Failed),
    ] {
        deploy.update(&cluster.store_at(later(second)), later(second));
        assert_eq!(deploy.status(), status, "after {second} s");
    }
}

#[test]
fn new_service_fails_early_only_if_its_program_never_starts() {
    let has_failed = |error: &str| {
        let body = spec("shop_api", "a:1");
        let target = WriteTarget::New("r0".into());
        let write = RecordedWrite { kind: StackObject::Service, target, body, credentials: None };
        let recording =
            Recording { stack: "shop".into(), writes: vec![write], ..Recording::default() };
        let plan = StackPlan::new(ClusterNo(0), &recording, &cluster().manager("m1").store());
        let mut deploy = PlanTracker::new("deploy shop".into(), plan.steps(), later(-20));
        apply_next(&mut deploy, 100);

        let mut swarm = cluster().manager("m1").service("shop_api", 2);
        swarm.tasks.clear();
        for age in [15, 10, 5] {
            swarm = swarm.task(1, TaskState::Failed, error, age);
        }
        swarm.last().version = 100;
        swarm.last().spec = spec("shop_api", "a:1").to_string().into();
        deploy.update(&swarm.store(), NOW);
        deploy.status() == PlanStatus::Failed
    };

    assert!(has_failed("starting container failed: exec: \"api\": executable file not found"));
    assert!(!has_failed("task: non-zero exit (1)"), "it may be waiting for its database");
}
