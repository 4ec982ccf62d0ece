//! Handles the UI's requests that need a registry.

use skep_action::plan::{ImageQuery, ResolvedImage};
use skep_cluster::RegistryError;
use skep_engine::Engine;

use crate::{
    access::panics::catch_panic,
    actor::Actor,
    protocol::{Event, Token},
    registry::{read_image_facts, resolve_image, tags::list_tags},
};

impl Actor {
    /// Resolves `image` in the background.
    pub(super) fn resolve_image(&self, token: Token, image: String, engine: &Engine) {
        let engine = engine.clone();
        let out = self.out.clone();
        let credentials = self.config.credentials.clone();
        tokio::spawn(async move {
            let resolve = resolve_image(&engine, &credentials, image.clone());
            let event = match catch_panic(&engine.endpoint().to_string(), resolve).await {
                Ok(resolved) => Event::ImageResolved(token, Box::new(resolved)),
                Err(error) => unresolved(token, image, &error.to_string()),
            };
            out.send(event).await
        });
    }

    /// Lists the tags of `repository` in the background.
    pub(super) fn list_tags(&self, token: Token, repository: String, engine: &Engine) {
        let manager = engine.clone();
        let source = self.config.tag_source;
        let credentials = self.config.credentials.clone();
        let out = self.out.clone();
        tokio::spawn(async move {
            let tags = list_tags(source, &manager, &credentials, &repository).await;
            out.send(Event::TagsListed(token, tags)).await
        });
    }

    /// Reads the facts for an image check in the background.
    pub(super) fn check_tags(&self, token: Token, query: ImageQuery, engine: &Engine) {
        let engine = engine.clone();
        let nodes = self.nodes.clone();
        let out = self.out.clone();
        let credentials = self.config.credentials.clone();
        tokio::spawn(async move {
            let read = read_image_facts(&engine, &nodes, &credentials, query);
            let facts = catch_panic(&engine.endpoint().to_string(), read).await;
            let facts = facts.map(Box::new).map_err(|error| error.to_string());
            out.send(Event::TagsChecked(token, facts)).await
        });
    }
}

/// Returns the response for an image that no manager could be asked about.
pub(super) fn unresolved(token: Token, image: String, reason: &str) -> Event {
    let manifest = Some(Err(RegistryError::Failed(reason.to_owned())));
    let resolved =
        ResolvedImage { image, manifest, login: Ok(None), needs_login: false, stores_login: false };
    Event::ImageResolved(token, Box::new(resolved))
}
