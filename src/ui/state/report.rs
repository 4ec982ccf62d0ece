//! Writes the incident report, after a full investigation.

use std::{path::PathBuf, time::Duration};

use skep_cluster::{Since, spec::Disclosure};
use skep_session::observer::ConnectionState;
use skep_triage::{evidence::Scope, explain::incident::Incident, rank};

use crate::state::{cluster::Cluster, effect::Effect};

/// The period that a report covers.
const REPORT_PERIOD: Since = Since::Ago(Duration::from_secs(3_600));

impl Cluster {
    /// Investigates the cluster, and then writes the incident report to a new file.
    pub(crate) fn report(&mut self) {
        if std::mem::replace(&mut self.operations.is_report_pending, true) {
            return self.show_toast("A report is already being written.");
        }
        self.investigate(Scope { since: REPORT_PERIOD, ..Scope::default() });
        self.show_toast("Reading logs and nodes for the report…");
        self.write_report();
    }

    /// Writes the pending report once the investigation has ended.
    pub(crate) fn write_report(&mut self) {
        if self.observer().investigation_progress().is_some()
            || !std::mem::take(&mut self.operations.is_report_pending)
        {
            return;
        }
        let connection_status = match &self.connection().state {
            ConnectionState::Live { .. } if self.is_live() => None,
            ConnectionState::Lost { .. } => {
                self.observer().disconnect_reason().map(|reason| format!("lost: {reason}"))
            }
            _ => Some("not responding: this report may be out of date".into()),
        };
        let now = self.manager_now();
        let endpoint = self.connection().last_endpoint.clone().unwrap_or_default();
        // The report is read later, so rank the problems without favoring new ones.
        let mut problems = self.problems().to_vec();
        rank(&mut problems);
        let incident = Incident {
            disclosure: Disclosure::HarmlessOnly,
            name: &self.settings.name,
            endpoint: &endpoint,
            store: self.model.live(),
            problems: &problems,
            now,
            skew: self.connection().skew,
            since: REPORT_PERIOD.resolve(now),
            connection_status: connection_status.as_deref(),
            thresholds: &self.settings.thresholds,
        };
        let path = self.settings.working_dir.join(incident.file_name());
        let text = incident.markdown();
        let success_message =
            format!("Saved a report of the last hour to {}", self.display_path(&path));
        self.effects.push(Effect::Write { path, text, create_new: true, success_message });
    }

    /// Formats `path` with the home directory abbreviated to `~`.
    pub(crate) fn display_path(&self, path: &std::path::Path) -> String {
        let in_home = self.settings.home.as_ref().and_then(|home| path.strip_prefix(home).ok());
        in_home
            .map_or_else(|| path.to_owned(), |rest| PathBuf::from("~").join(rest))
            .display()
            .to_string()
    }
}
