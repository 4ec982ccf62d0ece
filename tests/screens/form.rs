//! The service form and the external editor, driven by keys at 80x24.

use serde_json::{Value, json};
use skep::{
    action::plan::{Change, Document, Step},
    cluster::grant::ClusterNo,
    session::Command,
    ui::{EditorText, Effect, Msg},
};

use crate::{cluster_fixture::shop, driver::Driver};

const ENV: &str = "/TaskTemplate/ContainerSpec/Env";
const LIMITS: &str = "/TaskTemplate/Resources/Limits";

/// Returns a service with more variables than fit on the screen.
fn document() -> Document {
    let mut document = crate::views::document("shop_db", 1);
    let env = document.spec.pointer_mut(ENV).unwrap().as_array_mut().unwrap();
    env.extend((0..40).map(|n| Value::from(format!("N{n}=1"))));
    let port = |target| json!({ "TargetPort": target, "PublishedPort": 8000 + target });
    document.spec["EndpointSpec"] = json!({ "Ports": [port(80), port(81), port(82)] });
    document
}

/// Selects a service, types `keys`, and responds to the request for its spec.
fn open(keys: &str) -> Driver {
    let cluster = shop().secret("db_password").secret("tls_key").network("back", "10.0.1.0/24");
    let mut driver = Driver::new(&cluster, false);
    driver.keys(&format!("2/shop_db<enter>{keys}"));
    if driver.documents_request().is_some() {
        driver.respond_with_documents(vec![document()]);
    }
    driver
}

fn applied(driver: &Driver) -> &Step {
    let step = driver.effects.iter().find_map(|effect| match effect {
        Effect::Session(_, Command::Apply(approved)) => approved.plan().steps.first(),
        _ => None,
    });
    step.unwrap_or_else(|| panic!("nothing was applied:\n{}", driver.screen(80, 24)))
}

#[test]
fn variable_limit_or_port_changes_within_eight_keys_plus_the_value() {
    for (navigation, value, pointer, expected) in [
        (&[][..], "N20=2", format!("{ENV}/22"), json!("N20=2")),
        (&["<tab>"], "9000:81", "/EndpointSpec/Ports/1/PublishedPort".into(), json!(9000)),
        (&["<tab>", "<tab>"], "128M", format!("{LIMITS}/MemoryBytes"), json!(128 << 20)),
        (&["<tab>", "<tab>", "<down>"], "0.5", format!("{LIMITS}/NanoCPUs"), json!(500_000_000)),
    ] {
        let opening = ["u", "<tab>"];
        let closing = ["<enter>", "<enter>", "y"];
        assert!(opening.len() + navigation.len() + closing.len() <= 8);
        let mut driver = open(&opening.concat());
        driver.keys(&format!("{}{value}", navigation.concat()));
        assert!(driver.screen(80, 24).contains(value), "{}", driver.screen(80, 24));
        driver.keys(&closing.concat());
        assert_eq!(applied(&driver).after.pointer(&pointer), Some(&expected), "{value}");
    }
}

#[test]
fn form_matches_snapshots() {
    let mut driver = open("u<tab>");
    for (name, keys) in [
        ("variables", "LOG=debug"),
        ("invalid_size", "<tab><tab>lots<enter>"),
        ("secrets", "<esc><tab><down>"),
        ("constraints", "<tab><tab><tab><tab>node.role==worker<enter>node.hostname!=node-4"),
        ("health_check", "<tab><tab>curl -f localhost<enter>"),
        ("update_policy", "<tab>"),
    ] {
        driver.keys(keys);
        insta::assert_snapshot!(name, driver.screen(80, 24));
    }
}

#[test]
fn wide_form_shows_the_diff_next_to_the_rows() {
    let mut driver = open("u<tab>");
    driver.keys("LOG=debug<tab><tab>128M<enter>");
    insta::assert_snapshot!("wide", driver.screen(160, 20));
}

#[test]
fn secret_is_picked_from_a_list() {
    let mut driver = open("u<tab>");
    driver.keys("<tab><tab><tab>tls<down><enter><enter>y");
    let secret = &applied(&driver).after["TaskTemplate"]["ContainerSpec"]["Secrets"][0];
    assert_eq!(secret["SecretID"], "id-of-tls_key");
}

#[test]
fn ctrl_d_removes_an_entry_and_masked_values_survive() {
    let mut driver = open("u<tab>");
    driver.keys(&"<up>".repeat(42));
    assert!(!driver.screen(80, 24).contains("hunter2"));
    driver.keys("<c-d><enter>y");
    assert_eq!(applied(&driver).after.pointer(&format!("{ENV}/0")).unwrap(), "DB_PASSWORD=hunter2");
}

#[test]
fn image_from_the_prompt_is_planned_as_an_image_update() {
    let mut driver = open("ushop/api:1.9<tab>");
    driver.keys("<enter>");
    driver.respond_with_documents(vec![document()]);
    driver.keys("y");
    assert_eq!(*applied(&driver).change.unmodified(), Change::Image("shop/api:1.9".into()));
}

#[test]
fn changes_survive_esc_and_a_switch_to_the_editor() {
    let mut driver = open("u<tab>");
    driver.keys("LOG=debug<enter><enter><esc><esc>n<c-e><c-s>y");
    assert_eq!(applied(&driver).after.pointer(&format!("{ENV}/0")).unwrap(), "LOG=debug");
}

#[test]
fn paste_is_never_shortened_or_joined() {
    let mut driver = open("u<tab>");
    for text in [format!("LOG={}", "x".repeat(2000)), "A=1\nB=2".into(), "LOG=pasted\n".into()] {
        driver.app.update(Msg::Paste(text), driver.now);
    }
    driver.keys("<c-s>y");
    assert_eq!(applied(&driver).after.pointer(&format!("{ENV}/0")).unwrap(), "LOG=pasted");
}

#[test]
fn service_is_created_from_an_empty_form() {
    let mut driver = open("a");
    insta::assert_snapshot!("new_service_menu", driver.screen(80, 24));
    // The first attempt at a plan returns to the missing image.
    driver.keys("<enter>cache<c-s>redis:7<enter>global<tab><tab>6379:6379<enter><enter>");
    insta::assert_snapshot!("new_service_plan", driver.screen(80, 24));
    driver.keys("y");
    let port = json!({ "Protocol": "tcp", "TargetPort": 6379, "PublishedPort": 6379, "PublishMode": "ingress" });
    let expected = json!({
        "Name": "cache", "TaskTemplate": { "ContainerSpec": { "Image": "redis:7" } },
        "Mode": { "Global": {} }, "EndpointSpec": { "Ports": [port] },
    });
    assert_eq!(applied(&driver).after, expected);
}

#[test]
fn service_is_created_as_a_copy() {
    let mut driver = open("aj<enter>");
    insta::assert_snapshot!("copy", driver.screen(80, 24));
    driver.keys("second<c-s>y");
    let after = &applied(&driver).after;
    assert_eq!(
        (&after["Name"], after.pointer(ENV)),
        (&json!("second"), document().spec.pointer(ENV))
    );
}

#[test]
fn form_draws_at_any_size() {
    let mut driver = open("u<tab>");
    for _ in 0..12 {
        for (width, height) in [(1, 1), (20, 5), (60, 9), (200, 60)] {
            driver.screen(width, height);
        }
        driver.keys("<tab>");
    }
}

/// Opens the external editor, and replaces `from` with `to` in it.
fn edit_externally(driver: &mut Driver, from: &str, to: &str) {
    driver.keys("<c-o>");
    let text = driver.effects.iter().rev().find_map(|effect| match effect {
        Effect::Edit(_, request) => Some(request.text.0.clone()),
        _ => None,
    });
    let text = text.expect("the editor should have been opened");
    assert!(text.contains(from) && !text.contains("hunter2"), "{text}");
    let saved = Ok(EditorText(text.replacen(from, to, 1)));
    driver.app.update(Msg::Edited(ClusterNo(0), saved), driver.now);
}

#[test]
fn invalid_text_from_the_external_editor_is_kept() {
    let mut driver = open("e");
    edit_externally(&mut driver, "Parallelism: 2", "Parallelism: 2\n  Delay: soon");
    assert!(driver.screen(80, 24).contains("line 56"), "{}", driver.screen(80, 24));
    edit_externally(&mut driver, "soon", "30s");
    driver.keys("y");
    assert_eq!(applied(&driver).after["UpdateConfig"]["Delay"], 30_000_000_000_u64);
}
