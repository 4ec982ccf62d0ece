//! Recognizes the content of secrets, which can't be read back, by a slow hash.
//!
//! A rotated version has the hash in its name, and any other secret has it in a label. A version
//! also lists the hashes that it has replaced, because their secrets may be removed.

use std::collections::BTreeSet;

use serde_json::Value;
use skep_cluster::rotation::FAMILY_LABEL;

use super::{KnownObjects, rotate::family_of};
use crate::{
    plan::object::{document::set_field, name_of},
    spec::StackObject,
};

/// The label that holds the hash of a secret that a deploy has created or compared.
pub(super) const HASH_LABEL: &str = "skep.secret.hash";
/// The label that holds the hashes of a version's predecessors, separated by commas.
const REPLACES_LABEL: &str = "skep.rotation.replaces";

/// Returns a label of a secret, given its document or its spec.
pub(super) fn label<'s>(secret: &'s Value, key: &str) -> Option<&'s str> {
    secret.get("Spec").unwrap_or(secret)["Labels"][key].as_str()
}

pub(super) fn set_label(spec: &mut Value, key: &str, value: Option<&str>) {
    if let Some(value) = value {
        // The engine rejects malformed labels anyway.
        let _ = set_field(spec, &["Labels", key], value);
    } else if let Some(Value::Object(labels)) = spec.get_mut("Labels") {
        labels.shift_remove(key);
    }
}

/// Returns true if a rotation has created `secret`. Other tools put hashes in names too.
pub(super) fn is_rotated_version(secret: &Value) -> bool {
    label(secret, FAMILY_LABEL).is_some() && family_of(secret) != name_of(secret)
}

/// Returns the hash of the content of `secret`, if that is known.
pub(super) fn hash_of(secret: &Value) -> Option<&str> {
    if is_rotated_version(secret) {
        return name_of(secret).rsplit('-').next();
    }
    label(secret, HASH_LABEL)
}

/// Returns the hashes of the secrets that `version` has replaced.
pub(super) fn replaced_hashes(version: &Value) -> impl Iterator<Item = &str> {
    label(version, REPLACES_LABEL).unwrap_or_default().split_terminator(',')
}

/// Labels the spec of a version as the successor of every other secret of its `family`.
pub(super) fn mark_as_successor(spec: &mut Value, family: &str, objects: &KnownObjects) {
    let mut hashes = BTreeSet::new();
    for secret in objects.of_kind(StackObject::Secret).filter(|s| family_of(s) == family) {
        hashes.extend(hash_of(secret));
        hashes.extend(replaced_hashes(secret));
    }
    hashes.retain(|hash| !name_of(spec).ends_with(hash));

    let hashes = Vec::from_iter(hashes).join(",");
    set_label(spec, HASH_LABEL, None);
    set_label(spec, REPLACES_LABEL, Some(&*hashes).filter(|hashes| !hashes.is_empty()));
}

/// Gives `spec` the hash labels of `source`, and no others.
pub(super) fn copy_hashes(source: &Value, spec: &mut Value) {
    for key in [HASH_LABEL, REPLACES_LABEL] {
        set_label(spec, key, label(source, key));
    }
}

/// Returns `spec` without the hash labels, which are no setting of the user.
pub(super) fn without_hashes(spec: &Value) -> Value {
    let mut spec = spec.clone();
    copy_hashes(&Value::Null, &mut spec);
    spec
}
