//! Presents the errors of services as the rows of a table.

use skep_base::{
    sort::SharedSort,
    text::{format_age, sparkline, truncate_end},
};
use skep_cluster::logs::{GroupKind, Histogram, TREND_CELLS, shorten};

use super::{LoggedError, ServiceErrors};

/// The width that a message needs to show its reason. With less, it gets a line of its own.
pub const MIN_MESSAGE_COLUMNS: usize = 60;
/// The number of paths that are listed for a status.
pub const MAX_LISTED_PATHS: usize = 3;

/// Returns the groups that `select` chooses from each of the `services`, most important first.
pub fn ranked<'s, I: Iterator<Item = &'s LoggedError>>(
    services: &'s [ServiceErrors],
    select: impl Fn(&'s ServiceErrors) -> I,
) -> Vec<(&'s ServiceErrors, &'s LoggedError)> {
    let mut errors = Vec::new();
    for service in services {
        errors.extend(select(service).map(|error| (service, error)));
    }
    errors.shared_sort_by_cached_key(|&(service, error)| {
        (error.rank(*service.period.end()), &service.name)
    });
    errors
}

impl ServiceErrors {
    /// Returns the errors that have a row. The paths that fail with the same status share one.
    pub fn rows(&self) -> impl Iterator<Item = &LoggedError> {
        self.errors.iter().filter(|error| !error.kind.is_request()).chain(&self.failed_requests)
    }

    /// Returns the text of a row. A row of failed requests also states their share of all requests,
    /// the period of that share, and their most frequent paths.
    pub fn describe(&self, error: &LoggedError) -> String {
        let GroupKind::FailedRequests(status) = error.kind else {
            return error.pattern.to_string();
        };
        let share = match error.count * 100 / self.requests.max(1) {
            0 => "under 1%".to_owned(),
            percent => format!("{percent}%"),
        };
        let period = format_age(self.period.start().age(*self.period.end()));
        let mut text = format!("{status} for {share} of requests in {period}");
        let paths = self.failed_paths(error);
        let named = paths.iter().map(|path| &*path.message).filter(|path| !path.is_empty());
        for (index, path) in named.take(MAX_LISTED_PATHS).enumerate() {
            text += &format!("{} {path}", if index == 0 { ':' } else { ',' });
        }
        if paths.len() > MAX_LISTED_PATHS {
            text += &format!(" and {} more", paths.len() - MAX_LISTED_PATHS);
        }
        text
    }

    /// Describes what sets `error` apart, such as `new since 1.9`. The text may be empty.
    pub fn note(&self, error: &LoggedError) -> String {
        match (error.is_new(), &error.only_on) {
            _ if error.kind == GroupKind::Warning => "warning".to_owned(),
            (true, Some(host)) => format!("new, only on {host}"),
            (true, None) => format!("new since {}", self.release),
            (false, Some(host)) => format!("only on {host}"),
            (false, None) => String::new(),
        }
    }

    /// Draws the occurrences of `error` over the period. `▲` marks the rollout of the current spec.
    pub fn trend(&self, error: &LoggedError) -> String {
        let mut cells: Vec<char> = sparkline(&error.trend, TREND_CELLS).chars().collect();
        if let Some(at) = self.released_at.filter(|at| self.period.contains(at)) {
            let period = self.period.start().nanos()..=self.period.end().nanos();
            cells.insert(Histogram::cell_of(at.nanos(), &period, TREND_CELLS), '▲');
        }
        cells.into_iter().collect()
    }
}

impl LoggedError {
    /// Fits the `text` of this error's row into `columns`.
    pub fn fit(&self, text: &str, columns: usize) -> String {
        if self.kind.is_request() { truncate_end(text, columns) } else { shorten(text, columns) }
    }
}
