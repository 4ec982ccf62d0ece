//! Retries writes when a published port moves from one service to another within a deploy.

use std::time::{Duration, Instant};

use skep_engine::EngineError;

/// Part of the engine's error message for a port that another service publishes.
const PORT_IN_USE: &str = "is already in use by service";
/// How long to wait for a released port to become available.
const PORT_RELEASE_TIMEOUT: Duration = Duration::from_secs(10);

const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// Calls `send`, and retries while the engine reports that a port is in use. A port becomes
/// available shortly after another service releases it (measured on 20.10 and 28.5).
pub(super) async fn retry_while_port_in_use<F>(
    send: impl Fn() -> F,
) -> Result<Vec<String>, EngineError>
where
    F: Future<Output = Result<Vec<String>, EngineError>>,
{
    let started_at = Instant::now();
    loop {
        match send().await {
            Err(EngineError::Api { message, .. })
                if message.contains(PORT_IN_USE) && started_at.elapsed() < PORT_RELEASE_TIMEOUT =>
            {
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
            result => return result,
        }
    }
}
