//! What an operator needs is visible and reachable at 80x24.

use ratatui::style::Modifier;
use skep::{
    cluster::{NodeState, TaskState},
    session::{Event, Outcome, Session},
    ui::View,
};

use crate::{
    cluster_fixture::{cluster, shop},
    driver::Driver,
};

fn driver_after(keys: &str) -> Driver {
    let mut driver = Driver::new(&shop(), false);
    driver.keys(keys);
    driver
}

fn selected_row(driver: &Driver) -> String {
    driver.screen(80, 24).lines().find(|line| line.contains('›')).unwrap().to_owned()
}

#[test]
fn error_in_the_log_of_a_crash_is_visible_and_bold() {
    let mut driver = driver_after("7");
    driver.advance_secs(1);
    driver.respond_with_log(&["starting", "FATAL no database", "at a", "at b", "at c"]);
    let screen = driver.screen(80, 24);
    let buffer = driver.buffer(80, 24);
    let is_bold = |text: &str| {
        let row = screen.lines().position(|line| line.contains(text)).expect(&screen);
        buffer[(22, row as u16)].modifier.contains(Modifier::BOLD)
    };
    assert!(is_bold("FATAL no database"));
    assert!(!is_bold("at a"));
}

#[test]
fn selection_stays_on_its_problem_when_a_worse_one_arrives() {
    let swarm = || {
        let mut swarm = cluster().manager("m1").node("n2").service("db", 1);
        swarm.tasks.clear();
        swarm.task(1, TaskState::Rejected, "No such image: shop/db:9", 660)
    };
    let mut driver = Driver::new(&swarm(), false);
    driver.keys("7");
    driver.advance_secs(400);
    let mut worse = swarm();
    let node = worse.nodes.last_mut().unwrap();
    node.version = 9_000;
    node.state = NodeState::Down;
    node.updated = Some(driver.now);
    driver.send_deltas(worse.deltas(2));
    driver.advance_secs(1);
    driver.advance_secs(11);
    assert!(selected_row(&driver).contains("db"), "{}", driver.screen(80, 24));
    driver.keys("k");
    assert!(selected_row(&driver).contains("n2"), "{}", driver.screen(80, 24));
}

#[test]
fn typing_replaces_the_old_filter_unless_the_cursor_moves_first() {
    assert!(selected_row(&driver_after("2/api<enter>/db<enter>")).contains("shop_db"));
    assert!(driver_after("2/shop<enter>/<end>_w<enter>").screen(80, 24).contains("/shop_w "));
}

#[test]
fn shell_on_a_service_prefers_a_running_task_on_the_connected_manager() {
    let shell_in = |service: &str| {
        let driver = driver_after(&format!("2/{service}<enter>!"));
        driver.last_argument(Session::shell).map(|approved| approved.plan().name.clone())
    };
    assert_eq!(shell_in("shop_db").as_deref(), Some("shop_db.1"));
    assert_eq!(shell_in("shop_web").as_deref(), Some("shop_web.2"));
}

#[test]
fn truncated_event_keeps_the_exit_code() {
    let swarm = cluster().manager("a-manager-with-a-long-name").service("checkout_worker", 1);
    let swarm = swarm.task(1, TaskState::Failed, "task: non-zero exit (137)", 20);
    let mut driver = Driver::new(&swarm, false);
    driver.keys("5");
    assert!(selected_row(&driver).contains("137"), "{}", driver.screen(80, 24));
}

#[test]
fn changes_filter_hides_task_states() {
    let screen = driver_after("5V").screen(80, 24);
    assert!(screen.contains("image 1.7 → 1.8") && !screen.contains("shop_api.1"), "{screen}");
}

#[test]
fn footer_shows_the_daily_keys_where_they_apply() {
    let has_key = |keys: &str, key: char| {
        driver_after(keys).screen(80, 24).lines().last().unwrap().contains(&format!(" {key} "))
    };
    assert!(['s', 'u', 'r', 'l'].into_iter().all(|key| has_key("2", key)) && !has_key("3", 's'));
    assert!(has_key("4/shop_db<enter>", '!') && has_key("3", '!') && !has_key("5", '!'));
    assert!(has_key("5", 'V') && has_key("5VV", 'V') && !has_key("2", 'V'));
}

#[test]
fn esc_returns_to_the_previous_screen() {
    for (origin, detour) in
        [("71", "l"), ("71", "6"), ("1z", "5"), ("2d", "l"), ("2d", "y"), ("2d", ":")]
    {
        let mut driver = driver_after(origin);
        let before = driver.screen(80, 24);
        driver.keys(detour);
        assert_ne!(driver.screen(80, 24), before, "{origin} {detour}");
        driver.keys("<esc>");
        assert_eq!(driver.screen(80, 24), before, "{origin} {detour}");
    }
}

#[test]
fn palette_works_on_every_page() {
    let expected = driver_after(":networks<enter>").screen(80, 24);
    for page in ["2d", "2y", "?", "V", ":contexts<enter>", ":swarm<enter>"] {
        let mut driver = driver_after(page);
        let before = driver.screen(80, 24);
        driver.keys(":networks<enter>");
        assert_eq!(driver.screen(80, 24), expected, "{page}");
        driver.keys("<esc>");
        assert_eq!(driver.screen(80, 24), before, "{page}");
    }
}

#[test]
fn every_view_is_named_next_to_the_key_for_all_views() {
    for view in View::ALL {
        let mut driver = driver_after(&format!(":{}<enter>", view.kind().id));
        // A tip about the view's key covers the border for a few seconds.
        driver.advance_secs(10);
        let screen = driver.screen(80, 24);
        let tabs = screen.lines().find(|line| line.contains("0 All")).expect(&screen);
        assert!(*view == View::All || tabs.contains(view.host().name()), "{screen}");
    }
}

#[test]
fn problems_list_gets_the_rows_that_the_details_do_not_need() {
    let many = (0..12).fold(shop(), |c, n| {
        let name = format!("extra-{n}");
        c.node(&name).down(&name, "heartbeat failure")
    });
    let mut driver = Driver::new(&many, false);
    driver.keys("7");
    let list_end = |driver: &Driver| driver.screen(80, 29).lines().position(|l| l.starts_with('╰'));
    let first = list_end(&driver);
    driver.keys("jj");
    let screen = driver.screen(80, 29);
    assert!(list_end(&driver) > first && !screen.contains("more lines"), "{screen}");
}

#[test]
fn finished_actions_take_one_line_and_leave_the_diagnosis_on_screen() {
    let mut driver = driver_after("2");
    for name in ["shop_db", "shop_web", "edge_proxy"] {
        driver.advance_secs(1);
        driver.keys(&format!(":scale {name} 7<enter>"));
        let document = crate::views::document(name, 1);
        let target = document.target.clone();
        driver.respond_with_documents(vec![document]);
        driver.keys("y");
        let outcome = Outcome::Rejected("the manager is busy".into());
        driver.send(Event::Outcome(target, Box::new(outcome)));
    }
    driver.keys("j");
    insta::assert_snapshot!("finished_actions", driver.screen(80, 24));
    driver.keys("7");
    insta::assert_snapshot!("finished_actions_below_problems", driver.screen(80, 24));
}
