//! Tests canary rollouts: their plans, their progress, and how to promote or roll them back.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use skep::{
    action::{
        follow::{Follow, Next, Phase},
        plan::{Change, Document, Plan, Risk, ScaleTo},
    },
    cluster::{FailureAction, TaskState, UpdateConfig, UpdateState, template_of},
    grant::ClusterNo,
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    plans::warns,
};

const WATCH: Duration = Duration::from_secs(300);

fn spec(image: &str, policy: Value) -> Value {
    json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": { "Image": image } },
        "Mode": { "Replicated": { "Replicas": 4 } }, "UpdateConfig": policy })
}

/// Returns the service's own update policy: two tasks at a time, of which 30% may fail.
fn own() -> Value {
    json!({ "Parallelism": 2, "Delay": 0, "Monitor": 5_000_000_000_u64, "FailureAction": "pause",
        "MaxFailureRatio": 0.3, "Order": "start-first" })
}

fn careful() -> Value {
    json!({ "Parallelism": 1, "Delay": 300_000_000_000_u64, "Monitor": 300_000_000_000_u64,
        "FailureAction": "rollback", "MaxFailureRatio": 0, "Order": "start-first" })
}

fn document(spec: &Value, previous: Option<&Value>) -> Document {
    let mut raw = json!({ "ID": "id-of-web", "Version": { "Index": 7 }, "Spec": spec });
    if let Some(previous) = previous {
        raw["PreviousSpec"] = previous.clone();
    }
    Document::read(&raw).unwrap()
}

fn swarm() -> Cluster {
    cluster().manager("m1").node("n2").service("web", 4)
}

fn plan(change: &Change, document: Document, c: &Cluster) -> Plan {
    Plan::new(ClusterNo(0), &[document], change, &c.store())
}

fn update() -> Plan {
    plan(&Change::Image("api:2".into()), document(&spec("api:1", own()), None), &swarm())
}

/// Builds a canary rollout in which one of four tasks was replaced `age` seconds ago.
fn under_way(age: i64) -> Cluster {
    let mut c = swarm();
    c.tasks.retain(|task| task.slot != 2);
    c = c.update(UpdateState::Updating, "update in progress").task(2, TaskState::Running, "", age);
    let [old, new] = ["api:1", "api:2"].map(|image| template_of(&spec(image, own())));
    for task in &mut c.tasks {
        let made_from = if task.slot == 2 { new } else { old };
        Arc::make_mut(&mut task.spec).template = made_from.unwrap();
    }
    let service = c.last();
    service.version = 8;
    service.template = new.unwrap();
    service.previous_template = old;
    service.update_config = UpdateConfig {
        parallelism: 1,
        delay: WATCH,
        monitor: WATCH,
        on_failure: FailureAction::Rollback,
        order: "start-first".into(),
    };
    service.spec = spec("api:2", careful()).to_string().as_str().into();
    service.previous = Some(spec("api:1", own()).to_string().as_str().into());
    c
}

#[test]
fn canary_plan_is_one_write_with_the_policy_in_its_diff() {
    let plan = update();
    assert_eq!(plan.watch(), None);
    let turned = plan.turned(WATCH, &swarm().store()).unwrap();
    assert_eq!(turned.watch(), Some(WATCH));
    assert_eq!(turned.title, "update image of web (canary)");
    let [step] = &turned.steps[..] else { panic!("{:?}", turned.steps) };
    // The canary policy keeps the service's update order and tolerates no failures.
    assert_eq!(step.after, spec("api:2", careful()));
    let diff: Vec<&str> = step.diff.iter().map(|line| line.text.trim()).collect();
    assert!(
        diff.contains(&"FailureAction: rollback") && diff.contains(&"Image: api:2"),
        "{diff:?}"
    );
    assert!(step.touches.contains("1 at a time, 5m apart, start-first; on failure: rollback"));
    assert!(step.command.contains("--update-parallelism 1 --update-failure-action rollback"));
    assert!(warns!(turned, Risk::CanarySchedule { tasks: 4, watch: WATCH, .. }), "{turned:?}");
    assert!(warns!(turned, Risk::CanaryPolicyStays), "{turned:?}");
    // Toggling again restores the original plan.
    let back = turned.turned(WATCH, &swarm().store()).unwrap();
    assert_eq!((back.watch(), &back.steps[0].after), (None, &plan.steps[0].after));
}

#[test]
fn canary_policy_is_removed_again_from_a_service_that_had_no_policy() {
    let mut before = spec("api:1", Value::Null);
    before.as_object_mut().unwrap().remove("UpdateConfig");
    let plan = plan(&Change::Force, document(&before, None), &swarm());
    let turned = plan.turned(WATCH, &swarm().store()).unwrap();
    assert_eq!(turned.steps[0].after["UpdateConfig"]["Delay"], 300_000_000_000_u64);
    assert!(turned.steps[0].command.contains("--force"), "{}", turned.steps[0].command);
    let now = document(&turned.steps[0].after, None);
    let restored = Change::Policy(Box::new(Value::Null)).apply(&now).unwrap();
    assert!(restored.get("UpdateConfig").is_none(), "{restored}");
}

#[test]
fn change_without_a_canary_option_explains_why() {
    let why = |change: &Change, spec: &Value| {
        let plan = plan(change, document(spec, Some(&self::spec("api:0", own()))), &swarm());
        assert!(!plan.is_empty(), "{:?}", plan.refused);
        assert!(!plan.has_ways(WATCH));
        plan.turned(WATCH, &swarm().store()).unwrap_err()
    };
    let mut job = spec("api:1", own());
    job["Mode"] = json!({ "ReplicatedJob": { "TotalCompletions": 4 } });
    assert!(why(&Change::Force, &job).contains("is a job"));
    let now = spec("api:1", own());
    assert!(why(&Change::Rollback, &now).contains("rollback policy"));
    assert!(why(&Change::Scale(ScaleTo::Exactly(9)), &now).contains("requires an update"));
    let mut labelled = now.clone();
    labelled["Labels"] = json!({ "a": "b" });
    assert!(why(&Change::Spec(labelled.into()), &now).contains("nothing to roll out"));
    assert!(why(&Change::Force, &spec("api:1", careful())).contains("already has a canary"));
}

/// Afterward, the service gets the update policy of the restored spec, not of the current spec.
#[test]
fn older_spec_can_be_restored_with_a_canary_rollout() {
    let mut policy = own();
    policy["Parallelism"] = 3.into();
    let then = spec("api:0", policy);
    let back = plan(
        &Change::Restore(then.clone().into()),
        document(&spec("api:1", own()), None),
        &swarm(),
    );
    let turned = back.turned(WATCH, &swarm().store()).unwrap();
    assert_eq!(turned.title, "roll back web (canary)");
    let after = &turned.steps[0].after;
    assert_eq!(*after, spec("api:0", careful()));
    let follow = Follow::new(&turned.steps[0], ago(130));
    let c = under_way(60);
    let on = plan(&follow.old_policy(&c.store()).unwrap(), document(after, None), &c);
    assert_eq!(on.steps[0].after, then);

    let mut lost = then;
    lost["TaskTemplate"]["ContainerSpec"]["Secrets"] =
        json!([{ "SecretID": "id-of-key", "SecretName": "key" }]);
    let back = Change::Careful(Box::new(Change::Restore(lost.into())), WATCH);
    let refused = plan(&back, document(after, None), &swarm()).refused;
    assert!(refused.iter().any(|why| why.contains("secret key no longer exists")), "{refused:?}");
}

#[test]
fn canary_plan_warns_about_a_single_replica() {
    let mut one = spec("api:1", own());
    one["Mode"]["Replicated"]["Replicas"] = 1.into();
    let plan = plan(&Change::Force, document(&one, None), &swarm());
    let turned = plan.turned(WATCH, &swarm().store()).unwrap();
    assert!(warns!(turned, Risk::CanaryHasOneTask { .. }), "{turned:?}");
    assert!(!warns!(turned, Risk::CanarySchedule { .. }), "{turned:?}");
}

fn followed(c: &Cluster) -> Follow {
    let mut follow =
        Follow::new(&update().turned(WATCH, &swarm().store()).unwrap().steps[0], ago(130));
    follow.sent(8);
    follow.update(&c.store_at(NOW), NOW);
    follow
}

#[test]
fn canary_counts_down_to_the_next_task() {
    let follow = followed(&under_way(60));
    let careful = follow.careful.clone().unwrap();
    assert_eq!(careful.next, Next::At(ago(60).later(WATCH)));
    assert_eq!((careful.old, careful.failed), (3, (0, 0)));
    assert_eq!(follow.telling_task(), careful.newest.as_ref());
    assert_eq!((follow.phase, follow.done), (Phase::Converging, 1));
    // The countdown does not start until the new task is running.
    let mut c = under_way(60);
    c.tasks.last_mut().unwrap().state = TaskState::Starting;
    assert_eq!(followed(&c).careful.unwrap().next, Next::Replacing);
    // An update with a different policy is not a canary rollout.
    let mut c = under_way(60);
    c.last().update_config.on_failure = FailureAction::Pause;
    assert_eq!(followed(&c).careful, None);
}

#[test]
fn leader_change_cuts_the_canary_delay_short() {
    let mut store = under_way(60).store();
    let mut c = under_way(60).manager("m3");
    let lead = |c: &mut Cluster, at: usize, leads: bool| {
        c.nodes[at].version += 100;
        c.nodes[at].manager.as_mut().unwrap().leader = leads;
    };
    store.apply(skep::cluster::Delta::Nodes(c.nodes.clone()), ago(50));
    lead(&mut c, 0, false);
    lead(&mut c, 2, true);
    store.apply(skep::cluster::Delta::Nodes(c.nodes.clone()), ago(10));
    let mut follow = followed(&under_way(60));
    follow.update(&store, NOW);
    assert_eq!(follow.careful.unwrap().next, Next::Soon);
}

/// After a canary is promoted, the engine's previous spec is the one with the canary policy. skep
/// rolls back to the spec from before the rollout instead.
#[test]
fn canary_can_be_promoted_or_rolled_back_and_promotion_keeps_the_rollback_target() {
    let c = under_way(60);
    let follow = followed(&c);
    let middle = document(&spec("api:2", careful()), Some(&spec("api:1", own())));
    let on = plan(&follow.old_policy(&c.store()).unwrap(), middle.clone(), &c);
    assert_eq!(on.title, "promote canary: web");
    assert_eq!(on.steps[0].after, spec("api:2", own()));
    assert!(on.steps[0].touches.contains("3 running tasks are replaced, 2 at a time"), "{on:?}");
    let back = plan(&follow.way_back().unwrap(), middle, &c);
    assert_eq!(back.steps[0].after, spec("api:1", own()));
    assert!(back.steps[0].touches.contains("1 running task is replaced"), "{back:?}");

    let mut next = Follow::new(&on.steps[0], NOW);
    next.succeed(&follow);
    assert_eq!(next.title, "promote canary: update image of web");
    let after = document(&spec("api:2", own()), Some(&spec("api:2", careful())));
    let back = plan(&next.way_back().unwrap(), after, &c);
    assert_eq!(back.steps[0].after, spec("api:1", own()));
}

#[test]
fn canary_rollback_preserves_changes_made_by_others() {
    let c = under_way(60);
    let with_others = |mut spec: Value| {
        spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["K2=1"]);
        spec["TaskTemplate"]["Resources"] = json!({ "Limits": { "MemoryBytes": 62_914_560 } });
        spec
    };
    let now = document(&with_others(spec("api:2", careful())), Some(&spec("api:2", careful())));
    let back = plan(&followed(&c).way_back().unwrap(), now, &c);
    assert_eq!(back.title, "roll back web");
    assert_eq!(back.steps[0].after, with_others(spec("api:1", own())));
}

/// Action names in the audit file must make sense without a service name after them.
#[test]
fn recorded_action_names_are_complete_phrases() {
    assert_eq!(Change::GoOn(own().into()).recorded(), "go on at full speed");
    assert_eq!(Change::Policy(own().into()).recorded(), "restore the update policy");
}

#[test]
fn write_during_a_canary_rollout_warns_that_the_rollout_advances() {
    let c = under_way(60);
    let now = spec("api:2", careful());
    let mut labelled = now.clone();
    labelled["Labels"] = json!({ "a": "b" });
    let plan = plan(&Change::Spec(labelled.into()), document(&now, None), &c);
    assert!(warns!(plan, Risk::CanaryAdvances), "{plan:?}");
    assert!(plan.steps[0].touches.contains("3 running tasks are replaced"), "{plan:?}");
}

#[test]
fn canary_started_by_someone_else_is_recognized_by_its_policy() {
    let c = under_way(60);
    let mut found = Follow::found(&c.services[0]).unwrap();
    found.update(&c.store_at(NOW), NOW);
    assert_eq!(found.title, "update web (canary)");
    assert!(matches!(found.careful.as_ref().unwrap().next, Next::At(_)));
    let policy = found.old_policy(&c.store()).unwrap();
    assert_eq!(policy, Change::GoOn(own().into()));
    let (written, before) = (spec("api:2", careful()), spec("api:1", own()));
    assert_eq!(found.way_back().unwrap(), Change::Undo(written.into(), before.into()));
    // A newer spec supersedes the rollout.
    let mut c = c;
    c.last().version = 9;
    c.last().previous = Some(Arc::clone(&c.last().spec));
    c.last().spec = spec("api:3", own()).to_string().as_str().into();
    found.update(&c.store_at(NOW), NOW);
    assert!(found.is_moot());

    // Neither a service that always has this policy nor a completed update is a canary rollout.
    let mut c = under_way(60);
    c.last().previous = Some(spec("api:1", careful()).to_string().as_str().into());
    assert!(Follow::found(&c.services[0]).is_none());
    let mut c = under_way(60);
    c.last().update.as_mut().unwrap().state = UpdateState::Completed;
    assert!(Follow::found(&c.services[0]).is_none());
}
