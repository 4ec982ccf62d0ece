//! In every view, the keys listed in the help have an effect and the other keys have none.

use std::collections::BTreeSet;

use ratatui::buffer::Cell;
use skep::{
    cluster::{Delta, EngineEvent},
    session::{Command, Event, LogFrame, Output},
    ui::{
        Effect, Keymap,
        actions::{ACTIONS, KeyContext},
    },
};

use crate::{
    cluster_fixture::{ago, cluster, shop},
    driver::Driver,
    support::Sweep,
};

/// The UI states to test: a name, the key context, and the keys that lead to the state.
const UI_STATES: [(&str, KeyContext, &str); 14] = [
    ("Overview, services", KeyContext::Table, "j"),
    ("Overview, nodes", KeyContext::Table, "<tab>j"),
    ("Overview, tasks", KeyContext::Table, "<tab><tab>j"),
    ("Overview, events", KeyContext::Events, "<tab><tab><tab>k"),
    ("Services", KeyContext::Table, "2j"),
    ("Nodes", KeyContext::Table, "3j"),
    ("Tasks", KeyContext::Table, "4j"),
    ("Tasks of a service", KeyContext::Table, "2/shop_api<enter><enter>j"),
    ("Events", KeyContext::Events, "5k"),
    ("Logs, none", KeyContext::Log, "2/zzz<enter>6"),
    ("Log", KeyContext::Log, "2/shop_web<enter>l6k"),
    ("Problems", KeyContext::Problems, "7"),
    ("Stacks", KeyContext::Table, "9"),
    ("All kinds", KeyContext::Table, "0j"),
];

/// Movement actions, which have no effect at the top or bottom of a list.
const MOVEMENT_ACTIONS: [&str; 10] = [
    "up",
    "down",
    "top",
    "bottom",
    "half-up",
    "half-down",
    "page-up",
    "page-down",
    "next-error",
    "previous-error",
];

fn driver_after(keys: &str, read_only: bool) -> Driver {
    let mut driver = Driver::new(&shop(), read_only);
    let events = (0..40).map(|i| {
        Delta::Event(EngineEvent {
            at: ago(600 - i * 10),
            kind: "secret".into(),
            action: "create".into(),
            id: format!("s{i}").as_str().into(),
            attributes: vec![],
        })
    });
    driver.send_deltas(events.collect());
    driver.advance_secs(1);
    driver.keys(keys);
    let logs = driver.effects.iter().rev().find_map(|e| match e {
        Effect::Session(_, Command::Logs(token, tasks)) if !tasks.is_empty() => {
            Some((*token, tasks[0].source.clone()))
        }
        _ => None,
    });
    if let Some((token, task)) = logs {
        let frames = (0..100).map(|i| LogFrame {
            at: Some(ago(200 - i)),
            output: if i % 2 == 0 { Output::Stdout } else { Output::Stderr },
            text: format!(
                "line {i} {} {}",
                if i % 10 == 0 { "ERROR" } else { "" },
                "on ".repeat(80)
            )
            .into_bytes(),
        });
        driver.send(Event::Lines(token, task, frames.collect()));
        driver.keys("kkk");
    }
    driver.effects.clear();
    driver
}

/// Returns the screen's cells and, separately, the status message and the key hints, which may only
/// explain why a key had no effect.
fn body_and_bottom(driver: &Driver) -> (Vec<Cell>, String) {
    let mut cells = driver.buffer(160, 50).content;
    let bottom = cells.split_off(160 * 48);
    (cells, bottom.iter().map(Cell::symbol).collect())
}

fn press(driver: &mut Driver, key: &str) {
    let event = Keymap::parse_key(key).unwrap_or_else(|| panic!("{key} is not a valid key"));
    driver.press(event);
}

/// A UI state and its screen contents before the key under test is pressed.
struct StartState<'p> {
    keys: &'p str,
    position_keys: &'p str,
    read_only: bool,
    body: Vec<Cell>,
}

impl<'p> StartState<'p> {
    fn new(keys: &'p str, position_keys: &'p str, read_only: bool) -> Self {
        let mut start = Self { keys, position_keys, read_only, body: Vec::new() };
        start.body = body_and_bottom(&start.driver()).0;
        start
    }

    fn driver(&self) -> Driver {
        let mut driver = driver_after(self.keys, self.read_only);
        driver.keys(self.position_keys);
        driver.effects.clear();
        driver
    }

    /// Returns true if `key` has an effect other than an error message.
    fn responds_to(&self, key: &str) -> bool {
        let mut driver = self.driver();
        press(&mut driver, key);
        let is_significant = |e: &Effect| {
            !matches!(
                e,
                Effect::Session(
                    _,
                    Command::PollServices(_) | Command::UserActive | Command::PreviewLogs(..)
                )
            )
        };
        if driver.effects.iter().any(is_significant) {
            return true;
        }
        // The filter prompt, the start of a range selection or a report, and the result of a
        // rebalance that has nothing to move appear only in the bottom lines.
        let (body, bottom) = body_and_bottom(&driver);
        let responses = ["Enter apply", "Selection started", "No move would", "for the report"];
        body != self.body || responses.iter().any(|text| bottom.contains(text))
    }
}

#[test]
fn help_lists_exactly_the_keys_that_work() {
    assert_help_matches_keys(false);
}

#[test]
fn help_lists_exactly_the_keys_that_work_in_read_only_mode() {
    assert_help_matches_keys(true);
}

/// Asserts that in every UI state, a key has an effect if and only if the help lists it.
fn assert_help_matches_keys(read_only: bool) {
    let mut mismatches = Vec::new();
    let keymap = Keymap::default();
    for (name, context, state_keys) in Sweep::Ordinary.one_in(3, UI_STATES) {
        let starts = ["", "g", "G"]
            .map(|position_keys| StartState::new(state_keys, position_keys, read_only));
        let mut driver = driver_after(state_keys, read_only);
        let footer = driver.screen(400, 50).lines().last().unwrap_or("").to_owned();
        driver.keys("?");
        let help = driver.screen(160, 100);
        let pressed = Sweep::Ordinary.one_in(16, ACTIONS.iter().map(|action| action.id));
        for action in ACTIONS.iter() {
            let line = format!(
                "{:>14}  {}",
                keymap.keys_or_command(action, context),
                action.description_in(context)
            );
            let listed = help.contains(&line);
            assert!(
                !(read_only && action.writes && listed),
                "{name}: {} is listed in read-only mode",
                action.id
            );
            let has_keys = action.contexts.contains(&context);
            assert!(has_keys || !listed, "{name}: {} is listed but not bound", action.id);
            if !has_keys {
                continue;
            }
            for key in action.keys_in(context).iter().filter(|_| pressed.contains(&action.id)) {
                let in_footer =
                    action.footer.is_some_and(|label| footer.contains(&format!(" {key} {label}")));
                let start_count = if MOVEMENT_ACTIONS.contains(&action.id) { 3 } else { 1 };
                let has_effect = starts[..start_count].iter().any(|start| start.responds_to(key));
                if has_effect != listed || (in_footer && !has_effect) {
                    mismatches.push(format!(
                        "{name}, {}: {key} ({}) is {} and does {}",
                        if read_only { "read-only" } else { "read-write" },
                        action.id,
                        if listed { "offered" } else { "not offered" },
                        if has_effect { "something" } else { "nothing" },
                    ));
                }
            }
        }
    }
    assert!(mismatches.is_empty(), "{} mismatches:\n{}", mismatches.len(), mismatches.join("\n"));
}

/// A pager's keys, such as `f` and `u`, must not open a plan, a prompt or an editor.
#[test]
fn log_view_uses_pager_keys() {
    let log = "2/shop_web<enter>l6k";
    for (key, equivalent) in
        [("f", "PgDn"), ("b", "PgUp"), ("d", "Ctrl-d"), ("u", "Ctrl-u"), ("F", "G")]
    {
        for position_keys in Sweep::Ordinary.one_in(3, ["", "g", "<pgup>"]) {
            let [actual, expected] = [key, equivalent].map(|key| {
                let mut driver = driver_after(log, false);
                driver.keys(position_keys);
                press(&mut driver, key);
                driver.screen(160, 50)
            });
            assert_eq!(actual, expected, "{key} and {equivalent} after {position_keys:?}");
        }
    }
    let keys: Vec<&str> = ACTIONS
        .iter()
        .filter(|a| a.writes && !a.contexts.contains(&KeyContext::Log))
        .flat_map(|a| a.keys.iter().copied())
        .collect();
    for key in keys.into_iter().chain(["D", "Delete", "+", "-"]) {
        let mut driver = driver_after(log, false);
        press(&mut driver, key);
        assert!(driver.documents_request().is_none(), "{key}");
        let screen = driver.screen(160, 50);
        assert!(!["replicas:", "image:", "labels:"].iter().any(|p| screen.contains(p)), "{screen}");
    }
    let mut driver = driver_after(log, false);
    driver.keys("m");
    assert!(driver.screen(160, 50).contains("The key m does nothing here."));
}

/// `e` opens the editor on the selected service, `t` edits node labels, and Ctrl-l
/// redraws any view.
#[test]
fn edit_labels_and_redraw_keys_work_in_their_contexts() {
    let mut driver = driver_after("2/shop_api<enter>", false);
    driver.keys("e");
    assert!(driver.documents_request().is_some());
    let mut driver = driver_after("3j", false);
    driver.keys("t");
    assert!(driver.screen(120, 40).contains("Labels of"));
    for state_keys in ["2j", "7", "2/shop_web<enter>l6k", "8", "2d", "?", "w"] {
        let mut driver = driver_after(state_keys, false);
        driver.keys("<c-l>");
        let redrawn = |e: &Effect| matches!(e, Effect::Redraw);
        assert!(driver.effects.iter().any(redrawn), "{state_keys}");
    }
}

#[test]
fn help_in_the_clusters_view_lists_the_keys_of_that_view() {
    let mut driver = driver_after("8", false);
    driver.keys("?");
    let help = driver.screen(160, 100);
    assert!(help.contains("Clusters · read-write"), "{help}");
    let keymap = Keymap::default();
    for action in ACTIONS.iter() {
        let line = format!(
            "{:>14}  {}",
            keymap.keys_or_command(action, KeyContext::Clusters),
            action.description_in(KeyContext::Clusters)
        );
        // These keys need a second cluster or an action to dismiss, and there is neither.
        let is_unavailable = ["next-cluster", "previous-cluster", "dismiss"].contains(&action.id);
        let works = action.contexts.contains(&KeyContext::Clusters) && !is_unavailable;
        assert_eq!(help.contains(&line), works, "{}", action.id);
    }
}

#[test]
fn esc_that_dismisses_a_message_also_goes_back() {
    for (view, title) in [("2", "Services"), ("7", "Problems"), ("8", "Managers of")] {
        let mut driver = Driver::new(&shop(), true);
        driver.keys(view);
        driver.keys("s");
        let message = driver.screen(120, 40).lines().nth(38).unwrap().to_owned();
        driver.advance_secs(1);
        driver.keys("<esc>");
        let screen = driver.screen(120, 40);
        assert_ne!(screen.lines().nth(38).unwrap(), message, "Esc should dismiss the message");
        assert!(screen.contains("Tasks of"), "view {view} ({title}) should close:\n{screen}");
    }
    // An Esc that arrives before the user could have read the message goes back as usual.
    let mut driver = Driver::new(&shop(), true);
    driver.keys("2s<esc>");
    assert!(driver.screen(120, 40).contains("Tasks of"));
}

#[test]
fn ctrl_d_and_ctrl_u_move_half_a_page() {
    let swarm = (0..60).fold(cluster().manager("m1"), |c, n| c.service(&format!("s{n:02}"), 1));
    let row_after = |keys: &str| -> usize {
        let mut driver = Driver::new(&swarm, true);
        driver.keys("2H");
        driver.screen(80, 24);
        driver.keys(keys);
        let screen = driver.screen(80, 24);
        let (_, row) = screen.split_once('›').unwrap();
        row.split_once(" s").unwrap().1[..2].parse().unwrap()
    };
    let page = row_after("<pgdn>");
    assert!((15..20).contains(&page), "{page}");
    assert_eq!(row_after("<c-d>"), page / 2);
    assert_eq!(row_after("<pgdn><c-u>"), page - page / 2);
}

/// A skipped line could be a warning in a plan.
#[test]
fn paging_through_a_popup_skips_no_line() {
    for (open, rows) in
        Sweep::Ordinary.one_in(3, [("?", 24), ("?", 16), ("2/shop_api<enter>d", 16)])
    {
        let [by_lines, by_pages] = [("j", 120), ("<pgdn>", 20)].map(|(key, times)| {
            let mut driver = Driver::new(&shop(), false);
            driver.keys(open);
            let mut words = BTreeSet::new();
            for _ in 0..times {
                let screen = driver.screen(80, rows);
                words.extend(screen.split(|c: char| !c.is_alphabetic()).map(str::to_owned));
                driver.keys(key);
            }
            words
        });
        let skipped: Vec<_> = by_lines.difference(&by_pages).collect();
        assert!(skipped.is_empty(), "{open} in {rows} rows: {skipped:?}");
    }
}
