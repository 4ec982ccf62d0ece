//! A schema for service specs, detailed enough to catch typos in the editor.
//!
//! The engine silently drops unknown fields, so a mistyped key would appear to succeed but have no
//! effect. A key is accepted if it is listed here or was already in the spec, which allows for
//! fields from newer engines.

use serde_json::Value;

/// The fields of the Engine API's `ServiceSpec`, each as a type code and a path.
///
/// The codes are `s` (string), `n` (integer), `f` (float), `b` (boolean), `l` (list) and `m` (map).
/// In a path, `*` matches any key and `[]` matches any list element.
const FIELDS: &str = "
s Name | m Labels | s Labels.* | m TaskTemplate | m Mode | m UpdateConfig | m RollbackConfig | m EndpointSpec | l Networks
m Networks[] | s Networks[].Target | l Networks[].Aliases | s Networks[].Aliases[] | m Networks[].DriverOpts
m TaskTemplate.ContainerSpec | m TaskTemplate.Resources | m TaskTemplate.RestartPolicy | m TaskTemplate.Placement
n TaskTemplate.ForceUpdate | s TaskTemplate.Runtime | l TaskTemplate.Networks | m TaskTemplate.LogDriver | m TaskTemplate.PluginSpec | m TaskTemplate.NetworkAttachmentSpec
m TaskTemplate.Networks[] | s TaskTemplate.Networks[].Target | l TaskTemplate.Networks[].Aliases | s TaskTemplate.Networks[].Aliases[] | m TaskTemplate.Networks[].DriverOpts
s TaskTemplate.LogDriver.Name | m TaskTemplate.LogDriver.Options | s TaskTemplate.LogDriver.Options.*
s TaskTemplate.ContainerSpec.Image | m TaskTemplate.ContainerSpec.Labels | s TaskTemplate.ContainerSpec.Labels.*
l TaskTemplate.ContainerSpec.Command | s TaskTemplate.ContainerSpec.Command[] | l TaskTemplate.ContainerSpec.Args | s TaskTemplate.ContainerSpec.Args[]
s TaskTemplate.ContainerSpec.Hostname | l TaskTemplate.ContainerSpec.Env | s TaskTemplate.ContainerSpec.Env[] | s TaskTemplate.ContainerSpec.Dir
s TaskTemplate.ContainerSpec.User | l TaskTemplate.ContainerSpec.Groups | s TaskTemplate.ContainerSpec.Groups[] | m TaskTemplate.ContainerSpec.Privileges
s TaskTemplate.ContainerSpec.StopSignal | b TaskTemplate.ContainerSpec.TTY | b TaskTemplate.ContainerSpec.OpenStdin | b TaskTemplate.ContainerSpec.ReadOnly
l TaskTemplate.ContainerSpec.Mounts | m TaskTemplate.ContainerSpec.Mounts[] | s TaskTemplate.ContainerSpec.Mounts[].Type | s TaskTemplate.ContainerSpec.Mounts[].Source
s TaskTemplate.ContainerSpec.Mounts[].Target | b TaskTemplate.ContainerSpec.Mounts[].ReadOnly | s TaskTemplate.ContainerSpec.Mounts[].Consistency
m TaskTemplate.ContainerSpec.Mounts[].BindOptions | m TaskTemplate.ContainerSpec.Mounts[].VolumeOptions | m TaskTemplate.ContainerSpec.Mounts[].TmpfsOptions | m TaskTemplate.ContainerSpec.Mounts[].ClusterOptions | m TaskTemplate.ContainerSpec.Mounts[].ImageOptions
n TaskTemplate.ContainerSpec.StopGracePeriod | m TaskTemplate.ContainerSpec.Healthcheck | l TaskTemplate.ContainerSpec.Healthcheck.Test | s TaskTemplate.ContainerSpec.Healthcheck.Test[]
n TaskTemplate.ContainerSpec.Healthcheck.Interval | n TaskTemplate.ContainerSpec.Healthcheck.Timeout | n TaskTemplate.ContainerSpec.Healthcheck.Retries | n TaskTemplate.ContainerSpec.Healthcheck.StartPeriod | n TaskTemplate.ContainerSpec.Healthcheck.StartInterval
l TaskTemplate.ContainerSpec.Hosts | s TaskTemplate.ContainerSpec.Hosts[] | m TaskTemplate.ContainerSpec.DNSConfig | l TaskTemplate.ContainerSpec.DNSConfig.Nameservers | l TaskTemplate.ContainerSpec.DNSConfig.Search | l TaskTemplate.ContainerSpec.DNSConfig.Options
l TaskTemplate.ContainerSpec.Secrets | m TaskTemplate.ContainerSpec.Secrets[] | m TaskTemplate.ContainerSpec.Secrets[].File | s TaskTemplate.ContainerSpec.Secrets[].SecretID | s TaskTemplate.ContainerSpec.Secrets[].SecretName
l TaskTemplate.ContainerSpec.Configs | m TaskTemplate.ContainerSpec.Configs[] | m TaskTemplate.ContainerSpec.Configs[].File | m TaskTemplate.ContainerSpec.Configs[].Runtime | s TaskTemplate.ContainerSpec.Configs[].ConfigID | s TaskTemplate.ContainerSpec.Configs[].ConfigName
s TaskTemplate.ContainerSpec.Isolation | b TaskTemplate.ContainerSpec.Init | m TaskTemplate.ContainerSpec.Sysctls | s TaskTemplate.ContainerSpec.Sysctls.* | n TaskTemplate.ContainerSpec.OomScoreAdj
l TaskTemplate.ContainerSpec.CapabilityAdd | s TaskTemplate.ContainerSpec.CapabilityAdd[] | l TaskTemplate.ContainerSpec.CapabilityDrop | s TaskTemplate.ContainerSpec.CapabilityDrop[]
l TaskTemplate.ContainerSpec.Ulimits | m TaskTemplate.ContainerSpec.Ulimits[] | s TaskTemplate.ContainerSpec.Ulimits[].Name | n TaskTemplate.ContainerSpec.Ulimits[].Hard | n TaskTemplate.ContainerSpec.Ulimits[].Soft
m TaskTemplate.Resources.Limits | m TaskTemplate.Resources.Reservations | n TaskTemplate.Resources.Limits.NanoCPUs | n TaskTemplate.Resources.Limits.MemoryBytes | n TaskTemplate.Resources.Limits.Pids
n TaskTemplate.Resources.Reservations.NanoCPUs | n TaskTemplate.Resources.Reservations.MemoryBytes | l TaskTemplate.Resources.Reservations.GenericResources | n TaskTemplate.Resources.SwapBytes | n TaskTemplate.Resources.MemorySwappiness
s TaskTemplate.RestartPolicy.Condition | n TaskTemplate.RestartPolicy.Delay | n TaskTemplate.RestartPolicy.MaxAttempts | n TaskTemplate.RestartPolicy.Window
l TaskTemplate.Placement.Constraints | s TaskTemplate.Placement.Constraints[] | l TaskTemplate.Placement.Preferences | m TaskTemplate.Placement.Preferences[] | n TaskTemplate.Placement.MaxReplicas | l TaskTemplate.Placement.Platforms | m TaskTemplate.Placement.Platforms[]
m Mode.Replicated | n Mode.Replicated.Replicas | m Mode.Global | m Mode.ReplicatedJob | n Mode.ReplicatedJob.MaxConcurrent | n Mode.ReplicatedJob.TotalCompletions | m Mode.GlobalJob
n UpdateConfig.Parallelism | n UpdateConfig.Delay | s UpdateConfig.FailureAction | n UpdateConfig.Monitor | f UpdateConfig.MaxFailureRatio | s UpdateConfig.Order
n RollbackConfig.Parallelism | n RollbackConfig.Delay | s RollbackConfig.FailureAction | n RollbackConfig.Monitor | f RollbackConfig.MaxFailureRatio | s RollbackConfig.Order
s EndpointSpec.Mode | l EndpointSpec.Ports | m EndpointSpec.Ports[] | s EndpointSpec.Ports[].Name | s EndpointSpec.Ports[].Protocol | n EndpointSpec.Ports[].TargetPort | n EndpointSpec.Ports[].PublishedPort | s EndpointSpec.Ports[].PublishMode
";

/// The allowed values of each enum field.
const ENUM_VALUES: &[(&str, &[&str])] = &[
    ("UpdateConfig.FailureAction", &["pause", "continue", "rollback"]),
    ("RollbackConfig.FailureAction", &["pause", "continue", "rollback"]),
    ("UpdateConfig.Order", &["stop-first", "start-first"]),
    ("RollbackConfig.Order", &["stop-first", "start-first"]),
    ("TaskTemplate.RestartPolicy.Condition", &["none", "on-failure", "any"]),
    ("EndpointSpec.Mode", &["vip", "dnsrr"]),
    ("EndpointSpec.Ports[].Protocol", &["tcp", "udp", "sctp"]),
    ("EndpointSpec.Ports[].PublishMode", &["ingress", "host"]),
    (
        "TaskTemplate.ContainerSpec.Mounts[].Type",
        &["bind", "volume", "tmpfs", "npipe", "cluster", "image"],
    ),
];

/// The minimums of the integer fields that may be negative. A limit of -1 means unlimited.
const MINIMUMS: &[(&str, i64)] = &[
    ("TaskTemplate.ContainerSpec.OomScoreAdj", -1000),
    ("TaskTemplate.ContainerSpec.Ulimits[].Hard", -1),
    ("TaskTemplate.ContainerSpec.Ulimits[].Soft", -1),
    ("TaskTemplate.Resources.Limits.Pids", -1),
    ("TaskTemplate.Resources.SwapBytes", -1),
];

/// Returns true if the field's contents are passed through without validation.
fn is_opaque(pattern: &str) -> bool {
    const OPAQUE_SUFFIXES: [&str; 6] =
        ["DriverOpts", "Privileges", "Options", "File", "PluginSpec", "NetworkAttachmentSpec"];
    pattern.rsplit('.').next().is_some_and(|last| OPAQUE_SUFFIXES.iter().any(|o| last.ends_with(o)))
        || pattern.ends_with("Preferences[]")
        || pattern.ends_with("Platforms[]")
        || pattern.ends_with("GenericResources")
}

/// One segment of the path to a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum PathSegment {
    Key(String),
    Index(usize),
}

type Path = Vec<PathSegment>;

fn field_type(pattern: &str) -> Option<char> {
    FIELDS.split(['|', '\n']).map(str::trim).find_map(|entry| {
        let (kind, name) = entry.split_once(' ')?;
        (name == pattern).then(|| kind.chars().next()).flatten()
    })
}

/// Validates the fields that differ from `original`. The engine has already accepted the others.
/// Returns the path of the first invalid field and the reason.
pub(super) fn check(spec: &Value, original: &Value) -> Result<(), (Path, String)> {
    if spec["Name"] != original["Name"] {
        return Err((vec![PathSegment::Key("Name".into())], "a service can't be renamed".into()));
    }
    walk(spec, Some(original), &mut Vec::new(), String::new())?;
    let modes = spec["Mode"].as_object().map_or(0, serde_json::Map::len);
    if modes != 1 {
        let path = vec![PathSegment::Key("Mode".into())];
        return Err((path, "a service must have exactly one mode".into()));
    }
    let mode_name =
        |v: &Value| v["Mode"].as_object().and_then(|message| message.keys().next().cloned());
    if mode_name(spec) != mode_name(original) {
        let path = vec![PathSegment::Key("Mode".into())];
        return Err((path, "the mode can't be changed without recreating the service".into()));
    }
    Ok(())
}

fn walk(
    value: &Value,
    original: Option<&Value>,
    path: &mut Path,
    pattern: String,
) -> Result<(), (Path, String)> {
    if value.is_null() || (!pattern.is_empty() && is_opaque(&pattern)) {
        return Ok(());
    }
    match value {
        Value::Object(map) => {
            for (key, inner) in map {
                let dot = if pattern.is_empty() { "" } else { "." };
                let exact = format!("{pattern}{dot}{key}");
                let wildcard = format!("{pattern}{dot}*");
                let before = original.and_then(|o| o.get(key));
                if before == Some(inner) {
                    continue;
                }
                path.push(PathSegment::Key(key.clone()));
                let known = field_type(&exact)
                    .map(|k| (k, exact))
                    .or(field_type(&wildcard).map(|k| (k, wildcard)));
                match known {
                    Some((kind, pattern)) => {
                        check_value(kind, inner, &pattern)
                            .map_err(|message| (path.clone(), format!("{key}: {message}")))?;
                        walk(inner, before, path, pattern)?;
                    }
                    None if before.is_some() => {}
                    None => {
                        return Err((path.clone(), format!("unknown field '{key}'")));
                    }
                }
                path.pop();
            }
        }
        Value::Array(items) => {
            let pattern = format!("{pattern}[]");
            let kind = field_type(&pattern);
            let old_items = original.and_then(Value::as_array).map_or(&[][..], Vec::as_slice);
            // Inserting or deleting an element shifts the others, so the index does not identify an
            // element. Each edited element is paired with the next old element that is missing.
            let mut replaced = old_items.iter().filter(|old| !items.contains(old));
            for (index, inner) in items.iter().enumerate() {
                if old_items.contains(inner) {
                    continue;
                }
                path.push(PathSegment::Index(index));
                if let Some(kind) = kind {
                    check_value(kind, inner, &pattern)
                        .map_err(|message| (path.clone(), message))?;
                }
                walk(inner, replaced.next(), path, pattern.clone())?;
                path.pop();
            }
        }
        _ => {}
    }
    Ok(())
}

fn check_value(kind: char, value: &Value, pattern: &str) -> Result<(), String> {
    let (has_expected_type, expected) = match kind {
        's' => (value.is_string(), "a string (put it in quotes)"),
        'n' => (value.as_i64().is_some() || value.as_u64().is_some(), "a whole number"),
        'f' => (value.is_number(), "a number"),
        'b' => (value.is_boolean(), "true or false"),
        'l' => (value.is_array(), "a list"),
        _ => (value.is_object(), "a map of fields"),
    };
    if value.is_null() {
        return Ok(());
    }
    if !has_expected_type {
        return Err(format!("must be {expected}"));
    }
    let min = MINIMUMS.iter().find(|(field, _)| *field == pattern).map_or(0, |(_, min)| *min);
    if kind == 'n' && value.as_i64().is_some_and(|n| n < min) {
        return Err(match min {
            0 => "can't be below zero".into(),
            _ => format!("can't be below {min}"),
        });
    }
    if pattern.ends_with("Port") && value.as_u64().is_some_and(|n| n > 65_535) {
        return Err("a port can't exceed 65535".into());
    }
    if pattern.ends_with("MaxFailureRatio")
        && !value.as_f64().is_some_and(|r| (0.0..=1.0).contains(&r))
    {
        return Err("must be between 0 and 1".into());
    }
    if let Some((_, allowed)) = ENUM_VALUES.iter().find(|(field, _)| *field == pattern) {
        let text = value.as_str().unwrap_or_default();
        if !text.is_empty() && !allowed.contains(&text) {
            return Err(format!("'{text}' is not one of {}", allowed.join(", ")));
        }
    }
    Ok(())
}

/// Returns the 1-based line number of `path` in block-style YAML. Falls back to the nearest parent
/// if the field is written in another style.
pub(super) fn find_line(text: &str, path: &[PathSegment]) -> usize {
    let lines: Vec<&str> = text.lines().collect();
    let indent = |l: &str| l.len() - l.trim_start().len();
    let (mut from, mut found) = (0, 1);
    let mut parent_indent: isize = -1;
    for segment in path {
        let mut level = None;
        let mut count = 0;
        let mut hit = None;
        for (i, line) in lines.iter().enumerate().skip(from) {
            let trimmed = line.trim_start();
            if trimmed.is_empty() || trimmed.starts_with('#') {
                continue;
            }
            let is_item = trimmed.starts_with("- ") || trimmed == "-";
            let column = indent(line) as isize;
            match segment {
                PathSegment::Key(key) => {
                    // The keys of a map inside a list are indented past the dash.
                    let (column, body) = if is_item {
                        (column + 2, trimmed[1..].trim_start())
                    } else {
                        (column, trimmed)
                    };
                    if column <= parent_indent {
                        break;
                    }
                    if column != *level.get_or_insert(column) {
                        continue;
                    }
                    let name = body.split(':').next().unwrap_or(body).trim_matches(['"', '\'']);
                    if name == key {
                        hit = Some((i, column));
                        break;
                    }
                }
                PathSegment::Index(index) => {
                    if column < parent_indent {
                        break;
                    }
                    if is_item && column == *level.get_or_insert(column) {
                        if count == *index {
                            hit = Some((i, column));
                            break;
                        }
                        count += 1;
                    }
                }
            }
        }
        let Some((line, column)) = hit else { return found };
        found = line + 1;
        parent_indent = column;
        // The first key of a list element is on the same line as its dash.
        from = if matches!(segment, PathSegment::Index(_)) { line } else { line + 1 };
    }
    found
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::yaml::{from_yaml, to_yaml};

    fn spec() -> serde_json::Value {
        json!({
            "Name": "web", "Labels": {"a": "b"},
            "TaskTemplate": {"ContainerSpec": {"Image": "api:1", "Env": ["A=1", "DB_PASSWORD=x"]}, "ForceUpdate": 0, "FutureField": {"x": 1}},
            "Mode": {"Replicated": {"Replicas": 3}},
            "EndpointSpec": {"Ports": [{"Protocol": "tcp", "TargetPort": 80}, {"Protocol": "tcp", "TargetPort": 81}]},
        })
    }

    #[test]
    fn invalid_edit_is_reported_at_its_line() {
        let text = to_yaml(&spec());
        let check = |from: &str, to: &str, expected_line: &str, expected_message: &str| {
            let edited = text.replacen(from, to, 1);
            assert_ne!(edited, text, "{from}");
            let error = from_yaml(&edited, &spec()).expect_err(to);
            let line = edited.lines().nth(error.line - 1).unwrap_or("");
            assert!(line.contains(expected_line), "{error} points at {line:?}");
            assert!(error.message.contains(expected_message), "{error}");
        };
        check("Replicas: 3", "Replicas: three", "three", "whole number");
        check("Replicas: 3", "Replicas: -3", "-3", "below zero");
        check("Image: api:1", "Imagee: api:1", "Imagee", "unknown field");
        check("TargetPort: 81", "TargetPort: 99999", "99999", "65535");
        check("- A=1", "- A: 1", "A: 1", "a string");
        check("Name: web", "Name: shop", "Name", "renamed");
        check("Mode:", "Mode: [", "", "");
    }

    #[test]
    fn unedited_spec_round_trips() {
        assert_eq!(from_yaml(&to_yaml(&spec()), &spec()), Ok(spec()));
    }
}
