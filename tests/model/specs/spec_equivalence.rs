//! Tests spec equivalence by comparing fields as they were sent with how engines stored them.

use serde_json::{Map, Value, json};
use skep::cluster::spec::{align_notation, changes, normalize_spec, same_spec};

/// Default values, which engines store when they are sent and assume when they are omitted.
const DEFAULTS: [(&str, &str); 14] = [
    ("/BindOptions/Propagation", "\"rprivate\""),
    ("/Seccomp/Mode", "\"default\""),
    ("/AppArmor/Mode", "\"default\""),
    ("/RestartPolicy/Condition", "\"any\""),
    ("/RestartPolicy/Delay", "5000000000"),
    ("/RestartPolicy/MaxAttempts", "0"),
    ("/RestartPolicy/Window", "0"),
    ("/UpdateConfig/FailureAction", "\"pause\""),
    ("/UpdateConfig/MaxFailureRatio", "0"),
    ("/UpdateConfig/Monitor", "5000000000"),
    ("/UpdateConfig/Order", "\"stop-first\""),
    ("/UpdateConfig/Parallelism", "1"),
    ("/EndpointSpec/Mode", "\"vip\""),
    ("/File/Mode", "0"),
];

/// Lists whose order is insignificant.
const UNORDERED: [&str; 12] = [
    "Constraints",
    "Env",
    "Mounts",
    "Networks",
    "Ports",
    "Secrets",
    "Configs",
    "CapabilityAdd",
    "CapabilityDrop",
    "Groups",
    "Hosts",
    "Ulimits",
];

/// Strips defaults and empty values from a field as stored by an engine.
fn normalize(path: &str, value: &Value) -> Value {
    let name = path.rsplit('/').next().unwrap();
    match value {
        Value::Object(map) if ["Labels", "Options", "DriverOpts", "Sysctls"].contains(&name) => {
            if map.is_empty() {
                Value::Null
            } else {
                value.clone()
            }
        }
        Value::Object(map) => {
            let mut remaining = Map::new();
            for (key, value) in map {
                let path = format!("{path}/{key}").replace("RollbackConfig", "UpdateConfig");
                let text = value.to_string();
                let is_default =
                    |(suffix, default): &(&str, &str)| path.ends_with(suffix) && text == *default;
                let value = normalize(&path, value);
                if !DEFAULTS.iter().any(is_default) && !value.is_null() {
                    remaining.insert(key.clone(), value);
                }
            }
            let is_mode = ["Replicated", "Global", "GlobalJob", "ReplicatedJob"].contains(&name);
            if remaining.is_empty() && !is_mode { Value::Null } else { remaining.into() }
        }
        Value::Array(items) => {
            let normalize_item =
                |item: &Value| if item.is_object() { normalize(path, item) } else { item.clone() };
            let mut items: Vec<Value> = items.iter().map(normalize_item).collect();
            if UNORDERED.contains(&name) {
                items.sort_by_key(|item| {
                    let mut fields: Vec<String> = item
                        .as_object()
                        .into_iter()
                        .flatten()
                        .map(|(k, v)| format!("{k}{v}"))
                        .collect();
                    fields.sort();
                    if fields.is_empty() { item.to_string() } else { fields.concat() }
                });
            }
            items.into()
        }
        // Engines store some fields even when they are empty.
        Value::String(text) if text.is_empty() => Value::Null,
        Value::Bool(false) if name != "Init" => Value::Null,
        value => value.clone(),
    }
}

/// Returns a minimal spec with `value` at `path`.
fn spec(path: &str, value: &Value) -> Value {
    let mut spec =
        json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": { "Image": "a:1" } } });
    if !value.is_null() {
        let mut target = &mut spec;
        let mut parts = path.split('/').skip(1).peekable();
        while let Some(part) = parts.next() {
            target = &mut target[part];
            if parts.peek().is_none() {
                *target = value.clone();
            }
        }
    }
    spec
}

/// Each field that a deploy sends is removed, emptied and changed, in both the sent and the stored
/// spec. Two specs are equal if and only if the engine would store the same values, ignoring its
/// own defaults.
#[test]
fn specs_differ_exactly_when_the_engine_would_store_them_differently() {
    let mut mismatches = Vec::new();
    for engine in [
        include_str!("../../fixtures/20.10/notation.json"),
        include_str!("../../fixtures/28.5/notation.json"),
    ] {
        let groups: Value = serde_json::from_str(engine).unwrap();
        for group in groups.as_array().unwrap() {
            let path = group["path"].as_str().unwrap();
            let cases = group["cases"].as_array().unwrap();
            for (index, sent) in cases.iter().enumerate() {
                // Compare against the complete value, the omitted value, this case and the next.
                for stored in
                    [0, 1, index, index + 1].into_iter().filter_map(|index| cases.get(index))
                {
                    let expected = normalize(path, &sent[1]) == normalize(path, &stored[1]);
                    let new = spec(path, &sent[0]);
                    let old = spec(path, &stored[1]);
                    let after = align_notation(&new, &old);
                    let descriptions = changes(&old.to_string(), &after.to_string());
                    let is_same = same_spec(&new, &old);
                    if is_same != expected
                        || (after == old) != expected
                        || descriptions.is_empty() != expected
                    {
                        mismatches.push(format!(
                            "{path}: {} over {}: same_spec is {is_same}, expected {expected}: \
                             {descriptions:?}",
                            sent[0], stored[1]
                        ));
                    }
                }
            }
        }
    }
    assert!(mismatches.is_empty(), "{} mismatches\n{}", mismatches.len(), mismatches.join("\n"));
}

/// The spec history stores hashes of normalized specs, so the order of each list must not change.
#[test]
fn normalized_lists_keep_their_released_order() {
    let config = |file: Value| json!({ "ConfigName": "c", "File": file });
    let port = |target: u64, protocol: &str| json!({ "TargetPort": target, "Protocol": protocol });
    let spec = json!({
        "TaskTemplate": { "ContainerSpec": {
            "Env": ["A1=x", "A=2", "A=1"],
            "Mounts": [{ "Target": "/a" }, { "Target": "/a-b" }],
            "Configs": [config(json!({ "Name": "/c" })), config(Value::Null)],
            "Ulimits": [{ "Name": "b" }, { "Name": "a" }],
        } },
        "EndpointSpec": { "Ports": [port(9, "udp"), port(9, ""), port(80, "tcp")] },
    });
    let expected = json!({
        "TaskTemplate": { "ContainerSpec": {
            "Env": ["A=2", "A=1", "A1=x"],
            "Mounts": [{ "Target": "/a-b" }, { "Target": "/a" }],
            "Configs": [{ "ConfigName": "c" }, config(json!({ "Name": "/c" }))],
            "Ulimits": [{ "Name": "b" }, { "Name": "a" }],
        } },
        "EndpointSpec": { "Ports": [{ "TargetPort": 80 }, { "TargetPort": 9 }, port(9, "udp")] },
    });
    assert_eq!(normalize_spec(&spec), expected);
}
