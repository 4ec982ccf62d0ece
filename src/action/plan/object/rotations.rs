//! Finds the rotations that a new spec undoes. A rotation may have replaced a leaked password.

use serde_json::Value;
use skep_cluster::{
    Store,
    rotation::{FAMILY_LABEL, is_truncated_version, rotation_family, version_prefix},
    spec::items,
};

use crate::spec::StackObject;

/// The ID and the name of a secret or config, as a service spec refers to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::plan) struct Reference {
    pub id: String,
    pub name: String,
}

/// A reference that returns from a rotated version to an earlier one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::plan) struct UndoneRotation {
    pub current: Reference,
    pub earlier: Reference,
}

impl UndoneRotation {
    /// Points the secret references of `spec` at the current version instead of the earlier one.
    pub fn keep_secret_in(&self, spec: &mut Value) {
        let current = (self.current.id.as_str(), self.current.name.as_str());
        replace_references_in(spec, StackObject::Secret, &self.earlier.id, current);
    }
}

/// Returns the rotations of objects of `kind` that a change from `before` to `after` undoes.
pub(in crate::plan) fn undone_rotations(
    kind: StackObject,
    (before, after): (&Value, &Value),
    store: &Store,
) -> Vec<UndoneRotation> {
    let (list, id_key, name_key) = reference_fields(kind);
    let parse = |reference: &Value| Reference {
        id: reference[id_key].as_str().unwrap_or_default().to_owned(),
        name: reference[name_key].as_str().unwrap_or_default().to_owned(),
    };

    let mut undone = Vec::new();
    let planned = after.pointer(list).map_or(&[][..], items);
    for old in before.pointer(list).into_iter().flat_map(items) {
        let Some(new) = planned.iter().find(|new| new["File"]["Name"] == old["File"]["Name"])
        else {
            continue;
        };
        let current = parse(old);
        let earlier = parse(new);
        if is_rotation_of(kind, &current, &earlier, store) {
            undone.push(UndoneRotation { current, earlier });
        }
    }
    undone
}

/// Like [`undone_rotations`], for the secrets that skep has rotated. Other tools put hashes in names
/// too, and their versions belong to the release that a rollback replaces.
pub(in crate::plan) fn undone_secret_rotations(
    specs: (&Value, &Value),
    store: &Store,
) -> Vec<UndoneRotation> {
    let mut undone = undone_rotations(StackObject::Secret, specs, store);
    undone.retain(|rotation| {
        let secret = store.secret(&rotation.current.id);
        secret.is_some_and(|secret| secret.labels.iter().any(|(key, _)| &**key == FAMILY_LABEL))
    });
    undone
}

/// Returns true if `current` is a later version of the object `other`.
fn is_rotation_of(
    kind: StackObject,
    current: &Reference,
    other: &Reference,
    store: &Store,
) -> bool {
    let describe = |Reference { id, name }: &Reference| {
        let (labels, created) = match kind {
            StackObject::Secret => store.secret(id).map(|s| (&s.labels[..], s.created)),
            _ => store.config(id).map(|c| (&c.labels[..], c.created)),
        }
        .unwrap_or_default();
        (rotation_family(name, labels).to_owned(), created)
    };
    let (family, created) = describe(current);
    let (other_family, other_created) = describe(other);

    let is_version = current.name != family || is_truncated_version(&current.name);
    let is_original = other.name == other_family && !is_truncated_version(&other.name);
    let is_older = other_created.zip(created).is_some_and(|(other, current)| other < current);
    is_version && (is_original || is_older) && may_be_same_family(&family, &other_family)
}

/// Compares two family names. A truncated version that is its own family may belong to any family
/// with the same prefix.
pub(in crate::plan) fn may_be_same_family(own: &str, other: &str) -> bool {
    own == other || is_truncated_version(own) && version_prefix(own) == version_prefix(other)
}

/// Returns the path of the list in which a service spec refers to secrets or configs, and the keys
/// of each reference's ID and name.
pub(in crate::plan) fn reference_fields(
    kind: StackObject,
) -> (&'static str, &'static str, &'static str) {
    match kind {
        StackObject::Secret => ("/TaskTemplate/ContainerSpec/Secrets", "SecretID", "SecretName"),
        _ => ("/TaskTemplate/ContainerSpec/Configs", "ConfigID", "ConfigName"),
    }
}

/// Points every reference to the config or secret with the ID `old` at another object. The target,
/// owner and mode of each reference stay the same.
pub(in crate::plan) fn replace_references_in(
    spec: &mut Value,
    kind: StackObject,
    old: &str,
    (new_id, new_name): (&str, &str),
) {
    let (list, id_key, name_key) = reference_fields(kind);
    let references = spec.pointer_mut(list).and_then(Value::as_array_mut).into_iter().flatten();
    let references =
        references.filter(|reference| reference[id_key] == old).filter_map(Value::as_object_mut);
    for reference in references {
        reference.insert(id_key.into(), new_id.into());
        reference.insert(name_key.into(), new_name.into());
    }
    let path = "/TaskTemplate/ContainerSpec/Privileges/CredentialSpec/Config";
    if let Some(config) = spec.pointer_mut(path).filter(|config| **config == *old) {
        *config = new_id.into();
    }
}
