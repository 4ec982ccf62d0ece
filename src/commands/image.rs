//! `skep image copy`: copies an image from one node to others.

use skep_action::plan::{task::TaskRequest, transfer::TransferRequest};

use crate::cli::{ConfirmArgs, ImageCommand};

/// Returns the request and the flags for [`super::shared::job::run`].
pub fn request(command: &ImageCommand) -> (TaskRequest, ConfirmArgs) {
    let ImageCommand::Copy { image, from, to, confirm } = command;
    let copy =
        TransferRequest::CopyImage { image: image.clone(), from: from.clone(), to: to.clone() };
    (TaskRequest::Transfer(copy), *confirm)
}
