//! `skep images`, `skep prune` and volume removal, against the simulated Swarm.

use crossterm::event::{KeyCode, KeyModifiers};
use serde_json::Value;
use skep::demo::Demo;

use crate::{host, live::HeadlessUi, serve, skep};

/// Runs skep with `--json`, and returns its exit code and output.
async fn run_json(demo: &Demo, args: &[&str]) -> (i32, Value) {
    let host = host(demo);
    let mut all = vec!["-H", host.as_str()];
    all.extend(args);
    all.push("--json");
    let (code, out, err) = skep(&all).await;
    (code, serde_json::from_str(&out).unwrap_or_else(|error| panic!("{error}: {out}{err}")))
}

/// Returns the element of `list` with the given name, or null.
fn named(list: &Value, name: &str) -> Value {
    list.as_array().unwrap().iter().find(|item| item["name"] == name).cloned().unwrap_or_default()
}

fn writes(demo: &Demo) -> Vec<String> {
    demo.requests().into_iter().filter(|request| !request.starts_with("GET ")).collect()
}

/// Returns the `result` of each audit line whose `key` is `name`.
fn audit_results(live: &HeadlessUi, key: &str, name: &str) -> Vec<Value> {
    let audit = std::fs::read_to_string(live.dir.path().join("audit.jsonl")).unwrap();
    let lines = audit.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    lines.filter(|line| line[key] == name).map(|line| line["result"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn images_reports_why_each_image_is_kept_and_which_nodes_are_unknown() {
    let (demo, _dir) = serve("calm", &[]);
    let (code, json) = run_json(&demo, &["images"]).await;
    assert_eq!(code, 0, "{json:#}");
    for (name, kept) in [
        ("edge/proxy:1.27", Some("current-spec")),
        ("restic/restic:0.17.3", Some("container")),
        ("tools/migrate:12", Some("recent")),
        ("debug/toolbox:dev", Some("local")),
        ("postgres:15", None),
    ] {
        let image = named(&json["images"], name);
        assert!(image.is_object(), "{name}: {json:#}");
        assert_eq!(image["kept"].as_str(), kept, "{name}");
    }
    for node in json["nodes"].as_array().unwrap() {
        let is_reachable = node["hostname"] == "mgr-1";
        assert_eq!(node["reclaimable_bytes"].is_u64(), is_reachable, "{node}");
        assert_eq!(node["error"].is_null(), is_reachable, "{node}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_removes_by_id_and_continues_after_a_conflict() {
    let (demo, _dir) = serve("calm", &[]);
    let (code, json) = run_json(&demo, &["prune", "--yes"]).await;
    assert_eq!(code, 1, "{json:#}");
    assert_eq!(named(&json["remove"], "edge/proxy:1.25")["result"], "conflict");
    assert_eq!(named(&json["remove"], "edge/proxy:1.24")["result"], "removed");
    // This image is older, so its removal comes after the conflict.
    assert_eq!(named(&json["remove"], "postgres:15")["result"], "removed");
    assert!(!json["skipped"].as_array().unwrap().is_empty());
    let (by_name, writes): (Vec<String>, Vec<String>) =
        writes(&demo).into_iter().partition(|write| write.contains("/images/mirror"));
    assert_eq!(by_name.len(), 1, "only the second name of edge/proxy:1.24 is removed by name");
    assert_eq!(writes.len(), json["remove"].as_array().unwrap().len());
    for write in &writes {
        assert!(write.starts_with("DELETE ") && write.contains("/images/sha256"), "{write}");
    }
    let (_, after) = run_json(&demo, &["images"]).await;
    assert!(named(&after["images"], "postgres:15").is_null());
    for kept in json["keep"].as_array().unwrap() {
        assert!(named(&after["images"], kept["name"].as_str().unwrap()).is_object(), "{kept}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_fails_only_if_it_has_skipped_a_node() {
    let (demo, _dir) = serve("calm", &[]);
    // No image is that old, so no removal can fail.
    let prune = ["prune", "--older-than", "3650d", "--yes"];
    let (code, json) = run_json(&demo, &prune).await;
    assert_eq!(code, 1, "{json:#}");

    let (code, json) = run_json(&demo, &[&prune[..], &["--node", "mgr-1"]].concat()).await;
    assert_eq!(code, 0, "{json:#}");
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_writes_nothing_unless_it_is_allowed_and_confirmed() {
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    for (flags, expected) in [
        ("--dry-run --yes", 0),
        ("--dry-run --read-only", 0),
        ("--yes --read-only", 4),
        ("--json", 1),
        ("--yes --node nowhere", 64),
        ("--yes --older-than soon", 64),
        ("--yes --node mgr-2", 3),
    ] {
        let mut args = vec!["-H", host.as_str(), "prune"];
        for flag in flags.split(' ') {
            args.push(flag);
        }
        let (code, out, err) = skep(&args).await;
        assert_eq!(code, expected, "{flags}: {out}{err}");
    }
    assert_eq!(writes(&demo), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_keeps_an_image_that_is_deployed_while_the_plan_is_open() {
    let (demo, _dir) = serve("calm", &[]);
    let mut pruner = HeadlessUi::start(&demo, false);
    pruner.wait_until_loaded().await;
    pruner.command("images").await;
    pruner.wait_for("reclaimable").await;
    pruner.keys("K").await;
    pruner.wait_for("Plan: prune images").await;

    let mut deployer = HeadlessUi::start(&demo, false);
    deployer.wait_until_loaded().await;
    deployer.command("update shop_api").await;
    deployer.keys("shop/api:1.6\r").await;
    deployer.wait_for_plans().await;
    deployer.confirm().await;
    deployer.keys("2").await;
    // Only the deployed image matches this filter.
    deployer.keys("/api:1.6\r").await;
    deployer.wait_for("Services 1/").await;

    pruner.confirm().await;
    pruner.wait_for("Incomplete: prune images").await;
    assert_eq!(audit_results(&pruner, "image", "shop/api:1.5"), ["sent", "taken"]);
    assert_eq!(audit_results(&pruner, "image", "edge/proxy:1.25"), ["sent", "conflict"]);
    assert!(audit_results(&pruner, "image", "shop/api:1.6").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn removal_keeps_a_volume_that_comes_into_use_while_the_plan_is_open() {
    let (demo, _dir) = serve("calm", &[]);
    let mut live = HeadlessUi::start(&demo, false);
    live.wait_until_loaded().await;
    live.command("volumes").await;
    live.keys("/shop_db_data_old\r").await;
    live.wait_for("Volumes 1/").await;
    live.key(KeyCode::Delete, KeyModifiers::NONE).await;
    live.wait_for("Plan: remove volume").await;

    let mount = "service update shop_web --mount-add src=shop_db_data_old,dst=/old --detach \
        --fail-on never --yes";
    let (code, out, err) = run(&demo, mount).await;
    assert_eq!(code, 0, "{out}{err}");

    live.keys("shop_db_data_old\r").await;
    live.wait_for("shop_web has started").await;
    assert!(writes(&demo).iter().all(|write| !write.starts_with("DELETE ")));
}

#[tokio::test(flavor = "multi_thread")]
async fn volume_is_measured_removed_by_name_and_audited() {
    let (demo, _dir) = serve("calm", &[]);
    let mut live = HeadlessUi::start(&demo, false);
    live.wait_until_loaded().await;
    live.command("volumes").await;
    live.keys("/shop_db_data_old\r").await;
    live.wait_for("Volumes 1/").await;
    assert!(!demo.requests().iter().any(|request| request.ends_with("/system/df")));
    live.keys("S").await;
    live.wait_for(" MiB  local").await;
    live.key(KeyCode::Delete, KeyModifiers::NONE).await;
    live.wait_for("Plan: remove volume").await;
    live.keys("shop_db_data_old\r").await;
    live.wait_for("Done: remove volume").await;
    assert_eq!(writes(&demo).len(), 1);
    assert_eq!(audit_results(&live, "volume", "shop_db_data_old"), ["sent", "taken"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn df_measures_the_build_cache_that_a_prune_frees() {
    let (demo, _dir) = serve("calm", &[]);
    let cache = async || {
        let (code, json) = run_json(&demo, &["df", "--node", "mgr-1"]).await;
        let node = &json["nodes"][0];
        assert!(code == 0 && node["images_bytes"].as_u64() > Some(0), "{json:#}");
        assert!(node["logs_bytes"].as_u64() > Some(0) && node["error"].is_null(), "{json:#}");
        node["build_cache_bytes"].as_u64().unwrap()
    };
    let before = cache().await;
    run_json(&demo, &["prune", "--yes"]).await;
    assert_eq!(cache().await, before);
    let (_, json) = run_json(&demo, &["prune", "--yes", "--build-cache"]).await;
    assert_eq!(json["build_cache"][0]["result"], "removed", "{json:#}");
    let after = cache().await;
    assert_eq!(json["build_cache"][0]["size_bytes"], before - after);
    assert!(after > 0, "the recent record should stay");
    assert_eq!(run_json(&demo, &["df", "--node", "mgr-2"]).await.0, 3);
}

async fn run(demo: &Demo, line: &str) -> (i32, String, String) {
    let host = host(demo);
    skep(&Vec::from_iter(["-H", &host].into_iter().chain(line.split(' ')))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn prune_with_nothing_to_remove_prints_one_line() {
    let (demo, _dir) = serve("calm", &[]);
    let (code, out, err) = run(&demo, "prune --node mgr-1 --older-than 3650d --yes").await;
    assert_eq!((code, out.lines().count()), (0, 1), "{out}{err}");
}

#[tokio::test(flavor = "multi_thread")]
async fn containers_and_volumes_are_removed_only_if_they_are_named_and_unused() {
    let (demo, _dir) = serve("calm", &[]);
    for (line, expected) in [
        ("container rm node-exporter", 1),
        ("container rm 09f", 1),
        ("container rm backup --read-only", 4),
        ("container rm backup --dry-run", 0),
        ("volume rm restic_cache", 1),
        ("prune --volume restic_cache", 1),
        ("prune --container node-exporter", 1),
        ("prune --volume backup", 1),
        ("prune --older-than 3650d", 0),
    ] {
        let (code, out, err) = run(&demo, &format!("{line} --node mgr-1 --yes")).await;
        assert_eq!(code, expected, "{line}: {out}{err}");
    }
    assert_eq!(writes(&demo), Vec::<String>::new());

    let line =
        "prune --node mgr-1 --older-than 3650d --volume restic_cache --container backup --yes";
    let (code, json) = run_json(&demo, &Vec::from_iter(line.split(' '))).await;
    assert_eq!(code, 0, "{json:#}");
    assert_eq!(named(&json["containers"], "backup")["result"], "removed");
    assert_eq!(named(&json["volumes"], "restic_cache")["result"], "removed");
    assert_eq!(writes(&demo).len(), 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn plan_for_a_volume_offers_to_remove_the_stopped_container_that_blocks_it() {
    let (demo, _dir) = serve("calm", &[]);
    let mut live = HeadlessUi::start(&demo, false);
    live.wait_until_loaded().await;
    live.command("volumes").await;
    live.keys("/restic_cache\r").await;
    live.wait_for("Volumes 1/").await;
    live.key(KeyCode::Delete, KeyModifiers::NONE).await;
    live.wait_for("stopped container backup").await;
    live.key(KeyCode::Char('g'), KeyModifiers::CONTROL).await;
    live.keys("restic_cache\r").await;
    live.wait_for("Done: remove volume").await;
    assert_eq!(audit_results(&live, "container", "backup"), ["sent", "taken"]);
    assert_eq!(audit_results(&live, "volume", "restic_cache"), ["sent", "taken"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn nodes_reports_the_shares_of_every_simulated_host() {
    let (code, out, err) = skep(&["--demo=calm", "nodes", "--json"]).await;
    assert_eq!(code, 0, "{err}");
    let json: Value = serde_json::from_str(&out).unwrap();
    let nodes = json["nodes"].as_array().unwrap();
    assert_eq!(nodes.len(), 8);
    for node in nodes {
        for field in ["cpu_percent", "mem_percent", "disk_percent"] {
            assert!(
                node[field].as_f64().is_some_and(|share| (0.0..=100.0).contains(&share)),
                "{node}"
            );
        }
    }
}
