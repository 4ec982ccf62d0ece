//! Extreme numbers and timestamps in any field of an engine response must not cause a panic.

use std::{collections::HashMap, time::Duration};

use serde_json::{Value, json};
use skep::{
    action::plan::{Change, Document, NodeChange, Plan, ScaleTo},
    cluster::{Availability, Since, grant::ClusterNo},
    commands::{ClusterSnapshot, check, snapshot_text},
    engine::{ServiceReader, TaskReader, decode_nodes},
    triage::Thresholds,
};

use crate::{
    cluster_fixture::{Cluster, NOW, ago, cluster},
    driver::Driver,
    support::Sweep,
};

/// The first `IN_RANGE_COUNT` values fit every numeric field, except that the last of them is too
/// large for a port.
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
const IN_RANGE_COUNT: usize = 5;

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

/// Returns the recorded services, tasks and nodes, extended with every numeric field
/// that skep reads.
fn lists() -> [Vec<Value>; 3] {
    let mut services = recorded("services");
    let mut tasks = recorded("tasks");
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
fn replace_values(value: &mut Value, path: [&str; 2], pick: &mut Pick<'_>) {
    match value {
        Value::Object(items) => {
            for (key, value) in items {
                replace_values(value, [path[1], key], pick);
            }
        }
        Value::Array(items) => items.iter_mut().for_each(|value| replace_values(value, path, pick)),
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
fn decode([services, tasks, nodes]: &[Vec<Value>; 3]) -> Cluster {
    let bytes = |items: &Vec<Value>| serde_json::to_vec(items).unwrap();
    let services = ServiceReader::default().read(&bytes(services)).unwrap();
    let mut read = cluster();
    read.services = services.iter().map(|service| (**service).clone()).collect();
    read.tasks = TaskReader::default().feed(&bytes(tasks)).unwrap();
    read.nodes = decode_nodes(&bytes(nodes)).unwrap().items;
    read
}

/// Generates every non-interactive report and every kind of plan.
fn run_reports_and_plans(cluster: &Cluster, [services, _, nodes]: &[Vec<Value>; 3]) {
    let name = String::from("prod");
    let thresholds = Thresholds::default();
    let snapshot =
        ClusterSnapshot::new(cluster.store(), NOW, name.clone(), name, Duration::ZERO, &thresholds);
    let _ = snapshot.incident(Since::At(ago(7_200))).markdown();
    let snapshot = [snapshot];
    let _ = (crate::cluster_fixture::snapshot_json(&snapshot), snapshot_text(&snapshot));
    let _ = check(&snapshot.map(Ok), true);
    let store = cluster.store();
    let documents: Vec<Document> =
        services.iter().filter_map(|service| Document::from_service(service).ok()).collect();
    let cluster_no = ClusterNo(0);
    for change in [
        Change::Scale(ScaleTo::Exactly(0)),
        Change::Scale(ScaleTo::Exactly(7)),
        Change::Scale(ScaleTo::By(1)),
        Change::Image("api:2".into()),
        Change::Force,
        Change::Rollback,
    ] {
        for document in &documents {
            let _ = Plan::new(cluster_no, std::slice::from_ref(document), &change, &store);
        }
        let _ = Plan::new(cluster_no, &documents, &change, &store);
    }
    let drain = Change::Node(NodeChange::Availability(Availability::Drain));
    for node in nodes.iter().filter_map(|node| Document::from_node(node).ok()) {
        let _ = Plan::new(cluster_no, &[node], &drain, &store);
    }
}

/// Renders every view, the details pages and a plan.
fn render_views(cluster: &Cluster, services: &[Value]) {
    let mut driver = Driver::new(cluster, false);
    for keys in [
        "1", "w", "w", "2", "ooooooo", "d", "<esc>jd", "<esc>jd", "<esc>jd", "<esc>jd", "<esc>3",
        "ooooooo", "d", "<esc>4", "d", "<esc>7", "jjj", "8", "9", "0",
    ] {
        driver.keys(keys);
        driver.advance_secs(1);
        driver.screen(160, 50);
    }
    driver.keys("2gf");
    let requested = driver.documents_request();
    assert!(requested.is_some() || cluster.services.iter().any(|service| service.is_unreadable));
    let documents = services.iter().filter_map(|service| Document::from_service(service).ok());
    let found: Vec<Document> = documents
        .filter(|document| requested.iter().flatten().any(|target| *target == document.target))
        .collect();
    if !found.is_empty() {
        driver.respond_with_documents(found);
        driver.screen(160, 50);
        driver.keys("y");
        driver.advance_secs(1);
        driver.screen(160, 50);
    }
}

/// Runs all reports and views on the recorded Swarm, with its values replaced by `pick`.
fn run_with_values(pick: &mut Pick<'_>) {
    let mut lists = lists();
    for value in lists.iter_mut().flatten() {
        replace_values(value, ["", ""], pick);
    }
    let cluster = decode(&lists);
    run_reports_and_plans(&cluster, &lists);
    render_views(&cluster, &lists[0]);
}

#[test]
fn extreme_numbers_and_timestamps_do_not_panic() {
    for round in Sweep::Ordinary.one_in(8, 0..ROUNDS) {
        let mut random = fastrand::Rng::with_seed(round);
        let mut chosen: HashMap<[String; 2], Option<Value>> = HashMap::new();
        run_with_values(&mut |path, is_number| {
            let replacement = chosen.entry(path.map(str::to_owned)).or_insert_with(|| {
                if !is_number {
                    return (random.u8(0..8) == 0)
                        .then(|| (*random.choice(&TIMES).unwrap()).into());
                }
                // An out-of-range value makes its whole object unreadable, so most
                // rounds avoid those.
                let in_range_count = IN_RANGE_COUNT - usize::from(path[1].ends_with("Port"));
                let items = if round % 8 == 7 { &NUMBERS[..] } else { &NUMBERS[..in_range_count] };
                let number = random.choice(items).filter(|_| random.u8(0..4) > 0)?;
                serde_json::from_str(number).ok()
            });
            replacement.clone()
        });
    }
}

#[test]
fn overflowing_update_duration_does_not_panic() {
    run_with_values(&mut |path, _| match path {
        [_, "Replicas"] => Some(2_000_000_000.into()),
        ["UpdateConfig", "Parallelism"] => Some(1.into()),
        ["UpdateConfig", "Delay"] => Some(i64::MAX.into()),
        _ => None,
    });
}
