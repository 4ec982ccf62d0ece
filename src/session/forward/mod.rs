//! Forwards local ports to a task.
//!
//! A forward listens on 127.0.0.1 and picks a running task, its destination. Each connection
//! goes to the task's bridge address if possible, and otherwise through a helper container.
//!
//! A forward needs the shell grant. It looks up the tasks itself, because the store may be stale.

mod destination;
mod relay;

use std::{
    io,
    net::Ipv4Addr,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

use futures_util::{StreamExt, future::select_all, stream::FuturesUnordered};
use skep_action::plan::{ApprovalError, ApprovedForward, ForwardPlan, PortMapping};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Mutex, mpsc},
};

use self::{destination::Destination, relay::Counters};
use crate::access::shell::ShellStarter;

/// The maximum number of open connections. Further clients wait until one closes.
const MAX_CONNECTIONS: usize = 128;
/// The interval between checks that the task still runs. A check also releases the helper container
/// of a stopped task.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The interval between traffic reports.
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// The delay after a failure to accept a connection, such as a lack of file descriptors.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(200);
const EVENT_CAPACITY: usize = 64;

/// A message from a forward.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ForwardEvent {
    /// The forward accepts connections on these ports.
    Listening(Vec<PortMapping>),
    /// New connections go to this task.
    Task {
        name: String,
        host: String,
    },
    Traffic(ForwardTraffic),
    /// A connection or a check has failed. The forward continues.
    Failed(ForwardError),
    /// The forward could not start or has ended. This is the last event.
    Ended(ForwardError),
}

/// The connections and bytes of a forward.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ForwardTraffic {
    pub open: u64,
    /// The number of connections since the start.
    pub total: u64,
    /// The bytes from the clients to the task.
    pub sent: u64,
    pub received: u64,
}

/// The reason why a forward or one of its connections failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ForwardError {
    #[error(
        "local port {0} is already in use. Choose another as LOCAL:{1}, or :{1} for any free port"
    )]
    PortInUse(u16, u16),
    #[error("can't listen on 127.0.0.1:{port}: {reason}. Choose another port as LOCAL:PORT")]
    Listen { port: u16, reason: String },
    #[error("{task} refused the connection. Check that it listens on port {port}")]
    Refused { task: String, port: u16 },
    #[error(
        "can't reach {task} on port {port}. The port is closed, or it needs a helper container and \
         {reason}"
    )]
    NoHelper { task: String, port: u16, reason: String },
    #[error(
        "can't reach {task} on port {port}. The port is closed, or it needs a helper container"
    )]
    HelperNotAllowed { task: String, port: u16 },
    #[error("{0} uses this machine's network, so port {1} would be forwarded to itself")]
    Loop(String, u16),
    #[error("{0} has no running task")]
    NoRunningTask(String),
    #[error("{0} has stopped")]
    TaskStopped(String),
    #[error("{0} has been removed")]
    ServiceRemoved(String),
    #[error("can't list the tasks: {0}")]
    Manager(String),
    /// The task's node can't be reached. Holds the complete error message.
    #[error("{0}")]
    Unreachable(String),
    #[error("not recorded in the audit log: {0}")]
    Audit(String),
    #[error(transparent)]
    NotApproved(#[from] ApprovalError),
}

impl ForwardError {
    /// Returns true if a later connection may succeed once the user has allowed a helper container.
    pub fn needs_confirmation(&self) -> bool {
        matches!(self, Self::HelperNotAllowed { .. })
    }

    /// Returns true if no later connection can succeed.
    fn is_final(&self) -> bool {
        matches!(self, Self::TaskStopped(_) | Self::ServiceRemoved(_))
    }
}

/// Starts a forward. It stops, and closes its connections, when the receiver is dropped.
pub fn start_forward(
    starter: ShellStarter,
    approved: &ApprovedForward,
) -> mpsc::Receiver<ForwardEvent> {
    let (events, receiver) = mpsc::channel(EVENT_CAPACITY);
    let plan = approved.plan().clone();
    let approved = approved.clone();
    tokio::spawn(async move {
        let mut forward = Forward {
            starter,
            plan,
            approved,
            events: events.clone(),
            current: Mutex::default(),
            counters: Counters::default(),
        };
        let error = tokio::select! {
            () = events.closed() => return,
            Err(error) = forward.run() => error,
        };
        drop(forward);
        let _ = events.send(ForwardEvent::Ended(error)).await;
    });
    receiver
}

/// The state that the connections of one forward share.
struct Forward {
    starter: ShellStarter,
    /// The plan, with the ports that the system has chosen.
    plan: ForwardPlan,
    approved: ApprovedForward,
    events: mpsc::Sender<ForwardEvent>,
    /// The current task. The lock ensures that only one connection searches for a new task.
    current: Mutex<Option<Arc<Destination>>>,
    counters: Counters,
}

impl Forward {
    async fn run(&mut self) -> Result<std::convert::Infallible, ForwardError> {
        if self.plan.cluster() != self.starter.grant.cluster() {
            return Err(ApprovalError::WrongCluster.into());
        }
        let mut listeners = Vec::new();
        for port in &mut self.plan.ports {
            listeners.push((listen(port).await?, port.remote));
        }
        Destination::log_in(self).await;
        let needs_permission = self.destination().await?.missing_permission(self);
        self.report(ForwardEvent::Listening(self.plan.ports.clone())).await;
        if let Some(error) = needs_permission {
            self.report(ForwardEvent::Failed(error)).await;
        }
        tokio::select! {
            error = self.accept_connections(&listeners) => Err(error),
            error = self.check_task() => Err(error),
            never = self.report_traffic() => Ok(never),
        }
    }

    async fn report(&self, event: ForwardEvent) {
        let _ = self.events.send(event).await;
    }

    /// Serves connections until an error ends the forward.
    async fn accept_connections(&self, listeners: &[(TcpListener, u16)]) -> ForwardError {
        let mut connections = FuturesUnordered::new();
        loop {
            let accepts: Vec<_> = listeners
                .iter()
                .map(|(listener, port)| Box::pin(accept(listener, *port)))
                .collect();
            tokio::select! {
                ((client, port), ..) = select_all(accepts), if connections.len() < MAX_CONNECTIONS => {
                    self.counters.total.fetch_add(1, Relaxed);
                    connections.push(self.serve(client, port));
                }
                Some(result) = connections.next() => match result {
                    Ok(()) => {}
                    Err(error) if ForwardError::is_final(&error) => return error,
                    Err(error) => self.report(ForwardEvent::Failed(error)).await,
                },
            }
            self.counters.open.store(connections.len() as u64, Relaxed);
        }
    }

    async fn serve(&self, mut client: TcpStream, port: u16) -> Result<(), ForwardError> {
        loop {
            let destination = self.destination().await?;
            let tunnel = destination.connect(self, port).await?;
            // Another container can take over the address within seconds. The connection is only
            // known to lead to the task if the task held the address both before and after.
            if !destination.is_current().await {
                continue;
            }
            match tunnel {
                Some(tunnel) => relay::through_tunnel(&mut client, tunnel, &self.counters).await,
                None => destination.relay_through_helper(self, &mut client, port).await?,
            }
            relay::close(client).await;
            return Ok(());
        }
    }

    /// Returns a task that is running at this moment. The current one is preferred.
    async fn destination(&self) -> Result<Arc<Destination>, ForwardError> {
        let known = self.current.lock().await.clone();
        if let Some(known) = &known
            && known.is_current().await
        {
            return Ok(Arc::clone(known));
        }
        let mut current = self.current.lock().await;
        let is_new =
            |other: &Arc<Destination>| known.as_ref().is_none_or(|k| !Arc::ptr_eq(k, other));
        if let Some(found) = current.clone().filter(is_new) {
            return Ok(found);
        }
        *current = None;
        let previous = known.map(|known| known.container.task.clone());
        let found = Arc::new(Destination::find(self, previous).await?);
        let name = found.container.name.clone();
        let host = found.container.host.clone();
        self.report(ForwardEvent::Task { name, host }).await;
        *current = Some(Arc::clone(&found));
        Ok(found)
    }

    /// Periodically checks the task, and switches to another task if it has stopped. Returns the
    /// error that ends the forward.
    async fn check_task(&self) -> ForwardError {
        let mut last_error = None;
        loop {
            tokio::time::sleep(CHECK_INTERVAL).await;
            let error = self.destination().await.err();
            match error.clone() {
                Some(error) if error.is_final() => return error,
                Some(new) if error != last_error => self.report(ForwardEvent::Failed(new)).await,
                _ => {}
            }
            last_error = error;
        }
    }

    async fn report_traffic(&self) -> std::convert::Infallible {
        let mut reported = ForwardTraffic::default();
        loop {
            tokio::time::sleep(REPORT_INTERVAL).await;
            let traffic = self.counters.snapshot();
            if std::mem::replace(&mut reported, traffic) != traffic {
                self.report(ForwardEvent::Traffic(traffic)).await;
            }
        }
    }
}

/// Listens on the local port of `mapping`, and stores the port that the system chose for port 0.
async fn listen(mapping: &mut PortMapping) -> Result<TcpListener, ForwardError> {
    let PortMapping { local, remote } = *mapping;
    let to_error = |error: io::Error| match error.kind() {
        io::ErrorKind::AddrInUse => ForwardError::PortInUse(local, remote),
        kind => ForwardError::Listen { port: local, reason: kind.to_string() },
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, local)).await.map_err(to_error)?;
    mapping.local = listener.local_addr().map_err(to_error)?.port();
    Ok(listener)
}

/// Waits for a client, and returns it with `port`.
async fn accept(listener: &TcpListener, port: u16) -> (TcpStream, u16) {
    loop {
        match listener.accept().await {
            Ok((client, _)) => {
                let _ = client.set_nodelay(true);
                return (client, port);
            }
            Err(_) => tokio::time::sleep(ACCEPT_RETRY_DELAY).await,
        }
    }
}
