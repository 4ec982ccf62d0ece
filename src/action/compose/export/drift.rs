//! Expresses a stack's drift as a Compose file that overrides the deployed one.
//!
//! Both states are exported, and the result is their difference under Docker's merge rules: maps
//! are merged, lists are extended, and nothing can be removed.

use serde_json::{Map, Value, json};
use skep_cluster::{
    Drift, Store,
    spec::{align_notation, items},
};

use super::{ConfigStyle, Exporter, StackSource};
use crate::{
    compose::{
        put, put_nonempty,
        writer::{comment, inline, to_compose_yaml},
    },
    spec::mask_document,
};

/// The lists whose order matters. Some versions of Docker append to them instead of replacing them.
const COMMAND_LINES: [&str; 3] = ["command", "entrypoint", "test"];

/// A Compose file with the changes since the last deploy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriftOverride {
    /// The file, which starts with a comment that lists `manual_edits`.
    pub text: String,
    /// The changes that an override can't express.
    pub manual_edits: Vec<String>,
}

impl DriftOverride {
    /// Builds the override. Unless `reveal` is set, sensitive values are masked.
    pub fn new(drift: &Drift, store: &Store, reveal: bool) -> Self {
        let networks = store.networks().map(|network| {
            let labels = network.labels.iter().map(|(key, value)| (key.to_string(), json!(value)));
            (
                network.id.to_string(),
                json!({ "Name": network.name, "Labels": Map::from_iter(labels) }),
            )
        });
        let stack = drift.stack.to_string();
        let source = StackSource { stack, networks: networks.collect(), ..StackSource::default() };
        let mut exporter = Exporter::new(&source, ConfigStyle::External);

        // Export the deployed specs first, so that their objects get the keys that the
        // user's file uses.
        let is_unchanged = |name: &str| drift.services.iter().all(|other| *other.name != *name);
        let members = store.services().filter(|s| s.stack.as_ref() == Some(&drift.stack));
        let unchanged = members.filter(|service| is_unchanged(&service.name));
        let unchanged = unchanged.filter_map(|service| serde_json::from_str(&service.spec).ok());
        let unchanged: Vec<Value> =
            unchanged.map(|spec| exporter.comparable_service(&spec)).collect();
        let old: Vec<Value> =
            drift.services.iter().map(|s| exporter.comparable_service(&s.specs[0])).collect();
        let defined = SECTIONS.map(|section| exporter.section(section));
        let known_omissions = exporter.omissions.len();
        // Docker merges an override's entries by their exact spelling.
        let mut new: Vec<Value> = drift
            .services
            .iter()
            .map(|s| exporter.comparable_service(&align_notation(&s.specs[1], &s.specs[0])))
            .collect();

        let mut document = json!({ "services": {} });
        let renamed = undo_rotations(&old, &mut new, &unchanged);
        let omitted = exporter.omissions[known_omissions..].iter();
        let mut manual_edits: Vec<String> =
            omitted.map(|lost| format!("no key exists for {lost}")).collect();
        for ((service, old), new) in drift.services.iter().zip(&old).zip(&new) {
            let key = source.unprefixed(&service.name).unwrap_or(&service.name);
            let mut shown = new.clone();
            if !reveal {
                let mut spec = service.specs[1].clone();
                mask_document(&mut spec);
                let masked = exporter.comparable_service(&spec);
                for key in [
                    "environment",
                    "labels",
                    "logging",
                    "healthcheck",
                    "command",
                    "entrypoint",
                    "deploy",
                ] {
                    put(&mut shown, key, masked[key].clone());
                }
            }
            let changes =
                difference(&format!("services.{key}"), [old, new, &shown], &mut manual_edits);
            if let (Some(changes), Some(Value::Object(services))) =
                (changes, document.get_mut("services"))
            {
                services.insert(key.to_owned(), changes);
            }
        }
        for (section, defined) in SECTIONS.into_iter().zip(defined) {
            let mut added = exporter.section(section);
            // Whatever belongs to the stack is defined in its files already.
            added.retain(|key, entry| !defined.contains_key(key) && entry["external"] == true);
            for (_, old_key, new_key) in renamed.iter().filter(|(kind, ..)| *kind == section) {
                let mut entry = added.shift_remove(new_key).unwrap_or_default();
                if entry["name"].is_null() {
                    entry = json!({ "external": true, "name": new_key });
                }
                added.entry(old_key).or_insert(entry);
            }
            put_nonempty(&mut document, section, added);
        }
        let mut text = String::new();
        if !manual_edits.is_empty() {
            text += &(comment(
                "An override can't express these changes. Make them in the stack's file:",
            ) + "\n");
            text.extend(manual_edits.iter().map(|edit| comment(&format!("- {edit}")) + "\n"));
        }
        Self { text: text + &to_compose_yaml(&document, &|_| None), manual_edits }
    }
}

const SECTIONS: [&str; 4] = ["networks", "volumes", "configs", "secrets"];

impl Exporter<'_> {
    /// Returns the Compose service for `spec` in a form that can be compared, or null for no spec.
    fn comparable_service(&mut self, spec: &Value) -> Value {
        if spec.is_null() {
            return Value::Null;
        }
        let mut service = self.service(self.source.service_key(spec), spec);
        // An export leaves the default out, but an override may have to state it.
        if spec["Mode"]["Replicated"]["Replicas"] == 1 {
            put(&mut service, "deploy.replicas", 1);
        }
        let networks = match service["networks"].clone() {
            Value::Null => json!({ "default": null }),
            Value::Array(keys) => {
                keys.iter().filter_map(Value::as_str).map(|key| (key, Value::Null)).collect()
            }
            map => map,
        };
        put(&mut service, "networks", networks);
        service
    }
}

/// Finds the rotated secrets and configs, which every service has replaced with another at the same
/// path. Restores the old references in `new`, and returns `(section, old key, new key)`
/// for each rotation.
fn undo_rotations(
    old: &[Value],
    new: &mut [Value],
    unchanged: &[Value],
) -> Vec<(&'static str, String, String)> {
    let field = |entry: &Value, name: &str| {
        let text = entry[name].as_str().or(entry["source"].as_str()).or(entry.as_str());
        text.unwrap_or_default().to_owned()
    };
    let mut renamed = Vec::new();
    for section in ["configs", "secrets"] {
        let uses = |service: &Value, key: &str| {
            items(&service[section]).iter().any(|entry| field(entry, "source") == key)
        };
        let in_use = |key: &str, new: &[Value]| {
            new.iter().chain(unchanged).any(|service| uses(service, key))
        };
        let current = new.to_vec();
        for (old, new) in old.iter().zip(new.iter_mut()) {
            let entries = new.get_mut(section).and_then(Value::as_array_mut);
            for entry in entries.into_iter().flatten() {
                let mut earlier = items(&old[section]).iter();
                let Some(earlier) =
                    earlier.find(|old| field(old, "target") == field(entry, "target"))
                else {
                    continue;
                };
                let rename = (section, field(earlier, "source"), field(entry, "source"));
                let is_ambiguous = renamed.iter().any(|other: &(_, String, String)| {
                    (other.0, &other.1) == (section, &rename.1) && other.2 != rename.2
                });
                if !in_use(&rename.1, &current) && !is_ambiguous {
                    *entry = earlier.clone();
                    renamed.extend((!renamed.contains(&rename)).then_some(rename));
                }
            }
        }
    }
    renamed
}

/// Returns the override that turns `old` into `new`. Its values come from `shown`, a copy of `new`
/// that may be masked. Changes that an override can't express are added to `manual`.
fn difference(
    path: &str,
    [old, new, shown]: [&Value; 3],
    manual: &mut Vec<String>,
) -> Option<Value> {
    let key = path.rsplit('.').next().unwrap_or_default();
    let is_service = path.matches('.').count() == 1;
    match (old, new) {
        _ if old == new => None,
        (Value::Null, _) => Some(shown.clone()),
        (_, Value::Null)
            if is_service
                || !old.is_object() && !old.is_array()
                || COMMAND_LINES.contains(&key) =>
        {
            manual.push(format!("remove {path}"));
            None
        }
        (Value::Object(old_map), Value::Object(_) | Value::Null) => {
            let mut changes = Map::new();
            let new_map = new.as_object().cloned().unwrap_or_default();
            for name in new_map.keys().chain(old_map.keys().filter(|k| !new_map.contains_key(*k))) {
                let path = format!("{path}.{name}");
                let values = [&old[name], &new[name], &shown[name]];
                match (old_map.get(name), new_map.get(name)) {
                    (None, Some(Value::Null)) => _ = changes.insert(name.clone(), Value::Null),
                    (Some(Value::Null), None) => manual.push(format!("remove {path}")),
                    _ => {
                        changes.extend(difference(&path, values, manual).map(|v| (name.clone(), v)))
                    }
                }
            }
            // The default network applies only while a service names no other.
            let keeps_default = key == "networks" && new_map.contains_key("default");
            if keeps_default && !changes.is_empty() {
                changes.entry("default").or_insert(Value::Null);
            }
            (!changes.is_empty()).then(|| changes.into())
        }
        _ if COMMAND_LINES.contains(&key) => {
            manual.push(format!("set {path} to {}", inline(shown)));
            None
        }
        (Value::Array(old), Value::Array(_) | Value::Null) => {
            let removed = old.iter().filter(|entry| !items(new).contains(entry));
            manual.extend(removed.map(|entry| format!("remove {} from {path}", inline(entry))));
            let added: Vec<Value> =
                items(new).iter().filter(|e| !old.contains(e)).cloned().collect();
            (!added.is_empty()).then(|| added.into())
        }
        _ => Some(shown.clone()),
    }
}
