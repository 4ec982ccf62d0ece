//! Places tasks like swarmkit's scheduler. It picks the eligible node with the fewest tasks of the
//! same service, and breaks ties by overall load.

use std::collections::HashMap;

use serde_json::Value;

use super::sim::{SECOND, Sim, SimNode, SimService, SimState};

/// In a Swarm with more nodes than this, only a random sample is compared. The best node in the
/// sample is good enough, and it keeps the simulation cheap with thousands of nodes.
const SAMPLE_SIZE: usize = 64;

impl Sim {
    /// Assigns a task to a node, or leaves it pending with an error if no node is eligible.
    pub fn place(&mut self, number: u64) {
        let task = &self.tasks[&number];
        if let Some(node) = task.node.clone() {
            return self.assign(number, node);
        }
        let service = &self.services[&task.service];
        let mut load: HashMap<&str, u64> = HashMap::new();
        for other in service.tasks.iter().map(|n| &self.tasks[n]).filter(|t| t.should_run()) {
            if let Some(node) = &other.node {
                *load.entry(node).or_default() += 1;
            }
        }
        let max_per_node =
            service.spec["TaskTemplate"]["Placement"]["MaxReplicas"].as_u64().unwrap_or(0);
        let tasks_on = |n: &SimNode| load.get(n.id.as_str()).copied().unwrap_or(0);
        let is_candidate = |n: &&SimNode| {
            self.is_eligible(service, n) && (max_per_node == 0 || tasks_on(n) < max_per_node)
        };
        let best = |nodes: &mut dyn Iterator<Item = &SimNode>| {
            nodes
                .min_by(|a, b| {
                    let key = |n: &SimNode| (tasks_on(n), n.images.len());
                    key(a).cmp(&key(b)).then_with(|| a.hostname.cmp(&b.hostname))
                })
                .map(|n| n.id.clone())
        };
        let sample = if self.nodes.len() > SAMPLE_SIZE {
            let mut rng = fastrand::Rng::with_seed(self.index);
            let picked = (0..SAMPLE_SIZE).filter_map(|_| {
                self.node_ids.get(rng.usize(..self.node_ids.len())).map(|id| &self.nodes[id])
            });
            best(&mut picked.filter(is_candidate))
        } else {
            None
        };
        match sample.or_else(|| best(&mut self.nodes.values().filter(is_candidate))) {
            Some(node) => self.assign(number, node),
            None => self.leave_pending(number, max_per_node > 0),
        }
    }

    fn leave_pending(&mut self, number: u64, limited: bool) {
        let nodes = self.nodes.len();
        let err = if limited {
            "no suitable node (max replicas per node limit exceed)".to_owned()
        } else {
            format!("no suitable node (scheduling constraints not satisfied on {nodes} nodes)")
        };
        if self.tasks[&number].state != SimState::Pending {
            self.set_state(number, SimState::Pending, "pending task scheduling");
            if let Some(task) = self.tasks.get_mut(&number) {
                task.err = err;
            }
            self.mark_service_dirty(number);
        }
        self.schedule_step(SECOND, number);
    }

    /// Returns true if the node is available and satisfies the service's constraints.
    pub fn is_eligible(&self, service: &SimService, node: &SimNode) -> bool {
        node.up && node.spec["Availability"] == "active" && self.meets_constraints(service, node)
    }

    pub fn meets_constraints(&self, service: &SimService, node: &SimNode) -> bool {
        let constraints = &service.spec["TaskTemplate"]["Placement"]["Constraints"];
        constraints.as_array().into_iter().flatten().filter_map(Value::as_str).all(|c| {
            let (key, value, equal) = match c.split_once("!=") {
                Some((k, v)) => (k.trim(), v.trim(), false),
                None => match c.split_once("==") {
                    Some((k, v)) => (k.trim(), v.trim(), true),
                    None => return true,
                },
            };
            let actual = match key {
                "node.hostname" => node.hostname.as_str(),
                "node.id" => node.id.as_str(),
                "node.role" => node.spec["Role"].as_str().unwrap_or(""),
                _ => key
                    .strip_prefix("node.labels.")
                    .and_then(|l| node.spec["Labels"][l].as_str())
                    .unwrap_or(""),
            };
            (actual == value) == equal
        })
    }
}
