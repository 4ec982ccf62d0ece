//! The helper process that supervises an SSH ControlMaster. It stops the master and removes its
//! directory when the pipe from skep closes, which also happens if skep is killed.

use std::{ffi::OsString, io, os::fd::AsFd, path::Path, process::Stdio, time::Duration};

use tokio::{
    io::AsyncReadExt,
    net::unix::pipe,
    process::Command,
    signal::unix::{SignalKind, signal},
};

/// The hidden subcommand that starts the helper: `hold-ssh DIR [--terminal] -- SSH_ARGS...`.
pub(super) const HOLDER_SUBCOMMAND: &str = "hold-ssh";

/// How long ssh has to exit after SIGTERM before it is killed.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_millis(500);

/// Runs the helper and returns its exit code, or returns `None` if `args` don't select the helper.
///
/// There is one helper per connection, so call this before anything that uses much memory, such as
/// parsing the command line.
pub fn run_ssh_holder(args: impl Iterator<Item = OsString>) -> Option<u8> {
    let mut args = args.skip(1);
    args.next().filter(|arg| arg == HOLDER_SUBCOMMAND)?;
    let dir = args.next()?;
    let is_interactive = args.next()? == "--terminal";
    let args: Vec<OsString> = args.skip(usize::from(is_interactive)).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    Some(runtime.block_on(run_master(Path::new(&dir), is_interactive, &args)))
}

/// Runs `ssh` with `args` until either ssh or skep exits. Returns ssh's exit code.
async fn run_master(dir: &Path, terminal: bool, args: &[OsString]) -> u8 {
    let mut command = Command::new("ssh");
    command.args(args).stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true);
    if !terminal {
        // Detach from the terminal so that ssh and its jump hosts can't prompt over the UI.
        let _ = rustix::process::setsid();
        command.env("SSH_ASKPASS_REQUIRE", "never");
    }
    let code = match command.spawn() {
        Ok(child) => supervise(child).await,
        Err(error) => {
            use std::io::Write;
            let _ = writeln!(std::io::stderr(), "cannot start ssh: {error}");
            127
        }
    };
    let _ = std::fs::remove_dir_all(dir);
    code
}

/// Opens stdin, the pipe from skep, for async reads that don't need a dedicated thread.
fn parent_pipe() -> io::Result<pipe::Receiver> {
    pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)
}

async fn supervise(mut child: tokio::process::Child) -> u8 {
    let parent_exited = async {
        let Ok(mut pipe) = parent_pipe() else { return };
        let mut buffer = [0; 16];
        while matches!(pipe.read(&mut buffer).await, Ok(n) if n > 0) {}
    };
    let signaled = async {
        let signals = [SignalKind::terminate(), SignalKind::hangup(), SignalKind::interrupt()];
        let [Ok(mut term), Ok(mut hup), Ok(mut int)] = signals.map(signal) else {
            return std::future::pending().await;
        };
        tokio::select! {
            _ = term.recv() => (),
            _ = hup.recv() => (),
            _ = int.recv() => (),
        }
    };
    tokio::select! {
        status = child.wait() => {
            return status.ok().and_then(|s| s.code()).and_then(|c| u8::try_from(c).ok()).unwrap_or(255);
        }
        () = parent_exited => {}
        () = signaled => {}
    }
    if let Some(pid) =
        child.id().and_then(|id| i32::try_from(id).ok()).and_then(rustix::process::Pid::from_raw)
    {
        let _ = rustix::process::kill_process(pid, rustix::process::Signal::TERM);
    }
    if tokio::time::timeout(SHUTDOWN_GRACE_PERIOD, child.wait()).await.is_err() {
        let _ = child.kill().await;
    }
    0
}
