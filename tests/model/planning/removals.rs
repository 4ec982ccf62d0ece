//! Tests for removal plans and for detecting that a removal has finished.

use serde_json::json;
use skep::{
    action::{
        follow::{ActionTracker, Phase},
        plan::{
            Blocker, Change, ConfirmMode, Document, Plan, Purpose, RecordedWrite, Recording,
            StackPlan, WriteTarget,
        },
        spec::StackObject,
    },
    cluster::{Delta, Reference, StatePart, grant::ClusterNo},
};

use crate::{
    cluster_fixture::{Cluster, NOW, cluster},
    expected_warning::{expected, warns},
};

fn swarm() -> Cluster {
    let mut swarm = cluster()
        .manager("m1")
        .service("web", 2)
        .network("front", "10.0.1.0/24")
        .network("mesh", "10.0.0.0/24")
        .secret("key")
        .secret("spare");
    swarm.networks[1].ingress = true;
    let key = swarm.secrets[0].id.clone();
    let web = swarm.last();
    web.secrets.push(Reference { id: key, name: "key".into() });
    swarm
}

fn plan(kind: StackObject, id: &str) -> Plan {
    let raw = json!({ "ID": id, "Id": id, "Version": { "Index": 1 }, "Name": id,
        "Spec": { "Name": id.trim_start_matches("id-of-") } });
    let document = Document::from_object(kind, &raw).unwrap();
    Plan::new(ClusterNo(0), &[document], &Change::Remove, &swarm().store())
}

#[test]
fn service_removal_requires_its_name_and_finishes_when_it_is_gone() {
    let plan = plan(StackObject::Service, "id-of-web");
    assert_eq!((&*plan.title, &plan.confirm), ("remove web", &ConfirmMode::Type("web".into())));
    let step = &plan.steps[0];
    assert_eq!(
        (&*step.task_summary, &*step.command),
        ("2 running tasks stop", "docker service rm web")
    );
    assert!(warns!(plan, UndoEndsWithSession), "{:?}", plan.warnings);

    let mut follow = ActionTracker::new(step, NOW);
    follow.mark_applied(1);
    follow.update(&swarm().store(), NOW);
    assert_eq!(follow.phase, Phase::Converging);
    follow.update(&cluster().manager("m1").store(), NOW);
    assert_eq!(follow.phase, Phase::Done);
}

#[test]
fn objects_in_use_are_rejected_and_secret_removal_requires_its_name() {
    for (kind, id, reason) in [
        (StackObject::Secret, "id-of-key", "service web uses it"),
        (StackObject::Network, "id-of-mesh", "published ports need the ingress network"),
    ] {
        let refused = plan(kind, id);
        assert!(
            refused.is_empty() && refused.skipped[0].to_string().contains(reason),
            "{:?}",
            refused.skipped
        );
    }
    assert_eq!(plan(StackObject::Secret, "id-of-spare").confirm, ConfirmMode::Type("spare".into()));
    assert_eq!(plan(StackObject::Network, "id-of-front").confirm, ConfirmMode::Yes);
}

/// After a secret is replaced, the previous spec refers to the removed secret and
/// can't start tasks.
#[test]
fn missing_secret_is_rejected_and_edited_secret_name_is_resolved() {
    let spec = |secret: &str, name: &str| {
        json!({ "Name": "web", "Mode": { "Replicated": { "Replicas": 2 } }, "TaskTemplate": { "ContainerSpec": {
            "Image": "api:1", "Secrets": [{ "SecretID": secret, "SecretName": name, "File": { "Name": "k" } }] } } })
    };
    let raw = json!({ "ID": "id-of-web", "Version": { "Index": 3 }, "Spec": spec("id-of-key", "key"),
        "PreviousSpec": spec("id-of-old", "old") });
    let web = Document::from_service(&raw).unwrap();
    let store = swarm().store();
    let plan =
        |change: Change| Plan::new(ClusterNo(0), std::slice::from_ref(&web), &change, &store);
    let rollback = plan(Change::Rollback);
    assert!(
        rollback.is_empty()
            && rollback.skipped[0].to_string().contains("secret old no longer exists"),
        "{:?}",
        rollback.skipped
    );

    let edited = plan(Change::Spec(Box::new(spec("id-of-key", "spare"))));
    let secret = &edited.steps[0].after["TaskTemplate"]["ContainerSpec"]["Secrets"][0];
    assert_eq!(secret["SecretID"], "id-of-spare");
    let wrong = plan(Change::Spec(Box::new(spec("id-of-key", "nothing"))));
    assert!(
        wrong.skipped[0].to_string().contains("no such secret: nothing"),
        "{:?}",
        wrong.skipped
    );
}

/// The secret was recreated under the same name. Docker would use the new secret too.
#[test]
fn recreated_service_uses_current_secrets_and_configs() {
    let spec = json!({ "Name": "rc", "Mode": { "Replicated": { "Replicas": 1 } }, "TaskTemplate": { "ContainerSpec": {
        "Image": "api:1",
        "Secrets": [{ "SecretID": "id-of-old", "SecretName": "key", "File": { "Name": "k" } },
            { "SecretID": "id-of-spare", "SecretName": "spare", "File": { "Name": "s" } }] } } });
    let plan_recreation = |spec: &serde_json::Value| {
        let recording = Recording {
            stack: "rc".into(),
            purpose: Purpose::Rollback,
            writes: vec![RecordedWrite {
                kind: StackObject::Service,
                target: WriteTarget::New(String::new()),
                body: spec.clone(),
                credentials: None,
            }],
            ..Recording::default()
        };
        StackPlan::new(ClusterNo(0), &recording, &swarm().store())
    };
    let plan = plan_recreation(&spec);
    assert!(plan.blockers.is_empty(), "{:?}", plan.blockers);
    let secrets = &plan.steps()[0].after["TaskTemplate"]["ContainerSpec"]["Secrets"];
    assert_eq!(
        (&secrets[0]["SecretID"], &secrets[1]["SecretID"]),
        (&"id-of-key".into(), &"id-of-spare".into())
    );
    let renewed = expected!(ReferencesRenewed, "rc uses the current secret key, because");
    assert!(renewed.is_in(&plan.warnings), "{:?}", plan.warnings);
    // No secret has this name.
    let mut lost = spec;
    lost["TaskTemplate"]["ContainerSpec"]["Secrets"][0]["SecretName"] = "nothing".into();
    assert!(matches!(plan_recreation(&lost).blockers[0], Blocker::MissingReference { .. }));
}

#[test]
fn removal_warns_about_previous_specs_and_unreadable_services() {
    let mut swarm = swarm();
    swarm.last().previous_references.push("id-of-spare".into());
    let mut store = swarm.store();
    store.apply(Delta::Incomplete(StatePart::Services, "1 of 2 can't be read".into()), NOW);
    let raw =
        json!({ "ID": "id-of-spare", "Version": { "Index": 1 }, "Spec": { "Name": "spare" } });
    let document = Document::from_object(StackObject::Secret, &raw).unwrap();
    let plan = Plan::new(ClusterNo(0), &[document], &Change::Remove, &store);
    assert!(warns!(plan, RollbackNeedsObject, "secret"), "{:?}", plan.warnings);
    assert!(warns!(plan, IncompleteData, "all services."), "{:?}", plan.warnings);
}
