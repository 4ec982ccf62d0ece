//! Summarizes the differences between two specs, for example `image api:1.8 → 1.9`,
//! `replicas 3 → 5` or `env DB_PASSWORD changed (masked)`.
//!
//! The diff works on the engine's raw JSON, so fields unknown to skep are reported too, by path.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::{
    normalize::{default_value, has_user_keys, same_field, with_implied_fields},
    units::with_unit,
    words::field_label,
};
use crate::cluster::{IMAGE_LABEL, SECRET_PLACEHOLDER, looks_secret};

/// Maximum length of a displayed value. A longer value is only reported as changed.
const MAX_VALUE_LEN: usize = 40;

/// Describes the changes between two JSON specs, most important first, with secrets masked. Returns
/// an empty list if the specs are equivalent or either cannot be parsed.
pub fn changes(before: &str, after: &str) -> Vec<String> {
    if before == after {
        return Vec::new();
    }
    match (serde_json::from_str(before), serde_json::from_str(after)) {
        (Ok(before), Ok(after)) => differences(&before, &after),
        _ => Vec::new(),
    }
}

/// Like [`changes`], but for specs that are already parsed.
pub fn differences(before: &Value, after: &Value) -> Vec<String> {
    let mut descriptions = Vec::new();
    if let (Value::Object(before), Value::Object(after)) = (before, after) {
        diff_section("", "", before, after, &mut descriptions);
    }
    if label_repeats_image(after) && descriptions.iter().any(|text| text.starts_with("image ")) {
        let label_prefix = format!("label {IMAGE_LABEL} ");
        descriptions.retain(|text| !text.starts_with(&label_prefix));
    }
    descriptions.sort_by_key(|text: &String| {
        let priority = ["image", "replicas", "env", "command", "constraint"];
        priority.iter().position(|noun| text.starts_with(noun)).unwrap_or(priority.len())
    });
    descriptions
}

/// Returns true if the image label that a stack deploy sets only repeats the service's image.
fn label_repeats_image(spec: &Value) -> bool {
    let tag = |image: &Value| {
        let image = image.as_str()?.split('@').next()?;
        Some(image.strip_suffix(":latest").unwrap_or(image).to_owned())
    };
    let image = tag(&spec["TaskTemplate"]["ContainerSpec"]["Image"]);
    image.is_some() && image == tag(&spec["Labels"][IMAGE_LABEL])
}

/// A field that differs between two specs. A missing value is null.
#[derive(Clone, Debug, PartialEq)]
pub struct FieldDiff {
    /// The dotted path, such as `TaskTemplate.ContainerSpec.Image`.
    pub path: String,
    /// The old value, with secrets masked.
    pub before: Value,
    /// The new value, with secrets masked.
    pub after: Value,
}

type Fields = Map<String, Value>;

/// Recursively describes the differences in the section of a spec at `path`.
fn diff_section(
    path: &str,
    section: &str,
    before: &Fields,
    after: &Fields,
    descriptions: &mut Vec<String>,
) {
    let mut names: Vec<&String> =
        before.keys().chain(after.keys().filter(|name| !before.contains_key(*name))).collect();
    names.sort();
    for name in names {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        let (old, new) = (before.get(name), after.get(name));
        let (old, new) = (old.unwrap_or(&Value::Null), new.unwrap_or(&Value::Null));
        if same_field(section, name, old, new) {
            continue;
        }
        let previous_len = descriptions.len();
        if !has_user_keys(section) && describe_special_field(&path, name, old, new, descriptions) {
            if descriptions.len() == previous_len {
                descriptions.push(format!("{} reordered", field_label(&path)));
            }
            continue;
        }
        // Describe an added or removed section field by field.
        let fields = |value: &Value| match value {
            Value::Object(map) => Some(with_implied_fields(name, map)),
            Value::Null => Some(Fields::new()),
            _ => None,
        };
        match (fields(old), fields(new)) {
            (Some(old), Some(new)) => diff_section(&path, name, &old, &new, descriptions),
            _ => descriptions.push(describe_field(&path, section, name, old, new)),
        }
    }
}

/// Describes a change to a field that has a custom format. Returns false for any other field.
fn describe_special_field(
    path: &str,
    name: &str,
    old: &Value,
    new: &Value,
    descriptions: &mut Vec<String>,
) -> bool {
    match name {
        "Image" => descriptions.push(image(old, new)),
        // The payload of a secret or config.
        "Data" => descriptions.push("content changed".into()),
        "ForceUpdate" => descriptions.push("forced (all tasks replaced)".into()),
        "Env" => diff_pairs("env", &env(old), &env(new), descriptions),
        "Labels" => {
            let noun = if path == "Labels" { "label" } else { "container label" };
            diff_pairs(noun, &labels(old), &labels(new), descriptions);
        }
        "Secrets" => diff_references("secret", "SecretName", old, new, descriptions),
        "Configs" => diff_references("config", "ConfigName", old, new, descriptions),
        "Networks" => diff_set("network", "Target", old, new, descriptions),
        "Mounts" => diff_set("mount", "Target", old, new, descriptions),
        "Ports" => ports(old, new, descriptions),
        "Constraints" => diff_set("constraint", "", old, new, descriptions),
        "Preferences" => {
            diff_set("preference", "", &preferences(old), &preferences(new), descriptions)
        }
        "CapabilityAdd" => diff_set("cap-add", "", old, new, descriptions),
        "CapabilityDrop" => diff_set("cap-drop", "", old, new, descriptions),
        "Groups" => diff_set("group", "", old, new, descriptions),
        "Hosts" => diff_set("host", "", old, new, descriptions),
        "Nameservers" => diff_set("DNS server", "", old, new, descriptions),
        "Search" => diff_set("DNS search domain", "", old, new, descriptions),
        "Options" if path.ends_with("DNSConfig.Options") => {
            diff_set("DNS option", "", old, new, descriptions)
        }
        "Sysctls" => diff_pairs("sysctl", &labels(old), &labels(new), descriptions),
        "Ulimits" => diff_pairs("ulimit", &ulimits(old), &ulimits(new), descriptions),
        "Mode" if path == name && mode(old) != mode(new) => {
            descriptions.push(format!("mode {} → {}", mode(old), mode(new)));
        }
        _ => return false,
    }
    true
}

/// Returns the name of a service mode: `replicated`, `global`, `replicated job` or `global job`.
fn mode(value: &Value) -> &'static str {
    let others =
        [("Global", "global"), ("ReplicatedJob", "replicated job"), ("GlobalJob", "global job")];
    let named = others.into_iter().find(|(key, _)| value.get(key).is_some());
    named.map_or("replicated", |(_, noun)| noun)
}

fn image(before: &Value, after: &Value) -> String {
    let text = |v: &Value| v.as_str().unwrap_or("none").to_owned();
    let (before, after) = (text(before), text(after));
    let tag = |image: &str| image.split_once('@').map_or(image.to_owned(), |(tag, _)| tag.into());
    if tag(&before) != tag(&after) {
        return format!("image {} → {}", tag(&before), tag(&after));
    }
    let digest = |image: &str| {
        let digest = image.split_once("sha256:").map(|(_, d)| d.chars().take(8).collect());
        digest.unwrap_or_else(|| "no digest".to_owned())
    };
    format!("image {}: digest {} → {}", tag(&after), digest(&before), digest(&after))
}

fn env(value: &Value) -> BTreeMap<String, String> {
    let lines = value.as_array().into_iter().flatten().filter_map(Value::as_str);
    lines
        .map(|line| line.split_once('=').unwrap_or((line, "")))
        .map(|(key, value)| (key.to_owned(), value.to_owned()))
        .collect()
}

fn labels(value: &Value) -> BTreeMap<String, String> {
    let map = value.as_object().into_iter().flatten();
    map.map(|(k, v)| (k.clone(), v.as_str().unwrap_or_default().to_owned())).collect()
}

/// Formats each ulimit as `soft:hard`, with -1 for unlimited, as in the Docker CLI.
fn ulimits(value: &Value) -> BTreeMap<String, String> {
    let name = |item: &Value| item["Name"].as_str().unwrap_or_default().to_owned();
    let list = value.as_array().into_iter().flatten();
    list.map(|item| (name(item), format!("{}:{}", item["Soft"], item["Hard"]))).collect()
}

/// Formats placement preferences as in the Docker CLI, such as `spread=node.labels.zone`.
fn preferences(value: &Value) -> Value {
    let list = value.as_array().into_iter().flatten();
    list.map(|item| match item["Spread"]["SpreadDescriptor"].as_str() {
        Some(descriptor) => format!("spread={descriptor}").into(),
        None => item.clone(),
    })
    .collect()
}

fn diff_pairs(
    noun: &str,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
    descriptions: &mut Vec<String>,
) {
    for (key, old) in before {
        match after.get(key) {
            None => descriptions.push(format!("{noun} {key} removed")),
            Some(new) if new == old => {}
            Some(new) if looks_secret(key, new) || looks_secret(key, old) => {
                descriptions.push(format!("{noun} {key} changed (masked)"));
            }
            Some(new) if new.len() <= MAX_VALUE_LEN && old.len() <= MAX_VALUE_LEN => {
                descriptions.push(format!("{noun} {key} {old} → {new}"));
            }
            Some(_) => descriptions.push(format!("{noun} {key} changed")),
        }
    }
    for (key, new) in after.iter().filter(|(key, _)| !before.contains_key(*key)) {
        // Keep masking a secret value when its variable is renamed.
        let was_secret = before.iter().any(|(key, old)| old == new && looks_secret(key, old));
        let value = if was_secret || looks_secret(key, new) { SECRET_PLACEHOLDER } else { new };
        if value.is_empty() || value.len() > MAX_VALUE_LEN {
            descriptions.push(format!("{noun} {key} added"));
        } else {
            descriptions.push(format!("{noun} {key}={value} added"));
        }
    }
}

/// Describes added, removed and changed list items. Items are identified by their `key` field, or
/// by their whole value if `key` is empty.
fn diff_set(noun: &str, key: &str, before: &Value, after: &Value, descriptions: &mut Vec<String>) {
    let named = |list: &Value| -> BTreeMap<String, Value> {
        let items = list.as_array().into_iter().flatten();
        items
            .map(|item| {
                let name = if key.is_empty() { item } else { &item[key] };
                let name = name.as_str().map_or_else(|| name.to_string(), str::to_owned);
                // Shorten network IDs to the usual 12 characters.
                let is_id = name.len() == 25 && name.bytes().all(|b| b.is_ascii_alphanumeric());
                let name = match noun {
                    "network" if is_id => name.chars().take(12).collect(),
                    _ => name,
                };
                (name, item.clone())
            })
            .collect()
    };
    let (before, after) = (named(before), named(after));
    for (name, item) in &before {
        match after.get(name) {
            None => descriptions.push(format!("{noun} {name} removed")),
            Some(new) if new != item => descriptions.push(format!("{noun} {name} changed")),
            Some(_) => {}
        }
    }
    for name in after.keys().filter(|name| !before.contains_key(*name)) {
        descriptions.push(format!("{noun} {name} added"));
    }
}

/// Describes changes to secret or config references. A reference is shown as `pw`, or as
/// `pw as token` if the service mounts it more than once.
fn diff_references(
    noun: &str,
    key: &str,
    before: &Value,
    after: &Value,
    descriptions: &mut Vec<String>,
) {
    let is_duplicated = |list: &Value, name: &Value| {
        list.as_array().into_iter().flatten().filter(|item| item[key] == *name).count() > 1
    };
    let named = |list: &Value| -> Value {
        let items = list.as_array().into_iter().flatten().map(|item| {
            let mut item = item.clone();
            if let (true, Some(name), Some(file)) = (
                is_duplicated(before, &item[key]) || is_duplicated(after, &item[key]),
                item[key].as_str(),
                item["File"]["Name"].as_str(),
            ) {
                let display_name = format!("{name} as {file}").into();
                if let Some(item) = item.as_object_mut() {
                    item.insert(key.into(), display_name);
                }
            }
            item
        });
        items.collect()
    };
    diff_set(noun, key, &named(before), &named(after), descriptions);
}

/// Describes changes to published ports. A port is shown as `8080`, as `53/udp` if its number is
/// published more than once, or as `80/tcp unpublished` if the engine chooses the number.
fn ports(before: &Value, after: &Value, descriptions: &mut Vec<String>) {
    let number = |port: &Value| port["PublishedPort"].as_u64().filter(|n| *n > 0);
    let is_duplicated = |list: &Value, n: u64| {
        list.as_array().into_iter().flatten().filter(|port| number(port) == Some(n)).count() > 1
    };
    let named = |list: &Value| -> Value {
        let ports = list.as_array().into_iter().flatten().map(|port| {
            let protocol = port["Protocol"].as_str().filter(|p| !p.is_empty()).unwrap_or("tcp");
            let name = match number(port) {
                Some(n) if is_duplicated(before, n) || is_duplicated(after, n) => {
                    format!("{n}/{protocol}")
                }
                Some(n) => n.to_string(),
                None => format!("{}/{protocol} unpublished", port["TargetPort"]),
            };
            let mut port = port.clone();
            if let Some(port) = port.as_object_mut() {
                port.insert("Number".into(), name.into());
            }
            port
        });
        ports.collect()
    };
    diff_set("port", "Number", &named(before), &named(after), descriptions);
}

/// Describes a change to a field without a custom format, such as `update parallelism 1 → 2`.
fn describe_field(path: &str, section: &str, name: &str, before: &Value, after: &Value) -> String {
    let label = field_label(path);
    let display = |value: &Value, other: &Value| match value {
        Value::Null if other.is_boolean() && name != "Init" => false.to_string(),
        Value::Null => format_value(name, &default_value(section, name)),
        value => format_value(name, value),
    };
    let (old, new) = (display(before, after), display(after, before));
    // Log and volume driver options can contain tokens.
    if looks_secret(name, &old) || looks_secret(name, &new) {
        return format!("{label} changed (masked)");
    }
    // Hide commands, including health checks, because their arguments can contain secrets.
    if label == "command"
        || name == "Test"
        || old.len() > MAX_VALUE_LEN
        || new.len() > MAX_VALUE_LEN
    {
        return format!("{label} changed");
    }
    format!("{label} {old} → {new}")
}

/// Formats a field's value for display.
fn format_value(name: &str, value: &Value) -> String {
    match (name, value) {
        // An unset value falls back to the default of the image or the engine.
        ("Interval" | "Timeout" | "Retries" | "StopGracePeriod" | "StopSignal", Value::Null) => {
            return "default".into();
        }
        (_, Value::Null) => return "none".into(),
        (_, Value::Array(items)) if items.is_empty() => return "none".into(),
        (_, Value::String(text)) if text.is_empty() => return "empty".into(),
        _ => {}
    }
    if let Some(text) = with_unit(name, value) {
        return text;
    }
    match value.as_f64() {
        // The engine stores ratios as 32-bit floats.
        Some(n) if value.is_f64() => (n as f32).to_string(),
        _ => value.as_str().map_or_else(|| value.to_string(), str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn changes_are_described_most_important_first() {
        let before = r#"{"Name":"api","Labels":{"tier":"1"},"TaskTemplate":{"ContainerSpec":{
            "Image":"api:1.8@sha256:aaaa","Env":["A=1","DB_PASSWORD=x","OLD=1"],"Secrets":null},
            "Resources":{"Limits":{"MemoryBytes":268435456}},"ForceUpdate":0,"Placement":{}},
            "Mode":{"Replicated":{"Replicas":3}}}"#;
        let after = r#"{"Name":"api","Labels":{"tier":"2"},"TaskTemplate":{"ContainerSpec":{
            "Image":"api:1.9@sha256:bbbb","Env":["A=2","DB_PASSWORD=y","API_TOKEN=z"],
            "Secrets":[{"SecretName":"tls"}]},
            "Resources":{"Limits":{"MemoryBytes":134217728}},"ForceUpdate":1,
            "Placement":{"Constraints":["node.role==worker"]},"New":{"Thing":7},"LogDriver":{"Options":{"splunk-token":"t0p"}}},
            "Mode":{"Replicated":{"Replicas":5}},"UpdateConfig":{"Parallelism":1,"Delay":5000000000}}"#;
        assert_eq!(
            changes(before, after),
            [
                "image api:1.8 → api:1.9",
                "replicas 3 → 5",
                "env A 1 → 2",
                "env DB_PASSWORD changed (masked)",
                "env OLD removed",
                "env API_TOKEN=<hidden> added",
                "constraint node.role==worker added",
                "label tier 1 → 2",
                "secret tls added",
                "forced (all tasks replaced)",
                "log option splunk-token changed (masked)",
                "New.Thing none → 7",
                "memory limit 256 MiB → 128 MiB",
                "update delay none → 5s",
            ]
        );
        assert_eq!(changes(before, before), Vec::<String>::new());
        assert_eq!(changes("nonsense", after), Vec::<String>::new());
    }

    #[test]
    fn renamed_secret_variable_stays_masked() {
        let spec = |env: &str| json!({ "TaskTemplate": { "ContainerSpec": { "Env": [env] } } });
        let descriptions = differences(&spec("DB_PASSWORD=s3cr3t"), &spec("GREETING=s3cr3t"));
        assert_eq!(descriptions, ["env DB_PASSWORD removed", "env GREETING=<hidden> added"]);
    }

    #[test]
    fn image_label_change_is_hidden_when_it_repeats_the_image_change() {
        let spec = |image: &str, label: &str| {
            json!({ "Labels": { "com.docker.stack.image": label },
                "TaskTemplate": { "ContainerSpec": { "Image": image } } })
        };
        let describe = |image, label| differences(&spec("api:1", "api:1"), &spec(image, label));
        assert_eq!(describe("api:2@sha256:aa", "api:2"), ["image api:1 → api:2"]);
        assert_eq!(describe("api:latest", "api"), ["image api:1 → api:latest"]);
        assert_eq!(describe("api:3", "api:2").len(), 2);
        assert_eq!(describe("api:1", "api:2"), ["label com.docker.stack.image api:1 → api:2"]);
    }

    #[test]
    fn ports_are_distinguished_by_protocol_and_target() {
        let port = |target: u64, published: u64, protocol: &str| json!({ "TargetPort": target, "PublishedPort": published, "Protocol": protocol });
        let describe = |before: Value, after: Value| {
            let spec = |ports: Value| json!({ "EndpointSpec": { "Ports": ports } }).to_string();
            changes(&spec(before), &spec(after))
        };
        let (tcp, udp) = (port(53, 18053, "tcp"), port(53, 18053, "udp"));
        assert_eq!(describe(json!([tcp, udp]), json!([tcp])), ["port 18053/udp removed"]);
        let unpublished = port(80, 0, "tcp");
        assert_eq!(
            describe(json!([unpublished]), json!([port(81, 0, "tcp"), port(82, 0, "tcp")])),
            [
                "port 80/tcp unpublished removed",
                "port 81/tcp unpublished added",
                "port 82/tcp unpublished added",
            ]
        );
        assert_eq!(describe(json!([tcp]), json!([port(54, 18053, "tcp")])), ["port 18053 changed"]);
    }

    #[test]
    fn new_digest_for_the_same_tag_is_reported() {
        let spec =
            |image| format!(r#"{{"TaskTemplate":{{"ContainerSpec":{{"Image":"{image}"}}}}}}"#);
        let descriptions = changes(&spec("a:1@sha256:0123456789"), &spec("a:1@sha256:9876543210"));
        assert_eq!(descriptions, ["image a:1: digest 01234567 → 98765432"]);
    }

    #[test]
    fn list_changes_are_reported_as_additions_and_removals() {
        let spec = |container: Value, spread: &[&str]| {
            let spread: Vec<Value> = spread
                .iter()
                .map(|descriptor| json!({ "Spread": { "SpreadDescriptor": descriptor } }))
                .collect();
            json!({ "TaskTemplate": { "ContainerSpec": container, "Placement": { "Preferences": spread } } })
        };
        let limit =
            |soft: i64, hard: i64| json!([{ "Name": "nofile", "Soft": soft, "Hard": hard }]);
        let before = json!({ "CapabilityAdd": ["CAP_NET_RAW"], "Ulimits": limit(1024, 4096),
            "Sysctls": { "net.core.somaxconn": "128" }, "Groups": ["adm"],
            "DNSConfig": { "Nameservers": ["10.0.0.2"], "Options": ["ndots:2"] } });
        let after = json!({ "CapabilityAdd": ["CAP_NET_RAW", "CAP_NET_ADMIN"], "CapabilityDrop": ["ALL"],
            "Ulimits": limit(4096, -1), "Sysctls": { "net.core.somaxconn": "1024" },
            "Hosts": ["10.0.0.9 db"], "DNSConfig": { "Nameservers": ["10.0.0.3"], "Search": ["shop"] } });
        let with_hosts =
            |hosts: &[&str]| json!({ "TaskTemplate": { "ContainerSpec": { "Hosts": hosts } } });
        let descriptions = differences(&with_hosts(&["a b", "c d"]), &with_hosts(&["c d", "a b"]));
        assert_eq!(descriptions, ["hosts reordered"]);
        let descriptions = differences(&spec(before, &[]), &spec(after, &["node.labels.zone"]));
        assert_eq!(
            descriptions,
            [
                "cap-add CAP_NET_ADMIN added",
                "cap-drop ALL added",
                "DNS server 10.0.0.2 removed",
                "DNS server 10.0.0.3 added",
                "DNS option ndots:2 removed",
                "DNS search domain shop added",
                "group adm removed",
                "host 10.0.0.9 db added",
                "sysctl net.core.somaxconn 128 → 1024",
                "ulimit nofile 1024:4096 → 4096:-1",
                "preference spread=node.labels.zone added",
            ]
        );
    }

    #[test]
    fn health_check_command_is_not_shown() {
        let spec = |token: &str| {
            let test = format!("check --token {token}");
            json!({ "TaskTemplate": { "ContainerSpec": { "Healthcheck": { "Test": ["CMD-SHELL", test] } } } })
        };
        let descriptions = changes(&spec("a").to_string(), &spec("b").to_string());
        assert_eq!(descriptions, ["health check changed"]);
    }
}
