//! Performs the reads that lead an [`Operation`] to its plan, and that check a confirmed plan again.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use futures_util::StreamExt;
use skep_action::plan::{Approved, Document, DownloadPlan, Target};
use skep_base::backoff::Backoff;
use skep_cluster::{Delta, ServiceId, Store, TaskScope, grant::ClusterNo, hosts::NodeQuery};

use super::{DirectSession, LoadError};
use crate::{
    DOWNLOAD_TIMEOUT, DownloadError, DownloadEvent, Needs, ServiceNeed,
    lifecycle::{Attendance, Operation, Read, Reading, Request, State},
    registry::read_login,
};

/// The longest time for which a read is repeated. A Swarm that has lost its leader needs time to
/// elect a new one.
const MAX_RETRY_TIME: Duration = Duration::from_secs(60);
/// The timeout for the Swarm's ID. A healthy engine responds immediately.
const SWARM_ID_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the reads of an operation are repeated.
#[derive(Clone)]
pub struct ReadOptions {
    /// How long a confirmed plan waits for a manager that is away.
    pub timeout: Duration,
    /// Repeat every read that fails, because giving up would leave a failed change in place.
    pub is_persistent: bool,
    /// How long the nodes may take to download the images of a confirmed plan.
    pub download_timeout: Duration,
}

impl Default for ReadOptions {
    fn default() -> Self {
        Self { timeout: Duration::ZERO, is_persistent: false, download_timeout: DOWNLOAD_TIMEOUT }
    }
}

impl DirectSession {
    /// Starts an operation on the loaded state.
    ///
    /// # Errors
    /// Fails if the tasks that it depends on can't be loaded.
    pub async fn new_operation(
        &mut self,
        request: &Request,
        attendance: Attendance,
    ) -> Result<Operation, LoadError> {
        self.evaluate(|store| {
            Operation::new(ClusterNo(0), request.clone(), attendance, store.into())
        })
        .await
    }

    /// Performs the read that `operation` waits for, and continues the operation with its result.
    /// `report` receives the progress of a download.
    pub async fn serve(
        &mut self,
        operation: &mut Operation,
        options: &ReadOptions,
        report: &mut dyn FnMut(DownloadEvent),
    ) {
        let State::Reading(read) = operation.state().clone() else { return };
        // A confirmed plan outlasts a short outage of its manager.
        let is_persistent =
            options.is_persistent || matches!(read, Read::Cluster | Read::Downloads(_));
        let retry_time = if is_persistent { options.timeout } else { Duration::ZERO };

        let attempt = async |session: &mut Self| {
            let reading = Box::pin(session.read(&read, operation, options, report)).await?;
            let provide = |store: &Store| {
                let mut continued = operation.clone();
                continued.provide(reading.clone(), store.into());
                continued
            };
            session.evaluate(provide).await.map_err(|error| error.to_string())
        };
        match self.persist(retry_time, attempt).await {
            Ok(continued) => *operation = continued,
            Err(reason) => operation.provide(Reading::Failed(reason), (&self.store).into()),
        }
    }

    /// Repeats `attempt` over new connections until it succeeds, for up to `timeout`.
    ///
    /// # Errors
    /// Returns the last error.
    pub async fn persist<T>(
        &mut self,
        timeout: Duration,
        mut attempt: impl AsyncFnMut(&mut Self) -> Result<T, String>,
    ) -> Result<T, String> {
        let deadline = tokio::time::Instant::now() + timeout.min(MAX_RETRY_TIME);
        let mut backoff = Backoff::default();
        let mut result = attempt(self).await;
        while result.is_err() && tokio::time::Instant::now() < deadline {
            let retry = async {
                tokio::time::sleep(backoff.next_delay()).await;
                self.reconnect().await
            };
            result = match tokio::time::timeout_at(deadline, retry).await {
                Ok(Ok(())) => attempt(self).await,
                Ok(Err(error @ LoadError::OtherSwarm)) => return Err(error.to_string()),
                Ok(Err(error)) => Err(error.to_string()),
                Err(_) => break,
            };
        }
        result
    }

    async fn read(
        &mut self,
        read: &Read,
        operation: &Operation,
        options: &ReadOptions,
        report: &mut dyn FnMut(DownloadEvent),
    ) -> Result<Reading, String> {
        Ok(match read {
            Read::Cluster => {
                self.refresh(|store| operation.subjects(store)).await.map_err(|e| e.to_string())?;
                Reading::Cluster
            }
            Read::Documents(targets) => Reading::Documents(self.documents(targets).await?),
            Read::History(service) => {
                let document = self.documents(&[service.clone().into()]).await?.remove(0);
                Reading::History(self.handle().add_versions(document).await)
            }
            Read::Image { image, queries_registry: true } => {
                Reading::Image(self.handle().resolve_image(image.clone()).await)
            }
            Read::Image { image, queries_registry: false } => {
                Reading::Image(read_login(&self.local.credentials, image.clone()).await.into())
            }
            Read::Recording(request) => {
                // The plan needs the stack's tasks, which load while the Docker CLI runs.
                let members = self.store.services_of(request.stack());
                let tasks =
                    Needs::tasks(TaskScope::of_services(members.iter().map(|s| s.id.clone())));
                let engine = self.manager();
                let versions = self.local.versions.clone();
                let swarm = self.store.info().id.to_string();
                let record = request.record_with_history(&engine, versions, swarm, Some(members));
                let (recording, _) = tokio::join!(record, self.load(&tasks));
                Reading::Recording(recording.map_err(|error| error.to_string())?.into())
            }
            Read::NodeFacts(query) => {
                self.read_node_facts(query).await;
                Reading::NodeFacts
            }
            Read::Downloads(approved) => {
                match self.download(approved.clone(), options.download_timeout, report).await {
                    // The download starts again over another connection.
                    Err(error @ DownloadError::Disconnected(_)) => return Err(error.to_string()),
                    result => Reading::Downloads(result),
                }
            }
        })
    }

    async fn download(
        &self,
        approved: Approved<DownloadPlan>,
        timeout: Duration,
        report: &mut dyn FnMut(DownloadEvent),
    ) -> Result<(), DownloadError> {
        let mut events = std::pin::pin!(self.handle().download_images((approved, timeout)));
        while let Some(event) = events.next().await {
            match event {
                DownloadEvent::Finished(result) => return result,
                event => report(event),
            }
        }
        Err(DownloadError::Disconnected("skep is shutting down".into()))
    }

    /// Returns the documents of `targets`. Those of services come from the list, which has just
    /// been read.
    async fn documents(&self, targets: &[Target]) -> Result<Vec<Document>, String> {
        let listed =
            |target: &Target| Document::from_listed(self.store.service(target.service()?)?);
        match targets.iter().map(listed).collect() {
            Some(documents) => Ok(documents),
            None => self.handle().documents(targets.to_vec()).await,
        }
    }

    /// Runs a plan's lookups on the nodes, and stores the results.
    pub async fn read_node_facts(&mut self, query: &NodeQuery) {
        if !query.is_empty() {
            let facts = self.handle().node_facts(query.clone()).await;
            self.apply(Delta::NodeFacts(facts.into()));
        }
    }

    /// Reads again what a plan depends on: the nodes, the specs, the tasks that were loaded for it,
    /// and its `subjects`. A list of all tasks is not repeated.
    ///
    /// # Errors
    /// Fails if no manager responds, or if the manager now belongs to another Swarm.
    pub async fn refresh(
        &mut self,
        subjects: impl Fn(&Store) -> TaskScope,
    ) -> Result<(), LoadError> {
        let mut tasks = subjects(&self.store);
        let loaded = self.store.expire_tasks();
        let has_all_tasks = loaded.is_all;
        if has_all_tasks {
            self.store.keep_tasks(TaskScope::all());
        } else {
            tasks.extend(loaded);
        }
        let versions: HashMap<ServiceId, u64> =
            self.store.services().map(|service| (service.id.clone(), service.version)).collect();

        let objects = self.services == ServiceNeed::All;
        let needs = Needs { services: self.services.clone(), objects, tasks, ..Needs::nodes() };
        let engine = self.manager();
        let swarm_id = tokio::time::timeout(SWARM_ID_TIMEOUT, engine.swarm_id());
        let (loaded, swarm_id) = tokio::join!(self.load(&needs), swarm_id);
        loaded?;
        if let Ok(Ok(id)) = swarm_id {
            let known = &*self.store.info().id;
            if !id.is_empty() && !known.is_empty() && id != known {
                return Err(LoadError::OtherSwarm);
            }
            self.swarm_checked_at = Some(Instant::now());
        }

        // A store that has all tasks reports no misses, so the new needs are derived here.
        if has_all_tasks {
            let changed = self.store.services().filter(|s| versions.get(&s.id) != Some(&s.version));
            let mut added = subjects(&self.store);
            added.services.extend(changed.map(|service| service.id.clone()));
            added.services.retain(|id| !needs.tasks.services.contains(id));
            added.nodes.clear();
            self.load(&Needs::tasks(added)).await?;
        }
        Ok(())
    }
}
