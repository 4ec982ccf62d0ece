//! Probes an endpoint that has not been opened yet and describes the result.

use std::time::Duration;

use super::watch::lists::greet;
use crate::{connect::Connector, text::took};

/// Maximum time to wait for an unresponsive engine.
const LIMIT: Duration = Duration::from_secs(60);

/// Probes an endpoint without reading any lists and returns a one-line description.
///
/// # Errors
/// Returns the reason that the endpoint is unusable, without the address prefix.
pub async fn greeting(connector: Connector) -> Result<String, String> {
    let own = format!("{}: ", connector.endpoint());
    let (_, probe) = match tokio::time::timeout(LIMIT, greet(connector.clone())).await {
        Err(_) => return Err("no response".into()),
        Ok(Err(error)) => {
            let said = error.to_string();
            return Err(said.strip_prefix(&own).map(str::to_owned).unwrap_or(said));
        }
        Ok(Ok(greeted)) => greeted,
    };
    let (trip, way) = (took(probe.round_trip), connector.way());
    Ok(match &probe.unread {
        Some(why) => format!("API {}, {trip}, via {way}, Swarm unknown: {why}", probe.info.api),
        None => format!(
            "manager {} of Swarm {}, engine {}, {trip}, via {way}",
            probe.info.manager,
            probe.info.id.chars().take(12).collect::<String>(),
            probe.info.engine,
        ),
    })
}
