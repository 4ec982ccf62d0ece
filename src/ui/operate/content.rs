//! Creates and rotates secrets and configs: prompts for the content, then shows the plan.

use skep_action::{
    plan::{Content, ContentKind, Document, Target, config_in_use},
    spec::StackObject,
};
use skep_cluster::Subject;

use crate::{
    operate::Operator,
    popup::{ContentPrompt, Popup},
    state::effect::Effect,
};

const SINGLE_OBJECT_HINT: &str = "Select a single secret or config. Esc clears the marks.";

impl Operator<'_> {
    /// Prompts for the name and content of a new secret or config.
    pub(crate) fn create_content(&mut self, kind: ContentKind) {
        self.popups.push(Popup::Content(Box::new(ContentPrompt::create(kind))));
    }

    /// Prompts for the new content of the selected secret or config. With `opens_editor`, a config
    /// opens in the user's editor right away.
    pub(crate) fn rotate_content(&mut self, selection: &[Subject], opens_editor: bool) {
        match selection {
            [Subject::Secret(_)] if opens_editor => {
                self.cluster.show_toast("A secret can't be read or edited. Rotate it instead.");
            }
            [Subject::Secret(id)] => {
                let Some(secret) = self.cluster.model.live().secret(id.as_str()) else {
                    return self.cluster.show_toast("The secret has been removed.");
                };
                let prompt = ContentPrompt::rotate(ContentKind::Secret, &secret.name, "");
                self.popups.push(Popup::Content(Box::new(prompt)));
            }
            [Subject::Config(id)] => {
                // Editing a replaced version would silently undo the changes made since.
                let id = config_in_use(id, self.cluster.model.live());
                let target = Target::Object(StackObject::Config, id.to_string());
                self.read_document("the config".into(), target, move |operator, config| {
                    operator.rotate_config(&config, opens_editor);
                });
            }
            _ => self.cluster.show_toast(SINGLE_OBJECT_HINT),
        }
    }

    /// Prompts for the new content of a config that has just been read.
    fn rotate_config(&mut self, config: &Document, opens_editor: bool) {
        let text = Content::from_spec(&config.spec).and_then(|data| String::from_utf8(data.0).ok());
        let current = text.as_deref().unwrap_or_default();
        let mut prompt = ContentPrompt::rotate(ContentKind::Config, &config.name, current);
        if opens_editor && text.is_some() {
            self.cluster.effects.push(Effect::Edit(self.cluster.no, prompt.edit_request()));
        } else if opens_editor {
            prompt.error = Some("This config is not UTF-8 text. Replace it from a file.".into());
        }
        self.popups.push(Popup::Content(Box::new(prompt)));
    }
}
