//! Persists the last 24 hours of each Swarm's timeline and its muted problems, so that restarting
//! skep during an incident loses nothing.
//!
//! The timeline has one file per hour, such as `timeline/<swarm>/2026-11-21T14.jsonl`, with one
//! entry per line. Files older than a day are removed when a new hour starts. Actions performed
//! through skep are loaded from the audit file instead.

use std::{
    collections::HashMap,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use serde::Serialize;
use serde_json::Value;

use super::{
    audit_entries::{actions, unsettled},
    format,
    own_file::{append_lines_within, read_last_lines, read_lines, read_text, replace},
    private_dir,
    shells::Shells,
    versions::Versions,
};
use crate::{
    cluster::{Beginning, Entry, Gravity, Journal, Meaning, Subject, Timestamp},
    triage::Quieted,
};

/// How long timeline entries are retained, in nanoseconds.
const KEPT: i64 = 24 * 3_600 * 1_000_000_000;
/// A problem that was last seen within this time is assumed to have continued.
const OPEN: Duration = Duration::from_secs(15 * 60);
/// Identical entries within this time are one event that several skep processes observed.
const SAME: Duration = Duration::from_secs(3);
/// Maximum size of an hourly file, so that a severe incident cannot fill the disk.
const HOUR_LIMIT: u64 = 16 << 20;
/// Maximum size of the files that store muted problems and problem start times.
const LIST_LIMIT: u64 = 1 << 20;
/// Number of bytes to read from the end of the append-only audit file.
const AUDIT_TAIL: u64 = 1 << 20;

/// The locations of the persisted history.
#[derive(Clone, Debug)]
pub struct History {
    /// The timeline directory, or `None` to disable persistence.
    pub timeline: Option<PathBuf>,
    /// The path of the audit file.
    pub audit: PathBuf,
    /// The spec history of services.
    pub versions: Versions,
}

/// The history of a Swarm, as loaded from disk.
#[derive(Debug, Default)]
pub struct Past {
    /// The timeline, oldest first.
    pub entries: Vec<Entry>,
    /// Acknowledged and muted problems.
    pub quieted: Vec<Quieted>,
    /// The start times of problems that were recently open.
    pub beginnings: Vec<Beginning>,
    /// An error message for each unreadable file. The remaining files are still loaded.
    pub unread: Vec<String>,
}

impl Past {
    /// Returns the timeline with an extra entry for each unreadable file, so that the user can see
    /// that history is missing.
    pub fn with_gaps(&self, now: Timestamp) -> Vec<Entry> {
        let gap = |why: &String| Entry {
            seq: 0,
            kept: true,
            at: now,
            kind: "skep".into(),
            name: "history".into(),
            text: why.as_str().into(),
            subject: Subject::Other,
            gravity: Gravity::Bad,
            meaning: Meaning::Other,
            who: None,
        };
        self.entries.iter().cloned().chain(self.unread.iter().map(gap)).collect()
    }

    /// Unwraps the result of a read. A failure is recorded and treated as an empty file.
    fn read<T: Default>(&mut self, read: io::Result<T>) -> T {
        read.unwrap_or_else(|error| {
            tracing::error!(%error, "cannot read part of the history");
            self.unread.push(format!("history is incomplete: {error}"));
            T::default()
        })
    }
}

impl History {
    /// Returns the store for running shells. In demo mode, the store persists nothing.
    pub fn shells(&self) -> Shells {
        let dir = self.timeline.as_ref().and_then(|dir| dir.parent());
        Shells::new(dir.map(|dir| dir.join("shells")))
    }

    /// Loads the history of a Swarm. This blocks on disk I/O, so do not call it from async code.
    pub fn load(&self, swarm: &str, now: Timestamp) -> Past {
        let mut past = Past::default();
        let mut entries = Vec::new();
        if let Some(dir) = self.dir(swarm) {
            for file in hours(&dir).into_iter().rev() {
                if entries.len() >= Journal::LIMIT {
                    break;
                }
                let lines = read_lines(&file, HOUR_LIMIT);
                let read = lines.map(|all| all.filter_map(|line| format::read(&line)).collect());
                entries.append(&mut past.read::<Vec<Entry>>(read));
            }
            let file = past.read(read_text(&dir.join(QUIETED), LIST_LIMIT));
            past.quieted = format::read_all(&file);
            let file = past.read(read_text(&dir.join(BEGINNINGS), LIST_LIMIT));
            past.beginnings = format::read_all(&file);
            // Earlier releases stored 0 for an unknown start time.
            let is_known = |one: &Beginning| one.since != Timestamp::from_nanos(0);
            past.beginnings.retain(|one| one.seen.age(now) < OPEN && is_known(one));
        }
        entries.append(&mut past.read(self.actions(swarm)));
        entries.retain(|e: &Entry| e.at >= now.shifted(-KEPT) && e.at <= now.shifted(KEPT));
        entries.sort_by_key(|e| e.at);
        let mut entries = told_once(entries);
        for entry in &mut entries {
            entry.kept = true;
        }
        past.entries = entries;
        past
    }

    pub(super) fn dir(&self, swarm: &str) -> Option<PathBuf> {
        // The ID comes from the engine, so guard against path traversal.
        let plain = !swarm.is_empty() && swarm.bytes().all(|b| b.is_ascii_alphanumeric());
        self.timeline.as_ref().filter(|_| plain).map(|dir| dir.join(swarm))
    }

    /// Reads the actions performed on this Swarm through skep from the audit file.
    fn actions(&self, swarm: &str) -> io::Result<Vec<Entry>> {
        self.audited(swarm).map(actions)
    }

    fn audited(&self, swarm: &str) -> io::Result<impl Iterator<Item = Value>> {
        let all = read_last_lines(&self.audit, AUDIT_TAIL)?;
        let all = all.filter_map(|line| serde_json::from_str::<Value>(&line).ok());
        Ok(all.filter(move |line| line["cluster"].as_str() == Some(swarm)))
    }

    /// Returns the send time and audit line of each write that `who` sent in the last day and that
    /// has no recorded outcome.
    pub fn unanswered(&self, swarm: &str, who: &str, now: Timestamp) -> Vec<(Timestamp, Value)> {
        let lines = self.audited(swarm).map(unsettled).unwrap_or_default().into_iter();
        let ours = lines.filter(|line| line["who"].as_str() == Some(who));
        let dated = ours.filter_map(|line| Some((Timestamp::parse(line["at"].as_str()?)?, line)));
        dated.filter(|(at, _)| *at >= now.shifted(-KEPT)).collect()
    }

    /// Appends entries to the timeline.
    ///
    /// # Errors
    /// Returns an error if a file cannot be written.
    pub fn append(&self, swarm: &str, entries: &[Entry], now: Timestamp) -> io::Result<()> {
        let Some(dir) = self.dir(swarm) else { return Ok(()) };
        let mut by_hour: HashMap<String, String> = HashMap::new();
        for entry in entries {
            let text = by_hour.entry(hour(entry.at)).or_default();
            *text += &format::write(entry)?;
            text.push('\n');
        }
        private_dir(&dir)?;
        for (hour, text) in by_hour {
            let file = dir.join(format!("{hour}.jsonl"));
            if file.symlink_metadata().is_err() {
                prune(&dir, now);
            }
            append_lines_within(&file, &text, HOUR_LIMIT)?;
        }
        Ok(())
    }

    /// Stores the acknowledged and muted problems.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn keep_quieted(&self, swarm: &str, quieted: &[Quieted]) -> io::Result<()> {
        self.replace(swarm, QUIETED, quieted)
    }

    /// Stores the start times of the open problems.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn keep_beginnings(&self, swarm: &str, all: &[Beginning]) -> io::Result<()> {
        self.replace(swarm, BEGINNINGS, all)
    }

    fn replace<T: Serialize>(&self, swarm: &str, file: &str, all: &[T]) -> io::Result<()> {
        let Some(dir) = self.dir(swarm) else { return Ok(()) };
        private_dir(&dir)?;
        replace(&dir.join(file), &format::write_all(all)?)
    }
}

/// Removes duplicate entries. Several skep processes, such as two terminals and a wall display, can
/// share one timeline, and each records an event at a slightly different time.
fn told_once(entries: Vec<Entry>) -> Vec<Entry> {
    let mut last: HashMap<(Subject, Arc<str>, Meaning, Arc<str>), Timestamp> = HashMap::new();
    let is_new = |entry: &Entry| {
        let state = entry.task_state();
        let text = state.map_or_else(|| entry.text.clone(), Into::into);
        let key = (entry.subject.clone(), entry.name.clone(), entry.meaning, text);
        let is_told = last.get(&key).is_some_and(|at| state.is_some() || at.age(entry.at) <= SAME);
        let is_new = !is_told || entry.meaning == Meaning::Action;
        if is_new {
            last.insert(key, entry.at);
        }
        is_new
    };
    entries.into_iter().filter(is_new).collect()
}

const QUIETED: &str = "quieted.json";
const BEGINNINGS: &str = "beginnings.json";

/// Formats the UTC hour of a timestamp, such as `2026-11-21T14`.
fn hour(at: Timestamp) -> String {
    at.to_string().chars().take(13).collect()
}

/// Returns the hourly files of a timeline, oldest first.
fn hours(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir).into_iter().flatten().flatten().map(|f| f.path());
    let mut files: Vec<_> = files.filter(|f| f.extension().is_some_and(|e| e == "jsonl")).collect();
    files.sort();
    files
}

/// Removes files that are more than a day old, or dated more than a day ahead by a wrong clock.
fn prune(dir: &Path, now: Timestamp) {
    let kept = [now.shifted(-KEPT), now.shifted(KEPT)].map(|at| format!("{}.jsonl", hour(at)));
    let is_kept = |name: &str| *kept[0] <= *name && *name <= *kept[1];
    for file in hours(dir) {
        if file.file_name().is_some_and(|name| !is_kept(&name.to_string_lossy()))
            && let Err(error) = fs::remove_file(&file)
        {
            tracing::warn!(%error, path = %file.display(), "cannot remove an old timeline file");
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn entry(at: Timestamp, text: &str) -> Entry {
        Entry {
            seq: 7,
            kept: false,
            at,
            kind: "node".into(),
            name: "n1".into(),
            text: text.into(),
            subject: Subject::Node("id".into()),
            gravity: Gravity::Bad,
            meaning: Meaning::NodeLost,
            who: None,
        }
    }

    #[test]
    fn history_is_retained_for_one_day() {
        let dir = tempfile::tempdir().unwrap();
        let history = History {
            timeline: Some(dir.path().join("timeline")),
            audit: dir.path().join("audit.jsonl"),
            versions: Versions::default(),
        };
        let now = Timestamp::from(jiff::Timestamp::now());
        let old = now.shifted(-2 * KEPT);
        // Simulate a clock that runs ahead.
        let ahead = now.shifted(2 * KEPT);
        history.append("swarm1", &[entry(old, "long ago"), entry(ahead, "then")], now).unwrap();
        let hostile = "lost again\u{9b}2J\u{7f}\u{202e}";
        history
            .append("swarm1", &[entry(now.shifted(-5), "lost"), entry(now, hostile)], now)
            .unwrap();
        let file = history.timeline.as_ref().unwrap().join(format!("swarm1/{}.jsonl", hour(now)));
        let written = fs::read_to_string(file).unwrap();
        assert!(
            written.contains("lost again\\u009b2J\\u007f\\u202e"),
            "control characters should be escaped: {written}"
        );
        let line = |replicas: u32, result: &str| {
            json!({
                "at": now.to_string(), "who": "ann", "cluster": "swarm1", "version": 7,
                "service": "web", "service_id": "s1", "action": "scale",
                "command": format!("docker service scale web={replicas}"), "result": result,
            })
        };
        // A write with a known result yields a single entry.
        let lines = [line(2, "sent"), line(2, "taken"), "rubbish".into(), line(3, "sent")];
        let audit = lines.map(|l| format!("{l}\n")).concat();
        fs::write(&history.audit, audit).unwrap();
        let entries = history.load("swarm1", now.shifted(1)).entries;
        let said: Vec<String> = entries.iter().map(|e| e.said().into_owned()).collect();
        assert_eq!(
            said,
            [
                "lost",
                hostile,
                "scale: docker service scale web=2 by ann",
                "scale (sent, result unknown): docker service scale web=3 by ann"
            ]
        );
        let open = history.unanswered("swarm1", "ann", now);
        assert_eq!(open.len(), 1, "{open:?}");
        assert_eq!(open[0].1["command"], "docker service scale web=3");
        assert!(history.unanswered("swarm1", "bob", now).is_empty(), "the write is another user's");
        let open = |results: &[&str]| {
            let lines: Vec<_> = results.iter().map(|result| line(2, result).to_string()).collect();
            fs::write(&history.audit, lines.join("\n") + "\n").unwrap();
            history.unanswered("swarm1", "ann", now).len()
        };
        assert_eq!(open(&["sent", "unknown"]), 1);
        assert_eq!(open(&["sent", "unknown", "sent", "taken"]), 0, "the retry was applied");
        let mut read = line(2, "unknown");
        read["read_back"] = true.into();
        fs::write(&history.audit, format!("{}\n{read}\n", line(2, "sent"))).unwrap();
        assert_eq!(history.unanswered("swarm1", "ann", now), [], "already read back");
        assert_eq!(hours(&dir.path().join("timeline/swarm1")).len(), 1, "other files are pruned");
        assert!(history.load("../swarm1", now).entries.is_empty(), "path traversal is rejected");
        let quieted = vec![Quieted {
            key: "trouble s1".into(),
            quiet: crate::triage::Quiet::Muted(now),
            like: String::new(),
        }];
        history.keep_quieted("swarm1", &quieted).unwrap();
        assert_eq!(history.load("swarm1", now).quieted, quieted);
    }

    #[test]
    fn unreadable_file_is_reported_in_the_timeline() {
        let dir = tempfile::tempdir().unwrap();
        let history = History {
            timeline: Some(dir.path().into()),
            audit: "none".into(),
            versions: Versions::default(),
        };
        let now = Timestamp::from_secs(2_000_000_000);
        history.append("swarm1", &[entry(now, "lost")], now).unwrap();
        fs::create_dir(dir.path().join("swarm1/quieted.json")).unwrap();
        let told = history.load("swarm1", now).with_gaps(now);
        let said: Vec<&str> = told.iter().map(|e| &*e.text).collect();
        let [lost, gap] = said.as_slice() else { panic!("{said:?}") };
        assert_eq!(*lost, "lost");
        assert!(
            gap.starts_with("history is incomplete: ") && gap.ends_with("is not a regular file")
        );
        assert!(told.iter().all(|e| e.kept), "the warning should not be persisted");
    }

    #[test]
    fn event_recorded_by_several_processes_is_loaded_once() {
        let dir = tempfile::tempdir().unwrap();
        let history = History {
            timeline: Some(dir.path().into()),
            audit: "none".into(),
            versions: Versions::default(),
        };
        let now = Timestamp::from_secs(2_000_000_000);
        let seen = |millis: i64, text| entry(now.shifted(millis * 1_000_000), text);
        for entries in [
            vec![seen(-60_000, "lost"), seen(-20_000, "back"), seen(-10_000, "lost")],
            vec![seen(-59_600, "lost"), seen(-20_003, "back"), seen(-9_990, "lost")],
        ] {
            history.append("swarm1", &entries, now).unwrap();
        }
        let entries = history.load("swarm1", now).entries;
        let said: Vec<&str> = entries.iter().map(|e| &*e.text).collect();
        assert_eq!(said, ["lost", "back", "lost"]);
    }

    /// Each process saw the task in a different state before it reached the same final state.
    #[test]
    fn task_start_recorded_by_several_processes_is_loaded_once() {
        let dir = tempfile::tempdir().unwrap();
        let history = History {
            timeline: Some(dir.path().into()),
            audit: "none".into(),
            versions: Versions::default(),
        };
        let now = Timestamp::from_secs(2_000_000_000);
        let seen = |task: &str, millis: i64, text| Entry {
            subject: Subject::Task(task.into(), "poll".into()),
            meaning: Meaning::Other,
            ..entry(now.shifted(millis * 1_000_000), text)
        };
        for entries in [
            vec![
                seen("t1", -9_000, "starting → running on n1"),
                seen("t1", -5_000, "running → complete on n1"),
                seen("t2", -1_000, "starting → running on n1"),
            ],
            vec![
                seen("t1", -8_978, "ready → running on n1"),
                seen("t2", -1_000, "→ running on n1"),
            ],
        ] {
            history.append("swarm1", &entries, now).unwrap();
        }
        let entries = history.load("swarm1", now).entries;
        let reached: Vec<&str> = entries.iter().map(Entry::outcome).collect();
        assert_eq!(reached, ["running", "complete", "running"]);
    }

    /// Covers two concurrent writes, a write repeated within a second, and a write retried after a
    /// lost response.
    #[test]
    fn each_action_is_matched_with_its_own_result() {
        let dir = tempfile::tempdir().unwrap();
        let history = History {
            timeline: None,
            audit: dir.path().join("audit.jsonl"),
            versions: Versions::default(),
        };
        let now = Timestamp::from_secs(2_000_000_000);
        let line = |service: &str, version: u32, result: &str| {
            let at = now.shifted(-1_000_000_000).to_string();
            let line = json!({
                "at": at, "who": "ann", "cluster": "swarm1", "version": version, "service": service,
                "service_id": service, "action": "redeploy", "command": "docker", "result": result,
            });
            format!("{line}\n")
        };
        let lines = [
            line("web", 1, "sent"),
            line("api", 7, "sent"),
            line("web", 1, "taken"),
            line("api", 7, "refused"),
            line("web", 2, "sent"),
            line("web", 2, "taken"),
            line("db", 3, "sent"),
            line("db", 3, "sent"),
            line("db", 3, "taken"),
        ];
        fs::write(&history.audit, lines.concat()).unwrap();
        let entries = history.load("swarm1", now).entries;
        let mut said: Vec<String> =
            entries.iter().map(|e| format!("{} {}", e.name, e.text)).collect();
        said.sort();
        assert_eq!(
            said,
            [
                "api redeploy (rejected): docker",
                "db redeploy (sent, result unknown): docker",
                "db redeploy: docker",
                "web redeploy: docker",
                "web redeploy: docker"
            ]
        );
    }

    #[test]
    fn problem_start_time_is_restored_only_if_recently_seen() {
        let dir = tempfile::tempdir().unwrap();
        let history = History {
            timeline: Some(dir.path().into()),
            audit: "none".into(),
            versions: Versions::default(),
        };
        let now = Timestamp::from_secs(2_000_000_000);
        let kept = vec![Beginning {
            key: "trouble s1".into(),
            since: now.shifted(-KEPT),
            exactly: true,
            seen: now,
        }];
        history.keep_beginnings("swarm1", &kept).unwrap();
        let after =
            |secs: i64| history.load("swarm1", now.shifted(secs * 1_000_000_000)).beginnings;
        assert_eq!(after(40), kept);
        assert_eq!(after(3_600), [], "the problem may have been resolved in between");
        let unknown = Beginning { since: Timestamp::from_nanos(0), ..kept[0].clone() };
        history.keep_beginnings("swarm1", &[unknown]).unwrap();
        assert_eq!(after(40), [], "an older release stored an unknown start time");
    }
}
