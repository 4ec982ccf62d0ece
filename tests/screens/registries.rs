//! Resolving an image before its plan is shown, and the list of image updates.

use serde_json::json;
use skep::{
    action::plan::{Credentials, Document, ImageFacts, ResolvedImage},
    cluster::{Manifest, Platform, RegistryError},
    session::{DownloadError, DownloadEvent, Session},
};

use crate::{
    cluster_fixture::cluster,
    driver::{Driver, is_write, stream_of},
};

fn driver(read_only: bool) -> Driver {
    let mut swarm = cluster().manager("m1").service("shop_api", 2).service("shop_db", 1);
    swarm.last().image = "reg.test/db:16@sha256:0123".into();
    let mut driver = Driver::new(&swarm, read_only);
    driver.has_registry = true;
    driver
}

fn document() -> Document {
    let template = json!({ "ContainerSpec": { "Image": "shop/api:1.8@sha256:0123" } });
    Document::from_service(&json!({
        "ID": "id-of-shop_api", "Version": { "Index": 7 },
        "Spec": { "Name": "shop_api", "TaskTemplate": template,
            "Mode": { "Replicated": { "Replicas": 2 } } },
    }))
    .unwrap()
}

fn manifest() -> Manifest {
    let platform = |arch: &str| Platform { os: "linux".into(), arch: arch.into() };
    let digest = format!("sha256:{}", "ab".repeat(32)).into();
    Manifest { digest, platforms: ["amd64", "arm64"].map(platform).into() }
}

fn resolve(driver: &mut Driver) {
    resolve_as(driver, false);
}

fn resolve_as(driver: &mut Driver, needs_login: bool) {
    let image = driver.last_argument(Session::resolve_image).unwrap().clone();
    let login = Ok(Some(Credentials("login".into())));
    let resolved = ResolvedImage {
        image,
        manifest: Some(Ok(manifest())),
        login,
        needs_login,
        stores_login: false,
    };
    driver.answer(Session::resolve_image, Box::new(resolved));
}

fn check_tags(driver: &mut Driver) {
    driver.keys("2U");
    let query = driver.last_argument(Session::image_facts).unwrap().clone();
    let results = [Err(RegistryError::LoginRequired), Ok(manifest())];
    let manifests = query.tags.into_iter().zip(results).collect();
    let facts = ImageFacts { manifests, ..ImageFacts::default() };
    driver.answer(Session::image_facts, Ok(Box::new(facts)));
}

#[test]
fn plan_appears_once_the_image_is_resolved() {
    let mut driver = driver(false);
    driver.keys("2/shop_api<enter>ushop/api:1.9<enter>");
    driver.respond_with_documents(vec![document()]);
    driver.keys("y");
    assert!(!driver.effects.iter().any(is_write), "an unresolved plan can't be confirmed");
    resolve(&mut driver);
    insta::assert_snapshot!(driver.screen(80, 24));
    driver.keys("y");
    assert!(driver.effects.iter().any(is_write));
}

/// Opens the plan for a new image. The test reports the progress of its download.
fn plan_with_a_download() -> Driver {
    let mut driver = driver(false);
    driver.holds_downloads = true;
    driver.keys("2/shop_api<enter>u<c-u>shop/api:1.9<enter>");
    driver.respond_with_documents(vec![document()]);
    resolve(&mut driver);
    driver
}

fn finish_download(driver: &mut Driver, result: Result<(), DownloadError>) {
    let download = driver.effects.iter().find_map(|e| stream_of(e, Session::download_images));
    let event = download.unwrap().0.reply(DownloadEvent::Finished(result));
    driver.send(event);
}

#[test]
fn write_waits_for_the_download() {
    let mut driver = plan_with_a_download();
    driver.keys("y");
    assert!(!driver.effects.iter().any(is_write));
    insta::assert_snapshot!(driver.screen(80, 24));
    finish_download(&mut driver, Ok(()));
    assert!(driver.effects.iter().any(is_write));
}

#[test]
fn failed_or_canceled_download_writes_nothing() {
    let mut driver = plan_with_a_download();
    driver.keys("y");
    let reason = RegistryError::NotFound.to_string();
    let error = DownloadError::Failed { image: "shop/api:1.9".into(), nodes: "m1".into(), reason };
    finish_download(&mut driver, Err(error));
    assert!(!driver.effects.iter().any(is_write));
    insta::assert_snapshot!(driver.screen(80, 24));

    let mut driver = plan_with_a_download();
    driver.keys("y<esc>");
    finish_download(&mut driver, Ok(()));
    assert!(!driver.effects.iter().any(is_write));
}

#[test]
fn key_in_the_plan_skips_the_download() {
    let mut driver = plan_with_a_download();
    driver.keys("<c-w>y");
    assert!(driver.effects.iter().any(is_write));
}

#[test]
fn login_is_stored_only_with_a_key() {
    let mut driver = driver(false);
    driver.keys("2/shop_api<enter>u<c-u>registry.example/shop/api:1.9<enter>");
    driver.respond_with_documents(vec![document()]);
    resolve_as(&mut driver, true);
    insta::assert_snapshot!("plan_without_a_login", driver.screen(80, 24));
    driver.keys("<c-r>");
    insta::assert_snapshot!("plan_that_stores_the_login", driver.screen(80, 24));
}

#[test]
fn canceling_the_wait_discards_the_plan() {
    let mut driver = driver(false);
    driver.keys("2/shop_api<enter>ushop/api:1.9<enter>");
    driver.respond_with_documents(vec![document()]);
    driver.keys("<esc>");
    resolve(&mut driver);
    assert!(!driver.screen(80, 24).contains("Plan:"));
}

#[test]
fn outdated_service_is_updated_from_the_list() {
    let mut driver = driver(false);
    check_tags(&mut driver);
    insta::assert_snapshot!(driver.screen(80, 24));
    driver.keys("<enter>");
    driver.respond_with_documents(vec![document()]);
    let image = driver.last_argument(Session::resolve_image).unwrap().clone();
    assert_eq!(image, format!("shop/api:1.8@{}", manifest().digest));
    resolve(&mut driver);
    driver.keys("y");
    assert!(driver.effects.iter().any(is_write));
}

#[test]
fn read_only_mode_checks_but_offers_no_update() {
    let mut driver = driver(true);
    check_tags(&mut driver);
    driver.keys("<enter>");
    assert!(driver.screen(80, 24).contains("outdated") && driver.documents_request().is_none());
}
