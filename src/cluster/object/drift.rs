//! Drift, meaning the differences between a stack and its last deploy.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use skep_base::text::pluralize;

use crate::{ServiceId, Timestamp, spec::FieldDiff};

/// A stack deploy that skep performed or observed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StackDeploy {
    #[serde(rename = "at")]
    pub at: Timestamp,
    /// The user who deployed. Known only for deploys through skep.
    #[serde(rename = "who", default, skip_serializing_if = "Option::is_none")]
    pub who: Option<Arc<str>>,
}

/// A deploy through skep whose changes have not all been applied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnfinishedDeploy {
    pub deploy: StackDeploy,
    /// The planned changes in order, such as `update shop_api`.
    pub changes: Vec<String>,
    /// The number of leading `writes` that were applied.
    pub applied: usize,
    /// True if the deploy is still running.
    pub is_in_progress: bool,
}

/// A deploy through skep that was rolled back, making the previous deploy current again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RolledBackDeploy {
    /// The services that the deploy changed, each with its prior version, or 0 if it was created.
    pub changed: Vec<(ServiceId, u64)>,
    /// All services in the stack.
    pub services: Vec<ServiceId>,
}

/// The maximum number of remaining changes that a message lists by name.
const MAX_LISTED_CHANGES: usize = 3;

impl UnfinishedDeploy {
    /// Formats the progress, such as `2 of 5 changes`.
    pub fn progress(&self) -> String {
        let total = pluralize(self.changes.len() as u64, "change", "changes");
        format!("{} of {total}", self.applied)
    }

    /// Describes the deploy, such as
    /// `the deploy by ann stopped after 2 of 3 changes; possibly not applied: update shop_api`.
    pub fn describe(&self) -> String {
        let user = self.deploy.who.as_deref().unwrap_or("an unknown user");
        format!("the deploy by {user} {}", self.summary())
    }

    /// Returns the part of the description that follows the user's name.
    pub fn summary(&self) -> String {
        let progress = self.progress();
        if self.is_in_progress {
            return format!("is in progress: {progress} applied");
        }
        let remaining = &self.changes[self.applied.min(self.changes.len())..];
        let listed = remaining
            .iter()
            .take(MAX_LISTED_CHANGES)
            .map(String::as_str)
            .collect::<Vec<_>>()
            .join(", ");
        let more = match remaining.len().saturating_sub(MAX_LISTED_CHANGES) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        format!("stopped after {progress}; possibly not applied: {listed}{more}")
    }
}

/// The differences between a stack and its last deploy.
#[derive(Clone, Debug, PartialEq)]
pub struct Drift {
    /// The stack name.
    pub stack: Arc<str>,
    /// The last known deploy.
    pub deploy: Option<StackDeploy>,
    /// The progress of the last deploy, if it has not finished.
    pub unfinished: Option<UnfinishedDeploy>,
    /// The services that differ from the last deploy.
    pub services: Vec<ServiceDrift>,
    /// Notes about anything that could not be compared.
    pub warnings: Vec<String>,
}

impl Drift {
    /// Returns true if any service has drifted or the last deploy is unfinished.
    pub fn has_drifted(&self) -> bool {
        !self.services.is_empty() || self.unfinished.is_some()
    }

    /// Returns the most recently changed service, preferring those that were not merely scaled.
    pub fn newest(&self) -> Option<&ServiceDrift> {
        self.services.iter().max_by_key(|service| (!service.is_only_scaled(), service.since))
    }
}

/// A service that differs from the last deploy of its stack.
#[derive(Clone, Debug, PartialEq)]
pub struct ServiceDrift {
    pub name: Arc<str>,
    /// True if the service was not part of the deploy.
    pub is_new: bool,
    /// True if the service was removed after the deploy.
    pub is_removed: bool,
    /// True if only deploys through skep have changed the service. They stopped or were undone.
    pub is_from_deploy: bool,
    /// Human-readable differences, with secrets masked.
    pub differences: Vec<String>,
    /// The same differences, field by field.
    pub fields: Vec<FieldDiff>,
    /// The deployed spec and the current one, unmasked. A service that does not exist has null.
    pub specs: [serde_json::Value; 2],
    /// The changes that caused the drift, latest last. Those made through skep include the user:
    /// `ann: scale`.
    pub causes: Vec<String>,
    /// The time of the most recent change.
    pub since: Option<Timestamp>,
}

impl ServiceDrift {
    /// Returns true if only the replica count differs, as is typical with an autoscaler.
    pub fn is_only_scaled(&self) -> bool {
        !self.fields.is_empty() && self.fields.iter().all(|field| field.path == REPLICAS_PATH)
    }

    /// Summarizes the drift, such as `web: image app:1.4 → app:1.5`. Omits the stack prefix from
    /// the name, and any change to the `com.docker.stack.image` label.
    pub fn summary(&self, stack: &str) -> String {
        summarize_change(stack, &self.name, &self.differences)
    }
}

/// Like [`ServiceDrift::summary`], but for any list of differences.
pub fn summarize_change(stack: &str, service: &str, differences: &[String]) -> String {
    let name = service.strip_prefix(stack).and_then(|name| name.strip_prefix('_'));
    let differences =
        differences.iter().filter(|difference| !difference.starts_with(IMAGE_LABEL_PREFIX));
    let differences: Vec<&str> = differences.map(|difference| &**difference).collect();
    format!("{}: {}", name.unwrap_or(service), differences.join(", "))
}

const REPLICAS_PATH: &str = "Mode.Replicated.Replicas";
/// The prefix of a difference in the label where `docker stack deploy` records the image.
const IMAGE_LABEL_PREFIX: &str = "label com.docker.stack.image ";
