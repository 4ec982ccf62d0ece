//! The images, volumes and build cache on a node, which uses the classic image store.
//! Only the leader has leftovers.

use std::{
    collections::{BTreeMap, BTreeSet},
    hash::{DefaultHasher, Hash, Hasher},
    sync::LazyLock,
};

use axum::http::StatusCode;
use serde_json::{Value, json};
use skep_base::sort::SharedSort;

use super::{
    containers::{self, image_id},
    http::{
        query::Query,
        response::{ApiResult, api_error, build_response, ok},
    },
    render,
    sim::{Files, SECOND, Sim},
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
/// The build cache records, as (ID, days since their last use).
const BUILD_CACHE: [(&str, i64); 3] = [("k3v9x2", 60), ("p8d4m1", 21), ("z5t7q6", 2)];
/// A volume that no service mounts.
const LEFTOVER_VOLUME: &str = "shop_db_data_old";

/// The changes that clients have made to the images and volumes of one node.
#[derive(Default)]
pub(super) struct NodeStorage {
    pub removed_images: BTreeSet<String>,
    /// The IDs of the build cache records that have been pruned.
    removed_cache: BTreeSet<&'static str>,
    removed_volumes: BTreeSet<String>,
    pub removed_containers: BTreeSet<String>,
    /// The volumes that have outlived a container.
    pub kept_volumes: BTreeSet<String>,
    /// The labels of each volume that a client has created.
    pub created_volumes: BTreeMap<String, Value>,
    /// The files of each volume that has been accessed, below the helpers' mount point.
    pub volume_files: BTreeMap<String, Files>,
    /// The volume and the labels of each helper container, by name.
    pub helpers: BTreeMap<String, (String, Value)>,
}

impl Sim {
    pub fn storage_of(&self, node: &str) -> &NodeStorage {
        static UNCHANGED: LazyLock<NodeStorage> = LazyLock::new(NodeStorage::default);
        self.storage.get(node).unwrap_or(&UNCHANGED)
    }

    pub fn storage_of_mut(&mut self, node: &str) -> &mut NodeStorage {
        self.storage.entry(node.to_owned()).or_default()
    }
}

/// Returns a stable size between 20 and 420 MiB.
fn size_of_object(name: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    name.hash(&mut hasher);
    (20 + hasher.finish() % 400) << 20
}

/// Returns the size of the writable layer of the container `name`.
pub(super) fn writable_size(name: &str) -> u64 {
    size_of_object(name) / 16
}

/// Returns the age in days of each image, by name.
pub(super) fn images(sim: &Sim, node: &str) -> BTreeMap<String, i64> {
    let mut images = BTreeMap::new();
    for (name, age) in LEFTOVER_IMAGES.into_iter().filter(|_| node == sim.leader()) {
        images.insert(name.to_owned(), age);
    }
    // The clean-up that the tour suggests should succeed.
    if sim.tour_position.is_some() {
        images.remove(PARENT_IMAGE);
    }
    if let Some(node) = sim.nodes.get(node) {
        images.extend(node.images.iter().map(|name| (name.clone(), DEFAULT_AGE_DAYS)));
    }
    images.retain(|name, _| !sim.storage_of(node).removed_images.contains(name));
    // Starting a container pulls its image again.
    for name in containers::used_images(sim, node) {
        images.entry(name).or_insert(DEFAULT_AGE_DAYS);
    }
    images
}

fn has_mirrored_name(sim: &Sim, node: &str, name: &str) -> bool {
    name == IMAGE_IN_TWO_REPOSITORIES
        && !sim.storage_of(node).removed_images.contains(MIRRORED_NAME)
}

fn image_json(sim: &Sim, node: &str, name: &str, age_days: i64) -> Value {
    let mut tags = Vec::new();
    let mut digests = Vec::new();
    if name.contains('@') {
        digests.push(name.to_owned());
    } else {
        tags.push(name);
        let repository = name.rsplit_once(':').map_or(name, |(repository, _)| repository);
        if name != LOCAL_IMAGE {
            digests.push(format!("{repository}@{}", image_id(&format!("manifest of {name}"))));
        }
    }
    if has_mirrored_name(sim, node, name) {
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
pub(super) fn list_images(sim: &Sim, node: &str) -> ApiResult {
    let mut found: Vec<(String, i64)> = images(sim, node).into_iter().collect();
    found.shared_sort_by_key(|(_, age)| *age);
    Ok(ok(&Value::Array(
        found.iter().map(|(name, age)| image_json(sim, node, name, *age)).collect(),
    )))
}

/// Handles `GET /images/{name}/json`.
pub(super) fn inspect_image(sim: &Sim, node: &str, encoded_name: &str) -> ApiResult {
    let name = percent_encoding::percent_decode_str(encoded_name).decode_utf8_lossy();
    if !images(sim, node).contains_key(&*name) {
        return Err(api_error(404, format!("No such image: {name}")));
    }
    let id = image_id(&name);
    let size = size_of_object(&name);
    Ok(ok(&json!({ "Id": id, "Os": "linux", "Size": size, "RootFS": { "Layers": [id] } })))
}

/// Handles `DELETE /images/{id}`, without force.
pub(super) fn remove_image(sim: &mut Sim, node: &str, encoded_id: &str) -> ApiResult {
    let id = percent_encoding::percent_decode_str(encoded_id).decode_utf8_lossy().into_owned();
    if id == MIRRORED_NAME && sim.storage_of_mut(node).removed_images.insert(id.clone()) {
        return Ok(ok(&json!([{ "Untagged": id }])));
    }
    let Some(name) = images(sim, node).into_keys().find(|name| image_id(name) == id) else {
        return Err(api_error(404, format!("No such image: {id}")));
    };
    let conflict = |reason: &str| {
        let short_id = id.get(7..19).unwrap_or_default();
        api_error(409, format!("conflict: unable to delete {short_id} (must be forced) - {reason}"))
    };
    if containers::used_images(sim, node).contains(&name) {
        return Err(conflict("image is being used by a container"));
    }
    if has_mirrored_name(sim, node, &name) {
        return Err(conflict("image is referenced in multiple repositories"));
    }
    if name == PARENT_IMAGE && !sim.storage_of(node).removed_images.contains(LOCAL_IMAGE) {
        return Err(conflict("image has dependent child images"));
    }
    let response = json!([{ "Untagged": name }, { "Deleted": id }]);
    sim.storage_of_mut(node).removed_images.insert(name);
    Ok(ok(&response))
}

pub(super) fn volumes(sim: &Sim, node: &str) -> BTreeSet<String> {
    let mut volumes = containers::used_volumes(sim, node);
    volumes.extend(sim.storage_of(node).kept_volumes.iter().cloned());
    volumes.extend(
        sim.storage_of(node)
            .volume_files
            .keys()
            .chain(sim.storage_of(node).created_volumes.keys())
            .cloned(),
    );
    if node == sim.leader() && !sim.storage_of(node).removed_volumes.contains(LEFTOVER_VOLUME) {
        volumes.insert(LEFTOVER_VOLUME.to_owned());
    }
    volumes
}

fn volume_json(sim: &Sim, node: &str, name: &str) -> Value {
    json!({
        "Name": name,
        "Driver": "local",
        // A client on this machine must not find a real volume there.
        "Mountpoint": format!("/simulated/docker/volumes/{name}/_data"),
        "Labels": sim.storage_of(node).created_volumes.get(name),
        "Options": null,
        "Scope": "local",
    })
}

/// Handles `GET /volumes`.
pub(super) fn list_volumes(sim: &Sim, node: &str) -> ApiResult {
    let found: Vec<Value> =
        volumes(sim, node).iter().map(|name| volume_json(sim, node, name)).collect();
    Ok(ok(&json!({ "Volumes": found, "Warnings": null })))
}

/// Returns the ID and the time of the last use of each build cache record.
fn build_cache(sim: &Sim, node: &str) -> Vec<(&'static str, i64)> {
    let records = BUILD_CACHE
        .into_iter()
        .filter(|(id, _)| node == sim.leader() && !sim.storage_of(node).removed_cache.contains(id));
    records.map(|(id, days)| (id, sim.story_started_at - days * DAY)).collect()
}

/// Handles `POST /build/prune`. It supports only an `until` filter in seconds.
pub(super) fn prune_build_cache(sim: &mut Sim, node: &str, query: &Query) -> ApiResult {
    let filters: Value = serde_json::from_str(query.get("filters").unwrap_or("{}"))
        .map_err(|error| api_error(400, error.to_string()))?;
    let until = filters["until"].as_object().and_then(|values| values.keys().next());
    let seconds = until.map_or(Some(0), |until| until.strip_suffix('s')?.parse::<i64>().ok());
    let seconds = seconds.ok_or_else(|| api_error(400, "invalid until filter".to_owned()))?;
    let old =
        build_cache(sim, node).into_iter().filter(|(_, at)| (sim.now - at) / SECOND >= seconds);
    let deleted: Vec<&str> = old.map(|(id, _)| id).collect();
    let reclaimed: u64 = deleted.iter().map(|id| size_of_object(id)).sum();
    sim.storage_of_mut(node).removed_cache.extend(deleted.iter().copied());
    Ok(ok(&json!({ "CachesDeleted": deleted, "SpaceReclaimed": reclaimed })))
}

/// Returns the bytes in the images, volumes, writable layers and build cache of `node`.
pub(super) fn stored_bytes(sim: &Sim, node: &str) -> u64 {
    let cache = build_cache(sim, node).into_iter().map(|(id, _)| id.to_owned());
    let names = images(sim, node).into_keys().chain(volumes(sim, node)).chain(cache);
    names.map(|name| size_of_object(&name)).sum::<u64>() + containers::writable_bytes(sim, node)
}

/// Handles `GET /system/df`.
pub(super) fn disk_usage(sim: &Sim, node: &str) -> ApiResult {
    let used = containers::used_volumes(sim, node);
    let mut found = Vec::new();
    for name in volumes(sim, node) {
        let mut volume = volume_json(sim, node, &name);
        let references = u8::from(used.contains(&name));
        volume["UsageData"] = json!({ "Size": size_of_object(&name), "RefCount": references });
        found.push(volume);
    }
    let images = images(sim, node).into_iter().map(|(name, age)| image_json(sim, node, &name, age));
    let containers: Value =
        serde_json::from_str(&containers::list(sim, node, true)).unwrap_or_default();
    let cache = build_cache(sim, node).into_iter().map(
        |(id, at)| json!({ "ID": id, "Size": size_of_object(id), "LastUsedAt": render::time(at) }),
    );
    Ok(ok(&json!({
        "Images": Value::from_iter(images),
        "Containers": containers,
        "Volumes": found,
        "BuildCache": Value::from_iter(cache),
    })))
}

/// Handles `DELETE /volumes/{name}`.
pub(super) fn remove_volume(sim: &mut Sim, node: &str, name: &str) -> ApiResult {
    if containers::used_volumes(sim, node).contains(name) {
        return Err(api_error(409, format!("remove {name}: volume is in use")));
    }
    if !volumes(sim, node).contains(name) {
        return Err(api_error(404, format!("get {name}: no such volume")));
    }
    sim.storage_of_mut(node).removed_volumes.insert(name.to_owned());
    sim.storage_of_mut(node).created_volumes.remove(name);
    sim.storage_of_mut(node).kept_volumes.remove(name);
    sim.storage_of_mut(node).volume_files.remove(name);
    Ok(build_response(StatusCode::NO_CONTENT, ""))
}
