//! Keeps a spec from reaching a copy of a volume that a transfer has left behind.

use serde_json::Value;
use skep_cluster::{
    Store,
    spec::{TEMPORARY_PIN_LABEL, TRANSFER_LABEL},
    volumes::{StaleCopy, Staleness},
};

/// The reason why a spec must not be written after a transfer.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StaleUse {
    #[error(
        "a task could start on {host}, where the volume {} is {}. {}. To use that copy anyway, \
         remove the config {}",
        .copy.volume, .copy.staleness.as_str(), remedy(.copy.staleness), .copy.config
    )]
    Copy { copy: Box<StaleCopy>, host: String },
    #[error("that spec only stopped or pinned the service for a backup, a restore or a move")]
    TemporarySpec,
}

fn remedy(staleness: Staleness) -> &'static str {
    match staleness {
        Staleness::Incomplete => "Run the interrupted restore or move again",
        Staleness::Superseded | Staleness::Unused => {
            "Constrain the service to the node with its data"
        }
    }
}

/// Checks that changing a service's spec from `before` to `after` doesn't let its tasks start on a
/// stale copy of a volume that they could not reach before.
///
/// # Errors
/// Returns the first such copy.
pub(in crate::plan) fn check_stale_use(
    before: &Value,
    after: &Value,
    store: &Store,
) -> Result<(), StaleUse> {
    let is_held = |spec: &Value| {
        [TRANSFER_LABEL, TEMPORARY_PIN_LABEL]
            .iter()
            .any(|label| spec["Labels"].get(label).is_some())
    };
    if is_held(after) && !is_held(before) {
        return Err(StaleUse::TemporarySpec);
    }
    let mut copies = store.stale_copies();
    match copies.find(|c| c.is_reachable_by(after, store) && !c.is_reachable_by(before, store)) {
        Some(copy) => Err(StaleUse::Copy { host: store.node_label(&copy.node), copy: copy.into() }),
        None => Ok(()),
    }
}
