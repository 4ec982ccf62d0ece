//! Rotates configs and secrets. Both are immutable, so new content is stored under a new name.

use std::num::NonZeroU32;

use ring::{digest, pbkdf2};
use serde_json::Value;

use super::{Recording, StackObject, StackWarning, WriteTarget, id_of, name_of};
use crate::cluster::spec::items;

/// The maximum name length that the engine accepts.
const MAX_NAME_LEN: usize = 64;
/// The number of hex digits in the hash suffix of a name.
const HASH_DIGITS: usize = 8;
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

    /// Points services at `name-hash` for each config whose content has changed.
    ///
    /// A version that an earlier deploy created is always reused, for secrets as well. A new config
    /// is created only if `is_requested` is true.
    pub fn rotate_configs(&mut self, is_requested: bool) {
        for index in 0..self.writes.len() {
            let write = &self.writes[index];
            let WriteTarget::Existing { id, .. } = &write.target else { continue };
            let current_data =
                self.known_objects.by_id(write.kind, id).map(|config| &config["Spec"]["Data"]);
            if write.kind == StackObject::Config
                && current_data.is_some_and(|current_data| *current_data != write.body["Data"])
            {
                let name = version_name(write.kind, name_of(&write.body), &write.body["Data"]);
                self.rotate(index, &name, is_requested);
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
            if write.kind != StackObject::Secret
                || !matches!(write.target, WriteTarget::Existing { .. })
            {
                continue;
            }
            let name = name_of(&write.body);
            let key = name.strip_prefix(&format!("{}_", self.stack)).unwrap_or(name);
            let is_requested =
                requested.iter().any(|requested| requested == name || requested == key);
            let prefix = with_hash(name, "");
            let was_rotated = self
                .known_objects
                .of_kind(write.kind)
                .any(|other| name_of(other).starts_with(&prefix));
            if is_requested || was_rotated {
                let name = version_name(write.kind, name, &write.body["Data"]);
                self.rotate(index, &name, is_requested);
            }
        }
    }

    /// Redirects the write at index `index`, and the services that use its object, to `new_name`. If
    /// no such object exists, it is created only if `is_requested` is true.
    fn rotate(&mut self, index: usize, new_name: &str, is_requested: bool) {
        let write = &self.writes[index];
        let (kind, name) = (write.kind, name_of(&write.body).to_owned());
        let WriteTarget::Existing { id, .. } = &write.target else { return };
        let old = id.clone();
        let existing = self.known_objects.by_name(kind, new_name).filter(|existing| {
            // Secrets can't be read, so the engine compares their content later.
            kind == StackObject::Secret || existing["Spec"]["Data"] == write.body["Data"]
        });
        let new = match existing {
            Some(existing) => {
                let id = id_of(existing).to_owned();
                let version = existing["Version"]["Index"].as_u64().unwrap_or_default();
                self.writes[index].target = WriteTarget::Existing { id: id.clone(), version };
                id
            }
            None if is_requested => {
                let new = format!("rotated{index}");
                self.writes[index].target = WriteTarget::New(new.clone());
                self.warnings.push(StackWarning::Rotated { kind, name, new_name: new_name.into() });
                new
            }
            None => return,
        };
        if let Some(name) = self.writes[index].body.get_mut("Name") {
            *name = new_name.into();
        }
        for service in self.writes.iter_mut().filter(|write| write.kind == StackObject::Service) {
            replace_references_in(&mut service.body, kind, &old, (&new, new_name));
        }
    }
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

/// Returns the name of the version of the object `name` that has the base64-encoded content `data`.
pub(super) fn version_name(kind: StackObject, name: &str, data: &Value) -> String {
    match kind {
        StackObject::Secret => with_hash(name, &slow_hash(name, data)),
        _ => with_hash(name, &hash(data)),
    }
}

/// Returns `name` without the hash that a rotation appended. A date such as `-20260131` is taken to
/// be part of the name.
pub(super) fn original_name(name: &str) -> &str {
    let is_hash = |suffix: &str| {
        let is_date = suffix.starts_with("20") && suffix.bytes().all(|b| b.is_ascii_digit());
        let is_hex = suffix.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
        suffix.len() == HASH_DIGITS && is_hex && !is_date
    };
    name.rsplit_once('-').filter(|(_, suffix)| is_hash(suffix)).map_or(name, |(stem, _)| stem)
}

fn hash(data: &Value) -> String {
    let data = data.as_str().unwrap_or_default();
    hex_prefix(digest::digest(&digest::SHA256, data.as_bytes()).as_ref())
}

fn slow_hash(name: &str, data: &Value) -> String {
    let (data, mut hash) = (data.as_str().unwrap_or_default(), [0; HASH_DIGITS / 2]);
    let algorithm = pbkdf2::PBKDF2_HMAC_SHA256;
    pbkdf2::derive(algorithm, PBKDF2_ROUNDS, name.as_bytes(), data.as_bytes(), &mut hash);
    hex_prefix(&hash)
}

fn hex_prefix(hash: &[u8]) -> String {
    hash.iter().take(HASH_DIGITS / 2).map(|byte| format!("{byte:02x}")).collect()
}

/// Appends `hash` to `name`, truncating `name` so that the result fits the length limit.
fn with_hash(name: &str, hash: &str) -> String {
    let max_prefix_len = MAX_NAME_LEN - HASH_DIGITS - 1;
    let end =
        (0..=max_prefix_len.min(name.len())).rev().find(|index| name.is_char_boundary(*index));
    format!("{}-{hash}", &name[..end.unwrap_or(0)])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::action::plan::RecordedWrite;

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
        assert_eq!(name.len(), MAX_NAME_LEN);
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
