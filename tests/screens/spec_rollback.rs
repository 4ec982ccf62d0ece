//! Rolling a service back to an earlier spec.

use serde_json::{Value, json};
use skep::{
    action::plan::{Change, Document, PastDeploy, PastService},
    cluster::{
        Entry, EntryCategory, EntryLevel, StackDeploy, Subject, TaskState, UpdateState,
        UpdateStatus,
        spec::{CurrentSpec, SpecVersion},
    },
    session::{Command, Event, Session},
    state::SpecHistory,
    ui::Effect,
};

use crate::{
    cluster_fixture::{NOW, ago, shop},
    driver::Driver,
};

fn spec(image: &str, replicas: u64) -> Value {
    json!({
        "Name": "shop_api",
        "TaskTemplate": { "ContainerSpec": { "Image": image, "Env": ["DB_PASSWORD=s3cret"] } },
        "Mode": { "Replicated": { "Replicas": replicas } },
    })
}

fn document(current: &Value, previous: Option<Value>) -> Document {
    Document::from_service(&json!({
        "ID": "id-of-shop_api", "Version": { "Index": 90 }, "Spec": current, "PreviousSpec": previous,
    }))
    .unwrap()
}

/// Returns a stored version of `spec` that took effect `secs` seconds ago.
fn version(spec: &Value, secs: i64, user: Option<&str>) -> SpecVersion {
    SpecVersion {
        hash: "0123".into(),
        version: (1_000_000 - secs).unsigned_abs(),
        at: ago(secs),
        exactly: secs < 500_000,
        who: user.map(Into::into),
        action: user.map(|_| "update image of".into()),
        deploys: Vec::new(),
        image: "".into(),
        spec: spec.clone(),
    }
}

/// Presses `r` on a service with the given spec history.
fn open_rollback(document: Document, versions: Vec<SpecVersion>) -> Driver {
    open_rollback_in(Driver::new(&shop(), false), document, versions)
}

fn open_rollback_in(mut driver: Driver, document: Document, versions: Vec<SpecVersion>) -> Driver {
    driver.keys("2/shop_api<enter>r");
    assert_eq!(driver.last_argument(Session::versions).unwrap().as_str(), "id-of-shop_api");
    driver.respond_with_history(document, versions);
    driver
}

fn with_versions() -> Driver {
    let current = spec("shop/api:1.9", 3);
    let mut other = spec("shop/api:1.7", 2);
    other["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["DB_PASSWORD=0ther", "DEBUG=1"]);
    let mut with_deleted_secret = spec("shop/api:1.6", 2);
    with_deleted_secret["TaskTemplate"]["ContainerSpec"]["Secrets"] =
        json!([{ "SecretID": "no-such-id", "SecretName": "old_password" }]);
    let versions = vec![
        version(&current, 600, Some("ann")),
        version(&spec("shop/api:1.8", 3), 7_200, None),
        version(&current, 80_000, Some("ann")),
        version(&other, 90_000, Some("bob")),
        version(&with_deleted_secret, 900_000, None),
    ];
    // An identical redeploy has overwritten the engine's previous spec.
    open_rollback(document(&current, Some(current.clone())), versions)
}

#[test]
fn stored_specs_are_offered_when_the_engine_cannot_roll_back() {
    let mut driver = with_versions();
    for (width, height) in [(80, 24), (140, 40)] {
        let screen = driver.screen(width, height);
        let rows: Vec<&str> =
            screen.lines().skip_while(|line| !line.contains("WOULD CHANGE")).collect();
        let line = |image: &str| rows.iter().find(|line| line.contains(image)).map_or("", |l| *l);
        assert!(screen.contains("the previous spec is identical"), "{screen}");
        // A spec that was already rolled back is not preselected.
        assert!(line("api:1.8").contains("2h") && line("api:1.8").contains("reverted"), "{screen}");
        assert!(line("api:1.7").contains("› "), "{screen}");
        assert!(line("api:1.7").contains("bob") && line("api:1.7").contains("env"), "{screen}");
        assert!(
            line("api:1.6").contains("✗") && screen.contains("Enter show the plan"),
            "{screen}"
        );
    }
    driver.keys("ggj");
    let screen = driver.screen(140, 40);
    assert!(screen.contains("bob (update image)") && !screen.contains("0ther"), "{screen}");
    driver.keys("<enter>");
    let screen = driver.screen(140, 40);
    assert!(screen.contains("Plan: roll back shop_api"), "{screen}");
    assert!(screen.contains("docker service update") && !screen.contains("0ther"), "{screen}");
    // Back in the list, a spec that uses a deleted secret is rejected.
    driver.keys("<esc>");
    assert!(driver.screen(140, 40).contains("WOULD CHANGE"));
    driver.keys("G");
    assert!(driver.screen(80, 24).contains("secret old_password no longer exists"));
    driver.keys("<enter>");
    assert!(!driver.screen(140, 40).contains("Plan:"), "{}", driver.screen(140, 40));
    driver.keys("gg<enter>");
    driver.keys("y");
    let sent = driver.effects.iter().rev().find_map(|effect| match effect {
        Effect::Session(_, Command::Apply(approved)) => Some(approved.plan().steps[0].clone()),
        _ => None,
    });
    let step = sent.expect("the plan should be applied");
    assert!(matches!(step.change, Change::Restore(_)));
    assert_eq!(step.after, spec("shop/api:1.8", 3), "the spec should include its secret values");
}

#[test]
fn usual_rollback_is_planned_at_once_and_offers_the_other_versions() {
    let current = spec("shop/api:1.9", 3);
    let before = spec("shop/api:1.8", 3);
    let history = vec![version(&current, 60, None), version(&before, 600, None)];
    let driver = open_rollback(document(&current, Some(before.clone())), history.clone());
    let screen = driver.screen(120, 40);
    assert!(screen.contains("Plan: roll back shop_api"), "{screen}");
    assert!(screen.contains("docker service rollback shop_api"), "{screen}");

    let older = [history, vec![version(&spec("shop/api:1.7", 3), 6_000, None)]].concat();
    let mut driver = open_rollback(document(&current, Some(before)), older);
    assert!(driver.screen(120, 40).contains("docker service rollback shop_api"));
    insta::assert_snapshot!("rollback_with_other_versions", driver.screen(80, 24));
    driver.keys("v");
    let screen = driver.screen(120, 40);
    assert!(screen.contains("previous spec") && screen.contains("shop/api:1.7"), "{screen}");
    driver.keys("<enter>");
    assert!(driver.screen(120, 40).contains("docker service rollback shop_api"));
}

/// An automatic rollback keeps the start time of the update that it reverts.
#[test]
fn failures_are_attributed_to_the_failed_spec_not_the_restored_one() {
    let dir = tempfile::tempdir().unwrap();
    let version_store = SpecHistory::new(Some(dir.path().into()));
    let good = spec("shop/api:1.8", 3);
    let [mut bad, mut fixed] = [good.clone(), good.clone()];
    bad["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["sleep", "1x"]);
    fixed["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["sleep", "1h"]);
    let mut swarm = shop();
    let mut service = swarm.last().clone();
    service.id = "api1".into();
    let text = |spec: &Value| spec.to_string().as_str().into();
    let mut record_spec =
        |spec: &Value, before: Option<&Value>, state, started, written, by: Option<&str>| {
            service.version += 1;
            service.spec = text(spec);
            service.previous = before.map(text);
            service.updated = Some(ago(written));
            service.update = Some(UpdateStatus {
                state,
                message: "".into(),
                started: Some(ago(started)),
                completed: None,
            });
            let by = by.map(|user| (user.into(), "update".into()));
            let current_spec = CurrentSpec { applied_by: by, ..CurrentSpec::from(&service) };
            version_store.add("swarm1", &[current_spec], NOW).unwrap();
        };
    record_spec(&good, Some(&fixed), UpdateState::Completed, 9_000, 8_990, None);
    record_spec(&bad, Some(&good), UpdateState::Updating, 600, 600, Some("root"));
    record_spec(&good, None, UpdateState::RollbackStarted, 600, 584, None);
    record_spec(&good, None, UpdateState::RollbackCompleted, 600, 570, None);
    record_spec(&fixed, Some(&good), UpdateState::Updating, 300, 300, None);
    // Both tasks were created from the failed spec.
    // The second exits only after the rollback starts.
    for (slot, age) in [(1, 585), (2, 583)] {
        swarm = swarm.task(slot, TaskState::Failed, "task: non-zero exit (1)", age);
        let task = swarm.tasks.last_mut().unwrap();
        task.created = Some(ago(585));
        std::sync::Arc::make_mut(&mut task.spec).template =
            skep::cluster::spec::template_fingerprint(&bad).unwrap();
    }
    let versions = version_store.load("swarm1", &"api1".into()).unwrap();
    let versions = versions.into_iter().rev().collect();
    let document = document(&fixed, Some(good));
    let mut driver = open_rollback_in(Driver::new(&swarm, false), document, versions);
    let mut text_after = |keys: &str| {
        driver.keys(keys);
        let screen = driver.screen(140, 40).replace('│', " ");
        let words: Vec<&str> = screen.split_whitespace().collect();
        words.join(" ")
    };
    let restored = text_after("<c-v>gg");
    assert!(restored.contains(" for 4m, by the engine "), "{restored}");
    let failed = text_after("j");
    let expected = " for 16s, by root (update); rolled back by the engine; 1 task failed afterward";
    assert!(failed.contains(expected), "{failed}");
    assert_eq!(
        failed.matches("1 task failed").count(),
        2,
        "expected in both the row and the details: {failed}"
    );
}

#[test]
fn rollback_without_an_earlier_spec_explains_why() {
    let current = spec("shop/api:1.9", 3);
    let driver =
        open_rollback(document(&current, Some(current.clone())), vec![version(&current, 60, None)]);
    let screen = driver.screen(140, 40);
    assert!(screen.contains("the previous spec is identical"), "{screen}");
    assert!(screen.contains("no earlier spec on record"), "{screen}");
}

/// The marks help the user pick a deploy that was healthy.
#[test]
fn deploys_followed_by_task_failures_are_marked() {
    let mut driver = Driver::new(&shop(), false);
    let service = || "id-of-shop_api".into();
    let entry = |secs, subject, meaning| Entry {
        seq: 0,
        kept: true,
        at: ago(secs),
        kind: "task".into(),
        name: "shop_api".into(),
        text: "".into(),
        subject,
        gravity: EntryLevel::Note,
        meaning,
        who: None,
        state: None,
    };
    let changed = |secs| entry(secs, Subject::Service(service()), EntryCategory::Change);
    let failed = |secs: i64| {
        entry(
            secs,
            Subject::Task(secs.to_string().as_str().into(), service()),
            EntryCategory::Failure,
        )
    };
    // Two failures don't count: the first is long after its deploy, and the last belongs to
    // a later spec.
    let history = vec![failed(80_000), changed(7_199), failed(7_100), failed(7_090)];
    driver
        .send(Event::History([history, vec![changed(7_000), failed(6_990)]].concat(), Vec::new()));
    driver.keys("9jr");
    let deploy = |secs, image: &str| PastDeploy {
        stack: "shop".into(),
        deploy: StackDeploy { at: ago(secs), who: None },
        until: None,
        services: vec![PastService {
            id: Some(service()),
            name: "shop_api".into(),
            spec: spec(image, 3),
        }],
        changes: vec![format!("api: image → {image}")],
        is_undone: false,
        is_policy_only: false,
        skipped: Vec::new(),
    };
    let deploys = vec![deploy(7_200, "api:2"), deploy(90_000, "api:1")];
    driver.answer(Session::past_deploys, Ok(deploys));
    let screen = driver.screen(120, 30);
    let line = |image: &str| {
        let expected = format!("image → {image}");
        screen
            .lines()
            .find(|line| line.contains('│') && line.contains(&expected))
            .unwrap_or_default()
    };
    assert!(line("api:2").contains("2 tasks failed"), "{screen}");
    // The newest healthy deploy is preselected.
    assert!(line("api:1").contains('›') && !line("api:1").contains("failed"), "{screen}");
}
