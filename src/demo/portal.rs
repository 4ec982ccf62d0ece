//! A stack and two nodes whose names are as long as those in real clusters.

use serde_json::json;

use super::{
    sim::Sim,
    story::{DAY, DEFAULT_PARAMS, ServiceParams, spec},
};

const STACK: &str = "customer-portal";
const NETWORK: &str = "customer-portal_backend";
const NODES: [&str; 2] = ["prod-worker-eu-central-1a-07", "prod-worker-eu-central-1b-08"];
/// The name, the image and the number of replicas of each service.
const SERVICES: [(&str, &str, u64); 2] = [
    (
        "notification-dispatcher",
        "registry.example.com/platform/notification-dispatcher:2026.12.3-7f3a9c1",
        2,
    ),
    ("invoice-renderer", "registry.example.com/billing/invoice-renderer:v4.18.0", 2),
];

/// Adds the stack and its nodes to the shop's Swarm.
pub(super) fn add(sim: &mut Sim) {
    for (index, name) in NODES.into_iter().enumerate() {
        let address = format!("10.0.8.{}", index + 7);
        sim.add_node(name, &address, false, false, json!({ "team": "portal" }));
    }
    // The global agent has run on these nodes for as long as on the others.
    if let Some(agent) = sim.find_service("mon_agent").map(|service| service.id.clone()) {
        sim.run_missing_tasks(&agent, 20 * DAY);
    }
    let network = json!({ "Name": NETWORK, "Labels": { "com.docker.stack.namespace": STACK } });
    sim.add_network(&network, sim.now - 90 * DAY);
    for (name, image, replicas) in SERVICES {
        let params = ServiceParams {
            stack: STACK,
            name,
            image,
            mode: json!({ "Replicated": { "Replicas": replicas } }),
            constraints: &["node.labels.team==portal"],
            memory: 512 << 20,
            networks: &[NETWORK],
            ..DEFAULT_PARAMS
        };
        sim.add_service(spec(sim, &params), 9 * DAY);
    }
}
