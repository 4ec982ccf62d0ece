//! Opens the form of a backup, a restore, a move or an image copy.

use skep_cluster::{Service, Subject};

use super::Operator;
use crate::popup::{ArgumentForm, Popup, prompts::transfer::TransferKind};

impl Operator<'_> {
    /// Opens the form for `kind`, filled in from the selected volume or service.
    pub(crate) fn prompt_for_transfer(&mut self, kind: TransferKind, selection: &[Subject]) {
        let store = self.cluster.model.live();
        let form = match (kind, selection) {
            (TransferKind::Backup, [Subject::Volume(volume)]) => {
                Some(ArgumentForm::backup(volume, store, self.cluster.now()))
            }
            (TransferKind::Backup, [Subject::Service(id)]) => store
                .service(id)
                .and_then(Service::only_named_volume)
                .map(|volume| ArgumentForm::backup(volume, store, self.cluster.now())),
            (TransferKind::Restore, [Subject::Volume(volume)]) => {
                Some(ArgumentForm::restore(volume, store))
            }
            (TransferKind::Move, [Subject::Service(id) | Subject::Task(_, id)]) => store
                .service(id)
                .filter(|service| service.local_volume().is_some())
                .map(|service| ArgumentForm::relocate(service, store)),
            _ => None,
        };
        self.open_transfer_form(kind, form);
    }

    pub(crate) fn prompt_for_image_copy(&mut self, image: Option<&str>) {
        let form = image.map(|image| ArgumentForm::copy_image(image, self.cluster.model.live()));
        self.open_transfer_form(TransferKind::Image, form);
    }

    /// Opens `form`. Without one, nothing suitable is selected.
    fn open_transfer_form(&mut self, kind: TransferKind, form: Option<ArgumentForm>) {
        let Some(form) = form else {
            return self.cluster.show_toast(match kind {
                TransferKind::Backup | TransferKind::Restore => "Select one volume in :volumes.",
                TransferKind::Move => "Select one service that has a local volume.",
                TransferKind::Image => "Select an image in :images.",
            });
        };
        self.popups.push(Popup::Arguments(Box::new(form)));
        if kind == TransferKind::Restore {
            self.list_dir(self.cluster.settings.base_dirs().absolute(""));
        }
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
