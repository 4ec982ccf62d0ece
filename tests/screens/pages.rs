//! How pages and prompts describe services that aren't running, and invalid input.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use serde_json::json;
use skep::cluster::{Mode, RestartCondition, TaskState};

use crate::{
    cluster_fixture::{ago, cluster, shop},
    driver::Driver,
    views::document,
};

#[test]
fn log_view_explains_that_the_service_is_scaled_to_zero() {
    let c = cluster().manager("m1").service("web", 0);
    let mut driver = Driver::new(&c, true);
    driver.keys("2l");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("no logs: web is scaled to 0"), "{screen}");
}

#[test]
fn job_page_shows_runs_and_no_rollout_section() {
    let mut c = cluster().manager("m1").node("n2").service("import", 0);
    c.last().mode = Mode::ReplicatedJob { concurrent: 2, total: 2 };
    for slot in 1..=2 {
        c = c.task(slot, TaskState::Complete, "", 100);
    }
    let mut driver = Driver::new(&c, true);
    driver.keys("2d");
    let screen = driver.screen(120, 60);
    assert!(screen.contains("import.1") && screen.contains("import.2"), "{screen}");
    assert!(!screen.contains("policy") && !screen.contains("never updated"), "{screen}");
    // A completed one-shot task is listed too, and a service with zero replicas is explained.
    let mut c = cluster().manager("m1").service("migrate", 1);
    c.tasks.clear();
    c.last().restart.condition = RestartCondition::None;
    let c = c.task(1, TaskState::Complete, "", 100).service("off", 0);
    let mut driver = Driver::new(&c, true);
    driver.keys("2d");
    assert!(driver.screen(120, 60).contains("migrate.1"), "{}", driver.screen(120, 60));
    driver.keys("<esc>jd");
    assert!(
        driver.screen(120, 60).contains("none (no tasks desired)"),
        "{}",
        driver.screen(120, 60)
    );
}

/// Completed jobs must not look like missing tasks in any view.
#[test]
fn stack_row_and_page_show_completed_jobs_as_done() {
    let mut c = cluster().manager("m1").node("n2").service("shop_migrate", 0);
    c.last().mode = Mode::ReplicatedJob { concurrent: 2, total: 2 };
    for slot in 1..=2 {
        c = c.task(slot, TaskState::Complete, "", 100);
    }
    let mut driver = Driver::new(&c, true);
    driver.keys("9");
    assert!(driver.screen(80, 24).contains("2 done"), "{}", driver.screen(80, 24));
    driver.keys("d");
    let screen = driver.screen(120, 60);
    assert!(screen.contains("2/2 done  shop/api") && !screen.contains("0/0"), "{screen}");
    assert!(screen.contains("0 of 0 running, 2 done"), "{screen}");
}

#[test]
fn page_of_a_service_scaled_to_zero_shows_the_time_and_previous_count() {
    let mut c = cluster().manager("m1").service("web", 0);
    let spec_with_replicas =
        |n: u64| format!(r#"{{"Mode":{{"Replicated":{{"Replicas":{n}}}}}}}"#).as_str().into();
    let service = c.last();
    service.spec = spec_with_replicas(0);
    service.previous = Some(spec_with_replicas(3));
    service.updated = Some(ago(240));
    let mut driver = Driver::new(&c, true);
    driver.keys("2d");
    let screen = driver.screen(120, 60);
    assert!(
        screen.contains("0 of 0 running, scaled 3 → 0 2026-11-21 13:59:12Z (4m ago)"),
        "{screen}"
    );
}

#[test]
fn invalid_image_error_is_not_truncated() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_web<enter>u");
    for _ in 0..60 {
        driver.press(KeyEvent::new(KeyCode::Backspace, KeyModifiers::NONE));
    }
    driver.keys("shop/web:2@sha256:0123456789abcdef0123456789abcdef<enter>");
    driver.respond_with_documents(vec![document("shop_web", 6)]);
    let screen = driver.screen(80, 24);
    let text = screen.split_whitespace().filter(|w| *w != "│").collect::<Vec<_>>().join(" ");
    assert!(text.contains("invalid digest '"), "{screen}");
    assert!(text.contains("and 64 hexadecimal digits"), "{screen}");
}

#[test]
fn service_page_names_the_time_and_the_author_of_the_last_change() {
    let document = document("web", 1);
    let mut c = cluster().manager("m1").service("web", 1);
    c.last().previous = Some("{}".into());
    c.last().spec = document.spec.to_string().into();
    let mut driver = Driver::new(&c, true);
    driver.keys("2d");
    let stored = json!({
        "hash": "", "version": 1, "at": ago(60), "exactly": true, "who": "ann", "image": "",
        "spec": document.spec,
    });
    let versions = vec![serde_json::from_value(stored).unwrap()];
    driver.respond_with_history(document, versions);
    insta::assert_snapshot!("service_changed", driver.screen(80, 40));
}
