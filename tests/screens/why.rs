//! Tests `:why`, and when the UI investigates by itself.

use skep::{
    action::plan::Target,
    cluster::{Availability, Delta, TaskState, evidence::Reading},
    session::{Event, Session},
    triage::evidence::EvidenceRequest,
};

use crate::support::{
    cluster_fixture::{Cluster, cluster, shop},
    driver::{Driver, call_of},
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
            let errors = answer(query, |task| Some(log(is_new_task(c, task)))).into_evidence();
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

/// Returns the objects that `keys` have read in order to plan a change.
fn planned(c: &Cluster, keys: &str) -> Vec<Target> {
    let mut driver = Driver::new(c, false);
    driver.keys(keys);
    let targets =
        driver.effects.iter().flat_map(|effect| match call_of(effect, Session::versions) {
            Some((_, id)) if keys.contains("rollback") => vec![id.clone().into()],
            _ => call_of(effect, Session::documents).map_or_default(|(_, targets)| targets.clone()),
        });
    targets.collect()
}

fn service(name: &str) -> Target {
    Target::Service(format!("id-of-{name}").as_str().into())
}

fn drained_database() -> Cluster {
    let mut c = healthy().node("n3").service("shop_db", 1);
    c.tasks.pop();
    c.nodes[2].availability = Availability::Drain;
    c.last().constraints = vec!["node.hostname==n3".into()];
    let error = "no suitable node (1 node not available for new tasks; scheduling constraints not \
        satisfied on 2 nodes)";
    c = c.task(1, TaskState::Pending, error, 88);
    let task = c.tasks.last_mut().unwrap();
    task.node = None;
    task.container = None;
    c
}

#[test]
fn enter_plans_the_selected_step_and_other_keys_act_on_the_selected_link() {
    let c = drained_database();
    assert_eq!(planned(&c, "7<tab><enter>"), [Target::Node("id-of-n3".into())]);
    assert_eq!(planned(&c, "7<tab>jjjf"), []);
    assert_eq!(planned(&c, "7<tab>jjf"), [service("shop_db")]);
    let mut driver = Driver::new(&c, true);
    driver.keys("7<tab><enter>");
    assert_eq!(driver.documents_request(), None, "read-only mode plans nothing");
}

#[test]
fn step_with_a_value_opens_its_plan() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("7u");
    driver.respond_with_documents(vec![crate::views::document("shop_api", 3)]);
    insta::assert_snapshot!(driver.screen(80, 24));
}

#[test]
fn commands_never_act_on_a_hidden_cursor() {
    for (keys, expected) in [
        (":why shop_api<enter>:rollback<enter>", vec![service("shop_api")]),
        (":describe shop_api<enter>:force<enter>", vec![service("shop_api")]),
        (":describe shop_api<enter>:scale 9<enter>", vec![service("shop_api")]),
        (":versions<enter>:force<enter>", vec![]),
    ] {
        assert_eq!(planned(&shop(), &format!("2/shop_web<enter>{keys}")), expected, "{keys}");
    }
}

#[test]
fn advice_is_one_row_until_the_cursor_reaches_it() {
    let mut c = drained_database().service("single", 1);
    c.last().image = "app:latest".into();
    let mut driver = Driver::new(&c, false);
    driver.keys("7");
    insta::assert_snapshot!(driver.screen(80, 24));
    assert_eq!(driver.screen(80, 24).matches("· advice").count(), 1);
    driver.keys("j");
    assert!(driver.screen(80, 24).matches("· advice").count() > 1);
}

#[test]
fn enter_on_a_difference_opens_the_log_at_its_line() {
    let mut driver = Driver::new(&healthy(), true);
    driver.keys(":why shop_api --at 2m<enter>");
    for _ in 0..20 {
        driver.advance_secs(1);
        driver.send_deltas(Vec::new());
        for request in driver.take_evidence_requests() {
            let EvidenceRequest::RecentErrors(query) = &request else {
                driver.send(response(&request, &[]));
                continue;
            };
            let errors = answer(query, |_| Some(repeated("switched to the standby", 1, 125)));
            let delta = Delta::Evidence(Reading::RecentErrors(errors.into_evidence()));
            driver.send(Event::Evidence((request.key(), Some(delta)).into()));
        }
    }
    driver.keys("<tab>");
    let answer = driver.screen(80, 24);
    driver.keys("<enter>");
    insta::assert_snapshot!(answer + "\n" + &driver.screen(80, 24));
}
