//! Tests node access: directly over SSH, through a manager, and with dial-stdio.

use std::{
    fs,
    process::Command,
    time::{Duration, Instant},
};

use serde_json::Value;

use super::{
    lab::{Lab, wait},
    reach::{Ssh, keygen},
    tui::{LATER, SOON},
};

/// Writes a config file with `general` under `[nodes]` and per-node overrides from `own`, and
/// returns its path. Each node needs its own socket path because all nodes share one file system.
pub fn config(ssh: &Ssh, lab: &Lab, general: &str, own: &[(u32, &str)]) -> String {
    let mut text = format!("[nodes]\n{general}\n");
    for node in 1..=5 {
        let ways = own.iter().filter(|(n, _)| *n == node).map(|(_, way)| *way);
        let ways = ways.collect::<Vec<_>>().join("\n");
        let socket = lab.path(&format!("n{node}/docker.sock"));
        let socket = format!("socket = \"{}\"", socket.display());
        let socket = if ways.contains("socket") { "" } else { &socket };
        text += &format!("[nodes.node{node}]\n{socket}\n{ways}\n");
    }
    let file = ssh.path("skep.toml");
    fs::write(&file, text).unwrap();
    file.display().to_string()
}

/// Runs `skep nodes --json` and returns the nodes sorted by hostname.
fn nodes(ssh: &Ssh, config: &str, endpoint: &str) -> Vec<Value> {
    let (code, text) = ssh.skep(&["--config", config, "-H", endpoint, "nodes", "--json"]);
    let json: Value = serde_json::from_str(&text).unwrap_or_else(|e| panic!("{e}: {text}"));
    assert_eq!(code, 0, "{text}");
    let mut nodes = json["nodes"].as_array().expect("nodes should be an array").clone();
    nodes.sort_by_key(|node| node["hostname"].to_string());
    assert_eq!(nodes.len(), 5, "{text}");
    nodes
}

fn is_reached(node: &Value, how: &str) {
    assert_eq!(node["reach"], how, "{node:#}");
    for fact in ["engine", "kernel", "os", "arch", "storage", "cgroup"] {
        assert!(node[fact].is_string(), "{fact}: {node:#}");
    }
    for fact in ["load1", "mem_total", "mem_available", "disk_total", "disk_free", "uptime_s"] {
        assert!(node[fact].as_f64().is_some_and(|n| n >= 0.0), "{fact}: {node:#}");
    }
    assert!(node["mem_total"].as_u64() > node["mem_available"].as_u64(), "{node:#}");
    assert!(node["disk_total"].as_u64() > node["disk_free"].as_u64(), "{node:#}");
}

/// Replaces the sshd config that all nodes share and makes them reload it.
fn sshd(lab: &Lab, text: &str) {
    let config = lab.path("sshd_config");
    fs::write(&config, text).unwrap();
    let listener = format!("^sshd: /usr/sbin/sshd -f {}", config.display());
    let told = Command::new("pkill").args(["-HUP", "-f", &listener]).status();
    assert!(told.unwrap().success());
}

pub fn by_command(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let direct = "ssh = \"root@{addr}\"";
    let all = config(&ssh, lab, direct, &[]);
    let found = nodes(&ssh, &all, &lab.endpoint(1));
    is_reached(&found[0], "local");
    found[1..].iter().for_each(|node| is_reached(node, "ssh"));
    for ((host, version), node) in lab.versions().iter().zip(&found) {
        let engine = node["engine"].as_str().unwrap_or_default();
        assert!(node["hostname"] == **host && engine.starts_with(version), "{host}: {node:#}");
    }
    ssh.nothing_left();

    // Jumping through the manager needs only one login there, regardless of the number of nodes.
    let through = config(&ssh, lab, "jump = true", &[]);
    let before = lab.logins(1);
    nodes(&ssh, &through, &lab.ssh(1)).iter().for_each(|node| is_reached(node, "ssh"));
    assert_eq!(lab.logins(1), before + 1);
    ssh.nothing_left();

    // Try a key that forbids forwarding, then an sshd that allows one session per connection.
    let plain = ssh.path("plain");
    keygen(&["-t", "ed25519", "-N", "", "-f", &plain.display().to_string()]);
    let authorized = lab.path("authorized_keys");
    let keys = fs::read_to_string(&authorized).unwrap();
    let public = fs::read_to_string(ssh.path("plain.pub")).unwrap();
    fs::write(&authorized, format!("{keys}no-port-forwarding {public}")).unwrap();
    let users = fs::read_to_string(ssh.path("config")).unwrap();
    let host = format!(
        "Host nofwd\n  HostName {}\n  User root\n  IdentityFile {}\n  IdentitiesOnly yes\n  UserKnownHostsFile {}\n",
        lab.address(4),
        plain.display(),
        ssh.path("known").display()
    );
    fs::write(ssh.path("config"), host + &users).unwrap();
    let stdio = config(&ssh, lab, direct, &[(4, "ssh = \"nofwd\"")]);
    is_reached(&nodes(&ssh, &stdio, &lab.endpoint(1))[3], "ssh");
    fs::write(&authorized, keys).unwrap();
    let daemon = fs::read_to_string(lab.path("sshd_config")).unwrap();
    sshd(lab, &format!("{daemon}MaxSessions 1\n"));
    nodes(&ssh, &all, &lab.endpoint(1))[1..].iter().for_each(|node| is_reached(node, "ssh"));
    sshd(lab, &daemon);

    // If two nodes' addresses are swapped, both connections are rejected and reported.
    let (two, three) = (lab.path("n2/docker.sock"), lab.path("n3/docker.sock"));
    let way = |node: u32, socket: &std::path::Path| {
        format!("ssh = \"root@{}\"\nsocket = \"{}\"", lab.address(node), socket.display())
    };
    let (to_three, to_two) = (way(3, &three), way(2, &two));
    let swapped = config(&ssh, lab, direct, &[(2, &to_three), (3, &to_two)]);
    let found = nodes(&ssh, &swapped, &lab.endpoint(1));
    for (node, other) in [(&found[1], "node3"), (&found[2], "node2")] {
        let why = node["why"].as_str().unwrap_or_default();
        assert!(node["reach"] == "none" && node["load1"].is_null(), "{node:#}");
        assert!(why.contains(&format!("but reached node {other}")), "{why}");
    }
    is_reached(&found[3], "ssh");

    // The text output reports the mismatch too.
    let args = ["--config", &swapped, "-H", &lab.endpoint(1), "nodes"];
    let (code, text) = ssh.skep(&args);
    assert!(code == 0 && text.contains("ENGINE") && text.contains("but reached node"), "{text}");
    let (code, text) = ssh.skep(&["-H", &lab.endpoint(1), "nodes", "--login"]);
    assert!(code == 1 && text.contains("requires stdin to be a terminal"), "{text}");
    ssh.nothing_left();
}

pub fn on_screen(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let direct = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let before: Vec<usize> = (1..=5).map(|node| lab.logins(node)).collect();
    let mut tui = ssh.open(&["--config", &direct, "-H", &lab.endpoint(1)]);
    tui.shows(SOON, "● live");
    for key in ["1", "2", "4", "5", "7", "8"] {
        tui.keys(key);
        tui.shows(SOON, "skep");
    }
    let now: Vec<usize> = (1..=5).map(|node| lab.logins(node)).collect();
    assert_eq!(now, before, "other views should not log in to nodes");
    // The Nodes view logs in to every configured node, and the describe page shows its metrics.
    tui.keys("3");
    tui.shows(SOON, "Nodes 5");
    wait(SOON, "skep has logged in to every node", || {
        (2..=5).all(|node| lab.logins(node) > before[node as usize - 1])
    });
    assert_eq!(lab.logins(1), before[0], "the connected manager needs no SSH login");
    tui.keys("/node4\rd");
    tui.line(SOON, &["access", "ssh, forwarded socket"]);
    tui.line(SOON, &["memory used", "GiB", "free"]);
    tui.line(SOON, &["disk used", "free"]);
    let begun = Instant::now();
    lab.run(&["cut", "4"]);
    tui.line(LATER, &["access", "none:"]);
    let told = begun.elapsed();
    println!("        lost node reported after {:.1} s", told.as_secs_f64());
    assert!(told < Duration::from_secs(15), "{told:?}");
    lab.run(&["heal", "4"]);
    let back = tui.line(LATER, &["access", "ssh, forwarded socket"]);
    println!("        reachable {:.1} s after the network was restored", back.as_secs_f64());
    // Restart only the engine. The SSH connection stays up while the socket is unresponsive.
    lab.restart_engine(4);
    tui.line(LATER, &["access", "ssh, forwarded socket"]);
    tui.line(LATER, &["memory used", "GiB", "free"]);
    let killed = Command::new("kill").args(["-9", &tui.pid().to_string()]).status();
    assert!(killed.unwrap().success());
    ssh.nothing_left();
    wait(LATER, "node4 is ready", || {
        let args = ["node", "inspect", "node4", "--format", "{{.Status.State}}"];
        lab.try_docker(1, &args).stdout.trim_ascii() == b"ready"
    });
}

pub fn causes(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let direct = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let hog = "a=$(yes | head -c 200000000); sleep 100";
    let create = |name: &str, node: &str, more: &[&str]| {
        let place = format!("node.hostname=={node}");
        let start = ["service", "create", "--detach", "--no-resolve-image", "--name", name];
        let how = ["--restart-delay", "1s", "--constraint", &place];
        lab.docker(1, &[&start[..], &how, more].concat());
    };
    let limit = ["--limit-memory", "8m", "lab/app:1.0", "sh", "-c", hog];
    create("near", "node1", &limit);
    create("far", "node4", &limit);
    let check = ["--health-cmd", "echo db unreachable; exit 1", "--health-interval", "1s"];
    let check = [&check[..], &["--health-retries", "1", "lab/app:1.0", "sleep", "1000"]].concat();
    create("sick", "node1", &check);
    let mut tui = ssh.open(&["--config", &direct, "-H", &lab.endpoint(1)]);
    tui.shows(SOON, "● live");
    // Exact causes are available for the connected manager without a login. For other nodes, they
    // are available only after the user has viewed the node.
    tui.keys("7");
    tui.line(LATER, &["near", "out of memory"]);
    tui.line(LATER, &["sick", "check output: db unreachable"]);
    tui.line(LATER, &["far", "exit 137", "limit", "8 MiB"]);
    tui.keys("3/node4\rd");
    tui.line(SOON, &["access", "ssh, forwarded socket"]);
    tui.keys("\x1b");
    tui.shows(SOON, "Nodes 1/5");
    tui.keys("7");
    tui.line(LATER, &["far", "out of memory"]);
    tui.quit();
    // One-shot commands query the connected manager's engine, and other nodes only if configured.
    let at = lab.endpoint(1);
    for command in ["check", "report"] {
        let look = |config: &[&str]| ssh.skep(&[config, &["-H", &at, command]].concat()).1;
        let says = |text: &str, name: &str, what: &str| {
            text.lines().any(|line| line.contains(name) && line.contains(what))
        };
        let own = look(&[]);
        assert!(says(&own, "near", "out of memory"), "{own}");
        assert!(says(&own, "sick", "check output: db unreachable"), "{own}");
        assert!(says(&own, "far", "possibly at its memory limit"), "{own}");
        let all = look(&["--config", &direct]);
        assert!(says(&all, "far", "out of memory") && says(&all, "near", "out of memory"), "{all}");
    }
    lab.docker(1, &["service", "rm", "near", "far", "sick"]);
    ssh.nothing_left();
}
