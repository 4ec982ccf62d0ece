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
const AT_ONCE: usize = 16 << 10;
/// The maximum number of chunks that are read ahead of the consumer.
const ROOM: usize = 4;

/// A handle to the thread that reads stdin.
pub(super) struct Typing {
    pieces: mpsc::Receiver<Vec<u8>>,
    /// Closing this pipe stops the thread.
    stop: PipeWriter,
    thread: JoinHandle<()>,
}

impl Typing {
    /// Starts reading stdin.
    pub fn new() -> io::Result<Self> {
        let (stopped, stop) = pipe()?;
        let (send, pieces) = mpsc::channel(ROOM);
        let read = move || {
            let _ = read(&stopped, &send);
        };
        let thread = std::thread::Builder::new().name("typing".into()).spawn(read)?;
        Ok(Self { pieces, stop, thread })
    }

    /// Returns the next chunk, or `None` at the end of input. This method is cancel safe.
    pub async fn next(&mut self) -> Option<Vec<u8>> {
        self.pieces.recv().await
    }

    /// Stops the thread. No more input is consumed once this returns.
    pub fn stop(self) {
        let Self { pieces, stop, thread } = self;
        drop((pieces, stop));
        let _ = thread.join();
    }
}

fn read(stopped: &impl AsFd, send: &mpsc::Sender<Vec<u8>>) -> rustix::io::Result<()> {
    let stdin = io::stdin();
    let mut buffer = vec![0; AT_ONCE];
    loop {
        let mut fds = [
            PollFd::new(&stdin, PollFlags::IN),
            PollFd::from_borrowed_fd(stopped.as_fd(), PollFlags::IN),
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
        if read == 0 || send.blocking_send(buffer[..read].to_vec()).is_err() {
            return Ok(());
        }
    }
}
