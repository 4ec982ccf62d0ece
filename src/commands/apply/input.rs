//! Builds the plan for a change, with the lookups that the UI runs before it shows one.

use std::time::Duration;

use anyhow::{Context, Result};

use super::{NOT_APPLIED, look_up, read_documents};
use crate::{
    action::plan::{CanaryError, Change, Document, Plan, Target},
    commands::shared::{output::print_notices, read_swarms::LoadedCluster},
    connect::{ClusterTarget, CredentialStore},
    grant::ClusterNo,
    session::resolve_image,
};

/// A change and the objects that it applies to.
pub(in crate::commands) struct PlanInput {
    pub documents: Vec<Document>,
    pub change: Change,
    /// The logins for resolving a new image, or `None` to write the image as it is.
    pub credentials: Option<CredentialStore>,
    /// For a canary rollout, how long each task is monitored.
    pub canary: Option<Duration>,
}

impl PlanInput {
    pub fn new(document: Document, change: Change) -> Self {
        Self { documents: vec![document], change, credentials: None, canary: None }
    }

    /// Reads the current documents of `targets`.
    pub async fn read(loaded: &LoadedCluster, targets: &[Target], change: Change) -> Result<Self> {
        let documents = read_documents(&loaded.engine, targets).await?;
        Ok(Self { documents, change, credentials: None, canary: None })
    }

    pub(super) async fn plan(
        &self,
        cluster: &ClusterTarget,
        loaded: &mut LoadedCluster,
    ) -> Result<Plan> {
        let mut plan = Plan::new(ClusterNo(0), &self.documents, &self.change, &loaded.store);
        if let Some((image, credentials)) = plan.unresolved_image().zip(self.credentials.as_ref()) {
            let resolved = resolve_image(&loaded.engine, credentials, image.to_owned()).await;
            loaded.engine.restart_overall_timeout();
            plan = plan.with_resolved_image(resolved, &loaded.store);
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
