//! Carrying an approved plan out: one write a step, never twice.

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
    /// The object was read back and contains the planned change; it now has this version.
    Taken {
        /// The version after the write.
        version: u64,
        /// Warnings of the engine.
        warnings: Vec<String>,
    },
    /// Someone else changed the same object, so that the plan is no longer accurate.
    Conflict(Box<Document>),
    /// Someone else has made what was to be made, or removed what was to be changed: so the plan is no longer
    /// accurate, and nothing was changed.
    Outdated(String),
    /// The engine refused, with its message: nothing was changed.
    Refused(String),
    /// The answer was lost, was no verdict, or does not agree with the object as it was read back.
    Unknown(String),
}

/// Time for tasks to end that still use a network: longer than most stop grace periods.
const TASKS_END: Duration = Duration::from_secs(90);

/// Time for which an object that was removed may still be listed.
const LISTED_ON: Duration = Duration::from_secs(15);

/// Progress of a step.
#[derive(Clone, Debug, PartialEq)]
pub enum StepEvent {
    /// The write could not be recorded in the audit file, for this reason. It continues.
    Unrecorded(String),
    /// Its outcome.
    Ended(Outcome),
}

/// Waits before a read that failed is tried again: a Swarm elects a leader in some seconds.
const READ_AGAIN: [Duration; 3] =
    [Duration::from_millis(300), Duration::from_millis(700), Duration::from_secs(2)];

/// An engine that is well says at once which Swarm it is of.
const GREETS: Duration = Duration::from_secs(1);

/// Writes. Exists only where a [`WriteGrant`] was minted: it takes nothing but approved plans of the
/// grant's cluster, and the engine it holds is the only one whose transport lets a POST out.
pub struct Executor {
    engine: Engine,
    grant: WriteGrant,
    pub(super) audit: Audit,
    cluster: String,
    /// Keeps the specs that were written.
    keeper: Option<HistoryWriter>,
    /// Where deploys are noted while they are under way.
    versions: Versions,
}

impl Executor {
    /// An executor over an engine of the grant's cluster, which is `cluster` in the audit.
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

    /// Has the specs that it writes kept, with who wrote them, and notes its deploys.
    #[must_use]
    pub fn keeping(self, keeper: HistoryWriter, versions: Versions) -> Self {
        Self { keeper: Some(keeper), versions, ..self }
    }

    /// Notes a deploy that is about to begin. It goes on without: the audit has each of its writes as well.
    pub(super) fn note_deploy(
        &self,
        stack: &str,
        deploy: &StackDeploy,
        steps: &[Step],
    ) -> Option<DeployNote> {
        let writes = steps.iter().map(Step::title).collect();
        self.versions.begin_deploy(&self.cluster, stack, deploy, writes).unwrap_or_else(|error| {
            tracing::error!(%error, "a deploy can't be noted");
            None
        })
    }

    /// Through which engine.
    pub fn endpoint(&self) -> String {
        self.engine.endpoint().to_string()
    }

    /// Carries out a plan step by step. `each` gets the outcome of every step, and is told once if
    /// the audit file is incomplete. When the link is lost, a write in flight is no longer awaited:
    /// its outcome is unknown, and the rest is not sent.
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

    /// One step: recorded before and after, and sent unless the link was lost before.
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
            Outcome::Refused("nothing was sent: the link was lost before".into())
        } else {
            record(self.record(step, AuditResult::Sent, ""), each);
            tokio::select! {
                outcome = self.step(step) => outcome,
                () = &mut link_over => {
                    *lost = true;
                    let endpoint = self.endpoint();
                    Outcome::Unknown(format!("{endpoint}: the link ended under the write"))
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
            Outcome::Conflict(_) => (AuditResult::Conflict, "nothing was sent again".into()),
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

    /// The engine, to read with.
    pub(super) fn engine(&self) -> &Engine {
        &self.engine
    }

    /// The user for whom it writes.
    pub fn who(&self) -> &str {
        self.audit.who()
    }

    /// Has specs kept.
    pub(super) fn keep(&self, kept: Record) {
        if let Some(keeper) = &self.keeper {
            keeper.keep(&self.cluster, kept, jiff::Timestamp::now().into());
        }
    }

    /// Why a plan of this cluster must not be carried out here: it is another one's, or the engine answers for
    /// another Swarm than the one that was planned for. One that does not tell is taken at its word.
    pub(super) async fn is_elsewhere(&self, cluster: ClusterNo, planned: &str) -> Option<String> {
        if cluster != self.grant.cluster() {
            return Some(NotApproved::OtherCluster.to_string());
        }
        // An engine that hangs would not answer later either: the write goes ahead and shows it.
        let id = tokio::time::timeout(GREETS, self.engine.swarm_id()).await;
        let id = id.ok().and_then(Result::ok).unwrap_or_default();
        if self.cluster == self.endpoint() {
            return None;
        }
        let planned = if planned.is_empty() { &self.cluster } else { planned };
        // The Swarm may have been exchanged before this link, or since.
        let other = [&self.cluster, &id].into_iter().find(|id| !id.is_empty() && *id != planned)?;
        let id: String = other.chars().take(12).collect();
        Some(format!("{} answers for another Swarm now ({id})", self.endpoint()))
    }

    async fn step(&self, step: &Step) -> Outcome {
        // The engine removes a service whatever its version is, so its spec is compared here first.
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
        // Twice: a service changes its version also when the engine only notes an update's progress.
        // Then the spec is as the user saw it, and the same write may go out with the new version.
        for _ in 0..5 {
            match self.write(step, version).await {
                Ok(warnings) => return self.taken(step, version, warnings).await,
                Err(error @ EngineError::OutOfSequence) => match self.find(step).await {
                    ReadObject::There(now) if unchanged(step, &now) => version = now.version,
                    // The first of two: something in between sent it twice.
                    ReadObject::There(now) if self.confirms(step, version, &now) => {
                        return carried_out(now.version, &error);
                    }
                    ReadObject::There(now) => return Outcome::Conflict(now),
                    ReadObject::Gone => return removed_by_another(step),
                    ReadObject::Unreadable(why) => return Outcome::Unknown(not_read(&error, &why)),
                },
                Err(error) if step.after.is_null() && error.misses(step.target.id()) => {
                    let said = "somebody else had removed it already".to_owned();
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

    /// A refusal, which may come of what someone else did: it is there by now, or gone.
    async fn refused(&self, step: &Step, error: &EngineError) -> Outcome {
        let kind = step.target.kind();
        let is_new = matches!(step.target, Target::New(..));
        let is_not_found = matches!(error, EngineError::NotFound { .. });
        if is_new || is_not_found {
            match self.find(step).await {
                ReadObject::There(_) if is_new => {
                    let said = format!("someone else has made the {kind} meanwhile");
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

    /// Removes a network, which the engine refuses while tasks that end still use it.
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

    /// Reads the object, also through an election.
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

    /// The answer says that the write was carried out, but it need not come from the engine: only
    /// the object itself is proof.
    async fn taken(&self, step: &Step, sent: u64, mut warnings: Vec<String>) -> Outcome {
        let kind = step.target.kind();
        let mut found = self.find(step).await;
        // A manager lists a network for longer than the Swarm has it: until the last task on it has ended.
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
                format!("the answer says accepted, but there is no such {kind}")
            }
            ReadObject::Gone => format!("accepted, but the {kind} is gone since"),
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
                format!("the answer says accepted, but the {kind} is still there")
            }
            ReadObject::There(now) if step.is_unchanged_in(&now) => {
                format!("the answer says accepted, but the {kind} is as it was before")
            }
            ReadObject::There(now) => format!(
                "accepted, but the {kind} has another spec than planned ({}): changed by someone else",
                difference(&step.after, &now.spec)
            ),
            ReadObject::Unreadable(why) => {
                format!("accepted, but the {kind} can't be read back: {why}")
            }
        })
    }

    /// The write may have been carried out: reads the object back and says which. Never sends again.
    async fn read_back(&self, step: &Step, sent: u64, error: &EngineError) -> Outcome {
        let kind = step.target.kind();
        match self.find(step).await {
            ReadObject::There(now) if self.confirms(step, sent, &now) => {
                carried_out(now.version, error)
            }
            ReadObject::Gone if step.after.is_null() => carried_out(step.version, error),
            ReadObject::There(_) if step.after.is_null() => {
                Outcome::Unknown(format!("{error}; the {kind} is still there"))
            }
            // It may still arrive, or be in the hands of a manager that lost its quorum.
            ReadObject::There(now) if step.is_unchanged_in(&now) => {
                Outcome::Unknown(error.to_string())
            }
            ReadObject::There(_) => Outcome::Unknown(format!(
                "{error}; the {kind} has since got another spec: look at it before you try again"
            )),
            ReadObject::Gone if matches!(step.target, Target::New(..)) => {
                Outcome::Unknown(format!("{error}; there is no such {kind} so far"))
            }
            ReadObject::Gone => Outcome::Unknown(format!("{error}; the {kind} is gone since")),
            ReadObject::Unreadable(why) => Outcome::Unknown(not_read(error, &why)),
        }
    }
}

impl Executor {
    /// Whether an object, as it was read back, contains the planned change. Then its spec is kept.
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

/// Whether an object, read after a write to the version `sent`, contains the planned change.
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

/// Whether a removal was planned by itself. The removals of a stack's plan have version 0.
fn is_alone(step: &Step) -> bool {
    step.version > 0
}

fn removed_by_another(step: &Step) -> Outcome {
    Outcome::Outdated(format!("the {} was removed by someone else", step.target.kind()))
}

fn carried_out(version: u64, error: &EngineError) -> Outcome {
    Outcome::Taken { version, warnings: vec![format!("carried out, though: {error}")] }
}

fn not_read(error: &EngineError, why: &str) -> String {
    format!("{error}; it is not known whether it was carried out ({why})")
}

/// Whether the object is still as it was when the plan was made.
fn unchanged(step: &Step, now: &Document) -> bool {
    let same_previous =
        step.change != Change::Rollback || now.previous.as_ref() == Some(&step.after);
    now.spec == step.before && same_previous
}

/// Reads an object back.
pub async fn find(engine: &Engine, target: &Target) -> ReadObject {
    match read(engine, target).await {
        Ok(document) => ReadObject::There(Box::new(document)),
        Err(error) if error.misses(target.id()) => ReadObject::Gone,
        Err(error) => ReadObject::Unreadable(error.to_string()),
    }
}

/// Reads the document of what is to be written to.
///
/// # Errors
/// What the engine says.
pub async fn read(engine: &Engine, target: &Target) -> Result<Document, EngineError> {
    let kind = format!("{}s", target.kind());
    let raw = engine.document_of(&kind, target.id()).await?;
    let document = match target {
        Target::Service(_) => Document::read(&raw),
        Target::Node(_) => Document::read_node(&raw),
        Target::Object(kind, _) => Document::read_object(*kind, &raw),
        // The engine takes the beginning of an id as well.
        Target::New(_, name) if name_of(&raw) != name => {
            return Err(EngineError::NotFound { said: format!("no {kind} {name}") });
        }
        Target::New(kind, _) => Document::read_object(*kind, &raw),
    };
    let what = format!("GET /{kind}/{}", target.id());
    document.map_err(|said| EngineError::Refusal { what, status: 200, said })
}
