//! Breaks an overlay network in several ways, and checks that skep names the node and the cause.

use std::time::Duration;

use serde_json::Value;

use super::{
    lab::Lab,
    node_reach::config,
    reach::Ssh,
    support::{leading_json, wait},
};

/// Long enough for a node to rejoin, which it attempts once a minute.
const TIMEOUT: Duration = Duration::from_secs(150);
const NETWORK: &str = "probed";

/// A service with one task on each node of its own network.
struct Overlay<'l> {
    lab: &'l Lab,
    ssh: Ssh,
    config: String,
}

impl<'l> Overlay<'l> {
    fn create(lab: &'l Lab) -> Self {
        let ssh = Ssh::new(&[lab]);
        let config = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
        lab.docker(1, &["network", "create", "--driver", "overlay", NETWORK]);
        let overlay = Self { lab, ssh, config };
        let create = format!(
            "service create --detach --no-resolve-image --name spread --mode global \
             --network {NETWORK} --stop-grace-period 1s lab/app:1.0 sleep 100000"
        );
        lab.docker(1, &create.split(' ').collect::<Vec<_>>());
        lab.wait_for_replicas("spread", "5");
        overlay
    }

    /// Runs skep with `--json`, and returns its exit code and output.
    fn run_json(&self, args: &[&str]) -> (i32, Value) {
        let endpoint = self.lab.endpoint(1);
        let global = ["--config", self.config.as_str(), "-H", endpoint.as_str()];
        let (code, text) = self.ssh.skep(&[&global, args, &["--json"]].concat());
        (code, leading_json(&text))
    }

    /// Returns the exit code of a network check, followed by each issue's kind and node.
    fn diagnosis(&self, flags: &[&str]) -> String {
        let (code, json) = self.run_json(&[&["network", "check", NETWORK], flags].concat());
        let issues = json["networks"][0]["issues"].as_array().unwrap().iter();
        let issues = issues.map(|issue| format!(" {} {}", issue["kind"], issue["node"]));
        format!("{code}{}", issues.collect::<String>().replace('"', ""))
    }

    fn probe(&self) -> String {
        self.diagnosis(&["--probe", "--yes"])
    }

    fn cut_off_nodes(&self) -> Vec<Value> {
        let (_, json) = self.run_json(&["check", "--only", "peer-missing"]);
        json["problems"].as_array().unwrap().iter().map(|p| p["object"].clone()).collect()
    }
}

/// A change to a node's network that is undone on drop.
struct Fault<'l> {
    lab: &'l Lab,
    node: u32,
    undo: String,
}

impl<'l> Fault<'l> {
    fn inject(lab: &'l Lab, node: u32, command: &str, undo: String) -> Self {
        assert!(lab.run_in_network(node, command), "{command}");
        Self { lab, node, undo }
    }

    fn block_port(lab: &'l Lab, node: u32, protocol: &str, port: u16) -> Self {
        let rule = format!("INPUT -p {protocol} --dport {port} -j DROP");
        Self::inject(lab, node, &format!("iptables -I {rule}"), format!("iptables -D {rule}"))
    }
}

impl Drop for Fault<'_> {
    fn drop(&mut self) {
        self.lab.run_in_network(self.node, &self.undo);
    }
}

pub fn probe_finds_a_blocked_data_port_and_a_low_mtu(lab: &Lab) {
    let overlay = Overlay::create(lab);
    wait(TIMEOUT, "all nodes have joined the network", || overlay.diagnosis(&[]) == "0");
    assert_eq!(overlay.probe(), "0");
    assert_eq!(overlay.cut_off_nodes(), Vec::<Value>::new());
    {
        let undo = "ip link set eth0 mtu 1500".to_owned();
        let _fault = Fault::inject(lab, 5, "ip link set eth0 mtu 1490", undo);
        assert_eq!(overlay.probe(), "2 mtu node5");
    }
    let _fault = Fault::block_port(lab, 4, "udp", 4789);
    assert_eq!(overlay.probe(), "2 data-path-blocked node4");
}

pub fn blocked_gossip_port_is_reported_but_a_lost_node_is_not(lab: &Lab) {
    let overlay = Overlay::create(lab);
    {
        let _faults = ["tcp", "udp"].map(|protocol| Fault::block_port(lab, 4, protocol, 7946));
        wait(TIMEOUT, "check reports node4", || overlay.cut_off_nodes() == ["node4"]);
        wait(TIMEOUT, "the network check blames node4", || {
            overlay.diagnosis(&[]) == "2 gossip-blocked node4"
        });
    }
    wait(TIMEOUT, "node4 has rejoined", || overlay.diagnosis(&[]) == "0");
    let wait_quietly_for = |state: &str| {
        wait(TIMEOUT, &format!("node5 is {state}"), || {
            assert_eq!(overlay.cut_off_nodes(), Vec::<Value>::new());
            lab.docker(1, &["node", "inspect", "node5", "--format", "{{.Status.State}}"]) == state
        });
    };
    lab.run(&["cut", "5"]);
    wait_quietly_for("down");
    lab.run(&["heal", "5"]);
    wait_quietly_for("ready");
    wait(TIMEOUT, "node5 has rejoined", || overlay.run_json(&["network", "check"]).0 == 0);
}

pub fn probe_explains_why_a_published_port_is_dead(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let config = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let services = [
        ("works", 8101, "httpd -f -p 80"),
        ("loopback", 8102, "httpd -f -p 127.0.0.1:80"),
        ("elsewhere", 8103, "httpd -f -p 3000"),
        ("silent", 8104, "sleep 100000"),
    ];
    for (name, port, command) in services {
        let create = format!(
            "service create --detach --no-resolve-image --name {name} --stop-grace-period 0s \
             --constraint node.hostname==node4 --publish mode=host,published={port},target=80 \
             lab/app:1.0 {command}"
        );
        lab.docker(1, &create.split(' ').collect::<Vec<_>>());
    }
    services.iter().for_each(|(name, ..)| lab.wait_for_replicas(name, "1"));
    let check = ["network", "check", "ingress", "--probe", "--yes", "--json"];
    let (code, text) =
        ssh.skep(&[&["--config", &config, "-H", &lab.endpoint(1)], &check[..]].concat());
    lab.docker(1, &[&["service", "rm"], &services.map(|(name, ..)| name)[..]].concat());
    let json = leading_json(&text);
    let fields = |list: &str, field: &str| -> Vec<Value> {
        json["networks"][0][list].as_array().unwrap().iter().map(|v| v[field].clone()).collect()
    };
    assert_eq!(fields("ports", "state"), ["ok", "failed", "failed", "failed"], "{text}");
    assert_eq!(fields("ports", "node"), ["node4"; 4]);
    // On a Swarm that has just started, a node may also still be missing from the peers.
    let causes = ["not-listening", "bound-address", "wrong-target-port"].map(Value::from);
    assert!(code == 2 && fields("issues", "kind").ends_with(&causes), "{text}");
}

/// Only the virtual machine, node2, has IPVS.
pub fn probe_finds_a_broken_mesh_and_a_broken_virtual_ip() {
    let lab = &Lab::with_vm([1, 0]);
    let ssh = Ssh::new(&[lab]);
    let config =
        config(&ssh, lab, "ssh = \"root@{addr}\"", &[(2, "socket = \"/run/docker.sock\"")]);
    let on_vm = |script: &str| {
        let mut command = std::process::Command::new(ssh.path("ssh"));
        let status = command.arg(format!("root@{}", lab.address(2))).arg(script);
        assert!(status.status().unwrap().success(), "{script}");
    };
    let network = lab.docker(1, &["network", "create", "--driver", "overlay", NETWORK]);
    let create = format!(
        "service create --detach --no-resolve-image --name served --network {NETWORK} \
         --constraint node.hostname==node2 --publish 8080:80 lab/app:1.0 httpd -f -p 80"
    );
    lab.docker(1, &create.split(' ').collect::<Vec<_>>());
    lab.wait_for_replicas("served", "1");
    // Returns the kinds of issue on the virtual machine, and the result for `network`.
    let probe = |network: &str| {
        let check = ["network", "check", network, "--probe", "--yes", "--json"];
        let (_, text) =
            ssh.skep(&[&["--config", &config, "-H", &lab.endpoint(1)], &check[..]].concat());
        let result = leading_json(&text)["networks"][0].take();
        let issues = result["issues"].as_array().unwrap().iter().filter(|i| i["node"] == "node2");
        (issues.map(|issue| issue["kind"].clone()).collect::<Vec<_>>(), result)
    };
    wait(TIMEOUT, "the mesh works", || probe("ingress").1["ports"][1]["state"] == "ok");
    let (issues, result) = probe(NETWORK);
    assert!(issues.is_empty() && result["not_tested"] == Value::Array(Vec::new()), "{result}");

    on_vm("iptables -t nat -F DOCKER-INGRESS");
    let (issues, result) = probe("ingress");
    assert_eq!(issues, ["broken-mesh"], "{result}");
    let load_balancer = format!("/run/docker/netns/lb_{}", &network[..9]);
    on_vm(&format!("nsenter --net={load_balancer} iptables -t mangle -F"));
    let (issues, result) = probe(NETWORK);
    assert_eq!(issues, ["virtual-ip"], "{result}");
}
