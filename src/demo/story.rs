//! The demo scenarios: a scripted story of deploys and failures, a calm Swarm, and generated
//! Swarms of any size.

use base64::Engine as _;
use std::time::Duration;

use serde_json::{Value, json};

use super::{
    INCIDENTS, Options, STORY, StartError,
    containers::stats::{LEAK_KILLED_AT, kill_leaking_task},
    generated::generate_swarm,
    objects::ObjectKind,
    outage,
    sim::{ImageBehavior, Nanos, SECOND, Sim, SimNode, SimState},
};

pub(super) const DAY: Nanos = 86_400 * SECOND;
/// The time in the story at which the bad update is rolled back, unless the user has fixed it.
const AUTO_ROLLBACK_AT: Nanos = 300 * SECOND;
/// The time between the last incident and the next run of the story.
const CALM_PERIOD: Nanos = 60 * SECOND;
const TRAEFIK_IMAGE: &str = "traefik:v3.7";

/// Builds the Swarm to serve.
///
/// # Errors
/// Fails if the scenario is unknown.
pub(super) fn build(options: &Options) -> Result<Sim, StartError> {
    build_in_the_past(options, Duration::ZERO)
}

/// Builds the Swarm as it was `lead_time` ago. The caller advances it to the present.
///
/// # Errors
/// Fails if the scenario is unknown.
pub(super) fn build_in_the_past(options: &Options, lead_time: Duration) -> Result<Sim, StartError> {
    let now = i64::try_from((jiff::Timestamp::now() - lead_time).as_nanosecond()).unwrap_or(0);
    let mut sim = Sim::new(now, options.seed);
    match (options.size, options.scenario.as_str()) {
        (Some(size), _) => generate_swarm(&mut sim, size),
        (None, STORY) => {
            sim.now -= outage::LEAD_TIME;
            build_shop(&mut sim);
            add_routes(&mut sim);
            outage::start(&mut sim);
            schedule_story(&mut sim);
        }
        (None, INCIDENTS) => {
            build_shop(&mut sim);
            add_routes(&mut sim);
            schedule_story(&mut sim);
        }
        (None, "calm") => build_shop(&mut sim),
        (None, "no-ssh") => {
            build_shop(&mut sim);
            sim.nodes.values_mut().for_each(|node| node.rejects_ssh = true);
        }
        (None, "stall") => {
            build_shop(&mut sim);
            sim.stalled_at = Some(now - 200 * SECOND);
        }
        (None, other) => {
            return Err(StartError::UnknownScenario(other.to_owned()));
        }
    }
    Ok(sim)
}

impl Sim {
    pub fn add_node(&mut self, name: &str, addr: &str, manager: bool, leader: bool, labels: Value) {
        let id = self.id();
        let version = self.next_version();
        let role = if manager { "manager" } else { "worker" };
        let node = SimNode {
            id: id.clone(),
            version,
            created: self.now - 90 * DAY,
            updated: self.now - 12 * DAY,
            hostname: name.into(),
            rejects_ssh: false,
            addr: addr.into(),
            manager,
            leader,
            engine: "28.5.2".into(),
            nano_cpus: 4_000_000_000,
            memory: 8 << 30,
            up: true,
            spec: json!({ "Labels": labels, "Role": role, "Availability": "active" }),
            images: std::collections::HashSet::new(),
        };
        self.node_ids.push(id.clone());
        self.nodes.insert(id, node);
    }

    /// Adds a service whose tasks have run for `age`.
    pub fn add_service(&mut self, spec: Value, age: Nanos) -> String {
        let id = self.insert_service(spec, self.now - age.max(60 * DAY), self.now - age);
        self.run_missing_tasks(&id, age);
        id
    }

    /// Creates the tasks that a service lacks, as if they had run for `age`.
    pub fn run_missing_tasks(&mut self, id: &str, age: Nanos) {
        // Repeat, because a job creates its next tasks only after earlier ones complete.
        for _ in 0..3 {
            self.dirty.insert(id.to_owned());
            self.reconcile();
            self.start_tasks(id, age);
        }
    }

    /// Moves a service's new tasks into the state that they would have reached by now.
    fn start_tasks(&mut self, id: &str, age: Nanos) {
        let numbers = self.services[id].tasks.clone();
        let job = super::orchestrator::mode_of(&self.services[id].spec).ends_with("Job");
        let nodes: Vec<String> = self
            .nodes
            .values()
            .filter(|n| self.is_eligible(&self.services[id], n))
            .map(|n| n.id.clone())
            .collect();
        for (i, number) in numbers.into_iter().enumerate() {
            let container = self.new_container_id();
            let at = self.now - age + (i as i64 % 60) * SECOND / 3;
            if nodes.is_empty() {
                continue;
            }
            // Start each service on a different node to spread the load.
            let node_id = nodes[(i + self.services.len()) % nodes.len()].clone();
            let Some(task) = self.tasks.get_mut(&number).filter(|t| t.state == SimState::New)
            else {
                continue;
            };
            let node_id = task.node.get_or_insert(node_id).clone();
            task.state = if job { SimState::Complete } else { SimState::Running };
            task.desired = if job { SimState::Shutdown } else { SimState::Running };
            task.message = if job { "finished" } else { "started" };
            task.created = at - SECOND;
            task.updated = at;
            task.since = at;
            task.started = at;
            task.container = Some(container);
            let image = task.image.clone();
            if let Some(node) = self.nodes.get_mut(&node_id) {
                node.images.insert(image);
            }
        }
    }

    pub fn set_image(&mut self, name: &str, image: &str, is_rollback: bool) {
        let Some(service) = self.find_service(name) else { return };
        let id = service.id.clone();
        let mut spec = service.spec.clone();
        spec["TaskTemplate"]["ContainerSpec"]["Image"] = image.into();
        self.update_service(&id, spec, is_rollback);
    }
}

/// The parameters from which [`spec`] builds a service spec.
pub(super) struct ServiceParams<'a> {
    pub stack: &'a str,
    pub name: &'a str,
    pub image: &'a str,
    pub mode: Value,
    pub port: Option<(u32, u32)>,
    pub env: &'a [&'a str],
    pub constraints: &'a [&'a str],
    pub memory: i64,
    pub networks: &'a [&'a str],
    pub secrets: &'a [&'a str],
    pub configs: &'a [&'a str],
    /// Volumes as (name, mount path) pairs.
    pub volumes: &'a [(&'a str, &'a str)],
}

/// Defaults for a service with no ports, constraints or attached resources.
pub(super) const DEFAULT_PARAMS: ServiceParams<'_> = ServiceParams {
    stack: "",
    name: "",
    image: "",
    mode: Value::Null,
    port: None,
    env: &[],
    constraints: &[],
    memory: 64 << 20,
    networks: &[],
    secrets: &[],
    configs: &[],
    volumes: &[],
};

/// Builds a service spec in API format.
pub(super) fn spec(sim: &Sim, params: &ServiceParams<'_>) -> Value {
    let name = if params.stack.is_empty() {
        params.name.to_owned()
    } else {
        format!("{}_{}", params.stack, params.name)
    };
    let mut labels = json!({});
    if !params.stack.is_empty() {
        labels["com.docker.stack.namespace"] = params.stack.into();
        labels["com.docker.stack.image"] = params.image.into();
    }
    let mut spec = json!({
        "Name": name,
        "Labels": labels,
        "TaskTemplate": {
            "ContainerSpec": { "Image": params.image, "Env": params.env, "Init": false, "Isolation": "default" },
            "Resources": {
                "Limits": { "MemoryBytes": params.memory },
                "Reservations": { "NanoCPUs": 250_000_000, "MemoryBytes": params.memory / 2 },
            },
            "RestartPolicy": { "Condition": "any", "Delay": 4_000_000_000_i64, "MaxAttempts": 0 },
            "Placement": { "Constraints": params.constraints },
            "Networks": params.networks.iter()
                .map(|name| json!({ "Target": sim.object_id_by_name(ObjectKind::Network, name), "Aliases": [params.name] }))
                .collect::<Vec<_>>(),
            "ForceUpdate": 0,
            "Runtime": "container",
        },
        "Mode": params.mode,
        "UpdateConfig": { "Parallelism": 1, "Delay": 2_000_000_000_i64, "FailureAction": "pause",
            "Monitor": 4_000_000_000_i64, "MaxFailureRatio": 0, "Order": "stop-first" },
        "RollbackConfig": { "Parallelism": 1, "FailureAction": "pause", "Monitor": 2_000_000_000_i64,
            "MaxFailureRatio": 0, "Order": "stop-first" },
        "EndpointSpec": { "Mode": "vip" },
    });
    let container = &mut spec["TaskTemplate"]["ContainerSpec"];
    if !params.stack.is_empty() {
        container["Labels"] = json!({ "com.docker.stack.namespace": params.stack });
    }
    let file = |name: &str| json!({ "Name": name, "UID": "0", "GID": "0", "Mode": 292 });
    let references = |kind, names: &[&str], key: &str| -> Vec<Value> {
        let to_json = |name: &&str| json!({ "File": file(name), format!("{key}ID"): sim.object_id_by_name(kind, name), format!("{key}Name"): name });
        names.iter().map(to_json).collect()
    };
    if !params.secrets.is_empty() {
        container["Secrets"] = references(ObjectKind::Secret, params.secrets, "Secret").into();
    }
    if !params.configs.is_empty() {
        container["Configs"] = references(ObjectKind::Config, params.configs, "Config").into();
    }
    if !params.volumes.is_empty() {
        let to_json =
            |(name, at): &(&str, &str)| json!({ "Type": "volume", "Source": name, "Target": at });
        container["Mounts"] = params.volumes.iter().map(to_json).collect();
    }
    if let Some((published, target)) = params.port {
        spec["EndpointSpec"]["Ports"] = json!([
            { "Protocol": "tcp", "TargetPort": target, "PublishedPort": published, "PublishMode": "ingress" }
        ]);
    }
    spec
}

/// Creates the networks, secrets and configs of the demo shop.
fn add_shop_resources(sim: &mut Sim) {
    let created = sim.now - 90 * DAY;
    let ingress = json!([{ "Subnet": "10.0.0.0/24", "Gateway": "10.0.0.1" }]);
    sim.add_network(
        &json!({ "Name": "ingress", "Ingress": true, "IPAM": { "Config": ingress } }),
        created,
    );
    let labels = |stack: &str| json!({ "com.docker.stack.namespace": stack });
    for (stack, name, options) in [
        ("shop", "shop_net", json!({})),
        ("edge", "edge_public", json!({ "Attachable": true })),
        ("mon", "mon_net", json!({ "Options": { "encrypted": "" } })),
    ] {
        let mut request = options;
        request["Name"] = name.into();
        request["Labels"] = labels(stack);
        sim.add_network(&request, created);
    }
    sim.add_local_networks(created);
    for (stack, name, age) in
        [("shop", "shop_db_password", 90), ("edge", "edge_tls-1", 90), ("edge", "edge_tls-2", 20)]
    {
        let spec = json!({ "Name": name, "Labels": labels(stack) });
        let at = sim.now - age * DAY;
        sim.add_object(ObjectKind::Secret, &spec, at);
    }
    for (stack, name, age, content) in [
        ("shop", "shop_proxy_conf-1", 90, "listen 8080;\nkeepalive 30s;\nupstream shop_web;\n"),
        ("shop", "shop_proxy_conf-2", 20, "listen 8080;\nkeepalive 75s;\nupstream shop_web;\n"),
        ("mon", "mon_agent_conf", 90, "interval: 10s\n"),
    ] {
        let data = base64::engine::general_purpose::STANDARD.encode(content);
        let spec = json!({ "Name": name, "Labels": labels(stack), "Data": data });
        sim.add_object(ObjectKind::Config, &spec, sim.now - age * DAY);
    }
}

/// Creates a small, healthy web shop on three managers and three workers.
fn build_shop(sim: &mut Sim) {
    for (i, name) in ["mgr-1", "mgr-2", "mgr-3"].into_iter().enumerate() {
        sim.add_node(name, &format!("10.0.8.{}", i + 1), true, i == 0, json!({}));
    }
    for (i, name) in ["node-4", "node-5", "node-6"].into_iter().enumerate() {
        let disk = if i == 2 { json!({ "disk": "ssd" }) } else { json!({}) };
        sim.add_node(name, &format!("10.0.8.{}", i + 4), false, false, disk);
    }
    add_shop_resources(sim);
    let replicated = |n: u64| json!({ "Replicated": { "Replicas": n } });
    let mib = 1 << 20;
    let services = [
        ServiceParams {
            stack: "shop",
            name: "web",
            image: "shop/web:2.2",
            mode: replicated(4),
            port: Some((80, 8080)),
            env: &["THEME=honey"],
            memory: 128 * mib,
            networks: &["shop_net", "edge_public"],
            configs: &["shop_proxy_conf-2"],
            ..DEFAULT_PARAMS
        },
        ServiceParams {
            stack: "shop",
            name: "api",
            image: "shop/api:1.8",
            mode: replicated(3),
            port: Some((8081, 8080)),
            env: &["LOG_LEVEL=info", "DB_PASSWORD=correct horse"],
            memory: 256 * mib,
            networks: &["shop_net"],
            secrets: &["shop_db_password"],
            ..DEFAULT_PARAMS
        },
        ServiceParams {
            stack: "shop",
            name: "worker",
            image: "shop/worker:3.1",
            mode: replicated(2),
            env: &["QUEUE=orders"],
            memory: 128 * mib,
            networks: &["shop_net"],
            secrets: &["shop_db_password"],
            ..DEFAULT_PARAMS
        },
        ServiceParams {
            stack: "shop",
            name: "db",
            image: "postgres:16",
            mode: replicated(1),
            env: &["POSTGRES_PASSWORD_FILE=/run/secrets/shop_db_password"],
            constraints: &["node.hostname==node-6"],
            memory: 1024 * mib,
            networks: &["shop_net"],
            secrets: &["shop_db_password"],
            volumes: &[("shop_db_data", "/var/lib/postgresql/data")],
            ..DEFAULT_PARAMS
        },
        ServiceParams {
            stack: "edge",
            name: "proxy",
            image: "edge/proxy:1.27",
            mode: json!({ "Global": {} }),
            port: Some((443, 8443)),
            constraints: &["node.role==manager"],
            networks: &["edge_public"],
            secrets: &["edge_tls-2"],
            ..DEFAULT_PARAMS
        },
        ServiceParams {
            stack: "mon",
            name: "agent",
            image: "mon/agent:0.9",
            mode: json!({ "Global": {} }),
            networks: &["mon_net"],
            configs: &["mon_agent_conf"],
            volumes: &[("mon_agent_state", "/var/lib/agent")],
            ..DEFAULT_PARAMS
        },
        ServiceParams {
            name: "backup",
            image: "tools/backup:5",
            mode: json!({ "ReplicatedJob": { "MaxConcurrent": 1, "TotalCompletions": 3 } }),
            env: &["TARGET=s3://hive"],
            networks: &["host"],
            ..DEFAULT_PARAMS
        },
    ];
    for (i, params) in services.iter().enumerate() {
        let age = [12 * DAY, 3 * DAY, 40 * DAY, 40 * DAY, 40 * DAY, 20 * DAY, DAY / 4][i];
        let spec = spec(sim, params);
        sim.add_service(spec, age);
    }
    sim.image_behaviors.insert("tools/backup:5".into(), ImageBehavior::Exit(20 * SECOND, 0));
}

fn add_route_labels(spec: &mut Value, name: &str) {
    for (key, value) in [
        ("enable".to_owned(), "true".to_owned()),
        ("swarm.network".to_owned(), "edge_public".to_owned()),
        (format!("http.routers.{name}.rule"), format!("Host(`{name}.example`)")),
        (format!("http.services.{name}.loadbalancer.server.port"), "8080".to_owned()),
    ] {
        spec["Labels"][format!("traefik.{key}")] = value.into();
    }
}

/// Gives the blog a route that can't work, because the blog and Traefik share no network.
pub(super) fn publish_blog(sim: &mut Sim) {
    let Some(blog) = sim.find_service("shop_blog") else { return };
    let id = blog.id.clone();
    let mut spec = blog.spec.clone();
    add_route_labels(&mut spec, "blog");
    if spec != blog.spec {
        sim.update_service(&id, spec, false);
    }
}

/// Puts Traefik in front of the shop, and adds a blog and a cache.
fn add_routes(sim: &mut Sim) {
    let edit = |sim: &mut Sim, name: &str, change: &dyn Fn(&mut Value)| {
        let Some(service) = sim.find_service(name) else { return };
        let id = service.id.clone();
        let mut spec = service.spec.clone();
        let age = sim.now - service.updated;
        change(&mut spec);
        sim.remove_service(&id);
        sim.add_service(spec, age);
    };
    edit(sim, "edge_proxy", &|spec| {
        spec["Labels"]["com.docker.stack.image"] = TRAEFIK_IMAGE.into();
        let container = &mut spec["TaskTemplate"]["ContainerSpec"];
        container["Image"] = TRAEFIK_IMAGE.into();
        container["Args"] = json!([
            "--providers.swarm.exposedByDefault=false",
            "--entryPoints.websecure.address=:8443",
            "--entryPoints.websecure.http.tls=true",
        ]);
        let socket = "/var/run/docker.sock";
        container["Mounts"] =
            json!([{ "Type": "bind", "Source": socket, "Target": socket, "ReadOnly": true }]);
    });
    edit(sim, "shop_web", &|spec| {
        add_route_labels(spec, "shop");
        spec["TaskTemplate"]["ContainerSpec"]["Env"] =
            json!(["THEME=honey", "API_URL=http://api:8080"]);
    });
    let mode = json!({ "Replicated": { "Replicas": 1 } });
    let params = ServiceParams {
        stack: "shop",
        name: "blog",
        image: "shop/blog:1.4",
        mode,
        env: &["DB_HOST=db"],
        networks: &["shop_net"],
        ..DEFAULT_PARAMS
    };
    sim.add_service(spec(sim, &params), DAY / 24);
    let cache = ServiceParams { name: "cache", image: "redis:7", env: &[], ..params };
    sim.add_service(spec(sim, &cache), 40 * DAY);
}

/// Schedules the incidents that follow the opening outage.
///
/// They are a broken route, a successful deploy, a bad image that pauses an update, a crash loop, a
/// release that stays up but logs errors, a node that goes down and comes back, and a memory leak.
/// Everything then recovers and the story repeats.
fn schedule_story(sim: &mut Sim) {
    for image in ["shop/api:1.9", "shop/api:1.10"] {
        sim.image_behaviors.insert(image.into(), ImageBehavior::NeedsEnv("PAYMENT_URL"));
    }
    sim.story = vec![
        (0, outage::wait_for_recovery),
        (0, publish_blog),
        (3 * SECOND, |sim| {
            let image = if image_of(sim, "shop_web") == "shop/web:2.2" {
                "shop/web:2.3"
            } else {
                "shop/web:2.2"
            };
            sim.set_image("shop_web", image, false);
        }),
        (8 * SECOND, |sim| sim.set_image("shop_api", "shop/api:1.9", false)),
        (16 * SECOND, |sim| {
            sim.image_behaviors
                .insert("shop/worker:3.1".into(), ImageBehavior::Exit(2 * SECOND, 1));
            let running: Vec<u64> = sim
                .find_service("shop_worker")
                .map(|s| s.tasks.clone())
                .unwrap_or_default()
                .into_iter()
                .filter(|n| sim.tasks[n].state == SimState::Running)
                .collect();
            for number in running {
                sim.fail(number, SimState::Failed, 1, "task: non-zero exit (1)");
            }
        }),
        (30 * SECOND, |sim| {
            if image_of(sim, "shop_blog") == "shop/blog:1.4" {
                sim.set_image("shop_blog", "shop/blog:1.5", false);
            }
        }),
        (40 * SECOND, |sim| sim.set_node_up("node-5", false)),
        (80 * SECOND, |sim| sim.set_node_up("node-5", true)),
        (100 * SECOND, |sim| {
            sim.image_behaviors.remove("shop/worker:3.1");
        }),
        (LEAK_KILLED_AT, kill_leaking_task),
        (LEAK_KILLED_AT, wait_for_fix),
    ];
}

/// Repeats until the user has fixed `shop_api`, or rolls it back at [`AUTO_ROLLBACK_AT`].
fn wait_for_fix(sim: &mut Sim) {
    let at = sim.now - sim.story_started_at;
    if is_api_crashing(sim) {
        if at < AUTO_ROLLBACK_AT {
            sim.story_next -= 1;
            return;
        }
        sim.set_image("shop_api", "shop/api:1.8", true);
    }
    if image_of(sim, "shop_blog") == "shop/blog:1.5" {
        sim.set_image("shop_blog", "shop/blog:1.4", false);
    }
    sim.story_length = at + CALM_PERIOD;
}

pub(super) fn is_api_crashing(sim: &Sim) -> bool {
    let api = sim.find_service("shop_api");
    let behavior = api.map(|api| sim.behavior_of(api.image(), &api.template));
    matches!(behavior, Some(ImageBehavior::Exit(..)))
}

fn image_of(sim: &Sim, name: &str) -> String {
    sim.find_service(name).map_or(String::new(), |s| s.image().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Faults;

    fn story_after(secs: u64) -> Sim {
        let options = Options {
            scenario: "incidents".into(),
            size: None,
            seed: 1,
            faults: Faults::default(),
        };
        let mut sim = build(&options).unwrap();
        advance(&mut sim, secs);
        sim
    }

    fn advance(sim: &mut Sim, secs: u64) {
        (0..secs).for_each(|_| sim.advance(Duration::from_secs(1)));
    }

    fn edit_api(sim: &mut Sim, change: impl Fn(&mut Value)) {
        let api = sim.find_service("shop_api").unwrap();
        let id = api.id.clone();
        let mut spec = api.spec.clone();
        change(&mut spec);
        sim.update_service(&id, spec, false);
    }

    /// Returns the images of the tasks of `shop_api` that have run for at least ten seconds.
    fn stable_api_images(sim: &Sim) -> Vec<&str> {
        let tasks = sim.find_service("shop_api").unwrap().tasks.iter().map(|n| &sim.tasks[n]);
        let stable =
            tasks.filter(|t| t.state == SimState::Running && sim.now - t.started >= 10 * SECOND);
        stable.map(|task| task.image.as_str()).collect()
    }

    #[test]
    fn unfixed_update_is_rolled_back_after_five_minutes() {
        let mut sim = story_after(30);
        // After this change, the previous spec has the bad image too.
        edit_api(&mut sim, |spec| spec["Mode"]["Replicated"]["Replicas"] = 4.into());
        advance(&mut sim, 265);
        assert_eq!(image_of(&sim, "shop_api"), "shop/api:1.9");
        advance(&mut sim, 55);
        assert_eq!(stable_api_images(&sim), ["shop/api:1.8"; 4]);
    }

    #[test]
    fn late_fix_is_followed_by_calm_period_before_story_repeats() {
        let mut sim = story_after(280);
        sim.set_image("shop_api", "shop/api:1.8", true);
        let previous = sim.find_service("shop_api").unwrap().previous.clone();
        advance(&mut sim, 60);
        assert_eq!(sim.find_service("shop_api").unwrap().previous, previous);
        assert_eq!(stable_api_images(&sim), ["shop/api:1.8"; 3]);
        advance(&mut sim, 10);
        assert_eq!(image_of(&sim, "shop_api"), "shop/api:1.9");
    }

    #[test]
    fn update_fixed_with_missing_variable_is_not_rolled_back() {
        let mut sim = story_after(30);
        edit_api(&mut sim, |spec| {
            spec["TaskTemplate"]["ContainerSpec"]["Env"] = json!(["PAYMENT_URL=http://pay"]);
        });
        advance(&mut sim, 310);
        assert_eq!(stable_api_images(&sim), ["shop/api:1.9"; 3]);
    }
}
