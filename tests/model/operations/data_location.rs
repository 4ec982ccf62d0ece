//! Checks the location of a service's data against generated histories, which know the copy that
//! was written last, and checks that their backups lose nothing.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
};

use fastrand::Rng;
use serde_json::{Value, json};
use skep::{
    action::plan::{
        Change, Document, Plan,
        task::{TaskOperation, TaskPlan, TaskRequest},
        transfer::{ArchiveInfo, Backup, BackupMode, Transfer, TransferRequest},
    },
    cluster::{
        Availability, Delta, Mode, NodeId, NodeState, Store, Task, TaskState,
        grant::ClusterNo,
        hosts::NodeFacts,
        scheduling::may_run,
        volumes::{DataLocation, Lineage, NodeSurvey, VolumeCopy, VolumeUse, locate_data},
    },
};

use super::transfers;
use crate::{
    cluster_fixture::{Cluster, NOW, ago},
    support::Sweep,
};

/// The rows of a copy or an archive, each identified by the time at which it was written.
type Rows = BTreeSet<i64>;

#[derive(Clone)]
struct DataCopy {
    volume: VolumeCopy,
    rows: Rows,
}

impl DataCopy {
    fn new(age: i64, labels: BTreeMap<String, String>, rows: Rows) -> Self {
        let name = "data".into();
        let created = Some(ago(age));
        Self {
            volume: VolumeCopy { name, is_plain: true, created, labels, ..Default::default() },
            rows,
        }
    }
}

struct History {
    rng: Rng,
    swarm: Cluster,
    /// The task that each new one is a copy of.
    model: Task,
    spec: Value,
    /// The number of seconds until [`NOW`].
    age: i64,
    copies: BTreeMap<NodeId, DataCopy>,
    unreadable: Option<NodeId>,
    /// True once evidence has been destroyed, after which a start may not find the data.
    has_faults: bool,
    written_last: Option<NodeId>,
    steps: Vec<String>,
}

impl History {
    fn new(seed: u64) -> Self {
        let mut swarm = transfers::swarm().node("n3");
        let model = swarm.tasks.remove(0);
        let rng = Rng::with_seed(seed);
        let spec = Value::Null;
        let copies = BTreeMap::new();
        Self {
            rng,
            swarm,
            model,
            spec,
            age: 9_000,
            copies,
            unreadable: None,
            has_faults: false,
            written_last: None,
            steps: Vec::new(),
        }
    }

    fn running(&self) -> bool {
        self.swarm.tasks.iter().any(|task| task.state == TaskState::Running)
    }

    fn store(&self, reads_nodes: bool) -> Store {
        let survey = |id: &NodeId| {
            let volumes = Vec::from_iter(self.copies.get(id).map(|copy| copy.volume.clone()));
            (id.clone(), Ok(NodeSurvey { volumes, ..Default::default() }))
        };
        let nodes = self
            .swarm
            .nodes
            .iter()
            .filter(|n| reads_nodes && n.is_up() && self.unreadable.as_ref() != Some(&n.id));
        let surveys = nodes.map(|node| survey(&node.id)).collect();
        let mut store = self.swarm.store();
        store.apply(Delta::NodeFacts(NodeFacts { surveys, ..Default::default() }.into()), NOW);
        store
    }

    fn write(&mut self, edit: impl FnOnce(&mut Value)) {
        let db = self.swarm.last();
        let previous = self.spec.clone();
        edit(&mut self.spec);
        let spec = &self.spec;
        let text = |value: &Value| value.as_str().unwrap().into();
        db.previous = (!previous.is_null()).then(|| previous.to_string().into());
        db.spec = spec.to_string().into();
        db.updated = Some(ago(self.age));
        db.mode = Mode::Replicated(spec["Mode"]["Replicated"]["Replicas"].as_u64().unwrap());
        let labels = spec["Labels"].as_object().into_iter().flatten();
        db.labels = labels.map(|(key, value)| (key.as_str().into(), text(value))).collect();
        let constraints = spec["TaskTemplate"]["Placement"]["Constraints"].as_array();
        db.constraints = constraints.into_iter().flatten().map(text).collect();
        self.schedule();
    }

    fn end_task(&mut self, state: TaskState) {
        for task in self.swarm.tasks.iter_mut().filter(|task| task.state == TaskState::Running) {
            task.state = state.clone();
            task.desired = TaskState::Shutdown;
            task.since = Some(ago(self.age));
            task.updated = Some(ago(self.age));
        }
    }

    /// Does what the orchestrator and the scheduler do. Each task writes to its node's copy.
    fn schedule(&mut self) {
        let db = self.swarm.last().clone();
        let now = Some(ago(self.age));
        if db.mode == Mode::Replicated(0) {
            return self.swarm.tasks.retain(|task| task.state.is_terminal());
        }
        let eligible = self.swarm.nodes.iter().filter(|node| may_run(&db, node));
        let eligible: Vec<NodeId> = eligible.map(|node| node.id.clone()).collect();
        if !self.written_last.as_ref().is_some_and(|node| eligible.contains(node)) {
            self.end_task(TaskState::Shutdown);
        }
        if self.swarm.tasks.iter().all(|task| task.state.is_terminal()) {
            let id = format!("task{}", self.age).as_str().into();
            let state = TaskState::Pending;
            let model = self.model.clone();
            let task = Task { id, state, node: None, container: None, created: now, ..model };
            self.swarm.tasks.push(task);
        }
        let task = self.swarm.tasks.last_mut().unwrap();
        if let Some(node) = self.rng.choice(eligible).filter(|_| task.node.is_none()) {
            task.state = TaskState::Running;
            task.since = now;
            task.updated = now;
            task.node = Some(node.clone());
            task.container = Some("c".into());
            self.copies.entry(node.clone()).or_insert(DataCopy::new(
                self.age,
                BTreeMap::new(),
                Rows::new(),
            ));
            self.written_last = Some(node);
        }
    }

    fn apply(&mut self, change: &Change, reads_nodes: bool) {
        let raw = json!({ "ID": "id-of-db", "Version": { "Index": 9 }, "Spec": self.spec });
        let documents = [Document::from_service(&raw).unwrap()];
        let mut plan = Plan::new(ClusterNo(0), &documents, change, &self.store(reads_nodes));
        if let Some(step) = plan.steps.pop() {
            self.write(|spec| *spec = step.after);
        }
    }

    fn step(&mut self) {
        self.age -= 60;
        let index = self.rng.usize(..3);
        let node = self.swarm.nodes[index].id.clone();
        let host = format!("n{}", index + 1);
        let is_pinned = self.rng.bool();
        let pin = json!({ "Constraints": [format!("node.hostname=={host}")] });
        let placement = if is_pinned { pin.clone() } else { json!({}) };
        let steps =
            ["deploy", "pin", "stop", "old stop", "start", "move", "drain", "fail", "forget"];
        let step = if self.spec.is_null() { "deploy" } else { self.rng.choice(steps).unwrap() };
        self.steps.push(format!("{step} {host} {is_pinned}"));
        match step {
            "deploy" => {
                self.end_task(TaskState::Shutdown);
                self.write(|spec| {
                    *spec = transfers::spec(&host);
                    spec["TaskTemplate"]["Placement"] = placement;
                });
            }
            "pin" => self.write(|spec| spec["TaskTemplate"]["Placement"] = placement),
            "stop" => self.apply(&Change::Stop, false),
            "old stop" if self.running() => self.write(|spec| {
                spec["Mode"]["Replicated"]["Replicas"] = 0.into();
                spec["Labels"]["skep.stopped"] = "1".into();
            }),
            "start" => {
                let before = self.written_last.clone();
                self.apply(&Change::Start, true);
                assert!(
                    self.has_faults || before.is_none() || self.written_last == before,
                    "{:?}",
                    self.steps
                );
            }
            "move" if self.written_last.is_some() => {
                self.apply(&Change::Stop, false);
                let source = self.written_last.as_ref().unwrap();
                let DataCopy { volume, rows } = self.copies[source].clone();
                let lineage = Lineage::of(&volume, source, &self.store(true), ago(self.age));
                self.copies.insert(
                    node.clone(),
                    DataCopy::new(self.age, lineage.pass_on(volume.labels), rows),
                );
                self.written_last = Some(node.clone());
                self.write(|spec| {
                    spec["TaskTemplate"]["Placement"] = pin;
                    spec["Labels"]["skep.stopped.node"] = node.as_str().into();
                });
            }
            "drain" => {
                let availability = &mut self.swarm.nodes[index].availability;
                let is_active = *availability == Availability::Active;
                *availability = if is_active { Availability::Drain } else { Availability::Active };
                self.schedule();
            }
            "fail" => {
                self.end_task(TaskState::Failed);
                self.schedule();
            }
            "forget" => {
                let ended = self.swarm.tasks.iter().filter(|task| task.state.is_terminal()).count();
                self.swarm.tasks.drain(..self.rng.usize(..=ended));
            }
            _ => {}
        }
    }

    /// Loses a node, the access to one, the service or a volume.
    fn fault(&mut self) {
        self.age -= 60;
        self.has_faults = true;
        let index = self.rng.usize(..3);
        let node = self.swarm.nodes[index].id.clone();
        let fault = self.rng.choice(["lose", "hide", "recreate", "remove"]).unwrap();
        self.steps.push(format!("{fault} {node}"));
        match fault {
            "lose" => {
                let node = &mut self.swarm.nodes[index];
                node.state = if node.is_up() { NodeState::Down } else { NodeState::Ready };
            }
            "hide" => self.unreadable = self.rng.bool().then_some(node),
            "recreate" => {
                self.swarm.tasks.clear();
                self.spec = Value::Null;
                return self.step();
            }
            _ => {
                if self.written_last.take_if(|last| *last == node).is_some() {
                    self.end_task(TaskState::Shutdown);
                }
                self.copies.remove(&node);
            }
        }
        self.schedule();
    }

    /// Lets things happen and writes a row. Returns the service's node if it can be backed up.
    fn next_night(&mut self) -> Option<NodeId> {
        self.step();
        if self.rng.u8(..3) == 0 {
            self.fault();
        }
        self.age -= 1;
        let node =
            self.written_last.clone().filter(|node| self.running() && self.is_readable(node))?;
        self.copies.get_mut(&node).unwrap().rows.insert(self.age);
        Some(node)
    }

    fn is_readable(&self, id: &NodeId) -> bool {
        self.unreadable.as_ref() != Some(id)
            && self.swarm.nodes.iter().any(|node| node.id == *id && node.is_up())
    }

    /// Returns the copies on the readable nodes other than `node`.
    fn other_copies(&self, node: &NodeId) -> Vec<&DataCopy> {
        let others = self.copies.iter().filter(|(id, _)| *id != node && self.is_readable(id));
        others.map(|(_, copy)| copy).collect()
    }

    fn backup(&self, mode: BackupMode, output: &Path) -> Option<Backup> {
        let copy = transfers::choice(None, false);
        let output = Some(output.into());
        let request = TaskRequest::Transfer(TransferRequest::Backup { copy, mode, output });
        let plan = TaskPlan::new(ClusterNo(0), &request, &self.store(true), ago(self.age)).ok()?;
        let TaskOperation::Transfer(plan) = plan.operation else { return None };
        let Ok(Transfer::Backup(backup)) = plan.transfer else { return None };
        Some(backup)
    }
}

#[test]
fn location_is_the_copy_that_was_written_last_or_is_ambiguous() {
    let mut ambiguous = 0;
    let mut found_among_several = 0;
    let seeds = Sweep::Essential.one_in(16, 0..1_000);
    for &seed in &seeds {
        let mut history = History::new(seed);
        for _ in 0..20 {
            history.step();
            let Some(expected) = &history.written_last else { continue };
            let store = history.store(true);
            let location = locate_data(store.service_by_name("db").unwrap(), &store);
            let context = format!("seed {seed}: {location:?}, not {expected}: {:?}", history.steps);
            let is_obvious = history.running() || history.copies.len() == 1;
            match &location {
                DataLocation::Ambiguous(nodes) => {
                    assert!(!is_obvious && nodes.contains(expected), "{context}");
                    ambiguous += 1;
                }
                _ => {
                    assert_eq!(location.node(), Some(expected), "{context}");
                    found_among_several += usize::from(!is_obvious);
                }
            }
            let usage = VolumeUse::new("data", &store);
            assert!(usage.candidates().contains(expected), "{context}");
            assert_eq!(usage.staleness(expected), None, "{context}");
        }
    }
    assert!(
        ambiguous > seeds.len() / 10 && found_among_several > ambiguous,
        "{ambiguous} {found_among_several}"
    );
}

#[test]
fn backup_to_one_file_loses_no_rows_and_works_whenever_the_service_has_them() {
    let nightly = Path::new("nightly.tgz");
    let mut replaced = 0;
    let mut diverted = 0;
    let seeds = Sweep::Essential.one_in(16, 0..500);
    for &seed in &seeds {
        let mut history = History::new(seed);
        let mut files: BTreeMap<PathBuf, (ArchiveInfo, Rows)> = BTreeMap::new();
        for _ in 0..25 {
            let Some(node) = history.next_night() else { continue };
            let rows = history.copies[&node].rows.clone();
            let context = format!("seed {seed}: {:?}", history.steps);

            let backup = history.backup(BackupMode::Live, nightly).expect(&context);
            let read = |path: &Path| Ok(files.get(path).map(|(info, _)| info.clone()));
            let second = backup.second_file(true, read).unwrap();
            let is_on_its_data = files.get(nightly).is_none_or(|(_, old)| old.is_subset(&rows));
            assert_eq!(second.is_none(), is_on_its_data, "{context}");
            diverted += usize::from(second.is_some());

            let info = ArchiveInfo {
                lineage: Some(*backup.lineage),
                has_files: true,
                ..Default::default()
            };
            let path = second.map_or(nightly.into(), |second| second.path);
            if let Some((_, old)) = files.insert(path, (info, rows.clone())) {
                assert!(old.is_subset(&rows), "{context}");
                replaced += 1;
            }
        }
    }
    assert!(replaced > seeds.len() && diverted > seeds.len(), "{replaced} {diverted}");
}

#[test]
fn archive_without_a_source_loses_no_rows_while_any_evidence_remains() {
    let nightly = Path::new("nightly.tgz");
    let mut replaced = 0;
    let mut saved = 0;
    let seeds = Sweep::Essential.one_in(16, 0..500);
    for &seed in &seeds {
        let mut history = History::new(seed);
        let mut last = None::<(ArchiveInfo, Rows)>;
        for _ in 0..25 {
            let Some(node) = history.next_night() else { continue };
            let here = &history.copies[&node];
            let others = history.other_copies(&node);
            let context = format!("seed {seed}: {:?}", history.steps);
            let backup = history.backup(BackupMode::Live, nightly).expect(&context);
            if let Some((info, rows)) = &last {
                let read = |path: &Path| Ok((path == nightly).then(|| info.clone()));
                let is_kept = backup.second_file(true, read).unwrap().is_some();
                let is_new = here.volume.labels.is_empty() && here.volume.created > info.modified;
                let is_elsewhere = others.iter().any(|copy| rows.is_subset(&copy.rows));
                let is_alone = others.is_empty()
                    && history.swarm.nodes.iter().all(|n| history.is_readable(&n.id));
                if !rows.is_subset(&here.rows) && (is_new || is_elsewhere) {
                    assert!(is_kept, "{context}");
                    saved += 1;
                } else if rows.is_subset(&here.rows) && is_alone {
                    assert!(!is_kept, "{context}");
                    replaced += 1;
                }
            }
            // An earlier release writes the next archive, or someone copies the last one.
            let rows = here.rows.clone();
            let rows = last.filter(|_| history.rng.bool()).map_or(rows, |(_, old)| old);
            let modified = Some(ago(history.age));
            last = Some((ArchiveInfo { modified, has_files: true, ..Default::default() }, rows));
        }
    }
    let min = seeds.len() * 3 / 5;
    assert!(replaced > min && saved > min, "{replaced} {saved}");
}

#[test]
fn backup_to_dated_files_never_pins_a_service_that_has_left_older_rows_behind() {
    let mut pinned = 0;
    let mut unpinned = 0;
    let seeds = Sweep::Essential.one_in(16, 0..500);
    for &seed in &seeds {
        let mut history = History::new(seed);
        for night in 0..25 {
            let Some(node) = history.next_night() else { continue };
            let output = PathBuf::from(format!("{night}.tgz"));
            let context = format!("seed {seed}: {:?}", history.steps);
            let backup = history.backup(BackupMode::Stop, &output).expect(&context);
            let Some(hold) = backup.holds.iter().find(|hold| hold.pin.is_some()) else { continue };
            let here = &history.copies[&node];
            let others = history.other_copies(&node);
            let has_older_rows = |copy: &&DataCopy| {
                let mut written = copy.rows.iter().map(|age| Some(ago(*age)));
                here.volume.labels.is_empty() && written.any(|at| at < here.volume.created)
            };
            if others.iter().any(has_older_rows) {
                assert!(hold.is_pin_temporary, "{context}");
                unpinned += 1;
            } else if history.copies.len() == 1
                && history.swarm.nodes.iter().all(|n| history.is_readable(&n.id))
            {
                assert!(!hold.is_pin_temporary, "{context}");
                pinned += 1;
            }
        }
    }
    assert!(pinned > seeds.len() / 5 && unpinned > seeds.len() / 5, "{pinned} {unpinned}");
}

#[test]
fn host_that_joins_again_has_the_data_of_its_old_node() {
    let mut c = crate::cluster_fixture::cluster().manager("m1").node("w1").service("db", 0);
    c.last().mounts[0].driver = "local".into();
    c.last().constraints = vec!["node.hostname==w1".into()];
    let mut c = c.task(1, TaskState::Shutdown, "", 3_600);
    let old = NodeId::from("removed-node");
    c.tasks[0].node = Some(old.clone());

    let holder = |c: &Cluster| c.store().current_id_of_host(&old, &c.services[0]);
    assert_eq!(holder(&c), old, "a node that was already a member is another host");
    c.nodes[1].created = Some(ago(60));
    assert_eq!(holder(&c), c.nodes[1].id);
}
