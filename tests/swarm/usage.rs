//! Compares skep's CPU and memory figures with the kernel's counters, on three engine versions.

use std::time::Instant;

use super::{
    lab::Lab,
    node_reach::config,
    reach::Ssh,
    support::{leading_json, wait},
    tui::LONG_TIMEOUT,
};

/// Signals that the task is ready, and then keeps one core busy.
pub const BUSY_LOOP: &str = "echo > /ready; while :; do :; done";
/// Prints the container's CPU time: `usage_usec N ...` with cgroup v2, or nanoseconds with v1.
const READ_CPU_TIME: &str = "cat /sys/fs/cgroup/cpuacct/cpuacct.usage 2>/dev/null || cat \
    /sys/fs/cgroup/cpu.stat";

fn cpu_seconds(lab: &Lab, node: u32, container: &str) -> f64 {
    let text = lab.docker(node, &["exec", container, "sh", "-c", READ_CPU_TIME]);
    match text.split_whitespace().collect::<Vec<_>>()[..] {
        ["usage_usec", micros, ..] => micros.parse::<f64>().unwrap() / 1e6,
        _ => text.parse::<f64>().unwrap() / 1e9,
    }
}

pub fn matches_the_cgroup_counters(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let config_path = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let create = "service create --detach --no-resolve-image --name busy --mode global \
        --constraint node.role==manager --limit-cpu 0.1 --stop-grace-period 1s \
        --mount type=volume,target=/data lab/app:1.0 sh -c";
    // The file stays in the page cache.
    let script = format!("head -c 67108864 /dev/zero > /data/file; {BUSY_LOOP}");
    lab.docker(1, &create.split_whitespace().chain([script.as_str()]).collect::<Vec<_>>());
    lab.wait_for_replicas("busy", "3");
    cpu_matches_the_cgroups(lab, &[1, 2, 3], || {
        let (code, text) =
            ssh.skep(&["--config", &config_path, "-H", &lab.endpoint(1), "top", "--json"]);
        assert_eq!(code, 0, "{text}");
        text
    });
    lab.docker(1, &["service", "rm", "busy"]);
    ssh.assert_no_leftovers();
}

/// Compares the output of `top` with the counters of the global service `busy` on `nodes`, and
/// checks that its memory excludes the page cache.
pub fn cpu_matches_the_cgroups(lab: &Lab, nodes: &[u32], top: impl Fn() -> String) {
    let container = |node: &u32| (*node, lab.docker(*node, &["ps", "-qf", "name=busy"]));
    let containers: Vec<(u32, String)> = nodes.iter().map(container).collect();
    wait(LONG_TIMEOUT, "the files to be written", || {
        let is_ready = |(node, id): &(u32, String)| {
            lab.try_docker(*node, &["exec", id, "ls", "/ready"]).status.success()
        };
        containers.iter().all(is_ready)
    });
    let read_all = || {
        Vec::from_iter(
            containers.iter().map(|(node, id)| (cpu_seconds(lab, *node, id), Instant::now())),
        )
    };
    // skep's interval lies within the longer one that is measured here, so the two agree only when
    // the load is steady. A busy host can disturb a single attempt.
    wait(LONG_TIMEOUT, "CPU to be within 10% of the cgroup counters", || {
        let before = read_all();
        let text = top();
        let json = leading_json(&text);
        before.iter().zip(read_all()).zip(nodes).all(|((before, after), node)| {
            let name = format!("busy.node{node}");
            let task =
                json["tasks"].as_array().unwrap().iter().find(|t| t["name"] == *name).unwrap();
            assert!(task["memory_bytes"].as_u64() < Some(16 << 20), "counts page cache: {task}");
            let expected = (after.0 - before.0) / (after.1 - before.1).as_secs_f64() * 100.0;
            task["cpu_percent"].as_f64().is_some_and(|cpu| (cpu / expected - 1.0).abs() < 0.1)
                && task["memory_bytes"].is_u64()
        })
    });
}

pub fn lost_node_turns_stale(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let config_path = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    lab.service("pinned", 1, &["--constraint", "node.hostname==node5"]);
    let mut tui =
        ssh.open(&["--config", &config_path, "-H", &lab.endpoint(1), "--view", "services"]);
    tui.keys("/pinned\r");
    tui.wait_for_line(LONG_TIMEOUT, &["pinned", "1/1", "%"]);
    lab.run(&["cut", "5"]);
    // Stale values are in parentheses.
    tui.wait_for_line(LONG_TIMEOUT, &["pinned", "%)"]);
    tui.quit();
}
