//! The reads that need a registry.

use skep_action::plan::{ImageFacts, ImageQuery, ResolvedImage};
use skep_cluster::{RegistryError, TagError, TagList};

use super::Session;
use crate::registry::{read_image_facts, resolve_image, tags::list_tags};

impl Session {
    /// Looks up the manifest of `image` and the login for its registry.
    pub async fn resolve_image(self, image: String) -> Box<ResolvedImage> {
        let resolve = async |manager| {
            Ok::<_, String>(resolve_image(&manager, &self.local.credentials, image.clone()).await)
        };
        let resolved = self.with_manager(resolve).await;
        Box::new(resolved.unwrap_or_else(|reason| ResolvedImage {
            image,
            manifest: Some(Err(RegistryError::Failed(reason))),
            login: Ok(None),
            needs_login: false,
            stores_login: false,
        }))
    }

    /// Lists the tags of `repository` in its registry.
    pub async fn list_tags(self, repository: String) -> Result<TagList, TagError> {
        let manager = self.manager.map_err(TagError::Unreachable)?;
        list_tags(self.local.tag_source, &manager, &self.local.credentials, &repository).await
    }

    /// Reads what tags point to, and which images the containers on nodes run.
    pub async fn image_facts(self, query: ImageQuery) -> Result<Box<ImageFacts>, String> {
        let read = async |manager| {
            let facts = read_image_facts(&manager, &self.nodes, &self.local.credentials, query);
            Ok::<_, String>(Box::new(facts.await))
        };
        self.with_manager(read).await
    }
}
