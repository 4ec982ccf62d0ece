//! Runs file I/O with a timeout, so that a stalled disk delays a write or a shell only once and
//! only for a few seconds.

use std::{
    io,
    sync::{
        Arc, LazyLock,
        atomic::{AtomicUsize, Ordering},
        mpsc,
    },
    time::Duration,
};

use crate::text::span;

/// The I/O thread for the state directory.
pub static DISK: LazyLock<DiskThread> = LazyLock::new(|| DiskThread::new(Duration::from_secs(4)));

/// Runs jobs in order on a dedicated thread.
pub struct DiskThread {
    work: mpsc::Sender<Box<dyn FnOnce() + Send>>,
    patience: Duration,
    /// Number of jobs that have timed out and have not finished yet.
    overdue: Arc<AtomicUsize>,
}

impl DiskThread {
    fn new(patience: Duration) -> Self {
        let (work, queue) = mpsc::channel::<Box<dyn FnOnce() + Send>>();
        std::thread::spawn(move || queue.into_iter().for_each(|work| work()));
        Self { work, patience, overdue: Arc::default() }
    }

    /// Runs `work` and waits for its result. A result that arrives after the timeout is passed to
    /// `late` instead.
    ///
    /// # Errors
    /// Returns the error from `work`, or a timeout error if the disk is not responding. After a
    /// timeout, the job still runs once the disk recovers.
    pub fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
        late: impl FnOnce(T) + Send + 'static,
    ) -> io::Result<T> {
        let (send, done) = mpsc::channel();
        self.queue(move || drop(send.send(work())));
        if !self.is_behind()
            && let Ok(result) = done.recv_timeout(self.patience)
        {
            return result;
        }
        let overdue = Arc::clone(&self.overdue);
        overdue.fetch_add(1, Ordering::SeqCst);
        self.queue(move || {
            overdue.fetch_sub(1, Ordering::SeqCst);
            if let Ok(Ok(result)) = done.recv() {
                late(result);
            }
        });
        let said = format!(
            "the disk is not responding after {}; the write may complete later",
            span(self.patience)
        );
        Err(io::Error::new(io::ErrorKind::TimedOut, said))
    }

    /// Returns true if a job that timed out has still not finished.
    pub fn is_behind(&self) -> bool {
        self.overdue.load(Ordering::SeqCst) > 0
    }

    fn queue(&self, work: impl FnOnce() + Send + 'static) {
        // Sending cannot fail, because the thread runs until the sender is dropped.
        let _ = self.work.send(Box::new(work));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalled_disk_blocks_only_once_and_loses_no_jobs() {
        let mut disk = DiskThread::new(Duration::from_millis(1));
        let ((thaw, frozen), (tell, told)) = (mpsc::channel(), mpsc::channel());
        let late = || {
            let tell = tell.clone();
            move |n: u8| tell.send(n).unwrap()
        };
        let first = disk.run(move || Ok(frozen.recv().unwrap()), late());
        assert_eq!(first.unwrap_err().kind(), io::ErrorKind::TimedOut);
        disk.patience = Duration::MAX;
        assert!(disk.run(|| Ok(2), late()).is_err());
        thaw.send(1).unwrap();
        assert_eq!(told.iter().take(2).collect::<Vec<_>>(), [1, 2]);
        assert_eq!(disk.run(|| Ok(3), late()).unwrap(), 3);
    }
}
