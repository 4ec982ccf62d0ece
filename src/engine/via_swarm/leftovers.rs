//! Removes the objects of a helper, including those that a killed skep has left.

use std::time::Duration;

use serde_json::Value;
use skep_cluster::Timestamp;
use tokio::time::{Instant, sleep};

use super::{NodeHelper, specs::LABEL};
use crate::{EngineError, Result, helper_names::is_helper_name};

const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a network may stay in use after its tasks have been removed.
const DETACH_TIMEOUT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// A helper that is this old and has no running task is no longer starting.
const MAX_START_TIME: Duration = Duration::from_secs(10 * 60);
/// A network that is this old and has no service will get none.
const MAX_CREATE_TIME: Duration = Duration::from_secs(60);

impl NodeHelper {
    /// Returns the names of the helpers that have ended, but whose objects still exist.
    ///
    /// # Errors
    /// Fails if the Swarm can't be read.
    pub async fn find_leftovers(&self, now: Timestamp) -> Result<Vec<String>> {
        let mut leftovers = Vec::new();
        for network in self.swarm.list_by_label("networks", LABEL).await? {
            let name = network["Name"].as_str().unwrap_or_default();
            if is_helper_name(name) && name != self.name && self.has_ended(&network, now).await? {
                leftovers.push(name.to_owned());
            }
        }
        Ok(leftovers)
    }

    async fn has_ended(&self, network: &Value, now: Timestamp) -> Result<bool> {
        let name = network["Name"].as_str().unwrap_or_default();
        let created = network["Created"].as_str().and_then(Timestamp::parse);
        let age = created.map(|created| created.age(now)).unwrap_or_default();
        let tasks = match self.swarm.helper_tasks(name).await {
            Err(EngineError::NotFound { .. }) => return Ok(age > MAX_CREATE_TIME),
            tasks => tasks?,
        };
        let is_old = age > MAX_START_TIME;

        // After a task that never ran, its skep may be about to try another image.
        Ok(match tasks.first() {
            Some(task) if task.state.is_terminal() => is_old || task.container.is_some(),
            Some(task) => is_old && task.container.is_none(),
            None => is_old,
        })
    }

    /// Removes the service, the relay and the network of the helper `name`.
    ///
    /// # Errors
    /// Fails if the service or the network may remain.
    pub async fn remove_objects(&self, name: &str) -> Result<()> {
        // The relay is on another manager if that has started it, and then removes itself.
        let relay = format!("/containers/{name}?force=1");
        let (service, _) = tokio::join!(
            self.swarm.remove("services", name),
            self.containers.delete(&relay, REQUEST_TIMEOUT)
        );
        unless_missing(service)?;

        let deadline = Instant::now() + DETACH_TIMEOUT;
        let mut removed = unless_missing(self.swarm.remove("networks", name).await);
        while removed.is_err() && Instant::now() < deadline {
            sleep(RETRY_INTERVAL).await;
            removed = unless_missing(self.swarm.remove("networks", name).await);
        }
        // This fails while another helper uses the image, and that one then removes it.
        let _ = self.containers.remove_helper_image().await;
        removed
    }
}

fn unless_missing(result: Result<()>) -> Result<()> {
    match result {
        Err(EngineError::NotFound { .. }) => Ok(()),
        result => result,
    }
}
