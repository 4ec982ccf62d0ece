//! Tests shell plans, task lookup by name, and the audit records of shell sessions.

use skep::{
    action::{
        audit::{Audit, ShellRecord},
        plan::{Confirm, Confirmation, NotApproved, ShellPlan},
    },
    cluster::{AuditResult, Store, TaskState, Timestamp},
    commands::{find_task, permit_shell},
    connect::{NodeSettings, SshPrompts},
    grant::{ClusterNo, ShellGrant},
    keep::{History, Shells, Versions},
    session::{NodeEngines, OpenShells, ShellFault, ShellMeans, ShellStarter},
};

use crate::cluster_fixture::cluster;

fn store() -> Store {
    let swarm = cluster().manager("m1").node("n2").service("web", 2).service("db", 1);
    swarm.task(1, TaskState::Failed, "task: non-zero exit (1)", 600).store()
}

fn grant(production: bool) -> ShellGrant {
    permit_shell(ClusterNo(0), false, production).unwrap()
}

fn plan(grant: &ShellGrant) -> ShellPlan {
    let store = store();
    ShellPlan::new(grant, find_task(&store, "web.2").unwrap(), Vec::new(), &store).unwrap()
}

#[test]
fn task_is_found_by_any_name_that_docker_prints() {
    let store = store();
    let named = |called: &str| find_task(&store, called).map(|task| store.task_name(task));
    assert_eq!(named("web.2"), Ok("web.2".into()));
    let id = find_task(&store, "web.2").unwrap().id.clone();
    for called in [format!("web.2.{id}"), id.to_string()] {
        assert_eq!(named(&called), Ok("web.2".into()), "{called}");
    }
    assert_eq!(named("db"), Ok("db.1".into()), "the running task should win over the failed one");
    let many = named("web").unwrap_err();
    assert!(many.starts_with("'web' is ambiguous. Specify one of: web.1 (task"), "{many}");
    assert!(named("task0").unwrap_err().contains("is ambiguous"), "the prefix matches several IDs");
    assert_eq!(named("nothing").unwrap_err(), "no such task: nothing");
}

#[test]
fn shell_requires_a_running_task_on_a_reachable_linux_node() {
    let swarm = cluster().manager("m1").service("web", 0);
    let store = swarm.task(1, TaskState::Failed, "boom", 60).store();
    let task = find_task(&store, "web.1").unwrap();
    let why = ShellPlan::new(&grant(false), task, Vec::new(), &store).unwrap_err();
    assert_eq!(why, "web.1 is not running (state: failed)");
    let store = cluster().manager("m1").node("n2").service("web", 2).down("n2", "lost").store();
    let on_lost = store.tasks().find(|task| !store.is_running(task)).unwrap();
    let why = ShellPlan::new(&grant(false), on_lost, Vec::new(), &store).unwrap_err();
    assert!(why.ends_with("is unreachable because node n2 is down"), "{why}");
    let mut swarm = cluster().manager("m1").service("web", 1);
    swarm.nodes[0].os = "windows".into();
    let store = swarm.store();
    let task = find_task(&store, "web.1").unwrap();
    let why = ShellPlan::new(&grant(false), task, Vec::new(), &store).unwrap_err();
    assert!(
        why.contains("on a Windows node")
            && why.contains("docker exec -it")
            && why.ends_with("on m1"),
        "{why}"
    );
}

#[test]
fn shell_approval_needs_the_typed_name_in_production_and_a_matching_cluster() {
    let (easy, strict) = (grant(false), grant(true));
    assert!(plan(&easy).approve(&easy, &Confirmation::Yes).is_ok());
    let asked = plan(&strict);
    assert_eq!(asked.confirm, Confirm::Type("web.2".into()));
    for answer in [Confirmation::Yes, Confirmation::Typed("web".into())] {
        assert_eq!(asked.clone().approve(&strict, &answer).err(), Some(NotApproved::Answer));
    }
    assert!(asked.approve(&strict, &Confirmation::Typed("web.2".into())).is_ok());
    assert_eq!(
        plan(&easy).approve(&strict, &Confirmation::Yes).err(),
        Some(NotApproved::Answer),
        "the plan was created before the cluster was known to be production"
    );
    let other = permit_shell(ClusterNo(1), false, false).unwrap();
    let refused = plan(&easy).approve(&other, &Confirmation::Yes).err();
    assert_eq!(refused, Some(NotApproved::OtherCluster));
    assert!(permit_shell(ClusterNo(0), true, false).is_none(), "read-only");
}

#[test]
fn shell_session_is_audited_and_loaded_into_history() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("audit.jsonl");
    let audit = Audit::new(path.clone(), "ann".into());
    let shell = plan(&grant(false));
    let now = Timestamp::from(jiff::Timestamp::now());
    let began = now.to_string();
    audit.record_shell("swarm1", &shell, &began, None).unwrap();
    let end = ShellRecord { result: AuditResult::Exited, exit: Some(7), detail: String::new() };
    audit.record_shell("swarm1", &shell, &began, Some(&end)).unwrap();
    let lines: Vec<serde_json::Value> = std::fs::read_to_string(&path)
        .unwrap()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect();
    let names = |line: &serde_json::Value| -> Vec<String> {
        line.as_object().unwrap().keys().cloned().collect()
    };
    let first = [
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
    assert_eq!(names(&lines[0]), first, "fields may be added but never renamed");
    assert_eq!(names(&lines[1])[first.len()..], ["ended", "exit", "detail"]);
    assert_eq!((&lines[1]["action"], &lines[1]["exit"]), (&"shell".into(), &7.into()));
    let past =
        History { timeline: None, audit: path, versions: Versions::default() }.load("swarm1", now);
    let told: Vec<_> =
        past.entries.iter().map(|e| (&*e.name, &*e.text, e.who.as_deref())).collect();
    let host = &shell.host;
    let text = format!("shell on {host} (exit 7): bash, else sh");
    assert_eq!(told, [("web.2", &*text, Some("ann"))]);
}

#[tokio::test]
async fn shell_approved_for_one_cluster_is_not_started_in_another() {
    let approved = plan(&grant(false)).approve(&grant(false), &Confirmation::Yes).unwrap();
    let dir = tempfile::tempdir().unwrap();
    let starter = ShellStarter {
        grant: permit_shell(ClusterNo(1), false, false).unwrap(),
        audit: Audit::new(dir.path().join("audit.jsonl"), "ann".into()),
        shells: Shells::new(None),
        open: OpenShells::new().0,
        swarm: "other".into(),
        nodes: NodeEngines::start(NodeSettings::default()).0,
        debug_image: None,
        ask: SshPrompts::Never,
    };
    let refused = starter.start(&approved, ShellMeans { size: None, stdin: false }).await.err();
    assert_eq!(refused, Some(ShellFault::NotStarted(NotApproved::OtherCluster.to_string())));
}
