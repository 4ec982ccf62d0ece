//! Follows logs with one stream per task, so that an unreachable node affects only its own tasks.
//!
//! Lines are neither duplicated nor skipped when a stream breaks or the session switches managers.

use std::{
    collections::{HashMap, HashSet, VecDeque},
    hash::{Hash, Hasher},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use skep_base::backoff::Backoff;
use skep_cluster::{
    Timestamp,
    logs::{LineKind, SelectedLine, SourceError},
};
use skep_engine::{EngineError, LogFrame, LogRequest, LogStream, Output};
use skep_triage::evidence::Purpose;
use tokio::{sync::Mutex, task::AbortHandle};

use crate::{
    access::panics::catch_panic,
    logs::{access::LogAccess, throttle::Throttle},
    protocol::{
        Event, FollowedLog, LogSourceId, Token,
        outbox::{EventSender, UiClosed},
    },
};

/// Number of existing lines to read when a task's log is first opened.
pub const INITIAL_TAIL: usize = 500;
/// Number of existing lines that the preview reads whenever it opens a stream.
const PREVIEW_TAIL: usize = 50;
/// The size of a line's header and timestamp in a stream.
const FRAME_OVERHEAD: usize = 40;
/// Bounds of the backoff before a failed or closed stream is reopened.
const MIN_RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
/// Idle time after which a stream is checked for a stall. See moby#41733 and docker/cli#4678.
const STALL_CHECK_DELAY: Duration = Duration::from_secs(10);
/// The limit to which that time grows for a log that pauses regularly.
const MAX_STALL_CHECK_DELAY: Duration = Duration::from_secs(40);
/// A busy log pauses for a few seconds all the time, and still looks current.
const MAX_UNREPORTED_PAUSE: Duration = Duration::from_secs(5);
/// Timeout for a one-off log read, such as a stall check.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// A truncated log is read again after this many times the duration of the last read.
const TRUNCATED_LOG_PAUSE_FACTOR: u32 = 4;
/// The minimum time between two signs that a read without lines is making progress.
const PROGRESS_INTERVAL: Duration = Duration::from_secs(1);

/// The position at which to start reading a log for the first time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StartPosition {
    /// Number of lines to read from the end of the log, or `None` for all lines.
    pub tail: Option<usize>,
    /// Skips lines older than this time.
    pub since: Option<Timestamp>,
}

impl Default for StartPosition {
    fn default() -> Self {
        Self { tail: Some(INITIAL_TAIL), since: None }
    }
}

/// The set of active log streams.
#[derive(Debug, Default)]
pub(crate) struct Tails {
    view: Token,
    start: StartPosition,
    /// Whether the streams may skip lines to limit their bandwidth.
    is_throttled: bool,
    running: HashMap<LogSourceId, AbortHandle>,
    /// Per-log state, which outlives a lost connection so that reading can resume.
    states: HashMap<LogSourceId, Arc<LogState>>,
}

/// The read state of one log.
#[derive(Debug, Default)]
struct LogState {
    /// Whether the task may still produce output.
    alive: AtomicBool,
    /// Whether an error was reported to the UI and no line has arrived since.
    error_reported: AtomicBool,
    /// Whether the log has been checked for a stall before.
    was_checked: AtomicBool,
    /// Whether the UI was told that the file is truncated.
    is_truncated: AtomicBool,
    delivered: Mutex<DeliveredLines>,
}

/// Tracks delivered lines in order to detect duplicates by timestamp and text.
///
/// When a node reconnects, the engine resends the log from the start within the same stream
/// (observed on 20.10 to 28.5).
#[derive(Debug, Default)]
pub(super) struct DeliveredLines {
    /// Timestamp of the newest line.
    newest: Option<Timestamp>,
    /// The newest timestamp of each output stream. The streams are timestamped independently and
    /// can be slightly out of order.
    newest_by_output: [Option<Timestamp>; 3],
    /// Fingerprints of the most recent lines, oldest first. `lookup` holds the same values
    /// as a set.
    recent: VecDeque<(Option<Timestamp>, u64)>,
    lookup: HashSet<(Option<Timestamp>, u64)>,
    /// Whether the log has ended, in which case any older line is a duplicate.
    closed: bool,
}

/// Maximum number of logs to keep state for. Watching a crash loop for weeks creates many tasks.
const MAX_TRACKED_LOGS: usize = 1_024;
/// Number of lines remembered per task for duplicate detection.
const DEDUP_WINDOW: usize = 4_096;

impl DeliveredLines {
    fn key(frame: &LogFrame) -> (Option<Timestamp>, u64) {
        let mut hasher = std::hash::DefaultHasher::new();
        (output(frame), &frame.text).hash(&mut hasher);
        (frame.at, hasher.finish())
    }

    /// Returns true if the line was already delivered. A line older than every remembered line
    /// counts as delivered, because it can only come from a node resending its log.
    fn is_duplicate(&self, frame: &LogFrame) -> bool {
        if frame.at.is_none() || frame.at > self.newest_by_output[output(frame)] {
            return false;
        }
        let is_before_window = self.recent.len() == DEDUP_WINDOW
            && self.recent.front().is_some_and(|(oldest, _)| frame.at < *oldest);
        self.closed || is_before_window || self.lookup.contains(&Self::key(frame))
    }

    /// Removes the lines that an earlier batch of a search has delivered, and records the others.
    pub fn drop_resent(&mut self, lines: &mut Vec<SelectedLine>) {
        let mut entries = Vec::new();
        lines.retain_mut(|SelectedLine { line, .. }| {
            let frame = LogFrame {
                at: (line.at != 0).then(|| Timestamp::from_nanos(line.at)),
                output: if line.kind == LineKind::Stderr { Output::Stderr } else { Output::Stdout },
                text: std::mem::take(&mut line.text),
            };
            let is_new = !self.is_duplicate(&frame);
            entries.extend(is_new.then(|| (frame.at, output(&frame), Self::key(&frame))));
            line.text = frame.text;
            is_new
        });
        entries.into_iter().for_each(|entry| self.record(entry));
    }

    /// Frees the fingerprints once the log has ended and has been delivered in full.
    fn close(&mut self) {
        self.recent = VecDeque::new();
        self.lookup = HashSet::new();
        self.closed = true;
    }

    fn record(&mut self, frame: (Option<Timestamp>, usize, (Option<Timestamp>, u64))) {
        let (at, output, key) = frame;
        if at.is_none() {
            return;
        }
        self.newest = self.newest.max(at);
        self.newest_by_output[output] = self.newest_by_output[output].max(at);
        if self.recent.len() == DEDUP_WINDOW
            && let Some(oldest) = self.recent.pop_front()
        {
            self.lookup.remove(&oldest);
        }
        self.recent.push_back(key);
        self.lookup.insert(key);
    }
}

fn output(frame: &LogFrame) -> usize {
    match frame.output {
        Output::Stdout => 0,
        Output::Stderr => 1,
        Output::Engine => 2,
    }
}

impl Tails {
    /// Creates an empty set whose streams start at `start` instead of the default position.
    pub fn starting_at(start: StartPosition) -> Self {
        let mut tails = Self::default();
        tails.start = start;
        tails
    }

    /// Creates an empty set whose streams have a short tail and a limited bandwidth.
    pub fn for_preview() -> Self {
        let mut tails = Self::starting_at(StartPosition { tail: Some(PREVIEW_TAIL), since: None });
        tails.is_throttled = true;
        tails
    }

    /// Replaces the set of followed logs. Streams for logs that stay in the set keep running.
    pub fn set(
        &mut self,
        access: &LogAccess,
        out: &EventSender,
        view: Token,
        logs: &[FollowedLog],
    ) {
        if view != self.view {
            self.pause();
            self.states.clear();
            self.view = view;
        }
        self.running.retain(|source, handle| {
            let keep = logs.iter().any(|log| log.source == *source);
            if !keep {
                handle.abort();
            }
            keep
        });
        if self.states.len() > MAX_TRACKED_LOGS {
            self.states.retain(|source, _| self.running.contains_key(source));
        }
        for log_to_follow in logs {
            let state = Arc::clone(self.states.entry(log_to_follow.source.clone()).or_default());
            state.alive.store(log_to_follow.alive, Ordering::Relaxed);
            self.running.entry(log_to_follow.source.clone()).or_insert_with(|| {
                let tail = Tail {
                    access: access.clone(),
                    out: out.clone(),
                    view,
                    source: log_to_follow.source.clone(),
                    start: self.start,
                    is_throttled: self.is_throttled,
                    state,
                };
                tokio::spawn(tail.follow()).abort_handle()
            });
        }
    }

    /// Stops all streams. [`Tails::set`] resumes them after the last received line.
    pub fn pause(&mut self) {
        for (_, handle) in self.running.drain() {
            handle.abort();
        }
    }
}

impl Drop for Tails {
    fn drop(&mut self) {
        self.pause();
    }
}

/// Loads lines older than each log's given timestamp, if the engine still has them.
pub(crate) fn load_older_lines(
    access: &LogAccess,
    out: &EventSender,
    view: Token,
    logs: Vec<(LogSourceId, Timestamp, usize)>,
) {
    for (source, before, loaded_count) in logs {
        let access = access.clone();
        let out = out.clone();
        tokio::spawn(async move {
            let request = LogRequest {
                follow: false,
                tail: Some(loaded_count + INITIAL_TAIL * 2),
                since: None,
            };
            let mut lines = Vec::new();
            let read = async {
                let mut stream = access.open(&source, request).await?;
                while let Some(frames) = stream.next().await? {
                    lines.extend(frames.into_iter().filter(|f| f.at.is_some_and(|at| at < before)));
                }
                Ok::<_, EngineError>(())
            };
            // Ignore errors, because a partial result is still useful.
            let _ = catch_panic(&access.endpoint(), tokio::time::timeout(READ_TIMEOUT, read)).await;
            let _ = out.send(Event::OlderLines(view, source, lines)).await;
        });
    }
}

struct Tail {
    access: LogAccess,
    out: EventSender,
    view: Token,
    source: LogSourceId,
    start: StartPosition,
    is_throttled: bool,
    state: Arc<LogState>,
}

/// The reason that reading from a stream stopped.
enum StreamEnd {
    /// The UI has closed.
    UiClosed,
    /// The engine closed the stream normally.
    Clean,
    /// The stream has exceeded its bandwidth, and must pause for this long.
    Throttled(Duration),
    /// The stream stalled or was cut off, but a second request could read the log.
    Interrupted,
    /// The log could not be read.
    Broken(EngineError),
}

/// The result of checking an idle stream for a stall.
enum StallCheck {
    /// The task has produced no new output.
    Idle,
    /// The log has newer lines that the stream did not deliver.
    Stalled,
    /// The second request could not read the log either.
    Unreadable(SourceError),
    /// The second request failed for a reason other than the log, such as a lost connection.
    Inconclusive,
}

/// The error shown when the engine opens a log but never sends any data.
pub(crate) const NODE_NOT_RESPONDING: &str = "the node is not responding";

fn source_error(error: &EngineError) -> SourceError {
    if error.is_log_not_found() {
        SourceError::NotFound(error.to_string())
    } else if matches!(error, EngineError::SessionLimit { .. }) {
        SourceError::SessionLimit(error.to_string())
    } else {
        SourceError::Other(error.to_string())
    }
}

impl Tail {
    async fn follow(self) {
        let mut backoff = Backoff::new(MIN_RETRY_DELAY, MAX_RETRY_DELAY);
        let mut throttle = Throttle::new(Instant::now());
        loop {
            let started_at = Instant::now();
            let alive = self.state.alive.load(Ordering::Relaxed);
            let read =
                catch_panic(&self.access.endpoint(), self.stream(alive, &mut throttle)).await;
            let (end, received_any) =
                read.unwrap_or_else(|panic_error| (StreamEnd::Broken(panic_error), false));
            match end {
                StreamEnd::UiClosed => return,
                StreamEnd::Throttled(pause) => {
                    let event = Event::LogPause(self.view, pause);
                    if pause > MAX_UNREPORTED_PAUSE && self.out.send(event).await.is_err() {
                        return;
                    }
                    tokio::time::sleep(pause).await;
                    continue;
                }
                // The task has stopped, so its log is complete.
                StreamEnd::Clean if !alive => {
                    self.state.delivered.lock().await.close();
                    let _ = self.clear_error().await;
                    let _ = self.out.send(Event::LogEnd(self.view, self.source.clone())).await;
                    return;
                }
                StreamEnd::Interrupted => {
                    tokio::time::sleep(MIN_RETRY_DELAY).await;
                    continue;
                }
                StreamEnd::Clean if self.state.is_truncated.load(Ordering::Relaxed) => {
                    // A read without new lines has mostly waited for some.
                    let pause = started_at.elapsed() * TRUNCATED_LOG_PAUSE_FACTOR;
                    let pause = if received_any { pause } else { pause.min(MAX_RETRY_DELAY) };
                    tokio::time::sleep(pause).await;
                    continue;
                }
                StreamEnd::Clean => {}
                StreamEnd::Broken(error) => {
                    self.state.error_reported.store(true, Ordering::Relaxed);
                    if self.report_error(Some(source_error(&error))).await.is_err() {
                        return;
                    }
                }
            }
            // Retry quickly after a brief outage, and back off if the engine stays unavailable.
            if received_any || started_at.elapsed() > MAX_RETRY_DELAY {
                backoff.reset();
            }
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    async fn report_error(&self, reason: Option<SourceError>) -> Result<(), UiClosed> {
        self.out.send(Event::LogError(self.view, self.source.clone(), reason)).await
    }

    /// Reports that the log is readable again, if an error was reported.
    async fn clear_error(&self) -> Result<(), UiClosed> {
        if self.state.error_reported.swap(false, Ordering::Relaxed) {
            self.state.is_truncated.store(false, Ordering::Relaxed);
            self.report_error(None).await?;
        }
        Ok(())
    }

    /// Reports when the log turns out to be truncated, and when it no longer is.
    async fn report_truncation(&self, is_truncated: bool) -> Result<(), UiClosed> {
        if self.state.is_truncated.swap(is_truncated, Ordering::Relaxed) == is_truncated {
            return Ok(());
        }
        self.state.error_reported.store(false, Ordering::Relaxed);
        let reason = SourceError::Truncated(EngineError::LogTruncated.to_string());
        self.report_error(is_truncated.then_some(reason)).await
    }

    /// Reads one stream to the end. Also returns whether it delivered any new lines.
    async fn stream(&self, follow: bool, throttle: &mut Throttle) -> (StreamEnd, bool) {
        let from = self.state.delivered.lock().await.newest;
        let resumed = from.is_some();
        let request = LogRequest {
            follow,
            tail: if resumed && !self.is_throttled { None } else { self.start.tail },
            since: from.or(self.start.since),
        };
        let mut stream = match self.access.open(&self.source, request).await {
            Ok(stream) => stream,
            Err(error) => return (StreamEnd::Broken(error), false),
        };
        // A resumed stream should start by repeating the last delivered lines. If it does not, the
        // engine has rotated its log files and the lines in between are lost.
        let mut overlapped = !resumed;
        let mut received_any = false;
        let mut stall_check_delay = STALL_CHECK_DELAY;
        let mut progress_at = Instant::now();
        loop {
            let frames = match self.next(&mut stream, follow, &mut stall_check_delay).await {
                Ok(Some(frames)) => frames,
                Ok(None) => return (StreamEnd::Clean, received_any),
                Err(end) => return (end, received_any),
            };
            if self.report_truncation(stream.is_truncated()).await.is_err() {
                return (StreamEnd::UiClosed, received_any);
            }
            if frames.is_empty() && !follow && progress_at.elapsed() >= PROGRESS_INTERVAL {
                progress_at = Instant::now();
                let progress = Event::Lines(self.view, self.source.clone(), Vec::new());
                if self.out.send(progress).await.is_err() {
                    return (StreamEnd::UiClosed, received_any);
                }
            }

            // Hold the lock while sending so that an aborted stream cannot cause duplicate lines.
            let mut delivered = self.state.delivered.lock().await;
            let mut new_frames = Vec::with_capacity(frames.len());
            for frame in frames {
                if delivered.is_duplicate(&frame) {
                    overlapped = true;
                    continue;
                }
                if !std::mem::replace(&mut overlapped, true)
                    && let (Some(from), Some(to)) = (from, frame.at)
                {
                    let gap = Event::LogGap(self.view, self.source.clone(), from, to);
                    if self.out.send(gap).await.is_err() {
                        return (StreamEnd::UiClosed, received_any);
                    }
                }
                new_frames.push(frame);
            }
            if new_frames.is_empty() {
                continue;
            }
            received_any = true;
            if self.clear_error().await.is_err() {
                return (StreamEnd::UiClosed, received_any);
            }
            let entries: Vec<_> =
                new_frames.iter().map(|f| (f.at, output(f), DeliveredLines::key(f))).collect();
            let bytes = new_frames.iter().map(|frame| frame.text.len() + FRAME_OVERHEAD).sum();
            let lines = Event::Lines(self.view, self.source.clone(), new_frames);
            if self.out.send(lines).await.is_err() {
                return (StreamEnd::UiClosed, received_any);
            }
            for entry in entries {
                delivered.record(entry);
            }
            if self.is_throttled
                && follow
                && let Some(pause) = throttle.record(bytes, Instant::now())
            {
                return (StreamEnd::Throttled(pause), received_any);
            }
        }
    }

    /// Returns the next lines of the stream.
    ///
    /// While a followed stream is idle, a second request checks it for a stall, and interrupts it
    /// if it has missed lines. If the node responds to neither request, the error is reported to
    /// the UI. `first_delay` is the idle time before the first check. It grows with each needless
    /// check, or a log with one line every 15 seconds would cost a request for each line.
    async fn next(
        &self,
        stream: &mut LogStream,
        follow: bool,
        first_delay: &mut Duration,
    ) -> Result<Option<Vec<LogFrame>>, StreamEnd> {
        if !follow || stream.is_truncated() {
            return stream.next().await.map_err(StreamEnd::Broken);
        }
        let mut idle_timeout = *first_delay;
        loop {
            let check = tokio::select! {
                next = stream.next() => return match next {
                    Ok(frames) => Ok(frames),
                    Err(error) => Err(self.classify_break(error).await),
                },
                check = self.check_for_stall(idle_timeout) => check,
            };
            let (should_report, reason) = match check {
                StallCheck::Stalled => return Err(StreamEnd::Interrupted),
                // A lost connection is reported by the main stream.
                StallCheck::Idle | StallCheck::Inconclusive => {
                    (self.state.error_reported.swap(false, Ordering::Relaxed), None)
                }
                StallCheck::Unreadable(reason) => {
                    (!self.state.error_reported.swap(true, Ordering::Relaxed), Some(reason))
                }
            };
            // Check again soon after an error, but back off if the task is merely idle.
            idle_timeout = if reason.is_some() { STALL_CHECK_DELAY } else { idle_timeout * 2 };
            *first_delay = idle_timeout.min(MAX_STALL_CHECK_DELAY);
            if should_report && self.report_error(reason).await.is_err() {
                // The UI has closed. The caller notices when it sends the next lines.
                return stream.next().await.map_err(StreamEnd::Broken);
            }
        }
    }

    /// Decides whether a followed stream has failed. Proxies cut off idle streams, which is
    /// harmless if the log is still readable and has no newer lines.
    async fn classify_break(&self, error: EngineError) -> StreamEnd {
        let was_only_idle = matches!(error, EngineError::ConnectionLost { .. })
            && matches!(self.check_for_stall(Duration::ZERO).await, StallCheck::Idle);
        if was_only_idle { StreamEnd::Interrupted } else { StreamEnd::Broken(error) }
    }

    /// Waits for `idle_timeout` and then checks for a stall with a second request.
    async fn check_for_stall(&self, idle_timeout: Duration) -> StallCheck {
        tokio::time::sleep(idle_timeout).await;
        let last = self.state.delivered.lock().await.newest;
        let request = LogRequest { follow: false, tail: Some(1), since: None };
        // Only a plain request distinguishes an empty log from a silent node, but each such request
        // leaks memory in the leader.
        let is_plain = last.is_none() && !self.state.was_checked.swap(true, Ordering::Relaxed);
        let access =
            self.access.with_purpose(if is_plain { Purpose::Request } else { Purpose::FollowUp });
        let is_silence_an_error = !is_plain
            && self.source.task().is_some()
            && self.state.alive.load(Ordering::Relaxed)
            && (last.is_some() || self.state.error_reported.load(Ordering::Relaxed));
        let read_newest = async {
            let mut stream = access.open(&self.source, request).await?;
            let mut newest = None;
            while !stream.is_truncated() {
                let Some(frames) = stream.next().await? else { return Ok(newest) };
                newest = frames.iter().map(|f| f.at).max().unwrap_or(newest).max(newest);
            }
            Err(EngineError::LogTruncated)
        };
        match tokio::time::timeout(READ_TIMEOUT, read_newest).await {
            Ok(Ok(newest)) if last.is_some() && newest > last => StallCheck::Stalled,
            // A stream that was open at the truncation gets no further line.
            Ok(Err(EngineError::LogTruncated)) => StallCheck::Stalled,
            Ok(Err(error @ EngineError::LogStream { .. })) => {
                StallCheck::Unreadable(source_error(&error))
            }
            Ok(Ok(None)) if is_silence_an_error => {
                StallCheck::Unreadable(SourceError::Other(NODE_NOT_RESPONDING.into()))
            }
            Ok(Ok(_)) => StallCheck::Idle,
            Ok(Err(_)) => StallCheck::Inconclusive,
            Err(_) => StallCheck::Unreadable(SourceError::Other(NODE_NOT_RESPONDING.into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use skep_engine::{
        Engine,
        connect::{Connector, Endpoint},
    };

    use super::*;

    fn frame(at: i64, text: &str) -> LogFrame {
        LogFrame { at: Some(Timestamp::from_nanos(at)), output: Output::Stdout, text: text.into() }
    }

    fn deliver(delivered: &mut DeliveredLines, frame: &LogFrame) {
        delivered.record((frame.at, output(frame), DeliveredLines::key(frame)));
    }

    #[test]
    fn resent_lines_are_duplicates_and_new_lines_are_not() {
        let mut delivered = DeliveredLines::default();
        for at in 1..=10 {
            deliver(&mut delivered, &frame(at, "x"));
        }
        assert!(delivered.is_duplicate(&frame(10, "x")) && delivered.is_duplicate(&frame(3, "x")));
        assert!(!delivered.is_duplicate(&frame(11, "x")), "newer line");
        assert!(!delivered.is_duplicate(&frame(10, "y")), "different line with the same timestamp");
        assert!(!delivered.is_duplicate(&frame(3, "y")), "the clock was set back slightly");
        let late = LogFrame { output: Output::Stderr, ..frame(5, "x") };
        assert!(!delivered.is_duplicate(&late), "stderr lags behind stdout");
    }

    #[test]
    fn resent_log_longer_than_the_window_is_all_duplicates() {
        let mut delivered = DeliveredLines::default();
        for at in 1..=10_000 {
            deliver(&mut delivered, &frame(at, "x"));
        }
        assert!((1..=10_000).all(|at| delivered.is_duplicate(&frame(at, "x"))));
        assert_eq!(delivered.lookup.len(), DEDUP_WINDOW);
        delivered.close();
        assert!(
            (1..=10_000).all(|at| delivered.is_duplicate(&frame(at, "x")))
                && delivered.lookup.is_empty()
        );
    }

    #[test]
    fn old_line_on_another_stream_or_without_timestamp_is_not_a_duplicate() {
        let mut delivered = DeliveredLines::default();
        for at in 1..=10_000 {
            deliver(&mut delivered, &frame(at, "x"));
        }
        let late = LogFrame { output: Output::Stderr, ..frame(5, "x") };
        let without_timestamp = LogFrame { at: None, ..frame(5, "x") };
        assert!(!delivered.is_duplicate(&late) && !delivered.is_duplicate(&without_timestamp));
        delivered.close();
        assert!(!delivered.is_duplicate(&without_timestamp));
    }

    #[tokio::test]
    async fn state_of_unfollowed_logs_is_eventually_evicted() {
        let manager = Engine::new(Connector::new(Endpoint::Unix("/none".into())));
        let access = LogAccess::new(manager, "m1".into(), Default::default());
        let (out, _events) = EventSender::standalone(1);
        let mut tails = Tails::default();
        let source = |n: usize| LogSourceId::Task(format!("t{n}").as_str().into());
        let task = |n: usize| FollowedLog { source: source(n), alive: true };
        for n in 0..3 * MAX_TRACKED_LOGS {
            tails.set(&access, &out, Token(1), &[task(n), task(n + 1)]);
            assert!(tails.states.len() <= MAX_TRACKED_LOGS + 2 && tails.running.len() == 2);
        }
        // The read position of a log that is still followed is never evicted.
        assert!(tails.states.contains_key(&source(3 * MAX_TRACKED_LOGS)));
    }
}
