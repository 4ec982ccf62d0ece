//! Files the user asks for (`:save`, `:tee`, `R`): each is written on a thread of its own, so that a
//! slow disk holds neither a key nor a file on another disk.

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

/// A file that goes on is given up when so many bytes wait for the disk.
const MOST_WAITING: usize = 16 << 20;

/// Time for the disk at the end of the program.
const PATIENCE: Duration = Duration::from_secs(2);
/// A file that is not written after so long is reported.
const LATE: Duration = Duration::from_secs(3);

/// Text for a file.
struct FileWrite {
    text: String,
    fresh: bool,
    done: String,
}

/// A file that is written no further, and why.
#[derive(Debug)]
pub struct Failed {
    /// The file.
    pub path: PathBuf,
    /// The reason.
    pub why: String,
}

/// News of a file that the user asked for.
#[derive(Debug)]
pub enum FileNews {
    /// A new file is written; what to say of it, if anything.
    Written(String),
    /// It could not be written.
    Failed(Failed),
    /// It is not written yet: the disk does not answer.
    Late(PathBuf),
}

/// The way to the thread that writes one file.
struct FileQueue {
    jobs: mpsc::Sender<FileWrite>,
    /// Bytes that are not written yet.
    waiting: Arc<AtomicUsize>,
}

/// All files of this run.
pub(in crate::ui) struct UserFiles {
    queues: BTreeMap<PathBuf, FileQueue>,
    tell: UnboundedSender<(PathBuf, FileNews)>,
    news: UnboundedReceiver<(PathBuf, FileNews)>,
    /// New files that are not written yet, the oldest first, and when to report that.
    asked: VecDeque<(PathBuf, Instant)>,
}

impl UserFiles {
    /// None so far.
    pub fn new() -> Self {
        let (tell, news) = unbounded_channel();
        Self { queues: BTreeMap::new(), tell, news, asked: VecDeque::new() }
    }

    /// Has it written: into a new file if `fresh`, which must not exist yet, else at its end. `done` is said
    /// of a new file once it is written.
    ///
    /// # Errors
    /// When the disk is so far behind that the file is to be given up.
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
            let why = "the disk does not keep up; no more is written to it".into();
            return Err(Failed { path, why });
        }
        queue.waiting.fetch_add(text.len(), Ordering::Relaxed);
        if fresh {
            self.asked.push_back((path, Instant::now() + LATE));
        }
        // The thread ends after this.
        let _ = queue.jobs.send(FileWrite { text, fresh, done });
        Ok(())
    }

    /// The next news. Safe to drop while waiting.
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

    /// Waits for what is still to be written, for a while.
    ///
    /// # Errors
    /// Each file that is not complete, and why.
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
                "{}: not all of it was written: the disk does not answer",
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
        // Not one of the runtime's: it would hold up the program's end for as long as the disk hangs.
        std::thread::spawn(move || {
            // Nothing is added to a file that failed, above all not to another one that was there before.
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
        io::ErrorKind::AlreadyExists => "it exists; give another name".into(),
        _ => error.to_string(),
    };
    FileNews::Failed(Failed { path: path.to_owned(), why })
}

/// Made anew for nobody else's eyes, never over another one.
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
    async fn a_disk_that_hangs_holds_nobody_and_what_waits_for_it_has_an_end() {
        let dir = tempfile::tempdir().unwrap();
        // Nobody reads this: opening it takes for ever, as on a disk that hangs.
        let pipe = dir.path().join("pipe");
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        let mut files = UserFiles::new();
        let line = "x".repeat(1 << 20);
        let mut write = || files.write(pipe.clone(), line.clone(), false, String::new());
        let given_up = (0..100).find(|_| write().is_err());
        assert_eq!(given_up, Some(17));
        let error = files.finish().await.unwrap_err();
        assert!(error.contains("pipe: not all of it was written"), "{error}");
    }

    #[tokio::test]
    async fn a_file_that_hangs_is_called_late_and_holds_up_no_other() {
        let dir = tempfile::tempdir().unwrap();
        let pipe = dir.path().join("pipe");
        assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
        let mut files = UserFiles::new();
        // The thread hangs at the pipe until somebody reads it.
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
    async fn nothing_goes_to_a_file_that_was_there_before() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("lines");
        std::fs::write(&path, "old\n").unwrap();
        let mut files = UserFiles::new();
        files.write(path.clone(), "new\n".into(), true, String::new()).unwrap();
        files.write(path.clone(), "more\n".into(), false, String::new()).unwrap();
        let Some(FileNews::Failed(failed)) = files.next().await else { panic!("it was written") };
        assert!(failed.path == path && failed.why.contains("exists"), "{failed:?}");
        files.finish().await.unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "old\n");
    }

    #[tokio::test]
    async fn what_is_asked_for_is_written_in_order_before_the_end() {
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
