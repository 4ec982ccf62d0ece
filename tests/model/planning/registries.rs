//! Plans whose image was resolved in a registry, and the check for outdated images.

use std::time::Duration;

use serde_json::{Value, json};
use skep::{
    action::plan::{
        Change, CheckGap, Credentials, Document, ImageFacts, ImageQuery, ImageStatus, Plan,
        Refusal, ResolvedImage, Severity, TagCheck,
    },
    cluster::{
        Manifest, Platform, RegistryError, TaskState,
        grant::ClusterNo,
        hosts::{ImageInUse, StoredImage},
    },
};

use crate::{
    cluster_fixture::{Cluster, cluster},
    expected_warning::{expected, warns},
};

const LOGIN: &str = "encoded-login";

fn digest(digit: char) -> String {
    format!("sha256:{}", digit.to_string().repeat(64))
}

fn manifest(digit: char, architectures: &[&str]) -> Result<Manifest, RegistryError> {
    let platform = |arch: &&str| Platform { os: "linux".into(), arch: (*arch).into() };
    let platforms = architectures.iter().map(platform).collect();
    Ok(Manifest { digest: digest(digit).into(), platforms })
}

fn unreachable() -> Result<Manifest, RegistryError> {
    Err(RegistryError::Unreachable("no route to host".into()))
}

fn document(image: &str) -> Document {
    Document::from_service(&json!({
        "ID": "id-of-web", "Version": { "Index": 7 },
        "Spec": { "Name": "web", "Mode": { "Replicated": { "Replicas": 2 } }, "TaskTemplate": {
            "ContainerSpec": { "Image": image },
            "Placement": { "Platforms": [{ "Architecture": "amd64", "OS": "linux" }] } } },
    }))
    .unwrap()
}

fn swarm() -> Cluster {
    cluster().manager("m1").service("web", 2)
}

fn resolve(
    current: &str,
    change: &Change,
    manifest: Result<Manifest, RegistryError>,
    login: Option<&str>,
    swarm: &Cluster,
) -> Plan {
    let store = swarm.store();
    let plan = Plan::new(ClusterNo(0), &[document(current)], change, &store);
    let image = plan.unresolved_image().expect("the plan should set an image").to_owned();
    let stores_login = login.is_some();
    let login = Ok(login.map(|login| Credentials(login.into())));
    let resolved =
        ResolvedImage { image, manifest: Some(manifest), login, needs_login: false, stores_login };
    let change = Change::Resolved(Box::new(change.clone()), Box::new(resolved));
    let plan = Plan::new(ClusterNo(0), &[document(current)], &change, &store);
    assert_eq!(plan.unresolved_image(), None);
    plan
}

fn update(
    (current, image): (&str, &str),
    manifest: Result<Manifest, RegistryError>,
    login: Option<&str>,
) -> Plan {
    resolve(current, &Change::Image(image.into()), manifest, login, &swarm())
}

fn template(plan: &Plan) -> &Value {
    &plan.steps[0].after["TaskTemplate"]
}

#[test]
fn resolved_image_is_pinned_with_its_platforms_and_login() {
    let plan = update(("api:1", "api"), manifest('a', &["amd64", "arm64", "arm"]), Some(LOGIN));
    let pinned = format!("api:latest@{}", digest('a'));
    assert_eq!(template(&plan)["ContainerSpec"]["Image"], pinned);
    let platforms = json!([{ "Architecture": "amd64", "OS": "linux" },
        { "Architecture": "arm64", "OS": "linux" }, { "OS": "linux" }]);
    assert_eq!(template(&plan)["Placement"]["Platforms"], platforms);
    assert_eq!(plan.steps[0].credentials(), Some(LOGIN));
    let command = format!("docker service update --with-registry-auth --image {pinned} web");
    assert_eq!(plan.steps[0].command, command);
    assert!(!warns!(plan, ImageNotPinned) && !format!("{plan:?}").contains(LOGIN));

    let canary = plan.steps[0].change.clone().with_canary(Some(Duration::from_secs(5)));
    let canary = Plan::new(ClusterNo(0), &[document("api:1")], &canary, &swarm().store());
    assert_eq!(template(&canary), template(&plan));
    assert_eq!((canary.steps[0].credentials(), canary.unresolved_image()), (Some(LOGIN), None));
}

#[test]
fn edit_of_several_fields_is_pinned_even_after_a_conflict() {
    let mut spec = document("api:2").spec;
    spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["A=1"]);
    let change = Change::Spec(Box::new(spec));
    let plan = resolve("api:1", &change, manifest('a', &["amd64", "arm64"]), Some(LOGIN), &swarm());
    let pinned = format!("api:2@{}", digest('a'));
    let command =
        format!("docker service update --with-registry-auth --image {pinned} --env-add A=1 web");
    assert_eq!(plan.steps[0].command, command);

    let mut current = document("api:1");
    current.spec["Labels"] = json!({ "team": "a" });
    let rebased = plan.steps[0].change.rebased(&plan.steps[0].before, &current.spec);
    let replanned = Plan::new(ClusterNo(0), &[current], &rebased, &swarm().store());
    assert_eq!(template(&replanned), template(&plan));
    assert_eq!(replanned.steps[0].after["Labels"]["team"], "a");
    assert_eq!(replanned.steps[0].credentials(), Some(LOGIN));
}

#[test]
fn unreachable_registry_is_reported_and_leaves_the_image_unpinned() {
    let plan = update(("api:1", "api:2"), unreachable(), None);
    assert_eq!(template(&plan)["ContainerSpec"]["Image"], "api:2");
    assert!(warns!(plan, ImageUnresolved, unreachable().unwrap_err()));
    assert_eq!(plan.steps[0].command, "docker service update --no-resolve-image --image api:2 web");
}

#[test]
fn stored_credentials_are_kept_only_for_the_same_registry() {
    let sent = |image, manifest, login| {
        let plan = update(("a.test/api:1", image), manifest, login);
        plan.steps[0].credentials().map(str::to_owned)
    };
    assert_eq!(sent("a.test/api:2", Err(RegistryError::LoginRequired), None), None);
    assert_eq!(sent("a.test/api:2", Err(RegistryError::LoginRejected), Some(LOGIN)), None);
    assert_eq!(sent("a.test/api:2", unreachable(), Some(LOGIN)).as_deref(), Some(LOGIN));
    assert_eq!(sent("b.test/api:2", manifest('a', &[]), None).as_deref(), Some("e30="));
}

#[test]
fn login_is_not_stored_unasked_and_its_lack_is_a_loss_only_in_another_registry() {
    let store = swarm().store();
    for (image, needs_login, expected) in [
        ("a.test/api:2", true, Some(Severity::Note)),
        ("a.test/other:2", true, Some(Severity::Caution)),
        ("b.test/api:2", true, Some(Severity::Danger)),
        ("b.test/api:2", false, None),
    ] {
        let resolved = ResolvedImage {
            image: image.into(),
            manifest: Some(manifest('a', &["amd64"])),
            login: Ok(Some(Credentials(LOGIN.into()))),
            needs_login,
            stores_login: false,
        };
        let change = Change::Resolved(Box::new(Change::Image(image.into())), Box::new(resolved));
        let plan = Plan::new(ClusterNo(0), &[document("a.test/api:1")], &change, &store);
        assert_ne!(plan.steps[0].credentials(), Some(LOGIN), "{image}");

        let found = expected!(LoginNotStored).find(&plan.warnings);
        assert_eq!(found.map(|warning| warning.severity), expected, "{image}");
        let is_loss = !plan.outline(&store).losses.is_empty();
        assert_eq!(is_loss, expected == Some(Severity::Danger), "{image}");
    }
}

#[test]
fn same_tag_is_an_update_only_if_its_digest_has_changed() {
    let current = format!("api:1@{}", digest('a'));
    let plan = update((&current, "api:1"), manifest('a', &["amd64"]), None);
    assert!(plan.is_empty() && matches!(plan.skipped[0].reason, Refusal::NoEffect(_)));
    let plan = update((&current, "api:1"), manifest('b', &["amd64"]), None);
    assert_eq!(template(&plan)["ContainerSpec"]["Image"], format!("api:1@{}", digest('b')));
}

#[test]
fn plan_warns_about_a_platform_that_no_node_has() {
    let plan = update(("api:1", "api:2"), manifest('a', &["s390x"]), None);
    assert!(warns!(plan, Unschedulable), "{:?}", plan.warnings);
}

#[test]
fn plan_warns_when_the_resolved_tag_crashed_before() {
    let mut swarm = cluster().manager("m1").service("web", 0);
    swarm = swarm.task(1, TaskState::Failed, "task: non-zero exit (1)", 60);
    let change = Change::Image("shop/api:1.8".into());
    let plan = resolve("shop/api:1.7", &change, manifest('a', &[]), None, &swarm);
    assert!(warns!(plan, ImageFailedBefore), "{:?}", plan.warnings);
}

#[test]
fn rollbacks_and_other_changes_are_not_resolved() {
    for change in [Change::Restore(Box::new(document("api:0").spec)), Change::Force] {
        let plan = Plan::new(ClusterNo(0), &[document("api:1")], &change, &swarm().store());
        assert!(!plan.is_empty() && plan.unresolved_image().is_none(), "{change:?}");
    }
}

/// Checks a service with one task. `images` are those of its node, if the node was read.
fn check(
    image: &str,
    latest: Result<Manifest, RegistryError>,
    images: Option<Vec<ImageInUse>>,
) -> TagCheck {
    let mut swarm = cluster().manager("m1").service("web", 1);
    swarm.last().image = image.into();
    let store = swarm.store();
    let query = ImageQuery::new(&store);
    assert_eq!(query.nodes.is_empty(), image.contains('@'));
    let mut facts = ImageFacts::default();
    facts.manifests.extend(query.tags.into_iter().map(|tag| (tag, latest.clone())));
    facts.nodes.extend(images.map(|images| ("id-of-m1".into(), Ok(images))));
    TagCheck::all(&store, &facts).remove(0)
}

fn local_image(has_tag: bool, pulled: Option<char>, is_running: bool) -> ImageInUse {
    let image = StoredImage {
        tags: has_tag.then(|| "shop/api:1.8".into()).into_iter().collect(),
        digests: pulled.map(|d| format!("shop/api@{}", digest(d)).into()).into_iter().collect(),
        ..StoredImage::default()
    };
    let containers = is_running.then(|| "c0ffee00c0ffee00".into()).into_iter().collect();
    ImageInUse { image, containers }
}

#[test]
fn pinned_service_is_compared_with_its_registry() {
    let image = format!("shop/api:1.8@{}", digest('a'));
    assert_eq!(check(&image, manifest('a', &[]), None).status, ImageStatus::Current);
    assert_eq!(check(&image, unreachable(), None).status, ImageStatus::Unknown);
    let outdated = check(&image, manifest('b', &[]), None);
    assert_eq!(outdated.update(), Some(Change::Image(format!("shop/api:1.8@{}", digest('b')))));
    let untagged = check(&format!("shop/api@{}", digest('a')), unreachable(), None);
    assert_eq!(untagged.status, ImageStatus::NoTag);
}

#[test]
fn unpinned_service_is_compared_through_its_containers() {
    let check = |latest, images| check("shop/api:1.8", latest, images);
    let pulled = || Some(vec![local_image(true, Some('a'), true)]);
    assert_eq!(check(manifest('a', &[]), pulled()).status, ImageStatus::Current);
    assert_eq!(check(manifest('b', &[]), pulled()).status, ImageStatus::Outdated);
    let unread = check(manifest('a', &[]), None);
    assert_eq!(unread.status, ImageStatus::Unknown);
    assert_eq!(unread.gap, Some(CheckGap::UnverifiedTasks(1)));

    let rebuilt = vec![local_image(false, None, true), local_image(true, None, false)];
    let stale = check(unreachable(), Some(rebuilt));
    assert_eq!((stale.status, stale.update()), (ImageStatus::StaleTasks, Some(Change::Force)));
    assert_eq!(stale.stale_tasks, ["web.1"]);
}

#[test]
fn login_is_sent_with_an_unchanged_spec_only_if_it_is_renewed_and_usable() {
    for (stores_login, manifest, expected) in [
        (true, None, Some(LOGIN)),
        (true, Some(unreachable()), Some(LOGIN)),
        (true, Some(Err(RegistryError::LoginRejected)), None),
        (false, Some(unreachable()), None),
    ] {
        let image = "app:1".to_owned();
        let login = Ok(Some(Credentials(LOGIN.into())));
        let resolved = ResolvedImage {
            image: image.clone(),
            manifest,
            login,
            needs_login: false,
            stores_login,
        };
        let change = Change::Resolved(Box::new(Change::Image(image)), Box::new(resolved));
        let plan = Plan::new(ClusterNo(0), &[document("app:1")], &change, &swarm().store());
        assert_eq!(plan.steps.first().and_then(|step| step.credentials()), expected);
        for step in plan.steps {
            assert_eq!(step.command, "docker service update --with-registry-auth web");
        }
    }
}
