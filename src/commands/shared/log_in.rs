//! Performs SSH logins early, while the terminal is still available for prompts.

use std::time::{Duration, Instant};

use crate::connect::{Connector, SshPrompts};

/// How long to wait for non-interactive logins. Interactive logins aren't subject to this limit.
pub const LOGIN_TIMEOUT: Duration = Duration::from_secs(3);
/// After one login succeeds, the others get twice as long as it took, plus this much.
const GRACE_PERIOD: Duration = Duration::from_millis(300);

/// Logs in to each endpoint over SSH. Non-interactive logins are tried concurrently first.
/// Endpoints that need a prompt are then handled one at a time.
///
/// Returns true if every login failed.
pub async fn log_in(connectors: impl Iterator<Item = &Connector>) -> bool {
    let mut attempts = tokio::task::JoinSet::new();
    for connector in connectors.cloned() {
        attempts.spawn(async move {
            let result = connector.log_in(SshPrompts::Never).await;
            (connector, result)
        });
    }
    let mut remaining = attempts.len();
    let started_at = Instant::now();
    let mut timeout = LOGIN_TIMEOUT;
    let mut needs_prompt = Vec::new();
    while let Ok(Some(Ok((connector, result)))) =
        tokio::time::timeout_at((started_at + timeout).into(), attempts.join_next()).await
    {
        match result {
            // A manager that is down must not delay the others.
            Ok(()) => timeout = timeout.min(started_at.elapsed() * 2 + GRACE_PERIOD),
            Err(error) if error.needs_prompt => needs_prompt.push(connector),
            Err(_) => remaining -= 1,
        }
    }
    // Let pending logins continue in the background. The session will wait for them.
    attempts.detach_all();
    for connector in needs_prompt {
        // If this fails, the session retries and reports the error.
        remaining -= usize::from(connector.log_in(SshPrompts::Terminal).await.is_err());
    }
    remaining == 0
}
