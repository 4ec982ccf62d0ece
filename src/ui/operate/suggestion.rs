//! Starts the operation that a plan recommends.

use super::Operator;
use crate::{
    action::plan::Suggestion, cluster::Subject, ui::popup::prompts::transfer::TransferKind,
};

impl Operator<'_> {
    pub(in crate::ui) fn follow(&mut self, suggestion: &Suggestion) {
        match suggestion {
            Suggestion::CopyImage(image) => self.prompt_for_image_copy(Some(image)),
            Suggestion::Move(name) => {
                let service = self.cluster.model.live().service_by_name(name);
                let selection = Vec::from_iter(service.map(|s| Subject::Service(s.id.clone())));
                self.prompt_for_transfer(TransferKind::Move, &selection);
            }
        }
    }
}
