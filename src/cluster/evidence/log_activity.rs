//! What has arrived in the logs that skep follows. Activity proves no fault. It only shows which
//! logs are worth a search.

use super::EVIDENCE_VALIDITY;
use crate::{DataKind, Service, ServiceId, Store, Timestamp, logs::StatedError, wiring::Probe};

/// The maximum number of distinct errors that are stored for one service.
const MAX_ERRORS: usize = 32;

/// A summary of the new lines in a service's logs. The store adds up the summaries.
#[derive(Clone, Debug)]
pub struct LogActivity {
    pub service: ServiceId,
    /// False if none of the logs has been read recently.
    pub is_read: bool,
    /// The time of the last line of any kind.
    pub last_line: Option<Timestamp>,
    /// The time of the last request that neither skep nor a health check has sent.
    pub last_request: Option<Timestamp>,
    /// The time of the last such request that has failed or was abandoned.
    pub last_failed_request: Option<Timestamp>,
    pub errors: Vec<SeenError>,
}

/// An error that has occurred without a long pause. Its text is never shown.
#[derive(Clone, Debug)]
pub struct SeenError {
    /// The message without its variable words.
    pub pattern: String,
    pub error: StatedError,
    pub count: u64,
    pub first: Timestamp,
    pub last: Timestamp,
}

impl LogActivity {
    /// Returns the activity of logs that are read, and that have no notable lines.
    pub fn none(service: ServiceId) -> Self {
        Self {
            service,
            is_read: true,
            last_line: None,
            last_request: None,
            last_failed_request: None,
            errors: Vec::new(),
        }
    }

    /// Adds the activity that has followed this one.
    pub fn add(&mut self, later: Self) {
        self.is_read = later.is_read;
        self.last_line = self.last_line.max(later.last_line);
        self.last_request = self.last_request.max(later.last_request);
        self.last_failed_request = self.last_failed_request.max(later.last_failed_request);
        for mut error in later.errors {
            if let Some(index) = self.errors.iter().position(|known| known.pattern == error.pattern)
            {
                let known = self.errors.remove(index);
                error.count += known.count;
                error.first = error.first.min(known.first);
                error.last = error.last.max(known.last);
            }
            self.errors.push(error);
        }
        self.errors.drain(..self.errors.len().saturating_sub(MAX_ERRORS));
    }

    fn forget_old_errors(&mut self, now: Timestamp) {
        self.errors.retain(|error| error.last.age(now) < EVIDENCE_VALIDITY);
    }
}

impl Store {
    pub fn log_activity(&self, service: &ServiceId) -> Option<&LogActivity> {
        self.evidence.get(service)?.activity.as_ref()
    }

    /// Returns the services whose logs are followed, in arbitrary order. The errors of a job are
    /// left to its exit code.
    pub fn watched_services(&self) -> impl Iterator<Item = &Service> {
        self.services().filter(|service| {
            let is_job = service.mode.is_job() || service.is_cron_job() || service.is_one_off();
            !is_job && self.tally(&service.id).running > 0 && service.probe() != Some(Probe::Off)
        })
    }

    /// Returns the number of watched services whose logs have not been read recently, or `None` if
    /// skep follows no logs.
    pub fn count_unread_services(&self) -> Option<usize> {
        let mut follows_logs = false;
        let mut unread = 0;
        for service in self.watched_services() {
            let activity = self.log_activity(&service.id);
            follows_logs |= activity.is_some();
            if !activity.is_some_and(|activity| activity.is_read) {
                unread += 1;
            }
        }
        follows_logs.then_some(unread)
    }

    pub(crate) fn record_log_activity(&mut self, activity: LogActivity, now: Timestamp) {
        let id = activity.service.clone();
        if self.service_or_proxy(&id).is_none() {
            return;
        }
        if activity.last_request.is_some_and(|at| at.age(now) < EVIDENCE_VALIDITY) {
            self.record_http_server(&id);
        }
        if self.log_activity(&id).is_none_or(|known| known.is_read != activity.is_read) {
            self.bump_revision(DataKind::Swarm);
        }

        let evidence = self.evidence.entry(id.clone()).or_default();
        let known = evidence.activity.get_or_insert_with(|| LogActivity::none(id));
        known.forget_old_errors(now);
        known.add(activity);
        known.forget_old_errors(now);
    }
}
