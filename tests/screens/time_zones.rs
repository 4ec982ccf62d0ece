//! Local times, and the dates of lines from other days.

use jiff::tz::TimeZone;
use skep::{
    cluster::{TaskState, Timestamp, use_zone_on_this_thread},
    engine::{LogFrame, Output},
    session::Event,
};

use crate::{
    cluster_fixture::cluster,
    driver::Driver,
    preview::{calm, open, streams},
};

const HOUR: i64 = 3_600;

fn use_zone(posix: &str) {
    use_zone_on_this_thread(TimeZone::posix(posix).unwrap());
}

/// Sends lines to the preview. Each has its age in seconds.
fn log_at(driver: &mut Driver, lines: impl IntoIterator<Item = (i64, String)>) {
    let (token, logs) = streams(driver);
    let frames = lines.into_iter().map(|(age, text)| LogFrame {
        at: Some(driver.now.add_nanos(-age * 1_000_000_000)),
        output: Output::Stdout,
        text: text.into_bytes(),
    });
    driver.send(Event::Lines(token, logs[0].source.clone(), frames.collect()));
}

fn row_with<'s>(screen: &'s str, text: &str) -> &'s str {
    screen.lines().find(|row| row.contains(text)).unwrap_or_else(|| panic!("no {text}:\n{screen}"))
}

#[test]
fn clock_log_events_and_wall_use_a_half_hour_zone() {
    use_zone("IST-5:30");
    let mut driver = open(&calm(), "2");
    assert_eq!(driver.now, Timestamp::parse("2026-11-21T14:03:13Z").unwrap());
    log_at(&mut driver, [(13, "tick".to_owned())]);
    let screen = driver.screen(80, 24);
    assert!(row_with(&screen, "live").contains("19:33:13 IST"), "{screen}");
    assert!(row_with(&screen, "tick").contains("19:33:00"), "{screen}");
    assert_eq!(screen.matches("IST").count(), 1, "{screen}");

    driver.keys("w");
    assert!(driver.screen(80, 24).contains("19:33:13 IST"));

    let failing = cluster().manager("m1").service("web", 1);
    let failing = failing.task(1, TaskState::Failed, "task: non-zero exit (3)", 12);
    let screen = open(&failing, "5").screen(80, 24);
    assert!(row_with(&screen, "exit").contains("19:33:00"), "{screen}");
}

#[test]
fn each_day_has_a_separator() {
    use_zone("IST-5:30");
    let mut driver = open(&calm(), "2");
    let lines = [(72 * HOUR, "ERROR export failed"), (20 * HOUR, "nightly run"), (60, "idle")];
    log_at(&mut driver, lines.map(|(age, text)| (age, text.to_owned())));
    insta::assert_snapshot!("preview_with_three_days", driver.screen(80, 24));
}

#[test]
fn date_of_the_top_line_stays_visible_while_scrolling() {
    let mut driver = open(&calm(), "2");
    log_at(&mut driver, (0..60).map(|n| (72 * HOUR - n, format!("line {n}."))));
    driver.keys("z");
    for n in (0..59).rev() {
        driver.keys("k");
        let screen = driver.screen(80, 24);
        assert_eq!(screen.matches("2026-11-18").count(), 1, "{screen}");
        assert!(screen.contains(&format!("line {n}.")), "{screen}");
    }
}

#[test]
fn lines_from_today_have_no_separator() {
    let mut driver = open(&calm(), "2");
    log_at(&mut driver, [(13 * HOUR, "early".to_owned()), (1, "late".to_owned())]);
    assert!(!driver.screen(80, 24).contains("2026"));
}

#[test]
fn end_of_daylight_saving_time_separates_the_repeated_hour() {
    // Summer time ends at 14:00 UTC on the fixture's day, which is the 325th of the year.
    use_zone("CET-1CEST,J90,J325/16");
    let mut driver = open(&calm(), "2");
    log_at(&mut driver, [(HOUR + 13, "before".to_owned()), (13, "after".to_owned())]);
    insta::assert_snapshot!("preview_across_daylight_saving", driver.screen(80, 24));
}

#[test]
fn typed_time_is_in_the_displayed_zone() {
    use_zone("IST-5:30");
    let mut driver = open(&calm(), "2l");
    driver.keys(":since 19:00<enter>");
    assert!(driver.screen(120, 24).contains("since 19:00:00"));
    driver.keys("t");
    assert!(driver.screen(120, 24).contains("since 13:30:00"));
    driver.keys(":since 14:00<enter>ttt");
    assert!(driver.screen(120, 24).contains("since 19:30:00"));
}
