//! The events of a running job, and the context through which every job writes and reports.

use std::convert::Infallible;

use serde_json::Value;
use skep_action::{
    audit::{AuditRecord, Audited},
    plan::TaskContainer,
};
use skep_cluster::{AuditResult, ServiceId, Task, grant::WriteGrant, volumes::VolumeContent};
use skep_engine::{Engine, EngineError, Output, connect::CredentialStore};
use tokio::sync::{mpsc, watch};

use super::{CopyProgress, JobOutcome};
use crate::access::shell::ShellStarter;

/// The connections and permissions that task operations use.
#[derive(Clone, Debug)]
pub struct JobServices {
    /// The manager in use, which changes after a failover.
    pub manager: watch::Receiver<Engine>,
    pub grant: WriteGrant,
    /// Provides node access, the audit log and the permission to enter containers.
    pub shells: ShellStarter,
    /// The registry credentials for a one-off command's image.
    pub credentials: CredentialStore,
}

/// One line of a command's output, without its line ending. The text is untrusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputLine {
    pub output: Output,
    pub text: Vec<u8>,
}

/// A message from a running operation.
#[derive(Debug)]
pub enum JobEvent {
    /// Output of a command. `task` names its origin if the command runs in several tasks.
    Lines {
        task: Option<String>,
        lines: Vec<OutputLine>,
    },
    Progress(CopyProgress),
    /// What has been read from a volume. The job has yet to clean up.
    Content(VolumeContent),
    /// A status message.
    Status(String),
    /// A problem that does not end the operation.
    Warning(String),
    /// The operation has ended and cleaned up. This is the last event.
    Finished(JobOutcome),
}

/// What a job's writes have left in the cluster so far.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Footprint {
    Untouched,
    Changed,
    /// The result of the last write is unknown.
    Uncertain,
    Undone,
}

/// The state that a job works with.
#[derive(Clone)]
pub(super) struct JobContext {
    pub services: JobServices,
    /// The plan's equivalent `docker` command.
    pub command: String,
    events: mpsc::Sender<JobEvent>,
    canceled: watch::Receiver<bool>,
    footprint: watch::Sender<Footprint>,
}

impl JobContext {
    pub fn new(
        services: JobServices,
        command: String,
        events: mpsc::Sender<JobEvent>,
        canceled: watch::Receiver<bool>,
    ) -> Self {
        let footprint = watch::Sender::new(Footprint::Untouched);
        Self { services, command, events, canceled, footprint }
    }

    /// Returns the current manager's engine. It may write, and its reads have no overall deadline.
    pub fn manager(&self) -> Engine {
        self.services.manager.borrow().for_writing(&self.services.grant)
    }

    /// Waits until another manager has taken over from `manager`.
    pub async fn until_replaced(&self, manager: &Engine) {
        let mut current = self.services.manager.clone();
        let is_replaced =
            current.wait_for(|new| new.endpoint() != manager.endpoint()).await.is_ok();
        if !is_replaced {
            std::future::pending().await
        }
    }

    /// Reports each failover for as long as the job runs.
    pub async fn report_failovers(&self) -> Infallible {
        loop {
            let lost = self.manager();
            self.until_replaced(&lost).await;
            let next = self.manager();
            let message = format!(
                "{} is not responding. Continuing with {}.",
                lost.endpoint(),
                next.endpoint()
            );
            self.warn(message).await;
        }
    }

    /// Returns a copy that is not canceled for as long as the returned sender exists.
    pub fn shielded(&self) -> (Self, watch::Sender<bool>) {
        let (sender, canceled) = watch::channel(false);
        (Self { canceled, ..self.clone() }, sender)
    }

    /// Sends an event, waiting while the terminal is busy.
    pub async fn send(&self, event: JobEvent) {
        let _ = self.events.send(event).await;
    }

    pub async fn warn(&self, message: String) {
        self.send(JobEvent::Warning(message)).await;
    }

    /// Reports progress, unless the terminal is busy.
    pub fn report_progress(&self, progress: CopyProgress) {
        let _ = self.events.try_send(JobEvent::Progress(progress));
    }

    /// Awaits `future`. Returns `None` if the operation is canceled first.
    pub async fn unless_canceled<T>(&self, future: impl Future<Output = T>) -> Option<T> {
        let mut canceled = self.canceled.clone();
        let cancellation = async move { drop(canceled.wait_for(|canceled| *canceled).await) };
        tokio::select! {
            biased;
            () = cancellation => None,
            output = future => Some(output),
        }
    }

    /// Connects to the node that runs `container`. The engine is read-only.
    pub async fn node_engine(&self, container: &TaskContainer) -> Result<Engine, JobOutcome> {
        let TaskContainer { node, name, host, .. } = container;
        match self.unless_canceled(self.services.shells.node_engine(node, name, host)).await {
            Some(engine) => engine.map_err(|error| JobOutcome::NotStarted(error.to_string())),
            None => Err(JobOutcome::Canceled),
        }
    }

    /// Performs a read on the manager, and repeats it if another manager takes over meanwhile.
    pub async fn read<F: Future>(&self, read: impl Fn(Engine) -> F) -> F::Output {
        loop {
            let manager = self.manager();
            tokio::select! {
                result = read(manager.clone()) => return result,
                () = self.until_replaced(&manager) => {}
            }
        }
    }

    /// Lists the tasks of a service.
    pub async fn tasks_of(&self, service: &ServiceId) -> Result<Vec<Task>, EngineError> {
        self.read(|manager| async move { manager.tasks_of(service).await }).await
    }

    /// Appends a line about an earlier write to the audit log.
    pub async fn audit(&self, record: &AuditRecord, result: AuditResult, detail: &str) {
        let shells = &self.services.shells;
        let error = shells.audit.record_async(&shells.swarm, record.clone(), result, detail).await;
        self.report_audit_error(error).await;
    }

    /// Performs `work`, and records it in the audit log before and after.
    pub async fn audited<T: Audited>(
        &self,
        record: &AuditRecord,
        work: impl Future<Output = T>,
    ) -> T {
        let shells = &self.services.shells;
        let (outcome, error) = shells.audit.write(&shells.swarm, record.clone(), work).await;
        self.report_audit_error(error).await;
        outcome
    }

    /// A broken audit log is reported, and does not stop the operation.
    async fn report_audit_error(&self, error: Option<String>) {
        if let Some(error) = error {
            self.warn(format!("can't write to the audit log: {error}")).await;
        }
    }

    /// Sends one audited write, and remembers what it has left in the cluster.
    pub async fn write<T>(
        &self,
        record: &AuditRecord,
        write: impl Future<Output = Result<T, EngineError>>,
    ) -> Result<T, EngineError> {
        let write = Box::pin(write);
        let tracked = async {
            // The caller may drop this future while the request is in flight.
            let before = self.footprint.send_replace(Footprint::Uncertain);
            let result = write.await;
            self.footprint.send_replace(match &result {
                Ok(_) => Footprint::Changed,
                Err(error) if error.is_outcome_unknown() => Footprint::Uncertain,
                Err(_) => before,
            });
            result
        };
        self.audited(record, tracked).await
    }

    /// Records that the job has observed that its writes are reverted.
    pub fn mark_undone(&self) {
        if *self.footprint.borrow() != Footprint::Untouched {
            self.footprint.send_replace(Footprint::Undone);
        }
    }

    /// Returns the outcome of a job that fails now, judging by what its writes have left.
    pub fn failure(&self, reason: String) -> JobOutcome {
        match *self.footprint.borrow() {
            Footprint::Untouched => JobOutcome::NotStarted(reason),
            Footprint::Changed => JobOutcome::Partial(reason),
            Footprint::Uncertain => JobOutcome::Unknown(reason),
            Footprint::Undone => JobOutcome::Undone(reason),
        }
    }

    /// Returns the audit record for the plan's `action` on the objects in `fields`.
    pub fn record(&self, action: &'static str, fields: Vec<(&'static str, Value)>) -> AuditRecord {
        AuditRecord { fields, ..AuditRecord::new(action, self.command.clone()) }
    }

    /// Returns the audit record for the plan's `action` on a task's container.
    pub fn container_record(&self, action: &'static str, container: &TaskContainer) -> AuditRecord {
        let fields = [
            ("task", container.name.as_str()),
            ("task_id", container.task.as_str()),
            ("service_id", container.service.as_str()),
            ("node", container.host.as_str()),
            ("node_id", container.node.as_str()),
            ("container", &*container.id),
        ];
        self.record(action, fields.into_iter().map(|(key, value)| (key, value.into())).collect())
    }
}
