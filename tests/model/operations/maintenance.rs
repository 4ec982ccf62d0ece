//! Tests graceful drains and rebalances against a small model of the Swarm's orchestrator.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use serde_json::{Value, json};
use skep::{
    action::{
        follow::{MaintenanceStatus, MaintenanceTracker, Unready},
        plan::{
            Change, ConfirmMode, Confirmation, Document, NoPreviousSpec, Outcome, Plan, Refusal,
            ServiceHistory, Step, Target,
            maintenance::{
                Failure, Maintenance, MaintenancePlan, Obstacle, ServiceOutline, ServiceState,
                StartFirst, Treatment,
            },
        },
    },
    cluster::{
        Availability, Mode, Mount, NodeId, NodeState, PublishMode, Reachability, Reference,
        RestartCondition, Store, Task, TaskState, Timestamp, UpdateState,
        grant::ClusterNo,
        scheduling::{NoRestart, is_eligible, unmet_constraint},
        spec::{
            HANDOVER_LABEL, HandoverSettings, SpecVersion, with_handover, without_temporary_changes,
        },
    },
    commands::{plan_text, write_grant},
    engine::decode_configs,
};

use crate::{
    cluster_fixture::{Cluster, NOW, cluster},
    expected_warning::{assert_warnings, expected},
};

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

fn host(task: &Task) -> char {
    task.node.as_ref().and_then(|id| id.as_str().chars().last()).unwrap_or('?')
}

fn labels(spec: &Value) -> Vec<(Arc<str>, Arc<str>)> {
    let labels = spec["Labels"].as_object().unwrap().iter();
    labels.map(|(key, value)| (key.as_str().into(), value.as_str().unwrap().into())).collect()
}

/// A Swarm with one service. Wherever the real orchestrator may choose, this one chooses badly.
///
/// The registry token has changed since the first tasks started, so any change of the placement
/// makes all of them outdated.
struct Swarm {
    c: Cluster,
    now: Timestamp,
    /// Whether new tasks stay in the state `starting`.
    is_stuck: bool,
    /// The number of further writes after which the surplus tasks are not removed.
    missed_scale_downs: usize,
    min_running: usize,
    first_tasks: Vec<Task>,
    /// The number of tasks of another service on node a.
    neighbors: u64,
}

impl Swarm {
    fn new(hosts: &str, is_stuck: bool) -> Self {
        let c = web_on(hosts);
        Self {
            first_tasks: c.tasks.clone(),
            neighbors: 0,
            c,
            now: NOW,
            is_stuck,
            missed_scale_downs: 0,
            min_running: hosts.len(),
        }
    }

    /// Returns a Swarm in which a rebalance moves the only task of `web` away from node a.
    fn crowded(is_stuck: bool) -> Self {
        let mut swarm = Self::new("a", is_stuck);
        swarm.c.last().mounts.clear();
        swarm.neighbors = 2;
        swarm
    }

    /// Returns the first tasks that still run.
    fn survivors(&self) -> String {
        let runs = |first: &&Task| self.c.tasks.iter().any(|task| task.id == first.id);
        self.first_tasks.iter().filter(runs).map(host).collect()
    }

    fn store(&self) -> Store {
        let mut c = self.c.clone().service("other", self.neighbors);
        c.last().constraints = vec!["node.hostname==a".into()];
        c.tasks.iter_mut().skip(self.c.tasks.len()).for_each(|task| task.node = Some(id("a")));
        c.store_at(self.now)
    }

    fn spec(&self) -> Value {
        serde_json::from_str(&self.c.services[0].spec).unwrap()
    }

    /// Returns the node of each task, such as `aab`.
    fn hosts(&self) -> String {
        let mut hosts: Vec<char> = self.c.tasks.iter().map(host).collect();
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
        let template = self.c.services[0].template;
        let is_blocked = self.is_blocked();
        let task = self.c.tasks.last_mut().unwrap();
        task.node = None;
        task.created = Some(self.now);
        Arc::make_mut(&mut task.spec).template = template;
        task.err = if is_blocked { "no suitable node" } else { "" }.into();
    }

    fn is_blocked(&self) -> bool {
        !self.spec()["TaskTemplate"]["Placement"]["Platforms"].is_null()
    }

    fn slots(&self) -> BTreeMap<u64, Vec<Task>> {
        let mut slots: BTreeMap<u64, Vec<Task>> = BTreeMap::new();
        self.c.tasks.iter().for_each(|t| slots.entry(t.slot).or_default().push(t.clone()));
        slots
    }

    fn write(&mut self, step: &Step) -> u64 {
        let spec = &step.after;
        let version = step.version + 1;
        if let Some(node) = self.c.nodes.iter_mut().find(|n| n.id.as_str() == step.target.id()) {
            node.availability = Availability::from_api(spec["Availability"].as_str().unwrap());
            node.labels = labels(spec);
            node.version = version;
            if node.availability == Availability::Drain {
                let is_evicted = |task: &mut Task| task.node.as_ref() == step.target.node();
                let evicted: Vec<Task> = self.c.tasks.extract_if(.., is_evicted).collect();
                evicted.iter().for_each(|task| self.add_task(task.slot));
            }
            return version;
        }
        self.write_spec(spec)
    }

    fn write_spec(&mut self, spec: &Value) -> u64 {
        let version = self.c.services[0].version + 1;
        let replicas = spec["Mode"]["Replicated"]["Replicas"].as_u64().unwrap();
        let constraints = spec["TaskTemplate"]["Placement"]["Constraints"].as_array();
        let service = self.c.last();
        service.constraints =
            constraints.into_iter().flatten().map(|c| c.as_str().unwrap().into()).collect();
        service.labels = labels(spec);
        service.version = version;
        service.spec = spec.to_string().into();
        service.mode = Mode::Replicated(replicas);
        service.template = 1 + spec["TaskTemplate"]["ForceUpdate"].as_u64().unwrap_or(0);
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
        if ranked.len() > replicas && self.missed_scale_downs > 0 {
            self.missed_scale_downs -= 1;
        } else {
            self.c.tasks = ranked.into_iter().take(replicas).flat_map(|(_, tasks)| tasks).collect();
        }
        while self.slots().len() < replicas {
            self.add_task((1..).find(|slot| !self.slots().contains_key(slot)).unwrap());
        }
    }

    /// Keeps one task that is up to date in each slot, or else starts a replacement.
    fn update(&mut self) {
        for (slot, tasks) in self.slots() {
            let service = &self.c.services[0];
            let is_clean = |task: &&Task| {
                let node = self.c.nodes.iter().find(|node| Some(&node.id) == task.node.as_ref());
                let has_old_token = self.first_tasks.iter().any(|first| first.id == task.id);
                task.spec.template == service.template
                    && (service.constraints.is_empty() || !has_old_token)
                    && node.is_some_and(|n| unmet_constraint(&service.constraints, n).is_none())
            };
            match tasks.iter().filter(is_clean).min_by_key(|task| task.state.ordinal()) {
                Some(kept) => self.c.tasks.retain(|task| task.slot != slot || task.id == kept.id),
                None if tasks.iter().any(|task| task.node.is_none()) => {}
                None => {
                    if self.spec()["UpdateConfig"]["Order"] != "start-first" {
                        self.c.tasks.retain(|task| task.slot != slot);
                    }
                    self.add_task(slot);
                }
            }
        }
    }

    /// Advances the clock, and each new task by one state.
    fn tick(&mut self) {
        self.now = self.now.saturating_add(Duration::from_secs(1));
        let running = self.c.tasks.iter().filter(|task| task.state == TaskState::Running).count();
        self.min_running = self.min_running.min(running);
        let is_blocked = self.is_blocked();
        for task in self.c.tasks.clone() {
            let mut next = task.clone();
            if task.state == TaskState::Pending && !is_blocked {
                let load = |id: &NodeId| {
                    self.c.tasks.iter().filter(|task| task.node.as_ref() == Some(id)).count()
                };
                let nodes = self.c.nodes.iter().filter(|n| is_eligible(&self.c.services[0], n));
                next.node = nodes.map(|node| node.id.clone()).min_by_key(load);
                next.state = TaskState::Starting;
                next.err = "".into();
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
        let mut tracker = self.start(plan);
        self.advance(&mut tracker, ticks)
    }

    fn start(&self, plan: MaintenancePlan) -> MaintenanceTracker {
        let grant = write_grant(CLUSTER, false, false).unwrap();
        let confirmation = match &plan.confirm {
            ConfirmMode::Yes => Confirmation::Yes,
            ConfirmMode::Type(name) => Confirmation::Typed(name.clone()),
        };
        let approved = plan.approve(&grant, &confirmation).unwrap();
        MaintenanceTracker::new(approved, TIMEOUT, self.now)
    }

    fn advance(&mut self, tracker: &mut MaintenanceTracker, ticks: usize) -> MaintenanceStatus {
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
        tracker.status.clone()
    }

    fn plan(&self, operation: &Maintenance) -> MaintenancePlan {
        match operation {
            Maintenance::Drain(node) => MaintenancePlan::drain(CLUSTER, node, &self.store()),
            Maintenance::Rebalance => MaintenancePlan::rebalance(CLUSTER, &[], &self.store()),
        }
        .unwrap()
    }

    fn undo(&mut self, operation: &Maintenance) -> MaintenanceStatus {
        let plan = MaintenancePlan::undo(CLUSTER, operation.clone(), &self.store()).unwrap();
        // An operation that has already removed its labels leaves nothing to approve.
        if plan.is_empty() { MaintenanceStatus::Done } else { self.run(plan, 100) }
    }

    fn assert_intact(&self, hosts: &str, case: &str) {
        assert_eq!(self.min_running, hosts.len(), "{case}: replicas were lost");
        assert_eq!(self.c.tasks.len(), hosts.len(), "{case}: {}", self.hosts());
        let mut spec = self.spec();
        spec["TaskTemplate"].as_object_mut().unwrap().shift_remove("ForceUpdate");
        assert_eq!(spec.to_string(), *web_on(hosts).services[0].spec, "{case}");
        assert_eq!(Maintenance::unfinished(&self.store()), [], "{case}");
    }
}

/// Each operation, with the nodes of the tasks before and after it.
fn cases() -> [(Maintenance, &'static str, &'static str); 6] {
    [
        (Maintenance::Drain(id("c")), "abcc", "aabb"),
        (Maintenance::Drain(id("c")), "ccc", "aab"),
        (Maintenance::Drain(id("b")), "abca", "aacc"),
        (Maintenance::Rebalance, "aaa", "abc"),
        (Maintenance::Rebalance, "aaaabc", "aabbcc"),
        (Maintenance::Rebalance, "a", "b"),
    ]
}

fn swarm_with(hosts: &str, is_stuck: bool) -> Swarm {
    if hosts == "a" { Swarm::crowded(is_stuck) } else { Swarm::new(hosts, is_stuck) }
}

#[test]
fn operation_killed_at_any_step_can_be_finished_or_undone_without_losing_replicas() {
    for (operation, before, after) in cases() {
        for (ticks, finishes) in (1..10).flat_map(|ticks| [(ticks, true), (ticks, false)]) {
            let case = format!("{operation:?} of {before} after {ticks}, finishing: {finishes}");
            let mut swarm = swarm_with(before, false);
            swarm.run(swarm.plan(&operation), ticks);
            let unfinished = Maintenance::unfinished(&swarm.store());
            assert!(ticks > 1 || unfinished == [operation.clone()], "{case}");
            let availability = |swarm: &Swarm| match &operation {
                Maintenance::Drain(node) => swarm.store().node(node).unwrap().availability.clone(),
                Maintenance::Rebalance => Availability::Active,
            };
            let was_drained = availability(&swarm) == Availability::Drain;
            let is_undone = !finishes && !unfinished.is_empty();
            if !unfinished.is_empty() {
                let status = if finishes {
                    swarm.run(swarm.plan(&operation), 100)
                } else {
                    swarm.undo(&operation)
                };
                assert_eq!(status, MaintenanceStatus::Done, "{case}");
            }
            swarm.assert_intact(before, &case);
            assert!(is_undone || swarm.hosts() == after, "{case}: {}", swarm.hosts());
            let is_drained = was_drained || operation != Maintenance::Rebalance && !is_undone;
            let expected = if is_drained { Availability::Drain } else { Availability::Active };
            assert_eq!(availability(&swarm), expected, "{case}");
        }
    }
}

#[test]
fn replacement_that_never_starts_is_undone_and_the_old_tasks_keep_running() {
    for (operation, before, _) in cases() {
        // The later kills interrupt the undo itself.
        for ticks in (18..30).chain([100]) {
            let case = format!("{operation:?} of {before} after {ticks}");
            let mut swarm = swarm_with(before, true);
            match swarm.run(swarm.plan(&operation), ticks) {
                MaintenanceStatus::InProgress => {
                    assert_eq!(swarm.undo(&operation), MaintenanceStatus::Done, "{case}")
                }
                MaintenanceStatus::Undone(Failure::TimedOut(_)) => {}
                other => panic!("{case}: {other:?}"),
            }
            swarm.assert_intact(before, &case);
            assert_eq!(swarm.survivors(), before, "{case}");
            assert!(swarm.c.nodes.iter().all(|n| n.availability == Availability::Active), "{case}");
        }
    }
}

#[test]
fn drain_replaces_only_the_tasks_that_its_plan_counts() {
    for (hosts, survivors, displaced) in [("cab", "ab", 0), ("acba", "aba", 0), ("caaaa", "aaa", 1)]
    {
        let mut swarm = Swarm::new(hosts, false);
        let plan = swarm.plan(&Maintenance::Drain(id("c")));
        let expected = Treatment::StartFirst(StartFirst { tasks: 1, displaced });
        assert_eq!(plan.services[0].treatment, expected, "{hosts}");
        assert_eq!(swarm.run(plan, 100), MaintenanceStatus::Done, "{hosts}");
        swarm.assert_intact(hosts, hosts);
        assert_eq!(swarm.survivors(), survivors, "{hosts}");
    }
}

#[test]
fn extra_replicas_stay_if_the_scale_down_could_keep_a_failing_task() {
    // Beyond 12 slots, Swarm's choice between equally ranked slots can't be predicted.
    let hosts = "aaaaaaaaaaaac";
    let operation = Maintenance::Drain(id("c"));
    let mut swarm = Swarm::new(hosts, true);
    let unfinished = MaintenanceStatus::Interrupted(Failure::UnsafeScaleDown("web".into()));
    assert_eq!(swarm.run(swarm.plan(&operation), 100), unfinished);
    assert_eq!(swarm.undo(&operation), unfinished);
    assert_eq!((swarm.survivors(), swarm.is_blocked()), (hosts.to_owned(), false));
    assert_eq!(swarm.c.nodes[2].availability, Availability::Active);

    swarm.is_stuck = false;
    assert_eq!(swarm.run(swarm.plan(&operation), 100), MaintenanceStatus::Done);
    swarm.assert_intact(hosts, "finished later");
}

#[test]
fn concurrent_deploy_stops_the_operation_and_the_result_has_the_real_counts() {
    for is_stuck in [false, true] {
        let mut swarm = Swarm::new("aaa", true);
        let own = swarm.spec();
        let mut tracker = swarm.start(swarm.plan(&Maintenance::Rebalance));
        swarm.advance(&mut tracker, 3);
        // The deploy's own scale-down keeps the two tasks that are still starting.
        swarm.write_spec(&own);
        assert_eq!(swarm.advance(&mut tracker, 5), MaintenanceStatus::InProgress);
        swarm.is_stuck = is_stuck;
        let (status, running) = if is_stuck {
            (MaintenanceStatus::Degraded(Failure::TasksMissing("web".into())), 1)
        } else {
            (MaintenanceStatus::Undone(Failure::Overwritten("web".into())), 3)
        };
        assert_eq!(swarm.advance(&mut tracker, 100), status);
        assert!(!tracker.is_degraded_as_predicted());
        let states = tracker.service_states(&swarm.store());
        assert_eq!((states[0].running, states[0].desired), (running, 3));
    }
}

#[test]
fn operation_is_no_success_while_extra_tasks_keep_running() {
    let mut swarm = Swarm::new("aaa", false);
    swarm.missed_scale_downs = usize::MAX;
    let status = swarm.run(swarm.plan(&Maintenance::Rebalance), 1_000);
    assert_eq!(status, MaintenanceStatus::Degraded(Failure::ExtraTasksRunning("web".into())));
}

#[test]
fn scale_down_that_swarm_has_missed_is_repeated() {
    for (operation, hosts, _) in cases() {
        let case = format!("{operation:?} on {hosts}");
        let mut swarm = swarm_with(hosts, false);
        swarm.missed_scale_downs = 1;
        assert_eq!(swarm.run(swarm.plan(&operation), 100), MaintenanceStatus::Done, "{case}");
        swarm.assert_intact(hosts, &case);
    }
}

#[test]
fn extra_task_that_has_not_started_yet_keeps_the_operation_open() {
    let mut swarm = Swarm::new("ab", true);
    swarm.add_task(3);
    let store = swarm.store();
    let state = ServiceState::of(store.find_service("web").unwrap(), &store);
    assert_eq!((state.running, state.is_changing), (2, true));
}

#[test]
fn drain_that_strands_a_pinned_task_ends_as_predicted() {
    let mut swarm = Swarm::new("c", true);
    swarm.c.last().constraints = vec!["node.hostname==c".into()];
    let mut tracker = swarm.start(swarm.plan(&Maintenance::Drain(id("c"))));
    let degraded = MaintenanceStatus::Degraded(Failure::TasksMissing("web".into()));
    assert_eq!(swarm.advance(&mut tracker, 1_000), degraded);
    assert!(tracker.is_degraded_as_predicted());
}

#[test]
fn drain_stops_and_leaves_the_update_alone_if_scaling_replaces_other_tasks() {
    let operation = Maintenance::Drain(id("c"));
    let mut swarm = Swarm::new("abc", true);
    let mut tracker = swarm.start(swarm.plan(&operation));
    swarm.advance(&mut tracker, 3);
    swarm.c = swarm.c.clone().update(UpdateState::Updating, "update in progress");
    (swarm.is_stuck, _) = (false, swarm.advance(&mut tracker, 5));
    assert_eq!(swarm.c.services[0].mode, Mode::Replicated(4));
    swarm.c.last().update = None;
    let undone = MaintenanceStatus::Undone(Failure::TasksReplaced("web".into()));
    assert_eq!(swarm.advance(&mut tracker, 100), undone);
    swarm.assert_intact("abc", "after the update");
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
    let restart_none =
        |task: &mut Task| Arc::make_mut(&mut task.spec).restart.condition = RestartCondition::None;
    let no_restart = obstacle(&|c| c.tasks.iter_mut().for_each(restart_none));
    assert_eq!(no_restart, Some(Obstacle::NoRestart(NoRestart::Disabled)));
    let never = obstacle(&|c| c.last().labels = vec![("skep.overlap".into(), "never".into())]);
    assert_eq!(never, Some(Obstacle::NeverOverlaps));
}

#[test]
fn single_replica_on_shared_storage_moves_stop_first_unless_it_allows_overlap() {
    let treatment = |c: &Cluster| {
        MaintenancePlan::drain(CLUSTER, &id("c"), &c.store()).unwrap().services.remove(0).treatment
    };
    let start_first = Treatment::StartFirst(StartFirst { tasks: 1, displaced: 0 });
    let mut c = web_on("c");
    let second_writer = Obstacle::SecondWriter("/data".into());
    assert!(matches!(treatment(&c), Treatment::Evicted(obstacle, _) if obstacle == second_writer));
    c.last().labels = vec![("skep.overlap".into(), "allow".into())];
    assert_eq!(treatment(&c), start_first);
    c.last().labels.clear();
    c.last().mounts[0].read_only = true;
    assert_eq!(treatment(&c), start_first);
}

/// Returns `count` services without mounts that have one task each, on the nodes a and b in turn.
fn single_replicas(count: usize) -> Cluster {
    let mut c = cluster().manager("a").node("b").node("c");
    for number in 0..count {
        c = c.service(&format!("s{number}"), 1);
        c.last().mounts.clear();
        c.tasks[number].node = Some(id(["a", "b"][number % 2]));
    }
    c
}

fn skipped(c: &Cluster) -> Vec<Obstacle> {
    let obstacle = |service: ServiceOutline| match service.treatment {
        Treatment::Skipped(obstacle) => Some(obstacle),
        _ => None,
    };
    rebalance(c).services.into_iter().filter_map(obstacle).collect()
}

#[test]
fn rebalance_evens_out_the_nodes_with_single_replicas_that_may_overlap() {
    assert_eq!(tasks_after(&single_replicas(6)), (2, vec![2, 2, 2]));
    assert!(rebalance(&single_replicas(2)).services.is_empty());
    let mut c = single_replicas(3);
    c.services[0].labels = vec![("skep.overlap".into(), "never".into())];
    c.services[2].mounts = web_on("a").last().mounts.clone();
    assert!(rebalance(&c).is_empty());
    assert_eq!(skipped(&c), [Obstacle::NeverOverlaps, Obstacle::SecondWriter("/data".into())]);
}

#[test]
fn rebalance_names_the_reason_why_tasks_stay_uneven() {
    let mut c = web_on("aab");
    c.last().constraints = vec!["node.hostname!=c".into()];
    assert_eq!(skipped(&c), [Obstacle::Constraints]);
    c.last().constraints.clear();
    c.nodes[2].memory = 1 << 20;
    assert_eq!(skipped(&c), [Obstacle::NoCapacity]);
    assert_eq!(skipped(&web_on("aabc")), []);
}

#[test]
fn rebalance_skips_an_anonymous_volume_unless_the_service_is_disposable() {
    let mut c = web_on("aaa");
    let mount = Mount { source: "".into(), driver: "local".into(), ..c.last().mounts[0].clone() };
    c.tasks.iter_mut().for_each(|task| Arc::make_mut(&mut task.spec).mounts = vec![mount.clone()]);
    c.last().mounts = vec![mount];
    assert_eq!(skipped(&c), [Obstacle::AnonymousVolume("/data".into())]);
    c.last().labels = vec![("skep.disposable".into(), "true".into())];
    assert_eq!(tasks_after(&c), (2, vec![1, 1, 1]));
}

#[test]
fn plans_state_the_downtime_and_the_overlap_of_each_service() {
    let mut c = single_replicas(4).secret("db_password");
    c.tasks.iter_mut().for_each(|task| task.node = Some(id("a")));
    c.services[1].health_check = false;
    c.services[2].mounts = web_on("a").last().mounts.clone();
    Arc::make_mut(&mut c.tasks[3].spec).restart.condition = RestartCondition::None;
    let store = c.store();
    let plans = [MaintenancePlan::drain(CLUSTER, &id("a"), &store).unwrap(), rebalance(&c)];
    insta::assert_snapshot!(plans.map(|plan| plan_text(&plan.outline(&store))).join("\n"));
}

#[test]
fn returning_manager_is_unready_until_it_is_also_reachable() {
    let unready = |c: &Cluster| Unready::of(&c.nodes[2], &c.store());
    let mut c = cluster().manager("a").manager("b").manager("c");
    assert_eq!(unready(&c), None);
    c.nodes[2].manager.as_mut().unwrap().reachability = Reachability::Unreachable;
    assert_eq!(unready(&c), Some(Unready::Unreachable));
    assert_eq!(unready(&c.down("c", "heartbeat failure")), Some(Unready::State(NodeState::Down)));
}

#[test]
fn rebalance_skips_configs_and_secrets_that_may_depend_on_the_slot() {
    let mut c = web_on("aaa").config("members").secret("db_password");
    c.last().configs = vec![Reference { id: "id-of-members".into(), name: "members".into() }];
    assert_eq!(skipped(&c), []);
    c.secrets[0].is_templated = true;
    assert_eq!(skipped(&c), [Obstacle::TemplatedSecret("db_password".into())]);
    let configs = |templating: Value| {
        let spec =
            json!({ "Name": "members", "Data": "e3suVGFzay5TbG90fX0=", "Templating": templating });
        decode_configs(json!([{ "ID": "id-of-members", "Spec": spec }]).to_string().as_bytes())
            .unwrap()
            .items
    };
    assert!(!configs(Value::Null)[0].uses_slot);
    c.configs = configs(json!({ "Name": "golang" }));
    assert_eq!(skipped(&c), [Obstacle::SlotConfig("members".into())]);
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
    assert!(rebalance(&zoned("aaaabbcc")).services.is_empty());
    assert_eq!(tasks_after(&zoned("bbcc")).0, 1);
    assert_eq!(skipped(&zoned("bbcc")), [Obstacle::Preference]);
    assert_eq!(skipped(&zoned("abbc")), [Obstacle::Preference]);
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
    mount.kind = "bind".into();
    mount.source = "/srv/data".into();
    let plan = MaintenancePlan::drain(CLUSTER, &id("c"), &c.store()).unwrap();
    assert_eq!(
        plan.services[0].treatment,
        Treatment::StartFirst(StartFirst { tasks: 1, displaced: 0 })
    );
    assert_warnings(&plan.warnings, [expected!(DataLeft)]);
    assert_eq!(plan.warnings[0].data_loss().unwrap().places, ["/srv/data"]);
}

#[test]
fn rebalance_skips_writable_bind_mounts() {
    let mut c = web_on("aaa");
    let mount = &mut c.last().mounts[0];
    mount.kind = "bind".into();
    mount.source = "/srv/data".into();
    let skipped = Treatment::Skipped(Obstacle::BindMount("/srv/data".into()));
    assert_eq!(rebalance(&c).services[0].treatment, skipped);
    c.last().mounts[0].read_only = true;
    assert!(!rebalance(&c).is_empty());
}

#[test]
fn restoring_a_spec_preserves_edits_made_in_the_meantime() {
    let own = Swarm::new("ab", false).spec();
    let settings = HandoverSettings {
        extra_replicas: 1,
        excluded: vec![id("c")],
        ..HandoverSettings::default()
    };
    let edit = |mut spec: Value| {
        spec["Mode"]["Replicated"]["Replicas"] = 9.into();
        spec["UpdateConfig"] = json!({ "Parallelism": 7 });
        spec
    };
    let edited = edit(with_handover(&own, &settings).unwrap());
    assert_eq!(without_temporary_changes(&edited), edit(own.clone()));
    let mut garbled = own.clone();
    garbled["Labels"][HANDOVER_LABEL] = "{".into();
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
    let settings = HandoverSettings { excluded: vec![id("c")], ..HandoverSettings::default() };
    let mut document = swarm.document(swarm.c.services[0].id.clone().into());
    document.previous = with_handover(&swarm.spec(), &settings);
    let versions = vec![version(2, &swarm.spec()), version(1, &older)];
    // Without that history, the temporary spec is not offered either.
    let plan =
        Plan::new(CLUSTER, std::slice::from_ref(&document), &Change::Rollback, &swarm.store());
    let reason = &plan.skipped[0].reason;
    assert!(
        matches!(reason, Refusal::NoPreviousSpec(NoPreviousSpec::Temporary { .. })),
        "{reason}"
    );
    let history = ServiceHistory { document, versions, incomplete_reason: None };
    let targets = history.rollback_targets(&swarm.store());
    let changes: Vec<Change> = targets.into_iter().map(|target| target.change).collect();
    assert_eq!(changes, [Change::Restore(Box::new(older))]);
}
