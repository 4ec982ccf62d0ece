//! Tracks the jobs that run in the background, such as backups and moves.

use skep_cluster::Timestamp;
use skep_session::{
    Token,
    job::{CopyProgress, JobEvent, JobOutcome},
};
use tokio::sync::watch;

use crate::state::cluster::Cluster;

/// A job that the UI has started.
pub(crate) struct BackgroundJob {
    token: Token,
    pub title: String,
    pub started_at: Timestamp,
    /// Cancels the job when it is set or dropped.
    cancel: watch::Sender<bool>,
    pub status: Option<String>,
    pub progress: Option<CopyProgress>,
    pub warnings: Vec<String>,
    pub outcome: Option<JobOutcome>,
}

impl BackgroundJob {
    pub fn is_finished(&self) -> bool {
        self.outcome.is_some()
    }

    pub fn can_be_canceled(&self) -> bool {
        !self.is_finished() && !*self.cancel.borrow()
    }

    pub fn is_plain_success(&self) -> bool {
        matches!(self.outcome, Some(JobOutcome::Done(_))) && self.warnings.is_empty()
    }
}

impl Cluster {
    /// Adds a job to the Actions panel. Returns the receiver that tells the job to cancel.
    pub(crate) fn track_job(&mut self, token: Token, title: String) -> watch::Receiver<bool> {
        let (cancel, canceled) = watch::channel(false);
        let started_at = self.manager_now();
        let status = None;
        let progress = None;
        let warnings = Vec::new();
        let outcome = None;
        let job =
            BackgroundJob { token, title, started_at, cancel, status, progress, warnings, outcome };
        self.operations.jobs.push(job);
        canceled
    }

    pub(crate) fn handle_job_event(&mut self, token: Token, event: JobEvent) {
        let job = self.operations.jobs.iter_mut().find(|job| job.token == token);
        match (job, event) {
            (Some(job), JobEvent::Progress(progress)) => job.progress = Some(progress),
            (Some(job), JobEvent::Status(status)) => {
                job.status = Some(status);
                job.progress = None;
            }
            (Some(job), JobEvent::Warning(warning)) => job.warnings.push(warning),
            (Some(job), JobEvent::Finished(outcome)) => {
                job.outcome = Some(outcome);
                self.model.storage.expire();
            }
            // A job that had the terminal has no entry in the panel.
            (None, JobEvent::Warning(warning)) => self.show_warning(warning),
            (None, JobEvent::Finished(outcome)) => self.show_job_outcome(&outcome),
            (
                _,
                JobEvent::Lines { .. }
                | JobEvent::Content(_)
                | JobEvent::Progress(_)
                | JobEvent::Status(_),
            ) => {}
        }
    }

    /// Reports the end of a job that has no entry in the Actions panel.
    pub(crate) fn show_job_outcome(&mut self, outcome: &JobOutcome) {
        if matches!(outcome, JobOutcome::Done(_) | JobOutcome::Exited(_) | JobOutcome::Canceled) {
            self.show_toast(outcome.to_string());
        } else {
            self.show_warning(outcome.to_string());
        }
    }

    /// Cancels the newest job that is still running. Returns false if there is none.
    pub(crate) fn cancel_job(&mut self) -> bool {
        let job = self.operations.jobs.iter().rfind(|job| job.can_be_canceled());
        job.map(|job| job.cancel.send_replace(true)).is_some()
    }
}
