//! Fingerprints of task templates: they tell which spec a task was made from.

use std::{
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
};

use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, SeqAccess, Visitor},
};
use serde_json::{Value, value::RawValue};

/// The parts of a task template that the engine replaces tasks for. Placement is left out: it keeps tasks
/// that still meet it (swarmkit `orchestrator/task.go`); so is `Runtime`, which tasks lack (measured on
/// 20.10, 26.1 and 28.5).
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TemplateParts<'a> {
    /// The part about the container.
    #[serde(borrow)]
    pub container_spec: Option<&'a RawValue>,
    /// Reservations and limits.
    #[serde(borrow)]
    pub resources: Option<&'a RawValue>,
    /// When tasks start again.
    #[serde(borrow)]
    pub restart_policy: Option<&'a RawValue>,
    /// The networks that tasks join.
    #[serde(borrow)]
    pub networks: Option<&'a RawValue>,
    /// Where logs go.
    #[serde(borrow)]
    pub log_driver: Option<&'a RawValue>,
    /// Counter of forced updates.
    pub force_update: u64,
}

impl TemplateParts<'_> {
    /// Compares by value: a proxy may have written one list anew.
    pub fn fingerprint(&self) -> u64 {
        let mut hasher = DefaultHasher::new();
        let parts = [
            self.container_spec,
            self.resources,
            self.restart_policy,
            self.networks,
            self.log_driver,
        ];
        for part in parts {
            part.map(ValueHash::of).hash(&mut hasher);
        }
        self.force_update.hash(&mut hasher);
        hasher.finish()
    }
}

/// Fingerprint of the task template in a spec, as tasks made from it have it; none if it can't be read.
pub fn template_of(spec: &Value) -> Option<u64> {
    let text = spec["TaskTemplate"].to_string();
    serde_json::from_str::<TemplateParts<'_>>(&text).ok().map(|parts| parts.fingerprint())
}

/// Fingerprint of the endpoint spec in a service's spec: its ports, and whether it has an address. Tasks keep the one
/// that was in force when they were made, and the engine replaces them once it is another (measured on 26.1; swarmkit
/// `orchestrator/task.go`).
pub fn endpoint_of(spec: &str) -> u64 {
    #[derive(Default, Deserialize)]
    struct EndpointPart<'a> {
        #[serde(rename = "EndpointSpec", borrow, default)]
        endpoint: Option<&'a RawValue>,
    }
    let read: EndpointPart<'_> = serde_json::from_str(spec).unwrap_or_default();
    hash(read.endpoint.map(ValueHash::of)).0
}

/// Hash of a value: the same however it is spaced, escaped and ordered.
#[derive(Hash, PartialEq, Eq, Debug)]
struct ValueHash(u64);

fn hash(of: impl Hash) -> ValueHash {
    let mut hasher = DefaultHasher::new();
    of.hash(&mut hasher);
    ValueHash(hasher.finish())
}

impl ValueHash {
    /// A fingerprint of JSON; of its text if it can't be parsed.
    pub fn of(raw: &RawValue) -> Self {
        serde_json::from_str(raw.get()).unwrap_or_else(|_| hash(raw.get()))
    }
}

impl<'de> Deserialize<'de> for ValueHash {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        from.deserialize_any(Reader)
    }
}

struct Reader;

impl<'de> Visitor<'de> for Reader {
    type Value = ValueHash;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<ValueHash, E> {
        Ok(hash(()))
    }

    fn visit_bool<E>(self, is: bool) -> Result<ValueHash, E> {
        Ok(hash(is))
    }

    fn visit_u64<E>(self, n: u64) -> Result<ValueHash, E> {
        Ok(hash(n))
    }

    fn visit_i64<E>(self, n: i64) -> Result<ValueHash, E> {
        Ok(hash(n))
    }

    fn visit_f64<E>(self, n: f64) -> Result<ValueHash, E> {
        Ok(hash(n.to_bits()))
    }

    fn visit_str<E>(self, text: &str) -> Result<ValueHash, E> {
        Ok(hash(text))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut all: A) -> Result<ValueHash, A::Error> {
        let mut hasher = DefaultHasher::new();
        while let Some(ValueHash(one)) = all.next_element()? {
            one.hash(&mut hasher);
        }
        Ok(ValueHash(hasher.finish()))
    }

    /// Also a number of more digits, which serde_json gives as a map of its text.
    fn visit_map<A: MapAccess<'de>>(self, mut all: A) -> Result<ValueHash, A::Error> {
        let mut sum = 0_u64;
        while let Some((name, value)) = all.next_entry::<ValueHash, ValueHash>()? {
            // Engines of different versions write these or leave them out; only `Init` tells false from nothing.
            if value == hash(()) || value == hash(false) && name != hash("Init") {
                continue;
            }
            sum = sum.wrapping_add(hash((name, value)).0);
        }
        Ok(hash(("map", sum)))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_template_is_the_same_through_engines_of_all_versions() {
        let of =
            |container| template_of(&json!({ "TaskTemplate": { "ContainerSpec": container } }));
        let old = of(json!({ "Privileges": {} }));
        assert_eq!(old, of(json!({ "Privileges": { "NoNewPrivileges": false, "Seccomp": null } })));
        assert_ne!(old, of(json!({ "Privileges": { "NoNewPrivileges": true } })));
        assert_ne!(old, of(json!({ "Privileges": {}, "Init": false })));
    }
}
