//! Writes the incident report, after waiting briefly for the logs of the affected tasks.

use std::path::PathBuf;

use crate::{
    cluster::{TaskId, Timestamp},
    logs::ansi::plain_text,
    session::{Command, LogFrame},
    text::pluralize,
    triage::{
        incident::{Incident, LogTails, evidence_tasks, logs_unavailable_reason},
        rank,
    },
    ui::app::{Effect, cluster::Cluster},
    watcher::ConnectionState,
};

const SECOND: i64 = 1_000_000_000;
/// The period that a report covers.
const REPORT_PERIOD: i64 = 3_600 * SECOND;
/// How long to wait for the logs.
const LOG_TIMEOUT: i64 = 5 * SECOND;

/// A report that is waiting for logs.
#[derive(Debug)]
pub(in crate::ui) struct PendingReport {
    missing: Vec<TaskId>,
    log_tails: LogTails,
    deadline: Timestamp,
}

impl Cluster {
    /// Requests the logs of the affected tasks, then writes the incident report to a new file.
    pub(in crate::ui) fn report(&mut self) {
        if self.operations.report.is_some() {
            return self.show_toast("A report is already being written.");
        }
        let store = self.model.store();
        let mut log_tails = LogTails::new();
        let mut missing = evidence_tasks(store, self.problems());
        missing.retain(|task| match logs_unavailable_reason(store, task) {
            Some(reason) => {
                log_tails.insert(task.clone(), Err(reason));
                false
            }
            None => true,
        });
        if !self.is_live() {
            log_tails.extend(
                missing.drain(..).map(|task| (task, Err("no manager is reachable".into()))),
            );
        }
        for task in &missing {
            self.send_command(Command::LastLines(task.clone()));
        }
        if !missing.is_empty() {
            self.show_toast(format!(
                "Reading {} for the report…",
                pluralize(missing.len(), "log", "logs")
            ));
        }
        let deadline = self.now().add_nanos(LOG_TIMEOUT);
        self.operations.report = Some(PendingReport { missing, log_tails, deadline });
        self.write_report();
    }

    /// Adds the last log lines of `task` to the pending report.
    pub(in crate::ui) fn handle_log_tail(
        &mut self,
        task: &TaskId,
        lines: &Result<Vec<LogFrame>, String>,
    ) {
        let Some(report) = &mut self.operations.report else { return };
        if let Some(index) = report.missing.iter().position(|missing| missing == task) {
            report.missing.swap_remove(index);
            let lines = lines
                .as_ref()
                .map(|frames| {
                    frames.iter().filter_map(|f| Some((f.at?, plain_text(&f.text)))).collect()
                })
                .map_err(Clone::clone);
            report.log_tails.insert(task.clone(), lines);
        }
        self.write_report();
    }

    /// Writes the pending report if all logs have arrived or the deadline has passed.
    pub(in crate::ui) fn write_report(&mut self) {
        let now = self.now();
        let Some(mut report) = self
            .operations
            .report
            .take_if(|report| report.missing.is_empty() || now >= report.deadline)
        else {
            return;
        };
        for task in report.missing.drain(..) {
            report.log_tails.insert(task, Err("timed out after 5s".into()));
        }
        let connection_status = match &self.connection().state {
            ConnectionState::Live { .. } if self.is_live() => None,
            ConnectionState::Lost { .. } => {
                self.watcher().disconnect_reason().map(|reason| format!("lost: {reason}"))
            }
            _ => Some("not responding: this report may be out of date".into()),
        };
        let now = self.model.now;
        let endpoint = self.connection().last_endpoint.clone().unwrap_or_default();
        // The report is read later, so rank the problems without favoring new ones.
        let mut problems = self.problems().to_vec();
        rank(&mut problems);
        let incident = Incident {
            name: &self.settings.name,
            endpoint: &endpoint,
            store: self.model.store(),
            problems: &problems,
            now,
            skew: self.connection().skew,
            since: now.add_nanos(-REPORT_PERIOD),
            connection_status: connection_status.as_deref(),
            logs: &report.log_tails,
        };
        let (path, text) =
            (self.settings.working_dir.join(incident.file_name()), incident.markdown());
        let success_message =
            format!("Saved a report of the last hour to {}", self.display_path(&path));
        self.effects.push(Effect::Write { path, text, create_new: true, success_message });
    }

    /// Formats `path` with the home directory abbreviated to `~`.
    pub(in crate::ui) fn display_path(&self, path: &std::path::Path) -> String {
        let in_home = self.settings.home.as_ref().and_then(|home| path.strip_prefix(home).ok());
        in_home
            .map_or_else(|| path.to_owned(), |rest| PathBuf::from("~").join(rest))
            .display()
            .to_string()
    }
}
