//! Exports generated stacks, and deploys a current Compose file in the order of its dependencies.

use fastrand::Rng;
use serde_json::{Value, json};

use super::{
    is_full,
    lab::Lab,
    stacks::{corpus, file_args, is_old_cli, skep_stack},
    support::{leading_json, skep},
};

/// Strings that YAML or Docker's interpolation could mangle. `$$` is a dollar sign.
const TEXTS: [&str; 12] = [
    "no",
    "1e3",
    "22:22",
    "0755",
    "a: b #c",
    "$$HOME",
    "it's \"x\" \\",
    "a\nb",
    "ü €",
    "~",
    "{{.Task.Slot}}",
    " a ",
];

/// Changes that Compose can't express, each with the omission that the export must list.
const MANUAL_CHANGES: [(&str, &str); 3] = [
    ("--group-add=video", "groups"),
    ("--dns-option-add=ndots:2", "DNS options"),
    ("--mount-add=type=tmpfs,target=/manual,tmpfs-mode=1770", "TmpfsOptions.Mode of mount /manual"),
];

/// Returns a service with a random selection of keys. It has no tasks, so any setting is harmless.
fn generate_service(rng: &mut Rng, port: u16) -> Value {
    let mut text = || TEXTS[rng.usize(..TEXTS.len())];
    let texts = json!({
        "command": ["echo", text(), text()], "entrypoint": [text()],
        "environment": { "B": text(), "A": text() }, "labels": { "a.b": text() },
    });
    let policy = json!({ "parallelism": rng.u8(..3), "delay": format!("{}ms", rng.u32(..200_000_000)),
        "order": "start-first", "failure_action": "continue", "max_failure_ratio": f64::from(rng.u8(..10)) / 10.0 });
    let others = json!({
        "ports": [format!("{port}:22"), "53/udp", { "target": 1, "published": port + 1, "mode": "host" }],
        "networks": { "back": { "aliases": ["x", "y"] }, "default": null },
        "volumes": ["data:/data", "outer:/outer:ro", "/tmp:/host", "/anonymous",
            { "type": "volume", "source": "v", "target": "/v", "volume": { "nocopy": true } },
            { "type": "tmpfs", "target": "/t", "tmpfs": { "size": rng.u32(1..) } }],
        "configs": ["conf", { "source": "conf", "target": "/b", "uid": "7", "mode": rng.u16(..512) }],
        "secrets": [{ "source": "pw", "target": "other", "gid": "8" }],
        "healthcheck": { "test": ["CMD", "true"], "retries": rng.u8(..), "timeout": "1m30s" },
        "init": rng.bool(), "read_only": true, "user": "1000", "stop_grace_period": format!("{}s", rng.u8(..3)),
        "extra_hosts": ["b:10.0.0.2", "a:10.0.0.1"], "dns": ["1.1.1.1"], "cap_add": ["NET_ADMIN"], "cap_drop": ["ALL"],
        "sysctls": { "net.core.somaxconn": 512 }, "ulimits": { "nproc": 9, "nofile": { "soft": 1, "hard": 2 } },
        "logging": { "driver": "json-file", "options": { "max-file": "3" } },
    });
    let deploy = json!({
        "update_config": policy, "rollback_config": policy, "labels": { "rule": "Host(`a`)" },
        "resources": { "limits": { "cpus": format!("0.{}", rng.u16(1..999)), "memory": format!("{}K", rng.u32(5000..900_000)) } },
        "restart_policy": { "condition": "on-failure", "delay": format!("{}s", rng.u8(..7)), "max_attempts": rng.u8(..3) },
        "placement": { "constraints": ["node.role == worker"], "preferences": [{ "spread": "node.labels.a" }] },
    });
    let mut service = json!({ "image": "lab/app:1.0", "deploy": { "replicas": 0 } });
    for (key, value) in [texts, others].iter().flat_map(|keys| keys.as_object().unwrap()) {
        if rng.bool() {
            service[key] = value.clone();
        }
    }
    for (key, value) in deploy.as_object().unwrap().iter().filter(|_| rng.bool()) {
        service["deploy"][key] = value.clone();
    }
    service
}

/// Exports `stack` and plans the result. Returns the export's messages and the plan's changes.
fn export_and_plan(lab: &Lab, stack: &str) -> (String, Vec<Value>) {
    let dir = lab.path(&format!("export-{stack}"));
    let (code, messages) =
        skep(&["-H", &lab.endpoint(1), "stack", "export", stack, "-o", dir.to_str().unwrap()]);
    assert_eq!(code, 0, "{messages}");
    let file = dir.join("compose.yml").to_str().unwrap().to_owned();
    let (_, output) = skep_stack(lab, "plan", stack, &[file], &["--json", "--resolve-image=never"]);
    let plan = leading_json(&output);
    let changes = plan["changes"].as_array().unwrap().iter().filter(|c| c["action"] != "unchanged");
    (messages, changes.cloned().collect())
}

/// The plan of an export is empty, except for the settings that the export lists.
pub fn exports_match_their_stacks(lab: &Lab) {
    let seed = crate::seed();
    let mut rng = Rng::with_seed(seed);
    std::fs::write(lab.path("content.bin"), b"\xff\x00$x\n").unwrap();
    for case in 0..if is_full() { 30 } else { 3 } {
        let stack = format!("export{case}");
        let file = lab.path("generated.json");
        let services: Value = (0..4)
            .map(|n| (format!("s{n}"), generate_service(&mut rng, 19_000 + 10 * case + 2 * n)))
            .collect();
        let document = json!({ "version": "3.9", "services": services,
            "networks": { "back": { "internal": rng.bool(), "labels": { "a": "b" } } },
            "volumes": { "data": { "driver_opts": { "type": "tmpfs" } }, "outer": { "external": true }, "v": { "name": "x" } },
            "configs": { "conf": { "file": "content.bin" } }, "secrets": { "pw": { "file": "content.bin" } } });
        std::fs::write(&file, document.to_string()).unwrap();
        lab.docker(
            1,
            &["stack", "deploy", "--resolve-image=never", "-c", file.to_str().unwrap(), &stack],
        );
        let changed = format!("{stack}_s0");
        let manual = (case % 3 == 2).then(|| MANUAL_CHANGES[rng.usize(..MANUAL_CHANGES.len())]);
        if let Some((flag, _)) = manual {
            lab.docker(1, &["service", "update", "--detach", flag, &changed]);
        }
        let (messages, changes) = export_and_plan(lab, &stack);
        let context = format!("seed {seed}, case {case}: {messages}{changes:?}");
        let omissions: Vec<&str> =
            messages.lines().filter_map(|line| line.strip_prefix("skep: not exported: ")).collect();
        let expected = manual.map(|(_, setting)| format!("service {changed}: {setting}"));
        assert_eq!(omissions, Vec::from_iter(expected), "{context}");
        assert!(changes.iter().all(|change| change["name"] == changed.as_str()), "{context}");
        assert_eq!(changes.is_empty(), manual.is_none(), "{context}");
        assert_eq!(messages.contains("skep: verified"), manual.is_none(), "{context}");
        lab.try_docker(1, &["stack", "rm", &stack]);
    }
}

/// Every file of the corpus can be exported without loss.
pub fn exports_match_the_corpus(lab: &Lab) {
    for (name, files) in corpus() {
        let stack = format!("e-{name}");
        let args: Vec<&str> =
            ["stack", "deploy", &stack].into_iter().chain(file_args(&files)).collect();
        if lab.try_docker(1, &args).status.success() {
            let (messages, changes) = export_and_plan(lab, &stack);
            assert!(
                changes.is_empty() && !messages.contains("not exported"),
                "{name}: {messages}{changes:?}"
            );
        } else {
            assert!(is_old_cli(), "Docker rejects {name}");
        }
        lab.try_docker(1, &["stack", "rm", &stack]);
    }
}

/// Each service fails unless the one before it has left its mark in the shared volume.
const ORDERED: &str = r#"
name: other
x-common: &common
  image: lab/app:1.0
  volumes: [data:/data]
  stop_grace_period: 0s
  deploy:
    placement: { constraints: [node.hostname == node1] }
    update_config: { monitor: 1s }
services:
  db:
    <<: *common
    command: sh -c 'sleep 2; echo >/data/ready; sleep 100000'
    healthcheck: { test: cat /data/ready, interval: 500ms, retries: 200 }
    mem_limit: 64m
  migrate:
    <<: *common
    command: sh -c 'cat /data/ready && sleep 1 && echo >/data/VERSION && echo ran-$$((6*7)) && exit STATUS'
    depends_on: { db: { condition: service_healthy } }
  app:
    <<: *common
    command: sh -c 'cat /data/VERSION && sleep 100000'
    restart: "no"
    depends_on: { migrate: { condition: service_completed_successfully } }
volumes: { data: {} }
"#;

pub fn deploys_in_dependency_order(lab: &Lab) {
    let file = lab.path("ordered.yml");
    let deploy = |version: &str, status: &str| {
        std::fs::write(&file, ORDERED.replace("VERSION", version).replace("STATUS", status))
            .unwrap();
        let flags = ["--compose-spec", "--yes", "--resolve-image=never", "--timeout=3m"];
        let flags = [&flags[..], &["--rollback-on-failure"]].concat();
        skep_stack(lab, "deploy", "ordered", &[file.to_str().unwrap().to_owned()], &flags)
    };
    let app = || lab.inspect("ordered_app", "{{.Spec.TaskTemplate.ContainerSpec.Args}}");

    let (code, output) = deploy("v1", "0");
    assert_eq!(code, 0, "{output}");
    let volume =
        lab.inspect("ordered_db", "{{(index .Spec.TaskTemplate.ContainerSpec.Mounts 0).Source}}");
    assert_eq!(volume, "ordered_data");

    // The rollback leaves the migration alone, so the second attempt finds it unchanged and failed.
    for is_written in [true, false] {
        let (code, output) = deploy("v2", "3");
        assert!(code == 1 && app().contains("v1"), "{output}");
        assert_eq!(output.contains("✓ deploy ordered_migrate"), is_written, "{output}");
        assert_eq!(output.contains("ran-42"), is_written, "{output}");
    }

    let (code, output) = deploy("v3", "0");
    assert!(!output.contains("runs again") && !output.contains("Reverts"), "{output}");
    assert!(code == 0 && app().contains("v3"), "{output}");
    let (code, output) = skep(&["-H", &lab.endpoint(1), "stack", "drift", "ordered"]);
    assert_eq!(code, 0, "{output}");
}

/// The migration is new in this deploy, and outlasts the deploy's timeout.
pub fn rollback_lets_a_new_migration_finish(lab: &Lab) {
    let file = lab.path("unhurried.yml");
    let deploy = |text: &str, timeout: &str| {
        std::fs::write(&file, text).unwrap();
        let flags =
            ["--compose-spec", "--yes", "--resolve-image=never", "--rollback-on-failure", timeout];
        skep_stack(lab, "deploy", "unhurried", &[file.to_str().unwrap().to_owned()], &flags)
    };
    let (database, _) = ORDERED.split_once("  migrate:").unwrap();
    let (code, output) = deploy(&format!("{database}volumes: {{ data: {{}} }}"), "--timeout=3m");
    assert_eq!(code, 0, "{output}");

    let blocked = "echo >>/data/runs && until cat /data/go; do sleep 1; done &&";
    let stack = ORDERED.replace("sleep 1 &&", blocked).replace("STATUS", "0");
    let (code, output) = deploy(&stack, "--timeout=10s");
    assert_eq!(code, 1, "{output}");
    let migration = lab.inspect("unhurried_migrate", "{{.ID}}");
    let shell = |script: &str| {
        let run = ["run", "--rm", "--network=none", "-v", "unhurried_data:/data", "lab/app:1.0"];
        lab.docker(1, &[&run[..], &["sh", "-c", script]].concat())
    };
    shell("echo >/data/go");
    let (code, output) = deploy(&stack, "--timeout=3m");
    assert_eq!(code, 0, "{output}");
    assert_eq!(lab.inspect("unhurried_migrate", "{{.ID}}"), migration);
    assert_eq!(shell("busybox wc -l </data/runs"), "1");
}
