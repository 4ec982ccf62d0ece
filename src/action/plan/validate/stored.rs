//! Predicts the spec that the engine stores, which can differ from the spec that it receives.
//!
//! The prediction depends only on the API version (moby `daemon/cluster/convert` and
//! `daemon/server/router/swarm/helpers.go`).

use std::fmt;

use serde_json::Value;

use super::{ApiVersion, Rejection, select, select_mut};

/// A field that the engine accepts but does not store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DroppedField {
    /// The path of the field's parent in the spec.
    parent: &'static str,
    /// The name of the field.
    pub name: &'static str,
    /// The first API version that stores the field, if any does.
    pub since: Option<ApiVersion>,
    /// The consequence of dropping the field, if that is unsafe.
    danger: Option<&'static str>,
}

const CONTAINER: &str = "TaskTemplate.ContainerSpec";
const MOUNT: &str = "TaskTemplate.ContainerSpec.Mounts.*";
const BIND: &str = "TaskTemplate.ContainerSpec.Mounts.*.BindOptions";
const VOLUME: &str = "TaskTemplate.ContainerSpec.Mounts.*.VolumeOptions";
const TMPFS: &str = "TaskTemplate.ContainerSpec.Mounts.*.TmpfsOptions";
const HEALTH_CHECK: &str = "TaskTemplate.ContainerSpec.Healthcheck";
const PRIVILEGES: &str = "TaskTemplate.ContainerSpec.Privileges";
const RESOURCES: &str = "TaskTemplate.Resources";

const DROPPED: [DroppedField; 13] = [
    DroppedField { parent: MOUNT, name: "Consistency", since: None, danger: None },
    DroppedField::before(42, BIND, "CreateMountpoint"),
    DroppedField::before(44, BIND, "ReadOnlyNonRecursive"),
    DroppedField::before(44, BIND, "ReadOnlyForceRecursive").danger("submounts are writable"),
    DroppedField::before(44, HEALTH_CHECK, "StartInterval"),
    DroppedField::before(44, PRIVILEGES, "NoNewPrivileges").danger("tasks can gain privileges"),
    DroppedField::before(44, PRIVILEGES, "Seccomp").danger("the default profile applies"),
    DroppedField::before(44, PRIVILEGES, "AppArmor"),
    DroppedField::before(45, VOLUME, "Subpath").danger("the whole volume is mounted"),
    DroppedField::before(46, TMPFS, "Options"),
    DroppedField::before(46, CONTAINER, "OomScoreAdj"),
    DroppedField::before(52, RESOURCES, "SwapBytes"),
    DroppedField::before(52, RESOURCES, "MemorySwappiness"),
];

/// Fields that the engine matches case-insensitively, with their values. Any other value becomes
/// the first one, without an error.
const LENIENT: [(&str, &[&str]); 3] = [
    ("EndpointSpec.Ports.*.Protocol", &["tcp", "udp", "sctp"]),
    ("EndpointSpec.Ports.*.PublishMode", &["ingress", "host"]),
    ("TaskTemplate.ContainerSpec.Isolation", &["default", "process", "hyperv"]),
];

/// Fields that the engine stores in lowercase. Unknown values are rejected.
const LOWERCASE: [&str; 2] = [
    "TaskTemplate.ContainerSpec.Mounts.*.Type",
    "TaskTemplate.ContainerSpec.Mounts.*.BindOptions.Propagation",
];

impl DroppedField {
    /// Describes a field that is dropped before API 1.`minor`.
    const fn before(minor: u32, parent: &'static str, name: &'static str) -> Self {
        Self { parent, name, since: Some(ApiVersion(1, minor)), danger: None }
    }

    const fn danger(self, consequence: &'static str) -> Self {
        Self { danger: Some(consequence), ..self }
    }

    fn is_set_in(&self, spec: &Value) -> bool {
        select(spec, self.parent)
            .iter()
            .map(|parent| &parent[self.name])
            .any(|value| !(value.is_null() || *value == false || *value == "" || *value == 0))
    }
}

/// A difference between the spec that is sent and the spec that the engine stores.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Adjustment {
    /// The engine drops a field.
    Dropped(DroppedField),
    /// The engine stores another value.
    Replaced {
        /// The name of the field.
        field: &'static str,
        /// The value that is sent.
        sent: String,
        /// The value that is stored.
        stored: String,
    },
}

impl Adjustment {
    /// Returns the name of the adjusted field.
    pub fn field(&self) -> &'static str {
        match self {
            Self::Dropped(field) => field.name,
            Self::Replaced { field, .. } => field,
        }
    }

    /// Returns the reason to block the write, if the adjustment is unsafe.
    pub fn rejection(&self) -> Option<Rejection> {
        let Self::Dropped(field) = self else { return None };
        let (since, consequence) = field.since.zip(field.danger)?;
        Some(Rejection::UnsupportedField { field: field.name, since, consequence })
    }
}

impl fmt::Display for Adjustment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Dropped(DroppedField { parent, name, since, .. }) => {
                let parent = parent.rsplit('.').find(|part| *part != "*").unwrap_or_default();
                write!(f, "{parent}.{name} has no effect. ")?;
                match since {
                    Some(since) => write!(f, "It needs API {since} or later."),
                    None => write!(f, "Swarm does not store it."),
                }
            }
            Self::Replaced { field, sent, stored } => {
                write!(f, "The engine stores {field} \"{sent}\" as \"{stored}\".")
            }
        }
    }
}

/// Changes a service's `spec` to the form that the engine will store, and returns the changes.
///
/// A field that is set in the `current` spec is never dropped, since the engine evidently stores it.
pub fn adjust(spec: &mut Value, current: &Value, api: Option<ApiVersion>) -> Vec<Adjustment> {
    let mut adjustments = Vec::new();
    for field in DROPPED {
        let is_dropped = field.since.is_none_or(|since| api.is_some_and(|api| api < since));
        if is_dropped && field.is_set_in(spec) && !field.is_set_in(current) {
            let parents = select_mut(spec, field.parent).into_iter();
            for parent in parents.filter_map(Value::as_object_mut) {
                parent.shift_remove(field.name);
            }
            adjustments.push(Adjustment::Dropped(field));
        }
    }
    for (path, allowed) in LENIENT.into_iter().chain(LOWERCASE.map(|path| (path, &[][..]))) {
        for value in select_mut(spec, path) {
            let Some(sent) = value.as_str().filter(|sent| !sent.is_empty()) else { continue };
            let lowercase = sent.to_lowercase();
            let stored = match allowed.first() {
                Some(default) if !allowed.contains(&lowercase.as_str()) => (*default).to_owned(),
                _ => lowercase,
            };
            if stored != sent {
                let field = path.rsplit('.').next().unwrap_or(path);
                let replaced =
                    Adjustment::Replaced { field, sent: sent.to_owned(), stored: stored.clone() };
                *value = stored.into();
                if !adjustments.contains(&replaced) {
                    adjustments.push(replaced);
                }
            }
        }
    }
    adjustments
}
