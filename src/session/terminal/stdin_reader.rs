//! Reads stdin on a thread that can be stopped, so that it never steals input from the next reader
//! of the terminal.

use std::{
    io::{self, PipeWriter, pipe},
    os::fd::AsFd,
    thread::JoinHandle,
};

use rustix::event::{PollFd, PollFlags, poll};
use tokio::sync::mpsc;

/// The maximum number of bytes per read.
const READ_BUFFER_SIZE: usize = 16 << 10;
/// The maximum number of chunks that are read ahead of the consumer.
const CHANNEL_CAPACITY: usize = 4;

/// A handle to the thread that reads stdin.
pub struct StdinReader {
    chunks: mpsc::Receiver<Vec<u8>>,
    /// Closing this pipe stops the thread.
    stop: PipeWriter,
    thread: JoinHandle<()>,
}

impl StdinReader {
    /// Starts reading stdin.
    pub fn new() -> io::Result<Self> {
        let (stop_signal, stop) = pipe()?;
        let (sender, chunks) = mpsc::channel(CHANNEL_CAPACITY);
        let read = move || {
            let _ = read(&stop_signal, &sender);
        };
        let thread = std::thread::Builder::new().name("typing".into()).spawn(read)?;
        Ok(Self { chunks, stop, thread })
    }

    /// Returns the next chunk, or `None` at the end of input. This method is cancel safe.
    pub async fn next(&mut self) -> Option<Vec<u8>> {
        self.chunks.recv().await
    }

    /// Stops the thread. No more input is consumed once this returns.
    pub fn stop(self) {
        let Self { chunks, stop, thread } = self;
        drop((chunks, stop));
        let _ = thread.join();
    }
}

fn read(stop_signal: &impl AsFd, sender: &mpsc::Sender<Vec<u8>>) -> rustix::io::Result<()> {
    let stdin = io::stdin();
    let mut buffer = vec![0; READ_BUFFER_SIZE];
    loop {
        let mut fds = [
            PollFd::new(&stdin, PollFlags::IN),
            PollFd::from_borrowed_fd(stop_signal.as_fd(), PollFlags::IN),
        ];
        match poll(&mut fds, None) {
            Err(rustix::io::Errno::INTR) => continue,
            polled => polled?,
        };
        if !fds[1].revents().is_empty() {
            return Ok(());
        }
        let read = match rustix::io::read(&stdin, &mut buffer) {
            Err(rustix::io::Errno::INTR | rustix::io::Errno::AGAIN) => continue,
            read => read?,
        };
        if read == 0 || sender.blocking_send(buffer[..read].to_vec()).is_err() {
            return Ok(());
        }
    }
}
