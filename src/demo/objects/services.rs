//! Request handlers for `POST /services/create` and `DELETE /services/{id}`.

use axum::http::StatusCode;
use serde_json::{Value, json};

use super::ObjectKind;
use crate::{
    http::response::{ApiError, ApiResult, api_error, build_response},
    orchestrator::template_text,
    sim::{Nanos, Sim, SimService},
};

/// Creates a service. Its tasks start as the simulation advances.
pub(crate) fn create(sim: &mut Sim, body: &[u8]) -> ApiResult {
    let mut spec: Value =
        serde_json::from_slice(body).map_err(|e| api_error(400, format!("invalid JSON: {e}")))?;
    let name = spec["Name"].as_str().unwrap_or_default().to_owned();
    if name.is_empty() {
        return Err(api_error(
            400,
            "rpc error: code = InvalidArgument desc = meta: name must be provided",
        ));
    }
    if sim.services.values().any(|service| service.name() == name) {
        return Err(api_error(
            409,
            format!(
                "rpc error: code = AlreadyExists desc = name conflicts with an existing object: \
                 service {name} already exists"
            ),
        ));
    }
    resolve(sim, &mut spec)?;
    let id = sim.insert_service(spec, sim.now, sim.now);
    sim.dirty.insert(id.clone());
    sim.event("service", "create", &id, json!({ "name": name }));
    Ok(build_response(StatusCode::CREATED, json!({ "ID": id, "Warnings": null }).to_string()))
}

impl Sim {
    /// Adds a service that has no tasks yet.
    pub fn insert_service(&mut self, spec: Value, created: Nanos, updated: Nanos) -> String {
        let id = self.id();
        let version = self.next_version();
        let vips = self.vips(&spec, &[]);
        let service = SimService {
            id: id.clone(),
            version,
            created,
            updated,
            template: template_text(&spec),
            spec,
            previous: None,
            update_status: None,
            update: None,
            vips,
            tasks: Vec::new(),
            attempts: std::collections::HashMap::new(),
        };
        self.services.insert(id.clone(), service);
        id
    }
}

/// Removes a service and its tasks.
pub(crate) fn remove(sim: &mut Sim, name_or_id: &str) -> ApiResult {
    let service = sim.find_service(name_or_id);
    let service =
        service.ok_or_else(|| api_error(404, format!("service {name_or_id} not found")))?;
    let id = service.id.clone();
    let name = service.name().to_owned();
    sim.remove_service(&id);
    sim.event("service", "remove", &id, json!({ "name": name }));
    Ok(build_response(StatusCode::OK, ""))
}

/// Normalizes a spec like the engine does, by defaulting the replica count and resolving network
/// names to IDs. Also rejects port conflicts.
pub(crate) fn resolve(sim: &Sim, spec: &mut Value) -> Result<(), ApiError> {
    let modes = ["Global", "ReplicatedJob", "GlobalJob"];
    if modes.iter().all(|mode| spec["Mode"].get(mode).is_none()) {
        if spec["Mode"]["Replicated"].is_null() {
            spec["Mode"] = json!({ "Replicated": {} });
        }
        if spec["Mode"]["Replicated"]["Replicas"].is_null() {
            spec["Mode"]["Replicated"]["Replicas"] = 1.into();
        }
    }
    let networks = spec.pointer_mut("/TaskTemplate/Networks").and_then(Value::as_array_mut);
    for attachment in networks.into_iter().flatten() {
        let target = attachment["Target"].as_str().unwrap_or_default();
        let is_id = sim.networks.iter().any(|n| n["Id"] == target && n["Scope"] == "swarm");
        if is_id {
            continue;
        }
        let id = sim.object_id_by_name(ObjectKind::Network, target);
        if id.is_empty() {
            return Err(api_error(404, format!("network {target} not found")));
        }
        attachment["Target"] = id.into();
    }
    check_port_conflicts(sim, spec)
}

/// Rejects a port that another service already publishes, unless both services use host mode.
fn check_port_conflicts(sim: &Sim, spec: &Value) -> Result<(), ApiError> {
    let ports = |spec: &Value| -> Vec<(u64, String, bool)> {
        let ports = spec["EndpointSpec"]["Ports"].as_array().into_iter().flatten();
        let ports = ports.map(|port| {
            let protocol = port["Protocol"].as_str().filter(|word| !word.is_empty());
            let number = port["PublishedPort"].as_u64().unwrap_or_default();
            (number, protocol.unwrap_or("tcp").to_owned(), port["PublishMode"] == "host")
        });
        ports.filter(|(number, ..)| *number > 0).collect()
    };
    for (number, protocol, is_host) in ports(spec) {
        for other in sim.services.values().filter(|other| other.spec["Name"] != spec["Name"]) {
            let conflict =
                ports(&other.spec).into_iter().find(|(conflict, other_protocol, other_is_host)| {
                    *conflict == number
                        && *other_protocol == protocol
                        && !(is_host && *other_is_host)
                });
            if let Some((.., other_is_host)) = conflict {
                let port_kind = if other_is_host { "a host-published" } else { "an ingress" };
                return Err(api_error(
                    400,
                    format!(
                        "rpc error: code = InvalidArgument desc = port '{number}' is already in \
                         use by service '{}' ({}) as {port_kind} port",
                        other.name(),
                        other.id
                    ),
                ));
            }
        }
    }
    Ok(())
}
