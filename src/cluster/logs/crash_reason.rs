//! Picks the line that states why a program exited.

use std::sync::LazyLock;

use regex::Regex;

use super::{ErrorKind, LogLevel, ParsedLine, StatedError, trace::is_trace_detail};

/// The number of lines at the end of a log that are searched.
pub const CRASH_LOG_LINES: usize = 200;
/// After this many ordinary lines, the program has evidently survived any earlier error.
const MAX_ORDINARY_LINES: usize = 6;

/// How much a line reveals about an exit, least first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// A remark such as `exiting due to errors`.
    ClosingRemark,
    Failure,
    Error,
    /// A warning of a known kind, such as a connection that will be retried.
    KnownWarning,
    /// An error that names what is wrong, such as an unknown option.
    Specific,
    KnownKind,
    KnownKindWithTarget,
}

type Wording = LazyLock<Option<Regex>>;

fn words(alternatives: &str) -> Option<Regex> {
    Regex::new(&format!(r"(?i-u)\b(?:{alternatives})\b")).ok()
}

static SPECIFIC: Wording = LazyLock::new(|| {
    words(
        "unknown|invalid|missing|unrecogni[sz]ed|unexpected|unsupported|incompatible|illegal|bad|malformed|undefined|unbound|must|required|no \
         such|no module|no rule|can(not|'t) (find|locate)|not \
         (a|set|defined|found|exist|valid|specified|supported)|syntax error",
    )
});
static FAILURE: Wording = LazyLock::new(|| {
    words(
        "errors?|fatal|failed|failure|cannot|can't|could not|couldn't|unable to|segmentation fault",
    )
});
static CLOSING: Wording = LazyLock::new(|| {
    words(
        "exiting|exited|aborting|shutting down|giving up|failed to boot|exit (code|status)\
         |npm (err|error)|errors found|contains errors",
    )
});
/// A line that counts the errors before it.
static TALLY: Wording = LazyLock::new(|| words(", [0-9]+ (bad|invalid|errors?)"));
static HARMLESS: Wording = LazyLock::new(|| {
    words("(0|no) (errors|failed|failures)|skipping|ignoring|falling back|deprecated")
});
static RECOVERY: Wording =
    LazyLock::new(|| words("ready to accept|connection established|(re)?connected to"));

fn has(wording: &Wording, line: &str) -> bool {
    wording.as_ref().is_some_and(|wording| wording.is_match(line))
}

/// Returns the line that states why a program exited, with its index in `lines`, which are the end
/// of its log as plain text. Returns `None` if no line states a reason.
pub fn crash_reason(lines: &[&str]) -> Option<(usize, StatedError)> {
    let usage_start = start_of_usage(lines);
    let mut best = None;
    let mut ordinary_lines = 0;
    for (index, line) in lines.iter().enumerate().rev().take(CRASH_LOG_LINES) {
        let parsed = ParsedLine::parse(line);
        let is_error = parsed.level == LogLevel::Error;
        // Some programs print the error after their usage text.
        let is_usage = usage_start.is_some_and(|start| index >= start) && !is_error;
        if is_usage || is_trace_detail(line) {
            continue;
        }
        // The errors before such a line did not end the program.
        let went_on_working = !is_error && (parsed.request.is_some() || has(&RECOVERY, line));
        if went_on_working || ordinary_lines == MAX_ORDINARY_LINES {
            break;
        }
        match rank(&parsed) {
            None => ordinary_lines += 1,
            // The latest line wins a tie.
            Some(rank) if best.is_none_or(|(best, _)| rank > best) => best = Some((rank, index)),
            Some(_) => {}
        }
    }
    let (rank, index) = best?;
    // PostgreSQL states what is wrong at its ordinary level, and then only that there are errors.
    let detail = index.checked_sub(1).filter(|before| {
        rank == Rank::ClosingRemark
            && has(&SPECIFIC, lines[*before])
            && !has(&HARMLESS, lines[*before])
    });
    let index = detail.unwrap_or(index);
    Some((index, StatedError::parse(lines[index])))
}

fn start_of_usage(lines: &[&str]) -> Option<usize> {
    let starts = ["Usage:", "usage:", "USAGE:", "Usage of ", "Usage :"];
    lines.iter().rposition(|line| starts.iter().any(|start| line.starts_with(start)))
}

fn rank(&ParsedLine { text: line, level, .. }: &ParsedLine<'_>) -> Option<Rank> {
    let kind = ErrorKind::of(line);
    let is_harmless = level != LogLevel::Error && has(&HARMLESS, line);
    match (level, kind) {
        _ if is_harmless => None,
        (LogLevel::Debug | LogLevel::Info, _) | (LogLevel::Warning, None) => None,
        (LogLevel::Warning, Some(_)) => Some(Rank::KnownWarning),
        (_, Some(_)) => match StatedError::parse(line) {
            StatedError { host: None, path: None, .. } => Some(Rank::KnownKind),
            _ => Some(Rank::KnownKindWithTarget),
        },
        _ if has(&SPECIFIC, line) && !has(&TALLY, line) => Some(Rank::Specific),
        (LogLevel::None, None) if !has(&FAILURE, line) => None,
        _ if has(&CLOSING, line) => Some(Rank::ClosingRemark),
        (LogLevel::Error, None) => Some(Rank::Error),
        (LogLevel::None, None) => Some(Rank::Failure),
    }
}
