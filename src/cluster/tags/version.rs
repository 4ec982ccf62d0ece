//! Splits a tag into its version and the parts around it.

use std::ops::RangeInclusive;

use super::words::{
    MIN_COMMIT_LEN, is_commit, is_platform, is_revision, numbers, pre_release_rank,
};

/// The first numbers that are years rather than major versions.
const YEARS: RangeInclusive<u64> = 1990..=2099;
/// A lone number above this counts builds. Few projects have had as many major versions.
const MAX_LONE_MAJOR: u64 = 49;

/// A tag that contains a version, such as `v2.11.2`, `16.4-alpine` or `main-250`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TagVersion<'t> {
    pub tag: &'t str,
    /// The text before the version, such as `main-`. It excludes a `v`.
    pub(super) prefix: &'t str,
    /// The version as the tag spells it.
    pub(super) digits: &'t str,
    pub(super) numbers: Vec<u64>,
    /// The words after the version that an update must preserve, such as `-alpine`.
    pub(super) variant: String,
    stage: Stage,
    /// The numbers that order the builds of one version, such as the 2 of `-r2`.
    revision: Vec<u64>,
}

/// How finished a version is. A release is ordered after its pre-releases.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Stage {
    PreRelease { rank: usize, numbers: Vec<u64> },
    Release,
}

/// What the first number of a version counts. Versions of different schemes have no order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Scheme {
    /// A date with or without a time, such as `20260104`.
    Date,
    Year,
    Counter,
}

impl<'t> TagVersion<'t> {
    /// Returns `None` for a tag without a version, such as `latest` or a commit.
    pub fn parse(tag: &'t str) -> Option<Self> {
        let (prefix, rest) = tag.split_at(version_start(tag)?);
        let len = rest.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(rest.len());
        let digits = rest[..len].trim_end_matches('.');
        let numbers = digits.split('.').map(|number| number.parse().ok()).collect::<Option<_>>()?;

        let mut version = Self {
            tag,
            prefix: without_v(prefix),
            digits,
            numbers,
            variant: String::new(),
            stage: Stage::Release,
            revision: Vec::new(),
        };
        version.read_suffix(&rest[digits.len()..]);
        Some(version)
    }

    /// Sorts the words after the version into the variant, the stage and the revision.
    fn read_suffix(&mut self, suffix: &str) {
        let mut continues_version = true;
        for word in suffix.split('-').filter(|word| !word.is_empty()) {
            // `1.2-3` and `17.0.9_9` continue the version, but `debian-12` names a variant.
            continues_version &=
                word.trim_start_matches('_').starts_with(|c: char| c.is_ascii_digit())
                    && !is_platform(word);

            if is_commit(word) || is_long_number(word) && !is_date(word) {
                self.variant += "-#commit";
            } else if let Some(rank) = pre_release_rank(word) {
                self.stage = Stage::PreRelease { rank, numbers: numbers(word) };
            } else if continues_version || is_revision(word) {
                self.revision.extend(numbers(word));
                self.variant += "-#";
            } else {
                self.variant += "-";
                self.variant += word;
            }
        }
    }

    pub fn is_pre_release(&self) -> bool {
        self.stage != Stage::Release
    }

    /// Returns the first `count` numbers as the tag spells them, such as `7.2` of `7.2.4`.
    pub fn leading_digits(&self, count: usize) -> &'t str {
        let end = self.digits.match_indices('.').nth(count - 1);
        end.map_or(self.digits, |(end, _)| &self.digits[..end])
    }

    pub fn has_more_numbers_than(&self, count: usize) -> bool {
        self.numbers.len() > count
    }

    /// Returns how many leading numbers both versions share. They are 0 after a major change.
    pub fn shared_numbers(&self, other: &Self) -> usize {
        self.numbers.iter().zip(&other.numbers).take_while(|(own, other)| own == other).count()
    }

    /// Returns true if this is an earlier version of the same series than `other`. A shorter tag,
    /// such as `16` for `16.4`, follows the latest of its versions, so it is not older than those.
    pub fn is_older_than(&self, other: &Self) -> bool {
        let is_same_series = self.prefix == other.prefix
            && self.variant == other.variant
            && self.scheme() == other.scheme();
        let is_shorter_form =
            self.numbers.len() < other.numbers.len() && other.numbers.starts_with(&self.numbers);
        is_same_series && !is_shorter_form && self.age_key() < other.age_key()
    }

    /// Returns the key that orders the versions of a series, oldest first.
    pub(super) fn age_key(&self) -> impl Ord + use<> {
        (self.numbers.clone(), self.stage.clone(), self.revision.clone())
    }

    pub(super) fn has_v(&self) -> bool {
        self.tag[self.prefix.len()..].starts_with(['v', 'V'])
    }

    pub(super) fn scheme(&self) -> Scheme {
        // The number of a build passes the years on its way up.
        let counts_builds = self.numbers.len() == 1 && !self.prefix.is_empty();
        if is_date(self.leading_digits(1)) {
            Scheme::Date
        } else if YEARS.contains(&self.numbers[0]) && !counts_builds {
            Scheme::Year
        } else {
            Scheme::Counter
        }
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

/// Returns the position of the first digit that belongs to neither a platform nor a commit.
fn version_start(tag: &str) -> Option<usize> {
    let mut offset = 0;
    for word in tag.split(['-', '_']) {
        match word.find(|c: char| c.is_ascii_digit()) {
            Some(_) if is_commit(word) => return None,
            Some(index) if !is_platform(word) => return Some(offset + index),
            _ => offset += word.len() + 1,
        }
    }
    None
}

/// Returns true for a number that is as long as a commit, which may happen to have only digits.
pub(super) fn is_long_number(word: &str) -> bool {
    word.len() >= MIN_COMMIT_LEN && word.bytes().all(|byte| byte.is_ascii_digit())
}

/// Returns true for `YYYYMMDD`, which a time or a counter may follow.
pub(super) fn is_date(digits: &str) -> bool {
    let is_within = |range, valid: RangeInclusive<u64>| {
        let part: Option<&str> = digits.get(range);
        part.and_then(|part| part.parse().ok()).is_some_and(|number| valid.contains(&number))
    };
    is_within(0..4, YEARS) && is_within(4..6, 1..=12) && is_within(6..8, 1..=31)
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
