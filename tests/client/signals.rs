//! Signals that terminate or suspend skep. The terminal must always be restored, and set up again
//! on resume.

use std::{fs, path::PathBuf, time::Instant};

use portable_pty::{CommandBuilder, PtySize, native_pty_system};
use rustix::{
    fs::{Mode, OFlags},
    process::{Pid, Signal, kill_process},
    termios::{LocalModes, tcgetattr},
};
use skep::{
    connect::{Connector, Endpoint, NodeSettings},
    demo::{Demo, Faults, Options},
    keep::{History, Versions},
    session::{Budget, SessionConfig, Sessions},
    ui::{App, Ends, Means, OpenCluster, Opening, run},
};

use super::tui::{LATER, SOON, Tui};

const GIVEN_BACK: [bool; 5] = [false; 5];

fn send(pid: i32, signal: Signal) {
    kill_process(Pid::from_raw(pid).unwrap(), signal).unwrap();
}

#[test]
fn every_terminating_signal_restores_the_terminal() {
    let asked = [Signal::TERM, Signal::HUP, Signal::INT].map(|signal| (signal, 0));
    for (signal, code) in asked.into_iter().chain([(Signal::QUIT, 131), (Signal::ABORT, 134)]) {
        let mut tui = Tui::start(100, 30, &["--demo"]);
        tui.shows(SOON, "● live");
        assert!(tui.modes()[0]);
        send(i32::try_from(tui.pid()).unwrap(), signal);
        assert_eq!(tui.ended(SOON), code, "{signal:?}");
        assert_eq!(tui.modes(), GIVEN_BACK, "{signal:?}");
    }
}

/// Before entering the alternate screen, skep waits in raw mode for the terminal to report its
/// colors. This terminal never does.
#[test]
fn signal_during_startup_restores_the_terminal() {
    for signal in [Signal::TERM, Signal::HUP, Signal::INT, Signal::QUIT] {
        let pair = native_pty_system().openpty(PtySize::default()).unwrap();
        let name = pair.master.tty_name().unwrap();
        let tty = rustix::fs::open(name, OFlags::RDWR | OFlags::NOCTTY, Mode::empty()).unwrap();
        let modes = || tcgetattr(&tty).unwrap().local_modes;
        let before = modes();
        assert!(before.contains(LocalModes::ECHO | LocalModes::ICANON));
        let mut command = CommandBuilder::new(env!("CARGO_BIN_EXE_skep"));
        command.arg("--demo");
        command.env("TERM", "xterm-256color");
        command.env("XDG_STATE_HOME", crate::state_home());
        command.env("XDG_CONFIG_HOME", crate::state_home());
        let mut child = pair.slave.spawn_command(command).unwrap();
        let wait = |what: &str, is_so: &mut dyn FnMut() -> bool| {
            let begun = Instant::now();
            while !is_so() {
                assert!(begun.elapsed() < LATER, "{signal:?}: {what}");
                std::thread::sleep(std::time::Duration::from_millis(1));
            }
        };
        wait("raw mode", &mut || modes() != before);
        send(i32::try_from(child.process_id().unwrap()).unwrap(), signal);
        wait("exit", &mut || child.try_wait().unwrap().is_some());
        assert_eq!(modes(), before, "{signal:?}");
    }
}

/// Environment variables that make a child test process start the UI and then abort. The first
/// selects how to abort. The second names a file whose creation triggers the abort.
const ABORTS: [&str; 2] = ["SKEP_TEST_ABORTS", "SKEP_TEST_ABORTS_ONCE"];

#[inline(never)]
fn endless(depth: u64) -> u64 {
    if std::hint::black_box(depth) == u64::MAX { depth } else { endless(depth + 1) + 1 }
}

/// Panics when dropped.
struct Panics;

impl Drop for Panics {
    fn drop(&mut self) {
        panic!("second panic");
    }
}

fn abort(how: &str) {
    match how {
        "a stack that overflows" => drop(endless(0)),
        "memory that runs out" => {
            std::alloc::handle_alloc_error(std::alloc::Layout::new::<[u64; 1 << 20]>())
        }
        "a panic in a panic" => {
            let _panics = Panics;
            panic!("first panic");
        }
        _ => std::process::abort(),
    }
}

/// The child process for the test below. Does nothing unless the `ABORTS` variables are set.
#[test]
fn a_program_that_aborts() {
    let [Some(how), Some(once)] = ABORTS.map(|name| std::env::var(name).ok()) else { return };
    let socket = format!("{once}.sock");
    std::thread::spawn(move || {
        while !fs::exists(&once).unwrap() {
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
        abort(&how);
    });
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _ = runtime.block_on(async {
        let options =
            Options { scenario: "calm".into(), size: None, seed: 7, faults: Faults::default() };
        let demo = Demo::start(&PathBuf::from(socket), options).unwrap();
        let config = SessionConfig {
            budget: Budget::default(),
            nodes: NodeSettings::default(),
            managers: vec![Connector::new(Endpoint::Unix(demo.socket().to_owned()))],
            mixed: false,
            shell: None,
            grant: None,
            history: History {
                timeline: None,
                audit: "/dev/null".into(),
                versions: Versions::default(),
            },
            who: "tester".into(),
        };
        let open = |now| App::new(Opening::default(), vec![OpenCluster::default()], now);
        let mut sessions = Sessions::start(vec![config], Vec::new());
        run(open, &mut sessions, Means::default(), &mut Ends::new()?).await
    });
}

/// Destructors don't run on abort.
#[test]
fn abort_restores_the_terminal() {
    for how in ["a call", "a stack that overflows", "memory that runs out", "a panic in a panic"] {
        let dir = tempfile::tempdir().unwrap();
        let once = dir.path().join("now");
        let env =
            ABORTS.map(str::to_owned).into_iter().zip([how.to_owned(), once.display().to_string()]);
        let args = ["--exact", "signals::a_program_that_aborts", "--nocapture"];
        let itself = std::env::current_exe().unwrap();
        let mut tui =
            Tui::spawn(100, 30, itself.to_str().unwrap(), &args, &env.collect::<Vec<_>>());
        tui.shows(SOON, "● live");
        assert!(tui.modes()[0]);
        fs::write(&once, "").unwrap();
        tui.ended(SOON);
        assert_eq!(tui.modes(), GIVEN_BACK, "{how}");
    }
}

/// Returns the state and the parent ID of a process.
pub fn stat(pid: i32) -> Option<(char, i32)> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut fields = stat.rsplit_once(')')?.1.split_whitespace();
    Some((fields.next()?.chars().next()?, fields.next()?.parse().ok()?))
}

pub fn child_of(parent: i32) -> Option<i32> {
    let all = fs::read_dir("/proc").unwrap().flatten();
    let mut pids = all.filter_map(|dir| dir.file_name().to_str()?.parse().ok());
    pids.find(|pid| stat(*pid).is_some_and(|(_, of)| of == parent))
}

pub fn wait(what: &str, is_so: impl Fn() -> bool) {
    let begun = Instant::now();
    while !is_so() {
        assert!(begun.elapsed() < LATER, "timed out waiting until {what}");
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
}

/// Starts skep from a shell with job control. Returns the terminal and skep's process ID.
fn in_a_shell() -> (Tui, i32) {
    let mut tui = Tui::shell(100, 30);
    tui.keys(&format!("PS1='shell''> '; {} --demo\r", env!("CARGO_BIN_EXE_skep")));
    tui.shows(SOON, "● live");
    let skep =
        child_of(i32::try_from(tui.pid()).unwrap()).expect("skep should be a child of the shell");
    (tui, skep)
}

/// Returns true if the terminal is on the main screen with a visible cursor. Only these modes are
/// checked, because the shell changes others itself.
fn is_the_shells(tui: &Tui) -> bool {
    let [alternate, _, no_cursor, ..] = tui.modes();
    !alternate && !no_cursor
}

/// Quits skep and asserts that the shell is left with a working terminal.
fn the_shell_goes_on(tui: &mut Tui) {
    tui.keys("q");
    // An earlier prompt may still be on the screen.
    wait("skep has exited", || child_of(i32::try_from(tui.pid()).unwrap()).is_none());
    wait("the terminal is restored", || is_the_shells(tui));
    tui.keys("echo still-$((40+2))\r");
    tui.shows(SOON, "still-42");
    tui.keys("stty -a\r");
    tui.until(SOON, "the terminal echoes lines", |s| s.contains(" echo ") && s.contains(" icanon"));
}

#[test]
fn suspend_restores_the_terminal_until_resumed() {
    let (mut tui, skep) = in_a_shell();
    for by_key in [true, false, true] {
        if by_key {
            tui.keys("\x1a");
        } else {
            send(skep, Signal::TSTP);
        }
        tui.shows(SOON, "Stopped");
        assert!(!tui.modes()[0], "by key: {by_key}");
        assert_eq!(stat(skep).unwrap().0, 'T');
        tui.keys("clear; echo the-shell-$((40+2))\r");
        tui.shows(SOON, "the-shell-42");
        tui.keys("fg\r");
        tui.shows(SOON, "● live");
        assert!(!tui.screen().contains("the-shell-42"), "the screen should be redrawn");
        assert!(tui.modes()[0] && tui.modes()[1] && tui.modes()[2]);
        // skep receives keys again.
        tui.keys("?");
        tui.shows(SOON, "any other key closes");
        tui.keys("\x1b");
        tui.until(SOON, "the help closes", |s| !s.contains("any other key closes"));
    }
    the_shell_goes_on(&mut tui);
}

#[test]
fn background_process_waits_for_the_terminal_and_can_be_killed() {
    let (mut tui, skep) = in_a_shell();
    let is_stopped = || stat(skep).is_some_and(|(state, _)| state == 'T');
    tui.keys("\x1a");
    tui.shows(SOON, "Stopped");
    // `wait` returns once skep has stopped again.
    tui.keys("bg; wait %1; clear; fg\r");
    tui.shows(SOON, "● live");
    tui.keys("\x1a");
    tui.shows(SOON, "Stopped");
    wait("skep is stopped", is_stopped);
    // On a busy machine, skep may stop again before it handles the first signal.
    tui.keys("while kill %1; do sleep 1; done\r");
    tui.until(LATER, "skep has exited", |_| stat(skep).is_none_or(|(state, _)| state == 'Z'));
    assert!(is_the_shells(&tui));
}

/// On exit, skep waits for its files to be written. Here it blocks on a pipe that has no reader.
#[test]
fn input_typed_during_shutdown_goes_to_the_shell() {
    let dir = tempfile::tempdir().unwrap();
    let (file, pipe) = (dir.path().join("log"), dir.path().join("pipe"));
    let (mut tui, _) = in_a_shell();
    tui.on_service("edge_proxy");
    tui.keys("l");
    tui.shows(LATER, "HTTP/2");
    tui.keys(&format!(":tee {}\r", file.display()));
    wait("the file exists", || file.exists());
    assert!(std::process::Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    fs::rename(pipe, file).unwrap();
    let lines = |screen: &str| screen.lines().rfind(|l| l.contains("HTTP/2")).map(str::to_owned);
    for _ in 0..2 {
        let before = lines(&tui.screen());
        tui.until(LATER, "another line", |screen| lines(screen) != before);
    }
    tui.keys("\x03");
    wait("the terminal is restored", || is_the_shells(&tui));
    tui.keys("echo still-$((40+2))\n");
    tui.shows(SOON, "still-42");
}

/// SIGSTOP can't be caught, so the terminal may be in any state when skep resumes. skep must set it
/// up again, and restore the original state on exit.
#[test]
fn screen_is_redrawn_after_sigstop() {
    let (mut tui, skep) = in_a_shell();
    send(skep, Signal::STOP);
    wait("skep is stopped", || stat(skep).is_some_and(|(state, _)| state == 'T'));
    tui.keys("\rprintf '\\033[?1049l\\033[?2004l\\033[?25h\\033[2J'; stty sane\r");
    wait("the terminal is restored", || is_the_shells(&tui));
    tui.keys("fg\r");
    tui.shows(SOON, "● live");
    wait("skep has set up the terminal", || tui.modes()[..3] == [true; 3]);
    tui.keys("?");
    tui.shows(SOON, "any other key closes");
    tui.keys("\x1b");
    tui.until(SOON, "the help closes", |s| !s.contains("any other key closes"));
    the_shell_goes_on(&mut tui);
}

/// Nothing could resume skep when it runs as an ssh command or as a container's first process.
#[test]
fn suspend_is_ignored_without_job_control() {
    let mut tui = Tui::start(100, 30, &["--demo"]);
    tui.shows(SOON, "● live");
    let skep = i32::try_from(tui.pid()).unwrap();
    for by_key in [true, false] {
        if by_key {
            tui.keys("\x1a");
        } else {
            send(skep, Signal::TSTP);
        }
        tui.keys("?");
        tui.shows(SOON, "any other key closes");
        tui.keys("\x1b");
        tui.until(SOON, "the help closes", |s| !s.contains("any other key closes"));
        assert_ne!(stat(skep).unwrap().0, 'T');
    }
    tui.quit();
}
