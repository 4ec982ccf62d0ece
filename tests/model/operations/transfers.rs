//! Tests the plans of backups, restores, moves and image copies, and the guards for stale copies.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep::{
    action::plan::{
        Change, ConfirmMode, Document, NodeChange, Plan, Refusal, Risk, Target,
        cleanup::{CleanupPlan, CleanupWarning},
        task::{TaskOperation, TaskPlan, TaskRefusal, TaskRequest, TaskWarning},
        transfer::{
            BackupMode, Existing, StaleUse, Transfer, TransferRefusal, TransferRequest,
            TransferWarning,
        },
    },
    cluster::{
        Availability, ContainerStorage, Delta, ImageBuild, Mode, NodeContents, NodeFacts, NodeId,
        NodeSurvey, StaleCopy, Staleness, Store, StoredVolume, VolumeCopy, VolumeUser,
    },
    grant::ClusterNo,
    triage::{RuleId, Thresholds, problems},
};

use crate::cluster_fixture::{Cluster, NOW, cluster};

fn spec(node: &str) -> Value {
    json!({
        "Name": "db",
        "Labels": {},
        "Mode": { "Replicated": { "Replicas": 1 } },
        "TaskTemplate": {
            "ContainerSpec": {
                "Image": "db:1",
                "Mounts": [{ "Type": "volume", "Source": "data", "Target": "/data" }],
            },
            "Placement": { "Constraints": [format!("node.hostname=={node}")] },
        },
    })
}

/// Returns a Swarm in which `db` runs on n1 with the local volume `data`.
pub fn swarm() -> Cluster {
    let mut swarm = cluster().manager("n1").node("n2").service("db", 1);
    let db = swarm.last();
    db.mounts[0].driver = "local".into();
    db.constraints = vec!["node.hostname==n1".into()];
    db.spec = spec("n1").to_string().into();
    let mut swarm = swarm.remade();
    let mounts = swarm.last().mounts.clone();
    std::sync::Arc::make_mut(&mut swarm.tasks[0].spec).mounts = mounts;
    swarm.tasks[0].node = Some(node("n1"));
    swarm
}

fn node(name: &str) -> NodeId {
    format!("id-of-{name}").as_str().into()
}

/// Adds the record that the copy of `data` on `host` is stale.
pub fn with_record(swarm: Cluster, host: &str, staleness: Staleness) -> Cluster {
    let (config, volume) = ("skep-stale-1".to_owned(), "data".to_owned());
    let mut swarm = swarm.config(&config);
    let record = StaleCopy { config, volume, node: node(host), staleness, transfer: "t1".into() };
    let labels = record.labels().into_iter().map(|(key, value)| (key.into(), value.into()));
    swarm.configs.last_mut().unwrap().labels = labels.collect();
    swarm
}

/// Returns [`swarm`] after a move to n2 has stopped `db`.
pub fn interrupted() -> Cluster {
    let mut swarm = swarm();
    swarm.tasks.clear();
    let labels = [
        ("skep.stopped", "1"),
        ("skep.stopped.node", "id-of-n1"),
        ("skep.transfer", "t1"),
        ("skep.transfer.target", "id-of-n2"),
    ];
    let db = swarm.last();
    db.labels = labels.map(|(key, value)| (key.into(), value.into())).into();
    db.mode = Mode::Replicated(0);
    swarm
}

fn volume(users: Vec<VolumeUser>) -> VolumeCopy {
    VolumeCopy { name: "data".into(), is_plain: true, size: Some(100), users, ..Default::default() }
}

fn container(is_running: bool, service: Option<&str>) -> VolumeUser {
    let service = service.map(|name| format!("id-of-{name}").as_str().into());
    VolumeUser { id: "c1".into(), name: "c1".into(), is_running, service, helper_owner: None }
}

fn survey(volumes: Vec<VolumeCopy>) -> NodeSurvey {
    NodeSurvey { volumes, image: None, free: Some(1_000) }
}

fn in_use() -> NodeSurvey {
    survey(vec![volume(vec![container(true, Some("db"))])])
}

fn store_with(swarm: &Cluster, [first, second]: [NodeSurvey; 2]) -> Store {
    let storage = ContainerStorage { image_id: "id".into(), volume_paths: vec!["/data".into()] };
    let containers = [("c0ffee00c0ffee00".into(), storage)].into();
    let facts = NodeFacts {
        nodes: BTreeMap::from([(node("n1"), NodeContents { containers, ..Default::default() })]),
        surveys: BTreeMap::from([(node("n1"), Ok(first)), (node("n2"), Ok(second))]),
        ..NodeFacts::default()
    };
    let mut store = swarm.store();
    store.apply(Delta::NodeFacts(facts.into()), NOW);
    store
}

fn plan(store: &Store, request: TransferRequest) -> Result<(Transfer, TaskPlan), TransferRefusal> {
    let plan = match TaskPlan::new(ClusterNo(0), &TaskRequest::Transfer(request), store, NOW) {
        Ok(plan) => plan,
        Err(TaskRefusal::Transfer(refusal)) => return Err(refusal),
        Err(other) => panic!("{other}"),
    };
    let TaskOperation::Transfer(transfer) = &plan.operation else { panic!() };
    assert_eq!(plan.preview(store).blockers.len(), usize::from(transfer.transfer.is_err()));
    Ok((transfer.transfer.clone()?, plan))
}

fn backup(mode: BackupMode) -> TransferRequest {
    TransferRequest::Backup { volume: "data".into(), node: None, mode, output: None }
}

fn restore(replace: bool) -> TransferRequest {
    TransferRequest::Restore { volume: "data".into(), node: None, replace, input: None }
}

fn move_to_n2() -> TransferRequest {
    TransferRequest::Move { service: "db".into(), to: "n2".into() }
}

#[test]
fn backup_of_a_volume_in_use_needs_a_choice() {
    let store = store_with(&swarm(), [in_use(), survey(vec![])]);
    let refusal = plan(&store, backup(BackupMode::Unused)).unwrap_err();
    assert!(matches!(refusal, TransferRefusal::InUse { .. }), "{refusal}");
    let (_, live) = plan(&store, backup(BackupMode::Live)).unwrap();
    assert_eq!(live.warnings, [TaskWarning::Transfer(TransferWarning::Inconsistent("db".into()))]);
    let (Transfer::Backup(stop), plan) = plan(&store, backup(BackupMode::Stop)).unwrap() else {
        panic!()
    };
    assert_eq!(plan.confirm, ConfirmMode::Type("data".into()));
    let [hold] = stop.holds.as_slice() else { panic!() };
    let stopped = hold.stopped(("t1", "me"), None).unwrap();
    assert_eq!(stopped["Mode"]["Replicated"]["Replicas"], 0);
    assert_eq!(hold.released(stopped).unwrap(), spec("n1"));
}

#[test]
fn backup_of_an_idle_volume_has_no_warning_unless_several_nodes_have_it() {
    let idle = || survey(vec![volume(vec![container(false, None)])]);
    let swarm = cluster().manager("n1").node("n2");
    let (_, quiet) =
        plan(&store_with(&swarm, [idle(), survey(vec![])]), backup(BackupMode::Unused)).unwrap();
    assert_eq!((quiet.warnings, quiet.confirm), (vec![], ConfirmMode::Yes));
    let refusal = plan(&store_with(&swarm, [idle(), idle()]), backup(BackupMode::Unused));
    assert!(matches!(refusal, Err(TransferRefusal::SeveralCopies { .. })));
    let refusal = plan(&swarm.store(), backup(BackupMode::Unused));
    assert!(matches!(refusal, Err(TransferRefusal::MayExistElsewhere { .. })));
}

#[test]
fn restore_replaces_only_on_request_and_only_a_plain_volume_of_services() {
    let refusal = |first, replace| {
        plan(&store_with(&swarm(), [first, survey(vec![])]), restore(replace)).err()
    };
    assert!(matches!(refusal(in_use(), false), Some(TransferRefusal::Exists { .. })));
    assert_eq!(refusal(in_use(), true), None);
    let share = survey(vec![VolumeCopy { is_plain: false, ..volume(vec![]) }]);
    assert!(matches!(refusal(share, true), Some(TransferRefusal::NotPlain { .. })));
    let foreign = survey(vec![volume(vec![container(false, None)])]);
    assert!(matches!(refusal(foreign, true), Some(TransferRefusal::ForeignContainer { .. })));
}

#[test]
fn move_replaces_the_pin_and_saves_data_that_it_did_not_write_itself() {
    let existing = |swarm: &Cluster, first| {
        let store = store_with(swarm, [first, survey(vec![volume(vec![])])]);
        let (Transfer::Move(mut plan), _) = plan(&store, move_to_n2()).unwrap() else { panic!() };
        let moved = plan.hold.relocated(&plan.target.id, &plan.pin).unwrap();
        assert_eq!(moved.released(moved.stopped(("t1", "me"), None).unwrap()).unwrap(), spec("n2"));
        plan.volumes.remove(0).destination.existing
    };
    let incomplete = |swarm| with_record(swarm, "n2", Staleness::Incomplete);
    assert!(matches!(existing(&swarm(), in_use()), Existing::Data { .. }));
    assert!(matches!(existing(&incomplete(swarm()), in_use()), Existing::Data { .. }));
    let idle = || survey(vec![volume(vec![])]);
    assert!(matches!(existing(&interrupted(), idle()), Existing::Data { .. }));
    assert_eq!(existing(&incomplete(interrupted()), idle()), Existing::Leftover);
}

#[test]
fn interrupted_move_restarts_only_a_service_that_was_running() {
    let hold = |spec: &Value, request| {
        let mut swarm = swarm();
        swarm.tasks.clear();
        let (db, labels) = (swarm.last(), spec["Labels"].as_object().unwrap().iter());
        db.labels = labels.map(|(k, v)| (k.as_str().into(), v.as_str().unwrap().into())).collect();
        db.mode = Mode::Replicated(spec["Mode"]["Replicated"]["Replicas"].as_u64().unwrap());
        db.spec = spec.to_string().into();
        let store = store_with(&swarm, [survey(vec![volume(vec![])]), survey(vec![])]);
        match plan(&store, request).unwrap().0 {
            Transfer::Move(plan) | Transfer::UndoMove(plan) => plan.hold,
            _ => panic!(),
        }
    };
    let mut stopped = spec("n1");
    stopped["Mode"]["Replicated"]["Replicas"] = 0.into();
    stopped["Labels"] = json!({ "skep.stopped": "1", "skep.stopped.node": "id-of-n1" });
    for original in [spec("n1"), stopped] {
        let left = hold(&original, move_to_n2()).stopped(("t1", "me"), Some(&node("n2"))).unwrap();
        for request in [move_to_n2(), TransferRequest::UndoMove { service: "db".into() }] {
            assert_eq!(hold(&left, request).released(left.clone()).unwrap(), original);
        }
    }
}

#[test]
fn move_refuses_what_would_leave_data_behind_or_not_fit() {
    let refusal = |swarm: &Cluster, free| {
        let target = NodeSurvey { free: Some(free), ..survey(vec![]) };
        plan(&store_with(swarm, [in_use(), target]), move_to_n2()).err()
    };
    assert_eq!(refusal(&swarm(), 100), None);
    assert!(matches!(refusal(&swarm(), 99), Some(TransferRefusal::NoSpace { .. })));
    let shared = swarm().service("other", 0);
    assert!(matches!(refusal(&shared, 100), Some(TransferRefusal::SharedVolume { .. })));
    let stale = with_record(swarm(), "n1", Staleness::Superseded);
    assert!(matches!(refusal(&stale, 100), Some(TransferRefusal::StaleSource { .. })));
    let mut bind = swarm();
    bind.last().mounts[0].kind = "bind".into();
    assert!(matches!(refusal(&bind, 100), Some(TransferRefusal::UnmovableMount { .. })));
    let mut labeled = swarm();
    labeled.last().constraints.push("node.role==manager".into());
    assert!(matches!(refusal(&labeled, 100), Some(TransferRefusal::Unsuitable { .. })));
}

#[test]
fn image_copy_replaces_another_build_only_on_a_named_node() {
    let build = |layer: &str| NodeSurvey {
        image: Some(ImageBuild { layers: vec![layer.into()], ..ImageBuild::default() }),
        ..survey(vec![])
    };
    let targets = |second, from: Option<&str>, to: &[&str]| {
        let (from, to) = (from.map(Into::into), to.iter().map(|&name| name.into()).collect());
        let request = TransferRequest::CopyImage { image: "app".into(), from, to };
        match plan(&store_with(&swarm(), [build("a"), second]), request)? {
            (Transfer::CopyImage(copy), _) => Ok(copy.targets.len()),
            _ => panic!(),
        }
    };
    assert_eq!(targets(survey(vec![]), None, &[]), Ok(1));
    assert_eq!(targets(build("a"), None, &[]), Ok(0));
    assert!(matches!(targets(build("b"), None, &[]), Err(TransferRefusal::SeveralBuilds { .. })));
    assert_eq!(targets(build("b"), Some("n1"), &[]), Ok(0));
    assert_eq!(targets(build("b"), Some("n1"), &["n2"]), Ok(1));
}

#[test]
fn rollback_to_a_superseded_copy_is_refused() {
    let refusal = |swarm: &Cluster, previous: Value| {
        let raw = json!({
            "ID": "id-of-db", "Version": { "Index": 9 }, "Spec": spec("n1"), "PreviousSpec": previous,
        });
        let documents = [Document::from_service(&raw).unwrap()];
        let mut plan = Plan::new(ClusterNo(0), &documents, &Change::Rollback, &swarm.store());
        plan.skipped.pop().map(|skipped| skipped.reason)
    };
    let moved = with_record(swarm(), "n2", Staleness::Superseded);
    assert!(matches!(
        refusal(&moved, spec("n2")),
        Some(Refusal::StaleVolume(StaleUse::Copy { .. }))
    ));
    assert_eq!(refusal(&swarm(), spec("n2")), None);
    let mut earlier = spec("n1");
    earlier["Labels"] = json!({ "team": "shop" });
    assert_eq!(refusal(&moved, earlier.clone()), None);
    earlier["Labels"] = json!({ "skep.transfer": "t1" });
    assert_eq!(refusal(&moved, earlier), Some(Refusal::StaleVolume(StaleUse::TemporarySpec)));
}

#[test]
fn rules_report_a_task_on_a_stale_copy_and_a_service_that_was_left_stopped() {
    let fires = |swarm: &Cluster, rule: RuleId| {
        problems(&swarm.store(), NOW, &Thresholds::default()).iter().any(|p| p.rule == rule)
    };
    assert!(fires(&with_record(swarm(), "n1", Staleness::Superseded), RuleId::StaleVolume));
    let moved = with_record(swarm(), "n2", Staleness::Superseded);
    assert!(!fires(&moved, RuleId::StaleVolume) && !fires(&moved, RuleId::ConfigUnused));
    let mut stopped = interrupted();
    assert!(fires(&stopped, RuleId::TransferUnfinished));
    stopped.last().updated = Some(NOW);
    assert!(!fires(&stopped, RuleId::TransferUnfinished));
}

#[test]
fn partial_volume_is_not_saved_under_the_name_of_the_previous_data() {
    let safety = |swarm: &Cluster| {
        let store = store_with(swarm, [in_use(), survey(vec![])]);
        let (Transfer::Restore(plan), _) = plan(&store, restore(true)).unwrap() else { panic!() };
        assert!(!plan.stays_superseded);
        let Existing::Data { safety, .. } = plan.destination.existing else { panic!() };
        safety
    };
    assert!(safety(&swarm()).starts_with("data-before-"));
    assert!(
        safety(&with_record(swarm(), "n1", Staleness::Incomplete)).starts_with("data-partial-")
    );
}

#[test]
fn removal_tells_the_current_copy_from_a_superseded_one() {
    let warnings = |swarm: &Cluster, host| {
        let volume =
            StoredVolume { name: "data".into(), driver: "local".into(), ..Default::default() };
        CleanupPlan::remove_volume(ClusterNo(0), &node(host), &volume, &swarm.store())
            .unwrap()
            .warnings
    };
    let (moved, current) = (
        with_record(swarm(), "n2", Staleness::Superseded),
        CleanupWarning::CurrentCopy("n2".into()),
    );
    assert!(warnings(&moved, "n1").contains(&current));
    assert_eq!(warnings(&moved, "n2"), [CleanupWarning::DataLoss]);
    assert!(!warnings(&swarm(), "n1").contains(&current));
}

#[test]
fn drain_suggests_a_move_only_for_a_pinned_service_with_data() {
    let suggests = |swarm: &Cluster| {
        let spec = json!({ "Role": "manager", "Availability": "active" });
        let (target, name) = (Target::Node(node("n1")), "n1".into());
        let document = Document { target, name, version: 1, spec, previous: None };
        let drain = Change::Node(NodeChange::Availability(Availability::Drain));
        let plan = Plan::new(ClusterNo(0), &[document], &drain, &swarm.store());
        plan.warnings.iter().any(|warning| matches!(warning.risk, Risk::MovableWithData { .. }))
    };
    assert!(suggests(&swarm()));
    let mut stateless = swarm();
    stateless.last().mounts.clear();
    assert!(!suggests(&stateless));
}

#[test]
fn labels_of_a_killed_transfer_count_only_until_the_service_has_run_again() {
    let with_previous = |labels: Value| {
        let (mut swarm, mut previous) = (interrupted(), spec("n1"));
        previous["Labels"] = labels;
        swarm.last().previous = Some(previous.to_string().into());
        swarm.last().transfer().is_some()
    };
    assert!(with_previous(json!({})));
    assert!(with_previous(json!({ "skep.stopped": "1", "skep.transfer": "earlier" })));
    assert!(!with_previous(json!({ "skep.stopped": "1", "skep.transfer": "t1" })));
}

#[test]
fn restore_names_a_service_only_if_swarm_has_given_up_on_it() {
    let given_up = |swarm: &Cluster| {
        let store = store_with(swarm, [survey(vec![volume(vec![])]), survey(vec![])]);
        let Ok((Transfer::Restore(restore), _)) = plan(&store, restore(true)) else { panic!() };
        restore.given_up
    };
    let mut swarm = swarm();
    assert_eq!(given_up(&swarm), [""; 0]);
    swarm.tasks.clear();
    swarm.last().restart.condition = skep::cluster::RestartCondition::None;
    let swarm = swarm.task(1, skep::cluster::TaskState::Failed, "task: non-zero exit (1)", 600);
    assert_eq!(given_up(&swarm), ["db"]);
}
