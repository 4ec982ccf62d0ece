//! The draft behind the service form, and the plan that creates a service.

use serde_json::{Value, json};
use skep::{
    action::{
        follow::{ActionTracker, Phase},
        plan::{
            Change, Document, Draft, FORM_SECTIONS, FormRow, InputError, Plan, ReadBack, Refusal,
            Target,
        },
    },
    cluster::{Store, grant::ClusterNo, spec::ParseElementError},
};

use crate::{
    cluster_fixture::{Cluster, NOW, cluster},
    expected_warning::warns,
};

fn swarm() -> Cluster {
    let nodes = cluster().manager("m1").node("n2").node("n3");
    let objects = nodes.network("back", "10.0.1.0/24").network("front", "10.0.2.0/24");
    objects
        .secret("key")
        .secret("key2")
        .config("site")
        .service("api", 1)
        .service("web", 1)
        .port(443)
}

pub fn store() -> Store {
    swarm().store()
}

pub fn spec() -> Value {
    json!({
        "Name": "api",
        "Labels": { "com.docker.stack.namespace": "shop", "team": "hive" },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "shop/api:1.8",
                "Env": ["LOG=info", "DB_PASSWORD=hunter2"],
                "Mounts": [{ "Type": "volume", "Source": "data", "Target": "/data",
                    "VolumeOptions": { "Labels": { "a": "b" } }, "Future": 1 }],
                "Secrets": [{ "File": { "Name": "key", "UID": "0", "GID": "0", "Mode": 0o440 },
                    "SecretID": "id-of-key", "SecretName": "key" }],
            },
            "Resources": { "Limits": { "NanoCPUs": 250_000_000, "MemoryBytes": 64 << 20 } },
            "Placement": { "Constraints": ["node.role==worker"] },
            "Networks": [{ "Target": "id-of-back", "Aliases": ["api"] }],
            "Future": { "x": 1 },
        },
        "Mode": { "Replicated": { "Replicas": 1 } },
        "UpdateConfig": { "Parallelism": 2, "Delay": 90_000_000_000_u64 },
        "EndpointSpec": { "Ports": [{ "Name": "http", "Protocol": "tcp", "TargetPort": 80,
            "PublishedPort": 8080, "PublishMode": "ingress" }] },
    })
}

pub fn document(spec: Value) -> Document {
    Document::from_service(&json!({ "ID": "id-of-api", "Version": { "Index": 7 }, "Spec": spec }))
        .unwrap()
}

fn rows(draft: &Draft, label: &str) -> Vec<FormRow> {
    let all = FORM_SECTIONS.iter().flat_map(|section| draft.rows(section));
    all.filter(|row| row.setting().label == label).collect()
}

/// Sets the value with this label, or adds an entry to the list with this label.
fn set(draft: &mut Draft, label: &str, text: &str) -> Result<(), InputError> {
    draft.set(*rows(draft, label).last().unwrap(), text, &store())
}

fn plan(draft: &Draft, store: &Store) -> Plan {
    let (document, change) = draft.change(store).unwrap();
    Plan::new(ClusterNo(0), &[document], &change, store)
}

#[test]
fn each_input_changes_only_its_own_field() {
    let container = "/TaskTemplate/ContainerSpec";
    let file = |name| json!({ "Name": name, "UID": "0", "GID": "0", "Mode": 0o444 });
    for (label, text, parent, key, expected) in [
        ("variable", "LOG=a=b c", container, "Env", json!(["LOG=a=b c", "DB_PASSWORD=hunter2"])),
        ("command", "sh -c 'sleep 1'", container, "Args", json!(["sh", "-c", "sleep 1"])),
        ("port", "9000:80", "/EndpointSpec/Ports/0", "PublishedPort", json!(9000)),
        ("port", "8080:81", "/EndpointSpec/Ports/0", "TargetPort", json!(81)),
        ("mount", "other:/data/", "/TaskTemplate/ContainerSpec/Mounts/0", "Source", json!("other")),
        ("memory limit", "128M", "/TaskTemplate/Resources/Limits", "MemoryBytes", json!(128 << 20)),
        (
            "CPU reservation",
            "0.5",
            "/TaskTemplate/Resources",
            "Reservations",
            json!({ "NanoCPUs": 500_000_000 }),
        ),
        (
            "config",
            "site:/etc/site",
            container,
            "Configs",
            json!([{ "File": file("/etc/site"), "ConfigID": "id-of-site", "ConfigName": "site" }]),
        ),
        (
            "network",
            "front",
            "/TaskTemplate",
            "Networks",
            json!([{ "Target": "id-of-back", "Aliases": ["api"] }, { "Target": "front" }]),
        ),
        ("mount", "other:/data", "/TaskTemplate/ContainerSpec/Mounts/0", "Source", json!("other")),
        ("label", "team=bees", "/Labels", "team", json!("bees")),
        ("delay", "30s", "/UpdateConfig", "Delay", json!(30_000_000_000_u64)),
        ("order", "start", "/UpdateConfig", "Order", json!("start-first")),
    ] {
        let mut draft = Draft::edit(document(spec()), &store());
        set(&mut draft, label, text).unwrap();
        let mut after = spec();
        after.pointer_mut(parent).unwrap()[key] = expected;
        assert_eq!(plan(&draft, &store()).steps[0].after, after, "{label}");
    }
}

#[test]
fn another_spelling_of_an_entry_changes_nothing() {
    for (label, text) in [
        ("mount", "data://data/."),
        ("constraint", "Node.Role == worker"),
        ("secret", "key:/run/secrets/key"),
        ("network", "name=id-of-back,alias=api"),
    ] {
        let mut draft = Draft::edit(document(spec()), &store());
        set(&mut draft, label, text).unwrap();
        assert_eq!(draft.spec(&store()), Ok(spec()), "{label}");
    }
}

#[test]
fn replacement_keeps_the_options_that_it_does_not_set() {
    let secret = "source=key2,target=token,uid=5,mode=0400";
    let volume = "type=volume,src=v,dst=/v,readonly,volume-nocopy";
    let shared = "type=volume,src=v,dst=/v,volume-driver=local,volume-opt=device=/srv/live";
    for (label, old, new, expected) in [
        ("secret", secret, "key:token", "source=key,target=token,uid=5,mode=0400"),
        ("secret", secret, "src=key,target=token,mode=0444", "source=key,target=token,uid=5"),
        ("mount", volume, "w:/v", "type=volume,src=w,dst=/v,readonly,volume-nocopy"),
        ("mount", volume, "w:/v:rw", "type=volume,src=w,dst=/v,volume-nocopy"),
        ("mount", shared, "w:/v", "type=volume,src=w,dst=/v,volume-driver=local"),
        ("mount", volume, "/srv:/v", "/srv:/v:ro"),
    ] {
        let entry = |texts: &[&str]| {
            let mut draft = Draft::empty(&store());
            texts.iter().for_each(|text| set(&mut draft, label, text).unwrap());
            draft.spec(&store()).unwrap()
        };
        assert_eq!(entry(&[old, new]), entry(&[expected]), "{new}");
    }
}

#[test]
fn option_is_reset_by_deleting_it_from_the_entry_but_not_by_the_short_notation() {
    for (text, mode) in [("key2:key", 0o440), ("source=key2,target=key", 0o444)] {
        let mut draft = Draft::edit(document(spec()), &store());
        draft.set(rows(&draft, "secret")[0], text, &store()).unwrap();
        let spec = draft.spec(&store()).unwrap();
        assert_eq!(spec["TaskTemplate"]["ContainerSpec"]["Secrets"][0]["File"]["Mode"], mode);
    }
}

#[test]
fn health_check_is_set_in_each_notation_and_cleared() {
    for (text, test) in [
        ("curl -f 'http://h/' || exit 1", json!(["CMD-SHELL", "curl -f 'http://h/' || exit 1"])),
        ("CMD /check 'a b'", json!(["CMD", "/check", "a b"])),
        ("none", json!(["NONE"])),
        ("CMD-SHELL none", json!(["CMD-SHELL", "none"])),
    ] {
        let mut draft = Draft::edit(document(spec()), &store());
        set(&mut draft, "test", text).unwrap();
        set(&mut draft, "interval", "5s").unwrap();
        assert_eq!(draft.text(rows(&draft, "test")[0]), text);
        let mut after = spec();
        after["TaskTemplate"]["ContainerSpec"]["Healthcheck"] =
            json!({ "Test": test, "Interval": 5_000_000_000_u64 });
        assert_eq!(plan(&draft, &store()).steps[0].after, after);
        ["test", "interval"].iter().for_each(|label| set(&mut draft, label, "").unwrap());
        assert_eq!(draft.spec(&store()).unwrap(), spec());
    }
}

#[test]
fn entries_are_shown_as_they_can_be_typed() {
    for (label, text) in [
        ("port", "9000:53/udp"),
        ("port", "81"),
        ("port", "mode=host,target=82,published=82"),
        ("mount", "/etc/hosts:/hosts:ro"),
        ("mount", "type=tmpfs,dst=/tmp,tmpfs-size=1024"),
        ("mount", r#"type=volume,src=v,dst=/v,"volume-opt=o=addr=a,rw""#),
        ("secret", "key2:token"),
        ("secret", "source=key2,target=token,uid=5,mode=0400"),
        ("network", "name=front,alias=a,alias=b"),
    ] {
        let mut draft = Draft::empty(&store());
        set(&mut draft, label, text).unwrap();
        assert_eq!(draft.text(rows(&draft, label)[0]), text);
    }
}

#[test]
fn port_range_becomes_one_entry_per_port() {
    for (range, expected) in
        [("7000-7001:70-71/udp", ["7000:70/udp", "7001:71/udp"]), ("70-71", ["70", "71"])]
    {
        let mut draft = Draft::empty(&store());
        set(&mut draft, "port", range).unwrap();
        let entries =
            rows(&draft, "port").into_iter().filter(|row| matches!(row, FormRow::Entry(..)));
        assert_eq!(entries.map(|row| draft.text(row)).collect::<Vec<_>>(), expected);
    }
}

#[test]
fn invalid_input_leaves_the_draft_unchanged() {
    let mut draft = Draft::edit(document(spec()), &store());
    for (label, text) in [
        ("variable", "LOG"),
        ("variable", "A=<hidden 9>"),
        ("port", "70000:80"),
        ("port", "81:81/quic"),
        ("port", "7000-7002:70-71"),
        ("port", "7002-7000"),
        ("port", "1-65535"),
        ("memory limit", "1M"),
        ("CPU limit", "-1"),
        ("delay", "30"),
        ("order", "st"),
        ("constraint", "zone"),
        ("network", "nowhere"),
        ("command", "sh -c 'x"),
        ("image", ""),
    ] {
        assert!(set(&mut draft, label, text).is_err(), "{label}: {text}");
    }
    let missing = Refusal::NoSuchObject { kind: "secret", name: "nope".into() };
    assert_eq!(set(&mut draft, "secret", "nope"), Err(missing.into()));
    let relative = ParseElementError::RelativePath("./data".into());
    assert_eq!(set(&mut draft, "mount", "./data:/data"), Err(relative.into()));
    assert_eq!(draft.spec(&store()), Ok(spec()));
}

#[test]
fn value_that_is_set_and_cleared_leaves_no_trace() {
    let mut original = spec();
    original.as_object_mut().unwrap().remove("UpdateConfig");
    let mut draft = Draft::edit(document(original.clone()), &store());
    for (label, text) in [("memory reservation", "8M"), ("config", "site"), ("delay", "5s")] {
        set(&mut draft, label, text).unwrap();
        draft.set(rows(&draft, label)[0], "", &store()).unwrap();
    }
    assert!(!draft.is_changed());
    assert_eq!(draft.spec(&store()), Ok(original));
}

#[test]
fn first_update_policy_still_replaces_one_task_at_a_time() {
    let mut draft = Draft::empty(&store());
    set(&mut draft, "delay", "5s").unwrap();
    assert_eq!(draft.spec(&store()).unwrap()["UpdateConfig"]["Parallelism"], 1);
}

#[test]
fn image_alone_is_an_image_update() {
    let mut draft = Draft::edit(document(spec()), &store());
    set(&mut draft, "image", "shop/api:1.9").unwrap();
    assert_eq!(draft.change(&store()).unwrap().1, Change::Image("shop/api:1.9".into()));
    set(&mut draft, "variable", "A=1").unwrap();
    assert!(draft.change(&store()).unwrap().1.edited_spec().is_some());
}

#[test]
fn choices_omit_used_objects_and_constraints_select_nodes() {
    let store = store();
    let last = |draft: &Draft, label| *rows(draft, label).last().unwrap();
    let draft = Draft::edit(document(spec()), &store);
    assert_eq!(draft.choices(last(&draft, "secret"), "", &store), ["key2"]);
    assert_eq!(draft.choices(last(&draft, "network"), "", &store), ["front"]);
    let row = last(&draft, "constraint");
    assert_eq!(draft.choices(row, "N2", &store), ["node.hostname==n2"]);
    assert_eq!(row.matching_nodes("node.hostname!=n2", &store).unwrap().len(), 2);
    let eligible = draft.eligible_nodes(row, "node.hostname!=n2", &store).unwrap();
    assert_eq!(Vec::from_iter(eligible.iter().map(|node| &*node.hostname)), ["n3"]);
}

#[test]
fn copy_leaves_out_ports_aliases_and_the_stack() {
    let plan = plan(&Draft::copy_of(&document(spec()), &store()), &store());
    let mut expected = spec();
    expected["Name"] = "api-copy".into();
    expected["Labels"] = json!({ "team": "hive" });
    expected["EndpointSpec"] = json!({});
    expected["TaskTemplate"]["Networks"] = json!([{ "Target": "back" }]);
    let step = &plan.steps[0];
    assert_eq!(step.after, expected);
    assert!(step.command.contains("--env LOG=info") && !step.command.contains("hunter2"));
}

#[test]
fn new_service_that_can_write_to_a_used_volume_gets_a_warning() {
    // The fixture's services mount the volume `data`.
    let plan = plan(&Draft::copy_of(&document(spec()), &store()), &store());
    assert!(warns!(plan, VolumeShared, "data of api", "volume data"), "{:?}", plan.warnings);
}

fn new_service(name: &str, port: &str) -> Plan {
    let mut draft = Draft::empty(&store());
    for (label, text) in [("name", name), ("image", "nginx:1"), ("port", port)] {
        set(&mut draft, label, text).unwrap();
    }
    plan(&draft, &store())
}

#[test]
fn new_service_needs_a_valid_unused_name_and_a_free_port() {
    let reason = |name, port| new_service(name, port).skipped.remove(0).reason;
    assert_eq!(reason("WEB", "80"), Refusal::ServiceExists);
    assert!(matches!(reason("a b", "80"), Refusal::InvalidSpec(_)));
    assert!(matches!(reason("new", "443:80"), Refusal::PortsInUse(_)));
}

#[test]
fn creation_is_followed_once_the_service_is_listed() {
    let mut tracker = ActionTracker::new(&new_service("new", "80").steps[0], NOW);
    tracker.mark_applied(1);
    tracker.update(&store(), NOW);
    assert_eq!(tracker.phase, Phase::Converging);
    tracker.update(&swarm().service("new", 1).store(), NOW);
    assert_eq!(tracker.target, Target::Service("id-of-new".into()));
    assert!(!tracker.can_be_undone());
}

#[test]
fn lost_creation_stays_unknown_while_the_write_may_still_arrive() {
    let mut tracker = ActionTracker::new(&new_service("new", "80").steps[0], NOW);
    tracker.phase = Phase::unknown("timeout");
    tracker.read_back(&ReadBack::NotFound, NOW);
    assert!(matches!(tracker.phase, Phase::Unknown { .. }));
    assert!(tracker.take_resolved_outcome().is_none());
}
