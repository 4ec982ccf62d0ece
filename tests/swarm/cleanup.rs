//! Tests `skep prune` on all engine versions.

use serde_json::Value;

use super::{
    lab::{Lab, wait},
    node_reach::config,
    reach::Ssh,
    tui::LONG_TIMEOUT,
};

const NODES: [u32; 5] = [1, 2, 3, 4, 5];
const TAGS: [&str; 5] = ["current", "previous", "crash", "unused", "twice"];

/// Creates the test's images on every node. The image `twice` is in two repositories.
fn import_images(lab: &Lab) {
    let archive = lab.path("img.tar").display().to_string();
    for node in NODES {
        for tag in TAGS {
            let (change, name) = (format!("ENV VERSION={tag}"), format!("prune/app:{tag}"));
            lab.docker(node, &["import", "--change", &change, &archive, &name]);
        }
        lab.docker(node, &["tag", "prune/app:twice", "prune/copy:twice"]);
    }
}

fn has_image(lab: &Lab, node: u32, tag: &str) -> bool {
    lab.try_docker(node, &["image", "inspect", &format!("prune/app:{tag}")]).status.success()
}

/// Runs a `docker service` command, given as words separated by spaces, without a registry.
fn service(lab: &Lab, verb: &str, args: &str) {
    let mut all = vec!["service", verb, "--detach", "--no-resolve-image"];
    all.extend(args.split(' '));
    lab.docker(1, &all);
}

fn has_crash_log(lab: &Lab) -> bool {
    let logs = lab.try_docker(1, &["service", "logs", "crashed"]).stderr;
    String::from_utf8_lossy(&logs).contains("last-words")
}

pub fn prune_preserves_rollbacks_and_logs(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let config = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let endpoint = lab.endpoint(1);
    let prune = |flags: &[&str]| {
        let mut args =
            vec!["--config", config.as_str(), "-H", endpoint.as_str(), "prune", "--json"];
        args.extend(flags);
        let (code, text) = ssh.skep(&args);
        // Messages on stderr follow the JSON.
        let json = serde_json::Deserializer::from_str(&text).into_iter::<Value>().next();
        (code, json.and_then(Result::ok).unwrap_or_else(|| panic!("{text}")))
    };
    import_images(lab);
    // No container ever runs the previous image, so only its spec protects it.
    service(
        lab,
        "create",
        "--name pruned --replicas 0 --stop-grace-period 1s prune/app:previous sleep 100000",
    );
    service(lab, "update", "--image prune/app:current --replicas 1 pruned");
    service(
        lab,
        "create",
        "--name crashed --restart-condition none prune/app:crash cat /last-words",
    );
    // Stopped services protect the images that the other scenarios use.
    service(lab, "create", "--name stopped0 --replicas 0 lab/app:1.0");
    service(lab, "create", "--name stopped1 --replicas 0 lab/app:1.1");
    service(lab, "create", "--name stopped2 --replicas 0 lab/app:1.2");
    lab.wait_for_replicas("pruned", "1");
    wait(LONG_TIMEOUT, "the crash is logged", || has_crash_log(lab));

    let removals = |json: &Value| json["remove"].as_array().unwrap().clone();
    let is_named =
        |removal: &Value, prefix: &str| removal["name"].as_str().unwrap().starts_with(prefix);
    for flags in [&["--dry-run", "--include-local"][..], &["--dry-run", "--older-than", "0s"]] {
        let (code, json) = prune(flags);
        assert_eq!(code, 0, "{json:#}");
        let is_kept = !removals(&json).iter().any(|removal| is_named(removal, "prune/"));
        assert!(is_kept, "the images are both recent and local: {json:#}");
    }
    let (_, plan) = prune(&["--dry-run", "--include-local", "--older-than", "0s"]);
    assert!(!removals(&plan).iter().any(|removal| is_named(removal, "lab/app:1.")), "{plan:#}");

    let (code, json) = prune(&["--yes", "--include-local", "--older-than", "0s"]);
    assert_eq!(code, 0, "{json:#}");
    assert!(json["skipped"].as_array().unwrap().is_empty(), "{json:#}");
    for removal in removals(&json).iter().filter(|removal| is_named(removal, "prune/")) {
        assert_eq!(removal["result"], "removed", "{removal:#}");
    }
    for node in NODES {
        for tag in TAGS {
            assert_eq!(has_image(lab, node, tag), tag != "unused", "{tag} on node{node}");
        }
    }
    assert!(has_crash_log(lab), "a crashed task should keep its log");
    lab.docker(1, &["service", "rollback", "--detach", "pruned"]);
    service(lab, "update", "--replicas 5 pruned");
    lab.wait_for_replicas("pruned", "5");
    let image = lab.inspect("pruned", "{{.Spec.TaskTemplate.ContainerSpec.Image}}");
    assert_eq!(image, "prune/app:previous");

    lab.docker(1, &["service", "rm", "pruned", "crashed", "stopped0", "stopped1", "stopped2"]);
    for node in NODES {
        for tag in TAGS {
            lab.try_docker(node, &["image", "rm", "--force", &format!("prune/app:{tag}")]);
        }
        lab.try_docker(node, &["image", "rm", "prune/copy:twice"]);
    }
    ssh.assert_no_leftovers();
}
