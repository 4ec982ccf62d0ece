//! Prompts for the arguments of a backup, a restore, a move or an image copy.

use super::Operator;
use crate::{
    cluster::Subject,
    text::shell_quote,
    ui::popup::{
        Popup,
        task::{TaskPrompt, TaskPromptKind},
        transfer::TransferKind,
    },
};

impl Operator<'_> {
    /// Opens the prompt for `kind`, filled in from the selected volume or service.
    pub(in crate::ui) fn prompt_for_transfer(&mut self, kind: TransferKind, selection: &[Subject]) {
        let (store, services) = (self.cluster.model.live(), self.services(selection));
        let service = services.first().and_then(|id| store.service(id));
        let volume = match selection {
            [Subject::Volume(name)] => Some(&**name),
            _ => service.and_then(|service| service.local_volume()).map(|mount| &*mount.source),
        };
        let text = match kind {
            TransferKind::Backup => volume.map(|volume| {
                let date: String = self.cluster.now().to_string().chars().take(19).collect();
                let file = format!("{volume}-{}.tar.gz", date.replace([':', '-'], ""));
                format!("{} {} ", shell_quote(volume), shell_quote(&file))
            }),
            TransferKind::Restore => volume.map(|volume| format!("{} ", shell_quote(volume))),
            TransferKind::Move => service.map(|service| {
                let target = service.transfer_target().map(|id| shell_quote(store.hostname(&id)));
                format!("{} {}", shell_quote(&service.name), target.unwrap_or_default())
            }),
            TransferKind::Image => service.map(|s| format!("{} ", shell_quote(s.image_tag()))),
        };
        self.open_transfer_prompt(kind, &text.unwrap_or_default());
    }

    pub(in crate::ui) fn open_transfer_prompt(&mut self, kind: TransferKind, text: &str) {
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
