//! Tests looking inside a volume, by each route and on each engine version.

use std::fs;

use serde_json::{Value, json};

use super::{lab::Lab, node_reach::config, reach::Ssh, support::leading_json, tui::LONG_TIMEOUT};

const FILL: &str = "cd /v; busybox mkdir -m 700 dir; echo 'user = ada' >dir/app.conf; \
    echo 'password = hunter2' >>dir/app.conf; echo a >'new\nline $(x)'; busybox ln -s /usr out; \
    busybox ln -s .. dir/up; busybox mkfifo fifo; busybox chown -R 70:71 dir";

fn fill(lab: &Lab, node: u32, volume: &str) {
    let mount = format!("{volume}:/v");
    lab.docker(
        node,
        &["run", "--rm", "--network=none", "-v", &mount, "lab/app:1.0", "sh", "-c", FILL],
    );
}

/// Returns the label of a helper whose skep ran on this host and has exited.
fn dead_owner() -> String {
    let mut process = std::process::Command::new("true").spawn().unwrap();
    process.wait().unwrap();
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap();
    let namespace =
        std::os::unix::fs::MetadataExt::ino(&fs::metadata("/proc/self/ns/pid").unwrap());
    format!("skep.helper={}@{boot:.8}.{namespace}/1", process.id())
}

pub fn lists_and_copies_without_following_links(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    // A socket gives no shell on its node, so these nodes need a helper container.
    let sockets = [1, 2, 3].map(|node| format!("endpoint = \"{}\"", lab.endpoint(node)));
    let with_sockets = [(1, &*sockets[0]), (2, &*sockets[1]), (3, &*sockets[2])];
    let config = config(&ssh, lab, "ssh = \"root@{addr}\"", &with_sockets);
    let endpoint = lab.endpoint(1);
    let skep = |line: &str| {
        let start = ["--config", &config, "-H", &endpoint, "volume"];
        ssh.skep(&Vec::from_iter(start.into_iter().chain(line.split(' '))))
    };

    for node in 1..=4 {
        fill(lab, node, "browsed");
        lab.docker(
            node,
            &["create", "--label", &dead_owner(), "-v", "browsed:/v", "lab/app:1.0", "sh"],
        );

        let (code, text) = skep(&format!("files browsed --node node{node} --json"));
        assert_eq!(code, 0, "{text}");
        assert!(!text.contains("reading up to"), "node{node} should list by itself: {text}");
        let files = leading_json(&text)["files"].take();
        let summary =
            |file: &Value| json!([file["name"], file["type"], file["size_bytes"], file["uid"]]);
        let expected = json!([
            ["dir", "directory", null, 70],
            ["fifo", "special", null, 0],
            ["new\nline $(x)", "file", 2, 0],
            ["out", "link", null, 0],
        ]);
        assert_eq!(Value::from_iter(files.as_array().unwrap().iter().map(summary)), expected);

        for path in ["out", "out/bin", "dir/up/dir"] {
            let (code, text) = skep(&format!("files browsed:/{path} --node node{node}"));
            assert!(code == 1 && text.contains("symbolic link"), "{path} on node{node}: {text}");
        }
        let local = tempfile::tempdir().unwrap();
        let (code, text) =
            skep(&format!("cp browsed:/dir {} --node node{node}", local.path().display()));
        assert_eq!(code, 0, "{text}");
        assert!(fs::read_to_string(local.path().join("dir/app.conf")).unwrap().contains("hunter2"));
        assert!(local.path().join("dir/up").is_symlink());

        assert_eq!(skep(&format!("files unbrowsed --node node{node}")).0, 1);
        assert_eq!(lab.docker(node, &["volume", "ls", "-qf", "name=browsed"]), "browsed");
        assert_eq!(lab.docker(node, &["ps", "-aqf", "label=skep.helper"]), "");
        assert_eq!(lab.docker(node, &["images", "--quiet", "skep-helper"]), "");
    }
    let (code, text) = skep("files browsed");
    assert!(code == 1 && text.contains("node1, node2, node3, node4"), "{text}");

    // node1 previews a file from the engine's archive, and node4 from a shell.
    for (node, keys) in [("node1", "g\r"), ("node4", "G\r")] {
        let mut tui = ssh.open(&["--config", &config, "-H", &endpoint, "--view", "volumes"]);
        tui.wait_for_line(LONG_TIMEOUT, &["browsed", "node1 node2 node3 node4"]);
        tui.keys("/browsed\r\x0f");
        tui.wait_for_text(LONG_TIMEOUT, "Files of browsed");
        tui.keys(keys);
        tui.wait_for_text(LONG_TIMEOUT, &format!("browsed on {node}"));
        tui.wait_for_line(LONG_TIMEOUT, &["dir/", "70:71", "0700"]);
        tui.keys("\r");
        tui.wait_for_text(LONG_TIMEOUT, "app.conf");
        tui.keys("\r");
        tui.wait_for_text(LONG_TIMEOUT, "user = ada");
        assert!(!tui.screen().contains("hunter2"));
        tui.keys("7");
        tui.quit();
    }
    for node in 1..=4 {
        lab.docker(node, &["volume", "rm", "browsed"]);
    }
    ssh.assert_no_leftovers();
}
