//! Compares the responses of one site before and after a release.

use std::{fmt, time::Duration};

use skep_cluster::{
    ServiceId, Timestamp,
    evidence::Slowdown,
    sites::{RequestError, Response, SiteCheck, is_failure},
    wiring::Site,
};

/// The number of requests whose median is the site's response time.
pub(crate) const TIMED_REQUESTS: usize = 5;

/// How long after a rollout a proxy may not know the new tasks.
/// Traefik reads them every 15 seconds.
const PROXY_DELAY: Duration = Duration::from_secs(20);

#[derive(Clone, Debug)]
pub(crate) struct SiteComparison {
    pub address: String,
    pub service: ServiceId,
    /// True if a successful response may come from a proxy's default page.
    pub may_be_default_page: bool,
    /// True if the site is not known to depend on the release.
    pub is_guess: bool,
    pub before: Vec<SiteCheck>,
    /// The latest responses since the rollout, oldest first.
    pub after: Vec<SiteCheck>,
    /// When the request that is still unanswered was sent.
    pub requested_at: Option<Timestamp>,
}

/// How a site responds after a release.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SiteVerdict {
    Pending,
    AsBefore,
    /// The site works, and has not been seen working before.
    Works,
    /// The site has stopped working. The text describes its response.
    Broken(String),
    Empty,
    Slower {
        before: Duration,
        after: Duration,
    },
    /// The site fails, and was not requested before the release.
    FailsWithoutBaseline(String),
    FailedBefore,
    /// The responses prove nothing. The text describes the last one.
    Untested(String),
}

/// Formats the text that follows the site's address.
impl fmt::Display for SiteVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Pending => f.write_str("has not been compared yet"),
            Self::AsBefore => f.write_str("responds as before"),
            Self::Works => f.write_str("works"),
            Self::Broken(response) => write!(f, "{response} since the release"),
            Self::Empty => f.write_str("now returns an empty page"),
            Self::Slower { before, after } => {
                write!(f, "now takes {after:.1?} instead of {} ms", before.as_millis())
            }
            Self::FailsWithoutBaseline(response) | Self::Untested(response) => {
                f.write_str(response)
            }
            Self::FailedBefore => f.write_str("still fails, as it did before the release"),
        }
    }
}

impl SiteComparison {
    pub fn new(site: &Site, is_guess: bool) -> Self {
        Self {
            address: site.address.clone(),
            service: site.service.clone(),
            may_be_default_page: site.may_be_default_page,
            is_guess,
            before: Default::default(),
            after: Default::default(),
            requested_at: Default::default(),
        }
    }

    /// Returns true if further requests before the write would add nothing.
    pub fn has_baseline(&self) -> bool {
        self.before.len() >= TIMED_REQUESTS || !self.before.iter().all(works)
    }

    /// Returns true if the site has turned skep away. Further requests could get the sender banned.
    pub fn has_rejected(&self) -> bool {
        self.after.last().is_some_and(SiteCheck::was_rejected)
    }

    /// Judges the latest responses. Trouble counts if it lasts until `decisive_from`.
    pub fn verdict(&self, converged_at: Timestamp, decisive_from: Timestamp) -> SiteVerdict {
        let Some(last) = self.after.last() else { return SiteVerdict::Pending };
        let Some(trouble) = self.trouble(last) else { return self.verdict_without_trouble(last) };
        let is_repeated =
            self.after.iter().rev().nth(1).is_some_and(|check| self.trouble(check).is_some());
        let may_be_gap = may_come_from_proxy(last) && converged_at.age(last.at) < PROXY_DELAY;
        if is_repeated && !may_be_gap && last.at >= decisive_from {
            trouble
        } else {
            SiteVerdict::Pending
        }
    }

    fn has_worked(&self) -> bool {
        !self.before.is_empty() && self.before.iter().all(works)
    }

    pub fn has_failed(&self) -> bool {
        self.before.iter().any(|check| is_failure(&check.result))
    }

    /// Returns the way in which `check` is worse than the responses before the release.
    fn trouble(&self, check: &SiteCheck) -> Option<SiteVerdict> {
        let is_empty = |check: &SiteCheck| {
            matches!(check.result, Ok(Response { status: 200, content_length: Some(0), .. }))
        };
        let has_responded = self.before.iter().all(|check| check.result.is_ok());
        let is_broken = match &check.result {
            result if self.before.is_empty() => {
                return is_failure(result)
                    .then(|| SiteVerdict::FailsWithoutBaseline(describe(check)));
            }
            Err(RequestError::NotSent(_)) => false,
            // An API that has answered with a 404 or a 401 was running.
            result if is_failure(result) => has_responded && !self.has_failed(),
            _ => self.has_worked() && !works(check) && !check.was_rejected(),
        };
        if is_broken {
            return Some(SiteVerdict::Broken(describe(check)));
        }
        (self.has_worked() && is_empty(check) && !self.before.iter().any(is_empty))
            .then_some(SiteVerdict::Empty)
    }

    fn verdict_without_trouble(&self, last: &SiteCheck) -> SiteVerdict {
        let unless_default_page = |verdict| {
            if self.may_be_default_page {
                SiteVerdict::Untested(format!("{last}, which may be the proxy's default page"))
            } else {
                verdict
            }
        };
        match (works(last), self.has_worked()) {
            (false, _) if self.has_failed() && is_failure(&last.result) => {
                SiteVerdict::FailedBefore
            }
            (false, _) => SiteVerdict::Untested(describe(last)),
            (true, false) => unless_default_page(SiteVerdict::Works),
            (true, true) => {
                let before = median_time(&self.before);
                let after = median_time(&self.after);
                if Slowdown::new(before, after).is_none() {
                    unless_default_page(SiteVerdict::AsBefore)
                } else if self.after.len() < TIMED_REQUESTS {
                    SiteVerdict::Pending
                } else {
                    SiteVerdict::Slower { before, after }
                }
            }
        }
    }
}

fn works(check: &SiteCheck) -> bool {
    matches!(check.result, Ok(Response { status: ..400, .. }))
}

/// A proxy responds in these ways while it knows no task of the site, or only one that has stopped.
fn may_come_from_proxy(check: &SiteCheck) -> bool {
    matches!(check.result, Ok(Response { status: 404 | 502..=504, .. }) | Err(_))
}

fn describe(check: &SiteCheck) -> String {
    SiteCheck { is_transient: false, ..check.clone() }.to_string()
}

fn median_time(checks: &[SiteCheck]) -> Duration {
    let mut times =
        Vec::from_iter(checks.iter().filter_map(|c| Some(c.result.as_ref().ok()?.duration)));
    times.sort_unstable();
    times.get(times.len() / 2).copied().unwrap_or_default()
}
