//! The audit log: an append-only JSON Lines file that records every write that skep sends.

use std::{io, path::PathBuf};

use serde_json::{Value, json};
use skep_base::text::{sanitize_json, shell_quote};
use skep_cluster::{AuditResult, spec::HiddenValues};
use skep_engine::EngineError;
use skep_state::{DISK, append_lines};

use super::plan::{
    HostShellPlan, Outcome, PluginPlan, ShellPlan, Step, SwarmChange, Target,
    cleanup::{Removal, RemovalOutcome, StoredObject},
};
use crate::spec::StackObject;

/// Version of the line format. Lines written by skep 0.1.0 have the same fields, except `format`.
const FORMAT: u32 = 1;

/// Appends records to the audit log.
#[derive(Clone, Debug)]
pub struct Audit {
    path: PathBuf,
    user: String,
}

/// The result of a shell session or a plugin, as recorded in the audit log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShellRecord {
    /// How the session ended.
    pub result: AuditResult,
    /// The exit code, if known.
    pub exit: Option<i64>,
    /// The reason why the session ended.
    pub detail: String,
}

/// The fields that all audit lines of one operation share.
#[derive(Clone, Debug)]
pub struct AuditRecord {
    pub action: String,
    /// The equivalent `docker` command.
    pub command: String,
    /// Further fields, such as those that identify the target.
    pub fields: Vec<(&'static str, Value)>,
    /// The values that the command and the engine's response must not repeat.
    pub hidden: HiddenValues,
}

/// The outcome of a write, as the audit log records it.
pub trait Audited {
    /// Returns the result and its detail.
    fn audit_entry(&self) -> (AuditResult, String);
}

impl<T> Audited for Result<T, EngineError> {
    fn audit_entry(&self) -> (AuditResult, String) {
        match self {
            Ok(_) => (AuditResult::Applied, String::new()),
            Err(error) if error.is_outcome_unknown() => (AuditResult::Unknown, error.to_string()),
            Err(error) => (AuditResult::Rejected, error.to_string()),
        }
    }
}

impl Audited for Outcome {
    fn audit_entry(&self) -> (AuditResult, String) {
        match self {
            Self::Applied { warnings, .. } => (AuditResult::Applied, warnings.join("; ")),
            Self::Conflict(_) => (AuditResult::Conflict, "the write was not retried".into()),
            Self::Outdated(reason) => (AuditResult::Conflict, reason.clone()),
            Self::Rejected(reason) => (AuditResult::Rejected, reason.clone()),
            Self::Unknown(reason) => (AuditResult::Unknown, reason.clone()),
        }
    }
}

impl Audited for RemovalOutcome {
    fn audit_entry(&self) -> (AuditResult, String) {
        let result = match self {
            Self::Removed => AuditResult::Applied,
            Self::Conflict(_) => AuditResult::Conflict,
            Self::Rejected(_) => AuditResult::Rejected,
            Self::Unknown(_) => AuditResult::Unknown,
        };
        (result, self.error().unwrap_or_default().to_owned())
    }
}

impl AuditRecord {
    pub fn new(action: &str, command: String) -> Self {
        Self {
            action: action.to_owned(),
            command,
            fields: Vec::new(),
            hidden: HiddenValues::default(),
        }
    }

    /// Adds a field.
    #[must_use]
    pub fn with(mut self, key: &'static str, value: impl Into<Value>) -> Self {
        self.fields.push((key, value.into()));
        self
    }
}

impl From<&Step> for AuditRecord {
    fn from(step: &Step) -> Self {
        let kind = step.target.kind();
        let record = Self::new(step.change.audit_name(), step.stored_command());
        let record = Self { hidden: step.hidden_values(), ..record }
            .with("version", step.version)
            .with("diff", json!(step.audit_diff()))
            .with(kind, step.name.as_str());
        let id_key = match step.target {
            Target::New(..) => return record,
            Target::Node(_) => "node_id",
            Target::Service(_) | Target::Object(StackObject::Service, _) => "service_id",
            Target::Object(StackObject::Network, _) => "network_id",
            Target::Object(StackObject::Secret, _) => "secret_id",
            Target::Object(StackObject::Config, _) => "config_id",
        };
        record.with(id_key, step.target.id())
    }
}

/// The input and output of a shell are never recorded.
impl From<&ShellPlan> for AuditRecord {
    fn from(shell: &ShellPlan) -> Self {
        let record = Self::new("shell", shell.display_command());
        let record = Self { hidden: shell.hidden.clone(), ..record }
            .with("task", shell.name.as_str())
            .with("task_id", shell.task.as_str())
            .with("service_id", shell.service.as_str())
            .with("node", shell.host.as_str())
            .with("node_id", shell.node.as_str())
            .with("container", &*shell.container);
        match &shell.debug_image {
            Some(image) => record.with("debug_image", image.as_str()),
            None => record,
        }
    }
}

impl From<&HostShellPlan> for AuditRecord {
    fn from(shell: &HostShellPlan) -> Self {
        Self::new("node shell", format!("ssh {}", shell_quote(&shell.host)))
            .with("node", shell.host.as_str())
            .with("node_id", shell.node.as_str())
    }
}

impl From<&PluginPlan> for AuditRecord {
    fn from(plugin: &PluginPlan) -> Self {
        // A field such as `service` would make readers take the line for a write to that object.
        let (kind, name) = plugin.target.clone().unzip();
        Self::new("plugin", plugin.display_command())
            .with("plugin", plugin.name.as_str())
            .with("target_kind", kind)
            .with("target", name)
    }
}

impl From<&Removal> for AuditRecord {
    fn from(removal: &Removal) -> Self {
        let record = |kind: &'static str| {
            Self::new(&format!("remove {kind}"), removal.command())
                .with("node", removal.host.as_str())
                .with("node_id", removal.node.as_str())
                .with(kind, removal.name())
        };
        match &removal.object {
            StoredObject::Image(image) => record("image").with("image_id", &*image.id),
            StoredObject::Volume(_) => record("volume"),
            StoredObject::Container(container) => {
                record("container").with("container_id", &*container.id)
            }
            StoredObject::BuildCache { .. } => record("cache"),
        }
    }
}

/// The record contains no token or key.
impl From<&SwarmChange> for AuditRecord {
    fn from(change: &SwarmChange) -> Self {
        let (action, field, value) = match change {
            SwarmChange::RotateToken { role, .. } => ("rotate join token", "role", role.as_str()),
            SwarmChange::Unlock { endpoint, .. } => ("unlock", "endpoint", endpoint.as_str()),
        };
        Self::new(action, change.command()).with(field, value)
    }
}

impl Audit {
    /// Creates an audit log that appends to `path`. `user` is the person who runs skep.
    pub fn new(path: PathBuf, user: String) -> Self {
        Self { path, user }
    }

    /// Returns the name of the user who runs skep.
    pub fn user(&self) -> &str {
        &self.user
    }

    /// Appends a line that records an operation and its result.
    ///
    /// # Errors
    /// Returns the file name and the cause if the log can't be written. Callers report the error
    /// but still send the write, because a full or hung disk must not lock an operator out during
    /// an outage.
    pub fn record(
        &self,
        cluster: &str,
        record: impl Into<AuditRecord>,
        result: AuditResult,
        detail: &str,
    ) -> io::Result<()> {
        self.append(&self.line(cluster, record.into().with("detail", detail), result))
    }

    /// Sends a write, and records it before and after. Every write to a cluster goes through here.
    /// Returns its outcome, and the reason if the log could not be written.
    pub async fn write<T: Audited>(
        &self,
        cluster: &str,
        record: AuditRecord,
        write: impl Future<Output = T>,
    ) -> (T, Option<String>) {
        let sent_error = self.record_async(cluster, record.clone(), AuditResult::Sent, "").await;
        let outcome = write.await;
        let (result, detail) = outcome.audit_entry();
        let result_error = self.record_async(cluster, record, result, &detail).await;
        (outcome, sent_error.or(result_error))
    }

    /// Like [`Self::record`], but writes on a blocking thread. Returns the error if that fails.
    pub async fn record_async(
        &self,
        cluster: &str,
        record: AuditRecord,
        result: AuditResult,
        detail: &str,
    ) -> Option<String> {
        let audit = self.clone();
        let line = self.line(cluster, record.with("detail", detail), result);
        match tokio::task::spawn_blocking(move || audit.append(&line)).await {
            Ok(appended) => appended.err().map(|error| error.to_string()),
            Err(error) => Some(error.to_string()),
        }
    }

    /// Appends a copy of the earlier line `sent_line`, updated with the outcome of that write.
    ///
    /// # Errors
    /// See [`Self::record`].
    pub(super) fn record_outcome(
        &self,
        sent_line: &Value,
        result: AuditResult,
        detail: &str,
    ) -> io::Result<()> {
        let mut line = sent_line.clone();
        line["at"] = jiff::Timestamp::now().to_string().into();
        line["result"] = result.stored_name().into();
        line["detail"] = detail.into();
        line["read_back"] = true.into();
        self.append(&line)
    }

    /// Appends a line for a shell or a plugin. Call this before the program starts, without `end`,
    /// and again after it exits.
    ///
    /// # Errors
    /// See [`Self::record`].
    pub fn record_session(
        &self,
        cluster: &str,
        record: impl Into<AuditRecord>,
        started_at: &str,
        end: Option<&ShellRecord>,
    ) -> io::Result<()> {
        let result = end.map_or(AuditResult::Sent, |end| end.result);
        let record = record.into().with("began", started_at);
        let hidden = record.hidden.clone();
        let mut line = self.line(cluster, record, result);
        if let Some(end) = end {
            line["ended"] = line["at"].clone();
            line["exit"] = end.exit.into();
            line["detail"] = String::from(hidden.hide(&end.detail)).into();
        }
        self.append(&line)
    }

    /// Builds a line. Every line of the log starts here.
    fn line(&self, cluster: &str, mut record: AuditRecord, result: AuditResult) -> Value {
        // The other fields are names and IDs, and a diff that was built from hidden specs.
        for (_, detail) in record.fields.iter_mut().filter(|(key, _)| *key == "detail") {
            record.hidden.hide_in_json(detail);
        }
        let common = [
            ("format", FORMAT.into()),
            ("at", jiff::Timestamp::now().to_string().into()),
            ("who", self.user.as_str().into()),
            ("cluster", cluster.into()),
            ("action", record.action.into()),
            ("command", String::from(record.hidden.hide(&record.command)).into()),
        ];
        common
            .into_iter()
            .chain(record.fields)
            .chain([("result", result.stored_name().into())])
            .collect()
    }

    fn append(&self, line: &Value) -> io::Result<()> {
        let path = self.path.clone();
        let line = format!("{}\n", sanitize_json(&line.to_string()));
        DISK.run(move || append_lines(&path, &line), drop)
            .inspect_err(|error| tracing::error!(%error, "cannot write the audit log"))
    }
}
