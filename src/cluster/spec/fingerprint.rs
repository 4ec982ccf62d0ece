//! Fingerprints task templates in order to determine which spec a task was created from.

use std::{
    fmt,
    hash::{DefaultHasher, Hash, Hasher},
};

use serde::{
    Deserialize, Deserializer,
    de::{MapAccess, SeqAccess, Visitor},
};
use serde_json::{Value, value::RawValue};

/// The parts of a task template that cause the engine to replace tasks when they change.
///
/// `Placement` is excluded because the engine keeps tasks that still satisfy it (see swarmkit's
/// `orchestrator/task.go`). `Runtime` is excluded because tasks do not have it (observed on 20.10,
/// 26.1 and 28.5).
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TemplateParts<'a> {
    #[serde(borrow)]
    pub container_spec: Option<&'a RawValue>,
    /// Reservations and limits.
    #[serde(borrow)]
    pub resources: Option<&'a RawValue>,
    #[serde(borrow)]
    pub restart_policy: Option<&'a RawValue>,
    #[serde(borrow)]
    pub networks: Option<&'a RawValue>,
    #[serde(borrow)]
    pub log_driver: Option<&'a RawValue>,
    /// Counter of forced updates.
    pub force_update: u64,
}

impl TemplateParts<'_> {
    /// Hashes the parts by value rather than by text, because a proxy may have
    /// reformatted the JSON.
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

/// Returns the fingerprint of a spec's task template, which matches that of the tasks created from
/// it. Returns `None` if the template cannot be parsed.
pub fn template_fingerprint(spec: &Value) -> Option<u64> {
    let text = spec["TaskTemplate"].to_string();
    serde_json::from_str::<TemplateParts<'_>>(&text).ok().map(|parts| parts.fingerprint())
}

/// Returns the fingerprint of a service's endpoint spec, which covers its ports and endpoint mode.
///
/// Tasks keep the endpoint spec that they were created with, and the engine replaces them when it
/// changes (observed on 26.1, see swarmkit's `orchestrator/task.go`).
pub fn endpoint_fingerprint(spec: &str) -> u64 {
    #[derive(Default, Deserialize)]
    struct EndpointPart<'a> {
        #[serde(rename = "EndpointSpec", borrow, default)]
        endpoint: Option<&'a RawValue>,
    }
    let parsed: EndpointPart<'_> = serde_json::from_str(spec).unwrap_or_default();
    hash(parsed.endpoint.map(ValueHash::of)).0
}

/// A hash of a JSON value that ignores whitespace, escaping and key order.
#[derive(Hash, PartialEq, Eq, Debug)]
struct ValueHash(u64);

fn hash(value: impl Hash) -> ValueHash {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    ValueHash(hasher.finish())
}

impl ValueHash {
    /// Hashes a JSON value, falling back to its raw text if it cannot be parsed.
    pub fn of(raw: &RawValue) -> Self {
        serde_json::from_str(raw.get()).unwrap_or_else(|_| hash(raw.get()))
    }
}

impl<'de> Deserialize<'de> for ValueHash {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(HashVisitor)
    }
}

struct HashVisitor;

impl<'de> Visitor<'de> for HashVisitor {
    type Value = ValueHash;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_unit<E>(self) -> Result<ValueHash, E> {
        Ok(hash(()))
    }

    fn visit_bool<E>(self, value: bool) -> Result<ValueHash, E> {
        Ok(hash(value))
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

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<ValueHash, A::Error> {
        let mut hasher = DefaultHasher::new();
        while let Some(ValueHash(element)) = seq.next_element()? {
            element.hash(&mut hasher);
        }
        Ok(ValueHash(hasher.finish()))
    }

    /// Also handles arbitrary-precision numbers, which serde_json presents as a map of their text.
    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<ValueHash, A::Error> {
        let mut sum = 0_u64;
        while let Some((name, value)) = map.next_entry::<ValueHash, ValueHash>()? {
            // Engine versions differ in whether they omit null and false fields. `Init` is the only
            // field for which false differs from unset.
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
    fn fingerprint_ignores_fields_that_vary_between_engine_versions() {
        let fingerprint = |container| {
            template_fingerprint(&json!({ "TaskTemplate": { "ContainerSpec": container } }))
        };
        let old = fingerprint(json!({ "Privileges": {} }));
        assert_eq!(
            old,
            fingerprint(json!({ "Privileges": { "NoNewPrivileges": false, "Seccomp": null } }))
        );
        assert_ne!(old, fingerprint(json!({ "Privileges": { "NoNewPrivileges": true } })));
        assert_ne!(old, fingerprint(json!({ "Privileges": {}, "Init": false })));
    }
}
