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

use tokio::{sync::Mutex, task::AbortHandle};

use crate::session::{
    jobs::caught,
    logs::access::LogAccess,
    outbox::{Gone, Out},
    protocol::{Event, FollowedLog, LogWriterId, Token},
};
use crate::{
    cluster::Timestamp,
    engine::{EngineError, LogFrame, LogRequest, LogStream, Output},
};

/// Number of existing lines to read when a task's log is first opened.
const TAIL: usize = 500;
/// Bounds of the backoff before a failed or closed stream is reopened.
const FIRST_WAIT: Duration = Duration::from_secs(1);
const LONGEST_WAIT: Duration = Duration::from_secs(30);
/// Idle time after which a stream is checked for a stall. See moby#41733 and docker/cli#4678.
const DOUBT: Duration = Duration::from_secs(10);
/// Timeout for a one-off log read, such as a stall check.
const LOOK: Duration = Duration::from_secs(10);

/// The position at which to start reading a log for the first time.
#[derive(Clone, Copy, Debug)]
pub(in crate::session) struct Begin {
    /// Number of lines to read from the end of the log, or `None` for all lines.
    pub tail: Option<usize>,
    /// Skips lines older than this time.
    pub since: Option<Timestamp>,
}

impl Default for Begin {
    fn default() -> Self {
        Self { tail: Some(TAIL), since: None }
    }
}

/// The set of active log streams.
#[derive(Debug, Default)]
pub(in crate::session) struct Tails {
    view: Token,
    begin: Begin,
    running: HashMap<LogWriterId, AbortHandle>,
    /// Per-log state, which outlives a lost connection so that reading can resume.
    known: HashMap<LogWriterId, Arc<LogState>>,
}

/// The read state of one log.
#[derive(Debug, Default)]
struct LogState {
    /// Whether the task may still produce output.
    alive: AtomicBool,
    /// Whether an error was reported to the UI and no line has arrived since.
    in_trouble: AtomicBool,
    heard: Mutex<DeliveredLines>,
}

/// Tracks delivered lines in order to detect duplicates by timestamp and text.
///
/// When a node reconnects, the engine resends the log from the start within the same stream
/// (observed on 20.10 to 28.5).
#[derive(Debug, Default)]
struct DeliveredLines {
    /// Timestamp of the newest line.
    newest: Option<Timestamp>,
    /// The newest timestamp of each output stream. The streams are timestamped independently and
    /// can be slightly out of order.
    of_output: [Option<Timestamp>; 3],
    /// Fingerprints of the most recent lines, oldest first. `lookup` holds the same values as a
    /// set.
    recent: VecDeque<(Option<Timestamp>, u64)>,
    lookup: HashSet<(Option<Timestamp>, u64)>,
    /// Whether the log has ended, in which case any older line is a duplicate.
    closed: bool,
}

/// Maximum number of logs to keep state for. Watching a crash loop for weeks creates many tasks.
const KNOWN: usize = 1_024;
/// Number of lines remembered per task for duplicate detection.
const RECENT: usize = 4_096;

impl DeliveredLines {
    fn key(frame: &LogFrame) -> (Option<Timestamp>, u64) {
        let mut hasher = std::hash::DefaultHasher::new();
        (output(frame), &frame.text).hash(&mut hasher);
        (frame.at, hasher.finish())
    }

    /// Returns true if the line was already delivered. A line older than every remembered line
    /// counts as delivered, because it can only come from a node resending its log.
    fn knows(&self, frame: &LogFrame) -> bool {
        if frame.at.is_none() || frame.at > self.of_output[output(frame)] {
            return false;
        }
        let forgotten = self.recent.len() == RECENT
            && self.recent.front().is_some_and(|(oldest, _)| frame.at < *oldest);
        self.closed || forgotten || self.lookup.contains(&Self::key(frame))
    }

    /// Frees the fingerprints once the log has ended and has been delivered in full.
    fn close(&mut self) {
        self.recent = VecDeque::new();
        self.lookup = HashSet::new();
        self.closed = true;
    }

    fn note(&mut self, frame: (Option<Timestamp>, usize, (Option<Timestamp>, u64))) {
        let (at, output, key) = frame;
        if at.is_none() {
            return;
        }
        self.newest = self.newest.max(at);
        self.of_output[output] = self.of_output[output].max(at);
        if self.recent.len() == RECENT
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
    /// Creates an empty set whose streams start at `begin` instead of the default position.
    pub fn beginning(begin: Begin) -> Self {
        let mut tails = Self::default();
        tails.begin = begin;
        tails
    }

    /// Replaces the set of followed logs. Streams for logs that stay in the set keep running.
    pub fn set(&mut self, access: &LogAccess, out: &Out, view: Token, logs: &[FollowedLog]) {
        if view != self.view {
            self.pause();
            self.known.clear();
            self.view = view;
        }
        self.running.retain(|of, handle| {
            let keep = logs.iter().any(|log| log.of == *of);
            if !keep {
                handle.abort();
            }
            keep
        });
        if self.known.len() > KNOWN {
            self.known.retain(|of, _| self.running.contains_key(of));
        }
        for wanted in logs {
            let known = Arc::clone(self.known.entry(wanted.of.clone()).or_default());
            known.alive.store(wanted.alive, Ordering::Relaxed);
            self.running.entry(wanted.of.clone()).or_insert_with(|| {
                let tail = Tail {
                    access: access.clone(),
                    out: out.clone(),
                    view,
                    of: wanted.of.clone(),
                    begin: self.begin,
                    known,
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
pub(in crate::session) fn older(
    access: &LogAccess,
    out: &Out,
    view: Token,
    logs: Vec<(LogWriterId, Timestamp, usize)>,
) {
    for (of, before, have) in logs {
        let (access, out) = (access.clone(), out.clone());
        tokio::spawn(async move {
            let request = LogRequest { follow: false, tail: Some(have + TAIL * 2), since: None };
            let mut found = Vec::new();
            let read = async {
                let mut stream = access.open(&of, request).await?;
                while let Some(frames) = stream.next().await? {
                    found.extend(frames.into_iter().filter(|f| f.at.is_some_and(|at| at < before)));
                }
                Ok::<_, EngineError>(())
            };
            // Ignore errors, because a partial result is still useful.
            let _ = caught(&access.endpoint(), tokio::time::timeout(LOOK, read)).await;
            let _ = out.send(Event::OlderLines(view, of, found)).await;
        });
    }
}

struct Tail {
    access: LogAccess,
    out: Out,
    view: Token,
    of: LogWriterId,
    begin: Begin,
    known: Arc<LogState>,
}

/// The reason that reading from a stream stopped.
enum StreamEnd {
    /// The UI has closed.
    Gone,
    /// The engine closed the stream normally.
    Clean,
    /// The stream stalled or failed.
    Broken(Option<EngineError>),
}

/// The result of checking an idle stream for a stall.
enum SilenceCheck {
    /// The task has produced no new output.
    Nothing,
    /// The log has newer lines that the stream did not deliver.
    Newer,
    /// The second request could not read the log either.
    Unread(String),
}

/// The error shown when the engine opens a log but never sends any data.
pub(in crate::session) const NO_ANSWER: &str = "the node is not responding";

impl Tail {
    async fn follow(self) {
        let mut wait = FIRST_WAIT;
        loop {
            let began = Instant::now();
            let alive = self.known.alive.load(Ordering::Relaxed);
            let read = caught(&self.access.endpoint(), self.stream(alive)).await;
            let (end, heard_any) =
                read.unwrap_or_else(|fault| (StreamEnd::Broken(Some(fault)), false));
            match end {
                StreamEnd::Gone => return,
                // The task has stopped, so its log is complete.
                StreamEnd::Clean if !alive => {
                    self.known.heard.lock().await.close();
                    let _ = self.out.send(Event::LogEnd(self.view, self.of.clone())).await;
                    return;
                }
                StreamEnd::Clean | StreamEnd::Broken(None) => {}
                StreamEnd::Broken(Some(error)) => {
                    self.known.in_trouble.store(true, Ordering::Relaxed);
                    if self.trouble(Some(error.to_string())).await.is_err() {
                        return;
                    }
                }
            }
            // Retry quickly after a brief outage, and back off if the engine stays unavailable.
            wait = if heard_any || began.elapsed() > LONGEST_WAIT {
                FIRST_WAIT
            } else {
                (wait * 2).min(LONGEST_WAIT)
            };
            tokio::time::sleep(wait).await;
        }
    }

    async fn trouble(&self, why: Option<String>) -> Result<(), Gone> {
        self.out.send(Event::LogTrouble(self.view, self.of.clone(), why)).await
    }

    /// Reads one stream to the end. Also returns whether it delivered any new lines.
    async fn stream(&self, follow: bool) -> (StreamEnd, bool) {
        let from = self.known.heard.lock().await.newest;
        let resumed = from.is_some();
        let request = LogRequest {
            follow,
            tail: if resumed { None } else { self.begin.tail },
            since: from.or(self.begin.since),
        };
        let mut stream = match self.access.open(&self.of, request).await {
            Ok(stream) => stream,
            Err(error) => return (StreamEnd::Broken(Some(error)), false),
        };
        // A resumed stream should start by repeating the last delivered lines. If it does not, the
        // engine has rotated its log files and the lines in between are lost.
        let mut overlapped = !resumed;
        let mut any = false;
        loop {
            let frames = match self.next(&mut stream, follow).await {
                Ok(Some(frames)) => frames,
                Ok(None) => return (StreamEnd::Clean, any),
                Err(error) => return (StreamEnd::Broken(error), any),
            };
            // Hold the lock while sending so that an aborted stream cannot cause duplicate lines.
            let mut heard = self.known.heard.lock().await;
            let mut fresh = Vec::with_capacity(frames.len());
            for frame in frames {
                if heard.knows(&frame) {
                    overlapped = true;
                    continue;
                }
                if !std::mem::replace(&mut overlapped, true)
                    && let (Some(from), Some(to)) = (from, frame.at)
                {
                    let gap = Event::LogGap(self.view, self.of.clone(), from, to);
                    if self.out.send(gap).await.is_err() {
                        return (StreamEnd::Gone, any);
                    }
                }
                fresh.push(frame);
            }
            if fresh.is_empty() {
                continue;
            }
            any = true;
            if self.known.in_trouble.swap(false, Ordering::Relaxed)
                && self.trouble(None).await.is_err()
            {
                return (StreamEnd::Gone, any);
            }
            let notes: Vec<_> =
                fresh.iter().map(|f| (f.at, output(f), DeliveredLines::key(f))).collect();
            let lines = Event::Lines(self.view, self.of.clone(), fresh);
            if self.out.send(lines).await.is_err() {
                return (StreamEnd::Gone, any);
            }
            for note in notes {
                heard.note(note);
            }
        }
    }

    /// Returns the next lines of the stream.
    ///
    /// While a followed stream is idle, a second request checks it for a stall. Returns `Err(None)`
    /// if that request finds lines that the stream missed. If the node responds to neither request,
    /// the error is reported to the UI.
    async fn next(
        &self,
        stream: &mut LogStream,
        follow: bool,
    ) -> Result<Option<Vec<LogFrame>>, Option<EngineError>> {
        if !follow {
            return stream.next().await.map_err(Some);
        }
        let mut patience = DOUBT;
        loop {
            let found = tokio::select! {
                next = stream.next() => return next.map_err(Some),
                found = self.look_beside(patience) => found,
            };
            let (told, why) = match found {
                SilenceCheck::Newer => return Err(None),
                SilenceCheck::Nothing => {
                    (self.known.in_trouble.swap(false, Ordering::Relaxed), None)
                }
                SilenceCheck::Unread(why) => {
                    (!self.known.in_trouble.swap(true, Ordering::Relaxed), Some(why))
                }
            };
            // Check again soon after an error, but back off if the task is merely idle.
            patience = if why.is_some() { DOUBT } else { patience * 2 };
            if told && self.trouble(why).await.is_err() {
                // The UI has closed. The caller notices when it sends the next lines.
                return stream.next().await.map_err(Some);
            }
        }
    }

    /// Waits for `patience` and then checks for a stall with a second request.
    async fn look_beside(&self, patience: Duration) -> SilenceCheck {
        tokio::time::sleep(patience).await;
        let last = self.known.heard.lock().await.newest;
        let request = LogRequest { follow: false, tail: Some(1), since: None };
        let look = async {
            let mut stream = self.access.open(&self.of, request).await?;
            let mut newest = None;
            while let Some(frames) = stream.next().await? {
                newest = frames.iter().map(|f| f.at).max().unwrap_or(newest).max(newest);
            }
            Ok::<_, EngineError>(newest)
        };
        match tokio::time::timeout(LOOK, look).await {
            Ok(Ok(newest)) if last.is_some() && newest > last => SilenceCheck::Newer,
            Ok(Err(EngineError::LogBroke { said })) => SilenceCheck::Unread(said),
            // A lost connection is reported by the main stream.
            Ok(_) => SilenceCheck::Nothing,
            Err(_) => SilenceCheck::Unread(NO_ANSWER.into()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        connect::{Connector, Endpoint},
        engine::Engine,
    };

    fn frame(at: i64, text: &str) -> LogFrame {
        LogFrame { at: Some(Timestamp::from_nanos(at)), output: Output::Stdout, text: text.into() }
    }

    fn tell(heard: &mut DeliveredLines, frame: &LogFrame) {
        heard.note((frame.at, output(frame), DeliveredLines::key(frame)));
    }

    #[test]
    fn resent_lines_are_duplicates_and_new_lines_are_not() {
        let mut heard = DeliveredLines::default();
        for at in 1..=10 {
            tell(&mut heard, &frame(at, "x"));
        }
        assert!(heard.knows(&frame(10, "x")) && heard.knows(&frame(3, "x")));
        assert!(!heard.knows(&frame(11, "x")), "newer line");
        assert!(!heard.knows(&frame(10, "y")), "different line with the same timestamp");
        assert!(!heard.knows(&frame(3, "y")), "the clock was set back slightly");
        let late = LogFrame { output: Output::Stderr, ..frame(5, "x") };
        assert!(!heard.knows(&late), "stderr lags behind stdout");
    }

    #[test]
    fn resent_log_longer_than_the_window_is_all_duplicates() {
        let mut heard = DeliveredLines::default();
        for at in 1..=10_000 {
            tell(&mut heard, &frame(at, "x"));
        }
        assert!((1..=10_000).all(|at| heard.knows(&frame(at, "x"))));
        assert_eq!(heard.lookup.len(), RECENT);
        heard.close();
        assert!((1..=10_000).all(|at| heard.knows(&frame(at, "x"))) && heard.lookup.is_empty());
    }

    #[test]
    fn old_line_on_another_stream_or_without_timestamp_is_not_a_duplicate() {
        let mut heard = DeliveredLines::default();
        for at in 1..=10_000 {
            tell(&mut heard, &frame(at, "x"));
        }
        let late = LogFrame { output: Output::Stderr, ..frame(5, "x") };
        let timeless = LogFrame { at: None, ..frame(5, "x") };
        assert!(!heard.knows(&late) && !heard.knows(&timeless));
        heard.close();
        assert!(!heard.knows(&timeless));
    }

    #[tokio::test]
    async fn state_of_unfollowed_logs_is_eventually_evicted() {
        let manager = Engine::new(Connector::new(Endpoint::Unix("/none".into())));
        let (access, (out, _told)) = (LogAccess { manager, nodes: None }, Out::alone(1));
        let mut tails = Tails::default();
        let of = |n: usize| LogWriterId::Task(format!("t{n}").as_str().into());
        let task = |n: usize| FollowedLog { of: of(n), alive: true };
        for n in 0..3 * KNOWN {
            tails.set(&access, &out, Token(1), &[task(n), task(n + 1)]);
            assert!(tails.known.len() <= KNOWN + 2 && tails.running.len() == 2);
        }
        // The read position of a log that is still followed is never evicted.
        assert!(tails.known.contains_key(&of(3 * KNOWN)));
    }
}
