//! Decodes nodes.

use std::hash::{DefaultHasher, Hash, Hasher};

use serde::Deserialize;
use skep_base::text::truncate_message;
use skep_cluster::{Availability, Manager, Node, NodeId, NodeState, Reachability, Role};

use super::{
    DecodedList, Labels, Text, WireResourceAmounts, WireVersion, check_id,
    identity::ObjectIdentity, labels, list, or_default, parse_leading_value,
    template::WirePlatform,
};
use crate::DecodeError;

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireNode<'a> {
    #[serde(rename = "ID", borrow)]
    id: Text<'a>,
    version: WireVersion,
    #[serde(borrow)]
    created_at: Text<'a>,
    #[serde(borrow)]
    updated_at: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    spec: WireNodeSpec<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    description: WireDescription<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    status: WireNodeStatus<'a>,
    #[serde(borrow)]
    manager_status: Option<WireManager<'a>>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireNodeSpec<'a> {
    #[serde(borrow, deserialize_with = "or_default")]
    labels: Labels<'a>,
    #[serde(borrow)]
    role: Text<'a>,
    #[serde(borrow)]
    availability: Text<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireDescription<'a> {
    #[serde(borrow)]
    hostname: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    platform: WirePlatform<'a>,
    #[serde(deserialize_with = "or_default")]
    resources: WireResourceAmounts,
    #[serde(borrow, deserialize_with = "or_default")]
    engine: WireEngine<'a>,
    #[serde(rename = "TLSInfo", borrow, deserialize_with = "or_default")]
    tls_info: WireTlsInfo<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireTlsInfo<'a> {
    #[serde(borrow)]
    trust_root: Text<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireEngine<'a> {
    #[serde(borrow)]
    engine_version: Text<'a>,
    #[serde(borrow, deserialize_with = "or_default")]
    labels: Labels<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireNodeStatus<'a> {
    #[serde(borrow)]
    state: Text<'a>,
    #[serde(borrow)]
    message: Text<'a>,
    #[serde(borrow)]
    addr: Text<'a>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireManager<'a> {
    leader: bool,
    #[serde(borrow)]
    reachability: Text<'a>,
    #[serde(borrow)]
    addr: Text<'a>,
}

impl From<WireNode<'_>> for Node {
    fn from(wire: WireNode<'_>) -> Self {
        let manager = wire.manager_status.map(|m| Manager {
            leader: m.leader,
            reachability: Reachability::from_api(&m.reachability),
            addr: (*m.addr).into(),
        });
        let addr = match (&*wire.status.addr, &manager) {
            ("" | "0.0.0.0", Some(m)) => {
                m.addr.rsplit_once(':').map_or(&*m.addr, |(host, _)| host).into()
            }
            (addr, _) => addr.into(),
        };
        // A node that never joined, such as one left by `--force-new-cluster`, has only an ID.
        let hostname = match &*wire.description.hostname {
            "" => wire.id.get(..12).unwrap_or(&wire.id),
            name => name,
        };
        Self {
            id: NodeId::from(&*wire.id),
            version: wire.version.index,
            hostname: truncate_message(hostname).into(),
            role: Role::from_api(&wire.spec.role),
            availability: Availability::from_api(&wire.spec.availability),
            state: NodeState::from_api(&wire.status.state),
            message: truncate_message(&wire.status.message).into(),
            addr,
            manager,
            engine: (*wire.description.engine.engine_version).into(),
            os: (*wire.description.platform.os).into(),
            arch: (*wire.description.platform.architecture).into(),
            nano_cpus: wire.description.resources.to_model().nano_cpus,
            memory: wire.description.resources.to_model().memory,
            generic: wire.description.resources.to_model().generic,
            labels: labels(&wire.spec.labels),
            engine_labels: labels(&wire.description.engine.labels),
            trust_root_fingerprint: fingerprint(&wire.description.tls_info.trust_root),
            created: wire.created_at.time(),
            updated: wire.updated_at.time(),
        }
    }
}

/// Returns a hash of a root certificate, or 0 if `pem` is empty.
fn fingerprint(pem: &str) -> u64 {
    if pem.is_empty() {
        return 0;
    }
    let mut hasher = DefaultHasher::new();
    pem.hash(&mut hasher);
    hasher.finish().max(1)
}

/// Decodes a list of nodes.
pub fn decode_nodes(json: &[u8]) -> Result<DecodedList<Node>, DecodeError> {
    let read = |text: &str| {
        let (node, length) = parse_leading_value::<WireNode<'_>>(text)?;
        check_id(&node.id)?;
        Ok((Node::from(node), length))
    };
    list(json, read, |text| {
        ObjectIdentity::read(text, "Description.Hostname").map(|named| named.name)
    })
}
