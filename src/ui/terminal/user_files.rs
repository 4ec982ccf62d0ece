//! Writes the files that the user requests (`:save`, `:tee`, `R`). Each file has its own thread, so
//! a slow disk blocks neither keyboard input nor files on other disks.

use std::{
    collections::{BTreeMap, VecDeque},
    fs::OpenOptions,
    io::{self, Write},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    time::{Duration, Instant},
};

use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

/// Appending to a file fails once more than this many bytes are queued for it.
const MOST_WAITING: usize = 16 << 20;

/// How long to wait for pending writes at exit.
const PATIENCE: Duration = Duration::from_secs(2);
/// How long writing a new file may take before the user is warned.
const LATE: Duration = Duration::from_secs(3);

/// A request to write text to a file.
struct FileWrite {
    text: String,
    fresh: bool,
    done: String,
}

/// A write failure. Nothing more is appended to the file after one.
#[derive(Debug)]
pub struct Failed {
    pub path: PathBuf,
    pub why: String,
}

/// A status update for a file that the user requested.
#[derive(Debug)]
pub enum FileNews {
    /// A new file was written. Holds the message to show, which may be empty.
    Written(String),
    /// The file could not be written.
    Failed(Failed),
    /// The write is still pending because the disk is not responding.
    Late(PathBuf),
}

/// A handle to the thread that writes one file.
struct FileQueue {
    jobs: mpsc::Sender<FileWrite>,
    /// The number of bytes queued but not yet written.
    waiting: Arc<AtomicUsize>,
}

/// The write queues of all files that the user has requested since startup.
pub(in crate::ui) struct UserFiles {
    queues: BTreeMap<PathBuf, FileQueue>,
    tell: UnboundedSender<(PathBuf, FileNews)>,
    news: UnboundedReceiver<(PathBuf, FileNews)>,
    /// New files that are still pending, oldest first, each with the time at which it is overdue.
    asked: VecDeque<(PathBuf, Instant)>,
}

impl UserFiles {
    pub fn new() -> Self {
        let (tell, news) = unbounded_channel();
        Self { queues: BTreeMap::new(), tell, news, asked: VecDeque::new() }
    }

    /// Queues `text` to be written to `path`.
    ///
    /// If `fresh` is true, creates the file, which must not exist yet, and reports `done` on
    /// success. Otherwise, appends to the file.
    ///
    /// # Errors
    /// Fails if the file has too much unwritten data queued. The caller should stop writing to it.
    pub fn write(
        &mut self,
        path: PathBuf,
        text: String,
        fresh: bool,
        done: String,
    ) -> Result<(), Failed> {
        let start = || FileQueue::start(path.clone(), self.tell.clone());
        let queue = self.queues.entry(path.clone()).or_insert_with(start);
        if !fresh && queue.waiting.load(Ordering::Relaxed) > MOST_WAITING {
            let why = "the disk is too slow; stopped writing to this file".into();
            return Err(Failed { path, why });
        }
        queue.waiting.fetch_add(text.len(), Ordering::Relaxed);
        if fresh {
            self.asked.push_back((path, Instant::now() + LATE));
        }
        // Sending can't fail because the thread outlives the sender.
        let _ = queue.jobs.send(FileWrite { text, fresh, done });
        Ok(())
    }

    /// Waits for the next status update. This method is cancel safe.
    pub async fn next(&mut self) -> Option<FileNews> {
        let late = self.asked.front().map(|(_, late)| *late);
        let until_late = tokio::time::sleep_until(late.unwrap_or_else(Instant::now).into());
        tokio::select! {
            biased;
            news = self.news.recv() => {
                let (of, news) = news?;
                self.asked.retain(|(path, _)| *path != of);
                Some(news)
            }
            () = until_late, if late.is_some() => {
                self.asked.pop_front().map(|(path, _)| FileNews::Late(path))
            }
        }
    }

    /// Waits up to `PATIENCE` for pending writes to complete.
    ///
    /// # Errors
    /// Returns a message that lists each incomplete file and the reason.
    pub async fn finish(self) -> Result<(), String> {
        let Self { queues, tell, mut news, .. } = self;
        drop(tell);
        let files: Vec<_> = queues.into_iter().map(|(path, queue)| (path, queue.waiting)).collect();
        let mut faults = Vec::new();
        let all = async {
            while let Some((path, news)) = news.recv().await {
                if let FileNews::Failed(Failed { why, .. }) = news {
                    faults.push(format!("{}: {why}", path.display()));
                }
            }
        };
        let _ = tokio::time::timeout(PATIENCE, all).await;
        for (path, _) in files.iter().filter(|(_, waiting)| waiting.load(Ordering::Relaxed) > 0) {
            faults.push(format!(
                "{}: file is incomplete: the disk is not responding",
                path.display()
            ));
        }
        if faults.is_empty() { Ok(()) } else { Err(faults.join("; ")) }
    }
}

impl FileQueue {
    fn start(path: PathBuf, tell: UnboundedSender<(PathBuf, FileNews)>) -> Self {
        let (jobs, queue) = mpsc::channel();
        let waiting = Arc::<AtomicUsize>::default();
        let unwritten = Arc::clone(&waiting);
        // Use a plain thread. A runtime thread would block exit for as long as the disk hangs.
        std::thread::spawn(move || {
            // Never append after a failure. In particular, if creating the file failed because it
            // already exists, appending would modify an unrelated file.
            let mut has_failed = false;
            for FileWrite { text, fresh, done } in queue {
                if fresh || !has_failed {
                    let written = write(&path, &text, fresh);
                    has_failed = written.is_err();
                    if fresh || has_failed {
                        let news = written
                            .map_or_else(|e| failed(&path, &e), |()| FileNews::Written(done));
                        let _ = tell.send((path.clone(), news));
                    }
                }
                unwritten.fetch_sub(text.len(), Ordering::Relaxed);
            }
        });
        Self { jobs, waiting }
    }
}

fn failed(path: &Path, error: &io::Error) -> FileNews {
    let why = match error.kind() {
        io::ErrorKind::AlreadyExists => "file already exists; choose another name".into(),
        _ => error.to_string(),
    };
    FileNews::Failed(Failed { path: path.to_owned(), why })
}

/// Creates the file with mode 0600 if `fresh` is true, or appends to it otherwise. Never overwrites
/// an existing file.
fn write(path: &Path, text: &str, fresh: bool) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.mode(0o600);
    if fresh {
        options.write(true).create_new(true);
    } else {
        options.append(true);
    }
    options.open(path)?.write_all(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn hung_disk_does_not_block_and_queue_is_bounded() {
        let dir = tempfile::tempdir().unwrap();
        // Opening a FIFO that has no reader blocks forever, like a hung disk.
        let pipe = dir.path().join("pipe");
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        let mut files = UserFiles::new();
        let line = "x".repeat(1 << 20);
        let mut write = || files.write(pipe.clone(), line.clone(), false, String::new());
        let given_up = (0..100).find(|_| write().is_err());
        assert_eq!(given_up, Some(17));
        let error = files.finish().await.unwrap_err();
        assert!(error.contains("pipe: file is incomplete"), "{error}");
    }

    #[tokio::test]
    async fn hung_file_is_reported_overdue_and_does_not_block_other_files() {
        let dir = tempfile::tempdir().unwrap();
        let pipe = dir.path().join("pipe");
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        let mut files = UserFiles::new();
        // The writer thread blocks until the FIFO has a reader.
        files.write(pipe.clone(), "held up".into(), false, String::new()).unwrap();
        files.write(pipe.clone(), "behind it".into(), true, String::new()).unwrap();
        let news = files.next().await;
        assert!(matches!(&news, Some(FileNews::Late(late)) if *late == pipe), "{news:?}");
        let path = dir.path().join("lines");
        files.write(path.clone(), "1\n".into(), true, "1 line".into()).unwrap();
        let news = files.news.recv().await;
        assert!(
            matches!(&news, Some((_, FileNews::Written(done))) if done == "1 line"),
            "{news:?}"
        );
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "1\n");
    }

    #[tokio::test]
    async fn existing_file_is_never_modified() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lines");
        std::fs::write(&path, "old\n").unwrap();
        let mut files = UserFiles::new();
        files.write(path.clone(), "new\n".into(), true, String::new()).unwrap();
        files.write(path.clone(), "more\n".into(), false, String::new()).unwrap();
        let Some(FileNews::Failed(failed)) = files.next().await else {
            panic!("expected the write to fail")
        };
        assert!(failed.path == path && failed.why.contains("exists"), "{failed:?}");
        files.finish().await.unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "old\n");
    }

    #[tokio::test]
    async fn finish_flushes_all_writes_in_order() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lines");
        let mut files = UserFiles::new();
        files.write(path.clone(), "0\n".into(), true, String::new()).unwrap();
        for at in 1..1000 {
            files.write(path.clone(), format!("{at}\n"), false, String::new()).unwrap();
        }
        files.finish().await.unwrap();
        let text = std::fs::read_to_string(&path).unwrap();
        assert!(text.lines().enumerate().all(|(at, line)| line == at.to_string()));
        assert_eq!(text.lines().count(), 1000);
    }
}
