//! `skep stack export` and `--compose-spec` against the simulated Swarm.

use std::{os::unix::fs::PermissionsExt, path::Path};

use crossterm::event::{KeyCode, KeyModifiers};
use serde_json::Value;

use super::{docker_cli::have_docker, host, live::HeadlessUi, run, serve, skep};

/// Like [`have_docker`], for the Compose plugin.
async fn have_compose() -> bool {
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
    let (host, out) = (host(&demo), dir.path().join("out"));
    let args = ["-H", &host, "--read-only", "stack", "export", "shop", "-o", out.to_str().unwrap()];
    let (code, _, err) = skep(&args).await;
    assert_eq!(code, 0, "{err}");
    let (file, config) = (out.join("compose.yml"), out.join("configs/proxy_conf-2"));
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
    let (host, file) = (host(&demo), project(dir.path(), "true"));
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
        ui.wait_for("4 to create").await;
        ui.confirm().await;
        ui.wait_for(result).await;
        let (_, out, _) = skep(&["-H", &host, "stack", "services", stack]).await;
        assert_eq!(out.contains(&format!("{stack}_app")), command == "true", "{out}");
    }
}
