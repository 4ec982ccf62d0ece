//! Formats counts and lists of names.

/// Formats a count with the matching form of a noun, such as `1 task` or `3 tasks`.
pub fn pluralize(n: impl TryInto<u64>, singular: &str, plural: &str) -> String {
    let n = n.try_into().unwrap_or(u64::MAX);
    format!("{n} {}", if n == 1 { singular } else { plural })
}

/// Joins up to four names, such as `a, b, c, d and 4 more`.
pub fn name_list(names: impl IntoIterator<Item: AsRef<str>>) -> String {
    const MAX_NAMES: usize = 4;
    let names = Vec::from_iter(names);
    let names: Vec<&str> = names.iter().map(AsRef::as_ref).collect();
    match names.split_at_checked(MAX_NAMES) {
        Some((shown, rest @ [_, ..])) => format!("{} and {} more", shown.join(", "), rest.len()),
        _ => names.join(", "),
    }
}
