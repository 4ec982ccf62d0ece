//! Stores the times of skep's latest requests to sites, for all Swarms in one file.

use std::{io, path::PathBuf};

use serde::{Deserialize, Serialize};
use skep_cluster::{ServiceId, Timestamp, logs::Fingerprint, sites::OwnRequest};

use super::{
    append_lines, format,
    own_file::{read_last_lines, replace},
    timeline::History,
};

/// The size of the part that is read, which holds about 2,000 requests. The file is cut back to
/// this size whenever it has doubled.
const RETAINED_BYTES: u64 = 512 << 10;

/// A request to a site of `service`. The times are on the manager's clock.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentRequest {
    pub service: ServiceId,
    pub sent_at: Timestamp,
    pub finished_at: Timestamp,
    /// The key of the site's request and the status of its response, if there was one.
    pub response: Option<(u64, u16)>,
    pub fingerprint: Option<Fingerprint>,
    /// True if the request showed its site to fail.
    /// The errors that it caused may explain the failure.
    #[serde(default)]
    pub has_failed: bool,
}

impl SentRequest {
    /// Returns what is needed to find the request in an access log.
    pub fn into_own(self) -> Option<OwnRequest> {
        let Self { service, finished_at, fingerprint, .. } = self;
        Some(OwnRequest { service, finished_at, fingerprint: fingerprint? })
    }
}

impl History {
    /// Returns the latest requests, oldest first.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn sent_requests(&self) -> io::Result<Vec<SentRequest>> {
        let Some(path) = self.sent_requests_path() else { return Ok(Vec::new()) };
        Ok(read_last_lines(&path, RETAINED_BYTES)?.filter_map(|line| format::read(&line)).collect())
    }

    /// Appends a request.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn store_sent_request(&self, request: &SentRequest) -> io::Result<()> {
        let Some(path) = self.sent_requests_path() else { return Ok(()) };
        append_lines(&path, &(format::write(request)? + "\n"))?;
        if path.metadata()?.len() > 2 * RETAINED_BYTES {
            let whole_lines = read_last_lines(&path, RETAINED_BYTES)?.skip(1);
            replace(&path, String::from_iter(whole_lines.map(|line| line + "\n")))?;
        }
        Ok(())
    }

    fn sent_requests_path(&self) -> Option<PathBuf> {
        Some(self.timeline.as_ref()?.parent()?.join("site-requests.jsonl"))
    }
}
