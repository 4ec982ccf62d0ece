//! Keys that are pressed after the services have appeared, but before their tasks have.

use skep::{
    cluster::{Delta, TaskState},
    session::Session,
};

use crate::{
    cluster_fixture::{Cluster, shop},
    driver::Driver,
};

/// Returns a driver with the cursor on `service`, and the deltas that it has yet to receive.
fn before_tasks(cluster: &Cluster, service: &str) -> (Driver, Vec<Delta>) {
    let mut deltas = vec![Delta::Cluster(cluster.info())];
    deltas.extend(cluster.deltas(1));
    let tasks_at = deltas.iter().position(|delta| matches!(delta, Delta::TasksBegin(..)));
    let remaining = deltas.split_off(tasks_at.unwrap());
    let mut driver = Driver::unconnected(false);
    driver.connect(0);
    driver.send_deltas(deltas);
    driver.keys(&format!("2/{service}<enter>"));
    (driver, remaining)
}

fn shell_count(driver: &Driver) -> usize {
    driver.calls(Session::shell).len()
}

#[test]
fn early_key_has_the_same_result_as_a_late_one() {
    let mut cluster = shop();
    let web = cluster.store().service_by_name("shop_web").unwrap().id.clone();
    cluster.tasks.iter_mut().find(|task| task.service == web).unwrap().state = TaskState::Failed;
    let mut differences = Vec::new();
    for (service, keys) in [
        ("shop_web", "F"),
        ("shop_web", "!"),
        ("shop_web", "d!"),
        ("shop_web", ":previous-log<enter>"),
        ("shop_web", "d:previous-log<enter>"),
        ("shop_web", ":rebalance<enter>"),
        ("shop_db", "<c-k>"),
        ("shop_db", ":cp<enter>"),
    ] {
        let (mut early, tasks) = before_tasks(&cluster, service);
        early.keys(keys);
        early.send_deltas(tasks);
        let (mut late, tasks) = before_tasks(&cluster, service);
        late.send_deltas(tasks);
        late.keys(keys);
        let [early, late] = [early, late].map(|driver| driver.screen(80, 24));
        if early != late {
            differences.push(format!("{keys}\n{early}\n{late}"));
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

#[test]
fn shell_waits_for_the_tasks_unless_it_is_canceled() {
    for (keys, expected) in [("!", 1), ("!<esc>", 0)] {
        let (mut driver, tasks) = before_tasks(&shop(), "shop_web");
        driver.keys(keys);
        assert_eq!(shell_count(&driver), 0);
        driver.send_deltas(tasks);
        assert_eq!(shell_count(&driver), expected, "{keys}");
    }
}
