//! `skep stack` as a replacement for `docker stack` in pipelines: flags, pipes,
//! encodings and variables.

use std::path::Path;

use serde_json::Value;

use super::{docker_cli::have_docker, host, run, serve};
use crate::support::binary;

const COMPOSE: &str = r#"version: "3.9"
services:
  web:
    image: lab/app:${SKEP_TEST_TAG:-1.0}
    environment: { DB_PASSWORD: "${SKEP_TEST_PW}" }
    depends_on: [web]
    configs: [cfg]
    deploy: { update_config: { monitor: 500ms } }
configs: { cfg: { file: ./cfg.txt } }
"#;

/// Runs a Bash script in `dir`, in which `stack` stands for `skep -H HOST stack`.
async fn shell(host: &str, dir: &Path, script: &str) -> (i32, String, String) {
    std::fs::write(dir.join("s.yml"), COMPOSE).unwrap();
    std::fs::write(dir.join("cfg.txt"), "a = 1").unwrap();
    let skep = binary();
    let dir = dir.display();
    let setup = format!(
        "cd {dir}; export XDG_STATE_HOME={dir}/state; stack() {{ {skep} -H {host} stack \"$@\"; }}"
    );
    run("bash", &["-c", &format!("{setup}\n{script}")]).await
}

#[tokio::test(flavor = "multi_thread")]
async fn pipes_and_windows_files_produce_the_same_plan() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let dir = dir.path();
    let windows = format!("\u{feff}{}", COMPOSE.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    std::fs::write(dir.join("bom.yml"), windows).unwrap();
    std::fs::write(dir.join("utf16.yml"), utf16).unwrap();
    let expected = shell(&host, dir, "stack plan new --json -c s.yml").await;
    assert_eq!(expected.0, 2, "{expected:?}");
    for files in [
        "-c bom.yml",
        "-c utf16.yml",
        "-c - <s.yml",
        "-c /dev/stdin <s.yml",
        "-c <(cat s.yml)",
        "-c <(head -1 s.yml; echo 'services: {}') -c <(cat s.yml)",
    ] {
        let actual = shell(&host, dir, &format!("stack plan new --json {files}")).await;
        assert_eq!(actual, expected, "{files}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn parse_error_names_only_the_invalid_file() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let script = "echo 'services: [}' >bad.yml; stack plan new -c s.yml -c bad.yml";
    let (code, _, err) = shell(&host(&demo), dir.path(), script).await;
    assert!(code == 1 && err.contains("bad.yml") && !err.contains("s.yml"), "{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn env_file_sets_variables_without_revealing_values() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let dir = dir.path();
    std::fs::write(dir.join(".env"), "SKEP_TEST_PW='hunter2'\r\nSKEP_TEST_TAG=1.1\r\n").unwrap();

    let (_, out, _) = shell(&host, dir, "stack plan new -c s.yml").await;
    for expected in ["SKEP_TEST_PW", "SKEP_TEST_TAG", "--env-file .env"] {
        assert!(out.contains(expected), "{expected}: {out}");
    }
    assert!(!out.contains("hunter2"), "{out}");

    let (code, out, err) =
        shell(&host, dir, "stack plan new -c s.yml --json --env-file <(cat .env)").await;
    assert!(code == 2 && out.contains("lab/app:1.1"), "{out}{err}");
    assert!(!out.contains("SKEP_TEST_") && !out.contains("hunter2"), "{out}");

    let script = "sed 's/deploy: {/deploy: { replicas: $SKEP_TEST_PW,/' s.yml | stack plan new -c \
        - --env-file .env";
    let (code, _, err) = shell(&host, dir, script).await;
    assert!(code == 1 && err.contains("SKEP_TEST_PW") && !err.contains("hunter2"), "{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_pipeline_runs_with_only_yes_added() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let dir = dir.path();
    let script = "export SKEP_TEST_PW=quince; stack up -d -c s.yml one --yes && \
        DOCKER_CONTEXT=other stack deploy --detach=false -q -c s.yml two --yes";
    let (code, out, err) = shell(&host, dir, script).await;
    assert!(code == 0 && err.contains(&host), "{out}{err}");

    // A detached deploy is recorded as finished, so there is no drift.
    let (code, out, err) = shell(&host, dir, "stack drift one").await;
    assert_eq!(code, 0, "{out}{err}");

    let (_, out, _) = shell(&host, dir, "stack services two --json").await;
    assert_eq!(serde_json::from_str::<Value>(&out).unwrap()["services"][0]["running"], 1);
    let (_, out, err) =
        shell(&host, dir, r"stack services two --format '{{.Name}}\t{{.Replicas}}'").await;
    assert_eq!(out, "two_web\t1/1\n", "{err}");

    let (code, ..) =
        shell(&host, dir, "stack up -d --rollback-on-failure -c s.yml one --yes").await;
    assert_eq!(code, 64);

    let script = "stack rm one missing two --yes >&2; echo $?; stack ls --format '{{.Name}}'";
    let (_, out, err) = shell(&host, dir, script).await;
    assert!(out.starts_with("1\n"), "{out}{err}");
    assert!(!out.lines().any(|name| ["one", "two"].contains(&name)), "{out}");
}
