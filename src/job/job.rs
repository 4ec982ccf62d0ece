//! The events of a running task operation, and the context that all operations share.

use serde_json::Value;
use tokio::sync::{mpsc, watch};

use crate::{
    access::shell::ShellStarter,
    action::{audit::AuditRecord, plan::TaskContainer},
    cluster::{AuditResult, ListScope, ServiceId, Task},
    connect::CredentialStore,
    engine::{Engine, EngineError, Output},
    grant::WriteGrant,
};

/// The connections and permissions that task operations use.
#[derive(Clone, Debug)]
pub struct TaskServices {
    pub manager: Engine,
    pub grant: WriteGrant,
    /// Provides node access, the audit log and the permission to enter containers.
    pub shells: ShellStarter,
    /// The registry credentials for a one-off command's image.
    pub credentials: CredentialStore,
}

/// A handle to a running operation. Dropping it cancels the operation.
#[derive(Debug)]
pub struct TaskHandle {
    pub events: mpsc::Receiver<TaskEvent>,
    /// Set to true to cancel the operation, which then cleans up and finishes.
    pub cancel: watch::Sender<bool>,
}

/// One line of a command's output, without its line ending. The text is untrusted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutputLine {
    pub output: Output,
    pub text: Vec<u8>,
}

/// A message from a running operation.
#[derive(Debug)]
pub enum TaskEvent {
    /// Output of a command. `task` names its origin if the command runs in several tasks.
    Lines { task: Option<String>, lines: Vec<OutputLine> },
    /// The number of bytes copied so far, and the total if it is known.
    Progress { done: u64, total: Option<u64> },
    /// A status message.
    Status(String),
    /// A problem that does not end the operation.
    Warning(String),
    /// The operation has ended and cleaned up. This is the last event.
    Finished(TaskOutcome),
}

/// How an operation ended. Each text is a complete message for the user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TaskOutcome {
    /// The restart or the copy succeeded.
    Done(String),
    /// The command exited with this code. For several commands, this is the highest code.
    Exited(u8),
    /// Nothing ran and nothing was changed.
    NotStarted(String),
    /// The operation started and then failed.
    Failed(String),
    /// The operation may or may not have completed.
    Unknown(String),
    Canceled,
}

impl std::fmt::Display for TaskOutcome {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Done(text)
            | Self::NotStarted(text)
            | Self::Failed(text)
            | Self::Unknown(text) => f.write_str(text),
            Self::Exited(code) => write!(f, "the command exited with code {code}"),
            Self::Canceled => f.write_str("interrupted"),
        }
    }
}

/// The state that an operation works with.
pub(super) struct JobContext {
    pub services: TaskServices,
    /// The manager's engine. It may write, and its reads have no overall deadline.
    pub manager: Engine,
    /// The plan's equivalent `docker` command.
    pub command: String,
    events: mpsc::Sender<TaskEvent>,
    canceled: watch::Receiver<bool>,
}

impl JobContext {
    pub fn new(
        services: TaskServices,
        command: String,
        events: mpsc::Sender<TaskEvent>,
        canceled: watch::Receiver<bool>,
    ) -> Self {
        let manager = services.manager.for_writing(&services.grant);
        Self { services, manager, command, events, canceled }
    }

    /// Returns a copy that is not canceled for as long as the returned sender exists.
    pub fn shielded(&self) -> (Self, watch::Sender<bool>) {
        let (sender, canceled) = watch::channel(false);
        (
            Self::new(self.services.clone(), self.command.clone(), self.events.clone(), canceled),
            sender,
        )
    }

    /// Sends an event, waiting while the terminal is busy.
    pub async fn send(&self, event: TaskEvent) {
        let _ = self.events.send(event).await;
    }

    pub async fn warn(&self, message: String) {
        self.send(TaskEvent::Warning(message)).await;
    }

    /// Reports progress, unless the terminal is busy.
    pub fn report_progress(&self, done: u64, total: Option<u64>) {
        let _ = self.events.try_send(TaskEvent::Progress { done, total });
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
    pub async fn node_engine(&self, container: &TaskContainer) -> Result<Engine, TaskOutcome> {
        let TaskContainer { node, name, host, .. } = container;
        match self.unless_canceled(self.services.shells.node_engine(node, name, host)).await {
            Some(engine) => engine.map_err(|error| TaskOutcome::NotStarted(error.to_string())),
            None => Err(TaskOutcome::Canceled),
        }
    }

    /// Lists the tasks of a service.
    pub async fn tasks_of(&self, service: &ServiceId) -> Result<Vec<Task>, EngineError> {
        let scope = ListScope::Services(vec![service.clone()]);
        let mut list = self.manager.tasks(&scope).await?;
        let mut tasks = Vec::new();
        while let Some(batch) = list.next().await? {
            tasks.extend(batch);
        }
        Ok(tasks)
    }

    /// Appends a line to the audit log. A failure is reported and does not stop the operation.
    pub async fn audit(&self, record: &AuditRecord, result: AuditResult, detail: &str) {
        let shells = &self.services.shells;
        if let Some(error) =
            shells.audit.record_async(&shells.swarm, record.clone(), result, detail).await
        {
            self.warn(format!("can't write to the audit log: {error}")).await;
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

/// Returns the audit result of a request that failed with `error`.
pub(super) fn result_of(error: &EngineError) -> AuditResult {
    if error.is_outcome_unknown() { AuditResult::Unknown } else { AuditResult::Rejected }
}
