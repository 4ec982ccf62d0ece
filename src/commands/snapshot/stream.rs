//! Writes the JSON of a snapshot one task at a time, because a Swarm can have very many.

use std::io::{self, Write};

use serde::{Serialize, Serializer, ser::SerializeMap};
use serde_json::Value;
use skep_base::text::sanitize_json;
use skep_cluster::Store;

use super::{cluster_without_tasks, tasks_json, time_json};
use crate::{ClusterSnapshot, shared::disclosure::disclosed_json};

/// Writes `snapshots` as one JSON document.
///
/// # Errors
/// Fails if `out` does.
pub fn write_snapshot_json(out: impl Write, snapshots: &[ClusterSnapshot]) -> io::Result<()> {
    let taken_at = time_json(snapshots.iter().map(|snapshot| snapshot.at).max());
    let document = Document { taken_at, clusters: snapshots.iter().map(Cluster).collect() };

    let mut out = Sanitized(out);
    serde_json::to_writer_pretty(&mut out, &document)?;
    writeln!(out)?;
    out.flush()
}

#[derive(Serialize)]
struct Document<'s> {
    taken_at: Value,
    clusters: Vec<Cluster<'s>>,
}

struct Cluster<'s>(&'s ClusterSnapshot);

impl Serialize for Cluster<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let fields = disclosed_json(cluster_without_tasks(self.0));
        let mut map = serializer.serialize_map(None)?;
        for (key, value) in fields.as_object().into_iter().flatten() {
            if key == "tasks" && value.is_array() {
                map.serialize_entry(key, &Tasks(&self.0.store))?;
            } else {
                map.serialize_entry(key, value)?;
            }
        }
        map.end()
    }
}

struct Tasks<'s>(&'s Store);

impl Serialize for Tasks<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(tasks_json(self.0).map(disclosed_json))
    }
}

/// Escapes the characters that are unsafe on a terminal. The serializer never splits a character.
struct Sanitized<W>(W);

impl<W: Write> Write for Sanitized<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.write_all(sanitize_json(&String::from_utf8_lossy(bytes)).as_bytes())?;
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}
