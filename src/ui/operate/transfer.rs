//! Prompts for the arguments of a backup, a restore, a move or an image copy.

use super::Operator;
use crate::{
    cluster::Subject,
    text::shell_quote,
    ui::popup::{
        Popup,
        prompts::{
            task::{TaskPrompt, TaskPromptKind},
            transfer::TransferKind,
        },
    },
};

impl Operator<'_> {
    /// Opens the prompt for `kind`, filled in from the selected volume or service.
    pub(in crate::ui) fn prompt_for_transfer(&mut self, kind: TransferKind, selection: &[Subject]) {
        let store = self.cluster.model.live();
        let text = match (kind, selection) {
            (TransferKind::Backup, [Subject::Volume(volume)]) => {
                let date: String = self.cluster.now().to_string().chars().take(19).collect();
                let file = format!("{volume}-{}.tar.gz", date.replace([':', '-'], ""));
                Some(format!("{} {} ", shell_quote(volume), shell_quote(&file)))
            }
            (TransferKind::Restore, [Subject::Volume(volume)]) => {
                Some(format!("{} ", shell_quote(volume)))
            }
            (TransferKind::Move, [Subject::Service(id) | Subject::Task(_, id)]) => store
                .service(id)
                .filter(|service| service.local_volume().is_some())
                .map(|service| {
                    let target = service.transfer_target();
                    let target = target.map(|id| shell_quote(store.hostname(&id)));
                    format!("{} {}", shell_quote(&service.name), target.unwrap_or_default())
                }),
            _ => None,
        };
        self.open_transfer_prompt(kind, text);
    }

    pub(in crate::ui) fn prompt_for_image_copy(&mut self, image: Option<&str>) {
        let text = image.map(|image| format!("{} ", shell_quote(image)));
        self.open_transfer_prompt(TransferKind::Image, text);
    }

    /// Opens a prompt with `text`. Without one, nothing suitable is selected.
    fn open_transfer_prompt(&mut self, kind: TransferKind, text: Option<String>) {
        let Some(text) = &text else {
            return self.cluster.show_toast(match kind {
                TransferKind::Backup | TransferKind::Restore => "Select one volume in :volumes.",
                TransferKind::Move => "Select one service that has a local volume.",
                TransferKind::Image => "Select an image in :images.",
            });
        };
        self.popups.push(Popup::TaskPrompt(TaskPrompt::new(TaskPromptKind::Transfer(kind), text)));
    }

    /// Offers to finish or undo an interrupted move. Returns false if there is none.
    pub(super) fn recover_move(&mut self) -> bool {
        let mut services = self.cluster.model.live().services();
        let moving = services.find(|service| service.transfer_target().is_some());
        let Some(id) = moving.map(|service| service.id.clone()) else { return false };
        drop(services);
        self.prompt_for_transfer(TransferKind::Move, &[Subject::Service(id)]);
        true
    }
}
