//! The Swarm's join tokens and its lock.

use axum::{body::Bytes, http::StatusCode};
use serde_json::{Value, json};

use super::{
    containers::image_id,
    http::{
        query::Query,
        response::{ApiResult, api_error, build_response},
    },
    sim::Sim,
};

/// The key that unlocks a simulated Swarm with the `locked` fault.
const UNLOCK_KEY: &str = "SWMKEY-1-demo";

/// Returns both join tokens in the format of `GET /swarm`.
pub(super) fn join_tokens(sim: &Sim) -> Value {
    let digits = |seed: &str, count: usize| image_id(seed)[7..7 + count].to_owned();
    let token = |role: &str, rotations: u64| {
        let secret = digits(&format!("{} {role} {rotations}", sim.cluster_id), 25);
        format!("SWMTKN-1-{}-{secret}", digits(&sim.cluster_id, 50))
    };
    json!({
        "Worker": token("worker", sim.swarm.worker_rotations),
        "Manager": token("manager", sim.swarm.manager_rotations),
    })
}

/// Handles `POST /swarm/update`, whose body replaces the whole spec.
pub(super) fn update(sim: &mut Sim, query: &Query, body: &Bytes) -> ApiResult {
    let spec = serde_json::from_slice(body).map_err(|e| api_error(400, e.to_string()))?;
    sim.swarm.spec = Some(spec);
    sim.swarm.updates += 1;
    sim.swarm.worker_rotations += u64::from(query.is_set("rotateWorkerToken"));
    sim.swarm.manager_rotations += u64::from(query.is_set("rotateManagerToken"));
    Ok(build_response(StatusCode::OK, ""))
}

/// Handles `POST /swarm/unlock`.
pub(super) fn unlock(sim: &mut Sim, is_locked: bool, body: &Bytes) -> ApiResult {
    let request: Value = serde_json::from_slice(body).map_err(|e| api_error(400, e.to_string()))?;
    if !is_locked {
        return Err(api_error(409, "swarm is not locked"));
    }
    if request["UnlockKey"] != UNLOCK_KEY {
        return Err(api_error(401, "swarm could not be unlocked: invalid key provided"));
    }
    sim.swarm.is_unlocked = true;
    Ok(build_response(StatusCode::OK, ""))
}
