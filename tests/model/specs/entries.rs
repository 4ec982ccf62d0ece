//! An entry of a list is identified by its meaning, not by its spelling.

use serde_json::{Value, json};
use skep::{
    action::plan::{Change, Plan, UpdateFlags},
    cluster::{
        Store,
        grant::ClusterNo,
        spec::{align_notation, differences, same_spec},
    },
};

use super::form::document;

/// Returns a spec that has `entries` in the list called `name`.
fn spec(name: &str, entries: &Value) -> Value {
    let mut spec =
        json!({ "Name": "api", "TaskTemplate": { "ContainerSpec": { "Image": "api:1" } } });
    *list(&mut spec, name) = entries.clone();
    spec
}

fn list<'s>(spec: &'s mut Value, name: &str) -> &'s mut Value {
    match name {
        "Ports" => &mut spec["EndpointSpec"][name],
        "Constraints" | "Platforms" | "Preferences" => &mut spec["TaskTemplate"]["Placement"][name],
        "Nameservers" => &mut spec["TaskTemplate"]["ContainerSpec"]["DNSConfig"][name],
        _ => &mut spec["TaskTemplate"]["ContainerSpec"][name],
    }
}

fn tmpfs(targets: &[&str]) -> Value {
    targets.iter().map(|target| json!({ "Type": "tmpfs", "Target": target })).collect()
}

fn platforms(names: &[&str]) -> Value {
    let parts = names.iter().map(|name| name.split_once('/').unwrap());
    parts.map(|(os, architecture)| json!({ "OS": os, "Architecture": architecture })).collect()
}

fn file(kind: &str, target: &str) -> Value {
    json!([{ format!("{kind}Name"): "a", "File": { "Name": target } }])
}

fn port(published: u64, target: u64) -> Value {
    json!({ "Protocol": "tcp", "TargetPort": target, "PublishedPort": published, "PublishMode": "ingress" })
}

fn ulimit(name: &str, limit: u64) -> Value {
    json!({ "Name": name, "Soft": limit, "Hard": limit })
}

#[test]
fn equivalent_list_keeps_its_current_spelling() {
    for (name, current, desired) in [
        ("Mounts", tmpfs(&["/a/b", "/c"]), tmpfs(&["/c/", "//a/./b"])),
        (
            "Constraints",
            json!(["node.role == worker"]),
            json!(["Node.Role==Worker", "node.role==worker"]),
        ),
        ("CapabilityAdd", json!(["CAP_KILL", "CAP_CHOWN"]), json!(["chown", "KILL"])),
        ("Secrets", file("Secret", "key"), file("Secret", "/run/secrets/key")),
        ("Configs", file("Config", "/site"), file("Config", "site")),
        ("Env", json!(["A=1", "B=1", "A=2"]), json!(["A=2", "B=1"])),
        ("Groups", json!(["a", "b"]), json!(["b", "a", "b"])),
        ("Hosts", json!(["::1 a", "10.0.0.1 b"]), json!(["10.0.0.1  B", "0::1 a"])),
        (
            "Ulimits",
            json!([ulimit("core", 1), ulimit("nofile", 2)]),
            json!([ulimit("NOFILE", 2), ulimit("core", 1)]),
        ),
        (
            "Platforms",
            platforms(&["linux/amd64", "unknown/unknown", "linux/arm", "linux/arm"]),
            platforms(&["linux/arm", "linux/amd64"]),
        ),
    ] {
        let current = spec(name, &current);
        let desired = spec(name, &desired);
        assert!(same_spec(&current, &desired), "{name}");
        assert_eq!(align_notation(&desired, &current), current, "{name}");
    }
}

#[test]
fn list_with_another_effect_is_a_change() {
    let spread = |label: &str| json!({ "Spread": { "SpreadDescriptor": label } });
    for (name, current, desired) in [
        ("Mounts", tmpfs(&["/a", "/a/"]), tmpfs(&["/a"])),
        ("Constraints", json!(["node.labels.a==1"]), json!(["node.labels.A==1"])),
        ("Secrets", file("Secret", "key"), file("Secret", "/key")),
        ("Env", json!(["A=1", "A=2"]), json!(["A=2", "A=1"])),
        ("Hosts", json!(["10.0.0.1 a", "10.0.0.2 a"]), json!(["10.0.0.2 a", "10.0.0.1 a"])),
        ("Platforms", platforms(&["unknown/unknown"]), json!([])),
        ("Args", json!(["a", "b"]), json!(["b", "a"])),
        ("Nameservers", json!(["1.1.1.1", "9.9.9.9"]), json!(["9.9.9.9", "1.1.1.1"])),
        ("Preferences", json!([spread("a"), spread("b")]), json!([spread("b"), spread("a")])),
    ] {
        let current = spec(name, &current);
        let aligned = align_notation(&spec(name, &desired), &current);
        assert!(!same_spec(&current, &aligned), "{name}");
    }
}

#[test]
fn diff_names_only_the_entries_whose_meaning_changes() {
    for (name, before, after, expected) in [
        ("Mounts", tmpfs(&["/a"]), tmpfs(&["/a/", "/b"]), "mount /b added"),
        ("Constraints", json!(["aa == 1"]), json!(["aa==1", "bb==2"]), "constraint bb==2 added"),
        ("CapabilityAdd", json!(["KILL", "BPF"]), json!(["CAP_KILL"]), "cap-add BPF removed"),
        ("Env", json!(["A=1", "A=2"]), json!(["A=1"]), "env A 2 → 1"),
    ] {
        assert_eq!(differences(&spec(name, &before), &spec(name, &after)), [expected]);
    }
}

#[test]
fn flag_finds_an_entry_in_any_spelling_and_leaves_no_older_version() {
    let assigned = json!({ "TargetPort": 80 });
    let small = json!([{ "Type": "tmpfs", "Target": "/a", "TmpfsOptions": { "SizeBytes": 9 } }]);
    for (name, before, flag, value, expected) in [
        ("Mounts", tmpfs(&["/a"]), "mount-add", "type=tmpfs,dst=/a/,tmpfs-size=9", small),
        ("Mounts", tmpfs(&["/a/", "/b"]), "mount-rm", "//a", tmpfs(&["/b"])),
        ("Mounts", tmpfs(&["/a", "/a/"]), "mount-rm", "/a/", tmpfs(&["/a"])),
        ("Constraints", json!(["aa == 1"]), "constraint-add", "aa==1", json!(["aa == 1"])),
        ("Constraints", json!(["aa == 1", "aa!=1"]), "constraint-rm", "aa==1", json!(["aa!=1"])),
        ("Env", json!(["A=1", "B=1", "A=2"]), "env-add", "A=3", json!(["B=1", "A=3"])),
        ("Env", json!(["A=1", "B=1", "A=2"]), "env-rm", "A=2", json!(["B=1"])),
        (
            "Hosts",
            json!(["10.0.0.1 a", "::1 a"]),
            "host-add",
            "A:10.0.0.2",
            json!(["10.0.0.2 A", "::1 a"]),
        ),
        (
            "Hosts",
            json!(["10.0.0.1 a b"]),
            "host-add",
            "a:10.0.0.2",
            json!(["10.0.0.1 b", "10.0.0.2 a"]),
        ),
        ("Hosts", json!(["10.0.0.1 a", "::1 a"]), "host-rm", "a=[0::1]", json!(["10.0.0.1 a"])),
        (
            "Ulimits",
            json!([ulimit("core", 1), ulimit("core", 2)]),
            "ulimit-add",
            "core=3",
            json!([ulimit("core", 3)]),
        ),
        ("Ports", json!([port(1, 80)]), "publish-add", "1:81", json!([port(1, 81)])),
        ("Ports", json!([port(1, 80)]), "publish-add", "2:80", json!([port(1, 80), port(2, 80)])),
        ("Ports", json!([port(1, 80), assigned]), "publish-rm", "1:80", json!([assigned])),
    ] {
        let flags = UpdateFlags::from_pairs(&[(flag, value.to_owned())]);
        let change = flags.change(&document(spec(name, &before)), &Store::default()).unwrap();
        let mut after = change.edited_spec().unwrap().clone();
        assert_eq!(*list(&mut after, name), expected, "--{flag} {value}");
    }
}

#[test]
fn docker_command_does_the_same_or_names_what_it_leaves_out() {
    let recursive = json!([{ "Type": "bind", "Source": "/a", "Target": "/a", "BindOptions": { "NonRecursive": true } }]);
    for (name, before, after, expected) in [
        ("Env", json!(["A=1", "A=2"]), json!(["A=1"]), "update --env-add A=1 api"),
        (
            "Hosts",
            json!(["10.0.0.1 a"]),
            json!(["10.0.0.2 a"]),
            "update --host-rm a:10.0.0.1 --host-add a:10.0.0.2 api",
        ),
        (
            "CapabilityAdd",
            json!(["KILL"]),
            json!(["CAP_KILL", "CAP_BPF"]),
            "update --cap-add CAP_BPF api",
        ),
        (
            "Ports",
            json!([port(1, 80), port(2, 80)]),
            json!([port(1, 80)]),
            "no flag for: EndpointSpec.Ports",
        ),
        (
            "Nameservers",
            json!(["1.1.1.1", "9.9.9.9"]),
            json!(["9.9.9.9", "1.1.1.1"]),
            "DNSConfig.Nameservers",
        ),
        ("Mounts", json!([]), recursive, "with no flag: TaskTemplate.ContainerSpec.Mounts"),
    ] {
        let change = Change::Spec(Box::new(spec(name, &after)));
        let plan =
            Plan::new(ClusterNo(0), &[document(spec(name, &before))], &change, &Store::default());
        let command = &plan.steps[0].command;
        assert!(command.ends_with(expected), "{command}");
    }
}
