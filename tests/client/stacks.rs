//! Stack deploys to the simulated Swarm, using the real docker CLI.

use std::{
    os::unix::fs::PermissionsExt,
    path::Path,
    sync::{Arc, Mutex},
};

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{docker_cli::have_docker, host, run, serve, skep};
use crate::support::skep_command;

const FILE: &str = r#"
version: "3.8"
services:
  web:
    image: lab/app:1.0
    environment: { LEVEL: info, DB_PASSWORD: hunter2 }
    deploy: { replicas: 2, update_config: { monitor: 500ms } }
    networks: [front]
    configs: [cfg]
    secrets: [pw]
  agent:
    image: lab/app:1.0
    deploy: { mode: global, update_config: { monitor: 500ms } }
networks: { front: {} }
configs: { cfg: { file: ./cfg.txt } }
secrets: { pw: { file: ./pw.txt } }
"#;

/// Writes the Compose file with the given replacements applied, and returns its path.
fn file(dir: &Path, name: &str, changes: &[(&str, &str)]) -> String {
    let mut text = FILE.to_owned();
    for (from, to) in changes {
        assert!(text.contains(from), "{from}");
        text = text.replace(from, to);
    }
    std::fs::write(dir.join("cfg.txt"), "a = 1").unwrap();
    std::fs::write(dir.join("pw.txt"), "secret").unwrap();
    let path = dir.join(name);
    std::fs::write(&path, text).unwrap();
    path.to_str().unwrap().to_owned()
}

/// Planning writes nothing, deploying writes only the differences, and docker sees the stack as if
/// it had deployed the stack itself.
#[tokio::test(flavor = "multi_thread")]
async fn stack_can_be_planned_deployed_updated_and_removed() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let first = file(dir.path(), "a.yml", &[]);
    let run_stack = |subcommand: &str, file: &str, extra_args: &[&str]| {
        let mut all: Vec<String> =
            vec!["-H".into(), host.clone(), "stack".into(), subcommand.into()];
        all.extend(["new", "-c", file].map(str::to_owned));
        all.extend(extra_args.iter().map(|arg| (*arg).to_owned()));
        async move { skep(&all.iter().map(String::as_str).collect::<Vec<_>>()).await }
    };
    let (code, out, err) = run_stack("plan", &first, &[]).await;
    assert_eq!(code, 2, "{out}{err}");
    assert!(out.starts_with("Plan: deploy new\n") && out.contains(" 2 to create. "), "{out}");
    assert_eq!(out.lines().filter(|line| line.starts_with("+ ")).count(), 6, "{out}");
    assert!(demo.requests().iter().all(|r| r.starts_with("GET")), "planning should only read");

    let (code, out, err) = run_stack("deploy", &first, &["--yes"]).await;
    assert_eq!(code, 0, "{out}{err}");
    assert!(out.contains("✓ new_web: converged, 2/2 tasks"), "{out}");
    let (code, output, err) = run("docker", &["-H", &host, "stack", "services", "new"]).await;
    assert!(code == 0 && output.contains("2/2") && output.contains("global"), "{output}{err}");
    let (_, output, _) =
        run("docker", &["-H", &host, "stack", "ps", "new", "--format", "{{.Name}}"]).await;
    assert!(
        output.lines().all(|name| name.starts_with("new_")) && output.contains("new_web.2"),
        "{output}"
    );

    // Deploying again sends no writes, except for the secret's content.
    let before = demo.requests().len();
    for extra_args in [&["--yes", "--check-secrets=false"][..], &["--check-secrets=false"]] {
        let (code, out, err) = run_stack("deploy", &first, extra_args).await;
        assert!(code == 0 && out.contains("nothing to change"), "{out}{err}");
    }
    assert!(demo.requests()[before..].iter().all(|r| r.starts_with("GET")));
    let (code, out, err) = run_stack("deploy", &first, &[]).await;
    assert!(
        code == 1 && err.contains("nothing was applied: stdin is not a terminal"),
        "{out}{err}"
    );
    let (code, out, _) = run_stack("deploy", &first, &["--yes"]).await;
    assert!(code == 0 && out.contains("✓ check secret new_pw"), "{out}");
    let sent: Vec<String> =
        demo.requests()[before..].iter().filter(|r| !r.starts_with("GET")).cloned().collect();
    assert!(sent.len() == 1 && sent[0].contains("/secrets/"), "{sent:?}");

    // Changing one service updates only that service.
    let second = file(
        dir.path(),
        "b.yml",
        &[("LEVEL: info", "LEVEL: debug"), ("replicas: 2", "replicas: 3")],
    );
    let (code, out, _) = run_stack("plan", &second, &["--json"]).await;
    let plan: Value = serde_json::from_str(&out).unwrap();
    assert_eq!((code, &plan["changed"]), (2, &Value::Bool(true)));
    let changed: Vec<&Value> =
        plan["changes"].as_array().unwrap().iter().filter(|c| c["action"] != "unchanged").collect();
    assert_eq!(changed.len(), 1, "{out}");
    assert_eq!(
        (changed[0]["name"].as_str(), changed[0]["restarts"].as_u64()),
        (Some("new_web"), Some(2))
    );
    assert!(!out.contains("hunter2"), "{out}");
    let before = demo.requests().len();
    let (code, out, err) = run_stack("deploy", &second, &["--yes"]).await;
    assert_eq!(code, 0, "{out}{err}");
    let sent = demo.requests()[before..]
        .iter()
        .filter(|r| r.contains("/services/") && r.starts_with("POST"))
        .count();
    assert_eq!(sent, 1);
    // `docker service rollback` still works.
    let (code, _, err) = run("docker", &["-H", &host, "service", "rollback", "new_web"]).await;
    assert_eq!(code, 0, "{err}");
    let (_, replicas, _) = run(
        "docker",
        &[
            "-H",
            &host,
            "service",
            "inspect",
            "new_web",
            "--format",
            "{{.Spec.Mode.Replicated.Replicas}}",
        ],
    )
    .await;
    assert_eq!(replicas.trim(), "2");

    // A changed secret stops the deploy before anything else is written.
    std::fs::write(dir.path().join("pw.txt"), "other").unwrap();
    let before = demo.requests().len();
    let (code, out, err) = run_stack("deploy", &second, &["--yes"]).await;
    assert!(code == 1 && err.contains("Deploy blocked: secret new_pw has changed"), "{out}{err}");
    assert!(demo.requests()[before..].iter().all(|r| r.starts_with("GET")));

    // Docker removes the secret's hash, so only the engine can compare the content.
    std::fs::write(dir.path().join("pw.txt"), "secret").unwrap();
    let deploy = ["-H", &host, "stack", "deploy", "--resolve-image=never", "-c", &first, "new"];
    assert_eq!(run("docker", &deploy).await.0, 0);
    std::fs::write(dir.path().join("pw.txt"), "other").unwrap();
    let before = demo.requests().len();
    let (code, out, err) = run_stack("deploy", &second, &["--yes"]).await;
    assert!(code == 1 && out.contains("✗ check secret new_pw: the file has changed"), "{out}{err}");
    assert!(
        err.contains("failed: check secret new_pw") && err.contains("not applied: deploy new_web"),
        "{err}"
    );
    let posts = demo.requests()[before..].iter().filter(|r| r.starts_with("POST")).count();
    assert_eq!(posts, 1);

    // A changed config blocks the deploy, unless `--rotate` creates a new version of it.
    std::fs::write(dir.path().join("pw.txt"), "secret").unwrap();
    std::fs::write(dir.path().join("cfg.txt"), "a = 2").unwrap();
    let (_, out, _) = run_stack("plan", &second, &[]).await;
    assert!(out.contains("Use --rotate to create a new version"), "{out}");
    let before = demo.requests().len();
    let (code, out, err) = run_stack("deploy", &second, &["--yes"]).await;
    let reason = "nothing was applied. Deploy blocked: config new_cfg has changed";
    assert!(code == 1 && err.contains(reason), "{out}{err}");
    assert!(demo.requests()[before..].iter().all(|r| r.starts_with("GET")));
    let (code, out, err) = run_stack("deploy", &second, &["--yes", "--rotate"]).await;
    assert!(code == 0 && out.contains("✓ create config new_cfg-"), "{out}{err}");
    let (code, out, _) = run_stack("plan", &second, &[]).await;
    assert!(
        code == 0 && out.contains("new_cfg-"),
        "the rotated config should be matched by content: {out}"
    );

    let all: Vec<&str> = vec!["-H", &host, "stack", "ls"];
    let (code, out, _) = skep(&all).await;
    assert!(code == 0 && out.lines().any(|l| l.trim_start().starts_with("new ")), "{out}");
    let (code, out, err) = skep(&["-H", &host, "stack", "rm", "new"]).await;
    assert!(code == 1 && err.contains("--yes"), "{out}{err}");
    let (code, out, err) = skep(&["-H", &host, "stack", "rm", "new", "--yes"]).await;
    assert!(code == 0 && out.contains("✓ remove network new_front"), "{out}{err}");
    let (code, _, err) = skep(&["-H", &host, "stack", "rm", "new", "--yes"]).await;
    assert!(code == 1 && err.contains("no such stack: new"), "{err}");
}

/// The rollback also covers objects that the deploy created or removed.
#[tokio::test(flavor = "multi_thread")]
async fn failed_deploy_is_rolled_back_completely() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let first = file(dir.path(), "a.yml", &[]);
    let (code, out, err) =
        skep(&["-H", &host, "stack", "deploy", "new", "-c", &first, "--yes"]).await;
    assert_eq!(code, 0, "{out}{err}");
    // One service fails, one is replaced, and one is added along with a network.
    let second = file(
        dir.path(),
        "b.yml",
        &[
            ("image: lab/app:1.0\n    environment", "image: shop/web:missing\n    environment"),
            ("mode: global", "replicas: 1"),
            (
                "networks: { front: {} }",
                "  more: { image: \"lab/app:1.0\", networks: [back] }\nnetworks: { front: {}, \
                 back: {} }",
            ),
        ],
    );
    let args = [
        "-H",
        &host,
        "stack",
        "deploy",
        "new",
        "-c",
        &second,
        "--yes",
        "--rollback-on-failure",
        "--no-pre-pull",
    ];
    let (code, out, err) = skep(&args).await;
    assert!(code == 1 && err.ends_with("the rollback is complete\n"), "{out}{err}");
    for expected in ["✓ remove new_more", "✓ remove network new_back", "✓ create service new_agent"]
    {
        assert!(out.contains(expected), "{expected}: {out}{err}");
    }
    let (code, out, _) = skep(&["-H", &host, "stack", "plan", "new", "-c", &first]).await;
    assert!(code == 0 && !out.contains("is not in the Compose files"), "{out}");
}

/// This holds even for deploys in quick succession, and for deploys that were rolled back.
#[tokio::test(flavor = "multi_thread")]
async fn there_is_no_drift_right_after_a_deploy() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let skep = async |args: &[&str]| {
        let mut command = tokio::process::Command::from(skep_command());
        command.args(["-H", &host, "stack"]).args(args);
        // Use a separate deploy history.
        command.env("XDG_STATE_HOME", dir.path()).env("XDG_CONFIG_HOME", dir.path());
        let out = command.output().await.unwrap();
        let text = [out.stdout, out.stderr].concat();
        (out.status.code(), String::from_utf8_lossy(&text).into_owned())
    };
    for (image, code) in [("lab/app:1.0", 0), ("lab/app:1.1", 0), ("shop/web:missing", 1)] {
        let change = format!("image: {image}\n    environment");
        let file = file(dir.path(), "a.yml", &[("image: lab/app:1.0\n    environment", &change)]);
        let (actual_code, output) = skep(&[
            "deploy",
            "new",
            "-c",
            &file,
            "--yes",
            "--rollback-on-failure",
            "--no-pre-pull",
        ])
        .await;
        assert_eq!(actual_code, Some(code), "{output}");
        let (actual_code, output) = skep(&["drift", "new"]).await;
        assert!(actual_code == Some(0) && output.contains(": no drift"), "{image}: {output}");
    }

    // After a rollback, a manual change still counts as drift from the restored deploy.
    let manual_update =
        ["-H", &host, "service", "update", "-d", "--label-add", "team=x", "new_web"];
    let (code, out, err) = run("docker", &manual_update).await;
    assert_eq!(code, 0, "{out}{err}");
    let file =
        file(dir.path(), "a.yml", &[("app:1.0\n    environment", "app:missing\n    environment")]);
    let (_, output) =
        skep(&["deploy", "new", "-c", &file, "--yes", "--rollback-on-failure", "--no-pre-pull"])
            .await;
    assert!(output.ends_with("the rollback is complete\n"), "{output}");
    let (_, output) = skep(&["drift", "new"]).await;
    assert!(
        output.contains("new_web: label team=x added") && !output.contains("deploy)"),
        "{output}"
    );
}

/// Starts a proxy that forwards requests but blocks forever on the second service update. The
/// returned channel fires when that update arrives.
fn hold_second_update(path: &Path, upstream: &Path) -> tokio::sync::oneshot::Receiver<()> {
    let listener = tokio::net::UnixListener::bind(path).unwrap();
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let seen = Arc::new(Mutex::new((0, Some(sender))));
    let upstream = upstream.to_owned();
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            let (mut from_client, mut to_client) = client.into_split();
            let engine = tokio::net::UnixStream::connect(&upstream).await.unwrap();
            let (mut from_engine, mut to_engine) = engine.into_split();
            tokio::spawn(async move { tokio::io::copy(&mut from_engine, &mut to_client).await });
            let seen = Arc::clone(&seen);
            tokio::spawn(async move {
                let mut read = vec![0; 1 << 20];
                while let Ok(length @ 1..) = from_client.read(&mut read).await {
                    let request = String::from_utf8_lossy(&read[..length]);
                    if request.contains("/services/") && request.contains("/update?") {
                        let sender = {
                            let mut seen = seen.lock().unwrap();
                            seen.0 += 1;
                            if seen.0 > 1 { seen.1.take() } else { None }
                        };
                        if let Some(sender) = sender {
                            sender.send(()).unwrap();
                            std::future::pending().await
                        }
                    }
                    to_engine.write_all(&read[..length]).await.unwrap();
                }
            });
        }
    });
    receiver
}

/// A rejected secret stops the deploy before it has changed anything.
#[tokio::test(flavor = "multi_thread")]
async fn deploy_with_a_changed_secret_leaves_no_unfinished_deploy() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let first = file(dir.path(), "a.yml", &[]);
    let second = file(dir.path(), "b.yml", &[("app:1.0", "app:1.1")]);
    let deploy = async |file: &str| {
        skep(&["-H", &host, "stack", "deploy", "new", "-c", file, "--yes"]).await
    };
    // A secret from Docker has no hash, so the plan can't know that it has changed.
    let first = ["-H", &host, "stack", "deploy", "--resolve-image=never", "-c", &first, "new"];
    assert_eq!(run("docker", &first).await.0, 0);

    std::fs::write(dir.path().join("pw.txt"), "other").unwrap();
    assert_eq!(deploy(&second).await.0, 1);

    let (code, out, err) = skep(&["-H", &host, "stack", "drift", "new"]).await;
    assert_eq!(code, 0, "{out}{err}");
}

/// The deploy is killed between two writes. Later commands report which steps may be missing.
#[tokio::test(flavor = "multi_thread")]
async fn interrupted_deploy_is_reported_until_it_is_repeated() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let skep = |host: &str, args: &[&str]| {
        let mut command = tokio::process::Command::from(skep_command());
        command.args(["-H", host, "stack"]).args(args);
        command.env("XDG_STATE_HOME", dir.path()).env("XDG_CONFIG_HOME", dir.path());
        command
    };
    let assert_exit = async |args: &[&str], code: i32| {
        let out = skep(&host, args).output().await.unwrap();
        let text = String::from_utf8([out.stdout, out.stderr].concat()).unwrap();
        assert_eq!(out.status.code(), Some(code), "{args:?}: {text}");
        text
    };
    let first = file(dir.path(), "a.yml", &[]);
    assert_exit(&["deploy", "new", "-c", &first, "--yes"], 0).await;
    let second = std::fs::read_to_string(&first).unwrap().replace("app:1.0", "app:1.1");
    let second_file = dir.path().join("b.yml").to_str().unwrap().to_owned();
    std::fs::write(&second_file, second).unwrap();

    let socket = dir.path().join("held.sock");
    let held = hold_second_update(&socket, demo.socket());
    let proxy_host = format!("unix://{}", socket.display());
    let deploy = ["deploy", "new", "-c", &*second_file, "--yes"];
    let mut killed =
        skep(&proxy_host, &deploy).stdout(std::process::Stdio::null()).spawn().unwrap();
    held.await.unwrap();
    let drift = assert_exit(&["drift", "new"], 2).await;
    assert!(drift.contains("is in progress: 2 of 3 changes applied"), "{drift}");
    killed.kill().await.unwrap();
    let drift = assert_exit(&["drift", "new"], 2).await;
    let interrupted = "stopped after 2 of 3 changes; possibly not applied: deploy new_";
    assert!(
        drift.contains(interrupted) && drift.contains("1 service changed (deployed"),
        "{drift}"
    );
    let plan = assert_exit(&["plan", "new", "-c", &second_file], 2).await;
    assert!(
        plan.contains(&interrupted.replace("new_", "")) && plan.contains("1 to update"),
        "{plan}"
    );
    assert_exit(&deploy, 0).await;
    let drift = assert_exit(&["drift", "new"], 0).await;
    assert!(!drift.contains("stopped after"), "{drift}");
}

/// Covers a file that docker rejects, a missing confirmation, and read-only mode.
#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_written_without_a_confirmed_plan() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let good = file(dir.path(), "a.yml", &[]);
    let bad = file(
        dir.path(),
        "bad.yml",
        &[("deploy: { mode: global, update_config: { monitor: 500ms } }", "include: x")],
    );
    for (args, code, expected) in [
        // The rest of Docker's message differs between the versions of its CLI.
        (vec!["stack", "plan", "new", "-c", &*bad], 1, "bad.yml: docker: services.agent"),
        (vec!["stack", "plan", "new", "-c", &*bad], 1, " is not allowed"),
        (vec!["stack", "plan", "new", "-c", "/nowhere.yml"], 1, "no such file"),
        (vec!["stack", "plan", "", "-c", &*good], 1, "docker: "),
        (vec!["stack", "deploy", "new", "-c", &*good], 1, "Use --yes to skip the confirmation"),
        (vec!["--read-only", "stack", "deploy", "new", "-c", &*good, "--yes"], 4, "read-only"),
        (vec!["stack", "plan", "new"], 64, "--compose-file"),
        (vec!["stack", "deploy", "new", "-c", &*good, "--timeout", "soon"], 64, "--timeout"),
    ] {
        let all: Vec<&str> = ["-H", &host].into_iter().chain(args.iter().copied()).collect();
        let (actual_code, out, err) = skep(&all).await;
        assert!(
            actual_code == code && err.contains(expected),
            "{args:?}: {actual_code} {out}{err}"
        );
    }
    let out = tokio::process::Command::from(skep_command())
        .args(["-H", &host, "stack", "plan", "new", "-c", &good])
        .env("PATH", dir.path())
        .env("XDG_STATE_HOME", dir.path())
        .output()
        .await
        .unwrap();
    let err = String::from_utf8_lossy(&out.stderr).into_owned();
    assert!(out.status.code() == Some(1) && err.contains("add it to PATH"), "{err}");
    assert!(demo.requests().iter().all(|r| r.starts_with("GET")));
}

/// Covers a CLI that is too old, fails, or sends unexpected requests.
#[tokio::test(flavor = "multi_thread")]
async fn misbehaving_docker_cli_is_reported() {
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let file = file(dir.path(), "a.yml", &[]);
    let bin = dir.path().join("bin");
    std::fs::create_dir(&bin).unwrap();
    let path = format!("{}:{}", bin.display(), std::env::var("PATH").unwrap());
    let version = "case $1 in --version) echo 'Docker version 28.0.0, build x'; exit;; esac";
    // macOS has no `setsid` program.
    let in_new_group = "perl -e 'setpgrp; exec @ARGV'";
    let no_detach = "echo 'unknown flag: --detach' >&2; exit 125";
    for (script, expected) in [
        (format!("{}; {no_detach}", version.replace("28.0.0", "19.03.8")), "too old"),
        (
            format!("case $1 in --version) echo hello; exit;; esac; {no_detach}"),
            "unrecognized version",
        ),
        ("echo hello".to_owned(), "without contacting the engine"),
        (format!("{version}; echo 'no such luck' >&2; exit 1"), "docker: no such luck"),
        (
            format!(
                "{version}; s=${{DOCKER_HOST#unix://}}; curl -s --unix-socket $s -X POST \
                 http://x/v1.41/swarm/leave >&2; exit 1"
            ),
            "/swarm/leave because it is not part of a deploy",
        ),
        (
            format!(
                "{version}; s=${{DOCKER_HOST#unix://}}; {in_new_group} curl -s --unix-socket $s \
                 http://x/_ping; exit 1"
            ),
            "unexpected connection from process",
        ),
    ] {
        let cli = bin.join("docker");
        std::fs::write(&cli, format!("#!/bin/sh\n{script}\n")).unwrap();
        std::fs::set_permissions(&cli, std::fs::Permissions::from_mode(0o755)).unwrap();
        let out = tokio::process::Command::from(skep_command())
            .args(["-H", &host, "stack", "plan", "new", "-c", &file])
            .env("PATH", &path)
            .env("XDG_STATE_HOME", dir.path())
            .output()
            .await
            .unwrap();
        let err = String::from_utf8_lossy(&out.stderr).into_owned();
        assert!(out.status.code() == Some(1) && err.contains(expected), "{script}: {err}");
    }
    assert!(demo.requests().iter().all(|r| r.starts_with("GET")));
}

/// Each deploy replans around the objects that the other has created, and both see
/// the stack converge.
#[tokio::test(flavor = "multi_thread")]
async fn concurrent_deploys_of_the_same_stack_both_succeed() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let file = file(dir.path(), "a.yml", &[]);
    let args = ["-H", &*host, "stack", "deploy", "new", "-c", &*file, "--yes"];
    let (first, second) = tokio::join!(skep(&args), skep(&args));
    let text = format!("{first:?}\n{second:?}");
    assert!(first.0 == 0 && second.0 == 0, "{text}");
    for created in ["network new_front", "secret new_pw", "config new_cfg", "service new_web"] {
        assert_eq!(text.matches(&format!("✓ create {created}")).count(), 1, "{created}: {text}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
async fn next_run_cleans_up_after_a_killed_recording() {
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let file = file(dir.path(), "a.yml", &[]);
    // Socket paths are limited in length, so use a short directory.
    let runtime = tempfile::tempdir_in("/tmp").unwrap();
    let cli = runtime.path().join("docker");
    let script = "#!/bin/sh\ncase $1 in --version) echo 'Docker version 28.0.0, build x'; exit;; \
        esac\nexec sleep 1000\n";
    std::fs::write(&cli, script).unwrap();
    std::fs::set_permissions(&cli, std::fs::Permissions::from_mode(0o755)).unwrap();
    let path = format!("{}:{}", runtime.path().display(), std::env::var("PATH").unwrap());
    let skep = |args: &[&str]| {
        let mut command = tokio::process::Command::from(skep_command());
        command.args(["-H", &host]).args(args).env("PATH", &path);
        command.env("XDG_RUNTIME_DIR", runtime.path()).env("XDG_STATE_HOME", dir.path());
        command.stdout(std::process::Stdio::null()).stderr(std::process::Stdio::null());
        command
    };
    let leftover_dirs = || {
        let entries = std::fs::read_dir(runtime.path()).unwrap().map(|entry| entry.unwrap().path());
        entries.filter(|path| path.is_dir()).collect::<Vec<_>>()
    };
    let mut killed = skep(&["stack", "plan", "new", "-c", &file]).spawn().unwrap();
    let group = loop {
        let recorded_pid = leftover_dirs()
            .first()
            .and_then(|dir| std::fs::read_to_string(dir.join("docker.pid")).ok());
        let is_running = |pid: &String| {
            let cmdline = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
            cmdline.starts_with(b"sleep")
        };
        match recorded_pid.filter(is_running) {
            Some(group) => break group,
            None => tokio::time::sleep(std::time::Duration::from_millis(10)).await,
        }
    };
    // A recording that is still running is left alone.
    assert!(skep(&["snapshot"]).status().await.unwrap().success());
    assert_eq!(leftover_dirs().len(), 1);
    killed.kill().await.unwrap();
    assert!(skep(&["snapshot"]).status().await.unwrap().success());
    assert_eq!(leftover_dirs(), Vec::<std::path::PathBuf>::new());
    // Reaping the process may take a while, but a zombie already has an empty command line.
    let cmdline = || std::fs::read(format!("/proc/{group}/cmdline")).unwrap_or_default();
    while !cmdline().is_empty() {
        tokio::time::sleep(std::time::Duration::from_millis(10)).await;
    }
}
