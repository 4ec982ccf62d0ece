//! Sends approved plans through a session and feeds the session's events to a [`PlanTracker`].

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use tokio::sync::mpsc;

use super::progress::{ProgressLog, describe_unconverged, retry_message};
use crate::{
    action::{
        follow::{ActionTracker, PlanStatus, PlanTracker, StopCause},
        plan::{Dependency, Step},
    },
    cluster::{Delta, ServiceId, Store, Task, TaskState, Timestamp},
    commands::shared::{error::FAILED, output::print_notices, read_swarms::now},
    grant::ClusterNo,
    session::{Command, ConnectionStatus, Event, SessionConfig, SessionEvent, Sessions},
    terminal::ExitSignals,
    text::format_duration_exact,
};

/// The interval between checks of the tracked services while no event arrives.
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// How long to wait for a connection to a manager.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(60);
/// How long to wait for the session's remaining events before exiting.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The result of applying a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::commands) enum ApplyOutcome {
    /// There was nothing to write.
    NoChanges,
    /// All writes succeeded and all services converged.
    Converged,
    /// All writes succeeded, and `--detach` skips the wait.
    Detached,
    /// A concurrent change invalidated the plan. The remaining steps were not sent.
    Outdated,
    /// A write failed, or a service did not converge.
    Failed,
    /// A signal interrupted the command. Holds the exit code.
    Interrupted(u8),
}

impl ApplyOutcome {
    pub fn code(self) -> u8 {
        match self {
            Self::NoChanges | Self::Converged | Self::Detached => 0,
            Self::Outdated | Self::Failed => FAILED,
            Self::Interrupted(code) => code,
        }
    }
}

/// How to wait for services after the last write.
#[derive(Clone, Copy, Default)]
pub(in crate::commands) struct WaitOptions {
    /// Time for all services to converge.
    pub timeout: Duration,
    /// Additional time for each task of the largest service, because a canary rollout pauses after
    /// every task.
    pub per_task: Duration,
    /// Don't wait at all.
    pub detach: bool,
    /// Print only the result of each service.
    pub quiet: bool,
}

/// Runs the plans of one operation. There are several if conflicts force replanning.
pub(in crate::commands) struct Runner {
    pub options: WaitOptions,
    /// Tracks the latest plan, along with the writes and services of the earlier ones.
    pub tracker: PlanTracker,
    /// The state of the cluster when the latest plan had converged.
    pub(super) converged_store: Option<Store>,
    /// After a failure, the latest task of each unconverged service that may have failed its health
    /// check, with the service's name.
    pub unhealthy_tasks: Vec<(String, Task)>,
    log: ProgressLog,
}

impl Runner {
    pub fn new(options: WaitOptions) -> Self {
        let tracker = PlanTracker::new(String::new(), Vec::new(), now());
        Self {
            options,
            tracker,
            converged_store: None,
            unhealthy_tasks: Vec::new(),
            log: ProgressLog::new(options.quiet),
        }
    }

    /// Sends `commands`, which apply `steps`. Then follows the written services and the services of
    /// `unconverged` until the result is known.
    pub async fn run(
        &mut self,
        config: SessionConfig,
        (steps, unconverged): (Vec<Step>, Vec<Step>),
        commands: Vec<Command>,
        signals: &mut ExitSignals,
    ) -> Result<ApplyOutcome> {
        let mut session = Session::start(config);
        tokio::select! {
            biased;
            code = signals.next() => {
                self.report_steps();
                print_notices(&["interrupted while connecting, so this plan was not sent".into()]);
                return Ok(ApplyOutcome::Interrupted(code));
            }
            connected = session.connect() => connected?,
        }
        let mut tracker =
            PlanTracker::new(String::new(), steps, session.now()).waiting_for(unconverged);
        tracker.continue_from(&self.tracker);
        tracker.on_disconnect();
        self.tracker = tracker;
        for command in commands {
            match command {
                Command::Deploy(approved) if approved.plan().is_sequential() => {
                    self.tracker.send_in_turn(*approved);
                }
                command => session.send(command),
            }
        }
        let outcome = tokio::select! {
            biased;
            code = signals.next() => ApplyOutcome::Interrupted(code),
            outcome = self.follow(&mut session) => outcome?,
        };
        if outcome == ApplyOutcome::Failed {
            self.unhealthy_tasks = self.find_unhealthy_tasks(&session.store);
        }
        if matches!(outcome, ApplyOutcome::Interrupted(_) | ApplyOutcome::Detached) {
            self.shut_down(session, outcome).await;
        } else if outcome == ApplyOutcome::Converged {
            self.converged_store = Some(std::mem::take(&mut session.store));
        }
        Ok(outcome)
    }

    fn find_unhealthy_tasks(&self, store: &Store) -> Vec<(String, Task)> {
        let latest = |service: &ActionTracker| {
            // If the wait timed out during the start period, no task has failed yet.
            let tasks = service.services().flat_map(|id| store.tasks_of(id));
            let starting = tasks.filter(|task| task.state == TaskState::Starting);
            let failed = service.failing().and_then(|(id, _)| store.task(id));
            let task = failed.or_else(|| starting.min_by_key(|task| task.created))?;
            task.needs_exit_details().then(|| (service.name.clone(), task.clone()))
        };
        self.tracker.unconverged().filter_map(latest).collect()
    }

    /// Prints which steps were applied and which were not, after an operation stops early.
    pub fn report_steps(&self) {
        self.log.print_summary(&self.tracker);
    }

    async fn follow(&mut self, session: &mut Session) -> Result<ApplyOutcome> {
        let mut writes_finished_at = None;
        loop {
            match tokio::time::timeout(POLL_INTERVAL, session.next_event()).await {
                Ok(event) => self.handle_event(event?),
                // Poll as if a user were active, so that new tasks show up immediately.
                Err(_) if self.needs_fast_polling(session.now()) => {
                    session.send(Command::UserActive);
                }
                Err(_) => {}
            }
            if session.is_current() && !self.options.detach {
                self.tracker.update(&session.store, session.now());
                let services = self.tracker.services.iter().flat_map(|service| service.services());
                let dependencies = self.tracker.pending_dependencies();
                self.log.print_dependencies(dependencies);
                self.log.print_services(&self.tracker.services, dependencies);
                let dependencies = dependencies.iter().filter_map(|dependency| {
                    session.store.service_by_name(&dependency.service).map(|service| &service.id)
                });
                let mut watched: Vec<ServiceId> = services.chain(dependencies).cloned().collect();
                watched.sort();
                watched.dedup();
                session.watch(watched);
                if let Some(step) = self.tracker.take_due_step() {
                    session.send(Command::Deploy(Box::new(step)));
                    writes_finished_at = None;
                }
            }
            if !self.tracker.is_writing() {
                let waited = writes_finished_at.get_or_insert_with(Instant::now).elapsed();
                if let Some(outcome) = self.conclude(waited) {
                    return Ok(outcome);
                }
            }
        }
    }

    fn needs_fast_polling(&self, now: Timestamp) -> bool {
        !self.tracker.pending_dependencies().is_empty()
            || self.tracker.services.iter().any(|service| service.needs_fast_polling(now))
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Connection(_, ConnectionStatus::Lost { reason, retry_in, .. }) => {
                self.tracker.on_disconnect();
                print_notices(&[format!("{reason}; {}", retry_message(retry_in))]);
            }
            Event::AuditFailed(_, reason) => {
                // A persistent error, such as a full disk, is reported only once.
                let previous = self.tracker.audit_error.replace(reason.clone());
                if previous.as_ref() != Some(&reason) {
                    print_notices(&[format!("not recorded in the audit log: {reason}")]);
                }
            }
            Event::Outcome(target, outcome) => {
                if let Some(event) = self.tracker.record_outcome(&target, *outcome) {
                    self.log.print_event(event);
                }
            }
            _ => {}
        }
    }

    /// Reports and returns the result, or returns `None` if there is still something to wait for.
    /// `waited` is the time since the last write.
    fn conclude(&self, waited: Duration) -> Option<ApplyOutcome> {
        let tracker = &self.tracker;
        let tasks = tracker.services.iter().map(|service| service.total()).max().unwrap_or(0);
        let pauses = self.options.per_task.saturating_mul(tasks.try_into().unwrap_or(u32::MAX));
        let timeout = self.options.timeout.saturating_add(pauses);
        let message = match tracker.status() {
            PlanStatus::Stopped(stop) if stop.cause == StopCause::Outdated => {
                return Some(ApplyOutcome::Outdated);
            }
            PlanStatus::Stopped(stop)
                if stop.cause == StopCause::NotConverged
                    && self.log.is_holding_back()
                    && waited < timeout =>
            {
                return None;
            }
            PlanStatus::Stopped(stop) => {
                if stop.cause == StopCause::NotConverged {
                    print_notices(&[format!("{}: {}", stop.title, stop.reason)]);
                }
                self.report_steps();
                return Some(ApplyOutcome::Failed);
            }
            _ if self.options.detach => return Some(ApplyOutcome::Detached),
            PlanStatus::Converged => return Some(ApplyOutcome::Converged),
            PlanStatus::Failed if !self.log.is_holding_back() => {
                let failed: Vec<String> = tracker.unconverged().map(describe_unconverged).collect();
                let (count, total) = (failed.len(), tracker.services.len());
                format!("{count} of {total} services did not converge: {}", failed.join(", "))
            }
            _ if waited >= timeout => {
                let mut names: Vec<String> =
                    tracker.unconverged().map(describe_unconverged).collect();
                names.extend(tracker.awaited_names().map(str::to_owned));
                for Dependency { service, .. } in tracker.pending_dependencies() {
                    if tracker.unconverged().all(|tracked| tracked.name != *service) {
                        names.push(service.clone());
                    }
                }
                let timeout = format_duration_exact(timeout);
                format!("timed out after {timeout} waiting for {}", names.join(", "))
            }
            _ => return None,
        };
        print_notices(&[message]);
        if !tracker.all_steps_finished() {
            self.report_steps();
        }
        Some(ApplyOutcome::Failed)
    }

    /// Stops the session, which prevents further writes. After an interruption, reports the steps
    /// that were already sent. Otherwise waits for the session to record the deploy in the history.
    async fn shut_down(&mut self, session: Session, outcome: ApplyOutcome) {
        let is_interrupted = matches!(outcome, ApplyOutcome::Interrupted(_));
        let mut events = session.stop();
        let deadline = tokio::time::Instant::now() + SHUTDOWN_TIMEOUT;
        while (!is_interrupted || self.tracker.is_writing())
            && let Ok(Some(event)) = tokio::time::timeout_at(deadline, events.recv()).await
        {
            if let SessionEvent::Cluster(_, event) = event {
                self.handle_event(event);
            }
        }
        if is_interrupted {
            self.report_steps();
        }
    }
}

/// A session with one cluster, and the state of the cluster as the session reports it.
pub(super) struct Session {
    sessions: Sessions,
    pub store: Store,
    /// The offset of the manager's clock, in nanoseconds.
    skew: i64,
    is_connected: bool,
    has_listed_services: bool,
    /// The services that the session polls more often.
    watched: Vec<ServiceId>,
}

impl Session {
    pub fn start(config: SessionConfig) -> Self {
        Self {
            sessions: Sessions::start(vec![config], Vec::new()),
            store: Store::default(),
            skew: 0,
            is_connected: false,
            has_listed_services: false,
            watched: Vec::new(),
        }
    }

    pub async fn connect(&mut self) -> Result<()> {
        let started_at = Instant::now();
        while !self.is_connected {
            if let Event::Connection(_, ConnectionStatus::Lost { reason, .. }) =
                self.next_event().await?
                && started_at.elapsed() >= CONNECT_TIMEOUT
            {
                bail!("no manager is reachable, so nothing was sent: {reason}");
            }
        }
        Ok(())
    }

    /// Returns the next event. The deltas of an update are moved into the store.
    pub async fn next_event(&mut self) -> Result<Event> {
        loop {
            let event = self.sessions.events.recv().await;
            let event = event.context("the session ended unexpectedly")?;
            let SessionEvent::Cluster(_, mut event) = event else { continue };
            match &mut event {
                Event::Connection(_, ConnectionStatus::Live { skew, .. }) => {
                    (self.is_connected, self.skew) = (true, *skew);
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

    /// Returns true if the store reflects the cluster's services.
    pub fn is_current(&self) -> bool {
        self.is_connected && self.has_listed_services
    }

    /// Returns the time by the manager's clock.
    pub fn now(&self) -> Timestamp {
        now().add_nanos(self.skew)
    }

    pub fn send(&self, command: Command) {
        self.sessions.send(ClusterNo(0), command);
    }

    pub fn watch(&mut self, services: Vec<ServiceId>) {
        if services != self.watched {
            self.watched.clone_from(&services);
            self.send(Command::Watch(services));
        }
    }

    /// Stops the session and returns its remaining events.
    fn stop(mut self) -> mpsc::Receiver<SessionEvent> {
        std::mem::replace(&mut self.sessions.events, mpsc::channel(1).1)
    }
}
