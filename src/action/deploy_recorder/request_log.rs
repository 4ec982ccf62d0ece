//! Records the Docker CLI's reads and writes, and simulates the responses to its writes.

use bytes::Bytes;
use serde_json::{Value, json};

use crate::{
    plan::{
        Credentials, KnownObjects, RecordedWrite, Recording, WriteTarget, docker_warning, id_of,
        name_of, stand_ins_for_removed_secrets,
    },
    spec::StackObject,
};

/// The requests recorded during one deploy.
#[derive(Debug, Default)]
pub(super) struct RequestLog {
    writes: Vec<RecordedWrite>,
    read: KnownObjects,
    unresolved: Vec<(String, String)>,
}

/// The error for a write that is not part of a stack deploy.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct UnsupportedWrite;

impl RequestLog {
    /// Records a write and returns the status code and body of the simulated response.
    pub fn write(
        &mut self,
        method: &str,
        path: &[&str],
        version: Option<u64>,
        body: Value,
        credentials: Option<Credentials>,
    ) -> Result<(u16, Value), UnsupportedWrite> {
        let kind =
            path.first().and_then(|part| StackObject::from_path(part)).ok_or(UnsupportedWrite)?;
        let (target, response) = match (method, &path[1..]) {
            ("POST", ["create"]) => {
                let id = format!("recorded{}", self.writes.len());
                let response = json!({ "ID": id, "Id": id, "Warning": "", "Warnings": null });
                (WriteTarget::New(id), (201, response))
            }
            ("POST", [id, "update"]) => {
                let id = (*id).to_owned();
                let version = version.ok_or(UnsupportedWrite)?;
                (WriteTarget::Existing { id, version }, (200, json!({ "Warnings": null })))
            }
            ("DELETE", [id]) => (WriteTarget::Removed((*id).to_owned()), (200, Value::Null)),
            _ => return Err(UnsupportedWrite),
        };
        self.writes.push(RecordedWrite { kind, target, body, credentials });
        Ok(response)
    }

    /// Records a list response and returns the version to give to the CLI.
    ///
    /// The result includes the secrets and configs that the CLI believes it has created. Network
    /// lists are emptied, so that the CLI tries to create every network that its files need.
    pub fn list(&mut self, kind: StackObject, body: &Bytes) -> Option<Bytes> {
        let mut objects: Vec<Value> = serde_json::from_slice(body).ok()?;
        for object in &objects {
            self.read.insert(kind, object.clone());
        }
        match kind {
            StackObject::Network => objects.clear(),
            StackObject::Service => {}
            StackObject::Secret | StackObject::Config => {
                let new = self.created(kind).filter(|created| {
                    !objects.iter().any(|object| name_of(object) == name_of(created))
                });
                let new: Vec<Value> = new.collect();
                objects.extend(new);
                if kind == StackObject::Secret {
                    objects.extend(stand_ins_for_removed_secrets(&objects));
                }
            }
        }
        serde_json::to_vec(&objects).ok().map(Bytes::from)
    }

    /// Records an object that the CLI read.
    pub fn object(&mut self, kind: StackObject, body: &Bytes) {
        if let Ok(object) = serde_json::from_slice::<Value>(body)
            && !id_of(&object).is_empty()
        {
            self.read.insert(kind, object);
        }
    }

    /// Looks up an object that the CLI believes it has created, by name or ID.
    pub fn find_created(&self, kind: StackObject, id_or_name: &str) -> Option<Value> {
        self.created(kind)
            .find(|created| id_of(created) == id_or_name || name_of(created) == id_or_name)
    }

    /// Records that the digest of `image` could not be resolved.
    pub fn unresolved(&mut self, image: String, reason: String) {
        self.unresolved.push((image, reason));
    }

    /// Builds the recording. Call this after the CLI has exited.
    pub fn recording(&self, stack: &str, warnings: Vec<String>) -> Recording {
        Recording {
            stack: stack.to_owned(),
            writes: self.writes.clone(),
            known_objects: self.read.clone(),
            unresolved: self.unresolved.clone(),
            warnings: warnings.into_iter().map(docker_warning).collect(),
            ..Recording::default()
        }
    }

    fn created(&self, kind: StackObject) -> impl Iterator<Item = Value> {
        self.writes.iter().filter(move |write| write.kind == kind).filter_map(|write| {
            let WriteTarget::New(id) = &write.target else { return None };
            Some(json!({ "ID": id, "Version": { "Index": 1 }, "Spec": write.body }))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(value: &Value) -> Bytes {
        serde_json::to_vec(value).unwrap().into()
    }

    #[test]
    fn created_objects_appear_in_later_lists() {
        let mut log = RequestLog::default();
        let spec = json!({ "Name": "shop_pw", "Data": "eA==" });
        let (status, response) =
            log.write("POST", &["secrets", "create"], None, spec, None).unwrap();
        assert_eq!(status, 201);
        let existing = json!([{ "ID": "a", "Spec": { "Name": "other_shop_pw" } }]);
        let listed = log.list(StackObject::Secret, &bytes(&existing)).unwrap();
        let listed: Vec<Value> = serde_json::from_slice(&listed).unwrap();
        assert_eq!(listed.len(), 2);
        assert_eq!(id_of(&listed[1]), response["ID"]);
        assert!(log.find_created(StackObject::Secret, "shop_pw").is_some());
        assert!(log.find_created(StackObject::Config, "shop_pw").is_none());
    }

    #[test]
    fn networks_are_recorded_but_hidden_from_cli() {
        let mut log = RequestLog::default();
        let existing = json!([{ "Id": "n1", "Name": "shop_default" }]);
        assert_eq!(log.list(StackObject::Network, &bytes(&existing)).unwrap(), "[]");
        let recording = log.recording("shop", Vec::new());
        assert_eq!(
            id_of(recording.known_objects.by_name(StackObject::Network, "shop_default").unwrap()),
            "n1"
        );
    }

    #[test]
    fn writes_unrelated_to_deploy_are_rejected() {
        let mut log = RequestLog::default();
        for (method, path) in [
            ("POST", vec!["swarm", "leave"]),
            ("POST", vec!["services", "a", "update"]),
            ("POST", vec!["containers", "create"]),
            ("DELETE", vec!["services"]),
            ("PUT", vec!["services", "create"]),
        ] {
            let result = log.write(method, &path, None, Value::Null, None);
            assert_eq!(result, Err(UnsupportedWrite), "{method} {path:?}");
        }
    }
}
