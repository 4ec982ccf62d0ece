//! Runs one session per open cluster and merges their events into a single channel.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use skep_action::plan::{Approved, PluginPlan};
use skep_cluster::grant::ClusterNo;
use skep_engine::connect::prompts::{LoginRequest, prompt_in_ui};
use tokio::sync::mpsc;

use crate::{
    access::shell::{OpenShells, ShellWarning},
    actor::{Actor, SessionConfig},
    connection::{probe::describe_endpoint, swarm_claims::SwarmClaims},
    plugins::{PluginLauncher, PluginProcess},
    protocol::{Command, ConnectionStatus, Event, Reachability, SessionEvent, outbox::EventSender},
};

/// The command and event channels of all sessions.
pub struct Sessions {
    commands: HashMap<ClusterNo, mpsc::Sender<Command>>,
    /// Sessions that are only started on demand.
    deferred: HashMap<ClusterNo, SessionConfig>,
    /// The sender that is cloned for each session.
    out: mpsc::Sender<SessionEvent>,
    claims: SwarmClaims,
    shells: OpenShells,
    plugins: PluginLauncher,
    /// Number of sessions that were started with managers, as opposed to spares.
    initial_count: usize,
    /// Events from all sessions. A full channel blocks the sessions, which slows their reads from
    /// the engines.
    pub events: mpsc::Receiver<SessionEvent>,
    /// Warnings about the sessions' shells.
    pub shell_warnings: mpsc::UnboundedReceiver<ShellWarning>,
    /// Events received before the UI started, oldest first.
    pub backlog: Vec<SessionEvent>,
}

impl Sessions {
    /// Starts a session for each of `configs`. The sessions stop when the result is dropped.
    ///
    /// Clusters are numbered in order, starting with `configs` and continuing with `deferred`.
    pub fn start(configs: Vec<SessionConfig>, deferred: Vec<SessionConfig>) -> Self {
        // An event can carry hundreds of tasks, so a long queue would raise peak memory.
        let (out, events) = mpsc::channel(64);
        let (claims, requests) = SwarmClaims::new();
        let (shells, shell_warnings) = OpenShells::new();
        let commands = HashMap::new();
        let first_deferred = configs.len();
        let deferred = deferred.into_iter().enumerate();
        let deferred =
            deferred.map(|(index, config)| (ClusterNo(first_deferred + index), config)).collect();
        let mut sessions = Self {
            commands,
            deferred,
            out,
            claims,
            shells,
            plugins: PluginLauncher::default(),
            initial_count: 0,
            events,
            shell_warnings,
            backlog: Vec::new(),
        };
        let mut spares = Vec::new();
        for (cluster_no, config) in configs.into_iter().enumerate() {
            let is_spare = config.managers.is_empty();
            let actor = sessions.actor(ClusterNo(cluster_no), config);
            if is_spare {
                spares.push(actor.join_sender());
            }
            tokio::spawn(actor.run());
        }
        sessions.initial_count = sessions.commands.len() - spares.len();
        tokio::spawn(SwarmClaims::serve(requests, spares));
        sessions
    }

    fn actor(&mut self, cluster_no: ClusterNo, config: SessionConfig) -> Actor {
        let (sender, inbox) = mpsc::channel(64);
        self.commands.insert(cluster_no, sender);
        self.plugins.add_cluster(cluster_no, &config);
        let out = EventSender::new(cluster_no, self.out.clone());
        Actor::new(config, out, inbox, self.claims.clone(), self.shells.clone())
    }

    /// Stops the sessions. The cleanup of their shells continues in the background.
    pub fn shutdown(self) -> (OpenShells, mpsc::UnboundedReceiver<ShellWarning>) {
        (self.shells, self.shell_warnings)
    }

    /// Prepares the process of a plugin without starting it.
    pub fn plugin_process(&self, approved: &Approved<PluginPlan>) -> PluginProcess {
        self.plugins.prepare(approved)
    }

    /// Returns the logins for which the UI must release the terminal. Errors name `reconnect_key`.
    pub fn login_requests(reconnect_key: &str) -> mpsc::UnboundedReceiver<LoginRequest> {
        prompt_in_ui(reconnect_key)
    }

    /// Starts a deferred session for the user, with prompts if necessary.
    pub fn open(&mut self, cluster_no: ClusterNo) {
        if let Some(config) = self.deferred.remove(&cluster_no) {
            tokio::spawn(self.actor(cluster_no, config).run());
            self.send(cluster_no, Command::Reconnect);
        }
    }

    /// Probes the endpoints of a deferred session without starting it.
    pub fn probe(&self, cluster_no: ClusterNo) {
        let Some(config) = self.deferred.get(&cluster_no) else { return };
        let out = self.out.clone();
        let managers = config.managers.clone();
        tokio::spawn(async move {
            let mut result = Err("no endpoints configured".to_owned());
            // Stop at the first manager that responds.
            for connector in managers {
                result = describe_endpoint(connector).await.map_err(|error| error.to_string());
                if result.is_ok() {
                    break;
                }
            }
            let _ = out.send(SessionEvent::Probed { cluster_no, result }).await;
        });
    }

    /// Sends a command to a cluster's session without blocking, even if the session hangs. Commands
    /// are infrequent, so the channel is rarely full.
    pub fn send(&self, cluster_no: ClusterNo, command: Command) {
        let Some(commands) = self.commands.get(&cluster_no) else { return };
        if let Err(mpsc::error::TrySendError::Full(command)) = commands.try_send(command) {
            let commands = commands.clone();
            tokio::spawn(async move { commands.send(command).await });
        }
    }

    /// Closes the logs that all sessions follow in the background, until [`Self::resume_logs`]. The
    /// leader would queue their lines without a limit while this process is stopped.
    pub async fn pause_logs(&self) {
        /// The time in which the sessions close their connections.
        const CLOSING_TIME: Duration = Duration::from_millis(100);
        self.commands.keys().for_each(|no| self.send(*no, Command::PauseWatchedLogs(true)));
        tokio::time::sleep(CLOSING_TIME).await;
    }

    pub fn resume_logs(&self) {
        self.commands.keys().for_each(|no| self.send(*no, Command::PauseWatchedLogs(false)));
    }

    /// Waits up to `timeout` for each cluster's first connection result. This lets startup errors
    /// be printed before the UI takes over the terminal, and avoids an empty first frame.
    ///
    /// # Errors
    /// Returns one message per cluster if none of them is usable.
    pub async fn wait_for_startup(&mut self, timeout: Duration) -> Result<(), Vec<String>> {
        let deadline = tokio::time::Instant::now() + timeout;
        let mut reported: HashSet<ClusterNo> = HashSet::new();
        let mut errors = Vec::new();
        let mut any_usable = false;
        while reported.len() < self.initial_count
            && let Ok(Some(event)) = tokio::time::timeout_at(deadline, self.events.recv()).await
        {
            match &event {
                SessionEvent::Cluster(
                    cluster_no,
                    Event::Connection(_, ConnectionStatus::Lost { reason, leaderless, .. }),
                ) => {
                    // A leaderless Swarm is still worth showing, to see which managers respond.
                    any_usable |= leaderless.is_some();
                    if reported.insert(*cluster_no) {
                        errors.push(reason.clone());
                    }
                }
                SessionEvent::Cluster(
                    cluster_no,
                    Event::Connection(_, ConnectionStatus::Live { .. }),
                ) => {
                    reported.insert(*cluster_no);
                    any_usable = true;
                }
                // A locked manager can be unlocked from the UI.
                SessionEvent::Cluster(_, Event::Managers(managers)) => {
                    let mut states = managers.iter().map(|manager| &manager.reachability);
                    any_usable |= states.any(|state| matches!(state, Reachability::Locked { .. }));
                }
                SessionEvent::Merged { from, .. } => drop(reported.insert(*from)),
                SessionEvent::Cluster(..)
                | SessionEvent::Opened { .. }
                | SessionEvent::Protected { .. }
                | SessionEvent::Probed { .. } => {}
            }
            self.backlog.push(event);
        }
        if any_usable || reported.len() < self.initial_count || errors.is_empty() {
            Ok(())
        } else {
            Err(errors)
        }
    }
}

#[cfg(test)]
mod tests {
    use skep_cluster::{Leaderless, Timestamp};

    use super::*;
    use crate::protocol::Generation;

    /// Queues `statuses` as connection events and returns the startup result and
    /// the backlog length.
    async fn run_startup(
        initial_count: usize,
        statuses: &[(usize, ConnectionStatus)],
    ) -> (Result<(), Vec<String>>, usize) {
        let mut sessions = Sessions::start(Vec::new(), Vec::new());
        sessions.initial_count = initial_count;
        for (cluster_no, status) in statuses {
            let event = Event::Connection(Generation(1), status.clone());
            let _ = sessions.out.send(SessionEvent::Cluster(ClusterNo(*cluster_no), event)).await;
        }
        // Do not wait for clusters that will never report.
        let timeout =
            if statuses.len() < initial_count { Duration::ZERO } else { Duration::from_secs(60) };
        (sessions.wait_for_startup(timeout).await, sessions.backlog.len())
    }

    #[tokio::test]
    async fn startup_succeeds_if_any_cluster_is_usable_or_still_connecting() {
        let lost = |reason: &str| ConnectionStatus::Lost {
            endpoint: "x".into(),
            reason: reason.into(),
            retry_in: Duration::ZERO,
            leaderless: None,
        };
        let live =
            || ConnectionStatus::Live { endpoint: "x".into(), skew: 0, round_trip: Duration::ZERO };
        let leaderless = || match lost("no leader") {
            ConnectionStatus::Lost { endpoint, reason, retry_in, .. } => {
                let since = Timestamp::from_secs(1);
                let status = Leaderless { since, responding: Vec::new(), unresponsive: 1 };
                ConnectionStatus::Lost {
                    endpoint,
                    reason,
                    retry_in,
                    leaderless: Some(Box::new(status)),
                }
            }
            other => other,
        };
        let reason = Err(vec!["no".to_owned(), "none".to_owned()]);
        assert_eq!(run_startup(2, &[(0, lost("no")), (1, lost("none"))]).await, (reason, 2));
        assert_eq!(run_startup(2, &[(0, lost("no")), (1, live())]).await, (Ok(()), 2));
        assert_eq!(run_startup(1, &[(0, leaderless())]).await, (Ok(()), 1));
        assert_eq!(
            run_startup(2, &[(0, lost("no"))]).await.0,
            Ok(()),
            "the other cluster may still respond"
        );
        let twice =
            run_startup(2, &[(0, lost("no")), (0, lost("no again")), (1, lost("none"))]).await;
        assert_eq!(twice.0, Err(vec!["no".to_owned(), "none".to_owned()]), "one error per cluster");
        assert_eq!(run_startup(0, &[]).await, (Ok(()), 0));
    }

    #[tokio::test]
    async fn startup_does_not_wait_for_a_merged_cluster() {
        let mut sessions = Sessions::start(Vec::new(), Vec::new());
        sessions.initial_count = 1;
        let from = ClusterNo(1);
        let into = ClusterNo(0);
        let merged = SessionEvent::Merged { from, into, read_only: false };
        sessions.out.send(merged).await.expect("the channel should be open");
        let startup = sessions.wait_for_startup(Duration::from_secs(600));
        let result = tokio::time::timeout(Duration::from_secs(60), startup).await;
        assert_eq!(result.expect("startup should not wait"), Ok(()));
    }

    #[tokio::test]
    async fn commands_to_a_busy_session_are_not_dropped() {
        let mut sessions = Sessions::start(Vec::new(), Vec::new());
        let (sender, mut inbox) = mpsc::channel(1);
        sessions.commands.insert(ClusterNo(0), sender);
        (0..5).for_each(|_| sessions.send(ClusterNo(0), Command::UserActive));
        for _ in 0..5 {
            let command = tokio::time::timeout(Duration::from_secs(60), inbox.recv()).await;
            assert!(matches!(command, Ok(Some(Command::UserActive))), "{command:?}");
        }
    }

    fn config(endpoints: &[&str]) -> SessionConfig {
        let connector = |endpoint: &&str| {
            let endpoint =
                skep_engine::connect::Endpoint::parse(endpoint, None).expect("an endpoint");
            skep_engine::connect::Connector::new(endpoint)
        };
        SessionConfig {
            credentials: Default::default(),
            tag_source: Default::default(),
            configured: Default::default(),
            uncompared: Vec::new(),
            managers: endpoints.iter().map(connector).collect(),
            allow_multiple_swarms: false,
            grant: None,
            shell: None,
            history: skep_state::History {
                timeline: None,
                audit: "/nowhere/audit".into(),
                versions: skep_state::SpecHistory::default(),
                retention: skep_state::Retention::default(),
            },
            user: String::new(),
            budget: crate::Budget::default(),
            nodes: skep_engine::connect::NodeSettings::default(),
        }
    }

    #[tokio::test]
    async fn retry_during_a_connection_attempt_starts_another_without_an_error() {
        let silent = std::net::TcpListener::bind("127.0.0.1:0").expect("a free port");
        let endpoint = format!("tcp://{}", silent.local_addr().expect("a bound address"));
        let mut sessions = Sessions::start(vec![config(&[&endpoint])], Vec::new());
        sessions.send(ClusterNo(0), Command::Retry);
        let mut statuses = Vec::new();
        while statuses.len() < 2
            && let Some(event) = sessions.events.recv().await
        {
            if let SessionEvent::Cluster(_, Event::Connection(_, status)) = event {
                statuses.push(status);
            }
        }
        assert!(matches!(statuses[1], ConnectionStatus::Connecting { .. }), "{statuses:?}");
    }

    #[tokio::test]
    async fn probe_tries_the_next_manager_after_a_failure() {
        let config = config(&["unix:///nowhere/d.sock", "tcp://127.0.0.1:1"]);
        let mut sessions = Sessions::start(Vec::new(), vec![config]);
        sessions.probe(ClusterNo(0));
        let event = tokio::time::timeout(Duration::from_secs(60), sessions.events.recv()).await;
        let Ok(Some(SessionEvent::Probed { result: Err(reason), .. })) = event else {
            panic!("{event:?}");
        };
        assert!(reason.contains("refused"), "the last manager should be tried too: {reason}");
    }
}
