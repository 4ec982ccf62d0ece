//! Tests canary rollouts: their plans, their progress, and how to promote or roll them back.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use skep::{
    action::{
        follow::{ActionTracker, NextStep, Phase},
        plan::{Change, Document, Plan, ScaleTo},
    },
    cluster::{
        FailureAction, TaskState, UpdateConfig, UpdateState, grant::ClusterNo,
        spec::template_fingerprint,
    },
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    expected_warning::warns,
};

const WATCH: Duration = Duration::from_secs(300);

fn spec(image: &str, policy: Value) -> Value {
    json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": { "Image": image } },
        "Mode": { "Replicated": { "Replicas": 4 } }, "UpdateConfig": policy })
}

/// Returns the service's own update policy: two tasks at a time, of which 30% may fail.
fn own_policy() -> Value {
    json!({ "Parallelism": 2, "Delay": 0, "Monitor": 5_000_000_000_u64, "FailureAction": "pause",
        "MaxFailureRatio": 0.3, "Order": "start-first" })
}

fn canary_policy() -> Value {
    json!({ "Parallelism": 1, "Delay": 300_000_000_000_u64, "Monitor": 300_000_000_000_u64,
        "FailureAction": "rollback", "MaxFailureRatio": 0, "Order": "start-first" })
}

fn document(spec: &Value, previous: Option<&Value>) -> Document {
    let mut raw = json!({ "ID": "id-of-web", "Version": { "Index": 7 }, "Spec": spec });
    if let Some(previous) = previous {
        raw["PreviousSpec"] = previous.clone();
    }
    Document::from_service(&raw).unwrap()
}

fn swarm() -> Cluster {
    cluster().manager("m1").node("n2").service("web", 4)
}

fn plan(change: &Change, document: Document, c: &Cluster) -> Plan {
    Plan::new(ClusterNo(0), &[document], change, &c.store())
}

fn update() -> Plan {
    plan(&Change::Image("api:2".into()), document(&spec("api:1", own_policy()), None), &swarm())
}

/// Builds a canary rollout in which one of four tasks was replaced `age` seconds ago.
fn canary_in_progress(age: i64) -> Cluster {
    let mut c = swarm();
    c.tasks.retain(|task| task.slot != 2);
    c = c.update(UpdateState::Updating, "update in progress").task(2, TaskState::Running, "", age);
    let [old, new] =
        ["api:1", "api:2"].map(|image| template_fingerprint(&spec(image, own_policy())));
    for task in &mut c.tasks {
        let template = if task.slot == 2 { new } else { old };
        Arc::make_mut(&mut task.spec).template = template.unwrap();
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
    service.spec = spec("api:2", canary_policy()).to_string().as_str().into();
    service.previous = Some(spec("api:1", own_policy()).to_string().as_str().into());
    c
}

/// Plans the only step of `normal` again, as a canary rollout.
fn as_canary(normal: &Plan) -> Plan {
    normal.check_canary(WATCH).unwrap();
    let step = &normal.steps[0];
    plan(&step.change.clone().with_canary(Some(WATCH)), document(&step.before, None), &swarm())
}

#[test]
fn canary_plan_is_one_write_with_the_policy_in_its_diff() {
    let plan = update();
    assert_eq!(plan.watch(), None);
    let canary_plan = as_canary(&plan);
    assert_eq!(canary_plan.watch(), Some(WATCH));
    assert_eq!(canary_plan.title, "update image of web (canary)");
    let [step] = &canary_plan.steps[..] else { panic!("{:?}", canary_plan.steps) };
    // The canary policy keeps the service's update order and tolerates no failures.
    assert_eq!(step.after, spec("api:2", canary_policy()));
    let diff: Vec<&str> = step.diff.iter().map(|line| line.text.trim()).collect();
    assert!(
        diff.contains(&"FailureAction: rollback") && diff.contains(&"Image: api:2"),
        "{diff:?}"
    );
    assert!(step.task_summary.contains("1 at a time, 5m apart, start-first; on failure: rollback"));
    assert!(step.command.contains("--update-parallelism 1 --update-failure-action rollback"));
    assert!(warns!(canary_plan, CanarySchedule, "4 tasks", "every 5m"), "{canary_plan:?}");
    assert!(warns!(canary_plan, CanaryPolicyStays), "{canary_plan:?}");
}

#[test]
fn canary_policy_is_removed_again_from_a_service_that_had_no_policy() {
    let mut before = spec("api:1", Value::Null);
    before.as_object_mut().unwrap().remove("UpdateConfig");
    let plan = plan(&Change::Force, document(&before, None), &swarm());
    let canary_plan = as_canary(&plan);
    assert_eq!(canary_plan.steps[0].after["UpdateConfig"]["Delay"], 300_000_000_000_u64);
    assert!(canary_plan.steps[0].command.contains("--force"), "{}", canary_plan.steps[0].command);
    let current = document(&canary_plan.steps[0].after, None);
    let restored = Change::Policy(Box::new(Value::Null)).apply(&current).unwrap();
    assert!(restored.get("UpdateConfig").is_none(), "{restored}");
}

#[test]
fn change_without_a_canary_option_explains_why() {
    let reason = |change: &Change, spec: &Value| {
        let plan = plan(change, document(spec, Some(&self::spec("api:0", own_policy()))), &swarm());
        assert!(!plan.is_empty(), "{:?}", plan.skipped);
        assert!(!plan.can_toggle_canary(WATCH));
        plan.check_canary(WATCH).unwrap_err().to_string()
    };
    let mut job = spec("api:1", own_policy());
    job["Mode"] = json!({ "ReplicatedJob": { "TotalCompletions": 4 } });
    assert!(reason(&Change::Force, &job).contains("is a job"));
    let current = spec("api:1", own_policy());
    assert!(reason(&Change::Rollback, &current).contains("rollback policy"));
    assert!(reason(&Change::Scale(ScaleTo::Exactly(9)), &current).contains("requires an update"));
    let mut labeled = current.clone();
    labeled["Labels"] = json!({ "a": "b" });
    assert!(reason(&Change::Spec(labeled.into()), &current).contains("nothing to roll out"));
    assert!(
        reason(&Change::Force, &spec("api:1", canary_policy())).contains("already has a canary")
    );
}

/// Afterward, the service gets the update policy of the restored spec, not of the current spec.
#[test]
fn older_spec_can_be_restored_with_a_canary_rollout() {
    let mut policy = own_policy();
    policy["Parallelism"] = 3.into();
    let old_spec = spec("api:0", policy);
    let rollback = plan(
        &Change::Restore(old_spec.clone().into()),
        document(&spec("api:1", own_policy()), None),
        &swarm(),
    );
    let canary_plan = as_canary(&rollback);
    assert_eq!(canary_plan.title, "roll back web (canary)");
    let after = &canary_plan.steps[0].after;
    assert_eq!(*after, spec("api:0", canary_policy()));
    let tracker = ActionTracker::new(&canary_plan.steps[0], ago(130));
    let c = canary_in_progress(60);
    let promotion =
        plan(&tracker.restore_policy_change(&c.store()).unwrap(), document(after, None), &c);
    assert_eq!(promotion.steps[0].after, old_spec);

    let mut with_missing_secret = old_spec;
    with_missing_secret["TaskTemplate"]["ContainerSpec"]["Secrets"] =
        json!([{ "SecretID": "id-of-key", "SecretName": "key" }]);
    let rollback = Change::Canary(Box::new(Change::Restore(with_missing_secret.into())), WATCH);
    let skipped = plan(&rollback, document(after, None), &swarm()).skipped;
    let errors: Vec<String> = skipped.iter().map(ToString::to_string).collect();
    assert!(
        errors.iter().any(|reason| reason.contains("secret key no longer exists")),
        "{errors:?}"
    );
}

#[test]
fn canary_plan_warns_about_a_single_replica() {
    let mut single_replica = spec("api:1", own_policy());
    single_replica["Mode"]["Replicated"]["Replicas"] = 1.into();
    let plan = plan(&Change::Force, document(&single_replica, None), &swarm());
    let canary_plan = as_canary(&plan);
    assert!(warns!(canary_plan, CanaryHasOneTask), "{canary_plan:?}");
    assert!(!warns!(canary_plan, CanarySchedule), "{canary_plan:?}");
}

fn track_canary(c: &Cluster) -> ActionTracker {
    let mut tracker = ActionTracker::new(&as_canary(&update()).steps[0], ago(130));
    tracker.mark_applied(8);
    tracker.update(&c.store_at(NOW), NOW);
    tracker
}

#[test]
fn canary_counts_down_to_the_next_task() {
    let tracker = track_canary(&canary_in_progress(60));
    let canary = tracker.rollout().unwrap().canary.clone().unwrap();
    assert_eq!(canary.next, NextStep::At(ago(60).saturating_add(WATCH)));
    assert_eq!((canary.old, canary.failed), (3, (0, 0)));
    assert_eq!(tracker.task_for_logs(), canary.newest.as_ref());
    assert_eq!((tracker.phase.clone(), tracker.done()), (Phase::Converging, 1));
    // The countdown does not start until the new task is running.
    let mut c = canary_in_progress(60);
    c.tasks.last_mut().unwrap().state = TaskState::Starting;
    assert_eq!(
        track_canary(&c).rollout().unwrap().canary.as_ref().unwrap().next,
        NextStep::Replacing
    );
    // An update with a different policy is not a canary rollout.
    let mut c = canary_in_progress(60);
    c.last().update_config.on_failure = FailureAction::Pause;
    assert_eq!(track_canary(&c).rollout().unwrap().canary, None);
}

#[test]
fn leader_change_cuts_the_canary_delay_short() {
    let mut store = canary_in_progress(60).store();
    let mut c = canary_in_progress(60).manager("m3");
    let set_leader = |c: &mut Cluster, index: usize, is_leader: bool| {
        c.nodes[index].version += 100;
        c.nodes[index].manager.as_mut().unwrap().leader = is_leader;
    };
    store.apply(skep::cluster::Delta::Nodes(c.nodes.clone()), ago(50));
    set_leader(&mut c, 0, false);
    set_leader(&mut c, 2, true);
    store.apply(skep::cluster::Delta::Nodes(c.nodes.clone()), ago(10));
    let mut tracker = track_canary(&canary_in_progress(60));
    tracker.update(&store, NOW);
    assert_eq!(tracker.rollout().unwrap().canary.as_ref().unwrap().next, NextStep::Soon);
}

/// After a canary is promoted, the engine's previous spec is the one with the canary policy. skep
/// rolls back to the spec from before the rollout instead.
#[test]
fn canary_can_be_promoted_or_rolled_back_and_promotion_keeps_the_rollback_target() {
    let c = canary_in_progress(60);
    let tracker = track_canary(&c);
    let canary_document =
        document(&spec("api:2", canary_policy()), Some(&spec("api:1", own_policy())));
    let promotion =
        plan(&tracker.restore_policy_change(&c.store()).unwrap(), canary_document.clone(), &c);
    assert_eq!(promotion.title, "promote the canary of web");
    assert_eq!(promotion.steps[0].after, spec("api:2", own_policy()));
    assert!(
        promotion.steps[0].task_summary.contains("3 running tasks are replaced, 2 at a time"),
        "{promotion:?}"
    );
    let rollback = plan(&tracker.undo_change().unwrap(), canary_document, &c);
    assert_eq!(rollback.steps[0].after, spec("api:1", own_policy()));
    assert!(rollback.steps[0].task_summary.contains("1 running task is replaced"), "{rollback:?}");

    let mut next = ActionTracker::new(&promotion.steps[0], NOW);
    next.continue_from(&tracker);
    assert_eq!(next.title, "promote canary: update image of web");
    let after = document(&spec("api:2", own_policy()), Some(&spec("api:2", canary_policy())));
    let rollback = plan(&next.undo_change().unwrap(), after, &c);
    assert_eq!(rollback.steps[0].after, spec("api:1", own_policy()));
}

#[test]
fn canary_rollback_preserves_changes_made_by_others() {
    let c = canary_in_progress(60);
    let with_others = |mut spec: Value| {
        spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["K2=1"]);
        spec["TaskTemplate"]["Resources"] = json!({ "Limits": { "MemoryBytes": 62_914_560 } });
        spec
    };
    let current = document(
        &with_others(spec("api:2", canary_policy())),
        Some(&spec("api:2", canary_policy())),
    );
    let rollback = plan(&track_canary(&c).undo_change().unwrap(), current, &c);
    assert_eq!(rollback.title, "roll back web");
    assert_eq!(rollback.steps[0].after, with_others(spec("api:1", own_policy())));
}

/// Action names in the audit file must make sense without a service name after them.
#[test]
fn recorded_action_names_are_complete_phrases() {
    assert_eq!(Change::PromoteCanary(own_policy().into()).audit_name(), "go on at full speed");
    assert_eq!(Change::Policy(own_policy().into()).audit_name(), "restore the update policy");
}

#[test]
fn write_during_a_canary_rollout_warns_that_the_rollout_advances() {
    let c = canary_in_progress(60);
    let current = spec("api:2", canary_policy());
    let mut labeled = current.clone();
    labeled["Labels"] = json!({ "a": "b" });
    let plan = plan(&Change::Spec(labeled.into()), document(&current, None), &c);
    assert!(warns!(plan, CanaryAdvances), "{plan:?}");
    assert!(plan.steps[0].task_summary.contains("3 running tasks are replaced"), "{plan:?}");
}

#[test]
fn canary_started_by_someone_else_is_recognized_by_its_policy() {
    let c = canary_in_progress(60);
    let mut tracker = ActionTracker::adopt_canary(&c.services[0]).unwrap();
    tracker.update(&c.store_at(NOW), NOW);
    assert_eq!(tracker.title, "update web (canary)");
    assert!(matches!(tracker.rollout().unwrap().canary.as_ref().unwrap().next, NextStep::At(_)));
    let policy = tracker.restore_policy_change(&c.store()).unwrap();
    assert_eq!(policy, Change::PromoteCanary(own_policy().into()));
    let written = spec("api:2", canary_policy());
    let before = spec("api:1", own_policy());
    assert_eq!(tracker.undo_change().unwrap(), Change::Undo(written.into(), before.into()));
    // A newer spec supersedes the rollout.
    let mut c = c;
    c.last().version = 9;
    c.last().previous = Some(Arc::clone(&c.last().spec));
    c.last().spec = spec("api:3", own_policy()).to_string().as_str().into();
    tracker.update(&c.store_at(NOW), NOW);
    assert!(tracker.is_obsolete());

    // Neither a service that always has this policy nor a completed update is a canary rollout.
    let mut c = canary_in_progress(60);
    c.last().previous = Some(spec("api:1", canary_policy()).to_string().as_str().into());
    assert!(ActionTracker::adopt_canary(&c.services[0]).is_none());
    let mut c = canary_in_progress(60);
    c.last().update.as_mut().unwrap().state = UpdateState::Completed;
    assert!(ActionTracker::adopt_canary(&c.services[0]).is_none());
}
