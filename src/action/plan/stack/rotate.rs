//! Rotates configs and secrets. Both are immutable, so new content is stored under a new name.

use std::num::NonZeroU32;

use ring::{digest, pbkdf2};
use serde_json::Value;
use skep_cluster::{
    rotation::{FAMILY_LABEL, HASH_DIGITS, family_name, is_truncated_version, version_prefix},
    spec::items,
};

use super::{KnownObjects, RecordedWrite, Recording, StackWarning, WriteTarget};
use crate::{
    plan::object::{id_of, name_of},
    spec::StackObject,
};

/// The number of PBKDF2 rounds for the hash of a secret. Anyone can read the name of a secret, so
/// guessing the content from the hash must be expensive.
const PBKDF2_ROUNDS: NonZeroU32 = NonZeroU32::new(200_000).expect("the round count is nonzero");

/// The configs and secrets that the user asked to rotate in a deploy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rotation {
    /// Whether to rotate every config whose content has changed.
    pub configs: bool,
    /// The secrets to rotate, by full name or by key in the Compose files.
    pub secrets: Vec<String>,
}

impl Recording {
    /// Rotates the requested configs and secrets.
    pub fn apply_rotation(&mut self, rotation: &Rotation) {
        self.rotate_secrets(&rotation.secrets);
        self.rotate_configs(rotation.configs);
    }

    /// Returns true if the deploy has an object of `kind` whose versions the CLI can't have read.
    /// The CLI lists only the objects that start with the full name.
    pub fn misses_versions(&self, kind: StackObject) -> bool {
        let writes = self.writes.iter().filter(|write| write.kind == kind);
        writes.map(|write| name_of(&write.body)).any(|name| version_prefix(name) != name)
    }

    /// Points services at `name-hash` for each config whose content has changed.
    ///
    /// A version that an earlier deploy created is always reused, for secrets as well. A new config
    /// is created only if `is_requested` is true.
    pub fn rotate_configs(&mut self, is_requested: bool) {
        for index in 0..self.writes.len() {
            let write = &self.writes[index];
            let has_changed = match &write.target {
                _ if write.kind != StackObject::Config => false,
                WriteTarget::Existing { id, .. } => (self.known_objects.by_id(write.kind, id))
                    .is_some_and(|config| config["Spec"]["Data"] != write.body["Data"]),
                WriteTarget::New(_) => self.has_versions(write),
                WriteTarget::Removed(_) => false,
            };
            if has_changed {
                self.rotate(index, is_requested);
            }
        }
        self.rotate_secrets(&[]);
    }

    /// Points services at `name-hash` for each rotated secret.
    ///
    /// Secrets can't be read back to detect a change, so new versions are created only for those in
    /// `requested`, which holds full names or keys from the Compose files.
    pub fn rotate_secrets(&mut self, requested: &[String]) {
        for index in 0..self.writes.len() {
            let write = &self.writes[index];
            if write.kind != StackObject::Secret {
                continue;
            }
            let name = name_of(&write.body);
            let key = name.strip_prefix(&format!("{}_", self.stack)).unwrap_or(name);
            let is_requested =
                requested.iter().any(|requested| requested == name || requested == key);
            let exists = matches!(write.target, WriteTarget::Existing { .. });
            if is_requested && exists || self.has_versions(write) {
                self.rotate(index, is_requested);
            }
        }
    }

    /// Returns true if the object of `write` may have been rotated. It need not exist anymore.
    fn has_versions(&self, write: &RecordedWrite) -> bool {
        let name = name_of(&write.body);
        let is_redirected = family_of(&write.body) != name;
        let mut objects = self.known_objects.of_kind(write.kind);
        !is_redirected && objects.any(|other| name_of(other) != name && may_belong_to(other, name))
    }

    /// Redirects the write at `index`, and the services that use its object, to the version that
    /// has its content. If there is none, it is created only if `is_requested` is true.
    fn rotate(&mut self, index: usize, is_requested: bool) {
        let write = &self.writes[index];
        let kind = write.kind;
        let name = name_of(&write.body).to_owned();
        let data = &write.body["Data"];
        let (WriteTarget::Existing { id: old, .. } | WriteTarget::New(old)) = write.target.clone()
        else {
            return;
        };
        let version = version_name(kind, &name, data);
        let existing = find_version(&self.known_objects, kind, &name, &version, data);
        // Secrets can't be read, so the engine compares their content later.
        let existing = existing
            .filter(|existing| kind == StackObject::Secret || existing["Spec"]["Data"] == *data);
        let (new_id, new_name) = match existing {
            Some(existing) => {
                let write = &mut self.writes[index];
                write.target = existing_target(existing);
                if !existing["Spec"]["Labels"][FAMILY_LABEL].is_null() {
                    set_family(&mut write.body, family_of(existing));
                }
                (id_of(existing).to_owned(), name_of(existing).to_owned())
            }
            None if is_requested => {
                let write = &mut self.writes[index];
                let id = format!("rotated{index}");
                write.target = WriteTarget::New(id.clone());
                set_family(&mut write.body, &name);
                self.warnings.push(StackWarning::Rotated { kind, name, new_name: version.clone() });
                if !self.warnings.contains(&StackWarning::BreaksDockerDeploy) {
                    self.warnings.push(StackWarning::BreaksDockerDeploy);
                }
                (id, version)
            }
            None => return,
        };
        if let Some(name) = self.writes[index].body.get_mut("Name") {
            *name = new_name.as_str().into();
        }
        for service in self.writes.iter_mut().filter(|write| write.kind == StackObject::Service) {
            replace_references_in(&mut service.body, kind, &old, (&new_id, &new_name));
        }
        // The recorded command would fail, or return to the original.
        if let Some(arguments) = self.command.strip_prefix("docker ") {
            self.command = format!("# with rotated secrets or configs: {arguments}");
        }
    }
}

pub(super) fn existing_target(object: &Value) -> WriteTarget {
    let version = object["Version"]["Index"].as_u64().unwrap_or_default();
    WriteTarget::Existing { id: id_of(object).to_owned(), version }
}

/// Returns the family of a secret or config, given its document or its spec.
pub(super) fn family_of(object: &Value) -> &str {
    let spec = object.get("Spec").unwrap_or(object);
    family_name(name_of(object), spec["Labels"][FAMILY_LABEL].as_str())
}

/// Returns true if `object` belongs to `family`, or has a truncated name that leaves this open.
pub(super) fn may_belong_to(object: &Value, family: &str) -> bool {
    may_be_same_family(family_of(object), family)
}

/// Compares two family names. A truncated version that is its own family may belong to any family
/// with the same prefix.
pub(super) fn may_be_same_family(own: &str, other: &str) -> bool {
    own == other || is_truncated_version(own) && version_prefix(own) == version_prefix(other)
}

/// Labels the spec of a secret or config as a version of `family`.
pub(super) fn set_family(spec: &mut Value, family: &str) {
    let Some(spec) = spec.as_object_mut() else { return };
    let mut labels = spec.get("Labels").and_then(Value::as_object).cloned().unwrap_or_default();
    labels.insert(FAMILY_LABEL.into(), family.into());
    spec.insert("Labels".into(), labels.into());
}

/// Returns the path of the list in which a service spec refers to secrets or configs, and the keys
/// of each reference's ID and name.
pub(super) fn reference_fields(kind: StackObject) -> (&'static str, &'static str, &'static str) {
    match kind {
        StackObject::Secret => ("/TaskTemplate/ContainerSpec/Secrets", "SecretID", "SecretName"),
        _ => ("/TaskTemplate/ContainerSpec/Configs", "ConfigID", "ConfigName"),
    }
}

/// Returns the distinct IDs of the secrets or configs that a service spec refers to.
pub(super) fn referenced_ids(spec: &Value, kind: StackObject) -> Vec<&str> {
    let (list, id_key, _) = reference_fields(kind);
    let references = spec.pointer(list).into_iter().flat_map(items);
    let mut ids: Vec<&str> = references.filter_map(|entry| entry[id_key].as_str()).collect();
    ids.sort_unstable();
    ids.dedup();
    ids
}

/// Points every reference to the config or secret with the ID `old` at another object. The target,
/// owner and mode of each reference stay the same.
pub(super) fn replace_references_in(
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

/// Returns the name of the version of `family` that has the base64-encoded content `data`.
pub(super) fn version_name(kind: StackObject, family: &str, data: &Value) -> String {
    let hash = match kind {
        StackObject::Secret => slow_hash(family, data),
        _ if version_prefix(family) == family => hash(data),
        // Configs with the same prefix and the same content must not share a version.
        _ => hash(&format!("{family}:{}", data.as_str().unwrap_or_default()).into()),
    };
    with_hash(family, &hash)
}

/// Finds the version of `family` that has the content `data`, and is therefore called `name`.
pub(super) fn find_version<'o>(
    objects: &'o KnownObjects,
    kind: StackObject,
    family: &str,
    name: &str,
    data: &Value,
) -> Option<&'o Value> {
    // A config from before the label has a hash of only its content, even if its name is truncated.
    let unlabeled = || objects.by_name(kind, &with_hash(family, &hash(data)));
    objects.by_name(kind, name).or_else(|| {
        unlabeled().filter(|config| kind == StackObject::Config && may_belong_to(config, family))
    })
}

fn hash(data: &Value) -> String {
    let data = data.as_str().unwrap_or_default();
    hex_prefix(digest::digest(&digest::SHA256, data.as_bytes()).as_ref())
}

fn slow_hash(name: &str, data: &Value) -> String {
    let data = data.as_str().unwrap_or_default();
    let mut hash = [0; HASH_DIGITS / 2];
    let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
    pbkdf2::derive(algorithm, PBKDF2_ROUNDS, name.as_bytes(), data.as_bytes(), &mut hash);
    hex_prefix(&hash)
}

fn hex_prefix(hash: &[u8]) -> String {
    hash.iter().take(HASH_DIGITS / 2).map(|byte| format!("{byte:02x}")).collect()
}

fn with_hash(family: &str, hash: &str) -> String {
    format!("{}-{hash}", version_prefix(family))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn recording(current_data: &str) -> Recording {
        let write = |kind, target, body| RecordedWrite { kind, target, body, credentials: None };
        let existing = |id: &str| WriteTarget::Existing { id: id.into(), version: 1 };
        let service = json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": {
            "Configs": [{ "ConfigID": "c1", "ConfigName": "cfg", "File": { "Name": "/cfg" } }] } } });
        let mut recording = Recording {
            writes: vec![
                write(
                    StackObject::Config,
                    existing("c1"),
                    json!({ "Name": "cfg", "Data": "bmV3" }),
                ),
                write(StackObject::Service, existing("s1"), service),
            ],
            ..Recording::default()
        };
        let config = json!({ "ID": "c1", "Spec": { "Name": "cfg", "Data": current_data } });
        recording.known_objects.insert(StackObject::Config, config);
        recording
    }

    fn used(recording: &Recording) -> (String, String) {
        let config = &recording.writes[1].body["TaskTemplate"]["ContainerSpec"]["Configs"][0];
        assert_eq!(config["File"]["Name"], "/cfg");
        let text = |key: &str| config[key].as_str().unwrap_or_default().to_owned();
        (text("ConfigID"), text("ConfigName"))
    }

    #[test]
    fn changed_config_is_rotated_to_a_hashed_name() {
        let mut same = recording("bmV3");
        same.rotate_configs(true);
        assert_eq!(used(&same), ("c1".into(), "cfg".into()));

        let mut not_requested = recording("b2xk");
        not_requested.rotate_configs(false);
        assert_eq!(used(&not_requested), ("c1".into(), "cfg".into()));

        let mut new = recording("b2xk");
        new.rotate_configs(true);
        let name = with_hash("cfg", &hash(&"bmV3".into()));
        assert_eq!(used(&new), ("rotated0".into(), name.clone()));
        assert_eq!(name_of(&new.writes[0].body), name);

        // A version from an earlier deploy is reused even if rotation was not requested.
        let mut redeploy = recording("b2xk");
        let existing = json!({ "ID": "c2", "Version": { "Index": 5 }, "Spec": { "Name": name, "Data": "bmV3" } });
        redeploy.known_objects.insert(StackObject::Config, existing);
        redeploy.rotate_configs(false);
        assert_eq!(used(&redeploy), ("c2".into(), name));
        let expected = WriteTarget::Existing { id: "c2".into(), version: 5 };
        assert_eq!(redeploy.writes[0].target, expected);
    }

    #[test]
    fn hashed_name_fits_the_length_limit() {
        let name = with_hash(&"x".repeat(80), &hash(&"eA==".into()));
        assert_eq!(name.len(), 64);
        assert_ne!(hash(&"eA==".into()), hash(&"eQ==".into()));
    }

    /// Secrets can't be read, so a later deploy recognizes a rotated secret by its name.
    #[test]
    fn secret_is_rotated_only_on_request() {
        let secrets = || {
            let mut recording = recording("old");
            recording.stack = "shop".into();
            recording.writes[0].kind = StackObject::Secret;
            recording.writes[0].body = json!({ "Name": "shop_pw", "Data": "bmV3" });
            let used = json!([{ "SecretID": "c1", "SecretName": "shop_pw" }]);
            recording.writes[1].body["TaskTemplate"]["ContainerSpec"] = json!({ "Secrets": used });
            let old = json!({ "ID": "c1", "Spec": { "Name": "shop_pw" } });
            recording.known_objects.insert(StackObject::Secret, old);
            recording
        };
        let used = |recording: &Recording| {
            let secrets = &recording.writes[1].body["TaskTemplate"]["ContainerSpec"]["Secrets"];
            (secrets[0]["SecretID"].clone(), secrets[0]["SecretName"].clone())
        };
        let mut unrotated = secrets();
        unrotated.rotate_configs(true);
        unrotated.rotate_secrets(&["other".into()]);
        assert_eq!(used(&unrotated), ("c1".into(), "shop_pw".into()));

        let name = with_hash("shop_pw", &slow_hash("shop_pw", &"bmV3".into()));
        assert_ne!(name, with_hash("shop_pw", &hash(&"bmV3".into())));
        for requested in ["pw", "shop_pw"] {
            let mut new = secrets();
            new.rotate_secrets(&[requested.into()]);
            assert_eq!(used(&new), ("rotated0".into(), name.as_str().into()));
        }
        let mut redeploy = secrets();
        let existing = json!({ "ID": "c2", "Version": { "Index": 5 }, "Spec": { "Name": name } });
        redeploy.known_objects.insert(StackObject::Secret, existing);
        redeploy.rotate_configs(false);
        assert_eq!(used(&redeploy), ("c2".into(), name.as_str().into()));
    }
}
