//! Remembers the Compose files that each stack was last deployed from, to suggest them next time.
//!
//! `timeline/<swarm>/deployed-files.json` stores only paths and options, never file contents.

use std::io;

use serde::{Deserialize, Serialize};

use super::{
    ensure_private_dir, format,
    own_file::{read_text, replace},
    timeline::History,
};

const NAME: &str = "deployed-files.json";
/// Maximum size of the file in bytes.
const MAX_FILE_SIZE: u64 = 1 << 20;
/// Maximum number of stacks to store. The least recently deployed stacks are dropped.
const MAX_STACKS: usize = 500;

/// The files and options with which a stack was last deployed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeployedFiles {
    pub stack: String,
    /// Absolute paths of the Compose files, in the order that Docker merges them.
    pub files: Vec<String>,
    /// Absolute paths of the files given with `--env-file`.
    #[serde(default)]
    pub env_files: Vec<String>,
    /// The other options that affect the plan, as command-line arguments.
    #[serde(default)]
    pub options: Vec<String>,
}

impl History {
    /// Returns the deployed files of each stack in a Swarm, most recently deployed first.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn deployed_files(&self, swarm: &str) -> io::Result<Vec<DeployedFiles>> {
        let Some(dir) = self.dir(swarm) else { return Ok(Vec::new()) };
        Ok(format::read_all(&read_text(&dir.join(NAME), MAX_FILE_SIZE)?))
    }

    /// Stores the files that a stack is deployed from.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn store_deployed_files(&self, swarm: &str, deployed: &DeployedFiles) -> io::Result<()> {
        let Some(dir) = self.dir(swarm) else { return Ok(()) };
        ensure_private_dir(&dir)?;
        // Reload first, because another skep process may have added entries.
        // An unreadable file is overwritten.
        let mut records = self.deployed_files(swarm).unwrap_or_default();
        records.retain(|record| record.stack != deployed.stack);
        records.insert(0, deployed.clone());
        records.truncate(MAX_STACKS);
        replace(&dir.join(NAME), &format::write_all(&records)?)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::versions::SpecHistory;

    #[test]
    fn records_without_options_are_still_read() {
        let old = r#"[{"format":1,"stack":"shop","files":["/a.yml"]}]"#;
        assert_eq!(format::read_all::<DeployedFiles>(old)[0].files, ["/a.yml"]);
    }

    #[test]
    fn latest_files_of_each_stack_are_stored() {
        let dir = tempfile::tempdir().unwrap();
        let history = History {
            timeline: Some(dir.path().join("timeline")),
            audit: "none".into(),
            versions: SpecHistory::default(),
            retention: crate::Retention::default(),
        };
        let files_for = |stack: &str, file: &str| DeployedFiles {
            stack: stack.into(),
            files: vec![file.into(), "/b.yml".into()],
            env_files: vec!["/.env".into()],
            options: vec!["--prune".into()],
        };
        for record in [
            files_for("shop", "/old.yml"),
            files_for("web", "/w.yml"),
            files_for("shop", "/new.yml"),
        ] {
            history.store_deployed_files("swarm1", &record).unwrap();
        }
        let stored = history.deployed_files("swarm1").unwrap();
        assert_eq!(stored, [files_for("shop", "/new.yml"), files_for("web", "/w.yml")]);
        assert_eq!(history.deployed_files("swarm2").unwrap(), []);
        let file = dir.path().join("timeline/swarm1").join(NAME);
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        let demo = History {
            timeline: None,
            audit: "none".into(),
            versions: SpecHistory::default(),
            retention: crate::Retention::default(),
        };
        demo.store_deployed_files("swarm1", &files_for("shop", "/x.yml")).unwrap();
        assert_eq!(demo.deployed_files("swarm1").unwrap(), []);
    }
}
