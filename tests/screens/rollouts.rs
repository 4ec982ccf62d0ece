//! Careful rollouts: the other way in a plan, and the Actions card while one is under way.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use skep::{
    action::plan::Document,
    cluster::{FailureAction, TaskState, UpdateConfig, UpdateState},
    session::{Command, Event, Outcome},
    ui::Effect,
};

use crate::{
    cluster_fixture::{Cluster, ago, cluster},
    driver::Driver,
};

fn spec(image: &str, careful: bool) -> Value {
    let policy = if careful {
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
    Document::read(
        &json!({ "ID": "id-of-shop_api", "Version": { "Index": version }, "Spec": spec }),
    )
    .unwrap()
}

fn shop() -> Cluster {
    cluster().manager("mgr-1").node("node-2").node("node-3").service("shop_api", 4)
}

/// One of four tasks is new, for a minute.
fn under_way() -> Cluster {
    let mut c = shop();
    c.tasks.retain(|task| task.slot != 2);
    c = c.update(UpdateState::Updating, "update in progress").task(2, TaskState::Running, "", 60);
    Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = 2;
    let service = c.last();
    (service.version, service.template) = (100, 2);
    let watch = Duration::from_secs(300);
    service.update_config = UpdateConfig {
        parallelism: 1,
        delay: watch,
        monitor: watch,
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
    driver.answer_documents(vec![document(&spec("shop/api:1.8", false), 7)]);
    driver
}

/// The write of the plan on the screen is taken.
fn taken(driver: &mut Driver, version: u64) {
    driver.keys("y");
    let target = document(&spec("", true), 7).target;
    let taken = Outcome::Taken { version, warnings: Vec::new() };
    driver.send(Event::Outcome(target, Box::new(taken)));
}

fn rolling_out() -> Driver {
    let mut driver = planned();
    driver.keys("<tab>");
    taken(&mut driver, 100);
    driver.heard(under_way().deltas(2));
    driver
}

#[test]
fn tab_in_a_plan_turns_the_way_it_is_rolled_out() {
    let mut driver = planned();
    let screen = driver.screen(80, 24);
    assert!(screen.contains("Tab: carefully, one task first, watched 5m"), "{screen}");
    driver.keys("<tab>");
    insta::assert_snapshot!("careful_plan_80", driver.screen(80, 24));
    insta::assert_snapshot!("careful_plan_140", driver.screen(140, 50));
    driver.keys("<tab>");
    assert!(driver.screen(80, 24).contains("Tab: carefully"), "{}", driver.screen(80, 24));
    // What can't be rolled out so has no such line, and says why to who asks.
    driver.keys("<esc><esc>s5<enter>");
    driver.answer_documents(vec![document(&spec("shop/api:1.8", false), 7)]);
    assert!(!driver.screen(80, 24).contains("Tab:"), "{}", driver.screen(80, 24));
    driver.keys("<tab>");
    assert!(
        driver.screen(80, 24).contains("only updates that replace"),
        "{}",
        driver.screen(80, 24)
    );
}

#[test]
fn the_card_counts_down_and_leads_out() {
    let mut driver = rolling_out();
    insta::assert_snapshot!("careful_card_80", driver.screen(80, 24));
    insta::assert_snapshot!("careful_card_140", driver.screen(140, 50));
    driver.later(9);
    assert!(driver.screen(80, 24).contains("next task in 3m50s"), "{}", driver.screen(80, 24));

    // Its log, going on, and going back.
    let asked = |driver: &Driver| {
        driver
            .effects
            .iter()
            .filter(|e| matches!(e, Effect::Session(_, Command::Documents(..))))
            .count()
    };
    let before = asked(&driver);
    driver.keys("<c-g>");
    driver.answer_documents(vec![document(&spec("shop/api:1.9", true), 100)]);
    let screen = driver.screen(140, 50);
    assert!(screen.contains("Plan: go on at full speed: shop_api"), "{screen}");
    assert!(screen.contains("3 running tasks are replaced, 2 at a time"), "{screen}");
    driver.keys("<esc><c-r>");
    driver.answer_documents(vec![document(&spec("shop/api:1.9", true), 100)]);
    let screen = driver.screen(140, 50);
    assert!(
        screen.contains("Plan: roll back shop_api") && screen.contains("+ Image: shop/api:1.8"),
        "{screen}"
    );
    assert_eq!(asked(&driver), before + 2);
    driver.keys("<esc><c-x>");
    assert!(driver.screen(140, 50).contains("Logs of shop_api"), "{}", driver.screen(140, 50));
}

#[test]
fn one_that_is_over_offers_the_old_policy() {
    let mut driver = Driver::new(&under_way(), false);
    assert!(driver.screen(80, 24).contains("next task in 4m"), "found: {}", driver.screen(80, 24));
    let mut c = under_way();
    for task in &mut c.tasks {
        Arc::make_mut(&mut task.spec).template = 2;
    }
    let update = c.last().update.as_mut().unwrap();
    (update.state, update.completed) = (UpdateState::Completed, Some(ago(0)));
    c.last().version = 101;
    driver.heard(c.deltas(2));
    let screen = driver.screen(80, 24);
    assert!(
        screen.contains("converged") && screen.contains("Ctrl-g restore its policy"),
        "{screen}"
    );
    driver.keys("<c-g>");
    driver.answer_documents(vec![document(&spec("shop/api:1.9", true), 101)]);
    let screen = driver.screen(80, 24);
    assert!(screen.contains("Plan: restore the update policy of shop_api"), "{screen}");
    // Whoever may not write sees the same, and no keys.
    let driver = Driver::new(&under_way(), true);
    let screen = driver.screen(80, 24);
    assert!(screen.contains("next task in 4m") && !screen.contains("Ctrl-g"), "{screen}");
}

#[test]
fn the_card_goes_on_telling_of_the_rollout_at_full_speed() {
    let mut driver = rolling_out();
    driver.keys("<c-g>");
    driver.answer_documents(vec![document(&spec("shop/api:1.9", true), 100)]);
    taken(&mut driver, 101);
    let mut c = under_way();
    c.last().version = 101;
    c.last().update_config = UpdateConfig::default();
    c.last().spec = spec("shop/api:1.9", false).to_string().as_str().into();
    driver.heard(c.deltas(3));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("go on at full speed: update image of shop_api"), "{screen}");
    assert!(screen.contains("1/4 new, 4 run"), "{screen}");
}

/// The tasks that run then are those of before, and none of them is new.
#[test]
fn the_card_of_one_that_went_back_counts_the_old_tasks() {
    let mut driver = rolling_out();
    let failed = "update rolled back due to failure or early termination of task x";
    let mut list = 3;
    let mut hear = |driver: &mut Driver, state, left: Option<u64>| {
        let mut c = shop().update(state, failed);
        (c.last().version, c.last().image) = (100 + list, "shop/api:1.8".into());
        c.last().spec = spec("shop/api:1.8", false).to_string().as_str().into();
        c.tasks.retain(|task| Some(task.slot) != left);
        driver.heard(c.deltas(list));
        list += 1;
        driver.screen(80, 24)
    };
    let screen = hear(&mut driver, UpdateState::RollbackStarted, Some(2));
    assert!(screen.contains("rolling back") && screen.contains("3/4 of the old spec"), "{screen}");
    let screen = hear(&mut driver, UpdateState::RollbackCompleted, Some(2));
    assert!(screen.contains("failed") && screen.contains("3/4 of the old spec"), "{screen}");
    // The list of tasks may come later than that of services.
    let screen = hear(&mut driver, UpdateState::RollbackCompleted, None);
    assert!(screen.contains("4/4 of the old spec") && !screen.contains("/4 new"), "{screen}");
}
