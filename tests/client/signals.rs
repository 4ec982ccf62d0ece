//! Signals that terminate or suspend skep. The terminal must always be restored, and set up again
//! on resume.

use std::{
    fs,
    os::unix::{fs::PermissionsExt, process::CommandExt},
    path::PathBuf,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use portable_pty::{PtySize, native_pty_system};
use rustix::{
    fs::{Mode, OFlags},
    process::{Pid, Signal, kill_process, kill_process_group},
    termios::{LocalModes, tcgetattr},
};
use skep::{
    demo::{Demo, Faults, Options},
    engine::connect::{Connector, Endpoint, NodeSettings},
    session::{Budget, SessionConfig, Sessions, terminal::ExitSignals},
    state::{History, SpecHistory},
    ui::{App, OpenCluster, StartupOptions, TerminalOptions, run},
};

use super::tui::{LONG_TIMEOUT, Tui};
use crate::support::{binary, skep_command};

const RESTORED_MODES: [bool; 5] = [false; 5];

fn send_signal(pid: i32, signal: Signal) {
    kill_process(Pid::from_raw(pid).unwrap(), signal).unwrap();
}

#[test]
fn every_terminating_signal_restores_the_terminal() {
    let graceful = [Signal::TERM, Signal::HUP, Signal::INT].map(|signal| (signal, 0));
    for (signal, code) in graceful.into_iter().chain([(Signal::QUIT, 131), (Signal::ABORT, 134)]) {
        let mut tui = Tui::start(100, 30, &["--demo"]);
        tui.wait_for_text(LONG_TIMEOUT, "● live");
        assert!(tui.modes()[0]);
        send_signal(i32::try_from(tui.pid()).unwrap(), signal);
        assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), code, "{signal:?}");
        assert_eq!(tui.modes(), RESTORED_MODES, "{signal:?}");
    }
}

/// A terminal that closes sends SIGHUP to the whole process group, including an SSH helper that is
/// still starting.
#[test]
fn hangup_during_an_ssh_login_leaves_no_socket_directory() {
    // The path must be short enough for a socket.
    let dir = tempfile::tempdir_in("/tmp").unwrap();
    let home = dir.path();
    let runtime = dir.path().join("run");
    fs::create_dir(&runtime).unwrap();
    let stalled_login = "#!/bin/sh\ncase \" $* \" in *' -M '*) exec sleep 60 ;; esac\n";
    fs::write(home.join("ssh"), stalled_login).unwrap();
    fs::set_permissions(home.join("ssh"), fs::Permissions::from_mode(0o755)).unwrap();
    let mut skep = skep_command()
        .args(["-H", "ssh://127.0.0.1", "check"])
        .env("PATH", format!("{}:{}", home.display(), std::env::var("PATH").unwrap()))
        .envs(["HOME", "XDG_STATE_HOME", "XDG_CONFIG_HOME"].map(|name| (name, home)))
        .env("XDG_RUNTIME_DIR", &runtime)
        .stdin(Stdio::null())
        .process_group(0)
        .spawn()
        .unwrap();
    let wait_for_directories = |count: usize| {
        let started_at = Instant::now();
        while fs::read_dir(&runtime).unwrap().count() != count {
            assert!(started_at.elapsed() < LONG_TIMEOUT, "expected {count} socket directories");
            std::thread::sleep(Duration::from_micros(100));
        }
    };
    wait_for_directories(1);
    kill_process_group(Pid::from_child(&skep), Signal::HUP).unwrap();
    skep.wait().unwrap();
    wait_for_directories(0);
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
        let mut command = crate::support::isolated_in_terminal(binary());
        command.arg("--demo");
        let mut child = pair.slave.spawn_command(command).unwrap();
        let wait = |description: &str, condition: &mut dyn FnMut() -> bool| {
            let started_at = Instant::now();
            while !condition() {
                assert!(started_at.elapsed() < LONG_TIMEOUT, "{signal:?}: {description}");
                std::thread::sleep(Duration::from_millis(1));
            }
        };
        wait("raw mode", &mut || modes() != before);
        send_signal(i32::try_from(child.process_id().unwrap()).unwrap(), signal);
        wait("exit", &mut || child.try_wait().unwrap().is_some());
        assert_eq!(modes(), before, "{signal:?}");
    }
}

/// Environment variables that make a child test process start the UI and then abort. The first
/// selects how to abort. The second names a file whose creation triggers the abort.
const ABORT_ENV_VARS: [&str; 2] = ["SKEP_TEST_ABORTS", "SKEP_TEST_ABORTS_ONCE"];

#[inline(never)]
fn overflow_stack(depth: u64) -> u64 {
    if std::hint::black_box(depth) == u64::MAX { depth } else { overflow_stack(depth + 1) + 1 }
}

/// Panics when dropped.
struct PanicOnDrop;

impl Drop for PanicOnDrop {
    fn drop(&mut self) {
        panic!("second panic");
    }
}

fn abort(cause: &str) {
    match cause {
        "a stack that overflows" => drop(overflow_stack(0)),
        "memory that runs out" => {
            std::alloc::handle_alloc_error(std::alloc::Layout::new::<[u64; 1 << 20]>())
        }
        "a panic in a panic" => {
            let _panics = PanicOnDrop;
            panic!("first panic");
        }
        _ => std::process::abort(),
    }
}

/// The child process for the test below. Does nothing unless the `ABORT_ENV_VARS`
/// variables are set.
#[test]
fn a_program_that_aborts() {
    let [Some(cause), Some(trigger_file)] = ABORT_ENV_VARS.map(|name| std::env::var(name).ok())
    else {
        return;
    };
    let socket = format!("{trigger_file}.sock");
    std::thread::spawn(move || {
        while !fs::exists(&trigger_file).unwrap() {
            std::thread::sleep(Duration::from_millis(10));
        }
        abort(&cause);
    });
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _ = runtime.block_on(async {
        let options =
            Options { scenario: "calm".into(), size: None, seed: 7, faults: Faults::default() };
        let demo = Demo::start(&PathBuf::from(socket), options).unwrap();
        let config = SessionConfig {
            credentials: Default::default(),
            tag_source: Default::default(),
            configured: Default::default(),
            uncompared: Vec::new(),
            budget: Budget::default(),
            nodes: NodeSettings::default(),
            managers: vec![Connector::new(Endpoint::Unix(demo.socket().to_owned()))],
            allow_multiple_swarms: false,
            shell: None,
            grant: None,
            history: History {
                timeline: None,
                audit: "/dev/null".into(),
                versions: SpecHistory::default(),
                retention: skep::state::Retention::default(),
            },
            user: "tester".into(),
        };
        let open = |now| App::new(StartupOptions::default(), vec![OpenCluster::default()], now);
        let mut sessions = Sessions::start(vec![config], Vec::new());
        run(open, &mut sessions, TerminalOptions::default(), &mut ExitSignals::new()?).await
    });
}

/// Destructors don't run on abort.
#[test]
fn abort_restores_the_terminal() {
    for cause in ["a call", "a stack that overflows", "memory that runs out", "a panic in a panic"]
    {
        let dir = tempfile::tempdir().unwrap();
        let trigger_file = dir.path().join("now");
        let env = ABORT_ENV_VARS
            .map(str::to_owned)
            .into_iter()
            .zip([cause.to_owned(), trigger_file.display().to_string()]);
        let args = ["--exact", "signals::a_program_that_aborts", "--nocapture"];
        let test_binary = std::env::current_exe().unwrap();
        let mut tui =
            Tui::spawn(100, 30, test_binary.to_str().unwrap(), &args, &env.collect::<Vec<_>>());
        tui.wait_for_text(LONG_TIMEOUT, "● live");
        assert!(tui.modes()[0]);
        fs::write(&trigger_file, "").unwrap();
        tui.wait_for_exit(LONG_TIMEOUT);
        assert_eq!(tui.modes(), RESTORED_MODES, "{cause}");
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
    pids.find(|pid| stat(*pid).is_some_and(|(_, ppid)| ppid == parent))
}

pub fn wait(description: &str, condition: impl Fn() -> bool) {
    let started_at = Instant::now();
    while !condition() {
        assert!(started_at.elapsed() < LONG_TIMEOUT, "timed out waiting until {description}");
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Starts skep from a shell with job control. Returns the terminal and skep's process ID.
fn start_in_shell() -> (Tui, i32) {
    let mut tui = Tui::shell(100, 30);
    tui.keys(&format!("PS1='shell''> '; {} --demo\r", binary()));
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    let skep =
        child_of(i32::try_from(tui.pid()).unwrap()).expect("skep should be a child of the shell");
    (tui, skep)
}

/// Returns true if the terminal is on the main screen with a visible cursor. Only these modes are
/// checked, because the shell changes others itself.
fn is_terminal_restored(tui: &Tui) -> bool {
    let [alternate, _, no_cursor, ..] = tui.modes();
    !alternate && !no_cursor
}

/// Quits skep and asserts that the shell is left with a working terminal.
fn quit_and_assert_shell_works(tui: &mut Tui) {
    tui.keys("q");
    // An earlier prompt may still be on the screen.
    wait("skep has exited", || child_of(i32::try_from(tui.pid()).unwrap()).is_none());
    wait("the terminal is restored", || is_terminal_restored(tui));
    tui.keys("echo still-$((40+2))\r");
    tui.wait_for_text(LONG_TIMEOUT, "still-42");
    tui.keys("stty -a\r");
    tui.wait_until(LONG_TIMEOUT, "the terminal echoes lines", |s| {
        s.contains(" echo ") && s.contains(" icanon")
    });
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn suspend_restores_the_terminal_until_resumed() {
    let (mut tui, skep) = start_in_shell();
    for by_key in [true, false, true] {
        if by_key {
            tui.keys("\x1a");
        } else {
            send_signal(skep, Signal::TSTP);
        }
        tui.wait_for_text(LONG_TIMEOUT, "Stopped");
        assert!(!tui.modes()[0], "by key: {by_key}");
        assert_eq!(stat(skep).unwrap().0, 'T');
        tui.keys("clear; echo the-shell-$((40+2))\r");
        tui.wait_for_text(LONG_TIMEOUT, "the-shell-42");
        tui.keys("fg\r");
        tui.wait_for_text(LONG_TIMEOUT, "● live");
        assert!(!tui.screen().contains("the-shell-42"), "the screen should be redrawn");
        assert!(tui.modes()[0] && tui.modes()[1] && tui.modes()[2]);
        // skep receives keys again.
        tui.keys("?");
        tui.wait_for_text(LONG_TIMEOUT, "any other key closes");
        tui.keys("\x1b");
        tui.wait_until(LONG_TIMEOUT, "the help closes", |s| !s.contains("any other key closes"));
    }
    quit_and_assert_shell_works(&mut tui);
}

/// A child that stops before its exec blocks the thread that is starting it. The shell then never
/// gets the terminal back.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn suspend_leaves_children_running() {
    let mut tui = Tui::shell(100, 30);
    tui.keys(&format!("(sleep 300 & exec {} --demo)\r", binary()));
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    let skep = child_of(i32::try_from(tui.pid()).unwrap()).unwrap();
    let child = child_of(skep).expect("skep should have inherited the child");

    tui.keys("\x1a");
    tui.wait_for_text(LONG_TIMEOUT, "Stopped");
    let (state, _) = stat(child).unwrap();
    send_signal(child, Signal::KILL);
    assert_eq!(state, 'S');

    tui.keys("fg\r");
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    quit_and_assert_shell_works(&mut tui);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn suspend_also_stops_a_wrapper_script() {
    let mut tui = Tui::shell(100, 30);
    tui.keys(&format!("sh -c '{} --demo; true'\r", binary()));
    tui.wait_for_text(LONG_TIMEOUT, "● live");

    tui.keys("\x1a");
    tui.wait_for_text(LONG_TIMEOUT, "Stopped");

    tui.keys("fg\r");
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    quit_and_assert_shell_works(&mut tui);
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn background_process_waits_for_the_terminal_and_can_be_killed() {
    let (mut tui, skep) = start_in_shell();
    let is_stopped = || stat(skep).is_some_and(|(state, _)| state == 'T');
    tui.keys("\x1a");
    tui.wait_for_text(LONG_TIMEOUT, "Stopped");
    // `wait` returns once skep has stopped again.
    tui.keys("bg; wait %1; clear; fg\r");
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    tui.keys("\x1a");
    tui.wait_for_text(LONG_TIMEOUT, "Stopped");
    wait("skep is stopped", is_stopped);
    // On a busy machine, skep may stop again before it handles the first signal.
    tui.keys("while kill %1; do sleep 1; done\r");
    tui.wait_until(LONG_TIMEOUT, "skep has exited", |_| {
        stat(skep).is_none_or(|(state, _)| state == 'Z')
    });
    assert!(is_terminal_restored(&tui));
}

/// On exit, skep waits for its files to be written. Here it blocks on a pipe that has no reader.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn input_typed_during_shutdown_goes_to_the_shell() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("log");
    let pipe = dir.path().join("pipe");
    let (mut tui, _) = start_in_shell();
    tui.select_service("edge_proxy");
    tui.keys("l");
    tui.wait_for_text(LONG_TIMEOUT, "HTTP/2");
    tui.keys(&format!(":tee {}\r", file.display()));
    wait("the file exists", || file.exists());
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    fs::rename(pipe, file).unwrap();
    let last_log_line =
        |screen: &str| screen.lines().rfind(|l| l.contains("HTTP/2")).map(str::to_owned);
    for _ in 0..2 {
        let before = last_log_line(&tui.screen());
        tui.wait_until(LONG_TIMEOUT, "another line", |screen| last_log_line(screen) != before);
    }
    tui.keys("\x03");
    wait("the terminal is restored", || is_terminal_restored(&tui));
    tui.keys("echo still-$((40+2))\n");
    tui.wait_for_text(LONG_TIMEOUT, "still-42");
}

/// SIGSTOP can't be caught, so the terminal may be in any state when skep resumes. skep must set it
/// up again, and restore the original state on exit.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn screen_is_redrawn_after_sigstop() {
    let (mut tui, skep) = start_in_shell();
    send_signal(skep, Signal::STOP);
    wait("skep is stopped", || stat(skep).is_some_and(|(state, _)| state == 'T'));
    tui.keys("\rprintf '\\033[?1049l\\033[?2004l\\033[?25h\\033[2J'; stty sane\r");
    wait("the terminal is restored", || is_terminal_restored(&tui));
    tui.keys("fg\r");
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    wait("skep has set up the terminal", || tui.modes()[..3] == [true; 3]);
    tui.keys("?");
    tui.wait_for_text(LONG_TIMEOUT, "any other key closes");
    tui.keys("\x1b");
    tui.wait_until(LONG_TIMEOUT, "the help closes", |s| !s.contains("any other key closes"));
    quit_and_assert_shell_works(&mut tui);
}

/// Nothing could resume skep when it runs as an ssh command or as a container's first process.
#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn suspend_is_ignored_without_job_control() {
    let mut tui = Tui::start(100, 30, &["--demo"]);
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    let skep = i32::try_from(tui.pid()).unwrap();
    for by_key in [true, false] {
        if by_key {
            tui.keys("\x1a");
        } else {
            send_signal(skep, Signal::TSTP);
        }
        tui.keys("?");
        tui.wait_for_text(LONG_TIMEOUT, "any other key closes");
        tui.keys("\x1b");
        tui.wait_until(LONG_TIMEOUT, "the help closes", |s| !s.contains("any other key closes"));
        assert_ne!(stat(skep).unwrap().0, 'T');
    }
    tui.quit();
}
