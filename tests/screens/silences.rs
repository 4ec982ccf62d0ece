//! Silenced problems in the Problems view and on the wall.

use crate::{
    cluster_fixture::{Cluster, cluster},
    driver::Driver,
};

fn rebooting() -> Cluster {
    cluster().manager("m1").node("w1").down("w1", "heartbeat failure")
}

fn silenced() -> Cluster {
    rebooting().silence(7_200, &[("nodes", "w1"), ("by", "ann"), ("comment", "new kernel")])
}

#[test]
fn silenced_problem_stays_visible_with_its_author_and_comment() {
    let mut driver = Driver::new(&silenced(), false);
    driver.keys("7");
    insta::assert_snapshot!("silenced_problem", driver.screen(80, 24));
}

#[test]
fn wall_shows_a_silenced_problem_only_after_the_silence_expires() {
    let mut driver = Driver::new(&silenced(), true);
    driver.keys("w");
    assert!(!driver.screen(120, 40).contains("w1 is down"));
    driver.advance_secs(7_201);
    driver.send_deltas(Vec::new());
    let screen = driver.screen(120, 40);
    assert!(screen.contains("w1 is down"), "{screen}");
}
