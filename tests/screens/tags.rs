//! The list of tags in the prompt for an image.

use serde_json::json;
use skep::{
    action::plan::{Change, Document, Refusal, ResolvedImage},
    cluster::{RegistryError, TagError, TagList, grant::ClusterNo},
    commands::write_grant,
    session::Session,
    ui::{OpenCluster, StartupOptions},
};

use crate::{cluster_fixture::cluster, driver::Driver};

const REPOSITORY: &str = "registry.ledger.example:5443/platform/invoice-mailer";

fn spec(tag: &str) -> serde_json::Value {
    let image = format!("{REPOSITORY}:{tag}@sha256:{}", "ab".repeat(32));
    json!({ "Name": "ledger_production_invoice-mailer", "Mode": { "Replicated": { "Replicas": 1 } },
        "TaskTemplate": { "ContainerSpec": { "Image": image } } })
}

fn open_prompt(lists_tags: bool) -> Driver {
    let mut c = cluster().manager("m1").service("ledger_production_invoice-mailer", 1);
    c.last().image =
        spec("1.9.0")["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap().into();
    c.last().previous = Some(spec("1.8.3").to_string().into());
    let grant = write_grant(ClusterNo(0), false, false);
    let open =
        OpenCluster { endpoint: "unix:///test.sock".into(), grant, ..OpenCluster::default() };
    let options = StartupOptions { lists_tags, ..StartupOptions::default() };
    let mut driver = Driver::with_options(options, vec![open]).loaded_with(&c);
    driver.has_registry = true;
    driver.keys("2u");
    driver
}

fn respond(driver: &mut Driver, result: Result<Option<TagError>, TagError>) {
    assert_eq!(driver.last_argument(Session::list_tags).unwrap(), REPOSITORY);
    let tags = ["1.10.0", "1.10.1", "1.8.3", "1.9.0", "latest"].map(str::to_owned).to_vec();
    driver.answer(Session::list_tags, result.map(|cut_short| TagList { tags, cut_short }));
}

/// Presses Enter, and returns the image that is resolved for the plan.
fn submit(driver: &mut Driver) -> String {
    driver.keys("<enter>");
    let id = "id-of-ledger_production_invoice-mailer";
    let service = json!({ "ID": id, "Version": { "Index": 7 }, "Spec": spec("1.9.0") });
    driver.respond_with_documents(vec![Document::from_service(&service).unwrap()]);
    driver.last_argument(Session::resolve_image).unwrap().clone()
}

#[test]
fn prompt_lists_the_tags_without_the_digest() {
    let mut driver = open_prompt(true);
    respond(&mut driver, Ok(None));
    insta::assert_snapshot!("image_prompt_with_tags", driver.screen(80, 24));
}

#[test]
fn enter_takes_what_the_field_says() {
    for (keys, tag) in [
        ("", "1.9.0"),
        ("<down>", "1.8.3"),
        ("<up><up>", "1.10.1"),
        ("<up>", "1.10.0"),
        ("1.8<down><down>", "1.8.3"),
        ("<end>-rc", "1.9.0-rc"),
        ("latest", "latest"),
        ("2.0", "2.0"),
        ("1.10<enter><down>", "1.10.1"),
    ] {
        let mut driver = open_prompt(true);
        respond(&mut driver, Ok(None));
        driver.keys(keys);
        assert_eq!(submit(&mut driver), format!("{REPOSITORY}:{tag}"), "{keys}");
    }
}

#[test]
fn text_that_was_typed_before_the_tags_arrived_filters_them() {
    let mut driver = open_prompt(true);
    driver.keys("<down>lat");
    respond(&mut driver, Ok(Some(TagError::RateLimited)));
    let screen = driver.screen(80, 24);
    assert!(screen.contains("latest") && !screen.contains("1.10.1"), "{screen}");
    assert!(screen.contains("partial"), "{screen}");
}

#[test]
fn down_opens_the_form_if_there_is_no_list() {
    let mut unreachable = open_prompt(true);
    respond(&mut unreachable, Err(TagError::TimedOut));
    assert!(unreachable.screen(80, 24).contains(&TagError::TimedOut.to_string()));
    let turned_off = open_prompt(false);
    assert_eq!(turned_off.last_argument(Session::list_tags), None);
    for mut driver in [unreachable, turned_off] {
        driver.keys("<down>");
        assert!(driver.documents_request().is_some());
    }
}

#[test]
fn unchanged_field_keeps_the_digest_while_the_registry_is_down() {
    let mut driver = open_prompt(false);
    let image = submit(&mut driver);
    let id = "id-of-ledger_production_invoice-mailer";
    let service = json!({ "ID": id, "Version": { "Index": 7 }, "Spec": spec("1.9.0") });
    let resolved = ResolvedImage {
        image: image.clone(),
        manifest: Some(Err(RegistryError::LoginRejected)),
        login: Ok(None),
        needs_login: false,
        stores_login: false,
    };
    let change = Change::Resolved(Box::new(Change::Image(image)), Box::new(resolved));
    let result = change.apply(&Document::from_service(&service).unwrap());
    assert!(matches!(result, Err(Refusal::NoEffect(_))), "{result:?}");
}
