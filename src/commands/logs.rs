//! `skep logs`: merges the logs of several tasks into one stream on stdout.

use std::{
    collections::{BTreeMap, HashMap},
    io::{self, IsTerminal, Write},
    time::{Duration, Instant},
};

use anyhow::{Result, anyhow};
use clap::{ValueEnum, builder::RangedU64ValueParser};
use serde_json::json;
use skep_base::text::{clean, filter::Filter, sanitize_json, sanitize_multiline};
use skep_cluster::{
    TaskId, Timestamp,
    logs::{Criteria, LineKind, LogLevel, MAX_CONTEXT_LINES, SelectedLine, ansi},
};
use skep_engine::connect::Connector;
use skep_session::{
    LogEvent, LogLine, LogQuery, LogRoute, LogSelection, Needs, direct::DirectSession, read_logs,
};

use crate::{
    CommandContext,
    shared::{
        args::parse_time,
        error::{FAILED, USAGE, WithExitCode},
        output::{check_write, flush_stdout, print_notices},
        read_swarms::now,
        swarm_access::swarm_access,
    },
};

/// The number of lines that are read from each log for a glance at a terminal, or before following.
const DEFAULT_TAIL: usize = 1_000;
/// The line between two groups of context lines, as in grep.
pub const GROUP_SEPARATOR: &str = "--";

/// A followed log doesn't mark the end of its backlog, so skep assumes the end after this silence.
const BACKLOG_SILENCE: Duration = Duration::from_secs(1);

/// The options of `skep logs`.
#[derive(Debug, clap::Args)]
pub struct LogsArgs {
    /// Service names, stack names or service IDs [default with --grep: all]
    #[arg(required_unless_present = "grep", value_name = "SERVICE")]
    pub services: Vec<String>,
    /// Which lines are shown.
    #[command(flatten)]
    pub select: SelectArgs,
    /// Number of lines to read from the end of each task's log, or "all" [default: all, or 1000
    /// with --follow or on a terminal without a search or a period]
    #[arg(long, short = 'n', value_name = "N")]
    pub tail: Option<String>,
    /// Print one JSON object per line
    #[arg(long)]
    pub json: bool,
    /// Show timestamps
    #[arg(long, short)]
    pub timestamps: bool,
    /// Search by one route only, to compare the routes
    #[arg(long, hide = true, conflicts_with = "follow")]
    pub route: Option<LogRoute>,
}

/// The options that select the lines of a log.
#[derive(Debug, clap::Args)]
pub struct SelectArgs {
    /// Show logs since this time (15m, 14:00, yesterday, 2026-11-21T14:00)
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    pub since: Option<String>,
    /// Show logs until this time (15m, 14:00, yesterday, 2026-11-21T14:00)
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, conflicts_with = "follow")]
    pub until: Option<String>,
    /// Show only lines that match a regular expression (case-insensitive if all lowercase)
    #[arg(long, value_name = "REGEX")]
    pub grep: Option<String>,
    /// Show only lines of at least this severity, with their stack traces
    #[arg(long, value_name = "LEVEL")]
    pub level: Option<MinLevel>,
    /// Show N lines after each match
    #[arg(long, short = 'A', value_name = "N", value_parser = context_lines())]
    pub after_context: Option<usize>,
    /// Show N lines before each match
    #[arg(long, short = 'B', value_name = "N", value_parser = context_lines())]
    pub before_context: Option<usize>,
    /// Show N lines before and after each match
    // `--context` selects a Docker context.
    #[arg(short = 'C', value_name = "N", value_parser = context_lines())]
    pub context_lines: Option<usize>,
    /// Follow log output
    #[arg(long, short)]
    pub follow: bool,
}

/// The values of `--level`.
#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum MinLevel {
    #[value(alias = "warning")]
    Warn,
    Error,
}

fn context_lines() -> RangedU64ValueParser<usize> {
    RangedU64ValueParser::new().range(..=MAX_CONTEXT_LINES as u64)
}

/// Parses a `--tail` value. Returns `None` for `all`.
fn parse_tail(text: &str) -> Result<Option<usize>> {
    if text == "all" {
        return Ok(None);
    }
    let invalid = |_| anyhow!("invalid --tail value '{text}'. Use a number or 'all'.");
    text.parse().map(Some).map_err(invalid).exit_code(USAGE)
}

/// Validates the options that select lines.
pub fn parse_selection(args: &SelectArgs) -> Result<LogSelection> {
    let text = args.grep.as_deref().map(Filter::regex).unwrap_or_default();
    if let Some(error) = text.error() {
        return Err(anyhow!("--grep: {error}")).exit_code(USAGE);
    }
    let criteria = Criteria {
        text,
        is_raw: true,
        level: match args.level {
            None => LogLevel::None,
            Some(MinLevel::Warn) => LogLevel::Warning,
            Some(MinLevel::Error) => LogLevel::Error,
        },
        before: args.before_context.or(args.context_lines).unwrap_or(0),
        after: args.after_context.or(args.context_lines).unwrap_or(0),
        ..Criteria::default()
    };
    let time =
        |flag, text: &Option<String>| text.as_deref().map(|t| parse_time(flag, t)).transpose();
    let since = time("--since", &args.since)?;
    let until = time("--until", &args.until)?;
    let selection = LogSelection { criteria, since, until };
    selection.clone().resolve(now()).exit_code(USAGE)?;
    Ok(selection)
}

/// Returns the number of lines to read from the end of each log, or `None` for all of them.
pub fn default_tail(args: &SelectArgs) -> Option<usize> {
    let has_period = args.since.is_some() || args.until.is_some();
    let is_search = args.grep.is_some() || args.level.is_some();
    let is_glance = io::stdout().is_terminal() && !is_search;
    if !has_period && (is_glance || args.follow) { Some(DEFAULT_TAIL) } else { None }
}

/// Prints logs until they end or stdout is closed.
pub async fn run(cx: &CommandContext<'_>, args: &LogsArgs) -> Result<u8> {
    let selection = parse_selection(&args.select)?;
    let tail = match &args.tail {
        Some(tail) => parse_tail(tail)?,
        None => default_tail(&args.select),
    };
    let mut printer = LogPrinter {
        json: args.json,
        timestamps: args.timestamps,
        terminal: io::stdout().is_terminal(),
        has_context: selection.criteria.has_context(),
        ..LogPrinter::default()
    };
    let services = args.services.clone();
    let follow = args.select.follow;
    let query = LogQuery { services, selection, tail, follow, route: args.route };
    let mut cluster = cx.cluster()?.clone();
    let all_managers = Vec::from_iter(cluster.endpoints.iter().cloned().map(Connector::new));
    let mut reason = String::new();
    check_write(flush_stdout())?;
    let mut has_failed = false;
    // If the logs can't be read through the selected manager, select another one.
    while !cluster.endpoints.is_empty() {
        let needs = Needs::services_or_stacks(&args.services);
        let session = match DirectSession::open(&cluster, needs).await {
            Ok(session) => session,
            // The error of a manager that responded is more informative.
            Err(_) if has_failed => break,
            Err(error) => return Err(error.into()),
        };
        session.nodes().set_swarm_access(swarm_access(
            &cluster,
            &cx.history,
            &session.swarm_name(),
        ));
        cluster.endpoints.retain(|endpoint| endpoint != session.manager().endpoint());
        let (event, mut lines) = tokio::sync::mpsc::channel(256);
        let read = read_logs(session, all_managers.clone(), query.clone(), event);
        let reader = tokio::spawn(read);
        let mut out = std::io::BufWriter::new(std::io::stdout().lock());
        let started_at = now();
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
                    Some(LogEvent::Lines(task, lines, position)) => {
                        printer.push_lines(&task, lines, position);
                        if follow { Ok(()) } else { printer.print_settled(&mut out).and_then(|()| out.flush()) }
                    }
                    None => break,
                },
                _ = flush_interval.tick(), if follow => {
                    printer.release_live_tasks(started_at, Instant::now());
                    printer.print_settled(&mut out).and_then(|()| out.flush())
                }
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

/// Writes a message and a newline. On a terminal, control sequences are removed, and a redrawn
/// line shows its last state. In a pipe, the message is passed through byte for byte.
pub fn write_message(out: &mut impl Write, text: &[u8], terminal: bool) -> io::Result<()> {
    if terminal {
        let text = String::from_utf8_lossy(text);
        let rows = Vec::from_iter(text.split('\n').map(ansi::visible_text));
        out.write_all(sanitize_multiline(&rows.join("\n")).as_bytes())?;
    } else {
        out.write_all(text)?;
    }
    out.write_all(b"\n")
}

/// Prints log lines from several tasks in timestamp order.
#[derive(Default)]
struct LogPrinter {
    json: bool,
    timestamps: bool,
    terminal: bool,
    /// Whether the lines include context around the matches.
    has_context: bool,
    /// The task that wrote the last printed line.
    last_task: Option<TaskId>,
    /// The lines that are not printed yet, by their time and then by their arrival.
    buffered: BTreeMap<(i64, u64), LogLine>,
    received_count: u64,
    /// The tasks that may still produce lines older than the buffered ones.
    active_tasks: HashMap<TaskId, Progress>,
}

#[derive(Clone, Copy)]
struct Progress {
    /// The time before which the task has no further lines.
    position: i64,
    updated_at: Instant,
}

impl LogPrinter {
    /// Sets the tasks whose logs will be read.
    fn set_tasks(&mut self, tasks: Vec<TaskId>) {
        let start = Progress { position: 0, updated_at: Instant::now() };
        self.active_tasks = tasks.into_iter().map(|task| (task, start)).collect();
    }

    /// Stops waiting for the followed tasks that have sent all their lines
    /// from before `started_at`.
    fn release_live_tasks(&mut self, started_at: Timestamp, now: Instant) {
        self.active_tasks.retain(|_, task| {
            task.position < started_at.nanos() && now < task.updated_at + BACKLOG_SILENCE
        });
    }

    /// Marks a task as finished or idle, so that other tasks' lines no longer wait for it.
    fn mark_idle(&mut self, task: &TaskId) {
        self.active_tasks.remove(task);
    }

    /// Prints the buffered lines whose order is final, because no task can still send
    /// an earlier line.
    fn print_settled(&mut self, out: &mut impl Write) -> io::Result<()> {
        // Once every task has finished, all lines are final.
        let cutoff = self.active_tasks.values().map(|task| task.position).min();
        self.print_until(cutoff.unwrap_or(i64::MAX), out)
    }

    /// Buffers lines from `task`, which has no further lines before `position`.
    fn push_lines(&mut self, task: &TaskId, lines: Vec<LogLine>, position: i64) {
        if let Some(task) = self.active_tasks.get_mut(task).filter(|task| task.position < position)
        {
            *task = Progress { position, updated_at: Instant::now() };
        }
        for line in lines {
            self.received_count += 1;
            self.buffered.insert((line.selected.order, self.received_count), line);
        }
    }

    /// Prints all buffered lines in timestamp order.
    fn print(&mut self, out: &mut impl Write) -> io::Result<()> {
        self.print_until(i64::MAX, out)
    }

    fn print_until(&mut self, cutoff: i64, out: &mut impl Write) -> io::Result<()> {
        while let Some(first) = self.buffered.first_entry().filter(|first| first.key().0 <= cutoff)
        {
            let line = first.remove();
            let SelectedLine { line: raw, is_match, starts_group, .. } = &line.selected;
            let at =
                if raw.at == 0 { String::new() } else { Timestamp::from_nanos(raw.at).to_string() };
            if self.json {
                let mut object = json!({
                    "at": at,
                    "service": line.service,
                    "task": line.task,
                    "task_id": line.task_id.as_str(),
                    "node": line.node,
                    "stream": if raw.kind == LineKind::Stderr { "stderr" } else { "stdout" },
                    "text": String::from_utf8_lossy(&raw.text),
                });
                if let Some(fields) = object.as_object_mut().filter(|_| self.has_context) {
                    fields.insert("match".into(), (*is_match).into());
                }
                writeln!(out, "{}", sanitize_json(&object.to_string()))?;
                continue;
            }
            let last_task = self.last_task.replace(line.task_id.clone());
            if self.has_context
                && last_task.is_some_and(|last| *starts_group || last != line.task_id)
            {
                writeln!(out, "{GROUP_SEPARATOR}")?;
            }
            if self.timestamps {
                write!(out, "{at} ")?;
            }
            write!(out, "{}@{} | ", clean(&line.task), clean(&line.node))?;
            write_message(out, &raw.text, self.terminal)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use skep_cluster::logs::RawLine;

    use super::*;

    fn push(printer: &mut LogPrinter, task: &str, at: i64) {
        let line = RawLine { at, kind: LineKind::Stdout, text: at.to_string().into_bytes() };
        let selected = SelectedLine {
            line,
            role: Default::default(),
            order: at,
            is_match: true,
            starts_group: false,
        };

        let line = LogLine {
            service: Default::default(),
            node: Default::default(),
            task: task.into(),
            task_id: task.into(),
            selected,
        };
        printer.push_lines(&task.into(), vec![line], at);
    }

    #[test]
    fn followed_lines_wait_for_a_backlog_but_not_for_a_silent_or_live_task() {
        let start = Instant::now();
        let mut printer = LogPrinter::default();
        let printed = |printer: &mut LogPrinter, now| {
            let mut out = Vec::new();
            printer.release_live_tasks(Timestamp::from_nanos(100), now);
            printer.print_settled(&mut out).unwrap();
            let words = str::from_utf8(&out).unwrap().split_whitespace();
            Vec::from_iter(words.filter_map(|word| word.parse::<i64>().ok()))
        };
        printer.set_tasks(vec!["a".into(), "b".into()]);
        push(&mut printer, "a", 30);
        push(&mut printer, "b", 10);
        assert_eq!(printed(&mut printer, start), [10]);
        push(&mut printer, "b", 20);
        push(&mut printer, "b", 101);
        assert_eq!(printed(&mut printer, start), [20, 30]);
        assert_eq!(printed(&mut printer, Instant::now() + BACKLOG_SILENCE), [101]);
    }
}
