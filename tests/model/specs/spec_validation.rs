//! Specs that the engine rejects or stores differently. The expectations were measured on 20.10.

use serde_json::{Value, json};
use skep::{
    action::{
        plan::{Blocker, Change, Document, Plan, Purpose, StackPlan, WarningId, WriteTarget},
        spec::{Rejection, StackObject, TemplateError},
    },
    cluster::{Delta, grant::ClusterNo},
};

use crate::{
    cluster_fixture::{NOW, ago, unfinished},
    compose::stacks::{plan, recording, sent_spec, stored, swarm, write},
    expected_warning::{assert_warnings, expected},
};

fn with(mut spec: Value, field: &str, value: Value) -> Value {
    spec["TaskTemplate"]["ContainerSpec"][field] = value;
    spec
}

fn rejections(plan: StackPlan) -> Vec<Rejection> {
    let reasons = plan.blockers.into_iter().map(|blocker| match blocker {
        Blocker::Rejected { reason, .. } => reason,
        other => panic!("{other:?}"),
    });
    reasons.collect()
}

fn plan_at(api: &str, body: Value, current: Value) -> StackPlan {
    let swarm = swarm();
    let mut store = swarm.store();
    let mut info = swarm.info();
    info.api = api.into();
    store.apply(Delta::Cluster(info), NOW);
    StackPlan::new(ClusterNo(0), &recording(body, current), &store)
}

#[test]
fn templates_are_rejected_only_if_the_engine_rejects_them() {
    let error = |template: &str| {
        let body = with(sent_spec(), "Env", json!([format!("A={template}")]));
        rejections(plan(&recording(body, stored()))).pop().map(|reason| match reason {
            Rejection::InvalidTemplate { error, .. } => error,
            other => panic!("{other:?}"),
        })
    };
    for valid in [
        "}}",
        "{{.}}",
        r#"{{index .Service.Labels "x"}}"#,
        "{{.Node.Platform.OS}}",
        "{{/* c */}}",
        "{{- .Task.Slot -}}",
        r#"{{"{{"}}"#,
        "{{`{{.X}}`}}",
        "{{if false}}{{.X}}{{end}}",
        "{{$.Task.ID}}",
        "{{$x := 1}}{{$x}}",
        r#"{{.Task.Slot | printf "%s"}}"#,
        "{{with .Task}}{{.ID}}{{end}}",
        "{{or 1 .X}}",
        "{{(.Task).ID}}",
        "{{range $k, $v := .Service.Labels}}{{$k}}{{break}}{{end}}",
        "{{with .Service.Labels}}{{range .}}{{.}}{{end}}{{end}}",
        "{{range .Task.ID | len}}x{{end}}",
        "{{len .Task.ID}}{{index .Task.Slot 0}}{{index . | print}}",
        r#"{{template "t"}}{{define "t"}}x{{end}}"#,
    ] {
        assert_eq!(error(valid), None, "{valid}");
    }
    for invalid in ["{{", "{{}}", "{{end}}", "{{if true}}", "{{$x}}", r#"{{"a":1}}"#, "{{{é}}}"] {
        assert_eq!(error(invalid), Some(TemplateError::Syntax), "{invalid}");
    }
    for invalid in ["{{ .Level }}", "{{.Service.Labels.x}}", "{{.Node.Name}}", "{{.Task.Slot.X}}"] {
        assert_eq!(error(invalid), Some(TemplateError::UnknownField), "{invalid}");
    }
    assert_eq!(error("{{ json . }}"), Some(TemplateError::UnknownFunction));
    for (invalid, expected) in [
        ("{{range .}}{{.Message}}{{end}}", TemplateError::NotACollection),
        ("{{- range $i, $e := .Task.Name -}}{{end}}", TemplateError::NotACollection),
        (r#"{{index . "level"}}"#, TemplateError::NotACollection),
        ("{{len .Node}}", TemplateError::NotACollection),
        (r#"{{template "slack.title" .}}"#, TemplateError::UnknownTemplate),
        ("{{if and .A .B}}x{{end}}", TemplateError::UnknownField),
        ("{{$.Level}}", TemplateError::UnknownField),
        ("{{if}}{{end}}", TemplateError::Syntax),
        ("{{break}}", TemplateError::Syntax),
    ] {
        assert_eq!(error(invalid), Some(expected), "{invalid}");
    }
}

#[test]
fn invalid_values_block_the_deploy() {
    let reason = |change: &dyn Fn(&mut Value)| {
        let mut body = sent_spec();
        change(&mut body);
        rejections(plan(&recording(body, stored()))).remove(0)
    };
    for constraint in ["node.labels.tier == ", "a==b", "node.role==a=b", "node.labels.x==a,b"] {
        assert_eq!(
            reason(&|s| s["TaskTemplate"]["Placement"]["Constraints"] = json!([constraint])),
            Rejection::InvalidConstraint(constraint.into())
        );
    }
    let condition = reason(&|s| s["TaskTemplate"]["RestartPolicy"]["Condition"] = "always".into());
    assert!(matches!(condition, Rejection::UnknownValue { .. }));
    let delay = reason(&|s| s["UpdateConfig"]["Delay"] = (-1).into());
    assert!(matches!(delay, Rejection::OutOfRange { .. }));
    let size = reason(&|s| s["Labels"]["a"] = "x".repeat(1_600_000).into());
    assert!(matches!(size, Rejection::TooLarge { .. }));
}

#[test]
fn service_on_a_bridge_network_blocks_the_deploy() {
    let mut body = sent_spec();
    body["TaskTemplate"]["Networks"] = json!([{ "Target": "shop_n" }]);
    let mut deploy = recording(body, stored());
    let network = json!({ "Name": "shop_n", "Driver": "bridge" });
    deploy.writes.push(write(StackObject::Network, WriteTarget::New("r".into()), network));
    assert_eq!(rejections(plan(&deploy)), [Rejection::LocalNetwork("shop_n".into())]);
}

#[test]
fn edits_are_validated_and_adjusted_like_deploys() {
    let service = json!({ "ID": "id-of-shop_web", "Version": { "Index": 7 }, "Spec": stored() });
    let documents = [Document::from_service(&service).unwrap()];
    let edit =
        |spec| Plan::new(ClusterNo(0), &documents, &Change::Spec(Box::new(spec)), &swarm().store());
    let invalid = edit(with(stored(), "Hostname", "{{.Name}}".into()));
    assert!(invalid.is_empty() && invalid.skipped.len() == 1);
    let mounts = json!([{ "Source": "/a", "Target": "/a", "Consistency": "cached" }]);
    let adjusted = edit(with(stored(), "Mounts", mounts));
    let expected = with(stored(), "Mounts", json!([{ "Source": "/a", "Target": "/a" }]));
    assert_eq!(adjusted.steps[0].after, expected);
}

#[test]
fn dropped_and_normalized_fields_leave_the_next_plan_empty() {
    let mut mount = json!({ "Type": "bind", "Source": "/tmp", "Target": "/t" });
    let current = with(stored(), "Mounts", json!([mount]));
    mount["Consistency"] = "cached".into();
    let mut body = with(sent_spec(), "Mounts", json!([mount]));
    body["EndpointSpec"]["Ports"][0]["Protocol"] = "TCP".into();
    let plan = plan(&recording(body, current));
    assert!(!plan.has_changes());
    let mut adjusted = plan.changes[0].warnings.clone();
    adjusted.retain(|warning| warning.id == WarningId::FieldAdjusted);
    assert_warnings(
        &adjusted,
        [expected!(FieldAdjusted, "Consistency"), expected!(FieldAdjusted, "Protocol")],
    );
}

#[test]
fn dropped_fields_depend_on_the_api_version() {
    let current = with(stored(), "Healthcheck", json!({ "Retries": 1 }));
    let body =
        with(sent_spec(), "Healthcheck", json!({ "Retries": 1, "StartInterval": 1_000_000 }));
    assert!(!plan_at("1.43", body.clone(), current.clone()).has_changes());
    assert!(plan_at("1.44", body, current).has_changes());

    let options = json!({ "Subpath": "a" });
    let mount =
        json!({ "Type": "volume", "Source": "v", "Target": "/v", "VolumeOptions": options });
    let subpath =
        |api| rejections(plan_at(api, with(sent_spec(), "Mounts", json!([mount])), stored()));
    assert!(matches!(subpath("1.44")[..], [Rejection::UnsupportedField { field: "Subpath", .. }]));
    assert_eq!(subpath("1.45"), []);
}

#[test]
fn volume_options_that_a_rollback_changes_are_shown_without_secrets() {
    let mounted = |spec, device: &str, password: &str| {
        let options = json!({ "device": device, "o": format!("user=a,password={password}") });
        let options = json!({ "DriverConfig": { "Options": options } });
        let mount =
            json!({ "Type": "volume", "Source": "data", "Target": "/d", "VolumeOptions": options });
        with(spec, "Mounts", json!([mount]))
    };
    let mut rollback =
        recording(mounted(sent_spec(), "/new", "hunter3"), mounted(stored(), "/old", "hunter2"));
    rollback.purpose = Purpose::Rollback;
    let plan = plan(&rollback);
    let change = expected!(VolumeOptionsIgnored, "(device /old → /new")
        .find(&plan.changes[0].warnings)
        .unwrap();
    assert!(!format!("{change:?}").contains("hunter"));
}

#[test]
fn own_aborted_deploy_does_not_outdate_the_next_plan() {
    let deploy = recording(with(sent_spec(), "Env", json!(["A=2"])), stored());
    let mut recorded_later = deploy.clone();
    recorded_later.drift = Some(unfinished(ago(1)));
    let later = plan(&recorded_later);
    assert!(later.warnings.iter().any(|w| w.id == WarningId::UnfinishedDeploy));
    assert!(!plan(&deploy).is_outdated_by(&later));
}
