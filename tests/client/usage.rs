//! Samples usage from the simulated Swarm, and from a real Prometheus on loopback.

use std::{
    fmt::Write,
    future::IntoFuture,
    path::Path,
    process::Stdio,
    time::{Duration, Instant},
};

use serde_json::Value;
use skep::demo::Demo;
use tokio::net::TcpListener;

use crate::{host, live::HeadlessUi, serve, skep, support::skep_command};

fn stats_requests(demo: &Demo) -> usize {
    demo.requests().iter().filter(|request| request.ends_with("/stats")).count()
}

async fn top(args: &[&str]) -> (i32, Value, String) {
    let (code, out, err) = skep(&[args, &["top", "--json"]].concat()).await;
    (code, serde_json::from_str(&out).unwrap_or_else(|e| panic!("{e}: {out}{err}")), err)
}

fn named<'a>(list: &'a Value, name: &str) -> &'a Value {
    list.as_array().unwrap().iter().find(|row| row["name"] == name).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn top_ranks_by_memory_and_its_sums_agree() {
    let (demo, _dir) = serve("calm", &[]);
    let (code, json, err) = top(&["-H", &host(&demo), "--read-only"]).await;
    assert_eq!((code, &*err), (0, ""));
    assert_eq!(json["services"][0]["name"], "shop_db");
    let sum = |list: &str| -> u64 {
        json[list].as_array().unwrap().iter().filter_map(|row| row["memory_bytes"].as_u64()).sum()
    };
    assert_eq!(["services", "nodes", "stacks"].map(sum), [sum("tasks"); 3]);
    let web = named(&json["services"], "shop_web");
    assert_eq!([&web["tasks_sampled"], &web["tasks_running"]], [4, 4]);
    let db = named(&json["tasks"], "shop_db.1");
    assert_eq!((&db["node"], &db["memory_limit_bytes"]), (&"node-6".into(), &(1 << 30).into()));
    assert!(db["cpu_percent"].as_f64().unwrap() > 0.0, "{db}");
    assert_eq!(stats_requests(&demo), 2 * json["tasks"].as_array().unwrap().len());
}

#[tokio::test(flavor = "multi_thread")]
async fn top_reports_null_and_exits_with_unknown_when_a_proxy_denies_stats() {
    let (demo, _dir) = serve("calm", &["deny=containers"]);
    let (code, json, err) = top(&["-H", &host(&demo)]).await;
    assert_eq!(code, 3, "{err}");
    let web = named(&json["services"], "shop_web");
    assert!(web["memory_bytes"].is_null() && web["tasks_sampled"] == 0, "{web}");
}

#[tokio::test(flavor = "multi_thread")]
async fn stats_are_requested_only_for_a_view_with_usage() {
    let (demo, _dir) = serve("calm", &[]);
    assert_eq!(skep(&["-H", &host(&demo), "check"]).await.0, 0);
    assert_eq!(stats_requests(&demo), 0);
    let mut ui = HeadlessUi::start(&demo, true);
    ui.wait_for("edge_proxy").await;
    ui.command("usage").await;
    ui.wait_for("K/s").await;
    assert!(stats_requests(&demo) > 0);
}

/// Returns cAdvisor's metrics for a task that uses a quarter of each of two CPUs and 64 MiB, and
/// for a task whose node was lost four minutes ago.
fn cadvisor_metrics(task: &str, lost_task: &str) -> String {
    let now = jiff::Timestamp::now().as_millisecond();
    let seconds = now as f64 / 1e3;
    let mut text = String::new();
    for (task, at, metric, labels, value) in [
        (task, now, "cpu_usage_seconds_total", r#"cpu="cpu00""#, seconds / 4.0),
        (task, now, "cpu_usage_seconds_total", r#"cpu="cpu01""#, seconds / 4.0),
        (task, now, "memory_working_set_bytes", "", f64::from(64 << 20)),
        (task, now, "memory_usage_bytes", "", f64::from(900 << 20)),
        (task, now, "network_receive_bytes_total", r#"interface="eth0""#, seconds * 2_048.0),
        (lost_task, now - 240_000, "memory_working_set_bytes", "", f64::from(32 << 20)),
    ] {
        let labels = format!(r#"container_label_com_docker_swarm_task_id="{task}",{labels}"#);
        writeln!(text, "container_{metric}{{{labels}}} {value} {at}").unwrap();
    }
    text
}

/// Starts Prometheus with two jobs that both scrape `target`. Returns `None` if it isn't installed.
fn start_prometheus(dir: &Path, address: &str, target: &str) -> Option<tokio::process::Child> {
    let job =
        |name| format!("- {{job_name: {name}, static_configs: [{{targets: ['{target}']}}]}}\n");
    let config =
        format!("global: {{scrape_interval: 1s}}\nscrape_configs:\n{}{}", job("a"), job("b"));
    std::fs::write(dir.join("prometheus.yml"), config).unwrap();
    tokio::process::Command::new("prometheus")
        .args(["--config.file=prometheus.yml", "--storage.tsdb.path=data"])
        .arg(format!("--web.listen-address={address}"))
        .current_dir(dir)
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn prometheus_replaces_the_stats_requests() {
    let (demo, dir) = serve("calm", &[]);
    let (_, snapshot, _) = skep(&["-H", &host(&demo), "snapshot", "--json"]).await;
    let snapshot: Value = serde_json::from_str(&snapshot).unwrap();
    let id =
        |name| named(&snapshot["clusters"][0]["tasks"], name)["id"].as_str().unwrap().to_owned();
    let task = id("shop_web.1");
    let lost_task = id("shop_web.2");
    let cadvisor = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = cadvisor.local_addr().unwrap().to_string();
    let metrics = move || std::future::ready(cadvisor_metrics(&task, &lost_task));
    tokio::spawn(axum::serve(cadvisor, axum::Router::new().fallback(metrics)).into_future());

    let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string();
    let config = dir.path().join("skep.toml");
    let cluster = format!("name = 'demo'\nendpoints = ['{}']", host(&demo));
    let url = format!("http://ops:hunter2@{address}/");
    std::fs::write(&config, format!("[[cluster]]\n{cluster}\nprometheus = '{url}'")).unwrap();
    let args = ["--config", config.to_str().unwrap(), "-c", "demo"];
    let (code, _, err) = top(&args).await;
    assert!(code == 3 && !err.is_empty() && !err.contains("hunter2"), "{code}: {err}");

    let Some(_prometheus) = start_prometheus(dir.path(), &address, &target) else {
        assert!(std::env::var_os("SKEP_SWARM").is_none(), "prometheus is not installed");
        return crate::report_skip("prometheus is not installed");
    };
    let started_at = Instant::now();
    let json = loop {
        let (_, json, err) = top(&args).await;
        if json["tasks"][0]["cpu_percent"].is_number() {
            break json;
        }
        assert!(started_at.elapsed() < Duration::from_secs(90), "no samples: {err}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    };
    let web = named(&json["services"], "shop_web");
    assert_eq!(
        [&web["memory_bytes"], &web["tasks_sampled"], &web["tasks_running"]],
        [64 << 20, 1, 4]
    );
    assert!((web["cpu_percent"].as_f64().unwrap() - 50.0).abs() < 1.0, "{web}");
    assert_eq!(stats_requests(&demo), 0);
}

/// Returns the memory of a task in each of the last 50 minutes. It peaked half an hour ago.
fn past_metrics(task: &str, started_at: jiff::Timestamp) -> String {
    let labels = format!(r#"container_label_com_docker_swarm_task_id="{task}""#);
    let mut text = String::new();
    for minutes_ago in (0..=50).rev() {
        let at = started_at.as_millisecond() - minutes_ago * 60_000;
        let bytes = if minutes_ago == 30 { 768 << 20 } else { 64 << 20 };
        writeln!(text, "container_memory_working_set_bytes{{{labels}}} {bytes} {at}").unwrap();
    }
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn charts_open_with_the_last_hour_from_prometheus() {
    let (demo, dir) = serve("calm", &[]);
    let (_, snapshot, _) = skep(&["-H", &host(&demo), "snapshot", "--json"]).await;
    let snapshot: Value = serde_json::from_str(&snapshot).unwrap();
    let task = named(&snapshot["clusters"][0]["tasks"], "shop_db.1")["id"].as_str().unwrap();
    let metrics = past_metrics(task, jiff::Timestamp::now());
    let cadvisor = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = cadvisor.local_addr().unwrap().to_string();
    let router = axum::Router::new().fallback(move || std::future::ready(metrics.clone()));
    tokio::spawn(axum::serve(cadvisor, router).into_future());

    let address = TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap().to_string();
    let Some(_prometheus) = start_prometheus(dir.path(), &address, &target) else {
        assert!(std::env::var_os("SKEP_SWARM").is_none(), "prometheus is not installed");
        return crate::report_skip("prometheus is not installed");
    };
    let mut ui = HeadlessUi::open_with_prometheus(&demo, &format!("http://{address}"));
    ui.wait_for("edge_proxy").await;
    ui.keys("H/shop_db\r..").await;
    ui.wait_until("the chart has the peak", |screen| {
        screen.contains("768M") && screen.contains("-1h")
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn prometheus_queries_stay_below_the_limit_of_victoria_metrics() {
    let dir = tempfile::tempdir().unwrap();
    let socket = dir.path().join("demo.sock");
    let _demo = tokio::process::Command::from(skep_command())
        .args(["demo-serve", "--nodes", "3", "--services", "10", "--tasks", "450", "--socket"])
        .arg(&socket)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap();
    let (lengths, mut received) = tokio::sync::mpsc::unbounded_channel();
    let respond = move |form: String| {
        let _ = lengths.send(percent_encoding::percent_decode_str(&form).count());
        std::future::ready(r#"{"data":{"result":[]}}"#)
    };
    let server = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let config = dir.path().join("skep.toml");
    std::fs::write(&config, format!("prometheus = 'http://{}'", server.local_addr().unwrap()))
        .unwrap();
    tokio::spawn(axum::serve(server, axum::Router::new().fallback(respond)).into_future());
    let started_at = Instant::now();
    while tokio::net::UnixStream::connect(&socket).await.is_err() {
        assert!(started_at.elapsed() < Duration::from_secs(90), "the demo did not start");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    let host = format!("unix://{}", socket.display());
    top(&["--config", config.to_str().unwrap(), "-H", &host]).await;
    let lengths: Vec<usize> = std::iter::from_fn(|| received.try_recv().ok()).collect();
    assert!(lengths.len() > 1 && lengths.iter().all(|length| *length <= 16 << 10), "{lengths:?}");
}
