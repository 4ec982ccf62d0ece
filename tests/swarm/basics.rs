//! The basics: showing a cluster, endpoint errors, read-only mode, hostile text and the terminal.

use std::process::Command;

use crate::{
    lab::{Lab, open_tui},
    support::{binary, skep, wait},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
};

pub fn shows_nodes_and_services(lab: &Lab) {
    lab.create_web_service();
    for node in 1..=3 {
        let mut tui = open_tui(lab, node);
        tui.wait_for_text(SHORT_TIMEOUT, "nodes 5/5");
        tui.wait_for_text(SHORT_TIMEOUT, "managers 3/3");
        tui.wait_for_line(SHORT_TIMEOUT, &["web", "3/3", "app:1.0"]);
        tui.keys("3");
        tui.wait_for_text(SHORT_TIMEOUT, "Nodes 5");
        // At the default width, the load and disk columns take the place of the engine version.
        tui.resize(160, 45);
        for (name, engine) in &lab.versions() {
            tui.wait_for_line(SHORT_TIMEOUT, &[name, engine, "ready", "active"]);
        }
        tui.wait_for_line(SHORT_TIMEOUT, &["leader"]);
        tui.keys("1/web\rd");
        tui.wait_for_text(SHORT_TIMEOUT, "3 of 3 running");
        tui.keys("\x1by");
        tui.wait_for_text(SHORT_TIMEOUT, "DB_PASSWORD=<hidden>");
        assert!(!tui.screen().contains("hunter2"), "the password should be hidden");
        tui.keys("\x1b");
        // The name is copied to the terminal's clipboard with OSC 52.
        tui.keys("cn");
        tui.wait_for_text(SHORT_TIMEOUT, "Asked the terminal to copy web");
        let copy_sequence = b"\x1b]52;c;d2Vi";
        // The escape sequence may arrive after the frame that shows the toast.
        tui.wait_until(SHORT_TIMEOUT, "the name is sent to the clipboard", |_| {
            tui.raw().windows(copy_sequence.len()).any(|w| w == copy_sequence)
        });
        tui.quit();
    }
    let (code, text) = skep(&["-H", &lab.endpoint(1), "snapshot", "--json"]);
    let json: serde_json::Value = serde_json::from_str(&text).expect("the snapshot should be JSON");
    assert_eq!(code, 0);
    assert_eq!(json["clusters"][0]["nodes"].as_array().map(Vec::len), Some(5));
    assert_eq!(skep(&["-H", &lab.endpoint(1), "check"]).0, 0);
}

pub fn reports_endpoint_errors(lab: &Lab) {
    let manager = format!("{}:2377", lab.address(1));
    for (args, code, expected_text) in [
        (vec!["-H", "unix:///no/such.sock", "check"], 3, "no such socket"),
        (vec!["-H", "tcp://127.0.0.1:9", "check"], 3, "connection refused"),
        (vec!["-H", &lab.endpoint(4), "check"], 3, "this node is a worker"),
        (vec!["-H", &lab.endpoint(4), "check"], 3, &manager),
        (vec!["-H", "ftp://nonsense", "check"], 64, "not a valid endpoint"),
        (vec!["--nonsense"], 64, "--nonsense"),
        (vec!["-H", &lab.endpoint(1)], 1, "skep snapshot"),
    ] {
        let (actual_code, text) = skep(&args);
        assert!(
            actual_code == code && text.contains(expected_text),
            "{args:?}: exit {actual_code}\n{text}"
        );
    }
    // Test a plain tcp:// endpoint by relaying it to a manager's socket.
    let path = lab.endpoint(1).replace("unix://", "");
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("failed to bind a port");
    let port = listener.local_addr().expect("failed to get the local address").port();
    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let Ok(engine) = std::os::unix::net::UnixStream::connect(&path) else { continue };
            let mut client_reader = client.try_clone().expect("failed to clone the socket");
            let mut engine_reader = engine.try_clone().expect("failed to clone the socket");
            let mut engine_writer = engine;
            let mut client_writer = client;
            std::thread::spawn(move || std::io::copy(&mut client_reader, &mut engine_writer));
            std::thread::spawn(move || std::io::copy(&mut engine_reader, &mut client_writer));
        }
    });
    let (code, text) = skep(&["-H", &format!("tcp://127.0.0.1:{port}"), "snapshot"]);
    assert!(code == 0 && text.contains("node5"), "{text}");
}

pub fn shows_external_changes(lab: &Lab) {
    lab.create_web_service();
    let mut tui = open_tui(lab, 3);
    tui.wait_for_line(SHORT_TIMEOUT, &["web", "3/3"]);
    // Make the change through a manager that skep is not connected to.
    lab.docker(2, &["service", "scale", "--detach", "web=4"]);
    let latency = tui.wait_for_line(SHORT_TIMEOUT, &["web", "/4"]);
    crate::report_time("change on screen", latency);
    tui.wait_for_line(LONG_TIMEOUT, &["web", "4/4"]);
    tui.wait_for_text(SHORT_TIMEOUT, "replicas 3 → 4");
    tui.wait_for_line(SHORT_TIMEOUT, &[" .4 ", "running"]);
    lab.docker(2, &["service", "scale", "--detach", "web=3"]);
    tui.wait_for_line(LONG_TIMEOUT, &["web", "3/3"]);
    // A crash emits no event on the manager, so skep detects it by comparing task lists.
    let id = lab.docker(
        1,
        &[
            "service",
            "ps",
            "web",
            "-q",
            "--filter",
            "name=web.1",
            "--filter",
            "desired-state=running",
        ],
    );
    let host =
        lab.docker(1, &["inspect", id.lines().next().unwrap_or(""), "--format", "{{.NodeID}}"]);
    let host = lab.docker(1, &["node", "inspect", &host, "--format", "{{.Description.Hostname}}"]);
    let node: u32 = host.trim_start_matches("node").parse().expect("the hostname should be nodeN");
    let container = lab.docker(node, &["ps", "-q", "--filter", "name=web.1."]);
    // Longer events are shortened in the Overview, so they are read in their own view.
    tui.keys("5");
    lab.docker(node, &["kill", &container]);
    let latency = tui.wait_for_line(SHORT_TIMEOUT, &["web.1", "running → failed"]);
    crate::report_time("change on screen", latency);
    lab.wait_for_replicas("web", "3");
    // A drain appears in both the nodes pane and the events.
    tui.keys("1");
    lab.docker(2, &["node", "update", "--availability", "drain", "node4"]);
    let latency = tui.wait_for_line(SHORT_TIMEOUT, &["node4", "drain"]);
    crate::report_time("change on screen", latency);
    tui.keys("5");
    tui.wait_for_text(SHORT_TIMEOUT, "availability active → drain");
    lab.docker(2, &["node", "update", "--availability", "active", "node4"]);
    tui.wait_for_line(SHORT_TIMEOUT, &["node4", "drain → active"]);
    tui.quit();
}

pub fn read_only_rejects_changes(lab: &Lab) {
    lab.create_web_service();
    let version = lab.inspect("web", "{{.Version.Index}}");
    let mut tui = Tui::start(80, 24, &["--read-only", "-H", &lab.endpoint(1)]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.wait_for_text(SHORT_TIMEOUT, " RO ");
    tui.select_service("web");
    for key in ["s", "u", "r", "f"] {
        tui.keys(key);
        tui.wait_for_text(SHORT_TIMEOUT, "Read-only: changes are disabled");
    }
    assert!(!tui.screen().contains("Plan"), "{}", tui.screen());
    tui.quit();
    assert_eq!(lab.inspect("web", "{{.Version.Index}}"), version);
}

pub fn sanitizes_labels_and_logs(lab: &Lab) {
    let script = r"while true; do printf '\033]0;pwned\007\033[31mred\033[2J\000nul\tend \342\200\256rtl\n'; sleep 0.3; done";
    lab.docker(
        1,
        &[
            "service",
            "create",
            "--detach",
            "--no-resolve-image",
            "--name",
            "hostile",
            "--stop-grace-period",
            "1s",
            "--label",
            "evil=\u{1b}]0;pwned\u{7}\u{1b}[2J",
            "lab/app:1.0",
            "sh",
            "-c",
            script,
        ],
    );
    lab.wait_for_replicas("hostile", "1");
    let mut tui = open_tui(lab, 1);
    tui.select_service("hostile");
    tui.keys("d");
    tui.wait_for_text(SHORT_TIMEOUT, "evil=␛]0;pwned␇");
    tui.keys("\x1b");
    tui.keys("l");
    tui.wait_for_text(SHORT_TIMEOUT, "Logs of hostile");
    // Colors are preserved. Other control sequences are removed or made visible.
    tui.wait_for_text(LONG_TIMEOUT, "red␀nul end rtl");
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    // Skip the output before the alternate screen, where skep queries the background color.
    let output = tui.raw();
    let enter_alternate_screen = b"\x1b[?1049h";
    let start = output
        .windows(enter_alternate_screen.len())
        .position(|w| w == enter_alternate_screen)
        .expect("skep should enter the alternate screen");
    let raw = &output[start..];
    for forbidden in [&b"\x1b]0;"[..], b"\x07", b"\x1b[31mred", b"\x00", "\u{202e}".as_bytes()] {
        assert!(
            !raw.windows(forbidden.len()).any(|w| w == forbidden),
            "{forbidden:?} reached the terminal"
        );
    }
    tui.quit();
    lab.docker(1, &["service", "rm", "hostile"]);
}

/// Twelve 9 KB environment variables make each task larger than one chunk of the response.
pub fn decodes_large_tasks(lab: &Lab) {
    let value = "x{\"[".repeat(2_250);
    let mut extra_args = Vec::new();
    for i in 0..12 {
        extra_args.extend(["--env".to_owned(), format!("V{i}={value}")]);
    }
    let extra_args: Vec<&str> = extra_args.iter().map(String::as_str).collect();
    lab.service("large", 2, &extra_args);
    lab.wait_for_replicas("large", "2");
    let (code, output) = skep(&["-H", &lab.endpoint(1), "snapshot", "--json"]);
    assert_eq!(code, 0, "{output}");
    let snapshot: serde_json::Value =
        serde_json::from_str(&output).expect("the snapshot should be JSON");
    let tasks =
        snapshot["clusters"][0]["tasks"].as_array().expect("tasks should be an array").iter();
    let running = tasks.filter(|t| t["service"] == "large" && t["state"] == "running").count();
    assert_eq!(running, 2, "{output}");
    let mut tui = open_tui(lab, 1);
    tui.keys("2");
    tui.select_service("large");
    tui.keys("\r");
    tui.wait_for_text(SHORT_TIMEOUT, "Tasks of large");
    tui.wait_for_line(SHORT_TIMEOUT, &[" .2 ", "running"]);
    tui.quit();
    lab.docker(1, &["service", "rm", "large"]);
}

pub fn handles_any_terminal_size(lab: &Lab) {
    lab.create_web_service();
    let mut tui = open_tui(lab, 1);
    for (cols, rows) in [(80, 24), (59, 15), (1, 1), (20, 5), (240, 70), (100, 26), (80, 24)] {
        tui.resize(cols, rows);
        for key in ["1", "2", "3", "4", "5", "6", "7", "?", "\x1b", "1", "d", "\x1b", ":", "\x1b"] {
            tui.keys(key);
        }
    }
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    // On a busy machine, the last Esc may have combined with the following key.
    tui.keys("1");
    tui.wait_for_line(SHORT_TIMEOUT, &["web", "3/3"]);
    tui.quit();
}

pub fn restores_terminal_on_signals(lab: &Lab) {
    for signal in ["TERM", "HUP"] {
        let mut tui = open_tui(lab, 1);
        assert!(tui.in_alternate_screen());
        let pid = tui.pid().to_string();
        Command::new("kill")
            .args([&format!("-{signal}"), &pid])
            .status()
            .expect("failed to run kill");
        tui.wait_for_exit(SHORT_TIMEOUT);
        assert!(!tui.in_alternate_screen(), "SIG{signal} should restore the terminal");
    }
    // Suspending requires a parent shell, because an orphaned process group ignores SIGTSTP.
    let mut tui = Tui::shell(120, 40);
    tui.keys(&format!("{} -H {}\r", binary(), lab.endpoint(1)));
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    tui.keys("\x1a");
    tui.wait_for_text(SHORT_TIMEOUT, "Stopped");
    assert!(!tui.in_alternate_screen(), "Ctrl-Z should restore the terminal");
    tui.keys("fg\r");
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    assert!(tui.in_alternate_screen());
    tui.keys("q");
    wait(SHORT_TIMEOUT, "skep has restored the terminal", || !tui.in_alternate_screen());
    // The shell works normally, which shows that raw mode is off.
    tui.keys("echo still-$((40+2))\r");
    tui.wait_for_text(SHORT_TIMEOUT, "still-42");
}
