//! Tests graceful drains and rebalances against a small model of the Swarm's orchestrator.

use std::{collections::BTreeMap, time::Duration};

use serde_json::{Value, json};
use skep::{
    action::{
        follow::{MaintenanceStatus, MaintenanceTracker},
        plan::{
            Change, ConfirmMode, Confirmation, Document, Outcome, Risk, ServiceHistory, Step,
            Target,
            maintenance::{Failure, Maintenance, MaintenancePlan, Obstacle, Treatment},
        },
    },
    cluster::{
        Availability, Mode, NodeId, PublishMode, SpecVersion, Store, Task, TaskState, Timestamp,
        UpdateState, is_eligible,
        spec::{MOVE_LABEL, MoveSettings, with_move},
        unmet_constraint, without_temporary_changes,
    },
    commands::write_grant,
    grant::ClusterNo,
};

use crate::cluster_fixture::{Cluster, NOW, cluster};

const CLUSTER: ClusterNo = ClusterNo(0);
const TIMEOUT: Duration = Duration::from_secs(20);

fn id(name: &str) -> NodeId {
    format!("id-of-{name}").as_str().into()
}

/// Returns the nodes a, b and c, and the service `web` with one task on each node in `hosts`.
fn web_on(hosts: &str) -> Cluster {
    let mut c = cluster().manager("a").node("b").node("c").service("web", hosts.len() as u64);
    for (task, host) in c.tasks.iter_mut().zip(hosts.chars()) {
        task.node = Some(id(&host.to_string()));
    }
    c.last().spec = json!({
        "Name": "web",
        "Labels": { "team": "hive" },
        "TaskTemplate": { "ContainerSpec": { "Image": "web:2" }, "Unknown": 1 },
        "Mode": { "Replicated": { "Replicas": hosts.len() } },
        "UpdateConfig": { "Parallelism": 2, "Order": "stop-first" },
    })
    .to_string()
    .into();
    c
}

fn labels(spec: &Value) -> Vec<(std::sync::Arc<str>, std::sync::Arc<str>)> {
    let labels = spec["Labels"].as_object().unwrap().iter();
    labels.map(|(key, value)| (key.as_str().into(), value.as_str().unwrap().into())).collect()
}

/// A Swarm with one service. Wherever the real orchestrator may choose, this one chooses badly.
struct Swarm {
    c: Cluster,
    now: Timestamp,
    /// Whether new tasks stay in the state `starting`.
    is_stuck: bool,
    min_running: usize,
}

impl Swarm {
    fn new(hosts: &str, is_stuck: bool) -> Self {
        Self { c: web_on(hosts), now: NOW, is_stuck, min_running: hosts.len() }
    }

    fn store(&self) -> Store {
        self.c.store_at(self.now)
    }

    fn spec(&self) -> Value {
        serde_json::from_str(&self.c.services[0].spec).unwrap()
    }

    /// Returns the node of each task, such as `aab`.
    fn hosts(&self) -> String {
        let host = |t: &Task| t.node.as_ref().and_then(|id| id.as_str().chars().last());
        let mut hosts: Vec<char> = self.c.tasks.iter().map(|t| host(t).unwrap_or('?')).collect();
        hosts.sort_unstable();
        hosts.into_iter().collect()
    }

    fn document(&self, target: Target) -> Document {
        let (name, version, spec) = match self.c.nodes.iter().find(|n| n.id.as_str() == target.id())
        {
            Some(node) => {
                let labels: BTreeMap<_, _> = node.labels.iter().cloned().collect();
                let spec = json!({ "Labels": labels, "Availability": node.availability.as_str() });
                (node.hostname.to_string(), node.version, spec)
            }
            None => ("web".to_owned(), self.c.services[0].version, self.spec()),
        };
        Document { target, name, version, spec, previous: None }
    }

    fn add_task(&mut self, slot: u64) {
        let c = std::mem::take(&mut self.c);
        self.c = c.task(slot, TaskState::Pending, "", 0);
        self.c.tasks.last_mut().unwrap().node = None;
    }

    fn slots(&self) -> BTreeMap<u64, Vec<Task>> {
        let mut slots: BTreeMap<u64, Vec<Task>> = BTreeMap::new();
        self.c.tasks.iter().for_each(|t| slots.entry(t.slot).or_default().push(t.clone()));
        slots
    }

    fn write(&mut self, step: &Step) -> u64 {
        let (spec, version) = (&step.after, step.version + 1);
        if let Some(node) = self.c.nodes.iter_mut().find(|n| n.id.as_str() == step.target.id()) {
            node.availability = Availability::from_api(spec["Availability"].as_str().unwrap());
            (node.labels, node.version) = (labels(spec), version);
            if node.availability == Availability::Drain {
                self.c.tasks.retain(|task| task.node.as_ref() != step.target.node());
            }
            return version;
        }
        let replicas = spec["Mode"]["Replicated"]["Replicas"].as_u64().unwrap();
        let constraints = spec["TaskTemplate"]["Placement"]["Constraints"].as_array();
        let service = self.c.last();
        service.constraints =
            constraints.into_iter().flatten().map(|c| c.as_str().unwrap().into()).collect();
        (service.labels, service.version) = (labels(spec), version);
        (service.spec, service.mode) = (spec.to_string().into(), Mode::Replicated(replicas));
        self.scale(replicas as usize);
        self.update();
        version
    }

    fn scale(&mut self, replicas: usize) {
        let mut slots: Vec<Vec<Task>> = self.slots().into_values().collect();
        slots.sort_by_key(|tasks| tasks.iter().all(|task| task.state != TaskState::Running));
        let mut counts: BTreeMap<NodeId, usize> = BTreeMap::new();
        let mut ranked: Vec<(usize, Vec<Task>)> = Vec::new();
        for tasks in slots {
            let node = tasks[0].node.clone().filter(|_| tasks.len() == 1);
            let rank = node.map(|node| *counts.entry(node).and_modify(|n| *n += 1).or_insert(1));
            ranked.push((rank.unwrap_or(usize::MAX), tasks));
        }
        ranked.sort_by_key(|(rank, _)| *rank);
        self.c.tasks = ranked.into_iter().take(replicas).flat_map(|(_, tasks)| tasks).collect();
        while self.slots().len() < replicas {
            self.add_task((1..).find(|slot| !self.slots().contains_key(slot)).unwrap());
        }
    }

    /// Keeps one task that meets the constraints in each slot, or else starts a replacement.
    fn update(&mut self) {
        for (slot, tasks) in self.slots() {
            let is_clean = |task: &&Task| {
                let node = self.c.nodes.iter().find(|node| Some(&node.id) == task.node.as_ref());
                node.is_some_and(|n| unmet_constraint(&self.c.services[0].constraints, n).is_none())
            };
            match tasks.iter().filter(is_clean).min_by_key(|task| task.state.ordinal()) {
                Some(kept) => self.c.tasks.retain(|task| task.slot != slot || task.id == kept.id),
                None if tasks.iter().any(|task| task.node.is_none()) => {}
                None => self.add_task(slot),
            }
        }
    }

    /// Advances the clock, and each new task by one state.
    fn tick(&mut self) {
        self.now = self.now.saturating_add(Duration::from_secs(1));
        let running = self.c.tasks.iter().filter(|task| task.state == TaskState::Running).count();
        self.min_running = self.min_running.min(running);
        let is_blocked = !self.spec()["TaskTemplate"]["Placement"]["Platforms"].is_null();
        for task in self.c.tasks.clone() {
            let mut next = task.clone();
            if task.state == TaskState::Pending && !is_blocked {
                let load = |id: &NodeId| {
                    self.c.tasks.iter().filter(|task| task.node.as_ref() == Some(id)).count()
                };
                let nodes = self.c.nodes.iter().filter(|n| is_eligible(&self.c.services[0], n));
                next.node = nodes.map(|node| node.id.clone()).min_by_key(load);
                next.state = TaskState::Starting;
                self.c.tasks.retain(|other| other.id != task.id);
            } else if task.state == TaskState::Starting && !self.is_stuck {
                next.state = TaskState::Running;
                self.c.tasks.retain(|other| other.slot != task.slot);
            } else {
                continue;
            }
            self.c.tasks.push(next);
        }
    }

    /// Runs `plan` for at most `ticks` seconds, as if skep were then killed.
    fn run(&mut self, plan: MaintenancePlan, ticks: usize) -> MaintenanceStatus {
        let grant = write_grant(CLUSTER, false, false).unwrap();
        let confirmation = match &plan.confirm {
            ConfirmMode::Yes => Confirmation::Yes,
            ConfirmMode::Type(name) => Confirmation::Typed(name.clone()),
        };
        let approved = plan.approve(&grant, &confirmation).unwrap();
        let mut tracker = MaintenanceTracker::new(approved, TIMEOUT, self.now);
        for _ in 0..ticks {
            let store = self.store();
            if let Some(target) = tracker.update(&store, self.now) {
                let plan = tracker.handle_document(Some(self.document(target)), &store, self.now);
                let version = self.write(&plan.unwrap().plan().steps[0]);
                tracker.handle_outcome(&Outcome::Applied { version, warnings: vec![] }, self.now);
            }
            self.tick();
            if tracker.is_finished() {
                break;
            }
        }
        tracker.status
    }

    fn plan(&self, operation: &Maintenance) -> MaintenancePlan {
        match operation {
            Maintenance::Drain(node) => MaintenancePlan::drain(CLUSTER, node, &self.store()),
            Maintenance::Rebalance => MaintenancePlan::rebalance(CLUSTER, &[], &self.store()),
        }
        .unwrap()
    }

    fn assert_intact(&self, hosts: &str, case: &str) {
        assert_eq!(self.min_running, hosts.len(), "{case}: replicas were lost");
        assert_eq!(self.c.tasks.len(), hosts.len(), "{case}: {}", self.hosts());
        assert_eq!(self.c.services[0].spec, web_on(hosts).services[0].spec, "{case}");
        assert_eq!(Maintenance::unfinished(&self.store()), [], "{case}");
    }
}

/// Each operation, with the nodes of the tasks before and after it.
fn cases() -> [(Maintenance, &'static str, &'static str); 3] {
    [
        (Maintenance::Drain(id("c")), "abcc", "aabb"),
        (Maintenance::Rebalance, "aaa", "abc"),
        (Maintenance::Rebalance, "aaaabc", "aabbcc"),
    ]
}

#[test]
fn operation_killed_at_any_step_can_be_finished_or_undone_without_losing_replicas() {
    for (operation, before, after) in cases() {
        for (ticks, finishes) in (1..10).flat_map(|ticks| [(ticks, true), (ticks, false)]) {
            let case = format!("{operation:?} of {before} after {ticks}, finishing: {finishes}");
            let mut swarm = Swarm::new(before, false);
            swarm.run(swarm.plan(&operation), ticks);
            let unfinished = Maintenance::unfinished(&swarm.store());
            assert!(ticks > 1 || unfinished == [operation.clone()], "{case}");
            let is_undone = !finishes && !unfinished.is_empty();
            if !unfinished.is_empty() {
                let undo = MaintenancePlan::undo(CLUSTER, operation.clone(), &swarm.store());
                let plan = if finishes { swarm.plan(&operation) } else { undo.unwrap() };
                assert_eq!(swarm.run(plan, 100), MaintenanceStatus::Done, "{case}");
            }
            swarm.assert_intact(before, &case);
            assert!(is_undone || swarm.hosts() == after, "{case}: {}", swarm.hosts());
            let is_drained = operation != Maintenance::Rebalance && !is_undone;
            let expected = if is_drained { Availability::Drain } else { Availability::Active };
            assert_eq!(swarm.c.nodes[2].availability, expected, "{case}");
        }
    }
}

#[test]
fn replacement_that_never_starts_is_undone_and_the_old_tasks_keep_running() {
    for (operation, before, _) in cases() {
        // The later kills interrupt the undo itself.
        for ticks in (18..30).chain([100]) {
            let case = format!("{operation:?} of {before} after {ticks}");
            let mut swarm = Swarm::new(before, true);
            let status = swarm.run(swarm.plan(&operation), ticks);
            if status == MaintenanceStatus::InProgress {
                let undo = MaintenancePlan::undo(CLUSTER, operation.clone(), &swarm.store());
                assert_eq!(swarm.run(undo.unwrap(), 100), MaintenanceStatus::Done, "{case}");
            } else {
                assert!(
                    matches!(status, MaintenanceStatus::Undone(Failure::TimedOut(_))),
                    "{case}"
                );
            }
            swarm.assert_intact(before, &case);
            let ids = |c: &Cluster| c.tasks.iter().map(|t| t.id.clone()).collect::<Vec<_>>();
            assert!(ids(&web_on(before)).iter().all(|id| ids(&swarm.c).contains(id)), "{case}");
            assert_eq!(swarm.c.nodes[2].availability, Availability::Active, "{case}");
        }
    }
}

#[test]
fn drain_is_undone_if_a_service_arrived_after_the_plan() {
    let mut swarm = Swarm::new("ab", false);
    let plan = swarm.plan(&Maintenance::Drain(id("c")));
    swarm.c.tasks[0].node = Some(id("c"));
    assert_eq!(swarm.run(plan, 100), MaintenanceStatus::Undone(Failure::Changed("web".into())));
    swarm.assert_intact("ab", "a late task");
}

#[test]
fn drain_plan_names_the_obstacle_of_each_service_that_cannot_start_first() {
    let obstacle = |edit: &dyn Fn(&mut Cluster)| {
        let mut c = web_on("abc").port(80);
        edit(&mut c);
        let plan = MaintenancePlan::drain(CLUSTER, &id("c"), &c.store()).unwrap();
        match plan.services[0].treatment.clone() {
            Treatment::Evicted(obstacle, _) => Some(obstacle),
            _ => None,
        }
    };
    assert_eq!(obstacle(&|_| {}), None);
    let local = obstacle(&|c| c.last().mounts[0].driver = "local".into());
    assert_eq!(local, Some(Obstacle::LocalVolume("data".into())));
    let port = obstacle(&|c| c.last().ports[0].mode = PublishMode::Host);
    assert_eq!(port, Some(Obstacle::HostPort(80)));
    assert_eq!(obstacle(&|c| c.last().max_per_node = 1), Some(Obstacle::MaxPerNode(1)));
    assert_eq!(obstacle(&|c| c.last().reserved.memory = 8 << 30), Some(Obstacle::NoCapacity));
    let pinned = obstacle(&|c| c.last().constraints = vec!["node.hostname==c".into()]);
    assert_eq!(pinned, Some(Obstacle::Pinned));
    assert_eq!(obstacle(&|c| c.last().mode = Mode::Global), Some(Obstacle::Global));
    let updating = obstacle(&|c| *c = c.clone().update(UpdateState::Paused, "paused"));
    assert_eq!(updating, Some(Obstacle::Updating));
}

fn rebalance(c: &Cluster) -> MaintenancePlan {
    MaintenancePlan::rebalance(CLUSTER, &[], &c.store()).unwrap()
}

fn tasks_after(c: &Cluster) -> (u64, Vec<u64>) {
    let plan = rebalance(c);
    (plan.moved_tasks(), plan.nodes.iter().map(|(_, _, after)| *after).collect())
}

#[test]
fn rebalance_moves_the_fewest_tasks_within_constraints_and_reservations() {
    assert!(rebalance(&web_on("aabc")).is_empty());
    assert_eq!(tasks_after(&web_on("aaabbb")), (2, vec![2, 2, 2]));
    let mut c = web_on("aaaaaa");
    c.last().constraints = vec!["node.hostname!=c".into()];
    assert_eq!(tasks_after(&c), (3, vec![3, 3, 0]));
    c.nodes[1].memory = 200 << 20;
    assert_eq!(tasks_after(&c), (1, vec![5, 1, 0]));
}

#[test]
fn rebalance_respects_spread_preferences() {
    let zoned = |hosts| {
        let mut c = web_on(hosts);
        c.nodes[0].labels.push(("zone".into(), "alone".into()));
        let spread = json!([{ "Spread": { "SpreadDescriptor": "node.labels.zone" } }]);
        let spec = json!({ "TaskTemplate": { "Placement": { "Preferences": spread } } });
        c.last().spec = spec.to_string().into();
        c
    };
    assert!(rebalance(&zoned("aaaabbcc")).is_empty());
    assert_eq!(tasks_after(&zoned("aaaaaaaa")), (4, vec![4, 2, 2]));
}

#[test]
fn rebalance_skips_local_volumes_and_slot_templates() {
    let mut c = web_on("aaa");
    let spec = json!({ "TaskTemplate": { "ContainerSpec": { "Env": ["ID={{.Task.Slot}}"] } } });
    c.last().spec = spec.to_string().into();
    assert_eq!(rebalance(&c).services[0].treatment, Treatment::Skipped(Obstacle::SlotTemplate));
    c.last().mounts[0].driver = "local".into();
    let plan = rebalance(&c);
    assert_eq!(
        plan.services[0].treatment,
        Treatment::Skipped(Obstacle::LocalVolume("data".into()))
    );
    assert!(plan.is_empty());
}

#[test]
fn graceful_drain_warns_about_writable_bind_mounts() {
    let mut c = web_on("abc");
    let mount = &mut c.last().mounts[0];
    (mount.kind, mount.source) = ("bind".into(), "/srv/data".into());
    let plan = MaintenancePlan::drain(CLUSTER, &id("c"), &c.store()).unwrap();
    assert_eq!(plan.services[0].treatment, Treatment::StartFirst(1));
    assert_eq!(plan.risks, [Risk::BindMountsStay { services: vec!["web".into()] }]);
}

#[test]
fn rebalance_skips_writable_bind_mounts() {
    let mut c = web_on("aaa");
    let mount = &mut c.last().mounts[0];
    (mount.kind, mount.source) = ("bind".into(), "/srv/data".into());
    let skipped = Treatment::Skipped(Obstacle::BindMount("/srv/data".into()));
    assert_eq!(rebalance(&c).services[0].treatment, skipped);
    c.last().mounts[0].read_only = true;
    assert!(!rebalance(&c).is_empty());
}

#[test]
fn restoring_a_spec_preserves_edits_made_in_the_meantime() {
    let own = Swarm::new("ab", false).spec();
    let settings =
        MoveSettings { extra_replicas: 1, excluded: vec![id("c")], ..MoveSettings::default() };
    let edit = |mut spec: Value| {
        spec["Mode"]["Replicated"]["Replicas"] = 9.into();
        spec["UpdateConfig"] = json!({ "Parallelism": 7 });
        spec
    };
    let edited = edit(with_move(&own, &settings).unwrap());
    assert_eq!(without_temporary_changes(&edited), edit(own.clone()));
    let mut garbled = own.clone();
    garbled["Labels"][MOVE_LABEL] = "{".into();
    assert_eq!(without_temporary_changes(&garbled), own);
}

#[test]
fn rollback_offers_the_real_previous_version_after_a_move() {
    let swarm = Swarm::new("ab", false);
    let mut older = swarm.spec();
    older["TaskTemplate"]["ContainerSpec"]["Image"] = "web:1".into();
    let version = |version: u64, spec: &Value| -> SpecVersion {
        let stored = json!({
            "hash": "", "version": version, "at": NOW, "exactly": true, "image": "", "spec": spec,
        });
        serde_json::from_value(stored).unwrap()
    };
    let settings = MoveSettings { excluded: vec![id("c")], ..MoveSettings::default() };
    let mut document = swarm.document(swarm.c.services[0].id.clone().into());
    document.previous = with_move(&swarm.spec(), &settings);
    let versions = vec![version(2, &swarm.spec()), version(1, &older)];
    let history = ServiceHistory { document, versions, incomplete_reason: None };
    let targets = history.rollback_targets(&swarm.store());
    let changes: Vec<Change> = targets.into_iter().map(|target| target.change).collect();
    assert_eq!(changes, [Change::Restore(Box::new(older))]);
}
