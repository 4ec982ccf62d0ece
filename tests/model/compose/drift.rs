//! Tests drift detection: what has changed since the last deploy, and which writes were deploys.

use serde_json::{Value, json};
use skep::{
    action::plan::{self, SpecHistorySource},
    cluster::{
        Drift, ServiceId, StackDeploy, Timestamp, UnfinishedDeploy, UpdateState,
        spec::{ROLLBACK_ACTION, SpecVersion},
    },
};

use crate::cluster_fixture::{Cluster, ago, cluster};

/// Returns a spec as a deploy writes it, with the image recorded in a label.
fn spec(image: &str, replicas: u64) -> Value {
    manual_spec(image, image, replicas)
}

/// Returns a spec after a manual change, where the label still has the last deployed image.
fn manual_spec(image: &str, deployed_image: &str, replicas: u64) -> Value {
    json!({
        "Labels": { "com.docker.stack.image": deployed_image, "com.docker.stack.namespace": "shop" },
        "TaskTemplate": { "ContainerSpec": { "Image": image } },
        "Mode": { "Replicated": { "Replicas": replicas } },
    })
}

/// Adds an environment variable to `spec`.
fn with_env(mut spec: Value) -> Value {
    spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["A=1"]);
    spec
}

/// Stored spec history by service name, plus the history of removed services.
#[derive(Default)]
struct FakeHistory<'p> {
    history: &'p [(&'p str, Vec<SpecVersion>)],
    removed: Vec<Vec<SpecVersion>>,
    unfinished: Option<UnfinishedDeploy>,
}

impl SpecHistorySource for FakeHistory<'_> {
    fn versions_of(&mut self, id: &ServiceId) -> Vec<SpecVersion> {
        let found = self.history.iter().find(|(name, _)| format!("id-of-{name}") == id.as_str());
        found.map(|(_, history)| history.clone()).unwrap_or_default()
    }

    fn removed_services(&mut self, _: Timestamp) -> Vec<Vec<SpecVersion>> {
        self.removed.clone()
    }

    fn unfinished(&mut self, _: &str) -> Option<UnfinishedDeploy> {
        self.unfinished.clone()
    }
}

fn version(at: Timestamp, spec: &Value, by: Option<(&str, &str)>) -> SpecVersion {
    SpecVersion {
        hash: String::new(),
        version: u64::try_from(at.nanos()).unwrap(),
        at,
        exactly: true,
        who: by.map(|(user, _)| user.into()),
        action: by.map(|(_, action)| action.into()),
        deploys: by
            .filter(|(_, action)| *action == "deploy")
            .map(|(user, _)| StackDeploy { at, who: Some(user.into()) })
            .into_iter()
            .collect(),
        image: "".into(),
        spec: spec.clone(),
    }
}

/// Records a deploy that left `version` unchanged. `user` is `None` for a deploy made outside skep,
/// which rewrites the same spec.
fn confirmed_by_deploy(mut version: SpecVersion, at: Timestamp, user: Option<&str>) -> SpecVersion {
    version.deploys.push(StackDeploy { at, who: user.map(Into::into) });
    version
}

/// Adds a service that was created long ago and has the given spec history.
fn with_service(cluster: Cluster, name: &str, history: &[SpecVersion]) -> Cluster {
    let mut cluster = cluster.service(name, 2);
    let service = cluster.last();
    let last = history.last().unwrap();
    service.created = Some(ago(90_000));
    service.updated = Some(last.at);
    service.spec = last.spec.to_string().into();
    service.previous = history.iter().rev().nth(1).map(|entry| entry.spec.to_string().into());
    cluster
}

/// Returns the drift of the `shop` stack from its last deploy.
fn stack_drift(cluster: &Cluster, history: &[(&str, Vec<SpecVersion>)]) -> Drift {
    let store = cluster.store();
    let mut stored = FakeHistory { history, ..FakeHistory::default() };
    plan::detect_drift(&store, store.relations().stack("shop").unwrap(), &mut stored)
}

/// Returns the drift of the `shop` stack as one line per service.
fn drift(cluster: &Cluster, history: &[(&str, Vec<SpecVersion>)]) -> Vec<String> {
    let drift = stack_drift(cluster, history);
    assert!(drift.deploy.is_some(), "{drift:?}");
    let by =
        |by: &[String]| if by.is_empty() { String::new() } else { format!(" ({})", by.join(", ")) };
    let all = drift.services.iter();
    all.map(|entry| {
        format!("{}: {}{}", entry.name, entry.differences.join(", "), by(&entry.causes))
    })
    .collect()
}

/// Returns the drift lines for a stack that consists of exactly the services in `history`.
fn drift_lines_for(history: &[(&str, Vec<SpecVersion>)]) -> Vec<String> {
    let all =
        history.iter().fold(cluster(), |all, (name, history)| with_service(all, name, history));
    drift(&all, history)
}

#[test]
fn scheduled_run_is_no_drift_but_another_replica_count_is() {
    let has_drifted = |enabled: &str, replicas: u64| {
        let [deployed, current] = [0, replicas].map(|replicas| {
            let mut spec = spec("job:1", replicas);
            spec["Labels"]["swarm.cronjob.enable"] = enabled.into();
            spec["Labels"]["swarm.cronjob.replicas"] = "2".into();
            spec["TaskTemplate"]["RestartPolicy"] = json!({ "Condition": "none" });
            spec
        });
        let deployed = version(ago(600), &deployed, Some(("ann", "deploy")));
        let job = vec![deployed, version(ago(60), &current, None)];
        !drift_lines_for(&[("shop_job", job)]).is_empty()
    };
    assert!(!has_drifted("true", 2));
    assert!(has_drifted("true", 5) && has_drifted("false", 2));
}

#[test]
fn changes_since_a_skep_deploy_are_reported_with_their_author() {
    let deploy = Some(("ann", "deploy"));
    let web = vec![
        version(ago(900), &spec("web:1", 2), None),
        version(ago(600), &spec("web:2", 2), deploy),
        version(ago(60), &spec("web:2", 5), Some(("bob", "scale"))),
    ];
    // The latest deploy skipped this service because it was unchanged.
    let api = vec![version(ago(9_000), &spec("api:1", 1), deploy)];
    let db = vec![
        version(ago(9_001), &spec("db:1", 1), deploy),
        version(ago(30), &manual_spec("db:2", "db:1", 1), None),
    ];
    assert_eq!(
        drift_lines_for(&[("shop_api", api), ("shop_db", db), ("shop_web", web)]),
        ["shop_db: image db:1 → db:2", "shop_web: replicas 2 → 5 (bob: scale)"]
    );
}

/// A stack rollback is recorded with the deploy action, but does not count as a deploy.
#[test]
fn rolled_back_deploy_does_not_hide_a_manual_change() {
    let deploy = Some(("ann", "deploy"));
    let reverted =
        |at, spec: &Value| SpecVersion { deploys: Vec::new(), ..version(ago(at), spec, deploy) };
    let changed = with_env(spec("web:1", 2));
    let web = vec![
        version(ago(900), &spec("web:1", 2), deploy),
        version(ago(300), &changed, None),
        reverted(60, &spec("web:2", 2)),
        reverted(30, &changed),
    ];
    let history = [("shop_web", web)];
    assert_eq!(
        drift_lines_for(&history),
        ["shop_web: env A=1 added"],
        "the change should not be attributed to ann"
    );
    let drift = stack_drift(&with_service(cluster(), "shop_web", &history[0].1), &history);
    assert_eq!(drift.services[0].since, Some(ago(300)));
}

#[test]
fn last_of_several_rapid_deploys_is_the_baseline() {
    let deploy = |at, image: &str| version(ago(at), &spec(image, 2), Some(("ann", "deploy")));
    let web = |images: &[&str]| {
        let all = (0..).zip(images).map(|(n, image)| deploy(90 - 20 * n, image));
        all.collect::<Vec<_>>()
    };
    let no_drift: [&str; 0] = [];
    // The last case is a deploy that was rolled back.
    for images in [&["web:1", "web:2"][..], &["web:1", "web:2", "web:1"], &["web:9", "web:1"]] {
        assert_eq!(drift_lines_for(&[("shop_web", web(images))]), no_drift, "{images:?}");
    }
    let mut changed = web(&["web:1", "web:2"]);
    changed.push(version(ago(5), &manual_spec("web:3", "web:2", 2), None));
    assert_eq!(drift_lines_for(&[("shop_web", changed)]), ["shop_web: image web:2 → web:3"]);
    // The manual change already matched the Compose file of the second deploy.
    let manual = version(ago(80), &spec("api:2", 2), None);
    let api = vec![deploy(91, "api:1"), confirmed_by_deploy(manual, ago(70), Some("ann"))];
    assert_eq!(
        drift_lines_for(&[("shop_api", api), ("shop_web", web(&["web:1", "web:2"]))]),
        no_drift
    );
}

#[test]
fn service_created_by_skep_belongs_to_its_deploy_despite_clock_skew() {
    let web = vec![version(ago(60), &spec("web:1", 2), Some(("ann", "deploy")))];
    let mut all = with_service(cluster(), "shop_web", &web);
    let service = all.last();
    service.created = Some(ago(10));
    service.updated = Some(ago(10));
    let drift = stack_drift(&all, &[("shop_web", web)]);
    assert!(!drift.has_drifted(), "{drift:?}");
    assert_eq!(drift.deploy.unwrap().who.as_deref(), Some("ann"));
}

#[test]
fn docker_deploy_is_recognized_by_simultaneous_writes() {
    let web = |last| {
        vec![
            version(ago(900), &spec("web:1", 2), Some(("ann", "deploy"))),
            version(ago(600), &spec("web:2", 2), None),
            last,
        ]
    };
    let api = |at, image| {
        vec![
            version(ago(901), &spec("api:1", 1), Some(("ann", "deploy"))),
            version(ago(at), &spec(image, 1), None),
        ]
    };
    let changed = version(ago(60), &manual_spec("web:3", "web:2", 2), None);
    let both = [("shop_api", api(598, "api:2")), ("shop_web", web(changed))];
    assert_eq!(drift_lines_for(&both), ["shop_web: image web:2 → web:3"]);
    // An autoscaler that scales both services at once is not a deploy.
    let scaled = |image: &str| {
        let deployed = version(ago(900), &spec(image, 2), Some(("ann", "deploy")));
        vec![deployed, version(ago(60), &spec(image, 4), None)]
    };
    assert_eq!(
        drift_lines_for(&[("shop_api", scaled("api:1")), ("shop_web", scaled("web:1"))]),
        ["shop_api: replicas 2 → 4", "shop_web: replicas 2 → 4"]
    );
}

#[test]
fn automatic_rollback_is_attributed_to_the_engine() {
    let web = vec![
        version(ago(900), &spec("web:1", 2), Some(("ann", "deploy"))),
        version(ago(600), &spec("web:2", 2), Some(("ann", "deploy"))),
        SpecVersion {
            action: Some(ROLLBACK_ACTION.into()),
            ..version(ago(600), &spec("web:1", 2), None)
        },
    ];
    let mut all = with_service(cluster(), "shop_web", &web);
    all = all.update(UpdateState::RollbackCompleted, "rollback completed");
    all.last().previous = None;
    let expected = drift(&all, &[("shop_web", web.clone())]);
    assert_eq!(expected, ["shop_web: image web:2 → web:1 (the engine rolled it back)"]);

    // The whole deploy is rolled back, and this service already has its previous spec.
    let mut web = web;
    let last = web.pop().unwrap();
    web.push(confirmed_by_deploy(last, ago(500), Some("ann")));
    let drift = stack_drift(&all, &[("shop_web", web)]);
    assert!(!drift.has_drifted(), "{drift:?}");
    assert_eq!(drift.deploy.unwrap().who.as_deref(), Some("ann"));
}

/// After a change and its rollback, deploying the same files again writes an identical spec.
#[test]
fn redeploy_after_a_rollback_makes_the_restored_spec_the_baseline() {
    let restored = SpecVersion {
        action: Some(ROLLBACK_ACTION.into()),
        ..version(ago(300), &spec("web:1", 2), None)
    };
    let web = vec![
        version(ago(900), &spec("web:1", 2), None),
        version(ago(600), &with_env(spec("web:1", 2)), None),
        confirmed_by_deploy(restored, ago(60), None),
    ];
    let api = vec![confirmed_by_deploy(version(ago(900), &spec("api:1", 2), None), ago(60), None)];
    let no_drift: [&str; 0] = [];
    assert_eq!(drift_lines_for(&[("shop_api", api.clone()), ("shop_web", web.clone())]), no_drift);
    // A later change counts as drift from that spec.
    let changed = [web, vec![version(ago(30), &spec("web:1", 4), None)]].concat();
    assert_eq!(
        drift_lines_for(&[("shop_api", api), ("shop_web", changed)]),
        ["shop_web: replicas 2 → 4"]
    );
}

/// The engine stores the rolled-back spec as the previous spec. If skep starts after the rollback,
/// that is the only history it has.
#[test]
fn change_rolled_back_before_skep_started_is_not_a_deploy() {
    let drift_after_rollback = |reverted: Value| {
        let at = ago(60);
        let restored = version(at, &spec("web:1", 2), None);
        let reverted = SpecVersion {
            version: restored.version - 1,
            exactly: false,
            ..version(at, &reverted, None)
        };
        drift_lines_for(&[(
            "shop_web",
            vec![reverted, SpecVersion { action: Some(ROLLBACK_ACTION.into()), ..restored }],
        )])
    };
    let no_drift: [&str; 0] = [];
    assert_eq!(drift_after_rollback(manual_spec("web:3", "web:1", 2)), no_drift);
    assert_eq!(drift_after_rollback(with_env(spec("web:1", 2))), no_drift);
    // Only a deploy changes the image label.
    let expected = "shop_web: image web:2 → web:1 (rolled back by an unknown user)";
    assert_eq!(drift_after_rollback(spec("web:2", 2)), [expected]);
}

#[test]
fn deploy_is_recognized_by_the_image_label_or_by_identical_writes() {
    let with_image_label = |image: &str, label: &str| {
        let mut spec = spec(image, 2);
        spec["Labels"] = json!({ "com.docker.stack.image": label });
        spec
    };
    let first = version(ago(900), &with_image_label("web:1", "web:1"), Some(("ann", "deploy")));
    let second = version(ago(600), &with_image_label("web:2", "web:2"), None);
    assert!(drift_lines_for(&[("shop_web", vec![first.clone(), second])]).is_empty());
    let manual = version(ago(600), &with_image_label("web:2", "web:1"), None);
    let web = vec![first.clone(), manual];
    assert_eq!(drift_lines_for(&[("shop_web", web.clone())]), ["shop_web: image web:1 → web:2"]);

    // The current state is deployed twice. skep missed the first deploy, and the
    // second changed nothing.
    let mut web = web;
    let equal = SpecVersion {
        exactly: false,
        ..version(ago(10), &with_image_label("web:2", "web:2"), None)
    };
    web.push(confirmed_by_deploy(equal, ago(20), None));
    let api = version(ago(900), &with_image_label("api:1", "api:1"), Some(("ann", "deploy")));
    let api = vec![confirmed_by_deploy(api, ago(20), None)];
    let mut all = with_service(with_service(cluster(), "shop_api", &api), "shop_web", &web);
    for service in &mut all.services {
        service.previous = Some(service.spec.clone());
        service.updated = Some(ago(20));
    }
    assert!(drift(&all, &[("shop_api", api), ("shop_web", web)]).is_empty());
}

#[test]
fn manual_change_that_matches_a_later_deploy_is_not_drift() {
    let deploy = Some(("ann", "deploy"));
    let web = |found: bool| {
        let changed = version(ago(300), &manual_spec("web:2", "web:1", 2), None);
        let now = if found { confirmed_by_deploy(changed, ago(60), Some("bob")) } else { changed };
        vec![version(ago(600), &spec("web:1", 2), deploy), now]
    };
    assert_eq!(drift_lines_for(&[("shop_web", web(false))]), ["shop_web: image web:1 → web:2"]);
    let found = [("shop_web", web(true))];
    let drift = stack_drift(&with_service(cluster(), "shop_web", &found[0].1), &found);
    assert!(!drift.has_drifted(), "{drift:?}");
    assert_eq!(drift.deploy.unwrap().who.as_deref(), Some("bob"));
}

#[test]
fn simultaneous_manual_changes_are_not_a_deploy() {
    let changed = |name: &str, at| {
        let first = spec(&format!("{name}:1"), 1);
        let deployed = version(ago(900), &first, Some(("ann", "deploy")));
        vec![deployed, version(ago(at), &with_env(first), None)]
    };
    let db = vec![version(ago(900), &spec("db:1", 1), Some(("ann", "deploy")))];
    let both = [("shop_api", changed("api", 60)), ("shop_web", changed("web", 58))];
    let expected = ["shop_api: env A=1 added", "shop_web: env A=1 added"];
    assert_eq!(drift_lines_for(&both), expected, "even when every service in the stack changed");
    let mut all = both.to_vec();
    all.push(("shop_db", db.clone()));
    assert_eq!(drift_lines_for(&all), expected);
    // `docker stack deploy` also writes the unchanged services.
    all[2].1 = vec![confirmed_by_deploy(db[0].clone(), ago(59), None)];
    assert!(drift_lines_for(&all).is_empty());
    // A change made several seconds later is not part of the deploy.
    all[1].1 = changed("web", 50);
    assert_eq!(drift_lines_for(&all), ["shop_web: env A=1 added"]);

    // If skep knows only the last change of each service, it assumes that they were a deploy.
    let unseen = both.map(|(name, mut history)| {
        history[0] =
            SpecVersion { exactly: false, ..version(history[1].at, &history[0].spec, None) };
        (name, history)
    });
    assert!(drift_lines_for(&unseen).is_empty());
}

#[test]
fn service_removed_since_a_skep_deploy_is_reported() {
    let deployed = |name: &str, at: i64| {
        let mut spec = spec(&format!("{name}:1"), 1);
        spec["Name"] = format!("shop_{name}").into();
        vec![version(ago(at), &spec, Some(("ann", "deploy")))]
    };
    let history = [("shop_web", deployed("web", 900))];
    let store = with_service(cluster(), "shop_web", &history[0].1).store();
    let stack = store.relations().stack("shop").unwrap();
    // `shop_old` was removed by an earlier deploy.
    let gone = vec![deployed("api", 900), deployed("old", 9_000)];
    let mut stored = FakeHistory { history: &history, removed: gone, ..FakeHistory::default() };
    let drift = plan::detect_drift(&store, stack, &mut stored);
    let actual: Vec<_> =
        drift.services.iter().map(|entry| (&*entry.name, entry.is_removed)).collect();
    assert_eq!(actual, [("shop_api", true)]);
    // A rollback recreates the removed service.
    let mut changed = history[0].1.clone();
    changed.push(version(ago(60), &manual_spec("web:2", "web:1", 1), None));
    let history = [("shop_web", changed)];
    let store = with_service(cluster(), "shop_web", &history[0].1).store();
    stored.history = &history;
    let deploys = plan::past_deploys(&store, store.relations().stack("shop").unwrap(), &mut stored);
    assert_eq!(deploys[0].changes.last().map(|change| &**change), Some("api: recreated"));
    assert_eq!(deploys[0].services.last().unwrap().id, None);
}

/// `docker stack deploy` writes every service in its files at once, so a service that it did not
/// write was already gone.
#[test]
fn service_removed_since_a_docker_deploy_is_reported() {
    let created = |name: &str, at: i64| {
        let mut spec = spec(&format!("{name}:1"), 1);
        spec["Name"] = format!("shop_{name}").into();
        version(ago(at), &spec, None)
    };
    let web = vec![created("web", 900)];
    let mut store = with_service(cluster(), "shop_web", &web);
    store.last().created = Some(ago(900));
    let store = store.store();
    let stack = store.relations().stack("shop").unwrap();
    let history = [("shop_web", web)];
    let redeployed = confirmed_by_deploy(created("equal", 9_000), ago(898), None);
    let gone = vec![vec![created("api", 897)], vec![created("old", 9_000)], vec![redeployed]];
    let mut stored = FakeHistory { history: &history, removed: gone, ..FakeHistory::default() };
    let drift = plan::detect_drift(&store, stack, &mut stored);
    let actual: Vec<_> =
        drift.services.iter().map(|entry| (&*entry.name, entry.is_removed)).collect();
    assert_eq!(actual, [("shop_api", true), ("shop_equal", true)]);
    let deploys = plan::past_deploys(&store, stack, &mut stored);
    assert_eq!(deploys[0].changes, ["api: recreated", "equal: recreated"]);
}

/// Creating a service in the stack does not count as a deploy of the other services.
#[test]
fn service_added_to_a_stack_does_not_hide_other_drift() {
    let web = vec![
        version(ago(900), &spec("web:1", 2), Some(("ann", "deploy"))),
        version(ago(60), &with_env(spec("web:1", 2)), None),
    ];
    let new = vec![version(ago(30), &spec("new:1", 1), None)];
    let mut all = with_service(with_service(cluster(), "shop_new", &new), "shop_web", &web);
    all.services[0].created = Some(ago(30));
    let history = [("shop_new", new), ("shop_web", web)];
    assert_eq!(
        drift(&all, &history),
        ["shop_new: created since the deploy", "shop_web: env A=1 added"]
    );
}

/// The engine reports only one previous spec, and not when that spec was applied.
#[test]
fn repeated_scaling_is_reported_as_one_change_since_the_deploy() {
    let web = vec![
        version(ago(900), &spec("web:1", 3), None),
        SpecVersion { exactly: false, ..version(ago(60), &spec("web:1", 8), None) },
        version(ago(60), &spec("web:1", 9), None),
    ];
    let mut all = with_service(cluster(), "shop_web", &web);
    all.last().created = Some(ago(900));
    assert_eq!(drift(&all, &[("shop_web", web)]), ["shop_web: replicas 3 → 9"]);
}

#[test]
fn canary_rollout_and_autoscaling_do_not_hide_other_drift() {
    let canary_policy = json!({
        "Parallelism": 1, "Delay": 300_000_000_000_u64, "Monitor": 300_000_000_000_u64,
        "FailureAction": "rollback", "MaxFailureRatio": 0,
    });
    let with_policy = |image: &str, replicas: u64| {
        let mut spec = spec(image, replicas);
        spec["UpdateConfig"] = canary_policy.clone();
        spec
    };
    let deployed = version(ago(900), &spec("web:1", 2), Some(("ann", "deploy")));
    let policy = version(ago(600), &with_policy("web:1", 2), Some(("ann", "restore")));
    let mut all = vec![deployed, policy];
    assert!(
        drift_lines_for(&[("shop_web", all.clone())]).is_empty(),
        "the canary policy is temporary"
    );
    let changed = |replicas: u64| {
        let mut spec = with_policy("web:2", replicas);
        spec["Labels"]["com.docker.stack.image"] = "web:1".into();
        spec
    };
    all.push(version(ago(500), &changed(2), None));
    all.extend([40, 30, 20, 10].map(|at| version(ago(at), &changed(at as u64), None)));
    let history = [("shop_web", all)];
    let drift = stack_drift(&with_service(cluster(), "shop_web", &history[0].1), &history);
    assert_eq!(drift.services[0].since, Some(ago(500)), "{drift:?}");
    assert!(!drift.services[0].is_only_scaled());
}

/// Docker writes the services one by one. A service that it only scaled back belongs to the deploy,
/// but a manual change made right afterward does not.
#[test]
fn external_deploy_ends_with_its_last_write() {
    let first =
        |name: &str| version(ago(900), &spec(&format!("{name}:1"), 2), Some(("ann", "deploy")));
    let api = vec![first("api"), version(ago(60), &spec("api:2", 2), None)];
    let db = vec![first("db"), version(ago(60), &spec("db:2", 2), None)];
    let mut web = vec![
        first("web"),
        version(ago(300), &spec("web:1", 4), None),
        version(ago(59), &spec("web:1", 2), None),
    ];
    let all = |web: &[SpecVersion]| {
        drift_lines_for(&[
            ("shop_api", api.clone()),
            ("shop_db", db.clone()),
            ("shop_web", web.to_vec()),
        ])
    };
    assert!(all(&web).is_empty(), "{:?}", all(&web));
    web.push(version(ago(55), &spec("web:1", 7), None));
    assert_eq!(all(&web), ["shop_web: replicas 2 → 7"]);
    web.pop();
    web.push(version(ago(55), &manual_spec("web:3", "web:1", 2), None));
    assert_eq!(all(&web), ["shop_web: image web:1 → web:3"]);
    // The deploy did not write this service, which was scaled seconds later.
    let web = [first("web"), version(ago(50), &spec("web:1", 7), None)];
    assert_eq!(all(&web), ["shop_web: replicas 2 → 7"]);
}

/// Returns the earlier deploys of the `shop` stack, each with the changes that a rollback to it
/// would make.
fn past_deploys(history: &[(&str, Vec<SpecVersion>)]) -> Vec<(Timestamp, Vec<String>)> {
    let store = history
        .iter()
        .fold(cluster(), |all, (name, history)| with_service(all, name, history))
        .store();
    let mut stored = FakeHistory { history, ..FakeHistory::default() };
    let deploys = plan::past_deploys(&store, store.relations().stack("shop").unwrap(), &mut stored);
    deploys.into_iter().map(|history| (history.deploy.at, history.changes)).collect()
}

/// A spec belongs to every deploy that used it, including deploys that left the service unchanged.
#[test]
fn whole_stack_can_be_rolled_back_to_any_past_deploy() {
    let by_ann = |at| StackDeploy { at: ago(at), who: Some("ann".into()) };
    // Each spec was written a few seconds after its deploy started.
    let deployed_version = |image: &str, at: i64, deploys: &[i64]| SpecVersion {
        deploys: deploys.iter().map(|at| by_ann(*at)).collect(),
        ..version(ago(at), &spec(image, 2), Some(("ann", "deploy")))
    };
    let web = vec![
        deployed_version("web:1", 895, &[900]),
        deployed_version("web:2", 695, &[700, 500]),
        deployed_version("web:3", 290, &[300]),
    ];
    let api = vec![
        deployed_version("api:1", 890, &[900, 700]),
        deployed_version("api:2", 490, &[500, 300]),
    ];
    let both = [("shop_api", api.clone()), ("shop_web", web.clone())];
    let lines =
        |changes: &[&str]| changes.iter().map(|lines| (*lines).to_owned()).collect::<Vec<_>>();
    let expected = [
        (ago(500), lines(&["web: image web:3 → web:2"])),
        (ago(700), lines(&["api: image api:2 → api:1", "web: image web:3 → web:2"])),
        (ago(900), lines(&["api: image api:2 → api:1", "web: image web:3 → web:1"])),
    ];
    assert_eq!(past_deploys(&both), expected);
    let store = both
        .iter()
        .fold(cluster(), |all, (name, history)| with_service(all, name, history))
        .store();
    let mut stored = FakeHistory { history: &both, ..FakeHistory::default() };
    let deploys = plan::past_deploys(&store, store.relations().stack("shop").unwrap(), &mut stored);
    let until: Vec<_> = deploys.iter().map(|history| history.until).collect();
    assert_eq!(until, [300, 500, 700].map(|at| Some(ago(at))), "each deploy lasts until the next");

    // After a later change, the last deploy becomes a rollback target too.
    let mut changed = web;
    changed.push(version(ago(60), &spec("web:9", 2), None));
    let targets = past_deploys(&[("shop_api", api), ("shop_web", changed)]);
    assert_eq!(targets[0], (ago(300), lines(&["web: image web:9 → web:3"])));
    assert_eq!(targets.len(), 4);
}

/// A rollback also restores the update policies.
#[test]
fn changed_update_policy_counts_as_drift() {
    let with_parallelism = |mut spec: Value, parallelism: u64| {
        spec["UpdateConfig"] = json!({ "Parallelism": parallelism });
        spec
    };
    let deployed = |image: &str| {
        version(ago(900), &with_parallelism(spec(image, 2), 2), Some(("ann", "deploy")))
    };
    let api = vec![
        deployed("api:1"),
        version(ago(60), &with_parallelism(spec("api:1", 2), 5), Some(("bob", "edit"))),
    ];
    let db = vec![deployed("db:1")];
    let web =
        vec![deployed("web:1"), version(ago(50), &with_parallelism(spec("web:1", 3), 2), None)];
    let all = [("shop_api", api.clone()), ("shop_db", db.clone()), ("shop_web", web)];
    assert_eq!(
        drift_lines_for(&all),
        ["shop_api: update parallelism 2 → 5 (bob: edit)", "shop_web: replicas 2 → 3"]
    );
    let changes = ["api: update parallelism 5 → 2", "web: replicas 3 → 2"].map(str::to_owned);
    assert_eq!(past_deploys(&all), [(ago(900), changes.to_vec())]);
    // A deploy that differs only in policy is flagged, as it is rarely the intended target.
    let is_policy_only = |history: &[(&str, Vec<SpecVersion>)]| {
        let store = history
            .iter()
            .fold(cluster(), |c, (name, history)| self::with_service(c, name, history))
            .store();
        let mut stored = FakeHistory { history, ..FakeHistory::default() };
        let stack = store.relations().stack("shop").unwrap();
        plan::past_deploys(&store, stack, &mut stored)[0].is_policy_only
    };
    assert!(!is_policy_only(&all) && is_policy_only(&[("shop_api", api), ("shop_db", db)]));
}

#[test]
fn rollback_to_a_canary_deploy_does_not_restore_the_canary_policy() {
    let canary_policy = json!({
        "Parallelism": 1, "Delay": 300_000_000_000_u64, "Monitor": 300_000_000_000_u64,
        "FailureAction": "rollback", "MaxFailureRatio": 0,
    });
    let mut deployed = spec("web:1", 2);
    deployed["UpdateConfig"] = canary_policy.clone();
    let mut web = vec![
        version(ago(900), &deployed, Some(("ann", "deploy"))),
        version(ago(600), &spec("web:1", 2), Some(("ann", "restore"))),
    ];
    assert_eq!(past_deploys(&[("shop_web", web.clone())]), []);
    web.push(version(ago(60), &spec("web:2", 2), None));
    let changes = vec!["web: image web:2 → web:1".to_owned()];
    assert_eq!(past_deploys(&[("shop_web", web)])[0], (ago(900), changes));
    // A leftover canary policy is removed by the next write and does not count as a change.
    let original = version(ago(900), &spec("web:1", 2), Some(("ann", "deploy")));
    let rollout = version(ago(60), &deployed, Some(("ann", "restore")));
    assert_eq!(past_deploys(&[("shop_web", vec![original, rollout])]), []);
}

#[test]
fn unfinished_deploy_is_reported_until_the_next_deploy() {
    let deploy = |at| StackDeploy { at, who: Some("ann".into()) };
    let unfinished = |at| UnfinishedDeploy {
        deploy: deploy(at),
        changes: ["web", "api", "db", "log", "new"]
            .map(|name| format!("update shop_{name}"))
            .into(),
        applied: 1,
        is_in_progress: false,
    };
    let web = SpecVersion {
        deploys: vec![deploy(ago(900))],
        ..version(ago(900), &spec("web:1", 1), None)
    };
    let history = [("shop_web", vec![web])];
    let store = with_service(cluster(), "shop_web", &history[0].1).store();
    let describe = |entry: UnfinishedDeploy| {
        let mut stored =
            FakeHistory { history: &history, unfinished: Some(entry), ..FakeHistory::default() };
        let drift =
            plan::detect_drift(&store, store.relations().stack("shop").unwrap(), &mut stored);
        assert_eq!(drift.has_drifted(), drift.unfinished.is_some());
        drift.unfinished.map(|entry| entry.describe())
    };
    let expected = "the deploy by ann stopped after 1 of 5 changes; possibly not applied: \
                update shop_api, update shop_db, update shop_log and 1 more";
    assert_eq!(describe(unfinished(ago(900))).as_deref(), Some(expected));
    assert_eq!(
        describe(unfinished(ago(60))).as_deref(),
        Some(expected),
        "even if no service was written"
    );
    assert_eq!(describe(unfinished(ago(9_000))), None, "a later deploy completed");
    let in_progress = UnfinishedDeploy { is_in_progress: true, ..unfinished(ago(60)) };
    let expected = "the deploy by ann is in progress: 1 of 5 changes applied";
    assert_eq!(describe(in_progress).as_deref(), Some(expected));
}

/// After a `kill -9` during a write, the engine has the new spec but its author was never recorded.
#[test]
fn in_flight_write_of_a_killed_deploy_is_not_an_external_deploy() {
    let api = vec![
        version(ago(9_000), &spec("api:1", 2), Some(("ann", "deploy"))),
        // A write is recorded as a deploy only after the whole deploy has been applied.
        version(ago(60), &spec("api:2", 2), Some(("ann", "update"))),
    ];
    let web = vec![
        version(ago(9_000), &spec("web:1", 2), Some(("ann", "deploy"))),
        version(ago(59), &spec("web:2", 2), None),
    ];
    let history = [("shop_api", api), ("shop_web", web)];
    let all =
        history.iter().fold(cluster(), |all, (name, history)| with_service(all, name, history));
    let store = all.store();
    let writes = ["deploy shop_api", "deploy shop_web", "deploy shop_x"].map(str::to_owned);
    let deploy = StackDeploy { at: ago(60), who: Some("ann".into()) };
    let killed =
        UnfinishedDeploy { deploy, changes: writes.to_vec(), applied: 1, is_in_progress: false };
    let mut stored =
        FakeHistory { history: &history, unfinished: Some(killed), ..FakeHistory::default() };
    let stack = store.relations().stack("shop").unwrap();
    let drift = plan::detect_drift(&store, stack, &mut stored);
    assert!(drift.deploy.is_some_and(|deploy| deploy.who.is_some()));
    assert!(drift.unfinished.is_some(), "the remaining writes are still outstanding");
    assert!(
        plan::past_deploys(&store, stack, &mut stored)
            .iter()
            .all(|entry| entry.deploy.who.is_some())
    );
}

/// A recreated service has a new ID, but a rollback treats it as the same service.
#[test]
fn recreated_service_is_rolled_back_with_its_stack() {
    let named = |image: &str| {
        let mut spec = spec(image, 2);
        spec["Name"] = "shop_web".into();
        spec
    };
    let deploy = Some(("ann", "deploy"));
    let gone = vec![
        version(ago(9_000), &named("web:1"), deploy),
        version(ago(6_000), &named("web:2"), deploy),
    ];
    let history = [("shop_web", vec![version(ago(60), &named("web:3"), deploy)])];
    let mut all = with_service(cluster(), "shop_web", &history[0].1);
    all.last().created = Some(ago(60));
    let store = all.store();
    let mut stored =
        FakeHistory { history: &history, removed: vec![gone], ..FakeHistory::default() };
    let deploys = plan::past_deploys(&store, store.relations().stack("shop").unwrap(), &mut stored);
    let actual: Vec<(Timestamp, String)> =
        deploys.iter().map(|entry| (entry.deploy.at, entry.changes.join("; "))).collect();
    assert_eq!(
        actual,
        [
            (ago(6_000), "web: image web:3 → web:2".into()),
            (ago(9_000), "web: image web:3 → web:1".into())
        ]
    );
    assert!(deploys.iter().all(|entry| entry.skipped.is_empty() && entry.services[0].id.is_some()));
}
