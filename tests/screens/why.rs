//! Tests `:why`, and when the UI investigates by itself.

use skep::{
    cluster::{Delta, Reading, TaskState},
    session::Event,
    triage::evidence::EvidenceRequest,
};

use crate::support::{
    cluster_fixture::{Cluster, cluster},
    driver::Driver,
    errors_fixture::{answer, is_new_task, released, repeated, startup},
    evidence_fixture::response,
};

fn healthy() -> Cluster {
    cluster().manager("m1").node("n2").service("shop_api", 2)
}

/// Lets `secs` pass, in which the tasks of a release log an error. Returns the number of searches.
fn run_for(driver: &mut Driver, c: &Cluster, secs: i64) -> usize {
    let mut searches = 0;
    for _ in 0..secs {
        driver.advance_secs(1);
        driver.send_deltas(Vec::new());
        for request in driver.take_evidence_requests() {
            let EvidenceRequest::RecentErrors(query) = &request else {
                driver.send(response(
                    &request,
                    &["starting", "FATAL open /data/db: permission denied"],
                ));
                continue;
            };
            let log =
                |is_new| if is_new { repeated("ERROR no table carts", 9, 0) } else { startup() };
            let errors = answer(query, |task| Some(log(is_new_task(c, task)))).to_evidence();
            driver.send(Event::Evidence(
                (request.key(), Some(Delta::Evidence(Reading::RecentErrors(errors)))).into(),
            ));
            searches += 1;
        }
    }
    searches
}

#[test]
fn logs_are_searched_when_problems_is_opened_but_not_while_idle() {
    let mut driver = Driver::new(&healthy(), true);
    assert_eq!(run_for(&mut driver, &healthy(), 70), 0);
    driver.keys("7");
    assert_eq!(run_for(&mut driver, &healthy(), 70), 1);
}

#[test]
fn release_is_investigated_for_three_minutes_within_the_budget() {
    let c = released(healthy(), 10);
    assert_eq!(run_for(&mut Driver::new(&c, true), &healthy(), 300), 6);
    let mut driver = Driver::new(&c, true);
    driver.send(Event::EvidenceCost(std::time::Duration::from_secs(150)));
    assert_eq!(run_for(&mut driver, &healthy(), 300), 2);
}

#[test]
fn bad_release_appears_on_the_first_screen_but_not_on_the_wall() {
    let c = released(healthy(), 20);
    let mut driver = Driver::new(&c, true);
    run_for(&mut driver, &c, 3);
    assert!(driver.screen(80, 24).contains("logs a new error"), "{}", driver.screen(80, 24));
    driver.keys(":wall<enter>");
    assert_eq!(run_for(&mut driver, &c, 60), 0);
    assert!(!driver.screen(120, 40).contains("new error"), "{}", driver.screen(120, 40));
}

#[test]
fn why_shows_its_progress_and_then_the_reason_for_a_crash() {
    let mut c = healthy().service("shop_db", 1);
    c.tasks.pop();
    let c = [30, 20, 10]
        .iter()
        .fold(c, |c, age| c.task(1, TaskState::Failed, "task: non-zero exit (1)", *age));
    let mut driver = Driver::new(&c, true);
    driver.keys(":why<enter>");
    assert!(driver.screen(80, 24).contains("Reading logs and nodes"), "{}", driver.screen(80, 24));
    run_for(&mut driver, &c, 2);
    insta::assert_snapshot!(driver.screen(80, 24));
}
