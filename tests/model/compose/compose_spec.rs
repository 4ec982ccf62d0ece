//! Tests converting the output of `docker compose config`, and deploying in dependency order.

use std::sync::Arc;

use serde_json::{Value, json};
use skep::{
    action::{
        compose::{Attachment, Conversion, Unsupported, compose_spec_keys},
        execute::Outcome,
        follow::{PlanStatus, PlanTracker, StopCause},
        plan::{
            Blocker, Condition, ConfirmMode, Confirmation, Dependency, DependencyFailure,
            Recording, Severity, StackPlan, Warning, WriteTarget, WrittenObjects, docker_warning,
            separate_harmless_keys,
        },
        spec::StackObject,
    },
    cluster::{Mode, RestartCondition, TaskState, UpdateState, grant::ClusterNo},
    commands::write_grant,
};

use crate::{
    cluster_fixture::{Cluster, NOW, cluster},
    compose::stacks::{existing_object, write},
    diagnosis::wiring,
    expected_warning::{assert_warnings, expected},
};

fn convert(mut service: Value) -> Conversion {
    service["image"] = "app:1".into();
    Conversion::new("shop", &json!({ "name": "shop", "services": { "web": service } }))
}

fn converted_file(conversion: &Conversion) -> Value {
    let yaml: serde_norway::Value = serde_norway::from_str(&conversion.text).unwrap();
    serde_json::to_value(yaml).unwrap()
}

#[test]
fn older_spellings_are_translated_without_warnings() {
    let conversion = convert(json!({
        "cpus": 0.5, "mem_limit": "67108864", "pids_limit": 9, "scale": 2, "restart": "on-failure:3",
        "command": ["echo", "$$HOME"], "entrypoint": null, "extra_hosts": ["a=::1"], "x-note": 1,
        "shm_size": "1024", "profiles": ["debug"], "deploy": { "placement": {}, "resources": {} },
        "ports": [
            { "host_ip": "0.0.0.0", "target": 80, "published": "8080" },
            { "host_ip": "::", "target": 80, "published": "8080" }],
        "secrets": [{ "source": "pw", "target": "/run/secrets/pw" }],
    }));
    assert_eq!((&conversion.blockers[..], &conversion.warnings[..]), (&[][..], &[][..]));
    let expected = json!({
        "image": "app:1", "command": ["echo", "$$HOME"], "extra_hosts": ["a:::1"],
        "deploy": {
            "resources": { "limits": { "cpus": "0.5", "memory": "67108864", "pids": 9 } },
            "replicas": 2, "restart_policy": { "condition": "on-failure", "max_attempts": 3 } },
        "ports": [{ "target": 80, "published": 8080 }],
        "volumes": [{ "type": "tmpfs", "target": "/dev/shm", "tmpfs": { "size": 1024 } }],
        "secrets": [{ "source": "pw" }],
    });
    assert_eq!(converted_file(&conversion)["services"]["web"], expected);
}

#[test]
fn every_dropped_key_is_named() {
    let conversion = convert(json!({
        "build": { "context": "." }, "privileged": true, "future_key": 1, "entrypoint": [],
        "networks": { "default": { "ipv4_address": "10.1.0.5" } },
        "deploy": { "resources": { "reservations": { "devices": [{ "count": 1 }] } } },
    }));
    let dropped = conversion.warnings.iter().map(|warning| {
        assert!(expected!(DroppedKey, "from web.").matches(warning), "{warning:?}");
        (warning.subject.as_deref().unwrap(), warning.severity)
    });
    let expected = [
        ("an empty entrypoint", Severity::Caution),
        ("build", Severity::Note),
        ("deploy.resources.reservations.devices", Severity::Caution),
        ("future_key", Severity::Caution),
        ("networks.ipv4_address", Severity::Caution),
        ("privileged", Severity::Caution),
    ];
    assert_eq!(dropped.collect::<Vec<_>>(), expected);
}

#[test]
fn settings_that_are_unsafe_to_drop_block_the_deploy() {
    let blocker = |setting| [Blocker::Unsupported { service: "shop_web".into(), setting }];
    for (service, setting) in [
        (
            json!({ "ports": [{ "host_ip": "127.0.0.1", "target": 5432, "published": "15432" }] }),
            Unsupported::HostAddress { address: "127.0.0.1".into(), port: "15432".into() },
        ),
        (
            json!({ "ports": [{ "target": 1, "published": "1-5" }] }),
            Unsupported::PortRange("1-5".into()),
        ),
        (json!({ "network_mode": "service:vpn" }), Unsupported::NetworkMode("service:vpn".into())),
        (json!({ "network_mode": "none" }), Unsupported::NetworkMode("none".into())),
        (json!({ "volumes_from": ["db"] }), Unsupported::VolumesFrom),
        (
            json!({ "security_opt": ["seccomp=a.json"] }),
            Unsupported::SecurityOption("seccomp".into()),
        ),
    ] {
        assert_eq!(convert(service).blockers, blocker(setting));
    }
    let built = json!({ "services": { "web": { "build": { "context": "." } } } });
    assert_eq!(Conversion::new("shop", &built).blockers, blocker(Unsupported::NoImage));
}

#[test]
fn settings_that_only_the_api_has_are_added_to_the_recorded_spec() {
    let conversion = convert(json!({
        "group_add": ["video"], "security_opt": ["no-new-privileges:true"], "environment": { "PROXY": "" },
        "volumes": [{ "type": "volume", "source": "v", "target": "/v", "volume": { "subpath": "a" } }],
    }));
    let spec =
        |container| json!({ "Name": "shop_web", "TaskTemplate": { "ContainerSpec": container } });
    let sent = spec(json!({ "Env": ["A=1", "PROXY=from the shell"], "Privileges": null,
        "Mounts": [{ "Target": "/other" }, { "Target": "/v", "VolumeOptions": { "NoCopy": true } }] }));
    let writes = vec![write(StackObject::Service, WriteTarget::New("r0".into()), sent)];
    let mut recording = Recording { writes, ..Recording::default() };
    conversion.complete(&mut recording);
    let expected = spec(json!({ "Env": ["A=1", "PROXY="], "Groups": ["video"],
        "Privileges": { "NoNewPrivileges": true },
        "Mounts": [{ "Target": "/other" }, { "Target": "/v", "VolumeOptions": { "NoCopy": true, "Subpath": "a" } }] }));
    assert_eq!(recording.writes[0].body, expected);
}

#[test]
fn inline_content_becomes_an_attachment() {
    let project = json!({ "configs": { "c": { "content": "a $$b" } }, "secrets": { "s": { "environment": "PW" } } });
    let attachments: Vec<Attachment> =
        Conversion::new("shop", &project).attachments.into_values().collect();
    assert!(attachments == [Attachment::Text("a $b".into()), Attachment::Variable("PW".into())]);
}

#[test]
fn dependency_that_must_complete_is_not_restarted_unless_the_file_says_so() {
    for (restart, condition) in [(Value::Null, "none"), ("on-failure".into(), "on-failure")] {
        let project = json!({ "services": {
            "migrate": { "image": "a", "restart": restart, "deploy": { "update_config": { "failure_action": "rollback" } } },
            "web": { "image": "a", "depends_on": { "migrate": { "condition": "service_completed_successfully" } } },
        } });
        let services = &converted_file(&Conversion::new("shop", &project))["services"];
        let expected = json!({ "restart_policy": { "condition": condition }, "update_config": { "failure_action": "continue" } });
        assert_eq!(services["migrate"]["deploy"], expected);
        assert_eq!(services["web"]["deploy"], Value::Null);
    }
}

#[test]
fn dependency_that_must_complete_warns_only_if_it_always_restarts() {
    for (restart, is_endless) in [("unless-stopped", true), ("on-failure", false), ("no", false)] {
        let project = json!({ "services": {
            "migrate": { "image": "a", "restart": restart },
            "web": { "image": "a", "restart": "always", "depends_on": { "migrate": { "condition": "service_completed_successfully" } } },
        } });
        let expected = is_endless.then_some(expected!(NeverCompletes, "shop_migrate"));
        assert_warnings(&Conversion::new("shop", &project).warnings, expected);
    }
}

#[test]
fn only_files_with_newer_keys_need_the_flag() {
    let keys = |text: &str| compose_spec_keys(&[&serde_norway::from_str(text).unwrap()]);
    assert_eq!(keys("name: a\nservices: { a: { profiles: [b] } }"), ["name", "profiles"]);
    assert!(keys("services: { a: { depends_on: [b], imagee: x } }").is_empty());
}

fn spec(name: &str, image: &str) -> Value {
    json!({ "Name": name, "Labels": { "com.docker.stack.namespace": "shop" },
        "TaskTemplate": { "ContainerSpec": { "Image": image } } })
}

/// Returns a Swarm whose migration has a task in `state`.
fn shop(state: TaskState) -> Cluster {
    let mut shop = cluster()
        .manager("m1")
        .service("shop_api", 1)
        .service("shop_db", 1)
        .service("shop_migrate", 0);
    shop.last().mode = Mode::Replicated(1);
    shop.last().restart.condition = RestartCondition::None;
    let error = if state == TaskState::Failed { "task: non-zero exit (3)" } else { "" };
    shop.task(1, state, error, 60)
}

/// Returns a deploy in which the API needs the migration, and the migration needs the database.
fn recording(changed: &[&str]) -> Recording {
    let mut recording = Recording { stack: "shop".into(), ..Recording::default() };
    for name in ["shop_api", "shop_db", "shop_migrate"] {
        let id = format!("id-of-{name}");
        let document = json!({ "ID": id, "Version": { "Index": 7 }, "Spec": spec(name, "a:1") });
        recording.known_objects.insert(StackObject::Service, document);
        let body = spec(name, if changed.contains(&name) { "a:2" } else { "a:1" });
        recording.writes.push(write(
            StackObject::Service,
            WriteTarget::Existing { id, version: 7 },
            body,
        ));
    }
    for (name, service, condition) in [
        ("shop_api", "shop_migrate", Condition::Completed),
        ("shop_migrate", "shop_db", Condition::Healthy),
    ] {
        let dependency = Dependency { service: service.into(), condition, is_required: true };
        recording.dependencies.insert(name.into(), vec![dependency]);
    }
    recording
}

fn plan(recording: &Recording, cluster: &Cluster) -> StackPlan {
    StackPlan::new(ClusterNo(0), recording, &cluster.store())
}

fn stages(plan: &StackPlan) -> Vec<Vec<String>> {
    let steps = plan.steps();
    let stages = plan.stages().into_iter();
    stages.map(|stage| steps[stage.steps].iter().map(|step| step.name.clone()).collect()).collect()
}

#[test]
fn services_are_written_after_their_dependencies() {
    let done = shop(TaskState::Complete);
    let all = plan(&recording(&["shop_api", "shop_db", "shop_migrate"]), &done);
    assert_eq!(stages(&all), [["shop_db"], ["shop_migrate"], ["shop_api"]]);
    let indirect = plan(&recording(&["shop_api", "shop_db"]), &done);
    assert_eq!(stages(&indirect), [["shop_db"], ["shop_api"]]);
}

#[test]
fn unchanged_dependency_is_judged_by_its_current_state() {
    let mut deploy = recording(&["shop_api"]);
    let done = plan(&deploy, &shop(TaskState::Complete));
    assert!(!done.is_sequential() && done.blockers.is_empty());
    let running = plan(&deploy, &shop(TaskState::Running));
    assert!(running.is_sequential() && running.blockers.is_empty());

    let reason = |cluster: &Cluster| match &plan(&deploy, cluster).blockers[..] {
        [Blocker::DependencyFailed { reason, .. }] => reason.clone(),
        other => panic!("{other:?}"),
    };
    assert!(matches!(reason(&shop(TaskState::Failed)), DependencyFailure::TaskEnded { .. }));
    let mut stopped = shop(TaskState::Complete);
    stopped.last().mode = Mode::Replicated(0);
    assert_eq!(reason(&stopped), DependencyFailure::Stopped);

    assert_eq!(plan(&recording(&[]), &shop(TaskState::Failed)).blockers, []);
    deploy.dependencies.get_mut("shop_api").unwrap()[0].is_required = false;
    assert_eq!(plan(&deploy, &shop(TaskState::Failed)).blockers, []);
}

#[test]
fn dependency_cannot_take_over_a_port_of_its_dependent() {
    let mut deploy = recording(&["shop_api", "shop_migrate"]);
    let endpoint = json!({ "Ports": [{ "TargetPort": 80, "PublishedPort": 80 }] });
    let mut api = deploy.known_objects.by_name(StackObject::Service, "shop_api").unwrap().clone();
    api["Spec"]["EndpointSpec"] = endpoint.clone();
    deploy.known_objects.insert(StackObject::Service, api);
    deploy.writes[2].body["EndpointSpec"] = endpoint;
    let expected = Blocker::DependencyNeedsPort {
        service: "shop_api".into(),
        dependency: "shop_migrate".into(),
    };
    assert_eq!(plan(&deploy, &shop(TaskState::Complete)).blockers, [expected]);
}

#[test]
fn prune_keeps_services_of_inactive_profiles() {
    let mut deploy = recording(&[]);
    for write in &mut deploy.writes[..2] {
        let name = write.body.take()["Name"].take();
        write.target = WriteTarget::Removed(format!("id-of-{}", name.as_str().unwrap()));
    }
    deploy.keep_inactive(&["shop_db".to_owned(), "shop_migrate".to_owned()].into());
    let plan = plan(&deploy, &shop(TaskState::Complete));
    assert_eq!(stages(&plan), [["shop_api"]]);
    assert_warnings(&plan.warnings, [expected!(InactiveServices, "are: shop_db")]);
}

/// Starts a deploy of the migration and the API, and writes the migration. Returns the tracker and
/// a Swarm in which the migration has its new spec, but only the completed task of the old one.
fn migration_written() -> (PlanTracker, Cluster) {
    let mut cluster = shop(TaskState::Complete);
    let plan = plan(&recording(&["shop_api", "shop_migrate"]), &cluster);
    let mut tracker = PlanTracker::new("deploy shop".into(), plan.steps(), NOW);
    let confirmation = match plan.confirm {
        ConfirmMode::Yes => Confirmation::Yes,
        _ => Confirmation::Typed("shop".into()),
    };
    let grant = write_grant(ClusterNo(0), false, false).unwrap();
    tracker.send_in_turn(plan.approve(&grant, &confirmation).unwrap());
    let [step] = &tracker.take_due_step().unwrap().steps()[..] else { panic!("expected one step") };
    tracker.record_outcome(&step.target, Outcome::Applied { version: 100, warnings: Vec::new() });
    // The store doesn't have the new spec yet.
    tracker.update(&cluster.store(), NOW);
    assert!(tracker.take_due_step().is_none());
    let migration = cluster.last();
    migration.version = 100;
    migration.spec = spec("shop_migrate", "a:2").to_string().into();
    Arc::make_mut(&mut cluster.tasks.last_mut().unwrap().spec).template = 0;
    (tracker, cluster)
}

#[test]
fn dependent_is_written_only_after_the_new_migration_completes() {
    let (mut tracker, cluster) = migration_written();
    for waiting in [cluster.clone(), cluster.clone().task(1, TaskState::Running, "", 0)] {
        tracker.update(&waiting.store(), NOW);
        assert!(tracker.take_due_step().is_none());
        assert_eq!(tracker.pending_dependencies().len(), 1);
    }
    tracker.update(&cluster.task(1, TaskState::Complete, "", 0).store(), NOW);
    assert_eq!(tracker.take_due_step().unwrap().steps()[0].name, "shop_api");
}

#[test]
fn migration_converges_only_when_it_completes() {
    let (mut tracker, cluster) = migration_written();
    let running = cluster.clone().task(1, TaskState::Running, "", 0);
    let hour_later = NOW.add_nanos(3_600_000_000_000);
    for now in [NOW, hour_later] {
        tracker.update(&running.store_at(now), now);
        assert_eq!(tracker.converged(), (0, 1));
    }
    tracker.update(&cluster.task(1, TaskState::Complete, "", 0).store_at(hour_later), hour_later);
    assert_eq!(tracker.converged(), (1, 1));
}

#[test]
fn failed_or_rolled_back_migration_stops_the_deploy() {
    let failed: fn(Cluster) -> Cluster =
        |c| c.task(1, TaskState::Failed, "task: non-zero exit (3)", 0);
    let rolled_back: fn(Cluster) -> Cluster =
        |c| c.update(UpdateState::RollbackStarted, "").task(1, TaskState::Complete, "", 0);
    for fail in [failed, rolled_back] {
        let (mut tracker, cluster) = migration_written();
        tracker.update(&fail(cluster).store(), NOW);
        assert!(tracker.take_due_step().is_none());
        assert!(
            matches!(tracker.status(), PlanStatus::Stopped(stop) if stop.cause == StopCause::NotConverged)
        );
        assert_eq!(tracker.write_progress(), (1, 2));
    }
}

#[test]
fn undo_removes_new_services_only_after_a_new_migration_has_ended() {
    let mut deploy = Recording { known_objects: Default::default(), ..recording(&[]) };
    deploy.writes.iter_mut().for_each(|write| write.target = WriteTarget::New(String::new()));
    let mut written = WrittenObjects::default();
    let mut found = Vec::new();
    for step in &plan(&deploy, &cluster().manager("m1")).steps()[..2] {
        written.record(step, true);
        found.push(existing_object(StackObject::Service, &step.name, &step.after));
    }
    let undo = Recording::rollback("shop", &written, &found);
    let removals = |cluster: &Cluster| plan(&undo, cluster).steps().len();
    assert_eq!(removals(&shop(TaskState::Running)), 0);
    assert_eq!(removals(&shop(TaskState::Preparing)), 0);
    for ended in [TaskState::Failed, TaskState::Complete].map(shop) {
        assert_eq!(removals(&ended), 2);
        assert_eq!(plan(&undo, &ended).warnings, []);
    }
    let mut retrying = shop(TaskState::Failed).task(1, TaskState::Ready, "", 0);
    retrying.tasks.last_mut().unwrap().desired = TaskState::Ready;
    assert_eq!(removals(&retrying), 2);
    let mut endless = shop(TaskState::Running);
    endless.last().restart.condition = RestartCondition::Any;
    assert_eq!(removals(&endless), 2);
}

fn warnings_of(plan: &StackPlan, name: &str) -> Vec<Warning> {
    plan.changes.iter().find(|change| change.name == name).unwrap().warnings.clone()
}

#[test]
fn changed_migration_warns_only_while_its_previous_run_lasts() {
    for (state, is_interrupted) in [(TaskState::Running, true), (TaskState::Complete, false)] {
        let plan = plan(&recording(&["shop_migrate"]), &shop(state));
        let warnings = warnings_of(&plan, "shop_migrate");
        assert_eq!(expected!(InterruptsMigration).is_in(&warnings), is_interrupted);
    }
}

#[test]
fn variable_that_compose_reads_differently_is_named() {
    for (old, new, is_reparsed) in [
        ("pa$$word", "pa$word", true),
        ("\"x y\"", "x y", true),
        ("pa$word", "pa$word", false),
        ("pa$word", "n3w", false),
        ("debug,info", "info", false),
    ] {
        let mut deploy = recording(&["shop_db"]);
        let mut db = deploy.known_objects.by_name(StackObject::Service, "shop_db").unwrap().clone();
        db["Spec"]["TaskTemplate"]["ContainerSpec"]["Env"] = json!([format!("PW={old}")]);
        deploy.known_objects.insert(StackObject::Service, db);
        deploy.writes[1].body["TaskTemplate"]["ContainerSpec"]["Env"] =
            json!([format!("PW={new}")]);
        let warnings = warnings_of(&plan(&deploy, &shop(TaskState::Complete)), "shop_db");
        let expected = expected!(VariablesReparsed, "of PW loses");
        assert_eq!(expected.is_in(&warnings), is_reparsed, "{old} to {new}");
    }
}

#[test]
fn undo_leaves_the_database_alone_only_while_a_migration_runs() {
    let deploy = plan(&recording(&["shop_db", "shop_migrate"]), &shop(TaskState::Complete));
    let mut written = WrittenObjects::default();
    let mut found = Vec::new();
    for step in &deploy.steps() {
        written.record(step, true);
        found.push(existing_object(StackObject::Service, &step.name, &step.after));
    }
    let undo = Recording::rollback("shop", &written, &found);
    let restored = |state| -> Vec<String> {
        plan(&undo, &shop(state)).steps().into_iter().map(|step| step.name).collect()
    };
    assert_eq!(restored(TaskState::Running), [""; 0]);
    assert_eq!(restored(TaskState::Failed), ["shop_db"]);
}

#[test]
fn database_restart_warns_only_while_its_migration_runs() {
    let warning = expected!(RestartsUnderMigration, "shop_migrate");
    for (state, is_running) in [(TaskState::Running, true), (TaskState::Complete, false)] {
        let plan = plan(&recording(&["shop_db", "shop_api"]), &shop(state));
        assert_eq!(warning.is_in(&warnings_of(&plan, "shop_db")), is_running);
        assert!(!warning.is_in(&warnings_of(&plan, "shop_api")));
    }
}

#[test]
fn client_that_runs_once_is_a_migration_without_depends_on() {
    let warning = expected!(RestartsUnderMigration, "shop_migrate");
    let mut deploy = recording(&["shop_db"]);
    deploy.dependencies.clear();
    for (condition, is_migration) in
        [(RestartCondition::None, true), (RestartCondition::OnFailure, false)]
    {
        let mut c = wiring::swarm(&[
            wiring::spec("shop_db", &["shop_back"]),
            wiring::client("shop_migrate", &["shop_back"], "PGHOST=db"),
        ]);
        c.last().restart.condition = condition;
        assert_eq!(warning.is_in(&warnings_of(&plan(&deploy, &c), "shop_db")), is_migration);
    }
}

#[test]
fn unsupported_key_that_matters_gets_its_own_warning() {
    let unsupported = |keys| docker_warning(format!("Ignoring unsupported options: {keys}"));
    let mut warnings = vec![unsupported("ipc, shm_size")];
    let file = "services: { db: { shm_size: 1g }, web: { ipc: host } }";
    separate_harmless_keys(&mut warnings, &[&serde_norway::from_str(file).unwrap()]);
    let [rest, ignored] = &warnings[..] else { panic!("{warnings:?}") };
    assert_eq!(*rest, unsupported("ipc"));
    assert!(expected!(IgnoredKey, "shm_size in db.").matches(ignored), "{ignored:?}");
}
