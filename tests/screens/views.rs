//! Rendering and behavior of the main views and popups.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use serde_json::json;
use skep::{
    action::{execute::Outcome, plan::Document},
    cluster::{Delta, EngineEvent, ListId, ListScope, Mode, ServiceId, TaskState},
    session::{Command, ConnectionStatus, Event, Generation, LogFrame, Output, Responder},
    ui::Effect,
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster, shop},
    driver::{Driver, is_write},
};

const SIZES: [(u16, u16); 3] = [(80, 24), (120, 40), (200, 60)];

fn assert_snapshots(name: &str, driver: &Driver) {
    for (width, height) in SIZES {
        insta::assert_snapshot!(format!("{name}_{width}x{height}"), driver.screen(width, height));
    }
}

pub fn document(name: &str, replicas: u64) -> Document {
    let raw = json!({
        "ID": format!("id-of-{name}"), "Version": { "Index": 42 },
        "Spec": {
            "Name": name, "Labels": { "team": "hive" },
            "TaskTemplate": {
                "ContainerSpec": { "Image": "shop/api:1.8", "Env": ["LOG=info", "DB_PASSWORD=hunter2"] },
                "ForceUpdate": 0,
            },
            "Mode": { "Replicated": { "Replicas": replicas } },
            "UpdateConfig": { "Parallelism": 2, "FailureAction": "pause" },
        },
    });
    Document::from_service(&raw).unwrap()
}

/// Returns a driver whose timeline has an engine event and a task failure.
fn with_events() -> Driver {
    let cluster = shop();
    let mut driver = Driver::new(&cluster, false);
    let pair = |k: &str, v: &str| (k.into(), v.into());
    driver.send_deltas(vec![Delta::Event(EngineEvent {
        at: ago(5),
        kind: "service".into(),
        action: "update".into(),
        id: "id-of-shop_api".into(),
        attributes: vec![
            pair("image.new", "api:1.9"),
            pair("image.old", "api:1.8"),
            pair("name", "shop_api"),
        ],
    })]);
    let mut task =
        cluster.tasks.iter().find(|t| t.service.as_str() == "id-of-shop_web").unwrap().clone();
    task.version += 1_000;
    task.state = TaskState::Failed;
    task.err = "task: non-zero exit (3)".into();
    task.exit_code = Some(3);
    task.since = Some(NOW);
    let list = ListId(2);
    let scope = ListScope::Services(vec![task.service.clone()]);
    driver.send_deltas(vec![
        Delta::TasksBegin(list, scope),
        Delta::Tasks(list, vec![task]),
        Delta::TasksAbort(list),
    ]);
    driver
}

#[test]
fn main_views_match_snapshots() {
    for (key, name) in [
        ("1", "overview"),
        ("2", "services"),
        ("3", "nodes"),
        ("4", "tasks"),
        ("5", "events"),
        ("6", "logs_none"),
        ("7", "problems"),
    ] {
        let mut driver = with_events();
        driver.keys(key);
        assert_snapshots(name, &driver);
    }
}

#[test]
fn task_history_is_collapsed_under_the_current_task_and_expands() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter><enter>");
    assert!(driver.screen(120, 40).contains("+3"));
    driver.keys("h");
    assert_snapshots("task_history", &driver);
}

#[test]
fn scale_plan_is_confirmed_with_y_and_then_tracked() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>s5<enter>");
    driver.respond_with_documents(vec![document("shop_api", 3)]);
    assert_snapshots("plan_scale", &driver);
    driver.keys("<enter>");
    assert!(driver.screen(120, 40).contains("Press y to confirm"));
    driver.keys("y");
    let accepted = Outcome::Applied { version: 1, warnings: vec![] };
    driver.send(Event::Outcome(ServiceId::from("id-of-shop_api").into(), Box::new(accepted)));
    assert_snapshots("following", &driver);
}

#[test]
fn failed_audit_write_is_shown_until_the_action_is_dismissed() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>s5<enter>");
    driver.respond_with_documents(vec![document("shop_api", 3)]);
    driver.keys("y");
    let target: skep::action::plan::Target = ServiceId::from("id-of-shop_api").into();
    let reason = "No space left on device (os error 28): /state/audit.jsonl";
    driver.send(Event::AuditFailed(target.clone(), reason.into()));
    let expected = "recorded in the audit log: No space left on device";
    let occurrences = |driver: &Driver| driver.screen(120, 40).matches(expected).count();
    assert_eq!(
        occurrences(&driver),
        2,
        "expected in both the toast and the card:\n{}",
        driver.screen(120, 40)
    );
    // A later storage error from the same full disk does not replace the message.
    driver.send(Event::SaveFailed("the new spec can't be kept".into()));
    assert_eq!(occurrences(&driver), 2, "{}", driver.screen(120, 40));
    let rejected = Outcome::Rejected("no such image".into());
    driver.send(Event::Outcome(target, Box::new(rejected)));
    driver.advance_secs(60);
    assert_eq!(occurrences(&driver), 1, "{}", driver.screen(120, 40));
    driver.keys("x");
    assert_eq!(occurrences(&driver), 0, "{}", driver.screen(120, 40));
}

#[test]
fn scaling_to_zero_requires_typing_the_name() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>s0<enter>");
    driver.respond_with_documents(vec![document("shop_api", 3)]);
    driver.keys("y<enter>");
    assert_snapshots("plan_zero", &driver);
    let sent = |d: &Driver| d.effects.iter().any(is_write);
    assert!(!sent(&driver));
    driver.keys("<esc>");
    assert!(driver.screen(120, 40).contains("replicas:"), "Esc should return to the prompt");
    driver.keys("<enter>");
    driver.respond_with_documents(vec![document("shop_api", 3)]);
    driver.keys("shop_api<enter>");
    assert!(sent(&driver));
}

/// Confirms a scale, and returns the responder of the read that follows.
fn confirm_scale(driver: &mut Driver) -> Responder<Result<(), String>> {
    driver.holds_refreshes = true;
    driver.keys("2/shop_api<enter>s5<enter>");
    driver.respond_with_documents(vec![document("shop_api", 3)]);
    driver.keys("y");
    driver.refresh_request().expect("a confirmation should read fresh state")
}

#[test]
fn confirmed_plan_waits_for_fresh_state_and_keeps_the_keys_typed_meanwhile() {
    let mut driver = Driver::new(&shop(), false);
    let refresh = confirm_scale(&mut driver);
    driver.keys("3");
    assert!(!driver.effects.iter().any(is_write));

    driver.send(refresh.reply(Ok(())));
    assert!(driver.effects.iter().any(is_write));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("╭ Nodes"), "{screen}");
}

#[test]
fn confirmed_plan_is_not_sent_without_fresh_state_or_after_esc() {
    let mut driver = Driver::new(&shop(), false);
    let refresh = confirm_scale(&mut driver);
    driver.send(refresh.reply(Err("connection refused".into())));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("Nothing was sent: connection refused"), "{screen}");
    assert!(!driver.effects.iter().any(is_write));

    let mut driver = Driver::new(&shop(), false);
    let refresh = confirm_scale(&mut driver);
    driver.keys("<esc>");
    driver.send(refresh.reply(Ok(())));
    assert!(!driver.effects.iter().any(is_write));
}

#[test]
fn version_conflict_shows_a_new_plan() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>s5<enter>");
    driver.respond_with_documents(vec![document("shop_api", 3)]);
    driver.keys("y");
    let current = document("shop_api", 4);
    let outcome = Outcome::Conflict(Box::new(current));
    driver.send(Event::Outcome(ServiceId::from("id-of-shop_api").into(), Box::new(outcome)));
    assert_snapshots("conflict", &driver);
}

#[test]
fn editor_changes_survive_a_version_conflict() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>e");
    driver.respond_with_documents(vec![document("shop_api", 3)]);
    driver.keys("EndpointSpec: {Mode: dnsrr}<enter><c-s>");
    driver.keys("y");
    let outcome = Outcome::Conflict(Box::new(document("shop_api", 4)));
    driver.send(Event::Outcome(ServiceId::from("id-of-shop_api").into(), Box::new(outcome)));
    let screen = driver.screen(120, 40);
    assert!(screen.contains("New plan") && screen.contains("back to the editor"), "{screen}");
    driver.keys("<esc>");
    let screen = driver.screen(120, 40);
    assert!(screen.contains("Mode: dnsrr") && !screen.contains("hunter2"), "{screen}");
}

/// Without a connection, skep can't see whether the tasks stay up.
#[test]
fn action_does_not_complete_while_disconnected() {
    let swarm = cluster().manager("m1").node("n2").service("web", 3);
    let mut driver = Driver::new(&swarm, false);
    driver.keys("2s3<enter>");
    driver.respond_with_documents(vec![document("web", 2)]);
    driver.keys("y");
    let accepted = Outcome::Applied { version: 1, warnings: vec![] };
    driver.send(Event::Outcome(ServiceId::from("id-of-web").into(), Box::new(accepted)));
    driver.advance_secs(1);
    driver.disconnect();
    driver.advance_secs(60);
    let is_done = |driver: &Driver| driver.screen(120, 40).contains("✓ scale web");
    assert!(!is_done(&driver), "{}", driver.screen(120, 40));
    driver.connect(0);
    driver.advance_secs(1);
    assert!(!is_done(&driver), "{}", driver.screen(120, 40));
    driver.advance_secs(10);
    assert!(!is_done(&driver), "the tasks have not been listed since the reconnect");
    driver.send_deltas(swarm.deltas(9));
    driver.advance_secs(0);
    assert!(is_done(&driver), "{}", driver.screen(120, 40));
}

#[test]
fn unknown_outcome_is_resolved_after_reconnecting() {
    for (replicas, expected) in
        [(5, "converging"), (3, "not applied yet"), (7, "another update has changed")]
    {
        let mut driver = Driver::new(&shop(), false);
        driver.keys("2/shop_api<enter>s5<enter>");
        driver.respond_with_documents(vec![document("shop_api", 3)]);
        driver.keys("y");
        driver.disconnect();
        let unknown = Outcome::Unknown("connection lost".into());
        driver.send(Event::Outcome(ServiceId::from("id-of-shop_api").into(), Box::new(unknown)));
        assert!(driver.screen(120, 40).contains("outcome unknown"));
        driver.connect(0);
        let mut found = document("shop_api", replicas);
        found.version += u64::from(replicas != 3);
        driver.respond_to_read_back(found);
        let screen = driver.screen(120, 40);
        assert!(screen.contains(expected), "{replicas}: {screen}");
        driver.advance_secs(61);
        let late = driver.screen(120, 40);
        assert_eq!(late.contains("not applied (conn"), replicas == 3, "{late}");
        let writes = driver.effects.iter().filter(|e| is_write(e)).count();
        assert_eq!(writes, 1, "the write should not be retried");
    }
}

#[test]
fn describe_pages_match_snapshots() {
    for (keys, name) in
        [("2/shop_api<enter>d", "describe_service"), ("3/node-5<enter>d", "describe_node")]
    {
        let mut driver = with_events();
        driver.keys(keys);
        assert_snapshots(name, &driver);
    }
    let mut driver = with_events();
    driver.keys("2/shop_web<enter><enter>d");
    assert_snapshots("describe_task", &driver);
}

#[test]
fn help_palette_and_editor_match_snapshots() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("?");
    assert_snapshots("help", &driver);
    let mut driver = Driver::new(&shop(), false);
    driver.keys(":sc");
    assert_snapshots("palette", &driver);
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>u<c-e>");
    driver.respond_with_documents(vec![document("shop_api", 3)]);
    assert_snapshots("editor", &driver);
    driver.keys("Nonsense: 1<enter><c-s>");
    assert!(driver.screen(120, 40).contains("line 1: unknown field 'Nonsense'"));
    driver.keys("<esc>");
    assert!(
        driver.screen(120, 40).contains("Discard changes?"),
        "Esc should ask before discarding edits"
    );
}

#[test]
fn editor_pages_through_a_long_spec() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>e");
    let mut long = document("shop_api", 3);
    let env: Vec<String> = (0..60).map(|n| format!("N{n}=1")).collect();
    long.spec["TaskTemplate"]["ContainerSpec"]["Env"] = env.into();
    driver.respond_with_documents(vec![long]);
    let shown = |driver: &Driver| -> Vec<usize> {
        let screen = driver.screen(80, 24);
        let number =
            |line: &str| line.trim_start_matches('│').split_whitespace().next()?.parse().ok();
        screen.lines().filter_map(number).collect()
    };
    let rows = shown(&driver).len();
    assert_eq!((rows, shown(&driver)[0]), (20, 1));
    driver.keys("<pgdn>");
    assert_eq!(shown(&driver)[0], 1 + rows);
    driver.keys("<c-v>");
    assert_eq!(shown(&driver)[0], 1 + 2 * rows);
    // The last page fills the editor.
    driver.keys("<pgdn>");
    let end = shown(&driver);
    assert_eq!(end.len(), rows);
    driver.keys("<pgdn>");
    assert_eq!(shown(&driver), end);
    driver.keys("<pgup>");
    assert_eq!(shown(&driver)[0], end[0] - rows);
    for (code, first) in [(KeyCode::Home, 1), (KeyCode::End, end[0]), (KeyCode::Home, 1)] {
        driver.press(KeyEvent::new(code, KeyModifiers::CONTROL));
        assert_eq!(shown(&driver)[0], first);
    }
    // Paging moves the text cursor too.
    driver.keys("<pgdn><pgup><pgup>#");
    assert!(driver.screen(80, 24).contains(" 1 #Name"), "{}", driver.screen(80, 24));
    assert!(driver.screen(120, 24).contains("PgUp PgDn page"));
}

#[test]
fn service_logs_match_snapshots() {
    let cluster = shop();
    let mut driver = Driver::new(&cluster, false);
    driver.keys("2/shop_web<enter>l");
    let token = driver
        .effects
        .iter()
        .rev()
        .find_map(|e| match e {
            skep::ui::Effect::Session(_, skep::session::Command::Logs(token, _)) => Some(*token),
            _ => None,
        })
        .unwrap();
    for (i, task) in
        cluster.tasks.iter().filter(|t| t.service.as_str() == "id-of-shop_web").enumerate()
    {
        let frame = |text: &str, output| LogFrame {
            at: Some(ago(10 - i as i64)),
            output,
            text: text.as_bytes().to_vec(),
        };
        let frames = vec![frame("GET / 200", Output::Stdout), frame("warn: slow", Output::Stderr)];
        driver.send(Event::Lines(token, task.id.clone().into(), frames));
    }
    let is_web_task = |t: &&skep::cluster::Task| t.service.as_str() == "id-of-shop_web";
    let first = cluster.tasks.iter().find(is_web_task).unwrap().id.clone();
    let error = skep::cluster::logs::SourceError::Other("node node-5 is not available".into());
    driver.send(Event::LogError(token, first.into(), Some(error)));
    assert_snapshots("logs", &driver);
}

#[test]
fn lost_connection_shows_the_last_state_dimmed_with_its_age() {
    let mut driver = Driver::new(&shop(), false);
    driver.advance_secs(20);
    let lost = ConnectionStatus::Lost {
        endpoint: "unix:///test.sock".into(),
        reason: "unix:///test.sock: connection refused; nothing listens there, is dockerd running?"
            .into(),
        retry_in: std::time::Duration::from_secs(4),
        leaderless: None,
    };
    driver.send(Event::Connection(Generation(2), lost));
    assert_snapshots("lost", &driver);
    let before = driver.screen(120, 40);
    driver.send_deltas(vec![Delta::Nodes(vec![])]);
    assert_eq!(
        driver.screen(120, 40),
        before,
        "late updates from an older connection should be discarded"
    );
}

#[test]
fn connecting_screen_does_not_look_like_an_empty_cluster() {
    assert_snapshots("connecting", &Driver::unconnected(false));
}

#[test]
fn empty_services_list_names_the_key_that_creates_one_unless_changes_are_disabled() {
    for (name, read_only) in [("services_empty", false), ("services_empty_read_only", true)] {
        let mut driver = Driver::new(&cluster().manager("m1"), read_only);
        driver.keys("2");
        insta::assert_snapshot!(name, driver.screen(80, 24));
    }
}

#[test]
fn keys_are_harmless_before_data_is_loaded() {
    for view in ["1", "2", "3", "4", "5", "6", "7"] {
        for keys in [
            "s", "u", "r", "f", "l", "d", "y", "c", "h", "o", "O", "p", "z", "x", "R", " ", "g",
            "G", "<enter>", "<tab>", "<s-tab>", "<c-d>", "<c-u>", "<c-x>", "<c-r>", "<pgdn>",
            "<pgup>", "/x", ":", "?",
        ] {
            let mut driver = Driver::unconnected(false);
            driver.keys(view);
            driver.keys(keys);
            let screen = driver.screen(80, 24);
            assert!(!screen.contains("Plan:"), "{view} {keys}: {screen}");
            driver.keys("<esc><esc>");
            let screen = driver.screen(120, 40);
            assert!(screen.contains("connecting"), "{view} {keys}: {screen}");
        }
    }
}

#[test]
fn pause_freezes_the_screen_and_shows_an_indicator() {
    let cluster = shop();
    let mut driver = Driver::new(&cluster, false);
    driver.keys("p");
    driver.advance_secs(5);
    let mut deltas = cluster.clone().node("node-6").deltas(2);
    deltas.truncate(1);
    driver.send_deltas(deltas);
    let screen = driver.screen(120, 40);
    assert!(screen.contains("PAUSED 5s") && !screen.contains("node-6"), "{screen}");
    driver.keys("p");
    assert!(
        driver.screen(120, 40).contains("node-6"),
        "updates received while paused should appear"
    );
}

#[test]
fn ages_use_the_managers_clock() {
    let mut driver = Driver::new(&shop(), false);
    // The local clock is an hour behind the manager's.
    driver.connect(3_600_000_000_000);
    let screen = driver.screen(120, 40);
    assert!(screen.contains("clock 1h behind") && screen.contains("15:03:12"), "{screen}");
}

#[test]
fn read_only_mode_hides_write_actions() {
    let mut driver = Driver::new(&shop(), true);
    let screen = driver.screen(120, 40);
    assert!(screen.contains(" RO ") && !screen.contains("scale"), "{screen}");
    driver.keys("s");
    assert!(driver.screen(120, 40).contains("Read-only: changes are disabled"));
    driver.keys("?");
    let help = driver.screen(120, 60);
    assert!(help.contains("view logs") && !help.contains("scale the selected"));
}

#[test]
fn selection_stays_on_its_object_when_rows_move() {
    let mut cluster = shop();
    let mut driver = Driver::new(&cluster, false);
    driver.keys("2oG");
    let selected_row = |d: &Driver| {
        let screen = d.screen(120, 40);
        screen.lines().find(|l| l.contains('›')).unwrap_or("").to_owned()
    };
    let name =
        |line: &str| line.split_whitespace().find(|w| w.contains('_')).unwrap_or("").to_owned();
    let before = name(&selected_row(&driver));
    cluster = cluster.service("zzz_late", 1).service("aaa_early", 1);
    driver.send_deltas(cluster.deltas(2));
    assert_eq!(name(&selected_row(&driver)), before);
    driver.keys("O");
    assert_eq!(
        name(&selected_row(&driver)),
        before,
        "the selection should survive reversing the sort"
    );
}

#[test]
fn views_render_at_any_size() {
    let mut driver = with_events();
    for keys in ["1", "2", "3", "4", "5", "6", "7", "?", "<esc>:", "<esc>d", "<esc>1s"] {
        driver.keys(keys);
        for (width, height) in [(1, 1), (3, 2), (20, 5), (59, 15), (60, 16), (61, 17), (300, 100)] {
            driver.screen(width, height);
        }
    }
}

#[test]
fn tiny_screen_and_healthy_overview_match_snapshots() {
    insta::assert_snapshot!("tiny_50x5", Driver::new(&shop(), false).screen(50, 5));
    let healthy = Cluster::default().manager("m1").service("web", 2);
    insta::assert_snapshot!("calm_80x24", Driver::new(&healthy, false).screen(80, 24));
}

#[test]
fn clusters_view_and_header_summarize_several_clusters() {
    use skep::session::{ManagerStatus, Reachability, Transport};
    let open = |index, name: &str, production| skep::ui::OpenCluster {
        name: Some(name.into()),
        endpoint: format!("ssh://ops@{name}-1"),
        grant: skep::commands::write_grant(skep::cluster::grant::ClusterNo(index), false, false),
        production,
        ..skep::ui::OpenCluster::default()
    };
    let mut driver = Driver::with_clusters(vec![
        open(0, "prod", true),
        open(1, "staging", false),
        open(2, "lab", false),
    ]);
    let cluster = shop();
    driver.connect(0);
    let mut deltas = vec![skep::cluster::Delta::Cluster(cluster.info())];
    deltas.extend(cluster.deltas(1));
    driver.send_deltas(deltas);
    let line = |host: &str, node: Option<&str>, reach| ManagerStatus {
        endpoint: format!("ssh://ops@{host}"),
        transport: Transport::SshSocket,
        node: node.map(Into::into),
        reachability: reach,
    };
    let ms = std::time::Duration::from_millis;
    driver.send(Event::Managers(vec![
        line("prod-1", Some("id-of-mgr-1"), Reachability::InUse { round_trip: ms(12) }),
        line("prod-2", Some("id-of-mgr-2"), Reachability::Ready { round_trip: ms(31) }),
        line(
            "prod-9",
            None,
            Reachability::Unreachable {
                reason: "ssh: connect to host prod-9 port 22: No route to host".into(),
            },
        ),
    ]));
    let reason = "ssh://ops@lab-1: the host key is not known: run 'ssh ops@lab-1' once".to_owned();
    let wait = std::time::Duration::from_secs(4);
    let lost = ConnectionStatus::Lost {
        endpoint: "ssh://ops@lab-1".into(),
        reason,
        retry_in: wait,
        leaderless: None,
    };
    driver.send_to(2, Event::Connection(Generation(1), lost));
    driver.keys("8");
    assert_snapshots("clusters", &driver);
    // Each cluster's header mentions problems in the other clusters.
    driver.keys("<esc>]");
    assert!(
        driver.screen(120, 40).contains("✗ lab +1 "),
        "expected the worst cluster and a count of the rest"
    );
    driver.keys(":cluster prod<enter>2");
    assert!(driver.screen(80, 24).contains("PRODUCTION prod"));
    // Enter on a problem switches to the affected cluster.
    driver.keys("]8<tab><tab>j<enter>");
    assert!(driver.screen(120, 40).contains("PRODUCTION prod"), "{}", driver.screen(120, 40));
}

#[test]
fn production_requires_typing_the_name_for_every_plan() {
    let grant = skep::commands::write_grant(skep::cluster::grant::ClusterNo(0), false, true);
    let open = skep::ui::OpenCluster {
        name: Some("prod".into()),
        endpoint: "unix:///test.sock".into(),
        grant,
        production: true,
        ..skep::ui::OpenCluster::default()
    };
    let mut driver = Driver::with_clusters(vec![open]);
    driver.connect(0);
    let cluster = shop();
    let mut deltas = vec![skep::cluster::Delta::Cluster(cluster.info())];
    deltas.extend(cluster.deltas(1));
    driver.send_deltas(deltas);
    driver.keys("2/shop_api<enter>s5<enter>");
    driver.respond_with_documents(vec![document("shop_api", 3)]);
    driver.keys("y<enter>");
    let sent = |d: &Driver| d.effects.iter().any(is_write);
    assert!(!sent(&driver), "y alone should not confirm");
    driver.keys("<c-u>shop_api<enter>");
    assert!(sent(&driver), "{}", driver.screen(120, 40));
}

#[test]
fn stats_page_shows_the_cost_of_watching() {
    use skep::session::{RequestStats, Usage};
    let mut driver = Driver::new(&shop(), true);
    driver.keys(":stats<enter>");
    let requests_usage = |e: &Effect| matches!(e, Effect::Session(_, Command::Usage));
    assert!(driver.effects.iter().any(requests_usage), "usage should be requested");
    let ms = std::time::Duration::from_millis;
    let request_usage = |name, requests, bytes, time, interval| RequestStats {
        name,
        requests,
        bytes,
        time: ms(time),
        decoding: ms(time / 2),
        interval: ms(interval),
    };
    driver.send(Event::Usage(Box::new(Usage {
        share: 0.05,
        rate: Some(131_072.0),
        elapsed: ms(60_000),
        is_idle: true,
        events: 12,
        failures: 0,
        requests: 80,
        bytes: 900_000,
        queued: 3,
        stats: vec![
            request_usage("services, counted", 15, 180_000, 45, 5_000),
            request_usage("services", 0, 0, 0, 15_000),
            request_usage("all tasks", 1, 250_000_000, 1_900, 120_000),
        ],
    })));
    assert_snapshots("stats", &driver);
}

#[test]
fn task_filter_supports_substring_regex_fuzzy_and_negation() {
    let mut driver = Driver::new(&shop(), true);
    driver.keys("4");
    let count = |driver: &mut Driver, filter: &str| {
        driver.keys("/<c-u>");
        driver.keys(filter);
        driver.keys("<enter>");
        let screen = driver.screen(160, 50);
        let rows = screen.lines().filter(|l| l.starts_with('│'));
        rows.filter(|l| l.contains("shop_") || l.contains("edge_")).count()
    };
    let all = count(&mut driver, "");
    for (filter, found) in [
        ("shop_web", 6),
        ("WEB", 0),
        ("shop_web.3", 1),
        ("web.", 6),
        ("b.1", 2),
        ("node-4", 3),
        ("failed", 1),
        ("/web\\.[12]$/", 2),
        ("~spw3", 1),
        ("zzz", 0),
    ] {
        let shown = count(&mut driver, filter);
        assert_eq!(shown, found, "{filter}: {}", driver.screen(160, 50));
    }
    assert_eq!(count(&mut driver, "!shop_web"), all - 6);
}

#[test]
fn incremental_filter_matches_a_fresh_filter() {
    let mut cluster = shop();
    let rows = |d: &Driver| {
        let screen = d.screen(160, 60);
        let is_row = |l: &&str| l.starts_with('│') || l.starts_with('╭');
        let named =
            screen.lines().filter(is_row).filter(|l| l.contains("shop_") || l.contains("edge_"));
        named.map(str::to_owned).collect::<Vec<_>>()
    };
    let mut typed = Driver::new(&cluster, true);
    typed.keys("4H");
    let mut max_rows = 0;
    let mut list = 100;
    for text in crate::support::Sweep::Ordinary
        .one_in(3, ["shop_w", "api:1.8", "node-4", "task0000", "weird", "!run", "!weird"])
    {
        typed.keys("/<c-u>");
        // Change tasks between keystrokes and after the last one, so that they start
        // or stop matching.
        for index in 0..text.len() + 10 {
            let prefix = &text[..text.len().min(index + 1)];
            typed.keys(text.get(index..=index).unwrap_or(""));
            list += 1;
            let changed = list as usize * 3 % cluster.tasks.len();
            let task = &mut cluster.tasks[changed];
            task.err = if task.err.is_empty() { "a weird shop_w" } else { "" }.into();
            task.version += 1_000;
            typed.send_deltas(cluster.deltas(list));
            typed.advance_secs(2);
            let mut fresh = Driver::new(&cluster, true);
            fresh.now = typed.now;
            fresh.keys(&format!("4H/{prefix}"));
            fresh.advance_secs(0);
            // The cursor stays on its task, so it may be on another row.
            let unselected = |driver| rows(driver).join("\n").replace('›', " ");
            assert_eq!(unselected(&typed), unselected(&fresh), "{prefix}");
            max_rows = max_rows.max(rows(&typed).len());
        }
        typed.keys("<enter>");
    }
    assert!(max_rows > 5, "the filters should match some rows");
}

#[test]
fn both_tasks_of_a_start_first_update_are_listed() {
    let c = cluster().manager("m1").service("web", 2);
    let c = c.task(2, TaskState::Pending, "no suitable node", 9);
    let mut driver = Driver::new(&c, false);
    driver.keys("4");
    let screen = driver.screen(120, 40);
    let states: Vec<&str> = screen.lines().filter(|l| l.contains(" web.2 ")).collect();
    assert!(states.len() == 2 && states[0].contains("running"), "{screen}");
    assert!(states[1].contains("pending"), "{screen}");
}

/// A job's slots start at 0, so slot 0 must not be grouped by node.
#[test]
fn runs_of_job_slot_zero_share_one_row() {
    let mut c = cluster().manager("m1").node("n2").service("job", 2);
    c.last().mode = Mode::ReplicatedJob { concurrent: 1, total: 1 };
    c.tasks.truncate(1);
    let mut before = c.tasks[0].clone();
    c.tasks[0].slot = 0;
    before.id = "before".into();
    before.slot = 0;
    before.state = TaskState::Complete;
    before.desired = TaskState::Shutdown;
    before.node = c.nodes.iter().map(|n| n.id.clone()).find(|id| Some(id) != before.node.as_ref());
    c.tasks.push(before);
    let mut driver = Driver::new(&c, false);
    driver.keys("4H");
    let screen = driver.screen(120, 40);
    assert_eq!(screen.matches(" job.").count(), 1, "{screen}");
    assert!(screen.contains(" job.0 "), "{screen}");
}

#[test]
fn long_cluster_names_do_not_hide_a_lost_connection_in_the_header() {
    let open = |name: &str| skep::ui::OpenCluster {
        name: Some(name.into()),
        production: true,
        ..skep::ui::OpenCluster::default()
    };
    let mut driver = Driver::with_clusters(vec![
        open("production-us-east-virginia"),
        open("production-eu-west"),
    ]);
    driver.connect(0);
    driver.send_deltas(shop().deltas(1));
    for index in 0..2 {
        let reason = "no route".into();
        let wait = std::time::Duration::ZERO;
        let lost = ConnectionStatus::Lost {
            endpoint: "ssh://m".into(),
            reason,
            retry_in: wait,
            leaderless: None,
        };
        driver.send_to(index, Event::Connection(Generation(1), lost));
    }
    for width in 70..100 {
        let screen = driver.screen(width, 24);
        let header = screen.lines().next().unwrap();
        assert!(header.contains("PRODUCTION") && header.contains("✗ lost, data"), "{header}");
    }
}
