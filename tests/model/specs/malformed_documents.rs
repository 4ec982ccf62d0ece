//! Tests that documents with fields of unexpected types produce a plan or an error, never a panic.

use std::{
    panic::{AssertUnwindSafe, catch_unwind},
    time::Duration,
};

use serde_json::{Value, json};
use skep::{
    action::{
        plan::{Change, Document, DocumentError, NodeChange, Plan, ScaleTo, parse_labels},
        spec::from_yaml,
    },
    cluster::{Availability, Role, Store, grant::ClusterNo, spec::changes},
};

use crate::{cluster_fixture::cluster, support::Sweep};

fn service() -> Value {
    let spec = |image: &str| {
        json!({
            "Name": "web", "Labels": { "a": "1" },
            "TaskTemplate": {
                "ContainerSpec": {
                    "Image": image, "Env": ["A=1"], "Args": ["run"],
                    "Secrets": [{ "SecretID": "id-of-pw", "SecretName": "pw", "File": { "Name": "pw" } }],
                    "Mounts": [{ "Type": "volume", "Source": "data", "Target": "/data" }],
                },
                "Placement": { "Constraints": ["node.role==worker"], "MaxReplicas": 2 },
                "Resources": { "Reservations": { "MemoryBytes": 1, "GenericResources": [
                    { "DiscreteResourceSpec": { "Kind": "gpu", "Value": 1 } }] } },
                "Networks": [{ "Target": "front" }],
                "ForceUpdate": 1,
            },
            "Mode": { "Replicated": { "Replicas": 2 } },
            "UpdateConfig": { "Parallelism": 1, "Order": "start-first" },
            "EndpointSpec": { "Ports": [{ "PublishedPort": 80, "TargetPort": 80, "PublishMode": "host" }] },
        })
    };
    json!({ "ID": "id-of-web", "Version": { "Index": 7 }, "Spec": spec("api:1"), "PreviousSpec": spec("api:0") })
}

fn node() -> Value {
    json!({ "ID": "id-of-n2", "Version": { "Index": 7 }, "Description": { "Hostname": "n2" },
        "Spec": { "Role": "worker", "Availability": "active", "Labels": { "a": "1" } } })
}

fn scalars() -> [Value; 3] {
    [json!("x"), json!(7), Value::Null]
}

fn collections() -> [Value; 3] {
    [json!([]), json!(["x"]), json!({})]
}

/// Returns a copy of `document` for every combination of a field, at any depth, and a replacement
/// value from `wrong`. Each copy comes with a description of the replacement.
fn malformed(document: &Value, wrong: &[Value]) -> Vec<(String, Value)> {
    fn collect_pointers(value: &Value, path: &str, all: &mut Vec<String>) {
        all.push(path.to_owned());
        match value {
            Value::Object(fields) => {
                fields.iter().for_each(|(key, field)| {
                    collect_pointers(field, &format!("{path}/{key}"), all)
                });
            }
            Value::Array(items) => {
                items
                    .iter()
                    .enumerate()
                    .for_each(|(n, item)| collect_pointers(item, &format!("{path}/{n}"), all));
            }
            _ => {}
        }
    }
    let mut all = Vec::new();
    collect_pointers(document, "", &mut all);
    let replace = |pointer: &String, wrong: &Value| {
        let mut odd = document.clone();
        *odd.pointer_mut(pointer).unwrap() = wrong.clone();
        (format!("{pointer} = {wrong}"), odd)
    };
    all.iter().flat_map(|pointer| wrong.iter().map(|wrong| replace(pointer, wrong))).collect()
}

fn store() -> Store {
    let swarm = cluster().manager("m1").node("n2").service("web", 2);
    swarm.secret("pw").network("front", "10.0.1.0/24").store()
}

fn count_plans(read: Result<Document, DocumentError>, all: &[Change], store: &Store) -> usize {
    let Ok(document) = read else { return 0 };
    let plan = |change| Plan::new(ClusterNo(0), std::slice::from_ref(&document), change, store);
    let plans = all.iter().map(plan).inspect(|plan| {
        for step in &plan.steps {
            let _ = (step.title(), changes(&step.before.to_string(), &step.after.to_string()));
            let _ = step.change.rebased(&step.before, &document.spec);
            let watch = Duration::from_secs(60);
            if plan.check_canary(watch).is_ok() {
                let canary = step.change.clone().with_canary(Some(watch));
                Plan::new(ClusterNo(0), std::slice::from_ref(&document), &canary, store);
            }
        }
    });
    plans.filter(|plan| !plan.is_empty()).count()
}

/// Returns true if `plan` does not panic.
fn does_not_panic(plan: impl FnOnce() -> usize) -> bool {
    catch_unwind(AssertUnwindSafe(plan)).is_ok()
}

#[test]
fn service_with_misplaced_scalars_does_not_panic() {
    plan_service_with(&scalars());
}

#[test]
fn service_with_misplaced_collections_does_not_panic() {
    plan_service_with(&collections());
}

fn plan_service_with(wrong: &[Value]) {
    let valid = Document::from_service(&service()).unwrap();
    let edited = |spec: &Value| {
        let mut spec = spec.clone();
        spec["Labels"] = json!({ "b": "2" });
        Box::new(spec)
    };
    let previous = || Box::new(valid.previous.clone().unwrap());
    let all = [
        Change::Scale(ScaleTo::Exactly(5)),
        Change::Image("api:2".into()),
        Change::Force,
        Change::Rollback,
        Change::Spec(edited(&valid.spec)),
        Change::Restore(previous()),
        Change::Undo(Box::new(valid.spec.clone()), previous()),
        Change::Canary(Box::new(Change::Force), Duration::from_secs(60)),
        Change::Policy(Box::new(json!({ "Parallelism": 3 }))),
        Change::Remove,
    ];
    let store = store();
    for change in &all {
        assert_eq!(
            count_plans(Ok(valid.clone()), std::slice::from_ref(change), &store),
            1,
            "{change:?}"
        );
    }
    for (pointer, odd) in Sweep::Ordinary.one_in(16, malformed(&service(), wrong)) {
        // The previous spec is used only to roll back and to show that a rollback is possible.
        let is_previous_spec = pointer.starts_with("/PreviousSpec");
        let changes = if is_previous_spec { &all[2..4] } else { &all[..] };
        let no_panic =
            does_not_panic(|| count_plans(Document::from_service(&odd), changes, &store));
        assert!(no_panic, "{pointer}");
        if is_previous_spec {
            continue;
        }
        // A user could also type the same mistake in the editor.
        let written = Change::Spec(Box::new(odd["Spec"].clone()));
        let no_panic = does_not_panic(|| count_plans(Ok(valid.clone()), &[written], &store));
        assert!(no_panic, "{pointer}, edited");
    }
}

#[test]
fn node_with_wrongly_typed_fields_does_not_panic() {
    let labels = parse_labels("zone=a").unwrap();
    let all = [
        Change::Node(NodeChange::Availability(Availability::Drain)),
        Change::Node(NodeChange::Role(Role::Manager)),
        Change::Node(NodeChange::Labels(labels.into_iter().map(|(k, v)| (k, Some(v))).collect())),
    ];
    let store = store();
    assert_eq!(count_plans(Document::from_node(&node()), &all, &store), all.len());
    for (pointer, odd) in malformed(&node(), &[scalars(), collections()].concat()) {
        let no_panic = does_not_panic(|| count_plans(Document::from_node(&odd), &all, &store));
        assert!(no_panic, "{pointer}");
    }
}

#[test]
fn type_error_names_the_field_and_its_actual_type() {
    let read = |pointer: &str, wrong: Value| {
        let mut odd = service();
        *odd.pointer_mut(pointer).unwrap() = wrong;
        Document::from_service(&odd).unwrap_err().to_string()
    };
    let mode = read("/Spec/Mode/Replicated", json!("x"));
    assert_eq!(mode, "Spec.Mode.Replicated is a string, not an object");
    assert_eq!(read("/Spec/TaskTemplate", json!([])), "Spec.TaskTemplate is a list, not an object");
    assert_eq!(read("/Spec", Value::Null), "Spec is missing");
}

/// Writing an identical spec would overwrite the previous spec and make a rollback impossible.
#[test]
fn change_without_effect_is_rejected() {
    let document = Document::from_service(&service()).unwrap();
    let [current, previous] =
        ["Spec", "PreviousSpec"].map(|spec| move || Box::new(service()[spec].clone()));
    for (change, expected) in [
        (Change::Image("api:1".into()), "already has the image"),
        (Change::Image(String::new()), "is empty"),
        (Change::Spec(current()), "nothing was changed"),
        (Change::Restore(current()), "already has this spec"),
        (Change::Undo(current(), current()), "nothing to undo"),
        (Change::Undo(previous(), current()), "already been undone"),
        (
            Change::Policy(Box::new(current()["UpdateConfig"].clone())),
            "already has this update policy",
        ),
    ] {
        let error = change.apply(&document).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    let labels = NodeChange::Labels([("a".to_owned(), Some("1".to_owned()))].into());
    assert!(Change::Node(labels).apply(&Document::from_node(&node()).unwrap()).is_err());
}

#[test]
fn invalid_edit_is_reported_with_its_line_number() {
    let original = json!({ "Name": "web", "Mode": { "Global": {} } });
    for (edited, expected) in [
        ("- web", "line 1: the spec must be a map"),
        ("Name: web\nMode: {}", "line 2: a service must have exactly one mode"),
        (
            "Name: web\nLabels:\n  Mode: x\nMode: {Replicated: {}}",
            "line 4: the mode can't be changed",
        ),
        ("Name: web\nMode: {Global: {}}\nUpdateConfig:\n\n# why\n  Order: first", "line 6: "),
    ] {
        let error = from_yaml(edited, &original).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
}
