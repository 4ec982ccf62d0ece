//! Retries writes when a published port moves from one service to another within a deploy.

use std::time::{Duration, Instant};

use crate::engine::EngineError;

/// Part of the engine's error message for a port that another service publishes.
const PORT_IN_USE: &str = "is already in use by service";
/// How long to wait for a released port to become available.
const PORTS_FREED: Duration = Duration::from_secs(10);

const AGAIN: Duration = Duration::from_millis(300);

/// Calls `send`, and retries while the engine reports that a port is in use. A port becomes
/// available shortly after another service releases it (measured on 20.10 and 28.5).
pub(super) async fn once_ports_are_free<F>(send: impl Fn() -> F) -> Result<Vec<String>, EngineError>
where
    F: Future<Output = Result<Vec<String>, EngineError>>,
{
    let begun = Instant::now();
    loop {
        match send().await {
            Err(EngineError::Refusal { said, .. })
                if said.contains(PORT_IN_USE) && begun.elapsed() < PORTS_FREED =>
            {
                tokio::time::sleep(AGAIN).await;
            }
            answer => return answer,
        }
    }
}
