//! Forwards the log of a one-off task so that every line appears exactly once.
//!
//! A followed log does not reliably end with its task, may break, and starts over when the task's
//! node reconnects. It is therefore read once more after the exit, and repeated lines are dropped.

use std::time::Duration;

use skep_cluster::{TaskId, Timestamp};
use skep_engine::{Engine, EngineError, LogFrame, LogRequest, Output};
use tokio::sync::watch;

use super::context::{JobContext, JobEvent, OutputLine};

const REOPEN_DELAY: Duration = Duration::from_secs(1);
/// How long the log of an exited task may stall.
const FINAL_READ_TIMEOUT: Duration = Duration::from_secs(20);
/// How far before the newest line a reopened log starts. Standard output and standard error are
/// not strictly ordered against each other.
const OVERLAP_NANOS: i64 = 1_000_000_000;

/// Whether there is a log to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LogState {
    /// The task has not started.
    Waiting,
    Running(TaskId),
    /// The task has ended. Holds its ID if the rest of its log can be read.
    Ended(Option<TaskId>),
}

impl LogState {
    pub fn finish(&mut self, is_readable: bool) {
        *self = Self::Ended(match &*self {
            Self::Running(task) if is_readable => Some(task.clone()),
            _ => None,
        });
    }
}

/// Forwards the log until the task has ended and all of its lines have been sent.
pub(super) async fn forward_log(context: &JobContext, mut states: watch::Receiver<LogState>) {
    let mut cursor = LogCursor::default();
    loop {
        let state = states.borrow_and_update().clone();
        match state {
            LogState::Waiting => drop(states.changed().await),
            LogState::Running(task) => {
                // After a failure, the next read continues at the same line.
                let _ = read(context, &task, &mut cursor, Some(&mut states)).await;
                if !states.has_changed().unwrap_or(true) {
                    let _ = tokio::time::timeout(REOPEN_DELAY, states.changed()).await;
                }
            }
            LogState::Ended(None) => return,
            LogState::Ended(Some(task)) => {
                if let Err(reason) = read(context, &task, &mut cursor, None).await {
                    context.warn(format!("the output may be incomplete: {reason}")).await;
                }
                return;
            }
        }
    }
}

/// Forwards new lines. With `follow`, waits for more lines until the state changes. Otherwise,
/// reads to the end of the log.
async fn read(
    context: &JobContext,
    task: &TaskId,
    cursor: &mut LogCursor,
    mut follow: Option<&mut watch::Receiver<LogState>>,
) -> Result<(), String> {
    let request = LogRequest { follow: follow.is_some(), tail: None, since: cursor.rewind() };
    let manager = context.manager();
    let opening = unless_replaced(context, &manager, manager.task_logs(task, request));
    let opened = until_stopped(opening, follow.as_deref_mut());
    let mut stream = opened.await??;
    loop {
        let next = unless_replaced(context, &manager, stream.next());
        let Some(frames) = until_stopped(next, follow.as_deref_mut()).await?? else {
            return Ok(());
        };
        let new = frames.into_iter().filter(|frame| cursor.is_new(frame));
        let lines =
            new.map(|frame| OutputLine { output: frame.output, text: frame.text }).collect();
        context.send(JobEvent::Lines { task: None, lines }).await;
    }
}

/// Awaits a `request` to `manager`. A manager that hangs would otherwise hold back the output.
async fn unless_replaced<T>(
    context: &JobContext,
    manager: &Engine,
    request: impl Future<Output = Result<T, EngineError>>,
) -> Result<T, String> {
    tokio::select! {
        result = request => result.map_err(|error| error.to_string()),
        () = context.until_replaced(manager) => Err("the manager was lost".to_owned()),
    }
}

/// Awaits `future` until the state of a followed log changes, or the final read times out.
async fn until_stopped<T>(
    future: impl Future<Output = T>,
    follow: Option<&mut watch::Receiver<LogState>>,
) -> Result<T, String> {
    let Some(states) = follow else {
        let output = tokio::time::timeout(FINAL_READ_TIMEOUT, future).await;
        return output.map_err(|_| "the task's node does not send its log".to_owned());
    };
    tokio::select! {
        output = future => Ok(output),
        _ = states.changed() => {
            // The caller must see the change too.
            states.mark_changed();
            Err("the task has ended".to_owned())
        }
    }
}

/// The position in a log, which recognizes the lines that are sent again.
#[derive(Default)]
struct LogCursor {
    first: Option<LogFrame>,
    /// The positions in standard output and standard error.
    streams: [StreamCursor; 2],
}

#[derive(Default)]
struct StreamCursor {
    /// The timestamp of the last line.
    last_at: Option<Timestamp>,
    /// The number of lines that had this timestamp.
    count: usize,
    /// While lines are being repeated, the number of those at `last_at` that are still to come.
    repeats: Option<usize>,
}

impl LogCursor {
    /// Prepares for repeated lines, and returns the time to read from.
    fn rewind(&mut self) -> Option<Timestamp> {
        for stream in &mut self.streams {
            stream.repeats = Some(stream.count);
        }
        let newest = self.streams.iter().filter_map(|stream| stream.last_at).max();
        newest.map(|at| at.add_nanos(-OVERLAP_NANOS))
    }

    fn is_new(&mut self, frame: &LogFrame) -> bool {
        // Lines of one write can share a timestamp, so equal lines alone prove nothing.
        let has_advanced = self.streams.iter().any(|stream| stream.last_at > frame.at);
        match &self.first {
            None => self.first = Some(frame.clone()),
            Some(first) if first == frame && has_advanced => drop(self.rewind()),
            Some(_) => {}
        }
        let stream = &mut self.streams[usize::from(frame.output != Output::Stdout)];
        match &mut stream.repeats {
            Some(_) if frame.at < stream.last_at => return false,
            Some(remaining) if frame.at == stream.last_at && *remaining > 0 => {
                *remaining -= 1;
                return false;
            }
            _ => {}
        }
        stream.count = if frame.at == stream.last_at { stream.count + 1 } else { 1 };
        stream.last_at = frame.at;
        stream.repeats = None;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn count_new(cursor: &mut LogCursor, seconds: &[i64]) -> usize {
        let frame = |secs: &i64| LogFrame {
            at: Some(Timestamp::from_secs(*secs)),
            output: Output::Stdout,
            text: b"same".to_vec(),
        };
        seconds.iter().map(frame).filter(|frame| cursor.is_new(frame)).count()
    }

    #[test]
    fn repeated_lines_are_dropped_and_identical_lines_are_kept() {
        let mut cursor = LogCursor::default();
        assert_eq!(count_new(&mut cursor, &[10, 10, 11, 12, 12]), 5);
        cursor.rewind();
        assert_eq!(count_new(&mut cursor, &[11, 12, 12, 12, 13]), 2, "after reopening");
        assert_eq!(count_new(&mut cursor, &[10, 10, 11, 12, 12, 12, 13, 14]), 1, "after a resend");
    }
}
