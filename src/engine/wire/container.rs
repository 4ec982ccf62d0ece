//! Decodes the container list of a node.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, de::IgnoredAny};
use skep_base::{sort::SharedSort, text::truncate_middle};
use skep_cluster::{
    Container, ContainerHealth, ContainerId, ContainerPort, ContainerState, NodeId, TaskId,
    Timestamp,
};

use super::{
    DecodedList, Labels, Text, check_id, identity::ObjectIdentity, list, or_default,
    parse_leading_value,
};
use crate::DecodeError;

/// Maximum number of bytes stored for a container's name, image, status or command.
const MAX_TEXT_BYTES: usize = 400;

/// Labels that Swarm sets on a task's container.
const TASK: &str = "com.docker.swarm.task.id";
const TASK_NAME_LABEL: &str = "com.docker.swarm.task.name";
const NODE_ID_LABEL: &str = "com.docker.swarm.node.id";
/// The label that Docker Compose sets on its containers.
const COMPOSE_PROJECT_LABEL: &str = "com.docker.compose.project";

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireContainerSummary<'a> {
    #[serde(borrow)]
    id: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    names: Vec<Text<'a>>,
    #[serde(borrow)]
    image: Text<'a>,
    #[serde(borrow)]
    command: Text<'a>,
    created: i64,
    #[serde(borrow, deserialize_with = "or_default")]
    ports: Vec<WireBinding<'a>>,
    #[serde(borrow, deserialize_with = "or_default")]
    labels: Labels<'a>,
    #[serde(borrow)]
    state: Text<'a>,
    #[serde(borrow)]
    status: Text<'a>,
    #[serde(deserialize_with = "or_default")]
    network_settings: WireNetworks,
    #[serde(borrow, deserialize_with = "or_default")]
    host_config: WireHostConfig<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireHostConfig<'a> {
    #[serde(borrow)]
    network_mode: Text<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireNetworks {
    #[serde(deserialize_with = "or_default")]
    networks: BTreeMap<String, IgnoredAny>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireBinding<'a> {
    #[serde(rename = "IP", borrow)]
    ip: Text<'a>,
    private_port: u16,
    public_port: u16,
    #[serde(rename = "Type", borrow)]
    kind: Text<'a>,
}

impl WireBinding<'_> {
    fn to_model(&self) -> ContainerPort {
        let is_wildcard = matches!(&*self.ip, "0.0.0.0" | "::");
        ContainerPort {
            published: (self.public_port > 0).then_some(self.public_port),
            address: if is_wildcard { "".into() } else { truncated(&self.ip) },
            target: self.private_port,
            protocol: truncated(&self.kind),
        }
    }
}

impl WireContainerSummary<'_> {
    fn to_model(&self) -> Container {
        let label = |key: &str| self.labels.get(key).map_or("", |value| value);
        // Legacy links add names such as `/other/alias`, so pick the name with the fewest slashes.
        let name = self.names.iter().min_by_key(|name| name.matches('/').count());
        let name = name.map_or("", |name| name.strip_prefix('/').unwrap_or(name));
        let task = Some(label(TASK)).filter(|id| check_id(id).is_ok());
        let task_name = label(TASK_NAME_LABEL);
        let task_name =
            task.and_then(|id| task_name.strip_suffix(id)?.strip_suffix('.')).unwrap_or(task_name);
        let mut ports: Vec<ContainerPort> = self.ports.iter().map(WireBinding::to_model).collect();
        ports.shared_sort();
        ports.dedup();
        let mut networks =
            Vec::from_iter(self.network_settings.networks.keys().map(|name| truncated(name)));
        let mode = &*self.host_config.network_mode;
        let has_lost_networks = networks.is_empty()
            && matches!(&*self.state, "created" | "exited")
            && !mode.is_empty()
            && !mode.starts_with("container:");
        networks.extend(has_lost_networks.then(|| truncated(mode)));
        Container {
            id: ContainerId::from(&*self.id),
            name: truncated(if name.is_empty() { &self.id } else { name }),
            image: truncated(&self.image),
            command: truncated(&self.command),
            created: (self.created > 0).then(|| Timestamp::from_secs(self.created)),
            state: ContainerState::from_api(&truncate_middle(&self.state, MAX_TEXT_BYTES)),
            status: truncated(&self.status),
            exit_code: exit_code(&self.status),
            health: health(&self.status),
            networks,
            has_lost_networks,
            ports,
            task: task.map(TaskId::from),
            task_name: truncated(task_name),
            node: Some(label(NODE_ID_LABEL)).filter(|id| check_id(id).is_ok()).map(NodeId::from),
            project: truncated(label(COMPOSE_PROJECT_LABEL)),
        }
    }
}

fn truncated(text: &str) -> Arc<str> {
    truncate_middle(text, MAX_TEXT_BYTES).into()
}

/// Parses the exit code from a status such as `Exited (137) 2 hours ago`. The container list has no
/// separate field for it.
fn exit_code(status: &str) -> Option<i64> {
    let (word, rest) = status.split_once(" (")?;
    let code = rest.split_once(')')?.0;
    matches!(word, "Exited" | "Restarting").then(|| code.parse().ok())?
}

/// Parses the health from a status such as `Up 3 minutes (healthy)`. The container list has no
/// separate field for it before API 1.52.
fn health(status: &str) -> ContainerHealth {
    match status.rsplit_once(" (").map(|(_, end)| end) {
        Some("healthy)") => ContainerHealth::Healthy,
        Some("unhealthy)") => ContainerHealth::Unhealthy,
        Some("health: starting)") => ContainerHealth::Starting,
        _ => ContainerHealth::None,
    }
}

/// Decodes a list of containers.
///
/// # Errors
/// Fails if the response is not a JSON array.
pub fn decode_containers(json: &[u8]) -> Result<DecodedList<Container>, DecodeError> {
    let read = |text: &str| {
        let (container, length) = parse_leading_value::<WireContainerSummary<'_>>(text)?;
        check_id(&container.id)?;
        Ok((container.to_model(), length))
    };
    list(json, read, |text| ObjectIdentity::read(text, "Image").map(|named| named.name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decode_one(json: &str) -> Container {
        decode_containers(format!("[{json}]").as_bytes()).unwrap().items.remove(0)
    }

    #[test]
    fn task_container_is_linked_to_its_task_and_node() {
        let container = decode_one(
            r#"{"Id":"c1","Names":["/other/alias","/web.2.t1"],"Created":1700000000,
            "Image":"shop/web:1","State":"running","Status":"Up 3 minutes (unhealthy)",
            "Ports":[{"IP":"0.0.0.0","PrivatePort":80,"PublicPort":8080,"Type":"tcp"},
                {"IP":"::","PrivatePort":80,"PublicPort":8080,"Type":"tcp"},
                {"IP":"127.0.0.1","PrivatePort":81,"PublicPort":8081,"Type":"tcp"},
                {"PrivatePort":9,"Type":"udp"}],
            "Labels":{"com.docker.swarm.task.id":"t1","com.docker.swarm.task.name":"web.2.t1",
                "com.docker.swarm.node.id":"n1"}}"#,
        );
        assert_eq!((&*container.name, &*container.task_name), ("web.2.t1", "web.2"));
        assert_eq!(container.task, Some(TaskId::from("t1")));
        assert_eq!(container.node, Some(NodeId::from("n1")));
        assert_eq!(container.health, ContainerHealth::Unhealthy);
        assert_eq!(container.format_ports(), "9/udp, 8080→80/tcp, 127.0.0.1:8081→81/tcp");
        assert!(container.is_alive() && container.exit_code.is_none());
        assert_eq!(container.created, Some(Timestamp::from_secs(1_700_000_000)));
    }

    #[test]
    fn exit_code_and_health_are_parsed_from_status() {
        for (status, code, health) in [
            ("Exited (137) 2 hours ago", Some(137), ContainerHealth::None),
            ("Exited (-1) 2 hours ago", Some(-1), ContainerHealth::None),
            ("Restarting (1) 5 seconds ago", Some(1), ContainerHealth::None),
            ("Up 2 seconds (health: starting)", None, ContainerHealth::Starting),
            ("Up 2 hours (healthy)", None, ContainerHealth::Healthy),
            ("Up 2 hours (Paused)", None, ContainerHealth::None),
            ("Created", None, ContainerHealth::None),
            ("Exited (x) (healthy)y", None, ContainerHealth::None),
            ("", None, ContainerHealth::None),
        ] {
            let json = format!(r#"{{"Id":"c1","State":"exited","Status":"{status}"}}"#);
            let container = decode_one(&json);
            assert_eq!((container.exit_code, container.health), (code, health), "{status}");
            assert!(!container.is_alive() && &*container.name == "c1");
        }
    }

    #[test]
    fn invalid_elements_are_skipped_and_long_fields_are_truncated() {
        let long = "x".repeat(9_000);
        let json = format!(
            r#"[{{"Id":"c1","Image":"{long}","Command":"{long}","Labels":null,"Ports":null}},
            {{"Id":""}},{{"Id":"{long}"}},{{"Id":7}},null,{{"Id":"c2","Names":null}}]"#
        );
        let listed = decode_containers(json.as_bytes()).unwrap();
        assert_eq!((listed.items.len(), listed.gaps.count), (2, 4));
        assert!(listed.items[0].image.len() < 500 && listed.items[0].command.len() < 500);
        assert!(decode_containers(b"{}").is_err() && decode_containers(b"[{}").is_err());
    }
}
