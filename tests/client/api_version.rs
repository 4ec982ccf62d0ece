//! API version negotiation, and differences between versions.

use std::{fs, os::unix::fs::PermissionsExt};

use skep::{
    cluster::Timestamp,
    engine::{Engine, connect::Connector},
};

use super::{
    mock_proxy::{MockProxy, ProxyAction},
    serve, skep_at, support,
};

/// Returns a handler that makes an engine offer the API `version`.
fn offer(version: &str) -> impl Fn(&str) -> Option<ProxyAction> + use<> {
    let response =
        format!("HTTP/1.1 200 OK\r\nApi-Version: {version}\r\nContent-Length: 0\r\n\r\n");
    move |line| line.contains("/_ping ").then(|| ProxyAction::Respond(response.clone()))
}

/// Responds with 404 if the request inspects a network.
fn fail_inspect(line: &str) -> Option<ProxyAction> {
    let (_, rest) = line.strip_prefix("GET ")?.split_once("/networks/")?;
    let id = rest.split([' ', '?']).next()?;
    let body = format!(r#"{{"message":"network {id} not found"}}"#);
    let head = format!("404 Not Found\r\nContent-Length: {}", body.len());
    Some(ProxyAction::Respond(format!("HTTP/1.1 {head}\r\n\r\n{body}")))
}

#[tokio::test(flavor = "multi_thread")]
async fn client_uses_the_engine_version_up_to_1_57() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    let info = proxy.get_body("/info").await;
    for (offered, expected) in
        [("1.41", "1.41"), ("1.52", "1.52"), ("1.57", "1.57"), ("1.60", "1.57")]
    {
        let headers = format!("Api-Version: {offered}\r\nContent-Length: {}", info.len());
        let response = format!("HTTP/1.1 200 OK\r\n{headers}\r\n\r\n{info}");
        proxy.handler(move |_| ProxyAction::Respond(response.clone()));
        let mut engine = Engine::new(Connector::new(proxy.endpoint()));
        engine.probe(|| Timestamp::from_secs(0)).await.unwrap();
        assert_eq!(engine.api(), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_cli_is_given_the_api_version_of_an_engine_before_25() {
    let (demo, dir) = serve("calm", &[]);
    let docker = dir.path().join("docker");
    fs::write(&docker, "#!/bin/sh\necho \"api=[$DOCKER_API_VERSION]\" >&2; exit 1").unwrap();
    fs::set_permissions(&docker, fs::Permissions::from_mode(0o755)).unwrap();
    fs::write(dir.path().join("s.yml"), "services: {}").unwrap();
    let proxy = MockProxy::new(demo.socket());
    for (version, expected) in [("1.41", "[1.41]"), ("1.43", "[1.43]"), ("1.44", "[]")] {
        let ping = offer(version);
        let upstream = demo.socket().to_owned();
        proxy.handler(move |line| ping(line).unwrap_or(ProxyAction::Forward(upstream.clone())));
        let mut command = support::skep_command();
        command.current_dir(dir.path()).env("PATH", dir.path()).env_remove("DOCKER_API_VERSION");
        command.args(["-H", &proxy.endpoint().to_string(), "stack", "plan", "t", "-c", "s.yml"]);
        let (_, _, err) = support::output(command).await;
        assert!(err.contains(expected), "{version}: {err}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn network_that_engine_29_cannot_inspect_is_removed() {
    let (demo, _dir) = serve("calm", &[]);
    let proxy = MockProxy::new(demo.socket());
    let host = proxy.endpoint().to_string();
    for version in ["1.52", "1.55"] {
        let (code, _, err) = skep_at(&super::host(&demo), "network create spare --yes").await;
        assert_eq!(code, 0, "{err}");
        let ping = offer(version);
        let upstream = demo.socket().to_owned();
        proxy.handler(move |line| {
            fail_inspect(line).or(ping(line)).unwrap_or(ProxyAction::Forward(upstream.clone()))
        });

        let (code, out, err) = skep_at(&host, "network rm spare --yes").await;
        assert_eq!(code, 0, "{version}: {out}{err}");
        assert!(!proxy.get_body("/networks").await.contains("spare"));
        assert_eq!(skep_at(&host, "network rm spare --yes").await.0, 1);
    }
}
