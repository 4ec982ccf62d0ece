//! Tests the record of when skep was watching, the replay of the engine's events, and retention.

use std::{path::Path, time::Duration};

use skep::{
    cluster::{EngineEvent, Entry, EntryCategory, EntryLevel, Period, Store, Subject},
    commands::ClusterSnapshot,
    session::{Command, Event, observer::Observer},
    state::{History, Retention, SpecHistory},
    triage::Thresholds,
};

use crate::cluster_fixture::{NOW, ago, cluster};

const DAY: i64 = 86_400;

fn period(from: i64, to: i64) -> Period {
    Period { from: ago(from), to: ago(to) }
}

fn store() -> Store {
    cluster().manager("m1").service("web", 1).store()
}

fn texts(store: &Store) -> Vec<&str> {
    store.journal().iter().map(|entry| &*entry.text).collect()
}

#[test]
fn time_between_watched_periods_is_unobserved() {
    let mut store = store();
    store.add_coverage(&[period(900, 600), period(590, 500), period(200, 20)]);
    assert_eq!(store.unobserved(period(1_000, 0)), [period(1_000, 900), period(500, 200)]);
    assert_eq!(store.unobserved(period(100, 0)), [], "another process is still watching");
    assert_eq!(store.unobserved(period(100, -60)), [period(20, -60)]);
    let marks: Vec<_> = store.journal().iter().map(|entry| entry.at).collect();
    assert_eq!(marks, [ago(200)]);
    assert_eq!(store.take_unpersisted(), []);
    let name = "prod".into();
    let endpoint = "unix:///x".into();
    let snapshot =
        ClusterSnapshot::new(store, NOW, name, endpoint, Duration::ZERO, &Thresholds::default());
    let report = snapshot.incident(skep::cluster::Since::At(ago(800))).markdown();
    let gap = format!("- {} to {} (5m)", ago(500).format_date_time(), ago(200).format_date_time());
    assert!(report.contains(&gap), "{report}");
}

#[test]
fn watcher_stores_only_the_time_in_which_its_data_was_current() {
    let mut observer = Observer::with_store(store(), "m1".into(), Thresholds::default(), NOW, 0);
    observer.handle_event(Event::Coverage(vec![period(900, 600)]));
    let mut stored = Vec::new();
    for (secs, is_updated) in [(0, true), (30, true), (60, false), (200, true), (230, true)] {
        observer.set_now(ago(-secs));
        if is_updated {
            let generation = skep::session::Generation::default();
            observer.handle_event(Event::Update(generation, Vec::new(), ago(-secs)));
        }
        observer.update_problems();
        stored.extend(observer.take_commands().into_iter().filter_map(|command| match command {
            Command::Store(skep::state::Record::Coverage(period)) => Some(period),
            _ => None,
        }));
    }
    assert_eq!(Period::merge(stored), [period(0, -30), period(-200, -230)]);
    assert_eq!(observer.store().unobserved(period(700, -230)), [period(600, 0), period(-30, -200)]);
}

#[test]
fn stored_events_of_the_engine_are_added_once_and_never_blamed() {
    let event = |age, action: &str, attributes: &[(&str, &str)]| EngineEvent {
        at: ago(age),
        kind: "service".into(),
        action: action.into(),
        id: "id-of-web".into(),
        attributes: attributes
            .iter()
            .map(|(key, value)| ((*key).into(), (*value).into()))
            .collect(),
    };
    let events = [
        event(90, "create", &[]),
        event(89, "update", &[]),
        event(70, "update", &[("replicas.old", "1"), ("replicas.new", "3")]),
        event(50, "update", &[]),
        event(30, "remove", &[]),
    ];
    let mut store = store();
    for _ in 0..2 {
        store.replay_events(&events);
        assert_eq!(texts(&store), ["created", "replicas 1 → 3", "updated", "removed"]);
    }
    assert_eq!(store.observations().changes(&Subject::Service("id-of-web".into())).count(), 0);
}

/// Stores one entry for each of `days`, oldest first, and returns what is loaded afterward.
fn stored_for(dir: &Path, retention: Retention, days: &[i64]) -> (Vec<i64>, Vec<Period>) {
    let timeline = Some(dir.into());
    let audit = dir.join("audit");
    let history = History { timeline, audit, versions: SpecHistory::default(), retention };
    history.store_coverage("s", period(9 * DAY, 0), NOW).unwrap();
    for day in days {
        let entry = Entry {
            seq: 0,
            kept: false,
            at: ago(day * DAY),
            kind: "skep".into(),
            name: "x".repeat(1_000).into(),
            text: day.to_string().into(),
            subject: Subject::Other,
            gravity: EntryLevel::Note,
            meaning: EntryCategory::Other,
            who: None,
            state: None,
        };
        history.append("s", &[entry], &Default::default(), NOW).unwrap();
    }
    let loaded = history.load("s", NOW);
    (loaded.entries.iter().map(|entry| entry.text.parse().unwrap()).collect(), loaded.coverage)
}

#[test]
fn timeline_is_limited_by_age_and_size_and_the_rest_counts_as_unobserved() {
    let stored =
        |retention| stored_for(tempfile::tempdir().unwrap().path(), retention, &[8, 6, 3, 1, 0]);
    assert_eq!(stored(Retention::default()), (vec![6, 3, 1, 0], vec![period(7 * DAY, 0)]));
    let max_age = Duration::from_secs(2 * 86_400);
    assert_eq!(stored(Retention { max_age, ..Retention::default() }).0, [1, 0]);
    let (days, coverage) = stored(Retention { max_bytes: 2_000, ..Retention::default() });
    assert_eq!(days, [1, 0]);
    assert!(coverage[0].from > ago(3 * DAY) && coverage[0].from < ago(2 * DAY), "{coverage:?}");
}
