//! Tests shell plans, task lookup by name, and the audit records of shell sessions.

use skep::{
    action::{
        audit::{Audit, ShellRecord},
        plan::{ApprovalError, ConfirmMode, Confirmation, ShellPlan, ShellRefusal},
    },
    cluster::{
        AuditResult, Store, TaskState, Timestamp,
        grant::{ClusterNo, ShellGrant},
    },
    commands::shell_grant,
    engine::connect::NodeSettings,
    session::access::{NodeEngines, OpenShells, ShellError, ShellIo, ShellStarter},
    state::{History, ShellStore, SpecHistory},
};

use crate::cluster_fixture::cluster;

fn store() -> Store {
    let swarm = cluster().manager("m1").node("n2").service("web", 2).service("db", 1);
    swarm.task(1, TaskState::Failed, "task: non-zero exit (1)", 600).store()
}

fn grant(production: bool) -> ShellGrant {
    shell_grant(ClusterNo(0), false, production).unwrap()
}

fn plan(grant: &ShellGrant) -> ShellPlan {
    let store = store();
    ShellPlan::new(grant, store.find_task("web.2").unwrap(), Vec::new(), &store).unwrap()
}

#[test]
fn task_is_found_by_any_name_that_docker_prints() {
    let store = store();
    let resolve = |name: &str| {
        store.find_task(name).map(|task| store.task_name(task)).map_err(|e| e.to_string())
    };
    assert_eq!(resolve("web.2"), Ok("web.2".into()));
    let id = store.find_task("web.2").unwrap().id.clone();
    for name in [format!("web.2.{id}"), id.to_string()] {
        assert_eq!(resolve(&name), Ok("web.2".into()), "{name}");
    }
    assert_eq!(resolve("db"), Ok("db.1".into()), "the running task should win over the failed one");
    let ambiguous = resolve("web").unwrap_err();
    assert!(
        ambiguous.starts_with("'web' is ambiguous. Specify one of: web.1 (task"),
        "{ambiguous}"
    );
    assert_eq!(resolve("task0").unwrap_err(), "No such task: task0.", "the prefix is too short");
    assert_eq!(resolve("nothing").unwrap_err(), "No such task: nothing.");
}

#[test]
fn shell_requires_a_running_task_on_a_reachable_linux_node() {
    let swarm = cluster().manager("m1").service("web", 0);
    let store = swarm.task(1, TaskState::Failed, "boom", 60).store();
    let task = store.find_task("web.1").unwrap();
    let error = ShellPlan::new(&grant(false), task, Vec::new(), &store).unwrap_err();
    assert_eq!(error, ShellRefusal::NotRunning { task: "web.1".into(), state: TaskState::Failed });
    let store = cluster().manager("m1").node("n2").service("web", 2).down("n2", "lost").store();
    let unreachable_task = store.tasks().find(|task| !store.is_running(task)).unwrap();
    let error = ShellPlan::new(&grant(false), unreachable_task, Vec::new(), &store).unwrap_err();
    assert!(matches!(&error, ShellRefusal::NodeDown { node, .. } if node == "n2"), "{error}");
    let mut swarm = cluster().manager("m1").service("web", 1);
    swarm.nodes[0].os = "windows".into();
    let store = swarm.store();
    let task = store.find_task("web.1").unwrap();
    let error = ShellPlan::new(&grant(false), task, Vec::new(), &store).unwrap_err();
    assert!(matches!(&error, ShellRefusal::Windows { node, .. } if node == "m1"), "{error}");
    assert!(error.to_string().contains("docker exec -it"), "{error}");
}

#[test]
fn shell_approval_needs_the_typed_name_in_production_and_a_matching_cluster() {
    let regular = grant(false);
    let production = grant(true);
    assert!(plan(&regular).approve(&regular, &Confirmation::Yes).is_ok());
    let production_plan = plan(&production);
    assert_eq!(production_plan.confirm, ConfirmMode::Type("web.2".into()));
    for answer in [Confirmation::Yes, Confirmation::Typed("web".into())] {
        assert_eq!(
            production_plan.clone().approve(&production, &answer).err(),
            Some(ApprovalError::NotConfirmed)
        );
    }
    assert!(production_plan.approve(&production, &Confirmation::Typed("web.2".into())).is_ok());
    assert_eq!(
        plan(&regular).approve(&production, &Confirmation::Yes).err(),
        Some(ApprovalError::NotConfirmed),
        "the plan was created before the cluster was known to be production"
    );
    let other = shell_grant(ClusterNo(1), false, false).unwrap();
    let error = plan(&regular).approve(&other, &Confirmation::Yes).err();
    assert_eq!(error, Some(ApprovalError::WrongCluster));
    assert!(shell_grant(ClusterNo(0), true, false).is_none(), "read-only");
}

#[test]
fn shell_session_is_audited_and_loaded_into_history() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("audit.jsonl");
    let audit = Audit::new(path.clone(), "ann".into());
    let shell = plan(&grant(false));
    let now = Timestamp::from(jiff::Timestamp::now());
    let started_at = now.to_string();
    audit.record_session("swarm1", &shell, &started_at, None).unwrap();
    let end = ShellRecord { result: AuditResult::Exited, exit: Some(7), detail: String::new() };
    audit.record_session("swarm1", &shell, &started_at, Some(&end)).unwrap();
    let lines: Vec<serde_json::Value> = std::fs::read_to_string(&path)
        .unwrap()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let names = |line: &serde_json::Value| -> Vec<String> {
        line.as_object().unwrap().keys().cloned().collect()
    };
    let start_fields = [
        "format",
        "at",
        "who",
        "cluster",
        "action",
        "command",
        "task",
        "task_id",
        "service_id",
        "node",
        "node_id",
        "container",
        "began",
        "result",
    ];
    assert_eq!(names(&lines[0]), start_fields, "fields may be added but never renamed");
    assert_eq!(names(&lines[1])[start_fields.len()..], ["ended", "exit", "detail"]);
    assert_eq!((&lines[1]["action"], &lines[1]["exit"]), (&"shell".into(), &7.into()));
    let history = History {
        timeline: None,
        audit: path,
        versions: SpecHistory::default(),
        retention: skep::state::Retention::default(),
    }
    .load("swarm1", now);
    let entries: Vec<_> =
        history.entries.iter().map(|e| (&*e.name, &*e.text, e.who.as_deref())).collect();
    let host = &shell.host;
    let text = format!("shell on {host} (exit 7): bash, else sh");
    assert_eq!(entries, [("web.2", &*text, Some("ann"))]);
}

#[tokio::test]
async fn shell_approved_for_one_cluster_is_not_started_in_another() {
    let approved = plan(&grant(false)).approve(&grant(false), &Confirmation::Yes).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let starter = ShellStarter {
        grant: shell_grant(ClusterNo(1), false, false).unwrap(),
        audit: Audit::new(dir.path().join("audit.jsonl"), "ann".into()),
        records: ShellStore::new(None),
        open_shells: OpenShells::new().0,
        swarm: "other".into(),
        nodes: NodeEngines::start(NodeSettings::default()).0,
        debug_image: None,
    };
    let error = starter.start(&approved, ShellIo { size: None, stdin: false }).await.err();
    assert_eq!(error, Some(ShellError::NotStarted(ApprovalError::WrongCluster.to_string())));
}
