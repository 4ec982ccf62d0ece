//! Moves a service with its volumes to another node.
//!
//! The move is committed by one write, which changes the constraints of the stopped service. Until
//! then, the labels of the service name the source and the target, and the source is untouched.

use std::{sync::Arc, time::Instant};

use anyhow::{Context, Result, anyhow};
use skep_action::{
    follow::{Downtime, Precision},
    plan::{
        Document,
        transfer::{Existing, Hold, Move, MovedVolume},
    },
};
use skep_base::text::name_list;
use skep_cluster::{spec::TRANSFER_TARGET_LABEL, volumes::Staleness};

use super::{Run, archive::Manifest, hold::subscribe_to_exits, volume::Helper};
use crate::job::stability::StartError;

/// The verified copy of one volume on the target.
struct Copied {
    helper: Helper,
    manifest: Arc<Manifest>,
}

fn volume_names(plan: &Move) -> Vec<&str> {
    plan.volumes.iter().map(|volume| volume.destination.volume.as_str()).collect()
}

impl Run<'_> {
    pub(super) async fn relocate(self, plan: &Move) -> Result<String> {
        let Move { hold, source, target, .. } = plan;
        let moved = hold.relocated(&target.id, &plan.pin)?;
        let volumes = volume_names(plan);
        for site in [source, target] {
            self.remove_helpers(site, &volumes).await.context("nothing was changed")?;
        }
        let started_at = Instant::now();
        let result = match self.copy_and_commit(plan, &moved).await {
            Ok(copies) => self.start_on_target(plan, &moved, &copies).await,
            Err(error) => Err(self.uncancelable().abandon(plan, error).await),
        };
        let downtime = Downtime { time: started_at.elapsed(), precision: Precision::AtMost };
        self.clean_up_helpers(source).await;
        self.clean_up_helpers(target).await;
        result?;
        if plan.is_in_stack {
            let line =
                format!("constraints: {}", moved.spec["TaskTemplate"]["Placement"]["Constraints"]);
            self.context
                .warn(format!("set this under deploy.placement in the Compose file: {line}"))
                .await;
        }
        let downtime = if hold.restarts { format!(", {downtime}") } else { String::new() };
        Ok(format!(
            "moved {} to {}{downtime}. The old copy of {} stays on {} until you run 'skep volume rm'",
            hold.name,
            target.name,
            name_list(volumes),
            source.name
        ))
    }

    pub(super) async fn undo_move(self, plan: &Move) -> Result<String> {
        self.stop(&plan.hold, Some(&plan.target.id)).await?;
        let result = self.uncancelable().return_to_source(plan).await;
        self.clean_up_helpers(&plan.source).await;
        self.clean_up_helpers(&plan.target).await;
        result.map(|()| format!("{} is back on {}", plan.hold.name, plan.source.name))
    }

    async fn copy_and_commit(self, plan: &Move, moved: &Hold) -> Result<Vec<Copied>> {
        let Move { hold, source, target, .. } = plan;
        let mut originals = Vec::new();
        for volume in volume_names(plan) {
            originals.push(self.open_original(volume, source).await?);
        }
        if originals.iter().any(|original| original.reads_attributes) {
            self.require_attribute_support(target).await?;
        }
        let helpers = Vec::from_iter(&originals);
        let exits = subscribe_to_exits(&helpers).await;
        let held = self.stop(hold, Some(&target.id)).await?;
        self.unmark_source(plan).await?;
        self.wait_until_stopped(hold, &helpers).await?;
        self.report_kills(exits, std::slice::from_ref(hold)).await;
        let mut users = Vec::new();
        for original in &originals {
            let before = original.users().await?;
            original.require_unused(&before).await?;
            users.push(before);
        }
        // Prepare all volumes before opening any of them, because replacing a volume removes this
        // process's helpers from the target.
        for volume in &plan.volumes {
            self.prepare_destination(&volume.destination, None).await?;
        }
        let mut copies = Vec::new();
        for (volume, original) in plan.volumes.iter().zip(&originals) {
            let helper = self.open_for_writing(&original.volume, target).await?;
            let manifest = self.copy_volume(original, &helper, volume.size).await?;
            copies.push(Copied { helper, manifest });
        }
        for ((original, before), copy) in originals.iter().zip(&users).zip(&copies) {
            original.require_unused(before).await?;
            copy.helper.require_unused(&[]).await?;
        }
        self.require_held(hold, &held).await?;
        self.interruptible(async {}).await?;
        for volume in volume_names(plan) {
            self.mark_stale(volume, source, Staleness::Superseded).await?;
            self.unmark_stale(volume, target, |_| true).await?;
        }
        self.uncancelable().update_stopped(&held, moved, None).await?;
        Ok(copies)
    }

    async fn start_on_target(self, plan: &Move, moved: &Hold, copies: &[Copied]) -> Result<()> {
        let Move { hold: Hold { name, .. }, source, target, .. } = plan;
        let released = self.uncancelable().release(moved).await.with_context(|| {
            format!("{name} has moved, but is stopped. Run 'skep service start {name}'")
        })?;
        let Some(before) = released else { return Ok(()) };
        let Err(error) = self.wait_until_running(moved, &before).await else { return Ok(()) };
        if let Some(StartError::NeverStarted(_)) = error.downcast_ref() {
            match self.uncancelable().roll_back_commit(plan, moved, copies).await {
                Ok(()) => return Err(self.uncancelable().abandon(plan, error).await),
                Err(obstacle) => {
                    self.warn_on_error(Err(obstacle)).await;
                    self.warn_on_error(self.uncancelable().release(moved).await.map(drop)).await;
                }
            }
        }
        Err(error.context(format!(
            "{name} stays on {}, whose copy may have new writes. To return, run 'skep service move \
             {name} --to {}'",
            target.name, source.name
        )))
    }

    /// Rolls back a committed move, provided that nothing has written to the new copies.
    async fn roll_back_commit(self, plan: &Move, moved: &Hold, copies: &[Copied]) -> Result<()> {
        let spec = moved.released(moved.stopped((self.id, self.owner), None)?)?;
        let held = self.stop(&Hold { spec, ..moved.clone() }, None).await?;
        let helpers: Vec<&Helper> = copies.iter().map(|copy| &copy.helper).collect();
        self.wait_until_stopped(moved, &helpers).await?;
        for copy in copies {
            self.verify(&copy.helper, &copy.manifest).await?;
        }
        self.update_stopped(&held, &plan.hold, Some(&plan.target.id)).await?;
        // The commit removed the stale-copy record of the target's earlier copy. Mark the volume
        // again, so that deploys still avoid it.
        for MovedVolume { destination, .. } in &plan.volumes {
            if destination.existing != Existing::Nothing {
                let marked =
                    self.mark_stale(&destination.volume, &plan.target, Staleness::Superseded);
                self.warn_on_error(marked.await).await;
            }
        }
        Ok(())
    }

    /// Returns the service to the source after a failed move. Adds the outcome to `error`.
    async fn abandon(self, plan: &Move, error: anyhow::Error) -> anyhow::Error {
        let name = &plan.hold.name;
        match self.return_to_source(plan).await {
            Ok(()) => {
                self.context.mark_undone();
                error.context(format!("{name} was not moved"))
            }
            Err(second) => anyhow!(
                "{error:#}. The return to {} has failed too: {second:#}. Check the service, and \
                 run 'skep service move {name} --undo' if it is stopped",
                plan.source.name
            ),
        }
    }

    /// Starts the service on the source, and removes the incomplete copies from the target.
    async fn return_to_source(self, plan: &Move) -> Result<()> {
        let is_uncommitted =
            |held: &Document| held.spec["Labels"].get(TRANSFER_TARGET_LABEL).is_some();
        let before = match self.read_if_held(&plan.hold).await? {
            Some(held) if is_uncommitted(&held) => {
                self.unmark_source(plan).await?;
                self.release(&plan.hold).await?
            }
            Some(_) => {
                anyhow::bail!("the move is committed. Run 'skep service start' to finish it")
            }
            // Someone else has started the service or taken over, and may be using either copy.
            None => return Ok(()),
        };
        for volume in volume_names(plan) {
            self.warn_on_error(self.discard(volume, &plan.target).await).await;
        }
        match before {
            Some(before) => self.wait_until_running(&plan.hold, &before).await,
            None => Ok(()),
        }
    }

    /// Makes the source the current copy again, if this move has marked it as superseded.
    async fn unmark_source(self, plan: &Move) -> Result<()> {
        for volume in volume_names(plan) {
            let records = self.records_of(volume, &plan.source).await?;
            if records.iter().any(|record| record.transfer == self.id) {
                // The service has not run on the target, so that copy can be discarded.
                self.mark_stale(volume, &plan.target, Staleness::Incomplete).await?;
                self.unmark_stale(volume, &plan.source, |record| record.transfer == self.id)
                    .await?;
            }
        }
        Ok(())
    }
}
