//! Tests of what plans predict about local volumes, constraints and restart policies.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use skep::{
    action::plan::{
        Advice, Change, ConfirmMode, Confirmation, DataLoss, Document, Fix, NodeChange, Plan,
        ScaleTo, Severity, Warning, WarningId,
    },
    cluster::{
        Availability, Mode, RestartCondition, RestartPolicy, TaskState,
        grant::ClusterNo,
        scheduling::{Constraint, NoRestart},
        spec::template_fingerprint,
    },
};

use crate::{
    cluster_fixture::{Cluster, ago, cluster},
    expected_warning::{expected, warns},
};

/// Returns a cluster whose one-replica service `db` runs on `w1` and has the volume `data`.
fn database(volume_driver: &str) -> Cluster {
    let mut c = cluster().manager("m1").node("w1").service("db", 1);
    c.last().mounts[0].driver = volume_driver.into();
    c.tasks[0].node = Some(c.nodes[1].id.clone());
    c
}

fn spec(constraints: &[&str]) -> Value {
    json!({
        "Name": "db",
        "Mode": { "Replicated": { "Replicas": 1 } },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "shop/api:1.8",
                "Mounts": [{ "Type": "volume", "Source": "data", "Target": "/data" }],
            },
            "Placement": { "Constraints": constraints },
        },
    })
}

fn plan_service(c: &Cluster, spec: &Value, change: &Change) -> Plan {
    let mut previous = spec.clone();
    previous["TaskTemplate"]["ContainerSpec"]["Image"] = "shop/api:1.7".into();
    let raw = json!({ "ID": "id-of-db", "Version": { "Index": 7 }, "Spec": spec, "PreviousSpec": previous });
    Plan::new(ClusterNo(0), &[Document::from_service(&raw).unwrap()], change, &c.store())
}

fn plan_node(c: &Cluster, change: NodeChange) -> Plan {
    let raw = json!({
        "ID": "id-of-w1", "Version": { "Index": 2 }, "Description": { "Hostname": "w1" },
        "Spec": { "Labels": { "disk": "ssd" }, "Role": "worker", "Availability": "active" },
    });
    Plan::new(
        ClusterNo(0),
        &[Document::from_node(&raw).unwrap()],
        &Change::Node(change),
        &c.store(),
    )
}

fn drain(c: &Cluster) -> Plan {
    plan_node(c, NodeChange::Availability(Availability::Drain))
}

fn remove_label(c: &Cluster) -> Plan {
    plan_node(c, NodeChange::Labels([("disk".to_owned(), None)].into()))
}

fn has(plan: &Plan, is_expected: impl Fn(&Warning) -> bool) -> bool {
    plan.warnings.iter().any(is_expected)
}

fn warns_about_volume(plan: &Plan) -> bool {
    has(plan, |risk| {
        risk.data_loss().is_some_and(|loss| loss.is_move() && loss.places == ["the volume data"])
    })
}

#[test]
fn every_change_that_may_move_a_local_volume_warns_and_requires_the_name() {
    let mut c = database("local");
    let mut edited = spec(&[]);
    edited["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["A=1"]);
    let changes = [
        Change::Force,
        Change::Image("shop/api:2".into()),
        Change::Rollback,
        Change::Spec(Box::new(edited)),
    ];
    let mut plans: Vec<Plan> =
        changes.iter().map(|change| plan_service(&c, &spec(&[]), change)).collect();
    c.last().constraints = vec!["node.labels.disk==ssd".into()];
    plans.extend([drain(&c), remove_label(&c)]);
    for plan in plans {
        assert!(warns_about_volume(&plan), "{}: {:?}", plan.title, plan.warnings);
        assert!(matches!(plan.confirm, ConfirmMode::Type(_)), "{}", plan.title);
    }
}

#[test]
fn volume_that_cannot_be_left_behind_causes_no_warning() {
    let local = database("local");
    let pinned = plan_service(&local, &spec(&["node.hostname==w1"]), &Change::Force);
    let mut sharing = spec(&[]);
    sharing["Labels"] = json!({ "skep.overlap": "allow" });
    let scaled = plan_service(&local, &sharing, &Change::Scale(ScaleTo::Exactly(2)));
    let mut on_share = spec(&[]);
    on_share["TaskTemplate"]["ContainerSpec"]["Mounts"][0]["VolumeOptions"] =
        json!({ "DriverConfig": { "Name": "nfs" } });
    let shared = plan_service(&database("nfs"), &on_share, &Change::Force);
    for plan in [pinned, scaled, shared] {
        assert!(
            !warns_about_volume(&plan) && plan.confirm == ConfirmMode::Yes,
            "{:?}",
            plan.warnings
        );
    }
}

#[test]
fn scaling_a_service_with_a_local_volume_to_zero_warns_and_names_its_node() {
    let change = Change::Scale(ScaleTo::Exactly(0));
    let plan = plan_service(&database("local"), &spec(&[]), &change);
    assert_eq!(plan.fix_value(Fix::Pin), Some("node.hostname==w1"), "{:?}", plan.warnings);
    let pinned = plan_service(&database("local"), &spec(&["node.hostname==w1"]), &change);
    assert!(!warns_about_volume(&pinned), "{:?}", pinned.warnings);
}

#[test]
fn start_warns_about_the_volume_if_the_stop_recorded_no_node() {
    for (constraints, warns) in [(&[][..], true), (&["node.hostname==w1"], false)] {
        let mut c = database("local");
        let mut stopped = spec(constraints);
        stopped["Labels"] = json!({ "skep.stopped": "1" });
        stopped["Mode"]["Replicated"]["Replicas"] = 0.into();
        c.tasks.clear();
        c.last().mode = Mode::Replicated(0);
        c.last().labels = [("skep.stopped".into(), "1".into())].into();
        let plan = plan_service(&c, &stopped, &Change::Start);
        assert_eq!(warns_about_volume(&plan), warns, "{:?}", plan.warnings);
    }
}

#[test]
fn drain_warns_about_bind_mounts_that_may_hold_data() {
    for (source, read_only, warns) in
        [("/srv/db", false, true), ("/srv/db", true, false), ("/run/docker.sock", false, false)]
    {
        let mut c = database("local");
        let mount = &mut c.last().mounts[0];
        mount.kind = "bind".into();
        mount.source = source.into();
        mount.read_only = read_only;
        let is_about_files = |risk: &Warning| risk.data_loss().is_some_and(DataLoss::is_move);
        assert_eq!(has(&drain(&c), is_about_files), warns, "{source}");
    }
}

#[test]
fn update_warns_about_a_bind_mount_only_if_the_task_may_leave_it() {
    let mut c = database("local");
    let mount = &mut c.last().mounts[0];
    mount.kind = "bind".into();
    mount.source = "/srv/db".into();
    let warns = |constraints: &[&str], labels: serde_json::Value| {
        let mut spec = spec(constraints);
        spec["TaskTemplate"]["ContainerSpec"]["Mounts"] =
            json!([{ "Type": "bind", "Source": "/srv/db", "Target": "/data" }]);
        spec["Labels"] = labels;
        has(&plan_service(&c, &spec, &Change::Force), |risk| {
            risk.data_loss().is_some_and(DataLoss::is_move)
        })
    };
    let pin = format!("node.id=={}", c.tasks[0].node.as_ref().unwrap());
    assert!(warns(&[], json!({})));
    assert!(!warns(&[&pin], json!({})));
    assert!(!warns(&[], json!({ "skep.disposable": "true" })));
}

#[test]
fn pinning_keeps_the_change_and_removes_the_volume_warning() {
    let c = database("local");
    let plan = plan_service(&c, &spec(&["node.platform.os==linux"]), &Change::Force);
    let pinned = plan_service(&c, &plan.steps[0].before, &plan.fixed_change(Fix::Pin).unwrap());
    let template = &pinned.steps[0].after["TaskTemplate"];
    assert_eq!(template["ForceUpdate"], 1);
    assert_eq!(
        template["Placement"]["Constraints"],
        json!(["node.platform.os==linux", "node.hostname==w1"])
    );
    assert!(!warns_about_volume(&pinned) && pinned.fixed_change(Fix::Pin).is_none());
}

/// Adds an earlier task of `db` on `m1` that ended in `state` after `lifetime` seconds.
fn with_earlier_task_on_m1(mut c: Cluster, state: TaskState, lifetime: i64) -> Cluster {
    let mut task = c.tasks[0].clone();
    let end = 600 + c.tasks.len() as i64 * 60;
    task.id = format!("earlier-{}", c.tasks.len()).as_str().into();
    task.node = Some(c.nodes[0].id.clone());
    task.state = state;
    task.desired = TaskState::Shutdown;
    task.created = Some(ago(end + lifetime));
    task.since = Some(ago(end));
    c.tasks[0].created = Some(ago(600));
    c.tasks.push(task);
    c
}

#[test]
fn pin_is_not_offered_when_the_data_may_be_on_another_node() {
    let c = with_earlier_task_on_m1(database("local"), TaskState::Shutdown, 86_400);
    let plan = plan_service(&c, &spec(&[]), &Change::Force);
    assert_eq!(plan.fix_value(Fix::Pin), None);
    assert!(warns_about_volume(&plan));
}

#[test]
fn return_to_an_earlier_copy_is_told_from_a_move_to_an_empty_node() {
    let pin_to_m1 = |c: &Cluster| {
        let raw = json!({
            "ID": "id-of-db", "Version": { "Index": 7 },
            "Spec": spec(&[]), "PreviousSpec": spec(&["node.hostname==m1"]),
        });
        let documents = [Document::from_service(&raw).unwrap()];
        let plan = Plan::new(ClusterNo(0), &documents, &Change::Rollback, &c.store());
        let returns =
            |risk: &Warning| matches!(&risk.advice[..], [Advice::Return(node)] if node == "m1");
        (has(&plan, returns), warns_about_volume(&plan))
    };
    let strayed = with_earlier_task_on_m1(database("local"), TaskState::Shutdown, 86_400);
    assert_eq!(pin_to_m1(&strayed), (true, true));
    assert_eq!(pin_to_m1(&database("local")), (false, true));
}

#[test]
fn tasks_that_never_started_leave_no_copy_of_the_volume() {
    let mut c = database("local");
    Arc::make_mut(&mut c.tasks[0].spec).restart.delay = Duration::from_secs(5);
    let c = with_earlier_task_on_m1(c, TaskState::Failed, 1);
    let c = with_earlier_task_on_m1(c, TaskState::Shutdown, 1);
    let plan = plan_service(&c, &spec(&[]), &Change::Force);
    assert_eq!(plan.fix_value(Fix::Pin), Some("node.hostname==w1"));
}

#[test]
fn port_change_does_not_reach_a_task_that_outlived_a_placement_change() {
    let before = spec(&["node.hostname==w1"]);
    let mut after = before.clone();
    after["EndpointSpec"] = json!({ "Ports": [{ "TargetPort": 80, "PublishedPort": 8089 }] });
    for (task_constraints, keeps_ports) in
        [(vec![], true), (vec!["node.hostname==w1".into()], false)]
    {
        let mut c = database("nfs");
        let template = template_fingerprint(&before).unwrap();
        c.last().template = template;
        let task_spec = Arc::make_mut(&mut c.tasks[0].spec);
        task_spec.template = template;
        task_spec.constraints = task_constraints;
        let plan = plan_service(&c, &before, &Change::Spec(Box::new(after.clone())));
        assert_eq!(warns!(plan, PortsNotApplied, "1 running task"), keeps_ports);
    }
}

#[test]
fn pin_uses_the_node_id_when_the_hostname_is_ambiguous() {
    let mut c = database("local");
    c.nodes[0].hostname = "W1".into();
    let plan = plan_service(&c, &spec(&[]), &Change::Force);
    assert_eq!(plan.fix_value(Fix::Pin), Some("node.id==id-of-w1"));
}

#[test]
fn constraints_match_as_in_swarmkit() {
    let c = database("nfs");
    for (text, expected) in [
        ("node.labels.disk == SSD", Some(true)),
        ("NODE.LABELS.disk==ssd", Some(true)),
        ("node.labels.DISK==ssd", Some(false)),
        ("node.labels.zone!=a", Some(true)),
        ("node.label.zone==a", Some(false)),
        ("node.label.zone!=a", Some(false)),
        ("role!=manager", Some(false)),
        ("node.labels.!=a", Some(false)),
        ("node.platform.arch==x86_64", Some(true)),
        ("node.platform.arch==amd64", Some(false)),
        ("node.ip!=garbage", Some(false)),
        ("node.role=worker", None),
        ("node.role==", None),
        ("node.labels.a==b,c", None),
    ] {
        assert_eq!(
            Constraint::parse(text).map(|parsed| parsed.matches(&c.nodes[1])),
            expected,
            "{text}"
        );
    }
}

#[test]
fn constraint_with_an_unknown_key_predicts_an_outage() {
    let typo = Change::Spec(Box::new(spec(&["node.label.zone==a"])));
    let plan = plan_service(&database("nfs"), &spec(&[]), &typo);
    assert_eq!(plan.warnings[0].id, WarningId::UpdateCausesOutage);
    assert!(warns!(plan, Unschedulable, "New tasks will stay pending"));
    assert_eq!(plan.confirm, ConfirmMode::Type("db".into()));
}

/// Returns a database with `policy` whose slot was restarted at each of `restarts`, in seconds ago.
fn restarted(policy: RestartPolicy, restarts: &[i64]) -> Cluster {
    let mut c = database("nfs");
    c.last().constraints = vec!["node.labels.disk==ssd".into()];
    for age in restarts {
        let previous = c.tasks.last_mut().unwrap();
        previous.state = TaskState::Shutdown;
        previous.desired = TaskState::Shutdown;
        c = c.task(1, TaskState::Running, "", *age);
    }
    let mut spec = (*c.tasks[0].spec).clone();
    spec.restart = policy;
    for task in &mut c.tasks {
        task.node = Some("id-of-w1".into());
        task.spec = Arc::new(spec.clone());
    }
    c
}

#[test]
fn eviction_warns_when_the_restart_policy_prevents_a_replacement() {
    let policy = |condition, max_attempts, window| RestartPolicy {
        condition,
        max_attempts,
        window: Duration::from_secs(window),
        ..RestartPolicy::default()
    };
    let exhausted = Some(NoRestart::AttemptsExhausted(2));
    for (policy, restarts, expected) in [
        (policy(RestartCondition::None, 0, 0), &[][..], Some(NoRestart::Disabled)),
        (policy(RestartCondition::OnFailure, 0, 0), &[900, 600], None),
        (policy(RestartCondition::OnFailure, 2, 0), &[900], None),
        (policy(RestartCondition::OnFailure, 2, 0), &[900, 600], exhausted),
        (policy(RestartCondition::Any, 2, 120), &[900, 600], None),
        (policy(RestartCondition::Any, 2, 400), &[900, 600], exhausted),
    ] {
        let c = restarted(policy.clone(), restarts);
        for plan in [drain(&c), remove_label(&c)] {
            let leaving = &plan.steps[0].evictions[0];
            assert_eq!(leaving.no_restart, expected, "{policy:?} after {restarts:?}");
            assert_eq!(leaving.successful_moves(), u64::from(expected.is_none()));
            assert_eq!(has(&plan, |risk| risk.id == WarningId::NotRestarted), expected.is_some());
        }
    }
}

#[test]
fn finished_one_shot_is_not_rerun_when_scaled_to_zero() {
    let mut c = cluster().manager("m1").service("db", 0);
    c.last().mode = Mode::Replicated(1);
    c.last().restart.condition = RestartCondition::None;
    let c = c.task(1, TaskState::Complete, "", 600);
    let reruns = |replicas: u64| {
        let mut after = spec(&[]);
        after["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["A=1"]);
        after["Mode"]["Replicated"]["Replicas"] = replicas.into();
        let plan = plan_service(&c, &spec(&[]), &Change::Spec(Box::new(after)));
        has(&plan, |risk| risk.id == WarningId::OneShotRerun)
    };
    assert!(reruns(1) && !reruns(0));
}

#[test]
fn warning_keys_ignore_counts_but_not_services() {
    let rerun = |text| Warning::caution(WarningId::JobRerun, text).keys();
    assert_eq!(rerun("1 completed task"), rerun("9 completed tasks"));
    assert_eq!(rerun("1 completed task").len(), 1);

    let plan = drain(&database("nfs"));
    let eviction = expected!(Evicted).find(&plan.warnings).unwrap();
    assert_eq!((eviction.severity, eviction.affected.concat()), (Severity::Danger, "db".into()));
    assert_ne!(
        eviction.keys(),
        Warning { affected: vec!["dbs".into()], ..eviction.clone() }.keys()
    );
}

#[test]
fn prompt_accepts_yes_in_any_case_unless_a_name_is_required() {
    for line in ["y\n", "Y", " yes ", "YES"] {
        assert_eq!(ConfirmMode::Yes.parse_answer(line), Confirmation::Yes, "{line}");
        assert_ne!(ConfirmMode::Type("db".into()).parse_answer(line), Confirmation::Yes, "{line}");
    }
    assert_ne!(ConfirmMode::Yes.parse_answer("\n"), Confirmation::Yes);
}
