//! Tracks deploys that did not finish because skep was killed or a write failed.
//!
//! The first line of `versions/<swarm>/<stack>.deploy` lists the planned writes, and one more line
//! is appended for each applied write. The deploying process locks the file and removes it after
//! the last write.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use rustix::fs::{FlockOperation, flock};
use serde::{Deserialize, Serialize};
use skep_cluster::{RolledBackDeploy, StackDeploy, UnfinishedDeploy};

use super::{SpecHistory, encode, file, lock};
use crate::{
    DISK, ensure_private_dir, format,
    own_file::{open_private, read_text, replace},
};

/// Maximum size of a progress file, enough for a thousand writes with the longest names.
const MAX_FILE_SIZE: u64 = 1 << 20;

/// The first line of a progress file.
#[derive(Serialize, Deserialize)]
struct ProgressHeader {
    deploy: StackDeploy,
    writes: Vec<String>,
}

/// The progress file of a running deploy, locked until this value is dropped.
#[derive(Debug)]
pub struct DeployProgressFile {
    path: PathBuf,
    file: File,
}

impl DeployProgressFile {
    /// Records that one more write was applied.
    pub fn record_write(&mut self) {
        let add = |mut file: File| DISK.run(move || file.write_all(b"done\n"), drop);
        if let Err(error) = self.file.try_clone().and_then(add) {
            tracing::error!(%error, "cannot record the progress of a deploy");
        }
    }

    /// Removes the file after all writes have been applied.
    pub fn remove(self) {
        if let Err(error) = DISK.run(move || self.unlink(), drop) {
            tracing::error!(%error, "cannot remove the progress file of a deploy");
        }
    }

    fn unlink(self) -> io::Result<()> {
        // A newer deploy of the same stack may have replaced the file.
        let is_same_file = |metadata: &fs::Metadata| {
            self.file
                .metadata()
                .is_ok_and(|own| (own.dev(), own.ino()) == (metadata.dev(), metadata.ino()))
        };
        if self.path.symlink_metadata().is_ok_and(|metadata| is_same_file(&metadata)) {
            fs::remove_file(&self.path)?;
        }
        Ok(())
    }
}

impl Drop for DeployProgressFile {
    /// Unlocks explicitly, because a child process that is being spawned may also have
    /// the file open.
    fn drop(&mut self) {
        let _ = flock(&self.file, FlockOperation::Unlock);
    }
}

impl SpecHistory {
    /// Creates the progress file for a deploy that is about to start, replacing any earlier one.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn begin_deploy(
        &self,
        swarm: &str,
        stack: &str,
        deploy: &StackDeploy,
        writes: Vec<String>,
    ) -> io::Result<Option<DeployProgressFile>> {
        let Some(dir) = self.dir(swarm) else { return Ok(None) };
        let Some(path) = progress_path(&dir, stack) else { return Ok(None) };
        // Write to a temporary file first, so that no other process sees the file unlocked.
        let temp_path = dir.join(format!("{stack}.{}.new", std::process::id()));
        let header = format::write(&ProgressHeader { deploy: deploy.clone(), writes })?;
        let write = move || {
            ensure_private_dir(&dir)?;
            let mut file = open_private(OpenOptions::new().create(true).append(true), &temp_path)?;
            flock(&file, FlockOperation::NonBlockingLockExclusive)?;
            file.set_len(0)?;
            writeln!(file, "{header}")?;
            fs::rename(&temp_path, &path)?;
            Ok(DeployProgressFile { path, file })
        };
        // Remove a file that is created after the timeout, or it would indicate
        // an interrupted deploy.
        DISK.run(write, |progress| drop(progress.unlink())).map(Some)
    }

    /// Removes a rolled-back deploy from the history, so that the previous deploy is the latest
    /// again. The specs that it applied stay in the history.
    ///
    /// # Errors
    /// Returns an error if an I/O operation fails or another skep process holds the lock.
    pub fn undo_deploy(&self, swarm: &str, undone: &RolledBackDeploy) -> io::Result<()> {
        let Some(dir) = self.dir(swarm) else { return Ok(()) };
        ensure_private_dir(&dir)?;
        let _lock = lock(&dir.join("lock"))?;
        let first = undone.changed.iter().filter_map(|(service, before)| {
            let versions = self.load(swarm, service).ok()?;
            let later = versions.into_iter().filter(|entry| entry.version > *before);
            let deploys =
                later.flat_map(|entry| entry.deploys).filter(|deploy| deploy.who.is_some());
            deploys.min_by_key(|deploy| deploy.at)
        });
        let Some(deploy) = first.min_by_key(|deploy| deploy.at) else { return Ok(()) };
        let written = undone.changed.iter().map(|(service, _)| service);
        for service in written.chain(&undone.services) {
            let Ok(mut versions) = self.load(swarm, service) else { continue };
            let mut has_deploy = false;
            for entry in &mut versions {
                has_deploy |= entry.deploys.contains(&deploy);
                entry.deploys.retain(|other| *other != deploy);
            }
            if let Some(file) = file(&dir, service).filter(|_| has_deploy) {
                replace(&file, encode(&versions)?)?;
            }
        }
        Ok(())
    }

    /// Returns the stack's last deploy through skep if it has not finished. This blocks on disk
    /// I/O, so do not call it from async code.
    pub fn unfinished_deploy(&self, swarm: &str, stack: &str) -> Option<UnfinishedDeploy> {
        let path = progress_path(&self.dir(swarm)?, stack)?;
        let text = read_text(&path, MAX_FILE_SIZE).ok()?;
        let (head, done) = text.split_once('\n')?;
        let ProgressHeader { deploy, writes } = format::read(head)?;
        let done = done.lines().count().min(writes.len());
        let file = open_private(OpenOptions::new().read(true), &path).ok()?;
        let is_in_progress = flock(&file, FlockOperation::NonBlockingLockShared).is_err();
        Some(UnfinishedDeploy { deploy, changes: writes, applied: done, is_in_progress })
    }
}

/// Returns the path of a stack's progress file, or `None` if the name is invalid. The stack name
/// prefixes its service names, in which the engine allows only these characters.
fn progress_path(dir: &Path, stack: &str) -> Option<PathBuf> {
    let is_valid = stack.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
    (is_valid && !stack.is_empty()).then(|| dir.join(format!("{stack}.deploy")))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use serde_json::json;
    use skep_cluster::{Timestamp, spec::CurrentSpec};

    use super::*;

    #[test]
    fn unfinished_deploy_is_reported_with_its_progress() {
        let dir = tempfile::tempdir().unwrap();
        let versions = SpecHistory::new(Some(dir.path().join("versions")));
        let deploy = |secs: i64| StackDeploy {
            at: Timestamp::from_secs(2_000_000_000 + secs),
            who: Some("ann".into()),
        };
        let begin = |secs| {
            let writes = ["update shop_api", "create service shop_new"].map(str::to_owned).to_vec();
            versions.begin_deploy("swarm1", "shop", &deploy(secs), writes).unwrap().unwrap()
        };
        let status = || {
            let unfinished = versions.unfinished_deploy("swarm1", "shop")?;
            Some((unfinished.deploy, unfinished.applied, unfinished.is_in_progress))
        };
        assert_eq!(status(), None);
        let mut killed = begin(1);
        let file = dir.path().join("versions/swarm1/shop.deploy");
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        killed.record_write();
        assert_eq!(status(), Some((deploy(1), 1, true)));
        drop(killed);
        assert_eq!(status(), Some((deploy(1), 1, false)));

        // A new deploy replaces the file, and an older deploy does not remove the new file.
        let first = begin(2);
        let second = begin(3);
        first.remove();
        assert_eq!(status(), Some((deploy(3), 0, true)));
        second.remove();
        assert_eq!(status(), None);
        assert_eq!(
            fs::read_dir(file.parent().unwrap()).unwrap().count(),
            0,
            "no files should remain"
        );

        // Nothing is recorded for an invalid stack name or when spec history is disabled.
        let disabled = SpecHistory::new(None);
        for (versions, stack) in [(&versions, "../shop"), (&versions, ""), (&disabled, "shop")] {
            assert!(
                versions.begin_deploy("swarm1", stack, &deploy(4), Vec::new()).unwrap().is_none()
            );
            assert_eq!(versions.unfinished_deploy("swarm1", stack), None);
        }
    }

    #[test]
    fn undoing_a_deploy_makes_the_previous_one_the_latest() {
        let dir = tempfile::tempdir().unwrap();
        let versions = SpecHistory::new(Some(dir.path().into()));
        let deploy = |secs| StackDeploy { at: Timestamp::from_secs(secs), who: Some("ann".into()) };
        let add = |service: &str, version, image: &str, secs| {
            let spec = json!({ "TaskTemplate": { "ContainerSpec": { "Image": image } } });
            let current = CurrentSpec::new(service.into(), version, &spec);
            let current = CurrentSpec { deployed: Some(deploy(secs)), ..current };
            versions.add("s", &[current], Timestamp::from_secs(secs)).unwrap();
        };
        add("web", 10, "web:1", 100);
        add("api", 11, "api:1", 100);
        add("web", 20, "web:2", 200);
        // The second deploy found this service already matching its files.
        add("api", 11, "api:1", 200);
        let deploys = |service: &str| {
            let history = versions.load("s", &service.into()).unwrap();
            history.into_iter().map(|entry| entry.deploys).collect::<Vec<_>>()
        };
        assert_eq!(deploys("api"), [[deploy(100), deploy(200)]]);
        let services = vec!["api".into(), "web".into()];
        let undone = |version| RolledBackDeploy {
            changed: vec![("web".into(), version)],
            services: services.clone(),
        };
        // An interrupted deploy is not in the history, so there is nothing to remove.
        versions.undo_deploy("s", &undone(20)).unwrap();
        assert_eq!(deploys("web"), [[deploy(100)], [deploy(200)]]);
        versions.undo_deploy("s", &undone(15)).unwrap();
        assert_eq!(deploys("api"), [[deploy(100)]]);
        assert_eq!(deploys("web"), [vec![deploy(100)], Vec::new()]);
    }
}
