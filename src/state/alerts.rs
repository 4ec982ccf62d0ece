//! Persists the monitor's open alerts and undelivered messages, with one file per cluster.

use std::{io, path::PathBuf};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Serialize, de::DeserializeOwned};

use super::{
    ensure_private_dir, format,
    own_file::{read_text, replace},
    timeline::History,
};

const MAX_FILE_SIZE: u64 = 64 << 20;
/// Leaves room for an extension within the usual limit of 255 bytes.
const MAX_FILE_NAME_LEN: usize = 240;

impl History {
    /// Returns the alert records of a cluster. A missing file has none.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn alerts<T: DeserializeOwned>(&self, cluster: &str) -> io::Result<Vec<T>> {
        let Some((_, file)) = self.alert_paths(cluster) else { return Ok(Vec::new()) };
        Ok(format::read_all(&read_text(&file, MAX_FILE_SIZE)?))
    }

    /// Replaces the alert records of a cluster.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn store_alerts<T: Serialize>(&self, cluster: &str, records: &[T]) -> io::Result<()> {
        let Some((dir, file)) = self.alert_paths(cluster) else { return Ok(()) };
        ensure_private_dir(&dir)?;
        replace(&file, format::write_all(records)?)
    }

    /// Returns the directory and the file. The file is named after the cluster, because the ID of
    /// an unreachable Swarm is unknown.
    fn alert_paths(&self, cluster: &str) -> Option<(PathBuf, PathBuf)> {
        let dir = self.timeline.as_ref()?.parent()?.join("alerts");
        let name = utf8_percent_encode(cluster, NON_ALPHANUMERIC).to_string();
        let file = dir.join(format!("{name:.MAX_FILE_NAME_LEN$}.json"));
        Some((dir, file))
    }
}
