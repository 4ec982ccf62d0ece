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

use crossterm::{
    queue,
    terminal::{BeginSynchronizedUpdate, EndSynchronizedUpdate},
};
use tokio::sync::Notify;

/// The size up to which a frame reaches the terminal in one piece, even over SSH.
const MAX_SMALL_FRAME_BYTES: usize = 256;

/// Set while skep has released the terminal. Frames are discarded in that state.
static CLOSED: AtomicBool = AtomicBool::new(false);

/// Sets whether frames are discarded instead of written to the terminal.
pub(crate) fn set_closed(closed: bool) {
    CLOSED.store(closed, Ordering::SeqCst);
}

/// State shared between the writer thread and the event loop.
#[derive(Debug, Default)]
struct WriteProgress {
    /// The total number of bytes submitted to the thread.
    submitted: AtomicU64,
    written: AtomicU64,
    /// The duration of the last write in microseconds.
    last_write_micros: AtomicU64,
    failed: AtomicBool,
    done: Notify,
}

/// Buffers the output of a frame and sends it to the writer thread on flush.
#[derive(Debug)]
pub(crate) struct Writer {
    frame: Vec<u8>,
    thread: Sender<Vec<u8>>,
    progress: Arc<WriteProgress>,
}

/// A handle for observing the progress of the writer thread.
#[derive(Clone, Debug)]
pub(crate) struct WriteMonitor(Arc<WriteProgress>);

impl Writer {
    /// Starts a thread that writes frames to `output`.
    pub fn new(output: impl Write + Send + 'static) -> (Self, WriteMonitor) {
        let (thread, frames) = channel();
        let progress = Arc::new(WriteProgress::default());
        let shared = Arc::clone(&progress);
        // The thread exits when the `Writer` is dropped.
        std::thread::spawn(move || write_all(output, &frames, &shared));
        let monitor = WriteMonitor(Arc::clone(&progress));
        (Self { frame: Vec::new(), thread, progress }, monitor)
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
        let mut frame = std::mem::take(&mut self.frame);
        if frame.len() > MAX_SMALL_FRAME_BYTES {
            frame = synchronized(&frame)?;
        }
        self.progress.submitted.fetch_add(frame.len() as u64, Ordering::SeqCst);
        self.thread.send(frame).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

/// Marks the start and the end of a frame, so that the terminal never shows half of it, such as a
/// new plan above the prompt of the last one. Terminals without this feature ignore the marks.
fn synchronized(frame: &[u8]) -> io::Result<Vec<u8>> {
    let mut marked = Vec::new();
    queue!(marked, BeginSynchronizedUpdate)?;
    marked.extend_from_slice(frame);
    queue!(marked, EndSynchronizedUpdate)?;
    Ok(marked)
}

fn write_all(mut output: impl Write, frames: &Receiver<Vec<u8>>, progress: &WriteProgress) {
    while let Ok(frame) = frames.recv() {
        let started_at = Instant::now();
        if !CLOSED.load(Ordering::SeqCst)
            && output.write_all(&frame).and_then(|()| output.flush()).is_err()
        {
            progress.failed.store(true, Ordering::SeqCst);
        }
        let micros = u64::try_from(started_at.elapsed().as_micros()).unwrap_or(u64::MAX);
        progress.last_write_micros.store(micros, Ordering::Relaxed);
        progress.written.fetch_add(frame.len() as u64, Ordering::SeqCst);
        progress.done.notify_one();
    }
}

impl WriteMonitor {
    /// Returns true if all submitted frames have been written.
    pub fn is_idle(&self) -> bool {
        self.bytes() == self.0.written.load(Ordering::SeqCst)
    }

    /// Waits for a write to complete.
    pub async fn done(&self) {
        self.0.done.notified().await;
    }

    /// Blocks until all frames are written. Returns false if `timeout` elapses first.
    pub fn wait(&self, timeout: Duration) -> bool {
        let deadline = Instant::now() + timeout;
        while !self.is_idle() {
            if Instant::now() > deadline {
                return false;
            }
            std::thread::sleep(Duration::from_millis(2));
        }
        true
    }

    /// Returns the duration of the last write.
    pub fn last_write_time(&self) -> Duration {
        Duration::from_micros(self.0.last_write_micros.load(Ordering::Relaxed))
    }

    /// Returns the total number of bytes submitted.
    pub fn bytes(&self) -> u64 {
        self.0.submitted.load(Ordering::SeqCst)
    }

    /// Returns true if a write has failed, which means that the terminal was closed.
    pub fn has_failed(&self) -> bool {
        self.0.failed.load(Ordering::SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A fake terminal that blocks each write until the test releases it.
    struct SlowTerminal(Receiver<()>, Arc<AtomicU64>);

    impl Write for SlowTerminal {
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
        let (release, wait) = channel();
        let written = Arc::new(AtomicU64::new(0));
        let (mut writer, monitor) = Writer::new(SlowTerminal(wait, Arc::clone(&written)));
        assert!(monitor.is_idle());
        writer.write_all(b"a frame").unwrap();
        writer.flush().unwrap();
        assert!(!monitor.is_idle() && !monitor.wait(Duration::from_millis(5)));
        release.send(()).unwrap();
        assert!(monitor.wait(Duration::from_secs(5)));
        assert_eq!((written.load(Ordering::SeqCst), monitor.bytes()), (7, 7));
        drop(release);
        writer.write_all(b"more").unwrap();
        writer.flush().unwrap();
        assert!(monitor.wait(Duration::from_secs(5)) && monitor.has_failed());
    }
}
