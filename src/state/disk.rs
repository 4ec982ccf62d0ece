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

use skep_base::text::format_duration;

/// The I/O thread for the state directory.
pub static DISK: LazyLock<DiskThread> = LazyLock::new(|| DiskThread::new(Duration::from_secs(4)));

/// Runs jobs in order on a dedicated thread.
pub struct DiskThread {
    jobs: mpsc::Sender<Box<dyn FnOnce() + Send>>,
    timeout: Duration,
    /// Number of jobs that have timed out and have not finished yet.
    overdue: Arc<AtomicUsize>,
}

impl DiskThread {
    fn new(timeout: Duration) -> Self {
        let (work, queue) = mpsc::channel::<Box<dyn FnOnce() + Send>>();
        std::thread::spawn(move || queue.into_iter().for_each(|work| work()));
        Self { jobs: work, timeout, overdue: Arc::default() }
    }

    /// Runs `work` and waits for its result. A result that arrives after the timeout is passed to
    /// `on_late_result` instead.
    ///
    /// # Errors
    /// Returns the error from `work`, or a timeout error if the disk is not responding. After a
    /// timeout, the job still runs once the disk recovers.
    pub fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> io::Result<T> + Send + 'static,
        on_late_result: impl FnOnce(T) + Send + 'static,
    ) -> io::Result<T> {
        let (sender, receiver) = mpsc::channel();
        self.queue(move || drop(sender.send(work())));
        if !self.is_stalled()
            && let Ok(result) = receiver.recv_timeout(self.timeout)
        {
            return result;
        }
        let overdue = Arc::clone(&self.overdue);
        overdue.fetch_add(1, Ordering::SeqCst);
        self.queue(move || {
            overdue.fetch_sub(1, Ordering::SeqCst);
            if let Ok(Ok(result)) = receiver.recv() {
                on_late_result(result);
            }
        });
        let message = format!(
            "the disk is not responding after {}; the write may complete later",
            format_duration(self.timeout)
        );
        Err(io::Error::new(io::ErrorKind::TimedOut, message))
    }

    /// Returns true if a job that timed out has still not finished.
    pub fn is_stalled(&self) -> bool {
        self.overdue.load(Ordering::SeqCst) > 0
    }

    fn queue(&self, work: impl FnOnce() + Send + 'static) {
        // Sending cannot fail, because the thread runs until the sender is dropped.
        let _ = self.jobs.send(Box::new(work));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stalled_disk_blocks_only_once_and_loses_no_jobs() {
        let mut disk = DiskThread::new(Duration::from_millis(1));
        let (thaw, frozen) = mpsc::channel();
        let (late_sender, late_results) = mpsc::channel();
        let on_late_result = || {
            let late_sender = late_sender.clone();
            move |n: u8| late_sender.send(n).unwrap()
        };
        let first = disk.run(move || Ok(frozen.recv().unwrap()), on_late_result());
        assert_eq!(first.unwrap_err().kind(), io::ErrorKind::TimedOut);
        disk.timeout = Duration::MAX;
        assert!(disk.run(|| Ok(2), on_late_result()).is_err());
        thaw.send(1).unwrap();
        assert_eq!(late_results.iter().take(2).collect::<Vec<_>>(), [1, 2]);
        assert_eq!(disk.run(|| Ok(3), on_late_result()).unwrap(), 3);
    }
}
