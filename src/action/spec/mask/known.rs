//! Masks the values that are known to be secret in places whose names don't reveal that.

use std::cmp::Reverse;

use serde_json::Value;
use skep_base::sort::SharedSort;
use skep_cluster::{COMMAND_FIELDS, SpecSettings};

use super::{MaskFn, PLACEHOLDER_PREFIX};

/// The minimum length of a secret that is also masked in other strings. Shorter secrets are often
/// ordinary words.
const MIN_SEARCHED_SECRET_LEN: usize = 6;

/// Reduces `secrets` to those that can be searched for in `documents`, longest first.
///
/// A secret that is also a name stays visible there. `<hidden>:16` in place of an image would
/// reveal that the password is `postgres`.
pub(super) fn searchable(mut secrets: Vec<String>, documents: &[&Value]) -> Vec<String> {
    secrets.retain(|secret| secret.len() >= MIN_SEARCHED_SECRET_LEN);
    if secrets.is_empty() {
        return secrets;
    }

    let mut found = SpecSettings::default();
    for document in documents {
        found.add(document);
    }
    secrets.retain(|secret| !found.names.iter().any(|name| name.contains(secret.as_str())));

    // A secret may contain a shorter one.
    secrets.shared_sort_by_key(|secret| Reverse(secret.len()));
    secrets.dedup();
    secrets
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
