//! Persists each Swarm's timeline and its muted problems, so that restarting
//! skep during an incident loses nothing.
//!
//! The timeline has one file per hour, such as `timeline/<swarm>/2026-11-21T14.jsonl`, with one
//! entry per line. The [`Retention`] is enforced when a new hour starts. Actions performed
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
use skep_base::sort::SharedSort;
use skep_cluster::{
    Entry, EntryCategory, EntryLevel, Journal, Period, ProblemOnset, Subject, Timestamp,
    spec::HiddenValues, volumes::Stay,
};
use skep_triage::SuppressedProblem;

use super::{
    audit_entries::{timeline_entries, unresolved_writes},
    ensure_private_dir, format,
    own_file::{append_lines_within, read_last_lines, read_lines, read_text, replace},
    shells::ShellStore,
    versions::SpecHistory,
};

const DAY_NANOS: i64 = 24 * 3_600 * 1_000_000_000;
/// A problem that was last seen within this time is assumed to have continued.
const MAX_PROBLEM_GAP: Duration = Duration::from_secs(15 * 60);
/// Identical entries within this time are one event that several skep processes observed.
const DEDUP_WINDOW: Duration = Duration::from_secs(3);
/// Maximum size of an hourly file, so that a severe incident cannot fill the disk.
const MAX_HOUR_FILE_SIZE: u64 = 16 << 20;
/// Maximum size of the files that store muted problems and problem start times.
const MAX_LIST_FILE_SIZE: u64 = 1 << 20;
/// Number of bytes to read from the end of the append-only audit file.
const AUDIT_TAIL_BYTES: u64 = 1 << 20;

/// The locations of the persisted history.
#[derive(Clone, Debug)]
pub struct History {
    /// The timeline directory, or `None` to disable persistence.
    pub timeline: Option<PathBuf>,
    /// The path of the audit file.
    pub audit: PathBuf,
    /// The spec history of services.
    pub versions: SpecHistory,
    pub retention: Retention,
}

/// The limits of one Swarm's timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub max_age: Duration,
    pub max_bytes: u64,
}

impl Default for Retention {
    fn default() -> Self {
        Self { max_age: Duration::from_secs(7 * 86_400), max_bytes: 256 << 20 }
    }
}

impl Retention {
    /// Returns the time of the oldest entry that is retained.
    pub fn start(self, now: Timestamp) -> Timestamp {
        now.add_nanos(-i64::try_from(self.max_age.as_nanos()).unwrap_or(i64::MAX))
    }
}

/// The history of a Swarm, as loaded from disk.
#[derive(Debug, Default)]
pub struct LoadedHistory {
    /// The timeline, oldest first.
    pub entries: Vec<Entry>,
    /// Acknowledged and muted problems.
    pub muted: Vec<SuppressedProblem>,
    /// The start times of problems that were recently open.
    pub onsets: Vec<ProblemOnset>,
    /// The periods in which skep was watching, oldest first.
    pub coverage: Vec<Period>,
    /// The nodes on which services have used their local volumes.
    pub stays: Vec<Stay>,
    /// An error message for each unreadable file. The remaining files are still loaded.
    pub read_errors: Vec<String>,
}

impl LoadedHistory {
    /// Returns the timeline with an extra entry for each unreadable file, so that the user can see
    /// that history is missing.
    pub fn with_gaps(&self, now: Timestamp) -> Vec<Entry> {
        let gap = |reason: &String| Entry {
            seq: 0,
            kept: true,
            at: now,
            kind: "skep".into(),
            name: "history".into(),
            text: reason.as_str().into(),
            subject: Subject::Other,
            gravity: EntryLevel::Bad,
            meaning: EntryCategory::Other,
            who: None,
            state: None,
        };
        self.entries.iter().cloned().chain(self.read_errors.iter().map(gap)).collect()
    }

    /// Unwraps the result of a read. A failure is recorded and treated as an empty file.
    fn unwrap_or_record<T: Default>(&mut self, result: io::Result<T>) -> T {
        result.unwrap_or_else(|error| {
            tracing::error!(%error, "cannot read part of the history");
            self.read_errors.push(format!("history is incomplete: {error}"));
            T::default()
        })
    }
}

impl History {
    /// Returns the store for running shells. In demo mode, the store persists nothing.
    pub fn shells(&self) -> ShellStore {
        let dir = self.timeline.as_ref().and_then(|dir| dir.parent());
        ShellStore::new(dir.map(|dir| dir.join("shells")))
    }

    /// Loads the history of a Swarm. This blocks on disk I/O, so do not call it from async code.
    pub fn load(&self, swarm: &str, now: Timestamp) -> LoadedHistory {
        let mut loaded = LoadedHistory::default();
        let mut entries = Vec::new();
        if let Some(dir) = self.dir(swarm) {
            loaded.coverage = loaded.unwrap_or_record(self.coverage(&dir, now));
            for file in hour_files(&dir).into_iter().rev() {
                // The journal has no room for more, so a long retention does not slow down startup.
                if entries.len() >= Journal::MAX_ENTRIES {
                    loaded.coverage = after_file(std::mem::take(&mut loaded.coverage), &file);
                    break;
                }
                let lines = read_lines(&file, MAX_HOUR_FILE_SIZE);
                let read = |line: &str| format::read(line).map(Entry::upgraded);
                let result = lines.map(|lines| lines.filter_map(|line| read(&line)).collect());
                entries.append(&mut loaded.unwrap_or_record::<Vec<Entry>>(result));
            }
            loaded.muted = loaded.unwrap_or_record(self.muted(swarm));
            let file =
                loaded.unwrap_or_record(read_text(&dir.join(ONSETS_FILE), MAX_LIST_FILE_SIZE));
            loaded.onsets = format::read_all(&file);
            // Earlier releases stored 0 for an unknown start time.
            let is_known = |onset: &ProblemOnset| onset.since != Timestamp::from_nanos(0);
            loaded.onsets.retain(|onset| onset.seen.age(now) < MAX_PROBLEM_GAP && is_known(onset));
        }
        if let Some(timeline) = &self.timeline {
            loaded.stays = loaded.unwrap_or_record(read_stays(timeline, swarm));
        }
        entries.append(&mut loaded.unwrap_or_record(self.actions(swarm)));
        entries.retain(|e: &Entry| {
            e.at >= self.retention.start(now) && e.at <= now.add_nanos(DAY_NANOS)
        });
        entries.shared_sort_by_key(|e| e.at);
        let mut entries = deduplicate(entries);
        for entry in &mut entries {
            entry.kept = true;
        }
        loaded.entries = entries;
        loaded
    }

    pub(super) fn dir(&self, swarm: &str) -> Option<PathBuf> {
        swarm_dir(self.timeline.as_ref()?, swarm)
    }

    /// Reads the actions performed on this Swarm through skep from the audit file.
    fn actions(&self, swarm: &str) -> io::Result<Vec<Entry>> {
        self.audit_lines(swarm).map(timeline_entries)
    }

    fn audit_lines(&self, swarm: &str) -> io::Result<impl Iterator<Item = Value>> {
        let lines = read_last_lines(&self.audit, AUDIT_TAIL_BYTES)?;
        let lines = lines.filter_map(|line| serde_json::from_str::<Value>(&line).ok());
        Ok(lines.filter(move |line| line["cluster"].as_str() == Some(swarm)))
    }

    /// Returns the send time and audit line of each write that `user` sent in the last day and that
    /// has no recorded outcome.
    pub fn unresolved_writes(
        &self,
        swarm: &str,
        user: &str,
        now: Timestamp,
    ) -> Vec<(Timestamp, Value)> {
        let lines = self.audit_lines(swarm).map(unresolved_writes).unwrap_or_default().into_iter();
        let own_lines = lines.filter(|line| line["who"].as_str() == Some(user));
        let dated =
            own_lines.filter_map(|line| Some((Timestamp::parse(line["at"].as_str()?)?, line)));
        dated.filter(|(at, _)| *at >= now.add_nanos(-DAY_NANOS)).collect()
    }

    /// Appends entries to the timeline, without the `hidden` values.
    ///
    /// # Errors
    /// Returns an error if a file cannot be written.
    pub fn append(
        &self,
        swarm: &str,
        entries: &[Entry],
        hidden: &HiddenValues,
        now: Timestamp,
    ) -> io::Result<()> {
        let Some(dir) = self.dir(swarm) else { return Ok(()) };
        let mut by_hour: HashMap<String, String> = HashMap::new();
        for entry in entries {
            let text = by_hour.entry(hour(entry.at)).or_default();
            let public = String::from(hidden.hide(&entry.text));
            *text += &format::write(&Entry { text: public.into(), ..entry.clone() })?;
            text.push('\n');
        }
        ensure_private_dir(&dir)?;
        for (hour, text) in by_hour {
            let file = dir.join(format!("{hour}.jsonl"));
            if file.symlink_metadata().is_err() {
                self.prune(swarm, &dir, now)?;
            }
            append_lines_within(&file, &text, MAX_HOUR_FILE_SIZE)?;
        }
        Ok(())
    }

    /// Returns the acknowledged and muted problems.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read.
    pub fn muted(&self, swarm: &str) -> io::Result<Vec<SuppressedProblem>> {
        let Some(dir) = self.dir(swarm) else { return Ok(Vec::new()) };
        Ok(format::read_all(&read_text(&dir.join(MUTED_FILE), MAX_LIST_FILE_SIZE)?))
    }

    /// Stores the acknowledged and muted problems.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn store_muted(&self, swarm: &str, muted: &[SuppressedProblem]) -> io::Result<()> {
        self.replace(swarm, MUTED_FILE, muted)
    }

    /// Stores the start times of the open problems.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written.
    pub fn store_onsets(&self, swarm: &str, onsets: &[ProblemOnset]) -> io::Result<()> {
        self.replace(swarm, ONSETS_FILE, onsets)
    }

    pub(super) fn store_stays(&self, swarm: &str, stays: &[Stay]) -> io::Result<()> {
        self.replace(swarm, STAYS_FILE, stays)
    }

    /// Adds a period in which skep was watching to those that any process has stored.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or written.
    pub fn store_coverage(&self, swarm: &str, period: Period, now: Timestamp) -> io::Result<()> {
        let Some(dir) = self.dir(swarm) else { return Ok(()) };
        let mut periods = self.coverage(&dir, now)?;
        periods.push(period);
        self.replace(swarm, COVERAGE_FILE, &Period::merge(periods))
    }

    fn coverage(&self, dir: &Path, now: Timestamp) -> io::Result<Vec<Period>> {
        let text = read_text(&dir.join(COVERAGE_FILE), MAX_LIST_FILE_SIZE)?;
        let mut periods = starting_at(format::read_all(&text), self.retention.start(now));
        periods.retain(|period| period.to <= now.add_nanos(DAY_NANOS));
        Ok(Period::merge(periods))
    }

    /// Removes the files that are too old or dated more than a day ahead by a wrong clock, and then
    /// the oldest files that exceed the size limit. Their time no longer counts as watched.
    fn prune(&self, swarm: &str, dir: &Path, now: Timestamp) -> io::Result<()> {
        let [first, last] = [self.retention.start(now), now.add_nanos(DAY_NANOS)]
            .map(|at| dir.join(format!("{}.jsonl", hour(at))));
        let mut total = 0_u64;
        let mut newest_oversize = None;
        for file in hour_files(dir).into_iter().rev() {
            if (&first..=&last).contains(&&file) {
                total = total.saturating_add(file.symlink_metadata().map_or(0, |meta| meta.len()));
                if total <= self.retention.max_bytes {
                    continue;
                }
                newest_oversize.get_or_insert_with(|| file.clone());
            }
            if let Err(error) = fs::remove_file(&file) {
                tracing::warn!(%error, path = %file.display(), "cannot remove an old timeline file");
            }
        }
        let Some(file) = newest_oversize else { return Ok(()) };
        self.replace(swarm, COVERAGE_FILE, &after_file(self.coverage(dir, now)?, &file))
    }

    fn replace<T: Serialize>(&self, swarm: &str, file: &str, records: &[T]) -> io::Result<()> {
        let Some(dir) = self.dir(swarm) else { return Ok(()) };
        ensure_private_dir(&dir)?;
        replace(&dir.join(file), &format::write_all(records)?)
    }
}

/// Removes duplicate entries. Several skep processes, such as two terminals and a wall display, can
/// share one timeline, and each records an event at a slightly different time.
fn deduplicate(entries: Vec<Entry>) -> Vec<Entry> {
    let mut last_seen: HashMap<_, Timestamp> = HashMap::new();
    let is_new = |entry: &Entry| {
        let state = entry.task_state();
        let is_task_state = state.is_some();
        let text = (!is_task_state).then(|| Arc::clone(&entry.text));
        let key = (entry.subject.clone(), entry.name.clone(), entry.meaning, state, text);
        let is_duplicate =
            last_seen.get(&key).is_some_and(|at| is_task_state || at.age(entry.at) <= DEDUP_WINDOW);
        let is_new = !is_duplicate || entry.meaning == EntryCategory::Action;
        if is_new {
            last_seen.insert(key, entry.at);
        }
        is_new
    };
    entries.into_iter().filter(is_new).collect()
}

pub(super) fn swarm_dir(timeline: &Path, swarm: &str) -> Option<PathBuf> {
    // The ID comes from the engine, so guard against path traversal.
    let is_safe = !swarm.is_empty() && swarm.bytes().all(|b| b.is_ascii_alphanumeric());
    is_safe.then(|| timeline.join(swarm))
}

/// Reads the stays of a Swarm's services from the directory `timeline`.
///
/// # Errors
/// Returns an error if the file cannot be read.
pub fn read_stays(timeline: &Path, swarm: &str) -> io::Result<Vec<Stay>> {
    let Some(dir) = swarm_dir(timeline, swarm) else { return Ok(Vec::new()) };
    Ok(format::read_all(&read_text(&dir.join(STAYS_FILE), MAX_HOUR_FILE_SIZE)?))
}

const STAYS_FILE: &str = "stays.json";
const MUTED_FILE: &str = "quieted.json";
const COVERAGE_FILE: &str = "watched.json";
const ONSETS_FILE: &str = "beginnings.json";

/// Formats the UTC hour of a timestamp, such as `2026-11-21T14`.
fn hour(at: Timestamp) -> String {
    at.to_string().chars().take(13).collect()
}

/// Returns the hourly files of a timeline, oldest first.
fn hour_files(dir: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(dir).into_iter().flatten().flatten().map(|f| f.path());
    let mut files: Vec<_> = files.filter(|f| f.extension().is_some_and(|e| e == "jsonl")).collect();
    files.shared_sort();
    files
}

/// Returns the parts of `periods` from `start` on.
fn starting_at(periods: Vec<Period>, start: Timestamp) -> Vec<Period> {
    let periods = periods.into_iter().filter(|period| period.to >= start);
    periods.map(|period| Period { from: period.from.max(start), ..period }).collect()
}

/// Returns the parts of `periods` that follow the hour of a timeline file.
fn after_file(periods: Vec<Period>, file: &Path) -> Vec<Period> {
    let hour = file.file_stem().unwrap_or_default().to_string_lossy();
    match Timestamp::parse(&format!("{hour}:00:00Z")) {
        Some(start) => starting_at(periods, start.add_nanos(DAY_NANOS / 24)),
        None => periods,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use skep_cluster::TaskState;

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
            gravity: EntryLevel::Bad,
            meaning: EntryCategory::NodeLost,
            who: None,
            state: None,
        }
    }

    #[test]
    fn history_is_retained_for_a_week() {
        let dir = tempfile::tempdir().unwrap();
        let history = History {
            timeline: Some(dir.path().join("timeline")),
            audit: dir.path().join("audit.jsonl"),
            versions: SpecHistory::default(),
            retention: Retention::default(),
        };
        let now = Timestamp::from(jiff::Timestamp::now());
        let old = now.add_nanos(-8 * DAY_NANOS);
        // Simulate a clock that runs ahead.
        let ahead = now.add_nanos(2 * DAY_NANOS);
        history
            .append(
                "swarm1",
                &[entry(old, "long ago"), entry(ahead, "then")],
                &Default::default(),
                now,
            )
            .unwrap();
        let hostile = "lost again\u{9b}2J\u{7f}\u{202e}";
        history
            .append(
                "swarm1",
                &[entry(now.add_nanos(-5), "lost"), entry(now, hostile)],
                &Default::default(),
                now,
            )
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
        let entries = history.load("swarm1", now.add_nanos(1)).entries;
        let texts: Vec<String> = entries.iter().map(|e| e.description().into_owned()).collect();
        assert_eq!(
            texts,
            [
                "lost",
                hostile,
                "scale: docker service scale web=2 by ann",
                "scale (sent, result unknown): docker service scale web=3 by ann"
            ]
        );
        let unresolved = history.unresolved_writes("swarm1", "ann", now);
        assert_eq!(unresolved.len(), 1, "{unresolved:?}");
        assert_eq!(unresolved[0].1["command"], "docker service scale web=3");
        assert!(
            history.unresolved_writes("swarm1", "bob", now).is_empty(),
            "the write is another user's"
        );
        let unresolved = |results: &[&str]| {
            let lines: Vec<_> = results.iter().map(|result| line(2, result).to_string()).collect();
            fs::write(&history.audit, lines.join("\n") + "\n").unwrap();
            history.unresolved_writes("swarm1", "ann", now).len()
        };
        assert_eq!(unresolved(&["sent", "unknown"]), 1);
        assert_eq!(unresolved(&["sent", "unknown", "sent", "taken"]), 0, "the retry was applied");
        let mut read_back = line(2, "unknown");
        read_back["read_back"] = true.into();
        fs::write(&history.audit, format!("{}\n{read_back}\n", line(2, "sent"))).unwrap();
        assert_eq!(history.unresolved_writes("swarm1", "ann", now), [], "already read back");
        assert_eq!(
            hour_files(&dir.path().join("timeline/swarm1")).len(),
            1,
            "other files are pruned"
        );
        assert!(history.load("../swarm1", now).entries.is_empty(), "path traversal is rejected");
        let muted = vec![SuppressedProblem {
            key: "trouble s1".into(),
            quiet: skep_triage::Quiet::Muted(now),
            like: String::new(),
        }];
        history.store_muted("swarm1", &muted).unwrap();
        assert_eq!(history.load("swarm1", now).muted, muted);
    }

    #[test]
    fn unreadable_file_is_reported_in_the_timeline() {
        let dir = tempfile::tempdir().unwrap();
        let history = History {
            timeline: Some(dir.path().into()),
            audit: "none".into(),
            versions: SpecHistory::default(),
            retention: Retention::default(),
        };
        let now = Timestamp::from_secs(2_000_000_000);
        history.append("swarm1", &[entry(now, "lost")], &Default::default(), now).unwrap();
        fs::create_dir(dir.path().join("swarm1/quieted.json")).unwrap();
        let entries = history.load("swarm1", now).with_gaps(now);
        let texts: Vec<&str> = entries.iter().map(|e| &*e.text).collect();
        let [lost, gap] = texts.as_slice() else { panic!("{texts:?}") };
        assert_eq!(*lost, "lost");
        assert!(
            gap.starts_with("history is incomplete: ") && gap.ends_with("is not a regular file")
        );
        assert!(entries.iter().all(|e| e.kept), "the warning should not be persisted");
    }

    #[test]
    fn event_recorded_by_several_processes_is_loaded_once() {
        let dir = tempfile::tempdir().unwrap();
        let history = History {
            timeline: Some(dir.path().into()),
            audit: "none".into(),
            versions: SpecHistory::default(),
            retention: Retention::default(),
        };
        let now = Timestamp::from_secs(2_000_000_000);
        let seen = |millis: i64, text| entry(now.add_nanos(millis * 1_000_000), text);
        for entries in [
            vec![seen(-60_000, "lost"), seen(-20_000, "back"), seen(-10_000, "lost")],
            vec![seen(-59_600, "lost"), seen(-20_003, "back"), seen(-9_990, "lost")],
        ] {
            history.append("swarm1", &entries, &Default::default(), now).unwrap();
        }
        let entries = history.load("swarm1", now).entries;
        let texts: Vec<&str> = entries.iter().map(|e| &*e.text).collect();
        assert_eq!(texts, ["lost", "back", "lost"]);
    }

    /// Each process saw the task in a different state before it reached the same final state.
    #[test]
    fn task_start_recorded_by_several_processes_is_loaded_once() {
        let dir = tempfile::tempdir().unwrap();
        let history = History {
            timeline: Some(dir.path().into()),
            audit: "none".into(),
            versions: SpecHistory::default(),
            retention: Retention::default(),
        };
        let now = Timestamp::from_secs(2_000_000_000);
        let seen = |task: &str, millis: i64, text| Entry {
            subject: Subject::Task(task.into(), "poll".into()),
            meaning: EntryCategory::Other,
            ..entry(now.add_nanos(millis * 1_000_000), text)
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
            history.append("swarm1", &entries, &Default::default(), now).unwrap();
        }
        let entries = history.load("swarm1", now).entries;
        let reached: Vec<_> = entries.iter().filter_map(Entry::task_state).collect();
        assert_eq!(reached, [TaskState::Running, TaskState::Complete, TaskState::Running]);
    }

    #[test]
    fn stored_state_takes_precedence_over_the_text() {
        let line = r#"{"format":1,"at":1,"kind":"task","name":"web.1","text":"is up","subject":{"Task":["t1","s1"]},"gravity":"Good","meaning":"Other","state":{"Task":"running"}}"#;
        let entry = format::read(line).map(Entry::upgraded).unwrap();
        assert_eq!(entry.task_state(), Some(TaskState::Running));
        assert_eq!(format::write(&entry).unwrap(), line);
    }

    /// Covers two concurrent writes, a write repeated within a second, and a write retried after a
    /// lost response.
    #[test]
    fn each_action_is_matched_with_its_own_result() {
        let dir = tempfile::tempdir().unwrap();
        let history = History {
            timeline: None,
            audit: dir.path().join("audit.jsonl"),
            versions: SpecHistory::default(),
            retention: Retention::default(),
        };
        let now = Timestamp::from_secs(2_000_000_000);
        let line = |service: &str, version: u32, result: &str| {
            let at = now.add_nanos(-1_000_000_000).to_string();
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
        let mut texts: Vec<String> =
            entries.iter().map(|e| format!("{} {}", e.name, e.text)).collect();
        texts.sort();
        assert_eq!(
            texts,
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
            versions: SpecHistory::default(),
            retention: Retention::default(),
        };
        let now = Timestamp::from_secs(2_000_000_000);
        let stored = vec![ProblemOnset {
            key: "trouble s1".into(),
            since: now.add_nanos(-DAY_NANOS),
            exactly: true,
            seen: now,
        }];
        history.store_onsets("swarm1", &stored).unwrap();
        let after = |secs: i64| history.load("swarm1", now.add_nanos(secs * 1_000_000_000)).onsets;
        assert_eq!(after(40), stored);
        assert_eq!(after(3_600), [], "the problem may have been resolved in between");
        let unknown = ProblemOnset { since: Timestamp::from_nanos(0), ..stored[0].clone() };
        history.store_onsets("swarm1", &[unknown]).unwrap();
        assert_eq!(after(40), [], "an older release stored an unknown start time");
    }
}
