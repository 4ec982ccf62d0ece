//! Reaches a node through the Swarm, with nothing but a manager's socket.
//!
//! ```text
//! ssh -> skep -> relay container on the manager -> overlay network -> sshd in a task on the node
//! ```
//!
//! That sshd only forwards the engine's socket. A task can't enter its host's namespaces, so the
//! first command on the host starts a second sshd in a container that can. Each sshd is the host's
//! own program, and exits with its only connection.

mod leftovers;
mod relay;
mod root;
mod specs;
mod task;

use std::time::Duration;

use futures_util::FutureExt;
use skep_base::text::is_valid_host;
use skep_cluster::{
    Availability, Node, Timestamp,
    grant::{ShellGrant, WriteGrant},
};
use tokio::{
    sync::{Semaphore, oneshot},
    time::timeout,
};

use self::{relay::Relay, root::HelperRoot};
use crate::{
    Engine, EngineError,
    connect::{Connector, OneTimeKey, SshError, SshTarget},
    helper_names::{ACCESS_MOUNT, ACCESS_PREFIX, new_name},
};

/// How long the manager may take to reach the helper over the overlay network.
const OVERLAY_TIMEOUT: Duration = Duration::from_secs(15);

/// Limits how many networks the manager joins at once. Each takes an old engine about a second of
/// CPU time, and Docker gives up after 20 seconds, so that too many would all fail together.
static JOIN_PERMITS: Semaphore = Semaphore::const_new(4);

/// The reason why a node can't be reached through the Swarm.
#[derive(Debug, thiserror::Error)]
pub enum HelperError {
    #[error("the node is down")]
    NodeDown,
    #[error("the node has gone down or was drained")]
    NodeLost,
    #[error("the node's availability is {}, so it starts no task. Activate it first", .0.as_str())]
    NodeInactive(Availability),
    #[error("the manager's availability is {}, so it can't join an overlay network", .0.as_str())]
    ManagerInactive(Availability),
    #[error("no service has an image that the node could start")]
    NoImage,
    #[error("the node's architecture {0} is not supported")]
    UnknownArchitecture(String),
    #[error("the node's host has no sshd")]
    NoSshd,
    #[error("the helper's task has failed: {0}")]
    TaskFailed(String),
    #[error("the helper's task has not started in time: {0}")]
    TaskSlow(String),
    #[error("the helper's container has exited: {0}")]
    ContainerExited(String),
    #[error("the overlay network doesn't reach the node. Open 4789/udp and 7946 between the nodes")]
    OverlayBroken,
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Ssh(#[from] SshError),
}

/// The network, the service and the container that connect skep to one node. All have its name.
#[derive(Debug)]
pub struct NodeHelper {
    name: String,
    node: Node,
    /// The path of the engine's socket on the node.
    socket: String,
    /// The manager, for the Swarm's objects.
    swarm: Engine,
    /// The manager, for the relay.
    containers: Engine,
    shell: ShellGrant,
}

/// A connection to a node through a [`NodeHelper`].
pub struct HelperConnection {
    pub connector: Connector,
    /// Completes when the connection has ended.
    pub ended: oneshot::Receiver<()>,
}

impl NodeHelper {
    /// Prepares a helper without creating anything.
    ///
    /// # Errors
    /// Fails unless `node` and the manager's own node can start a task.
    pub fn new(
        (manager, manager_node): (&Engine, &Node),
        (write, shell): (&WriteGrant, &ShellGrant),
        node: Node,
        socket: Option<&str>,
    ) -> Result<Self, HelperError> {
        if !node.is_up() {
            return Err(HelperError::NodeDown);
        }
        if node.availability != Availability::Active {
            return Err(HelperError::NodeInactive(node.availability));
        }
        if manager_node.availability != Availability::Active {
            return Err(HelperError::ManagerInactive(manager_node.availability.clone()));
        }

        let manager = manager.without_overall_timeout();
        Ok(Self {
            name: new_name(ACCESS_PREFIX),
            node,
            socket: socket.unwrap_or("/var/run/docker.sock").to_owned(),
            swarm: manager.for_writing(write),
            containers: manager.for_transfer(write, shell),
            shell: shell.clone(),
        })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// Creates the helper's objects, and logs in. Call [`Self::remove_objects`] afterward, also on
    /// failure.
    ///
    /// # Errors
    /// Fails with the reason if any part doesn't start.
    pub async fn connect(&self, clock: fn() -> Timestamp) -> Result<HelperConnection, HelperError> {
        let permit = JOIN_PERMITS.acquire().await;
        let network = specs::network(&self.name);
        let (created, images, key) = tokio::join!(
            self.swarm.create("networks", &network, None),
            self.usable_images(),
            OneTimeKey::generate()
        );
        created?;
        let images = images?;
        let key = key?;

        let relay = self.start_relay().inspect(|_| drop(permit));
        let (task, mut relay) = tokio::try_join!(self.start_task(images, &key.public), relay)?;
        relay.send_line(&task.address.to_string()).await?;
        let connected = timeout(OVERLAY_TIMEOUT, relay.until_ready()).await;
        connected.map_err(|_| HelperError::OverlayBroken)??;

        let (ended_sender, ended) = oneshot::channel();
        let carry = |stream| relay.carry(stream, ended_sender);
        let connector = Connector::one_time(key, self.target(), &task.host_key, carry).await?;

        // This also negotiates the API version for the container on the host.
        let mut engine = Engine::new(connector.clone());
        engine.node_info(clock).await?;
        let engine = engine.without_overall_timeout().for_shell(&self.shell);
        let host = connect_to_host(engine, self.name.clone(), self.target(), task.root);
        let host = host.map(|login| login.map_err(|error| error.to_string()));
        Ok(HelperConnection { connector: connector.with_host(host), ended })
    }

    async fn start_relay(&self) -> Result<Relay, HelperError> {
        let config = |directories: &[&str]| specs::relay(&self.name, directories);
        let name = Some(self.name.as_str());
        Ok(Relay::new(self.containers.start_helper_container(name, &self.name, config).await?))
    }

    /// Returns the destination for ssh, of which only the name appears in messages.
    fn target(&self) -> SshTarget {
        let Node { hostname, id, .. } = &self.node;
        let host = if is_valid_host(hostname) { hostname } else { id.short() };
        SshTarget {
            user: Some("root".into()),
            host: format!("{host}.via-swarm"),
            port: None,
            socket: Some(ACCESS_MOUNT.into()),
            sudo: false,
        }
    }
}

/// Starts an sshd whose commands run on the host of `engine`, and logs in to it.
async fn connect_to_host(
    engine: Engine,
    name: String,
    target: SshTarget,
    root: HelperRoot,
) -> Result<Connector, HelperError> {
    let key = OneTimeKey::generate().await?;
    let config = specs::host_container(&root, &key.public).to_string();
    let name = format!("{name}-host");
    let create = format!("/containers/create?name={name}");
    engine.post(&create, config.into(), Duration::from_secs(30)).await?;
    let mut relay = Relay::new(engine.attach_and_start(&name).await?);

    let host_key = relay.until_ready().await?;
    let carry = |stream| relay.carry(stream, ());
    Ok(Connector::one_time(key, target, &host_key, carry).await?)
}
