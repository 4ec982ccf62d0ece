//! What the screens put in front during an incident, and the keys that lead to it.

use skep::{cluster::TaskState, session::Session, ui::Effect};

use crate::{
    cluster_fixture::{cluster, shop},
    driver::Driver,
    views::document,
};

fn selected_row(driver: &Driver) -> String {
    let screen = driver.screen(120, 40);
    screen.lines().find(|line| line.contains('›')).expect(&screen).to_owned()
}

#[test]
fn failing_filter_lists_everything_in_trouble_and_nothing_else() {
    for (view, in_trouble, healthy) in [
        ("2", ["shop_api", "edge_proxy"], "shop_db"),
        ("3", ["node-5", "node-5"], "node-4"),
        ("4", ["shop_api.1", "edge_proxy.3"], "shop_db.1"),
    ] {
        let mut driver = Driver::new(&shop(), true);
        driver.keys(&format!("{view}H/failing<enter>"));
        let screen = driver.screen(120, 40);
        let rows = screen.split_once('╭').unwrap().1;
        assert!(in_trouble.iter().all(|name| rows.contains(name)), "{screen}");
        assert!(!rows.contains(healthy), "{screen}");
    }
}

#[test]
fn problems_key_lands_on_the_worst_problem_and_its_error_can_be_copied() {
    let mut driver = Driver::new(&shop(), true);
    driver.keys("7G27");
    assert!(selected_row(&driver).contains("shop_api"), "{}", selected_row(&driver));

    driver.keys("c");
    let is_error = |effect: &Effect| matches!(effect, Effect::Copy(text) if text.contains("137"));
    assert!(driver.effects.iter().any(is_error));
}

#[test]
fn repeated_events_are_one_row_until_enter_unfolds_it() {
    let mut c = cluster().manager("m1").service("web", 1);
    for age in [90, 60, 30] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    }
    let mut driver = Driver::new(&c, true);
    let failures = |driver: &Driver| driver.screen(120, 40).matches("failed on m1").count();

    driver.keys("5");
    assert!(selected_row(&driver).contains("3×"));
    assert_eq!(failures(&driver), 1);
    driver.keys("<enter>");
    assert_eq!(failures(&driver), 3);
    driver.keys("<esc>");
    assert_eq!(failures(&driver), 1);
}

#[test]
fn keys_of_merged_views_open_their_content_in_its_new_place() {
    for (keys, view, content) in [
        ("%", "[2 Services]", "MEM▾"),
        ("0:mem<enter>", "[2 Services]", "MEM▾"),
        ("4%", "[4 Tasks]", "MEM▾"),
        ("M", "[3 Nodes]", "[Map]"),
        ("3,", "[3 Nodes]", "[Map]"),
        (":errors<enter>", "[7 Problems]", "[Errors]"),
        ("7.", "[7 Problems]", "[Errors]"),
        (":changed<enter>", "[5 Events]", "changes"),
    ] {
        let mut driver = Driver::new(&shop(), true);
        driver.keys(keys);
        let screen = driver.screen(120, 40);
        assert!(screen.contains(view) && screen.contains(content), "{keys}\n{screen}");
    }
}

#[test]
fn comment_alone_silences_a_problem_for_the_suggested_time() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("7Sann is on it<enter>");
    let (_, request) =
        driver.calls(Session::record_stack).pop().expect("a plan should be requested");
    assert!(format!("{request:?}").contains("ann is on it"), "{request:?}");
}

#[test]
fn long_name_to_confirm_leaves_room_for_the_input_and_its_error() {
    let name = "monitoring-production_access-log-shipper-for-the-european-sites";
    let mut driver = Driver::new(&cluster().manager("m1").service(name, 1), false);
    driver.keys("2<delete>");
    driver.respond_with_documents(vec![document(name, 1)]);
    driver.keys("wrong<enter>");
    let screen = driver.screen(80, 24);
    assert!(screen.contains(&format!("\"{name}\"")), "{screen}");
    assert!(screen.contains("wrong▏  does not match"), "{screen}");
}
