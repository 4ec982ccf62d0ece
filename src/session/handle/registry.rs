//! The reads that need a registry.

use std::time::Duration;

use futures_util::{Stream, stream};
use skep_action::plan::{Approved, DownloadPlan, ImageFacts, ImageQuery, ResolvedImage};
use skep_cluster::{RegistryError, TagError, TagList};
use tokio::sync::mpsc;

use super::Session;
use crate::{
    access::nodes::swarm_route::closing_signal,
    registry::{
        download::{DownloadError, DownloadEvent, Downloader},
        read_image_facts, resolve_image,
        tags::list_tags,
    },
};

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

    /// Gets images onto their nodes within `timeout`. Dropping the stream cancels that.
    pub fn download_images(
        self,
        (approved, timeout): (Approved<DownloadPlan>, Duration),
    ) -> impl Stream<Item = DownloadEvent> + Send {
        let (events, mut receiver) = mpsc::unbounded_channel();
        let access = self.nodes.swarm_access().ok_or_else(|| "the cluster is read-only".to_owned());
        match self.manager.and_then(|manager| Ok((manager, access?))) {
            Ok((manager, access)) => {
                let credentials = self.local.credentials.clone();
                let downloader = Downloader { manager, access, credentials, timeout, events };
                tokio::spawn(downloader.run(approved, closing_signal()));
            }
            Err(reason) => {
                let _ =
                    events.send(DownloadEvent::Finished(Err(DownloadError::Disconnected(reason))));
            }
        }
        stream::poll_fn(move |cx| receiver.poll_recv(cx))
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
