//! Finds the tags that a service can be updated to: those that differ from its own tag only in
//! their version.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use skep_base::sort::SharedSort;

use super::{
    TagVersion,
    version::{is_date, is_long_number},
    words::{is_commit, numbers},
};

/// The versions of one variant and precision, newest first.
#[derive(Clone, Debug, Default)]
pub struct Series<'t> {
    pub versions: Vec<TagVersion<'t>>,
    /// The position of the running tag, unless that is a moving tag or a commit.
    pub running: Option<usize>,
    /// The newest release of a later edition of the variant, such as `-alpine3.21` for
    /// `-alpine3.19`, if it is newer than all `versions`. The variant has probably ended then.
    pub successor: Option<&'t str>,
}

/// The newest tag of each size of update.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NewerVersions {
    /// The first two numbers stay.
    pub patch: Option<String>,
    /// Only the first number stays.
    pub minor: Option<String>,
    pub major: Option<String>,
    /// See [`Series::successor`].
    pub successor: Option<String>,
}

impl NewerVersions {
    pub fn newest(&self) -> Option<&str> {
        let by_size = [&self.successor, &self.major, &self.minor, &self.patch];
        by_size.into_iter().find_map(Option::as_deref)
    }
}

impl<'t> Series<'t> {
    /// Returns the series of the `running` tag, which it contains even if `tags` doesn't. For a
    /// moving tag such as `latest` or `alpine`, these are the full versions of its variant.
    pub fn new(running: &'t str, tags: &'t [String]) -> Self {
        let reader = VersionReader::new(tags);
        let all = Vec::from_iter(tags.iter().filter_map(|tag| reader.parse(tag)));

        // `alpine3.20` looks like a version, but other tags have it as their variant.
        let variant = moving_variant(running, &all);
        let own = reader.parse(running).filter(|own| own.prefix.is_empty() || variant.is_empty());
        let Some(model) = own.clone().or_else(|| newest_full_version(running, &variant, &all))
        else {
            return Self::default();
        };

        let others = all.iter().filter(|other| is_comparable(&model, other));
        let others = others.filter(|other| other.variant == model.variant).cloned();
        let mut versions = Vec::from_iter(own.into_iter().chain(others));
        // Some repositories have each version both with and without a `v`.
        versions.shared_sort_by_cached_key(|version| {
            (Reverse(version.age_key()), version.tag != running, version.has_v() != model.has_v())
        });
        versions.dedup_by(|a, b| a.age_key() == b.age_key());

        let running = versions.iter().position(|version| version.tag == running);
        let successor = versions.first().and_then(|newest| find_successor(newest, &all));
        Self { versions, running, successor }
    }

    pub fn running_version(&self) -> Option<&TagVersion<'t>> {
        self.versions.get(self.running?)
    }

    /// Returns the versions that are newer than the running one, newest first.
    pub fn newer(&self) -> &[TagVersion<'t>] {
        &self.versions[..self.running.unwrap_or(0)]
    }

    pub fn newer_versions(&self) -> NewerVersions {
        let Some(running) = self.running_version() else { return NewerVersions::default() };
        let size = |version: &TagVersion<'_>| {
            // A new build of the same version is a patch, however few numbers the version has.
            if version.numbers == running.numbers {
                2
            } else {
                version.shared_numbers(running).min(2)
            }
        };
        let newest = |shared| {
            let found = self.newer().iter().find(|version| size(version) == shared);
            found.map(|version| version.tag.to_owned())
        };
        NewerVersions {
            patch: newest(2),
            minor: newest(1),
            major: newest(0),
            successor: self.successor.map(str::to_owned),
        }
    }
}

/// Parses the tags of one repository, in which a commit may happen to have only digits.
pub(super) struct VersionReader<'t> {
    /// The text before each commit, and the commit's length.
    commit_forms: BTreeSet<(&'t str, usize)>,
}

impl<'t> VersionReader<'t> {
    pub fn new(tags: &'t [String]) -> Self {
        let form = |tag: &'t String| {
            let commit = tag.split(['-', '_']).find(|word| is_commit(word))?;
            Some((&tag[..tag.find(commit)?], commit.len()))
        };
        Self { commit_forms: tags.iter().filter_map(form).collect() }
    }

    pub fn parse<'v>(&self, tag: &'v str) -> Option<TagVersion<'v>> {
        let version = TagVersion::parse(tag)?;
        let digits = version.digits;
        let is_commit = is_long_number(digits)
            && !is_date(digits)
            && self.commit_forms.iter().any(|form| *form == (version.prefix, digits.len()));
        (!is_commit).then_some(version)
    }
}

/// Returns the newest of `all` whose variant differs from that of `newest` only in higher numbers.
fn find_successor<'t>(newest: &TagVersion<'_>, all: &[TagVersion<'t>]) -> Option<&'t str> {
    let words = |variant: &str| variant.replace(|c: char| c.is_ascii_digit() || c == '.', "");
    let is_successor = |other: &&TagVersion<'_>| {
        other.numbers > newest.numbers
            && is_comparable(newest, other)
            && words(&other.variant) == words(&newest.variant)
            && numbers(&other.variant) > numbers(&newest.variant)
    };
    let found = all.iter().filter(is_successor).max_by_key(|v| (v.age_key(), numbers(&v.variant)));
    // A variant without a number, such as `-alpine`, has no editions.
    found.filter(|_| !numbers(&newest.variant).is_empty()).map(|version| version.tag)
}

/// Returns true if the versions have an order, whatever their variants are.
fn is_comparable(model: &TagVersion<'_>, other: &TagVersion<'_>) -> bool {
    model.prefix == other.prefix
        && (model.numbers.len(), model.scheme()) == (other.numbers.len(), other.scheme())
        && (model.is_pre_release() || !other.is_pre_release())
}

/// Returns the longest ending of `tag` that is the variant of a version, such as `-alpine` for
/// `stable-alpine`. The result is empty if there is none.
fn moving_variant(tag: &str, all: &[TagVersion<'_>]) -> String {
    let dashed = format!("-{tag}");
    let mut endings = dashed.match_indices('-').map(|(start, _)| &dashed[start..]);
    let is_variant =
        |ending: &&str| all.iter().any(|v| v.prefix.is_empty() && v.variant == *ending);
    endings.find(is_variant).unwrap_or_default().to_owned()
}

/// Returns the version that the moving `tag` most likely follows.
fn newest_full_version<'t>(
    tag: &str,
    variant: &str,
    all: &[TagVersion<'t>],
) -> Option<TagVersion<'t>> {
    let releases = || all.iter().filter(|version| !version.is_pre_release());

    // A branch such as `main` follows its builds, such as `main-250`.
    let branch = format!("{tag}-");
    let mut candidates = Vec::from_iter(releases().filter(|version| version.prefix == branch));
    if candidates.is_empty() {
        candidates.extend(releases().filter(|v| v.prefix.is_empty() && v.variant == variant));
    }

    // A stray year or build number is higher than any real version.
    if candidates.iter().any(|version| version.numbers.len() > 1) {
        candidates.retain(|version| version.numbers.len() > 1);
    }
    let mut counts = BTreeMap::new();
    for version in &candidates {
        *counts.entry(version.scheme()).or_insert(0_usize) += 1;
    }
    let (scheme, _) = counts.into_iter().max_by_key(|(_, count)| *count)?;

    let usual = candidates.into_iter().filter(|version| version.scheme() == scheme);
    usual.max_by_key(|version| (version.age_key(), version.has_v())).cloned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(text: &str) -> Vec<String> {
        text.split_whitespace().map(str::to_owned).collect()
    }

    #[track_caller]
    fn assert_series(running: &str, tags: &str, expected: &str) {
        let tags = words(tags);
        let series = Series::new(running, &tags);
        assert_eq!(Vec::from_iter(series.versions.iter().map(|v| v.tag)).join(" "), expected);
    }

    #[test]
    fn series_keeps_the_variant_the_precision_and_the_spelling() {
        let tags =
            "4.9-slim 4.10-slim 4.10 5-slim 5.1-slim 5.1-slim3.2 5.1.1-slim 5.2rc1-slim slim";
        assert_series("4.9-slim", tags, "5.1-slim 4.10-slim 4.9-slim");
        assert_series("v1.0", "1.0 1.1 v1.1 1.2 v1.2-nanoserver arm64v8-1.3", "1.2 v1.1 v1.0");
    }

    #[test]
    fn pre_releases_appear_only_if_one_is_running() {
        let tags = "1.0.0 1.1.0-rc.10 1.1.0-rc.2 1.1.0b3 1.1.0.dev7 1.1.0 1.2.0-M1";
        assert_series("1.0.0", tags, "1.1.0 1.0.0");
        let all = "1.2.0-M1 1.1.0 1.1.0-rc.10 1.1.0-rc.2 1.1.0b3 1.1.0.dev7 1.0.0";
        assert_series("1.1.0b3", tags, all);
    }

    #[test]
    fn years_dates_and_commits_do_not_succeed_a_version() {
        assert_series("10.2.1", "10.2.1 10.3.0 2021.12.16", "10.3.0 10.2.1");
        assert_series("3", "3 4 2022 20260104 5563130 0a1b2c3", "4 3");
        assert_series("sha-5563130", "sha-5563130 sha-9563130 sha-0a1b2c3", "");
        assert_series("main-1999", "main-2000 main-999 next-3000", "main-2000 main-1999 main-999");
        assert_series("5563130", "5563130 5563131", "5563131 5563130");
    }

    #[test]
    fn builds_of_a_version_are_ordered_by_their_counter() {
        let tags = "1.2-os-12-r9 1.2-os-12-r10 1.3-os-12-r0 1.4-os-13-r0";
        assert_series("1.2-os-12-r9", tags, "1.3-os-12-r0 1.2-os-12-r10 1.2-os-12-r9");
        assert_series(
            "1.4-5563b30",
            "1.5-0a1b2c3 1.6-1234567 2.0",
            "1.6-1234567 1.5-0a1b2c3 1.4-5563b30",
        );
        let dated = "R.2025-01-16T16-07-38Z R.2024-12-01T09-00-00Z R.2024-02-03T10-00-00Z";
        assert_series("R.2024-12-01T09-00-00Z", dated, dated);
    }

    #[test]
    fn moving_tag_gets_the_full_versions_of_its_variant() {
        let tags = "9.6.24 17.2 18 18.6 18.6-slim 18.6-slim3.2 19beta1 2021.1 main-7 main-10";
        assert_series("latest", tags, "18.6 17.2");
        assert_series("stable-slim", tags, "18.6-slim");
        assert_series("slim3.2", tags, "18.6-slim3.2");
        assert_series("main", tags, "main-10 main-7");
    }

    #[test]
    fn variant_has_a_successor_only_once_it_gets_no_more_releases() {
        let tags = words("20.1-os3.9 20.2-os3.10 22.0-os3.10 22.0-os3.11 23.0-os 23.0-other4");
        let successor = |running| Series::new(running, &tags).successor;
        assert_eq!(successor("20.1-os3.9"), Some("22.0-os3.11"));
        assert_eq!(successor("20.2-os3.10"), None);
        assert_eq!(successor("19.0-os"), None);
    }

    #[test]
    fn newer_versions_are_the_newest_of_each_size() {
        let tags = words("1.7 1.8 1.9 7.2.3 7.2.4 7.2.5 7.2.16 7.4.0 7.4.11 8.0.1 8.10.1");
        let newer = |running| {
            let NewerVersions { patch, minor, major, .. } =
                Series::new(running, &tags).newer_versions();
            [patch, minor, major].map(Option::unwrap_or_default)
        };
        assert_eq!(newer("7.2.4"), ["7.2.16", "7.4.11", "8.10.1"]);
        assert_eq!(newer("1.8"), ["", "1.9", ""]);
        assert_eq!(newer("8.10.1"), ["", "", ""]);
        assert_eq!(newer("latest"), ["", "", ""]);
    }
}
