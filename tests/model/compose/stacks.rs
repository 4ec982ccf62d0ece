//! Tests for stack plans: which objects are written and why tasks restart.

use std::sync::Arc;

use serde_json::{Value, json};
use skep::{
    action::{
        plan::{
            Blocker, ConfirmMode, Confirmation, CreatedIds, Details, Document, Purpose, ReadBack,
            RecordedWrite, Recording, SkipReason, StackAction, StackChange, StackPlan, Step,
            Target, Warning, WarningId, WriteTarget, WrittenObjects, matches_write,
        },
        spec::StackObject,
    },
    cluster::{
        Delta, NodeId, PublishMode,
        grant::ClusterNo,
        hosts::{NodeContents, NodeFacts, StoredImage},
        spec::template_fingerprint,
    },
    commands::{plan_text, stack_plan_json, write_grant},
};

use crate::{
    cluster_fixture::{Cluster, ago, cluster, drift},
    expected_warning::{assert_warnings, expected, warns},
};

pub fn swarm() -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("shop_web", 2);
    let template = template_fingerprint(&stored()).unwrap();
    c.last().template = template;
    for task in &mut c.tasks {
        Arc::make_mut(&mut task.spec).template = template;
    }
    c
}

/// Returns the spec of `shop_web` as the CLI sends it.
pub fn sent_spec() -> Value {
    json!({
        "Name": "shop_web",
        "Labels": { "com.docker.stack.image": "web:1", "com.docker.stack.namespace": "shop" },
        "TaskTemplate": {
            "ContainerSpec": { "Image": "web:1", "Env": ["A=1", "DB_PASSWORD=x"],
                "Privileges": { "CredentialSpec": null, "SELinuxContext": null } },
            "Resources": {}, "Placement": {}, "ForceUpdate": 0, "RestartPolicy": {},
            "Networks": [{ "Target": "shop_default", "Aliases": ["web"] }] },
        "Mode": { "Replicated": { "Replicas": 2 } },
        "UpdateConfig": { "Parallelism": 1, "MaxFailureRatio": 0.1 },
        "EndpointSpec": { "Ports": [
            { "TargetPort": 80, "PublishedPort": 8080 }, { "TargetPort": 81, "PublishedPort": 8081 } ] },
    })
}

/// Returns the spec of `shop_web` as the engine stores it.
pub fn stored() -> Value {
    json!({
        "Name": "shop_web",
        "Labels": { "com.docker.stack.namespace": "shop", "com.docker.stack.image": "web:1" },
        "TaskTemplate": {
            "ContainerSpec": { "Image": "web:1@sha256:aaaaaaaaaaaaaaaaaaaaaaaa", "Isolation": "default",
                "Env": ["DB_PASSWORD=x", "A=1"], "DNSConfig": {} },
            "Resources": { "Limits": {}, "Reservations": {} },
            "RestartPolicy": { "Condition": "any", "Delay": 5_000_000_000_u64, "MaxAttempts": 0 },
            "Placement": { "Platforms": [{ "OS": "linux", "Architecture": "amd64" }] },
            "Networks": [{ "Target": "net1", "Aliases": ["web"] }],
            "ForceUpdate": 0, "Runtime": "container" },
        "Mode": { "Replicated": { "Replicas": 2 } },
        "UpdateConfig": { "Parallelism": 1, "FailureAction": "pause", "Monitor": 5_000_000_000_u64,
            "MaxFailureRatio": 0.100_000_001_5, "Order": "stop-first" },
        "EndpointSpec": { "Mode": "vip", "Ports": [
            { "TargetPort": 81, "PublishedPort": 8081, "Protocol": "tcp", "PublishMode": "ingress" },
            { "TargetPort": 80, "PublishedPort": 8080, "Protocol": "tcp", "PublishMode": "ingress" } ] },
    })
}

pub fn write(kind: StackObject, target: WriteTarget, body: Value) -> RecordedWrite {
    RecordedWrite { kind, target, body, credentials: None }
}

/// Returns a deploy of `body` to a service whose current spec is `stored`.
pub fn recording(body: Value, stored: Value) -> Recording {
    let existing = WriteTarget::Existing { id: "id-of-shop_web".into(), version: 7 };
    let mut recording = Recording {
        stack: "shop".into(),
        writes: vec![write(StackObject::Service, existing, body)],
        ..Recording::default()
    };
    recording.unresolved = vec![("web:1".into(), "no such host".into())];
    let read = json!({ "ID": "id-of-shop_web", "Version": { "Index": 7 }, "Spec": stored });
    recording.known_objects.insert(StackObject::Service, read);
    let network = json!({ "Id": "net1", "Name": "shop_default", "Driver": "overlay" });
    recording.known_objects.insert(StackObject::Network, network);
    recording
}

pub fn plan(recording: &Recording) -> StackPlan {
    StackPlan::new(ClusterNo(0), recording, &swarm().store())
}

fn is_unschedulable(warning: &Warning) -> bool {
    warning.id == WarningId::Unschedulable
}

/// Plans a deploy after applying `change` to the spec, and returns the entry for the service.
fn changed(change: impl FnOnce(&mut Value)) -> StackChange {
    let mut body = sent_spec();
    change(&mut body);
    plan(&recording(body, stored())).changes.remove(0)
}

#[test]
fn identical_deploy_writes_nothing() {
    // The registry is unreachable, so the image keeps its digest.
    let plan = plan(&recording(sent_spec(), stored()));
    assert_eq!(
        plan.changes[0].action,
        StackAction::Unchanged,
        "{:?}",
        plan.changes[0].descriptions
    );
    assert!(!plan.has_changes() && plan.steps().is_empty());
    assert_eq!(plan.changes[0].warnings[0].id, WarningId::DigestKept);
}

#[test]
fn image_that_was_set_by_hand_is_reported_if_the_deploy_keeps_it() {
    for (in_file, current, sent, is_reported) in [
        ("web:1", "web:2", "web:2", true),
        ("web:1", "web:2", "web:1", false),
        ("web", "web:latest@sha256:aa", "web:latest@sha256:aa", false),
        ("docker.io/library/web:1", "web:1@sha256:aa", "web:1@sha256:aa", false),
    ] {
        let [body, stored] = [(sent_spec(), sent), (stored(), current)].map(|(mut spec, image)| {
            spec["Labels"]["com.docker.stack.image"] = in_file.into();
            spec["TaskTemplate"]["ContainerSpec"]["Image"] = image.into();
            spec
        });
        let warnings = plan(&recording(body, stored)).changes.remove(0).warnings;
        let kept = warnings.iter().find(|warning| warning.id == WarningId::ImageKept);
        let expected = is_reported.then_some(skep::action::plan::Severity::Note);
        assert_eq!(kept.map(|note| note.severity), expected, "{in_file} {current} {sent}");
    }
}

#[test]
fn unchanged_service_with_missing_tasks_is_reported_and_awaited() {
    let recording = recording(sent_spec(), stored());
    let plan = |swarm: Cluster| StackPlan::new(ClusterNo(0), &recording, &swarm.store());
    assert!(plan(swarm()).unconverged().is_empty());
    let mut short = swarm();
    short.tasks.pop();
    let plan = plan(short);
    assert!(!plan.has_changes() && plan.steps().is_empty());
    let names: Vec<String> = plan.unconverged().into_iter().map(|step| step.name).collect();
    assert_eq!(names, ["shop_web"]);
    assert!(warns!(plan.changes[0], TasksMissing, "1 of 2 tasks"));
}

#[test]
fn differences_are_described_and_restarts_are_counted() {
    let label = changed(|spec| spec["Labels"]["tier"] = "front".into());
    assert_eq!(label.descriptions, ["label tier=front added"]);
    assert_eq!((label.action, label.restarts), (StackAction::Update, Some(0)));
    assert_eq!(label.task_summary, "no tasks are affected");

    let env =
        changed(|spec| spec["TaskTemplate"]["ContainerSpec"]["Env"][1] = "DB_PASSWORD=y".into());
    assert_eq!(env.descriptions, ["env DB_PASSWORD changed (masked)"]);
    assert_eq!((env.restarts, &env.restart_reasons), (Some(2), &env.descriptions));
    let shown = format!(
        "{:?}{:?}{}",
        env.fields,
        env.diff_lines,
        plan_text(&plan(&recording(sent_spec(), stored())).outline("deploy shop".into(), ""))
    );
    assert!(!shown.contains("=y") && shown.contains("(changed)"), "{shown}");

    let port = changed(|spec| spec["EndpointSpec"]["Ports"][1]["PublishedPort"] = 9000.into());
    assert_eq!(port.descriptions, ["port 8081:81 → 9000:81"]);
    assert_eq!(port.restarts, Some(2));

    let policy = changed(|spec| spec["UpdateConfig"]["Parallelism"] = 2.into());
    assert_eq!(
        (policy.descriptions, policy.restarts),
        (vec!["update parallelism 1 → 2".into()], Some(0))
    );
    // Five seconds is the default for the restart delay, but not for the update delay.
    let mut slow = stored();
    slow["UpdateConfig"]["Delay"] = 5_000_000_000_u64.into();
    let delay = plan(&recording(sent_spec(), slow)).changes.remove(0);
    assert_eq!(delay.descriptions, ["update delay 5s → none"]);
}

/// The orchestrator keeps tasks whose node still meets the constraints.
#[test]
fn constraints_alone_restart_only_what_they_move() {
    let constrained = |constraint: &str| {
        changed(|spec| spec["TaskTemplate"]["Placement"] = json!({ "Constraints": [constraint] }))
    };
    assert_eq!(constrained("node.hostname!=elsewhere").restarts, Some(0));
    assert_eq!(constrained("node.hostname==m1").restarts, Some(1));
    let both = changed(|spec| {
        spec["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.hostname!=elsewhere"] });
        spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["A=2"]);
    });
    assert_eq!(both.restarts, Some(2));
}

#[test]
fn plan_shows_the_value_that_drift_is_reset_to() {
    let mut drifted = stored();
    drifted["Mode"]["Replicated"]["Replicas"] = 5.into();
    let mut body = sent_spec();
    body["Mode"] = json!({ "Replicated": {} });
    let change = plan(&recording(body, drifted)).changes.remove(0);
    assert_eq!(change.descriptions, ["replicas 5 → 1"]);
}

#[test]
fn mode_change_replaces_the_service_and_requires_typed_confirmation() {
    let mut body = sent_spec();
    body["Mode"] = json!({ "Global": {} });
    let plan = plan(&recording(body, stored()));
    assert_eq!(plan.changes[0].action, StackAction::Replace);
    // The removal is part of a deploy, so the old tasks are given time to stop.
    assert_eq!(plan.steps()[0].version, 0);
    assert_eq!(plan.changes[0].restarts, Some(2));
    assert_eq!(plan.confirm, ConfirmMode::Type("shop".into()));
    let titles: Vec<String> = plan.steps().iter().map(|step| step.title()).collect();
    assert_eq!(titles, ["remove shop_web", "create service shop_web"]);
    let grant = write_grant(ClusterNo(0), false, false).unwrap();
    assert!(plan.clone().approve(&grant, &Confirmation::Yes).is_err());
    assert!(plan.clone().approve(&grant, &Confirmation::Typed("shop".into())).is_ok());
    let other = write_grant(ClusterNo(1), false, false).unwrap();
    assert!(plan.approve(&other, &Confirmation::Typed("shop".into())).is_err());
}

#[test]
fn service_missing_from_the_files_stays_unless_pruned() {
    let mut orphan = recording(sent_spec(), stored());
    let old = json!({ "ID": "old", "Version": { "Index": 3 }, "Spec": {
        "Name": "shop_old", "Labels": { "com.docker.stack.namespace": "shop" } } });
    orphan.known_objects.insert(StackObject::Service, old);
    let without_prune = plan(&orphan);
    assert!(!without_prune.has_changes());
    assert_warnings(&without_prune.warnings, [expected!(NotInFiles, "shop_old")]);
    orphan.writes.push(write(
        StackObject::Service,
        WriteTarget::Removed("old".into()),
        Value::Null,
    ));
    let with_prune = plan(&orphan);
    assert_eq!(with_prune.count(StackAction::Remove), 1);
    assert_eq!(with_prune.confirm, ConfirmMode::Type("shop".into()));
    assert!(with_prune.warnings.is_empty(), "{:?}", with_prune.warnings);
}

#[test]
fn changes_to_immutable_objects_are_reported() {
    let mut recording = recording(sent_spec(), stored());
    let network = json!({ "Name": "shop_default", "Driver": "overlay", "Attachable": true });
    recording.writes.push(write(StackObject::Network, WriteTarget::New("r1".into()), network));
    for (kind, name) in [(StackObject::Config, "cfg"), (StackObject::Secret, "pw")] {
        let spec =
            |data: Value| json!({ "Name": format!("shop_{name}"), "Labels": {}, "Data": data });
        let existing = WriteTarget::Existing { id: name.into(), version: 2 };
        recording.writes.push(write(kind, existing, spec("bmV3".into())));
        let mut current = spec("b2xk".into());
        if kind == StackObject::Secret {
            current.as_object_mut().unwrap().remove("Data");
        }
        recording
            .known_objects
            .insert(kind, json!({ "ID": name, "Version": { "Index": 2 }, "Spec": current }));
    }
    let plan = plan(&recording);
    let find_change = |kind| plan.changes.iter().find(|change| change.kind == kind).unwrap();
    assert_eq!(find_change(StackObject::Network).action, StackAction::Unchanged);
    assert_warnings(
        &find_change(StackObject::Network).warnings,
        [expected!(ImmutableObjectKept, "network shop_default (attachable no → yes)")],
    );
    assert_eq!(find_change(StackObject::Config).descriptions, ["content changed"]);
    assert_warnings(&find_change(StackObject::Config).warnings, [expected!(ConfigChanged)]);
    assert_eq!(find_change(StackObject::Secret).action, StackAction::Unchanged);
    // The secret is checked before anything is written.
    let mut plan = plan;
    plan.check_secrets();
    let steps = plan.steps();
    assert_eq!(steps[0].target, Target::Object(StackObject::Secret, "pw".into()));
    assert_eq!(steps[0].after["Data"], "bmV3");
    let json = stack_plan_json(&plan).to_string();
    assert!(!json.contains("bmV3") && !json.contains("b2xk"), "{json}");
}

#[test]
fn placeholders_are_replaced_with_created_ids() {
    let mut spec = json!({ "TaskTemplate": {
        "ContainerSpec": { "Secrets": [{ "SecretID": "recorded1", "SecretName": "shop_pw" }] },
        "Networks": [{ "Target": "shop_front" }, { "Target": "net1" }] } });
    let mut created = CreatedIds::default();
    created.insert("recorded1", "real1");
    created.insert("shop_front", "net2");
    created.resolve_in(&mut spec);
    assert_eq!(spec["TaskTemplate"]["ContainerSpec"]["Secrets"][0]["SecretID"], "real1");
    assert_eq!(
        spec["TaskTemplate"]["Networks"],
        json!([{ "Target": "net2" }, { "Target": "net1" }])
    );
    let mut network = json!({ "Name": "shop_front" });
    created.resolve_in(&mut network);
    assert_eq!(network, json!({ "Name": "shop_front" }));
}

/// This check runs after a write whose response was lost.
#[test]
fn foreign_network_with_the_same_name_does_not_match_the_write() {
    let ours = json!({ "Name": "shop_back", "Labels": { "com.docker.stack.namespace": "shop" } });
    let mut recording = recording(sent_spec(), stored());
    recording.writes =
        vec![write(StackObject::Network, WriteTarget::New("r0".into()), ours.clone())];
    let step = plan(&recording).steps().remove(0);
    assert!(matches_write(&step, &ours));
    assert!(!matches_write(&step, &json!({ "Name": "shop_back", "Labels": {} })));
}

#[test]
fn new_service_matches_the_write_after_engine_normalization() {
    let mut body = sent_spec();
    body["TaskTemplate"]["Networks"][0]["Target"] = "net1".into();
    let mut recording = recording(sent_spec(), stored());
    recording.writes = vec![write(StackObject::Service, WriteTarget::New("r0".into()), body)];
    let step = plan(&recording).steps().remove(0);
    let mut current = stored();
    current["TaskTemplate"]["ContainerSpec"]["Image"] = "web:1".into();
    current["TaskTemplate"]["Placement"] = json!({});
    assert!(matches_write(&step, &current));
    // Only the engine knows the ID of the host network.
    let mut on_host = step.clone();
    on_host.after["TaskTemplate"]["Networks"][0]["Target"] = "host".into();
    assert!(matches_write(&on_host, &current));
    current["Mode"]["Replicated"]["Replicas"] = 3.into();
    assert!(!matches_write(&step, &current));
}

#[test]
fn json_output_has_the_documented_fields() {
    let mut body = sent_spec();
    body["Mode"]["Replicated"]["Replicas"] = 3.into();
    let json = stack_plan_json(&plan(&recording(body, stored())));
    assert_eq!((&json["stack"], &json["changed"]), (&json!("shop"), &json!(true)));
    let change = &json["changes"][0];
    assert_eq!((&change["kind"], &change["name"]), (&json!("service"), &json!("shop_web")));
    assert_eq!((&change["action"], &change["restarts"]), (&json!("update"), &json!(0)));
    let diff = json!([{ "path": "Mode.Replicated.Replicas", "before": 2, "after": 3 }]);
    assert_eq!(change["diff"], diff);
    assert!(change["warnings"].is_array() && json["warnings"].is_array());
}

#[test]
fn changed_config_content_blocks_the_deploy() {
    let mut recording = recording(sent_spec(), stored());
    let spec = |data: &str| json!({ "Name": "shop_cfg", "Labels": {}, "Data": data });
    let existing = WriteTarget::Existing { id: "cfg".into(), version: 2 };
    recording.writes.push(write(StackObject::Config, existing, spec("bmV3")));
    assert_eq!(plan(&recording).blockers, [Blocker::Vanished { kind: StackObject::Config }]);
    let read = json!({ "ID": "cfg", "Version": { "Index": 2 }, "Spec": spec("b2xk") });
    recording.known_objects.insert(StackObject::Config, read);
    assert_eq!(plan(&recording).blockers, [Blocker::ConfigChanged { name: "shop_cfg".into() }]);
}

/// A deploy that updated `shop_web` and created a service and a network.
struct Deployed {
    written: WrittenObjects,
    changed: Step,
    created: Step,
}

fn deployed() -> Deployed {
    let mut body = sent_spec();
    body["TaskTemplate"]["ContainerSpec"]["Image"] = "web:1@sha256:bbbbbbbbbbbbbbbbbbbbbbbb".into();
    let mut recording = recording(body, stored());
    let network = json!({ "Name": "shop_back", "Driver": "overlay" });
    recording.writes.push(write(StackObject::Network, WriteTarget::New("r1".into()), network));
    let mut new = sent_spec();
    new["Name"] = "shop_new".into();
    new["EndpointSpec"] = json!({});
    new["TaskTemplate"]["Networks"] = json!([{ "Target": "shop_back" }]);
    recording.writes.push(write(StackObject::Service, WriteTarget::New("r2".into()), new));
    let mut steps = plan(&recording).steps();
    let mut take_step =
        |name: &str| steps.remove(steps.iter().position(|s| s.name == name).unwrap());
    let network = take_step("shop_back");
    let created = take_step("shop_new");
    let changed = take_step("shop_web");
    let mut written = WrittenObjects::default();
    written.record(&network, true);
    written.record(&created, false);
    written.record(&changed, true);
    Deployed { written, changed, created }
}

pub fn existing_object(kind: StackObject, name: &str, spec: &Value) -> ReadBack {
    let mut raw = json!({ "ID": format!("id-of-{name}"), "Version": { "Index": 9 }, "Spec": spec });
    if kind == StackObject::Network {
        raw = json!({ "Id": format!("id-of-{name}"), "Name": name });
    }
    ReadBack::Found(Box::new(Document::from_object(kind, &raw).unwrap()))
}

#[test]
fn created_objects_are_distinguished_from_updated_objects() {
    let Deployed { mut written, created, .. } = deployed();
    assert!(
        written.created_service("shop_new")
            && !written.created_service("shop_web")
            && !written.is_all_new()
    );
    written = WrittenObjects::default();
    written.record(&created, true);
    assert!(written.is_all_new());
}

/// The update waits for the first new task, which never starts, so the other old
/// task keeps running.
#[test]
fn unschedulable_update_stops_only_the_first_batch() {
    let big = changed(|spec| {
        spec["TaskTemplate"]["Resources"] =
            json!({ "Reservations": { "MemoryBytes": 200_u64 << 30 } });
    });
    assert_eq!(big.restarts, Some(1));
    assert!(big.warnings.iter().any(is_unschedulable), "{:?}", big.warnings);
}

#[test]
fn unschedulable_new_service_causes_a_warning() {
    let new = |change: &dyn Fn(&mut Value), removed: &[&str]| {
        let mut body = sent_spec();
        (body["Name"], body["EndpointSpec"]) = ("shop_db".into(), json!({}));
        change(&mut body);
        let mut recording = recording(sent_spec(), stored());
        let new = write(StackObject::Service, WriteTarget::New("r1".into()), body);
        recording.writes.push(new);
        for name in removed {
            let removal = WriteTarget::Removed(format!("id-of-{name}"));
            recording.writes.push(write(StackObject::Service, removal, Value::Null));
            let read = json!({ "ID": format!("id-of-{name}"), "Spec": { "Name": name } });
            recording.known_objects.insert(StackObject::Service, read);
        }
        let mut c = swarm().service("shop_proxy", 2).port(80);
        c.last().ports[0].mode = PublishMode::Host;
        let plan = StackPlan::new(ClusterNo(0), &recording, &c.store());
        let change = plan.changes.into_iter().find(|change| change.name == "shop_db").unwrap();
        (change.task_summary, change.warnings.iter().any(is_unschedulable))
    };
    let expected = |touches: &str, is_warned: bool| (touches.to_owned(), is_warned);
    assert_eq!(new(&|_| {}, &[]), expected("2 replicas start", false));
    let label = json!(["node.labels.db==true"]);
    let constraint = |spec: &mut Value| {
        spec["TaskTemplate"]["Placement"]["Constraints"] = label.clone();
    };
    assert_eq!(new(&constraint, &[]), expected("2 replicas stay pending", true));
    let global = |spec: &mut Value| {
        constraint(spec);
        spec["Mode"] = json!({ "Global": {} });
    };
    assert_eq!(new(&global, &[]).0, "no task starts");
    assert!(new(&global, &[]).1);
    let port = |spec: &mut Value| {
        spec["EndpointSpec"] = json!({ "Ports": [
            { "PublishMode": "host", "PublishedPort": 80, "TargetPort": 80 }] });
    };
    assert_eq!(new(&port, &[]), expected("2 replicas stay pending", true));
    assert_eq!(
        new(&port, &["shop_proxy"]),
        expected("2 replicas start", false),
        "the removed service releases the port"
    );
}

/// Writes with an unknown outcome are undone too. Later changes by others are left alone.
#[test]
fn rollback_undoes_only_what_the_deploy_wrote() {
    let Deployed { written, changed, created } = deployed();
    let network = existing_object(StackObject::Network, "shop_back", &Value::Null);
    let web = |spec: &Value| existing_object(StackObject::Service, "shop_web", spec);
    // The engine stores the network by ID.
    let mut new = created.after.clone();
    new["TaskTemplate"]["Networks"][0]["Target"] = "id-of-shop_back".into();
    let new = existing_object(StackObject::Service, "shop_new", &new);
    let rollback = |found: &[ReadBack]| plan(&Recording::rollback("shop", &written, found));
    let action = |plan: &StackPlan, name: &str| {
        plan.changes.iter().find(|change| change.name == name).map(|change| change.action)
    };

    let found = [network.clone(), new.clone(), web(&changed.after)];
    let undone = rollback(&found);
    assert_eq!(action(&undone, "shop_back"), Some(StackAction::Remove));
    assert_eq!(action(&undone, "shop_new"), Some(StackAction::Remove));
    assert_eq!(action(&undone, "shop_web"), Some(StackAction::Update));
    let web_rollback = undone.steps().into_iter().find(|step| step.name == "shop_web").unwrap();
    assert_eq!(web_rollback.after, stored(), "the spec is restored exactly, including the digest");
    assert_eq!(written.unrestored(&found).len(), 3);
    let Purpose::Undo(services) = Recording::rollback("shop", &written, &found).purpose else {
        panic!("expected an undo")
    };
    let services: Vec<&str> = services.iter().map(|(id, _)| id.as_str()).collect();
    assert_eq!(services, ["id-of-shop_new", "id-of-shop_web"]);

    // Someone else changed one service and the engine rolled back the other, so neither is undone.
    let mut scaled = created.after.clone();
    scaled["Mode"]["Replicated"]["Replicas"] = 5.into();
    let found =
        [network, existing_object(StackObject::Service, "shop_new", &scaled), web(&stored())];
    let partial = rollback(&found);
    // The service that was rolled back is listed as unchanged.
    let expected = (None, Some(StackAction::Unchanged));
    assert_eq!((action(&partial, "shop_new"), action(&partial, "shop_web")), expected);
    assert_eq!(partial.warnings, [SkipReason::Changed.warning(StackObject::Service, "shop_new")]);
    let messages = written.unrestored(&found);
    assert_eq!(messages[1], "service shop_new (changed by another update)");

    // Missing objects count as restored, unless a write to them may still be in flight.
    let found = [ReadBack::NotFound, ReadBack::NotFound, web(&stored())];
    assert!(!rollback(&found).has_changes());
    let messages = written.unrestored(&found);
    assert!(
        messages.len() == 1 && messages[0].contains("shop_new (the write may still take effect"),
        "{messages:?}"
    );
    let mut resolved = written.clone();
    resolved.clear_unknown_outcomes(&written);
    assert!(resolved.unrestored(&found).is_empty());
}

/// Tasks that the failed update did not replace already run the restored spec.
#[test]
fn rollback_restarts_only_replaced_tasks() {
    let Deployed { written, changed, .. } = deployed();
    let mut swarm = swarm();
    for (task, source_spec) in swarm.tasks.iter_mut().zip([&stored(), &changed.after]) {
        Arc::make_mut(&mut task.spec).template = template_fingerprint(source_spec).unwrap();
    }
    let raw = json!({
        "ID": "id-of-shop_web", "Version": { "Index": 9 }, "Spec": changed.after,
        "PreviousSpec": stored(),
    });
    let id = swarm.last().id.clone();
    let mut document = Document::from_service(&raw).unwrap();
    document.target = id.into();
    let found = [ReadBack::NotFound, ReadBack::NotFound, ReadBack::Found(Box::new(document))];
    let rollback = Recording::rollback("shop", &written, &found);
    let rollback = StackPlan::new(ClusterNo(0), &rollback, &swarm.store());
    let web = rollback.changes.iter().find(|change| change.name == "shop_web").unwrap();
    assert_eq!(web.restarts, Some(1), "{}", web.task_summary);
    assert!(web.task_summary.starts_with("1 running task is replaced"), "{}", web.task_summary);
}

/// The engine would eventually reject the removal of a network that a service still uses.
#[test]
fn rollback_keeps_objects_that_are_now_in_use() {
    let Deployed { written, changed, .. } = deployed();
    let mut swarm = swarm();
    swarm.last().networks = vec!["id-of-shop_back".into()];
    let store = swarm.store();
    let mut joined = changed.after.clone();
    joined["TaskTemplate"]["Networks"] = json!([{ "Target": "id-of-shop_back" }]);
    let found = [
        existing_object(StackObject::Network, "shop_back", &Value::Null),
        ReadBack::NotFound,
        existing_object(StackObject::Service, "shop_web", &joined),
    ];
    let rollback = Recording::rollback("shop", &written, &found);
    let rollback = StackPlan::new(ClusterNo(0), &rollback, &store);
    assert!(!rollback.has_changes(), "{:?}", rollback.changes);
    assert!(
        rollback.warnings.contains(
            &SkipReason::UsedBy("shop_web".into()).warning(StackObject::Network, "shop_back")
        ),
        "{:?}",
        rollback.warnings
    );
}

#[test]
fn rollback_restores_changes_made_between_two_plans_of_a_deploy() {
    let Deployed { mut written, changed, .. } = deployed();
    let mut hotfix_spec = changed.after.clone();
    hotfix_spec["Labels"]["hotfix"] = "1".into();
    let second_write = plan(&recording(sent_spec(), hotfix_spec.clone())).steps().remove(0);
    written.record(&second_write, true);
    let found = [
        ReadBack::NotFound,
        ReadBack::NotFound,
        existing_object(StackObject::Service, "shop_web", &second_write.after),
    ];
    let rollback = plan(&Recording::rollback("shop", &written, &found));
    assert_eq!(rollback.steps().remove(0).after, hotfix_spec);
}

/// Checking a secret requires a write, so a deploy without changes skips the check by default.
#[test]
fn secrets_are_checked_before_a_write_or_when_asked_for() {
    let mut equal = recording(sent_spec(), stored());
    let spec = json!({ "Name": "shop_pw", "Labels": {}, "Data": "bmV3" });
    let existing = WriteTarget::Existing { id: "pw".into(), version: 2 };
    equal.writes.push(write(StackObject::Secret, existing, spec));
    let read = json!({ "ID": "pw", "Version": { "Index": 2 }, "Spec": { "Name": "shop_pw", "Labels": {} } });
    equal.known_objects.insert(StackObject::Secret, read);
    let mut unchanged = plan(&equal);
    assert!(unchanged.steps().is_empty());
    unchanged.check_secrets();
    assert_eq!(unchanged.steps().len(), 1);
    equal.writes[0].body["Mode"]["Replicated"]["Replicas"] = 3.into();
    let names: Vec<String> = plan(&equal).steps().into_iter().map(|step| step.name).collect();
    assert_eq!(names, ["shop_pw", "shop_web"]);
}

#[test]
fn plan_reports_which_reachable_nodes_have_a_new_image() {
    let node_images = |node: &str, references: &[&str]| {
        let tags = references.iter().map(|reference| Arc::from(*reference)).collect();
        let images = vec![StoredImage { tags, ..StoredImage::default() }];
        (NodeId::from(node), NodeContents { images, ..NodeContents::default() })
    };
    let describe = |image: &str, nodes: Vec<(NodeId, NodeContents)>| {
        let mut body = sent_spec();
        body["TaskTemplate"]["ContainerSpec"]["Image"] = image.into();
        let mut recording = recording(body, stored());
        recording.unresolved = vec![(image.into(), "no such host".into())];
        let mut store = swarm().store();
        let nodes = nodes.into_iter().collect();
        store.apply(Delta::NodeFacts(NodeFacts { nodes, ..NodeFacts::default() }.into()), ago(0));
        let plan = StackPlan::new(ClusterNo(0), &recording, &store);
        let warns_of_missing_image = warns!(plan, ImageNotRunning);
        (plan.images.join("; "), warns_of_missing_image)
    };
    let both = || {
        vec![
            node_images("id-of-m1", &["web:2", "web@sha256:bb"]),
            node_images("id-of-n2", &["web:1"]),
        ]
    };
    let split = "is already on m1 and must be pulled on n2";
    assert_eq!(describe("web:2", both()), (format!("web:2 {split}"), false));
    assert_eq!(describe("web:2@sha256:bb", both()), (format!("web:2 {split}"), false));
    let nowhere = "web:3 must be pulled on m1, n2";
    assert_eq!(describe("web:3", both()), (nowhere.into(), true));
    assert_eq!(describe("web:3", Vec::new()), (String::new(), true));
    assert_eq!(describe("web:1", both()).0, "", "the image is unchanged");
}

#[test]
fn plan_warns_when_it_reverts_drift() {
    let warnings = |path: &str| {
        let mut body = sent_spec();
        body["Mode"]["Replicated"]["Replicas"] = 4.into();
        let mut recording = recording(body, stored());
        recording.drift = Some(drift(path, ago(60)));
        let plan = StackPlan::new(ClusterNo(0), &recording, &swarm().store());
        expected!(RevertsDrift)
            .find(&plan.changes[0].warnings)
            .map(|found| found.details.clone().unwrap())
    };
    let changes = vec!["image web:1 → web:2".into()];
    let by = Some("ann: update image".into());
    assert_eq!(warnings("Mode.Replicated.Replicas"), Some(Details::RevertedDrift { changes, by }));
    assert_eq!(warnings("TaskTemplate.ContainerSpec.Image"), None);
}
