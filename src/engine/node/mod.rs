//! Requests to an individual node's engine, whether worker or manager: identity, health,
//! and host metrics.

mod address;
mod archive;
mod attributes;
mod command;
mod containers;
mod disk_usage;
mod host_contents;
mod host_metrics;
mod host_paths;
mod host_programs;
mod host_shell;
pub(super) mod journal;
pub(super) mod log_file;
mod proxy_files;
mod stats;
mod storage;
mod transfer;
mod vitals;
mod volume_contents;
mod volume_files;

use std::{sync::Arc, time::Duration};

use serde::Deserialize;
use skep_base::text::truncate_message;
use skep_cluster::{Node, NodeId, Timestamp, hosts::Machine, volumes::EngineSetup};

pub(crate) use self::host_programs::PROGRAM_DIRECTORIES;
pub use self::{
    archive::ArchiveStream,
    attributes::{AttributeScan, is_portable_attribute},
    host_programs::HelperOutput,
    host_shell::{HostShell, HostTerminal},
    stats::ContainerCounters,
    transfer::HELPER_MOUNT,
};
use super::{
    client::Engine, error::Result, gate::Limits, lists::percent_encode, probe::PROBE_TIMEOUT,
    wire::decode_nodes,
};
use crate::connect::Endpoint;
pub use address::ContainerNetwork;

/// The timeout for a liveness check.
const PING_TIMEOUT: Duration = Duration::from_secs(4);

/// The default socket of containerd.
const SYSTEM_CONTAINERD: &str = "/run/containerd/containerd.sock";

/// The identity of the node that an engine runs on.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeInfo {
    /// The Swarm node ID, or `None` if the engine is not part of a Swarm.
    pub node: Option<NodeId>,
    pub hostname: Arc<str>,
    /// The host details that the engine itself reports.
    pub machine: Machine,
    /// The engine's root directory.
    root: String,
    /// True if the images are in the root directory of the host's own containerd, which Docker's
    /// `data-root` does not move.
    uses_containerd_root: bool,
    /// True for a node of the simulated Swarm.
    is_simulated: bool,
}

/// The fields of `/info` that describe the node.
#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireNodeInfo {
    name: String,
    server_version: String,
    kernel_version: String,
    operating_system: String,
    #[serde(rename = "OSType")]
    os_type: String,
    architecture: String,
    driver: String,
    driver_status: Option<Vec<Vec<String>>>,
    security_options: Option<Vec<String>>,
    containerd: Option<WireContainerd>,
    cgroup_version: String,
    docker_root_dir: String,
    #[serde(rename = "NCPU")]
    cpus: u64,
    mem_total: u64,
    labels: Option<Vec<String>>,
    swarm: Option<WireSwarmInfo>,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireSwarmInfo {
    #[serde(rename = "NodeID")]
    node_id: String,
}

#[derive(Deserialize, Default)]
#[serde(rename_all = "PascalCase", default)]
struct WireContainerd {
    address: String,
}

impl WireNodeInfo {
    fn setup(&self) -> EngineSetup {
        let mut status = self.driver_status.iter().flatten().flatten();
        EngineSetup {
            remaps_users: self.security_options.iter().flatten().any(|name| name == "name=userns"),
            uses_containerd_store: status.any(|v| v.starts_with("io.containerd.snapshotter.")),
        }
    }

    /// A containerd that dockerd starts itself has another socket, and stores its data in Docker's
    /// root. Engines before 27 don't report the socket.
    fn uses_containerd_root(&self) -> bool {
        self.setup().uses_containerd_store
            && self.containerd.as_ref().is_none_or(|c| c.address.ends_with(SYSTEM_CONTAINERD))
    }

    fn into_node_info(self) -> NodeInfo {
        let text = |text: &str| (!text.is_empty()).then(|| Arc::from(&*truncate_message(text)));
        let machine = Machine {
            engine: text(&self.server_version),
            kernel: text(&self.kernel_version),
            os: text(&self.operating_system),
            arch: text(&self.architecture),
            storage: text(&self.driver),
            cgroup: text(&self.cgroup_version),
            is_windows: self.os_type == "windows",
            cpus: Some(self.cpus).filter(|n| *n > 0),
            memory: Some(self.mem_total).filter(|n| *n > 0),
            ..Machine::default()
        };
        let uses_containerd_root = self.uses_containerd_root();
        let id = self.swarm.map(|swarm| swarm.node_id).unwrap_or_default();
        NodeInfo {
            node: Some(id)
                .filter(|id| !id.is_empty())
                .map(|id| NodeId::from(&*truncate_message(&id))),
            hostname: truncate_message(&self.name).into(),
            machine,
            root: self.docker_root_dir,
            uses_containerd_root,
            is_simulated: self.labels.iter().flatten().any(|label| label == "skep.embedded=true"),
        }
    }
}

impl Engine {
    /// Logs in, negotiates the API version, and fetches the node's identity.
    ///
    /// # Errors
    /// Fails if any of these steps fails.
    pub async fn node_info(&mut self, now: impl Fn() -> Timestamp) -> Result<NodeInfo> {
        self.log_in().await?;
        self.negotiate(now).await?;
        let body = self.get("/info", PROBE_TIMEOUT, Limits::OPTIONAL).await?.read_body().await?;
        let _ = self.first_info.set(body.clone());
        self.parse_node_info(&body)
    }

    /// Like [`Self::node_info`], but sends no request if the engine has been probed.
    ///
    /// # Errors
    /// Fails if the engine can't be read.
    pub async fn probed_node_info(&mut self, now: impl Fn() -> Timestamp) -> Result<NodeInfo> {
        match self.first_info.get() {
            Some(body) => self.parse_node_info(body),
            None => self.node_info(now).await,
        }
    }

    /// Returns the engine's response to `/info` from when it was probed.
    pub fn probed_info(&self) -> Option<serde_json::Value> {
        serde_json::from_slice(self.first_info.get()?).ok()
    }

    fn parse_node_info(&self, body: &[u8]) -> Result<NodeInfo> {
        let info: std::result::Result<WireNodeInfo, _> = serde_json::from_slice(body);
        info.map(WireNodeInfo::into_node_info)
            .map_err(|e| self.invalid_response("/info", &e.to_string()))
    }

    /// Collects the host's current metrics. If they can't be read, the result records the reason.
    pub async fn machine(&self, info: &NodeInfo) -> Machine {
        let mut machine = info.machine.clone();
        if machine.is_windows {
            machine.read_error =
                Some("load, memory, and disk usage are not supported on Windows".into());
            return machine;
        }
        let result = match self.endpoint() {
            _ if info.is_simulated => host_metrics::read_simulated(self).await,
            Endpoint::Unix(path) => host_metrics::collect_local(path, info).await,
            _ => host_metrics::run_remote(self, &host_metrics::command(info)).await,
        };
        match result {
            Ok(output) if host_metrics::parse_metrics(&output, &mut machine) => {}
            Ok(_) => machine.read_error = Some("the host returned no readable metrics".into()),
            Err(reason) => machine.read_error = Some(truncate_message(&reason).into()),
        }
        machine
    }

    /// Pings the engine.
    ///
    /// # Errors
    /// Fails if the engine doesn't respond successfully in time.
    pub async fn sign_of_life(&self) -> Result<()> {
        self.get("/_ping", PING_TIMEOUT, Limits::OPTIONAL).await?.read_body().await.map(drop)
    }

    /// Checks that this manager can serve Swarm requests, which requires a leader.
    ///
    /// # Errors
    /// Fails if the manager rejects the request or doesn't respond in time.
    pub async fn check_swarm(&self) -> Result<()> {
        self.get("/swarm", PING_TIMEOUT, Limits::OPTIONAL).await?.read_body().await.map(drop)
    }

    /// Fetches a node. This engine must be a manager.
    ///
    /// # Errors
    /// Fails if the request fails or the response is invalid.
    pub async fn node(&self, id: &NodeId) -> Result<Node> {
        let path = format!("/nodes/{}", percent_encode(id.as_str()));
        let body = self.get(&path, PROBE_TIMEOUT, Limits::OPTIONAL).await?.read_body().await?;
        let list = [b"[", &*body, b"]"].concat();
        let decoded =
            decode_nodes(&list).map_err(|reason| self.invalid_response(&path, &reason))?;
        let node = decoded.items.into_iter().next();
        node.ok_or_else(|| self.invalid_response(&path, "the response contains no node"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connect::Connector;

    fn info(json: &str) -> NodeInfo {
        serde_json::from_str::<WireNodeInfo>(json).unwrap().into_node_info()
    }

    #[tokio::test]
    async fn metrics_are_not_collected_on_windows() {
        let info = info(r#"{"OSType":"windows","DockerRootDir":"C:\\ProgramData\\docker"}"#);
        // Any request to this endpoint would fail with a different error.
        let endpoint = "ssh://127.0.0.1:1".parse().unwrap();
        let machine = Engine::new(Connector::new(endpoint)).machine(&info).await;
        assert!(machine.is_windows && machine.load.is_none() && machine.disk.is_none());
        assert!(
            machine.read_error.is_some_and(|reason| reason.ends_with("not supported on Windows"))
        );
    }

    #[test]
    fn missing_info_fields_are_unknown() {
        let bare = info("{}");
        assert_eq!((bare.node, bare.machine), (None, Machine::default()));
        let full = info(
            r#"{"Name":"n1","ServerVersion":"28.5.2","KernelVersion":"6.1.0","OSType":"windows",
            "OperatingSystem":"Windows Server","CgroupVersion":"2","Driver":"overlay2","NCPU":4,
            "MemTotal":1024,"DockerRootDir":"/var/lib/docker","Swarm":{"NodeID":"abc"}}"#,
        );
        assert_eq!(full.node, Some(NodeId::from("abc")));
        let machine = full.machine;
        assert!(machine.is_windows && machine.cpus == Some(4) && machine.memory == Some(1024));
        assert_eq!(machine.load, None);
    }
}
