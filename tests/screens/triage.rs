//! The Problems view and the timeline, as used by an on-call engineer.

use skep::{
    cluster::{
        Delta, Entry, EntryCategory, EntryLevel, NodeState, Reachability, ServiceId, Subject,
        TaskState, UpdateState,
    },
    session::{Command, ConnectionStatus, Event, Generation, Outcome},
    triage::Quiet,
    ui::{Effect, FileEvent, Msg, OpenCluster, StartupOptions},
};

use crate::{
    cluster_fixture::{ago, cluster, shop},
    driver::Driver,
    views::document,
};

fn line<'s>(screen: &'s str, needle: &str) -> &'s str {
    screen.lines().find(|l| l.contains(needle)).unwrap_or_else(|| panic!("no {needle}:\n{screen}"))
}

fn session_commands(driver: &Driver) -> Vec<&Command> {
    let session = driver.effects.iter().filter_map(|e| match e {
        Effect::Session(_, command) => Some(command),
        _ => None,
    });
    session.collect()
}

#[test]
fn header_shows_an_unreachable_manager_at_80_columns() {
    let mut shop = shop();
    shop.nodes[1].manager.as_mut().unwrap().reachability = Reachability::Unreachable;
    let driver = Driver::new(&shop, false);
    let screen = driver.screen(80, 24);
    let header = screen.lines().next().unwrap();
    assert!(header.contains("managers 2/3"), "{header}");
}

#[test]
fn remedies_are_not_truncated() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("7z");
    let screen = driver.screen(80, 24);
    let from =
        screen.lines().position(|line| line.contains("Fix: ")).expect("a remedy should be shown");
    let to = screen
        .lines()
        .position(|line| line.contains(" details  "))
        .expect("evidence should be shown");
    let remedies: Vec<&str> = screen.lines().skip(from).take(to - from).collect();
    assert!(remedies.iter().all(|line| !line.contains('…')), "{screen}");
}

#[test]
fn problem_can_be_acknowledged_and_muted_until_the_mute_expires() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("7");
    let screen = driver.screen(120, 40);
    assert!(line(&screen, "›").contains("✗ critical") && line(&screen, "›").contains("shop_api"));
    driver.keys("a<enter>");
    let screen = driver.screen(120, 40);
    assert!(line(&screen, "– acked").contains("shop_api"));
    assert!(
        line(&screen, " ✗ ").contains("node-5"),
        "the problem strip should show the next problem"
    );
    let stored = session_commands(&driver).into_iter().rev().find_map(|c| match c {
        Command::Store(skep::state::Record::Muted(muted)) => Some(muted.clone()),
        _ => None,
    });
    assert_eq!(stored.unwrap()[0].quiet, Quiet::Acknowledged);
    // The cursor followed the problem to its new position, below the active problems.
    driver.keys("a");
    assert!(line(&driver.screen(120, 40), "›").contains("✗ critical"));
    driver.keys("m<enter>");
    assert!(line(&driver.screen(120, 40), "until").contains("15:03:12"));
    driver.keys("m");
    assert!(line(&driver.screen(120, 40), "›").contains("✗ critical"));
    driver.keys("m<c-u>8h<enter>");
    assert!(line(&driver.screen(120, 40), "until").contains("22:03:12"));
    driver.advance_secs(8 * 3_600 + 1);
    driver.send_deltas(Vec::new());
    assert!(line(&driver.screen(120, 40), "›").contains("✗ critical"));
}

/// The API fails because its database was scaled to zero, so `s` scales the database.
#[test]
fn scale_key_on_a_problem_targets_the_stopped_dependency() {
    let spec = |replicas: u64| -> std::sync::Arc<str> {
        format!(r#"{{"Mode":{{"Replicated":{{"Replicas":{replicas}}}}}}}"#).as_str().into()
    };
    let mut c = cluster().manager("m1").service("shop_db", 0).service("shop_api", 1);
    c = c.network("back", "10.0.1.0/24");
    c.last().wiring = skep::cluster::wiring::ContainerWiring::read(
        serde_json::json!({ "Env": ["DB_HOST=shop_db"] }),
    )
    .into();
    let db = &mut c.services[0];
    db.previous = Some(spec(1));
    db.spec = spec(0);
    db.updated = Some(ago(20));
    let task = &mut c.tasks[0];
    task.state = TaskState::Failed;
    task.desired = TaskState::Shutdown;
    task.since = Some(ago(15));
    task.err = "task: non-zero exit (1)".into();
    task.exit_code = Some(1);
    let mut driver = Driver::new(&c, false);
    driver.keys("7");
    let screen = driver.screen(120, 40);
    assert!(line(&screen, " Fix: ").contains("[s] scale shop_db to 1"), "{screen}");
    driver.keys("s");
    let mut db = document("shop_db", 0);
    db.spec["TaskTemplate"]["Networks"] = serde_json::json!([{ "Target": "id-of-back" }]);
    driver.respond_with_documents(vec![db]);
    insta::assert_snapshot!("scale_plan_has_the_earlier_count", driver.screen(80, 24));
}

#[test]
fn service_replacing_its_only_task_is_shown_as_updating_not_down() {
    let replacing = |failed: bool, age| {
        let mut c = cluster().manager("m1").service("web", 1);
        c = c.update(UpdateState::Updating, "update in progress");
        c.tasks.clear();
        if failed {
            c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", 1);
        }
        c.task(1, TaskState::Preparing, "", age)
    };
    for (failed, age, glyph) in
        [(false, 3, "◐"), (false, 60, "◐"), (false, 150, "✗"), (true, 3, "✗")]
    {
        let mut driver = Driver::new(&replacing(failed, age), false);
        driver.keys("2");
        let screen = driver.screen(120, 40);
        assert!(line(&screen, " web ").contains(glyph), "{failed} {age}\n{screen}");
    }
}

#[test]
fn problem_shows_the_last_log_lines_of_the_failed_task() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("7");
    driver.advance_secs(1);
    let reads = driver.respond_with_log(&["java.lang.OutOfMemoryError\x1b[2J"]);
    assert_eq!(reads, 1, "the log should be requested only once");
    let screen = driver.screen(120, 40);
    assert!(line(&screen, "OutOfMemoryError").contains(" log "));
}

#[test]
fn read_only_mode_hides_the_keys_of_steps_that_write() {
    let offers = |read_only| {
        let mut driver = Driver::new(&shop(), read_only);
        driver.keys("7");
        driver.screen(120, 40)
    };
    assert!(offers(false).contains("[r] roll back"));
    let screen = offers(true);
    assert!(
        !screen.contains("rollback")
            && !screen.contains("[r] roll back")
            && screen.contains("[l] read")
    );
}

#[test]
fn task_that_was_starting_before_a_suspension_is_judged_only_after_it_is_read_again() {
    let mut driver = Driver::new(&shop(), true);
    let mut cluster = shop();
    let task = cluster.tasks.iter_mut().find(|t| t.service.as_str() == "id-of-shop_db").unwrap();
    task.version += 1_000;
    task.state = TaskState::Assigned;
    task.created = Some(driver.now);
    task.since = Some(driver.now);
    driver.send_deltas(cluster.deltas(9));
    let is_reported = |driver: &mut Driver| {
        driver.send_deltas(Vec::new());
        driver.advance_secs(1);
        driver.app.cluster().problems().iter().any(|problem| &*problem.object == "shop_db")
    };
    assert!(!is_reported(&mut driver));

    driver.holds_refreshes = true;
    driver.suspend_for_secs(45);
    assert!(!is_reported(&mut driver), "the first response doesn't include the task");

    driver.send(driver.refresh_request().unwrap().reply(Ok(())));
    assert!(is_reported(&mut driver), "the task is really stuck");
}

#[test]
fn stale_data_does_not_become_a_problem_while_disconnected() {
    let mut driver = Driver::new(&shop(), true);
    driver.keys("7");
    let mut cluster = shop();
    let index = cluster.tasks.iter().position(|t| t.service.as_str() == "id-of-shop_db").unwrap();
    let mut fresh = cluster.tasks[index].clone();
    fresh.version += 1_000;
    fresh.state = TaskState::Preparing;
    fresh.created = Some(driver.now);
    fresh.since = Some(driver.now);
    cluster.tasks[index] = fresh;
    driver.send_deltas(cluster.deltas(9));
    driver.advance_secs(1);
    let before = driver.screen(120, 40);
    assert!(!before.contains("shop_db 0/1"), "a new task should get time to start:\n{before}");
    let endpoint = "unix:///test.sock".to_owned();
    let wait = std::time::Duration::from_secs(5);
    driver.send(Event::Connection(
        Generation(1),
        ConnectionStatus::Lost {
            endpoint,
            reason: "gone".into(),
            retry_in: wait,
            leaderless: None,
        },
    ));
    driver.advance_secs(600);
    let lost = driver.screen(120, 40);
    assert!(!lost.contains("shop_db 0/1"), "{lost}");
    // The task is still preparing after the reconnect, so now it is a problem.
    driver.connect(0);
    driver.send_deltas(cluster.deltas(10));
    let reconnected = driver.screen(120, 40);
    assert!(reconnected.contains("shop_db 0/1"), "{reconnected}");
}

#[test]
fn blast_radius_page_matches_snapshots_and_requires_a_node() {
    let mut driver = Driver::new(&shop(), true);
    driver.keys("3/mgr-2<enter>b");
    for (width, height) in [(80, 24), (120, 40)] {
        insta::assert_snapshot!(format!("blast_{width}x{height}"), driver.screen(width, height));
    }
    driver.keys("<esc>1b");
    assert!(driver.screen(120, 40).contains("No node is selected"));
}

fn entry(secs: i64, name: &str, text: &str, gravity: EntryLevel, meaning: EntryCategory) -> Entry {
    Entry {
        seq: 0,
        kept: true,
        at: ago(secs),
        kind: "node".into(),
        name: name.into(),
        text: text.into(),
        subject: Subject::Node(format!("id-of-{name}").as_str().into()),
        gravity,
        meaning,
        who: None,
        state: None,
    }
}

#[test]
fn timeline_includes_stored_history_and_can_be_filtered() {
    let mut driver = Driver::new(&shop(), true);
    let history = vec![
        entry(7_200, "mgr-2", "ready → down", EntryLevel::Bad, EntryCategory::NodeLost),
        entry(7_000, "mgr-2", "down → ready", EntryLevel::Good, EntryCategory::NodeBack),
    ];
    driver.send(Event::History(history, Vec::new()));
    driver.keys("5");
    let screen = driver.screen(120, 40);
    assert!(line(&screen, "12:03:12").contains("ready → down"));
    assert!(line(&screen, "failures in the last 2h").contains("4 failures"));
    // Filter by time range, severity, object and kind.
    driver.keys(">>");
    assert!(
        driver.screen(120, 40).contains("12:03:12"),
        "the 6h range should include a 2h-old event"
    );
    driver.keys(">");
    assert!(
        !driver.screen(120, 40).contains("12:03:12"),
        "the 1h range should exclude a 2h-old event"
    );
    driver.keys("<<<");
    driver.keys("VV");
    let screen = driver.screen(120, 40);
    assert!(screen.contains("failures only") && !screen.contains("down → ready"));
    driver.keys("<esc>gT");
    let screen = driver.screen(120, 40);
    assert!(screen.contains("only mgr-2") && !screen.contains("shop_api.1"));
    driver.keys("<esc>GS");
    let screen = driver.screen(120, 40);
    assert!(screen.contains("only kind task") && !screen.contains("12:03:12"));
    driver.keys("<esc>");
    assert!(driver.screen(120, 40).contains("12:03:12"));
}

#[test]
fn applied_action_appears_in_the_timeline_with_its_user() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_web<enter>s7<enter>");
    driver.respond_with_documents(vec![document("shop_web", 6)]);
    driver.keys("y5");
    assert!(!driver.screen(120, 40).contains("6 → 7 by tester"), "the outcome is not known yet");
    let accepted = Outcome::Applied { version: 9, warnings: Vec::new() };
    driver.send(Event::Outcome(ServiceId::from("id-of-shop_web").into(), Box::new(accepted)));
    let screen = driver.screen(120, 40);
    assert!(line(&screen, "action").contains("scale shop_web 6 → 7 by tester"));
    assert!(
        !session_commands(&driver)
            .iter()
            .any(|c| matches!(c, Command::Store(skep::state::Record::Entries(entries, _))
            if entries.iter().any(|e| e.meaning == EntryCategory::Action))),
        "actions are already in the audit file and should not be stored twice"
    );
}

fn written(driver: &Driver) -> Option<(std::path::PathBuf, String, bool)> {
    driver.effects.iter().find_map(|e| match e {
        Effect::Write { path, text, create_new: fresh, .. } => {
            Some((path.clone(), text.clone(), *fresh))
        }
        _ => None,
    })
}

/// Starts the UI with a working directory inside the user's home directory.
fn with_working_dir(read_only: bool) -> Driver {
    let dir = "/home/ann/incidents/2026-11-21 checkout down".into();
    let opening = StartupOptions {
        working_dir: dir,
        home: Some("/home/ann".into()),
        ..StartupOptions::default()
    };
    let open = OpenCluster {
        endpoint: "unix:///test.sock".into(),
        grant: skep::commands::write_grant(skep::cluster::grant::ClusterNo(0), read_only, false),
        ..OpenCluster::default()
    };
    let mut driver = Driver::with_options(opening, vec![open]);
    driver.connect(0);
    let mut deltas = vec![Delta::Cluster(shop().info())];
    deltas.extend(shop().deltas(1));
    driver.send_deltas(deltas);
    driver
}

#[test]
fn incident_report_is_written_to_a_new_file() {
    let mut driver = with_working_dir(true);
    driver.keys("R");
    assert!(written(&driver).is_none(), "the report should wait for the log");
    assert!(driver.screen(80, 24).contains("Reading logs and nodes for the report…"));
    driver.respond_with_log(&["out of memory"]);
    let (path, text, fresh) = written(&driver).unwrap();
    let name = "incident-test_sock-20261121T140312Z.md";
    let dir = std::path::Path::new("/home/ann/incidents/2026-11-21 checkout down");
    assert_eq!(path, dir.join(name));
    assert!(fresh);
    assert!(
        !driver.screen(80, 24).contains("Saved a report"),
        "success should be reported only after the write"
    );
    let done = driver.effects.iter().find_map(|e| match e {
        Effect::Write { success_message: done, .. } => Some(done.clone()),
        _ => None,
    });
    driver.app.update(Msg::File(FileEvent::Written(done.unwrap())), driver.now);
    // The full path is shown, wrapped onto a second line if necessary.
    let screen = driver.screen(80, 24);
    let shown: String =
        screen.lines().rev().skip(1).take(2).collect::<Vec<_>>().into_iter().rev().collect();
    let shown = shown.split_whitespace().collect::<Vec<_>>().join(" ");
    let expected =
        format!("Saved a report of the last hour to ~/incidents/2026-11-21 checkout down/{name}");
    assert_eq!(shown, expected, "{screen}");
    // Once the user has had time to read the message, the next key dismisses it.
    driver.advance_secs(1);
    driver.keys("j");
    assert!(!driver.screen(80, 24).contains("the last hour"), "{}", driver.screen(80, 24));
    for expected_text in [
        "# Incident report",
        "### critical: shop\\_api's update is paused (2/3 running)",
        "- next step: ",
        "- last log lines of shop\\_api.1:\n  - 14:03:00Z `out of memory`",
        "## Timeline",
    ] {
        assert!(text.contains(expected_text), "{expected_text}:\n{text}");
    }
}

#[test]
fn slow_log_does_not_block_the_report() {
    let mut driver = with_working_dir(true);
    driver.keys("R");
    driver.advance_secs(4);
    assert!(written(&driver).is_none());
    driver.keys("R");
    driver.advance_secs(12);
    let (_, text, _) = written(&driver).unwrap();
    assert!(text.contains("- logs of shop\\_api.1 are unavailable"), "{text}");
    let reports = driver.effects.iter().filter(|e| matches!(e, Effect::Write { .. })).count();
    assert_eq!(reports, 1);
}

#[test]
fn new_timeline_entries_are_stored_exactly_once() {
    let mut driver = Driver::new(&shop(), true);
    let mut cluster = shop();
    for secs in 1..=3 {
        cluster.nodes[1].version += 1;
        cluster.nodes[1].labels = vec![("x".into(), secs.to_string().as_str().into())];
        driver.send_deltas(cluster.deltas(10 + secs));
        driver.advance_secs(1);
    }
    let stored: Vec<Entry> = session_commands(&driver)
        .into_iter()
        .filter_map(|c| match c {
            Command::Store(skep::state::Record::Entries(entries, _)) => Some(entries.clone()),
            _ => None,
        })
        .flatten()
        .collect();
    let mut unique: Vec<_> = stored.iter().map(|e| (e.at, e.text.clone())).collect();
    unique.dedup();
    assert_eq!(unique.len(), stored.len());
    assert!(!stored.is_empty() && stored.iter().all(|e| e.gravity != EntryLevel::Quiet));
}

/// Returns the shop fixture after its down node recovered while the Problems view was closed.
fn with_resolved_problem() -> (Driver, crate::cluster_fixture::Cluster) {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("7");
    driver.screen(80, 24);
    // The node's problem is selected at the time it is resolved.
    driver.keys("j");
    assert!(line(&driver.screen(80, 24), "›").contains("node-5"));
    driver.keys("<esc>");
    let c = recover_node(&mut driver);
    (driver, c)
}

/// Reports that node-5, the down node of the shop fixture, is ready again.
fn recover_node(driver: &mut Driver) -> crate::cluster_fixture::Cluster {
    let mut c = shop();
    for node in c.nodes.iter_mut().filter(|n| &*n.hostname == "node-5") {
        node.version += 1_000;
        node.state = NodeState::Ready;
    }
    driver.send_deltas(c.deltas(2));
    driver.advance_secs(2);
    c
}

#[test]
fn problems_view_selects_the_worst_and_lists_resolved_problems_last() {
    let (mut driver, mut c) = with_resolved_problem();
    driver.keys("7");
    let screen = driver.screen(80, 24);
    assert!(line(&screen, "›").contains("✗ critical"), "{screen}");
    driver.keys("G");
    let screen = driver.screen(80, 24);
    assert!(line(&screen, "›").contains("✓ resolved"), "{screen}");
    assert!(driver.screen(120, 40).contains("1 resolved)"), "the title should count resolved rows");
    assert!(
        !screen.contains(" Next: ") && line(&screen, " Resolved ").contains("2s ago"),
        "{screen}"
    );
    // Reopening the view from the Overview selects the worst problem again.
    driver.keys("17");
    assert!(line(&driver.screen(80, 24), "›").contains("✗ critical"));
    // The resolved problem disappears when its node is removed.
    c.nodes.retain(|n| &*n.hostname != "node-5");
    driver.send_deltas(c.deltas(3));
    driver.advance_secs(2);
    let screen = driver.screen(160, 50);
    assert!(!screen.contains("✓ resolved"), "{screen}");
}

#[test]
fn selection_moves_to_the_worst_problem_when_its_own_is_resolved() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("7j");
    assert!(line(&driver.screen(80, 24), "›").contains("node-5"));
    recover_node(&mut driver);
    let worst = line(&driver.screen(80, 24), "✗ critical").to_owned();
    assert!(line(&driver.screen(80, 24), "›").contains(worst.trim_matches('│')), "{worst}");
    // A resolved problem that the user selects stays selected. `7` returns to the worst one.
    driver.keys("G");
    driver.advance_secs(2);
    assert!(line(&driver.screen(80, 24), "›").contains("✓ resolved"));
    driver.keys("7");
    assert!(line(&driver.screen(80, 24), "›").contains("✗ critical"));
}

#[test]
fn problem_strip_and_its_key_work_on_a_details_page() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2d");
    let screen = driver.screen(80, 24);
    assert!(screen.lines().nth(1).unwrap().contains("✗ shop_api: exit 137"), "{screen}");
    assert!(screen.contains("╭ service "), "{screen}");
    driver.keys("7");
    assert!(driver.screen(80, 24).contains("╭ Problems "));
}

#[test]
fn tab_scrolls_the_detail_of_a_problem_and_z_enlarges_it() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("7");
    let screen = driver.screen(80, 24);
    assert!(line(&screen, "more lines").contains("Tab to focus, z to zoom"), "{screen}");
    let last = |screen: &str| screen.lines().rev().nth(2).unwrap().to_owned();
    driver.keys("<tab>");
    let above = driver.screen(80, 24);
    assert!(above.contains("Problems") && above.contains("lines 1–"), "{above}");
    driver.keys("G");
    let below = driver.screen(80, 24);
    assert_ne!(last(&above), last(&below), "the details should scroll:\n{below}");
    assert!(
        line(&below, "✗ critical").contains("shop_api"),
        "the selection should not move:\n{below}"
    );
    driver.keys("<tab>j");
    assert!(
        line(&driver.screen(80, 24), "›").contains("node-5"),
        "focus should return to the list"
    );
    driver.keys("kz");
    let large = driver.screen(80, 24);
    assert!(
        large.contains("same error each time") && !large.contains("STATE"),
        "the details should fill the screen:\n{large}"
    );
    driver.keys("<esc>");
    assert!(driver.screen(80, 24).contains("STATE"));
    for key in ["z", "z", "<tab>", "<s-tab>", "<tab>"] {
        driver.keys(key);
        assert!(
            !driver.screen(80, 24).contains("(Tab)"),
            "{key} should not leave the Problems view"
        );
    }
}

/// Returns a cluster whose services have long, similar names.
fn long_names() -> crate::cluster_fixture::Cluster {
    let mut c = cluster().manager("mgr-1").manager("mgr-2").manager("mgr-3").node("node-4");
    for name in ["checkout-api", "checkout-web", "checkout-worker", "payments-api"] {
        c = c.service(&format!("ecommerce-production_{name}-eu"), 2);
        c.last().image =
            "registry.example.com:5000/ecommerce/storefront-with-a-long-name:1.8".into();
    }
    let worker_id = "id-of-ecommerce-production_checkout-worker-eu";
    c.tasks.retain(|t| t.service.as_str() != worker_id);
    let index = c.services.iter().position(|s| s.id.as_str() == worker_id).unwrap();
    let worker = c.services.remove(index);
    c.services.push(worker);
    for slot in 1..=2 {
        for age in [10, 20, 30, 40] {
            c = c.task(
                slot,
                TaskState::Failed,
                "task: non-zero exit (3)",
                age + i64::try_from(slot).unwrap(),
            );
        }
    }
    c
}

#[test]
fn long_names_stay_distinguishable_on_a_small_screen() {
    let mut driver = Driver::new(&long_names(), true);
    for (keys, width, height) in [("2", 80, 24), ("4", 80, 24), ("1", 120, 40), ("1", 160, 50)] {
        driver.keys(keys);
        let screen = driver.screen(width, height);
        for name in ["checkout-api", "checkout-web", "checkout-worker", "payments-api"] {
            assert!(screen.contains(&format!("{name}-eu")), "{name}\n{screen}");
        }
    }
}

#[test]
fn narrow_problem_row_shows_the_short_form_of_the_cause() {
    let mut driver = Driver::new(&long_names(), true);
    driver.keys("7");
    let screen = driver.screen(80, 24);
    let row = line(&screen, "✗ critical");
    assert!(row.contains("checkout-worker-eu is crash-looping: exit 3, 8+ failures"), "{screen}");
    let wide = driver.screen(200, 60);
    let row = line(&wide, "✗ critical");
    assert!(row.contains("is crash-looping (0/2 running): exit 3, 8+ failures"), "{wide}");
}

#[test]
fn long_name_is_not_truncated_when_there_is_space() {
    let name = format!("acme-corp-product-{}", "x".repeat(43));
    let cluster = shop().service(&name, 1);
    let mut driver = Driver::new(&cluster, false);
    driver.keys("2");
    let screen = driver.screen(160, 50);
    assert!(screen.contains(&name), "{screen}");
}

/// The last node list has one healthy manager out of three, and then updates stop. The header and
/// the findings must agree.
#[test]
fn swarm_that_stops_responding_without_a_majority_reports_quorum_lost() {
    let mut c = cluster().manager("m1").manager("m2").manager("m3").service("web", 1);
    c.nodes[2].state = NodeState::Down;
    let mut driver = Driver::new(&c, false);
    driver.advance_secs(1);
    assert!(driver.screen(120, 40).contains("quorum at risk"));
    c.nodes[1].manager.as_mut().unwrap().reachability = Reachability::Unreachable;
    c.nodes[1].version += 100;
    driver.send_deltas(vec![Delta::Nodes(c.nodes.clone())]);
    driver.advance_secs(1);
    assert!(driver.screen(120, 40).contains("managers 1/3"));
    driver.advance_secs(8);
    let screen = driver.screen(120, 40);
    assert!(screen.contains("silent") && screen.contains("quorum lost"), "{screen}");
}

#[test]
fn slot_shows_its_last_failure_until_the_replacement_has_stayed_up() {
    for (state, age, is_shown) in [
        (TaskState::Ready, 1, true),
        (TaskState::Running, 5, true),
        (TaskState::Running, 600, false),
    ] {
        let mut c = cluster().manager("m1").service("web", 1);
        c.tasks.clear();
        c = c
            .task(1, TaskState::Failed, "task: non-zero exit (3)", age + 5)
            .task(1, state, "", age);
        let mut driver = Driver::new(&c, false);
        driver.keys("4");
        let screen = driver.screen(120, 24);
        assert_eq!(line(&screen, "web.1").contains("exit (3)"), is_shown, "{screen}");
    }
}
