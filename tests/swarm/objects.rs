//! Compares skep's model of networks, secrets, configs, volumes and stacks with Docker's output.

use std::time::{Duration, Instant};

use serde_json::Value;
use skep::{
    cluster::{Network, StatePart, Store, Timestamp, grant::ClusterNo},
    commands::write_grant,
    engine::connect::{Connector, Endpoint, NodeSettings},
    session::{Budget, Event, SessionConfig, SessionEvent, Sessions, load_once},
    state::{History, SpecHistory},
};
use tokio::runtime::Runtime;

use super::{
    lab::Lab,
    support::{skep, state_home, wait},
};

/// A stack of two services that share a network, a secret, a config and a volume.
const STACK: &str = r#"
version: "3.8"
services:
  web: &service
    image: lab/app:1.0
    command: [sleep, "100000"]
    stop_grace_period: 1s
    networks: [back]
    secrets: [key]
    configs: [{ source: conf, target: /conf }]
    volumes: ["data:/data"]
    deploy: { replicas: 2 }
  api:
    <<: *service
    image: lab/app:1.1
networks:
  back: { driver: overlay, attachable: true, ipam: { config: [{ subnet: 10.200.0.0/24 }] } }
secrets:
  key: { file: key.txt }
configs:
  conf: { file: conf.txt }
volumes:
  data: {}
"#;

fn runtime() -> Runtime {
    tokio::runtime::Builder::new_multi_thread().enable_all().build().unwrap()
}

fn connector(lab: &Lab, node: u32) -> Connector {
    Connector::new(Endpoint::Unix(lab.path(&format!("n{node}/docker.sock"))))
}

fn store(lab: &Lab, node: u32) -> Store {
    runtime().block_on(load_once(connector(lab, node))).expect("failed to load the cluster").0
}

fn inspect(lab: &Lab, node: u32, kind: &str, name: &str) -> Value {
    let output = lab.docker(node, &[kind, "inspect", name]);
    let output: Value = serde_json::from_str(&output).expect("JSON");
    output[0].clone()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

fn pairs(value: &Value) -> Vec<(String, String)> {
    let pairs = value.as_object().into_iter().flatten();
    pairs.map(|(k, v)| (k.clone(), text(v).to_owned())).collect()
}

fn owned<S: AsRef<str>>(all: &[(S, S)]) -> Vec<(String, String)> {
    all.iter().map(|(k, v)| (k.as_ref().to_owned(), v.as_ref().to_owned())).collect()
}

fn names(lab: &Lab, node: u32, args: &[&str]) -> Vec<String> {
    let output = lab.docker(node, args);
    let mut names: Vec<String> = output.lines().map(str::to_owned).collect();
    names.sort();
    names
}

/// Asserts that every field of a network matches the output of `docker network inspect`.
fn assert_network_matches(network: &Network, docker: &Value) {
    assert_eq!(network.id.as_str(), text(&docker["Id"]));
    assert_eq!(&*network.name, text(&docker["Name"]));
    assert_eq!(
        (&*network.driver, &*network.scope),
        (text(&docker["Driver"]), text(&docker["Scope"]))
    );
    let flags = [network.internal, network.attachable, network.ingress, network.ipv6];
    let expected = ["Internal", "Attachable", "Ingress", "EnableIPv6"].map(|f| docker[f] == true);
    assert_eq!(flags, expected, "{}", network.name);
    // A node that is attached to a network reports when it created its local copy, which happens
    // when the first task starts there.
    let created = Timestamp::parse(text(&docker["Created"]));
    assert!(
        network.created.is_some() && network.created <= created,
        "{}: {:?} {created:?}",
        network.name,
        network.created
    );
    assert_eq!(owned(&network.labels), pairs(&docker["Labels"]));
    assert_eq!(owned(&network.options), pairs(&docker["Options"]), "{}", network.name);
    let subnets: Vec<(&str, &str, &str)> =
        network.subnets.iter().map(|s| (&*s.subnet, &*s.gateway, &*s.range)).collect();
    let expected: Vec<(&str, &str, &str)> = docker["IPAM"]["Config"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|c| (text(&c["Subnet"]), text(&c["Gateway"]), text(&c["IPRange"])))
        .collect();
    assert_eq!(subnets, expected, "{}", network.name);
}

/// Deploys [`STACK`] as `shop`.
fn deploy_stack(lab: &Lab) {
    for (name, content) in [("stack.yml", STACK), ("key.txt", "honey"), ("conf.txt", "hive=1\n")] {
        std::fs::write(lab.path(name), content).unwrap();
    }
    let file = lab.path("stack.yml").display().to_string();
    lab.docker(1, &["stack", "deploy", "--resolve-image", "never", "-c", &file, "shop"]);
}

/// Every kind of object matches `docker inspect` on each of the three managers' engines.
pub fn match_docker_inspect(lab: &Lab) {
    deploy_stack(lab);
    lab.service("onhost", 1, &["--network", "host"]);
    let key = lab.path("key.txt").display().to_string();
    lab.docker(1, &["secret", "create", "--label", "team=hive", "loose", &key]);
    let options = ["--opt", "encrypted", "--internal", "--subnet", "10.201.0.0/24"];
    let range = ["--ip-range", "10.201.0.64/28", "--gateway", "10.201.0.1", "--label", "a=b"];
    let network = ["network", "create", "-d", "overlay"];
    lab.docker(1, &[&network[..], &options, &range, &["vault"]].concat());
    for name in ["shop_web", "shop_api"] {
        lab.wait_for_replicas(name, "2");
    }
    for node in 1..=3 {
        let store = store(lab, node);
        let list_args = ["network", "ls", "--filter", "scope=swarm", "--format", "{{.Name}}"];
        let mut actual: Vec<String> = store.networks().map(|n| n.name.to_string()).collect();
        actual.sort();
        assert_eq!(actual, names(lab, node, &list_args), "node {node}");
        for network in store.networks() {
            assert_network_matches(network, &inspect(lab, node, "network", network.id.as_str()));
        }
        let vault = store.networks().find(|n| &*n.name == "vault").unwrap();
        assert!(vault.is_encrypted() && vault.internal && vault.address_capacity() == Some(16));

        let mut actual: Vec<String> = store.secrets().map(|s| s.name.to_string()).collect();
        actual.sort();
        assert_eq!(actual, names(lab, node, &["secret", "ls", "--format", "{{.Name}}"]));
        for secret in store.secrets() {
            let docker = inspect(lab, node, "secret", secret.id.as_str());
            assert_eq!(&*secret.name, text(&docker["Spec"]["Name"]));
            assert_eq!(Some(secret.version), docker["Version"]["Index"].as_u64());
            assert_eq!(owned(&secret.labels), pairs(&docker["Spec"]["Labels"]));
            assert_eq!(secret.created, Timestamp::parse(text(&docker["CreatedAt"])));
            assert_eq!(secret.updated, Timestamp::parse(text(&docker["UpdatedAt"])));
        }
        for config in store.configs() {
            let docker = inspect(lab, node, "config", config.id.as_str());
            assert_eq!(&*config.name, text(&docker["Spec"]["Name"]));
            assert_eq!(Some(config.version), docker["Version"]["Index"].as_u64());
            assert_eq!(owned(&config.labels), pairs(&docker["Spec"]["Labels"]));
            assert_eq!(config.created, Timestamp::parse(text(&docker["CreatedAt"])));
            assert_eq!(config.updated, Timestamp::parse(text(&docker["UpdatedAt"])));
            assert_eq!(config.size, "hive=1\n".len() as u64);
        }

        // Predefined networks are not listed, but they must not be reported as missing.
        let onhost = store.service_by_name("onhost").unwrap();
        let host =
            store.network(onhost.networks[0].as_str()).expect("the host network should be loaded");
        assert!(host.is_predefined() && &*host.name == "host", "node {node}: {host:?}");
        assert_eq!(store.absent_since(StatePart::Networks, host.id.as_str()), None);

        // Service and task addresses match Docker's.
        let web = store.service_by_name("shop_web").unwrap();
        let docker = inspect(lab, node, "service", "shop_web");
        let vips: Vec<(&str, &str)> = web.vips.iter().map(|(n, a)| (n.as_str(), &**a)).collect();
        let expected: Vec<(&str, &str)> = docker["Endpoint"]["VirtualIPs"]
            .as_array()
            .into_iter()
            .flatten()
            .map(|v| (text(&v["NetworkID"]), text(&v["Addr"])))
            .collect();
        assert!(vips == expected && !vips.is_empty(), "{vips:?} {expected:?}");
        for task in store.tasks_of(&web.id).filter(|t| !t.state.is_terminal()) {
            let format = "{{range .NetworksAttachments}}{{range .Addresses}}{{.}} {{end}}{{end}}";
            let args = ["inspect", "--type", "task", "--format", format, task.id.as_str()];
            let expected = lab.docker(node, &args);
            let actual: Vec<String> =
                task.held_addresses().iter().map(|a| format!("{}/24", a.address)).collect();
            assert_eq!(actual.join(" "), expected.trim());
        }
        let back = store.networks().find(|n| &*n.name == "shop_back").unwrap();
        let attached_services: Vec<&str> = (store.relations().on_network(&back.id).iter())
            .map(|id| &*store.service(id).unwrap().name)
            .collect();
        assert_eq!(attached_services, ["shop_api", "shop_web"]);

        // The model places the volume on exactly the nodes whose engines have it.
        let volume = store.relations().volume("shop_data").expect("the volume should be mounted");
        let actual: Vec<&str> =
            store.nodes_with_volume(volume).into_iter().map(|id| store.hostname(id)).collect();
        let has_volume = |node: &u32| {
            lab.try_docker(*node, &["volume", "inspect", "shop_data"]).status.success()
        };
        let expected: Vec<String> =
            (1..=5).filter(has_volume).map(|n| format!("node{n}")).collect();
        assert_eq!(actual, expected);
    }
    let (code, json) = skep(&["-H", &lab.endpoint(2), "snapshot", "--json"]);
    let json: Value = serde_json::from_str(&json).expect("JSON");
    let shop = &json["clusters"][0]["stacks"][0];
    let counts = ["services", "converged", "running", "desired"].map(|f| shop[f].as_u64());
    assert_eq!(
        (code, text(&shop["name"]), counts),
        (0, "shop", [Some(2), Some(2), Some(4), Some(4)])
    );
    let (_, expected) = skep(&["-H", &lab.endpoint(1), "snapshot", "--json"]);
    for rule in ["network-gone", "secret-gone", "config-gone", "secret-unused", "network-full"] {
        assert!(!expected.contains(rule), "{rule}: {expected}");
    }
}

/// The engine refuses to remove an object that is in use.
pub fn cannot_be_removed_while_in_use(lab: &Lab) {
    deploy_stack(lab);
    for (kind, name, expected) in [
        ("network", "shop_back", "in use"),
        ("secret", "shop_key", "is in use by the following service"),
        ("config", "shop_conf", "is in use by the following service"),
    ] {
        let out = lab.try_docker(2, &[kind, "rm", name]);
        let err = String::from_utf8_lossy(&out.stderr).into_owned();
        assert!(!out.status.success() && err.contains(expected), "{kind}: {err}");
    }
}

/// An exhausted network is reported with an exact count of its addresses.
pub fn full_network_is_reported(lab: &Lab) {
    lab.docker(1, &["network", "create", "-d", "overlay", "--subnet", "10.202.0.0/28", "tiny"]);
    lab.service("crowd", 4, &["--network", "tiny"]);
    lab.docker(1, &["service", "scale", "--detach", "crowd=13"]);
    let tiny = |store: &Store| store.networks().find(|n| &*n.name == "tiny").cloned().unwrap();
    let mut last = store(lab, 1);
    wait(Duration::from_secs(60), "all addresses are allocated", || {
        last = store(lab, 1);
        let usage = last.address_usage(&tiny(&last));
        Some(usage.used()) == usage.capacity && usage.tasks > 4
    });
    let crowd = last.service_by_name("crowd").unwrap();
    let waiting = last.tasks_of(&crowd.id).filter(|t| t.is_wanted() && t.attachments.is_empty());
    assert!(waiting.count() > 0, "some tasks should be waiting for an address");
    let (_, output) = skep(&["-H", &lab.endpoint(3), "snapshot", "--json"]);
    assert!(output.contains("network tiny: 13 of 13 addresses are in use"), "{output}");
    lab.docker(1, &["service", "rm", "crowd"]);
    wait(Duration::from_secs(60), "the network can be removed", || {
        lab.try_docker(1, &["network", "rm", "tiny"]).status.success()
    });
}

/// A headless session and the model that it updates.
struct HeadlessSession {
    sessions: Sessions,
    store: Store,
}

impl HeadlessSession {
    fn start(lab: &Lab, node: u32) -> Self {
        let grant = write_grant(ClusterNo(0), true, false);
        let audit = state_home().join("objects.jsonl");
        let config = SessionConfig {
            credentials: Default::default(),
            tag_source: Default::default(),
            configured: Default::default(),
            uncompared: Vec::new(),
            budget: Budget::default(),
            nodes: NodeSettings::default(),
            managers: vec![connector(lab, node)],
            allow_multiple_swarms: false,
            shell: None,
            grant,
            history: History {
                timeline: None,
                audit,
                versions: SpecHistory::default(),
                retention: skep::state::Retention::default(),
            },
            user: "tester".into(),
        };
        Self { sessions: Sessions::start(vec![config], Vec::new()), store: Store::default() }
    }

    /// Applies session events until the model satisfies `condition`.
    async fn wait_until(&mut self, description: &str, condition: impl Fn(&Store) -> bool) {
        while !condition(&self.store) {
            let event = tokio::time::timeout(Duration::from_secs(20), self.sessions.events.recv());
            let event =
                event.await.unwrap_or_else(|_| panic!("timed out waiting until {description}"));
            if let Some(SessionEvent::Cluster(_, Event::Update(_, deltas, at))) = event {
                for delta in deltas {
                    self.store.apply(delta, at);
                }
            }
        }
    }
}

/// Objects created or removed through another manager show up in the model within a second.
pub fn changes_appear(lab: &Lab) {
    let file = lab.path("key.pub").display().to_string();
    let runtime = runtime();
    runtime.block_on(async {
        let mut skep = HeadlessSession::start(lab, 3);
        let is_fully_loaded = |store: &Store| {
            store.is_loaded()
                && [StatePart::Networks, StatePart::Secrets, StatePart::Configs]
                    .iter()
                    .all(|p| store.has_list(*p))
        };
        skep.wait_until("all lists are loaded", is_fully_loaded).await;
        // A list that was just loaded may not be reloaded for up to two seconds.
        tokio::time::sleep(Duration::from_secs(2)).await;
        let exists = |kind: &'static str| {
            move |store: &Store| match kind {
                "secret" => store.secrets().any(|s| &*s.name == "fresh"),
                "config" => store.configs().any(|c| &*c.name == "fresh"),
                _ => store.networks().any(|n| &*n.name == "fresh"),
            }
        };
        for (kind, create_args) in [
            ("secret", vec!["create", "fresh", &file]),
            ("config", vec!["create", "fresh", &file]),
            ("network", vec!["create", "-d", "overlay", "fresh"]),
        ] {
            let started_at = Instant::now();
            lab.docker(1, &[&[kind], &create_args[..]].concat());
            skep.wait_until(&format!("the {kind} is created"), exists(kind)).await;
            crate::report_time("object change", started_at.elapsed());
            let started_at = Instant::now();
            lab.docker(2, &[kind, "rm", "fresh"]);
            let still_exists = exists(kind);
            skep.wait_until(&format!("the {kind} is removed"), |s| !still_exists(s)).await;
            crate::report_time("object change", started_at.elapsed());
        }
        // A manager that ran a task on a network still lists it briefly after its removal.
        lab.docker(1, &["network", "create", "-d", "overlay", "fresh"]);
        let command = ["lab/app:1.0", "sleep", "1000"];
        let joined = ["service", "create", "-d", "-q", "--mode", "global", "--network", "fresh"];
        lab.docker(1, &[&joined[..], &["--name", "joined"], &command].concat());
        skep.wait_until("the tasks are running", |store| {
            let id = store.service_by_name("joined").map(|service| &service.id);
            id.is_some_and(|id| {
                store.tasks_of(id).filter(|task| store.is_running(task)).count() >= 3
            })
        })
        .await;
        lab.docker(1, &["service", "rm", "joined"]);
        wait(Duration::from_secs(60), "the network can be removed", || {
            lab.try_docker(1, &["network", "rm", "fresh"]).status.success()
        });
        let started_at = Instant::now();
        skep.wait_until("the network is gone", |store| !exists("network")(store)).await;
        crate::report_time("object change", started_at.elapsed());
    });
}
