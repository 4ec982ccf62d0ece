//! Reads only the new lines of an access log, and keeps its recent requests in bounded memory.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    sync::Arc,
    time::Duration,
};

use skep_base::sort::SharedSort;
use skep_cluster::{
    Period, Service, Since, Store, Timestamp,
    logs::{LoggedRequest, MAX_REQUESTS, RequestLog},
    sites::{AccessLog, LogPosition, OwnRequest, RequestGroup},
};

use super::{Traffic, forwarded::group_of};
use crate::facts::{
    errors::{ErrorQuery, LogScan, TaskLog},
    periods::RECENT_PERIOD,
};

/// The maximum number of lines in an observer's reading of one service.
const MAX_LINES: usize = 10_000;
/// Logs that are busier than this are sampled.
const MAX_LINES_PER_SECOND: f64 = 500.0;
const MIN_LINES: usize = 200;
/// The number of older requests beyond which only a sample of them is kept.
const MAX_OLD_REQUESTS: usize = 10_000;
const MAX_INCIDENT_TIME: Duration = Duration::from_secs(24 * 3_600);
const MINUTE: i64 = 60_000_000_000;

/// The next reading of a service's access log.
#[derive(Clone, Debug)]
pub struct AccessLogQuery {
    pub query: ErrorQuery,
    /// The maximum number of lines for each of the query's logs.
    pub limits: Vec<usize>,
    /// True if a user is looking at the figures, so the gaps of a followed log must be filled.
    pub needs_all_lines: bool,
    /// See [`AccessLog::is_for_display`].
    pub is_for_display: bool,
    previous: Option<Arc<AccessLog>>,
    /// The start of the requests to keep.
    since: Timestamp,
    /// See [`Store::fully_logged_since`].
    complete_since: Option<Timestamp>,
}

impl AccessLogQuery {
    /// Asks for everything since `since`, for a command that reads only once.
    pub fn once(service: &Service, store: &Store, since: Timestamp, now: Timestamp) -> Self {
        let query = ErrorQuery::recent(service, store, since, now);
        let limits = vec![MAX_REQUESTS / query.logs.len().max(1); query.logs.len()];
        Self {
            query,
            limits,
            needs_all_lines: true,
            is_for_display: false,
            previous: None,
            since,
            complete_since: store.fully_logged_since(service),
        }
    }

    /// Asks for the lines that follow the last reading.
    pub fn next(service: &Service, store: &Store, now: Timestamp) -> Self {
        let usual_start = Since::Ago(RECENT_PERIOD).resolve(now);
        let previous = store
            .access_log(&service.id)
            .filter(|log| (usual_start..=now).contains(&log.summary.read_at));
        let read_at = previous.map_or(usual_start, |log| log.summary.read_at);
        let mut query = ErrorQuery::recent(service, store, read_at, now);
        let seconds = read_at.age(now).as_secs_f64();
        let share =
            MAX_LINES.min((seconds * MAX_LINES_PER_SECOND) as usize) / query.logs.len().max(1);
        let limit_of = |log: &mut TaskLog| {
            let position = previous
                .and_then(|known| known.tasks.values().find(|position| position.task == log.task));
            log.since = position
                .and_then(|position| position.last_line)
                .map(|at| at.add_nanos(1))
                .or(log.since);
            // An engine decodes as many lines as it is asked for, even if it then drops them
            // as too old.
            let expected = position
                .map_or(share, |position| (3.0 * position.lines_per_second * seconds) as usize);
            expected.min(share).max(MIN_LINES)
        };
        let limits = query.logs.iter_mut().map(limit_of).collect();
        // During an incident, only the requests from before it show what is usual.
        let since = match previous.map(|log| &log.summary) {
            Some(last) if last.has_request_trouble() => {
                last.since.max(Since::Ago(MAX_INCIDENT_TIME).resolve(now))
            }
            _ => usual_start,
        };
        Self {
            query,
            limits,
            needs_all_lines: false,
            is_for_display: false,
            previous: previous.cloned(),
            since,
            complete_since: store.fully_logged_since(service),
        }
    }

    /// Returns true if the reading continues an earlier one.
    pub fn is_continuation(&self) -> bool {
        self.previous.is_some()
    }

    /// Adds the scan of each log, with its number of lines, to the requests that were known.
    pub fn finish(
        &self,
        scans: Vec<(LogScan, usize)>,
        own: &[OwnRequest],
        cost: Duration,
    ) -> AccessLog {
        let (mut requests, mut tasks) = self.known_requests();
        let (start, now) = self.query.period.clone().into_inner();
        let mut unread = Vec::new();
        for (log, (scan, lines)) in self.query.logs.iter().zip(scans) {
            let known = tasks
                .iter()
                .find(|(_, position)| position.task == log.task)
                .map(|(index, _)| *index);
            let index =
                known.unwrap_or(tasks.last_key_value().map_or(0, |(last, _)| last.wrapping_add(1)));
            let position = tasks.entry(index).or_insert_with(|| LogPosition {
                task: log.task.clone(),
                last_line: None,
                lines_per_second: 0.0,
                has_requests: false,
                gaps: Vec::new(),
            });
            let from = start.max(log.created_at);
            let end = log.ended_at.unwrap_or(now);
            // This reading covers the time since the last line again.
            position.gaps.retain(|gap| Some(gap.from) < log.since);
            if let Some(reason) = scan.failure {
                position.gaps.push(Period { from, to: end });
                position.last_line = position.last_line.max(Some(now));
                unread.push((log.task.clone(), reason));
                continue;
            }
            let sampled_from =
                scan.oldest.filter(|_| scan.is_sample).map(|at| at.add_nanos(-log.clock_lead));
            // The last reading may have included lines from after its own start.
            let skipped_from =
                position.last_line.map_or(from, |at| from.max(at.add_nanos(-log.clock_lead)));
            position.gaps.extend(sampled_from.map(|to| Period { from: skipped_from, to }));
            position.gaps.extend(scan.gaps);
            position.lines_per_second = lines as f64
                / sampled_from.or(scan.oldest).unwrap_or(from).age(now).as_secs_f64().max(1.0);
            position.last_line = scan.newest.max(position.last_line);
            position.has_requests |= scan.groups.requests > 0;
            requests.merge(scan.groups.request_log, index, log.clock_lead);
        }
        let first_kept = requests.requests.front().filter(|_| requests.is_truncated);
        let complete_since =
            first_kept.map(|first| Timestamp::from_nanos(first.at)).max(self.complete_since);
        if let Some(to) = complete_since.filter(|at| *at > self.since) {
            requests.requests.retain(|request| request.at >= to.nanos());
            let dropped = Period { from: self.since, to };
            for position in tasks.values_mut() {
                position.gaps.retain(|gap| gap.to > dropped.to);
                position.gaps.iter_mut().for_each(|gap| gap.from = gap.from.max(dropped.to));
                position.gaps.push(dropped);
            }
        }
        requests.drop_health_checks(&self.query.health_paths);
        let own_requests = self.remove_own(&mut requests, own);
        let mut traffic = Traffic::new(requests);
        traffic.add_new_pages(&self.query.release_times);
        let mut summary = traffic.to_evidence(self.query.service.clone(), &(self.since..=now));
        summary.sampled_since =
            tasks.values().flat_map(|position| &position.gaps).map(|gap| gap.to).max();
        summary.unread = unread;
        let mut requests = traffic.groups();
        // If a log has only skep's requests, its site is known to have no visitors.
        for group in own_requests.values() {
            requests.entry(*group).or_default();
        }
        AccessLog {
            summary,
            requests,
            names: traffic.names,
            tasks,
            own_requests,
            cost,
            is_for_display: self.is_for_display,
        }
    }

    /// Removes each of skep's requests, unless an earlier reading has done so.
    fn remove_own(
        &self,
        log: &mut RequestLog,
        own: &[OwnRequest],
    ) -> BTreeMap<Timestamp, RequestGroup> {
        let mut removed =
            self.previous.as_ref().map(|log| log.own_requests.clone()).unwrap_or_default();
        for request in own {
            if let Entry::Vacant(entry) = removed.entry(request.finished_at)
                && let Some(line) = request.remove_from(log, &self.query.service)
            {
                entry.insert(group_of(&line));
            }
        }
        removed.split_off(&self.since)
    }

    /// Returns the requests and the positions of the last reading that are still needed.
    fn known_requests(&self) -> (RequestLog, BTreeMap<u32, LogPosition>) {
        let Some(previous) = &self.previous else { return Default::default() };
        let now = *self.query.period.end();
        let same_minute = |a: &LoggedRequest, b: &LoggedRequest| a.at / MINUTE == b.at / MINUTE;
        let by_minute = || previous.requests.values().flat_map(|group| group.chunk_by(same_minute));
        let is_old = |request: &LoggedRequest| request.at < now.nanos() - MINUTE;
        let old_count =
            previous.requests.values().map(|group| group.partition_point(is_old)).sum::<usize>();
        let share = (MAX_OLD_REQUESTS / by_minute().count().max(1)).max(1);
        let mut requests = Vec::new();
        for minute in by_minute() {
            let total: usize = minute.iter().map(|request| request.weight as usize).sum();
            let weight = if old_count > MAX_OLD_REQUESTS {
                total.div_ceil(share).next_power_of_two() as u32
            } else {
                1
            };
            let recent = minute.iter().filter(|request| request.at >= self.since.nanos());
            requests.extend(recent.filter_map(|request| {
                if is_old(request) { sample(request, weight) } else { Some(*request) }
            }));
        }
        requests.shared_sort_by_key(|request| request.at);
        let mut tasks = previous.tasks.clone();
        tasks.retain(|_, position| {
            position.gaps.retain(|gap| gap.to.age(now) < RECENT_PERIOD);
            position.last_line >= Some(self.since)
                || self.query.logs.iter().any(|log| log.task == position.task)
        });
        (
            RequestLog {
                names: previous.names.used_by(&requests),
                requests: requests.into(),
                ..RequestLog::default()
            },
            tasks,
        )
    }
}

/// Keeps one in `weight` requests, which is a power of two. A hash chooses them, because taking
/// every nth request would follow the rotation of a load balancer.
fn sample(request: &LoggedRequest, weight: u32) -> Option<LoggedRequest> {
    let is_chosen = fastrand::Rng::with_seed(request.at as u64).u32(..).is_multiple_of(weight);
    is_chosen.then_some(LoggedRequest { weight: weight.max(request.weight), ..*request })
}
