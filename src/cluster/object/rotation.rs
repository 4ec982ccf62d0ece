//! Groups the versions of a rotated secret or config into a family.
//!
//! skep names a version `FAMILY-HASH`. A long family name is truncated to make room for the hash,
//! so the version also has the label [`FAMILY_LABEL`]. Older versions may lack that label.

use std::sync::Arc;

use serde_json::Value;

use crate::spec::{items, variables};

/// The label that holds the full name of the secret or config that an object is a version of.
pub const FAMILY_LABEL: &str = "skep.rotation.family";
/// The number of hex digits in the hash of a version's name.
pub const HASH_DIGITS: usize = 8;
/// The length of a family name that fits into the engine's limit of 64 along with the hash.
const MAX_PREFIX_LEN: usize = 64 - HASH_DIGITS - 1;

/// Returns the part of `family` that precedes the hash in the names of its versions.
pub fn version_prefix(family: &str) -> &str {
    family.get(..MAX_PREFIX_LEN).unwrap_or(family)
}

/// Splits a name of the form `PREFIX-HASH`.
fn split_hash(name: &str) -> Option<(&str, &str)> {
    let is_hex = |hash: &str| hash.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    name.rsplit_once('-').filter(|(_, hash)| hash.len() == HASH_DIGITS && is_hex(hash))
}

/// Returns true if `name` is a version whose prefix may have been truncated. Several families can
/// share such a prefix.
pub fn is_truncated_version(name: &str) -> bool {
    split_hash(name).is_some_and(|(prefix, _)| prefix.len() == MAX_PREFIX_LEN)
}

/// Returns the family of the object `name`, given its [`FAMILY_LABEL`]. An object is its own family
/// unless it is certain to be a version of another.
pub fn family_name<'a>(name: &'a str, label: Option<&'a str>) -> &'a str {
    let Some((prefix, hash)) = split_hash(name) else { return name };
    let is_date = hash.starts_with("20") && hash.bytes().all(|b| b.is_ascii_digit());
    // A label that does not match the name was copied from another object.
    match label.filter(|family| version_prefix(family) == prefix) {
        Some(family) => family,
        None if is_date || is_truncated_version(name) => name,
        None => prefix,
    }
}

/// Like [`family_name`], but takes all labels of the object.
pub fn rotation_family<'a>(name: &'a str, labels: &'a [(Arc<str>, Arc<str>)]) -> &'a str {
    let label = labels.iter().find(|(key, _)| &**key == FAMILY_LABEL);
    family_name(name, label.map(|(_, family)| &**family))
}

/// Returns the name under which views group an object. This also covers versions that were named by
/// hand, so writes must use [`rotation_family`] instead.
pub fn rotation_base_name<'a>(name: &'a str, labels: &'a [(Arc<str>, Arc<str>)]) -> &'a str {
    strip_version(rotation_family(name, labels))
}

/// Strips a trailing version number or hash from `name`. For example, `db-2` and `db_v3` both
/// become `db`. A name without such a suffix is returned unchanged.
fn strip_version(name: &str) -> &str {
    let Some(separator) = name.rfind(['-', '_', '.']) else { return name };
    let stem = &name[..separator];
    let tail = &name[separator + 1..];
    let number = tail.strip_prefix(['v', 'V']).unwrap_or(tail);
    let is_number = !number.is_empty() && number.bytes().all(|b| b.is_ascii_digit());
    let has_digit = tail.bytes().any(|b| b.is_ascii_digit());
    let is_hash = tail.len() >= 6 && has_digit && tail.bytes().all(|b| b.is_ascii_hexdigit());
    if (is_number || is_hash) && !stem.is_empty() { stem } else { name }
}

/// The first words of the variables from which database images take their initial passwords.
const DATABASE_PREFIXES: [&str; 9] = [
    "POSTGRES_",
    "POSTGRESQL_",
    "MYSQL_",
    "MARIADB_",
    "MONGO_INITDB_",
    "MONGODB_",
    "MSSQL_",
    "RABBITMQ_DEFAULT_",
    "DOCKER_INFLUXDB_INIT_",
];

/// Returns the secrets that the database with this `spec` reads only when it initializes its data.
/// Each has the variable that names its file, and its ID.
pub fn initial_passwords(spec: &Value) -> Vec<(&str, &str)> {
    let secrets = items(&spec["TaskTemplate"]["ContainerSpec"]["Secrets"]);
    let mut found = Vec::new();
    for (name, path) in variables(spec) {
        let Some(prefix) = DATABASE_PREFIXES.iter().find(|p| name.starts_with(*p)) else {
            continue;
        };
        // Clients such as Nextcloud use the same variables, but also name the server.
        let names_server = |other: &str| {
            other.strip_prefix(prefix).is_some_and(|rest| matches!(rest, "HOST" | "SERVER"))
        };
        let is_password = name.ends_with("_PASSWORD_FILE") || name.ends_with("_PASS_FILE");
        if !is_password || variables(spec).any(|(other, _)| names_server(other)) {
            continue;
        }

        let is_mounted_there = |secret: &&Value| {
            let target = secret["File"]["Name"].as_str();
            target == Some(path) || target.is_some() && target == path.strip_prefix("/run/secrets/")
        };
        let id = secrets.iter().find(is_mounted_there).and_then(|s| s["SecretID"].as_str());
        found.extend(id.map(|id| (name, id)));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strips_only_version_and_hash_suffixes() {
        for name in ["db", "db-1", "db-22", "db_v3", "db.4", "db-3f9a11", "db-20261121"] {
            assert_eq!(strip_version(name), "db", "{name}");
        }
        for unversioned in ["db-main", "app", "-1", "v2", "tls-cert", "db-facade", "x-"] {
            assert_eq!(strip_version(unversioned), unversioned, "{unversioned}");
        }
    }
}
