//! Sets the replica count of a service.

use serde_json::Value;
use skep_cluster::spec::remove_transfer_labels;

use super::Operation;
use crate::plan::{
    change::Step,
    object::{
        Document, Names, Profile, Refusal, Request, RolloutRole, Targets,
        command::quote_arg,
        document::{replicas, set_field},
    },
};

/// The maximum replica count. Swarm has no limit, so this only guards against typos.
const MAX_REPLICAS: u64 = 1_000_000;

/// The target replica count of a scale operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ScaleTo {
    /// An absolute replica count.
    Exactly(u64),
    /// An offset from the current replica count.
    By(i64),
}

/// The reason why text is not a replica count.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ScaleError {
    #[error("invalid replica count '{0}': expected 5, +2 or -1")]
    Malformed(String),
    #[error("{0} is too large")]
    Overflow(String),
    #[error("{0} replicas exceeds the limit of {MAX_REPLICAS}")]
    AboveLimit(u64),
}

impl ScaleTo {
    /// Parses an absolute or relative replica count, such as `5`, `+2` or `-1`.
    ///
    /// # Errors
    /// Fails if the count is malformed or too large.
    pub fn parse(text: &str) -> Result<Self, ScaleError> {
        let text = text.trim();
        let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
        if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
            return Err(ScaleError::Malformed(text.into()));
        }
        let count: u64 = digits.parse().map_err(|_| ScaleError::Overflow(digits.into()))?;
        match text.as_bytes()[0] {
            _ if count > MAX_REPLICAS => Err(ScaleError::AboveLimit(count)),
            b'+' => Ok(Self::By(count.cast_signed())),
            b'-' => Ok(Self::By(-count.cast_signed())),
            _ => Ok(Self::Exactly(count)),
        }
    }

    fn resolve(self, current: u64) -> Result<u64, Refusal> {
        match self {
            Self::Exactly(count) => Ok(count),
            Self::By(delta) => match current.checked_add_signed(delta) {
                None => Err(Refusal::NegativeReplicas { current, delta }),
                Some(count) if count > MAX_REPLICAS => Err(Refusal::TooManyReplicas(count)),
                Some(count) => Ok(count),
            },
        }
    }
}

impl Operation for ScaleTo {
    fn profile(&self) -> Profile {
        Profile {
            names: Names::all("scale"),
            targets: Targets::Services,
            request: Request::Update,
            rollout: RolloutRole::None,
            done_label: None,
        }
    }

    fn apply(&self, document: &Document) -> Result<Value, Refusal> {
        let current = document.replicas().ok_or(Refusal::NotScalable)?;
        let count = self.resolve(current)?;
        if count == current {
            return Err(Refusal::NoEffect(format!("already at {count}")));
        }
        let mut spec = document.spec.clone();
        let path = match spec["Mode"].get("Replicated") {
            Some(_) => ["Mode", "Replicated", "Replicas"],
            None => ["Mode", "ReplicatedJob", "TotalCompletions"],
        };
        set_field(&mut spec, &path, count)?;
        // The user takes over from a transfer that has left the service stopped.
        remove_transfer_labels(&mut spec);
        Ok(spec)
    }

    fn command(&self, _: &Document, name: &str, after: &Value) -> String {
        format!("docker service scale {}={}", quote_arg(name), replicas(after).unwrap_or_default())
    }

    fn title(&self, step: &Step) -> Option<String> {
        let from = replicas(&step.before)?;
        let to = replicas(&step.after)?;
        Some(format!("scale {} {from} → {to}", step.name))
    }
}
