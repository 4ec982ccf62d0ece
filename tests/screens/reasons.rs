//! Whether the reason for a failure can be read at 80x24.

use skep::{
    cluster::{Period, TaskState},
    session::Event,
};

use crate::{
    cluster_fixture::{Cluster, ago, cluster},
    driver::Driver,
    preview::{calm, log, open},
};

const START_ERROR: &str = "starting container failed: failed to create task for container: failed \
    to initialize logging driver: dial tcp 10.42.7.19:5514: connect: connection refused";

fn failing_to_start() -> Cluster {
    let mut c = cluster().manager("ip-10-42-1-17.eu-central-1.compute.internal");
    c = c.service("ledger_production_invoice-mailer", 1);
    c.tasks.clear();
    for age in [40, 25, 10] {
        c = c.task(1, TaskState::Failed, START_ERROR, age);
    }
    c
}

/// Returns the words on the screen, so that wrapped text can be found.
fn words(driver: &Driver) -> String {
    Vec::from_iter(driver.screen(80, 24).replace('│', " ").split_whitespace()).join(" ")
}

#[test]
fn innermost_reason_is_visible_in_every_pane() {
    for keys in ["2", "2l", "4H", "5"] {
        let screen = open(&failing_to_start(), keys).screen(80, 24);
        let mut rows = screen.lines().skip(2);
        assert!(rows.next().unwrap().contains("connection refused"), "the banner:\n{screen}");
        assert!(rows.any(|row| row.contains("connection refus")), "{keys}:\n{screen}");
    }
}

#[test]
fn enter_shows_the_whole_error_in_the_log() {
    let mut driver = open(&failing_to_start(), "2l");
    assert!(!words(&driver).contains("starting container failed"));
    driver.keys("<enter>");
    assert!(words(&driver).contains(START_ERROR), "{}", driver.screen(80, 24));
}

#[test]
fn preview_wraps_only_the_latest_error_when_it_is_full() {
    let mut driver = open(&calm(), "2");
    let long =
        |start: &str| format!("{start} {}end", "connection to the server failed ".repeat(10));
    let mut lines = vec![long("INFO filler"); 12];
    lines.extend([long("ERROR older"), long("ERROR latest"), long("INFO after")]);
    log(&mut driver, 0, &Vec::from_iter(lines.iter().map(String::as_str)));
    insta::assert_snapshot!("preview_wraps_the_latest_error", driver.screen(80, 24));
}

#[test]
fn preview_wraps_other_lines_if_it_has_room() {
    let mut driver = open(&calm(), "2");
    let line = format!("INFO {}end", "loading the next module ".repeat(5));
    log(&mut driver, 0, &[&line]);
    assert!(words(&driver).contains(&line), "{}", driver.screen(80, 24));
}

#[test]
fn redrawn_line_shows_its_last_state() {
    let mut driver = open(&calm(), "2");
    log(&mut driver, 0, &["\rimporting 10%\rimporting 70%\rERROR bad row 42"]);
    assert!(words(&driver).contains("ERROR bad row 42") && !words(&driver).contains("importing"));
}

#[test]
fn consecutive_gaps_are_one_event() {
    let mut driver = Driver::new(&cluster().manager("m1"), true);
    let watched = [(3_000, 2_900), (2_300, 2_200), (1_600, 1_500), (900, 0)];
    let watched = watched.map(|(from, to)| Period { from: ago(from), to: ago(to) });
    driver.send(Event::Coverage(watched.into()));
    driver.keys("5");
    let screen = driver.screen(120, 24);
    assert_eq!(screen.matches("not watching").count(), 1, "{screen}");
    assert!(screen.contains("30m in 3 periods"), "{screen}");
}
