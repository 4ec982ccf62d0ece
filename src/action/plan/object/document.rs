//! An object's raw spec as returned by the engine, and helpers for reading and editing it.

use serde_json::{Map, Value};
use skep_cluster::{NodeId, ServiceId, StackDeploy, StatePart, Store, spec::CurrentSpec};

use self::DocumentError::Missing;
use super::Target;
use crate::spec::StackObject;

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

/// The reason why an engine response or a spec has the wrong structure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DocumentError {
    /// Holds the kind of object and the attribute that it lacks.
    #[error("the {0} has no {1}")]
    Missing(&'static str, &'static str),
    #[error("{field} is missing")]
    Null { field: String },
    #[error("{field} is {found}, not an object")]
    NotAnObject { field: String, found: &'static str },
}

impl Document {
    /// Parses the response to `GET /services/{id}`.
    ///
    /// # Errors
    /// Fails if a required field is missing or malformed.
    pub fn from_service(raw: &Value) -> Result<Self, DocumentError> {
        let text = |v: &Value| v.as_str().map(str::to_owned);
        let spec = extract_spec(raw)?;
        Ok(Self {
            target: ServiceId::from(raw["ID"].as_str().ok_or(Missing("service", "ID"))?).into(),
            name: text(&raw["Spec"]["Name"]).ok_or(Missing("service", "name"))?,
            version: raw["Version"]["Index"].as_u64().ok_or(Missing("service", "version"))?,
            spec,
            previous: raw.get("PreviousSpec").filter(|p| p.is_object()).cloned(),
        })
    }

    /// Returns the document of a listed service, or `None` if the list has no valid spec for it.
    pub fn from_listed(service: &skep_cluster::Service) -> Option<Self> {
        let parse = |text: &str| serde_json::from_str::<Value>(text).ok();
        let raw = serde_json::json!({
            "ID": service.id.as_str(),
            "Version": { "Index": service.version },
            "Spec": parse(&service.spec)?,
            "PreviousSpec": service.previous.as_deref().and_then(parse),
        });
        Self::from_service(&raw).ok()
    }

    /// Parses the response to `GET /nodes/{id}`.
    ///
    /// # Errors
    /// Fails if a required field is missing or malformed.
    pub fn from_node(raw: &Value) -> Result<Self, DocumentError> {
        let name = raw["Description"]["Hostname"].as_str().filter(|name| !name.is_empty());
        let id = raw["ID"].as_str().ok_or(Missing("node", "ID"))?;
        Ok(Self {
            target: NodeId::from(id).into(),
            name: name.unwrap_or(id).to_owned(),
            version: raw["Version"]["Index"].as_u64().ok_or(Missing("node", "version"))?,
            spec: extract_spec(raw)?,
            previous: None,
        })
    }

    /// Parses the inspect response for a network, secret, config or service. Networks are not
    /// versioned, so their version defaults to 1.
    ///
    /// # Errors
    /// Fails if a required field is missing or malformed.
    pub fn from_object(kind: StackObject, raw: &Value) -> Result<Self, DocumentError> {
        if kind == StackObject::Service {
            return Self::from_service(raw);
        }
        let is_network = kind == StackObject::Network;
        let id = id_of(raw);
        if id.is_empty() {
            return Err(Missing(kind.as_str(), "ID"));
        }
        let version = raw["Version"]["Index"].as_u64().or(is_network.then_some(1));
        Ok(Self {
            target: Target::Object(kind, id.to_owned()),
            name: name_of(raw).to_owned(),
            version: version.ok_or(Missing(kind.as_str(), "version"))?,
            spec: if is_network { raw.clone() } else { extract_spec(raw)? },
            previous: None,
        })
    }

    /// Returns the replica count of a replicated service, or the total completions of
    /// a replicated job.
    pub fn replicas(&self) -> Option<u64> {
        replicas(&self.spec)
    }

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

/// Like [`Document::replicas`], but takes a bare spec.
pub(in crate::plan) fn replicas(spec: &Value) -> Option<u64> {
    let mode = &spec["Mode"];
    if let Some(replicated) = mode.get("Replicated") {
        return Some(replicated["Replicas"].as_u64().unwrap_or(1));
    }
    mode.get("ReplicatedJob").map(|job| job["TotalCompletions"].as_u64().unwrap_or(1))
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
/// Fails if the spec is missing or one of the `OBJECT_PATHS` is not a JSON object.
fn extract_spec(raw: &Value) -> Result<Value, DocumentError> {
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
pub(in crate::plan) fn set_field(
    spec: &mut Value,
    path: &[&str],
    value: impl Into<Value>,
) -> Result<(), DocumentError> {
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

fn not_an_object_error(path: &[&str], found: &Value) -> DocumentError {
    let field = [&["Spec"], path].concat().join(".");
    let found = match found {
        Value::Null => return DocumentError::Null { field },
        Value::Bool(_) => "a boolean",
        Value::Number(_) => "a number",
        Value::String(_) => "a string",
        Value::Array(_) => "a list",
        Value::Object(_) => "an object",
    };
    DocumentError::NotAnObject { field, found }
}

/// Returns a message for each network, secret or config in `spec` that no longer exists.
pub(in crate::plan) fn missing_references(spec: &Value, store: &Store) -> Vec<String> {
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
                let name = store.network_name(name).filter(|_| name == id).unwrap_or(name);
                let name: String =
                    if name == id { name.chars().take(12).collect() } else { name.into() };
                let kind = part.as_str().trim_end_matches('s');
                missing.push(if name_exists(&name) {
                    format!("{kind} {name} was recreated with a different ID")
                } else {
                    format!("{kind} {name} no longer exists")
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

/// Returns the ID of an object in an engine response.
pub fn id_of(object: &Value) -> &str {
    object["ID"].as_str().or_else(|| object["Id"].as_str()).unwrap_or_default()
}

/// Returns the name of an object in an engine response.
pub fn name_of(object: &Value) -> &str {
    object["Spec"]["Name"].as_str().or_else(|| object["Name"].as_str()).unwrap_or_default()
}

/// Returns true if the service with `spec` is removed, stopped or scaled to 0.
pub(in crate::plan) fn runs_no_tasks(spec: &Value) -> bool {
    spec.is_null() || replicas(spec) == Some(0) || skep_cluster::spec::is_stopped_spec(spec)
}
