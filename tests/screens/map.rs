//! The cluster map, as a view and as a page of the wall.

use crossterm::event::KeyCode;
use skep::cluster::TaskState;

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
        for keys in ["M", "G", "w", "j", "j", "j", "j", "j", "j", "j"] {
            driver.keys(keys);
            for (width, height) in
                [(1, 1), (22, 7), (22, 60), (60, 9), (61, 13), (250, 9), (250, 70)]
            {
                driver.buffer(width, height);
            }
        }
    }
}
