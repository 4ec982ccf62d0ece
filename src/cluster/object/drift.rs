//! Drift, meaning the differences between a stack and its last deploy.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::{
    cluster::{FieldDiff, ServiceId, Timestamp},
    text::count,
};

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
    pub writes: Vec<String>,
    /// The number of leading `writes` that were applied.
    pub done: usize,
    /// True if the deploy is still running.
    pub is_under_way: bool,
}

/// A deploy through skep that was rolled back, making the previous deploy current again.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UndoneDeploy {
    /// The services that the deploy changed, each with its prior version, or 0 if it was created.
    pub written: Vec<(ServiceId, u64)>,
    /// All services in the stack.
    pub services: Vec<ServiceId>,
}

/// The maximum number of remaining changes that a message lists by name.
const NAMED: usize = 3;

impl UnfinishedDeploy {
    /// Formats the progress, such as `2 of 5 changes`.
    pub fn progress(&self) -> String {
        let all = count(self.writes.len() as u64, "change", "changes");
        format!("{} of {all}", self.done)
    }

    /// Describes the deploy, such as
    /// `the deploy by ann stopped after 2 of 3 changes; possibly not applied: update shop_api`.
    pub fn said(&self) -> String {
        let who = self.deploy.who.as_deref().unwrap_or("an unknown user");
        format!("the deploy by {who} {}", self.brief())
    }

    /// Returns the part of the description that follows the user's name.
    pub fn brief(&self) -> String {
        let progress = self.progress();
        if self.is_under_way {
            return format!("is in progress: {progress} applied");
        }
        let left = &self.writes[self.done.min(self.writes.len())..];
        let named = left.iter().take(NAMED).map(String::as_str).collect::<Vec<_>>().join(", ");
        let more = match left.len().saturating_sub(NAMED) {
            0 => String::new(),
            more => format!(" and {more} more"),
        };
        format!("stopped after {progress}; possibly not applied: {named}{more}")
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
    pub fn is_any(&self) -> bool {
        !self.services.is_empty() || self.unfinished.is_some()
    }

    /// Returns the most recently changed service, preferring those that were not merely scaled.
    pub fn newest(&self) -> Option<&ServiceDrift> {
        self.services.iter().max_by_key(|one| (!one.is_only_scaled(), one.since))
    }
}

/// A service that differs from the last deploy of its stack.
#[derive(Clone, Debug, PartialEq)]
pub struct ServiceDrift {
    pub name: Arc<str>,
    /// True if the service was not part of the deploy.
    pub is_new: bool,
    /// True if the service was removed after the deploy.
    pub is_gone: bool,
    /// Human-readable differences, with secrets masked.
    pub words: Vec<String>,
    /// The same differences, field by field.
    pub fields: Vec<FieldDiff>,
    /// The changes that caused the drift. Those made through skep include the user: `ann: scale`.
    pub by: Vec<String>,
    /// The time of the most recent change.
    pub since: Option<Timestamp>,
}

impl ServiceDrift {
    /// Returns true if only the replica count differs, as is typical with an autoscaler.
    pub fn is_only_scaled(&self) -> bool {
        !self.fields.is_empty() && self.fields.iter().all(|field| field.path == REPLICAS)
    }

    /// Summarizes the drift, such as `web: image app:1.4 → app:1.5`. Omits the stack prefix from
    /// the name, and any change to the `com.docker.stack.image` label.
    pub fn brief(&self, stack: &str) -> String {
        brief_change(stack, &self.name, &self.words)
    }
}

/// Like [`ServiceDrift::brief`], but for any list of differences.
pub fn brief_change(stack: &str, service: &str, words: &[String]) -> String {
    let name = service.strip_prefix(stack).and_then(|name| name.strip_prefix('_'));
    let words = words.iter().filter(|said| !said.starts_with(IMAGE_NOTE));
    let words: Vec<&str> = words.map(|said| &**said).collect();
    format!("{}: {}", name.unwrap_or(service), words.join(", "))
}

const REPLICAS: &str = "Mode.Replicated.Replicas";
/// The prefix of a difference in the label where `docker stack deploy` records the image.
const IMAGE_NOTE: &str = "label com.docker.stack.image ";
