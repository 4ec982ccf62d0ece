//! Tests the plans for task restarts, one-off commands and copies, and the extraction of archives.

use std::{fs, io, os::unix::fs::PermissionsExt, path::Path};

use serde_json::{Value, json};
use skep::{
    action::plan::{
        Change, ConfirmMode, Document, Plan, Refusal, Warning,
        task::{CopyDirection, TaskOperation, TaskPlan, TaskRefusal, TaskRequest},
    },
    cluster::{
        Availability, Mode, Mount, ONE_OFF_LABEL, RestartCondition, TaskState,
        grant::ClusterNo,
        scheduling::NoRestart,
        spec::{STOPPED_LABEL, STOPPED_NODE_LABEL},
    },
    session::job::unpack::Staging,
    triage::{Thresholds, Triage},
};
use tar::{Builder, EntryType, Header};

use crate::{
    cluster_fixture::{Cluster, NOW, cluster},
    expected_warning::{assert_warnings, expected},
};

fn plan(swarm: &Cluster, request: &TaskRequest) -> Result<TaskPlan, TaskRefusal> {
    TaskPlan::new(ClusterNo(0), request, &swarm.store(), NOW)
}

/// Returns a Swarm with one running task of `web` that has the given restart policy.
fn web(condition: RestartCondition, max_attempts: u64) -> Cluster {
    let mut swarm = cluster().manager("m1").node("n2").service("web", 0);
    swarm.last().restart.condition = condition;
    swarm.last().restart.max_attempts = max_attempts;
    swarm.task(1, TaskState::Running, "", 60)
}

fn restart(swarm: &Cluster) -> Result<TaskPlan, TaskRefusal> {
    plan(swarm, &TaskRequest::Restart { task: "web.1".into() })
}

#[test]
fn task_restart_explains_a_policy_that_would_not_replace_the_task() {
    let reason = |swarm: &Cluster| match restart(swarm) {
        Err(TaskRefusal::NoReplacement { reason, .. }) => Some(reason),
        _ => None,
    };
    assert_eq!(reason(&web(RestartCondition::None, 0)), Some(NoRestart::Disabled));
    let exhausted = web(RestartCondition::Any, 1).task(1, TaskState::Failed, "exit (1)", 600);
    assert_eq!(reason(&exhausted), Some(NoRestart::AttemptsExhausted(1)));

    let on_failure = restart(&web(RestartCondition::OnFailure, 3)).unwrap();
    assert_eq!(on_failure.confirm, ConfirmMode::Type("web.1".into()));
    assert_warnings(
        &on_failure.warnings,
        [expected!(CleanExitIsFinal), expected!(OnlyTask), expected!(UsesAttempt, "3")],
    );
    assert_eq!(restart(&web(RestartCondition::Any, 0)).unwrap().confirm, ConfirmMode::Yes);
}

#[test]
fn restart_is_planned_again_once_the_other_tasks_are_stopping() {
    let mut swarm = web(RestartCondition::Any, 0).task(2, TaskState::Running, "", 60);
    let shown = restart(&swarm).unwrap();
    assert!(!shown.is_outdated_by(&restart(&swarm).unwrap(), &swarm.store()));

    swarm.tasks[1].desired = TaskState::Shutdown;
    assert!(shown.is_outdated_by(&restart(&swarm).unwrap(), &swarm.store()));
}

#[test]
fn copy_is_planned_again_if_its_container_has_been_replaced() {
    let request = TaskRequest::Copy { source: "file".into(), destination: "web.1:/file".into() };
    let mut swarm = web(RestartCondition::Any, 0);
    let shown = plan(&swarm, &request).unwrap();
    assert!(!shown.is_outdated_by(&plan(&swarm, &request).unwrap(), &swarm.store()));

    swarm.tasks[0].container = Some("another".into());
    assert!(shown.is_outdated_by(&plan(&swarm, &request).unwrap(), &swarm.store()));
}

fn run(command: &[&str], no_entrypoint: bool) -> TaskRequest {
    let command = command.iter().map(|word| (*word).to_owned()).collect();
    TaskRequest::Run { service: "web".into(), command, no_entrypoint }
}

fn web_with_spec() -> Cluster {
    let mut swarm = web(RestartCondition::Any, 0);
    let spec = json!({
        "Name": "web",
        "Labels": { "com.docker.stack.namespace": "shop", "traefik.enable": "true" },
        "Mode": { "Global": {} },
        "EndpointSpec": { "Ports": [{ "TargetPort": 80, "PublishedPort": 80 }] },
        "UpdateConfig": { "FailureAction": "rollback" },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "web:1@sha256:ab", "Command": ["/init"], "Args": ["serve"],
                "Env": ["A=1"], "Secrets": [{ "SecretID": "s" }], "FutureField": 1,
                "Hostname": "web", "Labels": { "traefik.enable": "true" }, "TTY": true,
                "Healthcheck": { "Test": ["CMD", "true"] },
            },
            "Networks": [{ "Target": "back", "Aliases": ["web"] }],
            "Placement": { "Constraints": ["node.role==worker"] },
            "RestartPolicy": { "Condition": "any", "MaxAttempts": 3 },
            "LogDriver": { "Name": "none" },
            "ForceUpdate": 2,
        },
    });
    swarm.last().spec = spec.to_string().into();
    swarm.tasks[0].node = Some("id-of-n2".into());
    swarm
}

/// Sets a field of the last service's spec.
fn set_in_spec(swarm: &mut Cluster, section: &str, field: &str, value: Value) {
    let mut spec: Value = serde_json::from_str(&swarm.last().spec).unwrap();
    spec["TaskTemplate"][section][field] = value;
    swarm.last().spec = spec.to_string().into();
}

/// Returns the task template that runs `command`, and the warnings of its plan.
fn one_off(swarm: &Cluster, command: &[&str]) -> (Value, Vec<Warning>) {
    let planned = plan(swarm, &run(command, false)).unwrap();
    let TaskOperation::Run(one_off) = planned.operation else { panic!() };
    (one_off.spec["TaskTemplate"].clone(), planned.warnings)
}

#[test]
fn one_off_leaves_the_node_of_the_task_only_if_no_volume_holds_it_there() {
    let mut swarm = web_with_spec().node("n3");
    swarm.nodes[1].availability = Availability::Pause;
    let (template, warnings) = one_off(&swarm, &["true"]);
    assert_eq!(template["Placement"]["Constraints"], json!(["node.role==worker"]));
    assert_eq!(warnings, []);

    swarm.last().mounts[0].kind = "bind".into();
    assert_warnings(&one_off(&swarm, &["true"]).1, [expected!(MayLeaveBindMount, "data")]);

    swarm.last().mounts[0].kind = "volume".into();
    swarm.last().mounts[0].driver = "local".into();
    let refusal = plan(&swarm, &run(&["true"], false)).unwrap_err();
    assert!(matches!(refusal, TaskRefusal::VolumeNodeUnavailable { .. }), "{refusal}");

    swarm.last().labels.push(("skep.disposable".into(), "true".into()));
    assert_eq!(one_off(&swarm, &["true"]).1, []);
}

#[test]
fn one_off_of_a_stopped_service_runs_on_the_node_that_the_stop_recorded() {
    let mut swarm = web_with_spec().node("n3");
    swarm.tasks.clear();
    swarm.last().mode = Mode::Replicated(0);
    swarm.last().mounts[0].driver = "local".into();
    swarm.last().labels =
        vec![(STOPPED_LABEL.into(), "1".into()), (STOPPED_NODE_LABEL.into(), "id-of-n3".into())];
    let (template, warnings) = one_off(&swarm, &["true"]);
    assert_eq!(template["Placement"]["Constraints"][1], "node.id==id-of-n3");
    assert_eq!(warnings, []);

    swarm.nodes.pop();
    assert_warnings(&one_off(&swarm, &["true"]).1, [expected!(MayLeaveVolume, "data")]);
}

#[test]
fn one_off_without_a_task_warns_only_if_several_nodes_meet_the_constraints() {
    let mut swarm = web_with_spec();
    swarm.tasks.clear();
    swarm.last().mounts[0].driver = "local".into();
    assert_eq!(one_off(&swarm, &["true"]).1, []);
    let swarm = swarm.node("n3");
    assert_warnings(&one_off(&swarm, &["true"]).1, [expected!(MayLeaveVolume, "data")]);
}

#[test]
fn one_off_gets_the_template_values_of_the_task() {
    let mut swarm = web_with_spec();
    swarm.tasks[0].slot = 3;
    swarm.last().labels.push(("tier".into(), "gold".into()));
    let mounts = json!([{ "Source": "{{.Service.Name}}-{{ .Task.Slot }}" }]);
    set_in_spec(&mut swarm, "ContainerSpec", "Mounts", mounts);
    let env = [r#"A={{index .Service.Labels "tier"}}"#, r#"B={{printf "%3s" .Task.Slot}}"#];
    set_in_spec(&mut swarm, "ContainerSpec", "Env", json!(env));
    let container = &one_off(&swarm, &["true"]).0["ContainerSpec"];
    assert_eq!(container["Mounts"][0]["Source"], "web-3");
    assert_eq!(container["Env"], json!(["A=gold", r#"B={{printf "%3s" "3"}}"#]));
}

#[test]
fn shell_entrypoint_drops_no_argument_of_a_one_off_command() {
    let command = ["echo", "a b"];
    for (entrypoint, expected) in [
        (json!(["sh", "-c"]), json!(["echo 'a b'"])),
        (json!(["tini", "--", "/bin/bash", "-eo", "pipefail", "-c"]), json!(["echo 'a b'"])),
        (json!(["sh", "-c", "exec \"$@\""]), json!(["sh", "echo", "a b"])),
        (json!(["sh", "-c", "exec \"$@\"", "--"]), json!(command)),
        (json!(["sh", "/init.sh", "-c"]), json!(command)),
        (json!(["sh", "-c", "exec server $PORT"]), Value::Null),
    ] {
        let mut swarm = web_with_spec();
        set_in_spec(&mut swarm, "ContainerSpec", "Command", entrypoint.clone());
        let container = &one_off(&swarm, &command).0["ContainerSpec"];
        let program = if expected.is_null() { json!(command) } else { entrypoint };
        assert_eq!((&container["Command"], &container["Args"]), (&program, &expected));
    }
}

#[test]
fn one_off_spec_runs_once_and_attracts_no_traffic() {
    let spec = |no_entrypoint| {
        let planned = plan(&web_with_spec(), &run(&["migrate", "up"], no_entrypoint)).unwrap();
        let TaskOperation::Run(one_off) = planned.operation else { panic!() };
        one_off.spec
    };
    let actual = spec(false);
    let pin = format!("node.id=={}", web_with_spec().tasks[0].node.as_ref().unwrap());
    let expected = json!({
        "Name": actual["Name"],
        "Labels": { ONE_OFF_LABEL: "web" },
        "Mode": { "Replicated": { "Replicas": 1 } },
        "EndpointSpec": { "Mode": "dnsrr" },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "web:1@sha256:ab", "Command": ["/init"], "Args": ["migrate", "up"],
                "Env": ["A=1"], "Secrets": [{ "SecretID": "s" }], "FutureField": 1,
                "Healthcheck": { "Test": ["NONE"] },
            },
            "Networks": [{ "Target": "back" }],
            "Placement": { "Constraints": ["node.role==worker", pin] },
            "RestartPolicy": { "Condition": "none" },
            "LogDriver": { "Name": "json-file" },
        },
    });
    assert_eq!(actual, expected);
    let direct = spec(true);
    let container = &direct["TaskTemplate"]["ContainerSpec"];
    assert_eq!((&container["Command"], container.get("Args")), (&json!(["migrate", "up"]), None));
}

#[test]
fn one_off_runs_next_to_a_local_volume_and_masks_secret_arguments() {
    let mut swarm = web_with_spec();
    swarm.last().mounts[0].driver = "local".into();
    let planned = plan(&swarm, &run(&["migrate", "--password", "hunter2"], false)).unwrap();
    assert_warnings(&planned.warnings, [expected!(SharesVolume, "data")]);
    assert!(!format!("{} {:?}", planned.command, planned.details).contains("hunter2"));
    let TaskOperation::Run(one_off) = planned.operation else { panic!() };
    let node = swarm.tasks[0].node.as_ref().unwrap();
    assert_eq!(
        one_off.spec["TaskTemplate"]["Placement"]["Constraints"][1],
        format!("node.id=={node}")
    );
}

/// Adds a service whose only task is in `state`. It is a one-off service if `is_labeled` is set.
fn with_copy(state: TaskState, is_labeled: bool) -> Cluster {
    let mut swarm = web_with_spec().service("copy", 1);
    swarm.tasks.pop();
    swarm.last().restart.condition = RestartCondition::None;
    swarm.last().labels.extend(is_labeled.then(|| (ONE_OFF_LABEL.into(), "web".into())));
    let err = if state == TaskState::Failed { "task: non-zero exit (3)" } else { "" };
    swarm.task(1, state, err, 600)
}

#[test]
fn one_off_service_raises_no_problem_in_any_state() {
    let has_problem = |swarm: &Cluster| {
        let mut triage = Triage::new(Thresholds::default());
        triage.evaluate_all(&swarm.store(), NOW);
        format!("{:?}", triage.problems()).contains("id-of-copy")
    };
    assert!(has_problem(&with_copy(TaskState::Failed, false)));
    for state in [TaskState::Pending, TaskState::Running, TaskState::Failed, TaskState::Complete] {
        let swarm = with_copy(state.clone(), true);
        assert!(!has_problem(&swarm), "{state}");
        let store = swarm.store();
        assert_eq!((store.health().missing, store.health().converged), (0, 2), "{state}");
    }
}

#[test]
fn one_off_service_is_reported_by_the_next_run_and_can_only_be_removed() {
    let swarm = with_copy(TaskState::Running, true);
    let next = plan(&swarm, &run(&["migrate"], false)).unwrap();
    assert_warnings(&next.warnings, [expected!(EarlierRun, "still running as copy")]);
    assert_eq!(next.confirm, ConfirmMode::Type("web".into()));

    let raw = json!({
        "ID": "id-of-copy", "Version": { "Index": 1 }, "Spec": { "Name": "copy", "TaskTemplate": {} },
    });
    let documents = [Document::from_service(&raw).unwrap()];
    let change = |change: Change| Plan::new(ClusterNo(0), &documents, &change, &swarm.store());
    assert_eq!(change(Change::Force).skipped[0].reason, Refusal::OneOff);
    assert!(!change(Change::Remove).is_empty());
}

#[test]
fn exec_all_covers_running_tasks_and_names_the_others() {
    let swarm = cluster().manager("m1").service("web", 2).task(3, TaskState::Pending, "", 5);
    let swarm = swarm.task(1, TaskState::Failed, "exit (1)", 20 * 86_400);
    let request = TaskRequest::ExecAll { service: "web".into(), command: vec!["true".into()] };
    let planned = plan(&swarm, &request).unwrap();
    assert_warnings(&planned.warnings, [expected!(TaskSkipped)]);
    let TaskOperation::ExecAll(shells) = planned.operation else { panic!() };
    assert_eq!(shells.iter().map(|shell| &shell.name).collect::<Vec<_>>(), ["web.1", "web.2"]);
}

#[test]
fn commands_in_containers_are_shown_and_audited_without_their_secrets() {
    let swarm = cluster().manager("m1").service("web", 1);
    for command in [
        &["sh", "-c", "PGPASSWORD=LEAK psql"][..],
        &["sh", "-c", "PGPASSWORD='LEAK LEAK;LEAK' psql"],
        &["sh", "-c", "cd /; PGPASSWORD=LEAK,LEAK psql"],
        &["sh", "-c", "login --token \"LEAK LEAK\" && psql"],
        &["env", "PGPASSWORD=LEAK LEAK", "psql"],
        &["psql", "postgres://app:LEAK@db/app"],
    ] {
        let command = command.iter().map(|word| (*word).to_owned()).collect();
        let planned = plan(&swarm, &TaskRequest::ExecAll { service: "web".into(), command });
        let planned = planned.unwrap();
        let TaskOperation::ExecAll(shells) = &planned.operation else { panic!() };
        for shown in [&planned.command, &shells[0].display_command()] {
            assert!(!shown.contains("LEAK") && shown.contains("psql"), "{shown}");
        }
    }
}

#[test]
fn copy_needs_exactly_one_valid_remote_path() {
    let swarm = web(RestartCondition::Any, 0);
    let copy = |source: &str, destination: &str| {
        plan(&swarm, &TaskRequest::Copy { source: source.into(), destination: destination.into() })
    };
    let TaskOperation::Copy(upload) = copy("./a:b/.", "web:srv/../tmp/").unwrap().operation else {
        panic!()
    };
    assert_eq!((upload.direction, upload.remote.as_str()), (CopyDirection::ToTask, "/tmp"));
    assert!(upload.is_contents_only && upload.needs_directory);
    let long = "x".repeat(5_000);
    for (source, destination) in [
        ("a", "b"),
        ("web:/a", "web:/b"),
        ("web:", "b"),
        ("web:/", "b"),
        ("web:/a", "-"),
        ("web:/a", long.as_str()),
    ] {
        assert!(copy(source, destination).unwrap_err().is_usage_error(), "{source} {destination}");
    }
}

#[test]
fn copy_is_refused_only_for_a_path_on_a_tmpfs() {
    let mut swarm = web(RestartCondition::Any, 0);
    let volume = swarm.last().mounts[0].clone();
    std::sync::Arc::make_mut(&mut swarm.tasks[0].spec).mounts = vec![
        Mount { kind: "tmpfs".into(), target: "/cache".into(), ..volume.clone() },
        Mount { target: "/cache/kept".into(), ..volume },
    ];
    let is_refused = |path: &str| {
        let request = TaskRequest::Copy { source: "a".into(), destination: format!("web:{path}") };
        matches!(plan(&swarm, &request), Err(TaskRefusal::Tmpfs { .. }))
    };
    assert!(["/cache", "/cache/a", "/dev/shm/a"].into_iter().all(is_refused));
    assert!(!["/", "/cache2", "/cache/kept/a"].into_iter().any(is_refused));
}

/// Builds an archive from raw names. The text is a file's contents or a link's target.
fn archive(entries: &[(EntryType, &str, &str)]) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    for (kind, name, text) in entries {
        let mut header = Header::new_ustar();
        // The checked setters would reject the unsafe names.
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        let data = if kind.is_file() { text.as_bytes() } else { &[] };
        if kind.is_symlink() || kind.is_hard_link() {
            header.set_link_name_literal(text).unwrap();
        }
        header.set_entry_type(*kind);
        header.set_mode(0o4777);
        header.set_size(data.len() as u64);
        header.set_cksum();
        builder.append(&header, data).unwrap();
    }
    builder.into_inner().unwrap()
}

fn extract(bytes: &[u8], target: &Path) -> io::Result<()> {
    Staging::new(target)?.unpack(bytes, "d")?.install()
}

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
    let mut names: Vec<String> = entries.map(|name| name.into_string().unwrap()).collect();
    names.sort();
    names
}

#[test]
fn archive_cannot_write_outside_its_destination() {
    use EntryType::{Directory, Link, Regular, Symlink};
    let dir = tempfile::tempdir().unwrap();
    let outside = dir.path().join("o");
    let target = dir.path().join("target");
    fs::create_dir(&outside).unwrap();
    fs::write(outside.join("kept"), "kept").unwrap();
    let absolute = outside.to_str().unwrap();
    let kept = outside.join("kept");
    let kept = kept.to_str().unwrap();
    let root = (Directory, "d/", "");
    for entries in [
        vec![root, (Regular, "d/../../o/kept", "x")],
        vec![root, (Regular, kept, "x")],
        vec![root, (Regular, "o/kept", "x")],
        vec![root, (Symlink, "d/link", absolute), (Regular, "d/link/kept", "x")],
        vec![root, (Symlink, "d/link", "../../o"), (Regular, "d/link/new/file", "x")],
        vec![root, (Symlink, "d/link", absolute), (Directory, "d/link/", "")],
        vec![root, (Link, "d/link", kept)],
        vec![(Symlink, "d", absolute)],
    ] {
        assert!(extract(&archive(&entries), &target).is_err(), "{entries:?}");
        assert_eq!(names(dir.path()), ["o"], "{entries:?}");
    }

    // A link that an earlier copy has left in the destination is not followed either.
    let links = [root, (Symlink, "d/dir", absolute), (Symlink, "d/file", kept)];
    extract(&archive(&links), &target).unwrap();
    assert!(extract(&archive(&[root, (Regular, "d/dir/kept", "x")]), &target).is_err());
    extract(&archive(&[root, (Regular, "d/file", "x")]), &target).unwrap();
    assert_eq!(names(&outside), ["kept"]);
    assert_eq!(fs::read_to_string(kept).unwrap(), "kept");
    assert_eq!(names(&target), ["dir", "file"]);
    let mode = fs::symlink_metadata(target.join("file")).unwrap().permissions().mode();
    assert_eq!(mode & 0o7777, 0o755);
}

#[test]
fn truncated_archive_leaves_the_existing_file_unchanged() {
    let dir = tempfile::tempdir().unwrap();
    let target = dir.path().join("file");
    fs::write(&target, "old").unwrap();
    let bytes = archive(&[(EntryType::Regular, "d", "new")]);
    for length in [0, 100, 513, 1_024] {
        assert!(extract(&bytes[..length], &target).is_err(), "{length}");
        assert_eq!(fs::read_to_string(&target).unwrap(), "old");
    }
    extract(&bytes, &target).unwrap();
    assert_eq!((fs::read_to_string(&target).unwrap(), names(dir.path()).len()), ("new".into(), 1));
}
