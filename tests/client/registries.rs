//! Stored credentials, and resolving images against the simulated Swarm.

use std::{fs, os::unix::fs::PermissionsExt};

use base64::{Engine as _, engine::general_purpose::URL_SAFE};
use serde_json::{Value, json};
use skep::engine::connect::{CredentialError, CredentialStore};

use crate::{host, live::HeadlessUi, mock_proxy::MockProxy, serve, skep};

/// The Base64 encoding of `ann:pa:ss`.
const AUTH: &str = "YW5uOnBhOnNz";

/// A Docker config directory, which is also searched for credential helpers.
struct DockerHome(tempfile::TempDir);

impl DockerHome {
    fn new(config: &Value) -> Self {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("config.json"), config.to_string()).unwrap();
        Self(dir)
    }

    fn add_helper(&self, name: &str, script: &str) {
        let path = self.0.path().join(format!("docker-credential-{name}"));
        fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
    }

    /// Returns the decoded header for `image`, or null if there is no login.
    async fn lookup(&self, image: &str) -> Result<Value, CredentialError> {
        let dir = self.0.path().display().to_string();
        let store = CredentialStore::find(|name| match name {
            "DOCKER_CONFIG" | "PATH" => Some(dir.clone()),
            "DOCKER_AUTH_CONFIG" => {
                Some(json!({ "auths": { "env.test": { "auth": AUTH } } }).to_string())
            }
            _ => None,
        });
        let Some(auth) = store.lookup(image).await? else { return Ok(Value::Null) };
        Ok(serde_json::from_slice(&URL_SAFE.decode(auth.header()).unwrap()).unwrap())
    }
}

#[tokio::test]
async fn login_is_found_only_for_the_registry_of_the_image() {
    let login = json!({ "auth": AUTH });
    let home = DockerHome::new(&json!({ "auths": {
        "https://index.docker.io/v1/": login, "a.test:5000": login, "https://old.test/v1/": login,
        "empty.test": {}, "bad.test": { "auth": "not base64" } } }));
    for image in ["nginx", "docker.io/a/b:1", "a.test:5000/b", "old.test/b", "env.test/b"] {
        let auth = home.lookup(image).await.unwrap();
        assert_eq!([&auth["username"], &auth["password"]], ["ann", "pa:ss"], "{image}");
    }
    for image in ["a.test/b", "other.test/a.test:5000", "empty.test/b"] {
        assert_eq!(home.lookup(image).await, Ok(Value::Null), "{image}");
    }
    assert!(matches!(home.lookup("bad.test/b").await, Err(CredentialError::InvalidLogin { .. })));

    let error = DockerHome::new(&json!({ "auths": "hunter2" })).lookup("nginx").await.unwrap_err();
    assert!(matches!(error, CredentialError::Malformed { .. }));
    assert!(!error.to_string().contains("hunter2"));
}

#[tokio::test]
async fn credential_helpers_are_selected_by_registry_and_time_out() {
    let home = DockerHome::new(&json!({ "credsStore": "default", "credHelpers": {
        "token.test": "token", "none.test": "none", "absent.test": "absent", "slow.test": "slow" } }));
    home.add_helper(
        "default",
        r#"read server; echo "{\"Username\":\"ann\",\"Secret\":\"$1 $server\"}""#,
    );
    home.add_helper("token", r#"echo '{"Username":"<token>","Secret":"t"}'"#);
    home.add_helper("none", "echo credentials not found in native keychain; exit 1");
    home.add_helper("slow", "exec /bin/sleep 600");
    let (slow, absent) = tokio::join!(home.lookup("slow.test/b"), home.lookup("absent.test/b"));
    assert!(matches!(slow, Err(CredentialError::HelperTimedOut { .. })), "{slow:?}");
    assert!(matches!(absent, Err(CredentialError::HelperFailed { .. })), "{absent:?}");
    assert_eq!(home.lookup("a.test/b").await.unwrap()["password"], "get a.test");
    assert_eq!(home.lookup("token.test/b").await.unwrap()["identitytoken"], "t");
    assert_eq!(home.lookup("none.test/b").await, Ok(Value::Null));
}

#[tokio::test(flavor = "multi_thread")]
async fn outdated_service_is_found_and_updated() {
    let (demo, _dir) = serve("calm", &[]);
    let check = async |name: &str| {
        let (code, out, err) = skep(&["-H", &host(&demo), "images", "--outdated", "--json"]).await;
        assert_eq!(code, 0, "{out}{err}");
        let json: Value = serde_json::from_str(&out).unwrap();
        json["services"].as_array().unwrap().iter().find(|s| s["name"] == name).unwrap().clone()
    };
    assert_eq!(check("edge_proxy").await["status"], "outdated");

    // The services appear before the tasks have loaded, but the check needs the tasks.
    let proxy = MockProxy::new(demo.socket());
    let tasks = proxy.hold("/tasks");
    let mut ui = HeadlessUi::open_endpoints(vec![(vec![proxy.endpoint()], false)]);
    ui.wait_for("edge_proxy").await;
    ui.keys("U").await;
    drop(tasks);
    ui.wait_for("Image updates").await;
    ui.keys("\r").await;
    ui.wait_for("Plan: update image of edge_proxy").await;
    ui.confirm().await;
    let audit = ui.dir.path().join("audit.jsonl");
    let is_applied = |_: &str| fs::read_to_string(&audit).is_ok_and(|a| a.lines().count() > 1);
    ui.wait_until("the write is audited", is_applied).await;
    let updated = check("edge_proxy").await;
    assert_eq!(updated["status"], "current", "{updated}");
    assert!(updated["pinned_digest"].is_string());
}

#[tokio::test(flavor = "multi_thread")]
async fn outdated_check_exits_unknown_if_no_image_can_be_resolved() {
    let (demo, _dir) = serve("calm", &["deny=distribution"]);
    let (code, out, err) = skep(&["-H", &host(&demo), "images", "--outdated"]).await;
    assert_eq!(code, 3, "{out}{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn newer_versions_are_additional_fields_that_need_their_flag() {
    let renderer = async |flags: &[&str]| {
        let arguments = [&["--demo", "calm", "images", "--outdated", "--json"], flags].concat();
        let (code, out, err) = skep(&arguments).await;
        assert_eq!(code, 0, "{out}{err}");
        let report: serde_json::Value = serde_json::from_str(&out).unwrap();
        let mut services = report["services"].as_array().unwrap().iter();
        services.find(|s| s["name"] == "customer-portal_invoice-renderer").unwrap().clone()
    };

    let plain = renderer(&[]).await;
    assert_eq!(plain.get("newest_patch"), None);

    let listed = renderer(&["--newer"]).await;
    let newest = ["patch", "minor", "major"].map(|size| listed[format!("newest_{size}")].as_str());
    assert_eq!(newest, [Some("v4.18.1"), None, Some("v5.0.0")]);
    assert_eq!((&listed["status"], listed["versions_error"].as_str()), (&plain["status"], None));

    let read_only = renderer(&["--newer", "--read-only"]).await;
    assert!(read_only["newest_patch"].is_null() && read_only["versions_error"].is_string());
}
