//! Builds the plan for a change, with the lookups that the UI runs before it shows one.

use std::time::Duration;

use anyhow::{Context, Result, bail};
use serde_json::Value;
use skep_action::{
    plan::{CanaryError, Change, Document, Plan, ResolvedImage, Target},
    spec::image::{drops_only_digest, image_of},
};
use skep_cluster::{RegistryError, grant::ClusterNo};
use skep_engine::connect::{ClusterTarget, CredentialStore, registry_of};
use skep_session::{read_login, resolve_image};

use super::{NOT_APPLIED, look_up, read_documents};
use crate::shared::{output::print_notices, read_swarms::LoadedCluster};

/// A change and the objects that it applies to.
pub(crate) struct PlanInput {
    pub documents: Vec<Document>,
    pub change: Change,
    /// The lookups for the service's image, or `None` to write the image as it is, without a login.
    pub registry: Option<RegistryOptions>,
    /// For a canary rollout, how long each task is monitored.
    pub canary: Option<Duration>,
}

/// How an update uses the registry of the service's image.
pub(crate) struct RegistryOptions {
    pub credentials: CredentialStore,
    /// Pin the image to the digest that its tag points to.
    pub resolves_tag: bool,
    /// Fail if a registry error leaves nothing to write.
    pub requires_digest: bool,
    /// Send the login even if the spec stays the same.
    pub renews_login: bool,
    /// Query the registry. Otherwise the login is sent without being checked.
    pub queries_registry: bool,
}

impl RegistryOptions {
    /// Looks up `image`, which is to replace the image in the spec `before`.
    async fn look_up(
        &self,
        image: String,
        before: &Value,
        loaded: &mut LoadedCluster,
    ) -> Result<ResolvedImage> {
        let mut resolved = if self.queries_registry {
            resolve_image(&loaded.engine, &self.credentials, image).await
        } else {
            read_login(&self.credentials, image).await
        };
        loaded.engine.restart_overall_timeout();
        if !self.resolves_tag {
            resolved.manifest.take_if(|manifest| *manifest != Err(RegistryError::LoginRejected));
        }
        // Without its digest, the tag may name an older build that a node still has.
        if let Some(Err(error)) = &resolved.manifest
            && image_of(before).is_some_and(|old| drops_only_digest(old, &resolved.image))
        {
            bail!(
                "{NOT_APPLIED}: can't resolve {}: {error}. To run whichever build each node has, \
                 pass --no-resolve-image.",
                resolved.image
            );
        }
        let registry = registry_of(&resolved.image);
        match &resolved.login {
            Err(reason) if self.renews_login => {
                bail!("{NOT_APPLIED}: can't read your login for {registry}: {reason}")
            }
            Ok(None) if self.renews_login => {
                print_notices(&[format!("No login is sent, because you have none for {registry}.")])
            }
            _ => {}
        }
        Ok(ResolvedImage { renews_login: self.renews_login, ..resolved })
    }
}

impl PlanInput {
    pub fn new(document: Document, change: Change) -> Self {
        Self { documents: vec![document], change, registry: None, canary: None }
    }

    /// Reads the current documents of `targets`.
    pub async fn read(loaded: &LoadedCluster, targets: &[Target], change: Change) -> Result<Self> {
        let documents = read_documents(&loaded.engine, targets).await?;
        Ok(Self { documents, change, registry: None, canary: None })
    }

    pub(super) async fn plan(
        &self,
        cluster: &ClusterTarget,
        loaded: &mut LoadedCluster,
    ) -> Result<Plan> {
        let mut change = self.change.clone();
        if let Some((registry, document)) = self.registry.as_ref().zip(self.documents.first())
            && let Some(image) = change.resulting_image(document)
        {
            let resolved = registry.look_up(image, &document.spec, loaded).await?;
            change = Change::Resolved(Box::new(change), Box::new(resolved));
        }
        let mut plan = Plan::new(ClusterNo(0), &self.documents, &change, &loaded.store);
        if let Some(ResolvedImage { image, manifest: Some(Err(error)), .. }) =
            change.resolved_image()
            && self.registry.as_ref().is_some_and(|r| r.requires_digest || !r.resolves_tag)
            && plan.is_empty()
        {
            bail!("{NOT_APPLIED}: can't resolve {image}: {error}");
        }
        if let Some(watch) = self.canary.filter(|_| !plan.is_empty()) {
            match plan.toggle_canary(watch, &loaded.store) {
                Err(error @ CanaryError::AlreadyCanary(_)) => print_notices(&[error.to_string()]),
                canary => plan = canary.context(NOT_APPLIED)?,
            }
        }
        if look_up(cluster, loaded, &plan.query).await
            && let Some((_, change)) = plan.inputs()
        {
            return Ok(Plan::new(ClusterNo(0), &self.documents, change, &loaded.store));
        }
        Ok(plan)
    }
}
