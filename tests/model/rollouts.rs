//! Careful rollouts: their plan, what is told while they run, and the ways out.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use skep::{
    action::{
        follow::{Follow, Next, Phase},
        plan::{Change, Document, Plan, ScaleTo},
    },
    cluster::{FailureAction, TaskState, UpdateConfig, UpdateState, template_of},
    grant::ClusterNo,
};

use crate::cluster_fixture::Texts;
use crate::cluster_fixture::{Cluster, NOW, ago, cluster};

const WATCH: Duration = Duration::from_secs(300);

fn spec(image: &str, policy: Value) -> Value {
    json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": { "Image": image } },
        "Mode": { "Replicated": { "Replicas": 4 } }, "UpdateConfig": policy })
}

/// The service's own policy: two at a time, and a third of them may fail.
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

/// One task of four is new since `age` seconds ago.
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
fn the_other_way_is_one_write_with_the_policy_in_its_diff() {
    let plan = update();
    assert_eq!(plan.watch(), None);
    let turned = plan.turned(WATCH, &swarm().store()).unwrap();
    assert_eq!(turned.watch(), Some(WATCH));
    assert_eq!(turned.title, "update image of web carefully");
    let [step] = &turned.steps[..] else { panic!("{:?}", turned.steps) };
    // The order stays the service's own; no failure is let pass.
    assert_eq!(step.after, spec("api:2", careful()));
    let diff: Vec<&str> = step.diff.iter().map(|line| line.text.trim()).collect();
    assert!(
        diff.contains(&"FailureAction: rollback") && diff.contains(&"Image: api:2"),
        "{diff:?}"
    );
    assert!(step.touches.contains("1 at a time, 5m apart, start-first; on failure: rollback"));
    assert!(step.command.contains("--update-parallelism 1 --update-failure-action rollback"));
    let said = turned.warnings.texts().join("\n");
    for text in ["goes on by itself", "change of leader", "keeps this policy"] {
        assert!(said.contains(text), "{text}: {said}");
    }
    // And back: the plan as it was.
    let back = turned.turned(WATCH, &swarm().store()).unwrap();
    assert_eq!((back.watch(), &back.steps[0].after), (None, &plan.steps[0].after));
}

#[test]
fn a_service_without_a_policy_gets_one_and_loses_it_again() {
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
fn what_has_no_other_way_says_why() {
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
    assert!(why(&Change::Scale(ScaleTo::Exactly(9)), &now).contains("only updates"));
    let mut labelled = now.clone();
    labelled["Labels"] = json!({ "a": "b" });
    assert!(why(&Change::Spec(labelled.into()), &now).contains("nothing to roll out"));
    assert!(why(&Change::Force, &spec("api:1", careful())).contains("careful one already"));
}

/// What it leaves behind is the policy of that spec, not the one in force now.
#[test]
fn an_older_spec_can_be_restored_carefully() {
    let mut policy = own();
    policy["Parallelism"] = 3.into();
    let then = spec("api:0", policy);
    let back = plan(
        &Change::Restore(then.clone().into()),
        document(&spec("api:1", own()), None),
        &swarm(),
    );
    let turned = back.turned(WATCH, &swarm().store()).unwrap();
    assert_eq!(turned.title, "roll back web carefully");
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
    assert!(refused.iter().any(|why| why.contains("secret key is gone")), "{refused:?}");
}

#[test]
fn one_replica_is_told_what_it_means() {
    let mut one = spec("api:1", own());
    one["Mode"]["Replicated"]["Replicas"] = 1.into();
    let plan = plan(&Change::Force, document(&one, None), &swarm());
    let said = plan.turned(WATCH, &swarm().store()).unwrap().warnings.texts().join("\n");
    assert!(said.contains("there is one task") && !said.contains("goes on by itself"), "{said}");
}

fn followed(c: &Cluster) -> Follow {
    let mut follow =
        Follow::new(&update().turned(WATCH, &swarm().store()).unwrap().steps[0], ago(130));
    follow.sent(8);
    follow.update(&c.store_at(NOW), NOW);
    follow
}

#[test]
fn the_next_task_is_counted_down_to() {
    let follow = followed(&under_way(60));
    let careful = follow.careful.clone().unwrap();
    assert_eq!(careful.next, Next::At(ago(60).later(WATCH)));
    assert_eq!((careful.old, careful.failed), (3, (0, 0)));
    assert_eq!(follow.telling_task(), careful.newest.as_ref());
    assert_eq!((follow.phase, follow.done), (Phase::Converging, 1));
    // Until it runs, nothing is waited for.
    let mut c = under_way(60);
    c.tasks.last_mut().unwrap().state = TaskState::Starting;
    assert_eq!(followed(&c).careful.unwrap().next, Next::Replacing);
    // A policy of another kind is no careful rollout.
    let mut c = under_way(60);
    c.last().update_config.on_failure = FailureAction::Pause;
    assert_eq!(followed(&c).careful, None);
}

#[test]
fn another_leader_does_not_wait_for_as_long() {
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

/// The engine's own way back is the spec in the middle after "go on": ours is the one from before.
#[test]
fn both_ways_out_are_plans_and_going_on_keeps_the_way_back() {
    let c = under_way(60);
    let follow = followed(&c);
    let middle = document(&spec("api:2", careful()), Some(&spec("api:1", own())));
    let on = plan(&follow.old_policy(&c.store()).unwrap(), middle.clone(), &c);
    assert_eq!(on.title, "go on at full speed: web");
    assert_eq!(on.steps[0].after, spec("api:2", own()));
    assert!(on.steps[0].touches.contains("3 running tasks are replaced, 2 at a time"), "{on:?}");
    let back = plan(&follow.way_back().unwrap(), middle, &c);
    assert_eq!(back.steps[0].after, spec("api:1", own()));
    assert!(back.steps[0].touches.contains("1 running task is replaced"), "{back:?}");

    let mut next = Follow::new(&on.steps[0], NOW);
    next.succeed(&follow);
    assert_eq!(next.title, "go on at full speed: update image of web");
    let after = document(&spec("api:2", own()), Some(&spec("api:2", careful())));
    let back = plan(&next.way_back().unwrap(), after, &c);
    assert_eq!(back.steps[0].after, spec("api:1", own()));
}

/// It takes back the rollout, and not what somebody else has changed since.
#[test]
fn the_way_back_leaves_the_work_of_others() {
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

/// The words of the audit file stand by themselves.
#[test]
fn what_is_recorded_needs_no_name_after_it() {
    assert_eq!(Change::GoOn(own().into()).recorded(), "go on at full speed");
    assert_eq!(Change::Policy(own().into()).recorded(), "restore the update policy");
}

#[test]
fn a_write_during_a_careful_rollout_says_that_it_goes_on() {
    let c = under_way(60);
    let now = spec("api:2", careful());
    let mut labelled = now.clone();
    labelled["Labels"] = json!({ "a": "b" });
    let plan = plan(&Change::Spec(labelled.into()), document(&now, None), &c);
    assert!(
        plan.warnings.texts().iter().any(|w| w.contains("next task is replaced at once")),
        "{plan:?}"
    );
    assert!(plan.steps[0].touches.contains("3 running tasks are replaced"), "{plan:?}");
}

#[test]
fn one_that_somebody_else_began_is_found_by_its_policy() {
    let c = under_way(60);
    let mut found = Follow::found(&c.services[0]).unwrap();
    found.update(&c.store_at(NOW), NOW);
    assert_eq!(found.title, "update web carefully");
    assert!(matches!(found.careful.as_ref().unwrap().next, Next::At(_)));
    let policy = found.old_policy(&c.store()).unwrap();
    assert_eq!(policy, Change::GoOn(own().into()));
    let (written, before) = (spec("api:2", careful()), spec("api:1", own()));
    assert_eq!(found.way_back().unwrap(), Change::Undo(written.into(), before.into()));
    // Another spec since: it is something else.
    let mut c = c;
    c.last().version = 9;
    c.last().spec = spec("api:3", own()).to_string().as_str().into();
    found.update(&c.store_at(NOW), NOW);
    assert!(found.is_moot());

    // A service that is always updated so, and one whose update is over.
    let mut c = under_way(60);
    c.last().previous = Some(spec("api:1", careful()).to_string().as_str().into());
    assert!(Follow::found(&c.services[0]).is_none());
    let mut c = under_way(60);
    c.last().update.as_mut().unwrap().state = UpdateState::Completed;
    assert!(Follow::found(&c.services[0]).is_none());
}
