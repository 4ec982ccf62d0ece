//! Shells in task containers on each engine version: resizing, exit codes and cleanup.

use std::{
    io::{Read, Write},
    path::PathBuf,
    process::{Command, Output, Stdio},
    time::Duration,
};

use super::{
    lab::{Lab, wait},
    node_reach,
    reach::Ssh,
    tui::{LATER, SOON, Tui},
};

/// A long-running command that is easy to find in a process list.
const BUSY: &str = "sleep 424242";

/// Creates a global service whose tasks are named `shells.node1`, `shells.node2` and so on.
fn everywhere(lab: &Lab) {
    let args = ["service", "create", "--detach", "--no-resolve-image", "--name", "shells"];
    let more = ["--mode", "global", "--stop-grace-period", "1s", "lab/app:1.0", "sleep", "100000"];
    lab.docker(1, &[&args[..], &more].concat());
    lab.converged("shells", "5");
}

fn over(lab: &Lab) {
    lab.docker(1, &["service", "rm", "shells"]);
    for node in 1..=3 {
        let filter = "name=shells";
        wait(LATER, "the service's containers are removed", || {
            lab.docker(node, &["ps", "--quiet", "--filter", filter]).is_empty()
        });
    }
}

fn exec(lab: &Lab, node: u32, args: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_skep"));
    command
        .env("XDG_STATE_HOME", crate::state_home())
        .env("XDG_CONFIG_HOME", crate::state_home())
        .env_remove("DOCKER_HOST")
        .args(["-H", &lab.endpoint(node), "exec"])
        .args(args);
    command
}

fn run(mut command: Command, input: &[u8]) -> Output {
    let pipes = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = pipes.spawn().expect("failed to start skep");
    let mut stdin = child.stdin.take().expect("stdin should be piped");
    let input = input.to_vec();
    let typing = std::thread::spawn(move || {
        // The command may exit without reading its input.
        let _ = stdin.write_all(&input);
    });
    let out = child.wait_with_output().expect("failed to wait for skep");
    typing.join().unwrap();
    out
}

/// Returns the process list of the task's container on `node`.
fn running(lab: &Lab, node: u32) -> String {
    let id = lab.docker(node, &["ps", "--quiet", "--filter", "name=shells"]);
    lab.docker(node, &["top", id.lines().next().expect("the task should have a container")])
}

fn nothing_left(lab: &Lab, node: u32) {
    wait(Duration::from_secs(20), "all shell processes have exited", || {
        let all = running(lab, node);
        !all.contains(BUSY) && all.lines().count() == 2
    });
    let notes = std::fs::read_dir(notes()).map_or(0, Iterator::count);
    assert_eq!(notes, 0, "all shell records should be removed");
}

fn notes() -> PathBuf {
    crate::state_home().join("skep/shells")
}

/// Runs `skep exec` on a terminal and waits for a shell in the task on `node`.
fn shell_on(lab: &Lab, node: u32, cols: u16, rows: u16) -> Tui {
    let (host, task) = (lab.endpoint(node), format!("shells.node{node}"));
    let tui = Tui::start(cols, rows, &["-H", &host, "exec", &task]);
    tui.until(SOON, "a prompt", |screen| screen.trim_end().ends_with('#'));
    tui
}

pub fn on_each_engine(lab: &Lab) {
    everywhere(lab);
    for node in 1..=3 {
        let mut tui = shell_on(lab, node, 91, 27);
        tui.keys("stty size\r");
        tui.shows(SOON, "27 91");
        tui.resize(103, 33);
        // The resize is a separate request, so it can arrive after the next input.
        tui.until(SOON, "the new size", |screen| {
            screen.contains("33 103") || screen.trim_end().ends_with('#')
        });
        tui.keys("until [ \"$(stty size)\" = '33 103' ]; do :; done; echo size-$((1+1))\r");
        tui.shows(SOON, "size-2");
        tui.keys("echo äö✓-$((40+2))\r");
        tui.shows(SOON, "äö✓-42");
        // Ctrl-p reaches the shell immediately, although it starts Docker's detach sequence.
        tui.keys("\x10\r");
        tui.until(SOON, "the previous command is repeated", |screen| {
            screen.matches("äö✓-42").count() == 2
        });
        tui.keys(&format!("{BUSY}\r"));
        wait(SOON, "the command is running", || running(lab, node).contains(BUSY));
        tui.keys("\x03");
        tui.keys("echo ended-$((40+3))\r");
        tui.shows(SOON, "ended-43");
        let line = format!("{}\r", "x".repeat(99));
        tui.keys("stty -echo; wc -c; stty echo\r");
        tui.keys(&line.repeat(10_000));
        tui.keys("\x04");
        tui.shows(LATER, "1000000");
        tui.keys("exit 7\r");
        assert_eq!(tui.ended(SOON), 7, "node{node}: skep should exit with the shell's code");
        nothing_left(lab, node);
    }
}

pub fn in_pipes(lab: &Lab) {
    for node in 1..=3 {
        let task = format!("shells.node{node}");
        let all: Vec<u8> = (0..3_000_000_u32).map(|n| (n % 251) as u8).collect();
        let out = run(exec(lab, node, &[&task, "--", "cat"]), &all);
        assert!(
            out.status.success() && out.stdout == all,
            "node{node}: cat should echo every byte"
        );
        let script = "echo out; echo err >&2; exit 7";
        let out = run(exec(lab, node, &[&task, "--", "sh", "-c", script]), b"");
        assert_eq!(out.status.code(), Some(7));
        assert_eq!((&*out.stdout, &*out.stderr), (&b"out\n"[..], &b"err\n"[..]), "node{node}");
        let out = run(exec(lab, node, &[&task, "--", "nosuch"]), b"");
        let said = String::from_utf8_lossy(&out.stderr);
        assert_eq!(out.status.code(), Some(126), "node{node}: {said}");
        assert_eq!(said, "skep: 'nosuch' not found in the container\n", "node{node}");
        // Output that resembles the engine's start error is still ordinary output.
        let like_it = "echo OCI runtime exec failed; sleep 1; echo more; exit 3";
        let out = run(exec(lab, node, &[&task, "--", "sh", "-c", like_it]), b"");
        assert_eq!(out.status.code(), Some(3), "node{node}");
        assert_eq!(out.stdout, b"OCI runtime exec failed\nmore\n", "node{node}");
        // When stdout is closed, skep must disconnect. Otherwise the engine waits for a reader.
        let mut command = exec(lab, node, &[&task, "--", "sh", "-c", "yes"]);
        let pipes = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = pipes.spawn().expect("failed to start skep");
        let mut first = [0; 10];
        child
            .stdout
            .take()
            .expect("stdout should be piped")
            .read_exact(&mut first)
            .expect("failed to read the output");
        let out = child.wait_with_output().expect("failed to wait for skep");
        let said = String::from_utf8_lossy(&out.stderr);
        assert!(out.status.code() == Some(141) && said.is_empty(), "node{node}: {said}");
        // A failure to write the output is reported.
        let full = std::fs::OpenOptions::new().write(true).open("/dev/full").expect("/dev/full");
        let mut command = exec(lab, node, &[&task, "--", "echo", "hi"]);
        let out = command.stdin(Stdio::null()).stdout(full).output().expect("failed to run skep");
        let said = String::from_utf8_lossy(&out.stderr);
        assert!(out.status.code() == Some(1) && said.contains("No space left"), "{said}");
        nothing_left(lab, node);
    }
    let out = run(exec(lab, 1, &["shells", "--", "true"]), b"");
    let said = String::from_utf8_lossy(&out.stderr);
    assert!(out.status.code() == Some(126) && said.contains("shells.node2 ("), "{said}");
    let read_only = run(exec(lab, 1, &["--read-only", "shells.node1"]), b"");
    assert_eq!(read_only.status.code(), Some(4));
    let id = lab.docker(1, &["ps", "--quiet", "--filter", "name=shells"]);
    lab.docker(1, &["pause", &id]);
    let out = run(exec(lab, 1, &["shells.node1", "--", "true"]), b"");
    lab.docker(1, &["unpause", &id]);
    let said = String::from_utf8_lossy(&out.stderr);
    assert!(out.status.code() == Some(126) && said.contains("docker unpause"), "{said}");
}

pub fn none_left(lab: &Lab) {
    for node in 1..=3 {
        // The user disconnects with `~.`.
        let mut tui = shell_on(lab, node, 80, 24);
        tui.keys(&format!("{BUSY} &\r"));
        wait(SOON, "the command is running", || running(lab, node).contains(BUSY));
        tui.keys("~");
        tui.keys(".");
        assert_eq!(tui.ended(LATER), 129);
        nothing_left(lab, node);
        // One child lacks skep's marker variable, and another runs as a different user.
        let mut tui = shell_on(lab, node, 80, 24);
        tui.keys(&format!("env -i {BUSY} &\r"));
        wait(SOON, "the command is running", || running(lab, node).contains(BUSY));
        tui.keys("echo 'bob:x:7:7::/:/bin/sh' >/etc/passwd; su bob -c 'sleep 434343' &\r");
        wait(SOON, "the command is running", || running(lab, node).contains("sleep 434343"));
        tui.keys("\r");
        tui.keys("~");
        tui.keys(".");
        assert_eq!(tui.ended(LATER), 129);
        assert!(!tui.screen().contains("skep:"), "{}", tui.screen());
        nothing_left(lab, node);
        // No process has the marker any more, so skep can only report the leftover.
        let mut tui = shell_on(lab, node, 80, 24);
        tui.keys(&format!("exec env -i {BUSY}\r"));
        wait(SOON, "the command is running", || running(lab, node).contains(BUSY));
        tui.keys("\r");
        tui.keys("~");
        tui.keys(".");
        assert_eq!(tui.ended(LATER), 129);
        let told = tui.screen().replace('\n', "");
        let begun = told.split("still running and must be killed on the node: sleep (PID ").nth(1);
        let pid = begun.and_then(|rest| rest.split(')').next()).unwrap_or_else(|| panic!("{told}"));
        let is_its = running(lab, node).lines().any(|l| l.contains(BUSY) && l.contains(pid));
        assert!(is_its, "node{node}: {pid}, {}", running(lab, node));
        // The container's own `sleep` survives, because PID 1 ignores signals from inside.
        let id = lab.docker(node, &["ps", "--quiet", "--filter", "name=shells"]);
        lab.docker(node, &["exec", &id, "busybox", "killall", "sleep"]);
        nothing_left(lab, node);
        // skep is terminated, or its terminal is closed.
        for signal in ["-TERM", "-HUP"] {
            let mut tui = shell_on(lab, node, 80, 24);
            tui.keys(&format!("{BUSY}\r"));
            wait(SOON, "the command is running", || running(lab, node).contains(BUSY));
            let pid = tui.pid().to_string();
            Command::new("kill").args([signal, &pid]).status().expect("failed to run kill");
            tui.ended(LATER);
            nothing_left(lab, node);
        }
        // After SIGKILL, the next skep process cleans up.
        let mut tui = shell_on(lab, node, 80, 24);
        tui.keys(&format!("{BUSY}\r"));
        wait(SOON, "the command is running", || running(lab, node).contains(BUSY));
        let pid = tui.pid().to_string();
        Command::new("kill").args(["-KILL", &pid]).status().expect("failed to run kill");
        tui.ended(SOON);
        assert!(running(lab, node).contains(BUSY), "node{node}: the command should outlive skep");
        let task = format!("shells.node{node}");
        let out = run(exec(lab, node, &[&task, "--", "true"]), b"");
        assert!(out.status.success());
        nothing_left(lab, node);
    }
}

/// Returns true if `BUSY` is running on any node.
fn is_busy() -> bool {
    let found = Command::new("pgrep").args(["-f", &format!("^{BUSY}")]).output();
    found.expect("failed to run pgrep").status.success()
}

pub fn across(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let config = node_reach::config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let manager = lab.endpoint(1);
    let args = |task: &'static str| ["--config", &config, "-H", &manager, "exec", task];
    for task in ["shells.node2", "shells.node3", "shells.node4", "shells.node5"] {
        let command = ["--", "sh", "-c", "echo $((40+2)); exit 7"];
        assert_eq!(ssh.skep(&[&args(task)[..], &command].concat()), (7, "42\n".into()), "{task}");
    }
    let mut tui = ssh.open(&args("shells.node5"));
    tui.until(SOON, "a prompt", |screen| screen.trim_end().ends_with('#'));
    tui.keys("stty size\r");
    tui.shows(SOON, "40 120");
    tui.keys(&format!("{BUSY}\r"));
    wait(SOON, "the command is running", is_busy);
    lab.run(&["cut", "5"]);
    tui.shows(Duration::from_secs(15), "connection lost");
    assert_eq!(tui.ended(LATER), 125);
    assert!(is_busy(), "the command should outlive the connection");
    lab.run(&["heal", "5"]);
    wait(LATER, "the next skep process stops the command", || {
        ssh.skep(&[&args("shells.node1")[..], &["--", "true"]].concat());
        !is_busy() && std::fs::read_dir(notes()).is_ok_and(|mut all| all.next().is_none())
    });
    lab.converged("shells", "5");
}

pub fn on_the_screen(lab: &Lab) {
    let mut tui = Tui::start(100, 30, &["-H", &lab.endpoint(1)]);
    tui.shows(SOON, "● live");
    let modes = tui.modes();
    tui.keys("4");
    tui.keys("/\x15shells.node1\r");
    tui.until(SOON, "the task is selected", |screen| {
        screen.lines().any(|line| line.contains('›') && line.contains("shells.node1"))
    });
    tui.keys("!");
    tui.shows(SOON, "Shell in shells.node1");
    tui.keys("y");
    tui.until(SOON, "a prompt", |screen| screen.trim_end().ends_with('#'));
    assert!(!tui.in_alternate_screen(), "the shell should use the main screen");
    tui.keys("stty size\r");
    tui.shows(SOON, "30 100");
    // skep resets any terminal modes that the shell leaves behind.
    tui.keys("printf '\\033[?1049h\\033[?25l\\033[?1000h\\033[?1h\\033[2;5r\\033[31m'; exit 5\r");
    tui.shows(SOON, "exited with code 5");
    assert_eq!(tui.modes(), modes);
    tui.keys("?");
    tui.shows(SOON, "a shell in the task's container");
    tui.keys("\x1b");
    nothing_left(lab, 1);
    // The container is killed while the shell is open.
    tui.keys("!");
    tui.shows(SOON, "Shell in shells.node1");
    tui.keys("y");
    tui.until(SOON, "a prompt", |screen| screen.trim_end().ends_with('#'));
    let id = lab.docker(1, &["ps", "--quiet", "--filter", "name=shells"]);
    lab.docker(1, &["kill", &id]);
    wait(SOON, "the TUI is restored", || tui.in_alternate_screen());
    tui.shows(SOON, "shells.node1: the shell ");
    lab.converged("shells", "5");
    wait(LATER, "the replacement container is running", || {
        !lab.docker(1, &["ps", "--quiet", "--filter", "name=shells"]).is_empty()
    });
    // skep is terminated while a shell is open.
    tui.keys("\x1b");
    tui.keys("4/\x15shells.node1\r");
    // Both the current state and the desired state must be `running`.
    tui.until(LATER, "the task is running", |screen| {
        screen.lines().any(|line| line.contains('›') && line.matches("running").count() == 2)
    });
    tui.keys("!");
    tui.shows(SOON, "Shell in shells.node1");
    tui.keys("y");
    tui.until(SOON, "a prompt", |screen| screen.trim_end().ends_with('#'));
    tui.keys(&format!("{BUSY}\r"));
    wait(SOON, "the command is running", || running(lab, 1).contains(BUSY));
    let pid = tui.pid().to_string();
    Command::new("kill").args(["-TERM", &pid]).status().expect("failed to run kill");
    tui.ended(LATER);
    assert!(!tui.in_alternate_screen());
    nothing_left(lab, 1);
    let audit = std::fs::read_to_string(crate::state_home().join("skep/audit.jsonl")).unwrap();
    let is_it = |line: &&str| line.contains(r#""action":"shell""#) && line.contains(r#""exit":5"#);
    assert_eq!(audit.lines().filter(is_it).count(), 1);
    assert!(!audit.contains("stty"), "shell input leaked into the audit file");
    let mut tui = Tui::start(100, 30, &["-H", &lab.endpoint(1), "--read-only"]);
    tui.shows(SOON, "● live");
    tui.keys("4/\x15shells.node1\r");
    tui.line(LATER, &["›", "shells.node1"]);
    tui.keys("!");
    tui.shows(SOON, "read-only: changes are disabled");
    tui.quit();
    over(lab);
}

/// Imports an image that contains only `/busybox`, and therefore has no `sh`.
fn bare(lab: &Lab, node: u32) {
    let dir = lab.path("bare");
    std::fs::create_dir_all(&dir).unwrap();
    let found = Command::new("sh").args(["-c", "command -v busybox"]).output().unwrap();
    let busybox = String::from_utf8_lossy(&found.stdout).trim().to_owned();
    std::fs::copy(busybox, dir.join("busybox")).expect("failed to copy the static busybox");
    let import = format!(
        "tar -C {} -c busybox | DOCKER_HOST={} docker import - lab/bare:1.0",
        dir.display(),
        lab.endpoint(node)
    );
    assert!(Command::new("sh").args(["-c", &import]).status().unwrap().success());
}

pub fn beside(lab: &Lab) {
    for node in 1..=3 {
        bare(lab, node);
        let (name, place) = (format!("bare{node}"), format!("node.hostname==node{node}"));
        let args = ["service", "create", "--detach", "--no-resolve-image", "--name", &name];
        let more = ["--constraint", &place, "--stop-grace-period", "1s", "lab/bare:1.0"];
        lab.docker(1, &[&args[..], &more, &["/busybox", "sleep", "100000"]].concat());
        lab.converged(&name, "1");
        let out = run(exec(lab, node, &[&name]), b"");
        let said = String::from_utf8_lossy(&out.stderr);
        assert!(out.status.code() == Some(126) && said.contains("'sh' not found"), "{said}");
        let host = lab.endpoint(node);
        let all = || lab.docker(node, &["ps", "--all", "--quiet", "--filter", "label=skep.debug"]);
        // The newest image has no shell, so skep must fall back to the next one.
        let open = || {
            let mut tui = Tui::start(100, 30, &["-H", &host, "exec", &name]);
            tui.shows(LATER, "Continue? [y/N]");
            assert!(all().is_empty(), "no container should be created before confirmation");
            tui.keys("y\r");
            tui.until(LATER, "a prompt", |screen| screen.trim_end().ends_with('#'));
            tui
        };
        let mut tui = open();
        tui.keys("stty size; ls /proc/1/root/; exit 3\r");
        assert_eq!(tui.ended(LATER), 3, "{}", tui.screen());
        let screen = tui.screen();
        assert!(screen.contains("30 100") && screen.contains("busybox"), "{screen}");
        assert!(all().is_empty(), "the debug container should be removed");
        let tui = open();
        let pid = tui.pid().to_string();
        Command::new("kill").args(["-KILL", &pid]).status().expect("failed to run kill");
        drop(tui);
        assert_eq!(all().lines().count(), 1);
        run(exec(lab, node, &["web", "--", "true"]), b"");
        wait(SOON, "the next skep process removes the container", || all().is_empty());
        lab.docker(1, &["service", "rm", &name]);
    }
}
