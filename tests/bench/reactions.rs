//! Measures how fast skep reacts on a real Swarm. The real-Swarm scenarios print these times but
//! don't assert them, because a slow machine must not fail a test.

use std::{collections::BTreeMap, process::Command, time::Duration};

use crate::{print_row, ratio};

/// The scenarios that print times.
const SCENARIOS: [&str; 7] = [
    "cluster: external changes appear",
    "endpoints: dead endpoints",
    "failover: follows an update",
    "node access: the node page recovers",
    "nodes: reports the loss",
    "objects: external changes appear",
    "quorum: a loss is reported",
];

/// The label of each time, and its target in milliseconds.
const TARGETS: [(&str, u64); 7] = [
    ("change on screen", 1_500),
    ("object change", 1_000),
    ("command with a dead endpoint", 5_000),
    ("three commands without quorum", 15_000),
    ("lost node access", 15_000),
    ("failover, manager powered off", 5_000),
    ("failover, manager cut off", 5_000),
];

/// Runs the scenarios, and compares the longest time of each kind with its target.
pub fn real() {
    let mut tests = Command::new(env!("CARGO"));
    tests.args(["test", "--test", "swarm", "--"]).args(SCENARIOS).env("SKEP_SWARM", "1");
    // Scenarios that run side by side would slow each other down.
    tests.env("SKEP_JOBS", "1");
    let output = tests.output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    let mut longest: BTreeMap<&str, u64> = BTreeMap::new();
    for (label, millis) in text.lines().filter_map(parse_time) {
        let entry = longest.entry(label).or_default();
        *entry = millis.max(*entry);
    }
    for (label, target) in TARGETS {
        let millis = *longest.get(label).unwrap_or_else(|| panic!("no time for {label}:\n{text}"));
        let share = ratio(Duration::from_millis(millis), Duration::from_millis(target));
        print_row(&format!("{label} / {target} ms"), share, &format!("{millis} ms"));
    }
}

/// Parses a line such as `time: object change: 250 ms`.
fn parse_time(line: &str) -> Option<(&str, u64)> {
    let (label, time) = line.trim().strip_prefix("time: ")?.rsplit_once(": ")?;
    Some((label, time.strip_suffix(" ms")?.parse().ok()?))
}
