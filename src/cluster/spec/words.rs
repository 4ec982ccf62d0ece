//! Human-readable labels for spec fields, such as `memory limit` for
//! `TaskTemplate.Resources.Limits.MemoryBytes`.

/// Field labels by path, without the `TaskTemplate.` and `ContainerSpec.` prefixes.
const NAMED: [(&str, &str); 46] = [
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
const PARTS: [(&str, &str); 4] = [
    ("UpdateConfig.", "update"),
    ("RollbackConfig.", "rollback"),
    ("RestartPolicy.", "restart"),
    ("Healthcheck.", "health check"),
];

/// Returns the label for a field. An unknown field keeps its path so that it can be found in the
/// spec.
pub fn words_of(path: &str) -> String {
    let path = path.strip_prefix("TaskTemplate.").unwrap_or(path);
    let path = path.strip_prefix("ContainerSpec.").unwrap_or(path);
    if let Some((_, words)) = NAMED.iter().find(|(named, _)| *named == path) {
        return (*words).to_owned();
    }
    if let Some(option) = path.strip_prefix("LogDriver.Options.") {
        return format!("log option {option}");
    }
    let part = PARTS.iter().find_map(|(part, words)| Some((words, path.strip_prefix(part)?)));
    part.map_or_else(|| path.to_owned(), |(part, field)| format!("{part}{}", spaced(field)))
}

/// Converts `FailureAction` to ` failure action`, including the leading space.
fn spaced(field: &str) -> String {
    let mut words = String::with_capacity(field.len() + 4);
    for letter in field.chars() {
        if letter.is_uppercase() {
            words.push(' ');
        }
        words.extend(letter.to_lowercase());
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_fields_get_a_label_and_unknown_fields_keep_their_path() {
        for (path, words) in [
            ("TaskTemplate.Resources.Limits.MemoryBytes", "memory limit"),
            ("TaskTemplate.ContainerSpec.Args", "command"),
            ("TaskTemplate.ContainerSpec.Healthcheck.StartPeriod", "health check start period"),
            ("TaskTemplate.LogDriver.Options.max-size", "log option max-size"),
            ("UpdateConfig.FailureAction", "update failure action"),
            ("TaskTemplate.New.Thing", "New.Thing"),
        ] {
            assert_eq!(words_of(path), words);
        }
    }
}
