//! Tests `skep prune` and `skep df` on all engine versions and both image stores.

use std::{fs, process::Command};

use serde_json::Value;

use super::{
    lab::Lab,
    node_reach::config,
    reach::Ssh,
    registry::Registry,
    support::{leading_json, wait},
    tui::LONG_TIMEOUT,
};

const NODES: [u32; 5] = [1, 2, 3, 4, 5];
const TAGS: [&str; 5] = ["current", "previous", "crash", "unused", "twice"];

/// Creates the test's images on every node. The image `twice` is in two repositories.
fn import_images(lab: &Lab) {
    let archive = lab.path("img.tar").display().to_string();
    for node in NODES {
        for tag in TAGS {
            let change = format!("ENV VERSION={tag}");
            let name = format!("prune/app:{tag}");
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

/// Runs skep with `--json`, and returns its exit code and output.
fn run_json(ssh: &Ssh, config: &str, lab: &Lab, args: &[&str]) -> (i32, Value) {
    let endpoint = lab.endpoint(1);
    let (code, text) =
        ssh.skep(&[&["--config", config, "-H", &endpoint], args, &["--json"]].concat());
    (code, leading_json(&text))
}

pub fn prune_preserves_rollbacks_and_logs(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let config = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let prune = |flags: &[&str]| run_json(&ssh, &config, lab, &[&["prune"], flags].concat());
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
        "--name crashed --restart-condition none --constraint node.hostname==node1 \
         prune/app:crash cat /last-words",
    );
    // Stopped services protect the lab's own images.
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
            let is_needed = !["unused", "twice"].contains(&tag);
            assert_eq!(has_image(lab, node, tag), is_needed, "{tag} on node{node}");
        }
    }
    assert!(has_crash_log(lab), "a crashed task should keep its log");
    lab.docker(1, &["service", "rollback", "--detach", "pruned"]);
    service(lab, "update", "--replicas 5 pruned");
    lab.wait_for_replicas("pruned", "5");
    let image = lab.inspect("pruned", "{{.Spec.TaskTemplate.ContainerSpec.Image}}");
    assert_eq!(image, "prune/app:previous");
    ssh.assert_no_leftovers();
}

/// Builds an image with BuildKit and removes it, which leaves only its cache. It calls the API,
/// because the CLI would need the buildx plugin.
fn fill_build_cache(lab: &Lab, node: u32) {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("Dockerfile"), "FROM scratch\nCOPY data /\n").unwrap();
    fs::write(dir.path().join("data"), vec![1; 4 << 20]).unwrap();
    let script = format!(
        "tar -c . | curl -sSf --unix-socket {} -H content-type:application/x-tar --data-binary @- \
         'http://docker/build?version=2&t=cached:1'",
        lab.path(&format!("n{node}/docker.sock")).display()
    );
    let built = Command::new("sh").args(["-c", &script]).current_dir(&dir).output().unwrap();
    assert!(built.status.success(), "{built:?}");
    lab.docker(node, &["image", "rm", "cached:1"]);
}

pub fn finds_and_frees_disk_space(lab: &Lab) {
    const MANAGERS: [u32; 3] = [1, 2, 3];
    let ssh = Ssh::new(&[lab]);
    let registry = Registry::start(lab);
    let config = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let skep = |line: &str| {
        let line = format!("{line} --node node1 --node node2 --node node3");
        let (code, json) = run_json(&ssh, &config, lab, &Vec::from_iter(line.split(' ')));
        assert_eq!(code, 0, "{json:#}");
        json
    };

    // Swarm pulls the same build by two tags, and records each with its digest.
    let tags = ["1", "latest"].map(|tag| format!("{}/disks/app:{tag}", registry.address));
    let digest = registry.push(&tags[0], "old");
    let login = registry.config_dir();
    for (name, tag) in ["pulled1", "pulled2"].into_iter().zip(&tags) {
        let line = format!(
            "--config {login} service create --detach --no-resolve-image --with-registry-auth \
             --name {name} --mode global --constraint node.role==manager --stop-grace-period 0s \
             {tag}@{digest} sleep 100000"
        );
        lab.docker(1, &Vec::from_iter(line.split_whitespace()));
        lab.wait_for_replicas(name, "3");
    }
    lab.docker(1, &["service", "rm", "pulled1", "pulled2"]);

    // Both services write 55 MB of logs, but only one has no limit.
    let chatter = "yes $(seq -s, 2000) | head -n 6200; echo finished; sleep 100000";
    for (name, flags) in
        [("chatty", ""), ("rotated", "--log-driver json-file --log-opt max-size=1g")]
    {
        let line = format!(
            "service create --detach --no-resolve-image --name {name} --stop-grace-period 0s \
             --constraint node.hostname==node3 {flags} lab/app:1.0 sh -c"
        );
        lab.docker(1, &Vec::from_iter(line.split_whitespace().chain([chatter])));
    }
    MANAGERS.into_iter().for_each(|node| fill_build_cache(lab, node));
    let mut usage = Value::Null;
    wait(LONG_TIMEOUT, "both logs are large", || {
        usage = skep("df");
        usage["nodes"][2]["logs"][1]["size_bytes"].as_u64() > Some(50 << 20)
    });
    for log in usage["nodes"][2]["logs"].as_array().unwrap() {
        assert_eq!(log["needs_rotation"], log["name"] == "chatty", "{log}");
    }
    for node in usage["nodes"].as_array().unwrap() {
        assert!(node["build_cache_bytes"].as_u64() > Some(4 << 20), "{node:#}");
        assert!(node["images_bytes"].as_u64() > Some(1 << 20), "{node:#}");
    }
    lab.docker(1, &["service", "rm", "chatty", "rotated"]);
    // With the containerd store, `df` can fail on a node that is removing a container.
    let list_removed = ["ps", "-aq", "-f=name=pulled", "-f=name=chatty", "-f=name=rotated"];
    wait(LONG_TIMEOUT, "the containers are gone", || {
        MANAGERS.iter().all(|node| lab.docker(*node, &list_removed).is_empty())
    });

    let plan = skep("prune --dry-run --build-cache");
    assert_eq!(plan["build_cache"], Value::Array(Vec::new()), "the cache is recent");
    let result = skep("prune --yes --build-cache --older-than 0s");
    assert_eq!(result["build_cache"].as_array().unwrap().len(), 3, "{result:#}");
    for node in skep("df")["nodes"].as_array().unwrap() {
        assert_eq!(node["build_cache_bytes"], 0, "{node:#}");
    }
    for node in MANAGERS {
        let images = lab.docker(node, &["image", "ls", "--format", "{{.Repository}}"]);
        assert!(
            !images.contains("disks/app") && images.contains("lab/app"),
            "node{node}: {images}"
        );
    }
    ssh.assert_no_leftovers();
}

pub fn removes_only_the_named_containers_and_volumes(lab: &Lab) {
    let ssh = Ssh::new(&[lab]);
    let config = config(&ssh, lab, "ssh = \"root@{addr}\"", &[]);
    let endpoint = lab.endpoint(1);
    let skep = |node: u32, line: &str| {
        let line = format!("--config {config} -H {endpoint} {line} --node node{node} --yes");
        ssh.skep(&Vec::from_iter(line.split(' ')))
    };
    let list = |node: u32, line: &str| {
        let text = lab.docker(node, &Vec::from_iter(line.split(' ')));
        std::collections::BTreeSet::from_iter(text.lines().map(str::to_owned))
    };
    let containers = |node| list(node, "ps -a -f name=tidy- --format {{.Names}}");
    let volumes = |node| list(node, "volume ls -q -f name=tidy-");

    for node in [1, 2, 3] {
        let write = "busybox dd if=/dev/zero of=/layer bs=1M count=3; echo precious >/v/file";
        for (name, flag, script) in [
            ("a", "--attach=stderr", write),
            ("b", "--attach=stderr", write),
            ("c", "--attach=stderr", write),
            ("kept", "--attach=stderr", write),
            ("running", "--detach", "sleep 100000"),
        ] {
            let line = format!(
                "run {flag} --network=none --name tidy-{name} -v tidy-{name}:/v lab/app:1.0 sh -c"
            );
            lab.docker(node, &Vec::from_iter(line.split(' ').chain([script])));
        }
        lab.docker(node, &["volume", "create", "tidy-unused"]);

        for (line, reason) in [
            ("container rm tidy-running", "is running"),
            ("volume rm tidy-running --with-containers", "by tidy-running"),
            ("volume rm tidy-b", "stopped container tidy-b"),
        ] {
            let (code, text) = skep(node, line);
            assert!(code == 1 && text.contains(reason), "{line}: {text}");
        }
        for (line, shown) in [
            ("container rm tidy-a", "3 MiB"),
            ("volume rm tidy-b --with-containers", "Removed 2 of 2"),
            ("prune --older-than 36500d --container tidy-c --volume tidy-c", "Removed 2 of 2"),
        ] {
            let (code, text) = skep(node, line);
            assert!(code == 0 && text.contains(shown), "{line}: {text}");
        }

        assert_eq!(Vec::from_iter(containers(node)), ["tidy-kept", "tidy-running"]);
        assert_eq!(
            Vec::from_iter(volumes(node)),
            ["tidy-a", "tidy-kept", "tidy-running", "tidy-unused"]
        );
        let read = "run --rm --network=none -v tidy-a:/v lab/app:1.0 cat /v/file";
        assert_eq!(Vec::from_iter(list(node, read)), ["precious"]);
        lab.docker(node, &["rm", "--force", "tidy-kept", "tidy-running"]);
        lab.docker(node, &["volume", "rm", "tidy-a", "tidy-kept", "tidy-running", "tidy-unused"]);
    }

    service(
        lab,
        "create",
        "--name ended --restart-condition none --constraint node.hostname==node1 lab/app:1.0 sh -c exit",
    );
    let find_task = || lab.docker(1, &["ps", "-aq", "-f=name=ended", "-f=status=exited"]);
    wait(LONG_TIMEOUT, "the task has exited", || !find_task().is_empty());
    let (code, text) = skep(1, &format!("container rm {}", find_task()));
    assert!(code == 0 && find_task().is_empty(), "{text}");

    let options = "--name alive --constraint node.hostname==node1 lab/app:1.0 sleep 1000";
    service(lab, "create", options);
    let find_task = || lab.docker(1, &["ps", "-q", "-f=name=alive"]);
    wait(LONG_TIMEOUT, "the task runs", || !find_task().is_empty());
    let (code, text) = skep(1, &format!("container rm {}", find_task()));
    assert!(code == 1 && text.contains("belongs to a task") && !find_task().is_empty(), "{text}");
    ssh.assert_no_leftovers();
}
