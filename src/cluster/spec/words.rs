//! Human-readable labels for spec fields, such as `memory limit` for
//! `TaskTemplate.Resources.Limits.MemoryBytes`.

/// Field labels by path, without the `TaskTemplate.` and `ContainerSpec.` prefixes.
const FIELD_LABELS: [(&str, &str); 46] = [
    ("Mode.Replicated.Replicas", "replicas"),
    ("Mode.ReplicatedJob.TotalCompletions", "completions"),
    ("Mode.ReplicatedJob.MaxConcurrent", "max concurrent"),
    ("EndpointSpec.Mode", "endpoint mode"),
    ("Command", "command"),
    ("Args", "command"),
    ("Dir", "working directory"),
    ("User", "user"),
    ("Hostname", "hostname"),
    ("Hosts", "hosts"),
    ("Image", "image"),
    ("Env", "env"),
    ("Secrets", "secrets"),
    ("Configs", "configs"),
    ("Mounts", "mounts"),
    ("Placement.Constraints", "constraints"),
    ("Groups", "groups"),
    ("CapabilityAdd", "cap-add"),
    ("CapabilityDrop", "cap-drop"),
    ("Ulimits", "ulimits"),
    ("DNSConfig.Nameservers", "DNS servers"),
    ("DNSConfig.Search", "DNS search domains"),
    ("DNSConfig.Options", "DNS options"),
    ("Placement.Preferences", "preferences"),
    ("Init", "init process"),
    ("ReadOnly", "read-only root"),
    ("TTY", "terminal"),
    ("OpenStdin", "open stdin"),
    ("Isolation", "isolation"),
    ("OomScoreAdj", "OOM score adjustment"),
    ("Privileges.NoNewPrivileges", "no new privileges"),
    ("Privileges.Seccomp.Mode", "seccomp"),
    ("Privileges.AppArmor.Mode", "AppArmor"),
    ("StopSignal", "stop signal"),
    ("StopGracePeriod", "stop grace period"),
    ("Healthcheck.Test", "health check"),
    ("LogDriver.Name", "log driver"),
    ("Placement.MaxReplicas", "max replicas per node"),
    ("Resources.Limits.MemoryBytes", "memory limit"),
    ("Resources.Limits.NanoCPUs", "CPU limit"),
    ("Resources.Limits.Pids", "process limit"),
    ("Resources.SwapBytes", "swap limit"),
    ("Resources.MemorySwappiness", "swappiness"),
    ("Resources.Reservations.GenericResources", "generic resources"),
    ("Resources.Reservations.MemoryBytes", "memory reservation"),
    ("Resources.Reservations.NanoCPUs", "CPU reservation"),
];

/// Sections whose fields are labeled with a prefix and the field name, such as `update delay`.
const SECTION_LABELS: [(&str, &str); 4] = [
    ("UpdateConfig.", "update"),
    ("RollbackConfig.", "rollback"),
    ("RestartPolicy.", "restart"),
    ("Healthcheck.", "health check"),
];

/// Returns the label for a field. An unknown field keeps its path so that it can be found in the
/// spec.
pub fn field_label(path: &str) -> String {
    let path = path.strip_prefix("TaskTemplate.").unwrap_or(path);
    let path = path.strip_prefix("ContainerSpec.").unwrap_or(path);
    if let Some((_, label)) = FIELD_LABELS.iter().find(|(known_path, _)| *known_path == path) {
        return (*label).to_owned();
    }
    if let Some(option) = path.strip_prefix("LogDriver.Options.") {
        return format!("log option {option}");
    }
    let section = SECTION_LABELS
        .iter()
        .find_map(|(section, label)| Some((label, path.strip_prefix(section)?)));
    section.map_or_else(
        || path.to_owned(),
        |(section, field)| format!("{section}{}", split_camel_case(field)),
    )
}

/// Converts `FailureAction` to ` failure action`, including the leading space.
fn split_camel_case(field: &str) -> String {
    let mut label = String::with_capacity(field.len() + 4);
    for letter in field.chars() {
        if letter.is_uppercase() {
            label.push(' ');
        }
        label.extend(letter.to_lowercase());
    }
    label
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_fields_get_a_label_and_unknown_fields_keep_their_path() {
        for (path, label) in [
            ("TaskTemplate.Resources.Limits.MemoryBytes", "memory limit"),
            ("TaskTemplate.ContainerSpec.Args", "command"),
            ("TaskTemplate.ContainerSpec.Healthcheck.StartPeriod", "health check start period"),
            ("TaskTemplate.LogDriver.Options.max-size", "log option max-size"),
            ("UpdateConfig.FailureAction", "update failure action"),
            ("TaskTemplate.New.Thing", "New.Thing"),
        ] {
            assert_eq!(field_label(path), label);
        }
    }
}
