//! Writes frames on a dedicated thread so that a slow terminal never delays keyboard input.

use std::{
    io::{self, Write},
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
        mpsc::{Receiver, Sender, channel},
    },
    time::{Duration, Instant},
};

use tokio::sync::Notify;

/// Set while skep has released the terminal. Frames are discarded in that state.
static CLOSED: AtomicBool = AtomicBool::new(false);

/// Sets whether frames are discarded instead of written to the terminal.
pub(in crate::ui) fn close(closed: bool) {
    CLOSED.store(closed, Ordering::SeqCst);
}

/// State shared between the writer thread and the event loop.
#[derive(Debug, Default)]
struct WriteProgress {
    /// The total number of bytes submitted to the thread.
    given: AtomicU64,
    written: AtomicU64,
    /// The duration of the last write in microseconds.
    took: AtomicU64,
    failed: AtomicBool,
    done: Notify,
}

/// Buffers the output of a frame and sends it to the writer thread on flush.
#[derive(Debug)]
pub(in crate::ui) struct Writer {
    frame: Vec<u8>,
    thread: Sender<Vec<u8>>,
    progress: Arc<WriteProgress>,
}

/// A handle for observing the progress of the writer thread.
#[derive(Clone, Debug)]
pub(in crate::ui) struct Gauge(Arc<WriteProgress>);

impl Writer {
    /// Starts a thread that writes frames to `to`.
    pub fn new(to: impl Write + Send + 'static) -> (Self, Gauge) {
        let (thread, frames) = channel();
        let progress = Arc::new(WriteProgress::default());
        let shared = Arc::clone(&progress);
        // The thread exits when the `Writer` is dropped.
        std::thread::spawn(move || write_all(to, &frames, &shared));
        let gauge = Gauge(Arc::clone(&progress));
        (Self { frame: Vec::new(), thread, progress }, gauge)
    }
}

impl Write for Writer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.frame.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.frame.is_empty() {
            return Ok(());
        }
        let frame = std::mem::take(&mut self.frame);
        self.progress.given.fetch_add(frame.len() as u64, Ordering::SeqCst);
        self.thread.send(frame).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

fn write_all(mut to: impl Write, frames: &Receiver<Vec<u8>>, progress: &WriteProgress) {
    while let Ok(frame) = frames.recv() {
        let begun = Instant::now();
        if !CLOSED.load(Ordering::SeqCst) && to.write_all(&frame).and_then(|()| to.flush()).is_err()
        {
            progress.failed.store(true, Ordering::SeqCst);
        }
        let took = u64::try_from(begun.elapsed().as_micros()).unwrap_or(u64::MAX);
        progress.took.store(took, Ordering::Relaxed);
        progress.written.fetch_add(frame.len() as u64, Ordering::SeqCst);
        progress.done.notify_one();
    }
}

impl Gauge {
    /// Returns true if all submitted frames have been written.
    pub fn is_idle(&self) -> bool {
        self.bytes() == self.0.written.load(Ordering::SeqCst)
    }

    /// Waits for a write to complete.
    pub async fn done(&self) {
        self.0.done.notified().await;
    }

    /// Blocks until all frames are written. Returns false if `limit` elapses first.
    pub fn wait(&self, limit: Duration) -> bool {
        let end = Instant::now() + limit;
        while !self.is_idle() {
            if Instant::now() > end {
                return false;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        true
    }

    /// Returns the duration of the last write.
    pub fn took(&self) -> Duration {
        Duration::from_micros(self.0.took.load(Ordering::Relaxed))
    }

    /// Returns the total number of bytes submitted.
    pub fn bytes(&self) -> u64 {
        self.0.given.load(Ordering::SeqCst)
    }

    /// Returns true if a write has failed, which means that the terminal was closed.
    pub fn failed(&self) -> bool {
        self.0.failed.load(Ordering::SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fake terminal that blocks each write until the test releases it.
    struct Slow(Receiver<()>, Arc<AtomicU64>);

    impl Write for Slow {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.recv().map_err(io::Error::other)?;
            self.1.fetch_add(bytes.len() as u64, Ordering::SeqCst);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn slow_terminal_does_not_block_flush() {
        let (go, wait) = channel();
        let taken = Arc::new(AtomicU64::new(0));
        let (mut writer, gauge) = Writer::new(Slow(wait, Arc::clone(&taken)));
        assert!(gauge.is_idle());
        writer.write_all(b"a frame").unwrap();
        writer.flush().unwrap();
        assert!(!gauge.is_idle() && !gauge.wait(Duration::from_millis(5)));
        go.send(()).unwrap();
        assert!(gauge.wait(Duration::from_secs(5)));
        assert_eq!((taken.load(Ordering::SeqCst), gauge.bytes()), (7, 7));
        drop(go);
        writer.write_all(b"more").unwrap();
        writer.flush().unwrap();
        assert!(gauge.wait(Duration::from_secs(5)) && gauge.failed());
    }
}
