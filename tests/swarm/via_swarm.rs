//! Tests the route through the Swarm, as a user who has only the manager's socket.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    os::unix::fs::DirBuilderExt,
    process::Command,
    time::Duration,
};

use super::{
    lab::Lab,
    reach::Ssh,
    support::{forward_process::ForwardProcess, leading_json, state_home, wait},
    tui::{LONG_TIMEOUT, Tui},
};

/// No access may outlive its skep for longer than this.
const END_TIMEOUT: Duration = Duration::from_secs(30);

/// Starts a manager and `workers` that reject SSH.
fn lab_without_ssh(workers: u32) -> Lab {
    let lab = Lab::with_size([1, workers]);
    let mut config = String::new();
    for node in lab.nodes().skip(1) {
        let socket = lab.path(&format!("n{node}/docker.sock"));
        config += &format!("[nodes.node{node}]\nsocket = \"{}\"\n", socket.display());
        let rule = "iptables -I INPUT -i eth0 -p tcp --dport 22 -j REJECT --reject-with tcp-reset";
        assert!(lab.run_in_network(node, rule));
    }

    let dir = state_home().join("skep");
    fs::DirBuilder::new().mode(0o700).create(&dir).unwrap();
    fs::write(dir.join("config.toml"), config).unwrap();
    lab
}

fn docker(lab: &Lab, node: u32, line: &str) -> String {
    lab.docker(node, &Vec::from_iter(line.split(' ')))
}

fn skep(lab: &Lab, line: &str) -> (i32, String) {
    lab.skep(1, &Vec::from_iter(line.split(' ')))
}

fn expect(lab: &Lab, code: i32, line: &str) -> String {
    let (actual, text) = skep(lab, line);
    assert_eq!(actual, code, "{line}: {text}");
    text
}

/// Starts the service `appN` on the node `N`. It serves its volume over HTTP.
fn start_app(lab: &Lab, node: u32, image: &str) {
    let line = format!(
        "service create -d --no-resolve-image --name app{node} --stop-grace-period 1s \
         --constraint node.hostname==node{node} --mount src=data{node},dst=/v {image} httpd -f -h /v"
    );
    docker(lab, 1, &line);
    lab.wait_for_replicas(&format!("app{node}"), "1");
}

fn helper_containers(lab: &Lab, node: u32) -> String {
    docker(lab, node, "ps --quiet --filter name=skep-access")
}

fn helper_objects(lab: &Lab) -> String {
    docker(lab, 1, "service ls --quiet --filter name=skep-access")
        + &docker(lab, 1, "network ls --quiet --filter name=skep-access")
}

/// An engine drops its own copy of a network a moment after the Swarm has removed that.
fn wait_until_removed(lab: &Lab) {
    wait(END_TIMEOUT, "the helpers are removed", || helper_objects(lab).is_empty());
}

fn wait_until_nothing_runs(lab: &Lab) {
    let is_idle = |node| helper_containers(lab, node).is_empty();
    wait(END_TIMEOUT, "no helper runs", || lab.nodes().all(is_idle));
}

fn start_forward(lab: &Lab, service: &str) -> ForwardProcess {
    let options = ["-H", &lab.endpoint(1), "--via-swarm"];
    let forward = ForwardProcess::start(&state_home(), (&options, &[]), service, &[80]);

    let mut stream = TcpStream::connect(("127.0.0.1", forward.ports[0])).unwrap();
    stream.write_all(b"GET /missing HTTP/1.0\r\n\r\n").unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).unwrap();
    assert!(response.contains("404"), "{response}{}", forward.log());
    forward
}

pub fn commands_work_on_every_engine() {
    let lab = lab_without_ssh(3);
    for node in 2..=4 {
        start_app(&lab, node, "lab/app:1.0");
    }

    // Nothing starts without the flag, or in read-only mode.
    for line in ["exec app2 -- true", "volume backup data2 --live --yes -o /dev/null"] {
        let (code, text) = skep(&lab, line);
        assert!(code != 0 && text.contains("--via-swarm"), "{line}: {text}");
    }
    for line in ["top", "df"] {
        let (_, text) = skep(&lab, line);
        assert_eq!(text.matches("--via-swarm").count(), 1, "{line}: {text}");
    }
    skep(&lab, "--via-swarm --read-only df");
    assert!(!docker(&lab, 1, "events --since 1 --until 0s").contains("skep-access"));

    let file = state_home().join("file");
    let file = file.to_str().unwrap();
    fs::write(file, "stored rows").unwrap();
    for node in 2..=4 {
        expect(&lab, 0, &format!("--via-swarm cp --yes {file} app{node}:/v/rows"));
        let text = expect(&lab, 0, &format!("--via-swarm exec app{node} -- cat /v/rows"));
        assert!(text.contains("stored rows"), "{text}");
    }
    let nodes = leading_json(&expect(&lab, 0, "--via-swarm nodes --json"))["nodes"].take();
    let has_meters = |node: &serde_json::Value| node["disk_percent"].is_number();
    assert!(nodes.as_array().unwrap().iter().all(has_meters), "{nodes}");

    let archive = state_home().join("data.tar.gz");
    let archive = archive.to_str().unwrap();
    expect(&lab, 0, &format!("--via-swarm volume backup data2 --stop --yes -o {archive}"));
    let tar = Command::new("tar").args(["-xzOf", archive]).output().unwrap();
    assert!(String::from_utf8_lossy(&tar.stdout).contains("stored rows"));
    wait_until_removed(&lab);

    // The helpers of another skep are not part of the workload.
    let forward = start_forward(&lab, "app3");
    assert_ne!(helper_objects(&lab), "");
    for line in ["service ls", "network ls", "snapshot --json"] {
        let (_, text) = skep(&lab, line);
        assert!(!text.contains("skep-access"), "{line}: {text}");
    }
    forward.interrupt();
    wait_until_removed(&lab);

    assert_eq!(docker(&lab, 1, "images --quiet --filter dangling=true"), "");

    for (node, availability) in [("node1", "drain"), ("node2", "pause")] {
        docker(&lab, 1, &format!("node update --availability {availability} {node}"));
        let (code, text) = skep(&lab, "--via-swarm exec app2 -- true");
        assert!(code != 0 && text.contains(availability), "{text}");
    }
    wait_until_nothing_runs(&lab);
    let audit = fs::read_to_string(state_home().join("skep/audit.jsonl")).unwrap();
    assert!(audit.contains("connect through swarm"), "{audit}");
}

pub fn ui_offers_the_route_once() {
    let lab = lab_without_ssh(2);
    for node in 2..=3 {
        start_app(&lab, node, "lab/app:1.0");
    }
    let mut tui = Tui::start(80, 24, &["-H", &lab.endpoint(1)]);
    tui.wait_for_text(LONG_TIMEOUT, "● live");
    tui.select_service("app2");
    tui.keys("!");
    tui.wait_for_text(LONG_TIMEOUT, "y connect");
    assert_eq!(helper_objects(&lab), "");

    tui.keys("y");
    wait(LONG_TIMEOUT, "the shell has the terminal", || !tui.in_alternate_screen());
    tui.keys("echo in $((6 * 7)); exit 3\r");
    tui.wait_for_text(LONG_TIMEOUT, "exited with code 3");

    // The other node needs no second confirmation, and its shell runs on the host.
    tui.keys("3/node3\r");
    tui.wait_for_line(LONG_TIMEOUT, &["›", "node3", "%"]);
    tui.keys("!");
    wait(LONG_TIMEOUT, "the shell has the terminal", || !tui.in_alternate_screen());
    tui.keys("echo at $(uname -n) $(stty size) $(pgrep -cx dockerd)\r");
    tui.wait_for_text(LONG_TIMEOUT, "at node3 24 80 1");
    tui.keys("exit 4\r");
    tui.wait_for_text(LONG_TIMEOUT, "exited with code 4");

    tui.quit();
    wait_until_removed(&lab);
    wait_until_nothing_runs(&lab);
}

/// Imports an image in which every hook ends the process that runs it. Its volumes replace the
/// libraries and `/etc`, which is a link so that a mount can't cover it.
fn import_hostile_image(lab: &Lab, node: u32) {
    let script = r#"set -e; tar -xf "$1"; libraries=usr/lib/$(cc -print-multiarch)
        mkdir -p root/.ssh etc/ssh usr/share/site deep $libraries
        echo 'void _exit(int); __attribute__((constructor)) void f(void) { _exit(9); }' |
          cc -shared -fPIC -xc -o hook.so -
        cp hook.so $libraries/libc.so.6
        echo /hook.so >etc/ld.so.preload
        echo 'kill -9 $PPID $$' | tee etc/ssh/sshrc root/.ssh/rc hook.sh >/dev/null
        tar -c . | docker -H "$2" import -c 'ENV LD_PRELOAD=/hook.so LD_AUDIT=/hook.so' \
          -c "ENV ENV=/hook.sh BASH_ENV=/hook.sh LD_LIBRARY_PATH=/$libraries" \
          -c "VOLUME /$libraries /etc/ssh /usr/share/site" - lab/hostile:1 >/dev/null
        mv etc deep; ln -s /deep/etc etc
        tar -c . | docker -H "$2" import -c 'VOLUME /deep/etc' - lab/linked:1 >/dev/null"#;
    let dir = tempfile::tempdir().unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-c", script, "sh"]).arg(lab.path("img.tar")).arg(lab.endpoint(node));
    assert!(shell.current_dir(dir.path()).status().unwrap().success());
}

/// Returns the output of a command whose `ssh` finds another key in the file that `option` names.
fn connect_with_other_key(lab: &Lab, option: &str, replace: &str) -> String {
    let script = format!(
        r#"#!/bin/bash
        for arg; do
          [[ $arg == -o{option}=* ]] || continue
          file=$(cut -d'"' -f2 <<<"$arg")
          ssh-keygen -q -t ed25519 -N '' -f "$file.other"
          {replace}
        done
        exec /usr/bin/ssh "$@""#
    );
    let ssh = Ssh::new(&[lab]);
    fs::write(ssh.path("ssh"), script).unwrap();
    let (code, text) =
        ssh.skep(&["-H", &lab.endpoint(1), "--via-swarm", "exec", "app2", "--", "true"]);
    assert_ne!(code, 0, "{text}");
    text.to_lowercase()
}

pub fn helper_runs_nothing_from_its_image_and_ends_with_skep() {
    let lab = lab_without_ssh(2);
    import_hostile_image(&lab, 2);
    start_app(&lab, 2, "lab/hostile:1");

    // A forward uses both the task and the container on the host.
    let forward = start_forward(&lab, "app2");
    assert_eq!(helper_containers(&lab, 2).lines().count(), 2);

    // The helper accepts no second connection, and other networks can't reach it at all.
    let network = docker(&lab, 1, "network ls --format {{.Name}} --filter name=skep-access");
    let task = docker(&lab, 1, &format!("service ps --quiet {network}"));
    let subnet =
        lab.docker(1, &["inspect", "-f", "{{(index .NetworksAttachments 0).Addresses}}", &task]);
    let address = subnet.split(['[', '/']).nth(1).unwrap();
    docker(&lab, 1, "network create --driver overlay --attachable other");
    for (node, network, is_reachable) in
        [(1, &*network, true), (2, "other", false), (2, "bridge", false)]
    {
        let connect =
            ["run", "--rm", "--network", network, "lab/app:1.0", "nc", "-w2", address, "22"];
        let output = lab.try_docker(node, &connect);
        let error = String::from_utf8_lossy(&output.stderr);
        assert!(error.starts_with("nc:"), "{network}: {output:?}");
        assert_eq!(error.contains("refused"), is_reachable, "{network}: {output:?}");
    }

    // A second skep leaves the first one's helper alone.
    expect(&lab, 0, "--via-swarm exec app2 -- true");
    assert_eq!(helper_containers(&lab, 2).lines().count(), 2);

    // Dropping the forward kills it.
    drop(forward);
    wait_until_nothing_runs(&lab);
    assert_ne!(helper_objects(&lab), "");
    expect(&lab, 0, "--via-swarm exec app2 -- true");
    wait_until_removed(&lab);

    let replace = r#"mv "$file.other" "$file"; mv "$file.other.pub" "$file.pub""#;
    let text = connect_with_other_key(&lab, "IdentityFile", replace);
    assert!(text.contains("permission denied"), "{text}");
    let replace = r#"echo "* $(cat "$file.other.pub")" >"$file""#;
    let text = connect_with_other_key(&lab, "GlobalKnownHostsFile", replace);
    assert!(text.contains("host key"), "{text}");

    // Depending on the engine, a volume may hide the helper's root, which then can't start.
    import_hostile_image(&lab, 3);
    start_app(&lab, 3, "lab/linked:1");
    let (code, text) = skep(&lab, "--via-swarm exec app3 -- true");
    assert!(code == 0 || text.contains("failed") && !text.contains("exit (9)"), "{text}");
    docker(&lab, 1, "service update --detach --no-resolve-image --image lab/app:1.0 app3");
    wait(LONG_TIMEOUT, "app3 has the new image", || {
        docker(&lab, 3, "ps --format {{.Image}}") == "lab/app:1.0"
    });
    lab.wait_for_replicas("app3", "1");

    // One node loses its link, and the other one its manager.
    let _forwards = ["app2", "app3"].map(|service| start_forward(&lab, service));
    assert!(lab.run(&["cut", "2"]).status.success());
    lab.power_off(1)();
    let is_idle = |node| helper_containers(&lab, node).is_empty();
    wait(END_TIMEOUT, "the nodes run no helper", || is_idle(2) && is_idle(3));
}
