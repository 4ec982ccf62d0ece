//! Plans for transfers: the backup and the restore of a volume, the move of a service with its
//! volumes, and the copy of an image.
//!
//! A transfer depends on the volumes and images on the nodes, so it is planned twice. The first
//! plan only has a query for the nodes. The second plan uses the results, and is either complete or
//! blocked.

mod archive;
mod draft;
mod hold;
mod image;
mod message;
mod operation;
mod output;
mod relocate;

use serde_json::Value;
use skep_cluster::{
    StatePart, Store, Timestamp,
    hosts::NodeQuery,
    spec::{TEMPORARY_PIN_LABEL, TRANSFER_LABEL},
};

use self::draft::Draft;
pub(super) use self::hold::is_pin;
pub use self::{
    archive::backup_command,
    hold::Hold,
    message::{StaleUse, TransferRefusal, TransferWarning},
    operation::{
        Backup, BackupMode, CopyChoice, Destination, Existing, ImageCopy, Move, MovedVolume,
        Restore, Site, Transfer, TransferRequest,
    },
    output::{ArchiveInfo, Protection, Recovery, SecondFile},
};

/// A transfer, or the reason why the state of the nodes prevents it.
#[derive(Clone, Debug)]
pub struct TransferPlan {
    /// Identifies the transfer in labels. A resumed move keeps its ID.
    pub id: String,
    pub query: NodeQuery,
    pub transfer: Result<Transfer, TransferRefusal>,
}

/// Plans `request`. Returns the plan and its description.
///
/// # Errors
/// Fails if the request is refused before any node has to be read.
pub(super) fn plan<'s>(
    request: &TransferRequest,
    store: &'s Store,
    now: Timestamp,
) -> Result<(TransferPlan, Draft<'s>), TransferRefusal> {
    if !store.has_list(StatePart::Configs) && !matches!(request, TransferRequest::CopyImage { .. })
    {
        return Err(TransferRefusal::RecordsUnreadable);
    }
    let mut draft = Draft::new(store, now);
    let transfer = match request {
        TransferRequest::Backup { copy, mode, output } => {
            archive::backup(&mut draft, copy, *mode, output.as_deref())
        }
        TransferRequest::Restore { copy, replace, strip, input } => {
            archive::restore(&mut draft, copy, *replace, *strip, input.as_deref())
        }
        TransferRequest::Move { service, from, to } => {
            relocate::plan(&mut draft, service, from.as_deref(), to)
        }
        TransferRequest::UndoMove { service } => relocate::undo(&mut draft, service),
        TransferRequest::CopyImage { image, from, to } => {
            image::plan(&mut draft, image, from.as_deref(), to)
        }
    };
    match transfer {
        Err(refusal) if draft.query.survey.is_none() => Err(refusal),
        transfer => {
            let plan = TransferPlan { id: draft.id.clone(), query: draft.query.clone(), transfer };
            Ok((plan, draft))
        }
    }
}

/// Checks that changing a service's spec from `before` to `after` doesn't let its tasks start on a
/// stale copy of a volume that they could not reach before.
///
/// # Errors
/// Returns the first such copy.
pub(super) fn check_stale_use(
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
