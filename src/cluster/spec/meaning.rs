//! Normalizes service specs so that equivalent specs compare as equal.
//!
//! The engine fills in defaults, omits empty values and reorders some lists. The `notation.json`
//! fixture records this behavior for each field on engines 20.10 to 28.5.
//!
//! Recursive functions in this module must not pass one of their parameters in the position of
//! another. LLVM 21 and 22 miscompile such calls by reusing the argument of the outermost call.

use serde_json::{Map, Value, json};

/// Returns the engine's default for `field` in the section `part`, or null if there is none.
pub(super) fn default_of(part: &str, field: &str) -> Value {
    match (part, field) {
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

/// Returns true if `part` is a map with user-defined keys, in which every entry is significant.
pub(super) fn is_free(part: &str) -> bool {
    matches!(part, "Labels" | "Options" | "DriverOpts" | "Sysctls")
}

/// Returns true if `value` is null, false, zero or empty.
fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::Bool(yes) => !yes,
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(map) => map.is_empty(),
        Value::Number(number) => number.as_f64() == Some(0.0),
    }
}

/// Returns true if `value` is empty and equivalent to omitting the field.
fn is_nothing(part: &str, field: &str, value: &Value) -> bool {
    let is_meant = match (part, field) {
        ("ContainerSpec", "Init" | "StopGracePeriod") | ("Mode" | "ReplicatedJob", _) => true,
        // The engine treats zero as the default.
        (_, "Monitor") => false,
        _ => is_free(part) || default_of(part, field).is_number(),
    };
    value.is_null() || (is_empty(value) && !is_meant)
}

/// Returns a copy of a section with the values that the engine infers for omitted fields.
pub(super) fn explicit(part: &str, map: &Map<String, Value>) -> Map<String, Value> {
    let mut map = map.clone();
    let mut imply = |field: &str, value: Value| {
        map.entry(field).or_insert(value);
    };
    match part {
        // An omitted field means 0. Parallelism only defaults to 1 if the whole section is omitted.
        "UpdateConfig" | "RollbackConfig" => imply("Parallelism", 0.into()),
        "Replicated" => imply("Replicas", 1.into()),
        "ReplicatedJob" => {
            imply("MaxConcurrent", 1.into());
            let all = map["MaxConcurrent"].clone();
            map.entry("TotalCompletions").or_insert(all);
        }
        _ => {}
    }
    map
}

/// Returns the normalized value of a field, or null if the value is equivalent to omitting the
/// field. Two values are equivalent if their normalized forms are equal.
fn meaning(part: &str, field: &str, value: &Value) -> Value {
    if is_free(part) { value.clone() } else { without_default(part, field, plain(field, value)) }
}

fn without_default(part: &str, field: &str, said: Value) -> Value {
    let says_no_more = is_nothing(part, field, &said) || said == default_of(part, field);
    if says_no_more { Value::Null } else { said }
}

/// Recursively removes default values and sorts the lists whose order is irrelevant.
fn plain(name: &str, value: &Value) -> Value {
    match value {
        Value::Object(map) if !is_free(name) => {
            let fields = explicit(name, map).into_iter().filter_map(|(field, value)| {
                let value = without_default(name, &field, plain(&field, &value));
                (!value.is_null()).then_some((field, value))
            });
            Value::Object(fields.collect())
        }
        Value::Array(items) => {
            let keyed = items.iter().map(|item| {
                let item_meaning = if item.is_object() { plain(name, item) } else { item.clone() };
                (key_of(name, item), item_meaning)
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
fn key_of(list: &str, item: &Value) -> Option<String> {
    let fields: &[&str] = match list {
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
        _ => default_of(list, field).as_str().unwrap_or("0").to_owned(),
    };
    let key: Vec<String> = fields.iter().map(text).collect();
    // The same secret can be mounted twice under different file names.
    let file = item["File"]["Name"].as_str().unwrap_or_default();
    Some(format!("{}/{file}", key.join("/")))
}

/// Normalizes a spec. Equivalent specs give equal results, apart from the order of fields.
pub fn meaning_of(spec: &Value) -> Value {
    plain("", spec)
}

/// Returns true if two specs are equivalent.
pub fn same_spec(one: &Value, other: &Value) -> bool {
    same_field("", "", one, other)
}

/// Returns true if two values of a field, such as `Delay` in `RestartPolicy`, are equivalent.
pub fn same_field(part: &str, field: &str, one: &Value, other: &Value) -> bool {
    one == other || meaning(part, field, one) == meaning(part, field, other)
}

/// Rewrites `wanted` to use the same notation as `there` wherever the two are equivalent, so that
/// only real differences remain.
pub fn in_notation_of(wanted: &Value, there: &Value) -> Value {
    match (wanted, there) {
        (Value::Object(wanted), Value::Object(there)) => object("", wanted, there),
        _ => wanted.clone(),
    }
}

fn object(part: &str, wanted: &Map<String, Value>, there: &Map<String, Value>) -> Value {
    let wanted = explicit(part, wanted);
    let new = wanted.keys().filter(|field| !there.contains_key(*field));
    let mut written = Map::new();
    for field in there.keys().chain(new) {
        let value = wanted.get(field).unwrap_or(&Value::Null);
        let old = there.get(field);
        let value = match (value, old.unwrap_or(&Value::Null)) {
            (value, old) if same_field(part, field, value, old) => old.clone(),
            (Value::Object(value), Value::Object(old)) => object(field, value, old),
            (Value::Array(value), Value::Array(old)) => list(field, value, old),
            (value, _) if is_empty(value) && meaning(part, field, value).is_null() => Value::Null,
            (value, _) => value.clone(),
        };
        if !value.is_null() || old.is_some_and(Value::is_null) {
            written.insert(field.clone(), value);
        }
    }
    Value::Object(written)
}

fn list(name: &str, wanted: &[Value], there: &[Value]) -> Value {
    let beside = |item: &Value, old: Option<&Value>| match (item, old) {
        (Value::Object(item), Some(Value::Object(old))) => object(name, item, old),
        (item, _) => item.clone(),
    };
    let keys = |list: &[Value]| -> Option<Vec<String>> {
        let keys = list.iter().map(|item| key_of(name, item)).collect::<Option<Vec<_>>>()?;
        let is_unique = (1..keys.len()).all(|at| !keys[..at].contains(&keys[at]));
        is_unique.then_some(keys)
    };
    let (Some(wanted_keys), Some(there_keys)) = (keys(wanted), keys(there)) else {
        let is_paired = wanted.len() == there.len();
        let items = wanted.iter().enumerate();
        return items.map(|(at, item)| beside(item, there.get(at).filter(|_| is_paired))).collect();
    };
    let place = |keys: &[String], key: &String| keys.iter().position(|one| one == key);
    let is_permuted =
        wanted.len() == there.len() && wanted_keys.iter().all(|key| there_keys.contains(key));
    if is_permuted {
        let in_place = there_keys
            .iter()
            .zip(there)
            .filter_map(|(key, old)| Some(beside(&wanted[place(&wanted_keys, key)?], Some(old))));
        return in_place.collect();
    }
    let keyed = wanted_keys.iter().zip(wanted);
    keyed.map(|(key, item)| beside(item, place(&there_keys, key).map(|at| &there[at]))).collect()
}
