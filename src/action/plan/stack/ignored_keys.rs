//! Finds and explains the Compose keys that Docker ignores (measured with CLI 20.10 and 28).

use serde_norway::Value;
use skep_base::sort::SharedSort;

use crate::plan::risk::{Details, Severity, Warning, WarningId};

/// The service keys that Docker ignores, each with the consequence.
const IGNORED_SERVICE_KEYS: [(&str, &str); 2] =
    [("depends_on", "Services start in any order."), ("tmpfs", "Nothing is mounted.")];
/// The keys that Docker ignores in the network settings of a service.
const IGNORED_NETWORK_KEYS: [&str; 2] = ["ipv4_address", "ipv6_address"];
/// The keys that Docker only lists as unsupported, each with the consequence and the alternative.
const UNSUPPORTED_KEYS: [(&str, &str); 7] = [
    (
        "devices",
        "Tasks can't open the devices. Use generic resources for GPUs, or a plain container.",
    ),
    ("links", "Link aliases don't resolve. Use service names or network aliases."),
    (
        "network_mode",
        "Tasks join the stack's network. For host mode, join the external network host.",
    ),
    ("pid", "Tasks see only their own processes. To read the host's, mount /proc."),
    ("privileged", "Tasks run unprivileged. Grant capabilities with cap_add."),
    ("restart", "Tasks restart after every exit, unless you set deploy.restart_policy."),
    ("shm_size", "/dev/shm has 64 MiB. Mount a larger volume of type tmpfs there."),
];

/// The Compose keys whose loss does not change how a service behaves.
const HARMLESS_KEYS: [&str; 8] = [
    "attach",
    "build",
    "container_name",
    "develop",
    "expose",
    "pull_policy",
    "ports.name",
    "ports.app_protocol",
];

/// Turns a line that the Docker CLI printed into a warning.
pub fn docker_warning(line: String) -> Warning {
    let rest = line.split_once("ignoring IP-address (").map(|(_, rest)| rest);
    let Some((port, _)) = rest.and_then(|rest| rest.split_once(')')) else {
        return Warning::caution(WarningId::Docker, line);
    };
    let text = format!(
        "{port} is published on EVERY address of every node. Swarm can't bind a port to one \
         address. Remove the port, and use 'skep port-forward' to reach it."
    );
    Warning::danger(WarningId::PortOnAllAddresses, text)
        .counting_as_loss()
        .with_details(Details::Port(port.to_owned()))
}

/// Warns that `objects` lose a Compose key that has no equivalent in a stack.
pub(crate) fn dropped_key_warning(key: &str, objects: &[String]) -> Warning {
    let effect = unsupported_key(key).unwrap_or("Stacks don't support it.");
    let text = format!("Drops {key} from {}. {effect}", objects.join(", "));
    let severity = if HARMLESS_KEYS.contains(&key) { Severity::Note } else { Severity::Caution };
    Warning::new(severity, WarningId::DroppedKey, text).about(key)
}

/// Returns true for a remark about a Compose key that makes no difference in a Swarm.
pub(super) fn is_harmless(warning: &Warning) -> bool {
    matches!(warning.id, WarningId::DroppedKey | WarningId::HarmlessKeys)
        && warning.severity == Severity::Note
}

fn ignored_key_warning(key: &str, services: &[String], effect: &str) -> Option<Warning> {
    if services.is_empty() {
        return None;
    }
    let text = format!("Docker ignores {key} in {}. {effect}", services.join(", "));
    Some(Warning::caution(WarningId::IgnoredKey, text))
}

/// Returns the entry of [`UNSUPPORTED_KEYS`] for `key`.
fn unsupported_key(key: &str) -> Option<&'static str> {
    UNSUPPORTED_KEYS.into_iter().find(|(known, _)| *known == key).map(|(_, effect)| effect)
}

/// Returns a warning that explains an unsupported key and names the services that have it.
fn explain_key(key: &str, files: &[&Value]) -> Option<Warning> {
    let effect = unsupported_key(key)?;
    let mut services = Vec::new();
    for file in files {
        let users = entries(&file["services"]).filter(|(_, service)| has_key(service, key));
        services.extend(users.map(|(name, _)| name.to_owned()));
    }
    services.shared_sort();
    services.dedup();
    ignored_key_warning(key, &services, effect)
}

/// Returns a warning for each ignored key in a Compose file.
pub fn ignored_key_warnings(file: &Value) -> Vec<Warning> {
    let mut warnings = Vec::new();
    for (key, effect) in IGNORED_SERVICE_KEYS {
        let services = entries(&file["services"]).filter(|(_, service)| has_key(service, key));
        let services: Vec<String> = services.map(|(name, _)| name.to_owned()).collect();
        warnings.extend(ignored_key_warning(key, &services, effect));
    }
    for key in IGNORED_NETWORK_KEYS {
        let services = entries(&file["services"]).filter(|(_, service)| {
            entries(&service["networks"]).any(|(_, network)| has_key(network, key))
        });
        let services: Vec<String> = services.map(|(name, _)| name.to_owned()).collect();
        warnings.extend(ignored_key_warning(key, &services, "Swarm assigns the addresses."));
    }
    warnings
}

/// Moves the keys that make no difference from Docker's warnings to one note, and explains those
/// that do. A `container_name` that another service uses has a warning of its own.
pub fn separate_harmless_keys(warnings: &mut Vec<Warning>, files: &[&Value]) {
    const UNSUPPORTED: &str = "Ignoring unsupported options: ";
    const DEPRECATED: &str = "Ignoring deprecated options: ";
    let is_restart_harmless = always_restarts(files);
    let mut harmless: Vec<String> = Vec::new();
    let mut explained = Vec::new();
    warnings.retain_mut(|warning| {
        let Warning { id: WarningId::Docker, text: line, .. } = warning else { return true };
        if let Some(keys) = line.strip_prefix(UNSUPPORTED) {
            let is_harmless = |key: &&str| *key == "restart" && is_restart_harmless;
            let (ignored, mut others): (Vec<&str>, Vec<&str>) =
                keys.split(", ").partition(is_harmless);
            harmless.extend(ignored.into_iter().map(str::to_owned));
            others.retain(|key| {
                let Some(warning) = explain_key(key, files) else { return true };
                explained.push(warning);
                false
            });
            let has_others = !others.is_empty();
            *line = format!("{UNSUPPORTED}{}", others.join(", "));
            return has_others;
        }
        let key = line.strip_prefix(DEPRECATED).unwrap_or(line).split(':').next();
        let key = key.filter(|key| ["container_name", "expose"].contains(key));
        harmless.extend(key.map(str::to_owned));
        key.is_none()
    });
    warnings.extend(explained);
    if !harmless.is_empty() {
        let text = format!("Swarm ignores {}.", harmless.join(", "));
        warnings.push(Warning::note(WarningId::HarmlessKeys, text));
    }
}

/// Returns true if the files have `restart` keys, and each agrees with Swarm's default or is
/// overridden by a restart policy.
fn always_restarts(files: &[&Value]) -> bool {
    let mut verdicts = Vec::new();
    for file in files {
        let services =
            entries(&file["services"]).filter(|(_, service)| has_key(service, "restart"));
        verdicts.extend(services.map(|(_, service)| {
            matches!(service["restart"].as_str(), Some("always" | "unless-stopped"))
                || has_key(&service["deploy"]["restart_policy"], "condition")
        }));
    }
    !verdicts.is_empty() && !verdicts.contains(&false)
}

/// Returns each `container_name` in the files, with the full name of its service.
pub fn container_names(stack: &str, files: &[&Value]) -> Vec<(String, String)> {
    let mut names = Vec::new();
    for file in files {
        for (service, settings) in entries(&file["services"]) {
            let name = settings["container_name"].as_str();
            names.extend(name.map(|name| (name.to_owned(), format!("{stack}_{service}"))));
        }
    }
    names
}

/// Returns the networks that the files define but no service joins. Docker does not create them.
pub fn unused_networks(files: &[&Value]) -> Vec<String> {
    let mut defined = Vec::new();
    let mut joined = Vec::new();
    for file in files {
        defined.extend(entries(&file["networks"]).map(|(name, _)| name.to_owned()));
        for (_, service) in entries(&file["services"]) {
            let networks = &service["networks"];
            joined.extend(entries(networks).map(|(name, _)| name.to_owned()));
            let listed = networks.as_sequence().into_iter().flatten();
            joined.extend(listed.filter_map(Value::as_str).map(str::to_owned));
            if !has_key(service, "networks") {
                joined.push("default".into());
            }
        }
    }
    defined.retain(|name| !joined.contains(name));
    defined.shared_sort();
    defined.dedup();
    defined
}

pub(super) fn entries(map: &Value) -> impl Iterator<Item = (&str, &Value)> {
    let map = map.as_mapping().into_iter().flatten();
    map.filter_map(|(key, value)| Some((key.as_str()?, value)))
}

fn has_key(map: &Value, key: &str) -> bool {
    map.get(key).is_some_and(|value| !value.is_null())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn restart_is_a_note_only_if_swarm_restarts_the_same_way() {
        let severities = |restart: &str| {
            let lines = [
                "Ignoring unsupported options: restart",
                "Ignoring deprecated options: container_name: Setting the name is not supported.",
                "expose: Exposing ports is unnecessary.",
            ];
            let mut warnings = lines.map(|line| docker_warning(line.into())).to_vec();
            let file = format!("services: {{ web: {{ restart: '{restart}' }} }}");
            separate_harmless_keys(&mut warnings, &[&serde_norway::from_str(&file).unwrap()]);
            warnings.iter().map(|warning| warning.severity).collect::<Vec<_>>()
        };
        use crate::plan::Severity::{Caution, Note};
        assert_eq!(severities("always"), [Note]);
        assert_eq!(severities("no"), [Caution, Note]);
    }

    #[test]
    fn ignored_keys_and_unused_networks_are_reported() {
        let file = "
x-base: &base
  depends_on: [db]
services:
  web:
    <<: *base
    tmpfs: /run
    networks: { front: { ipv4_address: 10.0.0.5 }, back: null }
  db: { image: 'db:${TAG:-1}' }
networks: { front: {}, back: {}, spare: {} }
";
        let mut file: Value = serde_norway::from_str(file).unwrap();
        file.apply_merge().unwrap();
        let warnings = ignored_key_warnings(&file);
        let keys = ["depends_on", "tmpfs", "ipv4_address"];
        assert_eq!(warnings.len(), keys.len());
        for (warning, key) in warnings.iter().zip(keys) {
            assert_eq!(warning.id, WarningId::IgnoredKey);
            assert!(warning.text.contains(&format!(" {key} in web.")), "{warning}");
        }
        assert_eq!(unused_networks(&[&file]), ["spare"]);
    }
}
