//! Specs that services had, so that they can go back to any of them: the engine itself keeps only the
//! one before, and a deploy that changes nothing overwrites that.
//!
//! `versions/<swarm>/<service>.jsonl.gz`: a line a version, the oldest first, as `zcat` shows them. The
//! fingerprint of the newest stands in the head of the file as well, so that a start with thousands
//! of services that did not change inflates none. Values of environments are in them, so they are
//! for their user alone. Whoever writes holds the lock of the folder.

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

/// Versions kept of a service.
const MOST: usize = 30;
/// Deploys noted with a version.
const DEPLOYS: usize = 8;
/// Size limit of a service's file.
const LIMIT: u64 = 4 << 20;
/// Size of all files of a Swarm; those that were written last are kept.
const ALL: u64 = 64 << 20;
/// The clocks of an engine and of this machine may differ by so much.
const SKEW: Duration = Duration::from_secs(3_600);
/// Another skep holds the lock for milliseconds: it is tried for so long.
const PATIENCE: Duration = Duration::from_millis(20);
const TRIES: usize = 50;

/// Where specs are kept; nowhere if that is switched off.
#[derive(Clone, Debug, Default)]
pub struct Versions {
    dir: Option<PathBuf>,
}

impl Versions {
    /// In this folder; `None` keeps nothing.
    pub fn new(dir: Option<PathBuf>) -> Self {
        Self { dir }
    }

    /// Whether anything is kept.
    pub fn is_on(&self) -> bool {
        self.dir.is_some()
    }

    /// The specs that a service had, the oldest first; the newest is that in force when it was last seen.
    /// Reads a file: not for the async threads.
    ///
    /// # Errors
    /// The error of the file system, or that nothing in the file can be read.
    pub fn of(&self, swarm: &str, service: &ServiceId) -> io::Result<Vec<SpecVersion>> {
        let Some(file) = self.dir(swarm).and_then(|dir| file(&dir, service)) else {
            return Ok(Vec::new());
        };
        let read = read_bytes(&file, LIMIT)?;
        let all = inflated(&read);
        if all.is_empty() && !read.is_empty() {
            let said = format!("{}: no spec in it can be read", file.display());
            return Err(io::Error::new(io::ErrorKind::InvalidData, said));
        }
        Ok(all)
    }

    /// The specs of each service that is no longer there, as far as some were written since a time. What can't be
    /// read is left out. Reads files: not for the async threads.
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

    /// When the specs of a service were last written, or of any service of the Swarm: another time than before
    /// means that there is something new.
    pub fn written(&self, swarm: &str, service: Option<&ServiceId>) -> Option<SystemTime> {
        let dir = self.dir(swarm)?;
        let path = match service {
            Some(service) => file(&dir, service)?,
            None => dir,
        };
        path.metadata().and_then(|found| found.modified()).ok()
    }

    /// Remembers specs that are in force. What is known already costs a look at its file.
    ///
    /// # Errors
    /// The error of the file system, or that another skep holds the lock.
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
        // The id comes from an engine: it must not lead anywhere else.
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

/// Holds the lock of a folder until it is dropped.
fn lock(path: &Path) -> io::Result<File> {
    let file = private_file(OpenOptions::new().create(true).append(true), path)?;
    for _ in 0..TRIES {
        if flock(&file, FlockOperation::NonBlockingLockExclusive).is_ok() {
            return Ok(file);
        }
        std::thread::sleep(PATIENCE);
    }
    let said = format!("{} is locked by another skep", path.display());
    Err(io::Error::new(io::ErrorKind::WouldBlock, said))
}

/// Whether anything was written.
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

/// Puts a spec where it belongs; whether that is news.
fn insert(
    all: &mut Vec<SpecVersion>,
    seen: &SpecInForce,
    (hash, spec): (String, Value),
    now: Timestamp,
) -> bool {
    // Two tell of one write, in any order: who made it, and who saw it.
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
                // The one that wrote it stays.
                known.deploys.remove(1);
            }
            known.deploys.push(deployed.clone());
        }
        return is_written || deployed.is_some();
    }
    let at = seen.since.unwrap_or(now);
    // A change that nobody saw is known from the spec that the engine keeps.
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

/// Whether a deploy is news beside the one that is known. That others wrote an equal spec again can't be told
/// from what a lost quorum leaves behind.
fn is_later(seen: &StackDeploy, known: Option<&StackDeploy>) -> bool {
    known.is_none_or(|known| seen.at > known.at && (seen.who.is_some() || known.who.is_some()))
}

/// A spec of which nobody knows who wrote it.
fn version_of(
    (hash, spec): (String, Value),
    version: u64,
    (at, exactly): (Timestamp, bool),
) -> SpecVersion {
    let image = spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap_or_default().into();
    let (who, action, deploys) = (None, None, Vec::new());
    SpecVersion { hash, version, at, exactly, who, action, deploys, image, spec }
}

/// The version that is missed least: the oldest of those that differ from the one before only in their
/// replicas, as an autoscaler writes them by the hundred, or the oldest of all. The newest stays, and so
/// does the last deploy.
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

        /// Image, version, and who wrote it.
        fn told(&self) -> Vec<String> {
            let all = self.versions.of(SWARM, &"web1".into()).unwrap();
            let by =
                |one: &SpecVersion| one.who.as_ref().map_or(String::new(), |who| format!(" {who}"));
            all.iter().map(|one| format!("{} {}{}", one.image, one.version, by(one))).collect()
        }
    }

    #[test]
    fn each_spec_is_kept_once_for_as_long_as_it_is_in_force() {
        let kept = Kept::new();
        let [a, b, c] = ["web:1", "web:2", "web:3"].map(|image| text(image, 2));
        // What the engine has as the one before is known from the beginning.
        kept.add(seen(20, &b, Some(&a)));
        assert_eq!(kept.told(), ["web:1 19", "web:2 20"]);
        let written = kept.file().metadata().unwrap().modified().unwrap();
        kept.add(seen(24, &b, Some(&a)));
        // A deploy of an equal file: the engine has lost the way back, skep has not.
        kept.add(seen(25, &b, Some(&b)));
        assert_eq!(kept.file().metadata().unwrap().modified().unwrap(), written);
        kept.add(seen(30, &c, Some(&b)));
        kept.add(seen(40, &a, Some(&c)));
        assert_eq!(kept.told(), ["web:1 19", "web:2 20", "web:3 30", "web:1 40"]);
        // Nobody saw the one between.
        kept.add(seen(60, &c, Some(&b)));
        assert_eq!(kept.told()[4..], ["web:2 59", "web:3 60"]);
        let all = kept.versions.of(SWARM, &"web1".into()).unwrap();
        assert_eq!((all[4].exactly, all[5].exactly, all[5].at), (false, true, at(60)));
        assert_eq!(all[5].spec, serde_json::from_str::<Value>(&c).unwrap());
        let mode = |path: &Path| path.metadata().unwrap().permissions().mode() & 0o777;
        assert_eq!((mode(&kept.file()), mode(kept.file().parent().unwrap())), (0o600, 0o700));
    }

    #[test]
    fn who_wrote_it_is_known_whether_it_was_seen_before_or_after() {
        let by = |seen: SpecInForce, who: &str| {
            let by = Some((who.into(), "scale".into()));
            SpecInForce { since: None, by, ..seen }
        };
        let kept = Kept::new();
        let [a, b, c] = ["web:1", "web:2", "web:3"].map(|image| text(image, 2));
        kept.add(seen(10, &a, None));
        kept.add(by(seen(20, &b, Some(&a)), "ann"));
        kept.add(seen(23, &b, Some(&a)));
        // The watch was faster, and saw a later version.
        kept.add(seen(34, &c, Some(&b)));
        kept.add(by(seen(30, &c, Some(&b)), "bob"));
        kept.add(by(seen(30, &c, Some(&b)), "eve"));
        assert_eq!(kept.told(), ["web:1 10", "web:2 20 ann", "web:3 30 bob"]);
        // Late: what came after it is there already.
        kept.add(by(seen(15, &c, None), "late"));
        assert_eq!(kept.told()[..2], ["web:1 10", "web:3 15 late"]);
    }

    #[test]
    fn engines_write_one_spec_differently() {
        let print = |text: &str| hash(&serde_json::from_str(text).unwrap());
        let old = r#"{"Name":"web","Labels":{},"TaskTemplate":{"ForceUpdate":0,"Env":["A=1"]}}"#;
        let new = r#"{"TaskTemplate":{"Env":["A=1"],"Runtime":""},"Name":"web"}"#;
        assert_eq!(print(old), print(new));
        assert_ne!(print(old), print(&old.replace("A=1", "A=2")));
        let replicas = |n: u64| json!({ "Mode": { "Replicated": { "Replicas": n } } }).to_string();
        assert_ne!(print(&replicas(0)), print("{}"), "to stop all of it is no default");
        assert_eq!(print(&replicas(1)), print("{}"));
        assert_ne!(print(r#"{"a":["b","c"]}"#), print(r#"{"a":["bc"]}"#));
    }

    #[test]
    fn the_last_deploy_that_had_a_spec_is_noted() {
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
        assert_eq!(deployed(15, None), (at(20), true), "that was before");
        assert_eq!(deployed(30, None), (at(30), false));
        assert_eq!(deployed(40, None), (at(30), false), "a lost quorum moves the time as well");
        for secs in 50..70 {
            assert_eq!(deployed(secs, Some("bob")), (at(secs), true));
        }
    }

    #[test]
    fn an_autoscaler_leaves_the_images_in_place() {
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
        assert_eq!((told.len(), &*told[0]), (MOST, "web:2 2 ann"), "what was deployed stays");
    }

    #[test]
    fn what_can_not_be_read_is_left_behind() {
        let kept = Kept::new();
        for version in 1..4 {
            kept.add(seen(version, &text(&format!("web:{version}"), 2), None));
        }
        let whole = fs::read(kept.file()).unwrap();
        fs::write(kept.file(), &whole[..whole.len() - 9]).unwrap();
        assert_eq!(kept.told().len(), 3, "only the sum at its end is lost");
        fs::write(kept.file(), "no such thing").unwrap();
        let error = kept.versions.of(SWARM, &"web1".into()).unwrap_err().to_string();
        assert!(error.ends_with("web1.jsonl.gz: no spec in it can be read"), "{error}");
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
    fn two_at_once_lose_nothing() {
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
    fn what_was_written_longest_ago_goes_first() {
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
