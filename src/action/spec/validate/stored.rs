//! Predicts the spec that the engine stores, which can differ from the spec that it receives.
//!
//! The prediction depends only on the API version (moby
//! `daemon/cluster/convert` and `daemon/server/router/swarm/helpers.go`).

use std::fmt;

use serde_json::Value;
use skep_cluster::spec::{Case, Field, Kind, Support, select, select_mut};

use super::{ApiVersion, Rejection};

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
/// A field that is set in the `current` spec is never dropped, since the engine
/// evidently stores it.
pub fn adjust(spec: &mut Value, current: &Value, api: Option<ApiVersion>) -> Vec<Adjustment> {
    let mut adjustments = Vec::new();
    for (path, field) in Field::all() {
        if let Some(dropped) = dropped_field(path, field, api)
            && is_set(spec, path)
            && !is_set(current, path)
        {
            for parent in
                select_mut(spec, dropped.parent).into_iter().filter_map(Value::as_object_mut)
            {
                parent.shift_remove(field.name);
            }
            adjustments.push(Adjustment::Dropped(dropped));
        }
        let choice = match field.kind {
            Kind::Choice(choice) if choice.case != Case::Exact => choice,
            _ => continue,
        };
        for value in select_mut(spec, path) {
            let Some(sent) = value.as_str().filter(|sent| !sent.is_empty()) else { continue };
            let mut stored = sent.to_lowercase();
            if choice.case == Case::Lenient && !choice.values.contains(&stored.as_str()) {
                choice.values[0].clone_into(&mut stored);
            }
            if stored != sent {
                let sent = sent.to_owned();
                *value = stored.clone().into();
                let replaced = Adjustment::Replaced { field: field.name, sent, stored };
                if !adjustments.contains(&replaced) {
                    adjustments.push(replaced);
                }
            }
        }
    }
    adjustments
}

/// Describes `field` if an engine with the given API version does not store it.
fn dropped_field(
    path: &'static str,
    field: &Field,
    api: Option<ApiVersion>,
) -> Option<DroppedField> {
    let since = match field.support {
        Support::Since(minor) if api? < ApiVersion(1, minor) => Some(ApiVersion(1, minor)),
        Support::Never => None,
        _ => return None,
    };
    let (parent, name) = path.rsplit_once('.')?;
    Some(DroppedField { parent, name, since, danger: field.danger })
}

fn is_set(spec: &Value, path: &str) -> bool {
    let is_zero = |value: &Value| value.is_null() || *value == false || *value == "" || *value == 0;
    !select(spec, path).into_iter().all(is_zero)
}
