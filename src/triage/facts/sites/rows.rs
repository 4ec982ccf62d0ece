//! The rows of the Sites table: each route with its state and the figures of its requests.

use std::{cmp::Reverse, time::Duration};

use skep_base::{
    sort::SharedSort,
    text::{format_age, sparkline},
};
use skep_cluster::{
    Store, Timestamp,
    sites::{LogGap, SiteState},
    wiring::{RouteState, RouteStatus, Site, fold_port_rows},
};

use super::{CHART_CELLS, Figures, SiteTraffic, figures::format_latency, site_state, site_status};

#[derive(Clone, Debug)]
pub struct SiteRow {
    pub status: RouteStatus,
    /// The state of the worst site on the route, or `None` if the route has no site.
    pub site_state: Option<SiteState>,
    /// Describes that site's response to skep's request.
    pub response: Option<String>,
    /// See [`skep_cluster::sites::SiteOutage::traffic`].
    failing_traffic: usize,
    /// `None` if no log shows the requests.
    pub traffic: Option<SiteTraffic>,
    /// What is known instead of the traffic, such as `200 in 31ms, no log`.
    pub note: String,
}

impl SiteRow {
    /// Folds the rows of each range of ports for which no request is known.
    pub fn fold_port_ranges(mut rows: Vec<Self>) -> Vec<Self> {
        fold_port_rows(&mut rows, |row| {
            (row.traffic.is_none() && row.response.is_none()).then_some(&mut row.status)
        });
        rows
    }

    /// Returns a row for each address and service, worst first. The figures cover `period`, and the
    /// chart covers `chart_period`.
    pub fn all(store: &Store, [period, chart_period]: [Duration; 2], now: Timestamp) -> Vec<Self> {
        let mut statuses = store.route_statuses();
        statuses.iter_mut().for_each(|status| status.state = state_with_sites(store, status, now));
        // A site often has a plain router that only redirects to its TLS router.
        let only_redirects = |status: &RouteStatus| {
            status
                .route
                .router()
                .is_some_and(|router| router.only_redirects || router.redirects_to_https)
        };
        statuses.shared_sort_by_cached_key(|s| {
            (
                s.route.router().is_none(),
                s.address.clone(),
                s.service_name.clone(),
                s.faults.is_empty(),
                only_redirects(s),
                s.state,
            )
        });
        let rows = statuses
            .chunk_by(|a, b| (&a.address, &a.route.service) == (&b.address, &b.route.service))
            .map(|same| {
                let status = same[0].clone();
                let routes = Vec::from_iter(same.iter().map(|status| &status.route));
                let traffic = SiteTraffic::new(store, &routes, [period, chart_period], CHART_CELLS);
                let site = worst_site(store, &status, now);
                let of_site = site.map(|site| site_status(store, site, now));

                // The log of a service with several ports doesn't show which of them has served.
                let has_no_port =
                    |site: &&Site| site.is_log_only && !site.address.ends_with(&status.address);
                let address =
                    site.filter(has_no_port).map_or(&status.address, |site| &site.address).clone();
                Self {
                    note: note_of(store, &status),
                    site_state: of_site.as_ref().map(|status| status.state),
                    response: site.and_then(|site| {
                        Some(format!("{} {}", site.address, store.site_check(site)?))
                    }),
                    failing_traffic: of_site
                        .and_then(|status| Some(status.outage()?.traffic))
                        .unwrap_or(0),
                    status: RouteStatus { address, ..status },
                    traffic,
                }
            });
        let mut rows = Vec::from_iter(rows);
        rows.shared_sort_by_key(Self::rank);
        rows
    }

    pub fn state(&self) -> RouteState {
        self.status.state
    }

    pub fn is_slow(&self) -> bool {
        self.site_state == Some(SiteState::Slow)
    }

    /// Returns the state of the site, unless the state of its route is more specific.
    pub fn label(&self) -> &'static str {
        match (self.state(), self.site_state) {
            (RouteState::Ok, Some(site))
            | (_, Some(site @ (SiteState::Down | SiteState::Failing | SiteState::Slow))) => {
                site.id()
            }
            (route, _) => route.id(),
        }
    }

    /// Returns a key that sorts outages first by their traffic, then other trouble, and
    /// bare ports last.
    fn rank(&self) -> impl Ord + use<> {
        let is_bare_port = self.site_state.is_none() && self.status.route.router().is_none();
        (
            Reverse(self.failing_traffic),
            self.state().min(RouteState::Off),
            is_bare_port,
            self.state() != RouteState::Ok,
        )
    }

    pub fn glyph(&self) -> &'static str {
        match self.state() {
            RouteState::Broken | RouteState::Failing => "✗",
            RouteState::Degraded => "!",
            RouteState::Starting => "◐",
            RouteState::Off => "○",
            RouteState::Unchecked | RouteState::Untested => "?",
            RouteState::Ok if self.site_state == Some(SiteState::Recovering) => "◐",
            RouteState::Ok => "●",
        }
    }

    pub fn figures(&self) -> Option<&Figures> {
        self.traffic.as_ref().map(|traffic| &traffic.figures)
    }

    /// Returns the chart of the rate, or else the note. `▲` marks a release, and a blank
    /// was not read.
    pub fn chart(&self, now: Timestamp) -> String {
        let Some(traffic) = &self.traffic else { return self.note.clone() };
        let mut rates = Vec::from_iter(
            traffic
                .chart
                .iter()
                .map(|span| span.map_or(0, |span| (span.per_second * 1e3).ceil() as u64)),
        );
        // A hidden higher value keeps the charts of neighboring rows from touching.
        rates.push(rates.iter().max().map_or(0, |max| max * 3 / 2));
        let bars = sparkline(&rates, rates.len());
        let cells =
            bars.chars().zip(&traffic.chart).enumerate().map(|(index, (bar, span))| match span {
                _ if traffic.releases.contains(&index) => '▲',
                Some(_) => bar,
                None => ' ',
            });
        let age = traffic.stale_age(now);
        String::from_iter(cells)
            + &age.map(|age| format!(" {} ago", format_age(age))).unwrap_or_default()
    }
}

fn worst_site<'s>(store: &'s Store, status: &'s RouteStatus, now: Timestamp) -> Option<&'s Site> {
    store.wiring().sites_of(&status.route).min_by_key(|site| site_state(store, site, now))
}

/// Returns the state of a route together with its sites. It stays OK only if all of them are up.
fn state_with_sites(store: &Store, status: &RouteStatus, now: Timestamp) -> RouteState {
    let states =
        store.wiring().sites_of(&status.route).map(|site| match site_state(store, site, now) {
            SiteState::Down | SiteState::Failing => RouteState::Failing,
            SiteState::Slow => RouteState::Degraded,
            _ if store.site_check(site).is_some_and(|check| check.has_expired_certificate()) => {
                RouteState::Degraded
            }
            SiteState::Untested if store.is_settling(site, now) => RouteState::Starting,
            SiteState::Untested => RouteState::Untested,
            SiteState::Recovering | SiteState::Responds | SiteState::Ok => RouteState::Ok,
        });
    let of_sites = states.min().unwrap_or(RouteState::Untested);
    match status.state {
        RouteState::Off => RouteState::Off,
        // A response proves more than the sockets that could not be read.
        RouteState::Unchecked => of_sites,
        state => state.min(of_sites),
    }
}

fn note_of(store: &Store, status: &RouteStatus) -> String {
    let site = store.wiring().sites_of(&status.route).next();
    let log = store.traffic_source(&status.route).and_then(|source| store.access_log(&source.id));
    let log = match (log, store.log_gap(&status.route)) {
        (_, Some(LogGap::Filtered)) => "log filtered",
        (_, Some(LogGap::Unmatched)) => "log matches no site",
        (Some(log), _) if !log.summary.unread.is_empty() => "log unreadable",
        (Some(log), _) if log.summary.sampled_since.is_some() && !log.requests.is_empty() => {
            "log incomplete"
        }
        (Some(_), _) => "no log",
        (None, _) => "log not read",
    };
    match (status.faults.first(), site.and_then(|site| Some((site, store.site_check(site)?)))) {
        (Some(fault), _) => fault.cause.clone(),
        (None, None) if site.is_none() && status.route.router().is_none() => {
            "published port".to_owned()
        }
        (None, None) if status.route.router().is_some_and(|router| router.is_minor_share) => {
            "shares the site".to_owned()
        }
        (None, None) => status.state.id().to_owned(),
        (None, Some((site, check))) => match (status.state, &check.result) {
            (RouteState::Ok, Ok(response)) => {
                format!("{} in {}, {log}", response.status, format_latency(response.duration))
            }
            (RouteState::Untested, _) => {
                format!("untested: {} {check}", site.path.split('?').next().unwrap_or_default())
            }
            _ => check.to_string(),
        },
    }
}
