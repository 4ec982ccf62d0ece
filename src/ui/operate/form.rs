//! Opens the form or the YAML editor, for an existing service or a new one.

use serde_json::Value;
use skep_action::plan::{Document, Draft, Target, Targets};
use skep_cluster::{ServiceId, Subject};

use crate::{
    actions::ActionKind,
    operate::Operator,
    popup::{
        Editor, NewServiceMenu, Popup, ServiceForm, form::FormPurpose, service_menu::ServiceMenu,
    },
    screen::screen_state::services_in,
};

impl Operator<'_> {
    /// Starts a new service. If one service is selected, offers to copy it.
    pub(crate) fn create_service(&mut self, selection: &[Subject]) {
        match selection {
            [Subject::Service(id)] => {
                self.popups.push(Popup::NewService(NewServiceMenu::new(id.clone())));
            }
            _ => self.open_empty_form(),
        }
    }

    /// Opens the form if `act` is `Form`, and the YAML editor otherwise. If the selection has
    /// several services, a menu lets the user choose one.
    pub(crate) fn edit(&mut self, selection: &[Subject], act: ActionKind) {
        if self.targets(selection, Targets::Services).is_none() {
            return;
        }
        let services = services_in(selection, self.cluster.model.store());
        match &services[..] {
            [_, _, ..] => {
                let menu = ServiceMenu::new(act, &services, self.cluster);
                self.popups.push(Popup::ServiceMenu(menu));
            }
            [service] if act == ActionKind::Form => {
                self.read_for_form(service.clone(), FormPurpose::Edit { typed_image: None });
            }
            [service] => self.read_spec(service.clone(), |operator, document| {
                let editor = Editor::new(document, operator.cluster.model.live());
                operator.popups.push(Popup::Editor(Box::new(editor)));
            }),
            [] => {}
        }
    }

    pub(crate) fn open_empty_form(&mut self) {
        let form = ServiceForm::new(Draft::empty(self.cluster.model.live()));
        self.popups.push(Popup::Form(Box::new(form)));
    }

    /// Fetches the current spec of `service`, then opens the form on it.
    pub(crate) fn read_for_form(&mut self, service: ServiceId, purpose: FormPurpose) {
        self.read_spec(service, |operator, document| operator.open_form(document, purpose));
    }

    fn read_spec(
        &mut self,
        service: ServiceId,
        then: impl FnOnce(&mut Operator<'_>, Document) + Send + 'static,
    ) {
        let description = format!("the spec of {}", self.cluster.service_name(&service));
        self.read_document(description, Target::Service(service), then);
    }

    pub(crate) fn open_form(&mut self, document: Document, purpose: FormPurpose) {
        // The form takes over from the image prompt.
        self.popups.pop_if(|top| matches!(top, Popup::ValuePrompt(_)));
        let form = ServiceForm::open(document, purpose, self.cluster.model.live());
        self.popups.push(Popup::Form(Box::new(form)));
    }

    /// Opens the YAML editor on `spec`, which is an unfinished edit of `document`.
    pub(crate) fn resume_in_editor(&mut self, document: Document, spec: Value) {
        let editor = Editor::resume(document, spec, self.cluster.model.live());
        self.popups.push(Popup::Editor(Box::new(editor)));
    }
}
