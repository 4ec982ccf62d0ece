//! `skep logs`: merges the logs of several tasks into one stream on stdout.

use std::{
    collections::HashMap,
    io::{self, Write},
    time::Duration,
};

use regex::{Regex, RegexBuilder};
use serde_json::json;

use super::{
    fault::{FAILED, Fault, fault},
    output::{complain, flush_stdout, is_written},
    read_swarms::ready_all,
};
use crate::{
    cluster::{TaskId, Timestamp},
    connect::{Choice, Connector, Endpoint},
    logs::ansi,
    session::{LogLine, LogQuery, LogSaid, read_logs},
    text::{clean, clean_json, clean_lines},
};

/// Prints logs until they end or stdout is closed.
pub(super) async fn run(
    choice: Choice,
    query: LogQuery,
    mut printer: LogPrinter,
) -> Result<u8, Fault> {
    let endpoints: Vec<Endpoint> = choice.clusters.into_iter().flat_map(|c| c.endpoints).collect();
    let mut why = choice.notices.join("; ");
    let follow = query.follow;
    is_written(flush_stdout())?;
    // Use the first manager that responds, so that a dead one causes no delay.
    let mut ready = ready_all(endpoints);
    while let Some(Ok((endpoint, answer))) = ready.join_next().await {
        if let Err(error) = answer {
            why = error.to_string();
            continue;
        }
        let (said, mut lines) = tokio::sync::mpsc::channel(256);
        let query = query.clone();
        let reader = tokio::spawn(read_logs(Connector::new(endpoint), query, said));
        let mut out = std::io::BufWriter::new(std::io::stdout().lock());
        // When following, buffer lines briefly so that different tasks can be sorted by time.
        let mut pause = tokio::time::interval(Duration::from_millis(250));
        loop {
            let goes_on = tokio::select! {
                said = lines.recv() => match said {
                    Some(LogSaid::Reading(tasks)) => {
                        printer.expect(tasks);
                        Ok(())
                    }
                    Some(LogSaid::Quiet(task)) => {
                        printer.quiet(&task);
                        if follow {
                            Ok(())
                        } else {
                            // Flush now, because the next lines may take a long time to arrive.
                            printer.print_settled(&mut out).and_then(|()| out.flush())
                        }
                    }
                    Some(LogSaid::Trouble(text)) => {
                        complain(&[text]);
                        Ok(())
                    }
                    Some(LogSaid::Lines(lines)) => {
                        printer.take(lines);
                        if follow { Ok(()) } else { printer.print_settled(&mut out) }
                    }
                    None => break,
                },
                _ = pause.tick(), if follow => printer.print(&mut out).and_then(|()| out.flush()),
            };
            // Stop on any write error, including a closed pipe.
            if goes_on.is_err() {
                return is_written(goes_on).map(|()| 0);
            }
        }
        let printed = printer.print(&mut out).and_then(|()| out.flush());
        if printed.is_err() {
            return is_written(printed).map(|()| 0);
        }
        drop(out);
        match reader.await {
            // Each unreadable log has already been reported.
            Ok(Ok(unread)) => return Ok(if unread > 0 { FAILED } else { 0 }),
            Ok(Err(error)) => why = error,
            Err(error) => why = error.to_string(),
        }
    }
    Err(fault(FAILED)(why))
}

/// Prints log lines from several tasks in timestamp order.
pub struct LogPrinter {
    grep: Option<Regex>,
    json: bool,
    timestamps: bool,
    terminal: bool,
    held: Vec<LogLine>,
    /// The timestamp of the latest line from each task that may still produce more.
    open: HashMap<TaskId, Option<Timestamp>>,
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
    pub fn new(
        grep: Option<&str>,
        json: bool,
        timestamps: bool,
        terminal: bool,
    ) -> Result<Self, String> {
        let build = |pattern: &str| {
            let smart = !pattern.chars().any(char::is_uppercase);
            RegexBuilder::new(pattern).case_insensitive(smart).build().map_err(|e| {
                let why = e.to_string();
                format!("--grep: {}", why.lines().last().unwrap_or_default().trim())
            })
        };
        let grep = grep.map(build).transpose()?;
        Ok(Self { grep, json, timestamps, terminal, held: Vec::new(), open: HashMap::new() })
    }

    /// Sets the tasks whose logs will be read.
    pub fn expect(&mut self, tasks: Vec<TaskId>) {
        self.open = tasks.into_iter().map(|task| (task, None)).collect();
    }

    /// Marks a task as finished or idle, so that other tasks' lines no longer wait for it.
    pub fn quiet(&mut self, task: &TaskId) {
        self.open.remove(task);
    }

    /// Prints the buffered lines whose order is final, because no task can still send an earlier
    /// line.
    ///
    /// # Errors
    /// Fails if writing to `out` fails.
    pub fn print_settled(&mut self, out: &mut impl Write) -> io::Result<()> {
        // Once every task has finished, all lines are final.
        let until = self.open.values().min().copied();
        let is_settled = |line: &LogLine| until.is_none_or(|until| line.at <= until);
        if !self.held.first().is_some_and(is_settled) {
            return Ok(());
        }
        self.held.sort_by_key(|line| line.at);
        let later = self.held.split_off(self.held.partition_point(is_settled));
        self.print(out)?;
        self.held = later;
        Ok(())
    }

    /// Buffers the lines that match the filter. All of `lines` must come from the same task.
    pub fn take(&mut self, lines: Vec<LogLine>) {
        if let Some(last) = lines.last()
            && let Some(newest) = self.open.get_mut(&last.task_id)
        {
            *newest = (*newest).max(last.at);
        }
        let wanted = |line: &LogLine| match &self.grep {
            None => true,
            Some(regex) => regex.is_match(&String::from_utf8_lossy(&line.text)),
        };
        self.held.extend(lines.into_iter().filter(wanted));
    }

    /// Prints all buffered lines in timestamp order.
    ///
    /// # Errors
    /// Fails if writing to `out` fails.
    pub fn print(&mut self, out: &mut impl Write) -> io::Result<()> {
        // The sort is stable, so lines with the same timestamp keep their order.
        self.held.sort_by_key(|line| line.at);
        for line in std::mem::take(&mut self.held) {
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
                writeln!(out, "{}", clean_json(&object.to_string()))?;
                continue;
            }
            if self.timestamps {
                write!(out, "{at} ")?;
            }
            write!(out, "{}@{} | ", clean(&line.task), clean(&line.node))?;
            if self.terminal {
                let text = String::from_utf8_lossy(&line.text);
                out.write_all(clean_lines(&ansi::plain(&text)).as_bytes())?;
            } else {
                out.write_all(&line.text)?;
            }
            out.write_all(b"\n")?;
        }
        Ok(())
    }
}
