//! Decides which streams are open, and keeps what they deliver. It reads no clock and does no I/O.

use std::{
    collections::{HashMap, HashSet},
    time::{Duration, Instant},
};

use skep_base::backoff::Backoff;
use skep_base::sort::SharedSort;
use skep_cluster::{
    Period, ServiceId, Since, TaskId, Timestamp, evidence::LogActivity, logs::RawLine,
};
use skep_triage::facts::errors::{WatchedLog, WatchedService};

use super::{
    allowance::{Route, Share, refill},
    recording::{Excerpt, FIRST_TAIL, RETENTION, Recording},
};

/// Each stream takes a connection, and about 30 KB of the leader's memory.
const MAX_STREAMS: usize = 64;
/// The streams that the preferred logs may keep. The other logs take turns with the rest.
const MAX_PREFERRED_STREAMS: usize = 48;
const TURN: Duration = Duration::from_secs(30);
/// The memory for the lines of all logs.
const MAX_STORED_BYTES: usize = 16 << 20;
/// The lines within this time are one delivery. An engine sends even its past lines one by one.
const DELIVERY_TIME: Duration = Duration::from_millis(40);
/// How long a stream gets to deliver its past lines.
const LOADING_TIME: Duration = Duration::from_secs(2);
/// How long a reopened stream may take to repeat the newest known line.
const RESUME_TIMEOUT: Duration = Duration::from_secs(15);
/// How long a stream stays open after its task has ended, for the last lines.
const LINGER_TIME: Duration = Duration::from_secs(3);
/// The shortest pause of a service that has used up its share.
const MIN_PAUSE: Duration = Duration::from_secs(4);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(60);
/// A stream through the manager can stall (moby#41733), so a silent one is reopened. The time
/// doubles each time that the log turns out to be idle.
const MIN_STALL_TIME: Duration = Duration::from_secs(60);
const MAX_STALL_TIME: Duration = Duration::from_secs(15 * 60);
/// A service counts as unread once none of its logs has been read for this long.
const MAX_UNREAD_TIME: Duration = Duration::from_secs(60);
/// The pause between two reports that have only successful requests.
const REQUEST_REPORT_PAUSE: Duration = Duration::from_secs(10);

/// Distinguishes the events of a stream from those of an earlier stream of the same log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(super) struct StreamId(u64);

/// A stream to open.
#[derive(Debug)]
pub(super) struct Opening {
    pub id: StreamId,
    pub log: WatchedLog,
    pub tail: usize,
    pub since: Option<Timestamp>,
}

#[derive(Debug)]
pub(super) enum StreamEvent {
    Opened(Route),
    Lines(Vec<RawLine>),
    /// The stream has delivered all lines, and has ended.
    Ended,
    Failed,
}

/// The followed logs of one cluster.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// The services, most important first.
    services: Vec<WatchedService>,
    accounts: HashMap<ServiceId, Account>,
    /// The logs of the services' current and recent tasks.
    logs: HashMap<TaskId, Log>,
    refilled_at: Option<Instant>,
    last_stream: StreamId,
}

#[derive(Debug, Default)]
struct Account {
    share: Share,
    /// The activity that has not been reported yet.
    unreported: Option<LogActivity>,
    /// The time of the last report, and its [`LogActivity::is_read`].
    last_report: Option<(Instant, bool)>,
}

#[derive(Debug)]
struct Log {
    service: ServiceId,
    recording: Recording,
    stream: Option<OpenStream>,
    /// The last time at which a stream was known to work.
    read_at: Option<Instant>,
    /// The time from which the log waits for its next stream.
    due_at: Instant,
    backoff: Backoff,
    stall_time: Duration,
    removed_at: Option<Instant>,
}

#[derive(Debug)]
struct OpenStream {
    id: StreamId,
    /// `None` until the engine has responded.
    opened: Option<(Instant, Route)>,
    /// When the stream was requested, or has last delivered a new line.
    active_at: Instant,
    /// The start of the last delivery.
    delivered_at: Option<Instant>,
}

impl Log {
    fn new(service: ServiceId, now: Instant) -> Self {
        Self {
            service,
            recording: Recording::default(),
            stream: None,
            read_at: None,
            due_at: now,
            backoff: Backoff::new(MIN_PAUSE, MAX_RETRY_DELAY),
            stall_time: MIN_STALL_TIME,
            removed_at: None,
        }
    }

    fn open_time(&self, now: Instant) -> Option<Duration> {
        let (opened_at, _) = self.stream.as_ref()?.opened?;
        Some(now - opened_at)
    }

    /// Returns true if new lines arrive at once.
    fn is_live(&self, now: Instant) -> bool {
        self.open_time(now).is_some() && !self.recording.is_resuming()
    }

    /// Closes a stream that works, for at least `pause`.
    fn pause(&mut self, pause: Duration, now: Instant) {
        if self.is_live(now) {
            self.recording.finish_loading();
            self.read_at = Some(now);
            self.backoff.reset();
        }
        if self.stream.take().is_some() {
            self.due_at = now + pause;
        }
    }

    fn fail(&mut self, now: Instant) {
        self.stream = None;
        self.due_at = now + self.backoff.next_delay();
    }

    /// Records that the stream works, or closes it if it doesn't seem to or is no longer needed.
    fn check_stream(&mut self, now: Instant) {
        if self.removed_at.is_some_and(|at| now - at >= LINGER_TIME) {
            return self.pause(Duration::ZERO, now);
        }
        let Some(OpenStream { opened: Some((opened_at, route)), active_at, .. }) = self.stream
        else {
            return;
        };
        if self.recording.is_resuming() {
            if now - opened_at >= RESUME_TIMEOUT {
                self.fail(now);
            }
        } else if route == Route::Manager && now - active_at >= self.stall_time {
            self.stall_time = (2 * self.stall_time).min(MAX_STALL_TIME);
            self.pause(Duration::ZERO, now);
        } else if now - opened_at >= LOADING_TIME {
            self.recording.finish_loading();
            self.read_at = Some(now);
        }
    }
}

impl Schedule {
    /// Returns true if there is nothing to follow and nothing to forget.
    pub fn is_idle(&self) -> bool {
        self.services.is_empty() && self.logs.is_empty()
    }

    pub fn watch(&mut self, services: Vec<WatchedService>, now: Instant) {
        for log in self.logs.values_mut() {
            log.removed_at.get_or_insert(now);
        }
        let mut accounts = HashMap::new();
        for service in &services {
            let account = self.accounts.remove(&service.id).unwrap_or_default();
            accounts.insert(service.id.clone(), account);
            for watched in &service.logs {
                let log = self.logs.entry(watched.task.clone());
                log.or_insert_with(|| Log::new(service.id.clone(), now)).removed_at = None;
            }
        }
        self.accounts = accounts;
        self.services = services;
    }

    /// Closes all streams. They are due again at once.
    pub fn close_all(&mut self, now: Instant) {
        for log in self.logs.values_mut() {
            log.stream = None;
            log.due_at = now;
        }
    }

    /// Returns true if the stream `id` of `task` must stay open.
    pub fn is_open(&self, task: &TaskId, id: StreamId) -> bool {
        let stream = self.logs.get(task).and_then(|log| log.stream.as_ref());
        stream.is_some_and(|stream| stream.id == id)
    }

    pub fn record(&mut self, task: &TaskId, id: StreamId, event: StreamEvent, now: Instant) {
        let Some(log) = self.logs.get_mut(task) else { return };
        let Some(stream) = log.stream.as_mut().filter(|stream| stream.id == id) else { return };
        match event {
            StreamEvent::Opened(route) => stream.opened = Some((now, route)),
            StreamEvent::Ended if !log.recording.is_resuming() => log.pause(MIN_PAUSE, now),
            StreamEvent::Ended | StreamEvent::Failed => log.fail(now),
            StreamEvent::Lines(lines) => {
                let route = stream.opened.map_or(Route::Manager, |(_, route)| route);
                let count = lines.len();
                let bytes = lines.iter().map(|line| line.text.len()).sum();
                if log.recording.add(lines) > 0 {
                    stream.active_at = now;
                    log.stall_time = MIN_STALL_TIME;
                }

                let Some(account) = self.accounts.get_mut(&log.service) else {
                    return log.pause(Duration::ZERO, now);
                };
                if stream.delivered_at.is_none_or(|at| now - at >= DELIVERY_TIME) {
                    stream.delivered_at = Some(now);
                    account.share.charge_delivery(route);
                }
                account.share.charge_lines(count, bytes);
                if account.share.is_used_up() {
                    log.pause(MIN_PAUSE, now);
                }
            }
        }
    }

    /// Closes the streams whose time has come, and returns those to open.
    pub fn advance(&mut self, now: Instant) -> Vec<Opening> {
        let elapsed = now - self.refilled_at.replace(now).unwrap_or(now);
        refill(self.accounts.values_mut().map(|account| &mut account.share), elapsed);
        self.logs.retain(|_, log| log.removed_at.is_none_or(|at| now - at < RETENTION));
        self.logs.values_mut().for_each(|log| log.check_stream(now));
        self.limit_memory();

        let preferred = self.preferred_logs();
        let mut waiting = self.waiting_logs(now);
        waiting.shared_sort_by_key(|(log, _)| {
            (!preferred.contains(&log.task), self.logs.get(&log.task).map(|log| log.due_at))
        });
        let free_streams = self.make_room(waiting.len(), &preferred, now);
        waiting.truncate(free_streams);
        waiting.into_iter().filter_map(|(log, tail)| self.open(log, tail, now)).collect()
    }

    /// Shortens the largest recordings until all fit into their memory.
    fn limit_memory(&mut self) {
        let total = |logs: &HashMap<TaskId, Log>| -> usize {
            logs.values().map(|log| log.recording.bytes()).sum()
        };
        while total(&self.logs) > MAX_STORED_BYTES {
            let recordings = self.logs.values_mut().map(|log| &mut log.recording);
            if let Some(largest) = recordings.max_by_key(|recording| recording.bytes()) {
                largest.shrink_to(largest.bytes() * 3 / 4);
            }
        }
    }

    /// Returns the logs that keep their streams. Each service gets one before any gets another.
    fn preferred_logs(&self) -> HashSet<TaskId> {
        let services = || self.services.iter().take_while(|service| service.is_preferred);
        let logs = (0..MAX_PREFERRED_STREAMS)
            .flat_map(|index| services().filter_map(move |service| service.logs.get(index)));
        logs.take(MAX_PREFERRED_STREAMS).map(|log| log.task.clone()).collect()
    }

    /// Returns the logs that are due and that their services can afford, each with its tail.
    fn waiting_logs(&self, now: Instant) -> Vec<(WatchedLog, usize)> {
        let mut waiting = Vec::new();
        for service in &self.services {
            let Some(account) = self.accounts.get(&service.id) else { continue };
            let mut due = Vec::new();
            for watched in &service.logs {
                let Some(log) = self.logs.get(&watched.task) else { continue };
                if log.stream.is_none() && log.due_at <= now {
                    due.push((log.due_at, watched));
                }
            }
            due.shared_sort_by_key(|(due_at, _)| *due_at);
            let (count, tail) = account.share.affordable_streams(due.len());
            let affordable = due.into_iter().take(count).enumerate();
            waiting.extend(affordable.map(|(index, (_, log))| (index, log, tail)));
        }
        waiting.shared_sort_by_key(|(index, ..)| *index);
        waiting.into_iter().map(|(_, log, tail)| (log.clone(), tail)).collect()
    }

    /// Ends the turns that are over, as far as `needed` streams require. Returns the number of
    /// streams that may be opened.
    fn make_room(&mut self, needed: usize, preferred: &HashSet<TaskId>, now: Instant) -> usize {
        let open = self.logs.values().filter(|log| log.stream.is_some()).count();
        let mut free = MAX_STREAMS.saturating_sub(open);
        for (task, log) in &mut self.logs {
            let is_turn_over = log.open_time(now) >= Some(TURN) && !preferred.contains(task);
            if free < needed && is_turn_over {
                log.pause(Duration::ZERO, now);
                free += 1;
            }
        }
        free
    }

    fn open(&mut self, watched: WatchedLog, tail: usize, now: Instant) -> Option<Opening> {
        let log = self.logs.get_mut(&watched.task)?;
        self.accounts.get_mut(&log.service)?.share.charge_opening();
        self.last_stream.0 += 1;
        let id = self.last_stream;
        log.stream = Some(OpenStream { id, opened: None, active_at: now, delivered_at: None });
        log.recording.resume();

        let since = log.recording.newest();
        let tail = if since.is_some() { tail } else { FIRST_TAIL };
        Some(Opening { id, log: watched, tail, since })
    }

    /// Returns the activity of each service that has something to report.
    pub fn take_activity(&mut self, now: Instant) -> Vec<LogActivity> {
        let mut reports = Vec::new();
        for service in &self.services {
            let Some(account) = self.accounts.get_mut(&service.id) else { continue };
            let none = || LogActivity::none(service.id.clone());
            let mut activity = account.unreported.take().unwrap_or_else(none);
            let mut is_read = false;
            for watched in &service.logs {
                let Some(log) = self.logs.get_mut(&watched.task) else { continue };
                is_read |=
                    log.is_live(now) || log.read_at.is_some_and(|at| now - at < MAX_UNREAD_TIME);
                if let Some(lines) = log.recording.take_new_lines() {
                    activity.add(service.activity_in(lines));
                }
            }
            activity.is_read = is_read;

            if account.should_report(&activity, now) {
                account.last_report = Some((now, is_read));
                reports.push(activity);
            } else {
                account.unreported = Some(activity);
            }
        }
        reports
    }

    /// Returns the lines of `task` in `period`. `clock` is the current time on the manager's clock.
    pub fn excerpt(
        &self,
        task: &TaskId,
        period: Period,
        (now, clock): (Instant, Timestamp),
    ) -> Option<Excerpt> {
        let log = self.logs.get(task)?;
        if log.is_live(now) {
            return log.recording.excerpt(period, None);
        }
        log.recording.excerpt(period, Some(Since::Ago(now - log.read_at?).resolve(clock)))
    }
}

impl Account {
    fn should_report(&self, activity: &LogActivity, now: Instant) -> bool {
        let Some((reported_at, was_read)) = self.last_report else { return true };
        was_read != activity.is_read
            || !activity.errors.is_empty()
            || activity.last_failed_request.is_some()
            || activity.last_request.is_some() && now - reported_at >= REQUEST_REPORT_PAUSE
    }
}

#[cfg(test)]
mod tests;
