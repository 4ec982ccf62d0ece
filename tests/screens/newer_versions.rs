//! The newer versions in the list of image updates.

use skep::{
    action::plan::ImageFacts,
    cluster::{Manifest, TagError, TagList, grant::ClusterNo},
    commands::write_grant,
    session::{Responder, Session},
    ui::{OpenCluster, StartupOptions},
};

use crate::{cluster_fixture::cluster, driver::Driver};

/// Opens the list for one service with each of `images`, all of which have their tag's digest.
fn open_list(images: &[&str], is_read_only: bool) -> Driver {
    let mut c = cluster().manager("m1");
    for (index, image) in images.iter().enumerate() {
        c = c.service(&format!("ledger_production_invoice-mailer-{index}"), 1);
        c.last().image = format!("{image}@sha256:0123").into();
    }
    let grant = write_grant(ClusterNo(0), is_read_only, false);
    let open =
        OpenCluster { endpoint: "unix:///test.sock".into(), grant, ..OpenCluster::default() };
    let options = StartupOptions { lists_tags: true, ..StartupOptions::default() };
    let mut driver = Driver::with_options(options, vec![open]).loaded_with(&c);

    driver.keys("2U");
    let query = driver.last_argument(Session::image_facts).unwrap().clone();
    let manifest = Manifest { digest: "sha256:0123".into(), platforms: Vec::new() };
    let manifests = query.tags.into_iter().map(|tag| (tag, Ok(manifest.clone()))).collect();
    let facts = ImageFacts { manifests, ..ImageFacts::default() };
    driver.answer(Session::image_facts, Ok(Box::new(facts)));
    driver
}

/// Takes the requests for tags that were sent since the last call.
fn listings(driver: &mut Driver) -> Vec<(Responder<Result<TagList, TagError>>, String)> {
    let calls = driver.calls(Session::list_tags).into_iter();
    let listings = calls.map(|(call, repository)| (call, repository.clone())).collect();
    driver.effects.clear();
    listings
}

fn tags(text: &str) -> Result<TagList, TagError> {
    Ok(TagList { tags: text.split(' ').map(str::to_owned).collect(), cut_short: None })
}

#[test]
fn each_repository_is_listed_once_and_enter_opens_the_prompt() {
    let images = ["cache:7.2.4", "docker.io/library/cache:8.0.1", "hub.test/api:1.8", "web:latest"];
    let mut driver = open_list(&images, false);
    let [(cache, _), (api, _)] = &listings(&mut driver)[..] else {
        panic!("expected two requests")
    };
    driver.send(cache.reply(tags("7.2.4 7.2.16 7.4.11 8.0.1")));
    driver.send(api.reply(Err(TagError::LoginRequired)));
    insta::assert_snapshot!(driver.screen(80, 24));

    driver.keys("<enter>");
    assert!(driver.screen(80, 24).contains("image: cache:7.2.4"));
}

#[test]
fn rate_limit_stops_the_requests_to_its_registry_only() {
    let limited = (0..6).map(|number| format!("a.test/app{number}:1.0"));
    let images = Vec::from_iter(limited.chain(["b.test/app:1.0".to_owned()]));
    let mut driver = open_list(&Vec::from_iter(images.iter().map(String::as_str)), false);
    let first = listings(&mut driver);
    assert_eq!(first.len(), 4);

    driver.send(first[0].0.reply(Err(TagError::RateLimited)));
    let next = Vec::from_iter(listings(&mut driver).into_iter().map(|(_, name)| name));
    assert_eq!(next, ["b.test/app"]);
}

#[test]
fn nothing_is_listed_in_read_only_mode_or_after_the_list_is_closed() {
    assert!(listings(&mut open_list(&["a:1.0"], true)).is_empty());

    let mut driver = open_list(&["a:1", "b:1", "c:1", "d:1", "e:1"], false);
    let first = listings(&mut driver);
    driver.keys("<esc>");
    driver.send(first[0].0.reply(tags("1 2")));
    assert!(listings(&mut driver).is_empty());
}
