//! Keys act on the object that the user is looking at, in every pane.

use skep::{
    engine::{LogFrame, Output},
    session::{Command, Event, FollowedLog, Session, Token},
    ui::{Effect, KeyOverride, Keymap, actions::KeyContext},
};

use crate::{
    cluster_fixture::{NOW, cluster},
    driver::Driver,
    preview::{calm, with_containers},
};

/// Presses `keys`, and returns the service whose rollback they have started to plan.
fn rolled_back_by(driver: &mut Driver, keys: &str) -> Option<String> {
    driver.effects.clear();
    driver.keys(keys);
    driver.calls(Session::versions).first().map(|(_, id)| id.as_str().replace("id-of-", ""))
}

pub fn followed(driver: &Driver) -> (Token, Vec<FollowedLog>) {
    let mut requests = driver.effects.iter().filter_map(|effect| match effect {
        Effect::Session(_, Command::Logs(token, logs)) => Some((*token, logs.clone())),
        _ => None,
    });
    requests.next_back().unwrap()
}

#[test]
fn rollback_scale_and_shell_work_in_logs_and_on_pages() {
    for pane in ["z", "l", "d", "y", "<enter>l", "<enter>d", "<enter>y"] {
        let open = |key| {
            let mut driver = Driver::new(&calm(), false);
            driver.keys(&format!("2j{pane}{key}"));
            driver
        };
        assert_eq!(rolled_back_by(&mut open(""), "r").as_deref(), Some("shop_db"), "{pane}");
        assert!(open("s3<enter>").documents_request().is_some(), "{pane}");
        assert!(open("!").last_argument(Session::shell).is_some(), "{pane}");
    }
}

#[test]
fn log_of_several_services_acts_on_the_selected_line_or_asks() {
    let mut driver = Driver::new(&calm(), false);
    driver.keys(":logs shop_web shop_db<enter>");
    let (token, logs) = followed(&driver);
    assert_eq!(logs.len(), 4);
    let frame = LogFrame { at: Some(NOW), output: Output::Stdout, text: b"from the web".to_vec() };
    driver.send(Event::Lines(token, logs[3].source.clone(), vec![frame]));
    assert_eq!(rolled_back_by(&mut driver, "r"), None);
    insta::assert_snapshot!(driver.screen(80, 24));
    assert_eq!(rolled_back_by(&mut driver, "<enter>").as_deref(), Some("shop_db"));
    assert_eq!(rolled_back_by(&mut driver, "<esc>kr").as_deref(), Some("shop_web"));
}

#[test]
fn bindings_of_an_older_config_keep_their_meaning() {
    use KeyContext::{Log, Page, Table};
    for (action, key, context, expected) in [
        ("wrap", "r", Log, "wrap"),
        ("rollback", "n", Log, "rollback"),
        ("rollback", "F5", Log, "rollback"),
        ("restart", "n", Page, "restart"),
        ("describe", ".", Table, "describe"),
        ("describe", "@", Table, "describe"),
    ] {
        let keymap =
            Keymap::new(None, &[KeyOverride { context: None, action, keys: &[key.to_owned()] }])
                .unwrap();
        assert_eq!(keymap.lookup(context, &Keymap::parse_key(key).unwrap()).unwrap().id, expected);
    }
}

#[test]
fn list_keeps_its_selection_after_a_part_of_it_was_shown() {
    for keys in ["2G9<enter><esc>2", "2G9<enter><esc><esc>", "4G2<enter><esc>4", "4G14"] {
        let mut driver = Driver::new(&calm(), false);
        driver.keys(keys);
        assert_eq!(rolled_back_by(&mut driver, "r").as_deref(), Some("shop_web"), "{keys}");
    }
}

#[test]
fn escape_clears_the_filter_before_the_marks_even_under_a_notice() {
    let mut driver = Driver::new(&calm(), false);
    driver.keys("2/shop_db<enter><space>O");
    driver.advance_secs(1);
    driver.keys("<esc>");
    let screen = driver.screen(80, 24);
    assert!(screen.contains("shop_web") && screen.contains("1 marked"), "{screen}");
}

#[test]
fn search_scrolls_a_page_to_its_match() {
    let mut driver = Driver::new(&calm(), false);
    driver.keys("2d");
    assert!(!driver.screen(80, 14).contains("shop_api.2"));
    driver.keys("/api.2<enter>");
    assert!(driver.screen(80, 14).contains("shop_api.2"));
    driver.keys("<esc>");
    assert!(driver.screen(80, 14).contains("service shop_api"));
}

#[test]
fn log_continues_after_its_stack_is_created_again() {
    let mut driver = Driver::new(&calm(), false);
    driver.keys("9l");
    driver.send_deltas(cluster().manager("m1").node("n2").deltas(2));
    assert_eq!(followed(&driver).1, []);
    let mut again = with_containers(
        cluster().manager("m1").node("n2").service("shop_new", 1).service("shop_other", 2),
    );
    again.last().name = "shop_db".into();
    again.tasks.iter_mut().for_each(|task| task.id = format!("again-{}", task.id).as_str().into());
    driver.send_deltas(again.deltas(3));
    assert_eq!(followed(&driver).1.len(), 3);
    insta::assert_snapshot!(driver.screen(80, 24));
}

#[test]
fn restart_on_an_unreachable_node_offers_a_force_update_instead() {
    let c = calm();
    for is_reachable in [true, false] {
        let mut driver = Driver::new(&c, false);
        if !is_reachable {
            driver
                .node_facts
                .unreachable
                .insert(c.tasks[0].node.clone().unwrap(), "connection refused".into());
        }
        driver.keys("4<c-k>");
        if !is_reachable {
            insta::assert_snapshot!(driver.screen(80, 24));
        }
        driver.keys("y<c-g>");
        let has_started = driver
            .effects
            .iter()
            .any(|effect| matches!(effect, Effect::Session(_, Command::Job(..))));
        assert_eq!(
            (has_started, driver.documents_request().is_some()),
            (is_reachable, !is_reachable)
        );
    }
}
