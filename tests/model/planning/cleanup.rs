//! Which images a prune keeps, and the plans for removing images and volumes.

use std::time::Duration;

use serde_json::json;
use skep::{
    action::plan::{
        ApprovalError, ConfirmMode, Confirmation,
        cleanup::{
            CleanupPlan, CleanupProgress, KeepReason, KeepRules, MissingSpecs, PruneOptions,
            RemovalOutcome, RemovalReport, RetainedImages,
        },
    },
    cluster::{
        Availability, NodeId, Service, ServiceId, TaskState,
        grant::ClusterNo,
        hosts::{
            CacheRecord, DiskUsage, LogOwner, LogUsage, NodeDiskUsage, NodeListings, StoredImage,
            StoredVolume,
        },
        spec::SpecVersion,
    },
    commands::cleanup_grant,
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    expected_warning::{assert_warnings, expected},
};

const DAY: i64 = 86_400;

/// Returns a month-old image from a registry. Its digest is `sha256:digest-` followed by `id`.
fn image(id: &str, tag: &str) -> StoredImage {
    StoredImage {
        id: format!("sha256:{id}").into(),
        tags: vec![tag.into()],
        digests: vec![format!("app@sha256:digest-{id}").into()],
        size: 100,
        shared_size: Some(30),
        date: Some(ago(30 * DAY)),
        is_from_registry: true,
        containers: 0,
    }
}

fn node(name: &str) -> NodeId {
    NodeId::from(format!("id-of-{name}").as_str())
}

/// A Swarm with the nodes m1 and n2, and a service `web` that is scaled to zero.
struct Scene {
    swarm: Cluster,
    listings: NodeListings<StoredImage>,
    retained: RetainedImages,
    options: PruneOptions,
}

impl Scene {
    fn new(service_image: &str) -> Self {
        let mut swarm = cluster().manager("m1").node("n2").service("web", 0);
        swarm.last().image = service_image.into();
        Self {
            swarm,
            listings: NodeListings::new(),
            retained: RetainedImages::default(),
            options: PruneOptions::default(),
        }
    }

    fn list(&mut self, host: &str, images: Vec<StoredImage>) {
        self.listings.insert(node(host), Ok(images));
    }

    fn rules(&self) -> KeepRules {
        KeepRules::new(&self.swarm.store(), &self.listings, &self.retained, self.options, NOW)
    }

    fn plan(&self, hosts: &[&str]) -> Result<CleanupPlan, MissingSpecs> {
        let nodes: Vec<NodeId> = hosts.iter().map(|host| node(host)).collect();
        CleanupPlan::prune(ClusterNo(0), &nodes, &self.listings, &self.rules(), &self.swarm.store())
    }
}

fn removed(plan: &CleanupPlan) -> Vec<String> {
    plan.removals.iter().map(|removal| format!("{} {}", removal.host, removal.name())).collect()
}

#[test]
fn spec_matches_an_image_the_way_the_engine_resolves_it() {
    for (reference, tag, is_needed) in [
        ("app:1", "app:1", true),
        ("app:1", "app:10", false),
        ("app", "app:latest", true),
        ("docker.io/library/app:1", "app:1", true),
        ("app:1", "docker.io/library/app:1", true),
        ("registry:5000/app", "registry:5000/app:latest", true),
        ("registry:5000/app:1", "app:1", false),
        ("other:2@sha256:digest-abc123", "app:1", true),
        ("app:1@sha256:digest-newer", "app:1", false),
        ("app@sha256:abc123", "app:1", true),
        ("sha256:abc123", "app:1", true),
        ("abc1", "app:1", true),
    ] {
        let reason = Scene::new(reference).rules().reason(&image("abc123", tag));
        assert_eq!(reason, is_needed.then_some(KeepReason::CurrentSpec), "{reference} {tag}");
    }
}

#[test]
fn images_of_a_stopped_service_and_its_rollback_stay_on_a_drained_node() {
    let mut scene = Scene::new("app:3");
    let previous = json!({ "TaskTemplate": { "ContainerSpec": { "Image": "app:2" } } });
    scene.swarm.last().previous = Some(previous.to_string().into());
    scene.swarm.nodes[1].availability = Availability::Drain;
    scene.list("n2", vec![image("3", "app:3"), image("2", "app:2"), image("1", "app:1")]);
    let plan = scene.plan(&["n2"]).unwrap();
    assert_eq!(removed(&plan), ["n2 app:1"]);
    let reasons: Vec<KeepReason> = plan.kept.iter().map(|kept| kept.reason).collect();
    assert_eq!(reasons, [KeepReason::CurrentSpec, KeepReason::PreviousSpec]);
    assert_eq!(plan.kept[1].services.join(" "), "web");
    assert_eq!((plan.reclaimable(), plan.confirm), (Some(70), ConfirmMode::Yes));
}

#[test]
fn history_keeps_three_images_however_often_the_service_was_scaled() {
    let version = |image: &str| SpecVersion {
        hash: String::new(),
        version: 1,
        at: NOW,
        exactly: true,
        who: None,
        action: None,
        deploys: Vec::new(),
        image: image.into(),
        spec: json!({}),
    };
    let mut scene = Scene::new("app:4");
    let versions = ["app:1", "app:2", "app:3", "app:4", "app:4", "app:4"].map(version);
    scene.retained.add_history(&ServiceId::from("id-of-web"), &versions);
    let rules = scene.rules();
    let reasons = ["app:1", "app:2", "app:3"].map(|tag| rules.reason(&image("0", tag)));
    assert_eq!(reasons, [None, Some(KeepReason::History), Some(KeepReason::History)]);
}

#[test]
fn container_on_one_node_keeps_its_image_on_all_nodes() {
    let mut scene = Scene::new("app:9");
    scene.list("m1", vec![StoredImage { containers: 1, ..image("1", "app:1") }]);
    // On the containerd store, the same image has its digest as its ID.
    scene.list("n2", vec![StoredImage { digests: Vec::new(), ..image("digest-1", "app:1") }]);
    let plan = scene.plan(&["n2"]).unwrap();
    assert!(plan.removals.is_empty());
    assert_eq!(plan.kept[0].reason, KeepReason::Container);
}

#[test]
fn failed_task_stands_in_for_its_container_until_its_node_is_read() {
    let mut scene = Scene::new("app:9");
    scene.swarm = scene.swarm.clone().task(1, TaskState::Failed, "task: non-zero exit (1)", 60);
    let previous = json!({ "TaskTemplate": { "ContainerSpec": { "Image": "app:8" } } });
    scene.swarm.last().previous = Some(previous.to_string().into());
    let task_image = StoredImage { digests: Vec::new(), ..image("1", "shop/api:1.8") };
    assert_eq!(scene.rules().reason(&task_image), Some(KeepReason::Container));
    scene.list("m1", Vec::new());
    scene.list("n2", Vec::new());
    assert_eq!(scene.rules().reason(&task_image), None);
}

#[test]
fn debug_recent_and_local_images_are_kept() {
    let mut scene = Scene::new("app:9");
    scene.retained.debug_image = Some("busybox".into());
    let images = [
        image("1", "busybox:latest"),
        StoredImage { date: Some(ago(6 * DAY)), ..image("2", "app:2") },
        StoredImage { date: None, ..image("3", "app:3") },
        StoredImage { is_from_registry: false, ..image("4", "app:4") },
    ];
    let reasons = |scene: &Scene| images.each_ref().map(|image| scene.rules().reason(image));
    let debug = Some(KeepReason::DebugImage);
    let recent = Some(KeepReason::Recent);
    assert_eq!(reasons(&scene), [debug, recent, recent, Some(KeepReason::Local)]);
    scene.options =
        PruneOptions { older_than: Duration::ZERO, include_local: true, build_cache: false };
    assert_eq!(reasons(&scene), [debug, None, recent, None]);
}

#[test]
fn removing_a_local_image_requires_typed_confirmation() {
    let mut scene = Scene::new("app:9");
    scene.options.include_local = true;
    scene.list("m1", vec![StoredImage { is_from_registry: false, ..image("1", "app:1") }]);
    let plan = scene.plan(&["m1"]).unwrap();
    assert_warnings(&plan.warnings, [expected!(LocalImages, "1 image")]);
    assert!(matches!(plan.confirm, ConfirmMode::Type(_)));
}

#[test]
fn unreachable_node_is_skipped_and_unselected_node_is_left_alone() {
    let mut scene = Scene::new("app:9");
    scene.list("m1", vec![image("1", "app:1")]);
    scene.listings.insert(node("n2"), Err("no route".into()));
    let plan = scene.plan(&["n2", "m1"]).unwrap();
    assert_eq!(removed(&plan), ["m1 app:1"]);
    assert_eq!((plan.skipped.len(), plan.skipped[0].host.as_str()), (1, "n2"));
    assert!(scene.plan(&["n2"]).unwrap().removals.is_empty());
}

#[test]
fn nothing_is_pruned_while_a_spec_is_unreadable() {
    let mut scene = Scene::new("app:9");
    scene.list("m1", vec![image("1", "app:1")]);
    scene.retained.history_error = Some("corrupt".into());
    assert_eq!(scene.plan(&["m1"]).unwrap_err(), MissingSpecs::History("corrupt".into()));
    scene.retained.history_error = None;
    scene.swarm.services.push(Service::unreadable("id-of-odd".into(), "odd".into(), None));
    assert_eq!(scene.plan(&["m1"]).unwrap_err(), MissingSpecs::Services);
    assert_eq!(scene.rules().reclaimable(&[image("1", "app:1")]), None);
}

#[test]
fn prune_needs_a_matching_grant_and_confirmation() {
    let mut scene = Scene::new("app:9");
    scene.list("m1", vec![image("1", "app:1")]);
    let approve = |cluster: usize, production: bool| {
        let grant = cleanup_grant(ClusterNo(cluster), false, production).unwrap();
        scene.plan(&["m1"]).unwrap().approve(&grant, &Confirmation::Yes).err()
    };
    assert_eq!(approve(0, false), None);
    assert_eq!(approve(1, false), Some(ApprovalError::WrongCluster));
    assert_eq!(approve(0, true), Some(ApprovalError::NotConfirmed));
    assert!(cleanup_grant(ClusterNo(0), true, false).is_none());
}

#[test]
fn volume_is_removed_only_by_typed_name_and_only_if_unused() {
    let store = Scene::new("app:9").swarm.store();
    let volume =
        StoredVolume { name: "data".into(), driver: "local".into(), ..StoredVolume::default() };
    let plan = CleanupPlan::remove_volume(ClusterNo(0), &node("n2"), &volume, &[], &store).unwrap();
    assert_warnings(
        &plan.warnings,
        [expected!(VolumeDataDeleted, "volume's data"), expected!(VolumeMounted, "by web.")],
    );
    let grant = cleanup_grant(ClusterNo(0), false, false).unwrap();
    assert!(plan.clone().approve(&grant, &Confirmation::Yes).is_err());
    assert!(plan.approve(&grant, &Confirmation::Typed("data".into())).is_ok());
    let in_use = StoredVolume { containers: 1, ..volume };
    assert!(CleanupPlan::remove_volume(ClusterNo(0), &node("n2"), &in_use, &[], &store).is_err());
}

#[test]
fn progress_counts_only_removed_images_as_freed() {
    let mut scene = Scene::new("app:9");
    scene.list("m1", vec![image("1", "app:1"), image("2", "app:2")]);
    let mut progress = CleanupProgress::new(&scene.plan(&["m1"]).unwrap());
    let outcomes = [RemovalOutcome::Conflict("in use".into()), RemovalOutcome::Removed];
    for (index, outcome) in outcomes.into_iter().enumerate() {
        assert!(!progress.is_finished());
        progress.record(RemovalReport { index, outcome, audit_error: None });
    }
    assert!(progress.is_finished() && !progress.is_success());
    assert_eq!((progress.freed(), progress.failures().len()), (70, 1));
}

#[test]
fn only_names_that_prevent_a_removal_by_id_are_removed_first() {
    let extra = |tags: &[&str], digests: &[&str]| {
        let names = |names: &[&str]| names.iter().map(|name| (*name).into()).collect();
        let image = StoredImage { tags: names(tags), digests: names(digests), ..image("1", "") };
        image.extra_names().join(" ")
    };
    assert_eq!(extra(&[], &["r:5000/app:1@sha256:1", "r:5000/app@sha256:1"]), "");
    assert_eq!(extra(&["app:1"], &["app:1@sha256:1", "app@sha256:1"]), "");
    assert_eq!(extra(&[], &["app:1@sha256:1", "app:2@sha256:1"]), "app:2@sha256:1");
    assert_eq!(extra(&["app:1", "r:5000/app:1"], &["r:5000/app@sha256:1"]), "r:5000/app:1");
    assert_eq!(extra(&["app:1"], &["r:5000/app@sha256:1"]), "r:5000/app@sha256:1");
}

#[test]
fn image_with_two_tags_is_kept_if_a_spec_needs_either() {
    let image = StoredImage { tags: vec!["app:1".into(), "r/app:1".into()], ..image("1", "") };
    assert_eq!(Scene::new("r/app:1").rules().reason(&image), Some(KeepReason::CurrentSpec));
    assert_eq!(Scene::new("r/app:2").rules().reason(&image), None);
}

#[test]
fn build_cache_is_pruned_only_on_request_and_only_if_old_and_unused() {
    let record = |size, days: i64, is_in_use| CacheRecord {
        size,
        is_in_use,
        last_used: Some(ago(days * DAY)),
    };
    let log = |name: &str, needs_rotation| LogUsage {
        owner: LogOwner::Service(name.into()),
        size: 1 << 30,
        needs_rotation,
    };
    let measured = DiskUsage {
        images: None,
        volumes: None,
        volume_sizes: Default::default(),
        container_sizes: Default::default(),
        log_sizes: Default::default(),
        writable_layers: None,
        build_cache: Some(vec![record(1, 30, false), record(20, 1, false), record(300, 30, true)]),
        logs: Ok(vec![log("web", true), log("rotated", false)]),
    };
    let usage =
        NodeDiskUsage::from([(node("m1"), Ok(measured)), (node("n2"), Err("denied".into()))]);
    let mut scene = Scene::new("app:9");
    scene.list("m1", vec![image("1", "app:1")]);
    scene.list("n2", vec![image("1", "app:1")]);
    let plan = |scene: &Scene| {
        let nodes = [node("m1"), node("n2")];
        let store = scene.swarm.store();
        scene.plan(&["m1", "n2"]).unwrap().with_disk_usage(&nodes, &usage, &scene.rules(), &store)
    };
    let images_only = plan(&scene);
    assert_eq!(removed(&images_only), ["m1 app:1", "n2 app:1"]);
    assert_eq!(images_only.notes.kept_cache, [("m1".to_owned(), 321)]);
    assert_eq!(images_only.notes.unrotated_logs, [("m1".to_owned(), log("web", true))]);
    assert_eq!(images_only.notes.unmeasured, ["n2"]);

    scene.options.build_cache = true;
    let with_cache = plan(&scene);
    assert_eq!(removed(&with_cache), ["m1 app:1", "m1 build cache"]);
    assert_eq!(with_cache.reclaimable(), Some(71));
    assert_eq!(with_cache.notes.kept_cache, [("m1".to_owned(), 320)]);
    assert_eq!(with_cache.skipped[0].node, node("n2"));
}
