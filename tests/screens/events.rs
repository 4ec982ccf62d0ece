//! The Events view: the time range that the list and chart share, and follow mode.

use skep::{
    cluster::{Entry, EntryCategory, EntryLevel, Subject, TaskState},
    session::Event,
    ui::{OpenCluster, StartupOptions},
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster, shop},
    driver::Driver,
};

fn line_containing<'s>(screen: &'s str, needle: &str) -> &'s str {
    screen.lines().find(|l| l.contains(needle)).unwrap_or_else(|| panic!("no {needle}:\n{screen}"))
}

/// Returns a cluster whose `web` service failed at each of these ages, in seconds. Each failure has
/// its own exit code, and so its own row.
fn with_failures(ages: &[i64]) -> Cluster {
    let c = cluster().manager("m1").service("web", 1);
    ages.iter().zip(3..).fold(c, |c, (secs, code)| {
        c.task(1, TaskState::Failed, &format!("task: non-zero exit ({code})"), *secs)
    })
}

#[test]
fn list_and_chart_use_the_time_range_in_the_title() {
    let mut driver = Driver::new(&with_failures(&[7_200, 300]), true);
    driver.keys("5");
    for (key, title, chart) in [
        ("", "Events 2 · all time", "2 failures in the last 2h"),
        (">", "Events 2/2 · last 24h", "2 failures in the last 24h"),
        (">", "Events 2/2 · last 6h", "2 failures in the last 6h"),
        (">", "Events 1/2 · last 1h", "1 failure in the last 1h"),
        (">", "Events 1/2 · last 10m", "1 failure in the last 10m"),
    ] {
        driver.keys(key);
        let screen = driver.screen(120, 40);
        assert!(screen.contains(title) && screen.contains(chart), "{title}, {chart}:\n{screen}");
    }
}

#[test]
fn events_age_out_of_the_time_range() {
    let mut driver = Driver::new(&with_failures(&[590, 300]), true);
    driver.keys("5>>>>");
    assert!(driver.screen(120, 40).contains("Events 2/2 · last 10m"));
    driver.advance_secs(11);
    let screen = driver.screen(120, 40);
    assert!(screen.contains("Events 1/2 · last 10m"), "{screen}");
    assert!(
        !screen.contains(&ago(590).format_time()) && screen.contains(&ago(300).format_time()),
        "{screen}"
    );
}

#[test]
fn scrolling_up_pauses_the_events_view() {
    let mut driver = Driver::new(&shop(), true);
    driver.keys("5");
    let title = "Events 5";
    let footer = 39;
    let screen = driver.screen(120, 40);
    assert!(!line_containing(&screen, title).contains("PAUSED"));
    assert!(!screen.lines().nth(footer).unwrap().contains("follow"));
    driver.keys("k");
    let screen = driver.screen(120, 40);
    assert!(line_containing(&screen, title).contains("PAUSED +0"), "{screen}");
    assert!(screen.lines().nth(footer).unwrap().starts_with(" G follow"), "{screen}");
    driver.advance_secs(1);
    let mut shop = shop();
    shop = shop.task(3, TaskState::Failed, "task: non-zero exit (1)", 0);
    shop.tasks.last_mut().unwrap().since = Some(NOW.add_nanos(1));
    driver.send_deltas(shop.deltas(2));
    let screen = driver.screen(120, 40);
    assert!(line_containing(&screen, "Events 6").contains("PAUSED +1"), "{screen}");
    driver.keys("1");
    assert!(
        line_containing(&driver.screen(120, 40), "Events 6").contains("PAUSED +1"),
        "the Overview pane should be paused too"
    );
    driver.keys("5G");
    assert!(!line_containing(&driver.screen(120, 40), "Events 6").contains("PAUSED"));
}

#[test]
fn scrolling_up_pauses_events_in_the_clusters_view() {
    let open = ["a", "b"].map(|name| OpenCluster {
        name: Some(name.into()),
        endpoint: format!("unix:///{name}.sock"),
        ..OpenCluster::default()
    });
    let mut driver = Driver::with_options(StartupOptions::default(), open.to_vec());
    driver.connect(0);
    driver.send_deltas(
        [vec![skep::cluster::Delta::Cluster(shop().info())], shop().deltas(1)].concat(),
    );
    driver.keys("8<tab><tab><tab>");
    assert!(!line_containing(&driver.screen(120, 40), "All events").contains("PAUSED"));
    driver.keys("k");
    let screen = driver.screen(120, 40);
    assert!(line_containing(&screen, "All events").contains("PAUSED +0"));
    assert!(screen.lines().nth(39).unwrap().starts_with(" G follow"), "{screen}");
}

/// Opens Events on the audit entry of a write that created `name`. Such an entry has no object ID.
fn on_creation_of(name: &str, subject: Subject) -> Driver {
    let mut driver = Driver::new(&cluster().manager("m1").service("web", 2), true);
    let entry = Entry {
        seq: 0,
        kept: true,
        at: NOW,
        kind: "action".into(),
        name: name.into(),
        text: "deploy".into(),
        subject,
        gravity: EntryLevel::Note,
        meaning: EntryCategory::Action,
        who: None,
        state: None,
    };
    driver.send(Event::History(vec![entry], Vec::new()));
    driver.keys("5");
    driver
}

#[test]
fn logs_of_a_deploy_event_are_those_of_the_service_it_created() {
    for key in ["l", "6"] {
        let mut driver = on_creation_of("web", Subject::Service("".into()));
        driver.keys(key);
        let screen = driver.screen(80, 24);
        assert!(screen.contains("Logs of web"), "{screen}");
    }
}

#[test]
fn event_without_logs_leaves_no_log_open() {
    for subject in [
        Subject::Service("".into()),
        Subject::Service("removed".into()),
        Subject::Network("".into()),
    ] {
        let mut driver = on_creation_of("gone", subject);
        driver.keys("l");
        assert!(!driver.screen(80, 24).contains("Logs of"));
        driver.keys("26");
        let screen = driver.screen(80, 24);
        assert!(screen.contains("Logs of web"), "{screen}");
    }
}

#[test]
fn steps_of_a_starting_task_are_one_row_until_its_service_is_selected() {
    let mut c = cluster().manager("m1").service("web", 2);
    c.tasks.pop();
    let mut driver = Driver::new(&c, true);
    c = c.task(2, TaskState::New, "", 0);
    for (list, state) in (2..).zip([TaskState::Accepted, TaskState::Preparing, TaskState::Ready]) {
        let task = c.tasks.last_mut().unwrap();
        task.state = state;
        task.version += 1;
        driver.advance_secs(1);
        driver.send_deltas(c.deltas(list));
    }
    driver.keys("5");
    let screen = driver.screen(80, 24);
    assert_eq!(screen.matches("web.2").count(), 1, "{screen}");
    assert!(screen.contains("preparing → ready"), "{screen}");
    driver.keys("T");
    assert_eq!(driver.screen(80, 24).matches("web.2").count(), 3);
}

#[test]
fn author_and_unobserved_time_are_visible_at_80_columns() {
    let mut driver = Driver::new(&with_failures(&[3_000]), true);
    let action = Entry {
        seq: 0,
        kept: true,
        at: ago(20),
        kind: "action".into(),
        name: "web".into(),
        text: "update: docker service update --image registry.example.com/shop/web:1.9 web".into(),
        subject: Subject::Other,
        gravity: EntryLevel::Note,
        meaning: EntryCategory::Action,
        who: Some("ann".into()),
        state: None,
    };
    driver.send(Event::History(vec![action], Vec::new()));
    let watched = [(3_000, 2_000), (800, 0)];
    let watched = watched.map(|(from, to)| skep::cluster::Period { from: ago(from), to: ago(to) });
    driver.send(Event::Coverage(watched.into()));
    driver.keys("5");
    insta::assert_snapshot!("events_with_a_gap", driver.screen(80, 24));
}

#[test]
fn cursor_stays_on_the_last_row_that_the_user_selected() {
    let mut driver = Driver::new(&with_failures(&[400, 300]), true);
    driver.keys("5kj");
    driver.advance_secs(1);
    driver.send_deltas(with_failures(&[400, 300, -1]).deltas(2));
    let selected = |driver: &Driver| line_containing(&driver.screen(120, 40), "›").to_owned();
    assert!(selected(&driver).contains(&ago(300).format_time()), "{}", selected(&driver));
    driver.keys("G");
    assert!(!selected(&driver).contains(&ago(300).format_time()));
}
