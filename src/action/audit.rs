//! The audit log: an append-only JSON Lines file that records every write that skep sends.

use std::{io, path::PathBuf};

use serde_json::{Value, json};

use super::plan::{
    PluginPlan, ShellPlan, Step, SwarmChange, Target,
    cleanup::{Removal, StoredObject},
};
use crate::cluster::AuditResult;
use crate::{
    state::{DISK, append_lines},
    text::sanitize_json,
};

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

/// The fields that all audit lines of one operation on tasks share.
#[derive(Clone, Debug)]
pub struct TaskRecord {
    pub action: &'static str,
    /// The equivalent `docker` command.
    pub command: String,
    /// Further fields, such as those that identify the target.
    pub fields: Vec<(&'static str, Value)>,
}

impl Audit {
    /// Creates an audit log that appends to `path`. `user` is the person who runs skep.
    pub fn new(path: PathBuf, user: String) -> Self {
        Self { path, user }
    }

    /// Returns the name of the user who runs skep.
    pub(super) fn user(&self) -> &str {
        &self.user
    }

    /// Appends a line that records `step` and its result.
    ///
    /// # Errors
    /// Returns the file name and the cause if the log can't be written. Callers report the error
    /// but still send the write, because a full or hung disk must not lock an operator out during
    /// an outage.
    pub fn record(
        &self,
        cluster: &str,
        step: &Step,
        result: AuditResult,
        detail: &str,
    ) -> io::Result<()> {
        let mut line = json!({
            "format": FORMAT,
            "at": jiff::Timestamp::now().to_string(),
            "who": self.user,
            "cluster": cluster,
            "version": step.version,
            "action": step.change.audit_name(),
            "command": step.command,
            "diff": step.audit_diff(),
            "result": result.stored_name(),
            "detail": detail,
        });
        // `service` and `service_id`, or `node` and `node_id`.
        let kind = step.target.kind();
        line[kind] = step.name.as_str().into();
        if !matches!(step.target, Target::New(..)) {
            line[format!("{kind}_id")] = step.target.id().into();
        }
        self.append(&line)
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

    /// Appends a line for a shell session. Call this before the session starts, without `end`, and
    /// again after it exits. The session's input and output are never recorded.
    ///
    /// # Errors
    /// See [`Self::record`].
    pub fn record_shell(
        &self,
        cluster: &str,
        shell: &ShellPlan,
        started_at: &str,
        end: Option<&ShellRecord>,
    ) -> io::Result<()> {
        let now = jiff::Timestamp::now().to_string();
        let mut line = json!({
            "format": FORMAT,
            "at": now,
            "who": self.user,
            "cluster": cluster,
            "action": "shell",
            "command": shell.display_command(),
            "task": shell.name,
            "task_id": shell.task.as_str(),
            "service_id": shell.service.as_str(),
            "node": shell.host,
            "node_id": shell.node.as_str(),
            "container": &*shell.container,
            "began": started_at,
            "result": AuditResult::Sent.stored_name(),
        });
        if let Some(image) = &shell.debug_image {
            line["debug_image"] = image.as_str().into();
        }
        self.append_with_end(line, now, end)
    }

    /// Appends a line for a plugin, in the same way as [`Self::record_shell`].
    ///
    /// # Errors
    /// See [`Self::record`].
    pub fn record_plugin(
        &self,
        plugin: &PluginPlan,
        started_at: &str,
        end: Option<&ShellRecord>,
    ) -> io::Result<()> {
        let now = jiff::Timestamp::now().to_string();
        // A field such as `service` would make readers take the line for a write to that object.
        let line = json!({
            "format": FORMAT,
            "at": now,
            "who": self.user,
            "cluster": plugin.swarm,
            "action": "plugin",
            "plugin": plugin.name,
            "command": plugin.display_command(),
            "target_kind": plugin.target.as_ref().map(|(kind, _)| kind),
            "target": plugin.target.as_ref().map(|(_, name)| name),
            "began": started_at,
            "result": AuditResult::Sent.stored_name(),
        });
        self.append_with_end(line, now, end)
    }

    fn append_with_end(
        &self,
        mut line: Value,
        now: String,
        end: Option<&ShellRecord>,
    ) -> io::Result<()> {
        if let Some(end) = end {
            line["ended"] = now.into();
            line["result"] = end.result.stored_name().into();
            line["exit"] = end.exit.into();
            line["detail"] = end.detail.as_str().into();
        }
        self.append(&line)
    }

    /// Appends a line for a task restart, a file copy or a step of a one-off command.
    ///
    /// # Errors
    /// See [`Self::record`].
    pub fn record_task(
        &self,
        cluster: &str,
        record: &TaskRecord,
        result: AuditResult,
        detail: &str,
    ) -> io::Result<()> {
        let mut line = json!({
            "format": FORMAT,
            "at": jiff::Timestamp::now().to_string(),
            "who": self.user,
            "cluster": cluster,
            "action": record.action,
            "command": record.command,
            "result": result.stored_name(),
            "detail": detail,
        });
        if let Some(object) = line.as_object_mut() {
            object.extend(
                record.fields.iter().map(|(key, value)| ((*key).to_owned(), value.clone())),
            );
        }
        self.append(&line)
    }

    /// Appends a line for the removal of an image or a volume from a node.
    ///
    /// # Errors
    /// See [`Self::record`].
    pub fn record_removal(
        &self,
        cluster: &str,
        removal: &Removal,
        result: AuditResult,
        detail: &str,
    ) -> io::Result<()> {
        let kind = match &removal.object {
            StoredObject::Image(_) => "image",
            StoredObject::Volume(_) => "volume",
        };
        let mut line = json!({
            "format": FORMAT,
            "at": jiff::Timestamp::now().to_string(),
            "who": self.user,
            "cluster": cluster,
            "action": format!("remove {kind}"),
            "command": removal.command(),
            "node": removal.host,
            "node_id": removal.node.as_str(),
            "result": result.stored_name(),
            "detail": detail,
        });
        line[kind] = removal.name().into();
        if let StoredObject::Image(image) = &removal.object {
            line["image_id"] = image.id.to_string().into();
        }
        self.append(&line)
    }

    /// Appends a line for a change to the Swarm itself. It contains no token or key.
    ///
    /// # Errors
    /// See [`Self::record`].
    pub fn record_swarm_change(
        &self,
        cluster: &str,
        change: &SwarmChange,
        result: AuditResult,
        detail: &str,
    ) -> io::Result<()> {
        let (action, field, value) = match change {
            SwarmChange::RotateToken { role, .. } => ("rotate join token", "role", role.as_str()),
            SwarmChange::Unlock { endpoint, .. } => ("unlock", "endpoint", endpoint.as_str()),
        };
        self.append(&json!({
            "format": FORMAT,
            "at": jiff::Timestamp::now().to_string(),
            "who": self.user,
            "cluster": cluster,
            "action": action,
            "command": change.command(),
            field: value,
            "result": result.stored_name(),
            "detail": detail,
        }))
    }

    fn append(&self, line: &Value) -> io::Result<()> {
        let (path, line) = (self.path.clone(), format!("{}\n", sanitize_json(&line.to_string())));
        DISK.run(move || append_lines(&path, &line), drop)
            .inspect_err(|error| tracing::error!(%error, "cannot write the audit log"))
    }
}
