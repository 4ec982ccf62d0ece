//! Recognizes Compose files that need `--compose-spec`.

use std::collections::BTreeSet;

use serde_norway::Value;

/// The top-level keys and the service keys that `docker stack deploy` rejects.
const TOP_LEVEL_KEYS: [&str; 2] = ["name", "include"];
const SERVICE_KEYS: [&str; 16] = [
    "annotations",
    "cpus",
    "develop",
    "dns_opt",
    "extends",
    "group_add",
    "mem_limit",
    "mem_reservation",
    "memswap_limit",
    "pids_limit",
    "platform",
    "post_start",
    "profiles",
    "pull_policy",
    "runtime",
    "scale",
];

/// Returns the settings in `files` that Docker Compose accepts but `docker stack deploy` does not.
pub fn compose_spec_keys(files: &[&Value]) -> Vec<&'static str> {
    let mut found = BTreeSet::new();
    for file in files {
        found.extend(TOP_LEVEL_KEYS.into_iter().filter(|key| file.get(key).is_some()));
        for service in values(&file["services"]) {
            found.extend(SERVICE_KEYS.into_iter().filter(|key| service.get(key).is_some()));
            let has_map = |key: &str| {
                service[key].as_sequence().is_some_and(|items| items.iter().any(Value::is_mapping))
            };
            let cpus = |section: &str| service["deploy"]["resources"][section]["cpus"].is_number();
            let forms = [
                ("depends_on with conditions", service["depends_on"].is_mapping()),
                ("env_file with options", has_map("env_file")),
                ("cpus as a number", cpus("limits") || cpus("reservations")),
            ];
            found.extend(forms.into_iter().filter(|(_, is_used)| *is_used).map(|(name, _)| name));
        }
        for object in values(&file["configs"]).chain(values(&file["secrets"])) {
            let has_no_file = ["content", "environment"].iter().any(|k| object.get(k).is_some());
            found.extend(has_no_file.then_some("configs or secrets without a file"));
        }
    }
    found.into_iter().collect()
}

fn values(map: &Value) -> impl Iterator<Item = &Value> {
    map.as_mapping().into_iter().flat_map(|map| map.values())
}
