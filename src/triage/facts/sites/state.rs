//! Advances the state of a site. Nothing else decides whether a site fails.
//!
//! Either skep's request or the access log can start an outage. It ends only once neither shows a
//! failure, so the order in which their readings arrive doesn't matter.

use std::time::Duration;

use skep_cluster::{
    Timestamp,
    evidence::EVIDENCE_VALIDITY,
    sites::{SiteOutage, SiteState, SiteStatus},
};

use super::{
    FIGURES_PERIOD,
    signals::{LogSignal, RequestOutcome, Signals},
    thresholds::{DOWN_SHARE, MAX_SERVING_PAUSE, RELAPSE_WINDOW, STILL_DOWN_SHARE},
};

/// The longest time between the last success and the first failure for which a start is exact.
pub(crate) const MAX_EXACT_ONSET: Duration = Duration::from_secs(90);
/// How long an outage waits for the next reading of its access log.
const MAX_LOG_WAIT: Duration = Duration::from_secs(45);
/// How long a success in the access log shows that a site works.
const SUCCESS_VALIDITY: Duration = Duration::from_secs(180);

/// Returns the status that follows `last`.
pub(super) fn advance(last: &SiteStatus, signals: &Signals<'_>, now: Timestamp) -> SiteStatus {
    let outage = match last.outage() {
        Some(outage) => Some(outage.clone()),
        None => start_outage(last.last_outage.as_ref(), signals, now),
    };
    let last_outage = match outage.map(|outage| add_signals(outage, signals, now)) {
        Some(outage) if continues(&outage, signals, now) => {
            let state = state_in_outage(last.state, &outage, signals);
            return SiteStatus { state, last_outage: Some(outage) };
        }
        Some(outage) => Some(SiteOutage { ended_at: Some(now), ..outage }),
        None => last.last_outage.clone(),
    };
    SiteStatus { state: state_without_outage(last_outage.as_ref(), signals, now), last_outage }
}

/// Returns true if `outage` is going on, or has ended so recently that a failure would reopen it.
pub(crate) fn may_continue(outage: &SiteOutage, now: Timestamp) -> bool {
    outage.ended_at.is_none_or(|end| end.age(now) < RELAPSE_WINDOW)
}

/// Starts an outage, or reopens the `previous` one, if a reading since its end shows a failure.
fn start_outage(
    previous: Option<&SiteOutage>,
    signals: &Signals<'_>,
    now: Timestamp,
) -> Option<SiteOutage> {
    let previous_end = previous.and_then(|outage| outage.ended_at);
    let by_request = signals.request_that(RequestOutcome::Failed).map(|check| check.at);
    let by_log = signals
        .log
        .filter(|log| log.failures.is_some() && log.are_failures_confirmed)
        .map(|log| log.read_at);
    let by_route = signals.faulty_service.map(|_| now);
    let seen_at = by_request.max(by_log).max(by_route).filter(|at| Some(*at) > previous_end)?;
    if let Some(outage) = previous.filter(|outage| may_continue(outage, now)) {
        return Some(SiteOutage { ended_at: None, last_seen: seen_at, ..outage.clone() });
    }
    let worked_at = signals.request.and_then(|(_, check)| check.worked_at);
    Some(SiteOutage {
        started_at: seen_at,
        is_start_exact: worked_at.is_some_and(|at| at.age(seen_at) <= MAX_EXACT_ONSET),
        is_start_provisional: true,
        previous_end,
        last_seen: seen_at,
        ended_at: None,
        failed_request: None,
        logged_failures: None,
        traffic: 0,
    })
}

fn add_signals(mut outage: SiteOutage, signals: &Signals<'_>, now: Timestamp) -> SiteOutage {
    let failed = signals.request_that(RequestOutcome::Failed);
    // While the route has a fault, the rule for that fault reports the outage.
    let unexplained = signals.request_that(RequestOutcome::NotServed).filter(|_| {
        signals.faulty_service.is_none()
            && outage.logged_failures.is_none()
            && outage.failed_request.is_none()
    });
    outage.failed_request = failed.or(unexplained).cloned().or(outage.failed_request);
    if let Some((_, check)) =
        signals.request.filter(|_| failed.is_some() || signals.faulty_service.is_some())
    {
        outage.last_seen = outage.last_seen.max(check.at);
    }
    if signals.faulty_service.is_some() && has_only_earlier_success(&outage, signals) {
        outage.last_seen = now;
    }
    if let Some(log) = signals.log {
        add_log(&mut outage, log);
    }
    // A reading right after the start may have too few failures to date the outage.
    outage.is_start_provisional &= (signals.log.is_some() || signals.is_log_unread)
        && outage.logged_failures.is_none()
        && outage.started_at.age(now) < MAX_LOG_WAIT;
    outage
}

fn add_log(outage: &mut SiteOutage, log: LogSignal) {
    if outage.traffic == 0 {
        outage.traffic = log.requests;
    }
    let Some(failures) = log.failures else { return };
    outage.logged_failures = Some(failures);
    outage.last_seen = outage.last_seen.max(log.read_at);
    let may_move_start = outage.is_start_provisional || !outage.is_start_exact;
    let shows_earlier_start =
        failures.first <= outage.started_at && Some(failures.first) > outage.previous_end;
    if may_move_start && shows_earlier_start {
        outage.started_at = failures.first;
        outage.is_start_exact =
            failures.last_success.is_some_and(|at| at.age(failures.first) <= MAX_EXACT_ONSET);
    }
}

fn continues(outage: &SiteOutage, signals: &Signals<'_>, now: Timestamp) -> bool {
    let has_served_since = signals.log.is_some_and(|log| log.served_at > Some(outage.last_seen));
    let request_fails = match signals.request {
        Some((RequestOutcome::Failed, _)) => true,
        Some((RequestOutcome::NotServed, _)) => {
            !has_served_since && outage.last_seen.age(now) < EVIDENCE_VALIDITY
        }
        _ => false,
    };
    let log_shows_failures = signals.log.is_some_and(|log| log.failures.is_some());
    // If only some requests fail, skep's own can succeed by chance.
    let awaits_log = outage.failed_request.is_some()
        && signals.log.is_some_and(|log| log.read_at < outage.last_seen)
        && outage.last_seen.age(now) < MAX_LOG_WAIT;
    // On a quiet site, a pause between two visitors looks like the end of the failures.
    let awaits_visitor = signals.log.zip(outage.logged_failures).is_some_and(|(log, failures)| {
        // If only some requests failed, a success between them shows no recovery.
        let is_intermittent = (failures.failed as f64) < failures.total as f64 * DOWN_SHARE;
        log.served_at < Some(if is_intermittent { outage.last_seen } else { failures.first })
    }) && outage.last_seen.age(now) < MAX_LOG_WAIT;
    // A new task doesn't prove that the site is back.
    let awaits_request = outage.logged_failures.is_none()
        && has_only_earlier_success(outage, signals)
        && !has_served_since
        && outage.last_seen.age(now) < MAX_LOG_WAIT;
    request_fails
        || awaits_request
        || log_shows_failures
        || awaits_log
        || awaits_visitor
        || signals.faulty_service.is_some()
}

/// Returns true if skep's latest request has succeeded, but was sent before the outage began.
fn has_only_earlier_success(outage: &SiteOutage, signals: &Signals<'_>) -> bool {
    let success = signals.request_that(RequestOutcome::Succeeded);
    success.is_some_and(|check| check.at < outage.started_at)
}

fn state_in_outage(last: SiteState, outage: &SiteOutage, signals: &Signals<'_>) -> SiteState {
    let Some(failures) = outage.logged_failures.filter(|_| signals.faulty_service.is_none()) else {
        let is_one_path =
            outage.failed_request.as_ref().is_some_and(|check| check.failed_path.is_some());
        return if is_one_path { SiteState::Failing } else { SiteState::Down };
    };
    let was_down = last == SiteState::Down;
    let share = failures.failed as f64 / failures.total as f64;
    let min_share = if was_down { STILL_DOWN_SHARE } else { DOWN_SHARE };
    let most_fail = share >= min_share;
    let has_stopped_serving = signals
        .log
        .is_some_and(|log| log.served_at.is_none_or(|at| at.age(log.read_at) > MAX_SERVING_PAUSE));
    let is_down = match signals.request {
        // The log shows a recovery, and the remaining readings will end the outage.
        _ if was_down && signals.log.is_none_or(|log| log.failures.is_none()) => true,
        Some((RequestOutcome::Failed, _)) => most_fail || has_stopped_serving,
        _ if was_down => most_fail || has_stopped_serving,
        Some((RequestOutcome::Succeeded, check)) if check.at > failures.first => false,
        _ => most_fail,
    };
    if is_down { SiteState::Down } else { SiteState::Failing }
}

fn state_without_outage(
    last: Option<&SiteOutage>,
    signals: &Signals<'_>,
    now: Timestamp,
) -> SiteState {
    let responds = signals.request_that(RequestOutcome::Succeeded).is_some();
    let Some(log) = signals.log else {
        return if responds { SiteState::Responds } else { SiteState::Untested };
    };
    let serves_users = log.served_at.is_some_and(|at| at.age(now) < SUCCESS_VALIDITY);
    let has_just_ended = last
        .and_then(|outage| outage.ended_at)
        .is_some_and(|at| at.age(log.read_at) < FIGURES_PERIOD);
    // The requests that timed out during an outage look like a slowdown.
    if log.is_slow && !has_just_ended {
        SiteState::Slow
    } else if !responds && !serves_users {
        SiteState::Untested
    } else if has_just_ended || log.has_recent_episode && log.failures.is_none() {
        SiteState::Recovering
    } else {
        SiteState::Ok
    }
}
