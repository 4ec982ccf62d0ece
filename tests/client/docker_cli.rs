//! Runs the real docker CLI against the simulated Swarm and compares its output with skep's.

use std::time::Duration;

use serde_json::Value;

use super::{host, live::HeadlessUi, run, serve, skep};

/// Returns true if the docker CLI is installed. Otherwise reports that the test is skipped, or
/// panics in CI, where `SKEP_SWARM` is set.
pub async fn have_docker() -> bool {
    let installed = tokio::process::Command::new("docker").arg("--version").output().await.is_ok();
    if !installed {
        assert!(std::env::var_os("SKEP_SWARM").is_none(), "the docker CLI is missing");
        crate::report_skip("no docker CLI on this machine");
    }
    installed
}

async fn docker(host: &str, args: &[&str]) -> String {
    let mut all = vec!["-H", host];
    all.extend(args);
    let (code, out, err) = run("docker", &all).await;
    assert_eq!(code, 0, "docker {args:?}: {err}{out}");
    out + &err
}

async fn snapshot(host: &str) -> Value {
    let (code, out, err) = skep(&["-H", host, "snapshot", "--json"]).await;
    assert_eq!(code, 0, "{err}");
    serde_json::from_str::<Value>(&out).unwrap()["clusters"][0].clone()
}

fn text<'v>(value: &'v Value, field: &str) -> &'v str {
    value[field].as_str().unwrap_or("")
}

/// Covers `node ls`, `service ls`, `service ps` and `stack services`.
#[tokio::test(flavor = "multi_thread")]
async fn docker_listings_match_the_snapshot() {
    if !have_docker().await {
        return;
    }
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    let cluster = snapshot(&host).await;

    let format = "{{.ID}} {{.Hostname}} {{.Status}} {{.Availability}} {{.ManagerStatus}} \
        {{.EngineVersion}}";
    let mut output: Vec<String> = docker(&host, &["node", "ls", "--format", format])
        .await
        .lines()
        .map(|l| l.to_lowercase().split_whitespace().collect::<Vec<_>>().join(" "))
        .collect();
    let mut expected: Vec<String> = cluster["nodes"]
        .as_array()
        .unwrap()
        .iter()
        .map(|n| {
            let manager = match (n["leader"] == true, text(n, "role")) {
                (true, _) => "leader",
                (_, "manager") => "reachable",
                _ => "",
            };
            let columns = ["id", "hostname", "state", "availability"].map(|f| text(n, f)).join(" ");
            format!("{columns} {manager} {}", text(n, "engine"))
                .split_whitespace()
                .collect::<Vec<_>>()
                .join(" ")
        })
        .collect();
    output.sort();
    expected.sort();
    assert_eq!(output, expected);

    let services = cluster["services"].as_array().unwrap();
    let line = |s: &Value| {
        let job = s["completions"]
            .as_u64()
            .map_or(String::new(), |total| format!(" ({}/{total} completed)", s["completed"]));
        let ports = s["ports"]
            .as_array()
            .unwrap()
            .iter()
            .filter_map(Value::as_str)
            .collect::<Vec<_>>()
            .join(", ");
        format!(
            "{} {} {}/{}{job} {} {ports}",
            text(s, "name"),
            text(s, "mode"),
            s["running"],
            s["desired"],
            text(s, "image")
        )
    };
    let format = "{{.Name}} {{.Mode}} {{.Replicas}} {{.Image}} {{.Ports}}";
    let output = docker(&host, &["service", "ls", "--format", format]).await;
    let mut expected: Vec<String> =
        services.iter().filter(|s| text(s, "mode") != "replicated job").map(line).collect();
    expected.sort();
    let mut output: Vec<String> =
        output.lines().filter(|l| !l.contains("job")).map(str::to_owned).collect();
    output.sort();
    assert_eq!(output, expected);

    let output =
        docker(&host, &["stack", "services", "shop", "--format", "{{.Name}} {{.Replicas}}"]).await;
    let mut output: Vec<&str> = output.lines().collect();
    output.sort_unstable();
    let expected: Vec<String> = services
        .iter()
        .filter(|s| s["stack"] == "shop")
        .map(|s| format!("{} {}/{}", text(s, "name"), s["running"], s["desired"]))
        .collect();
    assert_eq!(output, expected);

    for service in services {
        let name = text(service, "name");
        let format = "{{.ID}} {{.Name}} {{.Node}} {{.DesiredState}}";
        let output =
            docker(&host, &["service", "ps", name, "--no-trunc", "--format", format]).await;
        let mut output: Vec<String> =
            output.lines().map(|l| l.to_lowercase().replace("\\_ ", "")).collect();
        output.sort();
        let tasks =
            cluster["tasks"].as_array().unwrap().iter().filter(|t| text(t, "service") == name);
        let mut expected: Vec<String> = tasks
            .map(|t| ["id", "name", "node", "desired_state"].map(|f| text(t, f)).join(" "))
            .collect();
        expected.sort();
        assert_eq!(output, expected, "tasks of {name}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn scale_update_and_rollback_converge() {
    if !have_docker().await {
        return;
    }
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    let find = async |name: &str| {
        let cluster = snapshot(&host).await;
        let all = cluster["services"].as_array().unwrap().clone();
        all.into_iter().find(|s| s["name"] == name).unwrap()
    };
    let scaled = async {
        // The CLI exits once the service has converged.
        docker(&host, &["service", "scale", "shop_web=5"]).await;
        assert_eq!(find("shop_web").await["running"], 5);
    };
    let updated = async {
        let update = ["service", "update", "--image", "shop/worker:3.2", "shop_worker"];
        docker(&host, &update).await;
        let worker = find("shop_worker").await;
        assert_eq!(text(&worker, "image"), "shop/worker:3.2");
        assert_eq!(text(&worker, "update_state"), "completed");
        docker(&host, &["service", "rollback", "shop_worker"]).await;
        assert_eq!(text(&find("shop_worker").await, "image"), "shop/worker:3.1");
    };
    tokio::join!(scaled, updated);
    let events =
        docker(&host, &["events", "--since", "5m", "--until", "0s", "--filter", "type=service"])
            .await;
    assert!(
        events.contains("image.new=shop/worker:3.2") && events.contains("replicas.new=5"),
        "{events}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn missing_image_pauses_the_update() {
    if !have_docker().await {
        return;
    }
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    let (code, out, err) = run(
        "docker",
        &["-H", &host, "service", "update", "--image", "shop/web:missing", "shop_web"],
    )
    .await;
    assert!(
        code != 0
            && (out + &err).contains("update paused due to failure or early termination of task")
    );
    let ps = docker(&host, &["service", "ps", "shop_web", "--no-trunc"]).await;
    assert!(ps.contains("No such image: shop/web:missing"), "{ps}");
    let (code, out, _) = skep(&["-H", &host, "check"]).await;
    assert!(
        code == 2
            && out.contains("running): image shop/web:missing not found")
            && out.contains("update is paused"),
        "{out}"
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn service_logs_are_framed_labeled_and_limited_as_docker_expects() {
    if !have_docker().await {
        return;
    }
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    let output = docker(&host, &["service", "logs", "--tail", "2", "shop_db"]).await;
    assert_eq!(output.lines().count(), 2, "{output}");
    assert!(output.contains("shop_db.1.") && output.contains("checkpoint"), "{output}");
    let output =
        docker(&host, &["service", "logs", "--timestamps", "--since", "3s", "edge_proxy"]).await;
    assert!(output.lines().count() >= 1 && output.contains("HTTP/2"), "{output}");
}

/// When another client creates or removes an object, skep immediately refreshes the list of that
/// kind, and no other list.
#[tokio::test(flavor = "multi_thread")]
async fn object_events_refresh_only_the_affected_list() {
    if !have_docker().await {
        return;
    }
    let (demo, dir) = serve("calm", &[]);
    let host = host(&demo);
    let mut live = HeadlessUi::start(&demo, true);
    let is_listed = |kind: &str, since: usize| {
        demo.requests()[since..].contains(&format!("GET /v1.51/{kind}s"))
    };
    let kinds = ["network", "secret", "config"];
    live.wait_until("the first lists", |_| kinds.iter().all(|kind| is_listed(kind, 0))).await;
    live.run_for(Duration::from_secs(2)).await;
    let file = dir.path().join("content");
    std::fs::write(&file, "honey").unwrap();
    let file = file.to_str().unwrap();
    for (kind, create) in [
        ("secret", vec!["create", "new", file]),
        ("config", vec!["create", "new", file]),
        ("network", vec!["create", "--driver", "overlay", "new"]),
    ] {
        for args in [create, vec!["rm", "new"]] {
            let before = demo.requests().len();
            docker(&host, &[&[kind], &args[..]].concat()).await;
            live.wait_until(kind, |_| is_listed(kind, before)).await;
            live.run_for(Duration::from_millis(500)).await;
            let all = demo.requests()[before..].to_vec();
            let list_count = |path: &str| {
                let list = format!("GET /v1.51/{path}s");
                all.iter().filter(|request| **request == list).count()
            };
            for other in kinds {
                // The docker CLI doesn't request these lists, so every match comes from skep.
                let expected = usize::from(other == kind);
                assert_eq!(list_count(other), expected, "{kind} {args:?}: {other} in {all:?}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn networks_secrets_and_configs_match_the_snapshot() {
    if !have_docker().await {
        return;
    }
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    let names = |output: String| {
        let mut names: Vec<String> = output.lines().map(str::to_owned).collect();
        names.sort();
        names
    };
    let format = ["--format", "{{.Name}}"];
    let swarm = ["network", "ls", "--filter", "scope=swarm", "--format", "{{.Name}}"];
    assert_eq!(
        names(docker(&host, &swarm).await),
        ["edge_public", "ingress", "mon_net", "shop_net"]
    );
    let local = ["network", "ls", "--filter", "scope=local", "--format", "{{.Name}}"];
    assert_eq!(
        names(docker(&host, &local).await),
        ["bridge", "docker_gwbridge", "host", "none"],
        "each local network should be listed once"
    );
    let secrets = ["shop_db_password", "edge_tls-1", "edge_tls-2"];
    for name in secrets {
        let output = docker(&host, &["secret", "inspect", name]).await;
        let output: Value = serde_json::from_str(&output).unwrap();
        assert_eq!(text(&output[0]["Spec"], "Name"), name);
        assert!(output[0]["Spec"]["Data"].is_null(), "{output}");
    }
    let listed = names(docker(&host, &[&["secret", "ls"], &format[..]].concat()).await);
    assert_eq!(listed, ["edge_tls-1", "edge_tls-2", "shop_db_password"]);
    let filter = ["secret", "ls", "--filter", "name=edge", "--format", "{{.Name}}"];
    assert_eq!(names(docker(&host, &filter).await), ["edge_tls-1", "edge_tls-2"]);
    let output = docker(&host, &["config", "inspect", "--pretty", "shop_proxy_conf-2"]).await;
    assert!(output.contains("listen 8080;"), "{output}");
    let labelled = ["config", "ls", "--filter", "label=com.docker.stack.namespace=mon"];
    let output = docker(&host, &[&labelled[..], &format].concat()).await;
    assert_eq!(output.trim(), "mon_agent_conf");
    // skep lists the same objects as docker, and also the services that use them.
    let cluster = snapshot(&host).await;
    let column = |array: &str, field: &str| -> Vec<String> {
        let all = cluster[array].as_array().unwrap().iter();
        all.map(|object| text(object, field).to_owned()).collect()
    };
    assert_eq!(column("networks", "name"), ["edge_public", "ingress", "mon_net", "shop_net"]);
    assert_eq!(column("secrets", "name"), listed);
    assert_eq!(
        column("configs", "name"),
        ["mon_agent_conf", "shop_proxy_conf-1", "shop_proxy_conf-2"]
    );
    assert_eq!(column("volumes", "name"), ["mon_agent_state", "shop_db_data"]);
    let stacks = ["stack", "ls", "--format", "{{.Name}} {{.Services}}"];
    let expected: Vec<String> = cluster["stacks"]
        .as_array()
        .unwrap()
        .iter()
        .map(|stack| format!("{} {}", text(stack, "name"), stack["services"]))
        .collect();
    assert_eq!(names(docker(&host, &stacks).await), expected);
    assert_eq!(
        cluster["secrets"][2]["services"],
        serde_json::json!(["shop_api", "shop_db", "shop_worker"])
    );
    assert_eq!(cluster["volumes"][1]["nodes"], serde_json::json!(["node-6"]));
    let ids = ["network", "ls", "--no-trunc", "--filter", "scope=swarm", "--format", "{{.ID}}"];
    let mut expected = column("networks", "id");
    expected.sort();
    assert_eq!(names(docker(&host, &ids).await), expected);
    let inspect = |name: &'static str| {
        let host = host.clone();
        async move {
            let output = docker(&host, &["network", "inspect", name]).await;
            serde_json::from_str::<Value>(&output).unwrap()[0].clone()
        }
    };
    let shop = inspect("shop_net").await;
    assert_eq!(text(&shop["IPAM"]["Config"][0], "Subnet"), "10.0.1.0/24");
    assert!(inspect("mon_net").await["Options"].get("encrypted").is_some());
    assert_eq!(inspect("ingress").await["Ingress"], true);
    // As on a real Swarm, objects that are in use can't be removed.
    for (kind, name, output) in [
        ("network", "shop_net", "is in use by service"),
        ("secret", "edge_tls-2", "is in use by the following service: edge_proxy"),
        ("config", "mon_agent_conf", "is in use by the following service: mon_agent"),
    ] {
        let (code, out, err) = run("docker", &["-H", &host, kind, "rm", name]).await;
        assert!(code != 0 && (out + &err).contains(output), "{kind} {name}: {output}");
    }
    let (code, ..) = run("docker", &["-H", &host, "secret", "inspect", "nowhere"]).await;
    assert_eq!(code, 1);
    // Services have virtual IPs on their networks.
    let vip = "{{range .Endpoint.VirtualIPs}}{{.Addr}} {{end}}";
    let output = docker(&host, &["service", "inspect", "shop_web", "--format", vip]).await;
    assert!(output.starts_with("10.0.1."), "{output}");
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_can_drain_nodes_and_look_up_objects_by_name() {
    if !have_docker().await {
        return;
    }
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    docker(&host, &["node", "update", "--availability", "drain", "node-4"]).await;
    let output =
        docker(&host, &["node", "ls", "--filter", "name=node-4", "--format", "{{.Availability}}"])
            .await;
    assert_eq!(output.trim(), "Drain");
    assert!(docker(&host, &["network", "ls"]).await.contains("shop_net"));
    assert!(docker(&host, &["secret", "ls"]).await.contains("shop_db_password"));
    assert!(docker(&host, &["config", "ls"]).await.contains("shop_proxy_conf-2"));
    let inspect = docker(&host, &["service", "inspect", "shop_web", "--pretty"]).await;
    assert!(inspect.contains("Service Mode:") && inspect.contains("shop/web:2.2"), "{inspect}");
}
