//! `skep stack export` and `--compose-spec` against the simulated Swarm.

use std::{os::unix::fs::PermissionsExt, path::Path};

use crossterm::event::{KeyCode, KeyModifiers};
use serde_json::{Value, json};

use super::{docker_cli::have_docker, host, live::HeadlessUi, run, serve, skep};
use crate::support::binary;

/// Like [`have_docker`], for the Compose plugin.
pub async fn have_compose() -> bool {
    let installed = have_docker().await && run("docker", &["compose", "version"]).await.0 == 0;
    if !installed {
        assert!(std::env::var_os("SKEP_SWARM").is_none(), "Docker Compose is missing");
        crate::report_skip("no Docker Compose on this machine");
    }
    installed
}

/// Writes a project whose migration runs `command`, and returns the path of its file.
fn project(dir: &Path, command: &str) -> String {
    let file = format!(
        "name: other
services:
  migrate: {{ image: 'lab/app:1.0', command: ['{command}'], volumes: ['data:/data'], secrets: [pw] }}
  app:
    image: lab/app:${{SKEP_TEST_TAG}}
    depends_on: {{ migrate: {{ condition: service_completed_successfully }} }}
    deploy: {{ update_config: {{ monitor: 500ms }} }}
  debug: {{ image: 'lab/app:1.0', profiles: [debug] }}
volumes: {{ data: {{}} }}
secrets: {{ pw: {{ environment: SKEP_TEST_PW }} }}
"
    );
    std::fs::write(dir.join(".env"), "SKEP_TEST_TAG=1.1\nSKEP_TEST_PW=hunter2\n").unwrap();
    std::fs::write(dir.join("compose.yml"), file).unwrap();
    dir.join("compose.yml").display().to_string()
}

#[tokio::test(flavor = "multi_thread")]
async fn export_writes_private_files_and_overwrites_none() {
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let out = dir.path().join("out");
    let args = ["-H", &host, "--read-only", "stack", "export", "shop", "-o", out.to_str().unwrap()];
    let (code, _, err) = skep(&args).await;
    assert_eq!(code, 0, "{err}");
    let file = out.join("compose.yml");
    let config = out.join("configs/proxy_conf-2");
    for path in [&file, &config] {
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    }
    assert!(std::fs::read_to_string(&file).unwrap().contains("DB_PASSWORD: correct horse"));

    std::fs::remove_file(&file).unwrap();
    std::fs::write(&config, "mine").unwrap();
    assert_eq!(skep(&args).await.0, 1);
    assert_eq!((file.exists(), &*std::fs::read_to_string(&config).unwrap()), (false, "mine"));
    assert_eq!(skep(&["-H", &host, "stack", "export", "missing"]).await.0, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn ui_shows_a_masked_export_and_compares_marked_stacks() {
    let (demo, _dir) = serve("calm", &[]);
    let mut ui = HeadlessUi::start(&demo, true);
    ui.wait_until_loaded().await;
    ui.keys("9").await;
    ui.wait_for("edge").await;
    ui.keys("jjy").await;
    ui.wait_for("DB_PASSWORD: \"<hidden>\"").await;
    ui.keys("x").await;
    ui.wait_for("DB_PASSWORD: correct horse").await;
    ui.key(KeyCode::Esc, KeyModifiers::NONE).await;
    ui.keys("g gj =").await;
    ui.wait_for("stack edge → mon").await;
    ui.wait_for("image: mon/agent:0.9").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_cli_with_compose_names_objects_like_a_plain_deploy() {
    if !have_compose().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let file = project(dir.path(), "true");
    let (code, _, err) = skep(&["-H", &host, "stack", "plan", "new", "-c", &file]).await;
    assert!(code == 1 && err.contains("--compose-spec"), "{err}");
    // Compose rejects project names with capital letters.
    for stack in ["new", "New"] {
        let args = ["-H", &host, "stack", "plan", stack, "-c", &file, "--compose-spec"];
        let (code, out, err) = skep(&[&args[..], &["--profile=debug", "--json"]].concat()).await;
        assert_eq!(code, 2, "{out}{err}");
        let plan: Value = serde_json::from_str(&out).unwrap();
        let changes = plan["changes"].as_array().unwrap();
        let names: Vec<&str> = changes.iter().map(|c| c["name"].as_str().unwrap()).collect();
        assert_eq!(
            names,
            ["default", "pw", "debug", "migrate", "app"].map(|key| format!("{stack}_{key}"))
        );
        assert_eq!(changes[4]["waits_for"][0], names[3]);
        assert!(
            out.contains(&format!("volume {stack}_data at /data")) && out.contains("lab/app:1.1"),
            "{out}"
        );
    }
    let args =
        ["-H", &host, "stack", "deploy", "new", "-c", &file, "--compose-spec", "--yes", "--detach"];
    assert_eq!(skep(&args).await.0, 64);
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_cli_with_compose_deploys_in_order_from_the_ui() {
    if !have_compose().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let mut ui = HeadlessUi::start(&demo, false);
    ui.wait_until_loaded().await;
    for (stack, command, result) in
        [("bad", "false", "stopped, 3 of 4"), ("good", "true", "2 of 2 services converged")]
    {
        let file = project(dir.path(), command);
        ui.command(&format!("stack deploy {file} {stack} --compose-spec")).await;
        ui.wait_for("2 to create").await;
        ui.confirm().await;
        ui.wait_for(result).await;
        let (_, out, _) = skep(&["-H", &host, "stack", "services", stack]).await;
        assert_eq!(out.contains(&format!("{stack}_app")), command == "true", "{out}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn export_has_a_notice_only_if_it_prints_a_password() {
    let (demo, _dir) = serve("calm", &[]);
    for (stack, has_password) in [("shop", true), ("mon", false)] {
        let (code, _, err) = skep(&["-H", &host(&demo), "stack", "export", stack]).await;
        assert_eq!((code, err.contains("clear text")), (0, has_password), "{stack}: {err}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn export_to_a_dash_prints_the_file() {
    let (demo, dir) = serve("calm", &[]);
    let args = ["-H", &host(&demo), "stack", "export", "shop"];
    let in_dir = ["-c", r#"cd "$0" && exec "$@" -o -"#, dir.path().to_str().unwrap(), binary()];
    let (code, out, _) = run("sh", &[&in_dir[..], &args].concat()).await;
    assert_eq!((code, out), (0, skep(&args).await.1));
    assert!(!dir.path().join("-").exists());
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_cli_with_compose_deploys_zeros_like_a_plain_deploy() {
    if !have_compose().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let file = dir.path().join("compose.yml");
    let text = "version: '3.9'
services:
  app:
    image: lab/app:1.0
    init: false
    stop_grace_period: 0s
    ulimits: { core: 0, memlock: { soft: 0, hard: 64 }, nofile: 1024 }
    healthcheck: { disable: false }
    volumes: [{ type: tmpfs, target: /t, tmpfs: { size: 0 } }]
    deploy:
      replicas: 0
      update_config: { delay: 0s }
      rollback_config: { max_failure_ratio: 0 }
      restart_policy: { delay: 0s, max_attempts: 0 }
      resources: { limits: { pids: 0 }, reservations: { memory: '0' } }
";
    std::fs::write(&file, text).unwrap();
    let mut specs = Vec::new();
    for (stack, mode) in [("plain", "--prune"), ("resolved", "--compose-spec")] {
        let args = ["stack", "deploy", stack, "-c", file.to_str().unwrap(), "-y", "--detach", mode];
        let (code, out, err) = skep(&[&["-H", &host], &args[..]].concat()).await;
        assert_eq!(code, 0, "{out}{err}");
        let name = format!("{stack}_app");
        let args = ["-H", &host, "service", "inspect", &name, "--format={{json .Spec}}"];
        let spec = run("docker", &args).await.1.replace(stack, "STACK");
        let mut spec: Value = serde_json::from_str(&spec).unwrap();
        spec["TaskTemplate"]["Networks"].take();
        specs.push(spec);
    }
    assert_eq!(specs[0], specs[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn misread_env_file_is_named_without_its_content() {
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let file = dir.path().join("compose.yml");
    std::fs::write(&file, "services: { app: { image: 'lab/app:1.0', env_file: app.env } }")
        .unwrap();
    let mut errors = String::new();
    for content in [&b"\xff\xfeP\0W\0=\0x\0"[..], b"A=1\nPW=s\xa3cret\n", b"PW=hunter2\rA=1\r"] {
        std::fs::write(dir.path().join("app.env"), content).unwrap();
        let args = ["-H", &host, "stack", "plan", "new", "-c", file.to_str().unwrap()];
        let plain = skep(&args).await;
        assert_eq!(plain.0, 1);
        assert_eq!(plain, skep(&[&args[..], &["--compose-spec"]].concat()).await);
        errors += &plain.2.replace(dir.path().to_str().unwrap(), "DIR");
    }
    insta::assert_snapshot!(errors);
}

/// Runs skep with a `docker` whose Compose plugin has `version` and prints `config`.
async fn skep_with_compose(version: &str, config: &str, args: &[&str]) -> (i32, String, String) {
    let bin = tempfile::tempdir().unwrap();
    let script = format!(
        "#!/bin/sh
case \"$1 $2\" in
  'compose version') echo {version} ;;
  compose*) echo '{config}' ;;
  *) PATH=${{PATH#*:}} exec docker \"$@\" ;;
esac"
    );
    // A file that this process has open for writing could be busy when it is executed.
    let install =
        r#"printf %s "$1" >"$0/docker"; chmod +x "$0/docker"; shift; PATH=$0:$PATH exec "$@""#;
    run("sh", &[&["-c", install, bin.path().to_str().unwrap(), &script, binary()], args].concat())
        .await
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_cli_with_defective_compose_rejects_only_affected_files() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let file = project(dir.path(), "true");
    let args = ["-H", &host, "stack", "plan", "new", "-c", &file, "--compose-spec", "--profile=on"];
    let config = |key: &str, value: Value| {
        json!({ "services": { "app": { "image": "lab/app:1.0", key: value } } }).to_string()
    };
    let env_file = config("env_file", json!([{ "path": "app.env" }]));
    for (version, config, expected) in [
        ("v2.24.7-desktop.1", env_file.clone(), 1),
        ("2.24.7", config("environment", json!(["A=1"])), 1),
        ("2.24.7", config("profiles", json!(["off"])), 1),
        ("2.24.7", config("profiles", json!(["on"])), 2),
        ("2.24.7", config("environment", json!({ "A": "1" })), 2),
        ("2.24.6", env_file, 2),
        ("2.25.0", "services:\n  app:\n    image: lab/app:1.0".into(), 2),
        ("2.25.0", "not a project".into(), 1),
    ] {
        let (code, out, err) = skep_with_compose(version, &config, &args).await;
        assert_eq!(code, expected, "{version} {config}: {out}{err}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn doctor_warns_only_about_defective_compose_versions() {
    let (demo, _dir) = serve("calm", &[]);
    for (version, expected) in
        [("v2.24.7", "warning"), ("2.25.0+ds1", "warning"), ("2.10.2", "ok"), ("5.0.0", "ok")]
    {
        let args = ["-H", &host(&demo), "doctor", "--json"];
        let (code, out, _) = skep_with_compose(version, "", &args).await;
        let report: Value = serde_json::from_str(&out).unwrap();
        let check = report["checks"].as_array().unwrap().iter().find(|c| c["id"] == "compose");
        assert_eq!((code, &check.unwrap()["status"]), (0, &json!(expected)), "{out}");
    }
}
