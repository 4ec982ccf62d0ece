//! What surrounds every view: the tabs, status messages, the Actions panel, popups and the help.

use ratatui::style::Modifier;
use serde_json::json;
use skep::{
    action::plan::Document,
    cluster::Availability,
    session::{Event, Outcome},
};

use crate::{
    cluster_fixture::{cluster, shop},
    driver::Driver,
    views::document,
};

fn line(driver: &Driver, (width, height): (u16, u16), row: usize) -> String {
    driver.screen(width, height).lines().nth(row).unwrap().to_owned()
}

#[test]
fn tabs_keep_the_current_view_on_a_narrow_terminal() {
    let mut driver = Driver::new(&shop(), false);
    for (keys, current) in [("9", "9 Stacks"), (":networks<enter>", "Networks")] {
        driver.keys(keys);
        let tabs = line(&driver, (60, 30), 1);
        assert!(["1 Overview", "0 All", current].iter().all(|t| tabs.contains(t)), "{tabs}");
    }
}

#[test]
fn status_message_leaves_the_key_hints_visible() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2");
    let hints = line(&driver, (80, 24), 23);
    driver.keys("T");
    assert_eq!(line(&driver, (80, 24), 22), " T does nothing here.");
    assert_eq!(line(&driver, (80, 24), 23), hints);
}

#[test]
fn status_message_is_capitalized_unless_it_starts_with_a_name() {
    for (message, shown) in [
        ("can't read it", "Can't read it"),
        ("web: gone", "web: gone"),
        ("web.1 is gone", "web.1 is gone"),
        ("skep has stopped", "skep has stopped"),
    ] {
        let mut driver = Driver::new(&shop(), false);
        driver.send(Event::Job(
            Default::default(),
            skep::session::job::JobEvent::Warning(message.into()),
        ));
        assert_eq!(line(&driver, (80, 24), 22).trim(), shown);
    }
}

#[test]
fn plan_dims_everything_behind_it_but_the_header() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("2/shop_api<enter>");
    let before = driver.buffer(160, 45);
    driver.keys("s5<enter>");
    driver.respond_with_documents(vec![document("shop_api", 3)]);
    let after = driver.buffer(160, 45);
    assert_eq!(after.content[..160], before.content[..160]);
    // These rows have the problem strip, the tabs and the table with its cursor.
    let behind = &after.content[160..160 * 7];
    let style = behind[0].style();
    assert!(behind.iter().all(|cell| cell.style() == style && cell.modifier == Modifier::empty()));
    assert!(after.content[160 * 15..160 * 30].iter().any(|cell| cell.style() != style));
}

/// Pauses a node, and reports that the Swarm has done so.
fn after_successful_action() -> Driver {
    let mut swarm = cluster().manager("m1").node("n2");
    let mut driver = Driver::new(&swarm, false);
    driver.keys(":pause-node n2<enter>");
    let spec = json!({ "Role": "worker", "Availability": "active" });
    let node = json!({ "ID": swarm.nodes[1].id.as_str(), "Version": { "Index": 1 }, "Spec": spec,
        "Description": { "Hostname": "n2" } });
    let node = Document::from_node(&node).unwrap();
    driver.respond_with_documents(vec![node.clone()]);
    driver.keys("y");
    let outcome = Outcome::Applied { version: 100, warnings: Vec::new() };
    driver.send(Event::Outcome(node.target, Box::new(outcome)));
    (swarm.nodes[1].availability, swarm.nodes[1].version) = (Availability::Pause, 100);
    driver.send_deltas(swarm.deltas(2));
    driver
}

#[test]
fn successful_action_leaves_the_panel_and_stays_on_the_actions_page() {
    let mut driver = after_successful_action();
    driver.advance_secs(10);
    assert!(driver.screen(80, 24).contains("✓ pause n2"), "{}", driver.screen(80, 24));
    driver.advance_secs(10);
    assert!(!driver.screen(80, 24).contains("╭ Actions"), "{}", driver.screen(80, 24));
    driver.keys("X");
    assert!(driver.screen(80, 24).contains("✓ pause n2"), "{}", driver.screen(80, 24));
}

#[test]
fn plan_for_services_of_one_stack_names_the_stack() {
    let mut driver = Driver::new(&shop(), false);
    driver.keys("9/shop<enter>Z");
    driver.respond_with_documents(vec![document("shop_api", 3), document("shop_web", 6)]);
    let screen = driver.screen(80, 24);
    assert!(screen.contains("Plan: stop 2 services of stack shop"), "{screen}");
}

/// Returns the keys in the first section of the help, and the whole help.
fn help_after(keys: &str) -> (Vec<String>, String) {
    let mut driver = Driver::new(&shop(), false);
    driver.keys(&format!("{keys}?"));
    let screen = driver.screen(80, 100);
    let rows = screen.lines().skip_while(|line| !line.contains("│ Most useful")).skip(1);
    let rows = rows.map_while(|line| line.split_once("│  ")?.1.split_whitespace().next());
    (rows.map(str::to_owned).collect(), screen)
}

#[test]
fn help_starts_with_twelve_keys_of_the_view() {
    for (keys, expected) in [("2", "s"), ("3", "D"), ("5", "V"), ("7", "m"), ("2l", "e")] {
        let (useful, screen) = help_after(keys);
        assert!(
            useful.len() == 12
                && [expected, ":"].iter().all(|key| useful.contains(&key.to_string())),
            "{screen}"
        );
    }
}

#[test]
fn help_on_a_page_lists_the_keys_of_the_page_instead_of_the_row_behind_it() {
    for (keys, can_scale) in [("2d", true), ("2:stats<enter>", false), ("4d", true), ("3d", false)]
    {
        let (_, screen) = help_after(keys);
        assert_eq!(screen.contains("scale the selected service"), can_scale, "{screen}");
    }
}
