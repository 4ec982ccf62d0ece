//! Converts the output of `docker compose config` into a file that `docker stack deploy` reads.
//!
//! Compose has already merged the files and expanded every short syntax. Each key is removed from
//! its output when it is translated, and whatever remains is reported as dropped. Settings that
//! Swarm has but the stack format lacks are added to the recorded specs afterward.

mod mounts;
mod service;

use std::{collections::BTreeMap, fmt};

use serde_json::{Map, Value, json};
use skep_cluster::spec::plain_text;

use super::{
    FORMAT_VERSION, is_blank, leaf_paths, put, put_nonempty, take, take_list, take_map, take_text,
    writer::to_compose_yaml,
};
use crate::{
    plan::{Blocker, Dependency, Recording, Warning, WarningId, dropped_key_warning, name_of},
    spec::StackObject,
};

/// The environment variable that points to the directory of the [`Attachment`] files while Docker
/// reads the converted file.
pub const ATTACHMENT_DIR_VARIABLE: &str = "SKEP_ATTACHMENT_DIR";

/// The keys that Compose and the stack format share, by top-level section.
const SHARED_KEYS: [(&str, &[&str]); 4] = [
    ("networks", &["driver", "driver_opts", "internal", "attachable", "ipam.driver"]),
    ("volumes", &["driver", "driver_opts"]),
    ("configs", &["file", "template_driver"]),
    ("secrets", &["file", "template_driver", "driver", "driver_opts"]),
];

/// The content of a config or secret that has no file. It may be sensitive.
#[derive(Clone, PartialEq, Eq)]
pub enum Attachment {
    Text(String),
    /// The value of the named variable.
    Variable(String),
}

/// A setting that Swarm lacks, and that can't be dropped safely.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unsupported {
    NoImage,
    HostAddress {
        address: String,
        port: String,
    },
    PortRange(String),
    NetworkMode(String),
    VolumesFrom,
    MountType(String),
    /// A security option that restricts the container. Holds its name.
    SecurityOption(String),
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoImage => f.write_str("Swarm can't build images. Push one, and set image"),
            Self::HostAddress { address, port } => write!(
                f,
                "port {port} would be published on every address, not only on {address}. Remove \
                 the port or its address"
            ),
            Self::PortRange(range) => {
                write!(f, "Swarm can't choose a port from {range}. Publish a single port")
            }
            Self::NetworkMode(mode) => {
                write!(f, "Swarm has no network_mode {mode}. Use networks instead")
            }
            Self::VolumesFrom => {
                f.write_str("Swarm has no volumes_from. Mount the volumes by name")
            }
            Self::MountType(kind) => write!(f, "a stack can't have a mount of type {kind}"),
            Self::SecurityOption(name) => {
                write!(f, "its tasks would run without the security option {name}")
            }
        }
    }
}

/// A Compose project converted to the stack format, plus the settings that the
/// format can't express.
#[derive(Default)]
pub struct Conversion {
    /// The file for `docker stack deploy`.
    pub text: String,
    /// The files that `text` expects in the directory [`ATTACHMENT_DIR_VARIABLE`], by name.
    pub attachments: BTreeMap<String, Attachment>,
    pub blockers: Vec<Blocker>,
    pub warnings: Vec<Warning>,
    /// The dependencies of each service. Services have their full names.
    pub dependencies: BTreeMap<String, Vec<Dependency>>,
    /// The fields to add to the spec of each service.
    additions: BTreeMap<String, Value>,
}

struct Converter<'s> {
    stack: &'s str,
    result: Conversion,
    /// The top-level networks, to which `network_mode` may add one.
    networks: Map<String, Value>,
    /// Maps each dropped key to the names of the objects that set it.
    dropped: BTreeMap<String, Vec<String>>,
}

impl Conversion {
    /// Converts `project`, which Compose has resolved for `stack`.
    pub fn new(stack: &str, project: &Value) -> Self {
        let mut project = unescaped(project);
        let mut converter = Converter {
            stack,
            result: Self::default(),
            networks: Map::new(),
            dropped: BTreeMap::new(),
        };
        let mut document = json!({ "version": FORMAT_VERSION });
        for (section, keys) in SHARED_KEYS {
            let objects = take_map(&mut project, section).into_iter().map(|(key, object)| {
                let object = converter.object(section, keys, &key, object);
                (key, object)
            });
            put_nonempty(&mut document, section, objects.collect::<Map<_, _>>());
        }
        converter.networks = take_map(&mut document, "networks");
        put(&mut document, "services", converter.services(take_map(&mut project, "services")));
        put_nonempty(&mut document, "networks", std::mem::take(&mut converter.networks));
        take(&mut project, "name");
        converter.drop_unconverted("the project", "", &project);

        let Converter { mut result, dropped, .. } = converter;
        for (key, objects) in dropped {
            result.warnings.push(dropped_key_warning(&key, &objects));
        }
        // The writer escapes every `$`, so the only reference to a variable is added afterward.
        result.text = to_compose_yaml(&document, &|_| None).replace(
            &format!("file: {ATTACHMENT_DIR_VARIABLE}/"),
            &format!("file: ${{{ATTACHMENT_DIR_VARIABLE}}}/"),
        );
        result
    }

    /// Adds the settings that the stack format can't express to `recording`, the recorded deploy of
    /// the converted file. Also adds the warnings, blockers and dependencies.
    pub fn complete(self, recording: &mut Recording) {
        for write in recording.writes.iter_mut().filter(|w| w.kind == StackObject::Service) {
            if let Some(additions) = self.additions.get(name_of(&write.body)) {
                merge(&mut write.body, additions);
            }
        }
        recording.warnings.extend(self.warnings);
        recording.blockers.extend(self.blockers);
        recording.dependencies = self.dependencies;
    }
}

impl Converter<'_> {
    /// Converts a network, volume, config or secret.
    fn object(&mut self, section: &str, keys: &[&str], key: &str, mut object: Value) -> Value {
        let mut output = Value::from(Map::new());
        // `bridge` is Compose's single-host driver. Drop it, so that Swarm defaults to `overlay`.
        if section == "networks" && object["driver"] == "bridge" {
            take(&mut object, "driver");
            let text = format!("Network {key} uses the overlay driver instead of bridge.");
            self.result.warnings.push(Warning::note(WarningId::BridgeBecomesOverlay, text));
        }
        for path in ["name", "external", "labels"].iter().chain(keys) {
            put_nonempty(&mut output, path, take(&mut object, path));
        }
        let owner = format!("{} {key}", section.trim_end_matches('s'));
        let mut subnets = Vec::new();
        for mut pool in take_list(&mut object, "ipam.config") {
            subnets.extend(take(&mut pool, "subnet").as_str().map(|net| json!({ "subnet": net })));
            self.drop_unconverted(&owner, "ipam.config.", &pool);
        }
        put_nonempty(&mut output, "ipam.config", subnets);
        let content = take(&mut object, "content");
        let variable = take(&mut object, "environment");
        let attachment = match (content, variable) {
            (_, Value::String(name)) => Some(Attachment::Variable(name)),
            (Value::String(text), _) => Some(Attachment::Text(text)),
            _ => None,
        };
        if let Some(attachment) = attachment {
            let file = format!("attachment-{}", self.result.attachments.len());
            put(&mut output, "file", format!("{ATTACHMENT_DIR_VARIABLE}/{file}"));
            self.result.attachments.insert(file, attachment);
        }
        self.drop_unconverted(&owner, "", &object);
        output
    }

    /// Reports each key that remains in `rest` as dropped, prefixed with `prefix`.
    fn drop_unconverted(&mut self, owner: &str, prefix: &str, rest: &Value) {
        for (key, value) in rest.as_object().into_iter().flatten() {
            match value {
                _ if key.starts_with("x-") || is_blank(value) => {}
                // Other keys of these sections are translated, so name the dropped ones exactly.
                Value::Object(_) if prefix.is_empty() && ["deploy", "ipam"].contains(&&**key) => {
                    let paths = leaf_paths(value).into_iter();
                    for path in paths.filter(|p| !p.split('.').any(|k| k.starts_with("x-"))) {
                        self.drop_key(owner, format!("{key}.{path}"));
                    }
                }
                _ => self.drop_key(owner, format!("{prefix}{key}")),
            }
        }
    }

    fn drop_key(&mut self, owner: &str, key: String) {
        let owners = self.dropped.entry(key).or_default();
        if !owners.iter().any(|other| other == owner) {
            owners.push(owner.to_owned());
        }
    }
}

/// Undoes the doubling of `$`, which Compose applies to all of its output.
fn unescaped(value: &Value) -> Value {
    let text = |text: &str| text.replace("$$", "$");
    match value {
        Value::String(string) => text(string).into(),
        Value::Array(items) => items.iter().map(unescaped).collect(),
        Value::Object(map) => {
            map.iter().map(|(key, value)| (text(key), unescaped(value))).collect()
        }
        other => other.clone(),
    }
}

/// Adds `additions` to `spec`. An element of a list is merged into the element that has the same
/// target or variable name, and is otherwise appended.
fn merge(spec: &mut Value, additions: &Value) {
    let identity = |item: &Value| match item.as_str() {
        Some(text) => text.split('=').next().unwrap_or_default().to_owned(),
        None => plain_text(&item["Target"]),
    };
    match (spec, additions) {
        (Value::Object(spec), Value::Object(additions)) => {
            for (name, value) in additions {
                merge(spec.entry(name).or_insert(Value::Null), value);
            }
        }
        (Value::Array(items), Value::Array(additions)) => {
            for addition in additions {
                match items.iter_mut().find(|item| identity(item) == identity(addition)) {
                    Some(item) => merge(item, addition),
                    None => items.push(addition.clone()),
                }
            }
        }
        (spec, additions) => *spec = additions.clone(),
    }
}

/// Returns a number that Compose prints either as a number or as a string.
fn number(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| value.as_str()?.parse().ok())
}

/// Returns file permissions. Newer versions of Compose print them as an octal string.
fn file_mode(value: &Value) -> Option<u64> {
    value.as_u64().or_else(|| u64::from_str_radix(value.as_str()?, 8).ok())
}

/// Removes a list and returns its elements as text.
fn take_texts(root: &mut Value, path: &str) -> Vec<String> {
    take_list(root, path).iter().map(plain_text).collect()
}

/// Removes a string and returns it, unless it is empty.
fn take_nonempty_text(root: &mut Value, path: &str) -> Option<String> {
    Some(take_text(root, path)).filter(|text| !text.is_empty())
}
