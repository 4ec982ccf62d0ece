//! Reads the last log lines of tasks as evidence for problem details and incident reports.

use std::time::Duration;

use futures_util::{StreamExt, stream};

use super::follow::NODE_NOT_RESPONDING;
use crate::{
    access::panics::catch_panic,
    cluster::TaskId,
    connect::Connector,
    engine::{Engine, EngineError, LogFrame, LogRequest},
    logs::ansi::plain_text,
    session::{load::connect_and_probe, outbox::EventSender, protocol::Event},
    text::format_duration_exact,
    triage::incident::LogTails,
};

/// Number of lines to read from each log.
const TAIL_LINES: usize = 10;
/// Timeout for one log.
const PER_LOG_TIMEOUT: Duration = Duration::from_secs(3);
/// Timeout for all logs combined.
const TOTAL_TIMEOUT: Duration = Duration::from_secs(8);
/// Number of logs read in parallel.
const MAX_CONCURRENT_READS: usize = 10;

/// The reason that the last lines of a log cannot be read.
#[derive(Debug, thiserror::Error)]
enum TailError {
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error("{NODE_NOT_RESPONDING}")]
    TimedOut,
}

/// Returns the last lines of a task's log.
async fn read_last_lines(engine: &Engine, task: &TaskId) -> Result<Vec<LogFrame>, TailError> {
    let request = LogRequest { follow: false, tail: Some(TAIL_LINES), since: None };
    let read = async {
        let mut lines = Vec::new();
        let mut stream = engine.task_logs(task, request).await?;
        while let Some(frames) = stream.next().await? {
            lines.extend(frames.into_iter().filter(|f| f.at.is_some()));
            // Enforce the limit even if the engine ignores it.
            lines.drain(..lines.len().saturating_sub(TAIL_LINES));
        }
        Ok(lines)
    };
    let endpoint = engine.endpoint().to_string();
    catch_panic(&endpoint, tokio::time::timeout(PER_LOG_TIMEOUT, read))
        .await?
        .map_err(|_| TailError::TimedOut)?
}

/// Reads the last lines of a task's log in the background and sends them to the UI.
pub(in crate::session) fn fetch_last_lines(engine: &Engine, out: &EventSender, task: TaskId) {
    let (engine, out) = (engine.clone(), out.clone());
    tokio::spawn(async move {
        let lines = read_last_lines(&engine, &task).await.map_err(|error| error.to_string());
        let _ = out.send(Event::LastLines(task, lines)).await;
    });
}

/// Reads the last lines of each task's log. Logs that do not arrive in time are reported as errors.
pub async fn read_log_tails(connector: Connector, tasks: Vec<TaskId>) -> LogTails {
    let timed_out = || Err(format!("timed out after {}", format_duration_exact(TOTAL_TIMEOUT)));
    let mut tails: LogTails = tasks.iter().map(|task| (task.clone(), timed_out())).collect();
    let read = async {
        let (engine, _) = match connect_and_probe(connector).await {
            Ok(result) => result,
            Err(error) => {
                tails.values_mut().for_each(|tail| *tail = Err(error.to_string()));
                return;
            }
        };
        let reads = stream::iter(tasks).map(|task| {
            let engine = engine.clone();
            async move {
                let lines =
                    read_last_lines(&engine, &task).await.map_err(|error| error.to_string());
                (
                    task,
                    lines.map(|frames| {
                        frames.iter().filter_map(|f| Some((f.at?, plain_text(&f.text)))).collect()
                    }),
                )
            }
        });
        let mut reads = std::pin::pin!(reads.buffer_unordered(MAX_CONCURRENT_READS));
        while let Some((task, lines)) = reads.next().await {
            tails.insert(task, lines);
        }
    };
    let _ = tokio::time::timeout(TOTAL_TIMEOUT, read).await;
    tails
}
