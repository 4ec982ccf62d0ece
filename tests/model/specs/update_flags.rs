//! Combinations of `skep service update` flags, including the deliberate differences from Docker.

use clap::Parser;
use serde_json::{Value, json};
use skep::{
    action::plan::Document,
    commands::cli::{Cli, CliCommand, ServiceCommand},
};

use crate::cluster_fixture::cluster;

/// Returns the spec of a job after an update with `flags`.
fn updated(flags: &str) -> Value {
    let cli = Cli::parse_from(format!("skep service update job {flags}").split(' '));
    let Some(CliCommand::Service { command: ServiceCommand::Update(args) }) = cli.command else {
        panic!("{flags}")
    };
    let document = Document::from_service(&json!({
        "ID": "id", "Version": { "Index": 1 },
        "Spec": {
            "Name": "job",
            "Mode": { "ReplicatedJob": { "MaxConcurrent": 1, "TotalCompletions": 9 } },
            "TaskTemplate": { "LogDriver": { "Name": "local" }, "ContainerSpec": {
                "Image": "app:1", "Hosts": ["10.0.0.1 a b", "10.0.0.2 a"],
                "CapabilityDrop": ["CAP_KILL"],
                "Mounts": [{ "Type": "volume", "Source": "old", "Target": "/d" }] } } },
    }));
    let change = args.flags.change(&document.unwrap(), &cluster().manager("m1").store()).unwrap();
    change.edited_spec().unwrap().clone()
}

#[test]
fn capabilities_do_not_depend_on_the_order_or_repetition_of_flags() {
    for (flags, expected) in [
        ("--cap-add KILL --cap-add cap_kill", ["", ""]),
        ("--cap-add KILL --cap-drop RESET", ["CAP_KILL", ""]),
        ("--cap-drop CHOWN --cap-drop RESET", ["", "CAP_CHOWN"]),
        // Docker would add the capability.
        ("--cap-drop CHOWN --cap-add CHOWN", ["", "CAP_KILL"]),
    ] {
        let container = updated(flags)["TaskTemplate"]["ContainerSpec"].take();
        let first = |list: &str| container[list][0].as_str().unwrap_or_default();
        assert_eq!([first("CapabilityAdd"), first("CapabilityDrop")], expected, "{flags}");
    }
}

#[test]
fn flags_change_only_the_entries_that_they_name() {
    for (flags, path, expected) in [
        ("--host-rm a", "/TaskTemplate/ContainerSpec/Hosts", json!(["10.0.0.1 b"])),
        ("--host-rm a:10.0.0.2", "/TaskTemplate/ContainerSpec/Hosts", json!(["10.0.0.1 a b"])),
        ("--log-driver=", "/TaskTemplate/LogDriver/Name", json!("local")),
        (
            "--max-concurrent 3",
            "/Mode/ReplicatedJob",
            json!({ "MaxConcurrent": 3, "TotalCompletions": 9 }),
        ),
        // Docker would remove both mounts.
        (
            "--mount-add src=new,dst=/d --mount-rm /d",
            "/TaskTemplate/ContainerSpec/Mounts/0/Source",
            json!("new"),
        ),
    ] {
        assert_eq!(updated(flags).pointer(path), Some(&expected), "{flags}");
    }
}
