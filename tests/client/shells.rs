//! Container shells under adverse conditions: signals during startup, suspension, and input that is
//! never read. The commands run on this machine.

// The commands need /proc and setsid.
#![cfg(target_os = "linux")]

use std::{fs, path::Path, process::Stdio, time::Duration};

use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use tokio::io::AsyncReadExt;

use super::{
    exec_engine::{ExecEngine, TASK},
    signals::{child_of, stat, wait},
    tui::{LONG_TIMEOUT, Tui},
};
use crate::support::{binary, skep_command};

/// The delay between keystrokes that simulates a person typing.
const TYPING_DELAY: Duration = Duration::from_millis(300);

/// Starts `skep exec` on a terminal, with `state` as its state directory.
fn start_exec(engine: &ExecEngine, state: &Path, command: &[&str]) -> Tui {
    let host = engine.host();
    let args = [&["-H", &*host, "exec", TASK][..], command].concat();
    Tui::start_with_env(80, 24, &args, &state_env(state))
}

fn state_env(state: &Path) -> [(String, String); 1] {
    [("XDG_STATE_HOME".into(), state.display().to_string())]
}

fn send_signal(pid: u32, signal: Signal) {
    kill_process(Pid::from_raw(i32::try_from(pid).unwrap()).unwrap(), signal).unwrap();
}

fn is_gone(pid: u32) -> bool {
    test_kill_process(Pid::from_raw(i32::try_from(pid).unwrap()).unwrap()).is_err()
}

/// Equivalent to `skep exec web.1 -- yes | head -1`.
#[tokio::test(flavor = "multi_thread")]
async fn exec_exits_with_141_when_stdout_is_closed() {
    let engine = ExecEngine::start();
    let state = tempfile::tempdir().unwrap();
    let mut exec = tokio::process::Command::from(skep_command())
        .args(["-H", &engine.host(), "exec", "-y", TASK, "--", "yes"])
        .env("XDG_STATE_HOME", state.path())
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut first = [0; 2];
    exec.stdout.take().unwrap().read_exact(&mut first).await.unwrap();
    assert_eq!((&first, exec.wait().await.unwrap().code()), (b"y\n", Some(141)));
}

/// Returns the number of shell records in the state directory.
fn record_count(state: &Path) -> usize {
    fs::read_dir(state.join("skep/shells")).map_or(0, Iterator::count)
}

/// Asserts that no shell records remain and that the last audit entry has the given result.
fn assert_cleaned_up(state: &Path, result: &str) {
    assert_eq!(record_count(state), 0, "all shell records should be removed");
    let audit = fs::read_to_string(state.join("skep/audit.jsonl")).unwrap();
    let last: serde_json::Value = serde_json::from_str(audit.lines().last().unwrap()).unwrap();
    assert_eq!(last["result"], result, "{audit}");
}

/// The shell is already running on the node, but its stream isn't attached yet, so it could be left
/// behind unnoticed.
#[tokio::test(flavor = "multi_thread")]
async fn signal_during_startup_terminates_the_shell() {
    for (signal, code) in [(Signal::INT, 130), (Signal::TERM, 143), (Signal::HUP, 129)] {
        let engine = ExecEngine::start();
        let state = tempfile::tempdir().unwrap();
        engine.hold(true);
        let mut tui = start_exec(&engine, state.path(), &[]);
        wait("the shell is running", || engine.pid().is_some());
        send_signal(tui.pid(), signal);
        std::thread::sleep(Duration::from_millis(200));
        engine.hold(false);
        assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), code, "{}", tui.screen());
        let shell = engine.pid().unwrap();
        wait("the shell exits", || is_gone(shell));
        assert_cleaned_up(state.path(), "left");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupt_at_the_confirmation_prompt_starts_nothing() {
    let engine = ExecEngine::start();
    let state = tempfile::tempdir().unwrap();
    let config = state.path().join("config.toml");
    let cluster = format!("[[cluster]]\nname = \"p\"\nendpoints = [\"{}\"]\n", engine.host());
    fs::write(&config, format!("{cluster}production = true\n")).unwrap();
    let args = ["--config", config.to_str().unwrap(), "-c", "p", "exec", TASK];
    let mut tui = Tui::start_with_env(80, 24, &args, &state_env(state.path()));
    tui.wait_for_text(LONG_TIMEOUT, "to confirm:");
    tui.keys("\x03");
    assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 130, "{}", tui.screen());
    assert_eq!(engine.pid(), None);
}

/// Covers both a signal and quitting after canceling the wait for the shell.
#[tokio::test(flavor = "multi_thread")]
async fn exiting_the_ui_during_startup_terminates_the_shell() {
    for keys in [None, Some("\x1b\x03y")] {
        let engine = ExecEngine::start();
        let state = tempfile::tempdir().unwrap();
        engine.hold(true);
        let args = ["-H", &*engine.host()];
        let mut tui = Tui::start_with_env(100, 30, &args, &state_env(state.path()));
        tui.wait_for_text(LONG_TIMEOUT, "● live");
        tui.keys(&format!("4/\x15{TASK}\r"));
        tui.wait_for_line(LONG_TIMEOUT, &["›", "edge_proxy", "mgr-1"]);
        tui.keys("!");
        wait("the shell is running", || engine.pid().is_some());
        match keys {
            Some(keys) => keys.chars().for_each(|key| tui.keys(&key.to_string())),
            None => send_signal(tui.pid(), Signal::TERM),
        }
        wait("the terminal is restored", || !tui.in_alternate_screen());
        engine.hold(false);
        tui.wait_for_exit(LONG_TIMEOUT);
        let shell = engine.pid().unwrap();
        if record_count(state.path()) > 0 {
            // skep only waits a few seconds on exit. On a busy machine, the next run cleans up.
            let mut next = Tui::start_with_env(100, 30, &args, &state_env(state.path()));
            wait("the shell record is removed", || record_count(state.path()) == 0);
            next.keys("q");
            next.wait_for_exit(LONG_TIMEOUT);
        }
        assert!(is_gone(shell), "{keys:?}");
        assert_cleaned_up(state.path(), "left");
    }
}

/// Starts `skep exec` from a shell with job control and waits for the container's prompt. Returns
/// the terminal and skep's process ID.
fn start_in_shell(engine: &ExecEngine) -> (Tui, u32) {
    let mut tui = Tui::shell(80, 24);
    let skep = binary();
    let host = engine.host();
    tui.keys(&format!("PS1='shell''> '; {skep} -H {host} exec {TASK} -- sh\r"));
    // Wait for the container's prompt, not the outer shell's.
    tui.wait_until(LONG_TIMEOUT, "a prompt", |screen| {
        screen.trim_end().lines().last() == Some("#")
    });
    let skep =
        child_of(i32::try_from(tui.pid()).unwrap()).expect("skep should be a child of the shell");
    (tui, skep.try_into().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn suspending_exec_restores_the_terminal_until_resumed() {
    let engine = ExecEngine::start();
    let (mut tui, skep) = start_in_shell(&engine);
    for signal in [Signal::TSTP, Signal::STOP] {
        tui.keys("printf '\\033[?1h\\033[?25l'; echo on-$((40+2))\r");
        tui.wait_for_text(LONG_TIMEOUT, "on-42");
        send_signal(skep, signal);
        wait("skep is stopped", || stat(skep.try_into().unwrap()).unwrap().0 == 'T');
        if signal == Signal::TSTP {
            wait("the terminal modes are restored", || tui.modes()[2..4] == [false; 2]);
            tui.keys("clear; stty -a\r");
            tui.wait_until(LONG_TIMEOUT, "lines are echoed", |s| {
                s.contains(" echo ") && s.contains(" icanon")
            });
        }
        // Bash reads the size and writes it back before each prompt, which could undo a resize.
        tui.wait_until(LONG_TIMEOUT, "the outer prompt", |screen| {
            screen.trim_end().ends_with("shell>")
        });
        tui.resize(100, 30);
        tui.keys("clear; fg\r");
        wait("the new size is sent", || {
            engine.with_first_exec(|exec| exec.sizes.last() == Some(&(30, 100))).unwrap()
        });
        // Keys go to the container again.
        tui.keys("sleep 1000\r");
        let shell = engine.pid().unwrap().try_into().unwrap();
        wait("sleep is running", || child_of(shell).is_some());
        tui.keys("\x03");
        tui.keys("echo raw-$((40+2))\r");
        tui.wait_for_text(LONG_TIMEOUT, "raw-42");
        tui.resize(80, 24);
        wait("the new size is sent", || {
            engine.with_first_exec(|exec| exec.sizes.last() == Some(&(24, 80))).unwrap()
        });
        tui.keys("clear\r");
        tui.wait_until(LONG_TIMEOUT, "a prompt", |screen| screen.trim() == "#");
    }
    tui.keys("exit 7\r");
    tui.wait_for_text(LONG_TIMEOUT, "shell>");
    tui.keys("echo code-$?; stty -a\r");
    tui.wait_for_text(LONG_TIMEOUT, "code-7");
    tui.wait_until(LONG_TIMEOUT, "lines are echoed", |s| {
        s.contains(" echo ") && s.contains(" icanon")
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn ui_suspended_during_a_shell_resumes_in_that_shell() {
    let engine = ExecEngine::start();
    let mut tui = Tui::shell(100, 30);
    let skep = binary();
    let host = engine.host();
    tui.keys(&format!("PS1='shell''> '; {skep} -H {host}\r"));
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    let skep =
        child_of(i32::try_from(tui.pid()).unwrap()).expect("skep should be a child of the shell");
    tui.keys(&format!("4/\x15{TASK}\r"));
    tui.wait_for_line(LONG_TIMEOUT, &["›", "edge_proxy", "mgr-1"]);
    tui.keys("!");
    tui.wait_for_text(LONG_TIMEOUT, "skep: shell in");
    tui.keys("\rPS1='in''side '\r");
    tui.wait_for_text(LONG_TIMEOUT, "inside");
    send_signal(skep.try_into().unwrap(), Signal::TSTP);
    wait("skep is stopped", || stat(skep).unwrap().0 == 'T');
    tui.keys("clear; echo here-$((40+2))\r");
    tui.wait_for_text(LONG_TIMEOUT, "here-42");
    tui.keys("fg\r");
    wait("skep resumes", || stat(skep).unwrap().0 != 'T');
    tui.keys("clear; echo there-$((40+2))\r");
    tui.wait_for_text(LONG_TIMEOUT, "there-42");
    tui.keys("exit 7\r");
    tui.wait_for_text(LONG_TIMEOUT, "exited with code 7");
    assert!(tui.in_alternate_screen(), "skep should not suspend a second time");
}

/// The program never reads its input, so a large paste fills every buffer along the way.
#[tokio::test(flavor = "multi_thread")]
async fn escape_sequence_works_when_the_program_reads_no_input() {
    let engine = ExecEngine::start();
    let state = tempfile::tempdir().unwrap();
    for size in [1 << 20, 10 << 20] {
        let mut tui = start_exec(&engine, state.path(), &["--", "sh"]);
        tui.wait_until(LONG_TIMEOUT, "a prompt", |screen| screen.trim_end().ends_with('#'));
        tui.keys("stty raw -echo; echo blind; sleep 1000\r");
        tui.wait_for_text(LONG_TIMEOUT, "\nblind");
        tui.keys(&"x".repeat(size));
        if size > 8 << 20 {
            tui.wait_for_text(LONG_TIMEOUT, "skep: the program is not reading its input");
        }
        for key in ["\r", "~", "."] {
            // The escape sequence is ignored if it arrives as part of a paste.
            std::thread::sleep(TYPING_DELAY);
            tui.keys(key);
        }
        assert_eq!(
            tui.screen().matches("is not reading its input").count(),
            usize::from(size > 8 << 20)
        );
        assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 129, "{}", tui.screen());
    }
}

/// Leaves a shell by typing the escape sequence `Enter ~ .`.
fn leave_shell(tui: &mut Tui) {
    for key in ["\r", "~", "."] {
        std::thread::sleep(TYPING_DELAY);
        tui.keys(key);
    }
}

/// Waits for a process with the given command line and returns its ID.
fn wait_for_process(command: &str) -> u32 {
    let find_pid = || {
        let all = fs::read_dir("/proc").unwrap().flatten();
        let mut pids = all.filter_map(|dir| dir.file_name().to_str()?.parse::<u32>().ok());
        pids.find(|pid| {
            let cmdline = fs::read_to_string(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            cmdline.trim_end_matches('\0').replace('\0', " ") == command
        })
    };
    wait("the command is running", || find_pid().is_some());
    find_pid().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn child_without_the_marker_is_terminated_with_its_shell() {
    let sleep = format!("sleep {}", 1_000_000 + std::process::id());
    let child = format!("env -i {sleep} &");
    let orphan = format!("(env -i {sleep} &)");
    let session = format!("sh -c 'env -i setsid {sleep}; :' &");
    for command in [child, orphan, session] {
        let engine = ExecEngine::start();
        let state = tempfile::tempdir().unwrap();
        let mut tui = start_exec(&engine, state.path(), &["--", "sh"]);
        tui.wait_until(LONG_TIMEOUT, "a prompt", |screen| screen.trim_end().ends_with('#'));
        tui.keys(&format!("{command}\r"));
        let pid = wait_for_process(&sleep);
        leave_shell(&mut tui);
        assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 129, "{}", tui.screen());
        wait(&command, || is_gone(pid) && is_gone(engine.pid().unwrap()));
        assert!(!tui.screen().contains("skep:"), "{}", tui.screen());
        assert_cleaned_up(state.path(), "left");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn process_that_survives_its_shell_is_reported() {
    let engine = ExecEngine::start();
    let state = tempfile::tempdir().unwrap();
    let mut tui = start_exec(&engine, state.path(), &["--", "sh"]);
    tui.wait_until(LONG_TIMEOUT, "a prompt", |screen| screen.trim_end().ends_with('#'));
    let shell = engine.pid().unwrap();
    tui.keys("exec env -i sleep 4242\r");
    let is_replaced = || fs::read_to_string(format!("/proc/{shell}/comm")).unwrap() == "sleep\n";
    wait("no process has the marker", is_replaced);
    leave_shell(&mut tui);
    assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 129, "{}", tui.screen());
    let output = tui.screen().replace('\n', "");
    let message = format!("1 process from the shell in {TASK} is still running");
    assert!(
        output.contains(&message) && output.contains(&format!("sleep (PID {shell})")),
        "{output}"
    );
    send_signal(shell, Signal::KILL);
    assert_cleaned_up(state.path(), "left");
}

/// The shell is still running, so its record must remain for the next run to clean up.
#[tokio::test(flavor = "multi_thread")]
async fn gateway_404_does_not_mean_that_a_container_was_removed() {
    for (message, is_gone) in [("No such container: c1", true), ("no route matched", false)] {
        let engine = ExecEngine::start();
        let state = tempfile::tempdir().unwrap();
        let mut tui = start_exec(&engine, state.path(), &["--", "sh"]);
        tui.wait_until(LONG_TIMEOUT, "a prompt", |screen| screen.trim_end().ends_with('#'));
        engine.inject_error("exec", 404, message);
        leave_shell(&mut tui);
        tui.wait_for_exit(LONG_TIMEOUT);
        send_signal(engine.pid().unwrap(), Signal::KILL);
        assert_eq!(record_count(state.path()), usize::from(!is_gone), "{}", tui.screen());

        let mut tui = start_exec(&engine, tempfile::tempdir().unwrap().path(), &["--", "sh"]);
        assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 126);
        let output = tui.screen().replace('\n', "");
        assert_eq!(output.contains("no longer exists on"), is_gone, "{output}");
    }
}

/// Exit code 126 means "never ran", so a script could run the command a second time.
#[tokio::test(flavor = "multi_thread")]
async fn unanswered_start_request_exits_with_125() {
    let engine = ExecEngine::start();
    let state = tempfile::tempdir().unwrap();
    engine.inject_error("start", 502, "no answer from upstream");
    let mut tui = start_exec(&engine, state.path(), &["--", "true"]);
    assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 125, "{}", tui.screen());
    assert!(tui.screen().replace('\n', "").contains("may have run"), "{}", tui.screen());
    let audit = fs::read_to_string(state.path().join("skep/audit.jsonl")).unwrap();
    assert!(audit.contains(r#""result":"lost""#) && !audit.contains("refused"), "{audit}");
}

/// Writes the record that an earlier run would have left for a shell on `node`.
fn write_record(state: &Path, swarm: &str, node: &str) -> std::path::PathBuf {
    let path = state.join("skep/shells/mark.json");
    let record = serde_json::json!({
        "format": 1, "mark": "mark", "swarm": swarm, "node": node, "task": "old.1", "container": "c",
    });
    fs::write(&path, record.to_string()).unwrap();
    path
}

#[tokio::test(flavor = "multi_thread")]
async fn stale_shell_records_are_reported_and_eventually_dropped() {
    let engine = ExecEngine::start();
    let state = tempfile::tempdir().unwrap();
    let host = engine.host();
    fs::create_dir_all(state.path().join("skep")).unwrap();
    let unreachable_config = "[nodes.node-4]\nendpoint = \"tcp://127.0.0.1:1\"\n";
    fs::write(state.path().join("skep/config.toml"), unreachable_config).unwrap();
    let exec = || {
        let out = skep_command()
            .args(["-H", &host, "exec", TASK, "--", "true"])
            .env("XDG_STATE_HOME", state.path())
            .env("XDG_CONFIG_HOME", state.path())
            .output()
            .unwrap();
        assert!(out.status.success());
        String::from_utf8(out.stderr).unwrap()
    };
    assert_eq!(exec(), "");
    let audit = fs::read_to_string(state.path().join("skep/audit.jsonl")).unwrap();
    let line: serde_json::Value = serde_json::from_str(audit.lines().next().unwrap()).unwrap();
    let swarm = line["cluster"].as_str().unwrap();
    let record_path = write_record(state.path(), swarm, "nosuchnode");
    let other_swarm = "a-swarm-that-is-gone";
    let output = exec();
    assert!(
        output.contains("processes may still be running in old.1: its node has left the Swarm"),
        "{output}"
    );
    assert!(!record_path.exists());
    assert_eq!(exec(), "");
    let (_, snapshot, _) = super::skep(&["-H", &host, "snapshot", "--json"]).await;
    let snapshot: serde_json::Value = serde_json::from_str(&snapshot).unwrap();
    let nodes = snapshot["clusters"][0]["nodes"].as_array().unwrap();
    let other = nodes.iter().find(|node| node["hostname"] == "node-4").unwrap();
    let other = other["id"].as_str().unwrap();
    // For an unreachable node, cleanup is retried for 30 days.
    let month = Duration::from_secs(31 * 24 * 3600);
    for (swarm, age, message, is_retained) in [
        (swarm, Duration::ZERO, "an earlier skep session may still be running in old.1", true),
        (swarm, month, "(gave up after 30 days)", false),
        (other_swarm, Duration::ZERO, "", true),
        (other_swarm, month, "", false),
    ] {
        let path = write_record(state.path(), swarm, other);
        let file = fs::File::options().write(true).open(&path).unwrap();
        file.set_modified(std::time::SystemTime::now() - age).unwrap();
        let output = exec();
        assert!(
            if message.is_empty() { output.is_empty() } else { output.contains(message) },
            "{output}"
        );
        assert_eq!(path.exists(), is_retained, "{message}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_a_shell_wrote_is_not_written_over_afterwards() {
    let engine = ExecEngine::start();
    let state = tempfile::tempdir().unwrap();
    let mut tui = Tui::start_with_env(100, 30, &["-H", &engine.host()], &state_env(state.path()));
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    tui.keys(&format!("4/\x15{TASK}\r"));
    tui.wait_for_line(LONG_TIMEOUT, &["›", "edge_proxy", "mgr-1"]);
    tui.keys("!");
    tui.wait_for_text(LONG_TIMEOUT, "skep: shell in");
    send_signal(tui.pid(), Signal::TERM);
    tui.wait_for_exit(LONG_TIMEOUT);
    let [rows, columns] = [30, 100].map(|n| std::num::NonZero::new(n).unwrap());
    let mut terminal = vt100::Parser::new(rows, columns, 0);
    terminal.process(&tui.raw());
    terminal.process(b"$ next");
    let screen = terminal.screen().contents();
    assert!(screen.contains("skep: shell in"), "{screen}");
}
