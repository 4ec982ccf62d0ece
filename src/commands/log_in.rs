//! Performs SSH logins early, while the terminal is still available for prompts.

use std::time::{Duration, Instant};

use crate::connect::{Connector, SshPrompts};

/// How long to wait for non-interactive logins. Interactive logins aren't subject to this limit.
const LOGIN: Duration = Duration::from_secs(3);
/// After one login succeeds, the others get twice as long as it took, plus this much.
const GRACE: Duration = Duration::from_millis(300);

/// Logs in to each endpoint over SSH. Non-interactive logins are tried concurrently first.
/// Endpoints that need a prompt are then handled one at a time.
pub(super) async fn log_in(connectors: impl Iterator<Item = &Connector>) {
    let mut tries = tokio::task::JoinSet::new();
    for connector in connectors.cloned() {
        tries.spawn(async move {
            let tried = connector.log_in(SshPrompts::Never).await;
            (connector, tried)
        });
    }
    let begun = Instant::now();
    let mut patience = LOGIN;
    let mut ask = Vec::new();
    while let Ok(Some(Ok((connector, tried)))) =
        tokio::time::timeout_at((begun + patience).into(), tries.join_next()).await
    {
        match tried {
            // A manager that is down must not delay the others.
            Ok(()) => patience = patience.min(begun.elapsed() * 2 + GRACE),
            Err(error) if error.answerable => ask.push(connector),
            Err(_) => {}
        }
    }
    // Let pending logins continue in the background. The session will wait for them.
    tries.detach_all();
    for connector in ask {
        // If this fails, the session retries and reports the error.
        let _ = connector.log_in(SshPrompts::Terminal).await;
    }
}
