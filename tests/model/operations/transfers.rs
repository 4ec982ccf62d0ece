//! Tests the plans of backups, restores, moves and image copies, and the guards for stale copies.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use skep::{
    action::plan::{
        self, Change, ConfirmMode, Document, NodeChange, Plan, Refusal, StaleUse, Target, Warning,
        WarningId,
        cleanup::CleanupPlan,
        task::{TaskOperation, TaskPlan, TaskRefusal, TaskRequest},
        transfer::{
            ArchiveInfo, Backup, BackupMode, CopyChoice, Existing, Protection, Recovery, Transfer,
            TransferRefusal, TransferRequest,
        },
    },
    cluster::{
        Availability, Delta, ListId, ListScope, Mode, NodeId, Store, TaskState,
        grant::ClusterNo,
        hosts::{NodeContents, NodeFacts, StoredVolume},
        volumes::{
            CopyState, EngineSetup, ImageBuild, Lineage, NodeSurvey, Repin, StaleCopy, Staleness,
            Storage, Stray, VolumeCopy, VolumeUser,
        },
    },
    triage::{
        Context, RuleId, Severity, Thresholds,
        evidence::Scope,
        explain::{why, why::Explanation},
        problems,
    },
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    expected_warning::{assert_warnings, expected, warns},
};

pub fn spec(node: &str) -> Value {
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
    let config = "skep-stale-1".to_owned();
    let volume = "data".to_owned();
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
    NodeSurvey { volumes, free: Some(1_000), ..Default::default() }
}

fn in_use() -> NodeSurvey {
    survey(vec![volume(vec![container(true, Some("db"))])])
}

fn store_with(swarm: &Cluster, [first, second]: [NodeSurvey; 2]) -> Store {
    let containers = [("c0ffee00c0ffee00".into(), "id".into())].into();
    let images = swarm.tasks.iter().map(|task| task.spec.image.clone());
    let facts = NodeFacts {
        nodes: BTreeMap::from([(node("n1"), NodeContents { containers, ..Default::default() })]),
        image_volumes: images.map(|image| (image, vec!["/data".into()])).collect(),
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
    assert_eq!(plan.outline(store).blockers.len(), usize::from(transfer.transfer.is_err()));
    Ok((transfer.transfer.clone()?, plan))
}

pub fn choice(node: Option<&str>, allows_stale: bool) -> CopyChoice {
    CopyChoice { volume: "data".into(), node: node.map(Into::into), allows_stale }
}

fn backup(mode: BackupMode) -> TransferRequest {
    TransferRequest::Backup { copy: choice(None, false), mode, output: None }
}

fn restore(replace: bool) -> TransferRequest {
    TransferRequest::Restore { copy: choice(None, false), replace, strip: None, input: None }
}

fn move_to_n2() -> TransferRequest {
    TransferRequest::Move { service: "db".into(), from: None, to: "n2".into() }
}

#[test]
fn backup_of_a_volume_in_use_needs_a_choice() {
    let store = store_with(&swarm(), [in_use(), survey(vec![])]);
    let refusal = plan(&store, backup(BackupMode::Unused)).unwrap_err();
    assert!(matches!(refusal, TransferRefusal::InUse { .. }), "{refusal}");
    let (_, live) = plan(&store, backup(BackupMode::Live)).unwrap();
    assert_warnings(&live.warnings, [expected!(BackupInconsistent, "because db can")]);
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
fn backup_is_planned_again_if_the_service_that_it_stops_has_changed() {
    let plan_on = |store: &Store| plan(store, backup(BackupMode::Stop)).unwrap().1;
    let store = store_with(&swarm(), [in_use(), survey(vec![])]);
    let shown = plan_on(&store);
    assert!(!shown.is_outdated_by(&plan_on(&store), &store));

    let mut relabeled = spec("n1");
    relabeled["Labels"]["owner"] = "billing".into();
    let mut changed = swarm();
    changed.last().spec = relabeled.to_string().into();
    let store = store_with(&changed, [in_use(), survey(vec![])]);
    assert!(shown.is_outdated_by(&plan_on(&store), &store));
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
        let db = swarm.last();
        let labels = spec["Labels"].as_object().unwrap().iter();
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
        let from = from.map(Into::into);
        let to = to.iter().map(|&name| name.into()).collect();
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
fn image_copy_fails_if_the_only_node_that_may_need_it_cannot_take_it() {
    let image = Some(ImageBuild { size: 5_000, ..ImageBuild::default() });
    let store = store_with(&swarm(), [NodeSurvey { image, ..idle() }, idle()]);
    let request = TransferRequest::CopyImage { image: "app".into(), from: None, to: Vec::new() };
    assert!(matches!(plan(&store, request), Err(TransferRefusal::NoSpace { .. })));
}

#[test]
fn why_reports_a_service_that_a_transfer_has_left_stopped() {
    use skep::triage::{Severity, explain::why::Target};
    let store = interrupted().service("web", 0).store();
    let severity = |name: &str| {
        let services = vec![format!("id-of-{name}").as_str().into()];
        let target = Target::Services { name: name.into(), services };
        crate::diagnosis::sites::why(&store, &target).severity()
    };
    assert_eq!(severity("db"), Some(Severity::Warning));
    assert_eq!(severity("web"), None);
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
    assert!(matches!(
        refusal(&moved, earlier),
        Some(Refusal::NoPreviousSpec(skep::action::plan::NoPreviousSpec::Temporary { .. }))
    ));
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
        CleanupPlan::remove_volume(ClusterNo(0), &node(host), &volume, &[], &swarm.store())
            .unwrap()
            .warnings
    };
    let moved = with_record(swarm(), "n2", Staleness::Superseded);
    let current = expected!(CurrentCopy, "from n2.");
    assert!(current.is_in(&warnings(&moved, "n1")));
    assert_warnings(&warnings(&moved, "n2"), [expected!(VolumeDataDeleted, "volume's data")]);
    assert!(!current.is_in(&warnings(&swarm(), "n1")));
    let returned = with_record(swarm(), "n1", Staleness::Superseded);
    assert!(expected!(CopyLeftBehind).is_in(&warnings(&returned, "n2")));
    assert!(expected!(CopyLastUsed).is_in(&warnings(&returned, "n1")));
    assert!(expected!(CopyLastUsed).is_in(&warnings(&stopped(None), "n1")));
    assert!(!expected!(CopyLastUsed).is_in(&warnings(&stopped(None), "n2")));
}

#[test]
fn drain_suggests_a_move_only_for_a_pinned_service_with_data() {
    let suggests = |swarm: &Cluster| {
        let spec = json!({ "Role": "manager", "Availability": "active" });
        let target = Target::Node(node("n1"));
        let name = "n1".into();
        let document = Document { target, name, version: 1, spec, previous: None };
        let drain = Change::Node(NodeChange::Availability(Availability::Drain));
        let plan = Plan::new(ClusterNo(0), &[document], &drain, &swarm.store());
        plan.warnings.iter().any(|warning| warning.id == WarningId::MovableWithData)
    };
    assert!(suggests(&swarm()));
    let mut stateless = swarm();
    stateless.last().mounts.clear();
    assert!(!suggests(&stateless));
}

#[test]
fn labels_of_a_killed_transfer_count_only_until_the_service_has_run_again() {
    let with_previous = |labels: Value| {
        let mut swarm = interrupted();
        let mut previous = spec("n1");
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

fn idle() -> NodeSurvey {
    survey(vec![volume(vec![])])
}

fn stopped_backup(
    store: &Store,
    copy: CopyChoice,
) -> Result<(Backup, Vec<Warning>), TransferRefusal> {
    let request = TransferRequest::Backup { copy, mode: BackupMode::Stop, output: None };
    let (Transfer::Backup(backup), plan) = plan(store, request)? else { panic!() };
    Ok((backup, plan.warnings))
}

/// Returns [`swarm`] with `db` stopped and pinned to n1. An older task has run on n2.
fn stopped(record: Option<&str>) -> Cluster {
    let mut swarm = swarm();
    swarm.tasks.clear();
    let mut swarm = swarm.task(1, TaskState::Shutdown, "", 600);
    swarm.tasks[0].node = Some(node("n2"));
    let db = swarm.last();
    db.mode = Mode::Replicated(0);
    db.updated = Some(NOW);
    db.labels = vec![("skep.stopped".into(), "1".into())];
    db.labels.extend(record.map(|host| ("skep.stopped.node".into(), node(host).as_str().into())));
    swarm
}

#[test]
fn copy_that_its_service_does_not_use_is_read_or_replaced_only_on_request() {
    let store = store_with(&swarm(), [in_use(), idle()]);
    assert_eq!(stopped_backup(&store, choice(None, false)).unwrap().0.site.name, "n1");
    let volume = "data".into();
    let node = "n2".into();
    let stale = TransferRefusal::Stale { volume, node, staleness: Staleness::Unused };
    assert_eq!(stopped_backup(&store, choice(Some("n2"), false)).unwrap_err(), stale);
    let (_, warnings) = stopped_backup(&store, choice(Some("n2"), true)).unwrap();
    assert_warnings(&warnings, [expected!(CopyUnused)]);

    let restore = |store: &Store, allows_stale| {
        let copy = choice(Some("n2"), allows_stale);
        plan(store, TransferRequest::Restore { copy, replace: true, strip: None, input: None })
            .err()
    };
    assert_eq!((restore(&store, false), restore(&store, true)), (Some(stale), None));
    assert_eq!(restore(&store_with(&swarm(), [in_use(), survey(vec![])]), false), None);

    let mut global = swarm();
    global.last().mode = Mode::Global;
    let store = store_with(&global, [in_use(), idle()]);
    assert_eq!(stopped_backup(&store, choice(Some("n2"), false)).unwrap().1, []);
}

#[test]
fn backup_follows_a_service_that_has_returned_to_a_superseded_copy() {
    let store = store_with(&with_record(swarm(), "n1", Staleness::Superseded), [in_use(), idle()]);
    let (backup, warnings) = stopped_backup(&store, choice(None, false)).unwrap();
    assert_eq!(backup.site.name, "n1");
    assert!(expected!(DataLeftBehind, "lacks the data on n2, which").is_in(&warnings));
}

#[test]
fn backup_warns_only_if_the_service_has_left_another_copy_behind() {
    let warning = expected!(DataLeftBehind, "may lack the data on n2, which");
    let warns = |swarm: &Cluster, other: NodeSurvey| {
        let store = store_with(swarm, [in_use(), other]);
        warning.is_in(&stopped_backup(&store, choice(None, false)).unwrap().1)
    };
    let strayed = strayed();
    assert!(warns(&strayed, idle()));
    assert!(!warns(&strayed, survey(vec![])), "the old copy has been removed");
    assert!(!warns(&swarm(), idle()), "no task has used the other copy");
    assert!(!warns(&with_record(strayed, "n2", Staleness::Superseded), idle()), "it was moved");
}

#[test]
fn backup_keeps_an_earlier_archive_if_the_service_has_left_its_data_behind() {
    let may_write = |swarm: &Cluster, name: &str| {
        let store = store_with(swarm, [in_use(), idle()]);
        let (backup, _) = stopped_backup(&store, choice(None, false)).unwrap();
        let backup = Backup { output: Some(name.into()), ..backup };
        let second = backup
            .second_file(true, |path| Ok(path.ends_with("old.tgz").then(ArchiveInfo::default)));
        second.unwrap().is_none()
    };
    let strayed = strayed();
    assert!(!may_write(&strayed, "old.tgz"));
    assert!(may_write(&strayed, "new.tgz"));
    assert!(may_write(&with_record(swarm(), "n2", Staleness::Superseded), "old.tgz"));
}

#[test]
fn move_of_a_stopped_service_trusts_its_pin_unless_the_record_disagrees() {
    let source = |record, from: Option<&str>, to: &str| {
        let service = "db".into();
        let from = from.map(Into::into);
        let to = to.into();
        let store = store_with(&stopped(record), [idle(), idle()]);
        match plan(&store, TransferRequest::Move { service, from, to })? {
            (Transfer::Move(plan), _) => Ok(plan.source.name),
            _ => panic!(),
        }
    };
    assert_eq!(source(None, None, "n2"), Ok("n1".to_owned()));
    assert!(matches!(source(None, Some("n2"), "n1"), Err(TransferRefusal::StaleSource { .. })));
    let Err(TransferRefusal::AmbiguousSource { copies, .. }) = source(Some("n2"), None, "n2")
    else {
        panic!()
    };
    let listed: Vec<_> = copies.0.iter().map(|c| (&*c.node, c.size, c.state)).collect();
    let used = CopyState::Idle(Some(crate::cluster_fixture::ago(600)));
    assert_eq!(listed, [("n1", Some(100), CopyState::Idle(None)), ("n2", Some(100), used)]);
    assert_eq!(source(Some("n2"), Some("n2"), "n1"), Ok("n2".to_owned()));
}

/// Returns [`swarm`] with `data` on a device, and the survey of a node that has that volume.
fn on_device(filesystem: &str, device: &str) -> (Cluster, impl Fn() -> NodeSurvey + use<>) {
    let mut swarm = swarm();
    let mount = &mut swarm.last().mounts[0];
    mount.filesystem = filesystem.into();
    mount.device = device.into();
    let copy = VolumeCopy { is_plain: false, storage: mount.storage(), ..volume(vec![]) };
    (swarm, move || survey(vec![copy.clone()]))
}

/// Adds the service `other`, which runs on n2 and mounts the storage of `db` as `volume`.
fn with_other(mut swarm: Cluster, volume: &str) -> Cluster {
    let mut mounts = swarm.last().mounts.clone();
    mounts[0].source = volume.into();
    let mut swarm = swarm.service("other", 1);
    swarm.last().mounts = mounts;
    swarm.last().constraints = vec!["node.hostname==n2".into()];
    swarm.tasks.last_mut().unwrap().node = Some(node("n2"));
    swarm
}

#[test]
fn backup_of_a_share_stops_its_writers_on_all_nodes_and_pins_none() {
    assert_eq!(Storage::device(":/export/", "rw,addr=nas"), Storage::device("nas:/export", ""));
    let (mut swarm, share) = on_device("nfs", "nas:/export");
    swarm.last().constraints.clear();
    let store = store_with(&with_other(swarm, "renamed"), [share(), share()]);
    for node in [None, Some("n2")] {
        let (backup, _) = stopped_backup(&store, choice(node, false)).unwrap();
        let holds: Vec<_> =
            backup.holds.iter().map(|h| (&*h.name, &h.pin, h.nodes.len())).collect();
        assert_eq!(holds, [("db", &None, 2), ("other", &None, 2)]);
    }
}

#[test]
fn backup_of_a_host_path_stops_only_the_service_whose_data_it_is() {
    let (swarm, path) = on_device("none", "/srv/db");
    let backup = |swarm: &Cluster, node| {
        let store = store_with(swarm, [path(), path()]);
        let (backup, mut warnings) = stopped_backup(&store, choice(Some(node), false)).unwrap();
        warnings.retain(|warning| warning.id != WarningId::DownDuringTransfer);
        let [hold] = backup.holds.as_slice() else { panic!() };
        assert_eq!((&*hold.name, hold.node.as_str()), ("db", "id-of-n1"));
        warnings
    };
    assert_eq!(backup(&swarm, "n1"), []);
    assert_warnings(&backup(&swarm, "n2"), [expected!(UsedElsewhere, "db")]);
    let members = with_other(swarm.clone(), "data");
    assert_warnings(&backup(&members, "n1"), [expected!(MayBeShared, "other")]);
    let mut old = swarm;
    old.nodes[0].engine = "20.10.24".into();
    assert_warnings(&backup(&old, "n1"), [expected!(OmissionsUndetectable, "n1")]);
}

#[test]
fn engine_with_remapped_users_is_refused() {
    let engine = EngineSetup { remaps_users: true, ..Default::default() };
    let store = store_with(&swarm(), [in_use(), NodeSurvey { engine, ..survey(vec![]) }]);
    assert_eq!(plan(&store, move_to_n2()).err(), Some(TransferRefusal::RemapsUsers("n2".into())));
}

#[test]
fn attributes_are_listed_as_not_checked_unless_the_node_has_gnu_tar() {
    for has_gnu_tar in [true, false] {
        let store = store_with(&swarm(), [NodeSurvey { has_gnu_tar, ..in_use() }, survey(vec![])]);
        let (_, plan) = plan(&store, restore(true)).unwrap();
        let gaps = plan.outline(&store).not_checked.unwrap_or_default();
        assert_eq!(gaps.contains("extended attributes and ACLs on n1"), !has_gnu_tar, "{gaps}");
    }
}

#[test]
fn containerd_store_needs_twice_the_size_of_an_image() {
    let refusal = |uses_containerd_store| {
        let image = Some(ImageBuild { size: 600, ..Default::default() });
        let engine = EngineSetup { uses_containerd_store, ..Default::default() };
        let surveys = [NodeSurvey { image, ..idle() }, NodeSurvey { engine, ..idle() }];
        let image = "app".into();
        let to = vec!["n2".into()];
        plan(&store_with(&swarm(), surveys), TransferRequest::CopyImage { image, from: None, to })
            .err()
    };
    let too_small = TransferRefusal::NoSpace { node: "n2".into(), needed: 1_200, free: 1_000 };
    assert_eq!((refusal(false), refusal(true)), (None, Some(too_small)));
}

/// Returns a Swarm in which `db` and `other` mount the same local volume on different nodes.
pub fn split() -> Cluster {
    with_other(swarm(), "data")
}

#[test]
fn rule_reports_a_shared_local_volume_only_if_its_services_can_be_apart() {
    let fires = |edit: fn(&mut skep::cluster::Service)| {
        let mut swarm = split();
        swarm.services.iter_mut().for_each(edit);
        let problems = problems(&swarm.store(), NOW, &Thresholds::default());
        problems.iter().any(|problem| problem.rule == RuleId::VolumeSplit)
    };
    assert!(fires(|_| ()) && fires(|s| s.constraints.clear()));
    assert!(fires(|s| s.mounts[0].read_only = &*s.name == "other"));
    assert!(!fires(|s| s.constraints = vec!["node.hostname==n1".into()]));
    assert!(!fires(|s| s.mounts[0].read_only = true));
    assert!(!fires(|s| s.mode = Mode::Global));
    assert!(!fires(|s| s.mounts[0].source = "data{{.Task.Slot}}".into()));
    assert!(!fires(|s| s.mounts[0].filesystem = "nfs".into()));
    assert!(!fires(|s| s.labels = vec![("skep.disposable".into(), "true".into())]));
    assert!(!fires(|s| (s.mounts[0].source, s.mode) = (s.name.clone(), Mode::Replicated(3))));
}

#[test]
fn each_copy_lists_only_the_services_that_use_it() {
    let store = store_with(&split(), [in_use(), idle()]);
    let usage = skep::cluster::volumes::VolumeUse::new("data", &store);
    for (host, service) in [("n1", "db"), ("n2", "other")] {
        let users: Vec<&str> = usage.users_on(&node(host)).iter().map(|s| &*s.name).collect();
        assert_eq!((users, usage.staleness(&node(host))), (vec![service], None));
    }
}

#[test]
fn advice_to_copy_an_image_knows_whether_the_service_is_pinned_to_a_digest() {
    for (image, expected) in [("db:1@sha256:01", true), ("db:1", false)] {
        let mut swarm = swarm();
        swarm.last().image = image.into();
        let mut store = store_with(&swarm, [in_use(), survey(vec![])]);
        let mut facts = store.node_facts().clone();
        facts.nodes.insert(node("n2"), NodeContents::default());
        facts
            .pulls
            .insert(image.into(), skep::cluster::hosts::Pull::Impossible("not found".into()));
        store.apply(Delta::NodeFacts(facts.into()), NOW);
        let Err(TransferRefusal::ImageMissing { has_digest, .. }) = plan(&store, move_to_n2())
        else {
            panic!()
        };
        assert_eq!(has_digest, expected);
    }
}

/// Returns a Swarm in which the unpinned `db` left n2 two days ago, and has been on n1 since.
fn strayed() -> Cluster {
    let mut swarm = swarm();
    swarm.last().constraints.clear();
    swarm.tasks[0].created = Some(ago(2 * DAY));
    let mut old = swarm.tasks[0].clone();
    old.id = "old".into();
    old.node = Some(node("n2"));
    old.state = TaskState::Shutdown;
    old.desired = TaskState::Shutdown;
    old.created = Some(ago(5 * DAY));
    old.since = Some(ago(2 * DAY));
    swarm.tasks.push(old);
    swarm
}

const DAY: i64 = 86_400;

fn aged(mut survey: NodeSurvey, days: i64) -> NodeSurvey {
    survey.volumes[0].created = Some(ago(days * DAY));
    survey
}

fn volume_left(store: &Store, days_later: i64) -> Option<Severity> {
    let all = problems(store, ago(-days_later * DAY), &Thresholds::default());
    all.iter().find(|problem| problem.rule == RuleId::VolumeLeft).map(|problem| problem.severity)
}

#[test]
fn stray_is_reported_for_a_week_even_after_its_tasks_are_pruned() {
    let mut swarm = strayed();
    let list = ListId(9);
    let mut watching = swarm.store();
    watching.load_stays(Vec::new());
    let stored = watching.update_stays().unwrap();
    swarm.tasks.pop();
    watching.apply(Delta::TasksBegin(list, ListScope::All), NOW);
    watching.apply(Delta::Tasks(list, swarm.tasks.clone()), NOW);
    watching.apply(Delta::TasksEnd(list), NOW);
    assert_eq!(watching.update_stays(), None);

    let mut later = swarm.store();
    assert_eq!(volume_left(&later, 0), None);
    later.load_stays(stored);
    for store in [watching, later] {
        assert_eq!([4, 6].map(|days| volume_left(&store, days)), [Some(Severity::Warning), None]);
    }
}

#[test]
fn abandoned_copy_is_distinguished_from_a_return_and_from_a_copy_without_history() {
    let found = |swarm: &Cluster, surveys| volume_left(&store_with(swarm, surveys), 0);
    let on_newer = || [aged(in_use(), 2), aged(idle(), 5)];
    let on_older = || [aged(in_use(), 9), aged(idle(), 5)];
    assert_eq!(found(&strayed(), on_newer()), Some(Severity::Warning));
    assert_eq!(found(&strayed(), on_older()), None);
    assert_eq!(found(&strayed(), [in_use(), survey(vec![])]), None);
    assert_eq!(found(&swarm(), on_newer()), Some(Severity::Advice));
    assert_eq!(found(&swarm(), on_older()), None);

    // The record of a move explains only the stays before it.
    let mut moved = with_record(strayed(), "n2", Staleness::Superseded);
    assert_eq!(found(&moved, on_newer()), Some(Severity::Warning));
    moved.configs[0].created = Some(ago(2 * DAY));
    assert_eq!(found(&moved, on_newer()), None);
}

#[test]
fn return_to_the_data_removes_only_the_constraints_that_exclude_it() {
    let mut swarm = strayed();
    swarm.last().constraints = vec!["node.hostname==n1".into(), "node.hostname!=n9".into()];
    let store = swarm.store();
    assert_eq!(Stray::of_service(swarm.last(), &store).unwrap().home(), Some(&node("n2")));
    let expected =
        Repin { remove: vec!["node.hostname==n1".into()], add: "node.hostname==n2".into() };
    assert_eq!(Repin::to_data(swarm.last(), &store), Some(expected));
}

#[test]
fn move_of_a_stray_takes_either_copy_and_names_the_other() {
    let mut store = store_with(&strayed().node("n3"), [in_use(), idle()]);
    let mut facts = store.node_facts().clone();
    facts.surveys.insert(node("n3"), Ok(survey(vec![])));
    store.apply(Delta::NodeFacts(facts.into()), NOW);
    for (from, source, other) in [(None, "n1", "n2"), (Some("n2".into()), "n2", "n1")] {
        let request = TransferRequest::Move { service: "db".into(), from, to: "n3".into() };
        let (Transfer::Move(moved), plan) = plan(&store, request).unwrap() else { panic!() };
        assert_eq!((&*moved.source.name, moved.hold.node), (source, node("n1")));
        assert!(warns!(plan, CopyNotMoved, format!("of data on {other} is")));
    }
}

#[test]
fn archive_is_protected_by_its_source_or_else_by_the_history() {
    let backup_of = |store: &Store| Backup {
        output: Some("a.tgz".into()),
        ..stopped_backup(store, choice(None, false)).unwrap().0
    };
    let protection = |backup: &Backup, lineage, has_files| {
        let old = ArchiveInfo { lineage, has_files: true, ..Default::default() };
        let second =
            backup.second_file(has_files, |path| Ok(path.ends_with("a.tgz").then(|| old.clone())));
        second.unwrap().map(|second| second.reason)
    };
    let settled = backup_of(&store_with(&swarm(), [in_use(), survey(vec![])]));
    let mut lineage = *settled.lineage.clone();
    assert_eq!(protection(&settled, None, true), None);
    assert_eq!(protection(&settled, Some(lineage.clone()), false), Some(Protection::HasFiles));
    lineage.source.volume = "other".into();
    assert_eq!(protection(&settled, Some(lineage), false), None);

    let mut store = store_with(&strayed(), [in_use(), idle()]);
    let mut facts = store.node_facts().clone();
    facts.surveys.insert(node("n2"), Err("down".into()));
    store.apply(Delta::NodeFacts(facts.into()), NOW);
    assert_eq!(protection(&backup_of(&store), None, true), Some(Protection::UnknownSource));
    assert!(backup_of(&store).holds[0].is_pin_temporary);
}

/// Returns the lineage that a backup of `copy` on `host` recorded a day ago.
fn archived(copy: &NodeSurvey, host: &str, store: &Store) -> Lineage {
    Lineage::of(&copy.volumes[0], &node(host), store, ago(DAY))
}

#[test]
fn restored_volume_continues_the_replaced_copy_only_with_an_archive_of_its_past() {
    for engine in ["28.5.2", "20.10.24"] {
        let mut swarm = swarm().node("n3");
        swarm.nodes.iter_mut().for_each(|node| node.engine = engine.into());
        let store = swarm.store();
        let [stray, before_move] =
            ["n2", "n3"].map(|host| archived(&aged(idle(), 9), host, &store));
        let mut good = aged(in_use(), 1);
        good.volumes[0].labels = before_move.clone().pass_on(BTreeMap::new());
        let nightly = archived(&good, "n1", &store);
        let planned = plan(&store_with(&swarm, [good, idle()]), restore(true));
        let (Transfer::Restore(restore), _) = planned.unwrap() else { panic!() };
        for (archive, is_own) in [(&nightly, true), (&before_move, true), (&stray, false)] {
            let mut restored = aged(in_use(), 0);
            restored.volumes[0].labels = restore.destination_for(with_source(archive)).labels;
            let restored = archived(&restored, "n1", &store);
            assert_eq!(restored.continues(&nightly.source), is_own, "{engine}");
            assert_eq!(restored.continues(&stray.source), !is_own, "{engine}");
        }
    }
}

#[test]
fn leaving_a_restored_copy_for_its_source_is_reported() {
    let restored_from = |host, mut copy: NodeSurvey| {
        let mut source = archived(&aged(idle(), 9), host, &swarm().store());
        source.source.at = ago(6 * DAY);
        copy.volumes[0].labels = source.pass_on(BTreeMap::new());
        aged(copy, 6)
    };
    let on_source = [aged(in_use(), 9), restored_from("n1", idle())];
    assert_eq!(volume_left(&store_with(&strayed(), on_source), 0), Some(Severity::Warning));
    let on_restored = [restored_from("n2", in_use()), aged(idle(), 9)];
    assert_eq!(volume_left(&store_with(&strayed(), on_restored), 0), None);
}

fn with_source(lineage: &Lineage) -> ArchiveInfo {
    ArchiveInfo { lineage: Some(lineage.clone()), has_files: true, ..Default::default() }
}

fn without_source(days: i64) -> ArchiveInfo {
    ArchiveInfo { lineage: None, has_files: true, len: 512, modified: Some(ago(days * DAY)) }
}

/// Returns a Swarm in which the unpinned `db` runs on n1, and has no history.
fn recreated() -> Cluster {
    let mut swarm = swarm();
    swarm.last().constraints.clear();
    swarm
}

fn diversion(store: &Store, old: &ArchiveInfo) -> Option<(Protection, Recovery)> {
    let (backup, _) = stopped_backup(store, choice(None, false)).unwrap();
    let backup = Backup { output: Some("a.tgz".into()), ..backup };
    let second = backup.second_file(true, |path| Ok(path.ends_with("a.tgz").then(|| old.clone())));
    second.unwrap().map(|second| (second.reason, second.recovery))
}

#[test]
fn archive_without_a_source_is_replaced_only_if_no_other_copy_can_be_its_source() {
    let old = without_source(3);
    let alone = || survey(vec![]);
    let elsewhere = Some((Protection::UnknownSource, Recovery::OtherCopy));
    for (engine, here, other, expected) in [
        ("28.5.2", 1, aged(idle(), 9), elsewhere.clone()),
        ("28.5.2", 5, aged(idle(), 9), elsewhere.clone()),
        ("28.5.2", 9, aged(idle(), 5), elsewhere.clone()),
        ("28.5.2", 1, alone(), Some((Protection::Recreated, Recovery::Archive))),
        ("28.5.2", 9, aged(idle(), 1), None),
        ("28.5.2", 9, alone(), None),
        ("20.10.24", 9, aged(idle(), 1), elsewhere),
        ("20.10.24", 1, alone(), None),
    ] {
        let mut swarm = recreated();
        swarm.nodes.iter_mut().for_each(|node| node.engine = engine.into());
        let store = store_with(&swarm, [aged(in_use(), here), other.clone()]);
        assert_eq!(diversion(&store, &old), expected, "{engine} {here} {other:?}");
    }
}

#[test]
fn diversion_names_where_the_earlier_data_is() {
    let store = |other| store_with(&recreated(), [aged(in_use(), 1), other]);
    let from = |host| with_source(&archived(&aged(idle(), 9), host, &recreated().store()));
    let other = || Protection::OtherCopy("n2".into());
    let mut kept = store(aged(idle(), 9));
    let removed = store(survey(vec![]));
    assert_eq!(diversion(&kept, &from("n2")), Some((other(), Recovery::OtherCopy)));
    assert_eq!(diversion(&removed, &from("n2")), Some((other(), Recovery::Archive)));
    assert_eq!(diversion(&kept, &from("n1")), Some((Protection::Recreated, Recovery::Archive)));
    let mut facts = kept.node_facts().clone();
    facts.surveys.insert(node("n2"), Err("down".into()));
    kept.apply(Delta::NodeFacts(facts.into()), NOW);
    assert_eq!(diversion(&kept, &from("n2")), Some((other(), Recovery::Unread(vec!["n2".into()]))));
}

#[test]
fn backup_leaves_no_pin_while_an_older_copy_lies_idle() {
    let note = expected!(OlderCopy, "n2");
    let moved = with_record(recreated(), "n2", Staleness::Superseded);
    for (swarm, other, is_doubtful) in [
        (recreated(), aged(idle(), 9), true),
        (recreated(), aged(idle(), 1), false),
        (recreated(), survey(vec![]), false),
        (moved, aged(idle(), 9), false),
    ] {
        let store = store_with(&swarm, [aged(in_use(), 5), other]);
        let (backup, warnings) = stopped_backup(&store, choice(None, false)).unwrap();
        let has_note = note.find(&warnings).is_some_and(|w| w.severity == plan::Severity::Note);
        assert_eq!(note.is_in(&warnings), has_note);
        let is_pinned = warnings.iter().any(|w| w.id == WarningId::PinnedToCopy);
        assert!(backup.holds[0].pin.is_some());
        let found = [backup.holds[0].is_pin_temporary, has_note, !is_pinned];
        assert_eq!(found, [is_doubtful; 3]);
    }
}

#[test]
fn young_copy_is_doubted_while_another_node_is_down() {
    for (days, is_doubtful) in [(2, true), (30, false)] {
        let mut store = store_with(&recreated().down("n2", ""), [aged(in_use(), days), idle()]);
        let mut facts = store.node_facts().clone();
        facts.surveys.insert(node("n2"), Err("down".into()));
        store.apply(Delta::NodeFacts(facts.into()), NOW);
        store.record_volumes(node("n2"), Vec::new(), NOW);
        // The file was fetched just now, so its time proves nothing.
        assert_eq!(diversion(&store, &without_source(0)).is_some(), is_doubtful);
        let (backup, _) = stopped_backup(&store, choice(None, false)).unwrap();
        assert_eq!(backup.holds[0].is_pin_temporary, is_doubtful);
    }
}

#[test]
fn backup_leaves_no_pin_while_a_copy_from_before_the_service_lies_idle() {
    let mut swarm = recreated();
    swarm.last().created = Some(ago(DAY));
    let store = store_with(&swarm, [aged(in_use(), 5), aged(idle(), 3)]);
    assert!(stopped_backup(&store, choice(None, false)).unwrap().0.holds[0].is_pin_temporary);
}

/// Restores `archive` over `copy` at the age of `days`. Returns the new and the safety volume.
fn restore_over(copy: &NodeSurvey, archive: ArchiveInfo, days: i64) -> [NodeSurvey; 2] {
    let store = store_with(&swarm(), [copy.clone(), survey(vec![])]);
    let request = TaskRequest::Transfer(restore(true));
    let plan = TaskPlan::new(ClusterNo(0), &request, &store, ago(days * DAY)).unwrap();
    let TaskOperation::Transfer(plan) = plan.operation else { panic!() };
    let Ok(Transfer::Restore(restore)) = plan.transfer else { panic!() };
    let destination = restore.destination_for(archive);
    let Existing::Data { safety, safety_labels, .. } = destination.existing else { panic!() };
    let [mut restored, mut saved] = [in_use(), idle()].map(|copy| aged(copy, days));
    restored.volumes[0].labels = destination.labels;
    (saved.volumes[0].name, saved.volumes[0].labels) = (safety, safety_labels);
    [restored, saved]
}

#[test]
fn undone_restore_keeps_the_origin_of_the_volume() {
    let original = aged(in_use(), 9);
    let store = swarm().store();
    let backup = |copy: &NodeSurvey, host, days: i64| {
        with_source(&Lineage::of(&copy.volumes[0], &node(host), &store, ago(days * DAY)))
    };
    let nightly = backup(&original, "n1", 6);
    let foreign = backup(&aged(idle(), 8), "n2", 7);
    for (archive, is_own) in [(backup(&original, "n1", 7), true), (foreign, false)] {
        let [restored, saved] = restore_over(&original, archive, 5);
        let [undone, _] = restore_over(&restored, backup(&saved, "n1", 3), 2);
        let store = store_with(&swarm(), [undone, survey(vec![])]);
        assert_eq!(diversion(&store, &nightly), None);
        assert_eq!(diversion(&store, &backup(&restored, "n1", 4)).is_none(), is_own);
    }
}

#[test]
fn archive_without_a_source_is_replaced_once_it_has_been_restored() {
    let [restored, _] = restore_over(&aged(in_use(), 2), without_source(3), 1);
    let store = store_with(&swarm(), [restored.clone(), aged(idle(), 9)]);
    assert_eq!(diversion(&store, &without_source(3)), None);
    assert!(diversion(&store, &without_source(4)).is_some());
    let [replaced, _] = restore_over(&restored, without_source(4), 0);
    let store = store_with(&swarm(), [replaced, aged(idle(), 9)]);
    assert!(diversion(&store, &without_source(3)).is_some());
}

#[test]
fn why_lists_the_idle_copies_of_a_service_unless_a_problem_leads_back_to_them() {
    let listed = |swarm: &Cluster, other| {
        let store = store_with(swarm, [aged(in_use(), 2), other]);
        let thresholds = Thresholds::default();
        let since = Scope::default().since;
        let cx = Context::new(&store, NOW, &thresholds);
        let target = why::Target::find(&store, "db");
        let found = problems(&store, NOW, &thresholds);
        let target = target.unwrap();
        let copies =
            Explanation::new(&cx, &found, &target, target.scope(cx.store, since), None).idle_copies;
        Vec::from_iter(copies.into_iter().map(|copy| (copy.command, copy.is_available)))
    };
    let repin = Repin { remove: vec!["node.hostname==n1".into()], add: "node.hostname==n2".into() };
    assert_eq!(listed(&swarm(), aged(idle(), 5)), [(repin.command("db"), true)]);
    let mut drained = swarm();
    drained.nodes[1].availability = Availability::Drain;
    assert_eq!(listed(&drained, aged(idle(), 5)), [(repin.command("db"), false)]);
    assert_eq!(listed(&swarm(), survey(vec![])), []);
    assert_eq!(listed(&with_record(swarm(), "n2", Staleness::Superseded), idle()), []);
    assert_eq!(listed(&strayed(), aged(idle(), 5)), []);
}
