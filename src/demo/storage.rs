//! The images and volumes on the manager's node, which uses the classic image store.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash, Hasher},
};

use axum::http::StatusCode;
use serde_json::{Value, json};

use super::{
    containers::{self, image_id},
    http::response::{ApiResult, api_error, build_response, ok},
    sim::{SECOND, Sim},
    story::DAY,
};

/// Images that no container uses, as (name, age in days).
const LEFTOVER_IMAGES: [(&str, i64); 8] = [
    ("shop/api:1.5", 140),
    ("shop/api:1.6", 95),
    ("shop/web:2.0", 120),
    ("postgres:15", 400),
    (IMAGE_IN_TWO_REPOSITORIES, 300),
    (PARENT_IMAGE, 210),
    (LOCAL_IMAGE, 60),
    ("tools/migrate:12", 2),
];
/// An image that was built on the node, and therefore has no digest.
const LOCAL_IMAGE: &str = "debug/toolbox:dev";
/// An image that also has the name [`MIRRORED_NAME`], so that removing it by ID requires force.
const IMAGE_IN_TWO_REPOSITORIES: &str = "edge/proxy:1.24";
const MIRRORED_NAME: &str = "mirror:5000/edge/proxy:1.24";
/// The image that [`LOCAL_IMAGE`] was built from, which therefore can't be removed.
const PARENT_IMAGE: &str = "edge/proxy:1.25";
/// The age in days of the images that tasks and containers use.
const DEFAULT_AGE_DAYS: i64 = 30;
/// A volume that no service mounts.
const LEFTOVER_VOLUME: &str = "shop_db_data_old";

/// Returns a stable size between 20 and 420 MiB.
fn size_of_object(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    (20 + hasher.finish() % 400) << 20
}

/// Returns the age in days of each image, by name.
fn images(sim: &Sim) -> BTreeMap<String, i64> {
    let mut images = BTreeMap::new();
    for (name, age) in LEFTOVER_IMAGES {
        images.insert(name.to_owned(), age);
    }
    for node in sim.nodes.values().filter(|node| node.leader) {
        images.extend(node.images.iter().map(|name| (name.clone(), DEFAULT_AGE_DAYS)));
    }
    images.retain(|name, _| !sim.removed_images.contains(name));
    // Starting a container pulls its image again.
    for name in containers::used_images(sim) {
        images.entry(name).or_insert(DEFAULT_AGE_DAYS);
    }
    images
}

fn image_json(sim: &Sim, name: &str, age_days: i64) -> Value {
    let (mut tags, mut digests) = (Vec::new(), Vec::new());
    if name.contains('@') {
        digests.push(name.to_owned());
    } else {
        tags.push(name);
        let repository = name.rsplit_once(':').map_or(name, |(repository, _)| repository);
        if name != LOCAL_IMAGE {
            digests.push(format!("{repository}@{}", image_id(&format!("manifest of {name}"))));
        }
    }
    if name == IMAGE_IN_TWO_REPOSITORIES {
        tags.push(MIRRORED_NAME);
    }
    json!({
        "Id": image_id(name),
        "ParentId": "",
        "RepoTags": tags,
        "RepoDigests": digests,
        "Created": (sim.story_started_at - age_days * DAY) / SECOND,
        "Size": size_of_object(name),
        "SharedSize": 8 << 20,
        "Labels": null,
        "Containers": -1,
    })
}

/// Handles `GET /images/json`.
pub(super) fn list_images(sim: &Sim) -> ApiResult {
    let mut found: Vec<(String, i64)> = images(sim).into_iter().collect();
    found.sort_by_key(|(_, age)| *age);
    Ok(ok(&Value::Array(found.iter().map(|(name, age)| image_json(sim, name, *age)).collect())))
}

/// Handles `DELETE /images/{id}`, without force.
pub(super) fn remove_image(sim: &mut Sim, encoded_id: &str) -> ApiResult {
    let id = percent_encoding::percent_decode_str(encoded_id).decode_utf8_lossy().into_owned();
    let Some(name) = images(sim).into_keys().find(|name| image_id(name) == id) else {
        return Err(api_error(404, format!("No such image: {id}")));
    };
    let conflict = |reason: &str| {
        let short_id = id.get(7..19).unwrap_or_default();
        api_error(409, format!("conflict: unable to delete {short_id} (must be forced) - {reason}"))
    };
    if containers::used_images(sim).contains(&name) {
        return Err(conflict("image is being used by a container"));
    }
    if name == IMAGE_IN_TWO_REPOSITORIES {
        return Err(conflict("image is referenced in multiple repositories"));
    }
    if name == PARENT_IMAGE && !sim.removed_images.contains(LOCAL_IMAGE) {
        return Err(conflict("image has dependent child images"));
    }
    let response = json!([{ "Untagged": name }, { "Deleted": id }]);
    sim.removed_images.insert(name);
    Ok(ok(&response))
}

fn volumes(sim: &Sim) -> BTreeSet<String> {
    let mut volumes = containers::used_volumes(sim);
    if !sim.removed_volumes.contains(LEFTOVER_VOLUME) {
        volumes.insert(LEFTOVER_VOLUME.to_owned());
    }
    volumes
}

fn volume_json(name: &str) -> Value {
    json!({
        "Name": name,
        "Driver": "local",
        "Mountpoint": format!("/var/lib/docker/volumes/{name}/_data"),
        "Labels": null,
        "Options": null,
        "Scope": "local",
    })
}

/// Handles `GET /volumes`.
pub(super) fn list_volumes(sim: &Sim) -> ApiResult {
    let found: Vec<Value> = volumes(sim).iter().map(|name| volume_json(name)).collect();
    Ok(ok(&json!({ "Volumes": found, "Warnings": null })))
}

/// Handles `GET /system/df`. Only volumes are reported.
pub(super) fn disk_usage(sim: &Sim) -> ApiResult {
    let used = containers::used_volumes(sim);
    let mut found = Vec::new();
    for name in volumes(sim) {
        let mut volume = volume_json(&name);
        let references = u8::from(used.contains(&name));
        volume["UsageData"] = json!({ "Size": size_of_object(&name), "RefCount": references });
        found.push(volume);
    }
    Ok(ok(&json!({ "Volumes": found })))
}

/// Handles `DELETE /volumes/{name}`.
pub(super) fn remove_volume(sim: &mut Sim, name: &str) -> ApiResult {
    if containers::used_volumes(sim).contains(name) {
        return Err(api_error(409, format!("remove {name}: volume is in use")));
    }
    if !volumes(sim).contains(name) {
        return Err(api_error(404, format!("get {name}: no such volume")));
    }
    sim.removed_volumes.insert(name.to_owned());
    Ok(build_response(StatusCode::NO_CONTENT, ""))
}
