//! Describes a new service, so that the user can review it before it is created.

use serde_json::Value;
use skep_base::text::format_bytes_exact;
use skep_cluster::{Port, PortRange};

/// Describes the image, ports, mounts, networks, secrets, configs, placement and resources of a
/// service. Environment variables are listed by name only. `networks` has the ID and the name of
/// each network.
pub(in crate::plan) fn describe(spec: &Value, networks: &[(&str, &str)]) -> Vec<String> {
    let template = &spec["TaskTemplate"];
    let container = &template["ContainerSpec"];
    let image = container["Image"].as_str().unwrap_or_default();
    let mut lines = vec![format!("image {}", image.split_once('@').map_or(image, |(tag, _)| tag))];
    let ports = Vec::from_iter(items(&spec["EndpointSpec"]["Ports"]).map(Port::from_spec));
    lines.extend(PortRange::fold(&ports).iter().map(|range| format!("port {range}")));
    lines.extend(items(&container["Mounts"]).map(mount));
    let attached = texts(&template["Networks"], "Target").map(|target| {
        networks.iter().find(|(id, _)| *id == target).map_or(target, |(_, name)| name)
    });
    lines.extend(names("network", attached));
    lines.extend(names("secret", texts(&container["Secrets"], "SecretName")));
    lines.extend(names("config", texts(&container["Configs"], "ConfigName")));
    let constraints = items(&template["Placement"]["Constraints"]).filter_map(Value::as_str);
    lines.extend(constraints.map(|constraint| format!("constraint {constraint}")));
    for (part, label) in [("Reservations", "reserves"), ("Limits", "limit")] {
        let resources = &template["Resources"][part];
        let amount = |field: &str| resources[field].as_u64().filter(|amount| *amount > 0);
        let cpus = amount("NanoCPUs").map(|nano| format!("{} CPU", nano as f64 / 1e9));
        let memory = amount("MemoryBytes").map(format_bytes_exact);
        let amounts: Vec<String> = cpus.into_iter().chain(memory).collect();
        if !amounts.is_empty() {
            lines.push(format!("{label} {} per task", amounts.join(" and ")));
        }
    }
    let variables = items(&container["Env"]).filter_map(Value::as_str);
    let variables: Vec<&str> =
        variables.map(|line| line.split_once('=').map_or(line, |(name, _)| name)).collect();
    if !variables.is_empty() {
        lines.push(format!("env {}", variables.join(", ")));
    }
    lines
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn texts<'v>(list: &'v Value, field: &'static str) -> impl Iterator<Item = &'v str> {
    items(list).filter_map(move |item| item[field].as_str())
}

fn names<'v>(label: &str, names: impl Iterator<Item = &'v str>) -> Option<String> {
    let names: Vec<&str> = names.collect();
    (!names.is_empty()).then(|| format!("{label} {}", names.join(", ")))
}

/// Describes a mount, as in `volume data at /data` or `bind /etc/hosts at /hosts, read-only`.
fn mount(mount: &Value) -> String {
    let kind = mount["Type"].as_str().unwrap_or("bind");
    let source = mount["Source"].as_str().filter(|source| !source.is_empty());
    let source = source.map_or_else(String::new, |source| format!(" {source}"));
    let read_only = if mount["ReadOnly"] == true { ", read-only" } else { "" };
    format!("{kind}{source} at {}{read_only}", mount["Target"].as_str().unwrap_or_default())
}
