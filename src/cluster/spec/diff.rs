//! Differences between two specs, in words that an operator reads at a glance: `image api:1.8 → 1.9`,
//! `replicas 3 → 5`, `env DB_PASSWORD changed (masked)`. Works on the engine's own JSON, so that a
//! field skep has never heard of is told as well, by its path.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::{
    meaning::{default_of, explicit, is_free, same_field},
    units::with_unit,
    words::words_of,
};
use crate::cluster::{HIDDEN, IMAGE_LABEL, looks_secret};

/// A longer value is not shown: `Args changed`.
const SHORT: usize = 40;

/// The changes from one spec to another, the most telling first; empty when they mean the same.
/// Secret values are masked. What can't be read tells nothing.
pub fn changes(before: &str, after: &str) -> Vec<String> {
    if before == after {
        return Vec::new();
    }
    match (serde_json::from_str(before), serde_json::from_str(after)) {
        (Ok(before), Ok(after)) => differences(&before, &after),
        _ => Vec::new(),
    }
}

/// The same of specs that are read already.
pub fn differences(before: &Value, after: &Value) -> Vec<String> {
    let mut said = Vec::new();
    if let (Value::Object(before), Value::Object(after)) = (before, after) {
        walk("", "", before, after, &mut said);
    }
    if is_noted(after) && said.iter().any(|text| text.starts_with("image ")) {
        let noted = format!("label {IMAGE_LABEL} ");
        said.retain(|text| !text.starts_with(&noted));
    }
    said.sort_by_key(|text: &String| {
        let first = ["image", "replicas", "env", "command", "constraint"];
        first.iter().position(|word| text.starts_with(word)).unwrap_or(first.len())
    });
    said
}

/// Whether a label notes the image that runs, as a deploy writes it: it says nothing more then.
fn is_noted(spec: &Value) -> bool {
    let tag = |image: &Value| {
        let image = image.as_str()?.split('@').next()?;
        Some(image.strip_suffix(":latest").unwrap_or(image).to_owned())
    };
    let image = tag(&spec["TaskTemplate"]["ContainerSpec"]["Image"]);
    image.is_some() && image == tag(&spec["Labels"][IMAGE_LABEL])
}

/// A field that differs; null where it is missing.
#[derive(Clone, Debug, PartialEq)]
pub struct FieldDiff {
    /// `TaskTemplate.ContainerSpec.Image`.
    pub path: String,
    /// Its value before, secrets masked.
    pub before: Value,
    /// Its value after, secrets masked.
    pub after: Value,
}

type Fields = Map<String, Value>;

/// The differences of a part of a spec, whose fields are told by their path.
fn walk(path: &str, part: &str, before: &Fields, after: &Fields, said: &mut Vec<String>) {
    let mut names: Vec<&String> =
        before.keys().chain(after.keys().filter(|name| !before.contains_key(*name))).collect();
    names.sort();
    for name in names {
        let path = if path.is_empty() { name.clone() } else { format!("{path}.{name}") };
        let (old, new) = (before.get(name), after.get(name));
        let (old, new) = (old.unwrap_or(&Value::Null), new.unwrap_or(&Value::Null));
        if same_field(part, name, old, new) {
            continue;
        }
        let told = said.len();
        if !is_free(part) && in_words(&path, name, old, new, said) {
            if said.len() == told {
                said.push(format!("{} in another order", words_of(&path)));
            }
            continue;
        }
        // A part that came or went is told by its own fields.
        let fields = |value: &Value| match value {
            Value::Object(map) => Some(explicit(name, map)),
            Value::Null => Some(Fields::new()),
            _ => None,
        };
        match (fields(old), fields(new)) {
            (Some(old), Some(new)) => walk(&path, name, &old, &new, said),
            _ => said.push(plain(&path, part, name, old, new)),
        }
    }
}

/// Tells a difference that has words of its own; false for one that has none.
fn in_words(path: &str, name: &str, old: &Value, new: &Value, said: &mut Vec<String>) -> bool {
    match name {
        "Image" => said.push(image(old, new)),
        // Of a secret or a config.
        "Data" => said.push("its content changed".into()),
        "ForceUpdate" => said.push("forced (all tasks replaced)".into()),
        "Env" => pairs("env", &env(old), &env(new), said),
        "Labels" => {
            let word = if path == "Labels" { "label" } else { "container label" };
            pairs(word, &labels(old), &labels(new), said);
        }
        "Secrets" => references("secret", "SecretName", old, new, said),
        "Configs" => references("config", "ConfigName", old, new, said),
        "Networks" => set("network", "Target", old, new, said),
        "Mounts" => set("mount", "Target", old, new, said),
        "Ports" => ports(old, new, said),
        "Constraints" => set("constraint", "", old, new, said),
        "Preferences" => set("preference", "", &preferences(old), &preferences(new), said),
        "CapabilityAdd" => set("cap-add", "", old, new, said),
        "CapabilityDrop" => set("cap-drop", "", old, new, said),
        "Groups" => set("group", "", old, new, said),
        "Hosts" => set("host", "", old, new, said),
        "Nameservers" => set("DNS server", "", old, new, said),
        "Search" => set("DNS search domain", "", old, new, said),
        "Options" if path.ends_with("DNSConfig.Options") => set("DNS option", "", old, new, said),
        "Sysctls" => pairs("sysctl", &labels(old), &labels(new), said),
        "Ulimits" => pairs("ulimit", &ulimits(old), &ulimits(new), said),
        "Mode" if path == name && mode(old) != mode(new) => {
            said.push(format!("mode {} → {}", mode(old), mode(new)));
        }
        _ => return false,
    }
    true
}

/// `replicated`, `global`, `replicated job`, `global job`.
fn mode(value: &Value) -> &'static str {
    let others =
        [("Global", "global"), ("ReplicatedJob", "replicated job"), ("GlobalJob", "global job")];
    let named = others.into_iter().find(|(key, _)| value.get(key).is_some());
    named.map_or("replicated", |(_, word)| word)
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

/// `soft:hard` of each limit, -1 for none, as the docker CLI takes them.
fn ulimits(value: &Value) -> BTreeMap<String, String> {
    let name = |one: &Value| one["Name"].as_str().unwrap_or_default().to_owned();
    let list = value.as_array().into_iter().flatten();
    list.map(|one| (name(one), format!("{}:{}", one["Soft"], one["Hard"]))).collect()
}

/// `spread=node.labels.zone`, as the docker CLI takes them.
fn preferences(value: &Value) -> Value {
    let list = value.as_array().into_iter().flatten();
    list.map(|one| match one["Spread"]["SpreadDescriptor"].as_str() {
        Some(over) => format!("spread={over}").into(),
        None => one.clone(),
    })
    .collect()
}

fn pairs(
    word: &str,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
    said: &mut Vec<String>,
) {
    for (key, old) in before {
        match after.get(key) {
            None => said.push(format!("{word} {key} removed")),
            Some(new) if new == old => {}
            Some(new) if looks_secret(key, new) || looks_secret(key, old) => {
                said.push(format!("{word} {key} changed (masked)"));
            }
            Some(new) if new.len() <= SHORT && old.len() <= SHORT => {
                said.push(format!("{word} {key} {old} → {new}"));
            }
            Some(_) => said.push(format!("{word} {key} changed")),
        }
    }
    for (key, new) in after.iter().filter(|(key, _)| !before.contains_key(*key)) {
        // A renamed variable has the same value, and that is still a secret.
        let was_secret = before.iter().any(|(key, old)| old == new && looks_secret(key, old));
        let value = if was_secret || looks_secret(key, new) { HIDDEN } else { new };
        if value.is_empty() || value.len() > SHORT {
            said.push(format!("{word} {key} added"));
        } else {
            said.push(format!("{word} {key}={value} added"));
        }
    }
}

/// Things in a list that have a name, or are their own.
fn set(word: &str, key: &str, before: &Value, after: &Value, said: &mut Vec<String>) {
    let named = |list: &Value| -> BTreeMap<String, Value> {
        let items = list.as_array().into_iter().flatten();
        items
            .map(|item| {
                let name = if key.is_empty() { item } else { &item[key] };
                let name = name.as_str().map_or_else(|| name.to_string(), str::to_owned);
                // A network is told by its id: twelve characters, as everywhere.
                let is_id = name.len() == 25 && name.bytes().all(|b| b.is_ascii_alphanumeric());
                let name = match word {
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
            None => said.push(format!("{word} {name} removed")),
            Some(new) if new != item => said.push(format!("{word} {name} changed")),
            Some(_) => {}
        }
    }
    for name in after.keys().filter(|name| !before.contains_key(*name)) {
        said.push(format!("{word} {name} added"));
    }
}

/// Secrets and configs: `pw`, `pw as token` where a service has one twice.
fn references(word: &str, key: &str, before: &Value, after: &Value, said: &mut Vec<String>) {
    let twice = |list: &Value, name: &Value| {
        list.as_array().into_iter().flatten().filter(|one| one[key] == *name).count() > 1
    };
    let named = |list: &Value| -> Value {
        let all = list.as_array().into_iter().flatten().map(|one| {
            let mut one = one.clone();
            if let (true, Some(name), Some(file)) = (
                twice(before, &one[key]) || twice(after, &one[key]),
                one[key].as_str(),
                one["File"]["Name"].as_str(),
            ) {
                let shown = format!("{name} as {file}").into();
                if let Some(one) = one.as_object_mut() {
                    one.insert(key.into(), shown);
                }
            }
            one
        });
        all.collect()
    };
    set(word, key, &named(before), &named(after), said);
}

/// Published ports: `8080`, `53/udp` where another one is published under the number, `80/tcp unpublished` for
/// one whose number the engine chooses.
fn ports(before: &Value, after: &Value, said: &mut Vec<String>) {
    let number = |port: &Value| port["PublishedPort"].as_u64().filter(|n| *n > 0);
    let twice = |list: &Value, n: u64| {
        list.as_array().into_iter().flatten().filter(|port| number(port) == Some(n)).count() > 1
    };
    let named = |list: &Value| -> Value {
        let ports = list.as_array().into_iter().flatten().map(|port| {
            let protocol = port["Protocol"].as_str().filter(|p| !p.is_empty()).unwrap_or("tcp");
            let name = match number(port) {
                Some(n) if twice(before, n) || twice(after, n) => format!("{n}/{protocol}"),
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
    set("port", "Number", &named(before), &named(after), said);
}

/// Any other field: `update parallelism 1 → 2`.
fn plain(path: &str, part: &str, name: &str, before: &Value, after: &Value) -> String {
    let words = words_of(path);
    let shown = |value: &Value, other: &Value| match value {
        Value::Null if other.is_boolean() && name != "Init" => false.to_string(),
        Value::Null => shown(name, &default_of(part, name)),
        value => shown(name, value),
    };
    let (old, new) = (shown(before, after), shown(after, before));
    // Options of log and volume drivers hold tokens.
    if looks_secret(name, &old) || looks_secret(name, &new) {
        return format!("{words} changed (masked)");
    }
    // A health check is a command, too.
    if words == "command" || name == "Test" || old.len() > SHORT || new.len() > SHORT {
        return format!("{words} changed");
    }
    format!("{words} {old} → {new}")
}

/// A value as people write it.
fn shown(name: &str, value: &Value) -> String {
    match (name, value) {
        // The image has a default, or else the engine.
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
        // A ratio is a 32-bit number in the engine.
        Some(n) if value.is_f64() => (n as f32).to_string(),
        _ => value.as_str().map_or_else(|| value.to_string(), str::to_owned),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn changes_are_told_in_words() {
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
    fn a_secret_stays_one_under_another_name() {
        let spec = |env: &str| json!({ "TaskTemplate": { "ContainerSpec": { "Env": [env] } } });
        let said = differences(&spec("DB_PASSWORD=s3cr3t"), &spec("GREETING=s3cr3t"));
        assert_eq!(said, ["env DB_PASSWORD removed", "env GREETING=<hidden> added"]);
    }

    #[test]
    fn the_note_of_a_deploy_is_told_where_it_says_more_than_the_image() {
        let spec = |image: &str, noted: &str| {
            json!({ "Labels": { "com.docker.stack.image": noted },
                "TaskTemplate": { "ContainerSpec": { "Image": image } } })
        };
        let said = |image, noted| differences(&spec("api:1", "api:1"), &spec(image, noted));
        assert_eq!(said("api:2@sha256:aa", "api:2"), ["image api:1 → api:2"]);
        assert_eq!(said("api:latest", "api"), ["image api:1 → api:latest"]);
        assert_eq!(said("api:3", "api:2").len(), 2);
        assert_eq!(said("api:1", "api:2"), ["label com.docker.stack.image api:1 → api:2"]);
    }

    #[test]
    fn ports_are_told_apart() {
        let port = |target: u64, published: u64, protocol: &str| json!({ "TargetPort": target, "PublishedPort": published, "Protocol": protocol });
        let said = |before: Value, after: Value| {
            let spec = |ports: Value| json!({ "EndpointSpec": { "Ports": ports } }).to_string();
            changes(&spec(before), &spec(after))
        };
        let (tcp, udp) = (port(53, 18053, "tcp"), port(53, 18053, "udp"));
        assert_eq!(said(json!([tcp, udp]), json!([tcp])), ["port 18053/udp removed"]);
        let none = port(80, 0, "tcp");
        assert_eq!(
            said(json!([none]), json!([port(81, 0, "tcp"), port(82, 0, "tcp")])),
            [
                "port 80/tcp unpublished removed",
                "port 81/tcp unpublished added",
                "port 82/tcp unpublished added",
            ]
        );
        assert_eq!(said(json!([tcp]), json!([port(54, 18053, "tcp")])), ["port 18053 changed"]);
    }

    #[test]
    fn another_digest_of_one_tag_is_told() {
        let spec =
            |image| format!(r#"{{"TaskTemplate":{{"ContainerSpec":{{"Image":"{image}"}}}}}}"#);
        let said = changes(&spec("a:1@sha256:0123456789"), &spec("a:1@sha256:9876543210"));
        assert_eq!(said, ["image a:1: digest 01234567 → 98765432"]);
    }

    #[test]
    fn lists_are_told_by_what_came_and_went() {
        let spec = |container: Value, spread: &[&str]| {
            let spread: Vec<Value> = spread
                .iter()
                .map(|over| json!({ "Spread": { "SpreadDescriptor": over } }))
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
        let turned =
            |hosts: &[&str]| json!({ "TaskTemplate": { "ContainerSpec": { "Hosts": hosts } } });
        let said = differences(&turned(&["a b", "c d"]), &turned(&["c d", "a b"]));
        assert_eq!(said, ["hosts in another order"]);
        let said = differences(&spec(before, &[]), &spec(after, &["node.labels.zone"]));
        assert_eq!(
            said,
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
    fn a_health_check_is_no_more_shown_than_a_command() {
        let spec = |token: &str| {
            let test = format!("check --token {token}");
            json!({ "TaskTemplate": { "ContainerSpec": { "Healthcheck": { "Test": ["CMD-SHELL", test] } } } })
        };
        let said = changes(&spec("a").to_string(), &spec("b").to_string());
        assert_eq!(said, ["health check changed"]);
    }
}
