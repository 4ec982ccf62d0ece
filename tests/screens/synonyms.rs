//! Alternative words and spellings in the palette and in theme names.

use clap::CommandFactory;
use skep::{
    config::{ColorDepth, TerminalColors, Themes},
    session::Event,
};

use crate::{
    cluster_fixture::{ago, drift, shop},
    driver::Driver,
    views::document,
};

fn screen_after(command: &str) -> String {
    let mut driver = Driver::new(&shop(), false);
    driver.keys(&format!("2:{command}<enter>"));
    if driver.documents_request().is_some() {
        driver.respond_with_documents(vec![document("shop_api", 3)]);
    }
    // The last row is a hint that names the key for the command.
    driver.screen(80, 24).lines().take(23).collect::<Vec<_>>().join("\n")
}

#[test]
fn short_name_opens_its_view_although_a_command_starts_with_it() {
    for (short_name, view) in [("po", "tasks"), ("no", "nodes"), ("co", "containers")] {
        assert_eq!(screen_after(short_name), screen_after(view), "{short_name}");
    }
}

#[test]
fn synonym_does_the_same_as_its_command() {
    for (synonym, command) in [
        ("restart", "force"),
        ("redep", "force"),
        ("service scale shop_api=5", "scale shop_api 5"),
        ("redeploy shop_api", "force shop_api"),
        ("rm shop_api", "remove shop_api"),
        ("ps shop_web", "tasks shop_web"),
        ("exec shop_db", "shell shop_db"),
    ] {
        assert_eq!(screen_after(synonym), screen_after(command), "{synonym}");
    }
}

#[test]
fn synonym_cannot_write_in_read_only_mode() {
    let mut driver = Driver::new(&shop(), true);
    driver.keys("2:restart shop_api<enter>");
    assert!(driver.documents_request().is_none());
}

#[test]
fn theme_names_ignore_case() {
    let themes = Themes::embedded(TerminalColors { depth: ColorDepth::True, dark: None });
    for (typed, name) in [("Nord", "nord"), ("Color-Blind", "color-blind")] {
        assert_eq!(themes.get(Some(typed)).unwrap().name(), name);
    }
    assert_eq!(themes.completions("COLO").collect::<Vec<_>>(), ["color-blind"]);
}

#[test]
fn every_command_with_a_counterpart_in_the_ui_is_found_by_its_name() {
    let without_counterpart =
        ["monitor", "demo-serve", "doctor", "completions", "man", "stack config"];
    for command in skep::commands::cli::Cli::command().get_subcommands() {
        let subcommands = command.get_subcommands().map(|sub| format!("{command} {sub}"));
        let names = subcommands.chain((!command.has_subcommands()).then(|| command.to_string()));
        for name in names.filter(|name| !without_counterpart.contains(&name.as_str())) {
            let mut driver = Driver::new(&shop(), false);
            driver.keys(&format!("2:{name}"));
            let screen = driver.screen(80, 24);
            let mut palette =
                screen.lines().skip_while(|line| !line.contains(&format!(" : {name}")));
            let has_suggestion = palette.nth(1).is_some_and(|line| line.contains("│›"));
            assert!(has_suggestion, "{screen}");
        }
    }
}

#[test]
fn drift_export_changes_and_prune_work_from_any_view() {
    let screen = |keys: &str| {
        let mut driver = Driver::new(&shop(), false);
        driver.send(Event::Drifts(vec![drift("TaskTemplate.ContainerSpec.Image", ago(60))]));
        driver.keys(keys);
        driver.screen(80, 24)
    };
    let commands = ["drift", "export shop", "changes", "prune"];
    insta::assert_snapshot!(
        commands.map(|command| screen(&format!("7:{command}<enter>"))).join("\n")
    );
}
