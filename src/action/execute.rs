//! Applies approved plans. Each step is a single write that is never applied twice.

use std::time::{Duration, Instant};

use super::{
    audit::Audit,
    follow::{difference, holds, is_intact, is_only_write},
    free_ports::once_ports_are_free,
    plan::{
        Approved, Change, Document, NodeChange, NotApproved, ReadObject, StackObject, Step, Target,
        is_as_written, name_of, written_as,
    },
};
use crate::cluster::AuditResult;
use crate::{
    cluster::StackDeploy,
    engine::{Engine, EngineError},
    grant::{ClusterNo, WriteGrant},
    keep::{DeployNote, HistoryWriter, Record, Versions},
};

/// Outcome of a step's write.
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    /// The write was applied, as confirmed by reading the object back.
    Taken {
        /// The version after the write.
        version: u64,
        /// Warnings from the engine.
        warnings: Vec<String>,
    },
    /// The object has changed since it was read, so the plan is out of date.
    Conflict(Box<Document>),
    /// The object to create already exists, or the object to change was removed. The plan is out
    /// of date and nothing was changed.
    Outdated(String),
    /// The write was rejected with this message. Nothing was changed.
    Refused(String),
    /// The response was lost, was inconclusive, or contradicts the object's current state.
    Unknown(String),
}

/// How long to wait for the tasks on a network to stop. This exceeds most stop grace periods.
const TASKS_END: Duration = Duration::from_secs(90);

/// How long a removed object may remain listed.
const LISTED_ON: Duration = Duration::from_secs(15);

/// Progress of a step.
#[derive(Clone, Debug, PartialEq)]
pub enum StepEvent {
    /// The write could not be recorded in the audit log, for this reason. It is sent anyway.
    Unrecorded(String),
    /// The step finished with this outcome.
    Ended(Outcome),
}

/// Delays between retries of a failed read. Together they cover a typical leader election.
const READ_AGAIN: [Duration; 3] =
    [Duration::from_millis(300), Duration::from_millis(700), Duration::from_secs(2)];

/// Timeout for querying the Swarm ID. A healthy engine responds immediately.
const GREETS: Duration = Duration::from_secs(1);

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
    keeper: Option<HistoryWriter>,
    /// Stores a marker for each deploy in progress.
    versions: Versions,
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
            keeper: None,
            versions: Versions::default(),
        }
    }

    /// Enables storing written specs with their author, and markers for deploys in progress.
    #[must_use]
    pub fn keeping(self, keeper: HistoryWriter, versions: Versions) -> Self {
        Self { keeper: Some(keeper), versions, ..self }
    }

    /// Stores a marker for a deploy that is about to start. A failure is only logged, because the
    /// audit log also records each write.
    pub(super) fn note_deploy(
        &self,
        stack: &str,
        deploy: &StackDeploy,
        steps: &[Step],
    ) -> Option<DeployNote> {
        let writes = steps.iter().map(Step::title).collect();
        self.versions.begin_deploy(&self.cluster, stack, deploy, writes).unwrap_or_else(|error| {
            tracing::error!(%error, "cannot record the start of the deploy");
            None
        })
    }

    /// Returns the endpoint that writes are sent to.
    pub fn endpoint(&self) -> String {
        self.engine.endpoint().to_string()
    }

    /// Applies a plan step by step.
    ///
    /// `each` receives the outcome of every step, and at most one event per step if the audit log
    /// can't be written. If the connection is lost, the write in flight has an unknown outcome and
    /// the remaining steps are not sent.
    pub async fn carry_out(
        &self,
        approved: &Approved,
        link_over: impl Future<Output = ()>,
        mut each: impl FnMut(&Step, StepEvent),
    ) {
        tokio::pin!(link_over);
        if let Some(why) = self.is_elsewhere(approved.plan().cluster(), "").await {
            for step in &approved.plan().steps {
                let why = format!("nothing was sent: {why}");
                if let Err(why) = self.record(step, AuditResult::Rejected, &why) {
                    each(step, StepEvent::Unrecorded(why));
                }
                each(step, StepEvent::Ended(Outcome::Refused(why)));
            }
            return;
        }
        let mut lost = false;
        for step in &approved.plan().steps {
            self.recorded(step, &mut lost, &mut link_over, &mut each).await;
        }
    }

    /// Sends one step, unless the connection is already lost, and records it in the audit log both
    /// before and after.
    pub(super) async fn recorded(
        &self,
        step: &Step,
        lost: &mut bool,
        mut link_over: impl Future<Output = ()> + Unpin,
        each: &mut impl FnMut(&Step, StepEvent),
    ) -> Outcome {
        let mut unrecorded = false;
        let mut record = |written: Result<(), String>, each: &mut dyn FnMut(&Step, StepEvent)| {
            if let Err(why) = written
                && !std::mem::replace(&mut unrecorded, true)
            {
                each(step, StepEvent::Unrecorded(why));
            }
        };
        let outcome = if *lost {
            Outcome::Refused("nothing was sent: the connection was lost".into())
        } else {
            record(self.record(step, AuditResult::Sent, ""), each);
            tokio::select! {
                outcome = self.step(step) => outcome,
                () = &mut link_over => {
                    *lost = true;
                    let endpoint = self.endpoint();
                    Outcome::Unknown(format!("{endpoint}: connection lost during the write"))
                }
            }
        };
        let has_versions =
            step.target.kind() != StackObject::Network.word() && !step.after.is_null();
        let (result, detail) = match &outcome {
            Outcome::Taken { version, warnings } if warnings.is_empty() && has_versions => {
                (AuditResult::Applied, format!("version {version}"))
            }
            Outcome::Taken { warnings, .. } => (AuditResult::Applied, warnings.join("; ")),
            Outcome::Conflict(_) => (AuditResult::Conflict, "the write was not retried".into()),
            Outcome::Outdated(why) => (AuditResult::Conflict, why.clone()),
            Outcome::Refused(why) => (AuditResult::Rejected, why.clone()),
            Outcome::Unknown(why) => (AuditResult::Unknown, why.clone()),
        };
        record(self.record(step, result, &detail), each);
        each(step, StepEvent::Ended(outcome.clone()));
        outcome
    }

    fn record(&self, step: &Step, result: AuditResult, detail: &str) -> Result<(), String> {
        self.audit.record(&self.cluster, step, result, detail)
    }

    /// Returns the engine, for use in reads.
    pub(super) fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Returns the user that writes are attributed to.
    pub fn who(&self) -> &str {
        self.audit.who()
    }

    /// Queues a record for storage, if history is enabled.
    pub(super) fn keep(&self, kept: Record) {
        if let Some(keeper) = &self.keeper {
            keeper.keep(&self.cluster, kept, jiff::Timestamp::now().into());
        }
    }

    /// Returns an error message if the plan belongs to another cluster, or if the endpoint now
    /// serves a different Swarm than the one planned for. An engine that doesn't report its Swarm
    /// ID passes the check.
    pub(super) async fn is_elsewhere(&self, cluster: ClusterNo, planned: &str) -> Option<String> {
        if cluster != self.grant.cluster() {
            return Some(NotApproved::OtherCluster.to_string());
        }
        // Proceed on a timeout. If the engine is hung, the write itself will report that.
        let id = tokio::time::timeout(GREETS, self.engine.swarm_id()).await;
        let id = id.ok().and_then(Result::ok).unwrap_or_default();
        if self.cluster == self.endpoint() {
            return None;
        }
        let planned = if planned.is_empty() { &self.cluster } else { planned };
        // The Swarm may have been replaced either before or after this connection was made.
        let other = [&self.cluster, &id].into_iter().find(|id| !id.is_empty() && *id != planned)?;
        let id: String = other.chars().take(12).collect();
        Some(format!("{} now belongs to a different Swarm ({id})", self.endpoint()))
    }

    async fn step(&self, step: &Step) -> Outcome {
        // The engine doesn't check the version when it removes a service, so compare specs first.
        if step.change == Change::Remove && is_alone(step) {
            match self.find(step).await {
                ReadObject::Gone => return removed_by_another(step),
                ReadObject::There(now)
                    if step.target.service().is_some() && !step.is_unchanged_in(&now) =>
                {
                    return Outcome::Conflict(now);
                }
                _ => {}
            }
        }
        let mut version = step.version;
        // A service's version also changes when the engine merely records update progress. The spec
        // is then still the one that the user reviewed, so the write is retried with the new version.
        for _ in 0..5 {
            match self.write(step, version).await {
                Ok(warnings) => return self.taken(step, version, warnings).await,
                Err(error @ EngineError::OutOfSequence) => match self.find(step).await {
                    ReadObject::There(now) if unchanged(step, &now) => version = now.version,
                    // A proxy sent the request twice, and the first copy was applied.
                    ReadObject::There(now) if self.confirms(step, version, &now) => {
                        return carried_out(now.version, &error);
                    }
                    ReadObject::There(now) => return Outcome::Conflict(now),
                    ReadObject::Gone => return removed_by_another(step),
                    ReadObject::Unreadable(why) => return Outcome::Unknown(not_read(&error, &why)),
                },
                Err(error) if step.after.is_null() && error.misses(step.target.id()) => {
                    let said = "it had already been removed".to_owned();
                    let warnings = if is_alone(step) { vec![said] } else { Vec::new() };
                    return Outcome::Taken { version, warnings };
                }
                Err(error) if error.leaves_unknown() => {
                    return self.read_back(step, version, &error).await;
                }
                Err(error) => return self.refused(step, &error).await,
            }
        }
        Outcome::Refused(format!(
            "update out of sequence: the {} keeps changing",
            step.target.kind()
        ))
    }

    /// Classifies a rejected write. The plan is outdated if a concurrent change created or removed
    /// the object.
    async fn refused(&self, step: &Step, error: &EngineError) -> Outcome {
        let kind = step.target.kind();
        let is_new = matches!(step.target, Target::New(..));
        let is_not_found = matches!(error, EngineError::NotFound { .. });
        if is_new || is_not_found {
            match self.find(step).await {
                ReadObject::There(_) if is_new => {
                    let said = format!("the {kind} has been created since the plan was made");
                    return Outcome::Outdated(said);
                }
                ReadObject::Gone if !is_new => return removed_by_another(step),
                _ => {}
            }
        }
        Outcome::Refused(error.to_string())
    }

    async fn write(&self, step: &Step, version: u64) -> Result<Vec<String>, EngineError> {
        match (&step.target, &step.change) {
            (Target::New(kind, _), change) => {
                let send = || self.engine.create(kind.path(), &step.after, change.credentials());
                once_ports_are_free(send).await
            }
            (Target::Object(StackObject::Network, id), Change::Remove) => {
                let limit = if is_alone(step) { LISTED_ON } else { TASKS_END };
                self.remove_network(id, limit).await.map(|()| Vec::new())
            }
            (target @ (Target::Service(_) | Target::Object(..)), Change::Remove) => {
                let kind = format!("{}s", target.kind());
                self.engine.remove(&kind, target.id()).await.map(|()| Vec::new())
            }
            (Target::Service(id), change) if change.is_deploy() => {
                let credentials = change.credentials();
                let send = || self.engine.deploy_service(id, version, &step.after, credentials);
                once_ports_are_free(send).await
            }
            (Target::Object(kind, id), _) => {
                let sent = self.engine.update_object(kind.path(), id, version, &step.after);
                sent.await.map(|()| Vec::new())
            }
            (Target::Service(id), change) => {
                let rollback = *change == Change::Rollback;
                let body = if rollback { &step.before } else { &step.after };
                self.engine.update_service(id, version, body, rollback).await
            }
            (Target::Node(id), Change::Node(NodeChange::Remove)) => {
                self.engine.remove_node(id).await.map(|()| Vec::new())
            }
            (Target::Node(id), _) => {
                self.engine.update_node(id, version, &step.after).await.map(|()| Vec::new())
            }
        }
    }

    /// Removes a network, retrying for up to `limit` while stopping tasks still use it.
    async fn remove_network(&self, id: &str, limit: Duration) -> Result<(), EngineError> {
        let begun = Instant::now();
        loop {
            match self.engine.remove("networks", id).await {
                Err(EngineError::Refusal { .. }) if begun.elapsed() < limit => {
                    // Tasks exit by themselves, but a standalone container does not, so don't wait for one.
                    if let Ok(Some(in_use)) = self.engine.network_in_use(id).await {
                        let (what, said) = (String::new(), in_use.to_string());
                        return Err(EngineError::Refusal { what, status: 409, said });
                    }
                    tokio::time::sleep(READ_AGAIN[0]).await;
                }
                Err(error) if limit == TASKS_END && error.misses(id) => return Ok(()),
                removed => return removed,
            }
        }
    }

    /// Reads the step's object, retrying long enough to outlast a leader election.
    async fn find(&self, step: &Step) -> ReadObject {
        let mut found = find(&self.engine, &step.target).await;
        for wait in READ_AGAIN {
            if !matches!(found, ReadObject::Unreadable(_)) {
                break;
            }
            tokio::time::sleep(wait).await;
            found = find(&self.engine, &step.target).await;
        }
        found
    }

    /// Verifies an accepted write by reading the object back. A success response isn't proof,
    /// because it may have come from a proxy.
    async fn taken(&self, step: &Step, sent: u64, mut warnings: Vec<String>) -> Outcome {
        let kind = step.target.kind();
        let mut found = self.find(step).await;
        // A manager keeps listing a removed network until the last task on it has stopped.
        let is_network = matches!(step.target, Target::Object(StackObject::Network, _));
        let limit = if is_network { TASKS_END } else { LISTED_ON };
        let begun = Instant::now();
        while step.after.is_null()
            && matches!(found, ReadObject::There(_))
            && begun.elapsed() < limit
        {
            tokio::time::sleep(READ_AGAIN[0]).await;
            found = self.find(step).await;
        }
        Outcome::Unknown(match found {
            ReadObject::Gone if step.after.is_null() => {
                return Outcome::Taken { version: step.version, warnings };
            }
            ReadObject::Gone if matches!(step.target, Target::New(..)) => {
                format!("the write was accepted, but the {kind} does not exist")
            }
            ReadObject::Gone => {
                format!("the write was accepted, but the {kind} has since been removed")
            }
            ReadObject::There(now) if self.confirms(step, sent, &now) => {
                return Outcome::Taken { version: now.version, warnings };
            }
            ReadObject::There(now)
                if !step.after.is_null()
                    && now.version > sent
                    && is_only_write(step, now.previous.as_ref()) =>
            {
                self.keep_spec(step, &now);
                let difference = difference(&written_as(step, &now.spec), &now.spec);
                warnings.push(format!("The engine stored {} differently: {difference}", step.name));
                return Outcome::Taken { version: now.version, warnings };
            }
            ReadObject::There(_) if step.after.is_null() => {
                format!("the write was accepted, but the {kind} still exists")
            }
            ReadObject::There(now) if step.is_unchanged_in(&now) => {
                format!("the write was accepted, but the {kind} is unchanged")
            }
            ReadObject::There(now) => format!(
                "the write was accepted, but another update has changed the {kind} ({})",
                difference(&step.after, &now.spec)
            ),
            ReadObject::Unreadable(why) => {
                format!("the write was accepted, but the {kind} can't be read back: {why}")
            }
        })
    }

    /// Reads the object back to find out whether a write that ended in `error` was applied. Never
    /// resends the write.
    async fn read_back(&self, step: &Step, sent: u64, error: &EngineError) -> Outcome {
        let kind = step.target.kind();
        match self.find(step).await {
            ReadObject::There(now) if self.confirms(step, sent, &now) => {
                carried_out(now.version, error)
            }
            ReadObject::Gone if step.after.is_null() => carried_out(step.version, error),
            ReadObject::There(_) if step.after.is_null() => {
                Outcome::Unknown(format!("{error}; the {kind} still exists"))
            }
            // The write may still arrive, or be pending on a manager that has lost quorum.
            ReadObject::There(now) if step.is_unchanged_in(&now) => {
                Outcome::Unknown(error.to_string())
            }
            ReadObject::There(_) => Outcome::Unknown(format!(
                "{error}; the {kind} has since changed, so check it before you retry"
            )),
            ReadObject::Gone if matches!(step.target, Target::New(..)) => {
                Outcome::Unknown(format!("{error}; the {kind} does not exist yet"))
            }
            ReadObject::Gone => {
                Outcome::Unknown(format!("{error}; the {kind} has since been removed"))
            }
            ReadObject::Unreadable(why) => Outcome::Unknown(not_read(error, &why)),
        }
    }
}

impl Executor {
    /// Returns true if `now` contains the planned change, and if so adds its spec to the history.
    fn confirms(&self, step: &Step, sent: u64, now: &Document) -> bool {
        let is_done = is_carried_out(step, sent, now);
        if is_done {
            self.keep_spec(step, now);
        }
        is_done
    }

    /// Adds the spec that `step` wrote to the history.
    fn keep_spec(&self, step: &Step, now: &Document) {
        if let Some(spec) = now.written((self.who(), step.change.word())) {
            self.keep(Record::Specs(vec![spec]));
        }
    }
}

/// Returns true if `now` is newer than the version `sent` and contains the planned change.
fn is_carried_out(step: &Step, sent: u64, now: &Document) -> bool {
    !step.after.is_null()
        && now.version > sent
        && match step.change.is_deploy() {
            true => {
                let is_service = step.target.kind() == StackObject::Service.word();
                is_as_written(step, &now.spec) || is_service && is_intact(step, &now.spec)
            }
            false => holds(&step.before, &step.after, &now.spec),
        }
}

/// Returns true if a removal is not part of a stack plan. Removals in stack plans have version 0.
fn is_alone(step: &Step) -> bool {
    step.version > 0
}

fn removed_by_another(step: &Step) -> Outcome {
    Outcome::Outdated(format!("the {} has been removed since it was read", step.target.kind()))
}

fn carried_out(version: u64, error: &EngineError) -> Outcome {
    Outcome::Taken { version, warnings: vec![format!("applied despite an error: {error}")] }
}

fn not_read(error: &EngineError, why: &str) -> String {
    format!("{error}; could not check whether the change was applied ({why})")
}

/// Returns true if the object has not changed since the plan was made.
fn unchanged(step: &Step, now: &Document) -> bool {
    let same_previous =
        step.change != Change::Rollback || now.previous.as_ref() == Some(&step.after);
    now.spec == step.before && same_previous
}

/// Reads an object, distinguishing one that doesn't exist from one that can't be read.
pub async fn find(engine: &Engine, target: &Target) -> ReadObject {
    match read(engine, target).await {
        Ok(document) => ReadObject::There(Box::new(document)),
        Err(error) if error.misses(target.id()) => ReadObject::Gone,
        Err(error) => ReadObject::Unreadable(error.to_string()),
    }
}

/// Reads the current document of `target`.
///
/// # Errors
/// Fails if the request fails or the response can't be parsed.
pub async fn read(engine: &Engine, target: &Target) -> Result<Document, EngineError> {
    let kind = format!("{}s", target.kind());
    let raw = engine.document_of(&kind, target.id()).await?;
    let document = match target {
        Target::Service(_) => Document::read(&raw),
        Target::Node(_) => Document::read_node(&raw),
        Target::Object(kind, _) => Document::read_object(*kind, &raw),
        // The engine also matches ID prefixes, so it may have returned a different object.
        Target::New(_, name) if name_of(&raw) != name => {
            return Err(EngineError::NotFound { said: format!("no {kind} {name}") });
        }
        Target::New(kind, _) => Document::read_object(*kind, &raw),
    };
    let what = format!("GET /{kind}/{}", target.id());
    document.map_err(|said| EngineError::Refusal { what, status: 200, said })
}
