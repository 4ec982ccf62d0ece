//! Tests for applying the canary policy to a stack and restoring the original policies.

use std::time::Duration;

use serde_json::{Value, json};
use skep::{
    action::plan::{
        Document, Recording, StackChange, StackObject, StackPlan, StackWarning, WriteTarget,
    },
    commands::stack_plan_json,
};

use crate::stacks::{plan, recording, sent, stored, write};

const WATCH: Duration = Duration::from_secs(300);

/// Returns a deploy that changes the image of one service and creates another service.
fn deploy() -> Recording {
    let mut body = sent();
    body["TaskTemplate"]["ContainerSpec"]["Image"] = "web:2".into();
    let mut recording = recording(body, stored());
    let mut new = sent();
    new["Name"] = "shop_new".into();
    new["EndpointSpec"] = json!({});
    recording.writes.push(write(StackObject::Service, WriteTarget::New("r1".into()), new));
    recording
}

fn carefully(mut recording: Recording) -> StackPlan {
    recording.watch = Some(WATCH);
    plan(&recording)
}

fn change<'p>(plan: &'p StackPlan, name: &str) -> &'p StackChange {
    plan.changes.iter().find(|change| change.name == name).unwrap()
}

fn document(spec: &Value) -> Document {
    Document::read(&json!({ "ID": "id-of-shop_web", "Version": { "Index": 9 }, "Spec": spec }))
        .unwrap()
}

#[test]
fn only_updated_services_get_the_canary_policy() {
    let usual = plan(&deploy());
    assert!(usual.has_ways() && usual.own_policies().is_empty());
    let plan = carefully(deploy());
    let web = change(&plan, "shop_web");
    let policy = &web.after["UpdateConfig"];
    assert_eq!((&policy["Parallelism"], &policy["FailureAction"]), (&json!(1), &json!("rollback")));
    assert_eq!(policy["Delay"], json!(300_000_000_000_u64));
    assert_eq!(change(&plan, "shop_new").after["UpdateConfig"], sent()["UpdateConfig"]);
    // Each service is still written only once.
    let careful: Vec<(String, bool)> =
        plan.steps().into_iter().map(|step| (step.name, step.change.is_careful())).collect();
    assert_eq!(careful, [("shop_new".into(), false), ("shop_web".into(), true)]);
    assert!(plan.warnings.contains(&StackWarning::CanaryExcludesNew(vec!["shop_new".into()])));
    let lasts_15m = |warning: &StackWarning| matches!(warning, StackWarning::CanaryContinues { total, .. } if total.as_secs() == 900);
    assert!(plan.warnings.iter().any(lasts_15m));
    assert!(plan.warnings.contains(&StackWarning::CanaryPolicyRemains));
    let json = stack_plan_json(&plan).to_string();
    assert!(json.contains("UpdateConfig.Delay"), "the policy is part of the diff: {json}");
}

#[test]
fn deploy_that_replaces_no_task_has_no_canary() {
    let mut body = sent();
    body["Labels"]["tier"] = "front".into();
    let plan = carefully(recording(body, stored()));
    assert!(!plan.has_ways());
    assert!(!plan.steps()[0].change.is_careful());
    assert_eq!(change(&plan, "shop_web").words, ["label tier=front added"]);
}

#[test]
fn restoring_policies_matches_the_files_and_restarts_nothing() {
    let careful = carefully(deploy());
    let [own] = careful.own_policies().try_into().unwrap();
    assert_eq!(own.service.as_str(), "id-of-shop_web");
    let now = &change(&careful, "shop_web").after;
    let back = plan(&Recording::own_policies("shop", vec![(document(now), own.policy)]));
    let web = change(&back, "shop_web");
    assert_eq!(web.restarts, Some(0), "{}", web.touches);
    assert!(web.words.iter().all(|word| word.starts_with("update ")), "{:?}", web.words);
    assert_eq!(web.after, change(&plan(&deploy()), "shop_web").after);
    assert!(!back.has_ways(), "restoring policies can't be a canary rollout");
}
