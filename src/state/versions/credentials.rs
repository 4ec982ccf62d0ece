//! Fingerprints of the registry credentials that skep last sent to each service.
//!
//! They are stored in `versions/<swarm>/credential-fingerprints.json`. The credentials themselves
//! are never stored.

use std::{collections::BTreeMap, io, path::Path};

use serde::{Deserialize, Serialize};

use super::{SpecHistory, lock};
use crate::{
    ensure_private_dir, format,
    own_file::{read_text, replace},
};

const NAME: &str = "credential-fingerprints.json";
/// The size limit of the file.
const LIMIT: u64 = 1 << 20;
/// The number of services to remember. The oldest entries are dropped first.
const MAX_SERVICES: usize = 5_000;

#[derive(Serialize, Deserialize)]
struct Entry {
    service: String,
    fingerprint: String,
}

/// Reads the file. If that fails, credentials are merely sent again.
fn read(dir: &Path) -> Vec<Entry> {
    format::read_all(&read_text(&dir.join(NAME), LIMIT).unwrap_or_default())
}

impl SpecHistory {
    /// Returns the stored fingerprints by service ID. Blocks on the file system.
    pub fn credential_fingerprints(&self, swarm: &str) -> BTreeMap<String, String> {
        let entries = self.dir(swarm).map(|dir| read(&dir)).unwrap_or_default();
        entries.into_iter().map(|entry| (entry.service, entry.fingerprint)).collect()
    }

    /// Stores fingerprints by service ID.
    ///
    /// # Errors
    /// Fails if the file can't be written or another skep holds the lock.
    pub fn store_credential_fingerprints(
        &self,
        swarm: &str,
        fingerprints: &BTreeMap<String, String>,
    ) -> io::Result<()> {
        let Some(dir) = self.dir(swarm) else { return Ok(()) };
        ensure_private_dir(&dir)?;
        let _lock = lock(&dir.join("lock"))?;
        let new = fingerprints.clone().into_iter();
        let new = new.map(|(service, fingerprint)| Entry { service, fingerprint });
        let old = read(&dir).into_iter().filter(|old| !fingerprints.contains_key(&old.service));
        let entries: Vec<Entry> = new.chain(old).take(MAX_SERVICES).collect();
        replace(&dir.join(NAME), format::write_all(&entries)?)
    }
}
