//! Runs approved transfers.
//!
//! Three rules keep data safe if a transfer fails or skep is killed at any point:
//!
//! - A volume is removed only after a verified copy of it exists.
//! - A volume is marked as incomplete from before the first write until it has been verified.
//! - A service never starts on a volume that is marked as incomplete.

pub mod archive;
mod attributes;
mod backup;
mod hold;
mod image;
mod records;
mod relocate;
mod restore;
mod stream;
mod volume;

use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use futures_util::FutureExt;
use skep_action::{
    audit::AuditRecord,
    plan::transfer::{Site, Transfer, TransferPlan},
};
use skep_engine::{Engine, EngineError, connect::prompts::prompt_for_manager};

pub(super) use self::volume::find_volume;
pub use self::{backup::review_output, restore::archive_source};
use super::{
    context::{JobContext, JobEvent},
    copy::Interrupted,
    owner,
};
use crate::job::JobOutcome;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How long to retry while the manager is unavailable. This covers a leader election.
const READ_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of attempts to reach a node, and the time between them.
const CONNECT_ATTEMPTS: usize = 3;
const RECONNECT_DELAY: Duration = Duration::from_secs(2);

/// The state that all steps of a transfer share.
#[derive(Clone, Copy)]
struct Run<'a> {
    context: &'a JobContext,
    /// The same context, except that it can't be canceled.
    shielded: &'a JobContext,
    id: &'a str,
    /// Identifies this process in labels.
    owner: &'a str,
    /// True if the user accepts a copy without its extended attributes and ACLs.
    accepts_losses: bool,
}

/// Checks a transfer's archive before the job starts. For a backup, checks that the path is
/// writable. For a restore, blocks until the whole archive has been read, and returns a description
/// of its contents.
///
/// # Errors
/// Fails if the job would reject the archive.
pub fn inspect_archive(transfer: &Transfer) -> Result<Option<String>> {
    match transfer {
        Transfer::Backup(plan) => {
            backup::check_output(plan).map(|()| None).context("the backup would fail")
        }
        Transfer::Restore(plan) => {
            restore::inspect(plan).map(Some).context("the restore would fail")
        }
        Transfer::Move(_) | Transfer::UndoMove(_) | Transfer::CopyImage(_) => Ok(None),
    }
}

pub(super) async fn run(context: &JobContext, plan: &TransferPlan) -> JobOutcome {
    let transfer = match &plan.transfer {
        Ok(transfer) => transfer,
        Err(refusal) => return JobOutcome::NotStarted(refusal.to_string()),
    };
    let (shielded, _never_canceled) = context.shielded();
    let owner = owner::current();
    let accepts_losses = plan.accepts_losses;
    let run = Run { context, shielded: &shielded, id: &plan.id, owner: &owner, accepts_losses };
    let record = audit_record(context, transfer).with("transfer", plan.id.as_str());
    let mut is_interrupted = false;
    let work = async {
        let result = match transfer {
            Transfer::Backup(backup) => run.back_up(backup).boxed().await,
            Transfer::Restore(restore) => run.restore(restore).boxed().await,
            Transfer::Move(plan) => run.relocate(plan).boxed().await,
            Transfer::UndoMove(plan) => run.undo_move(plan).boxed().await,
            Transfer::CopyImage(copy) => run.copy_image(copy).boxed().await,
        };
        is_interrupted = result.as_ref().is_err_and(|error| error.is::<Interrupted>());
        result.map_or_else(|error| context.failure(format!("{error:#}")), JobOutcome::Done)
    };
    let outcome = context.audited(&record, work).await;
    if !is_interrupted {
        return outcome;
    }
    context.warn(outcome.to_string()).await;
    JobOutcome::Canceled
}

fn audit_record(context: &JobContext, transfer: &Transfer) -> AuditRecord {
    let (action, kind, name, site) = match transfer {
        Transfer::Backup(backup) => ("back up volume", "volume", &backup.volume, &backup.site),
        Transfer::Restore(restore) => {
            ("restore volume", "volume", &restore.destination.volume, &restore.destination.site)
        }
        Transfer::Move(plan) => ("move service", "target", &plan.hold.name, &plan.target),
        Transfer::UndoMove(plan) => ("undo move", "target", &plan.hold.name, &plan.source),
        Transfer::CopyImage(copy) => ("copy image", "image", &copy.image, &copy.source),
    };
    on_site(context.record(action, vec![(kind, name.as_str().into())]), site)
}

fn on_site(record: AuditRecord, site: &Site) -> AuditRecord {
    record.with("node", site.name.as_str()).with("node_id", site.id.as_str())
}

impl Run<'_> {
    /// Returns a copy of this run that ignores cancellation, for the steps that must always finish.
    fn uncancelable(self) -> Self {
        Self { context: self.shielded, ..self }
    }

    async fn status(self, message: String) {
        self.context.send(JobEvent::Status(message)).await;
    }

    /// Reports an error as a warning, for a step whose failure doesn't fail the transfer.
    async fn warn_on_error(self, result: Result<()>) {
        if let Err(error) = result {
            self.context.warn(format!("{error:#}")).await;
        }
    }

    /// Awaits `future`, unless the user interrupts the transfer.
    async fn interruptible<T>(self, future: impl Future<Output = T>) -> Result<T> {
        Ok(self.context.unless_canceled(future).await.ok_or(Interrupted)?)
    }

    async fn pause(self) -> Result<()> {
        self.interruptible(tokio::time::sleep(POLL_INTERVAL)).await
    }

    /// Reads from the manager, and outlasts its short outage or its replacement. A transfer that gave
    /// up could neither put a volume back nor start the services that it has stopped.
    async fn read<T, F>(self, read: impl Fn(Engine) -> F) -> Result<T>
    where
        F: Future<Output = Result<T, EngineError>>,
    {
        let started_at = Instant::now();
        let mut has_prompted = false;
        loop {
            let manager = self.context.manager().connector().clone();
            let error = match self.context.read(&read).await {
                Ok(value) => return Ok(value),
                Err(error) => error,
            };
            let is_final = matches!(error, EngineError::NotFound { .. }) || error.is_forbidden();
            if is_final || started_at.elapsed() > READ_TIMEOUT {
                return Err(error.into());
            }

            if !has_prompted && manager.pending_login().is_some() {
                has_prompted = true;
                prompt_for_manager(&[manager]).await;
            } else {
                self.pause().await?;
            }
        }
    }

    /// Returns a working connection to the engine of `site`.
    async fn engine(self, site: &Site) -> Result<Engine> {
        let services = &self.context.services;
        let nodes = &services.shells.nodes;
        let mut reason = String::new();
        for attempt in 0..CONNECT_ATTEMPTS {
            if attempt > 0 {
                nodes.poll(site.id.clone());
                self.interruptible(tokio::time::sleep(RECONNECT_DELAY)).await?;
                nodes.retry();
            }
            reason = match self.interruptible(nodes.engine(&site.id)).await? {
                Ok(engine) => {
                    let engine = engine.for_transfer(&services.grant, &services.shells.grant);
                    match engine.sign_of_life().await {
                        Ok(()) => return Ok(engine),
                        Err(error) => error.brief(),
                    }
                }
                Err(error) => error.message(),
            };
        }
        bail!("{} can't be reached: {reason}", site.name)
    }

    /// Awaits `write` and records it in the audit log with the ID of this transfer.
    async fn audited<T>(
        self,
        record: AuditRecord,
        write: impl Future<Output = Result<T, EngineError>>,
    ) -> Result<T> {
        let record = record.with("transfer", self.id);
        let result = self.context.write(&record, write).await;
        result.with_context(|| format!("can't {}", record.action))
    }
}
