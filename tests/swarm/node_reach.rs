//! Tests node access: directly over SSH, through a manager, and with dial-stdio.

use std::{fs, process::Command, time::Instant};

use serde_json::Value;

use super::{
    lab::Lab,
    reach::{Ssh, keygen},
    support::{poll, wait},
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT},
};

/// Writes a config file with `defaults` under `[nodes]` and per-node overrides from `overrides`,
/// and returns its path. Each node needs its own socket path because all nodes share
/// one file system.
pub fn config(ssh: &Ssh, lab: &Lab, defaults: &str, overrides: &[(u32, &str)]) -> String {
    let mut text = format!("[nodes]\n{defaults}\n");
    if crate::setting("SKEP_VIA_SWARM") == Some(1) {
        // Nothing listens on this port.
        text = text.replace("root@{addr}", "root@{addr}:1") + "via_swarm = true\n";
        // A helper needs the image of some service. This one may exist already.
        let create = "service create -d --no-resolve-image --name idle --replicas 0 lab/app:1.0";
        lab.try_docker(1, &Vec::from_iter(create.split(' ')));
    }
    for node in 1..=5 {
        let settings = overrides.iter().filter(|(n, _)| *n == node).map(|(_, setting)| *setting);
        let settings = settings.collect::<Vec<_>>().join("\n");
        let socket = lab.path(&format!("n{node}/docker.sock"));
        let socket = format!("socket = \"{}\"", socket.display());
        let socket = if settings.contains("socket") { "" } else { &socket };
        text += &format!("[nodes.node{node}]\n{socket}\n{settings}\n");
    }
    let file = ssh.path("skep.toml");
    fs::write(&file, text).unwrap();
    file.display().to_string()
}

/// Runs `skep nodes --json` and returns the nodes sorted by hostname.
fn nodes(ssh: &Ssh, config_path: &str, endpoint: &str) -> Vec<Value> {
    let (code, text) = ssh.skep(&["--config", config_path, "-H", endpoint, "nodes", "--json"]);
    let json: Value = serde_json::from_str(&text).unwrap_or_else(|e| panic!("{e}: {text}"));
    assert_eq!(code, 0, "{text}");
    let mut nodes = json["nodes"].as_array().expect("nodes should be an array").clone();
    nodes.sort_by_key(|node| node["hostname"].to_string());
    assert_eq!(nodes.len(), 5, "{text}");
    nodes
}

fn assert_reachable(node: &Value, transport: &str) {
    assert_eq!(node["reach"], transport, "{node:#}");
    for field in ["engine", "kernel", "os", "arch", "storage", "cgroup"] {
        assert!(node[field].is_string(), "{field}: {node:#}");
    }
    for field in ["load1", "mem_total", "mem_available", "disk_total", "disk_free", "uptime_s"] {
        assert!(node[field].as_f64().is_some_and(|n| n >= 0.0), "{field}: {node:#}");
    }
    assert!(node["mem_total"].as_u64() > node["mem_available"].as_u64(), "{node:#}");
    assert!(node["disk_total"].as_u64() > node["disk_free"].as_u64(), "{node:#}");
}

/// Replaces the sshd config that all nodes share and makes them reload it.
fn reload_sshd(lab: &Lab, text: &str) {
    let config_path = lab.path("sshd_config");
    fs::write(&config_path, text).unwrap();
    let listener = format!("^sshd: /usr/sbin/sshd -f {}", config_path.display());
    let status = Command::new("pkill").args(["-HUP", "-f", &listener]).status();
    assert!(status.unwrap().success());
}

pub fn command_reaches_every_node(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let direct = "ssh = \"root@{addr}\"";
    let all = config(&ssh, lab, direct, &[]);
    let found = nodes(&ssh, &all, &lab.endpoint(1));
    assert_reachable(&found[0], "local");
    found[1..].iter().for_each(|node| assert_reachable(node, "ssh"));
    for ((host, version), node) in lab.versions().iter().zip(&found) {
        let engine = node["engine"].as_str().unwrap_or_default();
        assert!(node["hostname"] == **host && engine.starts_with(version), "{host}: {node:#}");
    }
    ssh.assert_no_leftovers();

    // Jumping through the manager needs only one login there, regardless of the number of nodes.
    let jump_config = config(&ssh, lab, "jump = true", &[]);
    let before = lab.login_count(1);
    nodes(&ssh, &jump_config, &lab.ssh_endpoint(1))
        .iter()
        .for_each(|node| assert_reachable(node, "ssh"));
    assert_eq!(lab.login_count(1), before + 1);
    ssh.assert_no_leftovers();

    // Try a key that forbids forwarding, then an sshd that allows one session per connection.
    let plain = ssh.path("plain");
    keygen(&["-t", "ed25519", "-N", "", "-f", &plain.display().to_string()]);
    let authorized = lab.path("authorized_keys");
    let keys = fs::read_to_string(&authorized).unwrap();
    let public = fs::read_to_string(ssh.path("plain.pub")).unwrap();
    fs::write(&authorized, format!("{keys}no-port-forwarding {public}")).unwrap();
    let ssh_config = fs::read_to_string(ssh.path("config")).unwrap();
    let host = format!(
        "Host nofwd\n  HostName {}\n  User root\n  IdentityFile {}\n  IdentitiesOnly yes\n  \
         UserKnownHostsFile {}\n",
        lab.address(4),
        plain.display(),
        ssh.path("known").display()
    );
    fs::write(ssh.path("config"), host + &ssh_config).unwrap();
    let stdio = config(&ssh, lab, direct, &[(4, "ssh = \"nofwd\"")]);
    assert_reachable(&nodes(&ssh, &stdio, &lab.endpoint(1))[3], "ssh");
    fs::write(&authorized, keys).unwrap();
    let sshd_config = fs::read_to_string(lab.path("sshd_config")).unwrap();
    reload_sshd(lab, &format!("{sshd_config}MaxSessions 1\n"));
    nodes(&ssh, &all, &lab.endpoint(1))[1..].iter().for_each(|node| assert_reachable(node, "ssh"));
    reload_sshd(lab, &sshd_config);

    // If two nodes' addresses are swapped, both connections are rejected and reported.
    let node2_socket = lab.path("n2/docker.sock");
    let node3_socket = lab.path("n3/docker.sock");
    let node_settings = |node: u32, socket: &std::path::Path| {
        format!("ssh = \"root@{}\"\nsocket = \"{}\"", lab.address(node), socket.display())
    };
    let node3_settings = node_settings(3, &node3_socket);
    let node2_settings = node_settings(2, &node2_socket);
    let swapped = config(&ssh, lab, direct, &[(2, &node3_settings), (3, &node2_settings)]);
    let found = nodes(&ssh, &swapped, &lab.endpoint(1));
    for (node, other) in [(&found[1], "node3"), (&found[2], "node2")] {
        let reason = node["why"].as_str().unwrap_or_default();
        assert!(node["reach"] == "none" && node["load1"].is_null(), "{node:#}");
        assert!(reason.contains(&format!("but reached node {other}")), "{reason}");
    }
    assert_reachable(&found[3], "ssh");

    // The text output reports the mismatch too.
    let args = ["--config", &swapped, "-H", &lab.endpoint(1), "nodes"];
    let (code, text) = ssh.skep(&args);
    assert!(code == 0 && text.contains("ENGINE") && text.contains("but reached node"), "{text}");
    let (code, text) = ssh.skep(&["-H", &lab.endpoint(1), "nodes", "--login"]);
    assert!(code == 1 && text.contains("requires stdin to be a terminal"), "{text}");
    ssh.assert_no_leftovers();
}

pub fn describe_page_recovers_from_outages(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let direct = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let before: Vec<usize> = (1..=5).map(|node| lab.login_count(node)).collect();
    // Skip the views that show usage, because they log in to nodes to sample it.
    let mut tui = ssh.open(&["--config", &direct, "-H", &lab.endpoint(1), "--view", "problems"]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    for key in ["5", "7", "8"] {
        tui.keys(key);
        tui.wait_for_text(SHORT_TIMEOUT, "skep");
    }
    for (node, before) in (1..).zip(&before) {
        assert_eq!(lab.login_count(node), *before, "unexpected login to node{node}");
    }
    // The Nodes view logs in to every configured node, and the describe page shows its metrics.
    tui.keys("3");
    tui.wait_for_text(SHORT_TIMEOUT, "Nodes 5");
    wait(SHORT_TIMEOUT, "skep has logged in to every node", || {
        (2..=5).all(|node| lab.login_count(node) > before[node as usize - 1])
    });
    assert_eq!(lab.login_count(1), before[0], "the connected manager needs no SSH login");
    tui.keys("/node4\rd");
    tui.wait_for_line(SHORT_TIMEOUT, &["access", "ssh, forwarded socket"]);
    tui.wait_for_line(SHORT_TIMEOUT, &["memory used", "GiB", "free"]);
    tui.wait_for_line(SHORT_TIMEOUT, &["disk used", "free"]);
    lab.run(&["cut", "4"]);
    let started_at = Instant::now();
    tui.wait_for_line(LONG_TIMEOUT, &["access", "none:"]);
    crate::report_time("lost node access", started_at.elapsed());
    lab.run(&["heal", "4"]);
    let recovery_time = tui.wait_for_line(LONG_TIMEOUT, &["access", "ssh, forwarded socket"]);
    println!(
        "        reachable {:.1} s after the network was restored",
        recovery_time.as_secs_f64()
    );
    // Restart only the engine. The SSH connection stays up while the socket is unresponsive.
    lab.restart_engine(4);
    tui.wait_for_line(LONG_TIMEOUT, &["access", "ssh, forwarded socket"]);
    tui.wait_for_line(LONG_TIMEOUT, &["memory used", "GiB", "free"]);
    let killed = Command::new("kill").args(["-9", &tui.pid().to_string()]).status();
    assert!(killed.unwrap().success());
    ssh.assert_no_leftovers();
}

pub fn engine_confirms_exit_causes(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let direct = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let memory_hog = "a=$(yes | head -c 200000000); sleep 100";
    let create = |name: &str, node: &str, extra_args: &[&str]| {
        let constraint = format!("node.hostname=={node}");
        let start = ["service", "create", "--detach", "--no-resolve-image", "--name", name];
        let options = ["--restart-delay", "1s", "--constraint", &constraint];
        lab.docker(1, &[&start[..], &options, extra_args].concat());
    };
    let limit = ["--limit-memory", "8m", "lab/app:1.0", "sh", "-c", memory_hog];
    create("near", "node1", &limit);
    create("far", "node4", &limit);
    let check = ["--health-cmd", "echo db unreachable; exit 1", "--health-interval", "1s"];
    let check = [&check[..], &["--health-retries", "1", "lab/app:1.0", "sleep", "1000"]].concat();
    create("sick", "node1", &check);
    // Skip the Overview, which logs in to every node with a running task to sample its usage.
    let tui = ssh.open(&["--config", &direct, "-H", &lab.endpoint(1), "--view", "problems"]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    // Problems logs in to every node that needs no prompt.
    tui.wait_for_line(LONG_TIMEOUT, &["near", "out of memory"]);
    tui.wait_for_line(LONG_TIMEOUT, &["sick", "check output: db unreachable"]);

    tui.wait_for_line(LONG_TIMEOUT, &["far", "out of memory"]);
    tui.quit();
    // `check` queries the connected manager's engine, and other nodes only if configured.
    let endpoint = lab.endpoint(1);
    for command in ["check", "report"] {
        // A command leaves out a node that is slow to respond, so the first output may
        // lack a cause.
        let wait_for_causes = |config_args: &[&str], far_cause: &str| {
            let causes = [
                ("near", "out of memory"),
                ("sick", "check output: db unreachable"),
                ("far", far_cause),
            ];
            poll(LONG_TIMEOUT, || {
                let (_, text) = ssh.skep(&[config_args, &["-H", &endpoint, command]].concat());
                let is_named = |(name, cause): &(&str, &str)| {
                    text.lines().any(|line| line.contains(name) && line.contains(cause))
                };
                causes.iter().all(is_named).then_some(()).ok_or(format!(
                    "for {causes:?}:
{text}"
                ))
            });
        };
        if command == "check" {
            wait_for_causes(&[], "possibly at its memory limit");
        }
        wait_for_causes(&["--config", &direct], "out of memory");
    }
    lab.docker(1, &["service", "rm", "near", "far", "sick"]);
    ssh.assert_no_leftovers();
}

pub fn manager_only_contacts_no_other_node_and_no_site(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let direct = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let endpoint = lab.endpoint(1);
    let create = |name: &str, node: &str, extra_args: &[&str]| {
        let constraint = format!("node.hostname=={node}");
        let start = ["service", "create", "--detach", "--no-resolve-image", "--name", name];
        let options =
            ["--restart-delay", "1s", "--stop-grace-period", "1s", "--constraint", &constraint];
        lab.docker(1, &[&start[..], &options, extra_args].concat());
    };
    // This server logs every connection, also one that sends nothing.
    let server = "while :; do nc -l -p 80 -e sh -c 'echo connection >/proc/1/fd/1; \
        printf \"HTTP/1.0 200 OK\\r\\n\\r\\n\"'; done";
    let site = ["--publish", "mode=host,published=8093,target=80", "--label", "skep.probe=/"];
    create("site", "node4", &[&site[..], &["lab/app:1.0", "sh", "-c", server]].concat());
    // A crash makes the diagnosis want the evidence on its node.
    create("crash", "node5", &["lab/app:1.0", "sh", "-c", "exit 137"]);
    lab.wait_for_replicas("site", "1");

    // sshd logs every connection, also one that doesn't log in.
    let sshd_log =
        |node: u32| fs::read_to_string(lab.path(&format!("n{node}/sshd.log"))).unwrap_or_default();
    let sshd_logs = || Vec::from_iter((2..=5).map(sshd_log));
    let site_connections =
        || lab.docker(1, &["service", "logs", "--raw", "site"]).matches("connection").count();
    let before = sshd_logs();

    let limited = ["--config", &direct, "-H", &endpoint, "--manager-only"];
    let wall = ssh.open(&[&limited[..], &["--wall"]].concat());
    let mut tui = ssh.open(&limited);
    wall.wait_for_text(LONG_TIMEOUT, "CRASHING");
    tui.wait_for_line(LONG_TIMEOUT, &["crash", "crash-looping"]);
    tui.keys("3");
    tui.wait_for_line(SHORT_TIMEOUT, &["No ", "manager-only"]);
    tui.keys("2%");
    tui.wait_for_text(SHORT_TIMEOUT, "MEM▾");
    for (keys, title) in
        [("M", "Map"), (":images\r", "Images"), (":volumes\r", "Volumes"), ("@", "Sites")]
    {
        tui.keys(keys);
        tui.wait_for_text(SHORT_TIMEOUT, &format!("{title}]"));
    }
    tui.keys(":why\r");
    tui.wait_for_text(SHORT_TIMEOUT, "Problems]");

    let run = |args: &[&str]| ssh.skep(&[&limited[..], args].concat());
    let (_, why) = run(&["why", "--json"]);
    let why: Value = serde_json::from_str(&why).unwrap_or_else(|error| panic!("{error}: {why}"));
    assert_eq!(why["coverage"]["nodes_examined"], 1, "{why:#}");
    for command in [
        &["check"][..],
        &["snapshot"],
        &["report"],
        &["sites"],
        &["routes"],
        &["nodes"],
        &["top"],
        &["df"],
        &["images"],
        &["volume", "ls"],
        &["errors"],
        &["logs", "site", "--since", "1h"],
        &["network", "check"],
        &["doctor"],
        &["service", "update", "--dry-run", "--env-add", "A=b", "site"],
    ] {
        let (code, text) = run(command);
        assert!(code <= 3, "{command:?}: {text}");
    }
    assert_eq!(sshd_logs(), before, "a node's sshd has seen a connection");
    assert_eq!(site_connections(), 0);

    // The wall still notices failing requests, because the manager serves the access log.
    let line = r#"10.0.0.9 - - [$(date -u '+%d/%b/%Y:%T +0000')] \"GET / HTTP/1.1\" 500 12"#;
    let failing = format!("while :; do echo \"{line}\"; sleep 0.2; done");
    let port = ["--publish", "mode=host,published=8094,target=80"];
    create("failing", "node3", &[&port[..], &["lab/app:1.0", "sh", "-c", &failing]].concat());
    wall.wait_for_line(2 * LONG_TIMEOUT, &["failing", "500"]);

    // A URL gets its request, but its trace runs no probe on a worker.
    let (_, text) = run(&["why", &format!("http://{}:8094/", lab.address(3))]);
    assert_eq!(sshd_logs(), before, "{text}");

    // An action that needs a node reaches that node, and no other.
    let (code, text) = run(&["exec", "site.1", "--", "echo", "reached"]);
    assert!(code == 0 && text.contains("reached"), "{text}");
    let logins = lab.login_count(4);
    tui.keys(":containers node4\r");
    tui.wait_for_line(LONG_TIMEOUT, &["site.1", "Up "]);
    assert_eq!(lab.login_count(4), logins + 1);
    assert_eq!([2, 3, 5].map(sshd_log), [0, 1, 3].map(|index| before[index].clone()));
    tui.quit();
    wall.quit();

    // Without the flag, the same setup shows both kinds of contact.
    ssh.skep(&["--config", &direct, "-H", &endpoint, "why"]);
    assert_ne!(sshd_log(5), before[3]);
    wait(SHORT_TIMEOUT, "the site has logged skep's request", || site_connections() > 0);
    ssh.assert_no_leftovers();
}
