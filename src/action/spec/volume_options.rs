//! Detects changed driver options of named volumes.
//!
//! A node uses the options only when it creates a volume. An existing volume is mounted as it is.

use std::fmt;

use serde_json::{Map, Value};
use skep_cluster::{SECRET_PLACEHOLDER, looks_secret};

/// A named volume whose driver or driver options differ from those in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct VolumeChange {
    /// The name of the volume.
    pub volume: String,
    /// The options that differ, with secrets masked.
    pub options: Vec<OptionChange>,
}

/// The old and new value of one driver option. `None` means that the option is not set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OptionChange {
    /// The name of the option, or `driver`.
    pub name: String,
    /// The value in use.
    pub old: Option<String>,
    /// The planned value.
    pub new: Option<String>,
}

impl VolumeChange {
    /// Compares the volumes in `spec` with the first of the `current` specs that mounts each one.
    pub fn find(spec: &Value, current: &[&Value]) -> Vec<Self> {
        let mut changes = Vec::new();
        for (volume, new) in volumes(spec) {
            let mut in_use = current.iter().flat_map(|spec| volumes(spec));
            let Some((_, old)) = in_use.find(|(name, _)| *name == volume) else { continue };
            let old = options(old);
            let new = options(new);
            let names = old.keys().chain(new.keys().filter(|name| !old.contains_key(*name)));
            let options = names.filter(|name| old.get(*name) != new.get(*name)).map(|name| {
                let masked_value = |options: &Map<String, Value>| {
                    options.get(name).and_then(Value::as_str).map(|value| masked(name, value))
                };
                OptionChange {
                    name: name.clone(),
                    old: masked_value(&old),
                    new: masked_value(&new),
                }
            });
            let change = Self { volume: volume.to_owned(), options: options.collect() };
            if !change.options.is_empty() && !changes.contains(&change) {
                changes.push(change);
            }
        }
        changes
    }
}

impl fmt::Display for VolumeChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let options = self.options.iter().map(|OptionChange { name, old, new }| {
            let [old, new] = [old, new].map(|value| value.as_deref().unwrap_or("(unset)"));
            format!("{name} {old} → {new}")
        });
        write!(
            f,
            "Nodes that already have volume {} ignore its new options ({}). Rename the volume to \
             apply them.",
            self.volume,
            options.collect::<Vec<_>>().join("; ")
        )
    }
}

/// Returns the name and `DriverConfig` of each named volume that a service mounts.
fn volumes(spec: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let mounts = spec["TaskTemplate"]["ContainerSpec"]["Mounts"].as_array().into_iter().flatten();
    mounts.filter(|mount| mount["Type"] == "volume").filter_map(|mount| {
        let name = mount["Source"].as_str().filter(|name| !name.is_empty())?;
        Some((name, &mount["VolumeOptions"]["DriverConfig"]))
    })
}

fn options(config: &Value) -> Map<String, Value> {
    let mut options = config["Options"].as_object().cloned().unwrap_or_default();
    let driver = config["Name"].as_str().filter(|name| !name.is_empty()).unwrap_or("local");
    options.insert("driver".into(), driver.into());
    options
}

/// Hides a value that is or contains a secret, such as the CIFS options `username=a,password=b`.
fn masked(name: &str, value: &str) -> String {
    let mut pairs = value.split(',').filter_map(|pair| pair.split_once('='));
    let is_secret = looks_secret(name, value) || pairs.any(|(key, value)| looks_secret(key, value));
    if is_secret { SECRET_PLACEHOLDER } else { value }.to_owned()
}
