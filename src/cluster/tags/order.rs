//! Orders all tags of a repository so that the likely choices come first.

use std::{cmp::Reverse, collections::BTreeMap};

use skep_base::sort::SharedSort;

use super::{
    Series, TagVersion,
    series::VersionReader,
    words::{is_platform, pre_release_rank},
};

/// The groups of tags, in the order in which they are listed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    /// The tag is in the running tag's series, at this position.
    Series(usize),
    /// The service has run the tag. This is its position among those, newest first.
    Used(usize),
    Word,
    OtherVersion,
    /// The tag is a pre-release, or for another platform.
    Unusual,
    Commit,
}

/// Sorts `tags` for a service that has run the tags in `used`, of which the first is
/// the current one.
pub fn order(tags: &[String], used: &[String]) -> Vec<String> {
    let series = Series::new(used.first().map_or("", String::as_str), tags);
    let positions = series.versions.iter().enumerate();
    let positions = BTreeMap::from_iter(positions.map(|(index, version)| (version.tag, index)));
    let reader = VersionReader::new(tags);

    let key = |tag: &&String| {
        let version = reader.parse(tag);
        let group = match (positions.get(tag.as_str()), used.iter().position(|used| used == *tag)) {
            (Some(position), _) => Group::Series(*position),
            (None, Some(position)) => Group::Used(position),
            _ if !is_offered(tag) => Group::Unusual,
            _ if version.is_some() => Group::OtherVersion,
            _ if tag.contains(|c: char| c.is_ascii_digit()) => Group::Commit,
            _ => Group::Word,
        };
        (group, Reverse(version.map(|version| version.age_key())), (*tag).clone())
    };

    // Signatures and attestations are stored under tags too, but can't be run.
    let mut ordered = Vec::from_iter(tags.iter().filter(|tag| !tag.starts_with("sha256-")));
    ordered.shared_sort_by_cached_key(key);
    ordered.dedup();
    ordered.into_iter().cloned().collect()
}

/// Returns false for a pre-release and for a tag that names a platform. They are listed only if the
/// user searches for them, or runs one.
pub fn is_offered(tag: &str) -> bool {
    let is_unusual = |word: &str| is_platform(word) || pre_release_rank(word).is_some();
    !tag.split(['-', '_']).any(is_unusual)
        && !TagVersion::parse(tag).is_some_and(|version| version.is_pre_release())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ordered(tags: &str, used: &str) -> String {
        let words = |text: &str| Vec::from_iter(text.split(' ').map(str::to_owned));
        order(&words(tags), &words(used)).join(" ")
    }

    #[test]
    fn series_of_the_running_tag_comes_first_with_the_highest_on_top() {
        assert_eq!(
            ordered("1.10.0 1.10.0-rc1 1.2.0 1.9.0 2 latest sha256-0a1b.sig 5563b30", "1.9.0"),
            "1.10.0 1.9.0 1.2.0 latest 2 1.10.0-rc1 5563b30"
        );
    }

    #[test]
    fn commit_tags_start_with_those_that_the_service_has_run() {
        assert_eq!(
            ordered(
                "latest main-0a1b2c3 main-5563b30 main-9999999 main-f00d123",
                "main-f00d123 main-5563b30"
            ),
            "main-f00d123 main-5563b30 latest main-0a1b2c3 main-9999999"
        );
    }
}
