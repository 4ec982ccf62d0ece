//! Tests for applying the canary policy to a stack and restoring the original policies.

use std::time::Duration;

use serde_json::{Value, json};
use skep::{
    action::{
        plan::{Document, Recording, StackChange, StackPlan, WriteTarget},
        spec::StackObject,
    },
    commands::stack_plan_json,
};

use crate::{
    compose::stacks::{plan, recording, sent_spec, stored, write},
    expected_warning::{expected, warns},
};

const WATCH: Duration = Duration::from_secs(300);

/// Returns a deploy that changes the image of one service and creates another service.
fn deploy() -> Recording {
    let mut body = sent_spec();
    body["TaskTemplate"]["ContainerSpec"]["Image"] = "web:2".into();
    let mut recording = recording(body, stored());
    let mut new = sent_spec();
    new["Name"] = "shop_new".into();
    new["EndpointSpec"] = json!({});
    recording.writes.push(write(StackObject::Service, WriteTarget::New("r1".into()), new));
    recording
}

fn plan_canary(mut recording: Recording) -> StackPlan {
    recording.watch = Some(WATCH);
    plan(&recording)
}

fn change<'p>(plan: &'p StackPlan, name: &str) -> &'p StackChange {
    plan.changes.iter().find(|change| change.name == name).unwrap()
}

fn document(spec: &Value) -> Document {
    Document::from_service(
        &json!({ "ID": "id-of-shop_web", "Version": { "Index": 9 }, "Spec": spec }),
    )
    .unwrap()
}

#[test]
fn only_updated_services_get_the_canary_policy() {
    let normal = plan(&deploy());
    assert!(normal.supports_canary() && normal.original_policies().is_empty());
    let plan = plan_canary(deploy());
    let web = change(&plan, "shop_web");
    let policy = &web.after["UpdateConfig"];
    assert_eq!((&policy["Parallelism"], &policy["FailureAction"]), (&json!(1), &json!("rollback")));
    assert_eq!(policy["Delay"], json!(300_000_000_000_u64));
    assert_eq!(change(&plan, "shop_new").after["UpdateConfig"], sent_spec()["UpdateConfig"]);
    // Each service is still written only once.
    let canary: Vec<(String, bool)> =
        plan.steps().into_iter().map(|step| (step.name, step.change.is_canary())).collect();
    assert_eq!(canary, [("shop_new".into(), false), ("shop_web".into(), true)]);
    assert!(warns!(plan, CanaryExcludesNew, "once: shop_new"));
    assert!(warns!(plan, CanaryContinues, "15m in total"));
    assert!(expected!(CanaryPolicyRemains).is_in(&plan.warnings));
    let json = stack_plan_json(&plan).to_string();
    assert!(json.contains("UpdateConfig.Delay"), "the policy is part of the diff: {json}");
}

#[test]
fn deploy_that_replaces_no_task_has_no_canary() {
    let mut body = sent_spec();
    body["Labels"]["tier"] = "front".into();
    let plan = plan_canary(recording(body, stored()));
    assert!(!plan.supports_canary());
    assert!(!plan.steps()[0].change.is_canary());
    assert_eq!(change(&plan, "shop_web").descriptions, ["label tier=front added"]);
}

#[test]
fn restoring_policies_matches_the_files_and_restarts_nothing() {
    let canary = plan_canary(deploy());
    let [original] = canary.original_policies().try_into().unwrap();
    assert_eq!(original.service.as_str(), "id-of-shop_web");
    let current = &change(&canary, "shop_web").after;
    let restore =
        plan(&Recording::restore_policies("shop", vec![(document(current), original.policy)]));
    let web = change(&restore, "shop_web");
    assert_eq!(web.restarts, Some(0), "{}", web.task_summary);
    assert!(
        web.descriptions.iter().all(|word| word.starts_with("update ")),
        "{:?}",
        web.descriptions
    );
    assert_eq!(web.after, change(&plan(&deploy()), "shop_web").after);
    assert!(!restore.supports_canary(), "restoring policies can't be a canary rollout");
}
