//! The audit file: every write skep sent, as lines of JSON that are only ever appended.

use std::{io, path::PathBuf};

use serde_json::{Value, json};

use super::plan::{ShellPlan, Step, Target};
use crate::cluster::AuditResult;
use crate::{
    keep::{DISK, append_lines},
    text::clean_json,
};

/// Version of a line's fields. Those of 0.1.0 have no `format` and the same fields.
const FORMAT: u32 = 1;

/// Where writes are recorded.
#[derive(Clone, Debug)]
pub struct Audit {
    path: PathBuf,
    who: String,
}

/// The end of a command in a container, as the audit file has it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShellRecord {
    /// How the session ended.
    pub result: AuditResult,
    /// Its exit code, if it is known.
    pub exit: Option<i64>,
    /// Why.
    pub detail: String,
}

impl Audit {
    /// Records to `path`; `who` is the user that runs skep.
    pub fn new(path: PathBuf, who: String) -> Self {
        Self { path, who }
    }

    /// The user that runs skep.
    pub(super) fn who(&self) -> &str {
        &self.who
    }

    /// Appends one line.
    ///
    /// # Errors
    /// Which file can't be written, and why. That does not stop the write: an operator in an outage must
    /// not be locked out by a disk that is full or hangs. But it is told.
    pub fn record(
        &self,
        cluster: &str,
        step: &Step,
        result: AuditResult,
        detail: &str,
    ) -> Result<(), String> {
        let mut line = json!({
            "format": FORMAT,
            "at": jiff::Timestamp::now().to_string(),
            "who": self.who,
            "cluster": cluster,
            "version": step.version,
            "action": step.change.recorded(),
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

    /// Appends the line of a write again, with what became of it.
    ///
    /// # Errors
    /// As [`Self::record`].
    pub(super) fn record_outcome(
        &self,
        sent: &Value,
        result: AuditResult,
        detail: &str,
    ) -> Result<(), String> {
        let mut line = sent.clone();
        line["at"] = jiff::Timestamp::now().to_string().into();
        line["result"] = result.stored_name().into();
        line["detail"] = detail.into();
        line["read_back"] = true.into();
        self.append(&line)
    }

    /// Appends a line about a command in a container: `sent` before it starts, and how it ended. What it is
    /// told and what it says is never recorded.
    ///
    /// # Errors
    /// As [`Self::record`].
    pub fn record_shell(
        &self,
        cluster: &str,
        shell: &ShellPlan,
        began: &str,
        end: Option<&ShellRecord>,
    ) -> Result<(), String> {
        let now = jiff::Timestamp::now().to_string();
        let mut line = json!({
            "format": FORMAT,
            "at": now,
            "who": self.who,
            "cluster": cluster,
            "action": "shell",
            "command": shell.shown(),
            "task": shell.name,
            "task_id": shell.task.as_str(),
            "service_id": shell.service.as_str(),
            "node": shell.host,
            "node_id": shell.node.as_str(),
            "container": &*shell.container,
            "began": began,
            "result": AuditResult::Sent.stored_name(),
        });
        if let Some(image) = &shell.beside {
            line["debug_image"] = image.as_str().into();
        }
        if let Some(end) = end {
            line["ended"] = now.into();
            line["result"] = end.result.stored_name().into();
            line["exit"] = end.exit.into();
            line["detail"] = end.detail.as_str().into();
        }
        self.append(&line)
    }

    fn append(&self, line: &Value) -> Result<(), String> {
        let (path, line) = (self.path.clone(), format!("{}\n", clean_json(&line.to_string())));
        DISK.run(move || append_lines(&path, &line), drop).map_err(|error: io::Error| {
            tracing::error!(%error, "the audit file can't be written");
            error.to_string()
        })
    }
}
