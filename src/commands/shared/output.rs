//! Output outside the UI: stdout, stderr, files and the log. Text that comes from a Swarm or from
//! the command line is sanitized before it is written.

use std::{
    backtrace::Backtrace,
    io::{self, IsTerminal, Write},
    path::Path,
};

use anstyle::Style;
use anyhow::{Context, Result};
use clap::{CommandFactory, Parser, error::ErrorKind};
use rustix::fs::{OFlags, fcntl_getfl};
use skep_base::text::{clean, sanitize_multiline, truncate_middle, wrap_options};
use skep_config::state_dir;
use skep_state::{DISK, LogFile, ensure_private_dir};
use tracing_appender::non_blocking::{NonBlocking, NonBlockingBuilder, WorkerGuard};
use tracing_subscriber::{
    filter::{LevelFilter, Targets},
    prelude::*,
};
use unicode_width::UnicodeWidthStr;

use super::{
    disclosure::{Output, disclosed_text},
    error::{USAGE, exit_code_of},
    read_swarms::now,
};
use crate::{cli::Cli, help::short_help};

/// Prints a command's output to stdout. Fails if the output can't be written.
pub fn print(text: impl Into<Output>) -> Result<()> {
    let text = &*text.into();
    // Sanitize again as a last line of defense, although callers have already done so. Piped output
    // is left unchanged, so that paths stay exact.
    if io::stdout().is_terminal() {
        write_stdout(&sanitize_multiline(text))
    } else {
        write_stdout(text)
    }
}

/// Prints prose. On a terminal, long lines are word-wrapped with a hanging indent.
pub fn print_wrapped(text: &str) -> Result<()> {
    // A value that is split over two lines could not be found.
    print(Output::verbatim(wrap_for_terminal(&Output::from(text))))
}

/// Like [`print_wrapped`] for the concatenation of `parts`, each of which is printed in its style.
pub fn print_styled(parts: &[(Style, &str)]) -> Result<()> {
    if !io::stdout().is_terminal() {
        return print(String::from_iter(parts.iter().map(|(_, text)| *text)));
    }
    // The text is sanitized first, because that would also disable the styles.
    let styled = |(style, text): &(Style, &str)| {
        format!("{style}{}{style:#}", sanitize_multiline(&Output::from(*text)))
    };
    write_stdout(&wrap_for_terminal(&String::from_iter(parts.iter().map(styled))))
}

fn write_stdout(text: &str) -> Result<()> {
    check_write(io::stdout().write_all(text.as_bytes()).and_then(|()| flush_stdout()))
}

/// Returns the width of the terminal, or `None` if stdout is redirected.
pub fn terminal_columns() -> Option<usize> {
    if !io::stdout().is_terminal() {
        return None;
    }
    // A terminal with an unknown size reports 0 columns.
    let (columns, _) = crossterm::terminal::size().ok()?;
    (columns > 0).then_some(columns.into())
}

/// Word-wraps `text` with a hanging indent, unless stdout is redirected.
pub fn wrap_for_terminal(text: &str) -> String {
    terminal_columns().map_or_else(|| text.to_owned(), |columns| wrap(text, columns))
}

fn wrap(text: &str, columns: usize) -> String {
    let mut out = String::with_capacity(text.len());
    for line in text.lines() {
        // An escape sequence sets the color of the text that follows.
        let indent = line
            .find(|c: char| c.is_alphanumeric() || c == '\x1b')
            .map_or(0, |index| line[..index].width());
        let indent = " ".repeat(indent);
        let wrapped = textwrap::fill(line, wrap_options(columns).subsequent_indent(&indent));
        // textwrap moves an indented word that is too long to a line of its own.
        out += wrapped.trim_start_matches('\n');
        out.push('\n');
    }
    out
}

/// Checks the result of writing to stdout. A broken pipe is not an error, because `head` and
/// `grep -q` close the pipe on purpose.
pub fn check_write(result: io::Result<()>) -> Result<()> {
    match result {
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => {
            Err(error).context("can't write to stdout")
        }
        _ => Ok(()),
    }
}

/// Flushes stdout. Fails if stdout isn't open for writing, which the standard
/// library silently ignores.
pub fn flush_stdout() -> io::Result<()> {
    let is_open = fcntl_getfl(io::stdout())?.intersects(OFlags::WRONLY | OFlags::RDWR);
    if is_open { io::stdout().flush() } else { Err(io::Error::other("not open for writing")) }
}

/// Prints each notice to stderr on its own line, prefixed with `skep:`.
pub fn print_notices(notices: &[String]) {
    print_lines("skep: ", notices);
}

fn print_lines(prefix: &str, notices: &[String]) {
    for notice in notices {
        let _ = writeln!(io::stderr(), "{prefix}{}", clean(&disclosed_text(&io::stderr(), notice)));
    }
}

/// Replaces the line of progress on stderr, if that is a terminal. An empty text removes the line.
pub fn show_progress(text: &str) {
    if io::stderr().is_terminal() {
        let _ = write!(io::stderr(), "\r{text}\x1b[K");
    }
}

/// Prints an error and its causes to stderr, and returns the error's exit code.
pub fn print_error(error: &anyhow::Error) -> u8 {
    if let Some(skep_session::terminal::Interrupted(code)) = error.downcast_ref() {
        return *code;
    }
    print_notices(&[format!("{error:#}")]);
    print_lines("", super::error::details_of(error));
    exit_code_of(error)
}

/// Prints a usage error, or the requested help or version, and returns the exit code.
pub fn print_usage(error: &clap::Error) -> u8 {
    let printed = print_sanitized(error);
    if !matches!(error.kind(), ErrorKind::DisplayHelp | ErrorKind::DisplayVersion) {
        return USAGE;
    }
    match check_write(printed.and_then(|()| flush_stdout())) {
        Ok(()) => 0,
        Err(error) => print_error(&error),
    }
}

fn print_sanitized(error: &clap::Error) -> io::Result<()> {
    let args: Vec<String> = std::env::args_os().map(|a| a.to_string_lossy().into_owned()).collect();
    // clap has only one layout for `-h` and `--help`.
    if error.kind() == ErrorKind::DisplayHelp && args.get(1).is_some_and(|arg| arg == "-h") {
        return io::stdout().write_all(short_help(&Cli::command()).as_bytes());
    }
    if args.iter().all(|arg| clean(arg) == *arg) {
        return error.print();
    }
    // clap's colored errors quote the arguments, so sanitizing the error would remove its colors.
    // Parse the sanitized arguments instead, which produces the same error.
    match Cli::try_parse_from(args.iter().map(|arg| clean(arg).into_owned())) {
        Err(error) => error.print(),
        Ok(_) => write!(io::stderr(), "{}", sanitize_multiline(&error.to_string())),
    }
}

/// Creates a file that only the user can read. Never overwrites an existing file.
pub fn write_new_file(path: &Path, content: impl AsRef<[u8]>) -> io::Result<()> {
    let mut options = std::fs::OpenOptions::new();
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    let result = options.write(true).create_new(true).open(path)?.write_all(content.as_ref());
    // Remove a partial file. It would look complete, and it would make a retry fail.
    result.inspect_err(|_| drop(std::fs::remove_file(path)))
}

/// Installs a panic hook that prints one line to stderr and writes the details to the log.
pub fn install_panic_hook() {
    std::panic::set_hook(Box::new(|info| {
        let thread = std::thread::current();
        let trace = Backtrace::capture();
        tracing::error!(%info, thread = thread.name(), %trace, "skep panicked");
        let log = tracing::enabled!(tracing::Level::ERROR).then(state_dir);
        let message = panic_line(&info.to_string(), log.as_deref());
        let _ = io::stderr().write_all(message.as_bytes());
    }));
}

/// Formats a panic as one sanitized line. The message may contain text from a Swarm.
fn panic_line(info: &str, log: Option<&Path>) -> String {
    // `info` starts with `panicked at src/main.rs:1:1:`, followed by the message on the next line.
    let (location, message) = info.split_once(":\n").unwrap_or(("panicked", info));
    let log =
        log.map_or(String::new(), |dir| format!(". See the log in {} for details.", dir.display()));
    format!(
        "{}\n",
        clean(&format!("skep: internal error, please report it: {message} ({location}){log}"))
    )
}

/// Sends diagnostics to the log file, never to the screen. Only skep's own events are logged,
/// because bollard logs entire bodies, including secrets, at debug level.
pub fn log_to_file(level: &str) -> Option<WorkerGuard> {
    let dir = state_dir();
    DISK.run(|| ensure_private_dir(&state_dir()), drop).ok()?;
    let (writer, guard) = NonBlockingBuilder::default()
        .buffered_lines_limit(MAX_QUEUED_EVENTS)
        .finish(LogFile::new(dir, now));
    tracing_subscriber::registry()
        .with(Targets::new().with_target("skep", level.parse::<LevelFilter>().ok()?))
        .with(
            tracing_subscriber::fmt::layer().with_writer(move || SanitizingWriter(writer.clone())),
        )
        .try_init()
        .ok()?;
    Some(guard)
}

/// The maximum number of log events that wait to be written. The queue is allocated up front, and
/// its default size takes 4 MiB.
const MAX_QUEUED_EVENTS: usize = 4096;

/// The maximum size of a log event in bytes. Events may quote untrusted engine responses.
const MAX_EVENT_BYTES: usize = 4 << 10;

/// A log writer that turns each event into one sanitized line. Expects one write per event.
struct SanitizingWriter<W = NonBlocking>(W);

impl<W: Write> Write for SanitizingWriter<W> {
    fn write(&mut self, event: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(event);
        let line = truncate_middle(text.strip_suffix('\n').unwrap_or(&text), MAX_EVENT_BYTES);
        let line = clean(&line);
        self.0.write_all(format!("{line}\n").as_bytes())?;
        Ok(event.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn log_event_becomes_one_sanitized_line() {
        let mut log = SanitizingWriter(Vec::new());
        log.write_all("WARN it said \x1b]0;t\x07\u{9b}2J\u{202e}\nINFO forged\n".as_bytes())
            .unwrap();
        log.write_all(b"raw \x9b2J\n").unwrap();
        let text = String::from_utf8(log.0).unwrap();
        assert_eq!(text, "WARN it said ␛]0;t␇\u{fffd}2J␊INFO forged\nraw \u{fffd}2J\n");
    }

    #[test]
    fn long_log_event_is_truncated() {
        let mut log = SanitizingWriter(Vec::new());
        log.write_all(format!("WARN it said {}\n", "x\u{9b}".repeat(1 << 20)).as_bytes()).unwrap();
        assert!(log.0.len() < 2 * MAX_EVENT_BYTES && log.0.ends_with(b"\n"), "{}", log.0.len());
        assert_eq!(log.0.iter().filter(|b| **b == b'\n').count(), 1);
    }

    #[test]
    fn panic_becomes_one_sanitized_line() {
        let info = "panicked at src/x.rs:1:2:\ncannot access key \u{9b}2J in\nJSON string";
        assert_eq!(
            panic_line(info, Some(Path::new("/state"))),
            "skep: internal error, please report it: cannot access key \u{fffd}2J in␊JSON string \
             (panicked at src/x.rs:1:2). See the log in /state for details.\n"
        );
    }

    #[test]
    fn wrapping_breaks_between_words_and_keeps_the_indent() {
        let message = wrap("Stack a: nothing\n    ! one two three four\n  unbreakable-word\n", 15);
        assert_eq!(
            message,
            "Stack a:\nnothing\n    ! one two\n      three\n      four\n  unbreakable-word\n"
        );
    }
}
