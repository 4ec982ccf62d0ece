//! Tests a node's meters, its Disk tab and its shell, as a user at 80x24 sees them.

use serde_json::Value;

use super::{
    lab::Lab,
    node_reach::config,
    reach::Ssh,
    support::{leading_json, state_home, wait},
    tui::{LONG_TIMEOUT, Tui},
};

fn open_node(ssh: &Ssh, config: &str, lab: &Lab, name: &str) -> Tui {
    let args = ["--config", config, "-H", &lab.endpoint(1), "--view", "nodes"];
    let mut tui = Tui::start_with_env(80, 24, &args, &ssh.env());
    tui.wait_for_line(LONG_TIMEOUT, &[name, "%"]);
    tui.keys(&format!("/{name}\r"));
    tui.wait_for_line(LONG_TIMEOUT, &[name, "[Tasks]"]);
    tui
}

pub fn shows_the_host_and_frees_its_disk(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let config = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let docker = |line: &str| lab.docker(4, &Vec::from_iter(line.split(' ')));
    docker("run --detach --network=none --name hog-live -v hog-busy:/v lab/app:1.0 sleep 100000");
    docker(
        "run --network=none --name hog-done -v hog-large:/v lab/app:1.0 busybox dd if=/dev/zero of=/v/file bs=1M count=9",
    );
    docker("volume create hog-idle");

    let (code, text) = ssh.skep(&["--config", &config, "-H", &lab.endpoint(1), "nodes", "--json"]);
    let nodes = leading_json(&text)["nodes"].take();
    let has_shares = |node: &Value| {
        ["cpu_percent", "mem_percent", "disk_percent"].iter().all(|field| node[field].is_number())
    };
    assert!(code == 0 && nodes.as_array().unwrap().iter().all(has_shares), "{text}");

    let mut tui = open_node(&ssh, &config, lab, "node4");
    tui.wait_for_line(LONG_TIMEOUT, &["hog-live", "container outside Swarm"]);
    tui.wait_for_line(LONG_TIMEOUT, &["Outside Docker", "%"]);
    tui.keys(".");
    tui.wait_for_line(LONG_TIMEOUT, &["Volumes", "9 MiB", "2 unused"]);
    tui.wait_for_line(LONG_TIMEOUT, &["Containers", "1 stopped"]);

    // The largest candidate is the volume, whose mark includes its stopped container.
    tui.keys("K");
    tui.wait_for_text(LONG_TIMEOUT, "Nothing to remove");
    tui.keys("\x01");
    tui.wait_for_line(LONG_TIMEOUT, &["›", "[ ]", "hog-large"]);
    tui.keys(" \r");
    tui.wait_for_text(LONG_TIMEOUT, "Removes 2 items");
    tui.keys("2 items\r");
    tui.wait_for_text(LONG_TIMEOUT, "Removed 2 of 2");
    tui.keys("\x1b");
    tui.wait_for_line(LONG_TIMEOUT, &["Volumes", "1 unused"]);
    tui.quit();

    assert_eq!(docker("ps -a -f name=hog- --format {{.Names}}"), "hog-live");
    assert_eq!(docker("volume ls -q -f name=hog-"), "hog-busy\nhog-idle");
    docker("rm --force hog-live");
    docker("volume rm hog-busy hog-idle");
    ssh.assert_no_leftovers();
}

pub fn opens_a_shell_on_a_node(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let config = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let mut tui = open_node(&ssh, &config, lab, "node4");
    let open_shell = |tui: &mut Tui| {
        tui.keys("!");
        wait(LONG_TIMEOUT, "the shell has the terminal", || !tui.in_alternate_screen());
    };

    open_shell(&mut tui);
    tui.keys("echo at $(uname -n) $(stty size)\r");
    tui.wait_for_text(LONG_TIMEOUT, "at node4 24 80");
    tui.resize(100, 30);
    tui.keys("until [ \"$(stty size)\" = '30 100' ]; do sleep 0.1; done; exit 3\r");
    tui.wait_for_text(LONG_TIMEOUT, "node4: the shell exited with code 3");

    // Disconnecting ends what the shell was running.
    open_shell(&mut tui);
    let is_sleeping = || lab.run_on_node(4, "grep -qsa 'sleep.4242[4]' /proc/[0-9]*/cmdline");
    tui.keys("sleep 42424\r");
    wait(LONG_TIMEOUT, "the command runs", is_sleeping);
    tui.keys("\r~.");
    tui.wait_for_text(LONG_TIMEOUT, "node4: disconnected");
    wait(LONG_TIMEOUT, "the command has ended", || !is_sleeping());
    tui.quit();

    let audit = std::fs::read_to_string(state_home().join("skep/audit.jsonl")).unwrap();
    let lines = audit.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let results =
        lines.filter(|line| line["action"] == "node shell").map(|line| line["result"].clone());
    assert_eq!(Vec::from_iter(results), ["sent", "ended", "sent", "left"]);
    ssh.assert_no_leftovers();
}
