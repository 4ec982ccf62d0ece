//! Masks the values that are known to be secret in places whose names don't reveal that.

use std::cmp::Reverse;

use serde_json::Value;
use skep_base::sort::SharedSort;

use super::{COMMAND_FIELDS, MaskFn, PLACEHOLDER_PREFIX};

/// The minimum length of a secret that is also masked in other strings. Shorter secrets are often
/// ordinary words.
const MIN_SEARCHED_SECRET_LEN: usize = 6;

/// The fields that hold the name of an object, an image or a user.
const NAME_FIELDS: [&str; 9] = [
    "Name",
    "Image",
    "Hostname",
    "User",
    "Source",
    "Target",
    "Aliases",
    "SecretName",
    "ConfigName",
];

/// The last words of the variables and options that hold a name or a port.
const NAME_SETTINGS: [&str; 9] =
    ["user", "username", "name", "db", "dbname", "database", "host", "hostname", "port"];

/// The short options with which most clients take a user, a host or a database.
const NAME_OPTIONS: [&str; 4] = ["-u", "-U", "-h", "-d"];

/// Reduces `secrets` to those that can be searched for in `documents`, longest first.
///
/// A secret that is also a name stays visible there. `<hidden>:16` in place of an image would
/// reveal that the password is `postgres`.
pub(super) fn searchable(mut secrets: Vec<String>, documents: &[&Value]) -> Vec<String> {
    secrets.retain(|secret| secret.len() >= MIN_SEARCHED_SECRET_LEN);
    if secrets.is_empty() {
        return secrets;
    }

    let mut names = Vec::new();
    for document in documents {
        collect_names("", document, &mut names);
    }
    secrets.retain(|secret| !names.iter().any(|name| name.contains(secret.as_str())));

    // A secret may contain a shorter one.
    secrets.shared_sort_by_key(|secret| Reverse(secret.len()));
    secrets.dedup();
    secrets
}

/// Adds the names in `value`, which is the content of `field`.
fn collect_names<'v>(field: &str, value: &'v Value, names: &mut Vec<&'v str>) {
    match value {
        Value::Object(map) => map.iter().for_each(|(key, inner)| collect_names(key, inner, names)),
        Value::Array(words) if COMMAND_FIELDS.contains(&field) => {
            names.extend(names_in_command(words));
        }
        Value::Array(items) => items.iter().for_each(|item| collect_names(field, item, names)),
        Value::String(text) if NAME_FIELDS.contains(&field) => names.push(text),
        Value::String(text) if field == "Env" => {
            let variable = text.split_once('=').filter(|(key, _)| is_name_setting(key));
            names.extend(variable.map(|(_, value)| value).filter(|value| is_name(value)));
        }
        _ => {}
    }
}

/// Returns the values of the options that take a name.
fn names_in_command(arguments: &[Value]) -> Vec<&str> {
    let texts = arguments.iter().filter_map(Value::as_str);
    let words = texts.flat_map(|text| text.split([' ', '=', '"', '\'']));
    let words = Vec::from_iter(words.filter(|word| !word.is_empty()));

    let takes_name = |word: &str| {
        NAME_OPTIONS.contains(&word) || word.starts_with("--") && is_name_setting(word)
    };
    let pairs = words.windows(2).filter(|pair| takes_name(pair[0]) && is_name(pair[1]));
    pairs.map(|pair| pair[1]).collect()
}

fn is_name_setting(setting: &str) -> bool {
    let last_word = setting.rsplit(['_', '-', '.']).next().unwrap_or(setting);
    NAME_SETTINGS.iter().any(|word| last_word.eq_ignore_ascii_case(word))
}

/// Returns false for a login such as `user:password`, a URL or a request's body.
fn is_name(text: &str) -> bool {
    text.chars().all(|c| c.is_alphanumeric() || matches!(c, '_' | '-' | '.'))
}

/// Masks `secrets` in the commands, arguments and health checks of a document.
pub(super) fn mask_in_commands(value: &mut Value, secrets: &[String], mask: MaskFn<'_>) {
    match value {
        Value::Object(map) => {
            for (key, inner) in map {
                if COMMAND_FIELDS.contains(&key.as_str()) && inner.is_array() {
                    mask_in_strings(inner, secrets, mask);
                } else {
                    mask_in_commands(inner, secrets, mask);
                }
            }
        }
        Value::Array(items) => {
            items.iter_mut().for_each(|item| mask_in_commands(item, secrets, mask));
        }
        _ => {}
    }
}

/// Masks `secrets` in all strings of a document.
pub(super) fn mask_in_strings(value: &mut Value, secrets: &[String], mask: MaskFn<'_>) {
    match value {
        Value::Object(map) => {
            map.values_mut().for_each(|inner| mask_in_strings(inner, secrets, mask));
        }
        Value::Array(items) => {
            items.iter_mut().for_each(|item| mask_in_strings(item, secrets, mask))
        }
        Value::String(text) => *text = mask_in_text(text, secrets, mask),
        _ => {}
    }
}

/// Masks every occurrence of `secrets` in `text`.
/// Placeholders stay intact, so that they can be restored.
pub(super) fn mask_in_text(text: &str, secrets: &[String], mask: MaskFn<'_>) -> String {
    let secrets = Vec::from_iter(secrets.iter().filter(|secret| text.contains(secret.as_str())));
    if secrets.is_empty() {
        return text.to_owned();
    }

    let mut masked = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        let placeholder_end = rest.strip_prefix(PLACEHOLDER_PREFIX).and_then(|_| rest.find('>'));
        let secret = secrets.iter().find(|secret| rest.starts_with(secret.as_str()));
        let len = match (placeholder_end, secret) {
            (Some(end), _) => {
                masked += &rest[..=end];
                end + 1
            }
            (None, Some(secret)) => {
                masked += &mask(secret);
                secret.len()
            }
            (None, None) => {
                masked.push(next);
                next.len_utf8()
            }
        };
        rest = &rest[len..];
    }
    masked
}
