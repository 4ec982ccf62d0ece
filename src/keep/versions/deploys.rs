//! Deploys that did not come to their end: of a skep that was killed, or after a write that failed.
//!
//! `versions/<swarm>/<stack>.deploy`: its writes in one line, then a line for each that was carried out. Whoever
//! deploys holds the lock of the file, and removes it after the last write.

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

/// Size limit of a note: a thousand writes with the longest names.
const LIMIT: u64 = 1 << 20;

/// The first line of a note.
#[derive(Serialize, Deserialize)]
struct NotedDeploy {
    deploy: StackDeploy,
    writes: Vec<String>,
}

/// The note of a deploy under way, which is ours as long as this lives.
#[derive(Debug)]
pub struct DeployNote {
    path: PathBuf,
    file: File,
}

impl DeployNote {
    /// Notes that one more write was carried out.
    pub fn add_done(&mut self) {
        let add = |mut file: File| DISK.run(move || file.write_all(b"done\n"), drop);
        if let Err(error) = self.file.try_clone().and_then(add) {
            tracing::error!(%error, "the progress of a deploy can't be noted");
        }
    }

    /// All writes were carried out.
    pub fn remove(self) {
        if let Err(error) = DISK.run(move || self.unlink(), drop) {
            tracing::error!(%error, "the note of a deploy can't be removed");
        }
    }

    fn unlink(self) -> io::Result<()> {
        // Another deploy of the stack may have begun since.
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
    /// Closing is not enough: a child process that is being started has the file open, too.
    fn drop(&mut self) {
        let _ = flock(&self.file, FlockOperation::Unlock);
    }
}

impl Versions {
    /// Notes a deploy of a stack that is about to begin, in place of the one before.
    ///
    /// # Errors
    /// The error of the file system.
    pub fn begin_deploy(
        &self,
        swarm: &str,
        stack: &str,
        deploy: &StackDeploy,
        writes: Vec<String>,
    ) -> io::Result<Option<DeployNote>> {
        let Some(dir) = self.dir(swarm) else { return Ok(None) };
        let Some(path) = note(&dir, stack) else { return Ok(None) };
        // Made elsewhere, so that nobody sees it unlocked.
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
        // A note that nobody holds would tell of a deploy that was cut short.
        DISK.run(write, |late| drop(late.unlink())).map(Some)
    }

    /// Forgets a deploy that was undone, so that the one before it is the last again. The specs that it wrote stay.
    ///
    /// # Errors
    /// The error of the file system, or that another skep holds the lock.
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

    /// The last deploy of a stack through skep, if not all of its writes were carried out so far. Reads a file: not
    /// for the async threads.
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

/// The engine takes no other names of services, and theirs begin with that of the stack.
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
    fn what_did_not_come_to_its_end_is_known() {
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

        // The next one takes its place, and one that ends late removes only its own.
        let (first, second) = (begin(2), begin(3));
        first.remove();
        assert_eq!(told(), Some((deploy(3), 0, true)));
        second.remove();
        assert_eq!(told(), None);
        assert_eq!(fs::read_dir(file.parent().unwrap()).unwrap().count(), 0, "nothing is left");

        // No name leads out of the folder, and where nothing is kept nothing is noted.
        let off = Versions::new(None);
        for (versions, stack) in [(&versions, "../shop"), (&versions, ""), (&off, "shop")] {
            assert!(
                versions.begin_deploy("swarm1", stack, &deploy(4), Vec::new()).unwrap().is_none()
            );
            assert_eq!(versions.unfinished_deploy("swarm1", stack), None);
        }
    }

    #[test]
    fn the_deploy_before_one_that_was_undone_is_the_last_again() {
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
        // It found this one as its files have it.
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
        // Cut short, a deploy is not noted: there is nothing to forget.
        versions.undo_deploy("s", &undone(20)).unwrap();
        assert_eq!(deploys("web"), [[deploy(100)], [deploy(200)]]);
        versions.undo_deploy("s", &undone(15)).unwrap();
        assert_eq!(deploys("api"), [[deploy(100)]]);
        assert_eq!(deploys("web"), [vec![deploy(100)], Vec::new()]);
    }
}
