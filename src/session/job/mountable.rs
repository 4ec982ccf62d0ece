//! Decides whether a helper container may mount a volume without harming it.

use anyhow::{Result, bail};
use skep_action::plan::transfer::TransferRefusal;
use skep_cluster::volumes::{Provider, VolumeCopy};
use skep_engine::ServiceReader;

use super::context::JobContext;

/// Fails if mounting `volume` would not read it, or might take its disk from a container.
pub(super) async fn require_mountable(context: &JobContext, volume: &VolumeCopy) -> Result<()> {
    let name = volume.name.clone();
    match volume.provider {
        Provider::Engine => Ok(()),
        Provider::Cluster => bail!(TransferRefusal::ClusterVolume(name)),
        Provider::Plugin => match find_user(context, volume).await? {
            Some(user) => bail!(TransferRefusal::PluginVolumeInUse { volume: name, user }),
            None => Ok(()),
        },
    }
}

/// Returns the name of a service on any node, or of a container on this one, that may use `volume`.
async fn find_user(context: &JobContext, volume: &VolumeCopy) -> Result<Option<String>> {
    let manager = context.manager();
    let mut reader = ServiceReader::default();
    let ((services, _), (nodes, _)) =
        tokio::try_join!(manager.services(&mut reader, false), manager.nodes())?;

    for service in &services.items {
        let mut mounts = service.mounts.iter();
        let has_volume =
            mounts.any(|mount| mount.names_volume(&volume.name, service, &nodes.items));
        if has_volume && manager.tasks_of(&service.id).await?.iter().any(|t| !t.state.is_terminal())
        {
            return Ok(Some(service.name.to_string()));
        }
    }

    let mut containers = volume.users.iter();
    let running = containers.find(|user| user.is_running && user.helper_owner.is_none());
    Ok(running.map(|user| user.name.clone()))
}
