//! Builds the service that a spec describes, before the engine has seen that spec.

use serde_json::Value;
use skep_cluster::{
    EndpointMode, Mode, Mount, Platform, Port, PublishMode, Resources, Service, spec::items,
};

use crate::{plan::object::document::replicas, spec::image::image_of};

/// Returns the service that `spec` creates, with the fields that decide where its tasks run.
pub(super) fn new_service(spec: &Value, id: &str) -> Service {
    let mut new =
        Service::unreadable(id.into(), spec["Name"].as_str().unwrap_or_default().into(), None);
    let mode = &spec["Mode"];
    new.mode = if mode.get("Global").is_some() {
        Mode::Global
    } else if mode.get("GlobalJob").is_some() {
        Mode::GlobalJob
    } else if mode.get("ReplicatedJob").is_some() {
        Mode::ReplicatedJob { concurrent: 1, total: 1 }
    } else {
        Mode::Replicated(1)
    };
    if spec["EndpointSpec"]["Mode"] == "dnsrr" {
        new.endpoint_mode = EndpointMode::RoundRobin;
    }
    with_spec(&new, spec)
}

/// Returns `service` with the replica count and placement settings of the spec `after`.
pub(super) fn with_placement_of(service: &Service, after: &Value) -> Service {
    let template = &after["TaskTemplate"];
    let placement = &template["Placement"];
    let list = |list: &Value| list.as_array().cloned().unwrap_or_default();
    let text = |value: &Value| value.as_str().unwrap_or_default().into();
    let mut updated = service.clone();
    if let (Mode::Replicated(n) | Mode::ReplicatedJob { total: n, .. }, Some(to)) =
        (&mut updated.mode, replicas(after))
    {
        *n = to;
    }
    updated.constraints = list(&placement["Constraints"]).iter().map(text).collect();
    let platform = |p: &Value| Platform { os: text(&p["OS"]), arch: text(&p["Architecture"]) };
    updated.platforms = list(&placement["Platforms"]).iter().map(platform).collect();
    updated.max_per_node = placement["MaxReplicas"].as_u64().unwrap_or(0);
    updated.reserved = reserved(&template["Resources"]["Reservations"]);
    let ports = items(&after["EndpointSpec"]["Ports"]).iter().map(Port::from_spec);
    if !keeps_allocated_ports(service, after) {
        updated.ports = ports.filter(|port| port.mode == PublishMode::Host).collect();
    }
    updated
}

/// Returns true if the spec only drops the numbers of host ports. Swarm doesn't allocate the ports
/// again for that, so new tasks still get the old numbers.
fn keeps_allocated_ports(service: &Service, after: &Value) -> bool {
    let ports = items(&after["EndpointSpec"]["Ports"]);
    ports.len() == service.ports.len()
        && ports.iter().zip(&service.ports).all(|(new, old)| {
            old.mode == PublishMode::Host
                && new["PublishMode"] == "host"
                && new["TargetPort"] == old.target
                && new["PublishedPort"].as_u64().unwrap_or(0) == 0
        })
}

/// Like [`with_placement_of`], but also takes the image, the mounts and the labels from `after`.
pub(in crate::plan) fn with_spec(service: &Service, after: &Value) -> Service {
    let labels = after["Labels"].as_object().into_iter().flatten();
    let label =
        |(key, value): (&String, &Value)| Some((key.as_str().into(), value.as_str()?.into()));
    Service {
        image: image_of(after).unwrap_or_default().into(),
        mounts: Mount::all_in(after),
        labels: labels.filter_map(label).collect(),
        ..with_placement_of(service, after)
    }
}

/// Reads the resources that a spec reserves for each task.
fn reserved(spec: &Value) -> Resources {
    let number = |key: &str| spec[key].as_u64().unwrap_or(0);
    let mut reserved = Resources {
        nano_cpus: number("NanoCPUs"),
        memory: number("MemoryBytes"),
        generic: Vec::new(),
    };
    // A service can reserve only a count of a generic resource, not a named
    // unit (swarmkit `api/genericresource`).
    for resource in spec["GenericResources"].as_array().into_iter().flatten() {
        let resource = &resource["DiscreteResourceSpec"];
        if let (Some(kind), Some(n)) = (resource["Kind"].as_str(), resource["Value"].as_u64()) {
            reserved.add_generic(&kind.into(), n);
        }
    }
    reserved
}
