//! Writes the incident report, after waiting briefly for the logs of the affected tasks.

use std::path::PathBuf;

use crate::{
    cluster::{TaskId, Timestamp},
    logs::ansi::plain_text,
    session::{Command, LogFrame},
    text::count,
    triage::{
        incident::{Incident, LogEnds, no_log, witnesses},
        rank,
    },
    ui::app::{Effect, cluster::Cluster, link::LinkState},
};

const SECOND: i64 = 1_000_000_000;
/// The period that a report covers.
const HOUR: i64 = 3_600 * SECOND;
/// How long to wait for the logs.
const PATIENCE: i64 = 5 * SECOND;

/// A report that is waiting for logs.
#[derive(Debug)]
pub(in crate::ui) struct PendingReport {
    missing: Vec<TaskId>,
    ends: LogEnds,
    until: Timestamp,
}

impl Cluster {
    /// Requests the logs of the affected tasks, then writes the incident report to a new file.
    pub(in crate::ui) fn report(&mut self) {
        if self.operations.report.is_some() {
            return self.say("a report is already being written");
        }
        let store = &self.model.store;
        let mut ends = LogEnds::new();
        let mut missing = witnesses(store, self.problems());
        missing.retain(|task| match no_log(store, task) {
            Some(why) => {
                ends.insert(task.clone(), Err(why));
                false
            }
            None => true,
        });
        if !self.is_live() {
            ends.extend(
                missing.drain(..).map(|task| (task, Err("no manager is reachable".into()))),
            );
        }
        for task in &missing {
            self.command(Command::LastLines(task.clone()));
        }
        if !missing.is_empty() {
            self.say(format!("reading {} for the report…", count(missing.len(), "log", "logs")));
        }
        let until = self.now.shifted(PATIENCE);
        self.operations.report = Some(PendingReport { missing, ends, until });
        self.write_report();
    }

    /// Adds the last log lines of `task` to the pending report.
    pub(in crate::ui) fn take_log_end(
        &mut self,
        task: &TaskId,
        lines: &Result<Vec<LogFrame>, String>,
    ) {
        let Some(report) = &mut self.operations.report else { return };
        if let Some(at) = report.missing.iter().position(|missing| missing == task) {
            report.missing.swap_remove(at);
            let lines = lines
                .as_ref()
                .map(|frames| {
                    frames.iter().filter_map(|f| Some((f.at?, plain_text(&f.text)))).collect()
                })
                .map_err(Clone::clone);
            report.ends.insert(task.clone(), lines);
        }
        self.write_report();
    }

    /// Writes the pending report if all logs have arrived or the deadline has passed.
    pub(in crate::ui) fn write_report(&mut self) {
        let now = self.now;
        let Some(mut report) = self
            .operations
            .report
            .take_if(|report| report.missing.is_empty() || now >= report.until)
        else {
            return;
        };
        for task in report.missing.drain(..) {
            report.ends.insert(task, Err("timed out after 5s".into()));
        }
        let link = match &self.link.state {
            LinkState::Live { .. } if self.is_live() => None,
            LinkState::Lost { .. } => self.why_lost().map(|why| format!("lost: {why}")),
            _ => Some("not responding: this report may be out of date".into()),
        };
        let now = self.model.now;
        let endpoint = self.link.through.clone().unwrap_or_default();
        // The report is read later, so rank the problems without favoring new ones.
        let mut problems = self.problems().to_vec();
        rank(&mut problems);
        let incident = Incident {
            name: &self.settings.name,
            endpoint: &endpoint,
            store: &self.model.store,
            problems: &problems,
            now,
            skew: self.link.skew,
            since: now.shifted(-HOUR),
            link: link.as_deref(),
            logs: &report.ends,
        };
        let (path, text) = (self.settings.folder.join(incident.file_name()), incident.markdown());
        let done = format!("saved a report of the last hour to {}", self.shown_path(&path));
        self.effects.push(Effect::Write { path, text, fresh: true, done });
    }

    /// Formats `path` with the home directory abbreviated to `~`.
    pub(in crate::ui) fn shown_path(&self, path: &std::path::Path) -> String {
        let in_home = self.settings.home.as_ref().and_then(|home| path.strip_prefix(home).ok());
        in_home
            .map_or_else(|| path.to_owned(), |rest| PathBuf::from("~").join(rest))
            .display()
            .to_string()
    }
}
