//! Tests of the checks that every plan shares: overlapping copies, anonymous volumes, missing
//! images, rebuilt tags, and the node that has a stopped service's data.

mod advice;
mod bind_mounts;
mod everyday_changes;
mod locations;
mod losses;
mod verdict;

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use skep::{
    action::{
        plan::{
            Advice, Change, ConfirmMode, Document, Fix, Level, LossCause, MissingData, NodeChange,
            Plan, Recording, Refusal, ScaleTo, Severity, StackPlan, Starts, Warning, WarningId,
            WriteTarget,
            maintenance::MaintenancePlan,
            task::{TaskPlan, TaskRequest},
        },
        spec::StackObject,
    },
    cluster::{
        Availability, Delta, Mode, Mount, NodeId, Store, TaskState,
        grant::ClusterNo,
        hosts::{NodeContents, NodeFacts, PathFacts, PathKind, Pull, StoredImage},
        spec::template_fingerprint,
        volumes::{NodeSurvey, VolumeCopy},
    },
};

use crate::{
    cluster_fixture::{Cluster, NOW, cluster},
    compose::stacks::{recording, write},
    expected_warning::{assert_warnings, expected},
};

const IMAGE: &str = "db:1";

/// The service `db`, with its spec and the model kept in step. Its first task runs on `w1`.
#[derive(Clone)]
struct Setup {
    spec: Value,
    previous: Value,
    cluster: Cluster,
    facts: NodeFacts,
}

fn volume() -> Value {
    json!({ "Type": "volume", "Source": "data", "Target": "/data" })
}

fn bind(source: &str) -> Value {
    json!({ "Type": "bind", "Source": source, "Target": "/data" })
}

fn image(id: &str, tags: &[&str]) -> StoredImage {
    let tags = tags.iter().map(|tag| Arc::from(*tag)).collect();
    StoredImage { id: id.into(), tags, ..StoredImage::default() }
}

impl Setup {
    fn new(replicas: u64, mounts: &[Value]) -> Self {
        let spec = json!({
            "Name": "db",
            "Labels": {},
            "Mode": { "Replicated": { "Replicas": replicas } },
            "TaskTemplate": { "ContainerSpec": { "Image": IMAGE, "Mounts": mounts } },
        });
        let mut cluster = cluster().manager("m1").node("w1").service("db", replicas);
        cluster.tasks[0].node = Some("id-of-w1".into());
        let empty =
            Self { spec: Value::Null, previous: Value::Null, cluster, facts: NodeFacts::default() };
        empty.with_spec(spec)
    }

    /// Replaces the spec, as if the tasks had been started from it.
    fn with_spec(mut self, spec: Value) -> Self {
        let text = |value: &Value| Arc::<str>::from(value.as_str().unwrap_or_default());
        let list =
            |path: &str| spec.pointer(path).and_then(Value::as_array).cloned().unwrap_or_default();
        let service = self.cluster.last();
        service.image = IMAGE.into();
        service.spec = spec.to_string().into();
        service.mode = Mode::Replicated(spec["Mode"]["Replicated"]["Replicas"].as_u64().unwrap());
        service.mounts = Mount::all_in(&spec);
        service.max_per_node =
            spec["TaskTemplate"]["Placement"]["MaxReplicas"].as_u64().unwrap_or(0);
        service.constraints =
            list("/TaskTemplate/Placement/Constraints").iter().map(text).collect();
        let labels = spec["Labels"].as_object().unwrap().iter();
        service.labels = labels.map(|(key, value)| (key.as_str().into(), text(value))).collect();
        service.template = template_fingerprint(&spec).unwrap();
        let service = service.clone();
        self.cluster.tasks.retain(|_| service.mode != Mode::Replicated(0));
        for task in &mut self.cluster.tasks {
            let own = Arc::make_mut(&mut task.spec);
            own.image = IMAGE.into();
            own.template = service.template;
            own.mounts = service.mounts.clone();
            own.constraints = service.constraints.clone();
        }
        Self { spec, ..self }
    }

    fn edited(self, edit: impl FnOnce(&mut Value)) -> Self {
        let mut spec = self.spec.clone();
        edit(&mut spec);
        self.with_spec(spec)
    }

    fn start_first(self) -> Self {
        self.edited(|spec| {
            spec["UpdateConfig"] = json!({ "Parallelism": 1, "Order": "start-first" })
        })
    }

    fn label(self, key: &str, value: &str) -> Self {
        self.edited(|spec| spec["Labels"][key] = value.into())
    }

    fn pinned(self) -> Self {
        self.edited(|spec| {
            spec["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.hostname==w1"] })
        })
    }

    /// Records the images of `node`.
    fn images(mut self, node: &str, images: Vec<StoredImage>) -> Self {
        let contents = NodeContents { images, ..NodeContents::default() };
        self.facts.nodes.insert(format!("id-of-{node}").as_str().into(), contents);
        self
    }

    /// Records a container on `w1`, whose images must be recorded already.
    fn container(mut self, id: &str, image_id: &str) -> Self {
        let node = self.facts.nodes.get_mut(&NodeId::from("id-of-w1")).unwrap();
        node.containers.insert(id.into(), image_id.into());
        self
    }

    /// Records the `VOLUME`s of the image.
    fn image_volumes(mut self, paths: &[&str]) -> Self {
        self.facts
            .image_volumes
            .insert(IMAGE.into(), paths.iter().map(|p| Arc::from(*p)).collect());
        self
    }

    /// Records what `node` has at a host path.
    fn path(mut self, node: &str, path: &str, facts: PathFacts) -> Self {
        let contents = self.facts.nodes.entry(format!("id-of-{node}").as_str().into()).or_default();
        contents.paths.insert(path.into(), facts);
        self
    }

    /// Records a local volume on `node`, and what its root holds.
    fn copy(mut self, node: &str, name: &str, kind: PathKind) -> Self {
        let root = format!("/volumes/{name}");
        let copy =
            VolumeCopy { name: name.into(), mountpoint: Some(root.clone()), ..Default::default() };
        let contents = self.facts.nodes.entry(format!("id-of-{node}").as_str().into()).or_default();
        contents.volumes.insert(name.into(), copy);
        self.path(node, &root, PathFacts::of_kind(kind))
    }

    fn store(&self) -> Store {
        let mut store = self.cluster.store();
        store.apply(Delta::NodeFacts(self.facts.clone().into()), NOW);
        store
    }

    fn plan(&self, change: &Change) -> Plan {
        let raw = json!({
            "ID": "id-of-db", "Version": { "Index": 7 }, "Spec": self.spec, "PreviousSpec": self.previous,
        });
        Plan::new(ClusterNo(0), &[Document::from_service(&raw).unwrap()], change, &self.store())
    }

    fn risks(&self, change: &Change) -> Vec<Warning> {
        risks(&self.plan(change))
    }

    /// Returns the setup after `change` has been applied.
    fn after(&self, change: &Change) -> Self {
        self.clone().with_spec(self.plan(change).steps[0].after.clone())
    }

    /// Returns the risks of each kind of plan that takes the task off `w1` and replaces it.
    fn risks_of_replacements(&self) -> Vec<(&'static str, Vec<Warning>)> {
        let store = self.store();
        let node = json!({
            "ID": "id-of-w1", "Version": { "Index": 2 }, "Description": { "Hostname": "w1" },
            "Spec": { "Role": "worker", "Availability": "active" },
        });
        let drain = Change::Node(NodeChange::Availability(Availability::Drain));
        let drain = Plan::new(ClusterNo(0), &[Document::from_node(&node).unwrap()], &drain, &store);
        let graceful = MaintenancePlan::drain(ClusterNo(0), &"id-of-w1".into(), &store).unwrap();
        let request = TaskRequest::Restart { task: "db.1".into() };
        let restart = TaskPlan::new(ClusterNo(0), &request, &store, NOW).unwrap().warnings;
        let is_shared = |warning: &Warning| warning.id != WarningId::OnlyTask;
        let restart = restart.into_iter().filter(is_shared);
        vec![
            ("force", self.risks(&Change::Force)),
            ("drain", risks(&drain)),
            ("graceful drain", graceful.warnings),
            ("restart", restart.collect()),
        ]
    }
}

fn risks(plan: &Plan) -> Vec<Warning> {
    plan.warnings.clone()
}

#[derive(Debug, PartialEq)]
enum OverlapCause {
    StartFirst,
    SlowStop,
    ScaleUp,
}

/// Returns the mount that two copies write to, and the cause that the fix or the advice removes.
fn overlap(risks: &[Warning]) -> Option<(Option<&str>, OverlapCause)> {
    let warning = expected!(CopiesOverlap).find(risks)?;
    let mount = warning
        .text
        .split_once(" at once and corrupt")
        .and_then(|(harm, _)| harm.rsplit(' ').next());
    let cause = if matches!(warning.fix, Some((Fix::StopFirst, _))) {
        OverlapCause::StartFirst
    } else if warning.advice.iter().any(|advice| matches!(advice, Advice::Run(..))) {
        OverlapCause::SlowStop
    } else {
        assert!(
            warning.advice.iter().any(|advice| matches!(advice, Advice::Manual(_))),
            "{warning:?}"
        );
        OverlapCause::ScaleUp
    };
    Some((mount, cause))
}

/// Returns the cause of each of `risks`, or `None` for one that is not about data left behind.
fn causes(risks: &[Warning]) -> Vec<Option<LossCause>> {
    risks.iter().map(|risk| Some(risk.data_loss()?.cause)).collect()
}

fn lost_paths(risks: &[Warning]) -> Vec<String> {
    let mut losses = risks.iter().filter_map(Warning::data_loss);
    let anonymous = losses.find(|loss| loss.cause == LossCause::Anonymous);
    anonymous.map(|loss| loss.paths.clone()).unwrap_or_default()
}

fn missing_image(risks: &[Warning]) -> Option<(Vec<String>, Starts, Severity)> {
    risks.iter().find_map(|risk| {
        let missing = risk.missing_image()?;
        Some((missing.nodes.clone(), missing.starts, risk.severity))
    })
}

#[test]
fn scale_up_reads_only_the_nodes_that_may_lack_the_image() {
    let queried = |image: &str, mounts: &[Value]| {
        let mut setup = Setup::new(1, mounts)
            .edited(|spec| spec["TaskTemplate"]["ContainerSpec"]["Image"] = image.into());
        setup.cluster.last().image = image.into();
        Arc::make_mut(&mut setup.cluster.tasks[0].spec).image = image.into();
        let query = setup.plan(&Change::Scale(ScaleTo::Exactly(2))).query;
        Vec::from_iter(query.nodes.iter().map(|id| id.as_str().to_owned()))
    };
    let pinned = format!("db:1@sha256:{:064}", 1);
    assert_eq!(queried(&pinned, &[]), ["id-of-m1"]);
    assert_eq!(queried("db:1", &[]), ["id-of-m1", "id-of-w1"], "a tag may have been removed");
    assert_eq!(queried(&pinned, &[volume()]), ["id-of-m1", "id-of-w1"]);
}

#[test]
fn requests_may_fail_only_if_the_service_takes_some_and_a_task_stops() {
    let level = |setup: &Setup, change| setup.plan(&change).outline(&setup.store()).verdict.level;
    let worker = Setup::new(2, &[]);
    let mut site = worker.clone();
    site.cluster = site.cluster.port(8080);

    assert_eq!(level(&site, Change::Force), Level::Neutral);
    assert_eq!(level(&site, Change::Scale(ScaleTo::Exactly(3))), Level::Safe);
    assert_eq!(level(&worker, Change::Force), Level::Safe);
    assert_eq!(level(&worker, Change::Scale(ScaleTo::Exactly(3))), Level::Safe);
}

#[test]
fn start_first_with_one_writer_is_a_danger_that_stop_first_removes() {
    for (mount, source) in [(volume(), "data"), (bind("/srv/db"), "/srv/db")] {
        let setup = Setup::new(1, &[mount]).pinned().start_first();
        let plan = setup.plan(&Change::Force);
        assert_eq!(overlap(&risks(&plan)), Some((Some(source), OverlapCause::StartFirst)));
        assert_eq!(plan.confirm, ConfirmMode::Type("db".into()));
        let fixed = setup.plan(&plan.fixed_change(Fix::StopFirst).unwrap());
        assert_eq!(fixed.steps[0].after["UpdateConfig"]["Order"], "stop-first");
        assert_eq!(fixed.steps[0].after["TaskTemplate"]["ForceUpdate"], 1);
        assert_eq!((risks(&fixed), fixed.confirm), (Vec::new(), ConfirmMode::Yes));
    }
}

#[test]
fn start_first_without_exclusive_data_gets_no_overlap_warning() {
    let mut read_only = volume();
    read_only["ReadOnly"] = true.into();
    let one = |mount: Value| Setup::new(1, &[mount]);
    for setup in [
        Setup::new(1, &[]),
        Setup::new(3, &[volume()]),
        one(read_only),
        one(bind("/var/run/docker.sock")),
        one(bind("/etc/localtime")),
        one(json!({ "Type": "tmpfs", "Target": "/tmp" })),
        one(json!({ "Type": "volume", "Source": "data-{{.Task.ID}}", "Target": "/data" })),
        one(volume()).label("skep.overlap", "allow"),
        one(volume()).label("skep.disposable", "true"),
    ] {
        let setup = setup.pinned().start_first();
        assert_eq!(overlap(&setup.risks(&Change::Force)), None, "{}", setup.spec);
    }
}

#[test]
fn label_slot_volume_long_grace_period_and_scale_up_also_cause_an_overlap() {
    let scheduler = Setup::new(1, &[]).label("skep.overlap", "never").start_first();
    assert_eq!(overlap(&scheduler.risks(&Change::Force)), Some((None, OverlapCause::StartFirst)));

    let source = "data-{{.Task.Slot}}";
    let per_slot = json!({ "Type": "volume", "Source": source, "Target": "/data" });
    let members = Setup::new(3, std::slice::from_ref(&per_slot)).start_first();
    assert_eq!(
        overlap(&members.risks(&Change::Force)),
        Some((Some(source), OverlapCause::StartFirst))
    );

    let mut slow = Setup::new(1, &[volume()]).pinned();
    for (seconds, stops_first) in [(60, false), (61, true)] {
        Arc::make_mut(&mut slow.cluster.tasks[0].spec).stop_grace = Duration::from_secs(seconds);
        let plan = slow.plan(&Change::Force);
        assert_eq!((overlap(&risks(&plan)), plan.steps[0].stops_first), (None, stops_first));
        let outline = plan.outline(&slow.store());
        assert_eq!(
            (outline.losses.len(), outline.losses_if_detached.len()),
            (0, stops_first.into())
        );
    }

    // Several replicas are never stopped at once.
    let mut slow_members = Setup::new(3, std::slice::from_ref(&per_slot)).pinned();
    for task in &mut slow_members.cluster.tasks {
        task.node = Some("id-of-w1".into());
        Arc::make_mut(&mut task.spec).stop_grace = Duration::from_secs(61);
    }
    let plan = slow_members.plan(&Change::Force);
    assert_eq!(overlap(&risks(&plan)), Some((Some(source), OverlapCause::SlowStop)));
    assert!(!plan.steps[0].stops_first && slow_members.has_loss(&Change::Force));

    let scale = Change::Scale(ScaleTo::Exactly(2));
    assert_eq!(overlap(&slow.risks(&scale)), Some((Some("data"), OverlapCause::ScaleUp)));
    assert_eq!(overlap(&Setup::new(1, &[per_slot]).risks(&scale)), None);
}

#[test]
fn stack_plan_switches_the_overlapping_service_to_stop_first() {
    let setup = Setup::new(1, &[volume()]).pinned().start_first();
    let mut sent = setup.spec.clone();
    sent["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["A=1"]);
    let mut recording = recording(sent, setup.spec.clone());
    let mut cluster = setup.cluster.clone();
    // The recording writes the service with this ID.
    cluster.last().id = "id-of-shop_web".into();
    cluster.tasks[0].service = "id-of-shop_web".into();
    let plan = StackPlan::new(ClusterNo(0), &recording, &cluster.store());
    assert!(matches!(plan.confirm, ConfirmMode::Type(_)));
    recording.apply_fix(Fix::StopFirst, &plan);
    let fixed = StackPlan::new(ClusterNo(0), &recording, &cluster.store());
    assert_eq!(fixed.changes[0].after["UpdateConfig"]["Order"], "stop-first");
    assert_eq!(fixed.confirm, ConfirmMode::Yes);
}

#[test]
fn every_plan_that_stops_a_task_names_its_anonymous_volumes() {
    let mounts = [json!({ "Type": "volume", "Target": "/spec" }), bind("/srv/db")];
    let setup = Setup::new(1, &mounts).image_volumes(&["/image"]);
    let mut plans = setup.risks_of_replacements();
    plans.extend([("stop", setup.risks(&Change::Stop)), ("remove", setup.risks(&Change::Remove))]);
    for (name, risks) in plans {
        assert_eq!(lost_paths(&risks), ["/image", "/spec"], "{name}");
    }
    let scaled_up = setup.risks(&Change::Scale(ScaleTo::Exactly(2)));
    let disposable = setup.label("skep.disposable", "true").risks(&Change::Force);
    let named = Setup::new(1, &[volume()]).image_volumes(&["/data/"]).risks(&Change::Force);
    for risks in [scaled_up, disposable, named] {
        assert_eq!(lost_paths(&risks), [""; 0]);
    }
}

fn with_image_only_on_w1(pull: Pull) -> Setup {
    let setup = Setup::new(1, &[]).images("w1", vec![image("sha256:a", &[IMAGE])]);
    let mut setup = setup.images("m1", Vec::new()).image_volumes(&[]);
    setup.facts.pulls.insert(IMAGE.into(), pull);
    setup
}

#[test]
fn every_plan_that_needs_a_replacement_reports_a_missing_image() {
    let setup = with_image_only_on_w1(Pull::Impossible("no such image".into()));
    for (name, risks) in setup.risks_of_replacements() {
        let expected = (vec!["m1".to_owned()], Starts::Replacements, Severity::Danger);
        assert_eq!(missing_image(&risks), Some(expected), "{name}");
    }
    assert_eq!(setup.plan(&Change::Force).fix_value(Fix::Pin), Some("node.hostname==w1"));
    assert_eq!(missing_image(&setup.clone().pinned().risks(&Change::Force)), None);
    assert_eq!(missing_image(&setup.risks(&Change::Stop)), None);

    let untagged = setup.images("w1", vec![image("sha256:a", &[])]);
    let (_, starts, severity) = missing_image(&untagged.risks(&Change::Stop)).unwrap();
    assert_eq!((starts, severity), (Starts::Later, Severity::Danger));
}

#[test]
fn inconclusive_lookup_is_named_and_raises_no_warning() {
    let outline = |setup: Setup| setup.plan(&Change::Force).outline(&setup.store());
    let pullable = outline(with_image_only_on_w1(Pull::Possible));
    assert_eq!((pullable.warnings, pullable.not_checked), (Vec::new(), None));
    for setup in [with_image_only_on_w1(Pull::Unknown("timed out".into())), Setup::new(1, &[])] {
        let outline = outline(setup);
        assert!(outline.warnings.is_empty() && outline.not_checked.is_some(), "{outline:?}");
    }
}

/// Returns a service that was force-updated, and whose earlier task ran the build `sha256:old`.
fn after_forced_update(tagged: &str) -> Setup {
    let first = Setup::new(1, &[]).pinned();
    let mut setup = first.after(&Change::Force);
    setup.previous = first.spec;
    let mut earlier = first.cluster.tasks[0].clone();
    earlier.id = "earlier".into();
    earlier.container = Some("c-old".into());
    earlier.state = TaskState::Shutdown;
    earlier.desired = TaskState::Shutdown;
    setup.cluster.tasks.push(earlier);
    let images = vec![image(tagged, &[IMAGE]), image("sha256:old", &[])];
    setup.images("w1", images).container("c-old", "sha256:old")
}

#[test]
fn rollback_to_a_rebuilt_tag_offers_the_earlier_build() {
    let mut setup = after_forced_update("sha256:new");
    let plan = setup.plan(&Change::Rollback);
    assert_warnings(
        &risks(&plan),
        [expected!(TagMoved, "db", IMAGE, "earlier build is sha256:old")],
    );
    let fixed = setup.plan(&plan.fixed_change(Fix::EarlierBuild).unwrap());
    assert_eq!(fixed.steps[0].after["TaskTemplate"]["ContainerSpec"]["Image"], "sha256:old");
    assert_eq!(risks(&fixed), []);

    setup.facts = NodeFacts::default();
    assert_warnings(
        &setup.risks(&Change::Rollback),
        [expected!(TagMoved, "only restarts db", IMAGE)],
    );
    assert_eq!(after_forced_update("sha256:old").risks(&Change::Rollback), []);
}

#[test]
fn start_pins_a_service_to_the_node_that_its_stop_recorded() {
    let running = Setup::new(1, &[volume()]);
    let stopped = running.after(&Change::Stop);
    assert_eq!(stopped.spec["Labels"]["skep.stopped.node"], "id-of-w1");
    let plan = stopped.plan(&Change::Start);
    let after = &plan.steps[0].after;
    assert_eq!(after["TaskTemplate"]["Placement"]["Constraints"], json!(["node.hostname==w1"]));
    assert_eq!(after["Labels"], json!({ "skep.start.constraint": "node.hostname==w1" }));
    assert_eq!(plan.confirm, ConfirmMode::Yes);
    assert!(plan.steps[0].command.contains("node.hostname==w1"), "the pin must not be masked");

    // Writing the spec from the Compose file removes the pin without replacing the task.
    let started = running.clone().with_spec(after.clone());
    let redeployed = started.risks(&Change::Spec(Box::new(running.spec.clone())));
    assert_eq!(causes(&redeployed), [Some(LossCause::MayMove)]);

    let pinned = running.clone().pinned();
    assert_warnings(&pinned.risks(&Change::Stop), [expected!(DownUntilStarted)]);
    assert_eq!(pinned.after(&Change::Stop).after(&Change::Start).spec, pinned.spec);

    for harmless in [running.label("skep.disposable", "true"), Setup::new(1, &[])] {
        assert!(harmless.after(&Change::Stop).spec["Labels"]["skep.stopped.node"].is_null());
    }
}

#[test]
fn start_fails_while_the_node_with_the_data_is_unavailable() {
    let stopped = Setup::new(1, &[volume()]).after(&Change::Stop);
    let stopped_again = stopped.after(&Change::Start).after(&Change::Stop);
    for mut setup in [stopped, stopped_again] {
        setup.cluster.nodes[1].availability = Availability::Drain;
        let refusal =
            Refusal::from(MissingData::Unavailable { node: "w1".into(), state: "drained" });
        assert_eq!(setup.plan(&Change::Start).skipped[0].reason, refusal);
        let unpinned = setup.plan(&Change::StartUnpinned);
        assert!(unpinned.steps[0].after["TaskTemplate"]["Placement"]["Constraints"].is_null());
        assert_eq!(causes(&risks(&unpinned)), [Some(LossCause::Moves)], "{}", setup.spec);
    }
}

impl Setup {
    /// Returns the risks of a deploy that adds the service `renamed`, with the spec of
    /// `db` after `edit`.
    fn risks_of_new_service(&self, edit: impl FnOnce(&mut Value)) -> Vec<Warning> {
        let mut spec = self.spec.clone();
        spec["Name"] = "renamed".into();
        edit(&mut spec);
        let created = write(StackObject::Service, WriteTarget::New("new".into()), spec);
        let recording = Recording { writes: vec![created], ..Recording::default() };
        let mut plan = StackPlan::new(ClusterNo(0), &recording, &self.store());
        plan.changes.remove(0).warnings
    }
}

#[test]
fn renamed_service_must_not_start_next_to_the_old_one() {
    let setup = Setup::new(1, &[volume()]).pinned();
    let risks = setup.risks_of_new_service(|_| {});
    assert_warnings(&risks, [expected!(SecondServer, "and db may")]);
    for (field, value) in [("Image", json!("backup:1")), ("Args", json!(["dump"]))] {
        let sidecar = |spec: &mut Value| spec["TaskTemplate"]["ContainerSpec"][field] = value;
        assert_eq!(setup.risks_of_new_service(sidecar), [], "{field}");
    }
    assert_eq!(setup.after(&Change::Stop).risks_of_new_service(|_| {}), []);
}

#[test]
fn second_server_is_recognized_by_its_device_under_any_volume_name() {
    let on_device = |name: &str, device: &str| {
        let driver = json!({ "Options": { "type": "none", "o": "bind", "device": device } });
        let mut mount = volume();
        (mount["Source"], mount["VolumeOptions"]) =
            (name.into(), json!({ "DriverConfig": driver }));
        mount
    };
    let setup = Setup::new(1, &[on_device("data", "/srv/db")]).pinned();
    let risks = |device| {
        setup.risks_of_new_service(|spec| {
            spec["TaskTemplate"]["ContainerSpec"]["Mounts"][0] = on_device("copy", device);
        })
    };
    assert_warnings(&risks("/srv/db/"), [expected!(SecondServer)]);
    assert_eq!(risks("/srv/other"), []);
}

#[test]
fn new_service_that_shares_a_local_volume_is_offered_a_pin_to_the_other_service() {
    let setup = Setup::new(1, &[volume()]).pinned();
    let risks = setup.risks_of_new_service(|spec| {
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = "backup:1".into();
        spec["TaskTemplate"]["Placement"] = json!({});
    });
    assert_warnings(&risks, [expected!(VolumeSplit, "renamed and db get", "volume data")]);
    assert_eq!(risks[0].fix, Some((Fix::Pin, "node.hostname==w1".into())));
}

#[test]
fn start_without_a_record_looks_for_the_volume_and_refuses_to_choose_among_copies() {
    let mut setup = Setup::new(1, &[volume()]).after(&Change::Stop);
    assert!(setup.plan(&Change::Start).query.survey.is_none());
    setup = setup.edited(|spec| spec["Labels"] = json!({ "skep.stopped": "1" }));
    assert!(setup.plan(&Change::Start).query.survey.is_some());
    let copy = VolumeCopy { name: "data".into(), ..Default::default() };
    let holder = Ok(NodeSurvey { volumes: vec![copy], ..Default::default() });
    setup.facts.surveys.insert("id-of-m1".into(), Ok(NodeSurvey::default()));
    setup.facts.surveys.insert("id-of-w1".into(), holder.clone());
    let pin = expected!(StartPins, "db", "node.hostname==w1");
    assert_warnings(&setup.risks(&Change::Start), [pin]);

    setup.facts.surveys.insert("id-of-m1".into(), holder);
    let reason = setup.plan(&Change::Start).skipped.remove(0).reason;
    assert!(matches!(reason, Refusal::DataNodeUnavailable(MissingData::Ambiguous(_))));
    assert_eq!(setup.plan(&Change::StartUnpinned).steps.len(), 1);
    let replicas = setup.label("skep.stopped", "3").risks(&Change::Start);
    assert_eq!(replicas, [], "three replicas use the copies on both nodes");
}

#[test]
fn new_service_is_warned_away_from_nodes_that_lack_its_existing_volume() {
    let mut setup = Setup::new(1, &[volume()]).images("m1", Vec::new()).images("w1", Vec::new());
    setup.cluster.tasks.clear();
    setup.cluster.last().mode = Mode::Replicated(0);
    assert_eq!(setup.risks_of_new_service(|_| {}), []);
    let empty = setup.clone().copy("w1", "data", PathKind::Empty);
    assert_eq!(empty.risks_of_new_service(|_| {}), []);

    let setup = setup.copy("w1", "data", PathKind::Directory);
    let risks = setup.risks_of_new_service(|_| {});
    assert_eq!(causes(&risks), [Some(LossCause::MayMove)]);
    assert_eq!(risks[0].advice, [Advice::Pin("node.hostname==w1".into())]);
    assert_eq!(setup.pinned().risks_of_new_service(|_| {}), []);
}

#[test]
fn replacing_moving_or_removing_the_volume_of_a_service_is_a_danger() {
    let setup = Setup::new(1, &[volume()]).pinned();
    let with_mounts = |mounts: Value| {
        let mut spec = setup.spec.clone();
        spec["TaskTemplate"]["ContainerSpec"]["Mounts"] = mounts;
        setup.risks(&Change::Restore(Box::new(spec)))
    };
    let other = |source, target| json!({ "Type": "volume", "Source": source, "Target": target });
    for mounts in [json!([]), json!([other("new", "/data")]), json!([other("data", "/new")])] {
        assert_eq!(causes(&with_mounts(mounts)), [Some(LossCause::Unmounted)]);
    }
    assert_eq!(with_mounts(json!([volume(), other("logs", "/logs")])), []);
}

#[test]
fn anonymous_volume_is_a_danger_unless_its_replica_is_scaled_away() {
    let anonymous = [json!({ "Type": "volume", "Target": "/data" })];
    let severity = |replicas, change| Setup::new(replicas, &anonymous).risks(&change)[0].severity;
    assert_eq!([severity(1, Change::Force), severity(3, Change::Force)], [Severity::Danger; 2]);
    assert_eq!(severity(3, Change::Scale(ScaleTo::Exactly(2))), Severity::Caution);
}

#[test]
fn mistyped_overlap_label_is_reported() {
    let risks = |value| Setup::new(1, &[]).label("skep.overlap", value).risks(&Change::Force);
    assert_warnings(&risks("Never"), [expected!(UnknownLabelValue, "skep.overlap=Never of db")]);
    assert_eq!(risks("never"), []);
}

#[test]
fn removing_any_pin_and_starting_without_the_volume_are_reported() {
    let running = Setup::new(1, &[volume()]);
    let pinned = running.clone().pinned();
    let risks = pinned.risks(&Change::Spec(Box::new(running.spec)));
    assert_eq!(causes(&risks), [Some(LossCause::MayMove)]);

    let stopped = pinned.after(&Change::Stop).images("w1", Vec::new());
    assert_warnings(&stopped.risks(&Change::Start), [expected!(VolumeGone)]);
    assert_eq!(stopped.copy("w1", "data", PathKind::Directory).risks(&Change::Start), []);
}

#[test]
fn bound_volume_is_treated_as_a_bind_mount_unless_every_node_shares_its_path() {
    let mut mount = volume();
    let options = json!({ "type": "none", "o": "bind", "device": "/mnt/db" });
    mount["VolumeOptions"] = json!({ "DriverConfig": { "Options": options } });
    let local = PathFacts::of_kind(PathKind::Directory);
    let mut setup = Setup::new(1, &[mount]).path("m1", "/mnt/db", local.clone()).path(
        "w1",
        "/mnt/db",
        local.clone(),
    );
    for node in ["w1", "m1"] {
        assert_eq!(causes(&setup.risks(&Change::Force)), [Some(LossCause::MayMove)]);
        setup = setup.path(node, "/mnt/db", PathFacts { is_shared: true, ..local.clone() });
    }
    assert_eq!(setup.risks(&Change::Force), []);
}

#[test]
fn replica_that_is_down_adds_no_data_warning_to_a_service_that_fills_every_node() {
    let mut setup = Setup::new(2, &[volume()]);
    setup.cluster.tasks.truncate(1);
    let warns = |setup: &Setup| {
        setup.risks(&Change::Force).iter().any(|risk| risk.id == WarningId::DataLeft)
    };
    assert!(!warns(&setup));
    setup.cluster = setup.cluster.node("w2");
    assert!(warns(&setup));
}
