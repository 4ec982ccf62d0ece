//! Rolling a service back to an earlier spec.

use serde_json::{Value, json};
use skep::{
    action::plan::{Change, Document, PastDeploy, PastService, PastSpecs},
    cluster::{
        Entry, Gravity, Meaning, SpecInForce, SpecVersion, StackDeploy, Subject, TaskState,
        UpdateState, UpdateStatus,
    },
    keep::Versions,
    session::{Command, Event},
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

fn document(now: &Value, previous: Option<Value>) -> Document {
    Document::read(&json!({
        "ID": "id-of-shop_api", "Version": { "Index": 90 }, "Spec": now, "PreviousSpec": previous,
    }))
    .unwrap()
}

/// Returns a stored version of `spec` that took effect `secs` seconds ago.
fn version(spec: &Value, secs: i64, who: Option<&str>) -> SpecVersion {
    SpecVersion {
        hash: "0123".into(),
        version: (1_000_000 - secs).unsigned_abs(),
        at: ago(secs),
        exactly: secs < 500_000,
        who: who.map(Into::into),
        action: who.map(|_| "update image of".into()),
        deploys: Vec::new(),
        image: "".into(),
        spec: spec.clone(),
    }
}

/// Presses `r` on a service with the given spec history.
fn rolled_back(document: Document, versions: Vec<SpecVersion>) -> Driver {
    rolled_back_in(Driver::new(&shop(), false), document, versions)
}

fn rolled_back_in(mut driver: Driver, document: Document, versions: Vec<SpecVersion>) -> Driver {
    driver.keys("2/shop_api<enter>r");
    let token = driver.effects.iter().rev().find_map(|effect| match effect {
        Effect::Session(_, Command::Versions(token, id)) if id.as_str() == "id-of-shop_api" => {
            Some(*token)
        }
        _ => None,
    });
    let past = PastSpecs { document, versions, missing: None };
    driver
        .send(Event::Versions(token.expect("the history should be requested"), Ok(Box::new(past))));
    driver
}

fn with_versions() -> Driver {
    let now = spec("shop/api:1.9", 3);
    let mut other = spec("shop/api:1.7", 2);
    other["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["DB_PASSWORD=0ther", "DEBUG=1"]);
    let mut gone = spec("shop/api:1.6", 2);
    gone["TaskTemplate"]["ContainerSpec"]["Secrets"] =
        json!([{ "SecretID": "no-such-id", "SecretName": "old_password" }]);
    let versions = vec![
        version(&now, 600, Some("ann")),
        version(&spec("shop/api:1.8", 3), 7_200, None),
        version(&now, 80_000, Some("ann")),
        version(&other, 90_000, Some("bob")),
        version(&gone, 900_000, None),
    ];
    // An identical redeploy has overwritten the engine's previous spec.
    rolled_back(document(&now, Some(now.clone())), versions)
}

#[test]
fn stored_specs_are_offered_when_the_engine_cannot_roll_back() {
    let mut driver = with_versions();
    for (width, height) in [(80, 24), (140, 40)] {
        let screen = driver.screen(width, height);
        let rows: Vec<&str> =
            screen.lines().skip_while(|line| !line.contains("ROLLBACK CHANGES")).collect();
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
    assert!(screen.contains("bob: update image ") && !screen.contains("0ther"), "{screen}");
    driver.keys("<enter>");
    let screen = driver.screen(140, 40);
    assert!(screen.contains("Plan: roll back shop_api"), "{screen}");
    assert!(screen.contains("docker service update") && !screen.contains("0ther"), "{screen}");
    // Back in the list, a spec that uses a deleted secret is rejected.
    driver.keys("<esc>");
    assert!(driver.screen(140, 40).contains("ROLLBACK CHANGES"));
    driver.keys("G");
    assert!(driver.screen(80, 24).contains("secret old_password no longer exists"));
    driver.keys("<enter>");
    assert!(!driver.screen(140, 40).contains("Plan:"), "{}", driver.screen(140, 40));
    driver.keys("gg<enter>");
    driver.keys("y");
    let sent = driver.effects.iter().rev().find_map(|effect| match effect {
        Effect::Session(_, Command::CarryOut(approved)) => Some(approved.plan().steps[0].clone()),
        _ => None,
    });
    let step = sent.expect("the plan should be applied");
    assert!(matches!(step.change, Change::Restore(_)));
    assert_eq!(step.after, spec("shop/api:1.8", 3), "the spec should include its secret values");
}

#[test]
fn previous_spec_is_listed_first_and_planned_directly_if_it_is_the_only_one() {
    let (now, before) = (spec("shop/api:1.9", 3), spec("shop/api:1.8", 3));
    let known = vec![version(&now, 60, None), version(&before, 600, None)];
    let driver = rolled_back(document(&now, Some(before.clone())), known.clone());
    let screen = driver.screen(120, 40);
    assert!(screen.contains("Plan: roll back shop_api"), "{screen}");
    assert!(screen.contains("docker service rollback shop_api"), "{screen}");

    let older = [known, vec![version(&spec("shop/api:1.7", 3), 6_000, None)]].concat();
    let mut driver = rolled_back(document(&now, Some(before)), older);
    let screen = driver.screen(120, 40);
    assert!(screen.contains("previous spec") && screen.contains("shop/api:1.7"), "{screen}");
    driver.keys("<enter>");
    assert!(driver.screen(120, 40).contains("docker service rollback shop_api"));
}

/// An automatic rollback keeps the start time of the update that it reverts.
#[test]
fn failures_are_attributed_to_the_failed_spec_not_the_restored_one() {
    let dir = tempfile::tempdir().unwrap();
    let kept = Versions::new(Some(dir.path().into()));
    let good = spec("shop/api:1.8", 3);
    let [mut bad, mut mended] = [good.clone(), good.clone()];
    bad["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["sleep", "1x"]);
    mended["TaskTemplate"]["ContainerSpec"]["Args"] = json!(["sleep", "1h"]);
    let mut swarm = shop();
    let mut service = swarm.last().clone();
    service.id = "api1".into();
    let text = |spec: &Value| spec.to_string().as_str().into();
    let mut see =
        |spec: &Value, before: Option<&Value>, state, started, written, by: Option<&str>| {
            service.version += 1;
            (service.spec, service.previous) = (text(spec), before.map(text));
            service.updated = Some(ago(written));
            service.update = Some(UpdateStatus {
                state,
                message: "".into(),
                started: Some(ago(started)),
                completed: None,
            });
            let by = by.map(|who| (who.into(), "update".into()));
            let seen = SpecInForce { by, ..SpecInForce::from(&service) };
            kept.add("swarm1", &[seen], NOW).unwrap();
        };
    see(&good, Some(&mended), UpdateState::Completed, 9_000, 8_990, None);
    see(&bad, Some(&good), UpdateState::Updating, 600, 600, Some("root"));
    see(&good, None, UpdateState::RollbackStarted, 600, 584, None);
    see(&good, None, UpdateState::RollbackCompleted, 600, 570, None);
    see(&mended, Some(&good), UpdateState::Updating, 300, 300, None);
    // Both tasks were created from the failed spec. The second exits only after the rollback
    // starts.
    for (slot, age) in [(1, 585), (2, 583)] {
        swarm = swarm.task(slot, TaskState::Failed, "task: non-zero exit (1)", age);
        swarm.tasks.last_mut().unwrap().created = Some(ago(585));
    }
    let versions = kept.of("swarm1", &"api1".into()).unwrap();
    let versions = versions.into_iter().rev().collect();
    let document = document(&mended, Some(good));
    let mut driver = rolled_back_in(Driver::new(&swarm, false), document, versions);
    let mut told = |keys: &str| {
        driver.keys(keys);
        let screen = driver.screen(140, 40).replace('│', " ");
        let words: Vec<&str> = screen.split_whitespace().collect();
        words.join(" ")
    };
    let came_back = told("gg");
    assert!(came_back.contains(" for 4m, by the engine "), "{came_back}");
    let failed = told("j");
    let said = " for 16s, by root: update; rolled back by the engine; 1 task failed afterward";
    assert!(failed.contains(said), "{failed}");
    assert_eq!(
        failed.matches("1 task failed").count(),
        2,
        "expected in both the row and the details: {failed}"
    );
}

#[test]
fn rollback_without_an_earlier_spec_explains_why() {
    let now = spec("shop/api:1.9", 3);
    let driver = rolled_back(document(&now, Some(now.clone())), vec![version(&now, 60, None)]);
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
        gravity: Gravity::Note,
        meaning,
        who: None,
    };
    let changed = |secs| entry(secs, Subject::Service(service()), Meaning::Change);
    let failed = |secs: i64| {
        entry(secs, Subject::Task(secs.to_string().as_str().into(), service()), Meaning::Failure)
    };
    // Two failures don't count: the first is long after its deploy, and the last belongs to a later
    // spec.
    let past = vec![failed(80_000), changed(7_199), failed(7_100), failed(7_090)];
    driver.send(Event::History([past, vec![changed(7_000), failed(6_990)]].concat(), Vec::new()));
    driver.keys("9jr");
    let token = driver.effects.iter().rev().find_map(|effect| match effect {
        Effect::Session(_, Command::PastDeploys(token, _)) => Some(*token),
        _ => None,
    });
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
        stay: Vec::new(),
    };
    let deploys = vec![deploy(7_200, "api:2"), deploy(90_000, "api:1")];
    driver.send(Event::PastDeploys(token.expect("the history should be requested"), Ok(deploys)));
    let screen = driver.screen(120, 30);
    let line = |image: &str| {
        let said = format!("image → {image}");
        screen.lines().find(|line| line.contains('│') && line.contains(&said)).unwrap_or_default()
    };
    assert!(line("api:2").contains("2 tasks failed afterward"), "{screen}");
    // The newest healthy deploy is preselected.
    assert!(line("api:1").contains('›') && !line("api:1").contains("failed"), "{screen}");
}
