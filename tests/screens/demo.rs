//! The demo suggests the next key, and its charts start with a history.

use std::sync::Arc;

use skep::{
    cluster::{
        Delta,
        grant::ClusterNo,
        usage::{Metric, Sample, SampleBatch, SampleSource, USAGE_HISTORY_LEN},
    },
    commands::write_grant,
    session::Event,
    ui::{Effect, KeyOverride, Keymap, OpenCluster, StartupOptions},
};

use crate::{
    cluster_fixture::{Cluster, ago, cluster, shop},
    driver::Driver,
};

fn demo() -> StartupOptions {
    StartupOptions { is_demo: true, ..StartupOptions::default() }
}

fn open(c: &Cluster, options: StartupOptions, read_only: bool) -> Driver {
    let grant = write_grant(ClusterNo(0), read_only, false);
    let open = OpenCluster { endpoint: "unix:///test.sock".into(), grant, ..Default::default() };
    let mut driver = Driver::with_options(options, vec![open]);
    driver.connect(0);
    driver.send_deltas([Delta::Cluster(c.info())].into_iter().chain(c.deltas(1)).collect());
    driver
}

/// Presses `keys`, and returns the row above the footer.
fn hint_after(driver: &mut Driver, keys: &str) -> String {
    driver.keys(keys);
    format!("{keys:>6} {}\n", driver.screen(80, 24).lines().nth(22).unwrap())
}

#[test]
fn hints_follow_problems_view_and_keymap() {
    let mut driver = open(&shop(), demo(), false);
    let mut hints = ["", ",", "G", "3", ":why<enter><esc>", "7", "j", "6"]
        .map(|keys| hint_after(&mut driver, keys))
        .concat();

    hints += "read-only\n";
    let mut driver = open(&shop(), demo(), true);
    hints += &["", "7", "j"].map(|keys| hint_after(&mut driver, keys)).concat();

    hints += "healthy\n";
    let mut driver = open(&cluster().manager("m1").service("web", 2), demo(), false);
    hints += &["", "%"].map(|keys| hint_after(&mut driver, keys)).concat();

    hints += "rebound\n";
    let change = KeyOverride { context: None, action: "why", keys: &["F9".into()] };
    let keymap = Arc::new(Keymap::new(None, &[change]).unwrap());
    hints += &hint_after(&mut open(&shop(), StartupOptions { keymap, ..demo() }, false), "3");
    insta::assert_snapshot!(hints);
}

#[test]
fn hint_is_absent_from_wall_and_yields_to_popups_and_toasts() {
    let screen = |options, keys| {
        let mut driver = open(&shop(), options, false);
        driver.keys(keys);
        driver.screen(80, 24)
    };
    assert_ne!(screen(demo(), ""), screen(StartupOptions::default(), ""));
    for keys in [":wall<enter>", "8", "s", "7m"] {
        let rows = |options| screen(options, keys).lines().skip(20).collect::<String>();
        assert_eq!(rows(demo()), rows(StartupOptions::default()), "{keys}");
    }
}

#[test]
fn usage_history_is_simulated_only_in_demo_and_only_since_task_started() {
    let mut c = cluster().manager("m1").service("web", 2);
    (c.tasks[0].since, c.tasks[1].since) = (Some(ago(3_600)), Some(ago(35)));
    let steps = |options| {
        let mut driver = open(&c, options, true);
        // The first reading of a task has no rates.
        let first = Sample::default().with(Metric::Memory, 1e6);
        for sample in [first, first.with(Metric::Cpu, 20.0)] {
            let samples = Ok(c.tasks.iter().map(|task| (task.id.clone(), sample)).collect());
            let source = SampleSource::Node(c.nodes[0].id.clone());
            driver.send(Event::Samples(SampleBatch { source, samples }));
        }
        let usage = driver.app.cluster().model.store().usage();
        [&c.tasks[0], &c.tasks[1]].map(|task| {
            let history = usage.history([task], Metric::Cpu, USAGE_HISTORY_LEN, driver.now);
            history.iter().flatten().count()
        })
    };
    assert_eq!(steps(demo()), [USAGE_HISTORY_LEN, 4]);
    assert_eq!(steps(StartupOptions::default()), [1, 1]);
}

#[test]
fn banner_leaves_the_instruction_to_the_hint() {
    let banner =
        |options| open(&shop(), options, false).screen(120, 24).lines().nth(2).unwrap().to_owned();
    assert!(banner(StartupOptions::default()).contains("press 7"));
    assert!(!banner(demo()).contains("press"));
}

#[test]
fn only_a_paced_demo_offers_and_starts_the_next_incident() {
    for is_demo_paced in [false, true] {
        let healthy = cluster().manager("m1").service("web", 2);
        let mut driver = open(&healthy, StartupOptions { is_demo_paced, ..demo() }, false);
        assert_eq!(hint_after(&mut driver, "").contains(":continue"), is_demo_paced);
        driver.keys(":continue<enter>");
        let is_started = driver.effects.iter().any(|effect| matches!(effect, Effect::NextIncident));
        assert_eq!(is_started, is_demo_paced);
    }
}

#[test]
fn hints_lead_through_a_deploy_and_a_clean_up_once_nothing_is_wrong() {
    let shop_with = |image: &str| {
        let mut c = cluster().manager("m1").service("shop_api", 1).service("shop_web", 2);
        c.last().image = image.into();
        c
    };
    let paced = StartupOptions { is_demo_paced: true, ..demo() };
    let mut driver = open(&shop_with("shop/web:2.2"), paced, false);
    let mut hints = ["3", "2", "/web<enter>"].map(|keys| hint_after(&mut driver, keys)).concat();

    driver.send_deltas(shop_with("shop/web:2.3").deltas(2));
    hints += &["", "3", "."].map(|keys| hint_after(&mut driver, keys)).concat();
    insta::assert_snapshot!(hints);
}

#[test]
fn hint_leads_back_from_the_details_of_another_problem() {
    let mut driver = open(&shop(), demo(), false);
    insta::assert_snapshot!(
        ["7j", "<tab>", "<esc>"].map(|keys| hint_after(&mut driver, keys)).concat()
    );
}

#[test]
fn paced_demo_announces_the_return_of_a_lost_node() {
    let c = cluster().manager("m1").node("w1").service("web", 0).down("w1", "heartbeat failure");
    let mut driver = open(&c, StartupOptions { is_demo_paced: true, ..demo() }, false);
    insta::assert_snapshot!(["", "7"].map(|keys| hint_after(&mut driver, keys)).concat());
}

#[test]
fn palette_completes_continue_only_in_a_paced_demo() {
    for is_demo_paced in [false, true] {
        let healthy = cluster().manager("m1").service("web", 2);
        let mut driver = open(&healthy, StartupOptions { is_demo_paced, ..demo() }, false);
        driver.keys(":cont<enter>");
        let is_started = driver.effects.iter().any(|effect| matches!(effect, Effect::NextIncident));
        assert_eq!(is_started, is_demo_paced);
    }
}

#[test]
fn next_incident_starts_at_the_log_tab() {
    let mut driver = open(&shop(), StartupOptions { is_demo_paced: true, ..demo() }, false);
    driver.keys(",");
    assert!(driver.screen(120, 30).contains("[Changes]"));
    driver.keys(":continue<enter>");
    assert!(driver.screen(120, 30).contains("[Logs]"));
}

#[test]
fn story_ends_when_the_lost_node_is_back() {
    let healthy = || cluster().manager("m1").node("w1").service("web", 0);
    let mut driver = open(&healthy(), StartupOptions { is_demo_paced: true, ..demo() }, false);
    driver.keys(":continue<enter>");
    let mut hints = String::new();

    let mut broken = healthy().down("w1", "heartbeat failure");
    broken.nodes.iter_mut().for_each(|node| node.updated = Some(driver.now));
    for (list, state) in [(2, broken), (3, healthy())] {
        driver.send_deltas(state.deltas(list));
        driver.advance_secs(60);
        driver.send_deltas(Vec::new());
        hints += &hint_after(&mut driver, "j");
    }

    // The story starts over.
    driver.keys(":continue<enter>");
    driver.advance_secs(10);
    driver.send_deltas(Vec::new());
    hints += &hint_after(&mut driver, "j");
    insta::assert_snapshot!(hints);
}
