//! The preview shows what a key would act on, and only the user changes that.

use std::collections::BTreeSet;

use crossterm::event::MouseEventKind;
use skep::{cluster::TaskState, session::Session};

use crate::{
    cluster_fixture::{Cluster, cluster},
    driver::Driver,
    preview::{log, open, streams, with_containers},
    support::Sweep,
};

const SIZE: (u16, u16) = (160, 50);
const NAMES: [&str; 6] = [
    "uptime-probe",
    "ledger_production_api",
    "ledger_production_invoice-mailer",
    "ledger_production_postgres",
    "storefront_api",
    "storefront_search-indexer",
];

/// Returns a cluster with the services in `names`. Those in `failing` are sorted to the top.
fn services(names: &[&str], failing: &[&str], generation: u64) -> Cluster {
    let mut c = cluster().manager("m1");
    for name in names {
        c = c.service(name, 1);
        if failing.contains(name) {
            c.tasks.pop();
            for age in [600, 400, 200] {
                c = c.task(1, TaskState::Failed, "task: non-zero exit (1)", age);
            }
        }
    }
    c.services.iter_mut().for_each(|service| service.version += generation * 1_000);
    c.tasks.iter_mut().for_each(|task| task.version += generation * 1_000);
    with_containers(c)
}

fn preview_title(driver: &Driver) -> String {
    let screen = driver.screen(SIZE.0, SIZE.1);
    let title = screen.lines().find(|row| row.contains("Settings") || row.contains("Log of"));
    title.unwrap_or_default().to_owned()
}

/// Returns the full name of each listed service, with true if it is marked.
fn listed(screen: &str) -> Vec<(&'static str, bool)> {
    let rows = screen.lines().skip_while(|row| !row.contains("REPLICAS"));
    let mut services = Vec::new();
    let mut heading = "";
    for row in rows.take_while(|row| !row.starts_with('╰')) {
        let words = Vec::from_iter(row.split(['│', ' ']).filter(|word| !word.is_empty()));
        let is_named = |name: &&str| {
            words.iter().any(|word| word == name || *name == format!("{heading}_{word}"))
        };
        services.extend(NAMES.into_iter().find(is_named).map(|name| (name, row.starts_with("│▌"))));
        if let [stack] = words[..] {
            heading = stack;
        }
    }
    services
}

/// Returns the services that the screen presents as the selection.
fn named_on_screen(driver: &Driver) -> BTreeSet<String> {
    let title = preview_title(driver);
    let screen = driver.screen(SIZE.0, SIZE.1);
    let listed = listed(&screen);
    if !title.contains("Log of") {
        // The title leaves out the stack.
        let is_named = |name: &&str| {
            let mut words = title.split_whitespace();
            words.any(|word| {
                word == *name || name.split_once('_').is_some_and(|(_, rest)| rest == word)
            })
        };
        return NAMES.into_iter().filter(is_named).map(str::to_owned).collect();
    }
    let marked = listed.iter().filter(|(_, is_marked)| *is_marked);
    let marked = BTreeSet::from_iter(marked.map(|(name, _)| (*name).to_owned()));
    assert!(
        title.contains(&format!("{} marked", marked.len())) || title.contains("hidden"),
        "{screen}"
    );
    marked
}

/// Presses `keys`, and returns the services for which they start a plan.
fn targets_of(driver: &mut Driver, keys: &str) -> BTreeSet<String> {
    driver.effects.clear();
    driver.keys(keys);
    let targets = driver.calls(Session::documents).first().map(|(_, targets)| targets.to_vec());
    if targets.is_some() {
        driver.keys("<esc>");
    }
    let ids = targets.iter().flatten().filter_map(|target| target.service());
    ids.map(|id| id.as_str().trim_start_matches("id-of-").to_owned()).collect()
}

fn set(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

#[test]
fn each_action_hits_what_the_screen_named() {
    let mut actions = 0;
    for seed in Sweep::Essential.one_in(4, 0..24) {
        let mut rng = fastrand::Rng::with_seed(seed);
        let mut driver = open(&services(&NAMES, &[], 0), "2");
        let mut names = NAMES.to_vec();
        // Whether the selection has vanished, and neither a move nor time has made up for that.
        let mut is_guarded = false;
        for step in 1..60 {
            let before = named_on_screen(&driver);
            let context = format!("seed {seed}, step {step}:\n{}", driver.screen(SIZE.0, SIZE.1));
            match rng.u8(..10) {
                0..3 => {
                    let keys = ["j", "k", "G", "<space>", "/api<enter>", "/<esc>"];
                    driver.keys(rng.choice(keys).unwrap());
                    driver.advance_secs(2);
                    is_guarded = false;
                }
                3 => {
                    driver.keys(rng.choice([".", ",", "o", "O"]).unwrap());
                    assert_eq!(named_on_screen(&driver), before, "{context}");
                }
                4 => {
                    let kind = rng.choice([MouseEventKind::ScrollUp, MouseEventKind::ScrollDown]);
                    driver.mouse(kind.unwrap(), (40, SIZE.1 - 5), SIZE);
                    assert_eq!(named_on_screen(&driver), before, "{context}");
                }
                5 => {
                    driver.click((10, rng.u16(5..9)), SIZE);
                    driver.advance_secs(2);
                    is_guarded = false;
                }
                6 | 7 => {
                    names = if names.len() < NAMES.len() {
                        NAMES.to_vec()
                    } else {
                        let removed = rng.choice(NAMES).unwrap();
                        NAMES.into_iter().filter(|name| *name != removed).collect()
                    };
                    let failing = rng.choose_multiple(NAMES, 2);
                    driver.send_deltas(services(&names, &failing, step).deltas(step + 1));
                    if before.iter().all(|name| names.contains(&name.as_str())) {
                        assert!(
                            before.is_empty() || named_on_screen(&driver) == before,
                            "{context}"
                        );
                    } else {
                        assert!(driver.screen(SIZE.0, SIZE.1).contains("removed."), "{context}");
                        is_guarded = true;
                    }
                }
                _ => {
                    let expected = if is_guarded { BTreeSet::new() } else { before };
                    assert_eq!(targets_of(&mut driver, "f"), expected, "{context}");
                    actions += expected.len();
                }
            }
        }
    }
    assert!(actions > 20, "only {actions} services were acted on");
}

#[test]
fn keys_work_again_after_two_seconds_or_a_move() {
    for (keys, seconds) in [("", 2), ("k", 0)] {
        let mut driver = open(&services(&NAMES, &[], 0), "2");
        driver.send_deltas(services(&NAMES[1..], &[], 1).deltas(2));
        assert_eq!(targets_of(&mut driver, "f"), set(&[]));
        driver.keys(keys);
        driver.advance_secs(seconds);
        assert_eq!(targets_of(&mut driver, "f"), set(&NAMES[1..2]));
    }
}

#[test]
fn cursor_follows_the_worst_service_until_the_first_key() {
    for (keys, expected) in [("", "storefront_api"), (".", NAMES[0])] {
        let mut driver = open(&services(&NAMES, &[], 0), keys);
        driver.send_deltas(services(&NAMES, &["storefront_api"], 1).deltas(2));
        driver.advance_secs(1);
        assert_eq!(named_on_screen(&driver), set(&[expected]));
    }
}

#[test]
fn preview_streams_the_marked_services_and_counts_hidden_marks() {
    let mut driver = open(&services(&NAMES, &[], 0), "2<space><space><space>G");
    assert_eq!(streams(&driver).1.len(), 3);
    driver.keys("/!mailer<enter>");
    driver.advance_secs(1);
    assert_eq!(streams(&driver).1.len(), 2);
    insta::assert_snapshot!("preview_of_marked_services", driver.screen(80, 24));
}

#[test]
fn key_for_one_object_acts_on_the_mark_and_not_on_the_cursor() {
    let mut driver = open(&services(&NAMES, &[], 0), "2<space>G<enter>");
    let screen = driver.screen(SIZE.0, SIZE.1);
    assert!(screen.contains(&format!("Tasks of {}", NAMES[0])), "{screen}");
    driver.keys("<esc>k<space>G<enter>");
    assert!(driver.screen(SIZE.0, SIZE.1).contains("2 rows are marked"));
}

#[test]
fn preview_is_inactive_while_another_pane_has_the_focus() {
    let mut driver = open(&services(&NAMES, &[], 0), "");
    assert!(!preview_title(&driver).contains("keys act on"));
    driver.keys("<tab><tab>");
    assert!(preview_title(&driver).contains("keys act on nodes"));
}

#[test]
fn wheel_scrolls_the_log_in_the_preview() {
    let mut driver = open(&services(&NAMES, &[], 0), "2");
    let lines = Vec::from_iter((0..100).map(|n| format!("line {n}.")));
    log(&mut driver, 0, &Vec::from_iter(lines.iter().map(String::as_str)));
    for (kind, visible) in
        [(MouseEventKind::ScrollUp, "line 10."), (MouseEventKind::ScrollDown, "line 99.")]
    {
        (0..30).for_each(|_| driver.mouse(kind, (40, SIZE.1 - 5), SIZE));
        assert!(driver.screen(SIZE.0, SIZE.1).contains(visible));
    }
}

#[test]
fn search_in_zoomed_settings_keeps_the_service() {
    let driver = open(&services(&NAMES, &[], 0), "2j...z/api:1<enter>");
    assert_eq!(named_on_screen(&driver), set(&NAMES[1..2]));
    assert!(preview_title(&driver).contains("1 of 1"), "{}", preview_title(&driver));
}

#[test]
fn name_of_a_stack_means_the_stack() {
    let mut driver = open(&services(&NAMES, &[], 0), "3");
    assert_eq!(targets_of(&mut driver, ":force storefront<enter>"), set(&NAMES[4..6]));
    assert_eq!(targets_of(&mut driver, ":scale storefront 2<enter>"), set(&NAMES[4..6]));
    driver.keys(":logs storefront<enter>");
    assert!(driver.screen(120, 30).contains("Logs of storefront (2 tasks)"));
}

#[test]
fn ambiguous_name_needs_a_choice() {
    let mut driver = open(&services(&NAMES, &[], 0), "3");
    assert_eq!(targets_of(&mut driver, ":force api<enter><enter>"), set(&[]));
    insta::assert_snapshot!("palette_with_an_ambiguous_name", driver.screen(80, 24));
    assert_eq!(targets_of(&mut driver, "<down><enter>"), set(&NAMES[1..2]));
    assert_eq!(targets_of(&mut driver, ":force postgres<enter>"), set(&NAMES[3..4]));

    let names = ["storefront", "storefront_api", "storefront_search-indexer"];
    let mut driver = open(&services(&names, &[], 0), "3");
    assert_eq!(targets_of(&mut driver, ":force storefront<enter>"), set(&[]));
    assert_eq!(targets_of(&mut driver, "<c-u>force stack/storefront<enter>"), set(&names[1..]));
}
