//! Reads the logs that an [`ErrorQuery`] names, and groups their errors as the lines arrive.

use std::{sync::Arc, time::Duration};

use futures_util::{
    Stream, StreamExt,
    stream::{self, FuturesUnordered},
};
use skep_base::sort::SharedSort;
use skep_cluster::{
    Period, Since, Timestamp,
    logs::{Criteria, ErrorGrouper, RawLine},
    sites::AccessLog,
};
use skep_engine::connect::read_timeout;
use skep_state::SentRequest;
use skep_triage::{
    evidence::Purpose,
    facts::{
        errors::{ErrorQuery, ErrorTally, LogScan, ServiceErrors, TaskLog},
        sites::AccessLogQuery,
    },
};
use tokio::{
    sync::OnceCell,
    time::{Instant, timeout},
};

use crate::{
    access::nodes::permits::NodePermits,
    logs::{
        access::LogAccess,
        search::{self, LogSearch, SearchUpdate, SearchedLog},
        watch::{Excerpt, LogWatcher},
    },
    protocol::{Event, SessionEvent, Token, outbox::EventSender},
};

const MAX_CONCURRENT_LOGS: usize = 32;
const MAX_LOGS_PER_NODE: usize = 8;
const TOO_SLOW: &str = "reading it took too long";
/// The time allowed for one log of a baseline. A rollout may be waiting for it.
const BASELINE_TIMEOUT: Duration = Duration::from_secs(30);

/// The number of lines that are read as evidence at the end of a log, and on each side of a moment.
const SAMPLE_LINES: usize = 5_000;
/// Replaces [`SAMPLE_LINES`] at the end of a log that is full of errors, to find their onset.
const MAX_LINES: usize = 50_000;
/// The number of errors in a sample at which [`MAX_LINES`] are read.
const MANY_ERRORS: u64 = 20;

const SEEK_TIMEOUT: Duration = Duration::from_secs(6);

/// The part of a log's period to read.
#[derive(Clone, Copy)]
enum Extent {
    All,
    First(usize),
    Last(usize),
}

/// Returns true if a log has more lines than were read. An engine counts the pieces of a long line
/// separately, so a full sample can have fewer lines than its limit.
fn is_cut(lines: usize, limit: usize) -> bool {
    lines >= limit - limit / 20
}

/// Returns the result of each query as soon as it is complete.
pub fn read_errors(
    access: LogAccess,
    queries: Vec<ErrorQuery>,
) -> impl Stream<Item = ServiceErrors> + Send {
    let reader = Arc::new(ErrorReader::new(access));
    let read = move |query: ErrorQuery| {
        let reader = Arc::clone(&reader);
        async move { reader.read_service(&query).await }
    };
    stream::iter(queries).map(read).buffer_unordered(MAX_CONCURRENT_LOGS)
}

pub(crate) struct ErrorReader {
    access: LogAccess,
    /// The lines that skep has followed, which save requests to the engines.
    watcher: Option<LogWatcher>,
    permits: NodePermits,
    /// The time after which the remaining logs count as unread. It is set for an investigation,
    /// which samples busy logs and groups the lines of all levels.
    deadline: Option<Instant>,
    /// The requests of earlier and of concurrent runs, which are read at most once.
    stored_requests: OnceCell<Vec<SentRequest>>,
}

impl ErrorReader {
    pub fn for_evidence(access: LogAccess, watcher: Option<LogWatcher>, deadline: Instant) -> Self {
        Self { watcher, deadline: Some(deadline), ..Self::new(access) }
    }

    fn new(access: LogAccess) -> Self {
        Self {
            access,
            watcher: None,
            permits: NodePermits::new(MAX_LOGS_PER_NODE, MAX_CONCURRENT_LOGS),
            deadline: None,
            stored_requests: OnceCell::new(),
        }
    }

    pub async fn read_service(&self, query: &ErrorQuery) -> ServiceErrors {
        let mut tally = ErrorTally::new(query);
        let mut scans = FuturesUnordered::new();
        for log in &query.logs {
            scans.push(self.scan(query, log, Duration::MAX));
        }
        while let Some((log, scan)) = scans.next().await {
            tally.add(log, scan);
        }
        for log in tally.baseline_logs() {
            scans.push(self.scan(query, log, read_timeout(BASELINE_TIMEOUT)));
        }
        while let Some((log, scan)) = scans.next().await {
            tally.add_to_baseline(log, scan);
        }
        for request in self.sent_requests().await {
            if !request.has_failed {
                tally.add_own_request(&request.service, [request.sent_at, request.finished_at]);
            }
            request.into_own().iter().for_each(|own| tally.remove_own_request(own));
        }
        tally.finish()
    }

    /// Returns each request of this process and of those that share its state directory once.
    async fn sent_requests(&self) -> Vec<SentRequest> {
        let own = &self.access.own_requests;
        let mut all = self.stored_requests.get_or_init(|| own.stored()).await.clone();
        all.extend(own.recent());
        all.shared_sort_by_key(|request| (request.finished_at, request.sent_at));
        all.dedup();
        all
    }

    pub async fn read_access_log(&self, reading: &AccessLogQuery) -> AccessLog {
        let query = &reading.query;
        let started_at = Instant::now();
        let mut scans = Vec::new();
        for (log, &limit) in query.logs.iter().zip(&reading.limits) {
            scans.push(async move {
                if let Some(excerpt) = self.followed_requests(reading, log).await {
                    return (excerpt.scan(query), excerpt.lines.len());
                }
                let _permit =
                    self.permits.acquire(log.container.as_ref().map(|(node, _)| node)).await;
                let (mut scan, lines) =
                    self.group(query, &[(log, Extent::Last(limit))], Duration::MAX).await;
                if let Some(oldest) = scan.oldest {
                    scan.is_sample = is_cut(lines, limit)
                        || self.is_rotated(query, log, oldest, lines, Duration::MAX).await;
                }
                (scan, lines)
            });
        }
        let scans = futures_util::future::join_all(scans).await;
        let cost = started_at.elapsed();
        let own = self.sent_requests().await.into_iter().filter_map(SentRequest::into_own);
        reading.finish(scans, &Vec::from_iter(own), cost)
    }

    /// Returns the followed lines of `log`, unless the engine has more and may be asked for them.
    async fn followed_lines(&self, query: &ErrorQuery, log: &TaskLog) -> Option<Excerpt> {
        // An error that is missing from the old logs would count as new.
        if self.access.purpose == Purpose::Request || query.is_old(log) {
            return None;
        }
        let excerpt = self.watcher.as_ref()?.excerpt(log, *query.period.end()).await?;
        let is_enough =
            excerpt.is_complete() || self.access.purpose == Purpose::Watch && excerpt.has_gaps();
        is_enough.then_some(excerpt)
    }

    /// Like [`Self::followed_lines`], for an access log. After the first reading, only a view makes
    /// skep ask the engine for the lines of a running task.
    async fn followed_requests(&self, reading: &AccessLogQuery, log: &TaskLog) -> Option<Excerpt> {
        let query = &reading.query;
        if reading.needs_all_lines {
            return self.followed_lines(query, log).await.filter(Excerpt::is_complete);
        }
        if !reading.is_continuation() || !log.is_running || log.unreadable_driver.is_some() {
            return self.followed_lines(query, log).await;
        }
        let now = *query.period.end();
        let excerpt = self.watcher.as_ref()?.excerpt(log, now).await;
        Some(excerpt.unwrap_or_else(|| Excerpt::unread(log, now)))
    }

    async fn scan<'q>(
        &self,
        query: &ErrorQuery,
        log: &'q TaskLog,
        time_limit: Duration,
    ) -> (&'q TaskLog, LogScan) {
        if let Some(excerpt) = self.followed_lines(query, log).await {
            return (log, excerpt.scan(query));
        }
        let _permit = self.permits.acquire(log.container.as_ref().map(|(node, _)| node)).await;
        let scan = match self.deadline {
            Some(_) if log.until.is_none() => self.sample(query, log, time_limit).await,
            Some(_) => self.group(query, &[(log, Extent::First(MAX_LINES))], time_limit).await.0,
            None => self.read_period(query, log, time_limit).await,
        };
        (log, scan)
    }

    /// Reads the whole period of a log, and checks whether its start has been rotated away.
    async fn read_period(
        &self,
        query: &ErrorQuery,
        log: &TaskLog,
        time_limit: Duration,
    ) -> LogScan {
        let (mut scan, lines) = self.group(query, &[(log, Extent::All)], time_limit).await;
        // The check can cost another request, and only a list of errors shows its result.
        let is_listed = !query.is_about_release() && !query.is_old(log);
        if is_listed && let Some(oldest) = scan.oldest {
            scan.is_rotated = self.is_rotated(query, log, oldest, lines, time_limit).await;
        }
        scan
    }

    /// Reads the end of a log, and the lines around the query's moment if those are further back.
    async fn sample(&self, query: &ErrorQuery, log: &TaskLog, time_limit: Duration) -> LogScan {
        let mut limit = SAMPLE_LINES;
        let (mut scan, mut lines) =
            self.group(query, &[(log, Extent::Last(limit))], time_limit).await;
        let errors: u64 = scan.groups.errors.by_pattern.values().map(|group| group.count).sum();
        let is_full_of_errors = errors >= MANY_ERRORS && query.moment.is_none();
        let sample_start = scan.oldest;
        // An error that is missing from a small sample of the old logs would count as new.
        if is_cut(lines, limit) && (is_full_of_errors || query.is_old(log)) {
            let longer = self.group(query, &[(log, Extent::Last(MAX_LINES))], time_limit).await;
            if longer.0.failure.is_none() {
                (scan, lines) = longer;
                limit = MAX_LINES;
            }
        }
        let Some(oldest) = scan.oldest else { return scan };
        if !is_cut(lines, limit) {
            scan.is_sample = lines > SAMPLE_LINES / 5
                && self.is_rotated(query, log, oldest, lines, time_limit).await;
            return scan;
        }
        if is_full_of_errors
            && !query.is_old(log)
            && let Some(start) = sample_start
            && let Some(earlier) = self.read_before_flood(query, log, start, time_limit).await
        {
            return earlier;
        }
        if let Some(moment) = query.moment {
            let time_per_sample = oldest
                .age(scan.newest.unwrap_or(oldest))
                .mul_f64(SAMPLE_LINES as f64 / lines as f64);
            let mut around = log.clone();
            around.since = log.since.max(Some(Since::Ago(time_per_sample).resolve(moment)));
            around.until = Some(oldest);
            if around.since < around.until {
                let parts =
                    [(&around, Extent::First(2 * SAMPLE_LINES)), (log, Extent::Last(limit))];
                // The engine has to skip the start of the log, which can take long.
                let (both, _) =
                    self.group(query, &parts, time_limit.min(read_timeout(SEEK_TIMEOUT))).await;
                scan = if both.failure.is_none() { both } else { scan };
            }
        }
        LogScan { is_sample: true, ..scan }
    }

    /// Reads the lines before a flood of errors that is too long to read, together with the last
    /// sample, which starts at `sample_start`. Only those lines can show that the errors are new.
    async fn read_before_flood(
        &self,
        query: &ErrorQuery,
        log: &TaskLog,
        sample_start: Timestamp,
        time_limit: Duration,
    ) -> Option<LogScan> {
        if let Some(watcher) = &self.watcher
            && let Some(excerpt) = watcher.excerpt(log, *query.period.end()).await
            && excerpt.lines.first().is_some_and(|line| line.at < sample_start.nanos())
        {
            return Some(excerpt.scan(query));
        }

        let mut start = log.clone();
        start.until = Some(sample_start.add_nanos(-1));
        let parts = [(&start, Extent::First(SAMPLE_LINES)), (log, Extent::Last(SAMPLE_LINES))];
        let (mut scan, _) =
            self.group(query, &parts, time_limit.min(read_timeout(SEEK_TIMEOUT))).await;
        let gap = Period { from: scan.skipped_after.take()?, to: sample_start };

        // In a log that is always busy, a rare error would seem to begin after the gap.
        let was_quiet_before = scan.oldest?.age(gap.from) >= gap.duration();
        scan.gaps.push(gap);
        (was_quiet_before && scan.failure.is_none()).then_some(LogScan { is_sample: true, ..scan })
    }

    /// Returns true if the period's `lines` seem to start late, at `oldest`, because of a rotation.
    /// A log that has lines from before the period was merely silent.
    async fn is_rotated(
        &self,
        query: &ErrorQuery,
        log: &TaskLog,
        oldest: Timestamp,
        lines: usize,
        time_limit: Duration,
    ) -> bool {
        if !log.may_be_rotated(oldest, lines, *query.period.end()) {
            return false;
        }
        let mut whole = log.clone();
        let mut first = None;
        whole.since = None;
        let _ = self
            .read(&whole, (Extent::First(1), true), time_limit, |line| {
                _ = first.get_or_insert(line.at)
            })
            .await;
        // A busy log may have been rotated again since it was read.
        first >= Some(oldest.nanos())
    }

    /// Groups the `parts` of one log. Also returns the number of lines.
    async fn group(
        &self,
        query: &ErrorQuery,
        parts: &[(&TaskLog, Extent)],
        time_limit: Duration,
    ) -> (LogScan, usize) {
        let mut grouper =
            ErrorGrouper::new(query.period.start().nanos()..=query.period.end().nanos());
        let is_routine = self.deadline.is_some() || query.is_about_release();
        if is_routine {
            grouper = grouper.with_all_levels();
        }
        let mut scan = LogScan::default();
        let mut lines = 0;
        let mut newest = None;
        for (log, extent) in parts {
            scan.skipped_after = newest;
            let read = self.read(log, (*extent, is_routine), time_limit, |line| {
                grouper.push(line);
                lines += 1;
                newest = Some(Timestamp::from_nanos(line.at));
            });
            let (oldest, failure) = read.await;
            scan.oldest = scan.oldest.or(oldest);
            scan.failure = scan.failure.or(failure);
        }
        (LogScan { groups: grouper.finish(), newest, ..scan }, lines)
    }

    /// Passes lines to `on_line`. Returns the time of the first line, and the reason
    /// for any failure.
    async fn read(
        &self,
        log: &TaskLog,
        (extent, is_routine): (Extent, bool),
        time_limit: Duration,
        mut on_line: impl FnMut(&RawLine),
    ) -> (Option<Timestamp>, Option<String>) {
        if let Some(driver) = &log.unreadable_driver {
            return (None, Some(format!("the log driver '{driver}' stores no logs")));
        }
        let time_limit = self.deadline.map_or(time_limit, |at| time_limit.min(at - Instant::now()));
        if time_limit.is_zero() {
            return (None, Some(TOO_SLOW.to_owned()));
        }
        let (mut remaining, last_lines) = match extent {
            Extent::All => (usize::MAX, None),
            Extent::First(count) => (count, None),
            Extent::Last(count) => (usize::MAX, Some(count)),
        };
        let [since, until] = [log.since, log.until].map(|at| at.map(Timestamp::nanos));
        let criteria = Criteria { skips_parsing: true, since, until, ..Criteria::default() };
        let request = LogSearch {
            logs: vec![SearchedLog::from(log)],
            criteria,
            last_lines,
            is_routine,
            ..LogSearch::default()
        };
        let (out, mut events) = EventSender::standalone(4);
        let mut first_line = None;
        let receive = async {
            while remaining > 0 {
                let Some(SessionEvent::Cluster(_, Event::LogSearch(_, _, update))) =
                    events.recv().await
                else {
                    return Some(TOO_SLOW.to_owned());
                };
                match update {
                    SearchUpdate::Progress { lines, .. } => {
                        let first =
                            lines.iter().map(|selected| selected.line.at).find(|at| *at != 0);
                        first_line = first_line.or(first.map(Timestamp::from_nanos));
                        lines.iter().for_each(|selected| on_line(&selected.line));
                        remaining = remaining.saturating_sub(lines.len());
                    }
                    SearchUpdate::Rotated(_) => {}
                    SearchUpdate::Finished(result) => return result.err(),
                }
            }
            None
        };
        // The events end when the search drops its sender, whether it finishes or times out.
        let search = async {
            let _ = timeout(
                time_limit,
                search::run(self.access.clone(), out, Token::default(), request),
            )
            .await;
            std::future::pending().await
        };
        let failure =
            tokio::select! { failure = receive => failure, never = Box::pin(search) => never };
        (
            first_line,
            failure.map(|reason| if log.is_node_down { "the node is down".into() } else { reason }),
        )
    }
}
