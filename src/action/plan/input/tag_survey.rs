//! Decides which repositories to list, in order to find the newer versions of all services.

use std::collections::{BTreeMap, BTreeSet};

use skep_cluster::{
    RegistryError, TagError, TagList,
    hosts::{is_image_id, reference_key},
    image_parts,
    tags::{NewerVersions, Series, TagVersion},
};

use super::{CheckGap, TagCheck};
use crate::spec::image::registry_name;

/// The number of repositories that are listed at a time.
const MAX_CONCURRENT_LISTINGS: usize = 4;

/// What is known about the versions that are newer than a service's tag.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct VersionCheck {
    pub newer: NewerVersions,
    /// The reason why there may be more, because some or all tags could not be listed.
    pub gap: Option<TagError>,
}

/// Lists each repository once. The caller sends the requests, so a survey stops when it is dropped.
#[derive(Clone, Debug, Default)]
pub struct TagSurvey {
    waiting: BTreeSet<String>,
    in_progress: BTreeSet<String>,
    total: usize,
    /// The registries that get no more requests, with the reason.
    stopped: BTreeMap<String, TagError>,
}

impl TagSurvey {
    pub fn new(checks: &[TagCheck]) -> Self {
        let waiting = BTreeSet::from_iter(checks.iter().filter_map(repository_of));

        let is_limited =
            |check: &&TagCheck| check.gap == Some(CheckGap::Registry(RegistryError::RateLimited));
        let stop =
            |check: &TagCheck| (registry_name(&check.image).to_owned(), TagError::RateLimited);
        let stopped = checks.iter().filter(is_limited).map(stop).collect();
        Self { total: waiting.len(), waiting, in_progress: BTreeSet::new(), stopped }
    }

    /// Returns the repositories to list now. Those of a stopped registry get its error instead.
    pub fn start_listings(&mut self, checks: &mut [TagCheck]) -> Vec<String> {
        let mut started = Vec::new();
        while self.in_progress.len() < MAX_CONCURRENT_LISTINGS
            && let Some(repository) = self.waiting.pop_first()
        {
            if let Some(error) = self.stopped.get(registry_name(&repository)) {
                compare(&repository, &Err(error.clone()), checks);
            } else {
                self.in_progress.insert(repository.clone());
                started.push(repository);
            }
        }
        started
    }

    /// Adds the `result` of a listing to the checks of the services that use `repository`.
    pub fn record(
        &mut self,
        repository: &str,
        result: &Result<TagList, TagError>,
        checks: &mut [TagCheck],
    ) {
        self.in_progress.remove(repository);
        if let Some(error) = gap_of(result).filter(|error| error.affects_whole_registry()) {
            self.stopped.insert(registry_name(repository).to_owned(), error.clone());
        }
        compare(repository, result, checks);
    }

    /// Returns the number of finished listings and of all listings, unless all have finished.
    pub fn progress(&self) -> Option<(usize, usize)> {
        let remaining = self.waiting.len() + self.in_progress.len();
        (remaining > 0).then_some((self.total - remaining, self.total))
    }
}

/// Returns the repository of a check whose tag has a version, in Docker Hub's short spelling.
fn repository_of(check: &TagCheck) -> Option<String> {
    if check.image.contains('@') || is_image_id(&check.image) {
        return None;
    }
    let reference = reference_key(&check.image);
    let (repository, tag) = image_parts(&reference);
    TagVersion::parse(tag).map(|_| repository.to_owned())
}

fn gap_of(result: &Result<TagList, TagError>) -> Option<&TagError> {
    result.as_ref().map_or_else(Some, |list| list.cut_short.as_ref())
}

fn compare(repository: &str, result: &Result<TagList, TagError>, checks: &mut [TagCheck]) {
    let tags = result.as_ref().map_or(&[][..], |list| &list.tags);
    for check in checks.iter_mut().filter(|c| repository_of(c).as_deref() == Some(repository)) {
        let newer = Series::new(image_parts(&check.image).1, tags).newer_versions();
        check.versions = Some(VersionCheck { newer, gap: gap_of(result).cloned() });
    }
}
