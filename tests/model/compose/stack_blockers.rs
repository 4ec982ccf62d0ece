//! Tests for stack plans: blockers, the order of port handovers, and descriptions of new services.

use serde_json::{Value, json};
use skep::{
    action::{
        plan::{Blocker, ForeignNetwork, Recording, StackAction, StackPlan, WriteTarget},
        spec::{Rejection, StackObject},
    },
    cluster::{
        grant::ClusterNo,
        spec::{Quantity, Unit},
    },
};

use crate::{
    cluster_fixture::cluster,
    compose::stacks::{plan, recording, sent_spec, stored, write},
    expected_warning::warns,
};

fn new(kind: StackObject, body: Value) -> Recording {
    let mut new = recording(sent_spec(), stored());
    new.writes = vec![write(kind, WriteTarget::New("r1".into()), body)];
    new
}

/// A deploy writes nothing if the engine would reject any part of it.
#[test]
fn specs_the_engine_would_reject_block_the_deploy() {
    let object = |name: &str, data: usize| json!({ "Name": name, "Data": "eHh4".repeat(data / 3) });
    let service = |change: &dyn Fn(&mut Value)| {
        let mut body = sent_spec();
        body["Name"] = "shop_new".into();
        body["EndpointSpec"] = json!({});
        change(&mut body);
        body
    };
    let template = |part: &'static str, value: Value| {
        service(&move |body| body["TaskTemplate"][part] = value.clone())
    };
    let port = json!({ "TargetPort": 80, "PublishedPort": 9000 });
    let mount = json!({ "Type": "volume", "Source": "a", "Target": "/a" });
    let long = "x".repeat(64);
    let service_ = StackObject::Service;
    let secret = StackObject::Secret;
    let config = StackObject::Config;
    let name = |punctuation| Rejection::InvalidName { punctuation };
    let too_long = || Rejection::NameTooLong { length: 64, max: 63 };
    let minimum =
        |field, amount, unit| Rejection::OutOfRange { field, min: Quantity { amount, unit } };
    let cases = [
        (service_, service(&|body| body["Name"] = "s9;x".into()), name("-_")),
        (service_, service(&|body| body["Name"] = "shop_a.b".into()), name("-_")),
        (service_, service(&|body| body["Name"] = long.as_str().into()), too_long()),
        (StackObject::Network, json!({ "Name": long }), too_long()),
        (secret, object("a-", 3), name("-_.")),
        (secret, object("a", 0), Rejection::EmptyContent),
        (secret, object("a", 512_001), Rejection::TooLarge { bytes: 512_001, limit: 512_000 }),
        (
            config,
            object("a", 1_024_002),
            Rejection::TooLarge { bytes: 1_024_002, limit: 1_024_000 },
        ),
        (
            service_,
            template("Resources", json!({ "Limits": { "MemoryBytes": 1024 } })),
            minimum("memory limit", 4 << 20, Unit::Bytes),
        ),
        (
            service_,
            template("Resources", json!({ "Reservations": { "NanoCPUs": 9 } })),
            minimum("CPU reservation", 1_000_000, Unit::NanoCpus),
        ),
        (
            service_,
            template("Placement", json!({ "Constraints": ["a=b"] })),
            Rejection::InvalidConstraint("a=b".into()),
        ),
        (
            service_,
            service(&|body| body["EndpointSpec"]["Ports"] = json!([port, port])),
            Rejection::DuplicatePort(9000),
        ),
        (
            service_,
            service(&|body| body["EndpointSpec"] = json!({ "Mode": "dnsrr", "Ports": [port] })),
            Rejection::IngressPortWithDnsrr,
        ),
        (
            service_,
            service(&|body| {
                body["TaskTemplate"]["ContainerSpec"]["Mounts"] = json!([mount, mount]);
            }),
            Rejection::DuplicateTarget { kind: "mount", target: "/a".into() },
        ),
        (
            service_,
            service(&|body| body["Mode"] = json!({ "GlobalJob": {} })),
            Rejection::JobWithUpdateConfig,
        ),
    ];
    for (kind, body, reason) in cases {
        let name = body["Name"].as_str().unwrap().to_owned();
        assert_eq!(plan(&new(kind, body)).blockers, [Blocker::Rejected { kind, name, reason }]);
    }
    let valid = [
        (service_, service(&|_| {})),
        (secret, object(&"x".repeat(64), 511_998)),
        (config, object("a.b", 1_023_999)),
    ];
    for (kind, body) in valid {
        assert_eq!(plan(&new(kind, body)).blockers, []);
    }
}

/// Docker would apply the earlier writes and then stop at the conflict.
#[test]
fn names_in_use_outside_the_stack_block_the_deploy() {
    let mut body = sent_spec();
    body["Name"] = "shop_new".into();
    body["EndpointSpec"] = json!({});
    let mut deploy = new(StackObject::Service, body);
    let network = json!({ "Name": "back" });
    deploy.writes.push(write(StackObject::Network, WriteTarget::New("r2".into()), network));
    assert_eq!(deploy.new_networks(), ["back"]);
    deploy.foreign_networks = vec![ForeignNetwork {
        name: "back".into(),
        stack: Some("proxy".into()),
        is_swarm_scoped: true,
    }];
    let mut swarm = cluster().manager("m1").node("n2").service("shop_new", 1);
    swarm.last().stack = None;
    assert_eq!(
        StackPlan::new(ClusterNo(0), &deploy, &swarm.store()).blockers,
        [
            Blocker::NameTaken {
                kind: StackObject::Network,
                name: "back".into(),
                stack: Some("proxy".into())
            },
            Blocker::NameTaken { kind: StackObject::Service, name: "shop_new".into(), stack: None },
        ]
    );
    // The service was created in this stack after the CLI listed it, so the engine decides.
    deploy.foreign_networks.clear();
    swarm.last().stack = Some("shop".into());
    assert!(StackPlan::new(ClusterNo(0), &deploy, &swarm.store()).blockers.is_empty());
}

fn publishing(name: &str, ports: &[u64]) -> Value {
    let mut spec = sent_spec();
    spec["Name"] = name.into();
    let ports = ports.iter().map(|port| json!({ "TargetPort": 80, "PublishedPort": port }));
    spec["EndpointSpec"] = json!({ "Ports": ports.collect::<Vec<_>>() });
    spec
}

/// The ports of a service, or `None` if the service does not exist.
type Ports<'p> = Option<&'p [u64]>;

/// Plans a deploy from the name, current ports and new ports of each service.
fn plan_port_changes(services: &[(&str, Ports<'_>, Ports<'_>)]) -> StackPlan {
    let mut swarm = cluster().manager("m1").node("n2");
    let mut deploy = Recording { stack: "shop".into(), ..Recording::default() };
    for (name, before, after) in services {
        let id = format!("id-of-{name}");
        if let Some(before) = before {
            swarm = swarm.service(name, 1);
            for port in *before {
                swarm = swarm.port(u32::try_from(*port).unwrap());
            }
            let read =
                json!({ "ID": id, "Version": { "Index": 3 }, "Spec": publishing(name, before) });
            deploy.known_objects.insert(StackObject::Service, read);
        }
        let action = match (before, after) {
            (None, _) => WriteTarget::New(id),
            (_, None) => WriteTarget::Removed(id),
            _ => WriteTarget::Existing { id, version: 3 },
        };
        let body = after.map_or(Value::Null, |after| publishing(name, after));
        deploy.writes.push(write(StackObject::Service, action, body));
    }
    StackPlan::new(ClusterNo(0), &deploy, &swarm.store())
}

#[test]
fn port_is_released_before_it_is_taken_over() {
    let order = |plan: &StackPlan| -> Vec<String> {
        assert_eq!(plan.blockers, []);
        plan.steps().into_iter().map(|step| step.name).collect()
    };
    let handover = plan_port_changes(&[("z", Some(&[80]), Some(&[])), ("a", None, Some(&[80]))]);
    assert_eq!(order(&handover), ["z", "a"]);
    let chain = plan_port_changes(&[
        ("a", Some(&[80]), Some(&[81])),
        ("b", Some(&[81]), Some(&[82])),
        ("c", Some(&[82]), Some(&[83])),
    ]);
    assert_eq!(order(&chain), ["c", "b", "a"]);

    // A service is renamed. Removals come last unless another service needs the port.
    let renamed = plan_port_changes(&[
        ("new", None, Some(&[80])),
        ("old", Some(&[80]), None),
        ("other", Some(&[]), None),
        ("web", None, Some(&[90])),
    ]);
    assert_eq!(order(&renamed), ["old", "new", "web", "other"]);
    assert!(warns!(renamed.changes[0], RemovedForPort, "Port 80", "until new"));
}

#[test]
fn port_conflict_blocks_the_deploy() {
    let blockers = |services| plan_port_changes(services).blockers;
    let taken = |service: &str, holder: &str| Blocker::PortTaken {
        service: service.into(),
        port: 80,
        holder: holder.into(),
    };
    let still_published =
        blockers(&[("old", Some(&[80]), Some(&[80])), ("new", None, Some(&[80]))]);
    assert_eq!(still_published, [taken("new", "old")]);
    let twice = blockers(&[("a", None, Some(&[80])), ("b", None, Some(&[80]))]);
    assert_eq!(twice, [taken("b", "a")]);
    // Two services swap ports, so neither can be written first.
    let swapped = blockers(&[("a", Some(&[80]), Some(&[81])), ("b", Some(&[81]), Some(&[80]))]);
    assert_eq!(swapped.len(), 1, "{swapped:?}");
}

#[test]
fn new_service_description_lists_everything_it_uses() {
    let mut body = sent_spec();
    body["EndpointSpec"]["Ports"] = json!([
        { "TargetPort": 80, "PublishedPort": 8090 },
        { "TargetPort": 53, "PublishedPort": 5353, "Protocol": "udp", "PublishMode": "host" },
    ]);
    let container = &mut body["TaskTemplate"]["ContainerSpec"];
    container["Mounts"] = json!([
        { "Type": "volume", "Source": "data", "Target": "/data" },
        { "Type": "bind", "Source": "/etc/hosts", "Target": "/hosts", "ReadOnly": true },
    ]);
    container["Secrets"] = json!([{ "SecretName": "pw" }]);
    container["Configs"] = json!([{ "ConfigName": "cfg" }]);
    body["TaskTemplate"]["Placement"] = json!({ "Constraints": ["node.role==worker"] });
    body["TaskTemplate"]["Resources"] =
        json!({ "Limits": { "MemoryBytes": 67_108_864, "NanoCPUs": 500_000_000 } });
    let plan = plan(&new(StackObject::Service, body));
    assert_eq!(plan.changes[0].action, StackAction::Create);
    assert_eq!(
        plan.changes[0].descriptions,
        [
            "image web:1",
            "port 5353 → 53/udp (host mode)",
            "port 8090 → 80",
            "volume data at /data",
            "bind /etc/hosts at /hosts, read-only",
            "network shop_default",
            "secret pw",
            "config cfg",
            "constraint node.role==worker",
            "limit 0.5 CPU and 64 MiB per task",
            "env A, DB_PASSWORD",
        ]
    );
}

/// A leftover policy without its parallelism would replace all tasks at once.
#[test]
fn update_policy_removed_from_the_file_is_removed_entirely() {
    let mut body = sent_spec();
    let mut current = stored();
    body.as_object_mut().unwrap().remove("UpdateConfig");
    current["UpdateConfig"]["Parallelism"] = 2.into();
    current["RollbackConfig"] =
        json!({ "Parallelism": 1, "FailureAction": "pause", "Order": "stop-first" });
    let change = plan(&recording(body, current)).changes.remove(0);
    assert_eq!(change.after["UpdateConfig"], Value::Null);
    assert_eq!(
        change.descriptions,
        ["update max failure ratio 0.1 → none", "update parallelism 2 → 1"]
    );
}
