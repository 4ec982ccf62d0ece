//! Stores the ID of the Swarm that each configured endpoint led to last.

use std::{io, path::Path};

use serde::{Deserialize, Serialize};

use super::{
    format,
    own_file::{read_text, replace},
};

const FILE_NAME: &str = "swarm-ids.json";
const MAX_FILE_SIZE: u64 = 1 << 20;

#[derive(Serialize, Deserialize)]
struct StoredId {
    endpoint: String,
    swarm: String,
}

fn read(dir: &Path) -> io::Result<Vec<StoredId>> {
    Ok(format::read_all(&read_text(&dir.join(FILE_NAME), MAX_FILE_SIZE)?))
}

/// Returns the last Swarm ID of a cluster's `endpoints` from the state directory `dir`.
///
/// # Errors
/// Fails if the file can't be read.
pub fn last_swarm_id(dir: &Path, endpoints: &[String]) -> io::Result<Option<String>> {
    let newest = read(dir)?.into_iter().rfind(|stored| endpoints.contains(&stored.endpoint));
    Ok(newest.map(|stored| stored.swarm))
}

/// Replaces the Swarm ID of a cluster's `endpoints`.
///
/// # Errors
/// Fails if the file can't be read or written.
pub fn store_swarm_id(dir: &Path, endpoints: &[String], swarm: &str) -> io::Result<()> {
    let mut ids = read(dir)?;
    let is_stored =
        |endpoint: &String| ids.iter().any(|id| id.endpoint == *endpoint && id.swarm == swarm);
    if endpoints.iter().all(is_stored) {
        return Ok(());
    }

    ids.retain(|stored| !endpoints.contains(&stored.endpoint));
    for endpoint in endpoints {
        ids.push(StoredId { endpoint: endpoint.clone(), swarm: swarm.to_owned() });
    }
    super::ensure_private_dir(dir)?;
    replace(&dir.join(FILE_NAME), format::write_all(&ids)?)
}
