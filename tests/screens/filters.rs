//! Filters search all attributes of an object, and an empty result lists the searched fields.

use skep::cluster::{Delta, TaskState};

use crate::{
    cluster_fixture::{Cluster, shop},
    driver::Driver,
};

/// Filters also match attributes that have no column, so a match on the name gets the cursor.
#[test]
fn filter_selects_the_row_whose_name_matches() {
    let mut c = shop();
    c.services[0].labels = vec![("needs".into(), "shop_web".into())];
    let mut driver = Driver::new(&c, true);
    let selected = |driver: &Driver| {
        let screen = driver.screen(120, 40);
        screen.lines().find(|line| line.contains('›')).unwrap_or_default().to_owned()
    };
    driver.keys("2/shop_<enter>");
    assert!(selected(&driver).contains("shop_api"), "{}", selected(&driver));
    driver.keys("/web<enter>");
    assert!(selected(&driver).contains("shop_web"), "{}", selected(&driver));
    // Once the user moves the cursor, updates don't move it back.
    driver.keys("k");
    assert!(selected(&driver).contains("edge_proxy"), "{}", selected(&driver));
    driver.send_deltas(c.deltas(2));
    assert!(selected(&driver).contains("edge_proxy"), "{}", selected(&driver));
}

/// At 80 columns, the MODE column is hidden unless it is the sort column.
#[test]
fn sort_column_is_always_visible() {
    let mut driver = Driver::new(&shop(), true);
    driver.keys("2");
    assert!(!driver.screen(80, 24).contains("STACK"));
    driver.keys("oo");
    assert!(driver.screen(80, 24).contains("STACK▴"), "{}", driver.screen(80, 24));
}

/// Applies `filter` to `view` at 80x24. Returns the match count from the title, and the screen.
fn apply_filter(cluster: &Cluster, view: &str, filter: &str) -> (usize, String) {
    let mut driver = Driver::new(cluster, true);
    driver.keys(&format!("{view}/{filter}<enter>"));
    let screen = driver.screen(80, 24);
    let title = screen.lines().find(|l| l.starts_with('╭')).unwrap_or("").to_owned();
    let matched = title.split_whitespace().find_map(|w| w.split_once('/')?.0.parse().ok());
    (matched.unwrap_or_else(|| panic!("the title has no match count:\n{screen}")), screen)
}

#[track_caller]
fn assert_match_counts(cluster: &Cluster, view: &str, cases: &[(&str, usize)]) {
    for (filter, count) in cases {
        let (matched, screen) = apply_filter(cluster, view, filter);
        assert_eq!(matched, *count, "{filter}\n{screen}");
    }
}

#[test]
fn service_filter_matches_any_attribute() {
    let mut c = shop();
    c.services[1].labels = vec![
        ("team".into(), "payments".into()),
        ("com.docker.stack.namespace".into(), "shop".into()),
    ];
    c.services[1].constraints = vec!["node.labels.disk==ssd".into()];
    let cases = [
        (":443", 1),
        ("443", 1),
        ("443->80", 1),
        ("/tcp", 2),
        ("ingress", 2),
        ("repl", 4),
        ("replicated", 4),
        ("2/3", 2),
        ("sha256:0123", 4),
        ("update paused", 1),
        ("paused", 1),
        ("team=payments", 1),
        ("payments", 1),
        ("disk==ssd", 1),
        ("critical", 1),
        ("db_password", 4),
        ("id-of-shop_w", 1),
        ("docker", 0),
        ("!443", 3),
        ("/^team=/", 1),
    ];
    assert_match_counts(&c, "2", &cases);
}

#[test]
fn node_filter_matches_any_attribute() {
    let mut c = shop();
    c.nodes[3].labels.push(("rack".into(), "b12".into()));
    c.nodes[4].engine_labels.push(("gpu".into(), "a100".into()));
    let cases = [
        ("leader", 1),
        ("manager", 3),
        ("worker", 2),
        ("down", 1),
        ("active", 5),
        ("10.0.0.7", 5),
        ("28.5", 5),
        ("linux", 5),
        ("linux/x86_64", 5),
        ("rack=b12", 1),
        ("gpu=a100", 1),
        ("heartbeat", 1),
        ("reachable", 3),
        ("id-of-node-4", 1),
    ];
    assert_match_counts(&c, "3", &cases);
}

#[test]
fn task_filter_matches_any_attribute() {
    let mut c = shop();
    let web = c.tasks.iter().position(|t| t.service.as_str() == "id-of-shop_web").unwrap();
    c.tasks[web].container = Some("ab12cd34ef56".into());
    let db = c.tasks.iter().position(|t| t.service.as_str() == "id-of-shop_db").unwrap();
    (c.tasks[db].state, c.tasks[db].exit_code) = (TaskState::Complete, Some(0));
    let attachment = |address: &str| skep::cluster::Attachment {
        network: "id-of-back".into(),
        address: address.parse().unwrap(),
    };
    c.tasks[web].attachments = Box::new([attachment("10.0.4.7"), attachment("fd00::7")]);
    let cases = [
        ("ab12cd", 1),
        ("ab12cd34ef56", 1),
        ("12cd", 0),
        ("exit 137", 1),
        ("exit 0", 1),
        ("critical", 4),
        ("node down", 3),
        ("!critical", 9),
        ("10.0.4.7", 1),
        ("10.0.4", 1),
        ("0.4.7", 0),
        ("fd00::7", 1),
    ];
    assert_match_counts(&c, "4", &cases);
    // Typing more can add matches: "10" is not treated as an address, but "10.0.4" is.
    let mut driver = Driver::new(&c, true);
    driver.keys("4/10");
    driver.advance_secs(1);
    driver.keys(".0.4<enter>");
    assert!(driver.screen(120, 40).contains("Tasks 1/16 "), "{}", driver.screen(120, 40));
}

#[test]
fn task_filter_is_reapplied_when_a_node_goes_down() {
    let mut c = shop();
    let mut driver = Driver::new(&c, true);
    driver.keys("4/node down<enter>");
    assert!(driver.screen(120, 40).contains("Tasks 3/16 "), "{}", driver.screen(120, 40));
    let node = c.nodes.iter_mut().find(|n| &*n.hostname == "node-4").unwrap();
    node.version += 1_000;
    node.state = skep::cluster::NodeState::Down;
    driver.send_deltas(vec![Delta::Nodes(c.nodes)]);
    driver.advance_secs(2);
    let screen = driver.screen(120, 40);
    assert!(screen.matches("running? node down").count() > 3, "{screen}");
}

#[test]
fn problem_filter_matches_any_attribute() {
    let cases = [
        ("critical", 2),
        ("advice", 1),
        ("update-paused", 1),
        ("oom-killed", 1),
        ("raise the memory limit", 1),
        ("shop_api", 1),
        ("new", 2),
        ("heartbeat", 1),
    ];
    assert_match_counts(&shop(), "7", &cases);
}

#[test]
fn event_filter_matches_kind_and_name() {
    assert_match_counts(&shop(), "5", &[("task", 4), ("service", 1), ("shop_api", 5)]);
}

#[test]
fn empty_result_names_the_filter_and_the_searched_fields() {
    for (view, message, searched) in [
        ("2", "/zzz hides all 4 services", "name, ID, stack"),
        ("3", "/zzz hides all 5 nodes", "name, ID, role"),
        ("4", "/zzz hides all 16 tasks", "name, ID, node"),
        ("5", "/zzz hides all 5 events", "kind, name"),
        ("7", "/zzz hides all 3 problems", "rule, cause"),
    ] {
        let (matched, screen) = apply_filter(&shop(), view, "zzz");
        assert_eq!(matched, 0);
        assert!(screen.contains(&format!("{message}. Press Esc to show them.")), "{screen}");
        assert!(screen.contains("Searched: ") && screen.contains(searched), "{screen}");
    }
    // The time range can also hide all events.
    let mut driver = Driver::new(&shop(), true);
    driver.advance_secs(3_600);
    driver.keys("5>>>>");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("last 10m hides all 5 events. Press Esc to show them."), "{screen}");
}

#[test]
fn word_matches_a_label_key_only_at_the_start_of_a_part() {
    let mut c = crate::cluster_fixture::cluster().manager("m1").service("front", 2);
    c.last().secrets.clear();
    c.last().labels = vec![("proxy.loadbalancer.port".into(), "80".into())];
    for (filter, is_listed) in [("db", false), ("!db", true), ("loadb", true), ("port=80", true)] {
        let mut driver = Driver::new(&c, true);
        driver.keys(&format!("2/{filter}<enter>"));
        assert_eq!(driver.screen(80, 24).contains("front"), is_listed, "{filter}");
    }
}
