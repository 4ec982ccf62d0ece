//! Splits a tag into its version and the parts around it.

use std::ops::RangeInclusive;

/// The first numbers that are years rather than major versions.
const YEARS: RangeInclusive<u64> = 1990..=2099;
/// A lone number above this counts builds. Few projects have had as many major versions.
const MAX_LONE_MAJOR: u64 = 49;
/// The length of an abbreviated commit in Git.
const MIN_COMMIT_LEN: usize = 7;

/// A tag that contains a version, such as `v2.11.2`, `16.4-alpine` or `main-250`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagVersion<'t> {
    pub tag: &'t str,
    /// The text before the version, such as `main-`. It excludes a `v`.
    prefix: &'t str,
    /// The version as the tag spells it.
    digits: &'t str,
    numbers: Vec<u64>,
}

impl<'t> TagVersion<'t> {
    /// Returns `None` for a tag without a version, such as `latest` or a commit.
    pub fn parse(tag: &'t str) -> Option<Self> {
        let mut words = tag.split(['-', '_']);
        if words.find(|word| word.contains(|c: char| c.is_ascii_digit())).is_some_and(is_commit) {
            return None;
        }

        let (prefix, rest) = tag.split_at(tag.find(|c: char| c.is_ascii_digit())?);
        let len = rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len());
        let digits = rest[..len].trim_end_matches('.');
        let numbers = digits.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;
        Some(Self { tag, prefix: without_v(prefix), digits, numbers })
    }

    /// Returns the major version, unless the first number is a year, a date or a build's number.
    pub fn major(&self) -> Option<u64> {
        let first = self.numbers[0];
        let is_major = match self.digits.split('.').nth(1) {
            // `24.04` is a year and a month.
            Some(second) if second.len() == 2 && second.starts_with('0') => false,
            Some(_) => first < *YEARS.start(),
            None => first <= MAX_LONE_MAJOR,
        };
        // A prefix such as `main-` or `b` introduces the number of a build.
        let is_build = !self.prefix.is_empty() && self.numbers.len() == 1;
        (is_major && !is_build).then_some(first)
    }
}

fn is_commit(word: &str) -> bool {
    word.len() >= MIN_COMMIT_LEN
        && word.bytes().all(|byte| byte.is_ascii_hexdigit())
        && !word.bytes().all(|byte| byte.is_ascii_digit())
}

/// Removes the `v` of `v1.2` or `app-v1.2`, but not that of `dev1`.
fn without_v(prefix: &str) -> &str {
    let rest = prefix.strip_suffix(['v', 'V']);
    rest.filter(|rest| !rest.ends_with(|c: char| c.is_ascii_alphabetic())).unwrap_or(prefix)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn years_builds_and_commits_have_no_major_version() {
        let major = |tag| TagVersion::parse(tag).and_then(|version| version.major());
        for (tag, expected) in [("16", 16), ("16.4-alpine", 16), ("v2.11.2", 2), ("18beta1", 18)] {
            assert_eq!(major(tag), Some(expected), "{tag}");
        }
        for tag in [
            "2026.10.1",
            "2022-latest",
            "20260104",
            "24.04",
            "250",
            "main-7",
            "b12",
            "5563b30",
            "5563130",
            "latest",
        ] {
            assert_eq!(major(tag), None, "{tag}");
        }
    }
}
