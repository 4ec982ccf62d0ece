//! Opens, creates, replaces and removes the volumes of a transfer.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use anyhow::{Context, Result, bail, ensure};
use skep_action::{
    audit::AuditRecord,
    plan::transfer::{Destination, Existing, Site},
};
use skep_cluster::volumes::{NodeSurvey, Staleness, VolumeCopy, VolumeUser};
use skep_engine::{Engine, EngineError, HELPER_MOUNT};

use super::{Run, on_site, owner::Owner};
use crate::job::mountable::require_mountable;

/// The label of a safety volume, which stores the data of a replaced volume. The label's value is
/// the name of the replaced volume.
const SAFETY_LABEL: &str = "skep.safety-copy";
/// How long Swarm may take to remove the containers of a service that has stopped.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a node may take to notice a lost connection.
/// TCP retransmits at least every two minutes.
const UNLOCK_TIMEOUT: Duration = Duration::from_secs(150);

/// A container that gives access to a volume. It is never started.
#[derive(Clone)]
pub(super) struct Helper {
    pub engine: Engine,
    pub name: String,
    pub volume: String,
    pub host: String,
    /// True if downloads use the host's tar, because the engine's archives lack the attributes.
    pub reads_attributes: bool,
}

/// Returns the volume `name` as it is on the node now.
pub(in crate::job) async fn find_volume(engine: &Engine, name: &str) -> Result<Option<VolumeCopy>> {
    let survey = NodeSurvey { volumes: engine.volume_copies().await?, ..NodeSurvey::default() };
    Ok(survey.volume(name).cloned())
}

impl Helper {
    /// Returns the containers other than helpers that mount the volume.
    pub async fn users(&self) -> Result<Vec<VolumeUser>> {
        let volume = find_volume(&self.engine, &self.volume).await?;
        let mut users = volume.with_context(|| format!("{} has been removed", self.volume))?.users;
        users.retain(|user| user.helper_owner.is_none());
        Ok(users)
    }

    /// Returns whether the volume has an entry at `path`. Fails if the engine can't look it up.
    pub async fn has_entry(&self, path: &str) -> Result<bool, EngineError> {
        match self.engine.read_archive(&self.name, &format!("/{HELPER_MOUNT}/{path}")).await {
            Ok(_) => Ok(true),
            Err(EngineError::NotFound { .. }) => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Fails if a container uses the volume now, or has been created since `before` was listed.
    pub async fn require_unused(&self, before: &[VolumeUser]) -> Result<()> {
        let is_new = |user: &VolumeUser| before.iter().all(|old| old.id != user.id);
        match self.users().await?.iter().find(|user| user.is_running || is_new(user)) {
            Some(user) => {
                bail!("{} has started to use {} on {}", user.name, self.volume, self.host)
            }
            None => Ok(()),
        }
    }
}

impl Run<'_> {
    /// Removes the helper containers on `site` that belong to this process or to a dead process.
    /// Helpers from other hosts are removed only if they mount a `claimed` volume, because the plan
    /// has warned about that takeover.
    pub(super) async fn remove_helpers(self, site: &Site, claimed: &[&str]) -> Result<()> {
        let engine = self.engine(site).await?;
        let mut leftovers = Vec::new();
        for volume in engine.volume_copies().await? {
            let is_claimed = claimed.contains(&&*volume.name);
            for user in volume.users {
                let Some(owner) = &user.helper_owner else { continue };
                match Owner::of(owner) {
                    Owner::Alive if is_claimed => {
                        bail!(
                            "another skep ({owner}) is working on {} in {}",
                            volume.name,
                            user.name
                        )
                    }
                    Owner::Free => leftovers.push(user.id),
                    Owner::Remote if is_claimed => leftovers.push(user.id),
                    Owner::Alive | Owner::Remote => {}
                }
            }
        }
        for id in leftovers {
            self.remove_helper(&engine, site, &id).await?;
        }
        Ok(())
    }

    /// Removes a helper container, and retries if that times out. After an interrupted upload, the
    /// container stays locked until the node notices the lost connection.
    async fn remove_helper(self, engine: &Engine, site: &Site, id: &str) -> Result<()> {
        let started_at = Instant::now();
        let mut removed = self.interruptible(engine.remove_container(id)).await?;
        // A helper that runs tar removes itself, a moment after its input has ended.
        while matches!(removed, Err(EngineError::Api { status: 409, .. }))
            && started_at.elapsed() < REMOVAL_TIMEOUT
        {
            self.pause().await?;
            removed = self.interruptible(engine.remove_container(id)).await?;
        }
        if removed.as_ref().is_err_and(EngineError::is_timeout) {
            let message = format!("waiting for {} to close an interrupted upload", site.name);
            self.status(message).await;
            while removed.is_err() && started_at.elapsed() < UNLOCK_TIMEOUT {
                self.pause().await?;
                engine.sign_of_life().await?;
                removed = self.interruptible(engine.remove_container(id)).await?;
            }
        }
        removed.with_context(|| format!("can't remove a helper container from {}", site.name))
    }

    /// Removes this process's helpers and their image from `site` at the end of a transfer.
    pub(super) async fn clean_up_helpers(self, site: &Site) {
        let run = self.uncancelable();
        let remove = async {
            run.remove_helpers(site, &[]).await?;
            // Removing the image fails while another helper uses it, which is harmless.
            let _ = run.engine(site).await?.remove_helper_image().await;
            anyhow::Ok(())
        };
        let removed = remove.await;
        let hint = || format!("the next transfer on {} removes the helper containers", site.name);
        self.warn_on_error(removed.with_context(hint)).await;
    }

    /// Opens an existing volume for reading. The helper also keeps a prune from removing it.
    pub(super) async fn open(self, volume: &str, site: &Site) -> Result<Helper> {
        let engine = self.engine(site).await?;
        let found = find_volume(&engine, volume).await?;
        let found = found.with_context(|| format!("{} has no volume {volume}", site.name))?;
        require_mountable(self.context, &found).await?;
        self.attach(engine, volume, site, false).await
    }

    /// Opens a volume that this transfer has created.
    pub(super) async fn open_for_writing(self, volume: &str, site: &Site) -> Result<Helper> {
        self.attach(self.engine(site).await?, volume, site, true).await
    }

    async fn attach(
        self,
        engine: Engine,
        volume: &str,
        site: &Site,
        writes: bool,
    ) -> Result<Helper> {
        let name = engine.create_helper(volume, self.owner, writes).await;
        let name = name.with_context(|| format!("can't open {volume} on {}", site.name))?;
        let host = site.name.clone();
        Ok(Helper { engine, name, volume: volume.to_owned(), host, reads_attributes: false })
    }

    /// Creates an empty volume that is marked as incomplete.
    pub(super) async fn create(
        self,
        volume: &str,
        site: &Site,
        labels: &BTreeMap<String, String>,
    ) -> Result<()> {
        let engine = self.engine(site).await?;
        let is_free = find_volume(&engine, volume).await?.is_none();
        ensure!(is_free, "{volume} has appeared on {} since the plan was made", site.name);
        self.mark_stale(volume, site, Staleness::Incomplete).await?;
        let record = AuditRecord::new("create volume", format!("docker volume create {volume}"));
        let record = on_site(record.with("volume", volume), site);
        self.audited(record, engine.create_volume(volume, labels)).await
    }

    /// Creates the volume of `destination`, replacing any volume with that name. Existing data is
    /// first copied to a safety volume and verified. `old` has that data, if it is already open.
    pub(super) async fn prepare_destination(
        self,
        destination: &Destination,
        old: Option<Helper>,
    ) -> Result<()> {
        let Destination { volume, site, labels, existing } = destination;
        match existing {
            Existing::Nothing => {}
            Existing::Leftover => {
                self.remove_incomplete(volume, site).await?;
            }
            Existing::Data { safety, safety_labels, size, containers } => {
                let old = match old {
                    Some(old) => old,
                    None => self.open_original(volume, site).await?,
                };
                let saved =
                    self.create_safety_copy(&old, site, safety, safety_labels.clone(), *size);
                if let Err(error) = saved.await {
                    self.warn_on_error(self.uncancelable().discard(safety, site).await).await;
                    return Err(error);
                }
                self.remove_task_containers(&old, site, containers).await?;
                self.remove_helpers(site, &[]).await?;
                self.mark_stale(volume, site, Staleness::Incomplete).await?;
                if let Err(error) = self.remove(&old.engine, volume, site).await {
                    if error.downcast_ref::<EngineError>().is_some_and(|e| !e.is_outcome_unknown())
                    {
                        self.unmark_stale(volume, site, |r| r.is_unfinished_part_of(self.id))
                            .await?;
                    }
                    return Err(error);
                }
            }
        }
        self.create(volume, site, labels).await
    }

    /// Copies the volume of `old` to the new volume `safety`.
    async fn create_safety_copy(
        self,
        old: &Helper,
        site: &Site,
        safety: &str,
        mut labels: BTreeMap<String, String>,
        size: Option<u64>,
    ) -> Result<()> {
        let before = old.users().await?;
        old.require_unused(&before).await?;
        labels.insert(SAFETY_LABEL.to_owned(), old.volume.clone());
        self.create(safety, site, &labels).await?;
        let copy = self.open_for_writing(safety, site).await?;
        self.copy_volume(old, &copy, size).await?;
        old.require_unused(&before).await?;
        self.unmark_stale(safety, site, |_| true).await?;
        self.status(format!("the replaced volume is saved as {safety} on {}", site.name)).await;
        Ok(())
    }

    /// Removes the `planned` containers, and waits until no other container mounts the volume.
    async fn remove_task_containers(
        self,
        old: &Helper,
        site: &Site,
        planned: &[String],
    ) -> Result<()> {
        for user in old.users().await?.into_iter().filter(|user| planned.contains(&user.id)) {
            let record = AuditRecord::new("remove container", format!("docker rm {}", user.name));
            let record = on_site(record.with("container", user.id.as_str()), site);
            // Swarm may be removing the same container.
            let _ = self.audited(record, old.engine.remove_container(&user.id)).await;
        }
        let started_at = Instant::now();
        while let Some(user) = old.users().await?.pop() {
            let is_in_time = started_at.elapsed() < REMOVAL_TIMEOUT;
            ensure!(is_in_time, "the container {} still mounts {}", user.name, old.volume);
            self.pause().await?;
        }
        Ok(())
    }

    async fn remove(self, engine: &Engine, volume: &str, site: &Site) -> Result<()> {
        let record = AuditRecord::new("remove volume", format!("docker volume rm {volume}"));
        self.audited(on_site(record.with("volume", volume), site), engine.remove_volume(volume))
            .await
    }

    /// Removes `volume` if this transfer has left it incomplete, but not its stale-copy record.
    /// Returns false if this transfer has no such record for the volume.
    pub(super) async fn remove_incomplete(self, volume: &str, site: &Site) -> Result<bool> {
        let records = self.records_of(volume, site).await?;
        if !records.iter().any(|record| record.is_unfinished_part_of(self.id)) {
            return Ok(false);
        }
        self.remove_helpers(site, &[volume]).await?;
        let engine = self.engine(site).await?;
        if find_volume(&engine, volume).await?.is_some() {
            self.remove(&engine, volume, site).await?;
        }
        Ok(true)
    }

    /// Removes `volume` and its record if this transfer has left it incomplete.
    pub(super) async fn discard(self, volume: &str, site: &Site) -> Result<()> {
        let removed = self.remove_incomplete(volume, site).await;
        removed.with_context(|| format!("an incomplete {volume} may remain on {}", site.name))?;
        self.unmark_stale(volume, site, |record| record.is_unfinished_part_of(self.id)).await
    }
}
