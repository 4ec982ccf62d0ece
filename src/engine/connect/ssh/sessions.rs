//! Divides sshd's sessions (`MaxSessions`) if every connection to the engine takes one.
//!
//! Some sessions are reserved for short requests. Streams get the others, and then further logins.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use futures_util::future::{join_all, select_all};
use tokio::{
    sync::{Mutex, OwnedSemaphorePermit, Semaphore},
    time::timeout,
};

use crate::connect::{
    EngineSession, Process, SshError, SshErrorKind,
    ssh::{
        HEARTBEAT, Route,
        error::ssh_error,
        login::Host,
        master::{Master, SshPrompts},
        ping_process, read_output,
        session_pool::SessionPool,
    },
};

/// The maximum number of further connections to one host.
const MAX_EXTRA_LOGINS: usize = 8;
const EXTRA_LOGIN_RETRY_DELAY: Duration = Duration::from_secs(30);
/// How long a stream waits for another stream to end.
const WAIT_TIMEOUT: Duration = Duration::from_secs(4);
/// A followed log waits only briefly, because it looks complete meanwhile and is retried anyway.
const LOG_WAIT_TIMEOUT: Duration = Duration::from_millis(700);
/// The number of sessions that an optional stream leaves for other streams.
const OPTIONAL_HEADROOM: usize = 3;
/// The number of sessions that are counted at once. sshd's default limit refuses none of them.
const COUNT_BATCH: usize = 10;
const MAX_COUNTED: usize = 60;
/// The exit code of ssh for its own errors, such as a refused session.
const SSH_FAILED: i32 = 255;

/// What a session is needed for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionUse {
    /// A list, a write or a short command.
    Request,
    /// The Swarm's event stream.
    Events,
    /// A shell, a transfer or a slow read. One of them can run even if logs take all they may.
    Operation,
    /// A followed log.
    Log,
    /// A stream that is worth neither a login nor a scarce session.
    Optional,
}

/// The division of one connection's sessions.
#[derive(Debug)]
pub(in crate::connect) struct SessionBudget {
    limit: usize,
    pool: SessionPool,
    /// One permit for each session outside the reserve.
    streams: Arc<Semaphore>,
    /// The part of the reserve that an operation may borrow.
    spare: Arc<Semaphore>,
    /// The event stream's permit, which is never returned so that no log can take it.
    events: OnceLock<Option<OwnedSemaphorePermit>>,
    extra: Mutex<ExtraLogins>,
}

#[derive(Debug, Default)]
struct ExtraLogins {
    connections: Vec<SshSessions>,
    error: Option<SshError>,
}

impl SessionBudget {
    /// Creates the budget of a host's first connection, which has the reserve.
    pub fn new(limit: usize) -> Arc<Self> {
        Self::with_reserve(limit, if limit >= 4 { 2 } else { 1 })
    }

    fn with_reserve(limit: usize, reserve: usize) -> Arc<Self> {
        Arc::new(Self {
            limit,
            pool: SessionPool::new(limit),
            streams: Semaphore::new(limit - reserve).into(),
            spare: Semaphore::new(reserve.saturating_sub(1)).into(),
            events: OnceLock::new(),
            extra: Mutex::default(),
        })
    }

    fn try_stream(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.streams).try_acquire_owned().ok()
    }
}

/// Opens sessions within the limit of a host.
#[derive(Clone, Debug)]
pub struct SshSessions {
    host: Arc<Host>,
    master: Arc<Master>,
    budget: Arc<SessionBudget>,
}

/// The connection to use, and the permit that a stream must hold.
type Admission = (SshSessions, Option<OwnedSemaphorePermit>);

impl SshSessions {
    /// Returns `None` unless `master` reaches the engine through sessions.
    pub(in crate::connect) fn of(host: &Arc<Host>, master: &Arc<Master>) -> Option<Self> {
        let Route::Stdio(budget) = master.route.get()? else { return None };
        Some(Self { host: host.clone(), master: master.clone(), budget: budget.clone() })
    }

    /// Returns the number of sessions that streams can get without another login.
    pub(in crate::connect) fn free_streams(&self) -> usize {
        self.budget.streams.available_permits()
    }

    /// Returns a connection to the engine.
    ///
    /// # Errors
    /// Fails if ssh can't start, or if no session is left for a stream.
    pub async fn connect(&self, usage: SessionUse) -> Result<EngineSession, SshError> {
        let (Self { master, budget, .. }, permit) = self.admit(usage).await?;
        let mut session = budget.pool.connect(&master).await?;
        session.permit = permit;
        Ok(session)
    }

    /// Admits a session, and has `open` start it.
    pub(in crate::connect) async fn start(
        &self,
        open: impl FnOnce(&Master) -> Result<Process, SshError>,
        usage: SessionUse,
    ) -> Result<Process, SshError> {
        let (Self { master, budget, .. }, permit) = self.admit(usage).await?;
        let session = budget.pool.reserve().await;
        Ok(open(&master)?.holding((session, permit)))
    }

    /// Opens an unpooled channel to the engine, with a heartbeat on its connection if
    /// there is room.
    pub(in crate::connect) async fn dial_for_upload(&self) -> Result<Process, SshError> {
        let (Self { master, budget, .. }, permit) = self.admit(SessionUse::Operation).await?;
        let session = budget.pool.reserve().await;
        let channel = master.dial_stdio()?.holding((session, permit));
        let Some(permit) = budget.try_stream() else { return Ok(channel) };
        let session = budget.pool.reserve().await;
        Ok(channel.holding(master.shell(HEARTBEAT)?.holding((session, permit))))
    }

    async fn admit(&self, usage: SessionUse) -> Result<Admission, SshError> {
        let budget = &self.budget;
        let has_events_permit = || budget.events.get_or_init(|| budget.try_stream()).is_some();
        match usage {
            SessionUse::Request => Ok((self.clone(), None)),
            SessionUse::Events if has_events_permit() => Ok((self.clone(), None)),
            SessionUse::Optional => {
                let permit =
                    budget.try_stream().filter(|_| self.free_streams() >= OPTIONAL_HEADROOM);
                Ok((self.clone(), Some(permit.ok_or_else(|| self.limit_error(None))?)))
            }
            SessionUse::Events | SessionUse::Operation | SessionUse::Log => {
                // A further login finishes even if this caller gives up.
                let admission = tokio::spawn(self.clone().admit_stream(usage));
                admission.await.map_err(|error| ssh_error(error.to_string()))?
            }
        }
    }

    async fn admit_stream(self, usage: SessionUse) -> Result<Admission, SshError> {
        let mut extra = self.budget.extra.lock().await;
        extra.connections.retain(|connection| connection.master.is_alive());
        let take =
            |connection: &Self| Some((connection.clone(), Some(connection.budget.try_stream()?)));
        if let Some(admission) = take(&self).or_else(|| extra.connections.iter().find_map(take)) {
            return Ok(admission);
        }
        let is_worth_retrying = |error: &SshError| {
            !error.needs_prompt() && error.at.elapsed() > EXTRA_LOGIN_RETRY_DELAY
        };
        if extra.connections.len() < MAX_EXTRA_LOGINS
            && extra.error.as_ref().is_none_or(is_worth_retrying)
        {
            let login = self.log_in_again().await;
            extra.error = login.as_ref().err().cloned();
            extra.connections.extend(login);
            if let Some(admission) = extra.connections.last().and_then(take) {
                return Ok(admission);
            }
        }
        let others = extra.connections.clone();
        let error = self.limit_error(extra.error.as_ref());
        drop(extra);

        // Wait for the first permit that any connection releases.
        let queues = others.iter().chain([&self]).map(|other| (other, &other.budget.streams));
        let spare = (usage != SessionUse::Log).then_some((&self, &self.budget.spare));
        let mut waits = Vec::new();
        for (connection, permits) in queues.chain(spare) {
            let connection = connection.clone();
            let permit = Arc::clone(permits).acquire_owned();
            waits.push(Box::pin(async move { (connection, permit.await.ok()) }));
        }
        let limit = if usage == SessionUse::Log { LOG_WAIT_TIMEOUT } else { WAIT_TIMEOUT };
        Ok(timeout(limit, select_all(waits)).await.map_err(|_| error)?.0)
    }

    /// Opens another connection without prompts, and checks that it leads to the same machine.
    async fn log_in_again(&self) -> Result<Self, SshError> {
        let master = self.host.log_in(self.master.jump.clone(), SshPrompts::Never).await?.into();
        let budget = SessionBudget::with_reserve(self.budget.limit, 0);
        let other = Self { host: Arc::clone(&self.host), master, budget };
        match tokio::join!(self.hostname(), other.hostname()) {
            (Ok(expected), Ok(found)) if expected != found => {
                Err(ssh_error(format!("expected {} but reached {}", expected.trim(), found.trim())))
            }
            // A key that may only run Docker reveals no hostname.
            _ => Ok(other),
        }
    }

    async fn hostname(&self) -> Result<String, SshError> {
        let session = self.budget.pool.reserve().await;
        read_output(async { Ok(self.master.shell("uname -n")?.holding(session)) }).await
    }

    fn limit_error(&self, login_error: Option<&SshError>) -> SshError {
        let obstacle = match login_error {
            Some(error) if error.needs_prompt() => ". Another login would need a prompt".into(),
            Some(error) => format!(". Another login failed: {error}"),
            None => String::new(),
        };
        let host = &self.master.target.host;
        let message = format!(
            "no SSH session is free. Raise MaxSessions on {host}, or close other logs{obstacle}"
        );
        SshError::new(SshErrorKind::SessionLimit, message)
    }
}

/// Returns how many sessions can be open at once, including `first`, and closes them all.
pub(in crate::connect) async fn count_sessions(master: &Master, first: Process) -> usize {
    // `cat` echoes the ping. If the key forces `dial-stdio` instead, the engine responds.
    let open_session = |_| async {
        let mut session = master.shell("exec cat").ok()?;
        let is_silent = ping_process(&mut session).await.is_empty();
        let is_refused = is_silent && close(&mut session).await == Some(SSH_FAILED);
        (!is_refused).then_some(session)
    };
    // A high limit matters only if another login would need a prompt.
    let max = if master.was_prompted { MAX_COUNTED } else { COUNT_BATCH };
    let mut sessions = vec![first];
    for goal in (COUNT_BATCH..=max).step_by(COUNT_BATCH) {
        let opened = join_all((sessions.len()..goal).map(open_session)).await;
        sessions.extend(opened.into_iter().flatten());
        if sessions.len() < goal {
            break;
        }
    }
    join_all(sessions.iter_mut().map(close)).await.len()
}

/// Ends the input of `session`, and returns its exit code.
async fn close(session: &mut Process) -> Option<i32> {
    session.stdin = None;
    timeout(WAIT_TIMEOUT, session.wait()).await.ok()?.ok()?.code()
}
