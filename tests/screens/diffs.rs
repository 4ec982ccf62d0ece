//! The diffs that plans and describe pages show.

use serde_json::{Value, json};
use skep::action::spec::{Mark, diff_specs};

fn diff(before: &Value, after: &Value) -> Vec<String> {
    let sign = |mark| match mark {
        Mark::Same => ' ',
        Mark::Old => '-',
        Mark::New => '+',
        Mark::Gap => '@',
    };
    let lines = diff_specs(before, after);
    lines.iter().map(|line| format!("{}{}", sign(line.mark), line.text)).collect()
}

fn container(fields: Value) -> Value {
    json!({ "TaskTemplate": { "ContainerSpec": fields } })
}

#[test]
fn env_change_is_headed_by_env_and_has_no_other_lines() {
    let spec = |level: &str| {
        let container = json!({ "Args": ["a", "b", "c"], "Env": [level, "A=1"], "User": "app" });
        json!({ "TaskTemplate": { "ContainerSpec": container } })
    };
    assert_eq!(
        diff(&spec("LOG=info"), &spec("LOG=debug")),
        ["@TaskTemplate.ContainerSpec.Env", "-LOG=info", "+LOG=debug"]
    );
}

#[test]
fn durations_sizes_and_cpus_have_units() {
    let spec = |resources: Value, update: Value| json!({ "TaskTemplate": { "Resources": resources }, "UpdateConfig": update });
    let before = spec(json!({ "Limits": { "MemoryBytes": 268_435_456 } }), json!({}));
    let after = spec(
        json!({ "Limits": { "MemoryBytes": 134_217_728, "NanoCPUs": 500_000_000 }, "SwapBytes": -1 }),
        json!({ "Delay": 300_000_000_000_u64, "Parallelism": 2 }),
    );
    assert_eq!(
        diff(&before, &after),
        [
            "@TaskTemplate.Resources",
            "+SwapBytes: -1",
            "@TaskTemplate.Resources.Limits",
            "-MemoryBytes: 256 MiB",
            "+MemoryBytes: 128 MiB",
            "+NanoCPUs: 0.5 CPU",
            "@UpdateConfig",
            "+Delay: 5m",
            "+Parallelism: 2",
        ]
    );
}

#[test]
fn units_do_not_hide_a_small_change() {
    let spec = |bytes: u64| json!({ "TaskTemplate": { "Resources": { "SwapBytes": bytes } } });
    assert_eq!(
        diff(&spec(1 << 30), &spec((1 << 30) + 1))[1..],
        ["-SwapBytes: 1 GiB", "+SwapBytes: 1073741825 B"]
    );
}

#[test]
fn changed_mount_is_shown_whole_without_its_neighbors() {
    let spec = |source: &str| {
        let logs = json!({ "Source": "logs", "Target": "/logs" });
        json!({ "Mounts": [logs, { "Source": source, "Target": "/data" }] })
    };
    assert_eq!(
        diff(&spec("old"), &spec("new")),
        ["@Mounts", "-- Source: old", "+- Source: new", "   Target: /data"]
    );
}

#[test]
fn changed_argument_is_shown_with_its_flag() {
    let spec = |mode: &str| container(json!({ "Args": ["serve", "--mode", mode, "--verbose"] }));
    assert_eq!(
        diff(&spec("fast"), &spec("safe")),
        ["@TaskTemplate.ContainerSpec.Args", " --mode", "-fast", "+safe"]
    );
}

#[test]
fn added_empty_object_is_shown() {
    let before = json!({ "Config": {} });
    let after = json!({ "Config": { "Runtime": {} } });
    assert_eq!(diff(&before, &after), ["@Config", "+Runtime: {}"]);
}
