//! Lists, inspects, creates and removes networks, secrets and configs.
//! Also creates and removes services.

pub(super) mod api;
mod create;
mod overlay;
pub(super) mod pool;
pub(super) mod services;

use serde_json::Value;

use super::sim::Sim;

/// The label on networks that exist on every node, such as `host`. The Swarm has entries for them
/// so that services can attach, but omits those entries from lists.
const PREDEFINED_LABEL: &str = "com.docker.swarm.predefined";

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ObjectKind {
    Network,
    Secret,
    Config,
}

impl ObjectKind {
    /// Returns the kind for the first segment of a request path.
    pub fn from_path_segment(path: &str) -> Option<Self> {
        match path {
            "networks" => Some(Self::Network),
            "secrets" => Some(Self::Secret),
            "configs" => Some(Self::Config),
            _ => None,
        }
    }

    fn as_str(self) -> &'static str {
        match self {
            Self::Network => "network",
            Self::Secret => "secret",
            Self::Config => "config",
        }
    }

    fn all(self, sim: &Sim) -> &Vec<Value> {
        match self {
            Self::Network => &sim.networks,
            Self::Secret => &sim.secrets,
            Self::Config => &sim.configs,
        }
    }

    fn all_mut(self, sim: &mut Sim) -> &mut Vec<Value> {
        match self {
            Self::Network => &mut sim.networks,
            Self::Secret => &mut sim.secrets,
            Self::Config => &mut sim.configs,
        }
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn id_of(object: &Value) -> &str {
    text(if object["ID"].is_null() { &object["Id"] } else { &object["ID"] })
}

fn name_of(object: &Value) -> &str {
    text(if object["Spec"].is_null() { &object["Name"] } else { &object["Spec"]["Name"] })
}

fn labels_of(object: &Value) -> &Value {
    if object["Spec"].is_null() { &object["Labels"] } else { &object["Spec"]["Labels"] }
}

fn is_predefined(object: &Value) -> bool {
    labels_of(object)[PREDEFINED_LABEL] == "true"
}
