//! The Logs view beyond the loaded lines: searches, periods, context, and a node's own logs.

use skep::{
    cluster::{
        Timestamp,
        logs::{LineKind, LogLevel, MAX_LINES, RawLine, Selector},
    },
    session::{Command, Event, JournalKind, LogSearch, LogSourceId, SearchUpdate, Token},
    ui::Effect,
};

use crate::{
    cluster_fixture::{ago, cluster, shop},
    driver::Driver,
    logs::{open_log, send_lines},
};

/// Returns the searches that the session was last asked to run.
pub fn running_searches(driver: &Driver) -> Vec<(Token, LogSearch)> {
    let request = driver.effects.iter().rev().find_map(|effect| match effect {
        Effect::Session(_, Command::SearchLogs(searches)) => Some(searches.clone()),
        _ => None,
    });
    request.unwrap_or_default()
}

/// Completes the newest search as the session would. The first log has the lines of `history`, each
/// with its age in seconds, and the others are empty. The last log fails with `error`, if given.
pub fn finish_search(driver: &mut Driver, history: &[(i64, &str)], error: Option<&str>) {
    let (token, search) = running_searches(driver).pop().expect("a search should be running");
    let mut selector = Selector::new(search.criteria);
    let mut lines = Vec::new();
    for (secs, text) in history {
        let line = RawLine { at: ago(*secs).nanos(), kind: LineKind::Stdout, text: (*text).into() };
        selector.push(line, &mut lines);
    }
    selector.finish(&mut lines);
    let oldest = history.first().map_or(0, |(secs, _)| ago(*secs).nanos());
    let progress = SearchUpdate::Progress { lines, oldest, position: selector.position() };
    driver.send(Event::LogSearch(token, search.logs[0].source.clone(), progress));
    for log in &search.logs {
        let error = error.filter(|_| search.logs.last() == Some(log));
        let result = error.map_or(Ok(()), |error| Err(error.to_owned()));
        driver.send(Event::LogSearch(token, log.source.clone(), SearchUpdate::Finished(result)));
    }
}

const HISTORY: [(i64, &str); 7] = [
    (3_000, "2026-11-21 13:13:12,004 INFO order 17 accepted"),
    (2_990, "before the failure"),
    (2_980, "2026-11-21 13:13:32,120 ERROR order 17 failed"),
    (2_979, "\tat shop.Pay.run(Pay.java:12)"),
    (2_970, "after the failure"),
    (20, "order 18 accepted"),
    (10, "idle"),
];

/// Opens a log in which only the last two lines of [`HISTORY`] are loaded.
fn open_recent_lines() -> Driver {
    let (mut driver, token, tasks) = open_log(&shop(), "shop_web");
    send_lines(&mut driver, token, &tasks[0], &HISTORY[5..]);
    driver
}

fn cursor_line(driver: &Driver) -> String {
    let screen = driver.screen(80, 24);
    screen.lines().find(|line| line.contains('›')).unwrap_or_default().to_owned()
}

#[test]
fn filter_searches_the_history_after_enter_and_states_its_coverage() {
    let mut driver = open_recent_lines();
    driver.keys("/order");
    assert!(running_searches(&driver).is_empty(), "typing should start no search");
    driver.keys("<enter>");
    insta::assert_snapshot!("searching", driver.screen(80, 24));
    finish_search(&mut driver, &HISTORY, Some("the node is not responding"));
    assert_eq!(driver.screen(80, 24).matches("order 18").count(), 1);
    insta::assert_snapshot!("searched", driver.screen(80, 24));
}

#[test]
fn only_a_complete_search_reports_no_match() {
    let reports_no_match = |driver: &Driver| driver.screen(80, 24).contains("no match");
    let mut driver = open_recent_lines();
    for keys in ["/absent", "<enter>", "<esc>"] {
        driver.keys(keys);
        assert!(!reports_no_match(&driver), "after {keys}");
    }
    assert!(running_searches(&driver).is_empty(), "Esc should cancel the search");
    driver.keys("/<enter>");
    finish_search(&mut driver, &HISTORY, Some("the node is not responding"));
    assert!(!reports_no_match(&driver));
    driver.keys("/<enter>");
    finish_search(&mut driver, &HISTORY, None);
    assert!(reports_no_match(&driver));
}

#[test]
fn match_opens_among_its_neighbors_and_esc_returns_to_it() {
    let mut driver = open_recent_lines();
    driver.keys("/order<enter>");
    finish_search(&mut driver, &HISTORY, None);
    driver.keys("Eo");
    finish_search(&mut driver, &HISTORY, None);
    assert!(cursor_line(&driver).contains("order 17 failed"));
    insta::assert_snapshot!("context", driver.screen(80, 24));
    driver.keys("<esc>");
    assert!(cursor_line(&driver).contains("order 17 failed"));
    assert!(!driver.screen(80, 24).contains("before the failure"));
}

#[test]
fn period_combines_with_the_severity_filter() {
    let request = |driver: &Driver| {
        let criteria = running_searches(driver).remove(0).1.criteria;
        let [since, until] =
            [criteria.since, criteria.until].map(|at| at.map(Timestamp::from_nanos));
        (criteria.level, since, until)
    };
    let mut driver = open_recent_lines();
    driver.keys("VV:since 10m<enter>");
    assert_eq!(request(&driver), (LogLevel::Error, Some(ago(600)), None));
    driver.keys("<");
    assert_eq!(request(&driver), (LogLevel::Error, Some(ago(3_600)), None));
    driver.keys(":until 5m<enter>");
    assert_eq!(request(&driver), (LogLevel::Error, Some(ago(3_600)), Some(ago(300))));
    finish_search(&mut driver, &HISTORY, None);
    let screen = driver.screen(80, 24);
    assert!(screen.contains("Pay.java") && !screen.contains("accepted"), "{screen}");
}

#[test]
fn goto_fetches_a_time_that_is_not_loaded() {
    let (mut driver, token, tasks) = open_log(&shop(), "shop_web");
    let recent: Vec<(i64, &str)> = (1..=500).rev().map(|secs| (secs, "recent")).collect();
    send_lines(&mut driver, token, &tasks[0], &recent);
    driver.keys(":goto 2985s<enter>");
    finish_search(&mut driver, &HISTORY, None);
    assert!(cursor_line(&driver).contains("order 17 failed"), "{}", driver.screen(80, 24));
    driver.keys("G");
    assert!(driver.screen(80, 24).contains("recent"));
}

#[test]
fn search_keeps_the_newest_matches_and_counts_the_others() {
    let mut driver = open_recent_lines();
    driver.keys("/hit<enter>");
    let mut history = vec![(2_000, "oldest hit"); 7];
    history.extend(std::iter::repeat_n((1_000, "hit"), MAX_LINES));
    finish_search(&mut driver, &history, None);
    driver.keys("g");
    let screen = driver.screen(120, 24);
    assert!(
        screen.contains("50007 lines (7 older not shown)") && !screen.contains("oldest"),
        "{screen}"
    );
}

#[test]
fn node_key_opens_the_engine_log_and_then_the_kernel_log() {
    let swarm = cluster().manager("m1");
    let mut driver = Driver::new(&swarm, true);
    for (keys, kind) in [("3J", JournalKind::Engine), ("J", JournalKind::Kernel)] {
        driver.keys(keys);
        let followed = driver.effects.iter().rev().find_map(|effect| match effect {
            Effect::Session(_, Command::Logs(_, logs)) => Some(logs[0].source.clone()),
            _ => None,
        });
        assert_eq!(followed, Some(LogSourceId::Journal(swarm.nodes[0].id.clone(), kind)));
    }
}

#[test]
fn match_at_the_end_of_a_long_line_is_visible() {
    let (mut driver, token, tasks) = open_log(&shop(), "shop_web");
    send_lines(
        &mut driver,
        token,
        &tasks[0],
        &[(10, &format!("{}request=7f3a9 done", "word ".repeat(40)))],
    );
    driver.keys("/7f3a9");
    assert!(driver.screen(80, 24).contains("request=7f3a9"), "{}", driver.screen(80, 24));
}

#[test]
fn manager_only_mode_stops_reading_a_journal_that_is_no_longer_shown() {
    for manager_only in [false, true] {
        let thresholds = skep::triage::Thresholds { manager_only, ..Default::default() };
        let options = skep::ui::StartupOptions { thresholds, ..Default::default() };
        let swarm = cluster().manager("m1").service("web", 1);
        let mut driver =
            Driver::with_options(options, vec![Default::default()]).loaded_with(&swarm);

        driver.keys("3J<esc>");
        driver.advance_secs(1);
        let followed = driver.effects.iter().rev().find_map(|effect| match effect {
            Effect::Session(_, Command::Logs(_, logs)) => Some(logs.len()),
            _ => None,
        });
        assert_eq!(followed, Some(usize::from(!manager_only)));
    }
}

#[test]
fn every_route_to_a_search_of_all_logs_covers_all_services() {
    let mut c = crate::preview::calm();
    c.tasks.retain(|task| task.container.is_some());
    for keys in [
        ":grep timeout<enter>",
        ":logs *<enter>/timeout<enter>",
        "6/timeout<enter>L",
        "2/timeout<enter>L",
        "2l/timeout<enter>L",
    ] {
        let mut driver = Driver::new(&c, true);
        driver.keys(keys);
        driver.advance_secs(1);
        let (_, search) = running_searches(&driver).pop().expect(keys);
        assert_eq!(search.logs.len(), c.tasks.len(), "{keys}");
        assert!(driver.screen(80, 24).contains("/timeout"), "{keys}");
    }
}

#[test]
fn search_without_a_match_offers_to_search_all_services() {
    let mut driver = open_recent_lines();
    driver.keys("/timeout<enter>");
    finish_search(&mut driver, &HISTORY, None);
    insta::assert_snapshot!("log_search_without_a_match", driver.screen(80, 24));
}
