//! An object's raw spec as returned by the engine, and helpers for reading and editing it.

use serde_json::{Map, Value};

use super::{StackObject, Target};
use crate::cluster::{Part, ServiceId, SpecInForce, StackDeploy, Store};

/// A freshly read object with its complete spec.
#[derive(Clone, Debug, PartialEq)]
pub struct Document {
    pub target: Target,
    pub name: String,
    /// The version index, which the engine requires with every write.
    pub version: u64,
    /// The raw spec, including fields that skep does not recognize.
    pub spec: Value,
    /// The spec that a rollback restores.
    pub previous: Option<Value>,
}

impl Document {
    /// Builds the history record for a spec that a user wrote. Returns `None` unless the object is
    /// a service.
    pub fn written(&self, (who, action): (&str, &str)) -> Option<SpecInForce> {
        Some(SpecInForce {
            previous: self.previous.as_ref().map(|spec| spec.to_string().into()),
            by: Some((who.into(), action.into())),
            ..SpecInForce::new(self.service()?, self.version, &self.spec)
        })
    }

    /// Builds the history record for a spec that `deploy` wrote. Returns `None` unless the object
    /// is a service.
    pub fn deployed(&self, deploy: &StackDeploy) -> Option<SpecInForce> {
        let seen = SpecInForce::new(self.service()?, self.version, &self.spec);
        Some(SpecInForce { deployed: Some(deploy.clone()), ..seen })
    }

    fn service(&self) -> Option<ServiceId> {
        match &self.target {
            Target::Service(id) => Some(id.clone()),
            Target::Object(StackObject::Service, id) => Some(id.as_str().into()),
            _ => None,
        }
    }
}

/// The paths in a spec that must be JSON objects if they are present.
const OBJECTS: [&[&str]; 12] = [
    &[],
    &["Labels"],
    &["Mode"],
    &["Mode", "Replicated"],
    &["Mode", "ReplicatedJob"],
    &["TaskTemplate"],
    &["TaskTemplate", "ContainerSpec"],
    &["TaskTemplate", "Placement"],
    &["TaskTemplate", "Resources"],
    &["UpdateConfig"],
    &["RollbackConfig"],
    &["EndpointSpec"],
];

/// Extracts the spec from an engine response and checks its structure.
///
/// # Errors
/// Fails if the spec is missing or one of the `OBJECTS` is not a JSON object.
pub(super) fn spec_of(raw: &Value) -> Result<Value, String> {
    let spec = &raw["Spec"];
    for path in OBJECTS {
        let part = path.iter().fold(spec, |part, field| &part[field]);
        let is_left_out = part.is_null() && !path.is_empty();
        if !part.is_object() && !is_left_out {
            return Err(no_object(path, part));
        }
    }
    Ok(spec.clone())
}

/// Sets the field at `path`, creating parent objects as needed. Unlike assigning to
/// `spec["Mode"]["Replicated"]`, this never panics.
///
/// # Errors
/// Fails if a parent of the field is not a JSON object.
pub(super) fn set(spec: &mut Value, path: &[&str], value: impl Into<Value>) -> Result<(), String> {
    let mut place = spec;
    for (depth, field) in path.iter().enumerate() {
        if place.is_null() {
            *place = Map::new().into();
        }
        let object = match place {
            Value::Object(object) => object,
            other => return Err(no_object(&path[..depth], other)),
        };
        place = object.entry(*field).or_insert(Value::Null);
    }
    *place = value.into();
    Ok(())
}

/// Formats a type error, such as `Spec.Mode.Replicated is a string, not an object`.
fn no_object(path: &[&str], found: &Value) -> String {
    let found = match found {
        Value::Null => return format!("{} is missing", field_name(path)),
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "a list",
        Value::Object(_) => "an object",
    };
    format!("{} is {found}, not an object", field_name(path))
}

fn field_name(path: &[&str]) -> String {
    [&["Spec"], path].concat().join(".")
}

/// Returns the container image of a service spec.
pub(super) fn image_of(spec: &Value) -> Option<&str> {
    spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str()
}

/// Returns a message for each network, secret or config in `spec` that no longer exists.
pub(super) fn gone(spec: &Value, store: &Store) -> Vec<String> {
    let template = &spec["TaskTemplate"];
    let container = &template["ContainerSpec"];
    let mut gone = Vec::new();
    let mut look = |list: &Value,
                    (id, name): (&str, &str),
                    part: Part,
                    is_there: &dyn Fn(&str) -> bool,
                    is_name: &dyn Fn(&str) -> bool| {
        if !store.lists(part) {
            return;
        }
        for one in list.as_array().into_iter().flatten() {
            let id = one[id].as_str().unwrap_or_default();
            if !id.is_empty() && !is_there(id) {
                let name = one[name].as_str().unwrap_or(id);
                let name: String =
                    if name == id { name.chars().take(12).collect() } else { name.into() };
                let word = part.word().trim_end_matches('s');
                gone.push(match is_name(&name) {
                    true => format!("{word} {name} was recreated with a different ID"),
                    false => format!("{word} {name} no longer exists"),
                });
            }
        }
    };
    look(
        &container["Secrets"],
        ("SecretID", "SecretName"),
        Part::Secrets,
        &|id| store.secret(id).is_some(),
        &|name| store.secrets().any(|one| *one.name == *name),
    );
    look(
        &container["Configs"],
        ("ConfigID", "ConfigName"),
        Part::Configs,
        &|id| store.config(id).is_some(),
        &|name| store.configs().any(|one| *one.name == *name),
    );
    // In a request, a network's `Target` may be a name instead of an ID.
    look(
        &template["Networks"],
        ("Target", "Target"),
        Part::Networks,
        &|id| store.network(id).is_some() || store.networks().any(|network| *network.name == *id),
        &|_| false,
    );
    gone
}

/// The result of reading an object back after a write.
#[derive(Clone, Debug, PartialEq)]
pub enum ReadObject {
    /// The object exists.
    There(Box<Document>),
    /// The object no longer exists.
    Gone,
    /// The object can't be read right now. Holds the reason.
    Unreadable(String),
}
