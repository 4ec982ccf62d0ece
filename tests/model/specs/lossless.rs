//! Tests that a write changes only the fields it targets and preserves fields unknown to skep.

use serde_json::{Value, json};
use skep::action::{
    plan::{Change, Document, Refusal, ScaleTo},
    spec::{from_yaml, mask_for_editing, to_yaml},
};

use crate::state::decoding::fixture;

/// Returns every recorded service of each engine version, with and without added unknown fields.
fn documents() -> Vec<Document> {
    let mut out = Vec::new();
    for engine in ["20.10", "26.1", "28.5"] {
        let list: Vec<Value> = serde_json::from_str(&fixture(engine, "services")).unwrap();
        for raw in list {
            let mut raw = raw;
            out.push(Document::from_service(&raw).unwrap());
            raw["Spec"]["TaskTemplate"]["ContainerSpec"]["Future"] =
                json!({ "Deep": [1, { "X": null }] });
            raw["Spec"]["NewTop"] =
                serde_json::from_str("[18446744073709551617, 1.50, 1e5, -0.0, \"\\u0000\"]")
                    .unwrap();
            out.push(Document::from_service(&raw).unwrap());
        }
    }
    out
}

#[test]
fn scale_changes_one_number() {
    for document in documents() {
        let Some(replicas) = document.replicas() else { continue };
        let after = Change::Scale(ScaleTo::By(4)).apply(&document).unwrap();
        let field = if document.spec["Mode"].get("Replicated").is_some() {
            "Replicas"
        } else {
            "TotalCompletions"
        };
        let before = document.spec.to_string();
        let expected = before.replacen(
            &format!("\"{field}\":{replicas}"),
            &format!("\"{field}\":{}", replicas + 4),
            1,
        );
        assert_eq!(after.to_string(), expected);
    }
}

#[test]
fn image_and_force_change_one_value() {
    for document in documents() {
        let before = document.spec.to_string();
        let image =
            document.spec["TaskTemplate"]["ContainerSpec"]["Image"].as_str().unwrap().to_owned();
        let after = Change::Image("lab/app:7".into()).apply(&document).unwrap();
        let expected =
            before.replacen(&format!("\"Image\":\"{image}\""), "\"Image\":\"lab/app:7\"", 1);
        assert_eq!(after.to_string(), expected);
        let after = Change::Force.apply(&document).unwrap();
        let n = document.spec["TaskTemplate"]["ForceUpdate"].as_u64().unwrap();
        let expected = before.replacen(
            &format!("\"ForceUpdate\":{n}"),
            &format!("\"ForceUpdate\":{}", n + 1),
            1,
        );
        assert_eq!(after.to_string(), expected);
    }
}

#[test]
fn rollback_restores_the_entire_previous_spec() {
    for document in documents() {
        let after = Change::Rollback.apply(&document);
        match &document.previous {
            Some(previous) => assert_eq!(after.as_ref(), Ok(previous)),
            None => assert!(matches!(after, Err(Refusal::NoPreviousSpec(_)))),
        }
    }
}

#[test]
fn editor_round_trip_preserves_untouched_fields() {
    for document in documents() {
        let mut masked = document.spec.clone();
        mask_for_editing(&mut masked);
        let text = to_yaml(&masked);
        assert!(!text.contains("hunter2") && !text.contains("API_TOKEN=tok"), "{text}");
        let parsed = from_yaml(&text, &document.spec).unwrap();
        assert_eq!(
            parsed.to_string(),
            document.spec.to_string(),
            "an unedited spec should round-trip byte for byte"
        );
        let edited = text.replacen("Image: lab/app:", "Image: lab/other:", 1);
        let parsed = from_yaml(&edited, &document.spec).unwrap().to_string();
        let expected =
            document.spec.to_string().replacen("\"Image\":\"lab/app:", "\"Image\":\"lab/other:", 1);
        assert_eq!(parsed, expected);
    }
}
