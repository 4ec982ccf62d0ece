//! What the regular readings of a service's log have shown. A sample proves no fault. It only shows
//! which logs are worth a search.

use std::time::Duration;

use super::EVIDENCE_VALIDITY;
use crate::{DataKind, Service, ServiceId, Store, TaskId, Timestamp, logs::StatedError};

/// The maximum number of distinct errors that are stored for one service.
const MAX_ERRORS: usize = 16;

/// The result of reading the newest lines of a service's log.
#[derive(Clone, Debug)]
pub struct LogSample {
    pub service: ServiceId,
    pub read_at: Timestamp,
    /// The last of the tasks that were read.
    pub task: Option<TaskId>,
    /// False if no log could be read.
    pub is_readable: bool,
    pub lines: usize,
    /// The approximate size of the responses.
    pub bytes: usize,
    /// The size that the next regular reading is expected to have.
    pub usual_bytes: usize,
    /// True if the lines include a request that neither skep nor a health check has sent.
    pub has_requests: bool,
    /// The errors of a known kind. The store adds those of the preceding samples.
    pub errors: Vec<SampledError>,
}

/// An error that the samples have shown without a long pause. Its text is never shown.
#[derive(Clone, Debug)]
pub struct SampledError {
    pub error: StatedError,
    /// The times of the first and the last sample that had the error.
    pub first_seen: Timestamp,
    pub last_seen: Timestamp,
}

/// How current the regular readings of the logs are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WatchCoverage {
    /// The age of the oldest reading.
    pub max_age: Duration,
    /// The number of services whose logs have not been read yet, or can't be read.
    pub unread: usize,
}

impl Store {
    pub fn log_sample(&self, service: &ServiceId) -> Option<&LogSample> {
        self.evidence.get(service)?.sample.as_ref()
    }

    /// Returns the services whose logs are read regularly, in arbitrary order. The errors of a job
    /// are left to its exit code.
    pub fn watched_services(&self) -> impl Iterator<Item = &Service> {
        self.services().filter(|service| {
            let is_job = service.mode.is_job() || service.is_cron_job() || service.is_one_off();
            !is_job
                && self.tally(&service.id).running > 0
                && service.probe() != Some(crate::wiring::Probe::Off)
        })
    }

    /// Returns `None` if no log has been read, for example because the readings are turned off.
    pub fn watch_coverage(&self, now: Timestamp) -> Option<WatchCoverage> {
        let mut max_age = None;
        let mut unread = 0;
        for service in self.watched_services() {
            match self.log_sample(&service.id).filter(|sample| sample.is_readable) {
                Some(sample) => max_age = max_age.max(Some(sample.read_at.age(now))),
                None => unread += 1,
            }
        }
        Some(WatchCoverage { max_age: max_age?, unread })
    }

    pub(crate) fn record_log_sample(&mut self, mut sample: LogSample) {
        if self.service(&sample.service).is_none() {
            return;
        }
        if sample.has_requests {
            self.record_http_server(&sample.service);
        }
        self.bump_revision(DataKind::Swarm);

        // A short sample of a busy log often misses an error that still occurs.
        let evidence = self.evidence.entry(sample.service.clone()).or_default();
        let mut errors = evidence.sample.take().map(|last| last.errors).unwrap_or_default();
        errors.retain(|known| known.last_seen.age(sample.read_at) < EVIDENCE_VALIDITY);
        for new in sample.errors {
            let known = errors.iter().position(|known| known.error.is_like(&new.error));
            let first_seen = known.map_or(new.first_seen, |at| errors.remove(at).first_seen);
            errors.push(SampledError { first_seen, ..new });
        }
        errors.drain(..errors.len().saturating_sub(MAX_ERRORS));

        sample.errors = errors;
        evidence.sample = Some(sample);
    }
}
