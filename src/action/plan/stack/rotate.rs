//! Rotates configs and secrets. Both are immutable, so new content is stored under a new name.

use std::num::NonZeroU32;

use ring::{digest, pbkdf2};
use serde_json::Value;
use skep_cluster::{
    rotation::{FAMILY_LABEL, HASH_DIGITS, family_name, version_prefix},
    spec::items,
};

use super::{
    Blocker, KnownObjects, RecordedWrite, Recording, WriteTarget,
    kept_secrets::{created_at, rotation_kept},
    secret_hashes::{
        HASH_LABEL, copy_hashes, is_rotated_version, label, mark_as_successor, replaced_hashes,
        set_label,
    },
};
use crate::{
    plan::{
        object::{
            id_of, name_of,
            rotations::{may_be_same_family, reference_fields, replace_references_in},
        },
        risk::{Warning, WarningId},
    },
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
    /// Rotates the requested configs and secrets, and compares the other secrets with their files.
    /// This is slow on purpose.
    pub fn apply_rotation(&mut self, rotation: &Rotation) {
        for write in self.writes.iter_mut().filter(|write| write.kind == StackObject::Secret) {
            if !write.body["Data"].is_null() {
                let hash = slow_hash(name_of(&write.body), &write.body["Data"]);
                set_label(&mut write.body, HASH_LABEL, Some(&hash));
            }
        }
        self.rename_removed_originals();
        self.rotate_secrets(&rotation.secrets);
        self.rotate_configs(rotation.configs);
    }

    /// Returns true if the deploy has an object of `kind` whose versions the CLI can't have read.
    /// The CLI lists only the objects that start with the full name.
    pub fn misses_versions(&self, kind: StackObject) -> bool {
        let writes = self.writes.iter().filter(|write| write.kind == kind);
        let mut names = Vec::from_iter(writes.map(|write| name_of(&write.body)));
        if kind == StackObject::Secret {
            // An external secret has no write, and the files may name one of its versions.
            if self.known_objects.of_kind(kind).any(|secret| family_of(secret) != name_of(secret)) {
                return true;
            }
            names.extend(self.known_objects.of_kind(kind).map(name_of));
        }
        names.iter().any(|name| version_prefix(name) != *name)
    }

    /// Points services at `name-hash` for each config whose content has changed.
    ///
    /// A version that an earlier deploy created is always reused. A new config is created only if
    /// `is_requested` is true.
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
                let version = version_name(write.kind, name_of(&write.body), &write.body["Data"]);
                self.rotate(index, version, is_requested);
            }
        }
    }

    /// Creates a new version of each secret whose file is known to have changed, instead of blocking
    /// the deploy. Returns their names.
    pub fn rotate_changed_secrets(&mut self) -> Vec<String> {
        let mut changed = Vec::new();
        for blocker in std::mem::take(&mut self.blockers) {
            match blocker {
                Blocker::SecretChanged { name } => changed.push(name),
                other => self.blockers.push(other),
            }
        }

        self.requested_secrets.extend(changed.iter().cloned());
        for name in &changed {
            self.match_secret(name);
        }
        changed
    }

    /// Lets the deploy go ahead although the file of a secret has changed.
    pub fn ignore_changed_secrets(&mut self) {
        self.blockers.retain(|blocker| !matches!(blocker, Blocker::SecretChanged { .. }));
    }

    /// Points services at `name-hash` for each rotated secret. New versions are created only for
    /// those in `requested`, which holds full names or keys from the Compose files.
    fn rotate_secrets(&mut self, requested: &[String]) {
        self.requested_secrets = requested.to_vec();
        let secrets = self.writes.iter().filter(|write| write.kind == StackObject::Secret);
        for name in Vec::from_iter(secrets.map(|write| name_of(&write.body).to_owned())) {
            self.match_secret(&name);
        }
    }

    /// Returns true if the user wants the secret `name` as the Compose files have it.
    pub(super) fn is_rotation_requested(&self, name: &str) -> bool {
        let key = name.strip_prefix(&format!("{}_", self.stack)).unwrap_or(name);
        self.requested_secrets.iter().any(|requested| requested == name || requested == key)
    }

    /// Finds or creates the secret that has the content of the file for the secret `name`.
    fn match_secret(&mut self, name: &str) {
        let kind = StackObject::Secret;
        let is_write = |write: &RecordedWrite| write.kind == kind && name_of(&write.body) == name;
        let Some(index) = self.writes.iter().position(is_write) else { return };
        let write = &self.writes[index];
        let Some(hash) = label(&write.body, HASH_LABEL).map(str::to_owned) else { return };

        let original = self.known_objects.by_name(kind, name);
        let original_hash = original.and_then(|original| label(original, HASH_LABEL));
        let is_original = original_hash == Some(&hash);
        let has_changed = original_hash.is_some() && !is_original;
        let exists = matches!(write.target, WriteTarget::Existing { .. });
        if !exists && !self.has_versions(write) {
            return;
        }

        let creates_version = self.is_rotation_requested(name) && !is_original;
        let version = with_hash(name, &hash);
        if self.rotate(index, version, creates_version) || is_original {
            self.compared_secrets.push(name_of(&self.writes[index].body).to_owned());
            return;
        }

        let secrets = self.known_objects.of_kind(kind);
        let versions = secrets.filter(|s| is_rotated_version(s) && family_of(s) == name);
        let versions = Vec::from_iter(versions);
        let is_replaced = versions.iter().flat_map(|v| replaced_hashes(v)).any(|old| old == hash);
        let newest = versions.into_iter().max_by_key(|version| created_at(version)).cloned();
        if is_replaced && let Some(newest) = &newest {
            // The version with this content has been removed, and must not come back.
            let write = self.writes.remove(index);
            if let WriteTarget::Existing { id, .. } | WriteTarget::New(id) = &write.target {
                self.redirect_services(kind, id, (id_of(newest), name_of(newest)));
            }
            self.warnings.push(rotation_kept(newest));
        } else if has_changed {
            self.blockers.push(Blocker::SecretChanged { name: name.to_owned() });
        } else if newest.is_some() && !exists {
            self.blockers.push(Blocker::SecretMayBeReplaced { name: name.to_owned() });
        }
    }

    /// Corrects the references to external secrets that were removed after their rotation. The CLI
    /// was given the ID of the newest version for them.
    fn rename_removed_originals(&mut self) {
        let kind = StackObject::Secret;
        let mut versions = Vec::new();
        for write in &self.writes {
            for reference in items(&write.body["TaskTemplate"]["ContainerSpec"]["Secrets"]) {
                let id = reference["SecretID"].as_str().unwrap_or_default();
                let secret = self.known_objects.by_id(kind, id);
                versions.extend(secret.filter(|s| reference["SecretName"] != name_of(s)).cloned());
            }
        }

        for version in versions {
            self.redirect_services(kind, id_of(&version), (id_of(&version), name_of(&version)));
            let note = rotation_kept(&version);
            if !self.warnings.contains(&note) {
                self.warnings.push(note);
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

    /// Redirects the write at `index`, and the services that use its object, to `version`, which has
    /// its content. A missing version is created only if `is_requested` is true. Returns true if the
    /// write was redirected.
    fn rotate(&mut self, index: usize, version: String, is_requested: bool) -> bool {
        let write = &self.writes[index];
        let kind = write.kind;
        let name = name_of(&write.body).to_owned();
        let data = &write.body["Data"];
        let (WriteTarget::Existing { id: old, .. } | WriteTarget::New(old)) = write.target.clone()
        else {
            return false;
        };
        let existing = find_version(&self.known_objects, kind, &name, &version, data);
        // Secrets can't be read, so the engine compares their content later.
        let existing = existing
            .filter(|existing| kind == StackObject::Secret || existing["Spec"]["Data"] == *data);
        let (new_id, new_name) = match existing {
            Some(existing) => {
                let write = &mut self.writes[index];
                write.target = existing_target(existing);
                copy_hashes(existing, &mut write.body);
                if !existing["Spec"]["Labels"][FAMILY_LABEL].is_null() {
                    set_family(&mut write.body, family_of(existing));
                }
                (id_of(existing).to_owned(), name_of(existing).to_owned())
            }
            None if is_requested => {
                let write = &mut self.writes[index];
                let id = format!("rotated-{}-{version}", kind.as_str());
                write.target = WriteTarget::New(id.clone());
                set_family(&mut write.body, &name);
                self.warnings.push(rotation_note(kind, &name, &version));
                let warning = breaks_docker_deploy();
                if !self.warnings.contains(&warning) {
                    self.warnings.push(warning);
                }
                (id, version)
            }
            None => return false,
        };

        let body = &mut self.writes[index].body;
        if let Some(name) = body.get_mut("Name") {
            *name = new_name.as_str().into();
        }
        if is_requested && kind == StackObject::Secret {
            mark_as_successor(body, &name, &self.known_objects);
        }
        self.redirect_services(kind, &old, (&new_id, &new_name));
        true
    }

    /// Points the services that use the object with the ID `old` at the one with this ID and name.
    fn redirect_services(&mut self, kind: StackObject, old: &str, new: (&str, &str)) {
        for service in self.writes.iter_mut().filter(|write| write.kind == StackObject::Service) {
            replace_references_in(&mut service.body, kind, old, new);
        }
        self.command = command_with_versions(&self.command);
    }
}

pub(super) fn rotation_note(kind: StackObject, name: &str, new_name: &str) -> Warning {
    let text = format!("{new_name} replaces {} {name}, which is not removed.", kind.as_str());
    Warning::note(WarningId::Rotated, text)
}

/// Warns that the Compose files no longer name the version that the services use.
pub(super) fn breaks_docker_deploy() -> Warning {
    let text = "After this, `docker stack deploy` fails if the file has the new content, and \
                otherwise reverts the rotation. Use `skep stack deploy`.";
    Warning::caution(WarningId::BreaksDockerDeploy, text)
}

/// Turns a recorded command into a comment. It would fail, or return to the original objects.
pub(super) fn command_with_versions(command: &str) -> String {
    match command.strip_prefix("docker ") {
        Some(arguments) => format!("# with rotated secrets or configs: {arguments}"),
        None => command.to_owned(),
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

/// Labels the spec of a secret or config as a version of `family`.
pub(super) fn set_family(spec: &mut Value, family: &str) {
    set_label(spec, FAMILY_LABEL, Some(family));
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
        assert_eq!(used(&new), (format!("rotated-config-{name}"), name.clone()));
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
        unrotated.apply_rotation(&Rotation { configs: true, secrets: vec!["other".into()] });
        assert_eq!(used(&unrotated), ("c1".into(), "shop_pw".into()));

        let name = with_hash("shop_pw", &slow_hash("shop_pw", &"bmV3".into()));
        assert_ne!(name, with_hash("shop_pw", &hash(&"bmV3".into())));
        for requested in ["pw", "shop_pw"] {
            let mut new = secrets();
            new.apply_rotation(&Rotation { configs: false, secrets: vec![requested.into()] });
            assert_eq!(used(&new), (format!("rotated-secret-{name}").into(), name.as_str().into()));
        }
        let mut redeploy = secrets();
        let existing = json!({ "ID": "c2", "Version": { "Index": 5 }, "Spec": { "Name": name } });
        redeploy.known_objects.insert(StackObject::Secret, existing);
        redeploy.apply_rotation(&Rotation::default());
        assert_eq!(used(&redeploy), ("c2".into(), name.as_str().into()));
    }
}
