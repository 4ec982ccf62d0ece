//! Runs one session per open cluster and merges their events into a single channel.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use tokio::sync::mpsc;

use crate::grant::ClusterNo;
use crate::session::{
    actor::{Actor, SessionConfig},
    greeting::greeting,
    outbox::Out,
    protocol::{Command, Event, Link, SessionEvent},
    registrar::Registrar,
    shell::{OpenShells, ShellNews},
};

/// The command and event channels of all sessions.
pub struct Sessions {
    commands: HashMap<ClusterNo, mpsc::Sender<Command>>,
    /// Sessions that are only started on demand.
    later: HashMap<ClusterNo, SessionConfig>,
    /// The sender that is cloned for each session.
    out: mpsc::Sender<SessionEvent>,
    registrar: Registrar,
    shells: OpenShells,
    /// Number of sessions that were started with managers, as opposed to spares.
    waiting: usize,
    /// Events from all sessions. A full channel blocks the sessions, which slows their reads from
    /// the engines.
    pub told: mpsc::Receiver<SessionEvent>,
    /// Warnings about the sessions' shells.
    pub shell_news: mpsc::UnboundedReceiver<ShellNews>,
    /// Events received before the UI started, oldest first.
    pub backlog: Vec<SessionEvent>,
}

impl Sessions {
    /// Starts a session for each of `configs`. The sessions stop when the result is dropped.
    ///
    /// Clusters are numbered in order, starting with `configs` and continuing with `later`.
    pub fn start(configs: Vec<SessionConfig>, later: Vec<SessionConfig>) -> Self {
        let (out, told) = mpsc::channel(256);
        let (registrar, questions) = Registrar::new();
        let (shells, shell_news) = OpenShells::new();
        let (commands, first) = (HashMap::new(), configs.len());
        let later = later.into_iter().enumerate();
        let later = later.map(|(at, config)| (ClusterNo(first + at), config)).collect();
        let mut sessions = Self {
            commands,
            later,
            out,
            registrar,
            shells,
            waiting: 0,
            told,
            shell_news,
            backlog: Vec::new(),
        };
        let mut spares = Vec::new();
        for (no, config) in configs.into_iter().enumerate() {
            let is_spare = config.managers.is_empty();
            let actor = sessions.actor(ClusterNo(no), config);
            if is_spare {
                spares.push(actor.joiner());
            }
            tokio::spawn(actor.run());
        }
        sessions.waiting = sessions.commands.len() - spares.len();
        tokio::spawn(Registrar::answer(questions, spares));
        sessions
    }

    fn actor(&mut self, no: ClusterNo, config: SessionConfig) -> Actor {
        let (sender, inbox) = mpsc::channel(64);
        self.commands.insert(no, sender);
        let out = Out::new(no, self.out.clone());
        Actor::new(config, out, inbox, self.registrar.clone(), self.shells.clone())
    }

    /// Stops the sessions. The cleanup of their shells continues in the background.
    pub fn end(self) -> (OpenShells, mpsc::UnboundedReceiver<ShellNews>) {
        (self.shells, self.shell_news)
    }

    /// Starts a deferred session.
    pub fn open(&mut self, no: ClusterNo) {
        if let Some(config) = self.later.remove(&no) {
            tokio::spawn(self.actor(no, config).run());
        }
    }

    /// Probes the endpoints of a deferred session without starting it.
    pub fn greet(&self, no: ClusterNo) {
        let Some(config) = self.later.get(&no) else { return };
        let (out, managers) = (self.out.clone(), config.managers.clone());
        tokio::spawn(async move {
            let mut answer = Err("no endpoints configured".to_owned());
            // Stop at the first manager that responds.
            for connector in managers {
                answer = greeting(connector).await;
                if answer.is_ok() {
                    break;
                }
            }
            let _ = out.send(SessionEvent::Greeted { no, answer }).await;
        });
    }

    /// Sends a command to a cluster's session without blocking, even if the session hangs. Commands
    /// are infrequent, so the channel is rarely full.
    pub fn send(&self, no: ClusterNo, command: Command) {
        let Some(commands) = self.commands.get(&no) else { return };
        if let Err(mpsc::error::TrySendError::Full(command)) = commands.try_send(command) {
            let commands = commands.clone();
            tokio::spawn(async move { commands.send(command).await });
        }
    }

    /// Waits up to `patience` for each cluster's first connection result. This lets startup errors
    /// be printed before the UI takes over the terminal, and avoids an empty first frame.
    ///
    /// # Errors
    /// Returns one message per cluster if none of them is usable.
    pub async fn first_words(&mut self, patience: Duration) -> Result<(), Vec<String>> {
        let end = tokio::time::Instant::now() + patience;
        let mut heard: HashSet<ClusterNo> = HashSet::new();
        let mut lost = Vec::new();
        let mut live = false;
        while heard.len() < self.waiting
            && let Ok(Some(told)) = tokio::time::timeout_at(end, self.told.recv()).await
        {
            match &told {
                SessionEvent::Cluster(no, Event::Link(_, Link::Lost { why, leaderless, .. })) => {
                    // A leaderless Swarm is still worth showing, to see which managers respond.
                    live |= leaderless.is_some();
                    if heard.insert(*no) {
                        lost.push(why.clone());
                    }
                }
                SessionEvent::Cluster(no, Event::Link(_, Link::Live { .. })) => {
                    heard.insert(*no);
                    live = true;
                }
                SessionEvent::Merged { gone, .. } => drop(heard.insert(*gone)),
                SessionEvent::Cluster(..)
                | SessionEvent::Opened { .. }
                | SessionEvent::Greeted { .. } => {}
            }
            self.backlog.push(told);
        }
        if live || heard.len() < self.waiting || lost.is_empty() { Ok(()) } else { Err(lost) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        cluster::{Leaderless, Timestamp},
        session::protocol::Generation,
    };

    /// Queues `words` as connection events and returns the startup result and the backlog length.
    async fn first(waiting: usize, words: &[(usize, Link)]) -> (Result<(), Vec<String>>, usize) {
        let mut sessions = Sessions::start(Vec::new(), Vec::new());
        sessions.waiting = waiting;
        for (no, link) in words {
            let event = Event::Link(Generation(1), link.clone());
            let _ = sessions.out.send(SessionEvent::Cluster(ClusterNo(*no), event)).await;
        }
        // Do not wait for clusters that will never report.
        let patience = if words.len() < waiting { Duration::ZERO } else { Duration::from_secs(60) };
        (sessions.first_words(patience).await, sessions.backlog.len())
    }

    #[tokio::test]
    async fn startup_succeeds_if_any_cluster_is_usable_or_still_connecting() {
        let lost = |why: &str| Link::Lost {
            endpoint: "x".into(),
            why: why.into(),
            wait: Duration::ZERO,
            leaderless: None,
        };
        let live = || Link::Live { endpoint: "x".into(), skew: 0, round_trip: Duration::ZERO };
        let leaderless = || match lost("no leader") {
            Link::Lost { endpoint, why, wait, .. } => {
                let since = Timestamp::from_secs(1);
                let told = Leaderless { since, answering: Vec::new(), silent: 1 };
                Link::Lost { endpoint, why, wait, leaderless: Some(Box::new(told)) }
            }
            other => other,
        };
        let why = Err(vec!["no".to_owned(), "none".to_owned()]);
        assert_eq!(first(2, &[(0, lost("no")), (1, lost("none"))]).await, (why, 2));
        assert_eq!(first(2, &[(0, lost("no")), (1, live())]).await, (Ok(()), 2));
        assert_eq!(first(1, &[(0, leaderless())]).await, (Ok(()), 1));
        assert_eq!(
            first(2, &[(0, lost("no"))]).await.0,
            Ok(()),
            "the other cluster may still respond"
        );
        let twice = first(2, &[(0, lost("no")), (0, lost("no again")), (1, lost("none"))]).await;
        assert_eq!(twice.0, Err(vec!["no".to_owned(), "none".to_owned()]), "one error per cluster");
        assert_eq!(first(0, &[]).await, (Ok(()), 0));
    }

    #[tokio::test]
    async fn startup_does_not_wait_for_a_merged_cluster() {
        let mut sessions = Sessions::start(Vec::new(), Vec::new());
        sessions.waiting = 1;
        let (gone, into) = (ClusterNo(1), ClusterNo(0));
        let merged = SessionEvent::Merged { gone, into, read_only: false };
        sessions.out.send(merged).await.expect("the channel should be open");
        let words = sessions.first_words(Duration::from_secs(600));
        let heard = tokio::time::timeout(Duration::from_secs(60), words).await;
        assert_eq!(heard.expect("startup should not wait"), Ok(()));
    }

    #[tokio::test]
    async fn commands_to_a_busy_session_are_not_dropped() {
        let mut sessions = Sessions::start(Vec::new(), Vec::new());
        let (sender, mut inbox) = mpsc::channel(1);
        sessions.commands.insert(ClusterNo(0), sender);
        (0..5).for_each(|_| sessions.send(ClusterNo(0), Command::Attend));
        for _ in 0..5 {
            let command = tokio::time::timeout(Duration::from_secs(60), inbox.recv()).await;
            assert!(matches!(command, Ok(Some(Command::Attend))), "{command:?}");
        }
    }

    #[tokio::test]
    async fn probe_tries_the_next_manager_after_a_failure() {
        let at = |endpoint: &str| {
            let endpoint = crate::connect::Endpoint::parse(endpoint, None).expect("an endpoint");
            crate::connect::Connector::new(endpoint)
        };
        let config = SessionConfig {
            managers: vec![at("unix:///nowhere/d.sock"), at("tcp://127.0.0.1:1")],
            mixed: false,
            grant: None,
            shell: None,
            history: crate::keep::History {
                timeline: None,
                audit: "/nowhere/audit".into(),
                versions: crate::keep::Versions::default(),
            },
            who: String::new(),
            budget: crate::session::Budget::default(),
            nodes: crate::connect::NodeSettings::default(),
        };
        let mut sessions = Sessions::start(Vec::new(), vec![config]);
        sessions.greet(ClusterNo(0));
        let told = tokio::time::timeout(Duration::from_secs(60), sessions.told.recv()).await;
        let Ok(Some(SessionEvent::Greeted { answer: Err(why), .. })) = told else {
            panic!("{told:?}");
        };
        assert!(why.contains("refused"), "the last manager should be tried too: {why}");
    }
}
