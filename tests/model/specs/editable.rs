//! The YAML editor's notation: units, object names and the lines of errors.

use serde_json::{Value, json};
use skep::{
    action::{
        plan::{from_editable, locate_refusal, to_editable},
        spec::{EditError, to_yaml},
    },
    cluster::Store,
};

use crate::specs::form::{document, spec, store};

fn edit(from: &str, to: &str, store: &Store) -> (String, Result<Value, EditError>) {
    let text = to_editable(&spec(), store);
    assert!(text.contains(from), "{from} is not in {text}");
    let text = text.replacen(from, to, 1);
    let result = from_editable(&text, &spec(), store).and_then(|edited| {
        locate_refusal(&text, &edited, &document(spec()), store).map_or(Ok(edited), Err)
    });
    (text, result)
}

#[test]
fn text_has_units_and_names_and_converts_back_unchanged() {
    let text = to_editable(&spec(), &store());
    for part in ["MemoryBytes: 64M", "NanoCPUs: 0.25", "Delay: 1m30s", "Target: back", "0440"] {
        assert!(text.contains(part), "{part} is not in {text}");
    }
    assert!(!text.contains("id-of") && !text.contains("hunter2"), "{text}");
    assert_eq!(from_editable(&text, &spec(), &store()).unwrap().to_string(), spec().to_string());
}

#[test]
fn every_amount_converts_back_unchanged() {
    for amount in [0, 1, 30, 999_999, 1_000_001, 1 << 30, 123_456_789_012_345_678, u64::MAX] {
        let mut spec = spec();
        spec["TaskTemplate"]["Resources"]["Limits"] =
            json!({ "MemoryBytes": amount, "NanoCPUs": amount });
        spec["UpdateConfig"]["Delay"] = amount.into();
        let text = to_editable(&spec, &store());
        assert_eq!(from_editable(&text, &spec, &store()), Ok(spec), "{text}");
    }
}

#[test]
fn engine_numbers_and_ids_are_still_accepted() {
    let mut edited = spec();
    edited["TaskTemplate"]["Resources"]["Limits"] =
        json!({ "MemoryBytes": 134_217_728, "NanoCPUs": 500_000_000 });
    edited["TaskTemplate"]["Networks"] = json!([{ "Target": "id-of-front" }]);
    assert_eq!(from_editable(&to_yaml(&edited), &spec(), &store()), Ok(edited));
}

#[test]
fn edited_units_and_names_are_converted_for_the_engine() {
    let limits = "/TaskTemplate/Resources/Limits";
    let secret = "/TaskTemplate/ContainerSpec/Secrets/0";
    for (from, to, pointer, expected) in [
        ("64M", "1.5g", format!("{limits}/MemoryBytes"), json!(3_u64 << 29)),
        ("0.25", "0.5", format!("{limits}/NanoCPUs"), json!(500_000_000)),
        ("0.25", "2", format!("{limits}/NanoCPUs"), json!(2_000_000_000)),
        ("1m30s", "30s", "/UpdateConfig/Delay".into(), json!(30_000_000_000_u64)),
        ("'0440'", "0400", format!("{secret}/File/Mode"), json!(0o400)),
        ("SecretName: key", "SecretName: key2", format!("{secret}/SecretID"), json!("id-of-key2")),
    ] {
        let edited = edit(from, to, &store()).1.unwrap();
        assert_eq!(edited.pointer(&pointer), Some(&expected), "{to}");
    }
}

#[test]
fn invalid_edit_is_reported_at_its_line() {
    for (from, to) in [
        ("64M", "12X"),
        ("1m30s", "45"),
        ("Target: back", "Target: nowhere"),
        ("Target: back", "Target: abcdefghijklmnopqrstuvwxy"),
        ("SecretName: key", "SecretName: missing"),
        ("SecretName: key", "SecretID: missing"),
        // Only the validation of the whole spec finds these.
        ("64M", "1M"),
        ("shop/api:1.8", "Shop/API"),
        ("node.role==worker", "node.role=worker"),
    ] {
        let (text, result) = edit(from, to, &store());
        let error = result.expect_err(to);
        let expected = text.lines().position(|line| line.contains(to)).unwrap() + 1;
        assert_eq!(error.line, expected, "{to}: {error}");
    }
}
