//! The state of each site, which triage decides and every front end reads.

use std::collections::{BTreeMap, HashMap};

use skep_base::text::pluralize;

use super::SiteCheck;
use crate::{
    DataKind, Entry, EntryCategory, EntryLevel, Period, Store, Subject, Timestamp,
    evidence::FailingRequests, journal::NewEntry, wiring::Site,
};

/// The kind of the timeline's entries about sites.
pub const SITE_ENTRY: &str = "site";

/// The states of a site, worst first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum SiteState {
    Down,
    /// Some of the users' requests fail.
    Failing,
    Slow,
    #[default]
    Untested,
    /// An outage has ended, but the figures still include it.
    Recovering,
    /// skep's own request succeeds, but no log shows the users' requests.
    Responds,
    Ok,
}

impl SiteState {
    /// Returns the state's label, which is also the value of `site_state` in JSON output.
    pub fn id(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Failing => "failing",
            Self::Slow => "slow",
            Self::Untested => "untested",
            Self::Recovering => "recovering",
            Self::Responds => "responds",
            Self::Ok => "ok",
        }
    }

    /// Returns the value of `state` in the JSON output of `check` and `why`.
    pub fn coarse_id(self) -> &'static str {
        match self {
            Self::Down | Self::Failing => "fails",
            Self::Untested => "untested",
            Self::Slow | Self::Recovering | Self::Responds | Self::Ok => "works",
        }
    }

    pub fn is_outage(self) -> bool {
        matches!(self, Self::Down | Self::Failing)
    }

    pub fn is_up(self) -> bool {
        !self.is_outage() && self != Self::Untested
    }
}

/// A site's state, and the history on which its next state depends.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteStatus {
    pub state: SiteState,
    /// The current outage, or else the last one.
    pub last_outage: Option<SiteOutage>,
}

impl SiteStatus {
    /// Returns the outage that is going on.
    pub fn outage(&self) -> Option<&SiteOutage> {
        self.last_outage.as_ref().filter(|outage| outage.ended_at.is_none())
    }
}

/// One outage of a site, from its first failure to its recovery.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteOutage {
    pub started_at: Timestamp,
    /// True if the site was seen working shortly before `started_at`.
    pub is_start_exact: bool,
    /// True until the site's access log has been read, which may show an earlier start.
    pub is_start_provisional: bool,
    /// The end of the outage before this one. Failures up to that time belong to that outage.
    pub previous_end: Option<Timestamp>,
    /// The time of the latest reading that has shown a failure.
    pub last_seen: Timestamp,
    pub ended_at: Option<Timestamp>,
    /// The last of skep's own requests that has failed.
    pub failed_request: Option<SiteCheck>,
    /// The failures in the last reading of the access log that had any.
    pub logged_failures: Option<FailingRequests>,
    /// The number of requests in the first reading of the log.
    /// It ranks the sites that fail together.
    pub traffic: usize,
}

/// An entry in the timeline of a site.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SiteEvent {
    OutageStarted,
    OutageEnded,
    /// An outage that an earlier run has recorded is over, and the time of its end is unknown.
    OutageFoundOver,
}

/// The number of sites in each state.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SiteTally {
    pub working: usize,
    pub responding: usize,
    pub failing: usize,
    pub untested: usize,
}

impl SiteTally {
    pub fn of(states: impl Iterator<Item = SiteState>) -> Self {
        let mut tally = Self::default();
        for state in states {
            *match state {
                SiteState::Ok | SiteState::Slow | SiteState::Recovering => &mut tally.working,
                SiteState::Responds => &mut tally.responding,
                SiteState::Down | SiteState::Failing => &mut tally.failing,
                SiteState::Untested => &mut tally.untested,
            } += 1;
        }
        tally
    }

    /// Returns the sites that are up and the tested sites, and then any untested ones, as in
    /// `2/3 +1?`.
    pub fn ratio(self) -> Option<String> {
        let up = self.working + self.responding;
        Some(match (up + self.failing, self.untested) {
            (0, 0) => return None,
            (0, _) => "?".to_owned(),
            (tested, 0) => format!("{up}/{tested}"),
            (tested, untested) => format!("{up}/{tested} +{untested}?"),
        })
    }

    /// Returns a clause such as `2 sites work, 1 is untested`, or `None` if there are no sites.
    pub fn describe(self) -> Option<String> {
        let counts = [
            (self.working, "works", "work"),
            (self.responding, "responds", "respond"),
            (self.failing, "fails", "fail"),
            (self.untested, "is untested", "are untested"),
        ];
        let present = counts.into_iter().filter(|(count, ..)| *count > 0).enumerate();
        let parts = present.map(|(index, (count, one, many))| match index {
            0 => pluralize(count, &format!("site {one}"), &format!("sites {many}")),
            _ => pluralize(count, one, many),
        });
        Some(Vec::from_iter(parts).join(", ")).filter(|text| !text.is_empty())
    }
}

impl Store {
    /// Returns the status that an observer has stored for the site with this address.
    pub fn tracked_site(&self, address: &str) -> Option<&SiteStatus> {
        self.site_statuses.get(address)
    }

    /// Returns true if an observer has found that `site` is down or failing.
    pub fn has_tracked_outage(&self, site: &Site) -> bool {
        self.tracked_site(&site.address).is_some_and(|status| status.state.is_outage())
    }

    /// Replaces the statuses of all sites. If any has changed, the rules run again.
    pub fn set_site_statuses(&mut self, statuses: BTreeMap<String, SiteStatus>) {
        if statuses != self.site_statuses {
            self.site_statuses = statuses;
            self.dirty.swarm = true;
            self.bump_revision(DataKind::Swarm);
        }
    }

    pub fn record_site_event(&mut self, address: &str, event: SiteEvent, at: Timestamp) {
        let (text, level) = match event {
            SiteEvent::OutageStarted => ("outage started", EntryLevel::Bad),
            SiteEvent::OutageEnded => ("outage ended", EntryLevel::Good),
            SiteEvent::OutageFoundOver => ("outage ended at an unknown time", EntryLevel::Note),
        };
        let subject = Subject::Other;
        let category = EntryCategory::Other;
        let entry = NewEntry {
            kind: SITE_ENTRY,
            name: address,
            text: text.to_owned(),
            subject,
            level,
            category,
            state: None,
            user: None,
        };
        self.record_entry(at, entry);
        self.journal.sort_if_needed();
    }

    fn site_entries(&self) -> impl Iterator<Item = &Entry> {
        self.journal().iter().filter(|entry| &*entry.kind == SITE_ENTRY)
    }

    /// Returns the last event in the timeline of each site, with its time.
    pub fn last_site_events(&self) -> HashMap<&str, (SiteEvent, Timestamp)> {
        self.site_entries().map(|entry| (&*entry.name, (event_of(entry), entry.at))).collect()
    }

    /// Returns the outages in the timeline. An outage whose end is unknown has no length.
    pub fn site_outages(&self, now: Timestamp) -> Vec<Period> {
        let mut open = BTreeMap::new();
        let mut outages = Vec::new();
        for entry in self.site_entries() {
            match event_of(entry) {
                SiteEvent::OutageStarted => _ = open.entry(&entry.name).or_insert(entry.at),
                SiteEvent::OutageEnded => outages
                    .extend(open.remove(&entry.name).map(|from| Period { from, to: entry.at })),
                SiteEvent::OutageFoundOver => {
                    outages.extend(open.remove(&entry.name).map(|from| Period { from, to: from }))
                }
            }
        }
        outages.extend(open.into_iter().map(|(address, from)| {
            let outage = self.tracked_site(address).and_then(|status| status.last_outage.as_ref());
            Period { from, to: outage.map_or(from, |outage| outage.ended_at.unwrap_or(now)) }
        }));
        outages
    }
}

fn event_of(entry: &Entry) -> SiteEvent {
    match entry.gravity {
        EntryLevel::Bad => SiteEvent::OutageStarted,
        EntryLevel::Good => SiteEvent::OutageEnded,
        _ => SiteEvent::OutageFoundOver,
    }
}

/// Keeps one start and one end for each outage in the sorted `entries`. Several instances of skep
/// can share a timeline, and each of them notices an outage at a slightly different time.
pub(crate) fn drop_repeated_site_events(entries: &mut Vec<Entry>) {
    let mut is_down = HashMap::new();
    entries.retain(|entry| {
        let is_start = event_of(entry) == SiteEvent::OutageStarted;
        &*entry.kind != SITE_ENTRY || is_down.insert(entry.name.clone(), is_start) != Some(is_start)
    });
}
