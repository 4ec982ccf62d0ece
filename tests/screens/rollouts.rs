//! Canary rollouts: choosing one in a plan, and the Actions card while one is in progress.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use skep::{
    action::plan::Document,
    cluster::{FailureAction, TaskState, UpdateConfig, UpdateState},
    session::{Event, Outcome, Session},
};

use crate::{
    cluster_fixture::{Cluster, ago, cluster},
    driver::Driver,
};

fn spec(image: &str, canary: bool) -> Value {
    let policy = if canary {
        json!({ "Parallelism": 1, "Delay": 300_000_000_000_u64, "Monitor": 300_000_000_000_u64,
            "FailureAction": "rollback", "MaxFailureRatio": 0, "Order": "stop-first" })
    } else {
        json!({ "Parallelism": 2, "Delay": 0, "Monitor": 5_000_000_000_u64, "FailureAction": "pause",
            "MaxFailureRatio": 0, "Order": "stop-first" })
    };
    json!({ "Name": "shop_api", "TaskTemplate": { "ContainerSpec": { "Image": image } },
        "Mode": { "Replicated": { "Replicas": 4 } }, "UpdateConfig": policy })
}

fn document(spec: &Value, version: u64) -> Document {
    Document::from_service(
        &json!({ "ID": "id-of-shop_api", "Version": { "Index": version }, "Spec": spec }),
    )
    .unwrap()
}

fn shop() -> Cluster {
    cluster().manager("mgr-1").node("node-2").node("node-3").service("shop_api", 4)
}

/// Returns a cluster in which one of four tasks was updated a minute ago.
fn canary_in_progress() -> Cluster {
    let mut c = shop();
    c.tasks.retain(|task| task.slot != 2);
    c = c.update(UpdateState::Updating, "update in progress").task(2, TaskState::Running, "", 60);
    Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = 2;
    let service = c.last();
    service.version = 100;
    service.template = 2;
    let monitor = Duration::from_secs(300);
    service.update_config = UpdateConfig {
        parallelism: 1,
        delay: monitor,
        monitor,
        on_failure: FailureAction::Rollback,
        order: "stop-first".into(),
    };
    service.image = "shop/api:1.9".into();
    service.spec = spec("shop/api:1.9", true).to_string().as_str().into();
    service.previous = Some(spec("shop/api:1.8", false).to_string().as_str().into());
    c
}

fn planned() -> Driver {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2u<c-u>shop/api:1.9<enter>");
    driver.respond_with_documents(vec![document(&spec("shop/api:1.8", false), 7)]);
    driver
}

/// Confirms the plan on the screen and reports that the engine accepted the write.
fn accept_write(driver: &mut Driver, version: u64) {
    driver.keys("y");
    let target = document(&spec("", true), 7).target;
    let taken = Outcome::Applied { version, warnings: Vec::new() };
    driver.send(Event::Outcome(target, Box::new(taken)));
}

fn rolling_out() -> Driver {
    let mut driver = planned();
    driver.keys("<tab>");
    accept_write(&mut driver, 100);
    driver.send_deltas(canary_in_progress().deltas(2));
    driver
}

#[test]
fn tab_toggles_canary_rollout_in_a_plan() {
    let mut driver = planned();
    let screen = driver.screen(80, 24);
    assert!(screen.contains("Tab canary (5m per task)"), "{screen}");
    driver.keys("<tab>");
    insta::assert_snapshot!("careful_plan_80", driver.screen(80, 24));
    insta::assert_snapshot!("careful_plan_140", driver.screen(140, 50));
    driver.keys("<tab>");
    assert!(driver.screen(80, 24).contains("Tab canary"), "{}", driver.screen(80, 24));
    // A change that can't use a canary has no Tab hint, and pressing Tab explains why.
    driver.keys("<esc><esc>s5<enter>");
    driver.respond_with_documents(vec![document(&spec("shop/api:1.8", false), 7)]);
    assert!(!driver.screen(80, 24).contains("Tab canary"), "{}", driver.screen(80, 24));
    driver.keys("<tab>");
    assert!(
        driver.screen(80, 24).contains("requires an update that replaces"),
        "{}",
        driver.screen(80, 24)
    );
}

#[test]
fn canary_card_counts_down_and_offers_next_steps() {
    let mut driver = rolling_out();
    insta::assert_snapshot!("careful_card_80", driver.screen(80, 24));
    insta::assert_snapshot!("careful_card_140", driver.screen(140, 50));
    driver.advance_secs(9);
    assert!(driver.screen(80, 24).contains("next task in 3m50s"), "{}", driver.screen(80, 24));

    // Try continuing at full speed, rolling back and opening the log.
    let request_count = |driver: &Driver| driver.calls(Session::documents).len();
    let before = request_count(&driver);
    driver.keys("<c-g>");
    driver.respond_with_documents(vec![document(&spec("shop/api:1.9", true), 100)]);
    driver.keys("x");
    let screen = driver.screen(140, 50);
    assert!(screen.contains("Plan: promote the canary of shop_api"), "{screen}");
    assert!(screen.contains("3 running tasks are replaced, 2 at a time"), "{screen}");
    driver.keys("<esc><c-r>");
    driver.respond_with_documents(vec![document(&spec("shop/api:1.9", true), 100)]);
    let screen = driver.screen(140, 50);
    assert!(
        screen.contains("Plan: roll back shop_api") && screen.contains("image 1.9 → 1.8"),
        "{screen}"
    );
    assert_eq!(request_count(&driver), before + 2);
    driver.keys("<esc><c-x>");
    assert!(driver.screen(140, 50).contains("Logs of shop_api"), "{}", driver.screen(140, 50));
}

#[test]
fn completed_canary_offers_to_restore_the_update_policy() {
    let mut driver = Driver::new(&canary_in_progress(), false);
    assert!(driver.screen(80, 24).contains("next task in 4m"), "found: {}", driver.screen(80, 24));
    let mut c = canary_in_progress();
    for task in &mut c.tasks {
        Arc::make_mut(&mut task.spec).template = 2;
    }
    let update = c.last().update.as_mut().unwrap();
    update.state = UpdateState::Completed;
    update.completed = Some(ago(0));
    c.last().version = 101;
    driver.send_deltas(c.deltas(2));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("converged") && screen.contains("Ctrl-g restore policy"), "{screen}");
    driver.advance_secs(20);
    assert!(driver.screen(80, 24).contains("Ctrl-g"), "a success that offers a key should stay");
    driver.keys("<c-g>");
    driver.respond_with_documents(vec![document(&spec("shop/api:1.9", true), 101)]);
    let screen = driver.screen(80, 24);
    assert!(screen.contains("Plan: restore the update policy of shop_api"), "{screen}");
    // Read-only mode shows the same card without the key hints.
    let driver = Driver::new(&canary_in_progress(), true);
    let screen = driver.screen(80, 24);
    assert!(screen.contains("next task in 4m") && !screen.contains("Ctrl-g"), "{screen}");
}

#[test]
fn card_keeps_tracking_the_rollout_after_switching_to_full_speed() {
    let mut driver = rolling_out();
    driver.keys("<c-g>");
    driver.respond_with_documents(vec![document(&spec("shop/api:1.9", true), 100)]);
    accept_write(&mut driver, 101);
    let mut c = canary_in_progress();
    c.last().version = 101;
    c.last().update_config = UpdateConfig::default();
    c.last().spec = spec("shop/api:1.9", false).to_string().as_str().into();
    driver.send_deltas(c.deltas(3));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("promote canary: update image of shop_api"), "{screen}");
    assert!(screen.contains("1/4 new, 4 running"), "{screen}");
}

/// After a rollback, every running task has the old spec, so none counts as new.
#[test]
fn card_counts_old_tasks_after_a_rollback() {
    let mut driver = rolling_out();
    let failed = "update rolled back due to failure or early termination of task x";
    let mut list = 3;
    let mut send_update = |driver: &mut Driver, state, missing_slot: Option<u64>| {
        let mut c = shop().update(state, failed);
        c.last().version = 100 + list;
        c.last().image = "shop/api:1.8".into();
        c.last().spec = spec("shop/api:1.8", false).to_string().as_str().into();
        c.tasks.retain(|task| Some(task.slot) != missing_slot);
        driver.send_deltas(c.deltas(list));
        list += 1;
        driver.screen(80, 24)
    };
    let screen = send_update(&mut driver, UpdateState::RollbackStarted, Some(2));
    assert!(screen.contains("rolling back") && screen.contains("3/4 on the old spec"), "{screen}");
    let screen = send_update(&mut driver, UpdateState::RollbackCompleted, Some(2));
    assert!(screen.contains("failed") && screen.contains("3/4 on the old spec"), "{screen}");
    // The task list may arrive after the service list.
    let screen = send_update(&mut driver, UpdateState::RollbackCompleted, None);
    assert!(screen.contains("4/4 on the old spec") && !screen.contains("/4 new"), "{screen}");
}

#[test]
fn shortage_that_the_plan_predicted_is_not_marked_as_a_failure() {
    let mut c = crate::cluster_fixture::cluster().manager("m1").service("web", 1);
    c.last().max_per_node = 1;
    let mut driver = Driver::new(&c, false);
    driver.keys("2:scale web 2<enter>");
    let mut document = crate::views::document("web", 1);
    document.spec["TaskTemplate"]["Placement"] = json!({ "MaxReplicas": 1 });
    let target = document.target.clone();
    c.last().spec = document.spec.to_string().replace(r#""Replicas":1"#, r#""Replicas":2"#).into();
    driver.respond_with_documents(vec![document]);
    driver.keys("y");
    let outcome = Outcome::Applied { version: 43, warnings: Vec::new() };
    driver.send(Event::Outcome(target, Box::new(outcome)));
    c.last().version = 43;
    c.last().mode = skep::cluster::Mode::Replicated(2);
    c = c.task(2, TaskState::Pending, "no suitable node (max replicas per node limit exceed)", 60);
    c.tasks[1].node = None;
    driver.send_deltas(c.deltas(2));
    insta::assert_snapshot!("predicted_shortage", driver.screen(80, 24));
}
