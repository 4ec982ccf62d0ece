//! Summarizes the differences between two specs, for example `image api:1.8 → 1.9`,
//! `replicas 3 → 5` or `env DB_PASSWORD changed (masked)`.
//!
//! The diff works on the engine's raw JSON, so fields unknown to skep are reported too, by path.

use std::collections::BTreeMap;

use serde_json::Value;
use skep_base::sort::SharedSort;

use super::{
    element::Element,
    field::{Fallback, Field, Kind, Topic, field_label},
    normalize::{align_list, same_field, with_implied_fields},
    path::{child_path, field_names, items, plain_text, select, select_mut},
    variable_values::{VARIABLE_NOUN, quote_value},
};
use crate::{IMAGE_LABEL, PortRange, SECRET_PLACEHOLDER, looks_secret};

/// Maximum length of a displayed value. A longer value is only reported as changed.
const MAX_VALUE_LEN: usize = 40;

const NETWORK_TARGETS: &str = "TaskTemplate.Networks.*.Target";
const CONSTRAINTS: &str = "TaskTemplate.Placement.Constraints.*";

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
    describe_differences(before, after).into_iter().map(|difference| difference.text).collect()
}

/// One change between two specs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    pub topic: Topic,
    /// The description, with secrets masked.
    pub text: String,
    /// True if a variable, a mount or a network is removed.
    pub is_loss: bool,
}

/// Like [`differences`], but also returns the topic of each change.
pub fn describe_differences(before: &Value, after: &Value) -> Vec<Difference> {
    let mut found = Vec::new();
    if !before.is_object() || !after.is_object() {
        return found;
    }
    diff_section("", Field::root(), before, after, &mut found);
    let has_new_image = found.iter().any(|d| matches!(d.topic, Topic::Image | Topic::ImageDigest));
    if has_new_image {
        let repeats_image = label_repeats_image(after);
        let [before, after] = [before, after].map(|spec| {
            let mut spec = if repeats_image { without_image_label(spec) } else { spec.clone() };
            // The client copies the platforms from the image's manifest.
            if let Some(Value::Object(placement)) = spec.pointer_mut("/TaskTemplate/Placement") {
                placement.shift_remove("Platforms");
            }
            spec
        });
        found.clear();
        diff_section("", Field::root(), &before, &after, &mut found);
    }
    found.shared_sort_by_key(|difference| difference.topic);
    found
}

/// Like [`describe_differences`], but names the networks and nodes that the specs refer to by ID.
/// `name_of` returns the name of the object with an ID.
pub fn named_differences<'n>(
    before: &Value,
    after: &Value,
    name_of: &dyn Fn(&str) -> Option<&'n str>,
) -> Vec<Difference> {
    let differs = |path| select(before, path) != select(after, path);
    if !differs(NETWORK_TARGETS) && !differs(CONSTRAINTS) {
        return describe_differences(before, after);
    }

    let [before, after] = [before, after].map(|spec| with_names(spec.clone(), name_of));
    describe_differences(&before, &after)
}

fn with_names<'n>(mut spec: Value, name_of: &dyn Fn(&str) -> Option<&'n str>) -> Value {
    for target in select_mut(&mut spec, NETWORK_TARGETS) {
        if let Some(name) = target.as_str().and_then(name_of) {
            *target = name.into();
        }
    }

    // A constraint keeps its ID, because only its exact text can remove it.
    for constraint in select_mut(&mut spec, CONSTRAINTS) {
        let text = plain_text(constraint);
        if let Some(name) = text.rsplit_once('=').and_then(|(_, value)| name_of(value.trim())) {
            *constraint = format!("{text} ({name})").into();
        }
    }
    spec
}

/// Returns `spec` without the label in which a stack deploy records the image.
pub fn without_image_label(spec: &Value) -> Value {
    let mut spec = spec.clone();
    if let Some(Value::Object(labels)) = spec.get_mut("Labels") {
        labels.shift_remove(IMAGE_LABEL);
    }
    spec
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

/// Recursively describes the differences in the section of a spec at `path`.
fn diff_section(
    path: &str,
    section: &Field,
    before: &Value,
    after: &Value,
    found: &mut Vec<Difference>,
) {
    let mut names = field_names(before, after);
    names.sort_unstable();
    for name in names {
        let field = section.child(name);
        let old = &before[name];
        let new = &after[name];
        if same_field(field, old, new) {
            continue;
        }
        let path = child_path(path, name);
        // An added or removed section is described field by field.
        let as_section = |value: &Value| match value {
            Value::Object(map) => Some(with_implied_fields(field, map).into()),
            Value::Null => Some(Value::Null),
            _ => None,
        };
        let texts = match (path.as_str(), field.element_label) {
            _ if field.topic == Topic::Image => {
                found.push(describe_image(old, new));
                continue;
            }
            // The payload of a secret or config.
            ("Data", _) => vec!["content changed".into()],
            ("TaskTemplate.ForceUpdate", _) => vec!["forced (all tasks replaced)".into()],
            ("TaskTemplate.Placement.Platforms", _) => {
                vec![format!("platforms {} → {}", platforms(old), platforms(new))]
            }
            ("Mode", _) if mode(old) != mode(new) => {
                vec![format!("mode {} → {}", mode(old), mode(new))]
            }
            (_, Some(noun)) => match describe_elements(noun, field, old, new) {
                texts if texts.is_empty() => vec![format!("{} reordered", field_label(&path))],
                texts => {
                    let can_break = matches!(
                        field.kind,
                        Kind::List(
                            Element::Config
                                | Element::Env
                                | Element::Mount
                                | Element::Network
                                | Element::Secret
                        )
                    );
                    found.extend(texts.into_iter().map(|(text, is_removal)| Difference {
                        topic: field.topic,
                        text,
                        is_loss: is_removal && can_break,
                    }));
                    continue;
                }
            },
            _ => match as_section(old).zip(as_section(new)) {
                Some((old, new)) => {
                    diff_section(&path, field, &old, &new, found);
                    continue;
                }
                None => vec![describe_value(&field_label(&path), name, field, old, new)],
            },
        };
        found.extend(texts.into_iter().map(|text| Difference {
            topic: field.topic,
            text,
            is_loss: false,
        }));
    }
}

/// Returns the name of a service mode: `replicated`, `global`, `replicated job` or `global job`.
fn mode(value: &Value) -> &'static str {
    let others =
        [("Global", "global"), ("ReplicatedJob", "replicated job"), ("GlobalJob", "global job")];
    let named = others.into_iter().find(|(key, _)| value.get(key).is_some());
    named.map_or("replicated", |(_, noun)| noun)
}

/// Lists platforms as Docker does, such as `linux/amd64 or linux/arm64`.
fn platforms(list: &Value) -> String {
    let name = |platform: &Value| {
        let parts = [&platform["OS"], &platform["Architecture"]].map(Value::as_str);
        Vec::from_iter(parts.into_iter().flatten()).join("/")
    };
    let names = Vec::from_iter(Element::Platform.effective(items(list)).into_iter().map(name));
    if names.is_empty() { "any".to_owned() } else { names.join(" or ") }
}

fn describe_image(before: &Value, after: &Value) -> Difference {
    let [before, after] = [before, after].map(|image| image.as_str().unwrap_or("none"));
    let [old_tag, tag] = [before, after].map(|image| image.split('@').next().unwrap_or(image));
    if old_tag != tag {
        return Difference {
            topic: Topic::Image,
            text: format!("image {old_tag} → {tag}"),
            is_loss: false,
        };
    }
    let [old, new] = [before, after].map(|image| match image.split_once("sha256:") {
        Some((_, digest)) => digest.chars().take(8).collect(),
        None => "no digest".to_owned(),
    });
    Difference {
        topic: Topic::ImageDigest,
        text: format!("image {tag}: digest {old} → {new}"),
        is_loss: false,
    }
}

/// Describes the added, removed and changed elements of a list or map. Each text comes with
/// whether it describes a removal.
fn describe_elements(
    noun: &str,
    field: &Field,
    before: &Value,
    after: &Value,
) -> Vec<(String, bool)> {
    // An entry that is only spelled differently is no change.
    let aligned = after.as_array().map(|list| align_list(field, list, items(before)));
    let after = aligned.as_ref().unwrap_or(after);

    let pairs = |value: &Value| -> BTreeMap<String, String> {
        let Kind::List(element) = field.kind else {
            let entries = value.as_object().into_iter().flatten();
            return entries.map(|(key, value)| (key.clone(), plain_text(value))).collect();
        };
        let lines =
            items(value).iter().map(|item| element.docker_notation(item).unwrap_or_default());
        let split = |line: String| {
            let (key, value) = line.split_once('=').unwrap_or((&line, ""));
            (key.to_owned(), value.to_owned())
        };
        lines.map(split).collect()
    };
    match field.kind {
        Kind::List(Element::Port) => describe_ports(noun, items(before), items(after)),
        Kind::List(element) if !matches!(element, Element::Env | Element::Ulimit) => {
            describe_set(noun, element, items(before), items(after))
        }
        _ => describe_pairs(noun, &pairs(before), &pairs(after)),
    }
}

/// Describes changes to `key=value` pairs, including the values that are short and not secret.
fn describe_pairs(
    noun: &str,
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Vec<(String, bool)> {
    let quote: fn(&str) -> String = if noun == VARIABLE_NOUN { quote_value } else { str::to_owned };
    let mut texts = Vec::new();
    for (key, old) in before {
        texts.push(match after.get(key) {
            None => (format!("{noun} {key} removed"), true),
            Some(new) if new == old => continue,
            Some(new) => {
                let label = format!("{noun} {key}");
                (describe_transition(&label, key, [old, new], quote), false)
            }
        });
    }
    for (key, new) in after.iter().filter(|(key, _)| !before.contains_key(*key)) {
        // Keep masking a secret value when its variable is renamed.
        let was_secret = before.iter().any(|(key, old)| old == new && looks_secret(key, old));
        let value = if was_secret || looks_secret(key, new) { SECRET_PLACEHOLDER } else { new };
        if value.is_empty() || value.len() > MAX_VALUE_LEN {
            texts.push((format!("{noun} {key} added"), false));
        } else {
            texts.push((format!("{noun} {key}={} added", quote(value)), false));
        }
    }
    texts
}

/// Describes changes to the published ports, with one text for each range.
fn describe_ports(noun: &str, before: &[Value], after: &[Value]) -> Vec<(String, bool)> {
    let [(removed, before), (added, after)] =
        [(before, after), (after, before)].map(|(own, other)| {
            let (kept, changed): (Vec<&Value>, Vec<&Value>) =
                own.iter().partition(|port| other.contains(port));
            let (ranges, singles) = PortRange::extract(&changed);
            // The ports that stay decide whether a number alone is ambiguous.
            (ranges, Vec::from_iter(kept.into_iter().chain(singles).cloned()))
        });

    let mut texts = describe_set(noun, Element::Port, &before, &after);
    texts.extend(removed.iter().map(|range| (format!("{noun}s {range} removed"), true)));
    texts.extend(added.iter().map(|range| (format!("{noun}s {range} added"), false)));
    texts
}

/// Describes changes to list elements by name only, except that a changed port is spelled out.
fn describe_set(
    noun: &str,
    element: Element,
    before: &[Value],
    after: &[Value],
) -> Vec<(String, bool)> {
    let named = [before, after].map(|list| {
        list.iter().map(|item| (element.display_names(item), item)).collect::<Vec<_>>()
    });
    let is_ambiguous = |name: &str| {
        named.iter().any(|list| list.iter().filter(|((other, _), _)| other == name).count() > 1)
    };
    let [before, after] = named.each_ref().map(|list| {
        let entries = list.iter().map(|((name, longer), item)| {
            (longer.as_ref().filter(|_| is_ambiguous(name)).unwrap_or(name), *item)
        });
        entries.collect::<BTreeMap<_, _>>()
    });
    let transition = |old, new| {
        format!("{noun} {} → {}", element.short_notation(old), element.short_notation(new))
    };
    let [removed, added] = [(&before, &after), (&after, &before)].map(|(own, other)| {
        Vec::from_iter(
            own.iter()
                .filter(|(name, item)| other.get(*name) != Some(*item))
                .map(|(_, item)| *item),
        )
    });
    if let (Element::Port, &[old], &[new]) = (element, &removed[..], &added[..]) {
        return vec![(transition(old, new), false)];
    }
    let old = before.iter().filter_map(|(name, item)| match after.get(name) {
        None => Some((format!("{noun} {name} removed"), true)),
        Some(new) if new != item && element == Element::Port => {
            Some((transition(item, new), false))
        }
        Some(new) => (new != item).then(|| (format!("{noun} {name} changed"), false)),
    });
    let added = after.keys().filter(|name| !before.contains_key(*name));
    old.chain(added.map(|name| (format!("{noun} {name} added"), false))).collect()
}

/// Describes a change to a single value, such as `update parallelism 1 → 2`.
fn describe_value(label: &str, name: &str, field: &Field, before: &Value, after: &Value) -> String {
    // Hide commands, including health checks, because their arguments can contain secrets.
    if field.kind == Kind::CommandLine {
        return format!("{label} changed");
    }
    let display = |value: &Value, other: &Value| match value {
        Value::Null if other.is_boolean() && !field.is_zero_significant => false.to_string(),
        Value::Null => format_value(field, &field.default_value()),
        value => format_value(field, value),
    };
    describe_transition(
        label,
        name,
        [&display(before, after), &display(after, before)],
        str::to_owned,
    )
}

/// Formats `label old → new`, but omits values that are long or look like secrets.
fn describe_transition(
    label: &str,
    name: &str,
    [old, new]: [&str; 2],
    quote: fn(&str) -> String,
) -> String {
    let is_masked = |value: &str| value.contains(SECRET_PLACEHOLDER) || looks_secret(name, value);
    if is_masked(old) || is_masked(new) {
        format!("{label} changed (masked)")
    } else if old.len().max(new.len()) > MAX_VALUE_LEN {
        format!("{label} changed")
    } else {
        format!("{label} {} → {}", quote(old), quote(new))
    }
}

fn format_value(field: &Field, value: &Value) -> String {
    if let Some(quantity) = field.quantity(value) {
        return quantity.to_string();
    }
    match value {
        Value::Null if matches!(field.fallback, Fallback::Inherited(_)) => "default".into(),
        Value::Null => "none".into(),
        Value::Array(items) if items.is_empty() => "none".into(),
        Value::String(text) if text.is_empty() => "empty".into(),
        // The engine stores ratios as 32-bit floats.
        _ if value.is_f64() => (value.as_f64().unwrap_or_default() as f32).to_string(),
        _ => as_words(value),
    }
}

/// Formats a value without the punctuation of JSON, such as `Kind=gpu Value=2`.
fn as_words(value: &Value) -> String {
    let field = |(name, value): (&String, &Value)| match value {
        Value::Object(_) => as_words(value),
        _ => format!("{name}={}", as_words(value)),
    };
    match value {
        Value::Array(items) => Vec::from_iter(items.iter().map(as_words)).join(" and "),
        Value::Object(fields) => Vec::from_iter(fields.iter().map(field)).join(" "),
        _ => plain_text(value),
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
    fn platforms_are_left_out_when_they_come_with_an_image() {
        let spec = |image: &str, architectures: &[&str]| {
            let platform = |architecture| json!({ "Architecture": architecture, "OS": "linux" });
            let platforms = Vec::from_iter(architectures.iter().map(platform));
            json!({ "TaskTemplate": {
                "ContainerSpec": { "Image": image }, "Placement": { "Platforms": platforms } } })
        };
        let before = spec("api:1", &[]);
        assert_eq!(differences(&before, &spec("api:2", &["amd64"])), ["image api:1 → api:2"]);
        assert_eq!(
            differences(&before, &spec("api:1", &["amd64", "arm64"])),
            ["platforms any → linux/amd64 or linux/arm64"]
        );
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
        let tcp = port(53, 18053, "tcp");
        let udp = port(53, 18053, "udp");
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
        assert_eq!(
            describe(json!([tcp]), json!([port(54, 18053, "tcp")])),
            ["port 18053:53 → 18053:54"]
        );
    }

    #[test]
    fn known_networks_and_nodes_are_named() {
        let [known, unknown, node] = ["k", "u", "n"].map(|letter| letter.repeat(25));
        let before = json!({ "TaskTemplate": {
            "Networks": [{ "Target": known }, { "Target": unknown }] } });
        let after = json!({ "TaskTemplate": {
            "Placement": { "Constraints": [format!("node.id == {node}")] } } });
        let names = [(&known, "backend"), (&node, "node3")];
        let name_of = |id: &str| names.iter().find(|(own, _)| *own == id).map(|(_, name)| *name);

        let mut texts = Vec::from_iter(
            named_differences(&before, &after, &name_of).into_iter().map(|each| each.text),
        );
        texts.sort();
        assert_eq!(
            texts,
            [
                &format!("constraint node.id == {node} (node3) added"),
                "network backend removed",
                "network uuuuuuuuuuuu removed",
            ]
        );
    }

    #[test]
    fn range_of_ports_is_one_change() {
        let spec = |first: u64, single: u64| {
            let numbers = (first..first + 60).chain([single]);
            let ports =
                numbers.map(|n| json!({ "TargetPort": n, "PublishedPort": n, "Protocol": "udp" }));
            json!({ "EndpointSpec": { "Ports": Vec::from_iter(ports) } })
        };
        assert_eq!(
            differences(&spec(41_000, 53), &spec(42_000, 53)),
            [
                "ports 41000-41059 → 41000-41059/udp removed",
                "ports 42000-42059 → 42000-42059/udp added"
            ]
        );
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
        let descriptions = differences(&with_hosts(&["a b", "c b"]), &with_hosts(&["c b", "a b"]));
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
    fn omitted_ulimit_bound_is_shown_as_zero() {
        let spec =
            |limit: Value| json!({ "TaskTemplate": { "ContainerSpec": { "Ulimits": [limit] } } });
        let before = spec(json!({ "Name": "core", "Soft": 1, "Hard": 2 }));
        let after = spec(json!({ "Name": "core", "Hard": 2 }));
        assert_eq!(differences(&before, &after), ["ulimit core 1:2 → 0:2"]);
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
