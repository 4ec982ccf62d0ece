//! The volumes and helper containers that backups and restores use on the manager's node.

use std::collections::{BTreeMap, BTreeSet};

use axum::http::StatusCode;
use serde_json::{Value, json};

use super::{
    http::response::{ApiError, ApiResult, api_error, build_response, ok},
    sim::{Files, Sim},
    storage,
};

/// The state that transfers have added to the node.
#[derive(Clone, Debug, Default)]
pub(super) struct Transfers {
    /// The volumes that a client has created.
    pub created: BTreeSet<String>,
    /// The files of each volume that has been accessed, below the helpers' mount point.
    pub files: BTreeMap<String, Files>,
    /// The volume and the labels of each helper, by name.
    pub helpers: BTreeMap<String, (String, Value)>,
}

impl Transfers {
    /// Returns the files that the helper `name` sees, if there is such a helper.
    pub fn files_of(&mut self, name: &str) -> Option<&mut Files> {
        self.files.get_mut(&self.helpers.get(name)?.0)
    }
}

fn parse(body: &[u8]) -> Result<Value, ApiError> {
    serde_json::from_slice(body).map_err(|error| api_error(400, error.to_string()))
}

/// Handles `POST /volumes/create`.
pub(super) fn create_volume(sim: &mut Sim, body: &[u8]) -> ApiResult {
    let spec = parse(body)?;
    let name = spec["Name"].as_str().ok_or_else(|| api_error(400, "the volume has no name"))?;
    if !storage::volumes(sim).contains(name) {
        sim.transfers.created.insert(name.to_owned());
    }
    Ok(ok(&json!({ "Name": name })))
}

/// Handles `POST /containers/create`, for a container that only mounts a volume.
pub(super) fn create_helper(sim: &mut Sim, name: &str, body: &[u8]) -> ApiResult {
    let spec = parse(body)?;
    let mount = &spec["HostConfig"]["Mounts"][0];
    let (Some(volume), Some(target)) = (mount["Source"].as_str(), mount["Target"].as_str()) else {
        return Err(api_error(501, "the simulated Swarm can't run this container"));
    };
    let transfers = &mut sim.transfers;
    let mut files = Files::from([("/".into(), None), (target.into(), None)]);
    if !transfers.created.contains(volume) {
        let data = format!("The simulated data of {volume}.\n").repeat(1_000).into_bytes();
        files.insert(format!("{target}/data").into(), Some(data));
    }
    transfers.files.entry(volume.to_owned()).or_insert(files);
    transfers.helpers.insert(name.to_owned(), (volume.to_owned(), spec["Labels"].clone()));
    Ok(ok(&json!({ "Id": name })))
}

/// Handles `DELETE /containers/{id}`, for a helper.
pub(super) fn remove_helper(sim: &mut Sim, name: &str) -> ApiResult {
    match sim.transfers.helpers.remove(name) {
        Some(_) => Ok(build_response(StatusCode::NO_CONTENT, "")),
        None => Err(api_error(404, format!("No such container: {name}"))),
    }
}
