//! Remembers the `VOLUME`s of images, for plans that can't reach a node with the image.
//!
//! The records are in `timeline/<swarm>/image-volumes.json`.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use serde::{Deserialize, Serialize};

use super::{
    ensure_private_dir, format,
    own_file::{read_text, replace},
    timeline::swarm_dir,
};

const NAME: &str = "image-volumes.json";
/// Maximum size of the file in bytes.
const MAX_FILE_SIZE: u64 = 1 << 20;
/// Maximum number of images to store. The oldest records are dropped.
const MAX_IMAGES: usize = 1_000;

/// The `VOLUME`s of one image.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ImageVolumes {
    /// The reference, as a spec has it.
    pub image: Arc<str>,
    pub paths: Vec<Arc<str>>,
}

/// The records of one Swarm. The default stores nothing.
#[derive(Clone, Debug, Default)]
pub struct SeenImages {
    dir: Option<PathBuf>,
}

impl SeenImages {
    pub fn new(timeline: Option<&Path>, swarm: &str) -> Self {
        Self { dir: timeline.and_then(|timeline| swarm_dir(timeline, swarm)) }
    }

    /// Returns the records, newest first.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn load(&self) -> io::Result<Vec<ImageVolumes>> {
        let Some(dir) = &self.dir else { return Ok(Vec::new()) };
        Ok(format::read_all(&read_text(&dir.join(NAME), MAX_FILE_SIZE)?))
    }

    /// Stores `records` in place of any earlier ones for the same images.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn add(&self, mut records: Vec<ImageVolumes>) -> io::Result<()> {
        let Some(dir) = &self.dir else { return Ok(()) };
        ensure_private_dir(dir)?;

        let mut earlier = self.load().unwrap_or_default();
        earlier.retain(|old| records.iter().all(|new| new.image != old.image));
        records.extend(earlier);
        records.truncate(MAX_IMAGES);
        replace(&dir.join(NAME), &format::write_all(&records)?)
    }
}
