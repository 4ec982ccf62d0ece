//! `skep port-forward` against the simulated Swarm.

use std::{fs, net::TcpListener, os::unix::fs::PermissionsExt};

use serde_json::Value;
use skep::demo::Demo;

use crate::{
    forward_process::{ForwardProcess, exchange},
    host,
    mock_proxy::MockProxy,
    serve, skep,
    support::{binary, wait_for},
};

/// Returns the name of a service with a task on the manager, and a port that the task exposes.
async fn local_service(demo: &Demo) -> (String, u16) {
    let proxy = MockProxy::new(demo.socket());
    let list: Vec<Value> = serde_json::from_str(&proxy.get_body("/containers/json").await).unwrap();
    let name = |container: &Value| container["Labels"]["com.docker.swarm.service.name"].clone();
    let container = list.iter().find(|container| name(container).is_string()).unwrap();
    let path = format!("/containers/{}/json", container["Id"].as_str().unwrap());
    let details: Value = serde_json::from_str(&proxy.get_body(&path).await).unwrap();
    let port = details["Config"]["ExposedPorts"].as_object().unwrap().keys().next().unwrap();
    (name(container).as_str().unwrap().into(), port.trim_end_matches("/tcp").parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn forward_relays_survives_a_refusal_and_is_audited() {
    let (demo, dir) = serve("calm", &[]);
    let (service, port) = local_service(&demo).await;
    let forward =
        ForwardProcess::start(dir.path(), (&["-H", &host(&demo)], &[]), &service, &[port, 9]);
    assert_eq!(exchange(forward.ports[1], b"").unwrap_or_default(), "");
    wait_for("the refusal", || forward.log().contains("port 9").then_some(()));
    let response = exchange(forward.ports[0], b"GET / HTTP/1.1\r\n\r\n").unwrap();
    assert!(response.starts_with("HTTP/1.1 200") && response.contains(&service), "{response}");
    let helpers = demo.requests().iter().filter(|r| r.contains("/containers/create")).count();
    assert_eq!((helpers, forward.interrupt()), (1, Some(130)));

    let audit = fs::read_to_string(dir.path().join("skep/audit.jsonl")).unwrap();
    let lines: Vec<Value> = audit.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let results = |action: &str| -> Vec<Value> {
        lines.iter().filter(|line| line["action"] == action).map(|l| l["result"].clone()).collect()
    };
    assert_eq!(results("port-forward"), ["sent", "left"]);
    assert_eq!(results("port-forward helper"), ["sent", "left"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn forward_that_cannot_start_exits_without_a_write() {
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    let (service, _) = local_service(&demo).await;
    let taken = TcpListener::bind("127.0.0.1:0").unwrap();
    for (arguments, expected) in [
        (format!("{service} {}:80", taken.local_addr().unwrap().port()), 1),
        ("no-such-service :80".to_owned(), 1),
        (format!("{service} :80 --read-only"), 4),
        (format!("{service} 0"), 64),
        (format!("{service} 0.0.0.0:80:80"), 64),
        (format!("{service} 9000:80 9000:81"), 64),
    ] {
        let args = ["-H", &host, "port-forward"].into_iter().chain(arguments.split(' '));
        let (code, out, err) = skep(&args.collect::<Vec<_>>()).await;
        assert_eq!((code, out.as_str()), (expected, ""), "{arguments}: {err}");
    }
    assert!(demo.requests().iter().all(|request| request.starts_with("GET ")));
}

#[test]
fn soft_limit_on_open_files_is_raised_for_skep_and_ssh() {
    let dir = tempfile::tempdir().unwrap();
    let ssh = dir.path().join("ssh");
    fs::write(&ssh, "#!/bin/sh\nulimit -Sn >\"$HOME/limit\"\nexit 255\n").unwrap();
    fs::set_permissions(&ssh, fs::Permissions::from_mode(0o755)).unwrap();
    let script = "ulimit -Sn 256; ulimit -Hn 1000; PATH=$HOME:$PATH; exec \"$0\" \"$@\"";
    crate::support::isolated("sh")
        .args(["-c", script, binary()])
        .args(["-H", "ssh://127.0.0.1", "port-forward", "web", ":80"])
        .envs(["HOME", "XDG_STATE_HOME", "XDG_CONFIG_HOME"].map(|name| (name, dir.path())))
        .output()
        .unwrap();
    assert_eq!(fs::read_to_string(dir.path().join("limit")).unwrap(), "1000\n");
}
