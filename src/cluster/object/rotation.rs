//! Groups the versions of a rotated secret or config, such as `name-1` and `name-2`.

/// Strips a trailing version number or hash from `name`. For example, `db-2` and `db_v3` both
/// become `db`. A name without such a suffix is returned unchanged.
pub fn rotation_base_name(name: &str) -> &str {
    let Some(separator) = name.rfind(['-', '_', '.']) else { return name };
    let (stem, tail) = (&name[..separator], &name[separator + 1..]);
    let number = tail.strip_prefix(['v', 'V']).unwrap_or(tail);
    let is_number = !number.is_empty() && number.bytes().all(|b| b.is_ascii_digit());
    let has_digit = tail.bytes().any(|b| b.is_ascii_digit());
    let is_hash = tail.len() >= 6 && has_digit && tail.bytes().all(|b| b.is_ascii_hexdigit());
    if (is_number || is_hash) && !stem.is_empty() { stem } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn strips_only_version_and_hash_suffixes() {
        for name in ["db", "db-1", "db-22", "db_v3", "db.4", "db-3f9a11", "db-20261121"] {
            assert_eq!(rotation_base_name(name), "db", "{name}");
        }
        for unversioned in ["db-main", "app", "-1", "v2", "tls-cert", "db-facade", "x-"] {
            assert_eq!(rotation_base_name(unversioned), unversioned, "{unversioned}");
        }
    }
}
