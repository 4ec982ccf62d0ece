//! Tests the warnings about causes that a plan can know, each next to a harmless setup.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep::{
    action::{
        plan::{Recording, Severity, StackPlan, Warning, WarningId, WriteTarget},
        spec::StackObject,
    },
    cluster::{
        Delta, NodeId, Platform, Store,
        grant::ClusterNo,
        hosts::{NodeContents, NodeFacts, PathFacts, PathKind},
        spec::{QuotedVariables, SpecFault},
    },
};

use crate::{
    cluster_fixture::NOW,
    compose::stacks::{recording, sent_spec, stored, swarm, write},
    expected_warning::{ExpectedWarning, assert_warnings, expected},
};

/// Returns `spec` with `fields` in its container spec.
fn with(mut spec: Value, fields: &Value) -> Value {
    for (field, value) in fields.as_object().unwrap() {
        spec["TaskTemplate"]["ContainerSpec"][field] = value.clone();
    }
    spec
}

fn warnings(recording: &Recording, store: &Store) -> Vec<Warning> {
    let plan = StackPlan::new(ClusterNo(0), recording, store);
    plan.changes.into_iter().flat_map(|change| change.warnings).chain(plan.warnings).collect()
}

/// Returns the risks that this file tests.
fn risks(recording: &Recording, store: &Store) -> Vec<Warning> {
    let tested = [
        WarningId::FaultInSpec,
        WarningId::BindSourceMissing,
        WarningId::ImageForOtherPlatform,
        WarningId::SubnetHidesNode,
        WarningId::SubnetOverlaps,
        WarningId::SubnetTooSmall,
    ];
    warnings(recording, store).into_iter().filter(|warning| tested.contains(&warning.id)).collect()
}

/// Returns a deploy that sets `fields` in the container spec of `shop_web`.
fn deploy(fields: &Value) -> Recording {
    recording(with(sent_spec(), fields), stored())
}

fn faults(fields: &Value) -> Vec<Warning> {
    risks(&deploy(fields), &swarm().store())
}

fn fault(fault: SpecFault) -> ExpectedWarning {
    expected!(FaultInSpec, fault)
}

/// Returns a store in which the nodes `m1` and `n2` have reported `contents`.
fn store_with(contents: [NodeContents; 2]) -> Store {
    let nodes = ["id-of-m1", "id-of-n2"].map(NodeId::from).into_iter().zip(contents).collect();
    let mut store = swarm().store();
    let image_volumes = store.tasks().map(|task| (task.spec.image.clone(), Vec::new())).collect();
    let facts = NodeFacts { nodes, image_volumes, ..NodeFacts::default() };
    store.apply(Delta::NodeFacts(facts.into()), NOW);
    store
}

fn shell_check(script: &str) -> Value {
    json!({ "Healthcheck": { "Test": ["CMD-SHELL", script] }, "Env": ["HOST=web"] })
}

#[test]
fn health_check_that_calls_its_own_service_is_reported() {
    for (script, host) in [
        ("wget -q -O /dev/null http://web:8080/health", "web"),
        ("curl -fsS -u a:b shop_web/ready || exit 1", "shop_web"),
        ("/usr/bin/pg_isready -U postgres -h web", "web"),
        ("redis-cli --host=tasks.web ping | grep PONG", "tasks.web"),
        ("test -f /ready && nc -z ${HOST} 80", "web"),
    ] {
        let expected = SpecFault::HealthCheckCallsOwnName { host: host.into() };
        assert_warnings(&faults(&shell_check(script)), [fault(expected)]);
    }
    let exec_form = json!({ "Healthcheck": { "Test": ["CMD", "curl", "https://u:p@web"] } });
    assert_warnings(
        &faults(&exec_form),
        [fault(SpecFault::HealthCheckCallsOwnName { host: "web".into() })],
    );
}

#[test]
fn health_check_that_only_mentions_its_service_is_harmless() {
    for script in [
        "pg_isready -U web -d web",
        "curl -f http://localhost/web",
        "curl -u web:1234 -H 'Host: web' 127.0.0.1",
        "curl --resolve web:80:127.0.0.1 http://web",
        "curl http://web.example.com http://db",
        "curl http://web || curl http://localhost",
        "pgrep web && df -h web",
    ] {
        assert_eq!(faults(&shell_check(script)), [], "{script}");
    }
    for (field, value, host) in [
        ("Hostname", json!("web"), "web"),
        ("Hostname", json!("{{.Service.Name}}"), "shop_web"),
        ("Hosts", json!(["127.0.0.1 web"]), "web"),
    ] {
        let mut fields = shell_check(&format!("curl http://{host}"));
        fields[field] = value;
        assert_eq!(faults(&fields), [], "{fields}");
    }
}

#[test]
fn fault_that_the_service_already_has_is_not_reported_again() {
    let fields = shell_check("curl http://web");
    let mut sent = with(sent_spec(), &fields);
    sent["Labels"]["team"] = "a".into();
    assert_eq!(risks(&recording(sent, with(stored(), &fields)), &swarm().store()), []);
}

fn secret(target: &str, uid: &str, gid: &str, mode: u32) -> Value {
    json!([{ "SecretID": "id-of-pw", "SecretName": "pw",
        "File": { "Name": target, "UID": uid, "GID": gid, "Mode": mode } }])
}

#[test]
fn secret_path_is_reported_unless_something_supplies_it() {
    let variable = json!(["DB_PASSWORD_FILE=/run/secrets/db", "LOG_FILE=/var/log/app"]);
    let misnamed = json!({ "Env": variable, "Secrets": secret("pw", "0", "0", 0o444) });
    let expected = SpecFault::SecretFileNotMounted { variable: "DB_PASSWORD_FILE".into() };
    assert_warnings(&faults(&misnamed), [fault(expected)]);
    for (field, supplier) in [
        ("Secrets", secret("db", "0", "0", 0o444)),
        ("Secrets", secret("/run/secrets/db", "0", "0", 0o444)),
        ("Secrets", secret("/var/run/secrets/db", "0", "0", 0o444)),
        ("Configs", json!([{ "ConfigName": "c", "File": { "Name": "/run/secrets/db" } }])),
        ("Mounts", json!([{ "Type": "volume", "Source": "s", "Target": "/run/secrets" }])),
    ] {
        assert_eq!(faults(&json!({ "Env": variable, field: supplier })), [], "{supplier}");
    }
}

#[test]
fn secret_is_unreadable_only_if_no_reading_of_the_user_has_access() {
    for (user, uid, gid, mode, is_unreadable) in [
        ("1000", "0", "0", 0o400, true),
        ("postgres", "0", "0", 0o600, true),
        ("1000:1000", "0", "0", 0o440, true),
        ("1000", "999", "0", 0o400, true),
        ("", "0", "0", 0o400, false),
        ("root", "999", "0", 0o400, false),
        ("0:5", "999", "0", 0o400, false),
        ("1000", "0", "0", 0o444, false),
        ("1000", "1000", "0", 0o400, false),
        ("1000:7", "0", "7", 0o440, false),
        // Only the image knows this user's ID, and the groups of the next.
        ("postgres", "999", "0", 0o400, false),
        ("1000", "0", "7", 0o440, false),
    ] {
        let found = faults(&json!({ "User": user, "Secrets": secret("pw", uid, gid, mode) }));
        let is_reported =
            found.len() == 1 && expected!(FaultInSpec, "can't read secret").is_in(&found);
        assert_eq!(is_reported, is_unreadable, "{user} {uid}:{gid} {mode:o}");
    }
}

/// Returns the contents of a node that has `web:2`.
fn has_image(arch: &str, user: &str) -> NodeContents {
    let platform = Platform { os: "linux".into(), arch: arch.into() };
    NodeContents {
        image_platforms: BTreeMap::from([("web:2".into(), platform)]),
        image_users: BTreeMap::from([("web:2".into(), user.into())]),
        ..NodeContents::default()
    }
}

#[test]
fn user_of_the_image_counts_if_the_spec_has_none() {
    let recording = deploy(&json!({ "Image": "web:2", "Secrets": secret("pw", "0", "0", 0o400) }));
    let found = |user| risks(&recording, &store_with([(); 2].map(|()| has_image("amd64", user))));
    assert_warnings(&found("472"), [expected!(FaultInSpec, "user 472 can't read secret")]);
    assert_eq!(found(""), []);
}

#[test]
fn image_for_another_architecture_names_the_nodes_that_have_it() {
    let recording = deploy(&json!({ "Image": "web:2" }));
    let found =
        |arch| risks(&recording, &store_with([has_image("amd64", ""), has_image(arch, "")]));
    let expected =
        expected!(ImageForOtherPlatform, "shop_web", "on n2 without", "web:2", "for arm64");
    assert_warnings(&found("arm64"), [expected]);
    for harmless in ["amd64", "386", ""] {
        assert_eq!(found(harmless), [], "{harmless}");
    }
}

#[test]
fn bind_source_is_reported_only_where_it_is_known_to_be_missing() {
    let bind = json!({ "Mounts": [{ "Type": "bind", "Source": "/srv/db", "Target": "/data" }] });
    let facts =
        |exists| PathFacts::of_kind(if exists { PathKind::Directory } else { PathKind::Missing });
    let path = |exists: Option<bool>| NodeContents {
        paths: exists.map(|exists| ("/srv/db".into(), facts(exists))).into_iter().collect(),
        ..NodeContents::default()
    };
    let missing_on_n2 = store_with([path(Some(true)), path(Some(false))]);
    let expected = expected!(BindSourceMissing, "shop_web", "on n2, where /srv/db does");
    assert_warnings(&risks(&deploy(&bind), &missing_on_n2), [expected]);

    let mut pinned = with(sent_spec(), &bind);
    pinned["TaskTemplate"]["Placement"]["Constraints"] = json!(["node.hostname==m1"]);
    assert_eq!(risks(&recording(pinned, stored()), &missing_on_n2), []);

    let unreadable = store_with([path(Some(true)), path(None)]);
    assert_eq!(risks(&deploy(&bind), &unreadable), []);
    let is_complete =
        |store| StackPlan::new(ClusterNo(0), &deploy(&bind), store).not_checked.is_none();
    assert!(is_complete(&missing_on_n2) && !is_complete(&unreadable));
}

/// Returns a deploy that attaches `replicas` tasks of `shop_web` to a new network.
fn on_new_network(driver: &str, subnet: &str, replicas: u64) -> Recording {
    let mut sent = sent_spec();
    sent["TaskTemplate"]["Networks"] = json!([{ "Target": "shop_new" }]);
    sent["Mode"]["Replicated"]["Replicas"] = replicas.into();
    let mut recording = recording(sent, stored());
    let network = json!({ "Name": "shop_new", "Driver": driver, "IPAM": { "Config": [{ "Subnet": subnet }] } });
    recording.writes.push(write(StackObject::Network, WriteTarget::New("n".into()), network));
    recording
}

#[test]
fn overlay_subnet_must_not_cover_the_nodes() {
    let found = |driver, subnet| risks(&on_new_network(driver, subnet, 2), &swarm().store());
    assert_warnings(&found("overlay", "10.0.0.0/24"), [expected!(SubnetHidesNode)]);
    assert_eq!(found("overlay", "10.9.0.0/24"), []);
    assert_eq!(found("macvlan", "10.0.0.0/24"), []);
}

#[test]
fn subnet_needs_an_address_for_each_task_virtual_ip_and_node() {
    let found = |tasks| risks(&on_new_network("overlay", "10.9.0.0/29", tasks), &swarm().store());
    assert_eq!(found(2), []);
    let expected = expected!(SubnetTooSmall, "shop_new has 5 addresses", "at least 6");
    assert_warnings(&found(3), [expected]);
}

#[test]
fn existing_subnet_counts_the_other_services_and_only_warns_about_growth() {
    let found = |replicas: u64| {
        let store = swarm().service("other", 9).network("back", "10.9.0.0/28").store();
        let mut sent = sent_spec();
        sent["TaskTemplate"]["Networks"] = json!([{ "Target": "id-of-back" }]);
        sent["Mode"]["Replicated"]["Replicas"] = replicas.into();
        risks(&recording(sent, stored()), &store)
    };
    assert_warnings(&found(3), [expected!(SubnetTooSmall, "back has 13 addresses", "at least 16")]);
    assert_eq!(found(1), []);
}

#[test]
fn quotes_are_reported_only_for_new_values_from_an_env_file() {
    let env = json!({ "Env": ["A=\"two words\"", "CSP='self'", "LIST=\"a\" \"b\"", "B=1"] });
    let quoted = |file: &str, before: Value| {
        let mut recording = recording(with(sent_spec(), &env), before);
        recording.note_env_files(&[&serde_norway::from_str(file).unwrap()]);
        let warnings = warnings(&recording, &swarm().store());
        expected!(QuotesKept).find(&warnings).map(ToString::to_string)
    };
    let file = "services: { web: { env_file: app.env, environment: [\"CSP='self'\"] } }";
    assert_eq!(quoted(file, stored()), Some(QuotedVariables(vec!["A".to_owned()]).to_string()));
    assert_eq!(quoted(file, with(stored(), &env)), None);
    assert_eq!(quoted("services: { web: { image: web } }", stored()), None);
}

#[test]
fn one_line_secret_with_a_newline_gets_a_note() {
    let note = |base64: &str| {
        let mut recording = deploy(&json!({}));
        let secret = json!({ "Name": "shop_pw", "Data": base64 });
        recording.writes.push(write(StackObject::Secret, WriteTarget::New("s".into()), secret));
        let warnings = warnings(&recording, &swarm().store());
        expected!(TrailingNewline).find(&warnings).map(|note| note.severity)
    };
    // These are "pw\n", "pw" and "a\nb\n".
    assert_eq!(["cHcK", "cHc=", "YQpiCg=="].map(note), [Some(Severity::Note), None, None]);
}
