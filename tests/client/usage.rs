//! Samples usage from the simulated Swarm, and from a real Prometheus on loopback.

use serde_json::Value;
use skep::demo::Demo;

use crate::{host, live::HeadlessUi, serve, skep};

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
    let mut ui = HeadlessUi::start(&demo, true);
    ui.wait_for("shop_web").await;
    assert_eq!(stats_requests(&demo), 0);
    ui.command("usage").await;
    ui.wait_for("K/s").await;
    assert!(stats_requests(&demo) > 0);
}
