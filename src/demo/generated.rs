//! Generates Swarms of any size.

use serde_json::json;

use super::{
    Size,
    objects::ObjectKind,
    sim::Sim,
    story::{DAY, DEFAULT_PARAMS, ServiceParams, spec},
};

/// Generates a Swarm of the given size. Tasks are spread unevenly across services, as
/// in real clusters.
pub(super) fn generate_swarm(sim: &mut Sim, size: Size) {
    let managers = match size.nodes {
        0..=2 => 1,
        3..=4 => 3,
        _ => 5,
    };
    for i in 0..size.nodes.max(1) {
        let a = i / 250;
        let b = i % 250 + 1;
        let zone = ["a", "b", "c"][i % 3];
        let name = format!("node-{:04}", i + 1);
        sim.add_node(
            &name,
            &format!("10.8.{a}.{b}"),
            i < managers,
            i == 0,
            json!({ "zone": zone }),
        );
    }
    let services = size.services.max(1);
    let stacks = size.stacks.clamp(1, services);
    let networks = add_stack_resources(sim, stacks, size.networks);
    let mut remaining = size.tasks;
    for i in 0..services {
        let even_share = remaining / (services - i);
        let count = if i + 1 == services {
            remaining
        } else {
            sim.rng.usize(even_share / 2..=even_share + even_share / 2).min(remaining)
        };
        remaining -= count;
        // Assign consecutive services to the same stack.
        let index = i * stacks / services;
        let stack = format!("stack{index}");
        let name = format!("svc{i:04}");
        let stack_networks: Vec<&String> = networks.iter().skip(index).step_by(stacks).collect();
        let attached_networks: Vec<&str> = stack_networks
            .get(i % stack_networks.len().max(1))
            .map(|name| name.as_str())
            .into_iter()
            .collect();
        let secret = format!("{stack}_key");
        let config = format!("{stack}_conf");
        let data = format!("{stack}_data{}", i % 3);
        let secret = [secret.as_str()];
        let config = [config.as_str()];
        let volume = [(data.as_str(), "/data")];
        let image = format!("registry.local/team{}/{name}:1.{}", i % 20, i % 7);
        let params = ServiceParams {
            stack: &stack,
            name: &name,
            image: &image,
            mode: json!({ "Replicated": { "Replicas": count } }),
            port: (i % 5 == 0).then(|| (20_000 + (i % 10_000) as u32, 8080)),
            env: &["LOG_LEVEL=info"],
            networks: &attached_networks,
            secrets: if i % 4 == 0 { &secret } else { &[] },
            configs: if i % 3 == 0 { &config } else { &[] },
            volumes: if i % 7 == 0 { &volume } else { &[] },
            ..DEFAULT_PARAMS
        };
        let age = sim.rng.i64(1..30) * DAY;
        let spec = spec(sim, &params);
        sim.add_service(spec, age);
    }
    sim.churn = size.churn;
}

/// Creates the networks, plus one secret and one config per stack. Returns the network names.
fn add_stack_resources(sim: &mut Sim, stacks: usize, networks: usize) -> Vec<String> {
    let created = sim.now - 60 * DAY;
    let ipam_config = |index: usize| json!([{ "Subnet": format!("10.{}.0.0/16", index % 256) }]);
    sim.add_network(
        &json!({ "Name": "ingress", "Ingress": true, "IPAM": { "Config": ipam_config(0) } }),
        created,
    );
    let mut names = Vec::new();
    for index in 0..networks.max(1) {
        let stack = format!("stack{}", index % stacks);
        let name = format!("{stack}_net{}", index / stacks);
        let labels = json!({ "com.docker.stack.namespace": stack });
        let config = json!({ "Config": ipam_config(index + 1) });
        sim.add_network(&json!({ "Name": name, "Labels": labels, "IPAM": config }), created);
        names.push(name);
    }
    sim.add_local_networks(created);
    for index in 0..stacks {
        let labels = json!({ "com.docker.stack.namespace": format!("stack{index}") });
        let secret = json!({ "Name": format!("stack{index}_key"), "Labels": labels });
        sim.add_object(ObjectKind::Secret, &secret, created);
        let config =
            json!({ "Name": format!("stack{index}_conf"), "Labels": labels, "Data": "aG9uZXkK" });
        sim.add_object(ObjectKind::Config, &config, created);
    }
    names
}
