//! Tests the decoders against JSON recorded from Docker 20.10, 26.1 and 28.5.

use std::sync::Arc;

use skep::{
    cluster::{Availability, Mode, NodeState, Service, TaskState},
    engine::{ServiceReader, TaskReader, decode_nodes, decode_service},
};

const ENGINES: [&str; 3] = ["20.10", "26.1", "28.5"];

pub fn fixture(engine: &str, name: &str) -> String {
    let path = format!("{}/tests/fixtures/{engine}/{name}.json", env!("CARGO_MANIFEST_DIR"));
    std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{path}: {e}"))
}

fn tasks(json: &str) -> Vec<skep::cluster::Task> {
    let mut reader = TaskReader::default();
    let mut out = Vec::new();
    for chunk in json.as_bytes().chunks(777) {
        out.extend(reader.feed(chunk).unwrap());
    }
    reader.finish().unwrap();
    out
}

fn decode_services(json: &[u8]) -> Result<Vec<Arc<Service>>, skep::engine::DecodeError> {
    ServiceReader::default().read(json).map(|services| services.items)
}

#[test]
fn recorded_lists_are_decoded() {
    for engine in ENGINES {
        let nodes = decode_nodes(fixture(engine, "nodes").as_bytes()).unwrap();
        assert_eq!(nodes.len(), 5, "{engine}");
        assert_eq!(nodes.iter().filter(|n| n.is_leader()).count(), 1);
        assert!(
            nodes
                .iter()
                .all(|n| n.state == NodeState::Ready && n.memory > 1 << 30 && n.nano_cpus > 0)
        );
        assert!(
            nodes.iter().all(|n| n.addr.starts_with("10.77.0.")),
            "0.0.0.0 should be replaced by the manager address"
        );

        let services = decode_services(fixture(engine, "services").as_bytes()).unwrap();
        let find_service = |name: &str| services.iter().find(|s| &*s.name == name).unwrap();
        let full = find_service("full");
        assert_eq!(full.stack.as_deref(), Some("shop"));
        assert_eq!(full.mode, Mode::Replicated(2));
        assert_eq!(
            (full.max_per_node, full.limits.memory, full.reserved.nano_cpus),
            (2, 64 << 20, 100_000_000)
        );
        assert_eq!(&*full.constraints[0], "node.role==worker");
        assert_eq!(full.ports[0].published, 8181);
        assert_eq!(
            (full.networks.len(), full.mounts[1].to_string().as_str()),
            (1, "volume v1 → /data")
        );
        let web = find_service("web");
        assert_eq!((&*web.secrets[0].name, &*web.configs[0].name), ("dbpw", "appcfg"));
        assert_eq!(find_service("agent").mode, Mode::Global);
        assert_eq!(find_service("job").mode, Mode::ReplicatedJob { concurrent: 3, total: 3 });
        assert!(
            find_service("web").previous.is_some() && find_service("nowhere").previous.is_none()
        );
        assert!(services.iter().all(|s| s.counts.is_some() && s.version > 0));

        let tasks = tasks(&fixture(engine, "tasks"));
        assert!(tasks.len() > 15, "{engine}");
        let failed: Vec<_> = tasks.iter().filter(|t| t.state == TaskState::Failed).collect();
        assert!(
            failed.iter().any(|t| &*t.err == "task: non-zero exit (3)" && t.exit_code == Some(3))
        );
        assert!(
            tasks
                .iter()
                .any(|t| t.state == TaskState::Pending && t.err.contains("no suitable node"))
        );
        // After an update completes, the running tasks match the service's template.
        let web = find_service("web");
        let live: Vec<_> = tasks
            .iter()
            .filter(|t| t.service == web.id && t.state == TaskState::Running && t.is_wanted())
            .collect();
        assert_eq!(live.len(), 3, "{engine}");
        assert!(live.iter().all(|t| t.spec.template == web.template), "{engine}: fingerprints");
        let old = tasks.iter().filter(|t| t.service == web.id && t.image_tag() == "lab/app:1.0");
        assert!(
            old.into_iter().all(|t| t.spec.template != web.template),
            "{engine}: old tasks should have a different fingerprint"
        );
    }
}

#[test]
fn unknown_enum_values_do_not_fail_a_list() {
    for engine in ENGINES {
        let json = fixture(engine, "nodes")
            .replace("\"ready\"", "\"hibernating\"")
            .replace("\"active\"", "\"on-leave\"")
            .replace("\"worker\"", "\"bee\"");
        let nodes = decode_nodes(json.as_bytes()).unwrap();
        assert_eq!(nodes.len(), 5);
        assert_eq!(nodes[0].state, NodeState::Other("hibernating".to_owned().into()));
        assert_eq!(nodes[0].availability, Availability::Other("on-leave".to_owned().into()));
        let json = fixture(engine, "tasks").replace("\"running\"", "\"levitating\"");
        assert!(tasks(&json).iter().any(|t| t.state.as_str() == "levitating"));
        let json = fixture(engine, "services")
            .replace("\"Replicated\"", "\"Scattered\"")
            .replace("\"completed\"", "\"transcended\"");
        let services = decode_services(json.as_bytes()).unwrap();
        assert!(services.iter().any(|s| s.mode == Mode::Other("Scattered".into())));
    }
}

#[test]
fn invalid_element_does_not_affect_the_rest_of_the_list() {
    let json =
        r#"[{"ID":"a","Spec":{"Name":"a"}},{"ID":{"not":"text"}},{"ID":"c","Spec":{"Name":"c"}}]"#;
    let names: Vec<_> =
        decode_services(json.as_bytes()).unwrap().iter().map(|s| s.name.to_string()).collect();
    assert_eq!(names, ["a", "c"]);
    assert!(decode_services(b"<html>").is_err() && decode_services(b"[{}").is_err());
}

#[test]
fn bad_elements_are_counted() {
    let bad = r#"{"ID":"b","Version":{"Index":-1}}"#;
    let good = |id| format!(r#"{{"ID":"{id}","Spec":{{"Name":"{id}"}}}}"#);
    let json = format!("[{},{bad},{{}},{},null,[\"z\"],\"x\",1]", good("a"), good("c"));
    let nodes = decode_nodes(json.as_bytes()).unwrap();
    let services = ServiceReader::default().read(json.as_bytes()).unwrap();
    let mut reader = TaskReader::default();
    let tasks = reader.feed(json.as_bytes()).unwrap();
    assert_eq!((nodes.len(), services.len(), tasks.len()), (2, 2, 2));
    for gaps in [&nodes.gaps, &services.gaps, reader.gaps()] {
        assert_eq!(gaps.count, 6);
        assert!(gaps.first_error.as_deref().unwrap().contains("-1"), "{gaps:?}");
    }
}

#[test]
fn null_and_missing_fields_decode_as_empty() {
    let json = r#"[{"ID":"t","Spec":null,"Status":{"State":"failed","Err":"dial \u0000{","ContainerStatus":null},"Slot":1}]"#;
    let task = tasks(json).pop().unwrap();
    assert_eq!(&*task.err, "dial \0{");
    assert_eq!((task.exit_code, task.container), (None, None));
}

#[test]
fn unchanged_services_are_reused() {
    let json = fixture("28.5", "services");
    let mut reader = ServiceReader::default();
    let first = reader.read(json.as_bytes()).unwrap();
    let second = reader.read(json.as_bytes()).unwrap().items;
    assert!(first.iter().zip(&second).all(|(a, b)| Arc::ptr_eq(a, b)));
    // A list without `ServiceStatus` keeps the counts from the previous list.
    let mut plain: Vec<serde_json::Value> = serde_json::from_str(&json).unwrap();
    for service in &mut plain {
        service.as_object_mut().unwrap().remove("ServiceStatus");
    }
    let uncounted = reader.read(&serde_json::to_vec(&plain).unwrap()).unwrap().items;
    assert!(first.iter().zip(&uncounted).all(|(a, b)| Arc::ptr_eq(a, b)));
    // New counts or a new version replace only the affected service.
    plain[0]["ServiceStatus"] = serde_json::json!({ "RunningTasks": 77 });
    plain[1]["Version"]["Index"] = 1_000_000.into();
    plain[1]["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"] = "new:1".into();
    let changed = reader.read(&serde_json::to_vec(&plain).unwrap()).unwrap();
    assert_eq!(changed[0].counts.unwrap().running, 77);
    assert_eq!((changed[0].version, &changed[0].spec), (first[0].version, &first[0].spec));
    assert_eq!((&*changed[1].image, changed[1].counts), ("new:1", first[1].counts));
    assert!(first[2..].iter().zip(&changed[2..]).all(|(a, b)| Arc::ptr_eq(a, b)));
}

#[test]
fn task_list_decodes_the_same_for_any_chunk_size() {
    for engine in ENGINES {
        let json = fixture(engine, "tasks");
        let whole = tasks(&json);
        for size in [1, 7, 100, 4_096, 1 << 20] {
            let mut reader = TaskReader::default();
            let mut chunked = Vec::new();
            for chunk in json.as_bytes().chunks(size) {
                chunked.extend(reader.feed(chunk).unwrap());
            }
            assert_eq!(chunked, whole, "{engine} in chunks of {size}");
        }
    }
}

#[test]
fn container_id_is_dropped_unless_it_is_hex() {
    let container = |id: &str| {
        let status =
            serde_json::json!({ "State": "running", "ContainerStatus": { "ContainerID": id } });
        let list = serde_json::json!([{ "ID": "t1", "ServiceID": "s1", "Status": status }]);
        tasks(&list.to_string()).remove(0).container
    };
    assert_eq!(container("c0ffee00C0").as_deref(), Some("c0ffee00C0"));
    for invalid in ["", "c0ffee;reboot", "$(reboot)", "-it", "c0ffee\n", "../c0ffee"] {
        assert_eq!(container(invalid), None, "{invalid:?}");
    }
}

/// Reformats JSON as another program might write it: indented, with keys reversed and `/` escaped.
fn reformat(json: &str) -> String {
    fn reverse_keys(value: serde_json::Value) -> serde_json::Value {
        match value {
            serde_json::Value::Object(all) => {
                let all: Vec<_> = all.into_iter().map(|(k, v)| (k, reverse_keys(v))).collect();
                serde_json::Value::Object(all.into_iter().rev().collect())
            }
            serde_json::Value::Array(all) => all.into_iter().map(reverse_keys).collect(),
            other => other,
        }
    }
    let value = reverse_keys(serde_json::from_str(json).unwrap());
    serde_json::to_string_pretty(&value).unwrap().replace('/', "\\/")
}

#[test]
fn template_fingerprint_ignores_json_formatting() {
    for engine in ENGINES {
        let json = fixture(engine, "tasks");
        let plain = tasks(&json);
        let reformatted = tasks(&reformat(&json));
        assert_eq!(plain.len(), reformatted.len());
        for (plain, reformatted) in plain.iter().zip(&reformatted) {
            assert_eq!(plain.spec.template, reformatted.spec.template, "{engine} {}", plain.id);
        }
        let json = fixture(engine, "services");
        let read = |json: &str| decode_services(json.as_bytes()).unwrap();
        let plain = read(&json);
        let reformatted = read(&reformat(&json));
        for (plain, reformatted) in plain.iter().zip(&reformatted) {
            assert_eq!(plain.template, reformatted.template, "{engine} {}", plain.name);
            assert_eq!(
                plain.previous_template, reformatted.previous_template,
                "{engine} {}",
                plain.name
            );
        }
        assert_eq!(plain.len(), reformatted.len());
    }
    // Different templates still have different fingerprints.
    let fingerprint = |container: &str| {
        let service = format!(
            r#"{{"ID":"s","Spec":{{"Name":"a","TaskTemplate":{{"ContainerSpec":{container}}}}}}}"#
        );
        decode_service(service.as_bytes()).unwrap().template
    };
    let all = [
        r#"{"Args":["a","b"]}"#,
        r#"{"Args":["b","a"]}"#,
        r#"{"Args":["a b"]}"#,
        r#"{"A":1}"#,
        r#"{"A":2}"#,
        r#"{"A":"1"}"#,
        "{}",
    ];
    for (index, container) in all.iter().enumerate() {
        assert!(
            all[..index].iter().all(|other| fingerprint(other) != fingerprint(container)),
            "{container}"
        );
    }
}
