//! Tests for the changes of a deploy that a user may not expect, and for leaving them out.

use serde_json::{Value, json};
use skep::{
    action::plan::{Blocker, Recording, StackPlan, WarningId},
    cluster::{
        Delta,
        grant::ClusterNo,
        hosts::{NodeContents, NodeFacts, StoredImage},
        spec::template_fingerprint,
    },
};

use super::stacks::{plan, recording, sent_spec, stored, swarm};
use crate::{
    cluster_fixture::{NOW, ago, drift},
    expected_warning::{assert_warnings, expected},
};

fn with_image(mut spec: Value, image: &str) -> Value {
    spec["TaskTemplate"]["ContainerSpec"]["Image"] = image.into();
    spec
}

/// Returns a deploy that replaces the image `current` with `new`.
fn image_update(current: &str, new: &str) -> Recording {
    recording(with_image(sent_spec(), new), with_image(stored(), current))
}

fn digest(digit: char) -> String {
    format!("sha256:{}", digit.to_string().repeat(64))
}

#[test]
fn deploy_of_an_older_version_is_a_warning() {
    let is_downgrade = |(current, new): (&str, &str)| {
        let warnings = plan(&image_update(current, new)).changes.remove(0).warnings;
        warnings.iter().any(|warning| warning.id == WarningId::Downgrade)
    };
    for images in [
        ("web:1.10", "web:1.9"),
        ("web:v2.0.0", "web:v1.9.9"),
        ("web:16.4-alpine", "web:15-alpine"),
        ("web:2.0.0", "web:2.0.0-rc1"),
        ("host:5000/web:main-250", "host:5000/web:main-249"),
        ("web:20260104", "web:20251231"),
    ] {
        assert!(is_downgrade(images), "{images:?}");
    }
    for images in [
        ("web:1.9", "web:1.10"),
        ("web:16.4", "web:16"),
        ("web:2", "other:1"),
        ("web:2", "web:latest"),
        ("web:9f3c2ab", "web:1a2b3c4"),
        ("web:20260104", "web:1.0"),
        ("host:5000/web", "host:4000/web"),
    ] {
        assert!(!is_downgrade(images), "{images:?}");
    }
}

#[test]
fn image_that_undoes_a_manual_update_is_marked_as_a_revert_whatever_its_digest() {
    let row = |new: &str| {
        let mut recording = image_update(&format!("web:2@{}", digest('b')), new);
        recording.drift = Some(drift("TaskTemplate.ContainerSpec.Image", ago(60)));
        let change =
            plan(&recording).outline(String::new(), "").services.remove(0).changes.remove(0);
        (change.text, change.reverts)
    };
    let revert = ("image 2 → 1".to_owned(), Some(skep::action::plan::Reverted::Drift));
    assert_eq!(row("web:1"), revert);
    assert_eq!(row(&format!("web:1@{}", digest('a'))), revert);
    assert_eq!(row("web:3"), ("image 2 → 3".to_owned(), None));
}

#[test]
fn restart_that_only_pins_a_tag_is_a_warning_unless_the_build_is_new() {
    let pinned = format!("web:1@{}", digest('a'));
    let warning = |recording: &Recording, running_digest: Option<char>| {
        let mut swarm = swarm();
        let template = template_fingerprint(&with_image(stored(), "web:1")).unwrap();
        swarm.last().template = template;
        let mut facts = NodeFacts::default();
        for task in &mut swarm.tasks {
            std::sync::Arc::make_mut(&mut task.spec).template = template;
            let Some(digit) = running_digest else { continue };
            let digests = vec![format!("web@{}", digest(digit)).into()];
            let image = StoredImage { id: "id".into(), digests, ..StoredImage::default() };
            let containers = [(task.container.clone().unwrap(), "id".into())].into();
            let contents = NodeContents { images: vec![image], containers, ..Default::default() };
            facts.nodes.insert(task.node.clone().unwrap(), contents);
        }

        let mut store = swarm.store();
        store.apply(Delta::NodeFacts(facts.into()), NOW);
        let plan = StackPlan::new(ClusterNo(0), recording, &store);
        let warning = expected!(RestartsForDigest).find(&plan.changes[0].warnings)?;
        Some(warning.text.contains("the digest that it already runs"))
    };
    let mut recording = image_update("web:1", &pinned);
    assert_eq!(warning(&recording, Some('a')), Some(true));
    assert_eq!(warning(&recording, None), Some(false));
    assert_eq!(warning(&recording, Some('b')), None, "the tag has moved to a new build");

    recording.writes[0].body["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["A=2"]);
    assert_eq!(warning(&recording, Some('a')), None, "the tasks restart anyway");
}

#[test]
fn excluded_service_is_not_written_and_is_not_reported_as_missing_from_the_files() {
    let excluding = |mut recording: Recording, name: &str| {
        let whole = plan(&recording);
        recording.exclude(&[name.to_owned()], &whole);
        plan(&recording)
    };
    for name in ["web", "shop_web"] {
        let plan = excluding(image_update("web:1", "web:2"), name);
        assert!(plan.steps().is_empty() && plan.remaining_difference().is_some(), "{name}");
        assert_warnings(&plan.warnings, [expected!(Excluded, "shop_web")]);
    }

    let misspelled = excluding(image_update("web:1", "web:2"), "wbe");
    assert_eq!(misspelled.blockers, [Blocker::UnknownExclusion { name: "wbe".into() }]);
    let unchanged = excluding(recording(sent_spec(), stored()), "web");
    assert_eq!(unchanged.remaining_difference(), None);
}
