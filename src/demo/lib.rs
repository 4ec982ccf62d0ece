//! The embedded Swarm, a simulated cluster that serves the Docker Engine HTTP API on a Unix socket.
//!
//! The simulation shares no types with the client, because a bug in shared code would go unnoticed.
//! skep connects through the socket as it would to any engine. The real `docker` CLI also works
//! against it, and a test suite compares the output of the two clients.
//!
//! This crate is internal to skep and has no stable API.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod containers;
mod faults;
mod filters;
mod generated;
mod host;
pub mod hostile;
mod http;
mod objects;
mod orchestrator;
mod outage;
mod placement;
mod portal;
mod registry;
mod render;
mod sim;
mod storage;
mod story;
mod streams;
mod swarm;
mod system_info;
mod tour;
mod transfer;
mod update;
mod updater;

use std::{
    io::ErrorKind,
    os::unix::fs::FileTypeExt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard, TryLockError},
    time::{Duration, Instant},
};

use tokio::sync::mpsc;

pub use faults::{FaultError, Faults};
pub use registry::tags;
use sim::{Sim, SimState};

/// Interval between simulation steps.
const TICK: Duration = Duration::from_millis(50);
/// Maximum time that readers may delay a simulation step.
const MAX_TICK_DELAY: Duration = Duration::from_secs(1);

/// The size of a generated Swarm.
#[derive(Clone, Copy, Debug)]
pub struct Size {
    /// Number of nodes, of which up to five are managers.
    pub nodes: usize,
    /// Number of services.
    pub services: usize,
    /// Total number of tasks across all services.
    pub tasks: usize,
    /// Number of stacks to spread the services over.
    pub stacks: usize,
    /// Number of networks. Each service joins one or two.
    pub networks: usize,
    /// Number of tasks that fail and are replaced per second.
    pub churn: f64,
}

/// The default scenario, which the user can pace.
pub const STORY: &str = "story";
/// The scenario in which several incidents build up.
const INCIDENTS: &str = "incidents";
/// The time in which all of those incidents have started.
const INCIDENTS_LEAD_TIME: Duration = Duration::from_secs(60);
/// The names of the scenarios.
pub const SCENARIOS: [&str; 5] = [STORY, INCIDENTS, "calm", "stall", "no-ssh"];

/// Options for the embedded Swarm.
#[derive(Clone, Debug)]
pub struct Options {
    /// One of [`SCENARIOS`]. Ignored if `size` is set.
    pub scenario: String,
    /// The size of a generated Swarm.
    pub size: Option<Size>,
    /// Seed for the random number generator.
    pub seed: u64,
    /// Faults to simulate.
    pub faults: Faults,
}

/// Where a task runs, relative to the manager that serves the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TaskLocation {
    Manager,
    OtherNode,
}

/// State shared between the request handlers and the simulation clock.
#[derive(Clone)]
pub(crate) struct Shared {
    sim: Arc<RwLock<Sim>>,
    /// The ID of the node whose engine is served. The main socket follows the leader instead.
    node: Option<String>,
    faults: Arc<Faults>,
    requests: Arc<Mutex<Vec<String>>>,
}

impl Shared {
    /// Locks the simulation for reading. Requests can read concurrently, as on a real engine, which
    /// serves them from snapshots.
    fn sim(&self) -> RwLockReadGuard<'_, Sim> {
        // Ignore poisoning. After a panic in one request, the state is still usable for the next.
        self.sim.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn sim_mut(&self) -> RwLockWriteGuard<'_, Sim> {
        self.sim.write().unwrap_or_else(PoisonError::into_inner)
    }

    fn node_id(&self) -> String {
        self.node.clone().unwrap_or_else(|| self.sim().leader().to_owned())
    }

    fn is_locked(&self) -> bool {
        self.faults.locked && !self.sim().swarm.is_unlocked
    }

    fn record_request(&self, line: String) {
        let mut requests = self.requests.lock().unwrap_or_else(PoisonError::into_inner);
        if requests.len() < 100_000 {
            requests.push(line);
        }
    }
}

/// A running embedded Swarm. Dropping it closes its connections, as when an engine dies.
pub struct Demo {
    socket: PathBuf,
    /// The socket of each node's own engine, by hostname.
    node_sockets: Vec<(String, PathBuf)>,
    dir: Option<PathBuf>,
    shared: Shared,
    tasks: Vec<tokio::task::JoinHandle<()>>,
}

/// An error from starting the simulated Swarm.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("unknown scenario '{0}'. Available scenarios: {names}", names = SCENARIOS.join(", "))]
    UnknownScenario(String),
    #[error("{0}: file exists and is not a socket")]
    NotASocket(PathBuf),
    #[error("{0}: socket is already in use")]
    SocketInUse(PathBuf),
    #[error("{path}: {error}")]
    File { path: PathBuf, error: std::io::Error },
    #[error("can't install a signal handler: {0}")]
    Signal(std::io::Error),
}

impl Demo {
    /// Starts serving on `socket`.
    ///
    /// # Errors
    /// Fails if the scenario is unknown or the socket can't be bound.
    pub fn start(socket: &Path, options: Options) -> Result<Self, StartError> {
        Self::serve_sim(socket, story::build(&options)?, options.faults)
    }

    fn serve_sim(socket: &Path, mut sim: Sim, faults: Faults) -> Result<Self, StartError> {
        // Building a large Swarm takes seconds, so reset the clock afterward.
        sim.now = i64::try_from(jiff::Timestamp::now().as_nanosecond()).unwrap_or(sim.now);
        let listener = bind(socket)?;
        let shared = Shared {
            sim: Arc::new(RwLock::new(sim)),
            node: None,
            faults: Arc::new(faults),
            requests: Arc::default(),
        };
        let clock = tokio::spawn(run_clock(shared.clone()));
        let server = tokio::spawn(http::serve(listener, shared.clone()));
        let socket = socket.to_owned();
        let tasks = vec![clock, server];
        Ok(Self { socket, node_sockets: Vec::new(), dir: None, shared, tasks })
    }

    pub fn socket(&self) -> &Path {
        &self.socket
    }

    /// Returns the hostname and the socket of each node that has an engine of its own.
    pub fn node_sockets(&self) -> &[(String, PathBuf)] {
        &self.node_sockets
    }

    /// Gives each node an engine with its own socket in `dir`.
    ///
    /// # Errors
    /// Fails if a socket can't be created.
    pub fn serve_nodes(&mut self, dir: &Path) -> Result<(), StartError> {
        for (index, node) in self.shared.sim().nodes.values().enumerate() {
            // A long hostname could exceed the limit for the path of a socket.
            let socket = dir.join(format!("node-{index}.sock"));
            let shared = Shared { node: Some(node.id.clone()), ..self.shared.clone() };
            self.tasks.push(tokio::spawn(http::serve(bind(&socket)?, shared)));
            self.node_sockets.push((node.hostname.clone(), socket));
        }
        Ok(())
    }

    /// Stops the story's clock. Each message to the returned channel then starts the next incident.
    pub fn pace_by_user(&self) -> mpsc::UnboundedSender<()> {
        let (sender, mut requests) = mpsc::unbounded_channel();
        let shared = self.shared.clone();
        tour::start(&mut shared.sim_mut());
        tokio::spawn(async move {
            while requests.recv().await.is_some() {
                tour::advance(&mut shared.sim_mut());
            }
        });
        sender
    }

    /// Kills a running task at `location`, as `docker kill` would, and returns the name of its
    /// service. Only services that have not failed before are chosen. Returns `None` if there is no
    /// such task.
    pub fn kill_task(&self, location: TaskLocation) -> Option<String> {
        let mut guard = self.shared.sim_mut();
        let sim: &Sim = &guard;
        let is_candidate = |number: &u64| {
            let task = &sim.tasks[number];
            task.state == SimState::Running
                && sim.is_local(task) == (location == TaskLocation::Manager)
        };
        let mut healthy = sim.services.values().filter(|service| service.attempts.is_empty());
        let (number, name) = healthy.find_map(|service| {
            Some((service.tasks.iter().copied().find(is_candidate)?, service.name().to_owned()))
        })?;
        guard.fail(number, SimState::Failed, 137, "task: non-zero exit (137)");
        Some(name)
    }

    /// Returns the requests received so far, such as `GET /v1.51/nodes`. Tests use this to verify
    /// read-only mode.
    pub fn requests(&self) -> Vec<String> {
        self.shared.requests.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
        let _ = std::fs::remove_file(&self.socket);
        if let Some(dir) = &self.dir {
            let _ = std::fs::remove_dir_all(dir);
        }
    }
}

async fn run_clock(shared: Shared) {
    let mut last = Instant::now();
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        // A waiting writer blocks new readers, so skip this tick while a long list is being served.
        let sim = match shared.sim.try_write() {
            Ok(sim) => Some(sim),
            Err(TryLockError::Poisoned(error)) => Some(error.into_inner()),
            Err(TryLockError::WouldBlock) => {
                (last.elapsed() >= MAX_TICK_DELAY).then(|| shared.sim_mut())
            }
        };
        if let Some(mut sim) = sim {
            sim.advance(last.elapsed());
            last = Instant::now();
        }
    }
}

/// Binds `socket`, replacing a stale socket file. Fails if another process is listening on it.
fn bind(socket: &Path) -> Result<tokio::net::UnixListener, StartError> {
    let file_error = |error| StartError::File { path: socket.into(), error };
    if let Ok(metadata) = socket.symlink_metadata() {
        if !metadata.file_type().is_socket() {
            return Err(StartError::NotASocket(socket.into()));
        }
        if std::os::unix::net::UnixStream::connect(socket).is_ok() {
            return Err(StartError::SocketInUse(socket.into()));
        }
        std::fs::remove_file(socket).map_err(file_error)?;
    }
    tokio::net::UnixListener::bind(socket).map_err(file_error)
}

/// The point of a scenario at which the demo opens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    /// The start, for a user who watches the incidents build up.
    Start,
    /// A time at which the incidents are in progress, for a command that takes one snapshot.
    DuringIncidents,
}

/// Serves a scenario on private sockets, for `--demo`. Its Swarm also has a stack with long names.
///
/// # Errors
/// Fails if the scenario is unknown or the socket can't be created.
pub async fn start(scenario: &str, opening: Opening) -> Result<Demo, StartError> {
    let dir = create_temp_dir()?;
    let options =
        Options { scenario: scenario.to_owned(), size: None, seed: 1, faults: Faults::default() };
    let skips_ahead = scenario == INCIDENTS && opening == Opening::DuringIncidents;
    let lead_time = if skips_ahead { INCIDENTS_LEAD_TIME } else { Duration::ZERO };
    let mut sim = story::build_in_the_past(&options, lead_time)?;
    portal::add(&mut sim);
    sim.has_varying_logs = true;
    sim.advance(lead_time);

    let mut demo = Demo::serve_sim(&dir.join("docker.sock"), sim, options.faults)?;
    demo.dir = Some(dir.clone());
    demo.serve_nodes(&dir)?;
    Ok(demo)
}

/// Creates a temporary directory that only the current user can access.
fn create_temp_dir() -> Result<PathBuf, StartError> {
    let mut builder = std::fs::DirBuilder::new();
    std::os::unix::fs::DirBuilderExt::mode(&mut builder, 0o700);
    // Unix socket paths are limited to about 100 bytes.
    let base =
        Some(std::env::temp_dir()).filter(|base| base.is_dir() && base.as_os_str().len() <= 64);
    let base = base.unwrap_or_else(|| "/tmp".into());
    let mut attempt = 0;
    loop {
        let name = format!("skep-demo-{}-{attempt}", std::process::id());
        let dir = base.join(name);
        match builder.create(&dir) {
            Ok(()) => return Ok(dir),
            Err(error) if error.kind() == ErrorKind::AlreadyExists && attempt < 99 => attempt += 1,
            Err(error) => return Err(StartError::File { path: dir, error }),
        }
    }
}

/// Serves until a termination signal arrives, for `demo-serve`. SIGUSR1 stops the task churn so
/// that a test can compare skep's view with the Swarm's state.
///
/// # Errors
/// Fails if the Swarm can't be started or the signal handlers can't be installed.
pub async fn serve(socket: &Path, options: Options) -> Result<(), StartError> {
    use tokio::signal::unix::{SignalKind, signal};
    let demo = Demo::start(socket, options)?;
    let mut term = signal(SignalKind::terminate()).map_err(StartError::Signal)?;
    let mut int = signal(SignalKind::interrupt()).map_err(StartError::Signal)?;
    let mut hup = signal(SignalKind::hangup()).map_err(StartError::Signal)?;
    let mut usr1 = signal(SignalKind::user_defined1()).map_err(StartError::Signal)?;
    loop {
        tokio::select! {
            _ = term.recv() => return Ok(()),
            _ = int.recv() => return Ok(()),
            _ = hup.recv() => return Ok(()),
            _ = usr1.recv() => demo.shared.sim_mut().churn = 0.0,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn bind_preserves_regular_file_and_replaces_stale_socket() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("precious");
        std::fs::write(&file, "kept").unwrap();
        assert!(matches!(bind(&file), Err(StartError::NotASocket(_))));
        assert_eq!(std::fs::read_to_string(&file).unwrap(), "kept");
        // A stale socket is replaced.
        let socket = dir.path().join("e.sock");
        drop(bind(&socket).unwrap());
        assert!(socket.exists() && bind(&socket).is_ok());
    }
}
