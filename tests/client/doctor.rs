//! `skep doctor`, and the hints on a machine without Docker.

use serde_json::Value;

use crate::{
    host, serve, skep,
    tui::{LONG_TIMEOUT, Tui},
};

/// Runs `skep doctor`, and returns its exit code, the IDs of the failed checks and all output.
async fn doctor(args: &[&str]) -> (i32, Vec<String>, String) {
    let (code, out, err) = skep(&[args, &["doctor", "--json"]].concat()).await;
    let json: Value = serde_json::from_str(&out).unwrap_or_else(|e| panic!("{e}: {out}{err}"));
    let checks = json["checks"].as_array().unwrap();
    assert!(checks.iter().all(|c| (c["status"] == "ok") == c["fix"].is_null()), "{out}");
    let failed = checks.iter().filter(|check| check["status"] == "failed");
    (code, failed.map(|check| check["id"].as_str().unwrap().to_owned()).collect(), out + &err)
}

#[tokio::test(flavor = "multi_thread")]
async fn working_setup_passes_and_the_report_names_nothing() {
    let (demo, dir) = serve("calm", &[]);
    let (code, failed, output) = doctor(&["-H", &host(&demo)]).await;
    assert_eq!((code, failed), (0, Vec::new()), "{output}");
    let (_, nodes, _) = skep(&["-H", &host(&demo), "nodes", "--json"]).await;
    let nodes: Value = serde_json::from_str(&nodes).unwrap();
    let names = nodes["nodes"].as_array().unwrap().iter().flat_map(|n| [&n["hostname"], &n["id"]]);
    for private in names.map(|name| name.as_str().unwrap()).chain(dir.path().to_str()) {
        assert!(!output.contains(private), "{private}: {output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unusable_endpoints_fail_without_revealing_their_addresses() {
    for fault in ["worker", "locked", "old"] {
        let (demo, dir) = serve("calm", &[fault]);
        let missing = format!("unix://{}/missing.sock", dir.path().display());
        let (code, failed, output) = doctor(&["-H", &host(&demo), "-H", &missing]).await;
        assert_eq!((code, failed), (1, vec!["endpoint".to_owned(); 2]), "{output}");
        assert!(!output.contains(dir.path().to_str().unwrap()), "{output}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_config_file_is_a_result_and_is_not_quoted() {
    let (demo, dir) = serve("calm", &[]);
    let path = dir.path().join("config.toml");
    std::fs::write(&path, "hunter2 = true\n").unwrap();
    let (code, failed, output) =
        doctor(&["-H", &host(&demo), "--config", path.to_str().unwrap()]).await;
    assert_eq!((code, failed), (1, vec!["config".to_owned()]), "{output}");
    assert!(!output.contains("hunter2"), "{output}");
}

#[test]
fn start_without_a_docker_socket_suggests_ssh_and_the_demo() {
    let dir = tempfile::tempdir().unwrap();
    let mut tui = Tui::start(200, 24, &["-H", &format!("unix://{}/d.sock", dir.path().display())]);
    tui.wait_for_text(LONG_TIMEOUT, "skep -H ssh://");
    tui.wait_for_text(LONG_TIMEOUT, "skep --demo");
    assert_eq!(tui.wait_for_exit(LONG_TIMEOUT), 1);
}
