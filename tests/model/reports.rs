//! Tests non-interactive output (incident reports, `check` and `snapshot`) against fixtures.

use std::{sync::Arc, time::Duration};

use skep::{
    cluster::{
        Delta, Entry, Gravity, Meaning, Part, Since, Store, Subject, TaskState, Timestamp,
        failures_after,
    },
    commands::{Taken, check},
    triage::{
        Thresholds,
        incident::{no_log, witnesses},
    },
};

use super::cluster_fixture::{Cluster, NOW, ago, cluster};

fn taken(store: Store) -> Taken {
    let (name, endpoint) = ("prod".into(), "unix:///x".into());
    Taken::new(store, NOW, name, endpoint, Duration::ZERO, &Thresholds::default())
}

fn report(store: Store) -> String {
    taken(store).incident(Since::At(ago(7_200))).markdown()
}

fn entry(age: i64, (kind, name): (&str, &str), text: &str, meaning: Meaning) -> Entry {
    let subject = match kind {
        "task" => Subject::Task(format!("{name}-{age}").as_str().into(), "id-of-web".into()),
        "service" => Subject::Service("id-of-web".into()),
        _ => Subject::Other,
    };
    let gravity = if meaning == Meaning::Failure { Gravity::Bad } else { Gravity::Note };
    let (kind, name, text) = (kind.into(), name.into(), text.into());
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
    }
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
    let mut past = vec![entry(4_000, ("service", "web"), "image a:1 → a:2", Meaning::Change)];
    let fails = |age: i64| {
        let text = format!("→ failed on n{}: task: non-zero exit (3)", age % 3);
        entry(age, ("task", "web.1"), &text, Meaning::Failure)
    };
    past.extend((0..900).map(|n| fails(3_990 - 2 * n)));
    past.push(entry(2_000, ("service", "web"), "image a:2 → a:3", Meaning::Change));
    past.extend((0..600).map(|n| fails(1_990 - 2 * n)));
    let mut store = cluster().manager("m1").service("web", 1).store();
    store.recall(past);
    let report = report(store);
    let rows: Vec<&str> = report.lines().filter(|l| l.contains("| web")).collect();
    assert_eq!(rows.len(), 4, "{rows:#?}");
    assert!(rows[0].ends_with("| service | web | image a:1 → a:2 |"), "{}", rows[0]);
    assert!(rows[1].contains("(900 times until ") && rows[1].contains("latest shown"));
    assert!(rows[2].ends_with("| service | web | image a:2 → a:3 |"), "{}", rows[2]);
    assert!(rows[3].contains("(600 times until "), "{}", rows[3]);
    assert!(rows[1].starts_with(&format!("| {} |", ago(3_990).date_clock())), "{}", rows[1]);
}

#[test]
fn many_minor_events_do_not_push_a_change_out_of_the_report() {
    let mut past = vec![entry(4_000, ("service", "web"), "image a:1 → a:2", Meaning::Change)];
    past.extend((0..2_000).map(|n| {
        entry(3_900 - n, ("task", &format!("job.{n}")), "→ failed: no", Meaning::Failure)
    }));
    let mut store = cluster().manager("m1").service("web", 1).store();
    store.recall(past);
    let report = report(store);
    assert!(report.contains("image a:1 → a:2"), "{report}");
    assert!(report.contains("The oldest 1501 rows are omitted."), "{report}");
    assert_eq!(report.lines().filter(|l| l.contains("| task |")).count(), 499);
}

#[test]
fn finding_includes_its_remedy_and_last_log_lines() {
    let store = looping().store();
    let mut taken = taken(store);
    let tasks = witnesses(&taken.store, &taken.problems);
    assert_eq!(tasks.len(), 1, "expected one task per problem");
    let told = |taken: &Taken| taken.incident(Since::At(ago(3_600))).markdown();
    assert!(
        told(&taken).contains("- next step (view logs): read the task's last output"),
        "{}",
        told(&taken)
    );
    let lines = vec![(ago(11), "no \u{1b}[31mdatabase`".to_owned()), (ago(10), "bye".to_owned())];
    taken.logs.insert(tasks[0].clone(), Ok(lines));
    let said = told(&taken);
    assert!(
        said.contains(
            "- last log lines of web.1:\n  - 14:03:01 `no ␛[31mdatabase'`\n  - 14:03:02 `bye`"
        ),
        "{said}"
    );
    taken.logs.insert(tasks[0].clone(), Err("its node is not responding".into()));
    let said = told(&taken);
    assert!(said.contains("- logs of web.1 are unavailable: its node is not responding"), "{said}");
}

/// Unavailable data may hide something worse than a warning, whatever the reason it is unavailable.
#[test]
fn check_is_unknown_if_a_warning_coincides_with_missing_required_data() {
    let refused = |part, why: &str| Delta::Unread(part, why.into());
    let gaps = Delta::Gaps(Part::Nodes, "1 of 3 can't be read".into());
    let silent = Delta::Silent(Part::Nodes, "no answer".into(), NOW);
    let optional = refused(Part::Networks, "refused");
    for (delta, expected, is_incomplete) in [
        (refused(Part::Nodes, "refused"), 3, true),
        (gaps, 3, true),
        (silent, 3, true),
        (optional, 1, true),
        (refused(Part::Info, "refused"), 1, false),
    ] {
        let told = format!("{delta:?}");
        let mut store = looping().store();
        store.apply(delta, NOW);
        let taken = taken(store);
        assert_eq!(taken.incomplete().is_some(), is_incomplete, "{told}");
        let (verdict, said) = check(&[Ok(taken)], false);
        assert_eq!(verdict.code(), expected, "{told}: {said}");
    }
}

#[test]
fn unavailable_lists_are_shown_as_unknown_instead_of_zero() {
    let mut store = cluster().manager("m1").store();
    for part in [Part::Services, Part::Tasks] {
        store.apply(Delta::Unread(part, "2 of 2 can't be read".into()), NOW);
    }
    let taken = taken(store);
    let report = taken.incident(Since::At(ago(60))).markdown();
    assert!(!report.contains("0 of 0") && !report.contains("0 running"), "{report}");
    assert!(report.contains("| services | unknown: 2 of 2 can't be read |"), "{report}");
    let (_, said) = check(&[Ok(taken)], false);
    assert!(said.contains("1 node; services unknown: 2 of 2"), "{said}");
}

#[test]
fn relative_report_period_uses_the_managers_clock() {
    let store = cluster().manager("m1").service("web", 1).store();
    let (name, endpoint) = ("prod".into(), "unix:///x".into());
    let taken = Taken::new(store, NOW, name, endpoint, Duration::ZERO, &Thresholds::default());
    let covers = |since| taken.incident(since).since;
    assert_eq!(covers(Since::Ago(Duration::from_secs(900))), ago(900));
    assert_eq!(covers(Since::At(ago(60))), ago(60));
    assert!(
        covers(Since::Ago(Duration::MAX)) < ago(900),
        "the maximum duration should not overflow"
    );
}

/// A manager whose clock is five years ahead must not produce a report dated in the future.
#[test]
fn report_date_uses_the_local_clock() {
    let mut taken = taken(looping().store());
    let text = |taken: &Taken| taken.incident(Since::At(ago(60))).markdown();
    assert!(!text(&taken).contains("| clock |"));
    let years = 5 * 365 * 24 * 3_600;
    taken.skew = years * 1_000_000_000;
    let (said, ours) = (text(&taken), ago(years).date_clock());
    assert!(said.contains(&format!("| generated | {ours} by skep")), "{said}");
    assert!(said.contains("| clock | local clock is 5y behind; all other times use"), "{said}");
    assert!(check(&[Ok(taken)], false).1.contains("; local clock is 5y behind"));
}

#[test]
fn report_omits_old_and_transient_events_and_escapes_markdown() {
    let mut store = looping().store();
    let scaled = |age| entry(age, ("action", "web"), &format!("scale {age}"), Meaning::Action);
    let passing = Entry {
        gravity: Gravity::Quiet,
        ..entry(60, ("task", "web.1"), "new → preparing", Meaning::Other)
    };
    let hostile = entry(70, ("service", "web"), "image [a](http://b) | `c` <d>", Meaning::Change);
    let lost = Entry {
        gravity: Gravity::Bad,
        ..entry(80, ("node", "n2"), "ready → down", Meaning::NodeLost)
    };
    store.recall(vec![scaled(9_000), scaled(100), passing, hostile, lost]);
    let report = report(store);
    assert!(report.contains("scale 100") && !report.contains("scale 9000"), "{report}");
    assert!(!report.contains("new → preparing"), "{report}");
    assert!(report.contains(r"image \[a\](http://b) \| \`c\` \<d\>"), "{report}");
    assert!(report.contains("| **!** ready → down |"), "{report}");
    assert!(report.contains("0 critical, 1 warning."), "advice should not be counted: {report}");
}

#[test]
fn logs_are_not_requested_from_a_down_node() {
    let on = |node: &str, state: skep::cluster::NodeState| {
        let mut c = looping();
        c.nodes.iter_mut().find(|n| &*n.hostname == node).unwrap().state = state;
        let n2 = c.nodes[1].id.clone();
        let task = c.tasks.last_mut().unwrap();
        task.node = Some(n2);
        let id = task.id.clone();
        no_log(&c.store(), &id)
    };
    assert_eq!(on("n2", skep::cluster::NodeState::Down).as_deref(), Some("node n2 is down"));
    assert_eq!(on("n2", skep::cluster::NodeState::Ready), None);
    assert_eq!(on("m1", skep::cluster::NodeState::Down), None);
}

#[test]
fn task_starts_and_exits_collapse_into_separate_rows() {
    let text = |age, text: &str| entry(age, ("task", "cron.1"), text, Meaning::Other);
    let past = [300, 200, 100].into_iter().flat_map(|age| {
        [text(age, "starting → running on n1"), text(age - 9, "running → complete on n1")]
    });
    let mut store = cluster().manager("m1").service("cron", 1).store();
    store.recall(past.map(|e| Entry { gravity: Gravity::Good, ..e }).collect());
    let report = report(store);
    let rows: Vec<&str> = report.lines().filter(|l| l.contains("| cron.1")).collect();
    assert!(rows.len() == 2 && rows.iter().all(|row| row.contains("(3 times until ")), "{rows:#?}");
}

/// A spec is not to blame for tasks whose node was powered off.
#[test]
fn tasks_lost_with_their_node_do_not_count_against_the_spec() {
    let failed = |age: i64, code: u8| {
        let text = format!("→ failed on n2: task: non-zero exit ({code})");
        entry(age, ("task", "web.1"), &text, Meaning::Failure)
    };
    let count = |past: Vec<Entry>| {
        let mut store = cluster().manager("m1").service("web", 1).store();
        store.recall(past);
        failures_after(&store, &"id-of-web".into(), "shop/api:1.8", (ago(1_000).into(), None))
    };
    let lost = || entry(900, ("node", "n2"), "ready → down", Meaning::NodeLost);
    assert_eq!(count(vec![lost(), failed(800, 255), failed(790, 1)]), 1);
    assert_eq!(count(vec![failed(800, 255), failed(790, 1)]), 2, "no node was lost");
}

#[test]
fn failure_counts_against_the_spec_that_its_task_ran() {
    let mut c = cluster().manager("m1").service("web", 1);
    for (age, image) in [(50, "web:2"), (40, "web:2"), (30, "web:1")] {
        c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", age);
        Arc::make_mut(&mut c.tasks.last_mut().unwrap().spec).image = image.into();
    }
    // This task ran the previous spec with the same image, and failed after the update.
    c = c.task(1, TaskState::Failed, "task: non-zero exit (3)", 55);
    let old = c.tasks.last_mut().unwrap();
    old.created = Some(ago(500));
    Arc::make_mut(&mut old.spec).image = "web:2".into();
    let store = c.store();
    let count = |image: &str, until: Option<Timestamp>| {
        let time = (ago(60).into(), until.map(Into::into));
        failures_after(&store, &"id-of-web".into(), image, time)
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
