//! skep's session against the simulated Swarm: the data that it reads and the requests that it must
//! never send.

use std::{collections::BTreeSet, time::Duration};

use crossterm::event::{KeyCode, KeyModifiers};
use skep::{
    cluster::{StatePart, grant::ClusterNo},
    commands::write_grant,
    demo::Demo,
    engine::{
        Engine, ServiceReader,
        connect::{Connector, Endpoint},
    },
    session::load_once,
    ui::{
        Keymap,
        actions::{ACTIONS, KeyContext},
    },
};

use super::{
    host,
    live::{HeadlessUi, now},
    serve, skep,
    tui::LONG_TIMEOUT,
};
use crate::support::{Sweep, skep_command};

/// The stream goes silent while its task keeps logging. No line may be shown twice afterward.
#[tokio::test(flavor = "multi_thread")]
async fn stalled_log_stream_is_reopened() {
    let (demo, _dir) = serve("calm", &["stall-logs"]);
    let mut live = HeadlessUi::start(&demo, true);
    live.wait_for("● live").await;
    live.keys("2/shop_web\r").await;
    live.keys("l").await;
    live.wait_for("GET / 200").await;
    let newest = |text: &str| {
        let line = text.lines().rfind(|l| l.contains("GET") || l.contains("POST"));
        line.unwrap_or_default().trim_start_matches('│').chars().take(8).collect::<String>()
    };
    live.run_for(Duration::from_secs(6)).await;
    let stalled = newest(&live.text());
    live.wait_until("a new line", |screen| newest(screen) != stalled).await;
    let logs = |r: &&String| r.contains("/logs");
    assert!(demo.requests().iter().filter(logs).count() > 4, "the streams should be reopened");
}

/// The simulated nodes have made-up addresses, so skep must not try to log in to them.
#[tokio::test(flavor = "multi_thread")]
async fn simulated_nodes_are_not_accessed_over_ssh() {
    let (demo, _dir) = serve("calm", &[]);
    let (code, text, _) = skep(&["-H", &host(&demo), "nodes", "--json"]).await;
    let json: serde_json::Value = serde_json::from_str(&text).unwrap();
    let nodes = json["nodes"].as_array().unwrap();
    let nodes_with_access =
        |access: &str| nodes.iter().filter(|node| node["reach"] == access).collect::<Vec<_>>();
    assert!(
        code == 0
            && nodes_with_access("local").len() == 1
            && nodes_with_access("none").len() == nodes.len() - 1,
        "{text}"
    );
    for node in nodes_with_access("none") {
        let reason = node["why"].as_str().unwrap_or_default();
        assert!(reason.contains("has no machines to log in to"), "{node}");
    }
}

/// All containers on the manager's node are listed, including standalone ones, but only while they
/// are on screen. Their logs come from that node's engine.
#[tokio::test(flavor = "multi_thread")]
async fn node_containers_are_polled_while_visible_and_have_logs() {
    let (demo, _dir) = serve("calm", &[]);
    let mut live = HeadlessUi::start(&demo, true);
    live.wait_for("● live").await;
    let list_count = |demo: &Demo| {
        let list_count = demo.requests().into_iter().filter(|r| r.ends_with("/containers/json"));
        list_count.count()
    };
    assert!(list_count(&demo) <= 1, "only the check at startup lists containers before the view");
    live.keys(":containers mgr-1\r").await;
    live.wait_for("node-exporter").await;
    live.wait_for("edge_proxy.mgr-1").await;
    assert!(live.text().contains("outside, mirror"), "{}", live.text());
    live.keys("/node-exporter\rl").await;
    live.wait_for("container on mgr-1").await;
    live.wait_for("metrics collected").await;
    let before = list_count(&demo);
    live.run_for(Duration::from_secs(8)).await;
    assert!(list_count(&demo) <= before + 1, "polling should stop after leaving the view");
    // A stopped container, then a task's container.
    live.keys(":containers mgr-1\r").await;
    live.key(KeyCode::Esc, KeyModifiers::NONE).await;
    live.wait_for("restic").await;
    live.keys("/restic\rl").await;
    live.wait_for("stopped").await;
    live.keys(":containers mgr-1\r").await;
    live.key(KeyCode::Esc, KeyModifiers::NONE).await;
    live.wait_for("edge_proxy").await;
    live.keys("/edge_proxy\rl").await;
    live.wait_for("HTTP/2").await;
    let logs = demo.requests().into_iter().filter(|r| r.contains("/containers/"));
    assert!(logs.filter(|r| r.ends_with("/logs")).count() >= 3);
    assert!(
        !demo.requests().iter().any(|r| r.contains("/tasks/")),
        "the task logs endpoint should not be used"
    );
}

/// The screens to test keys on, each with the keys that open it: every view, the logs, and the
/// detail pages of a service, node, task, problem and container. An `@` waits for the container
/// list to load.
const SCREENS: [(&str, KeyContext); 18] = [
    ("1", KeyContext::Table),
    // Skip the first rows, which are a job and a global service.
    ("2gjjj", KeyContext::Table),
    ("3", KeyContext::Table),
    ("4", KeyContext::Table),
    ("5", KeyContext::Events),
    ("6", KeyContext::Log),
    ("7", KeyContext::Problems),
    ("8", KeyContext::Clusters),
    ("2l", KeyContext::Log),
    ("2d", KeyContext::Page),
    ("3d", KeyContext::Page),
    ("4d", KeyContext::Page),
    ("7d", KeyContext::Page),
    ("2u", KeyContext::Prompt),
    (":sites", KeyContext::Table),
    (":containers mgr-1@", KeyContext::Table),
    (":containers mgr-1@d", KeyContext::Page),
    (":containers mgr-1@l", KeyContext::Log),
];

/// A way to trigger an action.
#[derive(Clone, Copy)]
enum Trigger {
    Key(&'static str),
    Command(&'static str),
}

/// Returns every key and every palette command, each with whether it can write in `context`.
fn triggers(context: KeyContext) -> Vec<(Trigger, bool)> {
    let keymap = Keymap::default();
    // Include keys that are bound in other contexts. They may do something else here, or nothing.
    let keys = ACTIONS.iter().flat_map(|action| {
        let elsewhere = action.keys_in.iter().flat_map(|(_, keys)| keys.iter());
        action.keys.iter().chain(elsewhere)
    });
    let keys = BTreeSet::from_iter(keys.copied()).into_iter().map(|key| {
        let bound_action = keymap.lookup(context, &Keymap::parse_key(key).expect(key));
        for action in ACTIONS.iter() {
            let is_bound_here =
                action.contexts.contains(&context) && action.keys_in(context).contains(&key);
            let triggers_action = bound_action.is_some_and(|a| a.id == action.id);
            assert_eq!(triggers_action, is_bound_here, "{key} {}", context.location_phrase());
        }
        (Trigger::Key(key), bound_action.is_some_and(|a| a.writes))
    });
    keys.chain(ACTIONS.iter().map(|action| (Trigger::Command(action.id), action.writes))).collect()
}

/// Uses each of the triggers on `screen`, and confirms any dialog that opens.
async fn press_all(
    live: HeadlessUi,
    screen: &'static str,
    triggers: Vec<(Trigger, bool)>,
) -> HeadlessUi {
    let script = async move |live: &mut HeadlessUi| {
        for (trigger, writes) in triggers {
            go_to(live, screen).await;
            match trigger {
                Trigger::Key(key) => {
                    live.send(skep::ui::Msg::Key(Keymap::parse_key(key).unwrap())).await
                }
                Trigger::Command(id) => live.command(id).await,
            }
            confirm_dialogs(live, writes).await;
        }
        live.run_for(Duration::from_secs(1)).await;
    };
    live.run_on_own_thread(script).await
}

async fn go_to(live: &mut HeadlessUi, screen: &str) {
    let (path, rest) = screen.split_once('@').unwrap_or((screen, ""));
    match path.strip_prefix(':') {
        Some(command) => live.command(command).await,
        None => live.keys(path).await,
    }
    if path.len() < screen.len() {
        // Nothing is fetched while the view is paused.
        if live.text().contains("PAUSED") {
            live.keys("p").await;
        }
        live.wait_for("node-exporter").await;
    }
    live.keys(rest).await;
}

/// Confirms any open dialogs, then closes whatever remains open.
async fn confirm_dialogs(live: &mut HeadlessUi, writes: bool) {
    if writes {
        live.wait_for_plans().await;
        live.confirm().await;
        live.key(KeyCode::Char('u'), KeyModifiers::CONTROL).await;
        live.keys("+1\r").await;
        live.wait_for_plans().await;
        live.confirm().await;
        live.key(KeyCode::Esc, KeyModifiers::NONE).await;
        if live.text().contains("Discard changes?") {
            live.keys("y").await;
        }
    } else {
        live.keys("y\ry").await;
    }
    for _ in 0..4 {
        live.key(KeyCode::Esc, KeyModifiers::NONE).await;
    }
}

fn writes(demo: &Demo) -> Vec<String> {
    demo.requests().into_iter().filter(|r| !r.starts_with("GET ")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn no_key_or_action_sends_a_write_in_read_only_mode() {
    let (demo, _dir) = serve("incidents", &[]);
    let mut live = HeadlessUi::start(&demo, true);
    live.resize(100, 24);
    live.wait_for("● live").await;
    live.wait_for("shop_api").await;
    live.keys("H").await;
    for (screen, context) in SCREENS {
        live = press_all(live, screen, Sweep::Essential.one_in(24, triggers(context))).await;
        assert_eq!(live.applied_plans, 0);
    }
    assert_eq!(writes(&demo), Vec::<String>::new());
    assert!(demo.requests().len() > 10, "reads should still be sent");
    let documents = demo.requests().into_iter().filter(|r| r.contains("/containers/"));
    assert!(
        documents.filter(|r| r.ends_with("/json")).count() > 10,
        "containers should be read too"
    );
}

/// This is the control for the test above, which would prove nothing if the keys never wrote.
#[tokio::test(flavor = "multi_thread")]
async fn same_keys_send_writes_in_read_write_mode() {
    let (demo, _dir) = serve("calm", &[]);
    let mut live = HeadlessUi::start(&demo, false);
    live.wait_until_loaded().await;
    for (screen, context) in &SCREENS[1..3] {
        // A random sample might have no write.
        let mut triggers = triggers(*context);
        triggers.retain(|(trigger, writes)| {
            Sweep::Essential.is_whole() || *writes && matches!(trigger, Trigger::Key(_))
        });
        live = press_all(live, screen, triggers).await;
    }
    let writes = writes(&demo).join("\n");
    assert!(live.applied_plans > 3, "{writes}");
    assert!(writes.contains("/services/") && writes.contains("/nodes/"), "{writes}");
}

#[tokio::test(flavor = "multi_thread")]
async fn scale_is_planned_applied_and_audited() {
    let (demo, _dir) = serve("calm", &[]);
    let mut live = HeadlessUi::start(&demo, false);
    live.wait_until_loaded().await;
    live.keys("2/shop_web\rs6\r").await;
    live.wait_for("Plan: scale shop_web 4 → 6").await;
    live.confirm().await;
    live.wait_for("converged").await;
    live.wait_for("6/6").await;
    let audit = std::fs::read_to_string(live.dir.path().join("audit.jsonl")).unwrap();
    let lines: Vec<serde_json::Value> =
        audit.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
    let results: Vec<&str> = lines.iter().map(|l| l["result"].as_str().unwrap()).collect();
    assert_eq!(results, ["sent", "taken"]);
    assert_eq!(lines[0]["command"], "docker service scale shop_web=6");
    assert_eq!(lines[0]["who"], "tester");
    // Entries identify the cluster by Swarm ID, because an endpoint may later lead elsewhere.
    assert!(lines.iter().all(|l| l["cluster"].as_str().unwrap().len() == 25), "{audit}");
    let posts = demo.requests().into_iter().filter(|r| r.starts_with("POST")).count();
    assert_eq!(posts, 1, "the write should be sent exactly once");
}

#[tokio::test(flavor = "multi_thread")]
async fn write_gives_up_after_repeated_version_conflicts() {
    let (demo, _dir) = serve("calm", &["conflict"]);
    let mut live = HeadlessUi::start(&demo, false);
    live.wait_until_loaded().await;
    live.keys("2/shop_web\rs6\r").await;
    live.wait_for("Plan: scale").await;
    live.confirm().await;
    live.wait_for("keeps changing").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ui_keeps_the_last_state_and_reconnects_after_losing_the_engine() {
    let (demo, dir) = serve("calm", &[]);
    let mut live = HeadlessUi::start(&demo, false);
    live.wait_until_loaded().await;
    drop(demo);
    // Stopping the engine closes its connections. The UI reports that and keeps its data.
    live.wait_for("✗ lost").await;
    assert!(live.text().contains("edge_proxy"), "{}", live.text());
    let options = skep::demo::Options {
        scenario: "calm".into(),
        size: None,
        seed: 7,
        faults: skep::demo::Faults::default(),
    };
    let _again = Demo::start(&dir.path().join("docker.sock"), options).unwrap();
    live.wait_for("● live").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn polling_catches_changes_whose_events_were_lost() {
    let (demo, _dir) = serve("calm", &["skip-events"]);
    let mut live = HeadlessUi::start(&demo, false);
    live.wait_until_loaded().await;
    let grant = write_grant(ClusterNo(0), false, false).unwrap();
    let other = Engine::new(Connector::new(Endpoint::Unix(demo.socket().to_owned())));
    let mut other = other.for_writing(&grant);
    other.probe(now).await.unwrap();
    let (services, _) = other.services(&mut ServiceReader::default(), true).await.unwrap();
    let web = services.iter().find(|s| &*s.name == "shop_web").unwrap();
    let mut document = other.inspect_json("services", web.id.as_str()).await.unwrap();
    document["Spec"]["Mode"]["Replicated"]["Replicas"] = 5.into();
    other.update_service(&web.id, web.version, &document["Spec"], false).await.unwrap();
    live.wait_for("5/5").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn networks_secrets_and_configs_are_listed() {
    let (demo, _dir) = serve("calm", &[]);
    let endpoint = Endpoint::Unix(demo.socket().to_owned());
    let (store, _, _) = load_once(Connector::new(endpoint)).await.unwrap();
    for part in [StatePart::Networks, StatePart::Secrets, StatePart::Configs] {
        assert!(store.has_list(part), "{part:?}");
    }
    assert!(store.networks().any(|n| &*n.name == "shop_net" && n.address_capacity() == Some(253)));
    assert!(store.secrets().any(|s| &*s.name == "shop_db_password" && s.created.is_some()));
    assert!(store.configs().any(|c| &*c.name == "shop_proxy_conf-2" && c.size > 0));
}

#[tokio::test(flavor = "multi_thread")]
async fn bollard_looks_up_a_network_through_the_connector() {
    let (demo, _dir) = serve("calm", &[]);
    let mut engine = Engine::new(Connector::new(Endpoint::Unix(demo.socket().to_owned())));
    engine.probe(now).await.unwrap();
    let (list, _) = engine.networks().await.unwrap();
    let shop = list.iter().find(|n| &*n.name == "shop_net").unwrap();
    let found = engine.unlisted_network(&shop.id).await.unwrap().unwrap();
    assert_eq!(
        (&found.name, &found.driver, found.created),
        (&shop.name, &shop.driver, shop.created)
    );
    assert_eq!(engine.unlisted_network(&"nowhere".into()).await, Ok(None));
    let path = format!("GET /v1.51/networks/{}", shop.id);
    assert!(demo.requests().contains(&path), "the path should include the API version");
}

#[tokio::test(flavor = "multi_thread")]
async fn story_scenario_produces_a_critical_problem() {
    let (demo, _dir) = serve("incidents", &[]);
    let mut live = HeadlessUi::start(&demo, false);
    live.wait_for("PAYMENT_URL is not set").await;
    live.wait_for("shop_worker").await;
    live.keys("7").await;
    live.wait_for("crit").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn generated_swarm_has_the_requested_size() {
    let dir = tempfile::tempdir().unwrap();
    let size = skep::demo::Size {
        nodes: 50,
        services: 40,
        tasks: 3_000,
        stacks: 5,
        networks: 5,
        churn: 20.0,
    };
    let options = skep::demo::Options {
        scenario: String::new(),
        size: Some(size),
        seed: 3,
        faults: skep::demo::Faults::default(),
    };
    let demo = Demo::start(&dir.path().join("docker.sock"), options).unwrap();
    let endpoint = Endpoint::Unix(demo.socket().to_owned());
    let (store, _, _) = load_once(Connector::new(endpoint)).await.unwrap();
    assert_eq!((store.nodes().len(), store.services().len()), (50, 40));
    assert!(store.total().running > 2_900, "{:?}", store.total());
    let mut live = HeadlessUi::start(&demo, true);
    live.wait_for("running → failed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_swarm_has_consistent_stacks_and_networks() {
    let dir = tempfile::tempdir().unwrap();
    let size = skep::demo::Size {
        nodes: 20,
        services: 500,
        tasks: 1_500,
        stacks: 30,
        networks: 200,
        churn: 0.0,
    };
    let options = skep::demo::Options {
        scenario: String::new(),
        size: Some(size),
        seed: 5,
        faults: skep::demo::Faults::default(),
    };
    let demo = Demo::start(&dir.path().join("docker.sock"), options).unwrap();
    let endpoint = Endpoint::Unix(demo.socket().to_owned());
    let (store, _, _) = load_once(Connector::new(endpoint)).await.unwrap();
    let relations = store.relations();
    assert_eq!((relations.stacks().len(), store.services().len()), (30, 500));
    assert_eq!(store.networks().filter(|n| !n.ingress).count(), 200);
    assert_eq!((store.secrets().len(), store.configs().len()), (30, 30));
    assert!(relations.volumes().len() > 50, "{}", relations.volumes().len());
    // Every network is in use, and no address is assigned twice.
    let joined = store.networks().filter(|n| !relations.on_network(&n.id).is_empty()).count();
    assert_eq!(joined, 201);
    let running = store.tasks().filter(|t| !t.state.is_terminal());
    let mut addresses: Vec<_> = running
        .flat_map(|t| t.held_addresses().iter().map(|a| (a.network.clone(), a.address)))
        .collect();
    let all = addresses.len();
    addresses.sort();
    addresses.dedup();
    assert!(all >= 1_500 && addresses.len() == all, "{} of {all}", addresses.len());
}

/// Pipes, devices and huge files in the state directory must not block the report.
#[tokio::test(flavor = "multi_thread")]
async fn report_skips_and_names_unreadable_history_files() {
    let (demo, dir) = serve("calm", &[]);
    let (_, json, _) = skep(&["-H", &host(&demo), "snapshot", "--json"]).await;
    let state: serde_json::Value = serde_json::from_str(&json).unwrap();
    let swarm = state["clusters"][0]["id"].as_str().unwrap();
    let state_dir = dir.path().join("skep");
    let timeline = state_dir.join("timeline").join(swarm);
    std::fs::create_dir_all(&timeline).unwrap();
    let pipes = [state_dir.join("audit.jsonl"), timeline.join("beginnings.json")];
    for pipe in &pipes {
        assert!(std::process::Command::new("mkfifo").arg(pipe).status().unwrap().success());
    }
    let endless = timeline.join("2026-11-21T14.jsonl");
    std::os::unix::fs::symlink("/dev/zero", &endless).unwrap();
    let large = timeline.join("2026-11-21T15.jsonl");
    std::fs::File::create(&large).unwrap().set_len(3 << 30).unwrap();
    let report = tokio::process::Command::from(skep_command())
        .args(["-H", &host(&demo), "report"])
        .env("XDG_STATE_HOME", dir.path())
        .env("XDG_CONFIG_HOME", dir.path())
        .env_remove("DOCKER_HOST")
        .kill_on_drop(true)
        .output();
    let report = tokio::time::timeout(LONG_TIMEOUT, report).await.unwrap().unwrap();
    let stderr = String::from_utf8_lossy(&report.stderr);
    assert!(report.status.success() && !report.stdout.is_empty(), "{stderr}");
    for special_file in [&pipes[0], &pipes[1], &endless] {
        let line =
            format!("history is incomplete: {} is not a regular file", special_file.display());
        assert!(stderr.contains(&line), "{line}: {stderr}");
    }
    assert!(stderr.contains(&format!("{} is larger than 16 MiB", large.display())), "{stderr}");
}

/// The client itself enforces read-only mode, regardless of the caller.
#[tokio::test(flavor = "multi_thread")]
async fn read_only_engine_client_sends_no_writes() {
    use skep::{
        cluster::{NodeId, ServiceId},
        engine::{
            Engine, EngineError,
            connect::{Connector, Endpoint},
        },
    };
    let (demo, _dir) = serve("calm", &[]);
    let engine = Engine::new(Connector::new(Endpoint::Unix(demo.socket().to_owned())));
    let spec = serde_json::json!({ "Name": "x" });
    let service = ServiceId::from("s1");
    let node = NodeId::from("n1");
    let attempts = [
        engine.update_service(&service, 1, &spec, false).await.map(drop),
        engine.update_service(&service, 1, &spec, true).await.map(drop),
        engine.update_node(&node, 1, &spec).await,
        engine.remove_node(&node).await,
    ];
    for attempts in attempts {
        assert!(matches!(attempts, Err(EngineError::ReadOnly { .. })), "{attempts:?}");
    }
    assert_eq!(demo.requests(), Vec::<String>::new());
}
