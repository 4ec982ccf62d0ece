//! Finds the managers whose SSH login needs a prompt.

use std::time::{Duration, Instant};

use skep_engine::connect::{Connector, prompts::PendingLogin};

/// How long to wait for non-interactive logins. Interactive logins aren't subject to this limit.
pub const LOGIN_TIMEOUT: Duration = Duration::from_secs(3);
/// After one login succeeds, the others get twice as long as it took, plus this much.
const GRACE_PERIOD: Duration = Duration::from_millis(300);

/// Logs in to all `managers` without prompts. Returns the logins that need a prompt, and whether
/// every login has failed.
pub async fn try_logins(managers: &[Connector]) -> (Vec<PendingLogin>, bool) {
    let mut attempts = tokio::task::JoinSet::new();
    for connector in managers {
        let connector = connector.clone();
        attempts.spawn(async move { connector.log_in().await });
    }
    let started_at = Instant::now();
    let mut timeout = LOGIN_TIMEOUT;
    let mut failures = 0;
    while let Ok(Some(Ok(result))) =
        tokio::time::timeout_at((started_at + timeout).into(), attempts.join_next()).await
    {
        match result {
            // A manager that is down must not delay the others.
            Ok(_) => timeout = timeout.min(started_at.elapsed() * 2 + GRACE_PERIOD),
            Err(_) => failures += 1,
        }
    }
    // Let pending logins continue in the background. The session will wait for them.
    attempts.detach_all();
    (managers.iter().filter_map(Connector::pending_login).collect(), failures == managers.len())
}
