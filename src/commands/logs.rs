//! `skep logs`: merges the logs of several tasks into one stream on stdout.

use std::{
    collections::HashMap,
    io::{self, Write},
    time::Duration,
};

use anyhow::{Result, anyhow};
use regex::{Regex, RegexBuilder};
use serde_json::json;

use super::{
    error::FAILED,
    output::{check_write, flush_stdout, print_notices},
};
use crate::{
    cluster::{TaskId, Timestamp},
    connect::{ClusterSelection, Connector, Endpoint},
    logs::ansi,
    session::{LogEvent, LogLine, LogQuery, RespondsToLists, read_logs, select_manager},
    text::{clean, sanitize_json, sanitize_multiline},
};

/// Prints logs until they end or stdout is closed.
pub(super) async fn run(
    choice: ClusterSelection,
    query: LogQuery,
    mut printer: LogPrinter,
) -> Result<u8> {
    let mut endpoints: Vec<Endpoint> =
        choice.clusters.into_iter().flat_map(|c| c.endpoints).collect();
    let mut reason = choice.notices.join("; ");
    let follow = query.follow;
    check_write(flush_stdout())?;
    let mut has_failed = false;
    // If the logs can't be read through the selected manager, select another one.
    while !endpoints.is_empty() {
        let endpoint = match select_manager(&endpoints, &RespondsToLists).await {
            Ok(selected) => endpoints.remove(selected.manager.index),
            // The error of a manager that responded is more informative.
            Err(_) if has_failed => break,
            Err(error) => return Err(error.into()),
        };
        let (event, mut lines) = tokio::sync::mpsc::channel(256);
        let query = query.clone();
        let reader = tokio::spawn(read_logs(Connector::new(endpoint), query, event));
        let mut out = std::io::BufWriter::new(std::io::stdout().lock());
        // When following, buffer lines briefly so that different tasks can be sorted by time.
        let mut flush_interval = tokio::time::interval(Duration::from_millis(250));
        loop {
            let write_result = tokio::select! {
                event = lines.recv() => match event {
                    Some(LogEvent::Started(tasks)) => {
                        printer.set_tasks(tasks);
                        Ok(())
                    }
                    Some(LogEvent::Idle(task)) => {
                        printer.mark_idle(&task);
                        if follow {
                            Ok(())
                        } else {
                            // Flush now, because the next lines may take a long time to arrive.
                            printer.print_settled(&mut out).and_then(|()| out.flush())
                        }
                    }
                    Some(LogEvent::Warning(text)) => {
                        print_notices(&[text]);
                        Ok(())
                    }
                    Some(LogEvent::Lines(lines)) => {
                        printer.push_lines(lines);
                        if follow { Ok(()) } else { printer.print_settled(&mut out) }
                    }
                    None => break,
                },
                _ = flush_interval.tick(), if follow => printer.print(&mut out).and_then(|()| out.flush()),
            };
            // Stop on any write error, including a closed pipe.
            if write_result.is_err() {
                return check_write(write_result).map(|()| 0);
            }
        }
        let printed = printer.print(&mut out).and_then(|()| out.flush());
        if printed.is_err() {
            return check_write(printed).map(|()| 0);
        }
        drop(out);
        match reader.await {
            // Each unreadable log has already been reported.
            Ok(Ok(unreadable_count)) => return Ok(if unreadable_count > 0 { FAILED } else { 0 }),
            Ok(Err(error)) => reason = error.to_string(),
            Err(error) => reason = error.to_string(),
        }
        has_failed = true;
    }
    Err(anyhow!(reason))
}

/// Prints log lines from several tasks in timestamp order.
pub struct LogPrinter {
    grep: Option<Regex>,
    json: bool,
    timestamps: bool,
    terminal: bool,
    buffered: Vec<LogLine>,
    /// The timestamp of the latest line from each task that may still produce more.
    active_tasks: HashMap<TaskId, Option<Timestamp>>,
}

impl LogPrinter {
    /// Creates a printer. `grep` is case-insensitive unless it contains an uppercase letter.
    ///
    /// On a terminal, control sequences are removed from messages. In a pipe, messages are passed
    /// through byte for byte, and only the `task@node | ` prefix is sanitized so that it stays
    /// parseable.
    ///
    /// # Errors
    /// Fails if `grep` is not a valid regular expression.
    pub fn new(grep: Option<&str>, json: bool, timestamps: bool, terminal: bool) -> Result<Self> {
        let build = |pattern: &str| {
            let ignore_case = !pattern.chars().any(char::is_uppercase);
            RegexBuilder::new(pattern).case_insensitive(ignore_case).build().map_err(|e| {
                let reason = e.to_string();
                anyhow!("--grep: {}", reason.lines().last().unwrap_or_default().trim())
            })
        };
        let grep = grep.map(build).transpose()?;
        Ok(Self {
            grep,
            json,
            timestamps,
            terminal,
            buffered: Vec::new(),
            active_tasks: HashMap::new(),
        })
    }

    /// Sets the tasks whose logs will be read.
    pub fn set_tasks(&mut self, tasks: Vec<TaskId>) {
        self.active_tasks = tasks.into_iter().map(|task| (task, None)).collect();
    }

    /// Marks a task as finished or idle, so that other tasks' lines no longer wait for it.
    pub fn mark_idle(&mut self, task: &TaskId) {
        self.active_tasks.remove(task);
    }

    /// Prints the buffered lines whose order is final, because no task can still send an earlier
    /// line.
    ///
    /// # Errors
    /// Fails if writing to `out` fails.
    pub fn print_settled(&mut self, out: &mut impl Write) -> io::Result<()> {
        // Once every task has finished, all lines are final.
        let cutoff = self.active_tasks.values().min().copied();
        let is_settled = |line: &LogLine| cutoff.is_none_or(|cutoff| line.at <= cutoff);
        if !self.buffered.first().is_some_and(is_settled) {
            return Ok(());
        }
        self.buffered.sort_by_key(|line| line.at);
        let later = self.buffered.split_off(self.buffered.partition_point(is_settled));
        self.print(out)?;
        self.buffered = later;
        Ok(())
    }

    /// Buffers the lines that match the filter. All of `lines` must come from the same task.
    pub fn push_lines(&mut self, lines: Vec<LogLine>) {
        if let Some(last) = lines.last()
            && let Some(newest) = self.active_tasks.get_mut(&last.task_id)
        {
            *newest = (*newest).max(last.at);
        }
        let matches_filter = |line: &LogLine| match &self.grep {
            None => true,
            Some(regex) => regex.is_match(&String::from_utf8_lossy(&line.text)),
        };
        self.buffered.extend(lines.into_iter().filter(matches_filter));
    }

    /// Prints all buffered lines in timestamp order.
    ///
    /// # Errors
    /// Fails if writing to `out` fails.
    pub fn print(&mut self, out: &mut impl Write) -> io::Result<()> {
        // The sort is stable, so lines with the same timestamp keep their order.
        self.buffered.sort_by_key(|line| line.at);
        for line in std::mem::take(&mut self.buffered) {
            let at = line.at.map_or(String::new(), |at| at.to_string());
            if self.json {
                let object = json!({
                    "at": at,
                    "service": line.service,
                    "task": line.task,
                    "task_id": line.task_id.as_str(),
                    "node": line.node,
                    "stream": if line.stderr { "stderr" } else { "stdout" },
                    "text": String::from_utf8_lossy(&line.text),
                });
                writeln!(out, "{}", sanitize_json(&object.to_string()))?;
                continue;
            }
            if self.timestamps {
                write!(out, "{at} ")?;
            }
            write!(out, "{}@{} | ", clean(&line.task), clean(&line.node))?;
            if self.terminal {
                let text = String::from_utf8_lossy(&line.text);
                out.write_all(sanitize_multiline(&ansi::strip_escapes(&text)).as_bytes())?;
            } else {
                out.write_all(&line.text)?;
            }
            out.write_all(b"\n")?;
        }
        Ok(())
    }
}
