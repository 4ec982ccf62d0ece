//! Compose files that stacks were deployed from last, offered again for the next deploy.
//!
//! `timeline/<swarm>/deployed-files.json`: paths and options only, never the contents of the files.

use std::io;

use serde::{Deserialize, Serialize};

use super::{
    format,
    own_file::{read_text, replace},
    private_dir,
    timeline::History,
};

const NAME: &str = "deployed-files.json";
/// Size limit of the file.
const LIMIT: u64 = 1 << 20;
/// Stacks that are remembered: those deployed last.
const STACKS: usize = 500;

/// The files and options with which a stack was last deployed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeployedFiles {
    /// Name of the stack.
    pub stack: String,
    /// Absolute paths, in the order in which docker merges them.
    pub files: Vec<String>,
    /// Absolute paths of the files given with `--env-file`.
    #[serde(default)]
    pub env_files: Vec<String>,
    /// The other options that affect the plan, as command-line arguments.
    #[serde(default)]
    pub options: Vec<String>,
}

impl History {
    /// The files of a Swarm's stacks, those deployed last first.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn deployed_files(&self, swarm: &str) -> io::Result<Vec<DeployedFiles>> {
        let Some(dir) = self.dir(swarm) else { return Ok(Vec::new()) };
        Ok(format::read_all(&read_text(&dir.join(NAME), LIMIT)?))
    }

    /// Notes what a stack is deployed from.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn keep_deployed_files(&self, swarm: &str, deployed: &DeployedFiles) -> io::Result<()> {
        let Some(dir) = self.dir(swarm) else { return Ok(()) };
        private_dir(&dir)?;
        // Another skep may have noted some since. What can't be read is written anew.
        let mut all = self.deployed_files(swarm).unwrap_or_default();
        all.retain(|one| one.stack != deployed.stack);
        all.insert(0, deployed.clone());
        all.truncate(STACKS);
        replace(&dir.join(NAME), &format::write_all(&all)?)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use super::*;
    use crate::keep::versions::Versions;

    #[test]
    fn records_without_options_are_still_read() {
        let old = r#"[{"format":1,"stack":"shop","files":["/a.yml"]}]"#;
        assert_eq!(format::read_all::<DeployedFiles>(old)[0].files, ["/a.yml"]);
    }

    #[test]
    fn the_last_files_of_each_stack_are_kept() {
        let dir = tempfile::tempdir().unwrap();
        let history = History {
            timeline: Some(dir.path().join("timeline")),
            audit: "none".into(),
            versions: Versions::default(),
        };
        let of = |stack: &str, file: &str| DeployedFiles {
            stack: stack.into(),
            files: vec![file.into(), "/b.yml".into()],
            env_files: vec!["/.env".into()],
            options: vec!["--prune".into()],
        };
        for one in [of("shop", "/old.yml"), of("web", "/w.yml"), of("shop", "/new.yml")] {
            history.keep_deployed_files("swarm1", &one).unwrap();
        }
        let kept = history.deployed_files("swarm1").unwrap();
        assert_eq!(kept, [of("shop", "/new.yml"), of("web", "/w.yml")]);
        assert_eq!(history.deployed_files("swarm2").unwrap(), []);
        let file = dir.path().join("timeline/swarm1").join(NAME);
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        let demo = History { timeline: None, audit: "none".into(), versions: Versions::default() };
        demo.keep_deployed_files("swarm1", &of("shop", "/x.yml")).unwrap();
        assert_eq!(demo.deployed_files("swarm1").unwrap(), []);
    }
}
