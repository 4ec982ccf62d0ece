//! Signals: those that end skep, and those by which a shell stops it and lets it go on.

use std::{io, time::Duration};

use rustix::process::{self, Pid};
use tokio::signal::unix::{Signal, SignalKind, signal};

/// The signals that end a program, core dumps included.
pub struct Ends {
    signals: Vec<(Signal, process::Signal)>,
    last: Option<process::Signal>,
}

/// The usual ways to ask a program to end.
const ORDERLY: [process::Signal; 3] =
    [process::Signal::TERM, process::Signal::HUP, process::Signal::INT];

impl Ends {
    /// Listens to them from now on: none ends skep by itself any more.
    ///
    /// # Errors
    /// The system lets no more be listened to.
    pub fn new() -> io::Result<Self> {
        let others = [
            process::Signal::QUIT,
            process::Signal::ABORT,
            // Nobody means these for skep, and each would end it with the terminal as it is.
            process::Signal::USR1,
            process::Signal::USR2,
            process::Signal::ALARM,
            process::Signal::VTALARM,
            process::Signal::XCPU,
        ];
        let listen = |of: process::Signal| Ok((signal(SignalKind::from_raw(of.as_raw()))?, of));
        let signals = ORDERLY.into_iter().chain(others).map(listen).collect::<io::Result<_>>()?;
        Ok(Self { signals, last: None })
    }

    /// Waits for one of them; the exit code that goes with it.
    pub async fn next(&mut self) -> u8 {
        let signals = self.signals.iter_mut().map(|(signal, which)| {
            Box::pin(async move {
                signal.recv().await;
                *which
            })
        });
        let came = futures_util::future::select_all(signals).await.0;
        self.last = Some(came);
        exit_code(came)
    }

    /// The exit code of the last one, unless it was an orderly request to end: a supervisor is to start a wall again.
    pub fn failure(&self) -> Option<u8> {
        self.last.filter(|signal| !ORDERLY.contains(signal)).map(exit_code)
    }
}

/// As a shell tells of a program that a signal has ended.
fn exit_code(signal: process::Signal) -> u8 {
    u8::try_from(128 + signal.as_raw()).unwrap_or(u8::MAX)
}

/// A shell's job control.
pub(in crate::ui) struct JobControl {
    stop: Signal,
    go_on: Signal,
}

/// Order of a shell's job control.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::ui) enum JobSignal {
    /// Give the terminal back and stop.
    Stop,
    /// It went on: the terminal may be in any state.
    GoOn,
}

impl JobControl {
    /// Listens to its signals from now on.
    pub fn new() -> io::Result<Self> {
        let kind = |of: process::Signal| SignalKind::from_raw(of.as_raw());
        let (stop, go_on) = (kind(process::Signal::TSTP), kind(process::Signal::CONT));
        Ok(Self { stop: signal(stop)?, go_on: signal(go_on)? })
    }

    /// Waits for the next of them.
    pub async fn next(&mut self) -> JobSignal {
        tokio::select! {
            biased;
            _ = self.stop.recv() => JobSignal::Stop,
            _ = self.go_on.recv() => JobSignal::GoOn,
        }
    }

    /// Stops skep and what runs with it, until `fg`.
    pub async fn stop(&mut self) -> io::Result<()> {
        // Its own default is gone since it is listened to.
        process::kill_current_process_group(process::Signal::STOP)?;
        self.go_on.recv().await;
        foreground().await
    }
}

/// Stops skep for as long as it is in the background. Taking the terminal would do so too, but before a signal is heard
/// that came with the order to go on, as of `kill %1` or `timeout`.
///
/// # Errors
/// The signal can't be sent.
pub async fn foreground() -> io::Result<()> {
    while is_in_background() {
        tokio::time::sleep(Duration::from_millis(500)).await;
        if is_in_background() {
            // By this one sudo knows that the terminal is wanted.
            process::kill_current_process_group(process::Signal::TTOU)?;
        }
    }
    Ok(())
}

/// Whether another process group has the terminal.
pub(super) fn is_in_background() -> bool {
    ProcessIds::of(process::getpid())
        .is_some_and(|own| own.foreground > 0 && own.foreground != own.group)
}

/// Whether anybody is there to let skep go on once it is stopped: a shell with job control, which is
/// in our session and not in our process group. The kernel's rule for what Ctrl-Z may stop; SIGSTOP
/// has none.
pub(in crate::ui) fn can_go_on() -> bool {
    let Some(own) = ProcessIds::of(process::getpid()) else { return false };
    let mut parent = own.parent;
    // One of our own group, such as sudo, stops with us.
    while let Some(found) = parent.and_then(ProcessIds::of) {
        if found.session != own.session {
            return false;
        }
        if found.group != own.group {
            return true;
        }
        parent = found.parent;
    }
    false
}

/// The parent of a process, its process group and its session. The last two are 0 where their leaders
/// are outside of our PID namespace, as in what `docker exec` runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ProcessIds {
    parent: Option<Pid>,
    group: i32,
    session: i32,
    /// The process group that has its terminal; 0 or less if that is not known.
    foreground: i32,
}

impl ProcessIds {
    /// From procfs: rustix takes a 0 for impossible and panics.
    #[cfg(target_os = "linux")]
    fn of(pid: Pid) -> Option<Self> {
        Self::parse(&std::fs::read_to_string(format!("/proc/{}/stat", pid.as_raw_nonzero())).ok()?)
    }

    /// From the system, which tells the parent of nobody but ourselves and has no PID namespaces.
    #[cfg(not(target_os = "linux"))]
    fn of(pid: Pid) -> Option<Self> {
        let parent = if pid == process::getpid() { process::getppid() } else { None };
        let number = |of: Pid| of.as_raw_nonzero().get();
        let group = number(process::getpgid(Some(pid)).ok()?);
        let foreground = rustix::termios::tcgetpgrp(io::stdin()).map_or(0, number);
        Some(Self { parent, group, session: number(process::getsid(Some(pid)).ok()?), foreground })
    }

    /// From a line of `/proc/PID/stat`: ID, name in brackets, state, parent, group, session, terminal, its group, more.
    #[cfg(any(target_os = "linux", test))]
    fn parse(stat: &str) -> Option<Self> {
        // The name may hold anything.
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
    fn a_family_is_read_whatever_the_name_and_wherever_its_leaders_are() {
        let read = ProcessIds::parse("73 (a) S 9 (b) S 12 0 0 34817 74 1077960704");
        assert_eq!(
            read,
            Some(ProcessIds { parent: Pid::from_raw(12), group: 0, session: 0, foreground: 74 })
        );
        assert_eq!(
            ProcessIds::parse("1 (init) S 0 1 1").unwrap().parent,
            None,
            "of the first process"
        );
        assert_eq!(ProcessIds::parse("1 (init) S 0"), None);
        let own = ProcessIds::of(process::getpid()).unwrap();
        assert_eq!(own.parent, process::getppid());
    }
}
