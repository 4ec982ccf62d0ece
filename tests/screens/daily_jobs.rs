//! A new user finds the keys of the daily jobs, and every list has a preview.

use base64::Engine as _;
use serde_json::json;
use skep::session::Session;

use crate::{
    driver::Driver,
    preview::{calm, open},
    views::document,
};

fn screen(driver: &Driver) -> String {
    driver.screen(80, 24)
}

#[test]
fn help_finds_keys_by_their_synonyms() {
    for (word, key) in [("restart", "f"), ("force", "f"), ("env", "Ctrl-f"), ("undo", "r")] {
        let screen = screen(&open(&calm(), &format!("?/{word}")));
        assert!(screen.contains(&format!("   {key}  ")), "{word}\n{screen}");
    }
}

#[test]
fn restart_has_both_names_in_the_palette() {
    for command in ["restart", "force", "restart shop_api", "force shop_api", "force shop"] {
        let driver = open(&calm(), &format!(":{command}<enter>"));
        assert!(driver.documents_request().is_some(), "{command}\n{}", screen(&driver));
    }
}

#[test]
fn settings_tab_and_editor_lead_to_the_variables_in_the_form() {
    let mut from_settings = open(&calm(), "...");
    assert!(screen(&from_settings).contains("Ctrl-f"));
    from_settings.keys("<c-f>");
    from_settings.respond_with_documents(vec![document("shop_api", 2)]);
    assert!(screen(&from_settings).contains("LOG=info"), "{}", screen(&from_settings));

    let mut from_editor = open(&calm(), "e");
    from_editor.respond_with_documents(vec![document("shop_api", 2)]);
    assert!(screen(&from_editor).contains("Ctrl-f"));
    from_editor.keys("<c-f>");
    assert_eq!(screen(&from_editor), screen(&from_settings));
}

#[test]
fn editor_keeps_its_changes_instead_of_opening_the_form() {
    let mut driver = open(&calm(), "e");
    driver.respond_with_documents(vec![document("shop_api", 2)]);
    driver.keys("# note<c-f>");
    assert!(screen(&driver).contains("# note"));
}

#[test]
fn editing_a_stack_asks_for_the_service() {
    let mut driver = open(&calm(), "9e");
    assert!(driver.documents_request().is_none());
    driver.keys("<down><enter>");
    driver.respond_with_documents(vec![document("shop_db", 1)]);
    assert!(screen(&driver).contains("Edit shop_db"), "{}", screen(&driver));
}

#[test]
fn footer_and_tabs_keep_their_keys_in_every_list() {
    let tabs = |screen: &str| screen.lines().nth(1).unwrap().replace(['[', ']'], " ");
    let usual = tabs(&screen(&open(&calm(), ""))).trim_end().to_owned();
    for keys in ["1", "2", "3", "4", "5", "7", "9", ":networks<enter>", ":volumes<enter>"] {
        let screen = screen(&open(&calm(), keys));
        let footer = screen.lines().last().unwrap();
        assert!([" / ", " : ", "?"].iter().all(|key| footer.contains(key)), "{screen}");
        assert!(tabs(&screen).starts_with(&usual), "{screen}");
    }
}

#[test]
fn page_keeps_the_header() {
    let header = |keys| screen(&open(&calm(), keys)).lines().next().unwrap().to_owned();
    assert_eq!(header("d"), header(""));
}

#[test]
fn preview_lists_the_tasks_of_a_node_and_the_users_of_an_object() {
    let c = calm().secret("db_password").network("back", "10.0.1.0/24");
    assert!(screen(&open(&c, "3")).contains("shop_web.1"));
    for view in ["secrets", "networks", "volumes"] {
        let screen = screen(&open(&c, &format!(":{view}<enter>")));
        assert!(screen.contains("● shop_web  3/3"), "{screen}");
    }
}

#[test]
fn preview_of_a_config_is_read_once_and_masked() {
    let mut driver = open(&calm().config("redis_conf"), ":configs<enter>");
    driver.advance_secs(5);
    assert_eq!(driver.calls(Session::raw_document).len(), 1);

    let content = "maxmemory 2gb\nrequirepass hunter2\n\u{1b}[2J";
    let data = base64::engine::general_purpose::STANDARD.encode(content);
    driver.answer(Session::raw_document, Ok(Box::new(json!({ "Spec": { "Data": data } }))));
    let screen = screen(&driver);
    assert!(screen.contains("maxmemory 2gb"), "{screen}");
    assert!(!screen.contains("hunter2") && !screen.contains('\u{1b}'), "{screen}");
}
