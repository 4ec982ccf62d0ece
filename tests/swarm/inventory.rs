//! Returns a shared Swarm to its initial state after a scenario, and checks the result.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use serde_json::Value;

use crate::lab::Lab;

/// How long Docker may take to remove everything that a scenario has created.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(30);

/// The lab's files that all of its nodes read.
const SHARED_FILES: [&str; 2] = ["authorized_keys", "sshd_config"];

/// The kinds of object that a scenario may create, in the order in which they can be removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Service,
    Container,
    /// A task that still holds an address, a port or a reservation. Swarm removes it by itself.
    Task,
    Secret,
    Config,
    Network,
    Volume,
    Image,
}

/// An object, as the engine of `node` lists it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Object {
    kind: Kind,
    node: u32,
    name: String,
}

/// Everything on a Swarm that one scenario could pass on to the next.
pub struct Inventory {
    objects: BTreeSet<Object>,
    /// Descriptions of the nodes and of [`SHARED_FILES`], which no scenario may change.
    settings: BTreeSet<String>,
}

/// The reason why a Swarm can't be used for another scenario.
pub enum RestoreError {
    /// The scenario has changed something that it didn't create. It needs a Swarm of its own.
    Changed(String),
    /// Docker has not removed these objects. For example, it never removes the tasks of some jobs.
    Stuck(String),
}

impl Inventory {
    pub fn take(lab: &Lab) -> Self {
        Self { objects: objects(lab), settings: settings(lab) }
    }

    /// Removes the objects that were created since this inventory was taken, and checks that
    /// nothing else has changed.
    pub fn restore(&self, lab: &Lab) -> Result<(), RestoreError> {
        let mut current = objects(lab);
        let started_at = Instant::now();
        while !current.is_subset(&self.objects) {
            let added = Vec::from_iter(current.difference(&self.objects));
            if started_at.elapsed() > REMOVAL_TIMEOUT {
                return Err(RestoreError::Stuck(format!("{added:?}")));
            }
            // An object that is still in use stays until the next round.
            added.into_iter().for_each(|object| object.remove(lab));
            std::thread::sleep(Duration::from_millis(200));
            current = objects(lab);
        }
        let removed = Vec::from_iter(self.objects.difference(&current));
        if !removed.is_empty() {
            return Err(RestoreError::Changed(format!("{removed:?} no longer exist")));
        }
        let settings = settings(lab);
        let changed = Vec::from_iter(settings.symmetric_difference(&self.settings));
        if !changed.is_empty() {
            return Err(RestoreError::Changed(format!("{changed:#?}")));
        }
        Ok(())
    }
}

impl Object {
    fn remove(&self, lab: &Lab) {
        let name = &self.name;
        let path = match self.kind {
            Kind::Task => return,
            Kind::Service => format!("/services/{name}"),
            // Killing a task's container saves waiting for its stop grace period.
            Kind::Container => format!("/containers/{name}?force=true&v=true"),
            Kind::Secret => format!("/secrets/{name}"),
            Kind::Config => format!("/configs/{name}"),
            Kind::Network => format!("/networks/{name}"),
            Kind::Volume => format!("/volumes/{name}"),
            Kind::Image => format!("/images/{name}?force=true&noprune=true"),
        };
        lab.request(self.node, "DELETE", &path, &Value::Null);
    }
}

fn list(lab: &Lab, node: u32, path: &str) -> Vec<Value> {
    let (_, mut body) = lab.request(node, "GET", path, &Value::Null);
    let items = if path == "/volumes" { body["Volumes"].take() } else { body };
    serde_json::from_value(items).unwrap_or_default()
}

fn objects(lab: &Lab) -> BTreeSet<Object> {
    let mut found = BTreeSet::new();
    let mut add = |kind, node, name: &Value| {
        found.insert(Object { kind, node, name: name.as_str().unwrap_or_default().to_owned() });
    };
    let swarm_lists =
        [(Kind::Service, "/services"), (Kind::Secret, "/secrets"), (Kind::Config, "/configs")];
    for (kind, path) in swarm_lists {
        list(lab, 1, path).iter().for_each(|item| add(kind, 1, &item["Spec"]["Name"]));
    }
    for task in list(lab, 1, "/tasks").iter().filter(|task| is_active(task)) {
        add(Kind::Task, 1, &task["ID"]);
    }
    for node in lab.nodes() {
        for container in list(lab, node, "/containers/json?all=true") {
            add(Kind::Container, node, &container["Id"]);
        }
        // A node keeps listing a removed network until its own tasks have left that network.
        let is_added = |network: &&Value| network["Scope"] == "swarm" && network["Ingress"] != true;
        for network in list(lab, node, "/networks").iter().filter(is_added) {
            add(Kind::Network, node, &network["Name"]);
        }
        for volume in list(lab, node, "/volumes") {
            add(Kind::Volume, node, &volume["Name"]);
        }
        for image in list(lab, node, "/images/json") {
            let tags = image["RepoTags"].as_array().into_iter().flatten();
            match Vec::from_iter(tags.filter(|tag| *tag != "<none>:<none>"))[..] {
                [] => add(Kind::Image, node, &image["Id"]),
                ref tags => tags.iter().for_each(|tag| add(Kind::Image, node, tag)),
            }
        }
    }
    found
}

fn is_active(task: &Value) -> bool {
    let ended = ["complete", "shutdown", "failed", "rejected", "orphaned", "remove"];
    task["NodeID"].is_string() && !ended.iter().any(|state| task["Status"]["State"] == *state)
}

fn settings(lab: &Lab) -> BTreeSet<String> {
    let describe_node = |node: &Value| {
        let name = &node["Description"]["Hostname"];
        let state = &node["Status"]["State"];
        format!("{name} is {state}: {} {}", node["Spec"], node["ManagerStatus"]["Reachability"])
    };
    let describe_file = |name| format!("{name}: {:?}", std::fs::read_to_string(lab.path(name)));
    list(lab, 1, "/nodes")
        .iter()
        .map(describe_node)
        .chain(SHARED_FILES.map(describe_file))
        .collect()
}
