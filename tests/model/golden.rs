//! Golden tests for skep's machine-readable output and state files. They compare every field, so
//! that no field is renamed and no old file becomes unreadable.
//!
//! After adding a field, update the golden files with
//! `SKEP_GOLDEN=1 cargo test --test model golden`. Any other difference is a breaking change.

use std::{
    collections::BTreeSet,
    fs,
    io::Read,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use serde_json::{Value, json};
use skep::{
    action::{
        audit::Audit,
        plan::{Change, Document, NodeChange, Plan, ScaleTo},
    },
    cluster::{
        Availability, EngineTaskCounts, Entry, EntryCategory, EntryLevel, Mode, StackDeploy,
        Subject, TaskState, Timestamp, UpdateState, grant::ClusterNo, spec::CurrentSpec,
    },
    commands::{CheckError, ClusterSnapshot, check, keymap},
    config::ConfigFile,
    state::{History, SpecHistory},
    triage::{
        Evidence, Onset, PrecedingChange, Problem, Quiet, RULES, Rule, RuleId, Severity,
        SuppressedProblem, Thresholds,
    },
    ui::{
        Keymap,
        actions::{ACTIONS, KeyContext},
    },
};

use crate::cluster_fixture::{Cluster, NOW, ago, cluster};

fn golden_path(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/golden").join(name)
}

fn should_update_golden() -> bool {
    std::env::var_os("SKEP_GOLDEN").is_some()
}

/// Appends a description of each difference between `expected` and `actual` to `diffs`.
fn collect_differences(expected: &Value, actual: &Value, path: &str, diffs: &mut Vec<String>) {
    match (expected, actual) {
        (Value::Object(a), Value::Object(b)) => {
            let keys: BTreeSet<&String> = a.keys().chain(b.keys()).collect();
            for key in keys {
                let inner = format!("{path}.{key}");
                match (a.get(key), b.get(key)) {
                    (Some(_), None) => diffs.push(format!("{inner} was removed")),
                    (None, _) => diffs.push(format!("{inner} is new: see the top of golden.rs")),
                    (Some(a), Some(b)) => collect_differences(a, b, &inner, diffs),
                }
            }
        }
        (Value::Array(a), Value::Array(b)) if a.len() == b.len() => {
            for (i, (a, b)) in a.iter().zip(b).enumerate() {
                collect_differences(a, b, &format!("{path}[{i}]"), diffs);
            }
        }
        _ if expected == actual => {}
        _ => diffs.push(format!("{path} changed from {expected} to {actual}")),
    }
}

fn assert_matches_golden(name: &str, actual: &Value) {
    let path = golden_path(name);
    if should_update_golden() {
        fs::write(&path, format!("{actual:#}\n")).unwrap();
    }
    let expected: Value = serde_json::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
    let mut diffs = Vec::new();
    collect_differences(&expected, actual, "", &mut diffs);
    assert_eq!(diffs, Vec::<String>::new(), "{name}");
}

/// Builds a snapshot that exercises every field of the JSON output. The problems are hard-coded
/// because the rules are tested elsewhere.
fn sample_snapshot() -> ClusterSnapshot {
    let mut c: Cluster = cluster().manager("mgr-1").node("node-2").node("node-3");
    c = c.service("shop_web", 2).port(80);
    c = c.service("shop_api", 1).task(1, TaskState::Failed, "task: non-zero exit (3)", 12);
    c = c
        .update(UpdateState::Paused, "update paused due to failure or early termination of task x");
    c = c.service("import", 0);
    c.last().mode = Mode::ReplicatedJob { total: 3, concurrent: 1 };
    c.last().counts = Some(EngineTaskCounts { running: 1, desired: 3, completed: 2 });
    c = c.down("node-3", "heartbeat failure");
    c = c.network("back", "10.0.1.0/24").secret("db_password").config("conf");
    c.networks[0].options.push(("encrypted".into(), "".into()));
    c.secrets[0].labels.push(("team".into(), "hive".into()));
    let mut snapshot = ClusterSnapshot::new(
        c.store(),
        NOW,
        "prod".into(),
        "unix:///run/docker.sock".into(),
        Duration::from_millis(42),
        &Thresholds::default(),
    );
    let base = Problem::clone(snapshot.problems.first().expect("a node is down"));
    let folded = Problem {
        rule: RuleId::ServiceDown,
        severity: Severity::Critical,
        object: "shop_api".into(),
        message: "shop_api 0/1: task: non-zero exit (3)".into(),
        since: Onset::Unknown,
        cause: Some(RuleId::ExitCode),
        explanation: "the program ended by itself".into(),
        evidence: vec![Evidence {
            at: Some(ago(12)),
            text: "shop_api.1 failed".into(),
            task: None,
        }],
        preceding_change: Some(PrecedingChange {
            at: ago(60), text: "image api:1 → api:2".into()
        }),
        related: Vec::new(),
        ..base.clone()
    };
    snapshot.problems = vec![Arc::new(Problem {
        rule: RuleId::NodeDown,
        severity: Severity::Critical,
        object: "node-3".into(),
        message: "node-3 is down".into(),
        since: ago(240).into(),
        cause: None,
        explanation: "its engine stopped".into(),
        evidence: Vec::new(),
        preceding_change: None,
        related: vec![Arc::new(folded)],
        ..base
    })];
    snapshot
}

#[test]
fn golden_snapshot() {
    assert_matches_golden(
        "snapshot.json",
        &serde_json::from_str(&crate::cluster_fixture::snapshot_json(&[sample_snapshot()]))
            .unwrap(),
    );
}

#[test]
fn golden_check() {
    let failure = |message: &str| Err(CheckError::Configuration(message.into()));
    let run_check = |results: &[Result<ClusterSnapshot, CheckError>]| {
        let (_, text) = check(results, true);
        serde_json::from_str::<Value>(&text).unwrap()
    };
    let all = [
        run_check(&[Ok(sample_snapshot())]),
        run_check(&[Ok(sample_snapshot()), failure("tcp://10.0.0.9: connection refused")]),
        run_check(&[failure("unix:///no.sock: no such socket")]),
    ];
    assert_matches_golden("check.json", &json!(all));
}

fn document(replicas: u64) -> Document {
    let mut document = Document::from_service(&json!({
        "ID": "s1", "Version": { "Index": 7 },
        "Spec": { "Name": "web", "Mode": { "Replicated": { "Replicas": replicas } },
            "TaskTemplate": { "ContainerSpec": { "Image": "api:1" } } },
    }))
    .unwrap();
    let mut previous = document.spec.clone();
    previous["TaskTemplate"]["ContainerSpec"]["Image"] = "api:0".into();
    document.previous = Some(previous);
    document
}

fn node() -> Document {
    Document::from_node(&json!({
        "ID": "id-of-node5", "Version": { "Index": 9 }, "Description": { "Hostname": "node5" },
        "Spec": { "Labels": {}, "Role": "worker", "Availability": "active" },
    }))
    .unwrap()
}

#[test]
fn golden_audit() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("audit.jsonl");
    let audit = Audit::new(path.clone(), "ann".into());
    let store = cluster().manager("m1").node("node5").node("n6").store();
    let drain = Change::Node(NodeChange::Availability(Availability::Drain));
    let plans = [
        (document(2), Change::Scale(ScaleTo::Exactly(3)), "sent"),
        (document(2), Change::Scale(ScaleTo::Exactly(3)), "taken"),
        (document(2), Change::Image("api:2".into()), "conflict"),
        (document(2), Change::Force, "refused"),
        (document(2), Change::Rollback, "unknown"),
        (node(), drain, "taken"),
    ];
    for (document, change, result) in plans {
        let plan = Plan::new(ClusterNo(0), &[document], &change, &store);
        let result = skep::cluster::AuditResult::of_line(&json!({ "result": result })).unwrap();
        audit.record("swarm1", &plan.steps[0], result, "a detail").unwrap();
    }
    let written = fs::read_to_string(&path).unwrap();
    let lines: Vec<Value> = written
        .lines()
        .map(|line| {
            let mut line: Value = serde_json::from_str(line).unwrap();
            assert!(Timestamp::parse(line["at"].as_str().unwrap()).is_some());
            line["at"] = "2026-11-21T14:03:11.9Z".into();
            line
        })
        .collect();
    let file = golden_path("state/audit.jsonl");
    if should_update_golden() {
        fs::write(&file, lines.iter().map(|l| format!("{l}\n")).collect::<String>()).unwrap();
    }
    let expected = fs::read_to_string(&file).unwrap();
    let expected: Vec<Value> = expected.lines().map(|l| serde_json::from_str(l).unwrap()).collect();
    let mut diffs = Vec::new();
    collect_differences(&json!(expected), &json!(lines), "audit", &mut diffs);
    assert_eq!(diffs, Vec::<String>::new());
}

/// Returns one timeline entry of each kind, matching those in the 0.1.0 fixture.
fn entries() -> Vec<Entry> {
    let web = || Subject::Service("s1".into());
    let node = |id: &str| Subject::Node(id.into());
    let rows: [(&str, &str, &str, Subject, EntryLevel, EntryCategory); 9] = [
        (
            "service",
            "web",
            "image api:1.8 → api:1.9",
            web(),
            EntryLevel::Note,
            EntryCategory::Change,
        ),
        ("service", "web", "update started", web(), EntryLevel::Note, EntryCategory::Update),
        (
            "task",
            "web.1",
            "running → failed",
            Subject::Task("t1".into(), "s1".into()),
            EntryLevel::Bad,
            EntryCategory::Failure,
        ),
        ("node", "node5", "ready → down", node("n5"), EntryLevel::Bad, EntryCategory::NodeLost),
        ("node", "node5", "down → ready", node("n5"), EntryLevel::Good, EntryCategory::NodeBack),
        (
            "node",
            "node2",
            "now leads the managers",
            node("n2"),
            EntryLevel::Note,
            EntryCategory::Leader,
        ),
        (
            "action",
            "web",
            "scale: docker service scale web=3",
            web(),
            EntryLevel::Note,
            EntryCategory::Action,
        ),
        ("network", "back", "created", Subject::Other, EntryLevel::Quiet, EntryCategory::Other),
        (
            "secret",
            "db",
            "written before entries had a meaning",
            Subject::Other,
            EntryLevel::Note,
            EntryCategory::Other,
        ),
    ];
    let first = NOW.add_nanos(-1_000_000_000);
    let built =
        rows.into_iter().zip(0..).map(|((kind, name, text, subject, gravity, meaning), i)| {
            let [kind, name, text] = [kind, name, text].map(Arc::from);
            let at = first.add_nanos(i * 100_000_000);
            let who = (meaning == EntryCategory::Action).then(|| "ann".into());
            Entry {
                seq: 0,
                kept: true,
                at,
                kind,
                name,
                text,
                subject,
                gravity,
                meaning,
                who,
                state: None,
            }
        });
    built.collect()
}

fn muted_problems() -> Vec<SuppressedProblem> {
    let muted = Quiet::Muted(NOW.add_nanos(3_600_000_000_000));
    vec![
        SuppressedProblem { key: "trouble s1".into(), quiet: muted, like: String::new() },
        SuppressedProblem {
            key: "lost n5".into(),
            quiet: Quiet::Acknowledged,
            like: "critical node5 is down".into(),
        },
    ]
}

/// Muted and acknowledged problems are stored by key, so keys must be stable across versions.
#[test]
fn golden_keys_of_muted_problems() {
    let base = Problem::clone(&sample_snapshot().problems[0]);
    let key = |rule: &Rule, subject| Problem { rule: rule.id, subject, ..base.clone() }.key();
    let keys = |rule: &Rule| {
        let task_subject = Subject::Task("t1".into(), "s1".into());
        json!([
            key(rule, Subject::Service("s1".into())),
            key(rule, task_subject),
            key(rule, Subject::Node("n5".into())),
            key(rule, Subject::Other),
        ])
    };
    let name = "quieted_keys.json";
    let mut all: serde_json::Map<String, Value> =
        RULES.iter().map(|rule| (rule.id.to_string(), keys(rule))).collect();
    if !should_update_golden() {
        // Rules added since the golden file was written have no stored keys to preserve.
        let expected = fs::read_to_string(golden_path(name)).unwrap();
        let expected: serde_json::Map<String, Value> = serde_json::from_str(&expected).unwrap();
        all.retain(|rule, _| expected.contains_key(rule));
    }
    assert_matches_golden(name, &all.into());
}

fn history(dir: &Path) -> History {
    History {
        timeline: Some(dir.join("timeline")),
        audit: dir.join("none.jsonl"),
        versions: SpecHistory::default(),
        retention: skep::state::Retention::default(),
    }
}

#[test]
fn golden_timeline_and_muted_problems() {
    let dir = tempfile::tempdir().unwrap();
    let state = history(dir.path());
    state.append("swarm1", &entries(), &Default::default(), NOW).unwrap();
    state.store_muted("swarm1", &muted_problems()).unwrap();
    for name in ["timeline/swarm1/2026-11-21T14.jsonl", "timeline/swarm1/quieted.json"] {
        let written = fs::read_to_string(dir.path().join(name)).unwrap();
        let file = golden_path("state").join(name);
        if should_update_golden() {
            fs::write(&file, &written).unwrap();
        }
        assert_eq!(written, fs::read_to_string(file).unwrap(), "{name}");
    }
}

/// Returns a service's spec history: one spec that skep observed and one that it wrote.
fn specs() -> Vec<CurrentSpec> {
    let spec = |image: &str| {
        let container = json!({ "Image": image, "Env": ["DB_PASSWORD=x\u{202e}"] });
        let spec = json!({ "Name": "web", "TaskTemplate": { "ContainerSpec": container } });
        Arc::from(spec.to_string())
    };
    let observed = CurrentSpec {
        service: "s1".into(),
        version: 12,
        since: Some(ago(60)),
        spec: spec("web:2"),
        previous: Some(spec("web:1")),
        applied_by: None,
        is_rollback: true,
        deployed: None,
    };
    let written = CurrentSpec {
        version: 20,
        since: None,
        spec: spec("web:3"),
        previous: Some(spec("web:2")),
        applied_by: Some(("ann".into(), "update image of".into())),
        is_rollback: false,
        deployed: Some(StackDeploy { at: ago(20), who: Some("ann".into()) }),
        ..observed.clone()
    };
    vec![observed, written]
}

#[test]
fn golden_specs() {
    let dir = tempfile::tempdir().unwrap();
    SpecHistory::new(Some(dir.path().into())).add("swarm1", &specs(), NOW).unwrap();
    let name = "swarm1/s1.jsonl.gz";
    let state = golden_path("state/versions");
    if should_update_golden() {
        fs::create_dir_all(state.join("swarm1")).unwrap();
        fs::copy(dir.path().join(name), state.join(name)).unwrap();
    }
    let text = |dir: &Path| {
        let mut text = String::new();
        let file = fs::File::open(dir.join(name)).unwrap();
        flate2::read::GzDecoder::new(file).read_to_string(&mut text).unwrap();
        text
    };
    assert_eq!(text(dir.path()), text(&state));
    assert!(text(&state).starts_with("{\"format\":1,\"hash\":\""), "{}", text(&state));
    let read =
        |dir: &Path| SpecHistory::new(Some(dir.into())).load("swarm1", &"s1".into()).unwrap();
    assert_eq!(read(&state), read(dir.path()));
    let images: Vec<String> =
        read(&state).iter().map(|version| version.image.to_string()).collect();
    assert_eq!(images, ["web:1", "web:2", "web:3"]);
}

/// A config file that was valid in 0.1.0 loads unchanged. Its key bindings take precedence over
/// default bindings that were added later.
#[test]
fn config_file_from_0_1_0_still_works() {
    let file = ConfigFile::load(Some(&golden_path("0.1.0/config.toml"))).unwrap();
    assert_eq!(file.clusters.len(), 2);
    let keymap = keymap(&file.keys).unwrap();
    let action_for = |context, key: &str| {
        let event = Keymap::parse_key(key).unwrap();
        keymap.lookup(context, &event).map_or("nothing", |action| action.id)
    };
    for binding in &file.keys.changes {
        let action = ACTIONS.iter().find(|a| a.id == binding.action).unwrap();
        for context in action.contexts.iter().filter(|c| !action.fixed.contains(c)) {
            for key in &binding.keys {
                assert_eq!(
                    action_for(*context, key),
                    action.id,
                    "{key} {}",
                    context.location_phrase()
                );
            }
        }
    }
    for (context, key, id) in [
        (KeyContext::Log, "f", "pause"),
        (KeyContext::Log, "e", "zoom"),
        (KeyContext::Table, "e", "zoom"),
        (KeyContext::Table, "t", "dismiss"),
        (KeyContext::Table, "Ctrl-l", "labels"),
        (KeyContext::Wall, "Ctrl-l", "redraw"),
        (KeyContext::Page, "q", "nothing"),
        (KeyContext::Plan, "y", "apply"),
        (KeyContext::Plan, "Esc", "back"),
        (KeyContext::Prompt, "Ctrl-e", "edit"),
    ] {
        assert_eq!(action_for(context, key), id, "{key} {}", context.location_phrase());
    }
}

#[test]
fn golden_files_of_every_version_are_read() {
    for version in ["0.1.0", "state"] {
        let loaded = history(&golden_path(version)).load("swarm1", NOW);
        // 0.1.0 had no field for the user, which was part of the text instead.
        let written = entries().into_iter().map(Entry::upgraded).map(|entry| match version {
            "0.1.0" => Entry { text: entry.description().into(), who: None, ..entry },
            _ => entry,
        });
        assert_eq!(loaded.entries, written.collect::<Vec<_>>(), "{version}");
        assert_eq!(loaded.muted, muted_problems(), "{version}");
        let audit = golden_path(version).join("audit.jsonl");
        let actions = History {
            timeline: None,
            audit,
            versions: SpecHistory::default(),
            retention: skep::state::Retention::default(),
        }
        .load("swarm1", NOW)
        .entries;
        let lines: Vec<String> =
            actions.iter().map(|e| format!("{} {}", e.name, e.description())).collect();
        let scaled = "web scale: docker service scale web=3 by ann";
        assert!(lines.iter().any(|s| s == scaled), "{version}: {lines:#?}");
        assert!(lines.iter().any(|s| s.starts_with("node5 drain")), "{version}: {lines:#?}");
        assert!(actions.iter().all(|e| e.meaning == EntryCategory::Action));
    }
}
