//! Work on files that a write or a shell waits for: a disk that hangs holds it up only once, and for seconds.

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

/// The disk of the state directory.
pub static DISK: LazyLock<DiskThread> = LazyLock::new(|| DiskThread::new(Duration::from_secs(4)));

/// Does work in its order, on a thread of its own.
pub struct DiskThread {
    work: mpsc::Sender<Box<dyn FnOnce() + Send>>,
    patience: Duration,
    /// Pieces of work that were given up and are not done yet.
    overdue: Arc<AtomicUsize>,
}

impl DiskThread {
    fn new(patience: Duration) -> Self {
        let (work, queue) = mpsc::channel::<Box<dyn FnOnce() + Send>>();
        std::thread::spawn(move || queue.into_iter().for_each(|work| work()));
        Self { work, patience, overdue: Arc::default() }
    }

    /// Waits for the result of `work`. One that comes too late goes to `late`.
    ///
    /// # Errors
    /// That of the work, or that the disk hangs: then the work is done when it answers again.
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
        let said =
            format!("the disk did not answer for {}; it may follow later", span(self.patience));
        Err(io::Error::new(io::ErrorKind::TimedOut, said))
    }

    /// Whether work that was given up is still not done.
    pub fn is_behind(&self) -> bool {
        self.overdue.load(Ordering::SeqCst) > 0
    }

    fn queue(&self, work: impl FnOnce() + Send + 'static) {
        // The thread lives as long as the sender.
        let _ = self.work.send(Box::new(work));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_disk_that_hangs_is_waited_for_once_and_loses_nothing() {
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
