//! Node access settings. `[nodes]` applies to all clusters and `[cluster.nodes]` to one.

use std::{collections::BTreeMap, fmt};

use serde::{
    Deserialize, Deserializer,
    de::{Error, MapAccess, Visitor},
};

/// The placeholders allowed in node templates.
pub const NODE_PLACEHOLDERS: [&str; 3] = ["{hostname}", "{addr}", "{id}"];

/// Settings for reaching the engines of a cluster's nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodesConfig {
    /// Defaults for every node.
    pub defaults: NodeConfig,
    /// The image used for debug containers.
    pub debug_image: Option<String>,
    /// Whether skep may reach a node through the Swarm without asking.
    pub via_swarm: Option<bool>,
    /// Per-node overrides, keyed by hostname or node ID.
    pub overrides: BTreeMap<String, NodeConfig>,
}

/// Settings for reaching one node's engine.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(
    default,
    deny_unknown_fields,
    expecting = "one of the settings ssh, jump, sudo, socket, via_swarm or debug_image, or a \
        table of per-node settings"
)]
pub struct NodeConfig {
    /// The SSH destination, `[user@]host[:port]`. May contain [`NODE_PLACEHOLDERS`] placeholders.
    #[serde(deserialize_with = "template")]
    pub ssh: Option<String>,
    /// Whether to tunnel through the manager's existing SSH connection.
    pub jump: Option<bool>,
    /// Whether to run the remote `docker` with `sudo -n`. The default also applies to the managers.
    pub sudo: Option<bool>,
    /// The path of the engine's socket on the node.
    #[serde(deserialize_with = "socket")]
    pub socket: Option<String>,
    /// An explicit endpoint such as `tcp://host:port`. Takes precedence over `ssh`.
    pub endpoint: Option<String>,
}

impl NodeConfig {
    /// Fills in unset fields from `other`.
    fn or(self, other: &Self) -> Self {
        Self {
            ssh: self.ssh.or_else(|| other.ssh.clone()),
            jump: self.jump.or(other.jump),
            sudo: self.sudo.or(other.sudo),
            socket: self.socket.or_else(|| other.socket.clone()),
            endpoint: self.endpoint.or_else(|| other.endpoint.clone()),
        }
    }
}

impl NodesConfig {
    /// Fills in a cluster's unset settings from the global ones.
    #[must_use]
    pub fn or(self, global: &Self) -> Self {
        let mut overrides = self.overrides;
        for (name, config) in &global.overrides {
            let cluster_config = overrides.remove(name).unwrap_or_default();
            overrides.insert(name.clone(), cluster_config.or(config));
        }
        Self {
            defaults: self.defaults.or(&global.defaults),
            debug_image: self.debug_image.or_else(|| global.debug_image.clone()),
            via_swarm: self.via_swarm.or(global.via_swarm),
            overrides,
        }
    }

    /// Returns the effective settings for one node.
    pub fn for_node(&self, hostname: &str, id: &str) -> NodeConfig {
        let overrides = self
            .overrides
            .get(id)
            .or_else(|| self.overrides.get(hostname))
            .cloned()
            .unwrap_or_default();
        // A node that sets either `ssh` or `endpoint` inherits neither of them.
        let defaults = if overrides.ssh.is_some() || overrides.endpoint.is_some() {
            NodeConfig { ssh: None, endpoint: None, ..self.defaults.clone() }
        } else {
            self.defaults.clone()
        };
        overrides.or(&defaults)
    }

    /// Returns true if any node access setting is configured.
    pub fn is_set(&self) -> bool {
        // `sudo` may be meant for the managers alone.
        let unset = NodeConfig { sudo: self.defaults.sudo, ..NodeConfig::default() };
        self.defaults != unset || !self.overrides.is_empty() || self.is_via_swarm()
    }

    pub fn is_via_swarm(&self) -> bool {
        self.via_swarm == Some(true)
    }
}

impl<'de> Deserialize<'de> for NodesConfig {
    fn deserialize<D: Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        struct Table;
        impl<'de> Visitor<'de> for Table {
            type Value = NodesConfig;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a table")
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<NodesConfig, A::Error> {
                let mut nodes = NodesConfig::default();
                while let Some(key) = map.next_key::<String>()? {
                    match &*key {
                        "ssh" => nodes.defaults.ssh = map.next_value::<Template>()?.0,
                        "socket" => nodes.defaults.socket = map.next_value::<Socket>()?.0,
                        "jump" => nodes.defaults.jump = Some(map.next_value()?),
                        "sudo" => nodes.defaults.sudo = Some(map.next_value()?),
                        "debug_image" => nodes.debug_image = Some(map.next_value()?),
                        "via_swarm" => nodes.via_swarm = Some(map.next_value()?),
                        _ => drop(nodes.overrides.insert(key, map.next_value()?)),
                    }
                }
                Ok(nodes)
            }
        }
        d.deserialize_map(Table)
    }
}

/// A template that contains no characters special to ssh or the remote shell.
#[derive(Deserialize)]
struct Template(#[serde(deserialize_with = "template")] Option<String>);

fn template<'de, D: Deserializer<'de>>(d: D) -> Result<Option<String>, D::Error> {
    let text = String::deserialize(d)?;
    let rest = NODE_PLACEHOLDERS.iter().fold(text.clone(), |rest, field| rest.replace(field, ""));
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || "._-+@:/%[]".contains(c);
    match rest.chars().find(|c| !is_allowed(*c)) {
        Some('{' | '}') => Err(D::Error::custom(format!(
            "unknown placeholder in '{text}'. Use one of {}",
            NODE_PLACEHOLDERS.join(", ")
        ))),
        Some(c) => Err(D::Error::custom(format!("'{text}' must not contain {c:?}"))),
        None => Ok(Some(text)),
    }
}

/// The path of a socket on a node.
#[derive(Deserialize)]
struct Socket(#[serde(deserialize_with = "socket")] Option<String>);

/// Deserializes an absolute socket path. A relative path would merge with the hostname when it is
/// appended to the SSH destination.
fn socket<'de, D: Deserializer<'de>>(d: D) -> Result<Option<String>, D::Error> {
    let path = template(d)?;
    match path.as_deref().filter(|path| !path.starts_with('/')) {
        None => Ok(path),
        Some(path) => Err(D::Error::custom(format!(
            "socket path '{path}' must be absolute, such as /var/run/docker.sock"
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> NodesConfig {
        toml::from_str(text).unwrap()
    }

    #[test]
    fn node_settings_override_cluster_settings_which_override_global_ones() {
        let global = read("ssh = \"a@{hostname}\"\njump = true\n[n1]\nsocket = \"/x.sock\"");
        let cluster = read("ssh = \"b@{addr}\"\n[n2]\nendpoint = \"tcp://n2:2376\"");
        let merged = cluster.or(&global);
        let of = |name| merged.for_node(name, "id");
        assert_eq!((of("n0").ssh.as_deref(), of("n0").jump), (Some("b@{addr}"), Some(true)));
        assert_eq!(of("n1").socket.as_deref(), Some("/x.sock"));
        assert_eq!(of("n1").ssh.as_deref(), Some("b@{addr}"));
        assert_eq!((of("n2").ssh, of("n2").endpoint.as_deref()), (None, Some("tcp://n2:2376")));
        assert!(merged.is_set() && !NodesConfig::default().is_set());
        assert!(
            !read("debug_image = \"busybox\"").is_set(),
            "debug_image does not configure node access"
        );
    }

    #[test]
    fn invalid_settings_produce_specific_errors() {
        for (text, expected) in [
            ("shh = \"x\"", "one of the settings ssh, jump"),
            ("[n1]\nsocet = \"x\"", "socet"),
            ("jump = \"yes\"", "boolean"),
            ("ssh = \"ops@{host}\"", "{hostname}, {addr}, {id}"),
            ("ssh = \"ops@{hostname}; reboot\"", "must not contain ';'"),
            ("socket = \"/run/$(id)\"", "must not contain '$'"),
            ("socket = \"docker.sock\"", "socket path 'docker.sock' must be absolute"),
            ("[n1]\nsocket = \"run/docker.sock\"", "must be absolute"),
            ("socket = \"{id}/docker.sock\"", "must be absolute"),
            ("socket = \"\"", "must be absolute"),
            ("[n1]\nssh = \"a b\"", "must not contain ' '"),
        ] {
            let error = toml::from_str::<NodesConfig>(text).unwrap_err().to_string();
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
