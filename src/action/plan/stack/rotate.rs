//! Rotates configs and secrets. Both are immutable, so new content is stored under a new name.

use std::num::NonZeroU32;

use ring::{digest, pbkdf2};
use serde_json::Value;

use super::{Recording, StackObject, StackWarning, WriteTarget, id_of, name_of};

/// The maximum name length that the engine accepts.
const LONGEST_NAME: usize = 64;
/// The number of hex digits in the hash suffix of a name.
const DIGITS: usize = 8;
/// The number of PBKDF2 rounds for the hash of a secret. Anyone can read the name of a secret, so
/// guessing the content from the hash must be expensive.
const ROUNDS: NonZeroU32 = NonZeroU32::new(200_000).expect("the round count is nonzero");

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
    pub fn rotate_wanted(&mut self, wanted: &Rotation) {
        self.rotate_secrets(&wanted.secrets);
        self.rotate_configs(wanted.configs);
    }

    /// Points services at `name-hash` for each config whose content has changed.
    ///
    /// A version that an earlier deploy created is always reused, for secrets as well. A new config
    /// is created only if `is_wanted` is true.
    pub fn rotate_configs(&mut self, is_wanted: bool) {
        for at in 0..self.writes.len() {
            let write = &self.writes[at];
            let WriteTarget::Existing { id, .. } = &write.target else { continue };
            let has = self.read.by_id(write.kind, id).map(|config| &config["Spec"]["Data"]);
            if write.kind == StackObject::Config
                && has.is_some_and(|has| *has != write.body["Data"])
            {
                let name = with_hash(name_of(&write.body), &hash(&write.body["Data"]));
                self.rotate(at, &name, is_wanted);
            }
        }
        self.rotate_secrets(&[]);
    }

    /// Points services at `name-hash` for each rotated secret.
    ///
    /// Secrets can't be read back to detect a change, so new versions are created only for those in
    /// `wanted`, which holds full names or keys from the Compose files.
    pub fn rotate_secrets(&mut self, wanted: &[String]) {
        for at in 0..self.writes.len() {
            let write = &self.writes[at];
            if write.kind != StackObject::Secret
                || !matches!(write.target, WriteTarget::Existing { .. })
            {
                continue;
            }
            let name = name_of(&write.body);
            let key = name.strip_prefix(&format!("{}_", self.stack)).unwrap_or(name);
            let is_wanted = wanted.iter().any(|wanted| wanted == name || wanted == key);
            let beginning = with_hash(name, "");
            let is_known =
                self.read.of(write.kind).any(|other| name_of(other).starts_with(&beginning));
            if is_wanted || is_known {
                let name = with_hash(name, &slow_hash(name, &write.body["Data"]));
                self.rotate(at, &name, is_wanted);
            }
        }
    }

    /// Redirects the write at index `at`, and the services that use its object, to `new_name`. If
    /// no such object exists, it is created only if `is_wanted` is true.
    fn rotate(&mut self, at: usize, new_name: &str, is_wanted: bool) {
        let write = &self.writes[at];
        let (kind, name) = (write.kind, name_of(&write.body).to_owned());
        let WriteTarget::Existing { id, .. } = &write.target else { return };
        let old = id.clone();
        let made = self.read.by_name(kind, new_name).filter(|made| {
            // Secrets can't be read, so the engine compares their content later.
            kind == StackObject::Secret || made["Spec"]["Data"] == write.body["Data"]
        });
        let new = match made {
            Some(made) => {
                let id = id_of(made).to_owned();
                let version = made["Version"]["Index"].as_u64().unwrap_or_default();
                self.writes[at].target = WriteTarget::Existing { id: id.clone(), version };
                id
            }
            None if is_wanted => {
                let new = format!("rotated{at}");
                self.writes[at].target = WriteTarget::New(new.clone());
                self.warnings.push(StackWarning::Rotated { kind, name, new_name: new_name.into() });
                new
            }
            None => return,
        };
        if let Some(name) = self.writes[at].body.get_mut("Name") {
            *name = new_name.into();
        }
        self.refer_to(kind, &old, &new, new_name);
    }

    /// Replaces every reference to the config or secret with the ID `old`.
    fn refer_to(&mut self, kind: StackObject, old: &str, new: &str, name: &str) {
        let (list, id_key, name_key) = match kind {
            StackObject::Secret => ("Secrets", "SecretID", "SecretName"),
            _ => ("Configs", "ConfigID", "ConfigName"),
        };
        let services = self.writes.iter_mut().filter(|w| w.kind == StackObject::Service);
        for service in services {
            let used = service.body.pointer_mut(&format!("/TaskTemplate/ContainerSpec/{list}"));
            let used = used.and_then(Value::as_array_mut).into_iter().flatten();
            let used = used.filter(|one| one[id_key] == old).filter_map(Value::as_object_mut);
            for one in used {
                one.insert(id_key.into(), new.into());
                one.insert(name_key.into(), name.into());
            }
            let spec = "/TaskTemplate/ContainerSpec/Privileges/CredentialSpec/Config";
            if let Some(config) = service.body.pointer_mut(spec).filter(|config| **config == *old) {
                *config = new.into();
            }
        }
    }
}

fn hash(data: &Value) -> String {
    let data = data.as_str().unwrap_or_default();
    digits(digest::digest(&digest::SHA256, data.as_bytes()).as_ref())
}

fn slow_hash(name: &str, data: &Value) -> String {
    let (data, mut hash) = (data.as_str().unwrap_or_default(), [0; DIGITS / 2]);
    let way = pbkdf2::PBKDF2_HMAC_SHA256;
    pbkdf2::derive(way, ROUNDS, name.as_bytes(), data.as_bytes(), &mut hash);
    digits(&hash)
}

fn digits(hash: &[u8]) -> String {
    hash.iter().take(DIGITS / 2).map(|byte| format!("{byte:02x}")).collect()
}

/// Appends `hash` to `name`, truncating `name` so that the result fits the length limit.
fn with_hash(name: &str, hash: &str) -> String {
    let room = LONGEST_NAME - DIGITS - 1;
    let end = (0..=room.min(name.len())).rev().find(|at| name.is_char_boundary(*at));
    format!("{}-{hash}", &name[..end.unwrap_or(0)])
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::action::plan::RecordedWrite;

    fn recording(has: &str) -> Recording {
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
        let config = json!({ "ID": "c1", "Spec": { "Name": "cfg", "Data": has } });
        recording.read.note(StackObject::Config, config);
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

        let mut unwanted = recording("b2xk");
        unwanted.rotate_configs(false);
        assert_eq!(used(&unwanted), ("c1".into(), "cfg".into()));

        let mut new = recording("b2xk");
        new.rotate_configs(true);
        let name = with_hash("cfg", &hash(&"bmV3".into()));
        assert_eq!(used(&new), ("rotated0".into(), name.clone()));
        assert_eq!(name_of(&new.writes[0].body), name);

        // A version from an earlier deploy is reused even if rotation was not requested.
        let mut again = recording("b2xk");
        let made = json!({ "ID": "c2", "Version": { "Index": 5 }, "Spec": { "Name": name, "Data": "bmV3" } });
        again.read.note(StackObject::Config, made);
        again.rotate_configs(false);
        assert_eq!(used(&again), ("c2".into(), name));
        let there = WriteTarget::Existing { id: "c2".into(), version: 5 };
        assert_eq!(again.writes[0].target, there);
    }

    #[test]
    fn hashed_name_fits_the_length_limit() {
        let name = with_hash(&"x".repeat(80), &hash(&"eA==".into()));
        assert_eq!(name.len(), LONGEST_NAME);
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
            recording.read.note(StackObject::Secret, old);
            recording
        };
        let used = |recording: &Recording| {
            let secrets = &recording.writes[1].body["TaskTemplate"]["ContainerSpec"]["Secrets"];
            (secrets[0]["SecretID"].clone(), secrets[0]["SecretName"].clone())
        };
        let mut left = secrets();
        left.rotate_configs(true);
        left.rotate_secrets(&["other".into()]);
        assert_eq!(used(&left), ("c1".into(), "shop_pw".into()));

        let name = with_hash("shop_pw", &slow_hash("shop_pw", &"bmV3".into()));
        assert_ne!(name, with_hash("shop_pw", &hash(&"bmV3".into())));
        for wanted in ["pw", "shop_pw"] {
            let mut new = secrets();
            new.rotate_secrets(&[wanted.into()]);
            assert_eq!(used(&new), ("rotated0".into(), name.as_str().into()));
        }
        let mut again = secrets();
        let made = json!({ "ID": "c2", "Version": { "Index": 5 }, "Spec": { "Name": name } });
        again.read.note(StackObject::Secret, made);
        again.rotate_configs(false);
        assert_eq!(used(&again), ("c2".into(), name.as_str().into()));
    }
}
