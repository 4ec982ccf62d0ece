//! skep's own log: one private file per day, retained for a week.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Write},
    path::PathBuf,
};

use skep_base::sort::SharedSort;
use skep_cluster::Timestamp;

use super::own_file::open_private;

/// Number of daily files to retain, including today's.
const RETENTION_DAYS: usize = 7;
/// Maximum size of a daily file, so that a constantly repeating warning cannot fill the disk.
const MAX_FILE_SIZE: u64 = 16 << 20;
const PREFIX: &str = "skep.";
const SUFFIX: &str = ".log";

/// A writer that appends to the current day's log file.
pub struct LogFile {
    dir: PathBuf,
    now: fn() -> Timestamp,
    /// The date and handle of the open file.
    today: Option<(String, File)>,
}

impl LogFile {
    /// Creates a writer for log files in `dir`.
    pub fn new(dir: PathBuf, now: fn() -> Timestamp) -> Self {
        Self { dir, now, today: None }
    }

    fn file(&mut self) -> io::Result<&mut File> {
        // The UTC date, such as `2026-11-21`.
        let day: String = (self.now)().to_string().chars().take(10).collect();
        let file = match self.today.take().filter(|(open_day, _)| *open_day == day) {
            Some((_, file)) => file,
            None => {
                let path = self.dir.join(format!("{PREFIX}{day}{SUFFIX}"));
                let file = open_private(OpenOptions::new().create(true).append(true), &path)?;
                self.remove_old();
                file
            }
        };
        Ok(&mut self.today.insert((day, file)).1)
    }

    /// Removes all but the newest files. A failed removal is retried at the next rotation.
    fn remove_old(&self) {
        let is_log = |name: &str| name.starts_with(PREFIX) && name.ends_with(SUFFIX);
        let entries = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        let names = entries.filter_map(|entry| entry.file_name().into_string().ok());
        let mut logs: Vec<String> = names.filter(|name| is_log(name)).collect();
        logs.shared_sort();
        for old in &logs[..logs.len().saturating_sub(RETENTION_DAYS)] {
            let _ = fs::remove_file(self.dir.join(old));
        }
    }
}

impl Write for LogFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let file = self.file()?;
        if file.metadata()?.len() >= MAX_FILE_SIZE {
            return Ok(bytes.len());
        }
        file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::{
        os::unix::fs::PermissionsExt,
        sync::atomic::{AtomicI64, Ordering},
    };

    use super::*;

    const DAY: i64 = 86_400 * 1_000_000_000;
    static NOW: AtomicI64 = AtomicI64::new(20_000 * DAY);

    #[test]
    fn log_files_are_private_and_retained_for_a_week() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("audit.jsonl"), "").unwrap();
        let mut log = LogFile::new(dir.path().to_owned(), || {
            Timestamp::from_nanos(NOW.load(Ordering::Relaxed))
        });
        for _ in 0..9 {
            log.write_all(b"one\n").unwrap();
            log.write_all(b"two\n").unwrap();
            NOW.fetch_add(DAY, Ordering::Relaxed);
        }
        let mut names: Vec<_> =
            fs::read_dir(dir.path()).unwrap().map(|e| e.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names.len(), 8, "{names:?}");
        assert_eq!(
            (&*names[0], &*names[1]),
            ("audit.jsonl".as_ref(), "skep.2024-10-06.log".as_ref())
        );
        let newest = dir.path().join("skep.2024-10-12.log");
        assert_eq!(fs::read_to_string(&newest).unwrap(), "one\ntwo\n");
        assert_eq!(newest.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }

    #[test]
    fn writes_are_dropped_once_the_daily_file_is_full() {
        let dir = tempfile::tempdir().unwrap();
        let mut log = LogFile::new(dir.path().to_owned(), || Timestamp::from_nanos(DAY));
        log.write_all(b"one\n").unwrap();
        let file = fs::read_dir(dir.path()).unwrap().next().unwrap().unwrap().path();
        File::options().write(true).open(&file).unwrap().set_len(MAX_FILE_SIZE).unwrap();
        log.write_all(b"two\n").unwrap();
        assert_eq!(file.metadata().unwrap().len(), MAX_FILE_SIZE);
    }
}
