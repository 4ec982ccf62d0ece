//! A command's session with one cluster, which feeds a [`Driver`].

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use skep_base::sort::SharedSort;
use skep_cluster::{Delta, ServiceId, Store, Timestamp, grant::ClusterNo};
use skep_session::{
    Command, ConnectionStatus, Driver, Event, SessionConfig, SessionEvent, Sessions,
};
use tokio::sync::mpsc;

use super::progress::retry_message;
use crate::shared::{output::print_notices, read_swarms::now};

/// The interval between checks of the tracked services while no event arrives.
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long to wait for a connection to a manager.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);

/// A session with one cluster, and the state of the cluster as the session reports it.
pub(super) struct Session {
    sessions: Sessions,
    pub store: Store,
    /// The offset of the manager's clock, in nanoseconds.
    skew: i64,
    is_connected: bool,
    has_listed_services: bool,
    /// The services that the session polls more often.
    polled: Vec<ServiceId>,
    /// The last error of the audit log. A persistent one, such as a full disk, is printed once.
    audit_error: Option<String>,
}

impl Session {
    pub async fn connect(config: SessionConfig) -> Result<Self> {
        let mut session = Self {
            sessions: Sessions::start(vec![config], Vec::new()),
            store: Store::default(),
            skew: 0,
            is_connected: false,
            has_listed_services: false,
            polled: Vec::new(),
            audit_error: None,
        };
        let started_at = Instant::now();
        while !session.is_connected {
            if let Event::Connection(_, ConnectionStatus::Lost { reason, .. }) =
                session.receive().await?
                && started_at.elapsed() >= CONNECT_TIMEOUT
            {
                bail!("no manager is reachable, so nothing was sent: {reason}");
            }
        }
        Ok(session)
    }

    /// Returns the next event. The deltas of an update are moved into the store.
    async fn receive(&mut self) -> Result<Event> {
        loop {
            let event = self.sessions.events.recv().await;
            let event = event.context("the session ended unexpectedly")?;
            let SessionEvent::Cluster(_, mut event) = event else { continue };
            match &mut event {
                Event::Connection(_, ConnectionStatus::Live { skew, .. }) => {
                    self.is_connected = true;
                    self.skew = *skew;
                }
                Event::Connection(_, ConnectionStatus::Lost { .. }) => self.is_connected = false,
                Event::Update(_, deltas, at) => {
                    for delta in deltas.drain(..) {
                        self.has_listed_services |= matches!(delta, Delta::Services(_));
                        self.store.apply(delta, *at);
                    }
                }
                _ => {}
            }
            return Ok(event);
        }
    }

    /// Returns the next event, or `None` if there is none for a moment. Reports a lost connection
    /// and a failure of the audit log.
    pub async fn next_event(&mut self, driver: &impl Driver) -> Result<Option<Event>> {
        let event = tokio::time::timeout(POLL_INTERVAL, self.receive()).await.ok().transpose()?;
        match &event {
            None if driver.needs_polling(self.now()) => self.send(Command::UserActive),
            Some(Event::Connection(_, ConnectionStatus::Lost { reason, retry_in, .. })) => {
                print_notices(&[format!("{reason}; {}", retry_message(*retry_in))]);
            }
            Some(Event::AuditFailed(_, reason)) if self.audit_error.as_ref() != Some(reason) => {
                print_notices(&[format!("not recorded in the audit log: {reason}")]);
                self.audit_error = Some(reason.clone());
            }
            _ => {}
        }
        Ok(event)
    }

    /// Updates `driver` from the store, and sends its next request.
    pub fn advance(&mut self, driver: &mut impl Driver) {
        let store = Some(&self.store).filter(|_| self.is_connected && self.has_listed_services);
        driver.advance(store, self.now()).into_iter().for_each(|command| self.send(command));
        let mut services = driver.polled(&self.store);
        services.shared_sort();
        services.dedup();
        // After a failure, the driver may still wait for a task's error.
        if services != self.polled && !services.is_empty() {
            self.polled.clone_from(&services);
            self.send(Command::PollServices(services));
        }
    }

    /// Returns the time by the manager's clock.
    pub fn now(&self) -> Timestamp {
        now().add_nanos(self.skew)
    }

    pub fn send(&self, command: Command) {
        self.sessions.send(ClusterNo(0), command);
    }

    /// Stops the session and returns its remaining events.
    pub fn stop(mut self) -> mpsc::Receiver<SessionEvent> {
        std::mem::replace(&mut self.sessions.events, mpsc::channel(1).1)
    }
}
