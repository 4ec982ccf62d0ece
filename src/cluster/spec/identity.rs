//! Defines when two elements of a list are the same entry, however they are spelled.
//!
//! Flags, the form, merges and diffs all use this definition. Stored hashes don't depend on it.

use std::{collections::BTreeSet, net::IpAddr};

use serde_json::Value;
use skep_base::sort::SharedSort;

use super::{
    element::{Element, protocol, published_port},
    path::{clean_path, plain_text as text},
};

/// The directory that the relative target of a secret starts from.
pub(super) const SECRETS_DIR: &str = "/run/secrets";

/// The platform under which a manifest lists its attestations. No node has it.
const ATTESTATION_PLATFORM: &str = "unknown/unknown";

impl Element {
    /// Returns the value that all spellings and versions of an entry share.
    pub fn identity(self, item: &Value) -> String {
        match self {
            Self::Capability => capability(&text(item)),
            Self::Constraint => constraint(&text(item)),
            Self::Host => {
                let line = text(item);
                let mut fields = line.split_whitespace();
                let address = fields.next().unwrap_or_default();
                // The engine ignores all names of a line but the first.
                host(address, fields.next().unwrap_or_default())
            }
            Self::Mount => clean_path(&self.key(item)),
            Self::Platform => {
                format!("{}/{}", text(&item["OS"]), text(&item["Architecture"])).to_lowercase()
            }
            // Several published ports can lead to one target.
            Self::Port => match published_port(item) {
                Some(number) => format!("{number}/{}", protocol(item)),
                None => self.key(item),
            },
            Self::Resource if item["DiscreteResourceSpec"].is_null() => item.to_string(),
            // A rotated secret or config has a new name, but the same file.
            Self::Secret | Self::Config => match item["File"]["Name"].as_str() {
                Some(file) if file.starts_with('/') => clean_path(file),
                Some(file) if self == Self::Secret => clean_path(&format!("{SECRETS_DIR}/{file}")),
                Some(file) => clean_path(&format!("/{file}")),
                None => self.key(item),
            },
            Self::Ulimit => self.key(item).to_lowercase(),
            Self::Plain
            | Self::Env
            | Self::Group
            | Self::Network
            | Self::Preference
            | Self::Resource => self.key(item),
        }
    }

    /// Returns true if the order of different entries has no effect.
    pub fn is_unordered(self) -> bool {
        !matches!(self, Self::Plain | Self::Preference)
    }

    /// Returns true if only the last version of a repeated entry has an effect. In other lists, a
    /// repetition is an error or has an effect of its own.
    pub fn last_wins(self) -> bool {
        use Element::{Capability, Constraint, Env, Group, Platform, Ulimit};
        matches!(self, Capability | Constraint | Env | Group | Platform | Ulimit)
    }

    /// Returns the elements of `list` that have an effect.
    pub fn effective(self, list: &[Value]) -> Vec<&Value> {
        if !self.last_wins() {
            return list.iter().collect();
        }

        let mut seen = BTreeSet::new();
        let mut entries =
            Vec::from_iter(list.iter().rev().filter(|item| seen.insert(self.identity(item))));
        entries.reverse();
        // An empty list would allow every platform.
        if self == Self::Platform && entries.len() > 1 {
            entries.retain(|item| self.identity(item) != ATTESTATION_PLATFORM);
        }
        entries
    }

    /// Returns the index of the version of `item` in `list` that has an effect.
    pub fn position(self, list: &[Value], item: &Value) -> Option<usize> {
        let identity = self.identity(item);
        let is_same = |other: &Value| self.identity(other) == identity;
        if self.last_wins() {
            list.iter().rposition(is_same)
        } else {
            list.iter().position(is_same)
        }
    }

    /// Adds `new` to `list`, in place of all other versions of that entry.
    pub fn put(self, list: &mut Vec<Value>, new: Value) {
        let identity = self.identity(&new);
        if self == Self::Host {
            release_host_name(list, &identity);
        }

        let index = self.position(list, &new).unwrap_or(list.len());
        let later = list.split_off(index);
        let is_other = |item: &Value| self.identity(item) != identity;
        list.retain(is_other);
        list.push(new);
        list.extend(later.into_iter().filter(is_other));
    }

    /// Returns the effective elements of `list` in a canonical order and spelling. The result is
    /// only for comparisons.
    pub(super) fn meaning(self, list: &[Value]) -> Vec<Value> {
        let mut entries = self.effective(list);
        if self.is_unordered() {
            entries.shared_sort_by_cached_key(|item| self.identity(item));
        }
        entries.into_iter().map(|item| self.canonical(item)).collect()
    }

    fn canonical(self, item: &Value) -> Value {
        let mut canonical = item.clone();
        match self {
            Self::Capability | Self::Constraint | Self::Platform => {
                return self.identity(item).into();
            }
            Self::Host => return text(item).split_whitespace().map(host_field).collect(),
            Self::Mount => {
                if let Some(Value::String(source)) = canonical.get_mut("Source") {
                    *source = clean_path(source);
                }
            }
            _ => {}
        }
        if let Some(name) = self.name_pointer().and_then(|name| canonical.pointer_mut(name)) {
            *name = self.identity(item).into();
        }
        canonical
    }

    /// Returns the JSON pointer of the field that names an entry and has several spellings.
    pub(super) fn name_pointer(self) -> Option<&'static str> {
        match self {
            Self::Mount => Some("/Target"),
            Self::Secret | Self::Config => Some("/File/Name"),
            Self::Ulimit => Some("/Name"),
            _ => None,
        }
    }
}

/// Returns the canonical name of a capability, such as `CAP_NET_ADMIN`.
fn capability(text: &str) -> String {
    let name = text.trim().to_ascii_uppercase();
    let is_complete = name.starts_with("CAP_") || name == "ALL" || name == "RESET";
    if is_complete { name } else { format!("CAP_{name}") }
}

/// Returns the canonical form of a constraint. Only the name of a label is case-sensitive.
fn constraint(text: &str) -> String {
    let split = |operator| text.split_once(operator).map(|(key, value)| (key, operator, value));
    let Some((key, operator, value)) = split("==").or_else(|| split("!=")) else {
        return text.to_owned();
    };

    let key = key.trim();
    let lowercase = key.to_ascii_lowercase();
    let prefix = ["node.labels.", "engine.labels."].into_iter().find(|p| lowercase.starts_with(p));
    let key = match prefix {
        Some(prefix) => format!("{prefix}{}", key.get(prefix.len()..).unwrap_or_default()),
        None => lowercase,
    };
    format!("{key}{operator}{}", value.trim().to_ascii_lowercase())
}

/// Returns the identity of a host. A name can have an address of each family.
fn host(address: &str, name: &str) -> String {
    let family = if address.contains(':') { "IPv6" } else { "IPv4" };
    format!("{} {family}", name.to_ascii_lowercase())
}

/// Returns the canonical form of an address or a name in a hosts file.
fn host_field(field: &str) -> String {
    field.parse::<IpAddr>().map_or_else(|_| field.to_ascii_lowercase(), |ip| ip.to_string())
}

/// Removes the host with `identity` from each line that it shares with other names.
fn release_host_name(lines: &mut [Value], identity: &str) {
    for line in lines {
        let old = text(line);
        let fields = Vec::from_iter(old.split_whitespace());
        let Some((address, names)) = fields.split_first() else { continue };
        let others =
            Vec::from_iter(names.iter().copied().filter(|name| host(address, name) != identity));
        if !others.is_empty() && others.len() < names.len() {
            *line = format!("{address} {}", others.join(" ")).into();
        }
    }
}
