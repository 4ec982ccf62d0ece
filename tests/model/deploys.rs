//! Tests tracking a stack deploy as one action: first its writes in order, then its services until
//! they converge.

use serde_json::{Value, json};
use skep::{
    action::{
        follow::StackFollow,
        plan::{RecordedWrite, Recording, StackObject, StackPlan, Target, WriteTarget},
    },
    cluster::{TaskState, Timestamp, UpdateState},
    grant::ClusterNo,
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
fn follow() -> StackFollow {
    let write = |kind, target, body| RecordedWrite { kind, target, body, credentials: None };
    let config = json!({ "Name": "shop_cfg", "Data": "eA==" });
    let mut recording = Recording {
        stack: "shop".into(),
        writes: vec![write(StackObject::Config, WriteTarget::New("r0".into()), config)],
        ..Recording::default()
    };
    for name in ["shop_api", "shop_web"] {
        let id = format!("id-of-{name}");
        let read = json!({ "ID": id, "Version": { "Index": 7 }, "Spec": spec(name, "a:1") });
        recording.read.note(StackObject::Service, read);
        let target = WriteTarget::Existing { id, version: 7 };
        recording.writes.push(write(StackObject::Service, target, spec(name, "a:2")));
    }
    let plan = StackPlan::new(ClusterNo(0), &recording, &swarm().store());
    StackFollow::new("shop", "deploy shop".into(), plan.steps(), NOW)
}

fn later(secs: i64) -> Timestamp {
    NOW.shifted(secs * 1_000_000_000)
}

/// Returns the cluster after both service updates have been applied.
fn written() -> Cluster {
    let mut cluster = swarm();
    for service in &mut cluster.services {
        service.version = 100;
        service.spec = spec(&service.name, "a:2").to_string().into();
    }
    cluster
}

#[test]
fn deploy_finishes_when_every_service_has_converged() {
    let mut deploy = follow();
    let config = Target::New(StackObject::Config, "shop_cfg".into());
    let api = Target::Service("id-of-shop_api".into());
    assert!(deploy.expects(&config) && !deploy.expects(&api) && deploy.will_write(&api));
    deploy.taken(1);
    deploy.taken(100);
    assert_eq!((deploy.written(), deploy.is_sent()), ((2, 3), false));
    assert!(!deploy.will_write(&api), "shop_api was already written");
    deploy.taken(100);
    deploy.update(&swarm().store_at(later(1)), later(1));
    assert_eq!(
        (deploy.converged(), deploy.is_over()),
        ((0, 2), false),
        "the store predates the writes"
    );
    deploy.update(&written().store_at(later(2)), later(2));
    assert!(!deploy.is_over(), "the services are still being monitored");
    deploy.update(&written().store_at(later(20)), later(20));
    assert_eq!((deploy.converged(), deploy.is_over()), ((2, 2), true));
    assert!(!deploy.has_failed() && deploy.to_undo().is_none());
}

/// The first service converges and then crashes while the second is still starting.
#[test]
fn converged_service_is_monitored_until_all_services_converge() {
    let mut deploy = follow();
    (0..3).for_each(|_| deploy.taken(100));
    let with = |service: usize, state: TaskState| {
        let mut cluster = written();
        let id = cluster.services[service].id.clone();
        cluster.tasks.iter_mut().find(|task| task.service == id).unwrap().state = state;
        cluster
    };
    let mut look = |cluster: &Cluster, at| {
        deploy.update(&cluster.store_at(later(at)), later(at));
        (deploy.converged(), deploy.is_over())
    };
    look(&with(1, TaskState::Starting), 1);
    assert_eq!(look(&with(1, TaskState::Starting), 20), ((1, 2), false));
    assert_eq!(look(&with(0, TaskState::Failed), 30), ((0, 2), false));
    assert_eq!(look(&with(0, TaskState::Failed), 50), ((1, 2), false));
}

/// A label added by someone else is no reason to roll back a good deploy, but a different image is.
#[test]
fn concurrent_change_fails_a_deploy_only_if_it_overwrites_a_deployed_field() {
    let end = |path: &str, value: Value| {
        let mut deploy = follow();
        (0..3).for_each(|_| deploy.taken(100));
        deploy.update(&written().store_at(later(1)), later(1));
        let mut changed = written();
        let mut now = spec("shop_web", "a:2");
        *now.pointer_mut(path).unwrap() = value;
        (changed.last().version, changed.last().spec) = (101, now.to_string().into());
        deploy.update(&changed.store_at(later(2)), later(2));
        deploy.update(&changed.store_at(later(20)), later(20));
        (deploy.converged(), deploy.has_failed())
    };
    let container = "/TaskTemplate/ContainerSpec";
    assert_eq!(
        end(container, json!({ "Image": "a:2", "Labels": { "race": "3" } })),
        ((2, 2), false)
    );
    assert_eq!(end(container, json!({ "Image": "a:3" })), ((1, 2), true));
}

#[test]
fn failed_write_reports_the_completed_and_remaining_steps() {
    let mut deploy = follow();
    deploy.taken(1);
    deploy.failed("no such image".into());
    assert!(deploy.to_undo().is_none(), "the last write may still be sent");
    deploy.failed("nothing was sent".into());
    let stop = deploy.stopped.clone().unwrap();
    assert_eq!((stop.title.as_str(), stop.why.as_str()), ("deploy shop_api", "no such image"));
    assert_eq!(deploy.titles_written(), ["create config shop_cfg"]);
    assert_eq!(deploy.titles_left(), ["deploy shop_web"]);
    assert!(deploy.is_over() && deploy.has_failed());
    assert_eq!(deploy.to_undo().map(|written| written.targets().len()), Some(1));
    // A write with an unknown outcome is included in the rollback.
    let mut deploy = follow();
    deploy.taken(1);
    deploy.unknown("the link was lost".into());
    deploy.failed("nothing was sent".into());
    assert_eq!(deploy.to_undo().map(|written| written.targets().len()), Some(2));
}

#[test]
fn failed_service_makes_the_deploy_offer_a_rollback() {
    let mut deploy = follow();
    (0..3).for_each(|_| deploy.taken(100));
    let mut failing = written();
    failing = failing.task(1, TaskState::Failed, "task: non-zero exit (1)", -3);
    failing = failing.update(UpdateState::Paused, "update paused due to failure of task x");
    deploy.update(&failing.store_at(later(5)), later(5));
    assert!(deploy.has_failed(), "{:?}", deploy.services);
    assert_eq!(deploy.to_undo().map(|written| written.targets().len()), Some(3));
}

/// A crashing service may just be waiting for a dependency that is still starting.
#[test]
fn crash_loop_fails_a_deploy_only_after_other_services_have_started() {
    let mut deploy = follow();
    (0..3).for_each(|_| deploy.taken(100));
    let until = |second: i64, api: TaskState| {
        let mut cluster = written().update(UpdateState::Completed, "update completed");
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
        deploy.update(&until(second, api).store_at(later(second)), later(second));
        assert_eq!(deploy.has_failed(), has_failed, "{second}: {:?}", deploy.services);
    }
}

#[test]
fn deploy_times_out_if_a_service_never_appears() {
    let mut deploy = follow();
    (0..3).for_each(|_| deploy.taken(100));
    let nothing = cluster().manager("m1").store();
    deploy.update(&nothing, later(1));
    deploy.lose_sight();
    deploy.update(&nothing, later(100));
    assert!(!deploy.is_over(), "time spent disconnected should not count");
    deploy.update(&nothing, later(160));
    assert!(deploy.is_over() && deploy.has_failed());
}
