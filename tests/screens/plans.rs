//! How plans are confirmed, and which objects an action applies to.

use crossterm::event::{KeyCode, KeyEvent, KeyEventKind, KeyModifiers};
use serde_json::json;
use skep::{
    action::plan::Document,
    cluster::{Availability, ClusterInfo, Delta, Reachability, TaskState, UpdateState},
    session::Command,
    ui::{Effect, Msg},
};

use crate::{
    cluster_fixture::{Cluster, cluster, shop},
    driver::Driver,
};

fn document(name: &str) -> Document {
    Document::from_service(&json!({
        "ID": format!("id-of-{name}"), "Version": { "Index": 42 },
        "Spec": { "Name": name, "TaskTemplate": { "ContainerSpec": { "Image": "api:1.8" } },
            "Mode": { "Replicated": { "Replicas": 3 } } },
    }))
    .unwrap()
}

fn with_plan() -> Driver {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>f");
    driver.respond_with_documents(vec![document("shop_api")]);
    assert!(driver.screen(120, 40).contains("Plan: restart shop_api"));
    driver.app.mark_drawn(driver.now);
    driver
}

fn sent(driver: &Driver) -> bool {
    driver.effects.iter().any(|e| matches!(e, Effect::Session(_, Command::Apply(_))))
}

fn advance_ms(driver: &mut Driver, ms: i64) {
    driver.now = driver.now.add_nanos(ms * 1_000_000);
}

fn y() -> KeyEvent {
    KeyEvent::new(KeyCode::Char('y'), KeyModifiers::NONE)
}

#[test]
fn y_is_ignored_until_the_plan_has_been_visible_long_enough() {
    let mut driver = with_plan();
    advance_ms(&mut driver, 30);
    driver.press(y());
    assert!(!sent(&driver), "a typed-ahead y should not confirm");
    assert!(
        driver.screen(120, 40).contains("Review it, then press y"),
        "{}",
        driver.screen(120, 40)
    );
    advance_ms(&mut driver, 399);
    driver.press(y());
    assert!(!sent(&driver), "each y should restart the delay");
    advance_ms(&mut driver, 400);
    driver.press(y());
    assert!(sent(&driver));
}

/// The hint matters because the keys after Esc go to the place that it names.
#[test]
fn plan_footer_shows_where_esc_goes() {
    let driver = with_plan();
    assert!(driver.screen(120, 40).contains("Esc cancel"));
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>s5<enter>");
    driver.respond_with_documents(vec![document("shop_api")]);
    let screen = driver.screen(120, 40);
    assert!(screen.contains("Esc back to the prompt"), "{screen}");
    driver.keys("<esc>");
    assert!(driver.screen(120, 40).contains("replicas: 5"));
}

#[test]
fn held_key_does_not_confirm() {
    let mut driver = with_plan();
    for _ in 0..200 {
        driver.press(y());
        advance_ms(&mut driver, 33);
    }
    assert!(!sent(&driver));
    // The key was already held before the plan appeared.
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>f");
    driver.press(y());
    advance_ms(&mut driver, 300);
    driver.respond_with_documents(vec![document("shop_api")]);
    driver.app.mark_drawn(driver.now.add_nanos(-200_000_000));
    advance_ms(&mut driver, 90);
    driver.press(y());
    assert!(!sent(&driver));
    // The terminal reports the key as a repeat.
    advance_ms(&mut driver, 5_000);
    driver.press(KeyEvent { kind: KeyEventKind::Repeat, ..y() });
    assert!(!sent(&driver));
}

#[test]
fn modified_or_pasted_y_does_not_confirm() {
    let mut driver = with_plan();
    for modifiers in [KeyModifiers::CONTROL, KeyModifiers::ALT, KeyModifiers::SHIFT] {
        advance_ms(&mut driver, 5_000);
        driver.press(KeyEvent::new(KeyCode::Char('y'), modifiers));
        assert!(!sent(&driver), "{modifiers:?}");
    }
    advance_ms(&mut driver, 5_000);
    driver.effects.extend(driver.app.update(Msg::Paste("y".into()), driver.now));
    assert!(!sent(&driver), "a pasted y should not confirm");
    advance_ms(&mut driver, 5_000);
    driver.press(y());
    assert!(sent(&driver));
}

#[test]
fn plan_cannot_be_confirmed_before_it_is_drawn() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>f");
    driver.respond_with_documents(vec![document("shop_api")]);
    advance_ms(&mut driver, 5_000);
    driver.press(y());
    assert!(!sent(&driver), "a slow terminal may not have shown the plan yet");
}

/// Returns the IDs in the most recent request for documents.
fn requested_ids(driver: &Driver) -> Vec<String> {
    driver.documents_request().into_iter().flatten().map(|t| t.id().to_owned()).collect()
}

fn three_services() -> Cluster {
    cluster().manager("m1").node("n2").service("api", 2).service("db", 1).service("web", 2)
}

#[test]
fn actions_ignore_marked_rows_hidden_by_a_filter() {
    let mut driver = Driver::new(&three_services(), false);
    driver.keys("2/api<enter><space>/<c-u>web<enter>");
    assert!(driver.screen(120, 40).contains("1 marked but hidden"), "{}", driver.screen(120, 40));
    driver.keys("f");
    assert_eq!(requested_ids(&driver), ["id-of-web"]);
    // Describe and logs use the same target as a write would.
    driver.keys("<esc>d");
    assert!(driver.screen(120, 40).contains("service web"));
    driver.keys("<esc>l");
    assert!(driver.screen(120, 40).contains("Logs of web"), "{}", driver.screen(120, 40));
    // The same applies to nodes.
    let mut driver = Driver::new(&three_services(), false);
    driver.keys("3/n2<enter><space>/<c-u>m1<enter>D");
    assert_eq!(requested_ids(&driver), ["id-of-m1"]);
}

#[test]
fn marks_apply_only_to_the_focused_pane() {
    let mut driver = Driver::new(&three_services(), false);
    // In the Overview, mark a service, then select a task of a different service.
    driver.keys("1<home><space><tab><tab><tab><end>");
    driver.keys("f");
    assert_eq!(requested_ids(&driver), ["id-of-web"], "{}", driver.screen(120, 40));
}

/// Tasks from one drained node can't move to the other.
#[test]
fn draining_several_nodes_reports_their_combined_impact() {
    let mut c = cluster().manager("m1").node("n2").node("n3").service("db", 2);
    c.last().constraints = vec!["node.role==worker".into()];
    let nodes: Vec<_> = c.nodes[1..].iter().map(|node| node.id.clone()).collect();
    for (task, node) in c.tasks.iter_mut().zip(&nodes) {
        task.node = Some(node.clone());
        std::sync::Arc::make_mut(&mut task.spec).constraints = vec!["node.role==worker".into()];
    }
    let mut driver = Driver::new(&c, false);
    driver.keys("3/n<enter><home><space><space>D");
    let document = |(id, name): (&skep::cluster::NodeId, &str)| {
        let spec = json!({ "Role": "worker", "Availability": "active" });
        let description = json!({ "Hostname": name });
        let node = json!({ "ID": id.as_str(), "Version": { "Index": 7 }, "Spec": spec, "Description": description });
        Document::from_node(&node).unwrap()
    };
    driver.respond_with_documents(nodes.iter().zip(["n2", "n3"]).map(document).collect());
    let screen = driver.screen(120, 40);
    assert_eq!(screen.matches("db goes down because").count(), 1, "{screen}");
    assert!(!screen.contains("up with fewer replicas"), "{screen}");
}

#[test]
fn prompt_and_plan_name_all_marked_services() {
    let mut driver = Driver::new(&three_services(), false);
    driver.keys("2<home><space><space>s");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("Scale 2 services") && screen.contains("api, db"), "{screen}");
    driver.keys("4<enter>");
    assert_eq!(requested_ids(&driver), ["id-of-api", "id-of-db"]);
    driver.respond_with_documents(vec![document("api"), document("db")]);
    let screen = driver.screen(80, 24);
    assert!(screen.contains("db, api stay up"), "{screen}");
    // The cursor has moved on to web, which is not one of the two marked services.
    driver.keys("<esc><esc>d");
    assert!(driver.screen(120, 40).contains("2 rows are marked"), "{}", driver.screen(120, 40));
    driver.keys("kd");
    assert!(driver.screen(120, 40).contains("service db"));
    driver.keys("<esc>l");
    assert!(driver.screen(120, 40).contains("Logs of 2 services"));
}

#[test]
fn esc_clears_the_filter_before_the_marks() {
    let mut driver = Driver::new(&three_services(), false);
    driver.keys("2/web<enter><space><esc>");
    let screen = driver.screen(120, 40);
    assert!(
        screen.contains("marked") && screen.contains(" db "),
        "the mark should remain: {screen}"
    );
    driver.keys("<esc>");
    assert!(!driver.screen(120, 40).contains("marked"));
}

const DIGEST: &str = "sha256:0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

#[test]
fn long_image_scrolls_in_the_prompt_and_the_diff_shows_the_changed_part() {
    let long = "registry.example.org:5000/team/of/the/shop/some/service/api";
    let mut cluster = three_services();
    cluster.services[0].image = format!("{long}:1.8@{DIGEST}").as_str().into();
    let mut driver = Driver::new(&cluster, false);
    driver.keys("2<home>u");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("api:1.8▏"), "the digest should be left out: {screen}");
    driver.keys(&format!("<end>@{DIGEST}"));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("89abcdef▏"), "the end of the image should be visible: {screen}");
    // Move left over the digest to the tag. The cursor stays visible.
    for _ in 0..=DIGEST.len() {
        driver.press(KeyEvent::new(KeyCode::Left, KeyModifiers::NONE));
    }
    let screen = driver.screen(80, 24);
    assert!(screen.contains("api:1.8▏@sha256:"), "{screen}");
    driver.press(KeyEvent::new(KeyCode::Backspace, KeyModifiers::NONE));
    driver.keys("9");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("digest belongs to the old tag"), "{screen}");
    driver.keys("<enter>");
    let mut response = document("api");
    response.spec["TaskTemplate"]["ContainerSpec"]["Image"] = format!("{long}:1.8@{DIGEST}").into();
    driver.respond_with_documents(vec![response]);
    let screen = driver.screen(80, 24);
    assert!(screen.contains("is removed because it would keep the"), "{screen}");
    driver.keys("x");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("- Image: …") && screen.contains("/api:1.9 "), "{screen}");
    assert!(screen.contains("/api:1.8@sha256:0123"), "{screen}");
}

#[test]
fn image_with_an_invalid_digest_is_rejected() {
    let mut driver = Driver::new(&three_services(), false);
    driver.keys("2<home>uapi:1.9@sha256:0123<enter>");
    driver.respond_with_documents(vec![document("api")]);
    let screen = driver.screen(120, 40);
    assert!(screen.contains("invalid digest") && !screen.contains("Plan:"), "{screen}");
}

#[test]
fn ambiguous_hostname_requires_a_node_id() {
    let mut c = cluster().manager("m1").node("n2").node("n3");
    c.nodes[2].hostname = "n2".into();
    let mut driver = Driver::new(&c, false);
    driver.keys(":drain n2<enter>");
    assert!(requested_ids(&driver).is_empty(), "{}", driver.screen(120, 40));
    let mut driver = Driver::new(&c, false);
    driver.keys(":drain id-of-n3<enter>");
    assert_eq!(requested_ids(&driver), ["id-of-n3"]);
    assert!(driver.screen(120, 40).contains("drain n2 (id-of-n3)"));
}

#[test]
fn selection_stays_on_the_acted_on_row_when_another_row_sorts_above_it() {
    let mut c = cluster().manager("m1").service("pa", 1).task(1, TaskState::Running, "", 900);
    c = c.service("udp", 1).task(1, TaskState::Running, "", 900);
    let mut driver = Driver::new(&c, false);
    driver.keys("2/pa<enter>");
    let row = |driver: &Driver| {
        let screen = driver.screen(120, 40);
        screen.lines().find(|l| l.contains('›')).map(str::to_owned).unwrap_or_default()
    };
    assert!(row(&driver).contains("pa "), "{}", row(&driver));
    driver.keys("f");
    driver.respond_with_documents(vec![document("pa")]);
    driver.keys("<esc>");
    // The other service now matches the filter through its update state, and sorts first.
    c.last().name = "a-udp".into();
    c.last().update = c.clone().update(UpdateState::Paused, "update paused").last().update.clone();
    driver.send_deltas(c.deltas(2));
    driver.advance_secs(2);
    let screen = driver.screen(120, 40);
    assert!(screen.contains("a-udp"), "{screen}");
    assert!(row(&driver).contains("pa  "), "{screen}");
}

/// A stack can have more rejections than fit on a line, so the rest are counted.
#[test]
fn many_rejections_are_summarized_in_one_line() {
    let mut driver = Driver::new(&three_services(), false);
    driver.keys("2<home><space><space><space>r");
    for name in ["api", "db", "web"] {
        driver.respond_with_history(document(name), Vec::new());
    }
    let screen = driver.screen(120, 40);
    assert!(screen.contains("api: ") || screen.contains("api has"), "{screen}");
    assert!(screen.contains("; and 1 more"), "{screen}");
}

/// The plan was made for the original Swarm and must not be applied to the new one.
#[test]
fn plan_is_discarded_when_the_endpoint_switches_swarms() {
    let mut driver = with_plan();
    let other = ClusterInfo { id: "another".into(), ..shop().info() };
    driver.send_deltas(vec![Delta::Cluster(other)]);
    let screen = driver.screen(120, 40);
    assert!(!screen.contains("Plan:"), "{screen}");
    assert!(screen.contains("Now connected to a different Swarm"), "{screen}");
    driver.app.mark_drawn(driver.now);
    advance_ms(&mut driver, 5_000);
    driver.press(y());
    assert!(!sent(&driver));
}

#[test]
fn long_command_is_wrapped_not_truncated() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>u<c-u>");
    let image = format!("registry/{}:end", "a".repeat(200));
    driver.keys(&format!("{image}<enter>"));
    driver.respond_with_documents(vec![document("shop_api")]);
    let screen = driver.screen(80, 40);
    let text: String = screen.chars().filter(|c| !c.is_whitespace() && *c != '│').collect();
    assert!(text.contains(&format!("--image{image}shop_api")), "{screen}");
}

/// Someone else labels the node while the prompt is open. Only the user's own edits are applied.
#[test]
fn label_edit_preserves_concurrent_changes() {
    let mut cluster = cluster().manager("m1").node("n2");
    cluster.nodes[1].labels = vec![("x".into(), "1".into()), ("old".into(), "1".into())];
    let mut driver = Driver::new(&cluster, false);
    driver.keys("3/n2<enter>t<end><c-w><c-w>x=1 y=1<enter>");
    let node = json!({ "ID": "id-of-n2", "Version": { "Index": 9 }, "Description": { "Hostname": "n2" },
        "Spec": { "Role": "worker", "Availability": "active",
            "Labels": { "x": "2", "disk": "ssd", "old": "1" } } });
    driver.respond_with_documents(vec![Document::from_node(&node).unwrap()]);
    let screen = driver.screen(120, 40);
    assert!(screen.contains("--label-rm old --label-add y=1 n2"), "{screen}");
    assert!(!screen.contains("- x") && !screen.contains("-   x"), "{screen}");
}

/// Pressing Enter must not overwrite a newer value with the prompt's stale default.
#[test]
fn prompt_warns_when_the_value_changed_concurrently() {
    let mut cluster = three_services();
    let mut driver = Driver::new(&cluster, false);
    driver.keys("2/web<enter>s");
    cluster.last().mode = skep::cluster::Mode::Replicated(5);
    cluster.last().version += 100;
    driver.send_deltas(cluster.deltas(2));
    driver.keys("<enter>");
    let screen = driver.screen(120, 40);
    assert!(screen.contains("Changed in the meantime. The value is now 5."), "{screen}");
    assert!(driver.documents_request().is_none());
    driver.keys("<enter>");
    assert!(driver.documents_request().is_some(), "a second Enter should proceed");
}

/// No task was running when the removal was planned, but two are by the time it is confirmed.
#[test]
fn plan_is_rebuilt_when_its_impact_grows() {
    let idle = |running: bool| {
        let mut cluster = three_services();
        if !running {
            cluster.tasks.retain(|task| task.service.as_str() != "id-of-web");
        }
        cluster
    };
    let mut driver = Driver::new(&idle(false), false);
    driver.keys("2/web<enter>:remove<enter>");
    driver.respond_with_documents(vec![document("web")]);
    assert!(driver.screen(120, 40).contains("No running task stops"), "{}", driver.screen(120, 40));
    driver.send_deltas(idle(true).deltas(2));
    driver.keys("web<enter>");
    let screen = driver.screen(120, 40);
    assert!(!sent(&driver) && screen.contains("New plan:"), "{screen}");
    assert!(screen.contains("web goes down"), "{screen}");
    driver.keys("web<enter>");
    assert!(sent(&driver));
}

fn node(name: &str, role: &str) -> Document {
    let node = json!({ "ID": format!("id-of-{name}"), "Version": { "Index": 9 },
        "Description": { "Hostname": name }, "Spec": { "Role": role, "Availability": "active" } });
    Document::from_node(&node).unwrap()
}

/// Someone else drains the other node while the plan is on the screen. The plan reports the change,
/// and earlier input does not count as confirmation.
#[test]
fn open_plan_is_updated_when_the_swarm_changes() {
    let mut cluster = cluster().manager("m1").node("n2").node("n3").service("web", 2);
    cluster.nodes[0].availability = Availability::Drain;
    for (task, node) in cluster.tasks.iter_mut().zip(&cluster.nodes[1..]) {
        task.node = Some(node.id.clone());
    }
    let mut driver = Driver::new(&cluster, false);
    driver.keys("3/n3<enter>D");
    driver.respond_with_documents(vec![node("n3", "worker")]);
    let screen = driver.screen(120, 40);
    assert!(screen.contains("1 task moves to another node"), "{screen}");
    assert!(!screen.contains("Availability:"), "the diff should be in the details: {screen}");

    driver.advance_secs(5);
    cluster.nodes[1].availability = Availability::Drain;
    cluster.nodes[1].version += 100;
    driver.send_deltas(cluster.deltas(2));
    let screen = driver.screen(120, 40);
    assert!(screen.contains("has changed since this was planned"), "{screen}");
    assert!(screen.contains("no other node is ready and active"), "{screen}");
    // The plan now requires the node name, and is not rebuilt again.
    driver.advance_secs(5);
    driver.keys("y<c-u>n3<enter>");
    assert!(sent(&driver), "{}", driver.screen(120, 40));
}

#[test]
fn plan_that_becomes_impossible_shows_why_and_cannot_be_confirmed() {
    let mut cluster = cluster().manager("m1").manager("m2").manager("m3");
    let mut driver = Driver::new(&cluster, false);
    driver.keys("3/m3<enter>-");
    driver.respond_with_documents(vec![node("m3", "manager")]);
    assert!(
        driver.screen(120, 40).contains("would lose quorum (2 of 2 managers reachable)"),
        "{}",
        driver.screen(120, 40)
    );
    driver.keys("m");
    driver.advance_secs(5);
    cluster = cluster.down("m2", "heartbeat failure");
    cluster.nodes[1].manager.as_mut().unwrap().reachability = Reachability::Unreachable;
    cluster.nodes[1].version += 100;
    driver.send_deltas(cluster.deltas(2));
    let screen = driver.screen(120, 40);
    assert!(screen.contains("✗ m3: the Swarm would lose quorum"), "{screen}");
    assert!(
        !screen.contains("One more manager failure") && !screen.contains("to confirm"),
        "{screen}"
    );
    driver.keys("3<enter>m3<enter>");
    assert!(!sent(&driver));
    driver.keys("<esc>");
    assert!(!driver.screen(120, 40).contains("Plan:"));
}

#[test]
fn pin_key_replaces_a_plan_that_may_move_a_local_volume() {
    let mut c = cluster().manager("m1").node("w1").service("db", 1);
    c.last().mounts[0].driver = "local".into();
    let mut db = document("db");
    db.spec["Mode"]["Replicated"]["Replicas"] = 1.into();
    db.spec["TaskTemplate"]["ContainerSpec"]["Mounts"] =
        json!([{ "Type": "volume", "Source": "data", "Target": "/data" }]);
    let mut driver = Driver::new(&c, false);
    driver.keys("2f");
    driver.respond_with_documents(vec![db]);
    insta::assert_snapshot!("plan_volume_may_move", driver.screen(80, 24));

    driver.press(KeyEvent::new(KeyCode::Char('p'), KeyModifiers::CONTROL));
    driver.app.mark_drawn(driver.now);
    advance_ms(&mut driver, 500);
    driver.press(y());
    let applied = driver.effects.iter().find_map(|effect| match effect {
        Effect::Session(_, Command::Apply(approved)) => Some(approved.plan()),
        _ => None,
    });
    let template = &applied.unwrap().steps[0].after["TaskTemplate"];
    assert_eq!(template["Placement"]["Constraints"], json!(["node.hostname==m1"]));
    assert_eq!(template["ForceUpdate"], 1);
}

#[test]
fn overlap_is_on_the_first_page_and_one_key_switches_to_stop_first() {
    let mut c = cluster().manager("m1").service("db", 1);
    c.last().mounts[0].driver = "local".into();
    let document = Document::from_service(&json!({
        "ID": "id-of-db", "Version": { "Index": 7 },
        "Spec": {
            "Name": "db",
            "Mode": { "Replicated": { "Replicas": 1 } },
            "UpdateConfig": { "Parallelism": 1, "Order": "start-first" },
            "TaskTemplate": { "ContainerSpec": {
                "Image": "postgres:16",
                "Mounts": [{ "Type": "volume", "Source": "data", "Target": "/data" }],
            } },
        },
    }));
    let mut driver = Driver::new(&c, false);
    driver.keys("2f");
    driver.respond_with_documents(vec![document.unwrap()]);
    insta::assert_snapshot!("plan_copies_overlap", driver.screen(80, 24));
    driver.keys("<c-t>y");
    let order = driver.effects.iter().find_map(|effect| match effect {
        Effect::Session(_, Command::Apply(approved)) => {
            Some(approved.plan().steps[0].after["UpdateConfig"]["Order"].clone())
        }
        _ => None,
    });
    assert_eq!(order, Some("stop-first".into()));
}
