//! An object's raw spec as returned by the engine, and helpers for reading and editing it.

use serde_json::{Map, Value};

use super::{StackObject, Target};
use crate::cluster::{CurrentSpec, ServiceId, StackDeploy, StatePart, Store};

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
    pub fn to_write_record(&self, (user, action): (&str, &str)) -> Option<CurrentSpec> {
        Some(CurrentSpec {
            previous: self.previous.as_ref().map(|spec| spec.to_string().into()),
            applied_by: Some((user.into(), action.into())),
            ..CurrentSpec::new(self.service_id()?, self.version, &self.spec)
        })
    }

    /// Builds the history record for a spec that `deploy` wrote. Returns `None` unless the object
    /// is a service.
    pub fn to_deploy_record(&self, deploy: &StackDeploy) -> Option<CurrentSpec> {
        let record = CurrentSpec::new(self.service_id()?, self.version, &self.spec);
        Some(CurrentSpec { deployed: Some(deploy.clone()), ..record })
    }

    fn service_id(&self) -> Option<ServiceId> {
        match &self.target {
            Target::Service(id) => Some(id.clone()),
            Target::Object(StackObject::Service, id) => Some(id.as_str().into()),
            _ => None,
        }
    }
}

/// The paths in a spec that must be JSON objects if they are present.
const OBJECT_PATHS: [&[&str]; 12] = [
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
pub(super) fn extract_spec(raw: &Value) -> Result<Value, String> {
    let spec = &raw["Spec"];
    for path in OBJECT_PATHS {
        let part = path.iter().fold(spec, |part, field| &part[field]);
        let is_omitted = part.is_null() && !path.is_empty();
        if !part.is_object() && !is_omitted {
            return Err(not_an_object_error(path, part));
        }
    }
    Ok(spec.clone())
}

/// Sets the field at `path`, creating parent objects as needed. Unlike assigning to
/// `spec["Mode"]["Replicated"]`, this never panics.
///
/// # Errors
/// Fails if a parent of the field is not a JSON object.
pub(super) fn set_field(
    spec: &mut Value,
    path: &[&str],
    value: impl Into<Value>,
) -> Result<(), String> {
    let mut current = spec;
    for (depth, field) in path.iter().enumerate() {
        if current.is_null() {
            *current = Map::new().into();
        }
        let object = match current {
            Value::Object(object) => object,
            other => return Err(not_an_object_error(&path[..depth], other)),
        };
        current = object.entry(*field).or_insert(Value::Null);
    }
    *current = value.into();
    Ok(())
}

/// Formats a type error, such as `Spec.Mode.Replicated is a string, not an object`.
fn not_an_object_error(path: &[&str], found: &Value) -> String {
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
pub(super) fn missing_references(spec: &Value, store: &Store) -> Vec<String> {
    let template = &spec["TaskTemplate"];
    let container = &template["ContainerSpec"];
    let mut missing = Vec::new();
    let mut check_list = |list: &Value,
                          (id, name): (&str, &str),
                          part: StatePart,
                          id_exists: &dyn Fn(&str) -> bool,
                          name_exists: &dyn Fn(&str) -> bool| {
        if !store.has_list(part) {
            return;
        }
        for item in list.as_array().into_iter().flatten() {
            let id = item[id].as_str().unwrap_or_default();
            if !id.is_empty() && !id_exists(id) {
                let name = item[name].as_str().unwrap_or(id);
                let name: String =
                    if name == id { name.chars().take(12).collect() } else { name.into() };
                let kind = part.as_str().trim_end_matches('s');
                missing.push(match name_exists(&name) {
                    true => format!("{kind} {name} was recreated with a different ID"),
                    false => format!("{kind} {name} no longer exists"),
                });
            }
        }
    };
    check_list(
        &container["Secrets"],
        ("SecretID", "SecretName"),
        StatePart::Secrets,
        &|id| store.secret(id).is_some(),
        &|name| store.secrets().any(|item| *item.name == *name),
    );
    check_list(
        &container["Configs"],
        ("ConfigID", "ConfigName"),
        StatePart::Configs,
        &|id| store.config(id).is_some(),
        &|name| store.configs().any(|item| *item.name == *name),
    );
    // In a request, a network's `Target` may be a name instead of an ID.
    check_list(
        &template["Networks"],
        ("Target", "Target"),
        StatePart::Networks,
        &|id| store.network(id).is_some() || store.networks().any(|network| *network.name == *id),
        &|_| false,
    );
    missing
}

/// The result of reading an object back after a write.
#[derive(Clone, Debug, PartialEq)]
pub enum ReadBack {
    /// The object exists.
    Found(Box<Document>),
    /// The object no longer exists.
    NotFound,
    /// The object can't be read right now. Holds the reason.
    Unreadable(String),
}
