//! Tests for the plans that rotate a secret or config, and for the specs of stopped services.

use std::sync::Arc;

use serde_json::{Value, json};
use skep::{
    action::{
        plan::{
            Change, Content, ContentAction, ContentKind, ContentRequest, ContentSource, Document,
            KnownObjects, Plan, Recording, Refusal, Rotation, StackPlan, Step, Warning, WarningId,
            WriteTarget, name_of,
        },
        spec::StackObject,
    },
    cluster::{
        Mode, RestartCondition, TaskState, Timestamp,
        grant::ClusterNo,
        rotation::FAMILY_LABEL,
        spec::{CurrentSpec, same_spec, without_temporary_changes},
    },
    state::SpecHistory,
};

use crate::{
    compose::stacks::{plan, recording, sent_spec, stored, swarm, write},
    expected_warning::expected,
};

const SECRETS: &str = "/TaskTemplate/ContainerSpec/Secrets";

fn object(spec: Value) -> Value {
    json!({ "ID": format!("id-of-{}", name_of(&spec)), "Version": { "Index": 7 }, "Spec": spec })
}

/// Returns `spec` with a reference to each of the named secrets.
pub fn with_secrets(mut spec: Value, names: &[&str]) -> Value {
    let reference = |(index, name): (usize, &&str)| {
        let file = json!({ "Name": format!("key{index}"), "UID": "7", "GID": "8", "Mode": 256 });
        json!({ "SecretID": format!("id-of-{name}"), "SecretName": name, "File": file })
    };
    spec["TaskTemplate"]["ContainerSpec"]["Secrets"] =
        names.iter().enumerate().map(reference).collect();
    spec
}

/// Rotates the secret `name`, given each service with the secrets that it uses.
pub fn rotate(name: &str, services: &[(&str, &[&str])]) -> Recording {
    let secrets = ["pw", "pw-0a1b2c3d", "pw-4e5f6a7b", "pw-20260131"]
        .map(|secret| json!({ "Name": secret, "Labels": { "a": "b" } }));
    rotate_among(&secrets, name, services)
}

/// Like [`rotate`], in a Swarm whose secrets have the specs `secrets`.
fn rotate_among(secrets: &[Value], name: &str, services: &[(&str, &[&str])]) -> Recording {
    let mut objects = KnownObjects::default();
    objects.extend(StackObject::Secret, secrets.iter().cloned().map(object).collect());
    for (service, secrets) in services {
        let mut spec = with_secrets(json!({ "Name": service }), secrets);
        if service.starts_with("run-") {
            spec["Labels"] = json!({ skep::cluster::ONE_OFF_LABEL: "web" });
        } else if let Some((stack, _)) = service.split_once('_') {
            spec["Labels"] = json!({ skep::cluster::STACK_LABEL: stack });
        }
        objects.insert(StackObject::Service, object(spec));
    }
    let content = Content(b"new".into());
    let request = ContentRequest {
        action: ContentAction::Rotate,
        kind: ContentKind::Secret,
        name: name.into(),
        source: ContentSource::Inline(content.clone()),
    };
    Recording::for_content(&request, &content, &objects).unwrap()
}

#[test]
fn rotation_names_the_version_as_a_deploy_does() {
    let existing = WriteTarget::Existing { id: "id-of-pw".into(), version: 7 };
    let secret = write(StackObject::Secret, existing, json!({ "Name": "pw", "Data": "bmV3" }));
    let mut deploy = Recording { writes: vec![secret], ..Recording::default() };
    deploy.apply_rotation(&Rotation { configs: false, secrets: vec!["pw".into()] });
    let new = &rotate("pw-0a1b2c3d", &[]).writes[0].body;
    assert_eq!((&new["Name"], &new["Labels"]["a"]), (&deploy.writes[0].body["Name"], &json!("b")));
}

#[test]
fn create_command_of_a_rotation_has_the_inherited_settings() {
    for (field, value, flag) in [
        ("Labels", json!({ "a": "b" }), "--label a=b "),
        ("Templating", json!({ "Name": "golang" }), "--template-driver golang "),
    ] {
        let rotation = rotate_among(&[json!({ "Name": "pw", field: value })], "pw", &[]);
        let commands = plan(&rotation).commands();
        assert!(commands[0].contains(flag), "{commands:?}");
    }
}

#[test]
fn rotation_replaces_one_version_per_service_and_keeps_its_file() {
    let rotation = rotate(
        "pw",
        &[
            ("earlier", &["pw-0a1b2c3d"]),
            ("both", &["pw", "pw-0a1b2c3d"]),
            ("unclear", &["pw-0a1b2c3d", "pw-4e5f6a7b"]),
            ("dated", &["pw-20260131"]),
        ],
    );
    let [secret, earlier, both] = rotation.writes.as_slice() else { panic!("{rotation:?}") };
    let before = with_secrets(json!({}), &["pw", "pw-0a1b2c3d"]);
    let before = before.pointer(SECRETS).unwrap();
    for service in [earlier, both] {
        let first = &service.body.pointer(SECRETS).unwrap()[0];
        assert_eq!(
            (&first["SecretName"], &first["File"]),
            (&secret.body["Name"], &before[0]["File"])
        );
    }
    assert_eq!(both.body.pointer(SECRETS).unwrap()[1], before[1]);
    let skipped = expected!(UsesSeveralVersions, "unclear");
    assert!(skipped.is_in(&rotation.warnings));
}

fn updated_services(recording: &Recording) -> Vec<&str> {
    let services = recording.writes.iter().filter(|write| write.kind == StackObject::Service);
    services.map(|write| name_of(&write.body)).collect()
}

/// Returns a name that is truncated to the same prefix whatever its `suffix` is.
fn long_name(suffix: &str) -> String {
    format!("{}{suffix}", "x".repeat(55))
}

#[test]
fn rotation_tells_long_names_with_a_common_prefix_apart() {
    let [key, cert] = ["_key", "_cert"].map(long_name);
    let originals = [&key, &cert].map(|name| json!({ "Name": name }));
    let version = |name| rotate_among(&originals, name, &[]).writes[0].body.clone();
    let versions = [version(&key), version(&cert)];
    let [key_version, cert_version] = versions.each_ref().map(name_of);
    let services: [(&str, &[&str]); 2] = [("a", &[key_version]), ("b", &[cert_version])];
    // The originals may have been removed.
    for secrets in [[&originals[..], &versions[..]].concat(), versions.to_vec()] {
        for name in [key.as_str(), key_version] {
            assert_eq!(updated_services(&rotate_among(&secrets, name, &services)), ["a"]);
        }
    }
}

#[test]
fn truncated_version_without_a_label_is_replaced_only_if_its_family_is_clear() {
    let [key, cert, first, second] = ["_key", "_cert", "-0a1b2c3d", "-4e5f6a7b"].map(long_name);
    let rotate = |secrets: &[&String], name: &str, services: &[(&str, &[&str])]| {
        let secrets: Vec<Value> = secrets.iter().map(|name| json!({ "Name": name })).collect();
        rotate_among(&secrets, name, services)
    };
    let clear = rotate(&[&key, &first], &key, &[("a", &[&first])]);
    assert_eq!(updated_services(&clear), ["a"]);
    assert_eq!(clear.writes[0].body["Labels"][FAMILY_LABEL], key);

    let both: [(&str, &[&str]); 2] = [("a", &[&first]), ("b", &[&second])];
    let skipped = expected!(UncertainVersion, format!("b keeps {second},"));
    for secrets in [&[&key, &cert, &first, &second][..], &[&key, &first, &second]] {
        let unclear = rotate(secrets, &key, &both);
        assert!(updated_services(&unclear).is_empty() && skipped.is_in(&unclear.warnings));
        assert_eq!(updated_services(&rotate(secrets, &first, &both)), ["a"]);
    }
}

#[test]
fn deploy_reuses_the_version_after_the_original_was_removed() {
    let labeled = rotate("pw", &[]).writes[0].body.clone();
    let name = name_of(&labeled);
    for labels in [json!({ FAMILY_LABEL: "pw" }), json!({})] {
        let mut deploy =
            recording(with_secrets(sent_spec(), &["pw"]), with_secrets(stored(), &[name]));
        let spec = json!({ "Name": "pw", "Labels": {}, "Data": "bmV3" });
        deploy.writes.push(write(StackObject::Secret, WriteTarget::New("id-of-pw".into()), spec));
        let version = object(json!({ "Name": name, "Labels": labels }));
        deploy.known_objects.insert(StackObject::Secret, version);
        deploy.command = "docker stack deploy -c shop.yml shop".into();
        deploy.apply_rotation(&Rotation::default());
        let plan = plan(&deploy);
        assert!(!plan.has_changes(), "{:?}", plan.changes);
        assert!(plan.command().starts_with('#'), "{}", plan.command());
    }
}

#[test]
fn rotation_of_an_external_secret_warns_about_deploys_only_if_it_updates_a_stack() {
    let warns = |service| {
        let warnings = rotate("pw", &[(service, &["pw"])]).warnings;
        assert!(!expected!(BreaksDockerDeploy).is_in(&warnings));
        warnings.iter().any(|w| w.id == WarningId::DeployRevertsRotation)
    };
    assert!(warns("shop_web") && !warns("web"));
}

#[test]
fn rotation_does_not_rerun_a_one_off_command() {
    let rotation = rotate("pw", &[("run-web", &["pw"]), ("web", &["pw"])]);
    let [_secret, service] = rotation.writes.as_slice() else { panic!("{rotation:?}") };
    assert_eq!(service.body["Name"], "web");
}

#[test]
fn rotation_skips_a_finished_one_shot() {
    let mut c = swarm().service("migrate", 0);
    c.last().mode = Mode::Replicated(1);
    c.last().restart.condition = RestartCondition::None;
    let c = c.task(1, TaskState::Complete, "", 100);
    let rotation = rotate("pw", &[("migrate", &["pw"]), ("shop_web", &["pw"])]);
    let plan = StackPlan::new(ClusterNo(0), &rotation, &c.store());
    let services = plan.changes.iter().filter(|change| change.kind == StackObject::Service);
    assert_eq!(services.map(|change| change.name.as_str()).collect::<Vec<_>>(), ["shop_web"]);
    let skipped = expected!(RotationSkipsRerun, "migrate");
    assert!(skipped.is_in(&plan.warnings));
}

#[test]
fn deploy_warns_only_if_it_undoes_a_rotation() {
    let warns = |current: &str, planned: &str| {
        let deploy =
            recording(with_secrets(sent_spec(), &[planned]), with_secrets(stored(), &[current]));
        let is_undo = |warning: &Warning| warning.id == WarningId::UndoesRotation;
        plan(&deploy).changes[0].warnings.iter().any(is_undo)
    };
    assert!(warns("pw-0a1b2c3d", "pw"));
    assert!(!warns("pw", "pw-0a1b2c3d"));
    assert!(!warns("pw-0a1b2c3d", "pw-0a1b2c3d"));
    assert!(!warns("pw-0a1b2c3d", "other"));
}

#[test]
fn deploy_of_an_empty_secret_or_config_is_blocked() {
    let blockers = |kind, spec| {
        let writes = vec![write(kind, WriteTarget::New("new".into()), spec)];
        plan(&Recording { writes, ..Recording::default() }).blockers.len()
    };
    for kind in [StackObject::Secret, StackObject::Config] {
        assert_eq!(blockers(kind, json!({ "Name": "a" })), 1);
        assert_eq!(blockers(kind, json!({ "Name": "a", "Data": null })), 1);
        assert_eq!(blockers(kind, json!({ "Name": "a", "Data": "eA==" })), 0);
    }
    let from_driver = json!({ "Name": "a", "Driver": { "Name": "vault" } });
    assert_eq!(blockers(StackObject::Secret, from_driver), 0);
}

fn document(spec: Value) -> Document {
    Document::from_service(&object(spec)).unwrap()
}

fn with_mode(mode: Value) -> Value {
    let mut spec = stored();
    spec["Mode"] = mode;
    spec
}

#[test]
fn start_restores_the_spec_from_before_the_stop() {
    for spec in [stored(), with_mode(json!({ "Global": {} }))] {
        let stopped = Change::Stop.apply(&document(spec.clone())).unwrap();
        assert!(!same_spec(&stopped, &spec));
        assert_eq!(without_temporary_changes(&stopped), spec);
        assert_eq!(Change::Start.apply(&document(stopped)), Ok(spec));
    }
}

#[test]
fn service_that_was_scaled_up_after_a_stop_keeps_its_replicas() {
    let mut spec = Change::Stop.apply(&document(stored())).unwrap();
    spec["Mode"]["Replicated"]["Replicas"] = 5.into();
    assert_eq!(without_temporary_changes(&spec), with_mode(spec["Mode"].clone()));
    assert!(matches!(Change::Start.apply(&document(spec)), Err(Refusal::NoEffect(_))));
}

#[test]
fn stop_skips_jobs() {
    for mode in [json!({ "ReplicatedJob": {} }), json!({ "GlobalJob": {} })] {
        let job = [document(with_mode(mode))];
        let plan = Plan::new(ClusterNo(0), &job, &Change::Stop, &swarm().store());
        assert_eq!(plan.skipped[0].reason, Refusal::StartWouldRerunJob);
    }
}

#[test]
fn deploy_warns_that_it_starts_a_stopped_service() {
    let warns = |current: Value| {
        let plan = plan(&recording(sent_spec(), current));
        expected!(StartsStoppedService).is_in(&plan.changes[0].warnings)
    };
    assert!(warns(Change::Stop.apply(&document(stored())).unwrap()));
    assert!(!warns(with_mode(json!({ "Replicated": { "Replicas": 0 } }))));
}

#[test]
fn stop_and_start_leave_the_history_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let history = SpecHistory::new(Some(dir.path().join("versions")));
    let add = |record: CurrentSpec| {
        history.add("swarm", &[record], Timestamp::from_secs(60)).unwrap();
        history.load("swarm", &"web".into()).unwrap()
    };
    let original = add(CurrentSpec::new("web".into(), 1, &stored()));
    let running = stored();
    let stopped = Change::Stop.apply(&document(stored())).unwrap();
    for (version, previous, spec) in [(2, &running, &stopped), (3, &stopped, &running)] {
        let record = CurrentSpec {
            previous: Some(Arc::from(previous.to_string())),
            applied_by: Some(("tester".into(), "stop".into())),
            ..CurrentSpec::new("web".into(), version, spec)
        };
        assert_eq!(add(record), original);
    }
}

#[test]
fn rotation_updates_a_server_before_its_clients_and_the_others_one_at_a_time() {
    use crate::diagnosis::wiring::{client, spec, swarm};
    let plan = |variable: &str| {
        let specs = [
            client("shop_api", &["shop_back"], variable),
            spec("shop_backup", &["shop_back"]),
            spec("shop_redis", &["shop_back"]),
            client("shop_worker", &["shop_back"], variable),
        ];
        let specs = specs.map(|spec| with_secrets(spec, &["pw"]));
        let mut objects = KnownObjects::default();
        objects.insert(StackObject::Secret, object(json!({ "Name": "pw" })));
        objects.extend(StackObject::Service, specs.iter().cloned().map(object).collect());

        let content = Content(b"new".into());
        let request = ContentRequest {
            action: ContentAction::Rotate,
            kind: ContentKind::Secret,
            name: "pw".into(),
            source: ContentSource::Inline(content.clone()),
        };
        let recording = Recording::for_content(&request, &content, &objects).unwrap();
        StackPlan::new(ClusterNo(0), &recording, &swarm(&specs).store())
    };
    let order = |plan: &StackPlan| {
        let steps = plan.steps();
        let names = |range: std::ops::Range<usize>| {
            Vec::from_iter(steps[range].iter().map(|step: &Step| &*step.name))
        };
        let stages = plan.stages().into_iter().skip(1);
        Vec::from_iter(stages.map(|stage| names(stage.steps).join("+"))).join(" ")
    };

    let connected = plan("REDIS_HOST=redis");
    assert_eq!(order(&connected), "shop_redis shop_api+shop_worker shop_backup");
    let warning = expected!(ClientsKeepOldSecret, "from shop_api, shop_worker to shop_redis may");
    assert!(warning.is_in(&connected.warnings), "{:?}", connected.warnings);

    let unrelated = plan("MODE=fast");
    assert_eq!(order(&unrelated), "shop_api shop_backup shop_redis shop_worker");
    assert!(!warning.is_in(&unrelated.warnings));
}

#[test]
fn deploy_that_replaces_a_shared_secret_names_the_clients_and_the_excluded_users() {
    use crate::diagnosis::wiring::{client, spec, swarm};
    let warnings = |variable: &str, excluded: &[String]| {
        let specs =
            [client("shop_api", &["shop_back"], variable), spec("shop_redis", &["shop_back"])];
        let mut recording = Recording { stack: "shop".into(), ..Recording::default() };
        for spec in &specs {
            let current = object(with_secrets(spec.clone(), &["pw"]));
            let id = current["ID"].as_str().unwrap().to_owned();
            let new = with_secrets(spec.clone(), &["pw-0a1b2c3d"]);
            let target = WriteTarget::Existing { id, version: 7 };
            recording.writes.push(write(StackObject::Service, target, new));
            recording.known_objects.insert(StackObject::Service, current);
        }

        let store = swarm(&specs.map(|spec| with_secrets(spec, &["pw"]))).store();
        let whole = StackPlan::new(ClusterNo(0), &recording, &store);
        recording.exclude(excluded, &whole);
        StackPlan::new(ClusterNo(0), &recording, &store).warnings
    };
    let names_clients = expected!(ClientsKeepOldSecret, "from shop_api to shop_redis may");
    assert!(names_clients.is_in(&warnings("REDIS_HOST=redis", &[])));
    assert!(!names_clients.is_in(&warnings("MODE=fast", &[])));

    let left_behind = expected!(ExcludedKeepOldSecret, "in shop_redis, so");
    assert!(left_behind.is_in(&warnings("REDIS_HOST=redis", &["redis".into()])));
}

#[test]
fn name_without_its_stacks_prefix_gets_a_hint() {
    let mut objects = KnownObjects::default();
    let spec = json!({ "Name": "shop_pw", "Labels": { skep::cluster::STACK_LABEL: "shop" } });
    objects.insert(StackObject::Secret, object(spec));

    let error = |name: &str| {
        let content = Content(b"new".into());
        let request = ContentRequest {
            action: ContentAction::Rotate,
            kind: ContentKind::Secret,
            name: name.into(),
            source: ContentSource::Inline(content.clone()),
        };
        Recording::for_content(&request, &content, &objects).unwrap_err().to_string()
    };
    assert!(error("pw").contains("shop_pw"));
    assert!(!error("key").contains("shop"));
}
