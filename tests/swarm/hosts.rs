//! Checks the causes that only the nodes know.
//!
//! The advice for a full disk on the only node, and the counts of elections and updates, depend
//! only on lists and events. `tests/model` covers them.

use serde_json::Value;

use super::{
    lab::Lab,
    node_reach::config,
    reach::Ssh,
    support::{leading_json, poll, wait},
    tui::LONG_TIMEOUT,
};

/// A Swarm that skep reaches over SSH.
struct Hosts {
    ssh: Ssh,
    lab: Lab,
}

impl Hosts {
    fn start(size: [u32; 2]) -> Self {
        let lab = Lab::with_one_engine(size);
        Self { ssh: Ssh::new(&[&lab]), lab }
    }

    fn docker(&self, node: u32, args: &str) -> String {
        self.lab.docker(node, &Vec::from_iter(args.split_whitespace())).trim().to_owned()
    }

    fn create(&self, name: &str, args: &str) {
        self.docker(
            1,
            &format!(
                "service create -d --no-resolve-image --name {name} --restart-delay 3s {args}"
            ),
        );
    }

    /// Runs skep until its JSON output meets `condition`.
    #[track_caller]
    fn wait_for(&self, args: &str, condition: impl Fn(&Value) -> bool) -> Value {
        let config = config(&self.ssh, &self.lab, "", &[]);
        let endpoint = self.lab.ssh_endpoint(1);
        let args = Vec::from_iter(
            ["--config", &config, "-H", &endpoint]
                .into_iter()
                .chain(args.split(' '))
                .chain(["--json"]),
        );
        poll(2 * LONG_TIMEOUT, || {
            let json = leading_json(&self.ssh.skep(&args).1);
            if condition(&json) { Ok(json) } else { Err(format!("for {args:?}: {json:#}")) }
        })
    }

    /// Waits until `command` reports `rule`, with `text` in the problem.
    #[track_caller]
    fn wait_for_problem(&self, command: &str, rule: &str, text: &str) {
        self.wait_for(command, |json| {
            let mut problems = json["problems"].as_array().into_iter().flatten();
            problems
                .any(|p| (p["rule"] == rule || p["cause"] == rule) && p.to_string().contains(text))
        });
    }

    fn wait_for_state(&self, node: &str, state: &str) {
        let inspect = format!("node inspect {node} --format {{{{.Status.State}}}}");
        wait(2 * LONG_TIMEOUT, state, || self.docker(1, &inspect) == state);
    }
}

const ON_WORKER: &str = "--constraint node.role==worker";
const SLEEP: &str = "lab/app:1.0 sleep 9999";

pub fn reports_what_really_runs() {
    let hosts = Hosts::start([1, 1]);
    hosts.docker(1, "network create -d overlay --attachable edge");
    for (name, grace) in [("restarted", "1s"), ("paused", "1s"), ("slow", "10m")] {
        hosts.create(
            name,
            &format!("{ON_WORKER} --stop-grace-period {grace} --update-order start-first {SLEEP}"),
        );
    }
    ["restarted", "paused", "slow"].iter().for_each(|name| hosts.lab.wait_for_replicas(name, "1"));
    // The harmless twins: an update with a slow shutdown, a debug container, and a deliberate stop.
    hosts.docker(1, "service update -d --no-resolve-image --force slow");
    hosts.docker(2, &format!("run -d --name debug --network edge -p 8471:80 {SLEEP}"));
    hosts.docker(2, &format!("run -d --name retired --network edge --restart always {SLEEP}"));
    hosts.docker(2, "stop -t 0 retired");

    let [restarted, paused] =
        ["restarted", "paused"].map(|name| hosts.docker(2, &format!("ps -q -f name={name}")));
    hosts.docker(2, &format!("restart -t 0 {restarted}"));
    hosts.docker(2, &format!("pause {paused}"));
    hosts.docker(
        2,
        &format!("create --name broken --network edge --restart always -p 8471:80 {SLEEP}"),
    );
    assert!(!hosts.lab.try_docker(2, &["start", "broken"]).status.success());
    for port in [8471, 22] {
        hosts.create(
            &format!("port{port}"),
            &format!("{ON_WORKER} -p mode=host,target=80,published={port} {SLEEP}"),
        );
    }
    hosts.wait_for_problem("why", "container-paused", &paused);
    hosts.wait_for_problem("why", "container-failed", "8471");
    hosts.wait_for_problem("why", "port-taken", "container debug");
    hosts.wait_for_problem("why", "port-taken", "process sshd");
    hosts.docker(1, "service rm port8471 port22");
    hosts.wait_for_problem("check", "container-leftover", &restarted);

    hosts.docker(2, &format!("rm -f broken {restarted}"));
    hosts.docker(2, &format!("unpause {paused}"));
    hosts.wait_for("why", |why| {
        let mut rules =
            why["problems"].as_array().unwrap().iter().filter_map(|p| p["rule"].as_str());
        why["coverage"]["nodes_examined"] == 2 && !rules.any(|rule| rule.starts_with("container-"))
    });
    assert_eq!(
        hosts.docker(2, "ps -q -f name=slow").lines().count(),
        2,
        "the old task is still stopping"
    );
}

pub fn follows_a_standalone_proxy() {
    let hosts = Hosts::start([1, 1]);
    hosts.docker(1, "network create -d overlay --attachable edge");
    let labels = "-l traefik.enable=true -l traefik.http.routers.shop.rule=Host(`shop.test`) \
                  -l traefik.http.services.shop.loadbalancer.server.port=80";
    hosts.create(
        "shop",
        &format!("--network edge --endpoint-mode dnsrr {labels} lab/app:1.0 httpd -f"),
    );
    // The stand-in has Traefik's image name, and responds by itself.
    hosts.docker(1, "tag lab/app:1.0 traefik:v3.7");
    hosts.docker(
        1,
        "run -d --name edge --restart always --network edge -p 80:80 traefik:v3.7 httpd -f",
    );
    let reach = "reach http://shop.test/bin/sh";
    hosts.wait_for(reach, |report| report["result"] == "yes");

    hosts.docker(1, "stop -t 0 edge");
    hosts.wait_for(reach, |report| report["failed"]["fault"] == "proxy-stopped");
    hosts.wait_for("routes", |json| json["routes"][0]["state"] == "broken");
    hosts.wait_for_problem("why shop.test", "proxy-stopped", "edge");

    let placement = "--constraint node.role==manager -p mode=host,target=80,published=80";
    hosts.create(
        "proxy",
        &format!("--network edge --endpoint-mode dnsrr {placement} traefik:v3.7 httpd -f"),
    );
    hosts.wait_for("why", |why| why["code"] == 0);
}

pub fn explains_a_lost_node() {
    let hosts = Hosts::start([1, 1]);
    hosts.docker(1, "swarm update --dispatcher-heartbeat 2s");
    let rule = "OUTPUT -p tcp --dport 2377 -j REJECT --reject-with tcp-reset";
    for _ in 0..3 {
        assert!(hosts.lab.run_in_network(2, &format!("iptables -I {rule}")));
        hosts.wait_for_state("node2", "down");
        hosts.wait_for_problem("why node2", "node-down", "its engine respond");
        assert!(hosts.lab.run_in_network(2, &format!("iptables -D {rule}")));
        hosts.wait_for_state("node2", "ready");
    }
    hosts.wait_for_problem("check", "node-flapping", "node2");

    let pid_file = hosts.lab.path("n2/pid");
    assert!(hosts.lab.run_on_node(2, &format!("kill -STOP $(cat {})", pid_file.display())));
    hosts.wait_for_problem("why node2", "node-down", "engine does not");
    hosts.lab.crash(2);
    hosts.wait_for_problem("why node2", "node-down", "accepts no SSH");
}

pub fn reads_the_kernel_and_the_addresses() {
    let hosts = Hosts::start([1, 1]);
    hosts.create("web", "-p 8080:80 lab/app:1.0 httpd -f");
    hosts.lab.wait_for_replicas("web", "1");
    // The nodes share this machine's kernel, which decides between the fault and its harmless twin.
    let has_ipvs = std::path::Path::new("/proc/net/ip_vs").exists();
    let (state, fault) = if has_ipvs { ("ok", None) } else { ("unchecked", Some("no-ipvs")) };
    hosts.wait_for("routes", |json| json["routes"][0]["state"] == state);
    hosts.wait_for("reach http://shop.test:8080/bin/sh", |report| {
        report["failed"]["fault"].as_str() == fault
    });
    hosts.wait_for("doctor", |json| {
        json["checks"].as_array().unwrap().iter().any(|check| check["id"] == "ipvs") != has_ipvs
    });

    [2, 1].iter().for_each(|node| drop(hosts.docker(*node, "swarm leave --force")));
    // The worker reaches the manager's port through NAT, but nothing forwards the overlay's ports.
    let real = hosts.lab.address(1);
    let advertised = hosts.lab.address(99);
    assert!(hosts.lab.run_in_network(
        2,
        &format!(
            "iptables -t nat -A OUTPUT -d {advertised} -p tcp --dport 2377 -j DNAT --to {real}"
        )
    ));
    hosts.docker(1, &format!("swarm init --advertise-addr {advertised} --listen-addr {real}"));
    let token = hosts.docker(1, "swarm join-token -q worker");
    hosts.docker(2, &format!("swarm join --token {token} {real}:2377"));
    hosts.docker(1, "network create -d overlay back");
    hosts.create("agent", &format!("--mode global --network back --endpoint-mode dnsrr {SLEEP}"));
    hosts.lab.wait_for_replicas("agent", "2");
    hosts.wait_for("network check back --probe --yes", |json| {
        let issue = &json["networks"][0]["issues"][0];
        issue["kind"] == "wrong-address" && issue["node"] == "node1"
    });
}

pub fn recognizes_a_manager_with_a_new_address() {
    let hosts = Hosts::start([3, 0]);
    let old = hosts.lab.address(3);
    let new = hosts.lab.address(33);
    hosts.lab.crash(3);
    assert!(hosts.lab.run_in_network(3, &format!("ip address del {old}/24 dev eth0")));
    assert!(hosts.lab.run_in_network(3, &format!("ip address add {new}/24 dev eth0")));
    hosts.lab.start_moved_manager(3);
    hosts.wait_for_problem("why", "quorum-risk", &format!("--advertise-addr {new}"));
}
