//! Normalizes service specs so that equivalent specs compare as equal.
//!
//! The engine fills in defaults, omits empty values and reorders some lists. The `notation.json`
//! fixture records this behavior for each field on engines 20.10 to 28.5.
//!
//! Recursive functions in this module must not pass one of their parameters in the position of
//! another. LLVM 21 and 22 miscompile such calls by reusing the argument of the outermost call.

use serde_json::{Map, Value, json};

/// Returns the engine's default for `field` in the section `section`, or null if there is none.
pub(super) fn default_value(section: &str, field: &str) -> Value {
    match (section, field) {
        ("UpdateConfig" | "RollbackConfig", "Parallelism")
        | ("Replicated", "Replicas")
        | ("ReplicatedJob", "MaxConcurrent") => 1.into(),
        ("UpdateConfig" | "RollbackConfig", "FailureAction") => "pause".into(),
        ("UpdateConfig" | "RollbackConfig", "Order") => "stop-first".into(),
        ("UpdateConfig" | "RollbackConfig", "Monitor") | ("RestartPolicy", "Delay") => {
            5_000_000_000_u64.into()
        }
        ("RestartPolicy", "Condition") => "any".into(),
        ("EndpointSpec", "Mode") => "vip".into(),
        ("Ports", "Protocol") => "tcp".into(),
        ("Ports", "PublishMode") => "ingress".into(),
        ("Mounts", "Type") => "bind".into(),
        ("BindOptions", "Propagation") => "rprivate".into(),
        ("TaskTemplate", "Runtime") => "container".into(),
        ("ContainerSpec", "Isolation") | ("Seccomp" | "AppArmor", "Mode") => "default".into(),
        ("", "Mode") => json!({ "Replicated": {} }),
        _ => Value::Null,
    }
}

/// Returns true if `section` is a map with user-defined keys, in which every entry is significant.
pub(super) fn has_user_keys(section: &str) -> bool {
    matches!(section, "Labels" | "Options" | "DriverOpts" | "Sysctls")
}

/// Returns true if `value` is null, false, zero or empty.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(flag) => !flag,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(map) => map.is_empty(),
        Value::Number(number) => number.as_f64() == Some(0.0),
    }
}

/// Returns true if `value` is empty and equivalent to omitting the field.
fn is_same_as_omitted(section: &str, field: &str, value: &Value) -> bool {
    let is_significant = match (section, field) {
        ("ContainerSpec", "Init" | "StopGracePeriod") | ("Mode" | "ReplicatedJob", _) => true,
        // The engine treats zero as the default.
        (_, "Monitor") => false,
        _ => has_user_keys(section) || default_value(section, field).is_number(),
    };
    value.is_null() || (is_empty(value) && !is_significant)
}

/// Returns a copy of a section with the values that the engine infers for omitted fields.
pub(super) fn with_implied_fields(section: &str, map: &Map<String, Value>) -> Map<String, Value> {
    let mut map = map.clone();
    let mut imply = |field: &str, value: Value| {
        map.entry(field).or_insert(value);
    };
    match section {
        // An omitted field means 0. Parallelism only defaults to 1 if the whole section is omitted.
        "UpdateConfig" | "RollbackConfig" => imply("Parallelism", 0.into()),
        "Replicated" => imply("Replicas", 1.into()),
        "ReplicatedJob" => {
            imply("MaxConcurrent", 1.into());
            let total = map["MaxConcurrent"].clone();
            map.entry("TotalCompletions").or_insert(total);
        }
        _ => {}
    }
    map
}

/// Returns the normalized value of a field, or null if the value is equivalent to omitting the
/// field. Two values are equivalent if their normalized forms are equal.
fn meaning(section: &str, field: &str, value: &Value) -> Value {
    if has_user_keys(section) {
        value.clone()
    } else {
        without_default(section, field, normalize_value(field, value))
    }
}

fn without_default(section: &str, field: &str, value: Value) -> Value {
    let is_redundant =
        is_same_as_omitted(section, field, &value) || value == default_value(section, field);
    if is_redundant { Value::Null } else { value }
}

/// Recursively removes default values and sorts the lists whose order is irrelevant.
fn normalize_value(name: &str, value: &Value) -> Value {
    match value {
        Value::Object(map) if !has_user_keys(name) => {
            let fields = with_implied_fields(name, map).into_iter().filter_map(|(field, value)| {
                let value = without_default(name, &field, normalize_value(&field, &value));
                (!value.is_null()).then_some((field, value))
            });
            Value::Object(fields.collect())
        }
        Value::Array(items) => {
            let keyed = items.iter().map(|item| {
                let normalized =
                    if item.is_object() { normalize_value(name, item) } else { item.clone() };
                (sort_key(name, item), normalized)
            });
            let mut items: Vec<(Option<String>, Value)> = keyed.collect();
            items.sort_by(|(a, _), (b, _)| a.cmp(b));
            Value::Array(items.into_iter().map(|(_, item)| item).collect())
        }
        // The engine stores ratios as 32-bit floats.
        Value::Number(number) if number.is_f64() => {
            number.as_f64().map_or(Value::Null, |number| Value::from(number as f32))
        }
        other => other.clone(),
    }
}

/// Returns the sort key of a list item, or `None` if the order of the list is significant.
fn sort_key(list_name: &str, item: &Value) -> Option<String> {
    let fields: &[&str] = match list_name {
        "Env" => {
            let text = item.as_str()?;
            return Some(text.split_once('=').map_or(text, |(key, _)| key).to_owned());
        }
        "Constraints" => return item.as_str().map(str::to_owned),
        "Mounts" | "Networks" => &["Target"],
        "Ports" => &["TargetPort", "Protocol", "PublishedPort", "PublishMode"],
        "Secrets" => &["SecretName"],
        "Configs" => &["ConfigName"],
        _ => return None,
    };
    let text = |field: &&str| match &item[*field] {
        Value::String(text) if !text.is_empty() => text.clone(),
        Value::Number(number) => number.to_string(),
        _ => default_value(list_name, field).as_str().unwrap_or("0").to_owned(),
    };
    let key: Vec<String> = fields.iter().map(text).collect();
    // The same secret can be mounted twice under different file names.
    let file = item["File"]["Name"].as_str().unwrap_or_default();
    Some(format!("{}/{file}", key.join("/")))
}

/// Normalizes a spec. Equivalent specs give equal results, apart from the order of fields.
pub fn normalize_spec(spec: &Value) -> Value {
    normalize_value("", spec)
}

/// Returns true if two specs are equivalent.
pub fn same_spec(left: &Value, right: &Value) -> bool {
    same_field("", "", left, right)
}

/// Returns true if two values of a field, such as `Delay` in `RestartPolicy`, are equivalent.
pub fn same_field(section: &str, field: &str, left: &Value, right: &Value) -> bool {
    left == right || meaning(section, field, left) == meaning(section, field, right)
}

/// Rewrites `desired` to use the same notation as `current` wherever the two are equivalent, so that
/// only real differences remain.
pub fn align_notation(desired: &Value, current: &Value) -> Value {
    match (desired, current) {
        (Value::Object(desired), Value::Object(current)) => align_object("", desired, current),
        _ => desired.clone(),
    }
}

fn align_object(
    section: &str,
    desired: &Map<String, Value>,
    current: &Map<String, Value>,
) -> Value {
    let desired = with_implied_fields(section, desired);
    let new = desired.keys().filter(|field| !current.contains_key(*field));
    let mut aligned = Map::new();
    for field in current.keys().chain(new) {
        let value = desired.get(field).unwrap_or(&Value::Null);
        let old = current.get(field);
        let value = match (value, old.unwrap_or(&Value::Null)) {
            (value, old) if same_field(section, field, value, old) => old.clone(),
            (Value::Object(value), Value::Object(old)) => align_object(field, value, old),
            (Value::Array(value), Value::Array(old)) => list(field, value, old),
            (value, _) if is_empty(value) && meaning(section, field, value).is_null() => {
                Value::Null
            }
            (value, _) => value.clone(),
        };
        if !value.is_null() || old.is_some_and(Value::is_null) {
            aligned.insert(field.clone(), value);
        }
    }
    Value::Object(aligned)
}

fn list(name: &str, desired: &[Value], current: &[Value]) -> Value {
    let align_item = |item: &Value, old: Option<&Value>| match (item, old) {
        (Value::Object(item), Some(Value::Object(old))) => align_object(name, item, old),
        (item, _) => item.clone(),
    };
    let keys = |entries: &[Value]| -> Option<Vec<String>> {
        let keys = entries.iter().map(|item| sort_key(name, item)).collect::<Option<Vec<_>>>()?;
        let is_unique = (1..keys.len()).all(|index| !keys[..index].contains(&keys[index]));
        is_unique.then_some(keys)
    };
    let (Some(desired_keys), Some(current_keys)) = (keys(desired), keys(current)) else {
        let is_paired = desired.len() == current.len();
        let items = desired.iter().enumerate();
        return items
            .map(|(index, item)| align_item(item, current.get(index).filter(|_| is_paired)))
            .collect();
    };
    let position =
        |keys: &[String], key: &String| keys.iter().position(|candidate| candidate == key);
    let is_permuted =
        desired.len() == current.len() && desired_keys.iter().all(|key| current_keys.contains(key));
    if is_permuted {
        let in_current_order = current_keys.iter().zip(current).filter_map(|(key, old)| {
            Some(align_item(&desired[position(&desired_keys, key)?], Some(old)))
        });
        return in_current_order.collect();
    }
    let keyed = desired_keys.iter().zip(desired);
    keyed
        .map(|(key, item)| {
            align_item(item, position(&current_keys, key).map(|index| &current[index]))
        })
        .collect()
}
