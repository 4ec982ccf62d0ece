//! The volumes, helper containers and image archives that transfers use.

use serde_json::{Value, json};

use super::{
    http::response::{ApiError, ApiResult, api_error, ok},
    sim::{Files, Sim},
    storage,
};

/// The files that each volume starts with. A directory has no content.
const SAMPLE_FILES: [(&str, Option<&[u8]>); 5] = [
    ("NOTES.txt", Some(b"The last export is in exports/.\nIt was checked against production.\n")),
    ("app.conf", Some(b"listen = 0.0.0.0:5432\nuser = shop\npassword = correct-horse-battery\n")),
    ("exports", None),
    ("exports/orders.csv", Some(b"id,customer,total\n1001,ada,49.90\n1002,grace,12.00\n")),
    ("exports/orders.dump", Some(b"PGDMP\x01\x0e\0\x04\x08")),
];

fn parse(body: &[u8]) -> Result<Value, ApiError> {
    serde_json::from_slice(body).map_err(|error| api_error(400, error.to_string()))
}

/// Handles `POST /volumes/create`.
pub(super) fn create_volume(sim: &mut Sim, node: &str, body: &[u8]) -> ApiResult {
    let spec = parse(body)?;
    let name = spec["Name"].as_str().ok_or_else(|| api_error(400, "the volume has no name"))?;
    if !storage::volumes(sim, node).contains(name) {
        sim.storage_of_mut(node).created_volumes.insert(name.to_owned(), spec["Labels"].clone());
    }
    Ok(ok(&json!({ "Name": name })))
}

/// Handles `POST /containers/create`, for a container that only mounts a volume.
pub(super) fn create_helper(sim: &mut Sim, node: &str, name: &str, body: &[u8]) -> ApiResult {
    let spec = parse(body)?;
    let mount = &spec["HostConfig"]["Mounts"][0];
    let [kind, volume, target] = ["Type", "Source", "Target"].map(|field| mount[field].as_str());
    let (Some("volume"), Some(volume), Some(target)) = (kind, volume, target) else {
        return Err(api_error(501, "the simulated Swarm can't run this container"));
    };
    let storage = sim.storage_of_mut(node);
    let mut files = Files::from([("/".into(), None), (target.into(), None)]);
    if !storage.created_volumes.contains_key(volume) {
        let data = format!("The simulated data of {volume}.\n").repeat(1_000).into_bytes();
        files.insert(format!("{target}/data").into(), Some(data));
        for (path, content) in SAMPLE_FILES {
            files.insert(format!("{target}/{path}").into(), content.map(<[u8]>::to_vec));
        }
    }
    storage.volume_files.entry(volume.to_owned()).or_insert(files);
    storage.helpers.insert(name.to_owned(), (volume.to_owned(), spec["Labels"].clone()));
    Ok(ok(&json!({ "Id": name })))
}

/// Handles `GET /images/get`. A simulated image has no layers, so its archive is only its name.
pub(super) fn save_image(sim: &Sim, node: &str, name: &str) -> ApiResult {
    if storage::images(sim, node).contains_key(name) {
        Ok(ok(&json!({ "RepoTag": name })))
    } else {
        Err(api_error(404, format!("No such image: {name}")))
    }
}

/// Handles `POST /images/load`, for an archive from [`save_image`].
pub(super) fn load_image(sim: &mut Sim, node: &str, body: &[u8]) -> ApiResult {
    let archive = parse(body)?;
    let name = archive["RepoTag"].as_str().ok_or_else(|| api_error(400, "invalid archive"))?;
    sim.storage_of_mut(node).removed_images.remove(name);
    if let Some(node) = sim.nodes.get_mut(node) {
        node.images.insert(name.to_owned());
    }
    Ok(ok(&json!({ "stream": format!("Loaded image: {name}\n") })))
}
