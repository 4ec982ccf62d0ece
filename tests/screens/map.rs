//! The cluster map, as a view and as a page of the wall.

use crossterm::event::KeyCode;
use skep::{action::plan::Target, cluster::TaskState};

use crate::{
    cluster_fixture::{Cluster, cluster, shop},
    driver::Driver,
};

/// Returns 200 nodes with 30 tasks each. One task has failed, and one node is down.
fn large_cluster() -> Cluster {
    let cluster = (2..=200).fold(cluster().manager("node1"), |c, n| c.node(&format!("node{n}")));
    let cluster = cluster.service("web", 6_000).down("node170", "heartbeat failure");
    cluster.task(150, TaskState::Failed, "task: non-zero exit (1)", 10)
}

#[test]
fn map_matches_snapshots() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("M");
    insta::assert_snapshot!("map_80x24", driver.screen(80, 24));
    driver.keys("w");
    driver.advance_secs(1);
    driver.keys("k");
    insta::assert_snapshot!("wall_map_120x40", driver.screen(120, 40));
}

#[test]
fn two_hundred_nodes_fit_with_the_unhealthy_ones_first() {
    let mut driver = Driver::new(&large_cluster(), false);
    driver.keys("M");
    let screen = driver.screen(80, 24);
    insta::assert_snapshot!("map_200_nodes_80x24", screen);
    assert!(screen.contains("node170: down") && !screen.contains("page "), "{screen}");
    driver.keys("j");
    assert!(driver.screen(80, 24).contains("node152: 30 running, 1 failed"));
    driver.keys("G<enter>");
    assert!(driver.screen(80, 24).contains("Tasks on node200"));
}

#[test]
fn arrow_keys_move_between_columns() {
    let cluster = cluster().manager("a").node("b").node("c").node("d");
    let mut driver = Driver::new(&cluster, false);
    driver.keys("M");
    driver.screen(80, 24);
    driver.press(KeyCode::Right.into());
    assert!(driver.screen(80, 24).contains(" c: 0 running"));
    driver.press(KeyCode::Left.into());
    assert!(driver.screen(80, 24).contains(" a: 0 running"));
}

#[test]
fn map_and_wall_draw_at_any_size() {
    for cluster in [shop(), large_cluster(), cluster()] {
        let mut driver = Driver::new(&cluster, false);
        for keys in ["M", "G", "<tab>", "w", "j", "j", "j", "j", "j", "j", "j"] {
            driver.keys(keys);
            for (width, height) in
                [(1, 1), (22, 7), (22, 60), (60, 9), (61, 13), (250, 9), (250, 70)]
            {
                driver.buffer(width, height);
            }
        }
    }
}

/// Returns two nodes that run `api` and `web`, and a task of `web` that has no node.
fn with_pending_task() -> Cluster {
    let c = cluster().manager("a").node("b").service("api", 2).service("web", 2);
    let mut c = c.task(3, TaskState::Pending, "no suitable node", 60);
    c.tasks.last_mut().unwrap().node = None;
    c
}

#[test]
fn tab_visits_every_task_and_highlights_its_service() {
    let mut driver = Driver::new(&with_pending_task(), false);
    driver.keys("M");
    for summary in ["api.1 on a", "web.2 on a", "api.2 on b", "web.1 on b", "web.3: no", "api.1 on"]
    {
        driver.keys("<tab>");
        let screen = driver.screen(80, 24);
        assert!(screen.contains(summary), "{summary}: {screen}");
    }
    driver.keys("<s-tab><s-tab>");
    insta::assert_snapshot!("map_task_80x24", driver.screen(80, 24));
    driver.keys("<esc>");
    assert!(driver.screen(80, 24).contains(" b: 2 running"));
}

#[test]
fn actions_apply_to_the_selected_task_or_to_its_node() {
    let c = with_pending_task();
    for (key, expected) in [
        ("f", Target::Service(c.services[0].id.clone())),
        ("D", Target::Node(c.nodes[1].id.clone())),
    ] {
        let mut driver = Driver::new(&c, false);
        driver.keys("M<tab><tab><tab>");
        driver.keys(key);
        assert_eq!(driver.documents_request(), Some(vec![expected]));
    }
}

#[test]
fn crowded_node_shows_services_and_then_cells() {
    let by_service = cluster().manager("a").service("web", 150);
    let as_cells = (0..150).fold(cluster().manager("a"), |c, n| c.service(&format!("svc{n}"), 1));
    for (c, expected) in [(by_service, "web ×150"), (as_cells, "██ ██ ██")] {
        let mut driver = Driver::new(&c, false);
        driver.keys("M");
        let screen = driver.screen(80, 24);
        assert!(screen.contains(expected), "{screen}");
    }
}

#[test]
fn selected_service_is_highlighted_among_two_hundred_nodes() {
    let mut driver = Driver::new(&large_cluster().service("db", 3), false);
    driver.keys("Mjjjjj<tab>");
    let screen = driver.screen(160, 45);
    assert!(screen.contains("db.") && screen.contains("on 3 nodes"), "{screen}");
    assert_eq!(screen.lines().skip(1).collect::<String>().matches('●').count(), 3, "{screen}");
}

#[test]
fn failure_leaves_the_map_once_a_new_spec_runs() {
    for (template, is_shown) in [(0, true), (1, false)] {
        let c = cluster().manager("a").service("web", 1);
        let mut c = c.task(1, TaskState::Failed, "task: non-zero exit (1)", 10);
        std::sync::Arc::make_mut(&mut c.tasks[1].spec).template += template;
        let mut driver = Driver::new(&c, false);
        driver.keys("M");
        assert_eq!(driver.screen(80, 24).contains("1 failed"), is_shown, "{template}");
    }
}
