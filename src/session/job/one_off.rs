//! Runs a command once in a temporary service, and removes that service afterward.
//!
//! The request that creates the service is never repeated. If its response is lost, the service is
//! looked up by its unique name.

use std::time::{Duration, Instant};

use serde_json::{Value, json};
use skep_action::{
    audit::{AuditRecord, Audited},
    execute::find,
    plan::{
        ReadBack, Target,
        task::{Invocation, OneOff},
    },
    spec::StackObject,
};
use skep_base::text::shell_quote;
use skep_cluster::{AuditResult, ServiceId, Task, TaskState, spec::same_spec};
use skep_engine::EngineError;
use tokio::sync::watch;

use super::{
    context::{JobContext, JobEvent},
    one_off_log::{LogState, forward_log},
};
use crate::job::JobOutcome;

const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// How many times the service is looked up after it was created.
const LOOKUP_ATTEMPTS: u32 = 10;
/// How long the task may remain unschedulable, or its stop unconfirmed.
const STUCK_TIMEOUT: Duration = Duration::from_secs(30);
/// How long the manager may be unreachable before skep stops waiting for the command.
const RECONNECT_TIMEOUT: Duration = Duration::from_secs(120);
/// How long an engine may take to report the entrypoint of the image.
const ENTRYPOINT_TIMEOUT: Duration = Duration::from_secs(3);

/// The reason why waiting for the command ended.
enum End {
    /// Nothing more will be learned about the command, so the service can be removed.
    Settled(JobOutcome),
    /// The manager is unreachable. The command may be running, so the service must stay.
    Disconnected(EngineError),
}

pub(super) async fn run(context: &JobContext, one_off: &OneOff) -> JobOutcome {
    let name = &one_off.name;
    let mut record = context.record("run", vec![("service", name.as_str().into())]);
    let id = match create(context, one_off, &record).await {
        Ok(id) => id,
        Err(outcome) => return outcome,
    };
    let (state, states) = watch::channel(LogState::Waiting);
    let follow = async {
        let waiting = async {
            let end = wait_for_exit(context, &id, &state).await;
            let is_reachable = matches!(end, End::Settled(_));
            state.send_modify(|state| state.finish(is_reachable));
            end
        };
        tokio::join!(waiting, forward_log(context, states)).0
    };
    let end = context.unless_canceled(follow).await.unwrap_or(End::Settled(JobOutcome::Canceled));
    record.fields.push(("service_id", id.as_str().into()));
    let outcome = match end {
        End::Settled(outcome) => outcome,
        End::Disconnected(error) => {
            context.audit(&record, AuditResult::Disconnected, &error.to_string()).await;
            return JobOutcome::Unknown(format!("{error}. {}", may_be_running(name)));
        }
    };
    let (result, detail) = match &outcome {
        JobOutcome::Exited(code) => {
            record.fields.push(("exit", (*code).into()));
            (AuditResult::Exited, "")
        }
        // A command is audited like a shell, which has no result `unknown`.
        JobOutcome::Unknown(reason) => (AuditResult::Disconnected, reason.as_str()),
        JobOutcome::NotStarted(reason) => (AuditResult::Rejected, reason.as_str()),
        other => (other.audit_result(), ""),
    };
    context.audit(&record, result, detail).await;
    remove(context, name, &id).await;
    outcome
}

fn may_be_running(name: &str) -> String {
    format!("The command may be running. Check the service {name} before you retry.")
}

/// Checks that the plan is still valid, and returns the registry credentials to send.
async fn prepare(context: &JobContext, one_off: &OneOff) -> Result<Option<String>, JobOutcome> {
    let credentials = match context.services.credentials.lookup(&one_off.image).await {
        Ok(credentials) => credentials.map(|auth| auth.header().to_owned()),
        Err(error) => {
            context.warn(format!("continuing without registry credentials: {error}")).await;
            None
        }
    };
    // Finding the service by its ID also proves that the engine still serves the same Swarm.
    let planned = json!({ "TaskTemplate": one_off.source_template });
    let reason = match find(&context.manager(), &Target::Service(one_off.source.clone())).await {
        ReadBack::Found(current) => {
            if same_spec(&planned, &json!({ "TaskTemplate": current.spec["TaskTemplate"] })) {
                return Ok(credentials);
            }
            "the service has changed since the plan was made".to_owned()
        }
        ReadBack::NotFound => "the service no longer exists".to_owned(),
        ReadBack::Unreadable(reason) => reason,
    };
    Err(JobOutcome::NotStarted(format!("the command was not started: {reason}")))
}

/// Reads the image's entrypoint on the command's node, or else on the manager.
async fn image_entrypoint(context: &JobContext, one_off: &OneOff) -> Option<Vec<String>> {
    let on_node = async {
        let engine = context.services.shells.nodes.engine(one_off.node.as_ref()?).await.ok()?;
        engine.image_entrypoint(&one_off.image).await.ok()
    };
    if let Ok(Some(entrypoint)) = tokio::time::timeout(ENTRYPOINT_TIMEOUT, on_node).await {
        return Some(entrypoint);
    }
    let manager = context.manager();
    let on_manager = manager.image_entrypoint(&one_off.image);
    tokio::time::timeout(ENTRYPOINT_TIMEOUT, on_manager).await.ok()?.ok()
}

/// Returns the spec to create, with the command adapted to the image's entrypoint.
async fn final_spec(context: &JobContext, one_off: &OneOff) -> Value {
    let mut spec = one_off.spec.clone();
    if let Some(command) = &one_off.image_arguments
        && let Some(entrypoint) = image_entrypoint(context, one_off).await
        && let Some(Value::Object(container)) = spec.pointer_mut("/TaskTemplate/ContainerSpec")
    {
        let invocation = Invocation::new(&entrypoint, command);
        invocation.apply(container);
        if matches!(invocation, Invocation::Direct(_)) {
            let message = "skipping the image's entrypoint, which ignores its arguments";
            context.send(JobEvent::Status(message.to_owned())).await;
        }
    }
    spec
}

/// Creates the service and returns its ID. Once the request is sent, a cancellation waits for the
/// result, because the service could not be removed otherwise.
async fn create(
    context: &JobContext,
    one_off: &OneOff,
    record: &AuditRecord,
) -> Result<ServiceId, JobOutcome> {
    let spec = context.unless_canceled(final_spec(context, one_off)).await;
    let spec = spec.ok_or(JobOutcome::Canceled)?;
    let prepared = context.unless_canceled(prepare(context, one_off)).await;
    let credentials = prepared.ok_or(JobOutcome::Canceled)??;
    let creation = send_creation(context, one_off, &spec, credentials.as_deref());
    match context.audited(record, Box::pin(creation)).await {
        Creation::Found(id) => Ok(id),
        Creation::Rejected(error) => {
            Err(JobOutcome::NotStarted(format!("the command was not started: {error}")))
        }
        Creation::Unknown(reason) => {
            Err(JobOutcome::Unknown(format!("{reason}. {}", may_be_running(&one_off.name))))
        }
    }
}

/// What has become of the request that creates the service.
enum Creation {
    Found(ServiceId),
    Rejected(EngineError),
    Unknown(String),
}

impl Audited for Creation {
    fn audit_entry(&self) -> (AuditResult, String) {
        match self {
            Self::Found(_) => (AuditResult::Applied, String::new()),
            Self::Rejected(error) => (AuditResult::Rejected, error.to_string()),
            Self::Unknown(reason) => (AuditResult::Unknown, reason.clone()),
        }
    }
}

async fn send_creation(
    context: &JobContext,
    one_off: &OneOff,
    spec: &Value,
    credentials: Option<&str>,
) -> Creation {
    let reason = match context.manager().create("services", spec, credentials).await {
        Ok(_) => "the service was created but can't be read back".to_owned(),
        // A name conflict means that a proxy has sent the request twice.
        Err(error @ EngineError::Api { status: 409, .. }) => error.to_string(),
        Err(error) if error.is_outcome_unknown() => error.to_string(),
        Err(error) => return Creation::Rejected(error),
    };
    let target = Target::New(StackObject::Service, one_off.name.clone());
    for _ in 0..LOOKUP_ATTEMPTS {
        if let ReadBack::Found(document) = find(&context.manager(), &target).await {
            return Creation::Found(document.target.id().into());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Creation::Unknown(reason)
}

/// Polls the service's task until it ends, and announces it on `log` once it has a log.
async fn wait_for_exit(
    context: &JobContext,
    service: &ServiceId,
    log: &watch::Sender<LogState>,
) -> End {
    let unknown = |reason: &str| {
        End::Settled(JobOutcome::Unknown(format!("{reason}, so the command's result is unknown")))
    };
    let mut first: Option<Task> = None;
    let mut read_at = Instant::now();
    let mut changed_at = Instant::now();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let tasks = match context.tasks_of(service).await {
            Ok(tasks) => tasks,
            Err(EngineError::NotFound { .. }) => return unknown("the service was removed"),
            Err(error) if read_at.elapsed() > RECONNECT_TIMEOUT => return End::Disconnected(error),
            Err(_) => continue,
        };
        read_at = Instant::now();
        let task = match (&first, tasks.as_slice()) {
            (None, []) => continue,
            (None, [task]) => task,
            (Some(first), [task]) if task.id == first.id => task,
            // Removing the service at once keeps a second task from running the command again.
            _ => return unknown("the task was replaced or deleted"),
        };
        let previous = first.replace(task.clone());
        if previous.as_ref().is_none_or(|previous| previous.version != task.version) {
            changed_at = Instant::now();
        }
        let has_log = task.state == TaskState::Running
            || task.state.is_terminal() && task.container.is_some();
        if has_log && *log.borrow() == LogState::Waiting {
            log.send_replace(LogState::Running(task.id.clone()));
        }
        if task.state.is_terminal() {
            return End::Settled(outcome_of(task));
        }
        let is_unschedulable = task.state == TaskState::Pending && !task.err.is_empty();
        if is_unschedulable && previous.is_none_or(|previous| previous.err != task.err) {
            context.send(JobEvent::Status(format!("waiting for a node: {}", task.err))).await;
        }
        if is_unschedulable && changed_at.elapsed() > STUCK_TIMEOUT {
            let reason = format!("the command was not started: {}", task.err);
            return End::Settled(JobOutcome::NotStarted(reason));
        }
        if !task.is_wanted()
            && changed_at.elapsed() > task.spec.stop_grace.saturating_add(STUCK_TIMEOUT)
        {
            return unknown("the task's node is down");
        }
    }
}

/// Interprets a task that is in a terminal state.
fn outcome_of(task: &Task) -> JobOutcome {
    let was_rejected = task.state == TaskState::Rejected && !task.was_evicted();
    match (&task.state, task.exit_code) {
        (TaskState::Complete, _) => JobOutcome::Exited(0),
        _ if was_rejected || task.never_started() => {
            JobOutcome::NotStarted(format!("the command was not started: {}", task.err))
        }
        (TaskState::Failed, Some(code @ 1..)) => {
            JobOutcome::Exited(u8::try_from(code).unwrap_or(u8::MAX))
        }
        (state, _) => {
            let reason = if task.err.is_empty() { &task.message } else { &task.err };
            JobOutcome::Unknown(format!(
                "the command may not have finished. Its task ended in state {state}: {reason}"
            ))
        }
    }
}

async fn remove(context: &JobContext, name: &str, id: &ServiceId) {
    let record = AuditRecord::new("remove", format!("docker service rm {}", shell_quote(name)))
        .with("service", name)
        .with("service_id", id.as_str());
    let remove = async {
        let result = context.manager().remove("services", id.as_str()).await;
        let target = Target::Service(id.clone());
        let is_gone =
            result.is_err() && find(&context.manager(), &target).await == ReadBack::NotFound;
        if is_gone { Ok(()) } else { result }
    };
    if let Err(error) = context.write(&record, remove).await {
        let hint = format!("Run '{}'.", record.command);
        context.warn(format!("can't remove the temporary service: {error}. {hint}")).await;
    }
}
