//! Checks that a crash is shown while skep follows the container events of several nodes. The delay
//! is printed here, and measured in `tests/bench`.

use std::time::Duration;

use super::{
    lab::Lab,
    node_reach::config,
    reach::Ssh,
    tui::{LONG_TIMEOUT, SHORT_TIMEOUT},
};

/// The manager that skep connects to, another manager and a worker. By default, each of them runs
/// a different engine version.
const NODES: [u32; 3] = [1, 3, 5];
/// How long the Swarm must be left alone for skep's polling to slow down.
const SETTLE_TIME: Duration = Duration::from_secs(25);

fn service_name(node: u32) -> String {
    format!("victim{node}")
}

pub fn appear_on_connected_nodes(lab: &Lab) {
    for node in NODES {
        let constraint = format!("node.hostname==node{node}");
        lab.service(&service_name(node), 1, &["--constraint", &constraint]);
    }
    let ssh = Ssh::new(&[lab]);
    let direct = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let mut tui = ssh.open(&["--config", &direct, "-H", &lab.endpoint(1)]);
    tui.wait_for_text(SHORT_TIMEOUT, "● live");
    // A node stays connected for five minutes after it was on screen.
    for node in &NODES[1..] {
        tui.keys(&format!("3/\x15node{node}\rd"));
        tui.wait_for_line(LONG_TIMEOUT, &["access", "ssh, forwarded socket"]);
        tui.keys("\x1b");
        tui.wait_for_text(SHORT_TIMEOUT, "Nodes 1/5");
        tui.keys("5");
    }
    // The Events view polls no service.
    for node in NODES {
        std::thread::sleep(SETTLE_TIME);
        let service = service_name(node);
        let filter = format!("label=com.docker.swarm.service.name={service}");
        let container = lab.docker(node, &["ps", "--quiet", "--filter", &filter]);
        lab.docker(node, &["kill", &container]);
        let elapsed = tui.wait_for_line(LONG_TIMEOUT, &[&service, "→ failed"]);
        println!("        crash on node{node} shown after {:.2} s", elapsed.as_secs_f64());
    }
    tui.quit();
    ssh.assert_no_leftovers();
}
