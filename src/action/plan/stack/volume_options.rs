//! Finds the volumes whose options a deploy can't change. A node reads the options only when it
//! creates a volume.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_base::text::name_list;
use skep_cluster::{
    Node, STACK_LABEL, Store,
    hosts::NodeQuery,
    scheduling::meets_constraints,
    spec::{items, select_mut},
    volumes::Provider,
};

use super::{RecordedWrite, Recording};
use crate::{
    plan::{
        object::name_of,
        risk::{Warning, WarningId},
    },
    spec::StackObject,
};

/// The options of a volume, and its driver under the key `driver`.
type Options = BTreeMap<String, String>;

/// What a node has of a volume.
enum NodeVolume {
    Absent,
    Unknown,
    Present(Options),
}

/// Keeps the current options in the mounts of a service while their volumes exist with other options
/// than the files have. New options would apply only on some nodes, and would hide the difference
/// from the next plan. Returns a warning for each such volume.
pub(super) fn keep_volume_options(
    write: &mut RecordedWrite,
    recording: &Recording,
    query: &mut NodeQuery,
    store: &Store,
) -> Vec<Warning> {
    let objects = &recording.known_objects;
    let own = objects.by_name(StackObject::Service, name_of(&write.body));
    let services = own.into_iter().chain(objects.of_kind(StackObject::Service));
    let mounts =
        services.flat_map(|s| items(&s["Spec"]["TaskTemplate"]["ContainerSpec"]["Mounts"]));
    let current_mounts = Vec::from_iter(mounts);
    let nodes = allowed_nodes(&write.body, store);

    let mut warnings = Vec::new();
    for mount in select_mut(&mut write.body, "TaskTemplate.ContainerSpec.Mounts.*") {
        let Some(volume) = defined_volume(mount).map(str::to_owned) else { continue };
        let desired = options_of(mount);
        let current = current_mounts.iter().find(|other| defined_volume(other) == Some(&volume));
        let changed = current.filter(|current| options_of(current) != desired);
        // A volume that the files define without options may have been created by hand.
        if changed.is_none() && mount["VolumeOptions"]["DriverConfig"]["Options"].is_null() {
            continue;
        }

        query.nodes.extend(nodes.iter().filter(|node| node.is_up()).map(|node| node.id.clone()));
        let mut outdated = None;
        let mut holders = Vec::new();
        for node in &nodes {
            match volume_on(node, &volume, &desired, store) {
                NodeVolume::Present(actual) if actual != desired => {
                    outdated = Some(actual);
                    holders.push(store.node_label(&node.id));
                }
                NodeVolume::Unknown => outdated = outdated.or(changed.map(|m| options_of(m))),
                NodeVolume::Present(_) | NodeVolume::Absent => {}
            }
        }
        let Some(outdated) = outdated else { continue };

        if let Some(current) = changed {
            copy_driver_config(current, mount);
        }
        holders.sort_unstable();
        let options = differing_names(&outdated, &desired);
        warnings.push(kept_options_warning(&volume, &options.join(", "), &holders));
    }
    warnings
}

fn allowed_nodes<'s>(spec: &Value, store: &'s Store) -> Vec<&'s Node> {
    let constraints = items(&spec["TaskTemplate"]["Placement"]["Constraints"]).iter();
    let constraints = Vec::from_iter(constraints.filter_map(Value::as_str).map(Into::into));
    store.nodes().filter(|node| meets_constraints(&constraints, node)).collect()
}

/// Returns the name of the mount's volume, unless that is anonymous or external.
fn defined_volume(mount: &Value) -> Option<&str> {
    let settings = &mount["VolumeOptions"];
    let is_defined =
        settings["DriverConfig"].is_object() || settings["Labels"][STACK_LABEL].is_string();
    let name = mount["Source"].as_str()?;
    (mount["Type"] == "volume" && is_defined && !name.is_empty()).then_some(name)
}

fn options_of(mount: &Value) -> Options {
    let config = &mount["VolumeOptions"]["DriverConfig"];
    let driver = config["Name"].as_str().filter(|name| !name.is_empty()).unwrap_or("local");

    let mut options = Options::from([("driver".to_owned(), driver.to_owned())]);
    for (name, value) in config["Options"].as_object().into_iter().flatten() {
        options.insert(name.clone(), value.as_str().unwrap_or_default().to_owned());
    }
    options
}

fn volume_on(node: &Node, volume: &str, desired: &Options, store: &Store) -> NodeVolume {
    let Some(contents) = store.node_facts().nodes.get(&node.id) else {
        return NodeVolume::Unknown;
    };
    // Each task fills in a template in its own way.
    if volume.contains("{{") {
        return NodeVolume::Unknown;
    }
    let Some(copy) = contents.volumes.get(volume) else {
        return NodeVolume::Absent;
    };
    if desired.values().any(|value| value.contains("{{")) {
        return NodeVolume::Unknown;
    }

    // A plugin doesn't report its options on every node.
    if copy.provider != Provider::Engine {
        return NodeVolume::Unknown;
    }
    let mut options = copy.options.clone();
    options.insert("driver".into(), "local".into());
    NodeVolume::Present(options)
}

fn copy_driver_config(source: &Value, mount: &mut Value) {
    let Some(Value::Object(settings)) = mount.get_mut("VolumeOptions") else { return };
    match source["VolumeOptions"].get("DriverConfig") {
        Some(config) => settings.insert("DriverConfig".into(), config.clone()),
        None => settings.shift_remove("DriverConfig"),
    };
}

/// Returns the names of the options that differ. Their values may hold a password.
fn differing_names(old: &Options, new: &Options) -> Vec<String> {
    let added = new.keys().filter(|name| !old.contains_key(*name));
    old.keys().chain(added).filter(|name| old.get(*name) != new.get(*name)).cloned().collect()
}

/// Warns that the existing `volume` keeps its `options`. `nodes` are known to have it.
fn kept_options_warning(volume: &str, options: &str, nodes: &[String]) -> Warning {
    let text = if nodes.is_empty() {
        format!(
            "Volume {volume} keeps its old options ({options}). To replace it, give it a new name, \
             or remove its services and then the volume on every node."
        )
    } else {
        format!(
            "Volume {volume} keeps its old options ({options}) on {}. To replace it, give it a new \
             name, or stop its services and remove it there.",
            name_list(nodes)
        )
    };
    Warning::caution(WarningId::VolumeOptionsKept, text).about(volume)
}
