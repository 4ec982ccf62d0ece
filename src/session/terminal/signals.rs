//! Handles termination signals and shell job control.

use std::{
    io,
    process::{Command, Stdio},
    sync::LazyLock,
    time::Duration,
};

use rustix::process::{self, Pid};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// A listener for the signals that terminate a process by default, including those that dump core.
pub struct ExitSignals {
    signals: Vec<(Signal, process::Signal)>,
    last: Option<process::Signal>,
}

/// The signals that request a graceful shutdown.
const GRACEFUL_SIGNALS: [process::Signal; 3] =
    [process::Signal::TERM, process::Signal::HUP, process::Signal::INT];

/// Whether skep was started with SIGHUP ignored, as by `nohup`. A child inherits that setting, so a
/// shell can test it. Asking the kernel would need unsafe code.
static IGNORES_HANGUP: LazyLock<bool> = LazyLock::new(|| {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", "kill -HUP $$"]).stdin(Stdio::null());
    shell.output().is_ok_and(|output| output.status.success())
});

/// A termination signal that has ended a wait. Holds the exit code.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("interrupted")]
pub struct Interrupted(pub u8);

impl ExitSignals {
    /// Installs the signal handlers. From then on, these signals no longer terminate skep directly.
    ///
    /// # Errors
    /// Fails if a handler can't be installed.
    pub fn new() -> io::Result<Self> {
        let others = [
            process::Signal::QUIT,
            process::Signal::ABORT,
            // skep has no use for these, but by default they would kill it without
            // restoring the terminal.
            process::Signal::USR1,
            process::Signal::USR2,
            process::Signal::ALARM,
            process::Signal::VTALARM,
            process::Signal::XCPU,
        ];
        let listen =
            |number: process::Signal| Ok((signal(SignalKind::from_raw(number.as_raw()))?, number));
        let is_wanted =
            |number: &process::Signal| *number != process::Signal::HUP || !*IGNORES_HANGUP;
        let signals = GRACEFUL_SIGNALS.into_iter().filter(is_wanted).chain(others);
        let signals = signals.map(listen).collect::<io::Result<_>>()?;
        Ok(Self { signals, last: None })
    }

    /// Waits for a termination signal and returns the corresponding exit code.
    pub async fn next(&mut self) -> u8 {
        let signals = self.signals.iter_mut().map(|(signal, which)| {
            Box::pin(async move {
                signal.recv().await;
                *which
            })
        });
        let received = futures_util::future::select_all(signals).await.0;
        self.last = Some(received);
        exit_code(received)
    }

    /// Awaits `future`, unless a termination signal arrives first.
    ///
    /// # Errors
    /// Returns the interruption, which ends a command silently with the signal's exit code.
    pub async fn or_exit<T>(&mut self, future: impl Future<Output = T>) -> Result<T, Interrupted> {
        tokio::select! {
            biased;
            code = self.next() => Err(Interrupted(code)),
            output = future => Ok(output),
        }
    }

    /// Waits for a termination signal, but discards those of Ctrl-C and Ctrl-\. They are meant for
    /// the child process that has the terminal.
    pub async fn next_except_from_keyboard(&mut self) {
        loop {
            self.next().await;
            if ![Some(process::Signal::INT), Some(process::Signal::QUIT)].contains(&self.last) {
                return;
            }
            self.last = None;
        }
    }

    /// Returns the exit code for the last signal received, unless it requested a graceful shutdown.
    ///
    /// A nonzero exit code lets a supervisor restart a wall display.
    pub fn failure_exit_code(&self) -> Option<u8> {
        self.last.filter(|signal| !GRACEFUL_SIGNALS.contains(signal)).map(exit_code)
    }
}

/// Returns the exit code that a shell reports for a process killed by `signal`.
fn exit_code(signal: process::Signal) -> u8 {
    u8::try_from(128 + signal.as_raw()).unwrap_or(u8::MAX)
}

/// A listener for the job control signals SIGTSTP and SIGCONT.
pub struct JobControl {
    stop: Signal,
    resume: Signal,
}

/// A job control signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum JobSignal {
    /// SIGTSTP: skep should restore the terminal and suspend itself.
    Stop,
    /// SIGCONT: skep was resumed, and the terminal may be in any state.
    Resume,
}

impl JobControl {
    /// Installs the handlers for SIGTSTP and SIGCONT.
    pub fn new() -> io::Result<Self> {
        let kind = |number: process::Signal| SignalKind::from_raw(number.as_raw());
        let stop = kind(process::Signal::TSTP);
        let resume = kind(process::Signal::CONT);
        Ok(Self { stop: signal(stop)?, resume: signal(resume)? })
    }

    /// Waits for the next job control signal.
    pub async fn next(&mut self) -> JobSignal {
        tokio::select! {
            biased;
            _ = self.stop.recv() => JobSignal::Stop,
            _ = self.resume.recv() => JobSignal::Resume,
        }
    }

    /// Suspends skep and returns once it is back in the foreground.
    ///
    /// Children keep running if possible. If one stopped before its exec, the thread that is
    /// starting it could not stop, and the shell would wait for skep forever.
    pub async fn stop(&mut self) -> io::Result<()> {
        let pid = process::getpid();
        let leads_group = ProcessIds::for_pid(pid).is_some_and(|own| own.group == pid.as_raw_pid());
        if !leads_group {
            // The shell waits for a wrapper, such as a script, so the wrapper must stop too.
            return self.stop_group().await;
        }

        // Use SIGSTOP because our handler has replaced the default action of SIGTSTP.
        process::kill_process(pid, process::Signal::STOP)?;
        self.wait_for_resume().await
    }

    /// Suspends skep's whole process group and returns once it is back in the foreground.
    pub async fn stop_group(&mut self) -> io::Result<()> {
        process::kill_current_process_group(process::Signal::STOP)?;
        self.wait_for_resume().await
    }

    async fn wait_for_resume(&mut self) -> io::Result<()> {
        self.resume.recv().await;
        foreground().await
    }
}

/// Keeps skep suspended for as long as it is in the background.
///
/// Entering raw mode from the background would also suspend skep, but too early to handle a signal
/// that arrived together with SIGCONT, as with `kill %1` or `timeout`.
///
/// # Errors
/// Fails if SIGTTOU can't be sent.
pub async fn foreground() -> io::Result<()> {
    while is_in_background() {
        tokio::time::sleep(Duration::from_millis(500)).await;
        if is_in_background() {
            // SIGTTOU is how sudo learns that its child needs the terminal.
            process::kill_current_process_group(process::Signal::TTOU)?;
        }
    }
    Ok(())
}

/// Returns true if another process group is in the terminal's foreground.
pub fn is_in_background() -> bool {
    ProcessIds::for_pid(process::getpid())
        .is_some_and(|own| own.foreground > 0 && own.foreground != own.group)
}

/// Returns true if a shell with job control could resume skep after it is suspended.
///
/// This requires an ancestor in the same session but in a different process group. The kernel
/// applies the same rule to Ctrl-Z, but not to SIGSTOP.
pub fn can_be_resumed() -> bool {
    let Some(own) = ProcessIds::for_pid(process::getpid()) else { return false };
    let mut parent = own.parent;
    // Skip ancestors in our own group, such as sudo, because they are suspended with us.
    while let Some(ancestor) = parent.and_then(ProcessIds::for_pid) {
        if ancestor.session != own.session {
            return false;
        }
        if ancestor.group != own.group {
            return true;
        }
        parent = ancestor.parent;
    }
    false
}

/// The parent, process group, and session of a process.
///
/// The group and session are 0 if their leaders are outside our PID namespace, as they are under
/// `docker exec`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ProcessIds {
    parent: Option<Pid>,
    group: i32,
    session: i32,
    /// The foreground process group of the controlling terminal. Zero or negative if unknown.
    foreground: i32,
}

impl ProcessIds {
    /// Reads the IDs from procfs, because the rustix wrappers panic on an ID of 0.
    #[cfg(target_os = "linux")]
    fn for_pid(pid: Pid) -> Option<Self> {
        Self::parse(&std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?)
    }

    /// Queries the IDs with system calls, which is safe without PID namespaces. The parent is only
    /// available for the current process.
    #[cfg(not(target_os = "linux"))]
    fn for_pid(pid: Pid) -> Option<Self> {
        let parent = if pid == process::getpid() { process::getppid() } else { None };
        let number = |id: Pid| id.as_raw_nonzero().get();
        let group = number(process::getpgid(Some(pid)).ok()?);
        let foreground = rustix::termios::tcgetpgrp(io::stdin()).map_or(0, number);
        Some(Self { parent, group, session: number(process::getsid(Some(pid)).ok()?), foreground })
    }

    /// Parses `/proc/PID/stat`, which starts with
    /// `pid (comm) state ppid pgrp session tty_nr tpgid`.
    #[cfg(any(target_os = "linux", test))]
    fn parse(stat: &str) -> Option<Self> {
        // The command name may itself contain spaces and parentheses.
        let (_, fields) = stat.rsplit_once(')')?;
        let mut numbers = fields.split_whitespace().skip(1).map_while(|field| field.parse().ok());
        let parent = Pid::from_raw(numbers.next()?);
        Some(Self {
            parent,
            group: numbers.next()?,
            session: numbers.next()?,
            foreground: numbers.nth(1).unwrap_or(0),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_stat_with_parentheses_in_name_and_zero_ids() {
        let ids = ProcessIds::parse("73 (a) S 9 (b) S 12 0 0 34817 74 1077960704");
        assert_eq!(
            ids,
            Some(ProcessIds { parent: Pid::from_raw(12), group: 0, session: 0, foreground: 74 })
        );
        assert_eq!(
            ProcessIds::parse("1 (init) S 0 1 1").unwrap().parent,
            None,
            "init has no parent"
        );
        assert_eq!(ProcessIds::parse("1 (init) S 0"), None);
        let own = ProcessIds::for_pid(process::getpid()).unwrap();
        assert_eq!(own.parent, process::getppid());
    }
}
