//! Tests non-interactive output (incident reports, `check` and `snapshot`) against fixtures.

use std::{sync::Arc, time::Duration};

use skep::{
    cluster::{
        Delta, Entry, EntryCategory, EntryLevel, Since, StatePart, Store, Subject, Task, TaskState,
        Timestamp,
        evidence::{LogTail, Reading, TaskOutput},
        failures_after,
    },
    commands::{ClusterSnapshot, check},
    triage::{
        Thresholds,
        evidence::{Depth, EvidenceRequest, Scope},
    },
};

use super::cluster_fixture::{Cluster, NOW, ago, cluster};

fn snapshot_of(store: Store) -> ClusterSnapshot {
    let name = "prod".into();
    let endpoint = "unix:///x".into();
    ClusterSnapshot::new(store, NOW, name, endpoint, Duration::ZERO, &Thresholds::default())
}

fn report(store: Store) -> String {
    snapshot_of(store).incident(Since::At(ago(7_200))).markdown()
}

fn entry(age: i64, (kind, name): (&str, &str), text: &str, meaning: EntryCategory) -> Entry {
    let subject = match kind {
        "task" => Subject::Task(format!("{name}-{age}").as_str().into(), "id-of-web".into()),
        "service" => Subject::Service("id-of-web".into()),
        _ => Subject::Other,
    };
    let gravity =
        if meaning == EntryCategory::Failure { EntryLevel::Bad } else { EntryLevel::Note };
    let kind = kind.into();
    let name = name.into();
    let text = text.into();
    Entry {
        seq: 0,
        kept: true,
        at: ago(age),
        kind,
        name,
        text,
        subject,
        gravity,
        meaning,
        who: None,
        state: None,
    }
    .upgraded()
}

/// Builds a `web` service with one crash-looping replica.
fn looping() -> Cluster {
    let mut c = cluster().manager("m1").node("n2").service("web", 2);
    c.tasks.retain(|t| t.slot != 1);
    for age in [10, 20, 30] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
    }
    c
}

#[test]
fn repeated_events_collapse_into_one_row_between_changes() {
    let mut history =
        vec![entry(4_000, ("service", "web"), "image a:1 → a:2", EntryCategory::Change)];
    let failure = |age: i64| {
        let text = format!("→ failed on n{}: task: non-zero exit (3)", age % 3);
        entry(age, ("task", "web.1"), &text, EntryCategory::Failure)
    };
    history.extend((0..900).map(|n| failure(3_990 - 2 * n)));
    history.push(entry(2_000, ("service", "web"), "image a:2 → a:3", EntryCategory::Change));
    history.extend((0..600).map(|n| failure(1_990 - 2 * n)));
    let mut store = cluster().manager("m1").service("web", 1).store();
    store.load_history(history);
    let report = report(store);
    let rows: Vec<&str> = report.lines().filter(|l| l.contains("| web")).collect();
    assert_eq!(rows.len(), 4, "{rows:#?}");
    assert!(rows[0].ends_with("| service | web | image a:1 → a:2 |"), "{}", rows[0]);
    assert!(rows[1].contains("(900 times until ") && rows[1].contains("latest shown"));
    assert!(rows[2].ends_with("| service | web | image a:2 → a:3 |"), "{}", rows[2]);
    assert!(rows[3].contains("(600 times until "), "{}", rows[3]);
    assert!(rows[1].starts_with(&format!("| {} |", ago(3_990).format_date_time())), "{}", rows[1]);
}

#[test]
fn many_minor_events_do_not_push_a_change_out_of_the_report() {
    let mut history =
        vec![entry(4_000, ("service", "web"), "image a:1 → a:2", EntryCategory::Change)];
    history.extend((0..2_000).map(|n| {
        entry(3_900 - n, ("task", &format!("job.{n}")), "→ failed: no", EntryCategory::Failure)
    }));
    let mut store = cluster().manager("m1").service("web", 1).store();
    store.load_history(history);
    let report = report(store);
    assert!(report.contains("image a:1 → a:2"), "{report}");
    assert!(report.contains("The oldest 1501 rows are omitted."), "{report}");
    assert_eq!(report.lines().filter(|l| l.contains("| task |")).count(), 499);
}

#[test]
fn finding_includes_its_remedy_and_last_log_lines() {
    let store = looping().store();
    let mut snapshot = snapshot_of(store);
    let tasks = quoted_tasks(&snapshot);
    assert_eq!(tasks.len(), 1, "expected one task per problem");
    let render = |snapshot: &ClusterSnapshot| snapshot.incident(Since::At(ago(3_600))).markdown();
    assert!(
        render(&snapshot).contains("- next step: read the task's last output"),
        "{}",
        render(&snapshot)
    );
    let lines = vec![(ago(11), "no \u{1b}[31mdatabase`".to_owned()), (ago(10), "bye".to_owned())];
    let read = |tail| {
        Delta::Evidence(Reading::TaskOutput(TaskOutput { task: tasks[0].clone(), tail }.into()))
    };
    snapshot.store.apply(read(Ok(LogTail::new(&lines))), NOW);
    let output = render(&snapshot);
    assert!(
        output.contains(
            "- last log lines of web.1:\n  - 14:03:01Z `no ␛[31mdatabase'`\n  - 14:03:02Z `bye`"
        ),
        "{output}"
    );
    snapshot.store.apply(read(Err("its node is not responding".into())), NOW);
    let output = render(&snapshot);
    assert!(
        output.contains("- logs of web.1 are unavailable: its node is not responding"),
        "{output}"
    );
}

/// Unavailable data may hide something worse than a warning, whatever the reason it is unavailable.
#[test]
fn check_is_unknown_if_a_warning_coincides_with_missing_required_data() {
    let unavailable = |part, reason: &str| Delta::Unavailable(part, reason.into());
    let gaps = Delta::Incomplete(StatePart::Nodes, "1 of 3 can't be read".into());
    let silent = Delta::Unresponsive(StatePart::Nodes, "no answer".into(), NOW);
    let optional = unavailable(StatePart::Networks, "refused");
    for (delta, expected, is_incomplete) in [
        (unavailable(StatePart::Nodes, "refused"), 3, true),
        (gaps, 3, true),
        (silent, 3, true),
        (optional, 1, true),
        (unavailable(StatePart::Info, "refused"), 1, false),
    ] {
        let case = format!("{delta:?}");
        let mut store = looping().store();
        store.apply(delta, NOW);
        let snapshot = snapshot_of(store);
        assert_eq!(snapshot.incomplete_reason().is_some(), is_incomplete, "{case}");
        let (verdict, output) = check(&[Ok(snapshot)], false);
        assert_eq!(verdict.code(), expected, "{case}: {output}");
    }
}

#[test]
fn unavailable_lists_are_shown_as_unknown_instead_of_zero() {
    let mut store = cluster().manager("m1").store();
    for part in [StatePart::Services, StatePart::Tasks] {
        store.apply(Delta::Unavailable(part, "2 of 2 can't be read".into()), NOW);
    }
    let snapshot = snapshot_of(store);
    let report = snapshot.incident(Since::At(ago(60))).markdown();
    assert!(!report.contains("0 of 0") && !report.contains("0 running"), "{report}");
    assert!(report.contains("| services | unknown: 2 of 2 can't be read |"), "{report}");
    let (_, output) = check(&[Ok(snapshot)], false);
    assert!(output.contains("1 node; services unknown: 2 of 2"), "{output}");
}

#[test]
fn relative_report_period_uses_the_managers_clock() {
    let store = cluster().manager("m1").service("web", 1).store();
    let name = "prod".into();
    let endpoint = "unix:///x".into();
    let snapshot =
        ClusterSnapshot::new(store, NOW, name, endpoint, Duration::ZERO, &Thresholds::default());
    let period_start = |since| snapshot.incident(since).since;
    assert_eq!(period_start(Since::Ago(Duration::from_secs(900))), ago(900));
    assert_eq!(period_start(Since::At(ago(60))), ago(60));
    assert!(
        period_start(Since::Ago(Duration::MAX)) < ago(900),
        "the maximum duration should not overflow"
    );
}

/// A manager whose clock is five years ahead must not produce a report dated in the future.
#[test]
fn report_date_uses_the_local_clock() {
    let mut snapshot = snapshot_of(looping().store());
    let text = |snapshot: &ClusterSnapshot| snapshot.incident(Since::At(ago(60))).markdown();
    assert!(!text(&snapshot).contains("| clock |"));
    let years = 5 * 365 * 24 * 3_600;
    snapshot.skew = years * 1_000_000_000;
    let output = text(&snapshot);
    let local_time = ago(years).format_date_time();
    assert!(output.contains(&format!("| generated | {local_time} by skep")), "{output}");
    assert!(output.contains("| clock | local clock is 5y behind; all other times use"), "{output}");
    assert!(check(&[Ok(snapshot)], false).1.contains("; local clock is 5y behind"));
}

#[test]
fn report_omits_old_and_transient_events_and_escapes_markdown() {
    let mut store = looping().store();
    let scaled =
        |age| entry(age, ("action", "web"), &format!("scale {age}"), EntryCategory::Action);
    let transient = Entry {
        gravity: EntryLevel::Quiet,
        ..entry(60, ("task", "web.1"), "new → preparing", EntryCategory::Other)
    };
    let hostile =
        entry(70, ("service", "web"), "image [a](http://b) | `c` <d>", EntryCategory::Change);
    let lost = Entry {
        gravity: EntryLevel::Bad,
        ..entry(80, ("node", "n2"), "ready → down", EntryCategory::NodeLost)
    };
    store.load_history(vec![scaled(9_000), scaled(100), transient, hostile, lost]);
    let report = report(store);
    assert!(report.contains("scale 100") && !report.contains("scale 9000"), "{report}");
    assert!(!report.contains("new → preparing"), "{report}");
    assert!(report.contains(r"image \[a\](http://b) \| \`c\` \<d\>"), "{report}");
    assert!(report.contains("| **!** ready → down |"), "{report}");
    assert!(report.contains("0 critical, 1 warning."), "advice should not be counted: {report}");
}

/// Returns the tasks whose last lines a report asks for.
fn quoted_tasks(snapshot: &ClusterSnapshot) -> Vec<Task> {
    let depth = Depth::Full(Scope::default());
    let requests = crate::support::evidence_fixture::investigate(
        &mut snapshot.store.clone(),
        &depth,
        |_, _| None,
    );
    let task = |request| match request {
        EvidenceRequest::TaskOutput(task) => Some(task),
        _ => None,
    };
    requests.into_iter().filter_map(task).collect()
}

#[test]
fn logs_are_not_requested_from_a_down_node() {
    let mut c = looping();
    let n2 = c.nodes[1].id.clone();
    c.tasks.iter_mut().for_each(|task| task.node = Some(n2.clone()));
    assert_eq!(quoted_tasks(&snapshot_of(c.store())).len(), 1);
    assert_eq!(quoted_tasks(&snapshot_of(c.down("n2", "heartbeat failure").store())).len(), 0);
}

#[test]
fn task_starts_and_exits_collapse_into_separate_rows() {
    let text = |age, text: &str| entry(age, ("task", "cron.1"), text, EntryCategory::Other);
    let history = [300, 200, 100].into_iter().flat_map(|age| {
        [text(age, "starting → running on n1"), text(age - 9, "running → complete on n1")]
    });
    let mut store = cluster().manager("m1").service("cron", 1).store();
    store.load_history(history.map(|e| Entry { gravity: EntryLevel::Good, ..e }).collect());
    let report = report(store);
    let rows: Vec<&str> = report.lines().filter(|l| l.contains("| cron.1")).collect();
    assert!(rows.len() == 2 && rows.iter().all(|row| row.contains("(3 times until ")), "{rows:#?}");
}

fn spec_with(image: &str) -> serde_json::Value {
    serde_json::json!({ "TaskTemplate": { "ContainerSpec": { "Image": image } } })
}

fn template_with(image: &str) -> u64 {
    skep::cluster::spec::template_fingerprint(&spec_with(image)).unwrap()
}

/// A spec is not to blame for tasks whose node was powered off.
#[test]
fn tasks_lost_with_their_node_do_not_count_against_the_spec() {
    let failed = |age: i64, code: u8| {
        let text = format!("→ failed on n2: task: non-zero exit ({code})");
        entry(age, ("task", "web.1"), &text, EntryCategory::Failure)
    };
    let count = |history: Vec<Entry>| {
        let mut store = cluster().manager("m1").service("web", 1).store();
        store.load_history(history);
        failures_after(
            &store,
            &"id-of-web".into(),
            &spec_with("shop/api:1.8"),
            (ago(1_000).into(), None),
        )
    };
    let lost = || entry(900, ("node", "n2"), "ready → down", EntryCategory::NodeLost);
    assert_eq!(count(vec![lost(), failed(800, 255), failed(790, 1)]), 1);
    assert_eq!(count(vec![failed(800, 255), failed(790, 1)]), 2, "no node was lost");
}

#[test]
fn failure_counts_against_the_spec_that_its_task_ran() {
    let mut c = cluster().manager("m1").service("web", 1);
    for (age, image) in [(50, "web:2"), (40, "web:2"), (30, "web:1")] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
        Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).template = template_with(image);
    }
    // This task ran the previous spec with the same image, and failed after the update.
    c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", 55);
    let old = c.tasks.last_mut().unwrap();
    old.created = Some(ago(500));
    Arc::make_mut(&mut old.spec).template = template_with("web:2");
    let store = c.store();
    let count = |image: &str, until: Option<Timestamp>| {
        let time = (ago(60).into(), until.map(Into::into));
        failures_after(&store, &"id-of-web".into(), &spec_with(image), time)
    };
    assert_eq!((count("web:1", None), count("web:2", None), count("web:3", None)), (1, 2, 0));
    assert_eq!(count("web:2", Some(ago(45))), 1);
}

#[test]
fn report_includes_cause_and_versions_and_marks_empty_sections() {
    let mut c = cluster().manager("m1").service("web", 1);
    c.tasks.clear();
    let text = report(c.task(1, TaskState::Rejected, "No such image: web:1", 60).store());
    for part in ["- probable cause: ", "## Versions", "API "] {
        assert!(text.contains(part), "{part}: {text}");
    }
    let text = report(cluster().manager("m1").store());
    assert!(text.matches("None.").count() >= 2, "{text}");
}
