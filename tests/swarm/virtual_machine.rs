//! Tests a node that resembles a fresh installation: cgroup v2, and the containerd image store on
//! its own file system.

use std::time::Duration;

use serde_json::Value;

use super::{
    lab::Lab,
    reach::Ssh,
    support::wait,
    tui::LONG_TIMEOUT,
    usage::{BUSY_LOOP, cpu_matches_the_cgroups},
};

const VM: u32 = 2;
const SLOW_TIMEOUT: Duration = Duration::from_secs(300);

/// Runs all checks on one virtual machine, because it is slow to boot.
pub fn reads_cgroup_v2_and_the_containerd_disk() {
    let lab = &Lab::with_vm([1, 0]);
    assert_eq!(lab.docker(VM, &["info", "--format", "{{.CgroupVersion}}"]), "2");
    let ssh = Ssh::new(&[lab]);
    let config = ssh.path("skep.toml").display().to_string();
    std::fs::write(&config, "[nodes]\nssh = \"root@{addr}\"\n").unwrap();
    let endpoint = lab.endpoint(1);
    let global = ["--config", config.as_str(), "-H", endpoint.as_str()];
    let skep = |args: &[&str]| ssh.skep(&[&global[..], args].concat()).1;
    let create = |name: &str, flags: &str, script: &str| {
        let line = format!(
            "service create --detach --no-resolve-image --name {name} --mode global \
             --constraint node.hostname==node{VM} --stop-grace-period 1s {flags} lab/app:1.0 sh -c"
        );
        lab.docker(1, &line.split_whitespace().chain([script]).collect::<Vec<_>>());
    };

    // The first logins can time out, until the node has cached the programs that they start.
    let mut node = Value::Null;
    wait(SLOW_TIMEOUT, "the node's disks are measured", || {
        let text = skep(&["nodes", "--json"]);
        let json: Value = serde_json::from_str(&text).unwrap_or_else(|e| panic!("{e}: {text}"));
        let mut nodes = json["nodes"].as_array().unwrap().iter();
        node = nodes.find(|node| node["hostname"] == "node2").unwrap().clone();
        println!("        node2: {} {}", node["reach"], node["why"]);
        node["disk_total"].is_u64()
    });
    // The sizes are those in the `vm` script.
    assert_eq!([&node["disk_total"], &node["containerd_disk_total"]], [512 << 20, 768 << 20]);

    // The node's volumes are in memory, so this task reads a file from the host to fill its cache.
    let mount = format!("type=bind,source={},target=/file", lab.path("vm/big").display());
    std::fs::write(lab.path("vm/big"), vec![0; 32 << 20]).unwrap();
    let script = format!("cat /file > /dev/null; {BUSY_LOOP}");
    create("busy", &format!("--limit-cpu 0.1 --mount {mount}"), &script);
    lab.wait_for_replicas("busy", "1");
    cpu_matches_the_cgroups(lab, &[VM], || skep(&["top", "--json"]));

    // The task has done no block I/O, which the engine reports as null.
    let tui = ssh.open(&[&global[..], &["--view", "usage"]].concat());
    tui.resize(200, 40);
    tui.wait_until(LONG_TIMEOUT, "every rate is known", |screen| {
        screen
            .lines()
            .any(|line| line.contains("busy") && line.contains('%') && !line.contains('?'))
    });
    tui.quit();
    lab.docker(1, &["service", "rm", "busy"]);

    // `check` waits three seconds for a node, and an emulated login alone can take that long. Use
    // the socket that the lab has already forwarded.
    let direct = format!("[nodes.node{VM}]\nendpoint = \"{}\"\n", lab.endpoint(VM));
    std::fs::write(&config, direct).unwrap();
    let hog = "a=$(yes | head -c 200000000); sleep 100";
    create("hog", "--limit-memory 16m --restart-delay 1h", hog);
    create("killed", "--limit-memory 16m --restart-delay 1h", "exit 137");
    let mut report = String::new();
    let has_line = |report: &str, name: &str, expected: &str| {
        report.lines().any(|line| line.contains(name) && line.contains(expected))
    };
    wait(SLOW_TIMEOUT, "both exits are reported", || {
        let latest = skep(&["check"]);
        if latest != report {
            println!("        {}", latest.lines().next().unwrap_or_default());
        }
        report = latest;
        has_line(&report, "hog", "out of memory") && has_line(&report, "killed", "137")
    });
    assert!(!has_line(&report, "killed", "out of memory"), "{report}");
    ssh.assert_no_leftovers();
}
