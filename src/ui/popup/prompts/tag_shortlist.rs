//! Chooses the tags that the prompt shows before the user types. They answer the question "where
//! can I go from here?".

use std::collections::BTreeSet;

use skep_base::sort::SharedSort;
use skep_cluster::tags::{Series, TagVersion, is_offered};

/// The number of tags that are visible at a time.
pub(super) const MAX_ROWS: usize = 8;

/// A tag, and the reason why it is listed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TagRow {
    pub tag: String,
    pub note: String,
}

/// The tags of a repository, and those that the service has run.
pub(super) struct Shortlist<'t> {
    /// All tags, with the likely choices first.
    pub tags: &'t [String],
    /// The current tag, or an empty string if the image has none.
    pub running: &'t str,
    pub previous: Option<&'t str>,
    /// False if the registry has more tags, so that the newest is unknown.
    pub is_complete: bool,
}

impl Shortlist<'_> {
    /// Returns the rows that are visible at first, followed by those that scrolling reveals.
    pub fn rows(&self) -> Vec<TagRow> {
        let series = Series::new(self.running, self.tags);
        let in_series = BTreeSet::from_iter(series.versions.iter().map(|version| version.tag));
        let outside = |tag: &&str| !tag.is_empty() && !in_series.contains(tag);

        // A moving tag or a commit has no place among the versions.
        let moving = Some(self.running).filter(outside);
        let previous = self.previous.filter(|tag| outside(tag) && *tag != self.running);
        let successor = series.successor.filter(|tag| moving.is_none() && Some(*tag) != previous);
        let room = MAX_ROWS - [moving, previous, successor].into_iter().flatten().count();
        let chosen = self.choose(&series, room);

        let version_row = |index: usize| TagRow {
            tag: series.versions[index].tag.to_owned(),
            note: self.note(&series, index, chosen.len() < series.versions.len()),
        };
        let mut rows = Vec::from_iter(moving.map(|tag| self.plain_row(tag)));
        rows.extend(successor.map(other_variant));
        rows.extend(chosen.iter().copied().map(version_row));
        rows.extend(previous.map(|tag| self.plain_row(tag)));

        let first_older = chosen.last().map_or(0, |last| last + 1);
        rows.extend((first_older..series.versions.len()).map(version_row));

        let others = self.tags.iter().map(String::as_str).filter(outside);
        let is_new = |tag: &&str| ![moving, previous, successor].contains(&Some(*tag));
        let others = others.filter(is_new).filter(|tag| is_offered(tag));
        // Below the older versions, these would otherwise seem to be older still.
        rows.extend(others.map(|tag| match TagVersion::parse(tag) {
            Some(_) if series.running.is_some() => other_variant(tag),
            _ => self.plain_row(tag),
        }));
        rows
    }

    /// Returns a row that is marked only if the service runs its tag, or did so before.
    pub fn plain_row(&self, tag: &str) -> TagRow {
        let note = match tag {
            tag if tag == self.running => "running",
            tag if Some(tag) == self.previous => "previous",
            _ => "",
        };
        TagRow { tag: tag.to_owned(), note: note.to_owned() }
    }

    /// Returns the positions of at most `room` versions of `series`.
    fn choose(&self, series: &Series<'_>, room: usize) -> BTreeSet<usize> {
        let versions = &series.versions;
        let Some(running) = series.running else { return (0..versions.len().min(room)).collect() };

        let newest_sharing = |count| {
            versions.iter().position(|version| version.shared_numbers(&versions[running]) >= count)
        };
        let previous = versions.iter().position(|version| Some(version.tag) == self.previous);
        let milestones = [Some(running), Some(0), newest_sharing(1), newest_sharing(2), previous];
        let milestones = Vec::from_iter(milestones.into_iter().flatten());

        // An upgrade often has to pass through each major version, and sometimes each minor one.
        let newest_of_each = |count: usize| {
            let newer = (0..running).rev();
            newer.filter(move |&index| is_newest_of(versions, index, count))
        };
        let in_same_major = |index: &usize| versions[*index].shared_numbers(&versions[running]) > 0;
        let has_patches = |index: &usize| versions[*index].has_more_numbers_than(2);
        let older = Some(running + 1).filter(|index| *index < versions.len());

        // A row between the running tag and its nearest upgrade would take the first step up.
        let upgrade = milestones.iter().copied().filter(|index| *index < running).max();
        let is_skipped = |index: usize| upgrade.is_some_and(|up| (up..running).contains(&index));
        let distance_below = |index: usize| {
            milestones.iter().filter_map(|milestone| index.checked_sub(*milestone)).min()
        };
        let mut neighbors = Vec::from_iter(0..versions.len());
        neighbors.shared_sort_by_cached_key(|&index| (is_skipped(index), distance_below(index)));

        let by_importance = (milestones.iter().copied())
            .chain(older)
            .chain(newest_of_each(1))
            .chain(newest_of_each(2).filter(in_same_major).filter(has_patches))
            .chain(neighbors);
        let mut chosen = BTreeSet::new();
        for index in by_importance {
            if chosen.len() < room {
                chosen.insert(index);
            }
        }
        chosen
    }

    /// Describes the version at `index`. If no version is skipped, the order shows which is newest.
    fn note(&self, series: &Series<'_>, index: usize, skips_versions: bool) -> String {
        let version = &series.versions[index];
        let mut notes = Vec::from_iter(Some(self.plain_row(version.tag).note));
        notes.retain(|note| !note.is_empty());

        let is_newer = series.running.is_none_or(|running| index < running);
        let newest = if self.is_complete { "newest" } else { "newest listed" };
        // `newest 7` would only repeat a tag that has no more numbers than that.
        let group = [1, 2].into_iter().find(|&count| {
            is_newest_of(&series.versions, index, count) && version.has_more_numbers_than(count)
        });
        match group {
            _ if !skips_versions => {}
            _ if index == 0 => notes.push(newest.to_owned()),
            Some(count) if is_newer => {
                notes.push(format!("{newest} {}", version.leading_digits(count)))
            }
            _ => {}
        }

        let running_major = series.running_version().and_then(TagVersion::major);
        if is_newer && running_major.is_some_and(|major| version.major() > Some(major)) {
            notes.push("major".to_owned());
        }
        notes.join(", ")
    }
}

fn other_variant(tag: &str) -> TagRow {
    TagRow { tag: tag.to_owned(), note: "other variant".to_owned() }
}

/// Returns true if no newer version starts with the same `count` numbers as the one at `index`.
fn is_newest_of(versions: &[TagVersion<'_>], index: usize, count: usize) -> bool {
    index == 0 || versions[index].shared_numbers(&versions[index - 1]) < count
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns three major versions with three minor versions and ten patches each, and `others`.
    fn repository(others: &str) -> Vec<String> {
        let versions = (0..90).map(|n| format!("{}.{}.{}", 7 + n / 30, n / 10 % 3, n % 10));
        versions.chain(others.split_whitespace().map(str::to_owned)).collect()
    }

    fn rows(tags: &[String], running: &str, previous: Option<&str>) -> Vec<String> {
        let rows = Shortlist { tags, running, previous, is_complete: true }.rows();
        rows.iter().map(|row| format!("{} {}", row.tag, row.note).trim().to_owned()).collect()
    }

    #[test]
    fn version_is_listed_between_its_upgrades_and_its_predecessors() {
        assert_eq!(
            rows(&repository(""), "7.0.4", Some("7.0.1"))[..MAX_ROWS],
            [
                "9.2.9 newest, major",
                "8.2.9 newest 8, major",
                "7.2.9 newest 7",
                "7.1.9 newest 7.1",
                "7.0.9 newest 7.0",
                "7.0.4 running",
                "7.0.3",
                "7.0.1 previous",
            ]
        );
    }

    #[test]
    fn nearest_newer_row_is_the_newest_release_of_the_running_version() {
        let tags = Vec::from_iter((0..30).map(|n| format!("{}.{}", 16 + n / 15, n % 15)));
        let rows = rows(&tags, "16.4", None);
        assert!(
            rows.windows(2).any(|pair| pair == ["16.14 newest 16", "16.4 running"]),
            "{rows:?}"
        );
    }

    #[test]
    fn moving_tag_is_followed_by_the_newest_versions() {
        let rows = rows(&repository("latest"), "latest", None);
        assert_eq!(rows[..3], ["latest running", "9.2.9 newest", "9.2.8"]);
    }

    #[test]
    fn platforms_and_pre_releases_are_listed_only_while_one_runs() {
        let tags = repository("9.3.0-rc1 9.2.9-nanoserver arm64v8-9.2.9 nightly 10beta1 latest");
        assert_eq!(rows(&tags, "7.0.4", None).last().unwrap(), "latest");
        assert!(rows(&tags, "7.0.4", None).iter().all(|row| is_offered(row)));
        assert_eq!(rows(&tags, "9.3.0-rc1", None)[0], "9.3.0-rc1 running, newest");
    }
}
