//! The helper process that supervises an SSH ControlMaster. It stops the master and removes its
//! directory when the pipe from skep closes, which also happens if skep is killed. A master that
//! belongs to the user keeps running.

use std::{
    ffi::OsString,
    io::{self, Write as _},
    os::{
        fd::AsFd,
        unix::{
            ffi::{OsStrExt, OsStringExt},
            process::ExitStatusExt,
        },
    },
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, BufReader},
    net::unix::pipe,
    process::{Child, ChildStdout, Command},
    signal::unix::{SignalKind, signal},
};

use super::{askpass, borrowed, foreground::Foreground};
use crate::connect::socket_dir::create_private_dir;

/// The hidden subcommand that starts the helper: `hold-ssh [--terminal] -- SSH_ARGS...`, or
/// `hold-ssh --borrow CONTROL_SOCKET ENGINE_SOCKET` for the user's master. The helper creates the
/// directory for the control socket. After the login, it prints that path and a NUL byte.
pub(in crate::connect) const HOLDER_SUBCOMMAND: &str = "hold-ssh";
/// The name of the master's control socket in that directory.
pub(in crate::connect) const CONTROL_SOCKET: &str = "ctl";
/// The helper's exit code if it could not start ssh. Its stderr then has the reason.
pub(in crate::connect) const START_FAILED: u8 = 127;
/// The helper's exit code after a signal from the keyboard.
pub(in crate::connect) const CANCELED: u8 = 130;

/// How long ssh has to exit after SIGTERM before it is killed.
const SHUTDOWN_GRACE_PERIOD: Duration = Duration::from_millis(500);

/// Runs the helper and returns its exit code, or returns `None` if `args` don't select the helper.
///
/// There is one helper per connection, so call this before anything that uses much memory, such as
/// parsing the command line.
pub fn run_ssh_holder(mut args: impl Iterator<Item = OsString>) -> Option<u8> {
    if askpass::is_requested(&args.next()?) {
        return Some(askpass::decline(args.next()));
    }
    args.next().filter(|arg| arg == HOLDER_SUBCOMMAND)?;
    let job = match args.next()?.to_str()? {
        "--borrow" => {
            Job::Borrow { control: args.next()?.into(), remote: args.next()?.into_string().ok()? }
        }
        "--terminal" => Job::LogIn { has_terminal: true, args: args.skip(1).collect() },
        _ => Job::LogIn { has_terminal: false, args: args.collect() },
    };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    Some(runtime.block_on(run_in_private_dir(job)).unwrap_or_else(|error| {
        let _ = writeln!(io::stderr(), "cannot start ssh: {error}");
        START_FAILED
    }))
}

/// Where the helper gets its master from.
enum Job {
    /// Starts ssh with `args`.
    LogIn { has_terminal: bool, args: Vec<OsString> },
    /// Uses the master on the socket `control`. `remote` is the socket that skep may forward.
    Borrow { control: PathBuf, remote: String },
}

/// Waits for the login, and returns the master's directory.
/// Returns `None` if the helper exits first.
pub(in crate::connect) async fn read_socket_dir(stdout: ChildStdout) -> Option<PathBuf> {
    let mut path = Vec::new();
    BufReader::new(stdout).read_until(0, &mut path).await.ok()?;
    (path.pop() == Some(0)).then(|| OsString::from_vec(path).into())
}

/// Creates the master's directory, runs the master and removes the directory.
async fn run_in_private_dir(job: Job) -> io::Result<u8> {
    let has_terminal = matches!(job, Job::LogIn { has_terminal: true, .. });
    // The terminal can hang up while the helper starts, so handle signals before creating anything.
    let signaled = termination_signal(has_terminal)?;
    if !has_terminal {
        // Detach from the terminal so that ssh and its jump hosts can't prompt over the UI.
        let _ = rustix::process::setsid();
    }
    let dir = create_private_dir().map_err(|error| {
        io::Error::other(format!("cannot create a directory for its socket: {error}"))
    })?;
    let code = match job {
        Job::LogIn { args, .. } => run_master(&dir, has_terminal, &args, signaled).await,
        Job::Borrow { control, remote } => borrow_master(&dir, &control, &remote, signaled).await,
    };
    let _ = std::fs::remove_dir_all(dir);
    code
}

/// Links to the user's master from `dir`, until either that master or skep exits.
async fn borrow_master(
    dir: &Path,
    control: &Path,
    remote: &str,
    signaled: impl Future<Output = u8>,
) -> io::Result<u8> {
    std::os::unix::fs::symlink(std::path::absolute(control)?, dir.join(CONTROL_SOCKET))?;
    report_dir(dir)?;
    tokio::select! {
        result = borrowed::wait_for_exit(control) => return result.map(|()| 0),
        _ = signaled => {}
        () = parent_exited() => {}
    }
    borrowed::cancel_forward(dir, remote).await;
    Ok(0)
}

/// Tells skep that the control socket in `dir` is ready.
fn report_dir(dir: &Path) -> io::Result<()> {
    io::stdout().write_all(&[dir.as_os_str().as_bytes(), b"\0"].concat())?;
    io::stdout().flush()
}

/// Runs `ssh` with its control socket in `dir`, and reports `dir` to skep after the login.
async fn run_master(
    dir: &Path,
    terminal: bool,
    args: &[OsString],
    signaled: impl Future<Output = u8>,
) -> io::Result<u8> {
    let mut command = Command::new("ssh");
    command.arg("-S").arg(dir.join(CONTROL_SOCKET)).args(args);
    command.stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true);
    if !terminal {
        askpass::install(&mut command, dir)?;
    }
    let foreground = terminal.then(Foreground::open).flatten();
    if foreground.is_some() || !terminal {
        command.process_group(0);
    }
    let child = command.spawn()?;
    if let Some((foreground, ssh)) = foreground.as_ref().zip(pid_of(&child)) {
        foreground.give_to(ssh)?;
    }
    let report_login = async {
        // The control socket appearing is the only sign that ssh has logged in.
        while !dir.join(CONTROL_SOCKET).exists() {
            tokio::time::sleep(Duration::from_millis(15)).await;
        }
        drop(foreground);
        report_dir(dir)?;
        std::future::pending().await
    };
    tokio::select! {
        code = supervise(child, signaled) => Ok(code),
        error = report_login => error,
    }
}

fn pid_of(child: &Child) -> Option<Pid> {
    Pid::from_raw(child.id()?.try_into().ok()?)
}

/// Installs handlers for the signals that stop the master. The future returns the exit code.
fn termination_signal(terminal: bool) -> io::Result<impl Future<Output = u8>> {
    let mut term = signal(SignalKind::terminate())?;
    let mut hup = signal(SignalKind::hangup())?;
    let mut int = signal(SignalKind::interrupt())?;
    let mut quit = signal(SignalKind::quit())?;
    // No shell knows ssh's process group, so a suspended login could never be resumed.
    let mut suspend = signal(SignalKind::from_raw(Signal::TSTP.as_raw()))?;
    Ok(async move {
        tokio::select! {
            _ = term.recv() => 0,
            _ = hup.recv() => 0,
            _ = int.recv() => CANCELED,
            _ = quit.recv() => CANCELED,
            _ = suspend.recv(), if terminal => CANCELED,
        }
    })
}

/// Opens stdin, the pipe from skep, for async reads that don't need a dedicated thread.
fn parent_pipe() -> io::Result<pipe::Receiver> {
    pipe::Receiver::from_owned_fd(io::stdin().as_fd().try_clone_to_owned()?)
}

/// Waits until skep has closed its pipe.
async fn parent_exited() {
    let Ok(mut pipe) = parent_pipe() else { return };
    let mut buffer = [0; 16];
    while matches!(pipe.read(&mut buffer).await, Ok(n) if n > 0) {}
}

/// Waits until ssh exits, and stops it if skep exits or a signal arrives. Returns ssh's exit code.
async fn supervise(mut child: Child, signaled: impl Future<Output = u8>) -> u8 {
    let code = tokio::select! {
        biased;
        code = signaled => code,
        status = child.wait() => return match status {
            Ok(status) if status.signal() == Some(Signal::INT.as_raw()) => CANCELED,
            status => status.ok().and_then(|s| s.code()?.try_into().ok()).unwrap_or(255),
        },
        () = parent_exited() => 0,
    };
    if let Some(pid) = pid_of(&child) {
        // If ssh has its own group, the ssh of a jump host may be the one that is prompting.
        for signal in [Signal::TERM, Signal::CONT] {
            let _ = kill_process_group(pid, signal).or_else(|_| kill_process(pid, signal));
        }
    }
    if tokio::time::timeout(SHUTDOWN_GRACE_PERIOD, child.wait()).await.is_err() {
        let _ = child.kill().await;
    }
    code
}
