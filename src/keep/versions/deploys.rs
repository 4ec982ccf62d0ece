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

use super::{Versions, deflated, file, lock};
use crate::{
    cluster::{StackDeploy, UndoneDeploy, UnfinishedDeploy},
    keep::{
        DISK, format,
        own_file::{private_file, read_text, replace},
        private_dir,
    },
};

/// Maximum size of a progress file, enough for a thousand writes with the longest names.
const LIMIT: u64 = 1 << 20;

/// The first line of a progress file.
#[derive(Serialize, Deserialize)]
struct NotedDeploy {
    deploy: StackDeploy,
    writes: Vec<String>,
}

/// The progress file of a running deploy, locked until this value is dropped.
#[derive(Debug)]
pub struct DeployNote {
    path: PathBuf,
    file: File,
}

impl DeployNote {
    /// Records that one more write was applied.
    pub fn add_done(&mut self) {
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
        let is_ours = |found: &fs::Metadata| {
            self.file
                .metadata()
                .is_ok_and(|own| (own.dev(), own.ino()) == (found.dev(), found.ino()))
        };
        if self.path.symlink_metadata().is_ok_and(|found| is_ours(&found)) {
            fs::remove_file(&self.path)?;
        }
        Ok(())
    }
}

impl Drop for DeployNote {
    /// Unlocks explicitly, because a child process that is being spawned may also have the file
    /// open.
    fn drop(&mut self) {
        let _ = flock(&self.file, FlockOperation::Unlock);
    }
}

impl Versions {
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
    ) -> io::Result<Option<DeployNote>> {
        let Some(dir) = self.dir(swarm) else { return Ok(None) };
        let Some(path) = note(&dir, stack) else { return Ok(None) };
        // Write to a temporary file first, so that no other process sees the file unlocked.
        let new = dir.join(format!("{stack}.{}.new", std::process::id()));
        let noted = format::write(&NotedDeploy { deploy: deploy.clone(), writes })?;
        let write = move || {
            private_dir(&dir)?;
            let mut file = private_file(OpenOptions::new().create(true).append(true), &new)?;
            flock(&file, FlockOperation::NonBlockingLockExclusive)?;
            file.set_len(0)?;
            writeln!(file, "{noted}")?;
            fs::rename(&new, &path)?;
            Ok(DeployNote { path, file })
        };
        // Remove a file that is created after the timeout, or it would indicate an interrupted
        // deploy.
        DISK.run(write, |late| drop(late.unlink())).map(Some)
    }

    /// Removes a rolled-back deploy from the history, so that the previous deploy is the latest
    /// again. The specs that it applied stay in the history.
    ///
    /// # Errors
    /// Returns an error if an I/O operation fails or another skep process holds the lock.
    pub fn undo_deploy(&self, swarm: &str, undone: &UndoneDeploy) -> io::Result<()> {
        let Some(dir) = self.dir(swarm) else { return Ok(()) };
        private_dir(&dir)?;
        let _lock = lock(&dir.join("lock"))?;
        let first = undone.written.iter().filter_map(|(service, before)| {
            let versions = self.of(swarm, service).ok()?;
            let later = versions.into_iter().filter(|one| one.version > *before);
            let deploys = later.flat_map(|one| one.deploys).filter(|deploy| deploy.who.is_some());
            deploys.min_by_key(|deploy| deploy.at)
        });
        let Some(deploy) = first.min_by_key(|deploy| deploy.at) else { return Ok(()) };
        let written = undone.written.iter().map(|(service, _)| service);
        for service in written.chain(&undone.services) {
            let Ok(mut versions) = self.of(swarm, service) else { continue };
            let mut has_it = false;
            for one in &mut versions {
                has_it |= one.deploys.contains(&deploy);
                one.deploys.retain(|known| *known != deploy);
            }
            if let Some(file) = file(&dir, service).filter(|_| has_it) {
                replace(&file, deflated(&versions)?)?;
            }
        }
        Ok(())
    }

    /// Returns the stack's last deploy through skep if it has not finished. This blocks on disk
    /// I/O, so do not call it from async code.
    pub fn unfinished_deploy(&self, swarm: &str, stack: &str) -> Option<UnfinishedDeploy> {
        let path = note(&self.dir(swarm)?, stack)?;
        let text = read_text(&path, LIMIT).ok()?;
        let (head, done) = text.split_once('\n')?;
        let NotedDeploy { deploy, writes } = format::read(head)?;
        let done = done.lines().count().min(writes.len());
        let file = private_file(OpenOptions::new().read(true), &path).ok()?;
        let is_under_way = flock(&file, FlockOperation::NonBlockingLockShared).is_err();
        Some(UnfinishedDeploy { deploy, writes, done, is_under_way })
    }
}

/// Returns the path of a stack's progress file, or `None` if the name is invalid. The stack name
/// prefixes its service names, in which the engine allows only these characters.
fn note(dir: &Path, stack: &str) -> Option<PathBuf> {
    let is_plain = stack.bytes().all(|b| b.is_ascii_alphanumeric() || b"-_".contains(&b));
    (is_plain && !stack.is_empty()).then(|| dir.join(format!("{stack}.deploy")))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use serde_json::json;

    use super::*;
    use crate::cluster::{SpecInForce, Timestamp};

    #[test]
    fn unfinished_deploy_is_reported_with_its_progress() {
        let dir = tempfile::tempdir().unwrap();
        let versions = Versions::new(Some(dir.path().join("versions")));
        let deploy = |secs: i64| StackDeploy {
            at: Timestamp::from_secs(2_000_000_000 + secs),
            who: Some("ann".into()),
        };
        let begin = |secs| {
            let writes = ["update shop_api", "create service shop_new"].map(str::to_owned).to_vec();
            versions.begin_deploy("swarm1", "shop", &deploy(secs), writes).unwrap().unwrap()
        };
        let told = || {
            let one = versions.unfinished_deploy("swarm1", "shop")?;
            Some((one.deploy, one.done, one.is_under_way))
        };
        assert_eq!(told(), None);
        let mut killed = begin(1);
        let file = dir.path().join("versions/swarm1/shop.deploy");
        assert_eq!(file.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        killed.add_done();
        assert_eq!(told(), Some((deploy(1), 1, true)));
        drop(killed);
        assert_eq!(told(), Some((deploy(1), 1, false)));

        // A new deploy replaces the file, and an older deploy does not remove the new file.
        let (first, second) = (begin(2), begin(3));
        first.remove();
        assert_eq!(told(), Some((deploy(3), 0, true)));
        second.remove();
        assert_eq!(told(), None);
        assert_eq!(
            fs::read_dir(file.parent().unwrap()).unwrap().count(),
            0,
            "no files should remain"
        );

        // Nothing is recorded for an invalid stack name or when spec history is disabled.
        let off = Versions::new(None);
        for (versions, stack) in [(&versions, "../shop"), (&versions, ""), (&off, "shop")] {
            assert!(
                versions.begin_deploy("swarm1", stack, &deploy(4), Vec::new()).unwrap().is_none()
            );
            assert_eq!(versions.unfinished_deploy("swarm1", stack), None);
        }
    }

    #[test]
    fn undoing_a_deploy_makes_the_previous_one_the_latest() {
        let dir = tempfile::tempdir().unwrap();
        let versions = Versions::new(Some(dir.path().into()));
        let deploy = |secs| StackDeploy { at: Timestamp::from_secs(secs), who: Some("ann".into()) };
        let add = |service: &str, version, image: &str, secs| {
            let spec = json!({ "TaskTemplate": { "ContainerSpec": { "Image": image } } });
            let seen = SpecInForce::new(service.into(), version, &spec);
            let seen = SpecInForce { deployed: Some(deploy(secs)), ..seen };
            versions.add("s", &[seen], Timestamp::from_secs(secs)).unwrap();
        };
        add("web", 10, "web:1", 100);
        add("api", 11, "api:1", 100);
        add("web", 20, "web:2", 200);
        // The second deploy found this service already matching its files.
        add("api", 11, "api:1", 200);
        let deploys = |service: &str| {
            let all = versions.of("s", &service.into()).unwrap();
            all.into_iter().map(|one| one.deploys).collect::<Vec<_>>()
        };
        assert_eq!(deploys("api"), [[deploy(100), deploy(200)]]);
        let services = vec!["api".into(), "web".into()];
        let undone = |version| UndoneDeploy {
            written: vec![("web".into(), version)],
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
