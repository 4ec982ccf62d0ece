//! Shells in task containers on each engine version: resizing, exit codes and cleanup.

use std::{
    io::{Read, Write},
    path::PathBuf,
    process::{Command, Output, Stdio},
    time::Duration,
};

use super::{
    lab::Lab,
    node_reach,
    reach::Ssh,
    support::{skep_command, state_home, wait},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
};

/// A long-running command that is easy to find in a process list.
const LONG_COMMAND: &str = "sleep 424242";

/// Creates a global service whose tasks are named `shells.node1`, `shells.node2` and so on.
fn create_global_service(lab: &Lab) {
    let args = ["service", "create", "--detach", "--no-resolve-image", "--name", "shells"];
    let extra_args =
        ["--mode", "global", "--stop-grace-period", "1s", "lab/app:1.0", "sleep", "100000"];
    lab.docker(1, &[&args[..], &extra_args].concat());
    lab.wait_for_replicas("shells", "5");
}

fn exec(lab: &Lab, node: u32, args: &[&str]) -> Command {
    let mut command = skep_command();
    command.args(["-H", &lab.endpoint(node), "exec"]).args(args);
    command
}

fn run(mut command: Command, input: &[u8]) -> Output {
    let pipes = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = pipes.spawn().expect("failed to start skep");
    let mut stdin = child.stdin.take().expect("stdin should be piped");
    let input = input.to_vec();
    let writer = std::thread::spawn(move || {
        // The command may exit without reading its input.
        let _ = stdin.write_all(&input);
    });
    let out = child.wait_with_output().expect("failed to wait for skep");
    writer.join().unwrap();
    out
}

/// Returns the process list of the task's container on `node`.
fn container_processes(lab: &Lab, node: u32) -> String {
    let id = lab.docker(node, &["ps", "--quiet", "--filter", "name=shells"]);
    lab.docker(node, &["top", id.lines().next().expect("the task should have a container")])
}

fn wait_for_shell_processes_to_exit(lab: &Lab, node: u32) {
    wait(Duration::from_secs(20), "all shell processes have exited", || {
        let processes = container_processes(lab, node);
        !processes.contains(LONG_COMMAND) && processes.lines().count() == 2
    });
}

fn assert_no_leftovers(lab: &Lab, node: u32) {
    wait_for_shell_processes_to_exit(lab, node);
    wait(SHORT_TIMEOUT, "all shell records are removed", || {
        std::fs::read_dir(shell_records_dir()).map_or(0, Iterator::count) == 0
    });
}

fn shell_records_dir() -> PathBuf {
    state_home().join("skep/shells")
}

/// Runs `skep exec` on a terminal and waits for a shell in the task on `node`.
fn open_shell(lab: &Lab, node: u32, cols: u16, rows: u16) -> Tui {
    let host = lab.endpoint(node);
    let task = format!("shells.node{node}");
    let tui = Tui::start(cols, rows, &["-H", &host, "exec", &task]);
    tui.wait_until(SHORT_TIMEOUT, "a prompt", |screen| screen.trim_end().ends_with('#'));
    tui
}

pub fn interactive_shell_on_each_engine(lab: &Lab) {
    create_global_service(lab);
    for node in 1..=3 {
        let mut tui = open_shell(lab, node, 91, 27);
        tui.keys("stty size\r");
        tui.wait_for_text(SHORT_TIMEOUT, "27 91");
        tui.resize(103, 33);
        // The resize is a separate request, so it can arrive after the next input.
        tui.wait_until(SHORT_TIMEOUT, "the new size", |screen| {
            screen.contains("33 103") || screen.trim_end().ends_with('#')
        });
        tui.keys("until [ \"$(stty size)\" = '33 103' ]; do :; done; echo size-$((1+1))\r");
        tui.wait_for_text(SHORT_TIMEOUT, "size-2");
        tui.keys("echo äö✓-$((40+2))\r");
        tui.wait_for_text(SHORT_TIMEOUT, "äö✓-42");
        // Ctrl-p reaches the shell immediately, although it starts Docker's detach sequence.
        tui.keys("\x10\r");
        tui.wait_until(SHORT_TIMEOUT, "the previous command is repeated", |screen| {
            screen.matches("äö✓-42").count() == 2
        });
        tui.keys(&format!("{LONG_COMMAND}\r"));
        wait(SHORT_TIMEOUT, "the command is running", || {
            container_processes(lab, node).contains(LONG_COMMAND)
        });
        tui.keys("\x03");
        tui.keys("echo ended-$((40+3))\r");
        tui.wait_for_text(SHORT_TIMEOUT, "ended-43");
        let line = format!("{}\r", "x".repeat(99));
        tui.keys("stty -echo; wc -c; stty echo\r");
        tui.keys(&line.repeat(10_000));
        tui.keys("\x04");
        tui.wait_for_text(LONG_TIMEOUT, "1000000");
        tui.keys("exit 7\r");
        assert_eq!(
            tui.wait_for_exit(SHORT_TIMEOUT),
            7,
            "node{node}: skep should exit with the shell's code"
        );
        assert_no_leftovers(lab, node);
    }
}

pub fn exec_with_pipes(lab: &Lab) {
    create_global_service(lab);
    for node in 1..=3 {
        let task = format!("shells.node{node}");
        let input: Vec<u8> = (0..3_000_000_u32).map(|n| (n % 251) as u8).collect();
        let out = run(exec(lab, node, &[&task, "--", "cat"]), &input);
        assert!(
            out.status.success() && out.stdout == input,
            "node{node}: cat should echo every byte"
        );
        let script = "echo out; echo err >&2; exit 7";
        let out = run(exec(lab, node, &[&task, "--", "sh", "-c", script]), b"");
        assert_eq!(out.status.code(), Some(7));
        assert_eq!((&*out.stdout, &*out.stderr), (&b"out\n"[..], &b"err\n"[..]), "node{node}");
        let out = run(exec(lab, node, &[&task, "--", "nosuch"]), b"");
        let stderr = String::from_utf8_lossy(&out.stderr);
        assert_eq!(out.status.code(), Some(126), "node{node}: {stderr}");
        assert_eq!(stderr, "skep: 'nosuch' not found in the container\n", "node{node}");
        // Output that resembles the engine's start error is still ordinary output.
        let fake_error_script = "echo OCI runtime exec failed; sleep 1; echo more; exit 3";
        let out = run(exec(lab, node, &[&task, "--", "sh", "-c", fake_error_script]), b"");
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
        let stderr = String::from_utf8_lossy(&out.stderr);
        assert!(out.status.code() == Some(141) && stderr.is_empty(), "node{node}: {stderr}");
        // A failure to write the output is reported.
        let full = std::fs::OpenOptions::new().write(true).open("/dev/full").expect("/dev/full");
        let mut command = exec(lab, node, &[&task, "--", "echo", "hi"]);
        let out = command.stdin(Stdio::null()).stdout(full).output().expect("failed to run skep");
        let stderr = String::from_utf8_lossy(&out.stderr);
        assert!(out.status.code() == Some(1) && stderr.contains("No space left"), "{stderr}");
        assert_no_leftovers(lab, node);
    }
    let out = run(exec(lab, 1, &["shells", "--", "true"]), b"");
    let stderr = String::from_utf8_lossy(&out.stderr);
    assert!(out.status.code() == Some(126) && stderr.contains("shells.node2 ("), "{stderr}");
    let read_only = run(exec(lab, 1, &["--read-only", "shells.node1"]), b"");
    assert_eq!(read_only.status.code(), Some(4));
    let id = lab.docker(1, &["ps", "--quiet", "--filter", "name=shells"]);
    lab.docker(1, &["pause", &id]);
    let out = run(exec(lab, 1, &["shells.node1", "--", "true"]), b"");
    lab.docker(1, &["unpause", &id]);
    let stderr = String::from_utf8_lossy(&out.stderr);
    assert!(out.status.code() == Some(126) && stderr.contains("docker unpause"), "{stderr}");
}

pub fn cleans_up_shell_processes(lab: &Lab) {
    create_global_service(lab);
    for node in 1..=3 {
        // The user disconnects with `~.`.
        let mut tui = open_shell(lab, node, 80, 24);
        tui.keys(&format!("{LONG_COMMAND} &\r"));
        wait(SHORT_TIMEOUT, "the command is running", || {
            container_processes(lab, node).contains(LONG_COMMAND)
        });
        tui.keys("~");
        tui.keys(".");
        assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 129);
        assert_no_leftovers(lab, node);
        // One child lacks skep's marker variable, and another runs as a different user.
        let mut tui = open_shell(lab, node, 80, 24);
        tui.keys(&format!("env -i {LONG_COMMAND} &\r"));
        wait(SHORT_TIMEOUT, "the command is running", || {
            container_processes(lab, node).contains(LONG_COMMAND)
        });
        tui.keys("echo 'bob:x:7:7::/:/bin/sh' >/etc/passwd; su bob -c 'sleep 434343' &\r");
        wait(SHORT_TIMEOUT, "the command is running", || {
            container_processes(lab, node).contains("sleep 434343")
        });
        tui.keys("\r");
        tui.keys("~");
        tui.keys(".");
        assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 129);
        assert!(!tui.screen().contains("skep:"), "{}", tui.screen());
        assert_no_leftovers(lab, node);
        // No process has the marker any more, so skep can only report the leftover.
        let mut tui = open_shell(lab, node, 80, 24);
        tui.keys(&format!("exec env -i {LONG_COMMAND}\r"));
        wait(SHORT_TIMEOUT, "the command is running", || {
            container_processes(lab, node).contains(LONG_COMMAND)
        });
        tui.keys("\r");
        tui.keys("~");
        tui.keys(".");
        assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 129);
        let output = tui.screen().replace('\n', "");
        let after_prefix =
            output.split("still running and must be killed on the node: sleep (PID ").nth(1);
        let pid = after_prefix
            .and_then(|rest| rest.split(')').next())
            .unwrap_or_else(|| panic!("{output}"));
        let pid_matches = container_processes(lab, node)
            .lines()
            .any(|l| l.contains(LONG_COMMAND) && l.contains(pid));
        assert!(pid_matches, "node{node}: {pid}, {}", container_processes(lab, node));
        // The container's own `sleep` survives, because PID 1 ignores signals from inside.
        let id = lab.docker(node, &["ps", "--quiet", "--filter", "name=shells"]);
        lab.docker(node, &["exec", &id, "busybox", "killall", "sleep"]);
        assert_no_leftovers(lab, node);
        // skep is terminated, or its terminal is closed.
        for signal in ["-TERM", "-HUP"] {
            let mut tui = open_shell(lab, node, 80, 24);
            tui.keys(&format!("{LONG_COMMAND}\r"));
            wait(SHORT_TIMEOUT, "the command is running", || {
                container_processes(lab, node).contains(LONG_COMMAND)
            });
            let pid = tui.pid().to_string();
            Command::new("kill").args([signal, &pid]).status().expect("failed to run kill");
            tui.wait_for_exit(LONG_TIMEOUT);
            assert_no_leftovers(lab, node);
        }
        // After SIGKILL, the next skep process cleans up.
        let mut tui = open_shell(lab, node, 80, 24);
        tui.keys(&format!("{LONG_COMMAND}\r"));
        wait(SHORT_TIMEOUT, "the command is running", || {
            container_processes(lab, node).contains(LONG_COMMAND)
        });
        let pid = tui.pid().to_string();
        Command::new("kill").args(["-KILL", &pid]).status().expect("failed to run kill");
        tui.wait_for_exit(SHORT_TIMEOUT);
        assert!(
            container_processes(lab, node).contains(LONG_COMMAND),
            "node{node}: the command should outlive skep"
        );
        let task = format!("shells.node{node}");
        let out = run(exec(lab, node, &[&task, "--", "true"]), b"");
        assert!(out.status.success());
        assert_no_leftovers(lab, node);
    }
}

pub fn shell_on_remote_node(lab: &Lab) {
    create_global_service(lab);
    let ssh = Ssh::new(&[lab]);
    let config = node_reach::config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let manager = lab.endpoint(1);
    let args = |task: &'static str| ["--config", &config, "-H", &manager, "exec", task];
    for task in ["shells.node2", "shells.node3", "shells.node4", "shells.node5"] {
        let command = ["--", "sh", "-c", "echo $((40+2)); exit 7"];
        assert_eq!(ssh.skep(&[&args(task)[..], &command].concat()), (7, "42\n".into()), "{task}");
    }
    // Swarm stops this container if the node stays disconnected for long, and `top` then fails.
    let container = lab.docker(5, &["ps", "--quiet", "--filter", "name=shells"]);
    let is_long_command_running = || {
        String::from_utf8_lossy(&lab.try_docker(5, &["top", &container]).stdout)
            .contains(LONG_COMMAND)
    };
    let mut tui = ssh.open(&args("shells.node5"));
    tui.wait_until(SHORT_TIMEOUT, "a prompt", |screen| screen.trim_end().ends_with('#'));
    tui.keys("stty size\r");
    tui.wait_for_text(SHORT_TIMEOUT, "40 120");
    tui.keys(&format!("{LONG_COMMAND}\r"));
    wait(SHORT_TIMEOUT, "the command is running", is_long_command_running);
    lab.run(&["cut", "5"]);
    tui.wait_for_text(Duration::from_secs(15), "connection lost");
    assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 125);
    assert!(is_long_command_running(), "the command should outlive the connection");
    lab.run(&["heal", "5"]);
    wait(LONG_TIMEOUT, "the next skep process stops the command", || {
        ssh.skep(&[&args("shells.node1")[..], &["--", "true"]].concat());
        !is_long_command_running()
            && std::fs::read_dir(shell_records_dir())
                .is_ok_and(|mut entries| entries.next().is_none())
    });
}

pub fn shell_from_tui(lab: &Lab) {
    create_global_service(lab);
    let mut tui = Tui::start(100, 30, &["-H", &lab.endpoint(1)]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    let modes = tui.modes();
    tui.keys("4");
    tui.keys("/\x15shells.node1\r");
    // The preview names the selected task.
    tui.wait_for_text(SHORT_TIMEOUT, "Log of shells.node1");
    tui.keys("!");
    tui.wait_until(SHORT_TIMEOUT, "a prompt", |screen| screen.trim_end().ends_with('#'));
    assert!(!tui.in_alternate_screen(), "the shell should use the main screen");
    tui.keys("stty size\r");
    tui.wait_for_text(SHORT_TIMEOUT, "30 100");
    // skep resets any terminal modes that the shell leaves behind.
    tui.keys("printf '\\033[?1049h\\033[?25l\\033[?1000h\\033[?1h\\033[2;5r\\033[31m'; exit 5\r");
    tui.wait_for_text(SHORT_TIMEOUT, "exited with code 5");
    assert_eq!(tui.modes(), modes);
    tui.keys("?");
    tui.wait_for_text(SHORT_TIMEOUT, "a shell in the task's container");
    tui.keys("\x1b");
    assert_no_leftovers(lab, 1);
    // The container is killed while the shell is open.
    tui.keys("!");
    tui.wait_until(SHORT_TIMEOUT, "a prompt", |screen| screen.trim_end().ends_with('#'));
    let id = lab.docker(1, &["ps", "--quiet", "--filter", "name=shells"]);
    lab.docker(1, &["kill", &id]);
    wait(SHORT_TIMEOUT, "the TUI is restored", || tui.in_alternate_screen());
    tui.wait_for_text(SHORT_TIMEOUT, "shells.node1: the shell ");
    lab.wait_for_replicas("shells", "5");
    wait(LONG_TIMEOUT, "the replacement container is running", || {
        !lab.docker(1, &["ps", "--quiet", "--filter", "name=shells"]).is_empty()
    });
    // skep is terminated while a shell is open.
    tui.keys("\x1b");
    tui.keys("4/\x15shells.node1\r");
    // The killed task counts as history once its replacement is shown.
    // The state follows the node. A task that is still starting has "running" as its desired state.
    tui.wait_until(LONG_TIMEOUT, "the replacement is running", |screen| {
        let row = screen.lines().find(|line| line.contains('›')).unwrap_or_default();
        let state = row.split_whitespace().skip_while(|cell| *cell != "node1").nth(1);
        state == Some("running") && row.contains("+1")
    });
    tui.keys("!");
    tui.wait_until(SHORT_TIMEOUT, "a prompt", |screen| screen.trim_end().ends_with('#'));
    tui.keys(&format!("{LONG_COMMAND}\r"));
    wait(SHORT_TIMEOUT, "the command is running", || {
        container_processes(lab, 1).contains(LONG_COMMAND)
    });
    let pid = tui.pid().to_string();
    Command::new("kill").args(["-TERM", &pid]).status().expect("failed to run kill");
    tui.wait_for_exit(LONG_TIMEOUT);
    assert!(!tui.in_alternate_screen());
    wait_for_shell_processes_to_exit(lab, 1);
    // The TUI waits only briefly for a busy engine to confirm the cleanup. If it gives up, it must
    // print a warning and leave the record for the next run.
    let output = tui.screen().replace('\n', "");
    if output.contains("skep will retry the next time it runs") {
        println!("        the cleanup was left to the next run");
        assert!(run(exec(lab, 1, &["shells.node1", "--", "true"]), b"").status.success());
    }
    assert_no_leftovers(lab, 1);
    let audit = std::fs::read_to_string(state_home().join("skep/audit.jsonl")).unwrap();
    let is_shell_exit =
        |line: &&str| line.contains(r#""action":"shell""#) && line.contains(r#""exit":5"#);
    assert_eq!(audit.lines().filter(is_shell_exit).count(), 1);
    assert!(!audit.contains("stty"), "shell input leaked into the audit file");
    let mut tui = Tui::start(100, 30, &["-H", &lab.endpoint(1), "--read-only"]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.keys("4/\x15shells.node1\r");
    tui.wait_for_line(LONG_TIMEOUT, &["›", "shells", "node1"]);
    tui.keys("!");
    tui.wait_for_text(SHORT_TIMEOUT, "Read-only: changes are disabled");
    tui.quit();
}

/// Imports an image that contains only `/busybox`, and therefore has no `sh`.
fn import_shell_less_image(lab: &Lab, node: u32) {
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

pub fn starts_debug_container(lab: &Lab) {
    for node in 1..=3 {
        import_shell_less_image(lab, node);
        let name = format!("bare{node}");
        let constraint = format!("node.hostname==node{node}");
        let args = ["service", "create", "--detach", "--no-resolve-image", "--name", &name];
        let extra_args = ["--constraint", &constraint, "--stop-grace-period", "1s", "lab/bare:1.0"];
        lab.docker(1, &[&args[..], &extra_args, &["/busybox", "sleep", "100000"]].concat());
        lab.wait_for_replicas(&name, "1");
        let out = run(exec(lab, node, &[&name]), b"");
        let stderr = String::from_utf8_lossy(&out.stderr);
        assert!(out.status.code() == Some(126) && stderr.contains("'sh' not found"), "{stderr}");
        let host = lab.endpoint(node);
        let debug_containers =
            || lab.docker(node, &["ps", "--all", "--quiet", "--filter", "label=skep.debug"]);
        // The newest image has no shell, so skep must fall back to the next one.
        let open = || {
            let mut tui = Tui::start(100, 30, &["-H", &host, "exec", &name]);
            tui.wait_for_text(LONG_TIMEOUT, "Apply this plan? [y/N]");
            assert!(
                debug_containers().is_empty(),
                "no container should be created before confirmation"
            );
            tui.keys("y\r");
            tui.wait_until(LONG_TIMEOUT, "a prompt", |screen| screen.trim_end().ends_with('#'));
            tui
        };
        let mut tui = open();
        tui.keys("stty size; ls /proc/1/root/; exit 3\r");
        assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 3, "{}", tui.screen());
        let screen = tui.screen();
        assert!(screen.contains("30 100") && screen.contains("busybox"), "{screen}");
        assert!(debug_containers().is_empty(), "the debug container should be removed");
        let tui = open();
        let pid = tui.pid().to_string();
        Command::new("kill").args(["-KILL", &pid]).status().expect("failed to run kill");
        drop(tui);
        assert_eq!(debug_containers().lines().count(), 1);
        run(exec(lab, node, &[&name, "--", "/busybox", "true"]), b"");
        wait(SHORT_TIMEOUT, "the next skep process removes the container", || {
            debug_containers().is_empty()
        });
        lab.docker(1, &["service", "rm", &name]);
    }
}
