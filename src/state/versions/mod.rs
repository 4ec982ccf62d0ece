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
mod memory;

use std::{
    fs::{self, File, OpenOptions},
    io,
    path::{Path, PathBuf},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use rustix::fs::{FlockOperation, flock};
use serde_json::Value;
use skep_cluster::{
    ServiceId, StackDeploy, Timestamp,
    spec::{CurrentSpec, SpecVersion, without_scale},
};

pub use self::deploys::DeployProgressFile;
use self::{
    file::{decode, encode, hash, newest_hash, prune},
    memory::MemoryFiles,
};
use super::{
    ensure_private_dir,
    own_file::{open_private, read_bytes, replace},
};

/// Maximum number of versions stored per service.
const MAX_VERSIONS: usize = 30;
/// Maximum number of deploys recorded per version.
const MAX_DEPLOYS_PER_VERSION: usize = 8;
/// Maximum size of a service's file.
const MAX_FILE_SIZE: u64 = 4 << 20;
/// Maximum total size of a Swarm's files. The least recently written files are deleted first.
const MAX_TOTAL_SIZE: u64 = 64 << 20;
/// Allowed clock skew between an engine and this machine.
const MAX_CLOCK_SKEW: Duration = Duration::from_secs(3_600);
/// Delay between attempts to take the lock. Another process holds it only for milliseconds.
const LOCK_RETRY_DELAY: Duration = Duration::from_millis(20);
const LOCK_ATTEMPTS: usize = 50;

/// The on-disk spec history, which can be disabled.
#[derive(Clone, Debug, Default)]
pub struct SpecHistory {
    dir: Option<PathBuf>,
    /// Takes the place of the disk for new specs, if they must not be stored.
    memory: Option<MemoryFiles>,
}

impl SpecHistory {
    /// Creates a history that is stored in `dir`, or a disabled one if `dir` is `None`.
    pub fn new(dir: Option<PathBuf>) -> Self {
        Self { dir, memory: None }
    }

    /// Returns a history that reads the stored specs, and keeps new ones only in memory. Drift
    /// detection needs those to recognize a deploy.
    #[must_use]
    pub fn in_memory(self) -> Self {
        Self { memory: Some(MemoryFiles::default()), ..self }
    }

    /// Returns true if the history is enabled.
    pub fn is_enabled(&self) -> bool {
        self.dir.is_some()
    }

    /// Returns the stored specs of a service, oldest first. The last one was current when the
    /// service was last seen. This does blocking I/O, so don't call it on an async thread.
    ///
    /// # Errors
    /// Fails on an I/O error, or if the file contains no readable spec.
    pub fn load(&self, swarm: &str, service: &ServiceId) -> io::Result<Vec<SpecVersion>> {
        let Some(file) = self.dir(swarm).and_then(|dir| file(&dir, service)) else {
            return Ok(Vec::new());
        };
        let bytes = self.read(&file)?;
        let versions = decode(&bytes);
        if versions.is_empty() && !bytes.is_empty() {
            let message = format!("{}: contains no readable spec", file.display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, message));
        }
        Ok(versions)
    }

    /// Returns the history of each removed service whose file was written after `since`, skipping
    /// unreadable files. This does blocking I/O, so don't call it on an async thread.
    pub fn load_removed(
        &self,
        swarm: &str,
        exists: impl Fn(&ServiceId) -> bool,
        since: Timestamp,
    ) -> Vec<Vec<SpecVersion>> {
        let since =
            Duration::from_nanos(since.nanos().unsigned_abs()).saturating_sub(MAX_CLOCK_SKEW);
        let files = self.dir(swarm).and_then(|dir| fs::read_dir(dir).ok());
        let files = files.into_iter().flatten().flatten().filter_map(|file| {
            let name = file.file_name();
            let id: ServiceId = name.to_str()?.strip_suffix(EXTENSION)?.strip_suffix('.')?.into();
            if exists(&id) || file.metadata().ok()?.modified().ok()? < UNIX_EPOCH + since {
                return None;
            }
            self.load(swarm, &id).ok()
        });
        files.collect()
    }

    /// Returns when the history of `service` was last written, or that of any service in the Swarm
    /// if `service` is `None`. Callers compare this time to detect new versions.
    pub fn modified_at(&self, swarm: &str, service: Option<&ServiceId>) -> Option<SystemTime> {
        let dir = self.dir(swarm)?;
        let path = match service {
            Some(service) => file(&dir, service)?,
            None => dir,
        };
        let in_memory = self.memory.as_ref().and_then(|memory| memory.modified_at(&path));
        modified_on_disk(&path).max(in_memory)
    }

    /// Stores the current specs of services. A spec that is already stored costs only a file read.
    ///
    /// # Errors
    /// Fails on an I/O error, or if another skep process holds the lock.
    pub fn add(&self, swarm: &str, seen: &[CurrentSpec], now: Timestamp) -> io::Result<()> {
        let Some(dir) = self.dir(swarm) else { return Ok(()) };
        if let Some(memory) = &self.memory {
            return self.add_each(&dir, seen, now, |file, bytes| {
                memory.write(file, bytes);
                Ok(())
            });
        }

        ensure_private_dir(&dir)?;
        let _lock = lock(&dir.join("lock"))?;
        let mut has_changed = false;
        self.add_each(&dir, seen, now, |file, bytes| {
            has_changed = true;
            replace(file, bytes)
        })?;
        if has_changed { prune(&dir, MAX_TOTAL_SIZE) } else { Ok(()) }
    }

    /// Adds each of `seen` to its service's file in `dir`, and passes the changed files to `write`.
    fn add_each(
        &self,
        dir: &Path,
        seen: &[CurrentSpec],
        now: Timestamp,
        mut write: impl FnMut(&Path, Vec<u8>) -> io::Result<()>,
    ) -> io::Result<()> {
        for entry in seen {
            let Some(file) = file(dir, &entry.service) else { continue };
            if let Some(bytes) = add(&self.read(&file)?, &entry.without_temporary_changes(), now)? {
                write(&file, bytes)?;
            }
        }
        Ok(())
    }

    /// Reads a service's file. Another skep may have written a newer one than that in memory.
    fn read(&self, file: &Path) -> io::Result<Vec<u8>> {
        let memory = self.memory.as_ref();
        match memory.and_then(|memory| memory.read_if_newer(file, modified_on_disk(file))) {
            Some(bytes) => Ok(bytes),
            None => read_bytes(file, MAX_FILE_SIZE),
        }
    }

    fn dir(&self, swarm: &str) -> Option<PathBuf> {
        // The ID comes from the engine, so guard against path traversal.
        self.dir.as_ref().filter(|_| is_safe_id(swarm)).map(|dir| dir.join(swarm))
    }
}

fn modified_on_disk(path: &Path) -> Option<SystemTime> {
    path.metadata().and_then(|metadata| metadata.modified()).ok()
}

fn is_safe_id(id: &str) -> bool {
    !id.is_empty() && id.bytes().all(|b| b.is_ascii_alphanumeric())
}

fn file(dir: &Path, service: &ServiceId) -> Option<PathBuf> {
    is_safe_id(service.as_str()).then(|| dir.join(format!("{service}.{EXTENSION}")))
}

const EXTENSION: &str = "jsonl.gz";

/// Locks the file at `path`. The lock is released when the returned file is dropped.
fn lock(path: &Path) -> io::Result<File> {
    let file = open_private(OpenOptions::new().create(true).append(true), path)?;
    for _ in 0..LOCK_ATTEMPTS {
        if flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok() {
            return Ok(file);
        }
        std::thread::sleep(LOCK_RETRY_DELAY);
    }
    let message = format!("{} is locked by another skep process", path.display());
    Err(io::Error::new(io::ErrorKind::WouldBlock, message))
}

/// Adds a spec to the `bytes` of a service's file. Returns the new content if that has changed.
fn add(bytes: &[u8], seen: &CurrentSpec, now: Timestamp) -> io::Result<Option<Vec<u8>>> {
    let Ok(spec) = serde_json::from_str::<Value>(&seen.spec) else { return Ok(None) };
    let hash = hash(&spec);
    let has_metadata = seen.applied_by.is_some() || seen.deployed.is_some();
    if !has_metadata && newest_hash(bytes).as_deref() == Some(hash.as_bytes()) {
        return Ok(None);
    }
    let mut versions = decode(bytes);
    if !insert(&mut versions, seen, (hash, spec), now) {
        return Ok(None);
    }
    while versions.len() > MAX_VERSIONS {
        versions.remove(eviction_index(&versions));
    }
    encode(&versions).map(Some)
}

/// Inserts a spec in version order. Returns true if this added any information.
fn insert(
    versions: &mut Vec<SpecVersion>,
    seen: &CurrentSpec,
    (hash, spec): (String, Value),
    now: Timestamp,
) -> bool {
    // The executor and the observer both report the same write, in either order.
    let position = versions.partition_point(|entry| entry.version <= seen.version);
    let same = [position.checked_sub(1), Some(position)].into_iter().flatten();
    if let Some(same) =
        same.into_iter().find(|at| versions.get(*at).is_some_and(|o| o.hash == hash))
    {
        let existing = &mut versions[same];
        existing.version = existing.version.min(seen.version);
        let adds_author = existing.who.is_none() && seen.applied_by.is_some();
        if adds_author {
            (existing.who, existing.action) = seen.applied_by.clone().unzip();
        }
        let deployed =
            seen.deployed.as_ref().filter(|entry| is_later(entry, existing.deploys.last()));
        if let Some(deployed) = deployed {
            if existing.deploys.len() == MAX_DEPLOYS_PER_VERSION {
                // Keep the first deploy, which introduced the spec.
                existing.deploys.remove(1);
            }
            existing.deploys.push(deployed.clone());
        }
        return adds_author || deployed.is_some();
    }
    let at = seen.since.unwrap_or(now);
    // Recover a missed change from the engine's previous spec.
    let before = seen.previous.as_ref().and_then(|spec| serde_json::from_str::<Value>(spec).ok());
    if let Some(before) = before.filter(|_| position == versions.len()) {
        let hash_before = self::hash(&before);
        if hash_before != hash && versions.last().is_none_or(|last| last.hash != hash_before) {
            let version = seen.version.saturating_sub(1);
            versions.push(anonymous_version((hash_before, before), version, (at, false)));
        }
    }
    let is_exact = seen.since.is_some() || seen.applied_by.is_some();
    let position = versions.partition_point(|entry| entry.version <= seen.version);
    let (author, action) = seen.applied_by.clone().unzip();
    let new = SpecVersion {
        who: author,
        action: action.or_else(|| seen.rollback_action().map(Into::into)),
        deploys: seen.deployed.iter().cloned().collect(),
        ..anonymous_version((hash, spec), seen.version, (at, is_exact))
    };
    versions.insert(position, new);
    true
}

/// Returns true if `seen` is a newer deploy than `existing`. Two deploys without an author count as
/// one, because redeploying an identical spec looks the same as recovering from a lost quorum.
fn is_later(seen: &StackDeploy, existing: Option<&StackDeploy>) -> bool {
    existing.is_none_or(|existing| {
        seen.at > existing.at && (seen.who.is_some() || existing.who.is_some())
    })
}

/// Creates a version with an unknown author.
fn anonymous_version(
    (hash, spec): (String, Value),
    version: u64,
    (at, is_exact): (Timestamp, bool),
) -> SpecVersion {
    let image = spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap_or_default().into();
    let author = None;
    let action = None;
    let deploys = Vec::new();
    SpecVersion { hash, version, at, exactly: is_exact, who: author, action, deploys, image, spec }
}

/// Returns the index of the version to evict.
///
/// This is the oldest version that changes only the replica count, because an autoscaler writes
/// hundreds of those. If there is none, it is the oldest version. The newest version and the last
/// deploy are never evicted.
fn eviction_index(versions: &[SpecVersion]) -> usize {
    let deploy = versions.iter().rposition(|entry| !entry.deploys.is_empty());
    let unscaled: Vec<Value> = versions.iter().map(|entry| without_scale(&entry.spec)).collect();
    let is_scaled =
        |at: &usize| unscaled[*at] == unscaled[at - 1] && versions[*at].deploys.is_empty();
    let scaled = (1..versions.len().saturating_sub(1)).find(is_scaled);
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

    fn seen(version: u64, spec: &str, previous: Option<&str>) -> CurrentSpec {
        CurrentSpec {
            service: "web1".into(),
            version,
            since: Some(at(version)),
            spec: spec.into(),
            previous: previous.map(Into::into),
            applied_by: None,
            is_rollback: false,
            deployed: None,
        }
    }

    fn at(version: u64) -> Timestamp {
        Timestamp::from_secs(2_000_000_000 + i64::try_from(version).unwrap())
    }

    struct Fixture {
        dir: tempfile::TempDir,
        versions: SpecHistory,
    }

    impl Fixture {
        fn new() -> Self {
            let dir = tempfile::tempdir().unwrap();
            let versions = SpecHistory::new(Some(dir.path().join("versions")));
            Self { dir, versions }
        }

        fn add(&self, seen: CurrentSpec) {
            self.versions.add(SWARM, &[seen], at(0)).unwrap();
        }

        fn file(&self) -> PathBuf {
            self.dir.path().join("versions/swarm1/web1.jsonl.gz")
        }

        /// Formats each stored version as its image, version number and author.
        fn summaries(&self) -> Vec<String> {
            let versions = self.versions.load(SWARM, &"web1".into()).unwrap();
            let by = |entry: &SpecVersion| {
                entry.who.as_ref().map_or(String::new(), |author| format!(" {author}"))
            };
            versions
                .iter()
                .map(|entry| format!("{} {}{}", entry.image, entry.version, by(entry)))
                .collect()
        }
    }

    #[test]
    fn spec_is_stored_once_while_it_stays_current() {
        let fixture = Fixture::new();
        let [a, b, c] = ["web:1", "web:2", "web:3"].map(|image| text(image, 2));
        // The engine's previous spec is stored on the first observation.
        fixture.add(seen(20, &b, Some(&a)));
        assert_eq!(fixture.summaries(), ["web:1 19", "web:2 20"]);
        let written = fixture.file().metadata().unwrap().modified().unwrap();
        fixture.add(seen(24, &b, Some(&a)));
        // Redeploying an identical file overwrites the engine's previous spec, but not the history.
        fixture.add(seen(25, &b, Some(&b)));
        assert_eq!(fixture.file().metadata().unwrap().modified().unwrap(), written);
        fixture.add(seen(30, &c, Some(&b)));
        fixture.add(seen(40, &a, Some(&c)));
        assert_eq!(fixture.summaries(), ["web:1 19", "web:2 20", "web:3 30", "web:1 40"]);
        // The version in between was never observed.
        fixture.add(seen(60, &c, Some(&b)));
        assert_eq!(fixture.summaries()[4..], ["web:2 59", "web:3 60"]);
        let versions = fixture.versions.load(SWARM, &"web1".into()).unwrap();
        assert_eq!(
            (versions[4].exactly, versions[5].exactly, versions[5].at),
            (false, true, at(60))
        );
        assert_eq!(versions[5].spec, serde_json::from_str::<Value>(&c).unwrap());
        let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&fixture.file()), mode(fixture.file().parent().unwrap())), (0o600, 0o700));
    }

    #[test]
    fn author_is_recorded_regardless_of_report_order() {
        let by = |seen: CurrentSpec, author: &str| {
            let by = Some((author.into(), "scale".into()));
            CurrentSpec { since: None, applied_by: by, ..seen }
        };
        let fixture = Fixture::new();
        let [a, b, c] = ["web:1", "web:2", "web:3"].map(|image| text(image, 2));
        fixture.add(seen(10, &a, None));
        fixture.add(by(seen(20, &b, Some(&a)), "ann"));
        fixture.add(seen(23, &b, Some(&a)));
        // The observer reports first, with a later version number.
        fixture.add(seen(34, &c, Some(&b)));
        fixture.add(by(seen(30, &c, Some(&b)), "bob"));
        fixture.add(by(seen(30, &c, Some(&b)), "eve"));
        assert_eq!(fixture.summaries(), ["web:1 10", "web:2 20 ann", "web:3 30 bob"]);
        // A late report is inserted before the newer versions.
        fixture.add(by(seen(15, &c, None), "late"));
        assert_eq!(fixture.summaries()[..2], ["web:1 10", "web:3 15 late"]);
    }

    #[test]
    fn hash_ignores_differences_in_engine_serialization() {
        let hash_of = |json: &str| hash(&serde_json::from_str(json).unwrap());
        let old = r#"{"Name":"web","Labels":{},"TaskTemplate":{"ForceUpdate":0,"Env":["A=1"]}}"#;
        let new = r#"{"TaskTemplate":{"Env":["A=1"],"Runtime":""},"Name":"web"}"#;
        assert_eq!(hash_of(old), hash_of(new));
        assert_ne!(hash_of(old), hash_of(&old.replace("A=1", "A=2")));
        let replicas = |n: u64| json!({ "Mode": { "Replicated": { "Replicas": n } } }).to_string();
        assert_ne!(hash_of(&replicas(0)), hash_of("{}"), "zero replicas is not the default");
        assert_eq!(hash_of(&replicas(1)), hash_of("{}"));
        assert_ne!(hash_of(r#"{"a":["b","c"]}"#), hash_of(r#"{"a":["bc"]}"#));
    }

    #[test]
    fn latest_deploy_of_spec_is_recorded() {
        let fixture = Fixture::new();
        let spec = text("web:1", 2);
        let deployed = |secs, author: Option<&str>| {
            let deploy = StackDeploy { at: at(secs), who: author.map(Into::into) };
            fixture.add(CurrentSpec { deployed: Some(deploy), ..seen(10, &spec, None) });
            let versions = fixture.versions.load(SWARM, &"web1".into()).unwrap();
            assert_eq!(versions.len(), 1);
            assert!(
                versions[0].deploys.len() <= MAX_DEPLOYS_PER_VERSION
                    && versions[0].deploys[0].at == at(20)
            );
            let last = versions[0].deploys.last().unwrap();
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
        let fixture = Fixture::new();
        fixture.add(seen(1, &text("web:1", 2), None));
        let deploy = text("web:2", 2);
        let by = Some(("ann".into(), "deploy".into()));
        let deployed = Some(StackDeploy { at: at(2), who: Some("ann".into()) });
        fixture.add(CurrentSpec { applied_by: by, deployed, ..seen(2, &deploy, None) });
        for version in 3..200 {
            fixture.add(seen(version, &text("web:2", version), None));
        }
        let summaries = fixture.summaries();
        assert_eq!(
            (summaries.len(), &summaries[..2]),
            (MAX_VERSIONS, &["web:1 1".into(), "web:2 2 ann".into()][..])
        );
        assert_eq!(summaries[MAX_VERSIONS - 1], "web:2 199");
        for version in 200..300 {
            fixture.add(seen(version, &text(&format!("web:{version}"), 2), None));
        }
        let summaries = fixture.summaries();
        assert_eq!(
            (summaries.len(), &*summaries[0]),
            (MAX_VERSIONS, "web:2 2 ann"),
            "the last deploy is retained"
        );
    }

    #[test]
    fn corrupt_files_and_unsafe_ids_are_handled() {
        let fixture = Fixture::new();
        for version in 1..4 {
            fixture.add(seen(version, &text(&format!("web:{version}"), 2), None));
        }
        let whole = fs::read(fixture.file()).unwrap();
        fs::write(fixture.file(), &whole[..whole.len() - 9]).unwrap();
        assert_eq!(fixture.summaries().len(), 3, "only the gzip checksum is lost");
        fs::write(fixture.file(), "no such thing").unwrap();
        let error = fixture.versions.load(SWARM, &"web1".into()).unwrap_err().to_string();
        assert!(error.ends_with("web1.jsonl.gz: contains no readable spec"), "{error}");
        fixture.add(seen(4, &text("web:4", 2), None));
        assert_eq!(fixture.summaries(), ["web:4 4"]);
        for (swarm, service) in [("../swarm1", "web1"), (SWARM, "../web1"), ("", "web1")] {
            let unsafe_spec = CurrentSpec { service: service.into(), ..seen(1, "{}", None) };
            fixture.versions.add(swarm, &[unsafe_spec], at(0)).unwrap();
            assert!(fixture.versions.load(swarm, &service.into()).unwrap().is_empty());
        }
        assert!(!fixture.dir.path().join("versions/web1.jsonl.gz").exists());
    }

    #[test]
    fn concurrent_writers_lose_no_versions() {
        let fixture = Fixture::new();
        // The writers race in rounds. The lock is not fair, so one that never pauses could keep
        // the other waiting until it gives up.
        for round in 0..MAX_VERSIONS as u64 / 2 {
            std::thread::scope(|scope| {
                for n in [2 * round, 2 * round + 1] {
                    let versions = fixture.versions.clone();
                    let entry = seen(n + 1, &text(&format!("web:{n}"), 2), None);
                    scope.spawn(move || versions.add(SWARM, &[entry], at(0)).unwrap());
                }
            });
        }
        assert_eq!(fixture.summaries().len(), MAX_VERSIONS);
    }

    #[test]
    fn prune_deletes_least_recently_written_file_first() {
        let fixture = Fixture::new();
        let dir = fixture.dir.path().join("versions/swarm1");
        for (service, ago) in [("b", 3), ("a", 2), ("c", 1)] {
            let entry = CurrentSpec { service: service.into(), ..seen(1, &text("web:1", 2), None) };
            fixture.versions.add(SWARM, &[entry], at(0)).unwrap();
            let file = File::options().write(true).open(dir.join(format!("{service}.{EXTENSION}")));
            file.unwrap().set_modified(SystemTime::now() - Duration::from_secs(ago)).unwrap();
        }
        let size = dir.join("a.jsonl.gz").metadata().unwrap().len();
        prune(&dir, 2 * size).unwrap();
        let exists = |service: &str| dir.join(format!("{service}.{EXTENSION}")).exists();
        assert_eq!(["a", "b", "c"].map(exists), [true, false, true]);
    }
}
