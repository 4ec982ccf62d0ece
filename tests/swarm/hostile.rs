//! Tests a worker with a malicious hostname. The worker's owner controls the name, and every
//! manager reports it.

use std::{process::Command, time::Duration};

use super::{
    harm::{find_unsafe_output, strip_allowed_sequences},
    lab::{Lab, open_tui},
    support::wait,
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT, Tui},
};

/// A hostname with sequences that set the title, the clipboard and colors (in C0 and C1 form),
/// followed by DEL, a bidirectional override and a zero-width space.
const NAME: &str =
    "evil\u{1b}]0;pwned\u{7}\u{1b}]52;c;cHduZWQ=\u{7}\u{1b}[7777m\u{9b}7777m\u{7f}\u{202e}\u{200b}";
const NODE: u32 = 5;

/// Sets the hostname inside the node's UTS namespace.
fn set_hostname(lab: &Lab, name: &str) {
    let dockerd_pattern = format!("^dockerd --data-root {}/n{NODE}/data", lab.path("").display());
    let dockerd_pattern = dockerd_pattern.replace("//", "/");
    let found =
        Command::new("pgrep").args(["-f", &dockerd_pattern]).output().expect("failed to run pgrep");
    let pid = String::from_utf8_lossy(&found.stdout).lines().next().map(str::to_owned);
    let write = "printf %s \"$0\" > /proc/sys/kernel/hostname";
    let status = Command::new("nsenter")
        .args([
            "--target",
            &pid.expect("dockerd should be running"),
            "--uts",
            "sh",
            "-c",
            write,
            name,
        ])
        .status();
    assert!(status.expect("failed to run nsenter").success());
}

pub fn hostname_is_sanitized(lab: &Lab) {
    let id = lab.docker(1, &["node", "ls", "--quiet", "--filter", &format!("name=node{NODE}")]);
    let reported_hostname =
        || lab.docker(1, &["node", "inspect", id.trim(), "--format", "{{.Description.Hostname}}"]);
    set_hostname(lab, NAME);
    // A node reports its description every 20 seconds.
    wait(Duration::from_secs(60), "the Swarm reports the new hostname", || {
        reported_hostname().contains("pwned")
    });
    let constraint = format!("node.id=={}", id.trim());
    let script = r"while true; do printf 'hi\033]0;pwned\007\n'; sleep 0.3; done";
    lab.docker(
        1,
        &[
            "service",
            "create",
            "--detach",
            "--no-resolve-image",
            "--name",
            "harm",
            "--constraint",
            &constraint,
            "--stop-grace-period",
            "1s",
            "lab/app:1.0",
            "sh",
            "-c",
            script,
        ],
    );
    lab.wait_for_replicas("harm", "1");
    let host = lab.endpoint(1);
    wait(SHORT_TIMEOUT, "the log has lines", || {
        let mut tui = Tui::start(200, 50, &["-H", &host, "logs", "harm", "--tail", "3"]);
        tui.wait_for_exit(LONG_TIMEOUT);
        let text = String::from_utf8(tui.raw()).expect("UTF-8");
        assert_eq!(find_unsafe_output(&text), None);
        text.contains("harm.1@evil␛]0;pwned␇") && text.contains("| hi")
    });
    for args in [
        &["logs", "harm", "--tail", "3", "--json"][..],
        &["snapshot"],
        &["snapshot", "--json"],
        &["report"],
    ] {
        let args: Vec<&str> = [&["-H", &host], args].concat();
        let mut tui = Tui::start(200, 50, &args);
        tui.wait_for_exit(LONG_TIMEOUT);
        let text = String::from_utf8(tui.raw()).expect("UTF-8");
        assert!(text.contains("evil"), "{args:?}: {text}");
        // The progress line of the report ends by erasing itself.
        let text = text.replace("\rReading logs", "").replace("\r\x1b[K", "").replace("\x1b[K", "");
        assert_eq!(find_unsafe_output(&text), None, "{args:?}");
    }
    let mut tui = open_tui(lab, 1);
    tui.keys("3");
    tui.wait_for_line(SHORT_TIMEOUT, &["evil␛", "worker", "ready"]);
    tui.keys("4");
    tui.wait_for_line(SHORT_TIMEOUT, &["harm.1", "evil␛"]);
    let raw = tui.output_so_far();
    assert_eq!(find_unsafe_output(&strip_allowed_sequences(&raw).replace("pwned", "")), None);
    tui.quit();
}
