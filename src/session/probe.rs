//! Probes an endpoint that has not been opened yet and describes the result.

use std::time::Duration;

use super::watch::lists::connect_and_probe;
use crate::{connect::Connector, text::format_elapsed};

/// Maximum time to wait for an unresponsive engine.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Probes an endpoint without reading any lists and returns a one-line description.
///
/// # Errors
/// Returns the reason that the endpoint is unusable, without the address prefix.
pub async fn describe_endpoint(connector: Connector) -> Result<String, String> {
    let prefix = format!("{}: ", connector.endpoint());
    let (_, probe) = match tokio::time::timeout(TIMEOUT, connect_and_probe(connector.clone())).await
    {
        Err(_) => return Err("no response".into()),
        Ok(Err(error)) => {
            let message = error.to_string();
            return Err(message.strip_prefix(&prefix).map(str::to_owned).unwrap_or(message));
        }
        Ok(Ok(result)) => result,
    };
    let (round_trip, transport) = (format_elapsed(probe.round_trip), connector.transport());
    Ok(match &probe.info_error {
        Some(reason) => format!(
            "API {}, {round_trip}, via {transport}, Swarm unknown: {reason}",
            probe.info.api
        ),
        None => format!(
            "manager {} of Swarm {}, engine {}, {round_trip}, via {transport}",
            probe.info.manager,
            probe.info.id.chars().take(12).collect::<String>(),
            probe.info.engine,
        ),
    })
}
