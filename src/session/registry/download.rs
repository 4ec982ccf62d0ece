//! Downloads the images of a confirmed change to their nodes, on all of them at once.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures_util::future::{join_all, try_join_all};
use skep_action::{
    audit::AuditRecord,
    plan::{Approved, Download, DownloadPlan, describe_private_image},
};
use skep_base::text::{format_duration_exact, name_list};
use skep_cluster::{NodeId, RegistryError};
use skep_engine::{Engine, EngineError, ImagePull, PullState, connect::CredentialStore};
use tokio::{
    sync::{mpsc, watch},
    time::{Instant, sleep},
};

use super::resolve_image;
use crate::access::{SwarmAccess, clock::wall_clock};

/// How long the downloads may take if the user has set no timeout.
pub const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(15 * 60);
/// The bounds of the interval between two polls, which grows as the download goes on.
const POLL_INTERVALS: (Duration, Duration) =
    (Duration::from_millis(50), Duration::from_millis(400));
/// A node that has no task after this time can't accept one.
const ASSIGNMENT_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the manager may fail to respond, as during an election.
const MAX_OUTAGE: Duration = Duration::from_secs(10);
/// The age at which another process's service is removed, whatever its state.
const MAX_LEFTOVER_AGE: Duration = Duration::from_secs(6 * 3_600);
/// How long another process's download of the same image may take to end after skep's own.
const LEFTOVER_DELAY: Duration = Duration::from_secs(1);

/// The progress of the downloads.
#[derive(Clone, Debug)]
pub enum DownloadEvent {
    /// A node has the image.
    Arrived { image: Arc<str>, node: NodeId },
    /// A download is left out, and the change goes on. Holds a sentence with the reason.
    Skipped(String),
    /// The last event.
    Finished(Result<(), DownloadError>),
}

/// The reason why a change must not start.
#[derive(Clone, Debug, thiserror::Error)]
pub enum DownloadError {
    #[error("{nodes} can't download {image}: {reason}")]
    Failed { image: String, nodes: String, reason: String },
    #[error("{nodes} did not download {image} within {}", format_duration_exact(*timeout))]
    TimedOut { image: String, nodes: String, timeout: Duration },
    #[error("can't follow the download: {0}")]
    Disconnected(String),
}

/// Runs the downloads of one plan.
pub(crate) struct Downloader {
    pub manager: Engine,
    pub access: SwarmAccess,
    pub credentials: CredentialStore,
    pub timeout: Duration,
    pub events: mpsc::UnboundedSender<DownloadEvent>,
}

impl Downloader {
    /// Downloads until that has ended, the receiver of the events is dropped, or skep exits. Then
    /// removes the temporary services.
    pub async fn run(
        self,
        approved: Approved<DownloadPlan>,
        mut is_closing: watch::Receiver<bool>,
    ) {
        let plan = approved.plan();
        let mut pulls = Vec::new();
        for download in &plan.downloads {
            let nodes = download.nodes.keys().cloned().collect();
            let manager = (&self.manager, &self.access.grants.0);
            let prepared = ImagePull::prepare(manager, &download.image, nodes, &plan.all_nodes);
            pulls.extend(prepared.into_iter().map(|pull| (download, pull)));
        }

        // A canceled write could create its service after the removal.
        let starts =
            join_all(pulls.iter().map(|(download, pull)| self.start(download, pull))).await;
        let started = pulls.iter().zip(starts).filter(|(_, has_started)| *has_started);
        let waits = started.map(|((download, pull), _)| self.wait(download, pull));
        tokio::select! {
            result = try_join_all(waits) => self.report(DownloadEvent::Finished(result.map(drop))),
            () = self.events.closed() => {}
            _ = async { is_closing.wait_for(|is_closing| *is_closing).await.is_ok() } => {}
        }

        join_all(pulls.iter().map(|(_, pull)| self.remove(pull))).await;
        self.remove_leftovers(plan).await;
    }

    fn report(&self, event: DownloadEvent) {
        let _ = self.events.send(event);
    }

    /// Creates the service of `pull`, and returns true if that has succeeded.
    async fn start(&self, download: &Download, pull: &ImagePull) -> bool {
        let record =
            AuditRecord::new("download image", format!("docker service create {}", pull.name))
                .with("helper", pull.name.as_str())
                .with("image", &*download.image);
        let login = download.credentials.as_ref().map(|login| login.0.as_str());
        let Err(error) = self.access.audited(record, pull.start(login)).await else { return true };

        self.report(DownloadEvent::Skipped(format!(
            "The download of {} is part of the downtime, because its temporary service can't be \
             created: {error}",
            download.tag()
        )));
        false
    }

    async fn remove(&self, pull: &ImagePull) {
        let record = AuditRecord::new("remove helper", format!("docker service rm {}", pull.name));
        let _ = self.access.audited(record.with("helper", pull.name.as_str()), pull.remove()).await;
    }

    /// Waits until each node of `pull` has the image, or is out of service.
    async fn wait(&self, download: &Download, pull: &ImagePull) -> Result<(), DownloadError> {
        let started_at = Instant::now();
        let mut responded_at = started_at;
        let mut pending = pull.nodes.clone();
        while !pending.is_empty() {
            let elapsed = started_at.elapsed();
            if elapsed >= self.timeout {
                let nodes = names_of(&pending, download);
                let image = download.tag().to_owned();
                return Err(DownloadError::TimedOut { image, nodes, timeout: self.timeout });
            }
            sleep((elapsed / 10).clamp(POLL_INTERVALS.0, POLL_INTERVALS.1)).await;

            let states = match pull.states().await {
                Ok(states) => states,
                // Another skep removes the service only after all of its downloads have succeeded.
                Err(EngineError::NotFound { .. }) => return Ok(()),
                Err(_) if responded_at.elapsed() < MAX_OUTAGE => continue,
                Err(error) => return Err(DownloadError::Disconnected(error.to_string())),
            };
            responded_at = Instant::now();

            let mut failed = BTreeSet::new();
            for node in std::mem::take(&mut pending) {
                match states.get(&node).copied().unwrap_or(PullState::Unassigned) {
                    PullState::Done => {
                        self.report(DownloadEvent::Arrived { image: download.image.clone(), node });
                    }
                    PullState::Failed => failed.extend([node]),
                    PullState::Downloading => pending.extend([node]),
                    PullState::Unassigned if elapsed < ASSIGNMENT_TIMEOUT => pending.extend([node]),
                    PullState::Unassigned | PullState::Withdrawn => {
                        let name = names_of(&[node].into(), download);
                        let text =
                            format!("{name} is down or accepts no tasks, so it downloads nothing.");
                        self.report(DownloadEvent::Skipped(text));
                    }
                }
            }
            if !failed.is_empty() {
                return self.judge_failure(download, &failed).await;
            }
        }
        Ok(())
    }

    /// Queries the registry for the likely reason of a failure, which the nodes don't report. A
    /// missing login is no failure, because the service may have a stored one.
    async fn judge_failure(
        &self,
        download: &Download,
        nodes: &BTreeSet<NodeId>,
    ) -> Result<(), DownloadError> {
        let resolved =
            resolve_image(&self.manager, &self.credentials, download.image.to_string()).await;
        let has_sent_login =
            download.credentials.as_ref().is_some_and(|login| !login.is_anonymous());
        let error = resolved.manifest.and_then(Result::err);
        let asks_for_login = resolved.needs_login
            || matches!(error, Some(RegistryError::LoginRequired | RegistryError::LoginRejected));
        if asks_for_login && !has_sent_login {
            self.report(DownloadEvent::Skipped(describe_private_image(&download.image)));
            return Ok(());
        }

        let reason = match error {
            Some(error) => error.to_string(),
            None => "the registry has it, so the node probably can't reach the registry or has a full disk".to_owned(),
        };
        let nodes = names_of(nodes, download);
        Err(DownloadError::Failed { image: download.tag().to_owned(), nodes, reason })
    }

    /// Removes the services that a killed skep has left. One whose download is in progress or has
    /// just failed may belong to a skep that is still running.
    async fn remove_leftovers(&self, plan: &DownloadPlan) {
        let pulls = ImagePull::list(&self.manager, &self.access.grants.0).await;
        for pull in pulls.unwrap_or_default() {
            if plan.downloads.iter().any(|download| *download.image == pull.image) {
                sleep(LEFTOVER_DELAY).await;
            }
            let Ok(states) = pull.states().await else { continue };
            let age = pull.created.map(|created| created.age(wall_clock())).unwrap_or_default();
            let has = |state| states.values().any(|own| *own == state);

            let has_ended =
                !states.is_empty() && !has(PullState::Unassigned) && !has(PullState::Downloading);
            let max_age = if has_ended { DOWNLOAD_TIMEOUT } else { MAX_LEFTOVER_AGE };
            if has_ended && !has(PullState::Failed) || age > max_age {
                self.remove(&pull).await;
            }
        }
    }
}

fn names_of(nodes: &BTreeSet<NodeId>, download: &Download) -> String {
    let names = nodes.iter().filter_map(|node| download.nodes.get(node));
    name_list(BTreeSet::from_iter(names.map(String::as_str)))
}
