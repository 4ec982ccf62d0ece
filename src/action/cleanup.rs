//! Applies the removals of an approved cleanup plan, and audits each one.

use skep_cluster::{
    ServiceId,
    hosts::{StoredImage, StoredVolume},
};
use skep_engine::{Engine, EngineError};

use super::{
    audit::Audit,
    plan::cleanup::{ApprovedCleanup, Removal, RemovalOutcome, RemovalReport, StoredObject},
};

/// Sends the removals of one plan.
#[derive(Debug)]
pub struct CleanupExecutor {
    approved: ApprovedCleanup,
    audit: Audit,
    /// The Swarm's ID, for the audit file.
    swarm: String,
}

impl CleanupExecutor {
    pub fn new(approved: ApprovedCleanup, audit: Audit, swarm: String) -> Self {
        Self { approved, audit, swarm }
    }

    pub fn removals(&self) -> &[Removal] {
        &self.approved.plan().removals
    }

    /// Returns the services whose use of a volume the plan has shown.
    pub fn known_users(&self) -> &[ServiceId] {
        &self.approved.plan().known_users
    }

    /// Sends the removal at `index` to `engine`, which must be the engine of the removal's node.
    /// No request is repeated.
    pub async fn remove(&self, engine: &Engine, index: usize) -> RemovalReport {
        let Some(removal) = self.removals().get(index) else {
            let outcome = RemovalOutcome::Rejected("not part of the plan".into());
            return RemovalReport { index, outcome, audit_error: None };
        };
        let engine = engine.for_cleanup(self.approved.grant());
        let send = Box::pin(send(&engine, &removal.object));
        let (outcome, audit_error) = self.audit.write(&self.swarm, removal.into(), send).await;
        RemovalReport { index, outcome, audit_error }
    }
}

async fn send(engine: &Engine, object: &StoredObject) -> RemovalOutcome {
    let result = match object {
        StoredObject::Image(image) => match remove_image(engine, image).await {
            Ok(outcome) => return outcome,
            Err(error) => Err(error),
        },
        StoredObject::BuildCache { unused_for, .. } => engine.prune_build_cache(*unused_for).await,
        StoredObject::Volume(volume) => remove_volume(engine, volume).await,
        StoredObject::Container(container) => engine.remove_container(&container.id).await,
    };
    let Err(error) = result else { return RemovalOutcome::Removed };
    if let EngineError::Api { status: 409, message, .. } = &error {
        return RemovalOutcome::Conflict(message.clone());
    }
    let is_unknown = error.is_outcome_unknown();
    let may_be_gone = is_unknown || matches!(error, EngineError::NotFound { .. });
    if may_be_gone && is_gone(engine, object).await {
        RemovalOutcome::Removed
    } else if is_unknown {
        RemovalOutcome::Unknown(error.to_string())
    } else {
        RemovalOutcome::Rejected(error.to_string())
    }
}

/// Removes a volume with its exited task containers. The engine refuses to remove a running one.
async fn remove_volume(engine: &Engine, volume: &StoredVolume) -> Result<(), EngineError> {
    for container in &volume.exited_tasks {
        engine.remove_container(container).await?;
    }
    engine.remove_volume(&volume.name).await
}

/// Removes the image's extra names one at a time, and then the image by ID.
///
/// The engine removes a name even if a container uses the image, and a build can move a name to
/// another image. The image is therefore read again before each name is removed.
async fn remove_image(
    engine: &Engine,
    planned: &StoredImage,
) -> Result<RemovalOutcome, EngineError> {
    let conflict = |reason: &str| Ok(RemovalOutcome::Conflict(reason.into()));
    let mut unsent: Vec<&str> = planned.names().collect();
    if !planned.extra_names().is_empty() {
        loop {
            let images = match engine.images_in_use().await {
                Ok(images) => images,
                Err(error) => return Ok(RemovalOutcome::Rejected(error.to_string())),
            };
            let Some(current) = images.iter().find(|entry| entry.image.id == planned.id) else {
                return Ok(RemovalOutcome::Removed);
            };
            if !current.containers.is_empty() {
                return conflict("a container has started to use this image");
            }
            let extra_names = current.image.extra_names();
            let Some(name) = extra_names.first() else { break };
            let has_new_tag = current.image.tags.iter().any(|tag| !planned.tags.contains(tag));
            if has_new_tag || !unsent.contains(name) {
                return conflict("the image's names have changed since the plan");
            }
            unsent.retain(|other| other != name);
            engine.remove_image(name).await?;
        }
    }
    engine.remove_image(&planned.id).await.map(|()| RemovalOutcome::Removed)
}

/// Returns true if the engine confirms that `object` no longer exists.
async fn is_gone(engine: &Engine, object: &StoredObject) -> bool {
    match object {
        StoredObject::Image(image) => {
            let listed = engine.images().await;
            listed.is_ok_and(|images| images.iter().all(|other| *other.id != *image.id))
        }
        StoredObject::Volume(volume) => {
            let listed = engine.stored_volumes(false).await;
            listed.is_ok_and(|volumes| volumes.iter().all(|other| other.name != volume.name))
        }
        StoredObject::Container(container) => {
            let listed = engine.stored_containers().await;
            listed.is_ok_and(|containers| containers.iter().all(|other| other.id != container.id))
        }
        // The engine may still be pruning.
        StoredObject::BuildCache { .. } => false,
    }
}
