//! The parts of a container spec that connect a service to others.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Deserializer};

use super::{HostReference, Proxy, references::find_references, traefik};

/// What the wiring needs from a service's container spec. The only environment values that it holds
/// are the settings of a proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerWiring {
    /// The container's host name, which other tasks can resolve.
    pub hostname: Option<Arc<str>>,
    /// The host names in environment values and arguments.
    pub references: Vec<HostReference>,
    /// The container's own Traefik labels, which Traefik's Swarm provider ignores.
    pub traefik_labels: Vec<(Arc<str>, Arc<str>)>,
    /// Set if the container runs Traefik 2 or later.
    pub proxy: Option<Proxy>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct ContainerSpec {
    image: String,
    hostname: Option<String>,
    labels: Option<BTreeMap<String, String>>,
    env: Option<Vec<String>>,
    command: Option<Vec<String>>,
    args: Option<Vec<String>>,
    hosts: Option<Vec<String>>,
    mounts: Option<Vec<MountTarget>>,
    configs: Option<Vec<FileReference>>,
    secrets: Option<Vec<FileReference>>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct MountTarget {
    target: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct FileReference {
    file: Option<FileName>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
struct FileName {
    name: String,
}

impl ContainerWiring {
    /// Reads a `ContainerSpec`. A malformed one connects to nothing.
    pub fn read<'de>(container_spec: impl Deserializer<'de>) -> Self {
        let spec = ContainerSpec::deserialize(container_spec).unwrap_or_default();
        let arguments: Vec<String> = spec.command.into_iter().chain(spec.args).flatten().collect();
        let env = spec.env.unwrap_or_default();
        let mut references = find_references(&env, &arguments);
        // Each entry of `extra_hosts` is an address followed by its names.
        let pinned = spec.hosts.iter().flatten().flat_map(|entry| entry.split_whitespace().skip(1));
        for name in pinned {
            references.retain(|reference| !reference.host.eq_ignore_ascii_case(name));
        }
        let files = spec.configs.into_iter().chain(spec.secrets).flatten();
        let files = files.filter_map(|reference| Some(reference.file?.name));
        let paths = spec.mounts.into_iter().flatten().map(|mount| mount.target).chain(files);
        let labels = spec.labels.into_iter().flatten().filter(|(key, _)| traefik::is_label(key));
        Self {
            hostname: spec.hostname.filter(|name| !name.is_empty()).map(Into::into),
            references,
            traefik_labels: labels.map(|(key, value)| (key.into(), value.into())).collect(),
            proxy: Proxy::detect(&spec.image, (&arguments, &env), paths),
        }
    }
}
