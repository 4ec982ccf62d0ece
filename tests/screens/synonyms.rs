//! Alternative words and spellings in the palette and in theme names.

use skep::config::{ColorDepth, TerminalColors, Themes};

use crate::{cluster_fixture::shop, driver::Driver, views::document};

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
fn synonym_does_the_same_as_its_command() {
    for (synonym, command) in [
        ("restart", "force"),
        ("redep", "force"),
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
fn theme_names_ignore_case_and_spelling() {
    let themes = Themes::embedded(TerminalColors { depth: ColorDepth::True, dark: None });
    for (typed, name) in [("Nord", "nord"), ("Colour-Blind", "color-blind")] {
        assert_eq!(themes.get(Some(typed)).unwrap().name(), name);
    }
    assert_eq!(themes.completions("COLOU").collect::<Vec<_>>(), ["color-blind"]);
}
