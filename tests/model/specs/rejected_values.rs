//! Values that Swarm stores and a node rejects, each next to a harmless value. The expectations were
//! measured on engines 20.10 and 28.5.

use serde_json::{Value, json};
use skep::{
    action::{
        plan::{Blocker, Change, Plan, Refusal, ScaleTo, StackPlan, WarningId},
        spec::Rejection,
    },
    cluster::{Delta, Store, grant::ClusterNo},
};

use super::form::document;
use crate::{
    cluster_fixture::NOW,
    compose::stacks::{recording, sent_spec, stored, swarm},
};

/// Returns `spec` with `value` at a path in its task template.
fn with(mut spec: Value, path: &str, value: &Value) -> Value {
    let field = path.split('.').fold(&mut spec["TaskTemplate"], |parent, name| &mut parent[name]);
    *field = value.clone();
    spec
}

fn update(before: Value, change: &Change, store: &Store) -> Plan {
    Plan::new(ClusterNo(0), &[document(before)], change, store)
}

fn is_blocked(plan: &Plan) -> bool {
    plan.blockers()
        .any(|skipped| matches!(skipped.reason, Refusal::InvalidSpec(Rejection::NoNodeAccepts(_))))
}

fn with_cpus(spec: Value, cpus: u64) -> Value {
    with(spec, "Resources.Limits.NanoCPUs", &json!(cpus * 1_000_000_000))
}

/// Returns a path, a rejected value, a harmless value, and the text that names the rejected one.
#[rustfmt::skip]
fn cases() -> Vec<(&'static str, Value, Value, &'static str)> {
    let ulimit = |name, soft, hard| json!([{ "Name": name, "Soft": soft, "Hard": hard }]);
    let mount = |kind, source, target| json!([{ "Type": kind, "Source": source, "Target": target }]);
    let two = |target| json!([{ "Type": "tmpfs", "Target": "/d" }, { "Type": "tmpfs", "Target": target }]);
    let volume = |source, field: &str, value| json!([{ "Type": "volume", "Source": source, "Target": "/d", field: value }]);
    let subpath = |source, path| volume(source, "VolumeOptions", json!({ "Subpath": path }));
    let log = |driver, key: &str, value| json!({ "Name": driver, "Options": { key: value } });
    let logs = |options| json!({ "Name": "json-file", "Options": options });
    let mounts = "ContainerSpec.Mounts";
    vec![
        ("Resources.Limits.NanoCPUs", json!(4_500_000_000_u64), json!(4_000_000_000_u64), "CPU limit 4.5"),
        ("Resources.Limits.NanoCPUs", json!(5_000_000), json!(10_000_000), "CPU limit 0.005"),
        ("Resources.Limits.MemoryBytes", json!(5 << 20), json!(6 << 20), "memory limit 5"),
        ("ContainerSpec.Dir", json!("app"), json!("/app"), "directory app"),
        ("ContainerSpec.StopSignal", json!("SIGFOO"), json!("rtmin+3"), "SIGFOO"),
        ("ContainerSpec.StopSignal", json!("0"), json!("15"), "signal 0"),
        ("ContainerSpec.Hostname", json!("a".repeat(65)), json!("a_".repeat(32)), "hostname aaa"),
        ("ContainerSpec.Isolation", json!("hyperv"), json!("default"), "hyperv"),
        ("ContainerSpec.OomScoreAdj", json!(1001), json!(-1000), "1001"),
        ("ContainerSpec.Env", json!(["=x"]), json!(["A"]), "has no name"),
        ("ContainerSpec.Env", json!(["A=\0"]), json!(["A="]), "env A"),
        ("ContainerSpec.CapabilityDrop", json!(["FOO"]), json!(["net_raw", "all"]), "FOO"),
        ("ContainerSpec.Hosts", json!(["db 10.0.0.1"]), json!(["host-gateway db", "::1 a"]), "db 10.0.0.1"),
        ("ContainerSpec.DNSConfig.Nameservers", json!(["dns.example"]), json!(["fe80::1%eth0"]), "dns.example"),
        ("ContainerSpec.Ulimits", ulimit("nofile", -1, 9), ulimit("NOFILE", 9, -1), "nofile=-1:9"),
        ("ContainerSpec.Ulimits", ulimit("files", 1, 1), ulimit("as", -1, -1), "files=1:1"),
        ("ContainerSpec.Sysctls", json!({ "vm.max_map_count": "1" }), json!({ "net/ipv4/ip_forward": "1" }), "vm.max_map_count"),
        ("ContainerSpec.Sysctls", json!({ "kernel.pid_max": "1" }), json!({ "kernel.shmmax": "1" }), "kernel.pid_max"),
        (mounts, two("/d/"), two("/d/e"), "mount /d/"),
        (mounts, mount("tmpfs", "", "d"), mount("tmpfs", "", "{{.Service.Name}}"), "mount d"),
        (mounts, mount("tmpfs", "", "/."), mount("tmpfs", "", "/.d"), "mount /."),
        (mounts, mount("tmpfs", "x", "/d"), mount("tmpfs", "", "/d"), "source x"),
        (mounts, mount("bind", "x", "/d"), mount("bind", "/x", "/d"), "source x"),
        (mounts, mount("volume", "/x", "/d"), mount("volume", "xx", "/d"), "source /x"),
        (mounts, mount("volume", "./x", "/d"), mount("volume", "x.{{.Task.Slot}}", "/d"), "source ./x"),
        (mounts, volume("", "ReadOnly", json!(true)), volume("vv", "ReadOnly", json!(true)), "read-only"),
        (mounts, volume("vv", "BindOptions", json!({ "Propagation": "slave" })), volume("vv", "TmpfsOptions", json!({ "SizeBytes": 9 })), "bind options"),
        (mounts, subpath("vv", "../x"), subpath("vv", "a/../x"), "../x"),
        (mounts, subpath("", "x"), subpath("vv", "x"), "subpath x"),
        ("LogDriver", log("local", "max_size", "1m"), log("plugin", "max_size", "1m"), "max_size"),
        ("LogDriver", log("journald", "max-size", "1m"), log("journald", "tag", "a"), "max-size"),
        ("LogDriver", log("json-file", "max-size", "big"), log("json-file", "max-size", "1.5 MiB"), "max-size=big"),
        ("LogDriver", log("json-file", "max-size", "0"), log("local", "max-size", "0"), "max-size=0"),
        ("LogDriver", log("json-file", "max-file", "0"), log("json-file", "cache-disabled", "true"), "max-file=0"),
        ("LogDriver", log("local", "max-file", "1"), log("json-file", "max-file", "1"), "max-file=1"),
        ("LogDriver", log("local", "max-file", "0"), json!({ "Name": "local", "Options": { "max-file": "1", "compress": "false" } }), "max-file=0"),
        ("LogDriver", log("syslog", "mode", "x"), log("none", "mode", "x"), "mode=x"),
        ("LogDriver", logs(json!({ "compress": "true", "max-file": "1" })), logs(json!({ "compress": "true" })), "compress=true"),
    ]
}

#[test]
fn value_that_every_node_rejects_blocks_an_update_and_a_deploy() {
    let swarm = swarm();
    let mut store = swarm.store();
    let mut info = swarm.info();
    info.api = "1.51".into();
    store.apply(Delta::Cluster(info), NOW);

    for (path, rejected, harmless, name) in cases() {
        let edit =
            |value| update(stored(), &Change::Spec(Box::new(with(stored(), path, value))), &store);
        let deploy = |value| {
            let recording = recording(with(sent_spec(), path, value), stored());
            StackPlan::new(ClusterNo(0), &recording, &store).blockers
        };

        let plan = edit(&rejected);
        assert!(is_blocked(&plan), "{rejected}: {:?}", plan.skipped);
        assert!(plan.skipped[0].to_string().contains(name), "{}", plan.skipped[0]);
        let blockers = deploy(&rejected);
        assert!(
            matches!(blockers[..], [Blocker::Rejected { reason: Rejection::NoNodeAccepts(_), .. }]),
            "{rejected}: {blockers:?}"
        );

        assert_eq!(edit(&harmless).blockers().next(), None, "{harmless}");
        assert_eq!(deploy(&harmless), [], "{harmless}");
    }
}

#[test]
fn value_that_some_nodes_reject_is_a_warning_that_names_them() {
    let mut swarm = swarm();
    swarm.nodes[0].nano_cpus *= 4;
    let recording = recording(with_cpus(sent_spec(), 8), stored());
    let plan = StackPlan::new(ClusterNo(0), &recording, &swarm.store());
    assert_eq!(plan.blockers, []);

    let warnings = plan.changes.iter().flat_map(|change| &change.warnings);
    let rejections = warnings.filter(|warning| warning.id == WarningId::ValueRejected);
    let nodes = rejections.map(|warning| {
        let (_, rest) = warning.text.split_once("can't start on ").unwrap();
        rest.split_once(", because").unwrap().0.replace(',', "")
    });
    assert_eq!(Vec::from_iter(nodes), ["n2"]);
}

#[test]
fn existing_value_blocks_only_a_change_that_starts_tasks() {
    let store = swarm().store();
    let broken = with_cpus(stored(), 8);
    let scale = |to| Change::Scale(ScaleTo::parse(to).unwrap());
    let mut labeled = broken.clone();
    labeled["Labels"]["team"] = "a".into();
    for (change, expected) in [
        (Change::Force, true),
        (scale("9"), true),
        (scale("1"), false),
        (scale("0"), false),
        (Change::Remove, false),
        (Change::Spec(Box::new(labeled)), false),
        (Change::Spec(Box::new(stored())), false),
    ] {
        assert_eq!(is_blocked(&update(broken.clone(), &change, &store)), expected, "{change:?}");
    }
}
