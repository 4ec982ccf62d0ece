//! Keeps a forward within sshd's limit on sessions.
//!
//! If sshd doesn't forward the engine's socket, every connection to the engine is a session. A
//! forward then opens its own SSH connections, and leaves the shared one for watching the
//! cluster.

use std::sync::Arc;

use futures_util::future::select_all;
use tokio::sync::{Mutex, MutexGuard, OwnedSemaphorePermit, Semaphore};

use super::{Forward, ForwardError, ForwardEvent};
use crate::{access::nodes::login::log_in_again, action::plan::TaskContainer, engine::Engine};

/// The maximum number of SSH connections that one forward opens.
const MAX_LOGINS: usize = 5;

/// A reserved SSH session, which allows one open stream to `engine` until it is dropped.
pub(super) struct Session {
    pub engine: Engine,
    _permit: Option<OwnedSemaphorePermit>,
}

/// The SSH connections of one forward to one node. The lock makes clients wait in order.
#[derive(Default)]
pub(super) struct Sessions(Mutex<Logins>);

#[derive(Default)]
struct Logins {
    engines: Vec<Engine>,
    /// The error of a failed login. The login is not retried, because the server may ban the
    /// client.
    error: Option<String>,
    has_reported_limit: bool,
}

impl Sessions {
    /// Waits for a free session on the node of `container`, whose engine is `shared`.
    pub async fn acquire(
        &self,
        forward: &Forward,
        shared: &Engine,
        container: &TaskContainer,
    ) -> Session {
        if streams(shared).is_none() {
            return Session { engine: shared.clone(), _permit: None };
        }
        let mut logins = self.0.lock().await;
        for engine in std::mem::take(&mut logins.engines) {
            if engine.connector().is_logged_in().await {
                logins.engines.push(engine);
            }
        }
        let may_log_in = logins.error.is_none() && logins.engines.len() < MAX_LOGINS;
        if may_log_in && logins.engines.iter().all(is_full) {
            match log_in_again(shared, &container.node).await {
                Ok(engine) => logins.engines.push(engine.for_shell(&forward.starter.grant)),
                Err(error) => logins.error = Some(error),
            }
        }
        let engines = match logins.engines.as_slice() {
            [] => vec![shared.clone()],
            dedicated => dedicated.to_vec(),
        };
        if engines.iter().all(is_full) && !std::mem::replace(&mut logins.has_reported_limit, true) {
            let (host, login_error) = (container.host.clone(), logins.error.clone());
            let error = ForwardError::SessionLimit { host, login_error };
            forward.report(ForwardEvent::Failed(error)).await;
        }
        select_all(engines.iter().map(|engine| Box::pin(wait_for_session(engine)))).await.0
    }
}

/// Blocks the other requests of all forwards to `engine` until the guard is dropped. Returns `None`
/// if sessions are not limited.
pub(super) async fn lock_requests(engine: &Engine) -> Option<MutexGuard<'_, ()>> {
    Some(engine.connector().session_budget()?.requests.lock().await)
}

async fn wait_for_session(engine: &Engine) -> Session {
    let permit = async { streams(engine)?.acquire_owned().await.ok() };
    Session { engine: engine.clone(), _permit: permit.await }
}

fn streams(engine: &Engine) -> Option<Arc<Semaphore>> {
    engine.connector().session_budget().map(|budget| Arc::clone(&budget.streams))
}

fn is_full(engine: &Engine) -> bool {
    streams(engine).is_some_and(|streams| streams.available_permits() == 0)
}
