//! Extreme numbers and timestamps in any field of an engine response must not cause a panic.

use std::{collections::HashMap, time::Duration};

use serde_json::{Value, json};
use skep::{
    action::plan::{Change, Document, NodeChange, Plan, ScaleTo},
    cluster::{Availability, Since},
    commands::{Taken, check, snapshot_json, snapshot_text},
    engine::{ServiceReader, TaskReader, decode_nodes},
    grant::ClusterNo,
    session::Command,
    triage::Thresholds,
    ui::Effect,
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    driver::Driver,
};

/// The first `FIT` values fit every numeric field, except that the last of them is too large for a
/// port.
const NUMBERS: [&str; 9] = [
    "0",
    "1",
    "2000000000",
    "2147483648",
    "9223372036854775807",
    "-1",
    "-9223372036854775808",
    "9223372036854775808",
    "18446744073709551615",
];
const FIT: usize = 5;

const TIMES: [&str; 5] = [
    "0001-01-01T00:00:00Z",
    "1677-09-21T00:12:43.145224192Z",
    "1970-01-01T00:00:00.000000001Z",
    "2262-04-11T23:47:16.854775807Z",
    "9999-12-31T23:59:59Z",
];

/// Number of randomized rounds. Each round picks new values for the fields.
const ROUNDS: u64 = 16;

/// Loads a list that was recorded from a real engine.
fn recorded(name: &str) -> Vec<Value> {
    let path = format!("{}/tests/fixtures/28.5/{name}.json", env!("CARGO_MANIFEST_DIR"));
    serde_json::from_str(&std::fs::read_to_string(path).unwrap()).unwrap()
}

/// Returns the recorded services, tasks and nodes, extended with every numeric field that skep
/// reads.
fn lists() -> [Vec<Value>; 3] {
    let (mut services, mut tasks) = (recorded("services"), recorded("tasks"));
    let states = ["updating", "paused", "rollback_started", "completed", "updating", "updating"];
    for (service, state) in services.iter_mut().zip(states) {
        let resources = json!({ "NanoCPUs": 1, "MemoryBytes": 1, "GenericResources": [
            { "DiscreteResourceSpec": { "Kind": "SSD", "Value": 3 } }
        ] });
        let template = &mut service["Spec"]["TaskTemplate"];
        template["Resources"] = json!({ "Limits": resources, "Reservations": resources });
        template["RestartPolicy"] =
            json!({ "Condition": "any", "Delay": 1, "MaxAttempts": 0, "Window": 1 });
        template["Placement"] = json!({ "MaxReplicas": 1 });
        template["ContainerSpec"]["StopGracePeriod"] = 1.into();
        template["ContainerSpec"]["Healthcheck"] = json!({ "Test": ["CMD", "true"],
            "Interval": 1, "Timeout": 1, "StartPeriod": 1, "Retries": 1 });
        let template = template.clone();
        service["Spec"]["UpdateConfig"] = json!({ "Parallelism": 1, "Delay": 1, "Monitor": 1,
            "FailureAction": "pause", "Order": "stop-first" });
        service["UpdateStatus"] =
            json!({ "State": state, "StartedAt": ago(80_000).to_string(), "Message": "" });
        for task in tasks.iter_mut().filter(|task| task["ServiceID"] == service["ID"]) {
            task["Spec"] = template.clone();
        }
    }
    [services, tasks, recorded("nodes")]
}

/// Replaces numbers and timestamps with the values from `pick`. A field is identified by its key
/// and its parent's key, so a task template and the tasks created from it get the same values.
fn change(value: &mut Value, path: [&str; 2], pick: &mut Pick<'_>) {
    match value {
        Value::Object(all) => {
            for (key, value) in all {
                change(value, [path[1], key], pick);
            }
        }
        Value::Array(all) => all.iter_mut().for_each(|value| change(value, path, pick)),
        Value::String(text) if text.parse::<jiff::Timestamp>().is_err() => {}
        Value::Number(_) | Value::String(_) => {
            if let Some(new) = pick(path, value.is_number()) {
                *value = new;
            }
        }
        _ => {}
    }
}

/// Picks a replacement for a field. The flag is true for a number and false for a timestamp.
type Pick<'p> = dyn FnMut([&str; 2], bool) -> Option<Value> + 'p;

/// Decodes the lists as skep does, which skips unreadable entries.
fn read([services, tasks, nodes]: &[Vec<Value>; 3]) -> Cluster {
    let bytes = |all: &Vec<Value>| serde_json::to_vec(all).unwrap();
    let services = ServiceReader::default().read(&bytes(services)).unwrap();
    let mut read = cluster();
    read.services = services.iter().map(|service| (**service).clone()).collect();
    read.tasks = TaskReader::default().feed(&bytes(tasks)).unwrap();
    read.nodes = decode_nodes(&bytes(nodes)).unwrap().items;
    read
}

/// Generates every non-interactive report and every kind of plan.
fn tell(cluster: &Cluster, [services, _, nodes]: &[Vec<Value>; 3]) {
    let (name, thresholds) = (String::from("prod"), Thresholds::default());
    let taken = Taken::new(cluster.store(), NOW, name.clone(), name, Duration::ZERO, &thresholds);
    let _ = taken.incident(Since::At(ago(7_200))).markdown();
    let taken = [taken];
    let _ = (snapshot_json(&taken), snapshot_text(&taken));
    let _ = check(&taken.map(Ok), true);
    let store = cluster.store();
    let documents: Vec<Document> =
        services.iter().filter_map(|service| Document::read(service).ok()).collect();
    let no = ClusterNo(0);
    for wanted in [
        Change::Scale(ScaleTo::Exactly(0)),
        Change::Scale(ScaleTo::Exactly(7)),
        Change::Scale(ScaleTo::By(1)),
        Change::Image("api:2".into()),
        Change::Force,
        Change::Rollback,
    ] {
        for document in &documents {
            let _ = Plan::new(no, std::slice::from_ref(document), &wanted, &store);
        }
        let _ = Plan::new(no, &documents, &wanted, &store);
    }
    let drain = Change::Node(NodeChange::Availability(Availability::Drain));
    for node in nodes.iter().filter_map(|node| Document::read_node(node).ok()) {
        let _ = Plan::new(no, &[node], &drain, &store);
    }
}

/// Renders every view, the details pages and a plan.
fn show(cluster: &Cluster, services: &[Value]) {
    let mut driver = Driver::new(cluster, false);
    for keys in [
        "1", "w", "w", "2", "ooooooo", "d", "<esc>jd", "<esc>jd", "<esc>jd", "<esc>jd", "<esc>3",
        "ooooooo", "d", "<esc>4", "d", "<esc>7", "jjj", "8", "9", "0",
    ] {
        driver.keys(keys);
        driver.later(1);
        driver.screen(160, 50);
    }
    driver.keys("2gf");
    let asked = driver.effects.iter().rev().find_map(|effect| match effect {
        Effect::Session(_, Command::Documents(_, targets)) => Some(targets.clone()),
        _ => None,
    });
    assert!(asked.is_some() || cluster.services.iter().any(|service| service.is_unread));
    let documents = services.iter().filter_map(|service| Document::read(service).ok());
    let found: Vec<Document> = documents
        .filter(|one| asked.iter().flatten().any(|target| *target == one.target))
        .collect();
    if !found.is_empty() {
        driver.answer_documents(found);
        driver.screen(160, 50);
        driver.keys("y");
        driver.later(1);
        driver.screen(160, 50);
    }
}

/// Runs all reports and views on the recorded Swarm, with its values replaced by `pick`.
fn bears(pick: &mut Pick<'_>) {
    let mut lists = lists();
    for value in lists.iter_mut().flatten() {
        change(value, ["", ""], pick);
    }
    let cluster = read(&lists);
    tell(&cluster, &lists);
    show(&cluster, &lists[0]);
}

#[test]
fn extreme_numbers_and_timestamps_do_not_panic() {
    for round in 0..ROUNDS {
        let mut random = fastrand::Rng::with_seed(round);
        let mut chosen: HashMap<[String; 2], Option<Value>> = HashMap::new();
        bears(&mut |path, is_number| {
            let one = chosen.entry(path.map(str::to_owned)).or_insert_with(|| {
                if !is_number {
                    return (random.u8(0..8) == 0)
                        .then(|| (*random.choice(&TIMES).unwrap()).into());
                }
                // An out-of-range value makes its whole object unreadable, so most rounds avoid
                // those.
                let fit = FIT - usize::from(path[1].ends_with("Port"));
                let all = if round % 8 == 7 { &NUMBERS[..] } else { &NUMBERS[..fit] };
                let number = random.choice(all).filter(|_| random.u8(0..4) > 0)?;
                serde_json::from_str(number).ok()
            });
            one.clone()
        });
    }
}

#[test]
fn overflowing_update_duration_does_not_panic() {
    bears(&mut |path, _| match path {
        [_, "Replicas"] => Some(2_000_000_000.into()),
        ["UpdateConfig", "Parallelism"] => Some(1.into()),
        ["UpdateConfig", "Delay"] => Some(i64::MAX.into()),
        _ => None,
    });
}
