//! Decodes the `/info` response and engine events.

use serde::{Deserialize, Deserializer, de::DeserializeOwned};
use skep_cluster::{ClusterInfo, EngineEvent, ManagerReport, Timestamp};

use super::{Labels, Text, labels, or_default};

/// Deserializes a field, falling back to its default if it has an unexpected type. This keeps skep
/// working with newer or patched engines.
fn known_or_default<'de, D, T>(deserializer: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: DeserializeOwned + Default,
{
    let value = serde_json::Value::deserialize(deserializer)?;
    Ok(T::deserialize(value).unwrap_or_default())
}

/// The Swarm-related fields of `GET /info`.
#[derive(Deserialize, Default, Debug, Clone)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct WireInfo {
    #[serde(deserialize_with = "known_or_default")]
    pub name: String,
    #[serde(deserialize_with = "known_or_default")]
    pub server_version: String,
    #[serde(deserialize_with = "known_or_default")]
    pub system_time: String,
    #[serde(deserialize_with = "known_or_default")]
    pub swarm: WireSwarm,
}

#[derive(Deserialize, Default, Debug, Clone)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct WireSwarm {
    #[serde(rename = "NodeID", deserialize_with = "known_or_default")]
    pub node_id: String,
    #[serde(deserialize_with = "known_or_default")]
    pub local_node_state: String,
    #[serde(deserialize_with = "known_or_default")]
    pub control_available: bool,
    #[serde(deserialize_with = "known_or_default")]
    pub error: String,
    #[serde(deserialize_with = "known_or_default")]
    pub remote_managers: Vec<WirePeer>,
    #[serde(deserialize_with = "known_or_default")]
    pub cluster: WireCluster,
}

#[derive(Deserialize, Default, Debug, Clone)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct WirePeer {
    #[serde(rename = "NodeID", deserialize_with = "known_or_default")]
    pub node_id: String,
    #[serde(deserialize_with = "known_or_default")]
    pub addr: String,
}

#[derive(Deserialize, Default, Debug, Clone)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct WireCluster {
    #[serde(rename = "ID", deserialize_with = "known_or_default")]
    pub id: String,
    #[serde(deserialize_with = "known_or_default")]
    pub spec: WireClusterSpec,
}

#[derive(Deserialize, Default, Debug, Clone)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct WireClusterSpec {
    #[serde(deserialize_with = "known_or_default")]
    pub orchestration: WireOrchestration,
    #[serde(rename = "CAConfig", deserialize_with = "known_or_default")]
    pub ca_config: WireCaConfig,
}

#[derive(Deserialize, Default, Debug, Clone)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct WireCaConfig {
    #[serde(deserialize_with = "known_or_default")]
    pub node_cert_expiry: i64,
}

#[derive(Deserialize, Default, Debug, Clone)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct WireOrchestration {
    #[serde(deserialize_with = "known_or_default")]
    pub task_history_retention_limit: i64,
}

impl WireInfo {
    /// Returns the manager's view of itself and its peers, for use while the Swarm has no leader.
    pub(crate) fn responding_manager(&self) -> ManagerReport {
        let peers = self.swarm.remote_managers.iter();
        ManagerReport {
            id: self.swarm.node_id.as_str().into(),
            name: self.name.as_str().into(),
            managers: peers.map(|p| (p.node_id.as_str().into(), p.addr.as_str().into())).collect(),
        }
    }

    pub(crate) fn cluster(&self, api: &str) -> ClusterInfo {
        ClusterInfo {
            id: self.swarm.cluster.id.as_str().into(),
            manager: self.name.as_str().into(),
            manager_id: self.swarm.node_id.as_str().into(),
            engine: self.server_version.as_str().into(),
            api: api.into(),
            rejects_oldest_api: false,
            cert_expiry: super::duration_from_nanos(
                self.swarm.cluster.spec.ca_config.node_cert_expiry,
            ),
            history_limit: u64::try_from(
                self.swarm.cluster.spec.orchestration.task_history_retention_limit,
            )
            .unwrap_or(5),
        }
    }
}

#[derive(Deserialize, Default)]
#[serde(default)]
struct WireEvent<'a> {
    #[serde(rename = "Type", borrow)]
    kind: Text<'a>,
    #[serde(rename = "Action", borrow)]
    action: Text<'a>,
    #[serde(rename = "Actor", borrow, deserialize_with = "or_default")]
    actor: WireActor<'a>,
    time: i64,
    #[serde(rename = "timeNano")]
    time_nano: i64,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireActor<'a> {
    #[serde(rename = "ID", borrow)]
    id: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    attributes: Labels<'a>,
}

/// Decodes one event from the event stream.
pub(crate) fn decode_event(json: &[u8]) -> serde_json::Result<EngineEvent> {
    let wire: WireEvent<'_> = serde_json::from_slice(json)?;
    let at = match wire.time_nano {
        0 => Timestamp::from_secs(wire.time),
        nanos => Timestamp::from_nanos(nanos),
    };
    Ok(EngineEvent {
        at,
        kind: (*wire.kind).into(),
        action: (*wire.action).into(),
        id: (*wire.actor.id).into(),
        attributes: labels(&wire.actor.attributes),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn field_with_unexpected_type_does_not_affect_other_fields() {
        let json = r#"{"Name": {"odd": 1}, "ServerVersion": null, "SystemTime": "2026-12-23T07:00:00Z",
            "Swarm": {"NodeID": "n", "LocalNodeState": "active", "ControlAvailable": true, "RemoteManagers": "none",
                "Cluster": {"ID": "c", "Spec": {"Orchestration": [], "CAConfig": {"NodeCertExpiry": 5}}}}}"#;
        let info: WireInfo = serde_json::from_str(json).unwrap();
        assert_eq!((&*info.swarm.cluster.id, &*info.name), ("c", ""));
        assert!(info.swarm.control_available && info.swarm.remote_managers.is_empty());
        assert_eq!(info.swarm.cluster.spec.ca_config.node_cert_expiry, 5);
    }
}
