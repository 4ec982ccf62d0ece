//! Tests that the nodes download an image before a change stops a task.

use std::fs;

use super::{
    lab::Lab,
    registry::Registry,
    support::{leading_json, skep_with_env, state_home, wait},
    tui::LONG_TIMEOUT,
};

fn docker(lab: &Lab, node: u32, line: &str) -> String {
    lab.docker(node, &Vec::from_iter(line.split_whitespace()))
}

fn running_tasks(lab: &Lab) -> String {
    docker(lab, 1, "service ps --quiet --filter desired-state=running pulled")
}

pub fn nothing_stops_before_the_nodes_have_the_image(lab: &Lab) {
    let registry = Registry::start(lab);
    let image = |tag| format!("{}/team/app:{tag}", registry.address);
    for tag in 1..=3 {
        registry.push(&image(tag), &tag.to_string());
    }
    let create = "service create --detach --no-resolve-image --name pulled --mode global \
        --stop-grace-period 1s --update-monitor 1s --constraint node.role==manager lab/app:1.0 sleep 9999";
    docker(lab, 1, create);
    lab.wait_for_replicas("pulled", "3");

    let env = [("DOCKER_CONFIG".to_owned(), registry.config_dir())];
    let endpoint = lab.endpoint(1);
    let update = |flags: &str| {
        let line = format!("-H {endpoint} --manager-only service update pulled --yes {flags}");
        skep_with_env(&Vec::from_iter(line.split(' ')), &env)
    };

    // Each of the three engines downloads the image, and runs nothing of it.
    let (code, text) = update(&format!("--image {} --with-registry-auth --json", image(1)));
    assert_eq!(code, 0, "{text}");
    for node in 1..=3 {
        assert!(text.contains(&format!("node{node} has {}", image(1))), "{text}");
        let now = lab.now(node);
        let starts = docker(lab, node, &format!("events --since 1 --until {now} -f event=start"));
        assert!(!starts.contains("skep-pull"), "{starts}");
    }
    assert_eq!(leading_json(&text)["downtime"][0]["seconds"], 0.0, "{text}");
    assert_eq!(docker(lab, 1, "service ls --format {{.Name}}"), "pulled");

    // One node can't reach the registry.
    let tasks = running_tasks(lab);
    let rule = "OUTPUT -p tcp --dport 5443 -j REJECT --reject-with tcp-reset";
    assert!(lab.run_in_network(2, &format!("iptables -I {rule}")));
    let (code, text) = update(&format!("--image {} --with-registry-auth", image(2)));
    assert!(lab.run_in_network(2, &format!("iptables -D {rule}")));
    assert!(code == 1 && text.contains("node2 can't") && text.contains("--no-pre-pull"), "{text}");
    assert_eq!(running_tasks(lab), tasks);
    assert_eq!(docker(lab, 1, "service ls --format {{.Name}}"), "pulled");

    // Only the service's stored login can download this image. One task is left, which goes down.
    docker(lab, 1, "service update --detach --constraint-add node.hostname==node2 pulled");
    lab.wait_for_replicas("pulled", "1");
    let (code, text) = update(&format!("--image {}", image(3)));
    assert!(code == 0 && text.contains("part of the downtime"), "{text}");
    assert!(text.contains("down for ") && !text.contains("downloading"), "{text}");

    // The next download removes the finished service of a skep that was killed.
    let leftover = "service create --detach --no-resolve-image --name skep-pull-0123456789abcdef \
        --label skep.pull=true --restart-condition none lab/app:1.0 /missing";
    docker(lab, 1, leftover);
    wait(LONG_TIMEOUT, "the leftover has ended", || {
        docker(lab, 1, "service ps skep-pull-0123456789abcdef").contains("Failed")
    });
    let (code, text) = update("--image lab/app:1.1 --no-resolve-image");
    assert_eq!(code, 0, "{text}");
    assert_eq!(docker(lab, 1, "service ls --format {{.Name}}"), "pulled");

    let audit = fs::read_to_string(state_home().join("skep/audit.jsonl")).unwrap();
    assert!(audit.contains("download image") && audit.contains("remove helper"), "{audit}");
}
