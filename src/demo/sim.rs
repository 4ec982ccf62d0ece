//! The simulated Swarm's state and clock.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap, HashMap, HashSet, VecDeque},
    sync::Arc,
    time::Duration,
};

use serde_json::{Value, json};
use tokio::sync::broadcast;

use super::{
    objects::pool::{Address, Pool},
    storage::NodeStorage,
    update::Update,
};

/// Nanoseconds since the Unix epoch.
pub(super) type Nanos = i64;
pub(super) const SECOND: Nanos = 1_000_000_000;
pub(super) const MS: Nanos = 1_000_000;

/// Number of past events that the daemon retains for `since` queries.
const MAX_EVENTS: usize = 256;

pub(super) struct SimNode {
    pub id: String,
    pub version: u64,
    pub created: Nanos,
    pub updated: Nanos,
    pub hostname: String,
    /// Whether skep must reach the node through the Swarm.
    pub rejects_ssh: bool,
    pub addr: String,
    pub manager: bool,
    pub leader: bool,
    pub engine: String,
    pub nano_cpus: i64,
    pub memory: i64,
    pub up: bool,
    /// The node's spec in API format, with `Labels`, `Role` and `Availability`.
    pub spec: Value,
    /// The images already pulled. The first task that uses an image takes longer to prepare.
    pub images: HashSet<String>,
}

pub(super) struct SimService {
    pub id: String,
    pub version: u64,
    pub created: Nanos,
    pub updated: Nanos,
    pub spec: Value,
    pub previous: Option<Value>,
    pub update_status: Option<Value>,
    pub update: Option<Update>,
    /// The serialized task template. It is copied into task lists and compared to
    /// find outdated tasks.
    pub template: Arc<str>,
    /// The service's virtual IPs as (network ID, address) pairs.
    pub vips: Vec<(String, String)>,
    /// Keys into `Sim::tasks`.
    pub tasks: Vec<u64>,
    /// Failed attempts per slot, for the restart policy.
    pub attempts: HashMap<u64, u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SimState {
    New,
    Pending,
    Assigned,
    Accepted,
    Preparing,
    Ready,
    Starting,
    Running,
    Complete,
    Shutdown,
    Failed,
    Rejected,
    Orphaned,
    Remove,
}

impl SimState {
    /// Returns the state's name in the Engine API.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Pending => "pending",
            Self::Assigned => "assigned",
            Self::Accepted => "accepted",
            Self::Preparing => "preparing",
            Self::Ready => "ready",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Complete => "complete",
            Self::Shutdown => "shutdown",
            Self::Failed => "failed",
            Self::Rejected => "rejected",
            Self::Orphaned => "orphaned",
            Self::Remove => "remove",
        }
    }
}

pub(super) struct SimTask {
    pub id: String,
    pub version: u64,
    pub service: String,
    pub slot: u64,
    pub node: Option<String>,
    pub state: SimState,
    pub desired: SimState,
    pub created: Nanos,
    pub updated: Nanos,
    pub since: Nanos,
    pub started: Nanos,
    pub message: &'static str,
    pub err: String,
    pub exit: i64,
    pub container: Option<String>,
    pub template: Arc<str>,
    /// The task's addresses. They are released when the task stops, but remain listed.
    pub addresses: Vec<Address>,
    pub image: String,
    /// The earliest time at which the task moves from `ready` to `starting`.
    pub start_at: Nanos,
}

/// How containers of an image behave.
#[derive(Clone, Debug)]
pub(super) enum ImageBehavior {
    /// The container runs indefinitely.
    RunForever,
    /// The image does not exist.
    NoImage,
    /// The container exits after the given time with the given exit code.
    Exit(Nanos, i64),
    /// The container exits with an error unless this environment variable is set.
    NeedsEnv(&'static str),
}

/// The changes that have been made to the Swarm itself.
#[derive(Default)]
pub(super) struct SimSwarm {
    /// The spec of the latest update.
    pub spec: Option<Value>,
    pub updates: u64,
    pub worker_rotations: u64,
    pub manager_rotations: u64,
    pub is_unlocked: bool,
}

impl SimSwarm {
    pub fn version(&self) -> u64 {
        10 + self.updates
    }
}

/// The files of a container by absolute path. A directory has no data.
pub(super) type Files = BTreeMap<std::path::PathBuf, Option<Vec<u8>>>;

/// The result of a command that ran in a container.
pub(super) struct ExecResult {
    /// The output as it is sent to the client.
    pub stream: Vec<u8>,
    pub exit_code: u8,
}

/// A scripted change and its time offset from the start of the story.
pub(super) type Scene = (Nanos, fn(&mut Sim));

pub(super) struct Sim {
    pub now: Nanos,
    pub cluster_id: String,
    pub swarm: SimSwarm,
    pub created: Nanos,
    pub rng: fastrand::Rng,
    pub index: u64,
    pub nodes: BTreeMap<String, SimNode>,
    pub node_ids: Vec<String>,
    pub services: BTreeMap<String, SimService>,
    pub tasks: HashMap<u64, SimTask>,
    pub task_ids: HashMap<String, u64>,
    pub next_task: u64,
    pub networks: Vec<Value>,
    pub secrets: Vec<Value>,
    pub configs: Vec<Value>,
    /// Secret contents by ID. The API never returns them.
    pub secret_data: HashMap<String, Value>,
    /// Address pools by network ID.
    pub pools: HashMap<String, Pool>,
    pub events: VecDeque<(Nanos, String)>,
    pub publish: broadcast::Sender<String>,
    pub timers: BinaryHeap<Reverse<(Nanos, u64)>>,
    pub dirty: HashSet<String>,
    /// Container behavior by image. Images that aren't listed run indefinitely.
    pub image_behaviors: HashMap<String, ImageBehavior>,
    /// The files of the containers that have been accessed, by container ID.
    pub files: HashMap<String, Files>,
    /// The changes to the images and volumes of each node, by node ID.
    pub storage: HashMap<String, NodeStorage>,
    /// The results of recent commands, by exec ID.
    pub execs: BTreeMap<u64, ExecResult>,
    pub outage: super::outage::Outage,
    /// The start of an incident that no rule recognizes. See [`super::outage::stalled_line`].
    pub stalled_at: Option<Nanos>,
    /// True if the rate of log lines rises and falls with the time of day. Otherwise, a log depends
    /// only on its container's age.
    pub has_varying_logs: bool,
    pub story: Vec<Scene>,
    pub story_started_at: Nanos,
    pub story_length: Nanos,
    pub story_next: usize,
    /// The current incident, if the user paces the demo. See [`super::tour`].
    pub tour_position: Option<usize>,
    /// Number of tasks to fail per second.
    pub churn: f64,
    /// Failures that are due but haven't happened yet, carried over to the next step.
    pub pending_failures: f64,
}

impl Sim {
    /// Creates an empty Swarm.
    pub fn new(now: Nanos, seed: u64) -> Self {
        let mut sim = Self {
            now,
            cluster_id: String::new(),
            swarm: SimSwarm::default(),
            created: now - 90 * 86_400 * SECOND,
            rng: fastrand::Rng::with_seed(seed),
            index: 10,
            nodes: BTreeMap::new(),
            node_ids: Vec::new(),
            services: BTreeMap::new(),
            tasks: HashMap::new(),
            task_ids: HashMap::new(),
            next_task: 1,
            networks: Vec::new(),
            secrets: Vec::new(),
            configs: Vec::new(),
            secret_data: HashMap::new(),
            pools: HashMap::new(),
            events: VecDeque::new(),
            publish: broadcast::channel(1024).0,
            timers: BinaryHeap::new(),
            dirty: HashSet::new(),
            image_behaviors: HashMap::new(),
            files: HashMap::new(),
            storage: HashMap::new(),
            execs: BTreeMap::new(),
            outage: 0..0,
            stalled_at: None,
            has_varying_logs: false,
            story: Vec::new(),
            story_started_at: now,
            story_length: 0,
            story_next: 0,
            tour_position: None,
            churn: 0.0,
            pending_failures: 0.0,
        };
        sim.cluster_id = sim.id();
        sim
    }

    /// Advances the simulation by `elapsed`, in steps small enough that no state is skipped.
    pub fn advance(&mut self, elapsed: Duration) {
        let mut remaining = i64::try_from(elapsed.as_nanos()).unwrap_or(0).min(60 * SECOND);
        while remaining > 0 {
            let step = remaining.min(50 * MS);
            remaining -= step;
            self.now += step;
            self.play_story();
            self.apply_churn(step);
            self.run_timers();
            self.run_updates();
            self.reconcile();
        }
    }

    fn play_story(&mut self) {
        let at = self.now - self.story_started_at;
        if let Some((when, change)) = self.story.get(self.story_next).copied() {
            if at >= when {
                self.story_next += 1;
                change(self);
            }
        } else if self.story_length > 0 && at >= self.story_length {
            self.story_started_at = self.now;
            self.story_next = 0;
        }
    }

    fn apply_churn(&mut self, step: Nanos) {
        if self.churn <= 0.0 || self.tasks.is_empty() {
            return;
        }
        self.pending_failures += self.churn * step as f64 / SECOND as f64;
        let mut tries = 0;
        while self.pending_failures >= 1.0 && tries < 10_000 {
            tries += 1;
            let number = self.rng.u64(1..self.next_task);
            if self
                .tasks
                .get(&number)
                .is_some_and(|t| t.state == SimState::Running && t.desired == SimState::Running)
            {
                self.pending_failures -= 1.0;
                self.fail(number, SimState::Failed, 1, "task: non-zero exit (1)");
            }
        }
    }

    /// Generates an ID in swarmkit's format of 25 base-36 digits.
    pub fn id(&mut self) -> String {
        const DIGITS: &[u8] = b"0123456789abcdefghijklmnopqrstuvwxyz";
        (0..25).map(|_| DIGITS[self.rng.usize(0..36)] as char).collect()
    }

    /// Generates a container ID of 64 hex digits.
    pub fn new_container_id(&mut self) -> String {
        (0..4).map(|_| format!("{:016x}", self.rng.u64(..))).collect()
    }

    /// Increments and returns the version index.
    pub fn next_version(&mut self) -> u64 {
        self.index += 1;
        self.index
    }

    /// Schedules the task's next step to run after a delay.
    pub fn schedule_step(&mut self, after: Nanos, task: u64) {
        // Add jitter to mimic real machines.
        let jitter = self.rng.i64(0..=after / 4 + 1);
        self.timers.push(Reverse((self.now + after + jitter, task)));
    }

    /// Broadcasts an event and retains it for `since` queries.
    pub fn event(&mut self, kind: &str, action: &str, id: &str, attributes: Value) {
        let scope = if kind == "container" { "local" } else { "swarm" };
        let line = json!({
            "Type": kind,
            "Action": action,
            "Actor": { "ID": id, "Attributes": attributes },
            "scope": scope,
            "time": self.now / SECOND,
            "timeNano": self.now,
        })
        .to_string();
        if self.events.len() == MAX_EVENTS {
            self.events.pop_front();
        }
        self.events.push_back((self.now, line.clone()));
        // Sending fails only if there are no subscribers, which is fine.
        let _ = self.publish.send(line);
    }

    /// Returns true if the task is on the leader, which is the node that serves the API.
    pub fn is_local(&self, task: &SimTask) -> bool {
        task.node.as_ref().and_then(|id| self.nodes.get(id)).is_some_and(|node| node.leader)
    }

    /// Returns the ID of the leader, or an empty string if no manager is left.
    pub fn leader(&self) -> &str {
        self.nodes.values().find(|node| node.leader).map_or("", |node| &node.id)
    }

    /// Returns the number of the task on `node` that has this container.
    pub fn task_with_container(&self, node: &str, container: &str) -> Option<u64> {
        let found = self.tasks.iter().find(|(_, task)| {
            task.container.as_deref() == Some(container) && task.node.as_deref() == Some(node)
        });
        found.map(|(number, _)| *number)
    }

    /// Returns the command of a task that runs once, such as a migration or that of `skep run`.
    pub fn one_off_command(&self, task: &SimTask) -> Option<Vec<&str>> {
        let spec = &self.services.get(&task.service)?.spec;
        if spec["TaskTemplate"]["RestartPolicy"]["Condition"] != "none" {
            spec["Labels"].get("skep.run")?;
        }
        let container = &spec["TaskTemplate"]["ContainerSpec"];
        let words = container["Args"].as_array().or(container["Command"].as_array())?;
        Some(words.iter().filter_map(Value::as_str).collect())
    }

    /// Finds a service by ID, name or unique ID prefix.
    pub fn find_service(&self, name: &str) -> Option<&SimService> {
        self.services.get(name).or_else(|| {
            let by_name = self.services.values().find(|s| s.spec["Name"] == name);
            by_name.or_else(|| {
                let mut by_prefix = self.services.values().filter(|s| s.id.starts_with(name));
                by_prefix.next().filter(|_| name.len() >= 3 && by_prefix.next().is_none())
            })
        })
    }

    /// Finds a node by ID or hostname.
    pub fn find_node(&self, name: &str) -> Option<&SimNode> {
        self.nodes.get(name).or_else(|| self.nodes.values().find(|n| n.hostname == name))
    }

    /// Finds a task by ID or ID prefix.
    pub fn find_task(&self, id: &str) -> Option<&SimTask> {
        self.task_ids.get(id).and_then(|n| self.tasks.get(n)).or_else(|| {
            if id.len() < 6 {
                return None;
            }
            self.tasks.values().find(|t| t.id.starts_with(id))
        })
    }

    /// Powers a node off or on.
    pub fn set_node_up(&mut self, hostname: &str, up: bool) {
        let index = self.next_version();
        let now = self.now;
        let Some(node) = self.nodes.values_mut().find(|n| n.hostname == hostname) else { return };
        if node.up == up {
            return;
        }
        node.up = up;
        node.version = index;
        node.updated = now;
        let id = node.id.clone();
        let name = node.hostname.clone();
        let (old, new) = if up { ("down", "ready") } else { ("ready", "down") };
        self.event(
            "node",
            "update",
            &id,
            json!({ "name": name, "state.old": old, "state.new": new }),
        );
        self.node_changed(&id);
    }
}
