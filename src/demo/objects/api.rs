//! Request handlers for networks, secrets and configs.

use axum::http::StatusCode;
use serde_json::{Value, json};

use super::{ObjectKind, id_of, is_predefined, labels_of, name_of, overlay, text};
use crate::{
    filters::Filters,
    http::response::{ApiError, ApiResult, api_error, build_response, ok},
    render,
    sim::Sim,
};

/// Renders the objects of one kind that match `filters`.
pub(crate) fn list(sim: &Sim, kind: ObjectKind, filters: &Filters) -> String {
    let is_local = |o: &Value| o["Scope"] == "local";
    let matches_network_filters = |o: &Value| {
        filters.matches("driver", |v| o["Driver"] == v)
            && filters.matches("scope", |v| o["Scope"] == v)
            && filters.matches("type", |v| (v == "builtin") == is_local(o))
    };
    let found = kind.all(sim).iter().filter(|object| {
        !is_predefined(object)
            && filters.matches("id", |v| id_of(object).starts_with(v))
            // The engine matches any substring of the name.
            && filters.matches("name", |v| name_of(object).contains(v))
            && filters.matches_labels("label", labels_of(object))
            && (kind != ObjectKind::Network || matches_network_filters(object))
    });
    Value::Array(found.cloned().collect()).to_string()
}

/// Finds an object by ID, name or ID prefix.
fn find<'s>(sim: &'s Sim, kind: ObjectKind, name_or_id: &str) -> Result<&'s Value, ApiError> {
    let all = kind.all(sim);
    let find_by = |predicate: &dyn Fn(&Value) -> bool| all.iter().find(|object| predicate(object));
    let has_name = |o: &Value| !is_predefined(o) && name_of(o) == name_or_id;
    let has_id_prefix =
        |o: &Value| !is_predefined(o) && name_or_id.len() >= 3 && id_of(o).starts_with(name_or_id);
    find_by(&|o| id_of(o) == name_or_id)
        .or_else(|| find_by(&has_name))
        .or_else(|| find_by(&has_id_prefix))
        .ok_or_else(|| api_error(404, format!("{} {name_or_id} not found", kind.as_str())))
}

/// Handles `GET /networks/{id}`.
pub(crate) fn inspect_network(sim: &Sim, name_or_id: &str, verbose: bool) -> ApiResult {
    let network = find(sim, ObjectKind::Network, name_or_id)?;
    Ok(ok(&overlay::inspect(sim, network, verbose)))
}

/// Handles `GET /secrets/{id}` and its equivalent for configs.
pub(crate) fn inspect(sim: &Sim, kind: ObjectKind, name_or_id: &str) -> ApiResult {
    find(sim, kind, name_or_id).map(ok)
}

/// Handles `POST /secrets/create` and its equivalents for configs and networks.
pub(crate) fn create(sim: &mut Sim, kind: ObjectKind, body: &[u8]) -> ApiResult {
    let spec: Value =
        serde_json::from_slice(body).map_err(|e| api_error(400, format!("invalid JSON: {e}")))?;
    let name = text(&spec["Name"]).to_owned();
    if name.is_empty() {
        return Err(api_error(400, format!("invalid {} name", kind.as_str())));
    }
    if kind.all(sim).iter().any(|o| !is_predefined(o) && name_of(o) == name) {
        return Err(api_error(
            409,
            format!(
                "rpc error: code = AlreadyExists desc = {} {name} already exists",
                kind.as_str()
            ),
        ));
    }
    let now = sim.now;
    let id = match kind {
        ObjectKind::Network => sim.add_network(&spec, now),
        _ => sim.add_object(kind, &spec, now),
    };
    sim.event(kind.as_str(), "create", &id, json!({ "name": name }));
    Ok(build_response(
        StatusCode::CREATED,
        json!({ "ID": id, "Id": id, "Warning": "" }).to_string(),
    ))
}

/// Returns the version index of a secret or config.
pub(crate) fn version(sim: &Sim, kind: ObjectKind, name_or_id: &str) -> Result<u64, ApiError> {
    Ok(find(sim, kind, name_or_id)?["Version"]["Index"].as_u64().unwrap_or_default())
}

/// Handles `POST /secrets/{id}/update` and its equivalent for configs. Only labels can change.
pub(crate) fn update(sim: &mut Sim, kind: ObjectKind, name_or_id: &str, body: &[u8]) -> ApiResult {
    let spec: Value =
        serde_json::from_slice(body).map_err(|e| api_error(400, format!("invalid JSON: {e}")))?;
    if kind == ObjectKind::Network {
        return Err(api_error(404, "page not found"));
    }
    let object = find(sim, kind, name_or_id)?;
    let id = id_of(object).to_owned();
    let name = name_of(object).to_owned();
    let data = match kind {
        ObjectKind::Secret => sim.secret_data.get(&id),
        _ => Some(&object["Spec"]["Data"]),
    };
    let is_same = spec["Data"].is_null() || data.is_none_or(|data| *data == spec["Data"]);
    if spec["Name"] != name.as_str() || !is_same {
        return Err(api_error(
            400,
            "rpc error: code = InvalidArgument desc = only updates to Labels are allowed",
        ));
    }
    let index = sim.next_version();
    let at = render::time(sim.now);
    let found = kind.all_mut(sim).iter_mut().find(|o| id_of(o) == id);
    if let Some(object) = found {
        object["Spec"]["Labels"] = spec["Labels"].clone();
        object["Version"]["Index"] = index.into();
        object["UpdatedAt"] = at.into();
    }
    sim.event(kind.as_str(), "update", &id, json!({ "name": name }));
    Ok(build_response(StatusCode::OK, ""))
}

/// Deletes an object, unless a service uses it.
pub(crate) fn remove(sim: &mut Sim, kind: ObjectKind, name_or_id: &str) -> ApiResult {
    let object = find(sim, kind, name_or_id)?;
    let id = id_of(object).to_owned();
    let name = name_of(object).to_owned();
    let uses = |spec: &Value| {
        let template = &spec["TaskTemplate"];
        let (list, key) = match kind {
            ObjectKind::Network => (&template["Networks"], "Target"),
            ObjectKind::Secret => (&template["ContainerSpec"]["Secrets"], "SecretID"),
            ObjectKind::Config => (&template["ContainerSpec"]["Configs"], "ConfigID"),
        };
        list.as_array().into_iter().flatten().any(|reference| reference[key] == id)
    };
    let users: Vec<&str> =
        sim.services.values().filter(|s| uses(&s.spec)).map(|s| s.name()).collect();
    if !users.is_empty() {
        let message = match kind {
            ObjectKind::Network => format!("network {id} is in use by service {}", users[0]),
            _ => format!(
                "{} '{name}' is in use by the following service: {}",
                kind.as_str(),
                users.join(", ")
            ),
        };
        return Err(api_error(400, format!("rpc error: code = InvalidArgument desc = {message}")));
    }
    kind.all_mut(sim).retain(|o| id_of(o) != id);
    sim.pools.remove(&id);
    sim.event(kind.as_str(), "remove", &id, json!({ "name": name }));
    Ok(build_response(StatusCode::NO_CONTENT, ""))
}
