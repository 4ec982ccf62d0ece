//! Runs the `docker` command shown in a plan with the real docker CLI, and checks that it has the
//! same effect as the plan.

use serde_json::{Value, json};
use skep::{
    action::plan::{Change, Document, Plan},
    cluster::{Store, grant::ClusterNo},
};

use super::{docker_cli::have_docker, host, run, serve};

async fn docker(host: &str, args: &str) -> String {
    let line = format!("docker -H {host} {args}");
    let (code, out, err) = run("sh", &["-c", &line]).await;
    assert_eq!(code, 0, "{line}: {err}{out}");
    out.trim().to_owned()
}

async fn inspect(host: &str) -> Value {
    let output = docker(host, "service inspect flags").await;
    serde_json::from_str::<Value>(&output).unwrap()[0].clone()
}

/// Removes empty and zero values and sorts arrays, so that equivalent specs compare equal.
fn normalize(value: &mut Value) {
    match value {
        Value::Object(map) => {
            map.values_mut().for_each(normalize);
            let is_set = |v: &Value| match v {
                Value::Null => false,
                Value::Bool(enabled) => *enabled,
                Value::Number(n) => n.as_f64() != Some(0.0),
                Value::String(s) => !s.is_empty(),
                Value::Array(a) => !a.is_empty(),
                Value::Object(o) => !o.is_empty(),
            };
            map.retain(|_, v| is_set(v));
        }
        Value::Array(items) => {
            items.iter_mut().for_each(normalize);
            items.sort_by_key(ToString::to_string);
        }
        _ => {}
    }
}

/// Returns the normalized spec with the engine's defaults filled in.
fn effective_spec(spec: &Value) -> Value {
    const SECOND: u64 = 1_000_000_000;
    let mut spec = spec.clone();
    let defaults = |value: &mut Value, defaults: Value| {
        let Value::Object(defaults) = defaults else { return };
        for (key, default) in defaults {
            if value[&key].is_null() {
                value[&key] = default;
            }
        }
    };
    let policy = json!({ "Parallelism": 1, "Monitor": 5 * SECOND, "FailureAction": "pause", "Order": "stop-first" });
    defaults(&mut spec["UpdateConfig"], policy.clone());
    defaults(&mut spec["RollbackConfig"], policy);
    defaults(&mut spec["EndpointSpec"], json!({ "Mode": "vip" }));
    let template = &mut spec["TaskTemplate"];
    template["ForceUpdate"] = Value::Null;
    defaults(&mut template["RestartPolicy"], json!({ "Condition": "any", "Delay": 5 * SECOND }));
    defaults(
        &mut template["ContainerSpec"],
        json!({ "StopGracePeriod": 10 * SECOND, "Isolation": "default" }),
    );
    normalize(&mut spec);
    spec
}

#[tokio::test(flavor = "multi_thread")]
async fn docker_command_has_the_same_effect_as_the_plan() {
    if !have_docker().await {
        return;
    }
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    let id = |kind: &str, name: &str| format!("{kind} inspect {name} --format '{{{{.ID}}}}'");
    docker(&host, "network create -d overlay one").await;
    docker(&host, "network create -d overlay two").await;
    docker(&host, "config create conf /etc/hostname").await;
    docker(&host, "secret create key /etc/hostname").await;
    let network_one = docker(&host, &id("network", "one")).await;
    let network_two = docker(&host, &id("network", "two")).await;
    let conf = docker(&host, &id("config", "conf")).await;
    let key = docker(&host, &id("secret", "key")).await;
    docker(&host, "service create --detach --no-resolve-image --name flags app:1").await;
    let bare = inspect(&host).await["Spec"].clone();

    let mut full = bare.clone();
    full["Labels"] = json!({ "team": "a b", "x": "" });
    full["Mode"] = json!({ "Replicated": { "Replicas": 3 } });
    full["UpdateConfig"] = json!({ "Parallelism": 0, "Delay": 1_500_000_000, "Order": "start-first",
        "FailureAction": "rollback", "Monitor": 7_000_000_000_u64, "MaxFailureRatio": 0.5 });
    full["RollbackConfig"] = json!({ "Parallelism": 2, "Order": "stop-first", "FailureAction": "continue",
        "Monitor": 5_000_000_000_u64 });
    full["EndpointSpec"] = json!({ "Mode": "vip", "Ports": [
        { "Protocol": "tcp", "TargetPort": 80, "PublishedPort": 8080, "PublishMode": "ingress" },
        { "Protocol": "udp", "TargetPort": 53, "PublishedPort": 5353, "PublishMode": "host" }] });
    let file =
        |name: &str, mode: u32| json!({ "Name": name, "UID": "33", "GID": "0", "Mode": mode });
    full["TaskTemplate"] = json!({
        "ContainerSpec": {
            "Image": "app:2", "Labels": { "c": "1" }, "Args": ["serve", "--text", "it's"],
            "Command": ["/entry", "a b"], "Env": ["A=1", "B=x y"], "Dir": "/srv", "User": "www", "Hostname": "h",
            "Groups": ["7"], "ReadOnly": true, "TTY": true, "Init": true, "StopSignal": "SIGINT",
            "StopGracePeriod": 0, "OomScoreAdj": 0,
            "Hosts": ["10.0.0.1 db"], "Sysctls": { "net.core.somaxconn": "1024" },
            "Ulimits": [{ "Name": "nofile", "Soft": 10, "Hard": 20 }],
            "CapabilityAdd": ["CAP_NET_ADMIN"], "CapabilityDrop": ["CAP_CHOWN"],
            "DNSConfig": { "Nameservers": ["1.1.1.1"], "Search": ["a.b"], "Options": ["ndots:1"] },
            "Healthcheck": { "Test": ["CMD-SHELL", "test -f /ok || exit 1"], "Interval": 3_000_000_000_u64,
                "Timeout": 2_000_000_000_u64, "Retries": 4, "StartPeriod": 1_000_000_000 },
            "Mounts": [{ "Type": "volume", "Source": "data", "Target": "/data", "VolumeOptions": {
                "DriverConfig": { "Name": "local", "Options": { "o": "uid=1,gid=2", "type": "tmpfs" } } } }],
            "Secrets": [{ "SecretID": key, "SecretName": "key", "File": file("k", 0o400) }],
            "Configs": [{ "ConfigID": conf, "ConfigName": "conf", "File": file("/c", 0o444) }],
        },
        "Resources": { "Limits": { "MemoryBytes": 67_108_864, "NanoCPUs": 500_000_000, "Pids": 9 },
            "Reservations": { "MemoryBytes": 1_048_576,
                "GenericResources": [{ "DiscreteResourceSpec": { "Kind": "gpu", "Value": 2 } }] } },
        "RestartPolicy": { "Condition": "on-failure", "Delay": 0, "MaxAttempts": 3, "Window": 9_000_000_000_u64 },
        "Placement": { "Constraints": ["node.role==manager"], "MaxReplicas": 2,
            "Preferences": [{ "Spread": { "SpreadDescriptor": "node.labels.rack" } }] },
        "Networks": [{ "Target": network_one, "Aliases": ["db"] }],
        "LogDriver": { "Name": "json-file", "Options": { "max-size": "1m" } },
    });
    for field in ["Runtime", "ForceUpdate"] {
        full["TaskTemplate"][field] = bare["TaskTemplate"][field].clone();
    }

    let mut modified = full.clone();
    let template = &mut modified["TaskTemplate"];
    template["Networks"] =
        json!([{ "Target": network_one, "Aliases": ["db", "sql"] }, { "Target": network_two }]);
    template["LogDriver"] = json!({ "Name": "local" });
    let container = &mut template["ContainerSpec"];
    container["Secrets"][0]["File"]["Mode"] = 0o440.into();
    container["Configs"] = json!([]);
    container["Healthcheck"] = json!({ "Test": ["NONE"] });
    container["Mounts"][0]["ReadOnly"] = true.into();
    container["Args"] = Value::Null;
    (container["Init"], container["TTY"]) = (Value::Null, false.into());
    container["Ulimits"][0]["Soft"] = 11.into();
    modified["EndpointSpec"]["Ports"][1]["PublishedPort"] = 5354.into();

    // The docker CLI can't remove a log driver once it is set.
    let mut minimal = bare.clone();
    minimal["TaskTemplate"]["LogDriver"] = modified["TaskTemplate"]["LogDriver"].clone();
    for desired in [&full, &modified, &full, &modified, &minimal] {
        let document = Document::from_service(&inspect(&host).await).unwrap();
        let change = Change::Restore(Box::new(desired.clone()));
        let plan = Plan::new(ClusterNo(0), &[document], &change, &Store::default());
        let command = &plan.steps[0].command;
        assert!(!command.contains('#'), "{command}");
        docker(&host, &command.replacen("docker service update", "service update --detach", 1))
            .await;
        let actual = inspect(&host).await["Spec"].clone();
        assert_eq!(effective_spec(&actual), effective_spec(desired), "{command}");
    }
}

/// Compose files can set labels that no flag accepts, and values that contain control characters.
#[tokio::test(flavor = "multi_thread")]
async fn unusual_labels_are_quoted_for_docker_and_the_shell() {
    if !have_docker().await {
        return;
    }
    let (demo, _dir) = serve("calm", &[]);
    let host = host(&demo);
    docker(&host, "service create --detach --no-resolve-image --name flags app:1").await;
    let mut desired = inspect(&host).await["Spec"].clone();
    desired["Labels"] = json!({ "lines": "it's\none\ttwo \\n" });
    desired["TaskTemplate"]["ContainerSpec"]["Labels"] = json!({ "a b": "c d", "e": "f" });
    let document = Document::from_service(&inspect(&host).await).unwrap();
    let change = Change::Restore(Box::new(desired.clone()));
    let plan = Plan::new(ClusterNo(0), &[document], &change, &Store::default());
    let command = &plan.steps[0].command;
    assert!(
        command.ends_with("   # and, with no flag: TaskTemplate.ContainerSpec.Labels.a b"),
        "{command}"
    );
    let line = command.replacen("docker service update", "service update --detach", 1);
    let (code, _, err) = run("bash", &["-c", &format!("docker -H {host} {line}")]).await;
    assert_eq!(code, 0, "{line}: {err}");
    let actual = inspect(&host).await["Spec"].clone();
    assert_eq!(actual["Labels"], desired["Labels"]);
    assert_eq!(actual["TaskTemplate"]["ContainerSpec"]["Labels"], json!({ "e": "f" }));
}
