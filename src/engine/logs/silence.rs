//! Finds out why a log request gets no data. The log can be empty, slow to search or truncated,
//! and its node can be down.

use std::{future::pending, pin::pin, time::Duration};

use tokio::time::{Instant, sleep, timeout};

use super::{ApiStream, LogRequest};
use crate::{
    client::Engine,
    error::{EngineError, Result},
};

/// How long a request with `tail` may be silent before further requests check the log.
const QUIET_TIME: Duration = Duration::from_secs(1);
/// How long a followed request with `tail` stays open if nothing shows that the log is intact.
const MAX_UNCHECKED_TIME: Duration = Duration::from_secs(3);
/// The waits grow by this factor each time that a request with `tail` is sent again.
const SLOW_NODE_FACTOR: u32 = 3;
/// How often a slow request shows that its node still responds, and for how long at most. An engine
/// finds a tail from the end of the file, but reads all of it for `since`.
const TAIL_CHECKS: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(60));
const SCAN_CHECKS: (Duration, Duration) = (Duration::from_secs(15), Duration::from_secs(600));

/// The result of waiting for the first data of a log.
pub(super) enum Start {
    /// The stream has data, has ended, or belongs to an intact log that is followed.
    Ready(Box<ApiStream>),
    /// The node responds, and is still searching the log.
    Searching(Box<SilentLog>),
    /// The file was truncated, and the request is closed.
    Truncated,
}

/// An open request that has received no data.
pub(super) struct SilentLog {
    engine: Engine,
    path: String,
    request: LogRequest,
    stream: ApiStream,
    opened_at: Instant,
    /// True until the log is known not to be truncated.
    may_spin: bool,
}

/// What further requests show about a silent request with `tail`.
enum Check {
    Responded,
    /// The last line can be read, so the request is slow, or `since` excludes every line.
    Intact,
    Truncated,
    /// No request gets a line. The log is empty, or its node is silent.
    Unknown,
}

impl SilentLog {
    pub fn new(engine: &Engine, path: &str, request: LogRequest, stream: ApiStream) -> Self {
        Self {
            engine: engine.clone(),
            path: path.to_owned(),
            request,
            stream,
            opened_at: Instant::now(),
            may_spin: request.has_tail(),
        }
    }

    /// Waits for the first data. No request with `tail` stays open on a truncated log.
    pub async fn start(mut self: Box<Self>) -> Result<Start> {
        if !self.may_spin {
            return self.wait_for_search().await;
        }

        let mut factor = 1;
        loop {
            let Self { engine, path, request, stream, .. } = &mut *self;
            let check = {
                let mut first_line = pin!(engine.reads_from_start(path, request.follow));
                let check = tokio::select! {
                    () = stream.ready() => Check::Responded,
                    check = check_tail(engine, path, *request, first_line.as_mut(), factor) => check,
                };
                if let Check::Unknown = check {
                    // An empty log can be truncated too, so wait with the request that can't spin.
                    stream.close();
                    first_line.await;
                }
                check
            };

            match check {
                Check::Truncated => {
                    engine.truncated_logs.insert(path);
                    return Ok(Start::Truncated);
                }
                Check::Intact if !request.follow => {
                    self.may_spin = false;
                    return Ok(Start::Searching(self));
                }
                Check::Intact | Check::Responded => return Ok(Start::Ready(Box::new(self.stream))),
                Check::Unknown => {
                    *stream =
                        ApiStream { end: stream.end, ..engine.open_log(path, *request).await? };
                    factor = SLOW_NODE_FACTOR.saturating_mul(factor);
                }
            }
        }
    }

    /// Waits for data, or for another sign that the node responds.
    async fn wait_for_search(mut self: Box<Self>) -> Result<Start> {
        let Self { engine, path, request, stream, opened_at, .. } = &mut *self;
        let (interval, limit) = if request.has_tail() { TAIL_CHECKS } else { SCAN_CHECKS };
        let node_responds = async {
            sleep(interval).await;
            if request.has_tail() {
                engine.reads_last_line(path).await;
            } else {
                engine.reads_from_start(path, true).await;
            }
        };
        let has_data = tokio::select! {
            () = stream.ready() => true,
            () = node_responds => false,
        };

        if has_data {
            Ok(Start::Ready(Box::new(self.stream)))
        } else if opened_at.elapsed() < limit {
            Ok(Start::Searching(self))
        } else {
            Err(EngineError::LogTooSlow)
        }
    }
}

/// Checks the log of a silent request with `tail`. `first_line` completes when a request without
/// `tail` has responded.
async fn check_tail(
    engine: &Engine,
    path: &str,
    request: LogRequest,
    first_line: impl Future<Output = ()>,
    factor: u32,
) -> Check {
    let quiet_time = QUIET_TIME.saturating_mul(factor);
    sleep(quiet_time).await;

    let last_line = async {
        // The silent request may already ask for just that line.
        if request.tail == Some(1) && request.since.is_none() {
            pending::<()>().await;
        }
        engine.reads_last_line(path).await;
    };
    let without_last_line = async {
        sleep(quiet_time / 2).await;
        let started_at = Instant::now();
        if !request.follow {
            first_line.await;
        } else if timeout(MAX_UNCHECKED_TIME.saturating_mul(factor), first_line).await.is_err() {
            return Check::Unknown;
        }
        // A busy node is slow at both ends of the file.
        sleep(quiet_time + started_at.elapsed()).await;
        Check::Truncated
    };
    tokio::select! {
        () = last_line => Check::Intact,
        check = without_last_line => check,
    }
}

impl Engine {
    /// Completes when a request for the last line of a log has received it.
    async fn reads_last_line(&self, path: &str) {
        self.responds(path, LogRequest { follow: true, tail: Some(1), since: None }).await;
    }

    /// Completes when a request for the whole log has received its first line, or has ended.
    async fn reads_from_start(&self, path: &str, follow: bool) {
        self.responds(path, LogRequest { follow, tail: None, since: None }).await;
    }

    /// Completes when `request` has received data or has ended. A failure proves nothing about the
    /// file, so the request is sent again.
    async fn responds(&self, path: &str, request: LogRequest) {
        let mut delay = MAX_UNCHECKED_TIME;
        loop {
            if let Ok(mut stream) = self.open_log(path, request).await
                && stream.next().await.is_ok()
            {
                return;
            }
            sleep(delay).await;
            delay = delay.saturating_mul(2);
        }
    }
}
