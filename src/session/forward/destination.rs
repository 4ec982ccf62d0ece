//! Connects a forward to its current task, either directly or through a helper container.

use std::{
    collections::{HashMap, HashSet},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use skep_action::{
    audit::{Audit, AuditRecord, ShellRecord},
    plan::{ForwardTarget, TaskContainer, TaskProbe},
};
use skep_base::sort::SharedSort;
use skep_cluster::{AuditResult, ListScope, Task, TaskId, TaskState, overlay::ProbeOutput};
use skep_engine::{
    ContainerNetwork, Engine, EngineError, ForwardHelper,
    connect::{Endpoint, Tunnel, prompts::can_prompt},
};
use tokio::{net::TcpStream, sync::Mutex};

use super::{Forward, ForwardError, ForwardEvent, relay};

/// The maximum number of nodes to try when looking for a task.
const MAX_NODES: usize = 4;
/// The timeout for a connection to the bridge address, which a firewall on the node may drop.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// The timeout for listing the task's listening sockets.
const LISTENERS_TIMEOUT: Duration = Duration::from_secs(5);
/// The maximum size of the list of listening sockets.
const MAX_LISTENERS_BYTES: usize = 1 << 20;
/// The images that are known to have BusyBox, for use if no `debug_image` is configured.
const BUSYBOX_IMAGES: [&str; 2] = ["busybox", "alpine"];

/// A running task on a reachable node.
pub(super) struct Destination {
    pub container: TaskContainer,
    engine: Engine,
    network: ContainerNetwork,
    /// True if connections should try the bridge address before using a helper container.
    is_direct: AtomicBool,
    helper: Mutex<Option<Arc<Helper>>>,
    _audit: AuditedSession,
}

struct Helper {
    container: ForwardHelper,
    /// The address at which each port was last seen listening.
    addresses: Mutex<HashMap<u16, IpAddr>>,
    _audit: AuditedSession,
}

impl Helper {
    /// Returns the address to connect to for `port`, which is 127.0.0.1 if no listener is found.
    async fn address_of(&self, engine: &Engine, port: u16) -> IpAddr {
        let mut addresses = self.addresses.lock().await;
        if !addresses.contains_key(&port) {
            let listeners = tokio::time::timeout(LISTENERS_TIMEOUT, self.listeners(engine)).await;
            let found = pick_address(&listeners.ok().flatten().unwrap_or_default(), port);
            addresses.extend(found.map(|address| (port, address)));
        }
        addresses.get(&port).copied().unwrap_or(Ipv4Addr::LOCALHOST.into())
    }

    async fn listeners(&self, engine: &Engine) -> Option<Vec<SocketAddr>> {
        let command = TaskProbe::Listeners.command();
        let (_, mut stream) = engine.run_in_helper(&self.container, command).await.ok()?;
        let mut text = Vec::new();
        while text.len() < MAX_LISTENERS_BYTES
            && let Some(chunks) = stream.reader.next().await.ok()?
        {
            text.extend(chunks.into_iter().flat_map(|(_, data)| data));
        }
        Some(ProbeOutput::parse(&String::from_utf8_lossy(&text))?.listeners)
    }
}

/// Returns an address that reaches `port` from inside the task. Prefers loopback, then IPv4.
fn pick_address(listeners: &[SocketAddr], port: u16) -> Option<IpAddr> {
    let addresses = listeners.iter().filter(|socket| socket.port() == port).map(SocketAddr::ip);
    // A socket on `::` usually accepts IPv4 too, and many containers don't have `::1`.
    let addresses =
        addresses.map(|ip| if ip.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { ip });
    addresses.min_by_key(|ip| (!ip.is_loopback(), *ip))
}

impl Destination {
    /// Prompts for a login if no task of the forward's target is reachable without one.
    pub async fn log_in(forward: &Forward) -> Option<()> {
        if !can_prompt() {
            return None;
        }
        let nodes = &forward.starter.nodes;
        let (manager, manager_node) = nodes.manager().await?;
        let mut tasks = running_tasks(&manager, &forward.plan.target).await.ok()?;
        tasks.shared_sort_by_key(|task| (task.node.as_ref() != Some(&manager_node), task.slot));
        let mut candidate = None;
        for node in tasks.into_iter().filter_map(|task| task.node).take(MAX_NODES) {
            let error = nodes.engine(&node).await.err()?;
            candidate = candidate.or(error.needs_prompt().then_some(node));
        }
        nodes.log_in(&[candidate?]).await;
        Some(())
    }

    /// Finds a running task of the forward's target. Prefers `previous`, then the manager's node.
    pub async fn find(forward: &Forward, previous: Option<TaskId>) -> Result<Self, ForwardError> {
        let target = &forward.plan.target;
        let manager = forward.starter.nodes.manager().await;
        let (manager, manager_node) =
            manager.ok_or_else(|| ForwardError::Manager("no manager is connected".into()))?;
        let mut tasks = running_tasks(&manager, target).await.map_err(|error| match error {
            error if error.is_not_found(target.service.as_str()) => {
                ForwardError::ServiceRemoved(target.service_name.clone())
            }
            error => ForwardError::Manager(error.to_string()),
        })?;
        tasks.shared_sort_by_key(|task| {
            let is_remote = task.node.as_ref() != Some(&manager_node);
            (
                previous.as_ref() != Some(&task.id),
                task.desired != TaskState::Running,
                is_remote,
                task.slot,
            )
        });
        let mut unreachable = HashSet::new();
        let mut first_error = None;
        for task in tasks {
            let (Some(node), Some(id)) = (task.node, task.container) else { continue };
            if unreachable.contains(&node) || unreachable.len() == MAX_NODES {
                continue;
            }
            let host = manager.node(&node).await.map(|node| node.hostname.to_string());
            let host = host.unwrap_or_else(|_| node.short().to_owned());
            let slot = if task.slot > 0 { task.slot.to_string() } else { host.clone() };
            let name = format!("{}.{slot}", target.service_name);
            let (task, service) = (task.id, task.service);
            let container = TaskContainer { task, service, name, node: node.clone(), host, id };
            match Self::open(forward, container).await {
                Ok(Some(destination)) => return Ok(destination),
                Ok(None) => {}
                Err(error) => {
                    unreachable.insert(node);
                    first_error.get_or_insert(error);
                }
            }
        }
        Err(first_error.unwrap_or_else(|| match target.task {
            Some(_) => ForwardError::TaskStopped(target.name.clone()),
            None => ForwardError::NoRunningTask(target.name.clone()),
        }))
    }

    /// Connects to the container's node. Returns `None` if the container isn't running.
    async fn open(
        forward: &Forward,
        container: TaskContainer,
    ) -> Result<Option<Self>, ForwardError> {
        let TaskContainer { node, name, host, id, .. } = &container;
        let engine = forward.starter.node_engine(node, name, host).await;
        let engine = engine.map_err(|error| ForwardError::Unreachable(error.to_string()))?;
        let engine = engine.for_shell(&forward.starter.grant);
        let network = engine.container_network(id).await;
        let Some(network) = network.map_err(|error| node_error(host, &error))? else {
            return Ok(None);
        };
        let is_direct = network.address.is_some()
            && engine.connector().shares_network_with(id, network.pid).await;
        let audit =
            AuditedSession::start(forward, audit_record("port-forward", forward, &container));
        let is_direct = is_direct.into();
        let helper = Default::default();
        let _audit = audit.await;
        Ok(Some(Self { engine, network, is_direct, helper, _audit, container }))
    }

    /// Returns true if the container still runs and holds the same address.
    pub async fn is_current(&self) -> bool {
        let network = self.engine.container_network(&self.container.id).await;
        network.is_ok_and(|network| network.as_ref() == Some(&self.network))
    }

    /// Connects to `port` at the bridge address. Returns `None` if a helper container is needed.
    pub async fn connect(
        &self,
        forward: &Forward,
        port: u16,
    ) -> Result<Option<Tunnel>, ForwardError> {
        let Some(address) = self.network.address.filter(|_| self.is_direct.load(Relaxed)) else {
            return Ok(None);
        };
        if self.is_own_listener(forward, address, port) {
            return Err(ForwardError::Loop(self.container.name.clone(), port));
        }
        let connect = self.engine.connector().open_tunnel(SocketAddr::new(address, port));
        let result = tokio::time::timeout(CONNECT_TIMEOUT, connect).await;
        if result.is_err() {
            self.is_direct.store(false, Relaxed);
        }
        Ok(result.ok().and_then(Result::ok))
    }

    /// Returns an error if every connection needs a helper, and the forward may not start one.
    pub fn missing_permission(&self, forward: &Forward) -> Option<ForwardError> {
        let task = self.container.name.clone();
        let port = forward.plan.ports.first()?.remote;
        (!self.is_direct.load(Relaxed) && !forward.approved.allows_helper())
            .then_some(ForwardError::HelperNotAllowed { task, port })
    }

    fn is_own_listener(&self, forward: &Forward, address: IpAddr, port: u16) -> bool {
        address.is_loopback()
            && !matches!(self.engine.endpoint(), Endpoint::Ssh(_))
            && forward.plan.ports.iter().any(|mapping| mapping.local == port)
    }

    /// Relays a connection to `port` from inside the task's network namespace.
    pub async fn relay_through_helper(
        &self,
        forward: &Forward,
        client: &mut TcpStream,
        port: u16,
    ) -> Result<(), ForwardError> {
        let TaskContainer { name, host, .. } = &self.container;
        let helper = self.helper(forward, port).await?;
        let engine = &self.engine;
        let address = helper.address_of(engine, port).await;
        let command = vec!["nc".to_owned(), address.to_string(), port.to_string()];
        let connection = engine.run_in_helper(&helper.container, command).await;
        let (exec, stream) = match connection {
            Ok(connection) => connection,
            Err(error @ EngineError::SessionLimit { .. }) => return Err(node_error(host, &error)),
            Err(error) => {
                // The helper may have been removed, so the next connection starts another.
                self.helper.lock().await.take_if(|current| Arc::ptr_eq(current, &helper));
                return Err(node_error(host, &error));
            }
        };
        if relay::through_command(client, stream, &forward.counters).await {
            return Ok(());
        }
        let state = engine.exec_state(exec.id()).await;
        match state.map(|state| state.exit_code) {
            Ok(Some(1..)) => {
                helper.addresses.lock().await.remove(&port);
                Err(ForwardError::Refused { task: name.clone(), port })
            }
            _ => Ok(()),
        }
    }

    /// Returns the helper, after starting it if necessary.
    async fn helper(&self, forward: &Forward, port: u16) -> Result<Arc<Helper>, ForwardError> {
        let mut current = self.helper.lock().await;
        if let Some(helper) = &*current {
            return Ok(Arc::clone(helper));
        }
        let TaskContainer { name, host, id, .. } = &self.container;
        if !forward.approved.allows_helper() {
            return Err(ForwardError::HelperNotAllowed { task: name.clone(), port });
        }
        let configured = forward.starter.debug_image.as_deref();
        let mut reason = match configured {
            Some(image) => format!("debug_image {image} is not on {host}. Pull it there"),
            None => format!("{host} has no BusyBox image. Pull busybox there, or set debug_image"),
        };
        let engine = &self.engine;
        let images = self.helper_images(engine, configured).await;
        for image in images.map_err(|error| node_error(host, &error))? {
            match engine.start_forward_helper(&image, id).await {
                Ok(container) => {
                    let record = audit_record("port-forward helper", forward, &self.container);
                    let audit = AuditedSession::start(forward, record.with("debug_image", image));
                    let addresses = Mutex::default();
                    let _audit = audit.await;
                    let helper = Arc::new(Helper { container, addresses, _audit });
                    return Ok(Arc::clone(current.insert(helper)));
                }
                Err(error) if error.is_connection_error() => return Err(node_error(host, &error)),
                Err(error @ EngineError::SessionLimit { .. }) => {
                    return Err(node_error(host, &error));
                }
                // The task's own image usually lacks BusyBox, so don't report this failure.
                Err(_) if configured.is_none() && image == self.network.image => {}
                Err(error) => reason = format!("BusyBox did not start on {host}: {error}"),
            }
        }
        Err(ForwardError::NoHelper { task: name.clone(), port, reason })
    }

    /// Returns the IDs of the images to try for a helper. No image is ever pulled.
    async fn helper_images(
        &self,
        engine: &Engine,
        configured: Option<&str>,
    ) -> Result<Vec<String>, EngineError> {
        let images = engine.images().await?;
        let suitable = images.into_iter().find(|image| match configured {
            Some(name) => image.has_name(name),
            None => {
                image.label().split(':').next().is_some_and(|name| BUSYBOX_IMAGES.contains(&name))
            }
        });
        let own = configured.is_none().then(|| self.network.image.clone());
        Ok(suitable.map(|image| image.id).into_iter().chain(own).collect())
    }
}

async fn running_tasks(manager: &Engine, target: &ForwardTarget) -> Result<Vec<Task>, EngineError> {
    let mut list = manager.tasks(&ListScope::Services(vec![target.service.clone()])).await?;
    let mut running = Vec::new();
    while let Some(mut tasks) = list.next().await? {
        tasks.retain(|task| task.state == TaskState::Running && task.service == target.service);
        tasks.retain(|task| target.task.as_ref().is_none_or(|id| *id == task.id));
        running.append(&mut tasks);
    }
    Ok(running)
}

fn node_error(host: &str, error: &EngineError) -> ForwardError {
    ForwardError::Unreachable(format!("{host}: {error}"))
}

/// Builds the audit record for a forward to `container`. The forwarded data is never recorded.
fn audit_record(action: &str, forward: &Forward, container: &TaskContainer) -> AuditRecord {
    AuditRecord::new(action, forward.plan.command())
        .with("task", container.name.as_str())
        .with("task_id", container.task.as_str())
        .with("service_id", container.service.as_str())
        .with("node", container.host.as_str())
        .with("node_id", container.node.as_str())
        .with("container", &*container.id)
}

/// A session in the audit log. Its end is recorded when this value is dropped.
struct AuditedSession {
    audit: Audit,
    swarm: String,
    record: AuditRecord,
    started_at: String,
}

impl AuditedSession {
    async fn start(forward: &Forward, record: AuditRecord) -> Self {
        let audit = forward.starter.audit.clone();
        let swarm = forward.starter.swarm.clone();
        let session = Self { audit, swarm, record, started_at: jiff::Timestamp::now().to_string() };
        if let Err(error) = session.write(None) {
            forward.report(ForwardEvent::Failed(ForwardError::Audit(error.to_string()))).await;
        }
        session
    }

    fn write(&self, end: Option<&ShellRecord>) -> std::io::Result<()> {
        self.audit.record_session(&self.swarm, self.record.clone(), &self.started_at, end)
    }
}

impl Drop for AuditedSession {
    fn drop(&mut self) {
        let detail = "the forward was stopped or left this task".to_owned();
        // A failure is logged by the audit log itself.
        let _ =
            self.write(Some(&ShellRecord { result: AuditResult::Detached, exit: None, detail }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_is_picked_from_the_listeners_on_the_port() {
        for (listeners, expected) in [
            ("127.0.0.11:4000 10.0.1.5:80", Some("10.0.1.5")),
            ("10.0.1.5:80 127.0.0.1:80", Some("127.0.0.1")),
            ("[::1]:80 0.0.0.0:80", Some("127.0.0.1")),
            ("[::]:80", Some("127.0.0.1")),
            ("[::1]:80", Some("::1")),
            ("0.0.0.0:81", None),
        ] {
            let sockets: Vec<_> = listeners.split(' ').map(|text| text.parse().unwrap()).collect();
            assert_eq!(pick_address(&sockets, 80), expected.map(|ip| ip.parse().unwrap()));
        }
    }
}
