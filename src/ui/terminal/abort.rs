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
const PATIENCE: Duration = Duration::from_secs(1);

/// Arranges for `give_back` to run when the process aborts.
pub(in crate::ui) fn before_abort(give_back: fn()) -> io::Result<()> {
    let abort = Signal::ABORT.as_raw();
    // Handlers run in registration order. The first wakes the abort thread, and the second blocks
    // by writing to a full pipe.
    let (heard, tell) = pipe()?;
    register(abort, tell)?;
    let (full, mut hold) = pipe()?;
    let end = hold.try_clone()?;
    fcntl_setfl(&end, fcntl_getfl(&end)? | OFlags::NONBLOCK)?;
    while hold.write(&[0; 1 << 12]).is_ok_and(|written| written > 0) {}
    register(abort, hold)?;
    // The write end must be blocking again for the handler to wait on it.
    fcntl_setfl(&end, fcntl_getfl(&end)? - OFlags::NONBLOCK)?;
    let (ask, asked) = channel();
    let (tell, given_back) = channel();
    thread::Builder::new()
        .name("abort".into())
        .spawn(move || let_go(heard, full, &ask, &given_back))?;
    thread::Builder::new().name("restore".into()).spawn(move || {
        while asked.recv().is_ok() {
            give_back();
            let _ = tell.send(());
        }
    })?;
    Ok(())
}

/// Waits for SIGABRT, then unblocks the handler once the terminal is restored or the attempt has
/// timed out.
fn let_go(
    mut heard: PipeReader,
    mut full: PipeReader,
    ask: &Sender<()>,
    given_back: &Receiver<()>,
) {
    let mut byte = [0];
    while heard.read_exact(&mut byte).is_ok() {
        let _ = ask.send(());
        let _ = given_back.recv_timeout(PATIENCE);
        let _ = full.read(&mut [0; 1 << 12]);
    }
}
