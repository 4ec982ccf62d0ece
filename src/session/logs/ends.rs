//! Reads the end of a task's log as evidence.

use std::time::Duration;

use skep_cluster::{
    TaskId, Timestamp,
    evidence::LogTail,
    logs::{CRASH_LOG_LINES, ansi::plain_text},
};
use skep_engine::{EngineError, LogRequest, LogStream, connect::read_timeout};
use tokio::time::Instant;

use super::{access::LogAccess, follow::NODE_NOT_RESPONDING};
use crate::protocol::LogSourceId;

/// The usual time for reading the end of a log.
pub(crate) const TAIL_TIMEOUT: Duration = Duration::from_secs(5);
/// One read may take the remaining time divided by this number, if that exceeds [`TAIL_TIMEOUT`]. A
/// few logs that hang therefore can't use up a long deadline.
const MAX_HANGING_TAILS: u32 = 6;
/// The rest of a longer line is ignored.
const MAX_LINE_BYTES: usize = 4_096;

/// Returns the end of a task's log, or the reason that it can't be read.
pub(crate) async fn read_log_tail(
    access: &LogAccess,
    task: &TaskId,
    deadline: Instant,
) -> Result<LogTail, String> {
    let request = LogRequest { follow: false, tail: Some(CRASH_LOG_LINES), since: None };
    let timeout = TAIL_TIMEOUT.max((deadline - Instant::now()) / MAX_HANGING_TAILS);
    read_last_lines(
        access.open(&LogSourceId::Task(task.clone()), request),
        CRASH_LOG_LINES,
        timeout,
    )
    .await
    .map(|lines| LogTail::new(&lines))
}

/// Returns the last `count` lines of the log that `open` opens, as plain text.
pub(crate) async fn read_last_lines(
    open: impl Future<Output = Result<LogStream, EngineError>>,
    count: usize,
    timeout: Duration,
) -> Result<Vec<(Timestamp, String)>, String> {
    let mut has_responded = false;
    let read = async {
        let mut lines = Vec::new();
        let mut stream = open.await?;
        while let Some(frames) = stream.next().await? {
            has_responded = true;
            for mut frame in frames {
                frame.text.truncate(MAX_LINE_BYTES);
                lines.extend(frame.at.map(|at| (at, plain_text(&frame.text))));
            }
            // Enforce the limit even if the engine ignores it.
            lines.drain(..lines.len().saturating_sub(count));
        }
        Ok::<_, EngineError>(lines)
    };
    match tokio::time::timeout(read_timeout(timeout), read).await {
        Ok(lines) => lines.map_err(|error| error.to_string()),
        Err(_) if has_responded => Err(EngineError::LogTooSlow.to_string()),
        Err(_) => Err(NODE_NOT_RESPONDING.to_owned()),
    }
}
