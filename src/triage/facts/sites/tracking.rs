//! Keeps the states of all sites current in an observer, and records their outages in the timeline.

use std::sync::Arc;

use skep_cluster::{
    ServiceId, Store, Timestamp,
    sites::{SiteEvent, SiteStatus},
    wiring::Site,
};

use super::{signals::Signals, state::advance, thresholds::RELAPSE_WINDOW};
use crate::problem::{Problem, Severity};

/// Advances the state of every site. `problems` are those of the last evaluation.
pub(crate) fn advance_sites(store: &mut Store, problems: &[Arc<Problem>], now: Timestamp) {
    let has_problem = |service: &ServiceId| {
        let open = problems.iter().filter(|problem| problem.resolved_at.is_none());
        open.flat_map(|root| root.with_related()).any(|problem| {
            problem.severity > Severity::Advice && problem.subject.service() == Some(service)
        })
    };
    let untested = SiteStatus::default();
    let statuses = store.wiring().sites().iter().map(|site| {
        let mut signals = Signals::read(store, site, now);
        // The rules give a service time to replace its tasks. Its sites get the same time.
        signals.faulty_service = signals.faulty_service.filter(|service| has_problem(service));
        let last = store.tracked_site(&site.address).unwrap_or(&untested);
        (site.address.clone(), advance(last, &signals, now))
    });
    store.set_site_statuses(statuses.collect());
    record_outages(store, now);
}

fn record_outages(store: &mut Store, now: Timestamp) {
    if store.wiring().sites().is_empty() {
        return;
    }
    let last_events = store.last_site_events();
    let events = store.wiring().sites().iter().filter_map(|site| {
        let last = last_events.get(&*site.address).copied();
        Some((site.address.clone(), next_event(store, site, last, now)?))
    });
    for (address, (event, at)) in Vec::from_iter(events) {
        store.record_site_event(&address, event, at);
    }
}

/// Returns the event that the timeline of `site` lacks. An entry can't be corrected later, so an
/// event is returned only once its time is final.
fn next_event(
    store: &Store,
    site: &Site,
    last: Option<(SiteEvent, Timestamp)>,
    now: Timestamp,
) -> Option<(SiteEvent, Timestamp)> {
    let status = store.tracked_site(&site.address)?;
    match (last, &status.last_outage) {
        (Some((SiteEvent::OutageStarted, start)), Some(outage)) => {
            let end = outage.ended_at.filter(|at| at.age(now) >= RELAPSE_WINDOW)?;
            Some(if end > start && status.state.is_up() {
                (SiteEvent::OutageEnded, end)
            } else {
                (SiteEvent::OutageFoundOver, now.max(start.add_nanos(1)))
            })
        }
        // The wait lets the first reading of the access log arrive, which may show that
        // the outage continues.
        (Some((SiteEvent::OutageStarted, start)), None) => {
            let has_waited = store.site_check(site)?.at.age(now) >= RELAPSE_WINDOW;
            (has_waited && status.state.is_up() && now > start)
                .then_some((SiteEvent::OutageFoundOver, now))
        }
        (_, Some(outage)) => {
            let last_end = last.map(|(_, at)| at);
            let is_due = match outage.ended_at {
                None => !outage.is_start_provisional,
                // The upper limit keeps an outage from being recorded again after its
                // entries were pruned.
                Some(end) => {
                    Some(end) > last_end
                        && (RELAPSE_WINDOW..4 * RELAPSE_WINDOW).contains(&end.age(now))
                }
            };
            let start =
                last_end.map_or(outage.started_at, |end| outage.started_at.max(end.add_nanos(1)));
            is_due.then_some((SiteEvent::OutageStarted, start))
        }
        (_, None) => None,
    }
}
