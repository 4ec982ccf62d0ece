//! Writes a command's output on a dedicated thread so that a slow terminal never blocks input.

use std::{
    fs::File,
    io::{self, Write as _},
    os::fd::AsFd,
    time::Duration,
};

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use crate::Output;

/// The maximum number of chunks queued for the terminal.
const CHANNEL_CAPACITY: usize = 4;
/// How long to wait for an unresponsive terminal to accept the remaining output.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// A handle to the thread that writes to stdout and stderr.
pub(super) struct OutputWriter {
    chunks: mpsc::Sender<(Output, Bytes)>,
    done: oneshot::Receiver<io::Result<()>>,
}

impl OutputWriter {
    /// Starts the writer thread.
    pub fn new() -> io::Result<Self> {
        // Duplicate the descriptors. A write that blocks on a hung terminal would otherwise hold
        // the global stdout or stderr lock.
        let mut stdout = File::from(io::stdout().as_fd().try_clone_to_owned()?);
        let mut stderr = File::from(io::stderr().as_fd().try_clone_to_owned()?);
        let (chunks, mut queue) = mpsc::channel::<(Output, Bytes)>(CHANNEL_CAPACITY);
        let (done_tx, done) = oneshot::channel();
        std::thread::spawn(move || {
            while let Some((output, bytes)) = queue.blocking_recv() {
                let written = match output {
                    Output::Stderr | Output::Engine => stderr.write_all(&bytes),
                    Output::Stdout => stdout.write_all(&bytes),
                };
                if written.is_err() {
                    let _ = done_tx.send(written);
                    return;
                }
            }
            let _ = done_tx.send(Ok(()));
        });
        Ok(Self { chunks, done })
    }

    /// Waits for space in the queue. Returns `None` if the writer thread has exited.
    pub async fn reserve(&self) -> Option<mpsc::Permit<'_, (Output, Bytes)>> {
        self.chunks.reserve().await.ok()
    }

    /// Prints a message from skep itself. The message is dropped if the queue is full.
    pub fn print_notice(&self, text: &'static str) {
        let _ = self.chunks.try_send((Output::Stdout, Bytes::from_static(text.as_bytes())));
    }

    /// Writes `last` and waits up to `PATIENCE` for all output to be written. Returns the write
    /// error, if any. A broken pipe is not treated as an error.
    pub async fn finish(self, last: Option<(Output, Bytes)>) -> Option<io::Error> {
        let Self { chunks, done } = self;
        let written = async {
            if let Some(last) = last {
                let _ = chunks.send(last).await;
            }
            drop(chunks);
            done.await
        };
        let written = tokio::time::timeout(FLUSH_TIMEOUT, written).await;
        let error = written.ok()?.ok()?.err()?;
        (error.kind() != io::ErrorKind::BrokenPipe).then_some(error)
    }
}
