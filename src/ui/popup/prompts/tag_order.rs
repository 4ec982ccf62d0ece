//! Orders a repository's tags so that the likely choices come first.

use std::cmp::Reverse;

use skep_base::sort::SharedSort;

/// The length of an abbreviated commit in Git.
const MIN_COMMIT_LEN: usize = 7;

/// The groups of tags, in the order in which they are listed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    /// `16.5-alpine` for `16.4-alpine`.
    SameForm,
    /// `17-alpine` for `16.4-alpine`.
    SameVariant,
    /// The service has run the tag. This is its position among those, newest first.
    Used(usize),
    OtherVersion,
    Word,
    Commit,
}

/// Sorts `tags` for a service that has run the tags in `used`, of which the first is the current
/// one.
pub(super) fn order(mut tags: Vec<String>, used: &[String]) -> Vec<String> {
    let current = used.first().map(String::as_str).filter(|tag| is_version(tag)).map(form);
    let group = |tag: &str| {
        let own = is_version(tag).then(|| form(tag));
        match (current.as_ref().zip(own.as_ref()), used.iter().position(|used| used == tag)) {
            (Some((current, own)), _) if current == own => Group::SameForm,
            (Some((current, own)), _) if variant(current) == variant(own) => Group::SameVariant,
            (_, Some(position)) => Group::Used(position),
            _ if own.is_some() => Group::OtherVersion,
            _ if is_commit(tag) => Group::Commit,
            _ => Group::Word,
        }
    };
    // Signatures and attestations are stored under tags too, but can't be run.
    tags.retain(|tag| !tag.starts_with("sha256-"));
    tags.shared_sort_by_cached_key(|tag| {
        let numbers = if is_version(tag) { numbers(tag) } else { Vec::new() };
        (group(tag), Reverse(numbers), tag.clone())
    });
    tags.dedup();
    tags
}

fn is_commit(tag: &str) -> bool {
    let is_hash = |word: &str| {
        word.len() >= MIN_COMMIT_LEN
            && word.bytes().all(|byte| byte.is_ascii_hexdigit())
            && !word.bytes().all(|byte| byte.is_ascii_digit())
    };
    // In `1.4.2-5563b30`, the version gives the order.
    tag.split(['-', '_'])
        .find(|word| word.contains(|c: char| c.is_ascii_digit()))
        .is_some_and(is_hash)
}

fn is_version(tag: &str) -> bool {
    tag.contains(|c: char| c.is_ascii_digit()) && !is_commit(tag)
}

/// Replaces each number, and each commit, with `#`.
fn form(tag: &str) -> String {
    let words = tag.split('-').map(|word| if is_commit(word) { "0" } else { word });
    let mut form =
        Vec::from_iter(words).join("-").replace(|c: char| c.is_ascii_digit(), "#").into_bytes();
    form.dedup_by(|a, b| *a == b'#' && *b == b'#');
    String::from_utf8_lossy(&form).into_owned()
}

/// Returns a form without the precision of its versions.
fn variant(form: &str) -> String {
    form.replace(".#", "")
}

fn numbers(tag: &str) -> Vec<u64> {
    let numbers = tag.split(|c: char| !c.is_ascii_digit()).filter(|number| !number.is_empty());
    numbers.map(|number| number.parse().unwrap_or(u64::MAX)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ordered(tags: &str, used: &str) -> String {
        let words = |text: &str| Vec::from_iter(text.split(' ').map(str::to_owned));
        order(words(tags), &words(used)).join(" ")
    }

    #[test]
    fn versions_of_the_current_form_come_first_with_the_highest_on_top() {
        assert_eq!(
            ordered("1.10.0 1.10.0-rc1 1.2.0 1.9.0 2 latest sha256-0a1b.sig 5563b30", "1.9.0"),
            "1.10.0 1.9.0 1.2.0 2 1.10.0-rc1 latest 5563b30"
        );
        assert_eq!(
            ordered(
                "16.10-alpine 16.4 16.4-alpine 17-alpine 17.1 17.1-alpine alpine",
                "16.4-alpine"
            ),
            "17.1-alpine 16.10-alpine 16.4-alpine 17-alpine 17.1 16.4 alpine"
        );
        assert_eq!(
            ordered("1.4-5563b30 1.5-0a1b2c3 2.0", "1.4-5563b30"),
            "1.5-0a1b2c3 1.4-5563b30 2.0"
        );
    }

    #[test]
    fn commit_tags_start_with_those_that_the_service_has_run() {
        assert_eq!(
            ordered("latest main-0a1b2c3 main-5563b30 main-f00d123", "main-f00d123 main-5563b30"),
            "main-f00d123 main-5563b30 latest main-0a1b2c3"
        );
    }
}
