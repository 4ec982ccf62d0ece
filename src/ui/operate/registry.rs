//! Lists the tags to choose from, and checks the services for newer images.

use skep_action::plan::{ImageFacts, ImageQuery, TagCheck};
use skep_base::text::pluralize;
use skep_cluster::{hosts::is_image_id, image_parts};
use skep_session::Session;

use crate::{
    operate::Operator,
    popup::{ImageUpdates, Popup, Waiting, prompts::tag_choices::TagChoices},
};

impl Operator<'_> {
    /// Requests the tags for the prompt that has just opened, if its services share an image.
    pub(super) fn request_tags(&mut self) {
        let Some(Popup::ValuePrompt(prompt)) = self.popups.last_mut() else { return };
        let image = &prompt.initial_value;
        if !self.cluster.settings.lists_tags || image.is_empty() || is_image_id(image) {
            return;
        }
        let (repository, _) = image_parts(image);
        let tags = self.cluster.call(Session::list_tags, repository.to_owned());
        prompt.tags = Some(TagChoices::new(tags, repository));
    }

    /// Checks which services run an older image than their tag names.
    pub(crate) fn check_tags(&mut self) {
        if !self.cluster.model.live().services_known() {
            return self.cluster.show_toast("The services have not been read.");
        }
        let mut query = ImageQuery::new(self.cluster.model.live());
        query.nodes = self.cluster.accessible_nodes(query.nodes);
        let description = format!("{} for updates", pluralize(query.tags.len(), "tag", "tags"));
        let facts = self.cluster.call(Session::image_facts, query);
        self.wait(Waiting::new("Checking", description), facts, |operator, facts| match facts {
            Ok(facts) => operator.show_image_updates(&facts),
            Err(reason) => operator.cluster.show_sticky_toast(reason),
        });
    }

    fn show_image_updates(&mut self, facts: &ImageFacts) {
        let checks = TagCheck::all(self.cluster.model.live(), facts);
        let lists_tags = self.cluster.settings.lists_tags && !self.cluster.is_read_only();
        self.popups.push(Popup::ImageUpdates(ImageUpdates::new(checks, lists_tags)));
        if let Some(error) = facts.login_errors.first() {
            self.cluster.show_sticky_toast(format!("Can't read your login: {error}"));
        }
    }
}
