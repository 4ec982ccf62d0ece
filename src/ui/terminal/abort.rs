//! Restores the terminal when the process aborts, for example on allocation failure, stack
//! overflow, or a double panic.
//!
//! Destructors don't run on abort, and the process dies as soon as the SIGABRT handlers return. One
//! handler therefore blocks until another thread has restored the terminal.

use std::{
    io::{self, PipeReader, Read, Write, pipe},
    sync::mpsc::{Receiver, Sender, channel},
    thread,
    time::Duration,
};

use rustix::{
    fs::{OFlags, fcntl_getfl, fcntl_setfl},
    process::Signal,
};
use signal_hook::low_level::pipe::register;

/// How long to wait for an unresponsive terminal to be restored.
const RESTORE_TIMEOUT: Duration = Duration::from_secs(1);

/// Arranges for `restore` to run when the process aborts.
pub(crate) fn before_abort(restore: fn()) -> io::Result<()> {
    let abort = Signal::ABORT.as_raw();
    // Handlers run in registration order. The first wakes the abort thread, and the second blocks
    // by writing to a full pipe.
    let (abort_rx, notify_tx) = pipe()?;
    register(abort, notify_tx)?;
    let (full_pipe, mut blocking_writer) = pipe()?;
    let writer_clone = blocking_writer.try_clone()?;
    fcntl_setfl(&writer_clone, fcntl_getfl(&writer_clone)? | OFlags::NONBLOCK)?;
    while blocking_writer.write(&[0; 1 << 12]).is_ok_and(|written| written > 0) {}
    register(abort, blocking_writer)?;
    // The write end must be blocking again for the handler to wait on it.
    fcntl_setfl(&writer_clone, fcntl_getfl(&writer_clone)? - OFlags::NONBLOCK)?;
    let (request_tx, request_rx) = channel();
    let (notify_tx, restored_rx) = channel();
    thread::Builder::new()
        .name("abort".into())
        .spawn(move || handle_aborts(abort_rx, full_pipe, &request_tx, &restored_rx))?;
    thread::Builder::new().name("restore".into()).spawn(move || {
        while request_rx.recv().is_ok() {
            restore();
            let _ = notify_tx.send(());
        }
    })?;
    Ok(())
}

/// Waits for SIGABRT, then unblocks the handler once the terminal is restored or the attempt has
/// timed out.
fn handle_aborts(
    mut abort_rx: PipeReader,
    mut full_pipe: PipeReader,
    request_tx: &Sender<()>,
    restored_rx: &Receiver<()>,
) {
    let mut byte = [0];
    while abort_rx.read_exact(&mut byte).is_ok() {
        let _ = request_tx.send(());
        let _ = restored_rx.recv_timeout(RESTORE_TIMEOUT);
        let _ = full_pipe.read(&mut [0; 1 << 12]);
    }
}
