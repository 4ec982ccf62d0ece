//! Stores the spec history of each service, so that a service can be rolled back to any version.
//! The engine keeps only the previous spec, and even a deploy that changes nothing overwrites it.
//!
//! Each service has a file `versions/<swarm>/<service>.jsonl.gz` with one line per version, oldest
//! first, which `zcat` can read. The gzip header repeats the hash of the newest spec, so startup
//! doesn't have to decompress the files of thousands of unchanged services.
//!
//! Specs contain environment values, so only the owner can read the files. Writers hold a lock on
//! the directory.

mod credentials;
mod deploys;
mod file;

use std::{
    fs::{self, File, OpenOptions},
    io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rustix::fs::{FlockOperation, flock};
use serde_json::Value;

pub use self::deploys::DeployNote;
use self::file::{deflated, hash, inflated, newest_of, prune};
use super::{
    own_file::{private_file, read_bytes, replace},
    private_dir,
};
use crate::cluster::{ServiceId, SpecInForce, SpecVersion, StackDeploy, Timestamp, without_scale};

/// Maximum number of versions stored per service.
const MOST: usize = 30;
/// Maximum number of deploys recorded per version.
const DEPLOYS: usize = 8;
/// Maximum size of a service's file.
const LIMIT: u64 = 4 << 20;
/// Maximum total size of a Swarm's files. The least recently written files are deleted first.
const ALL: u64 = 64 << 20;
/// Allowed clock skew between an engine and this machine.
const SKEW: Duration = Duration::from_secs(3_600);
/// Delay between attempts to take the lock. Another process holds it only for milliseconds.
const PATIENCE: Duration = Duration::from_millis(20);
const TRIES: usize = 50;

/// The on-disk spec history, which can be disabled.
#[derive(Clone, Debug, Default)]
pub struct Versions {
    dir: Option<PathBuf>,
}

impl Versions {
    /// Creates a history that is stored in `dir`, or a disabled one if `dir` is `None`.
    pub fn new(dir: Option<PathBuf>) -> Self {
        Self { dir }
    }

    /// Returns true if the history is enabled.
    pub fn is_on(&self) -> bool {
        self.dir.is_some()
    }

    /// Returns the stored specs of a service, oldest first. The last one was current when the
    /// service was last seen. This does blocking I/O, so don't call it on an async thread.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the file contains no readable spec.
    pub fn of(&self, swarm: &str, service: &ServiceId) -> io::Result<Vec<SpecVersion>> {
        let Some(file) = self.dir(swarm).and_then(|dir| file(&dir, service)) else {
            return Ok(Vec::new());
        };
        let read = read_bytes(&file, LIMIT)?;
        let all = inflated(&read);
        if all.is_empty() && !read.is_empty() {
            let said = format!("{}: contains no readable spec", file.display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, said));
        }
        Ok(all)
    }

    /// Returns the history of each removed service whose file was written after `since`, skipping
    /// unreadable files. This does blocking I/O, so don't call it on an async thread.
    pub fn gone(
        &self,
        swarm: &str,
        is_there: impl Fn(&ServiceId) -> bool,
        since: Timestamp,
    ) -> Vec<Vec<SpecVersion>> {
        let since = Duration::from_nanos(since.nanos().unsigned_abs()).saturating_sub(SKEW);
        let files = self.dir(swarm).and_then(|dir| fs::read_dir(dir).ok());
        let files = files.into_iter().flatten().flatten().filter_map(|file| {
            let name = file.file_name();
            let id: ServiceId = name.to_str()?.strip_suffix(ENDING)?.strip_suffix('.')?.into();
            if is_there(&id) || file.metadata().ok()?.modified().ok()? < UNIX_EPOCH + since {
                return None;
            }
            self.of(swarm, &id).ok()
        });
        files.collect()
    }

    /// Returns when the history of `service` was last written, or that of any service in the Swarm
    /// if `service` is `None`. Callers compare this time to detect new versions.
    pub fn written(&self, swarm: &str, service: Option<&ServiceId>) -> Option<SystemTime> {
        let dir = self.dir(swarm)?;
        let path = match service {
            Some(service) => file(&dir, service)?,
            None => dir,
        };
        path.metadata().and_then(|found| found.modified()).ok()
    }

    /// Stores the current specs of services. A spec that is already stored costs only a file read.
    ///
    /// # Errors
    /// Fails on an I/O error, or if another skep process holds the lock.
    pub fn add(&self, swarm: &str, seen: &[SpecInForce], now: Timestamp) -> io::Result<()> {
        let Some(dir) = self.dir(swarm) else { return Ok(()) };
        private_dir(&dir)?;
        let _lock = lock(&dir.join("lock"))?;
        let mut is_written = false;
        for one in seen {
            let Some(file) = file(&dir, &one.service) else { continue };
            is_written |= add(&file, one, now)?;
        }
        if is_written { prune(&dir, ALL) } else { Ok(()) }
    }

    fn dir(&self, swarm: &str) -> Option<PathBuf> {
        // The ID comes from the engine, so guard against path traversal.
        self.dir.as_ref().filter(|_| is_plain(swarm)).map(|dir| dir.join(swarm))
    }
}

fn is_plain(id: &str) -> bool {
    !id.is_empty() && id.bytes().all(|b| b.is_ascii_alphanumeric())
}

fn file(dir: &Path, service: &ServiceId) -> Option<PathBuf> {
    is_plain(service.as_str()).then(|| dir.join(format!("{service}.{ENDING}")))
}

const ENDING: &str = "jsonl.gz";

/// Locks the file at `path`. The lock is released when the returned file is dropped.
fn lock(path: &Path) -> io::Result<File> {
    let file = private_file(OpenOptions::new().create(true).append(true), path)?;
    for _ in 0..TRIES {
        if flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok() {
            return Ok(file);
        }
        std::thread::sleep(PATIENCE);
    }
    let said = format!("{} is locked by another skep process", path.display());
    Err(io::Error::new(io::ErrorKind::WouldBlock, said))
}

/// Adds a spec to a service's file. Returns true if the file changed.
fn add(file: &Path, seen: &SpecInForce, now: Timestamp) -> io::Result<bool> {
    let Ok(spec) = serde_json::from_str::<Value>(&seen.spec) else { return Ok(false) };
    let hash = hash(&spec);
    let read = read_bytes(file, LIMIT)?;
    let tells_more = seen.by.is_some() || seen.deployed.is_some();
    if !tells_more && newest_of(&read).as_deref() == Some(hash.as_bytes()) {
        return Ok(false);
    }
    let mut all = inflated(&read);
    if !insert(&mut all, seen, (hash, spec), now) {
        return Ok(false);
    }
    while all.len() > MOST {
        all.remove(expendable(&all));
    }
    replace(file, deflated(&all)?)?;
    Ok(true)
}

/// Inserts a spec in version order. Returns true if this added any information.
fn insert(
    all: &mut Vec<SpecVersion>,
    seen: &SpecInForce,
    (hash, spec): (String, Value),
    now: Timestamp,
) -> bool {
    // The executor and the watcher both report the same write, in either order.
    let place = all.partition_point(|one| one.version <= seen.version);
    let same = [place.checked_sub(1), Some(place)].into_iter().flatten();
    if let Some(same) = same.into_iter().find(|at| all.get(*at).is_some_and(|o| o.hash == hash)) {
        let known = &mut all[same];
        known.version = known.version.min(seen.version);
        let is_written = known.who.is_none() && seen.by.is_some();
        if is_written {
            (known.who, known.action) = seen.by.clone().unzip();
        }
        let deployed = seen.deployed.as_ref().filter(|one| is_later(one, known.deploys.last()));
        if let Some(deployed) = deployed {
            if known.deploys.len() == DEPLOYS {
                // Keep the first deploy, which introduced the spec.
                known.deploys.remove(1);
            }
            known.deploys.push(deployed.clone());
        }
        return is_written || deployed.is_some();
    }
    let at = seen.since.unwrap_or(now);
    // Recover a missed change from the engine's previous spec.
    let before = seen.previous.as_ref().and_then(|spec| serde_json::from_str::<Value>(spec).ok());
    if let Some(before) = before.filter(|_| place == all.len()) {
        let hash_before = self::hash(&before);
        if hash_before != hash && all.last().is_none_or(|last| last.hash != hash_before) {
            let version = seen.version.saturating_sub(1);
            all.push(version_of((hash_before, before), version, (at, false)));
        }
    }
    let exactly = seen.since.is_some() || seen.by.is_some();
    let place = all.partition_point(|one| one.version <= seen.version);
    let (who, action) = seen.by.clone().unzip();
    let new = SpecVersion {
        who,
        action: action.or_else(|| seen.rollback().map(Into::into)),
        deploys: seen.deployed.iter().cloned().collect(),
        ..version_of((hash, spec), seen.version, (at, exactly))
    };
    all.insert(place, new);
    true
}

/// Returns true if `seen` is a newer deploy than `known`. Two deploys without an author count as
/// one, because redeploying an identical spec looks the same as recovering from a lost quorum.
fn is_later(seen: &StackDeploy, known: Option<&StackDeploy>) -> bool {
    known.is_none_or(|known| seen.at > known.at && (seen.who.is_some() || known.who.is_some()))
}

/// Creates a version with an unknown author.
fn version_of(
    (hash, spec): (String, Value),
    version: u64,
    (at, exactly): (Timestamp, bool),
) -> SpecVersion {
    let image = spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap_or_default().into();
    let (who, action, deploys) = (None, None, Vec::new());
    SpecVersion { hash, version, at, exactly, who, action, deploys, image, spec }
}

/// Returns the index of the version to evict.
///
/// This is the oldest version that changes only the replica count, because an autoscaler writes
/// hundreds of those. If there is none, it is the oldest version. The newest version and the last
/// deploy are never evicted.
fn expendable(all: &[SpecVersion]) -> usize {
    let deploy = all.iter().rposition(|one| !one.deploys.is_empty());
    let bare: Vec<Value> = all.iter().map(|one| without_scale(&one.spec)).collect();
    let is_scaled = |at: &usize| bare[*at] == bare[at - 1] && all[*at].deploys.is_empty();
    let scaled = (1..all.len().saturating_sub(1)).find(is_scaled);
    scaled.unwrap_or(usize::from(deploy == Some(0)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt;

    use serde_json::json;

    use super::*;

    const SWARM: &str = "swarm1";

    fn text(image: &str, replicas: u64) -> String {
        let spec = json!({
            "Name": "web",
            "TaskTemplate": { "ContainerSpec": { "Image": image, "Env": ["A=1"] } },
            "Mode": { "Replicated": { "Replicas": replicas } },
        });
        spec.to_string()
    }

    fn seen(version: u64, spec: &str, previous: Option<&str>) -> SpecInForce {
        SpecInForce {
            service: "web1".into(),
            version,
            since: Some(at(version)),
            spec: spec.into(),
            previous: previous.map(Into::into),
            by: None,
            is_rollback: false,
            deployed: None,
        }
    }

    fn at(version: u64) -> Timestamp {
        Timestamp::from_secs(2_000_000_000 + i64::try_from(version).unwrap())
    }

    struct Kept {
        dir: tempfile::TempDir,
        versions: Versions,
    }

    impl Kept {
        fn new() -> Self {
            let dir = tempfile::tempdir().unwrap();
            let versions = Versions::new(Some(dir.path().join("versions")));
            Self { dir, versions }
        }

        fn add(&self, seen: SpecInForce) {
            self.versions.add(SWARM, &[seen], at(0)).unwrap();
        }

        fn file(&self) -> PathBuf {
            self.dir.path().join("versions/swarm1/web1.jsonl.gz")
        }

        /// Formats each stored version as its image, version number and author.
        fn told(&self) -> Vec<String> {
            let all = self.versions.of(SWARM, &"web1".into()).unwrap();
            let by =
                |one: &SpecVersion| one.who.as_ref().map_or(String::new(), |who| format!(" {who}"));
            all.iter().map(|one| format!("{} {}{}", one.image, one.version, by(one))).collect()
        }
    }

    #[test]
    fn spec_is_stored_once_while_it_stays_current() {
        let kept = Kept::new();
        let [a, b, c] = ["web:1", "web:2", "web:3"].map(|image| text(image, 2));
        // The engine's previous spec is stored on the first observation.
        kept.add(seen(20, &b, Some(&a)));
        assert_eq!(kept.told(), ["web:1 19", "web:2 20"]);
        let written = kept.file().metadata().unwrap().modified().unwrap();
        kept.add(seen(24, &b, Some(&a)));
        // Redeploying an identical file overwrites the engine's previous spec, but not the history.
        kept.add(seen(25, &b, Some(&b)));
        assert_eq!(kept.file().metadata().unwrap().modified().unwrap(), written);
        kept.add(seen(30, &c, Some(&b)));
        kept.add(seen(40, &a, Some(&c)));
        assert_eq!(kept.told(), ["web:1 19", "web:2 20", "web:3 30", "web:1 40"]);
        // The version in between was never observed.
        kept.add(seen(60, &c, Some(&b)));
        assert_eq!(kept.told()[4..], ["web:2 59", "web:3 60"]);
        let all = kept.versions.of(SWARM, &"web1".into()).unwrap();
        assert_eq!((all[4].exactly, all[5].exactly, all[5].at), (false, true, at(60)));
        assert_eq!(all[5].spec, serde_json::from_str::<Value>(&c).unwrap());
        let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&kept.file()), mode(kept.file().parent().unwrap())), (0o600, 0o700));
    }

    #[test]
    fn author_is_recorded_regardless_of_report_order() {
        let by = |seen: SpecInForce, who: &str| {
            let by = Some((who.into(), "scale".into()));
            SpecInForce { since: None, by, ..seen }
        };
        let kept = Kept::new();
        let [a, b, c] = ["web:1", "web:2", "web:3"].map(|image| text(image, 2));
        kept.add(seen(10, &a, None));
        kept.add(by(seen(20, &b, Some(&a)), "ann"));
        kept.add(seen(23, &b, Some(&a)));
        // The watcher reports first, with a later version number.
        kept.add(seen(34, &c, Some(&b)));
        kept.add(by(seen(30, &c, Some(&b)), "bob"));
        kept.add(by(seen(30, &c, Some(&b)), "eve"));
        assert_eq!(kept.told(), ["web:1 10", "web:2 20 ann", "web:3 30 bob"]);
        // A late report is inserted before the newer versions.
        kept.add(by(seen(15, &c, None), "late"));
        assert_eq!(kept.told()[..2], ["web:1 10", "web:3 15 late"]);
    }

    #[test]
    fn hash_ignores_differences_in_engine_serialization() {
        let print = |text: &str| hash(&serde_json::from_str(text).unwrap());
        let old = r#"{"Name":"web","Labels":{},"TaskTemplate":{"ForceUpdate":0,"Env":["A=1"]}}"#;
        let new = r#"{"TaskTemplate":{"Env":["A=1"],"Runtime":""},"Name":"web"}"#;
        assert_eq!(print(old), print(new));
        assert_ne!(print(old), print(&old.replace("A=1", "A=2")));
        let replicas = |n: u64| json!({ "Mode": { "Replicated": { "Replicas": n } } }).to_string();
        assert_ne!(print(&replicas(0)), print("{}"), "zero replicas is not the default");
        assert_eq!(print(&replicas(1)), print("{}"));
        assert_ne!(print(r#"{"a":["b","c"]}"#), print(r#"{"a":["bc"]}"#));
    }

    #[test]
    fn latest_deploy_of_spec_is_recorded() {
        let kept = Kept::new();
        let spec = text("web:1", 2);
        let deployed = |secs, who: Option<&str>| {
            let deploy = StackDeploy { at: at(secs), who: who.map(Into::into) };
            kept.add(SpecInForce { deployed: Some(deploy), ..seen(10, &spec, None) });
            let all = kept.versions.of(SWARM, &"web1".into()).unwrap();
            assert_eq!(all.len(), 1);
            assert!(all[0].deploys.len() <= DEPLOYS && all[0].deploys[0].at == at(20));
            let last = all[0].deploys.last().unwrap();
            (last.at, last.who.is_some())
        };
        assert_eq!(deployed(20, Some("ann")), (at(20), true));
        assert_eq!(deployed(15, None), (at(20), true), "an older deploy is ignored");
        assert_eq!(deployed(30, None), (at(30), false));
        assert_eq!(deployed(40, None), (at(30), false), "a lost quorum also changes the timestamp");
        for secs in 50..70 {
            assert_eq!(deployed(secs, Some("bob")), (at(secs), true));
        }
    }

    #[test]
    fn scale_only_versions_are_evicted_first() {
        let kept = Kept::new();
        kept.add(seen(1, &text("web:1", 2), None));
        let deploy = text("web:2", 2);
        let by = Some(("ann".into(), "deploy".into()));
        let deployed = Some(StackDeploy { at: at(2), who: Some("ann".into()) });
        kept.add(SpecInForce { by, deployed, ..seen(2, &deploy, None) });
        for version in 3..200 {
            kept.add(seen(version, &text("web:2", version), None));
        }
        let told = kept.told();
        assert_eq!((told.len(), &told[..2]), (MOST, &["web:1 1".into(), "web:2 2 ann".into()][..]));
        assert_eq!(told[MOST - 1], "web:2 199");
        for version in 200..300 {
            kept.add(seen(version, &text(&format!("web:{version}"), 2), None));
        }
        let told = kept.told();
        assert_eq!((told.len(), &*told[0]), (MOST, "web:2 2 ann"), "the last deploy is retained");
    }

    #[test]
    fn corrupt_files_and_unsafe_ids_are_handled() {
        let kept = Kept::new();
        for version in 1..4 {
            kept.add(seen(version, &text(&format!("web:{version}"), 2), None));
        }
        let whole = fs::read(kept.file()).unwrap();
        fs::write(kept.file(), &whole[..whole.len() - 9]).unwrap();
        assert_eq!(kept.told().len(), 3, "only the gzip checksum is lost");
        fs::write(kept.file(), "no such thing").unwrap();
        let error = kept.versions.of(SWARM, &"web1".into()).unwrap_err().to_string();
        assert!(error.ends_with("web1.jsonl.gz: contains no readable spec"), "{error}");
        kept.add(seen(4, &text("web:4", 2), None));
        assert_eq!(kept.told(), ["web:4 4"]);
        for (swarm, service) in [("../swarm1", "web1"), (SWARM, "../web1"), ("", "web1")] {
            let elsewhere = SpecInForce { service: service.into(), ..seen(1, "{}", None) };
            kept.versions.add(swarm, &[elsewhere], at(0)).unwrap();
            assert!(kept.versions.of(swarm, &service.into()).unwrap().is_empty());
        }
        assert!(!kept.dir.path().join("versions/web1.jsonl.gz").exists());
    }

    #[test]
    fn concurrent_writers_lose_no_versions() {
        let kept = Kept::new();
        std::thread::scope(|scope| {
            for half in 0..2 {
                let versions = kept.versions.clone();
                scope.spawn(move || {
                    for n in (half..MOST as u64).step_by(2) {
                        let one = seen(n + 1, &text(&format!("web:{n}"), 2), None);
                        versions.add(SWARM, &[one], at(0)).unwrap();
                    }
                });
            }
        });
        assert_eq!(kept.told().len(), MOST);
    }

    #[test]
    fn prune_deletes_least_recently_written_file_first() {
        let kept = Kept::new();
        let dir = kept.dir.path().join("versions/swarm1");
        for (service, ago) in [("b", 3), ("a", 2), ("c", 1)] {
            let one = SpecInForce { service: service.into(), ..seen(1, &text("web:1", 2), None) };
            kept.versions.add(SWARM, &[one], at(0)).unwrap();
            let file = File::options().write(true).open(dir.join(format!("{service}.{ENDING}")));
            file.unwrap().set_modified(SystemTime::now() - Duration::from_secs(ago)).unwrap();
        }
        let size = dir.join("a.jsonl.gz").metadata().unwrap().len();
        prune(&dir, 2 * size).unwrap();
        let left = |service: &str| dir.join(format!("{service}.{ENDING}")).exists();
        assert_eq!(["a", "b", "c"].map(left), [true, false, true]);
    }
}
