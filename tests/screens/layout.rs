//! Pane layout at different sizes, and navigation between views.

use crossterm::event::{KeyCode, KeyEvent, KeyModifiers};
use skep::{
    cluster::ServiceId,
    session::{Command, ConnectionStatus, Event, Generation, Outcome},
    ui::{Effect, OpenCluster},
};

use crate::{
    cluster_fixture::{cluster, shop},
    driver::{Driver, is_write},
    support::Sweep,
    views::document,
};

fn is_following_logs(driver: &Driver) -> bool {
    let tasks = |e: &Effect| matches!(e, Effect::Session(_, Command::Logs(_, t)) if !t.is_empty());
    driver.effects.iter().any(tasks)
}

#[test]
fn logs_key_opens_the_log_of_the_selection() {
    for from in ["1", "2/shop_web<enter>", "3", "4", "7"] {
        let mut driver = Driver::new(&shop(), true);
        driver.keys(from);
        driver.keys("6");
        driver.advance_secs(1);
        let screen = driver.screen(120, 40);
        assert!(screen.contains("╭ Log"), "{from}\n{screen}");
        assert!(is_following_logs(&driver), "{from}\n{screen}");
    }
    let mut driver = Driver::new(&shop(), true);
    driver.keys("2/zzz<enter>6");
    assert!(!is_following_logs(&driver), "no log should open without a selection");
}

#[test]
fn actions_card_does_not_cover_the_newest_event() {
    for (width, height) in [(80, 24), (120, 40), (200, 60)] {
        for view in ["1", "5"] {
            let mut driver = Driver::new(&shop(), false);
            driver.keys("2/shop_api<enter>s5<enter>");
            driver.respond_with_documents(vec![document("shop_api", 3)]);
            driver.keys("y");
            let accepted = Outcome::Applied { version: 9, warnings: Vec::new() };
            driver
                .send(Event::Outcome(ServiceId::from("id-of-shop_api").into(), Box::new(accepted)));
            driver.keys("<esc>");
            driver.keys(view);
            if view == "1" {
                driver.keys("<tab><tab><tab><tab>");
            }
            let screen = driver.screen(width, height);
            let row_of = |needle: &str| screen.lines().position(|l| l.contains(needle));
            let newest = row_of("scale shop_api 3 → 5 by tester");
            assert!(newest.is_some() && newest < row_of(" Actions "), "{view}\n{screen}");
        }
    }
}

#[test]
fn overview_without_a_preview_gives_unused_space_to_a_long_list() {
    let mut c = cluster().manager("m1").manager("m2").manager("m3");
    for n in 0..40 {
        c = c.service(&format!("svc{n:02}"), 1);
    }
    let mut driver = Driver::new(&c, true);
    driver.keys("H");
    let screen = driver.screen(200, 60);
    let shown = (0..40).filter(|n| screen.contains(&format!("svc{n:02} "))).count();
    assert!(shown >= 34, "{shown} of 40\n{screen}");
}

#[test]
fn repeated_evidence_is_collapsed_into_one_line() {
    let mut driver = Driver::new(&shop(), true);
    driver.keys("7z");
    let screen = driver.screen(120, 60);
    assert!(screen.contains("4 times, 1m ago to 12s ago  shop_api.1 failed"), "{screen}");
    assert_eq!(screen.matches("shop_api.1 failed on mgr-1").count(), 1, "{screen}");
}

#[test]
fn only_rollback_and_scale_start_a_write_in_the_log_view() {
    let plain =
        (' '..='~').filter(|c| !"rs".contains(*c)).map(|c| (KeyCode::Char(c), KeyModifiers::NONE));
    let ctrl = ('a'..='z').map(|c| (KeyCode::Char(c), KeyModifiers::CONTROL));
    let named = [KeyCode::Enter, KeyCode::Delete, KeyCode::Backspace, KeyCode::Insert];
    let named = named.map(|code| (code, KeyModifiers::NONE));
    for (code, modifiers) in Sweep::Essential.one_in(8, plain.chain(ctrl).chain(named)) {
        let mut driver = Driver::new(&shop(), false);
        driver.keys("2/shop_web<enter>l6");
        driver.press(KeyEvent::new(code, modifiers));
        driver.advance_secs(1);
        driver.keys("y");
        let has_acted = driver.documents_request().is_some() || driver.effects.iter().any(is_write);
        assert!(!has_acted, "{code:?} {modifiers:?}");
        let screen = driver.screen(120, 40);
        assert!(!screen.contains("Plan:") && !screen.contains("replicas:"), "{code:?}\n{screen}");
    }
}

/// A tmux pane may be only a few rows high.
#[test]
fn every_view_renders_at_any_height() {
    for keys in
        ["", "2", "3", "4", "5", "6", "7", "8", "9", "0", "?", "2d", "2l", "2s5<enter>", "w"]
    {
        let mut driver = Driver::new(&shop(), false);
        driver.keys(keys);
        for (width, rows) in Sweep::Ordinary
            .one_in(12, [60, 90, 180, 400].into_iter().flat_map(|w| (1..40).map(move |r| (w, r))))
        {
            let lines = driver.screen(width, rows).lines().filter(|l| !l.trim().is_empty()).count();
            assert!(rows < 9 || lines > 3, "{keys:?} {width}x{rows}");
        }
    }
}

#[test]
fn header_distinguishes_clusters_with_a_common_prefix() {
    let open = |index| OpenCluster {
        name: Some(format!("prod-region-{index}")),
        endpoint: format!("ssh://region-{index}"),
        ..OpenCluster::default()
    };
    let mut driver = Driver::with_clusters((1..=30).map(open).collect());
    driver.connect(0);
    let shop = shop();
    let mut deltas = vec![skep::cluster::Delta::Cluster(shop.info())];
    deltas.extend(shop.deltas(1));
    driver.send_deltas(deltas);
    for index in 16..30 {
        let endpoint = format!("ssh://region-{}", index + 1);
        let reason = "gone".to_owned();
        let wait = std::time::Duration::from_secs(1);
        let lost = ConnectionStatus::Lost { endpoint, reason, retry_in: wait, leaderless: None };
        driver.send_to(index, Event::Connection(Generation(1), lost));
    }
    driver.advance_secs(1);
    let header = |width| driver.screen(width, 30).lines().next().unwrap_or_default().to_owned();
    assert!(header(80).contains("egion-17 +13 "), "{}", header(80));
    assert!(header(220).contains(" ✗ prod-region-17 +13 "), "{}", header(220));
}
