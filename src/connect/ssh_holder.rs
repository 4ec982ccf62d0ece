//! The helper process that supervises an SSH ControlMaster. It stops the master and removes its
//! directory when the pipe from skep closes, which also happens if skep is killed.

use std::{
    ffi::OsString,
    io::{self, Write as _},
    os::{
        fd::AsFd,
        unix::ffi::{OsStrExt, OsStringExt},
    },
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, BufReader},
    net::unix::pipe,
    process::{Child, ChildStdout, Command},
    signal::unix::{SignalKind, signal},
};

use super::socket_dir::create_private_dir;

/// The hidden subcommand that starts the helper: `hold-ssh [--terminal] -- SSH_ARGS...`. The helper
/// creates the directory for the control socket, and prints its path followed by a NUL byte.
pub(super) const HOLDER_SUBCOMMAND: &str = "hold-ssh";
/// The name of the master's control socket in that directory.
pub(super) const CONTROL_SOCKET: &str = "ctl";
/// The helper's exit code if it could not start ssh. Its stderr then has the reason.
pub(super) const START_FAILED: u8 = 127;

/// How long ssh has to exit after SIGTERM before it is killed.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_millis(500);

/// Runs the helper and returns its exit code, or returns `None` if `args` don't select the helper.
///
/// There is one helper per connection, so call this before anything that uses much memory, such as
/// parsing the command line.
pub fn run_ssh_holder(args: impl Iterator<Item = OsString>) -> Option<u8> {
    let mut args = args.skip(1);
    args.next().filter(|arg| arg == HOLDER_SUBCOMMAND)?;
    let is_interactive = args.next()? == "--terminal";
    let args: Vec<OsString> = args.skip(usize::from(is_interactive)).collect();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    Some(runtime.block_on(run_in_private_dir(is_interactive, &args)).unwrap_or_else(|error| {
        let _ = writeln!(io::stderr(), "cannot start ssh: {error}");
        START_FAILED
    }))
}

/// Reads the directory that the helper has created. Returns `None` if the helper exits first.
pub(super) async fn read_socket_dir(stdout: ChildStdout) -> Option<PathBuf> {
    let mut path = Vec::new();
    BufReader::new(stdout).read_until(0, &mut path).await.ok()?;
    (path.pop() == Some(0)).then(|| OsString::from_vec(path).into())
}

/// Creates the master's directory, runs the master and removes the directory.
async fn run_in_private_dir(terminal: bool, args: &[OsString]) -> io::Result<u8> {
    // The terminal can hang up while the helper starts, so handle signals before creating anything.
    let signaled = termination_signal()?;
    let dir = create_private_dir().map_err(|error| {
        io::Error::other(format!("cannot create a directory for its socket: {error}"))
    })?;
    let code = match spawn_master(&dir, terminal, args) {
        Ok(child) => Ok(supervise(child, signaled).await),
        Err(error) => Err(error),
    };
    let _ = std::fs::remove_dir_all(dir);
    code
}

/// Reports `dir` to skep, and starts `ssh` with its control socket there.
fn spawn_master(dir: &Path, terminal: bool, args: &[OsString]) -> io::Result<Child> {
    io::stdout().write_all(&[dir.as_os_str().as_bytes(), b"\0"].concat())?;
    io::stdout().flush()?;
    let mut command = Command::new("ssh");
    command.arg("-S").arg(dir.join(CONTROL_SOCKET)).args(args);
    command.stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true);
    if !terminal {
        // Detach from the terminal so that ssh and its jump hosts can't prompt over the UI.
        let _ = rustix::process::setsid();
        command.env("SSH_ASKPASS_REQUIRE", "never");
    }
    command.spawn()
}

/// Installs handlers for SIGTERM, SIGHUP and SIGINT. The future completes when one of them arrives.
fn termination_signal() -> io::Result<impl Future<Output = ()>> {
    let mut term = signal(SignalKind::terminate())?;
    let mut hup = signal(SignalKind::hangup())?;
    let mut int = signal(SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = term.recv() => (),
            _ = hup.recv() => (),
            _ = int.recv() => (),
        }
    })
}

/// Opens stdin, the pipe from skep, for async reads that don't need a dedicated thread.
fn parent_pipe() -> io::Result<pipe::Receiver> {
    pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)
}

/// Waits until ssh exits, and stops it if skep exits or a signal arrives. Returns ssh's exit code.
async fn supervise(mut child: Child, signaled: impl Future<Output = ()>) -> u8 {
    let parent_exited = async {
        let Ok(mut pipe) = parent_pipe() else { return };
        let mut buffer = [0; 16];
        while matches!(pipe.read(&mut buffer).await, Ok(n) if n > 0) {}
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
