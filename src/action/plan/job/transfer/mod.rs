//! Plans for transfers: the backup and the restore of a volume, the move of a service with its
//! volumes, and the copy of an image.
//!
//! A transfer depends on the volumes and images on the nodes, so it is planned twice. The first
//! plan only has a query for the nodes. The second plan uses the results, and is either
//! complete or blocked.

mod archive;
mod draft;
mod hold;
mod image;
mod operation;
mod output;
mod refusal;
mod relocate;

use skep_cluster::{StatePart, Store, Timestamp, hosts::NodeQuery};

use self::draft::Draft;
pub use self::{
    archive::{backup_command, soften_doubt, stays_down},
    hold::Hold,
    operation::{
        Backup, BackupMode, CopyChoice, Destination, Existing, ImageCopy, Move, MovedVolume,
        Restore, Site, Transfer, TransferRequest,
    },
    output::{ArchiveInfo, Protection, Recovery, SecondFile},
    refusal::TransferRefusal,
};

/// A transfer, or the reason why the state of the nodes prevents it.
#[derive(Clone, Debug)]
pub struct TransferPlan {
    /// Identifies the transfer in labels. A resumed move keeps its ID.
    pub id: String,
    pub query: NodeQuery,
    pub transfer: Result<Transfer, TransferRefusal>,
    /// True if the user accepts a copy that lacks extended attributes or ACLs. Only the running
    /// transfer can find those.
    pub accepts_losses: bool,
}

/// Plans `request`. Returns the plan and its description.
///
/// # Errors
/// Fails if the request is refused before any node has to be read.
pub(in crate::plan) fn plan<'s>(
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
            let plan = TransferPlan {
                id: draft.id.clone(),
                query: draft.query.clone(),
                transfer,
                accepts_losses: false,
            };
            Ok((plan, draft))
        }
    }
}
