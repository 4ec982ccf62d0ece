//! Reads the engine's tasks without using any of skep's code, and waits until they stop changing.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use serde_json::Value;

use crate::{lab::Lab, support::wait};

/// Limits every wait. Only a failing test reaches it.
pub const TIMEOUT: Duration = Duration::from_secs(120);

const STACK_LABEL: &str = "com.docker.stack.namespace";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Task {
    /// The slot number or, for a global service, the node ID.
    pub slot: String,
    service_id: String,
    state: String,
    desired_state: String,
    error: String,
}

/// The state of a stack with one service.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stack {
    /// The tasks by ID.
    pub tasks: BTreeMap<String, Task>,
    pub is_updating: bool,
}

/// Stacks by name.
pub type Stacks = BTreeMap<String, Stack>;

impl Task {
    /// Returns true if the task is running and will keep running. A job's task is about to exit.
    pub fn is_running(&self) -> bool {
        self.desired_state == "running" && self.state == "running"
    }

    /// Returns true if the scheduler has tried to place the task and found no node.
    pub fn is_unplaced(&self) -> bool {
        self.is_desired() && self.state == "pending" && !self.error.is_empty()
    }

    /// The desired state of a job's task is `complete`.
    fn is_desired(&self) -> bool {
        matches!(self.desired_state.as_str(), "running" | "complete")
    }

    fn is_stopped(&self) -> bool {
        let is_shut_down = matches!(self.desired_state.as_str(), "shutdown" | "remove");
        self.state == "complete" || is_shut_down && self.holds_nothing()
    }

    /// Returns true if the task holds no ports or reservations.
    fn holds_nothing(&self) -> bool {
        matches!(self.state.as_str(), "pending" | "complete" | "shutdown" | "rejected" | "failed")
    }
}

impl Stack {
    /// Returns true if no task is starting or stopping, and any update is waiting for a node.
    pub fn is_idle(&self) -> bool {
        self.tasks.values().all(|t| t.is_running() || t.is_unplaced() || t.is_stopped())
            && (!self.is_updating || self.tasks.values().any(Task::is_unplaced))
    }
}

/// Returns a list from the manager.
pub fn get(lab: &Lab, path: &str) -> Vec<Value> {
    match lab.request(1, "GET", path, &Value::Null) {
        (200, Value::Array(items)) => items,
        (status, body) => panic!("GET {path}: {status} {body}"),
    }
}

/// Returns all tasks, each with its ID and the labels of its container.
fn tasks(lab: &Lab) -> impl Iterator<Item = (String, Task, Value)> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    get(lab, "/tasks").into_iter().map(move |json| {
        let task = Task {
            slot: json["Slot"].as_u64().map_or_else(|| text(&json["NodeID"]), |n| n.to_string()),
            service_id: text(&json["ServiceID"]),
            state: text(&json["Status"]["State"]),
            desired_state: text(&json["DesiredState"]),
            error: text(&json["Status"]["Err"]),
        };
        (text(&json["ID"]), task, json["Spec"]["ContainerSpec"]["Labels"].clone())
    })
}

/// Returns all stacks, including tasks of removed services that still occupy a node.
pub fn stacks(lab: &Lab) -> Stacks {
    let mut stacks = Stacks::new();
    let services = get(lab, "/services");
    for service in &services {
        if let Some(name) = service["Spec"]["Labels"][STACK_LABEL].as_str() {
            let is_updating = service["UpdateStatus"]["State"] == "updating";
            stacks.entry(name.to_owned()).or_default().is_updating = is_updating;
        }
    }
    for (id, task, labels) in tasks(lab) {
        let has_service = services.iter().any(|service| service["ID"] == *task.service_id);
        let is_relevant = has_service || !task.holds_nothing();
        if let Some(name) = labels[STACK_LABEL].as_str().filter(|_| is_relevant) {
            stacks.entry(name.to_owned()).or_default().tasks.insert(id, task);
        }
    }
    stacks
}

/// Waits until the engine has nothing left to do. After [`TIMEOUT`], some stacks may not be idle.
pub fn settled(lab: &Lab) -> Stacks {
    let started_at = Instant::now();
    loop {
        let current = stacks(lab);
        if started_at.elapsed() > TIMEOUT {
            return current;
        }
        if current.values().all(Stack::is_idle) {
            flush_scheduler(lab);
            if stacks(lab) == current {
                return current;
            }
        }
        std::thread::sleep(Duration::from_millis(200));
    }
}

/// Waits until the orchestrator and the scheduler have processed all earlier events.
///
/// A stack also looks idle right after a write, and right after a task has freed the node that a
/// pending task needs. Events are processed in order, so those moments have passed once the
/// scheduler has given up on a task that was created later.
fn flush_scheduler(lab: &Lab) {
    let marker = fastrand::u64(..).to_string();
    let label = format!("--container-label=marker={marker}");
    let create = ["service", "create", "--detach", "--no-resolve-image", &label];
    let id = lab.docker(1, &[&create[..], &["--constraint=node.id==none", "lab/app:1.0"]].concat());
    wait(TIMEOUT, "the scheduler has seen the marker task", || {
        tasks(lab).any(|(_, task, labels)| labels["marker"] == *marker && task.is_unplaced())
    });
    lab.docker(1, &["service", "rm", &id]);
}
