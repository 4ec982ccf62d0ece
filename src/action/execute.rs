//! Applies approved plans. Each step is a single write that is never applied twice.

use std::{
    pin::Pin,
    sync::{Mutex, PoisonError},
    time::{Duration, Instant},
};

use skep_cluster::{
    AuditResult, StackDeploy,
    grant::{ClusterNo, WriteGrant},
};
use skep_engine::{Engine, EngineError};
use skep_state::{DeployProgressFile, HistoryWriter, Record, SpecHistory};

pub use super::plan::Outcome;
use super::{
    audit::{Audit, Audited},
    follow::{describe_difference, is_applied, is_only_write},
    plan::{
        ApprovalError, Approved, Document, Plan, ReadBack, Request, Step, Target, name_of,
        written_spec,
    },
    port_retry::retry_while_port_in_use,
};
use crate::spec::StackObject;

/// How long to wait for the tasks on a network to stop. This exceeds most stop grace periods.
const TASK_STOP_TIMEOUT: Duration = Duration::from_secs(90);

/// How often the wait for those tasks checks that no service has joined the network.
const SERVICE_CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How long a removed object may remain listed.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(15);

/// Progress of a step.
#[derive(Clone, Debug, PartialEq)]
pub enum StepEvent {
    /// The write could not be recorded in the audit log, for this reason. It is sent anyway.
    AuditFailed(String),
    /// The step finished with this outcome.
    Finished(Outcome),
}

/// Delays between retries of a failed read. Together they cover a typical leader election.
const READ_RETRY_DELAYS: [Duration; 3] =
    [Duration::from_millis(300), Duration::from_millis(700), Duration::from_secs(2)];

/// Timeout for querying the Swarm ID. A healthy engine responds immediately.
const SWARM_ID_TIMEOUT: Duration = Duration::from_secs(1);

/// Sends the writes of approved plans.
///
/// Creating an executor requires a [`WriteGrant`], and it accepts plans only for the grant's
/// cluster. Its engine is the only one whose transport allows POST requests.
pub struct Executor {
    engine: Engine,
    grant: WriteGrant,
    pub(super) audit: Audit,
    cluster: String,
    /// Stores the specs that were written.
    history: Option<HistoryWriter>,
    /// Stores a marker for each deploy in progress.
    versions: SpecHistory,
    /// When the engine last reported the Swarm's ID, if the caller has asked for that itself.
    swarm_checked_at: Option<Instant>,
    /// The object that was read back last to confirm a write.
    last_written: Mutex<Option<Document>>,
}

/// The outcome of a step, whose record has the new version if the object has versions.
struct StepOutcome {
    outcome: Outcome,
    has_versions: bool,
}

impl Audited for StepOutcome {
    fn audit_entry(&self) -> (AuditResult, String) {
        match &self.outcome {
            Outcome::Applied { version, warnings } if warnings.is_empty() && self.has_versions => {
                (AuditResult::Applied, format!("version {version}"))
            }
            outcome => outcome.audit_entry(),
        }
    }
}

impl Executor {
    /// Creates an executor for an engine of the grant's cluster. `cluster` identifies that cluster
    /// in the audit log.
    pub fn new(engine: &Engine, grant: &WriteGrant, audit: Audit, cluster: String) -> Self {
        Self {
            engine: engine.for_writing(grant),
            grant: grant.clone(),
            audit,
            cluster,
            history: None,
            versions: SpecHistory::default(),
            swarm_checked_at: None,
            last_written: Mutex::default(),
        }
    }

    /// Skips the query for the Swarm's ID before a plan that follows closely upon `at`.
    #[must_use]
    pub fn with_swarm_checked_at(self, at: Option<Instant>) -> Self {
        Self { swarm_checked_at: at, ..self }
    }

    /// Enables storing written specs with their author, and markers for deploys in progress.
    #[must_use]
    pub fn with_history(self, history: HistoryWriter, versions: SpecHistory) -> Self {
        Self { history: Some(history), versions, ..self }
    }

    /// Stores a marker for a deploy that has applied the first `applied` of its `steps`. A failure
    /// is only logged, because the audit log also records each write.
    pub(super) fn mark_deploy_started(
        &self,
        stack: &str,
        deploy: &StackDeploy,
        steps: &[Step],
        applied: usize,
    ) -> Option<DeployProgressFile> {
        let writes = steps.iter().map(Step::title).collect();
        let started = self.versions.begin_deploy(&self.cluster, stack, deploy, writes);
        let mut marker = started.unwrap_or_else(|error| {
            tracing::error!(%error, "cannot record the start of the deploy");
            None
        })?;

        for _ in 0..applied {
            marker.record_write();
        }
        Some(marker)
    }

    /// Returns the endpoint that writes are sent to.
    pub fn endpoint(&self) -> String {
        self.engine.endpoint().to_string()
    }

    /// Applies a plan step by step.
    ///
    /// `on_event` receives the outcome of every step, and at most one event per step if the audit
    /// log can't be written. If the connection is lost, the write in flight has an unknown outcome
    /// and the remaining steps are not sent.
    pub async fn apply(
        &self,
        approved: &Approved<Plan>,
        disconnected: impl Future<Output = ()>,
        mut on_event: impl FnMut(&Step, StepEvent),
    ) {
        tokio::pin!(disconnected);
        if let Some(reason) = self.cluster_mismatch(approved.plan().cluster(), "").await {
            for step in &approved.plan().steps {
                let (outcome, audit_error) = self.reject(step, &reason);
                if let Some(error) = audit_error {
                    on_event(step, StepEvent::AuditFailed(error));
                }
                on_event(step, StepEvent::Finished(outcome));
            }
            return;
        }
        let mut is_disconnected = false;
        for step in &approved.plan().steps {
            self.apply_and_audit(step, &mut is_disconnected, &mut disconnected, &mut on_event)
                .await;
        }
    }

    /// Sends one step, unless the connection is already lost, and records it in the audit log both
    /// before and after.
    pub(super) async fn apply_and_audit(
        &self,
        step: &Step,
        is_disconnected: &mut bool,
        mut disconnected: impl Future<Output = ()> + Unpin,
        on_event: &mut impl FnMut(&Step, StepEvent),
    ) -> Outcome {
        let (outcome, audit_error) = if *is_disconnected {
            self.reject(step, "the connection was lost")
        } else {
            let write = async {
                tokio::select! {
                    outcome = self.apply_step(step) => outcome,
                    () = &mut disconnected => {
                        *is_disconnected = true;
                        let endpoint = self.endpoint();
                        Outcome::Unknown(format!("{endpoint}: connection lost during the write"))
                    }
                }
            };
            self.audited(step, write).await
        };

        if let Some(error) = audit_error {
            on_event(step, StepEvent::AuditFailed(error));
        }
        on_event(step, StepEvent::Finished(outcome.clone()));
        outcome
    }

    /// Awaits the `write` of `step`. Returns its outcome, and the audit log's error.
    pub(super) async fn audited(
        &self,
        step: &Step,
        write: impl Future<Output = Outcome>,
    ) -> (Outcome, Option<String>) {
        let has_versions =
            step.target.kind() != StackObject::Network.as_str() && !step.after.is_null();
        let write = async { StepOutcome { outcome: write.await, has_versions } };
        let (written, error) = self.audit.write(&self.cluster, step.into(), write).await;
        (written.outcome, error)
    }

    /// Records that `step` is not sent. Returns its outcome, and the audit log's error.
    pub(super) fn reject(&self, step: &Step, reason: &str) -> (Outcome, Option<String>) {
        let reason = format!("nothing was sent: {reason}");
        let recorded = self.audit.record(&self.cluster, step, AuditResult::Rejected, &reason);
        (Outcome::Rejected(reason), recorded.err().map(|error| error.to_string()))
    }

    /// Returns the engine, for use in reads.
    pub(super) fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Returns the user that writes are attributed to.
    pub fn user(&self) -> &str {
        self.audit.user()
    }

    /// Queues a record for storage, if history is enabled.
    pub(super) fn persist(&self, record: Record) {
        if let Some(history) = &self.history {
            history.enqueue(&self.cluster, record, jiff::Timestamp::now().into());
        }
    }

    /// Returns an error message if the plan belongs to another cluster, or if the endpoint now
    /// serves a different Swarm than the one planned for. An engine that doesn't report its Swarm
    /// ID passes the check.
    pub(super) async fn cluster_mismatch(
        &self,
        cluster: ClusterNo,
        planned: &str,
    ) -> Option<String> {
        if cluster != self.grant.cluster() {
            return Some(ApprovalError::WrongCluster.to_string());
        }
        let id = if self.swarm_checked_at.is_some_and(|at| at.elapsed() < SWARM_ID_TIMEOUT) {
            self.cluster.clone()
        } else {
            // Proceed on a timeout. If the engine is hung, the write itself will report that.
            let id = tokio::time::timeout(SWARM_ID_TIMEOUT, self.engine.swarm_id()).await;
            id.ok().and_then(Result::ok).unwrap_or_default()
        };
        if self.cluster == self.endpoint() {
            return None;
        }
        let planned = if planned.is_empty() { &self.cluster } else { planned };
        // The Swarm may have been replaced either before or after this connection was made.
        let other = [&self.cluster, &id].into_iter().find(|id| !id.is_empty() && *id != planned)?;
        let id: String = other.chars().take(12).collect();
        Some(format!("{} now belongs to a different Swarm ({id})", self.endpoint()))
    }

    async fn apply_step(&self, step: &Step) -> Outcome {
        match step.target.service() {
            Some(id) if step.stops_first => Box::pin(self.stop_and_apply(id, step)).await,
            _ => self.apply_write(step).await,
        }
    }

    /// The future is boxed, because each caller that wraps it would have a copy on the stack.
    pub(super) fn apply_write(&self, step: &Step) -> Pin<Box<impl Future<Output = Outcome>>> {
        Box::pin(self.write_and_verify(step))
    }

    async fn write_and_verify(&self, step: &Step) -> Outcome {
        // The engine doesn't check the version when it removes a service, so compare specs first.
        if step.change.is_removal() && step.target.node().is_none() && is_standalone_removal(step) {
            match self.find(step).await {
                ReadBack::NotFound => return removed_concurrently(step),
                ReadBack::Found(current)
                    if step.target.service().is_some() && !step.is_unchanged_in(&current) =>
                {
                    return Outcome::Conflict(current);
                }
                ReadBack::Found(_) | ReadBack::Unreadable(_) => {}
            }
        }
        let mut version = step.version;
        // A service's version also changes when the engine merely records update progress. The spec
        // is then still the one that the user reviewed, so the write is retried with
        // the new version.
        for _ in 0..5 {
            match self.write(step, version).await {
                Ok(warnings) => return self.verify_accepted(step, version, warnings).await,
                Err(error @ EngineError::OutOfSequence) => match self.find(step).await {
                    ReadBack::Found(current) if is_unchanged(step, &current) => {
                        version = current.version
                    }
                    // A proxy sent the request twice, and the first copy was applied.
                    ReadBack::Found(current) if self.confirms(step, version, &current) => {
                        return applied_despite_error(current.version, &error);
                    }
                    ReadBack::Found(current) => return Outcome::Conflict(current),
                    ReadBack::NotFound => return removed_concurrently(step),
                    ReadBack::Unreadable(reason) => {
                        return Outcome::Unknown(unverified_message(&error, &reason));
                    }
                },
                Err(error) if step.after.is_null() && error.is_not_found(step.target.id()) => {
                    let message = "it had already been removed".to_owned();
                    let warnings =
                        if is_standalone_removal(step) { vec![message] } else { Vec::new() };
                    return Outcome::Applied { version, warnings };
                }
                Err(error) if error.is_outcome_unknown() => {
                    return self.read_back(step, version, &error).await;
                }
                Err(error) => return self.classify_rejection(step, &error).await,
            }
        }
        Outcome::Rejected(format!(
            "update out of sequence: the {} keeps changing",
            step.target.kind()
        ))
    }

    /// Classifies a rejected write. The plan is outdated if a concurrent change created or removed
    /// the object.
    async fn classify_rejection(&self, step: &Step, error: &EngineError) -> Outcome {
        let kind = step.target.kind();
        let is_new = matches!(step.target, Target::New(..));
        let is_not_found = matches!(error, EngineError::NotFound { .. });
        if is_new || is_not_found {
            match self.find(step).await {
                ReadBack::Found(_) if is_new => {
                    let message = format!("the {kind} has been created since the plan was made");
                    return Outcome::Outdated(message);
                }
                ReadBack::NotFound if !is_new => return removed_concurrently(step),
                _ => {}
            }
        }
        Outcome::Rejected(error.to_string())
    }

    async fn write(&self, step: &Step, version: u64) -> Result<Vec<String>, EngineError> {
        let engine = &self.engine;
        let after = &step.after;
        let credentials = step.credentials();
        let sent = match (&step.target, step.change.profile().request) {
            (Target::New(kind, _), _) => {
                return retry_while_port_in_use(|| engine.create(kind.path(), after, credentials))
                    .await;
            }
            (Target::Service(id), Request::Update) if credentials.is_some() => {
                return engine.deploy_service(id, version, after, credentials).await;
            }
            (Target::Service(id), Request::Update) => {
                return engine.update_service(id, version, after, false).await;
            }
            (Target::Service(id), Request::Rollback) => {
                return engine.update_service(id, version, &step.before, true).await;
            }
            (Target::Service(id), Request::Deploy) => {
                let send = || engine.deploy_service(id, version, after, credentials);
                return retry_while_port_in_use(send).await;
            }
            (Target::Service(id), Request::Remove) => engine.remove("services", id.as_str()).await,
            (Target::Object(StackObject::Network, id), Request::Remove) => {
                let timeout =
                    if is_standalone_removal(step) { REMOVAL_TIMEOUT } else { TASK_STOP_TIMEOUT };
                self.remove_network(id, timeout).await
            }
            (Target::Object(kind, id), Request::Remove) => engine.remove(kind.path(), id).await,
            (Target::Object(kind, id), Request::Update | Request::Rollback | Request::Deploy) => {
                engine.update_object(kind.path(), id, version, after).await
            }
            (Target::Node(id), Request::Remove) => engine.remove_node(id).await,
            (Target::Node(id), Request::Update | Request::Rollback | Request::Deploy) => {
                engine.update_node(id, version, after).await
            }
        };
        sent.map(|()| Vec::new())
    }

    /// Removes a network, retrying for up to `timeout` while stopping tasks still use it.
    async fn remove_network(&self, id: &str, timeout: Duration) -> Result<(), EngineError> {
        let started_at = Instant::now();
        let mut services_read_at: Option<Instant> = None;
        loop {
            match self.engine.remove("networks", id).await {
                Err(error @ EngineError::Api { .. }) if started_at.elapsed() < timeout => {
                    // A service that this plan did not remove keeps its tasks on the network.
                    if services_read_at.is_none_or(|at| at.elapsed() >= SERVICE_CHECK_INTERVAL) {
                        services_read_at = Some(Instant::now());
                        if self.engine.is_network_used_by_service(id).await.unwrap_or_default() {
                            return Err(error);
                        }
                    }
                    // Tasks exit by themselves, but a standalone container does not, so don't wait
                    // for one.
                    if let Ok(Some(in_use)) = self.engine.network_in_use(id).await {
                        let request = String::new();
                        let message = in_use.to_string();
                        return Err(EngineError::Api { request, status: 409, message });
                    }
                    tokio::time::sleep(READ_RETRY_DELAYS[0]).await;
                }
                Err(error) if timeout == TASK_STOP_TIMEOUT && error.is_not_found(id) => {
                    return Ok(());
                }
                removed => return removed,
            }
        }
    }

    /// Reads the step's object, retrying long enough to outlast a leader election.
    async fn find(&self, step: &Step) -> ReadBack {
        let mut found = find(&self.engine, &step.target).await;
        for wait in READ_RETRY_DELAYS {
            if !matches!(found, ReadBack::Unreadable(_)) {
                break;
            }
            tokio::time::sleep(wait).await;
            found = find(&self.engine, &step.target).await;
        }
        found
    }

    /// Verifies an accepted write by reading the object back. A success response isn't proof,
    /// because it may have come from a proxy.
    async fn verify_accepted(
        &self,
        step: &Step,
        sent_version: u64,
        mut warnings: Vec<String>,
    ) -> Outcome {
        let kind = step.target.kind();
        let mut found = self.find(step).await;
        // A manager keeps listing a removed network until the last task on it has stopped.
        let is_network = matches!(step.target, Target::Object(StackObject::Network, _));
        let timeout = if is_network { TASK_STOP_TIMEOUT } else { REMOVAL_TIMEOUT };
        let started_at = Instant::now();
        while step.after.is_null()
            && matches!(found, ReadBack::Found(_))
            && started_at.elapsed() < timeout
        {
            tokio::time::sleep(READ_RETRY_DELAYS[0]).await;
            found = self.find(step).await;
        }
        Outcome::Unknown(match found {
            ReadBack::NotFound if step.after.is_null() => {
                return Outcome::Applied { version: step.version, warnings };
            }
            ReadBack::NotFound if matches!(step.target, Target::New(..)) => {
                format!("the write was accepted, but the {kind} does not exist")
            }
            ReadBack::NotFound => {
                format!("the write was accepted, but the {kind} has since been removed")
            }
            ReadBack::Found(current) if self.confirms(step, sent_version, &current) => {
                return Outcome::Applied { version: current.version, warnings };
            }
            ReadBack::Found(current)
                if !step.after.is_null()
                    && current.version > sent_version
                    && is_only_write(step, current.previous.as_ref()) =>
            {
                self.store_spec(step, &current);
                let difference =
                    describe_difference(&written_spec(step, &current.spec), &current.spec);
                warnings.push(format!("The engine stored {} differently: {difference}", step.name));
                return Outcome::Applied { version: current.version, warnings };
            }
            ReadBack::Found(_) if step.after.is_null() => {
                format!("the write was accepted, but the {kind} still exists")
            }
            ReadBack::Found(current) if step.is_unchanged_in(&current) => {
                format!("the write was accepted, but the {kind} is unchanged")
            }
            ReadBack::Found(current) => format!(
                "the write was accepted, but another update has changed the {kind} ({})",
                describe_difference(&step.after, &current.spec)
            ),
            ReadBack::Unreadable(reason) => {
                format!("the write was accepted, but the {kind} can't be read back: {reason}")
            }
        })
    }

    /// Reads the object back to find out whether a write that ended in `error` was applied. Never
    /// resends the write.
    async fn read_back(&self, step: &Step, sent_version: u64, error: &EngineError) -> Outcome {
        let kind = step.target.kind();
        match self.find(step).await {
            ReadBack::Found(current) if self.confirms(step, sent_version, &current) => {
                applied_despite_error(current.version, error)
            }
            ReadBack::NotFound if step.after.is_null() => {
                applied_despite_error(step.version, error)
            }
            ReadBack::Found(_) if step.after.is_null() => {
                Outcome::Unknown(format!("{error}; the {kind} still exists"))
            }
            // The write may still arrive, or be pending on a manager that has lost quorum.
            ReadBack::Found(current) if step.is_unchanged_in(&current) => {
                Outcome::Unknown(error.to_string())
            }
            ReadBack::Found(_) => Outcome::Unknown(format!(
                "{error}; the {kind} has since changed, so check it before you retry"
            )),
            ReadBack::NotFound if matches!(step.target, Target::New(..)) => {
                Outcome::Unknown(format!("{error}; the {kind} does not exist yet"))
            }
            ReadBack::NotFound => {
                Outcome::Unknown(format!("{error}; the {kind} has since been removed"))
            }
            ReadBack::Unreadable(reason) => Outcome::Unknown(unverified_message(error, &reason)),
        }
    }

    /// Returns true if `current` contains the planned change, and if so adds its spec
    /// to the history.
    fn confirms(&self, step: &Step, sent_version: u64, current: &Document) -> bool {
        let applied = is_applied(step, sent_version, current);
        if applied {
            self.store_spec(step, current);
        }
        applied
    }

    /// Adds the spec that `step` wrote to the history.
    fn store_spec(&self, step: &Step, current: &Document) {
        *self.last_written.lock().unwrap_or_else(PoisonError::into_inner) = Some(current.clone());
        if let Some(spec) = current.to_write_record((self.user(), step.change.history_name())) {
            self.persist(Record::Specs(vec![spec]));
        }
    }

    /// Returns the object that `step` has written as `version`. It has usually just been read back.
    pub(super) async fn written_object(&self, step: &Step, version: u64) -> Option<Document> {
        let last = self.last_written.lock().unwrap_or_else(PoisonError::into_inner).take();
        if last.as_ref().is_some_and(|last| last.name == step.name && last.version == version) {
            return last;
        }
        match find(self.engine(), &step.target).await {
            ReadBack::Found(current) => Some(*current),
            ReadBack::NotFound | ReadBack::Unreadable(_) => None,
        }
    }
}

/// Returns true if a removal is not part of a stack plan. Removals in stack plans have version 0.
fn is_standalone_removal(step: &Step) -> bool {
    step.version > 0
}

fn removed_concurrently(step: &Step) -> Outcome {
    Outcome::Outdated(format!("the {} has been removed since it was read", step.target.kind()))
}

fn applied_despite_error(version: u64, error: &EngineError) -> Outcome {
    Outcome::Applied { version, warnings: vec![format!("applied despite an error: {error}")] }
}

fn unverified_message(error: &EngineError, reason: &str) -> String {
    format!("{error}; could not check whether the change was applied ({reason})")
}

/// Returns true if the object has not changed since the plan was made.
fn is_unchanged(step: &Step, current: &Document) -> bool {
    let same_previous =
        !step.change.is_engine_rollback() || current.previous.as_ref() == Some(&step.after);
    current.spec == step.before && same_previous
}

/// Reads an object, distinguishing one that doesn't exist from one that can't be read.
pub async fn find(engine: &Engine, target: &Target) -> ReadBack {
    match read(engine, target).await {
        Ok(document) => ReadBack::Found(Box::new(document)),
        Err(error) if error.is_not_found(target.id()) => ReadBack::NotFound,
        Err(error) => ReadBack::Unreadable(error.to_string()),
    }
}

/// Reads the current document of `target`.
///
/// # Errors
/// Fails if the request fails or the response can't be parsed.
pub async fn read(engine: &Engine, target: &Target) -> Result<Document, EngineError> {
    let kind = format!("{}s", target.kind());
    let raw = engine.inspect_json(&kind, target.id()).await?;
    let document = match target {
        Target::Service(_) => Document::from_service(&raw),
        Target::Node(_) => Document::from_node(&raw),
        Target::Object(kind, _) => Document::from_object(*kind, &raw),
        // The engine also matches ID prefixes, so it may have returned a different object.
        Target::New(_, name) if name_of(&raw) != name => {
            return Err(EngineError::NotFound { message: format!("no {kind} {name}") });
        }
        Target::New(kind, _) => Document::from_object(*kind, &raw),
    };
    let request = format!("GET /{kind}/{}", target.id());
    document.map_err(|error| EngineError::Api { request, status: 200, message: error.to_string() })
}
